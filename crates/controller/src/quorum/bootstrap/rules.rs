//! The rules by which a voter without a log draws conclusions from the status of all other voters (pure).
//!
//! The voter may be new, or its disk may have been lost: no node can tell. Raft relies on a voter to remember its vote and its entries.
//! So before it serves any request, it gets the term and the last log id of **every** other voter, and then
//!
//! 1. takes part only in terms from the highest of these on, and votes for no other node in that one. Any candidate that it had voted
//!    for wrote its term to disk first, and has just reported it. So no vote is given twice, and no leader is followed that was deposed
//!    with a forgotten vote.
//! 2. votes as if its log ended where the newest of the others' logs does. An entry that was committed with its help is on another
//!    voter too, so it is not beyond that end. By Raft's election restriction, any candidate that it votes for has the entry. It does not
//!    campaign before its own log has reached that end.
//!
//! The second rule needs one log of every majority. So if a majority has lost its logs, they all wait, and leave no trace with the others:
//! their disks may only be unmounted.
//!
//! If no other voter has an entry after the first, nothing was ever committed, and the cluster begins: every voter writes the same
//! first entry. The price of these rules is that one voter that is down keeps a node without a log waiting.

use crate::quorum::{
    network::message::VoterStatus,
    types::{LogId, NodeId},
};

pub(crate) const RECOVERY_ADVICE: &str = "If the metadata of a majority is lost for good, see `sordini metadata recover` in docs/recovery.md";

/// The state with which a voter without a log starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InitialState {
    /// The highest term in which this node may have voted.
    pub(crate) term: u64,
    /// The last entry that an earlier log of this node may have had, or `None` if the cluster is new.
    pub(crate) lost_end: Option<LogId>,
}

pub(crate) fn initial_state<'a>(others: impl IntoIterator<Item = &'a VoterStatus>) -> InitialState {
    let mut term = 0;
    let mut end = None;
    for other in others {
        term = term.max(other.term);
        // A voter that has lost its own log still knows where that log ended.
        end = end.max(other.last_log_id).max(other.lost_end);
    }
    InitialState { term, lost_end: end.filter(|last| 0 < last.index) }
}

/// Whether the voter `other` can join the voter that has been `alone`. It must have no metadata, and must not wait for more than that voter
/// has.
pub(super) fn can_join(other: &VoterStatus, alone: &VoterStatus) -> bool {
    other.last_log_id.is_none_or(|last| last.index == 0) && other.lost_end <= alone.last_log_id
}

pub(crate) fn lost_majority_text(ids: &[NodeId]) -> String {
    format!(
        "the controllers {ids:?} have no metadata, and the others may lack what these have committed. Start them on their own volumes"
    )
}
