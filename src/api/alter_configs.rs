//! AlterConfigs (key 33), v0-v2: replace the configs of a resource.
//!
//! A config that the request does not name goes back to its default. IncrementalAlterConfigs changes one config and keeps the others. A
//! resource is altered as a whole or not at all, and each has its own result.
//!
//! A resource that occurs twice is refused twice. (Apache Kafka never responds to such a request.)

use host::request::Context;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse,
    alter_configs_request::{AlterConfigsResource, AlterableConfig},
    alter_configs_response::AlterConfigsResourceResponse,
};

use super::common::config_resource::{self, BROKER_LOGGER, Change, Value, invalid};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let changes = req.resources.iter().map(change).collect();
    // The levels of loggers can only be altered one by one, so this API does not know their resource type.
    let no_loggers = |_| invalid(&format!("Unknown resource type {BROKER_LOGGER}"));
    let altered = config_resource::alter(broker, ctx, changes, no_loggers, |it, accepted| {
        it.replace_configs(accepted, req.validate_only)
    });
    let outcomes = altered.await;
    let responses = req.resources.iter().enumerate().map(|(index, resource)| {
        let (code, message) = outcomes.error(index);
        AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterConfigsResponse::default().with_responses(responses.collect())
}

pub(crate) fn change(resource: &AlterConfigsResource) -> Change<'_, Vec<(String, Option<String>)>> {
    Change {
        kind: resource.resource_type,
        name: &resource.resource_name,
        configs: resource
            .configs
            .iter()
            .map(|config| (&*config.name, Value::Set(config.value.as_deref())))
            .collect(),
        wanted: Ok(wanted(resource)),
    }
}

fn wanted(resource: &AlterConfigsResource) -> Vec<(String, Option<String>)> {
    let value = |config: &AlterableConfig| config.value.as_deref().map(str::to_owned);
    let configs = resource.configs.iter();
    configs.map(|config| (config.name.to_string(), value(config))).collect()
}

impl_response!(AlterConfigsResponse, quota: throttled, errors: [responses.error_code]);
