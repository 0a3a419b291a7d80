//! What a controller does about damaged metadata files.
//!
//! At a start, the log is cut where the damage begins: Raft's log holds the same records and applies them again. While the
//! controller runs, its image in memory is whole. It writes a new checkpoint from it, and brokers load that instead.

use std::{
    fmt::Display,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::Bytes;
use protocol::batch::Batch;
use storage::error::Error as StorageError;
use tokio::sync::Notify;

use super::{
    Controller, SnapshotId,
    metadata_log::{MetadataLog, READ_SIZE},
};
use crate::error::Error;

/// What a broker gets that fetches the metadata log.
#[derive(Debug)]
pub enum Fetched {
    /// Batches with valid CRCs. There are none at the end of the log, or until a checkpoint covers a damaged part.
    Records(Bytes),
    /// The log cannot be read from this offset. The broker is to load this snapshot, and fetch what follows it.
    Snapshot(SnapshotId),
}

impl Controller {
    /// Reads at most `size_max` bytes of the metadata log from `offset` up to `end`, but at least one batch. If the log is damaged
    /// there, the controller logs that and writes a new checkpoint.
    ///
    /// # Errors
    ///
    /// If `offset` is behind the end of the log, or the disk fails.
    pub fn fetch(&self, offset: i64, size_max: usize, end: i64) -> Result<Fetched, Error> {
        let log = &self.shared.log;
        let slice = log.log().read(offset, size_max, true, end);
        let why = match slice.and_then(|slice| slice.read()) {
            Ok(bytes) => match Batch::whole(bytes.clone()) {
                Ok(batches) => {
                    let size: usize = batches.iter().map(|it| it.bytes().len()).sum();
                    return Ok(Fetched::Records(bytes.slice(..size)));
                }
                Err(err) => format!("{} from offset {offset} on: {err}", log.dir().display()),
            },
            Err(err @ StorageError::Corrupt { .. }) => err.to_string(),
            Err(StorageError::OffsetOutOfRange { start, .. }) if offset < start => {
                format!(
                    "no checkpoint in {} reaches offset {start}",
                    log.dir().display()
                )
            }
            Err(err) => return Err(err.into()),
        };
        match log.newest_snapshot()? {
            Some(newest) if offset < newest.end_offset => Ok(Fetched::Snapshot(newest)),
            _ => {
                log.damage().report(&why);
                Ok(Fetched::Records(Bytes::new()))
            }
        }
    }
}

/// Asks for a new checkpoint, because a file that brokers need is damaged.
#[derive(Default)]
pub(super) struct Damage {
    /// Brokers retry until the checkpoint is there, and only their first attempt is logged.
    is_logged: AtomicBool,
    reported: Notify,
}

impl Damage {
    pub(super) fn report(&self, reason: &dyn Display) {
        if !self.is_logged.swap(true, Relaxed) {
            tracing::error!(%reason, "a file of the metadata is damaged: writing a new checkpoint. Check the disk");
        }
        // Each time, because Raft ignores the request while it finishes an earlier checkpoint.
        self.reported.notify_one();
    }

    pub(super) async fn reported(&self) {
        self.reported.notified().await;
    }

    pub(super) fn repaired(&self) {
        self.is_logged.store(false, Relaxed);
    }
}

/// Cuts the log before its first damaged batch that is at `from`, where Raft's log begins, or behind it.
pub(super) fn cut_damage(log: &MetadataLog, from: i64) -> Result<(), Error> {
    let end = log.end_offset();
    let mut sound = from;
    while sound < end {
        let slice = log.log().read(sound, READ_SIZE, true, end);
        let reason = match slice.and_then(|slice| slice.read()) {
            Ok(bytes) => match Batch::whole(bytes) {
                Ok(batches) if !batches.is_empty() => {
                    sound = batches
                        .last()
                        .map_or(end, |last| last.header().next_offset());
                    continue;
                }
                Ok(_) => "nothing is there".to_owned(),
                Err(err) => err.to_string(),
            },
            Err(err @ StorageError::Corrupt { .. }) => err.to_string(),
            Err(err) => return Err(err.into()),
        };
        tracing::warn!(
            dir = %log.dir().display(),
            from = sound,
            to = end,
            reason,
            "the metadata log is damaged: it is cut there, and made again from the controller's journal"
        );
        return log.truncate(sound);
    }
    Ok(())
}
