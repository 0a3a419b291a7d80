//! The fields in which each response has its error codes (pure).
//!
//! The server cannot send a response that has no row here. The rows name every error field, unlike the lists for the request
//! metrics, which leave out what Apache Kafka does not count.

use std::any::Any;

use bytes::{Buf, Bytes};
use kafka_protocol::{messages::*, protocol::Decodable};
use protocol::{
    api::ApiKey,
    between_brokers::{ConsoleResponse, SchemaRegistryResponse},
    error::ErrorCode,
    fetch::FetchResponse as OwnFetchResponse,
    own_call::CallResponse,
    request::RequestHeader,
    share_fetch::ShareFetchResponse,
};
use uuid::Uuid;

pub trait ErrorFields: Any {
    /// Calls `each` with every error code that is not 0, and with the resource that its part of the response names.
    fn each_error<'a>(&'a self, each: &mut dyn FnMut(ErrorCode, NamedResource<'a>));
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum NamedResource<'a> {
    Nothing,
    Topic(&'a str),
    TopicId(Uuid),
    Group(&'a str),
    TransactionalId(&'a str),
}

/// Implements [`ErrorFields`]. Braces enclose the error fields, and the lists with the fields of their items. After a list's name,
/// `(function: fields)` builds the [`NamedResource`] of an item.
macro_rules! table {
    ($($($response:ident),+ => $fields:tt)*) => {$($(
        impl ErrorFields for $response {
            fn each_error<'a>(&'a self, each: &mut dyn FnMut(ErrorCode, NamedResource<'a>)) {
                let response = self;
                #[allow(unused_variables, reason = "the items of a list may all have names")]
                let named = NamedResource::Nothing;
                walk!(response named each $fields);
            }
        }
    )+)*};
}

macro_rules! walk {
    ($at:ident $named:ident $each:ident {}) => {};
    ($at:ident $named:ident $each:ident { , $($rest:tt)* }) => { walk!($at $named $each { $($rest)* }); };
    ($at:ident $named:ident $each:ident { $list:ident $(($name:path: $($field:ident),+))? { $($inner:tt)+ } $($rest:tt)* }) => {
        for item in &$at.$list {
            $(let $named = $name($(&item.$field),+);)?
            walk!(item $named $each { $($inner)+ });
        }
        walk!($at $named $each { $($rest)* });
    };
    ($at:ident $named:ident $each:ident { $code:ident $($rest:tt)* }) => {
        if $at.$code != 0 {
            report($at.$code, $named, $each);
        }
        walk!($at $named $each { $($rest)* });
    };
}

table! {
    AddOffsetsToTxnResponse, AddRaftVoterResponse, AllocateProducerIdsResponse, ApiVersionsResponse, BrokerHeartbeatResponse,
    BrokerRegistrationResponse, CallResponse, ConsoleResponse, ConsumerGroupHeartbeatResponse, ControllerRegistrationResponse,
    CreateDelegationTokenResponse, DescribeAclsResponse, DescribeClientQuotasResponse, DescribeClusterResponse,
    DescribeDelegationTokenResponse, EndTxnResponse, EnvelopeResponse, ExpireDelegationTokenResponse, GetTelemetrySubscriptionsResponse,
    HeartbeatResponse, InitProducerIdResponse, JoinGroupResponse, ListConfigResourcesResponse, ListGroupsResponse,
    ListPartitionReassignmentsResponse, ListTransactionsResponse, PushTelemetryResponse, RemoveRaftVoterResponse,
    RenewDelegationTokenResponse, SaslAuthenticateResponse, SaslHandshakeResponse, SchemaRegistryResponse, ShareGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponse, StreamsGroupTopologyDescriptionUpdateResponse, SyncGroupResponse, UnregisterBrokerResponse,
    UnregisterControllerResponse, UpdateRaftVoterResponse => { error_code }

    // Topics.
    ProduceResponse => { responses(topic: name, topic_id) { partition_responses { error_code } } }
    FetchResponse, OwnFetchResponse => { error_code, responses(topic: topic, topic_id) { partitions { error_code } } }
    MetadataResponse => { error_code, topics(nullable: name, topic_id) { error_code, partitions { error_code } } }
    DescribeTopicPartitionsResponse => { topics(nullable: name, topic_id) { error_code, partitions { error_code } } }
    DeleteRecordsResponse, DescribeProducersResponse, ListOffsetsResponse => { topics(NamedResource::Topic: name) { partitions { error_code } } }
    OffsetForLeaderEpochResponse => { topics(NamedResource::Topic: topic) { partitions { error_code } } }
    CreateTopicsResponse => { topics(NamedResource::Topic: name) { error_code } }
    CreatePartitionsResponse => { results(NamedResource::Topic: name) { error_code } }
    DeleteTopicsResponse => { responses(nullable: name, topic_id) { error_code } }
    AlterPartitionReassignmentsResponse => { error_code, responses(NamedResource::Topic: name) { partitions { error_code } } }
    AlterReplicaLogDirsResponse => { results(NamedResource::Topic: topic_name) { partitions { error_code } } }
    ElectLeadersResponse => { error_code, replica_election_results(NamedResource::Topic: topic) { partition_result { error_code } } }

    // Groups.
    FindCoordinatorResponse => { error_code, coordinators { error_code } }
    LeaveGroupResponse => { error_code, members { error_code } }
    OffsetCommitResponse, TxnOffsetCommitResponse => { topics { partitions { error_code } } }
    OffsetDeleteResponse => { error_code, topics(NamedResource::Topic: name) { partitions { error_code } } }
    OffsetFetchResponse => {
        error_code, topics(NamedResource::Topic: name) { partitions { error_code } },
        groups(NamedResource::Group: group_id) { error_code, topics { partitions { error_code } } }
    }
    ConsumerGroupDescribeResponse, DescribeGroupsResponse, ShareGroupDescribeResponse, StreamsGroupDescribeResponse => {
        groups(NamedResource::Group: group_id) { error_code }
    }
    DeleteGroupsResponse => { results(NamedResource::Group: group_id) { error_code } }

    // Share groups.
    ShareFetchResponse => { error_code, responses { partitions { error_code, acknowledge_error_code } } }
    ShareAcknowledgeResponse => { error_code, responses { partitions { error_code } } }
    DescribeShareGroupOffsetsResponse => { groups(NamedResource::Group: group_id) { error_code, topics { partitions { error_code } } } }
    AlterShareGroupOffsetsResponse => { error_code, responses(NamedResource::Topic: topic_name) { partitions { error_code } } }
    DeleteShareGroupOffsetsResponse => { error_code, responses(NamedResource::Topic: topic_name) { error_code } }
    DeleteShareGroupStateResponse, InitializeShareGroupStateResponse, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryResponse, WriteShareGroupStateResponse => { results(by_id: topic_id) { partitions { error_code } } }

    // Transactions.
    AddPartitionsToTxnResponse => {
        error_code, results_by_topic_v3_and_below { results_by_partition { partition_error_code } },
        results_by_transaction(NamedResource::TransactionalId: transactional_id) { topic_results { results_by_partition { partition_error_code } } }
    }
    DescribeTransactionsResponse => { transaction_states(NamedResource::TransactionalId: transactional_id) { error_code } }
    WriteTxnMarkersResponse => { markers { topics(NamedResource::Topic: name) { partitions { error_code } } } }

    // Settings and security.
    AlterConfigsResponse, IncrementalAlterConfigsResponse => { responses { error_code } }
    AlterUserScramCredentialsResponse, CreateAclsResponse, DescribeConfigsResponse => { results { error_code } }
    DescribeLogDirsResponse, DescribeUserScramCredentialsResponse, UpdateFeaturesResponse => { error_code, results { error_code } }
    AlterClientQuotasResponse => { entries { error_code } }
    DeleteAclsResponse => { filter_results { error_code, matching_acls { error_code } } }

    // Controllers.
    BeginQuorumEpochResponse, DescribeQuorumResponse, EndQuorumEpochResponse, FetchSnapshotResponse, VoteResponse => {
        error_code, topics { partitions { error_code } }
    }
    AlterPartitionResponse => { error_code, topics(by_id: topic_id) { partitions { error_code } } }
    AssignReplicasToDirsResponse => { error_code, directories { topics(by_id: topic_id) { partitions { error_code } } } }
}

/// A controller refuses a request that only nodes may send with one of these responses.
impl ErrorFields for ResponseKind {
    fn each_error<'a>(&'a self, each: &mut dyn FnMut(ErrorCode, NamedResource<'a>)) {
        macro_rules! of {
            ($($api:ident)+) => {
                match self {
                    $(Self::$api(response) => response.each_error(each),)+
                    _ => (),
                }
            };
        }
        of! {
            AllocateProducerIds AlterPartition AssignReplicasToDirs BeginQuorumEpoch BrokerHeartbeat BrokerRegistration
            ControllerRegistration EndQuorumEpoch Envelope Fetch FetchSnapshot UpdateRaftVoter Vote
        }
    }
}

/// Decodes another node's response to a request that this broker or its console has forwarded. `frame` begins with its size. Returns `None`
/// if the response is malformed.
pub fn of_forwarded(header: &RequestHeader, mut frame: Bytes) -> Option<Box<dyn ErrorFields>> {
    let version = header.version;
    frame.try_get_i32().ok()?;
    ResponseHeader::decode(&mut frame, header.api_key.response_header_version(version)).ok()?;
    macro_rules! decode {
        ($($api:ident: $response:ident),+) => {
            match header.api_key {
                $(ApiKey::$api => Box::new($response::decode(&mut frame, version).ok()?),)+
                key if key.is_own_call() => Box::new(CallResponse::decode(frame, version).ok()?),
                _ => return None,
            }
        };
    }
    Some(decode! {
        AddRaftVoter: AddRaftVoterResponse, AlterClientQuotas: AlterClientQuotasResponse, AlterConfigs: AlterConfigsResponse,
        AlterPartitionReassignments: AlterPartitionReassignmentsResponse, AlterUserScramCredentials: AlterUserScramCredentialsResponse,
        CreateAcls: CreateAclsResponse, CreateDelegationToken: CreateDelegationTokenResponse, CreatePartitions: CreatePartitionsResponse,
        CreateTopics: CreateTopicsResponse, DeleteAcls: DeleteAclsResponse, DeleteTopics: DeleteTopicsResponse,
        DescribeQuorum: DescribeQuorumResponse, ElectLeaders: ElectLeadersResponse, ExpireDelegationToken: ExpireDelegationTokenResponse,
        IncrementalAlterConfigs: IncrementalAlterConfigsResponse, ListPartitionReassignments: ListPartitionReassignmentsResponse,
        RemoveRaftVoter: RemoveRaftVoterResponse, RenewDelegationToken: RenewDelegationTokenResponse,
        UnregisterBroker: UnregisterBrokerResponse, UpdateFeatures: UpdateFeaturesResponse, DeleteGroups: DeleteGroupsResponse,
        DeleteRecords: DeleteRecordsResponse, OffsetCommit: OffsetCommitResponse, OffsetDelete: OffsetDeleteResponse,
        AlterShareGroupOffsets: AlterShareGroupOffsetsResponse, WriteTxnMarkers: WriteTxnMarkersResponse,
        UnregisterController: UnregisterControllerResponse
    })
}

#[cold]
fn report<'a>(
    code: i16,
    named: NamedResource<'a>,
    each: &mut dyn FnMut(ErrorCode, NamedResource<'a>),
) {
    if let Some(code) = ErrorCode::try_from_code(code) {
        each(code, named);
    }
}

/// Newer versions have the id in place of the name.
fn topic<'a>(name: &'a str, id: &Uuid) -> NamedResource<'a> {
    match name {
        "" => by_id(id),
        name => NamedResource::Topic(name),
    }
}

fn nullable<'a>(name: &'a Option<TopicName>, id: &Uuid) -> NamedResource<'a> {
    topic(name.as_deref().map_or("", |name| name.as_str()), id)
}

fn by_id<'a>(id: &Uuid) -> NamedResource<'a> {
    NamedResource::TopicId(*id)
}
