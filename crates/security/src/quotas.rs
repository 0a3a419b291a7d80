//! Client quotas: how much a client may use, and how long it must wait when it has used more (pure: `now` is an argument).
//!
//! The arithmetic is Apache Kafka's. A client's usage is counted first and compared with its limit afterwards, so a
//! client that was quiet may use at once its allowance of ten seconds.

pub mod buckets;
pub mod key;
pub mod rate;
pub mod rules;
pub mod tokens;

/// The period over which usage is measured: `samples` spans of `span_ms` each, of which the newest is still open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QuotaWindow {
    /// `quota.window.num`
    pub samples: usize,
    /// `quota.window.size.seconds`, in milliseconds
    pub span_ms: i64,
}

impl QuotaWindow {
    /// Returns the age at which usage stops counting.
    fn total_ms(self) -> i64 {
        let samples = i64::try_from(self.samples).unwrap_or(i64::MAX);
        self.span_ms.saturating_mul(samples)
    }

    /// Returns the shortest time by which a sum is divided: all spans but the newest.
    pub fn shortest_ms(self) -> i64 {
        (self.total_ms() - self.span_ms).max(0)
    }
}
