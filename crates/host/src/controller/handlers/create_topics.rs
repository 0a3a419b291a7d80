//! CreateTopics from a broker itself, which needs no permission and has no quota. The handler for clients shares the conversions.

use controller::{active::Controller, decisions::topics::NewTopic, error::Refusal};
use kafka_protocol::{
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName,
        create_topics_request::CreatableTopic, create_topics_response::CreatableTopicResult,
    },
    protocol::StrBytes,
};
use protocol::extensions::tag;

use crate::{controller::ActiveController, request::Error};

pub async fn handle(
    controller: &ActiveController,
    req: CreateTopicsRequest,
) -> CreateTopicsResponse {
    if let Some(change) = req.unknown_tagged_fields.get(&tag::MIRROR_CHANGE) {
        return change_mirror(controller.decisions(), change).await;
    }
    let new = req.topics.iter().map(new_topic).collect();
    let topics = req.topics.iter().map(|topic| &topic.name);
    let results = match controller.decisions().create_topics(new, false).await {
        Ok(created) => {
            let result = |(name, created): (&TopicName, Result<_, Refusal>)| match created {
                Ok(_) => CreatableTopicResult::default().with_name(name.clone()),
                Err(refusal) => refused(name, &refusal.into()),
            };
            topics.zip(created).map(result).collect()
        }
        Err(err) => {
            let err = err.into();
            topics.map(|name| refused(name, &err)).collect()
        }
    };
    CreateTopicsResponse::default().with_topics(results)
}

pub fn new_topic(topic: &CreatableTopic) -> NewTopic {
    NewTopic {
        name: topic.name.to_string(),
        partition_count: topic.num_partitions,
        replication_factor: topic.replication_factor,
        assignments: topic
            .assignments
            .iter()
            .map(|assignment| {
                let brokers = assignment.broker_ids.iter().map(|id| id.0).collect();
                (assignment.partition_index, brokers)
            })
            .collect(),
        configs: topic
            .configs
            .iter()
            .map(|config| (config.name.to_string(), config.value.as_deref().map(str::to_owned)))
            .collect(),
    }
}

pub fn refused(name: &TopicName, err: &Error) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(name.clone())
        .with_error_code(err.code().code())
        .with_error_message(err.message().map(StrBytes::from))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
}

/// Serves the change of a mirror whose sender is authorized.
pub async fn change_mirror(controller: &Controller, change: &[u8]) -> CreateTopicsResponse {
    if let Err(err) = decide(controller, change).await {
        return refused_mirror_change(&err);
    }
    let offset = controller.image().offset.to_be_bytes().to_vec();
    CreateTopicsResponse::default()
        .with_topics(vec![CreatableTopicResult::default()])
        .with_unknown_tagged_field(tag::MIRROR_CHANGE, offset.into())
}

async fn decide(controller: &Controller, change: &[u8]) -> Result<(), Error> {
    // The parser's message could quote a password.
    let unreadable =
        |_| Refusal::invalid_request("The controller cannot read the mirror's change.");
    let change = serde_json::from_slice(change).map_err(unreadable)?;
    Ok(controller.change_mirror(change).await??)
}

pub fn refused_mirror_change(err: &Error) -> CreateTopicsResponse {
    CreateTopicsResponse::default().with_topics(vec![refused(&TopicName::default(), err)])
}
