//! The health of a node, as probes and `kafka_server_kafkaserver_brokerstate` show it from the first moment of a start.

use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;

use crate::broker::{Broker, STOPPING};
use crate::metrics::{Metrics, list};

#[derive(Default)]
pub(super) struct Health(ArcSwap<Phase>);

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
        self.0.store(Arc::new(phase));
    }

    /// Should clients be sent to this node? The error says why not.
    pub(super) fn readiness(&self) -> Result<(), &'static str> {
        match &**self.0.load() {
            Phase::Setup => Err("the node is looking up hosts and the keys of token issuers"),
            Phase::Metadata => Err("the node is waiting for the controllers, or loading metadata"),
            Phase::Registration => {
                Err("the broker is waiting to register with an active controller")
            }
            Phase::Recovery => Err("the broker is opening and recovering its logs"),
            Phase::Fenced => Err("the broker is waiting for the active controller to unfence it"),
            Phase::Running(broker) => broker.upgrade().ok_or(STOPPING)?.readiness(),
        }
    }

    /// The number of Kafka's `BrokerState`.
    fn state(&self) -> u8 {
        match &**self.0.load() {
            Phase::Setup | Phase::Metadata | Phase::Registration => 1,
            Phase::Recovery | Phase::Fenced => 2,
            Phase::Running(broker) if broker.upgrade().is_some_and(|it| !it.is_stopping()) => 3,
            Phase::Running(_) => 6,
        }
    }
}
