//! The latest events of all brokers.

pub(super) mod sentence;

use std::{cmp::Reverse, collections::HashMap};

use axum::{Router, routing::get};
use cluster::NO_LEADER;
use maud::{Html, html};
use security::acl::Operation;

use self::sentence::{label, repeats, sentence};
use super::nodes::survey::last_states;
use crate::{
    context::{BrokerReports, PageCx},
    reports::{
        QueryError,
        events::{EVENTS_MAX, Event, EventKind, EventsQuery},
    },
    ui::{self, Page, PageResult, Section, Table, fmt, link},
};

/// Brokers apply a change of the metadata within this time of each other.
const SAME_CHANGE_MS: u64 = 5000;

/// An event, and the broker that has recorded it.
pub(super) type BrokerEvent = (i32, Event);

pub(super) fn routes() -> Router {
    Router::new().route("/events", get(page))
}

/// Renders the latest events as a card, or nothing if the user may not see events.
pub(crate) async fn card(cx: &PageCx, query: &EventsQuery) -> Html {
    if !cx.access().has_cluster(Operation::DESCRIBE) {
        return Html::default();
    }
    let (events, _) = gather(cx, query).await;
    let filters = [("topic", &query.topic), ("group", &query.group)].into_iter();
    let filters = filters.filter_map(|(name, value)| Some((name, value.as_deref()?)));
    let all = ui::url("/events", &filters.collect::<Vec<_>>());
    let body = html! {
        @if events.is_empty() {
            p.muted { "The brokers remember no events." }
        } @else {
            ul.events {
                @for (_, event) in events.iter().take(query.limit) {
                    li { (fmt::time(event.last_ms)) div { (sentence(&event.kind)) (repeats(event)) } }
                }
            }
            p { a href=(all) { "All events" } }
        }
    };
    ui::card("Latest events", body)
}

/// Returns the events of all brokers, newest first, and the brokers without a report.
pub(super) async fn gather(
    cx: &PageCx,
    query: &EventsQuery,
) -> (Vec<BrokerEvent>, Vec<(i32, QueryError)>) {
    let (BrokerReports { mut reports, missing }, states) =
        tokio::join!(cx.query_all(query), last_states(cx));
    let image = cx.image();
    for mut state in states {
        let is_current = image.brokers.get(&state.node).is_some_and(|it| it.epoch == state.epoch);
        // The last state's events are skipped if the same process has reported, as a fenced broker does to its own console.
        if !is_current || reports.iter().all(|(node, _)| *node != state.node) {
            state.events.retain(|it| query.selects(&it.kind));
            reports.push((state.node, state.events));
        }
    }
    (merged(reports), missing)
}

pub(super) fn table(cx: &PageCx, id: &str, events: Vec<BrokerEvent>, empty: Html) -> Html {
    Table::new(cx, id, events)
        .search(|(_, event)| label(&event.kind).1)
        .search(|(_, event)| event.kind.client().map_or("", |it| &it.id))
        .search(|(_, event)| event.kind.client().map_or("", |it| &it.principal))
        .search(|(_, event)| resource(&event.kind))
        .column("Time", |(_, event)| fmt::time(event.last_ms))
        .sorted_by(|(_, event)| event.last_ms)
        .column("Kind", |(_, event)| {
            let (level, text) = label(&event.kind);
            ui::badge(level, text)
        })
        .sorted_by(|(_, event)| label(&event.kind).1)
        .column("Event", |(_, event)| {
            html! { .sentence { (sentence(&event.kind)) (repeats(event)) } }
        })
        .number("Node", |(node, _)| link::node(*node))
        .empty(empty)
        .render()
}

async fn page(cx: PageCx) -> PageResult<Page> {
    super::access::require(&cx, Operation::DESCRIBE)?;
    let param = |name| Some(cx.params.get(name).to_owned()).filter(|it| !it.is_empty());
    let query = EventsQuery { group: param("group"), topic: param("topic"), limit: EVENTS_MAX };
    let (events, missing) = gather(&cx, &query).await;
    let subtitle = html! {
        "Each broker remembers its last " (fmt::count(EVENTS_MAX as i64)) " events. When it stops, two others keep the last 100."
        @if let Some(topic) = &query.topic { " These name the topic " (link::topic(topic)) "." }
        @if let Some(group) = &query.group { " These name the group " (link::group(group)) "." }
    };
    let empty = html! {
        "There are no events. Refused batches, denials, failed authentications, rebalances and changes of leaders appear here."
    };
    Ok(Page::new(&cx, Section::Clients, "Events")
        .subtitle(subtitle)
        .tabs(&super::clients::tabs())
        .missing(&missing)
        .live()
        .body(table(&cx, "", events, ui::empty(empty, None))))
}

/// Merges the brokers' events, newest first. Every broker records a fencing and a lost leader, so only one copy of those is kept.
fn merged(reports: Vec<(i32, Vec<Event>)>) -> Vec<BrokerEvent> {
    let by_node = reports.into_iter();
    let events = by_node.flat_map(|(node, events)| events.into_iter().map(move |it| (node, it)));
    let mut events: Vec<BrokerEvent> = events.collect();
    events.sort_by_key(|(_, event)| Reverse(event.last_ms));
    let mut kept_at: HashMap<EventKind, i64> = HashMap::new();
    events.retain(|(_, event)| match event.kind {
        EventKind::Fencing { .. } | EventKind::LeaderChange { to: NO_LEADER, .. } => {
            let newer = kept_at.insert(event.kind.clone(), event.last_ms);
            newer.is_none_or(|ms| SAME_CHANGE_MS < ms.abs_diff(event.last_ms))
        }
        _ => true,
    });
    events
}

/// Returns the name of the topic, the group or the other resource that an event is about.
pub(super) fn resource(kind: &EventKind) -> &str {
    match kind {
        EventKind::RefusedBatch { topic, .. } => topic,
        EventKind::Denial { resource_name, .. } => resource_name,
        EventKind::Rebalance { group, .. } => group,
        EventKind::LeaderChange { partitions, .. } | EventKind::IsrChange { partitions, .. } => {
            partitions.named.first().map_or("", |(topic, _)| topic)
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fencing_that_all_brokers_have_seen_is_shown_once() {
        let fencing = |last_ms| Event {
            first_ms: last_ms,
            last_ms,
            count: 1,
            kind: EventKind::Fencing { node: 3, is_fenced: true },
        };
        let reports = vec![
            (1, vec![fencing(900_000), fencing(1000)]),
            (2, vec![fencing(900_020), fencing(990)]),
        ];
        assert_eq!(merged(reports), [(2, fencing(900_020)), (1, fencing(1000))]);
    }
}
