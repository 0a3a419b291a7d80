//! The batches of the metadata log: built from records, and replayed into an image (pure).

use cluster::{ClusterImage, METADATA_VERSION};
use protocol::{
    batch::{Batch, BatchBuilder},
    records::{
        control::{ControlRecord, LeaderChangeMessage, Voter},
        metadata::{AbortTransactionRecord, MetadataRecord},
    },
};

use crate::error::Error;

/// The largest batch that Apache Kafka's quorum accepts.
const BATCH_SIZE_MAX: usize = 8 << 20;

/// The metadata version of Apache Kafka 4.4.0, by name 4.4-IV2.
pub(crate) const LATEST_METADATA_VERSION: i16 = 33;

/// Replays the batch at `base_offset` into `image`.
pub(crate) fn replay(
    image: &mut ClusterImage,
    batch: &Batch,
    base_offset: i64,
    epoch: i32,
) -> Result<(), Error> {
    let header = batch.header();
    let corrupt = |offset: i64, why: &dyn std::fmt::Display| {
        Error::Corrupt(format!("metadata record at offset {offset}: {why}"))
    };
    let records = batch.records(usize::MAX).map_err(|err| corrupt(base_offset, &err))?;
    image.timestamp = image.timestamp.max(header.max_timestamp);
    for record in records {
        let record = record.map_err(|err| corrupt(base_offset, &err))?;
        // The offset is computed from `base_offset`, because the one in the batch's header may not be assigned yet.
        let offset = base_offset + i64::from(record.offset_delta);
        let value = record.value.ok_or_else(|| corrupt(offset, &"it is empty"))?;
        if header.is_control() {
            let key = record.key.unwrap_or_default();
            let control = ControlRecord::decode(key, value).map_err(|err| corrupt(offset, &err))?;
            image.replay_control(&control);
        } else {
            let metadata = MetadataRecord::decode(value).map_err(|err| {
                let newer = check_version(image, LATEST_METADATA_VERSION);
                newer.err().unwrap_or_else(|| corrupt(offset, &err))
            })?;
            image.replay(offset, &metadata)?;
        }
    }
    image.offset = base_offset + i64::from(header.last_offset_delta);
    image.epoch = epoch;
    Ok(())
}

/// The batch that starts a term.
pub(crate) fn leader_change(leader: i32, voters: &[i32], now: i64) -> Batch {
    let voter = |id: &i32| Voter { voter_id: *id, ..Voter::default() };
    let message = LeaderChangeMessage {
        leader_id: leader,
        // Only the leader's own vote is listed, because openraft does not report which other voters have granted theirs.
        granting_voters: vec![voter(&leader)],
        voters: voters.iter().map(voter).collect(),
        ..LeaderChangeMessage::default()
    };
    control_batch(&ControlRecord::LeaderChange(message), now)
        .build()
        .expect("one small record is a batch")
}

/// The batch that aborts an earlier leader's open metadata transaction. Brokers may have fetched its records, so they are not truncated.
pub(crate) fn abort_transaction(image: &ClusterImage, now: i64) -> Result<Option<Batch>, Error> {
    if !image.is_in_transaction() {
        return Ok(None);
    }
    let abort = MetadataRecord::AbortTransaction(AbortTransactionRecord {
        reason: Some("Controller failover".to_owned()),
    });
    record_batch(&[abort], image.feature(METADATA_VERSION), now)
}

pub(crate) fn control_batch(record: &ControlRecord, now: i64) -> BatchBuilder {
    let (key, value) = record.encode();
    let mut batch = BatchBuilder::new().control();
    batch.push(now, Some(&key), Some(&value), &[]);
    batch
}

/// Encodes records as one batch, in the record versions of `metadata_version`. Returns `None` if the batch would be empty.
pub(crate) fn record_batch(
    records: &[MetadataRecord],
    metadata_version: i16,
    now: i64,
) -> Result<Option<Batch>, Error> {
    let mut batch = BatchBuilder::new();
    for record in records {
        let value =
            record.encode_for(metadata_version).map_err(|err| Error::TooLarge(err.to_string()))?;
        if let Some(value) = value {
            batch.push(now, None, Some(&value), &[]);
        }
    }
    if batch.is_empty() {
        return Ok(None);
    }
    let batch = batch
        .build()
        .filter(|batch| batch.bytes().len() <= BATCH_SIZE_MAX)
        .ok_or_else(|| Error::TooLarge(format!("{} metadata records", records.len())))?;
    Ok(Some(batch))
}

/// Fails if the image's metadata.version is above `newest`: this release could not read all of its records.
pub(crate) fn check_version(image: &ClusterImage, newest: i16) -> Result<(), Error> {
    let level = image.feature(METADATA_VERSION);
    if level <= newest {
        return Ok(());
    }
    Err(Error::Setup(format!(
        "the cluster has metadata.version {level}, and this version of the software knows {newest} and older: start the newer \
         version again; nothing has been changed"
    )))
}
