//! The checks of topics that OffsetCommit and TxnOffsetCommit share. Unknown and unauthorized topics are refused before the call to the
//! group coordinator, and come first in the response, as in Apache Kafka.

use cluster::ClusterImage;
use host::request::Context;
use kafka_protocol::{
    messages::{
        offset_commit_request::OffsetCommitRequestTopic,
        offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        txn_offset_commit_request::TxnOffsetCommitRequestTopic,
        txn_offset_commit_response::{
            TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
        },
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use security::acl::Operation;
use uuid::Uuid;

use super::merge::merged;
use crate::broker::Broker;

/// A topic of such a request, with the offsets to commit for its partitions.
pub(crate) trait CommittedTopic {
    /// The type of this topic in the response.
    type Response;

    fn name(&self) -> &StrBytes;
    fn topic_id(&self) -> Uuid;
    fn identify(&mut self, name: StrBytes, topic_id: Uuid);

    /// The indexes of its partitions.
    fn partitions(&self) -> impl Iterator<Item = i32>;
    /// The indexes of its partitions, with their offsets.
    fn offsets(&self) -> impl Iterator<Item = (i32, i64)>;
    /// Removes partitions by their indexes, and returns those.
    fn take_partitions(&mut self, is_taken: impl Fn(i32) -> bool) -> Vec<i32>;

    /// Builds a response with the same code for every partition.
    fn error_response(named: RequestedTopic, code: ErrorCode) -> Self::Response;
    /// The name and the id of the topic in a response.
    fn key(response: &Self::Response) -> (StrBytes, Uuid);
    fn join(first: &mut Self::Response, later: Self::Response);
}

macro_rules! committed_topic {
    ($topic:ty => $response:ident of $partition:ident) => {
        impl CommittedTopic for $topic {
            type Response = $response;

            fn name(&self) -> &StrBytes {
                &self.name
            }

            fn topic_id(&self) -> Uuid {
                self.topic_id
            }

            fn identify(&mut self, name: StrBytes, topic_id: Uuid) {
                self.name = name.into();
                self.topic_id = topic_id;
            }

            fn partitions(&self) -> impl Iterator<Item = i32> {
                self.partitions.iter().map(|partition| partition.partition_index)
            }

            fn offsets(&self) -> impl Iterator<Item = (i32, i64)> {
                self.partitions.iter().map(|it| (it.partition_index, it.committed_offset))
            }

            fn take_partitions(&mut self, is_taken: impl Fn(i32) -> bool) -> Vec<i32> {
                let taken =
                    self.partitions.extract_if(.., |partition| is_taken(partition.partition_index));
                taken.map(|partition| partition.partition_index).collect()
            }

            fn error_response(named: RequestedTopic, code: ErrorCode) -> $response {
                let partitions = named.partitions.into_iter().map(|index| {
                    let mut partition = $partition::default();
                    partition.partition_index = index;
                    partition.error_code = code.code();
                    partition
                });
                let mut response = $response::default();
                response.name = named.name.into();
                response.topic_id = named.topic_id;
                response.partitions = partitions.collect();
                response
            }

            fn key(response: &$response) -> (StrBytes, Uuid) {
                (StrBytes::clone(&response.name), response.topic_id)
            }

            fn join(first: &mut $response, later: $response) {
                first.partitions.extend(later.partitions);
            }
        }
    };
}

committed_topic!(OffsetCommitRequestTopic => OffsetCommitResponseTopic of OffsetCommitResponsePartition);
committed_topic!(TxnOffsetCommitRequestTopic => TxnOffsetCommitResponseTopic of TxnOffsetCommitResponsePartition);

/// Waits until the records before the offsets are on the disk, where this broker has their only copy. `acks=1` has not waited for that.
pub(crate) async fn flush_consumed(broker: &Broker, topics: &[impl CommittedTopic]) {
    let mut flushes = Vec::new();
    for topic in topics {
        flushes.extend(topic.offsets().filter_map(|(index, offset)| {
            broker.partition(topic.name(), index).ok()?.flush_only_copy(offset)
        }));
    }
    // A flush that fails or hangs takes its directory out of service, which must not keep a group from committing.
    let all = async {
        for flush in flushes {
            let _ = flush.await;
        }
    };
    tokio::select! {
        biased;
        () = all => (),
        () = broker.disks().next_hang() => (),
    }
}

/// A topic and its partitions as the request names them, without the offsets.
pub(crate) struct RequestedTopic {
    name: StrBytes,
    topic_id: Uuid,
    partitions: Vec<i32>,
}

impl RequestedTopic {
    pub(crate) fn new(topic: &impl CommittedTopic) -> Self {
        Self {
            name: topic.name().clone(),
            topic_id: topic.topic_id(),
            partitions: topic.partitions().collect(),
        }
    }
}

/// The way in which a request names its topics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TopicKey {
    Name,
    Id,
}

/// Returns the topics and partitions that may be committed, with both name and id, and the responses for the others.
pub(crate) fn split_refused<T: CommittedTopic>(
    image: &ClusterImage,
    ctx: &Context,
    by: TopicKey,
    requested: Vec<T>,
) -> (Vec<T>, Vec<T::Response>) {
    let mut known = Vec::with_capacity(requested.len());
    let mut refused = Vec::new();
    for mut topic in requested {
        let (found, code) = match by {
            TopicKey::Id => {
                let found = image.topic_by_id(topic.topic_id());
                (found, ErrorCode::UnknownTopicId)
            }
            TopicKey::Name => {
                let found = image.topic(topic.name());
                (found, ErrorCode::UnknownTopicOrPartition)
            }
        };
        // A client must not learn whether a topic exists that it may not read. An unknown id gives nothing away, because ids cannot be
        // guessed.
        let name = found.map_or(&**topic.name(), |found| &*found.name);
        let forbidden = match (by, found) {
            (TopicKey::Id, None) => None,
            _ => ctx.access.topic(Operation::READ, name).err(),
        };
        let code = forbidden.map_or(code, ErrorCode::from);
        let Some(found) = found.filter(|_| forbidden.is_none()) else {
            refused.push(T::error_response(RequestedTopic::new(&topic), code));
            continue;
        };
        topic.identify(StrBytes::from_string(found.name.to_string()), found.id);
        let missing = topic.take_partitions(|index| !found.partitions.contains_key(&index));
        if !missing.is_empty() {
            let missing = RequestedTopic {
                name: topic.name().clone(),
                topic_id: topic.topic_id(),
                partitions: missing,
            };
            refused.push(T::error_response(missing, ErrorCode::UnknownTopicOrPartition));
        }
        if topic.partitions().next().is_some() {
            known.push(topic);
        }
    }
    (known, refused)
}

/// Gives all partitions of these topics the same code.
pub(crate) fn refuse<T: CommittedTopic>(
    named: Vec<RequestedTopic>,
    code: ErrorCode,
) -> Vec<T::Response> {
    named.into_iter().map(|topic| T::error_response(topic, code)).collect()
}

/// Merges both lists of responses. Each topic keeps its first position.
pub(crate) fn merge_responses<T: CommittedTopic>(
    refused: Vec<T::Response>,
    committed: Vec<T::Response>,
) -> Vec<T::Response> {
    // As in Apache Kafka, a topic that the request names twice is then in the response twice.
    if refused.is_empty() {
        return committed;
    }
    merged(refused.into_iter().chain(committed), T::key, T::join)
}
