//! The tables. A table has one part for each set of brokers that it measures.

mod backlog;
mod balancing;
mod bulk;
mod bystander;
mod compaction;
mod failover;
mod latency;
mod mirroring;
mod network;
mod partitions;
mod production;
mod start;
mod transactions;

use clap::ValueEnum;

use crate::{
    Result, bench::Bench, broker::Broker, cluster::Cluster, report::TablePart, turns::BySide,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Table {
    Production,
    ProductionReplicated,
    Synced,
    Bulk,
    BulkReplicated,
    Tls,
    Compressed,
    Wide,
    Backlog,
    Groups,
    Compaction,
    Latency,
    Transactions,
    Network,
    Mirroring,
    Start,
    Partitions,
    Failover,
    Balancing,
}

/// A table, and the function that measures its rows on the brokers `S`.
pub(crate) type Part<S> = (Table, fn(&Bench, &mut S) -> Result<TablePart>);

pub(crate) const ONE_NODE: &[Part<BySide<Broker>>] = &[
    (Table::Production, production::one_node),
    (Table::Synced, production::synced),
    (Table::Latency, latency::measure),
    (Table::Transactions, transactions::measure),
    (Table::Bulk, bulk::one_node),
    (Table::Tls, bulk::tls),
    (Table::Backlog, backlog::measure),
    (Table::Groups, production::groups),
    (Table::Compressed, bystander::compressed),
    (Table::Wide, bystander::wide),
];

pub(crate) const THREE_NODES: &[Part<BySide<Cluster>>] = &[
    (Table::ProductionReplicated, production::three_nodes),
    (Table::Synced, production::synced),
    (Table::Latency, latency::measure),
    (Table::BulkReplicated, bulk::three_nodes),
];

/// These tables start and stop brokers themselves.
pub(crate) const OWN_BROKERS: &[Part<()>] = &[
    (Table::Network, |bench, ()| network::measure(bench)),
    (Table::Mirroring, |bench, ()| mirroring::measure(bench)),
    (Table::Compaction, |bench, ()| compaction::measure(bench)),
    (Table::Start, |bench, ()| start::measure(bench)),
    (Table::Partitions, |bench, ()| partitions::measure(bench)),
    (Table::Failover, |bench, ()| failover::measure(bench)),
    (Table::Balancing, |bench, ()| balancing::measure(bench)),
];

impl Table {
    /// Its argument, and its marker in docs/benchmarks.md.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    pub(crate) fn title(self) -> &'static str {
        match self {
            Table::Production => "The load of production, one node",
            Table::ProductionReplicated => "The load of production, three nodes",
            Table::Synced => "Every write on the disk",
            Table::Bulk => "Bulk produce and consume, one node",
            Table::BulkReplicated => "Bulk produce, three nodes",
            Table::Tls => "Bulk produce and consume over TLS",
            Table::Compressed => "Compressed batches, and a bystander",
            Table::Wide => "Requests for many partitions, and a bystander",
            Table::Backlog => "A backlog on the disk",
            Table::Groups => "Many groups on one topic",
            Table::Compaction => "Compaction",
            Table::Latency => "End to end latency",
            Table::Transactions => "Transactions",
            Table::Network => "Three nodes on a network",
            Table::Mirroring => "A mirror beside MirrorMaker 2",
            Table::Start => "Start time and memory",
            Table::Partitions => "Many partitions on one node",
            Table::Failover => "Failover",
            Table::Balancing => "Three nodes become four",
        }
    }

    pub(crate) fn part_count(self) -> usize {
        fn count<S>(table: Table, parts: &[Part<S>]) -> usize {
            parts.iter().filter(|part| part.0 == table).count()
        }
        count(self, ONE_NODE) + count(self, THREE_NODES) + count(self, OWN_BROKERS)
    }
}
