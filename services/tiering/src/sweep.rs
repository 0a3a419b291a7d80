//! The remote data that no log refers to.
//!
//! The segments of a topic that is deleted, or no longer tiered, are deleted by the leader of their metadata partition. That needs no
//! replica of the topic, so it does not matter which brokers were down at the time. The broker must have replayed the record that says so
//! ([`TieringEnd`]). It writes DELETE_SEGMENT_STARTED for all segments at once, and that is the reason from then on.
//!
//! While a deleted topic can come back, its segments stay. The broker's note of the deletion is the reason afterwards, because a snapshot
//! may have replaced the record by then.
//!
//! The copies of a restore have no metadata until it is complete. They are deleted if its topic is deleted before that.
//!
//! Any other data without an owner is reported, and stays until an operator removes it.

use std::{
    collections::{BTreeMap, HashSet},
    ops::ControlFlow,
    sync::Arc,
};

use cluster::{ClusterImage, TieringEnd, TopicRemoval, is_tiered};
use controller::quorum::recover::keeps_remote_segments;
use network::clock;
use replication::partition::Partition;
use storage::properties::encode_uuid;
use tiered::{
    index::RemoteSummary,
    metadata::TOPIC,
    restoring::NO_WRITES,
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use tracing::{info, warn};
use uuid::Uuid;

use super::{Error, Result, Tiering, TieringTask, id_of, segment_deletion::BATCH_MAX};

/// A restore that still runs may add objects for this long after the deletion of its topic, in milliseconds.
const RESTORE_LINGER_MS: i64 = 10 * 60 * 1000;

impl Tiering {
    /// Brings the index up to date, and deletes the segments of topics whose tiering has ended.
    pub(super) async fn sweep(self) {
        let untiered = match self.untiered().await {
            Ok(untiered) => untiered,
            Err(err) => return self.report("read the metadata of remote segments", TOPIC, 0, &err),
        };
        let mut unowned = Vec::new();
        for summary in &untiered {
            let left = self.start_deletion(summary.partition).await;
            unowned.extend(self.check_sweep(summary, left).flatten());
        }
        self.report_unowned(&unowned);
        // The deletion can take hours, and the index must stay up to date meanwhile.
        self.spawn(TieringTask::DeleteUntiered, |tiering| async move {
            for summary in untiered {
                let deleted = tiering.finish_deletion(&summary).await;
                tiering.check_sweep(&summary, deleted);
            }
            tiering.sweep_restores().await;
        });
    }

    /// Reports a partition's objects that have no metadata.
    pub(super) async fn find_unknown_objects(self, partition: Arc<Partition>) {
        let find = async {
            let id = id_of(&partition);
            let known = self.segment_ids(id).await?;
            let is_unknown = |_, segment_id| !known.contains(&segment_id);
            let mut objects =
                self.remote.bucket.list(&partition.name().topic, id, is_unknown).await?;
            // A copy is recorded before its objects exist, so metadata that is read after the listing covers all objects in use.
            let known = self.segment_ids(id).await?;
            objects.retain(|it| !known.contains(&it.segment_id));
            Ok(objects.pop())
        };
        if let Some(Some(object)) =
            self.check("look for objects without metadata", &partition, find.await)
        {
            warn!(
                partition = %partition.name(),
                %object,
                "the bucket has objects without metadata, which are kept: `sordini tiered verify` lists them"
            );
        }
    }

    /// Returns the partitions whose topics are unknown or not tiered, among those whose metadata partition this broker leads.
    async fn untiered(&self) -> Result<Vec<RemoteSummary>> {
        let (index, read) = self.read_all().await?;
        let mut summaries = self.blocking(move || Ok(index.summaries()?)).await?;
        let image = self.host.image();
        summaries.retain(|it| {
            !has_tiered(&image, it.partition)
                && self.is_kept_for_undelete(it.partition) != Some(true)
                && self.metadata_partition(it.partition).is_ok_and(|at| read.contains(&at))
                && self.leads_metadata_of(&image, it.partition)
        });
        Ok(summaries)
    }

    /// Writes DELETE_SEGMENT_STARTED for the segments that a record allows to delete. Returns the summary if finished ones remain.
    async fn start_deletion(&self, id: PartitionId) -> Result<Option<RemoteSummary>> {
        let mut from = 0;
        while let Some(end) = self.recorded_end(&self.host.image(), id) {
            let index = self.current_index(id).await?;
            let is_due =
                move |it: &RemoteSegment| it.state != SegmentState::DeleteStarted && ends(end, it);
            let segments =
                self.blocking(move || Ok(index.segments(id, from, BATCH_MAX, is_due)?)).await?;
            let Some(last) = segments.last() else {
                break;
            };
            from = last.end_offset;
            self.confirm(id, end).await?;
            self.record_at_once(id, &segments, SegmentState::DeleteStarted).await?;
        }
        let index = self.remote.index();
        let summary = self.blocking(move || Ok(index.summary(id)?)).await?;
        Ok(summary.filter(|it| 0 < it.finished_count))
    }

    async fn finish_deletion(&self, summary: &RemoteSummary) -> Result<()> {
        let id = summary.partition;
        loop {
            let index = self.remote.index();
            let mut segments = self.blocking(move || Ok(index.unfinished(id)?)).await?;
            segments.retain(|it| it.state == SegmentState::DeleteStarted);
            if segments.is_empty() {
                break;
            }
            for batch in segments.chunks(BATCH_MAX) {
                self.delete(batch).await?;
            }
        }
        // A former leader may have uploaded objects after their segment was deleted.
        self.delete_all_objects(&summary.topic, id).await.map(drop)
    }

    /// Deletes all objects of a partition whose topic is deleted for good. Otherwise does nothing, and returns `false`.
    async fn delete_all_objects(&self, topic: &str, id: PartitionId) -> Result<bool> {
        if self.recorded_end(&self.host.image(), id) != Some(TieringEnd::Deleted) {
            return Ok(false);
        }
        self.confirm(id, TieringEnd::Deleted).await?;
        for listed in self.remote.bucket.inventory_of(topic, id).await? {
            self.remote.bucket.delete_listed(&listed).await?;
            info!(objects = %listed, "deleted the objects of a deleted topic");
        }
        Ok(true)
    }

    async fn sweep_restores(&self) {
        let image = self.host.image();
        let none = ClusterImage::empty("");
        let is_restore = |it: &&Arc<TopicRemoval>| {
            it.configs.get(NO_WRITES.0).is_some_and(|it| it == NO_WRITES.1)
        };
        self.remote.swept_restores.lock().retain(|it| image.removal(it.topic_id).is_some());
        for TopicRemoval { topic, timestamp, .. } in
            image.removals_since(&none).filter(is_restore).map(|it| &**it)
        {
            let is_final = timestamp.saturating_add(RESTORE_LINGER_MS) < clock::now();
            for &index in topic.partitions.keys() {
                let id = PartitionId { topic_id: topic.id, index };
                if !self.leads_metadata_of(&image, id)
                    || self.remote.swept_restores.lock().contains(&id)
                {
                    continue;
                }
                match self.delete_all_objects(&topic.name, id).await {
                    Ok(true) if is_final => drop(self.remote.swept_restores.lock().insert(id)),
                    Ok(_) => (),
                    Err(err) => self.report(
                        "delete the copies of a restore that was given up",
                        &topic.name,
                        index,
                        &err,
                    ),
                }
            }
        }
    }

    fn leads_metadata_of(&self, image: &ClusterImage, id: PartitionId) -> bool {
        let partition = self.metadata_partition(id).ok().and_then(|at| image.partition(TOPIC, at));
        partition.is_some_and(|it| it.leader == self.host.node_id())
    }

    /// Returns the metadata record that allows the deletion of a partition's segments now, or `None` if they must stay.
    fn recorded_end(&self, image: &ClusterImage, id: PartitionId) -> Option<TieringEnd> {
        // The configuration lags the image by a moment.
        let is_kept =
            keeps_remote_segments(image) || self.host.config().keeps_abandoned_remote_segments;
        // The note of a deletion is there once the image is applied, so this is read first.
        let applied = self.host.partitions().applied_image()?.tiering_end(id.topic_id);
        let end = match (self.is_kept_for_undelete(id), image.tiering_end(id.topic_id)) {
            (Some(true), _) => None,
            (Some(false), _) => {
                image.topic_by_id(id.topic_id).is_none().then_some(TieringEnd::Deleted)
            }
            (None, Some(TieringEnd::Deleted)) => applied.filter(|it| *it == TieringEnd::Deleted),
            (None, end) => end,
        };
        end.filter(|_| !is_kept && !has_tiered(image, id))
    }

    /// Checks with the controller that `end` still holds. A topic that is undeleted or tiered again relies on its segments, and this broker
    /// may not know that yet.
    async fn confirm(&self, id: PartitionId, end: TieringEnd) -> Result<()> {
        let is_final = end == TieringEnd::Deleted && self.is_kept_for_undelete(id).is_none();
        if is_final && self.recorded_end(&self.host.image(), id) == Some(end) {
            return Ok(());
        }
        let image = self.current_image().await?;
        let partitions = self.host.partitions();
        // A topic that was undeleted and deleted again has a new note.
        partitions.wait_for_metadata_offset(image.offset).await;
        if self.recorded_end(&image, id) == Some(end) { Ok(()) } else { Err(Error::Superseded) }
    }

    fn is_kept_for_undelete(&self, id: PartitionId) -> Option<bool> {
        self.host.partitions().keeps_remote_segments(id.topic_id)
    }

    /// Returns the end of the unbroken chain of finished segments that begins at `offset`.
    pub async fn kept_end(&self, id: PartitionId, offset: i64) -> Result<i64> {
        let index = self.settled_index(id).await?;
        let scan = move || {
            let mut end = offset;
            index.scan(id, offset, |segment| {
                if segment.state == SegmentState::CopyFinished && segment.start_offset <= end {
                    end = end.max(segment.next_offset());
                }
                ControlFlow::Continue(())
            })?;
            Ok(end)
        };
        self.blocking(scan).await
    }

    /// Sets the gauge, and logs each topic once.
    fn report_unowned(&self, unowned: &[RemoteSummary]) {
        let mut topics = BTreeMap::<Uuid, u64>::new();
        let mut reported = self.remote.unowned_bytes.lock();
        for RemoteSummary { partition, topic, finished_bytes, .. } in unowned {
            let id = partition.topic_id;
            if !reported.contains_key(&id) && !topics.contains_key(&id) {
                warn!(
                    topic,
                    topic_id = encode_uuid(id),
                    "the bucket has segments of a topic that is unknown or not tiered, which are kept: `sordini tiered verify` lists them"
                );
            }
            *topics.entry(id).or_default() += finished_bytes;
        }
        *reported = topics;
    }

    fn check_sweep<T>(&self, summary: &RemoteSummary, outcome: Result<T>) -> Option<T> {
        let action = "delete the remote segments of a topic that is deleted or no longer tiered";
        outcome
            .inspect_err(|err| self.report(action, &summary.topic, summary.partition.index, err))
            .ok()
    }

    async fn current_image(&self) -> Result<Arc<ClusterImage>> {
        let image = self.host.current_image().await;
        image.ok_or_else(|| Error::Unavailable("there is no active controller".to_owned()))
    }

    async fn segment_ids(&self, id: PartitionId) -> Result<HashSet<Uuid>> {
        let index = self.current_index(id).await?;
        let collect = move || {
            let mut ids = HashSet::new();
            index.scan(id, 0, |segment| {
                ids.insert(segment.id);
                ControlFlow::Continue(())
            })?;
            Ok(ids)
        };
        self.blocking(collect).await
    }
}

fn has_tiered(image: &ClusterImage, id: PartitionId) -> bool {
    image.topic_by_id(id.topic_id).is_some_and(|topic| is_tiered(image, topic))
}

/// Whether `end` applies to this segment. In restored metadata, tiering may be off although later segments exist.
fn ends(end: TieringEnd, segment: &RemoteSegment) -> bool {
    match end {
        TieringEnd::Deleted => true,
        TieringEnd::Disabled(time) => segment.event_timestamp_ms <= time,
    }
}
