//! The cache of parsed schemas (pure).
//!
//! A parsed schema takes up to 100 times the bytes of its text, and holds its own copy of all that it refers to. So all parsed schemas share
//! a budget of memory, and the oldest is evicted first.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, PoisonError, Weak},
};

use arc_swap::ArcSwapOption;

use super::{State, Stored};
use crate::{schema::Schema, source::Invalid};

/// In bytes. A schema that is larger still is cached alone.
const BUDGET: usize = 64 << 20;

/// A refusal of the parser is cached too.
pub(super) type Slot = ArcSwapOption<Result<Arc<Schema>, Invalid>>;

/// All snapshots of a state share it. Only a schema that is not cached takes its lock.
#[derive(Default)]
pub(super) struct Cache(Mutex<Queue>);

#[derive(Default)]
struct Queue {
    /// With their bytes, the oldest first.
    schemas: VecDeque<(Weak<Stored>, usize)>,
    size: usize,
}

impl State {
    /// The schema, parsed with its references and ready to check payloads. Fails if the text does not parse or a reference is missing.
    pub fn parsed(&self, schema: &Stored) -> Result<Arc<Schema>, Invalid> {
        if let Some(parsed) = schema.cached() {
            return parsed;
        }
        // A missing reference is not cached: its record may come later in the log.
        let closure = self.closure(&schema.id.context, &schema.content)?;
        let parsed = closure.parse_stored().map(Arc::new);
        let size = parsed.as_deref().map_or(0, Schema::memory);
        // A schema that this state no longer has would escape the budget.
        let own = self.schema(&schema.id.context, schema.id.number);
        if let Some(own) = own.filter(|own| std::ptr::eq(&***own, schema))
            && schema.parsed.swap(Some(parsed.clone().into())).is_none()
        {
            self.cache.admit(own, size);
        }
        parsed
    }
}

impl Stored {
    /// Whether [`State::parsed`] would return at once. The schema may be evicted again.
    pub fn is_parsed(&self) -> bool {
        self.parsed.load().is_some()
    }

    pub(crate) fn cached(&self) -> Option<Result<Arc<Schema>, Invalid>> {
        self.parsed.load().as_deref().cloned()
    }
}

impl Cache {
    fn admit(&self, schema: &Arc<Stored>, size: usize) {
        let size = size + size_of::<Stored>();
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        while BUDGET < queue.size + size
            && let Some((oldest, size)) = queue.schemas.pop_front()
        {
            queue.size -= size;
            if let Some(oldest) = oldest.upgrade() {
                oldest.parsed.store(None);
            }
        }
        queue.schemas.push_back((Arc::downgrade(schema), size));
        queue.size += size;
    }
}
