//! Logs that are deleted while they are in use, or created again under the same name. The directory stays online, and the new log keeps its
//! records.

use std::{
    cell::Cell,
    collections::BTreeSet,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc,
    },
    thread,
    time::Duration,
};

use storage::{
    checkpoint,
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::{Directory, FolderState},
    disk::{self, Disk},
    error::Error,
    log::{Log, ShutdownKind},
};

use crate::{
    common::{NOW, batch, directory, identity, offsets, small},
    faulty::{Fault, FaultyDisk},
    watched::{Call, watched},
};

const NAME: &str = "orders-0";

const CHECKPOINTS: [&str; 3] = [
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "cleaner-offset-checkpoint",
];

fn open(disk: Arc<dyn Disk>, root: &Path) -> Directory {
    Directory::open(disk, root, &identity(), 64, NOW).unwrap()
}

fn fill(log: &Log, batches: i32) {
    for at in 0..batches {
        log.append(&batch(10, NOW + i64::from(at)), 0, NOW).unwrap();
    }
}

/// The checkpoints of the directory that name the log.
fn checkpoints_naming(root: &Path, name: &str) -> Vec<&'static str> {
    let names = |file: &&str| {
        let offsets = checkpoint::read_offsets(&*disk::real(), &root.join(file)).unwrap();
        offsets.contains_key(name)
    };
    CHECKPOINTS.into_iter().filter(names).collect()
}

/// A log with an entry in each checkpoint, which is then deleted.
fn checkpointed_and_deleted(directory: &Directory, name: &str) {
    let log = directory.load_log(name, small(), NOW).unwrap();
    fill(&log, 5);
    directory.flush(&log, 50).unwrap();
    log.delete_records(20).unwrap();
    directory.set_cleaned_offset(name, 30).unwrap();
    directory.checkpoint().unwrap();
    assert_eq!(checkpoints_naming(directory.path(), name), CHECKPOINTS);
    directory.rename(&log, name, FolderState::Deleted).unwrap();
}

#[test]
fn a_recreated_log_inherits_no_checkpoint_after_a_kill() {
    let root = tempfile::tempdir().unwrap();
    let old = directory(root.path());
    checkpointed_and_deleted(&old, NAME);
    let log = old.load_log(NAME, small(), NOW).unwrap();
    assert_eq!(checkpoints_naming(root.path(), NAME), [""; 0]);
    fill(&log, 1);
    drop((log, old));

    let directory = directory(root.path());
    assert_eq!(directory.shutdown(), ShutdownKind::Killed);
    assert_eq!(directory.cleaned_offset(NAME), None);
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (0, 10));
    assert_eq!(offsets(&log, 0).len(), 10);
}

#[test]
fn a_log_that_takes_the_name_of_a_deleted_one_inherits_no_checkpoint() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    checkpointed_and_deleted(&directory, NAME);
    let copy = FolderState::Future.name_of(NAME);
    let copy = directory.load_log(&copy, small(), NOW).unwrap();
    fill(&copy, 1);
    directory.rename(&copy, NAME, FolderState::Live).unwrap();
    assert_eq!(checkpoints_naming(root.path(), NAME), [CHECKPOINTS[0]]);
    let recovery_points =
        checkpoint::read_offsets(&*disk::real(), &root.path().join(CHECKPOINTS[0]));
    assert_eq!(recovery_points.unwrap()[NAME], 10);
}

#[test]
fn a_compacted_log_made_anew_is_not_taken_for_compacted_after_a_clean_stop() {
    let root = tempfile::tempdir().unwrap();
    let old = directory(root.path());
    checkpointed_and_deleted(&old, NAME);
    old.close(1).unwrap();
    drop(old);
    assert_eq!(checkpoints_naming(root.path(), NAME), [""; 0]);
}

#[test]
fn records_deleted_from_a_log_that_is_moved_stay_deleted_after_a_kill() {
    let root = tempfile::tempdir().unwrap();
    let old = directory(root.path());
    let copy = FolderState::Future.name_of(NAME);
    let copy = old.load_log(&copy, small(), NOW).unwrap();
    fill(&copy, 3);
    copy.delete_records(25).unwrap();
    old.rename(&copy, NAME, FolderState::Live).unwrap();
    drop((copy, old));
    let log = directory(root.path()).load_log(NAME, small(), NOW).unwrap();
    assert_eq!((log.start_offset(), log.end_offset()), (25, 30));
}

/// Without its recovery point, recovery would take a gap between two segments for a loss. Without its start offset, deleted records return.
#[test]
fn a_moved_log_has_its_checkpoints_whenever_it_has_its_name() {
    let root = Path::new("/data");
    for calls in 1.. {
        let disk = FaultyDisk::new(calls, root);
        let old = open(disk.disk(), root);
        let copy = old.load_log(&FolderState::Future.name_of(NAME), small(), NOW).unwrap();
        fill(&copy, 3);
        copy.delete_records(25).unwrap();
        copy.flush().unwrap();
        disk.fail_in(calls, Fault::Die);
        let is_done = old.rename(&copy, NAME, FolderState::Live).is_ok();
        drop((copy, old));
        disk.lose_power();
        let new = open(disk.disk(), root);
        if is_done || new.logs().unwrap().iter().any(|it| it.name == NAME) {
            let recovery_points =
                checkpoint::read_offsets(&*disk.disk(), &root.join(CHECKPOINTS[0])).unwrap();
            let log = new.load_log(NAME, small(), NOW).unwrap();
            assert_eq!(
                (log.start_offset(), log.end_offset(), recovery_points.get(NAME)),
                (25, 30, Some(&30)),
                "call {calls}"
            );
        }
        if is_done {
            break;
        }
    }
}

#[test]
fn a_flush_does_not_wait_while_a_checkpoint_is_written() {
    let root = tempfile::tempdir().unwrap();
    let (arrived, at_the_sync) = mpsc::sync_channel(1);
    let (flushed, go_on) = mpsc::sync_channel(1);
    let go_on = Mutex::new(go_on);
    let waited = Arc::new(AtomicBool::new(false));
    let directory = {
        let waited = Arc::clone(&waited);
        let disk = watched(move |call, path| {
            if call == Call::Sync && path.ends_with("log-start-offset-checkpoint.tmp") {
                let _ = arrived.send(());
                let flushed = go_on.lock().unwrap().recv_timeout(Duration::from_secs(5));
                waited.store(flushed.is_err(), Ordering::Relaxed);
            }
            Ok(())
        });
        open(disk, root.path())
    };
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 2);
    log.delete_records(5).unwrap();
    thread::scope(|scope| {
        let writing = scope.spawn(|| directory.checkpoint_start_offsets());
        let timeout = Duration::from_secs(60);
        at_the_sync.recv_timeout(timeout).expect("it is written");
        assert_eq!(log.flush().unwrap(), 20);
        let _ = flushed.send(());
        writing.join().unwrap().unwrap();
    });
    assert!(!waited.load(Ordering::Relaxed));
}

#[test]
fn many_logs_made_anew_cost_one_write_of_each_checkpoint_and_new_names_none() {
    let root = tempfile::tempdir().unwrap();
    let writes = Arc::new(AtomicUsize::new(0));
    let disk = {
        let writes = Arc::clone(&writes);
        watched(move |call, path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if call == Call::Rename && name.ends_with("offset-checkpoint.tmp") {
                writes.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        })
    };
    let directory = open(disk, root.path());
    let names: Vec<String> = (0..20).map(|at| format!("orders-{at}")).collect();
    for name in &names {
        checkpointed_and_deleted(&directory, name);
    }
    writes.store(0, Ordering::Relaxed);
    for at in 0..20 {
        let name = format!("payments-{at}");
        directory.load_log(&name, small(), NOW).unwrap();
    }
    assert_eq!(writes.load(Ordering::Relaxed), 0);
    for name in &names {
        directory.load_log(name, small(), NOW).unwrap();
    }
    assert_eq!(writes.load(Ordering::Relaxed), 3);
}

#[test]
fn a_log_may_be_deleted_while_a_flush_writes_its_leader_epochs() {
    let root = tempfile::tempdir().unwrap();
    let (arrived, at_the_sync) = mpsc::sync_channel(1);
    let (renamed, go_on) = mpsc::sync_channel(1);
    let go_on = Mutex::new(go_on);
    let directory = {
        let disk = watched(move |call, path| {
            if call == Call::Sync && path.ends_with("leader-epoch-checkpoint.tmp") {
                let _ = arrived.send(());
                // Either the rename comes in between, or it waits for us.
                let timeout = Duration::from_millis(300);
                let _ = go_on.lock().unwrap().recv_timeout(timeout);
            }
            Ok(())
        });
        open(disk, root.path())
    };
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 1);
    thread::scope(|scope| {
        let flush = scope.spawn(|| log.flush());
        at_the_sync.recv().unwrap();
        directory.rename(&log, NAME, FolderState::Deleted).unwrap();
        let _ = renamed.send(());
        let _ = flush.join().unwrap();
    });
    assert!(!directory.is_offline());
}

/// Calls the methods that use a log's files, and checks that the directory stays online.
fn call_every_method(log: &Log, directory: &Directory) {
    let online = |what: &str| assert!(!directory.is_offline(), "after {what}");
    let _ = log.retain(log.end_offset(), NOW);
    online("retain");
    let _ = log.dirty_range(None, log.end_offset(), NOW);
    online("dirty");
    let _ = log.offset_for_timestamp(NOW);
    online("offset_for_timestamp");
    let _ = log.offset_of_max_timestamp();
    online("offset_of_max_timestamp");
    let _ = log.read(0, 1000, true, log.end_offset());
    online("read");
    let _ = log.aborted(0, log.end_offset(), NOW);
    online("aborted");
    let _ = log.append(&batch(200, NOW), 1, NOW);
    online("append");
    let _ = log.flush();
    online("flush");
    let _ = log.truncate(5, NOW);
    online("truncate");
}

#[test]
fn calls_on_a_removed_log_find_it_gone() {
    let root = tempfile::tempdir().unwrap();
    {
        let directory = directory(root.path());
        let log = directory.load_log(NAME, small(), NOW).unwrap();
        fill(&log, 40);
        assert!(log.segment_count() > 2);
        directory.close(1).unwrap();
    }
    let directory = directory(root.path());
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    let slice = log.read(0, 1000, true, 400).unwrap();
    let name = directory.rename(&log, NAME, FolderState::Deleted).unwrap();
    directory.remove(&name).unwrap();
    let read = slice.read();
    assert!(matches!(read, Err(Error::Gone { .. })), "{read:?}");
    call_every_method(&log, &directory);
    assert!(matches!(log.flush(), Err(Error::Gone { .. })));

    // One that was never read, and whose records have no time.
    let log = directory.load_log("orders-1", small(), NOW).unwrap();
    log.append(&batch(1, -1), 0, NOW).unwrap();
    let slice = log.read(0, 1000, true, 1).unwrap();
    directory.remove("orders-1").unwrap();
    call_every_method(&log, &directory);
    drop(log);
    assert!(matches!(slice.read(), Err(Error::Gone { .. })));
    assert!(!directory.is_offline());
}

#[test]
fn a_read_of_a_removed_log_finds_it_gone_after_its_file_was_closed() {
    let root = tempfile::tempdir().unwrap();
    let directory = Directory::open(disk::real(), root.path(), &identity(), 1, NOW).unwrap();
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 1);
    let slice = log.read(0, 1000, true, 10).unwrap();
    drop(log);
    directory.remove(NAME).unwrap();
    let other = directory.load_log("orders-1", small(), NOW).unwrap();
    fill(&other, 1);
    assert!(matches!(slice.read(), Err(Error::Gone { .. })));
    assert!(!directory.is_offline());
}

/// Removed files below the directory that this process still has open: their space is not free.
fn removed_but_open(root: &Path) -> BTreeSet<String> {
    let open = std::fs::read_dir("/proc/self/fd").unwrap();
    let files = open.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
    let removed = files.filter_map(|file| {
        let file = file.strip_prefix(root).ok()?.to_string_lossy().into_owned();
        Some(file.strip_suffix(" (deleted)")?.to_owned())
    });
    removed.collect()
}

/// A removed file frees its space only when it is closed. The log of a deleted topic is often dropped before its files are removed.
#[test]
fn the_files_of_a_removed_log_are_closed_even_while_a_part_of_it_is_held() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    for kept in ["nothing", "a slice", "the log"] {
        let log = directory.load_log(NAME, small(), NOW).unwrap();
        fill(&log, 40);
        log.flush().unwrap();
        let slice = log.read(0, 1000, true, 400).unwrap();
        slice.read().unwrap();
        let name = directory.rename(&log, NAME, FolderState::Deleted).unwrap();
        let slice = (kept == "a slice").then_some(slice);
        let log = (kept == "the log").then_some(log);
        directory.remove(&name).unwrap();
        assert_eq!(removed_but_open(root.path()), BTreeSet::new(), "{kept} is kept");
        drop((log, slice));
    }
}

/// The next retention check is minutes away.
#[test]
fn the_files_of_deleted_segments_go_when_the_delay_is_over() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    let settings = LogSettings { retention_ms: 1000, file_delete_delay_ms: 500, ..small() };
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    fill(&log, 40);
    let deleted = || {
        let files = std::fs::read_dir(log.dir()).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(".deleted")).count()
    };
    let now = NOW + 5000;
    let count = log.retain(400, now).unwrap();
    assert!(deleted() > count);
    log.remove_deleted(now + 499).unwrap();
    assert!(deleted() > count);
    log.remove_deleted(now + 500).unwrap();
    assert_eq!(deleted(), 0);
    assert_eq!(removed_but_open(root.path()), BTreeSet::new());
}

#[test]
fn each_segment_with_a_future_timestamp_is_reported_once() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    let settings = LogSettings { retention_ms: 1000, ..small() };
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    let later = NOW + 3_600_000;
    log.append(&batch(1, later), 0, NOW).unwrap();
    while log.segment_count() < 2 {
        log.append(&batch(10, NOW), 0, NOW).unwrap();
    }
    let end = log.end_offset();
    assert_eq!(log.retain(end, NOW + 5000).unwrap(), 0);
    let segment = log.take_postponed_segment(NOW + 5000).unwrap().unwrap();
    assert_eq!((segment.base_offset, segment.largest_timestamp), (0, later));
    assert_eq!(log.take_postponed_segment(NOW + 5000).unwrap(), None);
    assert_eq!(log.retain(end, later + 1001).unwrap(), 2);
    assert_eq!(log.take_postponed_segment(later + 1001).unwrap(), None);
}

#[test]
fn a_dropped_log_has_no_open_files() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 40);
    let name = directory.rename(&log, NAME, FolderState::Stray).unwrap();
    drop(log);
    // A caller has inspected the log, and removes it because it is not needed.
    std::fs::remove_dir_all(root.path().join(name)).unwrap();
    assert_eq!(removed_but_open(root.path()), BTreeSet::new());
}

#[test]
fn a_compaction_stops_when_retention_has_removed_what_it_was_about_to_read() {
    let root = tempfile::tempdir().unwrap();
    let settings =
        LogSettings { compact: true, retention_ms: 1000, file_delete_delay_ms: 0, ..small() };
    {
        let directory = directory(root.path());
        let log = directory.load_log(NAME, settings.clone(), NOW).unwrap();
        fill(&log, 40);
        directory.close(1).unwrap();
    }
    let directory = directory(root.path());
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    let dirty = log.dirty_range(None, 400, NOW).unwrap();
    let compaction = CompactionSettings {
        map_bytes: 1 << 16,
        map_load_factor: 0.9,
        buffer_bytes: 1 << 12,
        decompressed_max: 1 << 20,
    };
    let removed = AtomicBool::new(false);
    log.compact(&dirty, &compaction, NOW, &mut |_| {
        if !removed.swap(true, Ordering::Relaxed) {
            assert!(log.retain(400, NOW + 5000).unwrap() > 2);
            log.retain(400, NOW + 5000).unwrap();
        }
        PaceDecision::Continue
    })
    .unwrap();
    assert!(removed.into_inner());
    assert!(!directory.is_offline());
}

#[test]
fn an_append_does_not_wait_while_retention_waits_for_the_disk() {
    let root = tempfile::tempdir().unwrap();
    {
        let directory = directory(root.path());
        let log = directory.load_log(NAME, small(), NOW).unwrap();
        fill(&log, 40);
        directory.close(1).unwrap();
    }
    thread_local! {
        static RETAINS: Cell<bool> = const { Cell::new(false) };
    }
    /// The system calls of retention during which an append completed, and those during which it stalled.
    #[derive(Default)]
    struct Seen {
        free: BTreeSet<String>,
        stalled: BTreeSet<String>,
    }
    let (request_append, append_requests) = mpsc::channel::<mpsc::SyncSender<()>>();
    let request_append = Arc::new(Mutex::new(Some(request_append)));
    let seen = Arc::new(Mutex::new(Seen::default()));
    let disk = {
        let (request_append, seen) = (Arc::clone(&request_append), Arc::clone(&seen));
        watched(move |call, path| {
            let slow = [Call::Open, Call::Stat, Call::Remove, Call::SyncDir, Call::Sync];
            if !RETAINS.get() || !slow.contains(&call) {
                return Ok(());
            }
            let suffix = path.extension().unwrap_or_default().to_string_lossy();
            let what = format!("{call:?} {suffix}");
            let mut seen = seen.lock().unwrap();
            if seen.free.contains(&what) || seen.stalled.contains(&what) {
                return Ok(());
            }
            let (done, appended) = mpsc::sync_channel(1);
            if let Some(request_append) = &*request_append.lock().unwrap() {
                request_append.send(done).unwrap();
            }
            match appended.recv_timeout(Duration::from_secs(5)) {
                Ok(()) => seen.free.insert(what),
                Err(_) => seen.stalled.insert(what),
            };
            Ok(())
        })
    };
    let settings = LogSettings { retention_ms: 1000, file_delete_delay_ms: 0, ..small() };
    let directory = open(disk, root.path());
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    fill(&log, 1);
    thread::scope(|scope| {
        let appending = scope.spawn(|| {
            for done in append_requests {
                log.append(&batch(1, NOW + 9000), 0, NOW + 9000).unwrap();
                let _ = done.send(());
            }
        });
        RETAINS.set(true);
        let deleted = log.retain(400, NOW + 5000);
        let removed = log.retain(400, NOW + 5000);
        RETAINS.set(false);
        request_append.lock().unwrap().take();
        appending.join().unwrap();
        assert!(deleted.unwrap() > 2);
        removed.unwrap();
    });
    let seen = seen.lock().unwrap();
    let calls = ["Open timeindex", "Remove deleted", "SyncDir "];
    assert_eq!(seen.stalled, BTreeSet::new(), "free: {:?}", seen.free);
    for call in calls {
        assert!(seen.free.contains(call), "{call}: {:?}", seen.free);
    }
}

#[test]
fn retention_does_not_wait_for_a_flush_and_the_flush_passes_over_what_it_has_deleted() {
    const TIMEOUT: Duration = Duration::from_secs(10);
    let root = tempfile::tempdir().unwrap();
    let (sync_sender, syncing) = mpsc::channel();
    let (go_on, held) = mpsc::channel::<()>();
    let held = Mutex::new(held);
    let disk = watched(move |call, path| {
        if call == Call::Sync && path.extension().is_some_and(|it| it == "log") {
            sync_sender.send(()).unwrap();
            // It goes on when the sender is dropped.
            let _ = held.lock().unwrap().recv_timeout(TIMEOUT);
        }
        Ok(())
    });
    let settings = LogSettings { retention_ms: 1000, file_delete_delay_ms: 0, ..small() };
    let directory = open(disk, root.path());
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    fill(&log, 60);
    log.append(&batch(1, NOW + 9000), 0, NOW).unwrap();
    thread::scope(|scope| {
        let flushing = scope.spawn(|| log.flush());
        syncing.recv().unwrap();
        assert!(2 < log.retain(601, NOW + 5000).unwrap());
        log.remove_deleted(NOW + 5000).unwrap();
        assert_eq!(log.flushed_offset(), 0, "retention has waited");
        drop(go_on);
        assert_eq!(flushing.join().unwrap().unwrap(), 601);
    });
    assert_eq!(syncing.try_iter().count(), log.segment_count());
    assert!(!directory.is_offline());
}
