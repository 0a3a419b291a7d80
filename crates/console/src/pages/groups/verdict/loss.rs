//! The records that a group has missed, or is about to (pure).

use std::cmp::Reverse;

use super::{GroupFacts, GroupPartition, NAMED, links, time_ms};
use crate::{
    pages::{
        changes::command::ToolCommand,
        groups::{records, some_of},
        words::finding,
    },
    ui::{Finding, Level, Sentence, fmt, link},
};

/// A loss is critical for this long before and after it happens.
const LOSS_SOON_MS: i64 = 3_600_000;

impl GroupFacts<'_> {
    pub(super) fn skipped(&self) -> Option<Finding> {
        let mut skips: Vec<_> = self.skips.iter().collect();
        skips.sort_by_key(|it| Reverse(it.time_ms));
        let last_ms = skips.first()?.time_ms;
        let count = skips.iter().map(|it| it.count).fold(0, i64::saturating_add);
        let ranges = skips.iter().map(|it| sentence! {
            "offsets " (it.position.offset) " to " (it.end_offset - 1) " of " (link::partition(&it.position.topic, it.position.partition))
        });
        let level = match self.now.saturating_sub(last_ms) {
            ..LOSS_SOON_MS => Level::Critical,
            _ => Level::Info,
        };
        let sentence = sentence! {
            "The group has skipped up to " (records(count)) " that were deleted before it read them, last at " (fmt::time(last_ms)) ": "
            (some_of(ranges, NAMED)) ". "
            [Muted: "With " [Code: "auto.offset.reset=latest"] " it has also skipped the records that the log still had."]
            [if level == Level::Critical => (self.after_loss())]
        };
        Some(finding(level, sentence))
    }

    pub(super) fn lost(&self) -> Option<Finding> {
        let deleted = |it: &GroupPartition| {
            Some(it.log?.start_offset - it.commit.position.offset).filter(|count| 0 < *count)
        };
        let passed = self.partitions.iter().filter(|it| it.is_committed() && self.is_read(it));
        let passed: Vec<_> = passed.filter(|it| deleted(it).is_some()).collect();
        let count = passed.iter().filter_map(|it| deleted(it)).reduce(i64::saturating_add)?;
        // A single deleted offset may be no loss, because a consumer that has read a whole transaction commits the offset of its marker.
        let may_be_markers = passed.iter().all(|it| deleted(it) == Some(1));
        let sentence = sentence! {
            "The log of " (links(&passed)) " begins after the committed offset: up to " (records(count))
            " that the group has not committed can no longer be read."
            [if !may_be_markers => (self.after_loss())]
        };
        Some(finding(if may_be_markers { Level::Info } else { Level::Critical }, sentence))
    }

    /// Finds committed offsets beyond the end of their logs. The lag of such a partition is 0, although the group reads nothing.
    pub(super) fn beyond_end(&self) -> Option<Finding> {
        let is_beyond = |it: &&GroupPartition| {
            let offset = it.commit.position.offset;
            self.is_read(it) && it.log.is_some_and(|log| log.high_watermark < offset)
        };
        let beyond: Vec<_> = self.partitions.iter().filter(is_beyond).collect();
        let first = beyond.first()?;
        let offset = first.commit.position.offset;
        let end = first.log?.high_watermark;
        let sentence = sentence! {
            "The group has committed offset " (offset) " in " (first.link()) ", whose log ends at " (end)
            [if 1 < beyond.len() => ", and is beyond the end in " (beyond.len() - 1) " more"] ". "
            [Muted:
                "A consumer that starts there does what its " [Code: "auto.offset.reset"] " says. "
                "Once the log has reached the offset, such a consumer skips all earlier records."
            ]
            [Effect { "The group may miss the records that arrive below its offset." }
            Action { "Stop the consumers, and move the offset into the log. " [Command: (self.tool("--describe"))] " shows both, and " [Code: "--reset-offsets"] " moves it." }]
        };
        Some(finding(Level::Critical, sentence))
    }

    /// Forecasts when retention deletes unread records. It deletes whole segments, so a record may stay longer than that.
    pub(super) fn loss_ahead(&self) -> Option<Finding> {
        let total = self.lag();
        let losses = self.unread().filter_map(|it| Some((self.loss_ms(it, total)?, it)));
        let (ms, partition) = losses.min_by_key(|(ms, _)| *ms)?;
        let level = if ms < LOSS_SOON_MS { Level::Critical } else { Level::Info };
        let sentence = sentence! {
            [if ms <= 0 => { "Retention may delete unread records of " (partition.link()) " at any moment." }
            else { "If nothing changes, retention may delete unread records of " (partition.link()) " in about " (fmt::duration(ms)) "." }]
            [if level == Level::Critical =>
                [Effect { "The application would never get these records." } Action {
                    "Gain time with "
                    [Command: (ToolCommand::bare("configs").words("--alter --add-config retention.ms=MS").option("topic", &partition.commit.position.topic))]
                    ", or with a larger " [Code: "retention.bytes"] " if the topic has that limit."
                }]
            ]
        };
        Some(finding(level, sentence))
    }

    fn after_loss(&self) -> Sentence {
        sentence! {
            [Effect { "The application never gets these records." } Action {
                "Have the producers send them again if they are needed, and give the topic a retention that outlasts the group's pauses. "
                [Command: (self.tool("--describe"))] " shows where the group is now."
            }]
        }
    }

    /// Estimates the time until the partition loses unread records. The group's rates are shared out among its partitions by their lag.
    fn loss_ms(&self, partition: &GroupPartition, total_lag: i64) -> Option<i64> {
        let log = partition.log?;
        let lag = partition.lag()?;
        let (produced, consumed) = self.rates.map_or((0.0, 0.0), |it| (it.produced, it.consumed));
        let is_standing =
            self.members.is_empty() || 0 < partition.commit.standing_ms || consumed == 0.0;
        // This is the share of arriving records that stays unread. The first unread record ages by that share of each second.
        let unread = if is_standing { 1.0 } else { 1.0 - consumed / produced };
        let by_time = log.retention_ms.zip(partition.age_ms(self.now));
        let by_time = by_time
            .and_then(|(limit_ms, age_ms)| time_ms((limit_ms - age_ms) as f64 / 1000.0, unread));
        let growth = produced * unread * lag as f64 / total_lag as f64;
        let by_size = log.retention_records.and_then(|limit| time_ms((limit - lag) as f64, growth));
        by_time.into_iter().chain(by_size).min()
    }
}
