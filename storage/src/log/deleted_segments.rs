//! The segments that have left a log. Their files are called `.deleted`, and stay for `file.delete.delay.ms` so that readers can finish.

use std::{collections::VecDeque, sync::Arc};

use crate::{config::LogSettings, segment::Segment};

#[derive(Debug, Default)]
pub(super) struct DeletedSegments {
    /// Each segment with the time at which its files may be removed, in ms since the epoch, in the order of deletion.
    queue: VecDeque<(i64, Arc<Segment>)>,
}

impl DeletedSegments {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn has_due(&self, now: i64) -> bool {
        self.queue.front().is_some_and(|(due_ms, _)| *due_ms <= now)
    }

    pub(super) fn add(&mut self, segments: &[Arc<Segment>], settings: &LogSettings, now: i64) {
        let due_ms = now.saturating_add(settings.file_delete_delay_ms);
        self.queue.extend(segments.iter().map(|segment| (due_ms, Arc::clone(segment))));
    }

    /// Takes the segments whose files may be removed by now.
    pub(super) fn take_due(&mut self, now: i64) -> Vec<Arc<Segment>> {
        let count = self.queue.iter().take_while(|(due_ms, _)| *due_ms <= now).count();
        self.queue.drain(..count).map(|(_, segment)| segment).collect()
    }

    /// Takes the segments with the chosen base offsets, whether they are due or not.
    pub(super) fn take_early(&mut self, is_chosen: impl Fn(i64) -> bool) -> Vec<Arc<Segment>> {
        let (chosen, rest): (VecDeque<_>, _) =
            self.queue.drain(..).partition(|(_, segment)| is_chosen(segment.base_offset));
        self.queue = rest;
        chosen.into_iter().map(|(_, segment)| segment).collect()
    }
}
