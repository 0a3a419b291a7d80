//! The copies of followers that have missed a purge, one at a time. `storage/src/log/repair/download.rs` makes them.
//!
//! A follower fetches nothing while its request waits here. After a failure it fetches once, and so learns of a new leader or a new start
//! offset. A lack of room is the exception: the request stays, and costs no traffic.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use network::clock;
use replication::partition::{LeaderPurge, Partition};
use storage::{compaction::PaceDecision, error::Error as StorageError, log::RepairError};
use tokio::time::timeout;
use tracing::{info, warn};

use super::{DirectoryScrubber, Scrub, backoff, id_of};

/// The interval at which waiting requests are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A copy that has failed, and has not succeeded since.
pub(super) struct FailedCopy {
    obstacle: CopyObstacle,
    /// The next attempt has begun to write.
    is_running: bool,
    since: Instant,
    due_at: Instant,
    /// The end offset of the log at the failure. A follower whose log has grown since no longer needs the copy.
    end_offset: i64,
}

/// The reason why a copy is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CopyObstacle {
    NoRoom,
    Leader,
}

impl Scrub {
    /// Returns the number of replicas whose copy does not go on, for each directory and each reason.
    pub fn blocked_copies(&self) -> impl Iterator<Item = (String, &'static str, usize)> {
        let reasons = [(CopyObstacle::NoRoom, "no_room"), (CopyObstacle::Leader, "leader")];
        self.0.iter().flat_map(move |it| {
            reasons.map(|(obstacle, reason)| {
                let state = it.state();
                let failed = state.failed_copies.values();
                let count = failed.filter(|it| it.obstacle == obstacle && !it.is_running).count();
                (it.directory.path().display().to_string(), reason, count)
            })
        })
    }
}

impl DirectoryScrubber {
    pub(super) async fn run_copies(self: &Arc<Self>) {
        loop {
            self.blocking(Self::copy_all).await;
            let wait = match self.state().has_waiting_copies {
                true => CHECK_INTERVAL,
                false => Duration::MAX,
            };
            let is_due = timeout(wait, self.copy_wanted.notified());
            if self.host.until_stop(is_due).await.is_none() {
                return;
            }
        }
    }

    fn copy_all(&self) {
        let mut has_waiting = false;
        let mut requests = self.host.partitions().all();
        requests.retain(|it| self.has(it) && it.missed_purge().is_some());
        requests.sort_by_key(|it| id_of(it, 0));
        for partition in requests {
            if let Some(purge) = partition.missed_purge()
                && self.may_copy(&partition)
            {
                self.copy(&partition, purge);
            }
            has_waiting |= partition.missed_purge().is_some();
        }
        let mut state = self.state();
        state.failed_copies.retain(|id, failed| {
            self.partition(*id).is_some_and(|it| {
                it.log().end_offset() == failed.end_offset
                    && !it.leadership().isr.contains(&self.host.node_id())
            })
        });
        state.has_waiting_copies = has_waiting || !state.failed_copies.is_empty();
    }

    fn may_copy(&self, partition: &Arc<Partition>) -> bool {
        // A move to another directory keeps the segments until it ends.
        let moves = self.host.partitions().relocations();
        let is_moving = moves.iter().any(|it| Arc::ptr_eq(it.partition(), partition));
        let state = self.state();
        let failed = state.failed_copies.get(&id_of(partition, 0));
        !is_moving
            && self.stop_or_continue() == PaceDecision::Continue
            && failed.is_none_or(|it| it.due_at <= Instant::now())
    }

    fn copy(&self, partition: &Arc<Partition>, purge: LeaderPurge) {
        let id = id_of(partition, 0);
        let name = partition.name();
        let log = partition.log();
        let leader = self.replica(partition, Some(purge.leader));
        let mut pace = |bytes| {
            if 0 < bytes {
                self.state().failed_copies.entry(id).and_modify(|it| it.is_running = true);
            }
            if partition.leadership().leader == purge.leader {
                self.stop_or_continue()
            } else {
                PaceDecision::Stop
            }
        };
        self.state().copying = Some(id);
        let outcome = log.download_from_leader(&leader, purge.purges, clock::now(), &mut pace);
        let mut state = self.state();
        state.copying = None;
        let Err(err) = outcome else {
            state.failed_copies.remove(&id);
            info!(partition = %name, "the replica may have missed tombstones, so it has copied its records anew");
            return partition.record_copy_after_purge(purge);
        };
        let obstacle = match &err {
            RepairError::Storage(StorageError::NoRoom { .. }) => CopyObstacle::NoRoom,
            _ => CopyObstacle::Leader,
        };
        let now = Instant::now();
        let before = state.failed_copies.remove(&id);
        let since = before.as_ref().map_or(now, |it| it.since);
        let pause = match (obstacle, leader.fetched_bytes()) {
            (CopyObstacle::NoRoom, 0) => Duration::ZERO,
            (_, fetched_bytes) => backoff::pause(now - since, fetched_bytes),
        };
        let failed = FailedCopy {
            obstacle,
            is_running: false,
            since,
            due_at: now + pause,
            end_offset: log.end_offset(),
        };
        state.failed_copies.insert(id, failed);
        if before.is_none_or(|it| it.obstacle != obstacle)
            && self.stop_or_continue() == PaceDecision::Continue
        {
            warn!(
                partition = %name,
                %err,
                "the replica may have missed tombstones, and stays outside the ISR until it can copy its records anew; see docs/repair.md"
            );
        }
        if obstacle != CopyObstacle::NoRoom {
            partition.end_copy();
        }
    }
}
