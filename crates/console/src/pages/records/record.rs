//! The page of one record, and its downloads.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use base64::{Engine, prelude::BASE64_STANDARD};
use chrono::DateTime;
use maud::html;

use super::{
    PATH,
    search::{Search, bad_request},
    view,
};
use crate::{
    context::{Cx, Params},
    pages::words::finding,
    pages::{groups, topics::is_internal},
    reports::records::{Data, Detail, Hit, Outcome},
    ui::{self, Failure, Finding, Level, Page, Section},
};

pub(super) async fn page(cx: Cx) -> Result<Page, Failure> {
    let topic = cx.params.get("topic");
    let hit = read(&cx, &cx.params, Detail::Preview).await?;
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
        @if hit.transaction == Some(Outcome::Committed) { ", committed" }
    };
    let actions = html! {
        a.button href=(ui::url(PATH, &onward)) { "Records from here" }
        @if !cx.is_read_only() && !is_internal(&cx.config(), topic) {
            a.button href=(view::url("/record/send", topic, &hit, &[])) { "Send again" }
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

/// The bytes of the `part`: `key`, `value`, or the index of a header.
pub(super) async fn download(cx: Cx) -> Result<Response, Failure> {
    let topic = cx.params.get("topic");
    let part = cx.params.get("part");
    let hit = read(&cx, &cx.params, Detail::Raw).await?;
    let (data, suffix) = match (part, part.parse::<usize>()) {
        ("key", _) => (hit.key.as_ref(), part.to_owned()),
        ("value", _) => (hit.value.as_ref(), part.to_owned()),
        (_, Ok(index)) => (
            hit.headers.get(index).and_then(|(_, value)| value.as_ref()),
            format!("header-{index}"),
        ),
        _ => return Err(bad_request("The part is key, value or a header's index.")),
    };
    let missing = || Failure::new(StatusCode::NOT_FOUND, "That part of the record is null.");
    let name = format!("{topic}-{}-{}.{suffix}", hit.partition, hit.offset);
    Ok(attachment(&name, bytes(data.ok_or_else(missing)?)?.into()))
}

/// The record that `topic`, `partition` and `offset` name.
pub(in crate::pages) async fn read(
    cx: &Cx,
    params: &Params,
    detail: Detail,
) -> Result<Hit, Failure> {
    Search::one(cx, params.get("topic"), place(params)?, detail).await
}

/// The partition and the offset.
pub(super) fn place(params: &Params) -> Result<(i32, i64), Failure> {
    let place = params.number("partition")?.zip(params.number("offset")?);
    place.ok_or_else(|| bad_request("A record needs a partition and an offset."))
}

/// The bytes of a [`Detail::Raw`].
pub(super) fn bytes(data: &Data) -> Result<Vec<u8>, Failure> {
    let bytes = BASE64_STANDARD.decode(&data.text);
    bytes.map_err(|err| Failure::new(StatusCode::BAD_GATEWAY, err))
}

/// `name` has only the characters of a topic's name, so it needs no escapes.
pub(super) fn attachment(name: &str, body: Body) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, disposition),
    ];
    (headers, body).into_response()
}

/// A warning, if the record's transaction is not committed.
pub(super) fn outcome(hit: &Hit) -> Option<Finding> {
    let sentence = match hit.transaction? {
        Outcome::Committed => return None,
        Outcome::Aborted => {
            "The transaction of this record was aborted. Consumers with read_committed skip the record."
        }
        Outcome::Open => {
            "The transaction of this record is still open. Consumers with read_committed get the record only if it commits."
        }
    };
    Some(finding(Level::Warning, sentence! { (sentence) }))
}
