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

use super::{cursor::Cursor, locator::refusal};
use crate::source::explain;

/// Apache Kafka 2.8 and 3.0 serve only the first of these. It names topics, so their ids are checked by Metadata after each error.
const FETCH_VERSIONS: std::ops::RangeInclusive<i16> = 12..=16;
const LIST_OFFSETS_VERSION: i16 = 6;

/// How long the source may hold a Fetch. A partition that joins waits as long for its first one.
const FETCH_WAIT_MS: u16 = 500;

/// The least time from one request to the next. On a short link, each batch of each producer would otherwise get a Fetch of its own.
const REQUEST_INTERVAL_MS: i64 = 10;

/// The longest throttle time that is obeyed.
const THROTTLE_MAX_MS: i32 = 300_000;

#[derive(Default)]
pub(super) struct Fetcher {
    /// It is `None` before the first request and during each. The copier puts it back when the response arrives.
    pub(super) peer: Option<Peer>,
    is_busy: bool,
    due_ms: i64,
    was_throttled: bool,
    session: FollowerSession,
    /// The session's next request must list all partitions.
    needs_full_fetch: bool,
    /// The partitions that have left since the last Fetch, and that the source's side of the session may still have.
    left: BTreeSet<PartitionKey>,
    /// The partitions whose start offset is needed, with the source's leader epoch.
    out_of_range: BTreeMap<PartitionKey, i32>,
    names: BTreeMap<Uuid, String>,
    ids: BTreeMap<String, Uuid>,
    fetch_count: usize,
}

/// A request with the fetcher's connection, so that it can run in a task of its own.
pub(super) struct Call {
    peer: Option<Peer>,
    request: Request,
}

enum Request {
    Fetch(FetchRequest),
    ListOffsets(ListOffsetsRequest),
}

pub(super) enum Response {
    Fetch { response: FetchResponse, was_incremental: bool },
    ListOffsets(ListOffsetsResponse),
}

type Replies = BTreeMap<PartitionKey, Reply>;

/// The part of a response for one partition.
#[derive(Debug, PartialEq)]
pub(super) enum Reply {
    Records(Box<PartitionData>),
    Start(i64),
    Refused(String),
}

impl Fetcher {
    pub(super) fn add(
        &mut self,
        key: PartitionKey,
        topic: &str,
        source_epoch: i32,
        cursor: Cursor,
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
        self.left.insert(key);
    }

    pub(super) fn advance(&mut self, key: PartitionKey, cursor: Cursor) {
        self.session.update_position(key, position(cursor));
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = PartitionKey> {
        self.session.keys()
    }

    /// When the next request is due, unless one is in flight or there is nothing to request.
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

    /// The next request. Its response has at most `max_bytes` of records, or one batch.
    pub(super) fn next_call(&mut self, max_bytes: i32, now: i64) -> Call {
        let request = if self.out_of_range.is_empty() {
            Request::Fetch(self.next_fetch(max_bytes, now))
        } else {
            Request::ListOffsets(self.starts_request())
        };
        self.is_busy = true;
        self.due_ms = now + REQUEST_INTERVAL_MS;
        Call { peer: self.peer.take(), request }
    }

    /// Returns one reply for each partition that the response concerns. An error ends the fetcher.
    pub(super) fn read(&mut self, response: Response, now: i64) -> Result<Replies, String> {
        let throttle_ms = match &response {
            Response::Fetch { response, .. } => response.throttle_time_ms,
            Response::ListOffsets(response) => response.throttle_time_ms,
        };
        self.is_busy = false;
        self.was_throttled = 0 < throttle_ms;
        self.due_ms = self.due_ms.max(now + i64::from(throttle_ms.min(THROTTLE_MAX_MS)));
        match response {
            Response::ListOffsets(response) => Ok(self.read_starts(&response)),
            Response::Fetch { response, was_incremental } => {
                let session_id = response.session_id;
                match fetched_partitions(response) {
                    Ok(fetched) => {
                        self.session.on_response(session_id);
                        Ok(self.read_records(fetched))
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

    fn read_records(&mut self, fetched: impl Iterator<Item = FetchedPartition>) -> Replies {
        let mut replies = BTreeMap::new();
        for FetchedPartition { topic, topic_id, data } in fetched {
            let id = self.ids.get(topic.as_str()).copied().unwrap_or(topic_id);
            let key = (id, data.partition_index);
            // The partition has left during the request, or the source has made it up.
            let Some(request) = self.session.last_request(key) else { continue };
            match ErrorCode::try_from_code(data.error_code) {
                None => _ = replies.insert(key, Reply::Records(Box::new(data))),
                Some(ErrorCode::OffsetOutOfRange) => {
                    _ = self.out_of_range.insert(key, request.leader_epoch)
                }
                Some(code) => _ = replies.insert(key, Reply::Refused(refusal(code))),
            }
        }
        replies
    }

    fn read_starts(&mut self, response: &ListOffsetsResponse) -> Replies {
        let missing =
            |key| (key, Reply::Refused("the source does not tell its start offset".to_owned()));
        let mut replies = Replies::from_iter(take(&mut self.out_of_range).into_keys().map(missing));
        for (topic, index, listed) in listed_offsets(response) {
            let id = self.ids.get(topic).copied().unwrap_or_default();
            if let Some(reply) = replies.get_mut(&(id, index)) {
                *reply = match listed {
                    Ok(start) => Reply::Start(start.offset),
                    Err(err) => Reply::Refused(refusal(err.code)),
                };
            }
        }
        replies
    }

    /// The request has both the name and the id of each topic. Its version decides which is sent.
    fn next_fetch(&mut self, max_bytes: i32, now: i64) -> FetchRequest {
        if take(&mut self.needs_full_fetch) {
            self.session.reset();
        }
        self.left.clear();
        let SessionRequest { session_id, session_epoch, mut wanted, forgotten } =
            self.session.next_request(now);
        // A session lets its partitions take turns at being first. A source may have no room for a session.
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
            max_bytes: max_bytes / 2,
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
}

impl Call {
    /// Connects if this is the first request, and returns the connection with the response.
    pub(super) async fn send(
        mut self,
        dialer: &BrokerDialer,
        address: &str,
    ) -> Result<(Peer, Response), String> {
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

    async fn exchange(self, peer: &mut Peer, timeout: Duration) -> Result<Response, peer::Error> {
        match self.request {
            Request::Fetch(request) => {
                let version = peer.common_version(ApiKey::Fetch, FETCH_VERSIONS)?;
                let response = peer.call(version, &request, timeout).await?;
                Ok(Response::Fetch { response, was_incremental: request.session_epoch != 0 })
            }
            Request::ListOffsets(request) => {
                let version = peer.version::<ListOffsetsRequest>(LIST_OFFSETS_VERSION)?;
                Ok(Response::ListOffsets(peer.call(version, &request, timeout).await?))
            }
        }
    }
}

fn position(cursor: Cursor) -> FetchPosition {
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
        fetcher.advance((ORDERS, 1), Cursor::new(5, None, None));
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
        fetcher.add((ORDERS, 0), "orders", 4, Cursor::new(0, None, None));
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
        assert!(matches!(fetcher.next_call(1000, 0).request, Request::ListOffsets(_)));
        let start = ListOffsetsPartitionResponse::default().with_offset(20);
        let topic = ListOffsetsTopicResponse::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![start]);
        let response = ListOffsetsResponse::default().with_topics(vec![topic]);
        let replies = fetcher.read(Response::ListOffsets(response), 0).unwrap();
        assert_eq!(replies[&(ORDERS, 0)], Reply::Start(20));
        assert!(matches!(replies[&(ORDERS, 1)], Reply::Refused(_)));
    }

    #[test]
    fn a_throttle_delays_the_next_fetch_and_keeps_the_session() {
        let mut fetcher = in_session();
        next_fetch(&mut fetcher);
        assert_eq!(fetcher.due_ms(), None);
        let response = FetchResponse::default().with_session_id(9).with_throttle_time_ms(700);
        fetcher.read(Response::Fetch { response, was_incremental: true }, 100).unwrap();
        assert_eq!(fetcher.due_ms(), Some(800));
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 2);
    }

    #[test]
    fn an_evicted_session_is_opened_again_and_a_refused_full_fetch_is_an_error() {
        let mut fetcher = in_session();
        let response =
            FetchResponse::default().with_error_code(ErrorCode::FetchSessionIdNotFound.code());
        next_fetch(&mut fetcher);
        fetcher
            .read(Response::Fetch { response: response.clone(), was_incremental: true }, 0)
            .unwrap();
        assert_eq!(next_fetch(&mut fetcher).session_epoch, 0);
        assert!(fetcher.read(Response::Fetch { response, was_incremental: false }, 0).is_err());
    }

    /// A fetcher of two partitions, after its first response.
    fn in_session() -> Fetcher {
        let mut fetcher = Fetcher::default();
        for index in 0..2 {
            fetcher.add((ORDERS, index), "orders", 4, Cursor::new(0, None, None));
        }
        next_fetch(&mut fetcher);
        assert_eq!(fetcher.read(fetched(&[(0, None), (1, None)]), 0).unwrap().len(), 2);
        fetcher
    }

    fn next_fetch(fetcher: &mut Fetcher) -> FetchRequest {
        match fetcher.next_call(1000, 0).request {
            Request::Fetch(request) => request,
            Request::ListOffsets(request) => panic!("{request:?}"),
        }
    }

    /// A response of version 12, which names the topic.
    fn fetched(partitions: &[(i32, Option<ErrorCode>)]) -> Response {
        let partitions = partitions.iter().map(|(index, error)| {
            PartitionData::default()
                .with_partition_index(*index)
                .with_error_code(error.map_or(0, |it| it.code()))
        });
        let topic = FetchableTopicResponse::default()
            .with_topic(topic_name("orders"))
            .with_partitions(partitions.collect());
        let response = FetchResponse::default().with_session_id(9).with_responses(vec![topic]);
        Response::Fetch { response, was_incremental: true }
    }
}
