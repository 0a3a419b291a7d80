//! Configs of topics, brokers, groups and client metrics (pure).
//!
//! - A resource is altered atomically. A refusal of one resource does not affect the others.
//! - The broker knows the valid names and values, and passes them in as [`ConfigRules`].
//! - A broker config is written even if its value is unchanged: that makes the broker reload its key stores (KAFKA-14136).
//! - With eligible leader replicas (ELR), `min.insync.replicas` is in the metadata, and no broker has a lower value: see
//!   [`cluster::min_isr`].

use std::collections::{BTreeMap, HashMap, HashSet};

use balancer::LEADER_RACKS;
use cluster::{
    ClusterImage, ConfigResource, ResourceKind, Topic,
    min_isr::{self, KEY as MIN_INSYNC_REPLICAS},
    settings::TopicLimits,
};
use protocol::records::metadata::{ClearElrRecord, ConfigRecord, MetadataRecord};

use super::{Decision, features::ELIGIBLE_LEADER_REPLICAS, partition_change::unchanged, recovery};
use crate::error::{ChangeOutcome, ChangeRefusal, RefusalCause};

/// The longest value that fits a record, in bytes.
pub(super) const VALUE_MAX: usize = 32_767;

/// The rules for configs, which the broker supplies: their names, types, ranges and defaults.
pub trait ConfigRules: Send + Sync {
    /// Validates the `proposed` overrides of a resource, which would replace the `existing` ones.
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> ChangeOutcome;

    /// Whether the config holds a list, to which values can be added.
    fn is_list(&self, kind: ResourceKind, name: &str) -> bool;

    /// The value that applies without any dynamic override.
    fn default_value(&self, kind: ResourceKind, name: &str) -> Option<String>;

    /// The value of a topic config according to this node's config file alone. Dynamic broker configs do not count: decisions read them
    /// from their image, which is newer than the node's configuration.
    fn static_value(&self, name: &str) -> Option<String> {
        self.default_value(ResourceKind::Topic, name)
    }

    /// The limits on topics according to this node's config file alone, like [`Self::static_value`].
    fn static_topic_limits(&self) -> TopicLimits {
        TopicLimits::default()
    }

    /// Whether no setting and no request may give this topic a leader that lacks committed records.
    fn forbids_unclean_elections(&self, _topic: &str) -> bool {
        false
    }

    /// Whether the topic is the exception to [`Self::forbids_unclean_elections`]: it describes remote segments, and a tool can rebuild its
    /// lost records. An operator may then force an election that waits for no broker.
    fn is_rebuilt_from_bucket(&self, _topic: &str) -> bool {
        false
    }
}

/// A change of one config in an IncrementalAlterConfigs request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigOperation {
    pub name: String,
    pub kind: OperationKind,
    pub value: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationKind {
    Set,
    Delete,
    Append,
    Subtract,
}

/// The complete new set of a resource's overrides.
pub type ConfigReplacement = Vec<(String, Option<String>)>;

/// Handles IncrementalAlterConfigs: applies operations to the existing overrides.
pub fn alter(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    changes: &[(ConfigResource, Vec<ConfigOperation>)],
    validate_only: bool,
) -> Decision<Vec<ChangeOutcome>> {
    decide(image, changes, validate_only, |resource, operations| {
        let mut records = apply_operations(image, rules, resource, operations)?;
        check(image, rules, resource, &records)?;
        check_exists(image, resource)?;
        records.extend(min_isr_mark(resource, &records));
        Ok(records)
    })
}

/// Handles AlterConfigs: replaces all overrides. A config that the request omits reverts to its default.
pub(crate) fn replace(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    changes: &[(ConfigResource, ConfigReplacement)],
    validate_only: bool,
) -> Decision<Vec<ChangeOutcome>> {
    decide(image, changes, validate_only, |resource, configs| {
        let current = overrides(image, resource);
        let mut records: Vec<ConfigRecord> = configs
            .iter()
            .filter(|(name, value)| {
                current.get(name) != value.as_ref() || resource.kind == ResourceKind::Broker
            })
            .map(|(name, value)| resource.record(name, value.clone()))
            .collect();
        let dropped = current.keys().filter(|name| configs.iter().all(|(named, _)| named != *name));
        records.extend(dropped.map(|name| resource.record(name, None)));
        check(image, rules, resource, &records)?;
        check_exists(image, resource)?;
        // AlterConfigs must repeat each value that it keeps, so only a changed value counts as the operator's choice.
        let mark = min_isr_mark(resource, &records);
        records.extend(mark.filter(|it| it.value.as_ref() != current.get(MIN_INSYNC_REPLICAS)));
        Ok(records)
    })
}

/// Returns the record that marks the `min.insync.replicas` of all brokers as the operator's choice, if `records` change that value.
fn min_isr_mark(resource: &ConfigResource, records: &[ConfigRecord]) -> Option<ConfigRecord> {
    let record = records.iter().rfind(|it| it.name == MIN_INSYNC_REPLICAS)?;
    (*resource == ConfigResource::all_brokers()).then(|| min_isr::mark(record.value.clone()))
}

/// The config records for a resource that the same decision creates.
pub(super) fn records_for_new(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    resource: &ConfigResource,
    operations: &[ConfigOperation],
) -> ChangeOutcome<Vec<MetadataRecord>> {
    let records = apply_operations(image, rules, resource, operations)?;
    check(image, rules, resource, &records)?;
    Ok(with_elr_clearing(image, records))
}

/// The `min.insync.replicas` that this controller assumes for a topic without its own.
pub(crate) fn cluster_min_isr(image: &ClusterImage, rules: &dyn ConfigRules) -> i32 {
    let dynamic = image.configs_of(&ConfigResource::all_brokers());
    let dynamic = dynamic.and_then(|it| it.get(MIN_INSYNC_REPLICAS).cloned());
    let value = dynamic.or_else(|| rules.static_value(MIN_INSYNC_REPLICAS));
    value.and_then(|it| it.trim().parse().ok()).unwrap_or(1)
}

/// Returns the records that give all brokers the same `min.insync.replicas`: the cluster-wide value, or else the one in this node's config
/// file. There are none if nothing needs to change.
pub(crate) fn unify_min_isr(image: &ClusterImage, rules: &dyn ConfigRules) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let cluster_wide = ConfigResource::all_brokers();
    if !overrides(image, &cluster_wide).contains_key(MIN_INSYNC_REPLICAS) {
        let value = rules.static_value(MIN_INSYNC_REPLICAS);
        let value = value.unwrap_or_else(|| "1".to_owned());
        records.push(cluster_wide.record(MIN_INSYNC_REPLICAS, Some(value)).into());
    }
    for (resource, configs) in image.configs() {
        let is_one_broker = resource.kind == ResourceKind::Broker && *resource != cluster_wide;
        if is_one_broker && configs.contains_key(MIN_INSYNC_REPLICAS) {
            records.push(resource.record(MIN_INSYNC_REPLICAS, None).into());
        }
    }
    // The ELR is cleared, because replicas may have joined it under another value, or before the feature was last disabled.
    if !records.is_empty() || !is_elr_enabled(image) {
        records.extend(clear_all_elr(image));
    }
    records
}

/// The config records, followed by the records that clear the ELR if `min.insync.replicas` changes.
///
/// The ELR was computed with the old value. With a new one, its members may lack committed records.
fn with_elr_clearing(image: &ClusterImage, configs: Vec<ConfigRecord>) -> Vec<MetadataRecord> {
    let mut cleared = Vec::new();
    if is_elr_enabled(image) {
        for record in configs.iter().filter(|r| r.name == MIN_INSYNC_REPLICAS) {
            let topic = match ResourceKind::from_id(record.resource_type) {
                Some(ResourceKind::Topic) => &*record.resource_name,
                _ => "",
            };
            cleared.extend(clear_eligible(image, topic));
        }
    }
    let configs = configs.into_iter().map(MetadataRecord::Config);
    configs.chain(cleared).collect()
}

/// Clears the ELR of all topics. Returns no records if every ELR is empty: the metadata version may then lack `ClearElrRecord`.
pub(super) fn clear_all_elr(image: &ClusterImage) -> Vec<MetadataRecord> {
    if image.partitions().any(|it| !it.eligible_leader_replicas.is_empty()) {
        clear_eligible(image, "")
    } else {
        Vec::new()
    }
}

/// Clears the ELR of a topic, or of all topics if the name is empty.
fn clear_eligible(image: &ClusterImage, topic: &str) -> Vec<MetadataRecord> {
    let topic_name = topic.to_owned();
    let mut records = vec![MetadataRecord::ClearElr(ClearElrRecord { topic_name })];
    match topic {
        "" => records.extend(image.topics().flat_map(|it| restore_elr(image, it))),
        name => records.extend(image.topic(name).into_iter().flat_map(|it| restore_elr(image, it))),
    }
    records
}

/// Restores what is still true after a `ClearElrRecord`. No replica leaves the last synced ISR. A partition with an empty ISR commits
/// nothing, so its ELR still has all committed records.
fn restore_elr(image: &ClusterImage, topic: &Topic) -> impl Iterator<Item = MetadataRecord> {
    topic.partitions.iter().filter_map(|(index, it)| {
        let last_known = &it.last_known_eligible_leader_replicas;
        let mut record = unchanged(topic.id, *index);
        if it.isr.is_empty() {
            record.eligible_leader_replicas = Some(it.eligible_leader_replicas.clone());
            record.last_known_elr = Some(last_known.clone());
        } else if recovery::compares_logs(image, it, None) {
            let mut members = recovery::last_synced_isr(it);
            members.retain(|id| !it.isr.contains(id) || last_known.contains(id));
            record.last_known_elr = Some(members).filter(|it| !it.is_empty());
        }
        record.last_known_elr.is_some().then(|| record.into())
    })
}

pub(crate) fn is_elr_enabled(image: &ClusterImage) -> bool {
    0 < image.feature(ELIGIBLE_LEADER_REPLICAS)
}

/// The effective value of a topic config: the topic's override, else this node's, else the cluster's, else the static value. The broker
/// config must have the same name as the topic config.
pub(super) fn effective(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    node_id: i32,
    topic: &str,
    name: &str,
) -> Option<String> {
    [ConfigResource::topic(topic), ConfigResource::broker(node_id), ConfigResource::all_brokers()]
        .iter()
        .find_map(|resource| image.configs_of(resource)?.get(name).cloned())
        .or_else(|| rules.static_value(name))
}

fn decide<T>(
    image: &ClusterImage,
    changes: &[(ConfigResource, Vec<T>)],
    validate_only: bool,
    alter: impl Fn(&ConfigResource, &[T]) -> ChangeOutcome<Vec<ConfigRecord>>,
) -> Decision<Vec<ChangeOutcome>> {
    let mut configs = Vec::new();
    let response = changes
        .iter()
        .map(|(resource, change)| {
            configs.extend(alter(resource, change)?);
            Ok(())
        })
        .collect();
    let records = with_elr_clearing(image, configs);
    Decision::new(records, response).without_records_if(validate_only)
}

fn apply_operations(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    resource: &ConfigResource,
    operations: &[ConfigOperation],
) -> ChangeOutcome<Vec<ConfigRecord>> {
    let current = overrides(image, resource);
    let mut records = Vec::new();
    for ConfigOperation { name, kind, value } in operations {
        let old = current.get(name);
        let new = match kind {
            OperationKind::Set => value.clone(),
            OperationKind::Delete => None,
            OperationKind::Append | OperationKind::Subtract => {
                if !rules.is_list(resource.kind, name) {
                    let verb = match kind {
                        OperationKind::Append => "APPEND",
                        _ => "SUBTRACT",
                    };
                    let why = format!("Can't {verb} to key {name} because its type is not LIST.");
                    return Err(ChangeRefusal::new(RefusalCause::InvalidConfig, why));
                }
                let base = old
                    .cloned()
                    .or_else(|| rules.default_value(resource.kind, name))
                    .unwrap_or_default();
                Some(changed_list(&base, *kind, value.as_deref().unwrap_or("")))
            }
        };
        if old != new.as_ref() || resource.kind == ResourceKind::Broker {
            records.push(resource.record(name, new));
        }
    }
    Ok(records)
}

/// The list `base` after `values` are appended or subtracted. It takes linear time, because the client chooses how long both are.
pub fn changed_list(base: &str, kind: OperationKind, values: &str) -> String {
    let mut items: Vec<&str> = base.split(',').filter(|item| !item.is_empty()).collect();
    if kind == OperationKind::Append {
        let mut known: HashSet<&str> = items.iter().copied().collect();
        items.extend(values.split(',').filter(|value| known.insert(*value)));
    } else {
        // Each value removes one occurrence from the list.
        let mut unwanted: HashMap<&str, usize> = HashMap::new();
        for value in values.split(',') {
            *unwanted.entry(value).or_default() += 1;
        }
        items.retain(|item| match unwanted.get_mut(item) {
            Some(count) if 0 < *count => {
                *count -= 1;
                false
            }
            _ => true,
        });
    }
    items.join(",")
}

fn check(
    image: &ClusterImage,
    rules: &dyn ConfigRules,
    resource: &ConfigResource,
    records: &[ConfigRecord],
) -> ChangeOutcome {
    let existing = overrides(image, resource);
    let mut proposed = existing.clone();
    for record in records {
        check_record(image, resource, record)?;
        match &record.value {
            Some(value) => proposed.insert(record.name.clone(), value.clone()),
            None => proposed.remove(&record.name),
        };
    }
    rules.validate(resource, &proposed, &existing)
}

fn check_record(
    image: &ClusterImage,
    resource: &ConfigResource,
    record: &ConfigRecord,
) -> ChangeOutcome {
    let invalid = |message: &str| Err(ChangeRefusal::new(RefusalCause::InvalidConfig, message));
    if resource.kind == ResourceKind::Broker
        && record.name == MIN_INSYNC_REPLICAS
        && is_elr_enabled(image)
    {
        if !resource.name.is_empty() {
            return invalid(
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.",
            );
        }
        if record.value.is_none() {
            return invalid(
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
            );
        }
    }
    match &record.value {
        Some(value) if VALUE_MAX < value.len() => invalid(
            "The configuration value cannot be added because it exceeds the maximum value size of \
             32767 bytes.",
        ),
        // Only a changed value is checked, so a rack that has lost its last broker blocks no other change.
        Some(value)
            if record.name == LEADER_RACKS
                && overrides(image, resource).get(LEADER_RACKS) != Some(value) =>
        {
            balancer::check_leader_racks(image, value).or_else(|why| invalid(&why))
        }
        _ => Ok(()),
    }
}

/// Checks that the resource exists. This check comes last, as in Apache Kafka: an invalid value for an unknown topic is reported as an
/// invalid value.
fn check_exists(image: &ClusterImage, resource: &ConfigResource) -> ChangeOutcome {
    match resource.kind {
        ResourceKind::Topic if image.topic(&resource.name).is_none() => Err(ChangeRefusal::new(
            RefusalCause::UnknownTopicOrPartition,
            format!("The topic '{}' does not exist.", resource.name),
        )),
        ResourceKind::Broker if !resource.name.is_empty() => {
            let id: i32 = resource.name.parse().map_err(|_| {
                ChangeRefusal::invalid_request(format!("Invalid broker name {}", resource.name))
            })?;
            if image.brokers.contains_key(&id) || image.controllers.contains_key(&id) {
                return Ok(());
            }
            let why = format!("No node with id {id} found.");
            Err(ChangeRefusal::new(RefusalCause::BrokerIdNotRegistered, why))
        }
        _ => Ok(()),
    }
}

fn overrides(image: &ClusterImage, resource: &ConfigResource) -> BTreeMap<String, String> {
    image.configs_of(resource).map(|configs| BTreeMap::clone(configs)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::decisions::script::check;

    /// A quadratic algorithm would block the controller for minutes.
    #[test]
    fn append_and_subtract_take_linear_time() {
        let names = (0..300_000).map(|at| at.to_string());
        let values = names.collect::<Vec<_>>().join(",");
        let all = changed_list("a,7,b", OperationKind::Append, &values);
        assert!(all.starts_with("a,7,b,0,1,2,3,4,5,6,8,"));
        let rest = changed_list(&all, OperationKind::Subtract, &values);
        assert_eq!(rest, "a,b");
        let twice = changed_list("a,b,a,a", OperationKind::Subtract, "a,c,a");
        assert_eq!(twice, "b,a");
    }

    #[test]
    fn append_and_subtract_start_from_the_default() {
        check(
            "broker 1
             create orders 1 1 => 1x1
             append topic:orders cleanup.policy=compact
             show topic:orders => cleanup.policy=delete,compact
             append topic:orders cleanup.policy=compact
             subtract topic:orders cleanup.policy=delete
             show topic:orders => cleanup.policy=compact
             append topic:orders retention.ms=5 => InvalidConfig: Can't APPEND to key retention.ms because its type is not LIST.
             unset topic:orders cleanup.policy
             show topic:orders =>",
        );
    }

    #[test]
    fn an_offline_partition_keeps_its_elr_when_min_isr_changes() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             stop 2
             stop 1
             set topic:orders min.insync.replicas=1
             set broker: min.insync.replicas=2
             show orders-0 => leader -1 epoch 1 isr [] eligible [2, 1] last [1]
             restart 1
             show orders-0 => leader 1 epoch 2 isr [1]",
        );
    }

    #[test]
    fn replacing_drops_the_omitted_configs() {
        check(
            "broker 1
             create orders 1 1 retention.ms=5 cleanup.policy=compact => 1x1
             replace topic:orders retention.ms=7 flush.ms=1
             show topic:orders => flush.ms=1 retention.ms=7
             replace topic:orders retention.ms=soon => InvalidConfig: not a number
             show topic:orders => flush.ms=1 retention.ms=7
             replace topic:orders
             show topic:orders =>",
        );
    }

    #[test]
    fn a_resource_must_exist_but_a_bad_value_is_found_first() {
        check(
            "broker 1
             set topic:none retention.ms=soon => InvalidConfig: not a number
             set topic:none retention.ms=1 => UnknownTopicOrPartition: The topic 'none' does not exist.
             set broker:7 a=b => BrokerIdNotRegistered: No node with id 7 found.
             set broker:x a=b => InvalidRequest: Invalid broker name x
             set broker:1 a=b
             set broker: a=c
             show broker:1 => a=b
             set group:any a=b",
        );
    }

    #[test]
    fn min_isr_is_cluster_wide_while_elr_is_enabled() {
        check(
            "broker 1
             set broker:1 min.insync.replicas=2 => InvalidConfig: Broker-level min.insync.replicas cannot be altered while ELR is enabled.
             set broker: min.insync.replicas=2
             unset broker: min.insync.replicas => InvalidConfig: Cluster-level min.insync.replicas cannot be removed while ELR is enabled.",
        );
    }

    #[test]
    fn changing_min_isr_clears_the_elr() {
        check(
            "broker 1
             broker 2
             create orders 0:1,2 => 1x2
             set topic:orders min.insync.replicas=2
             fence 2
             show orders-0 => leader 1 epoch 0 isr [1] eligible [2]
             set topic:orders min.insync.replicas=1
             show orders-0 => leader 1 epoch 0 isr [1]",
        );
    }
}
