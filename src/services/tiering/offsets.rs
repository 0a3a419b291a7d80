//! Offset lookups that need remote storage: by timestamp, and the first offset that is not copied.

use network::task;
use replication::partition::{self, Partition};
use storage::log::TimestampOffset;

use super::{Error, Tiering, copied_end, id_of, lineage_of, stop_if};
use crate::request::Error as RequestError;

/// Finds the first record, remote or local, whose timestamp is at least `timestamp` (ms since the epoch).
pub(crate) async fn offset_for_timestamp(
    tiering: Option<&Tiering>,
    partition: &Partition,
    timestamp: i64,
) -> Result<Option<TimestampOffset>, RequestError> {
    let log = partition.log();
    // Search the local log first. A segment that is deleted locally meanwhile is in the remote index by then.
    let local = task::spawn_blocking(move || {
        let found = log.offset_for_timestamp(timestamp);
        found.map(|found| (found, log.local_start_offset()))
    });
    let local = local.await.map_err(|_| RequestError::ShuttingDown)?;
    let (local, local_start) = local.map_err(partition::Error::Storage)?;
    let Some(tiering) = tiering else {
        return Ok(local);
    };
    let remote = tiering.search(partition, timestamp, local_start).await;
    let name = partition.name();
    let remote = remote.inspect_err(|err| {
        tiering.report(
            "look up a time in remote storage",
            &name.topic,
            name.index,
            err,
        )
    });
    Ok(remote?.or(local))
}

impl Tiering {
    /// The first offset that is not copied. `None` if no record at or after the log start offset has been copied.
    pub(crate) async fn first_uncopied(&self, partition: &Partition) -> Result<Option<i64>, Error> {
        let (id, log) = (id_of(partition), partition.log());
        let index = self.current_index(id).await?;
        let find = move || {
            let end = copied_end(&index, id, &lineage_of(&log), log.local_start_offset())?;
            let has_expired = index
                .summary(id)?
                .is_some_and(|it| 0 < end && it.deleted_end == end);
            Ok((log.start_offset() < end || has_expired).then_some(end))
        };
        self.blocking(find).await
    }

    /// Finds the first record below `local_start` whose timestamp is at least `timestamp`.
    async fn search(
        &self,
        partition: &Partition,
        timestamp: i64,
        local_start: i64,
    ) -> Result<Option<TimestampOffset>, Error> {
        let (id, log) = (id_of(partition), partition.log());
        let mut from = log.start_offset();
        while from < local_start {
            let lineage = self.lineage_from(partition, from).await?;
            let index = self.loaded_index(id).await?;
            let next = self.blocking(move || {
                let mut next = None;
                index.scan(id, from, |segment| {
                    let shared = lineage.shared(&segment);
                    let offsets = shared.start.max(from)..shared.end.min(local_start);
                    next = (timestamp <= segment.max_timestamp_ms && !offsets.is_empty())
                        .then_some((segment, offsets));
                    stop_if(next.is_some())
                })?;
                Ok(next)
            });
            let Some((segment, offsets)) = next.await? else {
                break;
            };
            from = offsets.end;
            let readers = &self.remote.limits.readers;
            let _reader = readers.enter(|| self.setting(|it| it.reader_threads)).await;
            // The segment may have no match, because its newest record may lie below the start offset.
            if let Some(found) = self
                .remote
                .bucket
                .find_timestamp(&segment, timestamp, offsets)
                .await?
            {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }
}
