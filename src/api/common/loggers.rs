//! The levels of this broker's loggers, as resources of the type BROKER_LOGGER (KIP-412).
//!
//! A broker describes and changes only its own levels, and the controller has no part in it. The responses are those of Kafka's
//! `RuntimeLoggerManager`.

use std::collections::BTreeMap;

use controller::error::{ChangeRefusal, RefusalCause};
use host::{
    process::{
        logging,
        logging::levels::{LogLevel, ROOT},
    },
    request::Context,
};
use kafka_protocol::{
    messages::{
        describe_configs_response::DescribeConfigsResourceResult,
        incremental_alter_configs_request::AlterableConfig,
    },
    protocol::StrBytes,
};
use tracing::warn;

use super::config_resource::{invalid, node};
use crate::api::incremental_alter_configs::{APPEND, DELETE, SET, SUBTRACT};

/// The protocol's code for the source of a level. Apache Kafka sends it for unchanged levels too.
const DYNAMIC_BROKER_LOGGER: i8 = 6;

pub(crate) fn describe() -> Vec<DescribeConfigsResourceResult> {
    let levels = logging::levels().all().into_iter();
    levels
        .map(|(logger, level)| {
            DescribeConfigsResourceResult::default()
                .with_name(logger.into())
                .with_value(Some(StrBytes::from_static_str(level.name())))
                .with_config_source(DYNAMIC_BROKER_LOGGER)
                .with_documentation(Some(StrBytes::new()))
        })
        .collect()
}

/// Changes the levels of the broker `name`, if that is this one. It changes all levels that the request names, or none.
pub(crate) fn alter(
    node_id: i32,
    ctx: &Context,
    name: &str,
    configs: &[AlterableConfig],
    validate_only: bool,
) -> Result<(), ChangeRefusal> {
    let id = node(name)?;
    if id != node_id {
        return invalid(&format!("Unexpected node id. Expected {node_id}, but received {id}"));
    }
    let known = logging::levels().all();
    let changes = configs.iter().map(|config| change(&known, config));
    let changes: Vec<(&str, Option<LogLevel>)> = changes.collect::<Result<_, ChangeRefusal>>()?;
    if validate_only {
        return Ok(());
    }
    // The change is logged first and with its caller, because a new level may suppress this line and that of the audit log.
    let principal = ctx.principal.as_str();
    let client_address = ctx.peer.to_string();
    for (logger, level) in &changes {
        match level {
            Some(level) => {
                warn!(
                    principal,
                    client_address,
                    "Updated the log level of {logger} to {}",
                    level.name()
                )
            }
            None => {
                warn!(principal, client_address, "Unset the log level of {logger}")
            }
        }
    }
    logging::change_levels(|levels| {
        for (logger, level) in &changes {
            match level {
                Some(level) => levels.set(logger, *level),
                None => levels.unset(logger),
            }
        }
    });
    Ok(())
}

/// Returns a logger and its new level. With `None` it inherits the level of its parent module.
fn change<'a>(
    known: &BTreeMap<String, LogLevel>,
    config: &'a AlterableConfig,
) -> Result<(&'a str, Option<LogLevel>), ChangeRefusal> {
    let logger = &*config.name;
    let operation = match config.config_operation {
        SET | DELETE if !known.contains_key(logger) => {
            let why = format!("Logger {logger} does not exist!");
            return Err(ChangeRefusal::new(RefusalCause::InvalidConfig, why));
        }
        SET => {
            let value = config.value.as_deref().unwrap_or_default();
            let level = LogLevel::parse(value).ok_or_else(|| {
                let why = format!(
                    "Cannot set the log level of {logger} to {value} as it is not a supported log level. Valid log levels are \
                     DEBUG, ERROR, FATAL, INFO, TRACE, WARN"
                );
                ChangeRefusal::new(RefusalCause::InvalidConfig, why)
            })?;
            return Ok((logger, Some(level)));
        }
        DELETE if logger == ROOT => {
            return invalid("Removing the log level of the root logger is not allowed");
        }
        DELETE => return Ok((logger, None)),
        APPEND => "APPEND operation".to_owned(),
        SUBTRACT => "SUBTRACT operation".to_owned(),
        other => format!("Unknown operation type {other}"),
    };
    invalid(&format!("{operation} is not allowed for the BROKER_LOGGER resource"))
}
