//! Listeners with TLS, and nodes that reach each other by it.

use std::{
    fs,
    io::{Read, Write},
    net::{SocketAddr, TcpStream},
    sync::Arc,
};

use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeClusterRequest,
    alter_configs_request::{AlterConfigsResource, AlterableConfig},
};
use network::{
    peer::{self, Peer},
    stream::{ConnectionSecurity, Stream},
};
use security::{
    sasl::{SaslMechanism, Secret, client::SaslCredentials},
    tls,
};
use tempfile::TempDir;

use crate::common::{
    self, TestBroker, batch, fetch_request,
    nodes::{Nodes, brokers, store},
    wait::{WAIT_TIMEOUT, until},
};

/// Kafka's number for a broker's configuration.
const BROKER: i8 = 4;

#[test]
fn records_are_the_same_with_and_without_encryption() {
    let broker = serve(&[]);
    let mut client = broker.client();
    client.create_topic("t", 1);
    // More than goes out in one piece, and no multiple of it.
    let large = "x".repeat(70_001);
    for value in ["a", &large, "b", &large, &large] {
        let produced = client.produce("t", 0, batch(&[value]));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    }
    let plain = client.fetch("t", 0, 0);
    let mut peer = connect(&broker, "SSL", &[]).expect("a connection");
    let request = fetch_request("t", 0, 0);
    // Again on the same connection: nothing is left over.
    for _ in 0..3 {
        let encrypted = broker.runtime.block_on(peer.call(12, &request, WAIT_TIMEOUT));
        assert_eq!(encrypted.expect("an answer").responses, plain.responses);
    }
    let records = plain.responses[0].partitions[0].records.as_ref();
    assert!(records.is_some_and(|records| 3 * large.len() < records.len()));
}

/// The broker lets the bytes of a large request gather. It must not wait for more than will come.
#[test]
fn requests_of_every_size_are_read_to_their_end() {
    for buffer in ["-1", "32768"] {
        let broker = serve(&[("socket.receive.buffer.bytes", buffer)]);
        broker.client().create_topic("t", 1);
        let mut peer = connect(&broker, "SSL", &[]).expect("a connection");
        for size in (60_000..1_000_000).step_by(37_001).flat_map(|large| [large, 1]) {
            let request = common::produce_request("t", 0, batch(&[&"x".repeat(size)]));
            let produced = broker.runtime.block_on(peer.call(9, &request, WAIT_TIMEOUT));
            assert_eq!(
                produced.expect("an answer").responses[0].partition_responses[0].error_code,
                0
            );
        }
    }
}

#[test]
fn a_client_without_a_certificate_is_refused_where_one_is_required_and_hears_why() {
    let broker = serve(&[]);
    let certificate = [
        ("ssl.keystore.location", store("keytool.p12")),
        ("ssl.keystore.password", "changeit".to_owned()),
    ];
    connect(&broker, "MUTUAL", &certificate).expect("it is known");
    let refused = connect(&broker, "MUTUAL", &[]).expect_err("it is not known");
    let why = format!("{refused} {refused:?}");
    assert!(why.contains("CertificateRequired"), "{why}");
    // It is counted when it has heard why.
    let failed = "failed_authentication_total{listener=\"MUTUAL\",mechanism=\"\"} 1\n";
    let running = broker.running.as_ref().expect("it runs");
    until(|| running.metrics().contains(failed));
}

#[test]
fn who_does_not_speak_tls_is_sent_away_and_who_says_nothing_holds_up_nobody() {
    let broker = serve(&[]);
    let address = address(&broker, "SSL");
    // The beginning of a record of TLS, and then nothing.
    let half_open: Vec<TcpStream> = (0..200)
        .map(|_| {
            let mut socket = TcpStream::connect(address).expect("it listens");
            socket.write_all(&[22, 3, 1, 2]).expect("it reads");
            socket
        })
        .collect();
    let mut stranger = TcpStream::connect(address).expect("it listens");
    let set = stranger.set_read_timeout(Some(WAIT_TIMEOUT));
    set.expect("a time-out above 0");
    stranger.write_all(b"GET / HTTP/1.1\r\n\r\n").expect("it reads");
    let mut answer = Vec::new();
    stranger.read_to_end(&mut answer).expect("the connection is closed in order");
    // Java clients would take an alert for the length of an answer, and end with an OutOfMemoryError.
    assert_eq!(answer, b"");
    connect(&broker, "SSL", &[]).expect("others are served");
    drop(half_open);
}

/// Both ways: as operators do with Apache Kafka, and by themselves.
#[test]
fn a_certificate_is_exchanged_while_the_broker_runs() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = put(&dir, "server-all.pem");
    let location = "listener.name.ssl.ssl.keystore.location";
    let broker = serve(&[
        (location, &file),
        ("ssl.keystore.password", ""),
        ("ssl.allow.dn.changes", "true"),
        ("ssl.allow.san.changes", "true"),
    ]);
    connect(&broker, "SSL", &[]).expect("its authority is known");

    let new = [fs::read(store("ec.key")), fs::read(store("ec.pem"))];
    let new = new.map(|part| part.expect("it is there")).concat();
    fs::write(&file, new).expect("it is written");
    // The same value again: the file is what has changed.
    assert_eq!(alter(&broker, location, &file), Ok(()));
    // It has another authority, and is for other hosts.
    let careless = [
        ("ssl.truststore.location", store("ec.pem")),
        ("ssl.endpoint.identification.algorithm", String::new()),
    ];
    until(|| connect(&broker, "SSL", &careless).is_ok());
    connect(&broker, "SSL", &[]).expect_err("it has another certificate");

    put(&dir, "server-all.pem");
    until(|| connect(&broker, "SSL", &[]).is_ok());
    let end =
        broker.metric("sordini_server_certificate_expiry_timestamp_seconds{listener=\"SSL\"}");
    assert!(4.9e9 < end, "{end}");
}

#[test]
fn a_node_that_waits_in_its_start_reads_renewed_stores() {
    let dir = tempfile::tempdir().expect("a directory");
    let trust = format!("ssl.truststore.location={}", put(&dir, "ec.pem"));
    let mut cluster = Nodes::new();
    cluster.is_encrypted = true;
    cluster.start_but(1, &[&trust]);
    // The first cause must not hide the second.
    cluster.until_told(&[1], "Connection refused");
    [2, 3].into_iter().for_each(|id| cluster.start(id));
    cluster.until_told(&[1], "no chain leads");
    put(&dir, "ca.pem");
    assert!(brokers(&mut cluster.client(1)).contains(&1));
}

#[test]
fn a_directory_is_read_and_reloaded_as_a_tls_secret_of_kubernetes() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str| {
        for (from, to) in [("key", "tls.key"), ("pem", "tls.crt")] {
            let from = store(&format!("{name}.{from}"));
            fs::copy(from, dir.path().join(to)).expect("it is there");
        }
    };
    write("server");
    let location = dir.path().display().to_string();
    let broker = serve(&[
        ("listener.name.ssl.ssl.keystore.location", &location),
        ("ssl.keystore.password", ""),
        ("ssl.allow.dn.changes", "true"),
        ("ssl.allow.san.changes", "true"),
    ]);
    connect(&broker, "SSL", &[]).expect("its authority is known");
    write("ec");
    let renewed = [
        ("ssl.truststore.location", store("ec.pem")),
        ("ssl.endpoint.identification.algorithm", String::new()),
    ];
    until(|| connect(&broker, "SSL", &renewed).is_ok());
}

#[test]
fn a_revocation_list_is_reloaded_and_holds_for_its_listener() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = put(&dir, "crl-empty.pem");
    let broker = serve(&[
        ("ssl.client.auth", "required"),
        ("ssl.truststore.location", &store("crl-ca.pem")),
        ("listener.name.mutual.sordini.ssl.crl.location", &file),
    ]);
    let own = [("ssl.keystore.location", store("crl-client-all.pem"))];
    connect(&broker, "MUTUAL", &own).expect("it is not revoked");
    put(&dir, "crl-revoked.der");
    until(|| connect(&broker, "MUTUAL", &own).is_err());
    connect(&broker, "SSL", &own).expect("this listener has no list");
    let end = broker.metric("sordini_server_crl_expiry_timestamp_seconds{listener=\"MUTUAL\"}");
    assert!(4e9 < end, "{end}");
}

#[test]
fn a_new_certificate_that_is_refused_leaves_the_old_one_in_use() {
    let broker = serve(&[]);
    let location = "listener.name.ssl.ssl.keystore.location";
    let why = alter(&broker, location, &store("trust.p12")).expect_err("it has no key");
    assert!(why.contains("there is no private key"), "{why}");
    connect(&broker, "SSL", &[]).expect("the old certificate");
}

#[test]
fn a_certificate_that_other_nodes_would_refuse_waits_until_its_authority_is_trusted() {
    let dir = tempfile::tempdir().expect("a directory");
    let write = |name: &str, parts: &[&str]| {
        let read = |part: &&str| fs::read(store(part)).expect("it is there");
        let path = dir.path().join(name);
        fs::write(&path, parts.iter().flat_map(read).collect::<Vec<_>>()).expect("it is written");
        path.display().to_string()
    };
    let keys = format!("ssl.keystore.location={}", write("keys", &["server-all.pem"]));
    let trust = format!("ssl.truststore.location={}", write("trust", &["ca.pem"]));
    let mut cluster = Nodes::new();
    cluster.is_encrypted = true;
    for id in cluster.ids() {
        let any_name = ["ssl.allow.dn.changes=true", "ssl.allow.san.changes=true"];
        cluster.start_but(id, &[&keys, &trust, any_name[0], any_name[1]]);
    }
    cluster.create("t", 1);

    const NEW: &str = "the listener has a new certificate";
    write("keys", &["ec.key", "ec.pem"]);
    cluster.until_told(&[1], "its own trust store refuses the certificate");
    assert!(!cluster.log(1).contains(NEW), "{}", cluster.log(1));
    write("trust", &["ca.pem", "ec.pem"]);
    cluster.until_told(&[1], NEW);
}

/// Sets a key of the broker. Returns the text of the error.
fn alter(broker: &TestBroker, key: &'static str, value: &str) -> Result<(), String> {
    let config =
        AlterableConfig::default().with_name(key.into()).with_value(Some(value.to_owned().into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name("1".into())
        .with_configs(vec![config]);
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let answer = broker.client().call(1, &request).responses.remove(0);
    match answer.error_code {
        0 => Ok(()),
        _ => Err(answer.error_message.unwrap_or_default().to_string()),
    }
}

#[test]
fn a_store_that_cannot_be_used_ends_the_start_with_its_name() {
    let wrong = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &store("keytool.jks")),
        ("ssl.keystore.password", "s3cret"),
    ];
    let Err(refused) = TestBroker::try_start(&wrong) else {
        panic!("it has started");
    };
    let refused = refused.to_string();
    let expected = format!(
        "the listener SSL has no TLS: ssl.keystore.password: {}: the store's password is wrong",
        store("keytool.jks")
    );
    assert_eq!(refused, expected);
}

#[test]
fn nodes_that_ask_each_other_for_certificates_are_one_cluster() {
    let mut cluster = Nodes::new();
    cluster.is_encrypted = true;
    cluster.start_all();
    cluster.until("three brokers serve", 1, |client| brokers(client) == [1, 2, 3]);
    let mut client = cluster.client(1);
    client.create_topic_replicated("t", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    cluster.until("the leader has heard of the topic", 1, |client| {
        client.fetch("t", 0, 0).responses[0].partitions[0].error_code == 0
    });
    // All replicas have it when the answer comes.
    let produced = client.produce("t", 0, batch(&["a"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0, "{produced:?}");

    let active = cluster.active();
    let other = cluster.ids().find(|id| *id != active).expect("three nodes");
    cluster.kill(active);
    cluster.client(other).create_topic("after", 1);
    cluster.start(active);
    cluster.until("it is back", active, |client| brokers(client) == [1, 2, 3]);
}

#[test]
fn a_login_goes_through_an_encrypted_connection() {
    let jaas =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"geheim\";";
    let broker = serve(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SAFE://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SAFE:SASL_SSL"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.safe.plain.sasl.jaas.config", jaas),
        // It holds only with the prefix of the listener.
        ("ssl.client.auth", "required"),
    ]);
    let address = address(&broker, "SAFE").to_string();
    for (password, enters) in [("geheim", true), ("wrong", false)] {
        let login = SaslCredentials::new(SaslMechanism::Plain, "alice", &Secret::new(password));
        let security = ConnectionSecurity {
            credentials: login.map(Arc::new),
            tls: Some(Arc::new(client(&[]))),
        };
        let connecting =
            async { Peer::connect(&address, &security.caller("test"), WAIT_TIMEOUT).await };
        let entered = broker.runtime.block_on(connecting);
        assert_eq!(entered.is_ok(), enters, "{entered:?}");
    }
}

#[test]
fn metrics_are_encrypted_and_ask_for_a_password_or_a_token() {
    let broker = serve(&[
        ("sordini.metrics.listener", "127.0.0.1:0"),
        ("sordini.metrics.security.protocol", "SSL"),
        ("sordini.metrics.basic.auth", "a:b"),
        ("sordini.metrics.bearer.token", "geheim"),
    ]);
    let running = broker.running.as_ref().expect("it runs");
    let address = running.metrics_address().expect("it is bound").to_string();
    let security = ConnectionSecurity { tls: Some(Arc::new(client(&[]))), credentials: None };
    for (header, status) in [
        ("Accept: */*", "401"),
        ("Authorization: Bearer falsch", "401"),
        ("Authorization: Bearer geheim", "200"),
        ("Authorization: Basic YTpi", "200"),
    ] {
        let mut answer = *b"HTTP/1.1 ...";
        let scraped = broker.runtime.block_on(async {
            let mut stream = Stream::connect(&address, &security).await?;
            let request = format!("GET /metrics HTTP/1.1\r\n{header}\r\n\r\n");
            stream.send(request.as_bytes()).await?;
            tokio::io::AsyncReadExt::read_exact(&mut stream, &mut answer).await
        });
        scraped.expect("an answer");
        assert!(answer.ends_with(status.as_bytes()), "{header}");
    }
}

#[test]
fn nodes_tell_of_an_expired_certificate() {
    let text = |name| fs::read_to_string(store(name)).expect("it is there");
    let mut cluster = Nodes::new();
    let [clients, controllers] = cluster.addresses(1);
    cluster.start_but(
        1,
        &[
            &format!(
                "listeners=PLAINTEXT://{clients},SSL://127.0.0.1:0,CONTROLLER://{controllers}"
            ),
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT",
            &format!("ssl.keystore.key={}", text("expired.key")),
            &format!("ssl.keystore.certificate.chain={}", text("expired.pem")),
        ],
    );
    cluster.until_told(&[1], "certificate has expired");
}

/// A broker with a listener SSL, and one that asks for certificates.
fn serve(properties: &[(&str, &str)]) -> TestBroker {
    let (keystore, truststore) = (store("keytool.jks"), store("trust.jks"));
    let own = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0,MUTUAL://127.0.0.1:0"),
        ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,SSL:SSL,MUTUAL:SSL"),
        ("listener.name.mutual.ssl.client.auth", "required"),
        ("listener.name.mutual.ssl.keystore.location", &keystore),
        ("listener.name.mutual.ssl.keystore.password", "changeit"),
        ("ssl.keystore.location", &keystore),
        ("ssl.keystore.password", "changeit"),
        ("ssl.truststore.location", &truststore),
    ];
    let changed = |(key, _): &&(&str, &str)| !properties.iter().any(|(other, _)| other == key);
    let own = own.iter().filter(changed).copied();
    TestBroker::start_with(&own.chain(properties.iter().copied()).collect::<Vec<_>>())
}

fn address(broker: &TestBroker, listener: &str) -> SocketAddr {
    let running = broker.running.as_ref().expect("it runs");
    running.address(listener).expect("it is bound")
}

/// Connects as a client that trusts the stores' authority, unless it says otherwise.
fn connect(
    broker: &TestBroker,
    listener: &str,
    settings: &[(&str, String)],
) -> Result<Peer, peer::Error> {
    let security = ConnectionSecurity {
        tls: Some(Arc::new(client(settings))),
        ..ConnectionSecurity::default()
    };
    let address = address(broker, listener).to_string();
    broker.runtime.block_on(async {
        let mut peer = Peer::connect(&address, &security.caller("test"), WAIT_TIMEOUT).await?;
        let version = peer.version::<DescribeClusterRequest>(0)?;
        peer.call(version, &DescribeClusterRequest::default(), WAIT_TIMEOUT).await?;
        Ok(peer)
    })
}

/// One that trusts the stores' authority, unless the settings say otherwise.
fn client(settings: &[(&str, String)]) -> tls::TlsClient {
    let value = |key| match settings.iter().find(|(name, _)| *name == key) {
        Some((_, value)) => Some(value.clone()),
        None => (key == "ssl.truststore.location").then(|| store("ca.pem")),
    };
    let client = tls::TlsSettings::read(value).and_then(tls::TlsClient::open);
    client.expect("stores")
}

/// Puts a store into the directory, as a file of its own.
fn put(dir: &TempDir, name: &str) -> String {
    let (new, file) = (dir.path().join("new"), dir.path().join("store"));
    fs::copy(store(name), &new).expect("it is there");
    fs::rename(new, &file).expect("the same file system");
    file.display().to_string()
}

#[test]
fn tools_log_in_with_the_files_of_java_clients() {
    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    let broker = TestBroker::start_with(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &store("server-all.pem")),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_ssl.plain.sasl.jaas.config", &format!("{PLAIN} user_a=geheim;")),
    ]);
    broker.client().create_topic("orders", 1);
    let dir = tempfile::tempdir().expect("a directory");
    let jaas = format!("KafkaClient {{ {PLAIN} username=a password=geheim; }};");
    fs::write(dir.path().join("jaas"), jaas).expect("written");
    let properties = format!(
        "security.protocol=SASL_SSL
         sasl.mechanism=PLAIN
         config.providers=env
         config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
         ssl.truststore.location={}
         ssl.truststore.password=${{env:OF_STORE}}",
        store("trust.p12")
    );
    fs::write(dir.path().join("client"), properties).expect("written");
    let listed = std::process::Command::new(env!("CARGO_BIN_EXE_sordini"))
        .current_dir(&dir)
        .env("OF_STORE", "changeit")
        .env("KAFKA_OPTS", "-Djava.security.auth.login.config=jaas")
        .args(["topics", "--list", "--command-config", "client", "-b"])
        .arg(address(&broker, "SASL_SSL").to_string())
        .output()
        .expect("the tool runs");
    assert_eq!(listed.stdout, b"orders\n", "{listed:?}");
}
