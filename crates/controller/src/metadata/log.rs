//! `__cluster_metadata-0`: the log of committed metadata records, and its snapshots.
//!
//! Only committed batches are appended, so its end is its high watermark. The leader epoch is Raft's term. A term starts with a
//! LeaderChange control batch, as in KRaft.

use std::{
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use cluster::ClusterImage;
use protocol::batch::Batch;
use storage::{config::LogSettings, disk::Disk, log::Log};

use super::{
    batches::replay,
    damage::{self, DamageSignal, READ_SIZE},
    snapshot::{SnapshotFile, SnapshotId},
    tail,
};
use crate::error::Error;

pub const TOPIC: &str = "__cluster_metadata";

/// The name of the metadata log's folder in a log directory.
pub const LOG_NAME: &str = "__cluster_metadata-0";

/// The topic id of the metadata log, which is the same in every cluster.
pub const TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(1);

/// The retention of the metadata log. The newest snapshot and the log after it are always kept.
#[derive(Debug, Clone, Copy)]
pub struct MetadataRetention {
    /// The largest size of the log and its snapshots together (`metadata.max.retention.bytes`).
    pub bytes: u64,
    /// The greatest age of a snapshot (`metadata.max.retention.ms`). A negative value means no limit.
    pub ms: i64,
}

/// A controller's metadata log, with the snapshots in its folder.
pub(crate) struct MetadataLog {
    log: Arc<Log>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    history: MetadataRetention,
    /// The size of the batches that no snapshot covers.
    growth: AtomicU64,
    damage: DamageSignal,
}

impl MetadataLog {
    pub(crate) fn new(
        log: Arc<Log>,
        disk: Arc<dyn Disk>,
        dir: &Path,
        history: MetadataRetention,
    ) -> Result<MetadataLog, Error> {
        SnapshotFile::remove_unfinished(&*disk, dir)?;
        Ok(MetadataLog {
            log,
            disk,
            dir: dir.to_owned(),
            history,
            growth: AtomicU64::new(0),
            damage: DamageSignal::default(),
        })
    }

    /// The bytes appended since the last snapshot began.
    pub(crate) fn size_since_snapshot(&self) -> u64 {
        self.growth.load(Relaxed)
    }

    pub(crate) fn begin_snapshot(&self) {
        self.growth.store(0, Relaxed);
    }

    pub(crate) fn damage(&self) -> &DamageSignal {
        &self.damage
    }

    pub(crate) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub(crate) fn shared_disk(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.log.end_offset()
    }

    pub(crate) fn latest_epoch(&self) -> i32 {
        self.log.latest_epoch().unwrap_or(0)
    }

    /// The epoch of the record before `offset`, or 0 if there is none.
    pub(crate) fn epoch_before(&self, offset: i64) -> i32 {
        self.log.epoch_at(offset - 1).unwrap_or(0)
    }

    pub(crate) fn newest_snapshot(&self) -> Result<Option<SnapshotId>, Error> {
        let snapshots = SnapshotFile::list(self.disk(), &self.dir)?;
        // The snapshot at offset 0 is ignored, because it has only bootstrap records and no state.
        let newest = snapshots.last().filter(|it| 0 < it.end_offset);
        Ok(newest.map(SnapshotFile::id))
    }

    /// The epoch at the log start offset, or `None` if the log has all records. The log cannot tell where earlier epochs end.
    pub(crate) fn start_epoch(&self) -> Result<Option<i32>, Error> {
        let start = self.log.start_offset();
        if start == 0 {
            return Ok(None);
        }
        let snapshots = SnapshotFile::list(self.disk(), &self.dir)?;
        let first = snapshots.iter().find(|it| start <= it.end_offset);
        // The lower epoch counts, because a log that begins with a snapshot's tail can have earlier epochs than that snapshot.
        let first_in_log = self.log.epoch_at(start).unwrap_or(i32::MAX);
        Ok(first.map(|it| it.epoch.min(first_in_log)))
    }

    /// Returns a chunk of a snapshot, and its total size. The file is checked before the first chunk: a damaged one counts as missing.
    pub(crate) fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        size_max: usize,
    ) -> Result<Option<(Bytes, u64)>, Error> {
        let snapshots = SnapshotFile::list(self.disk(), &self.dir)?;
        let Some(found) = snapshots.iter().find(|it| it.id() == id) else {
            return Ok(None);
        };
        if position == 0
            && let Err(err) = found.check(self.disk())
        {
            // Only the newest snapshot needs replacing, because brokers that retry are sent to it.
            if snapshots.last() == Some(found) {
                self.damage.report(&err);
            }
            return Ok(None);
        }
        found.part(self.disk(), position, size_max).map(Some)
    }

    /// Appends a committed batch, and returns its base offset.
    pub(crate) fn append(&self, batch: &Batch, epoch: i32) -> Result<i64, Error> {
        // Use the batch's timestamp and not the clock, so that segments roll at the same offset on every controller.
        let now = batch.header().max_timestamp;
        let appended = self.log.append(batch, epoch, now)?;
        self.growth.fetch_add(batch.bytes().len() as u64, Relaxed);
        Ok(appended.base_offset)
    }

    /// Continues the log after snapshot `id`. If the log ends before the snapshot does, the snapshot's tail replaces it.
    pub(crate) fn continue_after(&self, id: SnapshotId) -> Result<(), Error> {
        if self.end_offset() < id.end_offset {
            self.restart_with_tail(id)?;
        }
        self.note_epoch(id.epoch)
    }

    /// Replaces all records by the [`tail`] of snapshot `id`, which may be empty. Until it has completed, the snapshot is newer than the
    /// log, so the next start repeats it.
    fn restart_with_tail(&self, id: SnapshotId) -> Result<(), Error> {
        let batches = tail::load(self.disk(), &self.dir, id)?;
        let first = batches.first().map(Batch::header);
        let start = first.map_or(id.end_offset, |it| it.base_offset);
        self.log.truncate_fully(start, 0)?;
        self.begin_snapshot();
        if let Some(first) = first {
            self.log.append_assigned(&batches, first.max_timestamp)?;
            self.flush()?;
        }
        tail::remove(self.disk(), &self.dir)
    }

    /// Replaces the log and all other snapshots with a snapshot that is newer than the log, if there is one, as in Apache Kafka. The
    /// discarded records may never have been committed.
    pub(crate) fn reset_to_newer_snapshot(&self) -> Result<(), Error> {
        let snapshots = SnapshotFile::list(self.disk(), &self.dir)?;
        let position = |it: &&SnapshotFile| (it.epoch, it.end_offset);
        let Some(newest) = snapshots.iter().max_by_key(position) else {
            return Ok(());
        };
        let end = self.end_offset();
        // An empty log has no epoch of its own. An interrupted takeover may have left a stale second snapshot at the same offset.
        let has_records = self.log.start_offset() < end;
        let epoch = if has_records { self.epoch_before(end) } else { -1 };
        let is_newer = (epoch, end) < position(&newest);
        if is_newer
            && self.log.start_offset().max(1) <= newest.end_offset
            && newest.is_intact(self.disk())?
        {
            self.begin_at(Some(newest))?;
        }
        Ok(())
    }

    /// Removes all records, and all snapshots except the one at offset 0.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        self.begin_at(None)
    }

    fn begin_at(&self, kept: Option<&SnapshotFile>) -> Result<(), Error> {
        for snapshot in SnapshotFile::list(self.disk(), &self.dir)? {
            // The snapshot at offset 0 is kept, because it has the cluster's bootstrap records.
            if 0 < snapshot.end_offset && Some(&snapshot) != kept {
                snapshot.remove(self.disk())?;
            }
        }
        let synced = self.disk.sync_dir(&self.dir);
        synced.map_err(|source| Error::io("fsync", &self.dir, source))?;
        let (end_offset, epoch) = kept.map_or((0, 0), |it| (it.end_offset, it.epoch));
        self.restart_with_tail(SnapshotId { end_offset, epoch })?;
        self.note_epoch(epoch)
    }

    /// Tells a log that is empty after a snapshot which epoch ends at its start offset.
    fn note_epoch(&self, epoch: i32) -> Result<(), Error> {
        if self.log.latest_epoch().is_none() && 0 < self.end_offset() {
            self.log.assign_epoch(epoch)?;
        }
        Ok(())
    }

    pub(crate) fn truncate(&self, to: i64) -> Result<(), Error> {
        // The time is 0, because no timestamp of the log depends on when it was truncated.
        self.log.truncate(to, 0)?;
        Ok(())
    }

    /// Truncates the log at its first damaged batch at or after `from`.
    pub(crate) fn truncate_at_damage(&self, from: i64) -> Result<(), Error> {
        damage::truncate_at_damage(&self.log, &self.dir, from)
    }

    pub(crate) fn flush(&self) -> Result<(), Error> {
        self.log.flush()?;
        Ok(())
    }

    pub(crate) fn close(&self) -> Result<(), Error> {
        Ok(self.log.close()?)
    }

    /// Builds the image from the newest intact snapshot and the log after it.
    pub(crate) fn load(&self, cluster_id: &str) -> Result<ClusterImage, Error> {
        let end = self.end_offset();
        let mut image = ClusterImage::empty(cluster_id);
        for snapshot in SnapshotFile::list(self.disk(), &self.dir)?.iter().rev() {
            // `kafka-storage format` leaves a snapshot at offset 0, which has only bootstrap records.
            let has_state = 0 < snapshot.end_offset && snapshot.end_offset <= end;
            if !has_state {
                continue;
            }
            if let Some(found) = snapshot.read(self.disk(), cluster_id)? {
                image = found;
                break;
            }
            self.damage.report(&snapshot.name());
        }
        if image.offset + 1 < self.log.start_offset() {
            return Err(Error::Corrupt(format!(
                "the metadata log starts at offset {}, and no snapshot reaches that far",
                self.log.start_offset()
            )));
        }
        // Reset the growth first. A takeover loads the log several times, and counting it each time could trigger a snapshot and retention.
        self.begin_snapshot();
        self.replay_to(&mut image, end)?;
        self.note_epoch(image.epoch)?;
        Ok(image)
    }

    fn replay_to(&self, image: &mut ClusterImage, end: i64) -> Result<(), Error> {
        while image.offset + 1 < end {
            let slice = self.log.read(image.offset + 1, READ_SIZE, true, end)?;
            let bytes = slice.read()?;
            self.growth.fetch_add(bytes.len() as u64, Relaxed);
            for batch in Batch::split(bytes).map_err(|err| Error::Corrupt(err.to_string()))? {
                let header = *batch.header();
                if image.offset < header.last_offset() {
                    replay(image, &batch, header.base_offset, header.leader_epoch)?;
                }
            }
        }
        Ok(())
    }

    /// Deletes the oldest snapshots while the retention limits are exceeded, and the log before the oldest remaining one.
    pub(crate) fn retain(&self, now: i64) -> Result<(), Error> {
        let disk = &*self.disk;
        let snapshots = SnapshotFile::list(disk, &self.dir)?;
        let mut size = self.log.size();
        for snapshot in &snapshots {
            size += snapshot.size(disk)?;
        }
        let mut oldest = 0;
        for snapshot in snapshots.iter().take(snapshots.len().saturating_sub(1)) {
            let age = now.saturating_sub(snapshot.written(disk)?);
            let is_old = 0 <= self.history.ms && self.history.ms <= age;
            if size <= self.history.bytes && !is_old {
                break;
            }
            size -= snapshot.size(disk)?;
            snapshot.remove(disk)?;
            oldest += 1;
        }
        let is_large = self.history.bytes < self.log.size();
        if let Some(snapshot) = snapshots.get(oldest)
            && (0 < oldest || is_large)
        {
            self.log.delete_records(snapshot.end_offset)?;
            // This deletes only the segments before the new start offset, because `log_settings` turns all other retention off.
            self.log.retain(self.end_offset(), now)?;
        }
        Ok(())
    }
}

/// Turns off retention by age and size: records are deleted only when a snapshot covers them.
pub(crate) fn log_settings(config: &LogSettings) -> LogSettings {
    LogSettings {
        retention_ms: -1,
        retention_bytes: -1,
        delete: true,
        compact: false,
        ..config.clone()
    }
}
