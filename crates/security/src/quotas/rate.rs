//! The usage per second, as Apache Kafka measures it.
//!
//! The rate is the sum of the newest samples, divided by the time since the first of them began. If there are fewer samples
//! than the window has, the missing ones count as empty ones.

use std::collections::VecDeque;

use super::{QuotaWindow, buckets::ExpiringUsage};

/// The recent usage of a quota.
#[derive(Debug, Default)]
pub struct SampledRate {
    samples: VecDeque<RateSample>,
}

#[derive(Debug)]
struct RateSample {
    began: i64,
    /// The time of the last addition to this sample.
    used: i64,
    sum: f64,
}

impl SampledRate {
    /// Counts `amount`, which is negative for a refund. Returns the milliseconds until the rate has fallen to `limit` per second, or 0 if
    /// it is not above the limit.
    pub fn record(&mut self, amount: f64, limit: f64, now: i64, window: QuotaWindow) -> i64 {
        match self.samples.back_mut() {
            Some(newest) if now - newest.began < window.span_ms => {
                newest.used = now;
                newest.sum += amount;
            }
            _ => self.samples.push_back(RateSample { began: now, used: now, sum: amount }),
        }
        self.wait_ms(limit, now, window)
    }

    fn wait_ms(&mut self, limit: f64, now: i64, window: QuotaWindow) -> i64 {
        let total_ms = window.total_ms();
        self.samples.retain(|sample| now - sample.used < total_ms);
        let began = self.samples.front().map_or(now, |sample| sample.began);
        let sum: f64 = self.samples.iter().map(|sample| sample.sum).sum();
        let elapsed_ms = elapsed_ms(now - began, window);
        let rate = sum * 1000.0 / elapsed_ms;
        if rate <= limit { 0 } else { rounded((rate - limit) / limit * elapsed_ms) }
    }
}

impl ExpiringUsage for SampledRate {
    fn is_expired(&self, now: i64, window: QuotaWindow) -> bool {
        let newest = self.samples.back();
        newest.is_none_or(|sample| window.total_ms() <= now - sample.used)
    }
}

/// Returns the time by which the sum is divided. Each missing sample adds a whole span.
#[expect(clippy::cast_precision_loss, reason = "milliseconds of a short window")]
fn elapsed_ms(since_first_ms: i64, window: QuotaWindow) -> f64 {
    let whole_ms = since_first_ms / window.span_ms * window.span_ms;
    let missing_ms = (window.shortest_ms() - whole_ms).max(0);
    (since_first_ms + missing_ms).max(1) as f64
}

/// Rounds to whole milliseconds, and saturates at the limits of `i64`.
#[expect(clippy::cast_possible_truncation, reason = "`as` saturates")]
pub(super) fn rounded(ms: f64) -> i64 {
    ms.round() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, span_ms: 1000 };

    /// The waits are those of Apache Kafka 4.4.0's own classes.
    #[test]
    fn waits_are_those_of_apache_kafka() {
        check(
            250.0,
            "at 1292 use 0 = 0
             at 2097 use 0 = 0
             at 3418 use 303 = 0
             at 4178 use 90 = 0
             at 4993 use 17 = 0
             at 5958 use 0 = 0
             at 6360 use 0 = 0
             at 6480 use 292 = 0
             at 7609 use 0 = 0
             at 8752 use 633 = 0
             at 10203 use 0 = 0
             at 10601 use 42 = 0
             at 11196 use 0 = 0
             at 11833 use 0 = 0
             at 11933 use 431 = 0
             at 12584 use 0 = 0
             at 12749 use 0 = 0
             at 13867 use 236 = 0
             at 13897 use 57 = 0
             at 15257 use 399 = 0
             at 15930 use 863 = 943
             at 16021 use 0 = 852
             at 18758 use 111 = 1082
             at 22859 use 0 = 0
             at 23728 use 0 = 0
             at 24381 use 0 = 0
             at 25530 use 0 = 0
             at 25709 use 55 = 0
             at 26537 use 604 = 0
             at 26548 use 240 = 0
             at 26872 use 570 = 0
             at 28090 use 391 = 0
             at 37382 use 0 = 0
             at 38629 use 385 = 0
             at 38634 use 0 = 0
             at 39133 use 565 = 0",
        );
    }

    #[test]
    fn what_is_above_the_limit_has_to_wait() {
        check(
            1000.0,
            "at 0     use 9100  = 0
             at 0     use 9100  = 8200",
        );
    }

    #[test]
    fn a_quiet_client_may_use_ten_seconds_at_once() {
        check(
            1000.0,
            "at 50000 use 10000 = 0
             at 50000 use 1     = 1
             at 51000 use 0     = 1
             at 60999 use 0     = 0
             at 61000 use 10000 = 0",
        );
    }

    #[test]
    fn samples_count_as_long_as_any_part_of_them_is_in_the_window() {
        check(
            100.0,
            "at 0     use 500   = 0
             at 900   use 500   = 0
             at 10950 use 200   = 1050
             at 11899 use 0     = 101
             at 11900 use 0     = 0",
        );
    }

    #[test]
    fn what_is_taken_back_does_not_count() {
        check(
            1000.0,
            "at 0 use 50000  = 40000
             at 0 use -50000 = 0
             at 0 use 10000  = 0",
        );
    }

    /// `at TIME use AMOUNT = WAIT`, one a line.
    #[track_caller]
    fn check(limit: f64, script: &str) {
        let mut rate = SampledRate::default();
        for line in script.lines().map(str::trim) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let ["at", now, "use", amount, "=", wait] = words[..] else {
                panic!("not a line of a script: {line}");
            };
            let now = now.parse().expect("a time");
            let amount = amount.parse().expect("an amount");
            let waits = rate.record(amount, limit, now, WINDOW);
            assert_eq!(waits.to_string(), wait, "{line}");
        }
    }

    /// One request that is worth more than the whole window is forgotten too early, here and in Apache Kafka.
    #[test]
    fn over_time_a_client_gets_what_its_limit_says() {
        for size in [10.0, 700.0, 9_000.0] {
            let mut rate = SampledRate::default();
            let mut now = 0;
            let mut sum = 0.0;
            while now < 600_000 {
                sum += size;
                now += rate.record(size, 1000.0, now, WINDOW).max(1);
            }
            let share = sum / 600_000.0;
            assert!((0.95..=1.1).contains(&share), "{size}: {share}");
        }
    }

    #[test]
    fn what_is_over_is_forgotten() {
        let mut rate = SampledRate::default();
        assert!(rate.is_expired(0, WINDOW));
        rate.record(1.0, 1.0, 0, WINDOW);
        assert!(!rate.is_expired(10_999, WINDOW));
        assert!(rate.is_expired(11_000, WINDOW));
    }
}
