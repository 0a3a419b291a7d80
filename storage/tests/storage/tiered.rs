//! The local part of a tiered log.

use std::{path::Path, sync::Arc};

use storage::{
    config::{LogSettings, Tiering},
    directory::Directory,
    error::Error,
    log::Log,
};

use crate::{
    common::{NOW, batch, directory, idempotent, identity, offsets, small},
    faulty::{Fault, FaultyDisk},
};

/// Returns settings with which no copied segment stays on the disk.
fn tiered() -> LogSettings {
    let tiering = Tiering {
        local_retention_ms: -1,
        local_retention_bytes: 0,
        copy_lag_ms: 0,
        copy_lag_bytes: -1,
        copy_disable: false,
    };
    LogSettings { tiering: Some(tiering), ..small() }
}

/// 600 records of producer 7, half of them in each of the epochs 1 and 2. Returns the base offsets of the segments.
fn fill(log: &Log) -> Vec<i64> {
    for at in 0..120 {
        log.append(&idempotent(7, 0, 5 * at, 5), 1 + at / 60, NOW).unwrap();
    }
    let segments = log.local_segments(0).unwrap();
    assert!(3 <= segments.len());
    segments.iter().map(|it| it.base_offset).collect()
}

fn starts(log: &Log) -> (i64, i64) {
    (log.start_offset(), log.local_start_offset())
}

#[test]
fn local_retention_deletes_only_copied_segments_and_the_start_stays_over_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", tiered(), NOW).unwrap();
    let bases = fill(&log);
    log.delete_records(3).unwrap();
    assert_eq!(log.retain(600, NOW).unwrap(), 0);
    assert_eq!(log.retain_copied(600, bases[2] - 1, NOW).unwrap(), 1);
    assert_eq!(starts(&log), (3, bases[1]));
    assert!(matches!(log.read(3, 1, true, 600), Err(Error::NotLocal { .. })));
    assert!(matches!(log.read(2, 1, true, 600), Err(Error::OffsetOutOfRange { .. })));
    opened.close(1).unwrap();
    drop((log, opened));

    let log = directory(dir.path()).load_log("t-0", tiered(), NOW).unwrap();
    assert_eq!(starts(&log), (3, bases[1]));
    assert_eq!(log.epochs(), [(1, 3), (2, 300)]);
    log.set_settings(small());
    assert_eq!(starts(&log), (bases[1], bases[1]));
}

#[test]
fn segments_in_remote_storage_do_not_count_as_lost_under_settings_from_before_the_tiering() {
    let dir = tempfile::tempdir().unwrap();
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", small(), NOW).unwrap();
    let bases = fill(&log);
    log.set_settings(tiered());
    assert_eq!(log.retain_copied(600, bases[2] - 1, NOW).unwrap(), 1);
    opened.close(1).unwrap();
    drop((log, opened));

    let log = directory(dir.path()).load_log("t-0", small(), NOW).unwrap();
    log.restore_lost_start(NOW).unwrap();
    log.set_settings(tiered());
    assert_eq!(starts(&log), (0, bases[1]));
}

#[test]
fn a_crash_leaves_no_gap_where_deleted_segments_were_never_copied() {
    let (disk, root) = (FaultyDisk::new(0, Path::new("/data")), Path::new("/data"));
    let open = || Directory::open(disk.disk(), root, &identity(), 64, NOW).unwrap();
    let opened = open();
    let log = opened.load_log("t-0", tiered(), NOW).unwrap();
    let start = fill(&log)[2];
    log.delete_records(start).unwrap();
    assert_eq!(log.retain(600, NOW).unwrap(), 2);
    disk.kill();
    drop((log, opened));
    disk.lose_power();
    assert_eq!(starts(&open().load_log("t-0", tiered(), NOW).unwrap()), (start, start));
}

#[test]
fn the_active_segment_is_rolled_when_it_is_next_and_a_future_timestamp_does_not_keep_it() {
    let dir = tempfile::tempdir().unwrap();
    let mut settings = tiered();
    settings.tiering = settings.tiering.map(|it| Tiering {
        local_retention_ms: 1000,
        local_retention_bytes: -1,
        ..it
    });
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", settings, NOW).unwrap();
    log.append(&batch(5, i64::MAX / 2), 0, NOW).unwrap();
    let later = log.modified(&log.local_segments(0).unwrap()[0]).unwrap() + 1001;
    assert_eq!(log.retain_copied(5, 0, later).unwrap(), 0);
    assert_eq!(log.segment_count(), 2);
    assert_eq!(log.retain_copied(5, 5, later).unwrap(), 1);
    assert_eq!(starts(&log), (0, 5));
}

#[test]
fn a_truncation_below_the_local_part_does_not_raise_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", tiered(), NOW).unwrap();
    let bases = fill(&log);
    log.retain_copied(600, bases[2], NOW).unwrap();
    assert_eq!(log.truncate(bases[1], NOW).unwrap(), 0);
    assert_eq!(starts(&log), (0, 0));
}

#[test]
fn a_lost_producer_snapshot_is_made_again_for_the_copy() {
    let dir = tempfile::tempdir().unwrap();
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", tiered(), NOW).unwrap();
    let bases = fill(&log);
    let second = log.local_segments(0).unwrap()[1];
    let state = log.segment_files(&second, NOW).unwrap().state;
    for base in &bases[1..3] {
        std::fs::remove_file(log.dir().join(format!("{base:020}.snapshot"))).unwrap();
    }
    assert_eq!(log.segment_files(&second, NOW).unwrap().state, state);
}

#[test]
fn a_missing_file_of_epochs_is_made_again_from_all_local_segments() {
    let dir = tempfile::tempdir().unwrap();
    let opened = directory(dir.path());
    let log = opened.load_log("t-0", tiered(), NOW).unwrap();
    fill(&log);
    opened.close(1).unwrap();
    std::fs::remove_file(log.dir().join("leader-epoch-checkpoint")).unwrap();
    drop((log, opened));
    let log = directory(dir.path()).load_log("t-0", tiered(), NOW).unwrap();
    assert_eq!(log.epochs(), [(1, 0), (2, 300)]);
}

/// Each system call of local retention, and then of `begin_at`, fails in turn.
#[test]
fn after_a_crash_the_local_part_is_whole_and_the_start_has_not_risen() {
    let dir = tempfile::tempdir().unwrap();
    let leaders = directory(dir.path());
    let leader = leaders.load_log("t-0", tiered(), NOW).unwrap();
    fill(&leader);
    leader.retain_copied(600, 0, NOW).unwrap();
    for at in 120..200 {
        leader.append(&idempotent(7, 0, 5 * at, 5), 3, NOW).unwrap();
    }
    let offset = leader.local_segments(999).unwrap()[0].base_offset;
    assert!(600 < offset);
    let state = leader.state_at(offset, NOW).unwrap();

    let root = Path::new("/data");
    let open = |disk: &FaultyDisk| -> (Directory, Arc<Log>) {
        let opened = Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
        let log = opened.load_log("t-0", tiered(), NOW).unwrap();
        (opened, log)
    };
    let mut has_completed = false;
    for (calls, seed) in (0..90).flat_map(|calls| (0..12).map(move |seed| (calls, seed))) {
        let disk = FaultyDisk::new(seed, root);
        let (opened, log) = open(&disk);
        let bases = fill(&log);
        opened.flush(&log, 600).unwrap();
        opened.checkpoint().unwrap();
        disk.fail_in(calls, Fault::Die);
        let done =
            log.retain_copied(600, bases[2], NOW).and_then(|_| log.begin_at(10, &state, NOW));
        disk.kill();
        drop((log, opened));
        match seed {
            0 => disk.restart(),
            _ => disk.lose_power(),
        }

        let (_opened, log) = open(&disk);
        let ((start, local_start), end) = (starts(&log), log.end_offset());
        assert!(start <= 10, "{calls} {seed}");
        assert!(done.is_err() || end == offset, "{calls} {seed}");
        let read: Vec<i64> =
            offsets(&log, local_start).into_iter().filter(|it| start <= *it).collect();
        assert_eq!(read, Vec::from_iter(local_start..end), "{calls} {seed}");
        if end == offset {
            assert_eq!(log.epochs(), [(1, 10), (2, 300), (3, 600)], "{calls} {seed}");
            assert_eq!(log.producers(NOW).unwrap().len(), 1, "{calls} {seed}");
        }
        has_completed |= done.is_ok();
    }
    assert!(has_completed);
}
