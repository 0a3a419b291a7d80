//! The errors of StreamsGroupHeartbeat, with Kafka's messages.

use std::collections::BTreeSet;

use kafka_protocol::messages::{
    StreamsGroupHeartbeatRequest,
    streams_group_heartbeat_request::{TaskOffset, Topology},
};
use protocol::error::ErrorCode;

use super::{
    member::{AWAY, CurrentTasks},
    tasks::TasksByRole,
};
use crate::group::{
    GroupKind,
    refusal::{GroupRefusal, check_not_blank, compare_epochs, invalid, refusal},
};

/// Runs the checks that need only the request, and not the group.
pub(super) fn validate(request: &StreamsGroupHeartbeatRequest) -> Result<(), GroupRefusal> {
    let subtopologies = request.topology.iter().flat_map(|it| &it.subtopologies);
    let mut expressions = subtopologies.flat_map(|it| &it.source_topic_regex);
    if expressions.next().is_some() {
        return Err(invalid("Regular expressions for source topics are not supported yet."));
    }
    check_not_blank(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_deref()),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    let tasks = [
        ("ActiveTasks", &request.active_tasks),
        ("StandbyTasks", &request.standby_tasks),
        ("WarmupTasks", &request.warmup_tasks),
    ];
    match (request.member_epoch, &request.topology) {
        (0, topology) => {
            if request.rebalance_timeout_ms == -1 {
                return Err(invalid("RebalanceTimeoutMs must be provided in first request."));
            }
            for (name, tasks) in tasks {
                if tasks.as_ref().is_none_or(|tasks| !tasks.is_empty()) {
                    return Err(invalid(format!("{name} must be empty when (re-)joining.")));
                }
            }
            let missing = || invalid("Topology must be non-null when (re-)joining.");
            check_topology(topology.as_ref().ok_or_else(missing)?)?;
        }
        (AWAY, _) if request.instance_id.is_none() => {
            return Err(invalid("InstanceId can't be null."));
        }
        (..AWAY, _) => {
            return Err(invalid(format!(
                "MemberEpoch is {}, but must be greater than or equal to -2.",
                request.member_epoch
            )));
        }
        _ => (),
    }
    let given = tasks.iter().filter(|(_, tasks)| tasks.is_some()).count();
    if given != 0 && given != tasks.len() {
        return Err(invalid("If one task-type is non-null, all must be non-null."));
    }
    if request.member_epoch != 0 && request.topology.is_some() {
        return Err(invalid("Topology can only be provided when (re-)joining."));
    }
    for offsets in [&request.task_offsets, &request.task_end_offsets] {
        check_offsets(offsets.as_deref().unwrap_or_default())?;
    }
    Ok(())
}

fn check_topology(topology: &Topology) -> Result<(), GroupRefusal> {
    let wrong = |message: String| Err(refusal(ErrorCode::StreamsInvalidTopology, message));
    let mut ids = BTreeSet::new();
    for subtopology in &topology.subtopologies {
        let id = &subtopology.subtopology_id;
        if !ids.insert(id) {
            return wrong(format!("Subtopology {id} is defined twice."));
        }
        let mut changelogs = subtopology.state_changelog_topics.iter();
        if let Some(topic) = changelogs.find(|topic| topic.partitions != 0) {
            return wrong(format!(
                "Changelog topic {} must have an undefined partition count, but it is set to {}.",
                topic.name.0, topic.partitions
            ));
        }
        let is_there = |indexes: &[i16], count: usize| {
            let mut indexes = indexes.iter();
            indexes.all(|index| usize::try_from(*index).is_ok_and(|index| index < count))
        };
        let sources = subtopology.source_topics.len();
        let repartition = subtopology.repartition_source_topics.len();
        for joined in &subtopology.copartition_groups {
            if !is_there(&joined.source_topics, sources)
                || !is_there(&joined.repartition_source_topics, repartition)
            {
                return wrong(format!(
                    "A copartition group of subtopology {id} names a topic that it does not read."
                ));
            }
        }
    }
    Ok(())
}

fn check_offsets(offsets: &[TaskOffset]) -> Result<(), GroupRefusal> {
    let mut tasks = BTreeSet::new();
    let mut offsets = offsets.iter();
    let again = offsets.find(|it| !tasks.insert((&*it.subtopology_id, it.partition)));
    again.map_or(Ok(()), |it| {
        let id = &it.subtopology_id;
        let index = it.partition;
        Err(invalid(format!(
            "Task offsets contain a duplicate entry for subtopology {id} and partition {index}."
        )))
    })
}

/// Checks the epoch of a heartbeat. A response may have been lost, so the previous epoch is accepted if the member owns only tasks that are
/// assigned to it. A member may also rejoin under its id, with epoch 0.
pub(super) fn check_epoch(
    current: &CurrentTasks,
    epoch: i32,
    owned: Option<&TasksByRole>,
) -> Result<(), GroupRefusal> {
    if epoch == 0 {
        return Ok(());
    }
    let is_retry = epoch == current.previous_epoch
        && owned.is_some_and(|owned| current.assigned.covers(owned));
    compare_epochs(GroupKind::Streams, epoch, current.epoch, is_retry)
}

pub(super) fn other_topology() -> GroupRefusal {
    invalid("Topology updates are not supported yet.")
}

/// `task_count` is that of the subtopology, or `None` if the subtopology does not exist.
pub(super) fn unknown_task(subtopology: &str, index: i32, task_count: Option<i32>) -> GroupRefusal {
    invalid(match task_count {
        None => format!("Subtopology {subtopology} does not exist in the topology."),
        Some(count) => format!(
            "Task {index} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
        ),
    })
}

pub(super) fn unknown_state() -> GroupRefusal {
    let message = "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin.";
    refusal(ErrorCode::FencedMemberEpoch, message)
}
