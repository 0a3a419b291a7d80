//! Reads the topics of a cluster.
//!
//! A moving partition has more replicas than its topic's factor. The factor is therefore the one that holds when all moves have ended.

use std::collections::BTreeMap;

use balancer::status::BalancerCall;
use client::{Client, Error};
use cluster::ResourceKind;
use config::Source;
use kafka_protocol::messages::{
    MetadataResponse, describe_configs_response::DescribeConfigsResourceResult,
};

use super::settings;
use crate::{
    definition::snapshot::{FoundTopic, RETENTION_KEYS},
    reassign_partitions::cluster::ongoing_reassignments,
};

type FoundTopics = BTreeMap<String, FoundTopic>;

/// Reads those topics of `metadata` that are selected.
pub(super) async fn read(
    client: &mut Client,
    metadata: &MetadataResponse,
    is_selected: &dyn Fn(&String) -> bool,
) -> Result<FoundTopics, Error> {
    let named = metadata.topics.iter().filter_map(|it| Some((it.name.as_ref()?.to_string(), it)));
    let selected = BTreeMap::from_iter(named.filter(|(name, _)| is_selected(name)));
    let moves = match ongoing_reassignments(client.timeout_ms(), client).await {
        // A client that may describe only its own topics cannot list the moves.
        Err(Error::Refused(refusal)) if !refusal.code.is_retriable() => BTreeMap::new(),
        moves => moves?,
    };
    let mut found = FoundTopics::new();
    let mut add = |name: &str, configs: &[DescribeConfigsResourceResult]| {
        let Some(topic) = selected.get(name) else { return };
        let factors = topic.partitions.iter().map(|it| {
            match moves.get(&(name.to_owned(), it.partition_index)) {
                Some(moving) => moving.replicas.len().saturating_sub(moving.removing.len()),
                None => it.replica_nodes.len(),
            }
        });
        let value = |key: &str| {
            configs.iter().find(|it| it.name.as_str() == key)?.value.as_deref().map(str::to_owned)
        };
        let topic = FoundTopic {
            partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            factors: factors.filter_map(|it| i16::try_from(it).ok()).collect(),
            settings: settings::set_in(configs, Source::Topic),
            retention: RETENTION_KEYS
                .iter()
                .filter_map(|(key, _)| Some((*key, value(key)?)))
                .collect(),
        };
        found.insert(name.to_owned(), topic);
    };
    let names = Vec::from_iter(selected.keys().map(String::as_str));
    settings::describe_each(client, ResourceKind::Topic, &names, &mut add).await?;
    Ok(found)
}

/// Gives each topic the factor that the balancer is working towards. It moves only a few partitions at a time.
pub(super) async fn follow_balancer(
    client: &mut Client,
    topics: &mut FoundTopics,
) -> Result<(), Error> {
    let factors = match client.call_balancer(&BalancerCall::Describe).await {
        // Apache Kafka has no balancer.
        Err(Error::Refused(refusal)) if !refusal.code.is_retriable() => Vec::new(),
        status => status?.factors,
    };
    for (name, factor) in factors {
        if let Some(topic) = topics.get_mut(&name) {
            topic.factors = i16::try_from(factor).into_iter().collect();
        }
    }
    Ok(())
}
