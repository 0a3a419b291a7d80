//! What a seed draws before the start: the nodes, the few settings that are not the defaults, and the speed of the machines.

use std::{fmt, time::Duration};

use simulator::{
    Scheduling,
    random::{chance, millis, one_of},
};

use crate::{
    clients::GroupKind,
    node::{Node, Roles, Site},
};

/// Idempotent and transactional producers write here, and nothing is deleted.
pub(crate) const PLAIN: &str = "plain";
/// The same, with at most two replicas.
pub(crate) const PAIR: &str = "pair";
pub(crate) const COMPACTED: &str = "compacted";
/// It is compacted too, but gets no tombstone and no marker. Its replicas therefore never need a new copy.
pub(crate) const CHANGELOG: &str = "compacted.changelog";
/// DeleteRecords follows the producers.
pub(crate) const PURGED: &str = "purged";
/// The same with transactions only, as in Kafka Streams.
pub(crate) const REPARTITION: &str = "repartition";
/// It gets DeleteRecords too, but records only between the faults.
pub(crate) const QUIET: &str = "quiet";

pub(crate) const TOPICS: [(&str, i32); 7] = [
    (PLAIN, 3),
    (PAIR, 2),
    (COMPACTED, 1),
    (CHANGELOG, 1),
    (PURGED, 1),
    (REPARTITION, 3),
    (QUIET, 3),
];

const THREE: Roles = Roles::combined(&[1, 2, 3]);

#[rustfmt::skip]
const ROLES: [Roles; 12] = [
    Roles::combined(&[1]), Roles::combined(&[1]), Roles::combined(&[1, 2]), THREE, THREE, THREE, THREE, Roles::combined(&[1, 2, 3, 4, 5]),
    Roles { brokers: &[1, 2, 3, 4], controllers: &[1, 2, 3] },
    Roles { brokers: &[1, 2], controllers: &[3] },
    Roles { brokers: &[1, 2, 3], controllers: &[4] },
    Roles { brokers: &[1, 2], controllers: &[3, 4, 5] },
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: &'static str,
    pub(crate) index: i32,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Setup {
    pub(crate) roles: Roles,
    pub(crate) disks: usize,
    /// Without settings, the next two fields are what the defaults promise.
    pub(crate) has_settings: bool,
    pub(crate) min_isr: usize,
    /// No power cut takes an acknowledged record. The setting for that is `flush.messages=1` for all topics.
    pub(crate) is_synced: bool,
    /// Most seeds have fewer than the default, because idle partitions take most of a restart's CPU time.
    internal_partitions: usize,
    sync_time_max: Duration,
    /// Default quotas, which the work of the nodes would exceed if it were charged.
    pub(crate) has_quotas: bool,
    pub(crate) group_kind: GroupKind,
    pub(crate) node_delay: Duration,
    pub(crate) client_delay: Duration,
    pub(crate) scheduling: Scheduling,
}

impl Setup {
    pub(crate) fn draw() -> Self {
        let setup = Self::draw_with_settings();
        // The internal topics need three brokers, or a node that is the whole cluster.
        match setup.roles.brokers.len() {
            count @ (1 | 3..) if chance(15) => Self {
                has_settings: false,
                min_isr: count.min(2),
                is_synced: count == 1,
                has_quotas: false,
                // The default limit of deliveries is too low for the faults.
                group_kind: one_of(&[GroupKind::Classic, GroupKind::Consumer]),
                ..setup
            },
            _ => setup,
        }
    }

    fn draw_with_settings() -> Self {
        let roles = one_of(&ROLES);
        Self {
            roles,
            has_settings: true,
            disks: one_of(&[1, 1, 2]),
            min_isr: one_of(&[1, 2]).min(roles.brokers.len()),
            is_synced: chance(50),
            internal_partitions: if chance(5) { 50 } else { 2 },
            sync_time_max: millis(1..32),
            has_quotas: chance(30),
            group_kind: one_of(&[GroupKind::Classic, GroupKind::Consumer, GroupKind::Share]),
            node_delay: millis(1..64) / 8,
            client_delay: millis(1..64),
            scheduling: Scheduling { preemptions: one_of(&[1, 5, 20]), stall_max: millis(1..64) },
        }
    }

    /// A cluster of a mirror seed. It loses no acknowledged record, so the judge can blame each loss on the mirror.
    pub(crate) fn draw_durable() -> Self {
        Self {
            roles: THREE,
            min_isr: 2,
            is_synced: true,
            internal_partitions: 2,
            has_quotas: false,
            ..Self::draw_with_settings()
        }
    }

    pub(crate) fn replicas(&self, topic: &str) -> usize {
        self.roles.brokers.len().min(if topic == PAIR && self.has_settings { 2 } else { 3 })
    }

    pub(crate) fn node(&self, site: Site, id: i32) -> Node {
        let mut node = Node::new(site, id, self.roles, self.disks);
        for volume in &node.disks.0 {
            volume.state().sync_time_max = self.sync_time_max;
        }
        if !self.has_settings {
            return node;
        }
        let mut set = |key: &str, value: usize| node.settings.push(format!("{key}={value}"));
        set("default.replication.factor", self.replicas(PLAIN));
        set("min.insync.replicas", self.min_isr);
        set("offsets.topic.num.partitions", self.internal_partitions);
        set("transaction.state.log.num.partitions", self.internal_partitions);
        set("share.coordinator.state.topic.num.partitions", self.internal_partitions);
        // A lost response uses up a delivery too.
        set("group.share.delivery.count.limit", 10);
        if self.roles.brokers.len() == 2 {
            set("share.coordinator.state.topic.replication.factor", 2);
            set("offsets.topic.replication.factor", 2);
            set("transaction.state.log.replication.factor", 2);
        }
        if self.is_synced {
            set("log.flush.interval.messages", 1);
        }
        node
    }
}

impl Partition {
    pub(crate) fn all() -> Vec<Self> {
        let of = |(topic, count)| (0..count).map(move |index| Self { topic, index });
        TOPICS.into_iter().flat_map(of).collect()
    }

    pub(crate) fn is_compacted(self) -> bool {
        self.topic.starts_with(COMPACTED)
    }

    pub(crate) fn of(topics: &[&str]) -> Vec<Self> {
        Vec::from_iter(Self::all().into_iter().filter(|it| topics.contains(&it.topic)))
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}
