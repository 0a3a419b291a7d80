//! The controller's validator of configuration keys, backed by the table in [`config`].

use std::{collections::BTreeMap, sync::Arc};

use arc_swap::ArcSwap;
use cluster::{ConfigResource, ResourceKind, settings::TopicLimits};
use config::{CORDONED_LOG_DIRS, Config, ConfigRefusal, InternalTopic, Kind, TopicChange};
use controller::{
    decisions::configs::ConfigRules,
    error::{ChangeRefusal, RefusalCause},
};

pub struct ConfigValidator {
    /// The configuration in force. Some limits on configs are themselves configs of the broker.
    config: Arc<ArcSwap<Config>>,
    /// The topic configs according to the node's config file.
    static_values: BTreeMap<String, String>,
    /// The limits on topics according to the node's config file.
    static_topic_limits: TopicLimits,
}

impl ConfigValidator {
    /// Creates the validator. `config` must have no dynamic overrides yet.
    pub fn new(config: Arc<ArcSwap<Config>>) -> Self {
        let entries = config.load().describe_topic(&BTreeMap::new()).into_iter();
        let static_values = entries.filter_map(|it| Some((it.name, it.value?))).collect();
        let static_topic_limits = config.load().topic_limits.clone();
        Self { config, static_values, static_topic_limits }
    }
}

impl ConfigRules for ConfigValidator {
    fn validate(
        &self,
        resource: &ConfigResource,
        proposed: &BTreeMap<String, String>,
        existing: &BTreeMap<String, String>,
    ) -> Result<(), ChangeRefusal> {
        let config = self.config.load();
        let checked = match resource.kind {
            ResourceKind::Topic => config.check_topic_change(&resource.name, proposed, existing),
            ResourceKind::Broker if resource.name.is_empty() => {
                config.check_broker_defaults(proposed, existing)
            }
            ResourceKind::Broker => config.check_broker(proposed, existing),
            ResourceKind::Group => config.check_group(proposed),
            ResourceKind::ClientMetrics => config.check_client_metrics(proposed),
        };
        checked.map_err(|refused| match refused {
            ConfigRefusal::InvalidConfig(message) => {
                ChangeRefusal::new(RefusalCause::InvalidConfig, message)
            }
            ConfigRefusal::InvalidRequest(message) => ChangeRefusal::invalid_request(message),
        })
    }

    fn is_list(&self, kind: ResourceKind, name: &str) -> bool {
        Config::key(kind, name).is_some_and(|key| key.kind == Kind::List)
    }

    fn default_value(&self, kind: ResourceKind, name: &str) -> Option<String> {
        let config = self.config.load();
        let entries = match kind {
            ResourceKind::Topic => config.describe_topic(&BTreeMap::new()),
            // This node's value names its own directories, and the change may be for another broker.
            ResourceKind::Broker if name == CORDONED_LOG_DIRS => return None,
            ResourceKind::Broker => config.describe_broker(),
            ResourceKind::Group => config.describe_group(&BTreeMap::new()),
            ResourceKind::ClientMetrics => config.describe_client_metrics(&BTreeMap::new()),
        };
        entries.into_iter().find(|entry| entry.name == name)?.value
    }

    fn static_value(&self, name: &str) -> Option<String> {
        self.static_values.get(name).cloned()
    }

    fn static_topic_limits(&self) -> TopicLimits {
        self.static_topic_limits.clone()
    }

    fn forbids_unclean_elections(&self, topic: &str) -> bool {
        !self.config.load().topic_allows(topic, TopicChange::ElectUncleanly)
    }

    fn is_rebuilt_from_bucket(&self, topic: &str) -> bool {
        let topic = self.config.load().internal_topic(topic);
        topic.is_some_and(InternalTopic::is_rebuilt_from_bucket)
    }
}
