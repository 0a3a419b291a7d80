//! The cache of parsed schemas (pure).
//!
//! A parsed schema takes up to 100 times the bytes of its text, and holds its own copy of all that it refers to. So all parsed schemas
//! share a budget of memory, and the oldest is evicted first.

use std::sync::{Arc, Weak};

use arc_swap::{ArcSwap, ArcSwapOption};
use protocol::memory;

use super::{RegistryState, StoredSchema, map::SharedMap};
use crate::{schema::ParsedSchema, source::Result};

/// The cache's size in bytes. A schema that is larger still is cached alone.
const BUDGET: usize = 64 << 20;

/// The cached result of parsing one schema, which may be an error.
pub(super) type ParsedSlot = ArcSwapOption<Result<Arc<ParsedSchema>>>;

/// The cache's bookkeeping, which all snapshots of a state share.
#[derive(Default)]
pub(super) struct SchemaCache(ArcSwap<EvictionQueue>);

#[derive(Clone, Default)]
struct EvictionQueue {
    /// The cached schemas with their sizes in bytes, numbered from `oldest` up to `next`.
    schemas: SharedMap<u64, (Weak<StoredSchema>, usize)>,
    oldest: u64,
    next: u64,
    size: usize,
}

impl RegistryState {
    /// Returns the schema, parsed and ready to check payloads. Fails if the text does not parse or a reference is missing.
    pub fn parsed(&self, schema: &StoredSchema) -> Result<Arc<ParsedSchema>> {
        if let Some(parsed) = schema.cached() {
            return parsed;
        }
        // A missing reference is not cached: its record may come later in the log.
        let closure = self.closure(&schema.id.context, &schema.content)?;
        let parsed = closure.parse_stored().map(Arc::new);
        let size = parsed.as_deref().map_or(0, ParsedSchema::memory);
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

impl StoredSchema {
    /// Whether [`RegistryState::parsed`] would return at once. The schema may be evicted again.
    pub fn is_parsed(&self) -> bool {
        self.parsed.load().is_some()
    }

    pub(crate) fn cached(&self) -> Option<Result<Arc<ParsedSchema>>> {
        self.parsed.load().as_deref().cloned()
    }
}

impl SchemaCache {
    fn admit(&self, schema: &Arc<StoredSchema>, size: usize) {
        let size = size + size_of::<StoredSchema>();
        let mut evicted = Vec::new();
        self.0.rcu(|queue| {
            let mut queue = EvictionQueue::clone(queue);
            evicted.clear();
            while memory::scaled(BUDGET) < queue.size + size
                && let Some((oldest, size)) = queue.schemas.remove(&queue.oldest)
            {
                queue.oldest += 1;
                queue.size -= size;
                evicted.push(oldest);
            }
            queue.schemas.insert(queue.next, (Arc::downgrade(schema), size));
            queue.next += 1;
            queue.size += size;
            queue
        });
        for schema in evicted.iter().filter_map(Weak::upgrade) {
            schema.parsed.store(None);
        }
    }
}
