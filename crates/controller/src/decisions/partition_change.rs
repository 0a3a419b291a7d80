//! Builds the `PartitionChangeRecord` for a change to one partition (pure).
//!
//! One function picks the leader, whatever the reason for the change. It follows Apache Kafka's `PartitionChangeBuilder`, including
//! eligible leader replicas (ELR, KIP-966). The high watermark stops while the ISR is below `min.insync.replicas`. A replica that leaves
//! the ISR cleanly at or after that point has every committed record, and may lead when the ISR is empty.
//!
//! A fenced broker never leads. It can be in the ISR, if it lost nothing and registered again before anything was committed without
//! it. It leaves the ISR when another member is unfenced and elected, so that the new leader does not wait for it. It stays in the ISR
//! under any other new leader, because that leader may have stopped unnoticed while no controller ran.
//!
//! Where [logs are compared](super::recovery), a replica in the last known ELR leads only if it is `chosen`.
//!
//! Any change completes a reassignment whose new replicas are in the ISR.

use cluster::{
    ClusterImage, LEADER_UNCHANGED, NO_LEADER, PartitionInfo, RECOVERED, RECOVERING, Topic,
    may_be_online,
};
use protocol::records::metadata::PartitionChangeRecord;
use uuid::Uuid;

use super::{
    DecisionContext, configs, directories,
    recovery::{RecordLoss, compares_logs, last_synced_isr},
};

/// The kind of a leader election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionType {
    /// Elect the first replica, if it may lead.
    Preferred,
    /// Keep the current leader, if it may lead.
    Online,
    /// If no clean election is possible, elect any live replica. The records that it lacks are lost.
    Unclean,
}

/// The target state of one partition. [`PartitionChange::record`] builds the record for it.
pub(super) struct PartitionChange<'a> {
    pub(super) ctx: &'a DecisionContext<'a>,
    pub(super) topic: &'a Topic,
    pub(super) index: i32,
    pub(super) partition: &'a PartitionInfo,
    pub(super) election: ElectionType,
    /// A broker that counts as alive although it is still fenced in the image.
    pub(super) unfencing: Option<i32>,
    /// A broker that counts as dead although it may still be active in the image.
    pub(super) leaving: Option<i32>,
    /// A replica that may have lost records, and so is not eligible.
    pub(super) lost: Option<(i32, RecordLoss)>,
    /// Whether a partition with an empty ISR and ELR waits for [unclean recovery](super::recovery), and not for its last known leader.
    pub(super) compares_logs: bool,
    /// The leader that unclean recovery or an operator has chosen.
    pub(super) chosen: Option<i32>,
    /// Whether `chosen` comes from unclean recovery, which has found that it has the best log.
    pub(super) is_best: bool,
    /// The last known ELR to start from, without the leader.
    pub(super) last_known: Vec<i32>,
    /// The first candidate if the current leader cannot lead, ahead of the replica order.
    pub(super) successor: Option<i32>,
    /// Whether the leader has recovered from an unclean election.
    pub(super) recovered: bool,
    /// The target ISR.
    pub(super) isr: Vec<i32>,
    /// The ELR to start from.
    pub(super) eligible: Vec<i32>,
    /// The target replicas, including those that are still to be removed.
    pub(super) replicas: Vec<i32>,
    pub(super) adding: Vec<i32>,
    pub(super) removing: Vec<i32>,
    /// New directories for the partition's current replicas, if they change.
    pub(super) directories: Option<Vec<Uuid>>,
}

impl<'a> PartitionChange<'a> {
    pub(super) fn of(
        ctx: &'a DecisionContext<'a>,
        topic: &'a Topic,
        index: i32,
        partition: &'a PartitionInfo,
    ) -> PartitionChange<'a> {
        PartitionChange {
            ctx,
            topic,
            index,
            partition,
            election: ElectionType::Online,
            unfencing: None,
            leaving: None,
            lost: None,
            compares_logs: compares_logs(ctx.image, partition, None),
            chosen: None,
            is_best: false,
            last_known: difference(
                &partition.last_known_eligible_leader_replicas,
                &[partition.leader],
            )
            .collect(),
            successor: None,
            recovered: false,
            isr: partition.isr.clone(),
            eligible: partition.eligible_leader_replicas.clone(),
            replicas: partition.replicas.clone(),
            adding: partition.adding_replicas.clone(),
            removing: partition.removing_replicas.clone(),
            directories: None,
        }
    }

    pub(super) fn unclean_if_configured(mut self) -> PartitionChange<'a> {
        if allows_unclean(self.ctx, self.topic) {
            self.election = ElectionType::Unclean;
        }
        self
    }

    /// Whether `broker` has all committed records, and fewer than `min.insync.replicas` other live brokers are in the ISR.
    pub(super) fn needs(&self, broker: i32) -> bool {
        let is_other = |id: &&i32| **id != broker && self.is_alive(**id);
        (self.isr.contains(&broker) || self.eligible.contains(&broker))
            && self.isr.iter().filter(is_other).count() < self.min_isr()
    }

    /// Elects the leader, and returns the record that leads to the target state. Returns `None` if nothing changes.
    pub(super) fn record(mut self) -> Option<PartitionChangeRecord> {
        self.maybe_complete_reassignment();
        let partition = self.partition;
        let is_electable_member = |id| self.isr.contains(&id) && self.may_lead(id);
        if !self.may_lead(partition.leader) && self.unfencing.is_some_and(is_electable_member) {
            self.isr = self.isr.iter().copied().filter(|id| self.is_alive(*id)).collect();
        }
        // The ELR is tracked even without the feature if the ISR is empty, because only the ELR can refill such an ISR.
        let is_enabled = configs::is_elr_enabled(self.ctx.image);
        let needs_recovery = self.compares_logs && self.lost.is_some() && self.isr.is_empty();
        let had_no_member = !partition.isr.iter().any(|id| self.replicas.contains(id));
        let tracks_eligible = is_enabled || had_no_member || needs_recovery;
        self.eligible = if tracks_eligible { self.eligible_leaders() } else { Vec::new() };

        let mut record = unchanged(self.topic.id, self.index);
        record.directories = self.directories.clone();
        let (leader, unclean) = self.elected(tracks_eligible);
        if leader != partition.leader {
            record.leader = leader;
            if self.eligible.contains(&leader) {
                self.isr = vec![leader];
                self.eligible.retain(|id| *id != leader);
            } else if unclean {
                // The new leader's log is authoritative from now on, whatever it lacks.
                self.isr = vec![leader];
                if !partition.leader_recovering {
                    record.leader_recovery_state = RECOVERING;
                }
            }
        }
        let removes_a_replica = || difference(&partition.replicas, &self.replicas).next().is_some();
        if record.leader == LEADER_UNCHANGED && removes_a_replica() {
            // Bump the leader epoch, which fences the requests of the removed replica.
            record.leader = leader;
        }
        if self.recovered && partition.leader_recovering && leader == partition.leader {
            record.leader_recovery_state = RECOVERED;
        }
        // The ELR is cleared when it may lack committed records: the high watermark advances once the ISR is large enough, and a chosen
        // leader may have records that the ELR lacks.
        let min_isr = if is_enabled { self.min_isr() } else { 1 };
        if unclean || self.chosen.is_some() || min_isr <= self.isr.len() {
            self.eligible.clear();
        }
        if self.eligible != partition.eligible_leader_replicas {
            record.eligible_leader_replicas = Some(self.eligible.clone());
        }
        // Without an ELR, the last member stays in the ISR: no other replica is known to have every committed record.
        if self.isr != partition.isr && (tracks_eligible || !self.isr.is_empty()) {
            record.isr = Some(self.isr.clone());
        }
        let last_known = match self.compares_logs {
            // An unclean election of a replica that is not the best gives up the other logs, whose offsets will name other records.
            true if unclean && !self.is_best => Some(Vec::new()),
            true => Some(self.last_known(record.isr.as_ref().unwrap_or(&partition.isr), leader)),
            false => self.last_known_leader(&record, leader),
        };
        record.last_known_elr =
            last_known.filter(|it| *it != partition.last_known_eligible_leader_replicas);
        if self.replicas != partition.replicas {
            record.replicas = Some(self.replicas.clone());
            record.directories = Some(self.directories_of_replicas());
        }
        if self.adding != partition.adding_replicas {
            record.adding_replicas = Some(self.adding.clone());
        }
        if self.removing != partition.removing_replicas {
            record.removing_replicas = Some(self.removing.clone());
        }
        self.assert_invariants(&record, unclean);
        (record != unchanged(self.topic.id, self.index)).then_some(record)
    }

    /// Asserts what holds after `record`. A partition that is inconsistent already is skipped: another controller may have written it.
    #[track_caller]
    fn assert_invariants(&self, record: &PartitionChangeRecord, is_unclean: bool) {
        if !cfg!(debug_assertions) {
            return;
        }
        let before = self.partition;
        let is_within = |ids: &[i32], all: &[i32]| difference(ids, all).next().is_none();
        if !is_within(&before.isr, &before.replicas)
            || before.has_leader() && !before.isr.contains(&before.leader)
        {
            return;
        }
        let bumps_epoch = record.leader != LEADER_UNCHANGED;
        let leader = if bumps_epoch { record.leader } else { before.leader };
        let isr = record.isr.as_ref().unwrap_or(&before.isr);
        let replicas = &self.replicas;
        let elr = &self.eligible;
        debug_assert!(
            is_within(isr, replicas),
            "an ISR member is no replica: {before:?}, {record:?}"
        );
        debug_assert!(
            is_within(elr, replicas),
            "an ELR member is no replica: {before:?}, {record:?}"
        );
        debug_assert!(
            !elr.iter().any(|id| isr.contains(id)),
            "the ISR and the ELR overlap: {before:?}, {record:?}"
        );
        debug_assert!(
            elr.is_empty() || isr.len() < replicas.len() && !is_unclean,
            "the ELR outlives a full ISR or an unclean election: {before:?}, {record:?}"
        );
        debug_assert!(
            self.lost.is_none_or(|(id, _)| !elr.contains(&id)),
            "a replica that has lost records is eligible: {before:?}, {record:?}"
        );
        debug_assert!(
            bumps_epoch || is_within(&before.replicas, replicas),
            "a replica is removed in the same leader epoch: {before:?}, {record:?}"
        );
        if leader == NO_LEADER {
            return;
        }
        debug_assert!(
            isr.contains(&leader),
            "the leader is not in the ISR: {before:?}, {record:?}"
        );
        debug_assert!(
            !is_unclean || leader == before.leader || isr[..] == [leader],
            "an unclean election leaves followers in the ISR: {before:?}, {record:?}"
        );
        if self.chosen.is_none() {
            debug_assert!(
                self.is_alive(leader),
                "the leader is fenced or offline: {before:?}, {record:?}"
            );
            let was_eligible =
                before.isr.contains(&leader) || before.eligible_leader_replicas.contains(&leader);
            debug_assert!(
                was_eligible || is_unclean || before.has_leader(),
                "a clean election picks a replica outside the ISR and the ELR: {before:?}, {record:?}"
            );
        }
    }

    /// Completes a reassignment once all added replicas are in the ISR. If the replication factor shrinks, all remaining replicas must be.
    fn maybe_complete_reassignment(&mut self) {
        if self.adding.is_empty() && self.removing.is_empty() {
            return;
        }
        let isr: Vec<i32> = difference(&self.isr, &self.removing).collect();
        let replicas: Vec<i32> = difference(&self.replicas, &self.removing).collect();
        let awaited =
            if self.adding.len() < self.removing.len() { &replicas } else { &self.adding };
        let proven = Vec::from_iter(isr.iter().copied().filter(|id| !self.is_unverified(*id)));
        if !proven.is_empty() && difference(awaited, &proven).next().is_none() {
            self.isr = isr;
            self.replicas = replicas;
            self.adding.clear();
            self.removing.clear();
        }
    }

    /// Returns the new leader, and whether its election is unclean.
    fn elected(&self, tracks_eligible: bool) -> (i32, bool) {
        let partition = self.partition;
        if let Some(chosen) = self.chosen {
            return (chosen, self.election == ElectionType::Unclean);
        }
        let preferred = self.replicas.first().copied().unwrap_or(NO_LEADER);
        if self.election == ElectionType::Preferred && self.may_lead(preferred) {
            return (preferred, false);
        }
        if self.may_lead(partition.leader) {
            return (partition.leader, false);
        }
        let replicas = || self.replicas.iter().copied();
        let mut candidates = self.successor.into_iter().chain(replicas());
        if let Some(leader) = candidates.find(|id| self.may_lead(*id)) {
            return (leader, false);
        }
        if tracks_eligible
            && !self.compares_logs
            && self.isr.is_empty()
            && self.eligible.is_empty()
            && let [last, ..] = partition.last_known_eligible_leader_replicas[..]
            && self.is_alive(last)
        {
            return (last, true);
        }
        // An unverified member has probably lost nothing. A replica that is being added has only a part of the log, and is skipped.
        let members = replicas().filter(|id| self.isr.contains(id) || self.eligible.contains(id));
        let mut candidates = members.chain(difference(&self.replicas, &self.adding));
        if self.election == ElectionType::Unclean
            && let Some(leader) = candidates.find(|id| self.is_alive(*id))
        {
            return (leader, true);
        }
        (NO_LEADER, false)
    }

    pub(super) fn may_lead(&self, id: i32) -> bool {
        let in_sync = self.isr.contains(&id);
        (in_sync || self.isr.is_empty() && self.eligible.contains(&id))
            && self.is_alive(id)
            && !self.is_unverified(id)
    }

    /// Whether this ISR or ELR member may be on a snapshot, so that its log must be compared before it leads.
    fn is_unverified(&self, id: i32) -> bool {
        let has_caught_up = self.isr.contains(&id) && !self.partition.isr.contains(&id);
        self.compares_logs
            && self.last_known.contains(&id)
            && !has_caught_up
            && self.chosen != Some(id)
    }

    pub(super) fn is_alive(&self, id: i32) -> bool {
        let image = self.ctx.image;
        self.leaving != Some(id)
            && (self.unfencing == Some(id) || image.is_active(id))
            && self.directory_is_online(image, id)
    }

    fn directory_is_online(&self, image: &ClusterImage, id: i32) -> bool {
        let Some(broker) = image.brokers.get(&id).filter(|_| self.replicas.contains(&id)) else {
            return false;
        };
        let directory = self.directory_of(id);
        directory.is_none_or(|directory| may_be_online(directory, &broker.log_dirs))
    }

    /// Returns the directory of the broker's replica, or `None` if none is recorded or the broker has no replica yet.
    fn directory_of(&self, id: i32) -> Option<Uuid> {
        let at = self.partition.replicas.iter().position(|known| *known == id)?;
        let directories = self.directories.as_ref();
        directories.unwrap_or(&self.partition.directories).get(at).copied()
    }

    fn directories_of_replicas(&self) -> Vec<Uuid> {
        let image = self.ctx.image;
        let directory = |id: &i32| {
            self.directory_of(*id).unwrap_or_else(|| directories::default_directory(image, *id))
        };
        self.replicas.iter().map(directory).collect()
    }

    /// The new ELR: the replicas that have left the ISR cleanly since it fell below `min.insync.replicas`.
    fn eligible_leaders(&self) -> Vec<i32> {
        if self.min_isr() <= self.isr.len() {
            return Vec::new();
        }
        let mut eligible = self.eligible.clone();
        for id in &self.partition.isr {
            if !eligible.contains(id) {
                eligible.push(*id);
            }
        }
        eligible.retain(|id| {
            let has_lost = self.lost.is_some_and(|(lost, _)| lost == *id);
            self.replicas.contains(id) && !self.isr.contains(id) && !has_lost
        });
        eligible
    }

    /// The new [last known ELR](super::recovery), for this new ISR and leader.
    fn last_known(&self, isr: &[i32], leader: i32) -> Vec<i32> {
        let mut known = last_synced_isr(self.partition);
        match self.lost {
            // List all replicas again: some have left the list because of syncs that this disk may lack, and no member vouches for them.
            Some((id, RecordLoss::Disk))
                if known.first() == Some(&id) && isr.is_empty() && self.eligible.is_empty() =>
            {
                known.extend(Vec::from_iter(difference(&self.replicas, &known)));
            }
            Some((id, RecordLoss::Log)) => known.retain(|it| *it != id),
            _ => (),
        }
        known.retain(|id| {
            let is_member = isr.contains(id) || self.eligible.contains(id);
            *id != leader && self.replicas.contains(id) && (!is_member || self.is_unverified(*id))
        });
        known
    }

    /// Returns the last known ELR as Apache Kafka keeps it, which is the last leader while the ISR is empty. Returns `None` if it does not
    /// change.
    fn last_known_leader(&self, record: &PartitionChangeRecord, leader: i32) -> Option<Vec<i32>> {
        let partition = self.partition;
        if leader != NO_LEADER {
            return Some(Vec::new());
        }
        let is_emptied = record.isr.as_ref().is_some_and(Vec::is_empty);
        // A list that was kept for comparing logs is replaced when a broker without log reports registers: its first replica may lag.
        let has_compared =
            partition.isr.is_empty() && compares_logs(self.ctx.image, partition, None);
        // An ISR of fenced brokers has no leader. Its first member stands in, because it has every record that the last leader committed.
        let last = partition.has_leader().then_some(partition.leader);
        (is_emptied || has_compared)
            .then(|| Vec::from_iter(last.or(last_synced_isr(partition).first().copied())))
    }

    /// Returns the lowest `min.insync.replicas` that the partition's leader applies, but at most the number of replicas.
    pub(super) fn min_isr(&self) -> usize {
        let of_own_file =
            || topic_config(self.ctx, self.topic, cluster::min_isr::KEY)?.trim().parse().ok();
        let least =
            self.ctx.image.least_min_isr(&self.topic.name, &self.replicas, self.adding.len());
        self.replicas.len().min(least.or_else(of_own_file).unwrap_or(1))
    }
}

pub(super) fn allows_unclean(ctx: &DecisionContext<'_>, topic: &Topic) -> bool {
    let allowed = topic_config(ctx, topic, "unclean.leader.election.enable");
    allowed.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
        && !ctx.rules.forbids_unclean_elections(&topic.name)
}

fn topic_config(ctx: &DecisionContext<'_>, topic: &Topic, name: &str) -> Option<String> {
    configs::effective(ctx.image, ctx.rules, ctx.node_id, &topic.name, name)
}

pub(super) fn unchanged(topic_id: Uuid, partition_id: i32) -> PartitionChangeRecord {
    PartitionChangeRecord {
        topic_id,
        partition_id,
        leader: LEADER_UNCHANGED,
        ..PartitionChangeRecord::default()
    }
}

/// Returns the `ids` that are not in `others`.
pub(super) fn difference(ids: &[i32], others: &[i32]) -> impl Iterator<Item = i32> {
    ids.iter().copied().filter(|id| !others.contains(id))
}
