//! The bucket that holds remote segments, in the layout of Aiven's plug-in for Apache Kafka.
//!
//! A segment is three objects: its records, its indexes, and a manifest that is written last. Objects never change, because
//! each attempt to copy a segment has its own id. A request times out without progress, and every future may be dropped anywhere.

mod batches;
mod blocks;
mod cache;
mod checksum;
mod credentials;
mod cursors;
mod histories;
mod indexes;
mod inventory;
mod manifest;
mod names;
mod read;
mod salvage;
mod settings;
mod store;
mod upload;

use std::{fmt, ops::Range, sync::Arc};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use storage::{aborted::AbortedTxn, disk::File, log::TimestampOffset};
use uuid::Uuid;

pub use self::inventory::ListedSegment;
pub use self::settings::{BucketSettings, InvalidBucketSetting};
use self::{
    batches::BatchChecker,
    cache::DownloadCache,
    cursors::ReadCursors,
    manifest::IndexFile,
    names::{KeyLayout, ObjectName},
    store::StoreClient,
    upload::{UploadPacer, UploadSource},
};
use crate::segment::{PartitionId, RemoteSegment};

/// The most objects that one call of [`Bucket::list`] returns.
const LISTED_MAX: usize = 1000;

type Result<T, E = Error> = std::result::Result<T, E>;

/// A bucket or a directory, with the cache of its downloads.
#[derive(derive_more::Debug)]
#[debug("Bucket({:?})", _0.settings)]
pub struct Bucket(Arc<BucketInner>);

/// The parts of a bucket that downloads keep using after their caller is gone.
struct BucketInner {
    settings: BucketSettings,
    layout: KeyLayout,
    store: StoreClient,
    cache: Arc<DownloadCache>,
    cursors: ReadCursors,
    pace: UploadPacer,
}

/// Why a call to the bucket has failed. The text is one sentence for the operator, and holds no secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request failed or timed out. It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// An object is missing, short or altered. The text names it.
    #[error("{0}")]
    Damaged(String),
}

/// The files of a local segment.
#[derive(Debug)]
pub struct SegmentUpload {
    pub log: Arc<dyn File>,
    pub indexes: IndexFiles,
}

/// The files of a segment other than its log.
#[derive(Debug, Clone)]
pub struct IndexFiles {
    pub offset_index: Bytes,
    pub time_index: Bytes,
    pub txn_index: Option<Bytes>,
    /// The producer state at the next segment's base offset.
    pub producer_snapshot: Bytes,
    pub leader_epochs: Bytes,
}

/// The contents of the two files that a replica needs in order to start its log after a remote segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuxState {
    pub producer_snapshot: Bytes,
    pub leader_epochs: Bytes,
}

/// One of a segment's objects. `Display` gives its name.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
#[display("{name}")]
pub struct BucketObject {
    pub segment_id: Uuid,
    name: ObjectName,
}

impl Bucket {
    /// Opens the bucket, without sending a request.
    ///
    /// # Errors
    /// If there are no usable credentials, or the build lacks the feature.
    pub fn open(settings: &BucketSettings) -> Result<Bucket> {
        // A quarter of the bound is for the buffers of connections and decoders.
        let transfer_bytes = settings.cache_bytes() / 4;
        Ok(Bucket(Arc::new(BucketInner {
            settings: settings.clone(),
            layout: KeyLayout::new(settings),
            store: StoreClient::open(settings, transfer_bytes)?,
            cache: DownloadCache::new(settings, settings.cache_bytes() - transfer_bytes),
            cursors: ReadCursors::default(),
            pace: UploadPacer::new(settings.upload_bytes_per_second()),
        })))
    }

    /// Tries the endpoint, the credentials and the bucket's name with one listing. Writes nothing.
    ///
    /// # Errors
    /// If the listing fails, or the storage class cannot be read at once. The text has the reason and the setting to check.
    pub async fn check(&self) -> Result<()> {
        if let Some(why) = self.0.settings.refused_class() {
            return Err(Error::Unavailable(format!("the bucket cannot be used: {why}")));
        }
        self.0.store.check(&self.0.layout.unused_directory()).await
    }

    /// Copies the first `segment.size_bytes` of the log, without looking at its batches, and the other files. All is durable
    /// and verified when this returns. An upload holds 15 MiB of the log in memory, outside of the cache's bound.
    ///
    /// # Errors
    /// [`Error::Unavailable`], also if the local file is short or unreadable. [`Self::delete`] removes the objects that a failure leaves.
    pub async fn upload(&self, segment: &RemoteSegment, files: SegmentUpload) -> Result<()> {
        upload::upload(&self.0, segment, files.indexes, UploadSource::File(files.log), None).await
    }

    /// Works like [`Self::upload`], but checks each batch: its framing, its CRC, its offsets and its leader epoch.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the local file is damaged or short. The text names the offset, and no manifest is written.
    pub async fn upload_checked(
        &self,
        segment: &RemoteSegment,
        files: SegmentUpload,
    ) -> Result<()> {
        let checker = Some(BatchChecker::new(segment));
        upload::upload(&self.0, segment, files.indexes, UploadSource::File(files.log), checker)
            .await
    }

    /// Works like [`Self::upload_checked`], from pieces of any size.
    ///
    /// # Errors
    /// It also returns the stream's error unchanged, and [`Error::Damaged`] if the pieces do not add up to `segment.size_bytes`.
    pub async fn upload_stream(
        &self,
        segment: &RemoteSegment,
        files: IndexFiles,
        log: impl Stream<Item = Result<Bytes>> + Send,
    ) -> Result<()> {
        let source = UploadSource::Stream { pieces: log.fuse().boxed(), rest: Bytes::new() };
        upload::upload(&self.0, segment, files, source, Some(BatchChecker::new(segment))).await
    }

    /// Whether the segment's manifest exists, bypassing the cache. The result is `false` only if the store is certain that it is missing.
    pub async fn has_manifest(&self, segment: &RemoteSegment) -> Result<bool> {
        let names = self.0.layout.names(segment)?;
        Ok(self.0.store.size(&names.manifest).await?.is_some())
    }

    /// Deletes the segment's objects. A missing object is no error, but a missing bucket is.
    pub async fn delete(&self, segment: &RemoteSegment) -> Result<()> {
        // No object can have an invalid name, so a segment with such a name has nothing to delete.
        if let Ok(names) = self.0.layout.names(segment) {
            // The manifest goes first: while it exists, the segment is whole.
            for name in [&names.manifest, &names.log, &names.indexes] {
                self.0.store.delete(name).await?;
            }
        }
        self.0.forget(segment.id);
        Ok(())
    }

    /// Returns whole, checked batches, from the one that holds `offset` or follows it, as far as they lie below the offset `end`.
    /// They are at most `max_bytes`, unless the first alone is larger. The result is empty if the segment has no such batch.
    /// It shares no memory with the cache.
    ///
    /// # Errors
    /// If the first batch cannot be read. A failure at a later one only ends the result.
    pub async fn read(
        &self,
        segment: &RemoteSegment,
        offset: i64,
        end: i64,
        max_bytes: usize,
    ) -> Result<Bytes> {
        let read = read::read(&self.0, segment, offset..end, max_bytes).await;
        self.0.forget_if_damaged(segment, read)
    }

    /// Returns the aborted transactions whose markers are in the segment, in the order of their markers.
    pub async fn aborted(&self, segment: &RemoteSegment) -> Result<Arc<[AbortedTxn]>> {
        if segment.txn_index_empty {
            return Ok(Arc::default());
        }
        let aborted = indexes::aborted(&self.0, segment).await;
        self.0.forget_if_damaged(segment, aborted)
    }

    /// Returns the first record among `offsets` whose timestamp is `timestamp` or later, if any.
    pub async fn find_timestamp(
        &self,
        segment: &RemoteSegment,
        timestamp: i64,
        offsets: Range<i64>,
    ) -> Result<Option<TimestampOffset>> {
        let found = read::find_timestamp(&self.0, segment, timestamp, offsets).await;
        self.0.forget_if_damaged(segment, found)
    }

    /// Downloads the segment's producer snapshot and leader epochs, which are not cached.
    pub async fn aux_state(&self, segment: &RemoteSegment) -> Result<AuxState> {
        let file = |file| indexes::uncached(&self.0, segment, file);
        let files =
            tokio::try_join!(file(IndexFile::ProducerSnapshot), file(IndexFile::LeaderEpochs));
        let (producer_snapshot, leader_epochs) = self.0.forget_if_damaged(segment, files)?;
        Ok(AuxState { producer_snapshot, leader_epochs })
    }

    /// Returns at most 1,000 of the partition's objects for which `is_wanted(start_offset, segment_id)` holds, in no order. Objects
    /// whose names do not have the layout's form are left out.
    pub async fn list(
        &self,
        topic: &str,
        partition: PartitionId,
        mut is_wanted: impl FnMut(i64, Uuid) -> bool + Send,
    ) -> Result<Vec<BucketObject>> {
        let directory = self.0.layout.directory(topic, partition)?;
        let mut objects = Vec::new();
        let visit = |file: &str| {
            if let Some((start_offset, segment_id)) = names::parse(file)
                && is_wanted(start_offset, segment_id)
            {
                let name = directory.join(file);
                objects.push(BucketObject { segment_id, name });
            }
            objects.len() < LISTED_MAX
        };
        self.0.store.list(&directory, visit).await?;
        Ok(objects)
    }

    /// Deletes one object. A missing object is no error.
    pub async fn delete_object(&self, object: &BucketObject) -> Result<()> {
        self.0.store.delete(&object.name).await
    }

    /// Returns the memory of cached records, manifests and indexes, and the room reserved for those that are being downloaded.
    pub fn cached_bytes(&self) -> u64 {
        self.0.cache.used_bytes()
    }
}

impl BucketInner {
    /// Drops all of the segment from the cache if `result` reports damage, which may lie in any of its objects. The next call downloads
    /// them again, and so sees a repair.
    fn forget_if_damaged<T>(&self, segment: &RemoteSegment, result: Result<T>) -> Result<T> {
        if let Err(Error::Damaged(_)) = result {
            self.forget(segment.id);
        }
        result
    }

    fn forget(&self, segment_id: Uuid) {
        self.cache.forget(segment_id);
        self.cursors.forget(segment_id);
    }
}

impl Error {
    fn damaged(name: &ObjectName, why: impl fmt::Display) -> Error {
        Error::Damaged(format!("the object {name} is damaged: {why}"))
    }
}

/// Converts a size that is known to fit into memory.
fn to_usize(size: u64) -> usize {
    usize::try_from(size).unwrap_or(usize::MAX)
}
