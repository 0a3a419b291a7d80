//! A log on a disk that fails. After any failure, the log has all flushed records, no record twice and no hole in its offsets, and it
//! recognises a producer's retry.
//!
//! Each seed is one scenario: random appends, flushes, rolls, truncations, deletions and clean stops, a fault at a random system call, a
//! restart or a power cut, and a check, in several rounds. A failure prints its seed. `CRASH_SEED=n cargo test --release -p sordini-storage
//! --test storage crash::` repeats it, and `CRASH_SEEDS=n` runs that many.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use bytes::Bytes;
use protocol::batch::{Batch, BatchBuilder, BatchHeader};
use storage::{
    config::LogSettings,
    directory::Directory,
    disk::OpenMode,
    error::Error,
    log::{Log, ShutdownKind},
    producers::AppendOrigin,
};

use crate::{
    common::{self, NOW, identity, marker, whole_batches},
    faulty::{Fault, FaultyDisk, Random},
};

/// These seeds have each found a bug.
const REGRESSION_SEEDS: &[u64] =
    &[91, 105, 238, 249, 312, 352, 664, 775, 1220, 1237, 1689, 1708, 3790];

#[test]
fn what_was_flushed_survives_whatever_happens() {
    for_seeds(Scenario::new);
}

/// Checkpoints run on a thread of their own, so a seed may need several tries to fail again.
#[test]
fn what_was_committed_in_groups_survives_whatever_happens() {
    for_seeds(|seed| {
        let scenario = Scenario { uses_group_commit: true, ..Scenario::new(seed) };
        // The journal's files are then full after eight commits.
        scenario.disk.set_size(1 << 20);
        scenario
    });
}

/// Logs are synced side by side, so a seed may need several tries to fail again.
#[test]
fn nothing_relies_on_a_syncfs_that_does_nothing() {
    for_seeds(|seed| {
        let scenario = Scenario { uses_group_commit: seed % 2 == 0, ..Scenario::new(seed) };
        scenario.disk.set_size(1 << 20);
        scenario.disk.ignore_syncfs();
        scenario
    });
}

/// After such a sync, elections stop waiting for a fenced broker.
#[test]
fn a_directory_is_synced_without_syncfs() {
    let root = Path::new(ROOT);
    for seed in 0..20 {
        let disk = FaultyDisk::new(seed, root);
        disk.ignore_syncfs();
        let open = || Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
        {
            let directory = open();
            let log = directory.load_log(LOGS[0], settings(), NOW).unwrap();
            log.append(&common::batch(10, NOW), 0, NOW).unwrap();
            directory.sync().unwrap();
        }
        disk.lose_power();
        let log = open().load_log(LOGS[0], settings(), NOW).unwrap();
        assert_eq!(log.end_offset(), 10);
    }
}

/// The end of a sealed segment was lost, and recovery took the gap for one of compaction. The log then won elections by its length.
#[test]
fn a_power_cut_leaves_no_gap_in_a_compacted_log() {
    let root = Path::new(ROOT);
    let compacted = || LogSettings { compact: true, ..settings() };
    for seed in 0..200 {
        let disk = FaultyDisk::new(seed, root);
        let open = || Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
        {
            let directory = open();
            let log = directory.load_log(LOGS[0], compacted(), NOW).unwrap();
            for segment in 0..3 {
                let now = NOW + segment * (settings().segment_ms + 1);
                log.append(&common::batch(1, now), 0, now).unwrap();
            }
        }
        disk.lose_power();
        let directory = open();
        let log = directory.load_log(LOGS[0], compacted(), NOW).unwrap();
        assert_eq!(common::offsets(&log, 0), Vec::from_iter(0..log.end_offset()));
    }
}

/// The next checksum was written behind it, and the zeros in between made it a wrong one.
#[test]
fn a_checksum_that_a_crash_has_cut_short_does_not_damage_the_aborted_transactions() {
    let root = Path::new(ROOT);
    let disk = FaultyDisk::new(1, root);
    let checksums = root.join(LOGS[0]).join("00000000000000000000.txncrc");
    for (producer, count) in [(7, 1), (8, 2)] {
        {
            let directory = Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
            let log = directory.load_log(LOGS[0], settings(), NOW).unwrap();
            directory.mark_recovered().unwrap();
            log.append(&common::transactional(producer, 0, 1), 0, NOW).unwrap();
            let origin = AppendOrigin::Coordinator { transaction_version: 0 };
            log.append_from(&marker(producer, 0, 0, false), 0, origin, NOW).unwrap();
            assert_eq!(log.aborted(0, log.end_offset(), NOW).unwrap().len(), count);
        }
        disk.disk().open(&checksums, OpenMode::Open).unwrap().set_size(3).unwrap();
        disk.restart();
    }
}

#[test]
fn a_new_log_directory_survives_a_power_cut() {
    let path = Path::new(ROOT).join("kafka/logs");
    for seed in 0..20 {
        let disk = FaultyDisk::new(seed, Path::new(ROOT));
        storage::directory::create(&*disk.disk(), &path).unwrap();
        disk.lose_power();
        assert_eq!(disk.disk().list(&path).unwrap(), []);
    }
}

fn for_seeds(scenario: fn(u64) -> Scenario) {
    let seeds: Vec<u64> = match std::env::var("CRASH_SEED") {
        Ok(seed) => vec![seed.parse().expect("a number")],
        Err(_) => {
            let count = std::env::var("CRASH_SEEDS").map_or(1200, |count| count.parse().unwrap());
            REGRESSION_SEEDS.iter().copied().chain(0..count).collect()
        }
    };
    for seed in seeds {
        let result = std::panic::catch_unwind(|| scenario(seed).run());
        if let Err(panic) = result {
            eprintln!("CRASH_SEED={seed}");
            std::panic::resume_unwind(panic);
        }
    }
}

/// The kernel reports a page that it could not write only once, and then treats it as written.
#[test]
fn after_a_failed_sync_the_page_cache_is_not_believed() {
    let root = Path::new(ROOT);
    let disk = FaultyDisk::new(1, root);
    let open = || Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
    let batch = common::batch(10, NOW);
    {
        let directory = open();
        let log = directory.load_log(LOGS[0], settings(), NOW).unwrap();
        for _ in 0..5 {
            log.append(&batch, 0, NOW).unwrap();
        }
        directory.flush(&log, 50).unwrap();
        directory.checkpoint().unwrap();
        for _ in 0..20 {
            log.append(&batch, 0, NOW).unwrap();
        }
        disk.fail_in(0, Fault::SyncFails);
        assert!(directory.flush(&log, 250).is_err());
        assert!(directory.is_offline());
    }
    disk.restart();
    let directory = open();
    assert_eq!(directory.shutdown(), ShutdownKind::PowerLost);
    let log = directory.load_log(LOGS[0], settings(), NOW).unwrap();
    let end = log.end_offset();
    assert!((50..250).contains(&end), "{end}");
    assert_eq!(common::offsets(&log, 0), (0..end).collect::<Vec<_>>());
    drop((log, directory));
    // `mark_recovered` was not called, so the logs still count as unchecked.
    assert_eq!(open().shutdown(), ShutdownKind::PowerLost);
    let directory = open();
    directory.mark_recovered().unwrap();
    drop(directory);
    assert_eq!(open().shutdown(), ShutdownKind::Killed);
}

/// A log that could not be opened, for example, has not been recovered.
#[test]
fn a_clean_stop_does_not_vouch_for_logs_that_were_not_recovered() {
    let root = Path::new(ROOT);
    let disk = FaultyDisk::new(1, root);
    let open = || Directory::open(disk.disk(), root, &identity(), 16, NOW).unwrap();
    {
        let directory = open();
        directory.load_log(LOGS[0], settings(), NOW).unwrap();
        directory.sync().unwrap();
    }
    disk.lose_power();
    open().close(1).unwrap();
    let directory = open();
    assert_eq!(directory.shutdown(), ShutdownKind::PowerLost);
    directory.mark_recovered().unwrap();
    directory.close(1).unwrap();
    drop(directory);
    assert_eq!(open().shutdown(), ShutdownKind::Clean);
}

const ROOT: &str = "/data";
const LOGS: [&str; 2] = ["orders-0", "orders-1"];

/// The content that a log must have.
#[derive(Default)]
struct Model {
    /// Batches by base offset as they must be read back. The last ones may be missing after a
    /// power cut, those below `flushed` may not.
    batches: BTreeMap<i64, Bytes>,
    start: i64,
    flushed: i64,
    /// The start offset that is known to be on the disk.
    durable_start: i64,
    /// The append that was under way when the process died may have happened or not.
    append_in_doubt: Option<(i64, Bytes)>,
    /// A truncation was under way: anything from here on may be gone.
    cut: Option<i64>,
    /// The batches that an interrupted truncation would have removed. Until the next flush, a power cut may bring them back.
    maybe_restored: BTreeMap<i64, Bytes>,
}

impl Model {
    fn end(&self) -> i64 {
        self.batches
            .values()
            .next_back()
            .map_or(self.start, |bytes| BatchHeader::parse(bytes).unwrap().next_offset())
            .max(self.start)
    }
}

struct Scenario {
    random: Random,
    disk: FaultyDisk,
    models: Vec<Model>,
    clock: i64,
    /// The logs have `flush.messages=1`, and are flushed often and together.
    uses_group_commit: bool,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        Scenario {
            random: Random::new(seed),
            disk: FaultyDisk::new(seed, Path::new(ROOT)),
            models: LOGS.iter().map(|_| Model::default()).collect(),
            clock: NOW,
            uses_group_commit: false,
        }
    }

    fn run(mut self) {
        let rounds = 2 + self.random.below(5);
        let mut last_shutdown = LastShutdown::Fresh;
        for _ in 0..rounds {
            let fault = match self.random.below(4) {
                0 => Fault::Full,
                1 => Fault::SyncFails,
                _ => Fault::Die,
            };
            let fails_while_opening = self.random.chance(20);
            if let Some(opened) = self.open(last_shutdown, fails_while_opening) {
                self.disk.fail_in(1 + self.random.below(150), fault);
                let clean = self.run_random_steps(&opened);
                last_shutdown = self.end(opened, clean, fault);
            } else {
                last_shutdown = LastShutdown::PowerLost;
                self.disk.lose_power();
            }
        }
        self.disk.restart();
        assert!(self.open(last_shutdown, false).is_some(), "opens without a fault");
    }

    /// Opens all logs, perhaps with a fault on the way, and checks what they hold.
    fn open(
        &mut self,
        last_shutdown: LastShutdown,
        fails_while_opening: bool,
    ) -> Option<(Directory, Vec<Arc<Log>>)> {
        if fails_while_opening {
            self.disk.fail_in(self.random.below(20), Fault::Die);
        }
        let opened = self.try_open();
        match opened {
            Ok((directory, logs)) => {
                if last_shutdown == LastShutdown::Closed {
                    assert_eq!(directory.shutdown(), ShutdownKind::Clean);
                }
                self.disk.restart();
                for (at, log) in logs.iter().enumerate() {
                    self.check(at, log, last_shutdown);
                }
                Some((directory, logs))
            }
            Err(err) => {
                assert!(
                    fails_while_opening,
                    "cannot open: {err}: {:?}",
                    std::error::Error::source(&err)
                );
                // A crash during the start must lose nothing either.
                None
            }
        }
    }

    fn try_open(&mut self) -> Result<(Directory, Vec<Arc<Log>>), Error> {
        let root = Path::new(ROOT);
        let directory = Directory::open(self.disk.disk(), root, &identity(), 16, NOW)?;
        let settings = match self.uses_group_commit {
            true => LogSettings { flush_messages: 1, segment_bytes: 6000, ..settings() },
            false => settings(),
        };
        let logs = LOGS
            .iter()
            .map(|name| directory.load_log(name, settings.clone(), self.clock))
            .collect::<Result<Vec<_>, _>>()?;
        directory.mark_recovered()?;
        Ok((directory, logs))
    }

    /// Runs random operations until one fails. Returns whether the directory was closed at the end.
    fn run_random_steps(&mut self, (directory, logs): &(Directory, Vec<Arc<Log>>)) -> bool {
        let steps = self.random.below(120);
        for _ in 0..steps {
            self.clock += 1;
            let at = usize::try_from(self.random.below(LOGS.len() as u64)).unwrap();
            let done = match self.random.below(100) {
                0..25 | 70..78 if self.uses_group_commit => self.commit(directory, logs),
                0..70 => self.append(at, &logs[at]),
                70..80 => self.flush(at, &logs[at]),
                80..84 => self.truncate(at, &logs[at]),
                84..88 => self.delete(at, directory, &logs[at]),
                88..92 => logs[at].retain(self.models[at].end(), self.clock).map(|_| ()),
                92..96 => directory.checkpoint(),
                _ => self.check_last_stable_offset(at, &logs[at]),
            };
            if std::env::var_os("CRASH_SEED").is_some() {
                let model = &self.models[at];
                let (start, end) = (logs[at].start_offset(), logs[at].end_offset());
                eprintln!(
                    "{} log {start}..{end} model {}..{} {done:?}",
                    LOGS[at],
                    model.start,
                    model.end()
                );
            }
            if done.is_err() {
                for log in logs {
                    let after = log.append(&self.record(), 0, self.clock);
                    assert!(matches!(after, Err(Error::Offline { .. })), "goes on after {done:?}");
                }
                return false;
            }
        }
        if self.random.chance(50) && directory.close(1).is_ok() {
            for (model, log) in self.models.iter_mut().zip(logs) {
                model.flushed = log.end_offset();
                model.durable_start = model.start;
                model.maybe_restored.clear();
            }
            return true;
        }
        false
    }

    fn end(
        &mut self,
        opened: (Directory, Vec<Arc<Log>>),
        clean: bool,
        fault: Fault,
    ) -> LastShutdown {
        drop(opened);
        if self.random.chance(50) {
            self.disk.lose_power();
            if clean { LastShutdown::Closed } else { LastShutdown::PowerLost }
        } else if fault == Fault::SyncFails && self.disk.has_failed_to_sync() {
            // The page cache soon drops the pages that could not be written.
            self.disk.restart();
            LastShutdown::PowerLost
        } else {
            self.disk.restart();
            if clean { LastShutdown::Closed } else { LastShutdown::Killed }
        }
    }

    fn record(&mut self) -> Batch {
        let size = usize::try_from(self.random.below(300)).unwrap();
        let count = 1 + self.random.below(3);
        let mut builder = BatchBuilder::new();
        for _ in 0..count {
            builder.push(self.clock, None, Some(&vec![7; size]), &[]);
        }
        builder.build().unwrap()
    }

    /// Returns a batch that continues a random producer's sequence, or a marker that ends its transaction.
    fn next_producer_batch(&mut self, log: &Log) -> Result<(Batch, AppendOrigin), Error> {
        let producer = i64::try_from(self.random.below(3)).unwrap();
        let known = log.producers(self.clock)?;
        let known = known.iter().find(|(id, _)| *id == producer);
        let open = known.is_some_and(|(_, known)| known.current_txn_first_offset.is_some());
        if open && self.random.chance(40) {
            let origin = AppendOrigin::Coordinator { transaction_version: 0 };
            let commit = self.random.chance(50);
            return Ok((marker(producer, 0, 0, commit), origin));
        }
        let next = known.map_or(0, |(_, known)| known.last_sequence() + 1);
        let transactional = open || self.random.chance(50);
        let mut builder = BatchBuilder::new().producer(producer, 0, next);
        if transactional {
            builder = builder.transactional();
        }
        for _ in 0..=self.random.below(3) {
            builder.push(self.clock, None, Some(b"produced"), &[]);
        }
        Ok((builder.build().unwrap(), AppendOrigin::Client))
    }

    fn append(&mut self, at: usize, log: &Log) -> Result<(), Error> {
        let (batch, origin) = if self.random.chance(50) {
            (self.record(), AppendOrigin::Client)
        } else {
            self.next_producer_batch(log)?
        };
        let epoch = i32::try_from((self.clock - NOW) / 64).unwrap();
        let end = log.end_offset();
        assert_eq!(end, self.models[at].end());
        let mut stored = batch.bytes().to_vec();
        stored[..8].copy_from_slice(&end.to_be_bytes());
        stored[12..16].copy_from_slice(&epoch.to_be_bytes());
        let stored = Bytes::from(stored);
        match log.append_from(&batch, epoch, origin, self.clock) {
            Ok(appended) => {
                assert!(appended.duplicate.is_none());
                assert_eq!(appended.base_offset, end);
                self.models[at].batches.insert(end, stored);
                Ok(())
            }
            Err(err) => {
                self.models[at].append_in_doubt = Some((end, stored));
                Err(err)
            }
        }
    }

    fn flush(&mut self, at: usize, log: &Log) -> Result<(), Error> {
        let flushed = log.flush()?;
        let model = &mut self.models[at];
        assert_eq!(flushed, model.end());
        model.flushed = flushed;
        model.maybe_restored.clear();
        Ok(())
    }

    fn commit(&mut self, directory: &Directory, logs: &[Arc<Log>]) -> Result<(), Error> {
        for (model, flushed) in self.models.iter_mut().zip(common::flush_together(directory, logs))
        {
            let flushed = flushed?;
            assert_eq!(flushed, model.end());
            model.flushed = flushed;
        }
        Ok(())
    }

    fn truncate(&mut self, at: usize, log: &Log) -> Result<(), Error> {
        let model = &mut self.models[at];
        let span = u64::try_from(model.end() - model.start).unwrap();
        let back = i64::try_from(self.random.below(span.min(20) + 1)).unwrap();
        let to = model.end() - back;
        model.cut = Some(to);
        let end = log.truncate(to, self.clock)?;
        model.cut = None;
        model.batches.retain(|_, bytes| BatchHeader::parse(bytes).unwrap().last_offset() < to);
        assert!(end <= to);
        if log.start_offset() == end {
            // Nothing was left, and the log begins anew.
            model.start = end;
            model.durable_start = end;
            model.batches.clear();
        }
        assert_eq!(end, model.end(), "truncated to {to}");
        model.flushed = model.flushed.min(end);
        Ok(())
    }

    fn delete(&mut self, at: usize, directory: &Directory, log: &Log) -> Result<(), Error> {
        let model = &mut self.models[at];
        let span = u64::try_from(model.end() - model.start).unwrap();
        let before = model.start + i64::try_from(self.random.below(span + 1)).unwrap();
        // Like a broker, the test never deletes beyond the durable offset.
        let before = before.min(model.flushed);
        model.start = log.delete_records(before)?.max(model.start);
        model
            .batches
            .retain(|_, bytes| BatchHeader::parse(bytes).unwrap().last_offset() >= model.start);
        directory.checkpoint()?;
        model.durable_start = model.start;
        Ok(())
    }

    fn check_last_stable_offset(&mut self, at: usize, log: &Log) -> Result<(), Error> {
        let end = self.models[at].end();
        let stable = log.last_stable_offset(end, self.clock)?;
        if self.models[at].start == 0 {
            assert_eq!(stable, self.first_open_transaction_offset(at).unwrap_or(end));
        }
        Ok(())
    }

    /// Returns the first offset of the oldest open transaction in the model. It is wrong once records were deleted, because a transaction
    /// may have begun among them.
    fn first_open_transaction_offset(&self, at: usize) -> Option<i64> {
        let mut open = BTreeMap::new();
        for bytes in self.models[at].batches.values() {
            let header = BatchHeader::parse(bytes).unwrap();
            if header.is_control() {
                open.remove(&header.producer_id);
            } else if header.is_transactional() {
                open.entry(header.producer_id).or_insert(header.base_offset);
            }
        }
        open.values().min().copied()
    }

    /// Checks that the log has the batches of the model, and no others.
    fn check(&mut self, at: usize, log: &Log, last_shutdown: LastShutdown) {
        let model = &mut self.models[at];
        let (start, end) = (log.start_offset(), log.end_offset());
        if std::env::var_os("CRASH_SEED").is_some() {
            eprintln!(
                "{} {last_shutdown:?}: {start}..{end}, model {}..{} flushed {} cut {:?}",
                LOGS[at],
                model.start,
                model.end(),
                model.flushed,
                model.cut
            );
        }
        let mut floor = match last_shutdown {
            LastShutdown::PowerLost => model.flushed,
            LastShutdown::Fresh => 0,
            LastShutdown::Closed | LastShutdown::Killed => model.end(),
        };
        if let Some(cut) = model.cut.take() {
            floor = floor.min(cut);
            model.maybe_restored = model.batches.clone();
            let straddles = |bytes: &&Bytes| {
                let header = BatchHeader::parse(bytes).unwrap();
                header.base_offset < cut && header.next_offset() > cut
            };
            if let Some(bytes) = model.batches.values().find(straddles) {
                floor = floor.min(BatchHeader::parse(bytes).unwrap().base_offset);
            }
        }
        assert!(end >= floor, "{last_shutdown:?}: ends at {end}, {floor} was promised");
        assert!(start >= model.durable_start.min(end) && start <= end);
        if let Some((offset, bytes)) = model.append_in_doubt.take()
            && (start..end).contains(&offset)
        {
            model.batches.insert(offset, bytes);
        }
        let undone_end = model.maybe_restored.values().next_back();
        let undone_end =
            undone_end.map_or(0, |bytes| BatchHeader::parse(bytes).unwrap().next_offset());
        assert!(end <= model.end().max(start).max(undone_end), "nothing was made up");
        model.batches.retain(|_, bytes| BatchHeader::parse(bytes).unwrap().next_offset() <= end);

        let mut next = start;
        let mut read = BTreeMap::new();
        while next < end {
            let slice = log.read(next, 4096, true, end).unwrap();
            let batches = whole_batches(slice.read().unwrap());
            assert!(!batches.is_empty(), "nothing at {next}, the end is {end}");
            for batch in batches {
                let header = *batch.header();
                assert!(header.base_offset <= next, "a hole before {}", header.base_offset);
                next = header.next_offset();
                read.insert(header.base_offset, batch.bytes().clone());
            }
        }
        assert_eq!(next, end);
        for (offset, bytes) in &model.batches {
            let found = read.get(offset);
            // A batch that has come back need not end where its unflushed replacement does.
            let is_undone = |(at, it)| model.maybe_restored.get(at) == Some(it);
            let is_covered = read.range(..offset).next_back().is_some_and(is_undone);
            if last_shutdown == LastShutdown::PowerLost
                && model.flushed <= *offset
                && found.is_none()
                && is_covered
            {
                continue;
            }
            if BatchHeader::parse(bytes).unwrap().last_offset() >= start
                && (found.is_none() || found != model.maybe_restored.get(offset))
            {
                assert_eq!(found, Some(bytes), "at {offset}");
            }
        }
        if last_shutdown == LastShutdown::PowerLost {
            model.maybe_restored.clear();
        }
        model.batches = read;
        model.start = start;
        model.flushed = model.flushed.min(end).max(log.flushed_offset().min(model.flushed));
        let epochs = log.epochs();
        assert!(epochs.is_sorted(), "{epochs:?}");
        for bytes in model.batches.values() {
            let header = BatchHeader::parse(bytes).unwrap();
            let offset = header.base_offset.max(start);
            assert_eq!(log.epoch_at(offset), Some(header.leader_epoch), "{epochs:?}");
        }
        self.check_retries(at, log);
        self.check_time_index(at, log);
    }

    /// Checks that a retry of each producer's last batch is recognised.
    fn check_retries(&mut self, at: usize, log: &Log) {
        let mut last = BTreeMap::new();
        for bytes in self.models[at].batches.values() {
            let batch = Batch::parse(bytes.clone()).unwrap();
            if batch.header().has_producer() && !batch.header().is_control() {
                last.insert(batch.header().producer_id, batch);
            }
        }
        for batch in last.into_values() {
            let again = log.append(&batch, 0, self.clock);
            let known = log.producers(self.clock).unwrap();
            let again = again.unwrap_or_else(|err| panic!("{err}: {known:?}"));
            assert!(again.duplicate.is_some());
            assert_eq!(again.base_offset, batch.header().base_offset);
        }
        // The model does not know transactions that began below the start offset.
        if self.models[at].start == 0 {
            let end = log.end_offset();
            let stable = log.last_stable_offset(end, self.clock).unwrap();
            assert_eq!(stable, self.first_open_transaction_offset(at).unwrap_or(end));
            self.check_aborted(at, log);
        }
    }

    fn check_aborted(&self, at: usize, log: &Log) {
        let mut open = BTreeMap::new();
        let mut expected = Vec::new();
        for bytes in self.models[at].batches.values() {
            let batch = Batch::parse(bytes.clone()).unwrap();
            let header = *batch.header();
            if header.is_control() {
                let record = batch.records(1 << 16).unwrap().next().unwrap().unwrap();
                let first = open.remove(&header.producer_id);
                if let (Some(first), Some([0, 0, 0, 0])) = (first, record.key.as_deref()) {
                    expected.push((header.producer_id, first, header.base_offset));
                }
            } else if header.is_transactional() {
                open.entry(header.producer_id).or_insert(header.base_offset);
            }
        }
        let aborted = log.aborted(0, log.end_offset(), self.clock).unwrap();
        let found: Vec<_> = aborted
            .iter()
            .map(|aborted| (aborted.producer_id, aborted.first_offset, aborted.last_offset))
            .collect();
        assert_eq!(found, expected);
    }

    /// Checks that the time index finds the same record as a scan of all records.
    fn check_time_index(&mut self, at: usize, log: &Log) {
        let model = &self.models[at];
        let mut records = Vec::new();
        for bytes in model.batches.values() {
            let batch = Batch::parse(bytes.clone()).unwrap();
            for record in batch.records(1 << 16).unwrap() {
                let record = record.unwrap();
                if record.offset >= model.start {
                    records.push((record.timestamp, record.offset));
                }
            }
        }
        for _ in 0..3 {
            let span = u64::try_from(self.clock - NOW).unwrap() + 2;
            let timestamp = NOW + i64::try_from(self.random.below(span)).unwrap();
            let expected = records.iter().find(|(time, _)| *time >= timestamp);
            let found = log.offset_for_timestamp(timestamp).unwrap();
            let found = found.map(|found| (found.timestamp, found.offset));
            assert_eq!(found.as_ref(), expected, "for {}", timestamp - NOW);
        }
    }
}

/// The way in which the last process has stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LastShutdown {
    Fresh,
    Closed,
    Killed,
    PowerLost,
}

fn settings() -> LogSettings {
    LogSettings {
        segment_bytes: 2000,
        index_interval_bytes: 200,
        retention_ms: -1,
        file_delete_delay_ms: 3,
        ..LogSettings::default()
    }
}
