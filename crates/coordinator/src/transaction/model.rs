//! A model test of the coordinator with a topic's partition logs and random clients of both transaction versions. It
//! checks the records that a reader may see.
//!
//! Nothing here waits or runs in parallel: a broker's concurrent work is cut into steps, which run in random order.
//! Responses are lost, requests are retried, also late; instances are replaced and keep running; transactions time out;
//! the broker crashes and reloads its state. Then the system settles, and
//!
//! - a committed transaction is visible as a whole, once; any other is not visible at all,
//! - nothing is left open in any log.
//!
//! The model reimplements `markers` and `verification` of `sordini_coordinators` without IO. Faults injected
//! there show that the model detects the bugs that it is meant to detect.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use cluster::ClusterImage;
use config::Config;
use protocol::batch::{Batch, BatchBuilder};
use replication::partition::marker::TxnMarker;
use storage::{
    error::Error as StorageError,
    producers::{self, AppendVerdict, ProducerTable, VerificationGuard},
};
use uuid::Uuid;

use super::{
    request::{TxnRequest, TxnResponse},
    state::{BUMPING, TxnPartitions},
    *,
};
use crate::{ProducerIdAndEpoch, Ticket};

const SEEDS: u64 = 300;
const STEPS: usize = 400;

const TOPIC: &str = "t";
const PARTITIONS: usize = 3;
const TRANSACTIONAL_IDS: usize = 3;
const TIMEOUT_MS: i32 = 5000;

/// How many instances there have ever been of a transactional id, and a few before are still about.
const ZOMBIES_MAX: usize = 2;

#[test]
fn a_reader_sees_committed_transactions_whole_and_nothing_else() {
    let seed = std::env::var("SEED").ok().and_then(|seed| seed.parse().ok());
    let config = Config::single_node(&[]).expect("a configuration");
    let seeds = seed.map_or(0..SEEDS, |seed| seed..seed + 1);
    let mut committed_count = 0;
    for seed in seeds {
        match run(seed, None, &config) {
            Ok(count) => committed_count += count,
            Err(fault) => panic!("SEED={seed}: {fault}"),
        }
    }
    assert!(
        seed.is_some() || 2 * SEEDS < committed_count as u64,
        "only {committed_count} transactions were committed in {SEEDS} worlds: too few to show anything"
    );
}

/// Each of these once was a way to lose or to tear transactions, in this broker or in another.
#[test]
fn injected_faults_are_detected() {
    let config = Config::single_node(&[]).expect("a configuration");
    for broken in [
        InjectedFault::NoProducerIsVerified,
        InjectedFault::LooksTooLate,
        InjectedFault::EpochsAreIgnored,
        InjectedFault::MarkersAreForgotten,
        InjectedFault::APartitionIsNotTold,
        InjectedFault::TheLastRowIsLost,
        InjectedFault::ARetriedMarkerAborts,
        InjectedFault::TimeNeverEnds,
    ] {
        let found =
            (0..SEEDS).find_map(|seed| Some((seed, run(seed, Some(broken), &config).err()?)));
        assert!(found.is_some(), "{broken:?} is not found by {SEEDS} seeds");
    }
}

/// The faults that can be injected into the broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InjectedFault {
    /// Partitions accept transactional writes without verification.
    NoProducerIsVerified,
    /// The log's producer state is noted after the coordinator's response instead of before it.
    LooksTooLate,
    /// Every client is taken for the current producer.
    EpochsAreIgnored,
    /// Marker writes are not resumed after a crash.
    MarkersAreForgotten,
    APartitionIsNotTold,
    /// A response was sent for a record that a crash loses.
    TheLastRowIsLost,
    ARetriedMarkerAborts,
    TimeNeverEnds,
}

/// Small, seeded, and good enough.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) >> 33).expect("31 bits") % bound
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

/// A record: its transaction, and which of its records it is.
type Label = (usize, usize);

/// One partition's log, as far as readers of transactions are concerned.
#[derive(Default)]
struct Log {
    producers: ProducerTable,
    end_offset: i64,
    /// Written in transactions that are not over, by producer id.
    open: BTreeMap<i64, Vec<Label>>,
    visible: Vec<Label>,
}

/// The model's knowledge of a transaction.
#[derive(Debug, Default)]
struct ModelTransaction {
    /// Where its records were sent to.
    sent: Vec<usize>,
    commit_requested: bool,
    /// The commit was requested more than once, or its response was lost.
    is_in_doubt: bool,
    is_committed: bool,
    is_refused: bool,
}

#[derive(Debug, Clone)]
enum Call {
    Init { expected: Option<ProducerIdAndEpoch> },
    Add { index: usize },
    Produce { index: usize, sequence: i32, label: Label },
    End { commit: bool },
}

/// An instance of a producer; it has one request under way.
#[derive(Debug, Clone)]
struct Client {
    number: usize,
    id: usize,
    bumps: bool,
    producer: Option<ProducerIdAndEpoch>,
    transaction: Option<usize>,
    sequences: BTreeMap<usize, i32>,
    added: BTreeSet<usize>,
    request: Option<Call>,
    /// Its Produce is with the broker.
    waits: bool,
    attempts: usize,
    is_out_of_count: bool,
}

/// A request that was sent and that its client no longer waits for.
#[derive(Debug, Clone)]
struct Late {
    client: Client,
    request: Call,
}

/// A Produce on its way through the broker.
struct ProduceInFlight {
    client: Client,
    /// `false` if the client no longer waits for the response.
    responses: bool,
    index: usize,
    sequence: i32,
    label: Label,
    stage: Stage,
}

enum Stage {
    Looks,
    Verifies(VerificationGuard),
    Appends(VerificationGuard),
}

/// Markers on their way.
struct MarkersInFlight {
    task: WriteMarkers,
    coordinator_epoch: i32,
    left: Vec<usize>,
}

struct World<'a> {
    random: Random,
    broken: Option<InjectedFault>,
    config: &'a Config,
    image: Arc<ClusterImage>,
    now: i64,
    machine: TransactionCoordinator,
    rows: Vec<(Bytes, Option<Bytes>)>,
    coordinator_epoch: i32,
    next_id: i64,
    logs: Vec<Log>,
    telling: Vec<MarkersInFlight>,
    writing: Vec<ProduceInFlight>,
    clients: Vec<Client>,
    client_count: usize,
    late: Vec<Late>,
    known: Vec<ModelTransaction>,
    is_resting: bool,
    was_silent: bool,
}

/// Returns the number of committed transactions, or the violation found.
fn run(seed: u64, broken: Option<InjectedFault>, config: &Config) -> Result<usize, String> {
    let mut world = World {
        random: Random(seed),
        broken,
        config,
        image: Arc::new(ClusterImage::empty("tests")),
        now: 1_700_000_000_000,
        machine: TransactionCoordinator::default(),
        rows: Vec::new(),
        coordinator_epoch: 0,
        next_id: 100,
        logs: (0..PARTITIONS).map(|_| Log::default()).collect(),
        telling: Vec::new(),
        writing: Vec::new(),
        clients: Vec::new(),
        client_count: 0,
        late: Vec::new(),
        known: Vec::new(),
        is_resting: false,
        was_silent: false,
    };
    world.load();
    for id in 0..TRANSACTIONAL_IDS {
        // In some worlds there have been very many before.
        if world.random.one_in(3) {
            world.use_up_epochs(id);
        }
        world.instance(id);
    }
    for _ in 0..STEPS {
        world.step()?;
    }
    world.rest()?;
    world.check()?;
    Ok(world.known.iter().filter(|it| it.is_committed).count())
}

impl World<'_> {
    fn is(&self, broken: InjectedFault) -> bool {
        self.broken == Some(broken)
    }

    fn use_up_epochs(&mut self, id: usize) {
        let mut state = TxnState::fresh(self.next_id, TIMEOUT_MS, self.now);
        self.next_id += 1;
        state.producer.epoch = i16::MAX - 8;
        let row = record::of_state(&format!("id-{id}"), &state);
        self.rows.push(TransactionCoordinator::encoded(&row).expect("a record encodes"));
        self.machine.replay(row, NOWHERE);
    }

    fn step(&mut self) -> Result<(), String> {
        match self.random.below(40) {
            0 => self.crash(),
            1 => self.pass(self.random_time()),
            2 => {
                let id = self.random.below(TRANSACTIONAL_IDS);
                self.instance(id);
            }
            3 if self.random.one_in(20) => self.long_silence(),
            4..8 => self.deliver_late()?,
            8..18 => self.write_on()?,
            18..26 => self.tell_on(),
            _ => {
                let at = self.random.below(self.clients.len());
                self.go_on(at)?;
            }
        }
        Ok(())
    }

    fn random_time(&self) -> i64 {
        // Not so often that nothing is ever committed.
        (self.now / 7) % i64::from(TIMEOUT_MS / 2)
    }

    /// Another instance of a transactional id; the ones before do not know of it.
    fn instance(&mut self, id: usize) {
        let same = |it: &Client| it.id == id;
        if ZOMBIES_MAX < self.clients.iter().filter(|it| same(it)).count() {
            let place = self.clients.iter().position(same).expect("there are some");
            self.clients.remove(place);
        }
        self.client_count += 1;
        self.clients.push(Client {
            number: self.client_count,
            id,
            bumps: self.random.below(2) == 0,
            producer: None,
            transaction: None,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            request: Some(Call::Init { expected: None }),
            waits: false,
            attempts: 0,
            is_out_of_count: false,
        });
    }

    /// Lets a client send its next request. The response may be lost.
    fn go_on(&mut self, at: usize) -> Result<(), String> {
        if self.clients[at].waits {
            if self.random.one_in(20) {
                self.give_up(at);
            }
            return Ok(());
        }
        let request = match self.clients[at].request.clone() {
            Some(request) => request,
            None => self.decide(at),
        };
        let client = &mut self.clients[at];
        client.request = Some(request.clone());
        client.attempts += 1;
        if let (Call::End { commit: true }, Some(transaction)) = (&request, client.transaction) {
            let known = &mut self.known[transaction];
            known.commit_requested = true;
            known.is_in_doubt |= 1 < client.attempts;
        }
        let client = client.clone();
        self.send_twice(&client, &request)?;
        if let Call::Produce { index, sequence, label } = request {
            self.clients[at].waits = true;
            self.writing.push(ProduceInFlight {
                client,
                responses: true,
                index,
                sequence,
                label,
                stage: Stage::Looks,
            });
            return Ok(());
        }
        let response = self.coordinate(&client, &request);
        if self.random.one_in(8) {
            // The response is lost, and the client retries.
            return Ok(());
        }
        self.hear(client.number, &request, response)
    }

    /// The client waits no longer for its Produce, which may still be written, and aborts.
    fn give_up(&mut self, at: usize) {
        let client = &mut self.clients[at];
        client.waits = false;
        client.attempts = 0;
        client.request = Some(Call::End { commit: false });
        // Its next sequence number would not follow the batch that it gave up.
        client.is_out_of_count = true;
        for writing in &mut self.writing {
            writing.responses &= writing.client.number != client.number;
        }
    }

    /// A client may have sent a request before, on a connection that it abandoned. For transaction version 1 such a
    /// request is served before the client's next one; only version 2 is safe whenever it arrives.
    fn send_twice(&mut self, client: &Client, request: &Call) -> Result<(), String> {
        if !self.random.one_in(8) {
            return Ok(());
        }
        if let (Call::End { commit: true }, Some(transaction)) = (request, client.transaction) {
            self.known[transaction].is_in_doubt = true;
        }
        let may_be_late = client.bumps || matches!(request, Call::Produce { .. });
        let late = Late { client: client.clone(), request: request.clone() };
        if may_be_late {
            self.late.push(late)
        } else {
            drop(self.coordinate(&late.client, &late.request))
        }
        Ok(())
    }

    fn deliver_late(&mut self) -> Result<(), String> {
        if self.late.is_empty() {
            return Ok(());
        }
        let Late { client, request } = self.late.swap_remove(self.random.below(self.late.len()));
        match request {
            Call::Produce { index, sequence, label } => self.writing.push(ProduceInFlight {
                client,
                responses: false,
                index,
                sequence,
                label,
                stage: Stage::Looks,
            }),
            _ => drop(self.coordinate(&client, &request)),
        }
        Ok(())
    }

    /// The next request of a client that has nothing to retry.
    fn decide(&mut self, at: usize) -> Call {
        let end = self.random.below(8);
        let index = self.random.below(PARTITIONS);
        let client = &mut self.clients[at];
        client.attempts = 0;
        if client.producer.is_none() {
            return Call::Init { expected: None };
        }
        let transaction = *client.transaction.get_or_insert_with(|| {
            self.known.push(ModelTransaction::default());
            self.known.len() - 1
        });
        let sent = &mut self.known[transaction].sent;
        match end {
            0 if !sent.is_empty() => Call::End { commit: false },
            1..4 if !sent.is_empty() => Call::End { commit: true },
            4 if end == index + 3 => Call::Init { expected: client.producer },
            _ if client.bumps || client.added.contains(&index) => {
                sent.push(index);
                Call::Produce {
                    index,
                    sequence: client.sequences.get(&index).copied().unwrap_or(0),
                    label: (transaction, sent.len() - 1),
                }
            }
            _ => Call::Add { index },
        }
    }

    /// Delivers the response to the client.
    fn hear(
        &mut self,
        number: usize,
        request: &Call,
        response: Result<TxnResponse, ErrorCode>,
    ) -> Result<(), String> {
        let Some(client) = self.clients.iter_mut().find(|it| it.number == number) else {
            return Ok(());
        };
        client.waits = false;
        let transaction = client.transaction;
        if let Ok(TxnResponse::Producer(ProducerIdAndEpoch { epoch: i16::MAX, .. })) = response {
            return Err(format!("{client:?} is given the epoch that is for fencing it"));
        }
        match (request, response) {
            (_, Err(ErrorCode::ConcurrentTransactions)) => return Ok(()),
            (Call::Init { .. }, Ok(TxnResponse::Producer(producer))) => {
                client.producer = Some(producer);
                client.transaction = None;
                client.sequences.clear();
                client.added.clear();
                client.is_out_of_count = false;
            }
            (Call::Add { index }, Ok(TxnResponse::Done)) => drop(client.added.insert(*index)),
            (Call::Produce { index, .. }, Ok(_)) => {
                *client.sequences.entry(*index).or_default() += 1;
            }
            (Call::End { commit }, Ok(TxnResponse::Producer(producer))) => {
                if let Some(transaction) = transaction.filter(|_| *commit) {
                    self.known[transaction].is_committed = true;
                }
                if client.bumps {
                    client.producer = Some(producer);
                    client.sequences.clear();
                } else if client.producer != Some(producer) {
                    return Err(format!("{client:?} is told that it is {producer:?}"));
                }
                client.transaction = None;
                client.added.clear();
                if client.is_out_of_count {
                    client.is_out_of_count = false;
                    client.request = Some(Call::Init { expected: client.producer });
                    return Ok(());
                }
            }
            (request, Ok(other)) => return Err(format!("{other:?} to {request:?} of {client:?}")),
            (Call::Init { expected: None }, Err(code)) => {
                return Err(format!("{code:?} to who begins anew: {client:?}"));
            }
            // It has lost its place, its epoch or its transaction.
            (request, Err(code)) => {
                if let (Call::End { commit: true }, Some(transaction)) = (request, transaction) {
                    self.known[transaction].is_refused = true;
                }
                // A log that has forgotten a producer and is then told that its transaction is over knows the
                // epoch, and no sequence: in Apache Kafka too.
                let has_lost_count = code == ErrorCode::OutOfOrderSequenceNumber;
                if has_lost_count && self.broken.is_none() && !self.was_silent {
                    return Err(format!("{client:?} has lost count at {request:?}"));
                }
                let resumes = matches!(request, Call::Produce { .. }) && client.number % 2 == 0;
                let id = client.id;
                match (resumes, client.producer) {
                    (true, expected @ Some(_)) => {
                        client.request = Some(Call::Init { expected });
                        client.transaction = None;
                        client.attempts = 0;
                    }
                    _ => {
                        self.clients.retain(|it| it.number != number);
                        if !self.clients.iter().any(|it| it.id == id) {
                            self.instance(id);
                        }
                    }
                }
                return Ok(());
            }
        }
        if let Some(client) = self.clients.iter_mut().find(|it| it.number == number) {
            client.request = None;
        }
        Ok(())
    }

    /// The coordinator's response. Producer ids come from the controller on the way, as in the API's handlers.
    fn coordinate(&mut self, client: &Client, call: &Call) -> Result<TxnResponse, ErrorCode> {
        let transactional_id: Arc<str> = Arc::from(format!("id-{}", client.id));
        let producer = self.claimed(client);
        let mut new_id = None;
        loop {
            let transactional_id = Arc::clone(&transactional_id);
            let request = match call {
                Call::Init { expected } => TxnRequest::Init {
                    transactional_id,
                    expected: *expected,
                    timeout_ms: TIMEOUT_MS,
                    new_id,
                },
                Call::Add { index } | Call::Produce { index, .. } => TxnRequest::Add {
                    transactional_id,
                    producer,
                    partitions: partitions_of(*index),
                    client_version: if client.bumps { BUMPING } else { 0 },
                },
                Call::End { commit } => TxnRequest::End {
                    transactional_id,
                    producer,
                    commit: *commit,
                    bumps: client.bumps,
                    new_id,
                },
            };
            let response = self.call(request)?;
            if response != TxnResponse::NeedsId {
                return Ok(response);
            }
            new_id = Some(self.next_id);
            self.next_id += 1;
        }
    }

    /// The producer id and epoch that the client claims.
    fn claimed(&self, client: &Client) -> ProducerIdAndEpoch {
        let no_producer = ProducerIdAndEpoch { id: -1, epoch: -1 };
        let claimed = client.producer.unwrap_or(no_producer);
        let id = format!("id-{}", client.id);
        match self.machine.transactions.get(&*id) {
            Some(known) if self.is(InjectedFault::EpochsAreIgnored) => known.state().producer,
            _ => claimed,
        }
    }

    fn call(&mut self, request: TxnRequest) -> Result<TxnResponse, ErrorCode> {
        let effects = self.with_env(|machine, env| machine.handle(Ticket::new(0), request, env));
        self.carry_out(effects).expect("a response")
    }

    fn with_env<T>(
        &mut self,
        work: impl FnOnce(&mut TransactionCoordinator, &mut Env<'_>) -> T,
    ) -> T {
        work(
            &mut self.machine,
            &mut Env {
                now: self.now,
                steady_now: self.now - 1_600_000_000_000,
                image: &self.image,
                config: self.config,
                records_bytes_max: usize::MAX,
                new_id: &mut || Uuid::from_u128(1),
            },
        )
    }

    fn carry_out(&mut self, effects: Effects) -> Option<Result<TxnResponse, ErrorCode>> {
        let Effects { append, mut responses, tasks, .. } = effects;
        // Now and then it cannot be written.
        if !append.is_empty() && !self.is_resting && self.random.one_in(30) {
            let code = ErrorCode::ConcurrentTransactions;
            self.with_env(|machine, env| machine.append_failed(append, code, env));
            return responses.pop().map(|_| Err(code));
        }
        for record in append {
            self.rows.push(TransactionCoordinator::encoded(&record).expect("a record encodes"));
            self.machine.replay(record, NOWHERE);
        }
        self.tell(tasks);
        responses.pop().map(|(_, response)| response)
    }

    fn tell(&mut self, tasks: Vec<WriteMarkers>) {
        for task in tasks {
            let indexes = task.partitions.values().flatten();
            let mut left: Vec<usize> =
                indexes.map(|index| usize::try_from(*index).expect("an index")).collect();
            if self.is(InjectedFault::APartitionIsNotTold) && 2 < left.len() {
                left.pop();
            }
            self.telling.push(MarkersInFlight {
                task,
                coordinator_epoch: self.coordinator_epoch,
                left,
            });
        }
    }

    /// One marker of one transaction, or the coordinator is told that all are written.
    fn tell_on(&mut self) {
        if self.telling.is_empty() {
            return;
        }
        let at = self.random.below(self.telling.len());
        let MarkersInFlight { task, coordinator_epoch, left } = &mut self.telling[at];
        if left.is_empty() {
            let done = self.telling.swap_remove(at);
            // Markers of a previous coordinator epoch are not reported.
            if done.coordinator_epoch == self.coordinator_epoch {
                let told = |new_id| TxnRequest::MarkersWritten {
                    transactional_id: Arc::clone(&done.task.transactional_id),
                    producer: done.task.producer,
                    new_id,
                };
                let request = told(None);
                match self.call(request) {
                    Err(ErrorCode::ConcurrentTransactions) => self.telling.push(done),
                    Ok(TxnResponse::NeedsId) => {
                        let new_id = Some(self.next_id);
                        self.next_id += 1;
                        let request = told(new_id);
                        if self.call(request) == Err(ErrorCode::ConcurrentTransactions) {
                            self.telling.push(done);
                        }
                    }
                    _ => (),
                }
            }
            return;
        }
        let marker = TxnMarker {
            producer_id: task.producer.id,
            producer_epoch: task.producer.epoch,
            commit: task.commit,
            coordinator_epoch: *coordinator_epoch,
            transaction_version: task.transaction_version,
        };
        let index = left.swap_remove(self.random.below(left.len()));
        // It is written, but that is not known in time: it is written again.
        if self.random.one_in(10) {
            left.push(index);
        }
        match self.logs[index].mark(&marker, self.now) {
            Ok(()) | Err(StorageError::InvalidProducerEpoch { .. }) => (),
            Err(StorageError::CoordinatorFenced { .. }) => drop(self.telling.swap_remove(at)),
            Err(err) => panic!("{err:?} to a marker"),
        }
    }

    /// One step of one Produce.
    fn write_on(&mut self) -> Result<(), String> {
        if self.writing.is_empty() {
            return Ok(());
        }
        let at = self.random.below(self.writing.len());
        let mut writing = self.writing.swap_remove(at);
        let next = self.write(&writing);
        match next {
            Ok(Some(stage)) => {
                writing.stage = stage;
                self.writing.push(writing);
                Ok(())
            }
            done => {
                if !writing.responses {
                    return Ok(());
                }
                let ProduceInFlight { index, sequence, label, .. } = writing;
                let number = writing.client.number;
                if self.random.one_in(8) {
                    let client = self.clients.iter_mut().find(|it| it.number == number);
                    client.into_iter().for_each(|client| client.waits = false);
                    return Ok(());
                }
                let request = Call::Produce { index, sequence, label };
                self.hear(number, &request, done.map(|_| TxnResponse::Done))
            }
        }
    }

    fn write(&mut self, writing: &ProduceInFlight) -> Result<Option<Stage>, ErrorCode> {
        let client = &writing.client;
        let producer = self.claimed(client);
        let log = &self.logs[writing.index];
        match writing.stage {
            Stage::Looks if self.is(InjectedFault::NoProducerIsVerified) => {
                Ok(Some(Stage::Appends(VerificationGuard::Unverified)))
            }
            Stage::Looks => Ok(Some(match log.verification_guard(producer, client.bumps)? {
                VerificationGuard::Open => Stage::Appends(VerificationGuard::Open),
                standing => Stage::Verifies(standing),
            })),
            Stage::Verifies(looked) => {
                if client.bumps {
                    let call = Call::Add { index: writing.index };
                    self.coordinate(client, &call)?;
                } else {
                    let request = TxnRequest::Verify {
                        transactional_id: Arc::from(format!("id-{}", client.id)),
                        producer,
                        partitions: partitions_of(writing.index),
                    };
                    match self.call(request)? {
                        TxnResponse::Missing(missing) if missing.is_empty() => (),
                        _ => return Err(ErrorCode::InvalidTxnState),
                    }
                }
                Ok(Some(Stage::Appends(looked)))
            }
            Stage::Appends(standing) => {
                let standing = match standing {
                    VerificationGuard::Verified { .. } if self.is(InjectedFault::LooksTooLate) => {
                        log.verification_guard(producer, client.bumps)?
                    }
                    standing => standing,
                };
                let log = &mut self.logs[writing.index];
                log.append(producer, client.bumps, standing, writing.sequence, writing.label)?;
                Ok(None)
            }
        }
    }

    fn pass(&mut self, ms: i64) {
        self.now += ms + 1;
        if self.is(InjectedFault::TimeNeverEnds) {
            return;
        }
        while let Some(effects) = self.with_env(StateMachine::tick) {
            self.carry_out(effects);
        }
    }

    /// All clients stay idle until both the coordinator and the logs have expired them.
    fn long_silence(&mut self) {
        self.was_silent = true;
        self.late.clear();
        self.writing.clear();
        for client in &mut self.clients {
            client.waits = false;
        }
        self.pass(8 * 86_400_000);
        for log in &mut self.logs {
            log.producers.expire(86_400_000, self.now);
        }
    }

    /// The broker crashes and loses its requests in flight. It then reloads the state that it wrote.
    fn crash(&mut self) {
        self.writing.clear();
        for client in &mut self.clients {
            client.waits = false;
        }
        // Markers of the coordinator before may still be on their way to other brokers.
        self.telling.retain(|_| self.random.one_in(3));
        if self.is(InjectedFault::TheLastRowIsLost) {
            self.rows.pop();
        }
        for log in &mut self.logs {
            let snapshot = log.producers.encode();
            log.producers = ProducerTable::decode(&snapshot).expect("a snapshot");
        }
        if self.is(InjectedFault::ARetriedMarkerAborts) {
            for telling in &mut self.telling {
                telling.task.commit = false;
                telling.coordinator_epoch += 1;
            }
        }
        self.load();
    }

    fn load(&mut self) {
        self.coordinator_epoch += 1;
        self.machine = TransactionCoordinator::default();
        for (key, value) in self.rows.clone() {
            let record = TransactionCoordinator::decode(key, value).expect("a record");
            self.machine.replay(record.expect("a known record"), NOWHERE);
        }
        let mut effects = self.with_env(StateMachine::loaded);
        if self.is(InjectedFault::MarkersAreForgotten) {
            effects.tasks.clear();
        }
        self.carry_out(effects);
    }

    /// Clients begin nothing new, and open transactions end within the transaction timeout.
    fn rest(&mut self) -> Result<(), String> {
        self.is_resting = true;
        while !self.late.is_empty() {
            self.deliver_late()?;
        }
        while !self.writing.is_empty() {
            self.write_on()?;
        }
        for _ in 0..3 {
            self.pass(i64::from(TIMEOUT_MS));
            while !self.telling.is_empty() {
                self.tell_on();
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        let mut seen: HashMap<Label, usize> = HashMap::new();
        for (index, log) in self.logs.iter().enumerate() {
            if let Some(oldest) = log.producers.oldest_ongoing() {
                return Err(format!(
                    "the last stable offset of {index} is stuck at {}",
                    oldest.first_offset
                ));
            }
            if let Some((id, labels)) = log.open.iter().find(|(_, labels)| !labels.is_empty()) {
                return Err(format!(
                    "{labels:?} of {id} are neither visible nor aborted in {index}"
                ));
            }
            for label in &log.visible {
                if seen.insert(*label, index).is_some() {
                    return Err(format!("{label:?} is there twice"));
                }
            }
        }
        for (number, known) in self.known.iter().enumerate() {
            let labels = (0..known.sent.len()).map(|at| (number, at));
            let visible = labels.filter(|label| seen.contains_key(label)).count();
            let may_be_visible = known.commit_requested && (known.is_in_doubt || !known.is_refused);
            if known.is_committed && visible < known.sent.len() {
                return Err(format!("transaction {number} is lost: {known:?}"));
            }
            if !may_be_visible && 0 < visible {
                return Err(format!("transaction {number} is visible: {known:?}"));
            }
            if 0 < visible && visible < known.sent.len() {
                return Err(format!("transaction {number} is torn: {known:?}"));
            }
        }
        Ok(())
    }
}

const NOWHERE: RecordOrigin = RecordOrigin { offset: 0, producer: None };

fn partitions_of(index: usize) -> TxnPartitions {
    let index = i32::try_from(index).expect("few");
    TxnPartitions::from([(Arc::from(TOPIC), BTreeSet::from([index]))])
}

impl Log {
    fn verification_guard(
        &self,
        producer: ProducerIdAndEpoch,
        bumps: bool,
    ) -> Result<VerificationGuard, ErrorCode> {
        match self.producers.get(producer.id) {
            Some(known) if bumps && producer.epoch < known.epoch => {
                Err(ErrorCode::InvalidProducerEpoch)
            }
            _ => Ok(self.producers.verification_guard(producer.id, producer.epoch)),
        }
    }

    fn append(
        &mut self,
        producer: ProducerIdAndEpoch,
        bumps: bool,
        standing: VerificationGuard,
        sequence: i32,
        label: Label,
    ) -> Result<(), ErrorCode> {
        let mut batch =
            BatchBuilder::new().producer(producer.id, producer.epoch, sequence).transactional();
        batch.push(0, None, Some(b"record"), &[]);
        let batch = batch.build().expect("a batch");
        let origin = producers::AppendOrigin::Transaction { standing, bumps };
        match self.producers.check(batch.header(), None, origin) {
            Ok(AppendVerdict::Append) => (),
            Ok(AppendVerdict::Duplicate(_)) => return Ok(()),
            Err(StorageError::InvalidProducerEpoch { .. }) => {
                return Err(ErrorCode::InvalidProducerEpoch);
            }
            Err(StorageError::InvalidTxnState { .. }) => return Err(ErrorCode::InvalidTxnState),
            Err(StorageError::OutOfOrderSequence { .. }) => {
                return Err(ErrorCode::OutOfOrderSequenceNumber);
            }
            Err(err) => panic!("{err:?} to a batch"),
        }
        self.apply(&batch, None);
        self.open.entry(producer.id).or_default().push(label);
        Ok(())
    }

    fn mark(&mut self, marker: &TxnMarker, now: i64) -> Result<(), StorageError> {
        let (batch, origin) = marker.batch(now);
        let parsed = producers::TransactionMarker::of(&batch)?;
        self.producers.check(batch.header(), parsed.as_ref(), origin)?;
        self.apply(&batch, parsed.as_ref());
        let ended = self.open.remove(&marker.producer_id).unwrap_or_default();
        if marker.commit {
            self.visible.extend(ended);
        }
        Ok(())
    }

    fn apply(&mut self, batch: &Batch, marker: Option<&producers::TransactionMarker>) {
        let now = batch.header().max_timestamp;
        self.producers.apply(batch.header(), self.end_offset, marker, now);
        self.end_offset += 1;
    }
}
