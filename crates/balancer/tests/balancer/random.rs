//! Clusters that a seed chooses. `PROPTEST_CASES=n` tries as many, and a failure names its seed.

use std::{panic, time::Instant};

use balancer::{Balancer, BalancerMode, TopicPattern, status::BalancerCall};

use crate::cluster::{Cluster, GIB, MIB, MINUTE_MS, spread_percent};

/// SplitMix64.
pub(crate) struct Random(u64);

impl Random {
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) % end
    }

    pub(crate) fn between(&mut self, min: i32, max: i32) -> i32 {
        min + i32::try_from(self.below((max - min + 1).unsigned_abs().into())).unwrap()
    }

    fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }

    /// From half of `size` to one and a half.
    pub(crate) fn around(&mut self, size: u64) -> u64 {
        size / 2 + self.below(size + 1)
    }

    pub(crate) fn brokers(&mut self, count: i32, of: i32) -> Vec<i32> {
        let mut chosen = Vec::new();
        while chosen.len() < usize::try_from(count).unwrap() {
            let id = self.between(1, of);
            chosen.extend((!chosen.contains(&id)).then_some(id));
        }
        chosen
    }
}

/// Tries the seeds in `rare`, whose clusters few others come near, and then the first `count`.
pub(crate) fn for_seeds(rare: &[u64], count: u64, test: fn(&mut Random)) {
    let count = std::env::var("PROPTEST_CASES").map_or(count, |it| it.parse().unwrap());
    let failed: Vec<u64> = (rare.iter().copied().chain(0..count))
        .filter(|seed| panic::catch_unwind(|| test(&mut Random(*seed))).is_err())
        .take(10)
        .collect();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

/// Racks and disks are unequal, replicas lie anywhere, and one partition may be a giant.
fn any_cluster(random: &mut Random) -> Cluster {
    let mut cluster = Cluster::new(&[]);
    let (brokers, racks) = (random.between(2, 9), random.between(1, 4));
    let rack = |random: &mut Random| {
        ["a", "b", "c", "d"][usize::try_from(random.between(1, racks) - 1).unwrap()]
    };
    for id in 1..=brokers {
        cluster.add_broker(id, rack(random), (100 << random.below(4)) * GIB);
    }
    let used = random.between((brokers - 2).max(1), brokers);
    for topic in 0..random.between(1, 6) {
        let (name, factor) = (format!("t{topic}"), random.between(1, used.min(3)));
        let size =
            [0, MIB, 200 * MIB, 2 * GIB, 10 * GIB][usize::try_from(random.below(5)).unwrap()];
        let partitions: Vec<_> = (0..random.between(1, 16))
            .map(|_| (random.brokers(factor, used), random.around(size)))
            .collect();
        cluster.add_topic(&name, partitions);
        if random.one_in(6) {
            cluster.configure(
                &name,
                "sordini.leader.racks",
                &[rack(random), rack(random)].join(","),
            );
        }
    }
    if random.one_in(3) {
        cluster.add_topic("giant", [(random.brokers(used.min(2), used), random.around(100 * GIB))]);
    }
    if random.one_in(3) {
        cluster
            .loads
            .values_mut()
            .for_each(|(_, rate)| *rate = random.below(4) * random.below(2 * MIB));
    }
    cluster.settings.moves_per_broker = 1 << random.below(4);
    cluster.settings.exclude_topics.extend(TopicPattern::new("t0").filter(|_| random.one_in(8)));
    cluster
}

#[test]
fn a_balancing_ends_and_breaks_no_rule_and_leaves_nothing_for_a_second() {
    for_seeds(&[], 1000, |random| {
        let mut cluster = any_cluster(random);
        let brokers = i32::try_from(cluster.disks.len()).unwrap();
        if random.one_in(5) {
            cluster.set_fenced(random.between(1, brokers), true);
            cluster.now += 30 * MINUTE_MS;
        }
        let id = random.between(1, brokers);
        let leaves = random.one_in(4)
            && cluster.call(BalancerCall::Decommission { id, ignores_racks: true }).is_ok();
        let factor = usize::try_from(random.between(1, 3)).unwrap();
        let changes = !leaves
            && random.one_in(4)
            && cluster
                .call(BalancerCall::SetFactor { topics: vec!["t0".to_owned()], factor })
                .is_ok();
        cluster.balance();

        let second = cluster.plan();
        assert_eq!(second.planned, []);
        assert!(!leaves || second.broker(id).unwrap().now.replicas == 0, "{second:?}");
        // The balancing may have replaced a dead broker that the factor needs.
        let changes = changes
            && !second
                .obstacles
                .iter()
                .any(|it| it.contains("cannot become") && it.contains("dead"));
        let partitions = &cluster.image.topic("t0").unwrap().partitions;
        assert!(
            !changes || partitions.values().all(|it| it.replicas.len() == factor),
            "{second:?}"
        );
        // A new controller does not know which partitions have moved lately.
        if cluster.image.brokers.values().all(|it| it.is_active()) {
            (cluster.balancer, cluster.settings.mode) =
                (Balancer::default(), BalancerMode::Continuous);
            assert_eq!(cluster.settle(), []);
            cluster.now += 15 * MINUTE_MS;
            assert_eq!(cluster.settle(), []);
        }
    });
}

#[test]
fn a_fourth_broker_gets_its_share_by_few_bytes() {
    // In 10660 one broker is below its share once it has given away a single large partition.
    for_seeds(&[10660], 300, |random| {
        let mut cluster = Cluster::new(&["", "", ""]);
        let factor = random.between(1, 3);
        for topic in 0..random.between(6, 20) {
            let (name, size) = (format!("t{topic}"), (100 * MIB) << random.below(6));
            cluster.stripe(
                &name,
                [6, 12, 24][usize::try_from(random.below(3)).unwrap()],
                factor,
                3,
                0,
            );
            let id = cluster.key(&name, 0).0;
            let own = cluster.loads.iter_mut().filter(|((topic_id, _), _)| *topic_id == id);
            own.for_each(|(_, (bytes, _))| *bytes = size * (90 + random.below(21)) / 100);
        }
        cluster.add_broker(4, "", 1024 * GIB);
        let moved: u64 = cluster.balance().iter().map(|it| it.size_bytes).sum();

        let brokers = cluster.plan().brokers;
        let (sizes, leaders) =
            (brokers.iter().map(|it| it.now.size_bytes), brokers.iter().map(|it| it.now.leaders));
        // With one replica, a leader moves only with its bytes.
        let are_exempt =
            factor == 1 || leaders.clone().max().unwrap() - leaders.clone().min().unwrap() <= 1;
        assert!(
            spread_percent(sizes.clone()) <= 10.0
                && (are_exempt || spread_percent(leaders) <= 10.0),
            "{brokers:?}"
        );
        // With less than this, the new broker would be more than 10 % of the average below another.
        let least = 0.925 * sizes.sum::<u64>() as f64 / 4.0;
        assert!(moved as f64 <= 1.25 * least, "{} times the least", moved as f64 / least);
    });
}

/// It prints its times. They mean something only in an optimized build.
#[test]
fn a_plan_for_100_brokers_and_200_000_partitions_evens_them_out() {
    let random = &mut Random(1);
    let mut cluster = Cluster::new(&[]);
    for id in 1..=100 {
        cluster.add_broker(id, ["a", "b", "c"][usize::try_from(id % 3).unwrap()], 16_384 * GIB);
    }
    for topic in 0..2000 {
        let (first, size) = (random.between(0, 89), (10 * MIB) << random.below(9));
        let replicas = |index: i32| (0..3).map(|it| 1 + (first + index + it) % 90).collect();
        let partitions: Vec<_> =
            (0..100).map(|index| (replicas(index), random.around(size))).collect();
        cluster.add_topic(&format!("t{topic}"), partitions);
    }
    let reports = cluster.reports();
    let mut time = |name: &str, call: BalancerCall| {
        let started = Instant::now();
        let status =
            cluster.with(&reports, |balancer, input| balancer.call(input, &call)).unwrap().status;
        eprintln!("{name}: {} moves in {:?}", status.planned_count, started.elapsed());
        status
    };
    assert_eq!(time("no work", BalancerCall::Describe).planned_count, 0);
    let emptied =
        time("a decommission", BalancerCall::Decommission { id: 1, ignores_racks: false });
    assert_eq!(emptied.broker(1).unwrap().after.replicas, 0);
    let brokers = time("ten empty brokers", BalancerCall::Plan { moves_max: 0 }).brokers;
    assert!(spread_percent(brokers.iter().map(|it| it.after.size_bytes)) <= 10.0);
    assert!(spread_percent(brokers.iter().map(|it| it.after.leaders)) <= 10.0);
}
