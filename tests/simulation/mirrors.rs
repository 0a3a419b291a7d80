//! The course of a seed with two clusters: a round of faults on both, an audit, and a failover under further faults.
//!
//! Each cluster is a [`World`]. The destination's faults strike from a second thread, while the first has the source and the operator.

mod endings;
mod side;

use std::{
    collections::BTreeMap,
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use client::mirrors::{DrainMirror, MirrorDescription, PartitionState, StopMirror};
use network::clock;
use simulator::{now, random};
use tracing::info;

use self::{
    endings::Ending,
    side::{COMMAND_MAX, Clients, MIRROR, Side, describe},
};
use crate::{
    audit::{Auditor, RECOVERY_MAX},
    clients::{
        job::{INPUT, Job, OUTPUT},
        offsets,
    },
    faults::{self, CUT_LINK, Fault, SOURCE_FAULTS},
    judge::{Exception, Judge, compare_clusters, has_only_late_markers},
    node::Site,
    setup::{Partition, Setup},
    world::{Round, World},
};

/// These write to the cluster that they strike, which a copy refuses, or they delete what the job has not read.
const LEFT_OUT: [&str; 4] = ["long-absence", "short-absence", "delete-records", "new-topic"];

/// A recovery point is read from a broker's clock, which the fault `clock-jump` puts so far ahead.
const CLOCK_JUMP_MAX: Duration = Duration::from_secs(30);

/// This group moves to the destination long before the failover.
const EARLY_GROUP: &str = "early";

/// No fault changes this setting, and it has no effect on the topic that gets it.
const MARKED_SETTING: &str = "min.compaction.lag.ms";

struct Course {
    job: Arc<Job>,
    kinds: Vec<&'static Fault>,
    clock_error: Duration,
    /// The latest time up to which the destination has claimed to have everything.
    recovery_point: Duration,
    /// A mirror has stopped without a drain, so the job may have repeated work.
    had_disaster: bool,
    /// The last value of [`MARKED_SETTING`] that all brokers of a source have known.
    marked_value: usize,
    counts: Vec<(String, usize)>,
}

/// Returns what the run has counted.
pub(crate) fn run(allowed: &[&'static Fault]) -> Vec<(String, usize)> {
    let endings = Ending::draw();
    info!(?endings);
    let judge = Arc::new(Judge::with_mirror());
    let setup = Setup::draw_durable();
    let [mut source, mut destination] =
        [Site::East, Site::West].map(|it| Side::start(it, setup, &judge));
    let mut course = Course::draw(allowed, &setup);
    destination.world.copies.is_standby = true;
    source.clients.operator.create_topics(&mut source.world);
    source.clients.applications.start_all(&course.job);
    commit_early_group(&mut source, 0);
    // Many first copies thus begin with a gap.
    source.world.run_for(random::millis(500..16_000));
    destination.clients.start_mirror(&mut destination.world, Site::East);
    course.expect_recovery_point(&mut destination.clients, &mut destination.world, Duration::ZERO);
    expect_early_group(&mut destination, 0);
    commit_early_group(&mut destination, 1);

    for (index, &ending) in endings.iter().enumerate() {
        course.copy(&mut source, &mut destination);
        expect_early_group(&mut destination, 1);
        course.fail_over(&mut source, &mut destination, ending, index + 1 < endings.len());
        course.expect_marked_setting(&mut destination);
        destination.clients.operator.audit_partitions(&mut destination.world);
        course.audit_job(&mut destination);
        mem::swap(&mut source, &mut destination);
    }
    [course.counts, judge.counts()].concat()
}

impl Course {
    fn draw(allowed: &[&'static Fault], setup: &Setup) -> Self {
        let allowed =
            Vec::from_iter(allowed.iter().copied().filter(|it| !LEFT_OUT.contains(&it.name)));
        let mut kinds = faults::draw_kinds(&allowed, setup);
        let weight = 1 + kinds.len() / 4;
        kinds.extend([&CUT_LINK].repeat(weight));
        for fault in SOURCE_FAULTS.iter().filter(|_| random::chance(60)) {
            kinds.extend([fault].repeat(weight.div_ceil(2)));
        }
        let has_jumps = kinds.iter().any(|it| it.name == "clock-jump");
        let clock_error = if has_jumps { CLOCK_JUMP_MAX } else { Duration::ZERO };
        Self {
            job: Arc::new(Job::draw()),
            kinds,
            clock_error,
            recovery_point: Duration::ZERO,
            had_disaster: false,
            marked_value: 0,
            counts: Vec::new(),
        }
    }

    /// A round of faults, in which the job's output gets another partition. The copy must then catch up, and equal the source.
    fn copy(&mut self, source: &mut Side, destination: &mut Side) {
        let (world, clients) = (&mut destination.world, &mut destination.clients);
        self.expect_recovery_point(clients, world, now().saturating_sub(self.clock_error));
        clients.applications.start_consumer();
        let kinds = self.kinds.clone();
        self.beside_faults(
            world,
            |it| it.strike(&kinds),
            |course| {
                let (world, operator) = (&mut source.world, &mut source.clients.operator);
                course.counts.extend(world.strike(&course.kinds));
                let partition_count = operator.partitions(OUTPUT).last().unwrap().index + 2;
                operator.expect(world, now() + COMMAND_MAX, async |client| {
                    client
                        .add_partitions(OUTPUT, partition_count)
                        .await
                        .ok_or(format!("{OUTPUT} does not grow"))
                });
                recover(world);
            },
        );

        info!("AUDIT of the copy");
        self.mark_setting(source);
        let promises =
            Vec::from_iter(Partition::all().into_iter().map(|it| (it, world.judge.promises(it))));
        self.expect_recovery_point(clients, world, now());
        for (partition, promises) in promises {
            let read = clients.read(world, partition);
            world.judge.audit(partition, promises, &read, -1);
            if !partition.is_compacted() {
                let (name, start) = (partition.to_string(), world.judge.deleted_below(partition));
                let original = &source.world.nodes[&source.world.copies.last_isr(&name)[0]];
                for id in world.copies.last_isr(&name) {
                    compare_clusters(partition, original, &world.nodes[id], start);
                }
            }
        }
    }

    /// Moves the applications to the destination, while faults strike both clusters. One strikes the destination just at the stop.
    fn fail_over(
        &mut self,
        source: &mut Side,
        destination: &mut Side,
        ending: Ending,
        fails_back: bool,
    ) {
        info!("FAILOVER by {ending:?}");
        self.counts.push((format!("ending: {ending:?}"), 1));
        self.had_disaster |= ending != Ending::Drain;
        let kinds = Vec::from_iter(self.kinds.iter().copied().filter(|it| it.overlaps()));
        let (site, clients) = (destination.world.site, &mut destination.clients);
        let is_stopping = AtomicBool::new(false);
        let faults = |world: &mut World| {
            let mut counts = world.strike(if ending.needs_rounds() { &[] } else { &kinds });
            while !world.run_until(COMMAND_MAX, |_| is_stopping.load(Relaxed)) {}
            counts.push(world.strike_now(random::one_of(&kinds)));
            counts
        };
        self.beside_faults(&mut destination.world, faults, |course| {
            course.end_source(source, clients, ending, &kinds);
            is_stopping.store(true, Relaxed);
            source.world.run_for(random::millis(20..1000));
            let ends = course.stop_mirror(&mut source.world, clients, ending);
            match (fails_back, ending) {
                (false, _) => source.world.destroy(),
                (true, Ending::Drain) => {
                    let deleted = source.clients.fail_back(&mut source.world, site, |it, topic| {
                        has_only_late_markers(it.nodes.values(), topic, &ends)
                    });
                    deleted.iter().for_each(|_| source.world.judge.count(Exception::LateMarker));
                }
                (true, _) => (),
            }
            clients.applications.start_all(&course.job);
            if fails_back && ending != Ending::Drain {
                source.world.run_for(random::millis(500..16_000));
                source.world.rebuild();
                recover(&mut source.world);
                let deleted = source.clients.fail_back(&mut source.world, site, |_, _| true).len();
                course.counts.push(("topics copied anew after a disaster".to_owned(), deleted));
            }
            if fails_back {
                course.counts.push(("failbacks".to_owned(), 1));
                recover(&mut source.world);
            }
        });
        destination.world.copies.is_standby = false;
    }

    /// Returns when the source is drained or destroyed.
    fn end_source(
        &mut self,
        source: &mut Side,
        destination: &mut Clients,
        ending: Ending,
        kinds: &[&'static Fault],
    ) {
        match ending {
            Ending::Drain | Ending::Disaster => {
                self.counts.extend(source.world.strike(kinds));
                source.world.run_for(random::millis(20..10_000));
            }
            Ending::LateOutput => endings::delay_output(&mut source.world, destination, &self.job),
            Ending::LateGap => endings::delay_gap(&mut source.world, destination, &self.job),
            Ending::StaleLeader => self.leave_stale_leader(source, destination),
            Ending::Loss(loss) => self.lose_records(loss, source, destination),
        }
        info!("the applications stop");
        source.clients.applications.stop();
        destination.applications.stop();
        let drain = DrainMirror { mirror: MIRROR.to_owned(), topics: ".*".to_owned() };
        // The change waits for the source's brokers, so most drains go without it, and begin in the middle of the faults.
        if ending == Ending::Drain && random::chance(40) {
            self.mark_setting(source);
        }
        match ending {
            Ending::Drain => destination.call(&mut source.world, &drain),
            _ => source.world.destroy(),
        }
        source.world.copies.is_standby = true;
    }

    /// Tells the judge where the copies end, and up to which time they claim to be complete. Returns the ends.
    fn stop_mirror(
        &mut self,
        world: &mut World,
        destination: &mut Clients,
        ending: Ending,
    ) -> BTreeMap<String, i64> {
        let stop = StopMirror { mirror: MIRROR.to_owned(), topics: ".*".to_owned() };
        let stopped =
            destination.expect(world, &stop, |it| it.count(PartitionState::Stopping) == 0);
        let ends = stopped
            .partitions
            .iter()
            .map(|it| (format!("{}-{}", it.topic, it.index), it.end_offset.expect("an end")));
        let ends = BTreeMap::from_iter(ends);
        let recovery_point = match ending {
            Ending::Drain => Duration::MAX,
            // A later one would speak of the source's second history.
            Ending::Loss(_) => self.recovery_point,
            _ => self.recovery_point_in(&stopped).max(self.recovery_point),
        };
        info!(?ends, ?recovery_point, "the mirror has stopped");
        world.judge.fail_over(&ends, recovery_point);
        ends
    }

    /// Changes a setting at the source, which the next recovery point or drain must carry.
    fn mark_setting(&mut self, Side { world, clients }: &mut Side) {
        self.marked_value += 1;
        let value = self.marked_value;
        clients.operator.expect(world, now() + COMMAND_MAX, async |client| {
            let set = client.set_config(INPUT, MARKED_SETTING, value).await;
            set.ok_or(format!("{INPUT} keeps its settings"))
        });
        expect_setting(world, clients, value, COMMAND_MAX);
    }

    fn expect_marked_setting(&self, Side { world, clients }: &mut Side) {
        expect_setting(world, clients, self.marked_value, RECOVERY_MAX);
    }

    /// Each input that the cluster has must get its output.
    fn audit_job(&mut self, Side { world, clients }: &mut Side) {
        let inputs = clients.records(world, INPUT);
        let deadline = now() + RECOVERY_MAX;
        let uses = loop {
            let uses = self.job.uses(&clients.records(world, OUTPUT));
            let Some(input) = inputs.iter().find(|it| !uses.contains_key(it)) else { break uses };
            assert!(now() < deadline, "skipped: input {input} has no output");
            world.run_for(Duration::from_secs(3));
        };
        // Without transactions, a job repeats work after each of its own restarts.
        for (input, count) in
            uses.iter().filter(|(_, count)| self.job.has_transactions && 1 < **count)
        {
            assert!(self.had_disaster, "repeated: input {input} has {count} outputs after a drain");
            world.judge.count(Exception::RepeatedWork);
        }
        self.counts.push(("inputs with an output".to_owned(), inputs.len()));
    }

    /// Returns when `work` is done, and `world` has recovered from its faults.
    fn beside_faults(
        &mut self,
        world: &mut World,
        faults: impl FnOnce(&mut World) -> Vec<(String, usize)> + Send,
        work: impl FnOnce(&mut Self),
    ) {
        thread::scope(|scope| {
            let faults = scope.spawn(|| {
                let counts = faults(world);
                recover(world);
                counts
            });
            work(self);
            self.counts.extend(faults.join().unwrap());
        });
    }

    fn expect_recovery_point(
        &mut self,
        destination: &mut Clients,
        world: &mut World,
        time: Duration,
    ) {
        let described =
            destination.expect(world, &describe(), |it| time < self.recovery_point_in(it));
        self.recovery_point = self.recovery_point_in(&described);
    }

    /// The earliest simulated time that it can stand for.
    fn recovery_point_in(&self, described: &MirrorDescription) -> Duration {
        let start_ms = clock::now() - i64::try_from(now().as_millis()).unwrap();
        let since_start_ms =
            described.recovery_point_ms.and_then(|it| u64::try_from(it - start_ms - 1).ok());
        Duration::from_millis(since_start_ms.unwrap_or(0)).saturating_sub(self.clock_error)
    }
}

/// Returns when each broker has this value of [`MARKED_SETTING`].
fn expect_setting(world: &mut World, clients: &mut Clients, value: usize, timeout: Duration) {
    let deadline = now() + timeout;
    for &broker in world.setup.roles.brokers {
        clients.operator.expect(world, deadline, async |client| {
            let found = client.config(broker, INPUT, MARKED_SETTING).await;
            (found == Some(value))
                .ok_or(format!("node {broker} has {MARKED_SETTING}={found:?}, and not {value}"))
        });
    }
}

fn commit_early_group(Side { world, clients }: &mut Side, offset: i64) {
    clients.operator.expect(world, now() + RECOVERY_MAX, async |client| {
        let stored = offsets::store(client, EARLY_GROUP, Partition::of(&[INPUT])[0], offset).await;
        stored.map_err(|it| format!("the group {EARLY_GROUP} gets {it:?}"))
    });
}

/// An offset of 0 must be copied too, and a group that has moved must never be rewound.
fn expect_early_group(Side { world, clients }: &mut Side, offset: i64) {
    let committed = clients.operator.expect(world, now() + RECOVERY_MAX, async |client| {
        let committed = offsets::committed(client, EARLY_GROUP, Partition::of(&[INPUT])[0]).await;
        committed.map_err(|it| format!("the group {EARLY_GROUP} gets {it:?}"))
    });
    assert_eq!(committed, offset, "offset lost: the group {EARLY_GROUP}");
}

/// Ends the faults of a round, and waits for full ISRs.
fn recover(world: &mut World) {
    world.wait_for_repairs();
    if let Some((_, repair)) = world.round.casualty.take() {
        repair(world);
    }
    Auditor::new(world).expect_full_isrs(world, now() + RECOVERY_MAX);
    world.round = Round::default();
}
