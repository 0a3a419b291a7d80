//! The requests to the cluster: topics, offsets, and the records of `__remote_log_metadata`.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use client::{
    BrokerError, Client, EARLIEST, Error, FETCH_BY_NAME, LATEST, PartitionFetch,
    describe_configs_request, fetch_request, fetched_partitions, leaderless, metadata_request,
    refused, topic_name, unknown_partition,
};
use kafka_protocol::messages::{
    ProduceRequest,
    produce_request::{PartitionProduceData, TopicProduceData},
};
use network::clock;
use protocol::{
    batch::{Batch, BatchBuilder, BatchHeader},
    error::ErrorCode,
};
use tiered::{
    bucket::ListedSegment,
    metadata::{self, TOPIC},
    restoring::NO_WRITES,
    segment::{PartitionId, RemoteSegment, SegmentState},
};

use super::{
    ENABLE,
    progress::ProgressReporter,
    survey::{LogOffsets, SurveyedTopic, TieringSurvey},
};
use crate::{ToolError, configs::ConfigResourceType};

pub(super) const TIERED: (&str, &str) = ("remote.storage.enable", "true");

const EARLIEST_LOCAL: i64 = -4;

/// The size at which a batch of metadata is sent: well below the default `max.message.bytes`.
const BATCH_SIZE: usize = 256 << 10;

const FETCH_SIZE: i32 = 4 << 20;

/// The time for which a Fetch waits, because a broker needs a moment to read records from remote storage.
const FETCH_WAIT_MS: i32 = 500;

/// The largest decompressed batch of metadata.
const RECORDS_SIZE_MAX: usize = 64 << 20;

pub(super) struct TieredCluster {
    pub(super) client: Client,
    pub(super) survey: TieringSurvey,
    /// The metadata topic, as it was first seen.
    metadata_topic: Option<SurveyedTopic>,
    /// The next offset to read, by metadata partition.
    positions: HashMap<i32, i64>,
}

impl TieredCluster {
    pub(super) fn new(client: Client, only: Option<&str>) -> Self {
        Self {
            client,
            survey: TieringSurvey { only: only.map(str::to_owned), ..TieringSurvey::default() },
            metadata_topic: None,
            positions: HashMap::new(),
        }
    }

    /// Brings the survey up to date. `listed` names the topics that have objects.
    ///
    /// The order of the requests keeps a running cluster from showing a gap. A copy is recorded before the local start offset passes it,
    /// and the log start offset passes a segment before its deletion is recorded.
    pub(super) async fn refresh(
        &mut self,
        listed: impl Iterator<Item = &str>,
        progress: &mut ProgressReporter<'_>,
    ) -> Result<(), ToolError> {
        self.read_metadata(progress).await?;
        let described = self.survey.catalog.segments().map(|it| it.topic.as_str());
        let mut remote: BTreeSet<&str> = described.collect();
        remote.extend(listed.map(|name| -> &str { name }));
        let remote: BTreeSet<String> = remote.into_iter().map(str::to_owned).collect();
        let names = match &self.survey.only {
            Some(only) => BTreeSet::from([only.clone()]),
            None => {
                let all = self.client.metadata(None).await?.topics.into_iter();
                let all = all.filter_map(|it| Some(it.name?.to_string()));
                all.chain(remote.iter().cloned()).collect()
            }
        };
        self.survey.topics = self.topics(None, &names).await?;
        let mut topics = self.survey.topics.clone();
        topics.retain(|name, it| it.is_tiered || remote.contains(name));
        let local_starts = self.offsets(&topics, EARLIEST_LOCAL).await?;
        let ends = self.offsets(&topics, LATEST).await?;
        self.read_metadata(progress).await?;
        let starts = self.offsets(&topics, EARLIEST).await?;
        let bounds = starts.into_iter().filter_map(|(id, start)| {
            let local_start = *local_starts.get(&id)?;
            let end = *ends.get(&id)?;
            Some((id, LogOffsets { start, local_start, end }))
        });
        self.survey.bounds = bounds.collect();
        Ok(())
    }

    /// Requests the topics that can be undeleted, if any segment has a topic id that the cluster lacks.
    pub(super) async fn find_deleted_topics(
        &mut self,
        listed: &[ListedSegment],
    ) -> Result<(), ToolError> {
        let survey = &self.survey;
        let recorded = survey.catalog.segments().map(|it| (it.topic.as_str(), it.partition));
        let mut all = listed.iter().map(|it| (it.topic(), it.partition())).chain(recorded);
        if all.all(|(name, partition)| survey.topic(name, partition).is_some()) {
            return Ok(());
        }
        drop(all);
        self.survey.deleted =
            match self.client.retry(async |client| client.deleted_topics().await).await {
                // Apache Kafka has no undelete, and so keeps no deleted topics.
                Err(Error::Refused(refusal)) if refusal.code == ErrorCode::UnsupportedVersion => {
                    HashMap::new()
                }
                deleted => deleted?.into_iter().map(|it| (it.topic_id, it.name)).collect(),
            };
        Ok(())
    }

    /// Returns the header of the log's batch that holds `offset` or follows it. Fails at once if a remote segment cannot be read.
    pub(super) async fn batch_at(
        &mut self,
        topic: &str,
        index: i32,
        offset: i64,
    ) -> Result<Option<BatchHeader>, Error> {
        let read = async |client: &mut Client| match fetch(client, topic, index, offset, 1).await {
            Err(Error::Refused(it))
                if [ErrorCode::KafkaStorageError, ErrorCode::CorruptMessage].contains(&it.code) =>
            {
                Ok(Err(it))
            }
            batches => batches.map(Ok),
        };
        Ok(self.client.retry(read).await??.first().map(|it| *it.header()))
    }

    /// Fails unless every broker sees these topics as the survey does. A broker that lags may not know a new or newly tiered topic.
    pub(super) async fn confirm(&mut self, names: &BTreeSet<String>) -> Result<(), ToolError> {
        for broker in self.client.brokers().await?.into_keys() {
            let theirs = self.topics(Some(broker), names).await?;
            let differs = |name: &&String| theirs.get(*name) != self.survey.topics.get(*name);
            if let Some(name) = names.iter().find(differs) {
                return Err(ToolError::Refused(format!(
                    "The brokers disagree about the topic {name}, or it has just changed. Repeat the command."
                )));
            }
        }
        Ok(())
    }

    pub(super) async fn until_all_brokers_allow_writes(
        &mut self,
        name: &str,
    ) -> Result<(), ToolError> {
        let names = BTreeSet::from([name.to_owned()]);
        let check = async |client: &mut Client| {
            for broker in client.brokers().await?.into_keys() {
                if topics(client, Some(broker), &names)
                    .await?
                    .values()
                    .any(|it| it.is_being_restored)
                {
                    let why = format!(
                        "The topic {name} is restored, but broker {broker} still refuses writes to it."
                    );
                    return Err(BrokerError::new(ErrorCode::RequestTimedOut, why).into());
                }
            }
            Ok(())
        };
        Ok(self.client.retry(check).await?)
    }

    /// Fails if the survey is limited to a name that neither the cluster, its metadata nor the bucket knows.
    pub(super) fn check_topic_is_known(&self, has_objects: bool) -> Result<(), ToolError> {
        let survey = &self.survey;
        match &survey.only {
            Some(name)
                if !has_objects && survey.topics.is_empty() && survey.segments().is_empty() =>
            {
                Err(ToolError::Refused(format!(
                    "Neither the cluster nor the bucket has a topic {name}."
                )))
            }
            _ => Ok(()),
        }
    }

    /// Commits the segments as finished. The newest of each partition goes first, because the leader of an empty log continues after the
    /// newest segment that it sees.
    pub(super) async fn record_finished(
        &mut self,
        mut segments: Vec<&RemoteSegment>,
        progress: &mut ProgressReporter<'_>,
    ) -> Result<(), ToolError> {
        segments.sort_by_key(|it| (it.partition, -it.end_offset));
        // Each segment gets a record for the start of its copy and one for the end. A broker that knows the segment ignores the first.
        let values = |it: &RemoteSegment| metadata::found(it).into();
        let mut done = 0;
        let on_written = |count| {
            done += count;
            progress.step("Writing metadata", done, segments.len());
        };
        self.write(&segments, values, on_written).await
    }

    /// Commits a step of the segments' deletion.
    pub(super) async fn record(
        &mut self,
        segments: &[&RemoteSegment],
        state: SegmentState,
    ) -> Result<(), ToolError> {
        let values =
            |it: &RemoteSegment| vec![metadata::updated(it, state, it.broker_id, clock::now())];
        self.write(segments, values, drop).await
    }

    async fn write(
        &mut self,
        segments: &[&RemoteSegment],
        values: impl Fn(&RemoteSegment) -> Vec<Bytes>,
        mut on_written: impl FnMut(usize),
    ) -> Result<(), ToolError> {
        let partition_count = self.metadata_topic().await?.partition_count;
        let mut by_partition: BTreeMap<i32, Vec<&RemoteSegment>> = BTreeMap::new();
        for segment in segments {
            let index = metadata::partition_of(segment.partition, partition_count);
            by_partition.entry(index).or_default().push(segment);
        }
        for (index, segments) in by_partition {
            let mut segments = segments.into_iter();
            loop {
                let mut builder = BatchBuilder::new();
                let mut count = 0;
                while builder.size() < BATCH_SIZE
                    && let Some(segment) = segments.next()
                {
                    for value in values(segment) {
                        builder.push(clock::now(), None, Some(&value), &[]);
                    }
                    count += 1;
                }
                let Some(batch) = builder.build() else { break };
                // A repeated record changes nothing, so a batch may be sent twice.
                let written =
                    self.client.retry(async |client| produce(client, index, &batch).await).await;
                written.map_err(|err| metadata_failure("write to", index, &err))?;
                on_written(count);
            }
        }
        Ok(())
    }

    /// Reads all metadata records that were committed before the call into the catalog.
    async fn read_metadata(
        &mut self,
        progress: &mut ProgressReporter<'_>,
    ) -> Result<(), ToolError> {
        let topic = self.metadata_topic().await?;
        let mut bounds = Vec::new();
        for time in [EARLIEST, LATEST] {
            let wanted =
                topic.partitions().map(|it| ((TOPIC.to_owned(), it.index), time)).collect();
            bounds
                .push(self.client.retry(async |client| client.list_offsets(&wanted).await).await?);
        }
        for (((_, index), start), end) in bounds[0].iter().zip(bounds[1].values()) {
            let failed = |err: Error| metadata_failure("read", *index, &err);
            let [start, end] =
                [start, end].map(|it| it.clone().map(|it| it.offset).map_err(Error::Refused));
            let start = start.map_err(failed)?;
            let end = end.map_err(failed)?;
            let mut offset = self.positions.get(index).copied().unwrap_or(start);
            if end < offset {
                return Err(changed());
            }
            while offset < end {
                let batches = self
                    .client
                    .retry(async |client| fetch(client, TOPIC, *index, offset, FETCH_SIZE).await)
                    .await;
                for batch in batches.map_err(failed)? {
                    offset = batch.header().next_offset();
                    self.apply(&batch).map_err(|err| metadata_failure("read", *index, &err))?;
                }
                progress.tell(|| format!("Reading {TOPIC}-{index}: offset {offset} of {end}"));
            }
            self.positions.insert(*index, offset);
        }
        Ok(())
    }

    fn apply(&mut self, batch: &Batch) -> Result<(), protocol::batch::BatchError> {
        if !batch.header().is_control() {
            for record in Batch::parse_checked(batch.bytes().clone())?.records(RECORDS_SIZE_MAX)? {
                if let Some(value) = record?.value {
                    self.survey.catalog.apply(value);
                }
            }
        }
        Ok(())
    }

    async fn metadata_topic(&mut self) -> Result<SurveyedTopic, ToolError> {
        let names = BTreeSet::from([TOPIC.to_owned()]);
        let topic = self.topics(None, &names).await?.remove(TOPIC).ok_or_else(|| {
            ToolError::Refused(format!(
                "The cluster has no topic {TOPIC}. Brokers create it soon after they start with {ENABLE}=true."
            ))
        })?;
        if *self.metadata_topic.get_or_insert(topic) == topic { Ok(topic) } else { Err(changed()) }
    }

    /// Returns the named topics that exist, according to `broker`, or to any broker for `None`.
    ///
    /// They are requested by name. A request for all topics would omit those that the principal may not describe, as if they were deleted.
    async fn topics(
        &mut self,
        broker: Option<i32>,
        names: &BTreeSet<String>,
    ) -> Result<BTreeMap<String, SurveyedTopic>, ToolError> {
        Ok(self.client.retry(async |client| topics(client, broker, names).await).await?)
    }

    /// Returns the offsets at `time` of the partitions whose leaders respond.
    async fn offsets(
        &mut self,
        topics: &BTreeMap<String, SurveyedTopic>,
        time: i64,
    ) -> Result<HashMap<PartitionId, i64>, ToolError> {
        let partitions = topics.iter().flat_map(|(name, topic)| {
            topic.partitions().map(|it| ((name.clone(), it.index), time))
        });
        let wanted: BTreeMap<_, _> = partitions.collect();
        let list = async |client: &mut Client| {
            let mut wanted = wanted.clone();
            client.take_leaderless(&mut wanted).await?;
            client.list_offsets(&wanted).await
        };
        let offsets =
            self.client.retry(list).await?.into_iter().filter_map(|((name, index), listed)| {
                let topic_id = topics.get(&name)?.id;
                Some((
                    PartitionId { topic_id, index },
                    listed.ok().filter(|it| 0 <= it.offset)?.offset,
                ))
            });
        Ok(offsets.collect())
    }
}

async fn topics(
    client: &mut Client,
    broker: Option<i32>,
    names: &BTreeSet<String>,
) -> Result<BTreeMap<String, SurveyedTopic>, Error> {
    let request = metadata_request(Some(&Vec::from_iter(names.iter().map(String::as_str))[..]));
    let response = match broker {
        Some(broker) => client.at(broker, 12, &request).await?,
        None => client.any(12, &request).await?,
    };
    let mut topics = BTreeMap::new();
    for topic in response.topics {
        let name = topic.name.unwrap_or_default().to_string();
        if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
            refused(topic.error_code, None).map_err(|err| naming(&name, &err))?;
            let topic = SurveyedTopic {
                id: topic.topic_id,
                partition_count: topic.partitions.len().try_into().unwrap_or(i32::MAX),
                is_tiered: false,
                is_being_restored: false,
            };
            topics.insert(name, topic);
        }
    }
    let described = Vec::from_iter(topics.keys().filter(|name| *name != TOPIC));
    let keys = [TIERED.0, NO_WRITES.0];
    let request =
        describe_configs_request(ConfigResourceType::Topic.resource(), &described, Some(&keys));
    if request.resources.is_empty() {
        return Ok(topics);
    }
    let response = match broker {
        Some(broker) => client.at(broker, 4, &request).await?,
        None => client.any(4, &request).await?,
    };
    for result in response.results {
        // If the topic was deleted meanwhile, the next attempt sees that.
        refused(result.error_code, None).map_err(|err| naming(&result.resource_name, &err))?;
        let has = |(key, value): (&str, &str)| {
            let mut values = result
                .configs
                .iter()
                .filter(|it| *it.name == *key)
                .filter_map(|it| it.value.as_ref());
            values.any(|it| it.trim().eq_ignore_ascii_case(value))
        };
        if let Some(topic) = topics.get_mut(&*result.resource_name) {
            topic.is_tiered = has(TIERED);
            topic.is_being_restored = has(TIERED) && has(NO_WRITES);
        }
    }
    Ok(topics)
}

/// Fetches at least one batch of a partition, from an offset below its high watermark.
async fn fetch(
    client: &mut Client,
    topic: &str,
    index: i32,
    offset: i64,
    max_bytes: i32,
) -> Result<Vec<Batch>, Error> {
    let leader = leader(client, topic, index).await?;
    let request = fetch_request(&[PartitionFetch::new(topic, index, offset, max_bytes)])
        .with_max_bytes(max_bytes)
        .with_min_bytes(1)
        .with_max_wait_ms(FETCH_WAIT_MS);
    let response = client.at(leader, FETCH_BY_NAME, &request).await?;
    let data = fetched_partitions(response)?.next().ok_or_else(unknown_partition)?.data;
    refused(data.error_code, None)?;
    let batches = Batch::whole(data.records.unwrap_or_default());
    let batches =
        batches.map_err(|err| BrokerError::new(ErrorCode::CorruptMessage, err.to_string()))?;
    if batches.last().is_some_and(|it| offset <= it.header().last_offset()) {
        Ok(batches)
    } else {
        Err(BrokerError::new(
            ErrorCode::OffsetNotAvailable,
            format!("The leader returns no record at offset {offset}."),
        )
        .into())
    }
}

async fn produce(client: &mut Client, index: i32, batch: &Batch) -> Result<(), Error> {
    let partition =
        PartitionProduceData::default().with_index(index).with_records(Some(batch.bytes().clone()));
    let topic = TopicProduceData::default()
        .with_name(topic_name(TOPIC))
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(client.timeout_ms() / 2)
        .with_topic_data(vec![topic]);
    let leader = leader(client, TOPIC, index).await?;
    let response = client.at(leader, 12, &request).await?;
    let outcome = response.responses.iter().flat_map(|it| &it.partition_responses).next();
    let outcome = outcome.ok_or_else(unknown_partition)?;
    Ok(refused(outcome.error_code, outcome.error_message.as_ref())?)
}

async fn leader(client: &mut Client, topic: &str, index: i32) -> Result<i32, Error> {
    let leaders = client.leaders(&[topic]).await?;
    Ok(leaders.leader(&(topic.to_owned(), index)).map_err(|_| leaderless())?)
}

fn naming(topic: &str, refusal: &BrokerError) -> BrokerError {
    BrokerError::new(refusal.code, format!("Cannot describe the topic {topic}: {refusal}"))
}

fn metadata_failure(action: &str, index: i32, err: &dyn std::fmt::Display) -> ToolError {
    ToolError::Refused(format!("Cannot {action} {TOPIC}-{index}: {err}"))
}

fn changed() -> ToolError {
    ToolError::Refused(format!(
        "{TOPIC} has lost records or was replaced while it was read. Repeat the command."
    ))
}
