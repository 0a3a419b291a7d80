//! Open transactions, as their coordinators and the partitions' leaders know them. Points in time are milliseconds since the epoch.

use serde::{Deserialize, Serialize};

/// Requests a broker's open transactions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TransactionsQuery {
    /// Lists this transactional id, in any state, instead of the open ones.
    pub id: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TransactionReport {
    /// The transactions that the broker coordinates, oldest first. Each needs DESCRIBE on its id.
    pub transactions: Vec<Transaction>,
    /// No open transaction of this coordinator is missing from the list.
    pub is_complete: bool,
    /// The open transactions in the partitions that the broker leads. Each needs READ on its topic, as DescribeProducers does.
    pub holds: Vec<PartitionHold>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Transaction {
    pub id: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The transaction's state, as ListTransactions names it.
    pub state: String,
    /// The transaction has begun, and its markers are not all written.
    pub is_open: bool,
    /// The start of the transaction, or -1 before the id's first one.
    pub start_ms: i64,
    pub update_ms: i64,
    pub timeout_ms: i32,
    /// The transaction's partitions, by topic.
    pub partitions: Vec<(String, Vec<i32>)>,
}

/// A transaction that is open in a partition. `read_committed` consumers cannot pass its first record.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct PartitionHold {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub start_offset: i64,
    pub high_watermark: i64,
    /// The producer's last write to the partition.
    pub written_ms: i64,
}

/// Requests the transactional ids that have lately timed out, or that keep aborting, newest first. Each needs DESCRIBE on its id.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AbortsQuery {
    /// Selects this transactional id.
    pub id: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct AbortingProducer {
    pub id: String,
    /// The aborts since the id's last commit, and the time of the last one.
    pub count: u32,
    pub last_ms: i64,
    /// The producer's `transaction.timeout.ms`, if a recent abort was for exceeding it.
    pub exceeded_timeout_ms: Option<i32>,
}
