//! The steps of a plan, and the changes that each of them shows to the user (pure).

use http::Method;
use security::sasl::{
    Secret,
    scram::{ScramCredential, ScramHash},
};
use serde_json::{Value, json};

use super::{FileLine, SettingsHolder, TopicDefinition, marker::OwnedItem};
use crate::{acls::AclBinding, joined};

/// A change of the cluster that takes one request, or a few that belong together.
#[derive(Debug)]
pub(crate) enum PlanStep {
    /// Writes the markers of items that later steps create.
    Mark(Vec<OwnedItem>),
    /// Writes the markers of items that exist.
    Adopt(Vec<OwnedItem>),
    Unmark(Vec<OwnedItem>),
    SetPassword {
        user: String,
        hash: ScramHash,
        secret: NewSecret,
        is_new: bool,
    },
    RemovePassword {
        user: String,
        hash: ScramHash,
    },
    AddAcls(Vec<AclBinding>),
    RemoveAcls(Vec<AclBinding>),
    CreateTopics(Vec<(String, TopicDefinition)>),
    AddPartitions(Vec<CountChange>),
    /// All topics of the step get the same factor.
    SetFactor(Vec<CountChange>),
    DeleteTopics(Vec<String>),
    /// The holders of one step are all quotas, or all configs that the same broker serves.
    ChangeSettings(Vec<HolderChange>),
    /// All requests are sent even if one fails, because the last may undo a preparation of the first.
    ChangeRegistry(ShownChange, Vec<RegistryRequest>),
}

#[derive(Debug)]
pub(crate) enum NewSecret {
    Password(Secret),
    Credential(ScramCredential),
}

/// A new number of partitions or replicas.
#[derive(Debug, Clone)]
pub(crate) struct CountChange {
    pub(super) topic: String,
    pub(super) old: i32,
    pub(super) new: i32,
    pub(super) line: FileLine,
}

#[derive(Debug, Clone)]
pub(crate) struct HolderChange {
    pub(super) holder: SettingsHolder,
    pub(super) changes: Vec<SettingChange>,
}

#[derive(Debug, Clone)]
pub(super) struct SettingChange {
    pub(super) key: String,
    pub(super) old: Option<String>,
    /// The new value, or `None` to remove the key.
    pub(super) new: Option<String>,
    /// The line of the new value.
    pub(super) line: Option<FileLine>,
}

#[derive(Debug, Clone)]
pub(crate) struct RegistryRequest {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Option<Value>,
}

/// One difference between the cluster and the files, as a line and as JSON.
#[derive(Debug, Clone)]
pub(crate) struct ShownChange {
    pub(crate) text: String,
    pub(crate) json: Value,
}

impl PlanStep {
    /// Writing a marker counts as a change only if it adopts an item.
    pub(crate) fn changes(&self) -> Vec<ShownChange> {
        let each_acl = |action: &str, acls: &[AclBinding]| -> Vec<ShownChange> {
            acls.iter().map(|acl| ShownChange::of_acl(action, acl)).collect()
        };
        let each_count = |key: &str, counts: &[CountChange]| -> Vec<ShownChange> {
            let change = |it: &CountChange| {
                let (old, new) = (it.old.to_string(), it.new.to_string());
                ShownChange::of_value(&format!("topic {}", it.topic), key, Some(&old), Some(&new))
            };
            counts.iter().map(change).collect()
        };
        match self {
            Self::Mark(_) | Self::Unmark(_) => Vec::new(),
            Self::Adopt(items) => {
                items.iter().map(|it| ShownChange::of_item("adopt", it)).collect()
            }
            Self::SetPassword { user, hash, is_new, .. } => {
                vec![ShownChange::of_account(
                    if *is_new { "add" } else { "set" },
                    user,
                    Some(*hash),
                )]
            }
            Self::RemovePassword { user, hash } => {
                vec![ShownChange::of_account("remove", user, Some(*hash))]
            }
            Self::AddAcls(acls) => each_acl("add", acls),
            Self::RemoveAcls(acls) => each_acl("remove", acls),
            Self::CreateTopics(topics) => {
                topics.iter().map(|(name, it)| ShownChange::of_new_topic(name, it)).collect()
            }
            Self::AddPartitions(counts) => each_count("partitions", counts),
            Self::SetFactor(counts) => each_count("replication-factor", counts),
            Self::DeleteTopics(names) => {
                names.iter().map(|name| ShownChange::of_resource("delete", "topic", name)).collect()
            }
            Self::ChangeSettings(holders) => holders.iter().flat_map(HolderChange::shown).collect(),
            Self::ChangeRegistry(change, _) => vec![change.clone()],
        }
    }
}

impl HolderChange {
    fn shown(&self) -> Vec<ShownChange> {
        let holder = self.holder.to_string();
        let shown = |it: &SettingChange| {
            ShownChange::of_value(&holder, &it.key, it.old.as_deref(), it.new.as_deref())
        };
        self.changes.iter().map(shown).collect()
    }
}

impl ShownChange {
    pub(super) fn of_value(
        resource: &str,
        key: &str,
        old: Option<&str>,
        new: Option<&str>,
    ) -> Self {
        let (action, values) = match (old, new) {
            (Some(old), Some(new)) => ("set", format!("{old} -> {new}")),
            (None, Some(new)) => ("add", new.to_owned()),
            (old, None) => ("remove", old.unwrap_or_default().to_owned()),
        };
        Self {
            text: format!("{action} {key} of {resource}: {values}"),
            json: json!({"action": action, "resource": resource, "key": key, "old": old, "new": new}),
        }
    }

    pub(super) fn of_resource(action: &str, kind: &str, name: &str) -> Self {
        let resource = format!("{kind} {name}");
        Self {
            text: format!("{action} {kind}: {name}"),
            json: json!({"action": action, "resource": resource, "key": null, "old": null, "new": null}),
        }
    }

    fn of_new_topic(name: &str, topic: &TopicDefinition) -> Self {
        let mut values = Vec::new();
        values.extend(topic.partitions.map(|it| ("partitions", it.to_string())));
        values.extend(topic.factor.map(|it| ("replication-factor", it.to_string())));
        values.extend(topic.settings.iter().map(|(key, it)| (key.as_str(), it.text.clone())));
        let mut change = Self::of_resource("add", "topic", name);
        if !values.is_empty() {
            let pairs = values.iter().map(|(key, value)| format!("{key}={value}"));
            change.text = format!("{} ({})", change.text, joined(pairs, ", "));
        }
        change.json["new"] = Value::from_iter(values);
        change
    }

    fn of_item(action: &str, item: &OwnedItem) -> Self {
        match item {
            OwnedItem::Account(user) => Self::of_account(action, user, None),
            OwnedItem::Acl(acl) => Self::of_acl(action, acl),
            OwnedItem::Topic(name) => Self::of_resource(action, "topic", name),
            OwnedItem::Subject(name) => Self::of_resource(action, "subject", name),
            OwnedItem::Setting(holder, key) => Self {
                text: format!("{action} {item}"),
                json: json!({"action": action, "resource": holder.to_string(), "key": key, "old": null, "new": null}),
            },
        }
    }

    fn of_account(action: &str, user: &str, hash: Option<ScramHash>) -> Self {
        let mechanism = hash.map(ScramHash::mechanism);
        let subject = mechanism.map_or("account".to_owned(), |it| format!("{it} password"));
        Self {
            text: format!("{action} {subject}: {user}"),
            json: json!({"action": action, "user": user, "mechanism": mechanism, "acl": null}),
        }
    }

    fn of_acl(action: &str, acl: &AclBinding) -> Self {
        Self {
            text: format!("{action} ACL: {acl}"),
            json: json!({"action": action, "user": null, "mechanism": null, "acl": acl.json()}),
        }
    }
}
