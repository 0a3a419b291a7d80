//! All segments that the metadata topic describes, in memory (pure).
//!
//! A broker's index forgets a segment when its deletion finishes. The catalog remembers the id, so that the objects of a deleted segment
//! are not taken for objects whose metadata was lost.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use uuid::Uuid;

use super::SegmentChange;
use crate::segment::{RemoteSegment, SegmentState};

#[derive(Debug, Default)]
pub struct SegmentCatalog {
    segments: HashMap<Uuid, RemoteSegment>,
    deleted: HashSet<Uuid>,
}

impl SegmentCatalog {
    /// Applies the value of a record. As in a broker, an unreadable record or a forbidden change of state has no effect.
    pub fn apply(&mut self, value: Bytes) {
        let Ok(Some(change)) = SegmentChange::decode(value) else {
            return;
        };
        let (_, id) = change.subject();
        // The deletion counts even if the record that started the copy is lost.
        if let SegmentChange::Update(update) = &change
            && matches!(update.state, SegmentState::DeleteStarted | SegmentState::DeleteFinished)
        {
            self.deleted.insert(id);
        }
        let mut known = self.segments.remove(&id);
        let _ = change.apply(&mut known);
        self.segments.extend(known.map(|segment| (id, segment)));
    }

    /// Returns a segment, or `None` if it is unknown or its deletion has finished.
    pub fn segment(&self, id: Uuid) -> Option<&RemoteSegment> {
        self.segments.get(&id)
    }

    /// Returns all segments, in no order.
    pub fn segments(&self) -> impl Iterator<Item = &RemoteSegment> {
        self.segments.values()
    }

    /// Whether a record has started or finished the segment's deletion.
    pub fn is_deleted(&self, id: Uuid) -> bool {
        self.deleted.contains(&id)
    }
}
