//! Why producers are refused, in the broker's log: their clients show little more than a code.
//!
//! The first batch of its kind is told of at once, with the reason. Those after it are counted, and told of once a minute.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use tracing::{error, warn};

use super::Broker;
use crate::{process::lock, request::Error};

/// How many kinds are told apart in a minute: clients and topics may be made up.
const KINDS_MAX: usize = 50;

/// The most characters of a client's id.
const CLIENT_ID_MAX: usize = 249;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    topic: String,
    client_id: String,
    /// Of the answer.
    code: i16,
}

#[derive(Debug, Default)]
pub(super) struct Refusals {
    /// How many there were of each that nobody was told of.
    untold: BTreeMap<Kind, u64>,
    /// The same, of kinds for which there was no place.
    others: u64,
}

impl Refusals {
    /// Whether to tell of this one at once.
    fn is_first(&mut self, kind: Kind) -> bool {
        if let Some(untold) = self.untold.get_mut(&kind) {
            *untold += 1;
            return false;
        }
        if KINDS_MAX <= self.untold.len() {
            self.others += 1;
            return false;
        }
        self.untold.insert(kind, 0);
        true
    }

    /// Whom nobody was told of since the last time. Kinds of which there were no more are forgotten: the next one is a
    /// first one again.
    fn take(&mut self) -> (Vec<(Kind, u64)>, u64) {
        self.untold.retain(|_, untold| 0 < *untold);
        let untold = self.untold.iter_mut();
        let untold = untold.map(|(kind, untold)| (kind.clone(), std::mem::take(untold)));
        (untold.collect(), std::mem::take(&mut self.others))
    }
}

impl Broker {
    /// Tells of a batch for a topic's partition that this client was refused. The topic's name is one that the log may show.
    pub(crate) fn tell_of_refusal(
        &self,
        client_id: Option<&str>,
        (topic, index): (&str, i32),
        err: &Error,
    ) {
        if err.is_ordinary() || err.kind() == storage::error::Kind::NoRoom {
            return;
        }
        let client_id = cut(client_id.unwrap_or_default());
        let is_first = lock(&self.refusals).is_first(Kind {
            topic: topic.to_owned(),
            client_id: client_id.to_owned(),
            code: err.code().code(),
        });
        let partition = format_args!("{topic}-{index}");
        match is_first {
            true if err.is_ours() => error!(%partition, client_id, "a produce failed: {err}"),
            true => warn!(%partition, client_id, "a batch was refused: {err}"),
            false => (),
        }
    }

    /// Tells how many more there were. To be called once a minute.
    pub(crate) fn count_refusals(&self) {
        let (kinds, others) = lock(&self.refusals).take();
        for (kind, count) in kinds {
            let Kind { topic, client_id, code } = kind;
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

    fn kind(topic: &str) -> Kind {
        Kind { topic: topic.to_owned(), client_id: "client".to_owned(), code: 87 }
    }

    #[test]
    fn the_first_of_a_kind_is_told_of_at_once_and_the_others_by_their_number() {
        let mut refusals = Refusals::default();
        let told: Vec<bool> =
            ["a", "a", "b", "a"].map(|topic| refusals.is_first(kind(topic))).into();
        assert_eq!(told, [true, false, true, false]);
        assert_eq!(refusals.take(), (vec![(kind("a"), 2)], 0));
        // Of `a` somebody has just been told, `b` was long ago.
        assert!(!refusals.is_first(kind("a")));
        assert!(refusals.is_first(kind("b")));
        assert_eq!(refusals.take(), (vec![(kind("a"), 1)], 0));
        assert_eq!(refusals.take(), (vec![], 0));
        assert!(refusals.is_first(kind("a")));
    }

    #[test]
    fn a_client_that_makes_up_names_does_not_fill_the_log() {
        let mut refusals = Refusals::default();
        let told = (0..10_000).filter(|name| refusals.is_first(kind(&name.to_string())));
        assert_eq!(told.count(), KINDS_MAX);
        assert_eq!(refusals.take(), (vec![], 10_000 - KINDS_MAX as u64));
    }
}
