//! The causes of rebalances, for operators.
//!
//! A classic group names the cause when it prepares a rebalance. Every other group rebalances by bumping its epoch, so the cause is
//! read from the records that are written with the new epoch.

use std::sync::Arc;

use protocol::records::group::GroupRecord;

use super::{Effects, Group, GroupCoordinator, GroupTask};

/// A rebalance that has begun.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rebalance {
    pub group_id: Arc<str>,
    /// The client of the member that caused the rebalance, if a member did.
    pub member: Option<RebalanceTrigger>,
    /// A clause such as `a member leaves`, followed by the client's own reason if it gave one.
    pub cause: String,
}

/// The client of a member that caused a rebalance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RebalanceTrigger {
    pub client_id: String,
    /// The host with a leading slash, as DescribeGroups shows it.
    pub client_host: String,
}

/// The causes of a rebalance that change a group's members. Each has one clause, with which [`Rebalance::cause`] begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RebalanceCause {
    Join,
    Rejoin,
    Replacement,
    Leave,
    /// The Java consumer has left because of `max.poll.interval.ms`. Only the reason in its request tells that (KIP-800).
    PollTimeout,
    SessionTimeout,
    SyncTimeout,
    /// A member has missed a deadline, in a group that is not classic.
    Removal,
}

impl RebalanceCause {
    /// Decodes a [`Rebalance::cause`]. Returns `None` if no member has joined or left.
    pub fn of(cause: &str) -> Option<Self> {
        use RebalanceCause::*;
        let all =
            [PollTimeout, Join, Rejoin, Replacement, Leave, SessionTimeout, SyncTimeout, Removal];
        all.into_iter().find(|it| {
            let reason = cause.strip_prefix(it.clause());
            reason.is_some_and(|reason| reason.is_empty() || reason.starts_with(": "))
        })
    }

    pub(super) fn clause(self) -> &'static str {
        match self {
            Self::Join => "a member joins",
            Self::Rejoin => "a member joins again",
            Self::Replacement => "a static member is replaced",
            Self::Leave => "a member leaves",
            Self::PollTimeout => "a member leaves: consumer poll timeout has expired.",
            Self::SessionTimeout => "a member's session has timed out",
            Self::SyncTimeout => "members did not sync in time",
            Self::Removal => "a member is removed",
        }
    }
}

impl RebalanceTrigger {
    pub(super) fn new(client_id: &str, client_host: &str) -> Self {
        Self { client_id: client_id.to_owned(), client_host: client_host.to_owned() }
    }
}

impl GroupCoordinator {
    /// Adds a [`GroupTask::Report`] to effects that bump a group's epoch. `removal` is the cause if they remove a member.
    pub(super) fn with_rebalance(&self, mut effects: Effects, removal: &str) -> Effects {
        let rebalance = self.rebalance_of(&effects.append, removal);
        effects.tasks.extend(rebalance.map(GroupTask::Report));
        effects
    }

    /// Finds the cause of the rebalance that these records begin. It must run before they are replayed.
    fn rebalance_of(&self, records: &[GroupRecord], removal: &str) -> Option<Rebalance> {
        let group_id = records.iter().find_map(bumped)?;
        let known = |member_id: &str| self.groups.get(group_id)?.trigger(member_id);
        let mut joined = None;
        let mut removed = None;
        let mut changed = None;
        for (member_id, written) in records.iter().filter_map(member) {
            match (known(member_id), written) {
                (None, Some(new)) => joined = Some((new, RebalanceCause::Join.clause())),
                (Some(old), None) => removed = Some((old, removal)),
                (Some(_), Some(new)) => {
                    changed = Some((new, "a member changes its subscription or settings"));
                }
                (None, None) => (),
            }
        }
        let (member, cause) = joined.or(removed).or(changed).unzip();
        let cause = cause.unwrap_or("the group's topics, partitions or settings have changed");
        Some(Rebalance { group_id: group_id.into(), member, cause: cause.to_owned() })
    }
}

impl Group {
    fn trigger(&self, member_id: &str) -> Option<RebalanceTrigger> {
        let member = match self {
            Self::Classic(group) => return group.trigger(member_id),
            Self::Consumer(group) => group.awaited(member_id),
            Self::Share(group) => group.awaited(member_id),
            Self::Streams(group) => group.awaited(member_id),
        };
        member.map(|it| RebalanceTrigger::new(it.client_id, it.client_host))
    }
}

/// Returns the id of the group to which this record gives a new epoch.
fn bumped(record: &GroupRecord) -> Option<&str> {
    use GroupRecord as R;
    match record {
        R::ConsumerGroupMetadata { key, .. }
        | R::ShareGroupMetadata { key, .. }
        | R::StreamsGroupMetadata { key, .. }
            if !record.is_tombstone() =>
        {
            Some(&key.group_id)
        }
        _ => None,
    }
}

/// Returns the member id and the client in a record of member metadata. A tombstone has no client.
fn member(record: &GroupRecord) -> Option<(&str, Option<RebalanceTrigger>)> {
    use GroupRecord as R;
    let (key, client) = match record {
        R::ConsumerGroupMemberMetadata { key, value } => {
            (key, value.as_ref().map(|it| (&it.client_id, &it.client_host)))
        }
        R::ShareGroupMemberMetadata { key, value } => {
            (key, value.as_ref().map(|it| (&it.client_id, &it.client_host)))
        }
        R::StreamsGroupMemberMetadata { key, value } => {
            (key, value.as_ref().map(|it| (&it.client_id, &it.client_host)))
        }
        _ => return None,
    };
    Some((&key.member_id, client.map(|(id, host)| RebalanceTrigger::new(id, host))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clients_reason_does_not_change_the_cause() {
        for (text, cause) in [
            ("a member joins again: in time", Some(RebalanceCause::Rejoin)),
            ("a member leaves: realtime-1 is closed", Some(RebalanceCause::Leave)),
            (
                "a member leaves: consumer poll timeout has expired.",
                Some(RebalanceCause::PollTimeout),
            ),
            ("a member is removed: its session has timed out", Some(RebalanceCause::Removal)),
            ("a member changes its subscription or settings", None),
        ] {
            assert_eq!(RebalanceCause::of(text), cause, "{text}");
        }
    }
}
