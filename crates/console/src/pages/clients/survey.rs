//! All brokers' data on their clients, with the causes that follow from it. The list, a client's page and Overview all show these.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    slice,
};

use cluster::ClusterImage;
use network::clock;
use security::acl::Operation;

use super::{
    diagnosis::{ClusterFacts, Diagnosis, RECENT_MS},
    first_and_rest,
    own_view::OwnView,
    refusals,
};
use crate::{
    context::{BrokerReports, PageCx},
    pages::{
        access::require,
        events::{self, sentence::nodes},
    },
    reports::{
        QueryError,
        connections::{ClientConnection, ConnectionsQuery},
        events::{EVENTS_MAX, EventsQuery},
        refusals::{RefusalCode, RefusalsQuery},
        telemetry::{
            self, INSTANCES_MAX, TelemetryByClient, TelemetryQuery, TelemetrySummaryQuery,
        },
    },
    ui::{Level, PageResult, Sentence, link},
};

/// The label of the green verdict.
const CONNECTED: &str = "Connected";

pub(super) struct ClientSurvey {
    pub(super) clients: Vec<SurveyedClient>,
    /// The number of connections that the brokers have left out of their reports.
    pub(super) unlisted: usize,
    pub(super) missing: Vec<(i32, QueryError)>,
}

/// The brokers' data on one client id with one principal.
#[derive(Default)]
pub(super) struct SurveyedClient {
    pub(super) id: String,
    /// The principal, which is empty for a client that has failed to authenticate.
    pub(super) principal: String,
    /// The client's connections, each with the id of its broker.
    pub(super) connections: Vec<(i32, ClientConnection)>,
    /// The client's events, newest first.
    pub(super) events: Vec<events::BrokerEvent>,
    /// The errors that the client has got, newest first.
    pub(super) refusals: Vec<refusals::BrokerRefusals>,
    pub(super) own_view: OwnView,
    /// The diagnoses, worst first. There is at least one.
    pub(super) causes: Vec<Diagnosis>,
}

/// A client id and a principal.
type ClientKey = (String, String);

/// The troubles that brokers cannot attribute to a client, because its id or its principal is missing.
#[derive(Default)]
struct UnattributedTroubles {
    /// Failed authentications, by client id.
    of_ids: BTreeMap<String, Sentence>,
    /// The schema registry's refusals, by principal and host.
    of_hosts: BTreeMap<(String, IpAddr), Sentence>,
}

impl ClientSurvey {
    /// Gathers the clients that have a connection, an event, a refusal or metrics. With `only`, the result has that client, and the others
    /// lack their connections and metrics.
    pub(super) async fn take(cx: &PageCx, only: Option<ClientKey>) -> PageResult<Self> {
        require(cx, Operation::DESCRIBE)?;
        let connections = ConnectionsQuery { client: only.clone(), topic: None };
        let events = EventsQuery { limit: EVENTS_MAX, ..EventsQuery::default() };
        let refusals = RefusalsQuery::default();
        let (connections, (events, mut missing), refusals, pushed) = tokio::join!(
            cx.query_all(&connections),
            events::gather(cx, &events),
            cx.query_all(&refusals),
            pushed(cx, only.as_ref())
        );
        missing.extend(connections.missing);
        // A broker that fails only the queries for refusals and metrics counts as incomplete, but is not reported as silent.
        let silent = (missing.iter().chain(&refusals.missing)).chain(&pushed.missing);
        let mut incomplete: BTreeSet<i32> = silent.map(|(node, _)| *node).collect();

        let mut clients: BTreeMap<ClientKey, SurveyedClient> = BTreeMap::new();
        clients.extend(only.map(|key| (key, SurveyedClient::default())));
        let now = clock::now();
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
        for (node, report) in refusals.reports {
            incomplete.extend((now.saturating_sub(report.dropped_ms) < RECENT_MS).then_some(node));
            for series in report.refusals {
                let it = &series.item.client;
                let client = clients.entry((it.id.clone(), it.principal.clone()));
                client.or_default().refusals.push((node, series));
            }
        }
        let mut views: BTreeMap<ClientKey, Vec<(i32, telemetry::TelemetryReport)>> =
            BTreeMap::new();
        for (node, report) in pushed.reports {
            incomplete.extend((0 < report.unlisted).then_some(node));
            for (key, report) in report.clients {
                views.entry(key).or_default().push((node, report));
            }
        }
        for (key, reports) in views {
            let view = OwnView::new(reports);
            if !view.is_empty() || clients.contains_key(&key) {
                clients.entry(key).or_default().own_view = view;
            }
        }

        let image = cx.image();
        let config = cx.config();
        let access = cx.access();
        let facts = ClusterFacts::new(&image, config.authorizer.as_ref(), &access, now);
        let clients = clients.into_iter().map(|((id, principal), client)| SurveyedClient {
            id,
            principal,
            ..client
        });
        let mut clients: Vec<SurveyedClient> = clients.collect();
        let mut unattributed = UnattributedTroubles::default();
        for client in &mut clients {
            client.diagnose(&facts, now);
            unattributed.add(client, now);
        }
        let incomplete = Vec::from_iter(incomplete);
        for client in &mut clients {
            client.causes.extend(unattributed.causes(client));
            client.causes.extend(client.verdict(&image, &incomplete));
            // The verdict goes before the refusals that no longer hold.
            client.causes.sort_by_key(|it| Reverse((it.level, it.label == CONNECTED)));
        }
        Ok(Self { clients, unlisted, missing })
    }
}

impl SurveyedClient {
    /// Returns the causes that may still hold, worst first.
    pub(super) fn troubles(&self) -> impl Iterator<Item = &Diagnosis> {
        self.causes.iter().filter(|it| Level::Warning <= it.level)
    }

    fn diagnose(&mut self, facts: &ClusterFacts<'_>, now: i64) {
        self.refusals.sort_by_key(|(_, it)| Reverse(it.last_ms));
        let of_connections = self.connections.iter().filter_map(|(_, it)| it.throttling.clone());
        // A connection also knows the sum of its delays, so it comes last, and wins a tie.
        let throttlings = refusals::throttling(&self.refusals).into_iter().chain(of_connections);
        let throttling = throttlings
            .filter(|it| now.saturating_sub(it.last_ms) < RECENT_MS)
            .max_by_key(|it| it.last_ms);
        let own = self.own_view.causes(throttling.is_some()).into_iter().map(|it| Diagnosis {
            sentence: sentence! { (link::client(&self.id, &self.principal)) ": " (it.sentence) },
            ..it
        });
        let mut causes = facts.causes(&self.events);
        causes.extend(throttling.map(|it| facts.throttling(&self.id, &self.principal, &it)));
        causes.extend(refusals::causes(&self.refusals, &self.events, now));
        causes.extend(own);
        self.causes = causes;
    }

    /// Judges the client as a whole. The verdict is green only if no broker is among `incomplete`, whose reports are missing or partial.
    fn verdict(&self, image: &ClusterImage, incomplete: &[i32]) -> Option<Diagnosis> {
        let info = |label, sentence| Some(Diagnosis::new(Level::Info, label, sentence));
        if !incomplete.is_empty() {
            let sentence = sentence! {
                "What this client meets at " (nodes(incomplete)) " is not known, because a report is missing or incomplete."
            };
            return Some(Diagnosis::new(Level::Unknown, "Not known", sentence));
        }
        if self.causes.iter().any(|it| Level::Good < it.level) {
            return None;
        }
        let Some((_, connection)) = self.connections.first() else {
            let sentence = sentence! { "This client is not connected, and no broker refuses it." };
            return info("Not connected", sentence);
        };
        let has_written = self.connections.iter().any(|(_, it)| !it.topics.is_empty());
        // A client that has not been served may be failing to reach the advertised addresses, which no broker would see.
        if !has_written && !self.own_view.is_served() {
            let endpoints = image.brokers.values().flat_map(|it| &it.endpoints);
            let addresses = endpoints
                .filter(|it| it.name == connection.listener)
                .map(|it| it.address().to_string());
            let sentence = sentence! {
                "No broker refuses this client, but it requests only metadata. It is idle, or it cannot reach what the listener "
                (connection.listener) " advertises: " (first_and_rest(addresses.collect())) "."
            };
            return info("Only metadata", sentence);
        }
        let sentence = sentence! {
            "No broker refuses this client, apart from errors that clients recover from, and no quota throttles it. "
            [if self.own_view.is_empty() => { [Muted: "It pushes no metrics, so its own errors are not known."] }
            else { "Its own metrics show no trouble." }]
        };
        Some(Diagnosis::new(Level::Good, CONNECTED, sentence))
    }
}

impl UnattributedTroubles {
    fn add(&mut self, client: &SurveyedClient, now: i64) {
        match (client.id.is_empty(), client.principal.is_empty()) {
            (false, true) => {
                let troubles = client
                    .causes
                    .iter()
                    .filter(|it| Level::Warning <= it.level || it.is_stray)
                    .take(1);
                (self.of_ids)
                    .extend(troubles.map(|it| (client.id.clone(), it.sentence.without_advice())));
            }
            (true, false) => {
                // The oldest refusal is inserted first, so that the newest stays.
                for seen @ (_, series) in client.refusals.iter().rev() {
                    if let RefusalCode::Registry(_) = series.item.error
                        && let Some(cause) = refusals::causes(slice::from_ref(seen), &[], now).pop()
                        && Level::Warning <= cause.level
                    {
                        let key = (client.principal.clone(), series.item.client.host);
                        self.of_hosts.insert(key, cause.sentence.without_advice());
                    }
                }
            }
            _ => (),
        }
    }

    fn causes(&self, client: &SurveyedClient) -> Vec<Diagnosis> {
        if client.id.is_empty() || client.principal.is_empty() {
            return Vec::new();
        }
        let mut hosts = client.connections.iter().map(|(_, it)| it.address.ip());
        let of_host = hosts.find_map(|host| self.of_hosts.get(&(client.principal.clone(), host)));
        let sentences = self.of_ids.get(&client.id).into_iter().chain(of_host);
        let causes = sentences.map(|sentence| {
            let sentence = sentence! { (*sentence) " That may be this client." };
            Diagnosis::new(Level::Info, "May be refused", sentence)
        });
        causes.collect()
    }
}

/// Queries all metrics of the client `only`, or else the summaries of all clients.
async fn pushed(cx: &PageCx, only: Option<&ClientKey>) -> BrokerReports<TelemetryByClient> {
    let Some(key) = only else {
        return cx.query_all(&TelemetrySummaryQuery).await;
    };
    let (client_id, principal) = key.clone();
    let query = TelemetryQuery { client_id, principal };
    let BrokerReports { reports, missing } = cx.query_all(&query).await;
    let reports = reports.into_iter().map(|(node, report)| {
        let report = TelemetryByClient {
            unlisted: usize::from(report.instances.len() == INSTANCES_MAX),
            clients: vec![(key.clone(), report)],
        };
        (node, report)
    });
    BrokerReports { reports: reports.collect(), missing }
}
