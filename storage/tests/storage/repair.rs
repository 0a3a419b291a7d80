//! Flipped bits in every kind of file: no reader gets a changed record, the scrub finds them, and a repair makes the log whole.

use std::{
    collections::BTreeMap,
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use protocol::batch::{Batch, BatchBuilder, BatchHeader, HEADER_SIZE};
use storage::{
    compaction::{CompactionSettings, PaceDecision},
    config::LogSettings,
    directory::Directory,
    disk::{OpenMode, write_all},
    error::Error,
    log::{Log, PurgeState, RepairError, RepairSource},
    producers::ProducerTable,
};

use crate::{
    common::{NOW, identity, marker, small, whole_batches},
    faulty::{Fault, FaultyDisk},
    watched::{Call, watched},
};

const ROOT: &str = "/data";
const NAME: &str = "t-0";

const COMPACTION: CompactionSettings = CompactionSettings {
    map_bytes: 1 << 16,
    map_load_factor: 0.9,
    buffer_bytes: 1 << 12,
    decompressed_max: 1 << 16,
};

/// One replica's disk, with its open log.
struct Node {
    disk: FaultyDisk,
    directory: Directory,
    log: Arc<Log>,
}

#[test]
fn a_flip_in_any_field_of_a_batch_hides_only_that_batch_and_is_repaired() {
    let good = Node::filled(small());
    let (segments, batches) = (good.files("log"), read(&good.log));
    for path in [&segments[1], segments.last().unwrap()] {
        let headers = headers(&good.bytes(path));
        for (position, header) in [0, 3, 4, headers.len() - 1].map(|at| headers[at]) {
            let bytes = (0..=HEADER_SIZE).chain([header.size - 1]);
            // Near misses matter where no CRC helps.
            let flips = bytes
                .map(|at| (at, at % 8))
                .chain([7, 11, 15, 26].into_iter().flat_map(|at| [0, 1, 2].map(|bit| (at, bit))));
            for (at, bit) in flips {
                let case = format!("{path:?}, offset {}, byte {at}, bit {bit}", header.base_offset);
                let node = good.with_flip(path, position + at, bit);
                let mut others = batches.clone();
                others.remove(&header.base_offset);
                assert_eq!(read(&node.log), others, "{case}");
                assert!(!node.log.take_suspects().is_empty(), "{case}");
                let is_epoch = (12..16).contains(&at);
                assert_eq!(scrub(&node.log, &[]).is_ok(), is_epoch, "{case}");
                assert_eq!(
                    scrub(&node.log, &[&good]).expect(&case),
                    usize::from(!is_epoch),
                    "{case}"
                );
                node.check_equals(&good, &case);
            }
        }
    }
}

#[test]
fn a_flip_in_any_other_file_changes_no_read_and_is_repaired() {
    let good = Node::filled(small());
    let batches = read(&good.log);
    for (suffix, at) in [
        ("index", 1),
        ("timeindex", 1),
        ("txnindex", 1),
        ("txncrc", 1),
        ("snapshot", 1),
        ("checkpoint", 0),
    ] {
        let path = &good.files(suffix)[at];
        for position in 0..good.bytes(path).len().min(68) {
            let case = format!("{path:?}, byte {position}");
            // The start checks some files, so the flip comes both before and after it.
            let running = good.restarted(|_| ());
            flip(&running.disk, path, position, 0);
            let nodes = [good.with_flip(path, position, 0), running];
            for node in &nodes[..if suffix == "checkpoint" { 1 } else { 2 }] {
                assert!(read(&node.log).iter().all(|(at, it)| batches[at] == *it), "{case}");
                scrub(&node.log, &[&good]).expect(&case);
                node.check_equals(&good, &case);
                // An entry can stay true if it names the next batch, or another record of the same one. Apache Kafka 3 writes such entries.
                let is_even = good.bytes(path)[position].is_multiple_of(2);
                let may_stay = suffix == "index" && position % 8 == 3 && is_even
                    || suffix == "timeindex" && position % 12 == 11 && !is_even;
                if !may_stay && !["snapshot", "checkpoint"].contains(&suffix) {
                    assert_eq!(node.bytes(path), good.bytes(path), "{case}");
                }
            }
        }
    }
}

#[test]
fn a_transaction_index_without_checksums_is_compared_with_the_batches() {
    let good = Node::filled(small());
    let (index, checksums) = (&good.files("txnindex")[1], &good.files("txncrc")[1]);
    for position in [None, Some(9), Some(17)] {
        let node = good.restarted(|disk| disk.disk().remove_file(checksums).unwrap());
        position.inspect(|it| flip(&node.disk, index, *it, 0));
        assert_eq!(scrub(&node.log, &[]).unwrap(), position.iter().count());
        assert_eq!(node.bytes(checksums), good.bytes(checksums));
    }
}

#[test]
fn a_damaged_time_index_does_not_shorten_the_retention() {
    let good = Node::filled(small());
    let path = &good.files("timeindex")[0];
    let node = good.with_flip(path, good.bytes(path).len() - 10, 0);
    for _ in 0..2 {
        assert_eq!(node.log.retain(node.log.end_offset(), NOW).unwrap(), 0);
    }
}

#[test]
fn a_segment_that_has_lost_its_end_is_repaired_and_shortens_no_other_replica() {
    let good = Node::filled(small());
    let path = &good.files("log")[1];
    let headers = headers(&good.bytes(path));
    for (size, _) in [headers[0], headers[20]] {
        let short = good.restarted(|disk| {
            disk.disk().open(path, OpenMode::Open).unwrap().set_size(size as u64).unwrap()
        });
        let other = good.with_flip(path, headers[30].0 + 30, 0);
        assert!(matches!(scrub(&other.log, &[&short]), Err(RepairError::NoCopy)));
        scrub(&short.log, &[&good]).unwrap();
        short.check_equals(&good, "");
    }
}

#[test]
fn a_start_after_a_kill_keeps_the_leader_epoch_of_a_damaged_batch() {
    let good = Node::open(FaultyDisk::new(0, ROOT.as_ref()), small());
    fill(&good.log, 0);
    for path in good.files("log") {
        for (position, header) in headers(&good.bytes(&path)) {
            if good.log.epochs().contains(&(header.leader_epoch, header.base_offset)) {
                let node = good.with_flip(&path, position + HEADER_SIZE, 0);
                let case = format!("offset {}", header.base_offset);
                assert_eq!(scrub(&node.log, &[&good]).expect(&case), 1);
                node.check_equals(&good, &case);
            }
        }
    }
}

#[test]
fn a_damaged_leader_epoch_below_the_start_offset_raises_no_epoch_of_the_log() {
    for is_stopped in [false, true] {
        let good = Node::open(FaultyDisk::new(0, ROOT.as_ref()), small());
        fill(&good.log, 0);
        good.log.delete_records(good.log.end_offset() - 1).unwrap();
        if is_stopped {
            good.directory.close(0).unwrap();
        }
        let path = good.files("log").pop().unwrap();
        for (position, header) in headers(&good.bytes(&path)).into_iter().rev().skip(1) {
            let node = good.with_flip(&path, position + 14, 0);
            assert_eq!(
                node.log.latest_epoch(),
                good.log.latest_epoch(),
                "offset {}, stopped: {is_stopped}",
                header.base_offset
            );
        }
    }
}

#[test]
fn a_damaged_leader_epoch_is_repaired_in_a_batch_that_begins_below_the_start_offset() {
    let good = Node::open(FaultyDisk::new(0, ROOT.as_ref()), small());
    fill(&good.log, 1);
    good.log.delete_records(1).unwrap();
    good.directory.close(0).unwrap();
    // The epoch is raised, or lowered.
    for position in [12, 15] {
        let node = good.with_flip(&good.files("log")[0], position, 0);
        assert_eq!(scrub(&node.log, &[&good]).unwrap(), 1);
        node.check_equals(&good, &format!("byte {position}"));
    }
}

#[test]
fn a_damaged_leader_epoch_above_the_recovery_point_raises_no_epoch_of_the_log() {
    let good = Node::open(FaultyDisk::new(0, ROOT.as_ref()), small());
    fill(&good.log, 0);
    // No checkpoint says that the records are on the disk.
    good.log.flush().unwrap();
    let batches = good.files("log").into_iter().flat_map(|path| {
        let headers = headers(&good.bytes(&path)).into_iter();
        headers.map(move |(position, header)| (path.clone(), position, header.base_offset))
    });
    for (path, position, offset) in batches.rev().skip(1) {
        let ends_segment = headers(&good.bytes(&path)).last().unwrap().0 == position;
        let kept = if ends_segment { good.log.end_offset() } else { offset };
        for crash in [FaultyDisk::restart, FaultyDisk::lose_power] {
            let Node { log, .. } = &good.restarted(|disk| {
                crash(disk);
                flip(disk, &path, position + 14, 0);
            });
            assert!(log.latest_epoch() <= good.log.latest_epoch(), "{offset}");
            assert!(kept <= log.end_offset(), "{offset}");
        }
    }
}

#[test]
fn damage_below_the_start_offset_loses_no_sequence_and_no_marker() {
    let good = Node::open(FaultyDisk::new(0, ROOT.as_ref()), small());
    let append = |mut batch: BatchBuilder| {
        batch.push(NOW, None, Some(b"v"), &[]);
        good.log.append(&batch.build().unwrap(), 0, NOW).unwrap();
    };
    append(BatchBuilder::new().producer(1, 0, 0));
    append(BatchBuilder::new().producer(1, 0, 1));
    append(BatchBuilder::new().producer(2, 0, 0).transactional());
    good.log.append(&marker(2, 0, 0, true), 0, NOW).unwrap();
    append(BatchBuilder::new().producer(3, 0, 0).transactional());
    append(BatchBuilder::new().producer(4, 0, 0));
    good.log.delete_records(5).unwrap();
    good.directory.checkpoint_start_offsets().unwrap();

    let producers = |node: &Node| {
        let all = node.log.producers(NOW).unwrap().into_iter();
        BTreeMap::from_iter(
            all.map(|(id, it)| (id, (it.batches.back().copied(), it.current_txn_first_offset))),
        )
    };
    let path = &good.files("log")[0];
    for (position, header) in headers(&good.bytes(path)).into_iter().take(5) {
        // The bit is in the producer id. A clean stop writes the wrong state into a snapshot.
        let [running, stopped] = [(); 2].map(|()| good.with_flip(path, position + 50, 4));
        stopped.log.append(&marker(4, 0, 0, true), 0, NOW).unwrap();
        stopped.directory.mark_recovered().unwrap();
        stopped.directory.close(0).unwrap();
        for (case, node) in [running, stopped.restarted(|_| ())].iter().enumerate() {
            let case = format!("offset {}, case {case}", header.base_offset);
            assert_eq!(scrub(&node.log, &[&good]).unwrap(), 1, "{case}");
            for node in [node, &node.restarted(FaultyDisk::lose_power)] {
                assert_eq!(producers(node), producers(&good), "{case}");
                assert_eq!(scrub(&node.log, &[]).unwrap(), 0, "{case}");
            }
        }
    }
}

#[test]
fn batches_of_another_history_repair_nothing() {
    let (good, other) =
        (Node::filled(small()), Node::open(FaultyDisk::new(0, ROOT.as_ref()), small()));
    fill(&other.log, 7);
    let node = good.with_flip(&good.files("log")[1], 70, 0);
    assert!(matches!(scrub(&node.log, &[&other]), Err(RepairError::NoCopy)));
}

#[test]
fn compacted_logs_that_differ_repair_each_other() {
    for rounds in [[0, 1], [1, 0], [0, 4], [4, 0]] {
        let goods = rounds.map(|count| Node::filled(compacted()).compact(count));
        let node = goods[0].with_flip(&goods[0].files("log")[0], 30, 0);
        let last = goods[1].files("log").pop().unwrap();
        let other = goods[1].with_flip(&last, 30, 0);
        scrub(&node.log, &[&other]).unwrap_err();
        scrub(&other.log, &[&node]).unwrap();
        scrub(&node.log, &[&other]).unwrap();
        for node in [node, other] {
            assert_eq!(content(&node.log), content(&goods[0].log), "{rounds:?}");
            assert_eq!(content(&node.compact(4).log), content(&goods[0].log), "{rounds:?}");
        }
    }
}

#[test]
fn a_crash_at_any_step_of_a_repair_leaves_the_old_log_or_the_new_one() {
    for (settings, rounds) in [(small(), 0), (compacted(), 4)] {
        let (good, other) =
            (Node::filled(settings.clone()), Node::filled(settings.clone()).compact(rounds));
        for step in 0.. {
            let node = good.with_flip(&good.files("log")[0], 70, 0);
            let before = read(&node.log);
            node.disk.fail_in(step / 3, if step % 3 == 2 { Fault::SyncFails } else { Fault::Die });
            if scrub(&node.log, &[&other]).is_ok() && step % 3 == 0 {
                assert!(30 < step);
                break;
            }
            node.disk.kill();
            let disk = node.disk.copy();
            if step % 3 == 0 {
                disk.restart()
            } else {
                disk.lose_power()
            }
            let node = Node::open(disk, settings.clone());
            assert!([before, read(&other.log)].contains(&read(&node.log)), "step {step}");
            scrub(&node.log, &[&other]).unwrap();
            assert_eq!(read(&node.log), read(&other.log), "step {step}");
        }
    }
}

#[test]
fn a_copy_in_place_goes_on_after_a_crash_at_any_step() {
    let leader = Node::filled(compacted()).compact(4);
    let purges = leader.log.purges().unwrap();
    let old = Node::filled(compacted()).truncated(purges.cleaned_end);
    let mut wanted = read(&leader.log);
    wanted.split_off(&purges.cleaned_end);
    let copy = |node: &Node| {
        (node.log).download_from_leader(&leader, purges, NOW, &mut |_| PaceDecision::Continue)
    };
    assert!(old.log.would_miss_purge(purges, 0).unwrap());
    for step in 0.. {
        let node = old.restarted(|_| ());
        node.disk.fail_in(step / 2, Fault::Die);
        let has_ended = copy(&node).is_ok();
        node.disk.kill();
        let disk = node.disk.copy();
        [FaultyDisk::restart, FaultyDisk::lose_power][usize::from(step % 2 == 1)](&disk);
        let node = Node::open(disk, compacted());
        assert_eq!(scrub(&node.log, &[]).unwrap(), 0, "step {step}");
        if node.log.would_miss_purge(purges, 0).unwrap() {
            assert!(!has_ended);
            copy(&node).unwrap();
        }
        assert_eq!(read(&node.log), wanted, "step {step}");
        if has_ended {
            assert!(60 < step);
            break;
        }
    }
}

#[test]
fn a_copy_covers_only_the_purges_that_its_source_had_compacted_in_that_history() {
    let leader = Node::filled(compacted()).compact(4);
    let purges = leader.log.purges().unwrap();
    let node = Node::filled(compacted()).truncated(purges.cleaned_end);
    let copied =
        (node.log).download_from_leader(&leader, purges, NOW, &mut |_| PaceDecision::Continue);
    copied.unwrap();
    let would_miss = |purged_end, end_epoch| {
        let later = PurgeState { purged_end, end_epoch, ..purges };
        node.log.would_miss_purge(later, 0).unwrap()
    };
    assert!(!would_miss(purges.cleaned_end, purges.latest_epoch));
    assert!(would_miss(purges.cleaned_end + 1, purges.latest_epoch));
    assert!(would_miss(purges.cleaned_end, purges.latest_epoch + 1));
}

#[test]
fn a_copy_from_a_leader_that_has_compacted_less_never_brings_back_a_deleted_key() {
    let (old, leader) = (Node::filled(compacted()).compact(4), Node::filled(compacted()));
    let purges = leader.log.purges().unwrap();
    for step in 0.. {
        let node = old.restarted(|_| ());
        node.disk.fail_in(step, Fault::Die);
        let copied =
            (node.log).download_from_leader(&leader, purges, NOW, &mut |_| PaceDecision::Continue);
        node.disk.kill();
        let node = node.restarted(|_| ());
        assert_eq!(content(&node.log), content(&old.log), "step {step}");
        if copied.is_ok() {
            break;
        }
    }
}

#[test]
fn no_crash_makes_deleted_segments_look_lost() {
    let old = Node::filled(LogSettings { retention_ms: 1000, ..small() });
    let deletions: [fn(&Log) -> bool; 2] = [
        |log| log.truncate_fully(1000, NOW).is_ok(),
        |log| log.retain(log.end_offset(), NOW + 2000).is_ok(),
    ];
    for delete in deletions {
        for step in 0.. {
            let node = old.restarted(|_| ());
            node.disk.fail_in(step / 2, Fault::Die);
            let has_ended = delete(&node.log);
            node.disk.kill();
            let disk = node.disk.copy();
            [FaultyDisk::restart, FaultyDisk::lose_power][usize::from(step % 2 == 1)](&disk);
            let node = Node::open(disk, small());
            let start = node.log.start_offset();
            node.log.restore_lost_start(NOW).unwrap();
            assert_eq!(node.log.start_offset(), start, "step {step}");
            if has_ended && step % 2 == 1 {
                break;
            }
        }
    }
}

#[test]
fn a_lost_first_segment_is_repaired_if_the_start_offset_lies_inside_a_batch() {
    let good = Node::filled(small()).restarted(|_| ());
    good.log.delete_records(1).unwrap();
    let good = good.compact(0);
    let first = &good.files("log")[0];
    assert_eq!(headers(&good.bytes(first))[0].1.last_offset(), 1);
    let lost = good.restarted(|disk| disk.disk().remove_file(first).unwrap());
    lost.log.restore_lost_start(NOW).unwrap();
    for step in 0.. {
        let node = lost.restarted(|_| ());
        node.disk.fail_in(step, Fault::Die);
        let has_ended = scrub(&node.log, &[&good]).is_ok();
        node.disk.kill();
        let node = node.restarted(|_| ());
        let repair_count = scrub(&node.log, &[&good]).unwrap();
        assert_eq!(node.log.start_offset(), 1, "step {step}");
        assert_eq!(read(&node.log), read(&good.log), "step {step}");
        if has_ended {
            assert_eq!(repair_count, 0);
            break;
        }
    }
}

#[test]
fn retention_deletes_an_emptied_segment_only_together_with_the_next() {
    let good = Node::filled(LogSettings { retention_ms: 1000, ..small() });
    let node = good.restarted(|disk| {
        let file = disk.disk().open(&good.files("log")[0], OpenMode::Open).unwrap();
        file.set_size(0).unwrap();
    });
    let end = node.log.end_offset();
    assert_eq!(node.log.retain(end, NOW).unwrap(), 0);
    assert_eq!(node.log.retain(end, NOW + 2000).unwrap(), 3);
}

/// A repair leaves out a damaged batch that is deleted anyway. That gap is no sign of a compaction.
#[test]
fn a_missing_segment_is_noticed_after_a_repair_has_left_out_a_deleted_batch() {
    let good = Node::filled(small());
    let segments = good.files("log");
    let node = good.with_flip(&segments[0], HEADER_SIZE, 0);
    node.log.delete_records(2).unwrap();
    assert_eq!(scrub(&node.log, &[&good]).unwrap(), 1);
    let node = node.compact(0);

    let node = node.restarted(|disk| disk.disk().remove_file(&segments[1]).unwrap());
    assert_eq!(scrub(&node.log, &[&good]).unwrap(), 1);
    let lost = headers(&good.bytes(&segments[1]))[0].1;
    assert_eq!(*node.fetch(lost.base_offset).unwrap()[0].header(), lost);
}

#[test]
fn a_gap_that_a_replica_in_sync_serves_too_is_no_damage() {
    let good = Node::filled(small());
    let without_segment =
        || good.restarted(|disk| disk.disk().remove_file(&good.files("log")[1]).unwrap());
    let (node, other) = (without_segment(), without_segment());
    assert!(matches!(scrub(&node.log, &[&other]), Err(RepairError::NoCopy)));
    other.log.accept_lost_segments().unwrap();
    assert!(matches!(scrub(&node.log, &[&other]), Err(RepairError::Stale)));
    assert_eq!(scrub(&node.log, &[]).unwrap(), 0);
    assert_eq!(read(&node.log), read(&other.log));
}

#[test]
fn purges_survive_a_restart_and_a_compaction_by_another_program_counts_as_one() {
    let marks = Path::new(ROOT).join(NAME).join("sordini-compaction-checkpoint");
    let purged_end = |node: &Node| node.log.purges().unwrap().purged_end;
    let (once, often) =
        (Node::filled(compacted()).compact(1), Node::filled(compacted()).compact(4));
    assert_eq!(purged_end(&once.restarted(FaultyDisk::lose_power)), 0);
    assert!(0 < purged_end(&often));
    assert_eq!(purged_end(&often.restarted(FaultyDisk::lose_power)), purged_end(&often));
    let cleaned = once.directory.cleaned_offset(NAME).unwrap();
    assert_eq!(purged_end(&once.with_flip(&marks, 2, 0)), cleaned);
    let foreign = once.restarted(|disk| disk.disk().remove_file(&marks).unwrap());
    assert_eq!(purged_end(&foreign), cleaned);
}

#[test]
fn no_reader_and_no_compaction_passes_a_segment_that_was_cut_between_two_batches() {
    for (settings, rounds) in [(small(), 0), (compacted(), 0), (compacted(), 1), (compacted(), 4)] {
        let good = Node::filled(settings).compact(rounds);
        let path = &good.files("log")[0];
        for (size, header) in headers(&good.bytes(path)) {
            let case = format!("{rounds} compactions, offset {}", header.base_offset);
            let node = good.restarted(|disk| {
                let file = disk.disk().open(path, OpenMode::Open).unwrap();
                file.set_size(size as u64).unwrap();
            });
            let error = node.log.read(header.base_offset, 1000, true, i64::MAX).err();
            assert!(matches!(error, Some(Error::Corrupt { .. })), "{case}");
            let dirty = node.log.dirty_range(None, node.log.end_offset(), NOW).unwrap();
            let compaction =
                node.log.compact(&dirty, &COMPACTION, NOW, &mut |_| PaceDecision::Continue);
            assert!(compaction.is_err() && scrub(&node.log, &[]).is_err(), "{case}");
            assert_eq!(scrub(&node.log, &[&good]).expect(&case), 1);
            assert_eq!(read(&node.log), read(&good.log), "{case}");
        }
    }
}

#[test]
fn a_sector_that_the_scrub_cannot_read_is_repaired_and_its_directory_stays_online() {
    static IS_BAD: AtomicBool = AtomicBool::new(false);
    let disk = watched(|call, path| match call {
        Call::Read
            if IS_BAD.load(Ordering::Relaxed) && path.ends_with("00000000000000000000.log") =>
        {
            Err(io::Error::from_raw_os_error(nix::libc::EIO))
        }
        _ => Ok(()),
    });
    let (root, good) = (tempfile::tempdir().unwrap(), Node::filled(small()));
    let directory = Directory::open(disk, root.path(), &identity(), 64, NOW).unwrap();
    let log = directory.load_log(NAME, small(), NOW).unwrap();
    fill(&log, 0);
    IS_BAD.store(true, Ordering::Relaxed);
    assert_eq!(scrub(&log, &[&good]).unwrap(), 1);
    IS_BAD.store(false, Ordering::Relaxed);
    assert_eq!(read(&log), read(&good.log));
}

impl Node {
    fn open(disk: FaultyDisk, settings: LogSettings) -> Self {
        let directory = Directory::open(disk.disk(), ROOT.as_ref(), &identity(), 64, NOW).unwrap();
        let log = directory.load_log(NAME, settings, NOW).unwrap();
        Self { disk, directory, log }
    }

    /// Returns a node with records, whose files are as a clean stop leaves them.
    fn filled(settings: LogSettings) -> Self {
        let node = Self::open(FaultyDisk::new(0, ROOT.as_ref()), settings);
        fill(&node.log, 0);
        node.compact(0)
    }

    /// The later rounds remove tombstones and markers.
    fn compact(self, rounds: i64) -> Self {
        for now in NOW..NOW + rounds {
            let dirty = self
                .log
                .dirty_range(self.directory.cleaned_offset(NAME), self.log.end_offset(), now)
                .unwrap();
            self.log.compact(&dirty, &COMPACTION, now, &mut |_| PaceDecision::Continue).unwrap();
        }
        assert_eq!(scrub(&self.log, &[]).unwrap(), 0);
        self.directory.close(0).unwrap();
        self
    }

    fn truncated(self, end: i64) -> Self {
        let node = self.restarted(|_| ());
        node.log.truncate(end, NOW).unwrap();
        node.compact(0)
    }

    /// Another node, which starts on a changed copy of the disk.
    fn restarted(&self, change: impl FnOnce(&FaultyDisk)) -> Self {
        let disk = self.disk.copy();
        disk.restart();
        change(&disk);
        Self::open(disk, LogSettings::clone(&self.log.settings()))
    }

    fn with_flip(&self, path: &Path, position: usize, bit: usize) -> Self {
        self.restarted(|disk| flip(disk, path, position, bit))
    }

    fn files(&self, suffix: &str) -> Vec<PathBuf> {
        let names = self.disk.disk().list(&self.log.dir()).unwrap().into_iter().map(|it| it.name);
        let mut paths = Vec::from_iter(
            names
                .filter(|it| it.rsplit(['.', '-']).next() == Some(suffix))
                .map(|it| self.log.dir().join(it)),
        );
        paths.sort();
        paths
    }

    fn bytes(&self, path: &Path) -> Vec<u8> {
        let file = self.disk.disk().open(path, OpenMode::Open).unwrap();
        let mut bytes = vec![0; file.size().unwrap().try_into().unwrap()];
        file.read_at(&mut bytes, 0).unwrap();
        bytes
    }

    #[track_caller]
    fn check_equals(&self, good: &Self, case: &str) {
        let state = |it: &Self| {
            (it.log.end_offset(), it.log.epochs(), it.log.aborted(0, i64::MAX, NOW).unwrap())
        };
        assert_eq!(state(self), state(good), "{case}");
        assert!(good.files("log").iter().all(|it| self.bytes(it) == good.bytes(it)), "{case}");
        assert_eq!(scrub(&self.log, &[]).expect(case), 0, "{case}");
    }
}

impl RepairSource for Node {
    fn fetch(&self, offset: i64) -> Result<Vec<Batch>, RepairError> {
        let bytes = self.log.read(offset, 500, true, i64::MAX).and_then(|it| it.read());
        bytes.map(whole_batches).or(Err(RepairError::NoCopy))
    }

    fn producer_state(&self) -> Result<Option<ProducerTable>, RepairError> {
        Ok(Some(self.log.clone_producer_table(NOW)?))
    }

    fn is_in_sync(&self) -> bool {
        true
    }
}

fn compacted() -> LogSettings {
    LogSettings { compact: true, delete_retention_ms: 0, ..small() }
}

/// Three segments with several epochs, tombstones, and transactions that span segments. Every other one is aborted.
fn fill(log: &Log, first_epoch: i32) {
    for at in 0..52 {
        let append = |batch: Batch| log.append(&batch, first_epoch + 2 * (at / 9), NOW).unwrap();
        let (mut plain, mut transactional) =
            (BatchBuilder::new(), BatchBuilder::new().producer(1, 0, at).transactional());
        for key in [at / 2, at % 5 + 100].into_iter().take(1 + usize::from(at % 3 == 0)) {
            plain.push(
                NOW + i64::from(at),
                Some(&key.to_be_bytes()),
                (at % 4 != 1).then_some(b"v"),
                &[],
            );
        }
        transactional.push(NOW, Some(&(at + 200).to_be_bytes()), Some(b"v"), &[]);
        append(plain.build().unwrap());
        append(transactional.build().unwrap());
        if at % 2 == 1 {
            append(marker(1, 0, 0, at % 4 == 1));
        }
    }
    assert_eq!(log.segment_count(), 3);
}

fn flip(disk: &FaultyDisk, path: &Path, position: usize, bit: usize) {
    let (file, mut byte) = (disk.disk().open(path, OpenMode::Open).unwrap(), [0]);
    assert_eq!(file.read_at(&mut byte, position as u64).unwrap(), 1);
    write_all(&*file, &mut [IoSlice::new(&[byte[0] ^ 1 << bit])], position as u64).unwrap();
    file.sync().unwrap();
}

fn headers(bytes: &[u8]) -> Vec<(usize, BatchHeader)> {
    let at = |position| Some((position, BatchHeader::parse(&bytes[position..]).ok()?));
    std::iter::successors(at(0), |(position, it)| at(position + it.size)).collect()
}

/// Checks and repairs all segments. Returns how many needed a repair.
fn scrub(log: &Log, replicas: &[&dyn RepairSource]) -> Result<usize, RepairError> {
    let (mut offset, mut count) = (0, 0);
    while let Some(base_offset) = log.next_segment_to_scrub(offset..i64::MAX, i64::MAX) {
        let findings =
            log.scrub_segment(base_offset, NOW, &mut |_| PaceDecision::Continue)?.unwrap();
        if findings.damaged_file.is_some() {
            log.repair(&findings, replicas, NOW, &mut |_| PaceDecision::Continue)?;
            count += 1;
        }
        offset = base_offset + 1;
    }
    Ok(count)
}

/// The batches that `sendfile` would give a consumer which skips damage as the log advises, and whether each is aborted.
fn batches(log: &Log) -> Vec<(Batch, bool)> {
    let (mut all, mut offset) = (Vec::new(), log.start_offset());
    while offset < log.end_offset() {
        match log
            .read_committed(offset, 700, true, i64::MAX, NOW)
            .and_then(|(slice, aborted)| Ok((slice.valid_prefix()?, aborted)))
        {
            Err(Error::Corrupt { .. }) => offset = log.next_batch(offset).unwrap(),
            read => {
                let (slice, aborted) = read.unwrap();
                let mut bytes = vec![0; slice.size()];
                assert_ne!(slice.copy(0, &mut bytes).unwrap(), 0, "nothing at {offset}");
                for batch in whole_batches(bytes.into()) {
                    let BatchHeader { producer_id, base_offset, .. } = *batch.header();
                    let is_aborted = aborted.iter().any(|it| {
                        it.producer_id == producer_id
                            && (it.first_offset..it.last_offset).contains(&base_offset)
                    });
                    offset = batch.header().next_offset();
                    all.push((batch, is_aborted));
                }
            }
        }
    }
    all
}

/// The leader epoch and the CRC of each batch, and whether it is aborted.
fn read(log: &Log) -> BTreeMap<i64, (i32, u32, bool)> {
    batches(log)
        .into_iter()
        .map(|(it, is_aborted)| {
            (it.header().base_offset, (it.header().leader_epoch, it.header().crc, is_aborted))
        })
        .collect()
}

/// The offset of each key's committed value.
fn content(log: &Log) -> BTreeMap<Vec<u8>, i64> {
    let mut content = BTreeMap::new();
    for (batch, _) in
        batches(log).iter().filter(|(it, is_aborted)| !is_aborted && !it.header().is_control())
    {
        for record in batch.records(1 << 16).unwrap().map(Result::unwrap) {
            let key = record.key.unwrap().to_vec();
            match record.value {
                Some(_) => content.insert(key, record.offset),
                None => content.remove(&key),
            };
        }
    }
    content
}
