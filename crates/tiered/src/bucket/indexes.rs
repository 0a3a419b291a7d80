//! A segment's manifest and index files, through the cache.
//!
//! Each file is downloaded by itself, when it is first needed. The offset and time indexes are thinned out: those of a hundred
//! large segments would fill the cache.

use std::sync::Arc;

use bytes::Bytes;
use storage::{
    aborted::{self, AbortedTxn},
    index::{OffsetEntry, TimeEntry, decode_ascending},
};

use super::{
    BucketInner, Error, Result,
    cache::{CachedPart, CachedValue},
    manifest::{self, IndexFile, Manifest},
    names::ObjectName,
    to_usize,
};
use crate::segment::RemoteSegment;

/// The most entries of an index that are kept: one for each 128 KiB of a segment of 1 GiB.
const ENTRIES_MAX: usize = 8192;

/// The room for a manifest until its size is known.
const MANIFEST_ESTIMATE: usize = 16 << 10;

pub(super) async fn manifest(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
) -> Result<Arc<CachedValue<Manifest>>> {
    let load = |shared: Arc<BucketInner>, segment: RemoteSegment| async move {
        let name = shared.layout.names(&segment)?.manifest;
        let bytes = shared.store.whole(&name, manifest::SIZE_MAX).await?;
        let manifest =
            Manifest::decode(&bytes, &segment).map_err(|why| Error::damaged(&name, why))?;
        Ok((manifest.memory_bytes(), manifest))
    };
    cached(shared, segment, CachedPart::Manifest, MANIFEST_ESTIMATE, load).await
}

/// Returns the offset and the position of the last index entry whose batches all lie below `offset`, if any.
pub(super) async fn entry_below(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    offset: i64,
) -> Result<Option<(i64, u64)>> {
    let decode =
        |bytes: &[u8], _: &RemoteSegment| Some(thinned::<OffsetEntry>(decode_ascending(bytes)));
    let entries = entries(shared, segment, CachedPart::Offsets, IndexFile::Offsets, decode).await?;
    let offset_of = |entry: &OffsetEntry| absolute(segment, entry.relative_offset);
    let count = entries.partition_point(|entry| offset_of(entry) < offset);
    // An entry beyond the log is ignored, as a missing one is: the read then begins earlier.
    Ok(entries[..count].iter().rev().find_map(|entry| {
        let position = u64::try_from(entry.position).ok()?;
        (position < segment.size_bytes).then(|| (offset_of(entry), position))
    }))
}

/// Returns an offset up to which all records are older than `timestamp`, or `None` if the time index has none.
pub(super) async fn offset_older_than(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    timestamp: i64,
) -> Result<Option<i64>> {
    let decode =
        |bytes: &[u8], _: &RemoteSegment| Some(thinned::<TimeEntry>(decode_ascending(bytes)));
    let entries = entries(shared, segment, CachedPart::Times, IndexFile::Times, decode).await?;
    let count = entries.partition_point(|entry| entry.timestamp < timestamp);
    let older = entries[..count].iter().rev();
    let mut offsets = older.map(|entry| absolute(segment, entry.relative_offset));
    Ok(offsets.find(|offset| *offset <= segment.end_offset))
}

pub(super) async fn aborted(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
) -> Result<Arc<[AbortedTxn]>> {
    // A lost entry would show aborted records to consumers, so every entry must be valid.
    let decode = |bytes: &[u8], segment: &RemoteSegment| {
        let entries = aborted::decode_all(bytes);
        let offsets = segment.start_offset..=segment.end_offset;
        let is_whole = entries.len() * aborted::ENTRY_SIZE == bytes.len();
        let is_inside = entries.iter().all(|it| offsets.contains(&it.last_offset));
        (is_whole && is_inside).then(|| entries.into())
    };
    let entries = entries(shared, segment, CachedPart::Aborted, IndexFile::Aborted, decode).await?;
    Ok(Arc::clone(&**entries))
}

pub(super) async fn uncached(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    file: IndexFile,
) -> Result<Bytes> {
    let manifest = manifest(shared, segment).await?;
    let name = shared.layout.names(segment)?.indexes;
    Ok(download(shared, &name, &manifest, file).await?.into())
}

async fn entries<E: Send + Sync + 'static>(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    part: CachedPart,
    file: IndexFile,
    decode: impl FnOnce(&[u8], &RemoteSegment) -> Option<Arc<[E]>> + Send + 'static,
) -> Result<Arc<CachedValue<Arc<[E]>>>> {
    let manifest = manifest(shared, segment).await?;
    let range = &manifest.file(file).range;
    // The file and its entries are in memory together for a moment.
    let estimate = 2 * to_usize(range.end - range.start);
    let load = |shared: Arc<BucketInner>, segment: RemoteSegment| async move {
        let name = shared.layout.names(&segment)?.indexes;
        let bytes = download(&shared, &name, &manifest, file).await?;
        let entries = decode(&bytes, &segment)
            .ok_or_else(|| Error::damaged(&name, format!("the index {file:?} is invalid")))?;
        Ok((size_of_val(&*entries), entries))
    };
    cached(shared, segment, part, estimate, load).await
}

/// Returns a part from the cache, or else from `load`, which also returns its size in memory. The load goes on if the caller is dropped.
async fn cached<T, F>(
    shared: &Arc<BucketInner>,
    segment: &RemoteSegment,
    part: CachedPart,
    estimate: usize,
    load: impl FnOnce(Arc<BucketInner>, RemoteSegment) -> F,
) -> Result<Arc<CachedValue<T>>>
where
    T: Send + Sync + 'static,
    F: Future<Output = Result<(usize, T)>> + Send + 'static,
{
    let (pending, promise) = shared.cache.demand((segment.id, part), estimate).await?;
    if let Some(mut promise) = promise {
        let load = load(Arc::clone(shared), segment.clone());
        tokio::spawn(async move {
            let result = match load.await {
                Ok((size, value)) => promise.resize(size).await.map(|()| value),
                Err(err) => Err(err),
            };
            promise.settle(result);
        });
    }
    pending.wait().await
}

async fn download(
    shared: &BucketInner,
    name: &ObjectName,
    manifest: &Manifest,
    file: IndexFile,
) -> Result<Vec<u8>> {
    let extent = manifest.file(file);
    let size = manifest.indexes_size;
    let bytes = shared.store.range(name, size, extent.range.clone()).await?;
    if extent.crc.is_some_and(|crc| crc != crc32c::crc32c(&bytes)) {
        let why = format!("the index {file:?} does not have the checksum in the manifest");
        return Err(Error::damaged(name, why));
    }
    Ok(bytes)
}

fn thinned<E>(entries: Vec<E>) -> Arc<[E]> {
    let step = entries.len().div_ceil(ENTRIES_MAX).max(1);
    entries.into_iter().step_by(step).collect()
}

fn absolute(segment: &RemoteSegment, relative_offset: i32) -> i64 {
    segment.start_offset.saturating_add(relative_offset.into())
}
