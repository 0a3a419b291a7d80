//! Addresses that lead to the wrong place, and what the log, the console and the tools say about them.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    process::Command,
};

use kafka_protocol::messages::ApiVersionsRequest;

use crate::common::{
    Client, TestBroker,
    http::{CONSOLE, Http},
    nodes::Nodes,
    wait::until,
};

#[test]
fn a_broker_warns_if_it_advertises_another_broker_or_its_controller() {
    let mut nodes = Nodes::new();
    let console = nodes.free_address(2);
    let advertise = |address| format!("advertised.listeners=PLAINTEXT://{address}");
    nodes.start(1);
    let copied = advertise(nodes.addresses(1)[0]);
    nodes.start_but(2, &[&copied, &format!("sordini.console.listener={console}")]);
    nodes.start_but(3, &[&advertise(nodes.addresses(3)[1])]);
    nodes.until_told(&[1], "which broker 2 advertises too");
    nodes.until_told(&[2], "which broker 1 advertises too");
    nodes.until_told(&[3], "which is the port of its controller");
    let overview = || Http::new(console).try_call("GET", "/", "");
    until(|| overview().is_ok_and(|it| it.text().contains("which broker 1 advertises too")));
}

#[test]
fn both_sides_name_a_wrong_port_and_the_log_names_the_proxy_protocol() {
    let mut nodes = Nodes::new();
    let ([broker, controller], metrics) = (nodes.addresses(1), nodes.free_address(1));
    nodes.start_but(1, &[&format!("sordini.metrics.listener={metrics}")]);
    nodes.start(2);
    nodes.start(3);
    nodes.client(1);
    assert!(list_topics(controller).contains("This is the port of a controller"));
    assert!(list_topics(metrics).contains("it speaks HTTP"));
    nodes.until_told(&[1], "a Kafka client has reached a port for HTTP");
    // A Metadata request of version 0.
    send(controller, b"\0\0\0\x0e\0\x03\0\0\0\0\0\x01\0\0\0\0\0\0");
    nodes.until_told(&[1], "has reached the controller's port by mistake");
    send(broker, b"PROXY TCP4 192.0.2.1 192.0.2.2 1 9092\r\n");
    nodes.until_told(&[1], "it looks like the PROXY protocol");
}

/// librdkafka misses Metadata among the controller's APIs, and sends nothing more.
#[test]
fn the_log_names_a_client_that_only_reads_the_versions_of_a_controller() {
    let mut nodes = Nodes::new();
    for id in 1..=3 {
        nodes.start(id);
    }
    nodes.client(1);
    let request = ApiVersionsRequest::default()
        .with_client_software_name("librdkafka".into())
        .with_client_software_version("2.0.2".into());
    assert_eq!(Client::connect(nodes.addresses(1)[1]).call(3, &request).error_code, 0);
    nodes.until_told(&[1], "has reached the controller's port by mistake");
}

#[test]
fn the_console_does_not_list_brokers_as_clients() {
    let first = TestBroker::start_with_controller(&[CONSOLE]);
    let _second = first.join(&[]);
    let mut client = first.client();
    client.create_topic_replicated("orders", &[1, 2], &[]);
    client.produce("orders", 0, crate::common::batch(&["a"]));
    let clients = first.console().get("/clients").text();
    assert!(clients.contains("User:ANONYMOUS") && !clients.contains("broker-2"), "{clients}");
}

fn list_topics(address: SocketAddr) -> String {
    let mut tool = Command::new(env!("CARGO_BIN_EXE_sordini"));
    let output = tool.args(["topics", "--list", "-b", &address.to_string()]).output().unwrap();
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn send(address: SocketAddr, bytes: &[u8]) {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.write_all(bytes).unwrap();
    // The node closes the connection, with or without a reset.
    let _ = socket.read(&mut [0]);
}
