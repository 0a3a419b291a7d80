//! The manifest of a segment: the JSON of Aiven's plug-in, version 1 (pure).
//!
//! The plug-in refuses fields that it does not know, but skips all of `remoteLogSegmentMetadata`. Our checksums of the index
//! files are therefore in there, as `indexCrc32c`.

use std::{collections::BTreeMap, ops::Range};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{Buf, Bytes};
use serde::Deserialize;
use serde_json::{Value, json};
use storage::properties::encode_uuid;

use crate::segment::RemoteSegment;

/// The largest manifest that is read. One of 1 KiB is usual.
pub(super) const SIZE_MAX: u64 = 1 << 20;

/// The most chunks of a log. It is enough for chunks of 8 KiB in the largest segment.
const CHUNK_COUNT_MAX: usize = 1 << 18;

/// The largest index file that is read. A producer snapshot of this size has over 5 million producers.
const INDEX_SIZE_MAX: u64 = 256 << 20;

/// An offset that no log reaches. It leaves room for the offsets after a described segment.
pub(super) const OFFSET_MAX: i64 = 1 << 62;

/// The files in the `.indexes` object, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexFile {
    Offsets,
    Times,
    ProducerSnapshot,
    LeaderEpochs,
    Aborted,
}

/// The manifest's names of the [`IndexFile`]s.
const FIELDS: [&str; 5] = ["offset", "timestamp", "producerSnapshot", "leaderEpoch", "transaction"];

#[derive(Debug)]
pub(super) struct Manifest {
    /// The chunks of a compressed log, or `None` if the log is not compressed.
    pub(super) chunks: Option<ChunkTable>,
    pub(super) indexes_size: u64,
    files: [IndexExtent; 5],
}

/// The layout of a compressed log, which is a sequence of zstd frames, one for each chunk of the original.
#[derive(Debug)]
pub(super) struct ChunkTable {
    /// The size of each chunk but the last, before compression. It is positive.
    pub(super) original_size: u64,
    /// Where each frame begins, and then the object's size.
    pub(super) positions: Vec<u64>,
}

/// An index file in the `.indexes` object. An absent file is an empty one.
#[derive(Debug, Default)]
pub(super) struct IndexExtent {
    pub(super) range: Range<u64>,
    /// The file's CRC-32C. Manifests of Aiven's plug-in have none.
    pub(super) crc: Option<u32>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredManifest {
    version: String,
    chunk_index: ChunkIndex,
    segment_indexes: BTreeMap<String, Option<StoredExtent>>,
    compression: bool,
    encryption: Option<serde::de::IgnoredAny>,
    remote_log_segment_metadata: Option<StoredMetadata>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ChunkIndex {
    original_chunk_size: u32,
    original_file_size: u32,
    transformed_chunks: Option<String>,
}

#[derive(Deserialize)]
struct StoredExtent {
    position: u32,
    size: u32,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoredMetadata {
    remote_log_segment_id: StoredId,
    index_crc32c: Option<BTreeMap<String, u32>>,
}

#[derive(Deserialize)]
struct StoredId {
    id: String,
}

/// The fields that repeat the segment's metadata. Reads do not need them.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DescribingManifest {
    chunk_index: ChunkIndex,
    remote_log_segment_metadata: DescribedSegment,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct DescribedSegment {
    start_offset: i64,
    end_offset: i64,
    max_timestamp_ms: i64,
    broker_id: i32,
    event_timestamp_ms: i64,
    segment_leader_epochs: BTreeMap<i32, i64>,
}

/// Returns the segment that a manifest describes. `named` has the fields that are in the manifest's name. Fails as [`Manifest::decode`]
/// does.
pub(super) fn describe(
    bytes: &[u8],
    named: &RemoteSegment,
) -> Result<(RemoteSegment, Manifest), String> {
    let description: DescribingManifest = serde_json::from_slice(bytes)
        .map_err(|err| format!("it does not describe its segment, at column {}", err.column()))?;
    let stored = description.remote_log_segment_metadata;
    let mut segment = RemoteSegment {
        end_offset: stored.end_offset,
        broker_id: stored.broker_id,
        max_timestamp_ms: stored.max_timestamp_ms,
        event_timestamp_ms: stored.event_timestamp_ms,
        epochs: stored.segment_leader_epochs.into_iter().collect(),
        size_bytes: description.chunk_index.original_file_size.into(),
        ..named.clone()
    };
    let manifest = Manifest::decode(bytes, &segment)?;
    segment.txn_index_empty = manifest.file(IndexFile::Aborted).range.is_empty();
    let start = stored.start_offset;
    let end = stored.end_offset;
    if start != named.start_offset || !(start..OFFSET_MAX).contains(&end) {
        return Err(format!("it gives the segment the offsets {start} to {end}"));
    }
    if segment.epoch_at(end).is_none() || !segment.epochs.is_sorted_by_key(|it| it.1) {
        return Err("its leader epochs are invalid".into());
    }
    if i32::try_from(segment.size_bytes).is_err() {
        return Err(format!("it gives the segment {} bytes", segment.size_bytes));
    }
    Ok((segment, manifest))
}

/// Encodes the manifest of an uncompressed log. `files` are in the order of [`IndexFile`].
pub(super) fn encode(
    segment: &RemoteSegment,
    chunk_size: u64,
    files: &[Option<Bytes>; 5],
) -> Bytes {
    let mut extents = json!({});
    let mut crcs = json!({});
    let mut position = 0;
    for (field, file) in FIELDS.into_iter().zip(files) {
        extents[field] = Value::Null;
        if let Some(file) = file {
            extents[field] = json!({"position": position, "size": file.len()});
            crcs[field] = crc32c::crc32c(file).into();
            position += file.len();
        }
    }
    let size = segment.size_bytes;
    let manifest = json!({
        "version": "1",
        "chunkIndex": {
            "type": "fixed",
            "originalChunkSize": chunk_size,
            "originalFileSize": size,
            "transformedChunkSize": chunk_size,
            "finalTransformedChunkSize": size - size.saturating_sub(1) / chunk_size * chunk_size,
        },
        "segmentIndexes": extents,
        "compression": false,
        "remoteLogSegmentMetadata": {
            "remoteLogSegmentId": {
                "topicIdPartition": {
                    "topicId": encode_uuid(segment.partition.topic_id),
                    "topicPartition": {"topic": segment.topic, "partition": segment.partition.index},
                },
                "id": encode_uuid(segment.id),
            },
            "startOffset": segment.start_offset,
            "endOffset": segment.end_offset,
            "maxTimestampMs": segment.max_timestamp_ms,
            "brokerId": segment.broker_id,
            "eventTimestampMs": segment.event_timestamp_ms,
            "segmentLeaderEpochs": segment.epochs.iter().copied().collect::<BTreeMap<_, _>>(),
            "indexCrc32c": crcs,
        },
    });
    manifest.to_string().into()
}

impl Manifest {
    /// Decodes the manifest of this segment. An error says why the bytes are no such manifest, and quotes none of them.
    pub(super) fn decode(bytes: &[u8], segment: &RemoteSegment) -> Result<Manifest, String> {
        let stored: StoredManifest = serde_json::from_slice(bytes)
            .map_err(|err| format!("it is no manifest, at column {}", err.column()))?;
        let index = &stored.chunk_index;
        let metadata = &stored.remote_log_segment_metadata;
        if stored.version != "1" {
            return Err("its version is not 1".into());
        }
        if stored.encryption.is_some() {
            return Err("it has the plug-in's encryption, which is not supported".into());
        }
        let id = metadata.as_ref().map(|it| &it.remote_log_segment_id.id);
        if id.is_some_and(|id| *id != encode_uuid(segment.id)) {
            return Err("it belongs to another segment".into());
        }
        if u64::from(index.original_file_size) != segment.size_bytes {
            return Err(format!(
                "it gives the segment {} bytes instead of {}",
                index.original_file_size, segment.size_bytes
            ));
        }
        let chunks = match (stored.compression, &index.transformed_chunks) {
            (false, None) => None,
            _ => Some(ChunkTable::decode(index).ok_or("its list of compressed chunks is invalid")?),
        };
        let crcs = metadata.as_ref().and_then(|it| it.index_crc32c.as_ref());
        let mut files: [IndexExtent; 5] = Default::default();
        let mut end = 0;
        for (field, file) in FIELDS.into_iter().zip(&mut files) {
            let size = match stored.segment_indexes.get(field) {
                Some(Some(it)) if u64::from(it.position) == end => u64::from(it.size),
                Some(None) if field == FIELDS[IndexFile::Aborted as usize] => 0,
                _ => return Err(format!("its entry for the index {field} is invalid")),
            };
            if size > INDEX_SIZE_MAX {
                return Err(format!("it gives the index {field} {size} bytes"));
            }
            file.range = end..end + size;
            file.crc = crcs.and_then(|crcs| crcs.get(field).copied());
            end += size;
        }
        Ok(Manifest { chunks, indexes_size: end, files })
    }

    pub(super) fn file(&self, file: IndexFile) -> &IndexExtent {
        &self.files[file as usize]
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let positions = self.chunks.as_ref().map(|it| size_of_val(&*it.positions));
        size_of::<Manifest>() + positions.unwrap_or(0)
    }
}

impl ChunkTable {
    /// The sizes are base64 of zstd of: their count (4 bytes), the smallest (4), a width (1), each size but the last minus the
    /// smallest, and the last size (4). A single size follows the count directly.
    fn decode(index: &ChunkIndex) -> Option<ChunkTable> {
        let packed = STANDARD.decode(index.transformed_chunks.as_ref()?).ok()?;
        let sizes = zstd::bulk::decompress(&packed, 4 * CHUNK_COUNT_MAX + 9).ok()?;
        let mut sizes = &sizes[..];
        let count = sizes.try_get_u32().ok()?;
        let original_size = Some(index.original_chunk_size).filter(|size| *size > 0)?;
        let is_expected = count == index.original_file_size.div_ceil(original_size);
        if !is_expected || count as usize > CHUNK_COUNT_MAX {
            return None;
        }
        let mut positions = Vec::with_capacity(count as usize + 1);
        let mut position = 0;
        positions.push(position);
        if count > 1 {
            let smallest = u64::from(sizes.try_get_u32().ok()?);
            let width = sizes.try_get_u8().ok().filter(|width| *width <= 4)?;
            for _ in 1..count {
                position += smallest + sizes.try_get_uint(width.into()).ok()?;
                positions.push(position);
            }
        }
        if count > 0 {
            positions.push(position + u64::from(sizes.try_get_u32().ok()?));
        }
        positions
            .is_sorted_by(|a, b| a < b)
            .then_some(ChunkTable { original_size: original_size.into(), positions })
    }
}
