//! The deleted topics that an undelete may still bring back (pure).
//!
//! A coordinator keeps its state of such a topic. If the image does not remember the deletion, the retention begins when the coordinator
//! first notices that the topic is missing.

use std::collections::BTreeMap;

use cluster::Configs;
use uuid::Uuid;

use crate::Env;

/// The time for which the state outlives the topic's files. Brokers hold the files this long for an undelete that has begun.
const MARGIN_MS: i64 = 10 * 60 * 1000;

#[derive(Debug, Clone, Default)]
pub(crate) struct DeletedTopics(BTreeMap<Uuid, PendingDeletion>);

#[derive(Debug, Clone, Copy)]
struct PendingDeletion {
    /// The time of the deletion, in milliseconds since the Unix epoch.
    timestamp: i64,
    file_delete_delay_ms: i64,
}

impl DeletedTopics {
    /// Returns whether the topic can no longer be undeleted. A missing topic is remembered until [`Self::forget_final`].
    pub(crate) fn is_final(&mut self, topic_id: Uuid, env: &Env<'_>) -> bool {
        if env.image.topic_by_id(topic_id).is_some() {
            return false;
        }
        let removal = env.image.removal(topic_id);
        let timestamp = removal.map(|it| it.timestamp).filter(|timestamp| 0 <= *timestamp);
        // A later deletion replaces the remembered one, because the topic has been undeleted and deleted again.
        if self.0.get(&topic_id).is_some_and(|known| Some(known.timestamp) < timestamp) {
            self.0.remove(&topic_id);
        }
        let deletion = self.0.entry(topic_id).or_insert_with(|| {
            let none = Configs::new();
            let settings = env.config.topic_settings(removal.map_or(&none, |it| &*it.configs));
            PendingDeletion {
                timestamp: timestamp.unwrap_or(env.now),
                file_delete_delay_ms: settings.log.file_delete_delay_ms,
            }
        });
        deletion.final_at(env) <= env.now
    }

    /// Forgets the topics that have returned, and those whose deletion was final at `timestamp`.
    pub(crate) fn forget_final(&mut self, timestamp: i64, env: &Env<'_>) {
        self.0.retain(|topic_id, deletion| {
            env.image.topic_by_id(*topic_id).is_none() && timestamp < deletion.final_at(env)
        });
    }

    /// Returns the time at which the next deletion becomes final, on the clock of [`Env::steady_now`].
    pub(crate) fn next_deadline(&self, env: &Env<'_>) -> Option<i64> {
        let first = self.0.values().map(|deletion| deletion.final_at(env)).min()?;
        Some(env.steady_now.saturating_add(first.saturating_sub(env.now).max(0)))
    }
}

impl PendingDeletion {
    /// Returns when the deletion becomes final. A new `sordini.deleted.topic.retention.ms` applies to earlier deletions too.
    fn final_at(self, env: &Env<'_>) -> i64 {
        let retention_ms = env.config.deleted_topic_retention_ms.unwrap_or(0);
        let kept_ms = retention_ms.max(self.file_delete_delay_ms);
        self.timestamp.saturating_add(kept_ms).saturating_add(MARGIN_MS)
    }
}
