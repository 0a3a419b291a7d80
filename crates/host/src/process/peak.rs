//! The maximum duration of the last one to two minutes, so that every scraper sees a stall.

use std::time::{Duration, Instant};

const WINDOW: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy)]
pub struct PeakDuration {
    turned_at: Instant,
    /// The maxima of the previous window and of the current one.
    longest: [Duration; 2],
}

impl PeakDuration {
    pub fn new(now: Instant) -> Self {
        Self { turned_at: now, longest: [Duration::ZERO; 2] }
    }

    /// Records a duration. Old ones expire only by this call, so the caller records zero if nothing has happened.
    pub fn record(&mut self, time: Duration, now: Instant) {
        if WINDOW <= now - self.turned_at {
            self.turned_at = now;
            self.longest = [self.longest[1], Duration::ZERO];
        }
        self.longest[1] = self.longest[1].max(time);
    }

    pub fn longest(&self) -> Duration {
        self.longest[0].max(self.longest[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_shows_for_one_to_two_minutes() {
        let start = Instant::now();
        let mut peak = PeakDuration::new(start);
        for (seconds, recorded, shown) in
            [(1, 7, 7), (59, 3, 7), (60, 2, 7), (119, 0, 7), (120, 1, 2)]
        {
            let now = start + Duration::from_secs(seconds);
            peak.record(Duration::from_millis(recorded), now);
            assert_eq!(peak.longest().as_millis(), shown, "after {seconds} s");
        }
    }
}
