//! The replication quota, which limits how fast throttled partitions are fetched (pure: `now` is an argument).
//!
//! The rate is measured as in Apache Kafka: the bytes of the last few spans, divided by the time since the first of them
//! began. That time counts as one span at least. A partition that exceeds the rate is told how long to wait.

use std::collections::VecDeque;

/// A meter of the bytes that were fetched for throttled partitions in the last few spans of time.
#[derive(Debug)]
pub struct ReplicationQuota {
    span_ms: i64,
    /// The number of spans that count, with the current one.
    spans_max: usize,
    /// The start time of each span in ms, and its bytes.
    spans: VecDeque<(i64, u64)>,
}

impl ReplicationQuota {
    /// Creates a throttle that remembers `spans_max` spans of `span_ms` each.
    pub fn new(span_ms: i64, spans_max: usize) -> Self {
        Self { span_ms, spans_max, spans: VecDeque::new() }
    }

    /// Counts `bytes`. If the rate is above `limit` bytes a second, returns when it will be below again.
    pub fn record(&mut self, bytes: u64, limit: u64, now: i64) -> Option<i64> {
        self.forget(now);
        match self.spans.back_mut() {
            Some((began, sum)) if now < *began + self.span_ms => *sum += bytes,
            _ => self.spans.push_back((now, bytes)),
        }
        let first = self.spans.front().map_or(now, |(began, _)| *began);
        let sum: u64 = self.spans.iter().map(|(_, bytes)| bytes).sum();
        let needed_ms = u128::from(sum) * 1000 / u128::from(limit.max(1));
        let needed_ms = i64::try_from(needed_ms).unwrap_or(i64::MAX);
        // The wait ends at the latest when the first span is forgotten, which lowers the rate.
        let until = first.saturating_add(needed_ms.min(self.remembered_ms()));
        (self.span_ms < needed_ms && now < until).then_some(until)
    }

    fn forget(&mut self, now: i64) {
        while let Some((began, _)) = self.spans.front()
            && began.saturating_add(self.remembered_ms()) <= now
        {
            self.spans.pop_front();
        }
    }

    fn remembered_ms(&self) -> i64 {
        let spans = i64::try_from(self.spans_max).unwrap_or(i64::MAX);
        self.span_ms.saturating_mul(spans)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_stays_near_the_limit() {
        let mut throttle = ReplicationQuota::new(1000, 11);
        let mut now = 0;
        let mut sum = 0;
        while now < 60_000 {
            sum += 700;
            now = throttle.record(700, 1000, now).unwrap_or(now + 1);
        }
        assert!((59_000..=61_000).contains(&sum), "{sum} bytes in a minute");
    }

    #[test]
    fn nothing_waits_below_the_limit() {
        let mut throttle = ReplicationQuota::new(1000, 11);
        for now in (0..60_000).step_by(100) {
            assert_eq!(throttle.record(80, 1000, now), None, "{now}");
        }
    }

    #[test]
    fn a_burst_is_forgotten_in_time() {
        let mut throttle = ReplicationQuota::new(1000, 11);
        assert_eq!(throttle.record(1 << 40, 1, 5), Some(11_005));
        assert_eq!(throttle.record(0, 1, 11_005), None);
    }
}
