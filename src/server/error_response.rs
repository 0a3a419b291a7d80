//! Responses that refuse a whole request with one error code.

use kafka_protocol::messages::{
    self, RequestKind as Req, ResponseKind as Res,
    create_topics_response::CreatableTopicResult,
    describe_groups_response::DescribedGroup,
    fetch_response::{self, FetchableTopicResponse},
    find_coordinator_response::Coordinator,
    list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    metadata_response::MetadataResponseTopic,
};
use protocol::error::{ErrorCode, sentence};

/// Builds the response that refuses the whole request with `code`. Returns `None` for an API that is not listed here.
pub(super) fn for_request(body: &Req, code: ErrorCode) -> Option<Res> {
    macro_rules! with_top_level_error {
        ($($api:ident)+) => {
            match body {
                $(Req::$api(req) => Some(Res::$api(empty_response(req).with_error_code(code.code()))),)+
                _ => with_error_per_item(body, code),
            }
        };
    }
    with_top_level_error! {
        AddOffsetsToTxn AddRaftVoter AllocateProducerIds AlterPartition AlterPartitionReassignments AssignReplicasToDirs
        BeginQuorumEpoch BrokerHeartbeat BrokerRegistration ConsumerGroupHeartbeat ControllerRegistration CreateDelegationToken
        DescribeAcls DescribeClientQuotas DescribeCluster DescribeDelegationToken DescribeQuorum DescribeUserScramCredentials
        EndQuorumEpoch EndTxn Envelope ExpireDelegationToken FetchSnapshot Heartbeat InitProducerId JoinGroup LeaveGroup
        ListConfigResources ListGroups ListPartitionReassignments ListTransactions OffsetDelete RemoveRaftVoter
        RenewDelegationToken ShareGroupHeartbeat SyncGroup UnregisterBroker UpdateRaftVoter Vote
    }
}

fn empty_response<R: kafka_protocol::protocol::Request<Response: Default>>(_: &R) -> R::Response {
    R::Response::default()
}

/// Builds the responses that have an error code for each item of the request.
fn with_error_per_item(body: &Req, code: ErrorCode) -> Option<Res> {
    let error_code = code.code();
    let message = || sentence(code).map(Into::into);
    Some(match body {
        Req::CreateTopics(req) => {
            let topics = req.topics.iter().map(|topic| {
                CreatableTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_error_code(error_code)
                    .with_error_message(message())
            });
            let response = messages::CreateTopicsResponse::default();
            Res::CreateTopics(response.with_topics(topics.collect()))
        }
        Req::DescribeGroups(req) => {
            let groups = req.groups.iter().map(|group_id| {
                DescribedGroup::default()
                    .with_group_id(group_id.clone())
                    .with_error_code(error_code)
            });
            let response = messages::DescribeGroupsResponse::default();
            Res::DescribeGroups(response.with_groups(groups.collect()))
        }
        Req::Fetch(req) => {
            let topics = req.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    fetch_response::PartitionData::default()
                        .with_partition_index(partition.partition)
                        .with_error_code(error_code)
                });
                FetchableTopicResponse::default()
                    .with_topic(topic.topic.clone())
                    .with_topic_id(topic.topic_id)
                    .with_partitions(partitions.collect())
            });
            let response = messages::FetchResponse::default().with_error_code(error_code);
            Res::Fetch(response.with_responses(topics.collect()))
        }
        // Before version 4 a client requests one coordinator, and the code is at the top level.
        Req::FindCoordinator(req) if req.coordinator_keys.is_empty() => Res::FindCoordinator(
            messages::FindCoordinatorResponse::default()
                .with_error_code(error_code)
                .with_error_message(message())
                .with_node_id((-1).into())
                .with_port(-1),
        ),
        Req::FindCoordinator(req) => {
            let coordinators = req.coordinator_keys.iter().map(|key| {
                Coordinator::default()
                    .with_key(key.clone())
                    .with_error_code(error_code)
                    .with_error_message(message())
                    .with_node_id((-1).into())
                    .with_port(-1)
            });
            let response = messages::FindCoordinatorResponse::default();
            Res::FindCoordinator(response.with_coordinators(coordinators.collect()))
        }
        Req::ListOffsets(req) => {
            let topics = req.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter().map(|partition| {
                    ListOffsetsPartitionResponse::default()
                        .with_partition_index(partition.partition_index)
                        .with_error_code(error_code)
                });
                ListOffsetsTopicResponse::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            let response = messages::ListOffsetsResponse::default();
            Res::ListOffsets(response.with_topics(topics.collect()))
        }
        Req::Metadata(req) => {
            let topics = req.topics.iter().flatten().map(|topic| {
                MetadataResponseTopic::default()
                    .with_name(Some(topic.name.clone().unwrap_or_default()))
                    .with_topic_id(topic.topic_id)
                    .with_error_code(error_code)
            });
            let response = messages::MetadataResponse::default().with_error_code(error_code);
            Res::Metadata(response.with_topics(topics.collect()))
        }
        _ => return None,
    })
}
