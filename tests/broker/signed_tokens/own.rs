//! Nodes and tools get tokens for their own logins.

use std::{fs, process::Command, time::Instant};

use config::{Config, Sources};
use security::tls;
use serde_json::json;

use super::{HANDLER, MODULE, Provider, Signer, page, start, until};
use crate::common::{
    TestBroker, batch,
    nodes::{Nodes, brokers, store},
};

const LOGIN_HANDLER: &str = "sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler";

const ACCOUNT: &str = r#"clientId="app" clientSecret="geheim%2B" scope="read write""#;

/// `app:geheim%2B`
const AUTHORIZATION: &str = "authorization: Basic YXBwOmdlaGVpbSUyQg==\r\n";

#[test]
fn a_tool_logs_in_with_a_token_of_an_issuer_that_it_trusts() {
    let (keys, tokens) = issuer(3600, Some(certified()));
    let broker = start(&keys.url, &[]);
    let trusting = |name| format!("{ACCOUNT} ssl.truststore.location=\"{}\"", store(name));
    assert_eq!(tool(&broker, &tokens.url, &trusting("ca.pem"), ""), Ok(()));
    assert!(tool(&broker, &tokens.url, &trusting("stranger.pem"), "").is_err());
    assert_eq!(tokens.asked(), 1);
}

/// The broker verifies the issuer with it, and the tool verifies the issuer and the broker.
#[test]
fn the_trust_store_in_kafka_opts_is_the_default_of_nodes_and_tools() {
    let signer = Signer::new("k1");
    let keys = Provider::start(&page(&signer.keys()), Some(certified()));
    let token = json!({"access_token": signer.token(&json!({}))}).to_string();
    let tokens = Provider::serve("/token", &page(&token), Some(certified()), |_| None);
    let options = format!(
        "-Djavax.net.ssl.trustStore={} -Djavax.net.ssl.trustStorePassword=changeit -Djavax.net.ssl.trustStoreType=PKCS12",
        store("trust.p12")
    );
    let dir = tempfile::tempdir().expect("a directory");
    let (server, client) = (dir.path().join("server"), dir.path().join("client"));
    let keystore = format!("ssl.keystore.location={}", store("server-all.pem"));
    let properties = format!(
        "log.dirs={}
         listeners=PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0
         sordini.metrics.listener=
         sordini.console.listener=
         {keystore}
         sasl.enabled.mechanisms=OAUTHBEARER
         listener.name.sasl_ssl.oauthbearer.sasl.jaas.config={MODULE};
         sasl.oauthbearer.jwks.endpoint.url={}
         sasl.oauthbearer.expected.audience=kafka
         sasl.oauthbearer.expected.issuer=https://issuer",
        dir.path().join("data").display(),
        keys.url
    );
    fs::write(&server, properties).expect("it is written");
    let config = Config::load(&Sources {
        file: Some(server),
        environment: vec![("KAFKA_OPTS".to_owned(), options.clone())],
        overrides: Vec::new(),
    });
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let started = sordini::start(config.expect("a valid configuration"));
    let broker = runtime.block_on(started).expect("the broker starts");
    let address = broker.address("SASL_SSL").expect("it is bound").to_string();

    let properties = format!(
        "security.protocol=SASL_SSL
         sasl.mechanism=OAUTHBEARER
         sasl.jaas.config={MODULE} {ACCOUNT};
         sasl.oauthbearer.token.endpoint.url={}",
        tokens.url
    );
    fs::write(&client, properties).expect("it is written");
    for (options, is_served) in [(&*options, true), ("", false)] {
        let output = Command::new(env!("CARGO_BIN_EXE_sordini"))
            .env_clear()
            .env("KAFKA_OPTS", options)
            .args(["topics", "--list", "-b", &address, "--command-config"])
            .arg(&client)
            .output()
            .expect("the program runs");
        assert_eq!(output.status.success(), is_served, "{output:?}");
    }
}

#[test]
fn keys_go_before_the_options_of_the_login_module() {
    let (keys, tokens) = issuer(3600, None);
    let broker = start(&keys.url, &[]);
    let lines = "sasl.oauthbearer.client.credentials.client.id=app
                 sasl.oauthbearer.client.credentials.client.secret=geheim+
                 sasl.oauthbearer.header.urlencode=true
                 sasl.oauthbearer.scope=read write";
    let options = "clientId=x clientSecret=x scope=x extension_pool=a";
    assert_eq!(tool(&broker, &tokens.url, options, lines), Ok(()));
}

#[test]
fn a_tool_logs_in_with_a_token_from_a_file() {
    let signer = Signer::new("k1");
    let keys = Provider::of(&signer);
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, signer.token(&json!({})) + "\n").expect("it is written");
    let url = format!("file:{}", file.path().display());
    assert_eq!(tool(&start(&keys.url, &[]), &url, "", ""), Ok(()));
}

#[test]
fn a_wrong_secret_is_told_with_the_address_of_the_issuer() {
    let (keys, tokens) = issuer(3600, None);
    let broker = start(&keys.url, &[]);
    let told =
        tool(&broker, &tokens.url, "clientId=app clientSecret=falsch", "").expect_err("no token");
    let why = format!("{}: the response is 401 Unauthorized, invalid_client", tokens.url);
    assert!(told.contains(&why) && !told.contains("falsch"), "{told}");
}

/// Failure detection takes a refused connection for the end of a process. It takes a refused login for a sign of life.
#[test]
fn an_issuer_that_refuses_connections_does_not_look_like_a_broker_that_has_ended() {
    let keys = Provider::of(&Signer::new("k1"));
    // The port is ours, and nothing listens there.
    let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let url = format!("http://{}/token", socket.local_addr().expect("it is bound"));
    let told = tool(&start(&keys.url, &[]), &url, ACCOUNT, "").expect_err("no token");
    let why = format!("is refused: cannot get a token from {url}");
    assert!(told.contains("authentication at") && told.contains(&why), "{told}");
}

#[test]
fn the_connections_of_a_node_share_its_tokens_and_outlive_the_issuer() {
    let (keys, tokens) = issuer(3600, None);
    let cluster = cluster(&keys, &tokens, ACCOUNT);
    replicate(&cluster, "first", [1, 2, 3]);
    replicate(&cluster, "second", [2, 3, 1]);
    assert_eq!(tokens.asked(), 6, "three nodes, two listeners");
    drop(tokens);
    // Another leader needs new connections.
    replicate(&cluster, "third", [3, 1, 2]);
}

#[test]
fn a_cluster_replicates_after_its_first_tokens_have_ended() {
    let (keys, tokens) = issuer(3, None);
    let cluster = cluster(&keys, &tokens, ACCOUNT);
    replicate(&cluster, "first", [1, 2, 3]);
    let before = tokens.asked();
    until(|| before + 15 <= tokens.asked());
    replicate(&cluster, "second", [2, 3, 1]);
}

/// The first tokens would last for an hour.
#[test]
fn nodes_whose_tokens_are_refused_get_new_ones() {
    let signer = Signer::new("k1");
    let keys = Provider::of(&signer);
    let answer = |audience: &str| {
        let token = signer.token(&json!({"aud": audience}));
        page(&json!({"access_token": token}).to_string())
    };
    let tokens = Provider::serve("/token", &answer("other"), None, |_| None);
    let cluster = cluster(&keys, &tokens, ACCOUNT);
    until(|| 3 <= tokens.asked());
    tokens.answer(&answer("kafka"));
    replicate(&cluster, "t", [1, 2, 3]);
    assert!(tokens.asked() < 20, "{}", tokens.asked());
}

#[test]
fn nodes_with_a_wrong_secret_say_so_and_do_not_flood_the_issuer() {
    let (keys, tokens) = issuer(3600, None);
    let begun = Instant::now();
    let cluster = cluster(&keys, &tokens, "clientId=app clientSecret=falsch");
    cluster.until_told(&[1], &format!("cannot get a token from {}", tokens.url));
    until(|| 7 <= tokens.asked());
    assert!(1 <= begun.elapsed().as_secs(), "a second request follows a pause");
    assert!(!cluster.log(1).contains("falsch"));
}

/// TLS with a certificate that `ca.pem` has issued.
fn certified() -> tls::TlsServer {
    let settings = tls::TlsSettings::read(|key| {
        (key == "ssl.keystore.location").then(|| store("server-all.pem"))
    });
    settings.and_then(tls::TlsServer::open).expect("stores")
}

/// Where an issuer has its keys, and where it gives tokens for [`ACCOUNT`].
fn issuer(life_seconds: u64, tls: Option<tls::TlsServer>) -> (Provider, Provider) {
    let signer = Signer::new("k1");
    let keys = Provider::of(&signer);
    let refusal = b"HTTP/1.1 401 Unauthorized\r\n\r\n{\"error\":\"invalid_client\",\"error_description\":\"falsch\"}";
    let tokens = Provider::serve("/token", refusal, tls, move |request| {
        let is_right = request.starts_with("POST /token ")
            && request.contains(AUTHORIZATION)
            && request.contains("content-type: application/x-www-form-urlencoded\r\n")
            && request.ends_with("\r\ngrant_type=client_credentials&scope=read+write");
        let now = std::time::UNIX_EPOCH.elapsed().expect("after 1970");
        let token = signer.token(&json!({"exp": now.as_secs() + life_seconds}));
        is_right.then(|| page(&json!({"access_token": token}).to_string()))
    });
    (keys, tokens)
}

/// Lists topics, with these options of the login module and these further settings. Fails with what the tool prints.
fn tool(broker: &TestBroker, url: &str, options: &str, lines: &str) -> Result<(), String> {
    let settings = format!(
        "security.protocol=SASL_PLAINTEXT
         sasl.mechanism=OAUTHBEARER
         sasl.jaas.config={MODULE} {options};
         sasl.oauthbearer.token.endpoint.url={url}
         {LOGIN_HANDLER}
         {lines}"
    );
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, settings).expect("it is written");
    let running = broker.running.as_ref().expect("it runs");
    let address = running.address("SASL").expect("it is bound").to_string();
    let output = Command::new(env!("CARGO_BIN_EXE_sordini"))
        .env_clear()
        .args(["topics", "--list", "-b", &address, "--command-config"])
        .arg(file.path())
        .output()
        .expect("the program runs");
    match output.status.success() {
        true => Ok(()),
        false => {
            Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
        }
    }
}

/// Three nodes that want signed tokens of each other, as brokers and as controllers.
fn cluster(keys: &Provider, tokens: &Provider, options: &str) -> Nodes {
    let mut cluster = Nodes::new();
    let (keys, tokens) = (&keys.url, &tokens.url);
    for id in cluster.ids() {
        let [clients, controllers] = cluster.addresses(id);
        let settings = format!(
            "listeners=PLAINTEXT://{clients},INNER://127.0.0.1:0,CONTROLLER://{controllers}
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INNER:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
             inter.broker.listener.name=INNER
             sasl.enabled.mechanisms=OAUTHBEARER
             sasl.mechanism.inter.broker.protocol=OAUTHBEARER
             sasl.mechanism.controller.protocol=OAUTHBEARER
             sasl.oauthbearer.jwks.endpoint.url={keys}
             sasl.oauthbearer.expected.audience=kafka
             sasl.oauthbearer.expected.issuer=https://issuer
             listener.name.inner.oauthbearer.{LOGIN_HANDLER}
             listener.name.inner.oauthbearer.sasl.server.callback.handler.class={HANDLER}
             listener.name.inner.oauthbearer.sasl.oauthbearer.token.endpoint.url={tokens}
             listener.name.inner.oauthbearer.sasl.jaas.config={MODULE} {options};
             listener.name.controller.sasl.oauthbearer.token.endpoint.url={tokens}
             listener.name.controller.oauthbearer.sasl.jaas.config={MODULE} {options};"
        );
        cluster.start_but(id, &settings.lines().map(str::trim).collect::<Vec<_>>());
    }
    cluster
}

/// Returns when all replicas of a new topic have a record.
fn replicate(cluster: &Nodes, topic: &str, replicas: [i32; 3]) {
    let leader = replicas[0];
    cluster.until("three brokers serve", leader, |client| brokers(client) == [1, 2, 3]);
    cluster.client(leader).create_topic_replicated(
        topic,
        &replicas,
        &[("min.insync.replicas", "3")],
    );
    cluster.until("the record is replicated", leader, |client| {
        let produced = client.produce(topic, 0, batch(&["a"]));
        produced.responses[0].partition_responses[0].error_code == 0
    });
}
