//! The checks after the faults of a round have ended. The other clients go on meanwhile.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use client::scrub::ScrubTopic;
use kafka_protocol::messages::BrokerId;
use network::clock;
use protocol::batch::BatchBuilder;
use simulator::{now, random};
use tokio::runtime::Runtime;
use tracing::info;

use crate::{
    clients::{
        self, Client, GROUPS, GroupKind, MEMBERS,
        admin::Election,
        consumer::read_all,
        producer::{produce, write_once, write_padded},
    },
    judge::{Exception, check_aborted, compare_replicas, is_internal, last_roll},
    setup::{CHANGELOG, COMPACTED, PLAIN, Partition, TOPICS},
    world::World,
};

/// From the last repair until every partition has taken a write and has a full ISR.
pub(crate) const RECOVERY_MAX: Duration = Duration::from_secs(90);

/// The operator forces an election after this long.
const OPERATOR_DELAY: Duration = Duration::from_secs(30);

/// A transaction that stays open for longer hangs. The clients' timeout is at most a minute.
const TRANSACTION_MAX: Duration = Duration::from_secs(100);

/// A member that is gone keeps its partitions for the session timeout, and its records for the lock's duration.
const REDELIVERY_MAX: Duration = Duration::from_secs(150);

pub(crate) struct Auditor {
    client: Client,
    runtime: Runtime,
    /// Where any replica of each internal partition has last rolled. None fills a segment in a run, but a repair rolls one. That is then
    /// compacted, and new replicas may copy it.
    rolls: BTreeMap<String, i64>,
}

impl Auditor {
    pub(crate) fn new(world: &World) -> Self {
        Self {
            client: Client::new(world.site, &world.setup, &world.judge, Duration::from_secs(2)),
            runtime: clients::runtime(),
            rolls: BTreeMap::new(),
        }
    }

    /// By the last metadata that it has read.
    pub(crate) fn partitions(&self, topic: &'static str) -> Vec<Partition> {
        self.client.partitions(topic)
    }

    /// The default would stall any work of a node that was charged to it. The clients' own limit hardly slows them down.
    pub(crate) fn set_quotas(&mut self, world: &mut World) {
        for key in ["producer_byte_rate", "consumer_byte_rate"] {
            for (client_id, rate) in [(clients::CLIENT_ID, 10e6), ("*", 10.0)] {
                self.expect(world, now() + RECOVERY_MAX, async |client| {
                    let set = client.set_quota(client_id, key, rate).await;
                    set.ok_or(format!("{key} is not set"))
                });
            }
        }
    }

    pub(crate) fn create_topics(&mut self, world: &mut World) {
        for (name, partitions) in TOPICS {
            let configs: &[_] = match name {
                COMPACTED | CHANGELOG => &[
                    // Compaction would otherwise merge a whole log into one segment.
                    ("segment.index.bytes", "120"),
                    ("cleanup.policy", "compact"),
                    ("segment.ms", "5000"),
                    ("delete.retention.ms", "10000"),
                    ("min.cleanable.dirty.ratio", "0.1"),
                ],
                PLAIN => &[],
                _ => random::one_of::<&[_]>(&[&[], &[("segment.ms", "5000")]]),
            };
            let replicas = world.setup.has_settings.then(|| world.setup.replicas(name));
            self.expect(world, now() + RECOVERY_MAX, async |client| {
                let created = client.create_topic(name, partitions, replicas, configs).await;
                created.ok_or(format!("{name} is not created"))
            });
        }
    }

    pub(crate) fn prepare_share_group(&mut self, world: &mut World) {
        if world.setup.group_kind == GroupKind::Share {
            self.expect(world, now() + RECOVERY_MAX, async |client| {
                let set = client.share_from_the_start(MEMBERS).await;
                set.ok_or("the share group is not configured".to_owned())
            });
        }
    }

    /// Writes so many batches of 10 kB to the topic's first partition. No compaction removes more than half of each.
    pub(crate) fn fill(&mut self, world: &mut World, topic: &str, count: usize) {
        let partition = Partition::of(&[topic])[0];
        for _ in 0..count {
            self.expect(world, now() + RECOVERY_MAX, async |client| {
                let written = write_padded(client, partition, 2, &[5000]).await;
                written.ok_or(format!("{partition} takes no write"))
            });
        }
    }

    /// Writes enough small records to repeat each key that does not last.
    pub(crate) fn overwrite(&mut self, world: &mut World, topic: &str) {
        let partition = Partition::of(&[topic])[0];
        self.expect(world, now() + RECOVERY_MAX, async |client| {
            let written = write_padded(client, partition, 32, &[0]).await;
            written.ok_or(format!("{partition} takes no write"))
        });
    }

    /// Returns when no broker knows the topic any more.
    pub(crate) fn delete_topic(&mut self, world: &mut World, topic: &str) {
        let brokers = world.setup.roles.brokers;
        self.expect(world, now() + RECOVERY_MAX, async |client| {
            client.delete_topic(topic).await;
            for &broker in brokers {
                let has_responded = client.refresh_from(broker).await.is_some();
                if !has_responded || client.metadata.keys().any(|it| it.starts_with(topic)) {
                    return Err(format!("node {broker} still has {topic}"));
                }
            }
            Ok(())
        });
    }

    /// No producer may be writing to the topic.
    pub(crate) fn recreate(&mut self, world: &mut World, topic: &'static str) {
        let deadline = now() + RECOVERY_MAX;
        self.delete_topic(world, topic);
        world.judge.delete_topic(topic);
        self.create_topics(world);
        for partition in Partition::of(&[topic]).repeat(3) {
            self.write(world, deadline, partition);
        }
    }

    /// Returns when every broker has checked its replicas of the topic, and has repaired them.
    pub(crate) fn scrub(&mut self, world: &mut World, topic: &str) {
        self.expect(world, now() + RECOVERY_MAX, async |client| {
            client.refresh().await.ok_or("no metadata".to_owned())
        });
        for &broker in world.setup.roles.brokers {
            let mut call = ScrubTopic { topic: topic.to_owned(), begins: true };
            self.expect(world, now() + RECOVERY_MAX, async |client| {
                let mut progress = client.scrub(broker, &call).await;
                if call.begins && progress.is_some() {
                    call.begins = false;
                    progress = client.scrub(broker, &call).await;
                }
                // A broker that has restarted meanwhile reports an empty check.
                let replicas = client.metadata.iter().filter(|(name, it)| {
                    name.rsplit_once('-').unwrap().0 == topic
                        && it.replica_nodes.contains(&BrokerId(broker))
                });
                let count = replicas.count();
                call.begins =
                    progress.as_ref().is_none_or(|it| !it.is_running && it.checked_logs < count);
                let is_done = progress
                    .as_ref()
                    .is_some_and(|it| !it.is_running && it.damaged.is_empty() && !call.begins);
                is_done.ok_or(format!("node {broker} does not repair {topic}: {progress:?}"))
            });
        }
    }

    /// Writes an empty value or a tombstone to the compacted topic. Only the comparison of the replicas looks at those.
    pub(crate) fn write_unjudged(&mut self, world: &mut World, key: &str, value: Option<&[u8; 0]>) {
        let mut batch = BatchBuilder::new();
        batch.push(clock::now(), Some(key.as_bytes()), value.map(|it| &it[..]), &[]);
        let (batch, partition) = (batch.build().unwrap(), Partition::of(&[COMPACTED])[0]);
        self.expect(world, now() + RECOVERY_MAX, async |client| {
            produce(client, partition, batch.bytes().clone())
                .await
                .ok_or(format!("{partition} takes no write"))
        });
    }

    /// A broken node that has long been in no ISR must not hold up the partitions that have two other replicas.
    pub(crate) fn expect_writes_without(&mut self, world: &mut World, casualty: i32) {
        info!("AUDIT without node {casualty}");
        let (deadline, waits_at) = (now() + RECOVERY_MAX, now() + OPERATOR_DELAY);
        let outdated = &world.round.started_without_disk - &[casualty].into();
        for partition in Partition::of(&[PLAIN]) {
            let name = partition.to_string();
            let last_isr = world.copies.last_isr(&name);
            let is_last_outdated = last_isr.iter().any(|id| outdated.contains(id));
            self.expect(world, deadline, async |client| {
                let may_wait = client.metadata.get(&name).is_some_and(|it| {
                    is_last_outdated
                        && it.isr_nodes.is_empty()
                        && it.replica_nodes.contains(&BrokerId(casualty))
                });
                if may_wait && waits_at < now() {
                    client.judge.count(Exception::OfflineDirectory);
                } else if write_once(client, partition).await.is_none() {
                    let state = describe(client, &name);
                    return Err(format!("{name} takes no write without node {casualty}: {state}"));
                }
                Ok(())
            });
        }
    }

    pub(crate) fn audit(&mut self, world: &mut World) {
        let began = now();
        self.audit_partitions(world);
        Self::audit_groups(world, began);
    }

    pub(crate) fn audit_partitions(&mut self, world: &mut World) {
        info!("AUDIT");
        let deadline = now() + RECOVERY_MAX;
        self.expect_full_isrs(world, deadline);
        let audits = Vec::from_iter(Partition::all().into_iter().map(|partition| {
            let promises = world.judge.promises(partition);
            (partition, promises, self.write(world, deadline, partition))
        }));
        let hangs_at = now() + TRANSACTION_MAX;
        // A transaction that one read shows as committed must be in all others.
        let reads = Vec::from_iter(audits.iter().map(|&(partition, _, end_offset)| {
            self.expect(world, hangs_at + RECOVERY_MAX, async |client| {
                let read = read_all(client, partition).await;
                let read = read.filter(|it| end_offset < it.offsets.end || hangs_at < now());
                read.inspect(|it| client.judge.read(partition, it))
                    .ok_or(format!("{partition} cannot be read"))
            })
        }));
        for ((partition, promises, end_offset), read) in audits.into_iter().zip(reads) {
            world.judge.audit(partition, promises, &read, end_offset);
            let start = read.offsets.start;
            let isr = self.wait_for_isr(world, &partition.to_string());
            let start = start.max(world.judge.deleted_below(partition));
            compare(world, &partition.to_string(), &isr, start, Some(end_offset));
        }
        for internal in
            Vec::from_iter(self.client.metadata.keys().filter(|it| is_internal(it)).cloned())
        {
            let isr = self.wait_for_isr(world, &internal);
            let rolled = self.rolls.entry(internal.clone()).or_default();
            *rolled = last_roll(&internal, &world.nodes).max(*rolled);
            compare(world, &internal, &isr, *rolled, None);
        }
    }

    fn audit_groups(world: &mut World, began: Duration) {
        for group in GROUPS {
            let has_gone_on =
                world.run_until(RECOVERY_MAX, |it| it.judge.has_gone_on(group, began));
            assert!(has_gone_on, "unavailable: group {group} commits nothing");
        }
        match world.setup.group_kind {
            GroupKind::Share => {
                let undelivered = |it: &World| it.judge.undelivered_record(began);
                world.run_until(REDELIVERY_MAX, |it| undelivered(it).is_none());
                assert_eq!(
                    undelivered(world),
                    None,
                    "skipped: the share group does not get this record"
                );
            }
            GroupKind::Classic | GroupKind::Consumer => {
                let stuck = |it: &World| it.judge.stuck_partition(began);
                world.run_until(REDELIVERY_MAX, |it| stuck(it).is_none());
                assert_eq!(stuck(world), None, "unavailable: the members commit nothing here");
            }
        }
    }

    /// Returns the partition's replicas when all of them are in its ISR. That comes from the metadata log, because a response is out of
    /// date by the time that it arrives.
    fn wait_for_isr(&self, world: &mut World, partition: &str) -> Vec<i32> {
        world.copies.follow_metadata(&world.judge, &world.nodes);
        world.run_until(RECOVERY_MAX, |it| it.copies.full_isr(partition).is_some());
        let isr = world.copies.full_isr(partition);
        isr.unwrap_or_else(|| panic!("unavailable: {partition} has no full ISR"))
    }

    pub(crate) fn write(
        &mut self,
        world: &mut World,
        deadline: Duration,
        partition: Partition,
    ) -> i64 {
        self.expect(world, deadline, async |client| {
            let written = write_once(client, partition).await;
            written.ok_or_else(|| {
                format!("{partition} takes no write: {}", describe(client, &partition.to_string()))
            })
        })
    }

    pub(crate) fn expect_full_isrs(&mut self, world: &mut World, deadline: Duration) {
        let (brokers, replaced, forces_at) =
            (world.setup.roles.brokers, world.round.replaced, now() + OPERATOR_DELAY);
        let mut forced = BTreeSet::new();
        self.expect(world, deadline, async |client| {
            for (name, it) in client.metadata.clone() {
                let has_lost_a_disk =
                    replaced.is_some_and(|id| it.replica_nodes.contains(&BrokerId(id)));
                if it.leader_id.0 < 0 && has_lost_a_disk && forces_at < now() {
                    info!("the operator forces an election in {name}");
                    if forced.insert(name.clone()) {
                        client.judge.count(Exception::ForcedElection);
                    }
                    // If this fails, the next attempt finds the partition without a leader again.
                    client.elect(Election::Unclean, Some(&name)).await;
                }
            }
            for &broker in brokers {
                client.refresh_from(broker).await.ok_or(format!("node {broker} does not serve"))?;
                let mut partitions = client.metadata.iter();
                if let Some((name, _)) = partitions.find(|(_, it)| {
                    it.leader_id.0 < 0 || it.isr_nodes.len() < it.replica_nodes.len()
                }) {
                    return Err(format!(
                        "{name} has {}, says node {broker}",
                        describe(client, name)
                    ));
                }
            }
            match client.lagging_voters().await {
                Some(lagging) if lagging.is_empty() => Ok(()),
                lagging => Err(format!("the voters {lagging:?} lack metadata")),
            }
        });
    }

    /// Repeats `attempt` with new metadata until it succeeds.
    pub(crate) fn expect<T>(
        &mut self,
        world: &mut World,
        deadline: Duration,
        mut attempt: impl AsyncFnMut(&mut Client) -> Result<T, String>,
    ) -> T {
        let began = now();
        loop {
            match self.runtime.block_on(attempt(&mut self.client)) {
                Ok(value) => return value,
                Err(why) => assert!(now() < deadline, "unavailable: {why}"),
            }
            world.run_for(Duration::from_millis(300) + (now() - began) / 8);
            self.runtime.block_on(self.client.refresh());
        }
    }
}

fn compare(world: &World, partition: &str, isr: &[i32], start: i64, end: Option<i64>) {
    let replicas = Vec::from_iter(isr.iter().map(|id| &world.nodes[id]));
    compare_replicas(partition, &replicas, start, end);
    replicas.iter().for_each(|it| check_aborted(partition, it));
}

fn describe(client: &Client, partition: &str) -> String {
    let described = client.metadata.get(partition);
    described.map_or(String::new(), |it| {
        format!(
            "leader {:?}, ISR {:?}, replicas {:?}",
            it.leader_id, it.isr_nodes, it.replica_nodes
        )
    })
}
