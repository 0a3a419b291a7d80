//! Markers that a leader writes by itself, for transactions whose coordinator will send none.

use cluster::EndedTransaction;
use tracing::error;

use super::{Error, Partition, Role, marker::Marker};

const LOG: &str = "sordini_replication::partition::ending";

impl Partition {
    /// Takes the transactions that have ended while the topic was deleted. Must precede the first request. Each new leader writes the
    /// markers that its log lacks, because the producer's next marker would end the old transaction too.
    pub(crate) fn end_after_undelete(&self, ended: Vec<EndedTransaction>, now: i64) {
        if !ended.is_empty() && self.ended_transactions.set(ended).is_ok() {
            self.write_missing_markers(&mut self.role.lock(), now);
            self.flush_if_held();
        }
    }

    pub(super) fn write_missing_markers(&self, role: &mut Role, now: i64) {
        let Some(ended) = self.ended_transactions.get().filter(|_| !matches!(role, Role::Follower))
        else {
            return;
        };
        let is_committed = |producer_id, first_offset| {
            let found = ended
                .iter()
                .find(|it| (it.producer_id, it.first_offset) == (producer_id, first_offset));
            found.map(|it| it.is_committed)
        };
        if let Err(err) = self.end_open_transactions(role, is_committed, now) {
            // The error is the disk's, which takes no record either.
            error!(target: LOG, partition = %self.name, %err, "cannot write the marker of a transaction that has ended while the topic was deleted");
        }
    }

    /// `is_committed` gets a producer id and the first offset of its transaction, and gives `None` to leave that open. Returns the number
    /// of markers.
    pub(super) fn end_open_transactions(
        &self,
        role: &mut Role,
        is_committed: impl Fn(i64, i64) -> Option<bool>,
        now: i64,
    ) -> Result<usize, Error> {
        let log = self.log();
        let mut count = 0;
        for (producer_id, producer) in log.producers(now)? {
            let first_offset = producer.current_txn_first_offset;
            let Some(commit) = first_offset.and_then(|it| is_committed(producer_id, it)) else {
                continue;
            };
            let marker = Marker {
                producer_id,
                producer_epoch: producer.epoch,
                commit,
                coordinator_epoch: producer.coordinator_epoch.max(0),
                transaction_version: 0,
            };
            let (batch, origin) = marker.batch(now);
            log.append_from(&batch, self.leadership().leader_epoch, origin, now)?;
            self.note_append(role, now);
            count += 1;
        }
        Ok(count)
    }
}
