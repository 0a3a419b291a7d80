//! Waiting for a state that no event announces, such as the content of a response, a page or a log file.

use std::{
    fmt::{Debug, Display},
    thread,
    time::{Duration, Instant},
};

/// How long a test waits for what must happen. It is generous, because only a test that fails waits that long.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

const INTERVAL_MIN: Duration = Duration::from_millis(1);
const INTERVAL_MAX: Duration = Duration::from_millis(100);

#[track_caller]
pub(crate) fn until(condition: impl FnMut() -> bool) {
    until_within(WAIT_TIMEOUT, "the condition", condition);
}

#[track_caller]
pub(crate) fn until_within(timeout: Duration, what: &str, condition: impl FnMut() -> bool) {
    assert!(becomes_true(timeout, condition), "not true within {timeout:?}: {what}");
}

#[track_caller]
pub(crate) fn until_equal<T: PartialEq + Debug>(mut read: impl FnMut() -> T, expected: T) {
    until_ok(|| match read() {
        found if found == expected => Ok(()),
        found => Err(format!("{found:?} is not {expected:?}")),
    });
}

/// Returns the first success of `check`. At the timeout, the test fails with the last error.
#[track_caller]
pub(crate) fn until_ok<T, E: Display>(check: impl FnMut() -> Result<T, E>) -> T {
    match poll(WAIT_TIMEOUT, check) {
        Ok(value) => value,
        Err(err) => panic!("after {WAIT_TIMEOUT:?}: {err}"),
    }
}

#[must_use]
pub(crate) fn becomes_true(timeout: Duration, mut condition: impl FnMut() -> bool) -> bool {
    poll(timeout, || condition().ok_or(())).is_ok()
}

/// Returns the first success of `check`, or its first error after the timeout.
pub(crate) fn poll<T, E>(
    timeout: Duration,
    mut check: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let started = Instant::now();
    loop {
        let result = check();
        let elapsed = started.elapsed();
        if result.is_ok() || timeout <= elapsed {
            return result;
        }
        // Time must pass: a loop without a pause would take a core from the broker that it waits for.
        thread::park_timeout((elapsed / 10).clamp(INTERVAL_MIN, INTERVAL_MAX));
    }
}
