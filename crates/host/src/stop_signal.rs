//! The stop signal of a broker, and its fatal failure.

use network::task;
use tokio::task::JoinHandle;

use super::Host;

/// The reason why a broker cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FatalFailure {
    /// A directory has failed that the broker cannot run without. A restart needs it too.
    #[error("{0}")]
    Directory(String),
    /// The process has failed in a way that a restart may cure.
    #[error("{0}")]
    Process(String),
}

impl Host {
    /// Ends the listeners and the background tasks.
    pub fn signal_stop(&self) {
        self.stopping.send_replace(true);
    }

    pub fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Completes when the broker begins to stop.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let mut stopping = self.stopping.subscribe();
        async move {
            // An error means that the broker is gone, which is as good a reason.
            let _ = stopping.wait_for(|stopping| *stopping).await;
        }
    }

    /// Returns the result of `work`, or drops it and returns `None` when the broker begins to stop.
    pub async fn until_stop<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            done = work => Some(done),
            () = self.stopping() => None,
        }
    }

    /// Spawns a task that is dropped, wherever it waits, when the broker begins to stop.
    pub fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
        let stopping = self.stopping();
        task::spawn(async move {
            tokio::select! {
                () = work => (),
                () = stopping => (),
            }
        })
    }

    /// Notes that the broker cannot go on. Only the first reason is kept.
    pub fn fail(&self, why: FatalFailure) {
        self.failure.send_if_modified(|failed| {
            let first = failed.is_none();
            failed.get_or_insert(why);
            first
        });
    }

    /// Returns when the broker cannot go on, with the reason.
    pub async fn failure(&self) -> FatalFailure {
        let mut failed = self.failure.subscribe();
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
