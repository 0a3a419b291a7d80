//! Requests to a group's coordinator.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kafka_protocol::{
    messages::{
        ConsumerGroupDescribeRequest, ConsumerProtocolAssignment, DescribeGroupsRequest,
        FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetCommitRequest,
        OffsetFetchRequest, OffsetFetchResponse, StreamsGroupDescribeRequest,
        consumer_group_describe_response, describe_groups_response,
        list_groups_response::ListedGroup,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::OffsetFetchRequestGroup,
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
        },
        streams_group_describe_response::DescribedGroup as StreamsGroup,
    },
    protocol::{Decodable, Request, StrBytes},
};
use network::peer;
use protocol::{codec, error::ErrorCode};

use crate::{
    BrokerError, Client, Error, TopicPartition, by_topic, refused,
    retry::{RequestRoute, is_transient},
};

/// A group of the classic or the consumer protocol, as its coordinator describes it.
#[derive(Debug)]
pub struct GroupDescription {
    pub id: String,
    pub coordinator: i32,
    pub state: String,
    pub assignor: String,
    /// The group's epoch and that of its target assignment. A classic group has neither.
    pub epochs: Option<(i32, i32)>,
    pub members: Vec<MemberDescription>,
}

#[derive(Debug)]
pub struct MemberDescription {
    pub id: String,
    pub instance_id: Option<String>,
    pub host: String,
    pub client_id: String,
    pub epoch: Option<i32>,
    pub assignment: Assignment,
    pub target: Option<Assignment>,
}

/// The partitions of each topic.
pub type Assignment = BTreeMap<String, Vec<i32>>;

/// A group's position in a partition, as it is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedOffset {
    pub offset: i64,
    /// The leader epoch of the last record read, which reveals a later truncation of the log. -1 if it is unknown.
    pub leader_epoch: i32,
}

/// The sender of an offset commit: a member of the group, or with [`CommitterIdentity::NON_MEMBER`] a client outside of it.
#[derive(Debug, Clone)]
pub struct CommitterIdentity {
    pub member_id: String,
    pub generation: i32,
}

impl CommitterIdentity {
    pub const NON_MEMBER: Self = Self { member_id: String::new(), generation: -1 };
}

/// The newest OffsetCommit and OffsetFetch that name topics. Later versions know them only by id.
const OFFSETS_BY_NAME: i16 = 9;

/// From this version on an OffsetFetch request has a list of groups.
pub const OFFSET_FETCH_BATCHED: i16 = 8;

/// From this version on a FindCoordinator request names many groups. This client still looks up one at a time.
const FIND_COORDINATOR_BATCHED: i16 = 4;

/// The key type of a FindCoordinator request.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CoordinatorType {
    Group = 0,
    Transaction = 1,
}

/// Sends a request about one group to its coordinator, and evaluates to the group's part of the response or to its error. The responses
/// share the names of their fields, but no trait.
macro_rules! described_group {
    ($client:expr, $id:expr, $newest:expr, $request:expr) => {{
        let sending = $client
            .in_group($id, $newest, $request, |it| it.groups.first().map_or(0, |it| it.error_code));
        sending.await.and_then(|response| {
            let group = response.groups.into_iter().next().ok_or_else(missing_group)?;
            refused(group.error_code, group.error_message.as_ref())?;
            Ok(group)
        })
    }};
}
pub(crate) use described_group;

impl Client {
    /// Returns the broker that coordinates a group. It waits for one, because the first request about any group makes the cluster create
    /// `__consumer_offsets`.
    pub async fn coordinator(&mut self, group: &str) -> Result<i32, Error> {
        self.find_coordinator(CoordinatorType::Group, group).await
    }

    pub(crate) async fn find_coordinator(
        &mut self,
        kind: CoordinatorType,
        key: &str,
    ) -> Result<i32, Error> {
        let key: StrBytes = key.to_owned().into();
        let request = FindCoordinatorRequest::default().with_key_type(kind as i8);
        let version = self.version::<FindCoordinatorRequest>(FIND_COORDINATOR_BATCHED).await?;
        let request = match version {
            FIND_COORDINATOR_BATCHED => request.with_coordinator_keys(vec![key]),
            _ => request.with_key(key),
        };
        loop {
            let response = self.any(FIND_COORDINATOR_BATCHED, &request).await?;
            let (code, message, node) = match response.coordinators.first() {
                Some(found) => (found.error_code, found.error_message.as_ref(), found.node_id),
                None => (response.error_code, response.error_message.as_ref(), response.node_id),
            };
            match refused(code, message) {
                Ok(()) => return Ok(node.0),
                Err(refusal) if is_transient(refusal.code) && self.pause().await => (),
                Err(refusal) => return Err(refusal.into()),
            }
        }
    }

    /// Sends a request to a group's coordinator, and to the next one if it moves. `code` extracts the error code from a response.
    /// Only coordinator errors are retried. The caller handles all other errors.
    pub async fn in_group<R: Request>(
        &mut self,
        group: &str,
        newest: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        self.routed(RequestRoute::GroupCoordinator(group), newest, request, code).await
    }

    /// Lists the groups of all brokers that have these states and types. An empty filter matches all.
    ///
    /// Fails if there are `states` and a broker is too old to know the states of its groups.
    pub async fn list_groups(
        &mut self,
        states: &[String],
        types: &[String],
    ) -> Result<Vec<ListedGroup>, Error> {
        let mut groups = Vec::new();
        for broker in self.brokers().await?.into_keys() {
            let version = self.peer(broker).await?.version::<ListGroupsRequest>(5)?;
            let Some(request) = list_groups_request(version, states, types)? else { continue };
            let route = RequestRoute::Broker(broker);
            let response = self.routed(route, 5, &request, |it| it.error_code).await?;
            refused(response.error_code, None)?;
            groups.extend(response.groups);
        }
        groups.sort_by(|a, b| a.group_id.as_str().cmp(b.group_id.as_str()));
        Ok(groups)
    }

    /// Describes a group of the classic or the consumer protocol.
    pub async fn describe_group(&mut self, id: &str) -> Result<GroupDescription, Error> {
        use ErrorCode::{GroupIdNotFound, UnsupportedVersion};
        let coordinator = self.coordinator(id).await?;
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        match described_group!(self, id, 1, &request) {
            Ok(group) => return Ok(consumer_group(group, coordinator)),
            // DescribeGroups is tried next, because the group may be a classic one, or the broker may know only classic groups.
            Err(Error::Refused(it)) if matches!(it.code, GroupIdNotFound | UnsupportedVersion) => {}
            Err(Error::Peer(peer::Error::Unserved { .. })) => (),
            Err(err) => return Err(err),
        }
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(id)]);
        Ok(classic_group(described_group!(self, id, 6, &request)?, coordinator))
    }

    pub async fn describe_streams_group(&mut self, id: &str) -> Result<StreamsGroup, Error> {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        described_group!(self, id, i16::MAX, &request)
    }

    /// Returns all offsets that a group has committed.
    pub async fn committed(
        &mut self,
        id: &str,
    ) -> Result<BTreeMap<TopicPartition, CommittedOffset>, Error> {
        let coordinator = self.coordinator(id).await?;
        let version =
            self.peer(coordinator).await?.version::<OffsetFetchRequest>(OFFSETS_BY_NAME)?;
        let request = offset_fetch_request(version, &[group_id(id)]);
        let response = self
            .in_group(id, OFFSETS_BY_NAME, &request, |response| {
                response.groups.first().map_or(response.error_code, |group| group.error_code)
            })
            .await?;
        let mut committed = BTreeMap::new();
        for group in fetched_groups(&request, response) {
            refused(group.error_code, None)?;
            for topic in &group.topics {
                for it in &topic.partitions {
                    refused(it.error_code, None)?;
                    let (offset, leader_epoch) = (it.committed_offset, it.committed_leader_epoch);
                    if 0 <= offset {
                        let partition = (topic.name.to_string(), it.partition_index);
                        committed.insert(partition, CommittedOffset { offset, leader_epoch });
                    }
                }
            }
        }
        Ok(committed)
    }

    /// Commits offsets of a group. Fails with the first error of any partition.
    pub async fn commit(
        &mut self,
        id: &str,
        committer: &CommitterIdentity,
        offsets: &BTreeMap<TopicPartition, CommittedOffset>,
    ) -> Result<(), Error> {
        let partitions = offsets.iter().map(|((topic, index), at)| {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(*index)
                .with_committed_offset(at.offset)
                .with_committed_leader_epoch(at.leader_epoch)
                .with_committed_metadata(Some(StrBytes::from_static_str("")));
            (topic, partition)
        });
        let topics = by_topic(partitions, |name, partitions| {
            OffsetCommitRequestTopic::default().with_name(name).with_partitions(partitions)
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(id))
            .with_generation_id_or_member_epoch(committer.generation)
            .with_member_id(committer.member_id.clone().into())
            .with_topics(topics);
        let first_code = |response: &<OffsetCommitRequest as Request>::Response| {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.find_map(|p| (p.error_code != 0).then_some(p.error_code)).unwrap_or(0)
        };
        let response = self.in_group(id, OFFSETS_BY_NAME, &request, first_code).await?;
        Ok(refused(first_code(&response), None)?)
    }
}

/// Builds the request for a broker with this version. Returns `None` if the broker cannot have a group of these `types`.
fn list_groups_request(
    version: i16,
    states: &[String],
    mut types: &[String],
) -> Result<Option<ListGroupsRequest>, BrokerError> {
    const WITH_STATES: i16 = 4;
    const WITH_TYPES: i16 = 5;
    if version < WITH_TYPES && !types.is_empty() {
        // Such a broker has only classic groups.
        if !types.iter().any(|it| it.eq_ignore_ascii_case("classic")) {
            return Ok(None);
        }
        types = &[];
    }
    if version < WITH_STATES && !states.is_empty() {
        let message = "A broker is too old to list groups by their state.";
        return Err(BrokerError::new(ErrorCode::UnsupportedVersion, message));
    }
    let filter = |texts: &[String]| texts.iter().map(|it| it.clone().into()).collect();
    let request = ListGroupsRequest::default().with_states_filter(filter(states));
    Ok(Some(request.with_types_filter(filter(types))))
}

/// Builds a request for all offsets of these groups. Before [`OFFSET_FETCH_BATCHED`], it has room for only one group.
pub fn offset_fetch_request(version: i16, groups: &[GroupId]) -> OffsetFetchRequest {
    let request = OffsetFetchRequest::default();
    match groups {
        [id] if version < OFFSET_FETCH_BATCHED => {
            request.with_group_id(id.clone()).with_topics(None)
        }
        _ => {
            let group = OffsetFetchRequestGroup::default().with_topics(None);
            let groups = groups.iter().map(|id| group.clone().with_group_id(id.clone()));
            request.with_groups(groups.collect())
        }
    }
}

/// Returns the groups of a response in the layout of [`OFFSET_FETCH_BATCHED`], whichever version the request had.
pub fn fetched_groups(
    request: &OffsetFetchRequest,
    response: OffsetFetchResponse,
) -> Vec<OffsetFetchResponseGroup> {
    if !request.groups.is_empty() {
        return response.groups;
    }
    let topics = response.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|it| {
            OffsetFetchResponsePartitions::default()
                .with_partition_index(it.partition_index)
                .with_committed_offset(it.committed_offset)
                .with_committed_leader_epoch(it.committed_leader_epoch)
                .with_metadata(it.metadata)
                .with_error_code(it.error_code)
        });
        let entry = OffsetFetchResponseTopics::default().with_name(topic.name);
        entry.with_partitions(partitions.collect())
    });
    let group = OffsetFetchResponseGroup::default().with_group_id(request.group_id.clone());
    vec![group.with_error_code(response.error_code).with_topics(topics.collect())]
}

pub(crate) fn group_id(id: &str) -> GroupId {
    GroupId(id.to_owned().into())
}

pub(super) fn missing_group() -> BrokerError {
    let message = "The coordinator's response does not mention the group.";
    BrokerError::new(ErrorCode::UnknownServerError, message)
}

fn consumer_group(
    group: consumer_group_describe_response::DescribedGroup,
    coordinator: i32,
) -> GroupDescription {
    let assignment = |assignment: consumer_group_describe_response::Assignment| {
        let topics = assignment.topic_partitions.into_iter();
        topics.map(|topic| (topic.topic_name.to_string(), topic.partitions)).collect()
    };
    let member = |member: consumer_group_describe_response::Member| MemberDescription {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        host: member.client_host.to_string(),
        client_id: member.client_id.to_string(),
        epoch: Some(member.member_epoch),
        assignment: assignment(member.assignment),
        target: Some(assignment(member.target_assignment)),
    };
    GroupDescription {
        id: group.group_id.to_string(),
        coordinator,
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: group.members.into_iter().map(member).collect(),
    }
}

fn classic_group(
    group: describe_groups_response::DescribedGroup,
    coordinator: i32,
) -> GroupDescription {
    let member = |member: describe_groups_response::DescribedGroupMember| MemberDescription {
        id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        host: member.client_host.to_string(),
        client_id: member.client_id.to_string(),
        epoch: None,
        assignment: decode_assignment(member.member_assignment),
        target: None,
    };
    GroupDescription {
        id: group.group_id.to_string(),
        coordinator,
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        epochs: None,
        members: group.members.into_iter().map(member).collect(),
    }
}

/// Decodes the assignment of a classic group's member, as its leader wrote it: a version, then the partitions. The result is empty if
/// the group's members are not consumers.
pub fn decode_assignment(bytes: Bytes) -> Assignment {
    let assignment: ConsumerProtocolAssignment = decode_embedded(bytes).unwrap_or_default();
    let topics = assignment.assigned_partitions.into_iter();
    topics.map(|topic| (topic.topic.to_string(), topic.partitions)).collect()
}

/// Decodes a message of the consumer protocol after its version. Returns `None` if it is malformed.
pub(crate) fn decode_embedded<M: Decodable>(mut bytes: Bytes) -> Option<M> {
    let version = bytes.try_get_i16().ok()?;
    // A later version is read as version 3, because it only adds fields at the end.
    codec::decode(bytes, version.clamp(0, 3)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `share-groups --delete --all-groups` would otherwise delete the consumer groups of Apache Kafka 3.7.
    #[test]
    fn a_filter_that_a_broker_lacks_selects_no_other_groups() {
        let [share, classic, empty] = ["share", "Classic", "Empty"].map(|it| [it.to_owned()]);
        assert_eq!(list_groups_request(4, &[], &share), Ok(None));
        assert_eq!(list_groups_request(4, &[], &classic), Ok(Some(ListGroupsRequest::default())));
        assert!(list_groups_request(3, &empty, &[]).is_err());
        let request = list_groups_request(5, &empty, &share).unwrap().unwrap();
        assert_eq!((request.states_filter.len(), request.types_filter.len()), (1, 1));
    }

    /// Any member of a group can write the bytes of an assignment.
    #[test]
    fn an_assignment_that_claims_two_billion_topics_is_empty() {
        let bytes = Bytes::from_static(b"\0\0\x7f\xff\xff\xff");
        assert!(decode_assignment(bytes).is_empty());
    }
}
