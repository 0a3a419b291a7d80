//! The segments in the bucket, found without their metadata.
//!
//! An object's name gives its topic, partition, start offset and segment id. The manifest gives the other metadata.

use std::{collections::BTreeMap, fmt};

use bytes::Bytes;
use futures_util::{Stream, TryStreamExt, stream};
use protocol::batch::BatchHeader;
use storage::{
    index::{OffsetEntry, decode_ascending},
    producers::decode_snapshot,
};
use uuid::Uuid;

use super::{
    Bucket, Error, IndexFiles, Result, indexes,
    manifest::{self, IndexFile, Manifest},
    names::{self, ObjectNames},
    to_usize,
};
use crate::segment::{PartitionId, RemoteSegment, SegmentState};

/// The size of the pieces of [`Bucket::batches`], unless one batch is larger.
const PIECE_SIZE: usize = 1 << 20;

/// The objects of one segment that a listing has found. `Display` gives their names.
#[derive(Debug)]
pub struct ListedSegment {
    /// Only the fields that decide the objects' names are filled in.
    pub(super) named: RemoteSegment,
    pub(super) names: ObjectNames,
    /// The sizes of the log, the indexes and the manifest. `None` if the object was not found.
    sizes: [Option<u64>; 3],
}

impl Bucket {
    /// Lists the segments of one topic name or of all, by partition and start offset. Objects with names of another form are left out.
    ///
    /// `key_prefix` replaces `key.prefix`, and becomes the custom metadata of the segments. `on_object` is called for each object.
    pub async fn inventory(
        &self,
        key_prefix: Option<&str>,
        topic: Option<&str>,
        on_object: impl FnMut(),
    ) -> Result<Vec<ListedSegment>> {
        let start = topic.map(|topic| format!("{topic}-")).unwrap_or_default();
        let mut listed = self.list_segments(key_prefix, &start, on_object).await?;
        listed.retain(|it| topic.is_none_or(|topic| topic == it.topic()));
        Ok(listed)
    }

    /// Lists the segments of one partition, by start offset.
    pub async fn inventory_of(
        &self,
        topic: &str,
        partition: PartitionId,
    ) -> Result<Vec<ListedSegment>> {
        let start = format!("{}/", names::directory(topic, partition));
        self.list_segments(None, &start, || ()).await
    }

    /// Lists the segments whose keys, after their prefix, begin with `start`.
    async fn list_segments(
        &self,
        key_prefix: Option<&str>,
        start: &str,
        mut on_object: impl FnMut(),
    ) -> Result<Vec<ListedSegment>> {
        let layout = &self.0.layout;
        let prefix = key_prefix.unwrap_or(layout.prefix());
        let custom_metadata = key_prefix.map(names::custom_prefix);
        let mut found = BTreeMap::new();
        let visit = |key: &str, size: u64| {
            on_object();
            if let Some(mut named) = key.strip_prefix(prefix).and_then(named_by)
                && let () = named.custom_metadata.clone_from(&custom_metadata)
                && let Ok(names) = layout.names(&named)
                && let Some(at) = names.all().iter().position(|name| name.key() == key)
            {
                let order = (named.topic.clone(), named.partition, named.start_offset, named.id);
                let sizes = [None; 3];
                found.entry(order).or_insert(ListedSegment { named, names, sizes }).sizes[at] =
                    Some(size);
            }
            true
        };
        self.0.store.list_all(&format!("{prefix}{start}"), visit).await?;
        Ok(found.into_values().collect())
    }

    /// Reads the metadata of a listed segment from its manifest. Its state is [`SegmentState::CopyFinished`].
    ///
    /// # Errors
    /// [`Error::Damaged`] unless the three objects exist, with the sizes that the manifest gives.
    pub async fn describe(&self, listed: &ListedSegment) -> Result<RemoteSegment> {
        let name = &listed.names.manifest;
        let bytes = self.0.store.whole(name, manifest::SIZE_MAX).await?;
        let described = manifest::describe(&bytes, &listed.named);
        let (segment, manifest) = described.map_err(|why| Error::damaged(name, why))?;
        self.check_sizes(&segment, &manifest, Some(listed)).await?;
        Ok(segment)
    }

    /// Checks the segment's manifest, and the sizes of its other objects. `listed` saves the requests for the sizes.
    pub async fn check_objects(
        &self,
        segment: &RemoteSegment,
        listed: Option<&ListedSegment>,
    ) -> Result<()> {
        let name = self.0.layout.names(segment)?.manifest;
        let bytes = self.0.store.whole(&name, manifest::SIZE_MAX).await?;
        let manifest =
            Manifest::decode(&bytes, segment).map_err(|why| Error::damaged(&name, why))?;
        self.check_sizes(segment, &manifest, listed).await
    }

    /// Reads and checks all batches and index files of the segment.
    pub async fn check_contents(&self, segment: &RemoteSegment) -> Result<()> {
        let names = self.0.layout.names(segment)?;
        let files = self.check_index_files(segment).await?;
        let entries = decode_ascending::<OffsetEntry>(&files.offset_index).into_iter();
        let mut indexed =
            entries.map(|it| u64::try_from(it.position).unwrap_or(u64::MAX)).peekable();
        let mut position = 0;
        let mut pieces = std::pin::pin!(self.batches(segment, i64::MAX));
        while let Some(piece) = pieces.try_next().await? {
            for header in headers(&piece) {
                indexed.next_if_eq(&position);
                position += header.size as u64;
            }
        }
        self.0.forget(segment.id);
        if position != segment.size_bytes {
            let why = format!("its batches end at byte {position} of {}", segment.size_bytes);
            return Err(Error::damaged(&names.log, why));
        }
        match indexed.next() {
            Some(position) => Err(Error::damaged(
                &names.indexes,
                format!("the offset index leads to byte {position}, where no batch begins"),
            )),
            None => Ok(()),
        }
    }

    /// Downloads and checks the index files. A damaged transaction index would show aborted records, and a manifest of Aiven's plug-in has
    /// no checksum for it.
    pub(super) async fn check_index_files(&self, segment: &RemoteSegment) -> Result<IndexFiles> {
        let files = self.index_files(segment).await?;
        let name = self.0.layout.names(segment)?.indexes;
        decode_snapshot(&files.producer_snapshot).map_err(|why| Error::damaged(&name, why))?;
        self.aborted(segment).await?;
        Ok(files)
    }

    /// Returns all index files of the segment, from one download.
    pub async fn index_files(&self, segment: &RemoteSegment) -> Result<IndexFiles> {
        let manifest = indexes::manifest(&self.0, segment).await?;
        let name = self.0.layout.names(segment)?.indexes;
        let size = manifest.indexes_size;
        let all = Bytes::from(self.0.store.range(&name, size, 0..size).await?);
        let file = |file| {
            let extent = manifest.file(file);
            let bytes = all.slice(to_usize(extent.range.start)..to_usize(extent.range.end));
            if extent.crc.is_some_and(|crc| crc != crc32c::crc32c(&bytes)) {
                let why = format!("the index {file:?} does not have the checksum in the manifest");
                return Err(Error::damaged(&name, why));
            }
            Ok(bytes)
        };
        Ok(IndexFiles {
            offset_index: file(IndexFile::Offsets)?,
            time_index: file(IndexFile::Times)?,
            txn_index: Some(file(IndexFile::Aborted)?).filter(|it| !it.is_empty()),
            producer_snapshot: file(IndexFile::ProducerSnapshot)?,
            leader_epochs: file(IndexFile::LeaderEpochs)?,
        })
    }

    /// Returns the segment's checked batches below the offset `end`, in pieces of whole batches.
    pub fn batches<'a>(
        &'a self,
        segment: &'a RemoteSegment,
        end: i64,
    ) -> impl Stream<Item = Result<Bytes>> + Send + 'a {
        stream::try_unfold(segment.start_offset, move |offset| async move {
            let piece = self.read(segment, offset, end, PIECE_SIZE).await?;
            let next_offset = headers(&piece).last().map(|last| last.next_offset());
            Ok(next_offset.map(|offset| (piece, offset)))
        })
    }

    /// Whether any object of a listed segment exists now.
    pub async fn still_has(&self, listed: &ListedSegment) -> Result<bool> {
        for name in listed.names.all() {
            if self.0.store.size(name).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Works like [`Self::delete`], for a segment that a listing has found.
    pub async fn delete_listed(&self, listed: &ListedSegment) -> Result<()> {
        self.delete(&listed.named).await
    }

    async fn check_sizes(
        &self,
        segment: &RemoteSegment,
        manifest: &Manifest,
        listed: Option<&ListedSegment>,
    ) -> Result<()> {
        let names = self.0.layout.names(segment)?;
        // The listing is used only if it has the segment's own objects, because custom metadata may name other ones.
        let listed = listed.filter(|it| it.names.log == names.log);
        let compressed_size = manifest.chunks.as_ref().and_then(|it| it.positions.last().copied());
        let expected = [compressed_size.unwrap_or(segment.size_bytes), manifest.indexes_size];
        for (at, (name, expected)) in names.all().into_iter().zip(expected).enumerate() {
            // An object that the listing lacks is looked up in the store, because it may be newer than the listing.
            let size = match listed.and_then(|it| it.sizes[at]) {
                Some(size) => Some(size),
                None => self.0.store.size(name).await?,
            };
            let size =
                size.ok_or_else(|| Error::Damaged(format!("the object {name} is missing")))?;
            if size != expected {
                let why = format!("it has {size} bytes, and its manifest says {expected}");
                return Err(Error::damaged(name, why));
            }
        }
        Ok(())
    }
}

impl ListedSegment {
    pub fn topic(&self) -> &str {
        &self.named.topic
    }

    pub fn partition(&self) -> PartitionId {
        self.named.partition
    }

    pub fn id(&self) -> Uuid {
        self.named.id
    }

    pub fn start_offset(&self) -> i64 {
        self.named.start_offset
    }

    /// Returns the size of the object with the records, or `None` if it was not found.
    pub fn log_size_bytes(&self) -> Option<u64> {
        self.sizes[0]
    }

    pub fn has_manifest(&self) -> bool {
        self.sizes[2].is_some()
    }

    /// Whether all three objects were found.
    pub fn is_complete(&self) -> bool {
        self.sizes.iter().all(Option::is_some)
    }

    /// Returns the size of the objects together.
    pub fn size_bytes(&self) -> u64 {
        self.sizes.iter().flatten().sum()
    }
}

impl fmt::Display for ListedSegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let log = self.names.log.to_string();
        write!(f, "{}*", log.trim_suffix("log"))
    }
}

/// Returns the headers of the whole batches at the start of `bytes`.
fn headers(mut bytes: &[u8]) -> impl Iterator<Item = BatchHeader> {
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(bytes).ok()?;
        bytes = bytes.get(header.size..)?;
        Some(header)
    })
}

/// Returns a segment with only the fields that an object's name has, or `None` for another form of name. `key` lacks the key prefix.
fn named_by(key: &str) -> Option<RemoteSegment> {
    let (topic, partition, file) = names::parse_directory(key)?;
    let (start_offset, id) = names::parse(file)?;
    Some(RemoteSegment {
        partition,
        topic: topic.to_owned(),
        id,
        start_offset,
        end_offset: start_offset,
        broker_id: -1,
        max_timestamp_ms: -1,
        event_timestamp_ms: -1,
        epochs: Vec::new(),
        size_bytes: 0,
        custom_metadata: None,
        txn_index_empty: false,
        state: SegmentState::CopyFinished,
    })
}
