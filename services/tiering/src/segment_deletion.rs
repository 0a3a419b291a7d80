//! The deletion of remote segments: DELETE_SEGMENT_STARTED, the objects, DELETE_SEGMENT_FINISHED.

use tiered::segment::{RemoteSegment, SegmentState};
use tracing::info;

use super::{Error, Result, Tiering, stats::RemoteCall};

/// The most segments whose state changes go into one record batch.
pub(super) const BATCH_MAX: usize = 100;

impl Tiering {
    /// Deletes at most [`BATCH_MAX`] segments of one partition, in their order.
    pub(super) async fn delete(&self, segments: &[RemoteSegment]) -> Result<()> {
        if segments.is_empty() {
            return Ok(());
        }
        let expirers = &self.remote.limits.expirers;
        let _expirer = expirers.enter(|| self.setting(|it| it.expiration_threads)).await;
        let new = segments.iter().filter(|it| it.state != SegmentState::DeleteStarted);
        self.record(&new.cloned().collect::<Vec<_>>(), SegmentState::DeleteStarted).await?;

        let mut count = 0;
        let deleting = async {
            for segment in segments {
                self.delete_objects(segment).await?;
                count += 1;
            }
            Ok(())
        };
        let deleted = deleting.await;
        self.record(&segments[..count], SegmentState::DeleteFinished).await?;
        deleted
    }

    async fn delete_objects(&self, segment: &RemoteSegment) -> Result<()> {
        let deleted = self.remote.bucket.delete(segment).await.map_err(Error::from);
        self.remote.stats.count(&segment.topic, RemoteCall::Delete, deleted.as_ref().map(|()| 0));
        deleted?;
        info!(
            partition = %format_args!("{}-{}", segment.topic, segment.partition.index),
            base_offset = segment.start_offset,
            end_offset = segment.end_offset,
            "deleted a remote segment"
        );
        Ok(())
    }
}
