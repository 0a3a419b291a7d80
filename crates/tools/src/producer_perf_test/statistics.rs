//! The throughput and latency of acknowledged records, as the lines of Kafka's tool (pure). `now` counts from the start.
//!
//! Kafka's tool takes its percentiles from a sample of the records. Here every record counts, in a histogram of bounded size.

use std::{collections::BTreeMap, time::Duration};

use crate::perf_test::{MEGABYTE, ratio};

/// The significant bits of a latency in the histogram. It is exact up to 16 seconds.
const PRECISION: u32 = 14;

/// Records of one batch that were sent at the same time.
#[derive(Debug, Clone, Copy)]
pub(super) struct SentRecords {
    pub(super) at: Duration,
    pub(super) count: u64,
    /// The size of the values in bytes.
    pub(super) size: u64,
    /// The records follow the warm-up.
    pub(super) is_steady: bool,
}

#[derive(Debug)]
pub(super) struct ProducerStatistics {
    interval: Duration,
    window: AcknowledgedTotals,
    all: LatencySummary,
    /// The summary of the records after the warm-up, or `None` until the warm-up ends.
    steady: Option<LatencySummary>,
    /// The warm-up has ended since the last line of progress.
    is_newly_steady: bool,
}

#[derive(Debug, Default)]
struct LatencySummary {
    sums: AcknowledgedTotals,
    /// The number of records by latency in milliseconds.
    histogram: BTreeMap<u128, u64>,
}

#[derive(Debug, Default)]
struct AcknowledgedTotals {
    since: Duration,
    count: u64,
    size: u64,
    latency_ms: f64,
    latency_max_ms: f64,
}

impl ProducerStatistics {
    /// Creates empty statistics. `interval` is the time between two lines of progress.
    pub(super) fn new(interval: Duration) -> Self {
        Self {
            interval,
            window: AcknowledgedTotals::default(),
            all: LatencySummary::default(),
            steady: None,
            is_newly_steady: false,
        }
    }

    /// Ends the warm-up, so that the progress shows only the records that follow it. A second call changes nothing.
    pub(super) fn end_warmup(&mut self, now: Duration) {
        if self.steady.is_none() {
            self.steady.insert(LatencySummary::default()).sums.since = now;
            self.window = AcknowledgedTotals::since(now);
            self.is_newly_steady = true;
        }
    }

    pub(super) fn acknowledge(&mut self, sent: &SentRecords, now: Duration) {
        let latency = now.saturating_sub(sent.at);
        self.all.add(sent, latency);
        match &mut self.steady {
            Some(_) if !sent.is_steady => return,
            Some(steady) => steady.add(sent, latency),
            None => (),
        }
        self.window.add(sent, latency);
    }

    /// Returns the number of acknowledged records.
    pub(super) fn count(&self) -> u64 {
        self.all.sums.count
    }

    /// Returns the time at which the next line of progress is due.
    pub(super) fn progress_due(&self) -> Duration {
        self.window.since.saturating_add(self.interval)
    }

    /// Returns the lines of progress that are due. An interval without an acknowledgement has its line too.
    pub(super) fn progress(&mut self, now: Duration) -> Vec<String> {
        let mut lines = Vec::new();
        if now < self.progress_due() {
            return lines;
        }
        if std::mem::take(&mut self.is_newly_steady) {
            lines.push("In steady state.".to_owned());
        }
        let sums = std::mem::replace(&mut self.window, AcknowledgedTotals::since(now));
        let [records, megabytes, average, max] = sums.results(now);
        lines.push(format!(
            "{} records sent, {records:.1} records/sec ({megabytes:.2} MB/sec), {average:.1} ms avg latency, {max:.1} ms max latency.",
            sums.count
        ));
        lines
    }

    /// Returns the line for all records, and the one for those after the warm-up.
    pub(super) fn summary(&self, now: Duration) -> Vec<String> {
        let steady = self.steady.iter().map(|it| it.line(" steady state", now));
        [self.all.line("", now)].into_iter().chain(steady).collect()
    }
}

impl LatencySummary {
    fn add(&mut self, sent: &SentRecords, latency: Duration) {
        self.sums.add(sent, latency);
        let ms = (latency.as_micros() + 500) / 1000;
        let dropped = (u128::BITS - ms.leading_zeros()).saturating_sub(PRECISION);
        *self.histogram.entry(ms >> dropped << dropped).or_default() += sent.count;
    }

    /// Returns a percentile of the latency in milliseconds. `thousandths` is 990 for the 99th percentile.
    fn percentile(&self, thousandths: u128) -> u128 {
        let rank = u128::from(self.sums.count) * thousandths / 1000;
        let mut seen = 0;
        let found = self.histogram.iter().find(|(_, count)| {
            seen += u128::from(**count);
            rank < seen
        });
        found.map_or(0, |(ms, _)| *ms)
    }

    fn line(&self, kind: &str, now: Duration) -> String {
        let [records, megabytes, average, max] = self.sums.results(now);
        let [p50, p95, p99, p999] = [500, 950, 990, 999].map(|it| self.percentile(it));
        format!(
            "{}{kind} records sent, {records:.6} records/sec ({megabytes:.2} MB/sec), {average:.2} ms avg latency, \
             {max:.2} ms max latency, {p50} ms 50th, {p95} ms 95th, {p99} ms 99th, {p999} ms 99.9th.",
            self.sums.count
        )
    }
}

impl AcknowledgedTotals {
    fn since(since: Duration) -> Self {
        Self { since, ..Self::default() }
    }

    fn add(&mut self, sent: &SentRecords, latency: Duration) {
        let ms = latency.as_secs_f64() * 1000.0;
        self.count += sent.count;
        self.size += sent.size;
        self.latency_ms += ms * sent.count as f64;
        self.latency_max_ms = self.latency_max_ms.max(ms);
    }

    /// Returns the records and the megabytes per second, and the average and the largest latency in milliseconds.
    fn results(&self, now: Duration) -> [f64; 4] {
        let seconds = now.saturating_sub(self.since).as_secs_f64();
        [
            ratio(self.count as f64, seconds),
            ratio(self.size as f64 / MEGABYTE, seconds),
            ratio(self.latency_ms, self.count as f64),
            self.latency_max_ms,
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn sent(at: u64, count: u64, is_steady: bool) -> SentRecords {
        SentRecords { at: ms(at), count, size: count << 10, is_steady }
    }

    #[test]
    fn the_summary_weighs_each_latency_by_its_records() {
        let mut statistics = ProducerStatistics::new(ms(5000));
        for (count, latency) in [(500, 1), (450, 2), (40, 30), (9, 400), (1, 1000)] {
            statistics.acknowledge(&sent(0, count, false), ms(latency));
        }
        let line = "1000 records sent, 500.000000 records/sec (0.49 MB/sec), 7.20 ms avg latency, 1000.00 ms max latency, \
                    2 ms 50th, 30 ms 95th, 400 ms 99th, 1000 ms 99.9th.";
        assert_eq!(statistics.summary(ms(2000)), [line]);
    }

    #[test]
    fn a_warmup_record_that_is_acknowledged_late_is_not_in_the_steady_state() {
        let mut statistics = ProducerStatistics::new(ms(1000));
        statistics.end_warmup(ms(500));
        statistics.acknowledge(&sent(0, 10, false), ms(900));
        statistics.end_warmup(ms(950));
        statistics.acknowledge(&sent(1000, 1024, true), ms(1004));
        assert_eq!(statistics.progress(ms(1499)), [""; 0]);
        let line = "1024 records sent, 1024.0 records/sec (1.00 MB/sec), 4.0 ms avg latency, 4.0 ms max latency.";
        assert_eq!(statistics.progress(ms(1500)), ["In steady state.", line]);
        let stalled = "0 records sent, 0.0 records/sec (0.00 MB/sec), 0.0 ms avg latency, 0.0 ms max latency.";
        assert_eq!(statistics.progress(ms(2500)), [stalled]);
        let summary = statistics.summary(ms(2500));
        assert!(summary[0].starts_with("1034 records sent, 413.600000 "));
        let steady = "1024 steady state records sent, 512.000000 records/sec (0.50 MB/sec), 4.00 ms avg latency, 4.00 ms max";
        assert!(summary[1].starts_with(steady), "{summary:?}");
    }

    #[test]
    fn the_histogram_grows_with_the_logarithm_of_the_latency() {
        let mut summary = LatencySummary::default();
        for latency in 0..1 << 17 {
            summary.add(&sent(0, 1, false), ms(latency));
        }
        assert_eq!(summary.histogram.len(), 5 << 13);
        assert_eq!(summary.percentile(100), 13_107);
        assert_eq!(summary.percentile(999), 130_936);
    }
}
