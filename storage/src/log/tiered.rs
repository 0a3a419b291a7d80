//! The local part of a tiered log: the files that go into remote storage, and the beginning of a replica above it.
//!
//! ```text
//! start_offset <= local_start_offset <= end_offset
//!      | only in remote storage | on this disk |
//! ```
//!
//! The leader epochs reach back to the start offset, because they tell which remote segments belong to this log.

use std::{collections::BTreeMap, io, sync::Arc};

use bytes::Bytes;

use super::{Log, Tail};
use crate::{
    aborted::Aborted,
    checkpoint,
    disk::{File, Mode},
    epochs::Epochs,
    error::Error,
    files::{Handle, file_name, read_small},
    producers::Producers,
    recovery::{EPOCHS, SNAPSHOT},
    segment::{Active, Segment},
};

/// A segment on this disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalSegment {
    pub base_offset: i64,
    /// The next segment's base offset, or the end of the log.
    pub next_offset: i64,
    pub size_bytes: u64,
    /// Of its newest record, or of its file if the records have none. In ms since the epoch.
    pub largest_timestamp: i64,
}

/// The files of a sealed segment, as Apache Kafka copies them.
#[derive(Debug)]
pub struct SegmentFiles {
    /// Stays readable if the segment is deleted.
    pub log: Arc<dyn File>,
    pub offset_index: Bytes,
    pub time_index: Bytes,
    /// `None` if no aborted transaction ends in the segment.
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
    /// The offset at which its leader epochs begin. `None` if there are none, or they are damaged.
    #[doc(hidden)]
    pub fn start_offset(&self) -> Option<i64> {
        Some(checkpoint::parse_epochs(&self.leader_epochs).ok()?.first()?.1)
    }
}

impl Log {
    /// The first offset that can be read from this disk. It differs from the start offset only in a tiered log.
    pub fn local_start_offset(&self) -> i64 {
        let view = self.view();
        view.start_offset.max(view.first_base_offset())
    }

    /// The segment that holds `offset`, and all later ones. The last is the active one. May wait for the disk.
    pub fn local_segments(&self, offset: i64) -> Result<Vec<LocalSegment>, Error> {
        let mut next_offset = self.end_offset();
        let mut found = Vec::new();
        for (segment, size_bytes) in self.snapshot_of_segments().1.into_iter().rev() {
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

    /// When the segment was last written, in ms since the epoch. [`Error::Gone`] if the log no longer has it.
    pub fn modified(&self, local: &LocalSegment) -> Result<i64, Error> {
        self.segment_of(local)?.modified()
    }

    /// The files of a sealed segment. Waits for the disk. [`Error::Gone`] if the log no longer has it.
    pub fn segment_files(&self, local: &LocalSegment, now: i64) -> Result<SegmentFiles, Error> {
        // Loading completes what a crash may have lost of the index of aborted transactions.
        self.load_producers(now)?;
        let state = self.state_at(local.next_offset, now)?;
        let segment = self.segment_of(local)?;
        self.check_end(&segment, local.next_offset)?;
        let place = &self.place;
        let volume = &self.place.volume;
        let read = |handle: &Handle| {
            let bytes = handle.ask("read", place, |path| {
                read_small(place.disk(), path)?.ok_or(io::ErrorKind::NotFound.into())
            });
            bytes.map(Bytes::from)
        };
        let aborted = segment.aborted()?;
        let log = segment.log.ask("open", place, |path| volume.open(path, Mode::Open));
        Ok(SegmentFiles {
            log: log?.into(),
            offset_index: read(&segment.offsets.handle)?,
            time_index: read(&segment.times.handle)?,
            txn_index: (!aborted.is_empty())
                .then(|| aborted.iter().flat_map(Aborted::encode).collect()),
            state,
        })
    }

    /// The state at the base offset of a segment. A missing or damaged snapshot is made again from the batches before it.
    pub fn state_at(&self, offset: i64, now: i64) -> Result<LogState, Error> {
        let mut epochs = self.view().epochs.clone();
        epochs.truncate_from_end(offset);
        let snapshot = match self.read_snapshot(offset)? {
            Some(snapshot) => snapshot,
            None => {
                let _one = self.removing();
                self.rebuild_snapshot(offset, now)?
            }
        };
        Ok(LogState {
            offset,
            leader_epochs: checkpoint::render_epochs(epochs.entries()).into(),
            producer_snapshot: snapshot.into(),
        })
    }

    fn segment_of(&self, local: &LocalSegment) -> Result<Arc<Segment>, Error> {
        let segment = self.view().segments.get(&local.base_offset).cloned();
        // Compaction or truncation may have left another segment at this offset.
        let segment = segment.filter(|segment| segment.size() == local.size_bytes);
        segment.ok_or_else(|| Error::Gone {
            path: self.place.path(&file_name(local.base_offset, "log")),
        })
    }

    /// Deletes all records of a tiered log. It then starts at `start_offset`, and its local part at `state.offset`. After a crash
    /// it is either whole, or has no records and ends at `start_offset`.
    ///
    /// # Errors
    /// [`Error::InvalidRecord`] if the state cannot be used. Nothing has changed then.
    pub fn begin_at(&self, start_offset: i64, state: &LogState, now: i64) -> Result<(), Error> {
        let invalid = |reason| Error::InvalidRecord { reason };
        let offset = state.offset;
        if self.config().tiering.is_none() || offset <= start_offset {
            return Err(invalid("the log has no part in remote storage"));
        }
        let epochs = checkpoint::parse_epochs(&state.leader_epochs);
        let mut epochs = Epochs::new(epochs.map_err(|_| invalid("the leader epochs are damaged"))?);
        epochs.truncate_from_end(offset);
        epochs.truncate_from_start(start_offset);
        Producers::decode(&state.producer_snapshot)
            .map_err(|_| invalid("the producer snapshot is damaged"))?;

        let _alone = self.hold_segments_to_rewrite()?;
        let mut writer = self.writer()?;
        self.start_over(&mut writer, start_offset, &Producers::default(), &mut |_| (), now)?;
        // Beside the new segment, the empty one would make the remote records look like a gap.
        let empty = Arc::clone(&writer.active.segment);
        empty.mark_deleted()?;
        empty.remove()?;
        // The new segment comes last, because recovery discards these files without it.
        let rendered = checkpoint::render_epochs(epochs.entries());
        for (name, content) in
            [(EPOCHS, &rendered[..]), (&file_name(offset, SNAPSHOT), &state.producer_snapshot)]
        {
            let replace = |path: &_| checkpoint::replace(self.place.disk(), path, content);
            self.place.at("write", name, replace)?;
        }
        writer.active = Active::create(&self.place, offset, &self.config(), now)?;
        writer.next_offset = offset;
        writer.snapshots.insert(offset);
        self.place.sync_dir()?;
        let mut view = self.view_mut();
        view.segments = BTreeMap::from([(offset, Arc::clone(&writer.active.segment))]);
        view.end_offset = offset;
        view.flushed_offset = offset;
        view.recovery_point = offset;
        view.epochs = epochs;
        view.tail = Tail::default();
        view.assert_matches(&writer);
        Ok(())
    }

    /// Adds leader epochs that lie before the known ones, after the loss of `leader-epoch-checkpoint`. `earlier` ascends.
    pub fn prepend_epochs(&self, earlier: &[(i32, i64)]) -> Result<(), Error> {
        let mut writer = self.writer()?;
        let mut view = self.view_mut();
        view.epochs = Epochs::new([earlier, view.epochs.entries()].concat());
        let start_offset = view.start_offset;
        view.epochs.truncate_from_start(start_offset);
        drop(view);
        self.write_epochs(&mut writer)
    }

    /// Lowers the start offset to the first leader epoch. The two differ if this log was tiered, and was opened with older metadata in
    /// which it is not. Nobody has deleted its remote records then.
    pub(super) fn restore_start_offset(&self) {
        let Ok(_writer) = self.writer() else {
            return;
        };
        let mut view = self.view_mut();
        if let Some(&(_, first)) = view.epochs.entries().first() {
            view.start_offset = view.start_offset.min(first);
        }
    }

    /// Follows a change of `remote.storage.enable`. A log that is no longer tiered gives up the records that are only remote.
    pub(super) fn switch_tiering(&self) -> Result<(), Error> {
        if self.config().tiering.is_none() {
            self.delete_records(self.local_start_offset())?;
        }
        let _writer = self.writer()?;
        self.note_start_offset();
        Ok(())
    }
}
