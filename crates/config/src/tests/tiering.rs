//! Tiered storage. The messages about topics are those of Apache Kafka 4.4.0.

use std::{collections::BTreeMap, time::Duration};

use storage::config::Tiering;

use super::load;
use crate::{Config, ConfigRefusal, RemoteQuota, settings::Build};

const ON: &str = "remote.log.storage.system.enable=true\nrsm.config.storage.root=/tier\n";
const CONTROLLER: &str = "process.roles=controller\ncontroller.quorum.voters=1@a:1\nlisteners=C://a:1\n\
    controller.listener.names=C\nlistener.security.protocol.map=C:PLAINTEXT\nremote.log.storage.system.enable=true\n";

#[test]
fn a_directory_is_enough_and_the_rest_has_kafkas_defaults() {
    assert_eq!(load("", &[], &[]).expect("a configuration").tiering, None);
    let config = tiered("");
    assert_eq!(config.warnings(), [""; 0]);
    let tiering = config.tiering.expect("tiering");
    let no_limit =
        RemoteQuota { bytes_per_second: None, window: Duration::from_secs(1), window_count: 11 };
    assert_eq!((tiering.copy_quota, tiering.fetch_quota), (no_limit, no_limit));
    assert_eq!(tiering.task_interval, Duration::from_secs(30));
    assert_eq!((tiering.copier_threads, tiering.follower_threads), (10, 2));
    assert_eq!(
        (
            tiering.metadata_partitions,
            tiering.metadata_replication_factor,
            tiering.metadata_min_isr
        ),
        (50, None, None)
    );
    assert_eq!(tiering.metadata_timeout, Duration::from_secs(120));
}

#[test]
fn only_a_build_with_the_feature_runs_a_tiered_broker() {
    let settings =
        [("remote.log.storage.system.enable", "true"), ("rsm.config.storage.root", "/tier")];
    let overrides = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let of = |build| Config::of(build, Vec::new(), &[], &overrides);
    assert!(of(Build::Tiered).expect("a configuration").tiering.is_some());
    let error = of(Build::Plain).expect_err("a refusal").to_string();
    assert!(
        error.contains("built without tiered storage") && error.contains("FEATURES=tiered"),
        "{error}"
    );
    assert_eq!(Config::single_node(&settings).is_ok(), tiered::IS_BUILT);
}

#[test]
fn a_controller_validates_tiered_topics_without_a_bucket_or_the_feature() {
    let overrides: Vec<_> = values(CONTROLLER).into_iter().collect();
    let config = Config::of(Build::Plain, Vec::new(), &[], &overrides).expect("a configuration");
    assert_eq!(config.tiering, None);
    let topic = values("remote.storage.enable=true");
    assert_eq!(config.check_topic(&topic), Ok(()));
    assert_eq!(config.topic_settings(&topic).log.tiering, None);
}

#[test]
fn the_file_of_a_broker_with_aivens_plug_in_is_accepted() {
    let file = "remote.log.storage.system.enable=true
        remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
        remote.log.storage.manager.class.path=/plugins/*
        remote.log.metadata.manager.class.name=org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager
        remote.log.metadata.manager.listener.name=PLAINTEXT
        remote.log.index.file.cache.total.size.bytes=5
        remote.log.manager.thread.pool.size=4
        rlmm.config.remote.log.metadata.topic.replication.factor=2
        rlmm.config.remote.log.metadata.topic.retention.ms=86400000
        rsm.config.chunk.size=4194304
        rsm.config.fetch.chunk.cache.path=/cache
        rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage
        rsm.config.storage.s3.bucket.name=tiered";
    let config = load(file, &[], &[]).expect("a configuration");
    assert_eq!(
        config.warnings(),
        [
            "configuration keys that have no effect here: remote.log.index.file.cache.total.size.bytes, \
          remote.log.metadata.manager.listener.name, remote.log.storage.manager.class.path, \
          rlmm.config.remote.log.metadata.topic.retention.ms, rsm.config.fetch.chunk.cache.path"
        ]
    );
    let tiering = config.tiering.expect("tiering");
    assert_eq!((tiering.metadata_replication_factor, tiering.follower_threads), (Some(2), 4));
    let endless = tiered("rlmm.config.remote.log.metadata.topic.retention.ms=-1");
    assert_eq!(endless.warnings(), [""; 0]);
}

#[test]
fn the_prefixes_of_the_plug_ins_keys_can_be_changed() {
    let config = tiered(
        "remote.log.storage.manager.impl.prefix=a.\nremote.log.metadata.manager.impl.prefix=b.
         a.storage.root=/other\na.fetch.chunk.cache.size=33554432\nb.remote.log.metadata.topic.num.partitions=5",
    );
    assert_eq!(
        config.warnings(),
        ["unknown configuration key rsm.config.storage.root (server.properties:2), ignored"]
    );
    let tiering = config.tiering.expect("tiering");
    assert_eq!((tiering.bucket.cache_bytes(), tiering.metadata_partitions), (32 << 20, 5));
}

#[test]
fn a_refusal_names_the_key_and_its_line() {
    for (line, want) in [
        (
            "remote.log.metadata.manager.class.name=a.B",
            "a.B for configuration remote.log.metadata.manager.class.name: Java classes",
        ),
        (
            "remote.log.storage.manager.class.name=a.B",
            "a.B for configuration remote.log.storage.manager.class.name: a.B is not built in",
        ),
        (
            "rsm.config.encryption.enabled=true",
            "Invalid configuration rsm.config.encryption.enabled: the plug-in's encryption",
        ),
        (
            "rlmm.config.remote.log.metadata.topic.min.isr=0",
            "rlmm.config.remote.log.metadata.topic.min.isr: Value must be at least 1",
        ),
        (
            "log.local.retention.ms=-1",
            "log.local.retention.ms: Value must not be -1 as log.retention.ms value is set as 604800000.",
        ),
    ] {
        let error = load(&format!("{ON}{line}"), &[], &[]).expect_err(line).to_string();
        assert!(error.contains(want) && error.contains("set by server.properties:3"), "{error}");
    }
    assert!(load("log.local.retention.ms=-1", &[], &[]).is_ok(), "tiering is off");
}

#[test]
fn secrets_come_from_variables_and_providers_and_are_never_shown() {
    let file = "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider
        rsm.config.storage.aws.secret.access.key=${env:SECRET}\nrsm.config.storage.aws.secret.key=hunter2-typo";
    let environment = [
        "SECRET=hunter2",
        "KAFKA_REMOTE_LOG_STORAGE_SYSTEM_ENABLE=true",
        "KAFKA_RSM_CONFIG_STORAGE_S3_BUCKET_NAME=my-bucket",
        "KAFKA_RSM_CONFIG_STORAGE_AWS_ACCESS_KEY_ID=hunter2-id",
    ];
    let config = load(file, &environment, &[]).expect("a configuration");
    let keys = values(
        "storage.s3.bucket.name=my-bucket storage.aws.access.key.id=hunter2-id storage.aws.secret.access.key=hunter2",
    );
    let bucket = config.tiering.as_ref().map(|it| it.bucket.clone());
    assert_eq!(bucket, tiered::bucket::BucketSettings::parse(None, &keys).ok());
    let effective = format!("{:?}", config.effective());
    assert!(effective.contains("my-bucket"), "{effective}");
    let shown = format!("{config:?} {effective} {:?}", config.describe_broker());
    assert!(!shown.contains("hunter2"), "{shown}");

    let swallowed = "broker.rack=a\\\nrsm.config.storage.aws.secret.access.key=hunter2";
    let error = load(swallowed, &[], &[]).expect_err("a refusal").to_string();
    assert!(error.contains("a backslash is too many") && !error.contains("hunter2"), "{error}");
}

#[test]
fn quotas_follow_dynamic_values_and_the_bucket_does_not() {
    let config = tiered("");
    let dynamic =
        values("remote.log.manager.copy.max.bytes.per.second=5 rsm.config.storage.root=/other");
    let (changed, ignored) = config.following(&dynamic, &BTreeMap::new());
    assert_eq!(ignored, []);
    assert_eq!(changed.idle_dynamic, ["rsm.config.storage.root"]);
    let [before, after] = [config, changed].map(|it| it.tiering.expect("tiering"));
    assert_eq!(
        (after.copy_quota.bytes_per_second, after.fetch_quota.bytes_per_second),
        (Some(5), None)
    );
    assert_eq!(after.bucket, before.bucket);
}

#[test]
fn values_that_stand_for_other_settings_are_resolved() {
    let config = tiered("log.retention.hours=1\nlog.local.retention.bytes=700");
    let of = |settings: &str| config.topic_settings(&values(settings)).log.tiering;
    assert_eq!(of("local.retention.ms=5"), None);
    let inherited = Tiering {
        local_retention_ms: 3_600_000,
        local_retention_bytes: 700,
        copy_lag_ms: 0,
        copy_lag_bytes: 700,
        copy_disable: false,
    };
    assert_eq!(of("remote.storage.enable=true"), Some(inherited));
    assert_eq!(
        of(
            "remote.storage.enable=true local.retention.ms=5 remote.copy.lag.ms=-1 local.retention.bytes=-2 remote.log.copy.disable=true"
        ),
        Some(Tiering {
            local_retention_ms: 5,
            local_retention_bytes: -1,
            copy_lag_ms: 5,
            copy_lag_bytes: -1,
            copy_disable: true
        })
    );
}

#[test]
fn a_tiered_topic_is_not_compacted_when_the_brokers_default_changes() {
    let (config, _) = tiered("").following(&values("log.cleanup.policy=compact"), &BTreeMap::new());
    let log = config.topic_settings(&values("remote.storage.enable=true")).log;
    assert!(log.tiering.is_some() && !log.compact && !log.delete);
}

#[test]
fn the_limits_of_a_tiered_topic_must_fit_each_other() {
    const POLICY: &str = "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.";
    let config = tiered("");
    for (settings, want) in [
        ("cleanup.policy=", ""),
        ("cleanup.policy=compact", POLICY),
        ("cleanup.policy=delete,compact", POLICY),
        ("retention.ms=5 local.retention.ms=5 remote.copy.lag.ms=5", ""),
        ("retention.ms=-1 local.retention.ms=-1 remote.copy.lag.ms=5", ""),
        (
            "local.retention.ms=-1",
            "Invalid value -1 for configuration local.retention.ms: Value must not be -1 as retention.ms value is set as 604800000.",
        ),
        (
            "retention.bytes=5 local.retention.bytes=6 local.retention.ms=-1",
            "Invalid value 6 for configuration local.retention.bytes: Value must not be more than retention.bytes property value: 5",
        ),
        (
            "retention.ms=5 remote.copy.lag.ms=6",
            "Invalid value 6 for configuration remote.copy.lag.ms: Value must not exceed local.retention.ms (effective value: 5)",
        ),
        (
            "local.retention.bytes=0 remote.copy.lag.bytes=1",
            "Invalid value 1 for configuration remote.copy.lag.bytes: Value must not exceed local.retention.bytes (effective value: 0)",
        ),
        ("remote.log.copy.disable=true retention.ms=5 local.retention.ms=5", ""),
        (
            "remote.log.copy.disable=true local.retention.ms=5",
            "When `remote.log.copy.disable` is set to true, the `local.retention.ms` and `retention.ms` must be set to the identical \
          value because there will be no more logs copied to the remote storage.",
        ),
    ] {
        let topic = values(&format!("remote.storage.enable=true {settings}"));
        assert_eq!(message(config.check_topic(&topic)), want, "{settings}");
        assert_eq!(config.check_topic(&values(settings)), Ok(()), "not tiered: {settings}");
    }
}

#[test]
fn the_brokers_defaults_must_fit_each_other_when_they_change() {
    let config =
        tiered("log.local.retention.ms=1000\nlog.remote.copy.lag.bytes=9\nlog.retention.bytes=8");
    for (settings, want) in [
        ("log.retention.ms=1000", None),
        (
            "log.retention.ms=999",
            Some(
                "Invalid value 1000 for configuration log.local.retention.ms: Value must not be more than log.retention.ms property value: 999",
            ),
        ),
        (
            "log.remote.copy.lag.ms=1001",
            Some(
                "Invalid value 1001 for configuration log.remote.copy.lag.ms: Value must not exceed log.local.retention.ms (effective value: 1000)",
            ),
        ),
        (
            "remote.log.reader.threads=21",
            Some(
                "Dynamic thread count update validation failed for remote.log.reader.threads=21, value should not be greater than double the current value 10",
            ),
        ),
    ] {
        let want = want.map_or(Ok(()), crate::error::invalid_dynamic);
        assert_eq!(
            config.check_broker_defaults(&values(settings), &BTreeMap::new()),
            want,
            "{settings}"
        );
    }
    // A stored value holds all the same.
    assert_eq!(config.following(&values("log.retention.ms=999"), &BTreeMap::new()).1, []);
}

#[test]
fn no_change_of_a_topic_loses_remote_records_by_the_way() {
    const METADATA: &str = "__remote_log_metadata";
    const KAFKAS: &str = "retention.ms=-1 cleanup.policy=delete remote.storage.enable=false";
    let config = tiered("log.retention.bytes=5");
    for (name, existing, proposed, want) in [
        (
            "t",
            "remote.storage.enable=true",
            "",
            "It is invalid to disable remote storage without deleting remote data.",
        ),
        ("t", "remote.storage.enable=true", "remote.log.delete.on.disable=true", ""),
        ("t", "", "retention.ms=5 cleanup.policy=compact", ""),
        ("__share_group_state", "", "remote.storage.enable=true", "cannot be tiered"),
        (METADATA, "", KAFKAS, ""),
        (METADATA, KAFKAS, "retention.ms=-1 flush.messages=1", ""),
        (
            METADATA,
            "retention.ms=-1 flush.messages=1",
            "retention.ms=-1",
            "must have flush.messages=1",
        ),
        (
            METADATA,
            KAFKAS,
            "retention.ms=-1 unclean.leader.election.enable=true",
            "must have unclean.leader.election.enable=false",
        ),
        (METADATA, "", "min.insync.replicas=2", "must have retention.ms=-1"),
        (METADATA, KAFKAS, "cleanup.policy=delete", "must have retention.ms=-1"),
        (METADATA, KAFKAS, "retention.ms=5", "must have retention.ms=-1"),
        (METADATA, KAFKAS, "retention.ms=-1 retention.bytes=5", "must have retention.bytes=-1"),
        (
            METADATA,
            KAFKAS,
            "retention.ms=-1 cleanup.policy=compact",
            "must have cleanup.policy=delete",
        ),
        (METADATA, KAFKAS, "retention.ms=-1 remote.storage.enable=true", "cannot be tiered"),
        (METADATA, "retention.ms=5", "retention.ms=5 min.insync.replicas=2", ""),
    ] {
        let got = message(config.check_topic_change(name, &values(proposed), &values(existing)));
        assert!(
            got.contains(want) && got.is_empty() == want.is_empty(),
            "{name}, {proposed}: {got}"
        );
    }
}

fn tiered(more: &str) -> Config {
    load(&format!("{ON}{more}"), &[], &[]).expect("a configuration")
}

fn values(settings: &str) -> BTreeMap<String, String> {
    let pairs = settings.split_whitespace().filter_map(|it| it.split_once('='));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// Empty if the change is accepted.
fn message(checked: Result<(), ConfigRefusal>) -> String {
    match checked {
        Ok(()) => String::new(),
        Err(ConfigRefusal::InvalidConfig(message)) => message,
        Err(other) => panic!("the wrong error: {other:?}"),
    }
}
