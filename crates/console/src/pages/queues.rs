//! Share groups as queues: their length, their locks, and the outcomes of their records.

use std::{cmp::Reverse, collections::BTreeMap};

use axum::{
    Router,
    response::{IntoResponse, Redirect, Response},
    routing::get,
};
use cluster::ResourceKind;
use config::ShareGroupConfig;
use futures_util::future::join4;
use maud::{Html, ToHtml, html};
use network::clock;
use security::acl::{Operation, ResourceType};

use super::{
    changes::command::ToolCommand,
    clients::GroupRefusals,
    groups::{
        coordinator_of, inspect,
        list::{GroupListing, GroupRow, LagAge, age_cell, age_ms},
        members, records, state_badge,
    },
    topics::command,
    verdicts::{Verdict, headlines, sentences},
    words::or_dash,
};
use crate::{
    context::PageCx,
    reports::groups::{
        GroupQuery, InspectedLog, NextRecord, QueueOutcomes, QueuePartition, QueuesQuery, SHARE,
    },
    ui::{self, Descending, Finding, Level, Page, PageResult, Section, Table, fmt, link},
};

const COUNTS_NOTE: &str = "Each leader counts outcomes from its start, and forgets them an hour after the queue's last consumer.";

/// A queue's partition, and the age of its oldest unfinished record in milliseconds.
struct QueueRow {
    queued: QueuePartition,
    log: Option<InspectedLog>,
    age_ms: Option<i64>,
}

pub(super) fn routes() -> Router {
    Router::new().route("/queues", get(all)).route("/queue", get(one))
}

async fn all(cx: PageCx) -> Page {
    let listing = GroupListing::of_queues(&cx).await;
    let page = Page::new(&cx, Section::Queues, "Queues").missing(&listing.missing).live();
    let note = listing.note();
    let has_rows = !listing.rows.is_empty();
    let findings = ui::findings(headlines(listing.headlines(), "/queues"));
    let command = command(&cx, "share-consume", "--topic TOPIC --group my-queue");
    let empty = html! { "There are no queues that you may see. A queue is a share group: its members take records one by one, and acknowledge each." };
    let table = Table::new(&cx, "", listing.rows)
        .search(|row| &row.group.id)
        .column("Queue", GroupRow::link)
        .sorted_by(|row| row.group.id.clone())
        .column("Health", GroupRow::health_cell)
        .sorted_by(|row| Reverse(row.level()))
        .column("Topics", GroupRow::topics_cell)
        .number("Members", |row| row.group.member_count)
        .sorted_by(|row| row.group.member_count)
        .number("Length", GroupRow::lag_cell)
        .sorted_by(GroupRow::lag)
        .number("Oldest", |row| row.age.cell())
        .sorted_by(|row| row.age.ms())
        .number("Locked", |row| fmt::count(row.outcomes.locked))
        .sorted_by(|row| row.outcomes.locked)
        .number("Redelivered", |row| fmt::count(row.outcomes.redelivered))
        .sorted_by(|row| row.outcomes.redelivered)
        .number("Dead letters", |row| fmt::count(row.outcomes.dead_letters))
        .sorted_by(|row| row.outcomes.dead_letters)
        .default_sort("Length", Descending)
        .empty(ui::empty(empty, Some(&command)));
    page.body(
        html! { (findings) (ui::card("", table.render())) (note) @if has_rows { p.muted { (COUNTS_NOTE) } } },
    )
}

async fn one(cx: PageCx) -> PageResult<Response> {
    let id = cx.params.get("id");
    let group = GroupQuery { id: id.to_owned() };
    let queues = QueuesQuery { id: Some(id.to_owned()), topic: None };
    let (group, queues, connections, rebalances) = join4(
        cx.query_all(&group),
        cx.query_all(&queues),
        members::connections(&cx),
        members::rebalances(&cx, id),
    )
    .await;
    let (coordinator, detail, mut missing) = coordinator_of(id, group)?;
    if detail.kind != SHARE {
        return Ok(Redirect::to(&ui::url("/group", &[("id", id)])).into_response());
    }
    missing.extend(queues.missing);
    let mut queued = Vec::new();
    let mut total = QueueOutcomes::default();
    let mut by_topic: BTreeMap<String, QueueOutcomes> = BTreeMap::new();
    for (_, parts) in queues.reports {
        queued.extend(parts.partitions);
        for (_, topic, outcomes) in parts.outcomes {
            total.add(&outcomes);
            by_topic.entry(topic).or_default().add(&outcomes);
        }
    }
    queued.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    let starts: Vec<_> = queued.iter().map(|it| &it.start).collect();
    let logs = inspect(&cx, &starts, &mut missing).await;
    let now = clock::now();
    let partitions = queued.into_iter().zip(logs).map(|(queued, log)| QueueRow {
        age_ms: if queued.length == Some(0) { Some(0) } else { age_ms(log.as_ref(), now) },
        queued,
        log,
    });
    let partitions: Vec<QueueRow> = partitions.collect();
    let length = partitions.iter().filter_map(|it| it.queued.length).reduce(i64::saturating_add);
    let oldest = length.map(|_| LagAge::oldest(partitions.iter().map(|it| it.age_ms)).cell());
    let is_partial = partitions.iter().any(|it| it.queued.length.is_none());
    let members = members::with_connections(detail.members, &connections);

    let params = [("group", id), ("kind", SHARE)];
    let mut verdicts = verdicts(&cx, id, members.len(), length.unwrap_or(0), is_partial, &total);
    GroupRefusals::gather(&cx, Some(id)).await.add(id, &mut verdicts);
    let page = Page::new(&cx, Section::Queues, id)
        .subtitle(html! { (state_badge(&detail.state)) " A share group, coordinated by node " (link::node(coordinator)) })
        .actions(html! {
            (ui::action(&cx, "Reset offsets", "reset-offsets", &params))
            (ui::action(&cx, "Change a setting", "set-config", &[("type", "groups"), ("name", id)]))
            (ui::action(&cx, "Delete", "delete-group", &params))
        })
        .body(html! {
            (sentences(verdicts))
            (ui::stats(&[
                ("Length", or_dash(length.map(fmt::count))),
                ("Oldest", or_dash(oldest)),
                ("Locked", html! { (fmt::count(total.locked)) }),
                ("Redelivered", html! { (fmt::count(total.redelivered)) }),
                ("Dead letters", html! { (fmt::count(total.dead_letters)) }),
                ("Members", html! { (members.len()) }),
            ]))
            (partitions_card(&cx, partitions))
            (outcomes_card(&cx, by_topic))
            (members::members_card(&cx, &members))
            @if sees_config(&cx, id) { (settings_card(&config(&cx, id))) }
            (members::rebalances_card(&cx, rebalances.as_deref()))
        });
    Ok(page.missing(&missing).live().into_response())
}

/// Returns the verdicts on a queue. If `is_partial`, its length lacks some partitions.
pub(super) fn verdicts(
    cx: &PageCx,
    id: &str,
    member_count: usize,
    length: i64,
    is_partial: bool,
    outcomes: &QueueOutcomes,
) -> Vec<Verdict> {
    let given_up = outcomes.rejected + outcomes.exhausted;
    // Only exhausted records count as dropped: a member rejects a record on purpose, but expects a released one to come back.
    let drops = 0 < outcomes.exhausted && config(cx, id).dead_letter_topic.is_none();
    let tool = |name, words| ToolCommand::bare(name).words(words).option("group", id);
    let mut verdicts = Vec::new();
    let mut add =
        |label, level, sentence| verdicts.push(Verdict::new(label, Finding { level, sentence }));
    if is_partial {
        let sentence = sentence! { "The queue's length is not known in full: a leader has not reported, or no member has fetched from a partition yet." };
        add("not known", Level::Unknown, sentence);
    }
    if member_count == 0 && 0 < length {
        let sentence = sentence! {
            "The queue has no members, and a length of " (records(length)) "."
            [Effect { "These records wait, until a consumer takes them or retention deletes them." }
            Action { "Start its consumers. If the queue is obsolete, delete it with " [Command: (tool("share-groups", "--delete"))] "." }]
        };
        add("no members", Level::Warning, sentence);
    }
    if 0 < outcomes.lost_letters {
        let sentence = sentence! {
            "The dead letter topic lacks " (records(outcomes.lost_letters)) " that could not be written to it."
            [Effect { "Consumers of the dead letter topic never get these records." }
            Action { "The log of the partition's leader says why. " [Command: (tool("configs", "--describe"))] " names the dead letter topic." }]
        };
        add("dead letters lost", Level::Critical, sentence);
    }
    if drops {
        let sentence = sentence! {
            "The queue has dropped " (records(outcomes.exhausted)) " at the delivery limit, and has no dead letter topic."
            [Effect { "No consumer has processed these records, and none gets them again." }
            Action {
                "To keep such records, name a topic with "
                [Command: (tool("configs", "--alter --add-config errors.deadletterqueue.topic.name=TOPIC"))] "."
            }]
        };
        add("records dropped", Level::Warning, sentence);
    } else if 0 < given_up {
        let sentence = sentence! {
            "The queue has given up on " (records(given_up)) ": " (fmt::count(outcomes.rejected)) " rejected by a member, and "
            (fmt::count(outcomes.exhausted)) " at the delivery limit."
        };
        add("records given up", Level::Info, sentence);
    }
    verdicts
}

fn partitions_card(cx: &PageCx, partitions: Vec<QueueRow>) -> Html {
    let table = Table::new(cx, "", partitions)
        .search(|it| &it.queued.start.topic)
        .column("Partition", |it| {
            link::partition(&it.queued.start.topic, it.queued.start.partition)
        })
        .sorted_by(|it| it.queued.start.clone())
        .number("Start offset", |it| {
            let at = &it.queued.start;
            match it.log.map(|log| log.next) {
                Some(NextRecord::Record { offset, .. }) if offset == at.offset => {
                    link::record(&at.topic, at.partition, offset).to_html()
                }
                _ => html! { (at.offset) },
            }
        })
        .number("End offset", |it| or_dash(it.log.map(|log| log.high_watermark)))
        .number("Length", |it| or_dash(it.queued.length.map(fmt::count)))
        .sorted_by(|it| it.queued.length)
        .number("Oldest", |it| age_cell(it.age_ms))
        .sorted_by(|it| it.age_ms)
        .default_sort("Length", Descending)
        .empty(html! { p.muted { "No member has fetched from a topic that you may see." } });
    ui::card("Partitions", table.render())
}

fn outcomes_card(cx: &PageCx, by_topic: BTreeMap<String, QueueOutcomes>) -> Html {
    if by_topic.is_empty() {
        return Html::default();
    }
    let table = Table::new(cx, "outcomes", by_topic.into_iter().collect())
        .column("Topic", |(topic, _)| link::topic(topic))
        .number("Locked", |(_, it)| fmt::count(it.locked))
        .number("Accepted", |(_, it)| fmt::count(it.accepted))
        .number("Released", |(_, it)| fmt::count(it.released))
        .number("Redelivered", |(_, it)| fmt::count(it.redelivered))
        .number("Rejected", |(_, it)| fmt::count(it.rejected))
        .number("At the delivery limit", |(_, it)| fmt::count(it.exhausted))
        .number("Dead letters", |(_, it)| fmt::count(it.dead_letters));
    ui::card("Outcomes", html! { (table.render()) p.muted { (COUNTS_NOTE) } })
}

fn config(cx: &PageCx, id: &str) -> ShareGroupConfig {
    let image = cx.image();
    let overrides = image.config(ResourceKind::Group, id).cloned().unwrap_or_default();
    let mut config = cx.config().share_group(&overrides);
    // Brokers write dead letters only from `share.version` 2 on.
    if image.feature("share.version") < 2 {
        config.dead_letter_topic = None;
    }
    config
}

fn sees_config(cx: &PageCx, id: &str) -> bool {
    let allowed =
        cx.access().operations(1 << Operation::DESCRIBE_CONFIGS.0, ResourceType::GROUP, id);
    allowed != 0
}

fn settings_card(config: &ShareGroupConfig) -> Html {
    let dead_letters = match &config.dead_letter_topic {
        Some(topic) => link::topic(topic).to_html(),
        None => html! { "None: records that the queue gives up on are skipped" },
    };
    let facts = ui::facts(&[
        ("Lock duration", html! { (fmt::duration(config.record_lock_duration_ms.into())) }),
        (
            "Locks for a partition",
            html! { "At most " (fmt::count(config.partition_max_record_locks)) },
        ),
        ("Deliveries of a record", html! { "At most " (config.delivery_count_limit) }),
        ("Dead letter topic", dead_letters),
    ]);
    ui::card("Settings", facts)
}
