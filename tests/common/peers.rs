//! A broker of another process, played by a test.

use std::{collections::BTreeMap, net::SocketAddr, sync::LazyLock};

use kafka_protocol::{
    messages::{
        BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerId, BrokerRegistrationRequest,
        BrokerRegistrationResponse, DescribeClusterRequest,
        broker_registration_request::{Feature, Listener},
    },
    protocol::StrBytes,
};
use tokio::net::TcpSocket;
use uuid::Uuid;

use super::{Client, TestBroker};

/// Its log directory.
pub(crate) const DIRECTORY: Uuid = Uuid::from_u128(1 << 80);

/// Broker `id` registers as the process of this number. Nothing listens at its address.
pub(crate) fn register(
    client: &mut Client,
    broker: &TestBroker,
    id: i32,
    process: u128,
) -> BrokerRegistrationResponse {
    register_at(client, broker, id, process, closed_port())
}

/// A port of 127.0.0.1 that belongs to this process and refuses connections.
pub(crate) fn closed_port() -> u16 {
    static BOUND: LazyLock<TcpSocket> = LazyLock::new(|| {
        let socket = TcpSocket::new_v4().expect("a socket");
        let any = SocketAddr::from(([127, 0, 0, 1], 0));
        socket.bind(any).expect("a port");
        socket
    });
    BOUND.local_addr().expect("it is bound").port()
}

pub(crate) fn register_at(
    client: &mut Client,
    broker: &TestBroker,
    id: i32,
    process: u128,
    port: u16,
) -> BrokerRegistrationResponse {
    client.call(4, &registration(broker, id, process, port))
}

pub(crate) fn registration(
    broker: &TestBroker,
    id: i32,
    process: u128,
    port: u16,
) -> BrokerRegistrationRequest {
    let cluster = DescribeClusterRequest::default();
    let cluster_id = broker.client().call(2, &cluster).cluster_id;
    let features = BTreeMap::from([
        ("metadata.version", 33),
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("share.version", 2),
        ("streams.version", 1),
        ("transaction.version", 2),
    ]);
    let features = features.into_iter().map(|(name, max)| {
        Feature::default()
            .with_name(StrBytes::from_static_str(name))
            .with_max_supported_version(max)
    });
    let listener = Listener::default()
        .with_name(StrBytes::from_static_str("PLAINTEXT"))
        .with_host(StrBytes::from_static_str("127.0.0.1"))
        .with_port(port);
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(cluster_id)
        .with_incarnation_id(Uuid::from_u128(process))
        .with_listeners(vec![listener])
        .with_features(features.collect())
        .with_log_dirs(vec![DIRECTORY])
        .with_previous_broker_epoch(-1)
}

pub(crate) fn heartbeat(
    client: &mut Client,
    id: i32,
    epoch: i64,
    offset: i64,
    change: impl FnOnce(BrokerHeartbeatRequest) -> BrokerHeartbeatRequest,
) -> BrokerHeartbeatResponse {
    let request = BrokerHeartbeatRequest::default()
        .with_broker_id(BrokerId(id))
        .with_broker_epoch(epoch)
        .with_current_metadata_offset(offset);
    client.call(1, &change(request))
}
