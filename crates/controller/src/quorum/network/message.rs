//! The requests and responses between controllers, and their encoding (pure).
//!
//! ```text
//! request    sender i32, recipient i32, cluster id,
//!            voters [i32], is dynamic, identities,
//!            body                                               under an API key of sordini's, in Kafka's frame
//! response   oldest i16, newest i16                             the versions that its sender supports
//!            sender i32, cluster id, identities
//!            0, body                                            the result for this key
//!            1, text                                            refused, and why
//!            2                                                  accepted, without a result
//!            3, description
//! ```
//!
//! - **Versions.** A response has the version in its request's header. A new connection tries the newest version first. A node that
//!   does not support it responds with only the two numbers that begin every response, and gets the request again in the newest common
//!   version. So controllers can be upgraded one at a time, in any order. Any change of these bytes needs a new version, and the old one
//!   stays until no supported release needs it.
//! - Version 4 is the only one that a supported release sends.
//! - Everything is big-endian. A string has its size before it as an i16, and a list its count.
//! - No memory is reserved for a size that is only announced. Records are slices of the frame.

mod fields;

use std::{ops::RangeInclusive, sync::Arc};

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use protocol::extensions::key::{
    QUORUM_APPEND_ENTRIES, QUORUM_CONTROL, QUORUM_INSTALL_SNAPSHOT, QUORUM_VOTE,
};
use uuid::Uuid;

use self::fields::*;
use crate::quorum::{
    identity::KnownIdentities,
    log::LogBase,
    types::{LogId, MetadataPosition, NodeId, StoredMembership, TypeConfig, Vote},
};

/// The supported versions, which are the same for all keys.
pub(super) const VERSIONS: RangeInclusive<i16> = 4..=4;

/// The most voters that a quorum can have.
pub(crate) const VOTERS_MAX: usize = 99;

/// The most entries that Raft sends at once.
pub(crate) const ENTRIES_MAX: usize = 300;

#[derive(Debug, Clone)]
pub(crate) struct QuorumRequest {
    pub(super) header: RequestHeader,
    pub(super) body: RequestBody,
}

#[derive(Debug, Clone)]
pub(super) struct RequestHeader {
    pub(super) sender: NodeId,
    /// The node that the sender expects at this address. Any other node refuses the request, so a stale DNS entry cannot cast a vote.
    pub(super) recipient: NodeId,
    /// The sender's cluster id, which is empty if it does not know that yet.
    pub(super) cluster_id: String,
    /// The sender's voter set, ascending.
    pub(super) voters: Vec<NodeId>,
    /// Whether the voter set can change, and so may differ from the recipient's.
    pub(super) is_dynamic: bool,
    pub(super) identities: Arc<KnownIdentities>,
}

#[derive(Debug, Clone)]
pub(crate) enum RequestBody {
    Status,
    /// A pre-vote, whose response is a status too.
    PreVote(PreVoteRequest),
    /// A request for the node's directory and state. The end of a member's log is costly to find, so it is optional.
    Describe {
        with_log: bool,
    },
    /// The sender wants to take over from Apache Kafka in `term`, with a log that ends at `position`.
    TakeoverVote {
        term: u64,
        position: MetadataPosition,
    },
    /// The leader of `term` steps down, as in KRaft's EndQuorumEpoch.
    Resign {
        term: u64,
    },
    Vote(VoteRequest<TypeConfig>),
    AppendEntries(AppendEntriesRequest<TypeConfig>),
    InstallSnapshot(SnapshotChunk),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PreVoteRequest {
    pub(crate) last_log_id: Option<LogId>,
}

/// A part of a snapshot file. If the vote is not committed, the snapshot is the offer of a takeover.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotChunk {
    pub(crate) vote: Vote,
    /// The last entry that the snapshot includes.
    pub(crate) last: LogId,
    pub(crate) membership: StoredMembership,
    /// The offset at which the metadata log continues after the snapshot.
    pub(crate) end_offset: i64,
    pub(crate) epoch: i32,
    /// The size of the whole file, in bytes.
    pub(crate) size: u64,
    pub(crate) position: u64,
    /// The last batches that the snapshot covers. Only the last chunk has any.
    pub(crate) tail: Bytes,
    pub(crate) bytes: Bytes,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum DecodedResponse {
    Response(QuorumResponse),
    /// The recipient does not support the request's version, but these.
    UnsupportedVersion(RangeInclusive<i16>),
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct QuorumResponse {
    pub(crate) header: ResponseHeader,
    pub(crate) body: ResponseBody,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ResponseHeader {
    pub(crate) sender: NodeId,
    /// The sender's cluster id, which is empty if it does not know that yet.
    pub(crate) cluster_id: String,
    pub(crate) identities: Arc<KnownIdentities>,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ResponseBody {
    Refused(String),
    Status(VoterStatus),
    Describe(NodeDescription),
    /// The response to a takeover vote that is granted, and to a resignation.
    Accepted,
    Vote(VoteResponse<TypeConfig>),
    AppendEntries(AppendOutcome),
    /// The recipient's vote.
    InstallSnapshot(Vote),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    /// The recipient has all entries of the request on its disk.
    Success,
    /// The recipient lacks the entry before the request's first one.
    Conflict,
    /// The recipient has this vote, which deposes the sender.
    HigherVote(Vote),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct VoterStatus {
    /// Whether the voter has looked for its log. Until then the other fields mean nothing.
    pub(crate) has_opened_log: bool,
    /// The voter's term. With a granted pre-vote, it is the last term in which the voter cannot vote for the candidate.
    pub(crate) term: u64,
    pub(crate) last_log_id: Option<LogId>,
    /// The entry that a candidate's log must reach to get this voter's vote. It is set while the voter's own log is new or was lost.
    pub(crate) lost_end: Option<LogId>,
    /// The leader, if the voter is in contact with it or is the leader.
    pub(crate) leader: Option<NodeId>,
    pub(crate) is_pre_vote_granted: bool,
}

/// A node's response to [`RequestBody::Describe`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeDescription {
    /// The id of the node's metadata directory.
    pub(crate) directory: Uuid,
    pub(crate) state: ReportedState,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReportedState {
    /// The node is starting, stopping or superseded.
    Unavailable,
    /// The node has no Raft log, and can be added.
    Observer,
    /// The node has Apache Kafka's log, and has voted in no term after `term`.
    Waiting { term: u64, position: MetadataPosition },
    /// The node has a Raft log.
    Member {
        /// The voters that the node knows, or `None` in a static quorum.
        voters: Option<Vec<NodeId>>,
        /// The end of its log. It is `None` unless it was requested, and the log has all that a lost one had.
        log: Option<Box<MemberLog>>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberLog {
    pub(crate) last: LogId,
    pub(crate) position: MetadataPosition,
    /// The log's base. All entries up to it are committed.
    pub(crate) base: LogBase,
}

/// The bytes are not a valid message between controllers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a valid message between controllers: {0}")]
pub struct MalformedRpc(String);

impl MalformedRpc {
    pub(super) fn new(why: &str) -> Self {
        Self(why.to_owned())
    }
}

impl From<TryGetError> for MalformedRpc {
    fn from(_: TryGetError) -> MalformedRpc {
        MalformedRpc::new("it ends too early")
    }
}

/// Returns the sender of a frame that has arrived in part, if it is a request that only a leader sends.
pub(super) fn sending_leader(mut part: &[u8]) -> Option<NodeId> {
    let _size = part.try_get_i32().ok()?;
    let key = part.try_get_i16().ok()?;
    let version = part.try_get_i16().ok()?;
    let _correlation_id = part.try_get_i32().ok()?;
    let name = usize::try_from(part.try_get_i16().ok()?).unwrap_or(0);
    let sender = part.get(name..)?.try_get_i32().ok()?;
    ([QUORUM_APPEND_ENTRIES, QUORUM_INSTALL_SNAPSHOT].contains(&key) && VERSIONS.contains(&version))
        .then_some(sender)
}

impl RequestBody {
    /// Whether the request has an effect, so that both sides must know that they are in the same cluster.
    pub(super) fn needs_cluster_id(&self) -> bool {
        !matches!(self, RequestBody::Status | RequestBody::Describe { .. })
    }

    /// The term of the sender.
    pub(super) fn term(&self) -> Option<u64> {
        let vote = match self {
            RequestBody::Status | RequestBody::PreVote(_) | RequestBody::Describe { .. } => {
                return None;
            }
            RequestBody::TakeoverVote { term, .. } | RequestBody::Resign { term } => {
                return Some(*term);
            }
            RequestBody::Vote(request) => &request.vote,
            RequestBody::AppendEntries(request) => &request.vote,
            RequestBody::InstallSnapshot(chunk) => &chunk.vote,
        };
        Some(vote.leader_id.term)
    }
}

impl QuorumRequest {
    pub(super) fn key(&self) -> i16 {
        match self.body {
            RequestBody::Status
            | RequestBody::PreVote(_)
            | RequestBody::Describe { .. }
            | RequestBody::TakeoverVote { .. }
            | RequestBody::Resign { .. } => QUORUM_CONTROL,
            RequestBody::Vote(_) => QUORUM_VOTE,
            RequestBody::AppendEntries(_) => QUORUM_APPEND_ENTRIES,
            RequestBody::InstallSnapshot(_) => QUORUM_INSTALL_SNAPSHOT,
        }
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i32(self.header.sender);
        out.put_i32(self.header.recipient);
        put_text(&mut out, &self.header.cluster_id);
        put_ids(&mut out, &self.header.voters);
        out.put_u8(self.header.is_dynamic.into());
        self.header.identities.encode(&mut out);
        match &self.body {
            RequestBody::Status => out.put_u8(0),
            RequestBody::PreVote(request) => {
                out.put_u8(1);
                put_log_id(&mut out, request.last_log_id);
            }
            RequestBody::Describe { with_log } => out.put_slice(&[2, (*with_log).into()]),
            RequestBody::TakeoverVote { term, position } => {
                out.put_u8(3);
                out.put_u64(*term);
                put_position(&mut out, *position);
            }
            RequestBody::Resign { term } => {
                out.put_u8(4);
                out.put_u64(*term);
            }
            RequestBody::Vote(request) => {
                put_vote(&mut out, &request.vote);
                put_log_id(&mut out, request.last_log_id);
            }
            RequestBody::AppendEntries(request) => {
                put_vote(&mut out, &request.vote);
                put_log_id(&mut out, request.prev_log_id);
                put_log_id(&mut out, request.leader_commit);
                put_count(&mut out, request.entries.len());
                for entry in &request.entries {
                    put_entry(&mut out, entry);
                }
            }
            RequestBody::InstallSnapshot(chunk) => {
                put_vote(&mut out, &chunk.vote);
                put_log_id(&mut out, Some(chunk.last));
                put_stored_membership(&mut out, &chunk.membership);
                out.put_i64(chunk.end_offset);
                out.put_i32(chunk.epoch);
                out.put_u64(chunk.size);
                out.put_u64(chunk.position);
                put_bytes(&mut out, &chunk.tail);
                put_bytes(&mut out, &chunk.bytes);
            }
        }
        out.freeze()
    }

    pub(super) fn decode(key: i16, mut body: Bytes) -> Result<QuorumRequest, MalformedRpc> {
        let body = &mut body;
        let sender = body.try_get_i32()?;
        let recipient = body.try_get_i32()?;
        let cluster_id = text(body)?;
        let voters = ids(body)?;
        let is_dynamic = flag(body)?;
        let identities = identities(body)?;
        let request = match key {
            QUORUM_CONTROL => match body.try_get_u8()? {
                0 => RequestBody::Status,
                1 => RequestBody::PreVote(PreVoteRequest { last_log_id: optional_log_id(body)? }),
                2 => RequestBody::Describe { with_log: flag(body)? },
                3 => RequestBody::TakeoverVote {
                    term: body.try_get_u64()?,
                    position: position(body)?,
                },
                4 => RequestBody::Resign { term: body.try_get_u64()? },
                _ => return Err(MalformedRpc::new("an unknown kind of request")),
            },
            QUORUM_VOTE => RequestBody::Vote(VoteRequest::new(vote(body)?, optional_log_id(body)?)),
            QUORUM_APPEND_ENTRIES => {
                let vote = vote(body)?;
                let prev_log_id = optional_log_id(body)?;
                let leader_commit = optional_log_id(body)?;
                let mut next = prev_log_id.map_or(Some(0), |id| id.index.checked_add(1));
                let entries = list(body, ENTRIES_MAX, "entries", |body| {
                    let entry = entry(body)?;
                    if next != Some(entry.log_id.index) {
                        return Err(MalformedRpc::new("entries that are not consecutive"));
                    }
                    next = entry.log_id.index.checked_add(1);
                    Ok(entry)
                })?;
                RequestBody::AppendEntries(AppendEntriesRequest {
                    vote,
                    prev_log_id,
                    leader_commit,
                    entries,
                })
            }
            QUORUM_INSTALL_SNAPSHOT => RequestBody::InstallSnapshot(SnapshotChunk {
                vote: vote(body)?,
                last: optional_log_id(body)?
                    .ok_or_else(|| MalformedRpc::new("a snapshot without a last entry"))?,
                membership: stored_membership(body)?,
                end_offset: body.try_get_i64()?,
                epoch: body.try_get_i32()?,
                size: body.try_get_u64()?,
                position: body.try_get_u64()?,
                tail: bytes(body)?,
                bytes: bytes(body)?,
            }),
            _ => return Err(MalformedRpc::new("an unknown API key")),
        };
        end(body)?;
        let header =
            RequestHeader { sender, recipient, cluster_id, voters, is_dynamic, identities };
        Ok(QuorumRequest { header, body: request })
    }
}

/// The newest version that both sides support.
pub(super) fn common_version(theirs: &RangeInclusive<i16>) -> Option<i16> {
    let newest = *theirs.end().min(VERSIONS.end());
    (VERSIONS.contains(&newest) && theirs.contains(&newest)).then_some(newest)
}

/// The beginning of every response of every version. It is the whole response to a request of an unsupported version.
pub(super) fn supported_versions() -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(*VERSIONS.start());
    out.put_i16(*VERSIONS.end());
    out
}

impl QuorumResponse {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = supported_versions();
        out.put_i32(self.header.sender);
        put_text(&mut out, &self.header.cluster_id);
        self.header.identities.encode(&mut out);
        out.put_u8(match self.body {
            ResponseBody::Refused(_) => 1,
            ResponseBody::Accepted => 2,
            ResponseBody::Describe(_) => 3,
            _ => 0,
        });
        match &self.body {
            ResponseBody::Refused(why) => put_text(&mut out, why),
            ResponseBody::Accepted => (),
            ResponseBody::Describe(description) => put_description(&mut out, description),
            ResponseBody::Status(status) => {
                out.put_u8(status.has_opened_log.into());
                out.put_u64(status.term);
                put_log_id(&mut out, status.last_log_id);
                put_log_id(&mut out, status.lost_end);
                put_node(&mut out, status.leader);
                out.put_u8(status.is_pre_vote_granted.into());
            }
            ResponseBody::Vote(response) => {
                put_vote(&mut out, &response.vote);
                out.put_u8(response.vote_granted.into());
                put_log_id(&mut out, response.last_log_id);
            }
            ResponseBody::AppendEntries(response) => match response {
                AppendOutcome::Success => out.put_u8(0),
                AppendOutcome::Conflict => out.put_u8(2),
                AppendOutcome::HigherVote(vote) => {
                    out.put_u8(3);
                    put_vote(&mut out, vote);
                }
            },
            ResponseBody::InstallSnapshot(vote) => put_vote(&mut out, vote),
        }
        out.freeze()
    }
}

impl DecodedResponse {
    /// Decodes the response to a request of this key and version.
    pub(super) fn decode(
        key: i16,
        version: i16,
        mut body: Bytes,
    ) -> Result<DecodedResponse, MalformedRpc> {
        let body = &mut body;
        let known = body.try_get_i16()?..=body.try_get_i16()?;
        if !known.contains(&version) {
            return Ok(DecodedResponse::UnsupportedVersion(known));
        }
        let sender = body.try_get_i32()?;
        let cluster_id = text(body)?;
        let identities = identities(body)?;
        let response = match body.try_get_u8()? {
            0 => ResponseBody::decode(key, body)?,
            1 => ResponseBody::Refused(text(body)?),
            2 => ResponseBody::Accepted,
            3 => ResponseBody::Describe(description(body)?),
            _ => return Err(MalformedRpc::new("an unknown kind of response")),
        };
        end(body)?;
        let header = ResponseHeader { sender, cluster_id, identities };
        Ok(DecodedResponse::Response(QuorumResponse { header, body: response }))
    }
}

impl VoterStatus {
    /// Whether the voter has found no log, and has not begun one yet.
    pub(crate) fn has_no_log(&self) -> bool {
        self.has_opened_log && self.last_log_id.is_none() && self.lost_end.is_none()
    }
}

impl ResponseBody {
    pub(crate) fn into_status(self) -> Option<VoterStatus> {
        match self {
            Self::Status(status) => Some(status),
            _ => None,
        }
    }

    fn decode(key: i16, body: &mut Bytes) -> Result<ResponseBody, MalformedRpc> {
        Ok(match key {
            QUORUM_CONTROL => ResponseBody::Status(VoterStatus {
                has_opened_log: flag(body)?,
                term: body.try_get_u64()?,
                last_log_id: optional_log_id(body)?,
                lost_end: optional_log_id(body)?,
                leader: node(body)?,
                is_pre_vote_granted: flag(body)?,
            }),
            QUORUM_VOTE => ResponseBody::Vote(VoteResponse {
                vote: vote(body)?,
                vote_granted: flag(body)?,
                last_log_id: optional_log_id(body)?,
            }),
            QUORUM_APPEND_ENTRIES => ResponseBody::AppendEntries(match body.try_get_u8()? {
                0 => AppendOutcome::Success,
                2 => AppendOutcome::Conflict,
                3 => AppendOutcome::HigherVote(vote(body)?),
                _ => return Err(MalformedRpc::new("an unknown outcome")),
            }),
            QUORUM_INSTALL_SNAPSHOT => ResponseBody::InstallSnapshot(vote(body)?),
            _ => return Err(MalformedRpc::new("an unknown API key")),
        })
    }
}
