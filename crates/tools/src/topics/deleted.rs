//! `sordini topics --list --deleted` and `--undelete`. Kafka's tool has neither.

use chrono::{DateTime, SecondsFormat};
use client::{
    Client,
    undelete::{DeletedTopic, UndeleteDecisions},
};
use storage::properties::{decode_uuid, encode_uuid};

use super::TopicsOptions;
use crate::{
    ToolConsole, ToolError, ToolResult, required,
    table::{TableCell, cells, fixed, growing, json_only, or_dash},
    topic_filter::TopicFilter,
};

pub(super) async fn list(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let filter = options.topic.as_deref().map(|it| TopicFilter::new(it, false)).transpose()?;
    let mut topics = client.deleted_topics().await?;
    topics.retain(|topic| filter.as_ref().is_none_or(|it| it.matches(&topic.name, false)));
    let row = |topic: DeletedTopic| {
        let verdict = topic.obstacle.as_ref().map_or("yes".to_owned(), |why| format!("no: {why}"));
        Vec::from(cells![
            topic.name,
            encode_uuid(topic.topic_id),
            topic.partition_count,
            topic.record_count,
            time(topic.deleted_at),
            time(topic.kept_until),
            TableCell::new(verdict, topic.obstacle.is_none()),
            topic.obstacle,
        ])
    };
    let columns = [
        growing("TOPIC", 5),
        growing("TOPIC-ID", 8),
        growing("PARTITIONS", 10).keyed("partition_count"),
        growing("RECORDS", 7).keyed("record_count"),
        growing("DELETED", 7).keyed("deleted_at_ms"),
        growing("KEPT-UNTIL", 10).keyed("kept_until_ms"),
        fixed("CAN-UNDELETE", 0),
        json_only("obstacle"),
    ];
    console.table(&columns, &topics.into_iter().map(row).collect::<Vec<_>>())
}

pub(super) async fn undelete(
    options: &TopicsOptions,
    client: &mut Client,
    console: &mut ToolConsole,
) -> ToolResult {
    let name = required(options.topic.as_deref(), "topic")?;
    let decode = |id: &str| {
        decode_uuid(id).ok_or_else(|| ToolError::Refused(format!("'{id}' is not a topic id")))
    };
    let topic_id = options.topic_id.as_deref().map(decode).transpose()?;
    let decisions = UndeleteDecisions {
        is_partial: options.partial,
        commit: options.commit_producers.clone(),
        abort: options.abort_producers.clone(),
    };
    let done = client.undelete_topic(name, topic_id, decisions).await?;
    let partitions = done.partition_count;
    let records = done.record_count;
    console.line(&format!(
        "Undeleted topic {name} with {partitions} partition(s) and {records} record(s)."
    ))?;
    done.warnings.iter().try_for_each(|it| console.line(&format!("WARNING: {it}")))
}

/// Formats a time. One beyond the calendar stands for unlimited retention, and is shown as a dash.
fn time(ms: i64) -> TableCell {
    let time = DateTime::from_timestamp_millis(ms);
    let text = or_dash(time.map(|it| it.to_rfc3339_opts(SecondsFormat::Secs, true)));
    TableCell::new(text, time.map(|_| ms))
}
