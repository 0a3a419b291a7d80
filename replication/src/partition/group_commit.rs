//! The flushes of several partitions, which share one sync in each log directory.

use std::sync::Arc;

use network::run_queue;
use storage::directory::FlushCallback;
use tokio::sync::oneshot;

use super::{AppendedBatch, Partition};

/// The flushes that the appends of one request wait for.
#[derive(Debug, Default)]
pub struct GroupCommit {
    /// Each log directory has an entry: one of its partitions, and a channel that closes once the high watermarks have moved.
    directories: Vec<(Arc<Partition>, oneshot::Receiver<()>)>,
}

impl GroupCommit {
    /// Begins the flushes that these appends need. Their high watermarks move afterwards, even if the result is dropped. The caller must
    /// run in tokio's runtime.
    pub fn begin<'a>(
        appends: impl IntoIterator<Item = (&'a Arc<Partition>, &'a AppendedBatch)>,
    ) -> Self {
        let ends = appends
            .into_iter()
            .filter(|(_, appended)| appended.flush)
            .map(|(partition, appended)| (Arc::clone(partition), appended.end_offset));
        let commit_after = |(partitions, flushed): DirectoryFlushes| {
            let first = Arc::clone(&partitions[0]);
            let (done, committed) = oneshot::channel();
            // The task shares the run queue with the fetches, so a waiting fetch runs once, after all high watermarks have moved.
            run_queue::spawn_detached(async move {
                let _ = flushed.await;
                partitions.iter().for_each(|partition| partition.commit_flushed());
                drop(done);
            });
            (first, committed)
        };
        Self { directories: flush_together(ends).into_iter().map(commit_after).collect() }
    }

    /// Waits until the flushes have ended or hang. The caller must then call [`Partition::wait_for_commit`] for each append, which reports
    /// a failure.
    pub async fn wait(self) {
        for (partition, committed) in self.directories {
            tokio::select! {
                biased;
                _ = committed => (),
                _ = partition.wait_for_suspension() => (),
            }
        }
    }
}

/// The partitions of one log directory, at least one, and a channel that closes when their flushes have succeeded or failed.
pub(crate) type DirectoryFlushes = (Vec<Arc<Partition>>, oneshot::Receiver<()>);

/// Begins to flush each partition up to its offset.
pub(crate) fn flush_together(
    ends: impl Iterator<Item = (Arc<Partition>, i64)>,
) -> Vec<DirectoryFlushes> {
    let mut remaining: Vec<_> =
        ends.map(|(partition, end)| (partition.location.load_full(), partition, end)).collect();
    let mut groups = Vec::new();
    while let Some(directory) =
        remaining.first().map(|(location, ..)| Arc::clone(&location.directory))
    {
        let (sender, flushed) = oneshot::channel();
        let sender = Arc::new(sender);
        let mut partitions = Vec::with_capacity(remaining.len());
        let in_directory =
            remaining.extract_if(.., |(location, ..)| Arc::ptr_eq(&location.directory, &directory));
        directory.flush_all_then(in_directory.map(|(location, partition, end)| {
            partitions.push(partition);
            let sender = Arc::clone(&sender);
            (Arc::clone(&location.log), end, Box::new(move |_| drop(sender)) as FlushCallback)
        }));
        groups.push((partitions, flushed));
    }
    groups
}
