//! A broker: the product's partitions, logs, leaders and followers on a disk in memory. What its tasks and its sockets do in
//! the product is done here one step at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    future::Future,
    path::Path,
    pin::Pin,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant},
};

use cluster::ClusterImage;
use controller::{
    decisions::{
        brokers::{Registration, SupportedFeature},
        isr,
        recovery::{self, Intact},
        sessions::Heartbeat,
        witnesses::{self, OVERDUE_MS},
    },
    error::Reason,
};
use kafka_protocol::messages::fetch_response::{EpochEndOffset, PartitionData};
use network::stream::Security;
use protocol::{
    batch::{Batch, TimestampType},
    error::ErrorCode,
};
use sordini_replication::{
    admission::{self, Rules},
    lease::Lease,
    partition::{self, Appended, Config, Error, Isolation, Partition, leading::IsrProposal},
    partitions::Partitions,
    replica::{
        answer,
        fetchers::{Fetchers, Limits, Settings},
        follower::{Key, Source, Wanted},
        sender::Follower,
    },
};
use storage::{
    config::Config as LogConfig, directory::Directory, error::Error as StorageError,
    producers::Origin, properties::Identity,
};
use tokio::runtime::{Builder, Runtime};
use uuid::Uuid;

use crate::{
    CLUSTER, PATIENCE_MS, TOPIC,
    common::NOW,
    controller::{FLUSH_MESSAGES, MIN_ISR, Probe, SESSION_MS, supported},
    faulty::{FaultyDisk, Random},
    network::{Answer, Attachments, Letter, Peer, Refused, Request, Sender},
    truth::batches,
    witness_time,
};

const ROOT: &str = "/data";

/// Between heartbeats.
const HEARTBEAT_MS: i64 = 100;

/// `replica.lag.time.max.ms`
const LAG_MAX_MS: i64 = 400;

/// `replica.fetch.backoff.ms`
const BACKOFF_MAX_MS: i64 = 100;

const AS_FOLLOWER: (Isolation, partition::Source) = (Isolation::LogEnd, partition::Source::Leader);

/// What all brokers say that is not true, to see that the checker finds out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lie {
    /// A follower has one more record.
    OneMore,
    /// A broker that has lost power stopped in good order.
    CleanStop,
    /// A broker that has lost power was only killed.
    Intact,
    /// A broker cannot tell what it has lost or what it has, so the order of registration decides who leads.
    NoLogsToCompare,
    /// A broker's lease never ends.
    EndlessLease,
}

/// A machine with a disk, on which a broker runs or not.
pub(crate) struct Machine {
    pub(crate) id: i32,
    seed: u64,
    pub(crate) disk: FaultyDisk,
    /// How wrong its clock is (ms).
    pub(crate) skew: i64,
    /// The newest metadata it has heard of: an index into the controller's images.
    pub(crate) heard: usize,
    pub(crate) broker: Option<Broker>,
    processes: u64,
    /// Some of what was not synced is lost, and the cluster has not heard of that.
    pub(crate) has_lost: bool,
    pub(crate) lie: Option<Lie>,
    /// `min.insync.replicas` in its file, which a broker reads when it starts.
    pub(crate) min_isr: usize,
}

pub(crate) struct Broker {
    pub(crate) process: u64,
    pub(crate) incarnation_id: Uuid,
    /// Given by the controller.
    pub(crate) epoch: Option<i64>,
    /// The controller has let it serve.
    pub(crate) serves: bool,
    /// It waits until others lead what it led, and stops.
    pub(crate) is_leaving: bool,
    may_stop: bool,
    requests: u64,
    registering: Option<Pending>,
    beaten_at: i64,
    /// The last heartbeat, until it is answered.
    heartbeat: Option<Pending>,
    /// By [`witness_time`], as is the next.
    lease: Lease,
    /// The neighbours that do not respond, by id and epoch, and since when.
    silent: BTreeMap<(i32, i64), i64>,
    /// The ids of its neighbours.
    pub(crate) probed: Vec<i32>,
    /// The neighbours to which it has a connection.
    connected: BTreeSet<(i32, i64)>,
    intact: Option<Intact>,
    lie: Option<Lie>,
    /// The image that is being applied.
    applying: Option<usize>,
    applied: Option<usize>,
    sources: BTreeMap<i32, Connection>,
    /// Partitions that want another in-sync set.
    wanting: BTreeSet<i32>,
    altering: Option<(Pending, Wishes)>,
    waiting: Vec<Waiting>,
    pub(crate) partitions: Partitions,
    pub(crate) directory: Arc<Directory>,
    /// Where the fetchers' tasks would run. They never do: this takes their steps.
    runtime: Runtime,
}

type Wishes = Vec<(Arc<Partition>, IsrProposal)>;

/// A request without an answer, and when it was sent.
#[derive(Clone, Copy)]
struct Pending(u64, i64);

/// What is fetched from one leading broker.
#[derive(Default)]
struct Connection {
    source: Source,
    fetching: Option<Pending>,
    /// A request over the second connection, and what it says of partitions.
    apart: Option<(Pending, Vec<(Key, Wanted)>)>,
    /// The leader did not have an offset, and is asked which it has.
    recovering: Option<(Pending, Key, Wanted)>,
}

/// An append that is not acknowledged yet.
struct Waiting {
    sender: Sender,
    partition: Arc<Partition>,
    appended: Appended,
    acks_all: bool,
    awaits_replicas: bool,
    woken: Arc<Woken>,
    committed: Pin<Box<dyn Future<Output = Result<(), Error>>>>,
}

/// An append that may be acknowledged now.
pub(crate) struct Acknowledged {
    pub(crate) sender: Sender,
    pub(crate) index: i32,
    pub(crate) appended: Appended,
    pub(crate) acks_all: bool,
    pub(crate) is_replicated: bool,
}

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, SeqCst);
    }
}

impl Machine {
    pub(crate) fn new(id: i32, seed: u64) -> Self {
        Self {
            id,
            seed,
            disk: FaultyDisk::new(seed, Path::new(ROOT)),
            skew: 0,
            heard: 0,
            broker: None,
            processes: 0,
            has_lost: false,
            lie: None,
            min_isr: 1,
        }
    }

    /// Starts a broker on what is on the disk.
    pub(crate) fn start(&mut self, now: i64) {
        self.processes += 1;
        self.disk.reseed(self.seed + self.processes);
        let wall = self.wall(now);
        let directory = Arc::new(self.open(&self.disk, wall));
        let intact = Intact::of([&*directory]).map(|it| match self.lie {
            Some(Lie::Intact) => Intact { topics: None, ..it },
            _ => it,
        });
        let runtime = Builder::new_current_thread().enable_time().build();
        let min_isr = self.min_isr;
        let partitions = Partitions::new(
            self.id,
            vec![Arc::clone(&directory)],
            Vec::new(),
            1,
            Box::new(move |overrides| config(min_isr, overrides)),
            fetchers(self.id),
            wall,
        );
        let incarnation = u128::from(self.processes) << 32 | u128::from(self.id.unsigned_abs());
        self.broker = Some(Broker {
            process: self.processes,
            incarnation_id: Uuid::from_u128(incarnation),
            epoch: None,
            serves: false,
            is_leaving: false,
            may_stop: false,
            requests: 0,
            registering: None,
            beaten_at: i64::MIN,
            heartbeat: None,
            lease: Lease::new(witness_time(SESSION_MS)),
            silent: BTreeMap::new(),
            probed: Vec::new(),
            connected: BTreeSet::new(),
            intact,
            lie: self.lie,
            applying: None,
            applied: None,
            sources: BTreeMap::new(),
            wanting: BTreeSet::new(),
            altering: None,
            waiting: Vec::new(),
            partitions: partitions.expect("a directory without a fault"),
            directory,
            runtime: runtime.expect("a runtime"),
        });
    }

    fn open(&self, disk: &FaultyDisk, wall: i64) -> Directory {
        let identity = Identity {
            cluster_id: CLUSTER.to_owned(),
            node_id: self.id,
        };
        let directory = Directory::open(disk.disk(), Path::new(ROOT), &identity, 64, wall);
        directory.expect("a directory without a fault")
    }

    /// What a broker would find of a partition if it started on the disk now.
    pub(crate) fn stored(&self, index: i32) -> Vec<Batch> {
        let disk = self.disk.copy();
        disk.restart();
        let (name, config) = (format!("{TOPIC}-{index}"), config(1, &BTreeMap::new()));
        let log = self.open(&disk, NOW).open_log(&name, config.log, NOW);
        let log = log.expect("a directory without a fault");
        batches(&log, log.start_offset(), log.end_offset())
    }

    pub(crate) fn replace_disk(&mut self) {
        self.disk = FaultyDisk::new(self.seed + self.processes, Path::new(ROOT));
        self.has_lost = true;
    }

    /// The process ends, and writes nothing more.
    pub(crate) fn kill(&mut self) {
        self.disk.kill();
        self.broker = None;
        if self.disk.has_failed_to_sync() {
            self.has_lost = true;
        }
        self.disk.restart();
    }

    pub(crate) fn wall(&self, now: i64) -> i64 {
        NOW + now + self.skew
    }

    /// Does one of the things that a broker does by itself.
    pub(crate) fn act(
        &mut self,
        images: &[Arc<ClusterImage>],
        random: &mut Random,
        now: i64,
        out: &mut Vec<Letter>,
    ) -> &'static str {
        let (id, wall) = (self.id, self.wall(now));
        if random.chance(30) {
            let news = images.len() - 1 - self.heard;
            self.heard += below(random, news + 1);
        }
        let Some(broker) = &mut self.broker else {
            return "is down";
        };
        let heard = &images[self.heard];
        let own = heard.brokers.get(&id);
        broker.serves |= own.is_some_and(|own| Some(own.epoch) == broker.epoch && !own.fenced);
        let Some(epoch) = broker.epoch else {
            let previous_epoch = match (self.lie, own) {
                (Some(Lie::CleanStop), Some(own)) => Some(own.epoch),
                _ => broker.directory.previous_broker_epoch(),
            };
            broker.register(id, previous_epoch.unwrap_or(-1), now, out);
            return "registers";
        };
        if broker.may_stop {
            broker.close(epoch);
            self.kill();
            return "has stopped";
        }
        match random.below(20) {
            0..6 => broker.apply(images, self.heard, random, wall),
            6..8 => broker.beat(id, epoch, images, now, out),
            8..14 => broker.fetch(id, epoch, now, out),
            14..16 => broker.ask_for_in_sync_sets(id, epoch, now, out),
            16 => broker.look_for_laggards(wall),
            _ => broker.upkeep(random, wall),
        }
    }

    pub(crate) fn serve(
        &mut self,
        images: &[Arc<ClusterImage>],
        sender: Sender,
        request: Request,
        random: &mut Random,
        now: i64,
    ) -> Option<Answer> {
        let wall = self.wall(now);
        let heard = &images[self.heard];
        let Some(broker) = self.broker.as_mut().filter(|broker| broker.serves) else {
            return Some(Answer::Lost);
        };
        match request {
            Request::Produce {
                index,
                records,
                acks_all,
            } => match broker.append(sender, index, records, acks_all, now, wall) {
                Ok(()) => None,
                // A leader that has been replaced without hearing of it lacks what the next one has acknowledged.
                Err(Error::Storage(StorageError::OutOfOrderSequence { .. }))
                    if broker.is_newest_leader(images, index) =>
                {
                    Some(Answer::Produced(Err(Refused::OutOfOrder)))
                }
                Err(_) => Some(Answer::Produced(Err(Refused::Later))),
            },
            Request::Fetch(epoch, wanted) => {
                let (Peer::Broker(id, _), _) = sender else {
                    unreachable!("only brokers fetch");
                };
                let follower = Follower::new(heard, id, epoch);
                let more = i64::from(self.lie == Some(Lie::OneMore));
                let answers = wanted.into_iter().map(|(index, wanted)| {
                    let size_max = 100 + below(random, 2000);
                    let answer = broker.read(&follower, more, index, &wanted, size_max, wall);
                    answer.with_partition_index(index)
                });
                Some(Answer::Fetched(answers.collect()))
            }
            Request::ListOffsets(index, leader_epoch) => {
                let partition = broker.partitions.partition(TOPIC, index).ok();
                let partition = partition.filter(|it| it.check_epoch(leader_epoch).is_ok());
                Some(Answer::Offsets(partition.map(|partition| {
                    let end = partition.end_for(Isolation::LogEnd, wall);
                    partition.log().start_offset()..end.expect("the end of a log")
                })))
            }
            Request::Register(..) | Request::Heartbeat(..) | Request::AlterPartitions(..) => {
                unreachable!("these go to the controller")
            }
        }
    }

    /// Takes the answer to a request of the broker.
    pub(crate) fn note_heartbeat(
        &mut self,
        id: u64,
        answer: Answer,
        now: i64,
        out: &mut Vec<Letter>,
    ) {
        let wall = self.wall(now);
        let own = self.id;
        let Some(broker) = &mut self.broker else {
            return;
        };
        let is_answer = |pending: &Option<Pending>| pending.is_some_and(|it| it.0 == id);
        if is_answer(&broker.registering) {
            broker.registering = None;
            if let Answer::Registered(Some(epoch)) = answer {
                broker.epoch = Some(epoch);
                self.has_lost = false;
            }
            return;
        }
        let heartbeat = broker.heartbeat.take_if(|it| it.0 == id);
        match answer {
            Answer::Heard(status) => {
                broker.may_stop |= status.is_none_or(|it| it.should_shut_down);
                match (heartbeat, status.and_then(|it| it.grant)) {
                    (Some(Pending(_, sent)), Some(grant)) => {
                        broker
                            .lease
                            .grant(grant, witness_time(sent), witness_time(now))
                    }
                    (Some(_), None) => broker.lease.revoke(),
                    // It comes too late.
                    (None, _) => (),
                }
            }
            // Without a controller it stops all the same.
            Answer::Lost if heartbeat.is_some() => broker.may_stop |= broker.is_leaving,
            _ if broker.altering.as_ref().is_some_and(|(it, _)| it.0 == id) => {
                broker.take_decisions(answer, wall);
            }
            answer => broker.take_fetched(own, id, answer, now, wall, out),
        }
    }
}

impl Broker {
    fn send(
        &mut self,
        own: i32,
        to: Option<i32>,
        request: Request,
        now: i64,
        out: &mut Vec<Letter>,
    ) -> Pending {
        self.requests += 1;
        let sender = (Peer::Broker(own, self.process), self.requests);
        out.push(Letter::Request(to, sender, request));
        Pending(self.requests, now)
    }

    fn register(&mut self, own: i32, previous_epoch: i64, now: i64, out: &mut Vec<Letter>) {
        if self
            .registering
            .is_some_and(|pending| !pending.is_over(now))
        {
            return;
        }
        let mut registration = Registration {
            previous_epoch,
            ..registration(own, self.incarnation_id, self.directory.id())
        };
        let compares = self.lie != Some(Lie::NoLogsToCompare);
        (registration.features).retain(|it| compares || it.name != recovery::FEATURE);
        let request = Request::Register(registration, self.intact.clone().filter(|_| compares));
        self.registering = Some(self.send(own, None, request, now, out));
    }

    fn beat(
        &mut self,
        own: i32,
        epoch: i64,
        images: &[Arc<ClusterImage>],
        now: i64,
        out: &mut Vec<Letter>,
    ) -> &'static str {
        let is_waiting = self.heartbeat.is_some_and(|it| !it.is_over(now));
        let is_due = self.beaten_at.saturating_add(HEARTBEAT_MS) <= now || !self.silent.is_empty();
        if is_waiting || !is_due {
            return "idles";
        }
        self.beaten_at = now;
        let heartbeat = Heartbeat {
            broker_id: own,
            offset: self.applied.map_or(-1, |at| images[at].offset),
            wants_fence: !self.serves
                && self
                    .applied
                    .is_some_and(|at| self.partitions.has_untold_loss(&images[at])),
            wants_shutdown: self.is_leaving,
        };
        let places = self
            .applied
            .map(|at| self.partitions.misplaced(&images[at]));
        let silent = self
            .silent
            .iter()
            .map(|(&(broker_id, broker_epoch), since)| witnesses::Report {
                broker_id,
                broker_epoch,
                silent_ms: witness_time(now) - since,
            });
        let attachments = Attachments {
            places: places.unwrap_or_default(),
            logs: self.partitions.reports(),
            silent: silent.filter(|it| OVERDUE_MS <= it.silent_ms).collect(),
        };
        let request = Request::Heartbeat(heartbeat, epoch, attachments);
        self.heartbeat = Some(self.send(own, None, request, now, out));
        "sends a heartbeat"
    }

    /// Takes the outcome of a probe of each neighbour, with its id and epoch. `now` is by [`witness_time`].
    pub(crate) fn take_probes(&mut self, probes: &[(i32, i64, Probe)], now: i64) {
        self.probed = probes.iter().map(|(id, ..)| *id).collect();
        self.lease.set_witnesses(&self.probed, now);
        let before = std::mem::take(&mut self.silent);
        let connected = std::mem::take(&mut self.connected);
        for &(id, epoch, probe) in probes {
            match probe {
                Probe::Responds => {
                    self.lease.probed(id, now, now);
                    self.connected.insert((id, epoch));
                }
                // A connection that cannot be opened is no evidence.
                Probe::Nothing if !connected.contains(&(id, epoch)) => (),
                Probe::Nothing => {
                    self.connected.insert((id, epoch));
                    let since = before.get(&(id, epoch)).copied().unwrap_or(now);
                    self.silent.insert((id, epoch), since);
                }
                Probe::HasEnded => (),
            }
        }
    }

    /// A witness does not wait with its reports.
    pub(crate) fn report(
        &mut self,
        own: i32,
        images: &[Arc<ClusterImage>],
        now: i64,
        out: &mut Vec<Letter>,
    ) {
        if let Some(epoch) = self.epoch.filter(|_| !self.silent.is_empty()) {
            self.beat(own, epoch, images, now, out);
        }
    }

    /// While an image is applied, partitions hear already who leads by a newer one.
    fn apply(
        &mut self,
        images: &[Arc<ClusterImage>],
        heard: usize,
        random: &mut Random,
        wall: i64,
    ) -> &'static str {
        let _runtime = self.runtime.enter();
        self.lease
            .apply(self.applied.map_or(-1, |at| images[at].offset));
        let own = images[heard]
            .brokers
            .values()
            .find(|it| it.incarnation_id == self.incarnation_id);
        match self.applying {
            // The first image has this process's registration.
            None if self.applied.is_none() && own.is_none() => "idles",
            Some(at) if at < heard && random.chance(50) => {
                self.partitions.switch(&images[heard], wall);
                "hears who leads"
            }
            Some(at) => {
                self.partitions.apply(&images[at], wall);
                (self.applying, self.applied) = (None, Some(at));
                "has applied metadata"
            }
            None if self.applied < Some(heard) => {
                self.applying = Some(heard);
                "applies metadata"
            }
            None => "idles",
        }
    }

    fn append(
        &mut self,
        sender: Sender,
        index: i32,
        records: bytes::Bytes,
        acks_all: bool,
        now: i64,
        wall: i64,
    ) -> Result<(), Error> {
        let missing = |_| Error::NotLeader {
            leader: -1,
            epoch: -1,
        };
        let partition = self.partitions.partition(TOPIC, index).map_err(missing)?;
        let admitted = admission::admit(records, &partition.rules(), wall)?;
        let appended = partition.append(&admitted, Origin::Client, acks_all, wall)?;
        if appended.flush {
            // The flusher has a thread of its own. When it is done must not depend on the machine.
            let log = partition.log();
            self.directory.flush(&log, appended.end_offset)?;
            partition.commit_flushed();
        }
        let has_lease = witness_time(now) < self.lease.end() || self.lie == Some(Lie::EndlessLease);
        let awaits_replicas = acks_all || !has_lease;
        let committed = {
            let (partition, appended) = (Arc::clone(&partition), appended.clone());
            let deadline = Instant::now() + Duration::from_secs(3600);
            async move {
                partition
                    .committed(&appended, awaits_replicas, deadline)
                    .await
            }
        };
        self.waiting.push(Waiting {
            sender,
            partition,
            appended,
            acks_all,
            awaits_replicas,
            woken: Arc::new(Woken(AtomicBool::new(true))),
            committed: Box::pin(committed),
        });
        Ok(())
    }

    /// Does it lead in the newest epoch that there is?
    fn is_newest_leader(&self, images: &[Arc<ClusterImage>], index: i32) -> bool {
        let topic = images.last().and_then(|image| image.topic(TOPIC));
        let newest = topic.and_then(|topic| topic.partitions.get(&index));
        let here = self.partitions.partition(TOPIC, index).ok();
        here.zip(newest)
            .is_some_and(|(here, newest)| here.leadership().leader_epoch == newest.leader_epoch)
    }

    /// Appends that may be acknowledged now. Those that never will are answered.
    pub(crate) fn acknowledge(&mut self, out: &mut Vec<Letter>) -> Vec<Acknowledged> {
        let _runtime = self.runtime.enter();
        let mut acknowledged = Vec::new();
        self.waiting.retain_mut(|it| {
            if !it.woken.0.swap(false, SeqCst) {
                let is_committed = it.partition.is_committed(&it.appended, it.awaits_replicas);
                assert!(!is_committed, "nobody has woken {:?}", it.appended);
                return true;
            }
            let waker = Waker::from(Arc::clone(&it.woken));
            match it.committed.as_mut().poll(&mut Context::from_waker(&waker)) {
                Poll::Pending => return true,
                Poll::Ready(Ok(())) => acknowledged.push(Acknowledged {
                    sender: it.sender,
                    index: it.partition.name().index,
                    appended: it.appended.clone(),
                    acks_all: it.acks_all,
                    is_replicated: it.awaits_replicas,
                }),
                Poll::Ready(Err(_)) => {
                    let refused = Answer::Produced(Err(Refused::Later));
                    out.push(Letter::Answer(it.sender, refused));
                }
            }
            false
        });
        acknowledged
    }

    /// Serves a partition to a follower, which says that it has so many records `more` than it asks for.
    fn read(
        &mut self,
        follower: &Follower,
        more: i64,
        index: i32,
        wanted: &Wanted,
        size_max: usize,
        wall: i64,
    ) -> PartitionData {
        let refused = |code: ErrorCode| PartitionData::default().with_error_code(code.code());
        let Ok(partition) = self.partitions.partition(TOPIC, index) else {
            return refused(ErrorCode::NotLeaderOrFollower);
        };
        let read = || -> Result<_, Error> {
            partition.check_epoch(wanted.leader_epoch)?;
            follower.check(&partition, wanted.leader_epoch)?;
            let Wanted { position, .. } = wanted;
            let parted = match position.last_epoch {
                ..0 => None,
                last => partition.divergence(position.offset, last)?,
            };
            if let Some((_, end)) = parted {
                let read = partition.read(end, 0, false, AS_FOLLOWER, wall)?;
                return Ok((read, parted, false));
            }
            let (offset, start) = (position.offset, position.log_start_offset);
            let mut read = partition.read(offset, size_max, true, AS_FOLLOWER, wall)?;
            let position = follower.position(offset + more, start);
            let has_proposal = partition.followed(&position, read.leader_epoch, wall)?;
            read.high_watermark = partition.high_watermark();
            Ok((read, None, has_proposal))
        };
        let (read, parted, has_proposal) = match read() {
            Ok(read) => read,
            Err(Error::Storage(StorageError::OffsetOutOfRange { .. })) => {
                return refused(ErrorCode::OffsetOutOfRange);
            }
            Err(Error::FencedLeaderEpoch) => return refused(ErrorCode::FencedLeaderEpoch),
            Err(_) => return refused(ErrorCode::NotLeaderOrFollower),
        };
        if has_proposal {
            self.wanting.insert(index);
        }
        let records = read.slice.map(|slice| slice.read());
        let answer = PartitionData::default()
            .with_high_watermark(read.high_watermark)
            .with_log_start_offset(read.log_start_offset)
            .with_records(records.and_then(Result::ok));
        match parted {
            Some((epoch, end)) => answer.with_diverging_epoch(
                EpochEndOffset::default()
                    .with_epoch(epoch)
                    .with_end_offset(end),
            ),
            None => answer,
        }
    }

    fn look_for_laggards(&mut self, wall: i64) -> &'static str {
        for partition in self.partitions.all() {
            if partition.look_for_laggards(LAG_MAX_MS, wall) {
                self.wanting.insert(partition.name().index);
            }
        }
        "looks for laggards"
    }

    fn ask_for_in_sync_sets(
        &mut self,
        own: i32,
        epoch: i64,
        now: i64,
        out: &mut Vec<Letter>,
    ) -> &'static str {
        match &self.altering {
            Some((pending, _)) if !pending.is_over(now) => return "idles",
            Some((_, wishes)) => {
                let again = wishes.iter().map(|(partition, _)| partition.name().index);
                self.wanting.extend(again.collect::<Vec<_>>());
                self.altering = None;
            }
            None => (),
        }
        let wanting = std::mem::take(&mut self.wanting).into_iter();
        let wishes: Wishes = wanting
            .filter_map(|index| {
                let partition = self.partitions.partition(TOPIC, index).ok()?;
                let wish = partition.proposed_isr()?;
                Some((partition, wish))
            })
            .collect();
        if wishes.is_empty() {
            return "idles";
        }
        let asked = wishes.iter().map(|(partition, wish)| isr::IsrProposal {
            topic_id: partition.name().topic_id,
            index: partition.name().index,
            leader_epoch: wish.leader_epoch,
            partition_epoch: wish.partition_epoch,
            isr: wish.isr.clone(),
            recovering: false,
        });
        let request = Request::AlterPartitions(epoch, asked.collect());
        let pending = self.send(own, None, request, now, out);
        self.altering = Some((pending, wishes));
        "asks for in-sync sets"
    }

    fn take_decisions(&mut self, answer: Answer, wall: i64) {
        let Some((_, wishes)) = self.altering.take() else {
            return;
        };
        let Answer::Altered(Ok(answers)) = answer else {
            let again = wishes.iter().map(|(partition, _)| partition.name().index);
            self.wanting.extend(again);
            return;
        };
        for ((partition, wish), answer) in wishes.into_iter().zip(answers) {
            match answer.map_err(|refusal| refusal.reason) {
                Ok(granted) if granted.leader_epoch == wish.leader_epoch => {
                    partition.accept_isr(&wish, granted.partition_epoch, granted.isr, wall);
                }
                Ok(_) => (),
                Err(Reason::IneligibleReplica) => partition.reject_isr(&wish),
                Err(Reason::InvalidRequest) => panic!("the controller calls {wish:?} invalid"),
                Err(Reason::NotController) => {
                    self.wanting.insert(partition.name().index);
                }
                Err(_) => (),
            }
        }
    }

    /// Asks each leading broker for what is due.
    fn fetch(&mut self, own: i32, epoch: i64, now: i64, out: &mut Vec<Letter>) -> &'static str {
        self.follow();
        let mut asked = Vec::new();
        for (leader, it) in &mut self.sources {
            if let Some((pending, key, _)) = &it.recovering {
                if !pending.is_over(now) {
                    continue;
                }
                it.source.back_off(*key, BACKOFF_MAX_MS, now);
                it.recovering = None;
            }
            if it.apart.as_ref().is_some_and(|(it, _)| it.is_over(now)) {
                it.apart = None;
            }
            match it.fetching {
                Some(pending) if pending.is_over(now) => {
                    (it.fetching, it.apart) = (None, None);
                    it.source.lost();
                }
                Some(_) => {
                    let changed = it.source.changed();
                    if it.apart.is_none() && !changed.is_empty() {
                        asked.push((*leader, changed, true));
                    }
                }
                None => {
                    it.source.wake(now);
                    if it.source.is_fetching() {
                        asked.push((*leader, it.source.ask(now).wanted, false));
                    }
                }
            }
        }
        for (leader, wanted, is_apart) in asked {
            let partitions = wanted.iter().map(|(key, wanted)| (key.1, *wanted));
            let request = Request::Fetch(epoch, partitions.collect());
            let pending = self.send(own, Some(leader), request, now, out);
            if let Some(it) = self.sources.get_mut(&leader) {
                match is_apart {
                    true => it.apart = Some((pending, wanted)),
                    false => it.fetching = Some(pending),
                }
            }
        }
        "fetches"
    }

    /// Does what the fetchers were told.
    fn follow(&mut self) {
        let followed = self.partitions.fetchers().followed();
        let key = |index| followed.iter().find(|it| it.name.index == index);
        for (leader, it) in &mut self.sources {
            if it.recovering.is_none() {
                let keys: Vec<Key> = it.source.keys().collect();
                let gone = |of: &Key| key(of.1).is_none_or(|told| told.leader != *leader);
                keys.into_iter()
                    .filter(gone)
                    .for_each(|gone| it.source.leave(gone));
            }
        }
        for told in &followed {
            let Ok(partition) = self.partitions.partition(TOPIC, told.name.index) else {
                continue;
            };
            let it = self.sources.entry(told.leader).or_default();
            let leadership = partition.leadership();
            if it.recovering.is_none() && leadership.leader == told.leader {
                let key = (told.name.topic_id, told.name.index);
                let position = partition.position();
                it.source.follow(key, leadership.leader_epoch, position);
            }
        }
    }

    fn take_fetched(
        &mut self,
        own: i32,
        id: u64,
        answer: Answer,
        now: i64,
        wall: i64,
        out: &mut Vec<Letter>,
    ) {
        let found = self.sources.iter().find_map(|(leader, it)| {
            let is_answer = |pending: Option<&Pending>| pending.is_some_and(|it| it.0 == id);
            let is_of_source = is_answer(it.fetching.as_ref())
                || is_answer(it.apart.as_ref().map(|(it, _)| it))
                || is_answer(it.recovering.as_ref().map(|(it, ..)| it));
            is_of_source.then_some(*leader)
        });
        let Some((leader, mut it)) = found.and_then(|it| self.sources.remove_entry(&it)) else {
            // It comes too late.
            return;
        };
        match answer {
            Answer::Fetched(answers) => {
                let asked = match it.fetching {
                    Some(pending) if pending.0 == id => {
                        it.fetching = None;
                        // There is no session: each request names all partitions.
                        it.source.answered(0);
                        None
                    }
                    _ => it.apart.take().map(|(_, asked)| asked),
                };
                for data in answers {
                    self.take(own, leader, &mut it, asked.as_deref(), data, now, wall, out);
                }
            }
            Answer::Offsets(bounds) => {
                if let Some((_, key, wanted)) = it.recovering.take() {
                    match bounds {
                        Some(bounds) => {
                            let answer = answer::Answer::Bounds(bounds);
                            self.settle(&mut it.source, key, &wanted, Ok(answer), now, wall);
                        }
                        None => {
                            it.source.back_off(key, BACKOFF_MAX_MS, now);
                        }
                    }
                }
            }
            _ => {
                if let Some((_, key, _)) = it.recovering {
                    it.source.back_off(key, BACKOFF_MAX_MS, now);
                }
                it.source.lost();
                (it.fetching, it.apart, it.recovering) = (None, None, None);
            }
        }
        self.sources.insert(leader, it);
    }

    /// Takes a leader's answer about a partition.
    #[allow(clippy::too_many_arguments)]
    fn take(
        &mut self,
        own: i32,
        leader: i32,
        it: &mut Connection,
        asked: Option<&[(Key, Wanted)]>,
        data: PartitionData,
        now: i64,
        wall: i64,
        out: &mut Vec<Letter>,
    ) {
        let index = data.partition_index;
        let Some(key) = it.source.keys().find(|key| key.1 == index) else {
            return;
        };
        let wanted = match asked {
            None => it.source.asked(key),
            Some(asked) => asked
                .iter()
                .find(|(asked, wanted)| *asked == key && it.source.wants(key, *wanted))
                .map(|(_, wanted)| *wanted),
        };
        let (Some(wanted), Ok(partition)) = (wanted, self.partitions.partition(TOPIC, index))
        else {
            return;
        };
        match answer::Answer::read(data, &partition, &wanted) {
            Err(answer::FetchError::OutOfRange) => {
                if it.recovering.is_none() {
                    let request = Request::ListOffsets(index, wanted.leader_epoch);
                    let pending = self.send(own, Some(leader), request, now, out);
                    it.recovering = Some((pending, key, wanted));
                }
            }
            answer => self.settle(&mut it.source, key, &wanted, answer, now, wall),
        }
    }

    fn settle(
        &self,
        source: &mut Source,
        key: Key,
        wanted: &Wanted,
        answer: Result<answer::Answer, answer::FetchError>,
        now: i64,
        wall: i64,
    ) {
        let Ok(partition) = self.partitions.partition(TOPIC, key.1) else {
            return;
        };
        let applied = answer.and_then(|answer| answer.apply(&partition, wanted, wall));
        let applied = applied.and_then(|position| {
            // The flusher has a thread of its own, and nothing else happens until it is done.
            wait(partition.flush_fetched(position, wall))?;
            Ok(position)
        });
        match applied {
            Ok(position) => source.moved(key, position),
            Err(error) => {
                error.settle(source, key, BACKOFF_MAX_MS, now);
            }
        }
    }

    /// Does one of the things that are done once in a while.
    fn upkeep(&self, random: &mut Random, wall: i64) -> &'static str {
        // What fails takes the directory offline, and that ends the process.
        match random.below(12) {
            0..4 => {
                self.partitions.write_high_watermarks();
                self.partitions.sync_after_fencings();
                "writes high watermarks"
            }
            4..6 => {
                let _ = self.directory.checkpoint_recovery_points();
                "writes recovery points"
            }
            6 => {
                let _ = self.directory.checkpoint_start_offsets();
                "writes start offsets"
            }
            // Seldom, so that a power cut takes much with it.
            7 if random.chance(25) => {
                for partition in self.partitions.all() {
                    let log = partition.log();
                    let _ = self.directory.flush(&log, log.end_offset());
                }
                "flushes"
            }
            _ => {
                for directory in self.partitions.directories() {
                    self.partitions.remove_expired_in(directory, wall);
                }
                for partition in self.partitions.all() {
                    let _ = partition.log().retain(partition.high_watermark(), wall);
                    let _ = partition.log().remove_deleted(wall);
                }
                "applies retention"
            }
        }
    }

    fn close(&mut self, epoch: i64) {
        self.partitions.close();
        self.partitions.write_high_watermarks();
        // If it fails, the next start finds no marker of a clean stop.
        let _ = self.directory.close(epoch);
    }
}

impl Pending {
    fn is_over(self, now: i64) -> bool {
        PATIENCE_MS < now - self.1
    }
}

/// The registration of a process that finds no marker of a clean stop.
pub(crate) fn registration(broker_id: i32, incarnation_id: Uuid, directory: Uuid) -> Registration {
    let own = [recovery::FEATURE, witnesses::FEATURE].map(|name| (name.to_owned(), (0, 1)));
    let features = supported().into_iter().chain(own);
    Registration {
        broker_id,
        cluster_id: CLUSTER.to_owned(),
        incarnation_id,
        endpoints: Vec::new(),
        features: features
            .map(|(name, (min, max))| SupportedFeature { name, min, max })
            .collect(),
        rack: None,
        log_dirs: vec![directory],
        previous_epoch: -1,
        ready: false,
    }
}

pub(crate) fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).expect("it is below a usize")
}

/// Waits for what another thread does.
fn wait<T>(future: impl Future<Output = T>) -> T {
    let mut future = std::pin::pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    loop {
        match future.as_mut().poll(&mut context) {
            Poll::Ready(done) => return done,
            Poll::Pending => std::thread::yield_now(),
        }
    }
}

/// Small segments, so that there are many.
fn config(min_isr: usize, overrides: &BTreeMap<String, String>) -> Config {
    fn number<T: FromStr<Err: Debug>>(value: Option<&String>, default: T) -> T {
        value.map_or(default, |value| value.parse().expect("a number"))
    }
    Config {
        log: LogConfig {
            segment_bytes: 2000,
            index_interval_bytes: 200,
            retention_ms: -1,
            file_delete_delay_ms: 50,
            flush_messages: number(overrides.get(FLUSH_MESSAGES), i64::MAX),
            ..LogConfig::default()
        },
        rules: Rules {
            max_message_bytes: 1 << 20,
            max_decompressed_bytes: 1 << 20,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: i64::MAX,
            compression: None,
            keys_required: false,
            schema_validation: Default::default(),
        },
        min_insync_replicas: number(overrides.get(MIN_ISR), min_isr),
    }
}

/// What decides who is fetched from where.
fn fetchers(node_id: i32) -> Fetchers {
    let settings = Settings {
        node_id,
        broker_epoch: Arc::new(AtomicI64::new(-1)),
        address_of: Box::new(|_| None),
        security: Security::default(),
        is_throttled: Box::new(|_| false),
        now: || NOW,
        wait_max: Duration::ZERO,
        min_bytes: 1,
        response_max_bytes: 1,
        partition_max_bytes: 1,
        backoff_max: Duration::ZERO,
        patience: Duration::ZERO,
        quota_window: (Duration::from_secs(1), 11),
        cached_bytes: None,
    };
    let limits = Limits {
        per_broker: 1,
        throttled_rate: None,
    };
    Fetchers::new(settings, limits)
}
