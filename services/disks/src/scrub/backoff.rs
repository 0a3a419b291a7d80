//! The pause after a repair or a copy has failed (pure).

use std::time::Duration;

pub(super) const MIN: Duration = Duration::from_millis(100);
const MAX: Duration = Duration::from_secs(30);

/// The rate to which the pauses limit the traffic of attempts that keep failing.
const WASTED_BYTES_PER_SECOND: u64 = 100_000;

/// Returns a pause as long as the `trouble` has lasted, so that the pauses double. After a costly attempt it may exceed the usual limit.
pub(super) fn pause(trouble: Duration, fetched_bytes: u64) -> Duration {
    let cost = Duration::from_secs(fetched_bytes / WASTED_BYTES_PER_SECOND);
    trouble.clamp(MIN, MAX.max(cost))
}
