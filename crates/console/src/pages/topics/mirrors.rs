//! `/topics/mirrors` and `/topics/mirror`: the copies of other clusters' topics, as `sordini cluster-mirrors` lists and describes them.

use client::mirrors::{
    DescribeMirror, ListMirrors, MirrorDescription, PartitionDescription, PartitionMark,
    PartitionState,
};
use maud::{Html, html};
use network::clock;

use super::command;
use crate::{
    context::PageCx,
    pages::words::{count, counted, finding, list, or_dash},
    ui::{self, Finding, Level, Page, PageResult, Section, Table, fmt, link},
};

pub(super) async fn all(cx: PageCx) -> PageResult<Page> {
    let mirrors = cx.client().call_mirrors(&ListMirrors {}).await?;
    let create = command(&cx, "cluster-mirrors", "--create --mirror NAME --mirror-config FILE");
    let table = Table::new(&cx, "", mirrors)
        .search(|row| &row.name)
        .column("Mirror", |row| link::mirror(&row.name))
        .column("Source", |row| html! { code { (row.bootstrap_servers) } })
        .number("Mirroring topics", |row| count(row.mirroring_topic_count))
        .number("Stopped topics", |row| count(row.stopped_topic_count))
        .empty(ui::empty(html! { "This cluster has no mirror." }, Some(&create)))
        .render();
    let subtitle = html! { "A mirror copies topics of another cluster with their offsets, and the offsets of their groups." };
    Ok(Page::new(&cx, Section::Topics, "Mirrors").subtitle(subtitle).body(table))
}

pub(super) async fn one(cx: PageCx) -> PageResult<Page> {
    let call = DescribeMirror { mirror: cx.params.get("name").to_owned() };
    let mirror = cx.slow_client().call_mirrors(&call).await?;
    let patterns = mirror.patterns.iter().map(|it| {
        sentence! {
            (if it.is_start { "started for " } else { "stopped for " }) [Code: (it.topics)]
            [if let Some(exclude) = &it.exclude => " except " [Code: (exclude)]]
        }
    });
    let subtitle = html! {
        "The source is " code { (mirror.bootstrap_servers) } "."
        @if !mirror.patterns.is_empty() { " The mirror was " (list(patterns)) "." }
    };
    let age = |ms: i64| fmt::duration(clock::now().saturating_sub(ms));
    let body = html! {
        (ui::findings(findings(&mirror)))
        (ui::stats(&[
            ("Recovery point", or_dash(mirror.recovery_point_ms.map(fmt::time))),
            ("Its age", or_dash(mirror.recovery_point_ms.map(age))),
            ("Lag", or_dash(total_lag(&mirror).map(fmt::count))),
            ("Partitions", html! { (count(mirror.partitions.len())) }),
        ]))
        (table(&cx, &mirror))
    };
    let title = format!("Mirror {}", mirror.name);
    Ok(Page::new(&cx, Section::Topics, title).subtitle(subtitle).live().body(body))
}

fn findings(mirror: &MirrorDescription) -> Vec<Finding> {
    let held = mirror.obstacle.iter();
    let mut findings = Vec::from_iter(held.map(|why| {
        finding(Level::Warning, sentence! { "The recovery point is held back. " (why) })
    }));
    for mark in [PartitionMark::Failed, PartitionMark::Incomplete] {
        let number = mirror.partitions.iter().filter(|it| it.mark == Some(mark)).count();
        if 0 < number {
            let marked = counted(number, "partition is", "partitions are");
            findings
                .push(finding(level(mark), sentence! { (marked) " marked. " (mark.meaning()) }));
        }
    }
    findings
}

/// Returns the sum of the partitions' lags, or `None` if nothing is being copied or any lag is unknown.
fn total_lag(mirror: &MirrorDescription) -> Option<i64> {
    let copied = mirror.partitions.iter().filter(|it| it.state == PartitionState::Mirroring);
    copied.map(|it| it.lag).reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}

fn table(cx: &PageCx, mirror: &MirrorDescription) -> Html {
    let start = format!("--start --mirror {} --topics '.*'", mirror.name);
    let start = command(cx, "cluster-mirrors", &start);
    Table::new(cx, "", Vec::from_iter(&mirror.partitions))
        .search(|row| &row.topic)
        .column("Partition", |row| link::partition(&row.topic, row.index))
        .column("State", |row| state(row))
        .sorted_by(|row| (row.mark, row.error.is_some(), row.state))
        .number("Source's end", |row| or_dash(row.source_end_offset.map(fmt::count)))
        .number("End", |row| or_dash(row.end_offset.map(fmt::count)))
        .number("Lag", |row| or_dash(row.lag.map(fmt::count)))
        .sorted_by(|row| row.lag)
        .number("Missed", |row| or_dash(row.missed_offsets.map(count)))
        .sorted_by(|row| row.missed_offsets)
        .column("Error", |row| html! { .sentence { (row.error.as_deref().unwrap_or_default()) } })
        .empty(ui::empty(html! { "The mirror has no topics yet." }, Some(&start)))
        .render()
}

fn state(partition: &PartitionDescription) -> Html {
    let of_state = match (partition.state, &partition.error) {
        (PartitionState::Stopped, _) => Level::Info,
        (PartitionState::Mirroring, None) => Level::Good,
        _ => Level::Warning,
    };
    html! {
        (ui::badge(of_state, partition.state.name()))
        @if let Some(mark) = partition.mark { " " (ui::badge(level(mark), mark.name())) }
    }
}

fn level(mark: PartitionMark) -> Level {
    match mark {
        PartitionMark::Incomplete => Level::Warning,
        PartitionMark::Failed => Level::Critical,
    }
}
