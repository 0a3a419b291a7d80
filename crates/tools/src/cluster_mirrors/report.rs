//! The output of `sordini cluster-mirrors` about mirrors and their partitions.

use std::collections::BTreeSet;

use chrono::{DateTime, SecondsFormat};
use client::mirrors::{
    MirrorDescription, MirrorSummary, PartitionDescription, PartitionMark, PartitionState,
};
use network::clock;
use serde_json::{Value, json};

use crate::{
    ToolConsole, ToolResult,
    table::{self, Table, TableCell, cells, fixed, growing},
};

pub(super) fn list(mirrors: &[MirrorSummary], console: &mut ToolConsole) -> ToolResult {
    let columns = [
        growing("MIRROR", 6),
        growing("SOURCE", 6).keyed("bootstrap_servers"),
        growing("MIRRORING-TOPICS", 16).keyed("mirroring_topic_count"),
        growing("STOPPED-TOPICS", 14).keyed("stopped_topic_count"),
        growing("STATE", 9),
        fixed("AGE", 0).keyed("age_ms"),
        table::json_only("obstacle"),
    ];
    let row = |it: &MirrorSummary| {
        let (name, servers) = (&*it.name, &*it.bootstrap_servers);
        let seconds = it.age_ms.map(|ms| crate::units::format_ms(ms.unsigned_abs() / 1000 * 1000));
        Vec::from(cells![
            name,
            servers,
            it.mirroring_topic_count,
            it.stopped_topic_count,
            it.health().name(),
            TableCell::new(table::or_dash(seconds), it.age_ms),
            it.obstacle.as_deref(),
        ])
    };
    console.table(&columns, &Vec::from_iter(mirrors.iter().map(row)))
}

pub(super) fn describe(mirror: &MirrorDescription, console: &mut ToolConsole) -> ToolResult {
    console.line(&format!("Mirror:         {}", mirror.name))?;
    console.line(&format!("Source:         {}", mirror.bootstrap_servers))?;
    for pattern in &mirror.patterns {
        let except = pattern.exclude.as_ref().map(|it| format!(" except {it}"));
        let label = if pattern.is_start { "Started:" } else { "Stopped:" };
        console.line(&format!("{label:16}{}{}", pattern.topics, except.unwrap_or_default()))?;
    }
    console.line(&format!("Recovery point: {}", recovery_point(mirror, clock::now())))?;
    if let Some(obstacle) = &mirror.obstacle {
        console.line(&format!("Held back by:   {obstacle}"))?;
    }
    print_details(mirror, console)
}

pub(super) fn stop(mirror: &MirrorDescription, console: &mut ToolConsole) -> ToolResult {
    console.line(&format!("Recovery point: {}", recovery_point(mirror, clock::now())))?;
    print_details(mirror, console)
}

pub(super) fn json(mirror: &MirrorDescription) -> Value {
    let (columns, rows) = partitions(mirror);
    json!({
        "mirror": mirror.name,
        "bootstrap_servers": mirror.bootstrap_servers,
        "patterns": mirror.patterns,
        "recovery_point_ms": mirror.recovery_point_ms,
        "held_back_by": mirror.obstacle,
        "warnings": mirror.warnings,
        "partitions": table::objects(&columns, &rows),
    })
}

/// Prints the warnings, and then the table of the partitions.
fn print_details(mirror: &MirrorDescription, console: &mut ToolConsole) -> ToolResult {
    super::warn(&mirror.warnings, console)?;
    if mirror.partitions.is_empty() {
        return Ok(());
    }
    let (columns, rows) = partitions(mirror);
    console.line("")?;
    table::lines(&columns, &rows).iter().try_for_each(|line| console.line(line))?;
    let marks = BTreeSet::from_iter(mirror.partitions.iter().filter_map(|it| it.mark));
    marks.iter().try_for_each(|it| console.paragraph(it.meaning()))
}

fn partitions(mirror: &MirrorDescription) -> Table {
    let is_mirroring = 0 < mirror.count(PartitionState::Mirroring);
    let columns = vec![
        growing("TOPIC", 5),
        growing("PARTITION", 9),
        growing("STATE", 5),
        growing("SOURCE-END-OFFSET", 17).only_if(is_mirroring),
        growing("END-OFFSET", 10),
        growing("LAG", 3).only_if(is_mirroring),
        growing("MISSED", 6).keyed("missed_offsets").only_if(is_mirroring),
        growing("MARK", 4),
        fixed("ERROR", 0),
    ];
    let row = |it: &PartitionDescription| -> Vec<TableCell> {
        Vec::from(cells![
            &*it.topic,
            it.index,
            it.state.name(),
            it.source_end_offset,
            it.end_offset,
            it.lag,
            it.missed_offsets,
            it.mark.map(PartitionMark::name),
            it.error.as_deref(),
        ])
    };
    (columns, mirror.partitions.iter().map(row).collect())
}

fn recovery_point(mirror: &MirrorDescription, now: i64) -> String {
    let Some(time) = mirror.recovery_point_ms.and_then(DateTime::from_timestamp_millis) else {
        return "-".to_owned();
    };
    let age_s = now.saturating_sub(time.timestamp_millis()).max(0) / 1000;
    format!("{} ({age_s} s ago)", time.to_rfc3339_opts(SecondsFormat::Secs, true))
}
