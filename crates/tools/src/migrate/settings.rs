//! The rules of `sordini migrate check` for the settings of files, brokers and topics (pure).
//!
//! The refusals are those of [`Config`], so the check and the start agree. This file adds the settings that a node would ignore.

use std::collections::BTreeMap;

use cluster::ResourceKind;
use config::Config;
use security::{principal::Principal, sasl::SaslMechanism, tls::ClientAuth};

use super::{
    facts::{ClusterFacts, DynamicSettings, NodeFacts, NodeFile, SettingValues},
    finding::{
        FindingKind::{self, Note, Obstacle},
        MigrationFinding, short_list,
    },
    releases, tiering,
};
use crate::words;

const IGNORED: &str = "Remove the setting, if the cluster can do without the class.";
const NO_METRICS: &str = "Scrape /metrics instead. `sordini balance` takes the place of Cruise Control, which needs its reporter.";

/// The keys that name Java classes, and that do not keep a node from starting. They may have the prefix of a listener.
const PLUG_INS: [(&str, FindingKind, &str); 14] = [
    ("group.consumer.assignors", Obstacle, "Name only uniform and range."),
    ("group.share.assignors", Obstacle, IGNORED),
    ("group.share.dlq.manager.class.name", Obstacle, IGNORED),
    ("group.share.persister.class.name", Obstacle, IGNORED),
    ("group.streams.assignors", Obstacle, IGNORED),
    ("group.streams.topology.description.plugin.class", Note, "Topologies are not described."),
    ("kafka.metrics.reporters", Note, NO_METRICS),
    ("metric.reporters", Note, NO_METRICS),
    (
        "replica.selector.class",
        Obstacle,
        "Remove the setting, or name Apache Kafka's RackAwareReplicaSelector.",
    ),
    ("sasl.client.callback.handler.class", Obstacle, IGNORED),
    ("sasl.login.callback.handler.class", Obstacle, IGNORED),
    ("sasl.login.class", Obstacle, IGNORED),
    ("security.providers", Obstacle, IGNORED),
    ("ssl.engine.factory.class", Obstacle, IGNORED),
];

/// The defaults that Apache Kafka 4.0 changed (KIP-1030): the key, its default in 3.9, and the effect of the new one.
const CHANGED_DEFAULTS: [(&str, &str, &str); 2] = [
    (
        "log.message.timestamp.after.max.ms",
        "9223372036854775807",
        "records with a timestamp more than an hour ahead are refused",
    ),
    ("num.recovery.threads.per.data.dir", "1", "two threads open the logs of a directory"),
];

pub(super) fn findings(cluster: &ClusterFacts, files: &[NodeFile]) -> Vec<MigrationFinding> {
    let mut found: Vec<MigrationFinding> = files.iter().flat_map(check_file).collect();
    for (id, node) in cluster.nodes.iter().filter(|(_, node)| node.is_broker) {
        found.extend(check_broker(cluster, *id, node, files));
    }
    found.extend(check_super_users(files));
    found.extend(tiering::findings(cluster, files));
    found.extend(check_topics(cluster));
    found
}

fn check_file(file: &NodeFile) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    for refusal in &file.refusals {
        let remedy = if file.values.is_empty() {
            "Name a readable server.properties."
        } else if let Some(remedy) = tiering::remedy(refusal) {
            remedy
        } else if refusal.contains("jaas.config") || refusal.contains("${") {
            "Correct the setting. If it needs a variable such as KAFKA_OPTS, give that with --env. If it needs a file, have that here."
        } else {
            "sordini does not start with this setting. Change or remove it."
        };
        found.push(Obstacle.of(file.id, format!("{refusal}."), remedy));
    }
    found.extend(check_plug_ins(file.id, &file.values, "the file", &file.refusals));
    let is_of_strimzi = |(key, value): (&String, &String)| {
        key.starts_with("config.providers.strimzi") || value.trim().starts_with("io.strimzi.")
    };
    if file.values.iter().any(is_of_strimzi) {
        found.push(Obstacle.of(
            file.id,
            "Strimzi manages the node. It runs its own scripts and a Java agent in the image, so it cannot run sordini.",
            "Take the cluster out of the operator's control first.",
        ));
    }
    let warnings = file.config.iter().flat_map(Config::warnings);
    found.extend(warnings.map(|it| Note.of(file.id, format!("sordini will warn: {it}."), "")));
    found
}

/// Reports the Java classes that sordini would ignore. The keys in `refusals` are skipped, because they are reported already.
fn check_plug_ins(
    id: Option<i32>,
    values: &SettingValues,
    place: &str,
    refusals: &[String],
) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    for (key, value) in values {
        let is_meant = |name: &str| {
            key == name || key.starts_with("listener.name.") && key.ends_with(&format!(".{name}"))
        };
        let Some((name, kind, remedy)) = PLUG_INS.iter().find(|(name, ..)| is_meant(name)) else {
            continue;
        };
        // Apache Kafka's own classes are built in. Its consumer assignors are known only by their short names.
        let is_built_in = |class: &str| {
            class.starts_with("org.apache.kafka.") && *name != "group.consumer.assignors"
        };
        let classes = words(value).filter(|it| it.contains('.') && !is_built_in(it));
        let classes: Vec<&str> = classes.collect();
        if !classes.is_empty() && !refusals.iter().any(|it| it.contains(name)) {
            let classes = short_list(&classes);
            let fact = format!(
                "{key} in {place} names {classes}. sordini loads no Java class, and would ignore it."
            );
            found.push(kind.of(id, fact, *remedy));
        }
    }
    found
}

fn check_broker(
    cluster: &ClusterFacts,
    id: i32,
    node: &NodeFacts,
    files: &[NodeFile],
) -> Vec<MigrationFinding> {
    let file = files.iter().find(|file| file.id == Some(id));
    let (all, mut hidden) = revealed(&cluster.broker_defaults, "", files);
    let (own, hidden_own) = revealed(&node.dynamic, &id.to_string(), files);
    hidden.extend(hidden_own);

    let mut found = Vec::new();
    // The defaults of a single node stand in for a missing or refused file, because the validity of most values does not depend on it.
    let config = file.and_then(|it| it.config.as_ref());
    let single = Config::single_node(&[]).ok();
    let ignored = config.or(single.as_ref()).map(|it| it.following(&all, &own).1);
    let is_fully_known = config.is_some() && hidden.is_empty();
    for it in ignored.unwrap_or_default() {
        if is_fully_known || !it.is_judged_by_broker() {
            let fact = format!("sordini would ignore the dynamic setting {it}.");
            found.push(Obstacle.of(
                Some(id),
                fact,
                "Change or delete it with `sordini configs --alter`.",
            ));
        }
    }
    found.extend(check_plug_ins(None, &all, "the dynamic settings of all brokers", &[]));
    found.extend(check_plug_ins(Some(id), &own, "the dynamic settings", &[]));
    if !hidden.is_empty() {
        found.push(Note.of(
            Some(id),
            format!("Not looked at, because the broker hides their dynamic values: {}.", short_list(&hidden)),
            "Run the same check on a controller's machine, where it reads them from the metadata log.",
        ));
    }

    let is_set = |key: &str| {
        let layers = [Some(&all), Some(&own), file.map(|it| &it.values)];
        layers.into_iter().flatten().any(|it| it.contains_key(key))
    };
    let unset = CHANGED_DEFAULTS.iter().filter(|(key, ..)| !is_set(key));
    let changed: Vec<_> = unset.filter(|_| node.release() == Some(releases::OLDEST)).collect();
    if !changed.is_empty() {
        let effects: Vec<&str> = changed.iter().map(|it| it.2).collect();
        let lines: Vec<String> = changed.iter().map(|it| format!("{}={}", it.0, it.1)).collect();
        found.push(Note.of(
            Some(id),
            format!("sordini has the defaults of Apache Kafka 4: {}.", effects.join(", and ")),
            format!("To keep those of 3.9, add to the file: {}.", short_list(&lines)),
        ));
    }
    found
}

/// Returns the dynamic values of `broker`, and the keys whose values stay hidden.
///
/// A controller's log has the values as they are stored: with secrets, and with references to config providers unresolved.
fn revealed(
    dynamic: &DynamicSettings,
    broker: &str,
    files: &[NodeFile],
) -> (SettingValues, Vec<String>) {
    let controllers = files.iter().filter(|it| it.value("process.roles").contains("controller"));
    let mut logs = controllers.flat_map(NodeFile::contents);
    let stored = logs.find_map(|it| it.metadata.as_ref()?.broker_settings.get(broker));
    let mut values = SettingValues::new();
    let mut hidden = Vec::new();
    for (key, shown) in dynamic {
        let stored = stored.and_then(|it| it.get(key));
        // The stored value is used only for a secret or a reference. Others may be outdated: the log of a waiting controller stands still.
        let stored = stored.filter(|it| shown.is_none() || it.contains("${"));
        match stored.or(shown.as_ref()) {
            Some(value) => _ = values.insert(key.clone(), value.clone()),
            None => hidden.push(key.clone()),
        }
    }
    (values, hidden)
}

/// Checks that the controllers are super users. A controller that starts has no ACLs yet, so it lets only super users take part in the
/// quorum.
fn check_super_users(files: &[NodeFile]) -> Vec<MigrationFinding> {
    let configs = files.iter().filter_map(|file| file.config.as_ref());
    let controllers: Vec<&Config> = configs.filter(|it| it.is_controller).collect();
    let mut found = Vec::new();
    for config in &controllers {
        let Some(authorizer) = &config.authorizer else {
            continue;
        };
        for other in controllers.iter().filter(|it| it.node_id != config.node_id) {
            let (kind, fact) = match principal(other) {
                Some(it) if authorizer.is_super_user(&it) => continue,
                Some(it) => (
                    Obstacle,
                    format!("super.users lacks {it}, the principal of another controller."),
                ),
                None if authorizer.super_users.is_empty() => {
                    (Obstacle, "super.users is empty.".to_owned())
                }
                None => (
                    Note,
                    "Not looked at: whether super.users has the controllers' principals."
                        .to_owned(),
                ),
            };
            let remedy = "Name the principal of each controller in super.users of all controllers. An ACL is not enough.";
            found.push(kind.of(Some(config.node_id), fact, remedy));
        }
    }
    found
}

/// Returns the principal that a controller has at the other controllers, or `None` if a certificate, a token or Kerberos decides it.
fn principal(config: &Config) -> Option<Principal> {
    let credentials = &config.controller_credentials;
    if let Some(credentials) = credentials {
        let is_named =
            matches!(credentials.mechanism(), SaslMechanism::Plain | SaslMechanism::Scram(_));
        return is_named.then(|| Principal::user(credentials.user()));
    }
    let tls = config.tls.get(config.controller_listener_name.as_ref()?);
    tls.is_none_or(|it| it.client_auth == ClientAuth::None).then(Principal::anonymous)
}

/// Reports the topics' overrides that sordini would ignore. Topics with the same override share a finding.
fn check_topics(cluster: &ClusterFacts) -> Vec<MigrationFinding> {
    let mut by_fact: BTreeMap<(FindingKind, String), Vec<&str>> = BTreeMap::new();
    for (name, topic) in &cluster.topics {
        for (key, value) in &topic.overrides {
            let fact = match Config::key(ResourceKind::Topic, key).map(|it| it.parse(value)) {
                Some(Ok(_)) => continue,
                Some(Err(why)) => {
                    (Obstacle, format!("{why}. sordini would use the broker's value"))
                }
                None => {
                    (Note, format!("sordini does not know the topic setting {key}, and ignores it"))
                }
            };
            by_fact.entry(fact).or_default().push(name);
        }
    }
    let finding = |((kind, fact), names): ((FindingKind, String), Vec<&str>)| {
        let fact = format!("{fact} for {}.", short_list(&names));
        kind.of(None, fact, "Change or delete it with `sordini configs --alter --topic`.")
    };
    by_fact.into_iter().map(finding).collect()
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            facts::{DirectoryContents, DirectoryFacts, MetadataLogFacts},
            finding::assert_findings,
        },
        *,
    };

    fn values(lines: &str) -> SettingValues {
        let pairs = lines.split(' ').filter_map(|it| it.split_once('='));
        pairs.map(|(key, value)| (key.into(), value.into())).collect()
    }

    /// `?` is a hidden value.
    fn dynamic(lines: &str) -> DynamicSettings {
        let shown = |(key, value): (String, String)| (key, Some(value).filter(|it| it != "?"));
        values(lines).into_iter().map(shown).collect()
    }

    fn file(lines: &str) -> NodeFile {
        NodeFile { id: Some(1), values: values(lines), ..NodeFile::default() }
    }

    #[test]
    fn a_class_that_would_be_ignored_is_named() {
        let check = |lines, wanted: &[_]| assert_findings(&check_file(&file(lines)), wanted);
        check(
            "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
            &[],
        );
        check("replica.selector.class=com.acme.Near", &[(Obstacle, "com.acme.Near")]);
        check(
            "listener.name.a.plain.sasl.login.class=com.acme.Custom",
            &[(Obstacle, "com.acme.Custom")],
        );
        check("group.consumer.assignors=uniform,range", &[]);
        check(
            "group.consumer.assignors=org.apache.kafka.RangeAssignor",
            &[(Obstacle, "RangeAssignor")],
        );
        check("kafka.metrics.reporters=com.acme.Reporter", &[(Note, "com.acme.Reporter")]);
        check("config.providers.strimzienv.class=x", &[(Obstacle, "Strimzi")]);
    }

    #[test]
    fn every_plug_in_and_changed_default_is_a_key_of_the_broker() {
        let keys = PLUG_INS.iter().map(|it| it.0);
        for key in keys.chain(CHANGED_DEFAULTS.map(|it| it.0)) {
            assert!(Config::key(ResourceKind::Broker, key).is_some(), "{key}");
        }
    }

    #[test]
    fn dynamic_settings_are_checked_without_a_file_too() {
        let mut cluster = ClusterFacts::sample("kb");
        cluster.broker_defaults =
            dynamic("log.segment.bytes=1024 log.retention.ms=5 metric.reporters=a.B");
        cluster.node(1).dynamic =
            dynamic("principal.builder.class=a.C listener.name.a.ssl.key.password=?");
        let wanted = [
            (Obstacle, "log.segment.bytes, set for all"),
            (Obstacle, "principal.builder.class"),
            (Note, "a.B"),
            (Note, "hides their dynamic values: listener.name.a.ssl.key.password"),
        ];
        assert_findings(&findings(&cluster, &[]), &wanted);
    }

    #[test]
    fn a_controllers_log_reveals_secrets_and_references() {
        let metadata = MetadataLogFacts {
            broker_settings: [("1".to_owned(), values("a=secret b=${x:y} c=old gone=1"))].into(),
            ..MetadataLogFacts::default()
        };
        let contents =
            DirectoryContents { metadata: Some(metadata), ..DirectoryContents::default() };
        let mut file = file("process.roles=controller");
        file.dirs.push(("/data".into(), DirectoryFacts::Local(contents)));
        assert_eq!(
            revealed(&dynamic("a=? b=resolved c=new d=?"), "1", &[file]),
            (values("a=secret b=${x:y} c=new"), vec!["d".to_owned()])
        );
    }

    #[test]
    fn a_changed_default_is_noted_until_the_key_is_set() {
        let mut cluster = ClusterFacts::sample("3b");
        let files = [file("num.recovery.threads.per.data.dir=1")];
        assert_findings(&findings(&cluster, &files), &[(Note, "an hour ahead are refused.")]);
        cluster.broker_defaults = dynamic("log.message.timestamp.after.max.ms=5");
        assert_findings(&findings(&cluster, &files), &[]);
    }

    #[test]
    fn controllers_must_be_super_users_of_each_other() {
        let check = |protocol: &str, users: &str, wanted: &[_]| {
            let map = format!("C:{protocol}");
            let jaas = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"c\" password=\"p\" user_c=\"p\";";
            let node = |id, users| {
                let config = Config::single_node(&[
                    ("node.id", id),
                    ("process.roles", "controller"),
                    ("controller.quorum.voters", "1@127.0.0.1:1,2@127.0.0.1:2"),
                    ("controller.listener.names", "C"),
                    ("listeners", "C://127.0.0.1:1"),
                    ("listener.security.protocol.map", &map),
                    ("sasl.enabled.mechanisms", "PLAIN"),
                    ("sasl.mechanism.controller.protocol", "PLAIN"),
                    ("listener.name.c.plain.sasl.jaas.config", jaas),
                    (
                        "authorizer.class.name",
                        "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                    ),
                    ("super.users", users),
                ]);
                NodeFile { config: Some(config.unwrap()), ..NodeFile::default() }
            };
            let files = [node("1", users), node("2", "User:c;User:ANONYMOUS")];
            assert_findings(&check_super_users(&files), wanted);
        };
        check("PLAINTEXT", "User:ANONYMOUS", &[]);
        check("PLAINTEXT", "User:c", &[(Obstacle, "lacks User:ANONYMOUS")]);
        check("SASL_PLAINTEXT", "User:c", &[]);
        check("SASL_PLAINTEXT", "User:admin", &[(Obstacle, "lacks User:c")]);
    }

    #[test]
    fn topics_with_the_same_override_share_a_finding() {
        let mut cluster = ClusterFacts::default();
        for (name, lines) in [
            ("a", "segment.bytes=1024 retention.ms=5"),
            ("b", "segment.bytes=1024 remote.storage.enable=false"),
            ("c", "remote.storage.enable=true message.format.version=3.0"),
        ] {
            cluster.topics.entry(name.to_owned()).or_default().overrides = values(lines);
        }
        let wanted = [(Obstacle, "the broker's value for a, b."), (Note, "message.format.version")];
        assert_findings(&findings(&cluster, &[]), &wanted);
    }
}
