//! Transactions that their coordinator should have ended long ago (pure).

use config::Config;
use storage::producers::OngoingTxn;

/// Kafka counts a transaction as late when it has outlived `transaction.max.timeout.ms` by this many milliseconds.
const BUFFER_MS: i64 = 5 * 60 * 1000;

/// Returns the time before which a producer's last record makes its transaction late.
pub(crate) fn late_before(config: &Config, now: i64) -> i64 {
    now - i64::from(config.transactions.max_timeout_ms) - BUFFER_MS
}

/// Applies Kafka's rule: the timestamp of the producer's last record decides, and a record without one is never late.
pub(crate) fn is_late(oldest: Option<OngoingTxn>, late_before: i64) -> bool {
    oldest.is_some_and(|oldest| (1..late_before).contains(&oldest.last_timestamp))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_late_when_its_time_is_over_and_known() {
        let late_before = 1_000_000;
        for (last_timestamp, want) in
            [(999_999, true), (1_000_000, false), (1, true), (0, false), (-1, false)]
        {
            let oldest = OngoingTxn { first_offset: 0, last_timestamp };
            assert_eq!(is_late(Some(oldest), late_before), want, "{last_timestamp}");
        }
        assert!(!is_late(None, late_before));
    }
}
