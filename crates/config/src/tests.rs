mod cluster;
mod compose;
mod manual;
mod secrets;
mod tiering;

use security::tls::ClientAuth;

use super::*;
use crate::settings::{Build, Setting};

#[test]
fn a_node_that_is_told_nothing_serves_plaintext_on_9092_from_the_working_directory() {
    let config = load("", &[], &[]).expect("a configuration");
    assert_eq!(config.node_id, 1);
    assert_eq!(config.log_dirs, [PathBuf::from("./data")]);
    assert_eq!(config.metadata_log_dir, PathBuf::from("./data"));
    assert_eq!(addresses(&config.listeners), "PLAINTEXT://127.0.0.1:9092");
    assert_eq!(addresses(&config.advertised_listeners), "PLAINTEXT://localhost:9092");
    assert_eq!(config.metrics_listener, "127.0.0.1:9404".parse().ok());
    assert_eq!(config.warnings(), [""; 0]);
}

#[test]
fn a_node_listens_on_all_interfaces_only_if_other_machines_are_expected() {
    let joins = "process.roles=broker\ncontroller.listener.names=C\ncontroller.quorum.voters=2@a:1";
    for (file, variable, listener, metrics) in [
        ("num.partitions=3", "KAFKA_BROKER_RACK=a", "127.0.0.1:9092", "127.0.0.1:9404"),
        ("listeners=PLAINTEXT://localhost:1", "A=", "localhost:1", "127.0.0.1:9404"),
        ("listeners=PLAINTEXT://:9092", "A=", ":9092", "0.0.0.0:9404"),
        ("advertised.listeners=PLAINTEXT://kafka:9092", "A=", ":9092", "0.0.0.0:9404"),
        ("zookeeper.connect=zookeeper:2181", "A=", ":9092", "0.0.0.0:9404"),
        (joins, "A=", ":9092", "0.0.0.0:9404"),
        ("", "SORDINI_IMAGE=1", ":9092", "0.0.0.0:9404"),
    ] {
        let config = load(file, &[variable], &[]).expect("a configuration");
        assert_eq!(addresses(&config.listeners), format!("PLAINTEXT://{listener}"), "{file}");
        assert_eq!(config.metrics_listener, metrics.parse().ok(), "{file}");
    }
}

#[test]
fn a_host_that_no_header_could_match_is_refused() {
    for service in ["console", "registry"] {
        let load_with = |hosts| {
            let file =
                format!("sordini.{service}.listener=0.0.0.0:1\nsordini.{service}.hosts={hosts}");
            load(&file, &[], &[])
        };
        assert!(load_with("a.example.com,*").is_ok());
        for hosts in ["a.example.com:8081", "http://a", "a,*.example.com"] {
            let refusal = load_with(hosts).expect_err(hosts).to_string();
            assert!(refusal.contains("without a scheme"), "{refusal}");
        }
    }
}

#[test]
fn no_other_setting_moves_the_data() {
    for (file, variable, overridden, dir) in [
        ("", "KAFKA_NODE_ID=7", "broker.rack=a", "./data"),
        ("num.partitions=3", "KAFKA_HOME=/opt/kafka", "broker.rack=a", "./data"),
        ("", "KAFKA_HEAP_OPTS=-Xmx1g", "log.dir=/a", "/a"),
    ] {
        let config = load(file, &[variable], &[overridden]).expect("a configuration");
        assert_eq!(config.log_dirs, [PathBuf::from(dir)]);
    }
}

#[test]
fn the_environment_goes_over_the_file_and_an_override_over_both() {
    let file = "num.partitions=2\nfetch.max.bytes=2048\nbroker.rack=a";
    let environment = ["KAFKA_NUM_PARTITIONS=3", "KAFKA_FETCH_MAX_BYTES=3072", "CLUSTER_ID=abc"];
    let config = load(file, &environment, &["num.partitions=4"]).expect("a configuration");
    assert_eq!(config.num_partitions, 4);
    assert_eq!(config.fetch_max_bytes, 3072);
    assert_eq!(config.broker_rack.as_deref(), Some("a"));
    assert_eq!(config.cluster_id.as_deref(), Some("abc"));
    let origins: Vec<String> = config
        .effective()
        .iter()
        .filter_map(|(name, value, origin)| Some(format!("{name}={value} {}", (*origin)?)))
        .collect();
    assert_eq!(
        origins,
        [
            "advertised.listeners=PLAINTEXT://localhost:9092 built in",
            "broker.id=1 built in",
            "broker.rack=a server.properties:3",
            "fetch.max.bytes=3072 env KAFKA_FETCH_MAX_BYTES",
            "listeners=PLAINTEXT://127.0.0.1:9092 built in",
            "log.dirs=./data built in",
            "node.id=1 built in",
            "num.partitions=4 --override",
            "process.roles=broker,controller built in",
        ]
    );
}

/// The environment of the Java Testcontainers module, which names no voters and has listeners with dashes.
#[test]
fn a_testcontainers_environment_starts_one_node() {
    let config = load(
        "",
        &[
            "CLUSTER_ID=4L6g3nShT-eMCtK--X86sw",
            "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:32801,BROKER://a1b2:9093,TC-0://kafka:19092",
            "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER",
            "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0",
            "KAFKA_INTER_BROKER_LISTENER_NAME=BROKER",
            "KAFKA_LISTENERS=PLAINTEXT://:9092,BROKER://:9093,CONTROLLER://:9094,TC-0://:19092",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TC-0:PLAINTEXT",
            "KAFKA_LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807",
            "KAFKA_NODE_ID=1",
            "KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1",
            "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1",
            "KAFKA_PROCESS_ROLES=broker,controller",
        ],
        &[],
    )
    .expect("a configuration");
    assert_eq!(addresses(&config.listeners), "PLAINTEXT://:9092 BROKER://:9093 TC-0://:19092");
    assert_eq!(addresses(&config.controller_listeners), "CONTROLLER://:9094");
    let advertised = &config.advertised_controller_listeners[0];
    assert!(!advertised.host.is_empty() && advertised.port == 9094, "{advertised:?}");
    assert_eq!(
        addresses(&config.advertised_listeners),
        "PLAINTEXT://localhost:32801 BROKER://a1b2:9093 TC-0://kafka:19092"
    );
    assert_eq!(config.inter_broker_listener_name, "BROKER");
}

#[test]
fn listeners_follow_the_advertised_listeners_of_the_environment() {
    let config = load("", &["KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://broker:19092"], &[]);
    assert_eq!(addresses(&config.expect("a configuration").listeners), "PLAINTEXT://0.0.0.0:19092");
}

#[test]
fn older_names_and_units_are_understood() {
    let config =
        load("broker.id=3\nlog.dir=/a\nlog.retention.minutes=2\nlog.roll.hours=1", &[], &[]);
    let config = config.expect("a configuration");
    assert_eq!(config.node_id, 3);
    assert_eq!(config.log_dirs, [PathBuf::from("/a")]);
    let topic = config.topic_settings(&BTreeMap::new());
    assert_eq!(topic.log.retention_ms, 120_000);
    assert_eq!(topic.log.segment_ms, 3_600_000);
}

/// Apache Kafka does the same. A topic's own key allows only -1, and a value that it refuses must not count as 0.
#[test]
fn any_negative_retention_of_the_broker_is_no_limit() {
    for line in ["log.retention.ms=-2", "log.retention.hours=-5"] {
        let config = load(line, &[], &[]).expect("a configuration");
        assert_eq!(config.topic_settings(&BTreeMap::new()).log.retention_ms, -1);
    }
}

#[test]
fn each_listener_has_the_tls_that_was_set_for_it() {
    let config = Config::single_node(&[
        ("listeners", "A://:1,B://:2,C://:3"),
        ("listener.security.protocol.map", "A:SSL,B:SSL,C:PLAINTEXT"),
        ("ssl.client.auth", "required"),
        ("listener.name.b.ssl.client.auth", "requested"),
    ]);
    let config = config.expect("it is right");
    let modes: Vec<_> = config.tls.iter().map(|(name, tls)| (&**name, tls.client_auth)).collect();
    assert_eq!(modes, [("A", ClientAuth::Required), ("B", ClientAuth::Requested)]);
}

#[test]
fn javas_revocation_options_cause_a_warning_until_each_listener_has_lists() {
    let warnings = |variable: &str, options: &str, more: &str| {
        let file = format!(
            "listeners=A://:1,B://:2\nlistener.security.protocol.map=A:SSL,B:SSL\ninter.broker.listener.name=A\n\
             ssl.client.auth=required\n{more}"
        );
        let config =
            load(&file, &[&format!("{variable}={options}")], &[]).expect("a configuration");
        let mut warnings = config.warnings;
        warnings.retain(|it| it.contains("sordini.ssl.crl"));
        warnings
    };
    for (variable, name) in [
        ("KAFKA_OPTS", "com.sun.net.ssl.checkRevocation"),
        ("KAFKA_JMX_OPTS", "com.sun.security.enableCRLDP"),
        ("JAVA_TOOL_OPTIONS", "ocsp.enable"),
    ] {
        let on = format!("-Xmx1g -D{name}=TRUE");
        let off = format!("-D{name}=false");
        let warned = warnings(variable, &on, "").concat();
        assert!(warned.contains(&format!("{name} in {variable}")), "{warned}");
        assert_eq!(warnings(variable, &off, ""), [""; 0]);
        let of_a = "listener.name.a.sordini.ssl.crl.location=/a.crl";
        assert_eq!(warnings(variable, &on, of_a).len(), 1);
        let of_both = format!("{of_a}\nlistener.name.b.sordini.ssl.crl.location=/a.crl,/b.crl");
        assert_eq!(warnings(variable, &on, &of_both), [""; 0]);
    }
}

#[test]
fn a_tls_error_names_the_key_that_was_set() {
    refused(
        "listeners=SSL://:1\nlistener.name.ssl.ssl.enabled.protocols=TLSv1",
        &[],
        &[],
        "Invalid value TLSv1 for configuration ssl.enabled.protocols: TLSv1 is not safe any more: TLSv1.2 or TLSv1.3 must be \
         among them (set by server.properties:2)",
    );
    refused(
        "listeners=A://:1\nlistener.security.protocol.map=A:PLAINTEXT\ninter.broker.listener.name=A\n\
         security.inter.broker.protocol=PLAINTEXT",
        &[],
        &[],
        "requirement failed: Only one of inter.broker.listener.name and security.inter.broker.protocol should be set. (set by \
         server.properties:4)",
    );
}

#[test]
fn everything_that_is_wrong_is_said_at_once() {
    refused(
        "log.retention.ms=x\nauthorizer.class.name=org.example.Authorizer",
        &["KAFKA_NUM_PARTITIONS=0"],
        &["process.roles=broker"],
        "Invalid value x for configuration log.retention.ms: Not a number of type LONG (set by server.properties:1; \
         allowed: a whole number of -9223372036854775808 to 9223372036854775807)
         Invalid value 0 for configuration num.partitions: Value must be at least 1 (set by env \
         KAFKA_NUM_PARTITIONS; allowed: a whole number of 1 to 2147483647)
         Invalid value org.example.Authorizer for configuration authorizer.class.name: Java classes cannot be loaded, so who \
         may do what would be unknown. The rules of org.apache.kafka.metadata.authorizer.StandardAuthorizer are built in (set \
         by server.properties:2)
         Invalid value broker for configuration process.roles: a node that is only a broker needs the \
         controllers of its cluster in controller.quorum.voters or controller.quorum.bootstrap.servers, and must not be one of \
         them (set by --override)",
    );
    refused(
        "principal.builder.class=org.example.Builder\nclient.quota.callback.class=org.example.Quotas\n\
         create.topic.policy.class.name=org.example.Policy\nalter.config.policy.class.name=org.example.Policy",
        &[],
        &[],
        "Invalid value org.example.Policy for configuration alter.config.policy.class.name: Java classes cannot be \
         loaded, so everything that it forbids would be allowed. To limit topics, remove the key and set sordini.max.partitions or \
         sordini.min.replication.factor (set by server.properties:4)
         Invalid value org.example.Quotas for configuration client.quota.callback.class: Java classes cannot be loaded, \
         so clients would have no limits (set by server.properties:2)
         Invalid value org.example.Policy for configuration create.topic.policy.class.name: Java classes cannot be \
         loaded, so everything that it forbids would be allowed. To limit topics, remove the key and set sordini.max.partitions or \
         sordini.min.replication.factor (set by server.properties:3)
         Invalid value org.example.Builder for configuration principal.builder.class: Java classes cannot be loaded, so \
         users would have other names (set by server.properties:1)",
    );
    refused(
        "listeners=A://:1",
        &[],
        &[],
        "Invalid value A://:1 for configuration listeners: No security protocol defined for listener A (set by \
         server.properties:1)",
    );
    refused(
        "node.id=3\ncontroller.quorum.voters=1@a:1,2@b:1",
        &[],
        &[],
        "Invalid value 1@a:1,2@b:1 for configuration controller.quorum.voters: node 3 has the role of a controller, and is not \
         among the voters (set by server.properties:2)",
    );
}

#[test]
fn a_secret_is_not_shown_where_it_is_wrong_or_listed() {
    let config = load("ssl.keystore.password=hunter2", &[], &[]).expect("a configuration");
    assert!(!format!("{:?}", config.effective()).contains("hunter2"));
    let entry =
        config.describe_broker().into_iter().find(|entry| entry.name == "ssl.keystore.password");
    let entry = entry.expect("a described key");
    assert!(entry.is_sensitive && entry.value.is_none());
    assert!(entry.synonyms.iter().all(|synonym| synonym.value.is_none()));
}

#[test]
fn keys_outside_of_kafkas_documented_table_are_listed_without_their_secrets() {
    let file = "super.users=User:a\nlog.initial.task.delay.ms=5\nlistener.name.a.max.connections=7\n\
                listener.name.a.plain.sasl.jaas.config=hunter2\nlistener.name.a.pasword=hunter2\nunknown=hunter2";
    let config = load(file, &[], &[]).expect("a configuration");
    let set = config.effective().into_iter();
    let set = set.filter(|(.., origin)| matches!(origin, Some(Origin::File { .. })));
    let set: Vec<String> = set.map(|(name, value, _)| format!("{name}={value}")).collect();
    assert_eq!(
        set,
        [
            "log.initial.task.delay.ms=5",
            "listener.name.a.max.connections=7",
            "listener.name.a.plain.sasl.jaas.config=[hidden]",
            "super.users=User:a",
        ]
    );
}

#[test]
fn kafkas_defaults_are_accepted_when_set_explicitly() {
    let builder = "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder";
    let file = format!(
        "principal.builder.class={builder}\ncreate.topic.policy.class.name=\n\
         remote.log.storage.system.enable=false"
    );
    assert!(load(&file, &[], &[]).is_ok());
}

#[test]
fn unknown_and_idle_keys_are_warned_of() {
    let config = load(
        "num.io.threads=4\nzookeeper.sync.time.ms=1\nnum.partitions=1\n\
         group.consumer.session.timeout.ms=46000\ngroup.consumer.min.session.timeout.ms=1000",
        &[],
        &[],
    );
    assert_eq!(
        config.expect("a configuration").warnings(),
        [
            "ZooKeeper holds no metadata, and these have no effect: zookeeper.sync.time.ms",
            "configuration keys that have no effect here: num.io.threads",
        ]
    );
}

#[test]
fn quotes_around_a_value_are_warned_of() {
    let config = load("log.dirs=\"/var/lib/a\"\nbroker.rack=a \"b\"", &[], &[]);
    assert_eq!(
        config.expect("a configuration").warnings(),
        ["the quotes around the value of log.dirs (server.properties:1) are taken as part of it"]
    );
}

#[test]
fn dynamic_values_go_over_static_ones_and_a_brokers_own_over_the_clusters() {
    let config =
        load("message.max.bytes=1000\nlog.retention.ms=5000", &[], &[]).expect("a configuration");
    let cluster = map(&[("message.max.bytes", "2000"), ("log.retention.ms", "6000")]);
    let broker = map(&[("message.max.bytes", "3000")]);
    let config = config.with_dynamic(&cluster, &broker).expect("a configuration");
    let topic = config.topic_settings(&BTreeMap::new());
    assert_eq!((topic.max_message_bytes, topic.log.retention_ms), (3000, 6000));

    let own = config.topic_settings(&map(&[
        ("max.message.bytes", "4000"),
        ("cleanup.policy", "compact,delete"),
    ]));
    assert_eq!(own.max_message_bytes, 4000);
    assert!(own.log.compact && own.log.delete);
    assert!(!config.topic_settings(&map(&[("cleanup.policy", "")])).log.delete);

    let back = config.with_dynamic(&BTreeMap::new(), &BTreeMap::new()).expect("a configuration");
    assert_eq!(back.topic_settings(&BTreeMap::new()).max_message_bytes, 1000);
}

#[test]
fn dynamic_keys_that_do_nothing_are_known() {
    let limit = "remote.log.manager.copy.max.bytes.per.second";
    let config = load("num.io.threads=4", &[], &[]).expect("a configuration");
    assert_eq!(config.idle_dynamic, [""; 0]);
    let cluster = map(&[("num.io.threads", "4"), ("log.retention.ms", "6000")]);
    let broker = map(&[(limit, "1"), ("num.io.threads", "5"), ("no.such.key", "1")]);
    let config = config.with_dynamic(&cluster, &broker);
    let config = config.expect("a configuration");
    assert_eq!(config.idle_dynamic, ["num.io.threads", limit]);
}

#[test]
fn a_listeners_own_key_takes_precedence_over_the_plain_key() {
    let set = [
        ("connections.max.reauth.ms", "1"),
        ("listener.name.a.connections.max.reauth.ms", "2"),
        ("listener.name.a.plain.connections.max.reauth.ms", "3"),
    ];
    let set = set.map(|(key, value)| (key.to_owned(), Setting::new(value, Origin::Override)));
    let settings = Settings::new(set.into());
    let mut read = Reader::new(&settings);
    let reauth = |read: &mut Reader<'_>| read.long("connections.max.reauth.ms");
    assert_eq!(reauth(&mut read), 1);
    assert_eq!(read.of_listener("B", reauth), 1);
    assert_eq!(read.of_listener("A", reauth), 2);
    assert_eq!(read.of_mechanism("A", "GSSAPI", reauth), 2);
    assert_eq!(read.of_mechanism("A", "PLAIN", reauth), 3);
    let (used, problems) = read.finish();
    assert!(problems.is_empty());
    assert!(used.contains("listener.name.a.connections.max.reauth.ms"));
}

#[test]
fn a_value_for_one_listener_is_checked_like_any_other() {
    refused(
        "listener.name.a.connections.max.reauth.ms=soon",
        &[],
        &[],
        "Invalid value soon for configuration connections.max.reauth.ms: Not a number of type LONG (set by \
         server.properties:1; allowed: a whole number of -9223372036854775808 to 9223372036854775807)",
    );
}

#[test]
fn the_defaults_of_topics_are_those_of_the_log() {
    let config = load("", &[], &[]).expect("a configuration");
    assert_eq!(
        config.topic_settings(&BTreeMap::new()).log,
        storage::config::LogSettings::default()
    );
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

fn addresses(listeners: &[Listener]) -> String {
    let addresses: Vec<String> = listeners.iter().map(Listener::to_string).collect();
    addresses.join(" ")
}

#[track_caller]
fn refused(file: &str, environment: &[&str], overrides: &[&str], want: &str) {
    let got = load(file, environment, overrides).expect_err("a refusal").to_string();
    let want: Vec<&str> = want.lines().map(str::trim).collect();
    assert_eq!(got.lines().collect::<Vec<_>>(), want);
}

/// A configuration of the text of a `server.properties`, `NAME=value` variables and overrides.
fn load(file: &str, environment: &[&str], overrides: &[&str]) -> Result<Config, Error> {
    let pairs = |words: &[&str]| -> Vec<(String, String)> {
        let pair = |word: &&str| {
            word.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        words.iter().filter_map(pair).collect()
    };
    let file = properties::parse(file).expect("readable properties");
    let setting = |property: properties::Property| {
        let origin = Origin::File { path: PathBuf::from("server.properties"), line: property.line };
        (property.key, Setting::new(&property.value, origin))
    };
    Config::of(
        Build::Tiered,
        file.into_iter().map(setting).collect(),
        &pairs(environment),
        &pairs(overrides),
    )
}

/// Loads a SASL listener with these further settings.
fn with_sasl(more: &[&str], environment: &[&str]) -> Result<Config, String> {
    let own = [
        "listeners=SASL_PLAINTEXT://:9092",
        "inter.broker.listener.name=SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
    ];
    load(&[&own, more].concat().join("\n"), environment, &[]).map_err(|err| err.to_string())
}

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";

#[test]
fn unreadable_jaas_text_is_refused_with_its_key_and_without_the_password() {
    let key = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
    let refused = |more: &[&str]| with_sasl(more, &[]).expect_err("it is wrong");
    let error = refused(&[&format!("{key}={PLAIN} user_a=\"geheim\"")]);
    assert!(
        error.contains(key) && error.contains("semicolon") && error.contains("server.properties:4"),
        "{error}"
    );
    assert!(!error.contains("geheim"), "{error}");
    // One that is set for all listeners counts for none.
    let error = refused(&[&format!("sasl.jaas.config={PLAIN} user_a=\"geheim\";")]);
    assert!(error.contains(&format!("{key} must say who may log in")), "{error}");
    let error = refused(&["sasl.enabled.mechanisms=GSSAPI"]);
    let why = if security::sasl::gssapi::IS_PRESENT {
        "gssapi.sasl.jaas.config must say who may log in by GSSAPI"
    } else {
        "built without it. The container image has it"
    };
    assert!(error.contains(why), "{error}");
    let good = with_sasl(&[&format!("{key}={PLAIN} user_a=\"geheim\";")], &[]);
    let good = good.expect("a configuration");
    assert_eq!(good.warnings(), [""; 0]);
    assert!(!format!("{good:?}").contains("geheim"), "{good:?}");
}

#[test]
fn a_jaas_file_may_list_the_users() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("jaas.conf");
    let options = format!("KAFKA_OPTS=-Xmx1g -Djava.security.auth.login.config={}", path.display());
    let missing = with_sasl(&[], &[&options]).expect_err("there is no file");
    assert!(missing.contains("jaas.conf cannot be used"), "{missing}");
    std::fs::write(&path, format!("KafkaServer {{\n {PLAIN} user_a=\"b\";\n}};\n"))
        .expect("written");
    let config = with_sasl(&[], &[&options]).expect("a configuration");
    assert_eq!(config.sasl["SASL_PLAINTEXT"].mechanisms.len(), 1);
}
