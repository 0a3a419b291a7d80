//! Local retention: leaders and followers delete copied segments from their disks.
//!
//! A copy counts only after this broker has found it in its own store, which may not be the leader's, with the batch that the log has at
//! its end. Each pass looks for the new copies,
//! so that they can still leave the disk when the bucket is away.

use std::{collections::HashSet, ops::ControlFlow, sync::Arc};

use network::clock;
use replication::partition::Partition;
use tiered::{
    history,
    index::RemoteIndex,
    segment::{RemoteSegment, SegmentState},
};

use super::{Error, Result, Tiering, TieringTask, batch_at, copied_end, id_of, lineage_of};

impl Tiering {
    /// Applies local retention every `log.retention.check.interval.ms`. Never returns.
    pub(super) async fn retain_locally(self) {
        let interval = self.host.fixed_config().log_retention_check_interval;
        loop {
            tokio::time::sleep(interval).await;
            let mut tiered = self.host.partitions().all();
            tiered.retain(|it| it.log().settings().tiering.is_some());
            let ids: HashSet<_> = tiered.iter().map(|it| id_of(it)).collect();
            self.remote.found_ends.lock().retain(|id, _| ids.contains(id));
            for partition in tiered {
                self.spawn(TieringTask::Retain(id_of(&partition)), |tiering| async move {
                    let retained = tiering.retain(&partition).await;
                    tiering.check("apply local retention", &partition, retained);
                });
            }
        }
    }

    /// Advances the offset below which the partition's copies were found in the bucket.
    async fn find_copies(&self, index: Arc<RemoteIndex>, partition: &Partition) -> Result<()> {
        let id = id_of(partition);
        let log = partition.log();
        let mut end = self.found_end(partition).max(log.local_start_offset());
        let chain = move || {
            let lineage = lineage_of(&log);
            let mut copies = Vec::new();
            index.scan(id, end, |segment| {
                let extended = lineage.extend(end, &segment);
                copies.extend((end < extended).then_some(segment));
                end = extended;
                ControlFlow::Continue(())
            })?;
            Ok(copies)
        };
        for copy in self.blocking(chain).await? {
            if !self.remote.bucket.has_manifest(&copy).await? {
                return Err(self.why_missing(&copy).await?);
            }
            self.check_origin(&copy, partition).await?;
            self.remote.found_ends.lock().insert(id, copy.next_offset());
        }
        Ok(())
    }

    /// Checks that the copy has this log's records. After a restore from a backup, a segment of the lost records can have the same offsets
    /// and leader epochs as this log.
    async fn check_origin(&self, copy: &RemoteSegment, partition: &Partition) -> Result<()> {
        if copy.broker_id == self.host.node_id() && self.remote.opened_at <= copy.event_timestamp_ms
        {
            return Ok(());
        }
        let log = partition.log();
        let offset = copy.end_offset;
        let theirs = self.remote.bucket.batch_at(copy, offset).await?;
        let own = self.blocking(move || Ok(batch_at(&log, offset))).await?;
        match history::is_same_batch(own, theirs) {
            Some(false) => Err(Error::Damaged(format!(
                "the remote segment at offset {} has other records than the log. `sordini tiered verify` names its history",
                copy.start_offset
            ))),
            _ => Ok(()),
        }
    }

    async fn why_missing(&self, copy: &RemoteSegment) -> Result<Error> {
        if self.state_of(copy).await? != Some(SegmentState::CopyFinished) {
            return Ok(Error::Superseded);
        }
        Ok(Error::Damaged(format!(
            "this broker's store lacks the segment at offset {} that broker {} has copied. All brokers need the same rsm.config.storage.* \
             and rsm.config.key.prefix, and nothing else may delete objects",
            copy.start_offset, copy.broker_id
        )))
    }

    async fn retain(&self, partition: &Arc<Partition>) -> Result<usize> {
        let id = id_of(partition);
        let mut index = self.current_index(id).await?;
        let found = self.find_copies(Arc::clone(&index), partition).await;
        self.check("find the copy of a local segment, which stays on the disk", partition, found);
        if self.host.image().tiering_end(id.topic_id).is_some() {
            // The deletion of a copy may have been written while the topic was not tiered, and not be committed yet.
            index = self.settled_index(id).await?;
        }
        let found_end = self.found_end(partition);
        let partition = Arc::clone(partition);
        let retain = move || {
            let log = partition.log();
            let end = copied_end(&index, id, &lineage_of(&log), log.local_start_offset())?;
            Ok(partition.apply_tiered_retention(end.min(found_end), clock::now())?)
        };
        self.blocking(retain).await
    }

    fn found_end(&self, partition: &Partition) -> i64 {
        self.remote.found_ends.lock().get(&id_of(partition)).copied().unwrap_or(0)
    }
}
