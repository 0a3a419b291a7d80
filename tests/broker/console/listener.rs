//! The console's listener: when it is opened, and what it refuses.

use std::{
    io::Write,
    net::{TcpListener, TcpStream},
};

use protocol::{
    api::ApiKey,
    between_brokers::{ConsoleRequest, ConsoleResponse, VERSION},
    error::ErrorCode,
};
use sordini::Config;

use super::until_shown;
use crate::common::{
    TestBroker,
    http::{CONSOLE, Http},
};

#[test]
fn an_embedded_broker_opens_no_console_unasked() {
    let broker = TestBroker::start();
    let running = broker.running.as_ref().expect("it runs");
    assert_eq!(running.console_address(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_taken_port_prevents_the_start_only_if_the_operator_has_chosen_it() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = taken.local_addr().expect("its address");
    let dir = tempfile::tempdir().expect("a directory");
    let (log_dir, chosen) = (dir.path().display().to_string(), address.to_string());
    let settings = [
        ("log.dirs", &*log_dir),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("sordini.metrics.listener", ""),
        (CONSOLE.0, &chosen),
    ];
    let refused = sordini::start(Config::single_node(&settings).expect("it is valid")).await;
    let why = refused.err().expect("it does not start").to_string();
    assert!(why.contains(CONSOLE.0), "{why}");

    let mut config = Config::single_node(&settings[..3]).expect("it is valid");
    config.console.is_wanted = true;
    config.console.listener.as_mut().expect("a default").address = address;
    let running = sordini::start(config).await.expect("it starts");
    assert_eq!(running.console_address(), None);
    running.stop().await;
}

#[test]
fn a_foreign_host_gets_421() {
    let broker = TestBroker::start_with(&[CONSOLE, ("sordini.console.hosts", "kafka.example.com")]);
    for (host, status) in [
        ("localhost:9480", 200),
        ("[::1]:9480", 200),
        ("kafka.example.com", 200),
        ("example.com:9480", 421),
        ("printer.local", 421),
        ("intranet", 421),
    ] {
        let response = broker.console().with("Host", host).get("/");
        assert_eq!(response.status, status, "{host}");
    }
}

#[test]
fn a_post_must_come_from_the_consoles_own_origin() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let client = Http::new(broker.console().address);
    let own = format!("http://{}", client.address);
    for (name, value, status) in [
        ("Sec-Fetch-Site", "same-origin", 303),
        ("Origin", &own, 303),
        ("Sec-Fetch-Site", "same-site", 403),
        ("Origin", "http://127.0.0.1:1", 403),
        ("Accept", "*/*", 403),
    ] {
        let response = client.with(name, value).call("POST", "/logout", "");
        assert_eq!(response.status, status, "{name}: {value}");
    }
}

#[test]
fn every_page_restricts_the_browser_also_an_error() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    until_shown(&broker.console(), "/nothing", "There is no such page.");
    for target in ["/", "/nothing"] {
        let response = broker.console().get(target);
        let policy = response.header("Content-Security-Policy");
        assert!(policy.is_some_and(|it| it.starts_with("default-src 'none';")), "{target}");
        assert_eq!(response.header("Cache-Control"), Some("no-store"));
    }
}

#[test]
fn forms_that_do_not_arrive_hold_up_no_page() {
    let broker = TestBroker::start_with(&[CONSOLE]);
    let console = broker.console();
    let request = console.request("POST", "/change/create-topic", "x");
    let stall = |_| {
        let mut socket = TcpStream::connect(console.address).expect("it listens");
        let head = request.strip_suffix('x').expect("the body");
        socket.write_all(head.as_bytes()).expect("it reads");
        socket
    };
    let _stalled: Vec<_> = (0..16).map(stall).collect();
    assert_eq!(console.get("/topics").status, 200);
}

#[test]
fn only_a_broker_may_speak_for_a_user() {
    let broker = TestBroker::start_with(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:root"),
    ]);
    let request = ConsoleRequest {
        principal: "User:root".into(),
        client_address: "10.0.0.1:1".into(),
        listener: "PLAINTEXT".into(),
        ..ConsoleRequest::default()
    };
    let body = request.encode(VERSION).expect("it encodes");
    let response = broker.client().call_own(ApiKey::Console, VERSION, &body);
    let response = ConsoleResponse::decode(response.expect("a response"), VERSION);
    let forbidden = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(response.expect("it decodes").error_code, forbidden);
}
