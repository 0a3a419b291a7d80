//! The latest events or refusals, in bounded memory (pure).
//!
//! Clients control their number. So repeats are merged, and a full ring evicts an item of the most numerous class.

use std::{collections::VecDeque, fmt::Debug};

use console::reports::{events::EVENTS_MAX, refusals::EventSeries};

/// A repeat updates the details of its item at most this often.
const RENEWAL_MS: i64 = 1000;

pub(super) trait RingItem {
    /// After a longer pause, a repeat begins a new series.
    const PAUSE_MAX_MS: i64;

    /// A flood displaces only the items of its own class.
    type Class: Copy + Debug + PartialEq;

    fn class(&self) -> Self::Class;
}

/// The latest series of items, ordered by their last repeat, oldest first.
#[derive(Debug)]
pub(super) struct SeriesRing<T: RingItem>(VecDeque<KeyedSeries<T>>);

#[derive(Debug)]
struct KeyedSeries<T: RingItem> {
    key: u64,
    class: T::Class,
    /// The series is boxed, so that a search by key reads little memory.
    series: Box<EventSeries<T>>,
}

impl<T: RingItem> Default for SeriesRing<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: RingItem> SeriesRing<T> {
    /// Adds an item, or a repeat of the one with this `key`. Most repeats do not call `describe`. Returns the series that was evicted, if
    /// any.
    pub(super) fn record(
        &mut self,
        key: u64,
        describe: impl FnOnce() -> T,
        now: i64,
    ) -> Option<EventSeries<T>> {
        let known = self.0.iter().rposition(|entry| entry.key == key);
        let known = known.filter(|at| now - self.0[*at].series.last_ms <= T::PAUSE_MAX_MS);
        if let Some(mut entry) = known.and_then(|at| self.0.remove(at)) {
            let series = &mut entry.series;
            if series.last_ms / RENEWAL_MS != now / RENEWAL_MS {
                series.item = describe();
            }
            series.last_ms = now;
            series.count += 1;
            self.0.push_back(entry);
            return None;
        }
        let evicted = self.make_room();
        let item = describe();
        self.0.push_back(KeyedSeries {
            key,
            class: item.class(),
            series: Box::new(EventSeries { first_ms: now, last_ms: now, count: 1, item }),
        });
        evicted
    }

    pub(super) fn newest_first(&self) -> impl Iterator<Item = &EventSeries<T>> {
        self.0.iter().rev().map(|entry| &*entry.series)
    }

    /// If the ring is full, drops the oldest item of the most numerous class.
    fn make_room(&mut self) -> Option<EventSeries<T>> {
        if self.0.len() < EVENTS_MAX {
            return None;
        }
        // Each class has its count, and the position of its oldest item.
        let mut classes: Vec<(T::Class, usize, usize)> = Vec::new();
        for (at, entry) in self.0.iter().enumerate() {
            match classes.iter_mut().find(|class| class.0 == entry.class) {
                Some((_, count, _)) => *count += 1,
                None => classes.push((entry.class, 1, at)),
            }
        }
        let (_, _, oldest) = classes.into_iter().max_by_key(|(_, count, _)| *count)?;
        Some(*self.0.remove(oldest)?.series)
    }
}
