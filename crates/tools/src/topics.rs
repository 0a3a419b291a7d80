//! `sordini topics`: the equivalent of `kafka-topics.sh`.

mod deleted;
mod deletion;
mod describe;
mod existing;
mod factor;
mod sizes;

use std::collections::BTreeSet;

use clap::Args;
use client::{Client, refused, topic_name};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest,
    create_partitions_request::{CreatePartitionsAssignment, CreatePartitionsTopic},
    create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
};
use protocol::error::ErrorCode;

pub(crate) use self::{deletion::delete_named, describe::configs};
use crate::{
    ConnectionOptions, JsonFlag, ToolConsole, ToolError, ToolResult, joined, not_together,
    one_action, plural, refuse, required, topic_filter::TopicFilter, units, usage,
};

/// The most names that a question shows.
const SHOWN_NAMES_MAX: usize = 20;

#[derive(Debug, Args)]
pub struct TopicsOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// Create a topic
    #[arg(long)]
    create: bool,
    /// List topics
    #[arg(long)]
    list: bool,
    /// Describe topics
    #[arg(long)]
    describe: bool,
    /// Add partitions to a topic, or change its replication factor
    #[arg(long)]
    alter: bool,
    /// Delete topics
    #[arg(long)]
    delete: bool,
    /// Bring back a deleted topic whose files are still there
    #[arg(long)]
    undelete: bool,
    /// With --undelete: bring back what is left of partitions that have no complete copy
    #[arg(long, requires = "undelete")]
    partial: bool,
    /// With --undelete: commit the open transactions of these producers, if their outcome is not known
    #[arg(long, value_name = "ids", value_delimiter = ',', requires = "undelete")]
    commit_producers: Vec<i64>,
    /// With --undelete: abort the open transactions of these producers, if their outcome is not known
    #[arg(long, value_name = "ids", value_delimiter = ',', requires = "undelete")]
    abort_producers: Vec<i64>,
    /// With --list: the deleted topics that are kept, and whether each can come back
    #[arg(long)]
    deleted: bool,
    /// With --list: the size of each topic
    #[arg(long, conflicts_with = "deleted")]
    size: bool,
    /// A topic's name. Except with --create and --undelete, also several with commas between them, or a regular expression
    #[arg(long, value_name = "name")]
    topic: Option<String>,
    /// The id of the topic to describe, or to undelete if several had its name
    #[arg(long, value_name = "id")]
    topic_id: Option<String>,
    /// The number of partitions
    #[arg(long, value_name = "count", allow_negative_numbers = true)]
    partitions: Option<String>,
    /// The number of replicas of each partition; with --alter, --wait shows the progress until they are there
    #[arg(long, value_name = "count", allow_negative_numbers = true)]
    replication_factor: Option<String>,
    /// The brokers of each partition: ':' between brokers, ',' between partitions
    #[arg(long, value_name = "1:2,2:1,...")]
    replica_assignment: Option<String>,
    /// A configuration of the new topic; may be repeated
    #[arg(long, value_name = "key=value")]
    config: Vec<String>,
    /// Gone since Kafka 4.0: `sordini configs` changes configurations
    #[arg(long, value_name = "key", hide = true)]
    delete_config: Vec<String>,
    /// At a terminal, delete or change the topics of a regular expression without a question
    #[arg(long)]
    force: bool,
    /// Do nothing if the topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do nothing if the topic exists already
    #[arg(long)]
    if_not_exists: bool,
    /// Only partitions with replicas that are not in sync
    #[arg(long)]
    under_replicated_partitions: bool,
    /// Only partitions without a leader
    #[arg(long)]
    unavailable_partitions: bool,
    /// Only partitions with fewer replicas in sync than min.insync.replicas
    #[arg(long)]
    under_min_isr_partitions: bool,
    /// Only partitions with as many replicas in sync as min.insync.replicas
    #[arg(long)]
    at_min_isr_partitions: bool,
    /// Only topics with a configuration of their own
    #[arg(long)]
    topics_with_overrides: bool,
    /// Leave out internal topics
    #[arg(long)]
    exclude_internal: bool,
    /// The most partitions in one response of the broker
    #[arg(long, value_name = "count", default_value_t = 2000)]
    partition_size_limit_per_response: i32,
    #[command(flatten)]
    json: JsonFlag,
}

pub(super) async fn run(options: TopicsOptions, console: &mut ToolConsole) -> ToolResult {
    let actions = [
        options.create,
        options.list,
        options.describe,
        options.alter,
        options.delete,
        options.undelete,
    ];
    let names = "--list, --describe, --create, --alter or --delete";
    one_action(&actions, names)?;
    options.json.apply_to("--list or --describe", options.list || options.describe, console)?;
    check(&options, console)?;
    let mut client = options
        .connection
        .guessing_if(options.list || options.describe)
        .open("sordini-topics", console)
        .await?;
    if options.create {
        create(&options, &mut client, console).await
    } else if options.undelete {
        deleted::undelete(&options, &mut client, console).await
    } else if options.deleted {
        deleted::list(&options, &mut client, console).await
    } else if options.size {
        sizes::list(&options, &mut client, console).await
    } else if options.list {
        list(&options, &mut client, console).await
    } else if options.describe {
        describe::run(&options, &mut client, console).await
    } else if options.alter && options.replication_factor.is_some() {
        factor::alter(&options, &mut client, console).await
    } else if options.alter {
        alter(&options, &mut client, console).await
    } else {
        deletion::run(&options, &mut client, console).await
    }
}

/// Refuses options that conflict, in Kafka's words.
fn check(options: &TopicsOptions, console: &mut ToolConsole) -> ToolResult {
    if !options.delete_config.is_empty() {
        console.error(
            "delete-config is no longer an option of this tool: `sordini configs --alter --delete-config` does it.",
        );
    }
    if options.alter && !options.config.is_empty() {
        return usage(
            "Option combination \"[[config], [bootstrap-server]]\" can't be used with option \"[alter]\" \
             (To alter topic configurations, the kafka-configs tool can be used.)",
        );
    }
    // `--topic-id` cannot replace the name here. Without a name, the change would apply to all topics.
    if !options.list && !options.describe {
        required(options.topic.as_deref(), "topic")?;
    }
    if options.alter && options.replication_factor.is_none() {
        required(options.partitions.as_deref(), "partitions")?;
    }
    let assigned = ("replica-assignment", options.replica_assignment.is_some());
    let factor = ("replication-factor", options.replication_factor.is_some());
    if options.create {
        not_together(("partitions", options.partitions.is_some()), assigned)?;
    }
    not_together(factor, assigned)?;
    if options.alter {
        not_together(("partitions", options.partitions.is_some()), factor)?;
    }
    let narrowed = [
        ("under-replicated-partitions", options.under_replicated_partitions),
        ("under-min-isr-partitions", options.under_min_isr_partitions),
        ("at-min-isr-partitions", options.at_min_isr_partitions),
        ("unavailable-partitions", options.unavailable_partitions),
    ];
    let overrides = ("topics-with-overrides", options.topics_with_overrides);
    let describe = ("describe", options.describe);
    let create = ("create", options.create);
    for (at, first) in narrowed.iter().enumerate() {
        not_together(overrides, *first)?;
        for second in &narrowed[at + 1..] {
            not_together(*first, *second)?;
        }
        only_with(*first, describe)?;
    }
    only_with(overrides, describe)?;
    only_with(("deleted", options.deleted), ("list", options.list))?;
    only_with(("size", options.size), ("list", options.list))?;
    only_with(("if-not-exists", options.if_not_exists), create)?;
    only_with(("config", !options.config.is_empty()), create)?;
    if options.alter { Ok(()) } else { only_with(factor, create) }
}

fn only_with(option: (&str, bool), action: (&str, bool)) -> ToolResult {
    if option.1 && !action.1 {
        usage(format!("Option \"[{}]\" can only be used with option \"[{}]\"", option.0, action.0))
    } else {
        Ok(())
    }
}

async fn create(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let name = required(options.topic.as_deref(), "topic")?;
    let partitions = parse_number(options.partitions.as_deref(), "partitions")?;
    if partitions.is_some_and(|count| count < 1) {
        return refuse("The partitions must be greater than 0");
    }
    let factor = parse_number(options.replication_factor.as_deref(), "replication-factor")?;
    let factor = match factor.map(i16::try_from) {
        None => None,
        Some(Ok(factor)) if 0 < factor => Some(factor),
        Some(_) => {
            return refuse("The replication factor must be between 1 and 32767 inclusive");
        }
    };
    if name.contains(['.', '_']) {
        console.line(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could collide. \
             To avoid issues it is best to use either, but not both.",
        )?;
    }
    let assignments = match &options.replica_assignment {
        None => Vec::new(),
        Some(text) => replica_assignment(text)?,
    };
    let assignment = |(index, brokers): (i32, Vec<i32>)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(brokers.into_iter().map(Into::into).collect())
    };
    let configs = options.config.iter().map(|pair| parse_config(pair));
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        // -1 stands for the cluster's default, or for the count in the assignment.
        .with_num_partitions(partitions.unwrap_or(-1))
        .with_replication_factor(factor.unwrap_or(-1))
        .with_assignments((0..).zip(assignments).map(assignment).collect())
        .with_configs(configs.collect::<Result<_, _>>()?);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(client.timeout_ms());
    let response = client.any(7, &request).await?;
    let outcome = response
        .topics
        .first()
        .map_or(Ok(()), |topic| refused(topic.error_code, topic.error_message.as_ref()));
    match outcome {
        Ok(()) => console.line(&format!("Created topic {name}.")),
        Err(refusal) if options.if_not_exists && refusal.code == ErrorCode::TopicAlreadyExists => {
            existing::warn_of_differences(&request.topics[0], client, console).await;
            Ok(())
        }
        Err(refusal) => Err(refusal.into()),
    }
}

fn parse_config(pair: &str) -> ToolResult<CreatableTopicConfig> {
    let (key, value) = pair.split_once('=').ok_or_else(|| {
        ToolError::Refused(format!(
            "Invalid topic config: all configs to be added must be in the format \"key=val\", not \"{pair}\""
        ))
    })?;
    let value = units::setting_value(key.trim(), value.trim()).map_err(ToolError::Refused)?;
    Ok(CreatableTopicConfig::default()
        .with_name(key.trim().to_owned().into())
        .with_value(Some(value.into())))
}

/// Parses `--replica-assignment`. `1:2,2:1` puts partition 0 on brokers 1 and 2, and partition 1 on brokers 2 and 1.
fn replica_assignment(text: &str) -> ToolResult<Vec<Vec<i32>>> {
    let mut partitions: Vec<Vec<i32>> = Vec::new();
    for (index, brokers) in text.split(',').enumerate() {
        let mut replicas = Vec::new();
        for broker in brokers.split(':') {
            let broker: i32 = broker.trim().parse().map_err(|_| {
                ToolError::Refused(format!(
                    "'{broker}' in --replica-assignment is not a broker's id"
                ))
            })?;
            if replicas.contains(&broker) {
                return refuse(format!(
                    "Partition replica lists may not contain duplicate entries: {broker}"
                ));
            }
            replicas.push(broker);
        }
        if partitions.first().is_some_and(|first| first.len() != replicas.len()) {
            return refuse(format!(
                "Partition {index} has different replication factor: {replicas:?}"
            ));
        }
        partitions.push(replicas);
    }
    Ok(partitions)
}

async fn list(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = matching_topics(options, client).await?;
    if names.is_empty() {
        // Kafka's tool prints an empty line for an empty list.
        return console.line("");
    }
    console.list(names)
}

async fn alter(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = existing_topics(options, client).await?;
    if names.is_empty() {
        return Ok(());
    }
    let count = parse_number(options.partitions.as_deref(), "partitions")?.unwrap_or(0);
    let assignment = match &options.replica_assignment {
        None => None,
        Some(text) => Some(replica_assignment(text)?),
    };
    confirm_matches("Add partitions to", &names, options, client, console)?;
    let mut topics = Vec::new();
    for name in &names {
        let assignments = match &assignment {
            None => None,
            // The option lists all partitions, as for a new topic. Only the new ones are sent.
            Some(all) => {
                let there = client.partitions(name).await?.len();
                let new = all.iter().skip(there).map(|brokers| {
                    let brokers = brokers.iter().map(|&broker| broker.into());
                    CreatePartitionsAssignment::default().with_broker_ids(brokers.collect())
                });
                Some(new.collect())
            }
        };
        topics.push(
            CreatePartitionsTopic::default()
                .with_name(topic_name(name))
                .with_count(count)
                .with_assignments(assignments),
        );
    }
    let request =
        CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(client.timeout_ms());
    let response = client.any(3, &request).await?;
    for result in &response.results {
        refused(result.error_code, result.error_message.as_ref())?;
    }
    Ok(())
}

/// Lets a person at a terminal confirm a change that cannot be taken back, if a regular expression has selected the topics.
fn confirm_matches(
    action: &str,
    names: &[String],
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    if options.force || names.is_empty() || !is_by_pattern(options)? {
        return Ok(());
    }
    let mut shown = joined(names.iter().take(SHOWN_NAMES_MAX), ", ");
    if SHOWN_NAMES_MAX < names.len() {
        shown += &format!(" and {} more", names.len() - SHOWN_NAMES_MAX);
    }
    console.confirm(&format!("{action} {} topic{}: {shown}?", names.len(), plural(names.len())))?;
    client.begin_operation();
    Ok(())
}

/// Whether `--topic` can select topics that it does not spell out.
fn is_by_pattern(options: &TopicsOptions) -> ToolResult<bool> {
    let topic = required(options.topic.as_deref(), "topic")?;
    Ok(!TopicFilter::new(topic, false)?.has_only_names())
}

/// Returns the topics that the options select. Fails if there is none, unless `--if-exists` is given.
async fn existing_topics(options: &TopicsOptions, client: &mut Client) -> ToolResult<Vec<String>> {
    let names = matching_topics(options, client).await?;
    if names.is_empty() && !options.if_exists {
        let topic = options.topic.as_deref().unwrap_or_default();
        return refuse(format!("Topic '{topic}' does not exist as expected"));
    }
    Ok(names)
}

/// Returns the sorted names of the topics that the options select.
async fn matching_topics(options: &TopicsOptions, client: &mut Client) -> ToolResult<Vec<String>> {
    let filter = options.topic.as_deref().map(|it| TopicFilter::new(it, false)).transpose()?;
    let mut topics = client.metadata(None).await?.topics;
    topics.retain(|it| !(it.is_internal && options.exclude_internal));
    let names = topics.into_iter().filter_map(|it| Some(it.name?.to_string()));
    let names = names.filter(|name| filter.as_ref().is_none_or(|it| it.matches(name, false)));
    Ok(BTreeSet::from_iter(names).into_iter().collect())
}

fn parse_number(text: Option<&str>, option: &str) -> ToolResult<Option<i32>> {
    text.map(|text| {
        text.parse().map_err(|_| {
            ToolError::Refused(format!("Cannot parse argument '{text}' of option {option}"))
        })
    })
    .transpose()
}
