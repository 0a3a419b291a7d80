//! The traffic of topics.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
};

use parking_lot::RwLock;

use super::{Metric, Scrape, list};

/// The counters of one topic.
#[derive(Debug, Default)]
pub struct TopicCounters {
    pub bytes_in: AtomicU64,
    pub bytes_out: AtomicU64,
    pub bytes_rejected: AtomicU64,
    pub(crate) messages_in: AtomicU64,
    pub produce_requests: AtomicU64,
    pub produce_failures: AtomicU64,
    pub fetch_requests: AtomicU64,
    pub fetch_failures: AtomicU64,
}

/// The bytes and records of producers and consumers, since the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct TrafficTotals {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub records_in: u64,
}

#[derive(Default)]
pub(super) struct TopicMetrics {
    by_name: RwLock<CountersByName>,
    replicated_bytes: AtomicU64,
    recompressed_records: AtomicU64,
}

/// The counters of topics, also of those that are gone: a sum over all of them must not shrink.
#[derive(Default)]
struct CountersByName {
    live: HashMap<String, TopicCounters>,
    gone: TopicCounters,
}

impl TopicCounters {
    /// Counts records that were appended for a producer.
    pub fn appended(&self, records: u64, bytes: usize) {
        self.messages_in.fetch_add(records, Relaxed);
        self.bytes_in.fetch_add(bytes as u64, Relaxed);
    }

    fn traffic(&self) -> TrafficTotals {
        TrafficTotals {
            bytes_in: self.bytes_in.load(Relaxed),
            bytes_out: self.bytes_out.load(Relaxed),
            records_in: self.messages_in.load(Relaxed),
        }
    }

    fn add(&self, other: &TopicCounters) {
        for ((_, to), (_, from)) in self.rows().into_iter().zip(other.rows()) {
            to.fetch_add(from.load(Relaxed), Relaxed);
        }
    }

    fn rows(&self) -> [(&'static Metric, &AtomicU64); 8] {
        [
            (&list::BYTES_IN, &self.bytes_in),
            (&list::BYTES_OUT, &self.bytes_out),
            (&list::BYTES_REJECTED, &self.bytes_rejected),
            (&list::MESSAGES_IN, &self.messages_in),
            (&list::PRODUCE_REQUESTS, &self.produce_requests),
            (&list::PRODUCE_FAILURES, &self.produce_failures),
            (&list::FETCH_REQUESTS, &self.fetch_requests),
            (&list::FETCH_FAILURES, &self.fetch_failures),
        ]
    }
}

impl CountersByName {
    fn sum(&self) -> TopicCounters {
        let sum = TopicCounters::default();
        for counts in self.live.values().chain([&self.gone]) {
            sum.add(counts);
        }
        sum
    }
}

impl TopicMetrics {
    pub(super) fn count(&self, topic: &str, count: impl FnOnce(&TopicCounters)) {
        let topics = self.by_name.read();
        if let Some(counts) = topics.live.get(topic) {
            return count(counts);
        }
        drop(topics);
        let mut topics = self.by_name.write();
        count(topics.live.entry(topic.to_owned()).or_default());
    }

    pub(super) fn traffic(&self, topic: &str) -> TrafficTotals {
        let topics = self.by_name.read();
        topics.live.get(topic).map(TopicCounters::traffic).unwrap_or_default()
    }

    pub(super) fn total_traffic(&self) -> TrafficTotals {
        let topics = self.by_name.read();
        topics.sum().traffic()
    }

    pub(super) fn replicated(&self, bytes: usize) {
        self.replicated_bytes.fetch_add(bytes as u64, Relaxed);
    }

    pub(super) fn recompressed(&self, records: u64) {
        self.recompressed_records.fetch_add(records, Relaxed);
    }

    pub(super) fn retain(&self, exists: impl Fn(&str) -> bool) {
        let mut topics = self.by_name.write();
        let CountersByName { live, gone } = &mut *topics;
        live.retain(|name, counts| {
            let keep = exists(name);
            if !keep {
                gone.add(counts);
            }
            keep
        });
    }

    pub(super) fn scrape(&self, to: &mut Scrape<'_>) {
        let topics = self.by_name.read();
        for (topic, counts) in &topics.live {
            for (metric, count) in counts.rows() {
                to.counter(metric, &[("topic", topic)], count.load(Relaxed) as f64);
            }
        }
        let all = topics.sum();
        let of_broker = [
            (&list::REPLICATION_BYTES_OUT, &self.replicated_bytes),
            (&list::PRODUCE_CONVERSIONS, &self.recompressed_records),
        ];
        for (metric, count) in all.rows().into_iter().chain(of_broker) {
            to.counter(metric, &[], count.load(Relaxed) as f64);
        }
        to.counter(&list::FETCH_CONVERSIONS, &[], 0.0);
    }
}
