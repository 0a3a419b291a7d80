//! The requests and responses of the group coordinator.
//!
//! Bodies are Kafka's messages as received; [`Client`] adds the details of the connection. A request goes to the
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
use security::acl::access::Access;

use super::{
    GroupCoordinator, LogStarts,
    assignor::Partitions,
    consumer::{Resolution, check_regex},
    share::{InitializedPartitions, KnownStates, ShareGroupDeletion, StatesChanged, StatesOf},
    streams::Heartbeat,
};
use crate::Machine;

/// A request's body and its sender.
#[derive(Debug, Clone)]
pub struct ClientRequest<T> {
    pub client: Client,
    pub body: T,
}

#[derive(Debug, Clone)]
pub struct Client {
    /// Version of the request.
    pub version: i16,
    /// Empty if it did not say.
    pub id: Arc<str>,
    pub address: IpAddr,
    /// Which topics it may know of.
    pub access: Access,
}

impl Client {
    /// The host as Kafka notes it down: Java prints an address behind a slash.
    pub fn host(&self) -> String {
        format!("/{}", self.address)
    }
}

/// A member of the consumer protocol speaks.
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
    /// Offsets that a transaction is about to change are refused instead of shown.
    pub require_stable: bool,
}

/// The filter of ListGroups. Shared, because it is sent to every partition of groups.
#[derive(Debug, Clone, Default)]
pub struct ListFilter {
    states: Arc<HashSet<String>>,
    types: Arc<HashSet<String>>,
}

impl ListFilter {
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
        pub enum Request {
            $($(#[$meta])* $variant($body),)*
        }

        #[derive(Debug, PartialEq)]
        pub enum Response {
            $($variant($outcome),)*
        }

        $(impl TypedRequest for $body {
            type Response = $outcome;
            fn request(self) -> Request {
                Request::$variant(self)
            }
            fn response(response: Response) -> Option<$outcome> {
                match response {
                    Response::$variant(outcome) => Some(outcome),
                    _ => None,
                }
            }
        })*
    };
}

/// A request whose response has a known type.
pub trait TypedRequest {
    type Response;
    fn request(self) -> <GroupCoordinator as Machine>::Request;
    /// `None` for the response to another kind of request.
    fn response(response: <GroupCoordinator as Machine>::Response) -> Option<Self::Response>;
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
    /// Groups to delete, with their offsets.
    Delete(DeleteGroups) -> Vec<DeletableGroupResult>,
    List(ListFilter) -> Vec<ListedGroup>,
    /// Describes groups as DescribeGroups shows them.
    Describe(DescribeGroups) -> Vec<describe_groups_response::DescribedGroup>,
    ConsumerHeartbeat(ConsumerHeartbeat) -> ConsumerGroupHeartbeatResponse,
    /// The topics that the members' regular expressions resolved to.
    Resolved(Resolution) -> (),
    /// Describes groups as ConsumerGroupDescribe shows them.
    ConsumerDescribe(DescribeConsumerGroups) -> Vec<consumer_group_describe_response::DescribedGroup>,
    ShareHeartbeat(ClientRequest<ShareGroupHeartbeatRequest>) -> ShareGroupHeartbeatResponse,
    /// Describes groups as ShareGroupDescribe shows them.
    ShareDescribe(DescribeShareGroups) -> Vec<share_group_describe_response::DescribedGroup>,
    StreamsHeartbeat(ClientRequest<StreamsGroupHeartbeatRequest>) -> Heartbeat,
    /// Describes groups as StreamsGroupDescribe shows them.
    StreamsDescribe(DescribeStreamsGroups) -> Vec<streams_group_describe_response::DescribedGroup>,
    /// The share coordinator has begun states of a group.
    ShareInitialized(InitializedPartitions) -> (),
    /// The states that go with a group.
    ShareDeleting(ShareGroupDeletion) -> Partitions,
    ShareStates(StatesOf) -> KnownStates,
    ShareStatesChanged(StatesChanged) -> (),
    LogStarts(LogStarts) -> (),
}

/// Ids of groups of one partition.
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
