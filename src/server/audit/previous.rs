//! The values that a request would replace, as this node knows them when the request arrives.
//!
//! A request is not authorized yet. Each resource is therefore looked up once, however often the request repeats it.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    fmt::Display,
};

use cluster::{ClusterImage, QuotaEntity, ResourceKind};
use config::{Config, Entry};
use host::request::{Context, audit};
use kafka_protocol::messages::{RequestKind as Req, alter_client_quotas_request::EntryData};

use super::changes::{RequestedChange, ResultKey, stored_kind};
use crate::broker::Broker;

type PreviousValues = Vec<(Option<i32>, String)>;

/// Sets [`RequestedChange::previous`]. `changes` are in the order of the request's resources.
pub(super) fn add(broker: &Broker, ctx: &Context, req: &Req, changes: &mut [RequestedChange]) {
    let image = broker.image();
    let defaults = LazyCell::new(|| broker.config().describe_topic(&BTreeMap::new()));
    let offsets = LazyCell::new(|| match req {
        Req::OffsetCommit(req) => committed_offsets(broker, ctx, &req.group_id),
        Req::OffsetDelete(req) => committed_offsets(broker, ctx, &req.group_id),
        _ => HashMap::new(),
    });
    let mut seen = HashSet::new();
    for (at, change) in changes.iter_mut().enumerate() {
        let name = change.resource.as_str();
        let previous = match req {
            _ if seen.contains(&change.key) => continue,
            Req::IncrementalAlterConfigs(req) => req.resources.get(at).and_then(|it| {
                let keys = it.configs.iter().map(|it| it.name.as_str());
                settings(&image, &defaults, (stored_kind(it.resource_type)?, name), keys)
            }),
            // This request also resets the settings that it does not name.
            Req::AlterConfigs(req) => req.resources.get(at).and_then(|it| {
                let kind = stored_kind(it.resource_type)?;
                let set = image.config(kind, name).into_iter().flat_map(|it| it.keys());
                let keys = it.configs.iter().map(|it| it.name.as_str());
                settings(&image, &defaults, (kind, name), keys.chain(set.map(String::as_str)))
            }),
            Req::AlterClientQuotas(req) => req.entries.get(at).and_then(|it| quotas(&image, it)),
            Req::CreatePartitions(_) => image
                .topic(name)
                .map(|it| vec![(None, format!("partitions={}", it.partitions.len()))]),
            Req::UpdateFeatures(_) => Some(image.feature(name))
                .filter(|level| 0 < *level)
                .map(|level| vec![(None, format!("level={level}"))]),
            Req::AlterPartitionReassignments(_) => by_partition(change, |index| {
                Some(format!("{:?}", image.partition(name, index)?.replicas))
            }),
            Req::DeleteRecords(_) => by_partition(change, |index| {
                Some(broker.partition(name, index).ok()?.log().start_offset())
            }),
            Req::OffsetCommit(_) | Req::OffsetDelete(_) => {
                let topic = match &change.key {
                    ResultKey::Name(name) => image.topic(name),
                    ResultKey::TopicId(id) => image.topic_by_id(*id),
                    ResultKey::Config(..) | ResultKey::Position(_) => None,
                };
                by_partition(change, |index| offsets.get(&*topic?.name)?.get(&index).copied())
            }
            _ => return,
        };
        if let Some(previous) = previous {
            seen.insert(change.key.clone());
            change.previous = previous;
        }
    }
}

/// A key that the resource does not set has `[default]`. For a topic, this node's default follows.
fn settings<'a>(
    image: &ClusterImage,
    topic_defaults: &[Entry],
    (kind, name): (ResourceKind, &str),
    keys: impl Iterator<Item = &'a str>,
) -> Option<PreviousValues> {
    let is_topic = kind == ResourceKind::Topic;
    if is_topic {
        image.topic(name)?;
    }
    let keys: BTreeSet<&str> = keys.filter(|key| Config::key(kind, key).is_some()).collect();
    let set = image.config(kind, name);
    let values = keys.into_iter().map(|key| {
        let default = topic_defaults.iter().find(|it| is_topic && it.name == key);
        let text = match (set.and_then(|it| it.get(key)), default) {
            (Some(value), _) => audit::setting(kind, key, "=", Some(value)),
            (None, Some(it)) => audit::setting(kind, key, "=", it.value.as_deref()) + " [default]",
            (None, None) => format!("{}=[default]", audit::word(key)),
        };
        (None, text)
    });
    Some(Vec::from_iter(values)).filter(|it| !it.is_empty())
}

fn quotas(image: &ClusterImage, entry: &EntryData) -> Option<PreviousValues> {
    let parts = entry.entity.iter();
    let entity: QuotaEntity = parts
        .map(|it| (it.entity_type.to_string(), it.entity_name.as_ref().map(ToString::to_string)))
        .collect();
    let limits = image.quotas().get(&entity)?.iter();
    let changed = limits.filter(|(key, _)| entry.ops.iter().any(|op| op.key.as_str() == *key));
    Some(changed.map(|(key, limit)| (None, format!("{key}={limit}"))).collect())
}

/// Returns `partition=value` for each of the change's partitions that has a value.
fn by_partition<T: Display>(
    change: &RequestedChange,
    value: impl Fn(i32) -> Option<T>,
) -> Option<PreviousValues> {
    let indexes = change.values.iter().filter_map(|(partition, _)| *partition);
    let values: BTreeMap<i32, T> = indexes.filter_map(|it| Some((it, value(it)?))).collect();
    let values = values.into_iter().map(|(index, value)| (Some(index), format!("{index}={value}")));
    Some(Vec::from_iter(values)).filter(|it| !it.is_empty())
}

/// Returns a group's offsets by topic and partition, if this broker coordinates the group.
fn committed_offsets(
    broker: &Broker,
    ctx: &Context,
    group: &str,
) -> HashMap<String, HashMap<i32, i64>> {
    let mut offsets: HashMap<String, HashMap<i32, i64>> = HashMap::new();
    if ctx.access.sees_group(group) {
        let image = broker.image();
        broker.groups().each(|coordinator| {
            for it in coordinator.detail(group, &image).into_iter().flat_map(|it| it.commits) {
                offsets.entry(it.topic.to_string()).or_default().insert(it.partition, it.offset);
            }
        });
    }
    offsets
}
