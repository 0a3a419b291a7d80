//! The cluster, one step at a time: what happens next is chosen by the seed. After each step the [checker](crate::truth)
//! looks at it.

mod balancing;
mod losses;
mod operator;
mod witnesses;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use cluster::PartitionInfo;
use protocol::batch::{Batch, Header};
use sordini_replication::partition::Partition;

use self::{balancing::Balancing, losses::Losses, operator::Operator};
use crate::{
    Scenario, TOPIC,
    broker::{Machine, below},
    controller::{Controller, FLUSH_MESSAGES, File, Probe},
    faulty::{Fault, FaultyDisk, Random},
    network::{Answer, Letter, Peer, Refused, Request, Sender},
    producer::Producer,
    truth::{Doubt, Replica, Truth, show},
};

/// How many steps are shown after a failure.
const SHOWN: usize = 120;

/// Steps after which a cluster without faults must have recovered.
const RECOVERY_MAX: usize = 60_000;

/// After the last fault, the operator looks at the cluster once in so many steps.
const OPERATOR_STEPS: usize = 8000;

/// Records that each producer writes after the last fault.
const LAST_RECORDS: u32 = 3;

pub(crate) struct World {
    random: Random,
    /// Milliseconds since the beginning.
    now: i64,
    controller: Controller,
    machines: Vec<Machine>,
    letters: Vec<Letter>,
    /// Letters between these two are held back until then. The controller is 0.
    cuts: Vec<(i32, i32, i64)>,
    producers: Vec<Producer>,
    truths: BTreeMap<i32, Truth>,
    /// Who has led, by partition and leader epoch.
    leaders: BTreeMap<(i32, i32), i32>,
    /// How many of the controller's images were checked.
    checked: usize,
    operator: Option<Operator>,
    balancing: Option<Balancing>,
    losses: Option<Losses>,
    has_faults: bool,
    allows_unclean: bool,
    has_witnesses: bool,
    probed_at: i64,
    /// The replicas that each partition had when its leader was last in doubt. A replica that an operator has removed owes it nothing.
    /// Each has the offset below which its disk counts.
    holders: BTreeMap<i32, BTreeMap<i32, i64>>,
    /// How far each partition was committed when a broker was last fenced, by broker and partition.
    fenced_at: BTreeMap<(i32, i32), i64>,
    /// The brokers that have got an old copy of their disk, and have not registered since. The copy is still only a backup.
    restored: BTreeSet<i32>,
    /// The partitions and leader epochs whose leaders were fenced for their silence.
    silenced: BTreeSet<(i32, i32)>,
    /// The topic has had `flush.messages=1` all along, and no disk was replaced.
    is_synced: bool,
    /// Copies of disks that may take their place one day, by broker. `None` if this run has no such fault.
    copies: Option<BTreeMap<i32, FaultyDisk>>,
    pub(crate) steps: VecDeque<String>,
    is_loud: bool,
}

impl World {
    pub(crate) fn new(seed: u64, scenario: Scenario, is_loud: bool) -> Self {
        let mut random = Random::new(seed);
        let brokers = 3 + i32::try_from(random.below(3)).expect("few");
        let partitions = 1 + i32::try_from(random.below(2)).expect("few");
        let factor = 2 + below(&mut random, 2);
        let mut operator = scenario.has_operator.then(|| Operator::new(seed));
        let mut min_isr = || operator.as_mut().map_or(1, Operator::min_isr);
        let has_eligible_leaders = random.chance(if scenario.has_operator { 40 } else { 75 });
        let file = File { min_isr: min_isr() };
        let controller = Controller::new(seed, has_eligible_leaders, file, scenario.mistake);
        let machines =
            (1..=brokers).map(|id| Machine::new(id, seed * 10 + u64::from(id.unsigned_abs())));
        let mut machines: Vec<Machine> = machines.collect();
        for machine in &mut machines {
            machine.lie = scenario.lie;
            machine.min_isr = min_isr();
            machine.start(0);
        }
        let mut world = Self {
            now: 0,
            letters: Vec::new(),
            cuts: Vec::new(),
            producers: Vec::new(),
            truths: (0..partitions)
                .map(|index| (index, Truth::default()))
                .collect(),
            leaders: BTreeMap::new(),
            checked: 0,
            operator,
            balancing: None,
            losses: scenario.has_losses.then(Losses::default),
            fenced_at: BTreeMap::new(),
            has_faults: false,
            allows_unclean: random.chance(20),
            has_witnesses: random.chance(70),
            probed_at: 0,
            holders: BTreeMap::new(),
            restored: BTreeSet::new(),
            silenced: BTreeSet::new(),
            is_synced: random.chance(20),
            copies: random.chance(25).then(BTreeMap::new),
            steps: VecDeque::new(),
            is_loud,
            machines,
            controller,
            random,
        };
        world.begin(partitions, factor);
        world.balancing = scenario.has_balancer.then(|| Balancing::new(seed));
        world
    }

    /// The first brokers have registered, and a topic is created.
    fn begin(&mut self, partitions: i32, factor: usize) {
        while self
            .controller
            .image()
            .brokers
            .values()
            .filter(|it| it.is_active())
            .count()
            < self.machines.len()
        {
            self.step().expect("nothing can be wrong yet");
        }
        let count = i32::try_from(self.machines.len()).expect("few");
        let replicas = |first: i32| {
            (0..count)
                .map(|at| 1 + (first + at) % count)
                .take(factor)
                .collect()
        };
        let assignments = (0..partitions)
            .map(|index| (index, replicas(index)))
            .collect();
        let min_isr = Some(1 + below(&mut self.random, factor));
        let min_isr = min_isr.filter(|_| self.operator.is_none() || self.random.chance(30));
        self.controller.create(assignments, min_isr, self.is_synced);
        for name in 0..4 {
            let index = i32::try_from(name).expect("few") % partitions;
            self.producers
                .push(Producer::new(name, index, &mut self.random));
        }
        self.note(format_args!(
            "{count} brokers, {partitions} partitions, {factor} replicas, min.insync.replicas={min_isr:?}"
        ));
    }

    /// Lives with faults, recovers from them, and has everything then.
    pub(crate) fn live(&mut self, steps: usize) -> Result<(), String> {
        self.has_faults = true;
        for _ in 0..steps {
            self.step()?;
        }
        self.has_faults = false;
        self.cuts.clear();
        self.note(format_args!("no more faults"));
        self.lose_broker();
        self.producers
            .iter_mut()
            .for_each(|it| it.end_after(LAST_RECORDS));
        for at in 0..RECOVERY_MAX {
            self.step()?;
            if at % 50 == 0 {
                self.elect_among_diverged();
            }
            // By then the controller has done all that it does by itself.
            if at % OPERATOR_STEPS == OPERATOR_STEPS - 1 {
                for index in self.controller.partitions().into_keys() {
                    self.decide(|it| it.confirm_leader(index));
                }
                self.repair_losses()?;
            }
            if at % 50 == 0 && self.has_recovered() {
                return self.check_all();
            }
        }
        let state = self.show();
        self.note(format_args!("{state}"));
        let are_led = self
            .controller
            .partitions()
            .values()
            .all(|it| it.has_leader());
        Err(match are_led {
            true => "the cluster does not recover".to_owned(),
            false => "a partition has no leader after the last fault".to_owned(),
        })
    }

    /// The operator forces an election where the controller asks for one. Two disks must really have different batches at one offset.
    fn elect_among_diverged(&mut self) {
        for index in self.controller.diverged() {
            let mut first = BTreeMap::new();
            let mut batches = self.machines.iter().flat_map(|it| it.stored(index));
            let differs = |batch: Batch| {
                let header = batch.header();
                let epoch = header.leader_epoch;
                *first.entry(header.base_offset).or_insert(epoch) != epoch
            };
            // A report may be from before a power cut. If the next one brings no leader either, the run fails without one.
            if !batches.any(differs) {
                continue;
            }
            self.note(format_args!(
                "the operator elects among the logs of {index}"
            ));
            self.decide_with(Some(Doubt::Unclean), |it| it.elect_unclean(index));
        }
    }

    fn show(&self) -> String {
        let mut text = String::new();
        for (index, it) in self.controller.partitions() {
            text += &format!("\n  {index}: {it:?}");
            for machine in &self.machines {
                let Some(broker) = &machine.broker else {
                    text += &format!("\n    broker {} is down", machine.id);
                    continue;
                };
                match broker.partitions.partition(TOPIC, index) {
                    Ok(partition) => {
                        let (log, end) = (partition.log(), partition.high_watermark());
                        let (start, log_end) = (log.start_offset(), log.end_offset());
                        let leadership = partition.leadership();
                        text += &format!(
                            "\n    broker {}: log {start}..{log_end}, watermark {end}, {leadership:?}",
                            machine.id
                        );
                    }
                    Err(missing) => text += &format!("\n    broker {}: {missing:?}", machine.id),
                }
            }
        }
        for producer in &self.producers {
            text += &format!("\n  {producer}");
        }
        text
    }

    pub(crate) fn note(&mut self, what: std::fmt::Arguments<'_>) {
        let line = format!("{:6} ms  {what}", self.now);
        if self.is_loud {
            eprintln!("{line}");
        }
        if self.steps.len() == SHOWN {
            self.steps.pop_front();
        }
        self.steps.push_back(line);
    }

    fn step(&mut self) -> Result<(), String> {
        self.now += i64::try_from(self.random.below(3)).expect("few");
        let touched = match self.random.below(100) {
            0..50 => self.deliver()?,
            50..80 => self.let_a_broker_act(),
            80..90 => {
                let at = below(&mut self.random, self.producers.len().max(1));
                self.produce(at);
                None
            }
            90..95 => {
                self.let_the_controller_act();
                None
            }
            _ => self.interfere(),
        };
        self.probe_neighbours();
        self.operate()?;
        self.balance()?;
        self.check_leaders()?;
        let Some(id) = touched else { return Ok(()) };
        self.look_at(id)?;
        self.acknowledge(id)
    }

    /// No decision leaves a fenced broker as a leader.
    fn check_leaders(&mut self) -> Result<(), String> {
        let images = &self.controller.images;
        for image in &images[std::mem::replace(&mut self.checked, images.len())..] {
            for (index, it) in image.topics().flat_map(|topic| &topic.partitions) {
                if it.has_leader() && image.brokers[&it.leader].fenced {
                    return Err(format!("broker {} is fenced and leads {index}", it.leader));
                }
            }
        }
        Ok(())
    }

    fn machine(&mut self, id: i32) -> &mut Machine {
        let at = usize::try_from(id - 1).expect("a broker's id");
        &mut self.machines[at]
    }

    /// A letter arrives, is lost, or arrives and is sent again.
    fn deliver(&mut self) -> Result<Option<i32>, String> {
        if self.letters.is_empty() {
            return Ok(None);
        }
        let at = below(&mut self.random, self.letters.len());
        if self.is_held_back(&self.letters[at]) {
            return Ok(None);
        }
        let letter = self.letters.swap_remove(at);
        if self.has_faults && self.random.chance(2) {
            self.note(format_args!("lost: {letter}"));
            return Ok(None);
        }
        if self.has_faults && self.random.chance(2) && matches!(letter, Letter::Request(..)) {
            self.letters.push(letter.clone());
        }
        self.note(format_args!("{letter}"));
        match letter {
            Letter::Request(None, sender, request) => {
                let answer = self.ask_controller(sender, request);
                self.letters.push(Letter::Answer(sender, answer));
                Ok(None)
            }
            Letter::Request(Some(id), sender, request) => {
                let (images, now) = (&self.controller.images, self.now);
                let machine = &mut self.machines[usize::try_from(id - 1).expect("a broker's id")];
                let answer = machine.serve(images, sender, request, &mut self.random, now);
                if let Some(answer) = answer
                    && !machine.disk.is_dead()
                {
                    self.letters.push(Letter::Answer(sender, answer));
                }
                Ok(Some(id))
            }
            Letter::Answer((Peer::Broker(id, process), request), answer) => {
                let now = self.now;
                let mut out = Vec::new();
                let machine = self.machine(id);
                if machine
                    .broker
                    .as_ref()
                    .is_some_and(|it| it.process == process)
                {
                    machine.note_heartbeat(request, answer, now, &mut out);
                }
                self.send(id, out);
                Ok(Some(id))
            }
            Letter::Answer((Peer::Producer(at), request), answer) => {
                self.tell_producer(at, request, answer)?;
                Ok(None)
            }
        }
    }

    /// A process that has died sends nothing more.
    fn send(&mut self, id: i32, out: Vec<Letter>) {
        if !self.machine(id).disk.is_dead() {
            self.letters.extend(out);
        }
    }

    fn is_held_back(&self, letter: &Letter) -> bool {
        let number = |peer: &Peer| match peer {
            Peer::Broker(id, _) => *id,
            Peer::Producer(_) => -1,
        };
        let ends = match letter {
            Letter::Request(to, (from, _), _) => (number(from), to.unwrap_or(0)),
            // Answers to requests that have come through do so as well, but late enough.
            Letter::Answer((to, _), _) => (number(to), -2),
        };
        self.is_cut(ends)
    }

    fn is_cut(&self, ends: (i32, i32)) -> bool {
        let mut cuts = self.cuts.iter();
        cuts.any(|(a, b, until)| self.now < *until && [(*a, *b), (*b, *a)].contains(&ends))
    }

    fn ask_controller(&mut self, (peer, _): Sender, request: Request) -> Answer {
        let Peer::Broker(id, process) = peer else {
            unreachable!("only brokers ask the controller");
        };
        let now = self.now;
        match request {
            _ if !self.controller.is_up => Answer::Lost,
            Request::Register(registration, intact) => {
                let probe = self.probe(id);
                let before = self.controller.partitions();
                let epoch = self.decide(|controller| {
                    controller.register(&registration, intact.as_ref(), probe, now)
                });
                let machine = self.machine(id);
                if machine.has_lost && epoch.is_some() {
                    let is_same = machine
                        .broker
                        .as_ref()
                        .is_some_and(|it| it.process == process);
                    machine.has_lost = !is_same;
                    self.restored.retain(|it| *it != id || !is_same);
                    self.doubt_last_member(id, &before);
                }
                Answer::Registered(epoch)
            }
            Request::Heartbeat(heartbeat, epoch, attached) => Answer::Heard(
                self.decide(|controller| controller.heartbeat(&heartbeat, epoch, attached, now)),
            ),
            Request::AlterPartitions(epoch, wishes) => {
                Answer::Altered(self.decide_with(None, |controller| {
                    controller.alter_partitions(id, epoch, &wishes)
                }))
            }
            Request::Fetch(..) | Request::ListOffsets(..) | Request::Produce { .. } => {
                unreachable!("these go to brokers")
            }
        }
    }

    /// What the controller finds at the address of the process that is registered as `id`. It reaches only brokers with even ids.
    fn probe(&mut self, id: i32) -> Probe {
        let known = self.controller.image().brokers.get(&id).cloned();
        let Some(known) = known.filter(|_| id % 2 == 0) else {
            return Probe::Nothing;
        };
        let running = self.machine(id).broker.as_ref();
        match running.filter(|it| it.incarnation_id == known.incarnation_id) {
            Some(broker) if broker.serves => Probe::Responds,
            None if !known.fenced => Probe::HasEnded,
            // A broker accepts no connections before it serves.
            _ => Probe::Nothing,
        }
    }

    /// A broker that may have lost records has registered, and may have stayed the only member of an ISR.
    fn doubt_last_member(&mut self, id: i32, before: &BTreeMap<i32, Arc<PartitionInfo>>) {
        for (index, partition) in self.controller.partitions() {
            if before.get(&index).is_some_and(|before| before.isr == [id]) && partition.isr == [id]
            {
                self.doubt(index, partition.leader_epoch, Doubt::Disks);
            }
        }
    }

    /// Lets the controller decide, and notes the leaders that were not known to have everything.
    fn decide<T>(&mut self, decide: impl FnOnce(&mut Controller) -> T) -> T {
        let doubt = match self.controller.allows_unclean() {
            true => Doubt::Unclean,
            false => Doubt::Disks,
        };
        self.decide_with(Some(doubt), decide)
    }

    /// Without a `doubt`, a new leader must have everything, also one that enters the ISR by this decision.
    fn decide_with<T>(
        &mut self,
        doubt: Option<Doubt>,
        decide: impl FnOnce(&mut Controller) -> T,
    ) -> T {
        let (before, brokers) = (
            self.controller.partitions(),
            self.controller.image().brokers.clone(),
        );
        let answer = decide(&mut self.controller);
        for (id, broker) in &self.controller.image().brokers {
            if broker.fenced
                && brokers
                    .get(id)
                    .is_none_or(|it| !it.fenced || it.epoch != broker.epoch)
            {
                self.fenced_at.extend(
                    self.truths
                        .iter()
                        .map(|(index, it)| ((*id, *index), it.end)),
                );
            }
        }
        for (index, now) in self.controller.partitions() {
            let Some(before) = before.get(&index) else {
                continue;
            };
            let may_lead =
                |id| before.isr.contains(&id) || before.eligible_leader_replicas.contains(&id);
            if now.leader_epoch != before.leader_epoch || now.isr != before.isr {
                self.note(format_args!(
                    "partition {index}: leader {} in epoch {}, in sync {:?}, eligible {:?}, last known {:?}",
                    now.leader, now.leader_epoch, now.isr, now.eligible_leader_replicas, now.last_known_eligible_leader_replicas
                ));
            }
            if now.leader_epoch != before.leader_epoch
                && now.has_leader()
                && !may_lead(now.leader)
                && let Some(doubt) = doubt
            {
                self.doubt(index, now.leader_epoch, doubt);
            }
        }
        answer
    }

    fn doubt(&mut self, index: i32, leader_epoch: i32, doubt: Doubt) {
        self.note(format_args!(
            "the next leader of {index} may lack records: {doubt:?}"
        ));
        let mut replicas = self.controller.partitions()[&index].replicas.clone();
        replicas.retain(|id| !self.restored.contains(id));
        let brokers = &self.controller.image().brokers;
        let limit = |id: i32| match brokers.get(&id).is_some_and(|it| it.fenced) {
            true => (id, self.fenced_at[&(id, index)]),
            false => (id, i64::MAX),
        };
        let is_registered = |id: &i32| brokers.contains_key(id);
        self.holders.insert(
            index,
            replicas
                .into_iter()
                .filter(is_registered)
                .map(limit)
                .collect(),
        );
        if let Some(truth) = self.truths.get_mut(&index) {
            truth.doubt(leader_epoch, doubt);
        }
    }

    fn let_a_broker_act(&mut self) -> Option<i32> {
        let at = below(&mut self.random, self.machines.len());
        let mut out = Vec::new();
        let (images, now) = (&self.controller.images, self.now);
        let machine = &mut self.machines[at];
        let id = machine.id;
        let done = machine.act(images, &mut self.random, now, &mut out);
        if done != "idles" && done != "is down" && done != "fetches" {
            self.note(format_args!("broker {id} {done}"));
        }
        self.send(id, out);
        Some(id)
    }

    fn let_the_controller_act(&mut self) {
        let now = self.now;
        match self.random.below(10) {
            _ if !self.controller.is_up => (),
            0 => self.decide(Controller::prefer_leaders),
            1 => self.decide(Controller::find_leaders),
            _ => {
                let (before, image) = (
                    self.controller.partitions(),
                    Arc::clone(self.controller.image()),
                );
                let fenced = self.decide(|controller| controller.fence_silent(now));
                for id in fenced {
                    let is_bound = self.knows_witnesses(id, &image);
                    let led = before.iter().filter(|(_, it)| it.leader == id && is_bound);
                    self.silenced
                        .extend(led.map(|(index, it)| (*index, it.leader_epoch)));
                    self.note(format_args!(
                        "broker {id} was silent for too long, and is fenced"
                    ));
                }
            }
        }
    }

    fn produce(&mut self, at: usize) {
        let leaders: Vec<i32> = self
            .controller
            .partitions()
            .values()
            .map(|it| it.leader)
            .collect();
        let (now, brokers) = (self.now, self.machines.len());
        let Some(producer) = self.producers.get_mut(at) else {
            return;
        };
        // Often it knows who leads, and sometimes it asks whoever comes next.
        let known = leaders.get(usize::try_from(producer.index).expect("few"));
        let any = 1 + i32::try_from(below(&mut self.random, brokers)).expect("few");
        let leader = known
            .copied()
            .filter(|id| 0 < *id && !self.random.chance(5))
            .unwrap_or(any);
        if let Some((id, request)) = producer.next(&mut self.random, now) {
            let sender = (Peer::Producer(at), id);
            self.letters
                .push(Letter::Request(Some(leader), sender, request));
        }
    }

    fn tell_producer(&mut self, at: usize, id: u64, answer: Answer) -> Result<(), String> {
        let producer = &mut self.producers[at];
        let outcome = match answer {
            Answer::Produced(outcome) => outcome.map(|_| ()),
            _ => Err(Refused::Later),
        };
        let has_lost = self.truths[&producer.index].has_lost_one_of(producer.name);
        if producer.answered(id, outcome) == Err(Refused::OutOfOrder) && !has_lost {
            return Err(format!("records that {producer} has sent are not there"));
        }
        Ok(())
    }

    /// Something goes wrong, or an administrator does something.
    fn interfere(&mut self) -> Option<i32> {
        let at = below(&mut self.random, self.machines.len());
        let id = self.machines[at].id;
        if self.machines[at].broker.is_none() {
            if !self.is_gone(id) && (!self.has_faults || self.random.chance(20)) {
                let now = self.now;
                if self.has_faults {
                    self.copy_or_restore(at);
                    self.lose_disk(at);
                }
                self.machines[at].start(now);
                self.note(format_args!("broker {id} starts"));
            }
            return Some(id);
        }
        let percent = self.operator.as_ref().map_or(25, |it| it.fault_percent);
        if !self.has_faults || !self.random.chance(percent) {
            return None;
        }
        let index = i32::try_from(below(&mut self.random, self.truths.len())).expect("few");
        match self.random.below(28) {
            0..2 => self.kill(id, false),
            2..4 => self.kill(id, true),
            4 => {
                let calls = self.random.below(30);
                let fault = [Fault::Die, Fault::Full, Fault::SyncFails][below(&mut self.random, 3)];
                self.machines[at].disk.fail_in(calls, fault);
                self.note(format_args!("the disk of broker {id} will fail: {fault:?}"));
            }
            5..8 => match &mut self.machines[at].broker {
                Some(broker) if broker.serves => {
                    broker.is_leaving = true;
                    self.note(format_args!("broker {id} is asked to stop"));
                }
                // While it starts it ends at once.
                _ => self.kill(id, false),
            },
            8..11 => {
                let other =
                    i32::try_from(below(&mut self.random, self.machines.len() + 1)).expect("few");
                let until = self.now + i64::try_from(self.random.below(3000)).expect("few");
                self.cuts.push((id, other, until));
                self.note(format_args!(
                    "broker {id} and {other} do not reach each other until {until} ms"
                ));
            }
            11 => {
                let skew = i64::try_from(self.random.below(1_200_000)).expect("few") - 600_000;
                self.machines[at].skew = skew;
                self.note(format_args!("the clock of broker {id} jumps to {skew} ms"));
            }
            12..15 => {
                let mut ids: Vec<i32> = self.machines.iter().map(|it| it.id).collect();
                let count = 1 + below(&mut self.random, 3);
                let replicas: Vec<i32> = (0..count)
                    .map(|_| ids.swap_remove(below(&mut self.random, ids.len())))
                    .collect();
                let is_moved =
                    self.decide(|controller| controller.reassign(index, Some(replicas.clone())));
                self.note(format_args!(
                    "partition {index} moves to {replicas:?}: {is_moved}"
                ));
            }
            15 => self.cancel_reassignment(index),
            16..18 if self.operator.is_none() => {
                let count = 1 + self.random.below(3);
                self.decide(|controller| {
                    controller.configure("min.insync.replicas", &count.to_string())
                });
                self.note(format_args!("min.insync.replicas={count}"));
            }
            18 if self.allows_unclean => {
                let value = ["false", "true"][below(&mut self.random, 2)];
                self.decide(|controller| {
                    controller.configure("unclean.leader.election.enable", value)
                });
                self.note(format_args!("unclean.leader.election.enable={value}"));
            }
            19 if self.allows_unclean => {
                self.decide_with(Some(Doubt::Unclean), |controller| {
                    controller.elect_unclean(index)
                });
            }
            20 => {
                let until = self.now + i64::try_from(self.random.below(1500)).expect("few");
                let others = (0..).take(self.machines.len() + 1);
                self.cuts.extend(others.map(|other| (id, other, until)));
                self.note(format_args!(
                    "broker {id} reaches only clients until {until} ms"
                ));
            }
            21 => self.kill_several(),
            22 if self.random.chance(30) => {
                let count = ["1", "1", "5", "1000000"][below(&mut self.random, 4)];
                self.is_synced &= count == "1";
                self.decide(|controller| controller.configure(FLUSH_MESSAGES, count));
                self.note(format_args!("{FLUSH_MESSAGES}={count}"));
            }
            _ => return None,
        }
        Some(id)
    }

    /// Where unclean elections are enabled, a cancellation may leave a replica as the ISR that lacks records, as in Apache Kafka.
    /// It may do so only if no replica stays that has them all.
    fn cancel_reassignment(&mut self, index: i32) {
        let before = Arc::clone(&self.controller.partitions()[&index]);
        let is_cancelled = self.decide(|controller| controller.reassign(index, None));
        self.note(format_args!(
            "the reassignment of partition {index} is cancelled: {is_cancelled}"
        ));
        let after = Arc::clone(&self.controller.partitions()[&index]);
        let mut complete = before.isr.iter().chain(&before.eligible_leader_replicas);
        let one_stays = complete.any(|id| after.replicas.contains(id));
        if is_cancelled && !one_stays && !after.has_leader() && self.controller.allows_unclean() {
            self.doubt(index, after.leader_epoch, Doubt::Unclean);
        }
    }

    /// Most brokers end at the same moment, some of them by a power cut.
    fn kill_several(&mut self) {
        let percent = [30, 100][below(&mut self.random, 2)];
        for at in 0..self.machines.len() {
            if self.machines[at].broker.is_some() && self.random.chance(85) {
                let loses_power = self.random.chance(percent);
                self.kill(self.machines[at].id, loses_power);
            }
        }
    }

    /// The disk of a stopped broker is copied, or replaced by an earlier copy.
    fn copy_or_restore(&mut self, at: usize) {
        let (Some(copies), machine) = (&mut self.copies, &mut self.machines[at]) else {
            return;
        };
        let id = machine.id;
        match copies.remove(&id).filter(|_| self.random.chance(50)) {
            Some(copy) => {
                (machine.disk, machine.has_lost, self.is_synced) = (copy, true, false);
                self.restored.insert(id);
                self.note(format_args!("broker {id} gets an old copy of its disk"));
            }
            None => drop(copies.insert(id, machine.disk.copy())),
        }
    }

    /// The process ends. If the power is cut, some of what was not synced is lost.
    fn kill(&mut self, id: i32, loses_power: bool) {
        let machine = self.machine(id);
        let epoch = machine.broker.as_ref().and_then(|broker| broker.epoch);
        machine.kill();
        if loses_power {
            machine.disk.lose_power();
            machine.has_lost = true;
        }
        let how = if loses_power {
            "loses power"
        } else {
            "is killed"
        };
        self.note(format_args!("broker {id} {how}"));
        if let Some(epoch) = epoch
            && self.controller.is_up
            && self.random.chance(50)
        {
            self.note(format_args!(
                "the controller sees that broker {id} has ended"
            ));
            self.decide(|controller| controller.bury(id, epoch));
        }
    }

    /// Checks a broker that has done something, and ends it if its disk has failed.
    fn look_at(&mut self, id: i32) -> Result<(), String> {
        let machine = self.machine(id);
        let has_failed = |it: &Machine| {
            it.broker
                .as_ref()
                .is_some_and(|it| it.directory.is_offline())
        };
        if machine.disk.is_dead() || has_failed(machine) {
            let loses_power = self.random.chance(30);
            self.kill(id, loses_power);
        }
        let infos = self.controller.partitions();
        for (index, truth) in &mut self.truths {
            let Some(info) = infos.get(index) else {
                continue;
            };
            let wrong = |what| format!("partition {index}: {what}");
            let search = |batch: &Bytes| {
                let offset = Header::parse(batch).expect("a batch").base_offset;
                let counts = |it: &&Machine| {
                    self.holders[index]
                        .get(&it.id)
                        .is_some_and(|limit| offset < *limit)
                };
                let mut replicas = self.machines.iter().filter(counts);
                match replicas.find(|it| it.stored(*index).iter().any(|it| it.bytes() == batch)) {
                    Some(machine) => Some(format!("broker {} still has it", machine.id)),
                    None => self.is_synced.then(|| "it was to be synced".to_owned()),
                }
            };
            for machine in &self.machines {
                let Some(broker) = &machine.broker else {
                    continue;
                };
                let Ok(partition) = broker.partitions.partition(TOPIC, *index) else {
                    continue;
                };
                let (log, leadership) = (partition.log(), partition.leadership());
                let replica = Replica {
                    broker: machine.id,
                    process: broker.process,
                    log: &log,
                    leader_epoch: leadership.leader_epoch,
                    leads: leadership.leader == machine.id,
                    high_watermark: partition.high_watermark(),
                };
                if machine.id == id && broker.serves {
                    if replica.leads {
                        let leader = self
                            .leaders
                            .entry((*index, replica.leader_epoch))
                            .or_insert(id);
                        if *leader != id {
                            let epoch = replica.leader_epoch;
                            return Err(wrong(format!("{leader} and {id} lead in epoch {epoch}")));
                        }
                    }
                    truth.compare(&replica, &search).map_err(wrong)?;
                }
                let may_lead = info.isr.contains(&machine.id)
                    || info.eligible_leader_replicas.contains(&machine.id);
                if may_lead && !machine.has_lost {
                    truth.check_candidate(&replica).map_err(wrong)?;
                }
            }
        }
        Ok(())
    }

    fn acknowledge(&mut self, id: i32) -> Result<(), String> {
        let mut out = Vec::new();
        let Some(broker) = &mut self.machine(id).broker else {
            return Ok(());
        };
        for done in broker.acknowledge(&mut out) {
            let (Peer::Producer(at), request) = done.sender else {
                unreachable!("only producers append");
            };
            let (offset, epoch) = (done.appended.base_offset, done.appended.leader_epoch);
            if !done.is_replicated && self.silenced.contains(&(done.index, epoch)) {
                return Err(format!(
                    "broker {id} acknowledges alone in epoch {epoch}, and has been replaced"
                ));
            }
            if done.acks_all
                && let Some(values) = self.producers[at].sent(request)
                && let Some(truth) = self.truths.get_mut(&done.index)
            {
                truth.check_acknowledged(&values, offset, epoch)?;
            }
            out.push(Letter::Answer(done.sender, Answer::Produced(Ok(offset))));
        }
        self.send(id, out);
        Ok(())
    }

    fn replicas(&self, index: i32) -> Vec<Arc<Partition>> {
        let brokers = self
            .machines
            .iter()
            .filter_map(|machine| machine.broker.as_ref());
        brokers
            .filter_map(|it| it.partitions.partition(TOPIC, index).ok())
            .collect()
    }

    fn has_recovered(&self) -> bool {
        let is_whole = |(index, it): (i32, Arc<PartitionInfo>)| {
            let replicas = self.replicas(index);
            let end = self.truths[&index].end;
            let has_all =
                |it: &Arc<Partition>| it.high_watermark() == end && it.log().end_offset() == end;
            it.has_leader()
                && it.isr.len() == it.replicas.len()
                && !it.is_reassigning()
                && replicas.len() == it.replicas.len()
                && replicas.iter().all(has_all)
        };
        self.producers.iter().all(Producer::is_done)
            && self.balancing.as_ref().is_none_or(|it| it.is_idle)
            && self.controller.partitions().into_iter().all(is_whole)
    }

    /// All replicas are the same, and every acknowledged record is there.
    fn check_all(&self) -> Result<(), String> {
        for (index, truth) in &self.truths {
            let replicas = self.replicas(*index);
            let logs = replicas.iter().map(|it| {
                let log = it.log();
                crate::truth::batches(&log, log.start_offset(), log.end_offset())
            });
            let logs: Vec<Vec<_>> = logs
                .map(|it| it.iter().map(|batch| batch.bytes().clone()).collect())
                .collect();
            if let Some([one, other]) = logs.windows(2).find(|two| two[0] != two[1]) {
                let first = one.iter().zip(other).find(|(one, other)| one != other);
                let first = first.map(|(one, other)| (show(one), show(other)));
                let state = self.show();
                return Err(format!(
                    "{state}\nreplicas of {index} differ at the end, first in {first:?}"
                ));
            }
            let there = truth.values();
            let acknowledged = self.producers.iter().filter(|it| it.index == *index);
            let acknowledged: BTreeSet<_> = acknowledged
                .flat_map(|it| it.acknowledged.clone())
                .collect();
            let missing = acknowledged
                .iter()
                .find(|it| !there.contains(it) && !truth.lost.contains(it));
            if let Some(missing) = missing {
                return Err(format!(
                    "{missing:?} was acknowledged, and is not in {index}"
                ));
            }
        }
        Ok(())
    }
}
