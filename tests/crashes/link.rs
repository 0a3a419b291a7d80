//! How clients reach who is in charge, whatever becomes of the brokers: they send a request again and again until it is
//! answered, and ask any broker who leads a partition or coordinates a group.
//!
//! They are strict: an error that no fault of this test explains fails it.

use std::{
    collections::BTreeMap,
    fmt,
    net::{SocketAddr, TcpStream},
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    thread,
    time::{Duration, Instant},
};

use kafka_protocol::{
    messages::{
        FindCoordinatorRequest, ListTransactionsRequest, MetadataRequest,
        metadata_request::MetadataRequestTopic,
    },
    protocol::Request,
};
use protocol::error::ErrorCode;

use crate::{
    check::{Outcome, Place, Transaction},
    common::{Client, requests::Random, topic_name, wait::WAIT_TIMEOUT},
    wait,
};

/// Between two looks at what must be waited for.
const REST: Duration = Duration::from_millis(2);

/// What all clients share.
pub(crate) struct Shared {
    /// Where clients find the brokers, whether they run or not.
    addresses: BTreeMap<i32, SocketAddr>,
    /// How long a client waits for an answer before it asks again, perhaps somebody else.
    timeout: Duration,
    stop: AtomicBool,
    request_count: AtomicU64,
    journal: Mutex<Vec<Transaction>>,
    commit_counts: Mutex<BTreeMap<String, usize>>,
}

/// Why a client does not go on as it was.
#[derive(Debug)]
pub(crate) enum Halt {
    /// The test ends.
    Stopped,
    /// The transaction, the producer or the member is not what it was.
    Over(ErrorCode),
}

impl Shared {
    pub(crate) fn new(addresses: BTreeMap<i32, SocketAddr>, timeout: Duration) -> Self {
        Self {
            addresses,
            timeout,
            stop: AtomicBool::new(false),
            request_count: AtomicU64::new(0),
            journal: Mutex::default(),
            commit_counts: Mutex::default(),
        }
    }

    /// A connection to a broker that may be gone.
    pub(crate) fn try_client(&self, id: i32) -> Option<Client> {
        // Where packets are lost, the kernel would try to connect for minutes.
        let socket = TcpStream::connect_timeout(self.addresses.get(&id)?, self.timeout);
        let mut client = socket.and_then(Client::of).ok()?;
        client.set_timeout(self.timeout);
        Some(client)
    }

    /// Does every broker say that none of its transactions will write a marker any more?
    pub(crate) fn have_transactions_ended(&self) -> bool {
        let open = ["Ongoing", "PrepareCommit", "PrepareAbort"].map(Into::into);
        let request = ListTransactionsRequest::default().with_state_filters(open.into());
        self.addresses.keys().all(|id| {
            let answer = self.try_client(*id).and_then(|mut it| it.try_call(0, &request).ok());
            answer.is_some_and(|it| it.error_code == 0 && it.transaction_states.is_empty())
        })
    }

    /// Everybody stops where it stands.
    pub(crate) fn stop(&self) {
        self.stop.store(true, Ordering::SeqCst);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// How many requests were answered so far.
    pub(crate) fn request_count(&self) -> u64 {
        self.request_count.load(Ordering::SeqCst)
    }

    /// Returns when so many more requests were answered, or when a client has failed.
    pub(crate) fn wait_for_answers(&self, count: u64) {
        let until = self.request_count() + count;
        wait("requests are answered", || until <= self.request_count() || self.is_stopped());
    }

    /// How many transactions each kind of client has committed: `producer` stands for `producer-0` and all others.
    pub(crate) fn commit_counts(&self) -> BTreeMap<String, usize> {
        let counts = self.commit_counts.lock();
        counts.unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(crate) fn journal(&self) -> Vec<Transaction> {
        self.with_journal(|journal| journal.clone())
    }

    pub(crate) fn with_journal<T>(&self, work: impl FnOnce(&mut Vec<Transaction>) -> T) -> T {
        work(&mut self.journal.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// A transaction of which nothing is known yet; returns its place in the journal.
    pub(crate) fn begin(&self, name: &str) -> usize {
        self.with_journal(|journal| {
            journal.push(Transaction {
                name: name.to_owned(),
                records: Vec::new(),
                offsets: Vec::new(),
                outcome: Outcome::Abandoned,
            });
            journal.len() - 1
        })
    }

    pub(crate) fn note(&self, at: usize, note: impl FnOnce(&mut Transaction)) {
        self.with_journal(|journal| note(&mut journal[at]));
    }

    /// The client was told that the transaction is committed.
    pub(crate) fn note_committed(&self, at: usize) {
        let mut kind = String::new();
        self.note(at, |noted| {
            noted.outcome = Outcome::Committed;
            let name = noted.name.split('-').next();
            name.unwrap_or_default().clone_into(&mut kind);
        });
        let counts = self.commit_counts.lock();
        *counts.unwrap_or_else(PoisonError::into_inner).entry(kind).or_default() += 1;
    }
}

/// Stops all clients, also when a test fails.
pub(crate) struct StopAtEnd<'a>(pub(crate) &'a Shared);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Who has to answer a request.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Wanted {
    Anybody,
    Leader(Place),
    /// The coordinator of a group.
    Group(String),
    /// The coordinator of a transactional id.
    Transactions(String),
}

/// A client's connections, which are made again when they are gone.
pub(crate) struct Link<'a> {
    pub(crate) shared: &'a Shared,
    random: Random,
    clients: BTreeMap<i32, Client>,
    found: BTreeMap<Wanted, i32>,
    /// The newest that this client has heard of. Brokers that know only an older one are not believed.
    leader_epochs: BTreeMap<Place, i32>,
    /// The last broker that did not answer. It is not asked who is in charge until another one does not answer.
    silent: Option<i32>,
}

impl<'a> Link<'a> {
    pub(crate) fn new(shared: &'a Shared, seed: u64) -> Self {
        Self {
            shared,
            random: Random::new(seed),
            clients: BTreeMap::new(),
            found: BTreeMap::new(),
            leader_epochs: BTreeMap::new(),
            silent: None,
        }
    }

    /// Sends a request, again and again, until it is answered.
    pub(crate) fn call<R: Request>(
        &mut self,
        wanted: &Wanted,
        version: i16,
        request: &R,
    ) -> Result<R::Response, Halt> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            if self.shared.is_stopped() {
                return Err(Halt::Stopped);
            }
            assert!(Instant::now() < deadline, "{wanted:?} does not answer");
            if let Some(answer) = self.call_once(wanted, version, request) {
                self.shared.request_count.fetch_add(1, Ordering::SeqCst);
                return Ok(answer);
            }
            rest();
        }
    }

    /// The same as [`Link::call`], and again while the answer is that the client should ask again.
    pub(crate) fn ask<R: Request + fmt::Debug>(
        &mut self,
        wanted: &Wanted,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Halt> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut asked = Instant::now();
        loop {
            let answer = self.call(wanted, version, request)?;
            match ErrorCode::try_from_code(code(&answer)) {
                None => return Ok(answer),
                Some(code) if self.wait_out(wanted, code) => {
                    assert!(Instant::now() < deadline, "{code:?} to {request:?}");
                    // A coordinator that is cut off from the others waits for them, and does not know that it is replaced.
                    if self.shared.timeout < asked.elapsed() {
                        self.forget(wanted);
                        asked = Instant::now();
                    }
                }
                Some(code) if ends_something(code) => {
                    // A broker that is cut off judges by the epochs that it knew then, and would refuse every later request too.
                    self.forget(wanted);
                    return Err(Halt::Over(code));
                }
                Some(code) => panic!("{code:?} to {request:?}"),
            }
        }
    }

    /// Rests if the same request may be answered otherwise later, perhaps by another broker. Returns whether it may.
    pub(crate) fn wait_out(&mut self, wanted: &Wanted, code: ErrorCode) -> bool {
        let is_passing = is_passing(code) || self.is_one_of_several() && passes_in_a_cluster(code);
        if is_passing {
            if !is_told_by_who_is_in_charge(code) {
                self.forget(wanted);
            }
            rest();
        }
        is_passing
    }

    /// Sends a request and does not care whether it arrives.
    pub(crate) fn send_and_leave<R: Request>(
        &mut self,
        wanted: &Wanted,
        version: i16,
        request: &R,
    ) {
        let id = self.found.get(wanted);
        if let Some(mut client) = id.and_then(|id| self.clients.remove(id)) {
            // It may arrive or not.
            let _ = client.try_send(version, request);
        }
    }

    /// The newest epoch of a partition's leaders that this client has heard of.
    pub(crate) fn leader_epoch(&self, place: &Place) -> i32 {
        self.leader_epochs.get(place).copied().unwrap_or(-1)
    }

    fn is_one_of_several(&self) -> bool {
        1 < self.shared.addresses.len()
    }

    fn call_once<R: Request>(
        &mut self,
        wanted: &Wanted,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        let mut client = self.connect(wanted)?;
        let answer = client.try_call(version, request).ok();
        match &answer {
            Some(_) => self.keep(wanted, client),
            None => self.avoid(wanted),
        }
        answer
    }

    /// A connection to who is in charge. Whoever takes it gives it back, unless it is broken.
    pub(crate) fn connect(&mut self, wanted: &Wanted) -> Option<Client> {
        let id = self.locate(wanted)?;
        let client = self.client(id);
        if client.is_none() {
            self.avoid(wanted);
        }
        client
    }

    /// The broker that was thought to be in charge has not answered.
    pub(crate) fn avoid(&mut self, wanted: &Wanted) {
        self.silent = self.found.remove(wanted).or(self.silent);
    }

    /// Who is in charge, as far as this client knows or is told.
    pub(crate) fn locate(&mut self, wanted: &Wanted) -> Option<i32> {
        if let Some(id) = self.found.get(wanted) {
            return Some(*id);
        }
        let id = self.find(wanted)?;
        self.found.insert(wanted.clone(), id);
        Some(id)
    }

    fn forget(&mut self, wanted: &Wanted) {
        self.found.remove(wanted);
    }

    pub(crate) fn keep(&mut self, wanted: &Wanted, client: Client) {
        if let Some(id) = self.found.get(wanted) {
            self.clients.insert(*id, client);
        }
    }

    fn client(&mut self, id: i32) -> Option<Client> {
        if let Some(client) = self.clients.remove(&id) {
            return Some(client);
        }
        self.shared.try_client(id)
    }

    /// Asks any broker. One that is cut off from the others may know what is not so any more, so that it must not always
    /// be the same.
    fn find(&mut self, wanted: &Wanted) -> Option<i32> {
        let mut ids: Vec<i32> = self.shared.addresses.keys().copied().collect();
        if 1 < ids.len() {
            ids.retain(|id| Some(*id) != self.silent);
        }
        let asked = ids[self.random.below(ids.len())];
        let silent = self.silent.replace(asked);
        let mut client = self.client(asked)?;
        let found = match wanted {
            Wanted::Anybody => Some(asked),
            Wanted::Leader(place) => self.leader(&mut client, place)?,
            Wanted::Group(key) => coordinator(&mut client, 0, key)?,
            Wanted::Transactions(key) => coordinator(&mut client, 1, key)?,
        };
        self.silent = silent;
        self.clients.insert(asked, client);
        found
    }

    /// Nothing if the broker does not answer, and nothing in it if the broker knows no leader.
    fn leader(&mut self, client: &mut Client, place: &Place) -> Option<Option<i32>> {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(&place.0)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let topics = client.try_call(12, &request).ok()?.topics;
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let Some(partition) = partitions.find(|it| it.partition_index == place.1) else {
            return Some(None);
        };
        let newest = self.leader_epochs.entry(place.clone()).or_insert(-1);
        if partition.leader_epoch < *newest || partition.leader_id.0 < 0 {
            return Some(None);
        }
        *newest = partition.leader_epoch;
        Some(Some(partition.leader_id.0))
    }
}

fn coordinator(client: &mut Client, key_type: i8, key: &str) -> Option<Option<i32>> {
    let request = FindCoordinatorRequest::default()
        .with_key_type(key_type)
        .with_coordinator_keys(vec![key.to_owned().into()]);
    let found = client.try_call(4, &request).ok()?.coordinators.remove(0);
    Some((found.error_code == 0).then_some(found.node_id.0))
}

/// What a client waits out.
fn is_passing(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::CoordinatorLoadInProgress
            | E::CoordinatorNotAvailable
            | E::NotCoordinator
            | E::ConcurrentTransactions
            | E::UnstableOffsetCommit
            | E::NotLeaderOrFollower
            | E::FencedLeaderEpoch
            | E::LeaderNotAvailable
            | E::NotEnoughReplicas
    )
}

/// What one of several brokers may say besides: that it cannot reach the others, has not heard from them yet, or has lost its disk.
fn passes_in_a_cluster(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::RequestTimedOut
            | E::NotEnoughReplicasAfterAppend
            | E::UnknownLeaderEpoch
            | E::OffsetNotAvailable
            | E::UnknownTopicOrPartition
            | E::KafkaStorageError
    )
}

fn is_told_by_who_is_in_charge(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::CoordinatorLoadInProgress | E::ConcurrentTransactions | E::UnstableOffsetCommit
    )
}

/// After which a client must begin something anew.
fn ends_something(code: ErrorCode) -> bool {
    use ErrorCode as E;
    matches!(
        code,
        E::ProducerFenced
            | E::InvalidProducerEpoch
            | E::InvalidTxnState
            | E::TransactionAbortable
            | E::MemberIdRequired
            | E::IllegalGeneration
            | E::UnknownMemberId
            | E::RebalanceInProgress
            | E::FencedMemberEpoch
            | E::StaleMemberEpoch
    )
}

/// A client's backoff before its next request. Time must pass: no event tells a client that a broker or a group is ready again.
pub(crate) fn rest() {
    thread::park_timeout(REST);
}
