//! Starting and cancelling a balancing.

use balancer::{
    ReplicaMove,
    status::{BalancerCall, BrokerStatus},
};
use maud::{ToHtml, html};

use super::{
    ChangeKind,
    command::ToolCommand,
    plan::{BackLink, ChangePlan, table},
};
use crate::{
    context::PageCx,
    pages::{
        nodes::balance::{call, change, remaining},
        words::{count, finding, nodes, or_dash},
    },
    ui::{Level, PageResult, Section, fmt, link},
};

/// The most moves that a preview lists.
const MOVES_MAX: usize = 100;

pub(super) const EXECUTE: ChangeKind = ChangeKind {
    name: "balance",
    title: "Balance the cluster",
    section: Section::Nodes,
    fields: &[],
    plan: |cx, _| Box::pin(execute(cx)),
};

pub(super) const CANCEL: ChangeKind = ChangeKind {
    name: "cancel-balancing",
    title: "Cancel the balancing",
    section: Section::Nodes,
    fields: &[],
    plan: |cx, _| Box::pin(cancel(cx)),
};

async fn execute(cx: PageCx) -> PageResult<ChangePlan> {
    let status = call(&cx, &BalancerCall::Plan { moves_max: MOVES_MAX }).await?;
    let effect = match status.remaining_count() {
        0 => sentence! { "A balancing would move nothing." },
        _ => {
            sentence! { "The balancer makes " (remaining(&status)) ". It plans anew as the load changes, so the moves can differ from these." }
        }
    };
    let broker = |it: &BrokerStatus| {
        [
            link::node(it.id).to_html(),
            change(it, |load| count(load.replicas)),
            change(it, |load| count(load.leaders)),
            change(it, |load| fmt::bytes(load.size_bytes)),
            change(it, |load| fmt::byte_rate(load.write_rate as f64)),
        ]
    };
    let planned = |it: &ReplicaMove| {
        let size = or_dash(it.added().map(|_| fmt::bytes(it.size_bytes)));
        [
            link::partition(&it.topic, it.index).to_html(),
            nodes(&it.before).to_html(),
            nodes(&it.after).to_html(),
            html! { (it.reason) },
            size,
        ]
    };
    let details = html! {
        (table(["Node", "Replicas", "Leaders", "Logs", "Writes"], status.brokers.iter().map(broker)))
        @if !status.planned.is_empty() { (table(["Partition", "From", "To", "Reason", "Size"], status.planned.iter().map(planned))) }
    };
    let command = ToolCommand::new(&cx, "balance").words("--execute");
    let plan = ChangePlan::new(&cx, command, back(), |mut client, _| async move {
        let status = client.call_balancer(&BalancerCall::Execute).await?;
        Ok(format!("The balancing has started: {}.", remaining(&status)))
    });
    let obstacles = status.obstacles.iter().map(|it| finding(Level::Warning, sentence! { (it) }));
    Ok(plan
        .effect(effect)
        .findings(obstacles)
        .details("The load afterwards, and the first moves", details))
}

async fn cancel(cx: PageCx) -> PageResult<ChangePlan> {
    let status = call(&cx, &BalancerCall::Describe).await?;
    let effect = sentence! {
        "The balancing and all changes of replication factors end. Moves in progress are cancelled, and those that have ended stay. "
        "A decommission goes on."
    };
    let warning = sentence! { "The mode is " [Code: (status.mode())] ", so the balancer may start other moves." };
    let command = ToolCommand::new(&cx, "balance").words("--cancel");
    let plan = ChangePlan::new(&cx, command, back(), |mut client, _| async move {
        client.call_balancer(&BalancerCall::Cancel).await?;
        Ok("Cancelled the moves in progress.".to_owned())
    });
    Ok(plan.effect(effect).warning_if(status.mode() != "off", warning))
}

fn back() -> BackLink {
    BackLink::to("the balance", "/nodes/balance", &[])
}
