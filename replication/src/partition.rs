//! One partition on this broker. Every append and every read of a client goes through it.
//!
//! An append checks the leadership and the ISR, writes, and advances the high watermark. Consumers read up to the high watermark, and
//! [`Partition::committed`] waits for it. Followers read up to the log end offset, and their fetches advance the high watermark
//! ([`Partition::followed`]). Without followers it is the log end offset.
//!
//! Positions: `log_start_offset <= high_watermark <= log_end_offset`, and `flushed <= log_end_offset`.

mod durable_start;
mod ended_transactions;
mod error;
pub mod following;
#[doc(hidden)]
pub mod group_commit;
#[doc(hidden)]
pub mod handover;
pub mod leading;
pub mod marker;
mod read;
pub mod readers;
mod repair_state;
mod role;
mod suspension;
mod tiered_end;

use std::sync::{
    Arc, Mutex, MutexGuard, OnceLock,
    atomic::{AtomicBool, AtomicI32, AtomicI64, Ordering},
};

use arc_swap::{ArcSwap, Guard};
use network::{disk_lock::DiskLock, mutex::lock, run_queue::may_block};
use protocol::batch::{Batch, Header};
use storage::{
    aborted::Aborted,
    config::Config as LogConfig,
    directory::Directory,
    log::{Log, Slice},
    producers::{Checks, Origin, VerificationGuard},
};
use tokio::sync::Notify;
use uuid::Uuid;

#[doc(hidden)]
pub use self::{group_commit as committing, repair_state::LeaderPurge, tiered_end::LeaderEnd};
use cluster::{EndedTransaction, NO_LEADER};

pub use self::{durable_start::checkpoint_start_offsets, error::Error};
use self::{
    marker::Marker,
    readers::{Event, Readers},
};
use crate::{
    admission::{Admitted, Rules},
    refused_batches::RefusedBatches,
    replica::leader::Leader,
    watermark::{Waiter, Watermark},
};

/// The leader epoch of a closed partition. It is later than any real epoch.
const CLOSED: i32 = i32::MAX;

/// The value of `led_since` while this broker does not lead. It is later than any real epoch.
const NEVER: i32 = i32::MAX;

/// The identity of a partition: its topic's name and id, and its index.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Name {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub index: i32,
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The part of the cluster image that governs one partition on this broker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Leadership {
    /// Node id of the leader; -1 when there is none.
    pub leader: i32,
    pub leader_epoch: i32,
    /// Grows with every change of the leader, the replicas or the ISR.
    pub partition_epoch: i32,
    /// Nodes that have a replica, in sync or not.
    pub replicas: Vec<i32>,
    /// In-sync replicas, the leader among them.
    pub isr: Vec<i32>,
    pub min_insync_replicas: usize,
}

impl Leadership {
    /// The effective `min.insync.replicas`, which is at most the number of replicas.
    pub fn required(&self) -> usize {
        self.min_insync_replicas.min(self.replicas.len())
    }

    pub fn is_under_min_isr(&self) -> bool {
        self.isr.len() < self.required()
    }

    /// Are the two equal, apart from the configuration?
    fn is_same_decision(&self, other: &Self) -> bool {
        let decision = |it: &Self| (it.leader, it.leader_epoch, it.partition_epoch);
        decision(self) == decision(other)
            && self.replicas == other.replicas
            && self.isr == other.isr
    }

    /// Is this state older than `other`?
    fn is_older(&self, other: &Self) -> bool {
        (self.leader_epoch, self.partition_epoch) < (other.leader_epoch, other.partition_epoch)
    }
}

/// A topic's configuration, as a partition uses it.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    pub log: LogConfig,
    pub rules: Rules,
    pub min_insync_replicas: usize,
}

/// How much a reader may see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// Up to the high watermark.
    ReadUncommitted,
    /// Up to the last stable offset, with a list of the aborted transactions in the range.
    ReadCommitted,
    /// Up to the log end offset, committed or not. Followers read this way.
    LogEnd,
}

/// Which replicas may serve a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    Leader,
    /// A follower too (KIP-392). Its high watermark may be behind the leader's.
    AnyReplica,
}

/// This broker's role for a partition.
#[derive(Debug)]
enum Role {
    /// The leader, with no other replica. The high watermark is the log end offset.
    Alone,
    /// The leader, with followers.
    Leader(Leader),
    /// Another broker leads, or none does.
    Follower,
}

/// The result of an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Appended {
    pub base_offset: i64,
    /// The offset after the batch. The batch is committed when the high watermark reaches it.
    pub end_offset: i64,
    pub leader_epoch: i32,
    /// The time of the append in a topic with `LogAppendTime`. For a duplicate it is the max timestamp of the original batch.
    pub log_append_time: Option<i64>,
    pub log_start_offset: i64,
    /// The topic requires this append to be on disk before it is acknowledged.
    pub flush: bool,
}

/// The result of a read, with the partition's offsets at that time.
#[derive(Debug)]
pub struct Read {
    /// The leader epoch at the time of the read.
    pub leader_epoch: i32,
    /// The offset up to which the reader's isolation lets it read.
    pub end_offset: i64,
    /// `None` when there is nothing to read at the offset yet.
    pub slice: Option<Slice>,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// Transactions aborted within the slice; only for [`Isolation::ReadCommitted`].
    pub aborted: Option<Vec<Aborted>>,
}

/// A partition's log, and the log directory that holds it.
#[derive(Debug, Clone)]
pub struct Home {
    pub log: Arc<Log>,
    pub directory: Arc<Directory>,
}

#[derive(Debug)]
pub struct Partition {
    name: Name,
    node_id: i32,
    /// Swapped when the replica moves to another log directory.
    home: ArcSwap<Home>,
    /// Replaced as a whole, so that reads take no lock.
    leadership: ArcSwap<Leadership>,
    /// The partition's lock. Appends, changes of leadership and moves between directories hold it, so that no append lands in a log that is
    /// being replaced, or in an epoch that has ended.
    role: DiskLock<Role>,
    /// The first of the epochs in which this broker has led without a break, or [`NEVER`].
    led_since: AtomicI32,
    rules: ArcSwap<Rules>,
    high_watermark: Watermark,
    /// The offset up to which followers may read. Only a leader with followers advances it.
    log_end: Watermark,
    /// The lowest log start offset that a crash can bring back.
    durable_start: AtomicI64,
    /// The topic's `flush.messages`, where each append can read it without a lock.
    flush_messages: AtomicI64,
    /// As the leader, this process may have acknowledged records below this offset before they were replicated (`acks=1`).
    acknowledged_end: AtomicI64,
    /// See [`handover`].
    has_handover: AtomicBool,
    /// The end of the records that an unclean shutdown has left. The checkpoint of the high watermark may lag far behind them.
    recovered_end: AtomicI64,
    doubt: tiered_end::Doubt,
    repairs: repair_state::Repairs,
    /// The leader and its epoch, once this replica has been reassigned to another broker.
    successor: OnceLock<(i32, i32)>,
    /// See [`ended_transactions`].
    ended_transactions: OnceLock<Vec<EndedTransaction>>,
    /// See [`suspension`].
    is_suspended: AtomicBool,
    suspension: Notify,
    /// The node stops, so no follower will fetch any more.
    is_replication_over: AtomicBool,
    readers: Readers,
    refused_batches: Mutex<RefusedBatches>,
}

impl Partition {
    pub fn new(
        name: Name,
        node_id: i32,
        home: Home,
        rules: Rules,
        leadership: Leadership,
        now: i64,
    ) -> Self {
        let partition = Self {
            name,
            node_id,
            // No record is known to be committed until the partition has its role.
            high_watermark: Watermark::new(home.log.start_offset()),
            log_end: Watermark::new(home.log.end_offset()),
            durable_start: AtomicI64::new(home.log.start_offset()),
            flush_messages: AtomicI64::new(home.log.config().flush_messages),
            acknowledged_end: AtomicI64::new(0),
            has_handover: AtomicBool::new(false),
            recovered_end: AtomicI64::new(0),
            doubt: tiered_end::Doubt::default(),
            repairs: repair_state::Repairs::default(),
            successor: OnceLock::new(),
            ended_transactions: OnceLock::new(),
            is_suspended: AtomicBool::new(false),
            suspension: Notify::new(),
            is_replication_over: AtomicBool::new(false),
            home: ArcSwap::from_pointee(home),
            leadership: ArcSwap::from_pointee(leadership),
            role: DiskLock::new(Role::Follower),
            led_since: AtomicI32::new(NEVER),
            rules: ArcSwap::from_pointee(rules),
            readers: Readers::default(),
            refused_batches: Mutex::default(),
        };
        let mut role = partition.role.lock();
        partition.apply_role(&mut role, &partition.leadership(), true, now);
        partition.advance(&role);
        drop(role);
        partition.flush_if_held();
        partition
    }

    pub fn name(&self) -> &Name {
        &self.name
    }

    /// The log and its directory, for work that needs no leadership: sizes, lookups, maintenance.
    pub fn home(&self) -> Guard<Arc<Home>> {
        self.home.load()
    }

    pub fn log(&self) -> Arc<Log> {
        Arc::clone(&self.home.load().log)
    }

    /// Fails all later appends and all waiting requests, because the topic is being deleted or the broker is stopping.
    pub fn close(&self) {
        let mut role = self.role.lock();
        self.stop_leading(&mut role);
        self.leadership.store(Arc::new(Leadership {
            leader: NO_LEADER,
            leader_epoch: CLOSED,
            ..Leadership::clone(&self.leadership())
        }));
        drop(role);
        self.wake();
    }

    /// Closes a replica that was reassigned. Its errors name the leader (KIP-951), so that clients go there without a back-off.
    pub(crate) fn close_reassigned(&self, leader: i32, epoch: i32) {
        self.successor.get_or_init(|| (leader, epoch));
        self.close();
    }

    pub fn leadership(&self) -> Guard<Arc<Leadership>> {
        self.leadership.load()
    }

    pub fn high_watermark(&self) -> i64 {
        self.high_watermark.get()
    }

    /// Applies the partition's state from the cluster image. A state older than the current one is ignored.
    pub fn lead(&self, leadership: Leadership, now: i64) {
        let Ok(mut role) = self.lock() else { return };
        if self.apply_leadership(&mut role, leadership, now) {
            drop(role);
            self.flush_if_held();
            // Requests that wait in an epoch that has ended must fail now.
            self.wake();
        }
    }

    /// Returns whether anything has changed.
    fn apply_leadership(&self, role: &mut Role, leadership: Leadership, now: i64) -> bool {
        let current = self.leadership();
        // The same decision again must not end a proposed ISR change, which the controller may still accept.
        if leadership.is_older(&current) || leadership.is_same_decision(&current) {
            return false;
        }
        let is_new_epoch = current.leader_epoch < leadership.leader_epoch;
        self.follow_isr(&current, &leadership);
        // The role comes first, so that the log has the start offset of the new epoch before any request sees that epoch.
        self.apply_role(role, &leadership, is_new_epoch, now);
        self.leadership.store(Arc::new(leadership));
        self.advance(role);
        if is_new_epoch {
            self.write_missing_markers(role, now);
        }
        true
    }

    pub fn configure(&self, config: &Config) {
        // The lock keeps a move between directories from replacing the log and losing the new configuration.
        let Ok(role) = self.lock() else { return };
        self.apply_config(&role, config);
        drop(role);
        self.flush_if_held();
    }

    /// Lowers `min.insync.replicas` until the next leadership or configuration, if the partition is in this epoch.
    pub(crate) fn limit_min_isr(&self, partition_epoch: i32, max: usize) {
        let Ok(role) = self.lock() else { return };
        let current = self.leadership();
        if current.partition_epoch == partition_epoch && max < current.min_insync_replicas {
            self.leadership.store(Arc::new(Leadership {
                min_insync_replicas: max,
                ..Leadership::clone(&current)
            }));
            self.advance(&role);
        }
    }

    fn apply_config(&self, role: &Role, config: &Config) {
        self.rules.store(Arc::new(config.rules.clone()));
        self.log().set_config(config.log.clone());
        if config.log.tiering.is_none() {
            self.confirm_end();
        }
        (self.flush_messages).store(config.log.flush_messages, Ordering::Relaxed);
        self.leadership.store(Arc::new(Leadership {
            min_insync_replicas: config.min_insync_replicas,
            ..Leadership::clone(&self.leadership())
        }));
        self.advance(role);
    }

    /// Replaces the log and its directory by the result of `change`, which gets the current ones, and the leader epoch if this broker
    /// leads. Appends wait meanwhile. Returns the previous home, or `None` if the partition is closed.
    pub(crate) fn rehome<E>(
        &self,
        change: impl FnOnce(&Home, Option<i32>) -> Result<Home, E>,
    ) -> Result<Option<Arc<Home>>, E> {
        let _held = self.role.lock();
        let leadership = self.leadership();
        if leadership.leader_epoch == CLOSED {
            return Ok(None);
        }
        let is_leader = leadership.leader == self.node_id;
        let home = change(&self.home.load(), is_leader.then_some(leadership.leader_epoch))?;
        Ok(Some(self.home.swap(Arc::new(home))))
    }

    /// The rules that a client's batch must pass before it is appended.
    pub fn rules(&self) -> Arc<Rules> {
        self.rules.load_full()
    }

    /// Appends a client's batch as the leader.
    ///
    /// With `acks_all`, nothing is written unless the ISR has `min.insync.replicas` members.
    pub fn append(
        &self,
        admitted: &Admitted,
        origin: impl Into<Checks>,
        acks_all: bool,
        now: i64,
    ) -> Result<Appended, Error> {
        let batch = &admitted.batch;
        let time = admitted.log_append_time;
        self.append_admitted(&mut *self.lock()?, batch, origin, acks_all, time, now)
    }

    /// The guard for a transactional append to this leader. See [`Log::verification_guard`].
    pub fn verification_guard(
        &self,
        producer_id: i64,
        epoch: i16,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        // The lock keeps a move between directories from replacing the log meanwhile.
        let _role = self.lock()?;
        self.check_leader()?;
        let log = self.log();
        Ok(log.verification_guard(producer_id, epoch, bumps, now)?)
    }

    /// As [`Self::verification_guard`], and keeps the producer's later batches from overtaking this one. See [`Log::announce`].
    pub fn announce(
        &self,
        header: &Header,
        bumps: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let _role = self.lock()?;
        self.check_leader()?;
        Ok(self.log().announce(header, bumps, now)?)
    }

    #[doc(hidden)]
    pub fn lock_refused_batches(&self) -> MutexGuard<'_, RefusedBatches> {
        lock(&self.refused_batches)
    }

    /// Appends a transaction marker as the leader.
    pub fn append_marker(&self, marker: &Marker, now: i64) -> Result<Appended, Error> {
        let (batch, origin) = marker.batch(now);
        self.append_admitted(&mut *self.lock()?, &batch, origin, true, None, now)
    }

    /// Appends a batch that this broker has built, such as a coordinator's records. Fails unless the broker leads in `leader_epoch`.
    pub fn append_own(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        origin: Origin,
        now: i64,
    ) -> Result<Appended, Error> {
        let mut role = self.lock()?;
        if self.leadership().leader_epoch != leader_epoch {
            return Err(Error::FencedLeaderEpoch);
        }
        self.append_admitted(&mut role, batch, origin, true, None, now)
    }

    /// The topic's `max.message.bytes`.
    pub fn max_message_bytes(&self) -> usize {
        self.rules.load().max_message_bytes
    }

    fn append_admitted(
        &self,
        role: &mut Role,
        batch: &Batch,
        checks: impl Into<Checks>,
        acks_all: bool,
        log_append_time: Option<i64>,
        now: i64,
    ) -> Result<Appended, Error> {
        let leadership = self.check_leader()?;
        if acks_all && leadership.is_under_min_isr() {
            return Err(Error::NotEnoughReplicas {
                in_sync: leadership.isr.len(),
                required: leadership.required(),
            });
        }
        let home = self.home.load();
        let log = &home.log;
        self.check_positions(log)?;
        let appended = may_block(|| log.append_from(batch, leadership.leader_epoch, checks, now))?;
        if !acks_all {
            (self.acknowledged_end).fetch_max(appended.last_offset + 1, Ordering::SeqCst);
        }
        self.note_append(role, now);
        if !acks_all {
            // The write has hung, and another broker may lead by now.
            self.check_not_suspended()?;
        }
        Ok(Appended {
            base_offset: appended.base_offset,
            end_offset: appended.last_offset + 1,
            leader_epoch: leadership.leader_epoch,
            // For a duplicate, Apache Kafka returns the original batch's timestamp, also in a topic with `CreateTime`.
            log_append_time: appended.duplicate.or(log_append_time),
            log_start_offset: appended.log_start_offset,
            flush: log.flush_due(now),
        })
    }

    fn note_append(&self, role: &mut Role, now: i64) {
        if let Role::Leader(leader) = role {
            leader.appended(self.log_end.get(), now);
        }
        self.advance(role);
    }

    /// Reads from `offset`: at most `max_bytes`, except that with `min_one` a larger first batch is
    /// returned whole, as Kafka does so that a consumer cannot get stuck. Records in remote storage are not read: the error is
    /// [`storage::error::Error::NotLocal`].
    pub fn read(
        &self,
        offset: i64,
        max_bytes: usize,
        min_one: bool,
        (isolation, source): (Isolation, Source),
        now: i64,
    ) -> Result<Read, Error> {
        let leader_epoch = self.check_source(self.leadership(), source)?.leader_epoch;
        let home = self.home.load();
        let log = &home.log;
        let high_watermark = self.high_watermark.get();
        let last_stable_offset = log.last_stable_offset(high_watermark, now)?;
        debug_assert!(
            last_stable_offset <= high_watermark,
            "the last stable offset {last_stable_offset} is beyond the high watermark {high_watermark}"
        );
        let end_offset = match isolation {
            Isolation::ReadUncommitted => high_watermark,
            Isolation::ReadCommitted => last_stable_offset,
            Isolation::LogEnd => self.log_end.get(),
        };
        let lists_aborted = isolation == Isolation::ReadCommitted;
        let (slice, aborted) = if end_offset <= offset || (max_bytes == 0 && !min_one) {
            // A reader that has caught up, or has no room, touches no segment.
            log.check_readable(offset)?;
            (None, Vec::new())
        } else if lists_aborted {
            let (slice, aborted) =
                log.read_committed(offset, max_bytes, min_one, end_offset, now)?;
            (Some(slice), aborted)
        } else {
            let slice = log.read(offset, max_bytes, min_one, end_offset)?;
            (Some(slice), Vec::new())
        };
        Ok(Read {
            leader_epoch,
            end_offset,
            slice: slice.filter(|slice| !slice.is_empty()),
            high_watermark,
            last_stable_offset,
            log_start_offset: log.start_offset(),
            aborted: lists_aborted.then_some(aborted),
        })
    }

    /// Checks that this broker leads, and that the client's `epoch` is current or -1. Returns the current epoch.
    pub fn check_epoch(&self, epoch: i32) -> Result<i32, Error> {
        self.check_epoch_at(epoch, Source::Leader)
    }

    /// As [`Self::check_epoch`], for a read that a follower may serve too.
    pub fn check_epoch_at(&self, epoch: i32, source: Source) -> Result<i32, Error> {
        let leadership = self.leadership();
        let current = leadership.leader_epoch;
        match epoch {
            _ if 0 <= epoch && epoch < current && current != CLOSED => {
                Err(Error::FencedLeaderEpoch)
            }
            _ if current < epoch => Err(Error::UnknownLeaderEpoch),
            _ => self.check_source(leadership, source).map(|_| current),
        }
    }

    /// Wakes `waiter` whenever a reader with this isolation may see more, until the result is dropped.
    pub fn listen(self: &Arc<Self>, isolation: Isolation, waiter: &Arc<Waiter>) -> Listening {
        let listening =
            Listening { partition: Arc::clone(self), isolation, waiter: Arc::clone(waiter) };
        listening.watermark().register(waiter);
        listening
    }

    fn check_leader(&self) -> Result<Guard<Arc<Leadership>>, Error> {
        self.check_source(self.leadership(), Source::Leader)
    }

    /// Fails unless this broker is a replica that `source` allows to serve the request.
    fn check_source(
        &self,
        leadership: Guard<Arc<Leadership>>,
        source: Source,
    ) -> Result<Guard<Arc<Leadership>>, Error> {
        self.check_not_suspended()?;
        let may_follower_serve = source == Source::AnyReplica && leadership.leader_epoch != CLOSED;
        let leader = match leadership.leader == self.node_id {
            true if self.is_held() => NO_LEADER,
            false if !may_follower_serve => leadership.leader,
            _ => return Ok(leadership),
        };
        Err(self.not_leader(leader, leadership.leader_epoch))
    }

    fn not_leader(&self, leader: i32, epoch: i32) -> Error {
        let (leader, epoch) = self.successor.get().copied().unwrap_or((leader, epoch));
        Error::NotLeader { leader, epoch }
    }

    /// Gives this broker the role that `leadership` assigns. A new epoch in which it leads begins at its log end offset.
    fn apply_role(&self, role: &mut Role, leadership: &Leadership, is_new_epoch: bool, now: i64) {
        if leadership.leader != self.node_id {
            return self.stop_leading(role);
        }
        if let Role::Follower = role {
            self.led_since.store(leadership.leader_epoch, Ordering::SeqCst);
        }
        let log = self.log();
        if is_new_epoch {
            // Fails only if the log directory has: the partition is about to be taken offline.
            let _ = log.assign_epoch(leadership.leader_epoch);
        }
        let Leadership { replicas, isr, .. } = leadership;
        let epoch_start = log.end_offset();
        // Another broker may have led in a missed epoch, and the followers may have truncated their logs.
        let epoch_before = self.leadership().leader_epoch;
        let has_missed_epoch = 1 < leadership.leader_epoch.saturating_sub(epoch_before);
        match role {
            _ if replicas[..] == [self.node_id] => *role = Role::Alone,
            Role::Leader(leader) if !has_missed_epoch => {
                if is_new_epoch {
                    leader.begin_epoch(epoch_start, now);
                }
                leader.assign(replicas, isr, now);
            }
            Role::Leader(_) | Role::Alone | Role::Follower => {
                self.log_end.reset(epoch_start);
                let mut leader = Leader::new(self.node_id, replicas, isr, epoch_start, now);
                leader.deleted_before = log.start_offset();
                *role = Role::Leader(leader);
            }
        }
    }

    fn stop_leading(&self, role: &mut Role) {
        *role = Role::Follower;
        self.led_since.store(NEVER, Ordering::SeqCst);
    }

    /// Wakes all requests that wait on this partition, so that they check their condition again.
    pub fn wake(&self) {
        self.high_watermark.wake();
        self.log_end.wake();
        self.readers.notify(Event::LeaderChanged);
    }
}

/// A waiter's registration with the high watermark or the log end offset. Dropping it ends the registration.
#[derive(Debug)]
pub struct Listening {
    partition: Arc<Partition>,
    isolation: Isolation,
    waiter: Arc<Waiter>,
}

impl Listening {
    fn watermark(&self) -> &Watermark {
        match self.isolation {
            Isolation::ReadUncommitted | Isolation::ReadCommitted => &self.partition.high_watermark,
            Isolation::LogEnd => &self.partition.log_end,
        }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.watermark().forget(&self.waiter);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{sync::mpsc, thread, time::Duration};

    use storage::{disk, properties::Identity};

    use super::*;

    pub(crate) const NODE: i32 = 1;

    pub(crate) const MARKER: Marker = Marker {
        producer_id: 7,
        producer_epoch: 0,
        commit: true,
        coordinator_epoch: 0,
        transaction_version: 1,
    };

    #[test]
    fn reading_waits_neither_for_an_append_nor_for_a_move() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        let held = partition.lock();
        let (done, read) = mpsc::channel();
        let reading = Arc::clone(&partition);
        let reader = thread::spawn(move || {
            let as_client = (Isolation::ReadUncommitted, Source::Leader);
            let outcome = reading.read(0, 1 << 20, true, as_client, 0);
            let epochs = (reading.check_epoch(3), reading.check_epoch(2));
            let seen = reading.leadership().leader;
            // The receiver is gone if it has timed out.
            let _ = done.send((outcome, epochs, seen));
        });
        let (outcome, epochs, seen) = read
            .recv_timeout(Duration::from_secs(60))
            .expect("an answer while the partition is held");
        assert_eq!(outcome.unwrap().high_watermark, 0);
        assert!(matches!(epochs, (Ok(3), Err(Error::FencedLeaderEpoch))));
        assert_eq!(seen, NODE);
        drop(held);
        reader.join().unwrap();
    }

    #[test]
    fn an_append_is_of_the_epoch_in_force_and_an_older_one_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.lead(leadership(NODE, 2), 0);
        assert_eq!(partition.leadership().leader_epoch, 3);
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap().base_offset, 0);
        partition.lead(leadership(NODE + 1, 4), 0);
        assert!(matches!(
            partition.append_marker(&MARKER, 0),
            Err(Error::NotLeader { leader: 2, epoch: 4 })
        ));
        partition.lead(leadership(NODE, 5), 0);
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap().base_offset, 1);
        assert_eq!(partition.log().epochs(), [(3, 0), (5, 1)]);
        partition.close();
        assert!(partition.append_marker(&MARKER, 0).is_err());
        partition.lead(leadership(NODE, 6), 0);
        assert_eq!(partition.leadership().leader, NO_LEADER);
    }

    #[tokio::test]
    async fn only_synced_records_are_served_with_flush_messages() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.append_marker(&MARKER, 0).unwrap();
        partition.configure(&Config {
            log: LogConfig { flush_messages: 1, ..LogConfig::default() },
            rules: Rules::clone(&partition.rules()),
            min_insync_replicas: 1,
        });
        assert_eq!(partition.log().flushed_offset(), 1);

        let appended = partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
        let committed = partition.committed(&appended, false, std::time::Instant::now());
        committed.await.unwrap();
        assert_eq!((partition.log().flushed_offset(), partition.high_watermark()), (2, 2));
    }

    #[test]
    fn a_broken_invariant_takes_the_directory_offline_before_anything_is_written() {
        type Fault = fn(&Partition);
        let faults: [(Fault, &str); 2] = [
            (|it| it.high_watermark.reset(5), "the high watermark 5 is beyond the log end 0"),
            (
                |it| it.log().assign_epoch(4).unwrap(),
                "an append in leader epoch 3 follows the start of epoch 4",
            ),
        ];
        for (fault, message) in faults {
            let dir = tempfile::tempdir().unwrap();
            let partition = partition(dir.path());
            fault(&partition);
            let err = partition.append_marker(&MARKER, 0).unwrap_err();
            assert!(format!("{err:?}").contains(message), "{err:?}");
            assert!(partition.home().directory.is_offline());
            assert_eq!(partition.log().end_offset(), 0);
        }
    }

    #[test]
    fn a_follower_in_the_isr_never_cuts_committed_records() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.append_marker(&MARKER, 0).unwrap();
        for (leader_epoch, isr, end) in [(4, vec![2, NODE], 1), (5, vec![2], 0)] {
            let replicas = vec![2, NODE];
            partition.lead(Leadership { replicas, isr, ..leadership(2, leader_epoch) }, 0);
            let position = partition.position();
            let request = crate::replica::follower::Wanted { leader_epoch, position };
            assert_eq!(partition.truncate_to(&request, 0, 0).is_ok(), end == 0);
            assert_eq!(partition.log().end_offset(), end);
        }
    }

    pub(crate) fn leadership(leader: i32, leader_epoch: i32) -> Leadership {
        Leadership {
            leader,
            leader_epoch,
            partition_epoch: leader_epoch,
            replicas: vec![leader],
            isr: vec![leader],
            min_insync_replicas: 1,
        }
    }

    pub(crate) fn partition(dir: &std::path::Path) -> Partition {
        let identity = Identity { cluster_id: "cluster".to_owned(), node_id: NODE };
        let directory = Directory::open(disk::real(), dir, &identity, 16, 0).unwrap();
        let home = Home {
            log: directory.open_log("t-0", LogConfig::default(), 0).unwrap(),
            directory: Arc::new(directory),
        };
        let rules = Rules {
            max_message_bytes: 1 << 20,
            max_decompressed_bytes: 1 << 20,
            timestamp_type: protocol::batch::TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: i64::MAX,
            compression: None,
            keys_required: false,
            schema_validation: Default::default(),
        };
        let name = Name { topic: Arc::from("t"), topic_id: Uuid::from_u128(1), index: 0 };
        Partition::new(name, NODE, home, rules, leadership(NODE, 3), 0)
    }
}
