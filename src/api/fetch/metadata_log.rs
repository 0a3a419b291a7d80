//! Fetch (key 1) on a controllers' listener: brokers follow the metadata log.
//!
//! - The checks have the order of Apache Kafka's `KafkaRaftClient.handleFetchRequest`. A starting broker fetches with epoch 0, and learns
//!   the leader from FENCED_LEADER_EPOCH.
//! - A response must not have INVALID_REQUEST in a partition, or a divergence below a committed offset. An Apache Kafka broker exits on
//!   either.
//! - The log holds only committed records, so its end offset is its high watermark.

use std::{sync::Arc, time::Duration};

use cluster::ClusterImage;
use controller::active::{MetadataFetchResult, QuorumSummary};
use host::{
    controller::ActiveController,
    request::{Context, Error},
};
use kafka_protocol::messages::{
    BrokerId, FetchRequest, FetchResponse, TopicName,
    fetch_request::FetchPartition,
    fetch_response::{
        EpochEndOffset, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint, PartitionData,
        SnapshotId,
    },
};
use protocol::error::ErrorCode;
use replication::partition::Error as PartitionError;
use tracing::error;

/// The first version in which topics have ids instead of names.
const TOPIC_IDS_VERSION: i16 = 13;

/// The first version with the leader's address (KIP-853).
const NODE_ENDPOINTS_VERSION: i16 = 17;

/// The limit in bytes on the records of one response, whatever the request allows (`controller.quorum.fetch.max.bytes`).
const RECORDS_SIZE_MAX: usize = 1 << 20;

pub(crate) async fn handle(
    controller: &ActiveController,
    ctx: &Context,
    req: FetchRequest,
) -> FetchResponse {
    let cluster = controller.image().cluster_id.clone();
    if let Some(id) = req.cluster_id.as_ref().filter(|id| ***id != *cluster) {
        controller.log_foreign_cluster_id(req.replica_state.replica_id.0, id);
        return error_response(ErrorCode::InconsistentClusterId);
    }
    let requested = match &req.topics[..] {
        [topic] if is_metadata_topic(ctx, &topic.topic, topic.topic_id) => &topic.partitions[..],
        _ => &[],
    };
    let [requested @ FetchPartition { partition: 0, .. }] = requested else {
        return error_response(ErrorCode::InvalidRequest);
    };
    if requested.fetch_offset < 0
        || requested.last_fetched_epoch < 0
        || requested.current_leader_epoch < requested.last_fetched_epoch
    {
        return error_response(ErrorCode::InvalidRequest);
    }
    // Only one of the two fields has the id, depending on the version. The other is -1.
    let id = req.replica_id.0.max(req.replica_state.replica_id.0);
    let high_watermark = controller.decisions().quorum().high_watermark;
    controller.observers().fetched(
        id,
        requested.replica_directory_id,
        requested.fetch_offset,
        high_watermark,
        ctx.now,
    );
    let max_wait = Duration::from_millis(u64::try_from(req.max_wait_ms).unwrap_or(0));
    let deadline = ctx.received_at + max_wait;
    let size_max = usize::try_from(req.max_bytes).unwrap_or(0).min(RECORDS_SIZE_MAX);
    let mut images = controller.decisions().watch();
    let data = loop {
        images.borrow_and_update();
        let data = partition_response(controller, requested, size_max);
        let is_ready = data.error_code != 0
            || data.records.as_ref().is_some_and(|records| !records.is_empty())
            || data.snapshot_id != SnapshotId::default()
            || data.diverging_epoch != EpochEndOffset::default()
            || requested.high_watermark < data.high_watermark;
        if is_ready {
            break data;
        }
        match tokio::time::timeout_at(deadline.into(), images.changed()).await {
            Ok(Ok(())) => (),
            // The wait has timed out, or the controller is stopping.
            Err(_) | Ok(Err(_)) => break data,
        }
    };
    let topic = if ctx.version < TOPIC_IDS_VERSION {
        FetchableTopicResponse::default()
            .with_topic(TopicName(controller::metadata::log::TOPIC.to_owned().into()))
    } else {
        FetchableTopicResponse::default().with_topic_id(controller::metadata::log::TOPIC_ID)
    };
    let response = FetchResponse::default().with_responses(vec![topic.with_partitions(vec![data])]);
    if ctx.version < NODE_ENDPOINTS_VERSION {
        return response;
    }
    let leader = controller.decisions().quorum().leader;
    response.with_node_endpoints(leader_endpoints(&controller.image(), ctx, leader))
}

fn is_metadata_topic(ctx: &Context, name: &TopicName, id: uuid::Uuid) -> bool {
    if ctx.version < TOPIC_IDS_VERSION {
        **name == *controller::metadata::log::TOPIC
    } else {
        id == controller::metadata::log::TOPIC_ID
    }
}

fn error_response(code: ErrorCode) -> FetchResponse {
    FetchResponse::default().with_error_code(code.code())
}

/// The leader's endpoint for the listener on which the request arrived.
fn leader_endpoints(image: &Arc<ClusterImage>, ctx: &Context, leader: i32) -> Vec<NodeEndpoint> {
    let registration = image.controllers.get(&leader);
    let mut endpoints = registration.into_iter().flat_map(|registration| &registration.end_points);
    let found = endpoints.find(|endpoint| *endpoint.name == *ctx.listener);
    let endpoint = found.map(|endpoint| {
        NodeEndpoint::default()
            .with_node_id(BrokerId(leader))
            .with_host(endpoint.host.clone().into())
            .with_port(endpoint.port.into())
    });
    endpoint.into_iter().collect()
}

fn partition_response(
    controller: &ActiveController,
    requested: &FetchPartition,
    size_max: usize,
) -> PartitionData {
    let quorum = controller.decisions().quorum();
    let data = PartitionData::default()
        .with_current_leader(
            LeaderIdAndEpoch::default()
                .with_leader_id(BrokerId(quorum.leader))
                .with_leader_epoch(quorum.epoch),
        )
        .with_high_watermark(quorum.high_watermark)
        .with_last_stable_offset(quorum.high_watermark)
        .with_log_start_offset(controller.decisions().log().start_offset())
        .with_records(Some(Default::default()));
    match read(controller, requested, size_max, &quorum) {
        Ok(MetadataRead::Records(records)) => data.with_records(Some(records)),
        Ok(MetadataRead::Snapshot(id)) => data.with_snapshot_id(
            SnapshotId::default().with_end_offset(id.end_offset).with_epoch(id.epoch),
        ),
        Ok(MetadataRead::Divergence { epoch, end_offset }) => data.with_diverging_epoch(
            EpochEndOffset::default().with_epoch(epoch).with_end_offset(end_offset),
        ),
        Err(err) => {
            if err.is_broker_fault() {
                error!(%err, "the metadata log cannot be read");
            }
            data.with_error_code(err.code().code())
        }
    }
}

/// The result of a read from the metadata log.
enum MetadataRead {
    Records(bytes::Bytes),
    /// The follower must load this snapshot, and then fetch from its end offset.
    Snapshot(controller::metadata::snapshot::SnapshotId),
    /// The follower's log has diverged, and it must truncate to the end of this epoch.
    Divergence {
        epoch: i32,
        end_offset: i64,
    },
}

fn read(
    controller: &ActiveController,
    requested: &FetchPartition,
    size_max: usize,
    quorum: &QuorumSummary,
) -> Result<MetadataRead, Error> {
    if requested.current_leader_epoch < quorum.epoch {
        return Err(PartitionError::FencedLeaderEpoch.into());
    }
    if quorum.epoch < requested.current_leader_epoch {
        return Err(PartitionError::UnknownLeaderEpoch.into());
    }
    let decisions = controller.decisions();
    let log = controller.decisions().log();
    // The follower may have fetched an entry from a voter that applied it earlier than this node. It then gets NOT_LEADER_OR_FOLLOWER, and
    // no divergence. The end offset is read last, so that it includes every entry that has been applied meanwhile.
    let may_be_ahead = requested.last_fetched_epoch == quorum.epoch
        && decisions.has_unapplied_entries()
        && log.end_offset() < requested.fetch_offset;
    if !decisions.is_active() || may_be_ahead {
        return Err(PartitionError::NotLeader { leader: quorum.leader, epoch: quorum.epoch }.into());
    }
    let offset = requested.fetch_offset;
    // A follower whose last epoch is older than the log's start gets a snapshot. The log does not know the end offset of that epoch, so it
    // cannot rule out a divergence.
    let start_epoch = decisions.log_start_epoch()?;
    let is_before_start = offset < log.start_offset()
        || start_epoch.is_some_and(|start| requested.last_fetched_epoch < start);
    if let Some(newest) = decisions.newest_snapshot()?
        && (offset == 0 || is_before_start)
    {
        return Ok(MetadataRead::Snapshot(newest));
    }
    if offset != 0 && log.start_offset() <= offset {
        let (epoch, end_offset) = log.end_offset_for_epoch(requested.last_fetched_epoch);
        if epoch != requested.last_fetched_epoch || end_offset < offset {
            return Ok(MetadataRead::Divergence { epoch, end_offset });
        }
    }
    Ok(match decisions.fetch(offset, size_max, quorum.high_watermark)? {
        MetadataFetchResult::Records(records) => MetadataRead::Records(records),
        MetadataFetchResult::Snapshot(id) => MetadataRead::Snapshot(id),
    })
}

impl_response!(FetchResponse, quota: exempt, errors: []);
