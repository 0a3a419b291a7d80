//! Reads of the metadata log for brokers. A damaged part is never served.

use bytes::Bytes;
use protocol::batch::Batch;
use storage::error::Error as StorageError;

use super::Controller;
use crate::{error::Error, metadata::snapshot::SnapshotId};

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
