//! The encoding of the fields in the quorum's RPCs (pure).

use std::{collections::BTreeSet, sync::Arc};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use openraft::EntryPayload;
use uuid::Uuid;

use super::{MalformedRpc, MemberLog, NodeDescription, ReportedState, VOTERS_MAX};
use crate::quorum::{
    identity::KnownIdentities,
    log::LogBase,
    types::{
        Entry, EntryBatches, LogId, Membership, MetadataPosition, NodeId, StoredMembership, Vote,
        log_id, nodes_at,
    },
};

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

pub(super) fn put_entry(out: &mut BytesMut, entry: &Entry) {
    put_log_id(out, Some(entry.log_id));
    match &entry.payload {
        EntryPayload::Blank => out.put_u8(BLANK),
        EntryPayload::Normal(batches) => {
            out.put_u8(NORMAL);
            put_bytes(out, &batches.0);
        }
        EntryPayload::Membership(membership) => {
            out.put_u8(MEMBERSHIP);
            put_membership(out, membership);
        }
    }
}

pub(super) fn entry(body: &mut Bytes) -> Result<Entry, MalformedRpc> {
    let log_id =
        optional_log_id(body)?.ok_or_else(|| MalformedRpc::new("an entry without a log id"))?;
    let payload = match body.try_get_u8()? {
        BLANK => EntryPayload::Blank,
        NORMAL => EntryPayload::Normal(EntryBatches(bytes(body)?)),
        MEMBERSHIP => EntryPayload::Membership(membership(body)?),
        _ => return Err(MalformedRpc::new("an unknown kind of entry")),
    };
    Ok(Entry { log_id, payload })
}

pub(super) fn put_description(out: &mut BytesMut, description: &NodeDescription) {
    out.put_u128(description.directory.as_u128());
    match &description.state {
        ReportedState::Unavailable => out.put_u8(0),
        ReportedState::Observer => out.put_u8(1),
        ReportedState::Waiting { term, position } => {
            out.put_u8(2);
            out.put_u64(*term);
            put_position(out, *position);
        }
        ReportedState::Member { voters, log } => {
            out.put_slice(&[3, voters.is_some().into()]);
            voters.iter().for_each(|voters| put_ids(out, voters));
            put_log_id(out, log.as_ref().map(|log| log.last));
            if let Some(log) = log {
                put_position(out, log.position);
                put_log_id(out, log.base.applied);
                put_stored_membership(out, &log.base.membership);
                out.put_i64(log.base.end_offset);
            }
        }
    }
}

pub(super) fn description(body: &mut Bytes) -> Result<NodeDescription, MalformedRpc> {
    let directory = Uuid::from_u128(body.try_get_u128()?);
    let state = match body.try_get_u8()? {
        0 => ReportedState::Unavailable,
        1 => ReportedState::Observer,
        2 => ReportedState::Waiting { term: body.try_get_u64()?, position: position(body)? },
        3 => ReportedState::Member {
            voters: flag(body)?.then(|| ids(body)).transpose()?,
            log: match optional_log_id(body)? {
                None => None,
                Some(last) => Some(Box::new(MemberLog {
                    last,
                    position: position(body)?,
                    base: LogBase {
                        applied: optional_log_id(body)?,
                        membership: stored_membership(body)?,
                        end_offset: body.try_get_i64()?,
                    },
                })),
            },
        },
        _ => return Err(MalformedRpc::new("an unknown state")),
    };
    Ok(NodeDescription { directory, state })
}

pub(super) fn identities(body: &mut Bytes) -> Result<Arc<KnownIdentities>, MalformedRpc> {
    KnownIdentities::decode(body)
        .map(Arc::new)
        .ok_or_else(|| MalformedRpc::new("invalid identities"))
}

pub(super) fn put_position(out: &mut BytesMut, position: MetadataPosition) {
    out.put_u64(position.epoch);
    out.put_i64(position.end_offset);
}

pub(super) fn position(body: &mut Bytes) -> Result<MetadataPosition, MalformedRpc> {
    Ok(MetadataPosition { epoch: body.try_get_u64()?, end_offset: body.try_get_i64()? })
}

pub(super) fn put_stored_membership(out: &mut BytesMut, stored: &StoredMembership) {
    put_log_id(out, *stored.log_id());
    put_membership(out, stored.membership());
}

pub(super) fn stored_membership(body: &mut Bytes) -> Result<StoredMembership, MalformedRpc> {
    let log_id = optional_log_id(body)?;
    Ok(StoredMembership::new(log_id, membership(body)?))
}

pub(super) fn put_membership(out: &mut BytesMut, membership: &Membership) {
    let configs = membership.get_joint_config();
    put_count(out, configs.len());
    for config in configs {
        put_ids(out, &Vec::from_iter(config.iter().copied()));
    }
    put_count(out, membership.nodes().count());
    for (id, node) in membership.nodes() {
        out.put_i32(*id);
        put_text(out, &node.addr);
    }
}

pub(super) fn membership(body: &mut Bytes) -> Result<Membership, MalformedRpc> {
    let configs = list(body, 2, "sets of voters", |body| match ids(body)? {
        ids if ids.is_empty() => Err(MalformedRpc::new("a quorum without voters")),
        ids => Ok(BTreeSet::from_iter(ids)),
    })?;
    let node = |body: &mut Bytes| Ok((body.try_get_i32()?, text(body)?));
    let nodes = list(body, VOTERS_MAX + 1, "nodes", node)?;
    Membership::new(configs, nodes_at(nodes.into_iter().collect()))
        .map_err(|_| MalformedRpc::new("a voter that is not among the nodes"))
}

pub(super) fn put_ids(out: &mut BytesMut, ids: &[NodeId]) {
    put_count(out, ids.len());
    ids.iter().for_each(|id| out.put_i32(*id));
}

pub(super) fn ids(body: &mut Bytes) -> Result<Vec<NodeId>, MalformedRpc> {
    list(body, VOTERS_MAX, "voters", |body| Ok(body.try_get_i32()?))
}

pub(super) fn put_vote(out: &mut BytesMut, vote: &Vote) {
    out.put_u64(vote.leader_id.term);
    out.put_i32(vote.leader_id.voted_for);
    out.put_u8(vote.committed.into());
}

pub(super) fn vote(body: &mut Bytes) -> Result<Vote, MalformedRpc> {
    let vote = Vote::new(body.try_get_u64()?, body.try_get_i32()?);
    Ok(Vote { committed: flag(body)?, ..vote })
}

pub(super) fn put_log_id(out: &mut BytesMut, id: Option<LogId>) {
    out.put_u8(id.is_some().into());
    if let Some(id) = id {
        out.put_u64(id.leader_id.term);
        out.put_u64(id.index);
    }
}

pub(super) fn optional_log_id(body: &mut Bytes) -> Result<Option<LogId>, MalformedRpc> {
    if !flag(body)? {
        return Ok(None);
    }
    let term = body.try_get_u64()?;
    let index = body.try_get_u64()?;
    Ok(Some(log_id(term, index)))
}

/// Writes -1 for `None`, because node ids are never negative.
pub(super) fn put_node(out: &mut BytesMut, id: Option<NodeId>) {
    out.put_i32(id.unwrap_or(-1));
}

pub(super) fn node(body: &mut Bytes) -> Result<Option<NodeId>, MalformedRpc> {
    let id = body.try_get_i32()?;
    Ok((0 <= id).then_some(id))
}

pub(super) fn flag(body: &mut Bytes) -> Result<bool, MalformedRpc> {
    match body.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(MalformedRpc::new("a boolean that is neither 0 nor 1")),
    }
}

/// Truncates a string that is too long for its field.
pub(super) fn put_text(out: &mut BytesMut, text: &str) {
    let size = text.floor_char_boundary(usize::from(i16::MAX.unsigned_abs()));
    out.put_u16(u16::try_from(size).unwrap_or(0));
    out.put_slice(&text.as_bytes()[..size]);
}

pub(super) fn text(body: &mut Bytes) -> Result<String, MalformedRpc> {
    let size = usize::from(body.try_get_u16()?);
    let text = take(body, size)?;
    let text =
        str::from_utf8(&text).map_err(|_| MalformedRpc::new("a string that is not UTF-8"))?;
    Ok(text.to_owned())
}

pub(super) fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.put_slice(bytes);
}

pub(super) fn bytes(body: &mut Bytes) -> Result<Bytes, MalformedRpc> {
    let size = count(body)?;
    take(body, size)
}

pub(super) fn put_count(out: &mut BytesMut, count: usize) {
    // The count always fits, because a frame has no more than 2 GiB.
    out.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
}

pub(super) fn count(body: &mut Bytes) -> Result<usize, MalformedRpc> {
    usize::try_from(body.try_get_u32()?).map_err(|_| MalformedRpc::new("an impossible size"))
}

pub(super) fn list<T>(
    body: &mut Bytes,
    max: usize,
    what: &str,
    mut item: impl FnMut(&mut Bytes) -> Result<T, MalformedRpc>,
) -> Result<Vec<T>, MalformedRpc> {
    let count = count(body)?;
    if max < count {
        return Err(MalformedRpc::new(&format!("more {what} than there can be")));
    }
    let mut items = Vec::new();
    for _ in 0..count {
        items.push(item(body)?);
    }
    Ok(items)
}

pub(super) fn take(body: &mut Bytes, size: usize) -> Result<Bytes, MalformedRpc> {
    if body.len() < size {
        return Err(MalformedRpc::new("it ends too early"));
    }
    Ok(body.split_to(size))
}

pub(super) fn end(body: &Bytes) -> Result<(), MalformedRpc> {
    if body.is_empty() { Ok(()) } else { Err(MalformedRpc::new("it has trailing bytes")) }
}
