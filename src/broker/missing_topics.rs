//! Topics that are created because somebody asks for them.

use std::sync::Arc;

use network::task;
use replication::{
    controller::topics::NewTopic,
    error::{Reason, Refusal},
};
use tracing::{info, warn};

use super::Broker;
use crate::controller::{internal_topics, warnings};

impl Broker {
    /// Creates the topics a client has named, if that is allowed, and those that coordinators need, in any case.
    /// Nobody waits for it.
    pub(crate) fn create_missing(self: &Arc<Self>, names: Vec<String>) {
        let (config, image) = (self.config(), self.image());
        let topics: Vec<NewTopic> = names
            .into_iter()
            .filter_map(|name| match config.internal_topic(&name) {
                Some(_) => internal_topics::new_topic(&config, &image, &name),
                None => config.auto_create_topics_enable.then(|| NewTopic {
                    name,
                    // -1 leaves it to the controller's configuration.
                    partition_count: match config.is_set("num.partitions") {
                        true => config.num_partitions,
                        false => -1,
                    },
                    replication_factor: match config.is_set("default.replication.factor") {
                        true => config.default_replication_factor,
                        false => -1,
                    },
                    assignments: Vec::new(),
                    configs: Vec::new(),
                }),
            })
            .collect();
        if topics.is_empty() {
            return;
        }
        let broker = Arc::clone(self);
        task::spawn(async move {
            let wanted = topics.clone();
            match broker.link().create_topics(topics).await {
                Ok(outcomes) => {
                    for (topic, outcome) in wanted.iter().zip(outcomes) {
                        match outcome {
                            Ok(()) => broker.explain(topic),
                            // Two clients may ask for the same topic; that is no news.
                            Err(refusal) if refusal.reason == Reason::TopicAlreadyExists => (),
                            Err(refusal) => broker.complain(&topic.name, &refusal),
                        }
                    }
                }
                Err(err) => warn!(%err, "topics cannot be created automatically"),
            }
        });
    }

    /// Says how a coordinator's topic was made where that is not what Kafka's defaults say.
    fn explain(&self, topic: &NewTopic) {
        let Some(key) = internal_topics::key_left_out(&self.config(), topic) else {
            return;
        };
        info!(
            topic = topic.name,
            "created with one replica, since this broker is the whole cluster and {key} is not set"
        );
    }

    /// Says why a topic cannot be created that a client waits for. The client only sees that the topic is not there.
    fn complain(&self, name: &str, refusal: &Refusal) {
        if !self.is_new_fault(&format!("{name}: {refusal}")) {
            return;
        }
        let why = warnings::of_factor(&self.config(), &self.image(), name)
            .unwrap_or_else(|| refusal.to_string());
        warn!(
            topic = name,
            "clients wait for a topic that cannot be created: {why}"
        );
    }
}
