//! One partition on this broker. Every append and every read of a client goes through it.
//!
//! An append checks the leadership and the ISR, writes, and advances the high watermark. Consumers read up to the high watermark, and
//! [`Partition::wait_for_commit`] waits for it. Followers read up to the log end offset, and their fetches advance the high watermark
//! ([`Partition::record_follower_fetch`]). Without followers the high watermark is the log end offset, unless it waits for a flush.
//!
//! The offsets keep this order: `log_start_offset <= high_watermark <= log_end_offset`, and `flushed_offset <= log_end_offset`.
//!
//! [`Partition`] is a facade. Its state is in parts with private fields, each in the file of its name. Its methods take the partition's
//! lock where they need it, and call the parts and the log in the right order:
//!
//! | file | methods |
//! |---|---|
//! | this one | opening and closing, changes of the leadership and the configuration, suspension, maintenance |
//! | `append.rs` | appends, the wait for their commit, flushes |
//! | `read.rs` | reads, and the offsets that bound them |
//! | `leading.rs` | the followers and the ISR, DeleteRecords, handovers, a tiered log that has lost records |
//! | `following.rs` | fetched batches, truncation |
//! | `mirroring.rs` | the batches of another cluster, and the seal when their mirror stops |

mod append;
mod durable_start;
mod early_acks;
mod ended_transactions;
mod error;
mod flush_policy;
pub mod following;
pub mod group_commit;
pub mod handover;
mod leader_purge;
mod leadership;
pub mod leading;
pub mod marker;
mod mirror_status;
mod mirroring;
mod read;
pub mod readers;
mod repair_state;
mod role;
mod seal;
mod suspension;
mod tiered_end;
mod watermarks;

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};

use arc_swap::{ArcSwap, Guard};
use cluster::{MinIsr, NO_LEADER};
use network::clock;
use storage::{
    config::LogSettings,
    directory::Directory,
    error::Error as StorageError,
    lock_order::{RankedMutex, ranks},
    log::{Log, ShutdownKind},
};
use uuid::Uuid;

pub(crate) use self::mirror_status::MirrorPhase;
pub use self::{
    append::AppendedBatch,
    durable_start::checkpoint_start_offsets,
    error::Error,
    leadership::Leadership,
    read::{FetchIsolation, LogReadInfo, ReadSource, WatermarkRegistration},
};
use self::{
    durable_start::{DurableStart, PendingStart},
    early_acks::EarlyAcks,
    ended_transactions::EndedTransactions,
    flush_policy::FlushPolicy,
    leadership::LeadershipView,
    mirror_status::MirrorStatus,
    readers::Event,
    repair_state::RepairState,
    role::{Role, RoleGuard, RoleLock},
    suspension::Suspension,
    tiered_end::TieredEnd,
    watermarks::Watermarks,
};
pub use self::{leader_purge::LeaderPurge, mirroring::MirrorPosition, tiered_end::LeaderEnd};
use crate::{admission::AdmissionRules, refused_batches::RefusedBatches};

/// The identity of a partition: its topic's name and id, and its index.
#[derive(Debug, Clone, PartialEq, Eq, Hash, derive_more::Display)]
#[display("{topic}-{index}")]
pub struct PartitionName {
    pub topic: Arc<str>,
    pub topic_id: Uuid,
    pub index: i32,
}

/// A topic's configuration, as a partition uses it.
#[derive(Debug, Clone, PartialEq)]
pub struct PartitionSettings {
    pub log: LogSettings,
    pub rules: AdmissionRules,
    pub min_isr: MinIsr,
    /// A write with `acks=all` is synced if no other replica is in sync.
    pub flushes_single_replica: bool,
}

/// A partition's log, and the log directory that holds it.
#[derive(Debug, Clone)]
pub struct LogLocation {
    pub log: Arc<Log>,
    pub directory: Arc<Directory>,
}

/// This broker's replica of a partition, as the leader or as a follower.
#[derive(Debug)]
pub struct Partition {
    name: PartitionName,
    /// A move to another log directory replaces this.
    location: ArcSwap<LogLocation>,
    leadership: LeadershipView,
    role: RoleLock,
    watermarks: Watermarks,
    rules: ArcSwap<AdmissionRules>,
    flush_policy: FlushPolicy,
    early_acks: EarlyAcks,
    durable_start: DurableStart,
    tiered_end: TieredEnd,
    repairs: RepairState,
    ended_transactions: EndedTransactions,
    mirror: MirrorStatus,
    suspension: Suspension,
    /// The node stops, so no follower will fetch any more.
    is_replication_over: AtomicBool,
    refused_batches: RankedMutex<RefusedBatches, { ranks::REFUSED_BATCHES }>,
}

impl Partition {
    pub fn new(
        name: PartitionName,
        node_id: i32,
        location: LogLocation,
        rules: AdmissionRules,
        leadership: Leadership,
        now: i64,
    ) -> Self {
        let partition = Self {
            name,
            leadership: LeadershipView::new(node_id, leadership),
            role: RoleLock::new(),
            watermarks: Watermarks::new(&location.log),
            rules: ArcSwap::from_pointee(rules),
            durable_start: DurableStart::new(location.log.start_offset()),
            flush_policy: FlushPolicy::new(location.log.settings().flush_messages),
            early_acks: EarlyAcks::default(),
            tiered_end: TieredEnd::default(),
            repairs: RepairState::default(),
            ended_transactions: EndedTransactions::default(),
            mirror: MirrorStatus::new(),
            suspension: Suspension::default(),
            is_replication_over: AtomicBool::new(false),
            refused_batches: RankedMutex::default(),
            location: ArcSwap::from_pointee(location),
        };
        let mut role = partition.role.lock();
        partition.apply_role(&mut role, &partition.leadership(), true, now);
        partition.advance_watermarks(&role);
        drop(role);
        partition.flush_if_required();
        partition
    }

    pub fn name(&self) -> &PartitionName {
        &self.name
    }

    /// Returns the log and its directory, for work that needs no leadership: sizes, lookups, maintenance.
    pub fn location(&self) -> Guard<Arc<LogLocation>> {
        self.location.load()
    }

    pub fn log(&self) -> Arc<Log> {
        Arc::clone(&self.location.load().log)
    }

    pub fn leadership(&self) -> Guard<Arc<Leadership>> {
        self.leadership.get()
    }

    /// Returns the time since this broker learned of the current leader epoch.
    pub fn leader_epoch_age_ms(&self) -> i64 {
        self.leadership.epoch_age_ms()
    }

    pub fn high_watermark(&self) -> i64 {
        self.watermarks.high()
    }

    pub(crate) fn is_in_isr(&self) -> bool {
        self.leadership.is_in_isr()
    }

    /// Returns whether no other broker has a replica.
    pub(crate) fn is_only_replica(&self) -> bool {
        self.leadership().replicas.len() == 1
    }

    /// Restores the high watermark that was checkpointed before the broker stopped. Committed records stay committed, whichever broker
    /// leads now.
    pub fn restore_high_watermark(&self) {
        let _role = self.role.lock();
        let location = self.location();
        if location.directory.shutdown() != ShutdownKind::Clean {
            self.early_acks.set_recovered_end(location.log.end_offset());
        }
        if let Some(offset) = location.directory.checkpointed_high_watermark(&self.name.to_string())
        {
            self.watermarks.restore_high(offset.min(location.log.end_offset()));
        }
    }

    /// Restores the high watermark that the log had when its topic was deleted.
    pub(crate) fn restore_high_watermark_to(&self, offset: i64) {
        let _role = self.lock();
        self.watermarks.restore_high(offset.min(self.log().end_offset()));
    }

    /// Fails all later appends and all waiting requests, because the topic is being deleted or the broker is stopping.
    pub fn close(&self) {
        let mut role = self.role.lock();
        role.become_follower();
        self.leadership.close();
        drop(role);
        self.wake();
    }

    /// Closes a replica that was reassigned. Its errors name the leader (KIP-951), so that clients go there without a back-off.
    pub(crate) fn close_reassigned(&self, leader: i32, epoch: i32) {
        self.leadership.set_successor(leader, epoch);
        self.close();
    }

    /// Wakes all requests that wait on this partition, so that they check their condition again.
    pub fn wake(&self) {
        self.watermarks.wake_all();
    }

    /// Takes the partition's lock. Fails if the partition is suspended, also if that happens during the wait.
    fn lock(&self) -> Result<RoleGuard<'_>, Error> {
        self.role.lock_unless(|| self.is_suspended()).ok_or_else(|| self.hung_error())
    }

    fn check_leader(&self) -> Result<Guard<Arc<Leadership>>, Error> {
        self.check_source(self.leadership(), ReadSource::Leader)
    }

    /// Fails unless this broker is a replica that `source` allows to serve the request.
    fn check_source(
        &self,
        leadership: Guard<Arc<Leadership>>,
        source: ReadSource,
    ) -> Result<Guard<Arc<Leadership>>, Error> {
        self.check_not_suspended()?;
        let is_leader = leadership.leader == self.leadership.node_id();
        let may_serve = if is_leader {
            !self.tiered_end.is_held_for_remote_check()
        } else {
            source == ReadSource::AnyReplica && !leadership.is_closed()
        };
        if may_serve {
            return Ok(leadership);
        }
        let leader = if is_leader { NO_LEADER } else { leadership.leader };
        Err(self.leadership.not_leader_error(leader, leadership.leader_epoch))
    }

    /// Advances a leader's watermarks. The high watermark moves to the offset that the ISR has, or without followers to the log end offset.
    /// It does not move while the ISR is below its minimum, or past records that must be flushed first.
    fn advance_watermarks(&self, role: &RoleGuard<'_>) {
        role.assert_invariants(&self.name, &self.leadership);
        match role.get() {
            Role::OnlyReplica => {
                let log = &self.location.load().log;
                let committable = self.flush_policy.committable_end(log, log.end_offset());
                self.watermarks.advance_high(committable);
            }
            Role::Leader(tracker) => {
                let log = &self.location.load().log;
                let log_end = log.end_offset();
                self.watermarks.advance_log_end(log_end);
                let committable = self.flush_policy.committable_end(log, log_end);
                if let Some(committed) = tracker.replicated_end_offset(committable)
                    && !self.leadership().is_under_min_isr()
                {
                    self.watermarks.advance_high(committed);
                }
            }
            Role::Follower => (),
        }
    }
}

/// Changes of the leadership and the configuration.
impl Partition {
    /// Applies the partition's state from the cluster image, as the leader or as a follower. An outdated state is ignored.
    pub fn set_leadership(&self, leadership: Leadership, now: i64) {
        self.set_leadership_in_phase(leadership, self.mirror.phase(), now);
    }

    /// Works like [`Self::set_leadership`]. A new leader epoch begins in the mirror's `phase`, which must be from the same image.
    pub(crate) fn set_leadership_in_phase(
        &self,
        leadership: Leadership,
        phase: MirrorPhase,
        now: i64,
    ) {
        let Ok(mut role) = self.lock() else { return };
        if self.apply_leadership(&mut role, leadership, phase, now) {
            drop(role);
            self.flush_if_required();
            // Requests that wait in an epoch that has ended must fail now.
            self.wake();
        }
    }

    /// Applies the topic's configuration. A suspended partition ignores the call.
    pub(crate) fn set_settings(&self, settings: &PartitionSettings) {
        // The lock keeps a move between directories from replacing the log and losing the new configuration.
        let Ok(mut role) = self.lock() else { return };
        self.apply_settings(&mut role, settings);
        drop(role);
        self.flush_if_required();
    }

    /// Lowers `min.insync.replicas` to `max` until the next leadership or configuration, if the partition is in `partition_epoch`.
    pub(crate) fn limit_min_isr(&self, partition_epoch: i32, max: usize) {
        let Ok(role) = self.lock() else { return };
        let current = self.leadership();
        if current.partition_epoch == partition_epoch && max < current.min_insync_replicas {
            self.leadership.set_min_isr(max);
            self.advance_watermarks(&role);
        }
    }

    /// Applies `leadership` unless it is outdated or repeats the current one. Returns whether anything has changed.
    fn apply_leadership(
        &self,
        role: &mut RoleGuard<'_>,
        leadership: Leadership,
        phase: MirrorPhase,
        now: i64,
    ) -> bool {
        let current = self.leadership();
        // A repeated decision must not end a proposed ISR change, which the controller may still accept.
        if leadership.is_older_than(&current) || leadership.is_same_decision(&current) {
            return false;
        }
        let is_new_epoch = current.leader_epoch < leadership.leader_epoch;
        self.update_tiered_end(&current, &leadership);
        if is_new_epoch {
            self.apply_mirror_phase(role, phase);
        }
        // The role comes first, so that the log has the start offset of the new epoch before any request sees that epoch.
        self.apply_role(role, &leadership, is_new_epoch, now);
        self.leadership.set(leadership);
        self.advance_watermarks(role);
        if is_new_epoch {
            self.seal_as_leader(role, now);
            self.write_missing_markers(role, now);
        }
        true
    }

    /// Tracks whether remote storage may have records beyond the end of this tiered log. That is possible once the replica has left the
    /// ISR, so it must not serve as the leader without a check. A follower that joins the ISR has all committed records, and needs none.
    fn update_tiered_end(&self, before: &Leadership, after: &Leadership) {
        let node_id = self.leadership.node_id();
        let was_in_isr = before.isr.contains(&node_id);
        let is_in_isr = after.isr.contains(&node_id);
        if was_in_isr && !is_in_isr {
            self.hold_if_tiered();
        } else if !was_in_isr && is_in_isr && after.leader != node_id {
            self.tiered_end.confirm();
        }
    }

    /// Gives this broker the role that `leadership` assigns to it.
    fn apply_role(
        &self,
        role: &mut RoleGuard<'_>,
        leadership: &Leadership,
        is_new_epoch: bool,
        now: i64,
    ) {
        let view = &self.leadership;
        if leadership.leader == view.node_id() {
            role.become_leader(view, leadership, is_new_epoch, &self.log(), &self.watermarks, now);
        } else {
            role.become_follower();
        }
    }

    fn apply_settings(&self, role: &mut RoleGuard<'_>, settings: &PartitionSettings) {
        self.rules.store(Arc::new(settings.rules.clone()));
        let is_flushed_on_demand = self.log().settings().is_flushed_on_demand;
        self.log().set_settings(LogSettings {
            is_flushed_on_demand,
            ..self.mirror.phase().applied_to(&settings.log)
        });
        if settings.log.tiering.is_none() {
            self.tiered_end.confirm();
        }
        self.flush_policy.set(settings);
        self.leadership.set_min_isr(settings.min_isr.of_replicas(self.leadership().replicas.len()));
        self.advance_watermarks(role);
        // The end of tiering releases a log that was held.
        self.seal_as_leader(role, clock::now());
    }
}

/// A log directory that hangs. See `suspension.rs`.
impl Partition {
    /// Returns whether the partition refuses all requests, because its log directory hangs.
    pub fn is_suspended(&self) -> bool {
        self.suspension.is_active()
    }

    /// Waits until the partition is suspended. Returns the error for a waiting request.
    pub async fn wait_for_suspension(&self) -> Error {
        self.suspension.wait().await;
        self.hung_error()
    }

    /// Fails all waiting and all later requests, because the log directory has been marked as hung.
    pub(crate) fn suspend(&self) {
        self.suspension.begin();
        self.wake();
    }

    /// Applies the newest leadership and configuration and serves again, unless a log directory that the partition needs hangs.
    /// `is_hung` tells that, and is also called under the partition's lock. May wait for the disk.
    pub(crate) fn unsuspend(
        &self,
        leadership: Leadership,
        phase: MirrorPhase,
        settings: &PartitionSettings,
        is_hung: impl Fn() -> bool,
        now: i64,
    ) {
        let Some(mut role) = self.role.lock_unless(&is_hung) else { return };
        self.apply_leadership(&mut role, leadership, phase, now);
        self.apply_settings(&mut role, settings);
        self.suspension.end_unless(is_hung);
        drop(role);
        self.flush_if_required();
    }

    fn check_not_suspended(&self) -> Result<(), Error> {
        if self.is_suspended() { Err(self.hung_error()) } else { Ok(()) }
    }

    #[cold]
    fn hung_error(&self) -> Error {
        StorageError::Hung { dir: self.location().directory.path().to_owned() }.into()
    }
}

/// The maintenance of the log, in any role.
impl Partition {
    /// Deletes the segments that retention allows to delete, and returns their number. Waits for the disk.
    pub fn apply_retention(&self, now: i64) -> Result<usize, StorageError> {
        self.apply_tiered_retention(0, now)
    }

    /// Applies retention as [`Self::apply_retention`] does, to a partition whose records below `copied_end` are in remote storage.
    pub fn apply_tiered_retention(&self, copied_end: i64, now: i64) -> Result<usize, StorageError> {
        // A seal that has failed on a full disk may wait for a write that never comes.
        self.seal_unless_sealed(now);
        let deleted_count = self.log().retain_copied(self.high_watermark(), copied_end, now)?;
        if 0 < deleted_count {
            self.watermarks.notify_readers(Event::Other);
        }
        Ok(deleted_count)
    }

    /// Replaces the log and its directory by the result of `change`, which runs under the partition's lock. It gets the current location,
    /// and the leader epoch if this broker leads. Returns the previous location, or `None` if the partition is closed.
    pub(crate) fn replace_log<E>(
        &self,
        change: impl FnOnce(&LogLocation, Option<i32>) -> Result<LogLocation, E>,
    ) -> Result<Option<Arc<LogLocation>>, E> {
        let _role = self.role.lock();
        let leadership = self.leadership();
        if leadership.is_closed() {
            return Ok(None);
        }
        let is_leader = leadership.leader == self.leadership.node_id();
        let location = change(&self.location.load(), is_leader.then_some(leadership.leader_epoch))?;
        Ok(Some(self.location.swap(Arc::new(location))))
    }

    fn pending_start_offset(&self) -> Result<PendingStart, Error> {
        // Under the lock, the log directory knows the log's current start offset.
        let _role = self.lock()?;
        Ok(PendingStart::new(self.location.load_full()))
    }

    fn confirm_checkpointed_start(&self, start: &PendingStart) -> Result<(), Error> {
        let _role = self.lock()?;
        self.durable_start.confirm(start, &self.location.load());
        Ok(())
    }
}

impl Partition {
    /// Returns whether a reader should retry after this error, because the log is about to be repaired.
    pub fn awaits_repair(&self, err: &StorageError) -> bool {
        let StorageError::Corrupt { path, .. } = err else { return false };
        let has_source = err.is_repairable_locally()
            || !self.is_only_replica()
            || self.log().settings().tiering.is_some();
        has_source && !self.repairs.has_failed(path)
    }

    pub fn set_failed_repairs(&self, files: Vec<PathBuf>) {
        self.repairs.set_failed_files(files);
    }

    /// Records that another replica has read this one for its own repair.
    pub fn record_repair_read(&self, now: i64) {
        self.repairs.record_read(now);
    }

    /// Returns whether another replica may be in the middle of copying this one.
    pub fn is_read_for_repair(&self, now: i64) -> bool {
        self.repairs.was_read_recently(now)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::{sync::mpsc, thread, time::Duration};

    use storage::{disk, properties::NodeIdentity};

    use super::{marker::TxnMarker, *};

    pub(crate) const NODE: i32 = 1;

    pub(crate) const MARKER: TxnMarker = TxnMarker {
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
            let as_client = (FetchIsolation::ReadUncommitted, ReadSource::Leader);
            let outcome = reading.read(0, 1 << 20, true, as_client, 0);
            let epochs = (reading.check_epoch(3), reading.check_epoch(2));
            let seen = reading.leadership().leader;
            // The receiver is gone if it has timed out.
            let _ = done.send((outcome, epochs, seen));
        });
        let (outcome, epochs, seen) = read
            .recv_timeout(Duration::from_secs(60))
            .expect("a read ends while the partition is locked");
        assert_eq!(outcome.unwrap().high_watermark, 0);
        assert!(matches!(epochs, (Ok(3), Err(Error::FencedLeaderEpoch))));
        assert_eq!(seen, NODE);
        drop(held);
        reader.join().unwrap();
    }

    #[test]
    fn an_append_has_the_current_epoch_and_an_older_leadership_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let partition = partition(dir.path());
        partition.set_leadership(leadership(NODE, 2), 0);
        assert_eq!(partition.leadership().leader_epoch, 3);
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap().base_offset, 0);
        partition.set_leadership(leadership(NODE + 1, 4), 0);
        assert!(matches!(
            partition.append_marker(&MARKER, 0),
            Err(Error::NotLeader { leader: 2, epoch: 4 })
        ));
        partition.set_leadership(leadership(NODE, 5), 0);
        assert_eq!(partition.append_marker(&MARKER, 0).unwrap().base_offset, 1);
        assert_eq!(partition.log().epochs(), [(3, 0), (5, 1)]);
        partition.close();
        assert!(partition.append_marker(&MARKER, 0).is_err());
        partition.set_leadership(leadership(NODE, 6), 0);
        assert_eq!(partition.leadership().leader, NO_LEADER);
    }

    #[tokio::test]
    async fn only_synced_records_are_served_with_flush_messages() {
        let dir = tempfile::tempdir().unwrap();
        let partition = Arc::new(partition(dir.path()));
        partition.append_marker(&MARKER, 0).unwrap();
        partition.set_settings(&PartitionSettings {
            log: LogSettings { flush_messages: 1, ..LogSettings::default() },
            rules: AdmissionRules::clone(&partition.rules()),
            min_isr: MinIsr::Fixed(1),
            flushes_single_replica: false,
        });
        assert_eq!(partition.log().flushed_offset(), 1);

        let appended = partition.append_marker(&MARKER, 0).unwrap();
        assert_eq!(partition.high_watermark(), 1);
        let committed = partition.wait_for_commit(&appended, false, std::time::Instant::now());
        committed.await.unwrap();
        assert_eq!((partition.log().flushed_offset(), partition.high_watermark()), (2, 2));
    }

    #[test]
    fn a_broken_invariant_takes_the_directory_offline_before_anything_is_written() {
        type Fault = fn(&Partition);
        let faults: [(Fault, &str); 2] = [
            (|it| it.watermarks.reset_high(5), "the high watermark 5 is beyond the log end 0"),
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
            assert!(partition.location().directory.is_offline());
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
            partition
                .set_leadership(Leadership { replicas, isr, ..leadership(2, leader_epoch) }, 0);
            let position = partition.position();
            let request = crate::replica::follower::PartitionRequest { leader_epoch, position };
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
        let identity = NodeIdentity { cluster_id: "cluster".to_owned(), node_id: NODE };
        let directory = Directory::open(disk::real(), dir, &identity, 16, 0).unwrap();
        let location = LogLocation {
            log: directory.load_log("t-0", LogSettings::default(), 0).unwrap(),
            directory: Arc::new(directory),
        };
        let rules = AdmissionRules {
            max_message_bytes: 1 << 20,
            max_decompressed_bytes: 1 << 20,
            timestamp_type: protocol::batch::TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: i64::MAX,
            compression: None,
            keys_required: false,
            schema_validation: Default::default(),
        };
        let name = PartitionName { topic: Arc::from("t"), topic_id: Uuid::from_u128(1), index: 0 };
        Partition::new(name, NODE, location, rules, leadership(NODE, 3), 0)
    }
}
