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
    let login = format!("listener.name.safe.plain.sasl.jaas.config={PLAIN} username=a password=b;");
    load(&format!("{BROKER}\n{login}"), &[], overrides).map_err(|err| err.to_string())
}

#[test]
fn brokers_replicate_by_the_configured_protocol_or_do_not_start() {
    assert_eq!(
        broker(&[]).expect("a broker").inter_broker_listener_name,
        "SAFE"
    );
    for (line, why) in [
        (
            "security.inter.broker.protocol=SSL",
            "no listener has this protocol",
        ),
        (
            "advertised.listeners=OPEN://a:9092",
            "SAFE must be among them",
        ),
        (
            "sasl.enabled.mechanisms=SCRAM-SHA-256",
            "SAFE does not offer it",
        ),
    ] {
        let refused = broker(&[line]).expect_err(line);
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn a_controller_without_voters_does_not_seem_to_join_another_one() {
    let node = |roles: &str, servers: &str| {
        let file = format!(
            "process.roles={roles}
             listeners=CONTROLLER://one:9093
             controller.listener.names=CONTROLLER
             controller.quorum.bootstrap.servers={servers}"
        );
        load(&file, &[], &[]).map(|it| it.warnings().concat())
    };
    for own in ["one:9093", "localhost:9093"] {
        for roles in ["controller", "broker,controller"] {
            assert_eq!(node(roles, own).expect(own), "");
        }
    }
    for other in ["two:9093", "localhost:9193"] {
        assert!(node("controller", other).is_err());
        let warnings = node("broker,controller", other).expect(other);
        assert!(warnings.contains("a cluster of its own"), "{warnings}");
    }
}

#[test]
fn the_initial_controllers_of_the_bitnami_image_are_the_voters() {
    let node = |id: &str| {
        let variables = [
            &format!("KAFKA_CFG_NODE_ID={id}"),
            "KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093",
            "KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER",
            "KAFKA_CFG_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=localhost:9093",
            "KAFKA_INITIAL_CONTROLLERS=0@a:9093:bPG9t1NuQ4uWNG9vQKm9xA,1@b:9093:riwMfNd6L9HO0GOxa0zNcw",
        ];
        load("", &variables, &[])
    };
    let voters = node("1").expect("a voter").controller_quorum_voters;
    let voters: Vec<_> = voters
        .iter()
        .map(|it| (it.id, &*it.host, it.port))
        .collect();
    assert_eq!(voters, [(0, "a", 9093), (1, "b", 9093)]);
    assert!(node("2").is_err(), "it would be a cluster of its own");
}
