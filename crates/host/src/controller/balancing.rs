//! The task that runs the [`balancer`] while this controller is active.
//!
//! Rounds and clients' calls take turns in this one task. Each plans on a thread of its own, so the controller decides other requests meanwhile.

mod logging;

use std::{
    collections::{BTreeSet, HashSet},
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use balancer::{
    Actions, Balancer, Input, Key, Settings,
    status::{Call, Status},
    tasks::Update,
};
use cluster::{ClusterImage, Configs, Resource, ResourceKind};
use config::Config;
use controller::{
    decisions::configs::{Operation, OperationKind},
    error::{Error as ControllerError, Refusal},
};
use network::{clock, task};
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use self::logging::LoggedObstacles;
use super::{ActiveController, internal_topics, loads::AGE_MAX_MS};
use crate::{process::lock, request::Error};

/// While the balancer has work, it requests reports this often (ms).
const REPORT_INTERVAL_MS: i64 = 10_000;

/// The same while a client follows the progress (ms).
const WATCHED_INTERVAL_MS: i64 = 2000;

/// A call that plans waits for reports of at most this age (ms).
const FRESH_MS: i64 = 500;

/// The pause after a round is at least this long, and so many times as long as the round. A change of the metadata then starts the next.
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_FACTOR: u32 = 4;

/// Without a change, the next round starts after a time in this range, and so many times the length of the last.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
const INTERVAL_FACTOR: u32 = 200;

/// So many calls wait in the queue. Further ones wait in their handlers.
const CALLS_MAX: usize = 16;

type QueuedCall = (Call, oneshot::Sender<Result<Status, Error>>);

/// The state that handlers share with the task.
#[derive(Default)]
pub(super) struct Balancing {
    /// `None` while this controller is not active.
    calls: Mutex<Option<mpsc::Sender<QueuedCall>>>,
    /// Partitions that operators have reassigned since the last round.
    reassigned: Mutex<HashSet<Key>>,
    /// The status of the last round. `None` without work.
    status: Mutex<Option<Arc<Status>>>,
}

struct Runner<'a> {
    controller: &'a ActiveController,
    balancer: Balancer,
    /// The controller's configuration with these dynamic values of the cluster.
    config: (Configs, Arc<Config>),
    logged: LoggedObstacles,
}

impl ActiveController {
    /// Returns the status after the call.
    pub async fn call_balancer(&self, call: Call) -> Result<Status, Error> {
        let inactive = || ControllerError::NotController { leader: None };
        let calls = lock(&self.balancing.calls).clone().ok_or_else(inactive)?;
        match call {
            Call::Cancel | Call::Recommission { .. } => (),
            Call::Describe => {
                self.loads.request(WATCHED_INTERVAL_MS);
                self.loads.wait(&self.image(), REPORT_INTERVAL_MS).await;
            }
            _ => self.loads.wait(&self.image(), FRESH_MS).await,
        }
        let (sender, outcome) = oneshot::channel();
        calls.send((call, sender)).await.map_err(|_| inactive())?;
        outcome.await.map_err(|_| inactive())?
    }

    /// Call this before an operator's reassignment is decided, so that the balancer does not undo it.
    pub fn note_reassignments(&self, keys: impl IntoIterator<Item = Key>) {
        lock(&self.balancing.reassigned).extend(keys);
    }

    /// The status after the last round. `None` if the balancer has no work, or this controller is not active.
    pub fn balancer_status(&self) -> Option<Arc<Status>> {
        lock(&self.balancing.status).clone()
    }

    /// Runs until it is dropped, which [`Self::stop_balancer`] must follow.
    pub(super) async fn run_balancer(&self) {
        let (sender, mut calls) = mpsc::channel(CALLS_MAX);
        *lock(&self.balancing.calls) = Some(sender);
        let mut images = self.controller.watch();
        let mut runner = Runner {
            controller: self,
            balancer: Balancer::default(),
            config: (Configs::new(), Arc::new(self.fixed_config.clone())),
            logged: LoggedObstacles::default(),
        };
        loop {
            images.mark_unchanged();
            let took = runner.round().await;
            let ended_at = tokio::time::Instant::now();
            let next_round = async {
                tokio::time::sleep_until(
                    ended_at + PAUSE_MIN.max(took.unwrap_or_default() * PAUSE_FACTOR),
                )
                .await;
                let interval =
                    (took.unwrap_or_default() * INTERVAL_FACTOR).clamp(INTERVAL.0, INTERVAL.1);
                tokio::select! {
                    Ok(()) = images.changed() => (),
                    () = tokio::time::sleep_until(ended_at + interval), if took.is_some() => (),
                    else => std::future::pending().await,
                }
            };
            tokio::pin!(next_round);
            loop {
                tokio::select! {
                    biased;
                    () = &mut next_round => break,
                    // A call whose client has timed out changes nothing.
                    Some((call, outcome)) = calls.recv() => if !outcome.is_closed() {
                        let started = Instant::now();
                        let is_change = call.is_change();
                        let _ = outcome.send(runner.call(call).await);
                        // Clients that only look get half of a core at most.
                        if !is_change {
                            tokio::time::sleep(started.elapsed()).await;
                        }
                    },
                }
            }
        }
    }

    pub(super) fn stop_balancer(&self) {
        *lock(&self.balancing.calls) = None;
        *lock(&self.balancing.status) = None;
        self.loads.forget();
    }

    /// The fenced brokers whose sessions have ended. A voter is expected back.
    fn ended_brokers(&self, image: &ClusterImage) -> BTreeSet<i32> {
        let Ok(sessions) = self.sessions() else {
            return BTreeSet::new();
        };
        let fenced = image
            .brokers
            .values()
            .filter(|it| it.fenced && !self.controller.voters().ids().any(|id| id == it.id));
        let ended = fenced.filter(|it| !sessions.is_alive(it.id, it.epoch, clock::steady_now()));
        ended.map(|it| it.id).collect()
    }
}

impl Runner<'_> {
    /// Returns how long the plan took, or `None` if the balancer has no work.
    async fn round(&mut self) -> Option<Duration> {
        let controller = self.controller;
        let (image, config) = self.follow();
        if !self.balancer.observe(&image, config.balancer(), clock::steady_now()) {
            *lock(&controller.balancing.status) = None;
            self.logged.status(&Status::default());
            return None;
        }
        controller.loads.request(REPORT_INTERVAL_MS);
        controller.loads.wait(&image, AGE_MAX_MS).await;
        let started = Instant::now();
        let round = self.plan(Balancer::round).await;
        let took = started.elapsed();
        if let Some(round) = round {
            self.logged.status(&round.status);
            *lock(&controller.balancing.status) = Some(Arc::new(round.status));
            let applied = async {
                self.raise_min_isr(&round.actions).await?;
                self.apply(round.actions).await
            };
            match applied.await {
                // Only a call sets a replication factor, so a round is never refused.
                Ok(_) => (),
                Err(ControllerError::NotController { .. } | ControllerError::Stopped) => (),
                Err(err) => {
                    controller.complain(format!("the balancer's moves cannot be started: {err}"))
                }
            }
        }
        Some(took)
    }

    async fn call(&mut self, call: Call) -> Result<Status, Error> {
        let planned = self.plan(move |balancer, input| balancer.call(input, &call)).await;
        let round = planned.ok_or(ControllerError::Stopped)?.map_err(Refusal::invalid_request)?;
        self.apply(round.actions).await??;
        Ok(round.status)
    }

    /// `None` if the node stops, or if the balancer has panicked. It then begins anew.
    async fn plan<T: Send + 'static>(
        &mut self,
        plan: impl FnOnce(&mut Balancer, Input<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (image, config) = self.follow();
        let reports = self.controller.loads.current(&image);
        let ended = self.controller.ended_brokers(&image);
        let mut balancer = std::mem::take(&mut self.balancer);
        let planned = task::spawn_blocking(move || {
            let settings: &Settings = config.balancer();
            let input = Input {
                image: &image,
                reports: &reports,
                settings,
                ended: &ended,
                now: clock::steady_now(),
            };
            (plan(&mut balancer, input), balancer)
        });
        let outcome;
        (outcome, self.balancer) = planned.await.ok()?;
        Some(outcome)
    }

    /// The newest image, and the configuration by it.
    fn follow(&mut self) -> (Arc<ClusterImage>, Arc<Config>) {
        // The image comes first: it has no reassignment that is not noted yet.
        let image = self.controller.image();
        for key in lock(&self.controller.balancing.reassigned).drain() {
            self.balancer.leave_alone(key, clock::steady_now());
        }
        let dynamic = image
            .config(ResourceKind::Broker, "")
            .map_or_else(Configs::new, |it| Configs::clone(it));
        if dynamic != self.config.0 {
            // The node logs the values that it ignores.
            let (config, _) = self.controller.fixed_config.following(&dynamic, &Configs::new());
            self.config = (dynamic, Arc::new(config));
        }
        (image, Arc::clone(&self.config.1))
    }

    async fn apply(&self, actions: Actions) -> Result<Result<(), Refusal>, ControllerError> {
        if actions.is_empty() {
            return Ok(Ok(()));
        }
        let image = self.controller.image();
        let applied = self.controller.apply_balancing(actions).await?;
        Ok(applied.map(|actions| logging::actions(&image, &actions)))
    }

    /// An internal topic from a single node has `min.insync.replicas=1`. Once it has its new replicas, it gets the value of a cluster. This
    /// precedes the end of the task, so a crash between the two repeats it.
    async fn raise_min_isr(&self, actions: &Actions) -> Result<(), ControllerError> {
        let image = self.controller.image();
        for update in &actions.updates {
            let Update::Factor(id, None) = update else {
                continue;
            };
            let Some(topic) = image.topic_by_id(*id) else {
                continue;
            };
            let Some(min_isr) = internal_topics::higher_min_isr(&self.config.1, &image, topic)
            else {
                continue;
            };
            let operation = Operation {
                name: internal_topics::MIN_ISR.to_owned(),
                kind: OperationKind::Set,
                value: Some(min_isr.to_string()),
            };
            let changes = vec![(Resource::topic(&topic.name), vec![operation])];
            for outcome in self.controller.decisions().alter_configs(changes, false).await? {
                match outcome {
                    Ok(()) => {
                        let setting = format!("{}={min_isr}", internal_topics::MIN_ISR);
                        self.controller.record_topic_setting(&topic.name, setting);
                    }
                    Err(refusal) => {
                        warn!(topic = %topic.name, min_isr, %refusal, "cannot raise min.insync.replicas of an internal topic")
                    }
                }
            }
        }
        Ok(())
    }
}
