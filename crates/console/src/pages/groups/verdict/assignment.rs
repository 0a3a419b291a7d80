//! The partitions that no member of a group has, and the one that has nearly all of its work (pure).

use super::{GroupFacts, GroupPartition, links};
use crate::{
    pages::{groups::records, topics::checks::hot_percent, words::finding},
    ui::{Finding, Level},
};

/// A member counts as idle if the hot partition has this many times its records.
const IDLE_FACTOR: i64 = 20;

impl GroupFacts<'_> {
    pub(super) fn unassigned(&self) -> Option<Finding> {
        let left = self.partitions.iter().filter(|it| it.is_subscribed && !self.is_read(it));
        let left: Vec<_> = left.collect();
        let waiting = left.iter().map(|it| it.waiting()).fold(0, i64::saturating_add);
        let level = if 0 < waiting { Level::Warning } else { Level::Info };
        (!left.is_empty()).then(|| finding(level, sentence! {
            "No member is assigned " (links(&left)) [if 0 < waiting => ", with " (records(waiting)) " unread"] ". "
            [if self.kind == "classic" =>
                [Muted:
                    "A consumer notices new partitions and topics when it refreshes its metadata, by default within 5 minutes. With "
                    [Code: "auto.offset.reset=latest"] " it then skips their records."
                ]
            ]
            [if 0 < waiting =>
                [Effect { "No consumer gets these records." }
                Action { "Restart one consumer, which makes the group assign its partitions anew. " [Command: (self.tool("--describe"))] " shows the result." }]
            ]
        }))
    }

    pub(super) fn unsubscribed(&self) -> Option<Finding> {
        let left = self
            .partitions
            .iter()
            .filter(|it| !it.is_subscribed && it.has_unread() && !self.is_read(it));
        let left: Vec<_> = left.collect();
        let sentence = sentence! { "The group has offsets in " (links(&left)) ", but no member reads the topic, so the lag there does not shrink." };
        (!left.is_empty()).then(|| finding(Level::Info, sentence))
    }

    /// Finds a partition that has nearly all of the group's work. That is measured by the lag if the group trails, and else by the logs.
    pub(super) fn hot_partition(&self) -> Option<Finding> {
        let is_behind = self.is_trailing() && self.stuck().is_none();
        let weight = |it: &GroupPartition| {
            if is_behind {
                it.waiting()
            } else {
                it.log.map_or(0, |log| log.high_watermark.saturating_sub(log.start_offset))
            }
        };
        let mut by_member = vec![0_i64; self.members.len()];
        let mut total = 0_i64;
        for partition in self.partitions.iter().filter(|it| it.owner.is_some()) {
            // There is no verdict if a partition's leader has not reported, because that partition may have any share.
            partition.log?;
            let sum = by_member.get_mut(partition.owner?)?;
            *sum = sum.saturating_add(weight(partition));
            total = total.saturating_add(weight(partition));
        }
        let hot =
            self.partitions.iter().filter(|it| it.owner.is_some()).max_by_key(|it| weight(it))?;
        let percent = hot_percent(weight(hot), total)?;
        let idle = by_member.iter().filter(|sum| **sum < weight(hot) / IDLE_FACTOR).count();
        let owner = self.members.get(hot.owner?)?;
        let level = if is_behind { Level::Warning } else { Level::Info };
        (0 < idle).then(|| finding(level, sentence! {
            (hot.link()) " has " (percent) " % of the group's " (if is_behind { "lag" } else { "records" }) ", so "
            (idle) " of its " (self.members.len()) " members " (if idle == 1 { "has" } else { "have" }) " almost nothing to read. "
            "One key may be hot" [if is_behind => ", or " (owner.name()) " is slower than the others"] ". "
            [Muted: "Only one member can read a partition, so more members do not help."]
            [if is_behind =>
                [Effect { "The records of this partition are processed late." }
                Action { "Give the producer a key that spreads the records, or speed up that member. " [Command: (self.tool("--describe"))] " shows each partition's lag." }]
            ]
        }))
    }
}
