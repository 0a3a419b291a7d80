//! CreatePartitions (key 37), v0-v3: add partitions to existing topics.
//!
//! - `count` is the new total. The number of partitions cannot shrink.
//! - A topic that occurs more than once in a request is refused. The response has it once, after the others.
//! - Like that of CreateTopics, the response waits until this broker has the new partitions that it leads.

use config::TopicChange;
use controller::{decisions::topics::MorePartitions, error::ChangeRefusal};
use host::request::{Context, Error};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, TopicName,
    create_partitions_request::CreatePartitionsTopic,
    create_partitions_response::CreatePartitionsTopicResult,
};
use protocol::error::ErrorCode;
use security::acl::{Operation, access::NotAuthorized};

use super::common::{merge::set_repeated_apart, mutations::MutationQuota};
use crate::broker::Broker;

/// The first version whose clients know THROTTLING_QUOTA_EXCEEDED.
const QUOTAS: i16 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: CreatePartitionsRequest,
) -> CreatePartitionsResponse {
    let (mut once, mut repeated) = set_repeated_apart(req.topics, |topic| &topic.name);
    repeated.sort();

    let may_not = |topic: &mut CreatePartitionsTopic| {
        ctx.access.topic(Operation::ALTER, &topic.name).is_err()
    };
    let forbidden: Vec<_> = once.extract_if(.., may_not).collect();
    let mut fixed = Vec::new();
    once.retain(|topic| {
        let config = broker.fixed_config();
        let Some(why) = config.topic_refuses(&topic.name, TopicChange::AddPartitions) else {
            return true;
        };
        let refusal = ChangeRefusal::invalid_request(why);
        fixed.push(result(topic.name.clone(), Some(&refusal.into())));
        false
    });
    let mut limit = MutationQuota::new(broker, ctx, QUOTAS);
    let image = broker.image();
    let (once, throttled) = limit.split(once, |topic| {
        let known = image.topic(&topic.name).map(|topic| topic.partitions.len());
        let wanted = usize::try_from(topic.count).unwrap_or(0);
        known.map_or(0, |known| wanted.saturating_sub(known))
    });
    let wanted = once.iter().map(more_partitions).collect();
    let grown = async { broker.controller()?.create_partitions(wanted, req.validate_only).await };
    let grown =
        ctx.within(req.timeout_ms, grown).await.and_then(|grown| grown.map_err(Error::from));
    broker.catch_up(ctx, req.timeout_ms).await;
    let mut results: Vec<_> = match grown {
        Ok(outcomes) => once
            .into_iter()
            .zip(outcomes)
            .map(|(topic, outcome)| result(topic.name, outcome.map_err(Error::from).as_ref().err()))
            .collect(),
        Err(err) => once.into_iter().map(|topic| result(topic.name, Some(&err))).collect(),
    };
    let err = NotAuthorized(ErrorCode::TopicAuthorizationFailed).into();
    let forbidden = forbidden.into_iter();
    results.extend(forbidden.map(|topic| result(topic.name, Some(&err))));
    let throttled = throttled.into_iter();
    results.extend(throttled.map(|topic| result(topic.name, Some(&Error::Throttled))));
    results.extend(fixed);
    let duplicate = ChangeRefusal::invalid_request("Duplicate topic name.").into();
    results.extend(repeated.into_iter().map(|name| result(name, Some(&duplicate))));
    CreatePartitionsResponse::default()
        .with_throttle_time_ms(limit.throttle_time_ms())
        .with_results(results)
}

fn more_partitions(topic: &CreatePartitionsTopic) -> MorePartitions {
    let brokers =
        |ids: &Vec<kafka_protocol::messages::BrokerId>| ids.iter().map(|id| id.0).collect();
    MorePartitions {
        topic: topic.name.to_string(),
        count: topic.count,
        assignments: topic
            .assignments
            .as_ref()
            .map(|all| all.iter().map(|assignment| brokers(&assignment.broker_ids)).collect()),
    }
}

fn result(name: TopicName, err: Option<&Error>) -> CreatePartitionsTopicResult {
    let result = CreatePartitionsTopicResult::default().with_name(name);
    match err {
        None => result,
        Some(err) => result
            .with_error_code(err.code().code())
            .with_error_message(err.message().map(Into::into)),
    }
}

impl_response!(CreatePartitionsResponse, quota: throttled, errors: [results.error_code]);
