//! The slow passes over all logs of a directory.

use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use network::clock;
use storage::compaction::PaceDecision;

use super::{DirectoryScrubber, id_of};

/// The time before the first pass, the least time between two, and the most work that a crash can undo.
const MINUTE: Duration = Duration::from_secs(60);

/// The pause after a pass is this many times as long as the pass, so that an idle node stays idle.
const PAUSE_FACTOR: i64 = 1000;
const PAUSE_MAX_MS: i64 = 86_400_000;

/// An active segment is checked only after this time without a write. Reading past the page cache would force its writes out.
const QUIET_MS: i64 = 3_600_000;

/// Opening the files of a segment counts as reading this many bytes.
const SEGMENT_COST: usize = 64 << 10;

/// The longest time for which the rate limit delays a stop.
const SLEEP_MAX: Duration = Duration::from_millis(50);

impl DirectoryScrubber {
    pub(super) async fn run_passes(self: &Arc<Self>) {
        while let Some(()) = self.host.until_stop(tokio::time::sleep(MINUTE)).await {
            // A longer wait means that the clock was set back.
            let wait_ms = self.state().note.next_pass_ms.saturating_sub(clock::now());
            if !(1..=PAUSE_MAX_MS).contains(&wait_ms) && self.pace(0) == PaceDecision::Continue {
                self.blocking(Self::pass).await;
            }
        }
    }

    fn pass(&self) {
        let (began, resumed) = (Instant::now(), self.state().note.position);
        let first = resumed.unwrap_or_default();
        let mut saved = began;
        for partition in self.partitions().into_iter().filter(|it| first <= id_of(it, i64::MAX)) {
            let mut offset = if id_of(&partition, first.2) == first { first.2 } else { 0 };
            // A log that grows faster than it is checked must not hold up the others.
            let end = partition.log().end_offset();
            while let Some(base_offset) =
                partition.log().next_segment_to_scrub(offset..end, clock::now() - QUIET_MS)
            {
                self.state().note.position = Some(id_of(&partition, base_offset));
                if MINUTE < saved.elapsed() {
                    self.save();
                    saved = Instant::now();
                }
                // An error is logged, and the next pass tries again.
                let _ = self.check(&partition, base_offset, &mut |bytes| self.pace(bytes));
                if self.pace(SEGMENT_COST) == PaceDecision::Stop {
                    return self.save();
                }
                offset = base_offset + 1;
            }
        }
        let now = clock::now();
        let pause_ms = clock::millis(began.elapsed()).saturating_mul(PAUSE_FACTOR);
        let mut state = self.state();
        state.note.position = None;
        state.note.last_pass_ms = Some(now);
        state.note.next_pass_ms = now + pause_ms.min(PAUSE_MAX_MS);
        drop(state);
        // Repeating a short pass after a restart costs less than a sync after each.
        if resumed.is_some() || Duration::from_secs(1) < began.elapsed() {
            self.save();
        }
    }

    /// Sleeps for as long as reading `bytes` takes at the configured rate, which may change meanwhile.
    fn pace(&self, bytes: usize) -> PaceDecision {
        let began = Instant::now();
        loop {
            let rate = self.host.config().scrub_bytes_per_second;
            if rate == 0 || self.stop_or_continue() == PaceDecision::Stop {
                return PaceDecision::Stop;
            }
            match Duration::from_secs_f64(bytes as f64 / rate as f64)
                .saturating_sub(began.elapsed())
            {
                Duration::ZERO => return PaceDecision::Continue,
                left => thread::sleep(left.min(SLEEP_MAX)),
            }
        }
    }
}
