//! Outages with an operator in between, which the cases do not have.

use std::fs;

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ListPartitionReassignmentsRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    create_topics_request::CreatableReplicaAssignment,
};

use crate::{
    case::{Case, Disk::*},
    cluster::{Cluster, Partition, Program, eventually},
    common::{Client, nodes::brokers, roaming::are_in_sync, topic_name, wait::until},
    judge::{serves, settle},
    operator::{self, leader_election},
};

const UNSYNCED: Partition = ("unsynced", 0);
const SYNCED: Partition = ("synced", 0);

#[test]
fn two_voters_without_their_volumes_elect_no_controller_and_work_with_them() {
    let mut cluster = after(&Case::of(&[Killed; 3]).with_behind(1));
    let volume = |cluster: &Cluster, id| cluster.nodes.home(id).join("volume");
    for id in [2, 3] {
        fs::rename(cluster.data(id), volume(&cluster, id)).expect("unmounted");
    }
    (1..=3).for_each(|id| cluster.start(id));
    for id in [2, 3] {
        until(|| cluster.has_logged(id, "the controllers [2, 3] have no metadata"));
    }
    assert!(!cluster.has_logged(1, "is the active controller"));

    for id in [2, 3] {
        cluster.kill(id);
        fs::remove_dir_all(cluster.data(id)).expect("the mount point is hidden");
        fs::rename(volume(&cluster, id), cluster.data(id)).expect("mounted");
        cluster.start(id);
    }
    until(|| serves(&cluster, UNSYNCED, cluster.acknowledged));
}

#[test]
fn revert_replays_the_journal_of_a_directory_without_metadata() {
    let Some(cluster) = Cluster::after(&Case::of(&[LostPower]), Program::Sordini, None) else {
        return;
    };
    assert!(cluster.stored(1, SYNCED) < cluster.acknowledged);
    let segment = cluster.data(1).join("synced-0/00000000000000000000.log");
    let dumped = operator::sordini(&format!("dump-log --files {}", segment.display()));
    // It fails if the power cut has torn the segment.
    let (Ok(dumped) | Err(dumped)) = dumped;
    assert!(dumped.contains("may have further records"), "{dumped}");
    let config = operator::config(
        &cluster,
        1,
        "process.roles=broker\nlisteners=PLAINTEXT://:9092\ncontroller.quorum.voters=2@localhost:9093",
    );
    operator::sordini(&format!("migrate revert {config}")).expect("it is reverted");
    assert_eq!(cluster.stored(1, SYNCED), cluster.acknowledged);
}

/// The last records are seconds old, so no checkpoint of node 3 calls them committed.
#[test]
fn what_is_cut_after_a_forced_election_is_kept() {
    let Some(mut cluster) =
        Cluster::after(&Case::of(&[LostPower, LostPower, Killed]), Program::Sordini, None)
    else {
        return;
    };
    (1..=2).for_each(|id| cluster.start(id));
    settle(&cluster);
    let shown =
        leader_election(&cluster, "--dry-run --topic unsynced --partition 0").expect("a table");
    let row = format!("unsynced 0 2 {}", cluster.stored(2, UNSYNCED));
    assert!(shown.lines().any(|it| it.split_whitespace().take(4).eq(row.split(' '))), "{shown}");
    assert!(operator::elect(&cluster));
    cluster.start(3);
    until(|| cluster.client(3).is_some_and(|mut it| are_in_sync(&mut it)));
    assert_eq!(
        cluster.stored(3, UNSYNCED) + i64::try_from(cluster.kept(3, UNSYNCED).len()).expect("few"),
        cluster.acknowledged
    );
}

#[test]
fn one_command_elects_a_replica_of_a_thousand_partitions_and_of_the_internal_topics() {
    let mut cluster = Cluster::new(
        &Case::of(&[Killed; 3]),
        Program::Sordini,
        "sordini.registry.listener=127.0.0.1:0",
    )
    .expect("it needs no file system");
    let mut client = cluster.nodes.client(2);
    let replicas = vec![BrokerId(3), BrokerId(1)];
    let mut request = Client::new_topic("many", -1, &[]);
    let assignment = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(replicas.clone())
    };
    request.topics[0].replication_factor = -1;
    request.topics[0].assignments = (0..1000).map(assignment).collect();
    let created = client.call(7, &request.with_timeout_ms(60_000));
    assert_eq!(created.topics[0].error_code, 0);
    let schemas =
        ReassignableTopic::default().with_name(topic_name("_schemas")).with_partitions(vec![
            ReassignablePartition::default().with_replicas(Some(replicas.clone())),
        ]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![schemas]);
    until(|| client.call(0, &request).responses[0].partitions[0].error_code == 0);
    let moves = ListPartitionReassignmentsRequest::default().with_topics(None);
    until(|| client.call(0, &moves).topics.is_empty());
    // With a minimum of two, node 1 would stay eligible.
    operator::sordini(&format!(
        "configs --bootstrap-server {} --alter --topic _schemas --add-config min.insync.replicas=1",
        cluster.nodes.addresses(2)[0]
    ))
    .expect("it is altered");
    cluster.kill(1);
    cluster.nodes.until("node 1 is fenced", 2, |it| brokers(it) == [2, 3]);
    cluster.kill(3);
    cluster.start(1);

    let until_shown = |text: &str| {
        eventually(|| {
            let shown = leader_election(&cluster, "--dry-run")?;
            shown.contains(text).ok_or(shown)
        })
    };
    until_shown("Each of 1001 partitions waits for a broker of [3]");
    let refusal =
        leader_election(&cluster, "--election-type unclean --topic _schemas --partition 0")
            .expect_err("it must not lose records");
    assert!(refusal.contains("--dry-run"), "{refusal}");
    until(|| {
        leader_election(&cluster, "--election-type unclean --all-topic-partitions --replica 1")
            .is_ok()
    });
    until_shown("No partition waits for a leader.");
}

fn after(case: &Case) -> Cluster {
    Cluster::after(case, Program::Sordini, None).expect("it needs no file system")
}
