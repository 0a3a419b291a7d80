//! A cluster that carries out the balancer's actions, and checks the rules of every move.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use balancer::{
    Balancer, BalancerActions, BalancerInput, BalancerMode, BalancerRound, BalancerSettings,
    MoveReason, ReplicaMove,
    load::{DiskLoad, FEATURE, LoadReport, LoadReports, ReplicaLoad, WriteRate},
    status::{BalancerCall, BalancerStatus},
    tasks::{self, OwnMove, TaskUpdate},
};
use cluster::{ClusterImage, PartitionInfo, PartitionKey, ResourceKind};
use protocol::records::metadata::{
    BrokerFeature, BrokerRegistrationChangeRecord, ConfigRecord, MetadataRecord,
    PartitionChangeRecord, PartitionRecord, RegisterBrokerRecord, RemoveTopicRecord, TopicRecord,
    UnregisterBrokerRecord,
};
use uuid::Uuid;

pub(crate) const MIB: u64 = 1 << 20;
pub(crate) const GIB: u64 = 1 << 30;
pub(crate) const MINUTE_MS: i64 = 60_000;

pub(crate) struct Cluster {
    pub(crate) image: ClusterImage,
    pub(crate) settings: BalancerSettings,
    pub(crate) balancer: Balancer,
    pub(crate) now: i64,
    /// The size of each broker's disk. A broker without one sends no reports.
    pub(crate) disks: BTreeMap<i32, u64>,
    /// Each partition's size, and its write rate.
    pub(crate) loads: BTreeMap<PartitionKey, (u64, u64)>,
    pub(crate) ended: BTreeSet<i32>,
}

impl Cluster {
    /// Brokers from 1 on, in these racks, with disks of 1 TiB. An empty name is no rack.
    pub(crate) fn new(racks: &[&str]) -> Self {
        let mut cluster = Self {
            image: ClusterImage::empty("cluster"),
            settings: BalancerSettings {
                mode: BalancerMode::Off,
                broker_failure_ms: Some(30 * MINUTE_MS),
                disk_max_percent: 80,
                tolerance_percent: 10,
                moves_per_broker: 5,
                throttled_rate: 100 * MIB,
                exclude_topics: Vec::new(),
                leader_racks: Vec::new(),
                min_insync_replicas: 1,
                internal_topics: vec!["__consumer_offsets".to_owned()],
            },
            balancer: Balancer::default(),
            now: 0,
            disks: BTreeMap::new(),
            loads: BTreeMap::new(),
            ended: BTreeSet::new(),
        };
        (1..).zip(racks).for_each(|(id, rack)| cluster.add_broker(id, rack, 1024 * GIB));
        cluster
    }

    pub(crate) fn add_broker(&mut self, id: i32, rack: &str, disk_bytes: u64) {
        self.register(id, rack, &[FEATURE]);
        self.disks.insert(id, disk_bytes);
    }

    pub(crate) fn register(&mut self, id: i32, rack: &str, features: &[&str]) {
        let feature =
            |name: &&str| BrokerFeature { name: (*name).to_owned(), ..BrokerFeature::default() };
        self.replay(MetadataRecord::RegisterBroker(RegisterBrokerRecord {
            broker_id: id,
            rack: Some(rack.to_owned()).filter(|it| !it.is_empty()),
            features: features.iter().map(feature).collect(),
            fenced: false,
            ..RegisterBrokerRecord::default()
        }));
    }

    /// Each partition is given as its replicas and its size.
    pub(crate) fn add_topic(
        &mut self,
        name: &str,
        partitions: impl IntoIterator<Item = (Vec<i32>, u64)>,
    ) {
        let topic_id = Uuid::from_u128(1000 + u128::from(self.image.offset.unsigned_abs()));
        self.replay(MetadataRecord::Topic(TopicRecord { name: name.to_owned(), topic_id }));
        for (partition_id, (replicas, size_bytes)) in (0..).zip(partitions) {
            self.loads.insert((topic_id, partition_id), (size_bytes, 0));
            self.replay(MetadataRecord::Partition(PartitionRecord {
                partition_id,
                topic_id,
                leader: replicas[0],
                isr: replicas.clone(),
                replicas,
                ..PartitionRecord::default()
            }));
        }
    }

    /// A topic whose replicas go round the first `brokers`.
    pub(crate) fn stripe(
        &mut self,
        name: &str,
        count: i32,
        factor: i32,
        brokers: i32,
        size_bytes: u64,
    ) {
        let replicas = |index: i32| (0..factor).map(|it| 1 + (index + it) % brokers).collect();
        self.add_topic(name, (0..count).map(|index| (replicas(index), size_bytes)));
    }

    pub(crate) fn delete_topic(&mut self, name: &str) {
        self.replay(MetadataRecord::RemoveTopic(RemoveTopicRecord {
            topic_id: self.key(name, 0).0,
        }));
    }

    pub(crate) fn configure(&mut self, topic: &str, name: &str, value: &str) {
        self.replay(MetadataRecord::Config(ConfigRecord {
            resource_type: ResourceKind::Topic.id(),
            resource_name: topic.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        }));
    }

    /// The broker leaves all ISRs, or returns to them.
    pub(crate) fn set_fenced(&mut self, id: i32, is_fenced: bool) {
        self.replay(MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChangeRecord {
            broker_id: id,
            broker_epoch: self.image.brokers[&id].epoch,
            fenced: if is_fenced { 1 } else { -1 },
            ..BrokerRegistrationChangeRecord::default()
        }));
        for (key, it) in self.partitions().into_iter().filter(|(_, it)| it.replicas.contains(&id)) {
            self.set(
                key,
                it.replicas.clone(),
                it.adding_replicas.clone(),
                it.removing_replicas.clone(),
                it.leader,
            );
        }
        self.balancer.observe(&self.image, &self.settings, self.now);
    }

    /// Gives a partition these replicas. All that are active and not being added are in sync.
    pub(crate) fn set(
        &mut self,
        key: PartitionKey,
        replicas: Vec<i32>,
        adding: Vec<i32>,
        removing: Vec<i32>,
        leader: i32,
    ) {
        let is_in_sync = |id: &i32| self.image.is_active(*id) && !adding.contains(id);
        let isr: Vec<i32> = replicas.iter().copied().filter(is_in_sync).collect();
        self.replay(MetadataRecord::PartitionChange(PartitionChangeRecord {
            topic_id: key.0,
            partition_id: key.1,
            leader: Some(leader)
                .filter(|it| isr.contains(it))
                .or(isr.first().copied())
                .unwrap_or(-1),
            isr: Some(isr),
            replicas: Some(replicas),
            adding_replicas: Some(adding),
            removing_replicas: Some(removing),
            ..PartitionChangeRecord::default()
        }));
    }

    pub(crate) fn key(&self, topic: &str, index: i32) -> PartitionKey {
        (self.image.topic(topic).unwrap().id, index)
    }

    pub(crate) fn partition(&self, (id, index): PartitionKey) -> Arc<PartitionInfo> {
        Arc::clone(&self.image.topic_by_id(id).unwrap().partitions[&index])
    }

    pub(crate) fn partitions(&self) -> Vec<(PartitionKey, Arc<PartitionInfo>)> {
        let topics = self.image.topics();
        topics
            .flat_map(|topic| {
                topic.partitions.iter().map(|(index, it)| ((topic.id, *index), Arc::clone(it)))
            })
            .collect()
    }

    pub(crate) fn rack_count(&self, replicas: &[i32]) -> usize {
        replicas.iter().map(|id| &self.image.brokers[id].rack).collect::<BTreeSet<_>>().len()
    }

    pub(crate) fn used_bytes(&self, id: i32) -> u64 {
        let held = self.partitions().into_iter().filter(|(_, it)| it.replicas.contains(&id));
        held.map(|(key, _)| self.loads[&key].0).sum()
    }

    pub(crate) fn reports(&self) -> LoadReports {
        let disks = self.disks.iter().filter(|(id, _)| self.image.is_active(**id));
        let disk =
            |total_bytes| DiskLoad { total_bytes, takes_replicas: true, ..DiskLoad::default() };
        let mut disks: BTreeMap<i32, DiskLoad> =
            disks.map(|(id, total)| (*id, disk(*total))).collect();
        for (key, partition) in self.partitions() {
            let (size_bytes, bytes_per_second) = self.loads[&key];
            let write_rate = WriteRate { bytes_per_second, measured_ms: u32::MAX };
            for id in &partition.isr {
                disks
                    .entry(*id)
                    .and_modify(|it| it.replicas.push(ReplicaLoad { key, size_bytes, write_rate }));
            }
        }
        disks.into_iter().map(|(id, disk)| (id, Arc::new(LoadReport::new(vec![disk])))).collect()
    }

    pub(crate) fn with<T>(
        &mut self,
        reports: &LoadReports,
        work: impl FnOnce(&mut Balancer, BalancerInput<'_>) -> T,
    ) -> T {
        let (image, settings, ended) = (&self.image, &self.settings, &self.ended);
        work(&mut self.balancer, BalancerInput { image, reports, settings, ended, now: self.now })
    }

    pub(crate) fn call(&mut self, call: BalancerCall) -> Result<BalancerStatus, String> {
        let BalancerRound { actions, status } =
            self.with(&self.reports(), |balancer, input| balancer.call(input, &call))?;
        self.apply(&actions);
        Ok(status)
    }

    pub(crate) fn plan(&mut self) -> BalancerStatus {
        self.call(BalancerCall::Plan { moves_max: usize::MAX }).unwrap()
    }

    pub(crate) fn round(&mut self) -> BalancerRound {
        let round = self.with(&self.reports(), Balancer::round);
        self.apply(&round.actions);
        round
    }

    /// Lets rounds and copies take turns until nothing is left, and returns the moves.
    pub(crate) fn settle(&mut self) -> Vec<ReplicaMove> {
        let mut moves = Vec::new();
        for _ in 0..10_000 {
            let BalancerRound { actions, status } = self.round();
            if actions.is_empty() && status.moving.is_empty() {
                return moves;
            }
            moves.extend(actions.start);
            // Some copies take longer than others.
            self.end_copies(2);
            self.now += 1000;
        }
        panic!("the balancer does not end");
    }

    /// Ends one in so many of the copies that have a leader.
    pub(crate) fn end_copies(&mut self, one_in: usize) {
        let moving = self
            .partitions()
            .into_iter()
            .filter(|(key, it)| it.has_leader() && tasks::own_move(&self.image, *key).is_some());
        for (key, it) in Vec::from_iter(moving.step_by(one_in)) {
            let staying =
                it.replicas.iter().copied().filter(|id| !it.removing_replicas.contains(id));
            self.set(key, staying.collect(), Vec::new(), Vec::new(), it.leader);
        }
    }

    pub(crate) fn balance(&mut self) -> Vec<ReplicaMove> {
        self.call(BalancerCall::Execute).unwrap();
        self.settle()
    }

    fn apply(&mut self, actions: &BalancerActions) {
        actions.updates.iter().for_each(|it| self.replay(it.record().into()));
        for key in &actions.cancel {
            let own = tasks::own_move(&self.image, *key).unwrap();
            self.set(*key, own.before, Vec::new(), Vec::new(), self.partition(*key).leader);
        }
        for started in &actions.start {
            self.check(started);
            let (key, after) = (started.key(), started.after.clone());
            match started.added() {
                None => self.set(key, after, Vec::new(), Vec::new(), started.after[0]),
                Some(target) => {
                    let removing: Vec<i32> = started.removed().collect();
                    self.set(
                        key,
                        [&after[..], &removing].concat(),
                        vec![target],
                        removing,
                        self.partition(key).leader,
                    );
                    self.replay(TaskUpdate::Move(key, OwnMove::of(started)).record().into());
                }
            }
        }
        for &broker_id in &actions.unregister {
            assert_eq!(self.used_bytes(broker_id), 0);
            let broker_epoch = self.image.brokers[&broker_id].epoch;
            self.replay(MetadataRecord::UnregisterBroker(UnregisterBrokerRecord {
                broker_id,
                broker_epoch,
            }));
        }
    }

    fn check(&self, started: &ReplicaMove) {
        use MoveReason::{DeadBroker, Decommission, ReplicationFactor};
        let (partition, reason) = (self.partition(started.key()), started.reason);
        let holds = |rule: bool, name: &str| assert!(rule, "{name}: {started:?} of {partition:?}");
        holds(
            partition.has_leader()
                && !partition.is_reassigning()
                && partition.replicas == started.before,
            "it is idle",
        );
        holds(BTreeSet::from_iter(&started.after).len() == started.after.len(), "replicas differ");
        holds(
            started.after.iter().filter(|id| !started.before.contains(id)).count() <= 1,
            "one is added",
        );
        holds(
            reason == ReplicationFactor || started.after.len() == started.before.len(),
            "the factor stays",
        );
        let is_forced = matches!(reason, ReplicationFactor | Decommission | DeadBroker);
        holds(
            is_forced || self.rack_count(&started.before) <= self.rack_count(&started.after),
            "racks stay",
        );
        let Some(target) = started.added() else {
            return holds(
                started.removed().next().is_none()
                    || started.after.iter().all(|id| partition.isr.contains(id)),
                "the rest is in sync",
            );
        };
        holds(is_forced || !self.settings.excludes(&started.topic), "it is not excluded");
        holds(
            self.image.is_active(target) && !tasks::is_decommissioned(&self.image, target),
            "the target serves",
        );
        let limit = self.disks[&target] * self.settings.disk_max_percent / 100;
        holds(
            self.used_bytes(target) + self.loads[&started.key()].0 <= limit,
            "the target has room",
        );
        for id in [target, partition.leader] {
            let is_busy = |it: &PartitionInfo| {
                it.has_leader() && it.adding_replicas == [id]
                    || it.leader == id && !it.adding_replicas.is_empty()
            };
            let copies = self
                .partitions()
                .iter()
                .filter(|(key, it)| is_busy(it) && tasks::own_move(&self.image, *key).is_some())
                .count();
            holds(copies < self.settings.moves_per_broker, "both ends have a free slot");
        }
    }

    fn replay(&mut self, record: MetadataRecord) {
        self.image.replay(self.image.offset + 1, &record).unwrap();
    }
}

/// The greatest difference between two values, in percent of their average.
pub(crate) fn spread_percent(values: impl IntoIterator<Item = u64>) -> f64 {
    let values = Vec::from_iter(values);
    let range = values.iter().max().unwrap() - values.iter().min().unwrap();
    100.0 * range as f64 * values.len() as f64 / values.iter().sum::<u64>() as f64
}
