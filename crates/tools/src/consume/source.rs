//! The batches of a cluster, until the consumer's ends, a timeout or a signal.
//!
//! A consumer with ends fails if it stops before them, because a script would take its output for the whole.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use client::consumer::{Consumer, RecordChunk};

use crate::{ToolConsole, ToolResult, refuse, signals::stop_on_signal};

pub(super) struct ClusterSource {
    pub(super) consumer: Consumer,
    stopping: Arc<AtomicBool>,
    /// The longest wait for a record that the user has set.
    timeout: Option<Duration>,
    /// The longest wait of a consumer with ends, unless the user has set one. A partition may have lost its leader or its last records.
    stall_timeout: Duration,
}

impl ClusterSource {
    pub(super) fn new(
        consumer: Consumer,
        timeout: Option<Duration>,
        stall_timeout: Duration,
    ) -> Self {
        Self { consumer, stopping: stop_on_signal(), timeout, stall_timeout }
    }

    /// Waits for the next chunks. Returns `None` when there will be no more.
    pub(super) async fn next(
        &mut self,
        console: &mut ToolConsole,
    ) -> ToolResult<Option<Vec<RecordChunk>>> {
        let has_ends = self.consumer.has_ends();
        let timeout = self.timeout.or(has_ends.then_some(self.stall_timeout));
        // The time in which the caller has waited for its output does not count.
        let began_at = Instant::now();
        let cause = loop {
            if self.consumer.is_at_end() {
                return Ok(None);
            }
            if self.stopping.load(Ordering::Relaxed) {
                break "the command was interrupted".to_owned();
            }
            let chunks = self.consumer.poll().await?;
            crate::warn_of_retries(self.consumer.warning(), console);
            if !chunks.is_empty() {
                return Ok(Some(chunks));
            }
            if let Some(timeout) = timeout
                && timeout <= began_at.elapsed()
                && self.consumer.is_idle_for(timeout)
                && !self.consumer.is_at_end()
            {
                break format!("no record has arrived for {} ms", timeout.as_millis());
            }
        };
        if has_ends {
            refuse(format!("The end was not reached, because {cause}."))
        } else {
            Ok(None)
        }
    }
}
