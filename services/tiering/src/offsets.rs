//! Offset lookups that need remote storage: by timestamp, and the first offset that is not copied.

use std::ops::Range;

use host::request::Error as RequestError;
use network::task;
use replication::partition::{self, Partition};
use storage::log::TimestampOffset;
use tiered::{
    index::RemoteIndex,
    lineage::Lineage,
    segment::{PartitionId, RemoteSegment},
};

use super::{Error, Result, Tiering, copied_end, id_of, lineage_of, stop_if};

/// Finds the first record, remote or local, whose timestamp is at least `timestamp` (ms since the epoch).
pub async fn offset_for_timestamp(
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
        tiering.report("look up a time in remote storage", &name.topic, name.index, err)
    });
    Ok(remote?.or(local))
}

impl Tiering {
    /// Returns the first offset that is not copied, or `None` if no record at or after the log start offset has been copied.
    pub async fn first_uncopied(&self, partition: &Partition) -> Result<Option<i64>> {
        let id = id_of(partition);
        let log = partition.log();
        let index = self.current_index(id).await?;
        let find = move || {
            let end = copied_end(&index, id, &lineage_of(&log), log.local_start_offset())?;
            let has_expired = index.summary(id)?.is_some_and(|it| 0 < end && it.deleted_end == end);
            Ok((log.start_offset() < end || has_expired).then_some(end))
        };
        self.blocking(find).await
    }

    /// Finds the first record below `local_start` whose timestamp is at least `timestamp`. Fails if an offset before that record has no
    /// remote segment, because the missing records may have a match.
    async fn search(
        &self,
        partition: &Partition,
        timestamp: i64,
        local_start: i64,
    ) -> Result<Option<TimestampOffset>> {
        let id = id_of(partition);
        let log = partition.log();
        let mut from = log.start_offset();
        let mut is_at_gap = false;
        while from < local_start {
            let lineage = self.lineage_from(partition, from).await?;
            let index = if is_at_gap {
                self.current_index(id).await?
            } else {
                self.loaded_index(id).await?
            };
            let scan = move || next_candidate(&index, id, &lineage, timestamp, from..local_start);
            let (mut next, candidate) = self.blocking(scan).await?;
            if let Some((segment, end)) = candidate {
                let readers = &self.remote.limits.readers;
                let _reader = readers.enter(|| self.setting(|it| it.reader_threads)).await;
                let bucket = &self.remote.bucket;
                // The segment may have no match, because its newest record may lie below the start offset.
                if let Some(found) = bucket.find_timestamp(&segment, timestamp, next..end).await? {
                    return Ok(Some(found));
                }
                next = end;
            }
            // Retention may have deleted segments meanwhile.
            next = next.max(log.start_offset());
            if next == from && is_at_gap {
                return match log.settings().tiering {
                    // Clients retry this error, and the metadata may be rebuilt.
                    Some(_) => Err(Error::Unavailable(Error::NoSegment(from).to_string())),
                    None => Ok(None),
                };
            }
            (from, is_at_gap) = (next, next == from);
        }
        Ok(None)
    }
}

/// Skips the unbroken chain of segments that begins at the start of `offsets` and is older than `timestamp`, and returns its end. If a
/// segment continues it within `offsets`, also returns that segment and the end of its part of them. Blocks.
fn next_candidate(
    index: &RemoteIndex,
    id: PartitionId,
    lineage: &Lineage,
    timestamp: i64,
    offsets: Range<i64>,
) -> Result<(i64, Option<(RemoteSegment, i64)>)> {
    let mut next = offsets.start;
    let mut candidate = None;
    index.scan(id, next, |segment| {
        let shared = lineage.shared(&segment);
        if shared.contains(&next) {
            if timestamp <= segment.max_timestamp_ms {
                candidate = Some((segment, shared.end.min(offsets.end)))
            } else {
                next = shared.end
            }
        }
        stop_if(candidate.is_some() || offsets.end <= next)
    })?;
    Ok((next, candidate))
}
