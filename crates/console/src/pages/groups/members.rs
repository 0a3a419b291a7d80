//! The members of a group or a queue, with what their connections show, and its rebalances.

use std::{cmp::Reverse, collections::HashMap};

use maud::{Html, html};
use network::clock;

use super::some_of;
use crate::{
    context::PageCx,
    pages::words::or_dash,
    reports::{
        connections::{ClientConnection, ConnectionsQuery},
        events::EventsQuery,
        groups::{self, Rebalance},
    },
    ui::{self, Level, Sentence, Table, fmt, link},
};

/// A member counts as throttled for this long after a quota has delayed its Fetch. A delay may last many seconds.
const THROTTLED_MS: i64 = 30_000;

/// The most events that are read from a broker.
const EVENTS_MAX: usize = 50;

/// The most ranges of partitions that a member's row shows for a topic.
const RANGES_MAX: usize = 12;

#[derive(Debug, Default)]
pub(in crate::pages) struct ConnectedMember {
    pub(super) facts: groups::ReportedMember,
    /// The principal of its connections, or `None` if there are none, or the user may not see them.
    pub(super) principal: Option<String>,
    pub(super) is_throttled: bool,
}

/// Returns the connections of all brokers, or none to a user without DESCRIBE on the cluster.
pub(in crate::pages) async fn connections(cx: &PageCx) -> Vec<ClientConnection> {
    let reports = cx.query_all(&ConnectionsQuery::default()).await.reports;
    reports.into_iter().flat_map(|(_, it)| it.connections).collect()
}

/// Returns the group's rebalances, newest first, or `None` to a user without DESCRIBE on the cluster.
pub(in crate::pages) async fn rebalances(cx: &PageCx, group: &str) -> Option<Vec<Rebalance>> {
    let query = EventsQuery { group: Some(group.to_owned()), topic: None, limit: EVENTS_MAX };
    let reports = Some(cx.query_all(&query).await.reports).filter(|it| !it.is_empty())?;
    let events = reports.into_iter().flat_map(|(_, events)| events);
    let mut rebalances: Vec<_> = events.filter_map(|it| Some(Rebalance::of(it)?.1)).collect();
    rebalances.sort_by_key(|it| Reverse(it.time_ms));
    Some(rebalances)
}

/// Adds to each member what its connections show. Those are the connections with its client id and its host.
pub(in crate::pages) fn with_connections(
    members: Vec<groups::ReportedMember>,
    connections: &[ClientConnection],
) -> Vec<ConnectedMember> {
    let now = clock::now();
    let mut clients: HashMap<(String, String), (&str, bool)> = HashMap::new();
    for it in connections {
        let key = (it.client_id.clone(), it.address.ip().to_canonical().to_string());
        let mut throttling = it.throttling.iter().filter(|it| it.request.ends_with("Fetch"));
        let is_throttled = throttling.any(|it| now - it.last_ms < THROTTLED_MS);
        clients.entry(key).or_insert((&it.principal, false)).1 |= is_throttled;
    }
    let members = members.into_iter().map(|facts| {
        let client = clients.get(&(facts.client_id.clone(), facts.host.clone()));
        ConnectedMember {
            principal: client.map(|(principal, _)| (*principal).to_owned()),
            is_throttled: client.is_some_and(|(_, is_throttled)| *is_throttled),
            facts,
        }
    });
    members.collect()
}

impl ConnectedMember {
    /// Returns the member's client id, as a link if the client has a page.
    pub(super) fn client(&self) -> Sentence {
        match &self.principal {
            Some(principal) => link::client(&self.facts.client_id, principal),
            None => sentence! { (self.facts.client_id) },
        }
    }

    /// Names the member, as in `billing-1 at 10.0.0.7`.
    pub(super) fn name(&self) -> Sentence {
        sentence! { (self.client()) " at " (self.facts.host) }
    }

    fn assignment(&self) -> Html {
        let topics = self.facts.assignment.iter();
        let topics = topics
            .map(|(topic, indexes)| sentence! { (link::topic(topic)) " (" (ranges(indexes)) ")" });
        or_dash((0 < topics.len()).then(|| some_of(topics, 5)))
    }
}

pub(in crate::pages) fn members_card(cx: &PageCx, members: &[ConnectedMember]) -> Html {
    let count =
        |it: &&ConnectedMember| it.facts.assignment.iter().map(|it| it.1.len()).sum::<usize>();
    let table = Table::new(cx, "members", members.iter().collect())
        .search(|it| &it.facts.client_id)
        .search(|it| &it.facts.host)
        .column("Client", |it| {
            html! {
                (it.client())
                @if it.facts.is_awaited { " " (ui::badge(Level::Warning, "Awaited")) }
                @if it.is_throttled { " " (ui::badge(Level::Warning, "Throttled")) }
            }
        })
        .sorted_by(|it| it.facts.client_id.clone())
        .column("Host", |it| it.facts.host.clone())
        .sorted_by(|it| it.facts.host.clone())
        .column("Member id", |it| {
            html! {
                span.mono { (it.facts.id) }
                @if let Some(id) = &it.facts.instance_id { " " span.muted { "static: " (id) } }
            }
        })
        .column("Assignment", |it| it.assignment())
        .number("Partitions", count)
        .sorted_by(count)
        .empty(html! { p.muted { "There are no members." } });
    ui::card("Members", table.render())
}

pub(in crate::pages) fn rebalances_card(cx: &PageCx, rebalances: Option<&[Rebalance]>) -> Html {
    let Some(rebalances) = rebalances else {
        return Html::default();
    };
    let table = Table::new(cx, "rebalances", rebalances.iter().collect())
        .column("Time", |it| fmt::time(it.time_ms))
        .column("Cause", |it| it.cause.clone())
        .column("Member", |it| or_dash(Some(&it.member).filter(|it| !it.is_empty())))
        .number(
            "Times",
            |it| html! { (it.count) @if 1 < it.count { " since " (fmt::time(it.first_ms)) } },
        )
        .empty(html! { p.muted { "The brokers' latest events have no rebalance of this group." } });
    ui::card("Recent rebalances", table.render())
}

/// Lists the indexes with their runs as ranges, as in `0–3, 7`.
fn ranges(indexes: &[i32]) -> Sentence {
    let mut indexes = indexes.to_vec();
    indexes.sort_unstable();
    let runs: Vec<&[i32]> = indexes.chunk_by(|a, b| a.checked_add(1) == Some(*b)).collect();
    let runs = runs.into_iter().map(|run| match run {
        [first, .., last] => sentence! { (first) "–" (last) },
        _ => sentence! { (run[0]) },
    });
    some_of(runs, RANGES_MAX)
}
