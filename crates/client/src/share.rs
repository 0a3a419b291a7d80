//! Requests about share groups, to their coordinators.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
    },
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
    share_group_describe_response::DescribedGroup,
};

use crate::{
    BrokerError, Client, Error, TopicPartition, by_topic,
    groups::{described_group, group_id, missing_group},
    refused, topic_name,
};

/// A share group's progress in a partition. Unknown values are `None`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareProgress {
    pub start_offset: Option<i64>,
    pub leader_epoch: i32,
    /// The number of records that the group has yet to process.
    pub lag: Option<i64>,
}

impl Client {
    pub async fn describe_share_group(&mut self, id: &str) -> Result<DescribedGroup, Error> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        described_group!(self, id, 1, &request)
    }

    /// Returns the progress in every partition for which the share group has state.
    pub async fn share_progress(
        &mut self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, ShareProgress>, Error> {
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(group_id(id))
            .with_topics(None);
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
        let group = described_group!(self, id, i16::MAX, &request)?;
        let known = |number: i64| (0 <= number).then_some(number);
        let mut progress = BTreeMap::new();
        for topic in group.topics {
            for partition in topic.partitions {
                let at = (topic.topic_name.to_string(), partition.partition_index);
                let reached = ShareProgress {
                    start_offset: known(partition.start_offset),
                    leader_epoch: partition.leader_epoch,
                    lag: known(partition.lag),
                };
                progress.insert(at, reached);
            }
        }
        Ok(progress)
    }

    /// Sets the start offsets of a share group that has no members.
    pub async fn move_share_group(
        &mut self,
        id: &str,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> Result<(), Error> {
        let partitions = offsets.iter().map(|((topic, index), offset)| {
            let partition = AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(*index)
                .with_start_offset(*offset);
            (topic, partition)
        });
        let topics = by_topic(partitions, |name, partitions| {
            AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(name)
                .with_partitions(partitions)
        });
        let request = AlterShareGroupOffsetsRequest::default()
            .with_group_id(group_id(id))
            .with_topics(topics);
        let outcome = self.in_group(id, 0, &request, |it| it.error_code).await?;
        refused(outcome.error_code, outcome.error_message.as_ref())?;
        for partition in outcome.responses.iter().flat_map(|topic| &topic.partitions) {
            refused(partition.error_code, partition.error_message.as_ref())?;
        }
        Ok(())
    }

    /// Deletes the offsets of topics in a share group without members. Returns the result for each topic.
    pub async fn forget_in_share_group(
        &mut self,
        id: &str,
        topics: &[String],
    ) -> Result<Vec<(String, Result<(), BrokerError>)>, Error> {
        let topics = topics.iter().map(|topic| {
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(topic))
        });
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id(id))
            .with_topics(topics.collect());
        let reply = self.in_group(id, 0, &request, |it| it.error_code).await?;
        refused(reply.error_code, reply.error_message.as_ref())?;
        let topics = reply.responses.iter().map(|topic| {
            let outcome = refused(topic.error_code, topic.error_message.as_ref());
            (topic.topic_name.to_string(), outcome)
        });
        Ok(topics.collect())
    }
}
