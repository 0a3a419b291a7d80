//! Groups as StreamsGroupDescribe shows them.

use std::{collections::BTreeSet, sync::Arc};

use cluster::ClusterImage;
use kafka_protocol::messages::{
    GroupId, TopicName,
    streams_group_describe_response::{
        Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TaskOffset,
        TopicInfo, Topology,
    },
};
use protocol::records::group::{self, StreamsGroupTopologyValue};

use super::{
    StreamsGroup,
    tasks::{TaskPositions, TaskSet, TasksByRole},
};
use crate::{Env, group::stats::MemberView};

/// The name of the only assignor.
const ASSIGNOR: &str = "sticky";

impl StreamsGroup {
    /// Returns a snapshot of each member. A member's partitions are the sources of its active tasks.
    pub(crate) fn member_views(&self) -> Vec<MemberView> {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let current = &member.current;
            let mut assignment = Vec::new();
            for (id, tasks) in current.assigned.active.iter().chain(&current.revoking.active) {
                let subtopology =
                    self.transient.layout.as_ref().and_then(|it| it.subtopologies.get(id));
                for (topic, count) in subtopology.into_iter().flat_map(|it| &it.sources) {
                    assignment.push((topic.clone(), tasks.range(..*count).copied().collect()));
                }
            }
            MemberView {
                id: Arc::clone(id),
                instance_id: metadata.instance_id.clone(),
                client_id: metadata.client_id.clone(),
                client_host: metadata.client_host.clone(),
                assignment,
                is_awaited: current.is_waited_for() || current.epoch < self.target_epoch,
            }
        });
        members.collect()
    }

    pub(crate) fn described(&self, group_id: &str, env: &Env<'_>) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let current = &member.current;
            let said = self.transient.positions.get(id);
            Member::default()
                .with_member_id(id.to_string().into())
                .with_member_epoch(current.epoch)
                .with_instance_id(metadata.instance_id.clone().map(Into::into))
                .with_rack_id(metadata.rack_id.clone().map(Into::into))
                .with_client_id(metadata.client_id.clone().into())
                .with_client_host(metadata.client_host.clone().into())
                .with_topology_epoch(metadata.topology_epoch)
                .with_process_id(metadata.process_id.clone().into())
                .with_user_endpoint(metadata.user_endpoint.as_ref().map(endpoint))
                .with_client_tags(metadata.client_tags.iter().map(key_value).collect())
                .with_task_offsets(said.map(|it| offsets(&it.offsets)).unwrap_or_default())
                .with_task_end_offsets(said.map(|it| offsets(&it.end_offsets)).unwrap_or_default())
                .with_assignment(assignment(&current.assigned))
                .with_target_assignment(self.targets.get(id).map(assignment).unwrap_or_default())
        });
        // While topics are missing, the topology is shown as the application has sent it.
        let topics = self.is_ready().then_some(&**env.image);
        DescribedGroup::default()
            .with_group_id(GroupId(group_id.to_owned().into()))
            .with_group_state(self.state().into())
            .with_group_epoch(self.metadata.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_topology(self.topology.as_deref().map(|it| topology(it, topics)))
            .with_members(members.collect())
            .with_assignor_name(Some(ASSIGNOR.into()))
    }
}

/// Converts the topology for the response. With `topics`, internal topics are shown with their actual partition counts.
fn topology(topology: &StreamsGroupTopologyValue, topics: Option<&ClusterImage>) -> Topology {
    let names = |names: &[String]| {
        let names: BTreeSet<&String> = names.iter().collect();
        names.into_iter().map(|name| TopicName(name.clone().into())).collect()
    };
    let topic = |topic: &group::TopicInfo| {
        let known = topics.and_then(|image| image.topic(&topic.name));
        let count = known.map(|known| i32::try_from(known.partitions.len()).unwrap_or(i32::MAX));
        TopicInfo::default()
            .with_name(TopicName(topic.name.clone().into()))
            .with_partitions(count.unwrap_or(topic.partitions))
            .with_replication_factor(topic.replication_factor)
            .with_topic_configs(topic.topic_configs.iter().map(key_value).collect())
    };
    let own = |own: &[group::TopicInfo]| {
        let mut own: Vec<TopicInfo> = own.iter().map(topic).collect();
        own.sort_by(|a, b| a.name.cmp(&b.name));
        own
    };
    let subtopologies = topology.subtopologies.iter();
    let subtopologies = subtopologies.map(|it| {
        Subtopology::default()
            .with_subtopology_id(it.subtopology_id.clone().into())
            .with_source_topics(names(&it.source_topics))
            .with_repartition_sink_topics(names(&it.repartition_sink_topics))
            .with_state_changelog_topics(own(&it.state_changelog_topics))
            .with_repartition_source_topics(own(&it.repartition_source_topics))
    });
    Topology::default().with_epoch(topology.epoch).with_subtopologies(Some(subtopologies.collect()))
}

fn endpoint(endpoint: &group::Endpoint) -> Endpoint {
    Endpoint::default().with_host(endpoint.host.clone().into()).with_port(endpoint.port)
}

fn key_value(pair: &group::KeyValue) -> KeyValue {
    KeyValue::default().with_key(pair.key.clone().into()).with_value(pair.value.clone().into())
}

fn assignment(roles: &TasksByRole) -> Assignment {
    let ids = |tasks: &TaskSet| {
        let ids = tasks.iter().map(|(id, partitions)| {
            TaskIds::default()
                .with_subtopology_id(id.to_string().into())
                .with_partitions(partitions.iter().copied().collect())
        });
        ids.collect()
    };
    Assignment::default()
        .with_active_tasks(ids(&roles.active))
        .with_standby_tasks(ids(&roles.standby))
        .with_warmup_tasks(ids(&roles.warmup))
}

fn offsets(positions: &TaskPositions) -> Vec<TaskOffset> {
    let offsets = positions.iter().flat_map(|(id, positions)| {
        positions.iter().map(|(partition, offset)| {
            TaskOffset::default()
                .with_subtopology_id(Arc::clone(id).to_string().into())
                .with_partition(*partition)
                .with_offset(*offset)
        })
    });
    offsets.collect()
}
