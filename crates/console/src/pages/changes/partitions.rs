//! Electing leaders, moving replicas, and aborting a transaction in one partition.

use std::sync::Arc;

use client::{AbortMarker, Client, TopicPartition, by_topic, refused, topic_name};
use cluster::PartitionInfo;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeLogDirsRequest, ElectLeadersRequest,
    ListTransactionsRequest, ProducerId,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    describe_log_dirs_request::DescribableLogDirTopic,
    elect_leaders_request::TopicPartitions,
};
use maud::{ToHtml, html};
use protocol::error::ErrorCode;
use serde_json::json;

use super::{
    ChangeKind,
    command::ToolCommand,
    form::Field,
    offsets,
    plan::{BackLink, ChangePlan, counted, table},
    topics::{ANY_PARTITION, TOPIC, back_to},
};
use crate::{
    context::{PageCx, Params},
    pages::words::finding,
    ui::{self, Level, PageResult, Section, Sentence, invalid, link},
};

const PARTITION: Field = Field::required("partition", "Partition");

pub(super) const ELECT_LEADERS: ChangeKind = ChangeKind {
    name: "elect-leaders",
    title: "Elect preferred leaders",
    section: Section::Topics,
    fields: &[Field::optional("topic", "Topic", "Empty means all."), ANY_PARTITION],
    plan: |cx, form| Box::pin(async move { elect(&cx, &form) }),
};

pub(super) const REASSIGN: ChangeKind = ChangeKind {
    name: "reassign",
    title: "Reassign partition",
    section: Section::Topics,
    fields: &[
        TOPIC,
        PARTITION,
        Field::required("replicas", "Replicas")
            .hint("Node ids, such as 2,3,1. The first is the preferred leader."),
    ],
    plan: |cx, form| Box::pin(reassign(cx, form)),
};

pub(super) const CANCEL_REASSIGNMENT: ChangeKind = ChangeKind {
    name: "cancel-reassignment",
    title: "Cancel reassignment",
    section: Section::Topics,
    fields: &[TOPIC, PARTITION],
    plan: |cx, form| Box::pin(async move { cancel(&cx, &form) }),
};

pub(super) const ABORT_TRANSACTION: ChangeKind = ChangeKind {
    name: "abort-transaction",
    title: "Abort transaction",
    section: Section::Transactions,
    fields: &[
        TOPIC,
        PARTITION,
        Field::required("start_offset", "Start offset")
            .hint("The offset of the transaction's first record in the partition."),
    ],
    plan: |cx, form| Box::pin(abort(cx, form)),
};

fn elect(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let image = cx.image();
    let access = cx.access();
    let (mut topics, back) = match (form.get("topic"), form.get("partition")) {
        ("", "") => (image.topics().cloned().collect(), BackLink::to("the nodes", "/nodes", &[])),
        ("", _) => return Err(invalid("Name the topic of the partition.")),
        (name, _) => (vec![offsets::topic(cx, form)?], back_to(name)),
    };
    topics.retain(|topic| access.sees_topic(&topic.name));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let mut ready = Vec::new();
    let mut unready_count = 0;
    for topic in &topics {
        for partition in offsets::partitions(topic, form)? {
            let info = &topic.partitions[&partition.1];
            let preferred = info.preferred_leader();
            match info.isr.contains(&preferred) && image.is_active(preferred) {
                _ if info.leader == preferred => (),
                true => ready.push((partition, info.leader, preferred)),
                false => unready_count += 1,
            }
        }
    }
    let unready = counted(unready_count, "partition");
    let unready = format!(
        "The preferred leader of {unready} is offline or not in the ISR, and cannot be elected."
    );
    if ready.is_empty() {
        return Err(invalid(match unready_count {
            0 => "The preferred leaders lead already.",
            _ => &unready,
        }));
    }
    let rows = ready.iter().map(|((topic, index), old, new)| {
        let old = html! { @if 0 <= *old { (link::node(*old)) } @else { "none" } };
        [link::partition(topic, *index).to_html(), old, link::node(*new).to_html()]
    });
    let details = table(["Partition", "Leader now", "New leader"], rows);
    let command = ToolCommand::new(cx, "leader-election").words("--election-type preferred");
    let command = match &ready[..] {
        [((topic, index), ..)] => command.option("topic", topic).option("partition", index),
        _ => {
            let entries = ready
                .iter()
                .map(|((topic, index), ..)| json!({"topic": topic, "partition": index}));
            command.file("path-to-json-file", json!({"partitions": entries.collect::<Vec<_>>()}))
        }
    };
    let partitions = ready.iter().map(|((topic, index), ..)| (topic, *index));
    let partitions = by_topic(partitions, |name, indexes| {
        TopicPartitions::default().with_topic(name).with_partitions(indexes)
    });
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(partitions));
    let count = counted(ready.len(), "partition");
    let effect = sentence! { "The preferred leader takes over in " (count) ". It is in the ISR, so no committed record is lost." };
    let plan = ChangePlan::new(cx, command, back, move |client, _| async move {
        send_election(client, request).await?;
        Ok(format!("Elected the preferred leader of {count}."))
    });
    let plan = plan.effect(effect).warning_if(0 < unready_count, sentence! { (unready) });
    let basis: String =
        ready.iter().map(|(at, _, new)| offsets::pin(at, i64::from(*new))).collect();
    Ok(plan.details("Leaders", details).basis(basis))
}

async fn send_election(mut client: Client, request: ElectLeadersRequest) -> PageResult<()> {
    let request = request.with_timeout_ms(client.timeout_ms());
    let response = client.any(2, &request).await?;
    refused(response.error_code, None)?;
    let mut elected_count = 0;
    let mut failure = None;
    for topic in response.replica_election_results {
        for result in topic.partition_result {
            let partition = (topic.topic.to_string(), result.partition_id);
            match refused(result.error_code, result.error_message.as_ref()) {
                Err(refusal) if refusal.code != ErrorCode::ElectionNotNeeded => {
                    failure
                        .get_or_insert_with(|| offsets::of_partition(&partition, refusal.into()));
                }
                _ => elected_count += 1,
            }
        }
    }
    failure.map_or(Ok(()), |mut failure| {
        if 0 < elected_count {
            let elected = counted(elected_count, "other partition");
            failure.message += &format!(" The election succeeded in {elected}.");
        }
        Err(failure)
    })
}

async fn reassign(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let ((partition, info), image) = (partition(&cx, &form)?, cx.image());
    let mut new: Vec<i32> = Vec::new();
    for word in form.get("replicas").split([',', ' ']).filter(|it| !it.is_empty()) {
        match word.parse() {
            Ok(id) if new.contains(&id) => {
                return Err(invalid(format!("Node {id} is named twice.")));
            }
            Ok(id) if image.brokers.contains_key(&id) => new.push(id),
            _ => return Err(invalid(format!("There is no broker {word}."))),
        }
    }
    if new.is_empty() || new == info.replicas && !info.is_reassigning() {
        let why = format!("Name other replicas. The partition has {:?}.", info.replicas);
        return Err(invalid(why));
    }
    let added = without(&new, &info.replicas);
    let removed = without(&info.replicas, &new);
    let size = size(&cx, info.leader, &partition).await;
    let effect = sentence! {
        "The replicas of " (link::partition(&partition.0, partition.1)) " change from " (nodes(&info.replicas)) " to " (nodes(&new)) ". "
        (match (added.len() as u64, size) {
            (0, _) => sentence! { "No new replica has to be copied." },
            (count, Some(size)) => sentence! { (ui::fmt::bytes(size.saturating_mul(count))) " are copied to " (nodes(&added)) ". The console sets no throttle." },
            (_, None) => sentence! { "The log is copied to " (nodes(&added)) ". Its size is unknown, because its leader has not reported it." },
        })
        [if !removed.is_empty() => " The log is then deleted on " (nodes(&removed)) "."]
    };
    let mut offline = added;
    offline.retain(|id| !image.is_active(*id));
    let waits = sentence! { "The reassignment waits for " (nodes(&offline)) " to be online." };
    let factor = info.replicas.len() - info.adding_replicas.len().min(info.replicas.len());
    let shrinks =
        sentence! { "The replication factor falls from " (factor) " to " (new.len()) "." };
    let is_shrinking = new.len() < factor;
    let command = reassignment_command(&cx, "--execute --additional", &partition, &new);
    let plan = reassignment(&cx, command, partition, Some(new), "Started");
    let replaces = sentence! { "This replaces the reassignment that is under way." };
    let plan = plan.effect(effect).warning_if(!offline.is_empty(), waits);
    let plan = plan.warning_if(is_shrinking, shrinks).warning_if(info.is_reassigning(), replaces);
    Ok(plan.basis(format!("{:?}", info.replicas)))
}

fn cancel(cx: &PageCx, form: &Params) -> PageResult<ChangePlan> {
    let (partition, info) = partition(cx, form)?;
    if !info.is_reassigning() {
        return Err(invalid("No reassignment of this partition is under way."));
    }
    let old = without(&info.replicas, &info.adding_replicas);
    let effect = sentence! {
        (link::partition(&partition.0, partition.1)) " keeps its replicas on " (nodes(&old)) "."
        [if !info.adding_replicas.is_empty() => " The copy on " (nodes(&info.adding_replicas)) " is deleted."]
    };
    let command = reassignment_command(cx, "--cancel --preserve-throttles", &partition, &old);
    let plan = reassignment(cx, command, partition, None, "Cancelled");
    Ok(plan.effect(effect).basis(format!("{:?} {old:?}", info.replicas)))
}

/// Plans a reassignment to `replicas`, or with `None` the cancellation of the current one.
fn reassignment(
    cx: &PageCx,
    command: ToolCommand,
    (topic, index): TopicPartition,
    replicas: Option<Vec<i32>>,
    verb: &'static str,
) -> ChangePlan {
    let partition = ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(replicas.map(|ids| ids.into_iter().map(BrokerId).collect()));
    let wanted =
        ReassignableTopic::default().with_name(topic_name(&topic)).with_partitions(vec![partition]);
    ChangePlan::new(cx, command, back_to(&topic), move |mut client, _| async move {
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(vec![wanted])
            .with_timeout_ms(client.timeout_ms());
        let response = client.any(1, &request).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        for result in response.responses.iter().flat_map(|it| &it.partitions) {
            refused(result.error_code, result.error_message.as_ref())?;
        }
        Ok(format!("{verb} the reassignment of {topic}-{index}."))
    })
}

fn reassignment_command(
    cx: &PageCx,
    action: &'static str,
    (topic, index): &TopicPartition,
    replicas: &[i32],
) -> ToolCommand {
    let file = json!({"partitions": [{"topic": topic, "partition": index, "replicas": replicas}]});
    ToolCommand::new(cx, "reassign-partitions").words(action).file("reassignment-json-file", file)
}

/// Returns the bytes of a replica on a broker's disk.
async fn size(cx: &PageCx, broker: i32, (topic, index): &TopicPartition) -> Option<u64> {
    let wanted = DescribableLogDirTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![*index]);
    let request = DescribeLogDirsRequest::default().with_topics(Some(vec![wanted]));
    let response = cx.client().at(broker, 4, &request).await.ok()?;
    let topics = response.results.iter().flat_map(|it| &it.topics);
    let replica = topics.flat_map(|it| &it.partitions).find(|it| !it.is_future_key)?;
    replica.partition_size.try_into().ok()
}

async fn abort(cx: PageCx, form: Params) -> PageResult<ChangePlan> {
    let (partition, _) = partition(&cx, &form)?;
    let topic = form.get("topic");
    let index = partition.1;
    let offset: i64 = form.number("start_offset")?.unwrap_or(-1);
    let producers = cx.client().describe_producers(std::slice::from_ref(&partition), None).await?;
    let mut producers = producers.into_values().flatten();
    // A negative offset must match nothing, because a producer without an open transaction has the start offset -1.
    let producer = producers.find(|it| 0 <= offset && it.current_txn_start_offset == offset);
    let missing =
        || invalid(format!("No open transaction starts at offset {offset} of {topic}-{index}."));
    let producer = producer.ok_or_else(missing)?;
    let marker = AbortMarker {
        producer_id: producer.producer_id.0,
        producer_epoch: producer.producer_epoch.try_into().map_err(invalid)?,
        // The epoch is -1 if the producer has no marker in the partition. Then 0 is sent, which fences no coordinator.
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    let effect = sentence! {
        "The records of producer " (marker.producer_id) " in " (link::partition(topic, index)) " are aborted from "
        (link::record(topic, index, offset)) " on. Consumers with " [Code: "read_committed"] " skip them, and no longer wait for this transaction."
    };
    let risk = match owner(&cx, producer.producer_id, &partition).await {
        Ok(Some(id)) => finding(
            Level::Critical,
            sentence! {
                "This transaction does not hang: the coordinator of " (link::transaction(&id)) " will end it. "
                "If its producer commits after this abort, the records in this partition are lost while those in others count."
            },
        ),
        Ok(None) => finding(
            Level::Info,
            sentence! { "No transactional id that you may describe has this transaction open." },
        ),
        Err(err) => finding(
            Level::Warning,
            sentence! { "It is unknown whether a coordinator will still end this transaction: " (err.to_string()) },
        ),
    };
    let command = ToolCommand::new(&cx, "transactions")
        .words("abort")
        .option("topic", topic)
        .option("partition", index)
        .option("start-offset", offset);
    let back = BackLink::to("the transactions", "/transactions", &[]);
    let done = format!("Aborted the transaction at offset {offset} of {topic}-{index}.");
    let plan = ChangePlan::new(&cx, command, back, move |mut client, _| async move {
        client.abort_transaction(&partition, marker).await?;
        Ok(done)
    });
    let plan = plan.effect(effect).findings([risk]).confirmed_by(topic);
    Ok(plan.basis(format!("{} {}", marker.producer_id, marker.producer_epoch)))
}

/// Returns the transactional id whose coordinator will write a marker for this producer to the partition.
async fn owner(
    cx: &PageCx,
    producer: ProducerId,
    (topic, index): &TopicPartition,
) -> Result<Option<String>, client::Error> {
    let mut client = cx.client();
    let request = ListTransactionsRequest::default().with_producer_id_filters(vec![producer]);
    let Some((_, listed)) = client.list_transactions(&request).await?.pop() else {
        return Ok(None);
    };
    let described = client.describe_transaction(&listed.transactional_id).await?;
    let mut topics = described.into_iter().flat_map(|(_, state)| state.topics);
    let has_partition =
        topics.any(|it| it.topic.as_str() == topic && it.partitions.contains(index));
    Ok(has_partition.then(|| listed.transactional_id.to_string()))
}

/// Returns the one partition that the form names.
fn partition(cx: &PageCx, form: &Params) -> PageResult<(TopicPartition, Arc<PartitionInfo>)> {
    let topic = offsets::topic(cx, form)?;
    let index = form.number("partition")?.unwrap_or(-1);
    let missing = || invalid(format!("{} has no partition {index}.", topic.name));
    let info = topic.partitions.get(&index).ok_or_else(missing)?;
    Ok(((topic.name.to_string(), index), Arc::clone(info)))
}

fn without(ids: &[i32], others: &[i32]) -> Vec<i32> {
    ids.iter().copied().filter(|id| !others.contains(id)).collect()
}

/// Names nodes without links, as in `node 1` or `nodes 2, 3`.
fn nodes(ids: &[i32]) -> Sentence {
    let list: Vec<String> = ids.iter().map(i32::to_string).collect();
    sentence! { "node" [if ids.len() != 1 => "s"] " " (list.join(", ")) }
}
