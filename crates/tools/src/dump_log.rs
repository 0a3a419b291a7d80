//! `sordini dump-log`: the equivalent of `kafka-dump-log.sh`. It reads files and contacts no broker, so it works on the files of
//! a stopped broker and of a running one.
//!
//! Unlike Kafka's tool, it does not read formats before magic 2, which no broker has written since 2017, or
//! share groups' state, and it loads no decoders by their Java classes.
//!
//! It uses the broker's own decoders, and never writes.

pub(super) mod batches;
mod decoder;
mod indexes;
mod remote_log;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

use clap::Args;
use storage::{aborted, directory, disk, producers};

use self::decoder::RecordDecoder;
use crate::{ToolConsole, ToolError, ToolResult, required};

#[derive(Debug, Args)]
pub struct DumpLogOptions {
    /// The files: .log, .index, .timeindex, .snapshot, .txnindex, .checkpoint
    #[arg(long, value_name = "file,...", value_delimiter = ',')]
    files: Option<Vec<PathBuf>>,
    /// Also print keys and values. The decoders do this too
    #[arg(long)]
    print_data_log: bool,
    /// Print each record, not only each batch. --print-data-log does this too
    #[arg(long)]
    deep_iteration: bool,
    /// Records are those of __consumer_offsets
    #[arg(long)]
    offsets_decoder: bool,
    /// Records are those of __transaction_state
    #[arg(long)]
    transaction_log_decoder: bool,
    /// Records are those of __cluster_metadata
    #[arg(long)]
    cluster_metadata_decoder: bool,
    /// Records are those of __remote_log_metadata
    #[arg(long)]
    remote_log_metadata_decoder: bool,
    /// Print keys and values without offsets, times and sizes
    #[arg(long)]
    skip_record_metadata: bool,
    /// Only check whether a broker could use an index as it is
    #[arg(long)]
    index_sanity_check: bool,
    /// Compare an index with its log without printing it
    #[arg(long)]
    verify_index_only: bool,
    /// Read at most this number of bytes of a log
    #[arg(long, value_name = "bytes", default_value_t = i32::MAX, hide_default_value = true, value_parser = crate::units::parse_int_bytes)]
    max_bytes: i32,
    /// The largest batch to compare with an index
    #[arg(long, value_name = "bytes", default_value_t = 5 << 20, value_parser = crate::units::parse_int_bytes)]
    max_message_size: i32,
}

impl DumpLogOptions {
    fn decoder(&self) -> RecordDecoder {
        if self.offsets_decoder {
            RecordDecoder::Offsets
        } else if self.transaction_log_decoder {
            RecordDecoder::Transactions
        } else if self.cluster_metadata_decoder {
            RecordDecoder::Metadata
        } else if self.remote_log_metadata_decoder {
            RecordDecoder::RemoteLog
        } else {
            RecordDecoder::Text
        }
    }

    fn prints_data(&self) -> bool {
        self.print_data_log || self.decoder() != RecordDecoder::Text
    }

    fn is_deep(&self) -> bool {
        self.deep_iteration || self.prints_data()
    }
}

/// The problems found in each file. They are reported after all files have been read.
#[derive(Debug, Default)]
struct FileProblems {
    /// The entries of offset indexes that do not match their logs: the indexed offset, and the last offset of the batch there.
    mismatches: BTreeMap<PathBuf, BTreeMap<i64, i64>>,
    /// The entries of time indexes that do not match their logs: the indexed timestamp, and the newest one in the batch.
    times: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// The entries of time indexes that do not ascend: the indexed timestamp, and that of the entry before.
    out_of_order: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// The entries of time indexes at whose offset no batch ends: the indexed offset, and the last offset of the batch found, or -1.
    not_found: BTreeMap<PathBuf, Vec<(i64, i64)>>,
    /// The gaps in logs: the offset of a record, and that of the next record.
    gaps: BTreeMap<PathBuf, BTreeMap<i64, i64>>,
}

impl FileProblems {
    fn print(&self, console: &mut ToolConsole) {
        for (file, pairs) in &self.mismatches {
            console.error(&format!("Mismatches in :{}", file.display()));
            for (index, log) in pairs.iter().rev() {
                console.error(&format!("  Index offset: {index}, log offset: {log}"));
            }
        }
        for (file, pairs) in &self.times {
            console.error(&format!("Found timestamp mismatch in :{}", file.display()));
            for (index, log) in pairs {
                console.error(&format!("  Index timestamp: {index}, log timestamp: {log}"));
            }
        }
        for (file, pairs) in &self.out_of_order {
            console.error(&format!("Found out of order timestamp in :{}", file.display()));
            for (index, before) in pairs {
                console.error(&format!(
                    "  Index timestamp: {index}, Previously indexed timestamp: {before}"
                ));
            }
        }
        for (file, pairs) in &self.not_found {
            let file = file.display();
            console.error(&format!("The following indexed offsets are not found in :{file}"));
            for (index, log) in pairs {
                console.error(&format!("Indexed offset: {index}, found log offset: {log}"));
            }
        }
        for (file, pairs) in &self.gaps {
            console.error(&format!("Non-consecutive offsets in {}", file.display()));
            for (before, after) in pairs {
                console.error(&format!("  {before} is followed by {after}"));
            }
        }
    }
}

pub(super) fn run(options: &DumpLogOptions, console: &mut ToolConsole) -> ToolResult {
    let files = required(options.files.as_deref(), "files")?;
    warn_of_journals(files, console);
    let mut problems = FileProblems::default();
    for file in files {
        console.line(&format!("Dumping {}", file.display()))?;
        let suffix = file.extension().and_then(|suffix| suffix.to_str());
        match suffix {
            Some("log" | "cut" | "checkpoint") => {
                batches::dump(file, options, &mut problems, console)?
            }
            Some("index") => indexes::dump_offsets(file, options, &mut problems, console)?,
            Some("timeindex") => indexes::dump_times(file, options, &mut problems, console)?,
            Some("snapshot") => dump_producers(file, console)?,
            Some("txnindex") => dump_aborted(file, console)?,
            _ => console.error(&format!("Ignoring unknown file {}", file.display())),
        }
    }
    problems.print(console);
    Ok(())
}

/// Warns if a journal may have records that the segments lack. The warning comes first, because a segment's torn end stops the dump with an
/// error.
fn warn_of_journals(files: &[PathBuf], console: &mut ToolConsole) {
    let log_dirs =
        files.iter().filter_map(|it| Some(it.canonicalize().ok()?.ancestors().nth(2)?.to_owned()));
    for dir in BTreeSet::from_iter(log_dirs) {
        let disk = disk::real();
        if directory::has_journal(&*disk, &dir) && !directory::is_in_use(&*disk, &dir) {
            console.error(&format!(
                "The journal in {} may have further records. The node's next start puts them into the segments.",
                dir.display()
            ));
        }
    }
}

fn dump_producers(file: &Path, console: &mut ToolConsole) -> ToolResult {
    let entries = match producers::decode_snapshot(&read(file)?) {
        Ok(entries) => entries,
        Err(reason) => {
            console.error(&format!("{}: {reason}", file.display()));
            return Ok(());
        }
    };
    for (id, producer) in entries {
        let mut line = format!(
            "producerId: {id} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} lastTimestamp: {}",
            producer.epoch,
            producer.coordinator_epoch,
            optional_long(producer.current_txn_first_offset),
            producer.last_timestamp
        );
        if let Some(batch) = producer.batches.front() {
            line += &format!(
                " firstSequence: {} lastSequence: {} lastOffset: {} offsetDelta: {} timestamp: {}",
                batch.first_sequence(),
                batch.last_sequence,
                batch.last_offset,
                batch.offset_delta,
                batch.timestamp
            );
        }
        console.line(&line)?;
    }
    Ok(())
}

fn dump_aborted(file: &Path, console: &mut ToolConsole) -> ToolResult {
    for aborted in aborted::decode_all(&read(file)?) {
        console.line(&format!(
            "version: 0 producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            aborted.producer_id,
            aborted.first_offset,
            aborted.last_offset,
            aborted.last_stable_offset
        ))?;
    }
    Ok(())
}

/// Formats an optional number as Java prints it.
fn optional_long(number: Option<i64>) -> String {
    number.map_or("OptionalLong.empty".to_owned(), |number| format!("OptionalLong[{number}]"))
}

/// Returns the offset that a segment's files are named after.
fn base_offset(file: &Path) -> ToolResult<i64> {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let (number, _) = name.split_once('.').unwrap_or((&name, ""));
    number
        .parse()
        .map_err(|_| ToolError::Refused(format!("{} is not named after an offset", file.display())))
}

fn absolute(file: &Path) -> PathBuf {
    std::path::absolute(file).unwrap_or_else(|_| file.to_owned())
}

fn read(file: &Path) -> ToolResult<Vec<u8>> {
    fs::read(file).map_err(|err| unreadable(file, &err))
}

fn unreadable(file: &Path, err: &std::io::Error) -> ToolError {
    ToolError::Refused(format!("{}: {err}", file.display()))
}
