//! The reasons why a cluster cannot spare a node now (pure).

use protocol::program::Part;

use super::{
    facts::{ClusterFacts, NodeFacts},
    finding::{
        FindingKind::{Obstacle, Unchecked},
        MigrationFinding, short_list,
    },
};

/// A voter that has not fetched, or has not caught up, for this long does not count. Healthy ones do both every 500 ms.
const BEHIND_MAX_MS: i64 = 2000;

/// Returns the reasons against stopping a node. There are none if any one node may be stopped.
pub(super) fn findings(cluster: &ClusterFacts) -> Vec<MigrationFinding> {
    let mut found = Vec::new();
    for it in &cluster.failed_requests {
        let remedy = match it.acl {
            Some(acl) => format!("Use credentials with {acl} (--command-config)."),
            None => "Run the command again when the cluster responds.".to_owned(),
        };
        let why = it.why.trim_end_matches('.');
        found.push(Unchecked.of(it.node, format!("Cannot read {}: {why}.", it.subject), remedy));
    }
    found.extend(check_majority(cluster));
    for (id, node) in &cluster.nodes {
        found.extend(check_node(cluster, *id, node));
        if !node.offline_dirs.is_empty() {
            let fact = format!("Log directories are offline: {}.", short_list(&node.offline_dirs));
            let remedy = "Repair the disk or remove it from log.dirs, and restart the broker.";
            found.push(Obstacle.of(Some(*id), fact, remedy));
        }
    }
    if !cluster.under_replicated.is_empty() {
        let partitions = short_list(&cluster.under_replicated);
        let fact = format!("Partitions are under-replicated or have no leader: {partitions}.");
        found.push(Obstacle.of(None, fact, "Wait until all replicas are in the ISR."));
    }
    if !cluster.moving.is_empty() {
        let fact = format!("Partitions are being reassigned: {}.", short_list(&cluster.moving));
        let remedy =
            "Wait for the reassignment, or cancel it: sordini reassign-partitions --cancel.";
        found.push(Obstacle.of(None, fact, remedy));
    }
    found
}

/// Reports the controllers whose program is unknown, although they may be healthy.
pub(super) fn check_unknown_controllers(cluster: &ClusterFacts) -> Vec<MigrationFinding> {
    let nodes = cluster.nodes.iter();
    let unknown = nodes.filter(|(_, it)| !it.is_broker && it.software.is_none());
    let finding = |(id, node): (&i32, &NodeFacts)| {
        let why = node.failure.as_deref().unwrap_or("its address is unknown");
        Unchecked.of(
            Some(*id),
            format!("The controller's program is unknown: {why}."),
            "Run the command where the controller's listener can be reached, with its credentials in --controller-config.",
        )
    };
    unknown.map(finding).collect()
}

/// Checks that the program of the active controller runs a majority of the voters. Otherwise the quorum is changing hands, or is stuck.
fn check_majority(cluster: &ClusterFacts) -> Option<MigrationFinding> {
    let count = |has: fn(&NodeFacts) -> bool| cluster.voters().filter(|(_, it)| has(it)).count();
    let all = count(|_| true);
    let kafka = count(NodeFacts::runs_kafka);
    let sordini = count(NodeFacts::runs_sordini);
    let is_changing_hands = match cluster.active_controller() {
        Some(active) if active.runs_kafka() => all < 2 * sordini,
        Some(active) if active.runs_sordini() => {
            all < 2 * kafka || 0 < count(|it| it.part() == Some(Part::Waiting))
        }
        Some(_) => false,
        // There may be an active controller that the client is not allowed to see.
        None if cluster.failed_requests.iter().any(|it| it.acl.is_some()) => false,
        None if cluster.are_voters_unknown => {
            let controllers = || cluster.nodes.values().filter(|it| it.is_controller);
            let fact = format!(
                "No active controller responds, and no node tells the voters without one. Of the {} known controllers, Apache Kafka \
                 runs {}, and sordini {}.",
                controllers().count(),
                controllers().filter(|it| it.runs_kafka()).count(),
                controllers().filter(|it| it.runs_sordini()).count()
            );
            let remedy =
                "A majority of the voters must run one program: start those that are down.";
            return Some(Obstacle.of(None, fact, remedy));
        }
        None if 0 < all && 2 * kafka.max(sordini) <= all => {
            let fact = format!(
                "Neither program runs a majority of the {all} voters: Apache Kafka runs {kafka}, and sordini {sordini}."
            );
            let remedy =
                "Start the voters that are down. If all run, swap one more controller now.";
            return Some(Obstacle.of(None, fact, remedy));
        }
        None => false,
    };
    let fact = "The quorum is passing from one program to the other.";
    is_changing_hands.then(|| Obstacle.of(None, fact, "Wait a few seconds."))
}

fn check_node(cluster: &ClusterFacts, id: i32, node: &NodeFacts) -> Option<MigrationFinding> {
    let obstacle = |fact: &str, remedy: &str| Some(Obstacle.of(Some(id), fact, remedy));
    if node.is_fenced {
        return obstacle(
            "The broker is down or fenced.",
            "Start it and wait. If it is gone for good, move its partitions away and run: sordini cluster unregister.",
        );
    }
    if node.is_broker && node.software.is_none() {
        let why = node.failure.as_deref().unwrap_or("no response");
        return obstacle(
            &format!("The broker does not respond: {why}."),
            "Start it, or run the command where its advertised address can be reached.",
        );
    }
    let active = cluster.active_controller()?;
    // The active controller does not count the voters that run the other program, so it cannot tell their lag.
    let is_uncounted = matches!(node.part(), Some(Part::Waiting | Part::Superseded))
        || node.runs_kafka() && active.runs_sordini();
    if !node.is_voter || is_uncounted {
        return None;
    }
    match node.progress {
        Some(it) if node.software.is_some() || it.silent_ms <= BEHIND_MAX_MS => {
            let fact = format!("The voter lags by {} records.", it.lag);
            let lags = 0 < it.lag && BEHIND_MAX_MS < it.behind_ms;
            obstacle(&fact, "Wait until it has caught up.").filter(|_| lags)
        }
        _ => obstacle(
            "The voter does not follow the active controller.",
            "Start it, or read its log if it runs.",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            facts::{FailedRequest, MetadataLag},
            finding::{FindingKind, assert_findings},
        },
        *,
    };

    #[track_caller]
    fn check(nodes: &str, change: impl FnOnce(&mut ClusterFacts), wanted: &[(FindingKind, &str)]) {
        let mut cluster = ClusterFacts::sample(nodes);
        change(&mut cluster);
        assert_findings(&findings(&cluster), wanted);
    }

    fn behind(lag: i64, ms: i64) -> impl FnOnce(&mut ClusterFacts) {
        move |cluster| {
            cluster.node(3).progress = Some(MetadataLag { lag, silent_ms: ms, behind_ms: ms });
        }
    }

    #[test]
    fn a_voter_lags_only_if_it_has_been_behind_for_a_while() {
        check("kc kc kc", behind(5, 100), &[]);
        check("sc sc sc", behind(0, 9000), &[]);
        check("kc kc kc", behind(5, 9000), &[(Obstacle, "lags by 5")]);
    }

    #[test]
    fn a_voter_that_cannot_be_reached_is_down_only_if_it_does_not_fetch() {
        check("sc sc ?c", behind(0, 100), &[]);
        check("sc sc ?c", behind(0, 9000), &[(Obstacle, "does not follow")]);
    }

    #[test]
    fn the_lag_of_a_voter_of_the_other_program_does_not_count() {
        check("kc kc wc", behind(500, 9000), &[]);
        check("sc sc kc", behind(500, 9000), &[]);
    }

    #[test]
    fn no_node_is_spare_while_the_quorum_changes_hands() {
        for nodes in ["kc wc wc", "sc kc kc", "sc sc wc"] {
            check(nodes, |_| (), &[(Obstacle, "is passing")]);
        }
        let without_leader = |it: &mut ClusterFacts| it.leader = None;
        check("kc kc wc wc", without_leader, &[(Obstacle, "Neither")]);
        check("kc ?c wc", without_leader, &[(Obstacle, "Neither")]);
    }

    #[test]
    fn every_fault_is_named_at_once() {
        let faults = |it: &mut ClusterFacts| {
            it.failed_requests.push(FailedRequest {
                subject: "the quorum",
                node: None,
                why: "denied".to_owned(),
                acl: Some("DESCRIBE"),
            });
            it.node(1).offline_dirs.push("/disk2".to_owned());
            it.node(2).is_fenced = true;
            it.under_replicated.push("a-0".to_owned());
            it.moving.push("b-1".to_owned());
        };
        let wanted = [
            (Unchecked, "the quorum: denied"),
            (Obstacle, "/disk2"),
            (Obstacle, "fenced"),
            (Obstacle, "does not respond"),
            (Obstacle, "a-0"),
            (Obstacle, "b-1"),
        ];
        check("kbc kb ?b", faults, &wanted);
    }
}
