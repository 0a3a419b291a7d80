//! IncrementalAlterConfigs (key 44), v0-v1: change single configs and keep the others (KIP-339).
//!
//! - A config is set (0), taken back to its default (1), or, if it is a list, extended (2) or shortened (3).
//!   A list that is not set yet starts from what holds for it without being set.
//! - The level of a logger is set or taken back ([`super::common::loggers`]).
//! - A resource is altered as a whole or not at all, and each has its own result.

use controller::{
    decisions::configs::{ConfigOperation, OperationKind},
    error::ChangeRefusal,
};
use host::request::Context;
use kafka_protocol::messages::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    incremental_alter_configs_response::AlterConfigsResourceResponse,
};

use super::common::{
    config_resource::{self, Change, Value},
    loggers,
};
use crate::broker::Broker;

pub(super) const SET: i8 = 0;
pub(crate) const DELETE: i8 = 1;
pub(crate) const APPEND: i8 = 2;
pub(crate) const SUBTRACT: i8 = 3;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let changes = req.resources.iter().map(change).collect();
    let alter_loggers = |index: usize| {
        let resource = &req.resources[index];
        let name = &resource.resource_name;
        let configs = &resource.configs;
        loggers::alter(broker.node_id(), ctx, name, configs, req.validate_only)
    };
    let altered = config_resource::alter(broker, ctx, changes, alter_loggers, |it, accepted| {
        it.alter_configs(accepted, req.validate_only)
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
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

pub(crate) fn change(resource: &AlterConfigsResource) -> Change<'_, Vec<ConfigOperation>> {
    Change {
        kind: resource.resource_type,
        name: &resource.resource_name,
        configs: resource.configs.iter().map(|config| (&*config.name, value(config))).collect(),
        wanted: resource.configs.iter().map(operation).collect(),
    }
}

fn value(config: &AlterableConfig) -> Value<'_> {
    let value = config.value.as_deref();
    match config.config_operation {
        DELETE => Value::None,
        APPEND => Value::Part(OperationKind::Append, value),
        SUBTRACT => Value::Part(OperationKind::Subtract, value),
        _ => Value::Set(value),
    }
}

fn operation(config: &AlterableConfig) -> Result<ConfigOperation, ChangeRefusal> {
    let kind = match config.config_operation {
        SET => OperationKind::Set,
        DELETE => OperationKind::Delete,
        APPEND => OperationKind::Append,
        SUBTRACT => OperationKind::Subtract,
        // Apache Kafka responds with UNKNOWN_SERVER_ERROR, which tells the client nothing.
        other => {
            let why = format!("Unknown operation {other} for config {}", &*config.name);
            return Err(ChangeRefusal::invalid_request(why));
        }
    };
    Ok(ConfigOperation {
        name: config.name.to_string(),
        kind,
        value: config.value.as_deref().map(str::to_owned),
    })
}

impl_response!(IncrementalAlterConfigsResponse, quota: throttled, errors: [responses.error_code]);
