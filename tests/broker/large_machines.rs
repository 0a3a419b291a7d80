//! The settings that matter on a large machine or a long link.

use std::{fs, net::SocketAddr, os::fd::BorrowedFd};

use kafka_protocol::messages::MetadataRequest;
use socket2::SockRef;

use crate::common::{TestBroker, nodes::Nodes};

#[test]
fn the_workers_follow_their_setting_and_not_the_machine() {
    let mut nodes = Nodes::new();
    let [few, many] = [(1, 1), (2, 48)].map(|(id, cpus)| {
        let settings = [
            format!("listeners=PLAINTEXT://{}", nodes.addresses(id)[0]),
            "sordini.metrics.listener=".to_owned(),
            "sordini.console.listener=".to_owned(),
            format!("sordini.worker.cpus={cpus}"),
        ];
        nodes.start_with(id, settings.into_iter());
        nodes.client(id).call(9, &MetadataRequest::default());
        fs::read_dir(format!("/proc/{}/task", nodes.pid_of(id))).unwrap().count()
    });
    assert!(few < 48 && 96 < many, "{few} and {many} threads");
}

/// The value in Apache Kafka's sample file would cut replication to 3 MB/s at 60 ms.
#[test]
fn only_clients_get_the_configured_send_buffer() {
    let broker = TestBroker::start_with(&[("socket.send.buffer.bytes", "30001")]);
    let [of_client, of_follower] = ["shop", "broker-2-fetcher-0"].map(|id| {
        let mut client = broker.client();
        client.id = id;
        client.call(9, &MetadataRequest::default());
        send_buffer_towards(client.local_address())
    });
    // Linux doubles the size, to have room for its own accounts.
    assert_eq!(of_client, 60_002);
    assert_ne!(of_follower, 60_002);
}

/// The size of the send buffer of the socket in this process whose peer has this address.
fn send_buffer_towards(peer: SocketAddr) -> usize {
    let entries = fs::read_dir("/proc/self/fd").unwrap().flatten();
    let mut descriptors = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
    let size = descriptors.find_map(|descriptor| {
        // SAFETY: the calls only read options, and fail if another test has closed the descriptor meanwhile.
        let descriptor = unsafe { BorrowedFd::borrow_raw(descriptor) };
        let socket = SockRef::from(&descriptor);
        (socket.peer_addr().ok()?.as_socket()? == peer).then(|| socket.send_buffer_size().unwrap())
    });
    size.expect("the broker's end of the connection")
}
