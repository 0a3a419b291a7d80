//! A journal: checksummed records in one small file, for state that is read completely at startup. The controllers keep their Raft state in
//! one. It is unrelated to the journal of group commit. Each record is stored as a *frame*:
//!
//! ```text
//! size     u32   bytes after the checksum
//! crc      u32   CRC-32C of them
//! durable  u64   how many bytes of the file were on disk when this record was written
//! record
//! ```
//!
//! - Records are appended, and never changed. To drop old ones, the owner replaces the whole journal atomically.
//! - A crash can tear records that were not synced, so the journal is truncated at the first record that fails its check.
//! - Damage to synced records is an error, and nothing is truncated. The `durable` field of the other records tells the two cases apart.

use std::{
    fmt, io,
    io::IoSlice,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    disk::{Disk, File, OpenMode, write_all},
    error::Error,
};

/// The bytes of the fields `size` and `crc`.
const PREFIX_SIZE: usize = 8;
/// The bytes of the field `durable`, which the checksum covers together with the record.
const DURABLE_SIZE: usize = 8;

pub struct Journal {
    path: PathBuf,
    file: Arc<dyn File>,
    end: u64,
    durable: u64,
    /// A write has failed, so the content after `end` is unknown.
    has_failed: bool,
}

/// The position and the size of a record in its journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordLocation {
    position: u64,
    size: usize,
}

impl RecordLocation {
    /// Returns the size of the record in bytes.
    pub fn size(&self) -> usize {
        self.size
    }
}

/// A handle that syncs the records which were appended before it was taken.
pub struct PendingSync {
    path: PathBuf,
    file: Arc<dyn File>,
    end: u64,
}

impl Journal {
    /// Opens a journal, and passes each record to `visit`. `None` if the file does not exist.
    pub fn open(
        disk: &dyn Disk,
        path: &Path,
        mut visit: impl FnMut(RecordLocation, Vec<u8>),
    ) -> Result<Option<Journal>, Error> {
        let file: Arc<dyn File> = match disk.open(path, OpenMode::Open) {
            Err(err) if err.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(io_error("open", path))?.into(),
        };
        let size = file.size().map_err(io_error("stat", path))?;
        let mut end = 0;
        let mut durable = 0;
        while let Some(frame) =
            JournalFrame::read(&*file, end, size).map_err(io_error("read", path))?
        {
            visit(frame.location(end), frame.record().to_vec());
            durable = durable.max(frame.durable());
            end = frame.end(end);
        }
        if end < size {
            let later =
                max_durable_size_after(&*file, end, size).map_err(io_error("read", path))?;
            durable = durable.max(later);
        }
        // A journal is created with synced records, so an empty one is damaged too.
        if end < durable || end == 0 {
            return Err(Error::Corrupt {
                path: path.to_owned(),
                position: end,
                reason: "a record is damaged, although it was synced",
            });
        }
        if end < size {
            tracing::info!(path = %path.display(), from = size, to = end, "cutting a record that a crash has torn");
            file.set_size(end).map_err(io_error("truncate", path))?;
        }
        // A process that was killed may not have synced its last writes, and the caller now relies on them.
        file.sync().map_err(io_error("fsync", path))?;
        Ok(Some(Journal { path: path.to_owned(), file, end, durable: end, has_failed: false }))
    }

    /// Creates a journal of `records`, and replaces any existing one. The whole file is durable when this returns.
    pub fn create(
        disk: &dyn Disk,
        path: &Path,
        records: &[Vec<u8>],
    ) -> Result<(Journal, Vec<RecordLocation>), Error> {
        let new = with_suffix(path, ".new");
        let file: Arc<dyn File> =
            disk.open(&new, OpenMode::Replace).map_err(io_error("create", &new))?.into();
        // The file gets its name only after it is synced, so all its frames can claim to be durable.
        let size: usize = records.iter().map(|record| frame_size(record)).sum();
        let mut journal =
            Journal { path: new.clone(), file, end: 0, durable: size as u64, has_failed: false };
        let locations = journal.append(records)?;
        journal.pending_sync().sync()?;
        disk.rename(&new, path).map_err(io_error("rename", &new))?;
        if let Some(dir) = path.parent() {
            disk.sync_dir(dir).map_err(io_error("fsync", dir))?;
        }
        path.clone_into(&mut journal.path);
        Ok((journal, locations))
    }

    /// Returns the size of the file in bytes.
    pub fn size(&self) -> u64 {
        self.end
    }

    /// Appends records. They can be read at once, and are durable after [`PendingSync::sync`]. After a failure, the journal refuses all
    /// further appends.
    pub fn append(&mut self, records: &[Vec<u8>]) -> Result<Vec<RecordLocation>, Error> {
        if self.has_failed {
            let dir = self.path.parent().unwrap_or(&self.path).to_owned();
            return Err(Error::Offline { dir });
        }
        let size = records.iter().map(|record| frame_size(record)).sum();
        let mut bytes = Vec::with_capacity(size);
        let mut locations = Vec::with_capacity(records.len());
        for record in records {
            locations.push(RecordLocation {
                position: self.end + (bytes.len() + PREFIX_SIZE + DURABLE_SIZE) as u64,
                size: record.len(),
            });
            put_frame(&mut bytes, self.durable, record).map_err(io_error("write", &self.path))?;
        }
        let written = write_all(&*self.file, &mut [IoSlice::new(&bytes)], self.end);
        self.has_failed = written.is_err();
        written.map_err(io_error("write", &self.path))?;
        self.end += bytes.len() as u64;
        Ok(locations)
    }

    pub fn read(&self, location: RecordLocation) -> Result<Vec<u8>, Error> {
        let mut record = vec![0; location.size];
        let count = self
            .file
            .read_at(&mut record, location.position)
            .map_err(io_error("read", &self.path))?;
        if count < location.size {
            return Err(Error::Corrupt {
                path: self.path.clone(),
                position: location.position,
                reason: "the file ends within a record",
            });
        }
        Ok(record)
    }

    /// Returns a handle with which the caller can sync without holding the journal. Pass it to [`Journal::note_synced`] afterwards.
    pub fn pending_sync(&self) -> PendingSync {
        PendingSync { path: self.path.clone(), file: self.file.clone(), end: self.end }
    }

    pub fn note_synced(&mut self, pending: &PendingSync) {
        if Arc::ptr_eq(&self.file, &pending.file) {
            self.durable = self.durable.max(pending.end);
        }
    }
}

impl PendingSync {
    pub fn sync(&self) -> Result<(), Error> {
        self.file.sync().map_err(io_error("fsync", &self.path))
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal")
            .field("path", &self.path)
            .field("end", &self.end)
            .finish_non_exhaustive()
    }
}

/// A record as it was read, with its `durable` field in front.
struct JournalFrame(Vec<u8>);

impl JournalFrame {
    /// Reads the frame at `position` of a file of `size` bytes. `None` if no frame there passes its check.
    fn read(file: &dyn File, position: u64, size: u64) -> io::Result<Option<JournalFrame>> {
        let mut head = [0; PREFIX_SIZE + DURABLE_SIZE];
        if file.read_at(&mut head, position)? < head.len() {
            return Ok(None);
        }
        let [s0, s1, s2, s3, c0, c1, c2, c3, durable @ ..] = head;
        let len = u64::from(u32::from_be_bytes([s0, s1, s2, s3]));
        // A valid frame and its `durable` field both end within the file. Checking that before the CRC avoids most of the reading when
        // `max_durable_size_after` searches for frames byte by byte.
        let is_whole = DURABLE_SIZE as u64 <= len && len <= size - position - PREFIX_SIZE as u64;
        if !is_whole || size < u64::from_be_bytes(durable) {
            return Ok(None);
        }
        let Ok(len) = usize::try_from(len) else {
            return Ok(None);
        };
        let mut bytes = vec![0; len];
        let count = file.read_at(&mut bytes, position + PREFIX_SIZE as u64)?;
        let crc = u32::from_be_bytes([c0, c1, c2, c3]);
        Ok((count == len && crc32c::crc32c(&bytes) == crc).then_some(JournalFrame(bytes)))
    }

    fn durable(&self) -> u64 {
        let bytes = self.0.first_chunk().expect("a frame has this field");
        u64::from_be_bytes(*bytes)
    }

    fn record(&self) -> &[u8] {
        &self.0[DURABLE_SIZE..]
    }

    fn location(&self, position: u64) -> RecordLocation {
        RecordLocation {
            position: position + (PREFIX_SIZE + DURABLE_SIZE) as u64,
            size: self.record().len(),
        }
    }

    fn end(&self, position: u64) -> u64 {
        position + (PREFIX_SIZE + self.0.len()) as u64
    }
}

/// Returns the largest `durable` field of the frames after `position`.
fn max_durable_size_after(file: &dyn File, position: u64, size: u64) -> io::Result<u64> {
    let mut durable = 0;
    let mut at = position + 1;
    while at < size {
        match JournalFrame::read(file, at, size)? {
            Some(frame) => {
                durable = durable.max(frame.durable());
                at = frame.end(at);
            }
            None => at += 1,
        }
    }
    Ok(durable)
}

fn frame_size(record: &[u8]) -> usize {
    PREFIX_SIZE + DURABLE_SIZE + record.len()
}

fn put_frame(out: &mut Vec<u8>, durable: u64, record: &[u8]) -> io::Result<()> {
    let size =
        u32::try_from(DURABLE_SIZE + record.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    let crc = crc32c::crc32c_append(crc32c::crc32c(&durable.to_be_bytes()), record);
    out.extend(size.to_be_bytes());
    out.extend(crc.to_be_bytes());
    out.extend(durable.to_be_bytes());
    out.extend(record);
    Ok(())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

fn io_error<'a>(op: &'static str, path: &'a Path) -> impl Fn(io::Error) -> Error + 'a {
    move |source| Error::Io { op, path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk;

    #[test]
    fn a_torn_end_is_cut_at_any_byte() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut journal, locations) = create(&path, &["one", "two"]);
        let whole = journal.size();
        journal.append(&[b"three".to_vec()]).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        for end in usize::try_from(whole).unwrap()..bytes.len() {
            std::fs::write(&path, &bytes[..end]).unwrap();
            let (journal, found) = open(&path).unwrap();
            assert_eq!(found, ["one", "two"], "{end} bytes");
            assert_eq!(journal.size(), whole);
            assert_eq!(journal.read(locations[1]).unwrap(), b"two");
        }
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(open(&path).unwrap().1, ["one", "two", "three"]);
    }

    #[test]
    fn what_had_been_synced_is_never_cut() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut journal, locations) = create(&path, &["one", "two"]);
        let synced = usize::try_from(journal.size()).unwrap();
        journal.append(&[b"three".to_vec()]).unwrap();
        let bytes = std::fs::read(&path).unwrap();
        for at in 0..synced {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, &damaged).unwrap();
            let err = open(&path).unwrap_err();
            assert!(matches!(err, Error::Corrupt { .. }), "byte {at}: {err}");
            assert_eq!(std::fs::read(&path).unwrap(), damaged, "byte {at}");
        }
        assert_eq!(journal.read(locations[0]).unwrap(), b"one");
    }

    #[test]
    fn records_that_were_never_synced_may_be_lost_in_any_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let (mut journal, _) = create(&path, &["one"]);
        let lost = usize::try_from(journal.size()).unwrap();
        journal.append(&[b"two".to_vec()]).unwrap();
        journal.append(&[b"three".to_vec()]).unwrap();
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[lost..lost + 8].fill(0);
        std::fs::write(&path, &bytes).unwrap();
        assert_eq!(open(&path).unwrap().1, ["one"]);
    }

    #[test]
    fn a_journal_is_never_without_the_records_it_was_made_with() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        create(&path, &["one", "two"]);
        let bytes = std::fs::read(&path).unwrap();
        for size in 0..bytes.len() {
            std::fs::write(&path, &bytes[..size]).unwrap();
            let err = open(&path).unwrap_err();
            assert!(matches!(err, Error::Corrupt { .. }), "{size} bytes: {err}");
        }
    }

    #[test]
    fn a_new_journal_takes_the_place_of_the_old_one() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        assert!(Journal::open(&*disk::real(), &path, |_, _| ()).unwrap().is_none());
        let (old, _) = create(&path, &["one", "two"]);
        let before = old.pending_sync();
        let (mut new, _) = create(&path, &["two"]);
        // A sync of the old file says nothing of the new one.
        new.append(&[b"three".to_vec()]).unwrap();
        let durable = new.durable;
        new.note_synced(&before);
        assert_eq!(new.durable, durable);
        assert_eq!(open(&path).unwrap().1, ["two", "three"]);
    }

    fn create(path: &Path, records: &[&str]) -> (Journal, Vec<RecordLocation>) {
        let records: Vec<Vec<u8>> = records.iter().map(|text| text.as_bytes().to_vec()).collect();
        Journal::create(&*disk::real(), path, &records).unwrap()
    }

    fn open(path: &Path) -> Result<(Journal, Vec<String>), Error> {
        let mut found = Vec::new();
        let journal = Journal::open(&*disk::real(), path, |_, record| {
            found.push(String::from_utf8(record).unwrap());
        })?;
        Ok((journal.expect("a file"), found))
    }
}
