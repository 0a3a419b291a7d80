//! The question before a change of settings makes retention delete records.
//!
//! A topic's `retention.ms`, `retention.bytes` and `cleanup.policy` decide that, and so do the brokers' keys that stand in for them. The
//! numbers are estimates, because a broker deletes only whole segments.

use std::collections::BTreeMap;

use balancer::status::format_size;
use client::{Client, EARLIEST, Error, LATEST, TopicPartition, describe_configs_request, refused};
use kafka_protocol::messages::{
    describe_configs_response::DescribeConfigsResourceResult,
    incremental_alter_configs_request::AlterableConfig,
};
use network::clock;
use protocol::error::ErrorCode;

use super::{ConfigEntity, ConfigResourceType, DYNAMIC_DEFAULT_BROKER, configs, resource_names};
use crate::{
    ToolConsole, ToolError, ToolResult,
    groups::reset::{all_at, list_offsets},
    log_dirs::partition_sizes,
    plural, refuse, units, words,
};

const TIME: &str = "retention.ms";
const SIZE: &str = "retention.bytes";
const POLICY: &str = "cleanup.policy";
const TIERING: &str = "remote.storage.enable";

/// A broker's key has this before the name of the topic's key.
const BROKER_PREFIX: &str = "log.";

/// The most topics that the question names.
const SHOWN_TOPICS_MAX: usize = 10;

/// The limits beyond which a topic's records are deleted. `None` is no limit.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct RetentionLimits {
    ms: Option<u64>,
    bytes: Option<u64>,
}

/// The records that a topic loses under new limits.
#[derive(Debug, Default)]
struct RetentionLoss {
    limits: RetentionLimits,
    deleted_count: u64,
    record_count: u64,
}

/// Says how many records `changes` would delete, and fails unless the person at the terminal agrees. A harmless change needs no reply.
pub(super) async fn confirm(
    entity: &ConfigEntity,
    changes: &[AlterableConfig],
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    match losses(entity, changes, client).await {
        Ok(losses) if losses.is_empty() => return Ok(()),
        Ok(losses) => describe(losses, console),
        Err(ToolError::Client(err)) => console.error(&unknown_loss(&err.to_string())),
        Err(ToolError::Refused(why)) => console.error(&unknown_loss(&why)),
        Err(err) => return Err(err),
    }
    console.confirm("Deleted records cannot be brought back. Change the retention?")?;
    client.begin_operation();
    Ok(())
}

fn unknown_loss(why: &str) -> String {
    format!("This change may delete records, and their number is unknown: {why}")
}

/// Prints the largest losses.
fn describe(mut losses: Vec<(String, RetentionLoss)>, console: &mut ToolConsole) {
    losses.sort_by_key(|(_, loss)| std::cmp::Reverse(loss.deleted_count));
    for (topic, RetentionLoss { limits, deleted_count, record_count }) in
        losses.iter().take(SHOWN_TOPICS_MAX)
    {
        let time = limits.ms.map(|ms| format!("the records of the last {}", units::format_ms(ms)));
        let size = limits.bytes.map(|bytes| format!("{} of each partition", format_size(bytes)));
        let kept = Vec::from_iter(time.into_iter().chain(size)).join(", and ");
        console.error(&format!(
            "Topic {topic} would keep only {kept}. That deletes about {deleted_count} of its {record_count} records."
        ));
    }
    if let Some(rest) = losses.get(SHOWN_TOPICS_MAX..).filter(|it| !it.is_empty()) {
        let count: u64 = rest.iter().map(|(_, loss)| loss.deleted_count).sum();
        console.error(&format!(
            "About {count} records would be deleted in {} more topic{}.",
            rest.len(),
            plural(rest.len())
        ));
    }
}

/// Returns the topics that would lose records.
async fn losses(
    entity: &ConfigEntity,
    changes: &[AlterableConfig],
    client: &mut Client,
) -> ToolResult<Vec<(String, RetentionLoss)>> {
    let lowered = lowered_limits(entity, changes, client).await?;
    if lowered.is_empty() {
        return Ok(Vec::new());
    }
    let leaders = client.leaders(&Vec::from_iter(lowered.keys().map(String::as_str))).await?;
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for topic in lowered.keys() {
        partitions.extend(leaders.topic(topic)?.partitions.keys().map(|it| (topic.clone(), *it)));
    }
    // The lookups below would wait for a missing leader.
    partitions.iter().try_for_each(|it| leaders.leader(it).map(drop))?;
    let starts = list_offsets(&all_at(&partitions, EARLIEST), client).await?;
    let now = clock::now();
    let oldest_kept = partitions.iter().filter_map(|partition| {
        let time = now.saturating_sub_unsigned(lowered[&partition.0].ms?).max(0);
        Some((partition.clone(), time))
    });
    let first_kept = list_offsets(&oldest_kept.collect(), client).await?;
    let ends = list_offsets(&all_at(&partitions, LATEST), client).await?;
    let has_size_limit = lowered.values().any(|it| it.bytes.is_some());
    let sizes = if has_size_limit { partition_sizes(client).await? } else { BTreeMap::new() };

    let mut losses: BTreeMap<String, RetentionLoss> = BTreeMap::new();
    for partition in &partitions {
        let (Some(start), Some(end)) = (starts.get(partition), ends.get(partition)) else {
            continue;
        };
        let (limits, count) = (lowered[&partition.0], end.abs_diff(*start));
        // The offset is negative if no record is new enough.
        let by_time = first_kept
            .get(partition)
            .map_or(0, |it| if *it < 0 { count } else { it.abs_diff(*start) });
        let by_size = limits.bytes.zip(sizes.get(partition));
        let by_size =
            by_size.map_or(0, |(limit, size)| count_beyond(limit, size.largest_bytes, count));
        let loss = losses.entry(partition.0.clone()).or_default();
        loss.limits = limits;
        loss.deleted_count += by_time.max(by_size);
        loss.record_count += count;
    }
    Ok(losses.into_iter().filter(|(_, loss)| 0 < loss.deleted_count).collect())
}

/// Returns how many of a partition's `count` records are beyond `limit_bytes`, if all have the same size.
fn count_beyond(limit_bytes: u64, size_bytes: u64, count: u64) -> u64 {
    let excess = u128::from(size_bytes.saturating_sub(limit_bytes)) * u128::from(count);
    excess.div_ceil(size_bytes.max(1).into()).try_into().unwrap_or(count)
}

/// Returns the limits that the change lowers, by topic.
async fn lowered_limits(
    entity: &ConfigEntity,
    changes: &[AlterableConfig],
    client: &mut Client,
) -> ToolResult<BTreeMap<String, RetentionLimits>> {
    let mut lowered = BTreeMap::new();
    let values = new_values(entity, changes, client).await?;
    if values.is_empty() {
        return Ok(lowered);
    }
    let topics = match entity.kind {
        ConfigResourceType::Topic => Vec::from_iter(entity.name.clone()),
        _ => resource_names(ConfigResourceType::Topic, client).await?,
    };
    let kind = ConfigResourceType::Topic;
    let request =
        describe_configs_request(kind.resource(), &topics, Some(&[TIME, SIZE, POLICY, TIERING]));
    for topic in client.any(4, &request).await?.results {
        match refused(topic.error_code, topic.error_message.as_ref()) {
            // The change itself reports a missing topic.
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => continue,
            described => described?,
        }
        let config = |key: &str| topic.configs.iter().find(|it| *it.name == *key);
        let before = |key: &str| config(key)?.value.as_deref();
        let after = |key: &str| {
            let has_own = config(key).is_some_and(|it| it.config_source == kind.own_source());
            let value = values.get(key).filter(|_| entity.kind == kind || !has_own);
            value.map(String::as_str).or(before(key))
        };
        let limits = RetentionLimits::of(after).lower_than(RetentionLimits::of(before));
        let name = topic.resource_name.to_string();
        if limits.bytes.is_some() && before(TIERING) == Some("true") {
            return refuse(format!(
                "brokers do not report the size of topic {name} in tiered storage."
            ));
        }
        if limits != RetentionLimits::default() {
            lowered.insert(name, limits);
        }
    }
    Ok(lowered)
}

/// Returns the values that the change gives to the keys of retention, under the names that they have in a topic.
async fn new_values(
    entity: &ConfigEntity,
    changes: &[AlterableConfig],
    client: &mut Client,
) -> Result<BTreeMap<&'static str, String>, Error> {
    let mut values = BTreeMap::new();
    let prefix = match entity.kind {
        ConfigResourceType::Topic => "",
        ConfigResourceType::Broker => BROKER_PREFIX,
        _ => return Ok(values),
    };
    for key in [TIME, SIZE, POLICY] {
        let value = match changes.iter().find(|it| it.name.strip_prefix(prefix) == Some(key)) {
            None => None,
            Some(AlterableConfig { value: Some(value), .. }) => Some(value.to_string()),
            Some(_) => value_after_deletion(key, entity, client).await?,
        };
        values.extend(value.map(|it| (key, it)));
    }
    Ok(values)
}

/// Returns the brokers' value that takes over when the entity loses its own.
async fn value_after_deletion(
    key: &str,
    entity: &ConfigEntity,
    client: &mut Client,
) -> Result<Option<String>, Error> {
    let name = entity.name.as_deref().unwrap_or_default();
    let source = if name.is_empty() { DYNAMIC_DEFAULT_BROKER } else { entity.kind.own_source() };
    let broker = match entity.kind {
        ConfigResourceType::Broker if !name.is_empty() => name.to_owned(),
        _ => client.brokers().await?.into_keys().next().unwrap_or_default().to_string(),
    };
    let described = configs(ConfigResourceType::Broker, &broker, client).await?;
    Ok(inherited(key, source, &described))
}

/// Returns a broker's value for a topic's `key`, from the sources that `source` overrides. Those have higher numbers.
fn inherited(key: &str, source: i8, broker: &[DescribeConfigsResourceResult]) -> Option<String> {
    let value = |name: &str| {
        let synonyms = broker.iter().flat_map(|it| &it.synonyms);
        let below = synonyms.filter(|it| *it.name == *name && source < it.source);
        below.min_by_key(|it| it.source)?.value.as_deref()
    };
    let in_unit = |name: &str, unit_ms: i64| {
        let count: i64 = value(name).filter(|_| key == TIME)?.trim().parse().ok()?;
        Some(count.saturating_mul(unit_ms).to_string())
    };
    let same_unit = value(&format!("{BROKER_PREFIX}{key}")).map(str::to_owned);
    same_unit
        .or_else(|| in_unit("log.retention.minutes", 60_000))
        .or_else(|| in_unit("log.retention.hours", 3_600_000))
}

impl RetentionLimits {
    /// Reads the limits from a topic's values. A negative value is no limit, and so is an invalid one, which the broker will refuse.
    fn of<'a>(value: impl Fn(&'static str) -> Option<&'a str>) -> Self {
        let deletes =
            value(POLICY).is_some_and(|policies| words(policies).any(|it| it == "delete"));
        let limit = |key| value(key).filter(|_| deletes)?.trim().parse().ok();
        Self { ms: limit(TIME), bytes: limit(SIZE) }
    }

    /// Keeps only the limits that are lower than before.
    fn lower_than(self, before: Self) -> Self {
        let lower =
            |new: Option<u64>, old: Option<u64>| new.filter(|new| old.is_none_or(|old| *new < old));
        Self { ms: lower(self.ms, before.ms), bytes: lower(self.bytes, before.bytes) }
    }
}
