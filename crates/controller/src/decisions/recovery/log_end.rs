//! The offsets and the latest leader epochs of a replica's log (pure).

use std::{collections::BTreeMap, ops::Range};

use bytes::{Buf, BufMut};

/// A report holds at most this many leader epochs. Logs that diverge further back are compared by their last epochs alone.
const EPOCHS_MAX: usize = 32;

/// The summary of a log by which it is compared with those of the other replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    pub(super) offset: i64,
    /// The log start offset. Like the high watermark, it is `None` if the reported value is not between 0 and the end offset.
    pub start_offset: Option<i64>,
    pub high_watermark: Option<i64>,
    /// The last leader epochs that have records, with their first offsets.
    epochs: Vec<(i32, i64)>,
}

impl LogEnd {
    /// Describes a log that ends at `offset`. `epochs` are the log's leader epochs with their start offsets, in ascending order.
    pub fn new(offset: i64, mut epochs: Vec<(i32, i64)>) -> LogEnd {
        epochs.retain(|(_, first)| *first < offset);
        epochs.drain(..epochs.len().saturating_sub(EPOCHS_MAX));
        LogEnd { offset, start_offset: None, high_watermark: None, epochs }
    }

    /// The epoch of the last record before `offset`, if it is known.
    fn epoch_before(&self, offset: i64) -> Option<i32> {
        let entry = self.epochs.iter().rfind(|(_, first)| *first < offset);
        entry.map(|(epoch, _)| *epoch)
    }

    /// Whether `other` begins with all records of this log. Two logs with the same epoch at an offset are equal up to there.
    pub(super) fn is_prefix_of(&self, other: &LogEnd) -> bool {
        let epochs = [self, other].map(|log| log.epoch_before(self.offset));
        self.offset <= other.offset && (epochs[0] == epochs[1] || epochs.contains(&None))
    }

    /// Whether this log continues `other`, or knows records of a later epoch as committed. A restored disk can end with records that its
    /// replica had since truncated.
    pub(super) fn beats(&self, other: &LogEnd) -> bool {
        let committed_epoch = self.high_watermark.and_then(|it| self.epoch_before(it));
        !self.is_prefix_of(other)
            && (other.is_prefix_of(self) || other.last_epoch() < committed_epoch)
    }

    pub(super) fn last_epoch(&self) -> Option<i32> {
        self.epoch_before(self.offset)
    }

    /// Returns how many offsets are in one of the `others`, and not in this log.
    pub(super) fn lacks<'a>(&self, others: impl Iterator<Item = &'a LogEnd>) -> i64 {
        let mut all: BTreeMap<i32, Range<i64>> = BTreeMap::new();
        for (epoch, range) in others.flat_map(LogEnd::ranges) {
            let known = all.entry(epoch).or_insert(range.clone());
            *known = known.start.min(range.start)..known.end.max(range.end);
        }
        // Records before the first epoch were deleted by retention, or are too old to be reported.
        let (first_epoch, start) = self.epochs.first().copied().unwrap_or((i32::MAX, self.offset));
        let lacking = all.into_iter().map(|(epoch, range)| {
            let own = self.ranges().find(|(it, _)| *it == epoch).map(|(_, it)| it.end);
            let end = own.or((epoch < first_epoch).then_some(start)).unwrap_or(0);
            range.end.saturating_sub(range.start.max(end)).max(0)
        });
        lacking.fold(0, i64::saturating_add)
    }

    fn ranges(&self) -> impl Iterator<Item = (i32, Range<i64>)> {
        let ends = self.epochs.iter().skip(1).map(|(_, first)| *first).chain([self.offset]);
        self.epochs.iter().zip(ends).map(|((epoch, first), end)| (*epoch, *first..end))
    }

    /// Encodes a log. `field` gets the end offset, a byte with the number of epochs, and each epoch with its first offset. `offsets` gets
    /// the start offset and the high watermark. Without a log, all offsets are -1.
    pub(super) fn encode(log: Option<&LogEnd>, field: &mut Vec<u8>, offsets: &mut Vec<u8>) {
        offsets.put_i64(log.and_then(|it| it.start_offset).unwrap_or(-1));
        offsets.put_i64(log.and_then(|it| it.high_watermark).unwrap_or(-1));
        field.put_i64(log.map_or(-1, |it| it.offset));
        let epochs = log.map_or(&[][..], |it| &it.epochs);
        field.put_u8(u8::try_from(epochs.len()).expect("EPOCHS_MAX at most"));
        for (epoch, first) in epochs {
            field.put_i32(*epoch);
            field.put_i64(*first);
        }
    }

    /// Decodes a log. Returns `None` if the field is too short, and `Some(None)` if the replica has no log.
    pub(super) fn decode(field: &mut &[u8], offsets: &mut &[u8]) -> Option<Option<LogEnd>> {
        let offset = field.try_get_i64().ok()?;
        let count = field.try_get_u8().ok()?;
        let epoch = |_| Some((field.try_get_i32().ok()?, field.try_get_i64().ok()?));
        let epochs = (0..count).map(epoch).collect::<Option<_>>()?;
        let mut log = LogEnd::new(offset, epochs);
        let mut next = || offsets.try_get_i64().ok().filter(|it| (0..=offset).contains(it));
        log.start_offset = next();
        log.high_watermark = next();
        Some((0 <= offset).then_some(log))
    }
}
