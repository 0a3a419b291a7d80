//! Reads the surviving metadata from a folder or a snapshot file. No file of the source is opened for writing.

use std::{
    fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use cluster::{ClusterImage, METADATA_VERSION};
use openraft::EntryPayload;
use protocol::batch::Batch;
use storage::{
    directory::{self, FolderState},
    disk,
};

use crate::{
    error::Error,
    metadata::{
        batches::{LATEST_METADATA_VERSION, check_version, replay},
        log::LOG_NAME,
        snapshot::{SnapshotFile, snapshot_image},
    },
    quorum::log::{JOURNAL, RaftLog},
};

/// The metadata that was read from one path.
#[derive(Debug, Clone)]
pub struct RecoverySource {
    pub path: PathBuf,
    /// Everything that could be read, committed or not.
    pub image: ClusterImage,
    /// The offset up to which the files prove that the records were committed.
    pub committed: i64,
    /// Whether `raft.journal` or `meta.properties` proves that the metadata belongs to this cluster.
    pub has_cluster_id: bool,
    /// The data that was skipped, and why.
    pub damage: Vec<String>,
}

impl RecoverySource {
    /// Reads a metadata folder, a log directory that has one, or a snapshot file. Blocks. Returns `None` if it holds no metadata.
    ///
    /// # Errors
    ///
    /// Fails if the source cannot be read, belongs to another cluster, or was written by a newer release.
    pub fn read(path: &Path, cluster_id: &str) -> Result<Option<RecoverySource>, Error> {
        let inner = path.join(LOG_NAME);
        let path = if inner.is_dir() { &inner } else { path };
        let mut source = RecoverySource {
            path: path.to_owned(),
            image: ClusterImage::empty(cluster_id),
            committed: 0,
            has_cluster_id: false,
            damage: Vec::new(),
        };
        let unreadable = |err| Error::io("read", path, err);
        let mut files = vec![path.to_owned()];
        if fs::metadata(path).map_err(unreadable)?.is_dir() {
            let entries = fs::read_dir(path).map_err(unreadable)?;
            let paths: io::Result<_> = entries.map(|it| Ok(it?.path())).collect();
            files = paths.map_err(unreadable)?;
            files.sort();
        }
        let log_dir = path.parent().filter(|_| path.ends_with(LOG_NAME));
        if let Some(Ok(Some(found))) = log_dir.map(|it| directory::cluster_id(&*disk::real(), it)) {
            source.check_cluster(&found)?;
        }
        source.read_snapshot(&files);
        let segments = files.iter().filter(|it| it.extension().is_some_and(|it| it == "log"));
        for segment in segments.filter(|_| path.is_dir()) {
            if let Err(err) = source.read_segment(segment) {
                source.damage.push(format!("{}: {err}", segment.display()));
            }
        }
        let journal = path.join(JOURNAL);
        if journal.is_file() {
            match source.read_journal(&journal) {
                Err(err @ (Error::Setup(_) | Error::Io { .. })) => return Err(err),
                // The error's own text has advice for a startup, which is wrong here.
                Err(_) => source.damage.push(format!("{} is damaged", journal.display())),
                Ok(()) => (),
            }
        }
        check_version(&source.image, LATEST_METADATA_VERSION)?;
        let is_empty = source.image.feature(METADATA_VERSION) == 0;
        if is_empty && !source.damage.is_empty() {
            return Err(Error::Corrupt(source.damage.join("; ")));
        }
        Ok((!is_empty).then_some(source))
    }

    /// Returns the epoch of the last record, and the end offset. Of two sources, the one with the greater position is newer.
    pub fn position(&self) -> (i32, i64) {
        (self.image.epoch, self.image.offset + 1)
    }

    fn check_cluster(&mut self, found: &str) -> Result<(), Error> {
        self.has_cluster_id = found == &*self.image.cluster_id;
        if self.has_cluster_id {
            Ok(())
        } else {
            Err(Error::Setup(format!(
                "{} belongs to the cluster {found}, and this node to {}",
                self.path.display(),
                self.image.cluster_id
            )))
        }
    }

    /// Loads the newest intact snapshot.
    fn read_snapshot(&mut self, files: &[PathBuf]) {
        let id_of = |file: &Path| {
            let name = file.file_name()?.to_str()?;
            // The copy that a takeover keeps may have uncommitted records, so it is used only if the operator names that very file.
            let name = name.strip_suffix(".replaced").filter(|_| file == self.path).unwrap_or(name);
            SnapshotFile::named(Path::new(""), name).map(|it| it.id())
        };
        let named = files.iter().filter_map(|file| Some((id_of(file)?, file)));
        let mut named: Vec<_> = named.filter(|(id, _)| 0 < id.end_offset).collect();
        named.sort_by_key(|(id, _)| (id.epoch, id.end_offset));
        for (id, file) in named.into_iter().rev() {
            let bytes = fs::read(file).map_err(|err| err.to_string());
            let image = bytes.and_then(|bytes| {
                snapshot_image(&bytes.into(), id, &self.image.cluster_id)
                    .ok_or_else(|| "it is damaged".to_owned())
            });
            match image {
                Ok(image) => {
                    self.image = image;
                    if file.extension().is_some_and(|it| it == "checkpoint") {
                        self.committed = id.end_offset;
                    }
                    return;
                }
                Err(why) => self.damage.push(format!("{}: {why}", file.display())),
            }
        }
    }

    fn read_segment(&mut self, path: &Path) -> Result<(), Error> {
        /// A batch begins with its base offset and the length of the remaining bytes.
        const PREFIX: usize = 12;
        let mut bytes = Bytes::from(fs::read(path).map_err(|err| Error::io("read", path, err))?);
        while !bytes.is_empty() {
            let length = bytes.get(8..PREFIX).and_then(|it| it.try_into().ok());
            let size = length.map(|it| PREFIX.saturating_add(u32::from_be_bytes(it) as usize));
            let size = size.filter(|size| *size <= bytes.len());
            let size = size.ok_or_else(|| Error::Corrupt("its last batch is torn".to_owned()))?;
            let batches = Batch::split(bytes.split_to(size));
            for batch in batches.map_err(|err| Error::Corrupt(err.to_string()))? {
                self.add(&batch, batch.header().base_offset, batch.header().leader_epoch)?;
            }
        }
        Ok(())
    }

    /// Adds the Raft entries that the metadata log lacks. It works on a copy, because opening a journal repairs it.
    fn read_journal(&mut self, path: &Path) -> Result<(), Error> {
        let scratch = ScratchDir::new()?;
        let copy = scratch.0.join(JOURNAL);
        let copied = fs::read(path).and_then(|bytes| fs::write(&copy, bytes));
        copied.map_err(|err| Error::io("copy", path, err))?;
        let Some((journal, _)) = RaftLog::open(disk::real(), &scratch.0)? else {
            return Ok(());
        };
        if let Some((_, found)) = journal.owner().split_once(" of cluster ") {
            self.check_cluster(found)?;
        }
        // The metadata log counts as committed, because only committed entries are applied to it, unless Apache Kafka has written since.
        let (raft_end, (epoch, end_offset)) = (journal.position()?, self.position());
        if u64::try_from(epoch).is_ok_and(|it| it <= raft_end.epoch)
            && end_offset <= raft_end.end_offset
        {
            self.committed = end_offset;
        }
        let base = journal.base();
        let mut offset = base.end_offset;
        for entry in journal.entries_after(base.applied)? {
            let (EntryPayload::Normal(normal), term) =
                (&entry.payload, entry.log_id.leader_id.term)
            else {
                continue;
            };
            let batches = normal.of_term(term).map_err(|err| Error::Corrupt(err.to_string()))?;
            for batch in batches.into_iter().flatten() {
                self.add(&batch, offset, i32::try_from(term).unwrap_or(i32::MAX))?;
                offset = offset.saturating_add(i64::from(batch.header().last_offset_delta) + 1);
            }
        }
        Ok(())
    }

    /// Replays the next batch, atomically. Skips a batch that the image has already, or that a later epoch has replaced.
    fn add(&mut self, batch: &Batch, offset: i64, epoch: i32) -> Result<(), Error> {
        if offset <= self.image.offset || epoch < self.image.epoch {
            return Ok(());
        }
        let next = self.image.offset + 1;
        if next < offset || i64::MAX / 2 < offset {
            return Err(Error::Corrupt(format!("the offsets from {next} to {offset} are missing")));
        }
        let mut image = self.image.clone();
        replay(&mut image, batch, offset, epoch)?;
        self.image = image;
        Ok(())
    }
}

/// A temporary directory that only this user can read: metadata has credentials.
struct ScratchDir(PathBuf);

impl ScratchDir {
    fn new() -> Result<ScratchDir, Error> {
        let path = std::env::temp_dir().join(FolderState::Deleted.name_of("sordini-recover"));
        let created = fs::DirBuilder::new().mode(0o700).create(&path);
        created.map_err(|err| Error::io("create", &path, err))?;
        Ok(ScratchDir(path))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}
