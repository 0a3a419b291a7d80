//! Groups as ConsumerGroupDescribe shows them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::ClusterImage;
use kafka_protocol::messages::{
    GroupId,
    consumer_group_describe_response::{Assignment, DescribedGroup, Member, TopicPartitions},
};
use uuid::Uuid;

use super::{ConsumerGroup, MemberState};
use crate::{
    Env,
    group::stats::{self, MemberView},
};

/// The member types in the response, which name a member's protocol.
const CLASSIC: i8 = 0;
const CONSUMER: i8 = 1;

impl ConsumerGroup {
    pub(crate) fn member_views(&self, image: &ClusterImage) -> Vec<MemberView> {
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let current = &member.current;
            let owned = current.assigned.iter().chain(&current.revoking);
            let owned = owned.filter_map(|(topic, it)| stats::named(*topic, it.keys(), image));
            MemberView {
                id: Arc::clone(id),
                instance_id: metadata.instance_id.as_deref().map(str::to_owned),
                client_id: metadata.client_id.to_string(),
                client_host: metadata.client_host.to_string(),
                assignment: owned.collect(),
                is_awaited: current.state == MemberState::Unrevoked
                    || current.epoch < self.target_epoch,
            }
        });
        members.collect()
    }

    pub(crate) fn described(&self, group_id: &str, env: &Env<'_>) -> DescribedGroup {
        let text = |text: Option<&str>| text.map(|text| text.to_owned().into());
        let members = self.members.iter().map(|(id, member)| {
            let metadata = &member.metadata;
            let current = &member.current;
            let names = metadata.topic_names.iter();
            let names =
                names.map(|name| kafka_protocol::messages::TopicName((**name).to_owned().into()));
            let assigned = current.assigned.iter();
            let assigned = assigned.map(|(topic, it)| (*topic, it.keys().copied().collect()));
            let target = self.targets.get(id);
            let target = target.into_iter().flat_map(|target| target.iter());
            let target = target.map(|(topic, indexes): (&Uuid, &BTreeSet<i32>)| {
                (*topic, indexes.iter().copied().collect())
            });
            Member::default()
                .with_member_id((**id).to_owned().into())
                .with_instance_id(text(metadata.instance_id.as_deref()))
                .with_rack_id(text(metadata.rack_id.as_deref()))
                .with_member_epoch(current.epoch)
                .with_client_id((*metadata.client_id).to_owned().into())
                .with_client_host((*metadata.client_host).to_owned().into())
                .with_subscribed_topic_names(names.collect())
                .with_subscribed_topic_regex(text(Some(&*metadata.topic_regex)))
                .with_assignment(assignment(assigned, env.image))
                .with_target_assignment(assignment(target, env.image))
                .with_member_type(if member.is_classic() { CLASSIC } else { CONSUMER })
        });
        DescribedGroup::default()
            .with_group_id(GroupId(group_id.to_owned().into()))
            .with_group_state(self.state().into())
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(self.assignor(&env.config.groups).name().into())
            .with_members(members.collect())
    }
}

/// Converts partitions for the response. Deleted topics have no name, and are left out.
fn assignment(
    partitions: impl Iterator<Item = (Uuid, Vec<i32>)>,
    image: &ClusterImage,
) -> Assignment {
    let named = partitions.filter_map(|(id, indexes)| {
        let topic = image.topic_by_id(id)?;
        Some((&*topic.name, (id, indexes)))
    });
    let named: BTreeMap<&str, _> = named.collect();
    let topics = named.into_iter().map(|(name, (id, indexes))| {
        TopicPartitions::default()
            .with_topic_id(id)
            .with_topic_name(kafka_protocol::messages::TopicName(name.to_owned().into()))
            .with_partitions(indexes)
    });
    Assignment::default().with_topic_partitions(topics.collect())
}
