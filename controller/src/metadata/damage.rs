//! Damage in the files of the metadata log.
//!
//! At a start, the log is cut where the damage begins: Raft's log holds the same records and applies them again. While the
//! controller runs, its image in memory is whole. It writes a new checkpoint from it, and brokers load that instead.

use std::{
    fmt::Display,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use protocol::batch::Batch;
use storage::{error::Error as StorageError, log::Log};
use tokio::sync::Notify;

use crate::error::Error;

const LOG: &str = "sordini_replication::controller::repair";

/// How much of the log is read at a time.
pub(crate) const READ_SIZE: usize = 4 << 20;

/// Asks for a new checkpoint, because a file that brokers need is damaged.
#[derive(Default)]
pub(crate) struct Damage {
    /// Brokers retry until the checkpoint is there, and only their first attempt is logged.
    is_logged: AtomicBool,
    reported: Notify,
}

impl Damage {
    pub(crate) fn report(&self, reason: &dyn Display) {
        if !self.is_logged.swap(true, Relaxed) {
            tracing::error!(target: LOG, %reason, "a file of the metadata is damaged: writing a new checkpoint. Check the disk");
        }
        // Each time, because Raft ignores the request while it finishes an earlier checkpoint.
        self.reported.notify_one();
    }

    pub(crate) async fn reported(&self) {
        self.reported.notified().await;
    }

    pub(crate) fn repaired(&self) {
        self.is_logged.store(false, Relaxed);
    }
}

/// Cuts the log before its first damaged batch that is at `from`, where Raft's log begins, or behind it.
pub(crate) fn cut_damage(log: &Log, dir: &Path, from: i64) -> Result<(), Error> {
    let end = log.end_offset();
    let mut sound = from;
    while sound < end {
        let slice = log.read(sound, READ_SIZE, true, end);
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
            target: LOG,
            dir = %dir.display(),
            from = sound,
            to = end,
            reason,
            "the metadata log is damaged: it is cut there, and made again from the controller's journal"
        );
        log.truncate(sound, 0)?;
        return Ok(());
    }
    Ok(())
}
