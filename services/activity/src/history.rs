//! The last hour of metrics of this node and of its busiest topics and groups, for the console's charts.
//!
//! A line is the time series of one metric. It grows to at most 1,440 bytes. A topic or a group gets lines when it is first busy. It loses
//! them after an idle hour, or when a much busier one replaces it.

mod groups;
mod sampler;

use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use cluster::ClusterImage;
use console::reports::history::{HistorySubject, MetricLine, MetricLines, STEP_MS, VALUES_MAX};
use coordinator::group::GroupCoordinator;
use coordinators::runtime::CoordinatorRuntime;
use network::{clock, task};
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::sampler::MetricSampler;
use super::expired::ExpiredBatches;

/// The most topics that have lines, and the most groups.
const SUBJECTS_MAX: usize = 200;

/// Rates over a shorter time would be noise.
const INTERVAL_MIN_MS: i64 = 1000;

/// The share of its score that a subject keeps from one sample to the next. The score halves in about two minutes.
const DECAY: f64 = 0.95;

/// A newcomer needs this multiple of the lowest score, so that equally busy subjects do not keep replacing each other.
const MARGIN: f64 = 2.0;

#[derive(Default)]
pub struct MetricHistory {
    node: Mutex<SubjectLines>,
    pub topics: BusiestSubjects,
    pub groups: BusiestSubjects,
    fenced_at: Mutex<BTreeMap<i32, i64>>,
    pub queried: Notify,
    pub expired: ExpiredBatches,
    /// The progress of each group that has offsets.
    pub progress: Mutex<HashMap<Arc<str>, groups::GroupProgress>>,
}

/// The lines of the busiest subjects of one kind, by name.
#[derive(Default)]
pub struct BusiestSubjects(Mutex<HashMap<Arc<str>, TrackedSubject>>);

/// The values of a topic or a group at one time.
pub struct SubjectSample<const N: usize> {
    pub name: Arc<str>,
    /// The subject's activity, in any unit that all subjects of its kind share. An idle subject has 0.
    pub(crate) weight: f64,
    /// The value of each metric. NaN means unknown.
    pub values: [(&'static str, f64); N],
}

struct TrackedSubject {
    rings: SubjectLines,
    /// The moving average of the subject's weights.
    score: f64,
    busy_ms: i64,
}

/// The lines of one subject.
#[derive(Default)]
struct SubjectLines {
    end_ms: i64,
    /// The values of each metric, oldest first. NaN means unknown.
    values: Vec<(Box<str>, VecDeque<f32>)>,
}

/// Takes a sample at each multiple of [`STEP_MS`]. A node without a console starts at its first scrape, or when another
/// node's console first queries it.
pub async fn sample_regularly(
    history: Arc<MetricHistory>,
    groups: Arc<CoordinatorRuntime<GroupCoordinator>>,
    connection_count: impl Fn() -> usize,
) {
    let host = groups.host();
    let config = host.fixed_config();
    let mut sampler = MetricSampler::new();
    if config.console.wanted_listener().is_none() {
        history.queried.notified().await;
        // All traffic since the start would otherwise be that of the first sample.
        let host = Arc::clone(host);
        let baseline = task::spawn_blocking(move || {
            sampler.sample(&host, &MetricHistory::default(), 0, 0);
            sampler
        });
        let Ok(next) = baseline.await else { return };
        sampler = next;
    }
    loop {
        let wait_ms = INTERVAL_MIN_MS + STEP_MS - (clock::now() + INTERVAL_MIN_MS) % STEP_MS;
        tokio::time::sleep(Duration::from_millis(wait_ms.unsigned_abs())).await;
        // The timer's clock and the wall clock drift apart.
        let now = (clock::now() + STEP_MS / 2) / STEP_MS * STEP_MS;
        let (history, groups) = (Arc::clone(&history), Arc::clone(&groups));
        let connection_count = connection_count();
        let sampling = task::spawn_blocking(move || {
            sampler.sample(groups.host(), &history, connection_count, now);
            groups::sample(&history, &groups, now);
            sampler
        });
        match sampling.await {
            Ok(next) => sampler = next,
            Err(_) => return,
        }
    }
}

impl MetricHistory {
    /// Returns the time at which each fenced broker was fenced, in milliseconds since the epoch. Fencings before this broker's start are
    /// missing.
    pub fn fenced_at(&self) -> BTreeMap<i32, i64> {
        self.fenced_at.lock().clone()
    }

    pub fn note_fencings(&self, before: &ClusterImage, after: &ClusterImage) {
        let is_fenced = |id: &i32| after.brokers.get(id).is_some_and(|it| it.fenced);
        let mut fenced_at = self.fenced_at.lock();
        fenced_at.retain(|id, _| is_fenced(id));
        for (id, broker) in &before.brokers {
            if !broker.fenced && is_fenced(id) {
                fenced_at.insert(*id, after.timestamp);
            }
        }
    }

    /// Returns the time of the oldest sample.
    pub fn since_ms(&self) -> Option<i64> {
        let node = self.node.lock();
        let (_, values) = node.values.first()?;
        Some(node.end_ms - (values.len() as i64 - 1) * STEP_MS)
    }

    pub fn lines(&self, subject: &HistorySubject) -> MetricLines {
        match subject {
            HistorySubject::Node => self.node.lock().lines(),
            HistorySubject::Topic(name) => self.topics.lines(name),
            HistorySubject::Group(id) => self.groups.lines(id),
        }
    }
}

impl BusiestSubjects {
    /// Adds the samples of all subjects at `now`, a multiple of [`STEP_MS`]. A subject without one gets a gap.
    pub fn record<const N: usize>(
        &self,
        now: i64,
        samples: impl IntoIterator<Item = SubjectSample<N>>,
    ) {
        let mut tracked = self.0.lock();
        for subject in tracked.values_mut() {
            subject.rings.advance(now);
            subject.score *= DECAY;
        }
        let mut newcomers = Vec::new();
        for sample in samples {
            match tracked.get_mut(&sample.name) {
                Some(subject) => subject.add(now, &sample),
                None if 0.0 < sample.weight => newcomers.push(sample),
                None => (),
            }
        }
        tracked.retain(|_, subject| steps(subject.busy_ms, now) < VALUES_MAX);

        newcomers.sort_unstable_by(|a, b| b.weight.total_cmp(&a.weight));
        for sample in newcomers {
            if SUBJECTS_MAX <= tracked.len() {
                let scores = tracked.iter().map(|(name, it)| (name, it.score));
                let lowest = scores.min_by(|a, b| a.1.total_cmp(&b.1));
                let Some((name, _)) = lowest.filter(|it| MARGIN * it.1 < sample.weight) else {
                    break;
                };
                let name = Arc::clone(name);
                tracked.remove(&name);
            }
            let mut subject = TrackedSubject {
                rings: SubjectLines::default(),
                score: DECAY * sample.weight,
                busy_ms: now,
            };
            subject.rings.advance(now);
            subject.add(now, &sample);
            tracked.insert(sample.name, subject);
        }
    }

    pub fn names(&self) -> Vec<Arc<str>> {
        self.0.lock().keys().cloned().collect()
    }

    /// Returns whether the limit on subjects is reached, so that a busy subject may have no lines.
    pub fn is_full(&self) -> bool {
        SUBJECTS_MAX <= self.0.lock().len()
    }

    pub fn lines(&self, name: &str) -> MetricLines {
        let tracked = self.0.lock();
        let lines = tracked.get(name).map(|subject| subject.rings.lines());
        lines.unwrap_or_default()
    }
}

impl TrackedSubject {
    fn add<const N: usize>(&mut self, now: i64, sample: &SubjectSample<N>) {
        if 0.0 < sample.weight {
            self.score += (1.0 - DECAY) * sample.weight;
            self.busy_ms = now;
        }
        for (metric, value) in sample.values {
            self.rings.set(metric, value);
        }
    }
}

impl SubjectLines {
    /// Extends all lines to `now` with unknown values. Clears them if the clock was set back.
    fn advance(&mut self, now: i64) {
        if now < self.end_ms {
            self.values.clear();
        }
        for (_, ring) in &mut self.values {
            for _ in 0..steps(self.end_ms, now).min(VALUES_MAX) {
                if ring.len() == VALUES_MAX {
                    ring.pop_front();
                } else if ring.len() == ring.capacity() {
                    // Doubling would allocate 512 values, more than a line holds.
                    ring.reserve_exact(ring.len().min(VALUES_MAX - ring.len()));
                }
                ring.push_back(f32::NAN);
            }
        }
        self.end_ms = now;
    }

    /// Sets the last value of a line.
    #[allow(clippy::cast_possible_truncation)] // Seven digits are enough for a chart.
    fn set(&mut self, metric: &str, value: f64) {
        let line = self.values.iter_mut().find(|(it, _)| **it == *metric);
        match line.and_then(|(_, ring)| ring.back_mut()) {
            Some(last) => *last = value as f32,
            None => self.values.push((metric.into(), [value as f32].into())),
        }
    }

    fn lines(&self) -> MetricLines {
        let line = |ring: &VecDeque<f32>| MetricLine {
            end_ms: self.end_ms,
            values: ring.iter().map(|it| it.is_finite().then_some(*it)).collect(),
        };
        let rings = self.values.iter();
        rings.map(|(it, ring)| (it.to_string(), line(ring))).collect()
    }
}

fn steps(from_ms: i64, to_ms: i64) -> usize {
    usize::try_from((to_ms - from_ms) / STEP_MS).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(name: impl ToString, weight: f64) -> SubjectSample<1> {
        SubjectSample { name: name.to_string().into(), weight, values: [("rate", weight)] }
    }

    #[test]
    fn a_line_has_gaps_for_missed_samples_and_holds_one_hour() {
        let busiest = BusiestSubjects::default();
        busiest.record(STEP_MS, [sample("a", 1.0), sample("idle", 0.0)]);
        busiest.record(3 * STEP_MS, [sample("a", 3.0)]);
        let values = &busiest.lines("a")["rate"].values;
        assert_eq!(values, &[Some(1.0), None, Some(3.0)]);
        assert!(busiest.lines("idle").is_empty());

        for step in 4..1000 {
            busiest.record(step * STEP_MS, [sample("a", 1.0)]);
        }
        assert_eq!(busiest.lines("a")["rate"].values.len(), VALUES_MAX);
        let capacity = busiest.0.lock()["a"].rings.values[0].1.capacity();
        assert_eq!(capacity, VALUES_MAX);

        busiest.record(1359 * STEP_MS, [sample("a", 0.0)]);
        assert!(busiest.lines("a").is_empty());
    }

    #[test]
    fn only_a_much_busier_subject_replaces_another() {
        let busiest = BusiestSubjects::default();
        let steady = || (0..SUBJECTS_MAX).map(|name| sample(name, 10.0));
        busiest.record(STEP_MS, steady());
        let newcomers = [sample("alike", 15.0), sample("busier", 50.0)];
        busiest.record(2 * STEP_MS, steady().chain(newcomers));
        assert!(busiest.lines("alike").is_empty());
        assert!(!busiest.lines("busier").is_empty());
        assert_eq!(busiest.0.lock().len(), SUBJECTS_MAX);
    }
}
