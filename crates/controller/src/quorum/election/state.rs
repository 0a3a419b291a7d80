//! The timers of an election, and the terms in which this node campaigns or leads (pure).
//!
//! `now` is the time since the node's start. Nothing here is durable: the term and the vote are in the Raft log.

use std::time::Duration;

use network::backoff;

use crate::quorum::node::RaftTimeouts;

/// All voters lose a leader at the same time. They campaign in the order of their ids, this far apart.
const STAGGER: Duration = Duration::from_millis(25);

/// The pause after a failed election. It doubles with each attempt.
const BACKOFF: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub(super) struct ElectionState {
    timeouts: RaftTimeouts,
    /// The time at which the last request of a leader arrived.
    pub(super) leader_contact_at: Duration,
    /// The term whose leader has exited or timed out. That leader's next request makes it count as alive again.
    lost_term: u64,
    /// The last term whose leader has resigned. A heartbeat of that term may still arrive.
    resigned_term: u64,
    /// The time at which this node voted for a candidate that has not won yet.
    voted_at: Option<Duration>,
    /// The time at which this node itself resigned.
    resigned_at: Option<Duration>,
    /// Whether Apache Kafka's controllers have elected a leader since the last contact with one of sordini.
    pub(super) is_superseded: bool,
    /// The first term in which this node requests votes, or `None` while it is not a candidate.
    pub(super) candidate_term_min: Option<u64>,
    /// The first term in which this node may lead.
    pub(super) leader_term_min: u64,
}

impl ElectionState {
    pub(super) fn new(timeouts: RaftTimeouts) -> Self {
        Self { timeouts, ..Self::default() }
    }

    /// Whether the leader of `term`, which is another node, counts as alive.
    pub(super) fn is_leader_alive(&self, term: u64) -> bool {
        self.lost_term.max(self.resigned_term) < term
    }

    /// Notes a request from the leader of `term`. Returns whether that leader had counted as lost.
    pub(super) fn note_leader_contact(&mut self, term: u64, now: Duration) -> bool {
        self.leader_contact_at = now;
        self.is_superseded = false;
        let was_lost = self.lost_term == term;
        self.lost_term = self.lost_term.min(term.saturating_sub(1));
        was_lost
    }

    pub(super) fn note_leader_lost(&mut self, term: u64) {
        self.lost_term = term;
    }

    pub(super) fn note_leader_resigned(&mut self, term: u64) {
        self.resigned_term = term;
    }

    pub(super) fn note_vote(&mut self, now: Duration) {
        self.voted_at = Some(now);
    }

    /// Notes that the election in which this node has voted is won or lost.
    pub(super) fn end_election(&mut self) {
        self.voted_at = None;
    }

    pub(super) fn note_own_resignation(&mut self, now: Duration) {
        self.resigned_at = Some(now);
    }

    pub(super) fn step_down(&mut self, next_term: u64) {
        self.leader_term_min = self.leader_term_min.max(next_term);
    }

    /// Whether the candidate that has this node's vote may still win. Until then this node grants no pre-vote.
    pub(super) fn awaits_candidate(&self, now: Duration) -> bool {
        !self.time_left(self.voted_at, now).is_zero()
    }

    /// Returns how long this node waits before it campaigns. `rank` counts the voters with lower ids, and `attempts` its failed elections.
    pub(super) fn campaign_delay(&self, rank: u32, attempts: u32, now: Duration) -> Duration {
        let backoff = match attempts {
            0 => STAGGER.saturating_mul(rank),
            // The rank keeps two candidates from colliding again.
            _ => {
                let backoff = backoff::delay(BACKOFF, self.timeouts.backoff_max, attempts as usize);
                backoff.saturating_add(backoff.saturating_mul(rank) / 5)
            }
        };
        let yielded_at = self.voted_at.max(self.resigned_at);
        (backoff.min(self.timeouts.backoff_max)).max(self.time_left(yielded_at, now))
    }

    /// Returns the remaining time of an election timeout that has begun at `since`.
    fn time_left(&self, since: Option<Duration>, now: Duration) -> Duration {
        since.map_or(Duration::ZERO, |at| {
            self.timeouts.election.saturating_sub(now.saturating_sub(at))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_late_heartbeat_revives_a_leader_that_has_timed_out_but_not_one_that_has_resigned() {
        let mut state = ElectionState::default();
        state.note_leader_lost(7);
        assert!(!state.is_leader_alive(7));
        assert!(state.note_leader_contact(7, ms(10)) && state.is_leader_alive(7));
        state.note_leader_resigned(7);
        assert!(!state.note_leader_contact(7, ms(20)) && !state.is_leader_alive(7));
        assert!(state.is_leader_alive(8));
    }

    #[test]
    fn voters_campaign_one_after_the_other_and_yield_after_a_vote() {
        let mut state = ElectionState::default();
        let delays = |state: &ElectionState, attempts| {
            [0, 1, 2].map(|rank| state.campaign_delay(rank, attempts, ms(400)))
        };
        assert_eq!(delays(&state, 0), [0, 25, 50].map(ms));
        assert_eq!(delays(&state, 2), [20, 24, 28].map(ms));
        assert_eq!(delays(&state, u32::MAX), [ms(1000); 3]);
        state.note_vote(ms(100));
        assert_eq!(delays(&state, 0), [ms(700); 3]);
        assert!(state.awaits_candidate(ms(1099)) && !state.awaits_candidate(ms(1100)));
    }
}
