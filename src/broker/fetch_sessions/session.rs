//! One fetch session: its partitions, and which of them the next request reads.
//!
//! An incremental response leaves out unchanged partitions. A partition that had data goes to the end of the session's order, so that
//! a busy partition cannot starve the others when `max_bytes` is small.
//!
//! The cost of a fetch depends on the traffic, not on the number of partitions. A partition is read only if it is due: the request names
//! it, it has changed since its last read, or that read left something to report. The response would omit all others anyway.

use std::{collections::HashMap, sync::Arc};

use kafka_protocol::messages::TopicName;
use parking_lot::{Mutex, MutexGuard};
use replication::partition::readers::{ChangedPartitions, ReadSubscription};

use super::{
    FetchClient, FetchPlan, FetchPosition, PartitionStatus, SessionEntry, SessionError,
    SessionRequest, TopicIdPartition,
};

#[derive(Debug)]
pub(super) struct FetchSession {
    pub(super) reader: FetchClient,
    epoch: i32,
    by_id: bool,
    pub(super) used_at: i64,
    /// The session has left the table, and its partitions no longer count against the limit. A request may still refer to it.
    pub(super) is_removed: bool,
    /// The partitions by number. The session chooses the numbers, so their hash need not resist a client.
    partitions: HashMap<u64, CachedPartition, foldhash::fast::FixedState>,
    /// The number of each partition in `partitions`.
    numbers: HashMap<TopicIdPartition, u64>,
    /// The numbers of the partitions that are [`DueState::Yes`] or [`DueState::Settled`], unordered. It may include forgotten ones.
    listed: Vec<u64>,
    changes: Arc<ChangedPartitions>,
    /// The next number or order to assign. It is greater than all that are in use.
    next: u64,
}

#[derive(Debug)]
struct CachedPartition {
    key: TopicIdPartition,
    order: u64,
    position: FetchPosition,
    high_watermark: i64,
    log_start_offset: i64,
    interest: Option<Arc<ReadSubscription>>,
    due: DueState,
}

/// Whether the next request reads a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DueState {
    No,
    Yes,
    /// The partition is not due, but its number is still in [`FetchSession::listed`].
    Settled,
}

/// Records the statuses of a response in its session, which is locked meanwhile.
pub(crate) struct StatusRecorder<'a> {
    pub(super) plan: &'a FetchPlan,
    pub(super) session: MutexGuard<'a, FetchSession>,
}

impl StatusRecorder<'_> {
    /// Records a partition's status, and returns whether the partition belongs in the response.
    pub(crate) fn record_status(&mut self, entry: &SessionEntry, status: PartitionStatus) -> bool {
        let plan = self.plan;
        let session = &mut *self.session;
        let Some(cached) = session.partitions.get_mut(&entry.number) else {
            return true;
        };
        // A follower ignores the start offset beside a diverging epoch, and in a response that it drops. It needs that offset to join the
        // ISR.
        let lacks_start = session.reader.follower.is_some()
            && (0..status.log_start_offset).contains(&cached.position.start_offset);
        let has_changed = status.has_records
            || lacks_start
            || status.is_urgent
            || cached.high_watermark != status.high_watermark
            || cached.log_start_offset != status.log_start_offset;
        // After an error, -1 makes the next response include the partition.
        cached.high_watermark = if status.is_error { -1 } else { status.high_watermark };
        cached.log_start_offset = status.log_start_offset;
        if cached.interest.as_ref().map(Arc::as_ptr) != entry.interest.as_ref().map(Arc::as_ptr) {
            cached.interest.clone_from(&entry.interest);
        }
        if status.has_records && plan.incremental {
            cached.order = session.next;
            session.next += 1;
            cached.make_due(entry.number, &mut session.listed);
        } else if status.is_settled
            && !lacks_start
            && session.epoch == plan.next_epoch
            && cached.due == DueState::Yes
        {
            // The epoch is compared because a later request may have made the partition due again.
            cached.due = DueState::Settled;
        }
        has_changed || !plan.incremental
    }
}

impl FetchSession {
    pub(super) fn new(request: &SessionRequest, now: i64) -> Self {
        let mut session = Self {
            reader: request.reader,
            epoch: 1,
            by_id: request.by_id,
            used_at: now,
            is_removed: false,
            partitions: HashMap::default(),
            numbers: HashMap::with_capacity(request.positions.len()),
            listed: Vec::new(),
            changes: Arc::default(),
            next: 0,
        };
        for (key, position) in &request.positions {
            session.upsert(key.clone(), *position);
        }
        session
    }

    pub(super) fn len(&self) -> usize {
        self.partitions.len()
    }

    /// Applies an incremental request. A refusal changes nothing.
    pub(super) fn update(&mut self, request: SessionRequest, now: i64) -> Result<(), SessionError> {
        if self.is_removed {
            return Err(SessionError::NotFound);
        }
        if self.epoch != request.epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if self.by_id != request.by_id {
            return Err(SessionError::TopicIds);
        }
        self.used_at = now;
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        for number in self.changes.take() {
            self.make_due(number);
        }
        if self.reader != request.reader {
            self.reader = request.reader;
            self.make_all_due();
        }
        for (key, position) in request.positions {
            self.upsert(key, position);
        }
        for key in request.forgotten {
            self.forget(&key);
        }
        Ok(())
    }

    /// Returns the partitions that have changed since the changes were last taken, and makes them due.
    pub(super) fn changed_entries(&mut self) -> Vec<SessionEntry> {
        let mut changed = self.changes.take();
        changed.sort_unstable();
        changed.dedup();
        let mut entries = Vec::with_capacity(changed.len());
        for number in changed {
            entries.extend(self.make_due(number).map(|cached| cached.entry(number)));
        }
        entries
    }

    fn upsert(&mut self, mut key: TopicIdPartition, position: FetchPosition) {
        if let Some(number) = self.numbers.get(&key)
            && let Some(cached) = self.partitions.get_mut(number)
        {
            cached.position = position;
            return cached.make_due(*number, &mut self.listed);
        }
        // The name is a slice of the request's frame, and would keep all of it in memory.
        key.topic = TopicName(key.topic.to_string().into());
        let number = self.next;
        self.next += 1;
        self.listed.push(number);
        self.numbers.insert(key.clone(), number);
        let cached = CachedPartition {
            key,
            order: number,
            position,
            high_watermark: -1,
            log_start_offset: -1,
            interest: None,
            due: DueState::Yes,
        };
        self.partitions.insert(number, cached);
    }

    fn forget(&mut self, key: &TopicIdPartition) {
        if let Some(number) = self.numbers.remove(key) {
            self.partitions.remove(&number);
        }
    }

    /// Makes the next request read a partition. Returns `None` if the session no longer has it.
    fn make_due(&mut self, number: u64) -> Option<&CachedPartition> {
        let cached = self.partitions.get_mut(&number)?;
        cached.make_due(number, &mut self.listed);
        Some(cached)
    }

    pub(super) fn make_all_due(&mut self) {
        for (number, cached) in &mut self.partitions {
            cached.make_due(*number, &mut self.listed);
        }
    }

    /// Returns the partitions that are due, in response order. They stay due until a response has settled them.
    pub(super) fn due_entries(&mut self) -> Vec<SessionEntry> {
        let mut entries = Vec::with_capacity(self.listed.len());
        self.listed.retain(|number| match self.partitions.get_mut(number) {
            Some(cached) if cached.due == DueState::Yes => {
                entries.push(cached.entry(*number));
                true
            }
            Some(cached) => {
                cached.due = DueState::No;
                false
            }
            None => false,
        });
        entries.sort_unstable_by_key(|entry| entry.order);
        entries
    }

    /// Returns the plan for the current request. `shared` is the lock that holds this session.
    pub(super) fn plan(
        &mut self,
        shared: &Arc<Mutex<Self>>,
        id: i32,
        incremental: bool,
    ) -> FetchPlan {
        FetchPlan {
            session_id: id,
            session: Some(Arc::clone(shared)),
            next_epoch: self.epoch,
            incremental,
            changes: Some(Arc::clone(&self.changes)),
            entries: self.due_entries(),
        }
    }
}

impl CachedPartition {
    fn make_due(&mut self, number: u64, listed: &mut Vec<u64>) {
        if std::mem::replace(&mut self.due, DueState::Yes) == DueState::No {
            listed.push(number);
        }
    }

    fn entry(&self, number: u64) -> SessionEntry {
        SessionEntry {
            order: self.order,
            number,
            key: self.key.clone(),
            position: self.position,
            sent_high_watermark: Some(self.high_watermark),
            interest: self.interest.clone(),
        }
    }
}
