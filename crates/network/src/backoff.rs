//! The delay between the attempts of a retry loop. It has no jitter, so a simulation repeats it exactly.

use std::time::Duration;

use backoff_series::BackoffSeries;

/// Returns `first`, doubled once for each of the `retries` so far, but at most `max`.
pub fn delay(first: Duration, max: Duration, retries: usize) -> Duration {
    // The library steps through the series, and 64 doublings exceed any `max`.
    BackoffSeries::new(vec![first.min(max)], max).build().nth(retries.min(64)).unwrap_or(max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_exactly_and_never_exceeds_its_limit() {
        let ms = Duration::from_millis;
        let delays = [0, 1, 2, 5, 6, usize::MAX].map(|retries| delay(ms(20), ms(1000), retries));
        assert_eq!(delays, [20, 40, 80, 640, 1000, 1000].map(ms));
        assert_eq!(delay(ms(20), ms(5), 0), ms(5));
        assert_eq!(delay(ms(0), ms(5), usize::MAX), ms(0));
    }
}
