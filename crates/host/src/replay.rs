//! The replay of a partition's committed records into a service's state, on any broker.
//!
//! The coordinators have a loader of their own, because they read their own log beyond the high watermark.

use std::time::Instant;

use parking_lot::Mutex;
use protocol::{batch::Batch, error::ErrorCode};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::leader::{LeaderClient, code_of};

/// State that is made from the records of one partition.
pub trait ReplayedState {
    type Error: From<ErrorCode>;

    const FETCH_MAX_BYTES: i32;

    /// The first offset of the leader's log that is not applied.
    fn next_offset(
        &self,
        leader: &LeaderClient<'_>,
    ) -> impl Future<Output = Result<i64, Self::Error>> + Send;

    /// Applies batches, and returns the next offset. The first batch may begin below the offset that was next so far.
    fn apply(
        &self,
        leader: &LeaderClient<'_>,
        batches: Vec<Batch>,
    ) -> impl Future<Output = Result<i64, Self::Error>> + Send;

    /// Notes that the records below `start` were deleted before they were applied.
    fn skip_to(&self, leader: &LeaderClient<'_>, start: i64);

    /// Starts the state over, because the log now ends at `end` and has lost records that were applied.
    fn reset(
        &self,
        leader: &LeaderClient<'_>,
        next: i64,
        end: i64,
    ) -> impl Future<Output = ()> + Send;
}

/// A reader of one partition, at which concurrent callers take turns and share their reads.
pub struct ReplayReader {
    turn: Semaphore,
    progress: Mutex<ReplayProgress>,
}

#[derive(Default)]
struct ReplayProgress {
    is_loaded: bool,
    /// The time at which the last complete read from a confirmed leader began.
    current_at: Option<Instant>,
}

/// A caller's turn to change the state.
pub struct ReplayTurn<'a> {
    reader: &'a ReplayReader,
    _permit: SemaphorePermit<'a>,
}

impl Default for ReplayReader {
    fn default() -> Self {
        Self { turn: Semaphore::new(1), progress: Mutex::default() }
    }
}

impl ReplayReader {
    pub async fn turn(&self) -> ReplayTurn<'_> {
        ReplayTurn { reader: self, _permit: self.turn.acquire().await.expect("it is never closed") }
    }

    /// Whether the state has reached the end of the log at some time.
    pub fn is_loaded(&self) -> bool {
        self.progress.lock().is_loaded
    }

    /// Returns a time such that the state has all that was committed before it.
    pub fn current_at(&self) -> Option<Instant> {
        self.progress.lock().current_at
    }

    /// Notes that the state has started over.
    pub fn forget(&self) {
        *self.progress.lock() = ReplayProgress::default();
    }
}

impl ReplayTurn<'_> {
    /// Returns when `replica` has all that was committed before `since`, under any leader. A read that has begun later serves as well.
    pub async fn catch_up<R: ReplayedState>(
        &self,
        leader: &LeaderClient<'_>,
        replica: &R,
        since: Instant,
    ) -> Result<(), R::Error> {
        if self.reader.current_at() <= Some(since) {
            let began = Instant::now();
            leader.confirm().await?;
            self.read_to_end(leader, replica).await?;
            self.reader.progress.lock().current_at = Some(began);
        }
        Ok(())
    }

    /// Reads up to the high watermark of `leader`, which may have been replaced without knowing it.
    pub async fn read_to_end<R: ReplayedState>(
        &self,
        leader: &LeaderClient<'_>,
        replica: &R,
    ) -> Result<(), R::Error> {
        let try_again = || Err(ErrorCode::OffsetNotAvailable.into());
        let mut next = replica.next_offset(leader).await?;
        let end = leader.end_offset().await?;
        if end < next {
            replica.reset(leader, next, end).await;
            self.reader.forget();
            return try_again();
        }
        // A single node would otherwise act on a record that a power cut can still take back, whatever the topic's settings are.
        if let Some(partition) = leader.local()?
            && partition.log().flushed_offset() < end
        {
            partition.flush(end).await.map_err(code_of)?;
        }
        while next < end {
            next = match leader.fetch(next, R::FETCH_MAX_BYTES).await {
                Ok(mut batches) => {
                    // Later batches may not be on the disk yet.
                    batches.retain(|batch| batch.header().base_offset < end);
                    if batches.is_empty() {
                        return try_again();
                    }
                    replica.apply(leader, batches).await?
                }
                Err(ErrorCode::OffsetOutOfRange) => {
                    let start = leader.start_offset().await?;
                    if start <= next {
                        return try_again();
                    }
                    replica.skip_to(leader, start);
                    start
                }
                Err(code) => return Err(code.into()),
            };
        }
        self.reader.progress.lock().is_loaded = true;
        Ok(())
    }
}
