//! The judge. It sees what clients see and what the disks hold, and nothing inside a node. A broken promise panics at once.

mod copies;
mod costs;
mod exceptions;
mod groups;
mod members;
mod mirrors;
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use protocol::error::ErrorCode;
use simulator::now;

pub(crate) use self::{
    copies::{Copies, check_aborted, compare_replicas, is_internal, last_roll},
    costs::Recovery,
    exceptions::Exception,
    mirrors::{compare_clusters, has_only_late_markers},
};
use crate::{clients::GROUPS, setup::Partition};

/// Ids rise in the order of sending.
pub(crate) type RecordId = usize;
pub(crate) type TransactionId = usize;

#[derive(Default)]
pub(crate) struct Judge(Mutex<History>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// Open or aborted.
    NotCommitted,
    /// A commit was sent.
    InDoubt,
    /// A commit was acknowledged, or a client has read a part of it.
    Committed,
}

/// What a `read_committed` consumer finds in a range of offsets.
pub(crate) struct Read {
    pub(crate) began: Duration,
    pub(crate) offsets: Range<i64>,
    pub(crate) stable_offset: i64,
    pub(crate) records: Vec<(i64, RecordId)>,
}

/// What a read that begins now must show.
pub(crate) struct Promises {
    records: Vec<RecordId>,
    start_offset: i64,
}

#[derive(Default)]
struct History {
    records: Vec<Record>,
    transactions: Vec<Transaction>,
    offsets: BTreeMap<(Partition, i64), RecordId>,
    deletions: BTreeMap<Partition, Deletion>,
    /// By the id of a transactional producer.
    groups: BTreeMap<i64, &'static str>,
    /// No disk has one of their markers, offsets or states any more.
    groups_with_loss: BTreeSet<&'static str>,
    /// The same for one of their batches.
    producers_with_loss: BTreeSet<(Partition, Option<i64>)>,
    /// The offsets of the markers that no disk has any more, each with the name of its partition.
    lost_markers: BTreeSet<(String, i64)>,
    /// Clients read copies too.
    has_mirror: bool,
    group: groups::Group,
    exceptions: BTreeMap<Exception, usize>,
}

#[derive(Debug)]
struct Record {
    partition: Partition,
    producer: Option<i64>,
    transaction: Option<TransactionId>,
    offset: Option<i64>,
    /// Where the partition ended when it was sent, for a record that is acknowledged without its offset.
    offset_min: i64,
    /// When it was first acknowledged or read.
    promised_at: Option<Duration>,
    /// Its topic was deleted.
    is_deleted: bool,
    /// Why it may be lost.
    exception: Option<Exception>,
}

struct Transaction {
    began: Duration,
    group: &'static str,
    outcome: Outcome,
    may_arrive_again: bool,
}

/// The highest offsets of DeleteRecords.
#[derive(Clone, Copy, Default)]
struct Deletion {
    requested: i64,
    acknowledged: i64,
    /// An acknowledgement up to here may still be on its way from a disk that is gone.
    destroyed: i64,
}

pub(crate) fn key_of(record: RecordId) -> usize {
    if has_own_key(record) { record } else { record % 16 }
}

/// Half of the keys are never written again, so that a compaction must keep old records too.
fn has_own_key(record: RecordId) -> bool {
    record.is_multiple_of(2)
}

impl Judge {
    pub(crate) fn send(
        &self,
        partition: Partition,
        producer: Option<i64>,
        transaction: Option<TransactionId>,
        count: usize,
    ) -> Range<RecordId> {
        let mut history = self.history();
        let group = transaction.map(|it| history.transactions[it].group);
        history.groups.extend(producer.zip(group));
        let last = history.placed(partition, 0..i64::MAX).next_back();
        let offset_min = last.and_then(|id| history.records[id].offset).unwrap_or(0);
        let records = &mut history.records;
        let first = records.len();
        records.resize_with(first + count, || Record {
            partition,
            producer,
            transaction,
            offset: None,
            offset_min,
            promised_at: None,
            is_deleted: false,
            exception: None,
        });
        first..first + count
    }

    pub(crate) fn acknowledge(&self, records: Range<RecordId>, base_offset: Option<i64>) {
        for (delta, id) in (0..).zip(records) {
            self.history().promise(id, base_offset.map(|it| it + delta));
        }
    }

    /// A real producer would exit, or write its batches a second time in a new epoch.
    pub(crate) fn fatal_error(&self, partition: Partition, producer: i64, error: ErrorCode) {
        let mut history = self.history();
        if history.producers_with_loss.contains(&(partition, Some(producer))) {
            return history.count(Exception::EveryDisk);
        }
        let group = history.groups.get(&producer).copied().unwrap_or_default();
        history.break_transaction(
            group,
            format!("fatal error: producer {producer} gets {error:?} from {partition}"),
        );
    }

    pub(crate) fn begin(&self, group: &'static str) -> TransactionId {
        let transactions = &mut self.history().transactions;
        transactions.push(Transaction {
            began: now(),
            group,
            outcome: Outcome::NotCommitted,
            may_arrive_again: false,
        });
        transactions.len() - 1
    }

    pub(crate) fn end(&self, transaction: TransactionId, outcome: Outcome) {
        self.history().transactions[transaction].outcome = outcome;
    }

    /// An attempt of this OffsetCommit got no response, so it may overtake later commits.
    pub(crate) fn may_arrive_again(&self, commit: TransactionId) {
        self.history().transactions[commit].may_arrive_again = true;
    }

    pub(crate) fn request_deletion(&self, partition: Partition, offset: i64) {
        let deletions = &mut self.history().deletions;
        let requested = &mut deletions.entry(partition).or_default().requested;
        *requested = offset.max(*requested);
    }

    pub(crate) fn acknowledge_deletion(&self, partition: Partition, offset: i64) {
        let deletions = &mut self.history().deletions;
        let deletion = deletions.entry(partition).or_default();
        if deletion.destroyed < offset {
            deletion.acknowledged = offset.max(deletion.acknowledged);
        }
    }

    pub(crate) fn delete_topic(&self, topic: &str) {
        let mut history = self.history();
        history.offsets.retain(|(it, _), _| it.topic != topic);
        history.deletions.retain(|it, _| it.topic != topic);
        for record in history.records.iter_mut().filter(|it| it.partition.topic == topic) {
            (record.promised_at, record.is_deleted) = (None, true);
        }
    }

    /// Replicas may have deleted the records before this offset.
    pub(crate) fn deleted_below(&self, partition: Partition) -> i64 {
        self.history().deletion(partition).requested
    }

    pub(crate) fn read(&self, partition: Partition, read: &Read) {
        let (mut history, mut last_of_producers) = (self.history(), BTreeMap::new());
        for &(offset, id) in &read.records {
            history.promise(id, Some(offset));
            let record = &history.records[id];
            assert_eq!(record.partition, partition, "misplaced: record {id}");
            let last = record.producer.and_then(|it| last_of_producers.insert(it, id));
            assert!(last < Some(id), "reordered: record {id} follows {last:?}: {record:?}");
            if let Some(transaction) = record.transaction {
                history.see(transaction, &format!("{partition} at {offset}"));
            }
        }
        let is_skipped = |id: &RecordId| {
            let record = &history.records[*id];
            let may_be_compacted = partition.is_compacted() && !has_own_key(*id);
            let is_read =
                read.records.binary_search_by_key(&record.offset, |(at, _)| Some(*at)).is_ok();
            history.is_due(record)
                && record.promised_at < Some(read.began)
                && !may_be_compacted
                && !is_read
        };
        for id in Vec::from_iter(history.placed(partition, read.offsets.clone()).filter(is_skipped))
        {
            history.miss(id);
        }
    }

    pub(crate) fn read_offset(&self, group: &str, read: Option<TransactionId>) {
        let mut history = self.history();
        if let Some(transaction) = read {
            history.see(transaction, &format!("the offset of group {group}"));
        }
        let is_committed = |it: &Transaction| it.group == group && it.outcome == Outcome::Committed;
        let committed = history.transactions.iter().rposition(is_committed);
        if read < committed && !read.is_some_and(|it| history.transactions[it].may_arrive_again) {
            history.break_transaction(
                group,
                format!("offset lost: group {group} has {read:?}, not {committed:?}"),
            );
        }
    }

    /// Whether the group has committed since that time. One that has lost its state may be stuck behind a hanging transaction.
    pub(crate) fn has_gone_on(&self, group: &str, since: Duration) -> bool {
        let mut history = self.history();
        let mut recent = history.transactions.iter().rev().take_while(|it| since <= it.began);
        let has_committed = recent.any(|it| it.group == group && it.outcome == Outcome::Committed);
        if group == GROUPS[0] {
            // A plain commit replaces all that was lost.
            history.groups_with_loss.retain(|it| *it != group || !has_committed);
            return has_committed;
        }
        has_committed || history.groups_with_loss.contains(group)
    }

    pub(crate) fn promises(&self, partition: Partition) -> Promises {
        let history = self.history();
        let is_due = |it: &Record| it.partition == partition && history.is_due(it);
        Promises {
            records: Vec::from_iter(
                (0..history.records.len()).filter(|id| is_due(&history.records[*id])),
            ),
            start_offset: history.deletion(partition).acknowledged,
        }
    }

    /// Checks a read of the whole partition. `end_offset` is that of a record which was written after the promises were taken.
    pub(crate) fn audit(
        &self,
        partition: Partition,
        promises: Promises,
        read: &Read,
        end_offset: i64,
    ) {
        self.read(partition, read);
        let mut history = self.history();
        let (start, deleted) = (read.offsets.start, history.deletion(partition).requested);
        assert!(
            promises.start_offset <= start,
            "undeleted: {partition} starts at {start}, not at {}",
            promises.start_offset
        );
        let hangs = read.offsets.end <= end_offset;
        if hangs {
            let first =
                history.placed(partition, read.stable_offset..read.stable_offset + 1).next();
            let producer = first.and_then(|id| history.records[id].producer);
            // A batch that was never acknowledged may be of any group.
            let group =
                producer.map_or(history.groups_with_loss.last(), |it| history.groups.get(&it));
            let group = group.copied().unwrap_or_default();
            history.break_transaction(
                group,
                format!("hanging: a transaction stops {partition} at {}", read.stable_offset),
            );
        }
        let found = BTreeSet::from_iter(read.records.iter().map(|(_, id)| *id));
        let old = found.iter().find(|it| history.records[**it].is_deleted);
        assert_eq!(old, None, "undeleted: {partition} has a record of the former topic");
        let last_of_keys =
            BTreeMap::from_iter(read.records.iter().map(|(offset, id)| (key_of(*id), *offset)));
        let has_shrunk = history.has_loss(partition);
        for id in promises.records {
            let record = &mut history.records[id];
            let offset = record.offset.unwrap_or(if has_shrunk { 0 } else { record.offset_min });
            let is_compacted =
                partition.is_compacted() && Some(&offset) < last_of_keys.get(&key_of(id));
            let is_out_of_reach = hangs && record.offset.is_none_or(|it| read.offsets.end <= it);
            if found.contains(&id) {
                // If a fault had destroyed it, its producer has written it again.
                record.exception = None;
            } else if record.promised_at.is_some()
                && !is_compacted
                && !is_out_of_reach
                && deleted.min(start) <= offset
            {
                history.miss(id);
            }
        }
    }

    pub(crate) fn count(&self, exception: Exception) {
        self.history().count(exception);
    }

    /// What the run has done, and how often it has used each exception.
    pub(crate) fn counts(&self) -> Vec<(String, usize)> {
        let history = self.history();
        let promised = history.records.iter().filter(|it| it.promised_at.is_some());
        let committed = history.transactions.iter().filter(|it| it.outcome == Outcome::Committed);
        let uses = |it: Exception| {
            (
                format!("exception: {}", it.sentence()),
                history.exceptions.get(&it).copied().unwrap_or(0),
            )
        };
        let work = [
            ("acknowledged records".to_owned(), promised.count()),
            ("commits".to_owned(), committed.count()),
        ];
        let of_mirrors = Exception::OF_MIRRORS.into_iter().filter(|_| history.has_mirror);
        work.into_iter().chain(Exception::ALL.into_iter().chain(of_mirrors).map(uses)).collect()
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap()
    }
}

impl History {
    fn promise(&mut self, id: RecordId, offset: Option<i64>) {
        if self.records[id].is_deleted {
            return;
        }
        if let Some(offset) = offset {
            if self.records[id].offset.is_some_and(|it| it != offset) {
                self.lose(id, &format!("doubled or moved to {offset}"));
            }
            let place = (self.records[id].partition, offset);
            if let Some(other) = self.offsets.get(&place).copied().filter(|it| *it != id) {
                self.excuse_false_duplicate(other.min(id), other.max(id));
                // The acknowledgement of a record that is lost can arrive after that of its successor.
                if self.records[other].exception.is_none() && self.records[id].exception.is_some() {
                    return self.lose(id, "lost");
                }
                self.lose(other, &format!("lost, and replaced by record {id}"));
            }
            self.offsets.insert(place, id);
            self.records[id].offset = Some(offset);
        }
        self.records[id].promised_at.get_or_insert(now());
    }

    /// In transaction version 1, a producer whose state is lost can get an epoch again. Its new batch then passes for a retry.
    fn excuse_false_duplicate(&mut self, earlier: RecordId, later: RecordId) {
        let producer = self.records[earlier].producer;
        let is_version_1 = producer.and_then(|it| self.groups.get(&it)) == Some(&GROUPS[1]);
        let later = &mut self.records[later];
        if is_version_1 && later.producer == producer && self.groups_with_loss.contains(GROUPS[1]) {
            later.exception.get_or_insert(Exception::CoordinatorState);
        }
    }

    /// The records that were acknowledged or read at these offsets.
    fn placed(
        &self,
        partition: Partition,
        offsets: Range<i64>,
    ) -> impl DoubleEndedIterator<Item = RecordId> {
        self.offsets.range((partition, offsets.start)..(partition, offsets.end)).map(|(_, id)| *id)
    }

    fn is_due(&self, record: &Record) -> bool {
        let is_committed = |id: TransactionId| self.transactions[id].outcome == Outcome::Committed;
        record.promised_at.is_some() && record.transaction.is_none_or(is_committed)
    }

    /// A consumer does not see the record. It may be in the log, and aborted.
    fn miss(&mut self, id: RecordId) {
        self.excuse_gap(id);
        let record = &mut self.records[id];
        if record
            .transaction
            .is_some_and(|it| self.groups_with_loss.contains(self.transactions[it].group))
        {
            record.exception.get_or_insert(Exception::CoordinatorState);
        }
        self.lose(id, "lost");
    }

    fn lose(&mut self, id: RecordId, how: &str) {
        let record = &mut self.records[id];
        let Some(exception) = record.exception else {
            panic!("{how}: record {id}: {record:?}");
        };
        record.promised_at = None;
        if let Some(offset) = record.offset.take() {
            self.offsets.remove(&(record.partition, offset));
        }
        self.count(exception);
    }

    fn see(&mut self, transaction: TransactionId, place: &str) {
        let before =
            std::mem::replace(&mut self.transactions[transaction].outcome, Outcome::Committed);
        if before == Outcome::NotCommitted {
            self.break_transaction(
                self.transactions[transaction].group,
                format!(
                    "dirty read: transaction {transaction} is not committed, and shows in {place}"
                ),
            );
        }
    }

    fn break_transaction(&mut self, group: &str, how: String) {
        assert!(self.groups_with_loss.contains(group), "{how}");
        self.count(Exception::CoordinatorState);
    }

    /// Whether every disk has lost one of the partition's batches.
    fn has_loss(&self, partition: Partition) -> bool {
        self.producers_with_loss.iter().any(|(it, _)| *it == partition)
    }

    fn deletion(&self, partition: Partition) -> Deletion {
        self.deletions.get(&partition).copied().unwrap_or_default()
    }

    fn count(&mut self, exception: Exception) {
        *self.exceptions.entry(exception).or_default() += 1;
    }
}
