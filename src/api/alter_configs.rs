//! AlterConfigs (key 33), v0-v2: replace the configs of a resource.
//!
//! What the request does not name goes back to its default; who wants to change one config and keep the
//! others uses IncrementalAlterConfigs. A resource is altered as a whole or not at all, and each is
//! answered on its own.
//!
//! A resource that occurs twice is refused twice. (A real broker never answers such a request.)

use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse,
    alter_configs_request::{AlterConfigsResource, AlterableConfig},
    alter_configs_response::AlterConfigsResourceResponse,
};

use super::common::config_resource::{self, BROKER_LOGGER, Change, Value, invalid};
use crate::{broker::Broker, request::Context};

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: AlterConfigsRequest,
) -> AlterConfigsResponse {
    let changes = req.resources.iter().map(change).collect();
    // Levels of loggers can only be altered one by one. Here they are not even a resource.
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
