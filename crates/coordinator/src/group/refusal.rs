//! The refusals that consumer, share and streams groups have in common, with Apache Kafka's messages.

use std::{borrow::Borrow, cmp::Ordering, collections::BTreeMap, sync::Arc};

use protocol::error::ErrorCode;

use super::GroupKind;

/// The error code and the message with which a group refuses a request.
#[derive(Debug, PartialEq)]
pub(super) struct GroupRefusal {
    pub(super) code: ErrorCode,
    pub(super) message: String,
}

pub(super) fn refusal(code: ErrorCode, message: impl Into<String>) -> GroupRefusal {
    let message = message.into();
    GroupRefusal { code, message }
}

pub(super) fn invalid(message: impl Into<String>) -> GroupRefusal {
    refusal(ErrorCode::InvalidRequest, message)
}

/// Fails for the first field that is present and blank. Each comes with its name in the protocol.
pub(super) fn check_not_blank(fields: &[(&str, Option<&str>)]) -> Result<(), GroupRefusal> {
    for (name, text) in fields {
        if text.is_some_and(|text| text.trim().is_empty()) {
            return Err(invalid(format!("{name} can't be empty.")));
        }
    }
    Ok(())
}

/// Fences a member whose `epoch` is not the `known` one, unless it is smaller and the request is a retry.
pub(super) fn compare_epochs(
    kind: GroupKind,
    epoch: i32,
    known: i32,
    is_retry: bool,
) -> Result<(), GroupRefusal> {
    let differs = match epoch.cmp(&known) {
        Ordering::Equal => return Ok(()),
        Ordering::Less if is_retry => return Ok(()),
        Ordering::Less => "smaller",
        Ordering::Greater => "greater",
    };
    let message = format!(
        "The {} group member has a {differs} member epoch ({epoch}) than the one known by the group coordinator \
         ({known}). The member must abandon all its partitions and rejoin.",
        kind.name()
    );
    Err(refusal(ErrorCode::FencedMemberEpoch, message))
}

/// Returns the member with this id. If an instance id is given, the member must own it.
pub(super) fn find_member<'a, M>(
    members: &'a BTreeMap<Arc<str>, M>,
    static_members: &BTreeMap<impl Borrow<str> + Ord, Arc<str>>,
    group_id: &str,
    member_id: &str,
    instance_id: Option<&str>,
) -> Result<(&'a Arc<str>, &'a M), GroupRefusal> {
    if let Some(instance_id) = instance_id {
        let owner = static_members.get(instance_id);
        let owner = owner.ok_or_else(|| unknown_instance(instance_id))?;
        check_instance(owner, member_id, instance_id)?;
    }
    let known = members.get_key_value(member_id);
    known.ok_or_else(|| unknown_member(group_id, member_id))
}

/// Checks that the member is the `owner` of the instance id.
pub(super) fn check_instance(
    owner: &str,
    member_id: &str,
    instance_id: &str,
) -> Result<(), GroupRefusal> {
    if owner == member_id {
        return Ok(());
    }
    let message = format!(
        "Static member {member_id} with instance id {instance_id} was fenced by member {owner}."
    );
    Err(refusal(ErrorCode::FencedInstanceId, message))
}

pub(super) fn unreleased(member_id: &str, instance_id: &str, owner: &str) -> GroupRefusal {
    let message = format!(
        "Static member {member_id} with instance id {instance_id} cannot join the group because the instance id is owned by \
         {owner} member."
    );
    refusal(ErrorCode::UnreleasedInstanceId, message)
}

pub(super) fn unknown_instance(instance_id: &str) -> GroupRefusal {
    let message = format!("Instance id {instance_id} is unknown.");
    refusal(ErrorCode::UnknownMemberId, message)
}

pub(super) fn unknown_member(group_id: &str, member_id: &str) -> GroupRefusal {
    let message = format!("Member {member_id} is not a member of group {group_id}.");
    refusal(ErrorCode::UnknownMemberId, message)
}

/// Builds the refusal for a missing group. Apache Kafka names the group's type in `subject` only if the heartbeat neither joins nor leaves.
pub(super) fn not_found(subject: &str, group_id: &str) -> GroupRefusal {
    let message = format!("{subject} {group_id} not found.");
    refusal(ErrorCode::GroupIdNotFound, message)
}

pub(super) fn not_of_kind(kind: GroupKind, group_id: &str) -> GroupRefusal {
    let message = format!("Group {group_id} is not a {} group.", kind.name());
    refusal(ErrorCode::GroupIdNotFound, message)
}

pub(super) fn is_full(kind: GroupKind, max_size: usize) -> GroupRefusal {
    let kind = kind.name();
    let message =
        format!("The {kind} group has reached its maximum capacity of {max_size} members.");
    refusal(ErrorCode::GroupMaxSizeReached, message)
}
