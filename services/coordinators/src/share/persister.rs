//! Requests to the share coordinator of a group's partition, on this broker or another one.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use coordinator::{
    group::{
        GroupCoordinator, GroupTask,
        share::{InitializedPartitions, ShareGroupDeletion},
    },
    share::{
        SharePartitionKey,
        request::{self, DeliveryState, ShareRequest, ShareResponse, StateSummary},
    },
};
use host::{leader::LeaderClient, request::audit, router::only};
use kafka_protocol::{
    messages::{
        DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
        ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest,
        delete_share_group_state_request, initialize_share_group_state_request,
        read_share_group_state_request, read_share_group_state_summary_request,
        write_share_group_state_request,
    },
    protocol::StrBytes,
};
use protocol::{error::ErrorCode, records::share::StateBatch, topic_name};
use tracing::warn;
use uuid::Uuid;

use super::{
    ShareService,
    partition::{OffsetRange, OutcomeWrite, RecordOutcome, StoredRange},
};
use crate::runtime::{CoordinatorJob, CoordinatorRuntime};

/// The time for which a request is retried. It outlasts the default session of a frozen coordinator that has no witnesses.
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);

/// Calls the share coordinator, and retries while it is unavailable. The error is then COORDINATOR_NOT_AVAILABLE, whatever the cause.
pub async fn call_with_retries(
    shares: &ShareService,
    request: ShareRequest,
) -> Result<ShareResponse, ErrorCode> {
    let is_unavailable = |code: &ErrorCode| {
        matches!(
            code,
            ErrorCode::CoordinatorLoadInProgress
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::NotCoordinator
                | ErrorCode::NetworkException
                | ErrorCode::RequestTimedOut
        )
    };
    let attempt = || call(shares, &request);
    let router = shares.host.router();
    match router.retry(RETRY_TIMEOUT, is_unavailable, attempt).await {
        Err(code) if is_unavailable(&code) => Err(ErrorCode::CoordinatorNotAvailable),
        response => response,
    }
}

async fn call(shares: &ShareService, request: &ShareRequest) -> Result<ShareResponse, ErrorCode> {
    let host = &shares.host;
    let coordinator = shares.coordinator();
    match coordinator.leader_of(&request.key().text()) {
        Some(leader) if leader.is_local() => {
            coordinator.call_partition(leader.index, request.clone()).await
        }
        Some(leader) => call_remote(&leader, request).await,
        None => {
            if host.image().topic(topic_name::SHARE_STATE).is_none() {
                host.create_missing(
                    vec![topic_name::SHARE_STATE.to_owned()],
                    audit::component("broker"),
                );
            }
            Err(ErrorCode::CoordinatorNotAvailable)
        }
    }
}

async fn call_remote(
    leader: &LeaderClient<'_>,
    request: &ShareRequest,
) -> Result<ShareResponse, ErrorCode> {
    let key = request.key();
    let group_id = StrBytes::from_string(key.group_id.to_string());
    // All five requests nest one partition in one topic, and their responses do the same.
    macro_rules! send {
        ($request:ident, $topic:ident, $partition:expr) => {{
            let topic = $topic::default().with_topic_id(key.topic_id);
            let topics = vec![topic.with_partitions(vec![$partition])];
            let request = $request::default().with_group_id(group_id).with_topics(topics);
            let results = leader.call(&request).await?.results;
            only(results.into_iter().flat_map(|topic| topic.partitions), |it| it.error_code)
        }};
    }
    match request {
        ShareRequest::Initialize(_, initial) => {
            use initialize_share_group_state_request::{InitializeStateData, PartitionData};
            let partition = PartitionData::default()
                .with_partition(key.partition)
                .with_state_epoch(initial.state_epoch)
                .with_start_offset(initial.start_offset);
            send!(InitializeShareGroupStateRequest, InitializeStateData, partition)
                .map(|_| ShareResponse::Done)
        }
        ShareRequest::Read(_, leader_epoch) => {
            use read_share_group_state_request::{PartitionData, ReadStateData};
            let partition = PartitionData::default()
                .with_partition(key.partition)
                .with_leader_epoch(*leader_epoch);
            let result = send!(ReadShareGroupStateRequest, ReadStateData, partition)?;
            let batches = result.state_batches.iter().map(|batch| StateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            Ok(ShareResponse::State(DeliveryState {
                state_epoch: result.state_epoch,
                start_offset: result.start_offset,
                batches: batches.collect(),
            }))
        }
        ShareRequest::Write(_, write) => {
            use write_share_group_state_request::{PartitionData, StateBatch, WriteStateData};
            let batches = write.batches.iter().map(|batch| {
                StateBatch::default()
                    .with_first_offset(batch.first_offset)
                    .with_last_offset(batch.last_offset)
                    .with_delivery_state(batch.delivery_state)
                    .with_delivery_count(batch.delivery_count)
            });
            let partition = PartitionData::default()
                .with_partition(key.partition)
                .with_state_epoch(write.state_epoch)
                .with_leader_epoch(write.leader_epoch)
                .with_start_offset(write.start_offset)
                .with_delivery_complete_count(write.delivery_complete_count)
                .with_state_batches(batches.collect());
            send!(WriteShareGroupStateRequest, WriteStateData, partition)
                .map(|_| ShareResponse::Done)
        }
        ShareRequest::Delete(_) => {
            use delete_share_group_state_request::{DeleteStateData, PartitionData};
            let partition = PartitionData::default().with_partition(key.partition);
            send!(DeleteShareGroupStateRequest, DeleteStateData, partition)
                .map(|_| ShareResponse::Done)
        }
        ShareRequest::Summarize(_) => {
            use read_share_group_state_summary_request::{PartitionData, ReadStateSummaryData};
            let partition = PartitionData::default().with_partition(key.partition);
            let result = send!(ReadShareGroupStateSummaryRequest, ReadStateSummaryData, partition)?;
            Ok(ShareResponse::Summary(StateSummary {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                start_offset: result.start_offset,
                delivery_complete_count: result.delivery_complete_count,
            }))
        }
    }
}

/// Initializes the states that a group has requested, and reports to the group.
pub(crate) async fn initialize(shares: Arc<ShareService>, job: CoordinatorJob<GroupCoordinator>) {
    let GroupTask::Initialize(states) = &job.task else {
        return;
    };
    let timeout = shares.host.config().groups.offsets_commit_timeout;
    if !job.committed(timeout).await {
        return;
    }
    let mut begun: BTreeMap<Uuid, BTreeSet<i32>> = BTreeMap::new();
    for (topic_id, indexes, start_offset) in &states.topics {
        for index in indexes {
            let key = SharePartitionKey::new(&states.group_id, *topic_id, *index);
            let initial =
                request::ShareStart { state_epoch: states.epoch, start_offset: *start_offset };
            match call_with_retries(&shares, ShareRequest::Initialize(key, initial)).await {
                Ok(_) => {
                    begun.entry(*topic_id).or_default().insert(*index);
                }
                // The group coordinator repeats the task for the partitions that are not reported.
                Err(code) => {
                    let group_id = &*states.group_id;
                    warn!(
                        group_id, %topic_id, index, ?code, "the state of a share group cannot begin"
                    );
                }
            }
        }
    }
    let initialized =
        InitializedPartitions { group_id: Arc::clone(&states.group_id), partitions: begun };
    if !initialized.partitions.is_empty() {
        let index = job.partition.name().index;
        let _ = job.runtime.call_groups(index, initialized).await;
    }
}

/// Deletes the share coordinator's states of a group that is about to be deleted. `index` is the group's partition of
/// `__consumer_offsets`. A group of another kind has no such states.
pub async fn forget(
    shares: &ShareService,
    groups: &Arc<CoordinatorRuntime<GroupCoordinator>>,
    index: i32,
    group_id: &Arc<str>,
) -> Result<(), ErrorCode> {
    let deleting = ShareGroupDeletion(Arc::clone(group_id));
    let states = groups.call_groups(index, deleting).await?;
    for (topic_id, indexes) in states {
        for partition in indexes {
            let key = SharePartitionKey::new(group_id, topic_id, partition);
            match call_with_retries(shares, ShareRequest::Delete(key)).await {
                // The topic is gone, and its states with it.
                Ok(_) | Err(ErrorCode::UnknownTopicOrPartition) => (),
                Err(code) => return Err(code),
            }
        }
    }
    Ok(())
}

/// Converts outcomes into a write request for the share coordinator.
pub(super) fn write(
    write: &OutcomeWrite,
    state_epoch: i32,
    leader_epoch: i32,
) -> request::StateUpdate {
    let batches = write.batches.iter().map(|stored| StateBatch {
        first_offset: stored.range.first,
        last_offset: stored.range.last,
        delivery_state: stored.outcome as i8,
        delivery_count: stored.delivery_count,
    });
    request::StateUpdate {
        state_epoch,
        leader_epoch,
        start_offset: write.start_offset,
        delivery_complete_count: write.delivery_complete_count,
        batches: batches.collect(),
    }
}

/// Builds the write that stores the start offset of a group that has none yet.
pub(super) fn start(
    start_offset: i64,
    state_epoch: i32,
    leader_epoch: i32,
) -> request::StateUpdate {
    request::StateUpdate {
        state_epoch,
        leader_epoch,
        start_offset,
        delivery_complete_count: 0,
        batches: Vec::new(),
    }
}

/// Converts a batch that the share coordinator has stored. Returns `None` for an unknown delivery state.
pub(super) fn stored(batch: &StateBatch) -> Option<StoredRange> {
    Some(StoredRange {
        range: OffsetRange::new(batch.first_offset, batch.last_offset),
        outcome: RecordOutcome::of_number(batch.delivery_state)?,
        delivery_count: batch.delivery_count,
    })
}
