//! What a partition does while another broker leads it.
//!
//! Every change names the request that the leader has answered. It is refused if this broker follows in another leader epoch
//! by now. It does nothing if the log ends elsewhere by now, because the answer then does not fit the log.

use std::{path::PathBuf, sync::atomic::Ordering};

use controller::decisions::recovery::{LogEnd, Report};
use protocol::batch::Batch;
use storage::{
    error::Error as StorageError,
    log::{Log, LogState, Shutdown},
    producers::Producers,
};
use tracing::{error, info, warn};

use super::{Error, Partition, readers::Event};
use crate::replica::follower::{self, EpochEnd, Position, Wanted};

/// What the leader has said of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderState {
    pub high_watermark: i64,
    pub log_start_offset: i64,
}

impl Partition {
    /// What the leader is told about the log. Its start offset is one that survives a crash: see
    /// [`checkpoint_start_offsets`](super::checkpoint_start_offsets).
    pub fn position(&self) -> Position {
        self.position_of(&self.log())
    }

    fn position_of(&self, log: &Log) -> Position {
        let start = log.start_offset();
        // A truncation can lower the start offset.
        let durable = self.durable_start.fetch_min(start, Ordering::Relaxed);
        Position {
            offset: log.end_offset(),
            last_epoch: log.latest_epoch().unwrap_or(-1),
            log_start_offset: durable.min(start),
        }
    }

    /// Where the log ends. If the partition has no leader, no response of an earlier one changes that any more.
    pub(crate) fn report(&self) -> Report {
        let leadership = self.leadership();
        let log = self.log();
        let mut end = LogEnd::new(log.end_offset(), log.epochs());
        end.start_offset = Some(self.position_of(&log).log_start_offset);
        end.high_watermark = Some(self.high_watermark());
        Report { leader_epoch: leadership.leader_epoch, log: Some(end) }
    }

    /// Deletes the records before `start`, as another replica has done while this one was away.
    pub(crate) fn advance_start_offset(&self, leader_epoch: i32, start: i64) -> Result<(), Error> {
        let _held = self.lock()?;
        let log = self.followed_log(leader_epoch)?;
        // Only committed records are deleted.
        self.follow_watermark(&log, start.max(self.high_watermark()));
        log.delete_records(start)?;
        self.readers.notify(Event::Other);
        Ok(())
    }

    /// Records below it may have been acknowledged, and are kept in files if they are cut off. A replica outside the ISR cannot tell
    /// which were: its high watermark lags, and the election may have been unclean.
    fn kept_end(&self) -> i64 {
        if !self.is_in_isr() {
            return self.log().end_offset();
        }
        let acknowledged = self.acknowledged_end.load(Ordering::Relaxed);
        self.high_watermark().max(acknowledged)
    }

    pub(crate) fn is_in_isr(&self) -> bool {
        self.leadership().isr.contains(&self.node_id)
    }

    /// Does no other broker have a replica?
    pub(crate) fn is_alone(&self) -> bool {
        self.leadership().replicas.len() == 1
    }

    /// Sets the high watermark that was written before the broker stopped. Committed records stay committed, whichever
    /// broker leads now.
    pub fn restore_high_watermark(&self) {
        let _held = self.role.lock();
        let home = self.home();
        if home.directory.shutdown() != Shutdown::Clean {
            self.recovered_end.store(home.log.end_offset(), Ordering::Relaxed);
        }
        let known = home.directory.committed_offset(&self.name.to_string());
        if let Some(offset) = known {
            self.high_watermark.advance(offset.min(home.log.end_offset()));
        }
    }

    /// Takes over the high watermark that the log had when its topic was deleted.
    pub(crate) fn restore_high_watermark_to(&self, offset: i64) {
        let _held = self.lock();
        self.high_watermark.advance(offset.min(self.log().end_offset()));
    }

    /// Prepares the log for a new leader.
    ///
    /// Without leader epochs nothing says where the two logs diverge. Then only committed records are kept.
    pub fn begin_following(&self, leader_epoch: i32, now: i64) -> Result<(), Error> {
        let _held = self.lock()?;
        let log = self.followed_log(leader_epoch)?;
        if log.latest_epoch().is_none() && self.high_watermark() < log.end_offset() {
            log.truncate(self.high_watermark(), now)?;
        }
        Ok(())
    }

    /// Appends the leader's batches unchanged, and then takes over its high watermark and log start offset.
    ///
    /// The order matters: the high watermark is at most the end of the log, and the log start offset at most the high
    /// watermark.
    ///
    /// Batches of a later epoch than this broker asked in are left out, with all after them. The sender has lost the lead
    /// before it sent them, and they need not continue this log (KAFKA-18723).
    pub fn append_fetched(
        &self,
        asked: &Wanted,
        batches: &[Batch],
        leader: LeaderState,
        now: i64,
    ) -> Result<Position, Error> {
        let is_later = |batch: &Batch| asked.leader_epoch < batch.header().leader_epoch;
        let count = batches.iter().position(is_later).unwrap_or(batches.len());
        let batches = &batches[..count];
        self.step(asked, |log| {
            if let Some(first) = batches.first() {
                let base_offset = first.header().base_offset;
                let end = log.end_offset();
                let is_empty = log.start_offset() == end;
                // The leader's log may begin inside a batch. The leader sends the whole batch.
                if is_empty && base_offset < end && end < first.header().next_offset() {
                    self.high_watermark.reset(base_offset);
                    self.durable_start.fetch_min(base_offset, Ordering::Relaxed);
                    log.begin_copy(base_offset, log.producer_state(now)?, now)?;
                }
                log.append_assigned(batches, now)?;
            }
            self.follow_watermark(log, leader.high_watermark);
            if self.is_end_unconfirmed()
                && leader.high_watermark <= log.end_offset()
                && self.is_in_isr()
            {
                self.confirm_end();
            }
            let start = leader.log_start_offset.min(self.high_watermark());
            if log.start_offset() < start {
                log.delete_records(start)?;
                self.readers.notify(Event::Other);
            }
            Ok(())
        })
    }

    pub(crate) fn is_flush_due(&self, now: fn() -> i64) -> bool {
        self.home.load().log.flush_due(now())
    }

    /// Flushes the log if the topic asks for that. The leader may count only on records that are on disk then.
    pub async fn flush_fetched(&self, position: Position, now: i64) -> Result<(), Error> {
        if self.log().flush_due(now) { self.flush(position.offset).await } else { Ok(()) }
    }

    pub(crate) fn truncation_offset(&self, leader: EpochEnd) -> i64 {
        let (epoch, end_offset) = self.log().end_offset_for_epoch(leader.epoch);
        follower::truncation_offset(leader, EpochEnd { epoch, end_offset })
    }

    /// Truncates the log at the end of the leader's.
    pub fn truncate_to(&self, asked: &Wanted, to: i64, now: i64) -> Result<Position, Error> {
        let high_watermark = self.high_watermark();
        let leadership = self.leadership();
        // Only an unclean election may take committed records, and it leaves no follower in the ISR.
        if to < high_watermark
            && leadership.isr.contains(&self.node_id)
            && leadership.leader_epoch == asked.leader_epoch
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
            let path = self.home().directory.path().join(self.name.to_string());
            let position = 0;
            return Err(StorageError::Corrupt { path, position, reason }.into());
        }
        // Not under the partition's lock, for which changes of leaders wait.
        let copy = if to < self.kept_end() { self.log().copy_before_cut(to, now)? } else { None };
        self.step(asked, |log| self.truncate_followed(log, to, copy, now))
    }

    /// Deletes all records, because the leader's log begins at `start`, after the end of this one.
    pub fn start_over(&self, asked: &Wanted, start: i64, now: i64) -> Result<Position, Error> {
        self.start_over_with(asked, start, Producers::default(), now)
    }

    /// As [`Self::start_over`], and takes over what the leader's `producers` have written before `start`.
    pub(crate) fn start_over_with(
        &self,
        asked: &Wanted,
        start: i64,
        producers: Producers,
        now: i64,
    ) -> Result<Position, Error> {
        self.step(asked, |log| {
            warn!(
                partition = %self.name,
                end = log.end_offset(),
                start,
                "the leader's log begins after the end of this one: deleting all records here"
            );
            log.begin_copy(start, producers, now)?;
            self.high_watermark.reset(start);
            self.readers.notify(Event::Committed);
            Ok(())
        })
    }

    /// Deletes all records, because the leader has the next ones only in remote storage. The log then starts at `start`, and goes
    /// on at `state.offset`. Waits for the disk.
    pub fn begin_at_tier(
        &self,
        asked: &Wanted,
        start: i64,
        state: &LogState,
        now: i64,
    ) -> Result<Position, Error> {
        self.step(asked, |log| {
            log.begin_at(start, state, now)?;
            info!(partition = %self.name, start, local_start = state.offset, "the replica begins after the remote segments");
            self.high_watermark.reset(state.offset);
            self.readers.notify(Event::Committed);
            Ok(())
        })
    }

    /// Lets the producers of the batches below `end` expire as the leader's `producers` do.
    pub(crate) fn begin_backlog(
        &self,
        asked: &Wanted,
        producers: Option<&Producers>,
        end: i64,
    ) -> Result<Position, Error> {
        self.step(asked, |log| Ok(log.begin_backlog(producers, end)?))
    }

    fn step(
        &self,
        asked: &Wanted,
        change: impl FnOnce(&Log) -> Result<(), Error>,
    ) -> Result<Position, Error> {
        let role = self.lock()?;
        let log = self.followed_log(asked.leader_epoch)?;
        self.assert_invariants(&role);
        let here = self.position_of(&log);
        let then = asked.position;
        if (here.offset, here.last_epoch) == (then.offset, then.last_epoch) {
            self.check_positions(&log)?;
            change(&log)?;
        }
        Ok(self.position_of(&log))
    }

    fn truncate_followed(
        &self,
        log: &Log,
        to: i64,
        copy: Option<PathBuf>,
        now: i64,
    ) -> Result<(), Error> {
        let end = log.end_offset();
        let high_watermark = self.high_watermark();
        let kept_end = self.kept_end();
        let acknowledged_end = self.acknowledged_end.load(Ordering::Relaxed);
        if to < high_watermark {
            // Until it is known where the log ends, no checkpoint may call committed what will be cut off.
            self.high_watermark.reset(log.start_offset());
        }
        // After a kill the high watermark may be too low. A log that loses all records is therefore kept too: that takes only renames.
        let (cut, renamed) = if to < kept_end || to <= log.start_offset() {
            log.truncate_and_keep(to, now)?
        } else {
            (log.truncate(to, now)?, Vec::new())
        };
        let files: Vec<PathBuf> = copy.into_iter().chain(renamed).collect();
        let recovered_end = self.recovered_end.fetch_min(cut, Ordering::Relaxed);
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
        self.acknowledged_end.fetch_min(cut, Ordering::Relaxed);
        self.follow_watermark(log, high_watermark.min(cut));
        debug_assert!(
            self.high_watermark() <= cut,
            "the high watermark {} is beyond the truncation to {cut}",
            self.high_watermark()
        );
        // Clients may have read what is gone.
        self.readers.notify(Event::Committed);
        Ok(())
    }

    /// Takes over the leader's high watermark, as far as the log reaches.
    fn follow_watermark(&self, log: &Log, high_watermark: i64) {
        let to = high_watermark.min(log.end_offset()).max(log.start_offset());
        if to != self.high_watermark() {
            self.high_watermark.reset(to);
            self.readers.notify(Event::Committed);
            log.forget_ended_transactions(to);
        }
    }

    /// The log, if this broker follows in `leader_epoch`. The caller holds the partition's lock.
    fn followed_log(&self, leader_epoch: i32) -> Result<std::sync::Arc<Log>, Error> {
        let leadership = self.leadership();
        if leadership.leader_epoch != leader_epoch || leadership.leader == self.node_id {
            return Err(Error::FencedLeaderEpoch);
        }
        Ok(self.log())
    }
}

impl Error {
    /// Is the leader's answer at fault, and not this log?
    pub(crate) fn is_of_the_answer(&self) -> bool {
        matches!(
            self,
            Self::Storage(
                StorageError::UnexpectedOffset { .. } | StorageError::InvalidRecord { .. }
            )
        )
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use protocol::batch::Builder;
    use storage::producers::Origin;

    use super::{
        super::{
            Isolation,
            readers::{Changes, Interest},
            tests::{MARKER, NODE, leadership, partition},
        },
        *,
    };

    /// The leader's records leave it as they are by then. It may have lost the lead and have another leader's records.
    #[test]
    fn records_of_a_later_epoch_than_it_asked_in_are_not_taken() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        leader.append_marker(&MARKER, 0).unwrap();
        leader.lead(leadership(NODE, 5), 0);
        leader.append_marker(&MARKER, 0).unwrap();
        let follower = partition(dirs.1.path());
        follower.lead(leadership(2, 4), 0);
        let position = fetch(&follower, &leader, 4);
        assert_eq!((position.offset, position.last_epoch), (1, 3));
        assert_eq!(follower.high_watermark(), 1);
        follower.lead(leadership(2, 5), 0);
        let position = fetch(&follower, &leader, 5);
        assert_eq!((position.offset, position.last_epoch), (2, 5));
    }

    #[test]
    fn a_bad_response_that_begins_below_an_empty_log_breaks_no_invariant() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        let follower = partition(dirs.1.path());
        let mut batch = Builder::new();
        for _ in 0..3 {
            batch.push(0, None, Some(b"value"), &[]);
        }
        let batch = batch.build().unwrap();
        leader.append_own(&batch, 3, Origin::Client, 0).unwrap();
        follower.lead(leadership(2, 4), 0);
        follower.log().truncate_fully(1, 0).unwrap();
        follower.high_watermark.reset(1);

        let wanted = Wanted { leader_epoch: 4, position: follower.position() };
        let state = LeaderState { high_watermark: 3, log_start_offset: 1 };
        let overlapping = [batch.clone(), batch];
        let appended = follower.append_fetched(&wanted, &overlapping, state, 0);
        assert!(appended.is_err());
        assert_eq!(fetch(&follower, &leader, 4).offset, 3);
    }

    /// The fetcher writes the checkpoint if the position lags. It did not, and a kill brought the deleted records back.
    #[test]
    fn a_start_offset_inside_the_first_batch_is_checkpointed_again() {
        let dir = tempfile::tempdir().unwrap();
        let follower = partition(dir.path());
        let mut batch = Builder::new();
        (0..3).for_each(|_| batch.push(0, None, Some(b"value"), &[]));
        let batch = batch.build().unwrap();
        follower.lead(leadership(2, 4), 0);
        follower.log().truncate_fully(1, 0).unwrap();
        follower.high_watermark.reset(1);
        let start = follower.start_to_checkpoint().unwrap();
        follower.note_checkpointed(&start).unwrap();

        let wanted = Wanted { leader_epoch: 4, position: follower.position() };
        let state = LeaderState { high_watermark: 3, log_start_offset: 1 };
        let position = follower.append_fetched(&wanted, &[batch], state, 0).unwrap();
        assert_eq!((position.log_start_offset, follower.log().start_offset()), (0, 1));

        // A checkpoint that began before the append may end after it.
        follower.note_checkpointed(&start).unwrap();
        assert_eq!(follower.position(), position);
    }

    /// Nobody asks a follower how far consumers may read, which is when a leader forgets them.
    #[test]
    fn a_follower_forgets_transactions_below_the_high_watermark() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        let follower = partition(dirs.1.path());
        follower.lead(leadership(2, 4), 0);
        let mut batch = Builder::new().producer(7, 0, 0).transactional();
        batch.push(0, None, Some(b"value"), &[]);
        let batch = batch.build().unwrap();
        leader.append_own(&batch, 3, Origin::Client, 0).unwrap();
        leader.append_marker(&MARKER, 0).unwrap();
        assert_eq!(fetch(&follower, &leader, 4).offset, 2);
        // Were it still known, it would hold back who may not read its end.
        assert_eq!(follower.log().last_stable_offset(1, 0).unwrap(), 1);
    }

    #[test]
    fn readers_hear_that_all_records_are_cut_off() {
        let dirs = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let leader = partition(dirs.0.path());
        leader.append_marker(&MARKER, 0).unwrap();
        let follower = Arc::new(partition(dirs.1.path()));
        follower.lead(leadership(2, 4), 0);
        assert_eq!(fetch(&follower, &leader, 4).offset, 1);
        let changes = Arc::<Changes>::default();
        let interest = Interest::new(&follower, Isolation::ReadUncommitted, &changes, 7);
        interest.listen();
        let asked = Wanted { leader_epoch: 4, position: follower.position() };
        follower.truncate_to(&asked, 0, 0).unwrap();
        assert_eq!(changes.take(), [7]);
    }

    /// Takes over what the leader has, as one that asks in `leader_epoch`.
    fn fetch(follower: &Partition, leader: &Partition, leader_epoch: i32) -> Position {
        let asked = Wanted { leader_epoch, position: follower.position() };
        let log = leader.log();
        let sent = log.read(asked.position.offset, 1 << 20, true, log.end_offset());
        let batches = Batch::whole(sent.and_then(|slice| slice.read()).unwrap()).unwrap();
        let state = LeaderState { high_watermark: leader.high_watermark(), log_start_offset: 0 };
        follower.append_fetched(&asked, &batches, state, 0).unwrap()
    }
}
