//! One of two clusters, with its operator and its applications.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use client::{
    mirrors::{CreateMirror, DescribeMirror, MirrorDescription, StartMirror},
    own_call::OwnCall,
};
use simulator::{Link, now};
use tracing::info;

use crate::{
    audit::{Auditor, RECOVERY_MAX},
    clients::{consumer::read_all, job::Applications},
    faults::{SITE_DELAY, link_sites},
    judge::{Judge, Read, RecordId},
    node::Site,
    setup::{Partition, Setup, TOPICS},
    world::World,
};

pub(super) const MIRROR: &str = "mirror";

/// An operator's command must succeed within this time, which includes the rest of the faults.
pub(super) const COMMAND_MAX: Duration = Duration::from_secs(300);

pub(super) struct Side {
    pub(super) world: World,
    pub(super) clients: Clients,
}

/// The operator and the applications of a cluster. They can work while another thread has its [`World`].
pub(super) struct Clients {
    pub(super) operator: Auditor,
    pub(super) applications: Applications,
}

impl Side {
    pub(super) fn start(site: Site, setup: Setup, judge: &Arc<Judge>) -> Self {
        let mut world = World::start(site, setup, Arc::clone(judge));
        link_sites(site, setup.roles.brokers, setup.roles.brokers, Link::Delay(SITE_DELAY));
        let mut operator = Auditor::new(&world);
        operator.expect(&mut world, now() + RECOVERY_MAX, async |client| {
            client.find_transactions().await.ok_or(format!("{site:?} has no coordinator"))
        });
        Self { clients: Clients { operator, applications: Applications::new(&world) }, world }
    }
}

/// Each `world` goes on while the operator waits. It need not be the cluster that the operator talks to.
impl Clients {
    pub(super) fn start_mirror(&mut self, world: &mut World, source: Site) {
        self.create_mirror(world, source);
        self.call(world, &start());
    }

    /// As the manual says, the operator deletes the topics that cannot go on from their ends, but only those for which `may_delete` holds.
    pub(super) fn fail_back(
        &mut self,
        world: &mut World,
        source: Site,
        may_delete: impl Fn(&World, &str) -> bool,
    ) -> BTreeSet<&'static str> {
        self.create_mirror(world, source);
        let (deadline, mut deleted) = (now() + COMMAND_MAX, BTreeSet::new());
        while let Err(why) = self
            .operator
            .expect(world, deadline, async |client| Ok(client.call_mirrors(&start()).await))
        {
            assert!(now() < deadline, "unavailable: {why}");
            for (name, _) in TOPICS {
                if why.contains(&format!("Topic '{name}': Partition")) && may_delete(world, name) {
                    info!(why, "the operator deletes {name}");
                    self.operator.expect(world, deadline, async |client| {
                        Ok(client.delete_topic(name).await)
                    });
                    deleted.insert(name);
                }
            }
            world.run_for(Duration::from_secs(1));
        }
        deleted
    }

    fn create_mirror(&mut self, world: &mut World, source: Site) {
        info!("a mirror of {source:?} starts");
        let servers = Vec::from_iter(
            world.setup.roles.brokers.iter().map(|id| source.address(*id).to_string()),
        );
        let connection = [("bootstrap.servers".to_owned(), servers.join(","))].into();
        self.call(world, &CreateMirror { mirror: MIRROR.to_owned(), connection });
    }

    pub(super) fn call<C: OwnCall>(&mut self, world: &mut World, call: &C) -> C::Response {
        self.operator
            .expect(world, now() + COMMAND_MAX, async |client| client.call_mirrors(call).await)
    }

    /// Repeats a call until its description is as wanted.
    pub(super) fn expect(
        &mut self,
        world: &mut World,
        call: &impl OwnCall<Response = MirrorDescription>,
        is_wanted: impl Fn(&MirrorDescription) -> bool,
    ) -> MirrorDescription {
        self.operator.expect(world, now() + COMMAND_MAX, async |client| {
            let described = client.call_mirrors(call).await?;
            if is_wanted(&described) {
                Ok(described)
            } else {
                Err(format!("the mirror stands still: {described:?}"))
            }
        })
    }

    pub(super) fn read(&mut self, world: &mut World, partition: Partition) -> Read {
        self.operator.expect(world, now() + RECOVERY_MAX, async |client| {
            read_all(client, partition).await.ok_or(format!("{partition} cannot be read"))
        })
    }

    pub(super) fn records(&mut self, world: &mut World, topic: &'static str) -> Vec<RecordId> {
        let mut records = Vec::new();
        for partition in self.operator.partitions(topic) {
            let read = self.read(world, partition);
            world.judge.read(partition, &read);
            records.extend(read.records.iter().map(|(_, id)| *id));
        }
        records
    }
}

pub(super) fn describe() -> DescribeMirror {
    DescribeMirror { mirror: MIRROR.to_owned() }
}

/// It gives the exact names, so that a failback takes the topics over.
fn start() -> StartMirror {
    let topics = TOPICS.map(|(name, _)| name).join("|");
    serde_json::from_value(serde_json::json!({ "mirror": MIRROR, "topics": topics })).unwrap()
}
