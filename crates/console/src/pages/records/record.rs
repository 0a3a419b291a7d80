//! The page of one record, and its downloads.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use chrono::DateTime;
use contents::hit::{HitDetail, HitOutcome, SearchHit, ShownData};
use maud::html;

use super::{PATH, search::RecordSearch, view};
use crate::{
    context::{PageCx, Params},
    pages::{groups, topics::is_internal, words::finding},
    ui::{self, Finding, Level, Page, PageError, PageResult, Section, invalid, not_found},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let topic = cx.params.get("topic");
    let hit = read(&cx, &cx.params, HitDetail::Preview).await?;
    let mut findings = Vec::from_iter(outcome(&hit));
    findings
        .push(finding(Level::Info, groups::passed(&cx, topic, hit.partition, hit.offset).await));
    let partition = hit.partition.to_string();
    let offset = hit.offset.to_string();
    let onward =
        [("name", topic), ("from", "offset"), ("partition", &*partition), ("offset", &*offset)];
    let time = DateTime::from_timestamp_millis(hit.timestamp_ms).filter(|_| 0 <= hit.timestamp_ms);
    let subtitle = html! {
        "Topic " (ui::link::topic(topic)) ", partition " (partition)
        @if let Some(time) = time { ", timestamp " (time.format("%Y-%m-%d %H:%M:%S%.3f").to_string()) }
        @if 0 <= hit.producer_id { ", producer id " (hit.producer_id) }
        @if hit.transaction == Some(HitOutcome::Committed) { ", committed" }
    };
    let actions = html! {
        a.button href=(ui::url(PATH, &onward)) { "Records from here" }
        @if !cx.is_read_only() && !is_internal(&cx.config(), topic) {
            a.button href=(view::url("/change/send-again", topic, &hit, &[("to", topic)])) { "Send again" }
            a.button href=(view::url("/change/edit-record", topic, &hit, &[])) { "Edit and send" }
        }
    };
    let contents = html! { .record-body { (view::contents(topic, &hit)) } };
    let title = format!("Offset {offset} of {topic}-{partition}");
    Ok(Page::new(&cx, Section::Topics, title)
        .subtitle(subtitle)
        .actions(actions)
        .body(html! { (ui::findings(findings)) (ui::card("", contents)) }))
}

/// Serves the bytes of the record's `part`, which is `key`, `value`, or the index of a header.
pub(super) async fn download(cx: PageCx) -> PageResult<Response> {
    let topic = cx.params.get("topic");
    let part = cx.params.get("part");
    let hit = read(&cx, &cx.params, HitDetail::Raw).await?;
    let (data, suffix) = match (part, part.parse::<usize>()) {
        ("key", _) => (hit.key.as_ref(), part.to_owned()),
        ("value", _) => (hit.value.as_ref(), part.to_owned()),
        (_, Ok(index)) => (
            hit.headers.get(index).and_then(|(_, value)| value.as_ref()),
            format!("header-{index}"),
        ),
        _ => return Err(invalid("The part is key, value or a header's index.")),
    };
    let missing = || not_found("That part of the record is null.");
    let name = format!("{topic}-{}-{}.{suffix}", hit.partition, hit.offset);
    Ok(attachment(&name, bytes(data.ok_or_else(missing)?)?.into()))
}

/// Reads the record that the parameters `topic`, `partition` and `offset` name.
pub(in crate::pages) async fn read(
    cx: &PageCx,
    params: &Params,
    detail: HitDetail,
) -> PageResult<SearchHit> {
    RecordSearch::one(cx, params.get("topic"), place(params)?, detail).await
}

/// Parses the parameters `partition` and `offset`.
fn place(params: &Params) -> PageResult<(i32, i64)> {
    let place = params.number("partition")?.zip(params.number("offset")?);
    place.ok_or_else(|| invalid("A record needs a partition and an offset."))
}

/// Decodes data that was read with [`HitDetail::Raw`].
pub(super) fn bytes(data: &ShownData) -> PageResult<Vec<u8>> {
    let bytes = BASE64_STANDARD.decode(&data.text);
    bytes.map_err(|err| PageError::new(StatusCode::BAD_GATEWAY, err))
}

/// Makes a download. `name` has only the characters of a topic's name, so it needs no escapes.
pub(super) fn attachment(name: &str, body: Body) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    (headers, body).into_response()
}

/// Returns a warning if the record's transaction is aborted or still open.
pub(in crate::pages) fn outcome(hit: &SearchHit) -> Option<Finding> {
    let sentence = match hit.transaction? {
        HitOutcome::Committed => return None,
        HitOutcome::Aborted => {
            "The transaction of this record was aborted. Consumers with read_committed skip the record."
        }
        HitOutcome::Open => {
            "The transaction of this record is still open. Consumers with read_committed get the record only if it commits."
        }
    };
    Some(finding(Level::Warning, sentence! { (sentence) }))
}
