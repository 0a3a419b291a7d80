//! The lifecycle state of a broker: ready, stopping or failed.

use std::{
    fmt,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use network::task;
use tokio::task::JoinHandle;

use super::Broker;

/// Why a node that stops is not ready.
pub(crate) const STOPPING: &str = "the node is shutting down";

/// Why a broker cannot go on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// A directory has failed without which nothing goes on. Another start needs it, too.
    Directory(String),
    /// Another start may go on.
    Process(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(why) | Self::Process(why) => f.write_str(why),
        }
    }
}

impl Broker {
    /// A broker stays ready without an active controller. It still serves its partitions then, and an outage of the controllers
    /// must not take all brokers out of a load balancer.
    pub(crate) fn readiness(&self) -> Result<(), &'static str> {
        if self.is_stopping() || self.wants_shutdown.load(Relaxed) {
            return Err(STOPPING);
        }
        let has_leader = || {
            self.link
                .own()
                .is_some_and(|it| 0 <= it.decisions().quorum().leader)
        };
        match self.fixed_config.is_broker {
            true if self.is_fenced() => Err("the active controller has fenced the broker"),
            false if !has_leader() => Err("the quorum has no active controller"),
            _ => Ok(()),
        }
    }

    /// Ends the listeners and the background tasks, and fails the requests that wait in a coordinator.
    pub(crate) fn begin_stop(&self) {
        self.stopping.send_replace(true);
        // A rebalance may take longer than a broker takes to stop.
        self.groups.close();
        self.transactions.runtime().close();
        self.shares.coordinator().close();
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Completes when the broker begins to stop.
    pub(crate) fn stopping(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let mut stopping = self.stopping.subscribe();
        async move {
            // An error means that the broker is gone, which is as good a reason.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        }
    }

    /// Returns the result of `work`, or drops it and returns `None` when the broker begins to stop.
    pub(crate) async fn until_stop<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            () = self.stopping() => None,
        }
    }

    /// Spawns a task that is dropped, wherever it waits, when the broker begins to stop.
    pub(crate) fn spawn_until_stop<F>(
        self: &Arc<Self>,
        task: impl FnOnce(Arc<Self>) -> F,
    ) -> JoinHandle<()>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (broker, task) = (Arc::clone(self), task(Arc::clone(self)));
        task::spawn(async move { broker.until_stop(task).await.unwrap_or_default() })
    }

    /// The broker cannot go on.
    pub(crate) fn fail(&self, why: Failure) {
        self.failed.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert(why);
            first
        });
    }

    /// Returns when the broker cannot go on, with the reason.
    pub(crate) async fn failure(&self) -> Failure {
        let mut failed = self.failed.subscribe();
        let why = match failed.wait_for(Option::is_some).await {
            Ok(why) => why.clone(),
            Err(_) => None,
        };
        match why {
            Some(why) => why,
            // The sender is a part of `self`.
            None => std::future::pending().await,
        }
    }
}
