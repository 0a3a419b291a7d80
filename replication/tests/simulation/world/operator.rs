//! The steps of an operator: feature upgrades, changes of settings, orderly stops in any order, and mistakes such as a duplicate
//! `node.id` or files that differ from node to node.
//!
//! Each seed draws some kinds of steps, and how often other faults happen (swarm testing). With everything at once the cluster is
//! mostly down, and commits too little to lose anything.

use cluster::Resource;
use controller::decisions::brokers::Registration;
use uuid::Uuid;

use super::World;
use crate::{
    TOPIC,
    broker::{below, registration},
    controller::{ELIGIBLE_LEADERS, File, MIN_ISR, SESSION_MS},
    faulty::Random,
};

/// The operator acts once in so many steps, on average.
const STEPS_BETWEEN_ACTS: u64 = 200;

#[derive(Debug, Clone, Copy)]
enum Act {
    Restart,
    CrashDuringStart,
    EditFile,
    StartDuplicate,
    FailOver,
    StopCluster,
    BreakConnection,
    ToggleEligibleLeaders,
    AlterMinIsr,
}

const ACTS: [Act; 9] = [
    Act::Restart,
    Act::CrashDuringStart,
    Act::EditFile,
    Act::StartDuplicate,
    Act::FailOver,
    Act::StopCluster,
    Act::BreakConnection,
    Act::ToggleEligibleLeaders,
    Act::AlterMinIsr,
];

pub(super) struct Operator {
    /// Apart from the world's, so that the seeds of runs without an operator keep their meaning.
    random: Random,
    acts: Vec<Act>,
    /// How likely the world is to take a chance for a fault.
    pub(super) fault_percent: u64,
    /// When the controllers stop, during a stop of the whole cluster (ms).
    controllers_stop_at: Option<i64>,
    /// When the controllers run again (ms).
    controllers_start_at: i64,
    /// A process with another broker's id and an empty disk. It tries to register until it is admitted, and then dies.
    duplicate: Option<Registration>,
    /// The broker that will die between its next registration and its unfencing.
    doomed: Option<i32>,
}

impl Operator {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(!seed);
        Self {
            acts: ACTS.into_iter().filter(|_| random.chance(50)).collect(),
            fault_percent: [2, 6, 18][below(&mut random, 3)],
            random,
            controllers_stop_at: None,
            controllers_start_at: 0,
            duplicate: None,
            doomed: None,
        }
    }

    /// A value of `min.insync.replicas`.
    pub(super) fn min_isr(&mut self) -> usize {
        1 + below(&mut self.random, 3)
    }

    fn delay_ms(&mut self, max: u64) -> i64 {
        i64::try_from(self.random.below(max)).expect("a short time")
    }
}

impl World {
    /// Lets the operator act, if there is one.
    pub(super) fn operate(&mut self) -> Result<(), String> {
        let Some(mut operator) = self.operator.take() else {
            return Ok(());
        };
        if !self.controller.is_up && operator.controllers_start_at <= self.now {
            let min_isr = operator.min_isr();
            self.controller.take_over(File { min_isr }, self.now);
            self.note(format_args!(
                "a controller takes over, with {MIN_ISR}={min_isr} in its file"
            ));
        }
        if self.has_faults {
            if operator.random.below(STEPS_BETWEEN_ACTS) == 0 {
                self.act(&mut operator);
            }
            if operator
                .controllers_stop_at
                .take_if(|at| *at <= self.now)
                .is_some()
            {
                let downtime_ms = 200 + operator.delay_ms(300);
                self.stop_controllers(&mut operator, downtime_ms);
            }
            self.crash_during_start(&mut operator);
            self.register_duplicate(&mut operator)?;
        }
        self.operator = Some(operator);
        Ok(())
    }

    fn act(&mut self, operator: &mut Operator) {
        let at = below(&mut operator.random, self.machines.len());
        let id = self.machines[at].id;
        let Some(act) = operator
            .acts
            .get(below(&mut operator.random, operator.acts.len()))
        else {
            return;
        };
        match *act {
            Act::Restart => self.ask_to_stop(id),
            Act::CrashDuringStart => {
                operator.doomed = Some(id);
                self.ask_to_stop(id);
            }
            Act::EditFile => {
                let min_isr = operator.min_isr();
                self.machines[at].min_isr = min_isr;
                self.note(format_args!(
                    "the file of broker {id} gets {MIN_ISR}={min_isr}"
                ));
                self.ask_to_stop(id);
            }
            Act::StartDuplicate => {
                let unique = Uuid::from_u128(1 << 100 | u128::from(self.now.unsigned_abs()));
                operator.duplicate = Some(registration(id, unique, unique));
                self.note(format_args!("a duplicate of broker {id} starts"));
            }
            _ if !self.controller.is_up => (),
            Act::FailOver => {
                let downtime_ms = operator.delay_ms(100);
                self.stop_controllers(operator, downtime_ms);
            }
            Act::StopCluster => {
                // The controllers stop before all brokers, after them, or in between.
                let ids: Vec<i32> = self.machines.iter().map(|it| it.id).collect();
                ids.into_iter().for_each(|id| self.ask_to_stop(id));
                operator.controllers_stop_at =
                    Some(self.now + (operator.delay_ms(400) - 200).max(0));
            }
            Act::BreakConnection => {
                self.note(format_args!(
                    "the connection of broker {id} to the controller ends"
                ));
                self.decide(|controller| controller.disconnect(id));
            }
            Act::ToggleEligibleLeaders => {
                let enables = self.controller.image().feature(ELIGIBLE_LEADERS) == 0;
                self.note(format_args!("{ELIGIBLE_LEADERS}={}", u8::from(enables)));
                self.decide(|controller| controller.set_eligible_leaders(enables));
            }
            Act::AlterMinIsr => {
                let resources = [
                    Resource::topic(TOPIC),
                    Resource::broker(id),
                    Resource::all_brokers(),
                ];
                let resource = &resources[below(&mut operator.random, resources.len())];
                let value =
                    Some(operator.min_isr().to_string()).filter(|_| operator.random.chance(40));
                let is_done = self.decide(|controller| {
                    controller.alter(resource.clone(), MIN_ISR, value.clone())
                });
                self.note(format_args!(
                    "{MIN_ISR}={value:?} for {resource}: {is_done}"
                ));
            }
        }
    }

    fn ask_to_stop(&mut self, id: i32) {
        if let Some(broker) = self.machine(id).broker.as_mut().filter(|it| it.serves) {
            broker.is_leaving = true;
            self.note(format_args!("broker {id} is asked to stop"));
        }
    }

    fn stop_controllers(&mut self, operator: &mut Operator, downtime_ms: i64) {
        self.controller.is_up = false;
        operator.controllers_start_at = self.now + downtime_ms;
        self.note(format_args!("the controllers stop for {downtime_ms} ms"));
    }

    fn crash_during_start(&mut self, operator: &mut Operator) {
        let is_starting = |id: &mut i32| {
            let broker = self.machine(*id).broker.as_ref();
            broker.is_some_and(|it| it.epoch.is_some() && !it.serves)
        };
        if operator.random.chance(5)
            && let Some(id) = operator.doomed.take_if(is_starting)
        {
            self.kill(id, operator.random.chance(50));
        }
    }

    /// A duplicate is admitted only if the original is gone, may stop, or was silent for a whole session.
    fn register_duplicate(&mut self, operator: &mut Operator) -> Result<(), String> {
        let tries = self.controller.is_up && operator.random.chance(3);
        let Some(duplicate) = operator.duplicate.as_ref().filter(|_| tries) else {
            return Ok(());
        };
        let (id, now) = (duplicate.broker_id, self.now);
        let registered = self.controller.image().brokers[&id].incarnation_id;
        let original = self.machine(id).broker.as_ref();
        let is_running = original.is_some_and(|it| it.incarnation_id == registered);
        let contact = self.controller.contacts.get(&id);
        let has_session = contact.is_some_and(|at| now - at < SESSION_MS);
        let probe = self.probe(id);
        if self
            .decide(|controller| controller.register(duplicate, None, probe, now))
            .is_none()
        {
            return Ok(());
        }
        if is_running && has_session {
            return Err(format!(
                "a duplicate has replaced broker {id}, which is alive"
            ));
        }
        operator.duplicate = None;
        self.note(format_args!(
            "the duplicate of broker {id} registers, and dies"
        ));
        Ok(())
    }
}
