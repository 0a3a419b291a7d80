//! What voters say to each other, as bytes and back (pure).
//!
//! ```text
//! request   sender i32, recipient i32, cluster id,
//!           voters [i32], is dynamic (2+), identities (3+),
//!           body                                               under a key of our own, in Kafka's frame
//! answer    oldest i16, newest i16                             which versions its sender knows
//!           sender i32, cluster id, identities (3+)
//!           0, body                                            done as asked
//!           1, text                                            refused, and why
//!           2                                                  done, with nothing to say
//!           3, description
//! ```
//!
//! - **Versions.** A request names its version in its header, and is answered in the same. On a new connection the newest
//!   version is tried first. Whoever does not know it answers only with the two numbers that every answer of every version
//!   begins with, and is asked again in the newest version that both know. So controllers can be upgraded one after the
//!   other, in any order. What changes the bytes below gets a new version, and the one before it is still spoken until no
//!   supported release needs it.
//! - Everything is big-endian. Strings have their size before them as an i16, lists their count.
//! - Version 1 knows only a quorum that never changes. Version 2 has memberships, and more kinds of requests under the first key.
//!   Version 3 names the journals of the sender and of all voters that it knows.
//! - Nothing is reserved for what is only announced, and records are views into the frame.

mod fields;

use std::{fmt, ops::RangeInclusive, sync::Arc};

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use uuid::Uuid;

use self::fields::*;
use crate::quorum::{
    identity::Identities,
    log::Base,
    types::{LogId, NodeId, Position, StoredMembership, TypeConfig, Vote, membership_of},
};

/// Requests that Raft does not see, such as pre-votes.
pub(super) const ASK: i16 = 20_000;
/// Vote for me.
pub(super) const VOTE: i16 = 20_001;
/// Append these entries, or hear that I lead.
pub(super) const APPEND: i16 = 20_002;
/// A piece of a checkpoint.
pub(super) const SNAPSHOT: i16 = 20_003;

/// The versions of all these messages that are known here.
pub(super) const VERSIONS: RangeInclusive<i16> = 1..=3;

/// The first version in which voters can change, and take over from Apache Kafka.
const DYNAMIC: i16 = 2;

/// The first version with the identities of journals.
const IDENTIFIED: i16 = 3;

/// The most voters that a quorum can have.
pub(crate) const VOTERS_MAX: usize = 99;

/// The most entries that Raft sends at once.
pub(crate) const ENTRIES_MAX: usize = 300;

/// A request with who sends it.
#[derive(Debug, Clone)]
pub(super) struct Letter {
    pub(super) sender: NodeId,
    /// Whom the sender takes the address for. Where the address is wrong, another one would answer in its place.
    pub(super) recipient: NodeId,
    /// Empty if the sender does not know it yet.
    pub(super) cluster_id: String,
    /// Whom the sender takes for voters, in order.
    pub(super) voters: Vec<NodeId>,
    /// These have changed, or may have: they need not be those of the recipient.
    pub(super) is_dynamic: bool,
    /// `None` before version 3.
    pub(super) identities: Option<Arc<Identities>>,
    pub(super) request: Request,
}

#[derive(Debug, Clone)]
pub(super) enum Request {
    Ask(Option<Bid>),
    /// What are you? The position of a member's log is costly to find.
    Describe {
        with_log: bool,
    },
    /// The sender would take over from Apache Kafka in this term, with a log that ends here.
    Claim {
        term: u64,
        position: Position,
    },
    /// The sender leads no more in this term.
    Resign {
        term: u64,
    },
    Vote(VoteRequest<NodeId>),
    Append(AppendEntriesRequest<TypeConfig>),
    Snapshot(Piece),
}

/// The sender has lost the leader, and would lead itself: its log ends here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Bid {
    pub(super) last: Option<LogId>,
}

/// Bytes of a checkpoint that has everything up to `last`. With a vote that is not committed, it is the offer of a take-over.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) vote: Vote,
    pub(super) last: LogId,
    pub(super) membership: StoredMembership,
    /// Where the metadata log goes on behind it.
    pub(super) end_offset: i64,
    pub(super) epoch: i32,
    /// Of the whole checkpoint.
    pub(super) size: u64,
    pub(super) position: u64,
    pub(super) bytes: Bytes,
}

/// An answer with who gives it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reply {
    pub(super) sender: NodeId,
    /// Empty if the sender does not know it yet.
    pub(super) cluster_id: String,
    /// `None` before version 3.
    pub(super) identities: Option<Arc<Identities>>,
    pub(super) answer: Answer,
}

/// What comes back for a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Echo {
    Reply(Reply),
    /// The request's version is not known there, but these are.
    Versions(RangeInclusive<i16>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Answer {
    Refused(String),
    Ask(VoterStatus),
    Describe(Description),
    /// The response to a claim that is granted, and to a resignation.
    Done,
    Vote(VoteResponse<NodeId>),
    Append(AppendEntriesResponse<NodeId>),
    /// The vote of who has taken the piece.
    Snapshot(Vote),
}

/// A voter's report of its term, its log and its leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct VoterStatus {
    /// It has looked for its log. Else it says nothing here.
    pub(super) knows_log: bool,
    /// Its term. If it `yields`, the last term in which it cannot vote for the sender.
    pub(super) term: u64,
    pub(super) last: Option<LogId>,
    /// Its log was lost, or never was, and it votes only for one whose log comes to here.
    pub(super) missing: Option<LogId>,
    /// Who leads, as far as it knows: it hears from the leader, or is the leader.
    pub(super) leader: Option<NodeId>,
    /// It would vote for who asks.
    pub(super) yields: bool,
}

/// What a controller says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Description {
    /// The id of its metadata directory.
    pub(crate) directory: Uuid,
    pub(crate) state: State,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
    /// It starts, stops or is superseded.
    Unavailable,
    /// It has no journal, and can be added.
    Observer,
    /// It has Apache Kafka's log, and has promised nothing beyond `term`.
    Waiting { term: u64, position: Position },
    /// It has a journal.
    Member {
        /// `None` if they have never changed.
        voters: Option<Vec<NodeId>>,
        /// `None` unless it was requested, and the journal has all that an earlier one had.
        log: Option<Box<MemberLog>>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberLog {
    pub(crate) last: LogId,
    pub(crate) position: Position,
    /// Everything before it is committed.
    pub(crate) base: Base,
}

/// These bytes are no message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed(pub(super) String);

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no message of a voter: {}", self.0)
    }
}

impl std::error::Error for Malformed {}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Malformed {
        malformed("it ends too early")
    }
}

fn malformed(why: &str) -> Malformed {
    Malformed(why.to_owned())
}

/// Who sends a frame of which only a part has arrived, if only a leader sends such frames.
pub(super) fn leader_that_sends(mut part: &[u8]) -> Option<NodeId> {
    let _size = part.try_get_i32().ok()?;
    let (key, version) = (part.try_get_i16().ok()?, part.try_get_i16().ok()?);
    let _correlation_id = part.try_get_i32().ok()?;
    let name = usize::try_from(part.try_get_i16().ok()?).unwrap_or(0);
    let sender = part.get(name..)?.try_get_i32().ok()?;
    ([APPEND, SNAPSHOT].contains(&key) && VERSIONS.contains(&version)).then_some(sender)
}

impl Request {
    /// Only a voter of this very cluster may send it, and answer it: something follows from it.
    pub(super) fn needs_cluster(&self) -> bool {
        !matches!(self, Request::Ask(None) | Request::Describe { .. })
    }

    /// The term that it is sent in.
    pub(super) fn term(&self) -> Option<u64> {
        let vote = match self {
            Request::Ask(_) | Request::Describe { .. } => return None,
            Request::Claim { term, .. } | Request::Resign { term } => return Some(*term),
            Request::Vote(request) => &request.vote,
            Request::Append(request) => &request.vote,
            Request::Snapshot(piece) => &piece.vote,
        };
        Some(vote.leader_id.term)
    }
}

impl Letter {
    pub(super) fn key(&self) -> i16 {
        match self.request {
            Request::Ask(_)
            | Request::Describe { .. }
            | Request::Claim { .. }
            | Request::Resign { .. } => ASK,
            Request::Vote(_) => VOTE,
            Request::Append(_) => APPEND,
            Request::Snapshot(_) => SNAPSHOT,
        }
    }

    /// Can `version` express it?
    pub(super) fn fits(&self, version: i16) -> bool {
        let is_static = match &self.request {
            Request::Describe { .. } | Request::Claim { .. } | Request::Resign { .. } => false,
            Request::Snapshot(piece) => piece.vote.committed,
            Request::Ask(_) | Request::Vote(_) | Request::Append(_) => true,
        };
        DYNAMIC <= version || is_static && !self.is_dynamic
    }

    pub(super) fn encode(&self, version: i16) -> Bytes {
        let mut out = BytesMut::new();
        out.put_i32(self.sender);
        out.put_i32(self.recipient);
        put_text(&mut out, &self.cluster_id);
        put_ids(&mut out, &self.voters);
        if DYNAMIC <= version {
            out.put_u8(self.is_dynamic.into());
        }
        put_identities(&mut out, self.identities.as_deref(), version);
        match &self.request {
            Request::Ask(None) => out.put_u8(0),
            Request::Ask(Some(bid)) => {
                out.put_u8(1);
                put_log_id(&mut out, bid.last);
            }
            Request::Describe { with_log } => out.put_slice(&[2, (*with_log).into()]),
            Request::Claim { term, position } => {
                out.put_u8(3);
                out.put_u64(*term);
                put_position(&mut out, *position);
            }
            Request::Resign { term } => {
                out.put_u8(4);
                out.put_u64(*term);
            }
            Request::Vote(request) => {
                put_vote(&mut out, &request.vote);
                put_log_id(&mut out, request.last_log_id);
            }
            Request::Append(request) => {
                put_vote(&mut out, &request.vote);
                put_log_id(&mut out, request.prev_log_id);
                put_log_id(&mut out, request.leader_commit);
                put_count(&mut out, request.entries.len());
                for entry in &request.entries {
                    put_entry(&mut out, entry, version);
                }
            }
            Request::Snapshot(piece) => {
                put_vote(&mut out, &piece.vote);
                put_log_id(&mut out, Some(piece.last));
                if DYNAMIC <= version {
                    put_stored_membership(&mut out, &piece.membership);
                }
                out.put_i64(piece.end_offset);
                out.put_i32(piece.epoch);
                out.put_u64(piece.size);
                out.put_u64(piece.position);
                put_bytes(&mut out, &piece.bytes);
            }
        }
        out.freeze()
    }

    pub(super) fn decode(key: i16, version: i16, mut body: Bytes) -> Result<Letter, Malformed> {
        let body = &mut body;
        let (sender, recipient) = (body.try_get_i32()?, body.try_get_i32()?);
        let cluster_id = text(body)?;
        let voters = ids(body)?;
        let is_dynamic = DYNAMIC <= version && flag(body)?;
        let identities = identities(body, version)?;
        // Before version 2 the only membership is that of the first entry.
        let only = (version < DYNAMIC).then(|| membership_of(voters.iter().copied()));
        let request = match key {
            ASK => match body.try_get_u8()? {
                0 => Request::Ask(None),
                1 => Request::Ask(Some(Bid {
                    last: optional_log_id(body)?,
                })),
                2 => Request::Describe {
                    with_log: flag(body)?,
                },
                3 => Request::Claim {
                    term: body.try_get_u64()?,
                    position: position(body)?,
                },
                4 => Request::Resign {
                    term: body.try_get_u64()?,
                },
                _ => return Err(malformed("an unknown kind of request")),
            },
            VOTE => Request::Vote(VoteRequest {
                vote: vote(body)?,
                last_log_id: optional_log_id(body)?,
            }),
            APPEND => {
                let (vote, prev_log_id) = (vote(body)?, optional_log_id(body)?);
                let leader_commit = optional_log_id(body)?;
                let mut next = prev_log_id.map_or(Some(0), |id| id.index.checked_add(1));
                let entries = list(body, ENTRIES_MAX, "entries", |body| {
                    let entry = entry(body, only.as_ref())?;
                    if next != Some(entry.log_id.index) {
                        return Err(malformed("entries that are not in a row"));
                    }
                    next = entry.log_id.index.checked_add(1);
                    Ok(entry)
                })?;
                Request::Append(AppendEntriesRequest {
                    vote,
                    prev_log_id,
                    leader_commit,
                    entries,
                })
            }
            SNAPSHOT => Request::Snapshot(Piece {
                vote: vote(body)?,
                last: optional_log_id(body)?.ok_or_else(|| malformed("a checkpoint of nothing"))?,
                membership: match only {
                    Some(only) => StoredMembership::new(Some(LogId::default()), only),
                    None => stored_membership(body)?,
                },
                end_offset: body.try_get_i64()?,
                epoch: body.try_get_i32()?,
                size: body.try_get_u64()?,
                position: body.try_get_u64()?,
                bytes: bytes(body)?,
            }),
            _ => return Err(malformed("a key that no voter uses")),
        };
        end(body)?;
        let letter = Letter {
            sender,
            recipient,
            cluster_id,
            voters,
            is_dynamic,
            identities,
            request,
        };
        match letter.fits(version) {
            true => Ok(letter),
            false => Err(malformed("a request of a later version")),
        }
    }
}

/// The newest version that is known here and there.
pub(super) fn common_version(theirs: &RangeInclusive<i16>) -> Option<i16> {
    let newest = *theirs.end().min(VERSIONS.end());
    (VERSIONS.contains(&newest) && theirs.contains(&newest)).then_some(newest)
}

/// What every answer of every version begins with. It is all that a request gets whose version is not known.
pub(super) fn known_versions() -> BytesMut {
    let mut out = BytesMut::new();
    out.put_i16(*VERSIONS.start());
    out.put_i16(*VERSIONS.end());
    out
}

impl Reply {
    pub(super) fn encode(&self, version: i16) -> Bytes {
        let mut out = known_versions();
        out.put_i32(self.sender);
        put_text(&mut out, &self.cluster_id);
        put_identities(&mut out, self.identities.as_deref(), version);
        out.put_u8(match self.answer {
            Answer::Refused(_) => 1,
            Answer::Done => 2,
            Answer::Describe(_) => 3,
            _ => 0,
        });
        match &self.answer {
            Answer::Refused(why) => put_text(&mut out, why),
            Answer::Done => (),
            Answer::Describe(description) => put_description(&mut out, description),
            Answer::Ask(status) => {
                out.put_u8(status.knows_log.into());
                out.put_u64(status.term);
                put_log_id(&mut out, status.last);
                put_log_id(&mut out, status.missing);
                put_node(&mut out, status.leader);
                out.put_u8(status.yields.into());
            }
            Answer::Vote(response) => {
                put_vote(&mut out, &response.vote);
                out.put_u8(response.vote_granted.into());
                put_log_id(&mut out, response.last_log_id);
            }
            Answer::Append(response) => match response {
                AppendEntriesResponse::Success => out.put_u8(0),
                AppendEntriesResponse::PartialSuccess(matching) => {
                    out.put_u8(1);
                    put_log_id(&mut out, *matching);
                }
                AppendEntriesResponse::Conflict => out.put_u8(2),
                AppendEntriesResponse::HigherVote(vote) => {
                    out.put_u8(3);
                    put_vote(&mut out, vote);
                }
            },
            Answer::Snapshot(vote) => put_vote(&mut out, vote),
        }
        out.freeze()
    }
}

impl Echo {
    /// What came back for a request of this key and version.
    pub(super) fn decode(key: i16, version: i16, mut body: Bytes) -> Result<Echo, Malformed> {
        let body = &mut body;
        let known = body.try_get_i16()?..=body.try_get_i16()?;
        if !known.contains(&version) {
            return Ok(Echo::Versions(known));
        }
        let (sender, cluster_id) = (body.try_get_i32()?, text(body)?);
        let identities = identities(body, version)?;
        let answer = match body.try_get_u8()? {
            0 => Answer::decode(key, body)?,
            1 => Answer::Refused(text(body)?),
            2 => Answer::Done,
            3 => Answer::Describe(description(body)?),
            _ => return Err(malformed("an unknown kind of response")),
        };
        end(body)?;
        Ok(Echo::Reply(Reply {
            sender,
            cluster_id,
            identities,
            answer,
        }))
    }
}

impl Answer {
    fn decode(key: i16, body: &mut Bytes) -> Result<Answer, Malformed> {
        Ok(match key {
            ASK => Answer::Ask(VoterStatus {
                knows_log: flag(body)?,
                term: body.try_get_u64()?,
                last: optional_log_id(body)?,
                missing: optional_log_id(body)?,
                leader: node(body)?,
                yields: flag(body)?,
            }),
            VOTE => Answer::Vote(VoteResponse {
                vote: vote(body)?,
                vote_granted: flag(body)?,
                last_log_id: optional_log_id(body)?,
            }),
            APPEND => Answer::Append(match body.try_get_u8()? {
                0 => AppendEntriesResponse::Success,
                1 => AppendEntriesResponse::PartialSuccess(optional_log_id(body)?),
                2 => AppendEntriesResponse::Conflict,
                3 => AppendEntriesResponse::HigherVote(vote(body)?),
                _ => return Err(malformed("an unknown outcome")),
            }),
            SNAPSHOT => Answer::Snapshot(vote(body)?),
            _ => return Err(malformed("a key that no voter uses")),
        })
    }
}
