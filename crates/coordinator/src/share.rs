//! The share coordinator: the state machine of one partition of `__share_group_state` (KIP-932).
//!
//! It stores the delivery state of share groups' records for the leaders of their partitions. [`state`] is the state of
//! one group in one partition.
//!
//! - A leader first reads the state. That fences earlier leaders, whose epochs are lower.
//! - A write appends an update record. After a configured number of updates, it appends a full snapshot.
//! - The topic is not compacted. Records before the last snapshot of every partition are deleted. A partition without writes gets a new
//!   snapshot if its old one keeps much of the log from being deleted.
//! - The states of a deleted topic stay until it can no longer be undeleted.

pub mod request;
mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use bytes::Bytes;
use cluster::ClusterImage;
use protocol::{
    error::{DecodeError, ErrorCode},
    records::{
        EncodedRecord,
        share::{ShareRecord, ShareSnapshotValue},
    },
    schema::EncodeError,
};

pub use self::request::SharePartitionKey;
use self::{
    request::{ShareRequest, ShareResponse},
    state::ShareState,
};
use crate::{
    Env, RecordOrigin, StateMachine, Ticket, deleted_topics::DeletedTopics, timers::Timers,
};

pub type Effects = crate::Effects<ShareCoordinator>;

/// The most states that one batch deletes or snapshots again.
const STATES_PER_BATCH: usize = 100;

/// The delay before the tombstones of a deleted topic are retried.
const RETRY_MS: i64 = 1000;

/// An idle state gets a new snapshot when its last one is older than this many records for each state in the coordinator.
const RECORDS_PER_STATE_MAX: i64 = 4;

/// The share states in one partition of `__share_group_state`.
#[derive(Debug, Default)]
pub struct ShareCoordinator {
    states: BTreeMap<SharePartitionKey, StoredShare>,
    timers: Timers<ShareTimer>,
    /// The offset of the last record.
    newest: i64,
    /// The offset up to which the deletion of the log was last requested.
    pruned: i64,
    deleted_topics: DeletedTopics,
}

#[derive(Debug)]
struct StoredShare {
    state: ShareState,
    /// The offset of the state's last snapshot in the log.
    snapshot_offset: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum ShareTimer {
    Prune,
    DropDeletedTopics,
}

/// The task that deletes the log before this offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeleteBefore(pub i64);

impl StateMachine for ShareCoordinator {
    type Request = ShareRequest;
    type Response = ShareResponse;
    type Record = ShareRecord;
    type Task = DeleteBefore;

    fn encode(record: &ShareRecord, out: &mut EncodedRecord) -> Result<(), EncodeError> {
        record.encode(record.latest_version(), out)
    }

    fn decode(key: Bytes, value: Option<Bytes>) -> Result<Option<ShareRecord>, DecodeError> {
        Ok(match ShareRecord::decode(key, value)? {
            ShareRecord::Unknown(_) => None,
            record => Some(record),
        })
    }

    fn handle(&mut self, ticket: Ticket, request: ShareRequest, env: &mut Env<'_>) -> Effects {
        let key = request.key();
        let known = self.states.get(key).map(|kept| &kept.state);
        let decided = match check(key, env.image) {
            // A state is deleted even if its partition is missing, so that a deleted group's state does not return with an undeleted topic.
            Err(_) if known.is_some() && matches!(request, ShareRequest::Delete(_)) => {
                Ok((vec![tombstone(key)], ShareResponse::Done))
            }
            Err(code) => Err(code),
            Ok(current_epoch) => match &request {
                ShareRequest::Initialize(_, initial) => {
                    initialize(key, known, *initial, current_epoch, env.now)
                }
                ShareRequest::Read(_, leader_epoch)
                    if known.is_none() && env.image.undeleted(key.topic_id).is_some() =>
                {
                    begin_again(key, *leader_epoch, env.now)
                }
                ShareRequest::Read(_, leader_epoch) => read(key, known, *leader_epoch),
                ShareRequest::Write(_, write) => {
                    let updates_max = env.config.share.snapshot_update_records_per_snapshot;
                    self::write(key, known, write, updates_max, env.now)
                }
                ShareRequest::Delete(_) => {
                    let append = known.map(|_| tombstone(key)).into_iter().collect();
                    Ok((append, ShareResponse::Done))
                }
                ShareRequest::Summarize(_) => Ok((
                    Vec::new(),
                    ShareResponse::Summary(known.map(ShareState::summary).unwrap_or_default()),
                )),
            },
        };
        match decided {
            Ok((append, response)) => Effects::append(append, ticket, response),
            Err(code) => Effects::respond(ticket, Err(code)),
        }
    }

    fn replay(&mut self, record: ShareRecord, origin: RecordOrigin) {
        self.newest = origin.offset;
        match record {
            ShareRecord::ShareSnapshot { key, value: None }
            | ShareRecord::ShareUpdate { key, value: None } => {
                self.states.remove(&SharePartitionKey::of_record(key));
            }
            ShareRecord::ShareSnapshot { key, value: Some(value) } => {
                let kept = StoredShare {
                    state: ShareState::of_snapshot(value),
                    snapshot_offset: origin.offset,
                };
                self.states.insert(SharePartitionKey::of_record(key), kept);
            }
            ShareRecord::ShareUpdate { key, value: Some(value) } => {
                // An update without a snapshot is ignored. Its snapshot was pruned, so a later record replaces or deletes the state.
                if let Some(kept) = self.states.get_mut(&SharePartitionKey::of_record(key)) {
                    kept.state.update(value);
                }
            }
            ShareRecord::Unknown(_) => (),
        }
    }

    fn loaded(&mut self, env: &mut Env<'_>) -> Effects {
        let prune_at = env.steady_now + env.config.share.state_topic_prune_interval_ms;
        self.timers.set(ShareTimer::Prune, prune_at);
        self.timers.set(ShareTimer::DropDeletedTopics, env.steady_now);
        Effects::default()
    }

    fn image_changed(&mut self, env: &mut Env<'_>) {
        self.timers.set(ShareTimer::DropDeletedTopics, env.steady_now);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next()
    }

    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects> {
        Some(match self.timers.pop(env.steady_now)? {
            ShareTimer::Prune => self.prune(env),
            ShareTimer::DropDeletedTopics => self.drop_deleted_topics(env),
        })
    }
}

impl ShareCoordinator {
    /// Returns the summary of every state that has a start offset.
    pub fn positions(&self) -> impl Iterator<Item = (SharePartitionKey, request::StateSummary)> {
        let states = self.states.iter();
        let positions = states.map(|(key, kept)| (key.clone(), kept.state.summary()));
        positions.filter(|(_, position)| 0 <= position.start_offset)
    }

    /// Requests the deletion of the log up to the oldest snapshot that is needed, and writes new snapshots of the states that hold it back.
    fn prune(&mut self, env: &Env<'_>) -> Effects {
        let allowed = RECORDS_PER_STATE_MAX
            * i64::try_from(self.states.len().max(STATES_PER_BATCH)).unwrap_or(i64::MAX);
        let is_old =
            |kept: &&StoredShare| kept.snapshot_offset.saturating_add(allowed) < self.newest;
        let old = self.states.iter().filter(|(_, kept)| is_old(kept));
        let append: Vec<ShareRecord> = old
            .take(STATES_PER_BATCH)
            .map(|(key, kept)| snapshot(key, kept.state.snapshot(env.now)))
            .collect();
        let has_more = append.len() == STATES_PER_BATCH;
        let interval_ms = env.config.share.state_topic_prune_interval_ms;
        let wait = if has_more { 0 } else { interval_ms };
        self.timers.set(ShareTimer::Prune, env.steady_now + wait);
        let offsets = self.states.values().map(|kept| kept.snapshot_offset);
        let needed = offsets.min().unwrap_or(self.newest);
        let prunes = self.pruned < needed && !has_more;
        if prunes {
            self.pruned = needed;
        }
        Effects {
            append,
            tasks: prunes.then_some(DeleteBefore(needed)).into_iter().collect(),
            ..Effects::default()
        }
    }

    fn drop_deleted_topics(&mut self, env: &Env<'_>) -> Effects {
        let deleted = &mut self.deleted_topics;
        let gone = self.states.keys().filter(|key| deleted.is_final(key.topic_id, env));
        let append: Vec<ShareRecord> = gone.take(STATES_PER_BATCH).map(tombstone).collect();
        if append.is_empty() {
            deleted.forget_final(env.now, env);
            if let Some(at) = deleted.next_deadline(env) {
                self.timers.set(ShareTimer::DropDeletedTopics, at);
            }
            return Effects::default();
        }
        self.timers.set(ShareTimer::DropDeletedTopics, env.steady_now + RETRY_MS);
        Effects::write_then(append, |coordinator, env| {
            coordinator.timers.set(ShareTimer::DropDeletedTopics, env.steady_now);
            Vec::new()
        })
    }
}

type ShareDecision = Result<(Vec<ShareRecord>, ShareResponse), ErrorCode>;

/// Checks that the key's partition exists, and returns its leader epoch.
fn check(key: &SharePartitionKey, image: &ClusterImage) -> Result<i32, ErrorCode> {
    if key.topic_id.is_nil() || key.partition < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let topic = image.topic_by_id(key.topic_id);
    let partition = topic.and_then(|topic| topic.partitions.get(&key.partition));
    partition.map(|it| it.leader_epoch.max(0)).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn initialize(
    key: &SharePartitionKey,
    known: Option<&ShareState>,
    initial: request::ShareStart,
    leader_epoch: i32,
    now: i64,
) -> ShareDecision {
    if known.is_some_and(|known| initial.state_epoch < known.state_epoch()) {
        return Err(ErrorCode::FencedStateEpoch);
    }
    let value = state::initial(known, initial, leader_epoch, now);
    Ok((vec![snapshot(key, value)], ShareResponse::Done))
}

/// Initializes and reads a missing state. A topic that was undeleted very late has lost its states, but its group may not know that.
fn begin_again(key: &SharePartitionKey, leader_epoch: i32, now: i64) -> ShareDecision {
    let initial = request::ShareStart { state_epoch: 0, start_offset: -1 };
    let value = state::initial(None, initial, 0, now);
    let (append, response) =
        read(key, Some(&ShareState::of_snapshot(value.clone())), leader_epoch)?;
    Ok(([vec![snapshot(key, value)], append].concat(), response))
}

fn read(key: &SharePartitionKey, known: Option<&ShareState>, leader_epoch: i32) -> ShareDecision {
    let known = known.ok_or(ErrorCode::InvalidRequest)?;
    let append = match leader_epoch.cmp(&known.leader_epoch()) {
        std::cmp::Ordering::Less => return Err(ErrorCode::FencedLeaderEpoch),
        std::cmp::Ordering::Equal => Vec::new(),
        std::cmp::Ordering::Greater => vec![ShareRecord::ShareUpdate {
            key: key.to_record(),
            value: Some(known.update_for_leader(leader_epoch)),
        }],
    };
    Ok((append, ShareResponse::State(known.read())))
}

fn write(
    key: &SharePartitionKey,
    known: Option<&ShareState>,
    write: &request::StateUpdate,
    updates_max: i32,
    now: i64,
) -> ShareDecision {
    let known = known.ok_or(ErrorCode::InvalidRequest)?;
    if write.leader_epoch < known.leader_epoch() {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if write.state_epoch < known.state_epoch() {
        return Err(ErrorCode::FencedStateEpoch);
    }
    let update = known.update_for_write(write);
    let record = if known.update_count() < updates_max {
        ShareRecord::ShareUpdate { key: key.to_record(), value: Some(update) }
    } else {
        let mut after = known.clone();
        after.update(update);
        snapshot(key, after.snapshot(now))
    };
    Ok((vec![record], ShareResponse::Done))
}

fn snapshot(key: &SharePartitionKey, value: ShareSnapshotValue) -> ShareRecord {
    ShareRecord::ShareSnapshot { key: key.to_record(), value: Some(value) }
}

fn tombstone(key: &SharePartitionKey) -> ShareRecord {
    ShareRecord::ShareSnapshot { key: key.to_record(), value: None }
}
