//! Replicas of tiered topics on a broker without tiered storage. The broker neither leads nor follows them.
//!
//! The older part of a tiered log is in remote storage. A replica that cannot read it would report the start of its local part as
//! the log start offset, and the next leader would then delete the remote segments before that offset. So the log is not opened, and
//! retention and compaction do not see it. The replica counts as offline, and another one is elected.

use std::sync::Arc;

use cluster::Topic;
use tracing::{error, info};

use super::{
    replica_table::{ReplicaMap, ReplicaState, log_name},
    unclaimed_logs::UnclaimedLogs,
};
use crate::replica::fetchers::Fetchers;

/// Takes this broker's replicas of a tiered topic offline, and closes their logs. Blocks.
pub(super) fn take_offline(
    topic: &Arc<Topic>,
    node_id: i32,
    replicas: &mut ReplicaMap,
    unclaimed: &mut UnclaimedLogs,
    fetchers: &Fetchers,
) {
    let mut states = Vec::new();
    for (&index, info) in &topic.partitions {
        if !info.replicas.contains(&node_id) {
            continue;
        }
        let name = log_name(topic, index);
        let directories = match replicas.state(topic.id, index) {
            Some(ReplicaState::Offline | ReplicaState::Tiered(_)) => continue,
            Some(ReplicaState::Lost | ReplicaState::Postponed) => Vec::new(),
            Some(ReplicaState::Online(partition)) => {
                partition.close();
                fetchers.follow([partition]);
                let location = partition.location();
                if let Err(err) = location.log.close() {
                    error!(partition = name, %err, "cannot close the log");
                }
                vec![Arc::clone(&location.directory)]
            }
            None => unclaimed.claim(&name),
        };
        states.push((index, ReplicaState::Tiered(directories)));
    }
    if !states.is_empty() {
        error!(
            topic = &*topic.name,
            partitions = states.len(),
            "the topic has remote.storage.enable=true, and this broker does not have remote.log.storage.system.enable=true: it \
             neither leads nor follows the topic's partitions, because that would delete their remote records. Their files are \
             left as they are"
        );
        replicas.update(topic, states);
    }
}

/// Puts the logs of a topic that is no longer tiered back into `unclaimed`, so that they are opened as at startup. Returns whether any of
/// the topic's replicas was offline because of tiering.
pub(super) fn release_untiered(
    topic: &Topic,
    replicas: &mut ReplicaMap,
    unclaimed: &mut UnclaimedLogs,
) -> bool {
    let is_tiered = |state: &ReplicaState| matches!(state, ReplicaState::Tiered(_));
    let local = replicas.topic_by_id(topic.id);
    let Some(local) = local.filter(|it| it.states().any(|(_, state)| is_tiered(state))).cloned()
    else {
        return false;
    };
    for (index, state) in local.states() {
        if let ReplicaState::Tiered(directories) = state {
            unclaimed.insert(log_name(topic, index), directories.clone());
        }
    }
    replicas.retain(local.metadata(), |_, state| !is_tiered(state));
    info!(topic = &*topic.name, "the topic is no longer tiered");
    true
}
