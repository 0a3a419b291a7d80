//! Groups of all four kinds: their lists, one group, and the parts that other pages show of them.

mod detail;
mod examination;
pub(super) mod list;
pub(super) mod members;
mod verdict;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
};

use axum::{Router, http::StatusCode, routing::get};
use futures_util::future::join_all;
use maud::{Html, html};

use self::list::GroupListing;
use super::{topics::command, words};
use crate::{
    context::{BrokerReports, PageCx},
    reports::{
        QueryError,
        groups::{
            GroupDetail, INSPECTED_MAX, InspectQuery, InspectedLog, LogPosition, PartitionReader,
            ReadersQuery,
        },
    },
    ui::{
        self, Level, Page, PageError, PageResult, Section, Sentence, Table, fmt, link, not_found,
    },
};

/// The most groups that the overview names.
const FURTHEST_COUNT: usize = 5;

/// The most groups that a sentence about a record names.
const READERS_NAMED: usize = 20;

/// The brokers without a report, and the reasons.
pub(super) type MissingReports = Vec<(i32, QueryError)>;

pub(super) fn routes() -> Router {
    Router::new()
        .route("/groups", get(all))
        .route("/group", get(detail::page))
        .route("/topic/groups", get(of_topic))
}

async fn all(cx: PageCx) -> Page {
    let listing = GroupListing::examined(&cx, None).await;
    let page = Page::new(&cx, Section::Groups, "Groups").live();
    let empty = html! { "There are no groups that you may see. A consumer creates its group when it joins." };
    let empty = ui::empty(empty, Some(&consume_command(&cx, "TOPIC")));
    page.missing(&listing.missing).body(listing.table(&cx, empty))
}

async fn of_topic(cx: PageCx) -> PageResult<Page> {
    let name = cx.params.get("name");
    let page = ui::topic_page(&cx, name)?.live();
    let listing = GroupListing::examined(&cx, Some(name)).await;
    let empty = html! { "No group that you may see has committed an offset in this topic." };
    let empty = ui::empty(empty, Some(&consume_command(&cx, name)));
    Ok(page.missing(&listing.missing).body(listing.table(&cx, empty)))
}

fn consume_command(cx: &PageCx, topic: &str) -> String {
    command(cx, "consume", &format!("--topic {topic} --group my-group"))
}

/// Returns for each topic with offsets how many groups read it, and the sum of their lags in records.
pub(crate) async fn of_topics(cx: &PageCx) -> HashMap<String, (usize, i64)> {
    let mut topics: HashMap<String, (usize, i64)> = HashMap::new();
    let rows = GroupListing::new(cx, None).await.rows;
    for (topic, lag) in rows.into_iter().flat_map(|row| row.group.topics) {
        let (count, sum) = topics.entry(topic).or_default();
        *count += 1;
        *sum = sum.saturating_add(lag);
    }
    topics
}

/// Renders a card with the groups that have the largest lag, or nothing if no group has a lag.
pub(super) fn furthest_behind(cx: &PageCx, listing: GroupListing) -> Html {
    let mut rows = listing.rows;
    rows.retain(|row| Some(0) < row.lag() || 0 < row.uncommitted);
    rows.sort_by_cached_key(|row| Reverse((row.lag(), row.uncommitted)));
    rows.truncate(FURTHEST_COUNT);
    if rows.is_empty() {
        return Html::default();
    }
    let table = Table::new(cx, "behind", rows)
        .column("Group", list::GroupRow::link)
        .column("Health", list::GroupRow::health_cell)
        .number("Lag", list::GroupRow::lag_cell)
        .number("Lag in time", |row| row.age.cell());
    ui::card("Groups furthest behind", table.render())
}

/// Returns the sentences about the groups that have passed the record at this offset, and those that have not.
pub(crate) async fn passed(cx: &PageCx, topic: &str, partition: i32, offset: i64) -> Sentence {
    let partitions = vec![(topic.to_owned(), partition)];
    let BrokerReports { reports, missing } = cx.query_all(&ReadersQuery { partitions }).await;
    let mut readers: Vec<PartitionReader> = reports.into_iter().flat_map(|(_, it)| it).collect();
    readers.sort_unstable_by(|a, b| a.group.cmp(&b.group));
    let (beyond, mut before): (Vec<_>, Vec<_>) =
        readers.iter().partition(|it| offset < it.position.offset);
    // No queue is said to be before the record, because a queue may have finished records beyond its start offset.
    before.retain(|it| !it.is_queue);
    let names = |readers: &[&PartitionReader]| {
        let (noun, verb) = if readers.len() == 1 { ("group", "has") } else { ("groups", "have") };
        let links = some_of(readers.iter().map(|it| reader_link(it)), READERS_NAMED);
        sentence! { "The " (noun) " " (links) " " (verb) }
    };
    sentence! {
        [if beyond.is_empty() && before.is_empty() => "No group that you may see is known to have passed this record. "]
        [if !beyond.is_empty() => (names(&beyond)) " passed this record. "]
        [if !before.is_empty() => (names(&before)) " not passed this record. "]
        [for (node, _) in missing => "The groups of node " (node) " are missing. "]
    }
}

pub(super) fn reader_link(reader: &PartitionReader) -> Sentence {
    if reader.is_queue { link::queue(&reader.group) } else { link::group(&reader.group) }
}

/// Renders a group's state. It is never green, because Kafka also calls a group stable that is stuck.
pub(super) fn state_badge(state: &str) -> Html {
    let level = match state {
        "Stable" | "Empty" => Level::Info,
        _ => Level::Warning,
    };
    ui::badge(level, state)
}

/// Links to the first few of these topics.
pub(super) fn topic_links<'a>(topics: impl ExactSizeIterator<Item = &'a str>) -> Sentence {
    some_of(topics.map(link::topic), 3)
}

/// Lists the first `count` items, and counts the others.
pub(super) fn some_of(items: impl ExactSizeIterator<Item = Sentence>, count: usize) -> Sentence {
    let more = items.len().saturating_sub(count);
    sentence! { (words::list(items.take(count))) [if 0 < more => " and " (more) " more"] }
}

/// Formats a number of records, as in `1 record` or `1,234 records`.
pub(super) fn records(count: i64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{} record{plural}", fmt::count(count))
}

/// Returns the coordinator's id and its report, from the reports of all brokers.
pub(super) fn coordinator_of(
    id: &str,
    gathered: BrokerReports<Option<GroupDetail>>,
) -> PageResult<(i32, GroupDetail, MissingReports)> {
    let BrokerReports { reports, missing } = gathered;
    if let Some((node, detail)) = reports.into_iter().find_map(|(node, it)| Some((node, it?))) {
        return Ok((node, detail, missing));
    }
    Err(match missing.first() {
        None => not_found(format!("The group \"{id}\" does not exist.")),
        Some((_, refusal @ QueryError::Forbidden(_))) => refusal.clone().into(),
        Some((node, why)) => PageError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("The group \"{id}\" was not found, but node {node} may have it. {why}"),
        ),
    })
}

/// Has the leaders look at these positions, and returns their reports in the same order. It does not wait again for a broker in
/// `missing`, and adds those that fail now.
pub(super) async fn inspect(
    cx: &PageCx,
    positions: &[&LogPosition],
    missing: &mut MissingReports,
) -> Vec<Option<InspectedLog>> {
    let image = cx.image();
    // Many groups have the same position, above all in the partitions without a commit.
    let mut by_leader: BTreeMap<i32, BTreeMap<&LogPosition, Vec<usize>>> = BTreeMap::new();
    for (at, position) in positions.iter().copied().enumerate() {
        if let Some(partition) = image.partition(&position.topic, position.partition) {
            by_leader.entry(partition.leader).or_default().entry(position).or_default().push(at);
        }
    }
    by_leader.retain(|leader, _| 0 <= *leader && missing.iter().all(|(node, _)| node != leader));
    let mut queries = Vec::new();
    for (leader, places) in by_leader {
        // The first positions are the most wanted ones.
        let mut places = Vec::from_iter(places.into_values());
        places.sort_unstable();
        let chosen = places.iter().take(INSPECTED_MAX).filter_map(|it| it.first());
        let query = InspectQuery { positions: chosen.map(|at| positions[*at].clone()).collect() };
        queries.push(async move { (leader, cx.query(leader, &query).await, places) });
    }
    let mut logs = vec![None; positions.len()];
    for (leader, report, places) in join_all(queries).await {
        match report {
            Ok(report) => {
                for (places, log) in places.into_iter().zip(report) {
                    places.into_iter().for_each(|at| logs[at] = log);
                }
            }
            Err(refusal) => missing.push((leader, refusal)),
        }
    }
    logs
}
