//! The index of remote segments: a cache of `__remote_log_metadata` on disk.
//!
//! The offset up to which a metadata partition has been read is written together with the rows, and there is no write-ahead
//! log. After a crash the index is therefore as it was at an earlier offset, and the caller reads on from there.
//!
//! While no disk can hold the index, the caller may keep it [in memory](RemoteIndex::in_memory).
//!
//! All calls block.

#[cfg(feature = "stores")]
mod rocks;
mod rows;
#[cfg(test)]
mod tests;

use std::{
    fmt, mem,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::{Mutex, RwLock};
use protocol::batch::Batch;
use tracing::warn;
use uuid::Uuid;

use self::rows::{PendingRows, RowStore, SegmentTable};
use crate::segment::{PartitionId, RemoteSegment};

/// The most segments that [`RemoteIndex::unfinished`] returns.
const UNFINISHED_MAX: usize = 1_000;

/// The most bytes that a batch may decompress to. Brokers write batches of about 200 bytes.
const DECOMPRESSED_MAX: usize = 64 << 20;

/// The bytes of records after which [`RemoteIndex::apply`] writes, so that its memory does not grow with its input.
const PENDING_MAX: usize = 1 << 20;

/// This many skipped records are logged. After them, only those whose number is a power of two are.
const WARNINGS_MAX: u64 = 10;

/// The free space that [`RemoteIndex::fits_into`] requires beyond what a store needs.
#[cfg(feature = "stores")]
const SPARE_BYTES: u64 = 16 << 20;

type Result<T, E = Error> = std::result::Result<T, E>;

/// The remote segments of all partitions that the applied records name.
#[derive(derive_more::Debug)]
#[debug("Index {{ dir: {dir:?}, .. }}")]
pub struct RemoteIndex {
    dir: PathBuf,
    /// Only [`RemoteIndex::rebuild`] and [`RemoteIndex::close`] take the write lock.
    slot: RwLock<StoreSlot>,
    /// The number of records that were skipped. The lock also lets only one call at a time change rows.
    skipped_count: Mutex<u64>,
    is_damaged: AtomicBool,
    is_in_memory: bool,
}

enum StoreSlot {
    #[cfg_attr(not(feature = "stores"), allow(dead_code, reason = "no store can be opened"))]
    Open(Box<dyn RowStore>),
    /// A rebuild has removed the old files and then failed. The rebuild may be tried again.
    Removed,
    /// The index is closed, and its directory may belong to another [`RemoteIndex`] now.
    Closed,
}

/// The totals of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteSummary {
    pub partition: PartitionId,
    pub topic: String,
    /// The size of the segments in the state `CopyFinished`, of any lineage.
    pub finished_bytes: u64,
    pub finished_count: u64,
    /// The number of segments in any state.
    pub count: u64,
    /// The highest `end_offset + 1` of a finished segment whose deletion has begun; 0 if there is none.
    pub deleted_end: i64,
}

/// The index cannot be read or written. [`RemoteIndex::is_damaged`] says whether it needs a rebuild.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the index of remote segments failed: {0}")]
pub struct Error(String);

impl RemoteIndex {
    /// Opens or creates the index in `dir`, which holds nothing else. An index that cannot be opened, or has another format,
    /// is replaced by an empty one.
    ///
    /// # Errors
    /// If the index is open already, if its disk is full or failing, or in a build without tiered storage.
    pub fn open(dir: &Path) -> Result<RemoteIndex> {
        // The files are kept, because they can be used again when the disk has room.
        #[cfg(feature = "stores")]
        rocks::check_disk(dir, 0)?;
        #[cfg(feature = "stores")]
        match rocks::open(dir) {
            Ok(store) => Ok(RemoteIndex::new(dir, store)),
            Err(err) if rocks::is_in_use(&err) => Err(err),
            Err(err) => {
                warn!(dir = %dir.display(), %err, "cannot open the index of remote segments: it is built again from the metadata topic");
                RemoteIndex::create(dir)
            }
        }
        #[cfg(not(feature = "stores"))]
        RemoteIndex::create(dir)
    }

    /// Creates an empty index of bounded size that uses no disk. [`RemoteIndex::rebuild`] tries `dir` again.
    pub fn in_memory(dir: &Path) -> Result<RemoteIndex> {
        #[cfg(feature = "stores")]
        return Ok(RemoteIndex {
            is_in_memory: true,
            ..RemoteIndex::new(dir, rocks::in_memory()?)
        });
        #[cfg(not(feature = "stores"))]
        RemoteIndex::create(dir)
    }

    pub fn is_in_memory(&self) -> bool {
        self.is_in_memory
    }

    /// Whether the disk of `dir` can hold these rows with room to spare, so that an index there would not fail again at once.
    #[cfg_attr(not(feature = "stores"), allow(unused_variables, reason = "no store can be opened"))]
    pub fn fits_into(&self, dir: &Path) -> bool {
        #[cfg(feature = "stores")]
        return self
            .with(|store| Ok(store.size_bytes()))
            .is_ok_and(|size| rocks::check_disk(dir, 2 * size + SPARE_BYTES).is_ok());
        #[cfg(not(feature = "stores"))]
        false
    }

    /// Whether a call has met corruption or an IO error, or [`RemoteIndex::rebuild`] was called.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Replaces the index by an empty one in the same place. It waits for calls that are running, so a visitor must not call it.
    ///
    /// Every later call on `self` fails, so that no caller takes the empty index for complete. Only a rebuild that has failed
    /// may be tried again.
    pub fn rebuild(&self) -> Result<RemoteIndex> {
        self.is_damaged.store(true, Ordering::Relaxed);
        let mut slot = self.slot.write();
        if matches!(*slot, StoreSlot::Closed) {
            return Err(closed());
        }
        // This closes the files before they are removed.
        *slot = StoreSlot::Removed;
        let index = RemoteIndex::create(&self.dir)?;
        *slot = StoreSlot::Closed;
        Ok(index)
    }

    /// Returns the offset from which a partition of the metadata topic is to be read, or 0 if nothing of it has been applied.
    ///
    /// # Errors
    /// If the index cannot be read, or was built from a topic with another id. It then needs a rebuild.
    pub fn next_offset(&self, metadata_topic_id: Uuid, metadata_partition: i32) -> Result<i64> {
        let source = PartitionId { topic_id: metadata_topic_id, index: metadata_partition };
        self.with(|store| rows::next_offset(&*store.snapshot(), source))
    }

    /// Applies committed batches of a metadata partition, in their order. Records below [`RemoteIndex::next_offset`] and control
    /// batches are ignored. Records that cannot be decoded, or whose change is not allowed, are logged and skipped.
    pub fn apply(
        &self,
        metadata_topic_id: Uuid,
        metadata_partition: i32,
        batches: &[Batch],
    ) -> Result<()> {
        let source = PartitionId { topic_id: metadata_topic_id, index: metadata_partition };
        let mut count = self.skipped_count.lock();
        let mut skip = |offset: i64, why: &dyn fmt::Display| {
            *count += 1;
            if *count <= WARNINGS_MAX || count.is_power_of_two() {
                warn!(partition = metadata_partition, offset, %why, count = *count, "a record of remote log metadata is skipped");
            }
        };
        self.with(|store| {
            let mut pending = PendingRows::new(store.snapshot(), source)?;
            for batch in batches {
                let header = batch.header();
                if header.last_offset() < pending.next_offset() {
                    continue;
                }
                let records = (!header.is_control()).then(|| batch.records(DECOMPRESSED_MAX));
                let records =
                    records.and_then(|it| it.map_err(|err| skip(header.base_offset, &err)).ok());
                for record in records.into_iter().flatten() {
                    let Ok(record) = record.map_err(|err| skip(header.base_offset, &err)) else {
                        break;
                    };
                    if let Some(value) =
                        record.value.filter(|_| pending.next_offset() <= record.offset)
                    {
                        if let Err(why) = pending.push(value)? {
                            skip(record.offset, &why);
                        }
                        pending.advance(record.offset.saturating_add(1));
                    }
                    if PENDING_MAX <= pending.size_bytes() {
                        store.write(pending.into_writes())?;
                        pending = PendingRows::new(store.snapshot(), source)?;
                    }
                }
                pending.advance(header.next_offset());
            }
            store.write(pending.into_writes())
        })
    }

    /// Visits the segments that end at or after `offset`, by ascending end offset and then id, in all states but
    /// `DeleteFinished`. The visitor sees the index as it was when the scan began.
    pub fn scan(
        &self,
        partition: PartitionId,
        offset: i64,
        mut visit: impl FnMut(RemoteSegment) -> ControlFlow<()>,
    ) -> Result<()> {
        self.scan_table(SegmentTable::Segments, partition, offset, &mut visit)
    }

    /// Returns at most `max` wanted segments, the first that [`RemoteIndex::scan`] visits.
    pub fn segments(
        &self,
        partition: PartitionId,
        offset: i64,
        max: usize,
        is_wanted: impl Fn(&RemoteSegment) -> bool,
    ) -> Result<Vec<RemoteSegment>> {
        let mut segments = Vec::new();
        self.scan(partition, offset, |segment| {
            segments.extend(Some(segment).filter(&is_wanted));
            if segments.len() < max { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        })?;
        Ok(segments)
    }

    /// Works like [`RemoteIndex::scan`], for the segments whose `txn_index_empty` is false. The other segments cost no time.
    pub fn scan_with_aborted(
        &self,
        partition: PartitionId,
        offset: i64,
        mut visit: impl FnMut(RemoteSegment) -> ControlFlow<()>,
    ) -> Result<()> {
        self.scan_table(SegmentTable::WithAborted, partition, offset, &mut visit)
    }

    /// Returns a segment, or `None` if it is unknown or its deletion has finished.
    pub fn segment(&self, partition: PartitionId, id: Uuid) -> Result<Option<RemoteSegment>> {
        self.with(|store| rows::segment(&*store.snapshot(), partition, id))
    }

    /// Returns the first 1,000 segments, by end offset, that are in the state `CopyStarted` or `DeleteStarted`.
    pub fn unfinished(&self, partition: PartitionId) -> Result<Vec<RemoteSegment>> {
        let mut segments = Vec::new();
        self.scan_table(SegmentTable::Unfinished, partition, 0, &mut |segment| {
            segments.push(segment);
            match segments.len() {
                UNFINISHED_MAX => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        })?;
        Ok(segments)
    }

    /// Returns a partition's totals, or `None` if it has never had a segment. The totals stay after the last segment is deleted.
    pub fn summary(&self, partition: PartitionId) -> Result<Option<RemoteSummary>> {
        self.with(|store| rows::summary(&*store.snapshot(), partition))
    }

    /// Returns the totals of all partitions that have a segment.
    pub fn summaries(&self) -> Result<Vec<RemoteSummary>> {
        self.with(|store| rows::summaries(&*store.snapshot()))
    }

    /// Makes all applied records durable. It writes nothing if nothing has changed. Dropping the index does the same.
    pub fn flush(&self) -> Result<()> {
        self.with(|store| store.flush())
    }

    /// Flushes the index and closes its files, also if the flush fails, so that it can be opened again. Every later call fails,
    /// except `close`. It waits for calls that are running, so a visitor must not call it.
    pub fn close(&self) -> Result<()> {
        let mut slot = self.slot.write();
        match mem::replace(&mut *slot, StoreSlot::Closed) {
            StoreSlot::Open(store) => store.flush(),
            StoreSlot::Removed | StoreSlot::Closed => Ok(()),
        }
    }

    #[cfg(any(feature = "stores", test))]
    fn new(dir: &Path, store: Box<dyn RowStore>) -> RemoteIndex {
        RemoteIndex {
            dir: dir.to_owned(),
            slot: RwLock::new(StoreSlot::Open(store)),
            skipped_count: Mutex::new(0),
            is_damaged: AtomicBool::new(false),
            is_in_memory: false,
        }
    }

    #[cfg(feature = "stores")]
    fn create(dir: &Path) -> Result<RemoteIndex> {
        Ok(RemoteIndex::new(dir, rocks::create(dir)?))
    }

    #[cfg(not(feature = "stores"))]
    fn create(_: &Path) -> Result<RemoteIndex> {
        Err(Error("this build lacks the feature `tiered`".to_owned()))
    }

    fn scan_table(
        &self,
        table: SegmentTable,
        partition: PartitionId,
        offset: i64,
        visit: &mut dyn FnMut(RemoteSegment) -> ControlFlow<()>,
    ) -> Result<()> {
        self.with(|store| rows::scan(&*store.snapshot(), table, partition, offset, visit))
    }

    fn with<T>(&self, call: impl FnOnce(&dyn RowStore) -> Result<T>) -> Result<T> {
        // The call does not wait for the lock: its holder is closing the store, and a visitor that calls the index would deadlock.
        match self.slot.try_read().as_deref() {
            Some(StoreSlot::Open(store)) => call(&**store).inspect_err(|err| {
                // A full memory does not count as damage, because a rebuild would fill it again.
                if *err != memory_is_full() {
                    self.is_damaged.store(true, Ordering::Relaxed);
                }
            }),
            _ => Err(closed()),
        }
    }
}

fn closed() -> Error {
    Error("it is closed".to_owned())
}

fn memory_is_full() -> Error {
    Error("no disk can hold it, and it is too large for memory".to_owned())
}
