//! The rules of `sordini migrate check` for tiered storage (pure).
//!
//! A node refuses to start with another plug-in, with encryption or with Iceberg. This file has the remedies for those refusals, and the
//! obstacles that do not keep a node from starting.

use config::Config;
use tiered::metadata::TOPIC;

use super::{
    facts::{ClusterFacts, NodeFile, SettingValues},
    finding::{
        FindingKind::{Note, Obstacle},
        MigrationFinding, short_list,
    },
};

const ENABLE: &str = "remote.log.storage.system.enable";

/// The ends of the keys that decide how segments and their metadata are stored.
const FORMAT_KEYS: [&str; 6] = [
    "remote.log.storage.manager.class.name",
    "remote.log.metadata.manager.class.name",
    "storage.backend.class",
    "encryption.enabled",
    "segment.format",
    "iceberg.catalog.class",
];

pub(super) fn findings(cluster: &ClusterFacts, files: &[NodeFile]) -> Vec<MigrationFinding> {
    let topics = cluster.topics.iter();
    let tiered = topics.filter(|(_, it)| is_on(&it.overrides, "remote.storage.enable"));
    let tiered: Vec<&String> = tiered.map(|(name, _)| name).collect();
    let mut found = Vec::new();
    for file in files {
        found.extend(check_file(file, &tiered));
    }
    found.extend(check_metadata_topic(cluster, files));
    found
}

/// Returns the remedy for a refusal whose setting must stay, because the remote segments would be out of reach without it.
pub(super) fn remedy(refusal: &str) -> Option<&'static str> {
    let names = |key: &str| refusal.contains(&format!("{key}: "));
    if names(ENABLE) && refusal.contains("built without") {
        Some("Run the check and the nodes with a build that has tiered storage.")
    } else if FORMAT_KEYS.into_iter().any(names) {
        Some(
            "Keep the setting: sordini cannot read what was tiered with it. Copy the tiered topics to a new cluster, or leave them on Apache Kafka.",
        )
    } else {
        None
    }
}

fn check_file(file: &NodeFile, tiered: &[&String]) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    let is_broker = !file.values.is_empty() && file.value("process.roles") != "controller";
    if is_broker && !tiered.is_empty() && !is_on(&file.values, ENABLE) {
        found.push(Obstacle.of(
            file.id,
            format!(
                "The file lacks {ENABLE}=true, so sordini would not serve the tiered topics: {}.",
                short_list(tiered)
            ),
            "Write the broker's settings for tiered storage into the file.",
        ));
    }
    if let Some(why) = &file.missing_credentials {
        found.push(Obstacle.of(
            file.id,
            format!("sordini could not use the bucket: {why}."),
            "Give the node's variables with --env, and have its files here. docs/tiered-storage.md has the sources of credentials.",
        ));
    }
    let config = file.config.as_ref();
    if config.is_some_and(|it| it.tiering.is_some() && it.authorizer.is_some()) {
        found.push(Note.of(
            file.id,
            format!("sordini uses {TOPIC} as the broker's principal on the listener between brokers, not as the plug-in's client."),
            "Let that principal READ and WRITE the topic, unless it is a super user.",
        ));
    }
    found
}

fn check_metadata_topic(cluster: &ClusterFacts, files: &[NodeFile]) -> Option<MigrationFinding> {
    let overrides = &cluster.topics.get(TOPIC)?.overrides;
    let defaults = cluster.broker_defaults.iter();
    let defaults: SettingValues =
        defaults.filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
    let single = Config::single_node(&[]).ok();
    let mut configs = files.iter().filter_map(|file| file.config.as_ref());
    let config = configs.find(|it| it.is_broker).or(single.as_ref())?;
    let log = config.following(&defaults, &SettingValues::new()).0.topic_settings(overrides).log;
    let limits = [("retention.ms", log.retention_ms), ("retention.bytes", log.retention_bytes)];
    let finite = limits.into_iter().filter(|(_, limit)| log.delete && 0 <= *limit);
    let finite: Vec<String> = finite.map(|(key, limit)| format!("{key}={limit}")).collect();
    (!finite.is_empty()).then(|| {
        Note.of(
            None,
            format!("{TOPIC} has {}. A remote segment cannot be read once its records there are deleted.", short_list(&finite)),
            "Set retention.ms=-1 and retention.bytes=-1 for the topic with `sordini configs --alter --topic`.",
        )
    })
}

fn is_on(values: &SettingValues, key: &str) -> bool {
    values.get(key).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{
        super::{files, finding::assert_findings, settings},
        *,
    };

    const AIVEN: &str = "node.id=1\nremote.log.storage.system.enable=true
        remote.log.storage.manager.class.name=io.aiven.kafka.tieredstorage.RemoteStorageManager
        rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.s3.S3Storage
        rsm.config.storage.s3.bucket.name=b\nrsm.config.storage.s3.endpoint.url=http://127.0.0.1:1\n";
    const KEYS: [(&str, &str); 2] =
        [("AWS_ACCESS_KEY_ID", "test"), ("AWS_SECRET_ACCESS_KEY", "testtest")];

    #[test]
    fn a_cluster_with_aivens_plug_in_can_move_with_its_credentials_and_the_feature() {
        let check = |variables: &[_]| {
            settings::findings(&cluster("retention.ms=-1"), &[file(AIVEN, variables)])
        };
        if tiered::IS_BUILT {
            assert_findings(&check(&KEYS), &[]);
            assert_findings(&check(&[]), &[(Obstacle, "S3 has no credentials")]);
        } else {
            let found = check(&KEYS);
            assert_findings(&found, &[(Obstacle, "built without tiered storage")]);
            assert!(found[0].remedy.contains("with a build that has"), "{found:?}");
        }
    }

    /// Without the setting the node would start, and the remote records would be unreadable.
    #[test]
    fn segments_that_cannot_be_read_are_an_obstacle_whose_setting_must_stay() {
        for (line, fact) in [
            ("remote.log.storage.manager.class.name=com.acme.Store", "com.acme.Store"),
            ("remote.log.metadata.manager.class.name=com.acme.Index", "com.acme.Index"),
            ("rsm.config.storage.backend.class=com.acme.Tape", "com.acme.Tape"),
            ("rsm.config.encryption.enabled=true", "encryption"),
            ("rsm.config.segment.format=iceberg", "Iceberg"),
        ] {
            let found = settings::findings(
                &cluster("retention.ms=-1"),
                &[file(&format!("{AIVEN}{line}"), &KEYS)],
            );
            let is_named = |it: &MigrationFinding| {
                it.kind == Obstacle
                    && it.fact.contains(fact)
                    && it.remedy.starts_with("Keep the setting")
            };
            assert!(found.iter().any(is_named), "{found:#?}");
        }
    }

    #[test]
    fn a_broker_needs_tiered_storage_for_tiered_topics_and_a_controller_does_not() {
        let check = |text, wanted: &[_]| {
            assert_findings(&findings(&cluster("retention.ms=-1"), &[file(text, &[])]), wanted)
        };
        check("node.id=1", &[(Obstacle, "would not serve the tiered topics: t.")]);
        check("node.id=1\nprocess.roles=controller", &[]);
    }

    #[test]
    fn a_finite_retention_of_the_metadata_is_noted_wherever_it_is_set() {
        assert_findings(
            &findings(&cluster("retention.ms=5"), &[]),
            &[(Note, "has retention.ms=5.")],
        );
        let mut cluster = cluster("retention.ms=-1");
        cluster.broker_defaults.insert("log.retention.bytes".to_owned(), Some("7".to_owned()));
        assert_findings(&findings(&cluster, &[]), &[(Note, "has retention.bytes=7.")]);
    }

    /// A cluster with the tiered topic `t`, and this override of the metadata topic.
    fn cluster(of_metadata: &str) -> ClusterFacts {
        let mut cluster = ClusterFacts::default();
        for (name, line) in [("t", "remote.storage.enable=true"), (TOPIC, of_metadata)] {
            let (key, value) = line.split_once('=').unwrap();
            let topic = cluster.topics.entry(name.to_owned()).or_default();
            topic.overrides.insert(key.to_owned(), value.to_owned());
        }
        cluster
    }

    fn file(text: &str, variables: &[(&str, &str)]) -> NodeFile {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("server.properties");
        fs::write(&path, format!("log.dirs={}\n{text}", dir.path().display())).unwrap();
        let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        files::read(&path, &variables.collect::<Vec<_>>(), "id")
    }
}
