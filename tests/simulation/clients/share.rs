//! A member of a share group. It accepts every record that it gets, and now and then leaves.

use std::collections::BTreeMap;

use kafka_protocol::{
    messages::{
        ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
        share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch},
        share_fetch_request::{FetchPartition, FetchTopic},
    },
    protocol::StrBytes,
};
use protocol::error::ErrorCode;
use simulator::{now, random};
use tracing::debug;
use uuid::Uuid;

use super::{Client, Coordinator, MEMBERS, Pace, consumer::id_of, members::group};
use crate::{
    common::{read_committed, share::ACCEPT, topic_name},
    setup::{PLAIN, Partition},
};

/// The member epoch with which a member leaves.
const LEAVING: i32 = -1;

struct Member<'a> {
    client: &'a mut Client,
    id: StrBytes,
    epoch: i32,
    assigned: Vec<(Uuid, i32)>,
    /// The next epoch of the share session at each broker.
    sessions: BTreeMap<i32, i32>,
}

pub(super) async fn run(mut client: Client, mut pace: Pace) {
    loop {
        let mut member = Member {
            client: &mut client,
            id: random::within(0..u64::MAX).to_string().into(),
            epoch: 0,
            assigned: Vec::new(),
            sessions: BTreeMap::new(),
        };
        let outcome = member.live(&mut pace).await;
        debug!(?member.id, ?outcome, "a member ends");
        // The member may be unknown by now.
        let _ = member.heartbeat(LEAVING).await;
        // The brokers release what the member holds when its connections end.
        client.peers.clear();
        pace.next().await;
    }
}

impl Member<'_> {
    async fn live(&mut self, pace: &mut Pace) -> Result<(), ErrorCode> {
        for _ in 0..random::within(5..100) {
            self.heartbeat(self.epoch).await?;
            let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for &(topic_id, index) in &self.assigned {
                let leader = self.client.leader(Partition { topic: PLAIN, index });
                by_leader.entry((leader, topic_id)).or_default().push(index);
            }
            for ((leader, topic_id), indexes) in by_leader {
                let outcome = match leader {
                    Some(leader) => self.consume(leader, topic_id, indexes).await,
                    None => None,
                };
                if outcome.is_none() {
                    self.sessions.retain(|broker, _| Some(*broker) != leader);
                    self.client.refresh().await;
                }
            }
            pace.next().await;
        }
        Ok(())
    }

    async fn heartbeat(&mut self, epoch: i32) -> Result<(), ErrorCode> {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(self.id.clone())
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(Some(vec![topic_name(PLAIN)]));
        let coordinator = Coordinator::Group(MEMBERS);
        let response = self.client.call_coordinator(coordinator, (1, &request), |it| it.error_code);
        let response = response.await?;
        self.epoch = response.member_epoch;
        if let Some(assignment) = response.assignment {
            let topics = assignment.topic_partitions.into_iter();
            let partitions = topics
                .flat_map(|it| it.partitions.into_iter().map(move |index| (it.topic_id, index)));
            self.assigned = partitions.collect();
        }
        Ok(())
    }

    /// `None` after any error, so that the member opens a new session.
    async fn consume(&mut self, broker: i32, topic_id: Uuid, indexes: Vec<i32>) -> Option<()> {
        let wanted = |index| FetchPartition::default().with_partition_index(index);
        let topic = FetchTopic::default()
            .with_topic_id(topic_id)
            .with_partitions(indexes.into_iter().map(wanted).collect());
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.next_epoch(broker))
            .with_max_wait_ms(100)
            .with_min_bytes(1)
            .with_max_bytes(1 << 20)
            .with_max_records(500)
            .with_batch_size(500)
            .with_topics(vec![topic]);
        let began = now();
        let response = self.client.call(broker, 1, &request).await?;
        let mut has_failed = response.error_code != 0;
        for data in response.responses.into_iter().flat_map(|it| it.partitions) {
            has_failed |= data.error_code != 0;
            let partition = Partition { topic: PLAIN, index: data.partition_index };
            let ranges = Vec::from_iter(
                data.acquired_records.iter().map(|it| it.first_offset..=it.last_offset),
            );
            let fetched = kafka_protocol::messages::fetch_response::PartitionData::default()
                .with_records(data.records);
            let records = read_committed(&fetched).0.into_iter();
            let acquired =
                records.filter(|(offset, _)| ranges.iter().any(|it| it.contains(offset)));
            let ids = Vec::from_iter(acquired.map(|(_, value)| id_of(&value)));
            self.client.judge.deliver(partition, &ids, began);
            if ranges.is_empty() {
                continue;
            }
            let batches = ranges.into_iter().map(|it| {
                AcknowledgementBatch::default()
                    .with_first_offset(*it.start())
                    .with_last_offset(*it.end())
                    .with_acknowledge_types(vec![ACCEPT])
            });
            let accepted = AcknowledgePartition::default()
                .with_partition_index(partition.index)
                .with_acknowledgement_batches(batches.collect());
            match self.acknowledge(broker, topic_id, accepted).await {
                Some(()) => self.client.judge.accept(&ids),
                None => has_failed = true,
            }
        }
        (!has_failed).then_some(())
    }

    async fn acknowledge(
        &mut self,
        broker: i32,
        topic_id: Uuid,
        partition: AcknowledgePartition,
    ) -> Option<()> {
        let topic =
            AcknowledgeTopic::default().with_topic_id(topic_id).with_partitions(vec![partition]);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group()))
            .with_member_id(Some(self.id.clone()))
            .with_share_session_epoch(self.next_epoch(broker))
            .with_topics(vec![topic]);
        let response = self.client.call(broker, 1, &request).await?;
        let code = response.responses.first()?.partitions.first()?.error_code;
        (code == 0).then_some(())
    }

    fn next_epoch(&mut self, broker: i32) -> i32 {
        let epoch = self.sessions.entry(broker).or_default();
        std::mem::replace(epoch, *epoch + 1)
    }
}
