//! The times at which topics have got more partitions.
//!
//! A group coordinator that moves at such a time learns of the new partitions here. A snapshot does not have these times.

use std::{collections::VecDeque, sync::Arc};

use uuid::Uuid;

use crate::ClusterImage;

/// The number of growths that an image remembers.
const REMEMBERED_MAX: usize = 10_000;

/// The addition of partitions to an existing topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicGrowth {
    pub topic_id: Uuid,
    /// The number of partitions that the topic had before.
    pub old_count: usize,
    /// The time by the controller's clock, in ms since the epoch.
    pub timestamp: i64,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct TopicGrowths {
    /// The growths in the order of their records.
    remembered: Arc<VecDeque<TopicGrowth>>,
    /// The topic that was last created or grown, and the time of that. Its further partitions of that time belong to the same change.
    last_change: Option<(Uuid, i64)>,
}

impl TopicGrowths {
    pub(crate) fn note_topic(&mut self, topic_id: Uuid, timestamp: i64) {
        self.last_change = Some((topic_id, timestamp));
    }

    pub(crate) fn note_partition(&mut self, growth: TopicGrowth) {
        let change = (growth.topic_id, growth.timestamp);
        if self.last_change.replace(change) == Some(change) || growth.old_count == 0 {
            return;
        }
        let remembered = Arc::make_mut(&mut self.remembered);
        if remembered.len() == REMEMBERED_MAX {
            remembered.pop_front();
        }
        remembered.push_back(growth);
    }
}

impl ClusterImage {
    /// Returns the growths that this image has replayed, oldest first.
    pub fn growths(&self) -> impl Iterator<Item = &TopicGrowth> {
        self.growths.remembered.iter()
    }
}
