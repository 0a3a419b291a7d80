//! `/nodes/balance`: each broker's load, the balancer's moves with their progress, and what blocks them.

use balancer::{
    ReplicaMove,
    status::{BalancerCall, BalancerStatus, BrokerLoad, BrokerState, BrokerStatus},
};
use maud::{Html, html};

use crate::{
    context::PageCx,
    pages::words::{count, counted, finding, nodes, or_dash},
    ui::{self, Level, Page, PageResult, Section, Table, fmt, link},
};

pub(in crate::pages) async fn call(cx: &PageCx, call: &BalancerCall) -> PageResult<BalancerStatus> {
    Ok(cx.slow_client().call_balancer(call).await?)
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let status = call(&cx, &BalancerCall::Describe).await?;
    let settings: Vec<_> =
        status.settings.iter().map(|(name, value)| (&**name, html! { code { (value) } })).collect();
    let body = html! {
        (ui::findings(findings(&status)))
        (ui::card("Load", brokers(&cx, &status)))
        @if 0 < status.remaining_count() { (ui::card("Moves", moves(&cx, &status))) }
        (ui::card("Settings", ui::facts(&settings)))
    };
    let actions = html! {
        (ui::action(&cx, "Plan a balancing", "balance", &[]))
        @if status.is_balancing || !status.factors.is_empty() { (ui::action(&cx, "Cancel", "cancel-balancing", &[])) }
    };
    let subtitle = html! { "An arrow leads to the load after all moves." };
    Ok(Page::new(&cx, Section::Nodes, "Balance")
        .subtitle(subtitle)
        .actions(actions)
        .live()
        .body(body))
}

/// Describes the remaining work, as in `3 moves, with 1.5 GiB to copy`.
pub(in crate::pages) fn remaining(status: &BalancerStatus) -> String {
    format!(
        "{}, with {} to copy",
        counted(status.remaining_count(), "move", "moves"),
        fmt::bytes(status.remaining_bytes)
    )
}

/// Renders a value of a broker's load, and the value after the moves if that differs.
pub(in crate::pages) fn change(
    broker: &BrokerStatus,
    cell: impl Fn(&BrokerLoad) -> String,
) -> Html {
    let now = cell(&broker.now);
    let after = cell(&broker.after);
    html! { (now) @if now != after { " → " (after) } }
}

fn findings(status: &BalancerStatus) -> Vec<ui::Finding> {
    let mode = sentence! { " The mode is " [Code: (status.mode())] "." };
    let summary = match status.remaining_count() {
        0 => sentence! { "No move is in progress or planned." (mode) },
        _ => sentence! { "Left: " (remaining(status)) "." (mode) },
    };
    let factors = status.factors.iter().take(10).map(|(topic, factor)| sentence! { (link::topic(topic)) " is getting the replication factor " (factor) "." });
    let notes = [summary].into_iter().chain(factors).map(|it| finding(Level::Info, it));
    let obstacles = status.obstacles.iter().map(|it| finding(Level::Warning, sentence! { (it) }));
    notes.chain(obstacles).collect()
}

fn brokers(cx: &PageCx, status: &BalancerStatus) -> Html {
    let state = |it: &&BrokerStatus| {
        let level = match it.state {
            BrokerState::Active => Level::Good,
            BrokerState::Cordoned | BrokerState::Unsupported => Level::Info,
            BrokerState::Unreported => Level::Warning,
            BrokerState::Offline | BrokerState::Dead => Level::Critical,
        };
        html! { (ui::badge(level, it.state)) @if it.is_decommissioned { " " (ui::badge(Level::Info, "decommissioned")) } }
    };
    let disk = |it: &&BrokerStatus| {
        let percent = |load: &BrokerLoad| {
            it.disk_share(load).map(|share| format!("{:.0} %", 100.0 * share)).unwrap_or_default()
        };
        or_dash(
            it.disk_share(&it.now)
                .map(|share| html! { (ui::meter(share)) " " (change(it, percent)) }),
        )
    };
    Table::new(cx, "", status.brokers.iter().collect())
        .column("Node", |it| link::node(it.id))
        .column("Rack", |it| or_dash(it.rack.as_ref()))
        .column("State", state)
        .number("Replicas", |it| change(it, |load| count(load.replicas)))
        .number("Leaders", |it| change(it, |load| count(load.leaders)))
        .number("Logs", |it| change(it, |load| fmt::bytes(load.size_bytes)))
        .sorted_by(|it| it.now.size_bytes)
        .column("Disk", disk)
        .number("Writes", |it| change(it, |load| fmt::byte_rate(load.write_rate as f64)))
        .sorted_by(|it| it.now.write_rate)
        .render()
}

fn moves(cx: &PageCx, status: &BalancerStatus) -> Html {
    let moving = status.moving.iter().map(|it| (&it.started, Some(it.copied_bytes)));
    let rows: Vec<(&ReplicaMove, Option<u64>)> =
        moving.chain(status.planned.iter().map(|it| (it, None))).collect();
    let progress = |(it, copied): &(&ReplicaMove, Option<u64>)| match copied {
        Some(copied) => {
            html! { (ui::meter(*copied as f64 / it.size_bytes as f64)) " " (fmt::bytes(*copied)) }
        }
        None => html! { span.muted { "planned" } },
    };
    let table = Table::new(cx, "moves", rows)
        .column("Partition", |(it, _)| link::partition(&it.topic, it.index))
        .column("From", |(it, _)| nodes(&it.before))
        .column("To", |(it, _)| nodes(&it.after))
        .column("Reason", |(it, _)| it.reason.to_string())
        .number("Size", |(it, _)| or_dash(it.added().map(|_| fmt::bytes(it.size_bytes))))
        .column("Copied", progress);
    let hidden_count = status.planned_count.saturating_sub(status.planned.len());
    html! {
        (table.render())
        @if 0 < hidden_count { p.muted { "And " (counted(hidden_count, "more move", "more moves")) "." } }
    }
}
