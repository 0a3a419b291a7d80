//! A group that does not get past a record, because its consumers crash or hang (pure).
//!
//! A consumer that fails on one record stands still in all its partitions, and a broker sees the same in each of them. A record is
//! therefore blamed, and offered for skipping, only if no other one was waiting for that consumer when the trouble began.

use std::{cmp::Reverse, ptr};

use super::{GroupFacts, GroupPartition, LOOP_MS, NAMED, PAUSE_MS};
use crate::{
    pages::{groups::some_of, words::finding},
    reports::groups::{LogPosition, NextRecord},
    ui::{Finding, Level, Sentence, fmt},
};

const WHOLE_BATCHES: &str =
    "A consumer commits whole batches, so the record that it fails on may be a later one.";

/// The first unread records that may have stopped a consumer, each with its partition. The most recent commit comes first.
struct SuspectRecords<'a>(Vec<(&'a GroupPartition, i64)>);

impl<'a> GroupFacts<'a> {
    /// Finds consumers that start at one offset again and again. Members that join a new group one by one do so too, but they soon commit.
    pub(super) fn crash_loop(&self) -> Option<Finding> {
        let looping = self.partitions.iter().filter(|it| !it.is_at_transaction()).filter_map(|it| {
            let restart = it.restart.as_ref()?;
            let has_waited = matches!(it.log?.next, NextRecord::Record { timestamp, .. } if timestamp <= restart.since_ms);
            let has_lasted = self.members.is_empty() || self.pause_max_ms() <= self.now - restart.since_ms;
            // Without a commit only a recent restart counts, because a healthy consumer that begins at the end starts there each time.
            let is_telling = it.is_committed() || self.now - restart.since_ms < LOOP_MS;
            (has_waited && has_lasted && is_telling).then_some((it, restart))
        });
        let (partition, restart) =
            looping.max_by_key(|(it, restart)| (it.is_committed(), restart.count))?;
        // Partitions move between the members with each crash, so all of them count.
        let suspects = self.suspects(partition, restart.since_ms, |_| true);
        let sentence = sentence! {
            "Consumers have started " (restart.count) " times at "
            [if let Some(only) = suspects.only() => (partition.record(only.offset)) " and never got past it"]
            [if suspects.only().is_none() => "the same offsets and never got past them"]
            ", last at " (fmt::time(restart.last_ms)) ". " (suspects.candidates())
            [Muted:
                (WHOLE_BATCHES)
                [if !partition.is_committed() =>
                    " The group has no offset there. Consumers that begin at the end, by " [Code: "auto.offset.reset=latest"]
                    ", look the same, and would read the whole partition after a skip."
                ]
            ]
            (self.way_past(&suspects))
        };
        let level = if partition.is_committed() { Level::Critical } else { Level::Warning };
        Some(finding(level, sentence))
    }

    pub(super) fn stuck(&self) -> Option<Finding> {
        let standing = self.unread().filter(|it| self.pause_max_ms() <= it.commit.standing_ms);
        let standing: Vec<_> = standing.filter(|it| !it.is_at_transaction()).collect();
        let longest = standing.iter().copied().max_by_key(|it| (it.commit.standing_ms, it.lag()));
        let partition = longest.filter(|_| self.state == "Stable")?;
        let standing_ms = partition.commit.standing_ms;
        let suspects = self.suspects(partition, self.now - standing_ms, |it| {
            it.owner == partition.owner && (!it.is_committed() || 0 < it.commit.standing_ms)
        });
        let only = suspects.only();
        let owner = partition.owner.and_then(|owner| self.members.get(owner));
        let sentence = sentence! {
            "The group is stuck" [if let Some(only) = &only => " on " (partition.record(only.offset))] ": "
            (match owner { Some(owner) => sentence! { (owner.name()) }, None => sentence! { "it" } })
            " has not committed " (if only.is_some() { "this record" } else { "its next records" }) " for at least " (fmt::duration(standing_ms))
            [if 1 < standing.len() => ", and " (standing.len()) " partitions stand still in all"]
            ". " (suspects.candidates())
            [Muted:
                (WHOLE_BATCHES)
                [if self.rates.is_some_and(|it| 0.0 < it.consumed) =>
                    " The group has lately committed other records, so it may only be too slow to get to this one."
                ]
                [if standing_ms < 6 * PAUSE_MS && self.usual_standing_ms == 0 => " A healthy consumer that commits only once a minute would look the same so far."]
            ]
            (self.way_past(&suspects))
        };
        Some(finding(Level::Critical, sentence))
    }

    /// Returns the first unread record of `standing`, and of each other partition of the same consumer in which one waited at `since_ms`.
    fn suspects(
        &self,
        standing: &GroupPartition,
        since_ms: i64,
        is_of_consumer: impl Fn(&GroupPartition) -> bool,
    ) -> SuspectRecords<'a> {
        let mut suspects = Vec::new();
        for it in self.partitions {
            let is_newer = it.log.is_some_and(
                |log| matches!(log.next, NextRecord::Record { timestamp, .. } if since_ms < timestamp),
            );
            let is_waiting = 0 < it.waiting() && self.is_read(it) && !it.is_at_transaction();
            if ptr::eq(it, standing) || is_waiting && !is_newer && is_of_consumer(it) {
                suspects.extend(it.next_offset().map(|offset| (it, offset)));
            }
        }
        suspects.sort_by_key(|(it, _)| Reverse(it.is_committed().then_some(it.commit.time_ms)));
        SuspectRecords(suspects)
    }

    fn way_past(&self, suspects: &SuspectRecords<'_>) -> Sentence {
        let only = suspects.only();
        let (place, next) = match &only {
            Some(at) => {
                (format!("{}:{}", at.topic, at.partition), at.offset.saturating_add(1).to_string())
            }
            None => ("TOPIC:PARTITION".to_owned(), "NEXT_OFFSET".to_owned()),
        };
        let topic_option = if self.kind == "streams" { "input-topic" } else { "topic" };
        let reset = self.tool("--reset-offsets --execute").option(topic_option, place);
        let reset = reset.option("to-offset", next);
        sentence! {
            [Effect { "The application processes no further record of these partitions." } Action {
                "Find the record in the consumer's log, and fix the application. To give "
                (if only.is_some() { "this record up if it is the cause" } else { "the record up instead" }) ", stop the consumers, and run "
                [Command: (reset)] "." [if let Some(at) = &only => ((self.skip)(at))]
            }]
        }
    }
}

impl SuspectRecords<'_> {
    fn only(&self) -> Option<LogPosition> {
        match self.0[..] {
            [(partition, offset)] => {
                Some(LogPosition { offset, ..partition.commit.position.clone() })
            }
            _ => None,
        }
    }

    /// Names the records if there are several.
    fn candidates(&self) -> Sentence {
        let records = self.0.iter().map(|(partition, offset)| partition.record(*offset));
        sentence! {
            [if 1 < self.0.len() => "The broker cannot tell which record is the cause. The first unread ones are " (some_of(records, NAMED)) ". "]
        }
    }
}
