//! The balancer of one active controller: its rounds, and the little that it remembers between them.
//!
//! A new controller remembers nothing. It therefore counts from zero how long a broker is absent, and how long the load is uneven.

mod describe;

use std::collections::{BTreeMap, BTreeSet, HashMap};

use cluster::{ClusterImage, PartitionKey};

use crate::{
    BalancerActions, BalancerMode, BalancerSettings, MoveReason, ReplicaMove, checks,
    even::{self, LoadKind},
    load::LoadReports,
    model::{ClusterModel, ModelBroker},
    obstacles::{BalancerGoal, BlockingCause},
    plan::{BalanceTrigger, PlanOutcome, plan},
    schedule,
    sizes::RecentSizes,
    status::{BalancerCall, BalancerStatus, BrokerState},
    tasks::{self, BalancerTasks, Decommission, OwnMove, TaskUpdate},
};

/// The time for which the balancer leaves a partition where an operator has put it. It also counts its own copies over this time.
const REST_MS: i64 = 60 * 60 * 1000;

/// To even out the load, each replica of a partition is copied at most this often within [`REST_MS`]. A steady load needs fewer copies.
const COPIES_PER_REPLICA: usize = 6;

/// The mode `continuous` evens out a difference that has lasted so long. That is longer than a burst stays in a write rate, and than most
/// swings of a size.
const UNEVEN_MS: i64 = 15 * 60 * 1000;

/// A move is cancelled when its target has been fenced for so long. A restart takes less, and keeps what was copied.
const TARGET_TIMEOUT_MS: i64 = 60 * 1000;

/// A move whose copy has not grown for so long is an obstacle. It is cancelled if the target has no such log, as after a disk has failed.
const STALL_MS: i64 = 5 * 60 * 1000;

/// The largest number of planned moves that [`BalancerCall::Describe`] lists.
const DESCRIBED_MAX: usize = 20;

/// The balancer's memory between two rounds.
#[derive(Debug, Default)]
pub struct Balancer {
    /// The time in ms at which each fenced broker was first seen fenced, by broker id.
    fenced_since: BTreeMap<i32, i64>,
    copy_budgets: HashMap<PartitionKey, CopyBudget>,
    /// The progress of the copies of the moves in progress.
    copies: HashMap<PartitionKey, CopyProgress>,
    /// The elections of this balancing, with the partition epochs that they were planned on.
    elections: HashMap<PartitionKey, i32>,
    sizes: RecentSizes,
    /// The time in ms since which each kind of load has been uneven. Only the mode `continuous` tracks it.
    uneven_since: BTreeMap<LoadKind, i64>,
    /// The first kind of load of a balancing that the mode `continuous` has begun. That balancing goes on below the tolerance.
    begun: Option<LoadKind>,
}

/// The input of the balancer's decisions.
#[derive(Debug, Clone, Copy)]
pub struct BalancerInput<'a> {
    pub image: &'a ClusterImage,
    /// The load reports of registered brokers. None is older than a minute.
    pub reports: &'a LoadReports,
    pub settings: &'a BalancerSettings,
    /// The fenced brokers whose process is known to have exited. Another fenced broker may be starting.
    pub ended: &'a BTreeSet<i32>,
    /// The time in ms, on a clock that never goes back.
    pub now: i64,
}

/// The result of a round or of a client's call.
#[derive(Debug)]
pub struct BalancerRound {
    pub actions: BalancerActions,
    /// The balancer's status. That of a round does not yet show the effect of the actions.
    pub status: BalancerStatus,
}

/// A limit on the copies of one partition, which keeps a swinging load from moving it again and again.
#[derive(Debug, Default)]
struct CopyBudget {
    /// The number of times that the partition may still be copied before `until`, to even out the load.
    copies_left: usize,
    until: i64,
}

/// The progress of a new replica, according to its broker's reports.
#[derive(Debug, Clone, Copy)]
struct CopyProgress {
    target: i32,
    /// The replica's size, or `None` if the report lacks the replica.
    size_bytes: Option<u64>,
    /// The time at which the size last changed.
    since: i64,
}

impl Balancer {
    /// Notes which brokers are fenced, and returns whether a [round](Self::round) could do anything. It needs no reports.
    pub fn observe(&mut self, image: &ClusterImage, settings: &BalancerSettings, now: i64) -> bool {
        let is_fenced = |id: &i32| image.brokers.get(id).is_some_and(|it| it.fenced);
        self.fenced_since.retain(|id, _| is_fenced(id));
        for id in image.brokers.keys().filter(|id| is_fenced(id)) {
            self.fenced_since.entry(*id).or_insert(now);
        }
        self.copy_budgets.retain(|_, budget| now < budget.until);
        self.sizes.expire(now);
        if settings.mode != BalancerMode::Continuous {
            self.uneven_since.clear();
        }
        let mut tasks = BalancerTasks::of(image);
        tasks.decommissions.retain(|id, task| match image.brokers.get(id) {
            None => *task == Decommission::Draining,
            // An emptied broker that still runs needs no round, because it may run for ever as a controller.
            Some(broker) => {
                broker.fenced
                    || !task.holds_for(Some(broker))
                    || image.partitions().any(|it| it.replicas.contains(id))
            }
        });
        settings.mode != BalancerMode::Off
            || tasks != BalancerTasks::default()
            || settings.pins_leaders(image)
    }

    /// Notes that an operator has reassigned the partition, or has cancelled its move. For an hour the balancer moves it only for repairs.
    pub fn leave_alone(&mut self, key: PartitionKey, now: i64) {
        let until = now.saturating_add(REST_MS);
        self.copy_budgets.insert(key, CopyBudget { copies_left: 0, until });
    }

    /// Plans, and returns what is to be done now.
    pub fn round(&mut self, input: BalancerInput<'_>) -> BalancerRound {
        self.observe(input.image, input.settings, input.now);
        let tasks = BalancerTasks::of(input.image);
        let copying = copying(input.image, &tasks);
        self.note_copies(input, &copying);
        let (mut model, outcome) = self.plan(input, &tasks, &self.sizes);
        let is_balancing = outcome.balanced.is_some();
        self.note_load(input, &model, &outcome);
        // An election is started only once. The controller drops it if the broker's disk is full, and repeating it would never end.
        model.moves.retain(|it| {
            it.before != it.after || self.elections.get(&it.key()) != Some(&it.partition_epoch)
        });
        let start = schedule::startable(&model, input.image, &copying);
        let elections = start.iter().filter(|it| it.before == it.after);
        self.elections.extend(elections.map(|it| (it.key(), it.partition_epoch)));
        for started in start.iter().filter(|it| it.reason.evens_out() && it.added().is_some()) {
            let budget = self.copy_budgets.entry(started.key()).or_insert(CopyBudget {
                copies_left: COPIES_PER_REPLICA * started.after.len(),
                until: input.now.saturating_add(REST_MS),
            });
            budget.copies_left = budget.copies_left.saturating_sub(1);
        }
        let is_idle = copying.is_empty()
            && model.moves.iter().all(|it| it.before == it.after && !is_election(it));
        let is_balanced = is_idle && !model.obstacles.blocks(BalancerGoal::Even);
        if is_balanced || !is_balancing {
            self.elections.clear();
        }
        self.begun = outcome
            .balanced
            .filter(|_| !is_balanced && input.settings.mode == BalancerMode::Continuous);

        let mut updates = finished(&model, input.image, &tasks);
        updates.extend(
            (tasks.is_balance_requested && is_balanced).then_some(TaskUpdate::Balance(false)),
        );
        let is_gone = |it: &&ModelBroker<'_>| {
            it.is_decommissioned && it.present.replicas == 0 && input.ended.contains(&it.id)
        };
        let hopeless = copying.iter().filter(|(key, own)| {
            self.is_hopeless(&model, own, input.now)
                || self.stalled(*key, input.now).is_some_and(|it| it.size_bytes.is_none())
        });
        let actions = BalancerActions {
            start,
            cancel: hopeless.map(|(key, _)| *key).collect(),
            updates,
            unregister: model.brokers.iter().filter(is_gone).map(|it| it.id).collect(),
        };
        let status = describe::status(
            &model,
            input,
            &tasks,
            is_balancing && !is_balanced || tasks.is_balance_requested,
            DESCRIBED_MAX,
        );
        BalancerRound { actions, status }
    }

    /// Returns the changes of a client's call, and the status once they are decided. An error is a message for the client.
    pub fn call(
        &mut self,
        input: BalancerInput<'_>,
        call: &BalancerCall,
    ) -> Result<BalancerRound, String> {
        self.observe(input.image, input.settings, input.now);
        let mut tasks = BalancerTasks::of(input.image);
        let actions = checks::apply(input, call, &mut tasks)?;
        // The call ignores past sizes, because an operator who has just deleted records expects a balancing by the sizes that are left.
        let no_sizes = RecentSizes::default();
        let sizes = match call {
            BalancerCall::Plan { .. } | BalancerCall::Execute => &no_sizes,
            _ => &self.sizes,
        };
        let (model, outcome) = self.plan(input, &tasks, sizes);
        checks::check_plan(input, call, &model)?;
        if *call == BalancerCall::Execute {
            self.sizes = no_sizes;
        }
        let moves_max = match call {
            BalancerCall::Plan { moves_max } => *moves_max,
            _ => DESCRIBED_MAX,
        };
        let has_moves = !model.moves.is_empty() || !copying(input.image, &tasks).is_empty();
        let mut status = describe::status(
            &model,
            input,
            &tasks,
            outcome.balanced.is_some() && has_moves || tasks.is_balance_requested,
            moves_max,
        );
        // The following sentences block no goal, so a round leaves them out of the log and the metric.
        if matches!(call, BalancerCall::Plan { .. } | BalancerCall::Execute)
            && !model.obstacles.blocks(BalancerGoal::Even)
        {
            status.obstacles.extend(even::why_counts_differ(&model));
        }
        let strays = input.reports.iter().flat_map(|(id, it)| it.describe_strays(*id));
        status.obstacles.extend(strays);
        for key in &actions.cancel {
            self.leave_alone(*key, input.now);
        }
        Ok(BalancerRound { actions, status })
    }

    fn plan<'a>(
        &self,
        input: BalancerInput<'a>,
        tasks: &BalancerTasks,
        sizes: &RecentSizes,
    ) -> (ClusterModel<'a>, PlanOutcome) {
        let is_dead = |id: i32| {
            let is_registered = input.image.brokers.contains_key(&id);
            let timeout_ms = input.settings.broker_failure_ms;
            timeout_ms.is_some_and(|it| !is_registered || self.has_been_fenced(id, it, input.now))
        };
        let is_resting = |key| self.copy_budgets.get(&key).is_some_and(|it| it.copies_left == 0);
        let mut model = ClusterModel::new(input, tasks, sizes, is_dead, is_resting);
        let balancing = match input.settings.mode {
            _ if tasks.is_balance_requested => BalanceTrigger::From(LoadKind::Bytes),
            BalancerMode::Continuous => {
                // A move in progress that evens out the load shows that the previous controller has begun a balancing, which goes on.
                let is_inherited =
                    copying(input.image, tasks).iter().any(|(_, own)| own.reason.evens_out());
                let begun = self.begun.or(is_inherited.then_some(LoadKind::Bytes));
                begun.map_or(BalanceTrigger::IfDue, BalanceTrigger::From)
            }
            BalancerMode::Off | BalancerMode::Heal => BalanceTrigger::No,
        };
        let has_lasted = |kind| {
            let since = self.uneven_since.get(&kind);
            since.is_some_and(|it| UNEVEN_MS <= input.now - it)
        };
        let outcome = plan(&mut model, balancing, has_lasted);
        for (key, _) in in_progress(input.image, tasks) {
            let Some(topic) = input.image.topic_by_id(key.0) else {
                continue;
            };
            let cause = match topic.partitions.get(&key.1).is_some_and(|it| it.has_leader()) {
                false => BlockingCause::NoLeader,
                true if self.stalled(key, input.now).is_some() => BlockingCause::NoProgress,
                true => continue,
            };
            model.obstacles.note_partition(BalancerGoal::Moves, cause, &topic.name, key.1);
        }
        (model, outcome)
    }

    fn note_load(
        &mut self,
        input: BalancerInput<'_>,
        model: &ClusterModel<'_>,
        outcome: &PlanOutcome,
    ) {
        if input.settings.mode == BalancerMode::Continuous || outcome.balanced.is_some() {
            for (at, partition) in model.partitions.iter().enumerate() {
                self.sizes.record(model.key_of(at), partition.size_bytes);
            }
        }
        self.uneven_since.retain(|kind, _| outcome.uneven.contains(kind));
        for kind in &outcome.uneven {
            self.uneven_since.entry(*kind).or_insert(input.now);
        }
    }

    fn note_copies(&mut self, input: BalancerInput<'_>, copying: &[(PartitionKey, &OwnMove)]) {
        let copy = |(key, own): &(PartitionKey, &OwnMove)| {
            let mut reported =
                input.reports.get(&own.target).into_iter().flat_map(|it| it.replicas());
            let size_bytes = reported.find(|it| it.key == *key).map(|it| it.size_bytes);
            let unchanged = self
                .copies
                .get(key)
                .filter(|it| (it.target, it.size_bytes) == (own.target, size_bytes));
            (
                *key,
                unchanged.copied().unwrap_or(CopyProgress {
                    target: own.target,
                    size_bytes,
                    since: input.now,
                }),
            )
        };
        self.copies = copying.iter().map(copy).collect();
    }

    fn stalled(&self, key: PartitionKey, now: i64) -> Option<&CopyProgress> {
        self.copies.get(&key).filter(|it| STALL_MS <= now - it.since)
    }

    /// Whether the target of a move cannot finish it, or must not.
    fn is_hopeless(&self, model: &ClusterModel<'_>, own: &OwnMove, now: i64) -> bool {
        model.position_of(own.target).map(|it| &model.brokers[it]).is_none_or(|target| {
            let is_full =
                target.state == BrokerState::Active && target.space.replica_bytes_max.is_none();
            is_full
                || target.is_decommissioned
                || target.state == BrokerState::Dead
                || self.has_been_fenced(target.id, TARGET_TIMEOUT_MS, now)
        })
    }

    fn has_been_fenced(&self, id: i32, duration_ms: i64, now: i64) -> bool {
        self.fenced_since.get(&id).is_some_and(|since| duration_ms <= now - since)
    }
}

/// Whether a move only elects the preferred leader, for an even load.
fn is_election(planned: &ReplicaMove) -> bool {
    planned.reason == MoveReason::Leaders && planned.before == planned.after
}

/// Returns the balancer's reassignments that are in progress.
pub(crate) fn in_progress<'a>(
    image: &ClusterImage,
    tasks: &'a BalancerTasks,
) -> Vec<(PartitionKey, &'a OwnMove)> {
    let moves = tasks.moves.iter().filter(|(key, _)| tasks::own_move(image, **key).is_some());
    moves.map(|(key, own)| (*key, own)).collect()
}

/// Returns the balancer's reassignments whose partitions have a leader. The others are suspended: they take no slot, and count as no
/// progress. Only an operator cancels them, because the target's part of the log may be all that is left.
fn copying<'a>(image: &ClusterImage, tasks: &'a BalancerTasks) -> Vec<(PartitionKey, &'a OwnMove)> {
    let mut moves = in_progress(image, tasks);
    moves.retain(|(key, _)| image.partition_by_key(*key).is_some_and(|it| it.has_leader()));
    moves
}

/// Returns the updates that remove the moves, factors and decommissions that are done, or whose topic or broker is gone.
fn finished(
    model: &ClusterModel<'_>,
    image: &ClusterImage,
    tasks: &BalancerTasks,
) -> Vec<TaskUpdate> {
    let moves = tasks.moves.keys().filter(|key| tasks::own_move(image, **key).is_none());
    let planned = model.moves.iter().filter(|it| {
        it.reason == MoveReason::Leaders || it.reason == MoveReason::ReplicationFactor
    });
    let planned: BTreeSet<_> = planned.map(|it| it.topic_id).collect();
    let factors = tasks.factors.iter().filter(|(id, factor)| {
        let mut partitions =
            image.topic_by_id(**id).into_iter().flat_map(|it| it.partitions.values());
        !planned.contains(*id)
            && partitions.all(|it| it.replicas.len() == **factor && !it.is_reassigning())
    });
    let decommissions =
        tasks.decommissions.iter().filter(|(id, task)| match image.brokers.get(id) {
            Some(broker) => !task.holds_for(Some(broker)),
            None => **task == Decommission::Draining && model.position_of(**id).is_none(),
        });
    let moves = moves.map(|key| TaskUpdate::Move(*key, None));
    let factors = factors.map(|(id, _)| TaskUpdate::Factor(*id, None));
    moves
        .chain(factors)
        .chain(decommissions.map(|(id, _)| TaskUpdate::Decommission(*id, None)))
        .collect()
}
