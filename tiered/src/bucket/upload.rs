//! The upload of a segment.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use futures_util::{TryStreamExt, stream::BoxStream};
use storage::disk::File;
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep_until},
};

use super::{Error, IndexFiles, Shared, batches::Checker, in_memory, manifest, names::Name};
use crate::segment::Segment;

/// The smallest part that S3 takes. The largest segment has 410.
pub(super) const PART_SIZE: u64 = 5 << 20;

/// The parts of one upload that are in memory.
const PARTS_IN_FLIGHT: usize = 3;

/// The rate limit of all uploads together.
pub(super) struct Pace {
    bytes_per_second: Option<u64>,
    free_at: Mutex<Instant>,
}

/// Where a log's bytes come from.
pub(super) enum Source<'a> {
    File(Arc<dyn File>),
    Stream {
        pieces: BoxStream<'a, Result<Bytes, Error>>,
        /// The unread end of the last piece.
        rest: Bytes,
    },
}

/// Cuts a log into parts.
struct Reader<'a> {
    source: Source<'a>,
    checker: Option<Checker>,
    name: &'a Name,
    pace: &'a Pace,
    position: u64,
    size: u64,
}

pub(super) async fn upload(
    shared: &Shared,
    segment: &Segment,
    files: IndexFiles,
    source: Source<'_>,
    checker: Option<Checker>,
) -> Result<(), Error> {
    // In a checked upload, damage means that the source is damaged.
    let names = shared.layout.names(segment).map_err(|err| match checker {
        Some(_) => Error::Unavailable(err.to_string()),
        None => err,
    })?;
    let size = segment.size_bytes;
    // Kafka's metadata and the manifest have 31 bits for it.
    if i32::try_from(size).is_err() {
        return Err(failed(&names.log, "the segment has 2 GiB or more"));
    }
    let reader = Reader {
        source,
        checker,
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
    // The local segment is deleted after this, so a copy that reads would refuse must not count.
    if manifest.len() as u64 > manifest::SIZE_MAX {
        return Err(failed(&names.manifest, "it is too large"));
    }
    manifest::Manifest::decode(&manifest, segment).map_err(|why| failed(&names.manifest, why))?;
    let indexes = indexes.into_iter().flatten().collect();
    shared.store.put(&names.indexes, indexes).await?;
    shared.store.put(&names.manifest, vec![manifest]).await
}

async fn upload_log(shared: &Shared, mut reader: Reader<'_>) -> Result<(), Error> {
    let (name, size) = (reader.name, reader.size);
    if size <= PART_SIZE {
        let whole = reader.next(BytesMut::new()).await?;
        return shared.store.put(name, vec![whole]).await;
    }
    let mut multipart = shared.store.multipart(name).await?;
    let mut in_flight = JoinSet::<Result<Bytes, Error>>::new();
    while reader.position < size {
        let mut buffer = BytesMut::new();
        if in_flight.len() == PARTS_IN_FLIGHT
            && let Some(sent) = in_flight.join_next().await
        {
            // A new buffer would cost a page fault for each 4 KiB.
            let sent = sent.map_err(|err| failed(name, err))??;
            buffer = sent.try_into_mut().unwrap_or_default();
        }
        let part = reader.next(buffer).await?;
        let send = multipart.put(part.clone());
        in_flight.spawn(async move { send.await.map(|()| part) });
    }
    while let Some(sent) = in_flight.join_next().await {
        sent.map_err(|err| failed(name, err))??;
    }
    multipart.complete().await
}

fn failed(name: &Name, why: impl std::fmt::Display) -> Error {
    Error::Unavailable(format!("cannot write {name}: {why}"))
}

impl Reader<'_> {
    /// Fills the buffer with the next part.
    async fn next(&mut self, mut buffer: BytesMut) -> Result<Bytes, Error> {
        let (name, position, size) = (self.name, self.position, self.size);
        let part_size = in_memory(PART_SIZE.min(size - position));
        self.position += part_size as u64;
        self.pace.wait(part_size as u64).await;
        let mut is_too_long = false;
        let file = match &mut self.source {
            Source::File(file) => Some(Arc::clone(file)),
            Source::Stream { pieces, rest } => {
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
        let (mut checker, owned_name) = (self.checker.take(), name.clone());
        let read = spawn_blocking(move || {
            if let Some(file) = file {
                buffer.resize(part_size, 0);
                let read = file.read_at(&mut buffer, position).map_err(|err| {
                    failed(
                        &owned_name,
                        format!("the local segment cannot be read: {err}"),
                    )
                })?;
                buffer.truncate(read);
            }
            if let Some(checker) = &mut checker {
                checker.check(&buffer)?;
            }
            Ok((buffer.freeze(), checker))
        });
        let part;
        (part, self.checker) = read.await.map_err(|err| failed(name, err))??;
        if part.len() == part_size && !is_too_long {
            return Ok(part);
        }
        let comparison = if is_too_long { "more" } else { "fewer" };
        Err(match &self.checker {
            Some(checker) => {
                checker.damaged(format!("the segment has {comparison} than {size} bytes"))
            }
            None => failed(
                name,
                format!("the local segment has {comparison} than {size} bytes"),
            ),
        })
    }
}

impl Pace {
    pub(super) fn new(bytes_per_second: Option<u64>) -> Pace {
        Pace {
            bytes_per_second,
            free_at: Mutex::new(Instant::now()),
        }
    }

    /// Waits until the bytes before these have had their time.
    async fn wait(&self, size: u64) {
        let Some(rate) = self.bytes_per_second else {
            return;
        };
        let start = {
            let mut free_at = self.free_at.lock().unwrap_or_else(PoisonError::into_inner);
            let start = Instant::now().max(*free_at);
            *free_at = start + Duration::from_micros(size * 1_000_000 / rate);
            start
        };
        sleep_until(start).await;
    }
}
