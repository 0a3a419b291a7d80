//! The follower's side of replication.
//!
//! Every change of the log names the fetch request that the leader has responded to. The change is refused if this broker follows in
//! another leader epoch by now. It is skipped if the log has another end by now, because the response then does not fit the log.

use std::{path::PathBuf, sync::Arc};

use controller::decisions::recovery::{LogEnd, ReplicaLogReport};
use protocol::batch::Batch;
use storage::{
    error::Error as StorageError,
    log::{Log, LogState},
    producers::ProducerTable,
};
use tracing::{error, info, warn};

use super::{Error, LeaderPurge, Partition, readers::Event};
use crate::replica::follower::{self, EpochEnd, FetchPosition, PartitionRequest};

/// The offsets of the leader's log, from its fetch response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderState {
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

/// Fetches.
impl Partition {
    /// Returns the position that a fetch request reports to the leader. Its start offset is one that survives a crash: see
    /// [`checkpoint_start_offsets`](super::checkpoint_start_offsets).
    pub fn position(&self) -> FetchPosition {
        self.position_of(&self.log())
    }

    /// Returns the end of the log, which the controller needs to elect a leader. While the partition has no leader, that end is final: a
    /// late Fetch response from an earlier leader cannot change it.
    pub(crate) fn log_end_report(&self) -> ReplicaLogReport {
        let leadership = self.leadership();
        let log = self.log();
        let mut end = LogEnd::new(log.end_offset(), log.epochs());
        end.start_offset = Some(self.position_of(&log).log_start_offset);
        end.high_watermark = Some(self.high_watermark());
        ReplicaLogReport { leader_epoch: leadership.leader_epoch, log: Some(end) }
    }

    /// Prepares the log for a new leader.
    ///
    /// A log without leader epochs cannot find where it diverges from the leader's, so it keeps only its committed records.
    pub(crate) fn begin_following(&self, leader_epoch: i32, now: i64) -> Result<(), Error> {
        let _role = self.lock()?;
        let log = self.followed_log(leader_epoch)?;
        if log.latest_epoch().is_none() && self.high_watermark() < log.end_offset() {
            log.truncate(self.high_watermark(), now)?;
        }
        Ok(())
    }

    /// Appends the leader's batches unchanged, and then takes over its high watermark and log start offset.
    ///
    /// The order matters: the high watermark is at most the log end offset, and the log start offset is at most the high watermark.
    ///
    /// The first batch of a later epoch than the request's is dropped, with all batches after it. The sender lost the leadership before it
    /// sent them, and they may not continue this log (KAFKA-18723).
    pub(crate) fn append_fetched(
        &self,
        request: &PartitionRequest,
        batches: &[Batch],
        leader: LeaderState,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        let is_later = |batch: &Batch| request.leader_epoch < batch.header().leader_epoch;
        let count = batches.iter().position(is_later).unwrap_or(batches.len());
        let batches = &batches[..count];
        self.apply_response(request, |log| {
            if let Some(first) = batches.first() {
                let base_offset = first.header().base_offset;
                let end = log.end_offset();
                let is_empty = log.start_offset() == end;
                // The leader's log may begin inside a batch, which the leader sends whole. An empty log then moves its start back to the
                // beginning of that batch.
                if is_empty && base_offset < end && end < first.header().next_offset() {
                    self.watermarks.reset_high(base_offset);
                    self.durable_start.lower_to(base_offset);
                    log.truncate_fully_with_producers(
                        base_offset,
                        log.clone_producer_table(now)?,
                        now,
                    )?;
                }
                log.append_assigned(batches, now)?;
            }
            self.watermarks.adopt_leader_high(log, leader.high_watermark);
            if self.tiered_end.is_unconfirmed()
                && leader.high_watermark <= log.end_offset()
                && self.is_in_isr()
            {
                self.tiered_end.confirm();
            }
            let start = leader.log_start_offset.min(self.high_watermark());
            if log.start_offset() < start {
                log.delete_records(start)?;
                self.watermarks.notify_readers(Event::Other);
            }
            Ok(())
        })
    }

    pub(crate) fn is_flush_due(&self, now: fn() -> i64) -> bool {
        self.location.load().log.flush_due(now())
    }

    /// Flushes the log if the topic requires that. The leader takes the next fetch as an acknowledgement, so the flush must precede it.
    pub(crate) async fn flush_fetched(
        &self,
        position: FetchPosition,
        now: i64,
    ) -> Result<(), Error> {
        if self.log().flush_due(now) { self.flush(position.offset).await } else { Ok(()) }
    }

    /// Prepares the log for fetching the leader's old batches, up to the offset `end`. Their producer ids expire as they do in `producers`,
    /// the leader's producer state. Without that state they all count as active now.
    pub(crate) fn begin_backlog(
        &self,
        request: &PartitionRequest,
        producers: Option<&ProducerTable>,
        end: i64,
    ) -> Result<FetchPosition, Error> {
        self.apply_response(request, |log| Ok(log.begin_backlog(producers, end)?))
    }

    /// Runs `change` under the partition's lock, if the log still ends where it did when `request` was sent. Returns the new position.
    fn apply_response(
        &self,
        request: &PartitionRequest,
        change: impl FnOnce(&Log) -> Result<(), Error>,
    ) -> Result<FetchPosition, Error> {
        let role = self.lock()?;
        let log = self.followed_log(request.leader_epoch)?;
        role.assert_invariants(&self.name, &self.leadership);
        let current = self.position_of(&log);
        let requested = request.position;
        if current.offset == requested.offset && current.last_epoch == requested.last_epoch {
            self.watermarks.check_high_within(&log)?;
            change(&log)?;
        }
        Ok(self.position_of(&log))
    }

    /// Returns the log, if this broker follows in `leader_epoch`. The caller holds the partition's lock.
    fn followed_log(&self, leader_epoch: i32) -> Result<Arc<Log>, Error> {
        self.leadership.check_follower(leader_epoch)?;
        Ok(self.log())
    }

    fn position_of(&self, log: &Log) -> FetchPosition {
        let log_start_offset = self.durable_start.lower_to(log.start_offset());
        FetchPosition {
            offset: log.end_offset(),
            last_epoch: log.latest_epoch().unwrap_or(-1),
            log_start_offset,
        }
    }
}

/// Truncation and deletion.
impl Partition {
    /// Returns the offset at which this log diverges from the leader's, given the end of an epoch in the leader's log.
    pub(crate) fn truncation_offset(&self, leader: EpochEnd) -> i64 {
        let (epoch, end_offset) = self.log().end_offset_for_epoch(leader.epoch);
        follower::truncation_offset(leader, EpochEnd { epoch, end_offset })
    }

    /// Removes the records from offset `to` on, because the leader does not have them. A member of the ISR refuses to remove committed
    /// records.
    pub(crate) fn truncate_to(
        &self,
        request: &PartitionRequest,
        to: i64,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        let high_watermark = self.high_watermark();
        let leadership = self.leadership();
        // Only an unclean election may lose committed records, and it leaves no follower in the ISR.
        if to < high_watermark
            && leadership.isr.contains(&self.leadership.node_id())
            && leadership.leader_epoch == request.leader_epoch
        {
            error!(
                partition = %self.name,
                leader = leadership.leader,
                to,
                high_watermark,
                "the leader lacks committed records, although no election allowed that: its disk may be an old copy. This replica keeps \
                 them, and stops following. Stop the leader before this replica leaves the ISR, or elect this one uncleanly"
            );
            let reason = "the leader lacks committed records";
            let path = self.location().directory.path().join(self.name.to_string());
            return Err(StorageError::Corrupt { path, position: 0, reason }.into());
        }
        // The records that will be truncated are saved outside the partition's lock, because changes of leadership wait for that lock.
        let copy = if to < self.maybe_acknowledged_end() {
            self.log().copy_before_cut(to, now)?
        } else {
            None
        };
        self.apply_response(request, |log| self.truncate_log(log, to, copy, now))
    }

    /// Deletes all records, because the leader's log begins at `start`, after the end of this one.
    pub(crate) fn truncate_fully_and_start_at(
        &self,
        request: &PartitionRequest,
        start: i64,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        self.truncate_fully_with_producers(request, start, ProducerTable::default(), now)
    }

    /// Deletes all records as [`Self::truncate_fully_and_start_at`] does, and takes over the leader's producer state at `start`.
    pub(crate) fn truncate_fully_with_producers(
        &self,
        request: &PartitionRequest,
        start: i64,
        producers: ProducerTable,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        self.apply_response(request, |log| {
            warn!(
                partition = %self.name,
                end = log.end_offset(),
                start,
                "the leader's log begins after the end of this one: deleting all records here"
            );
            log.truncate_fully_with_producers(start, producers, now)?;
            self.watermarks.reset_high(start);
            self.watermarks.notify_readers(Event::Committed);
            Ok(())
        })
    }

    /// Deletes all records, because the leader has the next ones only in remote storage. The log then starts at `start`, and continues at
    /// `state.offset`. Waits for the disk.
    pub fn begin_at_tier(
        &self,
        request: &PartitionRequest,
        start: i64,
        state: &LogState,
        now: i64,
    ) -> Result<FetchPosition, Error> {
        self.apply_response(request, |log| {
            log.begin_at(start, state, now)?;
            info!(partition = %self.name, start, local_start = state.offset, "the replica begins after the remote segments");
            self.watermarks.reset_high(state.offset);
            self.watermarks.notify_readers(Event::Committed);
            Ok(())
        })
    }

    /// Deletes the records before `start`, as another replica has done while this one was offline.
    pub(crate) fn advance_start_offset(&self, leader_epoch: i32, start: i64) -> Result<(), Error> {
        let _role = self.lock()?;
        let log = self.followed_log(leader_epoch)?;
        // Only committed records are ever deleted, so the high watermark is at least `start`.
        self.watermarks.adopt_leader_high(&log, start.max(self.high_watermark()));
        log.delete_records(start)?;
        self.watermarks.notify_readers(Event::Other);
        Ok(())
    }

    /// Returns the offset below which records may have been acknowledged. A truncation saves those records in separate files. A replica
    /// outside the ISR saves all records, because its high watermark lags, and the election may have been unclean.
    fn maybe_acknowledged_end(&self) -> i64 {
        if !self.is_in_isr() {
            return self.log().end_offset();
        }
        self.early_acks.end().max(self.high_watermark())
    }

    /// Truncates `log` at `to`, and logs which kind of records it has lost. The caller has saved some of them in `cut_file`, if given.
    fn truncate_log(
        &self,
        log: &Log,
        to: i64,
        cut_file: Option<PathBuf>,
        now: i64,
    ) -> Result<(), Error> {
        let end = log.end_offset();
        let high_watermark = self.high_watermark();
        let maybe_acknowledged_end = self.maybe_acknowledged_end();
        let acknowledged_end = self.early_acks.end();
        if to < high_watermark {
            // The new log end offset is not known yet. Until it is, no checkpoint may count the truncated records as committed.
            self.watermarks.reset_high(log.start_offset());
        }
        // After a kill the high watermark may be too low. The files of a log that loses all its records are therefore saved too, which
        // costs only renames.
        let (cut, renamed) = if to < maybe_acknowledged_end || to <= log.start_offset() {
            log.truncate_and_keep(to, now)?
        } else {
            (log.truncate(to, now)?, Vec::new())
        };
        let files: Vec<PathBuf> = cut_file.into_iter().chain(renamed).collect();
        let recovered_end = self.early_acks.lower_recovered_end(cut);
        if cut < high_watermark {
            // The election was unclean, or the leader was restored from a backup.
            warn!(
                partition = %self.name,
                end,
                cut,
                high_watermark,
                ?files,
                "the new leader does not have some committed records: they are cut off here too. What could be kept is in these files"
            );
        } else if cut < acknowledged_end.min(end) {
            warn!(partition = %self.name, end, cut, ?files, "the new leader does not have records that this broker has taken with acks=1: they are cut off, and kept in these files");
        } else if !files.is_empty() && log.start_offset() < cut && cut < recovered_end {
            warn!(partition = %self.name, end, cut, ?files, "the new leader does not have records that may have been acknowledged: they are cut off, and kept in these files");
        } else if !files.is_empty() && cut <= log.start_offset() {
            warn!(partition = %self.name, end, cut, ?files, "the new leader has none of this log's records: they are cut off, and kept in these files");
        } else if cut < end {
            info!(partition = %self.name, end, cut, ?files, "cutting off records above the high watermark that the new leader does not have");
        }
        self.early_acks.lower_end(cut);
        self.watermarks.adopt_leader_high(log, high_watermark.min(cut));
        debug_assert!(
            self.high_watermark() <= cut,
            "the high watermark {} is beyond the truncation to {cut}",
            self.high_watermark()
        );
        // Clients may have read records that are gone now.
        self.watermarks.notify_readers(Event::Committed);
        Ok(())
    }
}

/// A follower that has missed a purged tombstone or marker, and must download its records again (a *copy*). See `repair_state.rs`.
impl Partition {
    pub(crate) fn request_copy(&self, purge: LeaderPurge) {
        self.repairs.request_copy(purge);
        self.location().directory.wake_repairs();
    }

    /// Returns the purge for which the log waits to be [copied](storage::log::Log::download_from_leader). A new leader ends the wait.
    pub fn missed_purge(&self) -> Option<LeaderPurge> {
        let leader = self.leadership().leader;
        self.repairs.missed_purge(leader)
    }

    pub(crate) fn was_copied_after_purge(&self, purge: LeaderPurge) -> bool {
        self.repairs.was_copied_after_purge(purge)
    }

    /// Records that the log has been copied after `purge`, and lets the follower fetch again.
    pub fn record_copy_after_purge(&self, purge: LeaderPurge) {
        self.repairs.record_copy_after_purge(purge);
        self.repairs.end_copy();
    }

    /// Lets the follower fetch again. It requests another copy if it still needs one.
    pub fn end_copy(&self) {
        self.repairs.end_copy();
    }
}

#[cfg(test)]
mod tests {
    use protocol::batch::BatchBuilder;
    use storage::producers::AppendOrigin;

    use super::{
        super::{
            FetchIsolation,
            readers::{ChangedPartitions, ReadSubscription},
            tests::{MARKER, NODE, leadership, partition},
        },
        *,
    };

    /// A leader sends the records that its log has at that moment. It may have lost the leadership, and have another leader's records.
    #[test]
    fn records_of_a_later_epoch_than_the_request_are_not_appended() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        leader.append_marker(&MARKER, 0).unwrap();
        leader.set_leadership(leadership(NODE, 5), 0);
        leader.append_marker(&MARKER, 0).unwrap();
        let follower = partition(dirs.1.path());
        follower.set_leadership(leadership(2, 4), 0);
        let position = fetch(&follower, &leader, 4);
        assert_eq!((position.offset, position.last_epoch), (1, 3));
        assert_eq!(follower.high_watermark(), 1);
        follower.set_leadership(leadership(2, 5), 0);
        let position = fetch(&follower, &leader, 5);
        assert_eq!((position.offset, position.last_epoch), (2, 5));
    }

    #[test]
    fn a_bad_response_that_begins_below_an_empty_log_breaks_no_invariant() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        let follower = partition(dirs.1.path());
        let mut batch = BatchBuilder::new();
        for _ in 0..3 {
            batch.push(0, None, Some(b"value"), &[]);
        }
        let batch = batch.build().unwrap();
        leader.append_own(&batch, 3, AppendOrigin::Client, 0).unwrap();
        follower.set_leadership(leadership(2, 4), 0);
        follower.log().truncate_fully(1, 0).unwrap();
        follower.watermarks.reset_high(1);

        let request = PartitionRequest { leader_epoch: 4, position: follower.position() };
        let state = LeaderState { high_watermark: 3, log_start_offset: 1 };
        let overlapping = [batch.clone(), batch];
        let appended = follower.append_fetched(&request, &overlapping, state, 0);
        assert!(appended.is_err());
        assert_eq!(fetch(&follower, &leader, 4).offset, 3);
    }

    /// The fetcher writes the checkpoint only if the position lags. The position once did not lag here, and a kill brought the deleted
    /// records back.
    #[test]
    fn a_start_offset_inside_the_first_batch_is_checkpointed_again() {
        let dir = tempfile::tempdir().unwrap();
        let follower = partition(dir.path());
        let mut batch = BatchBuilder::new();
        (0..3).for_each(|_| batch.push(0, None, Some(b"value"), &[]));
        let batch = batch.build().unwrap();
        follower.set_leadership(leadership(2, 4), 0);
        follower.log().truncate_fully(1, 0).unwrap();
        follower.watermarks.reset_high(1);
        let start = follower.pending_start_offset().unwrap();
        follower.confirm_checkpointed_start(&start).unwrap();

        let request = PartitionRequest { leader_epoch: 4, position: follower.position() };
        let state = LeaderState { high_watermark: 3, log_start_offset: 1 };
        let position = follower.append_fetched(&request, &[batch], state, 0).unwrap();
        assert_eq!((position.log_start_offset, follower.log().start_offset()), (0, 1));

        // A checkpoint that began before the append may end after it.
        follower.confirm_checkpointed_start(&start).unwrap();
        assert_eq!(follower.position(), position);
    }

    /// A leader forgets ended transactions when it computes the last stable offset for a consumer. A follower may never have a consumer.
    #[test]
    fn a_follower_forgets_transactions_below_the_high_watermark() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        let follower = partition(dirs.1.path());
        follower.set_leadership(leadership(2, 4), 0);
        let mut batch = BatchBuilder::new().producer(7, 0, 0).transactional();
        batch.push(0, None, Some(b"value"), &[]);
        let batch = batch.build().unwrap();
        leader.append_own(&batch, 3, AppendOrigin::Client, 0).unwrap();
        leader.append_marker(&MARKER, 0).unwrap();
        assert_eq!(fetch(&follower, &leader, 4).offset, 2);
        // A transaction that was still known would hold back a reader whose high watermark is below its marker.
        assert_eq!(follower.log().last_stable_offset(1, 0).unwrap(), 1);
    }

    #[test]
    fn readers_are_notified_when_all_records_are_truncated() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        leader.append_marker(&MARKER, 0).unwrap();
        let follower = Arc::new(partition(dirs.1.path()));
        follower.set_leadership(leadership(2, 4), 0);
        assert_eq!(fetch(&follower, &leader, 4).offset, 1);
        let changes = Arc::<ChangedPartitions>::default();
        let subscription =
            ReadSubscription::new(&follower, FetchIsolation::ReadUncommitted, &changes, 7);
        subscription.listen();
        let request = PartitionRequest { leader_epoch: 4, position: follower.position() };
        follower.truncate_to(&request, 0, 0).unwrap();
        assert_eq!(changes.take(), [7]);
    }

    /// Appends the leader's records to the follower, as a fetch in `leader_epoch` does.
    fn fetch(follower: &Partition, leader: &Partition, leader_epoch: i32) -> FetchPosition {
        let request = PartitionRequest { leader_epoch, position: follower.position() };
        let log = leader.log();
        let sent = log.read(request.position.offset, 1 << 20, true, log.end_offset());
        let batches = Batch::whole(sent.and_then(|slice| slice.read()).unwrap()).unwrap();
        let state = LeaderState { high_watermark: leader.high_watermark(), log_start_offset: 0 };
        follower.append_fetched(&request, &batches, state, 0).unwrap()
    }
}
