//! Compares the reported logs of one partition, to find its leader or what it waits for (pure).
//!
//! - The controller waits for every replica that may have more records than the others. A replica outside the ISR may have a record that
//!   the others have lost, unless they have fsynced their logs since it was fenced.
//! - A [claim](super::Intact) to have lost nothing limits that wait to [`CLAIM_DELAY_MS`], except for brokers that are starting.
//! - Neither a claim nor an fsync outranks a longer log: a leader that is elected on a claim is provisional if any report is missing.
//! - Without a claim, the operator decides if another log may have committed records that the best one lacks.

use std::fmt;

use cluster::{ClusterImage, PartitionInfo, may_be_online};

use super::{LogEnd, compares_logs, has_provisional_leader};

/// Brokers that return together register within this time.
const CLAIM_DELAY_MS: i64 = 1500;

#[derive(Debug)]
pub(crate) struct Comparison<'a> {
    image: &'a ClusterImage,
    pub(super) partition: &'a PartitionInfo,
    pub(super) logs: Vec<(i32, &'a LogEnd)>,
    /// The replicas that have reported that they have no log.
    pub(super) lost: Vec<i32>,
    /// The replicas that have not reported.
    pub(super) missing: Vec<i32>,
    /// The missing replicas that were fenced before another replica fsynced its log.
    pub(super) outdated: Vec<i32>,
    /// The replicas whose brokers are opening their logs.
    pub(super) starting: Vec<i32>,
    /// The time since the first report from a member of the ISR or the ELR.
    pub(super) claimed_for_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Elect {
        leader: i32,
        is_provisional: bool,
    },
    /// The log of this replica continues that of the provisional leader.
    StepDown {
        better: i32,
    },
    Wait(Wait),
    /// The partition keeps its leader.
    Stay,
}

/// Displays as the object of "waits for".
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Wait {
    AnyOf(Vec<i32>),
    AllOf(Vec<i32>),
    Best(i32),
    LostLog(Vec<i32>),
    Diverged,
    /// The provisional leader serves meanwhile.
    Disputed,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(image: &'a ClusterImage, partition: &'a PartitionInfo) -> Self {
        Self {
            image,
            partition,
            logs: Vec::new(),
            lost: Vec::new(),
            missing: Vec::new(),
            outdated: Vec::new(),
            starting: Vec::new(),
            claimed_for_ms: 0,
        }
    }

    pub(super) fn verdict(&self) -> Verdict {
        if self.partition.has_leader() {
            return self.verdict_on_leader();
        }
        if !compares_logs(self.image, self.partition, None) {
            return Verdict::Wait(self.wait_for_complete_replica());
        }
        if let Some(wait) = self.wait_for_reports() {
            return Verdict::Wait(wait);
        }
        let Some((leader, best)) = self.best(|_| true) else {
            return Verdict::Wait(Wait::LostLog(self.partition.replicas.clone()));
        };
        if !self.has_claim() && !self.is_certain(best) {
            return Verdict::Wait(Wait::Diverged);
        }
        if !self.image.is_active(leader) {
            return Verdict::Wait(Wait::Best(leader));
        }
        let is_provisional =
            !self.missing.is_empty() || self.logs.iter().any(|(_, it)| !it.is_prefix_of(best));
        Verdict::Elect {
            leader,
            is_provisional,
        }
    }

    /// The replica that has the most of the committed records, among those that `may_lead`.
    pub(crate) fn best(&self, may_lead: impl Fn(i32) -> bool) -> Option<(i32, &'a LogEnd)> {
        let logs = Vec::from_iter(self.logs.iter().copied().filter(|(id, _)| may_lead(*id)));
        best_of(self.candidates(&logs))
    }

    /// Whether the provisional leader lacks records of an earlier epoch that another replica has.
    pub(crate) fn is_disputed(&self) -> bool {
        has_provisional_leader(self.partition)
            && self
                .offsets_missing_from(self.partition.leader)
                .is_some_and(|it| 0 < it)
    }

    /// How many offsets of the reported logs this replica lacks. For the leader, those of the current leader epoch do not count.
    pub(super) fn offsets_missing_from(&self, id: i32) -> Option<i64> {
        let others = self.logs.iter().map(|(_, log)| *log);
        let is_leader = id == self.partition.leader;
        Some(self.log_of(id)?.lacks(
            others,
            if is_leader {
                self.partition.leader_epoch
            } else {
                i32::MAX
            },
        ))
    }

    pub(super) fn log_of(&self, id: i32) -> Option<&'a LogEnd> {
        self.logs
            .iter()
            .find(|(it, _)| *it == id)
            .map(|(_, log)| *log)
    }

    /// The replicas that lack records of `leader`, or have reported that they have no log.
    pub(super) fn replicas_behind(&self, leader: i32) -> Vec<i32> {
        let best = self.log_of(leader);
        let others = self
            .logs
            .iter()
            .filter(|(_, log)| best.is_some_and(|it| !it.is_prefix_of(log)));
        others
            .map(|(id, _)| *id)
            .chain(self.lost.iter().copied())
            .collect()
    }

    /// Whether the replica is in the ISR or the ELR.
    pub(super) fn is_in_isr_or_elr(&self, id: i32) -> bool {
        self.partition.isr.contains(&id) || self.partition.eligible_leader_replicas.contains(&id)
    }

    pub(super) fn has_claim(&self) -> bool {
        self.logs.iter().any(|(id, _)| self.is_in_isr_or_elr(*id))
    }

    /// Whether the replica is in the ISR, the ELR or the last known ELR, and so once had every committed record.
    fn was_complete(&self, id: i32) -> bool {
        self.is_in_isr_or_elr(id)
            || self
                .partition
                .last_known_eligible_leader_replicas
                .contains(&id)
    }

    fn verdict_on_leader(&self) -> Verdict {
        let partition = self.partition;
        let Some(own) = self.log_of(partition.leader).filter(|_| self.is_disputed()) else {
            return Verdict::Stay;
        };
        let continues = |log: &LogEnd| {
            own.offset < log.offset
                && own.is_prefix_of(log)
                && log.epoch_before(own.offset + 1) < Some(partition.leader_epoch)
        };
        match self
            .logs
            .iter()
            .find(|(id, log)| continues(log) && self.image.is_active(*id))
        {
            Some((better, _)) => Verdict::StepDown { better: *better },
            None => Verdict::Wait(Wait::Disputed),
        }
    }

    /// The wait for reports or logs that the comparison still needs.
    fn wait_for_reports(&self) -> Option<Wait> {
        let mut awaited = self.missing.clone();
        awaited.retain(|id| !self.outdated.contains(id));
        if self.has_claim() {
            awaited.retain(|id| self.claimed_for_ms < CLAIM_DELAY_MS || self.starting.contains(id));
        } else if awaited.iter().any(|id| self.is_in_isr_or_elr(*id)) {
            return Some(self.wait_for_complete_replica());
        }
        if !awaited.is_empty() {
            return Some(Wait::AllOf(awaited));
        }
        // A missing log may be on a disk that is merely unmounted.
        let known = self.replicas(|id| self.was_complete(id));
        let are_gone = !known.is_empty() && known.iter().all(|id| self.log_of(*id).is_none());
        are_gone.then_some(Wait::LostLog(known))
    }

    /// The wait for one of the replicas that may lead without the others.
    fn wait_for_complete_replica(&self) -> Wait {
        let ranks = [
            self.replicas(|id| self.is_in_isr_or_elr(id)),
            self.replicas(|id| self.was_complete(id)),
        ];
        let awaited = ranks
            .into_iter()
            .find(|it| !it.is_empty())
            .unwrap_or_else(|| self.partition.replicas.clone());
        let may_have_log = |id: &i32| {
            let directory = self
                .image
                .brokers
                .get(id)
                .zip(self.partition.directory_of(*id));
            directory.is_none_or(|(broker, directory)| may_be_online(directory, &broker.log_dirs))
        };
        match awaited.into_iter().partition::<Vec<_>, _>(may_have_log) {
            (with, without) if with.is_empty() => Wait::LostLog(without),
            (with, _) => Wait::AnyOf(with),
        }
    }

    fn replicas(&self, is_wanted: impl Fn(i32) -> bool) -> Vec<i32> {
        self.partition
            .replicas
            .iter()
            .copied()
            .filter(|id| is_wanted(*id))
            .collect()
    }

    /// The logs that extend the best log among the replicas that once had every committed record. A later epoch alone proves nothing: its
    /// leader may have committed nothing.
    fn candidates(&self, logs: &[(i32, &'a LogEnd)]) -> Vec<(i32, &'a LogEnd)> {
        let known = logs
            .iter()
            .copied()
            .filter(|(id, _)| self.was_complete(*id));
        let claimed = logs
            .iter()
            .filter(|(id, _)| self.is_in_isr_or_elr(*id))
            .map(|(_, log)| log.offset);
        let anchor = match claimed.min() {
            // If a claim is true, all these logs are complete. If it comes from a disk snapshot, the later epoch decides.
            Some(end) => best_of(known.filter(|(_, log)| end <= log.offset)),
            None => known.max_by_key(|(_, log)| log.offset),
        };
        let continues = |log: &LogEnd| anchor.is_none_or(|(_, anchor)| anchor.is_prefix_of(log));
        logs.iter()
            .copied()
            .filter(|(_, log)| continues(log))
            .collect()
    }

    /// Whether `best` is safe to elect. If candidates diverge, the later epoch wins only if it is the last leader's. Otherwise a later
    /// leader may have had the other log, and committed it without appending a record.
    fn is_certain(&self, best: &LogEnd) -> bool {
        // The loss of the leader has bumped the leader epoch.
        best.last_epoch() == Some(self.partition.leader_epoch - 1)
            || self
                .candidates(&self.logs)
                .iter()
                .all(|(_, log)| log.is_prefix_of(best))
    }
}

/// Among equal logs the first wins, which is the preferred leader if it is one of them.
fn best_of<'a>(logs: impl IntoIterator<Item = (i32, &'a LogEnd)>) -> Option<(i32, &'a LogEnd)> {
    logs.into_iter()
        .reduce(|best, next| if next.1.beats(best.1) { next } else { best })
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AnyOf(ids) => write!(
                f,
                "a broker of {ids:?}, because no other is known to have every committed record"
            ),
            Self::AllOf(ids) => write!(
                f,
                "the logs of the brokers {ids:?}, which may have records that the others lack"
            ),
            Self::Best(id) => write!(f, "broker {id}, which has the best log"),
            Self::LostLog(ids) => write!(
                f,
                "its log, which is missing or unusable on the brokers {ids:?}"
            ),
            Self::Diverged => f.write_str(
                "an operator, because its logs diverge, and each may have acknowledged records",
            ),
            Self::Disputed => f.write_str(
                "an operator, because its leader lacks records of a replica that has returned late",
            ),
        }
    }
}
