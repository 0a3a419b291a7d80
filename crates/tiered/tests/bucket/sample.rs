//! Segments for the tests, and what reading them must give.

use std::{fs, ops::Range, path::Path};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::{BufMut, Bytes};
use protocol::batch::{BatchBuilder, BatchHeader};
use serde_json::{Value, json};
use storage::{
    aborted::AbortedTxn,
    disk::{self, OpenMode},
    index::{IndexEntry, OffsetEntry, TimeEntry},
    properties::encode_uuid,
};
use tiered::{
    bucket::{Bucket, Error, IndexFiles, SegmentUpload},
    segment::{PartitionId, RemoteSegment, SegmentState},
};
use uuid::Uuid;

use crate::MIB;

pub(crate) const START: i64 = 1000;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Shape {
    /// The offsets that are left out before the batch.
    pub(crate) gap: i64,
    pub(crate) record_count: i64,
    /// The value size of the first record. The others are empty.
    pub(crate) value_size: usize,
    /// The timestamp of the first record. Each further one is 1 ms later.
    pub(crate) timestamp: i64,
}

#[derive(Clone)]
pub(crate) struct Sample {
    pub(crate) segment: RemoteSegment,
    pub(crate) log: Bytes,
    pub(crate) batches: Vec<(Range<usize>, BatchHeader)>,
    pub(crate) aborted: Vec<AbortedTxn>,
    offset_index: Bytes,
    time_index: Bytes,
}

impl Sample {
    /// Batches of two records, without gaps, 10 ms apart.
    pub(crate) fn even(count: i64, value_size: usize) -> Sample {
        let shape = |at| Shape { gap: 0, record_count: 2, value_size, timestamp: 10 * (at + 1) };
        Sample::new(&(0..count).map(shape).collect::<Vec<_>>(), 2)
    }

    /// Every `interval`th batch is in the indexes. The second half of the batches has another leader epoch.
    pub(crate) fn new(shapes: &[Shape], interval: usize) -> Sample {
        let (mut log, mut offset_index, mut time_index) = (Vec::new(), Vec::new(), Vec::new());
        let (mut batches, mut epochs) = (Vec::new(), vec![(3, START)]);
        let (mut offset, mut newest, mut indexed_time) = (START, (-1, 0), -1);
        let pattern: Vec<u8> = (0..=250).collect();
        for (at, shape) in shapes.iter().enumerate() {
            if at > 0 && at == shapes.len() / 2 {
                epochs.push((6, offset));
            }
            let builder = BatchBuilder::new().base_offset(offset + shape.gap);
            let mut builder = builder.leader_epoch(epochs.last().unwrap().0);
            let value = pattern.repeat(shape.value_size / pattern.len() + 2);
            let mut value = &value[at % pattern.len()..][..shape.value_size];
            for record in 0..shape.record_count {
                builder.push(shape.timestamp + record, None, Some(value), &[]);
                value = &[];
            }
            let batch = builder.build().unwrap();
            let header = *batch.header();
            let relative_offset = (header.last_offset() - START).try_into().unwrap();
            if header.max_timestamp > newest.0 {
                newest = (header.max_timestamp, relative_offset);
            }
            if at > 0 && at % interval == 0 {
                let position = log.len().try_into().unwrap();
                OffsetEntry { relative_offset, position }.encode(&mut offset_index);
                let (timestamp, relative_offset) = newest;
                if std::mem::replace(&mut indexed_time, timestamp) < timestamp {
                    TimeEntry { timestamp, relative_offset }.encode(&mut time_index);
                }
            }
            batches.push((log.len()..log.len() + header.size, header));
            log.extend_from_slice(batch.bytes());
            offset = header.next_offset();
        }
        let aborted = (offset > START + 1).then_some(AbortedTxn {
            producer_id: 7,
            first_offset: START,
            last_offset: offset - 1,
            last_stable_offset: offset,
        });
        let segment = RemoteSegment {
            partition: PartitionId { topic_id: Uuid::from_u128(1), index: 7 },
            topic: "my-topic.a".into(),
            id: Uuid::new_v4(),
            start_offset: START,
            end_offset: (offset - 1).max(START),
            broker_id: 1,
            max_timestamp_ms: newest.0,
            event_timestamp_ms: 5,
            epochs,
            size_bytes: log.len() as u64,
            custom_metadata: None,
            txn_index_empty: aborted.is_none(),
            state: SegmentState::CopyFinished,
        };
        Sample {
            segment,
            log: log.into(),
            batches,
            aborted: aborted.into_iter().collect(),
            offset_index: offset_index.into(),
            time_index: time_index.into(),
        }
    }

    pub(crate) fn files(&self) -> SegmentUpload {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, &self.log).unwrap();
        let txn_index = self.aborted.first().map(|it| it.encode().to_vec().into());
        SegmentUpload {
            log: disk::real().open(file.path(), OpenMode::Open).unwrap().into(),
            indexes: IndexFiles {
                offset_index: self.offset_index.clone(),
                time_index: self.time_index.clone(),
                txn_index,
                producer_snapshot: "producers".into(),
                leader_epochs: "epochs".into(),
            },
        }
    }

    pub(crate) async fn upload(&self, bucket: &Bucket) -> Result<(), Error> {
        bucket.upload(&self.segment, self.files()).await
    }

    pub(crate) fn name(&self, suffix: &str) -> String {
        let id = encode_uuid(self.segment.id);
        let topic = &self.segment.topic;
        format!("{topic}-AAAAAAAAAAAAAAAAAAAAAQ/7/00000000000000001000-{id}.{suffix}")
    }

    /// Returns the bytes that [`Bucket::read`] must return.
    pub(crate) fn expected(&self, offset: i64, end: i64, max_bytes: usize) -> Bytes {
        let batches = self.batches.iter();
        let batches = batches.filter(|(_, it)| (offset..end).contains(&it.last_offset()));
        let mut ranges = batches.map(|(range, _)| range);
        let Some(first) = ranges.next() else {
            return Bytes::new();
        };
        let last = ranges.take_while(|it| it.end - first.start <= max_bytes).last();
        self.log.slice(first.start..last.unwrap_or(first).end)
    }

    /// Reads as a consumer does, up to the end or the first error, and compares. Returns how many bytes it got.
    pub(crate) async fn consume(
        &self,
        bucket: &Bucket,
        max_bytes: usize,
    ) -> (usize, Result<(), Error>) {
        let mut position = 0;
        let mut offset = START;
        loop {
            let bytes = match bucket.read(&self.segment, offset, i64::MAX, max_bytes).await {
                Ok(bytes) if !bytes.is_empty() => bytes,
                result => return (position, result.map(drop)),
            };
            assert!(self.log[position..].starts_with(&bytes), "at {position}");
            position += bytes.len();
            let last = self.batches.binary_search_by_key(&position, |(it, _)| it.end);
            offset = self.batches[last.expect("whole batches")].1.next_offset();
            tokio::task::yield_now().await;
        }
    }

    pub(crate) async fn verify(&self, bucket: &Bucket) {
        assert_eq!(self.consume(bucket, MIB).await, (self.log.len(), Ok(())));
    }

    /// The three objects as the plug-in writes them: without our checksums, and with a chunk size also compressed.
    pub(crate) fn as_of_the_plug_in(&self, chunk_size: Option<usize>) -> [(String, Bytes); 3] {
        let txn_index: Vec<u8> = self.aborted.iter().flat_map(AbortedTxn::encode).collect();
        let files: [(&str, &[u8]); 5] = [
            ("offset", &self.offset_index),
            ("timestamp", &self.time_index),
            ("producerSnapshot", b"producers"),
            ("leaderEpoch", b"epochs"),
            ("transaction", &txn_index),
        ];
        let (mut extents, mut indexes) = (json!({}), Vec::new());
        for (field, file) in files {
            extents[field] = json!({"position": indexes.len(), "size": file.len()});
            indexes.extend_from_slice(file);
        }
        if txn_index.is_empty() {
            extents["transaction"] = Value::Null;
        }
        let size = self.log.len();
        let mut chunk_index = json!({
            "type": "fixed", "originalChunkSize": 1 << 29, "originalFileSize": size,
            "transformedChunkSize": 1 << 29, "finalTransformedChunkSize": size,
        });
        let mut log = self.log.clone();
        if let Some(chunk_size) = chunk_size {
            let compress = |bytes: &[u8]| zstd::bulk::compress(bytes, 3).unwrap();
            let frames: Vec<Vec<u8>> = self.log.chunks(chunk_size).map(compress).collect();
            let sizes: Vec<u64> = frames.iter().map(|frame| frame.len() as u64).collect();
            let (last, others) = sizes.split_last().unwrap();
            let mut list = Vec::new();
            list.put_uint(sizes.len() as u64, 4);
            if let Some(smallest) = others.iter().min() {
                list.put_uint(*smallest, 4);
                list.put_u8(3);
                others.iter().for_each(|it| list.put_uint(it - smallest, 3));
            }
            list.put_uint(*last, 4);
            chunk_index = json!({
                "type": "variable", "originalChunkSize": chunk_size, "originalFileSize": size,
                "transformedChunks": STANDARD.encode(compress(&list)),
            });
            log = frames.concat().into();
        }
        let manifest = json!({
            "version": "1", "chunkIndex": chunk_index, "segmentIndexes": extents, "compression": chunk_size.is_some(),
        });
        [
            (self.name("log"), log),
            (self.name("indexes"), indexes.into()),
            (self.name("rsm-manifest"), manifest.to_string().into()),
        ]
    }

    pub(crate) fn write_as_the_plug_in(&self, root: &Path, chunk_size: Option<usize>) {
        for (name, bytes) in self.as_of_the_plug_in(chunk_size) {
            let path = root.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
    }

    /// Takes the sample through every call of an empty bucket.
    pub(crate) async fn round_trip(&self, bucket: &Bucket) {
        let segment = &self.segment;
        let list = || bucket.list(&segment.topic, segment.partition, |_, _| true);
        bucket.check().await.unwrap();
        assert_eq!(list().await.unwrap(), []);
        self.upload(bucket).await.unwrap();
        self.verify(bucket).await;
        let (range, last) = self.batches.last().unwrap();
        let read = bucket.read(segment, last.last_offset(), i64::MAX, 1).await;
        assert!(read.unwrap() == self.log.slice(range.clone()));
        let found = bucket.find_timestamp(segment, last.max_timestamp, 0..i64::MAX);
        assert_eq!(found.await.unwrap().unwrap().offset, last.last_offset());
        assert_eq!(*bucket.aborted(segment).await.unwrap(), self.aborted);
        let state = bucket.aux_state(segment).await.unwrap();
        assert_eq!([state.producer_snapshot, state.leader_epochs], ["producers", "epochs"]);
        let objects = list().await.unwrap();
        assert_eq!(objects.len(), 3);
        bucket.delete_object(&objects[0]).await.unwrap();
        bucket.delete(segment).await.unwrap();
        assert_eq!(list().await.unwrap(), []);
        let read = bucket.read(segment, START, i64::MAX, 1).await;
        crate::damaged(read, &[&self.name("rsm-manifest"), "missing"]);
    }
}
