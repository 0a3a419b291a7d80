//! Records of `__transaction_state`, as Apache Kafka 4.4 writes them.

use std::{collections::BTreeSet, sync::Arc};

use protocol::records::transaction::{
    PartitionsSchema, TransactionLogKey, TransactionLogValue, TransactionRecord,
};

use super::state::{TxnState, TxnStatus};
use crate::ProducerIdAndEpoch;

/// Builds the record that stores the whole state of a transactional id.
pub(super) fn of_state(transactional_id: &str, state: &TxnState) -> TransactionRecord {
    let topics = state.partitions.iter().map(|(topic, indexes)| PartitionsSchema {
        topic: topic.to_string(),
        partition_ids: indexes.iter().copied().collect(),
    });
    let value = TransactionLogValue {
        producer_id: state.producer.id,
        producer_epoch: state.producer.epoch,
        transaction_timeout_ms: state.timeout_ms,
        transaction_status: state.status as i8,
        // Apache Kafka writes null for the partitions in this status only.
        transaction_partitions: match state.status {
            TxnStatus::Empty => None,
            _ => Some(topics.collect()),
        },
        transaction_last_update_timestamp_ms: state.last_update_timestamp,
        transaction_start_timestamp_ms: state.start_timestamp,
        previous_producer_id: state.previous_producer_id,
        next_producer_id: state.next_producer_id,
        client_transaction_version: state.client_version,
        ..TransactionLogValue::default()
    };
    TransactionRecord::TransactionLog { key: key(transactional_id), value: Some(value) }
}

pub(super) fn tombstone(transactional_id: &str) -> TransactionRecord {
    TransactionRecord::TransactionLog { key: key(transactional_id), value: None }
}

fn key(transactional_id: &str) -> TransactionLogKey {
    TransactionLogKey { transactional_id: transactional_id.to_owned() }
}

/// Decodes a record's value. Returns `None` for a status that is never written.
pub(super) fn state(value: TransactionLogValue) -> Option<TxnState> {
    let topics = value.transaction_partitions.unwrap_or_default();
    let partitions = topics.into_iter().map(|topic| {
        let indexes: BTreeSet<i32> = topic.partition_ids.into_iter().collect();
        (Arc::from(topic.topic), indexes)
    });
    Some(TxnState {
        producer: ProducerIdAndEpoch::new(value.producer_id, value.producer_epoch),
        previous_producer_id: value.previous_producer_id,
        next_producer_id: value.next_producer_id,
        timeout_ms: value.transaction_timeout_ms,
        status: status(value.transaction_status)?,
        partitions: partitions.collect(),
        start_timestamp: value.transaction_start_timestamp_ms,
        last_update_timestamp: value.transaction_last_update_timestamp_ms,
        client_version: value.client_transaction_version,
    })
}

fn status(number: i8) -> Option<TxnStatus> {
    use TxnStatus::*;
    let all = [Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit, CompleteAbort];
    all.into_iter().find(|status| *status as i8 == number)
}
