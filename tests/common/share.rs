//! A member of a share group.

use std::time::Instant;

use kafka_protocol::{
    messages::{
        FindCoordinatorRequest, GroupId, MetadataRequest, ShareAcknowledgeRequest,
        ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse,
        ShareGroupHeartbeatRequest, share_acknowledge_request as acknowledge,
        share_fetch_request as fetch, share_fetch_response::PartitionData,
    },
    protocol::StrBytes,
};
use uuid::Uuid;

use super::{
    Client, TestBroker, topic_name,
    wait::{WAIT_TIMEOUT, poll, until_within},
};

/// What members say of records.
pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
pub(crate) const REJECT: i8 = 3;
pub(crate) const RENEW: i8 = 4;

/// A member of the group `g`, on a connection of its own.
pub(crate) struct Member {
    pub(crate) client: Client,
    pub(crate) id: StrBytes,
    pub(crate) topic_id: Uuid,
    pub(crate) epoch: i32,
}

impl Member {
    /// Joins the group to read the topic `t`, and opens a share session for all of its partitions. Nothing is there to read.
    pub(crate) fn join(broker: &TestBroker, id: &'static str) -> Member {
        let mut member = Self::open(broker, id);
        let opened = member.fetch(0, &[]);
        assert_eq!(opened.acquired_records, []);
        member
    }

    /// The same without its first question for records.
    pub(crate) fn open(broker: &TestBroker, id: &'static str) -> Member {
        Self::open_on(broker.client(), id)
    }

    /// A member that has joined at its coordinator, and fetches from another broker.
    pub(crate) fn resume_on(mut client: Client, id: &'static str) -> Member {
        let request = MetadataRequest::default().with_topics(None);
        let metadata = client.call(12, &request);
        let mut topics = metadata.topics.iter();
        let topic = topics.find(|it| it.name == Some(topic_name("t")));
        Member {
            client,
            id: StrBytes::from_static_str(id),
            topic_id: topic.expect("the topic").topic_id,
            epoch: 0,
        }
    }

    pub(crate) fn open_on(client: Client, id: &'static str) -> Member {
        let mut member = Self::resume_on(client, id);
        let begin = Instant::now();
        // The first question has the coordinators' topic made.
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["g".into()]);
        until_within(WAIT_TIMEOUT, "the group has a coordinator", || {
            member.client.call(4, &find).coordinators[0].error_code == 0
        });
        let assigned = poll(WAIT_TIMEOUT.saturating_sub(begin.elapsed()), || {
            let request = ShareGroupHeartbeatRequest::default()
                .with_group_id(group())
                .with_member_id(member.id.clone())
                .with_subscribed_topic_names(Some(vec![topic_name("t")]));
            let answer = member.client.call(1, &request);
            let assignment = answer.assignment.unwrap_or_default();
            if assignment.topic_partitions.is_empty() { Err(answer.error_code) } else { Ok(()) }
        });
        assigned.expect("no partitions");
        member
    }

    /// Fetches from partition 0, and says what became of offsets: first, last and type.
    pub(crate) fn fetch(&mut self, max_wait_ms: i32, answers: &[(i64, i64, i8)]) -> PartitionData {
        let answer = self.fetch_whole(max_wait_ms, answers);
        assert_eq!(answer.error_code, 0);
        let mut partitions = answer.responses.into_iter().flat_map(|topic| topic.partitions);
        partitions.next().unwrap_or_default()
    }

    pub(crate) fn fetch_whole(
        &mut self,
        max_wait_ms: i32,
        answers: &[(i64, i64, i8)],
    ) -> ShareFetchResponse {
        let batches = answers.iter().map(|(first, last, kind)| {
            fetch::AcknowledgementBatch::default()
                .with_first_offset(*first)
                .with_last_offset(*last)
                .with_acknowledge_types(vec![*kind])
        });
        let partition =
            fetch::FetchPartition::default().with_acknowledgement_batches(batches.collect());
        let topic = fetch::FetchTopic::default()
            .with_topic_id(self.topic_id)
            .with_partitions(vec![partition]);
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(max_wait_ms)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![topic]);
        self.epoch += 1;
        self.client.call(1, &request)
    }

    /// The records that the member gets before the timeout.
    pub(crate) fn records(&mut self) -> Vec<(i64, i64, i16)> {
        let data = self.fetch(20_000, &[]);
        assert_eq!(data.error_code, 0);
        acquired(&data)
    }

    /// Fetches from these partitions in version 2. Returns the partitions of the answer.
    pub(crate) fn fetch_with(
        &mut self,
        indexes: &[i32],
        change: impl FnOnce(&mut ShareFetchRequest),
    ) -> Vec<PartitionData> {
        let partitions = indexes
            .iter()
            .map(|index| fetch::FetchPartition::default().with_partition_index(*index));
        let topic = fetch::FetchTopic::default()
            .with_topic_id(self.topic_id)
            .with_partitions(partitions.collect());
        let mut request = ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(20_000)
            .with_min_bytes(1)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![topic]);
        change(&mut request);
        self.epoch += 1;
        let answer = self.client.call(2, &request);
        assert_eq!(answer.error_code, 0);
        let topics = answer.responses.into_iter();
        topics.flat_map(|topic| topic.partitions).collect()
    }

    /// Acknowledges offsets of a partition in version 2. Returns the partition's error code.
    pub(crate) fn tell(&mut self, index: i32, answers: &[(i64, i64, i8)]) -> i16 {
        self.tell_whole(index, answers).responses[0].partitions[0].error_code
    }

    pub(crate) fn tell_whole(
        &mut self,
        index: i32,
        answers: &[(i64, i64, i8)],
    ) -> ShareAcknowledgeResponse {
        let batch = |&(first_offset, last_offset, kind)| {
            acknowledge::AcknowledgementBatch::default()
                .with_first_offset(first_offset)
                .with_last_offset(last_offset)
                .with_acknowledge_types(vec![kind])
        };
        let partition = acknowledge::AcknowledgePartition::default()
            .with_partition_index(index)
            .with_acknowledgement_batches(answers.iter().map(batch).collect());
        let topic = acknowledge::AcknowledgeTopic::default()
            .with_topic_id(self.topic_id)
            .with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.epoch)
            .with_is_renew_ack(answers.iter().any(|(.., kind)| *kind == RENEW))
            .with_topics(vec![topic]);
        self.epoch += 1;
        self.client.call(2, &request)
    }
}

pub(crate) fn group() -> GroupId {
    GroupId(StrBytes::from_static_str("g"))
}

pub(crate) fn acquired(data: &PartitionData) -> Vec<(i64, i64, i16)> {
    let acquired = data.acquired_records.iter();
    let acquired = acquired.map(|it| (it.first_offset, it.last_offset, it.delivery_count));
    acquired.collect()
}
