//! CreateTopics from a broker itself, which needs no permission and has no quota. The handler for clients shares the conversions.

use controller::{decisions::topics::NewTopic, error::ChangeRefusal};
use kafka_protocol::{
    messages::{
        CreateTopicsRequest, CreateTopicsResponse, TopicName,
        create_topics_request::CreatableTopic, create_topics_response::CreatableTopicResult,
    },
    protocol::StrBytes,
};

use crate::{controller::ActiveController, request::Error};

pub async fn handle(
    controller: &ActiveController,
    req: CreateTopicsRequest,
) -> CreateTopicsResponse {
    let new = req.topics.iter().map(new_topic).collect();
    let topics = req.topics.iter().map(|topic| &topic.name);
    let results = match controller.decisions().create_topics(new, false).await {
        Ok(created) => {
            let result = |(name, created): (&TopicName, Result<_, ChangeRefusal>)| match created {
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
