//! Three nodes, each a broker and a controller, and a series of faults: processes that are killed, asked to end or
//! frozen, disks that are full, hung or broken, clocks that jump, and a network that is cut, slow, or loses connections. The clients
//! go on during each fault that leaves a majority, and everything goes on by itself when it is over.

use std::{
    collections::BTreeMap,
    thread,
    time::{Duration, Instant},
};

use kafka_protocol::messages::{
    DescribeClusterRequest, MetadataRequest, metadata_response::MetadataResponsePartition,
};

use crate::{
    Run, SETTINGS,
    check::{Place, World},
    clients::Generation,
    common::{
        nodes::{brokers, quorum_request},
        requests::Random,
        wait::WAIT_TIMEOUT,
    },
    kernel,
    link::{Link, Shared, StopAtEnd, Wanted},
    network::{CLIENTS, Network, Way},
    nodes::{FENCING, IDS, Nodes},
    plain,
    proxy::Proxy,
    reading,
    replicas::{self, Shown},
    wait,
    workload::{self, Workload},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill(Victim),
    /// As a user stops it.
    Terminate(Victim),
    /// Until the others have replaced it. Then it goes on as if nothing had happened.
    Freeze(Victim),
    /// The other nodes and this one do not hear each other. Clients still reach it.
    Isolate(Victim),
    /// Nobody hears it, clients included, and it hears everybody.
    Mute(Victim),
    /// It hears nobody, clients included, and everybody hears it.
    Deafen(Victim),
    /// This node and another one do not hear each other, and the third hears both.
    Part(Victim),
    /// Every way from and to it is slow.
    Slow(Victim),
    /// All its connections end, and what was on its way is lost.
    Reset(Victim),
    /// Its machine loses power, so no connection is closed. The machine returns when the others have replaced the node.
    Vanish(Victim),
    /// Its machine loses power and returns at once. The others still have connections that it has forgotten.
    Reboot(Victim),
    /// Another program takes every free block of its disk. The node keeps running.
    Fill(Victim),
    /// The same, and the node is killed and starts on the full disk.
    FillAndRestart(Victim),
    /// Its file system is frozen, so that writes do not return. The node keeps running.
    Hang(Victim),
    /// Every write to its disk fails.
    Break(Victim),
    /// Its clock jumps, and jumps back when the fault is over.
    Jump(Victim),
    KillTwo,
    KillAll,
    HangAll,
    /// All disks lose what was not synced.
    PowerCutAll,
}

impl Fault {
    fn needs_own_disk(&self) -> bool {
        matches!(
            self,
            Self::Fill(_)
                | Self::FillAndRestart(_)
                | Self::Hang(_)
                | Self::HangAll
                | Self::PowerCutAll
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Victim {
    /// The leader of a partition that everybody uses.
    Leader,
    ActiveController,
}

/// Each happens once, in an order that the seed gives, before one happens again.
const FAULTS: [Fault; 26] = {
    use Victim::{ActiveController, Leader};
    [
        Fault::Kill(Leader),
        Fault::Kill(ActiveController),
        Fault::Terminate(Leader),
        Fault::Terminate(ActiveController),
        Fault::Freeze(Leader),
        Fault::Freeze(ActiveController),
        Fault::Isolate(Leader),
        Fault::Isolate(ActiveController),
        Fault::Mute(Leader),
        Fault::Deafen(ActiveController),
        Fault::Part(Leader),
        Fault::Slow(Leader),
        Fault::Reset(Leader),
        Fault::Reset(ActiveController),
        Fault::Fill(Leader),
        Fault::Fill(ActiveController),
        Fault::FillAndRestart(Leader),
        Fault::Hang(Leader),
        Fault::Hang(ActiveController),
        Fault::HangAll,
        Fault::Break(Leader),
        Fault::Break(ActiveController),
        Fault::Jump(Leader),
        Fault::Jump(ActiveController),
        Fault::KillTwo,
        Fault::KillAll,
    ]
};

/// The faults that are different when the kernel's network loses the packets.
const PACKET_FAULTS: [Fault; 10] = {
    use Victim::{ActiveController, Leader};
    [
        Fault::Isolate(Leader),
        Fault::Isolate(ActiveController),
        Fault::Mute(Leader),
        Fault::Deafen(ActiveController),
        Fault::Part(Leader),
        Fault::Slow(Leader),
        Fault::Vanish(Leader),
        Fault::Vanish(ActiveController),
        Fault::Reboot(Leader),
        Fault::Reboot(ActiveController),
    ]
};

/// After that a client asks again, perhaps another broker.
const ANSWER_MAX: Duration = Duration::from_secs(1);

/// How far clocks jump. The longest jump ahead aborts transactions, because their time-out is over by then.
const JUMPS_MS: [i64; 4] = [-3_600_000, -5_000, 500, 5_000];

/// How many more transactions of each kind show that clients go on.
const PROGRESS: usize = 3;

#[test]
fn nothing_is_lost_when_nodes_and_the_network_fail() {
    let faults = Vec::from_iter(FAULTS.into_iter().filter(|it| !it.needs_own_disk()));
    check(Nodes::new(Network::Proxy(Proxy::new())), &faults);
}

/// The other faults make nodes recover and truncate what they have written meanwhile.
#[test]
fn nothing_is_lost_when_disks_are_full_or_hang() {
    let mut faults = Vec::from_iter(FAULTS.into_iter().filter(Fault::needs_own_disk));
    faults.extend([Fault::Kill(Victim::Leader), Fault::Isolate(Victim::Leader), Fault::KillAll]);
    check(Nodes::new(Network::Proxy(Proxy::new())), &faults);
}

/// The setting is the one that the manual recommends. The other faults make followers truncate logs that are in the journal.
#[test]
fn nothing_is_lost_when_all_nodes_lose_power_and_every_write_is_synced() {
    use Fault::PowerCutAll;
    use Victim::Leader;
    let mut nodes = Nodes::new(Network::Proxy(Proxy::new()));
    nodes.settings = &["log.flush.interval.messages=1"];
    let others =
        [Fault::Kill(Leader), Fault::Isolate(Leader), Fault::Fill(Leader), Fault::Hang(Leader)];
    check(nodes, &[others, [PowerCutAll; 4]].concat());
}

#[test]
fn nothing_is_lost_when_packets_are() {
    kernel::with_network("cluster::nothing_is_lost_when_packets_are", |kernel| {
        check(Nodes::new(Network::Kernel(kernel)), &PACKET_FAULTS);
    });
}

/// A broker waited 30 s for the answer to one heartbeat, and stayed fenced although the controller could be reached.
#[test]
fn a_lost_heartbeat_is_repeated_on_a_new_connection() {
    let name = "cluster::a_lost_heartbeat_is_repeated_on_a_new_connection";
    kernel::with_network(name, |kernel| {
        let mut nodes = Nodes::new(Network::Kernel(kernel));
        // The session must end before the heartbeat times out. An election would end the wait too.
        let settings =
            [&SETTINGS[..], FENCING, &["controller.quorum.fetch.timeout.ms=3600000"]].concat();
        for id in IDS {
            nodes.start(id, &settings);
        }
        let shared = Shared::new(nodes.addresses(), WAIT_TIMEOUT);
        let serving = |id| shared.try_client(id).map(|mut client| brokers(&mut client));
        for id in IDS {
            wait("three brokers serve", || serving(id) == Some(IDS.into()));
        }
        let active = active_controller(&shared).expect("it has let the brokers serve");
        let victim = 1 + active % 3;
        let serves = || serving(active).expect("it runs").contains(&victim);

        nodes.network.kernel().cut_old_connections(victim, active);
        wait("the broker is fenced", || !serves());
        let fenced = Instant::now();
        wait("the broker serves again", serves);
        let waited = fenced.elapsed();
        assert!(waited < Duration::from_secs(20), "{waited:?}");
    });
}

fn check(mut nodes: Nodes, faults: &[Fault]) {
    if faults.iter().any(Fault::needs_own_disk) && !nodes.mount_disks() {
        return;
    }
    let run = Run::new(faults.len());
    let mut random = Random::new(run.seed);
    for id in IDS {
        nodes.start(id, &SETTINGS);
    }
    let shared = Shared::new(nodes.addresses(), ANSWER_MAX);
    // Nothing has happened yet, so that everything is answered.
    let calm = Shared::new(nodes.addresses(), WAIT_TIMEOUT);
    wait("three brokers serve", || broker_count(&calm, 1) == Some(IDS.len()));
    let mut client = calm.try_client(1).expect("it serves");
    let workload = Workload::prepare(&mut client);
    workload::create(&mut client, plain::TOPIC, plain::PARTITIONS);
    drop(client);

    let mut places = workload.places();
    places.extend((0..plain::PARTITIONS).map(|index| (plain::TOPIC.to_owned(), index)));
    // Compaction changes the others.
    let kept: Vec<Place> =
        places.iter().filter(|place| !place.0.starts_with("__")).cloned().collect();

    let shown = thread::scope(|scope| {
        // Whatever happens here, nobody is waited for who waits for a broker.
        let _stop = StopAtEnd(&shared);
        // Requests may arrive late here, perhaps in the producer's next transaction. Only the second generation can tell.
        workload.start(scope, &shared, [Generation::Second; 2], &mut random);
        for number in 0..plain::PARTITIONS {
            let seed = random.below(usize::MAX) as u64;
            let shared = &shared;
            scope.spawn(move || {
                let _stop = StopAtEnd(shared);
                plain::produce(shared, number, seed);
            });
        }
        let reader = scope.spawn(|| {
            let _stop = StopAtEnd(&shared);
            plain::read_along(&shared, &kept, run.seed)
        });
        let mut cluster = Cluster {
            nodes: &mut nodes,
            shared: &shared,
            random: &mut random,
            started: Instant::now(),
        };
        cluster.until_clients_go_on();
        let mut left = Vec::new();
        for _ in 0..run.kills {
            if left.is_empty() {
                left = faults.to_vec();
            }
            let next = cluster.random.below(left.len());
            cluster.suffer(left.swap_remove(next));
        }
        until_all_replicas_are_in_sync(&shared);
        Workload::until_each_kind_commits(&shared);
        assert!(!shared.is_stopped(), "a client has failed");
        shared.stop();
        reader.join().expect("what it was shown")
    });

    let reader = Shared::new(nodes.addresses(), WAIT_TIMEOUT);
    let mut link = Link::new(&reader, run.seed);
    let world = reading::settled(&mut link, &places, &workload.chains);
    for id in IDS {
        nodes.kill(id);
    }
    let mut faults = workload.faults(&run, &shared, &world);
    faults.extend(differences(&nodes, &kept, &world, &shown));
    for id in IDS {
        nodes.start(id, &SETTINGS);
    }
    until_all_replicas_are_in_sync(&reader);
    let again = reading::settled(&mut link, &places, &workload.chains);
    faults.extend(nodes.complaints());
    assert!(faults.is_empty(), "{run}: {faults:#?}");
    world.assert_same(&again);
}

fn differences(nodes: &Nodes, places: &[Place], world: &World, shown: &[Shown]) -> Vec<String> {
    let logs = places.iter().map(|place| {
        let log = |id| (id, replicas::log(nodes.log_of(id, place)));
        let high_watermark = world.partitions[place].high_watermark;
        (place.clone(), (high_watermark, IDS.map(log).into()))
    });
    let logs: BTreeMap<Place, _> = logs.collect();
    eprintln!("a consumer was shown {} batches", shown.len());
    let faults = replicas::faults(&logs, shown);
    faults.iter().map(|fault| format!("{fault:?}")).collect()
}

struct Cluster<'a> {
    nodes: &'a mut Nodes,
    shared: &'a Shared,
    random: &'a mut Random,
    started: Instant,
}

impl Cluster<'_> {
    /// Returns when the fault is over and the clients go on.
    fn suffer(&mut self, fault: Fault) {
        // Mostly. Otherwise the cluster may lack what it needs to go on, until the fault is over.
        let is_whole = self.random.below(4) != 0;
        if is_whole {
            until_all_replicas_are_in_sync(self.shared);
        }
        let started = Instant::now();
        let victim = match fault {
            Fault::Kill(victim)
            | Fault::Terminate(victim)
            | Fault::Freeze(victim)
            | Fault::Isolate(victim)
            | Fault::Mute(victim)
            | Fault::Deafen(victim)
            | Fault::Part(victim)
            | Fault::Slow(victim)
            | Fault::Reset(victim)
            | Fault::Vanish(victim)
            | Fault::Reboot(victim)
            | Fault::Fill(victim)
            | Fault::FillAndRestart(victim)
            | Fault::Hang(victim)
            | Fault::Break(victim)
            | Fault::Jump(victim) => self.find(victim),
            Fault::KillTwo | Fault::KillAll | Fault::HangAll | Fault::PowerCutAll => {
                IDS[self.random.below(IDS.len())]
            }
        };
        eprintln!("{fault:?}: node {victim}, after {:?}", self.started.elapsed());
        let others = IDS.into_iter().filter(|id| *id != victim);
        let next = 1 + victim % 3;
        let network = &self.nodes.network;
        let mut down = Vec::new();
        match fault {
            Fault::Kill(_) => down.push(victim),
            Fault::KillTwo => down.extend(others),
            Fault::KillAll | Fault::PowerCutAll => down.extend(IDS),
            Fault::Terminate(_) => self.nodes.terminate(victim),
            Fault::Freeze(_) => self.nodes.freeze(victim),
            Fault::Isolate(_) => others.for_each(|other| {
                network.set(victim, other, Way::Cut);
                network.set(other, victim, Way::Cut);
            }),
            Fault::Mute(_) => {
                others.chain([CLIENTS]).for_each(|to| network.set(victim, to, Way::Cut))
            }
            Fault::Deafen(_) => {
                others.chain([CLIENTS]).for_each(|from| network.set(from, victim, Way::Cut))
            }
            Fault::Part(_) => {
                network.set(victim, next, Way::Cut);
                network.set(next, victim, Way::Cut);
            }
            Fault::Slow(_) => others.chain([CLIENTS]).for_each(|other| {
                network.set(victim, other, Way::Slow);
                network.set(other, victim, Way::Slow);
            }),
            Fault::Reset(_) => network.proxy().reset(victim),
            Fault::Vanish(_) | Fault::Reboot(_) => {
                network.kernel().remove(victim);
                down.push(victim);
            }
            Fault::Fill(_) => self.nodes.fill_disk(victim),
            Fault::FillAndRestart(_) => self.nodes.restart_on_full_disk(victim, &SETTINGS),
            Fault::Hang(_) => self.nodes.disk(victim).freeze(),
            Fault::HangAll => IDS.into_iter().for_each(|id| self.nodes.disk(id).freeze()),
            Fault::Break(_) => self.nodes.break_disk(victim),
            Fault::Jump(_) => {
                let ahead_ms = JUMPS_MS[self.random.below(JUMPS_MS.len())];
                self.nodes.set_clock(victim, ahead_ms);
            }
        }
        for id in &down {
            self.nodes.kill(*id);
        }
        if fault == Fault::PowerCutAll {
            IDS.into_iter().for_each(|id| self.nodes.lose_page_cache(id));
        }
        if !is_whole {
            self.pause();
        } else {
            match fault {
                Fault::KillTwo | Fault::KillAll => self.pause(),
                Fault::HangAll => IDS.into_iter().for_each(|id| self.nodes.until_hung(id)),
                Fault::Reboot(_) | Fault::PowerCutAll => (),
                Fault::Slow(_)
                | Fault::Reset(_)
                | Fault::Jump(_)
                | Fault::Fill(_)
                | Fault::FillAndRestart(_) => self.until_clients_go_on(),
                Fault::Part(_) => {
                    wait("a replica is not in sync", || {
                        are_all(self.shared, &[victim, next], is_in_sync) == Some(false)
                    });
                    // Coordinators on one side cannot end transactions on the other.
                    self.until_go_on(&["plain"]);
                }
                _ => {
                    wait("others have replaced the node", || {
                        are_all(self.shared, &[victim], |it| {
                            it.leader_id != victim && !it.isr_nodes.contains(&victim.into())
                        }) == Some(true)
                    });
                    self.until_clients_go_on();
                }
            }
        }
        let went_on = started.elapsed();
        match fault {
            Fault::Terminate(_) => self.nodes.start(victim, &SETTINGS),
            Fault::Freeze(_) => self.nodes.thaw(victim),
            Fault::Fill(_) | Fault::FillAndRestart(_) => self.nodes.unfill_disk(victim),
            Fault::Hang(_) => self.nodes.disk(victim).thaw(),
            Fault::HangAll => IDS.into_iter().for_each(|id| self.nodes.disk(id).thaw()),
            Fault::Break(_) => {
                self.nodes.repair_disk(victim);
                self.nodes.start(victim, &SETTINGS);
            }
            Fault::Jump(_) => self.nodes.set_clock(victim, 0),
            Fault::Vanish(_) | Fault::Reboot(_) => {
                self.nodes.network.add(victim);
            }
            _ => self.nodes.network.heal(),
        }
        for id in down {
            self.nodes.start(id, &SETTINGS);
        }
        self.until_clients_go_on();
        eprintln!("  {:?} until clients went on, {:?} in all", went_on, started.elapsed());
    }

    /// Time must pass: the length of a fault is a random input of the test.
    fn pause(&mut self) {
        thread::park_timeout(Duration::from_millis(self.random.below(3000) as u64));
    }

    fn until_clients_go_on(&self) {
        self.until_go_on(&["producer", "classic", "consumer", "plain"]);
    }

    /// Each of these kinds of client commits more.
    #[track_caller]
    fn until_go_on(&self, kinds: &[&str]) {
        let before = self.shared.commit_counts();
        let count =
            |counts: &BTreeMap<String, usize>, kind| counts.get(kind).copied().unwrap_or_default();
        for kind in kinds {
            wait(&format!("{kind} goes on"), || {
                let now = self.shared.commit_counts();
                assert!(!self.shared.is_stopped(), "a client has failed");
                count(&before, *kind) + PROGRESS <= count(&now, *kind)
            });
        }
    }

    fn find(&self, victim: Victim) -> i32 {
        let mut found = None;
        wait("somebody is in charge", || {
            found = match victim {
                Victim::Leader => {
                    let mut link = Link::new(self.shared, 1);
                    let leader = Wanted::Leader((crate::clients::INPUT.to_owned(), 0));
                    link.locate(&leader)
                }
                Victim::ActiveController => active_controller(self.shared),
            };
            found.is_some()
        });
        found.expect("somebody")
    }
}

/// `None` while the node does not respond. A proxy can accept a connection that it then cannot pass on.
fn broker_count(shared: &Shared, id: i32) -> Option<usize> {
    let request = DescribeClusterRequest::default();
    let cluster = shared.try_client(id)?.try_call(2, &request).ok()?;
    Some(cluster.brokers.len())
}

/// The node that is asked may not answer in time: its connections may still back off after a cut.
fn active_controller(shared: &Shared) -> Option<i32> {
    let mut client = shared.try_client(IDS[0])?;
    let described = client.try_call(2, &quorum_request()).ok()?;
    let id = described.topics.first()?.partitions.first()?.leader_id.0;
    (0 < id).then_some(id)
}

fn is_in_sync(partition: &MetadataResponsePartition) -> bool {
    partition.isr_nodes.len() == IDS.len()
}

fn until_all_replicas_are_in_sync(shared: &Shared) {
    wait("all replicas are in sync", || are_all(shared, &[], is_in_sync) == Some(true));
}

/// Whether it is so for all partitions, as each node but these knows them; nothing if one of them does not answer.
fn are_all(
    shared: &Shared,
    but: &[i32],
    is_so: impl Fn(&MetadataResponsePartition) -> bool,
) -> Option<bool> {
    assert!(!shared.is_stopped(), "a client has failed");
    let mut are_all = true;
    for id in IDS.into_iter().filter(|id| !but.contains(id)) {
        let mut client = shared.try_client(id)?;
        let request = MetadataRequest::default().with_topics(None);
        let described = client.try_call(12, &request).ok()?;
        let mut partitions = described.topics.iter().flat_map(|topic| &topic.partitions);
        are_all &= partitions.all(&is_so);
    }
    Some(are_all)
}
