//! A snapshot's tail: the last batches of the metadata log that the snapshot covers.
//!
//! A controller that gets a snapshot from another one restarts its log with the tail. If it leads next, a broker that is a little behind
//! the snapshot can go on fetching records. That is the case of every broker at a takeover, whose snapshot ends in an epoch that no broker
//! has seen. Apache Kafka's brokers can hang if they load a snapshot while they run: 4.4 in transactions, and 3.9 in changes of leaders.
//!
//! The tail is in the file `raft.tail` from before the snapshot gets its name until the log has it, so a crash loses neither.

use std::path::Path;

use bytes::Bytes;
use protocol::batch::Batch;
use storage::{checkpoint, disk::Disk, log::Log};

use super::snapshot::SnapshotId;
use crate::error::Error;

const NAME: &str = "raft.tail";

/// A tail reaches back until it has this many bytes. That is about two hours of an idle cluster of Apache Kafka.
const SIZE: usize = 1 << 20;

/// Reads the tail before `end_offset`. It stops short at the start of the log or at damage, because the snapshot is valid without it.
pub(crate) fn read(log: &Log, end_offset: i64) -> Bytes {
    let mut parts = Vec::new();
    let mut start = end_offset;
    let mut size = 0;
    while size < SIZE
        && let Some((base_offset, bytes)) = read_before(log, start)
    {
        start = base_offset;
        size += bytes.len();
        parts.push(bytes);
    }
    parts.reverse();
    parts.concat().into()
}

/// Returns one or more batches that end at `end`, and their base offset. A log is read only forward, so this tries ever later offsets until
/// one read gets as far as `end`.
fn read_before(log: &Log, end: i64) -> Option<(i64, Bytes)> {
    [1000, 100, 10, 1].into_iter().find_map(|count| {
        let from = (end - count).max(log.start_offset());
        let bytes = log.read(from, SIZE, true, end).ok()?.read().ok()?;
        let batches = Batch::split(bytes.clone()).ok()?;
        let first = batches.first()?.header();
        let last = batches.last()?.header();
        (last.next_offset() == end).then_some((first.base_offset, bytes))
    })
}

pub(super) fn save(disk: &dyn Disk, dir: &Path, tail: &[u8]) -> Result<(), Error> {
    let path = dir.join(NAME);
    checkpoint::replace(disk, &path, tail).map_err(|err| Error::io("write", &path, err))
}

/// Returns the saved batches, or none unless they lead up to the snapshot `id` without a gap. A crash may have left those of another
/// snapshot.
pub(super) fn load(disk: &dyn Disk, dir: &Path, id: SnapshotId) -> Result<Vec<Batch>, Error> {
    let path = dir.join(NAME);
    let bytes = checkpoint::read(disk, &path).map_err(|err| Error::io("read", &path, err))?;
    let batches = Batch::split(bytes.unwrap_or_default().into()).unwrap_or_default();
    let mut end = id.end_offset;
    let mut epoch = id.epoch;
    for header in batches.iter().rev().map(Batch::header) {
        let count = i64::from(header.last_offset_delta) + 1;
        let is_next = 0 <= header.base_offset && header.base_offset == end - count;
        if !is_next || !(0..=epoch).contains(&header.leader_epoch) {
            return Ok(Vec::new());
        }
        end = header.base_offset;
        epoch = header.leader_epoch;
    }
    // Records with the same offset and epoch are the same, and so are all records before them.
    let is_of_snapshot = (batches.last()).is_some_and(|it| it.header().leader_epoch == id.epoch);
    Ok(if is_of_snapshot { batches } else { Vec::new() })
}

pub(super) fn remove(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let path = dir.join(NAME);
    match disk.remove_file(&path) {
        Err(err) if err.kind() != std::io::ErrorKind::NotFound => {
            Err(Error::io("remove", &path, err))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use cluster::ClusterImage;
    use storage::{config::LogSettings, directory::Directory, properties::NodeIdentity};

    use super::*;
    use crate::{
        faulty::{Fault, FaultyDisk},
        metadata::{
            batches::leader_change,
            log::{LOG_NAME, MetadataLog, MetadataRetention},
            snapshot::SnapshotFile,
        },
    };

    const ROOT: &str = "/data";

    /// The epochs of the sender's records, and its snapshot after them.
    const EPOCHS: [i32; 4] = [2, 3, 3, 1003];
    const ID: SnapshotId = SnapshotId { end_offset: 4, epoch: 1003 };

    #[test]
    fn a_takeover_keeps_the_tail_through_a_power_cut_at_any_step() {
        check_power_cuts(&[2, 2, 2, 2, 2], MetadataLog::reset_to_newer_snapshot);
    }

    #[test]
    fn a_follower_keeps_the_tail_through_a_power_cut_at_any_step() {
        check_power_cuts(&[2, 3], |log| log.continue_after(ID));
    }

    #[test]
    fn only_a_whole_tail_of_the_same_snapshot_is_used() {
        let tail = sent_tail();
        let size = tail.len() / EPOCHS.len();
        let count = |tail: &[u8], id| {
            let disk = FaultyDisk::new(0, Path::new(ROOT)).disk();
            let dir = Path::new(ROOT);
            save(&*disk, dir, tail).unwrap();
            load(&*disk, dir, id).unwrap().len()
        };
        assert_eq!(count(&tail[size..], ID), 3);
        assert_eq!(count(&tail, SnapshotId { epoch: 1004, ..ID }), 0);
        assert_eq!(count(&tail[..3 * size], SnapshotId { epoch: 3, ..ID }), 0);
        assert_eq!(count(&[&tail[..size], &tail[2 * size..]].concat(), ID), 0);
        assert_eq!(count(&tail[..tail.len() - 1], ID), 0);
    }

    /// A node whose records have the epochs `own` receives the snapshot. It repeats `install` after the power cut, as a start does.
    fn check_power_cuts(own: &[i32], install: fn(&MetadataLog) -> Result<(), Error>) {
        let tail = sent_tail();
        let mut image = ClusterImage::empty("");
        image.epoch = ID.epoch;
        image.offset = ID.end_offset - 1;
        for step in 0.. {
            let disk = FaultyDisk::new(step, Path::new(ROOT));
            let (directory, log) = open(&disk, own);
            let received = SnapshotFile::write_temporary(log.disk(), log.dir(), &image).unwrap();
            let received = received.with_tail(tail.clone());
            disk.fail_in(step, Fault::Die);
            let _ = (received.finalize(log.disk(), log.dir())).and_then(|_| install(&log));
            let is_complete = !disk.is_dead();
            disk.kill();
            drop((directory, log));
            disk.lose_power();

            let (_directory, log) = open(&disk, &[]);
            if log.newest_snapshot().unwrap() == Some(ID) {
                install(&log).unwrap();
                assert_eq!(read(log.log(), log.end_offset()), tail, "step {step}");
                assert_eq!(log.log().epochs(), [(2, 0), (3, 1), (1003, 3)]);
            } else {
                assert!(!is_complete);
                assert_eq!(log.end_offset(), own.len() as i64, "step {step}");
            }
            if is_complete {
                return;
            }
        }
    }

    fn sent_tail() -> Bytes {
        let (_directory, log) = open(&FaultyDisk::new(0, Path::new(ROOT)), &EPOCHS);
        read(log.log(), ID.end_offset)
    }

    /// Opens the metadata log, and appends a record for each of `epochs`.
    fn open(disk: &FaultyDisk, epochs: &[i32]) -> (Directory, MetadataLog) {
        let identity = NodeIdentity { cluster_id: "Epf03KCDRG26zMUBfbeQpw".to_owned(), node_id: 1 };
        let directory = Directory::open(disk.disk(), Path::new(ROOT), &identity, 100, 0).unwrap();
        let log = directory.load_log(LOG_NAME, LogSettings::default(), 0).unwrap();
        let dir = log.dir();
        let history = MetadataRetention { bytes: 0, ms: -1 };
        let log = MetadataLog::new(log, disk.disk(), &dir, history).unwrap();
        for epoch in epochs {
            log.append(&leader_change(1, &[1], 0), *epoch).unwrap();
        }
        log.flush().unwrap();
        (directory, log)
    }
}
