//! The copy of one segment: COPY_SEGMENT_STARTED, the upload, COPY_SEGMENT_FINISHED.
//!
//! The first record is written before any object, so that every object has metadata. A copy that fails before its
//! COPY_SEGMENT_FINISHED is sent gets DELETE_SEGMENT_STARTED, and the next round deletes it. One whose outcome is unknown is left to
//! [`tiered::deletion`].

use std::{slice, sync::Arc};

use network::clock;
use replication::partition::Partition;
use storage::log::{LocalSegment, SegmentFiles};
use tiered::{
    bucket::{self, IndexFiles, SegmentUpload},
    lineage::Lineage,
    segment::{RemoteSegment, SegmentState},
};
use tracing::info;
use uuid::Uuid;

use super::{Error, Result, Tiering, id_of, stats::RemoteCall};

impl Tiering {
    /// Copies a sealed segment of a partition that this broker leads in `leader_epoch`.
    pub(super) async fn copy(
        &self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        lineage: &Lineage,
        local: &LocalSegment,
    ) -> Result<()> {
        let limits = &self.remote.limits;
        let _copier = limits.copiers.enter(|| self.setting(|it| it.copier_threads)).await;
        let rate = || self.setting(|it| it.copy_quota.bytes_per_second);
        limits.copy_quota.charge(local.size_bytes, rate).await;

        let copied = self.upload(partition, leader_epoch, lineage, *local).await;
        let size = copied.as_ref().map(|()| local.size_bytes);
        self.remote.stats.count(&partition.name().topic, RemoteCall::Copy, size);
        copied
    }

    async fn upload(
        &self,
        partition: &Arc<Partition>,
        leader_epoch: i32,
        lineage: &Lineage,
        local: LocalSegment,
    ) -> Result<()> {
        let check_wanted = || {
            partition.check_epoch(leader_epoch)?;
            let tiering = partition.log().settings().tiering;
            tiering.filter(|it| !it.copy_disable).map(drop).ok_or(Error::Superseded)
        };
        check_wanted()?;
        let log = partition.log();
        let files = self.blocking(move || Ok(log.segment_files(&local, clock::now())?)).await?;
        let segment = RemoteSegment {
            partition: id_of(partition),
            topic: partition.name().topic.to_string(),
            id: Uuid::new_v4(),
            start_offset: local.base_offset,
            end_offset: local.next_offset - 1,
            broker_id: self.host.node_id(),
            max_timestamp_ms: local.largest_timestamp,
            event_timestamp_ms: clock::now(),
            epochs: lineage.epochs_of(local.base_offset..local.next_offset),
            size_bytes: local.size_bytes,
            custom_metadata: None,
            txn_index_empty: files.txn_index.is_none(),
            state: SegmentState::CopyStarted,
        };
        if segment.epochs.is_empty() {
            let why = format!(
                "the segment at offset {} is older than the log's first leader epoch",
                local.base_offset
            );
            return Err(Error::Unavailable(why));
        }
        self.record_start(&segment).await?;
        let uploaded = match self.remote.bucket.upload_checked(&segment, upload_of(&files)).await {
            Err(bucket::Error::Damaged(damage)) => {
                self.upload_from_follower(partition, &segment, upload_of(&files), &damage).await
            }
            uploaded => uploaded.map_err(Error::from),
        };
        // If this broker has become a follower, it may have truncated the file during the upload.
        if let Err(err) = check_wanted().and(uploaded) {
            self.check("delete a failed copy", partition, self.abandon(&segment).await);
            return Err(err);
        }
        self.record(slice::from_ref(&segment), SegmentState::CopyFinished).await?;
        // Replicas may have relied on the copy by now, so only the broker that has recorded its deletion deletes it.
        if self.state_of(&segment).await? != Some(SegmentState::CopyFinished) {
            return Err(Error::Superseded);
        }
        info!(
            partition = %partition.name(),
            base_offset = segment.start_offset,
            end_offset = segment.end_offset,
            bytes = segment.size_bytes,
            "copied a segment to remote storage"
        );
        Ok(())
    }

    /// Begins the deletion of a copy for which this process has sent no COPY_SEGMENT_FINISHED.
    async fn abandon(&self, segment: &RemoteSegment) -> Result<()> {
        match self.state_of(segment).await? {
            Some(SegmentState::CopyStarted) => {
                self.record(slice::from_ref(segment), SegmentState::DeleteStarted).await
            }
            // Another broker deletes the segment, and misses the objects that have arrived later.
            None | Some(SegmentState::DeleteStarted) => {
                Ok(self.remote.bucket.delete(segment).await?)
            }
            Some(SegmentState::CopyFinished | SegmentState::DeleteFinished) => Ok(()),
        }
    }
}

fn upload_of(files: &SegmentFiles) -> SegmentUpload {
    SegmentUpload {
        log: Arc::clone(&files.log),
        indexes: IndexFiles {
            offset_index: files.offset_index.clone(),
            time_index: files.time_index.clone(),
            txn_index: files.txn_index.clone(),
            producer_snapshot: files.state.producer_snapshot.clone(),
            leader_epochs: files.state.leader_epochs.clone(),
        },
    }
}
