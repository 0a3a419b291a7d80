//! The cache of parsed schemas (pure).
//!
//! A parsed schema holds its own copy of all that it refers to. Many small schemas that refer to one large schema would so take far
//! more memory than the topic has bytes. Such schemas share a fixed budget, and the oldest is evicted first. All others stay parsed.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use arc_swap::{ArcSwap, ArcSwapOption};

use super::{State, Stored};
use crate::{schema::Schema, source::Invalid};

/// A schema stays parsed if its closure has at most this many times the bytes of its own text, plus [`ALLOWANCE`].
const FACTOR: usize = 4;
const ALLOWANCE: usize = 4 << 10;

/// The bytes of the closures of all other parsed schemas together.
const BUDGET: usize = 16 << 20;

/// A refusal of the parser is cached too.
pub(super) type Slot = ArcSwapOption<Result<Arc<Schema>, Invalid>>;

/// The schemas that count against the budget, with their sizes, the oldest first. All snapshots of a state share it.
#[derive(Default)]
pub(super) struct Cache(ArcSwap<VecDeque<(Weak<Stored>, usize)>>);

impl State {
    /// The schema, parsed with its references. Fails if the text does not parse or a reference is missing.
    pub fn parsed(&self, schema: &Stored) -> Result<Arc<Schema>, Invalid> {
        if let Some(parsed) = &*schema.parsed.load() {
            return Result::clone(parsed);
        }
        // A missing reference is not cached: its record may come later in the log.
        let closure = self.closure(&schema.id.context, &schema.content)?;
        let parsed = closure.parse_stored().map(Arc::new);
        let is_first = schema.parsed.swap(Some(parsed.clone().into())).is_none();
        let is_large = FACTOR * schema.content.text.len() + ALLOWANCE < closure.size();
        if is_first && is_large && parsed.is_ok() {
            let own = self.schema(&schema.id.context, schema.id.number);
            // A schema that this state no longer has is freed with the last older snapshot.
            if let Some(own) = own.filter(|own| std::ptr::eq(&***own, schema)) {
                self.cache.admit(own, closure.size());
            }
        }
        parsed
    }
}

impl Stored {
    /// Whether [`State::parsed`] would return at once. A schema with large references may be evicted again.
    pub fn is_parsed(&self) -> bool {
        self.parsed.load().is_some()
    }
}

impl Cache {
    fn admit(&self, schema: &Arc<Stored>, size: usize) {
        let mut evicted = Vec::new();
        self.0.rcu(|queue| {
            let mut queue = VecDeque::clone(queue);
            let mut total = size + queue.iter().map(|(_, size)| size).sum::<usize>();
            evicted.clear();
            while BUDGET < total
                && let Some((oldest, size)) = queue.pop_front()
            {
                total -= size;
                evicted.push(oldest);
            }
            queue.push_back((Arc::downgrade(schema), size));
            queue
        });
        for schema in evicted.iter().filter_map(Weak::upgrade) {
            schema.parsed.store(None);
        }
    }
}
