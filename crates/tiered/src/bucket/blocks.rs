//! A segment's log as blocks in the cache, with reading ahead.
//!
//! Blocks are small, so that many readers fit into the cache. One request downloads a run of them, and each block is available
//! as soon as it has arrived. Blocks hold the original bytes, also if the object is compressed.

use std::{collections::VecDeque, mem, ops::Range, sync::Arc};

use bytes::Bytes;
use uuid::Uuid;
use zstd::stream::raw::{DParameter, Decoder, Operation};

use super::{
    BucketInner, Error, Result,
    cache::{CacheKey, CachedPart, CachedValue, EntryPromise},
    manifest::{ChunkTable, Manifest},
    names::ObjectName,
    settings::StoreKind,
    store::TransferKind,
    to_usize,
    upload::PART_SIZE,
};

pub(super) const BLOCK_SIZE: u64 = 256 << 10;

/// The usual chunk size of Aiven's plug-in. If an object's chunks are smaller, one request downloads this much.
const CHUNK_SIZE: u64 = 4 << 20;

/// The limit on a decoder's window, because a damaged frame may demand any size. Aiven's plug-in compresses with a window of 2 MiB.
const WINDOW_LOG_MAX: u32 = 23;

/// The `.log` object of one segment.
pub(super) struct LogObject {
    pub(super) shared: Arc<BucketInner>,
    pub(super) segment_id: Uuid,
    pub(super) name: ObjectName,
    /// The log's size before compression.
    pub(super) size: u64,
    pub(super) manifest: Arc<CachedValue<Manifest>>,
}

/// The blocks that one request has yet to deliver, each with its size.
#[derive(Default)]
struct BlockRun {
    promises: VecDeque<(EntryPromise, usize)>,
    block: Vec<u8>,
}

impl LogObject {
    /// Returns a block. If it must be downloaded, the following blocks up to the position `horizon` are too, as far as the cache has room.
    pub(super) async fn block(
        self: &Arc<Self>,
        number: u64,
        horizon: u64,
    ) -> Result<Arc<CachedValue<Bytes>>> {
        let size = self.block_size(number);
        let (pending, promise) = self.shared.cache.demand(self.key(number), size).await?;
        if let Some(promise) = promise {
            let mut run = BlockRun::default();
            run.promises.push_back((promise, size));
            self.download_after(number, horizon, run);
        }
        pending.wait().await
    }

    /// Begins to download the blocks after the one at `position`, unless [`Self::block`] is about to do so.
    pub(super) fn read_ahead(self: &Arc<Self>, position: u64, horizon: u64) {
        let number = position / BLOCK_SIZE;
        if self.shared.cache.contains(self.key(number)) {
            self.download_after(number, horizon, BlockRun::default());
        }
    }

    pub(super) fn release(&self, number: u64) {
        self.shared.cache.release(self.key(number));
    }

    /// Starts the downloads of the blocks after `number`, up to the position `horizon`. `run` is empty, or holds the block `number`.
    fn download_after(self: &Arc<Self>, number: u64, mut horizon: u64, mut run: BlockRun) {
        let cache = &self.shared.cache;
        // A run ends where a part of the upload ends, because a range that crosses parts costs the server more.
        let mut run_blocks = PART_SIZE / BLOCK_SIZE;
        if let Some(chunks) = &self.manifest.chunks {
            // A run covers whole chunks, because a chunk can only be decompressed from its beginning.
            run_blocks = CHUNK_SIZE.max(chunks.original_size) / BLOCK_SIZE;
            horizon = horizon.next_multiple_of(run_blocks * BLOCK_SIZE);
        }
        // All readers together leave a third of the cache to the blocks that they are reading, and to indexes.
        let share = cache.capacity_bytes() / 3 * 2 / self.shared.cursors.count().max(1) as u64;
        let block_count = self.size.div_ceil(BLOCK_SIZE);
        let mut next = number + 1;
        let limit = horizon.div_ceil(BLOCK_SIZE).min(block_count);
        let limit = limit.clamp(next, next + share / BLOCK_SIZE);
        loop {
            if run.promises.is_empty() {
                while next < limit && cache.contains(self.key(next)) {
                    next += 1;
                }
                // A short run at the end of the read-ahead range is postponed until it has grown.
                let is_cut = limit < (next + 1).next_multiple_of(run_blocks).min(block_count);
                if is_cut && limit - next < (limit - number) / 2 {
                    return;
                }
            }
            while next < limit
                && (run.promises.is_empty() || !next.is_multiple_of(run_blocks))
                && let size = self.block_size(next)
                && let Some(promise) = cache.offer(self.key(next), size)
            {
                run.promises.push_back((promise, size));
                next += 1;
            }
            if run.promises.is_empty() {
                return;
            }
            let first = next - run.promises.len() as u64;
            let range = first * BLOCK_SIZE..self.size.min(next * BLOCK_SIZE);
            tokio::spawn(Arc::clone(self).download(range, mem::take(&mut run)));
        }
    }

    async fn download(self: Arc<Self>, range: Range<u64>, mut run: BlockRun) {
        let result = match &self.manifest.chunks {
            None => self.download_plain(range, &mut run).await,
            Some(chunks) => self.download_compressed(chunks, range, &mut run).await,
        };
        for (promise, _) in run.promises {
            let short = || Error::damaged(&self.name, "it holds less than the manifest says");
            promise.settle::<Bytes>(Err(result.clone().err().unwrap_or_else(short)));
        }
    }

    async fn download_plain(&self, range: Range<u64>, run: &mut BlockRun) -> Result<()> {
        let sink = |piece: Bytes| {
            // A directory delivers whole blocks. A connection's pieces are copied, because they would pin a larger buffer.
            match self.shared.settings.kind {
                StoreKind::Directory => run.deliver(piece),
                _ => run.copy(&piece),
            }
            Ok(())
        };
        let store = &self.shared.store;
        store.stream(&self.name, self.size, range, TransferKind::Plain, sink).await
    }

    async fn download_compressed(
        &self,
        chunks: &ChunkTable,
        range: Range<u64>,
        run: &mut BlockRun,
    ) -> Result<()> {
        let first = range.start / chunks.original_size;
        let end = range.end.div_ceil(chunks.original_size);
        // Invariant: the manifest has a position for each chunk of `self.size` bytes, and one more.
        let frames = chunks.positions[to_usize(first)]..chunks.positions[to_usize(end)];
        let object_size = chunks.positions[chunks.positions.len() - 1];
        let mut unwanted = to_usize(range.start % chunks.original_size);
        let damaged = |err| Error::damaged(&self.name, format!("zstd fails: {err}"));
        // The decoder is allocated with the first piece, when the transfer's memory has been granted.
        let mut state = None;
        let sink = |piece: Bytes| {
            let (decoder, output) = match &mut state {
                Some(state) => state,
                none => none.insert((decoder().map_err(damaged)?, vec![0; 128 << 10])),
            };
            let mut input = &piece[..];
            while !run.promises.is_empty() {
                let status = decoder.run_on_buffers(input, output).map_err(damaged)?;
                input = &input[status.bytes_read..];
                let skipped = unwanted.min(status.bytes_written);
                unwanted -= skipped;
                run.copy(&output[skipped..status.bytes_written]);
                if input.is_empty() && status.bytes_written < output.len() {
                    break;
                }
            }
            Ok(())
        };
        let store = &self.shared.store;
        store.stream(&self.name, object_size, frames, TransferKind::Compressed, sink).await
    }

    fn block_size(&self, number: u64) -> usize {
        to_usize(BLOCK_SIZE.min(self.size - number * BLOCK_SIZE))
    }

    fn key(&self, number: u64) -> CacheKey {
        (self.segment_id, CachedPart::Block(number))
    }
}

impl BlockRun {
    fn copy(&mut self, mut bytes: &[u8]) {
        while let Some(&(_, size)) = self.promises.front().filter(|_| !bytes.is_empty()) {
            let missing = size - self.block.len();
            let (head, rest) = bytes.split_at(missing.min(bytes.len()));
            self.block.reserve_exact(missing);
            self.block.extend_from_slice(head);
            bytes = rest;
            if self.block.len() == size {
                let block = mem::take(&mut self.block);
                self.deliver(block.into());
            }
        }
    }

    fn deliver(&mut self, block: Bytes) {
        if let Some((promise, _)) = self.promises.pop_front() {
            promise.settle(Ok(block));
        }
    }
}

fn decoder() -> std::io::Result<Decoder<'static>> {
    let mut decoder = Decoder::new()?;
    decoder.set_parameter(DParameter::WindowLogMax(WINDOW_LOG_MAX))?;
    Ok(decoder)
}
