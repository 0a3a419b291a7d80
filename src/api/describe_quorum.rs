//! DescribeQuorum (key 55), v0-v2: who leads the controllers' quorum, and how far each member's copy of
//! the metadata log goes (KIP-595).
//!
//! A request is about `__cluster_metadata-0` and nothing else. With anything beside it, a real broker
//! refuses every partition of the request, and so do we.
//!
//! Directory ids are all zero: they tell the voters of a dynamic quorum apart, and ours is static.
//!
//! Versions: v1 times of fetching and of being caught up (KIP-836), v2 directory ids and the controllers'
//! addresses (KIP-853).

use std::time::Duration;

use kafka_protocol::messages::{
    BrokerId, DescribeQuorumRequest, DescribeQuorumResponse,
    describe_quorum_response::{Listener, Node, PartitionData, ReplicaState, TopicData},
};
use protocol::error::ErrorCode;
use replication::controller::{self, Quorum, VoterState};
use security::acl::Operation;
use tracing::error;

use crate::{
    broker::Broker,
    request::{Context, Error},
};

/// First version with the controllers' addresses.
const ADDRESSES: i16 = 2;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeQuorumRequest,
) -> DescribeQuorumResponse {
    if let Err(forbidden) = ctx.access.cluster(Operation::DESCRIBE) {
        let err = Error::from(forbidden);
        return DescribeQuorumResponse::default()
            .with_error_code(err.code().code())
            .with_error_message(err.explained().map(Into::into));
    }
    let asks_for_it_alone = match &req.topics[..] {
        [topic] => {
            *topic.topic_name == *controller::TOPIC
                && matches!(&topic.partitions[..], [only] if only.partition_index == 0)
        }
        _ => false,
    };
    // Success is told with an empty text, not with none: a quirk clients have got used to.
    let response = DescribeQuorumResponse::default().with_error_message(Some("".into()));
    if !asks_for_it_alone {
        let topics = req.topics.into_iter().map(|topic| {
            let refused = topic
                .partitions
                .iter()
                .map(|asked| refused(asked.partition_index));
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
    let topics = req.topics.into_iter().map(|topic| {
        TopicData::default()
            .with_topic_name(topic.topic_name)
            .with_partitions(vec![
                partition(ctx, &quorum, &voters).with_observers(observers(broker, ctx, &voters)),
            ])
    });
    let response = response.with_topics(topics.collect());
    if ctx.version < ADDRESSES {
        return response;
    }
    response.with_nodes(nodes(broker))
}

fn partition(ctx: &Context, quorum: &Quorum, voters: &[VoterState]) -> PartitionData {
    let time = |ago: Option<Duration>| {
        let ago = ago.map(|ago| i64::try_from(ago.as_millis()).unwrap_or(i64::MAX));
        ago.map_or(-1, |ago| ctx.now.saturating_sub(ago))
    };
    let voters = voters.iter().map(|voter| {
        ReplicaState::default()
            .with_replica_id(BrokerId(voter.id))
            .with_log_end_offset(voter.end_offset)
            .with_last_fetch_timestamp(time(voter.answered))
            .with_last_caught_up_timestamp(time(voter.caught_up))
    });
    PartitionData::default()
        .with_error_message(Some("".into()))
        .with_leader_id(BrokerId(quorum.leader))
        .with_leader_epoch(quorum.epoch)
        .with_high_watermark(quorum.high_watermark)
        .with_current_voters(voters.collect())
}

fn observers(broker: &Broker, ctx: &Context, voters: &[VoterState]) -> Vec<ReplicaState> {
    let shown = broker.link().own().map(|it| it.observers().shown(ctx.now));
    let mut shown = shown.unwrap_or_default();
    shown.retain(|id, _| voters.iter().all(|voter| voter.id != *id));
    let states = shown.into_iter().map(|(id, observer)| {
        ReplicaState::default()
            .with_replica_id(BrokerId(id))
            .with_log_end_offset(observer.end_offset)
            .with_last_fetch_timestamp(observer.fetched_at)
            .with_last_caught_up_timestamp(observer.caught_up_at.unwrap_or(-1))
    });
    states.collect()
}

/// A controller registers when it becomes active for the first time. Before that its address is what is configured.
fn nodes(broker: &Broker) -> Vec<Node> {
    let (image, config) = (broker.image(), broker.config());
    let listener = |name: &str, host: &str, port: u16| {
        Listener::default()
            .with_name(name.to_owned().into())
            .with_host(host.to_owned().into())
            .with_port(port)
    };
    let node = |id: i32, listeners: Vec<Listener>| {
        Node::default()
            .with_node_id(BrokerId(id))
            .with_listeners(listeners)
    };
    let registered = image.controllers.values().map(|controller| {
        let endpoints = controller.end_points.iter();
        let listeners = endpoints.map(|it| listener(&it.name, &it.host, it.port));
        node(controller.controller_id, listeners.collect())
    });
    let name = config.controller_listeners.first();
    let name = name.map_or("CONTROLLER", |listener| &listener.name);
    let voters = config.controller_quorum_voters.iter();
    let others = voters.filter(|voter| !image.controllers.contains_key(&voter.id));
    let others = others.map(|it| node(it.id, vec![listener(name, &it.host, it.port)]));
    registered.chain(others).collect()
}

fn refused(index: i32) -> PartitionData {
    let err = Error::UnknownTopicOrPartition;
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(err.code().code())
        .with_error_message(err.explained().map(Into::into))
}

impl_response!(DescribeQuorumResponse, quota: muted, errors: [error_code]);
