//! Membership changes: adding and removing voters, also while nodes are killed or partitioned.

use std::{collections::BTreeSet, time::Duration};

use cluster::ConfigResource;
use controller::{
    active::{Controller, NewVoter},
    error::{ChangeRefusal, RefusalCause},
};
use protocol::program::Part;
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::common::{Cluster, set, within};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_single_voter_grows_to_three_and_hands_over_until_another_is_alone() {
    let mut cluster = Cluster::new(3);
    cluster.initial = vec![1];
    cluster.start_all().await;
    add(&mut cluster, 2).await;
    add(&mut cluster, 3).await;
    assert_eq!(recorded(&cluster, 1), [1, 2, 3]);
    for _ in 0..2 {
        let leader = cluster.active().await;
        cluster.decide(leader, "last", &leader.to_string()).await;
        remove(&cluster, leader).await.unwrap();
        cluster.kill(leader).await;
        cluster.commit("last", &leader.to_string()).await;
    }
    let last = cluster.active().await;
    assert_eq!(recorded(&cluster, last), [last]);
    assert_eq!(remove(&cluster, last).await.unwrap_err().reason, RefusalCause::VoterNotFound);
    cluster.kill(last).await;
    cluster.start(last).await;
    cluster.decide(last, "more", "1").await;
    cluster.assert_one_leader_in_each_epoch();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_that_would_harm_the_quorum_are_refused() {
    let mut cluster = Cluster::new(4);
    cluster.initial = vec![1, 2, 3];
    cluster.start_all().await;
    let leader = cluster.active().await;
    let mut others = (1..=3).filter(|id| *id != leader);
    let (down, up) = (others.next().unwrap(), others.next().unwrap());
    cluster.kill(down).await;
    let why = remove(&cluster, up).await.unwrap_err();
    assert!(why.to_string().contains(&format!("[{down}] do not respond")), "{why}");

    let controller = cluster.controller(leader);
    let removed = controller.remove_voter(down, Uuid::from_u128(7)).await;
    assert_eq!(removed.unwrap().unwrap_err().reason, RefusalCause::VoterNotFound);
    let reason =
        async |voter| controller.add_voter(voter, TIMEOUT).await.unwrap().unwrap_err().reason;
    assert_eq!(reason(cluster.voter(down)).await, RefusalCause::DuplicateVoter);
    assert_eq!(reason(cluster.voter(4)).await, RefusalCause::RequestTimedOut);
    let _observer = cluster.begin_to_start(4);
    let on_another_disk = NewVoter { directory: Uuid::from_u128(7), ..cluster.voter(4) };
    // It may not listen yet.
    within(
        async { while reason(on_another_disk.clone()).await != RefusalCause::InvalidRequest {} },
        "a refusal",
    )
    .await;
    assert_eq!(recorded(&cluster, leader), [1, 2, 3]);
    remove(&cluster, down).await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_static_quorum_does_not_change() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    assert_eq!(remove(&cluster, 3).await.unwrap_err().reason, RefusalCause::UnsupportedVersion);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_disk_has_no_vote_in_a_static_quorum() {
    a_replaced_disk_has_no_vote(Vec::new()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replaced_disk_has_no_vote_in_a_dynamic_quorum() {
    a_replaced_disk_has_no_vote(vec![1, 2, 3]).await;
}

async fn a_replaced_disk_has_no_vote(initial: Vec<i32>) {
    let mut cluster = Cluster::new(3);
    cluster.initial = initial;
    cluster.start_all().await;
    cluster.kill(3).await;
    let old = cluster.swap_disk(3, None);
    let replace = async |cluster: &mut Cluster| {
        if cluster.initial.is_empty() {
            return cluster.start(3).await;
        }
        let leader = settle(cluster, &mut Vec::new(), "settled".to_owned()).await;
        let directory = cluster.image(leader).voter(3).unwrap().voter_directory_id;
        let removed = cluster.controller(leader).remove_voter(3, directory).await;
        removed.unwrap().unwrap();
        add(cluster, 3).await;
    };
    replace(&mut cluster).await;
    settle(&cluster, &mut Vec::new(), "replaced".to_owned()).await;
    cluster.commit("replaced", "1").await;
    cluster.kill(2).await;
    settle(&cluster, &mut Vec::new(), "without 2".to_owned()).await;
    cluster.kill_all(&[1, 3]).await;

    cluster.swap_disk(3, Some(old));
    cluster.start(2).await;
    cluster.start(3).await;
    let observes = async {
        while cluster.controller(3).voters().part() != Part::Observer {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = observes => (),
        id = cluster.active() => panic!("node {id} is elected with the vote of the old disk"),
    }
    cluster.start(1).await;
    let leader = settle(&cluster, &mut Vec::new(), "with 1".to_owned()).await;
    assert!(cluster.decided(leader, "without 2").is_some());
    cluster.kill(3).await;
    cluster.start(3).await;
    assert_eq!(cluster.controller(3).voters().part(), Part::Observer);

    // As the warning advises.
    cluster.kill(3).await;
    std::fs::remove_dir_all(cluster.dir(3).join("__cluster_metadata-0")).unwrap();
    replace(&mut cluster).await;
    cluster.commit("without 2", "1").await;
    cluster.kill(1).await;
    settle(&cluster, &mut Vec::new(), "without 1".to_owned()).await;
    cluster.stop().await;
}

/// `KILLS` is the number of faults, and `SEED` chooses them. Each comes while a change and a decision are under way.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_committed_is_lost_while_voters_change_under_faults() {
    let number = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let mut seed: u64 = number("SEED", 1);
    let mut below = |count: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(seed >> 33).unwrap() % count
    };
    let mut cluster = Cluster::new(5);
    cluster.initial = vec![1, 2, 3];
    cluster.timeouts.fetch = Duration::from_secs(1);
    cluster.snapshot_bytes = 5_000;
    cluster.start_all().await;
    for id in [4, 5] {
        add(&mut cluster, id).await;
    }
    let (ids, mut committed) = (Vec::from_iter(cluster.ids()), Vec::new());
    for round in 0..number("KILLS", 8) {
        let leader = settle(&cluster, &mut committed, format!("before {round}")).await;
        let (controller, voters) = (cluster.controller(leader).clone(), recorded(&cluster, leader));
        let voter = cluster.voter(ids[below(ids.len())]);
        let victim = [leader, voter.id, ids[below(ids.len())]][below(3)];
        let mut work = JoinSet::new();
        work.spawn(change(controller.clone(), voter, voters));
        // Decisions pass the time, so that the fault comes at any step of the change.
        for step in 0..below(4) {
            let name = format!("during {round} {step}");
            committed.extend(decide(&controller, &name).await.then_some(name));
        }
        let is_killed = below(2) == 0;
        match is_killed {
            true => cluster.kill(victim).await,
            false => cluster.cut_off(victim),
        }
        let name = format!("after {round}");
        for id in cluster.running().collect::<Vec<_>>() {
            let (controller, name) = (cluster.controller(id).clone(), format!("{name} {id}"));
            work.spawn(async move { decide(&controller, &name).await.then_some(name) });
        }
        committed.extend(work.join_all().await.into_iter().flatten());
        drop(controller);
        match is_killed {
            true => cluster.start(victim).await,
            false => cluster.connect(victim),
        }
    }
    let leader = settle(&cluster, &mut committed, "at the end".to_owned()).await;
    for id in recorded(&cluster, leader) {
        let mut images = cluster.controller(id).watch();
        let is_there = images.wait_for(|it| crate::common::find(it, "at the end").is_some());
        drop(within(is_there, "the last decision").await.unwrap());
        let lost: Vec<_> =
            committed.iter().filter(|name| cluster.decided(id, name).is_none()).collect();
        assert_eq!(lost, [""; 0], "node {id}");
    }
    cluster.assert_one_leader_in_each_epoch();
    cluster.stop().await;
}

/// Removes a voter, or adds a node that is none. The outcome does not matter.
async fn change(controller: Controller, voter: NewVoter, voters: Vec<i32>) -> Option<String> {
    let _ = match voters.contains(&voter.id) {
        true => controller.remove_voter(voter.id, voter.directory).await,
        false => controller.add_voter(voter, Duration::from_secs(2)).await,
    };
    None
}

/// Is the decision acknowledged?
async fn decide(controller: &Controller, name: &str) -> bool {
    let changes = vec![(ConfigResource::all_brokers(), vec![set(name, "1")])];
    within(controller.alter_configs(changes, false), "a response").await.is_ok()
}

/// Returns the controller that has made one more decision.
async fn settle(cluster: &Cluster, committed: &mut Vec<String>, name: String) -> i32 {
    let deciding = async {
        loop {
            let leader = cluster.active().await;
            if decide(cluster.controller(leader), &name).await {
                return leader;
            }
        }
    };
    let leader = within(deciding, "a decision").await;
    committed.push(name);
    leader
}

/// Starts a node as an observer, and adds it.
async fn add(cluster: &mut Cluster, id: i32) {
    let starting = cluster.begin_to_start(id);
    // It may not listen yet.
    let adding = async {
        loop {
            let controller = cluster.controller(cluster.active().await);
            if let Ok(Ok(())) = controller.add_voter(cluster.voter(id), TIMEOUT).await {
                return;
            }
        }
    };
    within(adding, "a new voter").await;
    cluster.started(id, starting).await;
}

/// Repeats the request at the next active controller, as a broker does.
async fn remove(cluster: &Cluster, id: i32) -> Result<(), ChangeRefusal> {
    let removing = async {
        loop {
            let controller = cluster.controller(cluster.active().await);
            if let Ok(removed) = controller.remove_voter(id, cluster.voter(id).directory).await {
                return removed;
            }
        }
    };
    within(removing, "a removal").await
}

/// The voters in a node's metadata.
fn recorded(cluster: &Cluster, id: i32) -> Vec<i32> {
    let image = cluster.image(id);
    Vec::from_iter(BTreeSet::from_iter(image.voters("CONTROLLER").map(|(id, ..)| id)))
}
