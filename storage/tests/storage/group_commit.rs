//! The syncs that the journal saves, and the changes that its replay must never undo. `crash` tests it under random faults.

use std::{path::Path, sync::Arc};

use protocol::batch::BatchBuilder;
use storage::{
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::{Directory, FolderState, StoredRegistration},
    disk::{Disk, OpenMode},
    log::{Log, ShutdownKind},
};

use crate::{
    common::{NOW, flush_together, identity, offsets},
    faulty::FaultyDisk,
};

const ROOT: &str = "/data";
const NAME: &str = "t-0";
const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

const KEPT: &str = ".kept-";

/// A power cut keeps some of what was not synced, so each story runs with several seeds.
const SEEDS: std::ops::Range<u64> = 0..20;

fn settings() -> LogSettings {
    LogSettings { flush_messages: 1, ..LogSettings::default() }
}

fn open(disk: &FaultyDisk) -> Directory {
    Directory::open(disk.disk(), Path::new(ROOT), &identity(), 256, NOW).unwrap()
}

fn append(log: &Log, value: &str) {
    let mut builder = BatchBuilder::new();
    builder.push(NOW, Some(b"key"), Some(value.as_bytes()), &[]);
    log.append(&builder.build().unwrap(), 0, NOW).unwrap();
}

fn commit(directory: &Directory, log: &Arc<Log>, value: &str) {
    append(log, value);
    directory.flush(log, log.end_offset()).unwrap();
}

/// The first of five records is in the segment, and the others are durable only by the journal.
fn committed(seed: u64, settings: LogSettings) -> (FaultyDisk, Directory, Arc<Log>) {
    let disk = FaultyDisk::new(seed, Path::new(ROOT));
    let directory = open(&disk);
    let log = directory.load_log(NAME, settings, NOW).unwrap();
    (0..5).for_each(|_| commit(&directory, &log, "old"));
    assert_eq!(journal_files(&disk), 1);
    (disk, directory, log)
}

fn after_power_cut(disk: &FaultyDisk, name: &str) -> (Directory, Arc<Log>) {
    disk.lose_power();
    let directory = open(disk);
    assert_eq!(journal_files(disk), 0);
    let log = directory.load_log(name, settings(), NOW).unwrap();
    (directory, log)
}

fn journal_files(disk: &FaultyDisk) -> usize {
    disk.list(Path::new(ROOT))
        .unwrap()
        .iter()
        .filter(|it| it.name.starts_with(".sordini_journal") && !it.name.contains(KEPT))
        .count()
}

#[test]
fn records_that_replace_truncated_ones_do_not_inherit_their_demand_for_a_flush() {
    let directory = open(&FaultyDisk::new(0, Path::new(ROOT)));
    let log = directory.load_log("t-0", LogSettings::default(), NOW).unwrap();
    ["a", "b", "c"].iter().for_each(|value| append(&log, value));
    log.demand_flush(3);
    log.truncate(1, NOW).unwrap();
    log.flush().unwrap();
    append(&log, "d");
    assert!(!log.awaits_flush());
}

#[test]
fn one_sync_makes_many_logs_durable() {
    let disk = FaultyDisk::new(1, Path::new(ROOT));
    let directory = open(&disk);
    let logs = Vec::from_iter(
        (0..50).map(|index| directory.load_log(&format!("t-{index}"), settings(), NOW).unwrap()),
    );
    let mut syncs = 0;
    for _ in 0..3 {
        logs.iter().for_each(|log| append(log, "v"));
        let before = disk.syncs();
        assert!(flush_together(&directory, &logs).iter().all(Result::is_ok));
        syncs = disk.syncs() - before;
    }
    assert_eq!(syncs, 1);
    drop((logs, directory));
    let (directory, _) = after_power_cut(&disk, NAME);
    for index in 1..50 {
        assert_eq!(
            directory.load_log(&format!("t-{index}"), settings(), NOW).unwrap().end_offset(),
            3
        );
    }
}

#[test]
fn a_kill_and_then_a_power_cut_lose_nothing_and_a_clean_stop_leaves_no_journal() {
    for seed in SEEDS {
        let (disk, directory, log) = committed(seed, settings());
        drop((log, directory));
        drop(open(&disk));
        let (directory, log) = after_power_cut(&disk, NAME);
        assert_eq!(log.end_offset(), 5);
        (0..3).for_each(|_| commit(&directory, &log, "new"));
        directory.close(1).unwrap();
        assert_eq!(journal_files(&disk), 0);
    }
}

#[test]
fn a_replay_undoes_no_truncation() {
    for seed in SEEDS {
        let (disk, directory, log) = committed(seed, settings());
        log.truncate(2, NOW).unwrap();
        drop((log, directory));
        assert_eq!(after_power_cut(&disk, NAME).1.end_offset(), 2);
    }
}

/// The new log begins with the same bytes, so only the revocation tells the two apart.
#[test]
fn a_replay_gives_a_new_log_nothing_of_a_deleted_or_moved_one_which_keeps_its_records() {
    for seed in SEEDS {
        let (disk, directory, log) = committed(seed, settings());
        let renamed = directory.rename(&log, NAME, FolderState::Deleted).unwrap();
        let new = directory.load_log(NAME, settings(), NOW).unwrap();
        commit(&directory, &new, "old");
        drop((log, new, directory));
        let (directory, new) = after_power_cut(&disk, NAME);
        assert_eq!(new.end_offset(), 1);
        assert_eq!(directory.load_log(&renamed, settings(), NOW).unwrap().end_offset(), 5);
    }
}

#[test]
fn a_replay_undoes_no_compaction() {
    let settings = LogSettings {
        segment_bytes: 400,
        compact: true,
        delete: false,
        min_cleanable_dirty_ratio: 0.0,
        ..settings()
    };
    let compaction = CompactionSettings {
        map_bytes: 1 << 20,
        map_load_factor: 0.9,
        buffer_bytes: 700,
        decompressed_max: 1 << 20,
    };
    let (disk, directory, log) = committed(1, settings);
    directory.note_registration(&StoredRegistration::default()).unwrap();
    commit(&directory, &log, "in the next segment");
    let dirty = log.dirty_range(None, log.end_offset(), NOW).unwrap();
    log.compact(&dirty, &compaction, NOW, &mut |_| PaceDecision::Continue).unwrap();
    drop((log, directory));
    let (directory, log) = after_power_cut(&disk, NAME);
    assert_eq!((offsets(&log, 0), directory.registration().is_some()), (vec![4, 5], true));
}

/// Apache Kafka may have run in between.
#[test]
fn a_replay_overwrites_no_records_of_another_program_and_then_claims_nothing() {
    let (disk, directory, log) = committed(1, settings());
    directory.note_registration(&StoredRegistration::default()).unwrap();
    drop((log, directory));
    let start = storage::log::RecoveryInput::clean();
    let foreign = Log::load(
        disk.disk(),
        Path::new(SEGMENT).parent().unwrap(),
        LogSettings::default(),
        start,
        NOW,
    )
    .unwrap();
    foreign.truncate(1, NOW).unwrap();
    append(&foreign, "new");
    foreign.close().unwrap();
    let size = disk.open(Path::new(SEGMENT), OpenMode::Open).unwrap().size().unwrap();
    let (directory, log) = after_power_cut(&disk, NAME);
    assert_eq!((log.end_offset(), log.size(), directory.registration()), (2, size, None));
    assert!(is_journal_kept(&disk));
}

fn is_journal_kept(disk: &FaultyDisk) -> bool {
    let files = disk.list(Path::new(ROOT)).unwrap();
    files.iter().any(|it| it.name.contains(KEPT))
}

/// Leaves the segment with the first of its five records.
fn shorten_segment(disk: &FaultyDisk) {
    let segment = disk.open(Path::new(SEGMENT), OpenMode::Open).unwrap();
    segment.set_size(segment.size().unwrap() / 5).unwrap();
}

/// Not every system shows that a file system was mounted again.
#[test]
fn a_journal_is_replayed_under_the_same_boot_and_shows_that_the_page_cache_is_lost() {
    for (is_short, shutdown) in [(false, ShutdownKind::Killed), (true, ShutdownKind::PowerLost)] {
        let (disk, directory, log) = committed(1, settings());
        drop((log, directory));
        if is_short {
            shorten_segment(&disk);
        }
        let directory = open(&disk);
        let log = directory.load_log(NAME, settings(), NOW).unwrap();
        assert_eq!((log.end_offset(), directory.shutdown()), (5, shutdown));
        assert!(!is_journal_kept(&disk));
    }
}

/// Apache Kafka has run after the power cut, and has stopped cleanly.
#[test]
fn a_journal_is_replayed_after_a_clean_stop_but_not_over_a_later_segment() {
    for (has_rolled, end_offset) in [(false, 5), (true, 1)] {
        let (disk, directory, log) = committed(1, settings());
        drop((log, directory));
        shorten_segment(&disk);
        let create = |name| drop(disk.open(&Path::new(ROOT).join(name), OpenMode::Create).unwrap());
        create(".kafka_cleanshutdown");
        if has_rolled {
            create("t-0/00000000000000000001.log");
        }
        let directory = open(&disk);
        let log = directory.load_log(NAME, settings(), NOW).unwrap();
        assert_eq!((log.end_offset(), is_journal_kept(&disk)), (end_offset, has_rolled));
    }
}

#[test]
fn no_flipped_bit_of_a_frame_loses_a_record() {
    let (whole, directory, log) = committed(1, settings());
    let frame_size = 24 + 22 + NAME.len() + 64 + size_of_segment(&whole) / 5;
    drop((log, directory));
    let synced = size_of_segment(&whole) / 5;
    for bit in (0..8 * frame_size).filter(|bit| *bit < 8 * 24 || bit % 7 == 0) {
        // The first frame and the last one.
        for position in [0, 3 * 4096].map(|frame| (frame + bit / 8) as u64) {
            let disk = whole.copy();
            disk.lose_power();
            disk.open(Path::new(SEGMENT), OpenMode::Open).unwrap().set_size(synced as u64).unwrap();
            let journal = disk.open(&Path::new(ROOT).join(".sordini_journal_1"), OpenMode::Open);
            let (journal, mut byte) = (journal.unwrap(), [0]);
            journal.read_at(&mut byte, position).unwrap();
            byte[0] ^= 1 << (bit % 8);
            journal.write_at(&[std::io::IoSlice::new(&byte)], position).unwrap();
            journal.sync().unwrap();
            assert_eq!(after_power_cut(&disk, NAME).1.end_offset(), 5, "bit {bit} at {position}");
        }
    }
}

fn size_of_segment(disk: &FaultyDisk) -> usize {
    disk.size(Path::new(SEGMENT)).unwrap().try_into().unwrap()
}

#[test]
fn a_damaged_journal_is_kept() {
    let (disk, directory, log) = committed(1, settings());
    drop((log, directory));
    let journal = disk.open(&Path::new(ROOT).join(".sordini_journal_1"), OpenMode::Open);
    let junk = std::io::IoSlice::new(b"junk");
    journal.unwrap().write_at(&[junk], 50).unwrap();
    drop(open(&disk));
    assert_eq!((journal_files(&disk), is_journal_kept(&disk)), (0, true));
}

#[test]
fn the_journal_is_bounded() {
    let disk = FaultyDisk::new(1, Path::new(ROOT));
    disk.set_size(16 << 20);
    let directory = open(&disk);
    let log = directory.load_log(NAME, settings(), NOW).unwrap();
    (0..500).for_each(|_| commit(&directory, &log, "v"));
    for name in [".sordini_journal_0", ".sordini_journal_1"] {
        assert!(disk.size(&Path::new(ROOT).join(name)).unwrap() <= 64 << 10);
    }
    drop((log, directory));
    assert_eq!(after_power_cut(&disk, NAME).1.end_offset(), 500);
}

/// Otherwise requests that keep coming would hide a flusher that hangs.
#[test]
fn a_commit_without_a_write_does_not_count_as_progress_of_the_disk() {
    let (_disk, directory, log) = committed(1, settings());
    let before = directory.call_progress();
    directory.flush(&log, log.end_offset()).unwrap();
    assert_eq!(directory.call_progress(), before);
}
