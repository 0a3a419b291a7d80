//! The topics that a broker creates on demand, for clients and for its services.

use std::{sync::Arc, time::Duration};

use cluster::{ClusterImage, ResourceKind};
use controller::{
    decisions::{mirrors, topics::NewTopic},
    error::{ChangeOutcome, ChangeRefusal, Error, RefusalCause},
};
use futures_util::FutureExt;
use network::task;
use tokio::task::{JoinHandle, unconstrained};
use tracing::{info, warn};

use super::Host;
use crate::{
    controller::{internal_topics, warnings},
    request::{
        self,
        audit::{self, AuditCaller, AuditOutcome, ResourceChange},
    },
};

/// The longest time that a request waits for topics that are being created. The connection's next requests wait too.
pub(super) const CREATION_TIMEOUT: Duration = Duration::from_secs(2);

impl Host {
    /// Creates topics that `caller` needs and has not explicitly requested, and writes the audit log.
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        caller: &AuditCaller,
    ) -> Result<Vec<ChangeOutcome>, Error> {
        let created = Box::pin(self.create_unless_mirrored(&topics)).await;
        for (at, topic) in topics.iter().enumerate() {
            let outcome = match created.as_ref().map(|outcomes| outcomes.get(at)) {
                Ok(Some(Ok(()))) => AuditOutcome::Succeeded,
                Ok(Some(Err(refusal))) if refusal.reason != RefusalCause::TopicAlreadyExists => {
                    audit::outcome_of(request::Error::from(refusal.clone()).code().code())
                }
                Ok(_) => continue,
                Err(err) => audit::outcome_of_failure(err),
            };
            // Clients retry many times a second.
            if outcome == AuditOutcome::Succeeded
                || self.creation_log_throttle.should_log(&format!("{}: {outcome:?}", topic.name))
            {
                let change = ResourceChange {
                    operation: "AutoCreateTopics",
                    resource_type: "topic",
                    resource: &topic.name,
                    values: &audited_values(topic),
                    previous: &[],
                };
                self.audit_log.record(caller, change, &outcome);
            }
        }
        created
    }

    /// Refuses the names that a mirror is about to copy, and creates the other topics.
    async fn create_unless_mirrored(
        &self,
        topics: &[NewTopic],
    ) -> Result<Vec<ChangeOutcome>, Error> {
        let image = self.image();
        let check = |it: &NewTopic| mirrors::check_not_selected(&image, &it.name);
        let checks = Vec::from_iter(topics.iter().map(check));
        let allowed = topics.iter().zip(&checks).filter(|(_, check)| check.is_ok());
        let allowed = Vec::from_iter(allowed.map(|(topic, _)| topic.clone()));
        if allowed.is_empty() {
            return Ok(checks);
        }
        let mut created = self.link.create_topics(allowed).await?.into_iter();
        let outcome = |check| match check {
            Ok(()) => created.next(),
            refused => Some(refused),
        };
        Ok(checks.into_iter().map_while(outcome).collect())
    }

    /// Creates a topic that a service needs. The caller finds out from the image whether it exists.
    ///
    /// # Errors
    /// Fails if the controller refuses the topic for another reason than that it exists.
    pub async fn create_topic(&self, topic: NewTopic) -> ChangeOutcome {
        let outcomes = self.create_topics(vec![topic], &audit::component("broker")).await;
        match outcomes.into_iter().flatten().next() {
            Some(Err(refusal)) if refusal.reason != RefusalCause::TopicAlreadyExists => {
                Err(refusal)
            }
            _ => Ok(()),
        }
    }

    /// Works like [`Self::create_topic`], for an internal topic that the image lacks.
    pub async fn create_internal_topic(&self, name: &str) -> ChangeOutcome {
        if self.image().topic(name).is_some() {
            return Ok(());
        }
        let topic = internal_topics::new_topic(&self.config(), &self.image(), name);
        match topic {
            Some(topic) => self.create_topic(topic).await,
            None => Ok(()),
        }
    }

    /// Works like [`Self::create_missing`], and returns when this broker has applied the topics that were not refused, or after a short
    /// timeout.
    pub async fn create_missing_and_wait(
        self: &Arc<Self>,
        names: Vec<String>,
        caller: AuditCaller,
    ) {
        let applied = async {
            let creation = self.create_missing(names, caller)?;
            // Without an active controller, each request would hold up the writes to other topics on its connection.
            unconstrained(self.router().active_controller()).now_or_never()?;
            let created = creation.await.ok()?;
            let has_all = |image: &ClusterImage| created.iter().all(|it| image.topic(it).is_some());
            self.partitions().wait_for_image(has_all).await;
            Some(())
        };
        let _ = tokio::time::timeout(CREATION_TIMEOUT, applied).await;
    }

    /// Creates these topics in the background: internal ones always, others if `auto.create.topics.enable` allows it. The task returns
    /// the names of those that exist now.
    pub fn create_missing(
        self: &Arc<Self>,
        names: Vec<String>,
        caller: AuditCaller,
    ) -> Option<JoinHandle<Vec<String>>> {
        let config = self.config();
        let image = self.image();
        let topics: Vec<NewTopic> = names
            .into_iter()
            .filter_map(|name| match config.internal_topic(&name) {
                Some(_) => internal_topics::new_topic(&config, &image, &name),
                None => config.auto_create_topics_enable.then(|| NewTopic {
                    name,
                    // -1 leaves it to the controller's configuration.
                    partition_count: if config.is_set("num.partitions") {
                        config.num_partitions
                    } else {
                        -1
                    },
                    replication_factor: config.chosen_replication_factor().unwrap_or(-1),
                    assignments: Vec::new(),
                    configs: Vec::new(),
                }),
            })
            .collect();
        (!topics.is_empty()).then(|| task::spawn(Arc::clone(self).create_and_log(topics, caller)))
    }

    async fn create_and_log(
        self: Arc<Self>,
        topics: Vec<NewTopic>,
        caller: AuditCaller,
    ) -> Vec<String> {
        let outcomes = self.create_topics(topics.clone(), &caller).await;
        let outcomes = outcomes.unwrap_or_else(|err| {
            warn!(%err, "topics cannot be created automatically");
            Vec::new()
        });
        let mut existing = Vec::new();
        for (topic, outcome) in topics.into_iter().zip(outcomes) {
            match outcome {
                Ok(()) => self.explain(&topic),
                // Two clients may request the same topic.
                Err(refusal) if refusal.reason == RefusalCause::TopicAlreadyExists => (),
                Err(refusal) => {
                    self.warn_of_refusal(&topic.name, &refusal);
                    continue;
                }
            }
            existing.push(topic.name);
        }
        existing
    }

    /// Logs that a coordinator's topic has fewer replicas than by Kafka's defaults.
    fn explain(&self, topic: &NewTopic) {
        let Some(key) = internal_topics::key_left_out(&self.config(), topic) else {
            return;
        };
        info!(
            topic = topic.name,
            "created with one replica, since this broker is the whole cluster and {key} is not set"
        );
    }

    /// Logs why a topic cannot be created that a client waits for. A Metadata response only says that the topic is not there.
    pub fn warn_of_refusal(&self, name: &str, refusal: &ChangeRefusal) {
        if !self.creation_log_throttle.should_log(&format!("{name}: {refusal}")) {
            return;
        }
        let why = warnings::of_factor(&self.config(), &self.image(), name)
            .filter(|_| refusal.reason == RefusalCause::InvalidReplicationFactor)
            .unwrap_or_else(|| refusal.to_string());
        warn!(topic = name, "clients wait for a topic that cannot be created: {why}");
    }
}

/// Returns a topic's size and configs for the audit log. A streams application chooses the settings of its topics, so the value of an
/// unknown key is hidden as in any other request.
fn audited_values(topic: &NewTopic) -> Vec<String> {
    let settings = topic
        .configs
        .iter()
        .map(|(name, value)| audit::setting(ResourceKind::Topic, name, "=", value.as_deref()));
    audit::topic_size(topic.partition_count, topic.replication_factor).chain(settings).collect()
}
