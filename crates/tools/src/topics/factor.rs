//! `sordini topics --alter --replication-factor`, which Kafka's tool refuses. The balancer adds or removes the replicas.

use balancer::status::{BalancerCall, BalancerStatus};
use client::Client;

use super::{TopicsOptions, existing_topics, parse_number};
use crate::{
    ToolConsole, ToolResult,
    balance::{progress, report},
    refuse,
};

/// The number of times that the broker is polled for the result, which it learns a moment after the controller.
const CHECKS_MAX: usize = 20;

pub(super) async fn alter(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let factor = parse_number(options.replication_factor.as_deref(), "replication-factor")?;
    let factor = factor.and_then(|it| usize::try_from(it).ok()).unwrap_or(0);
    let topics = existing_topics(options, client).await?;
    if topics.is_empty() {
        return Ok(());
    }
    let status =
        client.call_balancer(&BalancerCall::SetFactor { topics: topics.clone(), factor }).await?;
    console.line(&format!(
        "{} topic(s) are getting the replication factor {factor}: {}.",
        topics.len(),
        report::remaining(&status)
    ))?;
    if !options.connection.wait {
        return progress::advise(&status, console);
    }
    let is_done = |status: &BalancerStatus| {
        status.factors.iter().all(|(topic, _)| topics.binary_search(topic).is_err())
    };
    progress::follow_until(client, status, console, is_done).await?;
    for _ in 0..CHECKS_MAX {
        let metadata = client.metadata(None).await?;
        let meant = metadata.topics.iter().filter(|it| {
            it.name.as_ref().is_some_and(|name| topics.binary_search(&name.to_string()).is_ok())
        });
        if meant.flat_map(|it| &it.partitions).all(|it| it.replica_nodes.len() == factor) {
            return console.line(&format!("All their partitions have {factor} replica(s)."));
        }
        client.pause().await;
    }
    refuse(format!(
        "The change has ended, but not all partitions have {factor} replica(s). It may have been cancelled."
    ))
}
