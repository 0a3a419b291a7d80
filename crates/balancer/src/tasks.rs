//! The tasks that operators have given the balancer, and the reassignments that it has started, as the metadata holds them.
//!
//! Apache Kafka has no record for these. Each kind is therefore the configs of a topic that cannot exist, because no name has a colon. No
//! request shows them, and no AlterConfigs replaces them.

use std::collections::BTreeMap;

use cluster::{
    ClusterImage, ConfigResource, PartitionInfo, PartitionKey, RegisteredBroker, ResourceKind,
};
use protocol::records::metadata::ConfigRecord;
use uuid::Uuid;

use crate::{MoveReason, ReplicaMove, settings::items};

const BALANCE: &str = "sordini:balance";
const DECOMMISSIONS: &str = "sordini:decommissions";
const FACTORS: &str = "sordini:factors";
const MOVES: &str = "sordini:moves";

const REQUESTED: &str = "requested";

/// All tasks that the metadata holds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BalancerTasks {
    /// Whether an operator has requested a balancing, which runs in any mode.
    pub(crate) is_balance_requested: bool,
    /// The decommissions, by broker id.
    pub(crate) decommissions: BTreeMap<i32, Decommission>,
    /// The replication factors that topics are being given, by topic id.
    pub factors: BTreeMap<Uuid, usize>,
    pub moves: BTreeMap<PartitionKey, OwnMove>,
}

/// The stage of a broker's decommission.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decommission {
    /// The broker is being emptied. This applies to any broker that registers with the id.
    Draining,
    /// The broker was unregistered, and had these log directories. It stays decommissioned if a supervisor starts it again. A broker with
    /// other directories may have its id.
    Done(Vec<Uuid>),
}

/// A reassignment that the balancer has started. The balancer throttles and cancels only these.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnMove {
    pub reason: MoveReason,
    pub target: i32,
    /// The replicas that a cancellation restores.
    pub before: Vec<i32>,
}

/// A change of [`BalancerTasks`]. `None` and `false` remove a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TaskUpdate {
    Balance(bool),
    Decommission(i32, Option<Decommission>),
    Factor(Uuid, Option<usize>),
    Move(PartitionKey, Option<OwnMove>),
}

impl BalancerTasks {
    /// Reads the tasks from an image, and skips any entry that it cannot parse.
    pub fn of(image: &ClusterImage) -> Self {
        let entries =
            |kind| image.config(ResourceKind::Topic, kind).into_iter().flat_map(|it| it.iter());
        let decommission =
            |(id, value): (&String, &String)| Some((id.parse().ok()?, Decommission::parse(value)));
        let factor = |(id, value): (&String, &String)| {
            Some((id.parse().ok()?, value.parse().ok().filter(|it| 0 < *it)?))
        };
        let own_move = |(key, value): (&String, &String)| {
            let (topic_id, index) = key.split_once(':')?;
            Some(((topic_id.parse().ok()?, index.parse().ok()?), OwnMove::parse(value)?))
        };
        Self {
            is_balance_requested: entry(image, BALANCE, REQUESTED).is_some(),
            decommissions: entries(DECOMMISSIONS).filter_map(decommission).collect(),
            factors: entries(FACTORS).filter_map(factor).collect(),
            moves: entries(MOVES).filter_map(own_move).collect(),
        }
    }
}

/// Whether the broker with this id is being emptied, or has been. It gets no new replicas.
pub fn is_decommissioned(image: &ClusterImage, id: i32) -> bool {
    let task = entry(image, DECOMMISSIONS, &id.to_string()).map(Decommission::parse);
    task.is_some_and(|it| it.holds_for(image.brokers.get(&id).map(|it| &**it)))
}

/// Returns the partition's reassignment, if one is in progress and the balancer has started it.
pub fn own_move(image: &ClusterImage, key: PartitionKey) -> Option<OwnMove> {
    let own = OwnMove::parse(entry(image, MOVES, &name_of(key))?)?;
    own.is_in_progress(image.partition_by_key(key)?).then_some(own)
}

impl Decommission {
    /// Whether the decommission applies to `broker`, which is the current registration of its id.
    pub(crate) fn holds_for(&self, broker: Option<&RegisteredBroker>) -> bool {
        match self {
            Self::Draining => true,
            Self::Done(directories) => {
                broker.is_some_and(|it| it.log_dirs.iter().any(|it| directories.contains(it)))
            }
        }
    }

    fn parse(value: &str) -> Self {
        match value.strip_prefix("done:") {
            Some(directories) => {
                Self::Done(items(directories).filter_map(|it| it.parse().ok()).collect())
            }
            None => Self::Draining,
        }
    }

    fn value(&self) -> String {
        match self {
            Self::Draining => "draining".to_owned(),
            Self::Done(directories) => format!("done:{}", list(directories)),
        }
    }
}

impl OwnMove {
    /// Returns the task that tracks a move, or `None` if the move adds no replica and so ends at once.
    pub fn of(started: &ReplicaMove) -> Option<Self> {
        Some(Self {
            reason: started.reason,
            target: started.added()?,
            before: started.before.clone(),
        })
    }

    /// Whether the partition is still in this move. It is not once the move has ended, or an operator has replaced it.
    pub(crate) fn is_in_progress(&self, partition: &PartitionInfo) -> bool {
        partition.adding_replicas == [self.target]
            && partition.replicas.len() == self.before.len() + 1
            && self.before.iter().all(|id| partition.replicas.contains(id))
    }

    fn parse(value: &str) -> Option<Self> {
        let mut fields = value.split(':');
        Some(Self {
            reason: MoveReason::parse(fields.next()?),
            target: fields.next()?.parse().ok()?,
            before: items(fields.next()?).map(|it| it.parse().ok()).collect::<Option<_>>()?,
        })
    }

    fn value(&self) -> String {
        format!("{}:{}:{}", self.reason, self.target, list(&self.before))
    }
}

impl TaskUpdate {
    pub fn record(&self) -> ConfigRecord {
        let (kind, name, value) = match self {
            Self::Balance(is_requested) => {
                (BALANCE, REQUESTED.to_owned(), is_requested.then(|| true.to_string()))
            }
            Self::Decommission(id, task) => {
                (DECOMMISSIONS, id.to_string(), task.as_ref().map(Decommission::value))
            }
            Self::Factor(topic_id, factor) => {
                (FACTORS, topic_id.to_string(), factor.map(|it| it.to_string()))
            }
            Self::Move(key, own) => (MOVES, name_of(*key), own.as_ref().map(OwnMove::value)),
        };
        ConfigResource::topic(kind).record(&name, value)
    }
}

fn entry<'a>(image: &'a ClusterImage, kind: &str, name: &str) -> Option<&'a str> {
    Some(image.config(ResourceKind::Topic, kind)?.get(name)?)
}

fn name_of((topic_id, index): PartitionKey) -> String {
    format!("{topic_id}:{index}")
}

fn list(items: &[impl ToString]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}
