//! The goals that even out the load, among the brokers that may get replicas.
//!
//! Each goal moves from the highest broker to the lowest, until no two differ by more than its gap or no move is left that helps. Topics
//! are spread first, because that gives a new broker its share of everything at once. Bytes come first in rank, though: later goals may use
//! only the corridor that [`LoadMeasure`] leaves them.

mod measure;

use std::collections::BTreeMap;

pub(crate) use self::measure::LoadKind;
use self::measure::LoadMeasure;
use crate::{
    MoveReason, ReplicaMove,
    directories::target_bytes,
    model::{ClusterModel, PartitionRole},
};

/// The approximate number of partitions, of all sizes, that are tried for one pair of brokers.
const SAMPLES: usize = 128;

/// A source tries no further brokers of a rack after this many of them have taken nothing from it.
const FAILURES_PER_RACK: u8 = 4;

/// The part of the load that is evened out.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BalanceScope {
    /// This kind of load is evened out, and so are the kinds that rank below it.
    From(LoadKind),
    /// Only the leaders of topics whose replication factor changes are evened out. They would otherwise all stay on the old replicas.
    NewReplicas,
}

/// The brokers among which the load is evened out, and the measures of that load.
struct BrokerPool {
    members: Vec<usize>,
    scope: BalanceScope,
    /// The measures that the move of a replica changes, by rank. A move for one of them must not harm an earlier one.
    replica_measures: Vec<LoadMeasure>,
    leaders: LoadMeasure,
}

/// Plans one pass over all goals.
pub(crate) fn plan(model: &mut ClusterModel<'_>, scope: BalanceScope) {
    let pool = BrokerPool::of(model, scope);
    if let BalanceScope::From(first) = scope
        && first.role() == PartitionRole::Replica
    {
        pool.spread_topics(model, PartitionRole::Replica);
        for measure in pool.replica_measures.iter().filter(|it| first <= it.kind) {
            pool.level(model, measure, measure.gap_to_end());
        }
    }
    pool.spread_topics(model, PartitionRole::PreferredLeader);
    pool.level(model, &pool.leaders, pool.leaders.gap_to_end());
}

/// Returns the kinds of load in which two brokers differ by more than the tolerance, and for which a move would help however the sizes
/// swing.
pub(crate) fn uneven(model: &ClusterModel<'_>) -> Vec<LoadKind> {
    let mut pool = BrokerPool::of(model, BalanceScope::From(LoadKind::Bytes));
    pool.replica_measures[0].has_margin = true;
    let measures = pool.replica_measures.iter().chain([&pool.leaders]);
    measures.filter(|it| !pool.trial_moves(model, it).is_empty()).map(|it| it.kind).collect()
}

/// Whether a balancing would fill a broker that has at most half of its share of everything. No swing of the load explains that.
pub(crate) fn has_broker_to_fill(model: &ClusterModel<'_>) -> bool {
    let pool = BrokerPool::of(model, BalanceScope::From(LoadKind::Bytes));
    let measures = || pool.replica_measures.iter();
    let is_nearly_empty = |broker: &&usize| measures().all(|it| it.is_far_below(model, **broker));
    let ids: Vec<i32> =
        pool.members.iter().filter(is_nearly_empty).map(|it| model.brokers[*it].id).collect();
    let fills = |planned: &ReplicaMove| planned.added().is_some_and(|id| ids.contains(&id));
    !ids.is_empty() && measures().any(|it| pool.trial_moves(model, it).iter().any(fills))
}

/// Explains why the planned moves leave the replica counts of two brokers beyond the tolerance. Returns `None` if they do not.
pub(crate) fn why_counts_differ(model: &ClusterModel<'_>) -> Option<String> {
    let pool = BrokerPool::of(model, BalanceScope::From(LoadKind::Bytes));
    let count = |broker: &usize| model.brokers[*broker].load.replicas;
    let from = pool.members.iter().copied().max_by_key(count)?;
    let to = pool.members.iter().copied().min_by_key(count)?;
    let counts = pool.replica_measures.last()?;
    if !pool.exceeds(model, counts, counts.gap_to_begin()) {
        return None;
    }
    let is_candidate = |at: &usize| {
        let replicas = &model.partitions[*at].replicas;
        replicas.contains(&from) && !replicas.contains(&to) && pool.may_move(model, *at)
    };
    let candidates = Vec::from_iter((0..model.partitions.len()).filter(is_candidate));
    let source = &model.brokers[from];
    let target = &model.brokers[to];
    let why = if candidates.is_empty() {
        "the partitions that could move are excluded, not in sync, or were moved a short while ago"
            .to_owned()
    } else if !candidates.iter().any(|at| model.fits(*at, to, target_bytes)) {
        let percent = model.settings.disk_max_percent;
        format!(
            "broker {} has no room. It takes replicas until its disks are {}% full, just below sordini.balancer.disk.max.percent={percent}",
            target.id,
            target_bytes(100, model.settings)
        )
    } else if !candidates.iter().any(|at| pool.allows(model, PartitionRole::Replica, *at, from, to))
    {
        "a move would leave a partition in fewer racks, or away from sordini.leader.racks"
            .to_owned()
    } else {
        "a move would make the bytes or the write rates less even, which count for more".to_owned()
    };
    Some(format!(
        "Broker {} keeps {} replicas and broker {} keeps {}, because {why}.",
        source.id,
        count(&from),
        target.id,
        count(&to)
    ))
}

impl BrokerPool {
    fn of(model: &ClusterModel<'_>, scope: BalanceScope) -> Self {
        let members: Vec<usize> =
            (0..model.brokers.len()).filter(|it| model.brokers[*it].is_target()).collect();
        let measure = |kind| LoadMeasure::new(model, &members, kind);
        let kinds = [
            Some(LoadKind::Bytes),
            model.knows_write_rates.then_some(LoadKind::WriteRate),
            Some(LoadKind::Replicas),
        ];
        Self {
            replica_measures: kinds.into_iter().flatten().map(measure).collect(),
            leaders: measure(LoadKind::Leaders),
            members,
            scope,
        }
    }

    /// Returns the moves that would bring two brokers within the tolerance of one measure. The model stays as it is.
    fn trial_moves(&self, model: &ClusterModel<'_>, measure: &LoadMeasure) -> Vec<ReplicaMove> {
        let gap = measure.gap_to_begin();
        if !self.exceeds(model, measure, gap) {
            return Vec::new();
        }
        let mut trial = model.clone();
        self.level(&mut trial, measure, gap);
        trial.moves.split_off(model.moves.len())
    }

    /// Gives each broker the same number of each topic's replicas or leaders, give or take one.
    fn spread_topics(&self, model: &mut ClusterModel<'_>, role: PartitionRole) {
        let (reason, total) = match role {
            PartitionRole::Replica => (MoveReason::Replicas, &self.replica_measures[0]),
            PartitionRole::PreferredLeader => (MoveReason::Leaders, &self.leaders),
        };
        // Spreading a topic may make the brokers' replica counts less even, but not their leader counts.
        let guards = match role {
            PartitionRole::Replica => &self.replica_measures[..self.replica_measures.len() - 1],
            PartitionRole::PreferredLeader => std::slice::from_ref(&self.leaders),
        };
        for topic in 0..model.topics.len() {
            if model.topics[topic].count_max(role) < 2 {
                continue;
            }
            let partitions = model.topics[topic].partitions.clone();
            let sizes = model.partitions[partitions.clone()].iter().map(|it| it.peak_bytes);
            let average = sizes.sum::<u64>() / partitions.len() as u64;
            // Partitions of average size keep the bytes in step with the counts.
            let mut movable = MovablePartitions::new(partitions, |model, at| {
                model.partitions[at].peak_bytes.abs_diff(average)
            });
            let level = |model: &ClusterModel<'_>, broker| {
                (f64::from(model.topics[topic].count(role, broker)), total.level(model, broker))
            };
            self.pair_off(model, 1.0, level, |model, from, to| {
                if role == PartitionRole::Replica
                    && 0 < average
                    && self.is_spared(model, topic, from)
                {
                    return None;
                }
                let candidates = movable.on(self, model, role, from);
                let is_allowed = |at| {
                    self.allows(model, role, at, from, to)
                        && guards.iter().all(|it| it.tolerates(model, at, from, to))
                };
                let found = samples(candidates.len()).find(|it| is_allowed(candidates[*it]))?;
                shift(model, role, candidates.remove(found), from, to, reason);
                Some(())
            });
        }
    }

    /// Whether `broker` is below its share of the bytes, while another broker of its rack that holds the topic is above its share. If
    /// `broker` gave a replica away, that other broker would then have to copy one back to it.
    fn is_spared(&self, model: &ClusterModel<'_>, topic: usize, broker: usize) -> bool {
        let bytes = &self.replica_measures[0];
        bytes.excess(model, broker) < 0.0
            && self.members.iter().any(|&other| {
                model.brokers[other].rack == model.brokers[broker].rack
                    && 0 < model.topics[topic].count(PartitionRole::Replica, other)
                    && 0.0 < bytes.excess(model, other)
            })
    }

    /// Evens out one measure until no two brokers differ by more than `gap`.
    fn level(&self, model: &mut ClusterModel<'_>, measure: &LoadMeasure, gap: f64) {
        let kind = measure.kind;
        let role = measure.kind.role();
        let guards = self
            .replica_measures
            .iter()
            .take_while(|it| role == PartitionRole::Replica && it.kind != kind);
        let guards: Vec<&LoadMeasure> = guards.collect();
        let order = |model: &ClusterModel<'_>, at: usize| {
            (kind.weight(&model.partitions[at]), model.partitions[at].peak_bytes)
        };
        // An even replica count is not worth the copy of a very large partition.
        let counted_bytes_max = self.replica_measures[0].gap_to_begin();
        let mut movable = MovablePartitions::new(0..model.partitions.len(), order);
        let level = |model: &ClusterModel<'_>, broker| (measure.level(model, broker), 0.0);
        self.pair_off(model, gap, level, |model, from, to| {
            let candidates = movable.on(self, model, role, from);
            let mut spreads_worse = None;
            let mut found = None;
            for place in measure.order_of_trial(model, candidates, from, to) {
                let at = candidates[place];
                let is_allowed = self.allows(model, role, at, from, to)
                    && measure.is_improved(model, at, from, to)
                    && (kind != LoadKind::Replicas
                        || model.partitions[at].peak_bytes as f64 <= counted_bytes_max)
                    && guards.iter().all(|it| it.tolerates(model, at, from, to));
                if is_allowed
                    && model.topic_of(at).count(role, to) < model.topic_of(at).count(role, from)
                {
                    found = Some(place);
                    break;
                }
                spreads_worse =
                    spreads_worse.or((is_allowed && kind != LoadKind::Replicas).then_some(place));
            }
            shift(
                model,
                role,
                candidates.remove(found.or(spreads_worse)?),
                from,
                to,
                kind.reason(),
            );
            Some(())
        });
        if kind == LoadKind::Leaders {
            self.pair_off(model, gap, level, |model, from, to| {
                self.move_leader_via_third_broker(model, &mut movable, from, to)
            });
        }
    }

    /// Moves a leadership between two brokers that share no partition which `from` leads: a third takes one leadership from `from`, and
    /// gives another to `to`.
    fn move_leader_via_third_broker<K: Ord>(
        &self,
        model: &mut ClusterModel<'_>,
        movable: &mut MovablePartitions<K, impl Fn(&ClusterModel<'_>, usize) -> K>,
        from: usize,
        to: usize,
    ) -> Option<()> {
        let role = PartitionRole::PreferredLeader;
        let mut find = |from, to| {
            let candidates = movable.on(self, model, role, from);
            let is_allowed = |place: &usize| self.allows(model, role, candidates[*place], from, to);
            samples(candidates.len()).find(is_allowed)
        };
        let mut thirds = self.members.iter().filter(|it| ![from, to].contains(it));
        let steps = thirds.find_map(|&third| {
            Some([(from, third, find(from, third)?), (third, to, find(third, to)?)])
        })?;
        for (from, to, place) in steps {
            let at = movable.on(self, model, role, from).remove(place);
            shift(model, role, at, from, to, MoveReason::Leaders);
        }
        Some(())
    }

    fn exceeds(&self, model: &ClusterModel<'_>, measure: &LoadMeasure, gap: f64) -> bool {
        let levels = || self.members.iter().map(|it| measure.level(model, *it));
        gap < levels().fold(f64::MIN, f64::max) - levels().fold(f64::MAX, f64::min)
    }

    /// Calls `step` for the highest and the lowest broker that differ by more than `gap`, until there are none. The second part of a level
    /// breaks ties. `step` plans one move, or returns `None`, and that pair is then left alone.
    fn pair_off(
        &self,
        model: &mut ClusterModel<'_>,
        gap: f64,
        level: impl Fn(&ClusterModel<'_>, usize) -> (f64, f64),
        mut step: impl FnMut(&mut ClusterModel<'_>, usize, usize) -> Option<()>,
    ) {
        let by_level = |a: &((f64, f64), usize), b: &((f64, f64), usize)| {
            a.0.0.total_cmp(&b.0.0).then(a.0.1.total_cmp(&b.0.1))
        };
        let mut levels: Vec<((f64, f64), usize)> =
            self.members.iter().map(|it| (level(model, *it), *it)).collect();
        // Each source maps to the targets that have taken nothing from it, or to `None` when no target is left.
        let mut failed: BTreeMap<usize, Option<Vec<usize>>> = BTreeMap::new();
        let mut failures = vec![0; model.brokers.len()];
        levels.sort_by(by_level);
        'sorted: loop {
            for high in (0..levels.len()).rev() {
                let ((height, _), from) = levels[high];
                if height - levels[0].0.0 <= gap {
                    return;
                }
                let Some(targets) = failed.entry(from).or_insert(Some(Vec::new())) else {
                    continue;
                };
                failures.fill(0);
                for low in 0..high {
                    let ((depth, _), to) = levels[low];
                    let rack = model.brokers[to].rack;
                    if height - depth <= gap || FAILURES_PER_RACK <= failures[rack] {
                        continue;
                    }
                    if !targets.contains(&to) {
                        if step(model, from, to).is_some() {
                            levels.remove(high);
                            levels.remove(low);
                            for changed in [from, to].map(|it| (level(model, it), it)) {
                                let place =
                                    levels.partition_point(|it| by_level(it, &changed).is_lt());
                                levels.insert(place, changed);
                            }
                            continue 'sorted;
                        }
                        targets.push(to);
                    }
                    failures[rack] += 1;
                }
                failed.insert(from, None);
            }
            return;
        }
    }

    fn may_move(&self, model: &ClusterModel<'_>, at: usize) -> bool {
        let partition = &model.partitions[at];
        let topic = model.topic_of(at);
        (self.scope != BalanceScope::NewReplicas || topic.factor.is_some())
            && !topic.is_excluded
            && !partition.is_resting
            && partition.is_healthy
    }

    /// Whether `to` may take over a role from `from`, without harm to any goal of [`crate::repair`].
    fn allows(
        &self,
        model: &ClusterModel<'_>,
        role: PartitionRole,
        at: usize,
        from: usize,
        to: usize,
    ) -> bool {
        match role {
            PartitionRole::Replica => {
                model.fits(at, to, target_bytes)
                    && model.rack_mates(at, to, Some(from)) <= model.rack_mates(at, from, None)
                    && model.rank(at, to).min(model.best_rank(at, Some(from)))
                        <= model.best_rank(at, None)
            }
            PartitionRole::PreferredLeader => {
                model.partitions[at].replicas.contains(&to)
                    && model.rank(at, to) <= model.rank(at, from)
            }
        }
    }
}

/// The partitions that each broker could give away, sorted by `order`. A partition that a broker receives is listed only in the next pass.
struct MovablePartitions<K, F: Fn(&ClusterModel<'_>, usize) -> K> {
    partitions: std::ops::Range<usize>,
    order: F,
    /// Each broker's partitions, and whether they are sorted yet. The lists are built when the first one is needed.
    lists: Vec<(Vec<usize>, bool)>,
}

impl<K: Ord, F: Fn(&ClusterModel<'_>, usize) -> K> MovablePartitions<K, F> {
    fn new(partitions: std::ops::Range<usize>, order: F) -> Self {
        let lists = Vec::new();
        Self { partitions, order, lists }
    }

    fn on(
        &mut self,
        pool: &BrokerPool,
        model: &ClusterModel<'_>,
        role: PartitionRole,
        broker: usize,
    ) -> &mut Vec<usize> {
        if self.lists.is_empty() {
            self.lists.resize(model.brokers.len(), Default::default());
            for at in self.partitions.clone().filter(|at| pool.may_move(model, *at)) {
                for holder in model.partitions[at].holders(role) {
                    self.lists[*holder].0.push(at);
                }
            }
        }
        let (list, is_sorted) = &mut self.lists[broker];
        if !std::mem::replace(is_sorted, true) {
            list.sort_by_cached_key(|at| (self.order)(model, *at));
        }
        list
    }
}

fn shift(
    model: &mut ClusterModel<'_>,
    role: PartitionRole,
    at: usize,
    from: usize,
    to: usize,
    reason: MoveReason,
) {
    match role {
        PartitionRole::Replica => model.copy(at, Some(from), to, reason),
        PartitionRole::PreferredLeader => model.prefer(at, to, reason),
    }
}

/// Returns the indexes that are tried in a list of this length: all of the first [`SAMPLES`], and an evenly spaced choice of later ones.
fn samples(len: usize) -> impl Iterator<Item = usize> {
    let dense = len.min(SAMPLES);
    (0..dense).chain((dense..len).step_by(len / SAMPLES + 1))
}
