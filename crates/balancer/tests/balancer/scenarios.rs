//! One goal or one trap in each test.

use balancer::{
    Balancer, BalancerMode, MoveReason, ReplicaMove, TopicPattern, check_leader_racks, directories,
    load::{DiskLoad, FEATURE, LoadReport, ReplicaLoad, WriteRate},
    status::{BalancerCall, BalancerStatus},
    tasks::{BalancerTasks, TaskUpdate},
};
use uuid::Uuid;

use crate::cluster::{Cluster, GIB, MIB, MINUTE_MS, spread_percent};

fn decommission(id: i32) -> BalancerCall {
    BalancerCall::Decommission { id, ignores_racks: false }
}

fn set_factor(topic: &str, factor: usize) -> BalancerCall {
    BalancerCall::SetFactor { topics: vec![topic.to_owned()], factor }
}

/// `brokers` without racks, of which the first three have 12 partitions of 1 GiB with two replicas.
fn loaded(brokers: usize) -> Cluster {
    let mut cluster = Cluster::new(&vec![""; brokers]);
    cluster.stripe("t", 12, 2, 3, GIB);
    cluster
}

fn replica_counts(cluster: &mut Cluster) -> Vec<u64> {
    cluster.plan().brokers.iter().map(|it| it.now.replicas).collect()
}

fn are_all(moves: &[ReplicaMove], reason: MoveReason) -> bool {
    !moves.is_empty() && moves.iter().all(|it| it.reason == reason)
}

#[track_caller]
fn check_refusal(cluster: &mut Cluster, call: BalancerCall, parts: &[&str]) {
    let offset = cluster.image.offset;
    let message = cluster.call(call).unwrap_err();
    assert!(parts.iter().all(|it| message.contains(it)), "{message}");
    assert_eq!(cluster.image.offset, offset);
}

#[test]
fn only_the_mode_continuous_or_a_request_fills_a_new_broker() {
    let mut cluster = loaded(4);
    for mode in [BalancerMode::Off, BalancerMode::Heal] {
        cluster.settings.mode = mode;
        assert_eq!(cluster.settle(), []);
    }
    let planned = cluster.plan();
    assert!(
        planned.brokers.iter().all(|it| (it.after.replicas, it.after.leaders) == (6, 3)),
        "{planned:?}"
    );
    assert_eq!(replica_counts(&mut cluster), [8, 8, 8, 0]);
    cluster.settings.mode = BalancerMode::Continuous;
    cluster.settle();
    assert_eq!(replica_counts(&mut cluster), [6, 6, 6, 6]);
    assert_eq!(BalancerTasks::of(&cluster.image), BalancerTasks::default());
}

#[test]
fn a_rolling_restart_and_a_load_that_wavers_move_nothing() {
    let mut cluster = loaded(4);
    cluster.settings.mode = BalancerMode::Continuous;
    cluster.settle();
    for id in 1..=4 {
        cluster.set_fenced(id, true);
        cluster.now += 29 * MINUTE_MS;
        assert_eq!(cluster.settle(), []);
        cluster.set_fenced(id, false);
        cluster.loads.values_mut().step_by(2).for_each(|(size, _)| *size += 20 * MIB);
        assert_eq!(cluster.settle(), []);
    }
}

#[test]
fn a_plan_says_why_the_numbers_of_replicas_stay_uneven() {
    for (disk_bytes, why) in [(31 * GIB, "has no room"), (1024 * GIB, "less even")] {
        let mut cluster = Cluster::new(&[]);
        (1..=2).for_each(|id| cluster.add_broker(id, "", disk_bytes));
        cluster.add_topic("small", (0..24).map(|_| (vec![1], GIB)));
        cluster.add_topic("large", [(vec![2], 24 * GIB)]);
        let plan = cluster.plan();
        assert!(
            plan.obstacles.iter().any(|it| it.starts_with("Broker 1 keeps") && it.contains(why)),
            "{plan:?}"
        );
    }
    assert_eq!(loaded(4).plan().obstacles, [""; 0]);
}

#[test]
fn an_old_report_does_not_repeat_moves() {
    let mut cluster = loaded(4);
    let old = cluster.reports();
    cluster.balance();
    let plan = cluster
        .with(&old, |balancer, input| balancer.call(input, &BalancerCall::Plan { moves_max: 9 }));
    assert_eq!(plan.unwrap().status.planned, []);
}

#[test]
fn write_rates_are_evened_out_and_bytes_follow_the_sizes_of_the_disks() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.stripe("t", 40, 1, 2, MIB);
    cluster.loads.values_mut().step_by(2).for_each(|(_, rate)| *rate = MIB);
    cluster.loads.values_mut().for_each(|(size, _)| *size = 1000);
    cluster.balance();
    assert!(spread_percent(cluster.plan().brokers.iter().map(|it| it.now.write_rate)) <= 10.0);

    let mut cluster = Cluster::new(&[""]);
    cluster.add_broker(2, "", 3 * 1024 * GIB);
    cluster.stripe("t", 40, 1, 2, GIB);
    cluster.balance();
    assert_eq!(replica_counts(&mut cluster), [10, 30]);
}

#[test]
fn a_decommission_empties_a_broker_which_is_unregistered_once_it_has_ended() {
    let mut cluster = loaded(4);
    cluster.settings.exclude_topics.extend(TopicPattern::new("t"));
    cluster.call(decommission(3)).unwrap();
    assert!(are_all(&cluster.settle(), MoveReason::Decommission));
    assert_eq!(replica_counts(&mut cluster), [8, 8, 0, 8]);
    cluster.settings.exclude_topics.clear();
    assert!(cluster.balance().iter().all(|it| it.added().is_none()));
    cluster.set_fenced(3, true);
    assert_eq!(cluster.round().actions.unregister, [0; 0]);
    cluster.ended.insert(3);
    assert_eq!(cluster.round().actions.unregister, [3]);
}

#[test]
fn a_decommission_is_refused_with_names_if_it_cannot_end() {
    check_refusal(&mut loaded(3), decommission(9), &["Broker 9 is not registered", "1, 2, 3"]);
    check_refusal(&mut Cluster::new(&[""]), decommission(1), &["last broker"]);

    let mut cluster = Cluster::new(&["a", "a", "b"]);
    cluster.add_topic("wide", [(vec![1, 3], GIB)]);
    check_refusal(&mut cluster, decommission(3), &["fewer racks", "wide-0"]);
    cluster.disks.insert(2, GIB);
    check_refusal(&mut cluster, decommission(1), &["room", "wide-0"]);
    cluster.add_topic("all", [(vec![1, 2, 3], 0)]);
    check_refusal(&mut cluster, decommission(2), &["have a replica already", "all-0"]);

    let mut cluster = loaded(4);
    cluster.add_topic("single", [(vec![3], GIB)]);
    cluster.set_fenced(3, true);
    check_refusal(&mut cluster, decommission(3), &["no leader", "single-0"]);
}

#[test]
fn a_cancellation_restores_the_replicas_and_leaves_no_task() {
    for (start, end) in [
        (decommission(3), BalancerCall::Recommission { id: 3 }),
        (BalancerCall::Execute, BalancerCall::Cancel),
        (set_factor("t", 3), BalancerCall::Cancel),
    ] {
        let mut cluster = loaded(4);
        let replicas = |cluster: &Cluster| {
            Vec::from_iter(cluster.partitions().iter().map(|(_, it)| it.replicas.clone()))
        };
        let before = replicas(&cluster);
        cluster.call(start).unwrap();
        assert_ne!(cluster.round().actions.start, []);
        cluster.call(end).unwrap();
        assert_eq!(cluster.settle(), []);
        assert_eq!(
            (replicas(&cluster), BalancerTasks::of(&cluster.image)),
            (before, BalancerTasks::default())
        );
    }
}

#[test]
fn a_dead_broker_is_replaced_after_its_time_which_a_new_controller_counts_anew() {
    let mut cluster = loaded(4);
    cluster.settings.mode = BalancerMode::Heal;
    cluster.set_fenced(3, true);
    cluster.now += 29 * MINUTE_MS;
    cluster.balancer = Balancer::default();
    assert_eq!(cluster.settle(), []);
    cluster.now += 29 * MINUTE_MS;
    assert_eq!(cluster.settle(), []);
    cluster.now += MINUTE_MS;
    cluster.ended.insert(3);
    assert!(are_all(&cluster.settle(), MoveReason::DeadBroker));
    assert_eq!(replica_counts(&mut cluster), [8, 8, 0, 8]);
}

#[test]
fn nothing_heals_while_more_than_a_third_of_the_brokers_are_offline() {
    let mut cluster = Cluster::new(&[""; 5]);
    cluster.stripe("t", 10, 3, 5, GIB);
    cluster.settings.mode = BalancerMode::Heal;
    [4, 5].into_iter().for_each(|id| cluster.set_fenced(id, true));
    cluster.now += 60 * MINUTE_MS;
    assert_eq!(cluster.settle(), []);
    assert!(cluster.plan().obstacles[0].contains("more than a third"));
}

#[test]
fn healing_spreads_replicas_over_racks_and_relieves_a_disk_by_no_more_than_it_must() {
    let mut cluster = Cluster::new(&["a", "a", "b"]);
    cluster.settings.mode = BalancerMode::Heal;
    cluster.stripe("t", 4, 2, 2, GIB);
    assert!(are_all(&cluster.settle(), MoveReason::Racks));
    assert!(cluster.partitions().iter().all(|(_, it)| cluster.rack_count(&it.replicas) == 2));

    let mut cluster = Cluster::new(&["", ""]);
    cluster.settings.mode = BalancerMode::Heal;
    cluster.stripe("t", 9, 1, 1, 100 * GIB);
    assert!(are_all(&cluster.settle(), MoveReason::DiskLimit));
    assert_eq!(replica_counts(&mut cluster), [8, 1]);
}

#[test]
fn a_move_to_a_broker_that_stays_offline_is_cancelled_and_goes_to_another_broker() {
    let mut cluster = loaded(5);
    cluster.call(decommission(3)).unwrap();
    let started = cluster.round().actions.start;
    let doomed = started.iter().filter(|it| it.added() == Some(4)).count();
    cluster.set_fenced(4, true);
    assert_eq!(cluster.round().actions.cancel, []);
    cluster.now += MINUTE_MS;
    assert!(0 < doomed && cluster.round().actions.cancel.len() == doomed);
    cluster.settle();
    assert_eq!(replica_counts(&mut cluster)[2..4], [0, 0]);
}

#[test]
fn a_deleted_topic_and_an_operators_reassignment_hold_up_nothing_else() {
    let mut cluster = loaded(4);
    cluster.stripe("gone", 6, 2, 3, 2 * GIB);
    let stuck = cluster.key("t", 1);
    cluster.set(stuck, vec![2, 3, 1], vec![1], Vec::new(), 2);
    cluster.call(decommission(3)).unwrap();
    cluster.round();
    cluster.delete_topic("gone");
    cluster.settle();
    let status = cluster.plan();
    assert_eq!(status.broker(3).unwrap().now.replicas, 1);
    assert!(
        status.obstacles[0].ends_with("an operator's reassignment is in progress (t-1)."),
        "{status:?}"
    );
    assert!(BalancerTasks::of(&cluster.image).moves.is_empty());
}

#[test]
fn a_partition_that_an_operator_has_moved_rests_for_an_hour() {
    let mut cluster = loaded(4);
    cluster.settings.mode = BalancerMode::Continuous;
    cluster.partitions().iter().for_each(|(key, _)| cluster.balancer.leave_alone(*key, 0));
    assert_eq!(cluster.settle(), []);
    cluster.now += 60 * MINUTE_MS;
    assert_ne!(cluster.settle(), []);
}

#[test]
fn a_broker_without_the_balancer_is_no_target() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.register(3, "", &[]);
    cluster.stripe("t", 4, 2, 2, GIB);
    assert_eq!(cluster.balance(), []);
    check_refusal(&mut cluster, decommission(2), &["broker 3", "Apache Kafka"]);
}

#[test]
fn one_node_grows_to_three_with_even_leaders_and_shrinks_again() {
    let mut cluster = Cluster::new(&["", "", ""]);
    cluster.stripe("__consumer_offsets", 30, 1, 1, MIB);
    check_refusal(&mut cluster, set_factor("__consumer_offsets", 4), &["between 1 and 3"]);
    check_refusal(&mut cluster, set_factor("none", 2), &["does not exist"]);
    cluster.call(set_factor("__consumer_offsets", 3)).unwrap();
    cluster.settle();
    let status = cluster.plan();
    assert!(
        status.factors.is_empty()
            && status.brokers.iter().all(|it| (it.now.replicas, it.now.leaders) == (30, 10)),
        "{status:?}"
    );

    cluster.configure("__consumer_offsets", "min.insync.replicas", "2");
    check_refusal(&mut cluster, set_factor("__consumer_offsets", 1), &["min.insync.replicas=2"]);
    cluster.call(set_factor("__consumer_offsets", 2)).unwrap();
    cluster.settle();
    assert_eq!(replica_counts(&mut cluster), [20, 20, 20]);
}

#[test]
fn leaders_are_evened_out_between_brokers_that_share_no_partition() {
    let mut cluster = Cluster::new(&[""; 4]);
    // Broker 1 leads three, and broker 3 leads one.
    let ring = [[1, 2], [1, 2], [1, 4], [2, 3], [2, 3], [3, 4], [4, 3], [4, 1]];
    cluster.add_topic("t", ring.map(|it| (it.to_vec(), GIB)));
    assert!(are_all(&cluster.balance(), MoveReason::Leaders));
    let brokers = cluster.plan().brokers;
    assert!(brokers.iter().all(|it| it.now.leaders == 2), "{brokers:?}");
}

#[test]
fn the_leaders_of_an_internal_topic_change_one_at_a_time() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.add_topic("__consumer_offsets", vec![(vec![1, 2], 0); 10]);
    cluster.call(BalancerCall::Execute).unwrap();
    assert_eq!(cluster.round().actions.start.len(), 1);
}

#[test]
fn leaders_go_to_their_racks_in_any_mode_and_return_after_a_failover() {
    let mut cluster = Cluster::new(&["a", "b", "c"]);
    cluster.stripe("t", 6, 3, 3, GIB);
    cluster.configure("t", "sordini.leader.racks", "c,a");
    let are_led = |cluster: &Cluster, leader| {
        cluster.partitions().iter().all(|(_, it)| it.leader == leader && it.replicas == [3, 1, 2])
    };
    assert!(are_all(&cluster.settle(), MoveReason::LeaderRacks) && are_led(&cluster, 3));
    assert_eq!(cluster.balance(), []);
    cluster.set_fenced(3, true);
    assert!(cluster.settle().is_empty() && are_led(&cluster, 1));
    cluster.set_fenced(3, false);
    cluster.settle();
    assert!(are_led(&cluster, 3));
    assert!(
        check_leader_racks(&cluster.image, "a, x")
            .unwrap_err()
            .ends_with("rack 'x'. The racks are: a, b, c.")
    );
}

#[test]
fn a_broker_relieves_a_disk_by_the_smallest_replica_that_suffices_and_fits() {
    let replica = |size_bytes: u64| ReplicaLoad {
        key: (Uuid::nil(), size_bytes.try_into().unwrap()),
        size_bytes,
        write_rate: WriteRate::default(),
    };
    let disk = |sizes: &[u64]| DiskLoad {
        total_bytes: 1000,
        other_bytes: 0,
        takes_replicas: true,
        replicas: sizes.iter().map(|it| replica(*it)).collect(),
    };
    let relieve = |full: &[u64], other: &[u64]| {
        let chosen = directories::relieve(
            &LoadReport::new(vec![disk(full), disk(other)]),
            &Cluster::new(&[]).settings,
            |_| true,
        );
        chosen.map(|((_, size), disk)| (size, disk))
    };
    assert_eq!(relieve(&[50, 150, 700], &[]), Some((150, 1)));
    assert_eq!(relieve(&[50, 150, 700], &[700]), Some((50, 1)));
    assert_eq!(relieve(&[50, 750], &[]), None);
}

#[test]
fn a_move_that_cannot_end_is_named_or_cancelled() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.add_topic("t", [(vec![1], GIB)]);
    cluster.call(decommission(1)).unwrap();
    cluster.round();
    cluster.round();
    // The target's reports never have the replica.
    cluster.now += 5 * MINUTE_MS;
    let round = cluster.round();
    assert!(
        round.status.obstacles[0].contains("copied nothing") && round.actions.cancel.len() == 1,
        "{round:?}"
    );
    cluster.round();
    cluster.set_fenced(1, true);
    assert!(cluster.round().status.obstacles[0].contains("no leader"));

    let mut cluster = loaded(4);
    cluster.set(cluster.key("t", 1), vec![2, 4, 3], vec![4], vec![3], 2);
    assert!(
        cluster.call(decommission(3)).unwrap().obstacles[0].contains("an operator's reassignment")
    );
}

#[test]
fn the_room_on_a_cordoned_disk_does_not_count() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.stripe("t", 6, 1, 1, 100 * GIB);
    let disk =
        |takes_replicas| DiskLoad { total_bytes: 500 * GIB, takes_replicas, ..DiskLoad::default() };
    let mut reports = cluster.reports();
    reports.insert(2, LoadReport::new(vec![disk(true), disk(false)]).into());
    let refused = cluster.with(&reports, |balancer, input| balancer.call(input, &decommission(1)));
    assert!(refused.unwrap_err().contains("room"));
}

#[test]
fn an_emptied_broker_that_runs_is_no_work() {
    let mut cluster = loaded(4);
    cluster.call(decommission(3)).unwrap();
    cluster.settle();
    assert!(!cluster.balancer.observe(&cluster.image, &cluster.settings, cluster.now));
}

#[test]
fn moves_without_a_leader_hold_no_slot_and_count_as_no_progress() {
    let mut cluster = Cluster::new(&["", "", ""]);
    cluster.add_topic("single", vec![(vec![3], 2 * GIB); 8]);
    cluster.add_topic("t", vec![(vec![1, 3], GIB); 4]);
    cluster.settings.moves_per_broker = 1;
    cluster.call(decommission(3)).unwrap();
    let suspended = cluster.round().actions.start.remove(0);
    assert_eq!(suspended.topic, "single");
    cluster.set_fenced(3, true);
    cluster.settle();
    assert_eq!(cluster.partition(cluster.key("t", 3)).replicas, [1, 2]);

    cluster.now += 60 * MINUTE_MS;
    let round = cluster.round();
    assert!(round.actions.is_empty(), "{round:?}");
    assert_eq!((round.status.remaining_count(), round.status.remaining_bytes), (0, 0));
    assert_eq!(
        round.status.obstacles.last().unwrap(),
        "Moves that have begun cannot go on: partitions have no leader, so nothing can be copied (single-0)."
    );
    cluster.call(BalancerCall::Recommission { id: 3 }).unwrap();
    assert_eq!(cluster.partition(suspended.key()).replicas, [3]);
}

#[test]
fn racks_that_a_rolling_restart_adds_count_once_all_brokers_have_one() {
    let mut cluster = Cluster::new(&[""; 4]);
    cluster.settings.mode = BalancerMode::Heal;
    cluster.stripe("t", 8, 2, 4, GIB);
    for (id, rack) in [(1, "a"), (2, "a"), (3, "b")] {
        cluster.register(id, rack, &[FEATURE]);
        cluster.configure("t", "sordini.leader.racks", "a");
        assert!(cluster.settle().iter().all(|it| it.added().is_none()));
        let waits = format!("all brokers have broker.rack, which broker {} lacks.", id + 1);
        assert!(cluster.round().status.obstacles[0].ends_with(&waits));
    }
    cluster.register(4, "b", &[FEATURE]);
    cluster.settle();
    assert_eq!(replica_counts(&mut cluster), [4; 4]);
    assert!(cluster.partitions().iter().all(|(_, it)| cluster.rack_count(&it.replicas) == 2));
}

#[test]
fn the_only_broker_with_a_rack_attracts_no_repairs() {
    let mut cluster = loaded(5);
    cluster.register(5, "a", &[FEATURE]);
    cluster.call(decommission(3)).unwrap();
    cluster.settle();
    assert_eq!(replica_counts(&mut cluster), [8, 8, 0, 4, 4]);
}

/// The elections in an internal topic take a round each.
#[test]
fn after_a_rolling_restart_the_real_leaders_are_shown_and_a_balancing_elects() {
    let mut cluster = Cluster::new(&["", "", ""]);
    cluster.stripe("t", 294, 3, 3, MIB);
    cluster.stripe("__consumer_offsets", 6, 3, 3, MIB);
    for id in 1..=3 {
        cluster.set_fenced(id, true);
        cluster.set_fenced(id, false);
    }
    let leaders = |status: BalancerStatus| {
        Vec::from_iter(status.brokers.iter().map(|it| (it.now.leaders, it.after.leaders)))
    };
    assert_eq!(
        leaders(cluster.call(BalancerCall::Describe).unwrap()),
        [(200, 200), (100, 100), (0, 0)]
    );
    assert_eq!(leaders(cluster.plan()), [(200, 100), (100, 100), (0, 100)]);
    assert!(cluster.balance().iter().all(|it| it.before == it.after));
    assert_eq!(leaders(cluster.plan()), [(100, 100); 3]);
}

#[test]
fn an_election_that_the_controller_drops_does_not_keep_a_balancing_from_ending() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.stripe("t", 2, 2, 2, MIB);
    cluster.set(cluster.key("t", 0), vec![1, 2], Vec::new(), Vec::new(), 2);
    cluster.call(BalancerCall::Execute).unwrap();
    assert_eq!(cluster.with(&cluster.reports(), Balancer::round).actions.start.len(), 1);
    assert_eq!(cluster.round().actions.updates, [TaskUpdate::Balance(false)]);
}

#[test]
fn another_replica_in_the_leaders_rack_stands_in_for_the_first() {
    let mut cluster = Cluster::new(&["a", "a", "b"]);
    cluster.add_topic("t", [(vec![1, 2, 3], GIB)]);
    cluster.configure("t", "sordini.leader.racks", "a");
    cluster.set_fenced(1, true);
    cluster.set_fenced(2, true);
    cluster.set_fenced(2, false);
    assert!(are_all(&cluster.settle(), MoveReason::LeaderRacks));
    let partition = cluster.partition(cluster.key("t", 0));
    assert_eq!((partition.leader, &partition.replicas[..]), (2, &[1, 2, 3][..]));
}
