//! What others see of a node that starts: its ports, its probes, its name, and the log lines that containers wait for.

use std::{
    fs,
    io::{self, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    process::Command,
    time::Duration,
};

use crate::common::{
    Client,
    nodes::{BROKER, Nodes, brokers},
    wait::until_ok,
};

#[test]
fn the_port_for_clients_refuses_until_the_node_serves() {
    let mut cluster = Nodes::new();
    let [clients, _] = cluster.addresses(1);
    cluster.start(1);
    cluster.until_told(&[1], "the controller 2 does not respond");
    let refused = TcpStream::connect(clients).expect_err("the port is closed");
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    [2, 3].into_iter().for_each(|id| cluster.start(id));
    assert!(brokers(&mut cluster.client(1)).contains(&1));
}

#[test]
fn the_probes_say_what_a_start_waits_for() {
    let mut cluster = Nodes::new();
    let probes = start_with_probes(&mut cluster, 1, &[]);
    // A new cluster waits for all of its controllers.
    until_not_ready(probes, "waiting for the controllers");
    assert_eq!(get(probes, "/health/live").unwrap(), (200, "live\n".into()));
    let (_, page) = get(probes, "/metrics").unwrap();
    assert!(page.contains("\nkafka_server_kafkaserver_brokerstate 1\n"));

    [2, 3].into_iter().for_each(|id| cluster.start(id));
    until_ready(probes);
    assert!(brokers(&mut Client::connect(cluster.addresses(1)[0])).contains(&1));

    // An old cluster waits for a majority.
    cluster.ids().for_each(|id| cluster.kill(id));
    start_with_probes(&mut cluster, 1, &[]);
    until_not_ready(probes, "waiting to register with an active controller");
}

#[test]
fn a_controller_is_ready_while_its_quorum_has_a_leader() {
    let mut cluster = Nodes::new();
    cluster.has_broker_alone = true;
    let short = ["controller.quorum.fetch.timeout.ms=2000"];
    let probes = start_with_probes(&mut cluster, 1, &short);
    [2, 3].into_iter().for_each(|id| cluster.start(id));
    until_ready(probes);
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    until_not_ready(probes, "no active controller");
}

#[test]
fn probes_need_no_credentials_and_do_not_wait_for_an_issuer() {
    // It accepts connections, and never responds.
    let issuer = TcpListener::bind("127.0.0.1:0").unwrap();
    let issuer = issuer.local_addr().unwrap();
    let mut cluster = Nodes::new();
    let [clients, controllers] = cluster.addresses(1);
    let settings = format!(
        "sordini.metrics.bearer.token=s3cret
         listeners=PLAINTEXT://{clients},TOKENS://127.0.0.1:0,CONTROLLER://{controllers}
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,TOKENS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
         sasl.enabled.mechanisms=OAUTHBEARER
         sasl.oauthbearer.jwks.endpoint.url=http://{issuer}/keys
         sasl.oauthbearer.expected.audience=kafka
         sasl.oauthbearer.expected.issuer=https://issuer
         listener.name.tokens.oauthbearer.sasl.server.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler
         listener.name.tokens.oauthbearer.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;"
    );
    let settings: Vec<&str> = settings.lines().map(str::trim).collect();
    let probes = start_with_probes(&mut cluster, 1, &settings);
    until_not_ready(probes, "token issuers");
    assert_eq!(get(probes, "/health/live").unwrap().0, 200);
    assert_eq!(get(probes, "/metrics").unwrap().0, 401);
}

#[test]
fn silent_connections_do_not_delay_a_scrape() {
    let mut cluster = Nodes::new();
    let address = start_with_probes(&mut cluster, 1, &["controller.quorum.voters="]);
    cluster.until_told(&[1], "RUNNING");
    let _silent: Vec<TcpStream> = (0..100).map(|_| TcpStream::connect(address).unwrap()).collect();
    // `get` gives up long before the broker would close one of them for its silence.
    assert_eq!(get(address, "/metrics").unwrap().0, 200);
}

#[test]
fn the_lines_that_testcontainers_waits_for_come_at_every_root_level() {
    for level in ["INFO", "WARN", "ERROR", "OFF"] {
        let mut nodes = Nodes::new();
        nodes.environment = vec![("KAFKA_LOG4J_ROOT_LOGLEVEL", level)];
        nodes.start_alone(1);
        nodes.until_told(&[1], "Transitioning from RECOVERY to RUNNING");
        nodes.until_told(&[1], "Kafka Server started");
        assert!(!nodes.log(1).contains("openraft"), "{}", nodes.log(1));
    }
}

#[test]
fn a_listener_without_a_host_advertises_the_canonical_name() {
    const IN_A_POD: &str = "127.0.1.1 kafka-0.brokers.default.svc.cluster.local kafka-0";
    const AN_ALIAS: &str = "127.0.0.1 localhost kafka-0";
    let cases = [(IN_A_POD, "kafka-0.brokers.default.svc.cluster.local"), (AN_ALIAS, "kafka-0")];
    for (hosts, name) in cases {
        let Some(shown) = endpoints_of_kafka_0(hosts) else {
            return crate::common::skip(
                "another host name needs user namespaces, util-linux and iproute2",
            );
        };
        assert!(shown.split_whitespace().any(|it| it == name), "{shown}");
    }
}

/// Starts a broker on a machine of its own that is called `kafka-0`. `None` if there can be no such machine.
fn endpoints_of_kafka_0(hosts: &str) -> Option<String> {
    const MACHINE: &str = "PATH=$PATH:/usr/sbin:/sbin
        ip link set lo up; hostname kafka-0; mount --bind hosts /etc/hosts";
    const BROKER: &str = r#"
        "$0" --override log.dirs=data --override listeners=PLAINTEXT://:9092 >log &
        until "$0" cluster list-endpoints --bootstrap-server 127.0.0.1:9092; do kill -0 $!; done"#;
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("hosts"), format!("{hosts}\n")).unwrap();
    let run = |script: &str| {
        let output = Command::new("unshare")
            .args(["--map-root-user", "--net", "--uts", "--mount"])
            .args(["--pid", "--kill-child", "sh", "-ec", script])
            .arg(env!("CARGO_BIN_EXE_sordini"))
            .current_dir(dir.path())
            .output();
        output.ok().filter(|it| it.status.success())
    };
    run(MACHINE)?;
    let shown = run(&format!("{MACHINE}{BROKER}")).expect("the broker starts");
    Some(String::from_utf8(shown.stdout).unwrap())
}

/// Returns the address of the node's metrics port.
fn start_with_probes(cluster: &mut Nodes, id: i32, settings: &[&str]) -> SocketAddr {
    // The addresses of this node are free.
    let [address, _] = cluster.addresses(BROKER);
    let listener = format!("sordini.metrics.listener={address}");
    cluster.start_but(id, &[&[&*listener], settings].concat());
    address
}

#[track_caller]
fn until_ready(address: SocketAddr) {
    until_probe(address, "ready", 200, "ready");
}

#[track_caller]
fn until_not_ready(address: SocketAddr, why: &str) {
    until_probe(address, "ready", 503, why);
}

#[track_caller]
pub(crate) fn until_probe(address: SocketAddr, probe: &str, status: u16, text: &str) {
    let body = until_ok(|| match get(address, &format!("/health/{probe}")) {
        Ok((got, body)) if got == status && body.contains(text) => Ok(body),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(body.lines().count(), 1, "{body}");
}

/// The status and the body.
fn get(address: SocketAddr, path: &str) -> io::Result<(u16, String)> {
    let mut socket = TcpStream::connect(address)?;
    socket.set_read_timeout(Some(Duration::from_secs(8)))?;
    socket.write_all(format!("GET {path} HTTP/1.1\r\n\r\n").as_bytes())?;
    let response = io::read_to_string(socket)?;
    let (head, body) = response.split_once("\r\n\r\n").expect("a response");
    let status = head.split(' ').nth(1).and_then(|it| it.parse().ok());
    Ok((status.expect("a status"), body.to_owned()))
}
