//! One partition of a Fetch whose offset is in remote storage.

use std::{sync::Arc, time::Duration};

use host::request::Error;
use replication::partition::{FetchIsolation, Partition};
use tiering::{RemoteRead, RemoteRecords, Tiering};

use super::partition_read::ReadLimit;
use crate::broker::{Broker, fetch_sessions::FetchPosition};

pub(super) struct RemoteFetch {
    tiering: Tiering,
    partition: Arc<Partition>,
    request: RemoteRead,
    /// The records that fit into the response, and the offset after them. This is `None` while they are being read.
    records_and_next_offset: Option<(RemoteRecords, i64)>,
}

impl RemoteFetch {
    /// Takes the records if they have arrived, and otherwise starts their read unless it is running. Their arrival wakes the partition's
    /// readers.
    pub(super) fn poll(
        broker: &Arc<Broker>,
        partition: &Arc<Partition>,
        position: &FetchPosition,
        limit: ReadLimit,
        isolation: FetchIsolation,
    ) -> Result<Self, Error> {
        let tiering = broker.tiering().ok_or(Error::RemoteUnavailable)?;
        let request = RemoteRead {
            offset: position.offset,
            // The read uses the partition's limit, not the room left in this response: a later response with more room may get the records.
            max_bytes: usize::try_from(position.max_bytes).unwrap_or(0),
            isolation,
        };
        let records_and_next_offset =
            tiering.poll_read(partition, request)?.and_then(|mut records| {
                let next_offset = records.truncate(limit.max_bytes, limit.min_one_batch)?;
                Some((records, next_offset))
            });
        let partition = Arc::clone(partition);
        Ok(Self { tiering: tiering.clone(), partition, request, records_and_next_offset })
    }

    pub(super) fn size(&self) -> usize {
        self.records_and_next_offset.as_ref().map_or(0, |(records, _)| records.bytes.len())
    }

    pub(super) fn max_wait(&self) -> Duration {
        self.tiering.setting(|settings| settings.fetch_max_wait)
    }

    /// Takes the records for the response, and begins to read the next ones.
    pub(super) fn take_records(self) -> Option<RemoteRecords> {
        let (records, next_offset) = self.records_and_next_offset?;
        self.tiering.claim(&self.partition, self.request, Some(next_offset));
        Some(records)
    }
}
