//! The clients that write to a topic, and the state of its idempotent producers.

use std::collections::BTreeMap;

use cluster::Topic;
use futures_util::future::join_all;
use kafka_protocol::messages::describe_producers_response::ProducerState;
use maud::{Html, html};
use security::acl::{Operation, ResourceType};

use super::frame;
use crate::{
    context::{BrokerReports, PageCx, TIMEOUT},
    pages::words::count,
    reports::{
        QueryError,
        connections::{ConnectionReport, ConnectionsQuery},
    },
    ui::{self, Descending, Page, PageResult, Table, fmt, link},
};

/// The most partitions whose producers are on one page. A partition may remember thousands.
const PARTITIONS_MAX: usize = 200;

type ProducerRow = (i32, ProducerState);

pub(super) async fn page(cx: PageCx) -> PageResult<Page> {
    let (page, topic) = frame(&cx)?;
    let name = &*topic.name;
    let first = cx.params.number("partition")?.unwrap_or(0);
    let writers = ConnectionsQuery { topic: Some(name.to_owned()), client: None };
    let (writers, mut producers) =
        tokio::join!(cx.query_all(&writers), describe(&cx, &topic, first));
    // A node that has failed both queries is listed as missing only once.
    let is_named = |id: &i32| {
        let mut named = writers.missing.iter();
        named.any(|(other, why)| other == id && matches!(why, QueryError::Failed(_)))
    };
    producers.missing.retain(|(id, _)| !is_named(id));
    let rows = producers.reports.into_iter().flat_map(|(_, it)| it).collect();
    let next = topic.partitions.range(first..).nth(PARTITIONS_MAX);
    let next = next.map(|(index, _)| index.to_string());
    let body = html! {
        @if !writers.reports.is_empty() { (ui::card("Connected clients", clients(&cx, name, &writers))) }
        @if may_read(&cx, name) {
            (ui::card("Idempotent and transactional producers", html! {
                (states(&cx, name, rows))
                @if let Some(next) = &next {
                    p.muted {
                        "These are of " (count(PARTITIONS_MAX)) " partitions. "
                        a href=(ui::url("/topic/producers", &[("name", name), ("partition", next)])) { "Go on with partition " (next) }
                    }
                }
            }))
        }
    };
    Ok(page.missing(&writers.missing).missing(&producers.missing).body(body))
}

/// Whether the user may read the topic. Unlike a refused request, this puts no denial into the authorizer's log.
fn may_read(cx: &PageCx, topic: &str) -> bool {
    let read = 1 << Operation::READ.0;
    cx.access().operations(read, ResourceType::TOPIC, topic) == read
}

/// Queries the leaders of the partitions from `first` on.
async fn describe(cx: &PageCx, topic: &Topic, first: i32) -> BrokerReports<Vec<ProducerRow>> {
    let mut gathered = BrokerReports { reports: Vec::new(), missing: Vec::new() };
    if !may_read(cx, &topic.name) {
        let refusal = QueryError::Forbidden(format!("READ on the topic {}", topic.name));
        gathered.missing.push((cx.config().node_id, refusal));
        return gathered;
    }
    let mut by_leader: BTreeMap<i32, Vec<(String, i32)>> = BTreeMap::new();
    for (index, info) in topic.partitions.range(first..).take(PARTITIONS_MAX) {
        if info.has_leader() {
            let led = by_leader.entry(info.leader).or_default();
            led.push((topic.name.to_string(), *index));
        }
    }
    let requests = by_leader.into_iter().map(|(leader, partitions)| async move {
        let mut client = cx.client();
        let request = client.describe_producers(&partitions, Some(leader));
        let outcome = match tokio::time::timeout(TIMEOUT, request).await {
            Ok(outcome) => outcome.map_err(|err| err.to_string()),
            Err(_) => Err(format!("Node {leader} does not respond: it was silent for {TIMEOUT:?}")),
        };
        (leader, outcome)
    });
    for (leader, outcome) in join_all(requests.collect::<Vec<_>>()).await {
        match outcome {
            Ok(partitions) => {
                let mut producers = Vec::new();
                for ((_, index), states) in partitions {
                    producers.extend(states.into_iter().map(|state| (index, state)));
                }
                gathered.reports.push((leader, producers));
            }
            Err(why) => gathered.missing.push((leader, QueryError::Failed(why))),
        }
    }
    gathered
}

fn states(cx: &PageCx, topic: &str, mut rows: Vec<ProducerRow>) -> Html {
    // Open transactions come first.
    rows.sort_by_key(|(_, it)| {
        (it.current_txn_start_offset < 0, std::cmp::Reverse(it.last_timestamp))
    });
    Table::new(cx, "", rows)
        .column("Producer id", |(_, it)| it.producer_id.0)
        .sorted_by(|(_, it)| it.producer_id.0)
        .number("Epoch", |(_, it)| it.producer_epoch)
        .number("Partition", |(index, _)| *index)
        .sorted_by(|(index, _)| *index)
        .number("Last sequence", |(_, it)| fmt::count(it.last_sequence.into()))
        .column("Last record", |(_, it)| fmt::time(it.last_timestamp))
        .sorted_by(|(_, it)| it.last_timestamp)
        .column("Open transaction", |(index, it)| {
            let offset = it.current_txn_start_offset;
            let partition = index.to_string();
            let start = offset.to_string();
            let params = [("topic", topic), ("partition", &partition), ("start_offset", &start)];
            html! {
                @if 0 <= offset {
                    "from offset " (link::record(topic, *index, offset)) " "
                    (ui::action(cx, "Abort", "abort-transaction", &params))
                }
            }
        })
        .empty(html! { p.muted { "The partitions' leaders remember no such producer." } })
        .render()
}

fn clients(cx: &PageCx, topic: &str, writers: &BrokerReports<ConnectionReport>) -> Html {
    let mut rows = Vec::new();
    for (node, report) in &writers.reports {
        for connection in &report.connections {
            let written = connection.topics.iter().find(|it| it.topic == topic);
            rows.extend(written.map(|written| (*node, connection, written)));
        }
    }
    Table::new(cx, "clients", rows)
        .search(|(_, it, _)| &it.client_id)
        .column("Client", |(_, it, _)| link::client(&it.client_id, &it.principal))
        .sorted_by(|(_, it, _)| it.client_id.clone())
        .column("Principal", |(_, it, _)| it.principal.clone())
        .column("Address", |(_, it, _)| it.address.to_string())
        .column("Node", |(node, ..)| link::node(*node))
        .number("Written", |(.., written)| fmt::bytes(written.bytes))
        .sorted_by(|(.., written)| written.bytes)
        .column("Last write", |(.., written)| fmt::time(written.last_ms))
        .sorted_by(|(.., written)| written.last_ms)
        .default_sort("Written", Descending)
        .empty(html! { p.muted { "No open connection has written to this topic." } })
        .render()
}
