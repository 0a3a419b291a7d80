//! Messages of share groups (KIP-932) in the versions of Apache Kafka 4.4, which the codec lacks.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::{
    fetch::Records,
    records::share::StateBatch,
    schema::{requests, responses, schema},
};

schema! {
    /// A member fetches records, and acknowledges those that it has received before.
    pub struct ShareFetchRequest 1..=2, flexible 0 {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        /// 0 opens a session, and -1 ends it.
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        /// The number of records that one entry of `acquired_records` should have.
        batch_size: i32,
        /// 0 if the last batch may bring more records than `max_records`, 1 if not (KIP-1206).
        share_acquire_mode: i8 [2..; ignorable],
        /// Some of the acknowledgements only renew locks (KIP-1222).
        is_renew_ack: bool [2..],
        topics: Vec<FetchTopic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
    }

    pub struct FetchTopic 1..=2, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<FetchPartition>,
    }

    pub struct FetchPartition 1..=2, flexible 0 {
        partition_index: i32,
        acknowledgement_batches: Vec<AcknowledgementBatch>,
    }

    pub struct AcknowledgementBatch 1..=2, flexible 0 {
        first_offset: i64,
        last_offset: i64,
        /// One type for each offset, or a single one for all of them.
        acknowledge_types: Vec<i8>,
    }

    pub struct ForgottenTopic 1..=2, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }

    pub struct ShareFetchResponse 1..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchableTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct ShareFetchableTopicResponse 1..=2, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<PartitionData>,
    }

    pub struct PartitionData 1..=2, flexible 0 {
        partition_index: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acknowledge_error_code: i16,
        acknowledge_error_message: Option<StrBytes>,
        current_leader: LeaderIdAndEpoch,
        /// The producers' batches in full. The member uses only the records that it has acquired.
        records: Records,
        acquired_records: Vec<AcquiredRecords>,
    }

    /// Both fields are 0 if there is no leader to report.
    pub struct LeaderIdAndEpoch 1..=2, flexible 0 {
        leader_id: i32,
        leader_epoch: i32,
    }

    pub struct AcquiredRecords 1..=2, flexible 0 {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }

    pub struct NodeEndpoint 1..=2, flexible 0 {
        node_id: i32,
        host: StrBytes,
        port: i32,
        rack: Option<StrBytes>,
    }

    /// A member acknowledges its records.
    pub struct ShareAcknowledgeRequest 1..=2, flexible 0 {
        group_id: Option<StrBytes>,
        member_id: Option<StrBytes>,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<FetchTopic>,
    }

    pub struct ShareAcknowledgeResponse 1..=2, flexible 0 {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        acquisition_lock_timeout_ms: i32 [2..; ignorable],
        responses: Vec<ShareAcknowledgeTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct ShareAcknowledgeTopicResponse 1..=2, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<AcknowledgedPartition>,
    }

    pub struct AcknowledgedPartition 1..=2, flexible 0 {
        partition_index: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        current_leader: LeaderIdAndEpoch,
    }
}

schema! {
    /// The progress of share groups, for admin clients.
    pub struct DescribeShareGroupOffsetsResponse 0..=1, flexible 0 {
        throttle_time_ms: i32,
        groups: Vec<OffsetsOfGroup>,
    }

    pub struct OffsetsOfGroup 0..=1, flexible 0 {
        group_id: StrBytes,
        topics: Vec<OffsetsOfTopic>,
        error_code: i16,
        error_message: Option<StrBytes>,
    }

    pub struct OffsetsOfTopic 0..=1, flexible 0 {
        topic_name: StrBytes,
        topic_id: Uuid,
        partitions: Vec<OffsetOfPartition>,
    }

    pub struct OffsetOfPartition 0..=1, flexible 0 {
        partition_index: i32,
        start_offset: i64,
        leader_epoch: i32,
        /// The number of records that are still to be processed, or -1 if it is not known (KIP-1226).
        lag: i64 [1..; ignorable] = -1,
        error_code: i16,
        error_message: Option<StrBytes>,
    }
}

// Brokers send the following messages to each other.
schema! {
    /// A partition's leader stores the delivery state of its records at the share coordinator.
    pub struct WriteShareGroupStateRequest 0..=1, flexible 0 {
        group_id: StrBytes,
        topics: Vec<WriteStateData>,
    }

    pub struct WriteStateData 0..=1, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<WriteStatePartition>,
    }

    pub struct WriteStatePartition 0..=1, flexible 0 {
        partition: i32,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [1..; ignorable] = -1,
        state_batches: Vec<StateBatch>,
    }

    /// The progress of share groups, as the share coordinator has stored it.
    pub struct ReadShareGroupStateSummaryResponse 0..=1, flexible 0 {
        results: Vec<SummaryOfTopic>,
    }

    pub struct SummaryOfTopic 0..=1, flexible 0 {
        topic_id: Uuid,
        partitions: Vec<SummaryOfPartition>,
    }

    pub struct SummaryOfPartition 0..=1, flexible 0 {
        partition: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [1..; ignorable] = -1,
    }
}

requests! {
    ShareFetchRequest,
    ShareAcknowledgeRequest,
    WriteShareGroupStateRequest,
}

responses! {
    ShareFetchResponse,
    ShareAcknowledgeResponse,
    ReadShareGroupStateSummaryResponse,
    DescribeShareGroupOffsetsResponse,
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use kafka_protocol::{
        messages::{self, GroupId, share_fetch_request as codec},
        protocol::Encodable,
    };

    use super::*;

    #[test]
    fn a_fetch_is_that_of_the_codec_and_since_v2_says_how_it_acquires() {
        let ours = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("m".into()),
            share_session_epoch: 3,
            max_records: 5,
            topics: vec![FetchTopic {
                topic_id: Uuid::from_bytes([9; 16]),
                partitions: vec![FetchPartition {
                    partition_index: 1,
                    acknowledgement_batches: vec![AcknowledgementBatch {
                        first_offset: 7,
                        last_offset: 8,
                        acknowledge_types: vec![1, 2],
                    }],
                }],
            }],
            ..ShareFetchRequest::default()
        };
        let batch = codec::AcknowledgementBatch::default()
            .with_first_offset(7)
            .with_last_offset(8)
            .with_acknowledge_types(vec![1, 2]);
        let partition = codec::FetchPartition::default()
            .with_partition_index(1)
            .with_acknowledgement_batches(vec![batch]);
        let topic = codec::FetchTopic::default()
            .with_topic_id(Uuid::from_bytes([9; 16]))
            .with_partitions(vec![partition]);
        let theirs = messages::ShareFetchRequest::default()
            .with_group_id(Some(GroupId("g".into())))
            .with_member_id(Some("m".into()))
            .with_share_session_epoch(3)
            .with_max_records(5)
            .with_topics(vec![topic]);
        let mut written = BytesMut::new();
        theirs.encode(&mut written, 1).expect("the codec writes it");
        assert_eq!(ours.encode(1).expect("a request"), written);
        let newer = ShareFetchRequest { share_acquire_mode: 1, is_renew_ack: true, ..ours };
        let written = newer.encode(2).expect("a request");
        let decoded = ShareFetchRequest::decode(&mut Bytes::from(written), 2);
        assert_eq!(decoded, Ok(newer));
    }
}
