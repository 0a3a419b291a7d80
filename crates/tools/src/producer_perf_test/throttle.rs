//! The schedule of `--throughput` (pure).
//!
//! Record `n` is due `n / throughput` seconds after the start. A producer that has fallen behind therefore catches up at full
//! speed, as Kafka's tool does.

use std::time::Duration;

#[derive(Debug, Clone, Copy)]
pub(super) struct ThroughputThrottle {
    /// The rate, or `None` for no limit.
    records_per_second: Option<f64>,
}

impl ThroughputThrottle {
    /// Returns a throttle, which has no limit if `throughput` is negative. Returns `None` for 0, at which no record is ever due, and for a
    /// value that is not finite.
    pub(super) fn new(throughput: f64) -> Option<Self> {
        throughput
            .is_normal()
            .then_some(Self { records_per_second: (0.0 < throughput).then_some(throughput) })
    }

    /// Returns how many records are due `elapsed` after the start.
    #[allow(clippy::cast_possible_truncation, reason = "the cast saturates")]
    pub(super) fn due_count(self, elapsed: Duration) -> u64 {
        let due = |rate| (elapsed.as_secs_f64() * rate + 1.0) as u64;
        self.records_per_second.map_or(u64::MAX, due)
    }

    /// Returns how long after the start the record with this index is due.
    pub(super) fn due_time(self, index: u64) -> Duration {
        let due = |rate| Duration::try_from_secs_f64(index as f64 / rate).unwrap_or(Duration::MAX);
        self.records_per_second.map_or(Duration::ZERO, due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_due_evenly_from_the_start() {
        let check = |throughput, ms, count| {
            let throttle = ThroughputThrottle::new(throughput).unwrap();
            assert_eq!(throttle.due_count(Duration::from_millis(ms)), count);
            assert!(throttle.due_time(count - 1) <= Duration::from_millis(ms));
            assert!(Duration::from_millis(ms) < throttle.due_time(count));
        };
        check(100.0, 0, 1);
        check(100.0, 9, 1);
        check(100.0, 15, 2);
        check(50_000.0, 60_000, 3_000_001);
        check(0.5, 3999, 2);
        check(1e-300, 1000, 1);
    }

    #[test]
    fn a_negative_throughput_is_no_limit_and_zero_is_refused() {
        let unlimited = ThroughputThrottle::new(-1.0).unwrap();
        assert_eq!(unlimited.due_count(Duration::ZERO), u64::MAX);
        assert_eq!(unlimited.due_time(u64::MAX), Duration::ZERO);
        for throughput in [0.0, f64::NAN, f64::INFINITY] {
            assert!(ThroughputThrottle::new(throughput).is_none());
        }
    }
}
