//! The time for which a node has waited for a response. Its own pauses do not count (pure).

/// How often an observer looks at its [`Wait`]. A witness repeats its report as often.
pub const LOOK_INTERVAL_MS: u64 = 50;

/// An observer was paused if two looks are further apart.
const LOOK_GAP_MAX_MS: i64 = 250;

/// How long an observer has waited for a response without being paused itself.
#[derive(Debug, Clone, Copy)]
pub struct Wait {
    since: i64,
    looked_at: i64,
}

impl Wait {
    pub fn begin(now: i64) -> Wait {
        Wait {
            since: now,
            looked_at: now,
        }
    }

    /// Returns the time waited so far. Call it every [`LOOK_INTERVAL_MS`]: a much later call begins the wait again.
    pub fn look(&mut self, now: i64) -> i64 {
        if LOOK_GAP_MAX_MS < now - self.looked_at {
            self.since = now;
        }
        self.looked_at = now;
        now - self.since
    }
}
