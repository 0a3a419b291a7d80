//! Snapshots: the cluster image in a file, so that a start need not replay the whole metadata log.
//!
//! ```text
//! 00000000000000004711-0000000003.checkpoint     all records before offset 4711; the last one has epoch 3
//!
//!   SnapshotHeader    control batch: the timestamp of the newest batch that the snapshot covers
//!   records           the records that rebuild the image, in batches
//!   SnapshotFooter    control batch: the file is complete
//! ```
//!
//! The format is Apache Kafka's. Offsets within the file start at 0. A file that is damaged or has no footer is skipped: an older
//! snapshot, or the log from its start, gives the same image.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::{Bytes, BytesMut};
use cluster::{ClusterImage, METADATA_VERSION};
use protocol::{
    batch::{Batch, BatchBuilder},
    records::{
        control::{ControlRecord, SnapshotFooterRecord, SnapshotHeaderRecord, VoterNode},
        metadata::MetadataRecord,
    },
};
use storage::disk::{Disk, File, OpenMode};

use super::{
    batches::{control_batch, replay},
    tail,
};
use crate::error::Error;

const SUFFIX: &str = ".checkpoint";

/// The bootstrap records of a cluster. `kafka-storage format` writes this file into the log directory itself, at least up to Kafka 4.x.
pub(crate) const BOOTSTRAP: &str = "bootstrap.checkpoint";

/// The suffix of a snapshot until it is complete.
const UNFINISHED: &str = ".checkpoint.tmp";

/// The approximate size of a batch in the file.
const BATCH_SIZE: usize = 1 << 20;

/// The id of a snapshot that covers all records before `end_offset`. `epoch` is the epoch of the last of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotId {
    pub end_offset: i64,
    pub epoch: i32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    pub(crate) end_offset: i64,
    pub(crate) epoch: i32,
    path: PathBuf,
    /// The [`tail`] that has arrived with this snapshot, until [`Self::finalize`] saves it.
    tail: Bytes,
}

impl SnapshotFile {
    fn at(path: PathBuf, end_offset: i64, epoch: i32) -> SnapshotFile {
        SnapshotFile { end_offset, epoch, path, tail: Bytes::new() }
    }

    /// The snapshots in `dir`, oldest first.
    pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotFile>, Error> {
        let entries = disk.list(dir).map_err(|source| Error::io("list", dir, source))?;
        let mut found: Vec<SnapshotFile> =
            entries.iter().filter_map(|entry| SnapshotFile::named(dir, &entry.name)).collect();
        found.sort_by_key(|snapshot| (snapshot.end_offset, snapshot.epoch));
        Ok(found)
    }

    /// The `bootstrap.checkpoint` in `log_dir`, if there is one.
    pub(crate) fn bootstrap(
        disk: &dyn Disk,
        log_dir: &Path,
    ) -> Result<Option<SnapshotFile>, Error> {
        let entries = disk.list(log_dir).map_err(|source| Error::io("list", log_dir, source))?;
        let is_there = entries.iter().any(|entry| entry.name == BOOTSTRAP);
        Ok(is_there.then(|| SnapshotFile::at(log_dir.join(BOOTSTRAP), 0, 0)))
    }

    /// A snapshot that another voter is sending. It has a temporary name until [`Self::finalize`].
    pub(crate) fn incoming(dir: &Path, id: SnapshotId) -> SnapshotFile {
        let SnapshotId { end_offset, epoch } = id;
        let name = format!("{end_offset:020}-{epoch:010}.arriving{UNFINISHED}");
        SnapshotFile::at(dir.join(name), end_offset, epoch)
    }

    pub(crate) fn with_tail(self, tail: Bytes) -> SnapshotFile {
        SnapshotFile { tail, ..self }
    }

    /// Creates the file, empty.
    pub(crate) fn create(&self, disk: &dyn Disk) -> Result<Arc<dyn File>, Error> {
        let file = disk.open(&self.path, OpenMode::Replace);
        Ok(file.map_err(|err| self.failed("create", err))?.into())
    }

    /// Saves the tail of a complete, fsynced snapshot, and renames the snapshot to its final name.
    pub(crate) fn finalize(&self, disk: &dyn Disk, dir: &Path) -> Result<SnapshotFile, Error> {
        if !self.tail.is_empty() {
            tail::save(disk, dir, &self.tail)?;
        }
        let path = dir.join(self.name());
        let renamed = disk.rename(&self.path, &path);
        renamed.and_then(|()| disk.sync_dir(dir)).map_err(|err| self.failed("rename", err))?;
        Ok(SnapshotFile::at(path, self.end_offset, self.epoch))
    }

    pub(crate) fn named(dir: &Path, name: &str) -> Option<SnapshotFile> {
        let (end_offset, epoch) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        if end_offset.len() != 20 || epoch.len() != 10 {
            return None;
        }
        let end_offset = end_offset.parse().ok()?;
        let epoch = epoch.parse().ok()?;
        Some(SnapshotFile::at(dir.join(name), end_offset, epoch))
    }

    pub(crate) fn name(&self) -> String {
        file_name(self.end_offset, self.epoch)
    }

    pub(crate) fn write(
        disk: &dyn Disk,
        dir: &Path,
        image: &ClusterImage,
    ) -> Result<SnapshotFile, Error> {
        let end_offset = image.offset + 1;
        let epoch = image.epoch;
        let path = dir.join(file_name(end_offset, epoch));
        write_image(disk, &path, image)?;
        Ok(SnapshotFile::at(path, end_offset, epoch))
    }

    /// Writes `image` under a temporary name. A restart before [`Self::finalize`] removes the file.
    pub(crate) fn write_temporary(
        disk: &dyn Disk,
        dir: &Path,
        image: &ClusterImage,
    ) -> Result<SnapshotFile, Error> {
        let id = SnapshotId { end_offset: image.offset + 1, epoch: image.epoch };
        let snapshot = SnapshotFile::incoming(dir, id);
        write_image(disk, &snapshot.path, image)?;
        Ok(snapshot)
    }

    /// Writes `image` under a name that no program reads or removes, and returns the path.
    pub(crate) fn write_copy(
        disk: &dyn Disk,
        dir: &Path,
        image: &ClusterImage,
    ) -> Result<PathBuf, Error> {
        let name = file_name(image.offset + 1, image.epoch.max(0));
        let path = dir.join(format!("{name}.replaced"));
        write_image(disk, &path, image)?;
        Ok(path)
    }

    /// Reads the image. Logs a warning and returns `None` if the file is damaged or incomplete.
    pub(crate) fn read(
        &self,
        disk: &dyn Disk,
        cluster_id: &str,
    ) -> Result<Option<ClusterImage>, Error> {
        let bytes = self.bytes(disk)?;
        match snapshot_image(&bytes, self.id(), cluster_id) {
            Some(image) => Ok(Some(image)),
            None => {
                tracing::warn!(path = %self.path.display(), "skipping a damaged snapshot");
                Ok(None)
            }
        }
    }

    /// Whether the file decodes to an image.
    pub(crate) fn is_intact(&self, disk: &dyn Disk) -> Result<bool, Error> {
        Ok(self.read(disk, "")?.is_some())
    }

    /// Checks that a broker can load this file. This is cheaper than [`SnapshotFile::is_intact`], because no metadata record is decoded.
    pub(crate) fn check(&self, disk: &dyn Disk) -> Result<(), Error> {
        match snapshot_damage(&self.bytes(disk)?) {
            None => Ok(()),
            Some(why) => Err(Error::Corrupt(format!("{}: {why}", self.path.display()))),
        }
    }

    /// The voters in a bootstrap snapshot (`kafka-storage format`).
    pub(crate) fn voters(&self, disk: &dyn Disk) -> Result<Vec<VoterNode>, Error> {
        let damaged = || Error::Setup(format!("{} is damaged", self.path.display()));
        let mut image = ClusterImage::empty("");
        let batches = Batch::split(self.bytes(disk)?).map_err(|_| damaged())?;
        for batch in batches.iter().filter(|it| it.header().is_control()) {
            replay(&mut image, batch, 0, 0)?;
        }
        Ok(image.voter_nodes().to_vec())
    }

    /// The metadata records in a bootstrap snapshot (`kafka-storage format`).
    pub(crate) fn records(&self, disk: &dyn Disk) -> Result<Vec<MetadataRecord>, Error> {
        let damaged = || Error::Setup(format!("{} is damaged", self.path.display()));
        let mut records = Vec::new();
        for batch in Batch::split(self.bytes(disk)?).map_err(|_| damaged())? {
            if batch.header().is_control() {
                continue;
            }
            for record in batch.records(usize::MAX).map_err(|_| damaged())? {
                let value = record.map_err(|_| damaged())?.value.ok_or_else(damaged)?;
                records.push(MetadataRecord::decode(value).map_err(|_| damaged())?);
            }
        }
        Ok(records)
    }

    /// Removes the temporary files of snapshots that a crash or a shutdown has interrupted.
    pub(crate) fn remove_unfinished(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
        let io_error = |op, path: PathBuf| move |source| Error::Io { op, path, source };
        let entries = disk.list(dir).map_err(io_error("list", dir.to_owned()))?;
        for entry in entries {
            if entry.name.ends_with(UNFINISHED) {
                let path = dir.join(entry.name);
                disk.remove_file(&path).map_err(io_error("remove", path))?;
            }
        }
        Ok(())
    }

    /// Returns the file's size in bytes.
    pub(crate) fn size(&self, disk: &dyn Disk) -> Result<u64, Error> {
        disk.size(&self.path).map_err(|source| self.failed("stat", source))
    }

    /// The file's modification time, in ms.
    pub(crate) fn written(&self, disk: &dyn Disk) -> Result<i64, Error> {
        disk.modified(&self.path).map_err(|source| self.failed("stat", source))
    }

    pub(crate) fn failed(&self, op: &'static str, source: std::io::Error) -> Error {
        Error::io(op, &self.path, source)
    }

    pub(crate) fn remove(&self, disk: &dyn Disk) -> Result<(), Error> {
        disk.remove_file(&self.path).map_err(|source| self.failed("remove", source))
    }

    pub(crate) fn id(&self) -> SnapshotId {
        SnapshotId { end_offset: self.end_offset, epoch: self.epoch }
    }

    fn bytes(&self, disk: &dyn Disk) -> Result<Bytes, Error> {
        Ok(self.part(disk, 0, usize::MAX)?.0)
    }

    /// Returns at most `size_max` bytes from `position` on, and the size of the whole file.
    pub(crate) fn part(
        &self,
        disk: &dyn Disk,
        position: u64,
        size_max: usize,
    ) -> Result<(Bytes, u64), Error> {
        let read = || {
            let file = disk.open_to_read(&self.path)?;
            let size = file.size()?;
            let left = usize::try_from(size.saturating_sub(position));
            let mut bytes = vec![0; left.map_err(std::io::Error::other)?.min(size_max)];
            let read = file.read_at(&mut bytes, position)?;
            bytes.truncate(read);
            Ok((bytes.into(), size))
        };
        read().map_err(|source| self.failed("read", source))
    }
}

/// Writes `records` to `bootstrap.checkpoint` in `log_dir`, as `kafka-storage format` does.
pub fn write_bootstrap_file(
    disk: &dyn Disk,
    log_dir: &Path,
    records: &[MetadataRecord],
) -> Result<(), Error> {
    let mut image = ClusterImage::empty("");
    for record in records {
        image.replay(image.offset + 1, record)?;
    }
    write_image(disk, &log_dir.join(BOOTSTRAP), &image)
}

fn write_image(disk: &dyn Disk, path: &Path, image: &ClusterImage) -> Result<(), Error> {
    storage::checkpoint::replace(disk, path, &encode(image)?)
        .map_err(|source| Error::io("write", path, source))
}

fn file_name(end_offset: i64, epoch: i32) -> String {
    format!("{end_offset:020}-{epoch:010}{SUFFIX}")
}

pub(crate) fn encode(image: &ClusterImage) -> Result<Bytes, Error> {
    // The time comes from the image and not from a clock, so two controllers at the same offset write the same file.
    let now = image.timestamp;
    let mut out = BytesMut::new();
    let mut next_offset = 0;
    let mut add = |batch: BatchBuilder| {
        let batch = batch
            .base_offset(next_offset)
            .leader_epoch(image.epoch.max(0))
            .build()
            .ok_or_else(|| Error::Corrupt("a batch of the snapshot is too large".to_owned()))?;
        next_offset = batch.header().next_offset();
        out.extend_from_slice(batch.bytes());
        Ok::<(), Error>(())
    };

    let header = SnapshotHeaderRecord {
        last_contained_log_timestamp: image.timestamp,
        ..SnapshotHeaderRecord::default()
    };
    add(control_batch(&ControlRecord::SnapshotHeader(header), now))?;
    if let Some(quorum) = &image.quorum {
        for record in [
            ControlRecord::KRaftVersion(quorum.version.clone()),
            ControlRecord::Voters(quorum.voters.clone()),
        ] {
            add(control_batch(&record, now))?;
        }
    }

    let mut batch = BatchBuilder::new();
    for record in image.records() {
        let value = record
            .encode_for(image.feature(METADATA_VERSION))
            .map_err(|err| Error::Corrupt(err.to_string()))?;
        if let Some(value) = value {
            batch.push(now, None, Some(&value), &[]);
        }
        if BATCH_SIZE <= batch.size() {
            add(std::mem::take(&mut batch))?;
        }
    }
    if !batch.is_empty() {
        add(batch)?;
    }

    let footer = SnapshotFooterRecord::default();
    add(control_batch(&ControlRecord::SnapshotFooter(footer), now))?;
    Ok(out.freeze())
}

/// Decodes the image in a snapshot. Returns `None` if the bytes are damaged or incomplete.
pub(crate) fn snapshot_image(
    bytes: &Bytes,
    id: SnapshotId,
    cluster_id: &str,
) -> Option<ClusterImage> {
    let mut image = decode(bytes, cluster_id)?;
    image.offset = id.end_offset - 1;
    image.epoch = id.epoch;
    image.snapshot_end = id.end_offset;
    Some(image)
}

/// Describes the damage in a snapshot. Returns `None` if it is intact.
pub(crate) fn snapshot_damage(bytes: &Bytes) -> Option<String> {
    let batches = match Batch::split(bytes.clone()) {
        Ok(batches) => batches,
        Err(err) => return Some(err.to_string()),
    };
    let last = batches.last().and_then(control_record);
    if !matches!(last, Some(ControlRecord::SnapshotFooter(_))) {
        return Some("its end is missing".to_owned());
    }
    // The sequence of the batches is checked too, because the CRC covers neither a batch's base offset nor its epoch.
    let mut pairs = batches.array_windows().map(|[batch, next]| (batch.header(), next.header()));
    let are_in_sequence = pairs.all(|(one, next)| {
        let count = i64::from(one.last_offset_delta) + 1;
        one.base_offset.checked_add(count) == Some(next.base_offset)
            && one.leader_epoch == next.leader_epoch
    });
    (!are_in_sequence).then(|| "its batches are not in sequence".to_owned())
}

fn decode(bytes: &Bytes, cluster_id: &str) -> Option<ClusterImage> {
    let batches = Batch::split(bytes.clone()).ok()?;
    let [header, .., footer] = &batches[..] else {
        return None;
    };
    let (ControlRecord::SnapshotHeader(header), ControlRecord::SnapshotFooter(_)) =
        (control_record(header)?, control_record(footer)?)
    else {
        return None;
    };
    let mut image = ClusterImage::empty(cluster_id);
    // All batches count as written at one time, or a topic that spans two of them would seem to have grown.
    image.timestamp = i64::MAX;
    // The header's batch is replayed too, because Apache Kafka writes the voters into it.
    for batch in &batches {
        replay(&mut image, batch, batch.header().base_offset, 0).ok()?;
    }
    image.timestamp = header.last_contained_log_timestamp;
    Some(image)
}

fn control_record(batch: &Batch) -> Option<ControlRecord> {
    if !batch.header().is_control() {
        return None;
    }
    let record = batch.records(usize::MAX).ok()?.next()?.ok()?;
    ControlRecord::decode(record.key?, record.value?).ok()
}
