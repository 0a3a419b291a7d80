//! Damage in the files of the metadata log.
//!
//! At startup, the log is truncated where the damage begins. The Raft log has the same records, and they are applied again. A running
//! controller still has an intact image in memory. It writes a new snapshot from that image, and brokers load the snapshot instead.

use std::{
    fmt::Display,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use protocol::batch::Batch;
use storage::{error::Error as StorageError, log::Log};
use tokio::sync::Notify;

use crate::error::Error;

/// The number of bytes of the log that are read at a time.
pub(crate) const READ_SIZE: usize = 4 << 20;

/// A signal that requests a new snapshot when a file that brokers need is damaged.
#[derive(Default)]
pub(crate) struct DamageSignal {
    /// Whether the damage has been logged. Brokers retry until the snapshot exists, and only their first attempt is logged.
    is_logged: AtomicBool,
    reported: Notify,
}

impl DamageSignal {
    pub(crate) fn report(&self, reason: &dyn Display) {
        if !self.is_logged.swap(true, Relaxed) {
            tracing::error!(%reason, "a file of the metadata is damaged: writing a new snapshot. Check the disk");
        }
        // Notify every time, because openraft ignores the request while it is still writing an earlier snapshot.
        self.reported.notify_one();
    }

    pub(crate) async fn reported(&self) {
        self.reported.notified().await;
    }

    pub(crate) fn repaired(&self) {
        self.is_logged.store(false, Relaxed);
    }
}

/// Truncates the log at its first damaged batch at or after `from`, the offset at which the Raft log begins.
pub(crate) fn truncate_at_damage(log: &Log, dir: &Path, from: i64) -> Result<(), Error> {
    let end = log.end_offset();
    let mut valid_end = from;
    while valid_end < end {
        let slice = log.read(valid_end, READ_SIZE, true, end);
        let reason = match slice.and_then(|slice| slice.read()) {
            Ok(bytes) => match Batch::whole(bytes) {
                Ok(batches) if !batches.is_empty() => {
                    valid_end = batches.last().map_or(end, |last| last.header().next_offset());
                    continue;
                }
                Ok(_) => "no batch is at this offset".to_owned(),
                Err(err) => err.to_string(),
            },
            Err(err @ StorageError::Corrupt { .. }) => err.to_string(),
            Err(err) => return Err(err.into()),
        };
        tracing::warn!(
            dir = %dir.display(),
            from = valid_end,
            to = end,
            reason,
            "the metadata log is damaged: truncating it at the damage, and restoring the records from the Raft log"
        );
        log.truncate(valid_end, 0)?;
        return Ok(());
    }
    Ok(())
}
