//! One read of records below the local log start offset.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use network::clock;
use protocol::{
    batch::{Batch, BatchHeader},
    error::ErrorCode,
};
use replication::partition::{FetchIsolation, Partition, ReadSource};
use storage::aborted::AbortedTxn;
use tiered::{
    index::RemoteIndex,
    lineage::Lineage,
    segment::{PartitionId, RemoteSegment},
};

use super::{Error, RemoteRead, Result, Tiering, id_of, lineage_of, stats::RemoteCall, stop_if};

/// The size limit of a read, unless the first batch is larger. It bounds the memory of pending reads.
const READ_MAX_BYTES: usize = 1 << 20;

/// The most segments with aborted transactions that one scan of the index returns.
const PAGE: usize = 64;

/// Batches from remote storage.
#[derive(Debug, Clone, Default)]
pub struct RemoteRecords {
    pub bytes: Bytes,
    /// The aborted transactions that overlap these batches. They are set only for `read_committed`.
    pub aborted: Vec<AbortedTxn>,
}

impl RemoteRecords {
    /// Keeps the whole batches that fit into `max_bytes`, and with `min_one` the first in any case. Returns the offset after them, or
    /// `None` if there are none.
    pub fn truncate(&mut self, max_bytes: usize, min_one: bool) -> Option<i64> {
        let mut size = 0;
        let mut next_offset = None;
        while let Ok(header) = BatchHeader::parse(&self.bytes[size..])
            && size + header.size <= self.bytes.len()
            && (size + header.size <= max_bytes || (min_one && size == 0))
        {
            size += header.size;
            next_offset = Some(header.next_offset());
        }
        self.bytes.truncate(size);
        next_offset
    }
}

impl Tiering {
    /// Reads within the limits for readers and the fetch quota, and logs a failure.
    pub async fn read(
        &self,
        partition: &Arc<Partition>,
        wanted: RemoteRead,
    ) -> Result<RemoteRecords> {
        let limits = &self.remote.limits;
        let _reader = limits.readers.enter(|| self.setting(|it| it.reader_threads)).await;
        let read = self.read_remote(partition, wanted).await;
        if wanted.offset < partition.log().start_offset() {
            // Retention has deleted the offset meanwhile, so a missing object does not mean damage.
            return Err(Error::NoSegment(wanted.offset));
        }
        let size = read.as_ref().map(|it| it.bytes.len() as u64);
        self.remote.stats.count(&partition.name().topic, RemoteCall::Fetch, size);
        match size {
            Ok(size) => {
                limits
                    .fetch_quota
                    .charge(size, || self.setting(|it| it.fetch_quota.bytes_per_second))
                    .await
            }
            Err(err) => self.report(
                "read from remote storage",
                &partition.name().topic,
                partition.name().index,
                err,
            ),
        }
        read
    }

    async fn read_remote(
        &self,
        partition: &Arc<Partition>,
        wanted: RemoteRead,
    ) -> Result<RemoteRecords> {
        let max_bytes = wanted.max_bytes.min(READ_MAX_BYTES);
        let end = partition.readable_end_offset(wanted.isolation, clock::now())?;
        let mut offset = wanted.offset;
        while offset < end.min(partition.log().local_start_offset()) {
            let (segment, shared_end) = self.segment_at(partition, offset).await?;
            let bytes =
                self.remote.bucket.read(&segment, offset, end.min(shared_end), max_bytes).await?;
            let mut records = RemoteRecords { bytes, aborted: Vec::new() };
            let Some(next_offset) = records.truncate(usize::MAX, true) else {
                // Compaction has left no record from here to the segment's end.
                offset = shared_end;
                continue;
            };
            if wanted.isolation == FetchIsolation::ReadCommitted {
                records.aborted = self.aborted(partition, segment, offset, next_offset).await?;
            }
            return Ok(records);
        }
        let partition = Arc::clone(partition);
        let read_local = move || {
            let reader = (wanted.isolation, ReadSource::AnyReplica);
            let read = partition.read(offset, max_bytes, true, reader, clock::now())?;
            let bytes = read.slice.map(|slice| slice.read()).transpose()?;
            Ok(RemoteRecords {
                bytes: bytes.unwrap_or_default(),
                aborted: read.aborted.unwrap_or_default(),
            })
        };
        self.blocking(read_local).await
    }

    /// Reads the remote copy of local batches, for a repair. Fails with CORRUPT_MESSAGE if there is no intact copy.
    pub async fn read_copy(
        &self,
        partition: &Partition,
        offset: i64,
    ) -> Result<Vec<Batch>, ErrorCode> {
        let read = async {
            let (segment, end) = self.segment_at(partition, offset).await?;
            Ok(self.remote.bucket.read(&segment, offset, end, READ_MAX_BYTES).await?)
        };
        match read.await {
            Ok(bytes) => Batch::whole(bytes).or(Err(ErrorCode::CorruptMessage)),
            Err(Error::NoSegment(_) | Error::Damaged(_)) => Err(ErrorCode::CorruptMessage),
            Err(_) => Err(ErrorCode::KafkaStorageError),
        }
    }

    /// Finds a segment that holds this log's record at `offset`. Also returns the offset up to which the segment matches the log's lineage.
    async fn segment_at(&self, partition: &Partition, offset: i64) -> Result<(RemoteSegment, i64)> {
        let id = id_of(partition);
        let lineage = self.lineage_from(partition, offset).await?;
        let find = |index: Arc<RemoteIndex>| {
            let lineage = Arc::clone(&lineage);
            self.blocking(move || {
                let mut found = None;
                index.scan(id, offset, |segment| {
                    let shared = lineage.shared(&segment);
                    found = shared.contains(&offset).then_some((segment, shared.end));
                    stop_if(found.is_some())
                })?;
                Ok(found)
            })
        };
        match find(self.loaded_index(id).await?).await? {
            Some(found) => Ok(found),
            None => find(self.current_index(id).await?).await?.ok_or(Error::NoSegment(offset)),
        }
    }

    /// Returns the aborted transactions with records in `from..to`, which lie in `first`.
    ///
    /// Their markers may be in any later segment. The search ends at the first marker after which no such transaction was open.
    async fn aborted(
        &self,
        partition: &Partition,
        first: RemoteSegment,
        from: i64,
        to: i64,
    ) -> Result<Vec<AbortedTxn>> {
        // Search the local log first. A segment that is deleted locally meanwhile is in the remote index by then.
        let log = partition.log();
        let local = self.blocking(move || {
            Ok((log.aborted(from, to, clock::now())?, log.local_start_offset(), lineage_of(&log)))
        });
        let (mut found, local_start, lineage) = local.await?;
        let id = first.partition;
        let lineage = Arc::new(lineage);
        let mut searched = lineage.shared(&first).end;
        let mut segments = Vec::from_iter(Some(first).filter(|it| !it.txn_index_empty));
        'search: loop {
            for segment in &segments {
                let shared_end = lineage.shared(segment).end;
                let entries = self.remote.bucket.aborted(segment).await?;
                let entries = &entries[entries.partition_point(|it| it.last_offset < from)..];
                for entry in entries.iter().take_while(|it| it.last_offset < shared_end) {
                    found.extend(Some(entry).filter(|it| it.first_offset < to));
                    if to <= entry.last_stable_offset {
                        break 'search;
                    }
                }
                searched = searched.max(shared_end);
            }
            let index = self.loaded_index(id).await?;
            let lineage = Arc::clone(&lineage);
            segments = self
                .blocking(move || with_aborted(&index, id, &lineage, searched..local_start))
                .await?;
            if segments.is_empty() {
                break;
            }
        }
        // Segments may overlap, so a transaction can be found twice.
        found.sort_unstable_by_key(|it| it.last_offset);
        found.dedup();
        Ok(found)
    }
}

/// Returns the next segments in which aborted transactions of these offsets may end, by ascending start.
fn with_aborted(
    index: &RemoteIndex,
    id: PartitionId,
    lineage: &Lineage,
    offsets: Range<i64>,
) -> Result<Vec<RemoteSegment>> {
    let mut segments = Vec::new();
    index.scan_with_aborted(id, offsets.start, |segment| {
        let shared = lineage.shared(&segment);
        if shared.start.max(offsets.start) < shared.end.min(offsets.end) {
            segments.push(segment);
        }
        stop_if(segments.len() == PAGE)
    })?;
    segments.sort_by_key(|it| it.start_offset);
    Ok(segments)
}
