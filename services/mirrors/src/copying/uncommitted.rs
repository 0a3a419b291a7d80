//! The appends of a mirror that the followers do not have yet.
//!
//! A producer with `acks=all` has a buffer that fills. Without such a limit, a first copy would outrun the followers, and they would leave
//! the ISR.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use replication::partition::{AppendedBatch, Partition};

/// The bytes that one mirror may have appended on this broker without its followers having them.
const SIZE_MAX: usize = 64 << 20;

/// An append counts as at least this many bytes, which limits the length of the queue.
const APPEND_SIZE_MIN: usize = 4 << 10;

/// After this time an append no longer counts, so that one partition with a dead follower cannot stop all others.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The queue of one mirror's appends that are above the high watermarks of their partitions.
#[derive(Default)]
pub(super) struct UncommittedAppends {
    /// The appends in the order in which they were made.
    appends: VecDeque<UncommittedAppend>,
    size: usize,
}

struct UncommittedAppend {
    partition: Arc<Partition>,
    appended: AppendedBatch,
    size: usize,
    deadline: Instant,
}

impl UncommittedAppends {
    /// Adds an append. It also begins the flush that `flush.messages` requires, because the high watermark waits for that.
    pub(super) fn push(&mut self, partition: Arc<Partition>, appended: AppendedBatch, size: usize) {
        let (size, deadline) = (size.max(APPEND_SIZE_MIN), Instant::now() + COMMIT_TIMEOUT);
        if appended.flush {
            let (partition, appended) = (Arc::clone(&partition), appended.clone());
            // A flush that fails takes the directory offline, and the next append reports that.
            network::task::spawn(async move {
                drop(partition.wait_for_commit(&appended, false, deadline).await);
            });
        }
        self.size += size;
        self.appends.push_back(UncommittedAppend { partition, appended, size, deadline });
    }

    /// Forgets the committed appends, and waits until the others are within the limit.
    pub(super) async fn wait_for_room(&mut self) {
        while let Some(UncommittedAppend { partition, appended, size, deadline }) =
            self.appends.front()
        {
            if Instant::now() < *deadline && !partition.is_committed(appended, true) {
                if self.size <= SIZE_MAX {
                    return;
                }
                // After an error there is nothing to wait for either.
                let _ = partition.wait_for_commit(appended, true, *deadline).await;
            }
            self.size -= size;
            self.appends.pop_front();
        }
    }
}
