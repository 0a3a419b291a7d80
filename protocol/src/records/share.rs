//! The records of `__share_group_state`: the delivery state of a partition's records in share groups (KIP-932).
//!
//! A snapshot has all that is known. The updates after it, which name the snapshot's epoch, have what was written since.

use bytes::Bytes;
use uuid::Uuid;

use crate::{
    error::DecodeError,
    json::Json,
    records::coordinator_records,
    schema::{self, EncodeError, Field, schema},
};

coordinator_records! {
    /// A record of the share coordinator's log.
    ShareRecord {
        ShareSnapshot(ShareKey, ShareSnapshotValue) = 0,
        ShareUpdate(ShareKey, ShareUpdateValue) = 1,
    }
}

// Keys have no flexible version, and no version but 0.
schema! {
    pub struct ShareKey 0..=0, flexible 1 {
        group_id: String,
        topic_id: Uuid,
        partition: i32,
    }

    pub struct ShareSnapshotValue 0..=0, flexible 0 {
        snapshot_epoch: i32,
        state_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        /// The number of records after the start offset that have a final outcome, or -1 if it is not known.
        delivery_complete_count: i32 [0.., tag 0] = -1,
        create_timestamp: i64,
        write_timestamp: i64,
        state_batches: Vec<StateBatch>,
    }

    pub struct ShareUpdateValue 0..=0, flexible 0 {
        snapshot_epoch: i32,
        leader_epoch: i32,
        start_offset: i64,
        delivery_complete_count: i32 [0.., tag 0] = -1,
        state_batches: Vec<StateBatch>,
    }

    /// Records in a row that share an outcome.
    pub struct StateBatch 0..=0, flexible 0 {
        first_offset: i64,
        last_offset: i64,
        /// 0 available, 2 acknowledged, 3 being archived, 4 archived.
        delivery_state: i8,
        delivery_count: i16,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_record_is_read_back_from_its_newest_version() {
        for record in one_of_each() {
            let (key, value) = record.encoded(record.latest_version()).unwrap();
            assert_eq!(ShareRecord::decode(key, value), Ok(record));
        }
    }
}
