//! The response to ShareFetch (key 78), v1-v2, whose records may stay in their files.
//!
//! The type in the `kafka-protocol` crate needs the records as bytes in memory. Here they may be a range of a file, as in
//! [`crate::fetch`].

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::{
    fetch::Records,
    schema::{responses, schema},
};

schema! {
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
}

responses! {
    ShareFetchResponse,
}
