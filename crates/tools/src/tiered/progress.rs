//! Work on many segments, a bounded number at a time, with its progress on standard error.

use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use tiered::bucket::{self, Bucket, ListedSegment};

use super::{counted, store_failure};
use crate::{ToolConsole, ToolError, ToolResult};

/// The least time between two lines of progress.
const INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct ProgressReporter<'a> {
    console: &'a mut ToolConsole,
    concurrency: usize,
    printed_at: Instant,
}

impl<'a> ProgressReporter<'a> {
    pub(super) fn new(console: &'a mut ToolConsole, concurrency: usize) -> Self {
        Self { console, concurrency, printed_at: Instant::now() }
    }

    /// Prints a line of the result. A closed standard output, as after `head`, must not end the work with exit code 0.
    pub(super) fn line(&mut self, text: &str) -> ToolResult {
        match self.console.line(text).and_then(|()| self.console.flush()) {
            Err(ToolError::OutputClosed) => Ok(()),
            printed => printed,
        }
    }

    /// Prints the progress, unless a line was printed a moment ago.
    pub(super) fn tell(&mut self, text: impl FnOnce() -> String) {
        if INTERVAL <= self.printed_at.elapsed() {
            self.tell_now(&text());
        }
    }

    pub(super) fn tell_now(&mut self, text: &str) {
        self.console.error(text);
        self.printed_at = Instant::now();
    }

    /// Prints that `done` of `total` segments are done. The last step is always printed.
    pub(super) fn step(&mut self, action: &str, done: usize, total: usize) {
        let text = || format!("{action}: {done} of {}", counted(total, "segment"));
        if done == total { self.tell_now(&text()) } else { self.tell(text) }
    }

    /// Lists the bucket by [`Bucket::inventory`], and prints the number of objects meanwhile.
    pub(super) async fn list(
        &mut self,
        bucket: &Bucket,
        key_prefix: Option<&str>,
        topic: Option<&str>,
    ) -> ToolResult<Vec<ListedSegment>> {
        let text = |count| format!("Listing the bucket: {}", counted(count, "object"));
        let mut count = 0;
        let on_object = || {
            count += 1;
            self.tell(|| text(count));
        };
        let listed = bucket.inventory(key_prefix, topic, on_object).await;
        let listed = listed.map_err(store_failure)?;
        self.tell_now(&text(count));
        Ok(listed)
    }

    /// Runs `work` on each item, and returns the results in the order of `items`. The first error ends all work.
    pub(super) async fn each<'i, T, R>(
        &mut self,
        action: &str,
        items: &'i [T],
        work: impl AsyncFn(&'i T) -> Result<R, bucket::Error>,
    ) -> ToolResult<Vec<R>> {
        let work = &work;
        let started = stream::iter(items.iter().enumerate())
            .map(|(at, item)| async move { (at, work(item).await) });
        let mut running = started.buffer_unordered(self.concurrency);
        let mut results = Vec::with_capacity(items.len());
        while let Some((at, result)) = running.next().await {
            results.push((at, result.map_err(store_failure)?));
            self.step(action, results.len(), items.len());
        }
        results.sort_unstable_by_key(|(at, _)| *at);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }
}
