//! The requests and responses of the transaction coordinator.

use std::{collections::HashSet, sync::Arc};

use kafka_protocol::messages::{
    describe_transactions_response::TransactionState as Described,
    list_transactions_response::TransactionState as Listed,
};
use regex::Regex;

use super::state::{Partitions, Status};
use crate::Producer;

#[derive(Debug, Clone)]
pub enum Request {
    Init {
        transactional_id: Arc<str>,
        /// The producer's previous id and epoch, if it resumes after an error.
        expected: Option<Producer>,
        timeout_ms: i32,
        new_id: Option<i64>,
    },
    Add {
        transactional_id: Arc<str>,
        producer: Producer,
        partitions: Partitions,
        client_version: i16,
    },
    Verify {
        transactional_id: Arc<str>,
        producer: Producer,
        partitions: Partitions,
    },
    End {
        transactional_id: Arc<str>,
        producer: Producer,
        commit: bool,
        /// Does the producer expect to have another epoch afterwards?
        bumps: bool,
        new_id: Option<i64>,
    },
    /// Every partition of the transaction has its marker, or is gone.
    MarkersWritten {
        transactional_id: Arc<str>,
        producer: Producer,
        new_id: Option<i64>,
    },
    Describe(Arc<str>),
    List(ListFilter),
}

#[derive(Debug, PartialEq)]
pub enum Response {
    Done,
    /// The producer's id and epoch from now on.
    Producer(Producer),
    /// The caller must repeat the request with `new_id`.
    NeedsId,
    /// The requested partitions that are not part of the transaction.
    Missing(Partitions),
    Described(Box<Described>),
    Listed(Vec<Listed>),
}

/// The filter of ListTransactions, which is sent to every partition of the coordinator. An empty or absent field
/// matches all ids.
#[derive(Debug, Clone, Default)]
pub struct ListFilter {
    /// `None` matches every status.
    pub statuses: Option<HashSet<Status>>,
    pub producer_ids: Arc<HashSet<i64>>,
    /// Those that have been going on for longer (ms).
    pub longer_than_ms: Option<i64>,
    /// Has to match the whole of an id.
    pub pattern: Option<Regex>,
}
