//! `__cluster_metadata-0`: the log of what the controllers agreed on, and its checkpoints.
//!
//! Only agreed batches are appended, so its end is its high watermark. The leader epoch is Raft's
//! term, and a term starts with a LeaderChange control batch, as Kafka's own quorum writes it.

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
use storage::{config::Config, disk::Disk, log::Log};

use super::{
    batches::fold,
    damage::{self, Damage, READ_SIZE},
    snapshot::{SnapshotFile, SnapshotId},
};
use crate::error::Error;

pub const TOPIC: &str = "__cluster_metadata";

/// The name of its folder in a log directory.
pub const LOG_NAME: &str = "__cluster_metadata-0";

/// The topic id that every cluster's metadata has.
pub const TOPIC_ID: uuid::Uuid = uuid::Uuid::from_u128(1);

/// How much of the metadata's past is kept: the newest checkpoint and the log after it always are.
#[derive(Debug, Clone, Copy)]
pub struct History {
    /// `metadata.max.retention.bytes`, of the log and its checkpoints together.
    pub bytes: u64,
    /// `metadata.max.retention.ms`, of a checkpoint; negative is for ever.
    pub ms: i64,
}

pub(crate) struct MetadataLog {
    log: Arc<Log>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    history: History,
    /// Bytes that no checkpoint has.
    grown: AtomicU64,
    damage: Damage,
}

impl MetadataLog {
    pub(crate) fn new(
        log: Arc<Log>,
        disk: Arc<dyn Disk>,
        dir: &Path,
        history: History,
    ) -> Result<MetadataLog, Error> {
        SnapshotFile::remove_unfinished(&*disk, dir)?;
        Ok(MetadataLog {
            log,
            disk,
            dir: dir.to_owned(),
            history,
            grown: AtomicU64::new(0),
            damage: Damage::default(),
        })
    }

    /// How much has been added since the last checkpoint was begun.
    pub(crate) fn size_after_checkpoint(&self) -> u64 {
        self.grown.load(Relaxed)
    }

    pub(crate) fn begin_checkpoint(&self) {
        self.grown.store(0, Relaxed);
    }

    pub(crate) fn damage(&self) -> &Damage {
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

    /// The epoch of what is right before `offset`; 0 before the first.
    pub(crate) fn epoch_before(&self, offset: i64) -> i32 {
        self.log.epoch_at(offset - 1).unwrap_or(0)
    }

    pub(crate) fn newest_snapshot(&self) -> Result<Option<SnapshotId>, Error> {
        let checkpoints = SnapshotFile::list(self.disk(), &self.dir)?;
        // The one at offset 0 says how to begin, and holds nothing.
        let newest = checkpoints.last().filter(|it| 0 < it.end_offset);
        Ok(newest.map(SnapshotFile::id))
    }

    /// The epoch at which the log begins, if it does not have all records. It cannot tell where earlier epochs end.
    pub(crate) fn start_epoch(&self) -> Result<Option<i32>, Error> {
        let start = self.log.start_offset();
        if start == 0 {
            return Ok(None);
        }
        let checkpoints = SnapshotFile::list(self.disk(), &self.dir)?;
        let first = checkpoints.iter().find(|it| start <= it.end_offset);
        Ok(first.map(|it| it.epoch))
    }

    /// A part of a snapshot, and its whole size. The file is checked before its first part: a damaged one counts as missing.
    pub(crate) fn read_snapshot(
        &self,
        id: SnapshotId,
        position: u64,
        size_max: usize,
    ) -> Result<Option<(Bytes, u64)>, Error> {
        let checkpoints = SnapshotFile::list(self.disk(), &self.dir)?;
        let Some(found) = checkpoints.iter().find(|it| it.id() == id) else {
            return Ok(None);
        };
        if position == 0
            && let Err(err) = found.check(self.disk())
        {
            // Brokers that ask again are sent to the newest one.
            if checkpoints.last() == Some(found) {
                self.damage.report(&err);
            }
            return Ok(None);
        }
        found.part(self.disk(), position, size_max).map(Some)
    }

    /// Appends an agreed batch and says at which offset.
    pub(crate) fn append(&self, batch: &Batch, epoch: i32) -> Result<i64, Error> {
        // The batch's own time, not the clock's: segments then roll at the same place everywhere.
        let now = batch.header().max_timestamp;
        let appended = self.log.append(batch, epoch, now)?;
        self.grown.fetch_add(batch.bytes().len() as u64, Relaxed);
        Ok(appended.base_offset)
    }

    /// The log goes on behind a checkpoint: what is missing before that is in the checkpoint alone.
    pub(crate) fn go_on_behind(&self, id: SnapshotId) -> Result<(), Error> {
        if self.end_offset() < id.end_offset {
            self.log.truncate_fully(id.end_offset, 0)?;
            self.begin_checkpoint();
        }
        self.note_epoch(id.epoch)
    }

    /// If a checkpoint is newer than the log, it takes the place of the log and of all other checkpoints, as in Apache Kafka. The
    /// records that go may never have been committed.
    pub(crate) fn yield_to_newest_checkpoint(&self) -> Result<(), Error> {
        let checkpoints = SnapshotFile::list(self.disk(), &self.dir)?;
        let place = |it: &&SnapshotFile| (it.epoch, it.end_offset);
        let Some(newest) = checkpoints.iter().max_by_key(place) else {
            return Ok(());
        };
        let end = self.end_offset();
        // An empty log has no epoch of its own. Its checkpoint may have a stale twin from a take-over that broke off.
        let has_records = self.log.start_offset() < end;
        let epoch = if has_records {
            self.epoch_before(end)
        } else {
            -1
        };
        let is_newer = (epoch, end) < place(&newest);
        if is_newer
            && self.log.start_offset().max(1) <= newest.end_offset
            && newest.is_whole(self.disk())?
        {
            self.begin_at(Some(newest))?;
        }
        Ok(())
    }

    /// Removes all records and all checkpoints.
    pub(crate) fn clear(&self) -> Result<(), Error> {
        self.begin_at(None)
    }

    fn begin_at(&self, kept: Option<&SnapshotFile>) -> Result<(), Error> {
        for checkpoint in SnapshotFile::list(self.disk(), &self.dir)? {
            // The one at offset 0 says how the cluster began.
            if 0 < checkpoint.end_offset && Some(&checkpoint) != kept {
                checkpoint.remove(self.disk())?;
            }
        }
        let synced = self.disk.sync_dir(&self.dir);
        synced.map_err(|source| Error::io("fsync", &self.dir, source))?;
        let (start, epoch) = kept.map_or((0, 0), |it| (it.end_offset, it.epoch));
        self.log.truncate_fully(start, 0)?;
        self.begin_checkpoint();
        self.note_epoch(epoch)
    }

    /// A log that is empty behind a checkpoint knows by this which epoch ends there.
    fn note_epoch(&self, epoch: i32) -> Result<(), Error> {
        if self.log.latest_epoch().is_none() && 0 < self.end_offset() {
            self.log.assign_epoch(epoch)?;
        }
        Ok(())
    }

    pub(crate) fn truncate(&self, to: i64) -> Result<(), Error> {
        // Nothing of the log's times depends on when it was cut.
        self.log.truncate(to, 0)?;
        Ok(())
    }

    /// Cuts the log before its first damaged batch at or behind `from`.
    pub(crate) fn cut_damage(&self, from: i64) -> Result<(), Error> {
        damage::cut_damage(&self.log, &self.dir, from)
    }

    pub(crate) fn flush(&self) -> Result<(), Error> {
        self.log.flush()?;
        Ok(())
    }

    pub(crate) fn close(&self) -> Result<(), Error> {
        Ok(self.log.close()?)
    }

    /// The image of everything in the log: from the newest whole checkpoint, then the log's rest.
    pub(crate) fn load(&self, cluster_id: &str) -> Result<ClusterImage, Error> {
        let end = self.end_offset();
        let mut image = ClusterImage::empty(cluster_id);
        for checkpoint in SnapshotFile::list(self.disk(), &self.dir)?.iter().rev() {
            // `kafka-storage format` leaves one at offset 0: how to begin, and no state yet.
            let has_state = 0 < checkpoint.end_offset && checkpoint.end_offset <= end;
            if !has_state {
                continue;
            }
            if let Some(found) = checkpoint.read(self.disk(), cluster_id)? {
                image = found;
                break;
            }
            self.damage.report(&checkpoint.name());
        }
        if image.offset + 1 < self.log.start_offset() {
            return Err(Error::Corrupt(format!(
                "the metadata log starts at {} and no checkpoint reaches that far",
                self.log.start_offset()
            )));
        }
        self.fold_to(&mut image, end)?;
        self.note_epoch(image.epoch)?;
        Ok(image)
    }

    fn fold_to(&self, image: &mut ClusterImage, end: i64) -> Result<(), Error> {
        while image.offset + 1 < end {
            let slice = self.log.read(image.offset + 1, READ_SIZE, true, end)?;
            let bytes = slice.read()?;
            self.grown.fetch_add(bytes.len() as u64, Relaxed);
            for batch in Batch::split(bytes).map_err(|err| Error::Corrupt(err.to_string()))? {
                let header = *batch.header();
                if image.offset < header.last_offset() {
                    fold(image, &batch, header.base_offset, header.leader_epoch)?;
                }
            }
        }
        Ok(())
    }

    /// Drops the oldest checkpoints, and the log before those that stay, while there is more history than
    /// wanted.
    pub(crate) fn retain(&self, now: i64) -> Result<(), Error> {
        let disk = &*self.disk;
        let checkpoints = SnapshotFile::list(disk, &self.dir)?;
        let mut size = self.log.size();
        for checkpoint in &checkpoints {
            size += checkpoint.size(disk)?;
        }
        let mut oldest = 0;
        for checkpoint in checkpoints.iter().take(checkpoints.len().saturating_sub(1)) {
            let age = now.saturating_sub(checkpoint.written(disk)?);
            let is_old = 0 <= self.history.ms && self.history.ms <= age;
            if size <= self.history.bytes && !is_old {
                break;
            }
            size -= checkpoint.size(disk)?;
            checkpoint.remove(disk)?;
            oldest += 1;
        }
        let is_large = self.history.bytes < self.log.size();
        if let Some(checkpoint) = checkpoints.get(oldest)
            && (0 < oldest || is_large)
        {
            self.log.delete_records(checkpoint.end_offset)?;
            // Removes the files that are behind the new start; see `log_config`.
            self.log.retain(self.end_offset(), now)?;
        }
        Ok(())
    }
}

/// Neither age nor size deletes anything from this log: only a checkpoint does, that has it.
pub(crate) fn log_config(config: &Config) -> Config {
    Config {
        retention_ms: -1,
        retention_bytes: -1,
        delete: true,
        compact: false,
        ..config.clone()
    }
}
