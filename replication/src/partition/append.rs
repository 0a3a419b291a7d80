//! A leader's appends, and the wait until one may be acknowledged.
//!
//! An append checks the leadership and the ISR, writes the batch, and advances the watermarks, all under the partition's lock. It is
//! committed when the ISR has it, and when it is on disk if the [policy](super::flush_policy) requires that.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Instant,
};

use network::{run_queue::may_block, task};
use parking_lot::MutexGuard;
use protocol::batch::{Batch, BatchHeader};
use storage::{
    lock_order::RankedGuard,
    producers::{AppendChecks, AppendOrigin, VerificationGuard},
};
use tokio::sync::oneshot;

use super::{
    Error, FetchIsolation, Partition, PartitionSettings, marker::TxnMarker, role::RoleGuard,
};
use crate::{
    admission::{AdmissionRules, AdmittedBatch},
    refused_batches::RefusedBatches,
    watermark::Waiter,
};

/// The result of an append.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AppendedBatch {
    pub base_offset: i64,
    /// The offset after the batch. The batch is committed when the high watermark reaches it.
    pub end_offset: i64,
    pub leader_epoch: i32,
    /// The time of the append in a topic with `LogAppendTime`. For a duplicate it is the max timestamp of the original batch.
    pub log_append_time: Option<i64>,
    pub log_start_offset: i64,
    /// This append must be on disk before it is acknowledged.
    pub flush: bool,
}

/// Appends.
impl Partition {
    /// Returns the rules that a client's batch must pass before it is appended.
    pub fn rules(&self) -> Arc<AdmissionRules> {
        self.rules.load_full()
    }

    /// Returns the topic's `max.message.bytes`.
    pub fn max_message_bytes(&self) -> usize {
        self.rules.load().max_message_bytes
    }

    /// Appends a client's batch as the leader.
    ///
    /// With `acks_all`, nothing is written unless the ISR has `min.insync.replicas` members.
    pub fn append(
        &self,
        admitted: &AdmittedBatch,
        origin: impl Into<AppendChecks>,
        acks_all: bool,
        now: i64,
    ) -> Result<AppendedBatch, Error> {
        let mut role = self.lock()?;
        self.append_batch(
            &mut role,
            &admitted.batch,
            origin,
            acks_all,
            admitted.log_append_time,
            now,
        )
    }

    /// Appends a transaction marker as the leader. A partition that mirrors acknowledges the marker, and appends nothing.
    pub fn append_marker(&self, marker: &TxnMarker, now: i64) -> Result<AppendedBatch, Error> {
        let (batch, origin) = marker.batch(now);
        let mut role = self.lock()?;
        if self.is_mirroring() {
            return self.skipped_marker();
        }
        self.append_batch(&mut role, &batch, origin, true, None, now)
    }

    /// Appends a batch that this broker has built, such as a coordinator's records. Fails unless the broker leads in `leader_epoch`.
    pub fn append_own(
        &self,
        batch: &Batch,
        leader_epoch: i32,
        origin: AppendOrigin,
        now: i64,
    ) -> Result<AppendedBatch, Error> {
        let mut role = self.lock()?;
        if self.leadership().leader_epoch != leader_epoch {
            return Err(Error::FencedLeaderEpoch);
        }
        self.append_batch(&mut role, batch, origin, true, None, now)
    }

    /// Returns the guard for a transactional append to this leader. See [`storage::log::Log::verification_guard`].
    pub fn verification_guard(
        &self,
        producer_id: i64,
        epoch: i16,
        supports_epoch_bump: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        // The lock keeps a move between directories from replacing the log meanwhile.
        let mut role = self.lock()?;
        self.check_leader()?;
        self.prepare_for_producer(&mut role, now)?;
        Ok(self.log().verification_guard(producer_id, epoch, supports_epoch_bump, now)?)
    }

    /// Returns the guard as [`Self::verification_guard`] does, and keeps the producer's later batches from overtaking this one. See
    /// [`storage::log::Log::start_verification`].
    pub fn start_verification(
        &self,
        header: &BatchHeader,
        supports_epoch_bump: bool,
        now: i64,
    ) -> Result<VerificationGuard, Error> {
        let mut role = self.lock()?;
        self.check_leader()?;
        self.prepare_for_producer(&mut role, now)?;
        Ok(self.log().start_verification(header, supports_epoch_bump, now)?)
    }

    pub fn lock_refused_batches(&self) -> RankedGuard<MutexGuard<'_, RefusedBatches>> {
        self.refused_batches.lock()
    }

    pub(super) fn append_batch(
        &self,
        role: &mut RoleGuard<'_>,
        batch: &Batch,
        checks: impl Into<AppendChecks>,
        acks_all: bool,
        log_append_time: Option<i64>,
        now: i64,
    ) -> Result<AppendedBatch, Error> {
        let leadership = self.check_leader()?;
        self.prepare_for_producer(role, now)?;
        if acks_all {
            leadership.check_min_isr()?;
        }
        let location = self.location.load();
        let log = &location.log;
        self.watermarks.check_high_within(log)?;
        let appended = may_block(|| log.append_from(batch, leadership.leader_epoch, checks, now))?;
        let end_offset = appended.last_offset + 1;
        if !acks_all {
            self.early_acks.record(end_offset);
        }
        let demands_flush = acks_all && self.flush_policy.replaces_replication(&leadership);
        if demands_flush {
            log.demand_flush(end_offset);
        }
        self.publish_append(role, now);
        if !acks_all {
            // A write that has hung is not acknowledged, because another broker may lead by now.
            self.check_not_suspended()?;
        }
        Ok(AppendedBatch {
            base_offset: appended.base_offset,
            end_offset,
            leader_epoch: leadership.leader_epoch,
            // Apache Kafka returns the original batch's timestamp for a duplicate, also in a topic with `CreateTime`.
            log_append_time: appended.duplicate.or(log_append_time),
            log_start_offset: appended.log_start_offset,
            flush: demands_flush || log.flush_due(now),
        })
    }

    /// Records that the log has grown, and lets the followers read the new records.
    pub(super) fn publish_append(&self, role: &mut RoleGuard<'_>, now: i64) {
        if let Some(tracker) = role.follower_tracker_mut() {
            tracker.record_append(self.watermarks.log_end(), now);
        }
        self.advance_watermarks(role);
    }
}

/// The wait for a commit.
impl Partition {
    /// Returns whether `appended` may be acknowledged at once. With `needs_replication`, the high watermark must have passed it.
    pub fn is_committed(&self, appended: &AppendedBatch, needs_replication: bool) -> bool {
        (!appended.flush || self.commit_if_flushed(appended))
            && (!needs_replication || matches!(self.is_replicated(appended), Ok(true)))
    }

    /// Waits until `appended` may be acknowledged: it is on disk if the topic requires that, and with `needs_replication` the high
    /// watermark has passed it.
    pub async fn wait_for_commit(
        self: &Arc<Self>,
        appended: &AppendedBatch,
        needs_replication: bool,
        deadline: Instant,
    ) -> Result<(), Error> {
        if appended.flush && !self.commit_if_flushed(appended) {
            let this = Arc::clone(self);
            let flushed = self.flush(appended.end_offset);
            // A separate task advances the high watermark, because the caller may be cancelled.
            let committing =
                task::spawn(async move { flushed.await.map(|()| this.commit_flushed()) });
            tokio::select! {
                biased;
                committed = committing => committed.map_err(|_| Error::ShuttingDown)??,
                err = self.wait_for_suspension() => return Err(err),
            }
        }
        if !needs_replication {
            return Ok(());
        }
        if self.is_replicated(appended)? {
            return self.check_min_isr_after_append();
        }
        let waiter = Arc::new(Waiter::default());
        let _registration = self.listen(FetchIsolation::ReadUncommitted, &waiter);
        let replication = async {
            while !self.is_replicated(appended)? {
                waiter.woken().await;
            }
            self.check_min_isr_after_append()
        };
        let outcome = tokio::time::timeout_at(deadline.into(), replication).await;
        outcome.unwrap_or(Err(Error::ReplicationTimedOut))
    }

    /// Makes all waits for followers time out, now and later, because the node stops. Waits for the disk continue. This call does not take
    /// the partition's lock.
    pub fn end_replication(&self) {
        if !self.is_only_replica() {
            self.is_replication_over.store(true, SeqCst);
            self.watermarks.wake_high();
        }
    }

    /// Returns whether the high watermark has passed `appended`. Fails if another broker has led since, because other records may have
    /// those offsets.
    fn is_replicated(&self, appended: &AppendedBatch) -> Result<bool, Error> {
        // The high watermark must be read first: under a later leader, it moves only after the role has changed.
        let has_passed = appended.end_offset <= self.watermarks.high();
        if !self.role.has_led_since(appended.leader_epoch) {
            let current = self.leadership();
            return Err(self.leadership.not_leader_error(current.leader, current.leader_epoch));
        }
        if has_passed {
            return Ok(true);
        }
        if self.is_replication_over.load(SeqCst) {
            return Err(Error::ReplicationTimedOut);
        }
        self.check_not_suspended()?;
        Ok(false)
    }

    /// Fails if the ISR has shrunk below `min.insync.replicas` while the append was replicated.
    fn check_min_isr_after_append(&self) -> Result<(), Error> {
        if self.leadership().effective_min_isr() <= 1 {
            return Ok(());
        }
        let role = self.lock()?;
        if role.follower_tracker().is_some_and(|tracker| {
            tracker.maximal_isr_size() < self.leadership().effective_min_isr()
        }) {
            return Err(Error::NotEnoughReplicasAfterAppend);
        }
        Ok(())
    }
}

/// Flushes.
impl Partition {
    /// Waits until all records below `end_offset` are on disk. Concurrent callers share a flush.
    pub fn flush(&self, end_offset: i64) -> impl Future<Output = Result<(), Error>> + use<> {
        let (sender, receiver) = oneshot::channel();
        let location = self.location.load();
        let on_flushed = Box::new(move |outcome| {
            // The caller may have been cancelled, which does not affect the flush.
            let _ = sender.send(outcome);
        });
        location.directory.flush_then(&location.log, end_offset, on_flushed);
        async move {
            match receiver.await {
                Ok(outcome) => outcome.map(|_| ()).map_err(Error::Storage),
                Err(_) => Err(Error::ShuttingDown),
            }
        }
    }

    /// Returns a flush of the records below `offset`, if this leader has their only copy and has not synced it. A group's offset must not
    /// outlive those records, or the group would skip the ones that get their offsets after a power cut.
    pub fn flush_only_copy(
        &self,
        offset: i64,
    ) -> Option<impl Future<Output = Result<(), Error>> + use<>> {
        let log = self.log();
        let end_offset = offset.min(log.end_offset());
        let is_only_copy = self.leadership.is_leader()
            && self.flush_policy.replaces_replication(&self.leadership());
        (is_only_copy && !self.is_suspended() && log.flushed_offset() < end_offset).then(|| {
            log.expect_flushes();
            self.flush(end_offset)
        })
    }

    /// Moves the high watermark over the records that have waited for a flush.
    pub fn commit_flushed(&self) {
        if let Ok(role) = self.lock() {
            self.advance_watermarks(&role);
        }
    }

    /// Gives a partition that has just been opened the settings that its log does not have. The call must precede the first append.
    pub(crate) fn open_with_flush_policy(&self, settings: &PartitionSettings) {
        self.flush_policy.set(settings);
    }

    /// Returns whether the topic sets `flush.messages`.
    pub(crate) fn has_flush_messages(&self) -> bool {
        self.flush_policy.is_set()
    }

    /// Flushes the log if unflushed records hold back the high watermark. No producer waits for records that were found after a kill,
    /// fetched from the last leader, or written under another configuration, so nothing else would flush them. Waits for the disk.
    pub(crate) fn flush_if_required(&self) {
        let log = self.log();
        let log_end = log.end_offset();
        // The error of a flush is ignored here, because it takes the log directory offline.
        if self.flush_policy.committable_end(&log, log_end) < log_end && log.flush().is_ok() {
            self.commit_flushed();
        }
    }

    /// Returns whether `appended` is on disk, and advances the high watermark if it is.
    fn commit_if_flushed(&self, appended: &AppendedBatch) -> bool {
        let is_flushed = appended.end_offset <= self.log().flushed_offset();
        if is_flushed {
            self.commit_flushed();
        }
        is_flushed
    }
}
