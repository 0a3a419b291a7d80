//! A quorum of controllers in one process, over loopback: leader election, and which records survive the loss of nodes.

use std::time::{Duration, Instant};

use crate::common::{self, Cluster};

const SOON: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
async fn voters_that_start_at_once_elect_one_and_agree() {
    for count in [3, 5] {
        let mut cluster = Cluster::new(count);
        cluster.start_all().await;
        let leader = cluster.active().await;
        cluster.decide(leader, "orders", "1").await;
        cluster.commit("orders", "1").await;
        // The others say who decides, and do not decide themselves.
        for id in cluster.ids().filter(|id| *id != leader) {
            assert_eq!(cluster.refusal(id).await, Some(leader), "node {id}");
        }
        cluster.stop().await;
    }
}

/// Committed records are kept, and a different quorum is refused.
#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_that_was_stopped_goes_on() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    cluster.decide(leader, "orders", "1").await;
    let epoch = cluster.image(leader).epoch;
    cluster.stop().await;

    cluster.start_all().await;
    let leader = cluster.active().await;
    assert!(epoch < cluster.image(leader).epoch, "an epoch has one leader");
    cluster.commit("orders", "1").await;
    cluster.decide(leader, "more", "1").await;
    cluster.commit("more", "1").await;
    cluster.stop().await;

    for voters in [&[1][..], &[1, 2], &[1, 2, 3, 4], &[1, 2, 4]] {
        let why = cluster.refused_with(1, voters).await;
        assert!(why.contains("belongs to a quorum of [1, 2, 3]"), "{voters:?}: {why}");
    }
}

/// No node waits for a timeout: the timeouts here are longer than the test may take.
#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_the_leaders_process_is_noticed_at_once() {
    let mut cluster = Cluster::new(3);
    cluster.timeouts.fetch = SOON * 10;
    cluster.start_all().await;
    let mut times = Vec::new();
    for round in 0..4 {
        let leader = cluster.active().await;
        let value = format!("{round}");
        cluster.decide(leader, "round", &value).await;
        let killed = Instant::now();
        cluster.kill(leader).await;
        let next = cluster.active().await;
        times.push(killed.elapsed());
        assert_ne!(leader, next);
        cluster.commit("round", &value).await;
        cluster.start(leader).await;
        cluster.commit("round", &value).await;
    }
    eprintln!("a leader was replaced after {times:?}");
    cluster.stop().await;
}

/// The two are killed either together, so that the next candidate dies with the leader, or one after the other.
#[tokio::test(flavor = "multi_thread")]
async fn five_voters_go_on_when_two_end() {
    let mut cluster = Cluster::new(5);
    cluster.timeouts.fetch = SOON;
    cluster.start_all().await;
    for at_once in [true, false, true, false] {
        let first = cluster.active().await;
        cluster.decide(first, "before", &first.to_string()).await;
        let killed = Instant::now();
        let second = match at_once {
            true => {
                let next = cluster.ids().find(|id| *id != first).expect("others");
                cluster.kill_all(&[first, next]).await;
                next
            }
            false => {
                cluster.kill(first).await;
                let next = cluster.active().await;
                cluster.kill(next).await;
                next
            }
        };
        let third = cluster.active().await;
        cluster.decide(third, "after", &third.to_string()).await;
        let time = killed.elapsed();
        eprintln!(
            "two of five ended, at once: {at_once}, and the next decision came after {time:?}"
        );
        assert!(time < SOON, "no node waits for a timeout");
        cluster.commit("before", &first.to_string()).await;
        for id in [first, second] {
            cluster.start(id).await;
        }
        cluster.commit("after", &third.to_string()).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_cut_off_decides_nothing_and_follows_when_it_is_back() {
    let mut cluster = Cluster::new(3);
    cluster.timeouts.fetch = Duration::from_millis(500);
    cluster.start_all().await;
    let old = cluster.active().await;
    cluster.decide(old, "orders", "1").await;
    cluster.cut_off(old);
    // The old leader responds once it notices the lost quorum, or learns of the new leader.
    let refused = cluster.try_decide(old, "lost", "1");
    assert!(refused.await.is_err());
    let new = cluster.active_but(old).await;
    cluster.decide(new, "more", "1").await;
    let epoch = cluster.image(new).epoch;

    cluster.connect(old);
    cluster.commit("more", "1").await;
    assert_eq!(cluster.decided(old, "lost"), None);
    assert_eq!(cluster.image(old).epoch, epoch, "it has forced no election");
    assert_eq!(cluster.active().await, new);
    cluster.stop().await;
}

/// The two agree with each other that the leader has gone. That must not cost either of them an epoch.
#[tokio::test(flavor = "multi_thread")]
async fn two_of_five_that_were_cut_off_together_force_no_election() {
    let mut cluster = Cluster::new(5);
    cluster.start_all().await;
    let leader = cluster.active().await;
    cluster.decide(leader, "orders", "1").await;
    cluster.commit("orders", "1").await;
    let epoch = cluster.image(leader).epoch;
    let pair: Vec<i32> = cluster.ids().filter(|id| *id != leader).take(2).collect();
    for other in cluster.ids().filter(|id| !pair.contains(id)) {
        pair.iter().for_each(|id| cluster.part(*id, other));
    }
    for id in &pair {
        cluster.wait_for_leader(*id, None).await;
    }
    for id in &pair {
        // Only the other one's pre-votes arrive.
        cluster.wait_for_responses(*id, 2).await;
    }

    cluster.reunite();
    for id in &pair {
        cluster.wait_for_leader(*id, Some(leader)).await;
    }
    cluster.decide(leader, "more", "1").await;
    cluster.commit("more", "1").await;
    assert_eq!(cluster.image(leader).epoch, epoch);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_is_replaced() {
    let mut cluster = Cluster::new(3);
    cluster.timeouts.fetch = Duration::from_secs(1);
    cluster.start_all().await;
    let old = cluster.active().await;
    let stall = cluster.stall(old);
    assert!(cluster.try_decide(old, "lost", "1").await.is_err());
    let new = cluster.active_but(old).await;
    cluster.decide(new, "more", "1").await;
    drop(stall);
    cluster.commit("more", "1").await;
    cluster.stop().await;
}

/// The last follower is needed for a majority of the others.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_without_a_majority_lets_its_last_follower_go() {
    let mut cluster = Cluster::new(5);
    cluster.timeouts.fetch = Duration::from_secs(1);
    cluster.start_all().await;
    let old = cluster.active().await;
    let others: Vec<i32> = cluster.ids().filter(|id| *id != old).collect();
    cluster.kill(others[0]).await;
    cluster.part(old, others[1]);
    cluster.part(old, others[2]);
    let new = cluster.active_but(old).await;
    cluster.decide(new, "more", "1").await;
    assert_eq!(cluster.decided(new, "more").as_deref(), Some("1"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_writes_a_damaged_checkpoint_anew_for_a_voter_that_needs_it() {
    let mut cluster = Cluster::new(3);
    // The log of a controller that was alone begins behind a checkpoint.
    cluster.start_alone(1).await;
    cluster.decide(1, "orders", "1").await;
    cluster.kill(1).await;
    cluster.start_all().await;
    let leader = cluster.active().await;
    let [empty, _] = cluster.others(leader);
    cluster.kill(empty).await;
    cluster.lose_disk(empty);
    assert!(0 < cluster.damage_checkpoints(leader));
    cluster.start(empty).await;
    cluster.commit("orders", "1").await;
    cluster.stop().await;
}

/// The others do not wait for the end of an append to know that its sender lives.
#[tokio::test(flavor = "multi_thread")]
async fn a_decision_may_take_longer_than_a_silent_leader_has() {
    let mut cluster = Cluster::new(3);
    // On a busy machine these nodes wait for each other's work.
    cluster.timeouts.fetch = Duration::from_secs(5);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let epoch = cluster.image(leader).epoch;
    cluster.slow_down();
    cluster.decide_much(leader, "1").await;
    cluster.commit("much", "1").await;
    assert_eq!(cluster.image(leader).epoch, epoch, "there was no election");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minority_elects_no_leader() {
    let mut cluster = Cluster::new(5);
    cluster.start_all().await;
    let first = cluster.active().await;
    cluster.kill(first).await;
    let second = cluster.active().await;
    cluster.kill(second).await;
    let third = cluster.active().await;
    cluster.decide(third, "orders", "1").await;
    cluster.kill(third).await;
    let left: Vec<i32> = cluster.running().collect();
    for id in &left {
        cluster.wait_for_leader(*id, None).await;
    }
    assert_eq!(cluster.refusal(left[0]).await, None);
    cluster.start(first).await;
    let fourth = cluster.active().await;
    cluster.decide(fourth, "more", "1").await;
    cluster.commit("orders", "1").await;
    cluster.stop().await;
}

/// Its disk was replaced. It may have voted in any term, and what it had may count as committed.
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_comes_back_empty_is_caught_up_before_it_votes() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let (empty, behind) = match cluster.ids().filter(|id| *id != leader).collect::<Vec<_>>()[..] {
        [a, b] => (a, b),
        _ => unreachable!("there are three"),
    };
    // Agreed on by the leader and the one that loses it.
    cluster.kill(behind).await;
    cluster.decide(leader, "orders", "1").await;
    cluster.kill(empty).await;
    cluster.kill(leader).await;
    cluster.lose_disk(empty);

    // The empty voter first waits for the status of all others. Otherwise the two running nodes could elect the one that lacks the topic.
    let starting = cluster.begin_to_start(empty);
    cluster.start(behind).await;
    cluster.wait_for_leader(behind, None).await;
    assert!(!starting.is_finished());
    cluster.start(leader).await;
    cluster.started(empty, starting).await;
    cluster.commit("orders", "1").await;
    // Now it counts again.
    let leader = cluster.active().await;
    let other = cluster.ids().find(|id| ![leader, empty].contains(id));
    cluster.kill(other.expect("the third")).await;
    cluster.decide(leader, "more", "1").await;
    cluster.kill(leader).await;
    cluster.start(other.expect("the third")).await;
    assert_eq!(cluster.active().await, empty);
    cluster.commit("more", "1").await;
    cluster.stop().await;
}

/// Two of three voters are left then, and one of them has everything that the new one may have had.
#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_has_nothing_yet_helps_to_replace_the_leader() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    cluster.decide(leader, "orders", "1").await;
    cluster.commit("orders", "1").await;
    let [empty, other] = cluster.others(leader);
    cluster.kill(empty).await;
    cluster.lose_disk(empty);
    cluster.starve(empty);
    cluster.start(empty).await;
    cluster.kill(leader).await;
    cluster.wait_for_leader(other, Some(other)).await;
    cluster.feed_all();
    assert_eq!(cluster.active().await, other);
    cluster.decide(other, "more", "1").await;
    cluster.commit("more", "1").await;
    cluster.commit("orders", "1").await;
    cluster.stop().await;
}

/// The other one lacks what the leader and the lost disk had committed. Everything goes on when the leader is back.
#[tokio::test(flavor = "multi_thread")]
async fn an_empty_voter_does_not_vote_for_a_candidate_that_lacks_committed_entries() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let [empty, behind] = cluster.others(leader);
    cluster.starve(behind);
    cluster.decide(leader, "orders", "1").await;
    cluster.kill(empty).await;
    cluster.lose_disk(empty);
    cluster.starve(empty);
    cluster.start(empty).await;
    cluster.kill(leader).await;
    cluster.feed_all();
    for id in [empty, behind] {
        cluster.wait_for_leader(id, None).await;
    }
    cluster.start(leader).await;
    cluster.commit("orders", "1").await;
    cluster.stop().await;
}

/// This follows the procedure in docs/cluster.md.
#[tokio::test(flavor = "multi_thread")]
async fn others_join_a_controller_that_was_alone() {
    let mut cluster = Cluster::new(3);
    cluster.start_alone(1).await;
    cluster.decide(1, "orders", "1").await;
    let joining = [2, 3].map(|id| (id, cluster.begin_to_start(id)));
    cluster.kill(1).await;
    cluster.start(1).await;
    for (id, starting) in joining {
        cluster.started(id, starting).await;
    }
    assert_eq!(cluster.active().await, 1, "the others have nothing yet");
    cluster.decide(1, "more", "1").await;
    cluster.commit("more", "1").await;
    cluster.commit("orders", "1").await;
    cluster.assert_same().await;

    cluster.kill(1).await;
    let next = cluster.active().await;
    cluster.decide(next, "last", "1").await;
    cluster.start(1).await;
    cluster.commit("last", "1").await;
    cluster.stop().await;
    let why = cluster.refused_with(1, &[1]).await;
    assert!(why.contains("belongs to a quorum of [1, 2, 3]"), "{why}");
}

/// One of them would lose what it has.
#[tokio::test(flavor = "multi_thread")]
async fn controllers_that_were_alone_do_not_join_each_other() {
    let mut cluster = Cluster::new(3);
    for id in [1, 2] {
        cluster.start_alone(id).await;
        cluster.decide(id, "orders", "1").await;
        cluster.kill(id).await;
    }
    let [_third, first, second] = [3, 1, 2].map(|id| cluster.begin_to_start(id));
    // The first node to notice the conflict exits, and the other one waits for it.
    let (id, why) = tokio::select! {
        why = cluster.why_not(first) => (1, why),
        why = cluster.why_not(second) => (2, why),
    };
    assert!(why.contains("has metadata of the cluster"), "{why}");
    cluster.start_alone(id).await;
    assert_eq!(cluster.decided(id, "orders").as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_voter_that_lags_behind_the_log_gets_a_checkpoint() {
    let mut cluster = Cluster::new(3);
    cluster.snapshot_bytes = 20_000;
    cluster.start_all().await;
    let leader = cluster.active().await;
    cluster.decide(leader, "first", "1").await;
    let late = cluster.ids().find(|id| *id != leader).expect("another");
    cluster.commit("first", "1").await;
    for lose_disk in [false, true] {
        cluster.kill(late).await;
        if lose_disk {
            cluster.lose_disk(late);
        }
        // Raft keeps a thousand entries behind a checkpoint.
        for at in 0..1400 {
            let value = format!("{lose_disk} {at}");
            cluster.decide(leader, "last", &value).await;
        }
        cluster.start(late).await;
        let last = format!("{lose_disk} 1399");
        cluster.commit("last", &last).await;
        assert!(0 < cluster.log_start(late), "its log begins behind a checkpoint");
        cluster.assert_same().await;
        // As it does after a restart.
        cluster.kill(late).await;
        cluster.start(late).await;
        cluster.commit("last", &last).await;
        cluster.assert_same().await;
    }
    cluster.stop().await;
}

/// Two clusters whose addresses were mixed up.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_cluster_is_refused() {
    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let why = cluster.request_as("another-cluster", &[1, 2, 3], leader).await;
    assert!(why.contains("belongs to the cluster"), "{why}");
    let why = cluster.request_as(common::CLUSTER, &[1, 2, 4], leader).await;
    assert!(why.contains("must be the same everywhere"), "{why}");
    cluster.stop().await;
}

/// The journal would stop the controller for an entry whose epoch falls.
#[tokio::test(flavor = "multi_thread")]
async fn an_append_that_contradicts_committed_entries_is_refused() {
    use bytes::BufMut;

    let mut cluster = Cluster::new(3);
    cluster.start_all().await;
    let leader = cluster.active().await;
    let [follower, _] = cluster.others(leader);
    // The header of an append in version 4.
    let mut frame = vec![0x4e, 0x22, 0, 4, 0, 0, 0, 7, 0xff, 0xff];
    frame.put_i32(leader);
    frame.put_i32(follower);
    frame.put_u16(22);
    frame.put_slice(common::CLUSTER.as_bytes());
    // The count of the voters, and their ids.
    [3, 1, 2, 3].into_iter().for_each(|it| frame.put_i32(it));
    // The quorum is static, and there are no identities.
    frame.put_slice(&[0; 4]);
    // A committed vote.
    frame.put_i64(i64::from(cluster.image(leader).epoch) + 100);
    frame.put_i32(leader);
    frame.put_u8(1);
    // It follows entry 1 of epoch 0, and has no commit and no entries.
    frame.put_u8(1);
    frame.put_u64(0);
    frame.put_u64(1);
    frame.put_slice(&[0; 5]);
    let response = cluster.controller(follower).voters().handle(frame.into());
    let response = response.await.unwrap();
    assert!(response.ends_with(b"it has committed other entries"));
    cluster.stop().await;
}
