//! One node: its findings, disks, charts and listeners, and its settings.

use std::collections::BTreeSet;

use cluster::ListenerEndpoint;
use maud::{Html, html};
use security::acl::Operation;

use super::{
    disk::{self, Disk},
    findings, scrub,
    survey::{NodeSurvey, QuorumView, SurveyedBroker},
};
use crate::{
    context::PageCx,
    pages::{
        access, events,
        settings::{self, SettingsOwner},
        words::{counted, or_dash},
    },
    reports::{
        connections::ConnectionsQuery,
        history::{
            BYTES_IN, BYTES_OUT, CONNECTIONS, CPU, MEMORY, MetricLine, PRODUCE_P99, RECORDS_IN,
            REQUESTS, SIZE,
        },
        last_state::LastState,
        status::NodeStatus,
        topics::DiskUsageQuery,
    },
    ui::{self, ChartUnit, Level, Page, PageError, PageResult, Section, Table, fmt, not_found},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let id = node_id(&cx, Operation::DESCRIBE)?;
    let usage = async {
        let registered = cx.image().brokers.get(&id).cloned()?;
        if registered.fenced && id != cx.config().node_id {
            return None;
        }
        let topics = DiskUsageQuery { topic: None };
        let clients = ConnectionsQuery { topic: None, client: None };
        Some(tokio::join!(cx.query(id, &topics), cx.query(id, &clients)))
    };
    let (survey, usage) = tokio::join!(NodeSurvey::take(&cx), usage);
    if !survey.node_ids().contains(&id) {
        return Err(unregistered(id));
    }

    let broker = survey.brokers.get(&id);
    let voter = survey.voter(id);
    let subtitle = html! {
        @if let Some(broker) = broker {
            @let share = survey.health.by_node.get(&id);
            (super::state(&survey, id, broker)) " Leads " (counted(share.map_or(0, |it| it.leaders), "partition", "partitions"))
            ", and has " (counted(share.map_or(0, |it| it.replicas), "replica", "replicas")) ". "
        }
        @if let (Some(voter), QuorumView::Led { leader, .. }) = (voter, &survey.quorum) {
            "In the quorum: " (super::voter_state(voter, *leader))
        }
    };
    let mut filling = None;
    let mut missing = Vec::new();
    match usage {
        Some((Ok(topics), clients)) => {
            missing.extend(clients.as_ref().err().map(|refusal| (id, refusal.clone())));
            let connections = clients.map(|it| it.connections).unwrap_or_default();
            let mut findings = Vec::from_iter(broker.and_then(|it| disk::other_files(id, it)));
            findings.extend(disk::fastest(&topics, &connections));
            let table = disk::topics(&cx, &topics, &connections);
            for it in &topics {
                let explain = |obstacle| disk::explain(&cx, id, &it.name, it.size_bytes, obstacle);
                findings.extend(it.obstacles.iter().filter_map(explain).map(|it| it.finding));
            }
            filling = Some(html! { (ui::findings(findings)) (table) });
        }
        // A silent node is not listed as missing, because a finding reports it already.
        Some((Err(refusal), _)) if broker.is_some_and(|it| it.silence.is_none()) => {
            missing.push((id, refusal))
        }
        _ => (),
    }
    let status = broker.and_then(|it| it.status.as_ref());
    let body = html! {
        (ui::findings(findings::of_node(&survey, id)))
        @if let Some(broker) = broker.filter(|_| status.is_some()) {
            (ui::card("Disks", disk::table(&cx, Disk::all(id, broker).collect())))
            @if let Some(filling) = filling { (ui::card("What fills the disks", filling)) }
            @if !broker.scrubs.is_empty() { (scrub::card(&broker.scrubs)) }
            @if !broker.is_kafka() { (charts(broker)) }
        } @else if let Some((broker, state)) = broker.and_then(|it| Some((it, it.last_state.as_ref()?))) {
            (ui::card("Last state", last_state(&cx, state)))
            (charts(broker))
        }
        @if broker.is_some() {
            (ui::card("Listeners", listeners(&cx, id, status)))
        } @else {
            p.muted { "This node is only a controller. It has no partitions, and the console has no metrics of it." }
        }
    };
    Ok(frame(&cx, id).subtitle(subtitle).missing(&missing).live().body(body))
}

pub(super) async fn settings(cx: PageCx) -> PageResult<Page> {
    let id = node_id(&cx, Operation::DESCRIBE_CONFIGS)?;
    if !cx.image().brokers.contains_key(&id) {
        return Err(unregistered(id));
    }
    let name = id.to_string();
    let (mut own, mut loggers) = tokio::try_join!(
        settings::describe(&cx, id, SettingsOwner::Broker, &name),
        settings::describe(&cx, id, SettingsOwner::Loggers, &name)
    )?;
    let shows_defaults = !cx.params.get("defaults").is_empty();
    own.retain(|it| shows_defaults || !settings::is_default(it));
    // The root logger comes first, and then the loggers that differ from it.
    let root = loggers.iter().find(|it| it.name.as_str() == "root");
    let root = root.and_then(|it| it.value.clone());
    loggers.sort_by_key(|it| (it.name.as_str() != "root", it.value == root));

    let toggle = if shows_defaults {
        html! { a href=(ui::url("/node/settings", &[("id", &name)])) { "Hide the defaults" } }
    } else {
        html! { a href=(ui::url("/node/settings", &[("id", &name), ("defaults", "1")])) { "Show the defaults too" } }
    };
    let body = html! {
        (ui::card("Settings", settings::table(&cx, SettingsOwner::Broker, &name, own)))
        (ui::card("Log levels", settings::table(&cx, SettingsOwner::Loggers, &name, loggers)))
    };
    let set =
        ui::action(&cx, "Change a setting", "set-config", &[("type", "brokers"), ("name", &name)]);
    Ok(frame(&cx, id).subtitle(toggle).actions(set).body(body))
}

/// Returns the node that the URL names, if the user has this permission on the cluster.
fn node_id(cx: &PageCx, operation: Operation) -> PageResult<i32> {
    access::require(cx, operation)?;
    Ok(cx.params.number("id")?.unwrap_or(cx.config().node_id))
}

fn unregistered(id: i32) -> PageError {
    not_found(format!("Node {id} is not a registered broker."))
}

fn frame(cx: &PageCx, id: i32) -> Page {
    let page = Page::new(cx, Section::Nodes, format!("Node {id}"));
    let tabs = [("Overview", "/node"), ("Settings", "/node/settings")];
    let tabs = tabs.map(|(label, path)| (label, ui::url(path, &[("id", &id.to_string())])));
    if cx.image().brokers.contains_key(&id) { page.tabs(&tabs) } else { page }
}

fn last_state(cx: &PageCx, state: &LastState) -> Html {
    let directories = Table::new(cx, "disks", state.directories.iter().collect())
        .column("Directory", |it| html! { span.mono { (it.path) } })
        .number("Free", |it| match it.space {
            Some(space) => {
                html! { (fmt::bytes(space.usable_bytes)) " of " (fmt::bytes(space.total_bytes)) }
            }
            None => ui::badge(Level::Critical, "failed"),
        });
    let seen = state.events.iter().map(|it| (state.node, it.clone()));
    html! {
        p.muted { "The node has left this with other brokers at " (fmt::time(state.at_ms)) "." }
        (directories.render())
        (events::table(cx, "events", seen.collect(), html! { p.muted { "It had no events." } }))
    }
}

fn charts(broker: &SurveyedBroker) -> Html {
    let none = MetricLine::default();
    let line = |metric: &str| broker.lines.get(metric).unwrap_or(&none);
    ui::grid(html! {
        (ui::chart("Traffic", ChartUnit::ByteRate, &[("In", line(BYTES_IN)), ("Out", line(BYTES_OUT))]))
        (ui::chart("Records and requests", ChartUnit::Rate, &[("Records in", line(RECORDS_IN)), ("Requests", line(REQUESTS))]))
        (ui::chart("Produce latency", ChartUnit::Millis, &[("p99", line(PRODUCE_P99))]))
        (ui::chart("Size", ChartUnit::Bytes, &[("Logs", line(SIZE))]))
        (ui::chart("CPU", ChartUnit::Count, &[("% of a core", line(CPU))]))
        (ui::chart("Memory", ChartUnit::Bytes, &[("Resident", line(MEMORY))]))
        (ui::chart("Connections", ChartUnit::Count, &[("Open", line(CONNECTIONS))]))
    })
}

fn listeners(cx: &PageCx, id: i32, status: Option<&NodeStatus>) -> Html {
    const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
    let endpoints: Vec<ListenerEndpoint> =
        cx.image().brokers.get(&id).map(|it| it.endpoints.clone()).unwrap_or_default();
    let certificates = status.map_or(&[][..], |it| &it.certificates[..]);
    // Listeners with a certificate are added, because a controller's listener is not among the advertised ones.
    let mut names: BTreeSet<&str> = endpoints.iter().map(|it| &*it.name).collect();
    names.extend(certificates.iter().map(|(name, _)| &**name));
    let endpoint = |name: &str| endpoints.iter().find(|it| it.name == name);
    let expiry = |name: &str| certificates.iter().find(|(other, _)| other == name);
    Table::new(cx, "listeners", Vec::from_iter(names))
        .column("Listener", |name| name.to_string())
        .column("Advertised address", |name| {
            or_dash(endpoint(name).map(|it| html! { span.mono { (it.address()) } }))
        })
        .column("Protocol", |name| {
            let code = endpoint(name).and_then(|it| usize::try_from(it.security_protocol).ok());
            or_dash(code.and_then(|code| PROTOCOLS.get(code).copied()))
        })
        .column("Certificate expires", |name| or_dash(expiry(name).map(|(_, end)| fmt::time(*end))))
        .render()
}
