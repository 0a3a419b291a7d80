//! FetchSnapshot (key 59), v0-v1: a snapshot of the metadata, piece by piece (KIP-630).
//!
//! Versions: v1 may name the leader's endpoint (KIP-853). The responses leave it out.

use host::controller::ActiveController;
use kafka_protocol::messages::{
    BrokerId, FetchSnapshotRequest, FetchSnapshotResponse,
    fetch_snapshot_request::PartitionSnapshot as RequestedSnapshot,
    fetch_snapshot_response::{LeaderIdAndEpoch, PartitionSnapshot, SnapshotId, TopicSnapshot},
};
use protocol::error::ErrorCode;
use tracing::error;

/// The limit on the snapshot bytes of one response, whatever the request allows.
const SIZE_MAX: usize = 1 << 20;

pub(crate) fn handle(
    controller: &ActiveController,
    req: FetchSnapshotRequest,
) -> FetchSnapshotResponse {
    let refused = |code: ErrorCode| FetchSnapshotResponse::default().with_error_code(code.code());
    let cluster = controller.image().cluster_id.clone();
    if req.cluster_id.as_ref().is_some_and(|id| **id != *cluster) {
        return refused(ErrorCode::InconsistentClusterId);
    }
    let requested = match &req.topics[..] {
        [topic] if *topic.name == *controller::metadata::log::TOPIC => &topic.partitions[..],
        _ => &[],
    };
    let [requested @ RequestedSnapshot { partition: 0, .. }] = requested else {
        return refused(ErrorCode::InvalidRequest);
    };
    let size_max = usize::try_from(req.max_bytes).unwrap_or(0).min(SIZE_MAX);
    let topic = TopicSnapshot::default()
        .with_name(req.topics[0].name.clone())
        .with_partitions(vec![partition_response(controller, requested, size_max)]);
    FetchSnapshotResponse::default().with_topics(vec![topic])
}

fn partition_response(
    controller: &ActiveController,
    requested: &RequestedSnapshot,
    size_max: usize,
) -> PartitionSnapshot {
    let quorum = controller.decisions().quorum();
    let data = PartitionSnapshot::default().with_current_leader(
        LeaderIdAndEpoch::default()
            .with_leader_id(BrokerId(quorum.leader))
            .with_leader_epoch(quorum.epoch),
    );
    let refused = |code: ErrorCode| data.clone().with_error_code(code.code());
    if requested.current_leader_epoch < quorum.epoch {
        return refused(ErrorCode::FencedLeaderEpoch);
    }
    if quorum.epoch < requested.current_leader_epoch {
        return refused(ErrorCode::UnknownLeaderEpoch);
    }
    if !controller.decisions().is_active() {
        return refused(ErrorCode::NotLeaderOrFollower);
    }
    let id = controller::metadata::snapshot::SnapshotId {
        end_offset: requested.snapshot_id.end_offset,
        epoch: requested.snapshot_id.epoch,
    };
    let Ok(position) = u64::try_from(requested.position) else {
        return refused(ErrorCode::PositionOutOfRange);
    };
    match controller.decisions().read_snapshot(id, position, size_max) {
        // The snapshot at offset 0 is the bootstrap checkpoint, which is never served.
        Ok(Some(_)) if id.end_offset == 0 => refused(ErrorCode::SnapshotNotFound),
        Ok(None) => refused(ErrorCode::SnapshotNotFound),
        Ok(Some((_, size))) if size <= position => refused(ErrorCode::PositionOutOfRange),
        Ok(Some((bytes, size))) => data
            .with_snapshot_id(
                SnapshotId::default().with_end_offset(id.end_offset).with_epoch(id.epoch),
            )
            .with_size(i64::try_from(size).unwrap_or(i64::MAX))
            .with_position(requested.position)
            .with_unaligned_records(bytes),
        Err(err) => {
            error!(%err, "a snapshot of the metadata cannot be read");
            refused(ErrorCode::UnknownServerError)
        }
    }
}

impl_response!(FetchSnapshotResponse, quota: exempt, errors: []);
