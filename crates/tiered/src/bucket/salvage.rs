//! The records of a segment whose indexes or manifest are missing or wrong. Each batch has a checksum, so the log alone is enough.

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, TryStreamExt, stream};
use protocol::batch::{Batch, BatchHeader, HEADER_SIZE};

use super::{
    Bucket, Error, ListedSegment, Result,
    manifest::{self, ChunkTable, OFFSET_MAX},
    to_usize,
};
use crate::segment::RemoteSegment;

/// The size of one download from a plain log.
const PIECE_SIZE: u64 = 4 << 20;

/// A reader of a log from its start, without an index.
struct SalvageReader<'a> {
    bucket: &'a Bucket,
    listed: &'a ListedSegment,
    /// The chunks of a compressed log, or `None` if the log is not compressed.
    chunks: Option<ChunkTable>,
    object_size: u64,
    piece_count: usize,
    /// The downloaded bytes after the last batch.
    rest: BytesMut,
    next_offset: i64,
}

impl Bucket {
    /// Works like [`Self::describe`], and checks the index files and the manifest's end offset too. Downloads only the end of the log.
    ///
    /// Compaction may have removed the last records of a segment. `may_end_early` says whether the other segments bear that out.
    pub async fn examine(
        &self,
        listed: &ListedSegment,
        may_end_early: impl FnOnce(&RemoteSegment) -> bool,
    ) -> Result<RemoteSegment> {
        let segment = self.describe(listed).await?;
        self.check_index_files(&segment).await?;
        let unbounded = RemoteSegment { end_offset: OFFSET_MAX, ..segment.clone() };
        let last = self.read(&unbounded, segment.end_offset, i64::MAX, 1).await?;
        let beyond = self.read(&unbounded, segment.next_offset(), i64::MAX, 1).await?;
        self.0.forget(segment.id);
        if !beyond.is_empty() || (last.is_empty() && !may_end_early(&segment)) {
            let why = format!("the batches do not end at offset {}", segment.end_offset);
            return Err(Error::damaged(&listed.names.manifest, why));
        }
        Ok(segment)
    }

    /// Derives the metadata of a listed segment from its batches. Its `txn_index_empty` is not known, and so `false`.
    ///
    /// # Errors
    /// [`Error::Damaged`] if the log is missing, empty, short or altered.
    pub async fn describe_by_batches(&self, listed: &ListedSegment) -> Result<RemoteSegment> {
        let mut segment = listed.named.clone();
        let mut batches = std::pin::pin!(self.batches_without_index(listed, i64::MAX));
        while let Some(batch) = batches.try_next().await? {
            let header = batch.header();
            match segment.epochs.last() {
                None => segment.epochs.push((header.leader_epoch.max(0), segment.start_offset)),
                Some((epoch, _)) if *epoch < header.leader_epoch => {
                    segment.epochs.push((header.leader_epoch, header.base_offset));
                }
                Some(_) => (),
            }
            segment.end_offset = header.last_offset();
            segment.max_timestamp_ms = segment.max_timestamp_ms.max(header.max_timestamp);
            segment.size_bytes += header.size as u64;
        }
        let described = self.readable_manifest(listed).await?.map(|it| it.0);
        segment.event_timestamp_ms =
            described.as_ref().map_or(segment.max_timestamp_ms, |it| it.event_timestamp_ms);
        if segment.size_bytes < described.map_or(1, |it| it.size_bytes) {
            let why = format!("it ends after {} bytes", segment.size_bytes);
            return Err(Error::damaged(&listed.names.log, why));
        }
        Ok(segment)
    }

    /// Returns the checked batches of a listed segment below the offset `end`.
    pub fn batches_without_index<'a>(
        &'a self,
        listed: &'a ListedSegment,
        end: i64,
    ) -> impl Stream<Item = Result<Batch>> + Send + 'a {
        let batches = move |reader: SalvageReader<'a>| {
            stream::try_unfold(reader, move |mut reader| async move {
                let batch = reader.next().await?;
                Ok(batch.filter(|it| it.header().last_offset() < end).map(|it| (it, reader)))
            })
        };
        stream::once(SalvageReader::open(self, listed)).map_ok(batches).try_flatten()
    }

    /// Returns the segment and the chunks that the manifest describes, or `None` if it is missing or invalid.
    async fn readable_manifest(
        &self,
        listed: &ListedSegment,
    ) -> Result<Option<(RemoteSegment, Option<ChunkTable>)>> {
        let bytes = match self.0.store.whole(&listed.names.manifest, manifest::SIZE_MAX).await {
            Err(Error::Damaged(_)) => return Ok(None),
            bytes => bytes?,
        };
        let described = manifest::describe(&bytes, &listed.named).ok();
        Ok(described.map(|(segment, manifest)| (segment, manifest.chunks)))
    }
}

impl<'a> SalvageReader<'a> {
    async fn open(bucket: &'a Bucket, listed: &'a ListedSegment) -> Result<Self> {
        let missing = || Error::Damaged(format!("the object {} is missing", listed.names.log));
        Ok(Self {
            object_size: listed.log_size_bytes().ok_or_else(missing)?,
            chunks: bucket.readable_manifest(listed).await?.and_then(|it| it.1),
            piece_count: 0,
            rest: BytesMut::new(),
            next_offset: listed.start_offset(),
            bucket,
            listed,
        })
    }

    async fn next(&mut self) -> Result<Option<Batch>> {
        if !self.fill(HEADER_SIZE).await? && self.rest.is_empty() {
            return Ok(None);
        }
        let header = BatchHeader::parse(&self.rest).map_err(|err| self.damaged(err))?;
        if !(self.next_offset..OFFSET_MAX).contains(&header.base_offset) {
            return Err(self.damaged("its offset does not ascend"));
        }
        self.fill(header.size).await?;
        let bytes = self.rest.split_to(header.size.min(self.rest.len()));
        let batch = Batch::parse(bytes.freeze()).map_err(|err| self.damaged(err))?;
        self.next_offset = header.next_offset();
        Ok(Some(batch))
    }

    /// Downloads until `rest` has `size` bytes. Returns `false` if the log ends first.
    async fn fill(&mut self, size: usize) -> Result<bool> {
        while self.rest.len() < size {
            let Some(piece) = self.next_piece().await? else {
                return Ok(false);
            };
            self.rest.extend_from_slice(&piece);
        }
        Ok(true)
    }

    async fn next_piece(&mut self) -> Result<Option<Bytes>> {
        let position = |number: usize| match &self.chunks {
            Some(chunks) => chunks.positions.get(number).copied().unwrap_or(0),
            None => (number as u64 * PIECE_SIZE).min(self.object_size),
        };
        let range = position(self.piece_count)..position(self.piece_count + 1);
        if range.is_empty() {
            return Ok(None);
        }
        self.piece_count += 1;
        let store = &self.bucket.0.store;
        let name = &self.listed.names.log;
        let piece = store.range(name, self.object_size, range).await?;
        let piece = match &self.chunks {
            Some(chunks) => zstd::bulk::decompress(&piece, to_usize(chunks.original_size))
                .map_err(|err| self.damaged(err))?,
            None => piece,
        };
        Ok(Some(piece.into()))
    }

    fn damaged(&self, why: impl std::fmt::Display) -> Error {
        let why = format!("the batch at offset {} is invalid: {why}", self.next_offset);
        Error::damaged(&self.listed.names.log, why)
    }
}
