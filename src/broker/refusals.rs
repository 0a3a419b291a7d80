//! Logs why batches of producers are refused, because their clients show little more than an error code.
//!
//! The first refusal of each kind is logged at once, with the reason. Later ones are counted, and their number is logged once a minute.

use std::collections::BTreeMap;

use host::request::Error;
use protocol::error::ErrorCode;
use tracing::{error, warn};

use super::Broker;

/// The most kinds of refusal that are counted separately in a minute, because clients can make up ids and topics. Further kinds share one
/// count.
const KINDS_MAX: usize = 50;

/// The most characters of a client id that are logged.
const CLIENT_ID_MAX: usize = 249;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RefusalKind {
    topic: String,
    client_id: String,
    /// The error code of the response.
    code: i16,
}

#[derive(Debug, Default)]
pub(super) struct RefusalLog {
    /// The number of refusals of each kind that have not been logged.
    unlogged: BTreeMap<RefusalKind, u64>,
    /// The number of refusals whose kinds exceeded [`KINDS_MAX`].
    others: u64,
}

impl RefusalLog {
    /// Counts a refusal, and returns whether to log it at once.
    fn is_first(&mut self, kind: RefusalKind) -> bool {
        if let Some(unlogged) = self.unlogged.get_mut(&kind) {
            *unlogged += 1;
            return false;
        }
        if KINDS_MAX <= self.unlogged.len() {
            self.others += 1;
            return false;
        }
        self.unlogged.insert(kind, 0);
        true
    }

    /// Returns and resets the counts of the refusals that were not logged. A kind without any is forgotten, so that its next refusal is
    /// logged at once again.
    fn take(&mut self) -> (Vec<(RefusalKind, u64)>, u64) {
        self.unlogged.retain(|_, unlogged| 0 < *unlogged);
        let unlogged = self.unlogged.iter_mut();
        let unlogged = unlogged.map(|(kind, unlogged)| (kind.clone(), std::mem::take(unlogged)));
        (unlogged.collect(), std::mem::take(&mut self.others))
    }
}

impl Broker {
    /// Logs or counts a refused batch. The caller passes a topic name that is safe to log.
    pub(crate) fn log_refusal(
        &self,
        client_id: Option<&str>,
        (topic, index): (&str, i32),
        err: &Error,
    ) {
        if err.is_ordinary() || matches!(err, Error::Partition(err) if err.is_no_room()) {
            return;
        }
        let client_id = cut(client_id.unwrap_or_default());
        let is_first = self.refusals.lock().is_first(RefusalKind {
            topic: topic.to_owned(),
            client_id: client_id.to_owned(),
            code: err.code().code(),
        });
        let partition = format_args!("{topic}-{index}");
        if is_first && err.is_broker_fault() {
            error!(%partition, client_id, "a produce failed: {err}");
        } else if is_first {
            warn!(%partition, client_id, "a batch was refused: {err}");
        }
    }

    /// Logs how many further batches were refused. The node calls this once a minute.
    pub(crate) fn log_refusal_counts(&self) {
        let (kinds, others) = self.refusals.lock().take();
        for (kind, count) in kinds {
            let RefusalKind { topic, client_id, code } = kind;
            let code = ErrorCode::try_from_code(code).map(|code| format!("{code:?}"));
            warn!(topic, client_id, code, "{count} more batches were refused");
        }
        if 0 < others {
            warn!("{others} batches of other clients or for other topics were refused");
        }
    }
}

fn cut(client_id: &str) -> &str {
    let end = client_id.char_indices().nth(CLIENT_ID_MAX);
    &client_id[..end.map_or(client_id.len(), |(at, _)| at)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kind(topic: &str) -> RefusalKind {
        RefusalKind { topic: topic.to_owned(), client_id: "client".to_owned(), code: 87 }
    }

    #[test]
    fn the_first_refusal_of_a_kind_is_logged_at_once_and_later_ones_are_counted() {
        let mut refusals = RefusalLog::default();
        let logged: Vec<bool> =
            ["a", "a", "b", "a"].map(|topic| refusals.is_first(kind(topic))).into();
        assert_eq!(logged, [true, false, true, false]);
        assert_eq!(refusals.take(), (vec![(kind("a"), 2)], 0));
        // The count of `a` has just been logged, and `b` is forgotten.
        assert!(!refusals.is_first(kind("a")));
        assert!(refusals.is_first(kind("b")));
        assert_eq!(refusals.take(), (vec![(kind("a"), 1)], 0));
        assert_eq!(refusals.take(), (vec![], 0));
        assert!(refusals.is_first(kind("a")));
    }

    #[test]
    fn a_client_that_makes_up_names_does_not_fill_the_log() {
        let mut refusals = RefusalLog::default();
        let logged = (0..10_000).filter(|name| refusals.is_first(kind(&name.to_string())));
        assert_eq!(logged.count(), KINDS_MAX);
        assert_eq!(refusals.take(), (vec![], 10_000 - KINDS_MAX as u64));
    }
}
