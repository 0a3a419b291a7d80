//! A replica fetcher: the task that fetches partitions from one leading broker.
//!
//! The fetcher sends one Fetch at a time in an incremental fetch session, so a request lists only the partitions that have changed. The
//! leader responds when it has new records, or after `replica.fetch.wait.max.ms`. Idle partitions therefore cost one small request in that
//! time, however many there are.
//!
//! A partition may be added while the session's Fetch is waiting at the leader. Until that Fetch returns, the partition is fetched by a
//! *side fetch*: a request without a session, over a second connection. Otherwise producers with `acks=all` would wait just as long.

mod partition_response;
mod schedule;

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
use cluster::PartitionKey;
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, fetch_request::ReplicaState,
};
use network::{
    backoff, clock,
    peer::{self, Peer},
    stream::Caller,
};
use protocol::error::ErrorCode;
use storage::directory::space::{LogClass, WritePurpose};
use tokio::sync::mpsc::UnboundedReceiver;
use tracing::{error, info, warn};

use super::{
    cache_releaser::CacheReleaser,
    fetchers::{
        FetchProgress, FetcherCommand, FetcherContext, FetcherId, FetcherKind, PartitionTransfer,
    },
    follower::{FetchPosition, FollowerSession, PartitionRequest, SessionRequest},
    full_disk::FullDiskBackoff,
    move_budget::MoveProgress,
    requests::{caller, fetch_request, forgotten_topics},
    response::{FetchError, PartitionResponse, write_purpose},
    start_offsets::StartOffsetWriter,
};
use crate::partition::{Error as PartitionError, Partition, group_commit::flush_together};

/// The newest version of Fetch that a fetcher sends.
const FETCH_VERSION_MAX: i16 = 18;
/// The first version of Fetch that has the follower's id and broker epoch in the field `replica_state`.
const REPLICA_STATE_VERSION: i16 = 15;
/// The first version of Fetch that identifies topics by id.
const TOPIC_IDS_VERSION: i16 = 13;

/// The number of consecutive errors of a partition at which a warning is logged. By then it has failed for more than half a second.
const WARN_AFTER_ERRORS: u32 = 6;
/// The same threshold for refusals by the leader ([`FetchError::Later`]). It is higher because refusals are retried sooner.
const WARN_AFTER_REFUSALS: u32 = 10;

/// The backoff after a request has failed. Each consecutive failure doubles it.
const RETRY_BACKOFF_MIN: Duration = Duration::from_millis(20);

/// The `max_wait_ms` of a side fetch. A partition that is added during a side fetch waits at most this long.
const SIDE_FETCH_WAIT_MS: i32 = 10;

/// The `max_wait_ms` of a Fetch while start offsets are being checkpointed. It is short because DeleteRecords waits for the next Fetch,
/// which reports them.
const CHECKPOINT_WAIT_MS: i32 = 10;

/// The delay, in ms, before the first Fetch of a replica outside the ISR whose disk is full. Without it, a broker that has just given up
/// its leadership because of that disk would rejoin the ISR at once. The next write would not fit, and would wait for this replica for
/// `replica.lag.time.max.ms`.
const FULL_DISK_DELAY_MS: i64 = 3000;

/// The interval, in ms, between checks whether a replica that the balancer moves to this broker has been flushed.
const FLUSH_CHECK_MS: i64 = 5;

/// The interval, in ms, between checks whether a partition in [`Fetcher::awaiting_copy`] still has to wait.
const COPY_CHECK_MS: i64 = 100;

/// Runs a fetcher until the channel `commands` is closed. `fetch_count` counts the responses of its session.
pub(super) async fn run(
    context: Arc<FetcherContext>,
    id: FetcherId,
    transfer: PartitionTransfer,
    fetch_count: Arc<AtomicU64>,
    mut commands: UnboundedReceiver<FetcherCommand>,
) {
    let FetcherId { broker, kind, .. } = id;
    let mut fetcher = Fetcher {
        caller: caller(&context.settings, id),
        cache_releaser: CacheReleaser::new(context.settings.cached_bytes),
        context,
        broker,
        kind,
        transfer,
        session: FollowerSession::default(),
        partitions: HashMap::new(),
        moves: HashMap::new(),
        awaiting_flush: HashMap::new(),
        awaiting_copy: BTreeSet::new(),
        pending_transfers: Vec::new(),
        resumed_at: 0,
        start_offsets: StartOffsetWriter::default(),
        full_disk: FullDiskBackoff::default(),
        connection: None,
        side_connection: None,
        failures: 0,
    };
    while !commands.is_closed() {
        while let Ok(command) = commands.try_recv() {
            fetcher.handle_command(command);
        }
        fetcher.transfer_pending();
        fetcher.resume_due();
        if !fetcher.session.is_fetching() {
            if fetcher.session.is_empty() {
                fetcher.disconnect();
                fetcher.failures = 0;
            }
            tokio::select! {
                command = commands.recv() => match command {
                    Some(command) => fetcher.handle_command(command),
                    None => return,
                },
                () = fetcher.sleep_until_due() => (),
            }
            continue;
        }
        let err = match fetcher.fetch(&mut commands).await {
            Ok(()) => {
                fetch_count.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            Err(FetchAbort::Stopped) => return,
            Err(FetchAbort::Failed(err)) => err,
        };
        fetcher.disconnect();
        if fetcher.failures == 0 {
            fetcher.context.record_lost_connection(broker);
            warn!(broker, err = %with_cause(&err), "cannot fetch from the leader of partitions: trying again");
        }
        let max = fetcher.context.settings.backoff_max.max(RETRY_BACKOFF_MIN);
        let backoff = tokio::time::sleep(backoff::delay(RETRY_BACKOFF_MIN, max, fetcher.failures));
        fetcher.failures += 1;
        tokio::pin!(backoff);
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    // The broker has just been elected leader of a partition, so it is alive and the backoff can end.
                    Some(command @ FetcherCommand::Follow(..)) => {
                        fetcher.handle_command(command);
                        break;
                    }
                    Some(command) => fetcher.handle_command(command),
                    None => return,
                },
                () = &mut backoff => break,
            }
        }
    }
}

/// The reason why a Fetch got no usable response.
enum FetchAbort {
    Failed(RequestError),
    /// This broker is shutting down.
    Stopped,
}

#[derive(Debug, thiserror::Error)]
enum RequestError {
    #[error("the broker has no address on the inter-broker listener")]
    NoAddress,
    #[error(transparent)]
    Peer(#[from] peer::Error),
    /// The leader is too old. The number is its newest version of Fetch.
    #[error("the broker's newest Fetch is version {0}, but version {TOPIC_IDS_VERSION} is needed")]
    TooOld(i16),
    #[error("the broker responds with {0:?}")]
    Refused(ErrorCode),
}

fn with_cause(failure: &RequestError) -> String {
    std::error::Error::source(failure)
        .map_or_else(|| failure.to_string(), |cause| format!("{failure}: {cause}"))
}

struct Fetcher {
    context: Arc<FetcherContext>,
    caller: Caller,
    /// The id of the broker that this fetcher fetches from.
    broker: i32,
    kind: FetcherKind,
    transfer: PartitionTransfer,
    cache_releaser: CacheReleaser,
    session: FollowerSession,
    partitions: HashMap<PartitionKey, FetchedPartition>,
    /// The partitions that the balancer is moving to this broker.
    moves: HashMap<PartitionKey, MoveProgress>,
    /// The moved partitions that are paused until their logs are flushed, each with the offset that the flush must reach.
    awaiting_flush: HashMap<PartitionKey, i64>,
    /// The partitions that have missed a purge: the leader's log cleaner has removed tombstones or transaction markers that they had not
    /// fetched yet. They are paused until their logs have been copied from the leader again.
    awaiting_copy: BTreeSet<PartitionKey>,
    /// The paused partitions that go to the [`FetcherKind::Backlog`] fetcher as soon as no request is in flight.
    pending_transfers: Vec<(PartitionKey, Arc<FetchProgress>)>,
    /// The time, in ms, of the last [`Self::resume_due`]. The next request uses it as `now`. With a later time, the session could resume a
    /// partition that still waits for a flush or a copy, before `resume_due` has extended its pause.
    resumed_at: i64,
    start_offsets: StartOffsetWriter,
    full_disk: FullDiskBackoff,
    /// The session's connection. It is `None` before the first request and after a failure.
    connection: Option<Peer>,
    /// The connection for side fetches.
    side_connection: Option<Peer>,
    /// The number of consecutive failed requests. It is zero while the leader responds.
    failures: usize,
}

/// A partition that is assigned to this fetcher.
#[derive(Clone)]
struct FetchedPartition {
    partition: Arc<Partition>,
    progress: Arc<FetchProgress>,
}

/// The facts about one partition of a Fetch response that are needed after its records have been appended.
struct ReceivedPartition {
    key: PartitionKey,
    partition: Arc<Partition>,
    progress: Arc<FetchProgress>,
    from_offset: i64,
    /// The size of the records in the response.
    size_bytes: usize,
    high_watermark: i64,
    /// The time, in ms, until which the replication quota delays the partition's next Fetch.
    throttled_until: Option<i64>,
    is_from_session: bool,
}

/// A Fetch without a session that is in flight on the second connection.
struct SideFetch {
    response: PendingResponse,
    /// The partitions of the request, sorted by key.
    requests: Vec<(PartitionKey, PartitionRequest)>,
}

type PendingResponse =
    Pin<Box<dyn Future<Output = Result<(Peer, FetchResponse), RequestError>> + Send>>;

impl Fetcher {
    fn handle_command(&mut self, command: FetcherCommand) {
        match command {
            FetcherCommand::Follow(partition, leader_epoch, progress) => {
                let name = partition.name();
                let key = (name.topic_id, name.index);
                self.session.follow(key, leader_epoch, partition.position());
                self.full_disk.remove(key);
                self.moves.remove(&key);
                let now = self.context.now();
                if self.context.move_rate(&partition).is_some() {
                    self.moves.insert(key, MoveProgress::default());
                    // Without this check, many small partitions would escape the rate limit, since each needs only one Fetch.
                    if let Some(due) = self.context.move_budget.lock().throttled_until(now) {
                        self.session.pause_until(key, due);
                    }
                    self.pause_until_flushed(key, &partition);
                }
                if !partition.is_in_isr() && !has_room(&partition, 0) {
                    self.session.pause_until(key, now + FULL_DISK_DELAY_MS);
                }
                self.pause_until_copied(key, &partition);
                self.partitions.insert(key, FetchedPartition { partition, progress });
            }
            FetcherCommand::Leave(key) => self.leave(key),
        }
    }

    fn leave(&mut self, key: PartitionKey) {
        self.session.leave(key);
        self.full_disk.remove(key);
        self.moves.remove(&key);
        self.awaiting_flush.remove(&key);
        self.awaiting_copy.remove(&key);
        self.partitions.remove(&key);
    }

    /// Resumes the partitions whose pause has ended, or whose disk has room again.
    fn resume_due(&mut self) {
        let now = self.context.now();
        self.resumed_at = now;
        let fits = |key, size| {
            self.partitions.get(&key).is_none_or(|fetched| has_room(&fetched.partition, size))
        };
        for key in self.full_disk.take_fitting(now, fits) {
            self.session.pause_until(key, now);
        }
        self.awaiting_flush.retain(|key, end| {
            let waits = self
                .partitions
                .get(key)
                .is_some_and(|fetched| fetched.partition.log().flushed_offset() < *end);
            if waits {
                self.session.pause_until(*key, now + FLUSH_CHECK_MS);
            }
            waits
        });
        // This method runs after every response, so it checks the partitions in `awaiting_copy` only when some pause has ended.
        if self.session.next_due().is_some_and(|due| due <= now) {
            for key in std::mem::take(&mut self.awaiting_copy) {
                if let Some(FetchedPartition { partition, .. }) = self.partitions.get(&key).cloned()
                {
                    self.pause_until_copied(key, &partition);
                }
            }
        }
        self.session.wake(now);
    }

    fn pause_until_copied(&mut self, key: PartitionKey, partition: &Partition) {
        if partition.missed_purge().is_some() {
            self.awaiting_copy.insert(key);
            self.session.pause_until(key, self.context.now() + COPY_CHECK_MS);
        }
    }

    /// Closes both connections. The next request begins a new session.
    fn disconnect(&mut self) {
        self.connection = None;
        self.side_connection = None;
        self.session.reset();
    }

    /// Returns a future that completes when a paused partition is next due. It never completes if none is paused.
    fn sleep_until_due(&self) -> impl Future<Output = ()> + use<> {
        let due_ms = self.session.next_due().into_iter().chain(self.full_disk.next_check()).min();
        let due = due_ms.map(|due_ms| self.context.instant(due_ms));
        async move {
            match due {
                Some(due) => tokio::time::sleep_until(due.into()).await,
                None => std::future::pending().await,
            }
        }
    }

    /// Sends the session's next request and applies the response. Until that arrives, it handles commands and makes side fetches.
    async fn fetch(
        &mut self,
        commands: &mut UnboundedReceiver<FetcherCommand>,
    ) -> Result<(), FetchAbort> {
        for key in self.start_offsets.poll() {
            if let Some(fetched) = self.partitions.get(&key) {
                let partition = Arc::clone(&fetched.partition);
                self.update_position(key, &partition, partition.position());
            }
        }
        let SessionRequest { session_id, session_epoch, wanted: listed, forgotten } =
            self.session.next_request(self.resumed_at);
        let mut request = fetch_request(&self.context.settings, listed)
            .with_session_id(session_id)
            .with_session_epoch(session_epoch)
            .with_forgotten_topics_data(forgotten_topics(forgotten));
        if self.start_offsets.is_writing() {
            request.max_wait_ms = request.max_wait_ms.min(CHECKPOINT_WAIT_MS);
        }
        let connection = self.connection.take();
        let call = self.call(connection, request);
        tokio::pin!(call);
        let mut side_fetch: Option<SideFetch> = None;
        let mut may_side_fetch = true;
        let (mut peer, response) = loop {
            // No partition is left, so the connections are closed. The leader's machine may have vanished, and a later fetch must not wait
            // on a dead connection when that broker leads again.
            if self.session.is_empty() {
                self.disconnect();
                return Ok(());
            }
            if side_fetch.is_none() && may_side_fetch {
                side_fetch = self.start_side_fetch();
            }
            let side_response = async {
                match &mut side_fetch {
                    Some(side_fetch) => side_fetch.response.as_mut().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                result = &mut call => break result.map_err(FetchAbort::Failed)?,
                command = commands.recv() => match command {
                    Some(command) => self.handle_command(command),
                    None => return Err(FetchAbort::Stopped),
                },
                result = side_response => {
                    let requests = side_fetch.take().map(|fetch| fetch.requests).unwrap_or_default();
                    match result {
                        Ok((mut peer, response)) => {
                            self.apply_response(&mut peer, response, Some(&requests)).await;
                            self.side_connection = Some(peer);
                        }
                        // The session's own request will fail too, and its error is logged.
                        Err(_) => may_side_fetch = false,
                    }
                }
                () = self.sleep_until_due() => self.resume_due(),
            }
        };
        match ErrorCode::try_from_code(response.error_code) {
            None => self.session.on_response(response.session_id),
            // The next request begins a new session, and lists all partitions.
            Some(ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch) => {
                self.session.reset();
            }
            Some(code) => return Err(FetchAbort::Failed(RequestError::Refused(code))),
        }
        if self.failures != 0 {
            self.failures = 0;
            self.context.clear_lost_connection(self.broker);
            info!(broker = self.broker, "fetching from the leader again");
        }
        self.apply_response(&mut peer, response, None).await;
        self.connection = Some(peer);
        Ok(())
    }

    /// Starts a side fetch of the partitions that have changed since the session's last request, if there are any.
    fn start_side_fetch(&mut self) -> Option<SideFetch> {
        let changed = self.session.changed();
        if changed.is_empty() {
            return None;
        }
        let request = fetch_request(&self.context.settings, changed.clone())
            .with_max_wait_ms(SIDE_FETCH_WAIT_MS);
        let connection = self.side_connection.take();
        Some(SideFetch { response: Box::pin(self.call(connection, request)), requests: changed })
    }

    /// Sends a Fetch over `connection`, or over a new one. The future returns the connection together with the response.
    fn call(
        &self,
        connection: Option<Peer>,
        request: FetchRequest,
    ) -> impl Future<Output = Result<(Peer, FetchResponse), RequestError>> + Send + use<> {
        let context = Arc::clone(&self.context);
        let broker = self.broker;
        let caller = self.caller.clone();
        async move {
            let settings = &context.settings;
            // The old connection is used only if it is still open, because the leader closes one that has been idle for long.
            let mut peer = match connection.and_then(Peer::if_open) {
                Some(peer) => peer,
                None => {
                    let address = (settings.address_of)(broker).ok_or(RequestError::NoAddress)?;
                    Peer::connect(&address, &caller, settings.socket_timeout).await?
                }
            };
            let replica = BrokerId(settings.node_id);
            let version = peer.version::<FetchRequest>(FETCH_VERSION_MAX)?;
            let request = match version {
                ..TOPIC_IDS_VERSION => return Err(RequestError::TooOld(version)),
                TOPIC_IDS_VERSION..REPLICA_STATE_VERSION => request.with_replica_id(replica),
                _ => request.with_replica_state(
                    ReplicaState::default()
                        .with_replica_id(replica)
                        .with_replica_epoch(settings.broker_epoch.load(Ordering::Relaxed)),
                ),
            };
            let timeout = settings.wait_max + settings.socket_timeout;
            let response = peer.call(version, &request, timeout).await?;
            Ok((peer, response))
        }
    }

    /// Applies a response to the logs. `side_requests` is `None` for a response of the session. For a side fetch it has the partitions of
    /// the request, sorted by key.
    async fn apply_response(
        &mut self,
        peer: &mut Peer,
        response: FetchResponse,
        side_requests: Option<&[(PartitionKey, PartitionRequest)]>,
    ) {
        let now = self.context.settings.now;
        let mut unflushed = Vec::new();
        for topic in response.responses {
            for data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let request = match side_requests {
                    None => self.session.last_request(key),
                    Some(requests) => requests
                        .binary_search_by_key(&key, |(key, _)| *key)
                        .ok()
                        .map(|at| requests[at].1)
                        .filter(|request| self.session.is_current_request(key, *request)),
                };
                let Some(request) = request else { continue };
                let Some(FetchedPartition { partition, progress }) =
                    self.partitions.get(&key).cloned()
                else {
                    continue;
                };
                let size = data.records.as_ref().map_or(0, Bytes::len);
                let received = ReceivedPartition {
                    key,
                    from_offset: request.position.offset,
                    size_bytes: size,
                    high_watermark: data.high_watermark,
                    throttled_until: self.context.record_received(partition.name(), size),
                    is_from_session: side_requests.is_none(),
                    partition,
                    progress,
                };
                self.full_disk.remove(key);
                let parsed = PartitionResponse::read(data, &received.partition, &request);
                if self.needs_backlog_fetcher(&received.partition, request, &parsed) {
                    self.session.pause_until_new_epoch(key);
                    self.pending_transfers.push((key, received.progress));
                    continue;
                }
                let outcome =
                    self.apply_partition(peer, &received.partition, request, parsed).await;
                let reached = match &outcome {
                    Ok(position) => Some(*position),
                    Err(error) => error.is_no_room().then(|| received.partition.position()),
                };
                // A response without records may need a flush too, because the partition's previous fetcher may have appended to the log.
                let has_grown =
                    |position: &FetchPosition| 0 < size || received.from_offset < position.offset;
                match reached
                    .filter(|position| has_grown(position) && received.partition.is_flush_due(now))
                {
                    Some(position) => unflushed.push((received, position, outcome)),
                    None => self.schedule_next_fetch(received, outcome),
                }
            }
        }
        // The leader takes the offsets in the next Fetch as acknowledgements, so the records must be on disk by then.
        for (_, flushed) in flush_together(
            unflushed
                .iter()
                .map(|(received, position, _)| (Arc::clone(&received.partition), position.offset)),
        ) {
            let _ = flushed.await;
        }
        for (received, position, outcome) in unflushed {
            // The flush has finished, so this call only reports whether it failed.
            let flushed = received.partition.flush_fetched(position, now()).await;
            self.schedule_next_fetch(received, flushed.map_err(FetchError::from).and(outcome));
        }
    }

    /// Records the partition's new position, and schedules a checkpoint if its log start offset is not on disk yet.
    fn update_position(
        &mut self,
        key: PartitionKey,
        partition: &Arc<Partition>,
        position: FetchPosition,
    ) {
        self.session.update_position(key, position);
        if position.log_start_offset < partition.location().log.start_offset() {
            self.start_offsets.add(key, partition);
        }
    }

    /// Transfers the partition to a fetcher of another kind if its state calls for that. No request of the session may be in flight.
    ///
    /// A replica that has caught up stays with the backlog fetcher until it is in the ISR, so that it does not go back and forth under
    /// load.
    fn transfer_if_needed(
        &mut self,
        key: PartitionKey,
        partition: &Partition,
        progress: &Arc<FetchProgress>,
        lag: i64,
    ) {
        let kind = if partition.is_in_isr() {
            FetcherKind::for_isr_member(partition)
        } else if 0 < lag {
            FetcherKind::Backlog
        } else {
            self.kind
        };
        if kind != self.kind && self.transfer.assign_to(&self.context, key, progress, kind) {
            self.leave(key);
        }
    }

    /// Transfers the partitions in `pending_transfers` to the backlog fetcher. A backlog fetcher also passes on the replicas that have
    /// joined the ISR, since an idle one gets no response that would transfer it. No request of the session may be in flight.
    fn transfer_pending(&mut self) {
        for (key, progress) in std::mem::take(&mut self.pending_transfers) {
            if self.transfer.assign_to(&self.context, key, &progress, FetcherKind::Backlog) {
                self.leave(key);
            }
        }
        if self.kind == FetcherKind::Backlog {
            // An idle replica that has joined the ISR must leave this fetcher, or its next write would wait behind the whole backlog.
            let in_sync: Vec<_> = self
                .partitions
                .iter()
                .filter(|(_, fetched)| fetched.partition.is_in_isr())
                .map(|(key, fetched)| (*key, fetched.clone()))
                .collect();
            for (key, FetchedPartition { partition, progress }) in in_sync {
                self.transfer_if_needed(key, &partition, &progress, 0);
            }
        }
    }

    /// Pauses a partition after an error, and logs the error if it matters.
    fn handle_error(
        &mut self,
        key: PartitionKey,
        partition: &Partition,
        progress: &FetchProgress,
        error: FetchError,
    ) {
        let name = partition.name();
        let broker = self.broker;
        let backoff_max_ms = clock::millis(self.context.settings.backoff_max);
        let error_count =
            error.pause_partition(&mut self.session, key, backoff_max_ms, self.context.now());
        match error {
            // Only a long series of refusals is logged, because most refusals end when both brokers know the new leader.
            FetchError::Later(retry_reason) => {
                if error_count == WARN_AFTER_REFUSALS {
                    warn!(partition = %name, broker, why = retry_reason, "the leader refuses to serve the partition to this follower: trying again");
                }
            }
            FetchError::OutOfRange => {
                if error_count == WARN_AFTER_ERRORS {
                    warn!(partition = %name, broker, "the leader refuses an offset that is within the range it reports: trying again");
                }
            }
            // The task that restores the replica from remote storage logs its own errors.
            FetchError::MovedToTier => (),
            FetchError::Unusable(why) => {
                if error_count == 1 {
                    warn!(partition = %name, broker, why, "the leader's response cannot be used: fetching the records again");
                }
            }
            // There is a new leader epoch. The next command for the partition goes to this fetcher or to another one.
            FetchError::Here(PartitionError::FencedLeaderEpoch) => {
                self.partitions.remove(&key);
            }
            // The partition is followed again when its log directory stops hanging.
            FetchError::Here(local_error) if local_error.is_hung() => (),
            FetchError::Here(local_error) => {
                error!(partition = %name, broker, err = %local_error, "cannot replicate the partition: it does not follow its leader until there is a new leader epoch");
                progress.mark_failed();
            }
            // This is no warning, because in every move and restart some followers learn of the new epoch later than their leader. An alert
            // fires if the partition stays failed.
            FetchError::Fenced => {
                info!(partition = %name, broker, "the leader is in a newer epoch: the partition is not fetched until this broker knows that epoch");
                progress.mark_failed();
            }
        }
    }
}

fn has_room(partition: &Partition, size: usize) -> bool {
    let location = partition.location();
    let purpose = match location.log.class() {
        LogClass::Records => write_purpose(partition),
        LogClass::Internal | LogClass::Metadata => WritePurpose::Internal,
    };
    location.directory.fits(purpose, size as u64)
}
