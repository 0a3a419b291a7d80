//! One warning for each outage of a broker, however many requests fail in it.

use std::time::{Duration, Instant};

use crate::Error;

/// An error after so long without one begins a new outage.
const GAP: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct Outage {
    failed_at: Option<Instant>,
    /// The first error of the outage, until the caller takes it.
    pub(crate) warning: Option<String>,
}

impl Outage {
    /// Notes an error after which the client retries.
    pub(crate) fn note(&mut self, err: &Error) {
        let before = self.failed_at.replace(Instant::now());
        if before.is_none_or(|at| GAP < at.elapsed()) {
            self.warning = Some(err.to_string());
        }
    }
}
