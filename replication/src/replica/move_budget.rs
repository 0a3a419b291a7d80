//! Limits the rate at which a broker copies the replicas that the balancer moves to it (pure).
//!
//! Only bytes that reduce the lag count towards the limit. The records that producers write meanwhile are free, or a busy partition would
//! never catch up.

/// The most unused time, in µs, that the budget saves up. The savings keep the latency of a Fetch from lowering the rate.
const BURST_MAX_US: i64 = 250_000;

/// The rate limit that all moves to this broker share.
#[derive(Debug, Default)]
pub(super) struct MoveBudget {
    /// The time, in µs, by which the rate limit would have allowed all bytes that were copied so far.
    within_rate_at_us: i64,
}

/// The progress of one replica that is being moved to this broker.
#[derive(Debug, Default)]
pub(super) struct MoveProgress {
    /// The lowest lag so far, in records.
    lag_min: Option<i64>,
}

impl MoveBudget {
    /// Charges `bytes` to the budget. `rate` is in bytes per second, and `now` in ms.
    pub(super) fn spend(&mut self, bytes: u64, rate: u64, now: i64) {
        let cost_us =
            i64::try_from(bytes.saturating_mul(1_000_000) / rate.max(1)).unwrap_or(i64::MAX);
        let from_us = self.within_rate_at_us.max(now.saturating_mul(1000) - BURST_MAX_US);
        self.within_rate_at_us = from_us.saturating_add(cost_us);
    }

    /// Returns the time, in ms, at which the next records may be fetched, or `None` if they may be fetched now.
    pub(super) fn throttled_until(&self, now: i64) -> Option<i64> {
        Some(self.within_rate_at_us / 1000).filter(|due| now < *due)
    }
}

impl MoveProgress {
    /// Returns how many of a response's `size_bytes` have reduced the lag. The response has advanced the log by `offset_count`, and left it
    /// `lag` records behind.
    pub(super) fn record_response(&mut self, size_bytes: u64, offset_count: i64, lag: i64) -> u64 {
        let gained = self.lag_min.map_or(offset_count, |lowest| lowest.saturating_sub(lag));
        self.lag_min = Some(self.lag_min.map_or(lag, |lowest| lowest.min(lag)));
        match u64::try_from(offset_count) {
            Ok(all @ 1..) => {
                size_bytes.saturating_mul(gained.clamp(0, offset_count).unsigned_abs()) / all
            }
            _ => 0,
        }
    }

    pub(super) fn has_caught_up(&self) -> bool {
        self.lag_min == Some(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: u64 = 1_000_000;

    /// Returns how many ms it takes to copy 10 MB in records of 1,000 bytes, if a Fetch of up to 100 records takes 1 ms.
    fn copy(written_per_ms: i64) -> i64 {
        let mut budget = MoveBudget::default();
        let mut replica = MoveProgress::default();
        let mut now = 0;
        let mut offset = 0;
        while !replica.has_caught_up() {
            now = budget.throttled_until(now).unwrap_or(now) + 1;
            let lag = 10_000 + now * written_per_ms - offset;
            let count = lag.min(100);
            offset += count;
            budget.spend(
                replica.record_response(1000 * count.unsigned_abs(), count, lag - count),
                RATE,
                now,
            );
        }
        now
    }

    #[test]
    fn a_copy_keeps_to_the_rate_also_if_producers_write_faster_than_that() {
        for written_per_ms in [0, 1, 20] {
            let took_ms = copy(written_per_ms);
            assert!(
                (9500..10_500).contains(&took_ms),
                "{took_ms} ms with {written_per_ms} records/ms"
            );
        }
    }

    #[test]
    fn an_idle_hour_allows_only_a_short_burst() {
        let mut budget = MoveBudget::default();
        let now = 3_600_000;
        budget.spend(RATE, RATE, now);
        assert_eq!(budget.throttled_until(now), Some(now + 750));
    }
}
