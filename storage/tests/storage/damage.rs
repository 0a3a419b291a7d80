//! Logs whose files are damaged while they are open or closed. All intact batches are served, and only damage that a crash explains is
//! truncated.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use protocol::batch::{BatchBuilder, BatchHeader};
use storage::{
    config::LogSettings,
    directory::Directory,
    error::Error,
    log::{Log, ShutdownKind},
};

use crate::{
    common::{
        NOW, batch, directory, idempotent, identity, marker, small, transactional, whole_batches,
    },
    watched::{Call, watched},
};

const NAME: &str = "orders-0";

/// The kinds of damage: a name, a position in the batch, and the bytes that are written there.
const DAMAGE_KINDS: [(&str, u64, &[u8]); 7] = [
    ("zeros", 0, &[0; 30]),
    ("its length is too large", 8, &[0, 0, 200, 0]),
    ("its length is too small", 8, &[0, 0, 0, 70]),
    ("its length is negative", 8, &[255; 4]),
    ("its format is unknown", 16, &[9]),
    ("its base offset is too large", 0, &[0, 0, 0, 0, 0, 0, 1, 0]),
    ("its count is negative", 57, &[255; 4]),
];

/// Every batch of 200 bytes has this many records.
const COUNT: i64 = 3;

/// A segment's file, and where its batches are: first offset, position, size.
struct SegmentFile {
    path: PathBuf,
    batches: Vec<(i64, u64, usize)>,
}

/// The segments of the log, oldest first.
fn files(root: &Path) -> Vec<SegmentFile> {
    let entries = fs::read_dir(root.join(NAME)).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "log"));
    paths.sort();
    let file = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        let mut at = 0;
        let mut batches = Vec::new();
        while let Ok(header) = BatchHeader::parse(&bytes[at..]) {
            batches.push((header.base_offset, at as u64, header.size));
            at += header.size;
        }
        SegmentFile { path, batches }
    };
    paths.into_iter().map(file).collect()
}

fn overwrite(path: &Path, position: u64, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(bytes, position).unwrap();
}

/// Consumes from `from` on. Returns the offsets that were read, and the offset of the first corruption.
fn consume(log: &Log, from: i64, max_bytes: usize) -> (Vec<i64>, Option<i64>) {
    let (mut offsets, mut next) = (Vec::new(), from);
    while next < log.end_offset() {
        let read = log.read(next, max_bytes, true, log.end_offset());
        match read.and_then(|slice| slice.read()) {
            Ok(bytes) => {
                let batches = whole_batches(bytes);
                assert!(!batches.is_empty(), "nothing at {next}");
                for batch in batches {
                    let header = *batch.header();
                    offsets.extend(header.base_offset.max(next)..header.next_offset());
                    next = header.next_offset();
                }
            }
            Err(Error::Corrupt { .. }) => return (offsets, Some(next)),
            Err(err) => panic!("{err}"),
        }
    }
    (offsets, None)
}

fn filled(directory: &Directory, settings: LogSettings, count: i64) -> Arc<Log> {
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    for at in 0..count {
        log.append(&batch(3, NOW + at), 0, NOW).unwrap();
    }
    log
}

/// librdkafka crashes when it receives zeros where a batch should begin.
#[test]
fn a_reader_gets_the_intact_batches_and_an_error_at_the_damage() {
    for (kind, position_in_batch, bytes) in DAMAGE_KINDS {
        for max_bytes in [1000, 1 << 20] {
            let root = tempfile::tempdir().unwrap();
            let directory = directory(root.path());
            let log = filled(&directory, small(), 70);
            let end = log.end_offset();
            let files = files(root.path());
            assert!(files.len() > 2);
            // The damage is in a sealed segment, and then in the active one.
            for file in [&files[0], &files[files.len() - 1]] {
                let (offset, position, _) = file.batches[3];
                overwrite(&file.path, position + position_in_batch, bytes);
                let first = file.batches[0].0;
                let what = format!("{kind} at {offset}, {max_bytes} bytes at a time");
                let (read, damaged) = consume(&log, first, max_bytes);
                assert_eq!(damaged, Some(offset), "{what}");
                assert_eq!(read, (first..offset).collect::<Vec<_>>(), "{what}");
                // A consumer that skips the damaged batch continues.
                let next = offset + COUNT;
                let (read, _) = consume(&log, next, max_bytes);
                assert_eq!(read.first(), Some(&next), "{what}");
            }
            assert_eq!(log.end_offset(), end);
        }
    }
}

/// Large reads are sent by `sendfile`, so their bytes never pass through the broker's memory.
#[test]
fn damaged_headers_are_not_sent_from_the_file() {
    // The headers of large batches are always checked, and those of small ones once after a start.
    for (size, count, reopened) in [(400_000, 6, false), (100, 600, true)] {
        let root = tempfile::tempdir().unwrap();
        let mut opened = directory(root.path());
        let open =
            |directory: &Directory| directory.load_log(NAME, LogSettings::default(), NOW).unwrap();
        let mut log = open(&opened);
        let mut builder = BatchBuilder::new();
        builder.push(NOW, None, Some(&vec![b'v'; size]), &[]);
        let one = builder.build().unwrap();
        for _ in 0..count {
            log.append(&one, 0, NOW).unwrap();
        }
        if reopened {
            opened.close(0).unwrap();
            drop((log, opened));
            opened = directory(root.path());
            log = open(&opened);
        }
        let files = files(root.path());
        overwrite(&files[0].path, files[0].batches[4].1, &[0; 30]);
        let valid_batch_count = |offset| {
            let slice = log.read(offset, 8 << 20, true, count)?.valid_prefix()?;
            Ok::<_, Error>(whole_batches(slice.read()?).len())
        };
        assert_eq!(valid_batch_count(0).unwrap(), 4, "{size}");
        assert!(matches!(valid_batch_count(4), Err(Error::Corrupt { .. })), "{size}");
        assert_eq!(i64::try_from(valid_batch_count(5).unwrap()), Ok(count - 5), "{size}");
    }
}

/// Leaves the directory as this kind of shutdown does.
fn shut_down(directory: Directory, log: Arc<Log>, shutdown: ShutdownKind) {
    let root = directory.path().to_owned();
    if shutdown == ShutdownKind::Clean {
        directory.close(0).unwrap();
    }
    drop((log, directory));
    if shutdown == ShutdownKind::PowerLost {
        fs::write(root.join(".lock"), "another start of the machine").unwrap();
    }
}

/// Recovery once truncated the log at such damage, and the intact records after it were lost.
#[test]
fn damage_that_no_crash_has_done_is_kept_and_the_rest_is_served() {
    use ShutdownKind::{Clean, Killed, PowerLost};
    for shutdown in [Clean, Killed, PowerLost] {
        for (kind, position_in_batch, bytes) in DAMAGE_KINDS {
            // The cases are the first, a middle and the last batch of the last segment, and a batch of the first segment. Some lack the
            // index.
            for (at_end, at, indexed) in [
                (true, 0, true),
                (true, 5, true),
                (true, 11, true),
                (true, 5, false),
                (false, 5, true),
                (false, 5, false),
            ] {
                if at == 11 && kind.contains("base offset") {
                    // No CRC covers it, and nothing follows that would contradict it.
                    continue;
                }
                let root = tempfile::tempdir().unwrap();
                let opened = directory(root.path());
                let log = filled(&opened, small(), 70);
                let end = log.end_offset();
                // Records need no flush if the machine stays up.
                if shutdown == PowerLost || at == 11 {
                    opened.flush(&log, end).unwrap();
                    opened.checkpoint().unwrap();
                }
                shut_down(opened, log, shutdown);
                let files = files(root.path());
                let file = if at_end { files.last() } else { files.first() }.unwrap();
                assert!(file.batches.len() >= 12);
                let at = if at == 11 { file.batches.len() - 1 } else { at };
                let (offset, position, _) = file.batches[at];
                overwrite(&file.path, position + position_in_batch, bytes);
                if !indexed {
                    fs::remove_file(file.path.with_extension("index")).unwrap_or_default();
                }
                let mut what = format!("{shutdown:?}: {kind} at {offset}, indexed: {indexed}");

                // The result stays the same after any later shutdown.
                for next in [Killed, PowerLost, Clean, Killed] {
                    eprintln!("{what}");
                    let opened = directory(root.path());
                    let log = opened.load_log(NAME, small(), NOW).unwrap();
                    let end = log.end_offset();
                    let (mut read, mut damaged) = consume(&log, 0, 1000);
                    if damaged.is_some() {
                        let rest = consume(&log, offset + COUNT, 1000);
                        read.extend(rest.0);
                        damaged = damaged.filter(|_| rest.1.is_none());
                    }
                    let whole: Vec<_> =
                        (0..end).filter(|it| !(offset..offset + COUNT).contains(it)).collect();
                    assert_eq!(damaged, Some(offset), "{what}");
                    assert_eq!(read, whole, "{what}");
                    let appended = log.append(&batch(3, NOW), 0, NOW).unwrap();
                    assert_eq!(appended.base_offset, end, "{what}");
                    opened.flush(&log, end + COUNT).unwrap();
                    opened.checkpoint().unwrap();
                    shut_down(opened, log, next);
                    what = format!("{what}, then {next:?}");
                }
                let opened = directory(root.path());
                let log = opened.load_log(NAME, small(), NOW).unwrap();
                assert_eq!(log.end_offset(), end + 4 * COUNT, "{what}");
            }
        }
    }
}

fn copies(root: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(root.join(NAME)).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "cut"));
    paths.sort();
    paths
}

#[test]
fn what_a_kill_has_torn_is_cut_off_and_kept_beside_the_log() {
    let root = tempfile::tempdir().unwrap();
    let opened = directory(root.path());
    let log = filled(&opened, small(), 70);
    shut_down(opened, log, ShutdownKind::Killed);
    let file = files(root.path()).pop().unwrap();
    let (offset, position, size) = *file.batches.last().unwrap();
    let torn = position + size as u64 - 5;
    fs::File::options().write(true).open(&file.path).unwrap().set_len(torn).unwrap();
    let whole = fs::read(&file.path).unwrap();
    let opened = directory(root.path());
    let settings = LogSettings { retention_ms: 1000, ..small() };
    let log = opened.load_log(NAME, settings, NOW + 10).unwrap();
    assert_eq!(log.end_offset(), offset);
    let [copy] = &copies(root.path())[..] else {
        panic!("one copy");
    };
    let position = usize::try_from(position).unwrap();
    assert_eq!(fs::read(copy).unwrap(), whole[position..]);
    // The next start finds the copy, and retention removes it when it would have deleted its records.
    shut_down(opened, log, ShutdownKind::Killed);
    let opened = directory(root.path());
    let log = opened.load_log(NAME, small(), NOW + 20).unwrap();
    log.set_settings(LogSettings { retention_ms: 1000, ..small() });
    log.retain(0, NOW + 1010).unwrap();
    assert_eq!(copies(root.path()).len(), 1);
    log.retain(0, NOW + 1011).unwrap();
    assert_eq!(copies(root.path()).len(), 0);
}

/// A power cut may lose any unflushed data, including complete records behind a hole.
#[test]
fn what_a_power_cut_has_torn_is_cut_off_and_kept_beside_the_log() {
    let root = tempfile::tempdir().unwrap();
    let opened = directory(root.path());
    let log = filled(&opened, small(), 70);
    shut_down(opened, log, ShutdownKind::PowerLost);
    let files = files(root.path());
    let [first, rest @ ..] = &files[..] else {
        panic!("segments");
    };
    let (offset, position, _) = first.batches[5];
    overwrite(&first.path, position, &[0; 30]);
    let torn = fs::read(&first.path).unwrap()[usize::try_from(position).unwrap()..].to_vec();
    let whole: Vec<_> = rest.iter().map(|file| fs::read(&file.path).unwrap()).collect();
    let opened = directory(root.path());
    let log = opened.load_log(NAME, small(), NOW).unwrap();
    assert_eq!(log.end_offset(), offset);
    assert_eq!(log.segment_count(), 1);
    let kept = copies(root.path()).into_iter();
    let kept: Vec<_> = kept.map(|path| fs::read(path).unwrap()).collect();
    assert_eq!(kept, [vec![torn], whole].concat());
    log.append(&batch(1, NOW), 0, NOW).unwrap();
    assert_eq!(consume(&log, 0, 1000), ((0..=offset).collect(), None));
}

/// The batch passes its CRC, and overlaps the flushed one before it.
#[test]
fn a_torn_base_offset_takes_no_earlier_batch_along() {
    let root = tempfile::tempdir().unwrap();
    let opened = directory(root.path());
    let log = filled(&opened, small(), 1);
    opened.flush(&log, COUNT).unwrap();
    opened.checkpoint().unwrap();
    log.append(&batch(1, NOW), 0, NOW).unwrap();
    shut_down(opened, log, ShutdownKind::PowerLost);
    let file = files(root.path()).pop().unwrap();
    overwrite(&file.path, file.batches[1].1, &[0; 8]);
    let opened = directory(root.path());
    let log = opened.load_log(NAME, small(), NOW).unwrap();
    assert_eq!(consume(&log, 0, 1000), ((0..COUNT).collect(), None));
}

/// A file system may reserve a whole segment. After a kill it ends in zeros.
#[test]
fn zeros_at_the_end_of_a_file_are_no_records() {
    for shutdown in [ShutdownKind::Clean, ShutdownKind::Killed, ShutdownKind::PowerLost] {
        let root = tempfile::tempdir().unwrap();
        let opened = directory(root.path());
        let log = filled(&opened, small(), 5);
        shut_down(opened, log, shutdown);
        let file = files(root.path()).pop().unwrap();
        let open = fs::File::options().write(true).open(&file.path).unwrap();
        open.set_len(1 << 40).unwrap();
        let opened = directory(root.path());
        let log = opened.load_log(NAME, small(), NOW).unwrap();
        assert_eq!((log.end_offset(), log.size()), (15, 5 * 139), "{shutdown:?}");
        assert_eq!(copies(root.path()).len(), 0);
    }
}

#[test]
fn producers_go_on_after_damage() {
    let root = tempfile::tempdir().unwrap();
    let opened = directory(root.path());
    let log = opened.load_log(NAME, small(), NOW).unwrap();
    for at in 0..10 {
        log.append(&idempotent(9, 0, at, 1), 0, NOW).unwrap();
    }
    shut_down(opened, log, ShutdownKind::Killed);
    let file = files(root.path()).pop().unwrap();
    overwrite(&file.path, file.batches[4].1, &[0; 30]);
    let opened = directory(root.path());
    let log = opened.load_log(NAME, small(), NOW).unwrap();
    assert_eq!(log.last_stable_offset(10, NOW).unwrap(), 10);
    let again = log.append(&idempotent(9, 0, 9, 1), 0, NOW).unwrap();
    assert_eq!(again.duplicate, Some(NOW));
    let next = log.append(&idempotent(9, 0, 10, 1), 0, NOW).unwrap();
    assert_eq!(next.base_offset, 10);
}

/// Without the index, a `read_committed` consumer would get aborted records.
#[test]
fn a_damaged_index_of_aborted_transactions_is_made_again() {
    for shutdown in [ShutdownKind::Clean, ShutdownKind::Killed] {
        let root = tempfile::tempdir().unwrap();
        let opened = directory(root.path());
        let log = opened.load_log(NAME, small(), NOW).unwrap();
        for at in 0..60 {
            log.append(&transactional(1, at, 1), 0, NOW).unwrap();
            log.append(&marker(1, 0, 0, at % 3 == 0), 0, NOW).unwrap();
        }
        let end = log.end_offset();
        let aborted = log.aborted(0, end, NOW).unwrap();
        assert!(log.segment_count() > 2);
        shut_down(opened, log, shutdown);
        let segments = files(root.path());
        overwrite(&segments[1].path.with_extension("txnindex"), 34, &[0; 34]);
        let opened = directory(root.path());
        let log = opened.load_log(NAME, small(), NOW).unwrap();
        assert_eq!(log.aborted(0, end, NOW).unwrap(), aborted, "{shutdown:?}");
    }
}

/// The follower's leader has the records that are damaged here.
#[test]
fn a_follower_can_cut_damage_off() {
    let root = tempfile::tempdir().unwrap();
    let opened = directory(root.path());
    let log = filled(&opened, small(), 20);
    let file = files(root.path()).pop().unwrap();
    let (offset, position, _) = file.batches[5];
    overwrite(&file.path, position, &[0; 30]);
    assert_eq!(log.truncate(offset + 1, NOW).unwrap(), offset);
    log.append(&batch(3, NOW), 0, NOW).unwrap();
    assert_eq!(consume(&log, 0, 1000), ((0..offset + 3).collect(), None));
}

#[test]
fn a_follower_keeps_what_it_cuts_off_until_retention_removes_it() {
    for (segment, at) in [(0, 0), (0, 2), (1, 0), (1, 2)] {
        let root = tempfile::tempdir().unwrap();
        let opened = directory(root.path());
        let settings = LogSettings { retention_ms: 1000, ..small() };
        let log = filled(&opened, settings, 70);
        let read = |paths: &[PathBuf]| -> Vec<u8> {
            paths.iter().flat_map(|it| fs::read(it).unwrap()).collect()
        };
        let segments = || -> Vec<_> { files(root.path()).into_iter().map(|it| it.path).collect() };
        let inode = |paths: &[PathBuf]| paths.last().unwrap().metadata().unwrap().ino();
        let (whole, newest) = (read(&segments()), inode(&segments()));
        let (to, ..) = files(root.path())[segment].batches[at];
        let copy = log.copy_before_cut(to, NOW).unwrap();
        let (end, renamed) = log.truncate_and_keep(to, NOW).unwrap();
        let kept: Vec<_> = copy.into_iter().chain(renamed).collect();
        assert_eq!(end, to);
        assert_eq!([read(&segments()), read(&kept)].concat(), whole);
        assert_eq!(inode(&kept), newest, "renamed");
        log.append(&batch(3, NOW), 0, NOW).unwrap();
        assert_eq!(consume(&log, 0, 1000), ((0..to + 3).collect(), None));
        log.remove_deleted(i64::MAX).unwrap();
        log.retain(0, NOW + 1000).unwrap();
        assert_eq!(copies(root.path()), kept);
        log.retain(0, NOW + 1001).unwrap();
        assert_eq!(copies(root.path()).len(), 0);
    }
}

#[test]
fn a_follower_goes_on_if_it_cannot_keep_what_it_cuts_off() {
    for failing in [Call::Open, Call::Write, Call::Sync] {
        let disk = watched(move |call, path| {
            match call == failing && path.extension().is_some_and(|it| it == "cut") {
                true => Err(std::io::Error::other("planted")),
                false => Ok(()),
            }
        });
        let root = tempfile::tempdir().unwrap();
        let opened = Directory::open(disk, root.path(), &identity(), 64, NOW).unwrap();
        let log = filled(&opened, small(), 70);
        // No file can be renamed to the name of a directory.
        for file in &files(root.path())[1..] {
            fs::create_dir(file.path.with_extension(format!("0-{NOW}.cut"))).unwrap();
        }
        assert_eq!(log.copy_before_cut(3, NOW).unwrap(), None);
        assert_eq!(log.truncate_and_keep(3, NOW).unwrap(), (3, Vec::new()));
        assert!(!opened.is_offline());
        assert_eq!(files(root.path()).len(), 1);
        assert!(copies(root.path()).iter().all(|path| path.is_dir()));
    }
}

/// Reading one header takes more than a hundredth of the time for sending a megabyte.
#[test]
fn small_batches_are_looked_at_once_after_a_start() {
    let reads = Arc::new(AtomicUsize::new(0));
    let disk = {
        let reads = Arc::clone(&reads);
        watched(move |call, path| {
            if call == Call::Read && path.extension().is_some_and(|it| it == "log") {
                reads.fetch_add(1, Ordering::Relaxed);
            }
            Ok(())
        })
    };
    let root = tempfile::tempdir().unwrap();
    let open = || Directory::open(Arc::clone(&disk), root.path(), &identity(), 64, NOW).unwrap();
    let reads_for = |log: &Log| {
        let slice = log.read(0, 8 << 20, true, log.end_offset()).unwrap();
        reads.store(0, Ordering::Relaxed);
        assert_eq!(slice.clone().valid_prefix().unwrap().size(), slice.size());
        reads.load(Ordering::Relaxed)
    };
    let opened = open();
    let log = filled(&opened, LogSettings::default(), 1000);
    assert_eq!(reads_for(&log), 1, "written by this process");
    shut_down(opened, log, ShutdownKind::Killed);
    let opened = open();
    let log = opened.load_log(NAME, LogSettings::default(), NOW).unwrap();
    let first = reads_for(&log);
    assert!((2..50).contains(&first), "{first}");
    assert_eq!(reads_for(&log), 1);
}
