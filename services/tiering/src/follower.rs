//! The restart of a follower's log, when the leader has the follower's next records only in remote storage.
//!
//! The follower drops its log, and continues after the remote segment that holds the offset before the leader's local log. That segment
//! provides the leader epochs and the producer state.

use std::sync::Arc;

use host::leader::{EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LeaderClient};
use network::clock;
use protocol::error::ErrorCode;
use replication::{partition::Partition, replica::follower::PartitionRequest};
use storage::log::LogState;
use tiered::segment::{RemoteSegment, SegmentState};

use super::{Error, Result, Tiering, TieringTask, id_of, stats::RemoteCall};

impl Tiering {
    pub(super) fn serve_followers(&self) {
        // The partitions own this hook, and must not keep their host alive.
        let host = Arc::downgrade(&self.host);
        let remote = Arc::downgrade(&self.remote);
        let moved = move |partition: &Arc<Partition>, fetched| {
            let Some((host, remote)) = host.upgrade().zip(remote.upgrade()) else {
                return;
            };
            let tiering = Tiering { host, remote };
            let partition = Arc::clone(partition);
            tiering.spawn(TieringTask::Follow(id_of(&partition)), |tiering| async move {
                let begun = tiering.begin_at_tier(&partition, fetched).await;
                tiering.remote.stats.count(
                    &partition.name().topic,
                    RemoteCall::BuildState,
                    begun.as_ref().map(|()| 0),
                );
                tiering.check("begin the replica after the remote segments", &partition, begun);
            });
        };
        self.host.partitions().fetchers().on_moved_to_tier(Box::new(moved));
    }

    async fn begin_at_tier(
        &self,
        partition: &Arc<Partition>,
        fetched: PartitionRequest,
    ) -> Result<()> {
        let followers = &self.remote.limits.followers;
        let _follower = followers.enter(|| self.setting(|it| it.follower_threads)).await;
        let name = partition.name();
        let log = partition.log();
        let leader = self.host.leader(&name.topic, name.index).map_err(leader_error)?;
        // The leader may know before this broker that the topic is tiered.
        if (leader.topic_id, leader.leader_epoch) != (name.topic_id, fetched.leader_epoch)
            || log.settings().tiering.is_none()
        {
            return Err(Error::Superseded);
        }
        let list_offset = |timestamp| leader.list_offset(self.host.node_id(), timestamp);
        let start = list_offset(EARLIEST).await.map_err(leader_error)?;
        let mut offset = list_offset(EARLIEST_LOCAL).await.map_err(leader_error)?;
        if offset <= start.max(fetched.position.offset) {
            // The remote segments have expired meanwhile. The next Fetch response shows where to continue.
            return Err(Error::Superseded);
        }
        if log.start_offset() == log.end_offset()
            && self.setting(|it| it.follower_fetch_last_tiered_offset)
        {
            // Leaders before Apache Kafka 4.3 do not know this timestamp (KIP-1023).
            offset = offset.max(list_offset(EARLIEST_PENDING_UPLOAD).await.unwrap_or(offset));
        }
        let segment = self.leaders_segment(partition, &leader, offset - 1).await?;
        let files = self.remote.bucket.aux_state(&segment).await?;
        let state = LogState {
            offset: segment.next_offset(),
            leader_epochs: files.leader_epochs,
            producer_snapshot: files.producer_snapshot,
        };
        let partition = Arc::clone(partition);
        let begin = move || Ok(partition.begin_at_tier(&fetched, start, &state, clock::now())?);
        self.blocking(begin).await.map(drop)
    }

    /// Finds a remote segment that holds `offset` and is in the leader's lineage, which means that the leader has the same epoch at the
    /// segment's end. After an unclean election, the only such segment may be the one that begins at the next offset.
    async fn leaders_segment(
        &self,
        partition: &Partition,
        leader: &LeaderClient<'_>,
        offset: i64,
    ) -> Result<RemoteSegment> {
        let id = id_of(partition);
        let index = self.current_index(id).await?;
        let is_candidate = move |it: &RemoteSegment| {
            it.start_offset <= offset + 1 && it.state == SegmentState::CopyFinished
        };
        let candidates =
            self.blocking(move || Ok(index.segments(id, offset, usize::MAX, is_candidate)?));
        for segment in candidates.await? {
            let Some(epoch) = segment.epoch_at(segment.end_offset) else {
                continue;
            };
            let end = leader.end_of_epoch(epoch).await.map_err(leader_error)?;
            if end.is_some_and(|end| segment.end_offset < end) {
                return Ok(segment);
            }
        }
        Err(Error::NoSegment(offset))
    }
}

fn leader_error(code: ErrorCode) -> Error {
    match code {
        ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::NotLeaderOrFollower => Error::Superseded,
        code => Error::Unavailable(format!("a request to the leader failed: {code:?}")),
    }
}
