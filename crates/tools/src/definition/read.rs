//! Reads a running cluster, which may be Apache Kafka: as a snapshot for a plan, or as a definition for an export.
//!
//! A plan reads only the kinds of things that its definition or its markers have, so it needs no permission for the others.

mod accounts;
mod settings;
mod subjects;
mod topics;

use std::collections::BTreeSet;

use clap::ValueEnum;
use client::Client;
use cluster::{ConfigResource, ResourceKind, min_isr};
use config::Config;

use super::{
    AccountDefinition, AclDefinition, ClusterClients, ClusterDefinition, FileLine,
    SettingDefinition, SettingDefinitions, SettingsHolder, TopicDefinition, WHOLE_REGISTRY,
    is_throttle,
    marker::{MarkerOwner, OwnedItem},
    snapshot::{ClusterSnapshot, FoundSettings, RETENTION_KEYS},
};
use crate::{ToolResult, topic_filter::TopicFilter};

/// The topic in which a schema registry keeps its subjects, unless it is configured otherwise.
const SCHEMAS_TOPIC: &str = "_schemas";

const GROUPS_UNLISTED: &str =
    "the settings of groups are left out, because Apache Kafka lists them only from 4.1 on.";

/// A kind of things that an export has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum ExportSection {
    Topics,
    Accounts,
    Acls,
    Quotas,
    Groups,
    Brokers,
    Subjects,
}

/// The parts of a cluster to export. The default is all of it, without credentials.
#[derive(Debug, Default)]
pub(crate) struct ExportSelection {
    /// The kinds of things to export. An empty list stands for all.
    pub(crate) sections: Vec<ExportSection>,
    pub(crate) names: Option<TopicFilter>,
    pub(crate) has_credentials: bool,
}

#[derive(Debug, Default)]
pub(crate) struct ClusterExport {
    pub(crate) definition: ClusterDefinition,
    /// Sentences on what the cluster has and the definition lacks.
    pub(crate) warnings: Vec<String>,
}

/// Reads what [`plan::make`](super::plan::make) needs to compare the cluster with `wanted`.
pub(crate) async fn for_plan(
    clients: &mut ClusterClients,
    wanted: &ClusterDefinition,
    owner: &MarkerOwner,
) -> ToolResult<ClusterSnapshot> {
    let client = &mut clients.brokers;
    let mut found = ClusterSnapshot::default();
    let mut markers = Vec::new();
    found.acls = accounts::acls(client, &mut markers).await?;
    found.users = accounts::users(client, &mut markers).await?;
    found.accounts_of_nodes = accounts::match_passwords(client, wanted, &mut found.users).await?;
    for (marked_by, item) in markers {
        let items = if marked_by == *owner { &mut found.owned } else { &mut found.owned_by_others };
        items.insert(item);
    }

    let mut topic_names = BTreeSet::from_iter(wanted.topics.keys());
    let mut subject_names = BTreeSet::from_iter(wanted.subjects.keys());
    let mut keys = Vec::from_iter(
        wanted.settings.iter().flat_map(|(holder, it)| it.keys().map(move |key| (holder, key))),
    );
    for item in &found.owned {
        match item {
            OwnedItem::Topic(name) => _ = topic_names.insert(name),
            OwnedItem::Subject(name) => _ = subject_names.insert(name),
            OwnedItem::Setting(holder, key) => keys.push((holder, key)),
            OwnedItem::Account(_) | OwnedItem::Acl(_) => (),
        }
    }
    if !topic_names.is_empty() || !keys.is_empty() {
        // A default of the brokers can shorten the retention of any topic.
        let reaches_all = keys.iter().any(|(_, key)| RETENTION_KEYS.iter().any(|it| it.1 == *key));
        let metadata = client.metadata(None).await?;
        found.brokers = metadata.brokers.iter().map(|it| it.node_id.0).collect();
        let is_concerned =
            |name: &String| topic_names.contains(name) || reaches_all && !is_internal(name);
        found.topics = topics::read(client, &metadata, &is_concerned).await?;

        let mut holders = BTreeSet::from_iter(keys.iter().map(|it| it.0.clone()));
        let has_other_factor = |(name, topic): (&String, &TopicDefinition)| {
            let factors = found.topics.get(name).into_iter().flat_map(|it| &it.factors);
            factors.copied().any(|factor| topic.factor.is_some_and(|it| it != factor))
        };
        if wanted.topics.iter().any(has_other_factor) {
            topics::follow_balancer(client, &mut found.topics).await?;
            holders.insert(SettingsHolder::Config(ConfigResource::all_brokers()));
        }
        holders.retain(|it| it.broker().is_none_or(|id| found.brokers.contains(&id)));
        found.settings = settings::read(client, &holders).await?;
    }
    if let Some(registry) = clients.registry.as_mut().filter(|_| !subject_names.is_empty()) {
        let mut snapshot = subjects::versions(registry).await?;
        let names = subject_names.into_iter().cloned().collect();
        subjects::add_settings(registry, &mut snapshot, names).await?;
        found.registry = Some(snapshot);
    }
    Ok(found)
}

/// Reads the cluster as a definition. It leaves out the internal topics, the markers, and the throttles of reassignments.
pub(crate) async fn for_export(
    clients: &mut ClusterClients,
    selection: &ExportSelection,
) -> ToolResult<ClusterExport> {
    let mut export = ClusterExport::default();
    let client = &mut clients.brokers;
    let metadata = client.metadata(None).await?;
    if selection.has(ExportSection::Topics) {
        let is_selected = |name: &String| !is_internal(name) && selection.matches(name);
        let mut found = topics::read(client, &metadata, &is_selected).await?;
        topics::follow_balancer(client, &mut found).await?;
        for (name, topic) in found {
            let settings = export
                .settings(&SettingsHolder::Config(ConfigResource::topic(&name)), topic.settings);
            let (partitions, factor) = (Some(topic.partitions), topic.factors.last().copied());
            export.definition.topics.insert(
                name,
                TopicDefinition { partitions, factor, settings, line: FileLine::default() },
            );
        }
    }
    export.add_accounts(client, selection).await?;
    export
        .add_settings(client, selection, metadata.brokers.iter().map(|it| it.node_id.0).collect())
        .await?;
    match &mut clients.registry {
        _ if !selection.has(ExportSection::Subjects) => (),
        Some(registry) => {
            let mut snapshot = subjects::versions(registry).await?;
            snapshot.subjects.retain(|name, _| selection.matches(name));
            let names = snapshot.subjects.keys().cloned().collect();
            subjects::add_settings(registry, &mut snapshot, names).await?;
            snapshot.subjects.retain(|name, _| name != WHOLE_REGISTRY || selection.names.is_none());
            export.definition.subjects = snapshot.subjects;
        }
        None if metadata
            .topics
            .iter()
            .filter_map(|it| it.name.as_ref())
            .any(|it| it.as_str() == SCHEMAS_TOPIC) =>
        {
            export.warnings.push(
                "the schemas are left out, because nothing names the registry. Add --registry URL."
                    .to_owned(),
            );
        }
        None => (),
    }
    Ok(export)
}

impl ExportSelection {
    fn has(&self, section: ExportSection) -> bool {
        self.sections.is_empty() || self.sections.contains(&section)
    }

    fn matches(&self, name: &str) -> bool {
        self.names.as_ref().is_none_or(|it| it.matches(name, false))
    }
}

impl ClusterExport {
    async fn add_accounts(
        &mut self,
        client: &mut Client,
        selection: &ExportSelection,
    ) -> ToolResult {
        if selection.has(ExportSection::Accounts) {
            let users = accounts::users(client, &mut Vec::new()).await?.into_keys();
            let users = Vec::from_iter(users.filter(|it| selection.matches(it)));
            let mut secrets = match selection.has_credentials {
                true => accounts::credentials(client, &users).await?,
                false => Default::default(),
            };
            for user in users {
                let account =
                    AccountDefinition { secret: secrets.remove(&user), line: FileLine::default() };
                self.definition.accounts.insert(user, account);
            }
        }
        if selection.has(ExportSection::Acls) {
            for acl in accounts::acls(client, &mut Vec::new()).await?.unwrap_or_default() {
                let user = acl.entry.principal.strip_prefix("User:");
                if acl
                    .resource
                    .name
                    .as_deref()
                    .into_iter()
                    .chain(user)
                    .any(|it| selection.matches(it))
                {
                    let definition = AclDefinition {
                        is_unchecked: acl.check().is_err(),
                        line: FileLine::default(),
                    };
                    self.definition.acls.insert(acl, definition);
                }
            }
        }
        Ok(())
    }

    async fn add_settings(
        &mut self,
        client: &mut Client,
        selection: &ExportSelection,
        brokers: Vec<i32>,
    ) -> ToolResult {
        let mut resources = Vec::new();
        if selection.has(ExportSection::Brokers) {
            resources.push(ConfigResource::all_brokers());
            resources.extend(brokers.into_iter().map(ConfigResource::broker));
        }
        if selection.has(ExportSection::Groups) {
            match settings::groups(client).await? {
                Some(names) => resources.extend(
                    names
                        .into_iter()
                        .map(|name| ConfigResource { kind: ResourceKind::Group, name }),
                ),
                None => self.warnings.push(GROUPS_UNLISTED.to_owned()),
            }
        }
        let holders = resources
            .into_iter()
            .filter(|it| selection.matches(&it.name))
            .map(SettingsHolder::Config);
        let mut found = settings::read(client, &holders.collect()).await?;
        if selection.has(ExportSection::Quotas) {
            let is_selected = |holder: &SettingsHolder| match holder {
                SettingsHolder::Quota(entity) => {
                    entity.values().any(|it| selection.matches(it.as_deref().unwrap_or_default()))
                }
                SettingsHolder::Config(_) => false,
            };
            found.extend(
                settings::quotas(client)
                    .await?
                    .into_iter()
                    .filter(|(holder, _)| is_selected(holder)),
            );
        }
        for (holder, values) in found {
            let settings = self.settings(&holder, values);
            if !settings.is_empty() {
                self.definition.settings.insert(holder, settings);
            }
        }
        Ok(())
    }

    fn settings(&mut self, holder: &SettingsHolder, values: FoundSettings) -> SettingDefinitions {
        let is_of_broker = holder.kind() == Some(ResourceKind::Broker);
        let mut settings = SettingDefinitions::new();
        for (key, value) in values.into_iter().filter(|(key, _)| !is_throttle(key)) {
            // Apache Kafka shows the values of some keys that sordini hides.
            match value
                .filter(|_| !is_of_broker || Config::key(ResourceKind::Broker, &key).is_some())
            {
                // A controller stores this default by itself. As an operator's choice it would turn off the automatic minimum of two.
                Some(text) if is_of_broker && key == min_isr::KEY && text == "1" => (),
                Some(text) => {
                    _ = settings.insert(key, SettingDefinition { text, line: FileLine::default() })
                }
                None => self.warnings.push(format!(
                    "{key} of {holder} is left out, because a broker hides its value."
                )),
            }
        }
        settings
    }
}

/// Whether the cluster creates and fills this topic by itself.
fn is_internal(topic: &str) -> bool {
    protocol::topic_name::is_internal(topic)
        || [SCHEMAS_TOPIC, tiered::metadata::TOPIC].contains(&topic)
}
