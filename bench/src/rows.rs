//! The rows, one file per group that shares its brokers and its load.

mod acls;
mod balancing;
mod catch_up;
mod changes;
mod compaction;
mod consume;
mod elections;
mod failover;
mod groups;
mod joins;
mod latency;
mod logins;
mod memory;
mod partitions;
mod produce;
mod production;
mod replicas;
mod share;
mod stalls;
mod start;
mod streams;
mod tail;
mod tls;
mod transactions;

use clap::ValueEnum;

use crate::{Result, bench::Bench, report::Measured};

/// Rows that are measured together and stand in one table, in the order of `all`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Group {
    Production,
    ProductionReplicated,
    Stalls,
    Produce,
    Idempotent,
    Small,
    Consume,
    Flush,
    Latency,
    Tail,
    Start,
    Memory,
    Partitions,
    LargeNode,
    Changes,
    Commits,
    Groups,
    Offsets,
    Joins,
    Transactions,
    TransactionalIds,
    Share,
    SharePartitions,
    Streams,
    Tls,
    Logins,
    Acls,
    Compaction,
    Replicated,
    ReplicatedLatency,
    Failover,
    CatchUp,
    Replicas,
    Elections,
    Frozen,
    Balancing,
}

impl Group {
    /// Its subcommand, and its marker in docs/benchmarks.md.
    pub(crate) fn name(self) -> String {
        self.to_possible_value()
            .map_or_else(String::new, |value| value.get_name().to_owned())
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Group::Production => "The load of production, one node",
            Group::ProductionReplicated => "The load of production, three nodes",
            Group::Stalls => "Stalls of the machine: a bare loop that appends to files",
            Group::Produce => "Produce, 1 KiB records, acks=1, one partition",
            Group::Idempotent => "Produce, 1 KiB records, idempotent, acks=all, one partition",
            Group::Small => "Produce, 100 B records, acks=1, one partition",
            Group::Consume => "Consume from the page cache, 1 KiB records, one partition",
            Group::Flush => "Produce with every append on the disk",
            Group::Latency => "End to end latency, one record at a time",
            Group::Tail => "A consumer at the tail while another reads from the disk",
            Group::Start => "From exec to the first ApiVersions answer",
            Group::Memory => "Resident memory",
            Group::Partitions => "Many partitions on one node",
            Group::LargeNode => "A large node",
            Group::Changes => "One change beside many quotas, users and topics",
            Group::Commits => "Committing offsets",
            Group::Groups => "Many groups",
            Group::Offsets => "Loading a partition of offsets",
            Group::Joins => "Joining a group",
            Group::Transactions => "Transactions, 100 records over 10 partitions, one producer",
            Group::TransactionalIds => "Many transactional ids",
            Group::Share => "A share group of ten consumers, 1 KiB records, one partition",
            Group::SharePartitions => "Many share partitions",
            Group::Streams => "Starting a Kafka Streams application",
            Group::Tls => "TLS: 1 KiB records, one partition",
            Group::Logins => "After a restart all clients log in again",
            Group::Acls => "Many access control lists",
            Group::Compaction => "Compaction, 1 KiB records, one thread",
            Group::Replicated => {
                "Three nodes: produce, 1 KiB records, acks=all, one partition with three replicas"
            }
            Group::ReplicatedLatency => "Three nodes: end to end latency with acks=all",
            Group::Failover => "Three nodes: how long a producer waits when nodes end",
            Group::CatchUp => "Three nodes: one that was away catches up",
            Group::Replicas => "Three nodes: many partitions",
            Group::Elections => "Three nodes: new leaders after a kill",
            Group::Frozen => "Three nodes: new leaders after a node freezes",
            Group::Balancing => "Three nodes become four",
        }
    }

    pub(crate) fn measure(self, bench: &Bench) -> Result<Measured> {
        eprintln!("measuring: {}", self.title());
        match self {
            Group::Production => production::one_node(bench),
            Group::ProductionReplicated => production::three_nodes(bench),
            Group::Stalls => stalls::measure(bench),
            Group::Produce => produce::one_kib(bench),
            Group::Idempotent => produce::idempotent(bench),
            Group::Small => produce::small(bench),
            Group::Consume => consume::measure(bench),
            Group::Flush => produce::flushed(bench),
            Group::Latency => latency::measure(bench),
            Group::Tail => tail::measure(bench),
            Group::Start => start::measure(bench),
            Group::Memory => memory::measure(bench),
            Group::Partitions => partitions::measure(bench),
            Group::LargeNode => partitions::large_node(bench),
            Group::Changes => changes::measure(bench),
            Group::Commits => groups::commits(bench),
            Group::Groups => groups::many(bench),
            Group::Offsets => groups::load(bench),
            Group::Joins => joins::measure(bench),
            Group::Transactions => transactions::measure(bench),
            Group::TransactionalIds => transactions::restart(bench),
            Group::Share => share::measure(bench),
            Group::SharePartitions => share::idle(bench),
            Group::Streams => streams::measure(bench),
            Group::Tls => tls::measure(bench),
            Group::Logins => logins::measure(bench),
            Group::Acls => acls::measure(bench),
            Group::Compaction => compaction::measure(bench),
            Group::Replicated => produce::replicated(bench),
            Group::ReplicatedLatency => latency::replicated(bench),
            Group::Failover => failover::measure(bench),
            Group::CatchUp => catch_up::measure(bench),
            Group::Replicas => replicas::measure(bench),
            Group::Elections => elections::after_kill(bench),
            Group::Frozen => elections::after_freeze(bench),
            Group::Balancing => balancing::measure(bench),
        }
    }
}
