//! The clocks. State machines take the time as an argument, and their callers read it here.

use std::{
    sync::OnceLock,
    time::{Duration, Instant, UNIX_EPOCH},
};

/// Returns the wall-clock time, in ms since the Unix epoch.
pub fn now() -> i64 {
    millis(UNIX_EPOCH.elapsed().unwrap_or_default())
}

/// Returns the time in ms on a monotonic clock, for deadlines. It counts from the first call.
pub fn steady_now() -> i64 {
    static FIRST: OnceLock<Instant> = OnceLock::new();
    millis(FIRST.get_or_init(Instant::now).elapsed())
}

/// Converts a duration to ms, the unit of the state machines. The result saturates.
pub fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
