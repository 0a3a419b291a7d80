//! A topic's partitions: their replicas, offsets and sizes.

use std::cmp::Reverse;

use cluster::PartitionInfo;
use maud::{Html, html};

use super::{
    frame,
    health::{self, PartitionHealth},
    leaders_logs,
};
use crate::{
    context::PageCx,
    pages::words::{nodes, or_dash},
    reports::topics::{LeaderLog, TopicLogsQuery},
    ui::{self, Level, Page, PageResult, Table, fmt, link},
};

struct PartitionRow<'a> {
    index: i32,
    info: &'a PartitionInfo,
    state: PartitionHealth,
    log: Option<&'a LeaderLog>,
}

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let (page, topic) = frame(&cx)?;
    let name = &*topic.name;
    let logs = cx.query_all(&TopicLogsQuery { topic: name.to_owned() }).await;
    let image = cx.image();
    let config = cx.config();
    let led = leaders_logs(&topic, &logs);
    let rows = health::states(&image, &config, &topic).map(|(index, info, state)| PartitionRow {
        index,
        info,
        state,
        log: led.get(&index).copied(),
    });
    let table = Table::new(&cx, "", rows.collect::<Vec<_>>())
        .column("Partition", |row| {
            let index = row.index.to_string();
            let records = ui::url("/topic/records", &[("name", name), ("partition", &index)]);
            html! { a href=(records) { (index) } }
        })
        .sorted_by(|row| row.index)
        .column("Health", |row| {
            html! {
                @if row.state == PartitionHealth::Healthy && row.log.is_none() { (ui::badge(Level::Unknown, "not known")) } @else { (row.state.badge()) }
                @if row.info.is_reassigning() { " " (ui::badge(Level::Info, "reassigning")) }
            }
        })
        .sorted_by(|row| Reverse(row.state))
        .column("Leader", |row| {
            or_dash(row.info.has_leader().then(|| link::node(row.info.leader)))
        })
        .sorted_by(|row| row.info.leader)
        .column("Replicas", |row| nodes(&row.info.replicas))
        .column("Not in the ISR", |row| {
            let replicas = row.info.replicas.iter().copied();
            nodes(&Vec::from_iter(replicas.filter(|id| !row.info.isr.contains(id))))
        })
        .number("Start offset", |row| {
            or_dash(row.log.map(|it| fmt::count(it.start_offset)))
        })
        .sorted_by(|row| row.log.map(|it| it.start_offset))
        .number("High watermark", |row| {
            or_dash(row.log.map(|it| fmt::count(it.high_watermark)))
        })
        .sorted_by(|row| row.log.map(|it| it.high_watermark))
        .number("Size", |row| {
            or_dash(row.log.and_then(|it| it.size_bytes).map(fmt::bytes))
        })
        .sorted_by(|row| row.log.and_then(|it| it.size_bytes))
        .number("", |row| actions(&cx, name, row))
        .render();
    let add = html! { @if !super::is_internal(&cx.config(), name) { (ui::action(&cx, "Add partitions", "add-partitions", &[("topic", name)])) } };
    Ok(page.actions(add).missing(&logs.missing).live().body(table))
}

fn actions(cx: &PageCx, topic: &str, row: &PartitionRow<'_>) -> Html {
    let info = row.info;
    let index = row.index.to_string();
    let replicas: Vec<String> = info.replicas.iter().map(i32::to_string).collect();
    let replicas = replicas.join(",");
    let params = [("topic", topic), ("partition", &index), ("replicas", &replicas)];
    let preferred = info.preferred_leader();
    html! {
        @if info.leader != preferred && info.has_leader() && info.isr.contains(&preferred) {
            (ui::action(cx, "Elect preferred leader", "elect-leaders", &params[..2])) " "
        }
        @if info.is_reassigning() {
            (ui::action(cx, "Cancel", "cancel-reassignment", &params[..2]))
        } @else {
            (ui::action(cx, "Reassign", "reassign", &params))
        }
    }
}
