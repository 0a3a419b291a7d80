//! The hits of a search as JSON lines.
//!
//! An export that lacks records ends with a line `{"incomplete": ...}`, because the status of the response is long gone by then.

use axum::{body::Body, response::Response};
use contents::hit::{HitDetail, HitOutcome, SearchHit, ShownData};
use futures_util::stream;
use registry::json::Quoted;
use serde_json::json;

use super::{record, search::RecordSearch};
use crate::{
    context::PageCx,
    ui::{PageResult, invalid},
};

const STEP_HITS: usize = 500;

pub(super) async fn serve(cx: PageCx) -> PageResult<Response> {
    let slot = cx.stream_slot()?;
    let search = RecordSearch::begin(&cx, HitDetail::Export).await?;
    if search.is_tail() {
        return Err(invalid("A tail has no end, so it cannot be exported."));
    }
    let name = format!("{}.jsonl", search.topic);
    let lines = stream::unfold(Some((search, slot)), |state| async move {
        let (mut search, slot) = state?;
        let (lines, goes_on) = step(&mut search).await;
        let next = goes_on.then_some((search, slot));
        Some((Ok::<_, !>(lines), next))
    });
    Ok(record::attachment(&name, Body::from_stream(lines)))
}

/// Returns the next lines, and whether more follow.
async fn step(search: &mut RecordSearch) -> (String, bool) {
    let hits = match search.step(STEP_HITS).await {
        Ok(hits) => hits,
        Err(failure) => return (incomplete(search, &failure.message), false),
    };
    let lines: String = hits.iter().map(|hit| line(&search.topic, hit)).collect();
    let gap = match (search.can_go_on(), search.limit_reached()) {
        (true, None) => return (lines, true),
        (true, Some(limit)) => Some(format!("An export stops after {limit}.")),
        (false, _) => gap(search),
    };
    let last = gap.map(|why| incomplete(search, &why));
    (lines + last.as_deref().unwrap_or_default(), false)
}

fn gap(search: &RecordSearch) -> Option<String> {
    let progress = &search.progress;
    let counts = search.progress.counts;
    if let Some((partition, why)) = search.failed.first_key_value() {
        return Some(format!("Partition {partition} cannot be read: {why}"));
    }
    if let Some(partition) = progress.omitted.first() {
        return Some(format!("Partition {partition} could not be read."));
    }
    ((counts.unreadable, counts.undecoded) != (0, 0)).then(|| {
        format!(
            "Unreadable batches: {}. Records that the filter could not decode or finish: {}.",
            counts.unreadable, counts.undecoded
        )
    })
}

fn incomplete(search: &RecordSearch, why: &str) -> String {
    let next = search.url_of_rest("/topic/records/export", &[]);
    let next = next.filter(|_| !search.progress.spans.is_empty());
    format!("{}\n", json!({"incomplete": why, "next": next}))
}

/// Formats a hit as a line of JSON. The text is put together by hand, because `serde_json` would round the numbers of a value.
fn line(topic: &str, hit: &SearchHit) -> String {
    let headers = hit.headers.iter().map(|(name, value)| {
        let name = members("name", Some(name));
        let value = members("value", value.as_ref());
        format!("{{{name},{value}}}")
    });
    let mut line = format!(
        r#"{{"topic":{},"partition":{},"offset":{},"timestamp":{},{},{},"headers":[{}]"#,
        Quoted(topic),
        hit.partition,
        hit.offset,
        hit.timestamp_ms,
        members("key", hit.key.as_ref()),
        members("value", hit.value.as_ref()),
        headers.collect::<Vec<_>>().join(","),
    );
    if hit.headers.len() < hit.header_count {
        line += &format!(r#","header_count":{}"#, hit.header_count);
    }
    line + match hit.transaction {
        None => "}\n",
        Some(HitOutcome::Open) => ",\"transaction\":\"open\"}\n",
        Some(HitOutcome::Committed) => ",\"transaction\":\"committed\"}\n",
        Some(HitOutcome::Aborted) => ",\"transaction\":\"aborted\"}\n",
    }
}

fn members(name: &str, data: Option<&ShownData>) -> String {
    let Some(data) = data else {
        return format!(r#""{name}":null"#);
    };
    let text = match data.format.is_json() {
        // In valid JSON, a line break is always between two tokens.
        true => data.text.replace(['\n', '\r'], " "),
        false => Quoted(&data.text).to_string(),
    };
    let format = data.format_name();
    let mut members = format!(r#""{name}":{text},"{name}_format":"{format}""#);
    for (suffix, text) in [("schema", &data.schema), ("error", &data.failure)] {
        if let Some(text) = text {
            members += &format!(r#","{name}_{suffix}":{}"#, Quoted(text));
        }
    }
    members
}
