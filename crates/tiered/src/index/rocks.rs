//! The index's rows in RocksDB.
//!
//! Only options that RocksDB 7.8 has are used, so that the library of Debian 12 can be linked.
//!
//! That build of RocksDB has assertions, and aborts the process when it appends to its own `LOG` file after a failed write. So it logs only
//! the lines with which a store opens, and a store is opened only after a trial write has succeeded.

use std::{
    fs,
    io::{self, Write},
    ops::ControlFlow,
    os::unix::fs::DirBuilderExt,
    path::Path,
};

use bytes::Bytes;
use protocol::memory::scaled;
use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DB, DBCompressionType, Env, IteratorMode,
    LogLevel, Options, PrefixRange, ReadOptions, WriteBatch,
};
use storage::{directory::space::preallocation, disk};

use super::{
    Error,
    rows::{RowSnapshot, RowStore, RowVisitor, RowWrites},
};

const VERSION_KEY: &[u8] = b"v";

/// The format version of the rows, which any change of them must raise. An index of another version is rebuilt.
const VERSION: &[u8] = &[1];

/// The size of the block cache. It also holds the tables' indexes and filters, so memory does not grow with the number of segments.
const BLOCK_CACHE_BYTES: usize = 16 << 20;

/// The size of a write buffer. There are at most two.
const WRITE_BUFFER_BYTES: usize = 8 << 20;

const OPEN_FILES_MAX: i32 = 32;

/// The store writes nothing while its disk has less free space. Both write buffers fit into it.
const FREE_BYTES_MIN: u64 = 2 * WRITE_BUFFER_BYTES as u64;

/// The size of the trial write, which is more than RocksDB writes to its `LOG` file when a store opens.
const TRIAL_BYTES: usize = 64 << 10;

/// A store in memory refuses writes when its compressed tables have this size.
const MEMORY_BYTES_MAX: usize = 256 << 20;

struct RocksStore {
    db: DB,
    is_in_memory: bool,
}

/// Opens the store, and creates it if there is none.
pub(super) fn open(dir: &Path) -> Result<Box<dyn RowStore>, Error> {
    check_disk(dir, 0)?;
    let db = DB::open(&options(), dir).map_err(to_error)?;
    match db.get(VERSION_KEY).map_err(to_error)? {
        Some(version) if version == VERSION => {}
        None if db.iterator(IteratorMode::Start).next().is_none() => {
            let mut batch = WriteBatch::default();
            batch.put(VERSION_KEY, VERSION);
            db.write_without_wal(batch).map_err(to_error)?;
        }
        _ => return Err(Error("its format has another version".to_owned())),
    }
    Ok(Box::new(RocksStore { db, is_in_memory: false }))
}

/// Creates an empty store that uses no disk.
pub(super) fn in_memory() -> Result<Box<dyn RowStore>, Error> {
    let mut options = options();
    options.set_env(&Env::mem_env().map_err(to_error)?);
    // The `rocksdb` crate would create this directory on the real disk, so an existing one is named. Nothing is written there.
    let db = DB::open(&options, "/dev").map_err(to_error)?;
    Ok(Box::new(RocksStore { db, is_in_memory: true }))
}

/// Checks that files can be written in `dir`, and that there is room for a store of `size_bytes`. Creates `dir`.
pub(super) fn check_disk(dir: &Path, size_bytes: u64) -> Result<(), Error> {
    let cannot_write = |err| Error(format!("cannot write in {}: {err}", dir.display()));
    let created = fs::DirBuilder::new().recursive(true).mode(disk::DIRECTORY_MODE).create(dir);
    created.map_err(cannot_write)?;
    check_space(dir, size_bytes)?;
    let path = dir.join("TRIAL");
    let written = fs::File::create(&path).and_then(|mut file| {
        file.write_all(&vec![0; TRIAL_BYTES])?;
        file.sync_data()
    });
    written.and(fs::remove_file(&path)).map_err(cannot_write)
}

fn check_space(dir: &Path, size_bytes: u64) -> Result<(), Error> {
    let disk = disk::real();
    let needed = FREE_BYTES_MIN + size_bytes;
    let has_room = |space| preallocation::has_room(&*disk, dir.parent(), space, needed);
    match disk.space(dir) {
        // A total of 0 passes the check, because some network file systems report no size.
        Ok(space) if 0 < space.total && !has_room(space) => Err(Error(format!(
            "the disk with {} has only {} free bytes",
            dir.display(),
            space.usable
        ))),
        _ => Ok(()),
    }
}

/// Replaces the content of `dir` with an empty store.
pub(super) fn create(dir: &Path) -> Result<Box<dyn RowStore>, Error> {
    // The space is checked before the removal, because a store that has filled its disk would fill it again.
    let space = check_space(dir, 0);
    // `CURRENT` is removed first. Without it, RocksDB ignores the files that a crash during the removal leaves behind.
    let _ = fs::remove_file(dir.join("CURRENT"));
    match fs::remove_dir_all(dir) {
        Err(err) if err.kind() != io::ErrorKind::NotFound => {
            Err(Error(format!("cannot remove {}: {err}", dir.display())))
        }
        _ => space.and_then(|()| open(dir)),
    }
}

/// Whether [`open`] failed because this or another process has the store open. RocksDB has no code for that.
pub(super) fn is_in_use(err: &Error) -> bool {
    ["lock hold by current process", "While lock file"].iter().any(|text| err.0.contains(text))
}

fn options() -> Options {
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(scaled(BLOCK_CACHE_BYTES)));
    table.set_cache_index_and_filter_blocks(true);
    table.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    table.set_pin_top_level_index_and_filter(true);
    // The filter speeds up the look-up of each new segment, which detects a repeated record.
    table.set_bloom_filter(10.0, false);
    table.set_partition_filters(true);
    // The format is fixed, because builds link different releases of RocksDB, and each must read the files of the others.
    table.set_format_version(5);

    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_write_buffer_size(scaled(WRITE_BUFFER_BYTES));
    options.set_max_write_buffer_number(2);
    options.set_level_compaction_dynamic_level_bytes(true);
    options.set_max_bytes_for_level_base(4 * WRITE_BUFFER_BYTES as u64);

    options.set_max_open_files(OPEN_FILES_MAX);
    // There is one shard, because each would keep at least one file open.
    options.set_table_cache_num_shard_bits(0);
    // One thread flushes, and one compacts.
    options.set_max_background_jobs(2);
    options.set_max_file_opening_threads(1);
    options.set_skip_stats_update_on_db_open(true);
    // The manifest is kept small, because it is read whole at each start.
    options.set_max_manifest_file_size(1 << 20);
    options.set_manifest_preallocation_size(64 << 10);

    options.set_log_level(LogLevel::Header);
    options.set_max_log_file_size(1 << 20);
    options.set_keep_log_file_num(2);
    options.set_stats_dump_period_sec(0);
    options.set_stats_persist_period_sec(0);
    options
}

impl RowStore for RocksStore {
    fn snapshot(&self) -> Box<dyn RowSnapshot + '_> {
        Box::new(self.db.snapshot())
    }

    fn write(&self, mut writes: RowWrites) -> Result<(), Error> {
        if writes.is_empty() {
            return Ok(());
        }
        if !self.is_in_memory {
            check_space(self.db.path(), 0)?;
        } else if scaled(MEMORY_BYTES_MAX) as u64 <= self.size_bytes() {
            return Err(super::memory_is_full());
        }
        // Sorted keys are faster to insert: the write buffer is a skip list, which searches from the place of the last insertion.
        writes.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        let mut batch = WriteBatch::default();
        for (key, value) in writes {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        self.db.write_without_wal(batch).map_err(to_error)
    }

    fn flush(&self) -> Result<(), Error> {
        if self.is_in_memory { Ok(()) } else { self.db.flush().map_err(to_error) }
    }

    fn size_bytes(&self) -> u64 {
        let size = self.db.property_int_value("rocksdb.total-sst-files-size");
        size.ok().flatten().unwrap_or(0)
    }
}

impl RowSnapshot for rocksdb::Snapshot<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let value = self.get_opt(key, ReadOptions::default()).map_err(to_error)?;
        Ok(value.map(Bytes::from))
    }

    fn scan(&self, prefix: &[u8], from: &[u8], visit: &mut RowVisitor<'_>) -> Result<(), Error> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(PrefixRange(prefix));
        let mut rows = self.raw_iterator_opt(options);
        rows.seek(from);
        while let Some((key, value)) = rows.item() {
            if visit(key, value)? == ControlFlow::Break(()) {
                break;
            }
            rows.next();
        }
        // The status is checked, because a failed read also ends the loop.
        rows.status().map_err(to_error)
    }
}

fn to_error(err: rocksdb::Error) -> Error {
    Error(err.into_string())
}
