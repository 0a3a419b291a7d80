//! The encoding of the records of `__consumer_offsets`, in the versions that Apache Kafka 4.4 writes.

use protocol::{
    records::{EncodedRecord, group::GroupRecord},
    schema::EncodeError,
};

/// Fails if the record has a string of more than 32,767 bytes.
pub(super) fn encode(record: &GroupRecord, out: &mut EncodedRecord) -> Result<(), EncodeError> {
    record.encode(version(record), out)
}

/// Returns the version that Apache Kafka writes. For some records that is not the newest, so that an older broker can read them after a
/// downgrade.
fn version(record: &GroupRecord) -> i16 {
    match record {
        // Only version 1 has an expiry timestamp, which only old clients set.
        GroupRecord::OffsetCommit { value: Some(value), .. } if value.expire_timestamp != -1 => 1,
        GroupRecord::GroupMetadata { .. } => 3,
        other => other.latest_version(),
    }
}
