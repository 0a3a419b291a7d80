//! The refusal of configs that would make a topic check payloads by a schema that can check none.
//!
//! Only brokers have the registry's state. So a broker decides this before it forwards a request, and a controller does not.

use std::collections::{BTreeMap, HashMap};

use cluster::ResourceKind;
use controller::error::{ChangeRefusal, RefusalCause};
use host::request::{Context, ListenerRole};
use kafka_protocol::messages::{RequestKind, create_topics_request::CreatableTopic};
use protocol::schema_validation::{Check, Validation};

use super::config_resource::{Change, TOPIC, Value};
use crate::{
    api::{alter_configs, incremental_alter_configs},
    broker::Broker,
};

/// The topics whose checks of payloads a request starts, each with only those checks.
#[derive(Default)]
pub(crate) struct NewPayloadChecks(Vec<(String, Validation)>);

impl NewPayloadChecks {
    pub(crate) fn by_request(broker: &Broker, request: &RequestKind) -> Self {
        match request {
            RequestKind::CreateTopics(req) => Self::by_creation(broker, &req.topics),
            RequestKind::AlterConfigs(req) => {
                let changes = req.resources.iter().map(alter_configs::change);
                Self::by_changes(broker, &Vec::from_iter(changes))
            }
            RequestKind::IncrementalAlterConfigs(req) => {
                let changes = req.resources.iter().map(incremental_alter_configs::change);
                Self::by_changes(broker, &Vec::from_iter(changes))
            }
            _ => Self::default(),
        }
    }

    pub(crate) fn by_creation(broker: &Broker, topics: &[CreatableTopic]) -> Self {
        let image = broker.image();
        let new = topics.iter().filter(|topic| image.topic(&topic.name).is_none());
        let started = new.filter_map(|topic| {
            let configs = topic.configs.iter();
            let configs = configs.map(|it| (&*it.name, it.value.as_deref()));
            started(broker, &topic.name, configs)
        });
        Self(started.collect())
    }

    pub(crate) fn by_changes<T>(broker: &Broker, changes: &[Change<'_, T>]) -> Self {
        let of_topics = changes.iter().filter(|change| change.kind == TOPIC);
        let started = of_topics.filter_map(|change| {
            let configs = change.configs.iter().map(|&(name, value)| match value {
                Value::Set(text) => (name, text),
                Value::Part(..) | Value::None => (name, None),
            });
            started(broker, change.name, configs)
        });
        Self(started.collect())
    }

    /// Returns the refusals by the name of their topic.
    pub(crate) async fn refusals(
        self,
        broker: &Broker,
        ctx: &Context,
    ) -> HashMap<String, ChangeRefusal> {
        if self.0.is_empty() || ctx.role != ListenerRole::Broker {
            return HashMap::new();
        }
        let faults = Box::pin(broker.services.registry.uncheckable(self.0)).await;
        let refusal = |(topic, reason)| {
            let why = format!("The topic {topic} cannot check payloads: {reason}");
            (topic, ChangeRefusal::new(RefusalCause::InvalidConfig, why))
        };
        faults.into_iter().map(refusal).collect()
    }
}

/// A config without a value goes back to its default.
fn started<'a>(
    broker: &Broker,
    topic: &str,
    configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
) -> Option<(String, Validation)> {
    let config = broker.fixed_config();
    let image = broker.image();
    let overrides = image.config(ResourceKind::Topic, topic);
    let mut overrides = overrides.map(|it| BTreeMap::clone(it)).unwrap_or_default();
    let before = config.schema_validation(&overrides);
    for (name, value) in configs {
        match value {
            Some(value) => overrides.insert(name.to_owned(), value.to_owned()),
            None => overrides.remove(name),
        };
    }
    let after = config.schema_validation(&overrides);
    let new =
        |before, after: Option<Check>| after.filter(|it| it.includes_payload && before != after);
    let started =
        Validation { key: new(before.key, after.key), value: new(before.value, after.value) };
    started.is_on().then(|| (topic.to_owned(), started))
}
