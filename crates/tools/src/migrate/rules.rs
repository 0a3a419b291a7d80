//! The rules of `sordini migrate check`, except those for settings and health (pure).

use std::collections::BTreeSet;

use cluster::METADATA_VERSION;

use super::{
    facts::{ClusterFacts, DirectoryContents, DirectoryFacts, NodeFacts, NodeFile, NodeSoftware},
    finding::{
        FindingKind::{Note, Obstacle, Unchecked},
        MigrationFinding, short_list,
    },
    health, releases, settings, status,
};
use crate::{joined, words};

const FINISH_ZOOKEEPER: &str = "Finish the migration to KRaft with Apache Kafka 3.9, and remove zookeeper.metadata.migration.enable from every file.";

/// The keys in which a file must agree with its running node. A difference would start a node that is unprotected, or unusable for others.
const ESSENTIAL: [&str; 10] = [
    "advertised.listeners",
    "authorizer.class.name",
    "controller.listener.names",
    "inter.broker.listener.name",
    "listener.security.protocol.map",
    "listeners",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "process.roles",
];

pub(super) fn findings(cluster: &ClusterFacts, files: &[NodeFile]) -> Vec<MigrationFinding> {
    let mut found = check_versions(cluster);
    found.extend(health::findings(cluster));
    found.extend(health::check_unknown_controllers(cluster));
    found.extend(status::check_superseded(cluster));
    found.extend(check_voter_count(cluster));
    found.extend(check_file_coverage(cluster, files));
    for file in files {
        found.extend(check_zookeeper(cluster, file));
        found.extend(check_quorum(cluster, file));
        found.extend(check_running_node(cluster, file));
        found.extend(check_directories(file));
    }
    found.extend(settings::findings(cluster, files));
    found.extend(check_replication(cluster));
    found
}

fn check_versions(cluster: &ClusterFacts) -> Vec<MigrationFinding> {
    let oldest = releases::OLDEST;
    let newest = releases::NEWEST;
    let mut found = Vec::new();
    if !cluster.features.contains_key(METADATA_VERSION) {
        let fact = "The cluster has no metadata.version, so it does not run on KRaft.";
        found.push(Obstacle.of(None, fact, FINISH_ZOOKEEPER));
    }
    for beyond in config::features::beyond(&cluster.features) {
        let remedy = "Change the level with kafka-features.sh, or use a version of sordini that supports it.";
        found.push(Obstacle.of(None, format!("The feature {beyond}."), remedy));
    }
    for (id, node) in &cluster.nodes {
        let Some(NodeSoftware::Kafka(level)) = node.software else {
            continue;
        };
        let id = Some(*id);
        let jmx = "sordini has no JMX. Dashboards, alerts and agents that read it get nothing from a swapped node.";
        found.push(Note.of(None, jmx, "Scrape /metrics on port 9404: see docs/monitoring.md."));
        if level < oldest.metadata_version {
            let fact = format!("The node runs a release older than Apache Kafka {oldest}.");
            found.push(Obstacle.of(id, fact, format!("Upgrade it to {oldest} or later.")));
        } else if newest.metadata_version < level {
            let fact = format!("The node runs a release newer than Apache Kafka {newest}.");
            found.push(Obstacle.of(id, fact, "Use a newer version of sordini."));
        } else if level == oldest.metadata_version && node.is_broker {
            found.push(Note.of(
                id,
                "Apache Kafka 3.9 serves clients older than 2.1. sordini, like Apache Kafka 4, does not.",
                "Upgrade the clients that the JMX metric kafka.network:type=RequestMetrics,name=DeprecatedRequestsPerSec names.",
            ));
        }
    }
    found
}

/// Reports a number of voters with which no controller is active at some step of the move. Each program needs a majority of its own.
fn check_voter_count(cluster: &ClusterFacts) -> Option<MigrationFinding> {
    if cluster.active_controller()?.runs_sordini() {
        return None;
    }
    let count = cluster.voters().count();
    if count == 1 {
        let fact = "The cluster has one voter, so no controller is active while it is swapped.";
        return Some(Note.of(None, fact, "Stop no other broker meanwhile."));
    }
    if !count.is_multiple_of(2) {
        return None;
    }
    let fact = format!(
        "The cluster has {count} voters. When half of them are swapped, neither program has a majority."
    );
    Some(if cluster.voters().any(|(_, node)| node.is_broker) {
        Obstacle.of(
            None,
            format!("{fact} The next broker then stops with no controller to move its leaders."),
            "Add or remove a voter first. A static quorum cannot: plan for an outage during these two swaps.",
        )
    } else {
        Note.of(None, fact, "Swap the next controller at once, and stop no broker meanwhile.")
    })
}

/// Checks that each node has exactly one file.
fn check_file_coverage(cluster: &ClusterFacts, files: &[NodeFile]) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    for id in cluster.nodes.keys() {
        let own = files.iter().filter(|file| file.id == Some(*id));
        let paths: BTreeSet<String> = own.map(|it| it.path.display().to_string()).collect();
        if paths.is_empty() {
            let remedy =
                "Name the server.properties of every node on the command line. Copies will do.";
            found.push(Unchecked.of(Some(*id), "The node's file was not given.", remedy));
        } else if 1 < paths.len() {
            let fact = format!("Several files have this node.id: {}.", joined(paths, ", "));
            found.push(Unchecked.of(
                Some(*id),
                fact,
                "Name only the file that the node runs with.",
            ));
        }
    }
    for file in files {
        let path = file.path.display();
        match file.id {
            Some(id) if cluster.nodes.contains_key(&id) => (),
            // An unknown id is no finding while the quorum has no leader, because the list of nodes may then lack the controllers.
            Some(_) if cluster.leader.is_none() => (),
            Some(id) => found.push(Unchecked.of(
                Some(id),
                format!("{path} is the file of a node that the cluster does not know."),
                "Start the node, or leave the file out.",
            )),
            None if file.values.is_empty() && file.config.is_none() => (),
            None => found.push(Unchecked.of(
                None,
                format!("{path} has no node.id."),
                "Name the server.properties that the node runs with. A container writes it when it starts.",
            )),
        }
    }
    found
}

fn check_zookeeper(cluster: &ClusterFacts, file: &NodeFile) -> Option<MigrationFinding> {
    let is_enabled = file.value("zookeeper.metadata.migration.enable");
    let runs_sordini = node_of(cluster, file).is_some_and(NodeFacts::runs_sordini);
    let has_no_roles = file.id.is_some() && file.value("process.roles").is_empty();
    let mut logs = file.contents().filter_map(|it| it.metadata.as_ref());
    let fact = if is_enabled.eq_ignore_ascii_case("true") {
        "The file has zookeeper.metadata.migration.enable=true."
    } else if has_no_roles && !runs_sordini {
        "The file has no process.roles, as that of a broker with ZooKeeper."
    } else if file.contents().any(|it| it.version != "1") {
        "A meta.properties is not of version 1, as that of a broker with ZooKeeper."
    } else if logs.any(|it| it.is_leaving_zookeeper) {
        "The metadata log says that the migration from ZooKeeper is not finalized."
    } else {
        return None;
    };
    Some(Obstacle.of(file.id, fact, FINISH_ZOOKEEPER))
}

/// Checks that the file names all voters. During the take-over, a node must find the active controller among voters of both programs.
fn check_quorum(cluster: &ClusterFacts, file: &NodeFile) -> Option<MigrationFinding> {
    let node = node_of(cluster, file).filter(|_| cluster.leader.is_some())?;
    let is_controller = words(file.value("process.roles")).any(|it| it == "controller");
    if is_controller && !node.is_voter {
        return Some(Obstacle.of(
            file.id,
            "The controller is not a voter, so a change of voters may be under way.",
            "Add it to the quorum with add-controller, or stop it until the move is complete.",
        ));
    }
    let named = file.value("controller.quorum.voters");
    let servers = file.value("controller.quorum.bootstrap.servers");
    let voters: BTreeSet<i32> = cluster.voters().map(|(id, _)| id).collect();
    let ids = words(named).filter_map(|it| it.split_once('@')?.0.parse().ok());
    let ids: BTreeSet<i32> = ids.collect();
    let is_unresolved = named.contains("${") || servers.contains("${");
    let all = joined(&voters, ", ");
    if is_unresolved || ids == voters {
        return None;
    }
    if !cluster.is_dynamic && !ids.is_empty() {
        let ids = joined(ids, ", ");
        let fact = format!("controller.quorum.voters names {ids}, and the voters are {all}.");
        return Some(Obstacle.of(file.id, fact, "Name exactly the voters."));
    }
    let is_alone = node.is_voter && voters.len() == 1;
    let known_count = words(servers).collect::<BTreeSet<_>>().len();
    (known_count < voters.len() && !is_alone).then(|| {
        Obstacle.of(
            file.id,
            format!("controller.quorum.bootstrap.servers does not name all of the voters {all}."),
            "Name the address of each. Restart a node that stays on Apache Kafka during the take-over.",
        )
    })
}

/// Finds a file that differs from its running node: an outdated copy, or one without the settings that Apache Kafka has from `--override`.
fn check_running_node(cluster: &ClusterFacts, file: &NodeFile) -> Option<MigrationFinding> {
    let node = node_of(cluster, file).filter(|it| it.runs_kafka())?;
    let differs = |(key, value): &(&String, &String)| {
        let written = file.value(key);
        // The two ids are not compared, because Apache Kafka copies each of them to the other.
        let is_id = ["broker.id", "node.id"].contains(&key.as_str());
        !is_id && !written.contains("${") && !words(written).eq(words(value))
    };
    let keys = node.started_with.iter().filter(differs);
    let keys: Vec<&str> = keys.map(|(key, _)| key.as_str()).collect();
    let kind = if keys.iter().any(|key| ESSENTIAL.contains(key)) { Obstacle } else { Note };
    (!keys.is_empty()).then(|| {
        kind.of(
            file.id,
            format!("The node runs with other values than its file has: {}.", short_list(&keys)),
            "sordini will use the file's. Check that the copy is current, and write each --override into the file. After an edit, restart Apache Kafka with it.",
        )
    })
}

fn check_directories(file: &NodeFile) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    for failure in &file.connection_failures {
        let remedy =
            "Check the node's stores and credentials: see docs/tls.md and docs/authentication.md.";
        found.push(Obstacle.of(file.id, format!("With this node's file, {failure}."), remedy));
    }
    for (path, dir) in &file.dirs {
        let path = path.display();
        match dir {
            DirectoryFacts::Local(contents) => found.extend(check_contents(file.id, contents)),
            DirectoryFacts::Unreadable(why) => found.push(Unchecked.of(
                file.id,
                format!("Cannot read the directory {path}: {why}."),
                "Run the check as the user that Apache Kafka runs as.",
            )),
            DirectoryFacts::Remote if file.is_local() => found.push(Obstacle.of(
                file.id,
                format!("{path} is missing or is not formatted for this node, though its other directories are here."),
                "Mount or format it, or remove it from the file.",
            )),
            DirectoryFacts::Remote => found.push(Note.of(
                file.id,
                "The directories are not on this machine. Not looked at: message formats, the metadata log, key stores, and the \
                 connections to other nodes.",
                "Run the same check on the node's machine before you swap it.",
            )),
        }
    }
    found
}

fn check_contents(id: Option<i32>, contents: &DirectoryContents) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    if !contents.old_logs.is_empty() {
        let logs = short_list(&contents.old_logs);
        found.push(Obstacle.of(
            id,
            format!("Logs have messages of magic 0 or 1, which sordini cannot read: {logs}."),
            "Let retention or `sordini delete-records` remove them, or copy the records to a new topic. Compaction does not convert them.",
        ));
    }
    if let Some(why) = contents.metadata.as_ref().and_then(|it| it.unknown_record.as_ref()) {
        found.push(Obstacle.of(
            id,
            format!("The metadata log has a record that sordini cannot read, at {why}."),
            "A newer release or a vendor's build has written it. Use a version of sordini that knows it, or mirror into a new cluster.",
        ));
    }
    found
}

fn check_replication(cluster: &ClusterFacts) -> Option<MigrationFinding> {
    let topics = cluster.topics.iter();
    let topics = topics.filter(|(_, it)| it.replica_count <= it.min_insync_replicas.max(1));
    let names: Vec<&String> = topics.map(|(name, _)| name).collect();
    (!names.is_empty()).then(|| {
        Note.of(
            None,
            format!(
                "Topics have no replica to spare, and take no writes with acks=all while one of their brokers is swapped: {}.",
                short_list(&names)
            ),
            "Give them more replicas than min.insync.replicas, or accept a pause as in any restart.",
        )
    })
}

fn node_of<'a>(cluster: &'a ClusterFacts, file: &NodeFile) -> Option<&'a NodeFacts> {
    cluster.nodes.get(&file.id?)
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            facts::{MetadataLogFacts, TopicFacts},
            finding::{FindingKind, assert_findings},
        },
        *,
    };

    /// Three nodes of Apache Kafka 4.4 on this machine, with `change`. The note on JMX is left out.
    #[track_caller]
    fn check(
        change: impl FnOnce(&mut ClusterFacts, &mut Vec<NodeFile>),
        wanted: &[(FindingKind, &str)],
    ) {
        let file = |id: i32| {
            let mut file = NodeFile {
                path: format!("{id}.properties").into(),
                id: Some(id),
                dirs: vec![("/data".into(), local(|_| ()))],
                ..NodeFile::default()
            };
            set(&mut file, "process.roles", "broker,controller");
            set(&mut file, "controller.quorum.voters", "1@a:1, 2@b:1, 3@c:1");
            file
        };
        let mut cluster = ClusterFacts::sample("kbc kbc kbc");
        let mut files = vec![file(1), file(2), file(3)];
        change(&mut cluster, &mut files);
        let mut found = findings(&cluster, &files);
        found.retain(|it| !it.fact.contains("JMX"));
        assert_findings(&found, wanted);
    }

    fn set(file: &mut NodeFile, key: &str, value: &str) {
        file.values.insert(key.to_owned(), value.to_owned());
    }

    fn local(change: impl FnOnce(&mut DirectoryContents)) -> DirectoryFacts {
        let mut contents =
            DirectoryContents { version: "1".to_owned(), ..DirectoryContents::default() };
        change(&mut contents);
        DirectoryFacts::Local(contents)
    }

    #[test]
    fn releases_and_levels_must_be_known() {
        check(|_, _| (), &[]);
        let release = |level| {
            move |it: &mut ClusterFacts, _: &mut _| {
                it.node(2).software = Some(NodeSoftware::Kafka(level))
            }
        };
        check(release(20), &[(Obstacle, "older than")]);
        check(release(34), &[(Obstacle, "newer than")]);
        check(release(21), &[(Note, "clients older"), (Note, "default")]);
        check(|it, _| it.features.clear(), &[(Obstacle, "not run on KRaft")]);
        check(
            |it, _| _ = it.features.insert("vendor.version".to_owned(), 1),
            &[(Obstacle, "vendor.version is 1")],
        );
    }

    #[test]
    fn every_node_needs_exactly_one_file() {
        let missing = (Unchecked, "not given");
        check(|_, files| _ = files.pop(), &[missing]);
        check(|_, files| files[0].id = None, &[missing, (Unchecked, "no node.id")]);
        check(|_, files| files[0].id = Some(2), &[missing, (Unchecked, "Several")]);
        check(|_, files| files[0].id = Some(9), &[missing, (Unchecked, "does not know")]);
    }

    #[test]
    fn each_sign_of_zookeeper_is_an_obstacle() {
        let key = "zookeeper.metadata.migration.enable";
        check(|_, it| set(&mut it[0], key, "TRUE "), &[(Obstacle, key)]);
        check(|_, it| set(&mut it[0], key, "false"), &[]);
        check(|_, it| set(&mut it[0], "process.roles", ""), &[(Obstacle, "no process.roles")]);
        let old = local(|it| it.version = "0".to_owned());
        check(|_, it| it[0].dirs[0].1 = old, &[(Obstacle, "meta.properties")]);
        let metadata =
            MetadataLogFacts { is_leaving_zookeeper: true, ..MetadataLogFacts::default() };
        let leaving = local(|it| it.metadata = Some(metadata));
        check(|_, it| it[0].dirs[0].1 = leaving, &[(Obstacle, "not finalized")]);
    }

    #[test]
    fn a_node_must_know_all_voters() {
        check(
            |_, it| set(&mut it[0], "controller.quorum.voters", "1@a:1,2@b:1"),
            &[(Obstacle, "names 1, 2, and")],
        );
        let dynamic = |servers: &'static str| {
            move |cluster: &mut ClusterFacts, files: &mut Vec<NodeFile>| {
                cluster.is_dynamic = true;
                set(&mut files[0], "controller.quorum.voters", "1@a:1");
                set(&mut files[0], "controller.quorum.bootstrap.servers", servers);
            }
        };
        check(dynamic("a:1,b:1,c:1"), &[]);
        check(dynamic("a:1,b:1,b:1"), &[(Obstacle, "does not name all")]);
    }

    #[test]
    fn a_controller_that_does_not_vote_may_be_a_change_of_voters() {
        let mut cluster = ClusterFacts::sample("kc kc");
        cluster.node(2).is_voter = false;
        let mut file = NodeFile { id: Some(2), ..NodeFile::default() };
        set(&mut file, "process.roles", "controller");
        let found = Vec::from_iter(check_quorum(&cluster, &file));
        assert_findings(&found, &[(Obstacle, "not a voter")]);
    }

    #[test]
    fn an_even_number_of_voters_has_a_step_without_a_majority() {
        let kind = |nodes| check_voter_count(&ClusterFacts::sample(nodes)).map(|it| it.kind);
        assert_eq!(kind("kbc kbc"), Some(Obstacle));
        assert_eq!(kind("kc kc kc kc kb"), Some(Note));
        assert_eq!(kind("kbc"), Some(Note));
        assert_eq!(kind("sbc sbc sbc kbc"), None);
    }

    #[test]
    fn a_file_is_compared_with_the_running_node() {
        let runs_with = |key: &'static str, value: &'static str| {
            move |it: &mut ClusterFacts, _: &mut _| {
                _ = it.node(1).started_with.insert(key.into(), value.into())
            }
        };
        check(runs_with("process.roles", "broker, controller"), &[]);
        check(runs_with("log.dirs", "/other"), &[(Obstacle, "log.dirs")]);
        check(runs_with("num.partitions", "3"), &[(Note, "num.partitions")]);
    }

    #[test]
    fn directories_are_judged_where_they_are_and_named_where_they_are_not() {
        check(|_, it| it[0].dirs[0].1 = DirectoryFacts::Remote, &[(Note, "Not looked at")]);
        check(
            |_, it| it[0].dirs.push(("/more".into(), DirectoryFacts::Remote)),
            &[(Obstacle, "/more is missing")],
        );
        let denied = DirectoryFacts::Unreadable("denied".to_owned());
        check(|_, it| it[0].dirs[0].1 = denied, &[(Unchecked, "/data: denied")]);
        let bad = local(|it| {
            it.old_logs.push("a-0".to_owned());
            it.metadata.get_or_insert_default().unknown_record = Some("offset 7".to_owned());
        });
        check(|_, it| it[0].dirs[0].1 = bad, &[(Obstacle, "a-0"), (Obstacle, "offset 7")]);
    }

    #[test]
    fn a_topic_without_a_spare_replica_is_noted() {
        let add = |replica_count, min_insync_replicas| {
            move |it: &mut ClusterFacts, _: &mut _| {
                let topic =
                    TopicFacts { replica_count, min_insync_replicas, ..TopicFacts::default() };
                it.topics.insert("a".to_owned(), topic);
            }
        };
        check(add(3, 2), &[]);
        check(add(2, 2), &[(Note, "no replica to spare")]);
    }
}
