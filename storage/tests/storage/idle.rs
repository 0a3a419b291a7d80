//! Idle logs need no visits by a timer, and no new files at a start.

use std::sync::Arc;

use storage::{config::LogSettings, directory::Directory, log::Log};

use crate::common::{NOW, batch, directory, idempotent, offsets, small};

fn pending(directory: &Directory) -> Vec<String> {
    let logs = directory.pending_logs().into_iter();
    logs.map(|log| log.name()).collect()
}

fn append(log: &Arc<Log>) {
    log.append(&batch(1, NOW), 0, NOW).unwrap();
}

#[test]
fn a_log_is_pending_while_flush_ms_has_records_to_flush() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    let flushing = LogSettings { flush_ms: 10, ..LogSettings::default() };
    let plain = directory.load_log("a-0", LogSettings::default(), NOW).unwrap();
    let log = directory.load_log("b-0", flushing.clone(), NOW).unwrap();
    append(&plain);
    for _ in 0..2 {
        assert_eq!(pending(&directory), [""; 0]);
        append(&log);
        append(&log);
        assert_eq!(pending(&directory), ["b-0"]);
        assert_eq!(pending(&directory), ["b-0"]);
        log.flush().unwrap();
    }
    plain.set_settings(flushing.clone());
    assert_eq!(pending(&directory), ["a-0"]);

    // The process is killed with the record of a-0 unflushed.
    drop((plain, log, directory));
    let directory = crate::common::directory(root.path());
    let _log = directory.load_log("a-0", flushing, NOW).unwrap();
    assert_eq!(pending(&directory), ["a-0"]);
}

#[test]
fn a_log_is_pending_until_its_deleted_segments_are_removed() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    let log = directory.load_log("a-0", small(), NOW).unwrap();
    while log.segment_count() < 3 {
        append(&log);
    }
    assert_eq!(pending(&directory), [""; 0]);
    log.delete_records(log.end_offset() - 1).unwrap();
    assert_eq!(log.retain(log.end_offset(), NOW).unwrap(), 2);
    log.remove_deleted(NOW).unwrap();
    assert_eq!(pending(&directory), ["a-0"]);
    log.remove_deleted(NOW + small().file_delete_delay_ms).unwrap();
    assert_eq!(pending(&directory), [""; 0]);
}

#[test]
fn a_log_is_pending_until_its_stale_snapshot_is_removed() {
    let root = tempfile::tempdir().unwrap();
    let directory = directory(root.path());
    for sequence in 0..2 {
        let log = directory.load_log("a-0", small(), NOW).unwrap();
        log.append(&idempotent(7, 0, sequence, 1), 0, NOW).unwrap();
        if sequence == 0 {
            log.close().unwrap();
            continue;
        }
        // The snapshot at the start of the next segment replaces that of the close.
        while log.segment_count() < 2 {
            append(&log);
        }
        assert_eq!(pending(&directory), ["a-0"]);
        log.remove_deleted(NOW).unwrap();
        assert_eq!(pending(&directory), [""; 0]);
    }
}

#[test]
fn a_start_after_a_kill_creates_no_index_files() {
    let root = tempfile::tempdir().unwrap();
    let has_index = || root.path().join("a-0/00000000000000000000.index").exists();
    for count in 1..=2 {
        let directory = directory(root.path());
        let log = directory.load_log("a-0", small(), NOW).unwrap();
        append(&log);
        assert_eq!(offsets(&log, 0).len(), count);
        assert!(!has_index());
    }
    let directory = directory(root.path());
    let _log = directory.load_log("a-0", small(), NOW).unwrap();
    directory.close(0).unwrap();
    assert!(has_index(), "Apache Kafka expects it after a clean stop");
}
