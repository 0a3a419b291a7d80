//! The upload of a segment.
//!
//! The local segment is deleted after its upload, so an upload succeeds only if all three objects are known to be whole. A store may ignore
//! a checksum that it is sent, or repeat it unchecked. Each object is therefore read back, except for a log in parts whose checksum the
//! store has computed itself: for each part (GCS, Azure), or for the whole object (S3).

use std::{mem, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use futures_util::{TryStreamExt, stream::BoxStream};
use parking_lot::Mutex;
use storage::disk::File;
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep_until},
};

use super::{
    BucketInner, Error, IndexFiles, Result,
    batches::BatchChecker,
    checksum::ObjectDigest,
    manifest,
    names::{ObjectName, ObjectNames},
    to_usize,
};
use crate::segment::RemoteSegment;

/// The size of a part, which is the smallest that S3 takes. The largest segment has 410 parts.
pub(super) const PART_SIZE: u64 = 5 << 20;

/// The most parts of one upload that are in memory.
const PARTS_IN_FLIGHT: usize = 3;

/// A piece of this size stays in the CPU's cache while it is read and checked.
const PIECE_SIZE: usize = 256 << 10;

/// The rate limit of all uploads together.
pub(super) struct UploadPacer {
    bytes_per_second: Option<u64>,
    free_at: Mutex<Instant>,
}

/// Where a log's bytes come from.
pub(super) enum UploadSource<'a> {
    File(Arc<dyn File>),
    Stream {
        pieces: BoxStream<'a, Result<Bytes>>,
        /// The unread end of the last piece.
        rest: Bytes,
    },
}

/// A reader that cuts a log into the parts of an upload.
struct PartReader<'a> {
    source: UploadSource<'a>,
    checker: Option<BatchChecker>,
    /// The digest of the parts so far.
    digest: ObjectDigest,
    name: &'a ObjectName,
    pace: &'a UploadPacer,
    position: u64,
    size: u64,
}

pub(super) async fn upload(
    shared: &BucketInner,
    segment: &RemoteSegment,
    files: IndexFiles,
    source: UploadSource<'_>,
    checker: Option<BatchChecker>,
) -> Result<()> {
    // A checked upload reports an invalid name as `Unavailable`, because `Damaged` would mean that the source is damaged.
    let names = shared.layout.names(segment).map_err(|err| match checker {
        Some(_) => Error::Unavailable(err.to_string()),
        None => err,
    })?;
    if let Some(why) = shared.settings.refused_class() {
        return Err(failed(&names.log, why));
    }
    let size = segment.size_bytes;
    // A larger segment is refused, because Kafka's metadata and the manifest have 31 bits for the size.
    if i32::try_from(size).is_err() {
        return Err(failed(&names.log, "the segment has 2 GiB or more"));
    }
    let reader = PartReader {
        source,
        checker,
        digest: ObjectDigest::new(),
        name: &names.log,
        pace: &shared.pace,
        position: 0,
        size,
    };
    upload_log(shared, reader).await?;
    let indexes = [
        Some(files.offset_index),
        Some(files.time_index),
        Some(files.producer_snapshot),
        Some(files.leader_epochs),
        files.txn_index,
    ];
    let manifest = manifest::encode(segment, shared.settings.chunk_bytes(), &indexes);
    // The copy fails if a later read would refuse its manifest.
    if manifest.len() as u64 > manifest::SIZE_MAX {
        return Err(failed(&names.manifest, "it is too large"));
    }
    manifest::Manifest::decode(&manifest, segment).map_err(|why| failed(&names.manifest, why))?;
    let indexes: Vec<Bytes> = indexes.into_iter().flatten().collect();
    let store = &shared.store;
    let of_indexes = ObjectDigest::of(&indexes);
    store.put(&names.indexes, indexes).await?;
    store.read_back(&names.indexes, &of_indexes).await?;
    let of_manifest = ObjectDigest::of(&[&manifest]);
    store.put(&names.manifest, vec![manifest]).await?;
    let confirmed = confirm(shared, &names, &of_manifest, size, of_indexes.size()).await;
    if confirmed.is_err() {
        // The manifest is deleted, because it says that its segment is whole. If that fails, the earlier error is still reported.
        let _ = store.delete(&names.manifest).await;
    }
    confirmed
}

/// Verifies the manifest, and that the other objects still exist. They may have been deleted while the copy had no manifest.
async fn confirm(
    shared: &BucketInner,
    names: &ObjectNames,
    manifest: &ObjectDigest,
    log_size: u64,
    indexes_size: u64,
) -> Result<()> {
    let store = &shared.store;
    store.read_back(&names.manifest, manifest).await?;
    store.confirm_size(&names.log, log_size).await?;
    store.confirm_size(&names.indexes, indexes_size).await
}

async fn upload_log(shared: &BucketInner, mut reader: PartReader<'_>) -> Result<()> {
    let name = reader.name;
    let size = reader.size;
    if size <= PART_SIZE {
        let whole = reader.next(BytesMut::new()).await?;
        shared.store.put(name, vec![whole]).await?;
        return shared.store.read_back(name, &reader.digest).await;
    }
    let mut multipart = shared.store.multipart(name).await?;
    let mut in_flight = JoinSet::<Result<(Bytes, bool)>>::new();
    let mut are_parts_verified = true;
    while reader.position < size {
        let mut buffer = BytesMut::new();
        if in_flight.len() == PARTS_IN_FLIGHT
            && let Some(sent) = in_flight.join_next().await
        {
            let (sent, is_verified) = sent.map_err(|err| failed(name, err))??;
            are_parts_verified &= is_verified;
            // The buffer is reused, because a new one would cost a page fault for each 4 KiB.
            buffer = sent.try_into_mut().unwrap_or_default();
        }
        let part = reader.next(buffer).await?;
        let send = multipart.put(part.clone());
        in_flight.spawn(async move {
            let is_verified = send.await?.is_some_and(|reported| reported.matches(&part));
            Ok((part, is_verified))
        });
    }
    while let Some(sent) = in_flight.join_next().await {
        are_parts_verified &= sent.map_err(|err| failed(name, err))??.1;
    }
    let reported = multipart.complete().await?;
    if are_parts_verified || reported == Some(reader.digest.checksum()) {
        return Ok(());
    }
    shared.store.read_back(name, &reader.digest).await
}

fn failed(name: &ObjectName, why: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot write {name}: {why}"))
}

impl PartReader<'_> {
    /// Fills the buffer with the next part.
    async fn next(&mut self, mut buffer: BytesMut) -> Result<Bytes> {
        let name = self.name;
        let position = self.position;
        let size = self.size;
        let part_size = to_usize(PART_SIZE.min(size - position));
        self.position += part_size as u64;
        self.pace.wait(part_size as u64).await;
        let mut is_too_long = false;
        let file = match &mut self.source {
            UploadSource::File(file) => Some(Arc::clone(file)),
            UploadSource::Stream { pieces, rest } => {
                buffer.clear();
                buffer.reserve(part_size);
                // After the last part, the stream must end.
                while (buffer.len() < part_size || self.position == size) && !is_too_long {
                    if rest.is_empty() {
                        let Some(piece) = pieces.try_next().await? else {
                            break;
                        };
                        *rest = piece;
                    }
                    buffer.extend_from_slice(
                        &rest.split_to(rest.len().min(part_size - buffer.len())),
                    );
                    is_too_long = self.position == size && !rest.is_empty();
                }
                None
            }
        };
        let mut checker = self.checker.take();
        let owned_name = name.clone();
        let mut digest = mem::replace(&mut self.digest, ObjectDigest::new());
        let read = spawn_blocking(move || {
            if file.is_some() {
                buffer.resize(part_size, 0);
            }
            let mut filled = 0;
            for piece in buffer.chunks_mut(PIECE_SIZE) {
                let read = match &file {
                    Some(file) => file.read_at(piece, position + filled as u64),
                    None => Ok(piece.len()),
                };
                let read = read.map_err(|err| {
                    failed(&owned_name, format!("the local segment cannot be read: {err}"))
                })?;
                if let Some(checker) = &mut checker {
                    checker.check(&piece[..read])?;
                }
                digest.update(&piece[..read]);
                filled += read;
                if read < piece.len() {
                    break;
                }
            }
            buffer.truncate(filled);
            Ok((buffer.freeze(), checker, digest))
        });
        let part;
        (part, self.checker, self.digest) = read.await.map_err(|err| failed(name, err))??;
        if part.len() == part_size && !is_too_long {
            return Ok(part);
        }
        let comparison = if is_too_long { "more" } else { "fewer" };
        Err(match &self.checker {
            Some(checker) => {
                checker.damaged(format!("the segment has {comparison} than {size} bytes"))
            }
            None => failed(name, format!("the local segment has {comparison} than {size} bytes")),
        })
    }
}

impl UploadPacer {
    pub(super) fn new(bytes_per_second: Option<u64>) -> UploadPacer {
        UploadPacer { bytes_per_second, free_at: Mutex::new(Instant::now()) }
    }

    /// Waits until the rate allows `size` more bytes, after all that were admitted before.
    async fn wait(&self, size: u64) {
        let Some(rate) = self.bytes_per_second else {
            return;
        };
        let start = {
            let mut free_at = self.free_at.lock();
            let start = Instant::now().max(*free_at);
            *free_at = start + Duration::from_micros(size * 1_000_000 / rate);
            start
        };
        sleep_until(start).await;
    }
}
