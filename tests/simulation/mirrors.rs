//! The course of a seed with two clusters: a round of faults on both, an audit, and a failover under further faults.
//!
//! Each cluster is a [`World`]. The destination's faults strike from a second thread, while the first has the source and the operator.

use std::{collections::BTreeMap, mem, sync::Arc, thread, time::Duration};

use client::mirrors::{
    Call, CreatedMirror, MirrorDescription, PartitionMark, PartitionState, StartedTopics,
};
use network::clock;
use serde::de::DeserializeOwned;
use simulator::{Link, now, random};
use tracing::info;

use crate::{
    audit::{Auditor, RECOVERY_MAX},
    clients::{
        Client,
        consumer::read_all,
        job::{Applications, INPUT, Job, OUTPUT},
        producer::write_once,
    },
    faults::{self, CUT_LINK, Fault, SITE_DELAY},
    judge::{Copies, Exception, Judge, Read, RecordId, compare_clusters},
    node::Site,
    setup::{Partition, Setup, TOPICS},
    world::{Round, World},
};

const MIRROR: &str = "mirror";

/// These write to the cluster that they strike, which a copy refuses, or they delete what the job has not read.
const LEFT_OUT: [&str; 4] = ["long-absence", "short-absence", "delete-records", "new-topic"];

/// An operator's command must succeed within this time, which includes the rest of the faults.
const COMMAND_MAX: Duration = Duration::from_secs(300);

/// A recovery point is read from a broker's clock, which the fault `clock-jump` puts so far ahead.
const CLOCK_JUMP_MAX: Duration = Duration::from_secs(30);

/// What happens to the source before the mirror stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    Drain,
    Disaster,
    /// All its disks go back to a backup, and it gives the same offsets to other records. A disaster follows.
    Restore,
}

/// A cluster with its clients.
struct Side {
    world: World,
    clients: Clients,
}

/// The operator and the applications of a cluster. They can work while another thread has its [`World`].
struct Clients {
    operator: Auditor,
    applications: Applications,
}

struct Course {
    job: Arc<Job>,
    kinds: Vec<&'static Fault>,
    clock_error: Duration,
    /// The latest time up to which the destination has claimed to have everything.
    recovery_point: Duration,
    counts: Vec<(String, usize)>,
}

/// Returns what the run has counted.
pub(crate) fn run(allowed: &[&'static Fault]) -> Vec<(String, usize)> {
    let judge = Arc::new(Judge::with_mirror());
    let setup = Setup::draw_durable();
    let [mut source, mut destination] =
        [Site::East, Site::West].map(|it| Side::start(it, setup, &judge));
    let mut course = Course::draw(allowed, &setup);
    destination.world.copies.is_standby = true;
    source.clients.operator.create_topics(&mut source.world);
    source.clients.applications.start_all(&course.job);
    // Many first copies thus begin with a gap.
    source.world.run_for(random::millis(500..16_000));
    destination.clients.start_mirror(&mut destination.world, Site::East);

    for is_first in [true, false] {
        let ending = random::one_of(&[
            Ending::Drain,
            Ending::Drain,
            Ending::Disaster,
            Ending::Disaster,
            Ending::Restore,
        ]);
        let fails_back = is_first && ending == Ending::Drain && random::chance(50);
        course.copy(&mut source, &mut destination, if is_first { 4 } else { 5 });
        course.fail_over(&mut source, &mut destination, ending, fails_back);
        destination.clients.operator.audit_partitions(&mut destination.world);
        course.audit_job(&mut destination, ending);
        if !fails_back {
            break;
        }
        course.counts.push(("failbacks".to_owned(), 1));
        mem::swap(&mut source, &mut destination);
    }
    [course.counts, judge.counts()].concat()
}

impl Course {
    fn draw(allowed: &[&'static Fault], setup: &Setup) -> Self {
        let allowed =
            Vec::from_iter(allowed.iter().copied().filter(|it| !LEFT_OUT.contains(&it.name)));
        let mut kinds = faults::draw_kinds(&allowed, setup);
        kinds.extend([&CUT_LINK].repeat(1 + kinds.len() / 4));
        let has_jumps = kinds.iter().any(|it| it.name == "clock-jump");
        let clock_error = if has_jumps { CLOCK_JUMP_MAX } else { Duration::ZERO };
        Self {
            job: Arc::new(Job::draw()),
            kinds,
            clock_error,
            recovery_point: Duration::ZERO,
            counts: Vec::new(),
        }
    }

    /// A round of faults, in which the job's output grows to so many partitions. The copy must then catch up, and equal the source.
    fn copy(&mut self, source: &mut Side, destination: &mut Side, partition_count: i32) {
        let (world, clients) = (&mut destination.world, &mut destination.clients);
        self.expect_recovery_point(clients, world, now().saturating_sub(self.clock_error));
        clients.applications.start_consumer();
        self.beside_faults(world, &self.kinds.clone(), |course| {
            let (world, operator) = (&mut source.world, &mut source.clients.operator);
            course.counts.extend(world.strike(&course.kinds));
            operator.expect(world, now() + COMMAND_MAX, async |client| {
                client
                    .add_partitions(OUTPUT, partition_count)
                    .await
                    .ok_or(format!("{OUTPUT} does not grow"))
            });
            recover(world);
        });

        info!("AUDIT of the copy");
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

    /// Moves the applications to the destination, while faults strike both clusters.
    fn fail_over(
        &mut self,
        source: &mut Side,
        destination: &mut Side,
        ending: Ending,
        fails_back: bool,
    ) {
        info!("FAILOVER by {ending:?}");
        self.counts.push((format!("ending: {ending:?}"), 1));
        let kinds = Vec::from_iter(self.kinds.iter().copied().filter(|it| it.overlaps()));
        let (site, clients) = (destination.world.site, &mut destination.clients);
        self.beside_faults(&mut destination.world, &kinds, |course| {
            if ending == Ending::Restore {
                course.restore(source, clients);
            } else {
                course.counts.extend(source.world.strike(&kinds));
                source.world.run_for(random::millis(20..10_000));
            }
            let world = &mut source.world;
            info!("the applications stop");
            source.clients.applications.stop();
            clients.applications.stop();
            let (mirror, topics) = (MIRROR.to_owned(), ".*".to_owned());
            match ending {
                Ending::Drain => clients
                    .call(world, &Call::Drain { mirror: mirror.clone(), topics: topics.clone() }),
                Ending::Disaster | Ending::Restore => world.destroy(),
            }
            world.copies.is_standby = true;
            let stopped = clients.expect(world, &Call::Stop { mirror, topics }, |it| {
                it.count(PartitionState::Stopping) == 0
            });
            let ends = stopped
                .partitions
                .iter()
                .map(|it| (format!("{}-{}", it.topic, it.index), it.end_offset.expect("an end")));
            let ends = BTreeMap::from_iter(ends);
            let recovery_point = match ending {
                Ending::Drain => Duration::MAX,
                Ending::Disaster => course.recovery_point_in(&stopped).max(course.recovery_point),
                // A later one would speak of the restored source.
                Ending::Restore => course.recovery_point,
            };
            info!(?ends, ?recovery_point, "the mirror has stopped");
            world.judge.fail_over(&ends, recovery_point);
            if fails_back {
                source.clients.start_mirror(world, site);
            }
            clients.applications.start_all(&course.job);
            match fails_back {
                true => recover(world),
                false => world.destroy(),
            }
        });
        destination.world.copies.is_standby = false;
    }

    /// The copy must keep the first history, and say that it has failed.
    fn restore(&mut self, source: &mut Side, destination: &mut Clients) {
        let (world, partition) = (&mut source.world, Partition::of(&[INPUT])[0]);
        let volumes = world.nodes.values().flat_map(|it| &it.disks.0);
        let backup = Vec::from_iter(volumes.map(|it| (it.clone(), it.state().content.clone())));
        source.clients.operator.write(world, now() + RECOVERY_MAX, partition);
        self.expect_recovery_point(destination, world, now());
        info!("the source goes back to a backup");
        source.clients.applications.stop();
        world.nodes.values().for_each(|it| it.power_off());
        for (volume, content) in backup {
            volume.state().content = content;
            volume.remount();
        }
        world.copies = Copies::new(world.setup.min_isr);
        world.copies.is_standby = true;
        // Its records are no part of the judge's history.
        let mut writer =
            Client::new(world.site, &world.setup, &Arc::default(), Duration::from_secs(2));
        destination.operator.expect(world, now() + COMMAND_MAX, async |client| {
            writer.refresh().await;
            for _ in 0..20 {
                write_once(&mut writer, partition)
                    .await
                    .ok_or("the restored source takes no write")?;
            }
            let described: MirrorDescription = client.call_mirrors(&describe()).await?;
            let copy = described
                .partitions
                .iter()
                .find(|it| it.topic == partition.topic && it.index == partition.index);
            let has_failed = copy.is_some_and(|it| it.mark == Some(PartitionMark::Failed));
            has_failed.then_some(()).ok_or(format!("the mirror sees no divergence: {copy:?}"))
        });
    }

    /// Each input that the cluster has must get its output.
    fn audit_job(&mut self, Side { world, clients }: &mut Side, ending: Ending) {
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
            assert!(
                ending != Ending::Drain,
                "repeated: input {input} has {count} outputs after a drain"
            );
            world.judge.count(Exception::RepeatedWork);
        }
        self.counts.push(("inputs with an output".to_owned(), inputs.len()));
    }

    /// Returns when `work` is done, and `world` has recovered from a round of faults.
    fn beside_faults(
        &mut self,
        world: &mut World,
        kinds: &[&'static Fault],
        work: impl FnOnce(&mut Self),
    ) {
        thread::scope(|scope| {
            let faults = scope.spawn(|| {
                let counts = world.strike(kinds);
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

impl Side {
    fn start(site: Site, setup: Setup, judge: &Arc<Judge>) -> Self {
        let mut world = World::start(site, setup, Arc::clone(judge));
        for ours in world.setup.roles.ids() {
            for theirs in world.setup.roles.ids() {
                simulator::set_link(
                    site.host(ours),
                    site.other().host(theirs),
                    Link::Delay(SITE_DELAY),
                );
            }
        }
        let mut operator = Auditor::new(&world);
        operator.expect(&mut world, now() + RECOVERY_MAX, async |client| {
            client.find_transactions().await.ok_or(format!("{site:?} has no coordinator"))
        });
        Self { clients: Clients { operator, applications: Applications::new(&world) }, world }
    }
}

/// Each `world` goes on while the operator waits. It need not be the cluster that the operator talks to.
impl Clients {
    /// It gives the exact names, so that a failback takes the topics over.
    fn start_mirror(&mut self, world: &mut World, source: Site) {
        info!("a mirror of {source:?} starts");
        let servers = Vec::from_iter(
            world.setup.roles.brokers.iter().map(|id| source.address(*id).to_string()),
        );
        let connection = [("bootstrap.servers".to_owned(), servers.join(","))].into();
        self.call::<CreatedMirror>(world, &Call::Create { mirror: MIRROR.to_owned(), connection });
        let topics = TOPICS.map(|(name, _)| name).join("|");
        self.call::<StartedTopics>(
            world,
            &Call::Start { mirror: MIRROR.to_owned(), topics, exclude: None },
        );
    }

    fn call<T: DeserializeOwned>(&mut self, world: &mut World, call: &Call) -> T {
        self.operator
            .expect(world, now() + COMMAND_MAX, async |client| client.call_mirrors(call).await)
    }

    /// Repeats a call until its description is as wanted.
    fn expect(
        &mut self,
        world: &mut World,
        call: &Call,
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

    fn read(&mut self, world: &mut World, partition: Partition) -> Read {
        self.operator.expect(world, now() + RECOVERY_MAX, async |client| {
            read_all(client, partition).await.ok_or(format!("{partition} cannot be read"))
        })
    }

    fn records(&mut self, world: &mut World, topic: &'static str) -> Vec<RecordId> {
        let mut records = Vec::new();
        for partition in
            self.operator.expect(world, now(), async |client| Ok(client.partitions(topic)))
        {
            let read = self.read(world, partition);
            world.judge.read(partition, &read);
            records.extend(read.records.iter().map(|(_, id)| *id));
        }
        records
    }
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

fn describe() -> Call {
    Call::Describe { mirror: MIRROR.to_owned() }
}
