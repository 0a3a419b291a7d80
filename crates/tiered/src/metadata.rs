//! The records of `__remote_log_metadata`, as changes of remote segments (pure).
//!
//! The bytes are Apache Kafka's, so brokers of both kinds share the topic. Records are written without a key.

mod catalog;

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{
    partitioner,
    records::remote_log::{
        RemoteLogRecord, RemoteLogSegmentId, RemoteLogSegmentMetadataRecord,
        RemoteLogSegmentMetadataUpdateRecord, SegmentLeaderEpoch, TopicIdPartition,
    },
    topic_name,
};
use uuid::Uuid;

pub use self::catalog::SegmentCatalog;
use crate::segment::{PartitionId, RemoteSegment, SegmentState};

pub const TOPIC: &str = "__remote_log_metadata";

/// The change that a record makes to a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SegmentChange {
    Add(RemoteSegment),
    Update(SegmentUpdate),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SegmentUpdate {
    partition: PartitionId,
    id: Uuid,
    broker_id: i32,
    event_timestamp_ms: i64,
    custom_metadata: Option<Bytes>,
    state: SegmentState,
}

/// Returns the partition of the metadata topic, among `partition_count`, that holds all records about `partition`.
pub fn partition_of(partition: PartitionId, partition_count: i32) -> i32 {
    // Kafka hashes the partition by Java's `Objects.hash(low bits, high bits, partition)`.
    let (high, low) = partition.topic_id.as_u64_pair();
    #[allow(clippy::cast_possible_truncation, reason = "Java's `Long.hashCode`")]
    let fold = |bits: u64| (bits ^ bits >> 32) as i32;
    let parts = [fold(low), fold(high), partition.index].into_iter();
    let hash = parts.fold(1i32, |hash, part| hash.wrapping_mul(31).wrapping_add(part));
    partitioner::of_key(&hash.to_be_bytes(), partition_count)
}

/// Returns the value of the record that starts the copy of `segment`, whatever its `state` is.
///
/// # Panics
/// If the topic's name is longer than 32,767 bytes. No valid name is.
pub fn started(segment: &RemoteSegment) -> Bytes {
    encode(segment, SegmentState::CopyStarted)
}

/// Returns the value of the record that gives `segment` a new state. `now` is in ms since the epoch. Panics as [`started`] does.
pub fn updated(segment: &RemoteSegment, state: SegmentState, broker_id: i32, now: i64) -> Bytes {
    let record = RemoteLogSegmentMetadataUpdateRecord {
        remote_log_segment_id: record_id(segment),
        broker_id,
        event_timestamp_ms: now,
        // Apache Kafka replaces the segment's custom metadata by that of each update.
        custom_metadata: segment.custom_metadata.clone(),
        remote_log_segment_state: state as i8,
    };
    RemoteLogRecord::from(record).encode()
}

/// Returns the values of the records about a whole segment that was found in the bucket. They keep its upload time, which tells its
/// [history](crate::history). If both are written in one batch, no broker sees an unfinished copy. Panics as [`started`] does.
pub fn found(segment: &RemoteSegment) -> [Bytes; 2] {
    let broker_id = segment.broker_id;
    let time = segment.event_timestamp_ms;
    [started(segment), updated(segment, SegmentState::CopyFinished, broker_id, time)]
}

/// Encodes all of a segment's metadata, with `state`. The value decodes as [`SegmentChange::Add`].
pub(crate) fn encode(segment: &RemoteSegment, state: SegmentState) -> Bytes {
    let epochs = segment.epochs.iter();
    let epochs = epochs.map(|&(leader_epoch, offset)| SegmentLeaderEpoch { leader_epoch, offset });
    let record = RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: record_id(segment),
        start_offset: segment.start_offset,
        end_offset: segment.end_offset,
        broker_id: segment.broker_id,
        max_timestamp_ms: segment.max_timestamp_ms,
        event_timestamp_ms: segment.event_timestamp_ms,
        segment_leader_epochs: epochs.collect(),
        // The size fits, because `segment.bytes` is an `i32` too.
        segment_size_in_bytes: i32::try_from(segment.size_bytes).unwrap_or(i32::MAX),
        custom_metadata: segment.custom_metadata.clone(),
        remote_log_segment_state: state as i8,
        txn_index_empty: segment.txn_index_empty,
    };
    RemoteLogRecord::from(record).encode()
}

impl SegmentChange {
    /// Decodes a record, or returns `None` for a type of record that changes no segment. An error says why the record cannot be used.
    pub(crate) fn decode(value: Bytes) -> Result<Option<SegmentChange>, String> {
        match RemoteLogRecord::decode(value).map_err(|err| err.to_string())? {
            RemoteLogRecord::Segment(record) => Ok(Some(SegmentChange::Add(segment(record)?))),
            RemoteLogRecord::Update(record) => Ok(Some(SegmentChange::Update(SegmentUpdate {
                partition: partition(&record.remote_log_segment_id),
                id: record.remote_log_segment_id.id,
                broker_id: record.broker_id,
                event_timestamp_ms: record.event_timestamp_ms,
                custom_metadata: detached(record.custom_metadata),
                state: state(record.remote_log_segment_state)?,
            }))),
            RemoteLogRecord::PartitionDelete(_) | RemoteLogRecord::Snapshot(_) => Ok(None),
        }
    }

    /// Returns the partition and the id of the changed segment.
    pub(crate) fn subject(&self) -> (PartitionId, Uuid) {
        match self {
            SegmentChange::Add(segment) => (segment.partition, segment.id),
            SegmentChange::Update(update) => (update.partition, update.id),
        }
    }

    /// Changes `known`, which is `None` before the copy starts and after the deletion finishes. A change that is not allowed
    /// leaves it as it is, and the error says why.
    pub(crate) fn apply(self, known: &mut Option<RemoteSegment>) -> Result<(), String> {
        use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};
        let update = match self {
            SegmentChange::Add(segment) if segment.state == CopyStarted => {
                // A known segment stays as it is, so that a repeated record does not make a finished copy unfinished.
                known.get_or_insert(segment);
                return Ok(());
            }
            SegmentChange::Add(segment) => {
                return Err(format!("a new segment is in the state {:?}", segment.state));
            }
            SegmentChange::Update(update) => update,
        };
        match (known.as_mut(), update.state) {
            (None, DeleteFinished) => {}
            (None, to) => return Err(format!("an unknown segment cannot change to {to:?}")),
            (Some(segment), to) => match (segment.state, to) {
                (CopyStarted, CopyStarted | CopyFinished | DeleteStarted)
                | (CopyFinished, CopyFinished | DeleteStarted)
                | (DeleteStarted, DeleteStarted) => {
                    segment.state = to;
                    segment.broker_id = update.broker_id;
                    segment.event_timestamp_ms = update.event_timestamp_ms;
                    // Custom metadata may name the segment's objects, so an update without it does not remove it.
                    if update.custom_metadata.is_some() {
                        segment.custom_metadata = update.custom_metadata;
                    }
                }
                (DeleteStarted, DeleteFinished) => *known = None,
                (from, to) => {
                    return Err(format!("a segment cannot change from {from:?} to {to:?}"));
                }
            },
        }
        Ok(())
    }
}

fn segment(record: RemoteLogSegmentMetadataRecord) -> Result<RemoteSegment, String> {
    let start_offset = record.start_offset;
    let end_offset = record.end_offset;
    if start_offset < 0 || end_offset < start_offset || end_offset == i64::MAX {
        return Err(format!("a segment has the offsets {start_offset} to {end_offset}"));
    }
    let id = record.remote_log_segment_id;
    // The topic's name is checked, because it becomes a part of the names of objects.
    if topic_name::check(&id.topic_id_partition.name).is_err() {
        return Err("a segment's topic has an invalid name".to_owned());
    }
    let size = record.segment_size_in_bytes;
    // The epochs are sorted, because Apache Kafka reads them into a sorted map.
    let epochs = record.segment_leader_epochs.iter();
    let epochs: BTreeMap<i32, i64> = epochs.map(|it| (it.leader_epoch, it.offset)).collect();
    Ok(RemoteSegment {
        partition: partition(&id),
        topic: id.topic_id_partition.name,
        id: id.id,
        start_offset,
        end_offset,
        broker_id: record.broker_id,
        max_timestamp_ms: record.max_timestamp_ms,
        event_timestamp_ms: record.event_timestamp_ms,
        epochs: epochs.into_iter().collect(),
        size_bytes: u64::try_from(size).map_err(|_| format!("a segment has {size} bytes"))?,
        custom_metadata: detached(record.custom_metadata),
        txn_index_empty: record.txn_index_empty,
        state: state(record.remote_log_segment_state)?,
    })
}

/// Copies the bytes, because a slice would keep its whole batch in memory.
fn detached(bytes: Option<Bytes>) -> Option<Bytes> {
    bytes.as_deref().map(Bytes::copy_from_slice)
}

fn state(number: i8) -> Result<SegmentState, String> {
    match number {
        0 => Ok(SegmentState::CopyStarted),
        1 => Ok(SegmentState::CopyFinished),
        2 => Ok(SegmentState::DeleteStarted),
        3 => Ok(SegmentState::DeleteFinished),
        _ => Err(format!("the state {number} is not known")),
    }
}

fn partition(id: &RemoteLogSegmentId) -> PartitionId {
    PartitionId { topic_id: id.topic_id_partition.id, index: id.topic_id_partition.partition }
}

fn record_id(segment: &RemoteSegment) -> RemoteLogSegmentId {
    RemoteLogSegmentId {
        topic_id_partition: TopicIdPartition {
            name: segment.topic.clone(),
            id: segment.partition.topic_id,
            partition: segment.partition.index,
        },
        id: segment.id,
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::Batch;

    use super::*;

    /// The values in a log that Apache Kafka 4.4.0 wrote.
    fn values(dir: &str) -> Vec<Bytes> {
        let root = env!("CARGO_MANIFEST_DIR");
        let log = std::fs::read(format!(
            "{root}/../../tests/broker/dump_log/{dir}/00000000000000000000.log"
        ));
        let batches = Batch::split(log.unwrap().into()).unwrap();
        let records = batches.iter().flat_map(|batch| batch.records(0).unwrap());
        records.map(|record| record.unwrap().value.unwrap()).collect()
    }

    fn sample() -> RemoteSegment {
        RemoteSegment {
            partition: PartitionId {
                topic_id: Uuid::from_u64_pair((-5i64).cast_unsigned(), 77),
                index: 3,
            },
            topic: "a.b-c".to_owned(),
            id: Uuid::from_u64_pair(9, (-9i64).cast_unsigned()),
            start_offset: 10,
            end_offset: 99,
            broker_id: 2,
            max_timestamp_ms: 1_700_000_000_000,
            event_timestamp_ms: 1_700_000_000_001,
            epochs: vec![(1, 10), (4, 50)],
            size_bytes: 4096,
            custom_metadata: Some(Bytes::from_static(&[1, 2, 3])),
            txn_index_empty: false,
            state: SegmentState::CopyStarted,
        }
    }

    #[test]
    fn the_records_of_a_kafka_broker_have_our_bytes_and_our_partition() {
        for (dir, metadata_partition, count) in [("remote-0", 0, 14), ("remote-6", 6, 6)] {
            let mut segments = BTreeMap::new();
            let values = values(dir);
            assert_eq!(values.len(), count);
            for value in values {
                let change = SegmentChange::decode(value.clone()).unwrap().unwrap();
                let (partition, id) = change.subject();
                assert_eq!(partition_of(partition, 7), metadata_partition);
                let known: &mut Option<RemoteSegment> = segments.entry(id).or_default();
                let ours = match &change {
                    SegmentChange::Add(segment) => started(segment),
                    SegmentChange::Update(it) => updated(
                        known.as_ref().unwrap(),
                        it.state,
                        it.broker_id,
                        it.event_timestamp_ms,
                    ),
                };
                assert_eq!(ours, value);
                change.apply(known).unwrap();
            }
        }
    }

    #[test]
    fn each_type_of_record_is_as_kafka_serializes_it() {
        let values = values("remote-types");
        assert_eq!(
            SegmentChange::decode(values[0].clone()),
            Ok(Some(SegmentChange::Add(sample())))
        );
        assert_eq!(
            started(&RemoteSegment { state: SegmentState::CopyFinished, ..sample() }),
            values[0]
        );
        assert_eq!(updated(&sample(), SegmentState::CopyFinished, 3, 1_700_000_000_002), values[1]);
        assert_eq!(SegmentChange::decode(values[2].clone()), Ok(None));
        assert_eq!(SegmentChange::decode(values[3].clone()), Ok(None));
    }

    /// The results of Apache Kafka's `RemoteLogMetadataTopicPartitioner`.
    #[test]
    fn the_partitioner_is_kafkas() {
        for (id, index, expected) in [
            (0xbb1ad57319b89cd868fb0e6f684df992, 254, 9),
            (0x0946b8f0552cf1e5a8ab85dcf7bed9d5, 1748, 36),
            (0x0190e5722719b812f6b55bba28da1b7e, 1562, 33),
            (0x8dd7aee3f27b5db1e9340cfbefe49da9, 189, 49),
            (0x65ad3780e9f9789858f6f13d28ca7a36, 674, 38),
            (0x5e76f39d81a8e924dd4d72731db004fb, 1302, 8),
        ] {
            let topic_id = Uuid::from_u128(id);
            assert_eq!(partition_of(PartitionId { topic_id, index }, 50), expected);
        }
    }

    #[test]
    fn a_segment_with_impossible_fields_is_refused() {
        let faults: [fn(&mut RemoteLogSegmentMetadataRecord); 6] = [
            |it| it.start_offset = -1,
            |it| it.end_offset = 9,
            |it| it.end_offset = i64::MAX,
            |it| it.segment_size_in_bytes = -1,
            |it| it.remote_log_segment_state = 4,
            |it| it.remote_log_segment_id.topic_id_partition.name = "../a".to_owned(),
        ];
        for fault in faults {
            let Ok(RemoteLogRecord::Segment(mut record)) =
                RemoteLogRecord::decode(started(&sample()))
            else {
                panic!("not a segment");
            };
            fault(&mut record);
            let value = RemoteLogRecord::from(record.clone()).encode();
            assert!(SegmentChange::decode(value).is_err(), "{record:?}");
        }
    }
}
