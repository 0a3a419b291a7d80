//! The resolver that matches members' regular expressions against topic names, on blocking threads so that no request waits.

use std::sync::Arc;

use coordinator::group::{GroupCoordinator, ResolveExpressions};
use tokio::{sync::Semaphore, task};
use tracing::error;

use super::runtime::CoordinatorRuntime;

/// Limits the matching to `group.coordinator.background.threads` threads.
#[derive(Debug, Clone)]
pub struct RegexResolver(Arc<Semaphore>);

impl RegexResolver {
    pub fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Runs `work` when a thread is free. Returns `None` if `work` panics.
    pub async fn run<T: Send + 'static>(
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
            .inspect_err(|err| error!(%err, "cannot match the regular expressions of a group"))
            .ok()
    }

    /// Resolves a group's regular expressions, and passes the result to the coordinator of partition `index`.
    pub(super) async fn resolve(
        self,
        groups: Arc<CoordinatorRuntime<GroupCoordinator>>,
        index: i32,
        task: ResolveExpressions,
    ) {
        // After a failure the coordinator starts the task again. If it no longer leads the partition, nothing waits for the result.
        if let Some(resolution) = self.run(move || task.run()).await {
            let _ = groups.call_groups(index, resolution).await;
        }
    }
}
