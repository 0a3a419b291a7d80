//! `sordini topics --delete`.

use client::{BrokerError, Client, Error, refused, topic_name};
use kafka_protocol::messages::{DeleteTopicsRequest, delete_topics_request::DeleteTopicState};

use super::{TopicsOptions, confirm_matches, existing_topics, is_by_pattern};
use crate::{ToolConsole, ToolResult};

/// The most topics of one request. Between two requests the progress moves, and Ctrl-C saves the remaining topics.
const BATCH_COUNT_MAX: usize = 100;

/// Deletes the selected topics, and goes on after one that is refused. Those of a regular expression are named on standard error, because
/// Kafka's tool prints nothing on standard output.
pub(super) async fn run(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let names = existing_topics(options, client).await?;
    confirm_matches("Delete", &names, options, client, console)?;
    let names_each = is_by_pattern(options)?;
    let progress = console.progress("Deleting topics", Some(names.len() as u64));
    let mut first_refusal = None;
    for batch in names.chunks(BATCH_COUNT_MAX) {
        client.begin_operation();
        for (name, outcome) in delete_each(batch, client).await? {
            match &outcome {
                Ok(()) if names_each => console.error(&format!("Deleted topic {name}.")),
                Err(refusal) if 1 < names.len() => {
                    console.error(&format!("Cannot delete topic {name}: {refusal}"));
                }
                _ => (),
            }
            first_refusal = first_refusal.or(outcome.err());
        }
        progress.advance(batch.len() as u64);
    }
    first_refusal.map_or(Ok(()), |refusal| Err(refusal.into()))
}

/// Deletes the topics with exactly these names. Fails with the first refusal.
pub(crate) async fn delete_named(names: &[String], client: &mut Client) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }
    let outcomes = delete_each(names, client).await?;
    Ok(outcomes.into_iter().try_for_each(|(_, outcome)| outcome)?)
}

/// Sends one request, and returns the outcome for each topic, sorted by name.
async fn delete_each(
    names: &[String],
    client: &mut Client,
) -> Result<Vec<(String, Result<(), BrokerError>)>, Error> {
    let request = DeleteTopicsRequest::default().with_timeout_ms(client.timeout_ms());
    let request = match client.version::<DeleteTopicsRequest>(6).await? {
        6 => {
            let topic =
                |name: &String| DeleteTopicState::default().with_name(Some(topic_name(name)));
            request.with_topics(names.iter().map(topic).collect())
        }
        _ => request.with_topic_names(names.iter().map(|name| topic_name(name)).collect()),
    };
    let results = client.any(6, &request).await?.responses.into_iter();
    let mut outcomes = Vec::from_iter(results.map(|it| {
        let name = it.name.map(|name| name.to_string()).unwrap_or_default();
        (name, refused(it.error_code, it.error_message.as_ref()))
    }));
    outcomes.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(outcomes)
}
