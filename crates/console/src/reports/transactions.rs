//! Open transactions, as their coordinators and the partitions' leaders know them. Points in time are milliseconds since the epoch.

use serde::{Deserialize, Serialize};

use super::Query;

/// A broker's open transactions.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Transactions {
    /// Lists this transactional id, in any state, instead of the open ones.
    pub id: Option<String>,
}

impl Query for Transactions {
    const NAME: &'static str = "transactions";
    type Report = TransactionReport;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct TransactionReport {
    /// Those that the broker coordinates, oldest first. Each needs DESCRIBE on its id.
    pub transactions: Vec<Transaction>,
    /// No open transaction of this coordinator is missing from the list.
    pub is_complete: bool,
    /// In the partitions that the broker leads. Each needs READ on its topic, as DescribeProducers does.
    pub holds: Vec<Hold>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Transaction {
    pub id: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The transaction's state, as ListTransactions names it.
    pub state: String,
    /// It has begun, and its markers are not all written.
    pub is_open: bool,
    /// -1 before the id's first transaction.
    pub start_ms: i64,
    pub update_ms: i64,
    pub timeout_ms: i32,
    /// By topic.
    pub partitions: Vec<(String, Vec<i32>)>,
}

/// A transaction that is open in a partition. `read_committed` consumers cannot pass its first record.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Hold {
    pub topic: String,
    pub partition: i32,
    pub producer_id: i64,
    pub start_offset: i64,
    pub high_watermark: i64,
    /// The producer's last write to the partition.
    pub written_ms: i64,
}

/// The transactional ids that have lately timed out, or that keep aborting. Each needs DESCRIBE on its id.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Failures {
    /// Only this transactional id.
    pub id: Option<String>,
}

impl Query for Failures {
    const NAME: &'static str = "transaction-failures";
    /// Newest first.
    type Report = Vec<Failure>;
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Failure {
    pub id: String,
    /// The aborts since the id's last commit, and the time of the last one.
    pub count: u32,
    pub last_ms: i64,
    /// The producer's `transaction.timeout.ms`, if a recent abort was for exceeding it.
    pub exceeded_timeout_ms: Option<i32>,
}
