//! The resolver that matches members' regular expressions against topic names, on blocking threads so that no request waits.

use std::sync::Arc;

use coordinator::group::ResolveExpressions;
use tokio::{sync::Semaphore, task};
use tracing::error;

use crate::broker::Broker;

const LOG: &str = "sordini::coordinator::group::expressions";

/// Limits the matching to `group.coordinator.background.threads` threads.
#[derive(Debug)]
pub(crate) struct RegexResolver(Arc<Semaphore>);

impl RegexResolver {
    pub(crate) fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Runs `work` when a thread is free. Returns `None` if `work` panics.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        // The semaphore is never closed.
        let thread = Arc::clone(&self.0).acquire_owned().await.ok()?;
        let done = task::spawn_blocking(move || {
            let _thread = thread;
            work()
        });
        done.await
            .inspect_err(
                |err| error!(target: LOG, %err, "cannot match the regular expressions of a group"),
            )
            .ok()
    }
}

/// Resolves a group's regular expressions, and passes the result to the coordinator of partition `index`. Ends at shutdown.
pub(crate) async fn resolve(broker: Arc<Broker>, index: i32, task: ResolveExpressions) {
    let resolve_and_tell = async {
        // If the task fails, the coordinator starts it again after a timeout. If the coordinator cannot take the result, for example
        // because this broker no longer leads the partition, nothing waits for it.
        if let Some(resolution) = broker.regex_resolver().run(move || task.run()).await {
            let _ = broker.groups().call_groups(index, resolution).await;
        }
    };
    broker.until_stop(resolve_and_tell).await;
}
