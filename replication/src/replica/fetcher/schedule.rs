//! The time and the offset of a partition's next Fetch, after a response has been applied.

use cluster::PartitionKey;

use super::{FLUSH_CHECK_MS, Fetcher, ReceivedPartition};
use crate::{
    partition::Partition,
    replica::{follower::FetchPosition, response::FetchError},
};

impl Fetcher {
    /// Decides when the partition is fetched next, and from which offset.
    pub(super) fn schedule_next_fetch(
        &mut self,
        received: ReceivedPartition,
        outcome: Result<FetchPosition, FetchError>,
    ) {
        let ReceivedPartition {
            key,
            ref partition,
            ref progress,
            size_bytes: size,
            high_watermark,
            ..
        } = received;
        match outcome {
            Err(error) if error.is_no_room() => {
                // The position is read from the log, because some of the records may have been appended.
                let position = partition.position();
                progress.set_lag((high_watermark - position.offset).max(0));
                self.update_position(key, partition, position);
                let until = self.full_disk.add(key, size, self.context.now());
                self.session.pause_until(key, until);
            }
            Ok(position) => {
                let lag = (high_watermark - position.offset).max(0);
                progress.set_lag(lag);
                self.cache_releaser.record_append(partition, &progress.unreleased, size);
                self.update_position(key, partition, position);
                let due = self.charge_move(
                    key,
                    partition,
                    size,
                    position.offset - received.from_offset,
                    lag,
                );
                // A replica without lag may be in the ISR, where throttling it would slow producers down.
                if let Some(until) = received.throttled_until.max(due).filter(|_| 0 < lag) {
                    self.session.pause_until(key, until);
                }
                if 0 < size && position.offset == received.from_offset {
                    self.pause_until_copied(key, partition);
                }
                if received.is_from_session {
                    self.transfer_if_needed(key, partition, progress, lag);
                }
            }
            Err(error) => self.handle_error(key, partition, progress, error),
        }
    }

    /// Charges a response to the rate limit for moves, if the balancer is moving the partition to this broker. Returns the time until which
    /// the limit delays the next Fetch.
    fn charge_move(
        &mut self,
        key: PartitionKey,
        partition: &Partition,
        size: usize,
        offset_count: i64,
        lag: i64,
    ) -> Option<i64> {
        let progress = self.moves.get_mut(&key).filter(|progress| !progress.has_caught_up())?;
        let charged_bytes = progress.record_response(size as u64, offset_count, lag);
        if lag == 0 {
            self.pause_until_flushed(key, partition);
        }
        let rate = self.context.move_rate(partition)?;
        let now = self.context.now();
        let mut budget = self.context.move_budget.lock();
        budget.spend(charged_bytes, rate, now);
        budget.throttled_until(now)
    }

    /// Pauses a moved partition until its log is on disk, or for ever if the flush fails. Its next Fetch may complete the move, after which
    /// the old replica is deleted.
    pub(super) fn pause_until_flushed(&mut self, key: PartitionKey, partition: &Partition) {
        let end = partition.position().offset;
        if partition.log().flushed_offset() < end {
            drop(partition.flush(end));
            self.awaiting_flush.insert(key, end);
            self.session.pause_until(key, self.context.now() + FLUSH_CHECK_MS);
        }
    }
}
