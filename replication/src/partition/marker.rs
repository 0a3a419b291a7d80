//! Transaction markers.

use protocol::{
    batch::{Batch, BatchBuilder},
    records::control::{ControlRecord, EndTxnMarker},
};
use storage::producers::{AppendOrigin, ProducerStateEntry};

/// The commit or abort of a transaction, which its coordinator sends to each of the transaction's partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TxnMarker {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub commit: bool,
    /// The leader epoch of the coordinator's partition.
    pub coordinator_epoch: i32,
    /// The version is 2 if each transaction bumps the producer's epoch (KIP-890).
    pub transaction_version: i16,
}

impl TxnMarker {
    /// Returns the control batch, and the origin with which it is appended.
    pub fn batch(&self, now: i64) -> (Batch, AppendOrigin) {
        let origin = AppendOrigin::Coordinator { transaction_version: self.transaction_version };
        (self.batch_at(0, now), origin)
    }

    /// Returns the marker with which a leader ends a producer's open transaction by itself.
    pub(super) fn ending(producer_id: i64, producer: &ProducerStateEntry, commit: bool) -> Self {
        Self {
            producer_id,
            producer_epoch: producer.epoch,
            commit,
            coordinator_epoch: producer.coordinator_epoch.max(0),
            transaction_version: 0,
        }
    }

    pub(super) fn batch_at(&self, offset: i64, timestamp: i64) -> Batch {
        let marker = EndTxnMarker { coordinator_epoch: self.coordinator_epoch };
        let record =
            if self.commit { ControlRecord::Commit(marker) } else { ControlRecord::Abort(marker) };
        let (key, value) = record.encode();
        let mut batch = BatchBuilder::new()
            .base_offset(offset)
            .producer(self.producer_id, self.producer_epoch, -1)
            .transactional()
            .control();
        batch.push(timestamp, Some(&key), Some(&value), &[]);
        let Some(batch) = batch.build() else {
            unreachable!("a marker is a few dozen bytes");
        };
        batch
    }
}
