//! The check of a segment's batches, from pieces of any size (pure).
//!
//! The rules are those of reads, so a log that passes can be read to its end. Only one header is kept in memory.

use std::fmt;

use protocol::batch::{BatchHeader, HEADER_SIZE};

use super::{Error, Result, to_usize};
use crate::segment::RemoteSegment;

/// Where the bytes under a batch's CRC begin.
const CRC_START: usize = 21;

pub(super) struct BatchChecker {
    segment: RemoteSegment,
    /// The position at which the current batch begins.
    position: u64,
    /// The offset after the previous batch.
    next_offset: i64,
    previous_epoch: Option<i32>,
    /// The error for the previous batch's unexpected leader epoch. It is dropped if the current batch has the same epoch.
    epoch_error: Option<Error>,
    /// The bytes of a header that is not complete yet.
    head: Vec<u8>,
    body: Option<BatchBody>,
}

/// A batch whose header has been checked, and whose remaining bytes are still to come.
struct BatchBody {
    header: BatchHeader,
    missing_bytes: usize,
    crc: u32,
}

impl BatchChecker {
    pub(super) fn new(segment: &RemoteSegment) -> BatchChecker {
        BatchChecker {
            segment: segment.clone(),
            position: 0,
            next_offset: segment.start_offset,
            previous_epoch: None,
            epoch_error: None,
            head: Vec::with_capacity(HEADER_SIZE),
            body: None,
        }
    }

    /// Takes the log's next bytes. The call that brings its last byte also checks that the log ends with a batch.
    ///
    /// # Errors
    /// [`Error::Damaged`], with the offset at which the valid batches end.
    pub(super) fn check(&mut self, mut bytes: &[u8]) -> Result<()> {
        while !bytes.is_empty() {
            let mut body = match self.body.take() {
                Some(body) => body,
                None if self.segment.size_bytes - self.position < HEADER_SIZE as u64 => {
                    return Err(self.damaged("it is shorter than a header"));
                }
                None => {
                    let head = take(&mut bytes, HEADER_SIZE - self.head.len());
                    self.head.extend_from_slice(head);
                    if self.head.len() < HEADER_SIZE {
                        break;
                    }
                    self.begin()?
                }
            };
            let piece = take(&mut bytes, body.missing_bytes);
            body.crc = crc32c::crc32c_append(body.crc, piece);
            body.missing_bytes -= piece.len();
            match body.missing_bytes {
                0 => self.end(&body)?,
                _ => self.body = Some(body),
            }
        }
        Ok(())
    }

    fn begin(&mut self) -> Result<BatchBody> {
        let header = BatchHeader::parse(&self.head).map_err(|err| self.damaged(err))?;
        if header.size > to_usize(self.segment.size_bytes - self.position) {
            return Err(self.damaged("it is longer than the rest of the segment"));
        }
        let first = header.base_offset;
        let last = header.last_offset();
        let lowest = self.next_offset;
        let highest = self.segment.end_offset;
        if first < lowest || last > highest {
            let why = format!("its offsets {first} to {last} are outside {lowest} to {highest}");
            return Err(self.damaged(why));
        }
        let crc = crc32c::crc32c(&self.head[CRC_START..]);
        self.head.clear();
        Ok(BatchBody { header, missing_bytes: header.size - HEADER_SIZE, crc })
    }

    fn end(&mut self, BatchBody { header, crc, .. }: &BatchBody) -> Result<()> {
        let epoch = header.leader_epoch;
        let is_as_previous = self.previous_epoch == Some(epoch);
        if let Some(damage) = self.epoch_error.take().filter(|_| !is_as_previous) {
            return Err(damage);
        }
        if *crc != header.crc {
            return Err(self.damaged("its CRC is wrong"));
        }
        // A log may be older than its file of epochs, so a neighbour's epoch is valid too.
        if !is_as_previous
            && let Some(expected) = self.segment.epoch_at(header.base_offset)
            && ![expected, -1].contains(&epoch)
        {
            let why = format!("its leader epoch is {epoch} instead of {expected}");
            self.epoch_error = Some(self.damaged(why));
        }
        self.position += header.size as u64;
        self.next_offset = header.next_offset();
        self.previous_epoch = Some(epoch);
        let is_last = self.position == self.segment.size_bytes;
        self.epoch_error.take_if(|_| is_last).map_or(Ok(()), Err)
    }

    pub(super) fn damaged(&self, why: impl fmt::Display) -> Error {
        Error::Damaged(format!(
            "the segment {} of {}-{} is damaged at offset {}: the batch at byte {} is invalid: {why}",
            self.segment.start_offset,
            self.segment.topic,
            self.segment.partition.index,
            self.next_offset,
            self.position
        ))
    }
}

/// Splits off at most `size` bytes.
fn take<'a>(bytes: &mut &'a [u8], size: usize) -> &'a [u8] {
    let (taken, rest) = bytes.split_at(size.min(bytes.len()));
    *bytes = rest;
    taken
}
