//! The share coordinator: the state machine of one partition of `__share_group_state` (KIP-932).
//!
//! It stores the delivery state of share groups' records for the leaders of their partitions. [`state`] is the state of
//! one group in one partition.
//!
//! - A leader first reads the state. By that an earlier leader, whose epoch is lower, can no longer write.
//! - A write is an update in the log. After so many of them a snapshot has everything again.
//! - The topic is not compacted. Records before the last snapshot of every partition are deleted. A partition without writes
//!   gets another snapshot if it alone keeps much of the log.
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

pub use self::request::Key;
use self::{
    request::{Request, Response},
    state::ShareState,
};
use crate::{
    Env, Machine, Origin, Outcome, Producer, Ticket, deleted_topics::DeletedTopics, timers::Timers,
};

pub type Effects = crate::Effects<ShareCoordinator>;

/// How many states are forgotten, or written anew, in one batch.
const AT_ONCE: usize = 100;

/// The delay before the tombstones of a deleted topic are retried.
const AGAIN_MS: i64 = 1000;

/// A partition without writes may keep so many records of the log for each state that there is.
const KEPT_FOR_EACH: i64 = 4;

/// A partition's share of the state of share groups.
#[derive(Debug, Default)]
pub struct ShareCoordinator {
    states: BTreeMap<Key, StoredShare>,
    timers: Timers<Timer>,
    /// The offset of the last record.
    newest: i64,
    /// Up to where the log was last to be deleted.
    pruned: i64,
    deleted_topics: DeletedTopics,
}

#[derive(Debug)]
struct StoredShare {
    state: ShareState,
    /// Where the last snapshot stands in the log.
    snapshot_offset: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Timer {
    Prune,
    DropDeletedTopics,
}

/// The log is not needed before this offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeleteBefore(pub i64);

impl Machine for ShareCoordinator {
    type Request = Request;
    type Response = Response;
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

    fn handle(&mut self, ticket: Ticket, request: Request, env: &mut Env<'_>) -> Effects {
        let key = request.key();
        let known = self.states.get(key).map(|kept| &kept.state);
        let decided = match check(key, env.image) {
            // The state of a deleted group must not return with an undeleted topic.
            Err(_) if known.is_some() && matches!(request, Request::Delete(_)) => {
                Ok((vec![tombstone(key)], Response::Done))
            }
            Err(code) => Err(code),
            Ok(current_epoch) => match &request {
                Request::Initialize(_, initial) => {
                    initialize(key, known, *initial, current_epoch, env.now)
                }
                Request::Read(_, leader_epoch)
                    if known.is_none() && env.image.undeleted(key.topic_id).is_some() =>
                {
                    begin_again(key, *leader_epoch, env.now)
                }
                Request::Read(_, leader_epoch) => read(key, known, *leader_epoch),
                Request::Write(_, write) => {
                    let updates_max = env.config.share.snapshot_update_records_per_snapshot;
                    self::write(key, known, write, updates_max, env.now)
                }
                Request::Delete(_) => {
                    let append = known.map(|_| tombstone(key)).into_iter().collect();
                    Ok((append, Response::Done))
                }
                Request::Summarize(_) => Ok((
                    Vec::new(),
                    Response::Summary(known.map(ShareState::summary).unwrap_or_default()),
                )),
            },
        };
        match decided {
            Ok((append, response)) => Effects::append(append, ticket, response),
            Err(code) => Effects::respond(ticket, Err(code)),
        }
    }

    fn replay(&mut self, record: ShareRecord, origin: Origin) {
        self.newest = origin.offset;
        match record {
            ShareRecord::ShareSnapshot { key, value: None }
            | ShareRecord::ShareUpdate { key, value: None } => {
                self.states.remove(&Key::of_record(key));
            }
            ShareRecord::ShareSnapshot { key, value: Some(value) } => {
                let kept = StoredShare {
                    state: ShareState::of_snapshot(value),
                    snapshot_offset: origin.offset,
                };
                self.states.insert(Key::of_record(key), kept);
            }
            ShareRecord::ShareUpdate { key, value: Some(value) } => {
                // Without its snapshot an update says nothing: that was deleted, and the state with it.
                if let Some(kept) = self.states.get_mut(&Key::of_record(key)) {
                    kept.state.update(value);
                }
            }
            ShareRecord::Unknown(_) => (),
        }
    }

    /// This topic has no transactional writes.
    fn end_transaction(&mut self, _producer: Producer, _commit: bool) {}

    fn loaded(&mut self, env: &mut Env<'_>) -> Effects {
        let prune_at = env.steady_now + env.config.share.state_topic_prune_interval_ms;
        self.timers.set(Timer::Prune, prune_at);
        self.timers.set(Timer::DropDeletedTopics, env.steady_now);
        Effects::default()
    }

    fn image_changed(&mut self, env: &mut Env<'_>) {
        self.timers.set(Timer::DropDeletedTopics, env.steady_now);
    }

    fn next_deadline(&self) -> Option<i64> {
        self.timers.next()
    }

    fn tick(&mut self, env: &mut Env<'_>) -> Option<Effects> {
        Some(match self.timers.pop(env.steady_now)? {
            Timer::Prune => self.prune(env),
            Timer::DropDeletedTopics => self.drop_deleted_topics(env),
        })
    }

    /// The work is retried when its timer next fires.
    fn append_failed(
        &mut self,
        _records: Vec<ShareRecord>,
        _code: ErrorCode,
        _env: &mut Env<'_>,
    ) -> Vec<(Ticket, Outcome<Self>)> {
        Vec::new()
    }
}

impl ShareCoordinator {
    /// How far groups have come, where anything is stored of it.
    pub fn positions(&self) -> impl Iterator<Item = (Key, request::Summary)> {
        let states = self.states.iter();
        let positions = states.map(|(key, kept)| (key.clone(), kept.state.summary()));
        positions.filter(|(_, position)| 0 <= position.start_offset)
    }

    /// Has the log deleted up to the oldest snapshot that counts, and writes those anew that are in the way.
    fn prune(&mut self, env: &Env<'_>) -> Effects {
        let allowed =
            KEPT_FOR_EACH * i64::try_from(self.states.len().max(AT_ONCE)).unwrap_or(i64::MAX);
        let is_old =
            |kept: &&StoredShare| kept.snapshot_offset.saturating_add(allowed) < self.newest;
        let old = self.states.iter().filter(|(_, kept)| is_old(kept));
        let append: Vec<ShareRecord> = old
            .take(AT_ONCE)
            .map(|(key, kept)| snapshot(key, kept.state.snapshot(env.now)))
            .collect();
        let has_more = append.len() == AT_ONCE;
        let interval_ms = env.config.share.state_topic_prune_interval_ms;
        let wait = if has_more { 0 } else { interval_ms };
        self.timers.set(Timer::Prune, env.steady_now + wait);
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
        let append: Vec<ShareRecord> = gone.take(AT_ONCE).map(tombstone).collect();
        if append.is_empty() {
            deleted.forget_final(env.now, env);
            if let Some(at) = deleted.next_deadline(env) {
                self.timers.set(Timer::DropDeletedTopics, at);
            }
            return Effects::default();
        }
        self.timers.set(Timer::DropDeletedTopics, env.steady_now + AGAIN_MS);
        Effects::write_then(append, |coordinator, env| {
            coordinator.timers.set(Timer::DropDeletedTopics, env.steady_now);
            Vec::new()
        })
    }
}

type ShareDecision = Result<(Vec<ShareRecord>, Response), ErrorCode>;

/// Returns the leader epoch of the key's partition.
fn check(key: &Key, image: &ClusterImage) -> Result<i32, ErrorCode> {
    if key.topic_id.is_nil() || key.partition < 0 {
        return Err(ErrorCode::InvalidRequest);
    }
    let topic = image.topic_by_id(key.topic_id);
    let partition = topic.and_then(|topic| topic.partitions.get(&key.partition));
    partition.map(|it| it.leader_epoch.max(0)).ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn initialize(
    key: &Key,
    known: Option<&ShareState>,
    initial: request::Initial,
    leader_epoch: i32,
    now: i64,
) -> ShareDecision {
    if known.is_some_and(|known| initial.state_epoch < known.state_epoch()) {
        return Err(ErrorCode::FencedStateEpoch);
    }
    let value = state::initial(known, initial, leader_epoch, now);
    Ok((vec![snapshot(key, value)], Response::Done))
}

/// The state of a topic is gone if it was undeleted very late, but its group may still count it as initialized.
fn begin_again(key: &Key, leader_epoch: i32, now: i64) -> ShareDecision {
    let initial = request::Initial { state_epoch: 0, start_offset: -1 };
    let value = state::initial(None, initial, 0, now);
    let (append, response) =
        read(key, Some(&ShareState::of_snapshot(value.clone())), leader_epoch)?;
    Ok(([vec![snapshot(key, value)], append].concat(), response))
}

fn read(key: &Key, known: Option<&ShareState>, leader_epoch: i32) -> ShareDecision {
    let known = known.ok_or(ErrorCode::InvalidRequest)?;
    let append = match leader_epoch.cmp(&known.leader_epoch()) {
        std::cmp::Ordering::Less => return Err(ErrorCode::FencedLeaderEpoch),
        std::cmp::Ordering::Equal => Vec::new(),
        std::cmp::Ordering::Greater => vec![ShareRecord::ShareUpdate {
            key: key.to_record(),
            value: Some(known.led(leader_epoch)),
        }],
    };
    Ok((append, Response::State(known.read())))
}

fn write(
    key: &Key,
    known: Option<&ShareState>,
    write: &request::Write,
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
    let update = known.written(write);
    let record = if known.update_count() < updates_max {
        ShareRecord::ShareUpdate { key: key.to_record(), value: Some(update) }
    } else {
        let mut after = known.clone();
        after.update(update);
        snapshot(key, after.snapshot(now))
    };
    Ok((vec![record], Response::Done))
}

fn snapshot(key: &Key, value: ShareSnapshotValue) -> ShareRecord {
    ShareRecord::ShareSnapshot { key: key.to_record(), value: Some(value) }
}

fn tombstone(key: &Key) -> ShareRecord {
    ShareRecord::ShareSnapshot { key: key.to_record(), value: None }
}
