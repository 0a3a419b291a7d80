//! The state that a partition's leader keeps about its followers (pure: `now` is an argument).
//!
//! A follower's fetch offset is its log end offset. These offsets decide two things:
//!
//! - The high watermark: the lowest log end offset of the replicas that are in the ISR, or are about to join it.
//! - Proposals for a new ISR. A follower leaves the ISR when it lags for too long, and joins again when it has caught up.
//!
//! One proposal is in flight at a time. Until the controller accepts or rejects it, the high watermark waits for the members of both the
//! current and the proposed ISR. `docs/internals/replication.md` has a diagram of a follower's states.
//!
//! The rules are those of Apache Kafka's `Partition.scala`, with one difference. There, each fetch of an idle follower renews its last
//! caught-up time. Here an append renews it for the followers that were at the log end, so an idle partition needs no work.

use std::fmt;

use controller::decisions::isr::IsrMember;

/// A follower's offsets as its Fetch reports them, together with its state in the cluster image.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerPosition {
    pub broker_id: i32,
    /// The follower's broker epoch, or -1 if the request has none.
    pub broker_epoch: i64,
    /// The fetch offset, which is the follower's log end offset.
    pub end_offset: i64,
    /// The follower's log start offset, or -1 if the request has none.
    pub start_offset: i64,
    /// The broker is active in this broker epoch, so the controller would accept it into the ISR.
    pub(crate) may_join: bool,
}

/// The effects of a follower's fetch, besides those on the high watermark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FollowerChanges {
    /// The follower has caught up, so there is a new proposal to add it to the ISR.
    pub(crate) wants_in: bool,
    /// The follower's log start offset has advanced.
    pub(crate) has_deleted: bool,
}

/// The fetching broker is not a replica of the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotAReplica;

/// Tracks the followers of a partition that this broker leads.
#[derive(Debug)]
pub(crate) struct FollowerTracker {
    node_id: i32,
    /// The offset at which the current leader epoch began.
    epoch_start: i64,
    /// The highest offset up to which this leader or an earlier one may have acknowledged a deletion. To join the ISR, a follower's log
    /// start offset must have reached it. The leader's current log start offset would not do: if that keeps moving, the follower may never
    /// catch up with it.
    pub(crate) acknowledged_start_offset: i64,
    followers: Vec<FollowerState>,
}

#[derive(Debug, Clone)]
struct FollowerState {
    id: i32,
    broker_epoch: i64,
    state: IsrState,
    /// The follower's log end offset, or `None` until it has fetched from this leader.
    end_offset: Option<i64>,
    /// The follower's log start offset, or -1 if it is not known.
    start_offset: i64,
    /// The last caught-up time in ms, or `None` if the follower has never caught up.
    caught_up_at: Option<i64>,
    last_fetch: Option<LastFetch>,
    /// The follower has lost power, and its disk may have been restored from a snapshot. It must leave the ISR and catch up again to prove
    /// its log.
    has_lost_power: bool,
}

/// The time of a follower's last fetch, and the leader's log end offset at that time.
#[derive(Debug, Clone, Copy)]
struct LastFetch {
    time_ms: i64,
    leader_end_offset: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum IsrState {
    /// In the ISR that the controller has committed.
    InSync,
    /// In the ISR, and the leader has proposed to remove it.
    Leaving,
    /// Not in the ISR. The high watermark does not wait for it.
    Out,
    /// Not in the ISR, but it has reached the log end offset of its previous fetch. The high watermark waits for it, because under constant
    /// load the follower would never reach the high watermark otherwise.
    CatchingUp,
    /// Not in the ISR, and the leader has proposed to add it.
    Joining,
}

impl FollowerTracker {
    /// Starts tracking for a leader epoch that begins at `epoch_start`, the log end offset. The members of the ISR count as caught up at
    /// `now`.
    pub(crate) fn new(
        node_id: i32,
        replicas: &[i32],
        isr: &[i32],
        epoch_start: i64,
        now: i64,
    ) -> Self {
        let mut tracker =
            Self { node_id, epoch_start, acknowledged_start_offset: 0, followers: Vec::new() };
        tracker.update_replicas_and_isr(replicas, isr, now);
        tracker
    }

    /// Begins the next leader epoch of the same leader. The followers' positions stay valid.
    pub(crate) fn begin_epoch(&mut self, epoch_start: i64, now: i64) {
        self.epoch_start = epoch_start;
        for follower in &mut self.followers {
            follower.caught_up_at = follower.caught_up_at.max(Some(now));
        }
    }

    /// Applies the replicas and the ISR that the controller has committed. This ends a proposal in flight.
    pub(crate) fn update_replicas_and_isr(&mut self, replicas: &[i32], isr: &[i32], now: i64) {
        let mut known = std::mem::take(&mut self.followers);
        let others = replicas.iter().filter(|id| **id != self.node_id);
        let followers = others.map(|&id| {
            let at = known.iter().position(|follower| follower.id == id);
            let mut follower = match at {
                Some(at) => known.swap_remove(at),
                None => FollowerState::new(id),
            };
            let was_in_sync = matches!(follower.state, IsrState::InSync | IsrState::Leaving);
            follower.state = match (isr.contains(&id), follower.state) {
                (true, _) => IsrState::InSync,
                (false, IsrState::CatchingUp) => IsrState::CatchingUp,
                (false, _) => IsrState::Out,
            };
            follower.has_lost_power &= follower.state == IsrState::InSync;
            if follower.state == IsrState::InSync && !was_in_sync {
                follower.caught_up_at = Some(now);
            }
            follower
        });
        self.followers = followers.collect();
    }

    /// Records a follower's fetch, and proposes to add the follower to the ISR if it has caught up.
    pub(crate) fn record_fetch(
        &mut self,
        position: &FollowerPosition,
        log_end: i64,
        high_watermark: i64,
        now: i64,
    ) -> Result<FollowerChanges, NotAReplica> {
        let at = self
            .followers
            .iter()
            .position(|follower| follower.id == position.broker_id)
            .ok_or(NotAReplica)?;
        let known = &mut self.followers[at];
        // The proposal to add a follower is dropped if that follower has restarted, because it may have lost the records that qualified it
        // for the ISR (KIP-903).
        if known.broker_epoch != position.broker_epoch && known.state == IsrState::Joining {
            known.state = IsrState::Out;
        }
        let is_proposing = self.has_proposal();
        let follower = &mut self.followers[at];
        let end_offset = position.end_offset;
        let caught_up_at = if log_end <= end_offset {
            Some(now)
        } else {
            follower
                .last_fetch
                .filter(|last| last.leader_end_offset <= end_offset)
                .map(|last| last.time_ms)
        };
        follower.caught_up_at = follower.caught_up_at.max(caught_up_at);
        follower.last_fetch = Some(LastFetch { time_ms: now, leader_end_offset: log_end });
        follower.end_offset = Some(end_offset);
        follower.broker_epoch = position.broker_epoch;
        let has_deleted = follower.start_offset < position.start_offset;
        follower.start_offset = position.start_offset;
        if follower.is_in_maximal_isr() {
            return Ok(FollowerChanges { wants_in: false, has_deleted });
        }
        let has_committed_records = high_watermark.max(self.epoch_start) <= end_offset;
        follower.state = if !position.may_join {
            IsrState::Out
        } else if has_committed_records && !is_proposing {
            IsrState::Joining
        } else if has_committed_records || caught_up_at.is_some() {
            IsrState::CatchingUp
        } else {
            IsrState::Out
        };
        Ok(FollowerChanges { wants_in: follower.state == IsrState::Joining, has_deleted })
    }

    /// Records an append at `end_before`. The followers at that offset were caught up until `now`.
    pub(crate) fn record_append(&mut self, end_before: i64, now: i64) {
        for follower in &mut self.followers {
            if follower.end_offset == Some(end_before) {
                follower.caught_up_at = follower.caught_up_at.max(Some(now));
            }
        }
    }

    /// Proposes to remove the followers that have not caught up for longer than `lag_max_ms`. Returns whether there is a new proposal.
    pub(crate) fn propose_isr_shrink(&mut self, log_end: i64, lag_max_ms: i64, now: i64) -> bool {
        let is_proposing = self.has_proposal();
        let mut has_new_proposal = false;
        for follower in &mut self.followers {
            let lags = follower.end_offset != Some(log_end)
                && follower.caught_up_at.is_none_or(|at| lag_max_ms < now.saturating_sub(at));
            match follower.state {
                IsrState::InSync if (lags || follower.has_lost_power) && !is_proposing => {
                    follower.state = IsrState::Leaving;
                    has_new_proposal = true;
                }
                IsrState::CatchingUp if lags => follower.state = IsrState::Out,
                _ => (),
            }
        }
        has_new_proposal
    }

    /// Records that a broker is fenced, shutting down or unregistered. The high watermark no longer waits for it to join the ISR.
    ///
    /// The controller may have left the broker in the ISR, because it lost no records when it was killed. It then counts as lagging until
    /// it fetches again, since it may need minutes to open its logs.
    pub(crate) fn mark_broker_inactive(&mut self, broker_id: i32) {
        for follower in self.followers.iter_mut().filter(|follower| follower.id == broker_id) {
            match follower.state {
                IsrState::CatchingUp => follower.state = IsrState::Out,
                IsrState::InSync => {
                    follower.end_offset = None;
                    follower.last_fetch = None;
                    follower.caught_up_at = None;
                }
                IsrState::Leaving | IsrState::Out | IsrState::Joining => (),
            }
        }
    }

    /// Marks the members of the ISR that have lost power. They leave the ISR at the next check for lag, and rejoin like any other follower.
    pub(crate) fn record_power_loss(&mut self, broker_ids: &[i32]) {
        for follower in &mut self.followers {
            follower.has_lost_power =
                follower.state == IsrState::InSync && broker_ids.contains(&follower.id);
        }
    }

    /// Returns the lowest log end offset of the replicas that the high watermark waits for, or `None` if one of them has not fetched yet.
    pub(crate) fn replicated_end_offset(&self, log_end: i64) -> Option<i64> {
        self.followers
            .iter()
            .filter(|follower| follower.state != IsrState::Out)
            .try_fold(log_end, |lowest, follower| Some(lowest.min(follower.end_offset?)))
    }

    /// Returns the lowest log start offset among the live replicas and the members of the maximal ISR. A fenced member counts too, because
    /// it may lead next. `log_start_offset` is the leader's.
    pub(crate) fn low_watermark(
        &self,
        log_start_offset: i64,
        is_alive: impl Fn(i32) -> bool,
    ) -> i64 {
        self.followers
            .iter()
            .filter(|follower| follower.is_in_maximal_isr() || is_alive(follower.id))
            .map(|follower| follower.start_offset)
            .fold(log_start_offset, i64::min)
    }

    /// Picks the broker with the highest log end offset among the `brokers` whose logs contain `offset`. Ties go to the latest caught-up
    /// time, and then to the highest id, as in Apache Kafka.
    pub(crate) fn most_caught_up(
        &self,
        brokers: impl Iterator<Item = i32>,
        offset: i64,
        log_end: i64,
        now: i64,
    ) -> Option<i32> {
        let followers = brokers.filter_map(|id| {
            let follower = self.followers.iter().find(|follower| follower.id == id)?;
            let end_offset = follower.end_offset?;
            let caught_up_at =
                if end_offset == log_end { Some(now) } else { follower.caught_up_at };
            let has_offset = (follower.start_offset..=end_offset).contains(&offset);
            has_offset.then_some((end_offset, caught_up_at, id))
        });
        followers.max().map(|(_, _, id)| id)
    }

    /// Returns the size of the ISR including the followers that are joining or leaving (Kafka's maximal ISR).
    pub(crate) fn maximal_isr_size(&self) -> usize {
        1 + self.followers.iter().filter(|follower| follower.is_in_maximal_isr()).count()
    }

    /// Returns the ISR that the leader proposes, or `None` if it proposes no change.
    pub(crate) fn proposed_isr(&self) -> Option<Vec<IsrMember>> {
        self.has_proposal().then(|| {
            let leader = IsrMember { broker_id: self.node_id, broker_epoch: -1 };
            let members = self
                .followers
                .iter()
                .filter(|follower| matches!(follower.state, IsrState::InSync | IsrState::Joining))
                .map(|follower| IsrMember {
                    broker_id: follower.id,
                    broker_epoch: follower.broker_epoch,
                });
            std::iter::once(leader).chain(members).collect()
        })
    }

    /// Drops a proposal that the controller has rejected. Later fetches and lag checks may propose the same change again.
    pub(crate) fn reject_proposal(&mut self) {
        for follower in &mut self.followers {
            follower.state = match follower.state {
                IsrState::Joining => IsrState::Out,
                IsrState::Leaving => IsrState::InSync,
                other => other,
            };
        }
    }

    /// Asserts that the followers' states agree with each other, and with the replicas and the ISR that the controller has committed.
    #[track_caller]
    pub(crate) fn assert_invariants(&self, replicas: &[i32], isr: &[i32]) {
        if !cfg!(debug_assertions) {
            return;
        }
        let others = replicas.iter().filter(|id| **id != self.node_id);
        debug_assert!(
            others.eq(self.followers.iter().map(|follower| &follower.id)),
            "the followers {self} are not those of the replicas {replicas:?}"
        );
        let count =
            |state| self.followers.iter().filter(|follower| follower.state == state).count();
        debug_assert!(
            count(IsrState::Joining) + count(IsrState::Leaving).min(1) <= 1,
            "several ISR proposals are in flight: {self}"
        );
        for follower in &self.followers {
            let is_member = matches!(follower.state, IsrState::InSync | IsrState::Leaving);
            debug_assert!(
                is_member == isr.contains(&follower.id),
                "{follower:?} contradicts the ISR {isr:?}"
            );
            debug_assert!(
                is_member || !follower.has_lost_power,
                "{follower:?} is marked for a power loss outside the ISR"
            );
            debug_assert!(
                is_member || follower.state == IsrState::Out || follower.end_offset.is_some(),
                "{follower:?} holds back the high watermark without a fetch"
            );
            debug_assert!(
                follower.end_offset.is_some() == follower.last_fetch.is_some(),
                "{follower:?} has only a part of its last fetch"
            );
        }
    }

    fn has_proposal(&self) -> bool {
        self.followers
            .iter()
            .any(|follower| matches!(follower.state, IsrState::Joining | IsrState::Leaving))
    }
}

impl FollowerState {
    fn new(id: i32) -> Self {
        Self {
            id,
            broker_epoch: -1,
            state: IsrState::Out,
            end_offset: None,
            start_offset: -1,
            caught_up_at: None,
            last_fetch: None,
            has_lost_power: false,
        }
    }

    fn is_in_maximal_isr(&self) -> bool {
        !matches!(self.state, IsrState::Out | IsrState::CatchingUp)
    }
}

/// Lists each follower with its state and its log end offset, as in `2 InSync 5, 3 Out -`.
impl fmt::Display for FollowerTracker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, follower) in self.followers.iter().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            write!(f, "{separator}{} {:?}", follower.id, follower.state)?;
            match follower.end_offset {
                Some(end_offset) => write!(f, " {end_offset}")?,
                None => f.write_str(" -")?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_watermark_is_the_lowest_end_of_those_in_sync() {
        check(
            "lead 1,2,3 isr=1,2,3  = 0: 2 InSync -, 3 InSync -
             append 5              = 0: 2 InSync -, 3 InSync -
             fetch 2 5             = 0: 2 InSync 5, 3 InSync -
             fetch 3 3             = 3: 2 InSync 5, 3 InSync 3
             fetch 3 5             = 5: 2 InSync 5, 3 InSync 5
             append 6              = 5: 2 InSync 5, 3 InSync 5",
        );
    }

    #[test]
    fn a_follower_that_lags_too_long_leaves_when_the_controller_agrees() {
        check(
            "lead 1,2 isr=1,2 = 0: 2 InSync -
             append 5         = 0: 2 InSync -
             fetch 2 5        = 5: 2 InSync 5
             at 1000          = 5: 2 InSync 5
             append 6         = 5: 2 InSync 5
             at 1030          = 5: 2 InSync 5
             at 1031          = 5: 2 Leaving 5 proposes 1
             append 7         = 5: 2 Leaving 5 proposes 1
             isr 1            = 7: 2 Out 5",
        );
    }

    /// The follower has every record, so none is lost if it becomes the leader.
    #[test]
    fn a_silent_follower_that_has_everything_stays() {
        check(
            "lead 1,2 isr=1,2 = 0: 2 InSync -
             append 5         = 0: 2 InSync -
             fetch 2 5        = 5: 2 InSync 5
             at 1000000       = 5: 2 InSync 5",
        );
    }

    #[test]
    fn a_follower_that_never_fetches_from_a_new_leader_leaves() {
        check(
            "lead 1,2 isr=1,2 = 0: 2 InSync -
             at 30            = 0: 2 InSync -
             at 31            = 0: 2 Leaving - proposes 1
             refused          = 0: 2 InSync -
             at 32            = 0: 2 Leaving - proposes 1",
        );
    }

    #[test]
    fn a_follower_returns_when_it_has_all_that_is_committed() {
        check(
            "lead 1,2 isr=1 = 0: 2 Out -
             append 5       = 5: 2 Out -
             fetch 2 3      = 5: 2 Out 3
             fetch 2 5      = 5: 2 Joining 5 proposes 1,2
             append 6       = 5: 2 Joining 5 proposes 1,2
             isr 1,2        = 5: 2 InSync 5
             fetch 2 6      = 6: 2 InSync 6",
        );
    }

    /// There is an append between any two fetches. The high watermark must wait for a follower that catches up, or it would stay ahead.
    #[test]
    fn a_follower_returns_under_constant_load() {
        check(
            "lead 1,2 isr=1 = 0: 2 Out -
             append 5       = 5: 2 Out -
             fetch 2 0      = 5: 2 Out 0
             append 10      = 10: 2 Out 0
             fetch 2 5      = 10: 2 CatchingUp 5
             append 15      = 10: 2 CatchingUp 5
             fetch 2 10     = 10: 2 Joining 10 proposes 1,2",
        );
    }

    #[test]
    fn the_watermark_does_not_wait_for_a_follower_that_stops_catching_up() {
        let catching_up = "lead 1,2 isr=1 = 0: 2 Out -
             append 5       = 5: 2 Out -
             fetch 2 0      = 5: 2 Out 0
             append 10      = 10: 2 Out 0
             fetch 2 5      = 10: 2 CatchingUp 5
             append 15      = 10: 2 CatchingUp 5";
        check(&format!("{catching_up}\n inactive 2 = 15: 2 Out 5"));
        check(&format!("{catching_up}\n at 31 = 15: 2 Out 5"));
    }

    #[test]
    fn a_member_of_the_isr_that_has_restarted_lags_until_it_fetches() {
        let restarted = "lead 1,2 isr=1,2 = 0: 2 InSync -
             fetch 2 0        = 0: 2 InSync 0
             inactive 2       = 0: 2 InSync -";
        check(&format!("{restarted}\n at 1 = 0: 2 Leaving - proposes 1"));
        check(&format!("{restarted}\n fetch 2 0 = 0: 2 InSync 0\n at 1 = 0: 2 InSync 0"));
    }

    #[test]
    fn a_fenced_follower_does_not_join_and_another_broker_is_no_replica() {
        check(
            "lead 1,2 isr=1   = 0: 2 Out -
             fenced fetch 2 0 = 0: 2 Out 0
             fetch 3 0        = no replica
             fetch 2 0        = 0: 2 Joining 0 proposes 1,2
             refused          = 0: 2 Out 0
             fetch 2 0        = 0: 2 Joining 0 proposes 1,2",
        );
    }

    /// The follower had caught up, but may have lost its log in the restart.
    #[test]
    fn a_restarted_follower_joins_by_its_current_log() {
        check(
            "lead 1,2 isr=1        = 0: 2 Out -
             append 5              = 5: 2 Out -
             fetch 2 5             = 5: 2 Joining 5 proposes 1,2
             restarted fetch 2 0   = 5: 2 Out 0
             restarted fetch 2 5   = 5: 2 Joining 5 proposes 1,2",
        );
    }

    /// Records of earlier epochs may be committed, however low the new leader's high watermark is.
    #[test]
    fn no_follower_joins_before_it_has_reached_the_start_of_the_epoch() {
        check(
            "append 5        = 0:
             lead 1,2,3 isr=1,3 = 0: 2 Out -, 3 InSync -
             fetch 2 4       = 0: 2 Out 4, 3 InSync -
             fetch 2 5       = 0: 2 Joining 5, 3 InSync - proposes 1,2,3",
        );
    }

    #[test]
    fn one_proposal_is_in_flight_at_a_time() {
        check(
            "lead 1,2,3 isr=1 = 0: 2 Out -, 3 Out -
             fetch 2 0        = 0: 2 Joining 0, 3 Out - proposes 1,2
             fetch 3 0        = 0: 2 Joining 0, 3 CatchingUp 0 proposes 1,2
             isr 1,2          = 0: 2 InSync 0, 3 CatchingUp 0
             fetch 3 0        = 0: 2 InSync 0, 3 Joining 0 proposes 1,2,3",
        );
    }

    #[test]
    fn replicas_come_and_go() {
        check(
            "lead 1,2 isr=1,2   = 0: 2 InSync -
             fetch 2 0          = 0: 2 InSync 0
             replicas 1,3 isr=1 = 0: 3 Out -
             append 1           = 1: 3 Out -",
        );
    }

    const NODE: i32 = 1;
    const LAG_MAX_MS: i64 = 30;

    /// Runs a script with one `event = high watermark: followers` on each line. Only `at` advances the time, and it also checks for lag.
    #[track_caller]
    fn check(script: &str) {
        let ids = |text: &str| -> Vec<i32> {
            let ids = text.trim_start_matches("isr=").split(',');
            ids.map(|id| id.parse().expect("ids")).collect()
        };
        let mut now = 0;
        let mut log_end = 0;
        let mut watermark = 0;
        let mut replicas = Vec::new();
        let mut tracker = FollowerTracker::new(NODE, &[], &[], 0, 0);
        for line in script.lines().map(str::trim) {
            let (event, want) = line.rsplit_once(" = ").expect("event = state");
            let words: Vec<&str> = event.split_whitespace().collect();
            let number = |text: &str| text.parse::<i64>().expect("a number");
            let mut is_known = true;
            match words[..] {
                ["lead", all, isr] => {
                    replicas = ids(all);
                    tracker = FollowerTracker::new(NODE, &replicas, &ids(isr), log_end, now);
                }
                ["replicas", all, isr] => {
                    replicas = ids(all);
                    tracker.update_replicas_and_isr(&replicas, &ids(isr), now);
                }
                ["isr", isr] => tracker.update_replicas_and_isr(&replicas, &ids(isr), now),
                ["append", end] => {
                    tracker.record_append(log_end, now);
                    log_end = number(end);
                }
                ["fetch", id, end] | ["fenced" | "restarted", "fetch", id, end] => {
                    let position = FollowerPosition {
                        broker_id: id.parse().expect("an id"),
                        broker_epoch: if words[0] == "restarted" { 8 } else { 7 },
                        end_offset: number(end),
                        start_offset: 0,
                        may_join: words[0] != "fenced",
                    };
                    let had_proposal = tracker.proposed_isr().is_some();
                    match tracker.record_fetch(&position, log_end, watermark, now) {
                        Ok(changes) => {
                            assert_eq!(
                                changes.wants_in,
                                !had_proposal && tracker.proposed_isr().is_some()
                            );
                        }
                        Err(NotAReplica) => is_known = false,
                    }
                }
                ["at", time] => {
                    now = number(time);
                    tracker.propose_isr_shrink(log_end, LAG_MAX_MS, now);
                }
                ["inactive", id] => tracker.mark_broker_inactive(id.parse().expect("an id")),
                ["refused"] => tracker.reject_proposal(),
                _ => panic!("unknown event: {event}"),
            }
            if !replicas.is_empty() {
                watermark = watermark.max(tracker.replicated_end_offset(log_end).unwrap_or(0));
            }
            let isr = tracker.proposed_isr().map(|isr| {
                let ids: Vec<String> =
                    isr.iter().map(|member| member.broker_id.to_string()).collect();
                format!(" proposes {}", ids.join(","))
            });
            let got = if is_known {
                format!("{watermark}: {tracker}{}", isr.unwrap_or_default())
            } else {
                "no replica".to_owned()
            };
            assert_eq!(got.trim(), want.trim(), "after `{}`", event.trim());
        }
    }
}
