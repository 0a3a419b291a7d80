//! The brokers' probes of their neighbours. A probe has no letter: it gets its response at once, unless the link is cut or the
//! machine has no power.

use cluster::ClusterImage;
use controller::decisions::witnesses::neighbours;

use super::World;
use crate::{controller::Probe, witness_time};

/// Between two rounds of probes (ms).
const INTERVAL_MS: i64 = 12;

impl World {
    pub(super) fn probe_neighbours(&mut self) {
        if !self.has_witnesses || self.now < self.probed_at + INTERVAL_MS {
            return;
        }
        self.probed_at = self.now;
        for at in 0..self.machines.len() {
            let (id, now) = (self.machines[at].id, self.now);
            let image = &self.controller.images[self.machines[at].heard];
            let probes = neighbours(image, id).into_iter();
            let probes: Vec<_> = probes
                .map(|it| (it.id, it.epoch, self.outcome(id, it.id)))
                .collect();
            let mut out = Vec::new();
            if let Some(broker) = &mut self.machines[at].broker {
                broker.take_probes(&probes, witness_time(now));
                broker.report(id, &self.controller.images, now, &mut out);
            }
            self.send(id, out);
        }
    }

    /// Does the broker probe the witnesses that it has in `image`? Its lease cannot wait for others.
    pub(super) fn knows_witnesses(&self, id: i32, image: &ClusterImage) -> bool {
        let broker = self.machines.iter().find(|it| it.id == id);
        let broker = broker.and_then(|it| it.broker.as_ref());
        let mut witnesses = neighbours(image, id).into_iter();
        !self.has_witnesses
            || witnesses.all(|it| broker.is_none_or(|broker| broker.probed.contains(&it.id)))
    }

    fn outcome(&self, from: i32, to: i32) -> Probe {
        let machine = self.machines.iter().find(|it| it.id == to);
        match machine.expect("a registered broker") {
            _ if self.is_cut((from, to)) => Probe::Nothing,
            it if it.broker.is_some() => Probe::Responds,
            it if it.has_lost => Probe::Nothing,
            _ => Probe::HasEnded,
        }
    }
}
