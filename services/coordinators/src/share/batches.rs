//! The batches in a range of the log. Acquiring records needs only their headers, so large ranges stay in their file.

use bytes::Bytes;
use host::{Host, request::Error};
use protocol::{
    batch::{BatchHeader, HEADER_SIZE},
    error::ErrorCode,
};
use replication::partition::{self, Partition};
use storage::{
    aborted::AbortedTxn,
    log::{Log, LogSlice},
};

use super::partition::OffsetRange;

/// The headers of batches below this size are read in chunks, which saves a system call for each batch.
const CHUNK: usize = 4096;

/// The bytes of consecutive batches, in memory or still in their file.
#[derive(Debug)]
pub enum BatchContent {
    Copied(Bytes),
    InFile(LogSlice),
}

pub(super) struct FetchedBatches {
    content: BatchContent,
    /// The headers of the complete batches. The content may end with a partial batch.
    headers: Vec<BatchHeader>,
}

impl FetchedBatches {
    /// Leaves the slice in its file if it has at least `sordini.fetch.sendfile.min.bytes`, and is in the page cache.
    pub(super) async fn read(
        host: &Host,
        partition: &Partition,
        slice: LogSlice,
    ) -> Result<Self, Error> {
        if host.config().sendfile_min_bytes <= slice.size()
            && slice.is_checked()
            && slice.resident()
            && let Some(batches) = Self::in_file(&slice)
        {
            return Ok(batches);
        }
        let bytes = match slice.read_now() {
            Ok(Some(bytes)) => Ok(bytes),
            _ => {
                let disk = host.disk_reads().disk_of(partition);
                let read = host.disk_reads().run(disk, move || slice.read());
                read.await.map_err(|_| Error::ShuttingDown)?
            }
        };
        Ok(Self::copied(bytes.map_err(partition::Error::Storage)?))
    }

    pub(super) fn copied(bytes: Bytes) -> Self {
        let mut headers = Vec::new();
        let mut at = 0;
        while let Ok(header) = BatchHeader::parse(&bytes[at..])
            && at + header.size <= bytes.len()
        {
            at += header.size;
            headers.push(header);
        }
        let content = BatchContent::Copied(bytes);
        Self { content, headers }
    }

    /// Reads only the headers. Returns `None` if anything is wrong with the file, and a read of the whole slice then finds the error.
    fn in_file(slice: &LogSlice) -> Option<Self> {
        let slice = slice.clone().valid_prefix().ok()?;
        let mut headers: Vec<BatchHeader> = Vec::new();
        let mut buffer = [0; CHUNK];
        let mut buffered = 0..0;
        let mut at = 0;
        while at + HEADER_SIZE <= slice.size() {
            let before = headers.last();
            if buffered.end < at + HEADER_SIZE {
                let are_small = before.is_some_and(|it| it.size < CHUNK);
                let wanted = if are_small { CHUNK } else { HEADER_SIZE };
                buffered = at..at + slice.copy(at, &mut buffer[..wanted]).ok()?;
            }
            let header = BatchHeader::parse(&buffer[at - buffered.start..buffered.len()]).ok()?;
            if before.is_some_and(|it| header.base_offset < it.next_offset()) {
                return None;
            }
            at += header.size;
            if at <= slice.size() {
                headers.push(header);
            }
        }
        let content = BatchContent::InFile(slice);
        Some(Self { content, headers })
    }

    /// Returns the offsets of each batch. A batch that fills a gap gets only its last offset, so that the others are skipped in one step.
    pub(super) fn ranges(&self) -> Vec<OffsetRange> {
        let of = |it: &BatchHeader| match it.fills_gap() {
            true => OffsetRange::new(it.last_offset(), it.last_offset()),
            false => range(it),
        };
        self.headers.iter().map(of).collect()
    }

    /// Returns the offsets of the batches that belong to these transactions, or that fill a gap. No member may get those: a client keeps
    /// state for each offset that it has acquired, and a gap can have a billion.
    pub(super) fn aborted(&self, transactions: &[AbortedTxn]) -> Vec<OffsetRange> {
        let is_aborted = |header: &&BatchHeader| {
            let is_of = |one: &AbortedTxn| {
                one.producer_id == header.producer_id
                    && one.first_offset <= header.base_offset
                    && header.last_offset() < one.last_offset
            };
            header.is_transactional() && !header.is_control() && transactions.iter().any(is_of)
        };
        self.headers.iter().filter(|it| is_aborted(it) || it.fills_gap()).map(range).collect()
    }

    /// Returns the average number of bytes per offset.
    pub(super) fn record_size(&self) -> Option<usize> {
        let offsets = self.headers.last()?.next_offset() - self.headers.first()?.base_offset;
        size(&self.headers).checked_div(usize::try_from(offsets).ok()?)
    }

    /// Keeps only the batches that contain the `needed` offsets.
    pub(super) fn cut(self, needed: OffsetRange, log: &Log) -> Result<BatchContent, Error> {
        let headers = &self.headers;
        let before = headers.partition_point(|it| it.last_offset() < needed.first);
        let through = headers.partition_point(|it| it.base_offset <= needed.last);
        let byte_range = size(&headers[..before])..size(&headers[..through]);
        let slice = match self.content {
            BatchContent::Copied(bytes) => {
                return Ok(BatchContent::Copied(bytes.slice(byte_range)));
            }
            BatchContent::InFile(slice) if slice.size() == byte_range.len() => {
                return Ok(BatchContent::InFile(slice));
            }
            BatchContent::InFile(slice) => slice,
        };
        let end = headers[..through].last().map_or(0, BatchHeader::next_offset);
        match log.read(needed.first, byte_range.len(), false, end) {
            Ok(part) if part.size() == byte_range.len() => Ok(BatchContent::InFile(part)),
            // Retention or compaction has changed the log meanwhile. The slice keeps its file.
            _ => {
                let bytes = slice.read().map_err(partition::Error::Storage)?;
                match byte_range.end <= bytes.len() {
                    true => Ok(BatchContent::Copied(bytes.slice(byte_range))),
                    // Only a follower truncates its log. A member would take the missing records for gaps.
                    false => Err(Error::Share(ErrorCode::NotLeaderOrFollower)),
                }
            }
        }
    }
}

fn range(header: &BatchHeader) -> OffsetRange {
    OffsetRange::new(header.base_offset, header.last_offset())
}

fn size(headers: &[BatchHeader]) -> usize {
    headers.iter().map(|header| header.size).sum()
}

#[cfg(test)]
mod tests {
    use protocol::{batch::Batch, records::control::ProducerReset};

    use super::*;

    #[test]
    fn the_gap_of_a_mirror_is_passed_in_one_step_and_never_delivered() {
        for filler in [Batch::gap_filler(10, 989).unwrap(), ProducerReset::Gap.batch(10, 989, 0)] {
            let batches = FetchedBatches::copied(filler.bytes().clone());
            assert_eq!(batches.ranges(), [OffsetRange::new(999, 999)]);
            assert_eq!(batches.aborted(&[]), [OffsetRange::new(10, 999)]);
        }
    }
}
