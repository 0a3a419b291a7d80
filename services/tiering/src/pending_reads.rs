//! Remote reads that fetches have started.
//!
//! A fetch never awaits a read. It starts one, and collects the result when it is woken, or in the client's next request. So local
//! partitions of the same fetch are not delayed, and a read that outlasts the fetch is not started again.
//!
//! At most `remote.log.reader.max.pending.tasks` reads run or wait to be claimed. Each holds up to a megabyte, or one batch.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use replication::partition::{FetchIsolation, Partition};
use tiered::segment::PartitionId;

use super::{RemoteRecords, Result, Tiering, id_of};

/// A result that no fetch has claimed for this long makes room for another read.
const UNCLAIMED_MAX: Duration = Duration::from_secs(2);

/// The parameters of a client's read of one partition.
#[derive(Debug, Clone, Copy)]
pub struct RemoteRead {
    pub offset: i64,
    /// The size limit of the result, which only its first batch may exceed.
    pub max_bytes: usize,
    pub isolation: FetchIsolation,
}

#[derive(Default)]
pub(super) struct PendingReads(Mutex<HashMap<ReadKey, ReadState>>);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct ReadKey {
    partition: PartitionId,
    /// The epoch is part of the key, because another leader may have other records at the offset.
    leader_epoch: i32,
    offset: i64,
    is_committed: bool,
}

enum ReadState {
    Running,
    Done(Instant, Result<RemoteRecords>),
}

impl PendingReads {
    pub(super) fn forget_unclaimed(&self) {
        self.0.lock().retain(
            |_, read| !matches!(read, ReadState::Done(at, _) if UNCLAIMED_MAX < at.elapsed()),
        );
    }

    fn len(&self) -> usize {
        self.0.lock().len()
    }
}

impl Tiering {
    /// Returns the records if the read has completed. Otherwise starts it, if the limit allows, and wakes the partition's fetches when it
    /// completes. The records are kept until [`Self::claim`].
    pub fn poll_read(
        &self,
        partition: &Arc<Partition>,
        wanted: RemoteRead,
    ) -> Result<Option<RemoteRecords>> {
        let key = key(partition, wanted);
        let mut reads = self.remote.pending.0.lock();
        match reads.get(&key) {
            Some(ReadState::Running) => Ok(None),
            Some(ReadState::Done(_, Ok(records))) if !records.bytes.is_empty() => {
                Ok(Some(records.clone()))
            }
            Some(ReadState::Done(_, outcome)) => {
                let outcome = outcome.clone().map(|_| None);
                reads.remove(&key);
                outcome
            }
            None => {
                drop(reads);
                self.begin_read(
                    partition,
                    wanted,
                    self.remote.fixed_config.reader_max_pending_tasks,
                );
                Ok(None)
            }
        }
    }

    /// Drops the records that a response has taken. With `next_offset`, starts the next read while the response is sent.
    pub fn claim(&self, partition: &Arc<Partition>, wanted: RemoteRead, next_offset: Option<i64>) {
        let (key, mut reads) = (key(partition, wanted), self.remote.pending.0.lock());
        // Another client at the same offset may have claimed them, and begun a new read.
        if let Some(ReadState::Done(..)) = reads.get(&key) {
            reads.remove(&key);
        }
        drop(reads);
        if let Some(offset) =
            next_offset.filter(|next| *next < partition.log().local_start_offset())
        {
            // Read-ahead may use half of the limit. The other half is for reads that a client waits for.
            let pending_max = self.remote.fixed_config.reader_max_pending_tasks / 2;
            self.begin_read(partition, RemoteRead { offset, ..wanted }, pending_max);
        }
    }

    /// Returns the number of reads that run or wait for a reader thread.
    pub fn running_reads(&self) -> usize {
        let reads = self.remote.pending.0.lock();
        reads.values().filter(|it| matches!(it, ReadState::Running)).count()
    }

    fn begin_read(&self, partition: &Arc<Partition>, wanted: RemoteRead, pending_max: usize) {
        let pending = &self.remote.pending;
        let key = key(partition, wanted);
        if pending_max <= pending.len() {
            pending.forget_unclaimed();
        }
        let mut reads = pending.0.lock();
        if pending_max <= reads.len() || reads.contains_key(&key) {
            return;
        }
        reads.insert(key, ReadState::Running);
        drop(reads);
        let tiering = self.clone();
        let partition = Arc::clone(partition);
        self.host.spawn(async move {
            let outcome = tiering.read(&partition, wanted).await;
            tiering.remote.pending.0.lock().insert(key, ReadState::Done(Instant::now(), outcome));
            partition.wake();
        });
    }
}

fn key(partition: &Partition, wanted: RemoteRead) -> ReadKey {
    ReadKey {
        partition: id_of(partition),
        leader_epoch: partition.leadership().leader_epoch,
        offset: wanted.offset,
        is_committed: wanted.isolation == FetchIsolation::ReadCommitted,
    }
}
