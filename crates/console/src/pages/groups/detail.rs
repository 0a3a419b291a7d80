//! One group: why it is behind, its charts, its partitions, its members and its rebalances.

use axum::response::{IntoResponse, Redirect, Response};
use futures_util::future::join3;
use maud::{Html, ToHtml, html};

use super::{
    coordinator_of,
    examination::ExaminedGroups,
    list::{LagAge, age_cell},
    members::{self, ConnectedMember},
    state_badge,
    verdict::{self, GroupFacts, GroupPartition},
};
use crate::{
    context::PageCx,
    pages::{clients::GroupRefusals, verdicts::sentences, words::or_dash},
    reports::{
        groups::{CONSUMED, EvidenceQuery, GroupEvidence, GroupQuery, LAG, NextRecord, SHARE},
        history::{MetricLine, MetricLines},
    },
    ui::{self, ChartUnit, Descending, Level, Page, PageResult, Section, Table, fmt, link},
};

/// The seconds between two values of a chart's line.
const STEP_SECONDS: f32 = 10.0;

pub(super) async fn page(cx: PageCx) -> PageResult<Response> {
    let id = cx.params.get("id");
    let query = GroupQuery { id: id.to_owned() };
    let (gathered, connections, rebalances) =
        join3(cx.query_all(&query), members::connections(&cx), members::rebalances(&cx, id)).await;
    let (coordinator, mut detail, mut missing) = coordinator_of(id, gathered)?;
    if detail.kind == SHARE {
        return Ok(Redirect::to(&ui::url("/queue", &[("id", id)])).into_response());
    }
    let lines = std::mem::take(&mut detail.lines);
    let query = EvidenceQuery { ids: vec![id.to_owned()] };
    // The page shows the details alone if the coordinator fails this query.
    let evidence = cx.query(coordinator, &query).await.unwrap_or_default().pop();
    let evidence = evidence.unwrap_or_else(|| GroupEvidence {
        id: id.to_owned(),
        detail,
        ..GroupEvidence::default()
    });
    let examination = ExaminedGroups::new(&cx, vec![evidence], &connections, &mut missing).await;
    let refusals = GroupRefusals::gather(&cx, Some(id)).await;

    let mut page = Page::new(&cx, Section::Groups, id).missing(&missing).live();
    if let Some(group) = examination.groups.first() {
        let detail = &group.evidence.detail;
        let params = group.params();
        let mut verdicts = examination.with_facts(&cx, group, verdict::verdicts);
        refusals.add(id, &mut verdicts);
        page = page
            .subtitle(html! {
                (state_badge(&detail.state)) " A " (detail.kind) " group, coordinated by node " (link::node(coordinator))
            })
            .actions(html! {
                (ui::action(&cx, "Reset offsets", "reset-offsets", &params))
                (ui::action(&cx, "Change a setting", "set-config", &[("type", "groups"), ("name", id)]))
                (ui::action(&cx, "Delete", "delete-group", &params))
            })
            .body(examination.with_facts(&cx, group, |facts| html! {
                (sentences(verdicts))
                (stats(facts))
                (charts(&lines))
                (partitions_card(&cx, facts))
                (members::members_card(&cx, facts.members))
                (members::rebalances_card(&cx, rebalances.as_deref()))
            }));
    }
    Ok(page.into_response())
}

fn stats(facts: &GroupFacts<'_>) -> Html {
    let committed = || facts.partitions.iter().filter(|it| it.is_committed());
    let lag = committed().filter_map(GroupPartition::lag).reduce(i64::saturating_add);
    let is_partial = lag.is_some() && committed().any(|it| it.log.is_none());
    let age = lag.map(|_| LagAge::oldest(committed().map(|it| it.age_ms(facts.now))).cell());
    let uncommitted = facts.uncommitted_count();
    ui::stats(&[
        (
            "Lag",
            html! {
                @if is_partial { "≥ " } (or_dash(lag.map(fmt::count)))
                @if 0 < uncommitted { " " small.muted { "and " (fmt::count(uncommitted)) " without a commit" } }
            },
        ),
        ("Lag in time", or_dash(age)),
        ("Records in", or_dash(facts.rates.map(|it| fmt::rate(it.produced)))),
        ("Records out", or_dash(facts.rates.map(|it| fmt::rate(it.consumed)))),
        ("Catches up in", or_dash(facts.catch_up_ms().map(fmt::duration))),
        ("Members", html! { (facts.members.len()) }),
    ])
}

fn charts(lines: &MetricLines) -> Html {
    let (Some(lag), Some(consumed)) = (lines.get(LAG), lines.get(CONSUMED)) else {
        return Html::default();
    };
    // The arriving records are the consumed ones plus the growth of the lag. `consumed` and `lag` have the same times.
    let growths = lag.values.array_windows().map(|&[before, after]| Some(after? - before?));
    let values = growths.zip(consumed.values.iter().skip(1));
    let values = values.map(|(growth, out)| Some((growth? / STEP_SECONDS + (*out)?).max(0.0)));
    let produced = MetricLine { end_ms: lag.end_ms, values: values.collect() };
    ui::grid(html! {
        (ui::chart("Lag", ChartUnit::Count, &[("Records", lag)]))
        (ui::chart("Records", ChartUnit::Rate, &[("In", &produced), ("Out", consumed)]))
    })
}

fn partitions_card(cx: &PageCx, facts: &GroupFacts<'_>) -> Html {
    let owner = |it: &GroupPartition| facts.members.get(it.owner?);
    let table = Table::new(cx, "", facts.partitions.iter().collect())
        .search(|it| &it.commit.position.topic)
        .column("Partition", |it| html! {
            (it.link()) @if it.leader < 0 { " " (ui::badge(Level::Critical, "No leader")) }
        })
        .sorted_by(|it| it.commit.position.clone())
        .column("Member", |it| or_dash(owner(it).map(ConnectedMember::name)))
        .sorted_by(|it| it.owner)
        .column("Last commit", |it| fmt::time(it.commit.time_ms))
        .sorted_by(|it| it.commit.time_ms)
        .number("Committed offset", |it| offset_cell(it))
        .number("End offset", |it| or_dash(it.log.map(|log| log.high_watermark)))
        .number("Lag", |it| or_dash(it.lag().map(fmt::count)))
        .sorted_by(|it| it.lag())
        .number("Lag in time", |it| age_cell(it.age_ms(facts.now)))
        .sorted_by(|it| it.age_ms(facts.now))
        .default_sort("Lag", Descending)
        .empty(html! { p.muted { "The group has no offsets and no assignment in a topic that you may see." } });
    ui::card("Partitions", table.render())
}

/// Renders the committed offset, as a link if it has a record.
fn offset_cell(partition: &GroupPartition) -> Html {
    let at = &partition.commit.position;
    match partition.log.map(|log| log.next) {
        Some(NextRecord::Record { offset, .. }) if offset == at.offset => {
            link::record(&at.topic, at.partition, offset).to_html()
        }
        _ => or_dash(partition.is_committed().then_some(at.offset)),
    }
}
