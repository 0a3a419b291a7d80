//! The balancer's status as text and as JSON.

use balancer::{
    ReplicaMove,
    status::{BalancerStatus, BrokerLoad, BrokerStatus, format_size},
};
use serde_json::{Value, json};

use crate::{
    ToolConsole, ToolResult, joined,
    table::{growing, or_dash},
};

pub(super) fn describe(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    console.document(&status_json(status));
    for (name, value) in &status.settings {
        console.line(&format!("{name}={value}"))?;
    }
    brokers(status, console)?;
    console.line("")?;
    if status.is_balancing {
        console.line("A balancing is in progress.")?;
    }
    for (topic, factor) in &status.factors {
        console.line(&format!("Topic {topic} is getting the replication factor {factor}."))?;
    }
    match status.remaining_count() {
        0 => console.line("No move is in progress or planned.")?,
        _ => console.line(&format!("Left: {}.", remaining(status)))?,
    }
    moves(status, console)?;
    obstacles(status, console)
}

pub(super) fn plan(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    match status.remaining_count() {
        0 => console.line("A balancing would move nothing.")?,
        _ => console.line(&format!("A balancing would make {}.", remaining(status)))?,
    }
    moves(status, console)?;
    brokers(status, console)?;
    obstacles(status, console)
}

/// Describes the remaining work, as in `3 move(s), with 1.5 GiB to copy`.
pub(crate) fn remaining(status: &BalancerStatus) -> String {
    format!(
        "{} move(s), with {} to copy",
        status.remaining_count(),
        format_size(status.remaining_bytes)
    )
}

/// Prints a row for each broker. A value that the moves change is shown as `now -> afterwards`.
pub(super) fn brokers(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    let row = |it: &BrokerStatus| {
        let change = |cell: &dyn Fn(&BrokerLoad) -> String| match (cell(&it.now), cell(&it.after)) {
            (now, after) if now == after => now,
            (now, after) => format!("{now} -> {after}"),
        };
        vec![
            it.id.to_string(),
            or_dash(it.rack.as_ref()),
            format!("{}{}", it.state, if it.is_decommissioned { ",decommissioned" } else { "" }),
            change(&|load| load.replicas.to_string()),
            change(&|load| load.leaders.to_string()),
            change(&|load| format_size(load.size_bytes)),
            change(&|load| {
                or_dash(it.disk_share(load).map(|share| format!("{:.0}%", 100.0 * share)))
            }),
            change(&|load| format_size(load.write_rate) + "/s"),
        ]
    };
    let columns = ["BROKER", "RACK", "STATE", "REPLICAS", "LEADERS", "SIZE", "DISK", "WRITES"];
    table(&columns, &Vec::from_iter(status.brokers.iter().map(row)), console)
}

pub(super) fn obstacles(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    status.obstacles.iter().try_for_each(|it| console.paragraph(it))
}

fn moves(status: &BalancerStatus, console: &mut ToolConsole) -> ToolResult {
    let row = |it: &ReplicaMove, state: String| {
        let partition = format!("{}-{}", it.topic, it.index);
        let copied = or_dash(it.added().map(|_| format_size(it.size_bytes)));
        vec![
            partition,
            joined(&it.before, ","),
            joined(&it.after, ","),
            it.reason.to_string(),
            copied,
            state,
        ]
    };
    let moving = status
        .moving
        .iter()
        .map(|it| row(&it.started, format!("{} copied", format_size(it.copied_bytes))));
    let rows: Vec<_> =
        moving.chain(status.planned.iter().map(|it| row(it, "planned".to_owned()))).collect();
    if !rows.is_empty() {
        table(&["PARTITION", "FROM", "TO", "REASON", "SIZE", "STATE"], &rows, console)?;
    }
    match status.planned_count.saturating_sub(status.planned.len()) {
        0 => Ok(()),
        more => console.line(&format!("And {more} more.")),
    }
}

/// Returns the output of `--json`. It differs from the form in which brokers send the status, on which scripts must not depend.
fn status_json(status: &BalancerStatus) -> Value {
    let broker = |it: &BrokerStatus| {
        let load = |load: &BrokerLoad| {
            json!({
                "replica_count": load.replicas,
                "leader_count": load.leaders,
                "size_bytes": load.size_bytes,
                "disk_share": it.disk_share(load),
                "write_bytes_per_second": load.write_rate,
            })
        };
        json!({
            "id": it.id,
            "rack": it.rack,
            "state": it.state,
            "is_decommissioned": it.is_decommissioned,
            "now": load(&it.now),
            "after": load(&it.after),
        })
    };
    let a_move = |it: &ReplicaMove, copied_bytes: Option<u64>| {
        json!({
            "topic": it.topic,
            "partition": it.index,
            "from": it.before,
            "to": it.after,
            "reason": it.reason,
            "size_bytes": it.size_bytes,
            "copied_bytes": copied_bytes,
        })
    };
    json!({
        "settings": Value::from_iter(status.settings.clone()),
        "is_balancing": status.is_balancing,
        "replication_factors": Value::from_iter(status.factors.clone()),
        "brokers": Value::from_iter(status.brokers.iter().map(broker)),
        "moving": Value::from_iter(status.moving.iter().map(|it| a_move(&it.started, Some(it.copied_bytes)))),
        "planned": Value::from_iter(status.planned.iter().map(|it| a_move(it, None))),
        "planned_count": status.planned_count,
        "remaining_bytes": status.remaining_bytes,
        "obstacles": status.obstacles,
    })
}

fn table(headings: &[&'static str], rows: &[Vec<String>], console: &mut ToolConsole) -> ToolResult {
    let columns: Vec<_> = headings.iter().map(|it| growing(it, it.len())).collect();
    // Two blanks separate the columns, because cells contain blanks too.
    let padded = |row: &Vec<String>| Vec::from_iter(row.iter().map(|cell| format!("{cell} ")));
    console.table_paragraph(&columns, &Vec::from_iter(rows.iter().map(padded)))
}
