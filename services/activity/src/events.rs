//! The broker's latest events, for the console.
//!
//! Clients control the texts of events, so those are truncated.

mod cluster;

use std::{
    hash::{BuildHasher, RandomState},
    mem::{self, Discriminant},
};

use console::reports::events::{Event, EventKind, RefusalReason};
use coordinator::group::rebalance::{Rebalance, RebalanceCause};
use network::clock;
use parking_lot::Mutex;

use super::{
    refusals::RecentRefusals,
    ring::{RingItem, SeriesRing},
    starts::ConsumerStarts,
};

/// The size limit of a text in bytes. Every valid topic name fits.
pub(super) const TEXT_MAX: usize = 512;

#[derive(Debug, Default)]
pub struct RecentEvents {
    /// The hasher of event keys. Its seed is random, so that a client cannot make its key collide with another event's.
    pub(super) hasher: RandomState,
    ring: Mutex<SeriesRing<EventKind>>,
    pub refusals: Mutex<RecentRefusals>,
    pub starts: Mutex<ConsumerStarts>,
}

impl RecentEvents {
    /// Records an event, or a repeat of an equal one.
    pub fn record(&self, kind: EventKind) {
        self.record_keyed(self.hasher.hash_one(&kind), || kind);
    }

    pub fn record_rebalance(&self, rebalance: Rebalance) {
        self.starts
            .lock()
            .note_rebalance(&rebalance.group_id, RebalanceCause::of(&rebalance.cause));
        let member = rebalance.member.map(|it| {
            let host = it.client_host.trim_start_matches('/');
            format!("{} at {host}", it.client_id)
        });
        self.record(EventKind::Rebalance {
            group: rebalance.group_id.to_string(),
            member: member.unwrap_or_default(),
            cause: rebalance.cause,
        });
    }

    /// Records an event, or a repeat of the one with this `key`. Most repeats do not call `describe`, and allocate nothing.
    pub(super) fn record_keyed(&self, key: u64, describe: impl FnOnce() -> EventKind) {
        self.ring.lock().record(key, || with_cut_texts(describe()), clock::now());
    }

    /// Returns at most `count` of the events that `is_wanted` selects, newest first.
    pub fn newest(&self, is_wanted: impl Fn(&EventKind) -> bool, count: usize) -> Vec<Event> {
        let ring = self.ring.lock();
        let wanted = ring.newest_first().filter(|it| is_wanted(&it.item));
        let events = wanted.take(count).map(|it| Event {
            first_ms: it.first_ms,
            last_ms: it.last_ms,
            count: it.count,
            kind: it.item.clone(),
        });
        events.collect()
    }
}

impl RingItem for EventKind {
    const PAUSE_MAX_MS: i64 = 300_000;

    type Class = Discriminant<Self>;

    fn class(&self) -> Self::Class {
        mem::discriminant(self)
    }
}

/// Copies a client's text. A text of more than `max` bytes is truncated, and gets an ellipsis.
pub(super) fn cut(text: &str, max: usize) -> String {
    if text.len() <= max {
        return text.to_owned();
    }
    format!("{}…", &text[..text.floor_char_boundary(max)])
}

fn with_cut_texts(mut kind: EventKind) -> EventKind {
    let (client, mut texts) = match &mut kind {
        EventKind::RefusedBatch { client, topic, reason, .. } => match reason {
            RefusalReason::SchemaViolation(Some(message))
            | RefusalReason::Other { message, .. } => (Some(client), vec![topic, message]),
            _ => (Some(client), vec![topic]),
        },
        EventKind::OversizedRequest { client, .. } => (Some(client), Vec::new()),
        EventKind::InvalidRequest { client, reason, .. } => (Some(client), vec![reason]),
        EventKind::FailedAuthentication { client, reason, .. } => (Some(client), vec![reason]),
        EventKind::Denial { client, resource_name, rule, .. } => match rule {
            Some(rule) => {
                (Some(client), vec![resource_name, &mut rule.resource_name, &mut rule.principal])
            }
            None => (Some(client), vec![resource_name]),
        },
        EventKind::Rebalance { group, member, cause } => (None, vec![group, member, cause]),
        EventKind::LeaderChange { .. }
        | EventKind::IsrChange { .. }
        | EventKind::Fencing { .. } => (None, Vec::new()),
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
    use console::reports::events::EVENTS_MAX;

    use super::*;

    fn rebalance(cause: &str) -> EventKind {
        EventKind::Rebalance {
            group: "billing".to_owned(),
            member: String::new(),
            cause: cause.to_owned(),
        }
    }

    #[test]
    fn repeats_are_merged_until_they_pause() {
        let mut ring = SeriesRing::default();
        ring.record(1, || rebalance("first"), 0);
        ring.record(2, || rebalance("other"), 1);
        ring.record(1, || unreachable!("a quick repeat is not described"), 2);
        ring.record(1, || rebalance("renewed"), 1500);
        ring.record(1, || rebalance("later"), 1501 + EventKind::PAUSE_MAX_MS);
        let events = ring.newest_first();
        let events: Vec<_> = events.map(|it| (it.item.clone(), it.count)).collect();
        let expected = [("later", 1), ("renewed", 3), ("other", 1)];
        assert_eq!(events, expected.map(|(it, count)| (rebalance(it), count)));
    }

    #[test]
    fn a_flood_of_one_kind_displaces_only_its_own_oldest_events() {
        let events = RecentEvents::default();
        let fencing = EventKind::Fencing { node: 2, is_fenced: true };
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
