//! The controlled shutdown of a broker.
//!
//! ```text
//! drain -> hand over the partitions -> redirect the clients -> get fenced -> may stop
//! ```
//!
//! A stop cannot be given up like an election, so the broker first waits until its followers have all acknowledged records. It serves
//! meanwhile, but writes with `acks=1` wait for the ISR.
//!
//! Some clients keep their coordinator until it responds with NOT_COORDINATOR. librdkafka hangs if that broker leaves Metadata first
//! (librdkafka#5511), and kafka-python and aiokafka if it closes its port. A broker therefore stays listed for a moment, and serves.

use std::{
    sync::atomic::Ordering::{Relaxed, Release, SeqCst},
    time::Duration,
};

use cluster::ClusterImage;
use replication::partition::handover::Drain;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tracing::warn;

use super::FAST_HEARTBEAT_INTERVAL;
use crate::broker::Broker;

/// The timeout for a controller's response during shutdown. Containers are killed after 10 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(4);

/// The timeout for reporting the directories of the newest replicas.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest wait for followers. By default a follower that does not catch up has left the ISR after 45 s.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// After this time the broker stops even if it still leads partitions.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(300);

/// A broker redirects clients until this time after it has begun to hand its partitions over.
const REDIRECT_TIME: Duration = Duration::from_millis(2500);

/// The time that clients get even if the partitions have moved late.
const REDIRECT_TIME_MIN: Duration = Duration::from_secs(1);

impl Broker {
    /// Performs a controlled shutdown. The broker serves until other brokers lead its partitions, and its clients have had time to go
    /// there.
    pub(crate) async fn leave(&self) {
        if !self.fixed_config().is_broker {
            return;
        }
        // If a directory fails before the next start, only the controller knows which logs were in it.
        let _ = timeout(REPORT_TIMEOUT, self.report_directories()).await;
        let began = Instant::now();
        self.drain(began).await;
        if let Some(controller) = self.link().own().filter(|_| self.link().is_alone()) {
            let relieved = controller.relieve_own_broker(self.epoch());
            if !matches!(timeout(RESPONSE_TIMEOUT, relieved).await, Ok(Ok(()))) {
                warn!(
                    "not all other brokers have heard that this one stops: it stops all the same"
                );
            } else if self.can_redirect(&self.image()) {
                sleep_until(redirect_end(began)).await;
            }
        } else if timeout_at(began + SHUTDOWN_TIMEOUT, self.request_shutdown(began)).await.is_err()
        {
            warn!("other brokers have not taken over what this one leads: it stops all the same");
        }
    }

    /// Whether a controlled shutdown has begun. The broker then acknowledges no record that the ISR lacks.
    pub(crate) fn is_leaving(&self) -> bool {
        self.membership.is_leaving.load(SeqCst)
    }

    /// Stops early acknowledgements, and waits until the ISRs have the records that were acknowledged before.
    async fn drain(&self, began: Instant) {
        self.membership.is_leaving.store(true, SeqCst);
        let mut drains = Vec::from_iter(self.partitions().all().into_iter().map(Drain::begin));
        loop {
            drains.retain(|drain| !drain.is_complete());
            if drains.is_empty() {
                return;
            }
            // Without a lease there may be no controller that could remove a dead follower from the ISR.
            let limit = if self.may_be_replaced() { RESPONSE_TIMEOUT } else { DRAIN_TIMEOUT };
            if limit <= began.elapsed() {
                warn!(
                    partitions = drains.len(),
                    "in-sync followers lack records that this broker has acknowledged with acks=1: it stops all the same"
                );
                return;
            }
            sleep(DRAIN_CHECK_INTERVAL).await;
        }
    }

    /// Sends heartbeats until the controller lets this broker stop.
    async fn request_shutdown(&self, began: Instant) {
        let mut end = None;
        loop {
            let redirects =
                self.can_redirect(&self.image()) && end.is_none_or(|end| Instant::now() < end);
            self.membership.redirects_clients.store(redirects, Relaxed);
            self.membership.wants_shutdown.store(true, Release);
            match timeout(RESPONSE_TIMEOUT, self.heartbeat()).await {
                Ok(Ok(response)) if response.should_shut_down || response.error_code != 0 => return,
                Ok(Ok(_)) => {
                    // The controller has moved the partitions before its first response.
                    end.get_or_insert_with(|| redirect_end(began));
                    sleep(FAST_HEARTBEAT_INTERVAL).await;
                }
                Ok(Err(_)) | Err(_) => {
                    warn!(
                        "no controller responds: the partitions that this broker leads have no leader until one does"
                    );
                    return;
                }
            }
        }
    }

    /// Whether clients may take this broker for their coordinator, and another broker is left to serve them.
    fn can_redirect(&self, image: &ClusterImage) -> bool {
        let mut others = image.brokers.values().filter(|it| it.id != self.node_id());
        coordinators::are_in_use(image) && others.any(|it| it.is_active())
    }
}

/// Returns the time at which a broker whose partitions have just moved stops redirecting clients.
fn redirect_end(began: Instant) -> Instant {
    (began + REDIRECT_TIME).max(Instant::now() + REDIRECT_TIME_MIN)
}
