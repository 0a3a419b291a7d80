//! The requests that a broker sends to other nodes.

use std::time::Duration;

use client::own_call::{OwnCall, OwnRequest, check_served, response};
use kafka_protocol::messages::{self as codec, ApiVersionsResponse};
use protocol::{
    between_brokers::{self, ConsoleRequest, SchemaRegistryRequest},
    message::Message,
    own_call, request,
};

use super::Route;

pub trait Outbound: Message {
    /// The newest version that this broker sends.
    const NEWEST: i16;
    /// The time that a node which keeps its route may take to accept a connection, and then to respond.
    const TIMEOUT: Duration;

    /// Returns a refusal in place of the response, if the request is or holds an own call that is missing from the node's ApiVersions.
    /// The request is then not sent.
    fn refusal_by(&self, _: Route<'_>, _: &ApiVersionsResponse) -> Option<Self::Response> {
        None
    }
}

impl<C: OwnCall> Outbound for OwnRequest<C> {
    const NEWEST: i16 = own_call::VERSION;
    const TIMEOUT: Duration = Duration::from_secs(30);

    fn refusal_by(
        &self,
        node: Route<'_>,
        versions: &ApiVersionsResponse,
    ) -> Option<Self::Response> {
        check_served(C::KEY, versions, node).err().map(Err)
    }
}

impl Outbound for codec::EnvelopeRequest {
    const NEWEST: i16 = 0;
    const TIMEOUT: Duration = Duration::from_secs(30);

    /// The controller would reject the whole envelope, and the client would see only a closed connection.
    fn refusal_by(
        &self,
        node: Route<'_>,
        versions: &ApiVersionsResponse,
    ) -> Option<Self::Response> {
        let (key, _) = request::peek(&self.request_data).filter(|(key, _)| key.is_own_call())?;
        let refusal = check_served(key, versions, node).err()?;
        let request = request::check(self.request_data.clone()).ok()?;
        let frame = response(Err(refusal)).to_frame(request.header()).ok()?.head;
        let without_size = frame.slice(size_of::<i32>()..);
        Some(codec::EnvelopeResponse::default().with_response_data(Some(without_size)))
    }
}

macro_rules! outbound {
    ($($request:ty: $newest:expr, $timeout_ms:expr;)*) => {$(
        impl Outbound for $request {
            const NEWEST: i16 = $newest;
            const TIMEOUT: Duration = Duration::from_millis($timeout_ms);
        }
    )*};
}

outbound! {
    // Later versions of these two have topic ids in place of names.
    codec::ProduceRequest: 12, 30_000;
    codec::FetchRequest: 12, 30_000;
    codec::ListOffsetsRequest: 11, 30_000;
    codec::OffsetForLeaderEpochRequest: 4, 30_000;

    codec::AddPartitionsToTxnRequest: 5, 5_000;
    codec::WriteTxnMarkersRequest: 2, 5_000;

    // A client waits for these leaves.
    codec::LeaveGroupRequest: 5, 3_000;
    codec::ConsumerGroupHeartbeatRequest: 1, 3_000;
    codec::ShareGroupHeartbeatRequest: 1, 3_000;
    codec::StreamsGroupHeartbeatRequest: 1, 3_000;

    codec::InitializeShareGroupStateRequest: 0, 5_000;
    codec::ReadShareGroupStateRequest: 0, 5_000;
    codec::WriteShareGroupStateRequest: 1, 5_000;
    codec::DeleteShareGroupStateRequest: 0, 5_000;
    codec::ReadShareGroupStateSummaryRequest: 1, 5_000;

    SchemaRegistryRequest: between_brokers::VERSION, 10_000;
    ConsoleRequest: between_brokers::VERSION, 30_000;
    codec::DescribeClusterRequest: 2, 3_000;
    // The console sends these to brokers of Apache Kafka.
    codec::ConsumerGroupDescribeRequest: 0, 5_000;
    codec::DescribeGroupsRequest: 5, 5_000;
    codec::DescribeLogDirsRequest: 4, 5_000;
    codec::ListGroupsRequest: 5, 5_000;
    codec::OffsetFetchRequest: 9, 5_000;

    codec::AllocateProducerIdsRequest: 0, 30_000;
    codec::AlterPartitionRequest: 3, 30_000;
    codec::AssignReplicasToDirsRequest: 0, 30_000;
    // Half of the default session. After a network cut TCP retransmits ever more rarely, and a new connection does not wait for that.
    codec::BrokerHeartbeatRequest: 2, 4_500;
    codec::BrokerRegistrationRequest: 4, 30_000;
    codec::CreateTopicsRequest: 7, 30_000;
}
