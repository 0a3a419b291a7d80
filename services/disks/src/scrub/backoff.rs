//! The pause after a repair or a copy has failed (pure).

use std::time::Duration;

pub(super) const MIN: Duration = Duration::from_millis(100);
const MAX: Duration = Duration::from_secs(30);

/// Attempts that keep failing fetch at most so many bytes a second in the end.
const WASTED_BYTES_PER_SECOND: u64 = 100_000;

/// The pause is as long as the trouble has lasted, so it doubles. After a costly attempt it may grow beyond the usual limit.
pub(super) fn pause(trouble: Duration, fetched_bytes: u64) -> Duration {
    let cost = Duration::from_secs(fetched_bytes / WASTED_BYTES_PER_SECOND);
    trouble.clamp(MIN, MAX.max(cost))
}
