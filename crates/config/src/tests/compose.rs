//! Compose files as people have them for other images. Only the image's name is another one.

use super::{addresses, load};
use crate::{Config, FirstTopic, Users};

#[test]
fn a_file_for_the_apache_image_means_the_same() {
    let config = of("apache.yml");
    assert_eq!(addresses(&config.listeners), "PLAINTEXT_HOST://:9092 PLAINTEXT://:19092");
    assert_eq!(config.cluster_id.as_deref(), Some("4L6g3nShT-eMCtK--X86sw"));
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_file_for_the_confluent_image_finds_its_quorum_by_zookeeper() {
    let config = of("confluent.yml");
    assert_eq!(
        addresses(&config.listeners),
        "PLAINTEXT://0.0.0.0:9092 PLAINTEXT_INTERNAL://0.0.0.0:29092"
    );
    assert!(config.is_broker && config.is_controller);
    assert!(config.warnings().is_empty());
    assert!(config.zookeeper().is_some_and(|it| !it.is_on_loopback));
}

#[test]
fn a_zookeeper_is_on_loopback_only_if_all_its_servers_are_and_counts_only_without_a_quorum() {
    let quorum = "controller.quorum.voters=1@a:1,2@b:1\ncontroller.listener.names=C\nlisteners=PLAINTEXT://:2,C://:1";
    for (file, servers, is_on_loopback) in [
        ("", "localhost,127.0.0.2:1,[::1]/a", Some(true)),
        ("", "localhost,zookeeper:2181", Some(false)),
        (quorum, "localhost", None),
    ] {
        let variable = format!("KAFKA_CFG_ZOOKEEPER_CONNECT={servers}");
        let config = load(file, &[&variable], &[]).expect(servers);
        assert_eq!(config.zookeeper().map(|it| it.is_on_loopback), is_on_loopback, "{servers}");
    }
}

#[test]
fn zookeeper_connect_has_servers_with_a_default_port_and_a_chroot() {
    let config = load("zookeeper.connect=a, b:1,[::1]/c/d/", &[], &[]).expect("a configuration");
    let zookeeper = config.zookeeper().expect("no quorum is named");
    assert_eq!(zookeeper.servers, ["a:2181", "b:1", "[::1]:2181"]);
    assert_eq!(zookeeper.chroot, "/c/d");
}

#[test]
fn a_jaas_file_that_is_missing_is_replaced_by_bitnamis_accounts_and_by_nothing_else() {
    let load_with = |file: &str, accounts: &[&str]| {
        let options = format!("KAFKA_OPTS=-Djava.security.auth.login.config={file}");
        let listener = [
            "KAFKA_CFG_LISTENERS=SASL_PLAINTEXT://:9092",
            "KAFKA_CFG_SASL_ENABLED_MECHANISMS=PLAIN",
        ];
        load("", &[&listener, &[&*options][..], accounts].concat(), &[])
    };
    let accounts = ["KAFKA_CLIENT_USERS=app", "KAFKA_CLIENT_PASSWORDS=secret"];
    let config = load_with("/nowhere/kafka_jaas.conf", &accounts).expect("a configuration");
    let mut offers = config.sasl["SASL_PLAINTEXT"].mechanisms.values();
    let Some(Users::Listed(listed)) = offers.next().map(|it| &it.users) else {
        panic!("PLAIN is offered");
    };
    assert!(listed.check(b"\0app\0secret").is_ok() && listed.check(b"\0app\0other").is_err());
    let warnings = config.warnings().concat();
    assert!(warnings.contains("/nowhere/kafka_jaas.conf"), "{warnings}");

    assert!(load_with("/nowhere/kafka_jaas.conf", &[]).is_err());
    // This one exists, and cannot be read.
    assert!(load_with("/", &accounts).is_err());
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
    for (user, password, may) in
        [("app", "first\"secret", true), ("reports", "second", true), ("app", "second", false)]
    {
        assert_eq!(accounts.check(format!("\0{user}\0{password}").as_bytes()).is_ok(), may);
    }
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_file_for_the_wurstmeister_image_has_one_listener_and_its_topics() {
    let config = of("wurstmeister.yml");
    assert_eq!(addresses(&config.listeners), "PLAINTEXT://:9092");
    assert_eq!(addresses(&config.advertised_listeners), "PLAINTEXT://192.168.99.100:9092");
    let topic = |name: &str, replication_factor, policy: Option<&str>| FirstTopic {
        name: name.to_owned(),
        partitions: 1,
        replication_factor,
        cleanup_policy: policy.map(str::to_owned),
    };
    assert_eq!(
        config.first_topics,
        [topic("Topic1", 3, None), topic("Topic2", 1, Some("compact"))]
    );
}

#[test]
fn the_images_default_directory_gives_way_to_every_source() {
    let directory = |file, variable, overrides: &[&str]| {
        let config = load(file, &["SORDINI_DEFAULT_LOG_DIRS=/volume", variable], overrides);
        config.expect("a configuration").metadata_log_dir
    };
    for found in [directory("", "", &[]), directory("num.partitions=2", "", &[])] {
        assert_eq!(found.as_os_str(), "/volume");
    }
    for found in [
        directory("log.dirs /own", "", &[]),
        directory("", "KAFKA_LOG_DIR=/own", &[]),
        directory("", "", &["log.dirs=/own"]),
    ] {
        assert_eq!(found.as_os_str(), "/own");
    }
}

#[test]
fn the_images_default_cluster_id_gives_way() {
    let image = "CLUSTER_ID=5L6g3nShT-eMCtK--X86sw";
    let bitnami = "KAFKA_KRAFT_CLUSTER_ID=b";
    for (variables, id, is_of_image) in [
        (&[image][..], "5L6g3nShT-eMCtK--X86sw", true),
        (&[image, bitnami], "b", true),
        (&["CLUSTER_ID=a", bitnami], "a", false),
    ] {
        let config = load("", variables, &[]).expect("a configuration");
        assert_eq!(
            (config.cluster_id.as_deref(), config.has_cluster_id_of_image),
            (Some(id), is_of_image)
        );
    }
}

#[test]
fn a_variable_that_names_another_cluster_than_the_volume_is_warned_of() {
    let warning = |variable, actual| {
        let config = load("", &["CLUSTER_ID=5L6g3nShT-eMCtK--X86sw", variable], &[]);
        config.expect("a configuration").warning_of_cluster_id(actual)
    };
    let warned = warning("KAFKA_CLUSTER_ID=b", "a").expect("a warning");
    assert!(warned.ends_with("Set the variable to a"), "{warned}");
    assert_eq!(warning("KAFKA_CLUSTER_ID=b", "b"), None);
    assert_eq!(warning("KAFKA_CLUSTER_ID=", "a"), None);
}

#[test]
fn a_volume_with_data_that_a_file_leaves_out_is_warned_of() {
    let volume = tempfile::tempdir().expect("a directory");
    let path = volume.path().display();
    let warnings = |file: &str| {
        let config = load(file, &[&format!("SORDINI_DEFAULT_LOG_DIRS={path}")], &[]);
        config.expect("a configuration").warnings().concat()
    };
    assert_eq!(warnings("log.dirs=/own"), "", "the volume is empty");
    std::fs::write(volume.path().join("meta.properties"), "").expect("a file");
    for file in ["log.dirs=/own", "log.dir=/own"] {
        let warned = warnings(file);
        assert!(warned.starts_with(&format!("{path} has the data")), "{warned}");
        assert!(warned.contains("server.properties"), "{warned}");
    }
    assert_eq!(warnings(""), "");
    assert_eq!(warnings(&format!("log.dirs=/own,{path}/.")), "");
}

#[test]
fn localhost_is_advertised_only_by_a_single_node_without_listeners() {
    let joins = "process.roles=broker\ncontroller.quorum.voters=2@a:1";
    for (file, is_localhost) in [
        ("log.dirs=/data", true),
        ("listeners=PLAINTEXT://:9092", false),
        ("advertised.listeners=PLAINTEXT://a:9092", false),
        (joins, false),
    ] {
        let config = load(file, &[], &["sordini.advertise.localhost=true"]).expect(file);
        assert_eq!(config.advertises_localhost, is_localhost, "{file}");
        assert!(!is_localhost || config.advertised_listeners[0].host == "localhost");
    }
}

#[test]
fn a_file_takes_precedence_over_values_derived_from_variables() {
    let config = load("ssl.client.auth=none", &["KAFKA_TLS_TYPE=JKS"], &[]);
    let settings = config.expect("a configuration").settings;
    assert_eq!(settings.set_value("ssl.client.auth"), Some("none"));
}

fn of(file: &str) -> Config {
    let path = format!("{}/../../tests/compose/{file}", env!("CARGO_MANIFEST_DIR"));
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
