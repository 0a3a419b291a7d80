//! One connection to a broker of the source, with its incremental fetch session.
//!
//! A fetcher ends with its connection, because the partitions must be compared again on the next one. It sends one request at a time: a
//! Fetch, or a ListOffsets if a fetch offset was out of range. Apache Kafka leaves the start offset out of that error.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    time::Duration,
};

use bytes::Bytes;
use client::{
    BrokerDialer, EARLIEST, FetchedPartition, OffsetQuery, PartitionFetch, fetch_request,
    fetched_partitions, list_offsets_request, listed_offsets, topic_name,
};
use cluster::PartitionKey;
use kafka_protocol::messages::{
    FetchRequest, FetchResponse, ListOffsetsRequest, ListOffsetsResponse,
    fetch_request::ForgottenTopic, fetch_response::PartitionData,
};
use network::peer::{self, Peer};
use protocol::{api::ApiKey, error::ErrorCode, extensions::tag};
use replication::replica::follower::{FetchPosition, FollowerSession, SessionRequest};
use uuid::Uuid;

use super::{cursor::CopyCursor, fetch_size::FetchSize, locator::refusal};
use crate::source::explain;

/// Apache Kafka 2.8 and 3.0 serve only version 12, which has no topic ids. A Metadata request therefore checks the ids after each error.
const FETCH_VERSIONS: std::ops::RangeInclusive<i16> = 12..=16;
const LIST_OFFSETS_VERSION: i16 = 6;

/// The time for which the source may delay a Fetch that has no records. A partition that joins waits as long for its first request.
const FETCH_WAIT_MS: u16 = 500;

/// The least time from one request to the next. On a short link, each batch of each producer would otherwise get a Fetch of its own.
const REQUEST_INTERVAL_MS: i64 = 10;

/// The longest throttle time that is obeyed.
const THROTTLE_MAX_MS: i32 = 300_000;

/// The state of one connection to a broker of the source.
#[derive(Default)]
pub(super) struct SourceFetcher {
    /// The connection. It is `None` before the first request and during each. The copier puts it back when the response arrives.
    pub(super) peer: Option<Peer>,
    /// Whether a request is in flight.
    is_busy: bool,
    /// The earliest time for the next request.
    due_ms: i64,
    was_throttled: bool,
    session: FollowerSession,
    /// The session's next request must list all partitions.
    needs_full_fetch: bool,
    /// The partitions that have left since the last Fetch, and that the source's side of the session may still have.
    left: BTreeSet<PartitionKey>,
    /// The partitions whose start offset is needed, with the source's leader epoch.
    out_of_range: BTreeMap<PartitionKey, i32>,
    /// The partitions of which the source has more records than have been fetched, each with the source's high watermark.
    behind: BTreeMap<PartitionKey, i64>,
    size: FetchSize,
    /// The names and the source's ids of the topics. The version of a request decides which of the two it has.
    names: BTreeMap<Uuid, String>,
    ids: BTreeMap<String, Uuid>,
    fetch_count: usize,
}

/// A request with the fetcher's connection, so that it can run in a task of its own.
pub(super) struct SourceCall {
    peer: Option<Peer>,
    request: SourceRequest,
}

enum SourceRequest {
    Fetch(FetchRequest),
    ListOffsets(ListOffsetsRequest),
}

pub(super) enum SourceResponse {
    Fetch { response: FetchResponse, was_incremental: bool, transfer_time: Duration },
    ListOffsets(ListOffsetsResponse),
}

type PartitionReplies = BTreeMap<PartitionKey, PartitionReply>;

/// The part of a response for one partition.
#[derive(Debug, PartialEq)]
pub(super) enum PartitionReply {
    Records(Box<PartitionData>),
    /// The source's start offset, after the fetch offset was out of range.
    Start(i64),
    /// An error code of the source, in words.
    Refused(String),
}

impl SourceFetcher {
    pub(super) fn add(
        &mut self,
        key: PartitionKey,
        topic: &str,
        source_epoch: i32,
        cursor: CopyCursor,
    ) {
        // An incremental response leaves out a partition in which nothing has changed, so an empty one would never be compared.
        self.needs_full_fetch |= self.left.contains(&key);
        self.names.insert(key.0, topic.to_owned());
        self.ids.insert(topic.to_owned(), key.0);
        self.session.follow(key, source_epoch, position(cursor));
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        self.session.leave(key);
        self.out_of_range.remove(&key);
        self.behind.remove(&key);
        self.left.insert(key);
    }

    pub(super) fn advance(&mut self, key: PartitionKey, cursor: CopyCursor) {
        self.session.update_position(key, position(cursor));
        if self.behind.get(&key).is_some_and(|it| *it <= cursor.fetch_offset) {
            self.behind.remove(&key);
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.session.keys()
    }

    /// Returns when the next request is due, unless one is in flight or there is nothing to request.
    pub(super) fn due_ms(&self) -> Option<i64> {
        (!self.is_busy && !self.session.is_empty()).then_some(self.due_ms)
    }

    /// Whether the connection has been closed, has been idle for long, or nears the end of its SASL session.
    ///
    /// The wait for a quota does not count as idle. A new connection would spend the quota on the comparison, again and again.
    pub(super) fn has_ended(&mut self) -> bool {
        let awaits_quota = self.was_throttled && !self.session.is_empty();
        !awaits_quota && self.peer.as_mut().is_some_and(Peer::has_ended)
    }

    /// Whether the last response was cut short by a quota, and so says nothing of the partitions that it lacks.
    pub(super) fn was_throttled(&self) -> bool {
        self.was_throttled
    }

    /// Builds the next request. Its response has at most `size_max` bytes of records, or one batch.
    pub(super) fn next_call(&mut self, size_max: usize, now: i64) -> SourceCall {
        let request = if self.out_of_range.is_empty() {
            SourceRequest::Fetch(self.next_fetch(size_max, now))
        } else {
            SourceRequest::ListOffsets(self.starts_request())
        };
        self.is_busy = true;
        self.due_ms = now + REQUEST_INTERVAL_MS;
        SourceCall { peer: self.peer.take(), request }
    }

    /// Returns the partitions that a response has without an error, each with its records. The response is not yet [read](Self::read).
    pub(super) fn preview<'a>(
        &self,
        response: &'a SourceResponse,
    ) -> Vec<(PartitionKey, &'a [u8])> {
        let SourceResponse::Fetch { response, .. } = response else { return Vec::new() };
        let mut partitions = Vec::new();
        for topic in &response.responses {
            let id = self.topic_id(topic.topic.as_str(), topic.topic_id);
            for data in topic.partitions.iter().filter(|it| it.error_code == 0) {
                partitions.push((
                    (id, data.partition_index),
                    data.records.as_deref().unwrap_or_default(),
                ));
            }
        }
        partitions
    }

    /// Returns one reply for each partition that the response concerns. An error ends the fetcher.
    pub(super) fn read(
        &mut self,
        response: SourceResponse,
        now: i64,
    ) -> Result<PartitionReplies, String> {
        self.is_busy = false;
        self.was_throttled = 0 < response.throttle_ms();
        self.due_ms = self.due_ms.max(now + i64::from(response.throttle_ms()));
        match response {
            SourceResponse::ListOffsets(response) => Ok(self.read_starts(&response)),
            SourceResponse::Fetch { response, was_incremental, transfer_time } => {
                let session_id = response.session_id;
                match fetched_partitions(response) {
                    Ok(fetched) => {
                        self.session.on_response(session_id);
                        let replies = self.read_records(fetched);
                        self.adapt_size(&replies, transfer_time, now);
                        Ok(replies)
                    }
                    // The source has evicted the session.
                    Err(_) if was_incremental => {
                        self.needs_full_fetch = true;
                        Ok(BTreeMap::new())
                    }
                    Err(err) => Err(refusal(err.code)),
                }
            }
        }
    }

    fn read_records(
        &mut self,
        fetched: impl Iterator<Item = FetchedPartition>,
    ) -> PartitionReplies {
        let mut replies = BTreeMap::new();
        for FetchedPartition { topic, topic_id, data } in fetched {
            let key = (self.topic_id(topic.as_str(), topic_id), data.partition_index);
            // The partition has left during the request, or the source has made it up.
            let Some(request) = self.session.last_request(key) else { continue };
            match ErrorCode::try_from_code(data.error_code) {
                None => _ = replies.insert(key, PartitionReply::Records(Box::new(data))),
                Some(ErrorCode::OffsetOutOfRange) => {
                    _ = self.out_of_range.insert(key, request.leader_epoch)
                }
                Some(code) => _ = replies.insert(key, PartitionReply::Refused(refusal(code))),
            }
        }
        replies
    }

    /// Only the partitions that were behind show whether the size is right. A busy partition gets its few new records with any size, also
    /// while the source withholds the old records of another.
    fn adapt_size(&mut self, replies: &PartitionReplies, transfer_time: Duration, now: i64) {
        let was_behind = !self.behind.is_empty();
        let (mut received, mut has_advanced) = (0, false);
        for (key, reply) in replies {
            let PartitionReply::Records(data) = reply else { continue };
            let size = data.records.as_ref().map_or(0, Bytes::len);
            received += size;
            has_advanced |= 0 < size && self.behind.contains_key(key);
            // `advance` takes the partition out again if these records bring it up to date.
            if self
                .session
                .last_request(*key)
                .is_some_and(|it| it.position.offset < data.high_watermark)
            {
                self.behind.insert(*key, data.high_watermark);
            } else {
                self.behind.remove(key);
            }
        }
        let is_nearly_full = self.size.requested() / 2 <= received;
        if has_advanced || is_nearly_full {
            self.size.note_served(transfer_time, now);
        } else if was_behind || (self.was_throttled && received == 0) {
            self.size.note_withheld(now);
        }
    }

    fn read_starts(&mut self, response: &ListOffsetsResponse) -> PartitionReplies {
        let missing = |key| {
            (key, PartitionReply::Refused("the source does not tell its start offset".to_owned()))
        };
        let mut replies =
            PartitionReplies::from_iter(take(&mut self.out_of_range).into_keys().map(missing));
        for (topic, index, listed) in listed_offsets(response) {
            let id = self.ids.get(topic).copied().unwrap_or_default();
            if let Some(reply) = replies.get_mut(&(id, index)) {
                *reply = match listed {
                    Ok(start) => PartitionReply::Start(start.offset),
                    Err(err) => PartitionReply::Refused(refusal(err.code)),
                };
            }
        }
        replies
    }

    fn next_fetch(&mut self, size_max: usize, now: i64) -> FetchRequest {
        // An incremental request repeats no partition that stands still, so only the limit of the whole response can adapt.
        let [partition_max_bytes, max_bytes] = [size_max / 2, self.size.next(size_max)]
            .map(|it| i32::try_from(it).unwrap_or(i32::MAX));
        if take(&mut self.needs_full_fetch) {
            self.session.reset();
        }
        self.left.clear();
        let SessionRequest { session_id, session_epoch, mut wanted, forgotten } =
            self.session.next_request(now);
        // Within a session, the source lets the partitions take turns at being first. A source without room for a session does not.
        self.fetch_count = self.fetch_count.wrapping_add(1);
        if session_epoch == 0 {
            let first = self.fetch_count.checked_rem(wanted.len()).unwrap_or(0);
            wanted.rotate_left(first);
        }
        let partitions = wanted.iter().map(|&((topic_id, index), request)| PartitionFetch {
            topic: self.name(topic_id),
            topic_id,
            index,
            offset: request.position.offset,
            max_bytes: partition_max_bytes,
            leader_epoch: request.leader_epoch,
            last_fetched_epoch: request.position.last_epoch,
        });
        let forgotten = forgotten.chunk_by(|a, b| a.0 == b.0).map(|run| {
            let (id, indexes) = (run[0].0, run.iter().map(|(_, index)| *index));
            ForgottenTopic::default()
                .with_topic(topic_name(self.name(id)))
                .with_topic_id(id)
                .with_partitions(indexes.collect())
        });
        fetch_request(&Vec::from_iter(partitions))
            .with_max_wait_ms(FETCH_WAIT_MS.into())
            .with_min_bytes(1)
            .with_max_bytes(max_bytes)
            .with_session_id(session_id)
            .with_session_epoch(session_epoch)
            .with_forgotten_topics_data(forgotten.collect())
            .with_unknown_tagged_field(tag::EMPTY_BATCHES, Bytes::new())
    }

    fn starts_request(&self) -> ListOffsetsRequest {
        let queries = self.out_of_range.iter().map(|(&(id, index), &leader_epoch)| OffsetQuery {
            topic: self.name(id),
            index,
            timestamp: EARLIEST,
            leader_epoch,
        });
        list_offsets_request(&Vec::from_iter(queries))
    }

    fn name(&self, id: Uuid) -> &str {
        self.names.get(&id).map_or("", String::as_str)
    }

    /// Returns the id of a topic in a response, which has either its name or its id.
    fn topic_id(&self, name: &str, id: Uuid) -> Uuid {
        self.ids.get(name).copied().unwrap_or(id)
    }
}

impl SourceResponse {
    /// Returns the time for which the source does not read the connection, because a quota is exceeded.
    pub(super) fn throttle_ms(&self) -> u32 {
        let throttle_ms = match self {
            Self::Fetch { response, .. } => response.throttle_time_ms,
            Self::ListOffsets(response) => response.throttle_time_ms,
        };
        throttle_ms.clamp(0, THROTTLE_MAX_MS).unsigned_abs()
    }
}

impl SourceCall {
    /// Connects if this is the first request, and returns the connection with the response.
    pub(super) async fn send(
        mut self,
        dialer: &BrokerDialer,
        address: &str,
    ) -> Result<(Peer, SourceResponse), String> {
        let mut peer = match self.peer.take() {
            Some(peer) => peer,
            None => dialer.connect(address).await.map_err(|err| {
                let why = explain(&err.into());
                format!(
                    "the source's leader cannot be reached at the address that it advertises: {why}"
                )
            })?,
        };
        let timeout = dialer.request_timeout + Duration::from_millis(FETCH_WAIT_MS.into());
        let response =
            self.exchange(&mut peer, timeout).await.map_err(|err| explain(&err.into()))?;
        Ok((peer, response))
    }

    async fn exchange(
        self,
        peer: &mut Peer,
        timeout: Duration,
    ) -> Result<SourceResponse, peer::Error> {
        match self.request {
            SourceRequest::Fetch(request) => {
                let version = peer.common_version(ApiKey::Fetch, FETCH_VERSIONS)?;
                let response = peer.call(version, &request, timeout).await?;
                let (was_incremental, transfer_time) =
                    (request.session_epoch != 0, peer.transfer_time());
                Ok(SourceResponse::Fetch { response, was_incremental, transfer_time })
            }
            SourceRequest::ListOffsets(request) => {
                let version = peer.version::<ListOffsetsRequest>(LIST_OFFSETS_VERSION)?;
                Ok(SourceResponse::ListOffsets(peer.call(version, &request, timeout).await?))
            }
        }
    }
}

fn position(cursor: CopyCursor) -> FetchPosition {
    FetchPosition {
        offset: cursor.fetch_offset,
        last_epoch: cursor.last_epoch,
        log_start_offset: -1,
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::{
        messages::{
            fetch_response::FetchableTopicResponse,
            list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
        },
        protocol::Encodable,
    };

    use super::*;

    const ORDERS: Uuid = Uuid::from_u128(7);

    #[test]
    fn a_fetch_can_be_sent_by_name_and_by_id() {
        let mut fetcher = in_session();
        fetcher.remove((ORDERS, 0));
        fetcher.advance((ORDERS, 1), CopyCursor::new(5, None, None));
        let request = next_fetch(&mut fetcher);
        assert_eq!((request.topics.len(), request.forgotten_topics_data.len()), (1, 1));
        for version in FETCH_VERSIONS {
            request.encode(&mut Vec::new(), version).unwrap();
        }
    }

    #[test]
    fn a_partition_that_begins_again_gets_a_full_fetch_and_not_the_old_response() {
        let mut fetcher = in_session();
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 1);
        fetcher.remove((ORDERS, 0));
        fetcher.add((ORDERS, 0), "orders", 4, CopyCursor::new(0, None, None));
        let replies = fetcher.read(fetched(&[(0, None), (1, None), (9, None)]), 0).unwrap();
        assert_eq!(Vec::from_iter(replies.into_keys()), [(ORDERS, 1)]);
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 0);
    }

    #[test]
    fn an_offset_out_of_range_is_followed_by_a_request_for_the_start() {
        let mut fetcher = in_session();
        next_fetch(&mut fetcher);
        let out_of_range = Some(ErrorCode::OffsetOutOfRange);
        assert!(
            fetcher.read(fetched(&[(0, out_of_range), (1, out_of_range)]), 0).unwrap().is_empty()
        );
        assert!(matches!(fetcher.next_call(1000, 0).request, SourceRequest::ListOffsets(_)));
        let start = ListOffsetsPartitionResponse::default().with_offset(20);
        let topic = ListOffsetsTopicResponse::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![start]);
        let response = ListOffsetsResponse::default().with_topics(vec![topic]);
        let replies = fetcher.read(SourceResponse::ListOffsets(response), 0).unwrap();
        assert_eq!(replies[&(ORDERS, 0)], PartitionReply::Start(20));
        assert!(matches!(replies[&(ORDERS, 1)], PartitionReply::Refused(_)));
    }

    #[test]
    fn a_throttle_delays_the_next_fetch_and_keeps_the_session() {
        let mut fetcher = in_session();
        next_fetch(&mut fetcher);
        assert_eq!(fetcher.due_ms(), None);
        let response = FetchResponse::default().with_session_id(9).with_throttle_time_ms(700);
        fetcher.read(responded(response, true), 100).unwrap();
        assert_eq!(fetcher.due_ms(), Some(800));
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 2);
    }

    #[test]
    fn an_evicted_session_is_opened_again_and_a_refused_full_fetch_is_an_error() {
        let mut fetcher = in_session();
        let response =
            FetchResponse::default().with_error_code(ErrorCode::FetchSessionIdNotFound.code());
        next_fetch(&mut fetcher);
        fetcher.read(responded(response.clone(), true), 0).unwrap();
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 0);
        assert!(fetcher.read(responded(response, false), 0).is_err());
    }

    #[test]
    fn the_size_shrinks_while_a_partition_is_behind_and_only_a_busy_one_gets_records() {
        let mut fetcher = in_session();
        let mut sizes = Vec::new();
        for end_offset in 1..4 {
            sizes.push(next_fetch(&mut fetcher).max_bytes >> 10);
            let tiered = PartitionData::default().with_high_watermark(1000);
            let busy = PartitionData::default()
                .with_partition_index(1)
                .with_high_watermark(end_offset)
                .with_records(Some(Bytes::from_static(b"a batch")));
            let topic = FetchableTopicResponse::default()
                .with_topic_id(ORDERS)
                .with_partitions(vec![tiered, busy]);
            let response = FetchResponse::default().with_session_id(9).with_responses(vec![topic]);
            fetcher.read(responded(response, true), 0).unwrap();
            fetcher.advance((ORDERS, 1), CopyCursor::new(end_offset, None, None));
        }
        assert_eq!(sizes, [1024, 1024, 512]);
    }

    /// A fetcher of two partitions, after its first response.
    fn in_session() -> SourceFetcher {
        let mut fetcher = SourceFetcher::default();
        for index in 0..2 {
            fetcher.add((ORDERS, index), "orders", 4, CopyCursor::new(0, None, None));
        }
        next_fetch(&mut fetcher);
        assert_eq!(fetcher.read(fetched(&[(0, None), (1, None)]), 0).unwrap().len(), 2);
        fetcher
    }

    fn next_fetch(fetcher: &mut SourceFetcher) -> FetchRequest {
        match fetcher.next_call(16 << 20, 0).request {
            SourceRequest::Fetch(request) => request,
            SourceRequest::ListOffsets(request) => panic!("{request:?}"),
        }
    }

    /// A response of version 12, which names the topic.
    fn fetched(partitions: &[(i32, Option<ErrorCode>)]) -> SourceResponse {
        let partitions = partitions.iter().map(|(index, error)| {
            PartitionData::default()
                .with_partition_index(*index)
                .with_error_code(error.map_or(0, |it| it.code()))
        });
        let topic = FetchableTopicResponse::default()
            .with_topic(topic_name("orders"))
            .with_partitions(partitions.collect());
        let response = FetchResponse::default().with_session_id(9).with_responses(vec![topic]);
        responded(response, true)
    }

    fn responded(response: FetchResponse, was_incremental: bool) -> SourceResponse {
        SourceResponse::Fetch { response, was_incremental, transfer_time: Duration::ZERO }
    }
}
