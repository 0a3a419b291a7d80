//! Metadata (key 3), v0-v13: the brokers, and the topics with the leaders of their partitions.
//!
//! - An empty list of topics means all of them in v0. Since v1 it means none, and null means all.
//! - A topic that is not there is created when the client allows it (v4; before, always) and
//!   `auto.create.topics.enable` is on. The response waits for it. Apache Kafka responds with UNKNOWN_TOPIC_OR_PARTITION at once, on which
//!   KafkaJS gives up. A topic that was just deleted gets Apache Kafka's response, because clients check their deletions by it.
//! - Since v12 one id makes the whole request one for ids: topics named in it are passed over.
//! - A topic without name and id fails the whole request, as does, before v12, one with an id.
//! - The addresses are those advertised on the listener the client came in by. A broker without that listener is
//!   offline for the client, and leads nothing.
//!
//! Versions: v2 cluster id, v5 offline replicas, v7 leader epochs, v8 authorized operations, v10 topic ids, v12 look-up by id (KIP-516),
//! v13 an error for the whole response (KIP-1102).

use std::{collections::HashSet, sync::Arc};

use activity::connection::ConnectionActivity;
use cluster::{ClusterImage, NO_LEADER, PartitionInfo, Topic};
use host::request::{Context, Error, audit};
use kafka_protocol::messages::{
    MetadataRequest, MetadataResponse, TopicName,
    metadata_request::MetadataRequestTopic,
    metadata_response::{MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic},
};
use network::clock;
use protocol::{error::ErrorCode, topic_name};
use security::acl::Operation;

use super::common::operations;
use crate::broker::Broker;

/// The first version whose empty list means none.
const NULL_IS_ALL: i16 = 1;
/// The first version that lets the client say whether a missing topic may be created.
const MAY_FORBID_CREATION: i16 = 4;
/// The first version whose clients know LISTENER_NOT_FOUND.
const LISTENER_NOT_FOUND: i16 = 6;
/// The first version that can find a topic by its id.
const LOOK_UP_BY_ID: i16 = 12;

/// The time after a deletion during which a request for the topic is taken for a check that it is gone.
const JUST_DELETED_MS: i64 = 60_000;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    activity: Option<&ConnectionActivity>,
    req: MetadataRequest,
) -> MetadataResponse {
    let mut req = req;
    if let Err(err) = validate(&mut req, ctx.version) {
        return refuse_all(req, &err);
    }
    broker.elections().await;
    let mut image =
        broker.image_to_describe(req.topics.as_deref().unwrap_or_default(), look_up).await;
    let creates = broker.config().auto_create_topics_enable
        && (ctx.version < MAY_FORBID_CREATION || req.allow_auto_topic_creation);
    let mut missing = Vec::new();
    let mut topics: Vec<MetadataResponseTopic> = match req.topics {
        Some(requested_topics) if !requested_topics.is_empty() || NULL_IS_ALL <= ctx.version => {
            let mut seen = HashSet::new();
            let new =
                |topic: &MetadataRequestTopic| seen.insert((topic.name.clone(), topic.topic_id));
            let mut topics = Vec::with_capacity(requested_topics.len());
            for requested in requested_topics.into_iter().filter(new) {
                let found = find(&image, ctx, &requested);
                topics.push(match found {
                    Ok(topic) => describe(&image, ctx, topic),
                    Err(Error::UnknownTopicOrPartition) if creates && requested.name.is_some() => {
                        let name =
                            requested.name.as_ref().map_or_else(String::new, |it| it.to_string());
                        let err = match ctx.access.create_topic(&name) {
                            Ok(()) => {
                                missing.push(name);
                                Error::UnknownTopicOrPartition
                            }
                            Err(forbidden) => forbidden.into(),
                        };
                        refuse(requested, &err)
                    }
                    Err(err) => refuse(requested, &err),
                });
            }
            if is_any_just_deleted(&image, &missing) {
                broker.host.create_missing(missing, audit::sender(ctx));
            } else if !missing.is_empty() {
                Box::pin(broker.host.create_missing_and_wait(missing, audit::sender(ctx))).await;
                image = broker.applied_image();
                describe_again(&mut topics, &image, ctx);
            }
            activity.iter().for_each(|it| record_unavailable(it, &topics));
            topics
        }
        _ => image
            .topics()
            .filter(|topic| ctx.access.sees_topic(&topic.name))
            .map(|topic| describe(&image, ctx, topic))
            .collect(),
    };
    if req.include_topic_authorized_operations {
        for topic in topics.iter_mut().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_deref().map_or("", |name| &**name);
            topic.topic_authorized_operations = operations::of_topic(ctx, name);
        }
    }
    let cluster_operations = if req.include_cluster_authorized_operations {
        operations::of_cluster(ctx)
    } else {
        operations::NOT_REQUESTED
    };
    MetadataResponse::default()
        .with_brokers(brokers(broker, &image, ctx))
        .with_cluster_id(Some(image.cluster_id.to_string().into()))
        .with_controller_id(broker.node_id().into())
        .with_topics(topics)
        .with_cluster_authorized_operations(cluster_operations)
}

fn is_any_just_deleted(image: &ClusterImage, names: &[String]) -> bool {
    if names.is_empty() {
        return false;
    }
    let names: HashSet<&str> = names.iter().map(String::as_str).collect();
    let mut deleted = image.names_deleted_after(clock::now() - JUST_DELETED_MS);
    deleted.any(|name| names.contains(name))
}

/// Brings the topics that the client may describe up to a newer image.
fn describe_again(topics: &mut [MetadataResponseTopic], image: &ClusterImage, ctx: &Context) {
    let authorized = [0, ErrorCode::UnknownTopicOrPartition.code()];
    for response in topics {
        if authorized.contains(&response.error_code)
            && let Some(topic) = response.name.as_ref().and_then(|it| image.topic(it))
        {
            *response = describe(image, ctx, topic);
        }
    }
}

/// Tells the console of the first few topics that the client has named and cannot use.
fn record_unavailable(activity: &ConnectionActivity, topics: &[MetadataResponseTopic]) {
    const RECORDED_MAX: usize = 3;
    let errors = topics.iter().filter_map(|topic| {
        let of_partitions = topic.partitions.iter().map(|it| (it.partition_index, it.error_code));
        let mut codes = [(-1, topic.error_code)].into_iter().chain(of_partitions);
        let (index, code) = codes.find(|(_, code)| *code != 0)?;
        Some((topic.name.as_ref()?, index, ErrorCode::try_from_code(code)?))
    });
    for (name, index, code) in errors.take(RECORDED_MAX) {
        activity.record_unavailable((name, index), code);
    }
}

/// Validates the request, and keeps only the topics that are to be looked up.
fn validate(req: &mut MetadataRequest, version: i16) -> Result<(), Error> {
    let Some(requested) = &mut req.topics else {
        return Ok(());
    };
    let by_id = |topic: &MetadataRequestTopic| !topic.topic_id.is_nil();
    let nameless = |topic: &MetadataRequestTopic| topic.name.is_none();
    if version < LOOK_UP_BY_ID {
        if requested.iter().any(|topic| by_id(topic) || nameless(topic)) {
            return Err(Error::InvalidRequest("topic ids need version 12"));
        }
    } else if requested.iter().any(by_id) {
        requested.retain(by_id);
    } else if requested.iter().any(nameless) {
        return Err(Error::Unprocessable("a topic without name and id"));
    }
    Ok(())
}

/// The response to a request that fails as a whole.
fn refuse_all(req: MetadataRequest, err: &Error) -> MetadataResponse {
    let topics = req.topics.into_iter().flatten().map(|requested| {
        MetadataResponseTopic::default()
            .with_error_code(err.code().code())
            .with_name(Some(requested.name.unwrap_or_default()))
            .with_topic_id(requested.topic_id)
    });
    MetadataResponse::default().with_topics(topics.collect()).with_error_code(err.code().code())
}

fn look_up<'a>(
    image: &'a ClusterImage,
    requested: &MetadataRequestTopic,
) -> Option<&'a Arc<Topic>> {
    if requested.topic_id.is_nil() {
        image.topic(requested.name.as_ref()?)
    } else {
        image.topic_by_id(requested.topic_id)
    }
}

fn find<'a>(
    image: &'a ClusterImage,
    ctx: &Context,
    requested: &MetadataRequestTopic,
) -> Result<&'a Arc<Topic>, Error> {
    if !requested.topic_id.is_nil() {
        let topic = image.topic_by_id(requested.topic_id);
        let topic = topic.ok_or(Error::UnknownTopicId)?;
        ctx.access.topic(Operation::DESCRIBE, &topic.name)?;
        return Ok(topic);
    }
    let Some(name) = &requested.name else {
        return Err(Error::UnknownTopicOrPartition);
    };
    ctx.access.topic(Operation::DESCRIBE, name)?;
    match image.topic(name) {
        Some(topic) => Ok(topic),
        None if topic_name::check(name).is_err() => Err(Error::InvalidTopicName),
        None => Err(Error::UnknownTopicOrPartition),
    }
}

fn brokers(
    this_broker: &Broker,
    image: &ClusterImage,
    ctx: &Context,
) -> Vec<MetadataResponseBroker> {
    let listed = |is_listed: &dyn Fn(&cluster::RegisteredBroker) -> bool| -> Vec<_> {
        let brokers = image.brokers.values().filter(|it| is_listed(it));
        // A broker that does not have this listener cannot be reached by this client.
        let responses = brokers.filter_map(|broker| {
            let endpoint = broker.endpoint(&ctx.listener)?;
            let response = MetadataResponseBroker::default()
                .with_node_id(broker.id.into())
                .with_host(this_broker.advertised_host(ctx, endpoint).into())
                .with_port(endpoint.port.into())
                .with_rack(broker.rack.clone().map(Into::into));
            Some(response)
        });
        responses.collect()
    };
    match listed(&|it| this_broker.is_listed(it, ctx.software)) {
        // All brokers are fenced, as when they stop together. librdkafka forgets every broker that a response omits, and the bootstrap
        // servers too. After an empty list it never connects again.
        none if none.is_empty() => listed(&|_| true),
        some => some,
    }
}

fn describe(image: &ClusterImage, ctx: &Context, topic: &Topic) -> MetadataResponseTopic {
    let mut partitions = Vec::new();
    partitions.resize_with(topic.partitions.len(), MetadataResponsePartition::default);
    // Filled in place, because each `with_` would move the whole struct.
    for (response, (index, info)) in partitions.iter_mut().zip(&topic.partitions) {
        response.partition_index = *index;
        describe_partition(image, ctx, info, response);
    }
    MetadataResponseTopic::default()
        .with_is_internal(topic_name::is_internal(&topic.name))
        .with_name(Some(TopicName(topic.name.to_string().into())))
        .with_topic_id(topic.id)
        .with_partitions(partitions)
}

fn describe_partition(
    image: &ClusterImage,
    ctx: &Context,
    info: &PartitionInfo,
    response: &mut MetadataResponsePartition,
) {
    let ids = |ids: &[i32]| ids.iter().map(|id| (*id).into()).collect();
    response.leader_epoch = info.leader_epoch;
    response.replica_nodes = ids(&info.replicas);
    response.isr_nodes = ids(&info.isr);
    let failed = image.offline_replicas(info);
    let mut leader_lacks_listener = false;
    for id in &info.replicas {
        let broker = image.brokers.get(id);
        let lacks_listener = broker.is_some_and(|it| it.endpoint(&ctx.listener).is_none());
        leader_lacks_listener |= lacks_listener && *id == info.leader;
        if lacks_listener || failed.contains(id) {
            response.offline_replicas.push((*id).into());
        }
    }
    (response.leader_id.0, response.error_code) = match info.leader {
        0.. if !leader_lacks_listener => (info.leader, 0),
        0.. if LISTENER_NOT_FOUND <= ctx.version => {
            (NO_LEADER, Error::ListenerNotFound.code().code())
        }
        _ => (NO_LEADER, Error::LeaderNotAvailable.code().code()),
    };
}

fn refuse(requested: MetadataRequestTopic, err: &Error) -> MetadataResponseTopic {
    // A topic that was not found by its id gets no name, even if the request has one.
    let name = requested.name.filter(|_| !matches!(err, Error::UnknownTopicId));
    let is_internal = name.as_ref().is_some_and(|name| topic_name::is_internal(name));
    MetadataResponseTopic::default()
        .with_error_code(err.code().code())
        .with_name(name)
        .with_topic_id(requested.topic_id)
        .with_is_internal(is_internal)
}

impl_response!(MetadataResponse, quota: throttled, errors: [topics.error_code]);
