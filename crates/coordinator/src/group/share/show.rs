//! Share groups as ShareGroupDescribe shows them.

use std::{collections::BTreeMap, sync::Arc};

use cluster::ClusterImage;
use kafka_protocol::messages::{
    GroupId, TopicName,
    share_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
};

use super::ShareGroup;
use crate::{
    Env,
    group::{
        assignor::PartitionSet,
        stats::{self, MemberView},
    },
};

/// The name of the only assignor.
const ASSIGNOR: &str = "simple";

impl ShareGroup {
    pub(crate) fn member_views(&self, image: &ClusterImage) -> Vec<MemberView> {
        let members = self.members.iter().map(|(id, member)| {
            let assigned = member.assigned.iter();
            let assigned = assigned.filter_map(|(topic, it)| stats::named(*topic, it, image));
            MemberView {
                id: Arc::clone(id),
                instance_id: None,
                client_id: member.metadata.client_id.clone(),
                client_host: member.metadata.client_host.clone(),
                assignment: assigned.collect(),
                is_awaited: false,
            }
        });
        members.collect()
    }

    pub(crate) fn described(&self, group_id: &str, env: &Env<'_>) -> DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let names = metadata.topic_names.iter();
            let names = names.map(|name| TopicName((**name).to_owned().into()));
            Member::default()
                .with_member_id((**id).to_owned().into())
                .with_rack_id(metadata.rack_id.clone().map(Into::into))
                .with_member_epoch(member.epoch)
                .with_client_id(metadata.client_id.clone().into())
                .with_client_host(metadata.client_host.clone().into())
                .with_subscribed_topic_names(names.collect())
                .with_assignment(assignment(&member.assigned, env))
        });
        DescribedGroup::default()
            .with_group_id(GroupId(group_id.to_owned().into()))
            .with_group_state(self.state().into())
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(ASSIGNOR.into())
            .with_members(members.collect())
    }
}

/// Converts partitions for the response. Deleted topics have no name, and are left out.
fn assignment(partitions: &PartitionSet, env: &Env<'_>) -> Assignment {
    let named = partitions.iter().filter_map(|(id, indexes)| {
        let topic = env.image.topic_by_id(*id)?;
        Some((Arc::clone(&topic.name), (id, indexes)))
    });
    let named: BTreeMap<Arc<str>, _> = named.collect();
    let topics = named.into_iter().map(|(name, (id, indexes))| {
        TopicPartitions::default()
            .with_topic_id(*id)
            .with_topic_name(TopicName(name.to_string().into()))
            .with_partitions(indexes.iter().copied().collect())
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
