//! The batches of a log, or of a snapshot of the metadata, and the records in them.

use std::{fs, os::unix::fs::FileExt, path::Path};

use bytes::{Bytes, BytesMut};
use protocol::{
    batch::{Batch, BatchError, BatchHeader, sequence_after},
    record::Record,
    records::control::{ControlRecord, ProducerReset},
};
use security::escape::Escaped;

use super::{DumpLogOptions, FileProblems, absolute, base_offset, optional_long, unreadable};
use crate::{ToolConsole, ToolError, ToolResult, refuse};

/// The size of the beginning that all formats of a batch have in common: offset, length, leader epoch or CRC, and magic.
const PREFIX_SIZE: usize = 17;

/// The leading bytes of a batch that its length field does not count.
const LENGTH_END: u64 = 12;

/// The smallest valid value of the length field, in any format.
const LENGTH_MIN: i32 = 14;

/// The largest size of one batch's records when decompressed.
const DECOMPRESSED_MAX: usize = 1 << 30;

const MAGIC: u8 = 2;

/// Reads the batches of a file, or of a part of it, one after the other.
pub(crate) struct FileBatchReader<'a> {
    path: &'a Path,
    file: fs::File,
    position: u64,
    end: u64,
}

/// A batch, which may be damaged, and its position in the file.
pub(crate) struct FileBatch {
    pub(super) position: u64,
    pub(crate) header: BatchHeader,
    bytes: Bytes,
}

impl<'a> FileBatchReader<'a> {
    pub(crate) fn open(path: &'a Path, from: u64, size_max: u64) -> ToolResult<Self> {
        let opened = fs::File::open(path).and_then(|file| {
            let size = file.metadata()?.len();
            Ok((file, size))
        });
        let (file, size) = opened.map_err(|err| unreadable(path, &err))?;
        Ok(Self { path, file, position: from, end: size.min(from.saturating_add(size_max)) })
    }

    /// Returns the next batch, or `None` if no whole batch is left.
    pub(crate) fn next(&mut self) -> ToolResult<Option<FileBatch>> {
        let position = self.position;
        if self.end.saturating_sub(PREFIX_SIZE as u64) <= position {
            return Ok(None);
        }
        let mut prefix = [0; PREFIX_SIZE];
        self.read(&mut prefix, position)?;
        let [_, _, _, _, _, _, _, _, a, b, c, d, .., magic] = prefix;
        let length = i32::from_be_bytes([a, b, c, d]);
        if length < LENGTH_MIN {
            return refuse(format!(
                "Found record size {length} smaller than minimum record overhead ({LENGTH_MIN}) in file {}.",
                self.path.display()
            ));
        }
        let size = LENGTH_END + u64::from(length.unsigned_abs());
        if self.end - position < size {
            return Ok(None);
        }
        let damaged = |why: String| {
            let path = self.path.display();
            ToolError::Refused(format!("At position {position} of {path}: {why}"))
        };
        if magic < MAGIC {
            return Err(damaged(format!("a message of format {magic}, which is not supported")));
        }
        let mut bytes =
            BytesMut::zeroed(usize::try_from(size).map_err(|err| damaged(err.to_string()))?);
        self.read(&mut bytes, position)?;
        let header = BatchHeader::parse(&bytes).map_err(|err| damaged(err.to_string()))?;
        self.position += size;
        Ok(Some(FileBatch { position, header, bytes: bytes.freeze() }))
    }

    fn read(&self, buffer: &mut [u8], position: u64) -> ToolResult {
        let read = self.file.read_exact_at(buffer, position);
        read.map_err(|err| unreadable(self.path, &err))
    }

    /// Returns the number of bytes after the last batch.
    fn rest(&self) -> u64 {
        self.end - self.position
    }
}

impl FileBatch {
    /// Returns the batch, and whether its CRC is correct. A batch with a wrong CRC is parsed all the same.
    fn batch(&self) -> Result<(Batch, bool), BatchError> {
        match Batch::parse(self.bytes.clone()) {
            Err(BatchError::Crc { computed, .. }) => {
                let mut bytes = BytesMut::from(&self.bytes[..]);
                bytes[17..21].copy_from_slice(&computed.to_be_bytes());
                Ok((Batch::parse(bytes.freeze())?, false))
            }
            parsed => Ok((parsed?, true)),
        }
    }

    pub(crate) fn records(&self) -> Result<Vec<Record>, BatchError> {
        let (batch, _) = self.batch()?;
        batch.records(DECOMPRESSED_MAX)?.collect()
    }
}

pub(super) fn dump(
    path: &Path,
    options: &DumpLogOptions,
    problems: &mut FileProblems,
    console: &mut ToolConsole,
) -> ToolResult {
    console.line(&title(path)?)?;
    let size_max = u64::from(options.max_bytes.unsigned_abs());
    let mut batches = FileBatchReader::open(path, 0, size_max)?;
    let mut last_offset = -1;
    while let Some(found) = batches.next()? {
        let damaged = |err: BatchError| {
            let position = found.position;
            ToolError::Refused(format!("At position {position} of {}: {err}", path.display()))
        };
        let (batch, is_valid) = found.batch().map_err(damaged)?;
        console.line(&batch_line(&found, is_valid))?;
        if !options.is_deep() {
            continue;
        }
        for record in batch.records(DECOMPRESSED_MAX).map_err(damaged)? {
            let record = record.map_err(damaged)?;
            if record.offset != last_offset + 1 {
                let gaps = problems.gaps.entry(absolute(path)).or_default();
                gaps.insert(last_offset, record.offset);
            }
            last_offset = record.offset;
            console.bytes(&line(&found.header, &record, options)?)?;
        }
    }
    let rest = batches.rest();
    if rest > 0 && options.max_bytes == i32::MAX {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        console.line(&format!("Found {rest} invalid bytes at the end of {name}"))?;
    }
    Ok(())
}

fn title(path: &Path) -> ToolResult<String> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let Some(id) = name.strip_suffix(".checkpoint") else {
        return Ok(format!("Log starting offset: {}", base_offset(path)?));
    };
    if id == "bootstrap" {
        return Ok("KRaft bootstrap snapshot".to_owned());
    }
    let number = |text: &str| text.parse::<i64>().ok();
    let id = id.split_once('-').and_then(|(offset, epoch)| Some((number(offset)?, number(epoch)?)));
    match id {
        Some((offset, epoch)) => Ok(format!("Snapshot end offset: {offset}, epoch: {epoch}")),
        None => refuse(format!("{} is not named after an offset and an epoch", path.display())),
    }
}

fn batch_line(found: &FileBatch, is_valid: bool) -> String {
    let header = &found.header;
    format!(
        "baseOffset: {} lastOffset: {} count: {} baseSequence: {} lastSequence: {} producerId: {} producerEpoch: {} \
         partitionLeaderEpoch: {} isTransactional: {} isControl: {} deleteHorizonMs: {} position: {} {:?}: {} size: {} \
         magic: {} compresscodec: {} crc: {} isvalid: {is_valid}",
        header.base_offset,
        header.last_offset(),
        header.record_count,
        header.base_sequence,
        header.last_sequence(),
        header.producer_id,
        header.producer_epoch,
        header.leader_epoch,
        header.is_transactional(),
        header.is_control(),
        optional_long(header.delete_horizon()),
        found.position,
        header.timestamp_type(),
        header.max_timestamp,
        header.size,
        header.magic,
        header.compression(),
        header.crc,
    )
}

/// Formats a record as a line, with its line end. The key and the value are not escaped.
fn line(header: &BatchHeader, record: &Record, options: &DumpLogOptions) -> ToolResult<Vec<u8>> {
    let mut line = Vec::new();
    if !options.skip_record_metadata {
        line.extend(metadata(header, record)?.into_bytes());
    }
    if options.prints_data() && !header.is_control() {
        let mut prefix = if options.skip_record_metadata { "| " } else { " " };
        let (key, value) = options.decoder().parse(record)?;
        for (name, text) in [("key: ", key), ("payload: ", value)] {
            if let Some(text) = text {
                line.extend([prefix, name, &text].concat().into_bytes());
                prefix = " ";
            }
        }
    }
    line.push(b'\n');
    Ok(line)
}

fn metadata(header: &BatchHeader, record: &Record) -> ToolResult<String> {
    let size = |bytes: &Option<Bytes>| match bytes {
        Some(bytes) => bytes.len().to_string(),
        None => "-1".to_owned(),
    };
    let sequence = match header.base_sequence {
        base @ 0.. => sequence_after(base, record.offset_delta),
        none => none,
    };
    let names = record.headers.iter();
    let names: Vec<String> =
        names.map(|(name, _)| String::from_utf8_lossy(&name).into_owned()).collect();
    let control = if header.is_control() { control(record)? } else { String::new() };
    Ok(format!(
        "| offset: {} {:?}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]{control}",
        record.offset,
        header.timestamp_type(),
        record.timestamp,
        size(&record.key),
        size(&record.value),
        Escaped(names.join(",")),
    ))
}

/// Describes a control record, which a broker or a controller has written.
fn control(record: &Record) -> ToolResult<String> {
    let key = record.key.clone().unwrap_or_default();
    let value = record.value.clone().unwrap_or_default();
    match ProducerReset::decode(&key, &value) {
        Some(ProducerReset::Seal) => return Ok(" producerReset: SEAL".to_owned()),
        Some(ProducerReset::Gap) => return Ok(" producerReset: GAP".to_owned()),
        None => (),
    }
    let control = ControlRecord::decode(key, value);
    let control =
        control.map_err(|err| ToolError::Refused(format!("At offset {}: {err}", record.offset)))?;
    Ok(match &control {
        ControlRecord::Abort(marker) => {
            format!(" endTxnMarker: ABORT coordinatorEpoch: {}", marker.coordinator_epoch)
        }
        ControlRecord::Commit(marker) => {
            format!(" endTxnMarker: COMMIT coordinatorEpoch: {}", marker.coordinator_epoch)
        }
        ControlRecord::LeaderChange(_) => format!(" LeaderChange: {}", control.json()),
        ControlRecord::SnapshotHeader(_) => format!(" SnapshotHeader {}", control.json()),
        ControlRecord::SnapshotFooter(_) => format!(" SnapshotFooter {}", control.json()),
        ControlRecord::KRaftVersion(_) => format!(" KRaftVersion {}", control.json()),
        ControlRecord::Voters(_) => format!(" KRaftVoters {}", control.json()),
        ControlRecord::Unknown(number) => format!(" controlType: UNKNOWN({number})"),
    })
}
