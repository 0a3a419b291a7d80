//! The health of a node, as probes and `kafka_server_kafkaserver_brokerstate` show it from the first moment of a start.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use host::{
    metrics::{Metrics, list},
    process::{log_throttle::LogThrottle, systemd, systemd::StartupStep},
};
use tokio::sync::Mutex;
use tracing::info;

use crate::{
    broker::{Broker, STOPPING},
    http::monitoring::HealthProbe,
};

/// How long the result of a probe holds if it calls other nodes. Probes need no credentials, so this bounds what they can cause.
const RESULT_TTL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Health {
    phase: ArcSwap<Phase>,
    rollout: LastResult,
    restart: LastResult,
    log_throttle: LogThrottle,
    /// A running broker of another cluster has the same ZooKeeper.
    is_split: AtomicBool,
}

#[derive(Default)]
struct LastResult(Mutex<Option<(Instant, Result<(), String>)>>);

/// The steps of a start, in their order.
#[derive(Default)]
pub(super) enum Phase {
    #[default]
    Setup,
    Metadata,
    Registration,
    Recovery,
    Fenced,
    Running(Weak<Broker>),
}

impl Health {
    pub(super) fn shown_in(metrics: &Metrics) -> Arc<Self> {
        let health = Arc::new(Self::default());
        let shown = Arc::clone(&health);
        metrics.on_scrape(move |to| to.gauge(&list::BROKER_STATE, &[], shown.state().into()));
        health
    }

    pub(super) fn enter(&self, phase: Phase) {
        let step = match phase {
            Phase::Recovery => StartupStep::Working,
            _ => StartupStep::Waiting,
        };
        self.phase.store(Arc::new(phase));
        if let Err(status) = self.broker() {
            systemd::enter(step(status));
        }
    }

    pub(super) fn set_split(&self, is_split: bool) {
        self.is_split.store(is_split, Relaxed);
    }

    /// The error says why the probe fails.
    pub(super) async fn check(self: Arc<Self>, probe: HealthProbe) -> Result<(), String> {
        let broker = self.broker()?;
        broker.readiness()?;
        if self.is_split.load(Relaxed) {
            return Err(
                "a broker with the same zookeeper.connect belongs to another cluster".to_owned()
            );
        }
        match probe {
            HealthProbe::Ready => Ok(()),
            HealthProbe::Restart => self.restart.or_else(broker.check_restart()).await,
            HealthProbe::Rollout => {
                let result = self.rollout.or_else(broker.check_rollout()).await;
                // Kubernetes shows only the status of a failed probe.
                if let Err(why) = &result
                    && self.log_throttle.should_log(why)
                {
                    info!("the rollout must wait, because {why}");
                }
                result
            }
        }
    }

    /// The broker, once it has started. The error says what the start waits for.
    fn broker(&self) -> Result<Arc<Broker>, &'static str> {
        match &**self.phase.load() {
            Phase::Setup => Err("the node is looking up hosts and the keys of token issuers"),
            Phase::Metadata => Err("the node is waiting for the controllers, or loading metadata"),
            Phase::Registration => {
                Err("the broker is waiting to register with an active controller")
            }
            Phase::Recovery => Err("the broker is opening and recovering its logs"),
            Phase::Fenced => Err("the broker is waiting for the active controller to unfence it"),
            Phase::Running(broker) => broker.upgrade().ok_or(STOPPING),
        }
    }

    /// The number of Kafka's `BrokerState`.
    fn state(&self) -> u8 {
        match &**self.phase.load() {
            Phase::Setup | Phase::Metadata | Phase::Registration => 1,
            Phase::Recovery | Phase::Fenced => 2,
            Phase::Running(broker) if broker.upgrade().is_some_and(|it| !it.is_stopping()) => 3,
            Phase::Running(_) => 6,
        }
    }
}

impl LastResult {
    /// The last result if it still holds, or else that of `check`.
    async fn or_else(&self, check: impl Future<Output = Result<(), String>>) -> Result<(), String> {
        let mut last = self.0.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(at, _)| at.elapsed() < RESULT_TTL) {
            return result.clone();
        }
        let result = check.await;
        *last = Some((Instant::now(), result.clone()));
        result
    }
}
