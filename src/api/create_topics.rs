//! CreateTopics (key 19), v2-v7: create topics, each on its own.
//!
//! - A name that occurs more than once in a request is refused. The response has it once, after all others.
//! - A request for more than 10,000 partitions is refused as a whole, because its records would be one batch of the metadata log.
//! - `validate_only` gets the response of a real run, and creates nothing.
//! - The response is sent when the topics are in the metadata log and this broker has the partitions that it leads, so that a client can
//!   use its new topics at once. Apache Kafka leaves that gap open.
//! - A time-out that leaves no time is refused before anything is done.
//!
//! Versions: v4 defaults by -1 (KIP-464), v5 the topic's configuration in the response (KIP-525), v7 topic ids.

pub(crate) mod retired_calls;

use std::sync::Arc;

use controller::{
    decisions::topics::{CreatedTopic, PARTITIONS_MAX},
    error::{ChangeRefusal, RefusalCause},
};
use host::{
    controller::handlers::create_topics::{new_topic, refused},
    request::{Context, Error},
};
use kafka_protocol::{
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName,
        create_topics_request::CreatableTopic,
        create_topics_response::{CreatableTopicConfigs, CreatableTopicResult},
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use security::acl::access::NotAuthorized;

use super::common::{
    merge::set_repeated_apart, mutations::MutationQuota, payload_checks::NewPayloadChecks,
};
use crate::broker::Broker;

const TOPIC: NotAuthorized = NotAuthorized(ErrorCode::TopicAuthorizationFailed);

/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const QUOTAS: i16 = 6;

/// The first version whose response has the topic's configuration.
const CONFIGS: i16 = 5;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &Context,
    req: CreateTopicsRequest,
) -> CreateTopicsResponse {
    if retired_calls::is_retired_call(&req) {
        return retired_calls::refuse(ctx);
    }
    let (mut topics, repeated) = set_repeated_apart(req.topics, |topic| &topic.name);
    let forbidden = topics.extract_if(.., |topic| ctx.access.create_topic(&topic.name).is_err());
    let forbidden: Vec<TopicName> = forbidden.map(|topic| topic.name).collect();
    let started = NewPayloadChecks::by_creation(broker, &topics);
    let uncheckable = started.refusals(broker, ctx).await;
    topics.retain(|topic| !uncheckable.contains_key(&**topic.name));
    let mut limit = MutationQuota::new(broker, ctx, QUOTAS);
    let (topics, throttled) = limit.split(topics, |topic| new_partitions(broker, topic));
    let mut results: Vec<CreatableTopicResult> =
        match create(broker, ctx, &topics, req.timeout_ms, req.validate_only).await {
            Ok(outcomes) => topics
                .iter()
                .zip(outcomes)
                .map(|(topic, outcome)| match outcome {
                    Ok(created) => described(broker, ctx, &topic.name, &created),
                    Err(err) => refused(&topic.name, &err),
                })
                .collect(),
            Err(err) => topics.iter().map(|topic| refused(&topic.name, &err)).collect(),
        };
    results.extend(forbidden.iter().map(|name| {
        let result = refused(name, &TOPIC.into());
        result.with_error_message(Some(StrBytes::from_static_str("Authorization failed.")))
    }));
    results.extend(
        uncheckable
            .into_iter()
            .map(|(name, refusal)| refused(&TopicName(name.into()), &refusal.into())),
    );
    let throttled = throttled.iter();
    results.extend(throttled.map(|topic| refused(&topic.name, &Error::Throttled)));
    results.extend(repeated.iter().map(|name| {
        refused(name, &ChangeRefusal::invalid_request("Duplicate topic name.").into())
    }));
    CreateTopicsResponse::default()
        .with_throttle_time_ms(limit.throttle_time_ms())
        .with_topics(results)
}

/// The number of partitions that count toward the client's quota.
fn new_partitions(broker: &Broker, topic: &CreatableTopic) -> usize {
    let count = match partition_count(topic) {
        _ if broker.image().topic(&topic.name).is_some() => 0,
        0 => i64::from(broker.config().num_partitions),
        count => count,
    };
    usize::try_from(count).unwrap_or(0)
}

/// Returns an outcome for each topic, or the error that keeps all of them from being tried.
async fn create(
    broker: &Broker,
    ctx: &Context,
    topics: &[CreatableTopic],
    timeout_ms: i32,
    validate_only: bool,
) -> Result<Vec<Result<CreatedTopic, Error>>, Error> {
    let requested_partitions: i64 = topics.iter().map(partition_count).sum();
    if PARTITIONS_MAX < requested_partitions {
        return Err(ChangeRefusal::new(
            RefusalCause::PolicyViolation,
            "Excessively large number of partitions per request.",
        )
        .into());
    }
    // The controllers' log is not a topic a client can have.
    let (forbidden, allowed): (Vec<_>, Vec<_>) =
        topics.iter().partition(|topic| &**topic.name == controller::metadata::log::TOPIC);
    debug_assert!(forbidden.len() <= 1, "repeated names have been set apart");
    let new = allowed.into_iter().map(new_topic).collect();
    let created = ctx
        .within(timeout_ms, async { broker.controller()?.create_topics(new, validate_only).await })
        .await??;
    broker.catch_up(ctx, timeout_ms).await;
    let mut created = created.into_iter();
    Ok(topics
        .iter()
        .filter_map(|topic| match &**topic.name {
            controller::metadata::log::TOPIC => Some(Err(ChangeRefusal::invalid_request(format!(
                "Creation of internal topic {} is prohibited.",
                controller::metadata::log::TOPIC
            ))
            .into())),
            _ => created.next().map(|outcome| outcome.map_err(Error::from)),
        })
        .collect())
}

fn partition_count(topic: &CreatableTopic) -> i64 {
    if topic.assignments.is_empty() {
        i64::from(topic.num_partitions.max(0))
    } else {
        i64::try_from(topic.assignments.len()).unwrap_or(i64::MAX)
    }
}

fn described(
    broker: &Broker,
    ctx: &Context,
    name: &TopicName,
    created: &CreatedTopic,
) -> CreatableTopicResult {
    let result = CreatableTopicResult::default()
        .with_name(name.clone())
        .with_topic_id(created.id)
        .with_error_message(None)
        .with_num_partitions(created.partition_count)
        .with_replication_factor(created.replication_factor);
    if ctx.version < CONFIGS {
        return result;
    }
    if !ctx.access.sees_configs(name) {
        return result
            .with_topic_config_error_code(ErrorCode::TopicAuthorizationFailed.code())
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_configs(None);
    }
    let config = broker.config();
    let default = || broker.image().default_min_isr(config.node_id, config.static_min_isr());
    let min_isr = cluster::MinIsr::set_in(&created.configs).unwrap_or_else(default);
    let min_isr = min_isr.of_replicas(usize::try_from(created.replication_factor).unwrap_or(0));
    let configs = config.describe_topic(&created.configs).into_iter().map(|mut config| {
        if config.name == cluster::min_isr::KEY {
            config.value = Some(min_isr.to_string());
        }
        CreatableTopicConfigs::default()
            .with_name(config.name.into())
            .with_value(config.value.map(StrBytes::from))
            .with_read_only(config.is_read_only)
            .with_config_source(config.source.code())
            .with_is_sensitive(config.is_sensitive)
    });
    result.with_configs(Some(configs.collect()))
}

impl_response!(CreateTopicsResponse, quota: throttled, errors: [topics.error_code]);
