//! Reads of the metadata log for brokers. A damaged part is never served.

use bytes::Bytes;
use protocol::batch::Batch;
use storage::error::Error as StorageError;

use super::Controller;
use crate::{error::Error, metadata::snapshot::SnapshotId};

/// The result of a broker's Fetch of the metadata log.
#[derive(Debug)]
pub enum MetadataFetchResult {
    /// The batches that were read, all with valid CRCs. There are none at the end of the log, or at a damaged part until a snapshot covers
    /// it.
    Records(Bytes),
    /// The log cannot be read from this offset. The broker must load this snapshot, and fetch the records after it.
    Snapshot(SnapshotId),
}

impl Controller {
    /// Reads at most `size_max` bytes of the metadata log from `offset` up to `end`, but at least one batch. If the log is damaged
    /// there, the controller logs that and writes a new snapshot.
    ///
    /// # Errors
    ///
    /// Fails if `offset` is past the end of the log, or if the disk fails.
    pub fn fetch(
        &self,
        offset: i64,
        size_max: usize,
        end: i64,
    ) -> Result<MetadataFetchResult, Error> {
        let log = &self.shared.log;
        let slice = log.log().read(offset, size_max, true, end);
        let why = match slice.and_then(|slice| slice.read()) {
            Ok(bytes) => match Batch::whole(bytes.clone()) {
                Ok(batches) => {
                    let size: usize = batches.iter().map(|it| it.bytes().len()).sum();
                    return Ok(MetadataFetchResult::Records(bytes.slice(..size)));
                }
                Err(err) => format!("{} from offset {offset} on: {err}", log.dir().display()),
            },
            Err(err @ StorageError::Corrupt { .. }) => err.to_string(),
            Err(StorageError::OffsetOutOfRange { start, .. }) if offset < start => {
                format!("no snapshot in {} reaches offset {start}", log.dir().display())
            }
            Err(err) => return Err(err.into()),
        };
        match log.newest_snapshot()? {
            Some(newest) if offset < newest.end_offset => Ok(MetadataFetchResult::Snapshot(newest)),
            _ => {
                log.damage().report(&why);
                Ok(MetadataFetchResult::Records(Bytes::new()))
            }
        }
    }
}
