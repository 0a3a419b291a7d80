//! A tiered topic: the local and remote ranges of its partitions, and the remote segments of one of them.

use maud::{Html, html};

use super::{frame, leaders_logs};
use crate::{
    context::PageCx,
    pages::words::{nodes, or_dash},
    reports::topics::{
        LeaderLog, RemoteSegmentsQuery, SEGMENTS_MAX, SegmentReport, TieringStatus, TopicLogsQuery,
    },
    ui::{self, Level, Page, PageResult, Table, fmt},
};

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let (page, topic) = frame(&cx)?;
    let name = &*topic.name;
    if !cluster::is_tiered(&cx.image(), &topic) {
        let sentence =
            html! { "The topic is not tiered: it does not have remote.storage.enable=true." };
        return Ok(page.body(ui::empty(sentence, None)));
    }
    let partition = cx.params.number("partition")?.unwrap_or(0);
    let offset = cx.params.number("offset")?.unwrap_or(0_i64).max(0);
    let info = topic.partitions.get(&partition);
    let leader = info.filter(|it| it.has_leader()).map(|it| it.leader);
    let segments = async {
        let query = RemoteSegmentsQuery { topic: name.to_owned(), partition, offset };
        Some(cx.query(leader?, &query).await)
    };
    let logs = TopicLogsQuery { topic: name.to_owned() };
    let (logs, segments) = tokio::join!(cx.query_all(&logs), segments);

    let led = leaders_logs(&topic, &logs);
    let rows = topic.partitions.iter().filter_map(|(index, info)| {
        let log = *led.get(index)?;
        Some((log, log.tiered?, info.leader))
    });
    let segments = match segments {
        Some(Ok(segments)) => remote_segments(&cx, name, partition, segments),
        Some(Err(refusal)) => html! { p.muted { (refusal.to_string()) } },
        None => html! { p.muted { "The partition does not exist, or has no leader." } },
    };
    let body = html! {
        (ui::card("Partitions", ranges(&cx, name, rows.collect())))
        (ui::card(&format!("Remote segments of partition {partition}"), segments))
    };
    Ok(page.missing(&logs.missing).body(body))
}

/// Renders the partitions' local and remote ranges. A row is a log, its tiered part and its leader's id.
fn ranges(cx: &PageCx, topic: &str, rows: Vec<(&LeaderLog, TieringStatus, i32)>) -> Html {
    Table::new(cx, "", rows)
        .column("Partition", |(log, ..)| {
            let index = log.index.to_string();
            html! { a href=(ui::url("/topic/tiered", &[("name", topic), ("partition", &index)])) { (index) } }
        })
        .sorted_by(|(log, ..)| log.index)
        .column("Leader", |(.., leader)| nodes(&[*leader]))
        .column("Only remote", |(log, it, _)| range(log.start_offset, it.local_start_offset))
        .column("Local", |(log, it, _)| range(it.local_start_offset, log.high_watermark))
        .number("Remote size", |(_, it, _)| or_dash(it.remote_bytes.map(fmt::bytes)))
        .sorted_by(|(_, it, _)| it.remote_bytes)
        .number("Local size", |(log, ..)| or_dash(log.size_bytes.map(fmt::bytes)))
        .sorted_by(|(log, ..)| log.size_bytes)
        .number("Waiting for a copy", |(_, it, _)| or_dash(it.copy_lag_bytes.map(fmt::bytes)))
        .sorted_by(|(_, it, _)| it.copy_lag_bytes)
        .empty(html! { p.muted { "No leader has responded." } })
        .render()
}

fn remote_segments(cx: &PageCx, topic: &str, partition: i32, segments: Vec<SegmentReport>) -> Html {
    let last = segments.get(SEGMENTS_MAX - 1);
    let next = last.map(|it| it.end_offset.saturating_add(1).to_string());
    let table = Table::new(cx, "segments", segments)
        .column("Offsets", |it| range(it.start_offset, it.end_offset.saturating_add(1)))
        .sorted_by(|it| it.start_offset)
        .column("Newest record", |it| fmt::time(it.max_timestamp_ms))
        .column("State", |it| {
            ui::badge(if it.state == "copied" { Level::Good } else { Level::Info }, &it.state)
        })
        .number("Size", |it| fmt::bytes(it.size_bytes))
        .sorted_by(|it| it.size_bytes)
        .empty(html! { p.muted { "There is none. A segment is copied after it is closed." } });
    html! {
        (table.render())
        @if let Some(next) = &next {
            @let partition = partition.to_string();
            @let params = [("name", topic), ("partition", &partition), ("offset", next)];
            p { a href=(ui::url("/topic/tiered", &params)) { "Segments from offset " (next) } }
        }
    }
}

/// Renders the offsets from `start` to the last one before `end`, or a dash if there are none.
fn range(start: i64, end: i64) -> Html {
    or_dash((start < end).then(|| format!("{} to {}", fmt::count(start), fmt::count(end - 1))))
}
