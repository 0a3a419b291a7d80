//! The encoding of the records in `raft.journal`.

use bytes::{Buf, BufMut, Bytes};
use openraft::EntryPayload;

use super::{LogBase, damaged};
use crate::{
    error::Error,
    quorum::types::{Entry, EntryBatches, LogId, Membership, Payload, Vote, log_id},
};

pub(super) const OWNER: u8 = b'i';
const VOTE: u8 = b'v';
const BASE: u8 = b'b';
pub(super) const ENTRY: u8 = b'e';
const TRUNCATE: u8 = b't';
pub(super) const PURGE: u8 = b'p';
const LOST_END: u8 = b'r';

const BLANK: u8 = 0;
const NORMAL: u8 = 1;
const MEMBERSHIP: u8 = 2;

#[derive(Debug, Clone, PartialEq)]
pub(super) enum JournalRecord {
    Owner(String),
    Vote(Vote),
    Base(LogBase),
    Entry(Entry),
    /// Entries from this index on are removed.
    Truncate(u64),
    /// Entries up to this one are no longer needed.
    Purge(LogId),
    /// An earlier Raft log of this node was lost, and had no committed entry after this one.
    LostEnd(LogId),
}

impl JournalRecord {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        match self {
            JournalRecord::Owner(owner) => {
                out.put_u8(OWNER);
                out.put_slice(owner.as_bytes());
            }
            JournalRecord::Vote(vote) => {
                out.put_u8(VOTE);
                put_json(&mut out, vote);
            }
            JournalRecord::Base(base) => {
                out.put_u8(BASE);
                out.put_i64(base.end_offset);
                put_json(&mut out, &(&base.applied, &base.membership));
            }
            JournalRecord::Entry(entry) => {
                out.put_u8(ENTRY);
                out.put_u64(entry.log_id.index);
                out.put_u64(entry.log_id.leader_id.term);
                put_payload(&mut out, &entry.payload);
            }
            JournalRecord::Truncate(index) => {
                out.put_u8(TRUNCATE);
                out.put_u64(*index);
            }
            JournalRecord::Purge(last) => {
                out.put_u8(PURGE);
                put_log_id(&mut out, last);
            }
            JournalRecord::LostEnd(last) => {
                out.put_u8(LOST_END);
                put_log_id(&mut out, last);
            }
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<JournalRecord, Error> {
        parse(bytes).ok_or_else(|| damaged("record"))
    }
}

fn parse(mut bytes: &[u8]) -> Option<JournalRecord> {
    let record = match bytes.try_get_u8().ok()? {
        OWNER => JournalRecord::Owner(str::from_utf8(bytes).ok()?.to_owned()),
        VOTE => JournalRecord::Vote(serde_json::from_slice(bytes).ok()?),
        BASE => {
            let end_offset = bytes.try_get_i64().ok()?;
            let (applied, membership) = serde_json::from_slice(bytes).ok()?;
            JournalRecord::Base(LogBase { applied, membership, end_offset })
        }
        ENTRY => {
            let index = bytes.try_get_u64().ok()?;
            let term = bytes.try_get_u64().ok()?;
            JournalRecord::Entry(Entry { log_id: log_id(term, index), payload: payload(bytes)? })
        }
        TRUNCATE => JournalRecord::Truncate(bytes.try_get_u64().ok()?),
        PURGE => JournalRecord::Purge(get_log_id(&mut bytes)?),
        LOST_END => JournalRecord::LostEnd(get_log_id(&mut bytes)?),
        _ => return None,
    };
    Some(record)
}

/// Returns how many offsets an entry takes in the metadata log.
pub(super) fn span(entry: &Entry) -> Result<i64, Error> {
    let EntryPayload::Normal(batches) = &entry.payload else {
        return Ok(0);
    };
    let batches = batches
        .of_term(entry.log_id.leader_id.term)
        .map_err(|err| Error::Corrupt(format!("Raft entry {}: {err}", entry.log_id)))?;
    let spans =
        batches.iter().flatten().map(|batch| i64::from(batch.header().last_offset_delta) + 1);
    Ok(spans.sum())
}

fn put_payload(out: &mut Vec<u8>, payload: &Payload) {
    match payload {
        EntryPayload::Blank => out.put_u8(BLANK),
        EntryPayload::Normal(batches) => {
            out.put_u8(NORMAL);
            out.put_slice(&batches.0);
        }
        EntryPayload::Membership(membership) => {
            out.put_u8(MEMBERSHIP);
            put_json(out, membership);
        }
    }
}

fn payload(mut bytes: &[u8]) -> Option<Payload> {
    Some(match bytes.try_get_u8().ok()? {
        BLANK => EntryPayload::Blank,
        NORMAL => EntryPayload::Normal(EntryBatches(Bytes::copy_from_slice(bytes))),
        MEMBERSHIP => EntryPayload::Membership(serde_json::from_slice::<Membership>(bytes).ok()?),
        _ => return None,
    })
}

fn put_log_id(out: &mut Vec<u8>, id: &LogId) {
    out.put_u64(id.leader_id.term);
    out.put_u64(id.index);
}

fn get_log_id(bytes: &mut &[u8]) -> Option<LogId> {
    let term = bytes.try_get_u64().ok()?;
    Some(log_id(term, bytes.try_get_u64().ok()?))
}

/// Votes and memberships are rare and small, so they are stored as the JSON of openraft's types.
fn put_json(out: &mut Vec<u8>, value: &impl serde::Serialize) {
    serde_json::to_writer(out, value).expect("plain data has a JSON form");
}
