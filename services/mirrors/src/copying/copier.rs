//! The task that copies the partitions of one mirror that this broker leads.
//!
//! ```text
//!           open the log            find the source's leader
//!  Waiting --------------> Unrouted ------------------------> Fetching
//!     ^                                                          |
//!     +---------------- any error, or a new leader --------------+
//! ```
//!
//! Every way back leads through a new cursor, so the last batch is compared after each. Requests run in tasks of their own, and the
//! copier applies their responses one after the other. No partition therefore has two writers.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use client::{BrokerDialer, LeaderMap};
use cluster::{
    PartitionKey,
    mirrors::{CopyMark, Mirror},
};
use controller::decisions::mirrors::MirrorChange;
use host::{Host, process::log_throttle::LogThrottle};
use kafka_protocol::messages::fetch_response::PartitionData;
use network::{backoff, clock, peer::Peer, task};
use protocol::memory;
use tokio::{sync::watch, task::JoinSet, time::sleep};
use tracing::warn;
use uuid::Uuid;

use super::{
    CopyTargets,
    cursor::{CopyCursor, CopySetback},
    fetcher::{PartitionReply, SourceFetcher, SourceResponse},
    locator::{LeaderLocator, SourceRoute},
    settings_check::{expire_soon, update_settings},
    target::{AppliedResponse, CopyTarget},
    uncommitted::UncommittedAppends,
};

/// With two connections to a broker, one response travels while the other is appended, and TCP has two windows for a long link.
const CONNECTIONS_PER_BROKER: i32 = 2;

/// The bytes of records in all responses that a mirror has in flight, and the range for one connection's share. A response takes a round
/// trip, so at 60 ms it needs several megabytes to fill the link. A fetcher requests less than its share if the link or the source is slow.
const RESPONSES_SIZE_MAX: usize = 96 << 20;
const RESPONSE_SIZE_MIN: usize = 64 << 10;
const RESPONSE_SIZE_MAX: usize = 16 << 20;

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// An error is logged when it has occurred this often in a row. That takes longer than an election at the source.
const WARN_AFTER_FAILURES: usize = 6;

/// The interval between lookups of all leaders. A leader that was replaced may be frozen, or may go on responding without records.
const REFRESH_INTERVAL_MS: i64 = 5000;

/// The interval at which the idle partitions record that they are still up to date.
const SWEEP_INTERVAL_MS: i64 = 1000;

/// The most partitions that are opened or marked at a time.
const PARTITIONS_AT_A_TIME: usize = 128;

/// The length at which an error is cut. The source chooses the words of some errors, and each partition reports them.
const ERROR_CHARS_MAX: usize = 500;

/// The address of a source's broker, and the number of the connection.
type FetcherId = (Arc<str>, i32);

/// The state of all partitions that this broker copies for one mirror.
pub(super) struct MirrorCopier {
    host: Arc<Host>,
    mirror: String,
    partitions: BTreeMap<PartitionKey, CopiedPartition>,
    /// The partitions in [`CopyState::Waiting`], by the end of their backoff.
    waiting: BTreeSet<(i64, PartitionKey)>,
    /// The partitions in [`CopyState::Unrouted`] that wait for the next lookup, and those that wait for the one in flight. An older
    /// response could still show a topic that has been created again.
    unrouted: BTreeSet<PartitionKey>,
    routing: BTreeSet<PartitionKey>,
    /// The locator is `None` during a lookup, because the lookup's task owns it.
    locator: Option<Box<LeaderLocator>>,
    /// The dialer is known from the first lookup on, and so before there is a fetcher.
    dialer: Option<Arc<BrokerDialer>>,
    /// The number of lookups that have failed in a row.
    lookup_failures: usize,
    /// The earliest time for the next lookup.
    lookup_due_ms: i64,
    /// The time at which the leaders of all partitions are looked up again.
    refresh_due_ms: i64,
    /// Each fetcher, with the time at which its next [sweep](Self::sweep) is due.
    fetchers: BTreeMap<FetcherId, (SourceFetcher, i64)>,
    /// The marks that have not yet been sent to the controller. A mark that gets lost is found again after the partition's backoff.
    marks: BTreeMap<PartitionKey, MirrorChange>,
    /// Whether marks are on their way to the controller.
    is_marking: bool,
    uncommitted: UncommittedAppends,
    calls: JoinSet<CallOutcome>,
    log_throttle: LogThrottle,
}

struct CopiedPartition {
    target: Arc<CopyTarget>,
    state: CopyState,
    /// The cursor that is in use, or else the last one that was.
    cursor: Option<CopyCursor>,
    /// The number of errors since the partition last appended or was up to date.
    failures: usize,
}

enum CopyState {
    /// The partition waits for the end of its backoff. With `is_open`, only the lookup has failed, so the cursor is still unused.
    Waiting { until_ms: i64, is_open: bool },
    /// The partition has a new cursor, and waits for a lookup of its leader at the source.
    Unrouted,
    /// The partition is in the session of a fetcher, whose broker leads it in `source_epoch`.
    Fetching { fetcher: FetcherId, source_epoch: i32 },
}

/// The result of one of the tasks in which the copier's requests run.
enum CallOutcome {
    Located(Box<LeaderLocator>, Result<LeaderMap, String>),
    Responded(Box<SourceExchange>),
    /// The topics of a response have got the source's settings, so its records may be appended.
    SettingsChecked(Box<SourceExchange>),
    Marked,
}

/// A fetcher's request to the source that has ended.
struct SourceExchange {
    fetcher: FetcherId,
    sent_at_ms: i64,
    /// The connection and the response, or the reason why the connection is lost.
    outcome: Result<(Peer, SourceResponse), String>,
}

impl MirrorCopier {
    pub(super) fn new(host: &Arc<Host>, mirror: &Mirror) -> Self {
        Self {
            host: Arc::clone(host),
            mirror: mirror.name.clone(),
            partitions: BTreeMap::new(),
            waiting: BTreeSet::new(),
            unrouted: BTreeSet::new(),
            routing: BTreeSet::new(),
            locator: Some(Box::new(LeaderLocator::new(host, mirror.connection.clone()))),
            dialer: None,
            lookup_failures: 0,
            lookup_due_ms: 0,
            refresh_due_ms: 0,
            fetchers: BTreeMap::new(),
            marks: BTreeMap::new(),
            is_marking: false,
            uncommitted: UncommittedAppends::default(),
            calls: JoinSet::new(),
            log_throttle: LogThrottle::default(),
        }
    }

    /// Runs until the sender of `targets` is dropped.
    pub(super) async fn run(mut self, mut targets: watch::Receiver<CopyTargets>) {
        loop {
            self.open_due().await;
            self.uncommitted.wait_for_room().await;
            let now = clock::steady_now();
            self.send_fetches(now);
            self.send_lookup(now);
            self.send_marks();
            let pause_ms = self.next_due_ms().map_or(REFRESH_INTERVAL_MS, |due| due - now);
            tokio::select! {
                biased;
                changed = targets.changed() => match changed {
                    Ok(()) => self.adopt(&targets.borrow_and_update()),
                    Err(_) => return,
                },
                Some(Ok(event)) = self.calls.join_next() => match event {
                    CallOutcome::Located(locator, leaders) => self.route(locator, leaders),
                    CallOutcome::Responded(exchange) => match self.topics_to_check(&exchange) {
                        topics if topics.is_empty() => self.receive(*exchange).await,
                        topics => self.check_settings(exchange, topics),
                    },
                    CallOutcome::SettingsChecked(exchange) => self.receive(*exchange).await,
                    CallOutcome::Marked => self.is_marking = false,
                },
                () = sleep(Duration::from_millis(pause_ms.try_into().unwrap_or(0))) => (),
            }
        }
    }

    /// Takes a new set of partitions. A partition keeps its state while its status is the same, which is for one leader epoch here.
    fn adopt(&mut self, targets: &CopyTargets) {
        let stays = |key: &PartitionKey, partition: &CopiedPartition| {
            targets.get(key).is_some_and(|it| Arc::ptr_eq(&it.status, &partition.target.status))
        };
        let gone = self.partitions.iter().filter(|(key, it)| !stays(key, it));
        for key in Vec::from_iter(gone.map(|(key, _)| *key)) {
            self.enter(key, CopyState::Unrouted);
            self.unrouted.remove(&key);
            self.partitions.remove(&key);
        }
        for (&key, target) in targets {
            let target = Arc::clone(target);
            if let Some(partition) = self.partitions.get_mut(&key) {
                partition.target = target;
            } else {
                let state = CopyState::Unrouted;
                self.partitions
                    .insert(key, CopiedPartition { target, state, cursor: None, failures: 0 });
                self.begin_again(key);
            }
        }
    }

    fn next_due_ms(&self) -> Option<i64> {
        let fetches = self.fetchers.values().filter_map(|(it, _)| it.due_ms());
        fetches
            .chain(self.waiting.first().map(|(until_ms, _)| *until_ms))
            .chain(self.next_lookup_ms())
            .min()
    }

    fn spawn(&mut self, call: impl Future<Output = CallOutcome> + Send + 'static) {
        let call: Pin<Box<dyn Future<Output = CallOutcome> + Send>> = Box::pin(call);
        self.calls.spawn(call);
    }
}

/// The states of a partition.
impl MirrorCopier {
    /// Takes a partition out of its state, and files it under the new one. The caller adds it to a fetcher.
    fn enter(&mut self, key: PartitionKey, state: CopyState) {
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        match std::mem::replace(&mut partition.state, state) {
            CopyState::Waiting { until_ms, .. } => _ = self.waiting.remove(&(until_ms, key)),
            CopyState::Unrouted => _ = self.unrouted.remove(&key) || self.routing.remove(&key),
            CopyState::Fetching { fetcher, .. } => {
                if let Some((fetcher, _)) = self.fetchers.get_mut(&fetcher) {
                    fetcher.remove(key);
                }
            }
        }
        match partition.state {
            CopyState::Waiting { until_ms, .. } => _ = self.waiting.insert((until_ms, key)),
            CopyState::Unrouted => _ = self.unrouted.insert(key),
            CopyState::Fetching { .. } => (),
        }
        let mut status = partition.target.status();
        (status.compared_epoch, status.source_high_watermark) = (None, None);
    }

    fn begin_again(&mut self, key: PartitionKey) {
        self.enter(key, CopyState::Waiting { until_ms: 0, is_open: false });
    }

    /// Shows why a partition has stopped, and lets it begin again after a backoff.
    fn set_back(&mut self, key: PartitionKey, setback: CopySetback) {
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        let (topic, index) = (&partition.target.topic, partition.target.index);
        let (why, is_notable) = match &setback {
            CopySetback::Retry(why) => (why.as_str(), WARN_AFTER_FAILURES <= partition.failures),
            CopySetback::ShortGap { .. } => (
                "the source has purged an open transaction. The copy deletes its older records too when the mirror's other \
                 partitions have caught up, and then goes on",
                WARN_AFTER_FAILURES <= partition.failures,
            ),
            CopySetback::Mark(CopyMark::Failed(why)) => (why.as_str(), true),
            CopySetback::Mark(CopyMark::Incomplete) => (
                "the source has compacted records since the copy fell behind by more than delete.retention.ms, so tombstones may be \
                 missing. The copy goes on when it is marked as incomplete",
                true,
            ),
        };
        let why = shortened(why);
        if is_notable && self.log_throttle.should_log(&why) {
            warn!(
                mirror = self.mirror,
                topic = topic.name,
                index,
                "a partition is not being copied: {why}"
            );
        }
        partition.target.status().error = Some(why);
        partition.target.status().awaited_start_offset = match setback {
            CopySetback::ShortGap { end_offset } => Some(end_offset),
            _ => None,
        };
        if let CopySetback::Mark(mark) = setback {
            let (topic_id, leader_epoch) = (topic.topic_id, partition.target.leader_epoch);
            self.marks.insert(key, MirrorChange::Mark { topic_id, index, leader_epoch, mark });
        }
        let until_ms = clock::steady_now() + backoff_ms(partition.failures);
        partition.failures = partition.failures.saturating_add(1);
        let is_open = matches!(partition.state, CopyState::Unrouted);
        self.enter(key, CopyState::Waiting { until_ms, is_open });
    }

    /// Opens the partitions whose backoff has ended.
    async fn open_due(&mut self) {
        let due = self.waiting.range(..(clock::steady_now() + 1, PartitionKey::default()));
        let mut jobs = Vec::new();
        for key in Vec::from_iter(due.take(PARTITIONS_AT_A_TIME).map(|(_, key)| *key)) {
            match self.partitions.get(&key) {
                Some(CopiedPartition {
                    state: CopyState::Waiting { is_open: false, .. },
                    target,
                    cursor,
                    ..
                }) => {
                    jobs.push((key, Arc::clone(target), *cursor));
                }
                _ => self.enter(key, CopyState::Unrouted),
            }
        }
        for (key, opened) in
            self.on_disk(jobs, |host, target, previous| target.open(host, previous)).await
        {
            match (opened, self.partitions.get_mut(&key)) {
                (Ok(cursor), Some(partition)) => {
                    partition.cursor = Some(cursor);
                    self.enter(key, CopyState::Unrouted);
                }
                (Ok(_), None) => (),
                (Err(setback), _) => self.set_back(key, setback),
            }
        }
    }

    /// Does `work` for each partition on one blocking thread. If a log directory hangs, all of them fail, and the thread is left behind.
    fn on_disk<I: Send + 'static, T: Send + 'static>(
        &self,
        jobs: Vec<(PartitionKey, Arc<CopyTarget>, I)>,
        work: fn(&Host, &CopyTarget, I) -> Result<T, CopySetback>,
    ) -> impl Future<Output = Vec<(PartitionKey, Result<T, CopySetback>)>> + Send + use<I, T> {
        let host = Arc::clone(&self.host);
        async move {
            if jobs.is_empty() {
                return Vec::new();
            }
            let targets =
                Vec::from_iter(jobs.iter().map(|(key, target, _)| (*key, Arc::clone(target))));
            let working = task::spawn_blocking({
                let host = Arc::clone(&host);
                move || {
                    Vec::from_iter(
                        jobs.into_iter()
                            .map(|(key, target, input)| (key, work(&host, &target, input))),
                    )
                }
            });
            let hang = async {
                let is_suspended =
                    |target: &CopyTarget| target.partition(&host).is_ok_and(|it| it.is_suspended());
                sleep(Duration::from_secs(1)).await;
                while !targets.iter().any(|(_, target)| is_suspended(target)) {
                    sleep(Duration::from_secs(1)).await;
                }
            };
            let why = tokio::select! {
                biased;
                done = working => match done {
                    Ok(done) => return done,
                    Err(err) => err.to_string(),
                },
                () = hang => "a log directory of the copy's leader hangs".to_owned(),
            };
            targets.iter().map(|(key, _)| (*key, Err(CopySetback::Retry(why.clone())))).collect()
        }
    }

    fn send_marks(&mut self) {
        if self.is_marking || self.marks.is_empty() {
            return;
        }
        self.is_marking = true;
        let marks = Vec::from_iter(
            std::iter::from_fn(|| self.marks.pop_first()).take(PARTITIONS_AT_A_TIME),
        );
        let host = Arc::clone(&self.host);
        self.spawn(async move {
            for (_, mark) in marks {
                let _ = host.link().change_mirror(mark).await;
            }
            CallOutcome::Marked
        });
    }
}

/// The leaders at the source.
impl MirrorCopier {
    fn next_lookup_ms(&self) -> Option<i64> {
        let wanted_ms = if self.unrouted.is_empty() { self.refresh_due_ms } else { 0 };
        self.locator.is_some().then_some(self.lookup_due_ms.max(wanted_ms))
    }

    fn send_lookup(&mut self, now: i64) {
        let is_due = self.next_lookup_ms().is_some_and(|due| due <= now);
        let Some(mut locator) = self.locator.take_if(|_| is_due) else { return };
        self.routing = std::mem::take(&mut self.unrouted);
        let is_refresh = self.refresh_due_ms <= now;
        if is_refresh {
            self.refresh_due_ms = now + REFRESH_INTERVAL_MS;
        }
        let wanted =
            self.partitions.iter().filter(|(key, _)| is_refresh || self.routing.contains(key));
        let topics = BTreeSet::from_iter(wanted.map(|(_, it)| it.target.topic.name.clone()));
        self.spawn(async move {
            let leaders = locator.locate(&topics).await;
            CallOutcome::Located(locator, leaders)
        });
    }

    /// Takes the result of a lookup. It gives the partitions that have waited to their fetchers, and restarts those with a new leader.
    fn route(&mut self, locator: Box<LeaderLocator>, leaders: Result<LeaderMap, String>) {
        self.lookup_failures =
            if leaders.is_ok() { 0 } else { self.lookup_failures.saturating_add(1) };
        let rounds = self.lookup_failures / locator.address_count();
        self.lookup_due_ms = clock::steady_now() + backoff_ms(rounds);
        (self.dialer, self.locator) = (locator.dialer(), Some(locator));
        let leaders = match leaders {
            Ok(leaders) => leaders,
            Err(why) => return self.report_unreachable(&why),
        };
        let replaced = self.partitions.iter().filter(|(_, partition)| {
            let CopyState::Fetching { source_epoch, .. } = partition.state else { return false };
            let route = SourceRoute::of(&leaders, &partition.target.topic, partition.target.index);
            route.is_ok_and(|it| source_epoch < it.leader_epoch)
        });
        for key in Vec::from_iter(replaced.map(|(key, _)| *key)) {
            self.begin_again(key);
        }
        for key in std::mem::take(&mut self.routing) {
            self.begin_fetching(key, &leaders);
        }
    }

    /// Shows why a lookup has failed. The partitions keep waiting for the next one, which has a backoff of its own.
    fn report_unreachable(&mut self, why: &str) {
        let why = shortened(why);
        self.unrouted.append(&mut self.routing);
        for partition in self.unrouted.iter().filter_map(|key| self.partitions.get(key)) {
            partition.target.status().error = Some(Arc::clone(&why));
        }
        if WARN_AFTER_FAILURES <= self.lookup_failures && self.log_throttle.should_log(&why) {
            warn!(mirror = self.mirror, "the source cannot be reached: {why}");
        }
    }

    fn begin_fetching(&mut self, key: PartitionKey, leaders: &LeaderMap) {
        let Some(CopiedPartition { target, cursor: Some(cursor), .. }) = self.partitions.get(&key)
        else {
            return;
        };
        let route = match SourceRoute::of(leaders, &target.topic, target.index) {
            Ok(route) => route,
            Err(why) => return self.set_back(key, CopySetback::Retry(why)),
        };
        let id: FetcherId = (route.address.into(), target.index % CONNECTIONS_PER_BROKER);
        let (fetcher, _) = self.fetchers.entry(id.clone()).or_default();
        fetcher.add(key, &target.topic.name, route.leader_epoch, *cursor);
        self.enter(key, CopyState::Fetching { fetcher: id, source_epoch: route.leader_epoch });
    }
}

/// Fetches and their responses.
impl MirrorCopier {
    fn send_fetches(&mut self, now: i64) {
        let Some(dialer) = self.dialer.clone() else { return };
        let share = memory::scaled(RESPONSES_SIZE_MAX) / self.fetchers.len().max(1);
        let size_max = share.clamp(RESPONSE_SIZE_MIN, RESPONSE_SIZE_MAX);
        for id in Vec::from_iter(self.fetchers.keys().cloned()) {
            let Some((fetcher, _)) = self.fetchers.get_mut(&id) else { continue };
            let is_due = fetcher.due_ms().is_some_and(|due| due <= now);
            if (is_due || fetcher.keys().next().is_none()) && fetcher.has_ended() {
                self.end_fetcher(&id, "the connection to the source's leader has ended");
            } else if is_due {
                let (call, sent_at_ms) = (fetcher.next_call(size_max, now), clock::now());
                let dialer = Arc::clone(&dialer);
                self.spawn(async move {
                    let outcome = call.send(&dialer, &id.0).await;
                    CallOutcome::Responded(Box::new(SourceExchange {
                        fetcher: id,
                        sent_at_ms,
                        outcome,
                    }))
                });
            }
        }
    }

    fn end_fetcher(&mut self, id: &FetcherId, why: &str) {
        let Some((fetcher, _)) = self.fetchers.remove(id) else { return };
        for key in fetcher.keys() {
            self.set_back(key, CopySetback::Retry(why.to_owned()));
        }
    }

    /// Returns the topics whose settings must be [checked](super::settings_check) before the response is applied. Each has the copy's id.
    fn topics_to_check(&self, exchange: &SourceExchange) -> BTreeMap<String, Uuid> {
        let mut topics = BTreeMap::new();
        let (Some((fetcher, _)), Ok((_, response))) =
            (self.fetchers.get(&exchange.fetcher), &exchange.outcome)
        else {
            return topics;
        };
        let now = clock::now();
        for (key, records) in fetcher.preview(response) {
            let Some(CopiedPartition { target, cursor: Some(cursor), .. }) =
                self.partitions.get(&key)
            else {
                continue;
            };
            let partition = target.partition(&self.host);
            if !cursor.is_compared
                || partition.is_ok_and(|it| expire_soon(records, &it.log().settings(), now))
            {
                topics.insert(target.topic.name.clone(), target.topic.topic_id);
            }
        }
        topics
    }

    /// Checks the settings on the connection of the response. The source's leader knows all settings that have governed its records.
    fn check_settings(
        &mut self,
        mut exchange: Box<SourceExchange>,
        topics: BTreeMap<String, Uuid>,
    ) {
        let host = Arc::clone(&self.host);
        let request_timeout = self.dialer.as_ref().map_or(Duration::ZERO, |it| it.request_timeout);
        self.spawn(async move {
            if let Ok((peer, response)) = &mut exchange.outcome {
                let timeout =
                    request_timeout + Duration::from_millis(response.throttle_ms().into());
                if let Err(why) = update_settings(&host, peer, &topics, timeout).await {
                    exchange.outcome = Err(why);
                }
            }
            CallOutcome::SettingsChecked(exchange)
        });
    }

    /// Applies a response to its partitions, or ends the fetcher if its request has failed.
    async fn receive(&mut self, exchange: SourceExchange) {
        let SourceExchange { fetcher: id, sent_at_ms, outcome } = exchange;
        let id = &id;
        let Some((fetcher, _)) = self.fetchers.get_mut(id) else { return };
        let replies = outcome.and_then(|(peer, response)| {
            fetcher.peer = Some(peer);
            fetcher.read(response, clock::steady_now())
        });
        let replies = match replies {
            Ok(replies) => replies,
            Err(why) => return self.end_fetcher(id, &why),
        };
        let mut jobs = Vec::new();
        for (key, reply) in replies {
            let Some(CopiedPartition { target, cursor: Some(cursor), .. }) =
                self.partitions.get_mut(&key)
            else {
                continue;
            };
            match reply {
                PartitionReply::Records(data) => {
                    jobs.push((key, Arc::clone(target), (*cursor, data)))
                }
                PartitionReply::Start(offset) => match cursor.skip_to(offset).map(|()| *cursor) {
                    Ok(cursor) => self.advance(key, cursor),
                    Err(setback) => self.set_back(key, setback),
                },
                PartitionReply::Refused(why) => self.set_back(key, CopySetback::Retry(why)),
            }
        }
        let apply =
            |host: &Host, target: &CopyTarget, (cursor, data): (CopyCursor, Box<PartitionData>)| {
                target.apply(host, cursor, &data, clock::now())
            };
        for (key, applied) in self.on_disk(jobs, apply).await {
            match applied {
                Ok(applied) => self.record(key, applied, sent_at_ms),
                Err(setback) => self.set_back(key, setback),
            }
        }
        self.sweep(id, sent_at_ms);
    }

    /// Gives a partition and its fetcher the cursor for the next request.
    fn advance(&mut self, key: PartitionKey, cursor: CopyCursor) {
        let Some(partition) = self.partitions.get_mut(&key) else { return };
        partition.cursor = Some(cursor);
        if let CopyState::Fetching { fetcher, .. } = &partition.state
            && let Some((fetcher, _)) = self.fetchers.get_mut(fetcher)
        {
            fetcher.advance(key, cursor);
        }
    }

    /// Updates the status of a partition after its part of a response has been appended.
    fn record(&mut self, key: PartitionKey, applied: AppliedResponse, sent_at_ms: i64) {
        let AppliedResponse { cursor, source_high_watermark, appended, size } = applied;
        self.advance(key, cursor);
        let Some(CopiedPartition {
            target,
            state: CopyState::Fetching { source_epoch, .. },
            failures,
            ..
        }) = self.partitions.get_mut(&key)
        else {
            return;
        };
        let mut status = target.status();
        status.source_high_watermark = Some(source_high_watermark);
        status.compared_epoch = cursor.is_compared.then_some(*source_epoch);
        let is_up_to_date = status.is_up_to_date(cursor);
        if is_up_to_date {
            status.complete_at_ms = sent_at_ms;
        }
        // A comparison alone does not end the backoff, because it also passes before each attempt at a damaged batch.
        if is_up_to_date || appended.is_some() {
            (*failures, status.error, status.awaited_start_offset) = (0, None, None);
        }
        if let Some((partition, appended)) = appended {
            self.uncommitted.push(partition, appended, size);
        }
    }

    /// Records that the idle partitions of a fetcher are still up to date. An incremental response leaves them out.
    fn sweep(&mut self, id: &FetcherId, sent_at_ms: i64) {
        let now = clock::steady_now();
        let Some((fetcher, due_ms)) = self.fetchers.get_mut(id) else { return };
        if now < *due_ms || fetcher.was_throttled() {
            return;
        }
        *due_ms = now + SWEEP_INTERVAL_MS;
        for partition in fetcher.keys().filter_map(|key| self.partitions.get(&key)) {
            let mut status = partition.target.status();
            if partition.cursor.is_some_and(|it| status.is_up_to_date(it)) {
                status.complete_at_ms = sent_at_ms;
            }
        }
    }
}

fn backoff_ms(failures: usize) -> i64 {
    clock::millis(backoff::delay(BACKOFF_MIN, BACKOFF_MAX, failures))
}

fn shortened(why: &str) -> Arc<str> {
    String::from_iter(why.chars().take(ERROR_CHARS_MAX)).into()
}
