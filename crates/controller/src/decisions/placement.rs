//! Replica placement for new partitions (pure).
//!
//! This is Kafka's striped placement: round-robin over the racks, and within a rack over its brokers, from a random start. A fenced broker
//! is used only after all unfenced brokers of its rack. It is never the first replica, which becomes the leader.

use std::collections::BTreeMap;

use balancer::tasks::is_decommissioned;
use cluster::{ClusterImage, RegisteredBroker};
use rand::{RngExt, SeedableRng, rngs::SmallRng, seq::SliceRandom};

/// The replication factor of a topic without one, if the cluster has that many brokers.
pub(super) const AUTOMATIC_FACTOR: usize = 3;

/// A controller registers with this feature if its node is a broker too.
pub(crate) const IS_BROKER: &str = "sordini.broker";

/// Returns the replication factor of a topic without one, as far as the registered brokers allow. A broker that is down counts.
pub fn automatic_factor(image: &ClusterImage) -> i16 {
    let count = usable(image).count().clamp(1, AUTOMATIC_FACTOR);
    i16::try_from(count).unwrap_or(i16::MAX)
}

/// Returns the `voters` that will be brokers, but have not registered as such. A topic that is created while a new cluster starts would
/// otherwise keep too few replicas. A voter without any registration is taken to have the roles of the `active` controller.
pub(super) fn awaited_brokers(image: &ClusterImage, voters: &[i32], active: i32) -> Vec<i32> {
    let is_broker = |id: &i32| {
        let registration = image.controllers.get(id).or_else(|| image.controllers.get(&active));
        registration.is_some_and(|it| it.features.iter().any(|feature| feature.name == IS_BROKER))
    };
    let is_missing = |id: &i32| !image.brokers.contains_key(id) && !is_decommissioned(image, *id);
    voters.iter().copied().filter(|id| is_missing(id) && is_broker(id)).collect()
}

fn usable(image: &ClusterImage) -> impl Iterator<Item = &RegisteredBroker> {
    let brokers = image.brokers.values().map(|broker| &**broker);
    brokers.filter(|broker| !broker.is_cordoned() && !is_decommissioned(image, broker.id))
}

/// Returns the replicas of each of `count` partitions, or the reason why they cannot be placed.
pub(super) fn place(
    image: &ClusterImage,
    rng: &mut SmallRng,
    count: i32,
    factor: i16,
) -> Result<Vec<Vec<i32>>, String> {
    let ids = image.brokers.keys().copied();
    let decommissioned: Vec<i32> = ids.filter(|id| is_decommissioned(image, *id)).collect();
    let candidates = usable(image).map(|broker| (broker.id, broker.rack.as_deref(), broker.fenced));
    place_on(candidates, rng, count, factor).map_err(|why| {
        if decommissioned.is_empty() {
            why
        } else {
            format!(
                "{why} The brokers {decommissioned:?} are decommissioned, and take no replicas."
            )
        }
    })
}

/// Places partitions on the given brokers (id to rack), which all count as unfenced. Tools use this to propose a reassignment.
pub fn propose(
    brokers: &BTreeMap<i32, Option<String>>,
    seed: u64,
    count: usize,
    factor: usize,
) -> Result<Vec<Vec<i32>>, String> {
    let candidates = brokers.iter();
    let candidates = candidates.map(|(id, rack)| (*id, rack.as_deref(), false));
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    let factor = i16::try_from(factor).unwrap_or(i16::MAX);
    place_on(candidates, &mut SmallRng::seed_from_u64(seed), count, factor)
}

/// Places `count` partitions. Each of the `candidates` is a broker's id, its rack, and whether it is fenced.
fn place_on<'a>(
    candidates: impl Iterator<Item = (i32, Option<&'a str>, bool)>,
    rng: &mut SmallRng,
    count: i32,
    factor: i16,
) -> Result<Vec<Vec<i32>>, String> {
    let mut racks = StripedPlacer::new(candidates, rng);
    let Some(factor) = usize::try_from(factor).ok().filter(|factor| *factor != 0) else {
        return Err(format!(
            "Invalid replication factor {factor}: the replication factor must be positive."
        ));
    };
    if racks.unfenced == 0 {
        return Err(
            "All brokers are currently fenced, or have all their log directories cordoned."
                .to_owned(),
        );
    }
    if racks.brokers < factor {
        return Err(format!(
            "The target replication factor of {factor} cannot be reached because only {} \
             broker(s) are registered or some brokers have all their log directories cordoned.",
            racks.brokers
        ));
    }
    Ok((0..count).map(|_| racks.place(rng, factor)).collect())
}

/// The state of the round robin over the racks, from one partition to the next.
struct StripedPlacer {
    racks: Vec<Rack>,
    /// The rack the next partition starts at.
    offset: usize,
    brokers: usize,
    unfenced: usize,
    /// The number of partitions that were placed since the last shuffle.
    placed: usize,
}

#[derive(Default)]
struct Rack {
    unfenced: BrokerRing,
    fenced: BrokerRing,
}

/// Brokers in round-robin order. Each partition takes a broker at most once, and starts one broker later than the previous partition.
#[derive(Default)]
struct BrokerRing {
    ids: Vec<i32>,
    offset: usize,
    used: usize,
}

impl StripedPlacer {
    fn new<'a>(
        candidates: impl Iterator<Item = (i32, Option<&'a str>, bool)>,
        rng: &mut SmallRng,
    ) -> StripedPlacer {
        let mut by_name: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        let mut unfenced = 0;
        let mut brokers = 0;
        for (id, rack, is_fenced) in candidates {
            brokers += 1;
            let rack = by_name.entry(rack).or_default();
            if is_fenced {
                rack.fenced.ids.push(id);
            } else {
                rack.unfenced.ids.push(id);
                unfenced += 1;
            }
        }
        let mut racks: Vec<Rack> = by_name.into_values().collect();
        for rack in &mut racks {
            rack.fenced.offset = rng.random_range(0..rack.fenced.ids.len().max(1));
            rack.unfenced.offset = rng.random_range(0..rack.unfenced.ids.len().max(1));
        }
        let offset = rng.random_range(0..racks.len().max(1));
        StripedPlacer { racks, offset, brokers, unfenced, placed: 0 }
    }

    /// Returns the replicas of the next partition. The caller has checked that there are `factor` brokers, one of them unfenced.
    fn place(&mut self, rng: &mut SmallRng, factor: usize) -> Vec<i32> {
        // Reshuffle once every unfenced broker has been first. Otherwise the same sets of brokers would share all their partitions.
        if self.placed == self.unfenced && 1 < self.unfenced {
            self.racks.shuffle(rng);
            for rack in &mut self.racks {
                rack.unfenced.ids.shuffle(rng);
                rack.fenced.ids.shuffle(rng);
            }
            self.placed = 0;
        }
        let count = self.racks.len();
        let mut replicas = Vec::with_capacity(factor);
        let start = self.offset % count;
        let mut leader_rack = None;
        for rack in (start..start + count).map(|at| at % count) {
            if let Some(id) = self.racks[rack].unfenced.next() {
                replicas.push(id);
                leader_rack = Some(rack);
                break;
            }
        }
        let mut rack = start;
        while replicas.len() < factor {
            // The leader's rack is skipped in the first round, because the leader has taken that rack's turn.
            if leader_rack == Some(rack) {
                leader_rack = None;
            } else if let Some(id) = self.racks[rack].next() {
                replicas.push(id);
            }
            rack = (rack + 1) % count;
        }
        for rack in &mut self.racks {
            rack.unfenced.advance();
            rack.fenced.advance();
        }
        self.placed += 1;
        self.offset = start + 1;
        replicas
    }
}

impl Rack {
    fn next(&mut self) -> Option<i32> {
        self.unfenced.next().or_else(|| self.fenced.next())
    }
}

impl BrokerRing {
    fn next(&mut self) -> Option<i32> {
        if self.used == self.ids.len() {
            return None;
        }
        let id = self.ids[(self.used + self.offset) % self.ids.len()];
        self.used += 1;
        Some(id)
    }

    fn advance(&mut self) {
        if !self.ids.is_empty() {
            self.offset = (self.offset + 1) % self.ids.len();
        }
        self.used = 0;
    }
}

#[cfg(test)]
mod tests {
    use crate::decisions::script::check;

    #[test]
    fn a_fenced_broker_gets_replicas_only_when_it_must() {
        check(
            "broker 1
             broker 2
             broker 3
             fence 3
             create two 50 2 => 50x2
             create three 1 3 => 1x3
             unregister 3
             create four 1 3 => InvalidReplicationFactor: Unable to replicate the partition 3 time(s): The target replication factor of 3 cannot be reached because only 2 broker(s) are registered or some brokers have all their log directories cordoned.",
        );
    }
}
