//! One partition of a Fetch whose offset is in remote storage.

use std::{sync::Arc, time::Duration};

use replication::partition::{Isolation, Partition};

use crate::{
    broker::{Broker, fetch_sessions::FetchPosition},
    request::Error,
    services::tiering::{RemoteRead, RemoteRecords, Tiering},
};

pub(super) struct Remote {
    tiering: Tiering,
    partition: Arc<Partition>,
    wanted: RemoteRead,
    /// The records that fit into the response, and the offset after them. `None` while they are being read.
    found: Option<(RemoteRecords, i64)>,
}

impl Remote {
    /// Takes the records if they have arrived, and otherwise starts their read unless it is running. Their arrival wakes the partition's
    /// readers.
    pub(super) fn poll(
        broker: &Arc<Broker>,
        partition: &Arc<Partition>,
        position: &FetchPosition,
        (room_bytes, min_one): (usize, bool),
        isolation: Isolation,
    ) -> Result<Self, Error> {
        let tiering = broker.tiering().ok_or(Error::RemoteUnavailable)?;
        let wanted = RemoteRead {
            offset: position.offset,
            // The next response may have more room than this one.
            max_bytes: usize::try_from(position.max_bytes).unwrap_or(0),
            isolation,
        };
        let found = tiering.poll_read(partition, wanted)?.and_then(|mut records| {
            let next_offset = records.truncate(room_bytes, min_one)?;
            Some((records, next_offset))
        });
        let partition = Arc::clone(partition);
        Ok(Self { tiering: tiering.clone(), partition, wanted, found })
    }

    pub(super) fn size(&self) -> usize {
        self.found.as_ref().map_or(0, |(records, _)| records.bytes.len())
    }

    pub(super) fn max_wait(&self) -> Duration {
        self.tiering.setting(|it| it.fetch_max_wait)
    }

    /// Takes the records for the response, and begins to read the next ones.
    pub(super) fn claim(self) -> Option<RemoteRecords> {
        let (records, next_offset) = self.found?;
        self.tiering.claim(&self.partition, self.wanted, Some(next_offset));
        Some(records)
    }
}
