//! DescribeQuorum (key 55), v0-v2: the leader of the controllers' quorum, and the end offset of each member's copy of the metadata log
//! (KIP-595).
//!
//! A request is about `__cluster_metadata-0` and nothing else. With anything beside it, a real broker
//! refuses every partition of the request, and so do we.
//!
//! Voters have directory ids from `kraft.version` 1 on. A voter that Apache Kafka runs takes no part in Raft: it fetches like an
//! observer, and is shown with the progress of its fetches.
//!
//! Versions: v1 times of fetching and of being caught up (KIP-836), v2 directory ids and the controllers'
//! addresses (KIP-853).

use std::{collections::BTreeMap, time::Duration};

use controller::active::{QuorumSummary, VoterState};
use host::{
    controller::observers::ObserverProgress,
    request::{Context, Error},
};
use kafka_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse,
    describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
};
use network::clock;
use protocol::error::ErrorCode;
use security::acl::Operation;
use tracing::error;
use uuid::Uuid;

use super::common::kraft;
use crate::broker::Broker;

/// The first version with the controllers' addresses.
const ADDRESSES: i16 = 2;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if let Err(forbidden) = ctx.access.cluster(Operation::DESCRIBE) {
        let err = Error::from(forbidden);
        return with_error!(DescribeQuorumResponse::default(), err);
    }
    let is_only_metadata_log = match &req.topics[..] {
        [topic] => {
            *topic.topic_name == *controller::metadata::log::TOPIC
                && matches!(&topic.partitions[..], [only] if only.partition_index == 0)
        }
        _ => false,
    };
    // A success has an empty message and not null, a quirk that clients have got used to.
    let response = DescribeQuorumResponse::default().with_error_message(Some("".into()));
    if !is_only_metadata_log {
        let topics = req.topics.into_iter().map(|topic| {
            let refused =
                topic.partitions.iter().map(|requested| refused(requested.partition_index));
            TopicData::default()
                .with_topic_name(topic.topic_name)
                .with_partitions(refused.collect())
        });
        return response.with_topics(topics.collect());
    }
    let not_leader = ErrorCode::NotLeaderOrFollower.code();
    let Ok(controller) = broker.controller() else {
        return response.with_error_code(not_leader);
    };
    let quorum = controller.quorum();
    let voters = match controller.voter_states().await {
        Ok(voters) => voters,
        Err(err) => {
            error!(%err, "cannot tell how far the controllers are");
            return response.with_error_code(ErrorCode::UnknownServerError.code());
        }
    };
    let observers = broker.link().own().map(|it| it.observers().shown(ctx.now));
    let partition = partition(ctx, &quorum, &voters, observers.unwrap_or_default());
    let topic =
        TopicData::default().with_topic_name(kraft::topic_name()).with_partitions(vec![partition]);
    let response = response.with_topics(vec![topic]);
    if ctx.version < ADDRESSES {
        return response;
    }
    response.with_nodes(voters.into_iter().map(node).collect())
}

fn partition(
    ctx: &Context,
    quorum: &QuorumSummary,
    voters: &[VoterState],
    mut observers: BTreeMap<i32, ObserverProgress>,
) -> PartitionData {
    let time = |ago: Duration| ctx.now.saturating_sub(clock::millis(ago));
    let state = |id: i32, progress: ObserverProgress| {
        let has_directory = ADDRESSES <= ctx.version;
        ReplicaState::default()
            .with_replica_id(BrokerId(id))
            .with_replica_directory_id(if has_directory { progress.directory } else { Uuid::nil() })
            .with_log_end_offset(progress.end_offset)
            .with_last_fetch_timestamp(progress.fetched_at)
            .with_last_caught_up_timestamp(progress.caught_up_at.unwrap_or(-1))
    };
    let voters = voters.iter().map(|voter| {
        let by_raft = ObserverProgress {
            directory: voter.directory,
            end_offset: voter.end_offset,
            fetched_at: voter.since_response.map_or(-1, time),
            caught_up_at: voter.caught_up.map(time),
        };
        // A node with a voter's id and another disk is an observer.
        let is_voter = |it: &ObserverProgress| {
            it.directory == voter.directory || it.directory.is_nil() || voter.directory.is_nil()
        };
        let by_fetch = if observers.get(&voter.id).is_some_and(is_voter) {
            observers.remove(&voter.id)
        } else {
            None
        };
        let newest = by_fetch.filter(|it| by_raft.fetched_at < it.fetched_at);
        let directory = voter.directory;
        state(voter.id, ObserverProgress { directory, ..newest.unwrap_or(by_raft) })
    });
    let voters = voters.collect();
    let observers = observers.into_iter().map(|(id, it)| state(id, it));
    PartitionData::default()
        .with_error_message(Some("".into()))
        .with_leader_id(BrokerId(quorum.leader))
        .with_leader_epoch(quorum.epoch)
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(voters)
        .with_observers(observers.collect())
}

fn node(voter: VoterState) -> Node {
    let listeners = voter.endpoints.into_iter().map(|endpoint| {
        Listener::default()
            .with_name(endpoint.name.into())
            .with_host(endpoint.host.into())
            .with_port(endpoint.port)
    });
    Node::default().with_node_id(BrokerId(voter.id)).with_listeners(listeners.collect())
}

fn refused(index: i32) -> PartitionData {
    let err = Error::UnknownTopicOrPartition;
    with_error!(PartitionData::default(), err).with_partition_index(index)
}

impl_response!(DescribeQuorumResponse, quota: muted, errors: [error_code]);
