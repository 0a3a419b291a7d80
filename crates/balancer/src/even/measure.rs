//! One kind of load, and how uneven it is.
//!
//! Each broker has a fair share of the total. A quarter of the tolerance around it is a corridor, and the cost of a broker is the square of
//! its distance from that corridor. A move for this measure must lower the sum of the costs, and a move for a later goal must not raise it.

use super::samples;
use crate::{
    MoveReason,
    model::{ClusterModel, ModelBroker, ModelPartition, PartitionRole},
};

const MIB: f64 = (1 << 20) as f64;

/// A partition is too light to be worth a move if all replicas of its broker, at that weight, would close less than this part of the
/// difference between two brokers. So idle partitions do not make way for a hot one.
const STEPS_MIN: f64 = 0.1;

/// The largest part of the difference between two brokers that one move shifts. A heavier move would mostly reverse the difference.
const STEP_MAX: f64 = 0.75;

/// A kind of load. The variants are in the order of their ranks, the most important first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LoadKind {
    /// The size of a broker's replicas. Its fair share is in proportion to the size of its disks.
    Bytes,
    WriteRate,
    Replicas,
    Leaders,
}

/// The distribution of one kind of load over the brokers.
pub(super) struct LoadMeasure {
    pub(super) kind: LoadKind,
    /// The factor that turns each broker's load into its level. All brokers with their fair share have the same level.
    scales: Vec<f64>,
    average: f64,
    /// The difference that is tolerated, which is `sordini.balancer.tolerance.percent` of the average.
    tolerance: f64,
    /// Whether a move is judged as if the sizes on both brokers swung against it.
    pub(super) has_margin: bool,
}

impl LoadMeasure {
    pub(super) fn new(model: &ClusterModel<'_>, members: &[usize], kind: LoadKind) -> Self {
        let capacity = |broker: usize| match kind {
            LoadKind::Bytes => model.brokers[broker].space.total_bytes.max(1) as f64,
            _ => 1.0,
        };
        let count = members.len().max(1) as f64;
        let average_capacity = members.iter().map(|it| capacity(*it)).sum::<f64>() / count;
        let average = members.iter().map(|it| kind.of(&model.brokers[*it])).sum::<f64>() / count;
        Self {
            kind,
            scales: (0..model.brokers.len()).map(|it| average_capacity / capacity(it)).collect(),
            average,
            tolerance: average * model.settings.tolerance_percent as f64 / 100.0,
            has_margin: false,
        }
    }

    /// The difference between two levels that starts a balancing by itself.
    pub(super) fn gap_to_begin(&self) -> f64 {
        match self.kind {
            LoadKind::Bytes => self.tolerance.max(1024.0 * MIB),
            LoadKind::WriteRate => self.tolerance.max(2.0 * MIB),
            LoadKind::Replicas | LoadKind::Leaders => self.tolerance.max(1.0),
        }
    }

    /// The difference that a balancing leaves. It is smaller, so that the next writes do not start another.
    pub(super) fn gap_to_end(&self) -> f64 {
        match self.kind {
            LoadKind::Bytes | LoadKind::WriteRate => (self.tolerance / 2.0).max(MIB),
            LoadKind::Replicas | LoadKind::Leaders => (self.tolerance / 2.0).max(1.0),
        }
    }

    pub(super) fn level(&self, model: &ClusterModel<'_>, broker: usize) -> f64 {
        self.kind.of(&model.brokers[broker]) * self.scales[broker]
    }

    /// Whether a broker has half of its share at most.
    pub(super) fn is_far_below(&self, model: &ClusterModel<'_>, broker: usize) -> bool {
        2.0 * self.level(model, broker) <= self.average
    }

    /// Returns how far a broker's level is above the corridor. The result is negative below the corridor, and zero within.
    pub(super) fn excess(&self, model: &ClusterModel<'_>, broker: usize) -> f64 {
        self.beyond_corridor(self.level(model, broker))
    }

    /// Whether a move of the partition makes this measure no worse.
    pub(super) fn tolerates(
        &self,
        model: &ClusterModel<'_>,
        at: usize,
        from: usize,
        to: usize,
    ) -> bool {
        self.cost(model, self.shifted(model, at, from, to), from, to)
            <= self.cost(model, 0.0, from, to)
    }

    pub(super) fn is_improved(
        &self,
        model: &ClusterModel<'_>,
        at: usize,
        from: usize,
        to: usize,
    ) -> bool {
        self.cost(model, self.shifted(model, at, from, to), from, to)
            < self.cost(model, 0.0, from, to)
    }

    /// Returns indexes into `candidates`, which are sorted by weight, in the order in which they are tried. The first is the heaviest
    /// partition that takes neither broker beyond its share. Among equal weights the smallest comes first, because it copies least.
    pub(super) fn order_of_trial(
        &self,
        model: &ClusterModel<'_>,
        candidates: &[usize],
        from: usize,
        to: usize,
    ) -> impl Iterator<Item = usize> + use<> {
        let high = self.level(model, from);
        let low = self.level(model, to);
        let closing = 2.0 * (high - low) / (self.scales[from] + self.scales[to]);
        let corridor = self.gap_to_end() / 2.0;
        let to_share = ((high - self.average + corridor) / self.scales[from])
            .min((self.average + corridor - low) / self.scales[to]);
        // Both brokers may be on one side of the average, because racks can keep a group of brokers from their shares.
        let is_across = low < self.average && self.average < high;
        let ideal = match self.kind {
            LoadKind::Replicas | LoadKind::Leaders => 0.0,
            _ if is_across => to_share.min(closing / 2.0),
            _ => closing / 2.0,
        };
        let place_of = |weight: f64| {
            candidates
                .partition_point(|at| self.kind.weight(&model.partitions[*at]) as f64 <= weight)
        };
        let lightest = closing * STEPS_MIN / model.brokers[from].load.replicas.max(1) as f64;
        let first = place_of(lightest);
        let last = place_of(closing * STEP_MAX);
        let middle = place_of(ideal).max(first);
        let lighter = samples(middle - first).map(move |it| middle - 1 - it);
        lighter.chain(samples(last.saturating_sub(middle)).map(move |it| middle + it))
    }

    /// The weight that a move of the partition is taken to shift.
    fn shifted(&self, model: &ClusterModel<'_>, at: usize, from: usize, to: usize) -> f64 {
        let weight = self.kind.weight(&model.partitions[at]);
        if self.has_margin && 0 < weight {
            (weight + model.brokers[from].swing_bytes + model.brokers[to].swing_bytes) as f64
        } else {
            weight as f64
        }
    }

    fn beyond_corridor(&self, level: f64) -> f64 {
        let distance = level - self.average;
        let corridor = self.gap_to_end() / 2.0;
        distance - distance.clamp(-corridor, corridor)
    }

    /// The cost of two brokers after `weight` has moved.
    fn cost(&self, model: &ClusterModel<'_>, weight: f64, from: usize, to: usize) -> f64 {
        let of = |broker: usize, load: f64| {
            let scale = self.scales[broker];
            self.beyond_corridor(load * scale).powi(2) / scale
        };
        let load = |broker: usize| self.kind.of(&model.brokers[broker]);
        of(from, load(from) - weight) + of(to, load(to) + weight)
    }
}

impl LoadKind {
    pub(super) fn role(self) -> PartitionRole {
        match self {
            Self::Leaders => PartitionRole::PreferredLeader,
            _ => PartitionRole::Replica,
        }
    }

    pub(super) fn reason(self) -> MoveReason {
        match self {
            Self::Bytes => MoveReason::Bytes,
            Self::WriteRate => MoveReason::WriteRate,
            Self::Replicas => MoveReason::Replicas,
            Self::Leaders => MoveReason::Leaders,
        }
    }

    pub(super) fn weight(self, partition: &ModelPartition<'_>) -> u64 {
        match self {
            Self::Bytes => partition.peak_bytes,
            Self::WriteRate => partition.write_rate,
            Self::Replicas | Self::Leaders => 1,
        }
    }

    fn of(self, broker: &ModelBroker<'_>) -> f64 {
        match self {
            Self::Bytes => broker.peak_bytes as f64,
            Self::WriteRate => broker.load.write_rate as f64,
            Self::Replicas => broker.load.replicas as f64,
            Self::Leaders => broker.load.leaders as f64,
        }
    }
}
