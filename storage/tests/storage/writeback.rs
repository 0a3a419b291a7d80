//! Logs of small batches go to the disk steadily, and appends do not wait for that.

use std::{
    collections::BTreeSet,
    sync::{Mutex, mpsc},
    time::Duration,
};

use protocol::batch::BatchBuilder;
use storage::{config::LogSettings, directory::Directory, log::Log};

use crate::{
    common::{NOW, identity},
    watched::{Call, watched},
};

const MIB: u64 = 1 << 20;

#[test]
fn full_megabytes_of_small_batches_are_written_back_by_another_thread() {
    let root = tempfile::tempdir().unwrap();
    let (started, starts) = mpsc::channel();
    let (release, released) = mpsc::channel::<()>();
    let released = Mutex::new(released);
    let disk = watched(move |call, path| {
        if let Call::Writeback(size) = call {
            started.send((path.to_owned(), size)).unwrap();
            // The disk's queue is full until the sender is dropped.
            let _ = released.lock().unwrap().recv_timeout(Duration::from_secs(60));
        }
        Ok(())
    });
    let directory = Directory::open(disk, root.path(), &identity(), 64, NOW).unwrap();
    let open = |name| directory.load_log(name, LogSettings::default(), NOW).unwrap();
    let (large, small) = (open("large-0"), open("small-0"));
    let file = root.path().join("small-0/00000000000000000000.log");
    let next = || starts.recv_timeout(Duration::from_secs(60)).unwrap();

    fill(&large, 100 << 10, 2 * MIB);
    fill(&small, 10 << 10, MIB);
    let (path, first) = next();
    assert!(path == file && first <= MIB, "{path:?} {first}");
    fill(&small, 10 << 10, 4 * MIB);
    drop(release);
    assert_eq!(next(), (file, first + 3 * MIB));
}

#[test]
fn logs_that_grow_together_are_written_back_at_different_sizes() {
    let root = tempfile::tempdir().unwrap();
    let (started, starts) = mpsc::channel();
    let disk = watched(move |call, _| {
        if let Call::Writeback(size) = call {
            started.send(size).unwrap();
        }
        Ok(())
    });
    let directory = Directory::open(disk, root.path(), &identity(), 64, NOW).unwrap();
    let sizes = BTreeSet::from_iter((0..32).map(|index| {
        let log = directory.load_log(&format!("t-{index}"), LogSettings::default(), NOW).unwrap();
        fill(&log, 10 << 10, MIB);
        starts.recv_timeout(Duration::from_secs(60)).unwrap()
    }));
    assert!(4 < sizes.len(), "{sizes:?}");
}

fn fill(log: &Log, value_size: usize, log_size: u64) {
    let mut builder = BatchBuilder::new();
    builder.push(NOW, None, Some(&vec![0; value_size]), &[]);
    let batch = builder.build().unwrap();
    while log.size() < log_size {
        log.append(&batch, 0, NOW).unwrap();
    }
}
