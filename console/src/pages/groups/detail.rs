//! One group: why it is behind, its charts, its partitions, its members and its rebalances.

use std::collections::{BTreeMap, BTreeSet};

use axum::response::{IntoResponse, Redirect, Response};
use futures_util::future::join3;
use maud::{Markup, html};
use network::clock;

use super::{
    Missing, coordinator_of, inspect,
    list::{Age, age_cell},
    members::{self, Member},
    state_badge,
    verdict::{self, Facts, Partition},
};
use crate::{
    context::Cx,
    pages::{transactions::Open, words::known},
    reports::{
        groups::{CONSUMED, Commit, Group, LAG, Next, Position, Restart, Restarts, SHARE},
        history::{Line, Lines},
    },
    ui::{self, Descending, Failure, Level, Page, Section, Table, Unit, fmt, link},
};

/// The seconds between two values of a line.
const STEP_SECONDS: f32 = 10.0;

pub(super) async fn page(cx: Cx) -> Result<Response, Failure> {
    let id = cx.params.get("id");
    let query = Group { id: id.to_owned() };
    let (gathered, connections, rebalances) = join3(
        cx.query_all(&query),
        members::connections(&cx),
        members::rebalances(&cx, id),
    )
    .await;
    let (coordinator, detail, mut missing) = coordinator_of(id, gathered)?;
    if detail.kind == SHARE {
        return Ok(Redirect::to(&ui::url("/queue", &[("id", id)])).into_response());
    }
    let members = members::with_connections(detail.members, &connections);
    // Neither Apache Kafka nor an earlier release counts them.
    let restarts = cx.query(coordinator, &Restarts { id: id.to_owned() }).await;
    let partitions = partitions(
        &cx,
        detail.commits,
        &members,
        restarts.unwrap_or_default(),
        &mut missing,
    )
    .await;
    let open = match partitions.iter().any(Partition::is_at_transaction) {
        true => Open::gather(&cx, None, &missing).await,
        false => Open::default(),
    };
    let tools_kind = if detail.kind == "streams" {
        "streams"
    } else {
        "consumer"
    };
    let params = [("group", id), ("kind", tools_kind)];
    let skip = |at: &Position| {
        let (partition, next) = (
            at.partition.to_string(),
            at.offset.saturating_add(1).to_string(),
        );
        let place = [
            ("topic", &*at.topic),
            ("partition", &partition),
            ("to", "offset"),
            ("value", &next),
        ];
        ui::action(
            &cx,
            "Skip this record",
            "reset-offsets",
            &[&params[..], &place].concat(),
        )
    };
    let facts = Facts {
        now: clock::now(),
        skip: &skip,
        kind: &detail.kind,
        state: &detail.state,
        rates: detail.rates,
        usual_standing_ms: detail.usual_standing_ms,
        members: &members,
        partitions: &partitions,
        rebalances: rebalances.as_deref().unwrap_or_default(),
        open: &open,
    };

    let page = Page::new(&cx, Section::Groups, id)
        .subtitle(html! {
            (state_badge(&detail.state)) " A " (detail.kind) " group, coordinated by node " (link::node(coordinator))
        })
        .actions(html! {
            (ui::action(&cx, "Reset offsets", "reset-offsets", &params))
            (ui::action(&cx, "Change a setting", "set-config", &[("type", "groups"), ("name", id)]))
            (ui::action(&cx, "Delete", "delete-group", &params))
        })
        .body(html! {
            (ui::findings(verdict::findings(&facts)))
            (stats(&facts))
            (charts(&detail.lines))
            (partitions_card(&cx, &facts))
            (members::members_card(&cx, &members))
            (members::rebalances_card(&cx, rebalances.as_deref()))
        });
    Ok(page.missing(&missing).live().into_response())
}

/// The partitions that have an offset, an owner or restarts, in the order of topics and indexes.
async fn partitions(
    cx: &Cx,
    commits: Vec<Commit>,
    members: &[Member],
    restarts: Vec<Restart>,
    missing: &mut Missing,
) -> Vec<Partition> {
    let mut owners = BTreeMap::new();
    for (owner, member) in members.iter().enumerate() {
        for (topic, indexes) in &member.facts.assignment {
            owners.extend(
                indexes
                    .iter()
                    .map(|index| ((topic.as_str(), *index), owner)),
            );
        }
    }
    let committed = commits
        .iter()
        .map(|it| (it.position.topic.as_str(), it.position.partition));
    let committed: BTreeSet<_> = committed.collect();
    let restarted = restarts
        .iter()
        .map(|it| (it.position.topic.as_str(), it.position.partition));
    let read: BTreeSet<_> = owners.keys().copied().chain(restarted).collect();
    let uncommitted = read
        .difference(&committed)
        .map(|&(topic, partition)| Commit {
            position: Position {
                topic: topic.to_owned(),
                partition,
                offset: -1,
            },
            time_ms: -1,
            ..Commit::default()
        });
    let mut all: Vec<Commit> = uncommitted.collect();
    all.extend(commits);
    all.sort_by(|a, b| a.position.cmp(&b.position));

    let positions: Vec<_> = all.iter().map(|it| &it.position).collect();
    let logs = inspect(cx, &positions, missing).await;
    let restarts: BTreeMap<_, _> = restarts.iter().map(|it| (&it.position, it)).collect();
    let image = cx.image();
    let partitions = all.into_iter().zip(logs).filter_map(|(commit, log)| {
        let at = &commit.position;
        let owner = owners.get(&(at.topic.as_str(), at.partition)).copied();
        Some(Partition {
            leader: image
                .topic(&at.topic)?
                .partitions
                .get(&at.partition)?
                .leader,
            owner,
            is_unassigned: owner.is_none() && !owners.is_empty(),
            restart: restarts.get(at).copied().cloned(),
            commit,
            log,
        })
    });
    partitions.collect()
}

fn stats(facts: &Facts<'_>) -> Markup {
    let committed = || facts.partitions.iter().filter(|it| it.is_committed());
    let lag = committed()
        .filter_map(Partition::lag)
        .reduce(i64::saturating_add);
    let is_partial = lag.is_some() && committed().any(|it| it.log.is_none());
    let age = lag.map(|_| Age::oldest(committed().map(|it| it.age_ms(facts.now))).cell());
    ui::stats(&[
        (
            "Lag",
            html! { @if is_partial { "≥ " } (known(lag.map(fmt::count))) },
        ),
        ("Lag in time", known(age)),
        (
            "Records in",
            known(facts.rates.map(|it| fmt::rate(it.produced))),
        ),
        (
            "Records out",
            known(facts.rates.map(|it| fmt::rate(it.consumed))),
        ),
        (
            "Catches up in",
            known(facts.catch_up_ms().map(fmt::duration)),
        ),
        ("Members", html! { (facts.members.len()) }),
    ])
}

fn charts(lines: &Lines) -> Markup {
    let (Some(lag), Some(consumed)) = (lines.get(LAG), lines.get(CONSUMED)) else {
        return Markup::default();
    };
    // What arrives is either consumed or added to the lag. Both lines have the same times.
    let growths = lag.values.windows(2).map(|pair| Some(pair[1]? - pair[0]?));
    let values = growths.zip(consumed.values.iter().skip(1));
    let values = values.map(|(growth, out)| Some((growth? / STEP_SECONDS + (*out)?).max(0.0)));
    let produced = Line {
        end_ms: lag.end_ms,
        values: values.collect(),
    };
    ui::grid(html! {
        (ui::chart("Lag", Unit::Count, &[("Records", lag)]))
        (ui::chart("Records", Unit::Rate, &[("In", &produced), ("Out", consumed)]))
    })
}

fn partitions_card(cx: &Cx, facts: &Facts<'_>) -> Markup {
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
fn offset_cell(partition: &Partition) -> Markup {
    let at = &partition.commit.position;
    match partition.log.map(|log| log.next) {
        Some(Next::Record { offset, .. }) if offset == at.offset => {
            link::record(&at.topic, at.partition, offset)
        }
        _ => known(partition.is_committed().then_some(at.offset)),
    }
}
