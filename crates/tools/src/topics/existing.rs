//! The warnings of `--create --if-not-exists` about a topic that exists, but is not as the command describes it.

use client::{Client, Error, refused};
use cluster::ResourceKind;
use config::Config;
use kafka_protocol::messages::create_topics_request::CreatableTopic;

use crate::{
    ToolConsole,
    configs::{self, ConfigResourceType},
};

/// Compares only what the command has set. It never fails, because the command succeeds in Kafka, also without a permission to describe.
pub(super) async fn warn_of_differences(
    wanted: &CreatableTopic,
    client: &mut Client,
    console: &mut ToolConsole,
) {
    let name = wanted.name.as_str();
    match differences(wanted, client).await {
        Ok(found) if found.is_empty() => (),
        Ok(found) => console.error(&format!(
            "Warning: Topic {name} exists, and keeps {}. `topics --alter` and `configs --alter` change a topic.",
            found.join("; ")
        )),
        Err(err) => console.error(&format!(
            "Warning: Topic {name} exists, and cannot be compared with the options: {err}"
        )),
    }
}

async fn differences(wanted: &CreatableTopic, client: &mut Client) -> Result<Vec<String>, Error> {
    let mut found = layout_differences(wanted, client).await?;
    if wanted.configs.is_empty() {
        return Ok(found);
    }
    let present = configs::configs(ConfigResourceType::Topic, &wanted.name, client).await?;
    for config in &wanted.configs {
        let (key, value) = (config.name.as_str(), config.value.as_deref().unwrap_or_default());
        match present.iter().find(|it| it.name == config.name).and_then(|it| it.value.as_deref()) {
            Some(kept) if is_same(key, kept, value) => (),
            Some(kept) => found.push(format!("{key}={kept}, not {value}")),
            None => found.push(format!("no {key}")),
        }
    }
    Ok(found)
}

/// Compares the number of partitions and the replication factor.
async fn layout_differences(
    wanted: &CreatableTopic,
    client: &mut Client,
) -> Result<Vec<String>, Error> {
    let (count, factor) = match wanted.assignments.first() {
        Some(first) => (Some(wanted.assignments.len()), Some(first.broker_ids.len())),
        None => (wanted.num_partitions.try_into().ok(), wanted.replication_factor.try_into().ok()),
    };
    let mut found = Vec::new();
    if count.or(factor).is_none() {
        return Ok(found);
    }
    for topic in client.metadata(Some(&[wanted.name.as_str()])).await?.topics {
        refused(topic.error_code, None)?;
        if let Some(count) = count.filter(|it| *it != topic.partitions.len()) {
            found.push(format!("{} partition(s), not {count}", topic.partitions.len()));
        }
        // A partition that is being moved has more replicas for a while.
        let kept = topic.partitions.iter().map(|it| it.replica_nodes.len()).min().unwrap_or(0);
        if let Some(factor) = factor.filter(|it| *it != kept) {
            found.push(format!("the replication factor {kept}, not {factor}"));
        }
    }
    Ok(found)
}

/// Whether two texts are one value, as `0.5` and `0.50` are.
fn is_same(key: &str, first: &str, second: &str) -> bool {
    let value = |text| Config::key(ResourceKind::Topic, key)?.parse(text).ok();
    first == second || value(first).is_some_and(|it| Some(it) == value(second))
}
