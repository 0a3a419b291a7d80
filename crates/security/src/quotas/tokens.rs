//! The token bucket that limits the creation and deletion of partitions, where one request may count for thousands.
//!
//! The bucket holds the allowance of a whole window, and a request may take more than is in it. The next request has
//! to wait until the bucket is no longer below zero.

use super::{QuotaWindow, buckets::ExpiringUsage, rate::rounded};

#[derive(Debug, Default)]
pub struct TokenBucket {
    /// `None` means that the bucket is full.
    taken: Option<TakenTokens>,
}

#[derive(Debug)]
struct TakenTokens {
    /// The tokens that are missing from a full bucket.
    amount: f64,
    at: i64,
    /// When the bucket will be full again.
    full_at: i64,
}

impl TokenBucket {
    /// Returns the milliseconds until the bucket is no longer below zero, or 0 if it is not below zero.
    pub fn wait_ms(&self, limit: f64, now: i64, window: QuotaWindow) -> i64 {
        let left = size(limit, window) - self.missing(limit, now);
        if left < 0.0 { rounded(-left / limit * 1000.0) } else { 0 }
    }

    pub fn take(&mut self, amount: f64, limit: f64, now: i64) {
        let amount = self.missing(limit, now) + amount;
        self.taken = Some(TakenTokens {
            amount,
            at: now,
            full_at: now.saturating_add(rounded(amount / limit * 1000.0)),
        });
    }

    #[expect(clippy::cast_precision_loss, reason = "milliseconds since a moment ago")]
    fn missing(&self, limit: f64, now: i64) -> f64 {
        let taken = self.taken.as_ref();
        taken
            .map_or(0.0, |taken| (taken.amount - (now - taken.at) as f64 / 1000.0 * limit).max(0.0))
    }
}

impl ExpiringUsage for TokenBucket {
    fn is_expired(&self, now: i64, _: QuotaWindow) -> bool {
        self.taken.as_ref().is_none_or(|it| it.full_at <= now)
    }
}

#[expect(clippy::cast_precision_loss, reason = "milliseconds of a short window")]
fn size(limit: f64, window: QuotaWindow) -> f64 {
    limit * window.total_ms() as f64 / 1000.0
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: QuotaWindow = QuotaWindow { samples: 11, span_ms: 1000 };

    #[test]
    fn one_request_may_take_more_than_there_is() {
        let mut tokens = TokenBucket::default();
        tokens.take(11.0, 1.0, 0);
        assert_eq!(tokens.wait_ms(1.0, 0, WINDOW), 0, "the bucket is just empty");
        tokens.take(5.0, 1.0, 0);
        assert_eq!(tokens.wait_ms(1.0, 0, WINDOW), 5000);
        assert_eq!(tokens.wait_ms(1.0, 4900, WINDOW), 100);
        assert_eq!(tokens.wait_ms(1.0, 5000, WINDOW), 0);
        assert!(!tokens.is_expired(15_999, WINDOW));
        assert!(tokens.is_expired(16_000, WINDOW));
    }
}
