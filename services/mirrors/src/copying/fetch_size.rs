//! The size of the responses that one connection requests from the source (pure).
//!
//! A large response fills a long link, but it has two costs. On a slow link, nothing is appended until all of it has arrived. And a source
//! *withholds* a response, and sends an empty one, if it would exceed the quota or if tiered storage cannot read it in time. The same
//! request would then fail for ever. The size therefore adapts as TCP's window does: it grows fast at first, halves when a response is
//! withheld, and then returns only slowly to the size that has failed.

use std::time::Duration;

/// The first size is the Java consumer's for one partition, so every source is tuned to serve it.
const FIRST_SIZE: usize = 1 << 20;

/// A source sends one batch even if that is larger.
const SIZE_MIN: usize = 16 << 10;

/// A response should arrive within this time from its first byte. The round trip between two responses then costs little.
const TRANSFER_TIME: Duration = Duration::from_secs(4);

/// The size grows at most by this factor from one response to the next.
const GROWTH_MAX: usize = 4;

/// The ceiling rises by this fraction with each response, so about one response in twelve is withheld.
const CEILING_GROWTH_DIVISOR: usize = 16;

/// The ceiling ends when no response has been withheld for this time.
const CEILING_LIFETIME_MS: i64 = 30_000;

#[derive(Debug)]
pub(super) struct FetchSize {
    size: usize,
    /// The limit of the size since a response was withheld. It applies until `ceiling_ends_at_ms`.
    ceiling: usize,
    ceiling_ends_at_ms: i64,
    /// Whether the last response was withheld.
    is_withheld: bool,
}

impl Default for FetchSize {
    fn default() -> Self {
        Self { size: FIRST_SIZE, ceiling: 0, ceiling_ends_at_ms: i64::MIN, is_withheld: false }
    }
}

impl FetchSize {
    /// Returns the size for the next request. `size_max` is this connection's share of the mirror's memory.
    pub(super) fn next(&mut self, size_max: usize) -> usize {
        self.size = self.size.min(size_max);
        self.size
    }

    /// Returns the size of the last request.
    pub(super) fn requested(&self) -> usize {
        self.size
    }

    /// Notes that the source had records, and has sent none of them.
    pub(super) fn note_withheld(&mut self, now: i64) {
        self.size = (self.size / 2).max(SIZE_MIN);
        // An exhausted quota withholds responses of any size for a while, so only the first one of a series lowers the ceiling.
        if !self.is_withheld {
            self.ceiling = self.size;
        }
        self.is_withheld = true;
        self.ceiling_ends_at_ms = now + CEILING_LIFETIME_MS;
    }

    /// Notes that the source has sent records that the copy was waiting for.
    pub(super) fn note_served(&mut self, transfer_time: Duration, now: i64) {
        let in_time =
            self.size as u128 * TRANSFER_TIME.as_millis() / transfer_time.as_millis().max(1);
        let mut size = usize::try_from(in_time).unwrap_or(usize::MAX).min(self.size * GROWTH_MAX);
        if now < self.ceiling_ends_at_ms {
            self.ceiling = self.ceiling.saturating_add(self.ceiling / CEILING_GROWTH_DIVISOR);
            size = size.min(self.ceiling);
        }
        self.size = size.max(SIZE_MIN);
        self.is_withheld = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE_MAX: usize = 16 << 20;

    #[test]
    fn the_third_request_on_a_fast_link_has_the_full_size() {
        let mut size = FetchSize::default();
        for _ in 0..2 {
            size.next(SIZE_MAX);
            size.note_served(Duration::from_millis(400), 0);
        }
        assert_eq!(size.next(SIZE_MAX), SIZE_MAX);
    }

    #[test]
    fn a_response_on_a_slow_link_takes_a_few_seconds() {
        let mut size = FetchSize::default();
        let bytes_per_ms = 50;
        size.note_served(Duration::from_millis(FIRST_SIZE as u64 / bytes_per_ms), 0);
        assert!((190_000..210_000).contains(&size.next(SIZE_MAX)), "{size:?}");
    }

    /// Apache Kafka gives a read from tiered storage 500 ms, and then discards it.
    #[test]
    fn a_slow_bucket_is_read_at_most_of_its_rate() {
        for bytes_per_ms in [100, 1_000, 10_000] {
            let (mut size, mut copied, mut now) = (FetchSize::default(), 0, 0);
            while now < 60_000 {
                let requested = size.next(SIZE_MAX);
                let read_ms = i64::try_from(requested / bytes_per_ms).unwrap();
                now += read_ms.min(500);
                if read_ms <= 500 {
                    copied += requested;
                    size.note_served(Duration::ZERO, now);
                } else {
                    size.note_withheld(now);
                }
            }
            assert!(bytes_per_ms * 45_000 < copied, "{copied} at {bytes_per_ms}");
        }
    }

    #[test]
    fn the_full_size_returns_when_the_source_has_stopped_withholding() {
        let mut size = FetchSize::default();
        for _ in 0..20 {
            size.note_withheld(0);
            size.note_served(Duration::ZERO, 0);
        }
        assert!(size.next(SIZE_MAX) < 2 * SIZE_MIN);
        for _ in 0..5 {
            size.note_served(Duration::ZERO, CEILING_LIFETIME_MS);
        }
        assert_eq!(size.next(SIZE_MAX), SIZE_MAX);
    }
}
