//! The checks of messages that openraft leaves to its caller (pure). Without them it would panic, or the metadata log could not go on.

use openraft::{EntryPayload, raft::AppendEntriesRequest};
use protocol::batch::Batch;

use super::message::{MalformedRpc, QuorumRequest, RequestBody};
use crate::quorum::types::{Entry, LogId, NodeId, TypeConfig, Vote, is_dynamic};

/// The largest number of terms that a voter can have missed, which is more than there are seconds in a week. Terms are leader epochs, so a
/// jump to the highest one would end all elections.
const TERMS_MISSED_MAX: u64 = 1 << 20;

/// Whether the other nodes can have reached `term` since this node was in the term `own`.
pub(crate) fn is_plausible_term(own: u64, term: u64) -> bool {
    term <= own.saturating_add(TERMS_MISSED_MAX)
}

/// Whether another voter can have cast this vote while this node was in its `own` term. A vote in term 0 is for no candidate.
pub(super) fn is_possible_vote(vote: &Vote, is_voter: impl Fn(NodeId) -> bool, own: u64) -> bool {
    let term = vote.leader_id.term;
    let is_initial = term == 0 && !vote.committed;
    is_initial || is_plausible_term(own, term) && is_voter(vote.leader_id.voted_for)
}

/// Returns the leader's commit index, but at most the request's last entry. Later entries in this node's log may not be the leader's.
pub(super) fn commit_within(request: &AppendEntriesRequest<TypeConfig>) -> Option<LogId> {
    let last = request.last_log_id()?;
    let commit = request.leader_commit?;
    Some(if commit.index <= last.index { commit } else { last })
}

/// Refuses a request that no correct controller sends.
pub(super) fn check_request(request: &QuorumRequest) -> Result<(), MalformedRpc> {
    // A node votes for itself, in a term that can be a leader epoch.
    let is_of_sender = |vote: &Vote| {
        let term = vote.leader_id.term;
        vote.leader_id.voted_for == request.header.sender && 0 < term && i32::try_from(term).is_ok()
    };
    let is_valid = match &request.body {
        RequestBody::Status | RequestBody::PreVote(_) | RequestBody::Describe { .. } => true,
        RequestBody::TakeoverVote { term, .. } | RequestBody::Resign { term } => {
            i32::try_from(*term).is_ok()
        }
        RequestBody::Vote(request) => {
            let is_earlier = |last: LogId| last.leader_id.term < request.vote.leader_id.term;
            is_of_sender(&request.vote)
                && !request.vote.committed
                && request.last_log_id.is_none_or(is_earlier)
        }
        RequestBody::AppendEntries(request) => {
            let mut term = request.prev_log_id.map_or(0, |id| id.leader_id.term);
            let are_valid = request.entries.iter().all(|entry| {
                let before = std::mem::replace(&mut term, entry.log_id.leader_id.term);
                before <= term && is_valid_entry(entry)
            });
            is_of_sender(&request.vote)
                && request.vote.committed
                && are_valid
                && term <= request.vote.leader_id.term
        }
        RequestBody::InstallSnapshot(chunk) => {
            let end = chunk.position.checked_add(chunk.bytes.len() as u64);
            is_of_sender(&chunk.vote)
                && 0 < chunk.membership.voter_ids().count()
                && chunk.last.leader_id.term <= chunk.vote.leader_id.term
                && 0 < chunk.end_offset
                && 0 <= chunk.epoch
                && end.is_some_and(|end| end <= chunk.size)
        }
    };
    if is_valid { Ok(()) } else { Err(MalformedRpc::new("it contradicts itself")) }
}

/// Whether an entry is well formed. The first entry must be a membership, and any later membership must have the addresses of its nodes.
fn is_valid_entry(entry: &Entry) -> bool {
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
