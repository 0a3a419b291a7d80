//! One group: why it is behind, its charts, its partitions, its members and its rebalances.

use axum::response::{IntoResponse, Redirect, Response};
use futures_util::future::join3;
use maud::{Html, ToHtml, html};

use super::{
    coordinator_of,
    examination::Examination,
    list::{Age, age_cell},
    members::{self, Member},
    state_badge,
    verdict::{self, Facts, Partition},
};
use crate::{
    context::Cx,
    pages::{clients::GroupRefusals, verdicts::sentences, words::known},
    reports::{
        groups::{CONSUMED, Evidence, Examine, Group, LAG, Next, SHARE},
        history::{Line, Lines},
    },
    ui::{self, Descending, Failure, Level, Page, Section, Table, Unit, fmt, link},
};

/// The seconds between two values of a line.
const STEP_SECONDS: f32 = 10.0;

pub(super) async fn page(cx: Cx) -> Result<Response, Failure> {
    let id = cx.params.get("id");
    let query = Group { id: id.to_owned() };
    let (gathered, connections, rebalances) =
        join3(cx.query_all(&query), members::connections(&cx), members::rebalances(&cx, id)).await;
    let (coordinator, mut detail, mut missing) = coordinator_of(id, gathered)?;
    if detail.kind == SHARE {
        return Ok(Redirect::to(&ui::url("/queue", &[("id", id)])).into_response());
    }
    let lines = std::mem::take(&mut detail.lines);
    let query = Examine { ids: vec![id.to_owned()] };
    // The page shows the details alone if the coordinator fails this query.
    let evidence = cx.query(coordinator, &query).await.unwrap_or_default().pop();
    let evidence =
        evidence.unwrap_or_else(|| Evidence { id: id.to_owned(), detail, ..Evidence::default() });
    let examination = Examination::new(&cx, vec![evidence], &connections, &mut missing).await;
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

fn stats(facts: &Facts<'_>) -> Html {
    let committed = || facts.partitions.iter().filter(|it| it.is_committed());
    let lag = committed().filter_map(Partition::lag).reduce(i64::saturating_add);
    let is_partial = lag.is_some() && committed().any(|it| it.log.is_none());
    let age = lag.map(|_| Age::oldest(committed().map(|it| it.age_ms(facts.now))).cell());
    ui::stats(&[
        ("Lag", html! { @if is_partial { "≥ " } (known(lag.map(fmt::count))) }),
        ("Lag in time", known(age)),
        ("Records in", known(facts.rates.map(|it| fmt::rate(it.produced)))),
        ("Records out", known(facts.rates.map(|it| fmt::rate(it.consumed)))),
        ("Catches up in", known(facts.catch_up_ms().map(fmt::duration))),
        ("Members", html! { (facts.members.len()) }),
    ])
}

fn charts(lines: &Lines) -> Html {
    let (Some(lag), Some(consumed)) = (lines.get(LAG), lines.get(CONSUMED)) else {
        return Html::default();
    };
    // What arrives is either consumed or added to the lag. Both lines have the same times.
    let growths = lag.values.array_windows().map(|&[before, after]| Some(after? - before?));
    let values = growths.zip(consumed.values.iter().skip(1));
    let values = values.map(|(growth, out)| Some((growth? / STEP_SECONDS + (*out)?).max(0.0)));
    let produced = Line { end_ms: lag.end_ms, values: values.collect() };
    ui::grid(html! {
        (ui::chart("Lag", Unit::Count, &[("Records", lag)]))
        (ui::chart("Records", Unit::Rate, &[("In", &produced), ("Out", consumed)]))
    })
}

fn partitions_card(cx: &Cx, facts: &Facts<'_>) -> Html {
    let owner = |it: &Partition| facts.members.get(it.owner?);
    let table = Table::new(cx, "", facts.partitions.iter().collect())
        .search(|it| &it.commit.position.topic)
        .column("Partition", |it| html! {
            (it.link()) @if it.leader < 0 { " " (ui::badge(Level::Critical, "No leader")) }
        })
        .sorted_by(|it| it.commit.position.clone())
        .column("Member", |it| known(owner(it).map(Member::name)))
        .sorted_by(|it| it.owner)
        .column("Last commit", |it| fmt::time(it.commit.time_ms))
        .sorted_by(|it| it.commit.time_ms)
        .number("Committed offset", |it| offset_cell(it))
        .number("End offset", |it| known(it.log.map(|log| log.high_watermark)))
        .number("Lag", |it| known(it.lag().map(fmt::count)))
        .sorted_by(|it| it.lag())
        .number("Lag in time", |it| age_cell(it.age_ms(facts.now)))
        .sorted_by(|it| it.age_ms(facts.now))
        .default_sort("Lag", Descending)
        .empty(html! { p.muted { "The group has no offsets and no assignment in a topic that you may see." } });
    ui::card("Partitions", table.render())
}

/// A link, if the offset has a record.
fn offset_cell(partition: &Partition) -> Html {
    let at = &partition.commit.position;
    match partition.log.map(|log| log.next) {
        Some(Next::Record { offset, .. }) if offset == at.offset => {
            link::record(&at.topic, at.partition, offset).to_html()
        }
        _ => known(partition.is_committed().then_some(at.offset)),
    }
}
