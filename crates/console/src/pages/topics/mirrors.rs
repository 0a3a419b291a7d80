//! `/topics/mirrors` and `/topics/mirror`: the copies of other clusters' topics, as `sordini cluster-mirrors` lists and describes them.

use std::cmp::Reverse;

use client::mirrors::{
    DescribeMirror, ListMirrors, MirrorDescription, MirrorHealth, MirrorSummary,
    PartitionDescription, PartitionMark, PartitionState,
};
use maud::{Html, html};
use network::clock;
use security::acl::Operation;

use super::command;
use crate::{
    context::{PageCx, TIMEOUT},
    pages::{
        changes::command::ToolCommand,
        words::{count, counted, finding, list, or_dash},
    },
    ui::{self, Finding, Level, Page, PageResult, Section, Sentence, Table, fmt, link},
};

/// Returns the findings on all mirrors for the overview, or nothing if the user may not see them.
pub(in crate::pages) async fn headlines(cx: &PageCx) -> Vec<Finding> {
    if cx.image().mirrors().next().is_none() || !cx.access().has_cluster(Operation::DESCRIBE) {
        return Vec::new();
    }
    // The broker's own wait has a grace period, which no page can afford.
    let mut client = cx.client();
    let why = match tokio::time::timeout(TIMEOUT, client.call_mirrors(&ListMirrors {})).await {
        Ok(Ok(mirrors)) => return troubles(&mirrors),
        Ok(Err(err)) => err.to_string(),
        Err(_) => "A broker has not reported in time.".to_owned(),
    };
    let sentence = sentence! { "The state of the " [Link("/topics/mirrors"): "mirrors"] " is not known. " (why) };
    vec![finding(Level::Unknown, sentence)]
}

pub(super) async fn all(cx: PageCx) -> PageResult<Page> {
    let mirrors = cx.client().call_mirrors(&ListMirrors {}).await?;
    let create = command(&cx, "cluster-mirrors", "--create --mirror NAME --mirror-config FILE");
    let findings = ui::findings(troubles(&mirrors));
    let table = Table::new(&cx, "", mirrors)
        .search(|row| &row.name)
        .column("Mirror", |row| link::mirror(&row.name))
        .column("State", |row| ui::badge(health_level(row.health()), row.health().name()))
        .sorted_by(|row| Reverse(health_level(row.health())))
        .number("Age of the recovery point", |row| or_dash(row.age_ms.map(fmt::duration)))
        .sorted_by(|row| row.age_ms)
        .column("Source", |row| html! { code { (row.bootstrap_servers) } })
        .number("Mirroring topics", |row| count(row.mirroring_topic_count))
        .number("Stopped topics", |row| count(row.stopped_topic_count))
        .empty(ui::empty(html! { "This cluster has no mirror." }, Some(&create)))
        .render();
    let subtitle = html! { "A mirror copies topics of another cluster with their offsets, and the offsets of their groups." };
    Ok(Page::new(&cx, Section::Topics, "Mirrors")
        .subtitle(subtitle)
        .live()
        .body(html! { (findings) (table) }))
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

/// Returns the findings on the mirrors that stand still or lack records, worst first.
fn troubles(mirrors: &[MirrorSummary]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for mirror in mirrors {
        let name = link::mirror(&mirror.name);
        let health = mirror.health();
        if matches!(health, MirrorHealth::Delayed | MirrorHealth::Stalled) {
            let age = fmt::duration(mirror.age_ms.unwrap_or(0));
            findings.push(finding(health_level(health), sentence! {
                "The mirror " (name) (if health == MirrorHealth::Stalled { " is stalled" } else { " is delayed" })
                ": its recovery point has not advanced for " (age) ". "
                (mirror.obstacle.as_deref().unwrap_or("The copy has not caught up with the source yet."))
                (while_held(&mirror.name))
            }));
        }
        if 0 < mirror.incomplete_partition_count {
            let marked = counted(
                mirror.incomplete_partition_count,
                "incomplete partition",
                "incomplete partitions",
            );
            findings.push(finding(
                level(PartitionMark::Incomplete),
                sentence! {
                    "The mirror " (name) " has " (marked) ". " (PartitionMark::Incomplete.meaning())
                    (after_mark(&mirror.name, PartitionMark::Incomplete))
                },
            ));
        }
    }
    findings.sort_by_key(|it| Reverse(it.level));
    findings
}

fn health_level(health: MirrorHealth) -> Level {
    match health {
        MirrorHealth::Mirroring => Level::Good,
        MirrorHealth::Idle | MirrorHealth::Delayed => Level::Info,
        MirrorHealth::Stalled => Level::Warning,
    }
}

fn findings(mirror: &MirrorDescription) -> Vec<Finding> {
    let held = mirror.obstacle.iter();
    let mut findings = Vec::from_iter(held.map(|why| {
        finding(
            Level::Warning,
            sentence! { "The recovery point is held back. " (why) (while_held(&mirror.name)) },
        )
    }));
    findings.extend(mirror.warnings.iter().map(|why| finding(Level::Warning, sentence! { (why) })));
    for mark in [PartitionMark::Failed, PartitionMark::Incomplete] {
        let number = mirror.partitions.iter().filter(|it| it.mark == Some(mark)).count();
        if 0 < number {
            let marked = counted(number, "partition is", "partitions are");
            findings
                .push(finding(level(mark), sentence! { (marked) " marked. " (mark.meaning()) (after_mark(&mirror.name, mark)) }));
        }
    }
    findings
}

fn while_held(mirror: &str) -> Sentence {
    sentence! {
        [Effect { "Consumers of the copy may get no new records. A failover would lose or repeat the work since the recovery point." }
        Action { "Remove that cause, and the mirror goes on by itself. " (describe(mirror)) " shows each partition's lag and error." }]
    }
}

fn after_mark(mirror: &str, mark: PartitionMark) -> Sentence {
    let effect = match mark {
        PartitionMark::Incomplete => {
            "Consumers of the copy may see keys that the source has deleted."
        }
        PartitionMark::Failed => "Consumers of the copy get no new records of these partitions.",
    };
    sentence! {
        [Effect { (effect) } Action {
            (describe(mirror)) " marks the partitions. Save the records that only the copy has. Then stop and delete their topics here, and copy them anew."
        }]
    }
}

fn describe(mirror: &str) -> Sentence {
    sentence! { [Command: (ToolCommand::bare("cluster-mirrors").words("--describe").option("mirror", mirror))] }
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
