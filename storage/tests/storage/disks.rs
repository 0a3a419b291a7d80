//! Two optional features of a disk, and how a log works without them: files that have their full length from the start, and a sync of the
//! whole file system that reports failed writes.

use std::{
    collections::BTreeSet,
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use protocol::batch::BatchBuilder;
use storage::{
    config::LogSettings,
    directory::{Directory, StoredRegistration},
    disk::Disk,
    log::{Log, ShutdownKind},
};

use crate::{
    common::{NOW, batch, directory, identity, offsets, small},
    watched::{Call, watched, watched_on_an_old_kernel},
};

const NAME: &str = "orders-0";

const SEGMENT: u32 = 1 << 20;

fn preallocated() -> LogSettings {
    LogSettings { segment_bytes: SEGMENT, preallocate: true, ..LogSettings::default() }
}

fn open(disk: Arc<dyn Disk>, root: &Path) -> Directory {
    Directory::open(disk, root, &identity(), 64, NOW).unwrap()
}

fn fill(log: &Log, batches: i32) {
    for at in 0..batches {
        log.append(&batch(10, NOW + i64::from(at)), 0, NOW).unwrap();
    }
}

/// Length and space taken of each `.log` file, in bytes.
fn segments(log: &Log) -> Vec<(u64, u64)> {
    let files = std::fs::read_dir(log.dir()).unwrap();
    let mut paths: Vec<PathBuf> = files.map(|file| file.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|suffix| suffix == "log"));
    paths.sort();
    let found = paths.iter().map(|path| std::fs::metadata(path).unwrap());
    found.map(|found| (found.len(), found.blocks() * 512)).collect()
}

#[test]
fn a_preallocated_segment_takes_no_space_and_is_trimmed_when_it_is_done() {
    let root = tempfile::tempdir().unwrap();
    let old = directory(root.path());
    let log = old.load_log(NAME, preallocated(), NOW).unwrap();
    fill(&log, 10);
    let size = log.size();
    let [(length, taken)] = segments(&log)[..] else {
        panic!("one segment");
    };
    assert_eq!(length, u64::from(SEGMENT));
    assert!(taken < length / 4, "{taken} bytes are taken");

    while log.segment_count() == 1 {
        fill(&log, 100);
    }
    let [(first, _), (second, _)] = segments(&log)[..] else {
        panic!("two segments");
    };
    assert!(size < first && first < u64::from(SEGMENT));
    assert_eq!(second, u64::from(SEGMENT));
    old.close(1).unwrap();
    let lengths: u64 = segments(&log).iter().map(|(length, _)| length).sum();
    assert_eq!(lengths, log.size());
}

#[test]
fn what_is_in_a_preallocated_segment_survives_a_kill() {
    let root = tempfile::tempdir().unwrap();
    for round in 1..4 {
        let directory = directory(root.path());
        let log = directory.load_log(NAME, preallocated(), NOW).unwrap();
        fill(&log, 10);
        assert_eq!(offsets(&log, 0).len(), round * 100);
    }
}

#[test]
fn a_disk_that_cannot_preallocate_is_used_all_the_same() {
    let root = tempfile::tempdir().unwrap();
    let refuses = Arc::new(AtomicBool::new(true));
    let disk = {
        let refuses = Arc::clone(&refuses);
        watched(move |call, path| {
            let is_log = path.extension().is_some_and(|suffix| suffix == "log");
            match call == Call::Resize && is_log && refuses.load(Ordering::Relaxed) {
                true => Err(io::ErrorKind::StorageFull.into()),
                false => Ok(()),
            }
        })
    };
    let directory = open(disk, root.path());
    let log = directory.load_log(NAME, preallocated(), NOW).unwrap();
    refuses.store(false, Ordering::Relaxed);
    fill(&log, 10);
    assert_eq!(offsets(&log, 0).len(), 100);
    directory.close(1).unwrap();
}

/// The files that were written and have not been synced individually since.
type Unsynced = Arc<Mutex<BTreeSet<PathBuf>>>;

/// Notes which files of segments are not known to be on the disk when the marker of a clean stop is written.
fn watch_the_marker(unsynced: &Unsynced) -> impl Fn(Call, &Path) -> io::Result<()> + use<> {
    let written = Unsynced::default();
    let unsynced = Arc::clone(unsynced);
    move |call, path| {
        let mut written = written.lock().unwrap();
        let suffix = path.extension().unwrap_or_default().to_string_lossy();
        match call {
            Call::Write if path.ends_with(".kafka_cleanshutdown.tmp") => {
                unsynced.lock().unwrap().clone_from(&written);
            }
            Call::Write if ["log", "index", "timeindex"].contains(&&*suffix) => {
                written.insert(path.to_owned());
            }
            Call::Sync => {
                written.remove(path);
            }
            _ => (),
        }
        Ok(())
    }
}

#[test]
fn without_a_reliable_syncfs_a_clean_stop_syncs_each_file() {
    for is_old in [false, true] {
        let root = tempfile::tempdir().unwrap();
        let unsynced = Unsynced::default();
        let watch = watch_the_marker(&unsynced);
        let disk = match is_old {
            true => watched_on_an_old_kernel(watch),
            false => watched(watch),
        };
        let directory = open(disk, root.path());
        let log = directory.load_log(NAME, small(), NOW).unwrap();
        fill(&log, 40);
        directory.close(1).unwrap();
        let unsynced = unsynced.lock().unwrap();
        assert_eq!(unsynced.is_empty(), is_old, "{unsynced:?}");
    }
}

#[test]
fn a_write_that_failed_on_an_old_kernel_makes_a_stop_unclean() {
    let root = tempfile::tempdir().unwrap();
    let disk = watched_on_an_old_kernel(|call, path| {
        match call == Call::Sync && path.ends_with("00000000000000000000.log") {
            true => Err(io::Error::other("a write has failed")),
            false => Ok(()),
        }
    });
    let failing = open(disk, root.path());
    let log = failing.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 1);
    failing.close(1).unwrap_err();
    drop((log, failing));
    assert_eq!(directory(root.path()).shutdown(), ShutdownKind::PowerLost);
}

/// A removal waits for the disk on a file system that discards freed blocks.
#[test]
fn appends_leave_the_removal_of_old_snapshots_to_the_background_task() {
    let root = tempfile::tempdir().unwrap();
    let is_appending = Arc::new(AtomicBool::new(false));
    let watching = is_appending.clone();
    let disk = watched(move |call, path| {
        assert!(call != Call::Remove || !watching.load(Ordering::Relaxed), "{path:?}");
        Ok(())
    });
    let directory = open(disk, root.path());
    let log = directory.load_log(NAME, LogSettings::default(), NOW).unwrap();
    let mut builder = BatchBuilder::new();
    builder.push(NOW, None, Some(&vec![0; 128 << 10]), &[]);
    let batch = builder.build().unwrap();
    is_appending.store(true, Ordering::Relaxed);
    for _ in 0..128 {
        log.append(&batch, 0, NOW).unwrap();
    }
    is_appending.store(false, Ordering::Relaxed);
    log.remove_deleted(NOW).unwrap();
    let names = std::fs::read_dir(log.dir()).unwrap().map(|it| it.unwrap().file_name());
    assert_eq!(names.filter(|it| it.to_string_lossy().contains(".snapshot")).count(), 1);
}

/// The broker would otherwise tell the controller that it has lost nothing since its registration.
#[test]
fn a_power_cut_that_took_all_logs_is_known_until_the_broker_has_recovered() {
    let root = tempfile::tempdir().unwrap();
    let first = directory(root.path());
    first.note_registration(&StoredRegistration::default()).unwrap();
    drop(first);
    std::fs::write(root.path().join(".lock"), "another boot").unwrap();

    // One start is killed, and one is stopped, before either has registered.
    assert_eq!(directory(root.path()).shutdown(), ShutdownKind::PowerLost);
    let stopped = directory(root.path());
    assert_eq!(stopped.shutdown(), ShutdownKind::PowerLost);
    stopped.close(-1).unwrap();
    drop(stopped);

    let last = directory(root.path());
    assert_eq!(last.shutdown(), ShutdownKind::PowerLost);
    last.mark_recovered().unwrap();
    drop(last);
    assert_eq!(directory(root.path()).shutdown(), ShutdownKind::Killed);
}
