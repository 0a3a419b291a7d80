//! A budget that makes a long task yield at intervals, so that other tasks on its thread can run.

/// A step takes some microseconds, so that others wait for less than a millisecond.
const STEPS_AT_ONCE: usize = 64;

/// The number of steps since the task last yielded.
#[derive(Debug, Default)]
pub(crate) struct YieldBudget(usize);

impl YieldBudget {
    /// To be called after each step.
    pub(crate) async fn step(&mut self) {
        self.0 += 1;
        if self.0 == STEPS_AT_ONCE {
            self.0 = 0;
            tokio::task::yield_now().await;
        }
    }
}
