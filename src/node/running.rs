//! The handle of a running broker, which also stops it.

use std::{net::SocketAddr, pin::Pin, sync::Arc, time::Duration};

use activity::last_states;
use host::FatalFailure;
use network::task;
use tokio::task::JoinHandle;
use tracing::{error, info, warn};

use crate::broker::Broker;

/// How long a stopping broker waits for in-flight requests.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// A broker that serves. Dropping it stops nothing: call [`Running::stop`].
pub struct Running {
    pub(super) broker: Arc<Broker>,
    pub(super) metrics_address: Option<SocketAddr>,
    pub(super) registry_address: Option<SocketAddr>,
    pub(super) console_address: Option<SocketAddr>,
    pub(super) tasks: Vec<JoinHandle<()>>,
}

impl Running {
    #[cfg(test)]
    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.broker
    }

    /// The text that a scrape would get, also without a metrics listener.
    pub fn metrics(&self) -> String {
        self.broker.metrics().render()
    }

    /// Where a listener is bound.
    pub fn address(&self, listener: &str) -> Option<SocketAddr> {
        self.broker.listeners.address(listener)
    }

    /// Where metrics are served, if they are.
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_address
    }

    /// Where the schema registry is served, if it is.
    pub fn registry_address(&self) -> Option<SocketAddr> {
        self.registry_address
    }

    /// Where the web console is served, if it is.
    pub fn console_address(&self) -> Option<SocketAddr> {
        self.console_address
    }

    /// Returns when the broker cannot go on, with the reason. A clean shutdown is no longer possible: the process should exit.
    pub async fn failed(&self) -> FatalFailure {
        self.broker.failure().await
    }

    /// Tells two other brokers why this one [has failed](Self::failed), for their consoles. It takes at most 500 ms.
    pub async fn announce(&self, failure: &FatalFailure) {
        Box::pin(last_states::share_last(
            self.broker.services.state_sources(),
            failure.to_string(),
        ))
        .await;
    }

    /// Stops the broker: completes in-flight requests and closes the logs, so that the next start needs no recovery.
    // Boxed for the reason that `start_on` has.
    #[inline(never)]
    pub fn stop(self) -> Pin<Box<dyn Future<Output = ()> + Send>> {
        Box::pin(self.close())
    }

    async fn close(self) {
        info!("stopping");
        let broker = self.broker;
        broker.leave().await;
        if let (Some(own), Some(_)) = (broker.link().own(), broker.link().voters()) {
            // Another controller takes over at once.
            own.decisions().shutdown().await;
        }
        broker.begin_stop();
        if tokio::time::timeout(DRAIN_MAX, broker.connections.wait_until_closed()).await.is_err() {
            warn!(
                connections = broker.connections.count(),
                "clients are still connected after {} s: closing their connections",
                DRAIN_MAX.as_secs()
            );
        }
        for task in self.tasks {
            // A task that has panicked has said so.
            let _ = task.await;
        }
        // A later append by a remaining connection could be neither synced nor checked by the next start.
        broker.connections.abort_all();
        let _ = tokio::time::timeout(DRAIN_MAX, broker.connections.wait_until_closed()).await;
        if let Some(own) = broker.link().own() {
            own.decisions().shutdown().await;
        }
        let close_logs = move || {
            broker.partitions().close();
            broker.partitions().write_high_watermarks();
            if let Some(tiering) = broker.tiering() {
                tiering.remote_storage().close();
            }
            for directory in broker.partitions().directories() {
                if let Err(err) = directory.close(broker.epoch()) {
                    error!(
                        %err, "cannot close a log directory cleanly; the next start will recover it"
                    );
                }
            }
        };
        let _ = task::spawn_blocking(close_logs).await;
        info!("stopped");
    }
}
