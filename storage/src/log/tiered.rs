//! The local part of a tiered log. It supplies the files that are copied to remote storage, and lets a replica begin its local log at the
//! end of a remote segment.
//!
//! ```text
//! start_offset <= local_start_offset <= end_offset
//!      | only in remote storage | on this disk |
//! ```
//!
//! The leader epochs reach back to the start offset, because they tell which remote segments belong to this log.

use std::{io, sync::Arc};

use bytes::Bytes;

use super::{
    Log, holes::HoleDetector, producer_snapshots::SnapshotFile, removal_guard::RemovalGuard,
    truncation::Truncation,
};
use crate::{
    aborted::AbortedTxn,
    checkpoint,
    disk::{File, OpenMode},
    epochs::LeaderEpochCache,
    error::Error,
    files::{FileHandle, file_name, read_small},
    producers::ProducerTable,
    recovery::EPOCHS_FILE,
    segment::{ActiveSegment, Segment},
};

/// An empty file in the folder of a tiered log. It explains the missing oldest segments if the log is opened with metadata from a backup,
/// in which its topic is not tiered.
const MARKER_FILE: &str = "sordini-tiered";

/// A segment on this disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalSegment {
    pub base_offset: i64,
    /// The next segment's base offset, or the end of the log.
    pub next_offset: i64,
    pub size_bytes: u64,
    /// The largest timestamp of its records, or the time of its file if they have none, in ms since the epoch.
    pub largest_timestamp: i64,
}

/// The files of a sealed segment, as Apache Kafka copies them.
#[derive(Debug)]
pub struct SegmentFiles {
    /// The `.log` file, which stays readable if the segment is deleted.
    pub log: Arc<dyn File>,
    pub offset_index: Bytes,
    pub time_index: Bytes,
    /// The transaction index, unless no aborted transaction ends in the segment.
    pub txn_index: Option<Bytes>,
    /// The state at the segment's end.
    pub state: LogState,
}

/// The state that a log needs to go on at an offset without the records before it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogState {
    pub offset: i64,
    /// A `leader-epoch-checkpoint` with the epochs that begin below `offset`.
    pub leader_epochs: Bytes,
    /// The `.snapshot` file at `offset`.
    pub producer_snapshot: Bytes,
}

impl LogState {
    /// Returns the offset at which the leader epochs begin, or `None` if there are none or they are damaged.
    pub fn start_offset(&self) -> Option<i64> {
        Some(checkpoint::parse_epochs(&self.leader_epochs).ok()?.first()?.1)
    }
}

/// The operations on a log that tiered storage uses.
pub(super) struct TieredLog<'a> {
    log: &'a Log,
}

impl<'a> TieredLog<'a> {
    pub(super) fn new(log: &'a Log) -> Self {
        Self { log }
    }

    pub(super) fn local_segments(&self, offset: i64) -> Result<Vec<LocalSegment>, Error> {
        let mut next_offset = self.log.end_offset();
        let (_, segments) = self.log.view().start_offset_and_segments();
        let mut found = Vec::new();
        for (segment, size_bytes) in segments.into_iter().rev() {
            found.push(LocalSegment {
                base_offset: segment.base_offset,
                next_offset,
                size_bytes,
                largest_timestamp: segment.largest_timestamp()?,
            });
            next_offset = segment.base_offset;
            if segment.base_offset <= offset {
                break;
            }
        }
        found.reverse();
        Ok(found)
    }

    /// Fails with [`Error::Gone`] if the log no longer has the segment.
    pub(super) fn segment(&self, local: &LocalSegment) -> Result<Arc<Segment>, Error> {
        let segment = self.log.view().segments().get(&local.base_offset).cloned();
        // Compaction or truncation may have left another segment at this offset.
        segment.filter(|segment| segment.size() == local.size_bytes).ok_or_else(|| Error::Gone {
            path: self.log.folder.path(&file_name(local.base_offset, "log")),
        })
    }

    pub(super) fn segment_files(
        &self,
        local: &LocalSegment,
        now: i64,
    ) -> Result<SegmentFiles, Error> {
        // Loading restores the entries of the transaction index that a crash has lost.
        self.log.load_producers(now)?;
        let state = self.state_at(local.next_offset, now)?;
        let segment = self.segment(local)?;
        HoleDetector::new(self.log).check(&segment, local.next_offset)?;
        let folder = &self.log.folder;
        let read = |handle: &FileHandle| {
            let bytes = handle.with_path("read", folder, |path| {
                read_small(folder.disk(), path)?.ok_or(io::ErrorKind::NotFound.into())
            });
            bytes.map(Bytes::from)
        };
        let aborted = segment.aborted()?;
        let log = segment
            .log
            .with_path("open", folder, |path| folder.volume.open(path, OpenMode::Open))?;
        Ok(SegmentFiles {
            log: log.into(),
            offset_index: read(&segment.offset_index.handle)?,
            time_index: read(&segment.time_index.handle)?,
            txn_index: (!aborted.is_empty())
                .then(|| aborted.iter().flat_map(AbortedTxn::encode).collect()),
            state,
        })
    }

    pub(super) fn state_at(&self, offset: i64, now: i64) -> Result<LogState, Error> {
        let mut epochs = self.log.view().epochs().clone();
        epochs.truncate_from_end(offset);
        let snapshot = match SnapshotFile::new(&self.log.folder, offset).read_valid()? {
            Some(snapshot) => snapshot,
            None => RemovalGuard::lock(self.log).rebuild_snapshot(offset, now)?,
        };
        Ok(LogState {
            offset,
            leader_epochs: checkpoint::render_epochs(epochs.entries()).into(),
            producer_snapshot: snapshot.into(),
        })
    }

    pub(super) fn begin_at(
        &self,
        start_offset: i64,
        state: &LogState,
        now: i64,
    ) -> Result<(), Error> {
        let log = self.log;
        let folder = &log.folder;
        let invalid = |reason| Error::InvalidRecord { reason };
        let offset = state.offset;
        if log.settings().tiering.is_none() || offset <= start_offset {
            return Err(invalid("the log has no part in remote storage"));
        }
        let entries = checkpoint::parse_epochs(&state.leader_epochs)
            .map_err(|_| invalid("the leader epochs are damaged"))?;
        let mut epochs = LeaderEpochCache::new(entries);
        epochs.truncate_from_end(offset);
        epochs.truncate_from_start(start_offset);
        ProducerTable::decode(&state.producer_snapshot)
            .map_err(|_| invalid("the producer snapshot is damaged"))?;

        let _segments = log.lock_segments_outside_journal()?;
        let mut writer = log.writer()?;
        Truncation::new(log, now).reset_to(&mut writer, start_offset, &ProducerTable::default())?;
        // The reset has left an empty segment at the start offset. It is removed, or the remote records would look like a gap between it
        // and the new segment.
        let empty = Arc::clone(&writer.active().segment);
        empty.mark_deleted()?;
        empty.remove()?;
        // The epochs and the snapshot are written before the new segment is created. After a crash in between, recovery discards both.
        let rendered = checkpoint::render_epochs(epochs.entries());
        folder.with_path("write", EPOCHS_FILE, |path| {
            checkpoint::replace(folder.disk(), path, &rendered)
        })?;
        writer.snapshots_mut().replace(folder, offset, &state.producer_snapshot)?;
        writer.resume(ActiveSegment::create(folder, offset, &log.settings(), now)?, offset);
        folder.sync_dir()?;
        let mut view = log.view_mut();
        view.reset(start_offset, &writer.active().segment, epochs);
        view.assert_ends_with(writer.active(), writer.next_offset());
        Ok(())
    }

    pub(super) fn prepend_epochs(&self, earlier: &[(i32, i64)]) -> Result<(), Error> {
        let mut writer = self.log.writer()?;
        let mut view = self.log.view_mut();
        let mut epochs = LeaderEpochCache::new([earlier, view.epochs().entries()].concat());
        epochs.truncate_from_start(view.start_offset());
        *view.epochs_mut() = epochs;
        drop(view);
        writer.write_epochs()
    }

    /// Lowers the start offset to the offset at which the first leader epoch begins. A tiered log that was opened with stale cluster
    /// metadata, from before tiering was enabled, has taken its first local segment as its start. Its leader epochs still begin at the true
    /// start offset, and the remote records from there on have not been deleted.
    pub(super) fn restore_start_offset(&self) {
        if let Ok(_writer) = self.log.writer() {
            self.log.view_mut().lower_start_offset_to_first_epoch();
        }
    }

    /// Applies a change of `remote.storage.enable`. A log that is no longer tiered gives up the records that are only remote.
    pub(super) fn apply_tiering_change(&self) -> Result<(), Error> {
        if self.log.settings().tiering.is_none() {
            self.log.delete_records(self.log.local_start_offset())?;
            self.log.folder.remove(MARKER_FILE)?;
        } else {
            self.write_marker();
        }
        self.log.writer()?.report_start_offset();
        Ok(())
    }

    /// A failure is ignored, because a tiered log on a full disk must open and free space. The next start tries again.
    pub(super) fn write_marker(&self) {
        let folder = &self.log.folder;
        let _ = folder.disk().open(&folder.path(MARKER_FILE), OpenMode::Create);
    }

    pub(super) fn has_marker(&self) -> bool {
        let folder = &self.log.folder;
        folder.disk().open_to_read(&folder.path(MARKER_FILE)).is_ok()
    }
}
