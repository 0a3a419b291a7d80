//! Listeners that are added and removed while the broker runs. Refusals are in Apache Kafka 4.4.0's words.

mod rollout;
pub(crate) mod starting;

use std::{io, time::Duration};

use kafka_protocol::messages::{
    ApiVersionsRequest, IncrementalAlterConfigsRequest, MetadataRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
};

use crate::common::{Client, TestBroker, wait::until_within};

const BROKER: i8 = 4;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;
const INVALID_REQUEST: i16 = 42;

const MAP: &str = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SIDE:PLAINTEXT";
const FIRST: &str = "PLAINTEXT://127.0.0.1:0,SIDE://127.0.0.1:0";

/// Two listeners, of which clients are told one.
fn start() -> TestBroker {
    TestBroker::start_with(&[
        ("listeners", FIRST),
        ("advertised.listeners", "PLAINTEXT://127.0.0.1:0"),
        ("listener.security.protocol.map", MAP),
        ("inter.broker.listener.name", "PLAINTEXT"),
    ])
}

/// Sets keys of broker `id`, or takes them back. Returns the error's text.
fn alter(broker: &TestBroker, id: &str, configs: &[(&str, Option<&str>)]) -> Result<(), String> {
    let config = |(key, value): &(&str, Option<&str>)| {
        AlterableConfig::default()
            .with_name((*key).to_owned().into())
            .with_config_operation(i8::from(value.is_none()))
            .with_value(value.map(|value| value.to_owned().into()))
    };
    ask(broker, id, configs.iter().map(config).collect())
}

/// Appends to the listeners of broker `id`, or subtracts from them.
fn alter_list(broker: &TestBroker, id: &str, operation: i8, listener: &str) -> Result<(), String> {
    let config = AlterableConfig::default()
        .with_name("listeners".into())
        .with_config_operation(operation)
        .with_value(Some(listener.to_owned().into()));
    ask(broker, id, vec![config])
}

fn ask(broker: &TestBroker, id: &str, configs: Vec<AlterableConfig>) -> Result<(), String> {
    let resource = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_resource_name(id.to_owned().into())
        .with_configs(configs);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let answer = broker.client().call(1, &request).responses.remove(0);
    match answer.error_code {
        0 => Ok(()),
        code => {
            assert_eq!(code, INVALID_REQUEST, "{answer:?}");
            Err(answer.error_message.unwrap_or_default().to_string())
        }
    }
}

fn connect(broker: &TestBroker, listener: &str) -> Option<Client> {
    let running = broker.running.as_ref().expect("it runs");
    Some(Client::connect(running.address(listener)?))
}

/// Waits until a listener accepts connections. It has its address a moment earlier, because the port is bound before it listens.
fn wait_until_open(broker: &TestBroker, listener: &str) {
    let running = broker.running.as_ref().expect("it runs");
    until(|| running.address(listener).is_some_and(|it| Client::try_connect(it).is_ok()));
}

/// The ports that a client is told there.
fn ports(client: &mut Client) -> Vec<i32> {
    let metadata = client.call(13, &MetadataRequest::default());
    metadata.brokers.iter().map(|it| it.port).collect()
}

#[track_caller]
fn until(is_so: impl FnMut() -> bool) {
    until_within(Duration::from_secs(20), "the condition", is_so);
}

/// Apache Kafka 4.4.0 tells the clients of an added listener of no broker, so that they wait for ever. Here they are told of it.
#[test]
fn a_listener_is_added_served_and_removed_with_its_connections() {
    let broker = start();
    let mut old = broker.client();
    let more = format!("{FIRST},NEW://127.0.0.1:0");
    let map = format!("{MAP},NEW:PLAINTEXT");
    let both = [("listeners", Some(&*more)), ("listener.security.protocol.map", Some(&map))];
    alter(&broker, "1", &both).expect("a new listener");
    let mut new = connect(&broker, "NEW").expect("it is open");
    let running = broker.running.as_ref().expect("it runs");
    let port = i32::from(running.address("NEW").expect("it is open").port());
    until(|| ports(&mut new) == [port]);

    alter(&broker, "1", &[("listeners", None)]).expect("it is removed");
    assert!(connect(&broker, "NEW").is_none());
    let ended = new.try_call(13, &MetadataRequest::default()).expect_err("it is cut off");
    let ended = ended.kind();
    assert!(
        [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset, io::ErrorKind::BrokenPipe]
            .contains(&ended),
        "{ended}"
    );
    assert_eq!(ports(&mut old), [i32::from(broker.address.port())]);

    // One that was there at the start goes and comes as well, if clients are not told of it.
    let fewer = "PLAINTEXT://127.0.0.1:0";
    alter(&broker, "1", &[("listeners", Some(fewer))]).expect("it is not advertised");
    assert!(connect(&broker, "SIDE").is_none());
    alter(&broker, "1", &[("listeners", Some(FIRST))]).expect("it is back");
    assert!(connect(&broker, "SIDE").is_some());
}

#[test]
fn an_added_listener_asks_for_a_login_and_is_there_after_a_restart() {
    let broker = start();
    let more = format!("{FIRST},NEW://127.0.0.1:0");
    let map = format!("{MAP},NEW:SASL_PLAINTEXT");
    let jaas =
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"geheim\";";
    let listeners = ("listeners", Some(&*more));
    let others = [
        ("listener.security.protocol.map", Some(&*map)),
        ("listener.name.new.sasl.enabled.mechanisms", Some("PLAIN")),
    ];
    let refused = alter(&broker, "1", &[&[listeners], &others[..]].concat());
    assert!(refused.is_err_and(|why| why.contains("listener.name.new.plain.sasl.jaas.config")));
    let login = ("listener.name.new.plain.sasl.jaas.config", Some(jaas));
    alter(&broker, "1", &[&[listeners, login], &others[..]].concat()).expect("a whole listener");

    let log_in = |broker: &TestBroker| {
        let mut client = connect(broker, "NEW").expect("it is open");
        let chosen = SaslHandshakeRequest::default().with_mechanism("PLAIN".into());
        assert_eq!(client.call(1, &chosen).error_code, 0);
        let password =
            SaslAuthenticateRequest::default().with_auth_bytes(b"\0alice\0geheim"[..].into());
        assert_eq!(client.call(1, &password).error_code, 0);
        until(|| ports(&mut client).len() == 1);
    };
    log_in(&broker);
    let broker = broker.restart(&[
        ("listeners", FIRST),
        ("advertised.listeners", "PLAINTEXT://127.0.0.1:0"),
        ("listener.security.protocol.map", MAP),
        ("inter.broker.listener.name", "PLAINTEXT"),
    ]);
    log_in(&broker);
}

#[test]
fn what_is_in_use_is_not_changed() {
    let broker = start();
    let more = format!("{FIRST},NEW://127.0.0.1:0");
    for (key, value, why) in [
        ("listeners", "SIDE://127.0.0.1:0", "advertised"),
        ("listeners", &more, "No security protocol defined for listener NEW"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SIDE:SSL",
            "SIDE",
        ),
        (
            "listener.name.side.principal.builder.class",
            "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
            "restart broker or create a new listener for update",
        ),
        (
            "advertised.listeners",
            "PLAINTEXT://a:1",
            "Cannot update these configs dynamically: [advertised.listeners]",
        ),
    ] {
        let refused = alter(&broker, "1", &[(key, Some(value))]).expect_err(why);
        assert!(refused.contains(why), "{refused}");
    }
    let refused =
        alter(&broker, "", &[("listeners", Some(FIRST))]).expect_err("it is for one broker");
    assert!(refused.contains("broker id must be specified"), "{refused}");
    assert!(connect(&broker, "SIDE").is_some());
}

/// The broker tells a controller of another node.
#[test]
fn a_broker_of_a_cluster_adds_a_listener_too() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let configs = [
        ("listeners", Some("PLAINTEXT://127.0.0.1:0,NEW://127.0.0.1:0")),
        (
            "listener.security.protocol.map",
            Some("PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,NEW:PLAINTEXT"),
        ),
    ];
    alter(&second, "2", &configs).expect("a new listener");
    // It hears of the change a moment after the controller has answered.
    wait_until_open(&second, "NEW");
    let mut client = connect(&second, "NEW").expect("it is open");
    until(|| ports(&mut client).len() == 1);
    assert_eq!(ports(&mut first.client()).len(), 2);
}

#[test]
fn a_broker_judges_its_listeners_before_it_asks_the_controller_of_another_node() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[]);
    let mechanisms = [("listener.name.plaintext.sasl.enabled.mechanisms", Some("PLAIN"))];
    for (id, why) in [("2", "create a new listener"), ("1", "Unexpected broker id")] {
        let refused = alter(&second, id, &mechanisms).expect_err(why);
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn of_a_listener_only_limits_are_set_for_all_brokers() {
    let broker = start();
    for (key, value) in [
        ("listener.name.side.ssl.client.auth", "none"),
        ("listener.name.side.ssl.principal.mapping.rules", "DEFAULT"),
    ] {
        let refused = alter(&broker, "", &[(key, Some(value))]).expect_err(key);
        assert!(refused.contains("broker id must be specified"), "{refused}");
    }
    alter(&broker, "", &[("listener.name.side.max.connections", Some("5"))]).expect("a limit");
}

fn is_served(client: &mut Client) -> bool {
    client.try_call(0, &ApiVersionsRequest::default()).is_ok()
}

#[test]
fn a_listener_has_a_limit_on_connections_of_its_own() {
    let broker = start();
    alter(&broker, "1", &[("listener.name.side.max.connections", Some("1"))]).expect("a limit");
    let side = || connect(&broker, "SIDE").expect("it is open");
    let mut first = side();
    assert!(is_served(&mut first));
    assert!(!is_served(&mut side()));
    assert!(is_served(&mut broker.client()));
    drop(first);
    until(|| is_served(&mut side()));
}

#[test]
fn clients_do_not_use_up_the_connections_of_controllers() {
    let broker = TestBroker::start_with_controller(&[("max.connections", "1")]);
    let mut first = broker.client();
    assert!(is_served(&mut first));
    assert!(!is_served(&mut broker.client()));
    assert!(is_served(&mut broker.controller_client()));
}

#[test]
fn appending_and_subtracting_are_checked_as_the_whole_list_is() {
    let broker = start();
    let refused = alter_list(&broker, "1", SUBTRACT, "PLAINTEXT://127.0.0.1:0");
    assert!(refused.is_err_and(|why| why.contains("advertised")));
    let refused = alter_list(&broker, "1", APPEND, "NEW://127.0.0.1:0");
    assert!(refused.is_err_and(|why| why.contains("No security protocol")));
    alter_list(&broker, "1", SUBTRACT, "SIDE://127.0.0.1:0").expect("it is not advertised");
    assert!(connect(&broker, "SIDE").is_none());
    alter_list(&broker, "1", APPEND, "SIDE://127.0.0.1:0").expect("it is back");
    assert!(connect(&broker, "SIDE").is_some());
}

#[test]
fn a_broker_is_not_given_the_listeners_of_the_controller() {
    let first = TestBroker::start_with_controller(&[]);
    let second = first.join(&[("listener.security.protocol.map", MAP)]);
    let refused = alter_list(&second, "2", APPEND, "SIDE://127.0.0.1:0");
    assert!(refused.is_err_and(|why| why.contains("SET the whole list")));
    alter(&second, "2", &[("listeners", Some(FIRST))]).expect("a whole list");
    wait_until_open(&second, "SIDE");
    alter_list(&second, "2", SUBTRACT, "SIDE://127.0.0.1:0").expect("the list is known");
    // A connection would be refused if the listener closed just after its address was read.
    let running = second.running.as_ref().expect("it runs");
    until(|| running.address("SIDE").is_none());
}
