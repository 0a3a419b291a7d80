//! Groups as ListGroups and DescribeGroups show them.

use std::sync::Arc;

use kafka_protocol::messages::{
    GroupId,
    describe_groups_response::{DescribedGroup, DescribedGroupMember},
    list_groups_response::ListedGroup,
};
use protocol::error::ErrorCode;

use super::{
    ClassicGroup,
    state::{ClassicState, DEAD},
};
use crate::{
    Ticket,
    group::{
        Effects, Group, GroupCoordinator,
        embedded::EmbeddedAssignment,
        request::{DescribeGroups, GroupFilter, GroupResponse},
        stats::MemberView,
    },
};

/// The first version of DescribeGroups that returns an error for a missing group (KIP-1043).
const NOT_FOUND_IS_AN_ERROR: i16 = 6;

impl GroupCoordinator {
    /// Lists the groups of all types.
    pub(crate) fn list(&mut self, ticket: Ticket, filter: &GroupFilter) -> Effects {
        let listed = self.groups.iter();
        let listed = listed.map(|(group_id, group)| group.listed(group_id));
        let is_wanted = |listed: &ListedGroup| filter.has(&listed.group_state, &listed.group_type);
        let listed = listed.filter(is_wanted).collect();
        Effects::respond(ticket, Ok(GroupResponse::List(listed)))
    }

    pub(crate) fn describe(&mut self, ticket: Ticket, groups: &DescribeGroups) -> Effects {
        let described = groups.group_ids.iter().map(|group_id| {
            let missing = match self.groups.get(group_id) {
                Some(Group::Classic(group)) => return group.described(group_id),
                Some(_) => {
                    format!("Group {group_id} is not a classic group.")
                }
                None => format!("Group {group_id} not found."),
            };
            let described = DescribedGroup::default()
                .with_group_id(GroupId((**group_id).to_owned().into()))
                .with_group_state(DEAD.into());
            if NOT_FOUND_IS_AN_ERROR <= groups.version {
                described
                    .with_error_code(ErrorCode::GroupIdNotFound.code())
                    .with_error_message(Some(missing.into()))
            } else {
                described
            }
        });
        Effects::respond(ticket, Ok(GroupResponse::Describe(described.collect())))
    }
}

impl Group {
    fn listed(&self, group_id: &str) -> ListedGroup {
        let protocol_type = match self {
            Self::Classic(group) => group.protocol_type.as_deref().unwrap_or_default(),
            _ => self.kind().name(),
        };
        ListedGroup::default()
            .with_group_id(GroupId(group_id.to_owned().into()))
            .with_protocol_type(protocol_type.to_owned().into())
            .with_group_state(self.state().into())
            .with_group_type(self.kind().name().into())
    }
}

impl ClassicGroup {
    pub(crate) fn member_views(&self) -> Vec<MemberView> {
        let members = self.members.iter().map(|(id, member)| {
            let assignment =
                self.is_of_consumers().then(|| EmbeddedAssignment::decode(&member.assignment));
            MemberView {
                id: Arc::clone(id),
                instance_id: member.instance_id.as_deref().map(str::to_owned),
                client_id: member.client_id().to_owned(),
                client_host: member.client_host().to_owned(),
                assignment: assignment.flatten().unwrap_or_default().partitions,
                is_awaited: match self.state {
                    ClassicState::PreparingRebalance => member.joining.is_none(),
                    ClassicState::CompletingRebalance => self.is_leader(id),
                    ClassicState::Empty | ClassicState::Stable => false,
                },
            }
        });
        members.collect()
    }

    /// The protocol and the members' metadata are shown only while the group is stable.
    fn described(&self, group_id: &str) -> DescribedGroup {
        let text = |text: Option<&str>| text.unwrap_or_default().to_owned().into();
        let protocol = self.protocol.as_deref().filter(|_| self.state == ClassicState::Stable);
        let members = self.members.iter().map(|(id, member)| {
            let instance_id = member.instance_id.as_deref();
            let metadata = protocol.and_then(|protocol| member.metadata(protocol));
            DescribedGroupMember::default()
                .with_member_id(text(Some(id)))
                .with_group_instance_id(instance_id.map(|id| text(Some(id))))
                .with_client_id(text(Some(member.client_id())))
                .with_client_host(text(Some(member.client_host())))
                .with_member_metadata(metadata.cloned().unwrap_or_default())
                .with_member_assignment(member.assignment.clone())
        });
        DescribedGroup::default()
            .with_group_id(GroupId(group_id.to_owned().into()))
            .with_group_state(self.state.name().into())
            .with_protocol_type(text(self.protocol_type.as_deref()))
            .with_protocol_data(text(protocol))
            .with_members(members.collect())
    }
}
