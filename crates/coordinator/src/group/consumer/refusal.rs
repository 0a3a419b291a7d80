//! The errors of ConsumerGroupHeartbeat, with Kafka's messages.

use config::Groups;
use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use protocol::error::ErrorCode;

use super::{
    heartbeat::UNCHANGED,
    member::{AWAY, CurrentAssignment, LEFT, owns_all},
};
use crate::group::{
    GroupKind,
    assignor::{Assignor, PartitionSet},
    refusal::{GroupRefusal, check_not_blank, compare_epochs, refusal},
};

/// Runs the checks that need only the request, and not the group.
pub(super) fn validate(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    config: &Groups,
) -> Result<(), GroupRefusal> {
    let invalid = |message: &str| Err(refusal(ErrorCode::InvalidRequest, message));
    check_not_blank(&[
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_deref()),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    // In version 0 the broker gives members their ids.
    if !(version == 0 && request.member_epoch == 0) {
        check_not_blank(&[("MemberId", Some(&request.member_id))])?;
    }
    match request.member_epoch {
        0 => {
            if request.rebalance_timeout_ms == UNCHANGED {
                return invalid("RebalanceTimeoutMs must be provided in first request.");
            }
            if request.topic_partitions.as_ref().is_none_or(|it| !it.is_empty()) {
                return invalid("TopicPartitions must be empty when (re-)joining.");
            }
            if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none()
            {
                return invalid(
                    "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.",
                );
            }
        }
        AWAY if request.instance_id.is_none() => return invalid("InstanceId can't be null."),
        AWAY | LEFT | 1.. => (),
        _ => return invalid("MemberEpoch is invalid."),
    }
    if let Some(name) = request.server_assignor.as_deref() {
        let supported = &config.consumer_assignors;
        let is_known = supported.iter().any(|it| *it == *name);
        if !is_known || Assignor::named(name).is_none() {
            let supported = supported.join(", ");
            return Err(refusal(
                ErrorCode::UnsupportedAssignor,
                format!(
                    "ServerAssignor {name} is not supported. Supported assignors: {supported}."
                ),
            ));
        }
    }
    Ok(())
}

/// Checks the epoch of a heartbeat. A response may have been lost, so the previous epoch is accepted if the member owns only partitions
/// that are assigned to it. A member may also rejoin under its id, with epoch 0.
pub(super) fn check_epoch(
    current: &CurrentAssignment,
    epoch: i32,
    owned: Option<&PartitionSet>,
) -> Result<(), GroupRefusal> {
    let is_retry = epoch == 0
        || (epoch == current.previous_epoch
            && owned.is_some_and(|owned| owns_all(&current.assigned, owned)));
    compare_epochs(GroupKind::Consumer, epoch, current.epoch, is_retry)
}
