//! The broker's latest events, for the console.
//!
//! Clients control the number of events and their texts. So repeats are merged, texts are truncated, and a full buffer evicts an event of
//! the most frequent kind.

mod cluster;

use std::{
    collections::VecDeque,
    hash::{BuildHasher, Hash, RandomState},
    mem::{self, Discriminant},
    sync::Mutex,
};

use console::reports::events::{EVENTS_MAX, Event, Kind, Reason};
use network::clock;

use super::starts::Starts;
use crate::process::lock;

/// After a longer pause, a repeat is a new event.
const PAUSE_MAX_MS: i64 = 300_000;

/// A repeat updates the details of its event at most this often.
const RENEWAL_MS: i64 = 1000;

/// The size limit of a text in bytes. Every valid topic name fits.
const TEXT_MAX: usize = 512;

#[derive(Debug, Default)]
pub(crate) struct Events {
    /// Seeded at random, so that a client cannot make its key collide with another event's.
    hasher: RandomState,
    ring: Mutex<Ring>,
    pub(crate) starts: Mutex<Starts>,
}

/// Ordered by the last repeat, oldest first.
#[derive(Debug, Default)]
struct Ring(VecDeque<Entry>);

#[derive(Debug)]
struct Entry {
    key: u64,
    variant: Discriminant<Kind>,
    /// Boxed, so that a search reads little memory.
    event: Box<Event>,
}

impl Events {
    /// Records an event, or a repeat of an equal one.
    pub(crate) fn record(&self, kind: Kind) {
        let key = self.hasher.hash_one(&kind);
        lock(&self.ring).record(key, || kind, clock::now());
    }

    /// Records an event, or a repeat of the one with an equal `key`. Most repeats do not call `describe`, and allocate nothing.
    pub(crate) fn record_keyed(&self, key: impl Hash, describe: impl FnOnce() -> Kind) {
        let key = self.hasher.hash_one(key);
        lock(&self.ring).record(key, describe, clock::now());
    }

    /// At most `count` of the events that `is_wanted` selects, newest first.
    pub(crate) fn newest(&self, is_wanted: impl Fn(&Kind) -> bool, count: usize) -> Vec<Event> {
        let ring = lock(&self.ring);
        let events = ring.0.iter().rev().map(|entry| &*entry.event);
        events
            .filter(|it| is_wanted(&it.kind))
            .take(count)
            .cloned()
            .collect()
    }
}

impl Ring {
    fn record(&mut self, key: u64, describe: impl FnOnce() -> Kind, now: i64) {
        let known = self.0.iter().rposition(|entry| entry.key == key);
        let known = known.filter(|at| now - self.0[*at].event.last_ms <= PAUSE_MAX_MS);
        if let Some(mut entry) = known.and_then(|at| self.0.remove(at)) {
            let event = &mut entry.event;
            if event.last_ms / RENEWAL_MS != now / RENEWAL_MS {
                event.kind = with_cut_texts(describe());
            }
            event.last_ms = now;
            event.count += 1;
            return self.0.push_back(entry);
        }
        if EVENTS_MAX <= self.0.len() {
            self.evict();
        }
        let kind = with_cut_texts(describe());
        self.0.push_back(Entry {
            key,
            variant: mem::discriminant(&kind),
            event: Box::new(Event {
                first_ms: now,
                last_ms: now,
                count: 1,
                kind,
            }),
        });
    }

    /// Drops the oldest event of the most numerous kind.
    fn evict(&mut self) {
        // For each kind: its count, and the position of its oldest event.
        let mut kinds: Vec<(Discriminant<Kind>, usize, usize)> = Vec::new();
        for (at, entry) in self.0.iter().enumerate() {
            match kinds.iter_mut().find(|kind| kind.0 == entry.variant) {
                Some((_, count, _)) => *count += 1,
                None => kinds.push((entry.variant, 1, at)),
            }
        }
        if let Some((_, _, oldest)) = kinds.into_iter().max_by_key(|(_, count, _)| *count) {
            self.0.remove(oldest);
        }
    }
}

/// Copies a client's text. A text of more than `max` bytes is truncated, and gets an ellipsis.
pub(super) fn cut(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    let end = (0..=max).rfind(|at| text.is_char_boundary(*at));
    format!("{}…", &text[..end.unwrap_or(0)])
}

fn with_cut_texts(mut kind: Kind) -> Kind {
    let (client, mut texts) = match &mut kind {
        Kind::RefusedBatch {
            client,
            topic,
            reason,
            ..
        } => match reason {
            Reason::SchemaViolation(Some(message)) | Reason::Other { message, .. } => {
                (Some(client), vec![topic, message])
            }
            _ => (Some(client), vec![topic]),
        },
        Kind::OversizedRequest { client, .. } => (Some(client), Vec::new()),
        Kind::InvalidRequest { client, reason, .. } | Kind::FailedLogin { client, reason, .. } => {
            (Some(client), vec![reason])
        }
        Kind::Denial {
            client,
            resource_name,
            rule,
            ..
        } => match rule {
            Some(rule) => (
                Some(client),
                vec![resource_name, &mut rule.resource_name, &mut rule.principal],
            ),
            None => (Some(client), vec![resource_name]),
        },
        Kind::Rebalance {
            group,
            member,
            cause,
        } => (None, vec![group, member, cause]),
        Kind::LeaderChange { .. } | Kind::IsrChange { .. } | Kind::Fencing { .. } => {
            (None, Vec::new())
        }
    };
    if let Some(client) = client {
        texts.extend([&mut client.id, &mut client.principal]);
    }
    for text in texts.into_iter().filter(|text| TEXT_MAX < text.len()) {
        *text = cut(text, TEXT_MAX);
    }
    kind
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rebalance(cause: &str) -> Kind {
        Kind::Rebalance {
            group: "billing".to_owned(),
            member: String::new(),
            cause: cause.to_owned(),
        }
    }

    #[test]
    fn repeats_are_merged_until_they_pause() {
        let mut ring = Ring::default();
        ring.record(1, || rebalance("first"), 0);
        ring.record(2, || rebalance("other"), 1);
        ring.record(1, || unreachable!("a quick repeat is not described"), 2);
        ring.record(1, || rebalance("renewed"), 1500);
        ring.record(1, || rebalance("later"), 1501 + PAUSE_MAX_MS);
        let events = ring.0.iter().map(|entry| &entry.event);
        let events: Vec<_> = events.map(|it| (it.kind.clone(), it.count)).collect();
        let expected = [("other", 1), ("renewed", 3), ("later", 1)];
        assert_eq!(events, expected.map(|(it, count)| (rebalance(it), count)));
    }

    #[test]
    fn a_flood_of_one_kind_displaces_only_its_own_oldest_events() {
        let events = Events::default();
        let fencing = Kind::Fencing {
            node: 2,
            is_fenced: true,
        };
        events.record(fencing.clone());
        (0..3000).for_each(|cause| events.record(rebalance(&cause.to_string())));
        let kept = events.newest(|_| true, usize::MAX);
        assert_eq!(kept.len(), EVENTS_MAX);
        assert_eq!(kept[0].kind, rebalance("2999"));
        assert_eq!(kept[EVENTS_MAX - 2].kind, rebalance("2001"));
        assert_eq!(kept[EVENTS_MAX - 1].kind, fencing);
    }

    #[test]
    fn a_long_text_is_cut_between_characters() {
        let kind = with_cut_texts(rebalance(&"€".repeat(10_000)));
        assert_eq!(kind, rebalance(&format!("{}…", "€".repeat(170))));
    }
}
