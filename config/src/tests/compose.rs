//! Compose files as people have them for other images. Only the image's name is another one.

use super::{addresses, load};
use crate::{Config, FirstTopic, Users};

#[test]
fn a_file_for_the_apache_image_means_the_same() {
    let config = of("apache.yml");
    assert_eq!(
        addresses(&config.listeners),
        "PLAINTEXT_HOST://:9092 PLAINTEXT://:19092"
    );
    assert_eq!(config.cluster_id.as_deref(), Some("4L6g3nShT-eMCtK--X86sw"));
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_file_for_the_confluent_image_needs_no_zookeeper() {
    let config = of("confluent.yml");
    assert_eq!(
        addresses(&config.listeners),
        "PLAINTEXT://0.0.0.0:9092 PLAINTEXT_INTERNAL://0.0.0.0:29092"
    );
    assert!(config.is_broker && config.is_controller);
    assert_eq!(
        config.warnings(),
        ["ZooKeeper is not needed any more, and these have no effect: zookeeper.connect"]
    );
}

#[test]
fn the_users_of_the_bitnami_image_can_log_in() {
    let config = of("bitnami.yml");
    assert_eq!(config.node_id, 0);
    assert_eq!(config.cluster_id.as_deref(), Some("abcdefghijklmnopqrstuv"));
    let offers = config.sasl["SASL_PLAINTEXT"].mechanisms.values();
    let users: Vec<&Users> = offers.map(|offer| &offer.users).collect();
    let [Users::Listed(accounts)] = users[..] else {
        panic!("only PLAIN is offered: {users:?}");
    };
    for (user, password, may) in [
        ("app", "first\"secret", true),
        ("reports", "second", true),
        ("app", "second", false),
    ] {
        assert_eq!(
            accounts
                .check(format!("\0{user}\0{password}").as_bytes())
                .is_ok(),
            may
        );
    }
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_file_for_the_wurstmeister_image_has_one_listener_and_its_topics() {
    let config = of("wurstmeister.yml");
    assert_eq!(addresses(&config.listeners), "PLAINTEXT://:9092");
    assert_eq!(
        addresses(&config.advertised_listeners),
        "PLAINTEXT://192.168.99.100:9092"
    );
    let topic = |name: &str, replication_factor, policy: Option<&str>| FirstTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor,
        cleanup_policy: policy.map(str::to_owned),
    };
    assert_eq!(
        config.first_topics,
        [
            topic("Topic1", 3, None),
            topic("Topic2", 1, Some("compact"))
        ]
    );
}

#[test]
fn a_file_takes_precedence_over_values_derived_from_variables() {
    let config = load("ssl.client.auth=none", &["KAFKA_TLS_TYPE=JKS"], &[]);
    let settings = config.expect("a configuration").settings;
    assert_eq!(settings.set_value("ssl.client.auth"), Some("none"));
}

fn of(file: &str) -> Config {
    let path = format!("{}/../tests/compose/{file}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("a Compose file");
    let variables = environment(&text);
    let variables: Vec<&str> = variables.iter().map(String::as_str).collect();
    load("", &variables, &[]).expect(file)
}

/// The environment of the last service, as `NAME=value`: from a YAML map or a list of words.
fn environment(text: &str) -> Vec<String> {
    let (_, after) = text.rsplit_once("environment:\n").expect("an environment");
    let lines = after.lines().take_while(|line| line.starts_with("      "));
    let variables = lines.map(|line| {
        let line = line.trim();
        match line.strip_prefix("- ") {
            Some(word) => word.to_owned(),
            None => {
                let (name, value) = line.split_once(": ").expect("a pair");
                format!("{name}={}", value.trim_matches(['"', '\'']))
            }
        }
    });
    variables.collect()
}
