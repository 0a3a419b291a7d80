//! The [`BalancerStatus`] of a plan.

use std::collections::HashMap;

use cluster::PartitionKey;

use super::copying;
use crate::{
    BalancerInput, BalancerSettings, LEADER_RACKS, ReplicaMove,
    model::ClusterModel,
    status::{BalancerStatus, BrokerLoad, BrokerStatus, MoveProgress},
    tasks::BalancerTasks,
};

/// Describes a plan. The status lists its first `moves_max` moves.
pub(super) fn status(
    model: &ClusterModel<'_>,
    input: BalancerInput<'_>,
    tasks: &BalancerTasks,
    is_balancing: bool,
    moves_max: usize,
) -> BalancerStatus {
    let moving = moving(model, input, tasks);
    let uncopied = moving.iter().map(|it| it.started.size_bytes - it.copied_bytes);
    let remaining_bytes =
        uncopied.chain(model.moves.iter().map(|it| it.size_bytes)).fold(0, u64::saturating_add);
    let mut leader_counts = vec![0; model.brokers.len()];
    for leader in model.partitions.iter().filter_map(|it| it.leader) {
        leader_counts[leader] += 1;
    }
    let brokers = model.brokers.iter().zip(leader_counts).map(|(it, leaders)| BrokerStatus {
        id: it.id,
        rack: it.rack_name.map(str::to_owned),
        state: it.state,
        is_decommissioned: it.is_decommissioned,
        total_bytes: it.space.size_bytes,
        other_bytes: it.space.other_bytes,
        now: it.present,
        after: BrokerLoad { leaders, ..it.load },
    });
    let mut factors: Vec<_> =
        model.topics.iter().filter_map(|it| Some((it.name.to_owned(), it.factor?))).collect();
    factors.sort();
    BalancerStatus {
        settings: settings(input.settings),
        is_balancing,
        factors,
        brokers: brokers.collect(),
        moving,
        planned: model.moves.iter().take(moves_max).cloned().collect(),
        planned_count: model.moves.len(),
        remaining_bytes,
        obstacles: model.obstacles.sentences(|_, _| true),
    }
}

fn moving(
    model: &ClusterModel<'_>,
    input: BalancerInput<'_>,
    tasks: &BalancerTasks,
) -> Vec<MoveProgress> {
    let own: HashMap<PartitionKey, _> = copying(input.image, tasks).into_iter().collect();
    let partitions = model.partitions.iter().filter(|it| it.info.is_reassigning());
    let moving = partitions.filter_map(|partition| {
        let topic = &model.topics[partition.topic];
        let info = partition.info;
        let key = (topic.id, partition.index);
        let own = own.get(&key)?;
        let mut reported = input.reports.get(&own.target).into_iter().flat_map(|it| it.replicas());
        Some(MoveProgress {
            started: ReplicaMove {
                topic: topic.name.to_owned(),
                topic_id: topic.id,
                index: partition.index,
                partition_epoch: info.partition_epoch,
                before: own.before.clone(),
                after: info
                    .replicas
                    .iter()
                    .copied()
                    .filter(|id| !info.removing_replicas.contains(id))
                    .collect(),
                reason: own.reason,
                size_bytes: partition.size_bytes,
            },
            copied_bytes: reported
                .find(|it| it.key == key)
                .map_or(0, |it| it.size_bytes.min(partition.size_bytes)),
        })
    });
    moving.collect()
}

/// Returns the balancer's settings with their values. DescribeConfigs leaves them out unless they are set for the whole cluster.
fn settings(settings: &BalancerSettings) -> Vec<(String, String)> {
    let patterns = settings.exclude_topics.iter().map(|it| it.pattern.as_str());
    let own = [
        ("mode", settings.mode.to_string()),
        ("broker.failure.ms", settings.broker_failure_ms.unwrap_or(-1).to_string()),
        ("disk.max.percent", settings.disk_max_percent.to_string()),
        ("exclude.topics", patterns.collect::<Vec<_>>().join(",")),
        ("moves.per.broker", settings.moves_per_broker.to_string()),
        ("throttled.rate", settings.throttled_rate.to_string()),
        ("tolerance.percent", settings.tolerance_percent.to_string()),
    ];
    let own = own.map(|(name, value)| (format!("sordini.balancer.{name}"), value));
    own.into_iter().chain([(LEADER_RACKS.to_owned(), settings.leader_racks.join(","))]).collect()
}
