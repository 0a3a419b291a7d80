//! A definition as the YAML that [`files`](super::files) reads (pure).
//!
//! Everything is sorted by name, so that two exports differ only where their clusters do. A password is never printed.

use std::collections::BTreeMap;

use cluster::{ConfigResource, ResourceKind};
use saphyr::{Scalar, ScalarStyle, Yaml, YamlEmitter};
use security::{
    acl::{Operation, PatternType, Permission, ResourceType, WILDCARD},
    escape::{Escaped, is_special},
};
use serde_json::Value;

use super::{
    AccountSecret, ClusterDefinition, SettingDefinitions, SettingsHolder, SubjectDefinition,
    TopicDefinition, VersionDefinition, WHOLE_REGISTRY,
    files::{ALL_BROKERS, OBJECT_FIELDS, PERMISSION_KEYS, RESOURCE_KEYS, operation_word},
    yaml::TYPOGRAPHIC_QUOTES,
};
use crate::{acls::ResourcePattern, joined};

type YamlFields = Vec<(String, Yaml<'static>)>;

pub(crate) fn yaml(definition: &ClusterDefinition) -> String {
    let holders = |kind: Option<ResourceKind>| {
        let holders = definition.settings.iter().filter(|(holder, _)| holder.kind() == kind);
        Yaml::Sequence(holders.map(|(it, settings)| holder(it, settings)).collect())
    };
    let topics = definition.topics.iter().map(|(name, it)| topic(name, it));
    let accounts = definition.accounts.iter().map(|(name, it)| account(name, it.secret.as_ref()));
    let subjects = definition.subjects.iter().filter(|(name, _)| *name != WHOLE_REGISTRY);
    let registry = definition.subjects.get(WHOLE_REGISTRY).map(subject_settings);
    let document = mapping(vec![
        field("topics", Yaml::Sequence(topics.collect())),
        field("accounts", Yaml::Sequence(accounts.collect())),
        field("acls", acls(definition)),
        field("quotas", holders(None)),
        field("groups", holders(Some(ResourceKind::Group))),
        field("brokers", holders(Some(ResourceKind::Broker))),
        field("registry", registry.unwrap_or(Yaml::BadValue)),
        field("subjects", Yaml::Sequence(subjects.map(|(name, it)| subject(name, it)).collect())),
    ]);
    let mut printed = String::new();
    let mut emitter = YamlEmitter::new(&mut printed);
    emitter.multiline(true);
    // Writing to a string does not fail.
    let _ = emitter.dump(&document);
    // Characters that reorder a terminal's text are only within double quotes, where their escapes are valid YAML.
    printed.lines().map(|line| Escaped(line).to_string() + "\n").collect()
}

fn topic(name: &str, topic: &TopicDefinition) -> Yaml<'static> {
    let mut fields = vec![field("name", text(name))];
    fields.extend(topic.partitions.map(|it| field("partitions", number(it))));
    fields.extend(topic.factor.map(|it| field("replication-factor", number(it))));
    fields.push(field("settings", settings(&topic.settings)));
    mapping(fields)
}

fn account(name: &str, secret: Option<&AccountSecret>) -> Yaml<'static> {
    let mut fields = vec![field("name", text(name))];
    if let Some(AccountSecret::Credentials(credentials)) = secret {
        let credentials =
            credentials.iter().map(|(hash, it)| field(hash.mechanism(), text(&it.reveal())));
        fields.push(field("credentials", mapping(credentials.collect())));
    }
    mapping(fields)
}

/// The ACLs that differ only in their operations and permissions share an item.
fn acls(definition: &ClusterDefinition) -> Yaml<'static> {
    let mut items = BTreeMap::<_, Vec<(Permission, Operation)>>::new();
    for (acl, it) in &definition.acls {
        let item = (&acl.entry.principal, &acl.resource, &acl.entry.host, it.is_unchecked);
        items.entry(item).or_default().push((acl.entry.permission, acl.entry.operation));
    }
    let items = items.into_iter().map(|((principal, pattern, host, is_unchecked), grants)| {
        let mut fields = vec![field("principal", text(principal))];
        fields.extend(resource(pattern));
        fields.extend((host != WILDCARD).then(|| field("host", text(host))));
        for (key, permission) in PERMISSION_KEYS {
            let operations = grants.iter().filter(|it| it.0 == permission);
            let words = joined(operations.map(|it| operation_word(it.1)), ", ");
            // The emitter has no flow style for lists. These words need no quotes.
            let list =
                || Yaml::Representation(format!("[{words}]").into(), ScalarStyle::Plain, None);
            fields.extend((!words.is_empty()).then(|| field(key, list())));
        }
        fields.extend(is_unchecked.then(|| field("unchecked", flag(true))));
        mapping(fields)
    });
    Yaml::Sequence(items.collect())
}

fn resource(pattern: &ResourcePattern) -> YamlFields {
    let key = RESOURCE_KEYS.iter().find(|it| it.1 == pattern.kind).map_or("unknown", |it| it.0);
    let name = match pattern.kind {
        ResourceType::CLUSTER => flag(true),
        _ => text(pattern.name.as_deref().unwrap_or_default()),
    };
    let is_prefixed = pattern.pattern_type == PatternType::PREFIXED;
    let mut fields = vec![field(key, name)];
    fields.extend(is_prefixed.then(|| field("pattern", text("prefixed"))));
    fields
}

fn holder(holder: &SettingsHolder, values: &SettingDefinitions) -> Yaml<'static> {
    let mut fields = match holder {
        SettingsHolder::Config(ConfigResource { kind: ResourceKind::Broker, .. }) => {
            vec![field("id", holder.broker().map_or_else(|| text(ALL_BROKERS), number))]
        }
        SettingsHolder::Config(resource) => vec![field("name", text(&resource.name))],
        SettingsHolder::Quota(entity) => {
            let parts = entity.iter().rev().map(|(kind, name)| match name {
                Some(name) => field(kind, text(name)),
                None => field(&format!("default-{kind}"), flag(true)),
            });
            parts.collect()
        }
    };
    fields.push(field("settings", settings(values)));
    mapping(fields)
}

fn settings(settings: &SettingDefinitions) -> Yaml<'static> {
    let value = |value: &str| match (value.parse::<i64>(), value.parse::<f64>(), value.parse()) {
        (Ok(whole), ..) if whole.to_string() == value => number(whole),
        (_, Ok(fraction), _) if value.contains('.') && fraction.to_string() == value => {
            Yaml::Representation(value.to_owned().into(), ScalarStyle::Plain, None)
        }
        (.., Ok(is_set)) => flag(is_set),
        _ => text(value),
    };
    mapping(settings.iter().map(|(key, it)| field(key, value(&it.text))).collect())
}

fn subject(name: &str, subject: &SubjectDefinition) -> Yaml<'static> {
    mapping(vec![
        field("name", text(name)),
        field("settings", subject_settings(subject)),
        field("versions", Yaml::Sequence(subject.versions.iter().map(version).collect())),
    ])
}

fn subject_settings(subject: &SubjectDefinition) -> Yaml<'static> {
    mapping(subject.settings.iter().map(|(key, value)| field(key, json(value))).collect())
}

fn version(version: &VersionDefinition) -> Yaml<'static> {
    let mut fields = Vec::new();
    if let Some(numbers) = version.numbers {
        fields.extend([field("version", number(numbers.version)), field("id", number(numbers.id))]);
    }
    fields.extend(version.is_deleted.then(|| field("deleted", flag(true))));
    fields.extend(version.content.get("schemaType").map(|it| field("type", json(it))));
    let references =
        version.content.get("references").and_then(Value::as_array).into_iter().flatten();
    let references = references.map(|it| {
        mapping(["name", "subject", "version"].map(|key| field(key, json(&it[key]))).into())
    });
    fields.push(field("references", Yaml::Sequence(references.collect())));
    for key in OBJECT_FIELDS.into_iter().chain(["schema"]) {
        fields.extend(version.content.get(key).map(|it| field(key, json(it))));
    }
    mapping(fields)
}

/// An object is printed as a text of JSON, which keeps the types of its values.
fn json(value: &Value) -> Yaml<'static> {
    match (value, value.as_i64()) {
        (Value::String(string), _) => text(string),
        (Value::Bool(is_set), _) => flag(*is_set),
        (_, Some(whole)) => number(whole),
        _ => text(&value.to_string()),
    }
}

/// Builds a mapping, without the fields that are empty.
fn mapping(fields: YamlFields) -> Yaml<'static> {
    let has_content = |value: &Yaml<'_>| match value {
        Yaml::Sequence(items) => !items.is_empty(),
        Yaml::Mapping(entries) => !entries.is_empty(),
        Yaml::BadValue => false,
        _ => true,
    };
    let fields = fields.into_iter().filter(|(_, value)| has_content(value));
    Yaml::Mapping(fields.map(|(key, value)| (text(&key), value)).collect())
}

fn field(key: &str, value: Yaml<'static>) -> (String, Yaml<'static>) {
    (key.to_owned(), value)
}

fn text(text: &str) -> Yaml<'static> {
    let owned = text.to_owned().into();
    if text.contains(|c| c != '\n' && is_special(c)) || text.starts_with(TYPOGRAPHIC_QUOTES) {
        Yaml::Representation(owned, ScalarStyle::DoubleQuoted, None)
    } else if text.contains('"') && !text.contains('\n') {
        Yaml::Representation(owned, ScalarStyle::SingleQuoted, None)
    } else {
        Yaml::Value(Scalar::String(owned))
    }
}

fn number(number: impl Into<i64>) -> Yaml<'static> {
    Yaml::Value(Scalar::Integer(number.into()))
}

fn flag(is_set: bool) -> Yaml<'static> {
    Yaml::Value(Scalar::Boolean(is_set))
}
