//! The balancer, and an operator who calls it. Its moves meet all other faults, and reassignments by hand.

use std::{collections::BTreeSet, sync::Arc};

use balancer::{
    Balancer, Input, Mode, Reason, Round, Settings,
    load::{Disk, Replica, Report, Reports, WriteRate},
    status::Call,
};

use super::World;
use crate::{TOPIC, broker::below, faulty::Random};

/// On average, a round runs once in so many steps, and the operator calls in one of so many rounds.
const STEPS_BETWEEN_ROUNDS: u64 = 20;
const ROUNDS_BETWEEN_CALLS: u64 = 10;

pub(super) struct Balancing {
    /// Apart from the world's, so that the seeds of other runs keep their meaning.
    random: Random,
    balancer: Balancer,
    settings: Settings,
    /// What the last round has planned, and the controller has yet to decide.
    planned: Option<Round>,
    /// Whether the last round has found no move in progress, and has planned none.
    pub(super) is_idle: bool,
}

impl Balancing {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xba1a);
        let settings = Settings {
            mode: [Mode::Off, Mode::Heal, Mode::Continuous][below(&mut random, 3)],
            broker_failure_ms: Some([0, 300][below(&mut random, 2)]),
            disk_max_percent: 80,
            tolerance_percent: 10,
            moves_per_broker: 1 + below(&mut random, 2),
            throttled_rate: u64::MAX,
            exclude_topics: Vec::new(),
            leader_racks: Vec::new(),
            min_insync_replicas: 1,
            internal_topics: Vec::new(),
        };
        Self {
            random,
            balancer: Balancer::default(),
            settings,
            planned: None,
            is_idle: false,
        }
    }

    fn call(&mut self, broker_count: usize) -> Call {
        let id = 1 + i32::try_from(below(&mut self.random, broker_count)).expect("few");
        match self.random.below(8) {
            0 => Call::Execute,
            1 => Call::Cancel,
            2..4 => Call::Decommission {
                id,
                ignores_racks: false,
            },
            4 => Call::Recommission { id },
            _ => Call::SetFactor {
                topics: vec![TOPIC.to_owned()],
                factor: 1 + below(&mut self.random, 3),
            },
        }
    }
}

impl World {
    /// Plans, or decides what was planned some steps ago.
    pub(super) fn balance(&mut self) -> Result<(), String> {
        let Some(mut balancing) = self.balancing.take() else {
            return Ok(());
        };
        let mut outcome = Ok(());
        if !self.controller.is_up {
            (balancing.balancer, balancing.planned) = Default::default();
        } else if balancing.random.below(STEPS_BETWEEN_ROUNDS) == 0 {
            match balancing.planned.take() {
                Some(round) => outcome = self.carry_out(round),
                None => self.plan(&mut balancing),
            }
        }
        self.balancing = Some(balancing);
        outcome
    }

    fn plan(&mut self, balancing: &mut Balancing) {
        let is_called = self.has_faults && balancing.random.below(ROUNDS_BETWEEN_CALLS) == 0;
        let call = is_called.then(|| balancing.call(self.machines.len()));
        let (image, reports) = (Arc::clone(self.controller.image()), self.loads());
        let input = Input {
            image: &image,
            reports: &reports,
            settings: &balancing.settings,
            ended: &BTreeSet::new(),
            now: self.now,
        };
        balancing.planned = match &call {
            Some(call) => balancing.balancer.call(input, call).ok(),
            None => Some(balancing.balancer.round(input)),
        };
        let is_idle = |it: &Round| it.actions.is_empty() && it.status.remaining_count() == 0;
        balancing.is_idle = !self.has_faults && balancing.planned.as_ref().is_some_and(is_idle);
        if let Some(call) = call {
            self.note(format_args!(
                "the operator asks the balancer to {call}: {}",
                balancing.planned.is_some()
            ));
        }
    }

    /// No action may cost a leader, or a member of the ISR beyond those that a lower factor removes.
    fn carry_out(&mut self, round: Round) -> Result<(), String> {
        let before = self.controller.partitions();
        let done = self.decide_with(None, |controller| controller.balance(round.actions));
        if !done.is_empty() {
            self.note(format_args!("the balancer has done {done:?}"));
        }
        for (index, after) in self.controller.partitions() {
            let is_lowered = done.start.iter().any(|it| {
                it.index == index && it.reason == Reason::ReplicationFactor && it.added().is_none()
            });
            let isr_min = if is_lowered {
                after.replicas.len()
            } else {
                before[&index].isr.len()
            };
            if after.isr.len() < isr_min || before[&index].has_leader() && !after.has_leader() {
                return Err(format!(
                    "the balancer has weakened {index}: {:?} became {after:?}",
                    before[&index]
                ));
            }
        }
        Ok(())
    }

    fn loads(&self) -> Reports {
        let brokers = self
            .machines
            .iter()
            .filter_map(|it| Some((it.id, it.broker.as_ref().filter(|it| it.serves)?)));
        let reports = brokers.map(|(id, broker)| {
            let replicas = broker.partitions.all().into_iter().map(|it| Replica {
                key: (it.name().topic_id, it.name().index),
                // Small logs would not be worth a move.
                size_bytes: it.log().size() << 20,
                write_rate: WriteRate::default(),
            });
            let disk = Disk {
                total_bytes: 1 << 44,
                other_bytes: 0,
                takes_replicas: true,
                replicas: replicas.collect(),
            };
            (id, Arc::new(Report::new(vec![disk])))
        });
        reports.collect()
    }
}
