//! Creating and deleting topics, adding partitions, and deleting records.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use client::{Client, TopicPartition, leaderless, refused, topic_name};
use cluster::Topic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
    create_partitions_request::CreatePartitionsTopic,
    create_topics_request::{CreatableTopic, CreatableTopicConfig},
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    delete_topics_request::DeleteTopicState,
};
use maud::{ToHtml, html};
use serde_json::json;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::{self, Field},
    offsets::{self, Offsets},
    plan::{BackLink, ChangePlan, counted, table},
};
use crate::{
    context::{PageCx, Params},
    pages::{topics::refuse_internal, words::finding},
    ui::{self, Finding, Level, PageError, PageResult, Section, invalid, link},
};

pub(super) const TOPIC: Field = Field::required("topic", "Topic");
pub(super) const ANY_PARTITION: Field =
    Field::optional("partition", "Partition", "Empty means all.");

const DEFAULT: &str = "Empty means the broker's default.";

/// The most groups that a preview names. Further groups are only counted.
const GROUPS_MAX: usize = 20;

pub(super) const CREATE: ChangeKind = ChangeKind {
    name: "create-topic",
    title: "Create topic",
    section: Section::Topics,
    fields: &[
        TOPIC,
        Field::optional("partitions", "Partitions", DEFAULT),
        Field::optional("replication_factor", "Replication factor", DEFAULT),
        Field::optional("configs", "Settings", "One on each line, such as retention.ms=86400000.")
            .lines(),
    ],
    plan: |cx, form| Box::pin(create(cx, form)),
};

pub(super) const DELETE: ChangeKind = ChangeKind {
    name: "delete-topic",
    title: "Delete topic",
    section: Section::Topics,
    fields: &[TOPIC],
    plan: |cx, form| Box::pin(delete(cx, form)),
};

pub(super) const ADD_PARTITIONS: ChangeKind = ChangeKind {
    name: "add-partitions",
    title: "Add partitions",
    section: Section::Topics,
    fields: &[TOPIC, Field::required("partitions", "Partitions").hint("The new total.")],
    plan: |cx, form| Box::pin(add_partitions(cx, form)),
};

pub(super) const DELETE_RECORDS: ChangeKind = ChangeKind {
    name: "delete-records",
    title: "Delete records",
    section: Section::Topics,
    fields: &[
        TOPIC,
        ANY_PARTITION,
        Field::optional(
            "offset",
            "Before offset",
            "The record at this offset stays. Empty deletes all records up to the preview.",
        ),
    ],
    plan: |cx, form| Box::pin(delete_records(cx, form)),
};

async fn create(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let name = form.get("topic").to_owned();
    refuse_internal(&cx, &name)?;
    let mut settings = Vec::new();
    let mut configs = Vec::new();
    for line in form::lines(form.get("configs")) {
        let pair = line.split_once('=');
        let (key, value) = pair.ok_or_else(|| invalid(format!("\"{line}\" is not key=value.")))?;
        let key = key.trim().to_owned();
        let value = value.trim().to_owned();
        settings.push(format!("{key}={value}"));
        let config = CreatableTopicConfig::default().with_name(key.into());
        configs.push(config.with_value(Some(value.into())));
    }
    let mut topic = CreatableTopic::default()
        .with_name(topic_name(&name))
        .with_num_partitions(form.number("partitions")?.unwrap_or(-1))
        .with_replication_factor(form.number("replication_factor")?.unwrap_or(-1))
        .with_configs(configs);
    let dry_run = CreateTopicsRequest::default().with_validate_only(true);
    let (count, factor) = send_create(cx.client(), dry_run, topic.clone()).await?;
    // The broker hides the partition count and the replication factor from a user without DESCRIBE_CONFIGS.
    if 0 < count {
        topic.num_partitions = count;
        topic.replication_factor = factor;
    }
    let count = topic.num_partitions;
    let factor = topic.replication_factor;
    let command = ToolCommand::new(&cx, "topics")
        .words("--create")
        .option("topic", &name)
        .options("partitions", (0 < count).then_some(count))
        .options("replication-factor", (0 < factor).then_some(factor))
        .options("config", &settings);
    let effect = sentence! {
        "The topic " [Strong: (name)] " is created with "
        [if 0 < count => { (counted(count, "partition")) } else { "the default number of partitions" }]
        [if 0 < factor => " and replication factor " (factor)] "."
        [for setting in &settings => " It has " [Code: (setting)] "."]
    };
    let is_fragile = factor == 1 && 1 < cx.image().brokers.len();
    let back = BackLink::to("the topics", "/topics", &[]);
    let plan = ChangePlan::new(&cx, command, back, move |client, _| async move {
        send_create(client, CreateTopicsRequest::default(), topic).await?;
        Ok(format!("Created the topic {name}."))
    });
    let warning = sentence! { "With one replica, a partition is offline whenever its node is." };
    let plan = plan.effect(effect).warning_if(is_fragile, warning);
    Ok(plan.basis(format!("{count} {factor}")))
}

/// Returns the number of partitions and the replication factor.
async fn send_create(
    mut client: Client,
    request: CreateTopicsRequest,
    topic: CreatableTopic,
) -> PageResult<(i32, i16)> {
    let request = request.with_topics(vec![topic]).with_timeout_ms(client.timeout_ms());
    let result = client.any(7, &request).await?.topics.pop();
    let result = result.ok_or_else(client::unknown_partition)?;
    refused(result.error_code, result.error_message.as_ref())?;
    Ok((result.num_partitions, result.replication_factor))
}

/// Returns the topic that the form names. Fails if it is internal.
fn topic_of_users(cx: &PageCx, form: &Params) -> PageResult<Arc<Topic>> {
    let topic = offsets::topic(cx, form)?;
    refuse_internal(cx, &topic.name).map(|()| topic)
}

async fn delete(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let topic = topic_of_users(&cx, &form)?;
    let name = form.get("topic");
    let id = topic.id;
    let partitions = offsets::partitions(&topic, &form)?;
    // A failure to read the offsets is tolerated, because a topic whose leaders are gone can still be deleted.
    let logs = offsets::logs(&cx, &partitions).await;
    let effect = sentence! {
        "The topic " (link::topic(name)) " is deleted, with its " (counted(partitions.len(), "partition"))
        (match &logs {
            Ok(logs) => sentence! { " and " (records(logs)) "." },
            Err(failure) => sentence! { ". Its records cannot be counted: " (failure.message) },
        })
    };
    let losses = losses(&cx, name, &logs.unwrap_or_default(), true).await;
    // `sordini topics` takes a regular expression, so dots are escaped.
    let command =
        ToolCommand::new(&cx, "topics").words("--delete").option("topic", name.replace('.', r"\."));
    let back = BackLink::to("the topics", "/topics", &[]);
    let plan = ChangePlan::new(&cx, command, back, move |mut client, _| async move {
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![DeleteTopicState::default().with_topic_id(id)])
            .with_timeout_ms(client.timeout_ms());
        for result in client.any(6, &request).await?.responses {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok(format!("Deleted the topic {}.", topic.name))
    });
    let kept = match cx.config().deleted_topic_retention_ms {
        Some(ms) => {
            sentence! { "It can be undeleted for " (ui::fmt::duration(ms)) ", unless a disk is nearly full." }
        }
        None => {
            sentence! { "It is gone for good after its " [Code: "file.delete.delay.ms"] ", and at once if it is tiered." }
        }
    };
    let plan = plan.effect(effect).findings(losses).effect(kept);
    Ok(plan.basis(id).confirmed_by(name))
}

async fn add_partitions(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let topic = topic_of_users(&cx, &form)?;
    let name = form.get("topic");
    let old = topic.partitions.len();
    let new: i32 = form.number("partitions")?.unwrap_or_default();
    let wanted = CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(new)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![wanted]);
    let send = |mut client: Client, request: CreatePartitionsRequest| async move {
        let request = request.with_timeout_ms(client.timeout_ms());
        for result in client.any(3, &request).await?.results {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok::<(), PageError>(())
    };
    send(cx.client(), request.clone().with_validate_only(true)).await?;
    let command = ToolCommand::new(&cx, "topics")
        .words("--alter")
        .option("topic", name.replace('.', r"\."))
        .option("partitions", new);
    let done = format!("The topic {name} has {}.", counted(new, "partition"));
    let plan = ChangePlan::new(&cx, command, back_to(name), move |client, _| async move {
        send(client, request).await.map(|()| done)
    });
    let effect = sentence! { (link::topic(name)) " grows from " (old) " to " (counted(new, "partition")) ". Partitions cannot be removed." };
    let warning = sentence! {
        "Producers that choose the partition by the key send many keys to another partition afterwards. "
        "The old and the new records of such a key are not read in order."
    };
    let plan = plan.effect(effect).warning_if(true, warning);
    Ok(plan.basis(format!("{} {old}", topic.id)))
}

async fn delete_records(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let topic = topic_of_users(&cx, &form)?;
    let name = form.get("topic");
    let wanted = form.number::<i64>("offset")?;
    let mut doomed = offsets::logs(&cx, &offsets::partitions(&topic, &form)?).await?;
    let pinned = offsets::pinned(&form);
    let mut basis = format!("{}\n", topic.id);
    for (partition, log) in &mut doomed {
        let end = log.end;
        log.end = wanted.or(pinned.get(partition).copied()).unwrap_or(end);
        if !(0..=end).contains(&log.end) {
            let why = invalid(format!("The offset must be between 0 and {end}."));
            return Err(offsets::of_partition(partition, why));
        }
        basis += &offsets::pin(partition, log.end);
    }
    doomed.retain(|_, log| !log.is_empty());
    if doomed.is_empty() {
        return Err(invalid("There are no such records."));
    }
    let losses = losses(&cx, name, &doomed, false).await;
    let effect = sentence! { (link::topic(name)) " loses " (records(&doomed)) " for good." };
    let rows = doomed.iter().map(|((topic, index), log)| {
        let count = ui::fmt::count(log.end - log.start);
        let partition = link::partition(topic, *index).to_html();
        [partition, html! { (log.start) }, html! { (log.end) }, html! { (count) }]
    });
    let details =
        table(["Partition", "First offset now", "First offset afterwards", "Deleted"], rows);
    let starts: Offsets = doomed.into_iter().map(|(it, log)| (it, log.end)).collect();
    let entries = starts.iter().map(
        |((topic, index), offset)| json!({"topic": topic, "partition": index, "offset": offset}),
    );
    let file = json!({"partitions": entries.collect::<Vec<_>>()});
    let command = ToolCommand::new(&cx, "delete-records").file("offset-json-file", file);
    let plan = ChangePlan::new(&cx, command, back_to(name), move |mut client, _| async move {
        let leaders = client.leaders(&[&*topic.name]).await?;
        for (done_count, (partition, offset)) in starts.iter().enumerate() {
            let leader = leaders.leader(partition).ok();
            let outcome = send_delete_records(&mut client, leader, partition, *offset).await;
            let mut outcome = outcome.map_err(|it| offsets::of_partition(partition, it));
            if let (Err(failure), 1..) = (&mut outcome, done_count) {
                let done = counted(done_count, "partition");
                failure.message += &format!(" The records of {done} before it are deleted.");
            }
            outcome?;
        }
        let count = counted(starts.len(), "partition");
        Ok(format!("Deleted the records in {count} of {}.", topic.name))
    });
    let plan = plan.effect(effect).findings(losses).basis(basis);
    Ok(plan.details("Partitions", details).confirmed_by(name))
}

async fn send_delete_records(
    client: &mut Client,
    leader: Option<i32>,
    (topic, index): &TopicPartition,
    offset: i64,
) -> PageResult<()> {
    let leader = leader.ok_or_else(leaderless)?;
    let partition = DeleteRecordsPartition::default().with_partition_index(*index);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition.with_offset(offset)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(client.timeout_ms());
    let response = client.at(leader, 2, &request).await?;
    let mut results = response.topics.iter().flat_map(|it| &it.partitions);
    Ok(results.try_for_each(|it| refused(it.error_code, None))?)
}

/// Says how many records the ranges hold. That is an upper bound, because transaction markers and compacted records have offsets too.
fn records(logs: &BTreeMap<TopicPartition, Range<i64>>) -> String {
    match logs.values().map(|log| log.end - log.start).sum::<i64>() {
        0 => "no records".to_owned(),
        count => format!("up to {}", counted(count, "record")),
    }
}

/// Warns of each group that has not read all `doomed` records. If the whole topic goes, the other groups lose their offsets too.
async fn losses(
    cx: &PageCx,
    topic: &str,
    doomed: &BTreeMap<TopicPartition, Range<i64>>,
    is_whole_topic: bool,
) -> Vec<Finding> {
    let (readers, missing) = offsets::readers(cx, topic).await;
    let missing = missing.into_iter().map(|(id, failure)| sentence! {
        "The groups of node " (link::node(id)) " may be hit too, and are unknown: " (failure.message)
    });
    let mut hit = Vec::new();
    for reader in &readers {
        let unread = reader.offsets.iter().filter_map(|(partition, offset)| {
            let log = doomed.get(partition)?;
            Some((log.end - log.start.max(*offset)).max(0))
        });
        hit.push((unread.sum::<i64>(), reader));
    }
    hit.retain(|(unread, _)| is_whole_topic || 0 < *unread);
    hit.sort_by_key(|(unread, _)| -unread);
    let rest = hit.len().saturating_sub(GROUPS_MAX);
    let named = hit.into_iter().take(GROUPS_MAX).map(|(unread, reader)| sentence! {
        [if reader.is_share_group => { "The queue " (link::queue(&reader.group)) } else { "The group " (link::group(&reader.group)) }]
        [if is_whole_topic => " loses its offsets in the topic"] [if is_whole_topic && 0 < unread => ", and"]
        [if 0 < unread => " has not consumed up to " (ui::fmt::count(unread)) " of these records"] "."
    });
    let rest =
        (0 < rest).then(|| sentence! { "The deletion hits " (counted(rest, "more group")) "." });
    let sentences = named.chain(rest).chain(missing);
    sentences.map(|it| finding(Level::Warning, it)).collect()
}

pub(super) fn back_to(topic: &str) -> BackLink {
    BackLink::to("the partitions", "/topic/partitions", &[("name", topic)])
}
