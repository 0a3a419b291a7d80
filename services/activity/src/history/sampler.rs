//! The samples of the node and of its topics. A rate is the difference between the counters at two samples.

use std::{collections::HashMap, sync::Arc, time::Instant};

use console::reports::history::{
    BYTES_IN, BYTES_OUT, CONNECTIONS, CPU, MEMORY, PRODUCE_P99, RECORDS_IN, REFUSED_CONNECTIONS,
    REQUESTS, SIZE, disk_used,
};
use host::{
    Host,
    metrics::{NodeTotals, ProcessUsage, QuantileWindow, TrafficTotals},
};

use super::{MetricHistory, SubjectSample};

/// The counters at the last sample. They begin at 0, so the first sample has rates.
pub(super) struct MetricSampler {
    at: Instant,
    totals: NodeTotals,
    usage: Option<ProcessUsage>,
    produce_times: QuantileWindow,
    /// Each topic's traffic, and the size of its local replicas. A topic that has neither is left out.
    topics: HashMap<Arc<str>, (TrafficTotals, u64)>,
    is_first: bool,
}

impl MetricSampler {
    pub(super) fn new() -> Self {
        Self {
            at: Instant::now(),
            totals: NodeTotals::default(),
            usage: ProcessUsage::of_process(),
            produce_times: QuantileWindow::default(),
            topics: HashMap::new(),
            is_first: true,
        }
    }

    /// Takes one sample of the node and of its topics. It blocks on the file system.
    pub(super) fn sample(
        &mut self,
        host: &Host,
        history: &MetricHistory,
        connection_count: usize,
        now: i64,
    ) {
        let at = Instant::now();
        let seconds = at.duration_since(self.at).as_secs_f64();
        let sizes = host.topic_sizes();
        self.sample_node(host, history, now, seconds, (connection_count, sizes.values().sum()));
        self.sample_topics(host, history, now, seconds, sizes);
        self.at = at;
        self.is_first = false;
    }

    fn sample_node(
        &mut self,
        host: &Host,
        history: &MetricHistory,
        now: i64,
        seconds: f64,
        (connection_count, size): (usize, u64),
    ) {
        let totals = host.metrics().totals();
        let usage = ProcessUsage::of_process();
        let rate = |of: fn(&NodeTotals) -> u64| per_second(of(&self.totals), of(&totals), seconds);
        let cpu = self.usage.zip(usage);
        let cpu = cpu.map(|(before, after)| after.cpu_seconds - before.cpu_seconds);
        let p99 = host.metrics().produce_p99(&mut self.produce_times);
        let values = [
            (BYTES_IN, rate(|it| it.traffic.bytes_in)),
            (BYTES_OUT, rate(|it| it.traffic.bytes_out)),
            (RECORDS_IN, rate(|it| it.traffic.records_in)),
            (REQUESTS, rate(|it| it.requests)),
            (REFUSED_CONNECTIONS, rate(|it| it.refused_connections)),
            (PRODUCE_P99, p99.map_or(f64::NAN, |it| it.as_secs_f64() * 1e3)),
            (CPU, cpu.map_or(f64::NAN, |cpu| 100.0 * cpu / seconds)),
            (MEMORY, usage.map_or(f64::NAN, |it| it.resident_bytes)),
            (CONNECTIONS, connection_count as f64),
            (SIZE, size as f64),
        ];
        self.totals = totals;
        self.usage = usage;
        let disks = host.partitions().directories().iter().filter_map(|it| {
            let space = it.estimated_space()?;
            let metric = disk_used(&it.path().to_string_lossy());
            Some((metric, space.total.saturating_sub(space.usable)))
        });

        let mut rings = history.node.lock();
        rings.advance(now);
        for (metric, value) in values {
            rings.set(metric, value);
        }
        for (metric, used) in disks {
            rings.set(&metric, used as f64);
        }
    }

    fn sample_topics(
        &mut self,
        host: &Host,
        history: &MetricHistory,
        now: i64,
        seconds: f64,
        sizes: HashMap<Arc<str>, u64>,
    ) {
        if self.topics.keys().any(|topic| !sizes.contains_key(topic)) {
            self.topics.retain(|topic, _| sizes.contains_key(topic));
            // Otherwise the old counts would appear as traffic if the topic returns.
            (host.metrics()).retain_topics(|topic| sizes.contains_key(topic));
        }
        let samples = sizes.into_iter().map(|(name, size)| {
            let traffic = host.metrics().traffic(&name);
            let (before, size_before) = self.topics.get(&name).copied().unwrap_or_default();
            if (traffic, size) != (before, size_before) {
                self.topics.insert(Arc::clone(&name), (traffic, size));
            }
            let rate =
                |of: fn(&TrafficTotals) -> u64| per_second(of(&before), of(&traffic), seconds);
            let bytes_in = rate(|it| it.bytes_in);
            let bytes_out = rate(|it| it.bytes_out);
            // A follower has no traffic, but its disk fills. The logs that exist at startup do not count as growth.
            let growth = if self.is_first { 0.0 } else { per_second(size_before, size, seconds) };
            SubjectSample {
                name,
                weight: bytes_in.max(growth) + bytes_out,
                values: [
                    (BYTES_IN, bytes_in),
                    (BYTES_OUT, bytes_out),
                    (RECORDS_IN, rate(|it| it.records_in)),
                    (SIZE, size as f64),
                ],
            }
        });
        history.topics.record(now, samples);
    }
}

fn per_second(before: u64, after: u64, seconds: f64) -> f64 {
    after.saturating_sub(before) as f64 / seconds
}
