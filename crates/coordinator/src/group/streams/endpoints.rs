//! The endpoints for queries of an application's state (pure): members learn which member has which part of it.

use std::sync::Arc;

use kafka_protocol::messages::{
    TopicName,
    streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition},
};
use protocol::records::group::StreamsGroupMemberMetadataValue;

use super::{
    StreamsGroup,
    heartbeat::SendingMember,
    member::CurrentTasks,
    tasks::TaskSet,
    topology::{SubtopologyLayout, TopologyLayout},
};

impl StreamsGroup {
    /// Returns each member's endpoint, with the partitions whose state can be queried there.
    pub(super) fn endpoints(
        &self,
        sender: &SendingMember,
        metadata: &StreamsGroupMemberMetadataValue,
        current: &CurrentTasks,
        layout: &TopologyLayout,
    ) -> Vec<EndpointToPartitions> {
        let is_other = |id: &Arc<str>| *id != sender.id && Some(id) != sender.replaces.as_ref();
        let others = self.members.iter().filter(|(id, _)| is_other(id));
        let others = others.map(|(_, member)| (&*member.metadata, &*member.current));
        let all = others.chain([(metadata, current)]);
        let endpoints = all.filter_map(|(metadata, current)| {
            let endpoint = metadata.user_endpoint.as_ref()?;
            let endpoint = Endpoint::default()
                .with_host(endpoint.host.clone().into())
                .with_port(endpoint.port);
            Some(
                EndpointToPartitions::default()
                    .with_user_endpoint(endpoint)
                    .with_active_partitions(partitions(&current.assigned.active, layout))
                    .with_standby_partitions(partitions(&current.assigned.standby, layout)),
            )
        });
        endpoints.collect()
    }
}

/// Returns the partitions that these tasks read.
fn partitions(tasks: &TaskSet, layout: &TopologyLayout) -> Vec<TopicPartition> {
    let read = tasks.iter().filter_map(|(id, indexes)| {
        let SubtopologyLayout { sources, .. } = layout.subtopologies.get(id)?;
        Some(sources.iter().map(move |(topic, count)| {
            TopicPartition::default()
                .with_topic(TopicName(topic.clone().into()))
                .with_partitions(indexes.iter().copied().filter(|index| index < count).collect())
        }))
    });
    read.flatten().collect()
}
