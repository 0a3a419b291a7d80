//! DescribeConfigs (key 32), v1-v4: the configs of topics, brokers, groups and client metrics, with the source of each value.
//!
//! - No keys in the request (null or none) means all keys; one that does not exist is not mentioned.
//! - A broker describes itself, and what is set for all brokers (the empty name), but no other broker.
//! - A topic must exist. A group or a subscription to client metrics need not: it has its defaults.
//! - A resource that is named twice is described twice, until the repetitions come to a few megabytes.
//! - The levels of a broker's loggers are in [`super::common::loggers`].
//!
//! Versions: v3 types and documentation (KIP-569), v4 flexible.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, OnceLock},
};

use cluster::{ClusterImage, ResourceKind, min_isr};
use config::{Config, Entry, Kind};
use controller::{
    decisions::{placement, topics},
    error::{ChangeRefusal, RefusalCause},
};
use host::request::{Context, Error};
use kafka_protocol::{
    messages::{
        DescribeConfigsRequest, DescribeConfigsResponse,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::{
            DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
        },
    },
    protocol::StrBytes,
};
use network::run_queue::yield_if_due;
use security::acl::Operation;

use super::common::{
    config_resource::{self, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC},
    loggers,
    repeat_budget::{self, RepeatBudget},
};
use crate::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    ctx: &Context,
    req: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let image = broker.image();
    let config = Arc::clone(&broker.config());
    let mut named = HashSet::new();
    let mut budget = RepeatBudget::default();
    let defaults = OnceLock::new();
    let mut results = Vec::with_capacity(req.resources.len());
    for resource in &req.resources {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone())
            // "No error" is an empty text here, not a missing one.
            .with_error_message(Some(StrBytes::new()));
        let is_new = is_known(&image, resource) && named.insert(identity(resource));
        if !is_new && !budget.is_left() {
            let why = "Too many resources that are named twice or have no configs of their own";
            results.push(
                result
                    .with_error_code(repeat_budget::REFUSED.code())
                    .with_error_message(Some(StrBytes::from_static_str(why))),
            );
            continue;
        }
        let describe_topic = |overrides: &BTreeMap<_, _>| {
            if is_new {
                with_overrides(
                    defaults.get_or_init(|| topic_defaults(&config, &req)),
                    config.describe_topic_overrides(overrides),
                )
            } else {
                results_of(config.describe_topic(overrides))
            }
        };
        results.push(
            match describe(broker.node_id(), &image, &config, ctx, resource, describe_topic) {
                Ok(configs) => {
                    let mut result = result.with_configs(configs);
                    if !is_new {
                        // The whole description counts, because all of it was built, also the keys that were not requested.
                        budget.take(&result, ctx.version);
                    }
                    narrow(
                        &mut result.configs,
                        resource.configuration_keys.as_deref().unwrap_or_default(),
                        &req,
                    );
                    result
                }
                Err(err) => {
                    let message = match err {
                        Error::UnknownResourceType | Error::Forbidden(_) => {
                            err.message_or_default()
                        }
                        _ => err.message(),
                    };
                    result
                        .with_error_code(err.code().code())
                        .with_error_message(Some(message.unwrap_or_default().into()))
                }
            },
        );
        // A resource takes up to some milliseconds, and a request may name all topics of a cluster.
        yield_if_due().await;
    }
    DescribeConfigsResponse::default().with_results(results)
}

/// The configs of a topic without overrides, in the order of their names. All topics of a request share them.
fn topic_defaults(
    config: &Config,
    req: &DescribeConfigsRequest,
) -> Vec<DescribeConfigsResourceResult> {
    let mut configs = results_of(config.describe_topic(&BTreeMap::new()));
    narrow(&mut configs, &[], req);
    configs
}

fn with_overrides(
    defaults: &[DescribeConfigsResourceResult],
    overrides: Vec<Entry>,
) -> Vec<DescribeConfigsResourceResult> {
    let mut configs = defaults.to_vec();
    for config in overrides.into_iter().map(result) {
        match configs.binary_search_by(|it| it.name.cmp(&config.name)) {
            Ok(at) => configs[at] = config,
            Err(at) => configs.insert(at, config),
        }
    }
    configs
}

/// Keeps only the requested configs.
fn narrow(
    configs: &mut Vec<DescribeConfigsResourceResult>,
    requested: &[StrBytes],
    req: &DescribeConfigsRequest,
) {
    if !requested.is_empty() {
        configs.retain(|config| requested.contains(&config.name));
    }
    for config in configs {
        if !req.include_synonyms {
            config.synonyms.clear();
        }
        if !req.include_documentation {
            config.documentation = None;
        }
    }
}

/// Whether the cluster has this resource. Groups and subscriptions are described even if they do not exist, so their names are unbounded.
fn is_known(image: &ClusterImage, resource: &DescribeConfigsResource) -> bool {
    let has_configs = |kind| image.config(kind, &resource.resource_name).is_some();
    match resource.resource_type {
        GROUP => has_configs(ResourceKind::Group),
        CLIENT_METRICS => has_configs(ResourceKind::ClientMetrics),
        _ => true,
    }
}

/// A broker goes by many names: 1, +1, 01.
fn identity(resource: &DescribeConfigsResource) -> (i8, StrBytes) {
    let name = &resource.resource_name;
    let name = match (resource.resource_type, name.parse::<i32>()) {
        (BROKER | BROKER_LOGGER, Ok(id)) => id.to_string().into(),
        _ => name.clone(),
    };
    (resource.resource_type, name)
}

fn describe(
    node_id: i32,
    image: &ClusterImage,
    config: &Config,
    ctx: &Context,
    resource: &DescribeConfigsResource,
    describe_topic: impl Fn(&BTreeMap<String, String>) -> Vec<DescribeConfigsResourceResult>,
) -> Result<Vec<DescribeConfigsResourceResult>, Error> {
    let name = &*resource.resource_name;
    config_resource::allow(ctx, Operation::DESCRIBE_CONFIGS, resource.resource_type, name)?;
    let none = BTreeMap::new();
    let overrides = |kind| image.config(kind, name).map_or(&none, |configs| &**configs);
    let entries = match resource.resource_type {
        TOPIC => {
            if let Some(why) = topics::why_invalid(name) {
                let why = format!("Topic name is invalid: {why}");
                return Err(ChangeRefusal::new(RefusalCause::InvalidTopic, why).into());
            }
            let topic = image.topic(name).ok_or(Error::UnknownTopicOrPartition)?;
            let mut results = describe_topic(overrides(ResourceKind::Topic));
            if let Some(first) = topic.partitions.values().next() {
                show(&mut results, min_isr::KEY, config.min_isr(image, name).of_partition(first));
            }
            return Ok(results);
        }
        BROKER if name.is_empty() => config.describe_broker_defaults(),
        BROKER => {
            check_is_this_broker(node_id, name, &format!("{node_id} or empty string,"))?;
            return Ok(describe_broker(image, config));
        }
        BROKER_LOGGER if name.is_empty() => return Err(invalid("Broker id must not be empty")),
        BROKER_LOGGER => {
            check_is_this_broker(node_id, name, &node_id.to_string())?;
            return Ok(loggers::describe());
        }
        CLIENT_METRICS if name.is_empty() => {
            return Err(invalid("Client metrics subscription name must not be empty"));
        }
        CLIENT_METRICS => config.describe_client_metrics(overrides(ResourceKind::ClientMetrics)),
        GROUP if name.is_empty() => return Err(invalid("Group name must not be empty")),
        GROUP => config.describe_group(overrides(ResourceKind::Group)),
        _ => return Err(Error::UnknownResourceType),
    };
    Ok(results_of(entries))
}

/// Two defaults depend on the size of the cluster. They are shown as a new topic would get them.
fn describe_broker(image: &ClusterImage, config: &Config) -> Vec<DescribeConfigsResourceResult> {
    let mut results = results_of(config.describe_broker());
    let factor = config.chosen_replication_factor();
    let factor = factor.unwrap_or_else(|| placement::automatic_factor(image));
    let min_isr = image.default_min_isr(config.node_id, config.static_min_isr());
    show(&mut results, "default.replication.factor", factor);
    show(&mut results, min_isr::KEY, min_isr.of_replicas(usize::try_from(factor).unwrap_or(0)));
    results
}

fn show(results: &mut [DescribeConfigsResourceResult], name: &str, value: impl ToString) {
    if let Some(result) = results.iter_mut().find(|it| &*it.name == name) {
        result.value = Some(value.to_string().into());
    }
}

fn check_is_this_broker(node_id: i32, name: &str, expected: &str) -> Result<(), Error> {
    match name.parse::<i32>() {
        Ok(id) if id == node_id => Ok(()),
        Ok(id) => {
            Err(invalid(&format!("Unexpected broker id, expected {expected} but received {id}")))
        }
        Err(_) => Err(invalid(&format!("Broker id must be an integer, but it is: {name}"))),
    }
}

fn invalid(why: &str) -> Error {
    ChangeRefusal::invalid_request(why).into()
}

fn results_of(entries: Vec<Entry>) -> Vec<DescribeConfigsResourceResult> {
    entries.into_iter().map(result).collect()
}

fn result(entry: Entry) -> DescribeConfigsResourceResult {
    let synonyms = entry.synonyms.into_iter().map(|synonym| {
        DescribeConfigsSynonym::default()
            .with_name(synonym.name.into())
            .with_value(synonym.value.map(StrBytes::from))
            .with_source(synonym.source.code())
    });
    DescribeConfigsResourceResult::default()
        .with_name(entry.name.into())
        .with_value(entry.value.map(StrBytes::from))
        .with_read_only(entry.is_read_only)
        .with_config_source(entry.source.code())
        .with_is_sensitive(entry.is_sensitive)
        .with_synonyms(synonyms.collect())
        .with_config_type(entry.kind.map_or(0, Kind::code))
        .with_documentation(Some(entry.documentation.into()))
}

impl_response!(DescribeConfigsResponse, quota: throttled, errors: [results.error_code]);
