//! The records of `__remote_log_metadata`, as the `toString` methods of Kafka's classes print them.

use std::collections::BTreeMap;

use bytes::Bytes;
use protocol::{
    record::Record,
    records::remote_log::{
        RemoteLogRecord, RemoteLogSegmentId, SegmentLeaderEpoch, TopicIdPartition,
    },
};
use storage::properties::encode_uuid;

const SEGMENT_STATES: [&str; 4] = [
    "COPY_SEGMENT_STARTED",
    "COPY_SEGMENT_FINISHED",
    "DELETE_SEGMENT_STARTED",
    "DELETE_SEGMENT_FINISHED",
];

const PARTITION_STATES: [&str; 3] =
    ["DELETE_PARTITION_MARKED", "DELETE_PARTITION_STARTED", "DELETE_PARTITION_FINISHED"];

/// Formats a record. For an invalid record the reason differs from that of Kafka's tool, which prints the text of a Java exception.
pub(super) fn show(record: &Record) -> String {
    let value = record.value.clone().ok_or_else(|| "the record has no value".to_owned());
    value
        .and_then(|value| RemoteLogRecord::decode(value).map_err(|err| err.to_string()))
        .and_then(text)
        .unwrap_or_else(|why| format!("Error at offset {}, skipping. {why}", record.offset))
}

fn text(record: RemoteLogRecord) -> Result<String, String> {
    Ok(match record {
        RemoteLogRecord::Segment(it) => format!(
            "RemoteLogSegmentMetadata{{remoteLogSegmentId={}, startOffset={}, endOffset={}, brokerId={}, maxTimestampMs={}, \
             eventTimestampMs={}, segmentLeaderEpochs={}, segmentSizeInBytes={}, customMetadata={}, state={}, txnIdxEmpty={}}}",
            segment_id(&it.remote_log_segment_id),
            it.start_offset,
            it.end_offset,
            it.broker_id,
            it.max_timestamp_ms,
            it.event_timestamp_ms,
            epochs(&it.segment_leader_epochs),
            it.segment_size_in_bytes,
            custom_metadata(it.custom_metadata),
            state(&SEGMENT_STATES, it.remote_log_segment_state)?,
            it.txn_index_empty,
        ),
        RemoteLogRecord::Update(it) => format!(
            "RemoteLogSegmentMetadataUpdate{{remoteLogSegmentId={}, customMetadata={}, state={}, eventTimestampMs={}, brokerId={}}}",
            segment_id(&it.remote_log_segment_id),
            custom_metadata(it.custom_metadata),
            state(&SEGMENT_STATES, it.remote_log_segment_state)?,
            it.event_timestamp_ms,
            it.broker_id,
        ),
        RemoteLogRecord::PartitionDelete(it) => format!(
            "RemotePartitionDeleteMetadata{{topicPartition={}, state={}, eventTimestampMs={}, brokerId={}}}",
            partition(&it.topic_id_partition),
            state(&PARTITION_STATES, it.remote_partition_delete_state)?,
            it.event_timestamp_ms,
            it.broker_id,
        ),
        RemoteLogRecord::Snapshot(it) => format!(
            "RemoteLogSegmentMetadataSnapshot{{segmentId={}, startOffset={}, endOffset={}, maxTimestampMs={}, \
             segmentLeaderEpochs={}, segmentSizeInBytes={}, customMetadata={}, state={}, txnIdxEmpty={}}}",
            encode_uuid(it.segment_id),
            it.start_offset,
            it.end_offset,
            it.max_timestamp_ms,
            epochs(&it.segment_leader_epochs),
            it.segment_size_in_bytes,
            custom_metadata(it.custom_metadata),
            state(&SEGMENT_STATES, it.remote_log_segment_state)?,
            it.txn_index_empty,
        ),
    })
}

fn segment_id(id: &RemoteLogSegmentId) -> String {
    format!(
        "RemoteLogSegmentId{{topicIdPartition={}, id={}}}",
        partition(&id.topic_id_partition),
        encode_uuid(id.id)
    )
}

fn partition(it: &TopicIdPartition) -> String {
    format!("{}:{}-{}", encode_uuid(it.id), it.name, it.partition)
}

fn epochs(epochs: &[SegmentLeaderEpoch]) -> String {
    let sorted: BTreeMap<i32, i64> = epochs.iter().map(|it| (it.leader_epoch, it.offset)).collect();
    let entries: Vec<String> =
        sorted.iter().map(|(epoch, offset)| format!("{epoch}={offset}")).collect();
    format!("{{{}}}", entries.join(", "))
}

fn custom_metadata(bytes: Option<Bytes>) -> String {
    bytes.map_or("Optional.empty".to_owned(), |bytes| {
        format!("Optional[CustomMetadata{{{} bytes}}]", bytes.len())
    })
}

fn state(names: &[&'static str], number: i8) -> Result<&'static str, String> {
    let name = usize::try_from(number).ok().and_then(|at| names.get(at));
    name.copied().ok_or_else(|| format!("the state {number} is not known"))
}

#[cfg(test)]
mod tests {
    use protocol::{
        batch::BatchBuilder, records::remote_log::RemoteLogSegmentMetadataUpdateRecord,
    };

    use super::*;

    #[test]
    fn a_record_that_cannot_be_decoded_is_shown_with_the_reason() {
        let update = RemoteLogRecord::from(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_state: 4,
            ..Default::default()
        })
        .encode();
        let mut builder = BatchBuilder::new();
        for value in [Some(&[1, 9, 0][..]), None, Some(&update[..])] {
            builder.push(0, None, value, &[]);
        }
        let records = builder.build().unwrap().records(0).unwrap();
        let shown: Vec<String> = records.map(|record| show(&record.unwrap())).collect();
        assert_eq!(
            shown,
            [
                "Error at offset 0, skipping. metadata record type 9 is not known",
                "Error at offset 1, skipping. the record has no value",
                "Error at offset 2, skipping. the state 4 is not known",
            ]
        );
    }
}
