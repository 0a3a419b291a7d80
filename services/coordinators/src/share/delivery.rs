//! One member's read of a share partition: it reads the log, and acquires records.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use host::request::Error;
use network::clock;
use replication::partition::{self, FetchIsolation, ReadSource};
use storage::{aborted::AbortedTxn, error::Error as StorageError, log::LogSlice};
use tiering::RemoteRead;

use super::{
    OpenShare, SharePhase, ShareService,
    batches::{BatchContent, FetchedBatches},
    partition::{AcquiredRange, LogRead, OffsetRange, RecordLimits},
    rules,
};

/// The limits of a member's fetch from one partition.
#[derive(Debug, Clone, Copy)]
pub struct DeliveryLimits {
    /// The fetch waits until this many bytes are available.
    pub min_bytes: usize,
    /// The first batch may be larger than this.
    pub max_bytes: usize,
    /// The room left in the response. Not even the first batch may be larger.
    pub room_bytes: usize,
    pub wanted: RecordLimits,
}

/// The smallest size of a read.
const READ_MIN: usize = 64 << 10;

/// Estimates the size of a read from the size of earlier records, because members' byte limits can be a hundred times what their records
/// need. A member that gets too few records fetches again.
fn read_size(records_max: i64, record_size: usize, max_bytes: usize) -> usize {
    let records_max = usize::try_from(records_max).unwrap_or(0);
    let wanted = records_max.saturating_mul(record_size);
    wanted.saturating_add(wanted / 4).max(READ_MIN).min(max_bytes)
}

/// The records that a member has acquired in one partition.
#[derive(Debug)]
pub struct DeliveredRecords {
    /// The whole batches that contain the acquired records.
    pub records: BatchContent,
    pub acquired: Vec<AcquiredRange>,
    /// The response must have no other records.
    pub is_alone: bool,
}

impl OpenShare {
    /// Acquires available records for the member. There are none if the state is still being read.
    pub async fn take(
        &self,
        shares: &Arc<ShareService>,
        member: &Arc<str>,
        limits: DeliveryLimits,
    ) -> Result<Option<DeliveredRecords>, Error> {
        let config = self.config(shares);
        let rules = rules(&config);
        let isolation = if config.is_read_committed {
            FetchIsolation::ReadCommitted
        } else {
            FetchIsolation::ReadUncommitted
        };
        // Members read one at a time, so that each starts after the records that the previous one has acquired.
        let _turn = self.turn.lock().await;
        let from = match &*self.state.lock() {
            SharePhase::Loading => None,
            SharePhase::Failed(code) => return Err(Error::Share(*code)),
            SharePhase::Ready(ready) => ready.records.fetch_offset(&rules),
        };
        let Some(from) = from else {
            return Ok(None);
        };
        let record_size = self.record_size.load(Relaxed);
        let size = read_size(limits.wanted.records_max, record_size, limits.max_bytes);
        let size = size.min(limits.room_bytes);
        let wanted = RemoteRead { offset: from, max_bytes: size, isolation };
        let Some((batches, aborted)) = self.read(shares, wanted, limits).await? else {
            return Ok(None);
        };
        if let Some(record_size) = batches.record_size() {
            self.record_size.store(record_size, Relaxed);
        }
        let found =
            LogRead { from, batches: &batches.ranges(), aborted: &batches.aborted(&aborted) };
        let steady_now = clock::steady_now();
        let acquired = self.with_state(|ready| {
            let records = &mut ready.records;
            let wanted = limits.wanted;
            let acquired = records.acquire(member, &found, wanted, &rules, steady_now);
            (acquired, records.fetch_offset(&rules))
        });
        let (acquired, next) = acquired.map_err(Error::Share)?;
        self.count(|it| it.delivered(&acquired));
        if let (Some(first), Some(last)) = (acquired.first(), acquired.last()) {
            shares.schedule_expiry(self, steady_now + rules.lock_duration_ms);
            let needed = OffsetRange::new(first.range.first, last.range.last);
            let records = batches.cut(needed, &self.partition.log())?;
            return Ok(Some(DeliveredRecords {
                is_alone: rules.delivers_alone(first.delivery_count),
                records,
                acquired,
            }));
        }
        if next.is_some_and(|next| from < next) {
            // All these records were aborted. Later ones may be available.
            self.changed();
        }
        Ok(None)
    }

    /// Reads the next batches, and the aborted transactions among them. Returns `None` if they are too few or too large for `limits`, or if
    /// remote ones are still being read.
    async fn read(
        &self,
        shares: &Arc<ShareService>,
        wanted: RemoteRead,
        limits: DeliveryLimits,
    ) -> Result<Option<(FetchedBatches, Vec<AbortedTxn>)>, Error> {
        let reader = (wanted.isolation, ReadSource::Leader);
        let read = self.partition.read(wanted.offset, wanted.max_bytes, true, reader, clock::now());
        let read = match read {
            Ok(read) => read,
            // Either retention has passed the group, which continues at the log start offset. Or an administrator has reset the group
            // beyond the end of the log, and it waits.
            Err(partition::Error::Storage(StorageError::OffsetOutOfRange { .. })) => {
                let start = self.partition.log().start_offset();
                if self.with_state(|ready| ready.records.log_starts(start)) == Ok(true) {
                    self.changed();
                }
                return Ok(None);
            }
            Err(partition::Error::Storage(StorageError::NotLocal { .. })) => {
                return self.read_remote(shares, wanted, limits);
            }
            Err(err) => return Err(Error::from(err).retriable_if_repairing(&self.partition)),
        };
        let enough = |slice: &LogSlice| limits.min_bytes <= slice.size() || slice.has_more();
        let fits = |slice: &LogSlice| slice.size() <= limits.room_bytes;
        let Some(slice) = read.slice.filter(enough).filter(fits) else {
            return Ok(None);
        };
        let batches = FetchedBatches::read(&shares.host, &self.partition, slice).await;
        let batches = batches.map_err(|err| err.retriable_if_repairing(&self.partition))?;
        Ok(Some((batches, read.aborted.unwrap_or_default())))
    }

    fn read_remote(
        &self,
        shares: &Arc<ShareService>,
        wanted: RemoteRead,
        limits: DeliveryLimits,
    ) -> Result<Option<(FetchedBatches, Vec<AbortedTxn>)>, Error> {
        let tiering = shares.tiering.as_ref().ok_or(Error::RemoteUnavailable)?;
        let Some(mut records) = tiering.poll_read(&self.partition, wanted)? else {
            return Ok(None);
        };
        records.truncate(wanted.max_bytes, true);
        if limits.room_bytes < records.bytes.len() {
            return Ok(None);
        }
        // A member may acquire only some of them, so the next offset is not known.
        tiering.claim(&self.partition, wanted, None);
        Ok(Some((FetchedBatches::copied(records.bytes), records.aborted)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_read_than_the_records_need() {
        const LIMIT: usize = 50 << 20;
        for (records_max, record_size, size) in [
            (500, 1000, 625_000),
            (500, 0, READ_MIN),
            (1, 1000, READ_MIN),
            (i64::from(i32::MAX), 1000, LIMIT),
            (500, usize::MAX, LIMIT),
        ] {
            assert_eq!(read_size(records_max, record_size, LIMIT), size);
        }
        assert_eq!(read_size(500, 1000, 10), 10, "the member's limit holds");
    }
}
