//! Recent rates, for the metrics that Apache Kafka exports as rates and not as counters.
//!
//! Only scrapes take samples, so counting costs no more than for a counter. A rate covers the last 30 to 60 seconds, as in Kafka. If
//! scrapes are further apart, it covers the time since the last but one.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The shortest time between two samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(30);

/// The last two samples of a total, the older one first.
#[derive(Debug)]
pub struct RecentRate(Mutex<[(Instant, f64); 2]>);

impl Default for RecentRate {
    /// Returns the rate of a total that is 0 now.
    fn default() -> RecentRate {
        RecentRate::starting(Instant::now(), 0.0)
    }
}

impl RecentRate {
    pub fn starting(at: Instant, total: f64) -> RecentRate {
        RecentRate(Mutex::new([(at, total); 2]))
    }

    /// Returns by how much the total has lately grown in a second. The result is never negative.
    pub fn per_second(&self, now: Instant, total: f64) -> f64 {
        let mut samples = self.0.lock();
        if SAMPLE_INTERVAL <= now.saturating_duration_since(samples[1].0) {
            *samples = [samples[1], (now, total)];
        }
        let (since, before) = samples[0];
        let time = now.saturating_duration_since(since);
        if before < total && !time.is_zero() { (total - before) / time.as_secs_f64() } else { 0.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn growth_shows_for_a_minute_at_most() {
        let start = Instant::now();
        let rate = RecentRate::starting(start, 100.0);
        for (seconds, total, want) in [
            (0, 110.0, 0.0),
            (10, 160.0, 6.0),
            (30, 160.0, 2.0),
            (40, 160.0, 1.5),
            (60, 160.0, 0.0),
            (360, 460.0, 1.0),
            (370, 0.0, 0.0),
        ] {
            let now = start + Duration::from_secs(seconds);
            assert_eq!(rate.per_second(now, total), want, "after {seconds} s");
        }
    }
}
