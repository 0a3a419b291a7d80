//! Groups as StreamsGroupDescribe shows them.

use std::{collections::BTreeSet, sync::Arc};

use cluster::ClusterImage;
use protocol::{
    records::group::{StreamsGroupTopologyValue, TopicInfo},
    streams::{self, Assignment, DescribedGroup, TaskOffset},
};

use super::{
    StreamsGroup,
    tasks::{Positions, Roles, ids},
};
use crate::{
    Env, Ticket,
    group::{
        Effects, Group, GroupCoordinator, Kind,
        refusal::{not_found, not_of_kind},
        request::{DescribeStreamsGroups, Response},
        stats::MemberView,
    },
};

/// The only assignor there is.
const ASSIGNOR: &str = "sticky";

impl GroupCoordinator {
    pub(in crate::group) fn streams_describe(
        &mut self,
        ticket: Ticket,
        groups: &DescribeStreamsGroups,
        env: &Env<'_>,
    ) -> Effects {
        let described = groups.0.iter().map(|group_id| {
            let refusal = match self.groups.get(group_id) {
                Some(Group::Streams(group)) => return group.described(group_id, env.image),
                Some(_) => not_of_kind(Kind::Streams, group_id),
                None => not_found("Group", group_id),
            };
            DescribedGroup {
                group_id: group_id.to_string().into(),
                error_code: refusal.code.code(),
                error_message: Some(refusal.message.into()),
                ..DescribedGroup::default()
            }
        });
        let described = described.collect();
        Effects::respond(ticket, Ok(Response::StreamsDescribe(described)))
    }
}

impl StreamsGroup {
    /// A member's partitions are the sources of its active tasks.
    pub(in crate::group) fn member_views(&self) -> Vec<MemberView> {
        let members = self.members.iter().map(|(id, member)| {
            let about = &member.about;
            let current = &member.current;
            let mut assignment = Vec::new();
            for (id, tasks) in current.assigned.active.iter().chain(&current.revoking.active) {
                let subtopology =
                    self.known.layout.as_ref().and_then(|it| it.subtopologies.get(id));
                for (topic, count) in subtopology.into_iter().flat_map(|it| &it.sources) {
                    assignment.push((topic.clone(), tasks.range(..*count).copied().collect()));
                }
            }
            MemberView {
                id: Arc::clone(id),
                instance_id: about.instance_id.clone(),
                client_id: about.client_id.clone(),
                client_host: about.client_host.clone(),
                assignment,
                is_awaited: current.is_waited_for() || current.epoch < self.target_epoch,
            }
        });
        members.collect()
    }

    fn described(&self, group_id: &str, image: &ClusterImage) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let about = &member.about;
            let current = &member.current;
            let said = self.known.positions.get(id);
            streams::Member {
                member_id: id.to_string().into(),
                member_epoch: current.epoch,
                instance_id: about.instance_id.clone().map(Into::into),
                rack_id: about.rack_id.clone().map(Into::into),
                client_id: about.client_id.clone().into(),
                client_host: about.client_host.clone().into(),
                topology_epoch: about.topology_epoch,
                process_id: about.process_id.clone().into(),
                user_endpoint: about.user_endpoint.clone(),
                client_tags: about.client_tags.clone(),
                task_offsets: said.map(|it| offsets(&it.offsets)).unwrap_or_default(),
                task_end_offsets: said.map(|it| offsets(&it.end_offsets)).unwrap_or_default(),
                assignment: assignment(&current.assigned),
                target_assignment: self.targets.get(id).map(assignment).unwrap_or_default(),
                is_classic: false,
            }
        });
        // While topics are missing, the topology is shown as the application has told it.
        let topics = self.is_ready().then_some(image);
        DescribedGroup {
            group_id: group_id.to_owned().into(),
            group_state: self.state().into(),
            group_epoch: self.metadata.epoch,
            assignment_epoch: self.target_epoch,
            topology: self.topology.as_deref().map(|it| topology(it, topics)),
            members: members.collect(),
            assignor_name: Some(ASSIGNOR.into()),
            ..DescribedGroup::default()
        }
    }
}

/// With `topics` it has the application's own topics with the partitions that they have.
fn topology(
    topology: &StreamsGroupTopologyValue,
    topics: Option<&ClusterImage>,
) -> streams::Topology {
    let names = |names: &[String]| {
        let names: BTreeSet<&String> = names.iter().collect();
        names.into_iter().map(|name| name.clone().into()).collect()
    };
    let own = |own: &[TopicInfo]| {
        let mut own = own.to_vec();
        own.sort_by(|a, b| a.name.cmp(&b.name));
        for topic in &mut own {
            if let Some(known) = topics.and_then(|image| image.topic(&topic.name)) {
                topic.partitions = i32::try_from(known.partitions.len()).unwrap_or(i32::MAX);
            }
        }
        own
    };
    let subtopologies = topology.subtopologies.iter();
    let subtopologies = subtopologies.map(|it| streams::Subtopology {
        subtopology_id: it.subtopology_id.clone().into(),
        source_topics: names(&it.source_topics),
        repartition_sink_topics: names(&it.repartition_sink_topics),
        state_changelog_topics: own(&it.state_changelog_topics),
        repartition_source_topics: own(&it.repartition_source_topics),
    });
    streams::Topology { epoch: topology.epoch, subtopologies: Some(subtopologies.collect()) }
}

fn assignment(roles: &Roles) -> Assignment {
    Assignment {
        active_tasks: ids(&roles.active),
        standby_tasks: ids(&roles.standby),
        warmup_tasks: ids(&roles.warmup),
    }
}

fn offsets(positions: &Positions) -> Vec<TaskOffset> {
    let offsets = positions.iter().flat_map(|(id, positions)| {
        positions.iter().map(|(partition, offset)| TaskOffset {
            subtopology_id: Arc::clone(id).to_string().into(),
            partition: *partition,
            offset: *offset,
        })
    });
    offsets.collect()
}
