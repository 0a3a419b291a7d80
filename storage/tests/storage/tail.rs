//! Readers at the end of a log are served from memory, with the bytes that the file has.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use storage::{directory::Directory, log::Log};

use crate::{
    common::{NOW, batch, identity, small, whole_batches},
    watched::{Call, watched},
};

#[test]
fn a_reader_at_the_end_reads_no_file_also_after_a_roll_and_a_truncation() {
    let root = tempfile::tempdir().unwrap();
    let reads = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&reads);
    let disk = watched(move |call, _| {
        counted.fetch_add(usize::from(call == Call::Read), SeqCst);
        Ok(())
    });
    let directory = Directory::open(disk, root.path(), &identity(), 64, NOW).unwrap();
    let log = directory.load_log("a-0", small(), NOW).unwrap();
    // Returns whether a file was read.
    let append_and_read = |log: &Log, count: i32| {
        let offset = log.end_offset();
        log.append(&batch(count, NOW), 0, NOW).unwrap();
        let before = reads.load(SeqCst);
        let slice = log.read(offset, 1 << 20, true, log.end_offset()).unwrap();
        let bytes = slice.read_now().unwrap().unwrap();
        let has_read_a_file = before < reads.load(SeqCst);
        assert_eq!(bytes, slice.read().unwrap());
        assert_eq!(whole_batches(bytes)[0].header().record_count, count);
        has_read_a_file
    };

    assert!(append_and_read(&log, 1), "the log had no reader yet");
    while log.segment_count() < 3 {
        assert!(!append_and_read(&log, 2));
    }
    let end = log.end_offset();
    assert!(!append_and_read(&log, 3));
    log.truncate(end, NOW).unwrap();
    assert!(!append_and_read(&log, 4));

    for _ in 0..100 {
        log.append(&batch(1, NOW), 0, NOW).unwrap();
    }
    assert!(append_and_read(&log, 1), "the reader was gone");
}
