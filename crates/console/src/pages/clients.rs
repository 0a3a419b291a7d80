//! Clients, by client id and principal: their connections to all brokers, and why they are refused.

mod diagnosis;
mod of_groups;
mod own_view;
mod refusals;
mod survey;

use std::{cmp::Reverse, collections::BTreeSet};

use axum::{Router, routing::get};
use maud::{Html, html};
use network::clock;
use protocol::error::ErrorCode;

pub(super) use self::of_groups::GroupRefusals;
use self::{
    diagnosis::Diagnosis,
    survey::{ClientSurvey, SurveyedClient},
};
use super::{changes::client_metrics::is_subscribed, events, verdicts, words};
use crate::{
    context::PageCx,
    reports::connections::{ClientConnection, LastError, Traffic},
    ui::{self, Finding, Level, Page, PageResult, Section, Sentence, Table, fmt, link},
};

/// The most findings on the page of one client or one group.
const FINDINGS_MAX: usize = 20;

pub(super) fn routes() -> Router {
    Router::new().route("/clients", get(list)).route("/client", get(one))
}

pub(super) fn tabs() -> [(&'static str, String); 2] {
    [("Clients", "/clients".into()), ("Events", "/events".into())]
}

/// Returns the troubles and the stray refusals of all clients for the overview, or nothing if the user may not see them.
pub(super) async fn findings(cx: &PageCx) -> Vec<Finding> {
    let survey = ClientSurvey::take(cx, None).await;
    survey.map_or_else(|_| Vec::new(), |it| troubles(cx, &it.clients))
}

/// Each client's worst trouble comes before the second of any other, so that one client cannot hide the rest.
fn troubles(cx: &PageCx, clients: &[SurveyedClient]) -> Vec<Finding> {
    let mut troubles = Vec::from_iter(clients.iter().flat_map(|it| it.troubles().enumerate()));
    troubles.sort_by_key(|(rank, it)| (*rank, Reverse(it.level)));
    let strays = clients.iter().flat_map(|it| &it.causes).filter(|it| it.is_stray);
    troubles.into_iter().map(|(_, it)| it).chain(strays).map(|it| finding(cx, it)).collect()
}

async fn list(cx: PageCx) -> PageResult<Page> {
    let ClientSurvey { mut clients, unlisted, missing } = ClientSurvey::take(&cx, None).await?;
    // The rate is sorted by its bits, which for a float that is not negative have the order of the value.
    clients.sort_by_cached_key(|it| {
        let level = it.troubles().next().map(|it| it.level);
        let rates = it.rates();
        let bytes = (rates.bytes_in + rates.bytes_out).to_bits();
        Reverse((level, !it.connections.is_empty(), bytes))
    });
    let findings = ui::findings(verdicts::headlines(troubles(&cx, &clients), "/clients"));
    let empty = ui::empty(
        html! { "No client is connected. A producer appears here as soon as it connects." },
        None,
    );
    let table = Table::new(&cx, "", clients)
        .search(|it| &it.id)
        .search(|it| &it.principal)
        .column("Client id", |it| link::client(&it.id, &it.principal))
        .sorted_by(|it| it.id.clone())
        .column("Principal", |it| principal(&it.principal))
        .sorted_by(|it| it.principal.clone())
        .column("State", SurveyedClient::state)
        .column("Host", |it| first_and_rest(it.hosts()))
        .column("Software", |it| first_and_rest(it.software_names()))
        .number("Connections", |it| it.connections.len())
        .sorted_by(|it| it.connections.len())
        .number("Requests", |it| fmt::rate(it.rates().requests))
        .sorted_by(|it| it.rates().requests.to_bits())
        .number("In", |it| fmt::byte_rate(it.rates().bytes_in))
        .sorted_by(|it| it.rates().bytes_in.to_bits())
        .number("Out", |it| fmt::byte_rate(it.rates().bytes_out))
        .sorted_by(|it| it.rates().bytes_out.to_bits())
        .empty(empty)
        .render();
    Ok(Page::new(&cx, Section::Clients, "Clients")
        .tabs(&tabs())
        .missing(&missing)
        .live()
        .body(html! { (findings) (table) (unlisted_note(unlisted)) }))
}

async fn one(cx: PageCx) -> PageResult<Page> {
    let id = cx.params.get("id");
    let name = cx.params.get("principal");
    let survey = ClientSurvey::take(&cx, Some((id.to_owned(), name.to_owned()))).await?;
    let mut clients = survey.clients.into_iter();
    let client = clients.find(|it| it.id == id && it.principal == name);
    let client = client.unwrap_or_default();
    let causes = client.causes.iter().take(FINDINGS_MAX);
    let findings = causes.map(|it| finding(&cx, it)).collect();
    let rates = client.rates();
    let stats = ui::stats(&[
        ("Connections", html! { (client.connections.len()) }),
        ("Requests", html! { (fmt::rate(rates.requests)) }),
        ("In", html! { (fmt::byte_rate(rates.bytes_in)) }),
        ("Out", html! { (fmt::byte_rate(rates.bytes_out)) }),
    ]);
    let subtitle = html! {
        (principal(name))
        @for software in client.software() { " · " (software) }
    };
    let is_subscribed = is_subscribed(&cx, id);
    let params = [("client", id), ("principal", name)];
    let actions = html! {
        @if is_subscribed { (ui::action(&cx, "End the subscription", "unsubscribe", &params)) }
        @else if !id.is_empty() { (ui::action(&cx, "Subscribe to its metrics", "subscribe", &params)) }
        @if !name.is_empty() && cx.access().has_authorizer() {
            a.button href=(ui::url("/access/acls", &[("principal", name)])) { "ACLs" }
        }
    };
    let none = html! { p.muted { "None." } };
    let body = html! {
        (ui::findings(findings))
        (stats)
        @if !client.own_view.is_empty() { (client.own_view.table(&cx)) }
        @else if is_subscribed {
            p.muted { "No metrics have arrived yet. The Java client pushes them from 3.7 on, and librdkafka after 2.5.0, within 45 s." }
        }
        (ui::card("Connections", html! { (connections(&cx, client.connections)) (unlisted_note(survey.unlisted)) }))
        (ui::card("Errors in responses", refusals::table(&cx, client.refusals)))
        (ui::card("Events", events::table(&cx, "events", client.events, none)))
    };
    let title = if id.is_empty() { "No client id" } else { id };
    Ok(Page::new(&cx, Section::Clients, title)
        .subtitle(subtitle)
        .actions(actions)
        .missing(&survey.missing)
        .live()
        .body(body))
}

impl SurveyedClient {
    /// Renders a badge for each kind of trouble, or else for the first finding of the client's page.
    fn state(&self) -> Html {
        let mut causes: Vec<&Diagnosis> = Vec::new();
        for cause in self.causes.iter().take(1).chain(self.troubles()) {
            if causes.iter().all(|it| it.label != cause.label) {
                causes.push(cause);
            }
        }
        html! {
            @for cause in causes {
                @if cause.level == Level::Info { span.muted { (cause.label) } } @else { (ui::badge(cause.level, cause.label)) " " }
            }
        }
    }

    fn rates(&self) -> Traffic<f64> {
        let rates = self.connections.iter().map(|(_, it)| it.rates);
        rates.fold(Traffic::default(), |sum, it| Traffic {
            requests: sum.requests + it.requests,
            bytes_in: sum.bytes_in + it.bytes_in,
            bytes_out: sum.bytes_out + it.bytes_out,
        })
    }

    fn hosts(&self) -> Vec<String> {
        let connected = self.connections.iter().map(|(_, it)| it.address.ip());
        let refused = self.events.iter().filter_map(|(_, it)| it.kind.client());
        let refused = refused.chain(self.refusals.iter().map(|(_, it)| &it.item.client));
        let hosts = connected.chain(refused.map(|it| it.host));
        distinct(hosts.map(|host| host.to_string()))
    }

    /// Returns the names of the client's libraries, without their versions.
    fn software_names(&self) -> Vec<String> {
        let software = self.connections.iter().map(|(_, it)| it.software.as_str());
        let names = software.filter_map(|it| it.split(' ').next());
        distinct(names.map(str::to_owned))
    }

    fn software(&self) -> Vec<String> {
        distinct(self.connections.iter().map(|(_, it)| it.software.clone()))
    }
}

fn connections(cx: &PageCx, connections: Vec<(i32, ClientConnection)>) -> Html {
    let now = clock::now();
    let traffic = |rate: f64, total: u64| html! { (fmt::byte_rate(rate)) br; span.muted { (fmt::bytes(total)) } };
    Table::new(cx, "", connections)
        .column("Node", |(node, _)| link::node(*node))
        .sorted_by(|(node, _)| *node)
        .column("Address", |(_, it)| html! { span.mono { (it.address) } br; span.muted { (it.listener) } })
        .sorted_by(|(_, it)| it.address)
        .column("Wrote to", |(_, it)| words::list(it.topics.iter().map(|it| link::topic(&it.topic))))
        .column("Last error", |(_, it)| html! { @if let Some(error) = &it.last_error { (last_error(error)) } })
        .number("Age", |(_, it)| fmt::duration(now - it.opened_ms))
        .sorted_by(|(_, it)| Reverse(it.opened_ms))
        .number("Last request", |(_, it)| fmt::time(it.last_request_ms))
        .sorted_by(|(_, it)| it.last_request_ms)
        .number("Requests", |(_, it)| html! {
            (fmt::rate(it.rates.requests)) br; span.muted { (fmt::count(it.totals.requests.try_into().unwrap_or(i64::MAX))) }
        })
        .sorted_by(|(_, it)| it.rates.requests.to_bits())
        .number("In", |(_, it)| traffic(it.rates.bytes_in, it.totals.bytes_in))
        .sorted_by(|(_, it)| it.rates.bytes_in.to_bits())
        .number("Out", |(_, it)| traffic(it.rates.bytes_out, it.totals.bytes_out))
        .sorted_by(|(_, it)| it.rates.bytes_out.to_bits())
        .number("Throttled", |(_, it)| html! { @if let Some(it) = &it.throttling { (fmt::duration(it.total_ms)) } })
        .render()
}

fn last_error(error: &LastError) -> Html {
    let name = ErrorCode::try_from_code(error.code).map(|code| format!("{code:?}"));
    html! { (name.unwrap_or_default()) br; span.muted { (error.request) ", " (fmt::time(error.at_ms)) } }
}

fn finding(cx: &PageCx, cause: &Diagnosis) -> Finding {
    let has_remedies = !cause.remedies.is_empty() && !cx.is_read_only();
    let buttons =
        html! { @if has_remedies { .remedies { @for it in &cause.remedies { (it.button(cx)) } } } };
    words::finding(cause.level, sentence! { (cause.sentence) (ui::page_only(buttons)) })
}

fn principal(name: &str) -> Html {
    html! { @if name.is_empty() { span.muted { "Not authenticated" } } @else { (name) } }
}

fn unlisted_note(count: usize) -> Html {
    html! { @if 0 < count { p.muted { "The " (count) " least busy connections are left out." } } }
}

/// Names the first text, and counts the others.
fn first_and_rest(texts: Vec<String>) -> Sentence {
    sentence! {
        [if let [first, more @ ..] = &texts[..] =>
            (first) [if !more.is_empty() => [Muted: " and " (more.len()) " more"]]
        ]
    }
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    Vec::from_iter(BTreeSet::from_iter(texts.filter(|text| !text.is_empty())))
}
