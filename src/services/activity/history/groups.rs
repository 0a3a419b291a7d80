//! The progress of groups from one sample to the next: their rates, and the partitions in which they are stalled.
//!
//! A commit's timestamp cannot show a stall, because the Java client keeps committing an unchanged offset. Neither can a record's
//! timestamp, which its producer chooses.

use std::sync::Arc;

use console::reports::groups::{CONSUMED, Detail, LAG, Position, Rates, Summary};
use coordinator::group::stats::GroupView;

use super::Sample;
use crate::{
    process::lock,
    services::{
        Services,
        activity::lag::{self, Ends, Remote},
    },
};

/// The factor by which each sample reduces the weight of earlier intervals in the rates. The weight halves in half a minute.
const DECAY: f64 = 0.8;

/// The group's usual pause between commits is halved after this time, unless it recurs.
const USUAL_PAUSE_KEPT_MS: i64 = 600_000;

/// A longer pause is a stall, and never counts as usual. This is the default of `max.poll.interval.ms`.
const USUAL_PAUSE_MAX_MS: i64 = 300_000;

/// One group, as of the last sample.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    sampled_ms: i64,
    topic_count: usize,
    /// `None` if the end of a partition was unknown.
    totals: Option<Totals>,
    /// Decaying sums: records produced, records consumed, and seconds.
    recent: [f64; 3],
    /// The longest recent pause that ended with a commit, and when it ended.
    usual_pause: (i64, i64),
    /// The partitions with a lag, while the group is stable. Sorted by topic and index.
    lagging: Vec<Lagging>,
}

/// Sums over a group's partitions.
#[derive(Debug, Clone, Copy, Default)]
struct Totals {
    count: usize,
    offsets: i64,
    ends: i64,
}

#[derive(Debug)]
struct Lagging {
    topic: Arc<str>,
    index: i32,
    offset: i64,
    end: i64,
    /// The time of the first sample that found this offset below the end offset.
    stalled_since: i64,
    /// The time of the last sample at which the offset had reached the previous sample's end offset.
    trailing_since: i64,
}

/// Samples the groups that this broker coordinates. Blocks until other brokers respond.
pub(super) fn sample(services: &Services, now: i64) {
    let (view, _) = lag::view(&services.groups);
    let ends = Ends::of(&view, &services.host, &Remote::for_console());
    let mut known = lock(&services.history.progress);
    let groups = view.groups.iter().filter(|it| !it.topics.is_empty());
    let mut samples = Vec::new();
    for group in groups {
        let progress = known.entry(Arc::clone(&group.id)).or_default();
        samples.push(progress.advance(group, |topic, index| ends.get(topic, index), now));
    }
    known.retain(|_, progress| progress.sampled_ms == now);
    drop(known);
    services.history.groups.record(now, samples);
}

impl Progress {
    /// `None` before the second sample.
    fn rates(&self) -> Option<Rates> {
        let [produced, consumed, seconds] = self.recent;
        (0.0 < seconds).then(|| Rates {
            produced: produced / seconds,
            consumed: consumed / seconds,
        })
    }

    /// Adds the rates and stall times to a group's summary, unless the summary has only some of the group's topics.
    pub(crate) fn complete_summary(&self, summary: &mut Summary) {
        if summary.topics.len() == self.topic_count {
            summary.standing_ms = (summary.lagging.iter().map(|at| self.standing_ms(at))).collect();
            summary.usual_standing_ms = self.usual_pause.0;
            summary.rates = self.rates();
        }
    }

    /// Adds the rates and stall times to a group's details.
    pub(crate) fn complete(&self, detail: &mut Detail) {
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

    fn standing_ms(&self, at: &Position) -> i64 {
        let sampled = self.find(&at.topic, at.partition);
        let sampled = sampled.filter(|it| it.offset == at.offset);
        sampled.map_or(0, |it| self.sampled_ms - it.stalled_since)
    }

    fn advance(
        &mut self,
        group: &GroupView,
        end_of: impl Fn(&str, i32) -> Option<i64>,
        now: i64,
    ) -> Sample<2> {
        if USUAL_PAUSE_KEPT_MS < now - self.usual_pause.1 {
            // Half of the value is still below a regular pause, which then restores it.
            self.usual_pause = (self.usual_pause.0 / 2, now);
        }
        let (mut totals, mut is_complete) = (Totals::default(), true);
        let mut lagging = Vec::new();
        for topic in &group.topics {
            for &(index, offset) in topic.offsets.iter().filter(|(_, offset)| 0 <= *offset) {
                let Some(end) = end_of(&topic.name, index) else {
                    is_complete = false;
                    continue;
                };
                totals.add(offset, end);
                if group.state == "Stable" {
                    lagging.extend(self.compare(&topic.name, index, offset, end, now));
                }
            }
        }
        lagging.shrink_to_fit();
        self.topic_count = group.topics.len();
        let totals = is_complete.then_some(totals);
        let consumed = self.count(totals, now);
        (self.lagging, self.totals, self.sampled_ms) = (lagging, totals, now);

        let lag = totals.map_or(f64::NAN, |it| (it.ends - it.offsets) as f64);
        let rates = self.rates().map_or(0.0, |it| it.produced + it.consumed);
        Sample {
            name: Arc::clone(&group.id),
            // A group that is behind gets a chart even if nothing moves.
            weight: rates + if 0.0 < lag { 0.01 } else { 0.0 },
            values: [(LAG, lag), (CONSUMED, consumed.unwrap_or(f64::NAN))],
        }
    }

    /// Compares a partition with its last sample. `None` if it has no lag.
    fn compare(
        &mut self,
        topic: &Arc<str>,
        index: i32,
        offset: i64,
        end: i64,
        now: i64,
    ) -> Option<Lagging> {
        let (mut stalled_since, mut trailing_since) = (now, now);
        if let Some(before) = self.find(topic, index) {
            if offset < before.end {
                trailing_since = before.trailing_since;
            }
            let pause_ms = self.sampled_ms - before.stalled_since;
            if offset == before.offset {
                stalled_since = before.stalled_since;
            } else if (self.usual_pause.0..=USUAL_PAUSE_MAX_MS).contains(&pause_ms) {
                self.usual_pause = (pause_ms, now);
            }
        }
        (offset < end).then(|| Lagging {
            topic: Arc::clone(topic),
            index,
            offset,
            end,
            stalled_since,
            trailing_since,
        })
    }

    /// Adds the last interval to the rates, and returns its consumed records per second. An interval in which the group's partition count
    /// changed, or its offsets moved backwards, does not count.
    fn count(&mut self, totals: Option<Totals>, now: i64) -> Option<f64> {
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
            *sum = Some(DECAY * *sum + value)
                .filter(|sum| 0.1 < *sum)
                .unwrap_or(0.0);
        }
        Some(consumed as f64 / seconds)
    }

    fn find(&self, topic: &str, index: i32) -> Option<&Lagging> {
        let by_name = |it: &Lagging| (&*it.topic, it.index).cmp(&(topic, index));
        self.lagging
            .get(self.lagging.binary_search_by(by_name).ok()?)
    }
}

impl Totals {
    fn add(&mut self, offset: i64, end: i64) {
        self.count += 1;
        self.offsets = self.offsets.saturating_add(offset.min(end));
        self.ends = self.ends.saturating_add(end);
    }
}

#[cfg(test)]
mod tests {
    use console::reports::groups::Commit;
    use coordinator::group::stats::TopicView;

    use super::*;

    /// The detail of a group with one partition, after samples of its offset and its end 10 s apart.
    fn after(state: &'static str, samples: &[(i64, i64)]) -> Detail {
        let mut progress = Progress::default();
        let mut commit = Commit::default();
        for (step, &(offset, end)) in (1..).zip(samples) {
            let group = GroupView {
                id: "g".into(),
                kind: "classic",
                state,
                member_count: 1,
                topics: vec![TopicView {
                    name: "t".into(),
                    offsets: vec![(0, offset)],
                }],
            };
            progress.advance(&group, |_, _| Some(end), step * 10_000);
            commit.position = Position {
                topic: "t".to_owned(),
                partition: 0,
                offset,
            };
        }
        let mut detail = Detail {
            commits: vec![commit],
            ..Detail::default()
        };
        progress.complete(&mut detail);
        detail
    }

    #[test]
    fn a_pause_counts_from_the_first_sample_with_a_lag() {
        let seconds = |state, samples: &[(i64, i64)]| {
            let detail = after(state, samples);
            let commit = &detail.commits[0];
            let all = [
                commit.standing_ms,
                commit.trailing_ms,
                detail.usual_standing_ms,
            ];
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

    #[test]
    fn a_reset_backwards_does_not_count_in_the_rates() {
        assert_eq!(after("Stable", &[(50, 100)]).rates, None);
        let rates = after("Stable", &[(50, 100), (60, 300), (0, 300)]).rates;
        let (produced, consumed) = (20.0, 1.0);
        assert_eq!(rates, Some(Rates { produced, consumed }));
    }
}
