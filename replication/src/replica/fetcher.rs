//! A task that fetches partitions from one broker, which leads them.
//!
//! It sends one Fetch at a time, in an incremental session: the request names only partitions that have changed. The leader
//! answers when there are new records, or after `replica.fetch.wait.max.ms`. Idle partitions therefore cost one small request
//! in that time, however many there are.
//!
//! A partition may be added while the leader holds a Fetch back. It is then fetched over a second connection until the first
//! request is answered. Otherwise producers with `acks=all` would wait as long.

mod partition_response;

use std::{
    collections::{BTreeSet, HashMap},
    future::Future,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, fetch_request::ReplicaState,
};
use network::{
    clock,
    mutex::lock,
    peer::{self, Peer},
    stream::Caller,
};
use protocol::error::ErrorCode;
use storage::{
    directory::space::{Class, Purpose},
    error::Kind,
};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{error, info, warn};

use super::{
    answer::{Answer, FetchError, purpose},
    cache_releaser::Releaser,
    fetchers::{Command, FetcherId, Handover, Lane, Progress, Shared},
    follower::{Key, Position, Source, Wanted},
    full_disk::Starved,
    move_budget::Backlog,
    requests::{caller, forgotten, request},
    start_offsets::StartOffsets,
};
use crate::partition::{Error as PartitionError, Partition, committing::flush_together};

/// The newest version of Fetch that is sent.
const FETCH: i16 = 18;
/// The first version in which the follower's id and epoch have a field of their own.
const REPLICA_STATE: i16 = 15;
/// The first version that names topics by their ids.
const TOPIC_IDS: i16 = 13;

/// Errors of a partition in a row after which they are logged. It has failed for more than half a second then.
const LASTING: u32 = 6;
/// The same for refusals, which are retried sooner.
const LASTING_REFUSALS: u32 = 10;

/// The pause after a request without an answer. Each further failure in a row doubles it.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// How long the leader may hold back a Fetch on the second connection. Partitions that are added meanwhile wait as long.
const APART_WAIT_MS: i32 = 10;

/// How long the leader may hold back a Fetch while start offsets are being checkpointed. DeleteRecords waits for the Fetch after it.
const CHECKPOINT_WAIT_MS: i32 = 10;

/// How long a replica on a full disk waits before its first Fetch. A leader that has handed over would otherwise be back in the ISR before
/// the next write, and hold that write up for `replica.lag.time.max.ms`.
const FULL_DISK_DELAY_MS: i64 = 3000;

/// How often a moved replica that waits for its flush is checked.
const SYNC_CHECK_MS: i64 = 5;

/// How often a replica that waits for a copy of its records is checked.
const COPY_CHECK_MS: i64 = 100;

/// Runs until `commands` ends. Counts the responses of its session in `fetches`.
pub(super) async fn run(
    shared: Arc<Shared>,
    id: FetcherId,
    handover: Handover,
    fetches: Arc<AtomicU64>,
    mut commands: UnboundedReceiver<Command>,
) {
    let FetcherId { broker, lane, .. } = id;
    let mut fetcher = Fetcher {
        caller: caller(&shared.settings, id),
        releaser: Releaser::new(shared.settings.cached_bytes),
        shared,
        broker,
        lane,
        handover,
        source: Source::default(),
        partitions: HashMap::new(),
        moves: HashMap::new(),
        syncing: HashMap::new(),
        copying: BTreeSet::new(),
        for_backlog: Vec::new(),
        woken_at: 0,
        starts: StartOffsets::default(),
        starved: Starved::default(),
        connection: None,
        second: None,
        pause: Duration::ZERO,
    };
    while !commands.is_closed() {
        while let Ok(command) = commands.try_recv() {
            fetcher.obey(command);
        }
        fetcher.change_lanes();
        fetcher.wake();
        if !fetcher.source.is_fetching() {
            if fetcher.source.is_empty() {
                fetcher.disconnect();
                fetcher.pause = Duration::ZERO;
            }
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => fetcher.obey(command),
                    None => return,
                },
                () = fetcher.due() => (),
            }
            continue;
        }
        let outcome = fetcher.fetch(&mut commands).await;
        let Err(end) = outcome else {
            fetches.fetch_add(1, Ordering::Relaxed);
            continue;
        };
        let End::Failed(err) = end else { return };
        fetcher.disconnect();
        if fetcher.pause.is_zero() {
            fetcher.shared.lost(broker);
            warn!(broker, err = %with_cause(&err), "cannot fetch from the leader of partitions: trying again");
        }
        fetcher.pause = (fetcher.pause * 2)
            .clamp(PAUSE_MIN, fetcher.shared.settings.backoff_max.max(PAUSE_MIN));
        let pause = tokio::time::sleep(fetcher.pause);
        tokio::pin!(pause);
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    // A broker that was just elected is alive.
                    Some(command @ Command::Follow(..)) => {
                        fetcher.obey(command);
                        break;
                    }
                    Some(command) => fetcher.obey(command),
                    None => return,
                },
                () = &mut pause => break,
            }
        }
    }
}

/// Why a request got no answer.
enum End {
    Failed(Failure),
    /// The broker stops.
    Stopped,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error("the broker has no address on the inter-broker listener")]
    NoAddress,
    #[error(transparent)]
    Peer(#[from] peer::Error),
    /// The broker's newest version of Fetch.
    #[error("the broker's newest Fetch is version {0}, but version {TOPIC_IDS} is needed")]
    TooOld(i16),
    #[error("the broker answers {0:?}")]
    Refused(ErrorCode),
}

fn with_cause(failure: &Failure) -> String {
    std::error::Error::source(failure)
        .map_or_else(|| failure.to_string(), |cause| format!("{failure}: {cause}"))
}

struct Fetcher {
    shared: Arc<Shared>,
    caller: Caller,
    /// The broker that leads.
    broker: i32,
    lane: Lane,
    handover: Handover,
    releaser: Releaser,
    source: Source,
    partitions: HashMap<Key, (Arc<Partition>, Arc<Progress>)>,
    /// The partitions that the balancer is moving to this broker.
    moves: HashMap<Key, Backlog>,
    /// Those of them that are not fetched until they are flushed up to this offset.
    syncing: HashMap<Key, i64>,
    /// The partitions that are not fetched until their records have been copied anew.
    copying: BTreeSet<Key>,
    /// The partitions that are not fetched here any more, and go to [`Lane::Backlog`] when no request is under way.
    for_backlog: Vec<(Key, Arc<Progress>)>,
    /// When waits were last checked (ms). A request ends no other wait.
    woken_at: i64,
    starts: StartOffsets,
    starved: Starved,
    /// `None` before the first request, and after a failure.
    connection: Option<Peer>,
    /// For partitions that are added while a Fetch waits on the first connection.
    second: Option<Peer>,
    /// Zero while the broker answers.
    pause: Duration,
}

/// The part of a Fetch response for one partition.
struct Received {
    key: Key,
    partition: Arc<Partition>,
    progress: Arc<Progress>,
    from_offset: i64,
    /// Of the records.
    size: usize,
    high_watermark: i64,
    /// Until when the replication quota delays the next Fetch (ms).
    throttled_until: Option<i64>,
    is_of_session: bool,
}

/// A Fetch without a session that has no answer yet.
type Apart = Pin<Box<dyn Future<Output = Result<(Peer, FetchResponse), Failure>> + Send>>;

impl Fetcher {
    fn obey(&mut self, command: Command) {
        match command {
            Command::Follow(partition, leader_epoch, progress) => {
                let name = partition.name();
                let key = (name.topic_id, name.index);
                self.source.follow(key, leader_epoch, partition.position());
                self.starved.remove(key);
                self.moves.remove(&key);
                let now = self.shared.now();
                if self.shared.move_rate(&partition).is_some() {
                    self.moves.insert(key, Backlog::default());
                    // Many small partitions need one Fetch each.
                    if let Some(due) = lock(&self.shared.moves).due(now) {
                        self.source.throttle(key, due);
                    }
                    self.sync_move(key, &partition);
                }
                if !partition.is_in_isr() && !has_room(&partition, 0) {
                    self.source.throttle(key, now + FULL_DISK_DELAY_MS);
                }
                self.wait_for_copy(key, &partition);
                self.partitions.insert(key, (partition, progress));
            }
            Command::Leave(key) => self.leave(key),
        }
    }

    fn leave(&mut self, key: Key) {
        self.source.leave(key);
        self.starved.remove(key);
        self.moves.remove(&key);
        self.syncing.remove(&key);
        self.copying.remove(&key);
        self.partitions.remove(&key);
    }

    /// Fetches partitions again when their wait is over, or when their disk has room.
    fn wake(&mut self) {
        let now = self.shared.now();
        self.woken_at = now;
        let fits = |key, size| {
            self.partitions.get(&key).is_none_or(|(partition, _)| has_room(partition, size))
        };
        for key in self.starved.take_fitting(now, fits) {
            self.source.throttle(key, now);
        }
        self.syncing.retain(|key, end| {
            let waits =
                self.partitions.get(key).is_some_and(|(it, _)| it.log().flushed_offset() < *end);
            if waits {
                self.source.throttle(*key, now + SYNC_CHECK_MS);
            }
            waits
        });
        // The session's responses call this too, so only waits that are over cost a look.
        if self.source.next_due().is_some_and(|due| due <= now) {
            for key in std::mem::take(&mut self.copying) {
                if let Some((partition, _)) = self.partitions.get(&key).cloned() {
                    self.wait_for_copy(key, &partition);
                }
            }
        }
        self.source.wake(now);
    }

    fn wait_for_copy(&mut self, key: Key, partition: &Partition) {
        if partition.missed_purge().is_some() {
            self.copying.insert(key);
            self.source.throttle(key, self.shared.now() + COPY_CHECK_MS);
        }
    }

    /// The next request begins a new session, on a new connection.
    fn disconnect(&mut self) {
        self.connection = None;
        self.second = None;
        self.source.lost();
    }

    /// Returns when the next waiting partition may be fetched again; never if none waits.
    fn due(&self) -> impl Future<Output = ()> + use<> {
        let due = self.source.next_due().into_iter();
        let due = due.chain(self.starved.next_check()).min();
        let due = due.map(|due| self.shared.instant(due));
        async move {
            match due {
                Some(due) => tokio::time::sleep_until(due.into()).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Sends the session's next request and applies the answer.
    async fn fetch(&mut self, commands: &mut UnboundedReceiver<Command>) -> Result<(), End> {
        for key in self.starts.poll() {
            if let Some((partition, _)) = self.partitions.get(&key) {
                let partition = Arc::clone(partition);
                self.moved(key, &partition, partition.position());
            }
        }
        let ask = self.source.ask(self.woken_at);
        let mut request = request(&self.shared.settings, ask.wanted)
            .with_session_id(ask.session_id)
            .with_session_epoch(ask.session_epoch)
            .with_forgotten_topics_data(forgotten(ask.forgotten));
        if self.starts.is_writing() {
            request.max_wait_ms = request.max_wait_ms.min(CHECKPOINT_WAIT_MS);
        }
        let connection = self.connection.take();
        let call = self.call(connection, request);
        tokio::pin!(call);
        // The request over the second connection, and what it says of partitions.
        let mut apart: Option<(Apart, Vec<(Key, Wanted)>)> = None;
        let mut may_ask_apart = true;
        let (mut peer, response) = loop {
            // The broker's machine may have vanished. When it leads again, nothing must wait for its old connections.
            if self.source.is_empty() {
                self.disconnect();
                return Ok(());
            }
            if apart.is_none() && may_ask_apart {
                apart = self.ask_apart();
            }
            let answer = async {
                match &mut apart {
                    Some((apart, _)) => apart.await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                answer = &mut call => break answer.map_err(End::Failed)?,
                command = commands.recv() => match command {
                    Some(command) => self.obey(command),
                    None => return Err(End::Stopped),
                },
                answer = answer => {
                    let asked = apart.take().map(|(_, asked)| asked).unwrap_or_default();
                    match answer {
                        Ok((mut peer, response)) => {
                            self.take(&mut peer, response, Some(&asked)).await;
                            self.second = Some(peer);
                        }
                        // The session's own request will fail too, and its error is logged.
                        Err(_) => may_ask_apart = false,
                    }
                }
                () = self.due() => self.wake(),
            }
        };
        match ErrorCode::try_from_code(response.error_code) {
            None => self.source.answered(response.session_id),
            // The next request names all partitions again.
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                self.source.lost();
            }
            Some(code) => return Err(End::Failed(Failure::Refused(code))),
        }
        if !self.pause.is_zero() {
            self.pause = Duration::ZERO;
            self.shared.regained(self.broker);
            info!(broker = self.broker, "fetching from the leader again");
        }
        self.take(&mut peer, response, None).await;
        self.connection = Some(peer);
        Ok(())
    }

    /// Fetches partitions that have changed since the session's last request.
    fn ask_apart(&mut self) -> Option<(Apart, Vec<(Key, Wanted)>)> {
        let changed = self.source.changed();
        if changed.is_empty() {
            return None;
        }
        let request =
            request(&self.shared.settings, changed.clone()).with_max_wait_ms(APART_WAIT_MS);
        let connection = self.second.take();
        Some((Box::pin(self.call(connection, request)), changed))
    }

    /// Sends a Fetch over `connection` or a new one, and returns the connection with the answer.
    fn call(
        &self,
        connection: Option<Peer>,
        request: FetchRequest,
    ) -> impl Future<Output = Result<(Peer, FetchResponse), Failure>> + Send + use<> {
        let shared = Arc::clone(&self.shared);
        let broker = self.broker;
        let caller = self.caller.clone();
        async move {
            let settings = &shared.settings;
            // Brokers close connections that are idle for long.
            let mut peer = match connection.and_then(Peer::if_open) {
                Some(peer) => peer,
                None => {
                    let address = (settings.address_of)(broker).ok_or(Failure::NoAddress)?;
                    Peer::connect(&address, &caller, settings.patience).await?
                }
            };
            let replica = BrokerId(settings.node_id);
            let version = peer.version::<FetchRequest>(FETCH)?;
            let request = match version {
                ..TOPIC_IDS => return Err(Failure::TooOld(version)),
                TOPIC_IDS..REPLICA_STATE => request.with_replica_id(replica),
                _ => request.with_replica_state(
                    ReplicaState::default()
                        .with_replica_id(replica)
                        .with_replica_epoch(settings.broker_epoch.load(Ordering::Relaxed)),
                ),
            };
            let patience = settings.wait_max + settings.patience;
            let response = peer.call(version, &request, patience).await?;
            Ok((peer, response))
        }
    }

    /// Applies an answer: the session's, or the answer to a request without a session, which has `asked` for this, sorted by key.
    async fn take(
        &mut self,
        peer: &mut Peer,
        response: FetchResponse,
        asked: Option<&[(Key, Wanted)]>,
    ) {
        let now = self.shared.settings.now;
        let mut unflushed = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let wanted = match asked {
                    None => self.source.asked(key),
                    Some(asked) => asked
                        .binary_search_by_key(&key, |(key, _)| *key)
                        .ok()
                        .map(|at| asked[at].1)
                        .filter(|wanted| self.source.wants(key, *wanted)),
                };
                let Some(wanted) = wanted else { continue };
                let Some((partition, progress)) = self.partitions.get(&key).cloned() else {
                    continue;
                };
                let size = data.records.as_ref().map_or(0, Bytes::len);
                let received = Received {
                    key,
                    from_offset: wanted.position.offset,
                    size,
                    high_watermark: data.high_watermark,
                    throttled_until: self.shared.received(partition.name(), size),
                    is_of_session: asked.is_none(),
                    partition,
                    progress,
                };
                self.starved.remove(key);
                let answer = Answer::read(data, &received.partition, &wanted);
                if self.is_for_backlog(&received.partition, wanted, &answer) {
                    self.source.fail(key);
                    self.for_backlog.push((key, received.progress));
                    continue;
                }
                let outcome = self.step(peer, &received.partition, wanted, answer).await;
                let reached = match &outcome {
                    Ok(position) => Some(*position),
                    Err(error) => error.is_no_room().then(|| received.partition.position()),
                };
                // A fetcher that was replaced may have appended too.
                let has_grown = |it: &Position| 0 < size || received.from_offset < it.offset;
                match reached.filter(|it| has_grown(it) && received.partition.is_flush_due(now)) {
                    Some(position) => unflushed.push((received, position, outcome)),
                    None => self.conclude(received, outcome),
                }
            }
        }
        // The leader counts on the positions in the next Fetch, so they must be on disk by then.
        for (_, flushed) in flush_together(
            unflushed.iter().map(|(it, position, _)| (Arc::clone(&it.partition), position.offset)),
        ) {
            let _ = flushed.await;
        }
        for (received, position, outcome) in unflushed {
            // The flush is over, so this call only reports its failure.
            let flushed = received.partition.flush_fetched(position, now()).await;
            self.conclude(received, flushed.map_err(FetchError::from).and(outcome));
        }
    }

    /// Decides when a partition is fetched next, and from which offset.
    fn conclude(&mut self, received: Received, outcome: Result<Position, FetchError>) {
        let Received { key, ref partition, ref progress, size, high_watermark, .. } = received;
        match outcome {
            Err(error) if error.is_no_room() => {
                // A part of the records may be in the log.
                let position = partition.position();
                progress.lags((high_watermark - position.offset).max(0));
                self.moved(key, partition, position);
                let until = self.starved.add(key, size, self.shared.now());
                self.source.throttle(key, until);
            }
            Ok(position) => {
                let lag = (high_watermark - position.offset).max(0);
                progress.lags(lag);
                self.releaser.appended(partition, &progress.unreleased, size);
                self.moved(key, partition, position);
                let due = self.count_move(
                    key,
                    partition,
                    size,
                    position.offset - received.from_offset,
                    lag,
                );
                // A replica that has everything may be in sync. It must not slow producers down.
                if let Some(until) = received.throttled_until.max(due).filter(|_| 0 < lag) {
                    self.source.throttle(key, until);
                }
                if 0 < size && position.offset == received.from_offset {
                    self.wait_for_copy(key, partition);
                }
                if received.is_of_session {
                    self.change_lane(key, partition, progress, lag);
                }
            }
            Err(error) => self.note(key, partition, progress, error),
        }
    }

    /// If the balancer is moving the partition here: counts a response for the limit, and returns when the next is due.
    fn count_move(
        &mut self,
        key: Key,
        partition: &Partition,
        size: usize,
        offsets: i64,
        lag: i64,
    ) -> Option<i64> {
        let backlog = self.moves.get_mut(&key).filter(|it| !it.has_caught_up())?;
        let progress = backlog.progress(size as u64, offsets, lag);
        if lag == 0 {
            self.sync_move(key, partition);
        }
        let rate = self.shared.move_rate(partition)?;
        let now = self.shared.now();
        let mut budget = lock(&self.shared.moves);
        budget.spend(progress, rate, now);
        budget.due(now)
    }

    /// The next Fetch may end the move, and the old replica is then deleted. It waits until the copy is on disk, and for ever if that fails.
    fn sync_move(&mut self, key: Key, partition: &Partition) {
        let end = partition.position().offset;
        if partition.log().flushed_offset() < end {
            drop(partition.flush(end));
            self.syncing.insert(key, end);
            self.source.throttle(key, self.shared.now() + SYNC_CHECK_MS);
        }
    }

    fn moved(&mut self, key: Key, partition: &Arc<Partition>, position: Position) {
        self.source.moved(key, position);
        if position.log_start_offset < partition.home().log.start_offset() {
            self.starts.add(key, partition);
        }
    }

    /// Called between two requests of the session. A replica that has caught up stays until it is in sync, so that it does not
    /// go back and forth under load.
    fn change_lane(&mut self, key: Key, partition: &Partition, progress: &Arc<Progress>, lag: i64) {
        let lane = match self.lane {
            _ if partition.is_in_isr() => Lane::in_sync(partition),
            _ if 0 < lag => Lane::Backlog,
            lane => lane,
        };
        if lane != self.lane && self.handover.give(&self.shared, key, progress, lane) {
            self.leave(key);
        }
    }

    /// Called between two requests of the session, for the partitions that no response moves to their lane.
    fn change_lanes(&mut self) {
        for (key, progress) in std::mem::take(&mut self.for_backlog) {
            if self.handover.give(&self.shared, key, &progress, Lane::Backlog) {
                self.leave(key);
            }
        }
        if self.lane == Lane::Backlog {
            // The next write to an idle replica that has joined the ISR would otherwise wait for the whole backlog.
            let in_sync = self.partitions.iter().filter(|(_, (it, _))| it.is_in_isr());
            for (key, (partition, progress)) in
                Vec::from_iter(in_sync.map(|(key, it)| (*key, it.clone())))
            {
                self.change_lane(key, &partition, &progress, 0);
            }
        }
    }

    fn note(&mut self, key: Key, partition: &Partition, progress: &Progress, error: FetchError) {
        let name = partition.name();
        let broker = self.broker;
        let max = clock::millis(self.shared.settings.backoff_max);
        let errors = error.settle(&mut self.source, key, max, self.shared.now());
        match error {
            // Most of these errors end when both brokers know the new leader.
            FetchError::Later(why) => {
                if errors == LASTING_REFUSALS {
                    warn!(partition = %name, broker, why, "the leader refuses to serve the partition to this follower: trying again");
                }
            }
            FetchError::OutOfRange => {
                if errors == LASTING {
                    warn!(partition = %name, broker, "the leader refuses an offset that it has by its own account: trying again");
                }
            }
            // The task that begins the replica logs its own errors.
            FetchError::MovedToTier => (),
            FetchError::Unusable(why) => {
                if errors == 1 {
                    warn!(partition = %name, broker, why, "the leader's answer cannot be used: fetching the records again");
                }
            }
            // There is a new leader epoch. The next command for the partition goes to this task or to another one.
            FetchError::Here(PartitionError::FencedLeaderEpoch) => {
                self.partitions.remove(&key);
            }
            // The partition is followed anew when its log directory responds.
            FetchError::Here(err) if err.kind() == Kind::Hung => (),
            FetchError::Here(err) => {
                error!(partition = %name, broker, %err, "cannot replicate the partition: it does not follow its leader until there is a new leader epoch");
                progress.fail();
            }
            // In every move and restart, some followers learn of the epoch after their leader. An alert fires if this lasts.
            FetchError::Fenced => {
                info!(partition = %name, broker, "the leader is in a newer epoch: the partition is not fetched until this broker knows that epoch");
                progress.fail();
            }
        }
    }
}

fn has_room(partition: &Partition, size: usize) -> bool {
    let home = partition.home();
    let purpose = match home.log.class() {
        Class::Records => purpose(partition),
        Class::State | Class::Metadata => Purpose::State,
    };
    home.directory.fits(purpose, size as u64)
}
