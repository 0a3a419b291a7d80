//! A record as HTML.

use contents::{
    decoding::{PREVIEW_SIZE_MAX, cut},
    hit::{DataFormat, HitOutcome, SearchHit, ShownData},
};
use maud::{Html, html};
use registry::json::Json;

use super::search::RecordSearch;
use crate::{
    pages::words::counted,
    ui::{self, Level},
};

/// The most bytes that a closed row shows of a key or a value, and that the table of headers shows of a name.
const SUMMARY_SIZE_MAX: usize = 300;

/// JSON is shown without indentation if it would have more bytes with it. Deep nesting makes it a hundred times larger.
const INDENTED_SIZE_MAX: usize = 4 * PREVIEW_SIZE_MAX;

pub(super) fn heading() -> Html {
    html! {
        .record-line.record-heading aria-hidden="true" {
            span { "Timestamp" } span.number { "Partition" } span.number { "Offset" } span { "Key" } span { "Value" }
        }
    }
}

/// Renders one line, which opens to the whole record.
pub(super) fn row(search: &RecordSearch, hit: &SearchHit, is_open: bool) -> Html {
    let mut decoders =
        Vec::from(["key_as", "value_as"].map(|name| (name, search.cx.params.get(name))));
    decoders.retain(|(_, decoder)| !decoder.is_empty());
    let topic = &search.topic;
    html! {
        details.record open[is_open] {
            summary.record-line {
                span { (ui::fmt::time(hit.timestamp_ms)) }
                span.number { (hit.partition) }
                span.number { (hit.offset) }
                span.mono { (summary(hit.key.as_ref())) }
                span.mono { (mark(hit)) (summary(hit.value.as_ref())) }
            }
            .record-body {
                (contents(topic, hit))
                p { a.button href=(url("/record", topic, hit, &decoders)) { "Open the record" } }
            }
        }
    }
}

/// Renders the key, the value and the headers.
pub(super) fn contents(topic: &str, hit: &SearchHit) -> Html {
    let download = |part: &str| url("/record/download", topic, hit, &[("part", part)]);
    html! {
        (part("Key", hit.key.as_ref(), &download("key")))
        (part("Value", hit.value.as_ref(), &download("value")))
        @if hit.header_count != 0 {
            h3 { "Headers" }
            dl.facts.record-headers {
                @for (index, (name, value)) in hit.headers.iter().enumerate() {
                    dt.mono { (summary(Some(name))) }
                    dd {
                        @match value {
                            None => { span.muted { "null" } }
                            Some(value) => {
                                span.mono { (in_line(value, &value.text)) } " "
                                span.muted { (value.format_name()) }
                                @if value.is_cut { ", cut. " a href=(download(&index.to_string())) { "Download" } }
                            }
                        }
                    }
                }
            }
            @if hit.headers.len() < hit.header_count {
                p.muted { "These are the first of " (counted(hit.header_count, "header", "headers")) "." }
            }
        }
    }
}

/// Returns a URL of the console whose parameters name the record.
pub(super) fn url(path: &str, topic: &str, hit: &SearchHit, more: &[(&str, &str)]) -> String {
    let partition = hit.partition.to_string();
    let offset = hit.offset.to_string();
    let place = [("topic", topic), ("partition", &*partition), ("offset", &*offset)];
    ui::url(path, &[&place[..], more].concat())
}

fn part(label: &str, data: Option<&ShownData>, download: &str) -> Html {
    let Some(data) = data else {
        return html! { h3 { (label) " " span.muted { "null" } } };
    };
    html! {
        h3 {
            (label) " "
            span.muted {
                (data.format_name())
                @if let Some(schema) = &data.schema { ", schema " (schema) }
                ", " (ui::fmt::bytes(data.size as u64))
                @if data.is_cut { ", cut here" }
            }
            " " a href=(download) { "Download" }
        }
        @if let Some(failure) = &data.failure { p.error { "It cannot be decoded: " (failure) "." } }
        @if data.size != 0 { (ui::code(indented(data).as_ref().unwrap_or(&data.text))) }
    }
}

fn indented(data: &ShownData) -> Option<String> {
    let text = (data.format.is_json() && !data.is_cut).then_some(&data.text)?;
    let indented = format!("{:#}", Json::parse(text).ok()?);
    Some(indented).filter(|it| it.len() <= INDENTED_SIZE_MAX)
}

fn summary(data: Option<&ShownData>) -> Html {
    let Some(data) = data else {
        return html! { span.muted { "null" } };
    };
    let text = cut(&data.text, SUMMARY_SIZE_MAX);
    html! {
        @if data.size == 0 { span.muted { "empty" } }
        (in_line(data, text))
        @if text.len() < data.text.len() { "…" }
    }
}

/// Fits data into one line. The line breaks of JSON and hex mean nothing. Those of a text stay, and the page shows them as escapes.
fn in_line(data: &ShownData, text: &str) -> String {
    match data.format {
        DataFormat::Utf8 => text.to_owned(),
        _ => text.replace(['\n', '\r', '\t'], " "),
    }
}

fn mark(hit: &SearchHit) -> Html {
    let has_failed = (hit.key.iter().chain(&hit.value)).any(|it| it.failure.is_some());
    html! {
        @if hit.transaction == Some(HitOutcome::Aborted) { (ui::badge(Level::Critical, "aborted")) " " }
        @if hit.transaction == Some(HitOutcome::Open) { (ui::badge(Level::Warning, "open transaction")) " " }
        @if has_failed { (ui::badge(Level::Warning, "not decoded")) " " }
    }
}
