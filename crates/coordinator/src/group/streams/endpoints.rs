//! The endpoints for queries of an application's state (pure): members learn which member has which part of it.

use std::sync::Arc;

use kafka_protocol::messages::{
    TopicName,
    streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition},
};
use protocol::records::group::StreamsGroupMemberMetadataValue;

use super::{
    StreamsGroup,
    heartbeat::Speaker,
    member::Current,
    tasks::Tasks,
    topology::{Layout, Subtopology},
};

impl StreamsGroup {
    /// The endpoint to query for each part of the application's state.
    pub(super) fn endpoints(
        &self,
        speaker: &Speaker,
        about: &StreamsGroupMemberMetadataValue,
        current: &Current,
        layout: &Layout,
    ) -> Vec<EndpointToPartitions> {
        let is_other = |id: &Arc<str>| *id != speaker.id && Some(id) != speaker.replaces.as_ref();
        let others = self.members.iter().filter(|(id, _)| is_other(id));
        let others = others.map(|(_, member)| (&*member.about, &*member.current));
        let all = others.chain([(about, current)]);
        let endpoints = all.filter_map(|(about, current)| {
            let endpoint = about.user_endpoint.as_ref()?;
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

/// The partitions that these tasks read.
fn partitions(tasks: &Tasks, layout: &Layout) -> Vec<TopicPartition> {
    let read = tasks.iter().filter_map(|(id, indexes)| {
        let Subtopology { sources, .. } = layout.subtopologies.get(id)?;
        Some(sources.iter().map(move |(topic, count)| {
            TopicPartition::default()
                .with_topic(TopicName(topic.clone().into()))
                .with_partitions(indexes.iter().copied().filter(|index| index < count).collect())
        }))
    });
    read.flatten().collect()
}
