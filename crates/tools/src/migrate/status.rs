//! The report of `sordini migrate status` (pure).

use protocol::program::Part;
use serde_json::{Value, json};

use super::{
    facts::{ClusterFacts, NodeFacts, NodeSoftware},
    finding::{FindingKind, MigrationFinding, nodes},
    health,
    releases::KafkaRelease,
};
use crate::{
    joined,
    table::{self, TableCell, TableColumn, cells, fixed, growing},
};

const COLUMNS: [TableColumn; 6] = [
    growing("NODE", 5),
    growing("ROLES", 11),
    growing("PROGRAM", 8),
    growing("VERSION", 8),
    growing("QUORUM", 11),
    fixed("LAG", 0),
];

const KAFKA: &str = "Apache Kafka";
const SORDINI: &str = "sordini";
const UNKNOWN: &str = "unknown";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MigrationDirection {
    /// The cluster moves from Apache Kafka to sordini.
    Forward,
    Back,
}

#[derive(Debug)]
pub(super) struct MigrationStatus {
    pub(super) lines: Vec<String>,
    pub(super) json: Value,
    /// The next node may be swapped, or the move is complete and the cluster is healthy.
    pub(super) is_ready: bool,
}

impl MigrationStatus {
    /// Judges the cluster. `release` is the release to go back to. Without it, the oldest release that runs in the cluster counts.
    pub(super) fn of(
        cluster: &ClusterFacts,
        direction: MigrationDirection,
        release: Option<KafkaRelease>,
    ) -> MigrationStatus {
        let release =
            release.or_else(|| cluster.nodes.values().filter_map(NodeFacts::release).min());
        let way_back = way_back(cluster, release);
        let left = nodes_to_swap(cluster, direction);
        let mut reasons = health::findings(cluster);
        // Only the swap of a controller depends on the programs of the other controllers.
        if left.first().is_none_or(|id| cluster.nodes[id].is_controller) {
            reasons.extend(health::check_unknown_controllers(cluster));
        }
        if direction == MigrationDirection::Forward {
            reasons.extend(check_superseded(cluster));
        } else if way_back.is_err() {
            reasons.push(FindingKind::Obstacle.of(None, "The way back is closed.", ""));
        }

        let rows: Vec<_> = cluster.nodes.iter().map(|(id, it)| row(cluster, *id, it)).collect();
        let json = json!({
            "nodes": table::objects(&COLUMNS, &rows),
            "active_controller": cluster.leader.map(|(id, epoch)| json!({"node": id, "epoch": epoch})),
            "nodes_to_swap": left,
            "is_ready": reasons.is_empty(),
            "findings": Value::from_iter(reasons.iter().map(MigrationFinding::json)),
            "is_way_back_open": way_back.is_ok(),
            "way_back": way_back.as_ref().unwrap_or_else(|closed| closed),
        });
        let mut lines = table::lines(&COLUMNS, &rows);
        lines.push(String::new());
        lines.push(match cluster.leader.zip(cluster.active_controller()) {
            Some(((id, epoch), node)) => {
                format!("Node {id} ({}) is the active controller, in epoch {epoch}.", program(node))
            }
            None => "No active controller is known.".to_owned(),
        });
        let (from, to) = match direction {
            MigrationDirection::Forward => (KAFKA, SORDINI),
            MigrationDirection::Back => (SORDINI, KAFKA),
        };
        if !left.is_empty() {
            lines.push(format!("Left on {from}, in the order to swap: {}.", nodes(&left)));
        }
        lines.push(match left.first() {
            _ if !reasons.is_empty() => "Do not stop a node now:".to_owned(),
            Some(id) => format!("Node {id} may be swapped now."),
            None => format!("Every node runs {to}."),
        });
        for it in &reasons {
            let scope = it.node.map(|id| format!("node {id}: ")).unwrap_or_default();
            let line = format!("  - {scope}{} {}", it.fact, it.remedy);
            lines.push(line.trim_end().to_owned());
        }
        lines.push(way_back.unwrap_or_else(|closed| closed));
        MigrationStatus { lines, json, is_ready: reasons.is_empty() }
    }
}

/// Returns the nodes that are still to be swapped, in order. The active controller goes after the others, which saves an election.
fn nodes_to_swap(cluster: &ClusterFacts, direction: MigrationDirection) -> Vec<i32> {
    let is_left = |node: &NodeFacts| match direction {
        MigrationDirection::Forward => node.runs_kafka(),
        MigrationDirection::Back => node.runs_sordini(),
    };
    let left = cluster.nodes.iter().filter(|(_, node)| is_left(node));
    let mut left: Vec<(&i32, &NodeFacts)> = left.collect();
    left.sort_by_key(|(id, node)| {
        let is_later = node.is_controller == (direction == MigrationDirection::Forward);
        let is_active = cluster.leader.is_some_and(|(leader, _)| leader == **id);
        (is_later, node.is_voter, is_active)
    });
    left.into_iter().map(|(id, _)| *id).collect()
}

/// Reports the superseded controllers, which cannot take part in another take-over.
pub(super) fn check_superseded(cluster: &ClusterFacts) -> impl Iterator<Item = MigrationFinding> {
    let nodes = cluster.nodes.iter();
    let nodes = nodes.filter(|(_, node)| node.part() == Some(Part::Superseded));
    nodes.map(|(id, _)| {
        FindingKind::Obstacle.of(
            Some(*id),
            "The controller is superseded: Apache Kafka's controllers lead again.",
            "Stop it, run `sordini migrate revert` on its file, and start either program. On the way back, use status --back.",
        )
    })
}

/// Returns a sentence about the way back to Apache Kafka, as `Err` if the way is closed.
fn way_back(cluster: &ClusterFacts, release: Option<KafkaRelease>) -> Result<String, String> {
    const KEEP: &str = "It stays open while no feature level is raised.";
    let Some(release) = release else {
        return match KafkaRelease::oldest_for(&cluster.features) {
            Some(oldest) => {
                Ok(format!("The way back is open to {KAFKA} {oldest} and later. {KEEP}"))
            }
            None => Err(format!(
                "The way back is closed: no known release of {KAFKA} supports the feature levels."
            )),
        };
    };
    match release.lacks(&cluster.features) {
        lacking if lacking.is_empty() => {
            Ok(format!("The way back to {KAFKA} {release} is open. {KEEP}"))
        }
        lacking => Err(format!(
            "The way back to {KAFKA} {release} is closed: that release does not support {}.",
            joined(lacking, ", ")
        )),
    }
}

fn row(cluster: &ClusterFacts, id: i32, node: &NodeFacts) -> Vec<TableCell> {
    let roles = [(node.is_broker, "broker"), (node.is_controller, "controller")];
    let roles: Vec<&str> = roles.into_iter().filter(|it| it.0).map(|it| it.1).collect();
    let version = match &node.software {
        Some(NodeSoftware::Sordini { version, .. }) if !version.is_empty() => Some(version.clone()),
        _ => node.release().map(|it| it.to_string()),
    };
    let (part, progress) = match node.part() {
        _ if cluster.leader.is_some_and(|it| it.0 == id) => ("leader", node.progress),
        Some(part @ (Part::Waiting | Part::Superseded)) => (part.name(), None),
        _ if node.is_voter => ("voter", node.progress),
        None if cluster.are_voters_unknown && !node.is_only_broker && !node.runs_sordini() => {
            (UNKNOWN, None)
        }
        _ => ("observer", node.progress),
    };
    let word = |word: &str| TableCell::new(word, (word != UNKNOWN).then_some(word));
    Vec::from(cells![
        id,
        TableCell::new(roles.join(","), roles),
        word(program(node)),
        TableCell::or(version, UNKNOWN),
        word(part),
        progress.map(|it| it.lag),
    ])
}

fn program(node: &NodeFacts) -> &'static str {
    match node.software {
        Some(NodeSoftware::Kafka(_)) => KAFKA,
        Some(NodeSoftware::Sordini { .. }) => SORDINI,
        None => UNKNOWN,
    }
}

#[cfg(test)]
mod tests {
    use super::{MigrationDirection::*, *};

    #[track_caller]
    fn check(nodes: &str, direction: MigrationDirection, is_ready: bool, wanted: &str) {
        let status = MigrationStatus::of(&ClusterFacts::sample(nodes), direction, None);
        let text = status.lines.join("\n");
        assert!(text.contains(wanted) && status.is_ready == is_ready, "{text}");
    }

    #[test]
    fn a_mixed_cluster_is_shown_node_by_node() {
        let status = MigrationStatus::of(&ClusterFacts::sample("3bc wbc 3c sb"), Forward, None);
        assert_eq!(
            status.lines.join("\n"),
            "\
NODE  ROLES             PROGRAM      VERSION  QUORUM      LAG
1     broker,controller Apache Kafka 3.9      leader      0
2     broker,controller sordini      1.2.3    waiting     -
3     controller        Apache Kafka 3.9      voter       0
4     broker            sordini      1.2.3    observer    0

Node 1 (Apache Kafka) is the active controller, in epoch 7.
Left on Apache Kafka, in the order to swap: nodes 3, 1.
Node 3 may be swapped now.
The way back to Apache Kafka 3.9 is open. It stays open while no feature level is raised."
        );
    }

    #[test]
    fn json_has_the_order_to_swap_and_null_for_what_is_unknown() {
        let json =
            MigrationStatus::of(&ClusterFacts::sample("3bc wbc 3c sb ?c"), Forward, None).json;
        assert_eq!((&json["nodes_to_swap"], &json["is_ready"]), (&json!([3, 1]), &json!(false)));
        let waiting = json!({
            "node": 2, "roles": ["broker", "controller"], "program": "sordini", "version": "1.2.3", "quorum": "waiting", "lag": null
        });
        assert_eq!(json["nodes"][1], waiting);
        assert_eq!(json["nodes"][4].get("program"), Some(&Value::Null));
    }

    #[test]
    fn brokers_move_first_and_go_back_last() {
        check("kc kc kbc kb sb kb", Forward, true, "nodes 4, 6, 2, 3, 1.");
        check("sc sc sc sb", Back, true, "nodes 2, 3, 1, 4.");
        check("sc sb", Forward, true, "Every node runs sordini.");
    }

    #[test]
    fn an_unknown_controller_holds_up_controllers_and_not_brokers() {
        check("?c ?c ?c kb", Forward, true, "Node 4 may be");
        check("?c ?c ?c sb", Forward, false, "program is unknown");
        check("kc kc ?c sb", Forward, false, "program is unknown");
    }

    #[test]
    fn no_node_is_called_an_observer_that_may_be_a_voter() {
        let mut cluster = ClusterFacts::sample("kbc kb kb sb ?c");
        cluster.leader = None;
        cluster.are_voters_unknown = true;
        cluster.nodes.values_mut().for_each(|it| it.is_voter = false);
        cluster.node(3).is_only_broker = true;
        let parts = cluster.nodes.iter().map(|(id, it)| row(&cluster, *id, it).remove(4).text);
        let wanted = ["unknown", "unknown", "observer", "observer", "unknown"];
        assert_eq!(parts.collect::<Vec<_>>(), wanted);
        let status = MigrationStatus::of(&cluster, Forward, None);
        let text = status.lines.join("\n");
        assert!(!status.is_ready && text.contains("Of the 2 known controllers"), "{text}");
    }

    #[test]
    fn a_superseded_node_can_only_go_back() {
        check("kc kc xc", Forward, false, "is superseded");
        check("kc kc xc", Back, true, "Node 3 may be");
    }

    #[test]
    fn a_raised_feature_closes_the_way_back_to_an_older_release() {
        let mut cluster = ClusterFacts::sample("sbc");
        cluster.features.insert("group.version".to_owned(), 1);
        let status = |direction, release: &str| {
            let status =
                MigrationStatus::of(&cluster, direction, KafkaRelease::named(release).ok());
            (status.is_ready, status.lines.join("\n"))
        };
        let (is_ready, text) = status(Back, "3.9");
        assert!(!is_ready && text.ends_with("support group.version=1."), "{text}");
        assert!(status(Forward, "3.9").0);
        assert!(status(Back, "4.0").0);
        assert!(status(Back, "").1.contains("Apache Kafka 4.0 and later"));
    }
}
