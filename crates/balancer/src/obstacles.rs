//! The reasons why goals are not reached, in sentences for the operator.

use std::{collections::BTreeMap, fmt};

use crate::status::BrokerState;

/// The largest number of partitions that a sentence names.
const NAMED_MAX: usize = 5;

/// An aim of the balancer that an obstacle can block.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, derive_more::Display)]
pub(crate) enum BalancerGoal {
    #[display("The replication factor cannot become {_0}")]
    Factor(usize),
    /// The decommission of the broker with this id.
    #[display("Broker {_0} cannot be emptied")]
    Decommission(i32),
    #[display("The replicas of the dead broker {_0} cannot be replaced")]
    Replace(i32),
    #[display("Replicas cannot be spread over more racks")]
    Racks,
    #[display("The disks of broker {_0} stay above sordini.balancer.disk.max.percent")]
    DiskLimit(i32),
    #[display("Leaders are not in the first of sordini.leader.racks")]
    LeaderRacks,
    #[display("Balancing waits")]
    Even,
    /// The end of the moves in progress.
    #[display("Moves that have begun cannot go on")]
    Moves,
}

/// The reason why a goal is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BlockingCause {
    TooFewBrokers,
    FewerRacks,
    NoRoom,
    /// The only possible targets are not [active](BrokerState::Active). This is one of them.
    Unavailable(i32, BrokerState),
    NoLeader,
    OutOfSync,
    Reassigned,
    TooManyDead,
    NoReplicaInRack,
    /// This broker has no rack, and others have one.
    NoRack(i32),
    NoProgress,
}

/// The blocked goals of a plan, with their causes and the partitions that are affected.
#[derive(Debug, Clone, Default)]
pub(crate) struct Obstacles(BTreeMap<(BalancerGoal, BlockingCause), BlockedPartitions>);

#[derive(Debug, Clone, Default)]
struct BlockedPartitions {
    named: Vec<String>,
    count: usize,
}

impl Obstacles {
    /// Notes an obstacle that concerns no single partition.
    pub(crate) fn note(&mut self, goal: BalancerGoal, cause: BlockingCause) {
        self.0.entry((goal, cause)).or_default();
    }

    pub(crate) fn note_partition(
        &mut self,
        goal: BalancerGoal,
        cause: BlockingCause,
        topic: &str,
        index: i32,
    ) {
        let partitions = self.0.entry((goal, cause)).or_default();
        partitions.count += 1;
        if partitions.named.len() < NAMED_MAX {
            partitions.named.push(format!("{topic}-{index}"));
        }
    }

    pub(crate) fn blocks(&self, goal: BalancerGoal) -> bool {
        self.0.keys().any(|(it, _)| *it == goal)
    }

    pub(crate) fn sentences(
        &self,
        is_meant: impl Fn(BalancerGoal, BlockingCause) -> bool,
    ) -> Vec<String> {
        let meant = self.0.iter().filter(|((goal, cause), _)| is_meant(*goal, *cause));
        meant.map(|((goal, cause), partitions)| format!("{goal}: {cause}{partitions}.")).collect()
    }
}

impl fmt::Display for BlockingCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::TooFewBrokers => {
                "all other brokers have a replica already, or are cordoned, dead or decommissioned"
            }
            Self::FewerRacks => {
                "partitions would be left in fewer racks, which --ignore-racks allows"
            }
            Self::NoRoom => "no suitable broker has room below sordini.balancer.disk.max.percent",
            Self::Unavailable(id, BrokerState::Unsupported) => {
                return write!(
                    f,
                    "broker {id} is needed as a target, but runs Apache Kafka"
                );
            }
            Self::Unavailable(id, BrokerState::Unreported) => {
                return write!(f, "broker {id} has not reported its load");
            }
            Self::Unavailable(id, state) => return write!(f, "broker {id} is {state}"),
            Self::NoRack(id) => {
                return write!(f, "the balancer waits until all brokers have broker.rack, which broker {id} lacks");
            }
            Self::NoLeader => "partitions have no leader, so nothing can be copied",
            Self::OutOfSync => "replicas that would stay are not in sync",
            Self::Reassigned => "an operator's reassignment is in progress",
            Self::TooManyDead => {
                "more than a third of the brokers are offline, and the copies could fill the others"
            }
            Self::NoProgress => "their targets have copied nothing for five minutes, and the logs of those brokers may say why",
            Self::NoReplicaInRack => {
                "partitions have no replica there, and only the mode heal or a balancing moves one"
            }
        })
    }
}

impl fmt::Display for BlockedPartitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named = self.named.join(", ");
        match self.count - self.named.len() {
            _ if self.count == 0 => Ok(()),
            0 => write!(f, " ({named})"),
            more => write!(f, " ({named} and {more} more)"),
        }
    }
}
