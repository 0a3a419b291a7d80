//! OffsetFetch, one group at a time.
//!
//! - An unknown group and a partition without a committed offset are not errors: the offset is -1.
//! - A request for stable offsets gets no offset that a transaction is about to change.
//! - The offsets of a deleted topic are hidden until it is undeleted.

use cluster::ClusterImage;
use kafka_protocol::{
    messages::{
        TopicName,
        offset_fetch_request::OffsetFetchRequestTopics,
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
        },
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use uuid::Uuid;

use super::{
    super::{
        Effects, GroupCoordinator,
        request::{FetchOffsets, GroupResponse},
    },
    OffsetsByTopic,
    table::{self, CommittedOffset},
};
use crate::{Env, Ticket};

impl GroupCoordinator {
    pub(crate) fn fetch_offsets(
        &mut self,
        ticket: Ticket,
        fetch: FetchOffsets,
        env: &mut Env<'_>,
    ) -> Effects {
        let FetchOffsets { group: requested, require_stable } = fetch;
        // Added partitions are looked for here too, because a request may see a new image before the coordinator is told of it.
        self.note_growth(env);
        let known = match self.groups.get::<str>(&requested.group_id) {
            None => None,
            Some(group) => {
                match group.check_fetch(requested.member_id.as_deref(), requested.member_epoch) {
                    Ok(()) => self.offsets.committed.group(&requested.group_id),
                    Err(ErrorCode::GroupIdNotFound) => None,
                    Err(code) => return Effects::respond(ticket, Err(code)),
                }
            }
        };
        let view = OffsetFetchView {
            coordinator: self,
            image: env.image,
            group_id: &requested.group_id,
            require_stable,
        };
        let topics = match (&requested.topics, known) {
            (Some(topics), known) => {
                topics.iter().map(|topic| view.requested(topic, known)).collect()
            }
            (None, Some(_)) => view.all(),
            (None, None) => Vec::new(),
        };
        let response = OffsetFetchResponseGroup::default()
            .with_group_id(requested.group_id)
            .with_topics(topics);
        Effects::respond(ticket, Ok(GroupResponse::FetchOffsets(response)))
    }
}

/// A group's offsets as one request sees them.
struct OffsetFetchView<'a> {
    coordinator: &'a GroupCoordinator,
    image: &'a ClusterImage,
    group_id: &'a str,
    require_stable: bool,
}

impl OffsetFetchView<'_> {
    /// Returns the offsets of the requested partitions, in the request's order.
    fn requested(
        &self,
        topic: &OffsetFetchRequestTopics,
        known: Option<&OffsetsByTopic>,
    ) -> OffsetFetchResponseTopics {
        let committed = known.and_then(|topics| topics.get::<str>(&topic.name));
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let found = committed.and_then(|partitions| table::find(partitions, index));
            let unwritten = &self.coordinator.offsets.unwritten;
            let first = unwritten.get(self.group_id, &topic.name, index);
            let found = found.into_iter().chain(first).find(|it| {
                !it.is_of_another(topic.topic_id) && !it.is_of_deleted_topic(self.image)
            });
            self.partition(&topic.name, index, found)
        });
        OffsetFetchResponseTopics::default()
            .with_name(topic.name.clone())
            .with_topic_id(topic.topic_id)
            .with_partitions(partitions.collect())
    }

    /// Returns all offsets of the group, except those of deleted topics.
    fn all(&self) -> Vec<OffsetFetchResponseTopics> {
        let visible = self.coordinator.offsets.visible(self.group_id, self.image);
        let topics = visible.map(|(name, partitions)| {
            let partitions = partitions.map(|it| self.partition(name, it.partition, Some(it)));
            OffsetFetchResponseTopics::default()
                .with_name(TopicName(StrBytes::from_string(name.to_string())))
                .with_topic_id(self.image.topic(name).map_or(Uuid::nil(), |topic| topic.id))
                .with_partitions(partitions.collect())
        });
        topics.collect()
    }

    fn partition(
        &self,
        topic: &str,
        index: i32,
        committed: Option<&CommittedOffset>,
    ) -> OffsetFetchResponsePartitions {
        let response = OffsetFetchResponsePartitions::default()
            .with_partition_index(index)
            .with_committed_offset(-1)
            .with_committed_leader_epoch(-1)
            .with_metadata(Some(StrBytes::default()));
        let offsets = &self.coordinator.offsets;
        if self.require_stable && offsets.is_pending(self.group_id, topic, index) {
            return response.with_error_code(ErrorCode::UnstableOffsetCommit.code());
        }
        let Some(committed) = committed else {
            return response;
        };
        response
            .with_committed_offset(committed.offset)
            .with_committed_leader_epoch(committed.leader_epoch)
            .with_metadata(Some(StrBytes::from_string(committed.metadata().to_owned())))
    }
}
