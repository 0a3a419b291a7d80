//! The requests and responses of the transaction coordinator.

use std::{collections::HashSet, sync::Arc};

use kafka_protocol::messages::{
    describe_transactions_response::TransactionState as Described,
    list_transactions_response::TransactionState as Listed,
};
use regex::Regex;

use super::state::{TxnPartitions, TxnStatus};
use crate::ProducerIdAndEpoch;

#[derive(Debug, Clone)]
pub enum TxnRequest {
    Init {
        transactional_id: Arc<str>,
        /// The producer's previous id and epoch, if it resumes after an error.
        expected: Option<ProducerIdAndEpoch>,
        timeout_ms: i32,
        new_id: Option<i64>,
    },
    Add {
        transactional_id: Arc<str>,
        producer: ProducerIdAndEpoch,
        partitions: TxnPartitions,
        client_version: i16,
    },
    Verify {
        transactional_id: Arc<str>,
        producer: ProducerIdAndEpoch,
        partitions: TxnPartitions,
    },
    End {
        transactional_id: Arc<str>,
        producer: ProducerIdAndEpoch,
        commit: bool,
        /// Whether the producer expects a new epoch after the transaction (transaction version 2).
        bumps: bool,
        new_id: Option<i64>,
    },
    /// Reports that every partition of the transaction has its marker, or no longer exists.
    MarkersWritten {
        transactional_id: Arc<str>,
        producer: ProducerIdAndEpoch,
        new_id: Option<i64>,
    },
    Describe(Arc<str>),
    List(TxnFilter),
}

#[derive(Debug, PartialEq)]
pub enum TxnResponse {
    Done,
    /// The producer's id and epoch from now on.
    Producer(ProducerIdAndEpoch),
    /// The caller must repeat the request with `new_id`.
    NeedsId,
    /// The requested partitions that are not part of the transaction.
    Missing(TxnPartitions),
    Described(Box<Described>),
    Listed(Vec<Listed>),
}

/// The filter of ListTransactions, which is sent to every partition of the coordinator. An empty or absent field
/// matches all ids.
#[derive(Debug, Clone, Default)]
pub struct TxnFilter {
    /// The wanted statuses, or `None` for all.
    pub statuses: Option<HashSet<TxnStatus>>,
    pub producer_ids: Arc<HashSet<i64>>,
    /// Selects the transactions that began more than this long ago (ms).
    pub longer_than_ms: Option<i64>,
    /// A pattern that must match the whole transactional id.
    pub pattern: Option<Regex>,
}
