//! ElectLeaders (key 43), v0-v2: give partitions the leader they should have (KIP-460).
//!
//! - The preferred replica (type 0), or any that is alive, at the price of records (type 1, unclean).
//! - The response has the outcome of every named partition, including ELECTION_NOT_NEEDED. If the request means all partitions (null),
//!   those that needed no election are left out.
//! - Two election types of sordini's own [describe](description) the partitions that wait, and elect a named replica.
//!
//! Versions: v0 only the preferred replica, v1 election types and a code for the whole request.

use std::collections::HashSet;

use cluster::{ClusterImage, Topic};
use controller::{
    decisions::{
        leaders::{ElectionType, TopicElectionResult},
        recovery::{
            LogReports,
            description::{self, LeaderlessPartition},
        },
    },
    error::ChangeRefusal,
};
use host::request::{Context, Error};
use kafka_protocol::{
    messages::{
        ElectLeadersRequest, ElectLeadersResponse, TopicName,
        elect_leaders_response::{PartitionResult, ReplicaElectionResult},
    },
    protocol::StrBytes,
};
use protocol::extensions::tag;
use security::acl::Operation;

use crate::broker::Broker;

/// The first version with election types, and with a code for the request as a whole.
const ELECTION_TYPES: i16 = 1;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: ElectLeadersRequest,
) -> ElectLeadersResponse {
    let results = match req.election_type {
        description::DRY_RUN => describe(broker, ctx, &req),
        _ => elect(broker, ctx, &req).await,
    };
    match results {
        Ok(results) => ElectLeadersResponse::default().with_replica_election_results(results),
        Err(err) => refused(ctx, &req, &err),
    }
}

/// Mentions only the partitions that wait, of the topics that the client may see. Named partitions stand for their topics.
fn describe(
    broker: &Broker,
    ctx: &Context,
    req: &ElectLeadersRequest,
) -> Result<Vec<ReplicaElectionResult>, Error> {
    ctx.access.cluster(Operation::DESCRIBE)?;
    let named: Option<HashSet<&str>> = (req.topic_partitions.as_ref())
        .map(|topics| topics.iter().map(|it| it.topic.as_str()).collect());
    let is_wanted = |name: &str| {
        named.as_ref().is_none_or(|it| it.contains(name)) && ctx.access.sees_topic(name)
    };
    Ok(broker.controller()?.with_reports(|image, reports| {
        let results = image.topics().map(|topic| described(image, reports, topic));
        results.filter(|it| !it.partition_result.is_empty() && is_wanted(&it.topic)).collect()
    })?)
}

fn described(image: &ClusterImage, reports: &LogReports, topic: &Topic) -> ReplicaElectionResult {
    let partitions = topic.partitions.keys().filter_map(|index| {
        let field = LeaderlessPartition::of(image, reports, topic, *index)?.encode();
        Some(partition(*index, None).with_unknown_tagged_field(tag::UNCLEAN_ELECTION, field))
    });
    ReplicaElectionResult::default()
        .with_topic(TopicName(StrBytes::from(topic.name.to_string())))
        .with_partition_result(partitions.collect())
}

async fn elect(
    broker: &Broker,
    ctx: &Context,
    req: &ElectLeadersRequest,
) -> Result<Vec<ReplicaElectionResult>, Error> {
    ctx.access.cluster(Operation::ALTER)?;
    let named = req.unknown_tagged_fields.get(&tag::UNCLEAN_ELECTION);
    let named = named.and_then(|it| it.first_chunk()).map(|it| i32::from_be_bytes(*it));
    let (election, replica) = match req.election_type {
        0 => (ElectionType::Preferred, None),
        1 => (ElectionType::Unclean, None),
        description::NAMED_REPLICA if named.is_some() => (ElectionType::Unclean, named),
        other => {
            let why = format!("Unknown election type {other}");
            return Err(ChangeRefusal::invalid_request(why).into());
        }
    };
    let targets = req.topic_partitions.as_ref().map(|topics| {
        topics.iter().map(|topic| (topic.topic.to_string(), topic.partitions.clone())).collect()
    });
    let elected = async { broker.controller()?.run_elections(election, targets, replica).await };
    let elected = ctx.within(req.timeout_ms, elected).await??;
    Ok(elected.into_iter().map(result).collect())
}

fn result(elected: TopicElectionResult) -> ReplicaElectionResult {
    let partitions = elected
        .partitions
        .into_iter()
        .map(|(index, outcome)| partition(index, outcome.map_err(Error::from).as_ref().err()));
    ReplicaElectionResult::default()
        .with_topic(TopicName(StrBytes::from(elected.topic)))
        .with_partition_result(partitions.collect())
}

fn partition(index: i32, err: Option<&Error>) -> PartitionResult {
    PartitionResult::default()
        .with_partition_id(index)
        .with_error_code(err.map_or(0, |err| err.code().code()))
        .with_error_message(err.and_then(Error::message_or_default).map(Into::into))
}

fn refused(ctx: &Context, req: &ElectLeadersRequest, err: &Error) -> ElectLeadersResponse {
    let topics = req.topic_partitions.iter().flatten().map(|topic| {
        let partitions = topic.partitions.iter().map(|&index| partition(index, Some(err)));
        ReplicaElectionResult::default()
            .with_topic(topic.topic.clone())
            .with_partition_result(partitions.collect())
    });
    let response = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
    if ctx.version < ELECTION_TYPES {
        return response;
    }
    response.with_error_code(err.code().code())
}

impl_response!(
    ElectLeadersResponse,
    quota: throttled,
    errors: [error_code, replica_election_results.partition_result.error_code]
);
