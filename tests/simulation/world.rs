//! The course of a seed: rounds of faults, each followed by repairs and an [audit](crate::audit).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use simulator::{Link, now, pause, random};
use tokio::sync::watch;
use tracing::info;

use crate::{
    audit::Auditor,
    clients::{self, Pace},
    disk::{Health, Volume},
    faults::{self, Fault},
    judge::{Copies, Judge, Recovery},
    node::{Node, Site},
    setup::{CHANGELOG, Setup},
};

const ROUNDS: usize = 3;

/// How often the world looks at its nodes.
const TICK: Duration = Duration::from_millis(20);

/// Ends a fault.
type Repair = Box<dyn FnOnce(&mut World) + Send>;

pub(crate) struct World {
    pub(crate) site: Site,
    pub(crate) setup: Setup,
    pub(crate) judge: Arc<Judge>,
    pub(crate) nodes: BTreeMap<i32, Node>,
    pub(crate) copies: Copies,
    pub(crate) round: Round,
    /// When each node that has exited starts again.
    pub(crate) starts: BTreeMap<i32, Duration>,
    repairs: Vec<(Duration, Repair)>,
    /// Set from the end of a round's faults to the end of its audit.
    recovery: Option<Recovery>,
    rush: watch::Sender<Duration>,
}

/// What has happened since the last audit.
#[derive(Default)]
pub(crate) struct Round {
    /// Nodes with a disk that was full or has failed, so that they may exit by themselves.
    pub(crate) may_fail: BTreeSet<i32>,
    /// Nodes that have started while one of their several disks had failed.
    pub(crate) started_without_disk: BTreeSet<i32>,
    /// The node with an empty or restored disk.
    pub(crate) replaced: Option<i32>,
    /// Nodes whose logs may be cut by their recovery, or replaced by a move.
    pub(crate) may_refetch: BTreeSet<i32>,
    /// A node that stays broken until the others have served without it.
    pub(crate) casualty: Option<(i32, Repair)>,
}

/// Returns what the run has counted.
pub(crate) fn run(allowed: &[&'static Fault]) -> Vec<(String, usize)> {
    let mut world = World::start(Site::East, Setup::draw(), Arc::default());
    let mut auditor = Auditor::new(&world);
    auditor.create_topics(&mut world);
    auditor.prepare_share_group(&mut world);
    auditor.fill(&mut world, CHANGELOG, 8);
    if world.setup.has_quotas {
        auditor.set_quotas(&mut world);
    }
    clients::start(&world.setup, &world.judge, &world.pace());
    auditor.audit(&mut world);
    let kinds = faults::draw_kinds(allowed, &world.setup);
    let mut counts = Vec::new();
    for _ in 0..ROUNDS {
        counts.extend(world.strike(&kinds));
        world.wait_for_repairs();
        if let Some((id, repair)) = world.round.casualty.take() {
            auditor.expect_writes_without(&mut world, id);
            repair(&mut world);
        }
        world.recovery = Some(Recovery::begin(&world.nodes, &world.copies));
        auditor.audit(&mut world);
        let recovery = world.recovery.take().unwrap();
        recovery.end(world.nodes.len(), &world.copies);
        for volume in world.nodes.values().flat_map(|it| &it.disks.0) {
            volume.state().tight_folder = None;
        }
        world.round = Round::default();
    }
    [counts, world.judge.counts()].concat()
}

impl World {
    pub(crate) fn start(site: Site, setup: Setup, judge: Arc<Judge>) -> Self {
        info!("{setup:?}");
        simulator::set_scheduling(setup.scheduling);
        let world = Self {
            site,
            setup,
            judge,
            nodes: BTreeMap::from_iter(
                setup.roles.ids().into_iter().map(|id| (id, setup.node(site, id))),
            ),
            copies: Copies::new(setup.min_isr),
            round: Round::default(),
            starts: BTreeMap::new(),
            repairs: Vec::new(),
            recovery: None,
            rush: watch::Sender::default(),
        };
        for from in world.hosts() {
            world.hosts().filter(|to| *to != from).for_each(|to| world.mend_link(from, to));
        }
        world
    }

    /// Begins the faults of one round, and counts them.
    pub(crate) fn strike(&mut self, kinds: &[&'static Fault]) -> Vec<(String, usize)> {
        let strike = |fault: &Fault| {
            self.run_for(random::millis(20..10_000));
            self.strike_now(fault)
        };
        faults::draw_round(kinds).into_iter().map(strike).collect()
    }

    pub(crate) fn strike_now(&mut self, fault: &Fault) -> (String, usize) {
        info!("FAULT {}", fault.name);
        (fault.strike)(self);
        (format!("fault: {}", fault.name), 1)
    }

    pub(crate) fn wait_for_repairs(&mut self) {
        while !self.repairs.is_empty() {
            self.run_for(TICK);
        }
    }

    /// The node stays down until [`Self::power_on`].
    pub(crate) fn power_off(&mut self, id: i32) {
        self.nodes[&id].power_off();
        self.remount(id, &self.nodes[&id].disks.0.clone());
        self.starts.insert(id, Duration::MAX);
    }

    pub(crate) fn power_on(&mut self, id: i32) {
        self.starts.remove(&id);
    }

    pub(crate) fn destroy(&mut self) {
        info!("{:?} is destroyed", self.site);
        self.setup.roles.ids().into_iter().for_each(|id| self.power_off(id));
    }

    /// A destroyed cluster returns with its disks, and its links work again.
    pub(crate) fn rebuild(&mut self) {
        info!("{:?} returns", self.site);
        let ids = self.setup.roles.ids();
        faults::link_sites(self.site.other(), &ids, &ids, Link::Delay(faults::SITE_DELAY));
        ids.into_iter().for_each(|id| self.power_on(id));
    }

    pub(crate) fn pace(&self) -> Pace {
        Pace(self.rush.subscribe())
    }

    /// Makes the repairs that are due, and starts nodes that have exited, as systemd does.
    pub(crate) fn run_for(&mut self, time: Duration) {
        let end = now() + time;
        while now() < end {
            pause(TICK.min(end - now()));
            self.copies.follow_metadata(&self.judge, &self.nodes);
            if let Some(recovery) = &mut self.recovery {
                recovery.check_traffic(&self.judge, &self.round.may_refetch);
            }
            while let Some(due) = self.repairs.iter().position(|(at, _)| *at <= now()) {
                self.repairs.remove(due).1(self);
            }
            for (id, node) in self.nodes.iter_mut().filter(|(_, it)| it.process().is_none()) {
                let mut delay = random::millis(1..2000);
                if let Some(why) = node.take_failure() {
                    assert!(
                        self.round.may_fail.contains(id),
                        "exit: node {id} has good disks: {why}"
                    );
                    info!("node {id} has exited: {why}");
                    delay += Duration::from_secs(2);
                }
                if *self.starts.entry(*id).or_insert(now() + delay) <= now() {
                    info!("node {id} starts");
                    self.starts.remove(id);
                    let has_failed = |it: &Volume| matches!(it.state().health, Health::Failed(_));
                    if 1 < self.setup.disks && node.disks.0.iter().any(has_failed) {
                        self.round.started_without_disk.insert(*id);
                    }
                    node.start();
                }
            }
        }
    }

    /// Returns whether the condition has become true in time.
    pub(crate) fn run_until(
        &mut self,
        timeout: Duration,
        condition: impl Fn(&Self) -> bool,
    ) -> bool {
        let deadline = now() + timeout;
        while !condition(self) && now() < deadline {
            self.run_for(TICK);
        }
        condition(self)
    }

    /// Has the clients work at full speed, and returns in the middle of that.
    pub(crate) fn rush(&mut self) {
        self.rush.send_replace(now() + Duration::from_millis(400));
        self.run_for(random::millis(50..300));
    }

    pub(crate) fn repair_after(
        &mut self,
        time: Duration,
        repair: impl FnOnce(&mut Self) + Send + 'static,
    ) {
        self.repairs.push((now() + time, Box::new(repair)));
    }

    /// The node does not start again for this long.
    pub(crate) fn keep_down(&mut self, id: i32, time: Duration) {
        let start = self.starts.entry(id).or_default();
        *start = (now() + time).max(*start);
        self.repair_after(time, |_| ());
    }

    /// The node must not run.
    pub(crate) fn remount(&mut self, id: i32, volumes: &[Volume]) {
        let remount = || volumes.iter().for_each(Volume::remount);
        match self.setup.is_synced {
            // Whatever this destroys must not have been acknowledged.
            true => remount(),
            false => self.damage(id, false, remount),
        }
    }

    /// For a fault that may destroy acknowledged records.
    pub(crate) fn damage(&mut self, id: i32, is_snapshot: bool, fault: impl FnOnce()) {
        self.round.may_refetch.insert(id);
        self.copies.destroy(&self.judge, &self.nodes[&id], &self.nodes, is_snapshot, fault);
    }

    /// Of nodes and clients.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = i32> + use<> {
        self.setup.roles.ids().into_iter().chain(clients::HOSTS)
    }

    pub(crate) fn mend_link(&self, from: i32, to: i32) {
        let delay = match clients::HOSTS.contains(&from.max(to)) {
            true => self.setup.client_delay,
            false => self.setup.node_delay,
        };
        simulator::set_link(self.site.host(from), self.site.host(to), Link::Delay(delay));
    }
}
