//! The progress of groups from one sample to the next: their rates, their stalls, and the deleted records that they skip.
//!
//! A commit's timestamp cannot show a stall, because the Java client keeps committing an unchanged offset. Neither can a record's
//! timestamp, which its producer chooses.
//!
//! A consumer reads ahead of its commits, so a log that begins after the committed offset proves no loss. A skip is counted only where
//! the group cannot have read that far: see [`LaggingPartition::skip`].

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use console::reports::groups::{
    CONSUMED, GroupDetail, GroupRates, GroupSummary, LAG, LastCommit, LogPosition, SkippedRange,
};
use coordinator::group::{GroupCoordinator, stats::GroupView};
use coordinators::runtime::CoordinatorRuntime;

use super::SubjectSample;
use crate::{
    history::MetricHistory,
    lag,
    lag::{ExtentFetcher, LogExtents},
};

/// The factor by which each sample reduces the weight of earlier intervals in the rates. The weight halves in half a minute.
const DECAY: f64 = 0.8;

/// The group's usual pause between commits is halved after this time, unless it recurs.
const USUAL_PAUSE_KEPT_MS: i64 = 600_000;

/// A longer pause is a stall, and never counts as usual. This is the default of `max.poll.interval.ms`.
const USUAL_PAUSE_MAX_MS: i64 = 300_000;

/// The time after which a group counts as behind: twice the commit interval of Kafka Streams. Until then it may have read far beyond its
/// committed offset.
const BEHIND_MS: i64 = 60_000;

/// The progress of one group, as of the last sample.
#[derive(Debug, Default)]
pub struct GroupProgress {
    sampled_ms: i64,
    topic_count: usize,
    /// The sums, or `None` if the end of a partition was unknown.
    totals: Option<OffsetTotals>,
    /// The decaying sums of the records produced, the records consumed, and the seconds.
    recent: [f64; 3],
    /// The longest recent pause that ended with a commit, and when it ended.
    usual_pause: (i64, i64),
    is_stable: bool,
    /// The partitions with a lag, sorted by topic and index.
    lagging: Vec<LaggingPartition>,
    /// The skips by topic and index. They are kept while the group has offsets in the topic.
    skips: BTreeMap<(Arc<str>, i32), SkippedRange>,
}

/// The sums over a group's partitions.
#[derive(Debug, Clone, Copy, Default)]
struct OffsetTotals {
    count: usize,
    offsets: i64,
    ends: i64,
}

/// One sample of a partition in which a group has a lag. Its times advance only while the group is stable.
#[derive(Debug, Clone)]
struct LaggingPartition {
    topic: Arc<str>,
    index: i32,
    offset: i64,
    start: i64,
    end: i64,
    /// The size of the offset's last move between two samples.
    step: i64,
    /// A sample has found the group without members, and this offset unchanged.
    is_stopped: bool,
    /// The time of the first sample that found this offset below the end offset.
    stalled_since: i64,
    /// The time of the last sample at which the offset had reached the previous sample's end offset.
    trailing_since: i64,
}

/// Samples the groups that this broker coordinates. Blocks until other brokers respond.
pub(super) fn sample(
    history: &MetricHistory,
    groups: &CoordinatorRuntime<GroupCoordinator>,
    now: i64,
) {
    let (view, _) = lag::view(groups);
    let ends = LogExtents::of(&view, groups.host(), &ExtentFetcher::for_console());
    let mut known = history.progress.lock();
    let groups = view.groups.iter().filter(|it| !it.topics.is_empty());
    let mut samples = Vec::new();
    for group in groups {
        let progress = known.entry(Arc::clone(&group.id)).or_default();
        samples.push(progress.advance(group, |topic, index| ends.extent(topic, index), now));
    }
    known.retain(|_, progress| progress.sampled_ms == now);
    drop(known);
    history.groups.record(now, samples);
}

impl GroupProgress {
    /// Returns the rates, or `None` before the second sample.
    fn rates(&self) -> Option<GroupRates> {
        let [produced, consumed, seconds] = self.recent;
        (0.0 < seconds)
            .then(|| GroupRates { produced: produced / seconds, consumed: consumed / seconds })
    }

    /// Adds the rates and stall times to a group's summary, unless the summary has only some of the group's topics.
    pub fn complete_summary(&self, summary: &mut GroupSummary) {
        if summary.topics.len() == self.topic_count {
            summary.standing_ms = (summary.lagging.iter().map(|at| self.standing_ms(at))).collect();
            summary.usual_standing_ms = self.usual_pause.0;
            summary.rates = self.rates();
        }
    }

    /// Adds the rates and stall times to a group's details.
    pub fn complete(&self, detail: &mut GroupDetail) {
        detail.rates = self.rates();
        detail.usual_standing_ms = self.usual_pause.0;
        for commit in &mut detail.commits {
            let at = &commit.position;
            commit.standing_ms = self.standing_ms(at);
            if let Some(sampled) = self.find(&at.topic, at.partition)
                && at.offset < sampled.end
            {
                commit.trailing_ms = self.sampled_ms - sampled.trailing_since;
            }
        }
    }

    /// Returns the skips that samples have found, and those of `commits` that the next sample will find.
    pub fn skips(&self, commits: &[LastCommit]) -> Vec<SkippedRange> {
        let recent = commits.iter().filter_map(|LastCommit { position: at, time_ms, .. }| {
            let sampled = self.find(&at.topic, at.partition)?;
            let skip = sampled.skip(at.offset, sampled.start, self.sampled_ms)?;
            Some(SkippedRange { time_ms: *time_ms, ..skip })
        });
        self.skips.values().cloned().chain(recent).collect()
    }

    /// Returns the number of deleted offsets that the group has skipped in a topic.
    pub fn skipped(&self, topic: &Arc<str>) -> i64 {
        let partitions = (Arc::clone(topic), 0)..=(Arc::clone(topic), i32::MAX);
        let counts = self.skips.range(partitions).map(|(_, it)| it.count);
        counts.fold(0, i64::saturating_add)
    }

    fn standing_ms(&self, at: &LogPosition) -> i64 {
        let sampled = self.find(&at.topic, at.partition);
        let sampled = sampled.filter(|it| it.offset == at.offset);
        sampled.map_or(0, |it| self.sampled_ms - it.stalled_since)
    }

    fn advance(
        &mut self,
        group: &GroupView,
        extent_of: impl Fn(&str, i32) -> Option<Range<i64>>,
        now: i64,
    ) -> SubjectSample<2> {
        if USUAL_PAUSE_KEPT_MS < now - self.usual_pause.1 {
            // Half of the value is still below a regular pause, which then restores it.
            self.usual_pause = (self.usual_pause.0 / 2, now);
        }
        let mut totals = OffsetTotals::default();
        let mut is_complete = true;
        let mut lagging = Vec::new();
        let is_stable = group.state == "Stable";
        for topic in &group.topics {
            for &(index, offset) in topic.offsets.iter().filter(|(_, offset)| 0 <= *offset) {
                let Some(log) = extent_of(&topic.name, index) else {
                    is_complete = false;
                    continue;
                };
                totals.add(offset, log.end);
                let mut sampled = LaggingPartition {
                    topic: Arc::clone(&topic.name),
                    index,
                    offset,
                    start: log.start,
                    end: log.end,
                    step: 0,
                    is_stopped: group.member_count == 0,
                    stalled_since: now,
                    trailing_since: now,
                };
                self.compare(&mut sampled, is_stable, now);
                lagging.extend((offset < log.end).then_some(sampled));
            }
        }
        lagging.shrink_to_fit();
        self.topic_count = group.topics.len();
        self.is_stable = is_stable;
        let topics = &group.topics;
        self.skips.retain(|(name, _), _| topics.binary_search_by(|it| it.name.cmp(name)).is_ok());
        let totals = is_complete.then_some(totals);
        // No member has consumed the records of a skip.
        let has_skipped = self.skips.values().any(|it| it.time_ms == now);
        let consumed = self.count(totals.filter(|_| !has_skipped), now);
        self.lagging = lagging;
        self.totals = totals;
        self.sampled_ms = now;

        let lag = totals.map_or(f64::NAN, |it| (it.ends - it.offsets) as f64);
        let rates = self.rates().map_or(0.0, |it| it.produced + it.consumed);
        SubjectSample {
            name: Arc::clone(&group.id),
            // A group that is behind gets a chart even if nothing moves.
            weight: rates + if 0.0 < lag { 0.01 } else { 0.0 },
            values: [(LAG, lag), (CONSUMED, consumed.unwrap_or(f64::NAN))],
        }
    }

    /// Completes a partition's sample by comparing it with the previous one.
    fn compare(&mut self, sampled: &mut LaggingPartition, is_stable: bool, now: i64) {
        let Some(before) = self.find(&sampled.topic, sampled.index).cloned() else {
            return;
        };
        let has_moved = sampled.offset != before.offset;
        sampled.is_stopped = !has_moved && (sampled.is_stopped || before.is_stopped);
        sampled.step = before.step;
        if let Some(skip) = before.skip(sampled.offset, sampled.start, self.sampled_ms) {
            let known = self.skips.entry((before.topic, before.index)).or_default();
            let count = known.count.saturating_add(skip.count);
            *known = SkippedRange { time_ms: now, count, ..skip };
        } else if before.offset < sampled.offset {
            sampled.step = sampled.offset - before.offset;
        }
        if !(is_stable && self.is_stable) {
            return;
        }
        if sampled.offset < before.end {
            sampled.trailing_since = before.trailing_since;
        }
        let pause_ms = self.sampled_ms - before.stalled_since;
        if !has_moved {
            sampled.stalled_since = before.stalled_since;
        } else if (self.usual_pause.0..=USUAL_PAUSE_MAX_MS).contains(&pause_ms) {
            self.usual_pause = (pause_ms, now);
        }
    }

    /// Adds the last interval to the rates, and returns its consumed records per second. An interval in which the group's partition count
    /// changed, or its offsets moved backwards, does not count.
    fn count(&mut self, totals: Option<OffsetTotals>, now: i64) -> Option<f64> {
        let (before, after) = self.totals.zip(totals)?;
        let produced = after.ends.saturating_sub(before.ends);
        let consumed = after.offsets.saturating_sub(before.offsets);
        if before.count != after.count || produced < 0 || consumed < 0 || now <= self.sampled_ms {
            return None;
        }
        let seconds = (now - self.sampled_ms) as f64 / 1000.0;
        let interval = [produced as f64, consumed as f64, seconds];
        for (sum, value) in self.recent.iter_mut().zip(interval) {
            // Without a floor, a group that has stopped would seem to move for hours.
            *sum = Some(DECAY * *sum + value).filter(|sum| 0.1 < *sum).unwrap_or(0.0);
        }
        Some(consumed as f64 / seconds)
    }

    fn find(&self, topic: &str, index: i32) -> Option<&LaggingPartition> {
        let by_name = |it: &LaggingPartition| (&*it.topic, it.index).cmp(&(topic, index));
        self.lagging.get(self.lagging.binary_search_by(by_name).ok()?)
    }
}

impl LaggingPartition {
    /// Returns the deleted records that the group has skipped, if its offset has moved from this sample's to `offset` and the log now
    /// begins at `start`. `now` is the time of this sample.
    fn skip(&self, offset: i64, start: i64, now: i64) -> Option<SkippedRange> {
        // Some applications delete the records that they have committed. Kafka Streams does, and has mostly committed more since.
        let may_be_purged = offset <= start || self.topic.ends_with("-repartition");
        let end_offset = if may_be_purged { self.start } else { start };
        let read_ahead = if self.is_stopped || BEHIND_MS <= now - self.stalled_since {
            0
        } else if BEHIND_MS <= now - self.trailing_since {
            self.step.saturating_mul(2)
        } else {
            return None;
        };
        let count = end_offset.saturating_sub(self.offset);
        // A consumer that has read a whole transaction commits the offset of its marker.
        (end_offset <= offset && read_ahead.max(1) < count).then(|| SkippedRange {
            position: LogPosition {
                topic: self.topic.to_string(),
                partition: self.index,
                offset: self.offset,
            },
            end_offset,
            time_ms: now,
            count,
        })
    }
}

impl OffsetTotals {
    fn add(&mut self, offset: i64, end: i64) {
        self.count += 1;
        self.offsets = self.offsets.saturating_add(offset.min(end));
        self.ends = self.ends.saturating_add(end);
    }
}

#[cfg(test)]
mod tests {
    use coordinator::group::stats::TopicView;

    use super::*;

    /// The detail of a group with one partition, after samples of its offset and its end 10 s apart.
    fn after(state: &'static str, samples: &[(i64, i64)]) -> GroupDetail {
        let mut progress = GroupProgress::default();
        let mut commit = LastCommit::default();
        for (step, &(offset, end)) in (1..).zip(samples) {
            let group = GroupView {
                id: "g".into(),
                kind: "classic",
                state,
                member_count: 1,
                topics: vec![TopicView { name: "t".into(), offsets: vec![(0, offset)] }],
            };
            progress.advance(&group, |_, _| Some(0..end), step * 10_000);
            commit.position = LogPosition { topic: "t".to_owned(), partition: 0, offset };
        }
        let mut detail = GroupDetail { commits: vec![commit], ..GroupDetail::default() };
        progress.complete(&mut detail);
        detail
    }

    #[test]
    fn a_pause_counts_from_the_first_sample_with_a_lag() {
        let seconds = |state, samples: &[(i64, i64)]| {
            let detail = after(state, samples);
            let commit = &detail.commits[0];
            let all = [commit.standing_ms, commit.trailing_ms, detail.usual_standing_ms];
            all.map(|ms| ms / 1000)
        };
        // An idle group has just got a record.
        assert_eq!(seconds("Stable", &[(5, 5), (5, 5), (5, 6)]), [0, 0, 0]);
        // It always has a lag, and always reaches the previous end.
        assert_eq!(seconds("Stable", &[(5, 9), (15, 19), (25, 29)]), [0, 0, 0]);
        assert_eq!(seconds("Stable", &[(5, 9), (6, 19), (7, 29)]), [0, 20, 0]);
        assert_eq!(seconds("Stable", &[(5, 9), (5, 9), (5, 9)]), [20, 20, 0]);
        assert_eq!(seconds("Empty", &[(5, 9), (5, 9), (5, 9)]), [0, 0, 0]);
        // It commits every 30 s.
        let slow = [(0, 10), (0, 20), (0, 30), (30, 40), (30, 50)];
        assert_eq!(seconds("Stable", &slow), [10, 10, 20]);
    }

    /// The skipped records and the consumed rate after samples of the member count, the offset and the start of a log that ends at 9,000.
    fn skipped(topic: &str, samples: &[(usize, i64, i64)]) -> (i64, f64) {
        let mut progress = GroupProgress::default();
        let name = Arc::<str>::from(topic);
        for (step, &(member_count, offset, start)) in (1..).zip(samples) {
            let group = GroupView {
                id: "g".into(),
                kind: "classic",
                state: if member_count == 0 { "Empty" } else { "Stable" },
                member_count,
                topics: vec![TopicView { name: Arc::clone(&name), offsets: vec![(0, offset)] }],
            };
            progress.advance(&group, |_, _| Some(start..9000), step * 10_000);
        }
        (progress.skipped(&name), progress.rates().map_or(0.0, |it| it.consumed))
    }

    #[test]
    fn deleted_records_that_a_group_jumps_over_are_skipped_and_not_consumed() {
        let returned = [(0, 10, 0), (0, 10, 5010), (1, 10, 5010), (1, 5010, 5010)];
        assert_eq!(skipped("t", &returned[..3]), (0, 0.0));
        assert_eq!(skipped("t", &returned), (5000, 0.0));
        // No sample has seen the log ahead of the offset.
        assert_eq!(skipped("t", &[(0, 10, 0), (1, 9000, 5010)]), (5000, 0.0));
        let slow: Vec<_> = (0..8).map(|step| (1, 100 * step, 0)).collect();
        assert_eq!(skipped("t", &[&slow[..], &[(1, 5800, 5700)]].concat()).0, 5000);
        assert_eq!(skipped("t", &[&slow[..], &[(1, 800, 790)]].concat()).0, 0);
    }

    #[test]
    fn records_that_a_group_may_have_read_before_their_deletion_are_not_skipped() {
        for (topic, samples) in [
            // It had not committed them yet; it deletes them itself; it commits within the deleted range; one marker.
            ("t", [(1, 10, 5000), (1, 9000, 5000)]),
            ("t", [(0, 10, 0), (1, 5000, 5000)]),
            ("app-repartition", [(0, 10, 0), (1, 9000, 5000)]),
            ("t", [(0, 10, 5000), (0, 20, 5000)]),
            ("t", [(0, 10, 11), (1, 20, 11)]),
        ] {
            assert_eq!(skipped(topic, &samples).0, 0, "{samples:?}");
        }
    }

    #[test]
    fn a_reset_backwards_does_not_count_in_the_rates() {
        assert_eq!(after("Stable", &[(50, 100)]).rates, None);
        let rates = after("Stable", &[(50, 100), (60, 300), (0, 300)]).rates;
        let produced = 20.0;
        let consumed = 1.0;
        assert_eq!(rates, Some(GroupRates { produced, consumed }));
    }
}
