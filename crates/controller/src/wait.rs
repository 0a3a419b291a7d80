//! The time for which a node has waited for a response. Its own pauses do not count (pure).

/// The interval at which a waiting node polls its [`ResponseTimer`]. A witness repeats its report at the same interval.
pub const TIMER_POLL_MS: u64 = 50;

/// A longer gap between two polls means that the node was paused.
const POLL_GAP_MAX_MS: i64 = 250;

/// A timer for a node's wait for a response, which restarts if the node itself is paused.
#[derive(Debug, Clone, Copy)]
pub struct ResponseTimer {
    since: i64,
    polled_at: i64,
}

impl ResponseTimer {
    pub fn begin(now: i64) -> ResponseTimer {
        ResponseTimer { since: now, polled_at: now }
    }

    /// Returns the time waited so far. Call it every [`TIMER_POLL_MS`]: a much later call restarts the wait.
    pub fn poll(&mut self, now: i64) -> i64 {
        if POLL_GAP_MAX_MS < now - self.polled_at {
            self.since = now;
        }
        self.polled_at = now;
        now - self.since
    }
}
