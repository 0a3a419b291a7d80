//! `sordini configs`: the equivalent of `kafka-configs.sh`.
//!
//! Users, clients and addresses have quotas, which need other requests: see [`quotas`].

mod names;
mod quotas;
mod retention;
mod scram;
mod values;

use std::path::PathBuf;

use clap::Args;
use client::{Client, describe_configs_request, literal_properties, refused};
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    describe_configs_response::{DescribeConfigsResourceResult, DescribeConfigsSynonym},
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use protocol::topic_name;
use serde_json::{Value, json};

use self::names::EntityNames;
use crate::{
    BrokerOrControllerOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined, one_action,
    refuse, units, words,
};

/// The source of a broker's value that was set for all brokers.
const DYNAMIC_DEFAULT_BROKER: i8 = 3;

#[derive(Debug, Args)]
pub struct ConfigsOptions {
    #[command(flatten)]
    connection: BrokerOrControllerOptions,
    /// Show configurations
    #[arg(long)]
    describe: bool,
    /// Change configurations
    #[arg(long)]
    alter: bool,
    /// One of: topics, brokers, broker-loggers, groups, client-metrics, users, clients, ips. Users and clients may be named
    /// together
    #[arg(long, value_name = "type")]
    entity_type: Vec<String>,
    #[command(flatten)]
    names: EntityNames,
    /// Also show defaults
    #[arg(long)]
    all: bool,
    /// Keys to set. A duration or a size may have a unit, as in 7d or 10GiB. A value with commas needs brackets around it
    #[arg(long, value_name = "k=v,k=[v,v],...")]
    add_config: Option<String>,
    /// A file with keys to set
    #[arg(long, value_name = "file")]
    add_config_file: Option<PathBuf>,
    /// Keys to set back to their defaults
    #[arg(long, value_name = "k,k,...")]
    delete_config: Option<String>,
    /// Short for --entity-type topics --entity-name
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// Short for --entity-type brokers --entity-name
    #[arg(long, value_name = "id")]
    broker: Option<String>,
    /// Short for --entity-type brokers --entity-default
    #[arg(long)]
    broker_defaults: bool,
    /// Short for --entity-type broker-loggers --entity-name
    #[arg(long, value_name = "id")]
    broker_logger: Option<String>,
    /// Short for --entity-type groups --entity-name
    #[arg(long, value_name = "id")]
    group: Option<String>,
    /// Short for --entity-type client-metrics --entity-name
    #[arg(long, value_name = "name")]
    client_metrics: Option<String>,
    /// Short for --entity-type users --entity-name
    #[arg(long, value_name = "name")]
    user: Option<String>,
    /// Short for --entity-type users --entity-default
    #[arg(long)]
    user_defaults: bool,
    /// Short for --entity-type clients --entity-name
    #[arg(long, value_name = "id")]
    client: Option<String>,
    /// Short for --entity-type clients --entity-default
    #[arg(long)]
    client_defaults: bool,
    /// Short for --entity-type ips --entity-name
    #[arg(long, value_name = "address")]
    ip: Option<String>,
    /// Short for --entity-type ips --entity-default
    #[arg(long)]
    ip_defaults: bool,
    /// At a terminal, shorten a retention without a question
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    json: JsonFlag,
}

impl ConfigsOptions {
    /// Whether the command sets a value, and so may create an entity with a mistyped name.
    fn adds(&self) -> bool {
        self.add_config.is_some() || self.add_config_file.is_some()
    }

    /// Counts the named entities that are neither users nor clients nor addresses.
    fn count_without_quotas(&self) -> usize {
        let short =
            [&self.topic, &self.broker, &self.broker_logger, &self.group, &self.client_metrics];
        let types = self.entity_type.iter();
        short.into_iter().flatten().count()
            + usize::from(self.broker_defaults)
            + types.filter(|it| !matches!(&***it, "users" | "clients" | "ips")).count()
    }
}

/// The types of resources that have configurations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ConfigResourceType {
    Topic,
    Broker,
    Logger,
    Group,
    ClientMetrics,
}

impl ConfigResourceType {
    fn parse(plural: &str) -> ToolResult<ConfigResourceType> {
        Ok(match plural {
            "topics" => Self::Topic,
            "brokers" => Self::Broker,
            "broker-loggers" => Self::Logger,
            "groups" => Self::Group,
            "client-metrics" => Self::ClientMetrics,
            other => {
                return refuse(format!(
                    "Invalid entity type {other}, the entity type must be one of topics, clients, users, brokers, ips, \
                     client-metrics, groups, broker-loggers with a --bootstrap-server or --bootstrap-controller argument"
                ));
            }
        })
    }

    /// Returns the resource type's number in the protocol.
    pub(super) fn resource(self) -> i8 {
        match self {
            Self::Topic => 2,
            Self::Broker => 4,
            Self::Logger => 8,
            Self::ClientMetrics => 16,
            Self::Group => 32,
        }
    }

    fn singular(self) -> &'static str {
        match self {
            Self::Topic => "topic",
            Self::Broker => "broker",
            Self::Logger => "broker-logger",
            Self::ClientMetrics => "client-metric",
            Self::Group => "group",
        }
    }

    /// Returns the source that DescribeConfigs reports for a value that is set on the resource itself.
    fn own_source(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::Logger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }
}

/// The subject of `--describe` or `--alter`.
enum ConfigsTarget {
    Configs(ConfigEntity),
    Quotas(quotas::QuotaTarget),
}

/// A resource with configurations. The empty name of a broker stands for the defaults of all brokers.
struct ConfigEntity {
    kind: ConfigResourceType,
    name: Option<String>,
}

pub(super) async fn run(options: ConfigsOptions, console: &mut ToolConsole) -> ToolResult {
    one_action(&[options.describe, options.alter], "--describe, --alter")?;
    options.json.apply_to("--describe", options.describe, console)?;
    let target = match quotas::subject(&options)? {
        Some(subject) => ConfigsTarget::Quotas(subject),
        None => ConfigsTarget::Configs(entity(&options)?),
    };
    let connection = options.connection.guessing_if(options.describe);
    let connect = connection.open("sordini-configs", console);
    match target {
        ConfigsTarget::Quotas(subject) if options.alter => {
            let user = subject.user().flatten().unwrap_or_default();
            if subject.user().is_some()
                && let Some(changes) = scram::changes(user, &options)?
            {
                return scram::alter(changes, &mut connect.await?, console).await;
            }
            let changes = quotas::changes(&subject, &options)?;
            quotas::alter(&subject, changes, &mut connect.await?, console).await
        }
        ConfigsTarget::Quotas(subject) => {
            let mut client = connect.await?;
            quotas::show(&subject, &mut client, console).await?;
            match subject.user() {
                // The default user can have a quota, but no password.
                None | Some(Some("")) => Ok(()),
                Some(user) => scram::show(user, &mut client, console).await,
            }
        }
        ConfigsTarget::Configs(entity) if options.alter => {
            let changes = changes(&options, &entity)?;
            let client = &mut connect.await?;
            if console.is_interactive() && !options.force {
                retention::confirm(&entity, &changes, client, console).await?;
            }
            alter(&entity, changes, client, console).await
        }
        ConfigsTarget::Configs(entity) => {
            describe(&entity, options.all, &mut connect.await?, console).await
        }
    }
}

fn entity(options: &ConfigsOptions) -> ToolResult<ConfigEntity> {
    let short = [
        (ConfigResourceType::Topic, &options.topic),
        (ConfigResourceType::Broker, &options.broker),
        (ConfigResourceType::Logger, &options.broker_logger),
        (ConfigResourceType::Group, &options.group),
        (ConfigResourceType::ClientMetrics, &options.client_metrics),
    ];
    let mut entities: Vec<ConfigEntity> = short
        .into_iter()
        .filter_map(|(kind, name)| {
            let name = Some(name.clone()?);
            Some(ConfigEntity { kind, name })
        })
        .collect();
    if options.broker_defaults {
        entities.push(ConfigEntity { kind: ConfigResourceType::Broker, name: Some(String::new()) });
    }
    for (at, plural) in options.entity_type.iter().enumerate() {
        entities.push(ConfigEntity {
            kind: ConfigResourceType::parse(plural)?,
            name: options.names.get(at).map(str::to_owned),
        });
    }
    if 1 < entities.len() {
        return refuse("Only 'users' and 'clients' entity types may be specified together");
    }
    let entity = entities.pop().ok_or_else(|| {
        ToolError::Refused("At least one entity type must be specified".to_owned())
    })?;
    check(&entity, options)?;
    Ok(entity)
}

fn check(entity: &ConfigEntity, options: &ConfigsOptions) -> ToolResult {
    let plural = format!("{}s", entity.kind.singular());
    if options.names.has_default && entity.kind != ConfigResourceType::Broker {
        let action = if options.alter { "--alter" } else { "--describe" };
        return refuse(format!("--entity-default must not be specified with {action} of {plural}"));
    }
    match &entity.name {
        None if options.alter => {
            refuse(format!("An entity name must be specified with --alter of {plural}"))
        }
        None if entity.kind == ConfigResourceType::Logger => {
            refuse(format!("An entity name must be specified with --describe of {plural}"))
        }
        Some(name) if entity.kind == ConfigResourceType::Group && options.adds() => {
            security::names::check_exact("group", name).map_err(ToolError::Refused)
        }
        Some(name) if entity.kind == ConfigResourceType::Topic => match topic_name::check(name) {
            Ok(()) => Ok(()),
            Err(why) => refuse(format!("Topic name is invalid: {why}")),
        },
        Some(name)
            if matches!(entity.kind, ConfigResourceType::Broker | ConfigResourceType::Logger)
                && !name.is_empty()
                && name.parse::<i32>().is_err() =>
        {
            refuse(format!(
                "The entity name for {plural} must be a valid integer broker id, but it is: {name}"
            ))
        }
        _ => Ok(()),
    }
}

/// Returns the keys and values that `--alter` is to set.
fn added(options: &ConfigsOptions) -> ToolResult<Vec<(String, String)>> {
    let pairs: ToolResult<Vec<(String, String)>> = match (
        &options.add_config,
        &options.add_config_file,
    ) {
        (None, None) if options.delete_config.is_none() => refuse(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
        ),
        (Some(_), Some(_)) => {
            refuse("Only one of --add-config or --add-config-file must be specified")
        }
        (None, None) => Ok(Vec::new()),
        (Some(text), None) => values::parse(text).map_err(ToolError::Refused),
        (None, Some(file)) => Ok(literal_properties(file)?),
    };
    let without_unit = |(key, value): (String, String)| -> ToolResult<_> {
        let value = units::setting_value(&key, value.trim()).map_err(ToolError::Refused)?;
        Ok((key, value))
    };
    pairs?.into_iter().map(without_unit).collect()
}

/// Returns the keys that `--alter` resets to their defaults.
fn deleted(options: &ConfigsOptions) -> Vec<&str> {
    words(options.delete_config.as_deref().unwrap_or_default()).collect()
}

/// Returns the keys that `--alter` sets or resets.
fn changes(options: &ConfigsOptions, entity: &ConfigEntity) -> ToolResult<Vec<AlterableConfig>> {
    let added = added(options)?.into_iter();
    let mut changes: Vec<_> = added.map(|(key, value)| change(&key, Some(value))).collect();
    for key in deleted(options) {
        if changes.iter().any(|change| *change.name == *key) {
            return refuse(format!(
                "{key} of the {} cannot be set and deleted by the same command",
                entity.kind.singular()
            ));
        }
        changes.push(change(key, None));
    }
    Ok(changes)
}

/// Returns the operation that sets a key, or that deletes it if there is no value.
pub(super) fn change(key: &str, value: Option<String>) -> AlterableConfig {
    const SET: i8 = 0;
    const DELETE: i8 = 1;
    AlterableConfig::default()
        .with_name(key.to_owned().into())
        .with_config_operation(if value.is_some() { SET } else { DELETE })
        .with_value(value.map(Into::into))
}

async fn alter(
    entity: &ConfigEntity,
    mut changes: Vec<AlterableConfig>,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let name = entity.name.clone().unwrap_or_default();
    if entity.kind == ConfigResourceType::Logger {
        check_loggers(&name, &mut changes, client).await?;
    }
    send_changes(entity.kind, &name, changes, client).await?;
    if name.is_empty() {
        return console.line("Completed updating default config for brokers in the cluster.");
    }
    console.line(&format!("Completed updating config for {} {name}.", entity.kind.singular()))
}

pub(super) async fn send_changes(
    kind: ConfigResourceType,
    name: &str,
    changes: Vec<AlterableConfig>,
    client: &mut Client,
) -> ToolResult {
    let request = alter_request(kind, name, changes);
    let response = match broker_of(kind, name) {
        // A broker's config goes to the active controller, which alone stores it. Levels of loggers go to the node itself.
        Some(_) if client.uses_controllers() && kind == ConfigResourceType::Broker => {
            client.any(1, &request).await?
        }
        Some(broker) => client.at(broker, 1, &request).await?,
        None => client.any(1, &request).await?,
    };
    for result in &response.responses {
        refused(result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

pub(super) fn alter_request(
    kind: ConfigResourceType,
    name: &str,
    changes: Vec<AlterableConfig>,
) -> IncrementalAlterConfigsRequest {
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind.resource())
        .with_resource_name(name.to_owned().into())
        .with_configs(changes);
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

/// Refuses loggers that the broker does not have, as Kafka's tool does. It also converts a name in the spelling of the log's lines, such as
/// `sordini::server`, to the broker's spelling with dots.
async fn check_loggers(
    broker: &str,
    changes: &mut [AlterableConfig],
    client: &mut Client,
) -> ToolResult {
    let known = configs(ConfigResourceType::Logger, broker, client).await?;
    let mut unknown = Vec::new();
    for change in changes {
        change.name = change.name.replace("::", ".").into();
        if !known.iter().any(|logger| logger.name == change.name) {
            unknown.push(change.name.to_string());
        }
    }
    if unknown.is_empty() {
        Ok(())
    } else {
        refuse(format!("Invalid broker logger(s): {}", unknown.join(",")))
    }
}

/// Returns the broker that must get the requests for this resource, or `None` if any broker can serve them.
fn broker_of(kind: ConfigResourceType, name: &str) -> Option<i32> {
    match kind {
        ConfigResourceType::Broker | ConfigResourceType::Logger => name.parse().ok(),
        _ => None,
    }
}

async fn describe(
    entity: &ConfigEntity,
    all: bool,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let known = match &entity.name {
        // A controller lists neither topics nor groups, but describes one that is named.
        Some(name) if client.uses_controllers() => vec![name.clone()],
        _ => resource_names(entity.kind, client).await?,
    };
    let names = match &entity.name {
        Some(name) if name.is_empty() || known.contains(name) => vec![name.clone()],
        Some(name) => {
            return console.notice(&format!(
                "The {} '{name}' doesn't exist and doesn't have dynamic config.",
                entity.kind.singular()
            ));
        }
        None => known,
    };
    for name in &names {
        let is_default = name.is_empty();
        console.line(&match (is_default, all) {
            (true, _) => "Default configs for brokers in the cluster are:".to_owned(),
            (false, true) => format!("All configs for {} {name} are:", entity.kind.singular()),
            (false, false) => format!("Dynamic configs for {} {name} are:", entity.kind.singular()),
        })?;
        let source = if is_default { DYNAMIC_DEFAULT_BROKER } else { entity.kind.own_source() };
        let mut configs = configs(entity.kind, name, client).await?;
        configs.retain(|it| all && !is_default || it.config_source == source);
        for config in &mut configs {
            // The defaults of all brokers leave out the values of the broker that responds.
            config.synonyms.retain(|it| !is_default || it.source == source);
            console.line(&line(config))?;
        }
        let kind = entity.kind.singular().replace('-', "_");
        console.item(json!({
            "entity": {kind: (!is_default).then_some(name)},
            "configs": Value::from_iter(configs.iter().map(|it| (it.name.as_str(), config_json(it)))),
        }));
    }
    Ok(())
}

/// Returns the names of all resources of a kind, sorted. For brokers this includes the empty name, for the cluster-wide defaults.
pub(super) async fn resource_names(
    kind: ConfigResourceType,
    client: &mut Client,
) -> ToolResult<Vec<String>> {
    let mut names: Vec<String> = match kind {
        ConfigResourceType::Topic => {
            let topics = client.metadata(None).await?.topics;
            topics.into_iter().filter_map(|topic| topic.name).map(|name| name.to_string()).collect()
        }
        ConfigResourceType::Broker | ConfigResourceType::Logger => {
            let brokers = client.brokers().await?;
            let mut names: Vec<String> = brokers.keys().map(i32::to_string).collect();
            names.push(String::new());
            return Ok(names);
        }
        ConfigResourceType::Group | ConfigResourceType::ClientMetrics => {
            let request =
                ListConfigResourcesRequest::default().with_resource_types(vec![kind.resource()]);
            let response = client.any(1, &request).await?;
            refused(response.error_code, None)?;
            let resources = response.config_resources.into_iter();
            resources.map(|resource| resource.resource_name.to_string()).collect()
        }
    };
    names.sort_unstable();
    Ok(names)
}

pub(super) async fn configs(
    kind: ConfigResourceType,
    name: &str,
    client: &mut Client,
) -> Result<Vec<DescribeConfigsResourceResult>, client::Error> {
    let request =
        describe_configs_request(kind.resource(), &[name], None).with_include_synonyms(true);
    let response = match broker_of(kind, name) {
        Some(broker) => client.at(broker, 4, &request).await?,
        None => client.any(4, &request).await?,
    };
    let mut configs = Vec::new();
    for result in response.results {
        refused(result.error_code, result.error_message.as_ref())?;
        configs.extend(result.configs);
    }
    configs.sort_unstable_by_key(|config| config.name.to_string());
    Ok(configs)
}

fn config_json(config: &DescribeConfigsResourceResult) -> Value {
    let is_public = !config.is_sensitive;
    let synonym = |it: &DescribeConfigsSynonym| {
        let value = it.value.as_deref().filter(|_| is_public);
        json!({"source": source_name(it.source), "name": &*it.name, "value": value})
    };
    json!({
        "value": config.value.as_deref().filter(|_| is_public),
        "source": source_name(config.config_source),
        "is_sensitive": config.is_sensitive,
        "synonyms": Value::from_iter(config.synonyms.iter().map(synonym)),
    })
}

fn line(config: &DescribeConfigsResourceResult) -> String {
    let synonyms = config.synonyms.iter();
    let synonyms = synonyms.map(|synonym| synonym_text(synonym, config.is_sensitive));
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        &*config.name,
        or_null(config.value.as_deref()),
        config.is_sensitive,
        joined(synonyms, ", ")
    )
}

fn synonym_text(synonym: &DescribeConfigsSynonym, is_sensitive: bool) -> String {
    let value = if is_sensitive { "null" } else { or_null(synonym.value.as_deref()) };
    format!("{}:{}={value}", source_name(synonym.source), &*synonym.name)
}

fn source_name(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

fn or_null(value: Option<&str>) -> &str {
    value.unwrap_or("null")
}
