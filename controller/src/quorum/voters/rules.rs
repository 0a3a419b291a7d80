//! What Raft takes for granted of a request, who may lead next, and how a node begins that has no log (pure).
//!
//! # A voter without a log
//!
//! It may be a new one, or one whose disk was lost: nobody can tell. A lost voter had promised things that it does not
//! remember. It may have voted for somebody in a term, and an entry may count as agreed on because it was on its disk. So it
//! asks **every** other voter for its term and for the end of its log, before it answers anything itself, and then
//!
//! 1. takes part only in terms that are not below the highest that it heard, and votes for nobody in that one. Whoever it
//!    had voted for had written down the term before it asked for the vote, and was asked now: no vote is given twice, and
//!    no leader is followed that another one has replaced with the help of a forgotten vote.
//! 2. votes as if its log ended where the newest of the others did: only for a voter whose log comes that far. An entry that
//!    was agreed on with its help is on another voter too, and so not behind that end. Whoever has that end, or a newer one,
//!    has the entry, as whenever Raft compares the ends of two logs. It wants no votes itself before its log is there.
//!
//! The second rule needs one log of every majority. So if a majority has lost its logs, they all wait, and leave no trace with the others:
//! their disks may only be unmounted.
//!
//! If no other voter has an entry behind the first one, nothing was ever agreed on, and the cluster begins: every voter
//! writes the same first entry. The price is that one voter that does not answer keeps such a node waiting.

use openraft::{
    EntryPayload,
    raft::{AppendEntriesRequest, AppendEntriesResponse},
};
use protocol::batch::Batch;

use super::message::{Letter, Malformed, Request, VoterStatus};
use crate::quorum::types::{Entry, LogId, NodeId, TypeConfig, Vote, is_dynamic};

/// How many terms a voter can have missed: more than there are seconds in a week. Terms are leader epochs, and there is none
/// after the highest.
const TERMS_MISSED_MAX: u64 = 1 << 20;

/// Can the others have come to this term since this node was in its own?
pub(super) fn is_within_reach(own: u64, term: u64) -> bool {
    term <= own.saturating_add(TERMS_MISSED_MAX)
}

/// Can this be what another voter has voted for, while this node was in its own term? A vote for nobody is none.
pub(super) fn is_possible(vote: &Vote, is_voter: impl Fn(NodeId) -> bool, own: u64) -> bool {
    let term = vote.leader_id.term;
    is_within_reach(own, term)
        && vote
            .leader_id
            .voted_for
            .map_or(*vote == Vote::default(), is_voter)
}

/// Can an append have come to this, that sent what is behind `prev` up to `last`? Raft takes it for granted.
pub(super) fn is_outcome(
    response: &AppendEntriesResponse<NodeId>,
    prev: Option<LogId>,
    last: Option<LogId>,
) -> bool {
    match response {
        AppendEntriesResponse::Success | AppendEntriesResponse::HigherVote(_) => true,
        AppendEntriesResponse::PartialSuccess(matching) => (prev..=last).contains(matching),
        AppendEntriesResponse::Conflict => prev.is_some(),
    }
}

/// What a request says is agreed on, as far as its own entries go: nobody knows yet whether what is behind them here is the
/// leader's.
pub(super) fn agreed(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    let last = request.entries.last().map(|entry| entry.log_id);
    let last = last.or(request.prev_log_id)?;
    let agreed = request.leader_commit?;
    Some(match agreed.index <= last.index {
        true => agreed,
        false => last,
    })
}

/// How a voter without a log begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Beginning {
    /// The highest term in which this node may have voted.
    pub(super) term: u64,
    /// What an earlier log of this node may have held. `None` if the cluster begins.
    pub(super) lost: Option<LogId>,
}

/// Can this voter join one that was alone? It has no metadata, or waits for just that.
pub(super) fn can_join(other: &VoterStatus, alone: &VoterStatus) -> bool {
    other.last.is_none_or(|last| last.index == 0) && other.missing <= alone.last
}

/// Has this voter found no log, and not joined the others yet?
pub(super) fn has_no_log(status: &VoterStatus) -> bool {
    status.knows_log && status.last.is_none() && status.missing.is_none()
}

/// What follows from the answers of all other voters.
pub(super) fn beginning(others: &[VoterStatus]) -> Beginning {
    // One that has lost its log as well still knows how far it went.
    let ends = others.iter().flat_map(|other| [other.last, other.missing]);
    let end = ends.flatten().max();
    Beginning {
        term: others.iter().map(|other| other.term).max().unwrap_or(0),
        lost: end.filter(|last| 0 < last.index),
    }
}

impl Letter {
    /// Raft panics, or the metadata log cannot go on, where another voter says what none can say.
    pub(super) fn check(&self) -> Result<(), Malformed> {
        let is_sound = match &self.request {
            Request::Ask(_) | Request::Describe { .. } => true,
            Request::Claim { term, .. } | Request::Resign { term } => i32::try_from(*term).is_ok(),
            Request::Vote(request) => {
                let is_behind = |last: LogId| last.leader_id.term < request.vote.leader_id.term;
                self.is_of_sender(&request.vote)
                    && !request.vote.committed
                    && request.last_log_id.is_none_or(is_behind)
            }
            Request::Append(request) => {
                let mut term = request.prev_log_id.map_or(0, |id| id.leader_id.term);
                let are_sound = request.entries.iter().all(|entry| {
                    let before = std::mem::replace(&mut term, entry.log_id.leader_id.term);
                    before <= term && is_sound(entry)
                });
                self.is_of_sender(&request.vote)
                    && request.vote.committed
                    && are_sound
                    && term <= request.vote.leader_id.term
            }
            Request::Snapshot(piece) => {
                let end = piece.position.checked_add(piece.bytes.len() as u64);
                self.is_of_sender(&piece.vote)
                    && 0 < piece.membership.voter_ids().count()
                    && piece.last.leader_id.term <= piece.vote.leader_id.term
                    && 0 < piece.end_offset
                    && 0 <= piece.epoch
                    && end.is_some_and(|end| end <= piece.size)
            }
        };
        match is_sound {
            true => Ok(()),
            false => Err(Malformed("it contradicts itself".to_owned())),
        }
    }

    /// Votes are asked for in one's own name, in terms that can be leader epochs.
    fn is_of_sender(&self, vote: &Vote) -> bool {
        let term = vote.leader_id.term;
        vote.leader_id.voted_for == Some(self.sender) && 0 < term && i32::try_from(term).is_ok()
    }
}

/// The first entry says who votes. A change of that has their addresses.
fn is_sound(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Membership(membership) => {
            0 < membership.voter_ids().count()
                && (entry.log_id.index == 0 || is_dynamic(membership))
        }
        EntryPayload::Blank => 0 < entry.log_id.index,
        EntryPayload::Normal(batches) => {
            0 < entry.log_id.index && Batch::split(batches.0.clone()).is_ok()
        }
    }
}
