//! Settings by which nodes find each other, and talk to each other.

use super::{PLAIN, load};

const BROKER: &str = "process.roles=broker
controller.quorum.voters=7@controller:9093
controller.listener.names=CONTROLLER
listeners=OPEN://:9092,SAFE://:9094
listener.security.protocol.map=OPEN:PLAINTEXT,SAFE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
sasl.enabled.mechanisms=PLAIN
sasl.mechanism.inter.broker.protocol=PLAIN
security.inter.broker.protocol=SASL_PLAINTEXT";

fn broker(overrides: &[&str]) -> Result<crate::Config, String> {
    let jaas = format!("listener.name.safe.plain.sasl.jaas.config={PLAIN} username=a password=b;");
    load(&format!("{BROKER}\n{jaas}"), &[], overrides).map_err(|err| err.to_string())
}

#[test]
fn brokers_replicate_by_the_configured_protocol_or_do_not_start() {
    assert_eq!(broker(&[]).expect("a broker").inter_broker_listener_name, "SAFE");
    for (line, why) in [
        ("security.inter.broker.protocol=SSL", "no listener has this protocol"),
        ("advertised.listeners=OPEN://a:9092", "SAFE must be among them"),
        ("sasl.enabled.mechanisms=SCRAM-SHA-256", "SAFE does not offer it"),
    ] {
        let refused = broker(&[line]).expect_err(line);
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn a_controller_needs_no_more_than_bootstrap_servers() {
    let node = |roles: &str, servers: &str| {
        let file = format!(
            "process.roles={roles}
             listeners=CONTROLLER://one:9093
             controller.listener.names=CONTROLLER
             controller.quorum.bootstrap.servers={servers}"
        );
        load(&file, &[], &[]).map(|it| it.is_whole_quorum())
    };
    assert_eq!(node("controller", "one:9093").ok(), Some(true));
    assert_eq!(node("controller", "one:9093,two:9093").ok(), Some(false));
    assert!(node("controller", "").is_err());
}

#[test]
fn a_node_of_a_dynamic_quorum_needs_credentials_for_the_others() {
    let node = |servers: &str| {
        let file = format!(
            "listeners=PLAINTEXT://:9092,CONTROLLER://:9093
             controller.listener.names=CONTROLLER
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT
             sasl.enabled.mechanisms=PLAIN
             sasl.mechanism.controller.protocol=PLAIN
             listener.name.controller.plain.sasl.jaas.config={PLAIN} user_a=b;
             controller.quorum.bootstrap.servers={servers}"
        );
        load(&file, &[], &[])
    };
    node("localhost:9093").expect("a single node needs none");
    node("a:9093,b:9093").expect_err("it has no username");
}

const INITIAL: &str = "0@a:9093:bPG9t1NuQ4uWNG9vQKm9xA,1@[::1]:9093:riwMfNd6L9HO0GOxa0zNcw";

/// The ids of the initial controllers and of the static voters, and the bootstrap servers.
fn quorum(variables: &[&str]) -> Result<(Vec<i32>, Vec<i32>, String), String> {
    let listeners = [
        "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
    ];
    let config = load("", &[&listeners, variables].concat(), &[]);
    let config = config.map_err(|err| err.to_string())?;
    Ok((
        config.initial_controllers.iter().map(|it| it.id).collect(),
        config.controller_quorum_voters.iter().map(|it| it.id).collect(),
        config.controller_quorum_bootstrap_servers.join(","),
    ))
}

#[test]
fn the_initial_controllers_of_the_bitnami_image_are_the_voters_and_other_controllers_observe() {
    let node = |more: &[&str]| {
        let initial = format!("KAFKA_INITIAL_CONTROLLERS={INITIAL}");
        quorum(&[&[&*initial], more].concat()).expect("it is valid")
    };
    let both = || vec![0, 1];
    let none = Vec::new;
    let listed = "KAFKA_CFG_NODE_ID=1";
    let other = "KAFKA_CFG_NODE_ID=2";
    assert_eq!(node(&[listed]), (both(), both(), String::new()));
    assert_eq!(node(&[other]), (both(), none(), "a:9093,[::1]:9093".into()));
    let own = "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093";
    assert_eq!(node(&[other, own]).2, "localhost:9093,a:9093,[::1]:9093");
    assert_eq!(node(&[other, "KAFKA_CFG_PROCESS_ROLES=broker"]).1, both());
    for is_static in
        ["KAFKA_KRAFT_VERSION=0", "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@c:9093,1@d:9093"]
    {
        assert_eq!(node(&[listed, is_static]), (none(), both(), String::new()));
    }
    let made_up = quorum(&[listed, "KAFKA_INITIAL_CONTROLLERS=0@a:9093:x,1@b:9093:y"]);
    assert_eq!(made_up, Ok((none(), both(), String::new())));
}

#[test]
fn initial_controllers_are_the_bootstrap_servers_and_must_fit_the_node() {
    let node = |list: &str, more: &str| {
        let initial = format!("KAFKA_SORDINI_INITIAL_CONTROLLERS={list}");
        quorum(&["KAFKA_NODE_ID=1", &initial, more])
    };
    let plain = "KAFKA_NUM_PARTITIONS=1";
    let servers = "a:9093,[::1]:9093".to_owned();
    assert_eq!(node(INITIAL, plain), Ok((vec![0, 1], vec![], servers)));
    let twice = format!("{INITIAL},1@c:1:aPG9t1NuQ4uWNG9vQKm9xA");
    for (list, more, why) in [
        ("1@a:9093", plain, "not of the form id@host:port:directory"),
        ("1@a:9093:short", plain, "Failed to parse the directory id"),
        ("1@a:9093:AAAAAAAAAAAAAAAAAAAAAA", plain, "Failed to parse the directory id"),
        (&twice, plain, "Node id 1 was specified more than once"),
        (INITIAL, "KAFKA_PROCESS_ROLES=broker", "needs the role of a controller"),
        (INITIAL, "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:1", "names other nodes"),
    ] {
        let refused = node(list, more).expect_err(why);
        assert!(refused.contains(why), "{refused}");
    }
}
