//! The deletion of remote data that no log refers to.
//!
//! The segments of a topic that is deleted, or no longer tiered, are deleted by the leader of their metadata partition. That needs no
//! replica of the topic, so it does not matter which brokers were down at the time.

use std::{collections::HashSet, ops::ControlFlow, sync::Arc};

use replication::{
    cluster::ClusterImage, controller::restore::keeps_remote_segments, partition::Partition,
    partitions::is_tiered,
};
use tiered::{
    index::{Index, Summary},
    metadata::TOPIC,
    segment::{PartitionId, Segment, State},
};
use tracing::info;
use uuid::Uuid;

use super::{Error, Task, Tiering, copied_end, deleting::BATCH_MAX, id_of, lineage_of, stop_if};

const LOG: &str = "sordini::broker::tiering::sweeping";

impl Tiering {
    /// Brings the index up to date, and deletes abandoned segments.
    pub(super) async fn sweep(self) {
        let abandoned = self.abandoned().await;
        let abandoned = abandoned
            .inspect_err(|err| self.report("read the metadata of remote segments", TOPIC, 0, err));
        // The deletion can take hours, and the index must stay up to date meanwhile.
        self.spawn(Task::DeleteAbandoned, |tiering| {
            tiering.delete_all(abandoned.unwrap_or_default())
        });
    }

    async fn delete_all(self, abandoned: Vec<Summary>) {
        for summary in abandoned {
            if let Err(err) = self.delete_abandoned(&summary).await {
                let action =
                    "delete the remote segments of a topic that is deleted or no longer tiered";
                self.report(action, &summary.topic, summary.partition.index, &err);
            }
        }
    }

    /// Deletes a partition's objects that have no metadata. A former leader may have uploaded them after their segment was deleted.
    pub(super) async fn sweep_objects(self, partition: Arc<Partition>) {
        let swept = self.delete_unknown_of(&partition).await;
        self.check("delete objects without metadata", &partition, swept);
    }

    async fn delete_unknown_of(&self, partition: &Partition) -> Result<(), Error> {
        let (id, log) = (id_of(partition), partition.log());
        let index = self.current_index(id).await?;
        let copied = self.blocking(move || {
            let local_start = log.local_start_offset();
            let end = copied_end(&index, id, &lineage_of(&log), log.start_offset())?;
            // After a loss of metadata, unknown objects may be the only copy of their records.
            Ok((local_start <= end).then_some(end))
        });
        match copied.await? {
            Some(end) => self.delete_unknown(&partition.name().topic, id, end).await,
            None => Ok(()),
        }
    }

    async fn abandoned(&self) -> Result<Vec<Summary>, Error> {
        let (index, read) = self.read_all().await?;
        let mut summaries = self.blocking(move || Ok(index.summaries()?)).await?;
        let image = self.host.image();
        let is_led = |at: i32| {
            read.contains(&at)
                && image
                    .partition(TOPIC, at)
                    .is_some_and(|it| it.leader == self.host.node_id())
        };
        summaries.retain(|it| {
            self.is_abandoned(&image, it.partition)
                && self.metadata_partition(it.partition).is_ok_and(is_led)
        });
        Ok(summaries)
    }

    async fn delete_abandoned(&self, summary: &Summary) -> Result<(), Error> {
        let id = summary.partition;
        loop {
            let index = self.current_index(id).await?;
            let mut segments = self.blocking(move || oldest(&index, id)).await?;
            self.start_deletion(id, &segments).await?;
            segments
                .iter_mut()
                .for_each(|it| it.state = State::DeleteStarted);
            let is_last = segments.len() < BATCH_MAX;
            // Do this before the last segments go: as long as one remains, the next sweep repeats the work after a crash.
            if is_last && self.host.image().topic_by_id(id.topic_id).is_none() {
                self.delete_unknown(&summary.topic, id, i64::MAX).await?;
            }
            self.delete(&segments).await?;
            if is_last {
                return Ok(());
            }
        }
    }

    /// Writes DELETE_SEGMENT_STARTED, before tiering can be turned on again and a leader relies on the segments.
    async fn start_deletion(&self, id: PartitionId, segments: &[Segment]) -> Result<(), Error> {
        let new = segments
            .iter()
            .filter(|it| it.state != State::DeleteStarted);
        let new: Vec<Segment> = new.cloned().collect();
        if new.is_empty() {
            return Ok(());
        }
        // Check against the latest image: the segments may belong to a topic that this broker does not know yet.
        match self.is_abandoned(&*self.current_image().await?, id) {
            true => self.record_at_once(id, &new, State::DeleteStarted).await,
            false => Err(Error::Superseded),
        }
    }

    /// Deletes the partition's objects that begin below `end` and have no metadata.
    async fn delete_unknown(&self, topic: &str, id: PartitionId, end: i64) -> Result<(), Error> {
        let known = self.segment_ids(id).await?;
        let is_unknown =
            |start_offset, segment_id| start_offset < end && !known.contains(&segment_id);
        let objects = self.remote.bucket.list(topic, id, is_unknown).await?;
        if objects.is_empty() {
            return Ok(());
        }
        // A copy is recorded before its objects exist, so metadata that is read after the listing covers all objects in use. It must come
        // from the current leader of the metadata partition.
        self.current_image().await?;
        let known = self.segment_ids(id).await?;
        for object in objects.iter().filter(|it| !known.contains(&it.segment_id)) {
            self.remote.bucket.delete_object(object).await?;
            info!(target: LOG, %object, "deleted an object without metadata");
        }
        Ok(())
    }

    fn is_abandoned(&self, image: &ClusterImage, id: PartitionId) -> bool {
        // The configuration lags the image by a moment, and a recovery changes the setting in the same image that lacks the topics.
        let is_kept =
            keeps_remote_segments(image) || self.host.config().keeps_abandoned_remote_segments();
        let topic = image.topic_by_id(id.topic_id);
        !is_kept && topic.is_none_or(|topic| !is_tiered(image, topic))
    }

    async fn current_image(&self) -> Result<Arc<ClusterImage>, Error> {
        let image = self.host.current_image().await;
        image.ok_or_else(|| Error::Unavailable("there is no active controller".to_owned()))
    }

    async fn segment_ids(&self, id: PartitionId) -> Result<HashSet<Uuid>, Error> {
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

fn oldest(index: &Index, id: PartitionId) -> Result<Vec<Segment>, Error> {
    let mut segments = Vec::new();
    index.scan(id, 0, |segment| {
        segments.push(segment);
        stop_if(segments.len() == BATCH_MAX)
    })?;
    Ok(segments)
}
