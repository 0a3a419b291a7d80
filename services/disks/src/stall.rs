//! The time for which calls have made no progress (pure).
//!
//! Time is counted in samples, and not by a clock. A process that was paused therefore does not take its pause for a hang.

use std::time::Duration;

use controller::decisions::disks::DiskState;
use storage::directory::CallProgress;

pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// A directory is slow after this time without progress. Where all disks hang, each is reported as slow before any is as hung.
const SLOW: Duration = Duration::from_secs(1);

/// How long a directory counts as slow after a hang.
const PROBATION: Duration = Duration::from_secs(60);

/// Detects a hang from samples of `N` kinds of calls. One kind without progress is enough.
#[derive(Debug)]
pub(super) struct StallDetector<const N: usize> {
    timeout: Duration,
    /// The last sample of each kind, and for how long it has been waiting unchanged.
    kinds: [(CallProgress, Duration); N],
    probation: Duration,
}

impl<const N: usize> StallDetector<N> {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, kinds: [Default::default(); N], probation: Duration::ZERO }
    }

    /// Takes a sample, and returns the directory's state. The caller must call it every [`SAMPLE_INTERVAL`].
    pub(super) fn sample(&mut self, samples: [CallProgress; N]) -> DiskState {
        let mut longest = Duration::ZERO;
        for ((last, stalled), sample) in self.kinds.iter_mut().zip(samples) {
            *stalled = if sample.is_waiting && sample == *last {
                *stalled + SAMPLE_INTERVAL
            } else {
                Duration::ZERO
            };
            *last = sample;
            longest = longest.max(*stalled);
        }
        self.probation = self.probation.saturating_sub(SAMPLE_INTERVAL);
        if self.timeout <= longest {
            self.probation = PROBATION;
            DiskState::Hung
        } else if SLOW <= longest || !self.probation.is_zero() {
            DiskState::Slow
        } else {
            DiskState::Healthy
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The states of a directory whose calls always wait, and have returned so often at each sample.
    fn states(returned: impl IntoIterator<Item = u64>) -> Vec<DiskState> {
        let mut stall = StallDetector::new(Duration::from_secs(5));
        let sample = |returned| {
            let is_waiting = true;
            let busy = CallProgress { is_waiting, returned };
            stall.sample([CallProgress::default(), busy])
        };
        returned.into_iter().map(sample).collect()
    }

    #[test]
    fn a_disk_that_takes_four_seconds_for_each_call_does_not_hang() {
        let states = states((0..1000).map(|sample| sample / 8));
        assert_eq!(states.iter().max(), Some(&DiskState::Slow));
    }

    #[test]
    fn a_hang_is_found_after_the_timeout_and_remembered_for_a_minute() {
        let states = states([0; 11].into_iter().chain(1..=120));
        let runs = states.chunk_by(|a, b| a == b).map(|it| (it[0], it.len()));
        let expected = [
            (DiskState::Healthy, 2),
            (DiskState::Slow, 8),
            (DiskState::Hung, 1),
            (DiskState::Slow, 119),
            (DiskState::Healthy, 1),
        ];
        assert_eq!(runs.collect::<Vec<_>>(), expected);
    }
}
