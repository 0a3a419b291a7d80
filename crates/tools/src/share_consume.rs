//! `sordini share-consume`: the equivalent of `kafka-console-share-consumer.sh`. It prints a share group's records to standard output.
//!
//! Printed records are accepted, or released or rejected if an option says so. Records that were fetched and not printed are released.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::Ordering,
    time::Duration,
};

use clap::Args;
use client::{Client, TopicPartition, consumer::RecordChunk, refused, topic_name};
use kafka_protocol::{
    messages::{
        GroupId, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
        share_acknowledge_request as acknowledge, share_fetch_request as fetch,
        share_fetch_response::{AcquiredRecords, PartitionData},
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use storage::properties::encode_uuid;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{
    ConnectionOptions, ToolConsole, ToolResult,
    consume::{FormatterOptions, RecordOrigin, RecordPrinter},
    required,
    signals::stop_on_signal,
    units,
};

/// The time that a fetch waits for records, and so the longest delay before an interrupt is noticed.
const FETCH_WAIT_MS: i32 = 500;

/// The limits for one response.
const RECORDS_MAX: i32 = 500;
const BYTES_MAX: i32 = 50 << 20;

/// The acknowledgement types.
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// The epoch that closes a share session, and with which a member leaves its group.
const FINAL_EPOCH: i32 = -1;

#[derive(Debug, Args)]
pub struct ShareConsumeOptions {
    #[command(flatten)]
    connection: ConnectionOptions,
    /// The topic to read
    #[arg(long, value_name = "topic")]
    topic: Option<String>,
    /// The share group to join
    #[arg(long, value_name = "id", default_value = "console-share-consumer")]
    group: String,
    /// End after this number of records
    #[arg(long, value_name = "count")]
    max_messages: Option<u64>,
    /// End if no record arrives for this time
    #[arg(long, value_name = "ms", value_parser = units::parse_ms::<u64>)]
    timeout_ms: Option<u64>,
    /// Give the records back after they were printed
    #[arg(long, conflicts_with = "reject")]
    release: bool,
    /// Reject the records after they were printed: no other member gets them
    #[arg(long)]
    reject: bool,
    #[command(flatten)]
    formatting: FormatterOptions,
}

pub(super) async fn run(options: ShareConsumeOptions, console: &mut ToolConsole) -> ToolResult {
    options.connection.require_servers()?;
    let topic = required(options.topic.as_deref(), "topic")?;
    let properties = options.connection.properties(None, &[])?;
    let mut printer = RecordPrinter::new(&options.formatting, &options.connection, &properties)?;
    let settings = options.connection.settings("sordini-share-consume")?;
    let client = options.connection.connect(settings, console).await?;
    let mut member = ShareGroupMember {
        client,
        group: options.group.clone(),
        id: StrBytes::from_string(encode_uuid(Uuid::new_v4())),
        epoch: 0,
        heard_at: Instant::now(),
        heartbeat_interval: Duration::ZERO,
        assigned: BTreeMap::new(),
        sessions: BTreeMap::new(),
        acknowledgements: BTreeMap::new(),
    };
    let mut printed = 0;
    let outcome = read(&mut member, topic, &options, &mut printer, &mut printed, console).await;
    let left = member.leave().await;
    let told = console.flush();
    console.error(&format!("Processed a total of {printed} messages"));
    outcome.and(left).and(told)
}

async fn read(
    member: &mut ShareGroupMember,
    topic: &str,
    options: &ShareConsumeOptions,
    printer: &mut RecordPrinter,
    printed: &mut u64,
    console: &mut ToolConsole,
) -> ToolResult {
    let stopping = stop_on_signal();
    let timeout = options.timeout_ms.map(Duration::from_millis);
    let kind = match (options.release, options.reject) {
        (true, _) => RELEASE,
        (_, true) => REJECT,
        _ => ACCEPT,
    };
    let is_over = |printed: u64| options.max_messages.is_some_and(|max| max <= printed);
    let mut records_at = Instant::now();
    while !is_over(*printed) && !stopping.load(Ordering::Relaxed) {
        if timeout.is_some_and(|timeout| timeout <= records_at.elapsed()) {
            return Ok(());
        }
        member.client.begin_operation();
        member.heartbeat_if_due(topic).await?;
        for delivery in member.fetch().await? {
            let chunk = &delivery.chunk;
            let mut acks = Vec::new();
            for batch in chunk.batches() {
                let (batch, records) = batch?;
                for record in records.views() {
                    let record = record.map_err(|err| chunk.corrupt(&err))?;
                    let delivery_count = delivery.count_of(record.offset);
                    if delivery_count.is_none() {
                        continue;
                    }
                    let ack_type = if is_over(*printed) {
                        RELEASE
                    } else {
                        let origin =
                            RecordOrigin { partition: &chunk.partition, batch, delivery_count };
                        printer.print(origin, record, console).await?;
                        *printed += 1;
                        kind
                    };
                    acks.push((record.offset, ack_type));
                }
            }
            // Records that cannot be written are not acknowledged, so the end of the session releases them.
            console.flush()?;
            member.acknowledge_all(&delivery, &acks);
            if !acks.is_empty() {
                records_at = Instant::now();
            }
        }
    }
    Ok(())
}

/// A partition: its leader, its topic's id, and its index.
type PartitionAtLeader = (i32, Uuid, i32);

/// The batches of one partition in a response. The member has acquired only some of their offsets.
struct ShareDelivery {
    place: PartitionAtLeader,
    chunk: RecordChunk,
    acquired: Vec<AcquiredRecords>,
}

impl ShareDelivery {
    /// Returns the delivery count of an offset, or `None` if the member has not acquired it.
    fn count_of(&self, offset: i64) -> Option<i16> {
        let range =
            self.acquired.iter().find(|it| (it.first_offset..=it.last_offset).contains(&offset));
        range.map(|it| it.delivery_count)
    }
}

/// A member of a share group.
struct ShareGroupMember {
    client: Client,
    group: String,
    id: StrBytes,
    epoch: i32,
    heard_at: Instant,
    heartbeat_interval: Duration,
    assigned: BTreeMap<PartitionAtLeader, TopicPartition>,
    /// The share sessions, by the id of their leader.
    sessions: BTreeMap<i32, LeaderSession>,
    /// The pending acknowledgements for the leaders: first offset, last offset and type.
    acknowledgements: BTreeMap<PartitionAtLeader, Vec<(i64, i64, i8)>>,
}

/// The member's share session with one leader.
#[derive(Default)]
struct LeaderSession {
    next_epoch: i32,
    /// The partitions of the session. The leader delivers their records until a request lists them as forgotten.
    places: BTreeSet<PartitionAtLeader>,
}

impl ShareGroupMember {
    /// Sends a heartbeat if one is due, and takes the assignment from the response.
    async fn heartbeat_if_due(&mut self, topic: &str) -> ToolResult {
        if self.epoch != 0 && self.heard_at.elapsed() < self.heartbeat_interval {
            return Ok(());
        }
        let topics = (self.epoch == 0).then(|| vec![topic_name(topic)]);
        let request = self.heartbeat().with_subscribed_topic_names(topics);
        let group = self.group.clone();
        let outcome =
            self.client.in_group(&group, 1, &request, |response| response.error_code).await?;
        match refused(outcome.error_code, outcome.error_message.as_ref()) {
            Ok(()) => (),
            // The group does not know this member any more: it joins again.
            Err(refusal)
                if matches!(
                    refusal.code,
                    ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch
                ) =>
            {
                self.epoch = 0;
                return Ok(());
            }
            Err(refusal) => return Err(refusal.into()),
        }
        self.epoch = outcome.member_epoch;
        self.heard_at = Instant::now();
        let interval_ms = u64::try_from(outcome.heartbeat_interval_ms).unwrap_or(0);
        self.heartbeat_interval = Duration::from_millis(interval_ms);
        if let Some(assignment) = outcome.assignment {
            let metadata = self.client.metadata(Some(&[topic])).await?;
            let mut assigned = BTreeMap::new();
            for given in assignment.topic_partitions {
                let mut topics = metadata.topics.iter();
                let known = topics.find(|known| known.topic_id == given.topic_id);
                let partitions = known.into_iter().flat_map(|known| &known.partitions);
                for partition in partitions {
                    if given.partitions.contains(&partition.partition_index) {
                        let index = partition.partition_index;
                        let place = (partition.leader_id.0, given.topic_id, index);
                        assigned.insert(place, (topic.to_owned(), index));
                    }
                }
            }
            self.assigned = assigned;
        }
        Ok(())
    }

    fn heartbeat(&self) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(self.group.clone().into()))
            .with_member_id(self.id.clone())
            .with_member_epoch(self.epoch)
    }

    /// Fetches records from every leader, and acknowledges those of the previous fetch.
    async fn fetch(&mut self) -> ToolResult<Vec<ShareDelivery>> {
        let mut leaders: Vec<i32> = self.assigned.keys().map(|(leader, ..)| *leader).collect();
        leaders.dedup();
        let unused = self.sessions.keys().filter(|it| !leaders.contains(it));
        for leader in unused.copied().collect::<Vec<_>>() {
            // A failure is ignored, because the broker may be gone. Its records are then delivered again.
            let _ = self.end_session(leader).await;
        }
        if leaders.is_empty() {
            self.client.pause().await;
        }
        let mut all = Vec::new();
        for leader in leaders {
            let session = self.sessions.remove(&leader).unwrap_or_default();
            let places = self.assigned.keys().filter(|(it, ..)| *it == leader);
            let places: BTreeSet<PartitionAtLeader> = places.copied().collect();
            let revoked = session.places.difference(&places);
            let forgotten = revoked.map(|(_, topic_id, index)| {
                fetch::ForgottenTopic::default()
                    .with_topic_id(*topic_id)
                    .with_partitions(vec![*index])
            });
            let mut topics: Vec<fetch::FetchTopic> = Vec::new();
            // A partition that is forgotten has its last acknowledgements in the same request.
            for place in places.union(&session.places) {
                let mut acks = self.acknowledgements.remove(place).unwrap_or_default();
                acks.sort_unstable();
                let batches = acks.into_iter().map(|(first, last, kind)| {
                    fetch::AcknowledgementBatch::default()
                        .with_first_offset(first)
                        .with_last_offset(last)
                        .with_acknowledge_types(vec![kind])
                });
                let partition = fetch::FetchPartition::default()
                    .with_partition_index(place.2)
                    .with_acknowledgement_batches(batches.collect());
                match topics.last_mut().filter(|last| last.topic_id == place.1) {
                    Some(last) => last.partitions.push(partition),
                    None => topics.push(
                        fetch::FetchTopic::default()
                            .with_topic_id(place.1)
                            .with_partitions(vec![partition]),
                    ),
                }
            }
            let request = ShareFetchRequest::default()
                .with_group_id(Some(GroupId(self.group.clone().into())))
                .with_member_id(Some(self.id.clone()))
                .with_share_session_epoch(session.next_epoch)
                .with_max_wait_ms(FETCH_WAIT_MS)
                .with_min_bytes(1)
                .with_max_bytes(BYTES_MAX)
                .with_max_records(RECORDS_MAX)
                .with_batch_size(RECORDS_MAX)
                .with_topics(topics)
                .with_forgotten_topics_data(forgotten.collect());
            let response = self.client.at(leader, 1, &request).await?;
            match refused(response.error_code, response.error_message.as_ref()) {
                Ok(()) => (),
                // The session is gone, and the next fetch begins a new one.
                Err(refusal) if refusal.code.is_retriable() => continue,
                Err(refusal) => return Err(refusal.into()),
            }
            let next_epoch = session.next_epoch.checked_add(1).unwrap_or(1);
            self.sessions.insert(leader, LeaderSession { next_epoch, places });
            for topic in response.responses {
                for data in topic.partitions {
                    let place = (leader, topic.topic_id, data.partition_index);
                    all.extend(self.take(place, data)?);
                }
            }
        }
        Ok(all)
    }

    /// Returns the records of a partition in a response, unless the member no longer reads it there.
    fn take(
        &mut self,
        place: PartitionAtLeader,
        data: PartitionData,
    ) -> ToolResult<Option<ShareDelivery>> {
        let moves = refused(data.error_code, None).is_err_and(|it| it.code.is_retriable());
        if moves {
            // Another broker leads the partition. The member joins again, and then looks the leader up.
            self.epoch = 0;
            return Ok(None);
        }
        refused(data.error_code, data.error_message.as_ref())?;
        let Some(partition) = self.assigned.get(&place) else {
            return Ok(None);
        };
        let chunk = RecordChunk::of_all(partition.clone(), data.records.unwrap_or_default())?;
        Ok(Some(ShareDelivery { place, chunk, acquired: data.acquired_records }))
    }

    /// Notes the acknowledgements of a delivery's records. Offsets without a record are acquired too, and are acknowledged as gaps.
    fn acknowledge_all(&mut self, delivery: &ShareDelivery, acks: &[(i64, i8)]) {
        let place = delivery.place;
        for acquired in &delivery.acquired {
            let mine = acquired.first_offset..=acquired.last_offset;
            let mut next = acquired.first_offset;
            for &(offset, kind) in acks.iter().filter(|it| mine.contains(&it.0)) {
                self.skip(place, next, offset - 1);
                self.acknowledge(place, offset, kind);
                next = offset + 1;
            }
            self.skip(place, next, acquired.last_offset);
        }
    }

    fn skip(&mut self, place: PartitionAtLeader, first: i64, last: i64) {
        const GAP: i8 = 0;
        if first <= last {
            self.acknowledgements.entry(place).or_default().push((first, last, GAP));
        }
    }

    fn acknowledge(&mut self, place: PartitionAtLeader, offset: i64, kind: i8) {
        let acks = self.acknowledgements.entry(place).or_default();
        match acks.last_mut() {
            Some((_, last, same)) if *last + 1 == offset && *same == kind => *last = offset,
            _ => acks.push((offset, offset, kind)),
        }
    }

    /// Sends the pending acknowledgements to the leaders, and leaves the group.
    async fn leave(&mut self) -> ToolResult {
        while let Some(&leader) = self.sessions.keys().next() {
            self.end_session(leader).await?;
        }
        if self.epoch == 0 {
            return Ok(());
        }
        self.epoch = FINAL_EPOCH;
        let group = self.group.clone();
        let request = self.heartbeat();
        let left = self.client.in_group(&group, 1, &request, |response| response.error_code);
        refused(left.await?.error_code, None)?;
        Ok(())
    }

    /// Sends a leader the last acknowledgements, and closes the session. The leader releases all other records of this member.
    async fn end_session(&mut self, leader: i32) -> ToolResult {
        let session = self.sessions.remove(&leader).unwrap_or_default();
        let mut topics = Vec::new();
        for place @ (_, topic_id, index) in session.places {
            let Some(mut acks) = self.acknowledgements.remove(&place) else {
                continue;
            };
            acks.sort_unstable();
            let batches = acks.iter().map(|(first, last, kind)| {
                acknowledge::AcknowledgementBatch::default()
                    .with_first_offset(*first)
                    .with_last_offset(*last)
                    .with_acknowledge_types(vec![*kind])
            });
            let partition = acknowledge::AcknowledgePartition::default()
                .with_partition_index(index)
                .with_acknowledgement_batches(batches.collect());
            topics.push(
                acknowledge::AcknowledgeTopic::default()
                    .with_topic_id(topic_id)
                    .with_partitions(vec![partition]),
            );
        }
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(GroupId(self.group.clone().into())))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(FINAL_EPOCH)
            .with_topics(topics);
        let response = self.client.at(leader, 1, &request).await?;
        refused(response.error_code, response.error_message.as_ref())?;
        Ok(())
    }
}
