//! The server-sent events that continue a search, or follow the end of a topic.
//!
//! A step runs only when the browser takes the next event, so a closed page searches no further.

use std::time::{Duration, Instant};

use axum::{
    http::HeaderMap,
    response::{IntoResponse, Response, Sse, sse::Event},
};
use contents::hit::{HitDetail, SearchHit};
use futures_util::{StreamExt, stream};
use maud::{Html, html};

use super::{
    HITS_MAX,
    search::RecordSearch,
    status::{self, SearchState},
    view,
};
use crate::{
    context::PageCx,
    slots::Slot,
    ui::{self, PageResult},
};

const TAIL_HITS_PER_SECOND: usize = 100;

/// The pause between the steps of a tail.
const TAIL_PAUSE: Duration = Duration::from_millis(250);

struct SearchStream {
    search: RecordSearch,
    /// The number of hits that a search may still send, or that a tail may still send in this second.
    room: usize,
    second_began_at: Instant,
    last_status: String,
    _slot: Slot,
}

pub(super) async fn serve(cx: PageCx, headers: HeaderMap) -> Response {
    let stream = match SearchStream::open(&cx, &headers).await {
        Ok(stream) => stream,
        // A browser shows nothing of a stream's refusal, so the reason is an event too.
        Err(failure) => {
            let end = event("end", html! { p.error { (failure.message) } });
            let events = Sse::new(stream::iter([Ok::<_, !>(end)]));
            return events.into_response();
        }
    };
    let steps = stream::unfold(Some(stream), |stream| async move {
        let mut stream = stream?;
        let (events, goes_on) = stream.step().await;
        Some((stream::iter(events), goes_on.then_some(stream)))
    });
    Sse::new(steps.flatten().map(Ok::<_, !>)).into_response()
}

impl SearchStream {
    async fn open(cx: &PageCx, headers: &HeaderMap) -> PageResult<Self> {
        let slot = cx.stream_slot()?;
        let last_id = headers.get("last-event-id").and_then(|it| it.to_str().ok());
        let tokens = [last_id.unwrap_or_default(), cx.params.get("last"), cx.params.get("rest")];
        let token = tokens.into_iter().find(|it| !it.is_empty());
        let search =
            RecordSearch::resume(cx, HitDetail::Preview, token.unwrap_or_default()).await?;
        let until = cx.params.number("until")?.unwrap_or(u64::MAX);
        let room = until.saturating_sub(search.progress.hit_count);
        Ok(Self {
            room: if search.is_tail() {
                TAIL_HITS_PER_SECOND
            } else {
                usize::try_from(room).map_or(HITS_MAX, |it| it.min(HITS_MAX))
            },
            search,
            second_began_at: Instant::now(),
            last_status: String::new(),
            _slot: slot,
        })
    }

    /// Returns the next events, and whether more follow.
    async fn step(&mut self) -> (Vec<Event>, bool) {
        let (name, found) = if self.search.is_tail() {
            ("prepend", self.follow().await)
        } else {
            ("append", self.search_on().await)
        };
        let (hits, activity) = found.unwrap_or_else(|it| (Vec::new(), SearchState::Failed(it)));
        let goes_on = matches!(activity, SearchState::Running);
        let status = status::render(&mut self.search, activity).await;
        let mut events = Vec::new();
        if !hits.is_empty() {
            let is_only = !self.search.is_tail() && self.search.progress.hit_count == 1;
            let rows = html! { @for hit in &hits { (view::row(&self.search, hit, is_only)) } };
            events.push(event(name, rows));
        }
        let shown = status.clone().into_string();
        if !goes_on {
            events.push(event("end", status));
        } else if shown != self.last_status {
            self.last_status = shown;
            events.push(event("status", status));
        }
        // The first event has the id, so that a browser that reconnects gets no hit twice.
        if let (Some(first), Some(token)) = (events.first_mut(), self.search.progress.token()) {
            *first = std::mem::take(first).id(token);
        }
        (events, goes_on)
    }

    async fn search_on(&mut self) -> PageResult<(Vec<SearchHit>, SearchState)> {
        let mut hits = Vec::new();
        if self.room != 0 {
            hits = self.search.step(self.room).await?;
        }
        self.room -= hits.len();
        let activity = match self.search.limit_reached() {
            _ if !self.search.can_go_on() => SearchState::Paused,
            _ if self.room == 0 => SearchState::Stopped(format!("{HITS_MAX} hits")),
            Some(limit) => SearchState::Stopped(limit),
            None => SearchState::Running,
        };
        Ok((hits, activity))
    }

    /// Takes the next step of a tail, and returns its hits newest first.
    async fn follow(&mut self) -> PageResult<(Vec<SearchHit>, SearchState)> {
        tokio::time::sleep(TAIL_PAUSE).await;
        if Duration::from_secs(1) <= self.second_began_at.elapsed() {
            self.second_began_at = Instant::now();
            self.room = TAIL_HITS_PER_SECOND;
        }
        // Failed partitions are tried again, so that a tail outlasts elections and restarts.
        self.search.failed.clear();
        self.search.extend_tail().await?;
        let mut hits = self.search.step(self.room).await?;
        self.room -= hits.len();
        hits.reverse();
        Ok((hits, SearchState::Running))
    }
}

fn event(name: &str, markup: Html) -> Event {
    Event::default().event(name).data(ui::fragment(markup))
}
