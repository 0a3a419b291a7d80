//! The plan of an undelete: the brokers' reports on a deleted topic, and the choice of the replicas to restore (pure).
//!
//! ```text
//! delete     each broker renames its logs, and leaves a note with them             partitions::log_retirement
//! hold       each broker checks and syncs its copies, and keeps them for a while   partitions::log_restorer
//! choose     the broker that serves the client picks the complete copies           here
//! search     it finds the outcomes of the transactions that are open in them       coordinator::transaction::outcomes
//! decide     the controller creates the topic with its old id and later epochs     decisions::undelete
//! restore    each broker renames its logs back, and opens them                     partitions::log_restorer
//! end        each leader writes the markers that its log lacks                     partition::ended_transactions
//! ```
//!
//! The topic keeps its id. So a broker that missed the undelete just follows the new leaders, and remote segments keep their metadata.
//! Nothing changes before the decision, and a broker restores from the metadata alone, so any process may crash between two steps.
//!
//! These types are stored and sent as JSON. A new field needs a default.

use std::collections::{BTreeMap, BTreeSet};

use cluster::{Configs, NO_LEADER, TopicRemoval};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The time for which a broker holds its copies for an undelete, regardless of their retention and of free disk space.
pub const HOLD_MS: i64 = 10 * 60 * 1000;

/// The metadata that a deletion has removed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct TopicDeletion {
    pub topic: String,
    pub topic_id: Uuid,
    /// The offset of the deletion's record in the metadata log.
    pub offset: i64,
    pub timestamp: i64,
    pub configs: Configs,
    pub partitions: BTreeMap<i32, LastState>,
}

/// A partition's state when it was deleted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LastState {
    pub replicas: Vec<i32>,
    pub adding_replicas: Vec<i32>,
    /// The replicas with all committed records: the ISR, or the eligible leader replicas if that was empty.
    pub complete: Vec<i32>,
    pub leader: i32,
    pub leader_epoch: i32,
    pub partition_epoch: i32,
}

/// The log of a deleted replica.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct LogCopy {
    /// The folder of the copy, or `None` once its files are gone.
    pub folder: Option<String>,
    /// The reason why the copy cannot be used. The text continues "the copy on broker 1".
    pub flaw: Option<String>,
    pub start_offset: i64,
    pub local_start_offset: i64,
    pub flushed_offset: i64,
    pub high_watermark: i64,
    pub end_offset: i64,
    /// The leader epoch of its last record.
    pub last_epoch: Option<i32>,
    pub size_bytes: u64,
    /// The transactions that are open in the copy, which are known once it is held. A copy is stored in the note of its deletion, and the
    /// notes of format version 4 lack this field.
    #[serde(default)]
    pub open_transactions: Vec<OpenTransaction>,
    /// The part of a flawed copy that is still readable, which is known once the copy is held.
    pub remains: Option<Box<LogCopy>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct OpenTransaction {
    pub producer_id: i64,
    pub producer_epoch: i16,
    pub first_offset: i64,
}

/// The outcome of a transaction that is open in a chosen copy.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct TransactionEnding {
    pub index: i32,
    pub transaction: OpenTransaction,
    pub is_committed: bool,
}

/// One log directory's copies of a deleted topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DeletedCopiesReport {
    pub holder: CopyHolder,
    pub deletion: TopicDeletion,
    pub kept_until: i64,
    /// Whether the broker has kept the topic's remote segments.
    pub keeps_remote: bool,
    pub copies: BTreeMap<i32, LogCopy>,
}

/// A log directory of a running broker.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct CopyHolder {
    pub broker_id: i32,
    pub broker_epoch: i64,
    pub directory: Uuid,
}

/// The replicas from which a partition is restored.
#[derive(Debug, Clone, PartialEq)]
pub struct CopyChoice {
    pub index: i32,
    /// The new ISR, with the leader first. These copies have the same records. The ISR is empty if the partition is restored without
    /// records.
    pub isr: Vec<CopyHolder>,
    /// The leader's copy.
    pub copy: LogCopy,
    /// The highest local start offset in the ISR. Earlier records must be in remote storage.
    pub local_start_offset: i64,
    /// The time until which at least one complete copy is kept.
    pub kept_until: i64,
    /// A broker that may have been the leader and has no usable copy. It may have had later records, which were not committed.
    pub absent_leader: Option<i32>,
    /// A message for the operator about the committed records that the copy lacks.
    pub loss: Option<String>,
}

/// The request to the controller to undelete a topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UndeletePlan {
    pub deletion: TopicDeletion,
    /// The [`CopyChoice::isr`] of each partition.
    pub isrs: BTreeMap<i32, Vec<CopyHolder>>,
    /// The time after which the copies may be gone.
    pub deadline: i64,
    pub endings: Vec<TransactionEnding>,
    /// The partitions with a [`CopyChoice::loss`].
    pub partial: BTreeSet<i32>,
}

impl LogCopy {
    /// Returns the copy itself, or its remains if it has a flaw. Returns `None` if nothing can be read.
    pub fn readable(&self) -> Option<&LogCopy> {
        match (&self.flaw, &self.folder) {
            (None, _) => Some(self),
            (Some(_), Some(_)) => self.remains.as_deref(),
            (Some(_), None) => None,
        }
    }
}

impl TopicDeletion {
    pub fn of(removal: &TopicRemoval) -> Self {
        let partitions = removal.topic.partitions.iter().map(|(index, info)| {
            let state = LastState {
                replicas: info.replicas.clone(),
                adding_replicas: info.adding_replicas.clone(),
                complete: if info.isr.is_empty() {
                    info.eligible_leader_replicas.clone()
                } else {
                    info.isr.clone()
                },
                leader: info.leader,
                leader_epoch: info.leader_epoch,
                partition_epoch: info.partition_epoch,
            };
            (*index, state)
        });
        Self {
            topic: removal.topic.name.to_string(),
            topic_id: removal.topic.id,
            offset: removal.offset,
            timestamp: removal.timestamp,
            configs: Configs::clone(&removal.configs),
            partitions: partitions.collect(),
        }
    }

    pub fn is_tiered(&self) -> bool {
        cluster::enables_tiering(&self.configs)
    }
}

/// Chooses the replicas of every partition. Brokers that are not in `responding` may have copies too. A partition without a complete
/// copy gets the best remaining one, and a [`CopyChoice::loss`].
pub fn choose(
    deletion: &TopicDeletion,
    reports: &[DeletedCopiesReport],
    responding: &[i32],
) -> Vec<CopyChoice> {
    let is_same_deletion = |it: &&DeletedCopiesReport| {
        (it.deletion.topic_id, it.deletion.offset) == (deletion.topic_id, deletion.offset)
    };
    let reports: Vec<&DeletedCopiesReport> = reports.iter().filter(is_same_deletion).collect();
    let choose = |(index, state): (&i32, &LastState)| {
        choose_complete(*index, state, &reports, responding)
            .unwrap_or_else(|why| choose_remains(*index, state, &reports, &why))
    };
    deletion.partitions.iter().map(choose).collect()
}

/// Chooses the best readable copy. `why` is the reason that no copy is complete.
fn choose_remains(
    index: i32,
    state: &LastState,
    reports: &[&DeletedCopiesReport],
    why: &str,
) -> CopyChoice {
    let own = reports.iter().filter(|it| state.replicas.contains(&it.holder.broker_id));
    let copies: Vec<_> = own.filter_map(|it| Some((*it, it.copies.get(&index)?))).collect();
    let readable = copies.iter().filter_map(|(report, copy)| Some((*report, copy.readable()?)));
    let best = readable.max_by_key(|(_, it)| (it.last_epoch, it.end_offset, it.size_bytes));
    let extent = |it: &LogCopy| {
        format!("{} bytes from offset {} to {}", it.size_bytes, it.start_offset, it.end_offset)
    };
    let mut loss = format!("Partition {index} has no complete copy: {why}.");
    if let Some((_, longest)) = copies.iter().max_by_key(|(_, it)| it.end_offset) {
        loss += &format!(" The longest known one had {}.", extent(longest));
    }
    if let Some((report, copy)) = best {
        loss += &format!(" Broker {} has {}.", report.holder.broker_id, extent(copy));
    }
    let copy = best.map(|(_, it)| it.clone()).unwrap_or_default();
    CopyChoice {
        index,
        isr: Vec::from_iter(best.map(|(report, _)| report.holder)),
        local_start_offset: copy.local_start_offset,
        copy,
        kept_until: best.map_or(i64::MAX, |(report, _)| report.kept_until),
        absent_leader: None,
        loss: Some(loss),
    }
}

fn choose_complete(
    index: i32,
    state: &LastState,
    reports: &[&DeletedCopiesReport],
    responding: &[i32],
) -> Result<CopyChoice, String> {
    let of_broker = |id: i32| {
        let own = reports.iter().filter(move |it| it.holder.broker_id == id);
        own.filter_map(move |it| Some((*it, it.copies.get(&index)?)))
    };
    // The copies stay in the order of the replicas, so that the preferred leader wins a tie.
    let complete = state.replicas.iter().filter(|id| state.complete.contains(id));
    let copies: Vec<_> = complete.clone().flat_map(|id| of_broker(*id)).collect();
    let committed = copies.iter().map(|(_, copy)| copy.high_watermark).max();
    let mut usable = copies.clone();
    usable.retain(|(_, copy)| copy.flaw.is_none() && committed <= Some(copy.end_offset));
    let end = |copy: &LogCopy| (copy.last_epoch, copy.end_offset);
    usable.sort_by_key(|(_, copy)| std::cmp::Reverse((end(copy), copy.start_offset)));
    let Some(&(_, best)) = usable.first() else {
        let why = |id: &i32| match of_broker(*id).next() {
            Some((_, copy)) => format!(
                "the copy on broker {id} {}",
                copy.flaw.as_deref().unwrap_or("lacks committed records")
            ),
            None if responding.contains(id) => format!("broker {id} has none"),
            None => format!("broker {id} is not available"),
        };
        let reasons: Vec<String> = complete.map(why).collect();
        return Err(if reasons.is_empty() {
            "no replica was known to have all committed records".to_owned()
        } else {
            reasons.join(", ")
        });
    };
    let kept_until = usable.iter().map(|(report, _)| report.kept_until).max();
    usable.retain(|(_, copy)| end(copy) == end(best));
    let mut isr: Vec<CopyHolder> = Vec::new();
    for (report, _) in &usable {
        if isr.iter().all(|it| it.broker_id != report.holder.broker_id) {
            isr.push(report.holder);
        }
    }
    let may_be_ahead = |id: &&i32| {
        [NO_LEADER, **id].contains(&state.leader)
            && of_broker(**id).all(|(_, copy)| end(best) < end(copy))
    };
    let local_starts = usable.iter().map(|(_, copy)| copy.local_start_offset);
    Ok(CopyChoice {
        index,
        isr,
        copy: best.clone(),
        local_start_offset: local_starts.max().unwrap_or_default(),
        kept_until: kept_until.unwrap_or_default(),
        absent_leader: state.complete.iter().find(may_be_ahead).copied(),
        loss: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A copy: its broker, its last epoch, its end offset and its high watermark. Broker 4 was not in the ISR.
    type Known = (i32, i32, i64, i64);

    fn deletion(offset: i64) -> TopicDeletion {
        let state = LastState {
            replicas: vec![1, 2, 3, 4],
            adding_replicas: Vec::new(),
            complete: vec![3, 2, 1],
            leader: 2,
            leader_epoch: 6,
            partition_epoch: 9,
        };
        TopicDeletion {
            topic: "t".to_owned(),
            topic_id: Uuid::from_u128(7),
            offset,
            timestamp: 0,
            configs: Configs::new(),
            partitions: [(0, state)].into(),
        }
    }

    fn report((broker_id, epoch, end_offset, high_watermark): Known) -> DeletedCopiesReport {
        let copy =
            LogCopy { last_epoch: Some(epoch), end_offset, high_watermark, ..LogCopy::default() };
        DeletedCopiesReport {
            holder: CopyHolder { broker_id, broker_epoch: 1, directory: Uuid::nil() },
            deletion: deletion(50),
            kept_until: 0,
            keeps_remote: false,
            copies: [(0, copy)].into(),
        }
    }

    fn chosen(reports: &[DeletedCopiesReport]) -> Result<(Vec<i32>, Option<i32>), String> {
        let choice = choose(&deletion(50), reports, &[1, 2, 4]).remove(0);
        choice.loss.map_or(Ok(()), Err)?;
        Ok((choice.isr.iter().map(|it| it.broker_id).collect(), choice.absent_leader))
    }

    #[test]
    fn the_longest_copies_of_the_last_isr_are_chosen() {
        let cases: [(&[Known], &[i32], Option<i32>); 5] = [
            (&[(3, 6, 9, 9), (2, 6, 9, 9), (1, 6, 9, 8)], &[1, 2, 3], None),
            (&[(1, 6, 8, 8), (2, 6, 9, 8), (3, 6, 9, 8)], &[2, 3], None),
            // The tail of a former leader is longer, but the current one has replaced it.
            (&[(1, 5, 12, 5), (2, 6, 9, 5)], &[2], None),
            (&[(1, 6, 8, 8), (4, 6, 9, 8)], &[1], Some(2)),
            (&[(1, 6, 7, 7), (3, 6, 8, 7)], &[3], Some(2)),
        ];
        for (copies, isr, absent) in cases {
            let reports: Vec<DeletedCopiesReport> = copies.iter().copied().map(report).collect();
            assert_eq!(chosen(&reports), Ok((isr.to_vec(), absent)), "{copies:?}");
        }
    }

    #[test]
    fn the_leader_is_the_copy_that_has_deleted_most_records() {
        let mut reports = [(1, 6, 9, 9), (2, 6, 9, 9)].map(report);
        reports[1].copies.get_mut(&0).unwrap().start_offset = 4;
        assert_eq!(chosen(&reports), Ok((vec![2, 1], None)));
    }

    #[test]
    fn a_copy_that_is_short_flawed_outdated_or_out_of_sync_is_never_complete() {
        let mut reports = [(1, 6, 7, 7), (2, 6, 9, 9), (3, 6, 9, 9), (4, 6, 9, 9)].map(report);
        reports[1].copies.get_mut(&0).unwrap().flaw = Some("is gone".to_owned());
        reports[2].deletion.offset = 40;
        let why = "Partition 0 has no complete copy: the copy on broker 1 lacks committed records, the copy on broker 2 is gone, \
                   broker 3 is not available. The longest known one had 0 bytes from offset 0 to 9. Broker 4 has 0 bytes from offset 0 to 9.";
        assert_eq!(chosen(&reports), Err(why.to_owned()));
    }
}
