//! The calls that clients make to the balancer, and what it reports.
//!
//! Clients of other releases read these types as JSON, so a new field needs a default.

use serde::{Deserialize, Serialize};

use crate::ReplicaMove;

/// A client's call to the balancer. The response is the [`BalancerStatus`] after the call.
///
/// Its text is an infinitive, such as "balance the cluster", and includes no name that a client has chosen.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "snake_case")]
pub enum BalancerCall {
    /// Changes nothing.
    #[display("describe the cluster")]
    Describe,
    /// Changes nothing. The status is what it would be after [`BalancerCall::Execute`], with up to `moves_max` planned moves.
    #[display("plan a balancing")]
    Plan { moves_max: usize },
    /// Starts one balancing, whatever the mode.
    #[display("balance the cluster")]
    Execute,
    /// Ends a requested balancing and all changes of replication factors, and cancels their moves.
    #[display("cancel its moves")]
    Cancel,
    /// Moves all replicas off a broker. Without `ignores_racks` it is refused if a partition would be left in fewer racks.
    #[display("decommission broker {id}")]
    Decommission { id: i32, ignores_racks: bool },
    /// The broker takes replicas again, and the moves off it are cancelled.
    #[display("keep broker {id}")]
    Recommission { id: i32 },
    /// Changes the replication factor of topics. The whole call is refused if one of them cannot have the factor.
    #[display("give {} topic(s) the replication factor {factor}", topics.len())]
    SetFactor { topics: Vec<String>, factor: usize },
}

/// The balancer's report to a client: the brokers' load, the moves, and the obstacles.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BalancerStatus {
    /// The balancer's settings with their values, the mode first.
    pub settings: Vec<(String, String)>,
    /// Whether the load is being evened out, on request or in the mode `continuous`.
    pub is_balancing: bool,
    /// The topics whose replication factor is being changed, each with its new factor.
    pub factors: Vec<(String, usize)>,
    /// The brokers, in ascending order of their ids. Unregistered brokers are included while they have replicas.
    pub brokers: Vec<BrokerStatus>,
    /// The balancer's reassignments in progress. One whose partition has no leader is among the obstacles instead.
    pub moving: Vec<MoveProgress>,
    /// The first few of the moves that have not started, in their order. `planned_count` counts them all.
    pub planned: Vec<ReplicaMove>,
    pub planned_count: usize,
    /// The bytes that the moves in progress and all planned ones still have to copy.
    pub remaining_bytes: u64,
    /// Sentences on what cannot be done now, and why. The response to a call also names the brokers' stray logs.
    pub obstacles: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerStatus {
    pub id: i32,
    pub rack: Option<String>,
    pub state: BrokerState,
    pub is_decommissioned: bool,
    /// The size of the broker's disks, or 0 if it has not reported.
    pub total_bytes: u64,
    /// The bytes that the broker's disks hold besides replicas.
    pub other_bytes: u64,
    /// The present load. A moving replica counts on both brokers.
    pub now: BrokerLoad,
    /// The load when all moves have ended.
    pub after: BrokerLoad,
}

#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[serde(rename_all = "kebab-case")]
#[display(rename_all = "lowercase")]
pub enum BrokerState {
    /// The broker runs and has reported its load. Only such a broker gets replicas.
    Active,
    /// All log directories of the broker are cordoned.
    Cordoned,
    /// The broker runs Apache Kafka, which reports no load.
    Unsupported,
    /// The broker's load report is late.
    Unreported,
    /// The broker is fenced or shutting down.
    Offline,
    /// The broker has been fenced for `sordini.balancer.broker.failure.ms`, or is not registered.
    Dead,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerLoad {
    pub replicas: u64,
    /// The partitions that the broker leads.
    pub leaders: u64,
    pub size_bytes: u64,
    /// The bytes that are written in a second, averaged over five minutes.
    pub write_rate: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveProgress {
    #[serde(flatten)]
    pub started: ReplicaMove,
    /// The bytes that the target has copied, according to its last report.
    pub copied_bytes: u64,
}

impl BalancerCall {
    /// Whether the call changes anything, and so needs ALTER on the cluster. The other calls need DESCRIBE.
    pub fn is_change(&self) -> bool {
        !matches!(self, Self::Describe | Self::Plan { .. })
    }
}

impl BalancerStatus {
    /// Returns the value of `sordini.balancer.mode`.
    pub fn mode(&self) -> &str {
        self.settings.first().map_or("off", |(_, value)| value)
    }

    pub fn broker(&self, id: i32) -> Option<&BrokerStatus> {
        self.brokers.iter().find(|it| it.id == id)
    }

    /// Returns the number of moves that are in progress or planned.
    pub fn remaining_count(&self) -> usize {
        self.moving.len() + self.planned_count
    }
}

impl BrokerStatus {
    /// Returns the share of the broker's disks that this load fills, which can exceed 1. Returns `None` if the broker has not reported.
    pub fn disk_share(&self, load: &BrokerLoad) -> Option<f64> {
        let used = self.other_bytes.saturating_add(load.size_bytes);
        (0 < self.total_bytes).then(|| used as f64 / self.total_bytes as f64)
    }
}

/// Formats a number of bytes for people, as in `1.5 GiB`.
pub fn format_size(bytes: u64) -> String {
    let units = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    match bytes.checked_ilog(1024) {
        None | Some(0) => format!("{bytes} B"),
        Some(power) => format!(
            "{:.1} {}",
            bytes as f64 / 1024_u64.pow(power) as f64,
            units[power as usize - 1]
        ),
    }
}
