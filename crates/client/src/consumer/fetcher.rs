//! The consumer's fetcher: it keeps one Fetch in flight to each leader.
//!
//! The next Fetch leaves before the caller gets the records of the last one, so the broker works meanwhile. Each leader has a
//! fetch session (KIP-227), as with Kafka's Java consumer: a request names only the partitions whose position has moved.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use kafka_protocol::messages::{FetchRequest, FetchResponse};
use protocol::{batch::Batch, error::ErrorCode};
use tokio::time::Instant;

use super::{ConsumerConfig, RecordChunk};
use crate::{
    BrokerError, Client, EARLIEST, Error, FETCH_BY_NAME, FetchedPartition, Metric, PartitionFetch,
    RETRY_PAUSE, TopicPartition, fetch_request, fetched_partitions,
    metrics::SampleSummary,
    outage::OutageWarning,
    pipelines::{BrokerPipelines, PipelineEvent, ThrottledRequest},
    property::millis,
    refused,
};

/// The epochs by which a request opens and closes a session.
const OPEN: i32 = 0;
const CLOSE: i32 = -1;

/// How long a consumer that closes waits for the brokers to close its sessions.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct ConsumerFetcher {
    pub(super) client: Client,
    pub(super) outage: OutageWarning,
    config: ConsumerConfig,
    pipelines: BrokerPipelines<FetchRequest, ()>,
    /// The next offset of each partition that is read.
    positions: BTreeMap<TopicPartition, i64>,
    /// The offsets at which the partitions are no longer fetched, if there are ends. A partition that the map lacks is not fetched at all.
    pub(super) ends: Option<BTreeMap<TopicPartition, i64>>,
    /// The starting points (-1 end, -2 start) of partitions whose offset is not known yet.
    unresolved: BTreeMap<TopicPartition, i64>,
    /// The positions that a leader has refused as out of range, until their partitions have new ones.
    out_of_range: BTreeMap<TopicPartition, i64>,
    /// The session with each leader, by its id.
    sessions: BTreeMap<i32, ConsumerFetchSession>,
    /// The time of the next lookup of offsets and leaders. It is `None` while every partition is in a session.
    look_up_at: Option<Instant>,
    sizes: SampleSummary,
    record_counts: SampleSummary,
}

#[derive(Debug, Default)]
struct ConsumerFetchSession {
    /// The session's id, or 0 if the broker keeps no session.
    id: i32,
    epoch: i32,
    /// The session's partitions. The set is empty while the session waits for the next lookup.
    partitions: BTreeSet<TopicPartition>,
    /// The partitions whose position the broker does not know.
    moved: Vec<TopicPartition>,
    /// Whether the last response had no records.
    is_caught_up: bool,
}

impl ConsumerFetcher {
    pub(super) fn new(client: Client, config: ConsumerConfig) -> ConsumerFetcher {
        ConsumerFetcher {
            pipelines: BrokerPipelines::new(&client, FETCH_BY_NAME, true, config.fetch_max_wait),
            client,
            outage: OutageWarning::default(),
            config,
            positions: BTreeMap::new(),
            ends: None,
            unresolved: BTreeMap::new(),
            out_of_range: BTreeMap::new(),
            sessions: BTreeMap::new(),
            look_up_at: None,
            sizes: SampleSummary::default(),
            record_counts: SampleSummary::default(),
        }
    }

    pub(super) fn positions(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.positions
    }

    /// Whether every leader that can be reached has responded without records.
    pub(super) fn is_caught_up(&self) -> bool {
        let mut sessions = self.sessions.values();
        sessions.all(|it| it.is_caught_up || it.partitions.is_empty())
    }

    /// Whether all partitions that are read have reached their ends.
    pub(super) fn is_at_end(&self) -> bool {
        self.ends.is_some() && self.unresolved.is_empty() && self.unfinished().next().is_none()
    }

    pub(super) fn forget_all(&mut self) {
        self.positions.clear();
        self.unresolved.clear();
        self.out_of_range.clear();
        self.assign(BTreeMap::new());
    }

    /// Begins to read partitions from an offset, or from the one that a negative number means (-1 end, -2 start).
    pub(super) async fn begin(
        &mut self,
        starts: impl IntoIterator<Item = (TopicPartition, i64)>,
    ) -> Result<(), Error> {
        for (partition, start) in starts {
            self.look_up_at = Some(Instant::now());
            match start {
                0.. => _ = self.positions.insert(partition, start),
                _ => _ = self.unresolved.entry(partition).or_insert(start),
            }
        }
        self.resolve_starts().await
    }

    /// Waits for the first responses, but no longer than `until`. A partition that moves is looked up again. An unreachable broker
    /// is not an error, because the other brokers have records meanwhile.
    pub(super) async fn fetch(&mut self, until: Instant) -> Result<Vec<RecordChunk>, Error> {
        self.look_up().await?;
        self.send();
        let mut chunks = Vec::new();
        let mut event = tokio::time::timeout_at(until, self.pipelines.event()).await.ok();
        while let Some(ready) = event {
            self.handle(ready, &mut chunks)?;
            event = self.pipelines.ready_event();
        }
        self.look_up().await?;
        self.send();
        tokio::task::yield_now().await;
        Ok(chunks)
    }

    /// Closes the sessions, which would otherwise occupy the brokers' caches. A broker that does not respond evicts them later.
    pub(super) async fn close(&mut self) {
        self.forget_all();
        let closing = async {
            for (&node, session) in self.sessions.iter().filter(|(_, it)| it.id != 0) {
                let request =
                    fetch_request(&[]).with_session_id(session.id).with_session_epoch(CLOSE);
                let _ = self.client.at(node, FETCH_BY_NAME, &request).await;
            }
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
    }

    pub(super) fn metrics(&self) -> Vec<Metric> {
        let latency = &self.pipelines.latency_ms;
        let throttle = &self.pipelines.throttle_time_ms;
        vec![
            ("bytes-consumed-total", self.sizes.sum),
            ("fetch-latency-avg", latency.average()),
            ("fetch-latency-max", latency.max()),
            ("fetch-size-avg", self.sizes.average()),
            ("fetch-size-max", self.sizes.max()),
            ("fetch-throttle-time-avg", throttle.average()),
            ("fetch-throttle-time-max", throttle.max()),
            ("fetch-total", latency.count),
            ("records-consumed-total", self.record_counts.sum),
            ("records-per-request-avg", self.record_counts.average()),
        ]
    }

    fn unfinished(&self) -> impl Iterator<Item = &TopicPartition> {
        let positions = self.positions.iter();
        positions.filter(|(it, position)| **position < self.end_of(it)).map(|(it, _)| it)
    }

    pub(super) fn end_of(&self, partition: &TopicPartition) -> i64 {
        self.ends.as_ref().map_or(i64::MAX, |ends| ends.get(partition).copied().unwrap_or(0))
    }

    /// Finds the starting offsets of the partitions that have a leader, without waiting for the leaderless ones.
    async fn resolve_starts(&mut self) -> Result<(), Error> {
        if self.unresolved.is_empty() {
            return Ok(());
        }
        let mut wanted = self.unresolved.clone();
        let leaderless = self.client.take_leaderless(&mut wanted).await?;
        for (partition, listed) in self.client.list_offsets(&wanted).await? {
            self.unresolved.remove(&partition);
            let offset = listed?.offset;
            // The reset has led to the same offset again: the metadata of remote segments is lost, and no further reset would help.
            if self.out_of_range.remove(&partition) == Some(offset) {
                let (topic, index) = partition;
                let message = format!(
                    "{topic}-{index} starts at offset {offset}, but its leader does not find the records there"
                );
                return Err(BrokerError::new(ErrorCode::OffsetOutOfRange, message).into());
            }
            self.positions.insert(partition, offset);
        }
        if let Some((topic, index)) = leaderless.keys().next() {
            let message = format!("{topic}-{index} has no leader");
            let refusal = BrokerError::new(ErrorCode::LeaderNotAvailable, message);
            self.outage.note(&refusal.into());
        }
        Ok(())
    }

    /// Puts each partition into the session of its leader, if a lookup is due.
    async fn look_up(&mut self) -> Result<(), Error> {
        if self.look_up_at.is_none_or(|at| Instant::now() < at) {
            return Ok(());
        }
        match self.resolve_starts().await {
            // A topic that was deleted while its partition had no leader does not fail the lookup.
            Err(Error::Refused(it)) if it.code == ErrorCode::UnknownTopicOrPartition => (),
            resolved => _ = self.unless_unreachable(resolved)?,
        }
        let leaders = self.client.leaders_of(self.positions.keys()).await;
        self.look_up_at = Some(Instant::now() + RETRY_PAUSE);
        let Some(leaders) = self.unless_unreachable(leaders)? else {
            return Ok(());
        };
        let mut by_leader: BTreeMap<i32, BTreeSet<TopicPartition>> = BTreeMap::new();
        for partition in self.unfinished() {
            if let Ok(leader) = leaders.leader(partition)
                && leaders.address(leader).is_some()
            {
                by_leader.entry(leader).or_default().insert(partition.clone());
            }
        }
        let led: usize = by_leader.values().map(BTreeSet::len).sum();
        if led == self.unfinished().count() && self.unresolved.is_empty() {
            self.look_up_at = None;
        }
        self.assign(by_leader);
        Ok(())
    }

    /// Opens a new session with each leader whose partitions have changed.
    fn assign(&mut self, mut by_leader: BTreeMap<i32, BTreeSet<TopicPartition>>) {
        for &node in by_leader.keys() {
            self.sessions.entry(node).or_default();
        }
        for (&node, session) in &mut self.sessions {
            let partitions = by_leader.remove(&node).unwrap_or_default();
            if partitions != session.partitions {
                // The response in flight is dropped with the connection, because it is for positions that may no longer hold.
                if 0 < self.pipelines.in_flight(node) {
                    self.pipelines.disconnect(node);
                }
                session.partitions = partitions;
                session.epoch = OPEN;
                session.is_caught_up = false;
            }
        }
    }

    /// Turns the error of an unreachable broker into a warning and `None`.
    fn unless_unreachable<T>(&mut self, result: Result<T, Error>) -> Result<Option<T>, Error> {
        match result {
            Ok(value) => Ok(Some(value)),
            Err(err) if err.is_unreachable() => {
                self.outage.note(&err);
                Ok(None)
            }
            Err(err) => Err(err),
        }
    }

    fn send(&mut self) {
        for (&node, session) in &mut self.sessions {
            if session.partitions.is_empty() || 0 < self.pipelines.in_flight(node) {
                continue;
            }
            let Some(address) = self.client.addresses.get(&node) else {
                // The broker has left the cluster, so its partitions wait for the next lookup.
                session.partitions.clear();
                self.look_up_at.get_or_insert_with(Instant::now);
                continue;
            };
            let request = session.request(&self.positions, &self.config);
            self.pipelines.send(node, address, request, ());
        }
    }

    fn handle(
        &mut self,
        event: PipelineEvent<FetchRequest, ()>,
        chunks: &mut Vec<RecordChunk>,
    ) -> Result<(), Error> {
        let (PipelineEvent::Completed { node, .. } | PipelineEvent::Failed { node, .. }) = event;
        let mut session = self.sessions.remove(&node).unwrap_or_default();
        let result = match event {
            PipelineEvent::Completed { response, .. } => {
                self.read_response(&mut session, response.unwrap_or_default(), chunks)
            }
            PipelineEvent::Failed { error, .. } => {
                session.partitions.clear();
                self.look_up_soon();
                self.unless_unreachable::<()>(Err(error)).map(drop)
            }
        };
        self.sessions.insert(node, session);
        result
    }

    /// Takes the records out of a response, and moves the positions past them.
    fn read_response(
        &mut self,
        session: &mut ConsumerFetchSession,
        response: FetchResponse,
        chunks: &mut Vec<RecordChunk>,
    ) -> Result<(), Error> {
        let session_id = response.session_id;
        let fetched = match fetched_partitions(response) {
            Ok(fetched) => fetched,
            // The broker has evicted the session, or has restarted. The next request opens a new session.
            Err(refusal) if refusal.code.is_retriable() && session.epoch != OPEN => {
                session.id = 0;
                session.epoch = OPEN;
                return Ok(());
            }
            Err(refusal) => return Err(refusal.into()),
        };
        session.advance(session_id);
        let parse = if self.config.checks_crcs { Batch::parse } else { Batch::parse_checked };
        let mut size = 0.0;
        let mut record_count = 0.0;
        for FetchedPartition { topic, data, .. } in fetched {
            let partition = (topic.to_string(), data.partition_index);
            let end = self.end_of(&partition);
            if let Err(refusal) = refused(data.error_code, None) {
                self.recover(session, partition, refusal)?;
            } else if session.partitions.contains(&partition)
                && let Some(position) = self.positions.get_mut(&partition)
            {
                let mut chunk = RecordChunk::new(partition, *position, data, parse)?;
                if end <= chunk.end.offset {
                    chunk.end.offset = end;
                    // The other partitions go on in a new session.
                    session.partitions.remove(&chunk.partition);
                    session.epoch = OPEN;
                }
                if *position < chunk.end.offset {
                    *position = chunk.end.offset;
                    for header in chunk.headers() {
                        size += header.size as f64;
                        record_count += f64::from(header.record_count);
                    }
                    session.moved.push(chunk.partition.clone());
                    chunks.push(chunk);
                }
            }
        }
        session.is_caught_up = session.moved.is_empty();
        if !session.is_caught_up {
            self.sizes.add(size);
            self.record_counts.add(record_count);
        }
        Ok(())
    }

    /// Takes a partition with an error out of its session until the next lookup. The others go on in a new session.
    fn recover(
        &mut self,
        session: &mut ConsumerFetchSession,
        partition: TopicPartition,
        refusal: BrokerError,
    ) -> Result<(), Error> {
        if !session.partitions.remove(&partition) {
            return Ok(());
        }
        session.epoch = OPEN;
        self.look_up_soon();
        match refusal.code {
            // Retention has passed the position, or the log was truncated: continue from the earliest offset.
            ErrorCode::OffsetOutOfRange => {
                self.out_of_range.extend(self.positions.remove_entry(&partition));
                self.unresolved.insert(partition, EARLIEST);
                self.look_up_at = Some(Instant::now());
                Ok(())
            }
            code if code.is_retriable() => Ok(()),
            _ => Err(refusal.into()),
        }
    }

    fn look_up_soon(&mut self) {
        self.look_up_at.get_or_insert(Instant::now() + RETRY_PAUSE);
    }
}

impl ConsumerFetchSession {
    /// Builds the next request. One that opens a session names all partitions, and replaces the session with the same id.
    fn request(
        &mut self,
        positions: &BTreeMap<TopicPartition, i64>,
        config: &ConsumerConfig,
    ) -> FetchRequest {
        let mut named = std::mem::take(&mut self.moved);
        if self.epoch == OPEN {
            named = self.partitions.iter().cloned().collect();
        }
        named.sort_unstable();
        let partitions = named.iter().filter_map(|partition| {
            let (offset, max_bytes) = (*positions.get(partition)?, config.partition_max_bytes);
            Some(PartitionFetch::new(&partition.0, partition.1, offset, max_bytes))
        });
        fetch_request(&Vec::from_iter(partitions))
            .with_max_wait_ms(millis(config.fetch_max_wait))
            .with_min_bytes(config.fetch_min_bytes)
            .with_max_bytes(config.fetch_max_bytes)
            .with_isolation_level(config.is_read_committed.into())
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
    }

    /// Moves to the next epoch after a response with this session id. 0 means that the broker keeps no session.
    fn advance(&mut self, id: i32) {
        self.id = id;
        self.epoch = match id {
            0 => OPEN,
            _ => self.epoch.checked_add(1).unwrap_or(1),
        };
    }
}

impl ThrottledRequest for FetchRequest {
    fn throttle_time_ms(response: &FetchResponse) -> i32 {
        response.throttle_time_ms
    }
}
