//! The rows of Kafka's tool (pure), without their leading times.

use std::time::Duration;

use crate::perf_test::{MEGABYTE, ratio};

const COLUMNS: &str = "data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

/// The records and the time that the test has consumed since its start.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct ConsumedTotals {
    pub(super) count: u64,
    /// The size of the keys and values in bytes, after decompression.
    pub(super) size: u64,
    pub(super) elapsed: Duration,
    /// The part of `elapsed` that was spent joining the group.
    pub(super) rebalancing: Duration,
}

pub(super) fn summary_header() -> String {
    format!("start.time, end.time, {COLUMNS}")
}

pub(super) fn detailed_header() -> String {
    format!("time, threadId, {COLUMNS}")
}

impl ConsumedTotals {
    /// Formats a row. Its amounts count from the start of the test, and its rates and times from `before`.
    pub(super) fn row_since(&self, before: &Self) -> String {
        let elapsed = self.elapsed - before.elapsed;
        let rebalancing = self.rebalancing - before.rebalancing;
        let fetching = elapsed.saturating_sub(rebalancing);
        let [overall, fetch] = [elapsed, fetching].map(|time| self.rates_since(before, time));
        format!(
            "{:.4}, {:.4}, {}, {:.4}, {}, {}, {:.4}, {:.4}",
            self.size as f64 / MEGABYTE,
            overall.0,
            self.count,
            overall.1,
            rebalancing.as_millis(),
            fetching.as_millis(),
            fetch.0,
            fetch.1
        )
    }

    /// Returns the line of progress for a run without detailed rows.
    pub(super) fn progress_since(&self, before: &Self, wanted: u64) -> String {
        let (megabytes, records) = self.rates_since(before, self.elapsed - before.elapsed);
        format!(
            "{} of {wanted} records consumed, {records:.1} records/sec ({megabytes:.2} MB/sec).",
            self.count
        )
    }

    /// Returns the megabytes and the records per second.
    fn rates_since(&self, before: &Self, time: Duration) -> (f64, f64) {
        let megabytes = (self.size - before.size) as f64 / MEGABYTE;
        let records = (self.count - before.count) as f64;
        let seconds = time.as_secs_f64();
        (ratio(megabytes, seconds), ratio(records, seconds))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn totals(count: u64, size: u64, elapsed_ms: u64, rebalancing_ms: u64) -> ConsumedTotals {
        ConsumedTotals {
            count,
            size,
            elapsed: Duration::from_millis(elapsed_ms),
            rebalancing: Duration::from_millis(rebalancing_ms),
        }
    }

    /// The row is from a run of Kafka's tool.
    #[test]
    fn the_fetch_rates_leave_out_the_rebalance() {
        let row = totals(300, 3000, 2868, 1134).row_since(&ConsumedTotals::default());
        assert_eq!(row, "0.0029, 0.0010, 300, 104.6025, 1134, 1734, 0.0016, 173.0104");
    }

    #[test]
    fn a_detailed_row_has_the_amounts_of_the_run_and_the_rates_of_its_interval() {
        let row = totals(30, 3 << 20, 3000, 500).row_since(&totals(10, 1 << 20, 1000, 500));
        assert_eq!(row, "3.0000, 1.0000, 30, 10.0000, 0, 2000, 1.0000, 10.0000");
    }
}
