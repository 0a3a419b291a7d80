//! The index in RocksDB, with crashes and damaged files.

use std::fs;

use tempfile::{TempDir, tempdir};

use super::*;

fn files(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn tables(dir: &Path) -> Vec<PathBuf> {
    let mut files = files(dir);
    files.retain(|file| file.extension().is_some_and(|it| it == "sst"));
    files
}

/// The files as a kill would leave them. The tests flush too rarely for a compaction to change them meanwhile.
fn copied(dir: &Path) -> TempDir {
    let copy = tempdir().unwrap();
    for file in files(dir) {
        fs::copy(&file, copy.path().join(file.file_name().unwrap())).unwrap();
    }
    copy
}

/// The number of segments, after a check that the rows are those of the offset.
fn segment_count(index: &RemoteIndex) -> Result<u32, Error> {
    let count = u32::try_from(index.next_offset(SOURCE, 0)? / 2).unwrap();
    let ids: Vec<Uuid> = scanned(index, PARTITION, 0)?.iter().map(|it| it.id).collect();
    assert_eq!(ids, (0..count).map(|number| segment(number).id).collect::<Vec<_>>());
    for id in ids {
        assert_eq!(index.segment(PARTITION, id)?.unwrap().state, SegmentState::CopyFinished);
    }
    assert_eq!(index.summary(PARTITION)?.map_or(0, |it| it.finished_count), u64::from(count));
    Ok(count)
}

#[test]
fn the_rows_follow_the_model_across_restarts() {
    model::run(6, |next_call| {
        let dir = tempdir().unwrap();
        // The second call of each pair reads from memory and from files.
        loop {
            let index = RemoteIndex::open(dir.path()).unwrap();
            if !(next_call(&index) && next_call(&index)) {
                break;
            }
        }
    });
}

#[test]
fn a_kill_loses_only_what_was_not_flushed() {
    let dir = tempdir().unwrap();
    let index = RemoteIndex::open(dir.path()).unwrap();
    copy(&index, 0..10).unwrap();
    assert_eq!(segment_count(&RemoteIndex::open(copied(dir.path()).path()).unwrap()), Ok(0));
    index.flush().unwrap();
    copy(&index, 10..20).unwrap();

    let killed = copied(dir.path());
    let restarted = RemoteIndex::open(killed.path()).unwrap();
    assert_eq!(segment_count(&restarted), Ok(10));
    copy(&restarted, 5..20).unwrap();
    assert_eq!(segment_count(&restarted), Ok(20));

    drop(index);
    assert_eq!(segment_count(&RemoteIndex::open(dir.path()).unwrap()), Ok(20));
}

#[test]
fn a_flush_without_a_change_writes_no_file() {
    let dir = tempdir().unwrap();
    let index = RemoteIndex::open(dir.path()).unwrap();
    for _ in 0..3 {
        copy(&index, 0..10).unwrap();
        index.flush().unwrap();
        assert_eq!(tables(dir.path()).len(), 1);
    }
}

#[test]
fn a_lost_or_damaged_file_gives_an_earlier_state_or_an_error() {
    let whole = tempdir().unwrap();
    let index = RemoteIndex::open(whole.path()).unwrap();
    copy(&index, 0..150).unwrap();
    index.flush().unwrap();
    copy(&index, 150..300).unwrap();
    index.close().unwrap();

    type Fault = fn(Vec<u8>) -> Option<Vec<u8>>;
    let faults: [Fault; 4] = [
        |_| None,
        |bytes| Some(bytes[..bytes.len() * 9 / 10].to_vec()),
        |bytes| Some(vec![0x55; bytes.len()]),
        |mut bytes| {
            bytes.iter_mut().skip(100).take(1).for_each(|byte| *byte ^= 1);
            Some(bytes)
        },
    ];
    let mut outcomes = Vec::new();
    for file in files(whole.path()) {
        for fault in faults {
            let dir = copied(whole.path());
            let path = dir.path().join(file.file_name().unwrap());
            match fault(fs::read(&path).unwrap()) {
                Some(bytes) => fs::write(&path, bytes).unwrap(),
                None => fs::remove_file(&path).unwrap(),
            }
            let mut index =
                RemoteIndex::open(dir.path()).unwrap_or_else(|err| panic!("{path:?}: {err}"));
            let count = segment_count(&index).ok();
            assert_eq!(index.is_damaged(), count.is_none(), "{path:?}");
            if index.is_damaged() {
                index = index.rebuild().unwrap();
            }
            copy(&index, 0..300).unwrap();
            assert_eq!(segment_count(&index), Ok(300), "{path:?}");
            outcomes.push(count);
        }
    }
    for outcome in [None, Some(0), Some(300)] {
        assert!(outcomes.contains(&outcome), "{outcomes:?}");
    }
}

#[test]
fn a_failed_read_is_not_the_end_of_a_scan() {
    let dir = tempdir().unwrap();
    copy(&RemoteIndex::open(dir.path()).unwrap(), 0..2000).unwrap();
    let table = tables(dir.path()).pop().unwrap();
    let mut bytes = fs::read(&table).unwrap();
    // The rows of the scan are the second half of the file.
    let at = bytes.len() * 3 / 4;
    bytes[at] ^= 1;
    fs::write(&table, bytes).unwrap();

    let index = RemoteIndex::open(dir.path()).unwrap();
    let mut count = 0;
    let result = index.scan(PARTITION, 0, |_| {
        count += 1;
        ControlFlow::Continue(())
    });
    assert!((1..2000).contains(&count), "{count}");
    assert!(result.is_err() && index.is_damaged());
}

#[test]
fn an_index_of_another_format_is_replaced() {
    for version in [Some([2]), None] {
        let dir = tempdir().unwrap();
        copy(&RemoteIndex::open(dir.path()).unwrap(), 0..3).unwrap();
        let store = rocks::open(dir.path()).unwrap();
        store.write(vec![(b"v".to_vec(), version.map(|it| it.to_vec().into()))]).unwrap();
        drop(store);
        assert_eq!(segment_count(&RemoteIndex::open(dir.path()).unwrap()), Ok(0));
    }
}

#[test]
fn a_scan_sees_one_state() {
    let dir = tempdir().unwrap();
    let index = RemoteIndex::open(dir.path()).unwrap();
    copy(&index, 0..2).unwrap();
    let mut count = 0;
    let visit = |_| {
        copy(&index, 2..4).unwrap();
        count += 1;
        ControlFlow::Continue(())
    };
    index.scan(PARTITION, 0, visit).unwrap();
    assert_eq!((count, segment_count(&index)), (2, Ok(4)));
}

#[test]
fn after_a_rebuild_only_the_new_index_works() {
    let dir = tempdir().unwrap();
    let old = RemoteIndex::open(dir.path()).unwrap();
    copy(&old, 0..3).unwrap();
    let new = old.rebuild().unwrap();
    assert_eq!((segment_count(&new), new.is_damaged()), (Ok(0), false));
    copy(&new, 0..2).unwrap();

    assert!(old.next_offset(SOURCE, 0).is_err() && scanned(&old, PARTITION, 0).is_err());
    assert!(copy(&old, 0..3).is_err() && old.flush().is_err() && old.rebuild().is_err());
    drop((old, new));
    assert_eq!(segment_count(&RemoteIndex::open(dir.path()).unwrap()), Ok(2));
}

#[test]
fn a_rebuild_that_failed_can_be_tried_again() {
    let root = tempdir().unwrap();
    let dir = root.path().join("index");
    let old = RemoteIndex::open(&dir).unwrap();
    fs::remove_dir_all(&dir).unwrap();
    fs::write(&dir, "").unwrap();
    assert!(old.rebuild().is_err());
    assert!(old.is_damaged() && old.summaries().is_err());
    fs::remove_file(&dir).unwrap();
    assert_eq!(segment_count(&old.rebuild().unwrap()), Ok(0));
}

#[test]
fn an_open_index_is_left_alone_until_it_is_closed() {
    let root = tempdir().unwrap();
    let dir = root.path().join("cache/index");
    let first = RemoteIndex::open(&dir).unwrap();
    copy(&first, 0..3).unwrap();
    assert!(RemoteIndex::open(&dir).is_err());
    first.close().unwrap();
    assert!(first.summaries().is_err() && !first.is_damaged());
    assert!(first.rebuild().is_err());
    assert_eq!(segment_count(&RemoteIndex::open(&dir).unwrap()), Ok(3));
}

/// The rows exceed the write buffers, so that tables are written too.
#[test]
fn an_index_in_memory_writes_no_file() {
    let root = tempdir().unwrap();
    let dir = root.path().join("index");
    let index = RemoteIndex::in_memory(&dir).unwrap();
    copy(&index, 0..100_000).unwrap();
    index.flush().unwrap();
    assert_eq!(index.summary(PARTITION).unwrap().unwrap().count, 100_000);
    assert_eq!(scanned(&index, PARTITION, 0).unwrap().len(), 100_000);
    assert!(0 < index.with(|store| Ok(store.size_bytes())).unwrap());
    assert!(!dir.exists());
    assert!(index.fits_into(&dir) && !index.rebuild().unwrap().is_in_memory());
}
