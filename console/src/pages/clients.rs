//! Clients, by client id and principal: their connections to all brokers, and why they are refused.

mod diagnosis;
mod own_view;

use std::{cmp::Reverse, collections::BTreeMap};

use axum::{Router, routing::get};
use cluster::ClusterImage;
use maud::{Markup, html};
use network::clock;
use protocol::error::ErrorCode;
use security::acl::Operation;

use self::{
    diagnosis::{Cause, Facts},
    own_view::OwnView,
};
use super::{
    access::require,
    changes::client_metrics::is_subscribed,
    events::{self, Seen},
};
use crate::{
    context::Cx,
    reports::{
        Refusal,
        connections::{Connection, Connections, LastError, Traffic},
        events::{EVENTS_MAX, Events},
        telemetry::Telemetry,
    },
    ui::{self, Failure, Finding, Level, Page, Section, Table, fmt, link},
};

/// The most findings above the list of all clients, and on the page of one.
const LIST_FINDINGS_MAX: usize = 5;
const CLIENT_FINDINGS_MAX: usize = 20;

/// What the brokers know of one client id with one principal.
#[derive(Default)]
struct Client {
    id: String,
    /// Empty for a client that has failed to authenticate.
    principal: String,
    /// With the id of each one's broker.
    connections: Vec<(i32, Connection)>,
    /// Newest first.
    events: Vec<Seen>,
    /// Worst first.
    causes: Vec<Cause>,
}

struct Gathered {
    clients: Vec<Client>,
    /// Connections beyond the limit of a report.
    unlisted: usize,
    missing: Vec<(i32, Refusal)>,
}

pub(super) fn routes() -> Router {
    Router::new()
        .route("/clients", get(list))
        .route("/client", get(one))
}

pub(super) fn tabs() -> [(&'static str, String); 2] {
    [("Clients", "/clients".into()), ("Events", "/events".into())]
}

/// A card with the worst troubles of clients. Nothing if there is none, or if the user may not see them.
pub(super) async fn in_trouble(cx: &Cx) -> Markup {
    let clients = gather(cx, None).await.map(|it| it.clients);
    let mut troubles: Vec<&Cause> = clients
        .iter()
        .flatten()
        .filter_map(Client::trouble)
        .collect();
    troubles.sort_by_key(|it| Reverse(it.level));
    let worst = troubles.iter().take(LIST_FINDINGS_MAX);
    let findings = ui::findings(worst.map(|it| finding(cx, it)).collect());
    html! { @if !troubles.is_empty() { (ui::card("Clients in trouble", findings)) } }
}

async fn list(cx: Cx) -> Result<Page, Failure> {
    let Gathered {
        mut clients,
        unlisted,
        missing,
    } = gather(&cx, None).await?;
    // The bits of floats that are not negative have the order of their values.
    clients.sort_by_cached_key(|it| {
        let (level, rates) = (it.trouble().map(|it| it.level), it.rates());
        let bytes = (rates.bytes_in + rates.bytes_out).to_bits();
        Reverse((level, !it.is_broker(), !it.connections.is_empty(), bytes))
    });
    let troubles = clients.iter().filter_map(Client::trouble);
    let findings = troubles.take(LIST_FINDINGS_MAX).map(|it| finding(&cx, it));
    let findings = ui::findings(findings.collect());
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
        .column("State", Client::state)
        .column("Host", |it| few(it.hosts()))
        .column("Software", |it| few(it.software_names()))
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

async fn one(cx: Cx) -> Result<Page, Failure> {
    let (id, name) = (cx.params.get("id"), cx.params.get("principal"));
    let telemetry = Telemetry {
        client_id: id.to_owned(),
        principal: name.to_owned(),
    };
    let (gathered, pushed) = tokio::join!(
        gather(&cx, Some((id.to_owned(), name.to_owned()))),
        cx.query_all(&telemetry)
    );
    let is_complete = pushed.missing.is_empty();
    let (gathered, own_view) = (gathered?, OwnView::new(pushed.reports));
    let (mut client, mut findings) = (Client::default(), Vec::new());
    for other in gathered.clients.into_iter().filter(|it| it.id == id) {
        if other.principal == name {
            client = other;
        } else if other.principal.is_empty() && !id.is_empty() {
            // A client that fails to authenticate has no principal, and may be this one.
            findings.extend(other.trouble().map(|it| finding(&cx, it)));
        }
    }
    let causes = client.causes.iter().take(CLIENT_FINDINGS_MAX);
    findings.extend(causes.map(|it| finding(&cx, it)));
    findings.extend(
        own_view.findings(
            client
                .connections
                .iter()
                .any(|(_, it)| it.throttling.is_some()),
        ),
    );
    if findings.is_empty() && is_complete && !own_view.is_served() {
        findings.extend(client.only_bootstraps(&cx.image()));
    }
    if findings.is_empty() {
        let (level, text) = match client.connections.is_empty() {
            true => (
                Level::Info,
                "This client is not connected, and the brokers remember no refusal of it.",
            ),
            false => (
                Level::Good,
                "The brokers remember no refusal of this client, and no quota throttles it.",
            ),
        };
        findings.push(Finding {
            level,
            sentence: html! { (text) },
        });
    }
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
    let (is_subscribed, params) = (
        is_subscribed(&cx, id),
        [("client", id), ("principal", name)],
    );
    let actions = html! {
        @if is_subscribed { (ui::action(&cx, "End the subscription", "unsubscribe", &params)) }
        @else if !id.is_empty() { (ui::action(&cx, "Subscribe to its metrics", "subscribe", &params)) }
        @if !name.is_empty() && cx.access().is_guarded() {
            a.button href=(ui::url("/access/acls", &[("principal", name)])) { "ACLs" }
        }
    };
    let none = html! { p.muted { "None." } };
    let body = html! {
        (ui::findings(findings))
        (stats)
        @if !own_view.is_empty() { (own_view.table(&cx)) }
        @else if is_subscribed {
            p.muted { "No metrics have arrived yet. The Java client pushes them from 3.7 on, and librdkafka after 2.5.0, within 45 s." }
        }
        (ui::card("Connections", html! { (connections(&cx, client.connections)) (unlisted_note(gathered.unlisted)) }))
        (ui::card("Events", events::table(&cx, "events", client.events, none)))
    };
    let title = if id.is_empty() { "No client id" } else { id };
    Ok(Page::new(&cx, Section::Clients, title)
        .subtitle(subtitle)
        .actions(actions)
        .missing(&gathered.missing)
        .live()
        .body(body))
}

/// The clients that have a connection or an event. `client` limits the connections to those of one client id and principal.
async fn gather(cx: &Cx, client: Option<(String, String)>) -> Result<Gathered, Failure> {
    require(cx, Operation::DESCRIBE)?;
    let connections = Connections {
        client,
        topic: None,
    };
    let events = Events {
        limit: EVENTS_MAX,
        ..Events::default()
    };
    let (connections, (events, mut missing)) =
        futures_util::future::join(cx.query_all(&connections), events::gather(cx, &events)).await;
    missing.extend(connections.missing);

    let mut clients: BTreeMap<(String, String), Client> = BTreeMap::new();
    let mut unlisted = 0;
    for (node, report) in connections.reports {
        unlisted += report.unlisted;
        for it in report.connections {
            let client = clients.entry((it.client_id.clone(), it.principal.clone()));
            client.or_default().connections.push((node, it));
        }
    }
    for (node, event) in events {
        if let Some(it) = event.kind.client() {
            let client = clients.entry((it.id.clone(), it.principal.clone()));
            client.or_default().events.push((node, event));
        }
    }
    let (image, config, access) = (cx.image(), cx.config(), cx.access());
    let facts = Facts::new(&image, config.authorizer.as_ref(), &access, clock::now());
    let clients = clients.into_iter().map(|((id, principal), client)| Client {
        causes: facts.causes(&client.events, &client.connections),
        id,
        principal,
        ..client
    });
    Ok(Gathered {
        clients: clients.collect(),
        unlisted,
        missing,
    })
}

impl Client {
    /// The worst cause that may still hold.
    fn trouble(&self) -> Option<&Cause> {
        self.causes.first().filter(|it| Level::Warning <= it.level)
    }

    /// For a client that has lately asked for nothing but metadata. No broker sees the connections that fail on their way.
    fn only_bootstraps(&self, image: &ClusterImage) -> Option<Finding> {
        let (_, connection) = self.connections.first()?;
        let has_written = self.connections.iter().any(|(_, it)| !it.topics.is_empty());
        let endpoints = image.brokers.values().flat_map(|it| &it.endpoints);
        let addresses = endpoints
            .filter(|it| it.name == connection.listener)
            .map(|it| it.address().to_string());
        let sentence = html! {
            "The brokers remember no refusal of this client, but it asks only for metadata. It is idle, or it cannot reach what the listener "
            (connection.listener) " advertises: " (few(addresses.collect())) "."
        };
        (!has_written).then_some(Finding {
            level: Level::Info,
            sentence,
        })
    }

    /// By the client ids that brokers give their own connections. Any client may use them, so this decides only the order.
    fn is_broker(&self) -> bool {
        self.id.starts_with("sordini-broker-")
            || self.id.starts_with("sordini-witness-")
            || self.id.starts_with("broker-") && self.id.contains("-fetcher-")
    }

    fn state(&self) -> Markup {
        match self.trouble() {
            Some(cause) => ui::badge(cause.level, cause.label),
            None if self.connections.is_empty() => html! { span.muted { "Not connected" } },
            None => ui::badge(Level::Good, "Connected"),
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
        let hosts = connected.chain(refused.map(|it| it.host));
        distinct(hosts.map(|host| host.to_string()))
    }

    /// Without their versions.
    fn software_names(&self) -> Vec<String> {
        let software = self.connections.iter().map(|(_, it)| it.software.as_str());
        let names = software.filter_map(|it| it.split(' ').next());
        distinct(names.map(str::to_owned))
    }

    fn software(&self) -> Vec<String> {
        distinct(self.connections.iter().map(|(_, it)| it.software.clone()))
    }
}

fn connections(cx: &Cx, connections: Vec<(i32, Connection)>) -> Markup {
    let now = clock::now();
    let traffic = |rate: f64, total: u64| html! { (fmt::byte_rate(rate)) br; span.muted { (fmt::bytes(total)) } };
    Table::new(cx, "", connections)
        .column("Node", |(node, _)| link::node(*node))
        .sorted_by(|(node, _)| *node)
        .column("Address", |(_, it)| html! { span.mono { (it.address) } br; span.muted { (it.listener) } })
        .sorted_by(|(_, it)| it.address)
        .column("Wrote to", |(_, it)| html! {
            @for (at, written) in it.topics.iter().enumerate() { @if 0 < at { ", " } (link::topic(&written.topic)) }
        })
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

fn last_error(error: &LastError) -> Markup {
    let name = ErrorCode::try_from_code(error.code).map(|code| format!("{code:?}"));
    html! { (name.unwrap_or_default()) br; span.muted { (error.request) ", " (fmt::time(error.at_ms)) } }
}

fn finding(cx: &Cx, cause: &Cause) -> Finding {
    let has_remedies = !cause.remedies.is_empty() && !cx.is_read_only();
    Finding {
        level: cause.level,
        sentence: html! { (cause.sentence) @if has_remedies { .remedies { @for remedy in &cause.remedies { (remedy.button(cx)) } } } },
    }
}

fn principal(name: &str) -> Markup {
    html! { @if name.is_empty() { span.muted { "Not authenticated" } } @else { (name) } }
}

fn unlisted_note(count: usize) -> Markup {
    html! { @if 0 < count { p.muted { "The " (count) " least busy connections are left out." } } }
}

/// The first text, and how many more there are.
fn few(texts: Vec<String>) -> Markup {
    html! {
        @if let [first, more @ ..] = &texts[..] {
            (first) @if !more.is_empty() { span.muted { " and " (more.len()) " more" } }
        }
    }
}

fn distinct(texts: impl Iterator<Item = String>) -> Vec<String> {
    let mut texts: Vec<String> = texts.filter(|text| !text.is_empty()).collect();
    texts.sort_unstable();
    texts.dedup();
    texts
}
