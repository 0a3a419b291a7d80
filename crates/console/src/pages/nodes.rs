//! The list of nodes with the quorum and the reassignments, and the routes of a node's pages.

pub(super) mod balance;
pub(super) mod coverage;
pub(super) mod differences;
pub(super) mod disk;
pub(super) mod findings;
pub(super) mod survey;

mod node;
mod scrub;

use axum::{Router, routing::get};
use maud::{Html, html};

use self::survey::{NodeSurvey, QuorumView, SurveyedBroker, Voter};
use super::words::{count, nodes, or_dash, rate_key};
use crate::{
    context::PageCx,
    reports::history::{BYTES_IN, BYTES_OUT, CPU},
    ui::{self, Level, Page, PageResult, Section, Table, fmt, link},
};

pub(super) fn routes() -> Router {
    Router::new()
        .route("/nodes", get(list))
        .route("/nodes/balance", get(balance::page))
        .route("/node", get(node::page))
        .route("/node/settings", get(node::settings))
}

async fn list(cx: PageCx) -> PageResult<Page> {
    let survey = NodeSurvey::take(&cx).await;
    let of_nodes = survey.node_ids().into_iter().flat_map(|id| findings::of_node(&survey, id));
    let body = html! {
        (ui::findings(of_nodes.collect()))
        (ui::card("Brokers", brokers(&cx, &survey)))
        @if !matches!(survey.quorum, QuorumView::Forbidden) {
            (ui::card("Controller quorum", quorum(&cx, &survey.quorum)))
            (ui::card("Reassignments", reassignments(&cx)))
        }
    };
    let balance = html! { @if !matches!(survey.quorum, QuorumView::Forbidden) { a.button href="/nodes/balance" { "Balance" } } };
    let page = Page::new(&cx, Section::Nodes, "Nodes").actions(balance);
    Ok(page.missing(&survey.missing()).live().body(body))
}

fn brokers(cx: &PageCx, survey: &NodeSurvey) -> Html {
    let image = cx.image();
    let rack = |id: i32| image.brokers.get(&id).and_then(|it| it.rack.clone());
    let share =
        |id: i32| survey.health.by_node.get(&id).map_or((0, 0), |it| (it.leaders, it.replicas));
    let log_bytes = |broker: &SurveyedBroker| {
        let directories = broker.status.as_ref()?.directories.iter();
        Some(directories.map(|it| it.log_bytes).sum::<u64>())
    };
    let rows: Vec<(i32, &SurveyedBroker)> =
        survey.brokers.iter().map(|(id, it)| (*id, it)).collect();
    let mut table = Table::new(cx, "", rows)
        .column("Node", |(id, _)| link::node(*id))
        .sorted_by(|(id, _)| *id)
        .column("State", |(id, it)| state(survey, *id, it))
        .column("Address", |(id, _)| {
            or_dash(cx.address_of(*id).map(|it| html! { span.mono { (it) } }))
        });
    if image.brokers.values().any(|it| it.rack.is_some()) {
        table = table.column("Rack", |(id, _)| or_dash(rack(*id))).sorted_by(|(id, _)| rack(*id));
    }
    table
        .column("Version", |(_, it)| or_dash(it.status.as_ref().map(|it| &it.version)))
        .number("Leaders", |(id, _)| count(share(*id).0))
        .sorted_by(|(id, _)| share(*id).0)
        .number("Replicas", |(id, _)| count(share(*id).1))
        .sorted_by(|(id, _)| share(*id).1)
        .number("Logs", |(_, it)| or_dash(log_bytes(it).map(fmt::bytes)))
        .sorted_by(|(_, it)| log_bytes(it))
        .number("In", |(_, it)| or_dash(it.last(BYTES_IN).map(fmt::byte_rate)))
        .sorted_by(|(_, it)| it.last(BYTES_IN).map(rate_key))
        .number("Out", |(_, it)| or_dash(it.last(BYTES_OUT).map(fmt::byte_rate)))
        .sorted_by(|(_, it)| it.last(BYTES_OUT).map(rate_key))
        .number("CPU", |(_, it)| or_dash(it.last(CPU).map(|cpu| format!("{cpu:.0} %"))))
        .sorted_by(|(_, it)| it.last(CPU).map(rate_key))
        .render()
}

fn state(survey: &NodeSurvey, id: i32, broker: &SurveyedBroker) -> Html {
    let levels = findings::of_node(survey, id).into_iter().map(|it| it.level);
    match broker {
        SurveyedBroker { is_fenced: true, .. } => ui::badge(Level::Critical, "fenced"),
        SurveyedBroker { silence: Some(_), .. } => ui::badge(Level::Critical, "no response"),
        SurveyedBroker { is_stopping: true, .. } => ui::badge(Level::Info, "shutting down"),
        _ => match levels.max() {
            Some(level @ (Level::Warning | Level::Critical)) => {
                ui::badge(level, "running, in trouble")
            }
            Some(Level::Unknown) => ui::badge(Level::Unknown, "running, not checked"),
            _ => ui::badge(Level::Good, "running"),
        },
    }
}

fn quorum(cx: &PageCx, quorum: &QuorumView) -> Html {
    let QuorumView::Led { leader, epoch, high_watermark, voters } = quorum else {
        return ui::findings(Vec::from_iter(findings::of_quorum(quorum)));
    };
    let table = Table::new(cx, "voters", voters.clone())
        .column("Voter", |it| link::node(it.id))
        .column("State", |it| voter_state(it, *leader))
        .number("Records behind", |it| or_dash(it.lag.map(fmt::count)))
        .number("Last response", |it| or_dash(it.heard_at.map(fmt::time)));
    html! {
        (ui::findings(Vec::from_iter(findings::of_quorum(quorum))))
        (table.render())
        p.muted { "Epoch " (epoch) ". The metadata log is committed up to offset " (fmt::count(*high_watermark)) "." }
    }
}

fn voter_state(voter: &Voter, leader: i32) -> Html {
    match voter {
        _ if voter.id == leader => ui::badge(Level::Good, "active controller"),
        Voter { is_silent: true, .. } => ui::badge(Level::Critical, "away"),
        Voter { is_behind: true, .. } => ui::badge(Level::Warning, "behind"),
        _ => ui::badge(Level::Info, "follower"),
    }
}

fn reassignments(cx: &PageCx) -> Html {
    let image = cx.image();
    let access = cx.access();
    let mut rows = Vec::new();
    for topic in image.topics() {
        let moving = topic.partitions.iter().filter(|(_, it)| it.is_reassigning());
        let visible = moving.filter(|_| access.sees_topic(&topic.name));
        rows.extend(visible.map(|(index, info)| (&*topic.name, *index, &**info)));
    }
    rows.sort_by_key(|(topic, index, _)| (*topic, *index));
    Table::new(cx, "moves", rows)
        .search(|(topic, ..)| topic)
        .column("Partition", |(topic, index, _)| link::partition(topic, *index))
        .column("Adding", |(.., it)| nodes(&it.adding_replicas))
        .column("Removing", |(.., it)| nodes(&it.removing_replicas))
        .column("ISR", |(.., it)| nodes(&it.isr))
        .number("", |(topic, index, _)| {
            let params = [("topic", *topic), ("partition", &index.to_string())];
            ui::action(cx, "Cancel", "cancel-reassignment", &params)
        })
        .empty(html! { p.muted { "No partition is being reassigned." } })
        .render()
}
