//! The mode `continuous` over hours, under a load that swings but does not shift.

use balancer::{Balancer, BalancerMode, MoveReason, ReplicaMove};
use cluster::PartitionKey;

use crate::{
    cluster::{Cluster, GIB, MIB, MINUTE_MS},
    random::{Random, for_seeds},
};

const HOUR_MS: i64 = 60 * MINUTE_MS;

/// Between two looks at the load. It is no divisor of a minute, so that the looks fall on all phases of a swing.
const STEP_MS: i64 = 23_000;

/// A partition under `retention.bytes`: it grows, and loses a segment once in each period.
struct Hot {
    key: PartitionKey,
    retained_bytes: u64,
    bytes_per_second: u64,
    period_s: u64,
    phase_s: u64,
}

impl Hot {
    /// Its size, and a write rate that wavers by a fifth.
    fn load(&self, now: i64, random: &mut Random) -> (u64, u64) {
        let age_s = (now.unsigned_abs() / 1000 + self.phase_s) % self.period_s;
        (
            self.retained_bytes + age_s * self.bytes_per_second,
            self.bytes_per_second * (90 + random.below(21)) / 100,
        )
    }
}

/// Lets time pass, with one round in each step, and returns the moves. A copy takes a step.
fn run(
    cluster: &mut Cluster,
    hot: &[Hot],
    random: &mut Random,
    duration_ms: i64,
) -> Vec<ReplicaMove> {
    let mut moves = Vec::new();
    for _ in 0..duration_ms / STEP_MS {
        cluster.now += STEP_MS;
        for it in hot {
            cluster.loads.insert(it.key, it.load(cluster.now, random));
        }
        cluster.end_copies(1);
        moves.extend(cluster.round().actions.start);
    }
    moves
}

#[test]
fn a_day_with_saw_toothed_sizes_hot_partitions_and_restarts_moves_nothing_after_its_first_hour() {
    for_seeds(&[], 8, |random| {
        let brokers = random.between(3, 5);
        let mut cluster = Cluster::new(&vec![""; usize::try_from(brokers).unwrap()]);
        cluster.settings.mode = BalancerMode::Continuous;
        // The last broker may be new.
        let (used, factor) = (random.between(brokers - 1, brokers), random.between(1, 2));
        let idle_bytes = MIB << random.below(12);
        let idle: Vec<_> =
            (0..24).map(|_| (random.brokers(factor, used), random.around(idle_bytes))).collect();
        cluster.add_topic("idle", idle);
        cluster.loads.values_mut().for_each(|(_, rate)| *rate = random.below(1000));
        let count = random.between(1, 4);
        cluster.add_topic(
            "hot",
            Vec::from_iter((0..count).map(|_| (random.brokers(factor, used), 0))),
        );
        let hot = (0..count).map(|index| Hot {
            key: cluster.key("hot", index),
            retained_bytes: random.around(GIB),
            bytes_per_second: random.around(3 * MIB),
            period_s: 60 + random.below(600),
            phase_s: random.below(600),
        });
        let hot: Vec<Hot> = hot.collect();

        run(&mut cluster, &hot, random, HOUR_MS);
        let mut later = Vec::new();
        while cluster.now < 24 * HOUR_MS {
            for id in 1..=brokers {
                cluster.set_fenced(id, true);
                // The active controller may be on this node.
                if random.below(2) == 0 {
                    cluster.balancer = Balancer::default();
                }
                later.extend(run(&mut cluster, &hot, random, 2 * MINUTE_MS));
                cluster.set_fenced(id, false);
                later.extend(run(&mut cluster, &hot, random, MINUTE_MS));
            }
            later.extend(run(&mut cluster, &hot, random, 4 * HOUR_MS));
        }
        assert_eq!(later, []);
    });
}

#[test]
fn a_balancing_ends_although_a_partition_swings_and_idle_ones_do_not_make_way_for_its_writes() {
    for_seeds(&[], 4, |random| {
        let mut cluster = Cluster::new(&[""; 4]);
        cluster.settings.mode = BalancerMode::Continuous;
        cluster.stripe("idle", 24, 2, 3, 10 * MIB);
        cluster.loads.values_mut().for_each(|(_, rate)| *rate = 100);
        cluster.stripe("hot", 1, 2, 3, 0);
        let hot = [Hot {
            key: cluster.key("hot", 0),
            retained_bytes: 20 * MIB,
            bytes_per_second: 2_500_000,
            period_s: 40,
            phase_s: random.below(40),
        }];
        let first = run(&mut cluster, &hot, random, 10 * MINUTE_MS);
        assert!(first.iter().all(|it| it.reason != MoveReason::WriteRate), "{first:?}");
        assert!(50 * MIB < cluster.used_bytes(4) && !cluster.round().status.is_balancing);
        assert_eq!(run(&mut cluster, &hot, random, 3 * HOUR_MS), []);
    });
}

#[test]
fn a_difference_is_evened_out_once_it_has_lasted_and_a_burst_is_not() {
    let mut cluster = Cluster::new(&["", ""]);
    cluster.settings.mode = BalancerMode::Continuous;
    cluster.stripe("t", 40, 1, 2, 1000);
    let mut after_minutes = |minutes: i64, load: (u64, u64)| {
        cluster.loads.values_mut().step_by(2).for_each(|it| *it = load);
        let first = cluster.settle();
        cluster.now += minutes * MINUTE_MS;
        [first, cluster.settle()].concat()
    };
    for _burst in 0..3 {
        assert_eq!(after_minutes(14, (1000, MIB)), []);
        assert_eq!(after_minutes(1, (1000, 0)), []);
    }
    assert_eq!(after_minutes(14, (GIB, 0)), []);
    assert_ne!(after_minutes(1, (GIB, 0)), []);
}
