//! The records of a topic: browsing, searching and following them.
//!
//! The page searches for a moment, so that it is of use without script. A stream or a link then continues the search.

mod export;
pub(super) mod producing;
mod progress;
pub(super) mod record;
mod search;
mod status;
mod streams;
mod view;

use std::time::{Duration, Instant};

use axum::{
    Router,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use chrono::DateTime;
use contents::{
    filter::FilterError,
    hit::{HitDetail, SearchHit},
};
use maud::{Html, html};

use self::{
    search::{RecordSearch, SearchStart},
    status::SearchState,
};
use crate::{
    context::PageCx,
    reports::records::HITS_SIZE_MAX,
    ui::{self, PageResult},
};

const PATH: &str = "/topic/records";

/// The page takes no further step after this time.
const PAGE_TIME: Duration = Duration::from_millis(600);

const PAGE_HITS: usize = 50;

/// A stream adds hits to a page up to this number.
const HITS_MAX: usize = 500;

pub(super) fn routes() -> Router {
    Router::new()
        .route(PATH, get(page))
        .route("/topic/records/stream", get(streams::serve))
        .route("/topic/records/export", get(export::serve))
        .route("/record", get(record::page))
        .route("/record/download", get(record::download))
}

async fn page(cx: PageCx) -> PageResult<Response> {
    let deadline = Instant::now() + PAGE_TIME;
    let page = ui::topic_page(&cx, cx.params.get("name"))?;
    search::authorize(&cx, cx.params.get("name"))?;
    let refused = |why: Html| {
        let body = html! { (form(&cx)) (why) };
        (StatusCode::BAD_REQUEST, body)
    };
    let text = cx.params.get("filter");
    let (status, body) = match search::parse_filter(text).await? {
        Err(mistake) => refused(wrong_filter(text, &mistake)),
        Ok(_) => match RecordSearch::begin(&cx, HitDetail::Preview).await {
            Ok(search) => (StatusCode::OK, results(&cx, search, deadline).await?),
            Err(it) if it.status == StatusCode::BAD_REQUEST => {
                refused(html! { p.error { (it.message) } })
            }
            Err(failure) => return Err(failure),
        },
    };
    Ok((status, page.actions(write_button(&cx, cx.params.get("name"))).body(body)).into_response())
}

/// Renders the button that writes a record, or nothing for an internal topic.
pub(super) fn write_button(cx: &PageCx, topic: &str) -> Html {
    html! { @if !super::topics::is_internal(&cx.config(), topic) { (ui::action(cx, "Write a record", "new-record", &[("topic", topic)])) } }
}

async fn results(cx: &PageCx, mut search: RecordSearch, deadline: Instant) -> PageResult<Html> {
    let mut hits = Vec::new();
    let mut size = 0;
    while !search.is_tail() && search.can_go_on() && hits.len() < PAGE_HITS && size < HITS_SIZE_MAX
    {
        let found = search.step(PAGE_HITS - hits.len()).await?;
        size += found.iter().map(SearchHit::size).sum::<usize>();
        hits.extend(found);
        if deadline <= Instant::now() {
            break;
        }
    }
    let hit_count = search.progress.hit_count;
    let until = hit_count.saturating_add((HITS_MAX - hits.len()) as u64);
    let until = until.to_string();
    let path = "/topic/records/stream";
    let stream = match search.is_tail() {
        true => (search.url_of_rest(path, &[])).or_else(|| Some(search.url(path, &[]))),
        false if search.is_filtered && search.can_go_on() => {
            search.url_of_rest(path, &[("until", &until)])
        }
        false => None,
    };
    let status = status::render(&mut search, SearchState::Paused).await;
    let is_only = search.is_filtered && hits.len() == 1;
    Ok(html! {
        (form(cx))
        div #stream-status { (status) }
        @if !hits.is_empty() || stream.is_some() {
            .record-list {
                (view::heading())
                .records data-stream=[stream] {
                    @for hit in &hits { (view::row(&search, hit, is_only)) }
                }
            }
        }
    })
}

fn form(cx: &PageCx) -> Html {
    let params = &cx.params;
    let starts = [
        ("newest", "Newest first"),
        ("oldest", "Oldest first"),
        ("offset", "From an offset"),
        ("time", "From a time"),
        ("tail", "Follow new records"),
    ];
    let time = search::parse_time(params.get("time")).and_then(DateTime::from_timestamp_millis);
    let time = time.map(|it| it.format("%Y-%m-%dT%H:%M:%S%.3f").to_string());
    html! {
        form.filters.record-search action=(PATH) {
            input type="hidden" name="name" value=(params.get("name"));
            input.mono type="search" name="filter" value=(params.get("filter")) aria-label="Filter" spellcheck="false"
                autocomplete="off" placeholder="text, /regex/ or value.order.id = 4711";
            select name="from" aria-label="Start" {
                @for (name, label) in starts {
                    option value=(name) selected[name == SearchStart::name(params)] { (label) }
                }
            }
            input.at-offset type="number" min="0" name="offset" value=(params.get("offset")) aria-label="Offset" placeholder="Offset";
            input.at-time type="datetime-local" step="any" name="time" value=[time] aria-label="Time in UTC" title="Time in UTC";
            input type="number" min="0" name="partition" value=(params.get("partition")) aria-label="Partition"
                placeholder="All partitions";
            @for (name, part) in [("key_as", "Key"), ("value_as", "Value")] {
                select name=(name) aria-label={ (part) " decoder" } {
                    option value="" { (part) ": automatic" }
                    @for (decoder, _) in search::DECODERS {
                        option value=(decoder) selected[decoder == params.get(name)] { (part) ": " (decoder) }
                    }
                }
            }
            button.primary { "Search" }
        }
        details.record-help {
            summary { "Filter syntax" }
            (ui::facts(&[
                ("Text", html! { code { "out of stock" } " is found in the key, the value and the headers. Case matters." }),
                ("Regex", html! { code { "/(?i)time-?out/" } }),
                ("Field", html! {
                    code { "value.order.id = 4711" } ", " code { "value.items[0].price >= 9.5" } ", "
                    code { "key = \"a b\"" } ", " code { "header.trace-id ~ /^7f/" } ", " code { "value = null" }
                }),
                ("Operators", html! { code { "= != < <= > >= ~" } " compare a field with a value." }),
                ("Logic", html! {
                    code { "(4711 or 4712) and not web" } ". " code { "not" } " binds most tightly, then " code { "and" } ". "
                    "A text with one of these words needs quotes."
                }),
            ]))
        }
    }
}

fn wrong_filter(text: &str, mistake: &FilterError) -> Html {
    let before = &text[..mistake.place.start];
    let wrong = &text[mistake.place.clone()];
    let after = &text[mistake.place.end..];
    html! {
        p.error { "The filter is wrong at character " (before.chars().count() + 1) ". " (mistake.message) }
        pre.code { (before) mark { @if wrong.is_empty() { " " } @else { (wrong) } } (after) }
    }
}
