//! The task that runs the [`balancer`] while this controller is active.
//!
//! Rounds and clients' calls take turns in this one task. Each plans on a thread of its own, so the controller decides other requests
//! meanwhile.

mod logging;

use std::{
    collections::{BTreeSet, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use balancer::{
    Balancer, BalancerActions, BalancerInput, BalancerSettings,
    status::{BalancerCall, BalancerStatus},
    tasks::TaskUpdate,
};
use cluster::{ClusterImage, ConfigResource, Configs, PartitionKey, ResourceKind};
use config::Config;
use controller::{
    decisions::configs::{ConfigOperation, OperationKind},
    error::{ChangeRefusal, Error as ControllerError},
};
use network::{clock, task};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use self::logging::LoggedObstacles;
use super::{ActiveController, internal_topics, loads::AGE_MAX_MS};
use crate::request::Error;

/// The interval in ms at which the balancer requests reports while it has work.
const REPORT_INTERVAL_MS: i64 = 10_000;

/// The interval in ms at which the balancer requests reports while a client follows its progress.
const WATCHED_INTERVAL_MS: i64 = 2000;

/// A call that plans waits for reports of at most this age (ms).
const FRESH_MS: i64 = 500;

/// The shortest pause after a round. A change of the metadata starts the next round once the pause is over.
const PAUSE_MIN: Duration = Duration::from_millis(50);
/// The pause is also at least this many times as long as the round.
const PAUSE_FACTOR: u32 = 4;

/// The shortest and the longest time until the next round, if the metadata does not change.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// Within that range, the time is this many times as long as the last round.
const INTERVAL_FACTOR: u32 = 200;

/// If the internal topics cannot get more replicas, the first round after this time tries again.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

/// The capacity of the queue of calls. Further calls wait in their handlers.
const CALLS_MAX: usize = 16;

type QueuedCall = (BalancerCall, oneshot::Sender<Result<BalancerStatus, Error>>);

/// The state that handlers share with the task.
#[derive(Default)]
pub(super) struct BalancerHandle {
    /// The queue of clients' calls, or `None` while this controller is not active.
    calls: Mutex<Option<mpsc::Sender<QueuedCall>>>,
    /// Partitions that operators have reassigned since the last round.
    reassigned: Mutex<HashSet<PartitionKey>>,
    /// The status of the last round, or `None` if the balancer has no work.
    status: Mutex<Option<Arc<BalancerStatus>>>,
}

struct BalancerRunner<'a> {
    controller: &'a ActiveController,
    balancer: Balancer,
    /// The cluster's dynamic configs, and the controller's configuration with them applied.
    config: (Configs, Arc<Config>),
    logged: LoggedObstacles,
    /// The internal topics for which this controller has requested replicas. It does so once, so that an operator can cancel that.
    replicated: HashSet<Arc<str>>,
    refused_at: Option<Instant>,
}

impl ActiveController {
    /// Passes a client's call to the balancer, and returns the status after it.
    pub async fn call_balancer(&self, call: BalancerCall) -> Result<BalancerStatus, Error> {
        let inactive = || ControllerError::NotController { leader: None };
        let calls = self.balancing.calls.lock().clone().ok_or_else(inactive)?;
        match call {
            BalancerCall::Cancel | BalancerCall::Recommission { .. } => (),
            BalancerCall::Describe => {
                self.loads.request(WATCHED_INTERVAL_MS);
                self.loads.wait(&self.image(), REPORT_INTERVAL_MS).await;
            }
            _ => self.loads.wait(&self.image(), FRESH_MS).await,
        }
        let (sender, outcome) = oneshot::channel();
        calls.send((call, sender)).await.map_err(|_| inactive())?;
        outcome.await.map_err(|_| inactive())?
    }

    /// Notes an operator's reassignments, so that the balancer does not undo them. Call it before they are decided.
    pub fn note_reassignments(&self, keys: impl IntoIterator<Item = PartitionKey>) {
        self.balancing.reassigned.lock().extend(keys);
    }

    /// Returns the status after the last round, or `None` if the balancer has no work or this controller is not active.
    pub fn balancer_status(&self) -> Option<Arc<BalancerStatus>> {
        self.balancing.status.lock().clone()
    }

    /// Runs the balancer until the future is dropped. The caller must then call [`Self::stop_balancer`].
    pub(super) async fn run_balancer(&self) {
        let (sender, mut calls) = mpsc::channel(CALLS_MAX);
        *self.balancing.calls.lock() = Some(sender);
        let mut images = self.controller.watch();
        let mut runner = BalancerRunner {
            controller: self,
            balancer: Balancer::default(),
            config: (Configs::new(), Arc::new(self.fixed_config.clone())),
            logged: LoggedObstacles::default(),
            replicated: HashSet::new(),
            refused_at: None,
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
                        // This pause limits read-only calls to half of a core.
                        if !is_change {
                            tokio::time::sleep(started.elapsed()).await;
                        }
                    },
                }
            }
        }
    }

    pub(super) fn stop_balancer(&self) {
        *self.balancing.calls.lock() = None;
        *self.balancing.status.lock() = None;
        self.loads.forget();
    }

    /// Returns the fenced brokers whose sessions have ended. Voters are left out, because they are expected back.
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

impl BalancerRunner<'_> {
    /// Runs one round. Returns how long its planning took, or `None` if the balancer has no work.
    async fn round(&mut self) -> Option<Duration> {
        let controller = self.controller;
        self.replicate_internal_topics().await;
        let (image, config) = self.follow();
        if !self.balancer.observe(&image, &config.balancer, clock::steady_now()) {
            *controller.balancing.status.lock() = None;
            self.logged.status(&BalancerStatus::default());
            // The internal topics need another attempt, even if the metadata does not change.
            return self.refused_at.map(|_| Duration::ZERO);
        }
        controller.loads.request(REPORT_INTERVAL_MS);
        controller.loads.wait(&image, AGE_MAX_MS).await;
        let started = Instant::now();
        let round = self.plan(Balancer::round).await;
        let took = started.elapsed();
        if let Some(round) = round {
            self.logged.status(&round.status);
            *controller.balancing.status.lock() = Some(Arc::new(round.status));
            let applied = async {
                self.raise_min_isr(&round.actions).await?;
                self.apply(round.actions).await
            };
            match applied.await {
                // Only a call sets a replication factor, so a round is never refused.
                Ok(_) => (),
                Err(ControllerError::NotController { .. } | ControllerError::Stopped) => (),
                Err(err) => controller
                    .warn_throttled(format!("the balancer's moves cannot be started: {err}")),
            }
        }
        Some(took)
    }

    /// The internal topics of a single node have one replica. Without more, all groups of the grown cluster would depend on one disk.
    async fn replicate_internal_topics(&mut self) {
        let image = self.controller.image();
        let mut outgrown = internal_topics::outgrown(&self.controller.fixed_config, &image);
        outgrown.retain(|it| !self.replicated.contains(&it.name));
        self.refused_at.take_if(|at| outgrown.is_empty() || RETRY_INTERVAL <= at.elapsed());
        if outgrown.is_empty() || self.refused_at.is_some() {
            return;
        }
        self.controller.loads.wait(&image, FRESH_MS).await;
        let topics = outgrown.iter().map(|it| it.name.to_string()).collect();
        match self
            .call(BalancerCall::SetFactor { topics, factor: internal_topics::SAFE_FACTOR })
            .await
        {
            Ok(_) => self.replicated.extend(outgrown.iter().map(|it| Arc::clone(&it.name))),
            Err(err) => {
                self.refused_at = Some(Instant::now());
                warn!(%err, "cannot give the internal topics three replicas");
            }
        }
    }

    async fn call(&mut self, call: BalancerCall) -> Result<BalancerStatus, Error> {
        let planned = self.plan(move |balancer, input| balancer.call(input, &call)).await;
        let round =
            planned.ok_or(ControllerError::Stopped)?.map_err(ChangeRefusal::invalid_request)?;
        self.apply(round.actions).await??;
        Ok(round.status)
    }

    /// Runs `plan` on a blocking thread. Returns `None` if the node stops, or if the balancer has panicked, which resets it.
    async fn plan<T: Send + 'static>(
        &mut self,
        plan: impl FnOnce(&mut Balancer, BalancerInput<'_>) -> T + Send + 'static,
    ) -> Option<T> {
        let (image, config) = self.follow();
        let reports = self.controller.loads.current(&image);
        let ended = self.controller.ended_brokers(&image);
        let mut balancer = std::mem::take(&mut self.balancer);
        let planned = task::spawn_blocking(move || {
            let settings: &BalancerSettings = &config.balancer;
            let input = BalancerInput {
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

    /// Returns the newest image, and the configuration with that image's dynamic configs.
    fn follow(&mut self) -> (Arc<ClusterImage>, Arc<Config>) {
        // The image is read first, so that every reassignment in it has been noted already.
        let image = self.controller.image();
        for key in self.controller.balancing.reassigned.lock().drain() {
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

    async fn apply(
        &self,
        actions: BalancerActions,
    ) -> Result<Result<(), ChangeRefusal>, ControllerError> {
        if actions.is_empty() {
            return Ok(Ok(()));
        }
        let image = self.controller.image();
        let applied = self.controller.apply_balancing(actions).await?;
        Ok(applied.map(|actions| logging::actions(&image, &actions)))
    }

    /// Raises the `min.insync.replicas` of internal topics. One that a single node has created has `min.insync.replicas=1`. Once it has its
    /// new replicas, it gets the value of a cluster. This precedes the end of the task, so a crash between the two repeats it.
    async fn raise_min_isr(&self, actions: &BalancerActions) -> Result<(), ControllerError> {
        let image = self.controller.image();
        for update in &actions.updates {
            let TaskUpdate::Factor(id, None) = update else {
                continue;
            };
            let Some(topic) = image.topic_by_id(*id) else {
                continue;
            };
            let Some(min_isr) = internal_topics::higher_min_isr(&self.config.1, &image, topic)
            else {
                continue;
            };
            let operation = ConfigOperation {
                name: internal_topics::MIN_ISR.to_owned(),
                kind: OperationKind::Set,
                value: Some(min_isr.to_string()),
            };
            let changes = vec![(ConfigResource::topic(&topic.name), vec![operation])];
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
