//! Compares the reported logs of a partition without a leader, to find its leader or what it waits for (pure).

use std::cmp::Reverse;

use cluster::{ClusterImage, PartitionInfo, Topic, may_be_online};

use super::{LogEnd, compares_logs, is_in_isr_or_elr, last_synced_isr};

/// The reports of all replicas of one partition without a leader.
#[derive(Debug)]
pub(crate) struct ReplicaComparison<'a> {
    pub(super) image: &'a ClusterImage,
    pub(super) topic: &'a Topic,
    pub(super) partition: &'a PartitionInfo,
    /// The reported logs with their broker ids, in the order of the replicas.
    pub(super) logs: Vec<(i32, &'a LogEnd)>,
    /// The replicas that have reported that they have no log.
    pub(super) lost: Vec<i32>,
    /// The replicas on registered brokers that have not reported.
    pub(super) missing: Vec<i32>,
}

/// The event that a partition without a leader waits for. It is displayed as the object of "waits for".
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display)]
pub(super) enum RecoveryWait {
    #[display("a broker of {_0:?}, because no other is known to have every committed record")]
    AnyOf(Vec<i32>),
    #[display("the logs of the brokers {_0:?}, which may have records that the others lack")]
    AllOf(Vec<i32>),
    #[display("broker {_0}, which has the best log")]
    Best(i32),
    /// The best log still has records that another member has deleted.
    #[display("broker {best}, which must first advance its log start offset to {start_offset}")]
    Deletion { best: i32, start_offset: i64 },
    #[display("its log, which is missing or unusable on the brokers {_0:?}")]
    LostLog(Vec<i32>),
    #[display("an operator, because its logs diverge, and each may have acknowledged records")]
    Diverged,
}

impl<'a> ReplicaComparison<'a> {
    /// Returns the broker that may lead now, or else what the partition waits for.
    pub(super) fn leader(&self) -> Result<i32, RecoveryWait> {
        let members = last_synced_isr(self.partition);
        self.check_reports(&members)?;
        let no_log = || RecoveryWait::LostLog(self.partition.replicas.clone());
        let (leader, best) = self.best(|_| true).ok_or_else(no_log)?;
        // If no member of the last ISR is known, only the last leader's log wins among diverging logs. The loss of that leader has raised
        // the epoch by one.
        let is_last_leaders = best.last_epoch() == Some(self.partition.leader_epoch - 1);
        if members.is_empty()
            && !is_last_leaders
            && self.logs.iter().any(|(_, log)| !log.is_prefix_of(best))
        {
            return Err(RecoveryWait::Diverged);
        }
        if !self.image.is_active(leader) {
            return Err(RecoveryWait::Best(leader));
        }
        // Only prefixes of the best log count, because the start offset of a diverging log may belong to other records.
        let prefixes =
            members.iter().filter_map(|id| self.log_of(*id)).filter(|log| log.is_prefix_of(best));
        match best.start_offset.zip(prefixes.filter_map(|log| log.start_offset).max()) {
            Some((own, start_offset)) if own < start_offset => {
                Err(RecoveryWait::Deletion { best: leader, start_offset })
            }
            _ => Ok(leader),
        }
    }

    /// The replica that has the most of the committed records, among those that `may_lead`.
    ///
    /// Where logs diverge, the replica that left the ISR later is right. A later epoch alone proves nothing: its leader may have committed
    /// nothing, and the next one may have committed the other log without appending a record.
    pub(crate) fn best(&self, may_lead: impl Fn(i32) -> bool) -> Option<(i32, &'a LogEnd)> {
        let members = last_synced_isr(self.partition);
        let rank = |id| {
            if is_in_isr_or_elr(self.partition, id) {
                0
            } else {
                members.iter().position(|it| *it == id).unwrap_or(usize::MAX)
            }
        };
        let logs = || self.logs.iter().copied().filter(|(id, _)| may_lead(*id));
        let mut ranked = Vec::from_iter(logs());
        ranked.sort_by_key(|(id, log)| (rank(*id), Reverse(log.last_epoch())));
        let ranked = ranked.into_iter().map(|(_, log)| log);
        let best = ranked.reduce(|best, next| if next.beats(best) { next } else { best })?;
        let equal = logs().filter(|(_, log)| log.offset == best.offset && log.is_prefix_of(best));
        equal.min_by_key(|(id, log)| {
            (!self.image.is_active(*id), !members.contains(id), Reverse(log.start_offset))
        })
    }

    pub(super) fn log_of(&self, id: i32) -> Option<&'a LogEnd> {
        self.logs.iter().find(|(it, _)| *it == id).map(|(_, log)| *log)
    }

    /// Whether a member of the ISR or the ELR has reported its log. That log has every committed record, unless its disk is a snapshot.
    pub(super) fn has_complete_log(&self) -> bool {
        self.logs.iter().any(|(id, _)| is_in_isr_or_elr(self.partition, *id))
    }

    pub(super) fn is_directory_online(&self, id: i32) -> bool {
        let directory = self.image.brokers.get(&id).zip(self.partition.directory_of(id));
        directory.is_none_or(|(broker, directory)| may_be_online(directory, &broker.log_dirs))
    }

    /// Fails while a replica without a reported log may have more than the others.
    fn check_reports(&self, members: &[i32]) -> Result<(), RecoveryWait> {
        let partition = self.partition;
        if !compares_logs(self.image, partition, None) {
            let ranks = [
                self.replicas(|id| is_in_isr_or_elr(partition, id)),
                members.to_vec(),
                partition.replicas.clone(),
            ];
            return Err(
                self.wait_for_any(ranks.into_iter().find(|it| !it.is_empty()).unwrap_or_default())
            );
        }
        let has_log = |id: &i32| self.log_of(*id).is_some();
        let intact = self.replicas(|id| {
            is_in_isr_or_elr(partition, id)
                && !partition.last_known_eligible_leader_replicas.contains(&id)
        });
        if intact.iter().any(has_log)
            || self.has_complete_log() && 2 <= members.iter().filter(|id| has_log(id)).count()
        {
            return Ok(());
        }
        if intact.iter().any(|id| self.missing.contains(id)) {
            return Err(self.wait_for_any(intact));
        }
        // If the first member has lost its log, its syncs no longer vouch for the other replicas, so all of them are awaited.
        let awaits_all = members.first().is_none_or(|id| self.lost.contains(id));
        let awaited =
            self.replicas(|id| self.missing.contains(&id) && (awaits_all || members.contains(&id)));
        if !awaited.is_empty() {
            return Err(RecoveryWait::AllOf(awaited));
        }
        // One of the last members must have a log: they may have acknowledged records without the other members, and a missing log may be
        // on a disk that is merely unmounted.
        let last = &members[..self.min_isr().min(members.len())];
        if last.is_empty() || last.iter().any(has_log) || self.has_complete_log() {
            Ok(())
        } else {
            Err(RecoveryWait::LostLog(self.replicas(|id| last.contains(&id))))
        }
    }

    fn wait_for_any(&self, awaited: Vec<i32>) -> RecoveryWait {
        match awaited.into_iter().partition::<Vec<_>, _>(|id| self.is_directory_online(*id)) {
            (online, offline) if online.is_empty() => RecoveryWait::LostLog(offline),
            (online, _) => RecoveryWait::AnyOf(online),
        }
    }

    /// Returns the partition's `min.insync.replicas`. With eligible leader replicas its default is in the metadata. Without them, 1 is the
    /// safe guess.
    fn min_isr(&self) -> usize {
        let PartitionInfo { replicas, adding_replicas, .. } = self.partition;
        self.image.least_min_isr(&self.topic.name, replicas, adding_replicas.len()).unwrap_or(1)
    }

    fn replicas(&self, is_wanted: impl Fn(i32) -> bool) -> Vec<i32> {
        Vec::from_iter(self.partition.replicas.iter().copied().filter(|id| is_wanted(*id)))
    }
}
