//! The requests and responses of the group coordinator.
//!
//! Bodies are Kafka's messages as received; [`GroupClient`] adds the details of the connection. A request goes to the
//! partition that holds its group. The caller splits a request that names several groups.

use std::{collections::HashSet, net::IpAddr, sync::Arc};

use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, StreamsGroupHeartbeatRequest,
    SyncGroupRequest, SyncGroupResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    consumer_group_describe_response, delete_groups_response::DeletableGroupResult,
    describe_groups_response, list_groups_response::ListedGroup,
    offset_fetch_request::OffsetFetchRequestGroup, offset_fetch_response::OffsetFetchResponseGroup,
    share_group_describe_response, streams_group_describe_response,
};
use security::acl::access::RequestAccess;

use super::{
    GroupCoordinator, LogStarts,
    assignor::PartitionSet,
    consumer::{RegexResolution, check_regex},
    share::{
        InitializedPartitions, KnownStates, ShareGroupDeletion, ShareStatesQuery, StatesChanged,
    },
    streams::StreamsHeartbeatResult,
};
use crate::StateMachine;

/// A request's body and its sender.
#[derive(Debug, Clone)]
pub struct ClientRequest<T> {
    pub client: GroupClient,
    pub body: T,
}

#[derive(Debug, Clone)]
pub struct GroupClient {
    /// The API version of the request.
    pub version: i16,
    /// The client id, or an empty string if the request has none.
    pub id: Arc<str>,
    pub address: IpAddr,
    /// The client's permissions, which decide the topics that it may see.
    pub access: RequestAccess,
}

impl GroupClient {
    /// Returns the host as Apache Kafka stores it, with the leading slash that Java prints.
    pub fn host(&self) -> String {
        format!("/{}", self.address)
    }
}

/// A ConsumerGroupHeartbeat whose regular expression has been checked.
#[derive(Debug, Clone)]
pub struct ConsumerHeartbeat {
    pub sent: ClientRequest<ConsumerGroupHeartbeatRequest>,
    /// The result of checking the request's regular expression. The check runs before the request reaches the group,
    /// because it may take milliseconds, during which all groups of a partition would wait.
    pub regex: Result<(), String>,
}

impl ConsumerHeartbeat {
    pub fn new(sent: ClientRequest<ConsumerGroupHeartbeatRequest>) -> Self {
        let regex = sent.body.subscribed_topic_regex.as_deref();
        let regex = regex.map_or(Ok(()), check_regex);
        Self { sent, regex }
    }
}

/// A request for one group's offsets, as in OffsetFetch from version 8 on. Older versions are converted to this form.
#[derive(Debug, Clone)]
pub struct FetchOffsets {
    pub group: OffsetFetchRequestGroup,
    /// Whether an offset that an open transaction is about to change gets UNSTABLE_OFFSET_COMMIT.
    pub require_stable: bool,
}

/// The filter of ListGroups. Its sets are shared, because it is sent to every partition of the coordinator.
#[derive(Debug, Clone, Default)]
pub struct GroupFilter {
    states: Arc<HashSet<String>>,
    types: Arc<HashSet<String>>,
}

impl GroupFilter {
    /// An empty list matches everything.
    pub fn new<'a>(
        states: impl Iterator<Item = &'a str>,
        types: impl Iterator<Item = &'a str>,
    ) -> Self {
        Self {
            states: Arc::new(states.map(|state| state.trim().to_lowercase()).collect()),
            types: Arc::new(types.map(str::to_ascii_lowercase).collect()),
        }
    }

    pub fn has(&self, state: &str, kind: &str) -> bool {
        (self.states.is_empty() || self.states.contains(&state.to_lowercase()))
            && (self.types.is_empty() || self.types.contains(&kind.to_ascii_lowercase()))
    }
}

macro_rules! requests {
    ($($(#[$meta:meta])* $variant:ident($body:ty) -> $outcome:ty,)*) => {
        #[derive(Debug)]
        pub enum GroupRequest {
            $($(#[$meta])* $variant($body),)*
        }

        #[derive(Debug, PartialEq)]
        pub enum GroupResponse {
            $($variant($outcome),)*
        }

        $(impl TypedRequest for $body {
            type Response = $outcome;
            fn request(self) -> GroupRequest {
                GroupRequest::$variant(self)
            }
            fn response(response: GroupResponse) -> Option<$outcome> {
                match response {
                    GroupResponse::$variant(outcome) => Some(outcome),
                    _ => None,
                }
            }
        })*
    };
}

/// A request whose response has a known type.
pub trait TypedRequest {
    type Response;
    fn request(self) -> <GroupCoordinator as StateMachine>::Request;
    /// Returns `None` for the response to another kind of request.
    fn response(response: <GroupCoordinator as StateMachine>::Response) -> Option<Self::Response>;
}

requests! {
    Join(ClientRequest<JoinGroupRequest>) -> JoinGroupResponse,
    Sync(ClientRequest<SyncGroupRequest>) -> SyncGroupResponse,
    Heartbeat(ClientRequest<HeartbeatRequest>) -> HeartbeatResponse,
    Leave(ClientRequest<LeaveGroupRequest>) -> LeaveGroupResponse,
    Commit(ClientRequest<OffsetCommitRequest>) -> OffsetCommitResponse,
    CommitInTransaction(ClientRequest<TxnOffsetCommitRequest>) -> TxnOffsetCommitResponse,
    FetchOffsets(FetchOffsets) -> OffsetFetchResponseGroup,
    DeleteOffsets(OffsetDeleteRequest) -> OffsetDeleteResponse,
    /// Deletes groups with their offsets.
    Delete(DeleteGroups) -> Vec<DeletableGroupResult>,
    List(GroupFilter) -> Vec<ListedGroup>,
    /// Describes groups as DescribeGroups shows them.
    Describe(DescribeGroups) -> Vec<describe_groups_response::DescribedGroup>,
    ConsumerHeartbeat(ConsumerHeartbeat) -> ConsumerGroupHeartbeatResponse,
    /// Delivers the topics that the members' regular expressions resolved to.
    Resolved(RegexResolution) -> (),
    /// Describes groups as ConsumerGroupDescribe shows them.
    ConsumerDescribe(DescribeConsumerGroups) -> Vec<consumer_group_describe_response::DescribedGroup>,
    ShareHeartbeat(ClientRequest<ShareGroupHeartbeatRequest>) -> ShareGroupHeartbeatResponse,
    /// Describes groups as ShareGroupDescribe shows them.
    ShareDescribe(DescribeShareGroups) -> Vec<share_group_describe_response::DescribedGroup>,
    StreamsHeartbeat(ClientRequest<StreamsGroupHeartbeatRequest>) -> StreamsHeartbeatResult,
    /// Describes groups as StreamsGroupDescribe shows them.
    StreamsDescribe(DescribeStreamsGroups) -> Vec<streams_group_describe_response::DescribedGroup>,
    /// Reports that the share coordinator has initialized states of a group.
    ShareInitialized(InitializedPartitions) -> (),
    /// Marks a group's states as being deleted, and returns their partitions.
    ShareDeleting(ShareGroupDeletion) -> PartitionSet,
    ShareStates(ShareStatesQuery) -> KnownStates,
    ShareStatesChanged(StatesChanged) -> (),
    LogStarts(LogStarts) -> (),
}

/// The ids of the groups to delete, which all belong to one partition.
#[derive(Debug, Clone)]
pub struct DeleteGroups(pub Vec<Arc<str>>);

#[derive(Debug, Clone)]
pub struct DescribeGroups {
    pub group_ids: Vec<Arc<str>>,
    /// The API version of the request. From version 6 on, a missing group is an error.
    pub version: i16,
}

#[derive(Debug, Clone)]
pub struct DescribeConsumerGroups(pub Vec<Arc<str>>);

#[derive(Debug, Clone)]
pub struct DescribeShareGroups(pub Vec<Arc<str>>);

#[derive(Debug, Clone)]
pub struct DescribeStreamsGroups(pub Vec<Arc<str>>);
