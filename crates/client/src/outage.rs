//! One warning for each outage of a broker, however many requests fail in it.

use std::time::{Duration, Instant};

use crate::Error;

/// An error begins a new outage if the previous one is older than this.
const OUTAGE_GAP: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(crate) struct OutageWarning {
    failed_at: Option<Instant>,
    /// The first error of the outage, until the caller takes it.
    pub(crate) warning: Option<String>,
}

impl OutageWarning {
    /// Notes an error after which the client retries.
    pub(crate) fn note(&mut self, err: &Error) {
        let before = self.failed_at.replace(Instant::now());
        if before.is_none_or(|at| OUTAGE_GAP < at.elapsed()) {
            self.warning = Some(err.to_string());
        }
    }
}
