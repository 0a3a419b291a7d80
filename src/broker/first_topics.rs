//! The topics that `KAFKA_CREATE_TOPICS` names. The broker creates those that do not exist when it has started.

use std::sync::Arc;

use cluster::ClusterImage;
use config::FirstTopic;
use controller::{
    decisions::topics::NewTopic,
    error::{ChangeRefusal, RefusalCause},
};
use host::request::audit;
use tracing::{info, warn};

use super::Broker;

impl Broker {
    /// Creates these topics. A topic that needs more brokers than there are waits until they have joined.
    pub(crate) async fn create_first_topics(self: Arc<Self>) {
        let topics = self.fixed_config().first_topics.iter();
        let mut topics: Vec<NewTopic> = topics.map(new_topic).collect();
        let mut images = self.router().watch_image();
        while !topics.is_empty() {
            let brokers = serving(&self.image());
            let outcomes =
                match self.create_topics(topics.clone(), &audit::component("broker")).await {
                    Ok(outcomes) => outcomes,
                    Err(err) => {
                        warn!(%err, "the topics of KAFKA_CREATE_TOPICS cannot be created");
                        return;
                    }
                };
            let mut outcomes = outcomes.into_iter();
            topics.retain(|topic| outcomes.next().is_some_and(|it| must_wait(topic, it)));
            let more_brokers = images.wait_for(|image| brokers < serving(image));
            if !topics.is_empty() && more_brokers.await.is_err() {
                return;
            }
        }
    }
}

fn must_wait(topic: &NewTopic, outcome: Result<(), ChangeRefusal>) -> bool {
    let name = &topic.name;
    match outcome {
        Ok(()) => info!(topic = name, "created, as KAFKA_CREATE_TOPICS says"),
        Err(refusal) if refusal.reason == RefusalCause::TopicAlreadyExists => (),
        Err(refusal) if refusal.reason == RefusalCause::InvalidReplicationFactor => {
            warn!(topic = name, "KAFKA_CREATE_TOPICS waits for more brokers: {refusal}");
            return true;
        }
        Err(refusal) => warn!(topic = name, "KAFKA_CREATE_TOPICS: {refusal}"),
    }
    false
}

fn serving(image: &ClusterImage) -> usize {
    let brokers = image.brokers.values();
    brokers.filter(|broker| !broker.fenced).count()
}

fn new_topic(topic: &FirstTopic) -> NewTopic {
    let policy = topic.cleanup_policy.clone();
    let policy = policy.map(|policy| ("cleanup.policy".to_owned(), Some(policy)));
    NewTopic {
        name: topic.name.clone(),
        partition_count: topic.partitions,
        replication_factor: topic.replication_factor,
        assignments: Vec::new(),
        configs: policy.into_iter().collect(),
    }
}
