//! The segments that a new topic gets when it is restored from the segments of an old one (pure).
//!
//! - The new topic's leader epochs begin at 0, so all restored records get the epoch 0. Epochs then no longer tell two histories apart:
//!   only one is copied.
//! - The new cluster gives out the old producer ids again, so the restored log ends without producer state.
//! - A transaction whose marker is not in the bucket is aborted, because `read_committed` would otherwise show its records.
//! - A gap belongs to the segment before it, as after compaction, so that consumers pass over it.

mod indexer;

use std::{collections::BTreeMap, ops::Range};

use bytes::{Bytes, BytesMut};
use protocol::{
    batch::{BatchBuilder, BatchHeader},
    records::control::{ControlRecord, EndTxnMarker},
};
use storage::{
    aborted::{self, AbortedTxn},
    checkpoint::render_epochs,
    index::{IndexEntry, OffsetEntry, TimeEntry, decode_ascending},
    producers::{ProducerTable, decode_snapshot},
};
use uuid::Uuid;

pub use self::indexer::SegmentIndexer;
use crate::{
    bucket::IndexFiles,
    history::LogHistory,
    segment::{RemoteSegment, SegmentState},
};

/// The config of a topic that is being restored. It refuses every write, and followers do not check the size of batches.
pub const NO_WRITES: (&str, &str) = ("max.message.bytes", "0");

/// The position of the leader epoch in a batch. The CRC does not cover it.
const LEADER_EPOCH: Range<usize> = 12..16;

/// A segment of the history that is restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainLink {
    pub source: RemoteSegment,
    /// The offset after the last one that is copied. Later records of the segment belong to another history.
    pub next_offset: i64,
    /// The transactions to abort after the segment. The caller fills them in before a gap, and at the end.
    pub open: Vec<OpenTransaction>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenTransaction {
    pub first_offset: i64,
    pub producer_id: i64,
    pub producer_epoch: i16,
}

/// The new topic that a restore fills.
#[derive(Debug, Clone, Copy)]
pub struct RestoreTarget<'a> {
    pub topic: &'a str,
    pub topic_id: Uuid,
}

/// A segment of the new topic.
#[derive(Debug, Clone)]
pub struct RestoredSegment<'a> {
    /// The segment's metadata. Its size is the source's, which is too large if only a part of the source is copied.
    pub segment: RemoteSegment,
    pub content: RestoredContent<'a>,
    log_start_offset: i64,
    is_last: bool,
}

#[derive(Debug, Clone)]
pub enum RestoredContent<'a> {
    Copy(&'a ChainLink),
    /// The abort markers of the transactions that were left open.
    Markers {
        batches: Bytes,
        txn_index: Bytes,
    },
}

/// Returns the fewest segments that hold all offsets of the history, ascending. They may overlap, and leave gaps.
pub fn chain(history: &LogHistory) -> Vec<ChainLink> {
    let links = history.segments.iter().map(|source| ChainLink {
        next_offset: history.lineage.shared(source).end,
        source: source.clone(),
        open: Vec::new(),
    });
    let mut links = links.peekable();
    let mut chain = Vec::new();
    let mut end = 0;
    while let Some(first) = links.peek() {
        let reach = end.max(first.source.start_offset);
        let reaching = std::iter::from_fn(|| links.next_if(|it| it.source.start_offset <= reach));
        let best = reaching.max_by_key(|it| (it.next_offset, !it.is_cut(), it.source.id));
        if let Some(best) = best.filter(|it| end < it.next_offset) {
            end = best.next_offset;
            chain.push(best);
        }
    }
    chain
}

/// Returns the ranges of offsets between the links that no link has.
pub fn gaps(chain: &[ChainLink]) -> impl Iterator<Item = Range<i64>> {
    let between =
        chain.array_windows().map(|[link, next]| link.next_offset..next.source.start_offset);
    between.filter(|gap| !gap.is_empty())
}

/// Returns the segments of one partition of the new topic, ascending. The same chain and target give the same ids and the same bytes.
pub fn restored<'a>(chain: &'a [ChainLink], target: RestoreTarget<'_>) -> Vec<RestoredSegment<'a>> {
    let log_start_offset = chain.first().map_or(0, |it| it.source.start_offset);
    let mut all: Vec<RestoredSegment<'a>> = Vec::new();
    for (at, link) in chain.iter().enumerate() {
        let following = chain.get(at + 1).map(|it| it.source.start_offset);
        let room = following.unwrap_or(i64::MAX).saturating_sub(link.next_offset);
        let open = &link.open[..link.open.len().min(usize::try_from(room).unwrap_or(0))];
        let mut push = |segment, content| {
            all.push(RestoredSegment { segment, content, log_start_offset, is_last: false });
        };
        let mut copy = link.source.clone();
        copy.partition.topic_id = target.topic_id;
        copy.topic = target.topic.to_owned();
        (copy.end_offset, copy.epochs) = (link.next_offset - 1, vec![(0, copy.start_offset)]);
        copy.custom_metadata = None;
        copy.state = SegmentState::CopyFinished;
        push(copy.clone(), RestoredContent::Copy(link));
        if !open.is_empty() {
            let (segment, content) = markers(&copy, open);
            push(segment, content);
        }
        if let Some(last) = all.last_mut() {
            last.is_last = following.is_none();
            last.segment.end_offset = last.segment.end_offset.max(following.unwrap_or(0) - 1);
        }
    }
    for restored in &mut all {
        restored.segment.id = restored.id(target.topic_id);
    }
    all
}

/// Returns a number that is the same for a source segment and each segment restored from it. `topic_id` is nil for the source.
pub fn origin(segment_id: Uuid, topic_id: Uuid) -> u64 {
    segment_id.as_u64_pair().0 ^ topic_id.as_u64_pair().0
}

/// Gives whole batches the leader epoch 0.
pub fn with_first_epoch(batches: Bytes) -> Bytes {
    let mut batches = BytesMut::from(batches);
    let mut rest = &mut batches[..];
    while let Ok(header) = BatchHeader::parse(rest)
        && let Some((batch, behind)) = rest.split_at_mut_checked(header.size)
    {
        batch[LEADER_EPOCH].fill(0);
        rest = behind;
    }
    batches.freeze()
}

impl ChainLink {
    pub fn is_cut(&self) -> bool {
        self.next_offset < self.source.next_offset()
    }

    /// Returns the transactions that are open at the link's end, oldest first. `files` are the source's.
    ///
    /// # Errors
    /// If the producer snapshot cannot be read.
    pub fn open_transactions(
        &self,
        files: &IndexFiles,
    ) -> Result<Vec<OpenTransaction>, &'static str> {
        let producers = BTreeMap::from_iter(decode_snapshot(&files.producer_snapshot)?);
        let ongoing =
            producers.iter().filter_map(|(id, it)| Some((*id, it.current_txn_first_offset?)));
        let aborted = aborted::decode_all(files.txn_index.as_deref().unwrap_or_default());
        let cut_off = aborted.iter().filter(|it| self.next_offset <= it.last_offset);
        let all = ongoing.chain(cut_off.map(|it| (it.producer_id, it.first_offset)));
        let open = all.filter(|(_, first_offset)| *first_offset < self.next_offset);
        let open = open.map(|(producer_id, first_offset)| OpenTransaction {
            first_offset,
            producer_id,
            producer_epoch: producers.get(&producer_id).map_or(0, |it| it.epoch),
        });
        let mut open: Vec<_> = open.collect();
        open.sort_unstable();
        Ok(open)
    }
}

impl RestoredSegment<'_> {
    /// Returns the segment's index files. For a copy, `source` has those of the source segment.
    pub fn index_files(&self, source: Option<IndexFiles>) -> IndexFiles {
        let no_producers = Bytes::from(ProducerTable::default().encode());
        let mut files = source.unwrap_or_else(|| IndexFiles {
            offset_index: Bytes::new(),
            time_index: Bytes::new(),
            txn_index: None,
            producer_snapshot: no_producers.clone(),
            leader_epochs: Bytes::new(),
        });
        match &self.content {
            RestoredContent::Markers { txn_index, .. } => files.txn_index = Some(txn_index.clone()),
            RestoredContent::Copy(link) if link.is_cut() => {
                let count = link.next_offset - link.source.start_offset;
                keep(&mut files.offset_index, |it: &OffsetEntry| {
                    i64::from(it.relative_offset) < count
                });
                keep(&mut files.time_index, |it: &TimeEntry| i64::from(it.relative_offset) < count);
                if let Some(index) = &mut files.txn_index {
                    let kept = aborted::decode_all(index)
                        .partition_point(|it| it.last_offset < link.next_offset);
                    index.truncate(kept * aborted::ENTRY_SIZE);
                }
            }
            RestoredContent::Copy(_) => {}
        }
        if self.is_last {
            files.producer_snapshot = no_producers;
        }
        files.leader_epochs = render_epochs(&[(0, self.log_start_offset)]).into();
        files
    }

    /// Derives the segment's id. A cluster that still runs changes the chain between two attempts. The id's lower half therefore depends on
    /// everything that changes the segment's objects, so that no object of an earlier attempt is taken for another.
    fn id(&self, topic_id: Uuid) -> Uuid {
        let (kind, next_offset) = match self.content {
            RestoredContent::Copy(link) => (0, link.next_offset),
            RestoredContent::Markers { .. } => (1, 0),
        };
        let start = if self.is_last { self.log_start_offset } else { -1 };
        let parts = [kind, next_offset, self.segment.end_offset, start].into_iter();
        let mix = |hash: u64, part: i64| {
            (hash ^ part.cast_unsigned()).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31)
        };
        let low = parts.fold(self.segment.id.as_u64_pair().1 ^ topic_id.as_u64_pair().1, mix);
        Uuid::from_u64_pair(origin(self.segment.id, topic_id), low)
    }
}

/// Returns the segment after `previous` that aborts these transactions.
fn markers(
    previous: &RemoteSegment,
    open: &[OpenTransaction],
) -> (RemoteSegment, RestoredContent<'static>) {
    let (key, value) = ControlRecord::Abort(EndTxnMarker { coordinator_epoch: 0 }).encode();
    let mut batches = Vec::new();
    let mut txn_index = Vec::new();
    let start_offset = previous.next_offset();
    let mut end_offset = previous.end_offset;
    for (at, transaction) in open.iter().enumerate() {
        end_offset += 1;
        let mut marker = BatchBuilder::new()
            .base_offset(end_offset)
            .leader_epoch(0)
            .producer(transaction.producer_id, transaction.producer_epoch, -1)
            .transactional()
            .control();
        marker.push(previous.max_timestamp_ms, Some(&key), Some(&value), &[]);
        if let Some(marker) = marker.build() {
            batches.extend_from_slice(marker.bytes());
        }
        let aborted = AbortedTxn {
            producer_id: transaction.producer_id,
            first_offset: transaction.first_offset,
            last_offset: end_offset,
            last_stable_offset: open.get(at + 1).map_or(end_offset + 1, |it| it.first_offset),
        };
        txn_index.extend(aborted.encode());
    }
    let segment = RemoteSegment {
        start_offset,
        end_offset,
        epochs: vec![(0, start_offset)],
        size_bytes: batches.len() as u64,
        txn_index_empty: false,
        ..previous.clone()
    };
    let batches = batches.into();
    let txn_index = txn_index.into();
    (segment, RestoredContent::Markers { batches, txn_index })
}

/// Truncates an index file after the entries that are wanted.
fn keep<E: IndexEntry>(file: &mut Bytes, is_wanted: impl FnMut(&E) -> bool) {
    let count = decode_ascending::<E>(file).partition_point(is_wanted);
    file.truncate(count * E::SIZE);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{history, lineage::tests::segment};

    const TARGET: RestoreTarget<'static> =
        RestoreTarget { topic: "new", topic_id: Uuid::from_u128(7 << 64 | 7) };

    /// Returns the chain of the history with the highest leader epoch.
    #[allow(clippy::needless_pass_by_value)]
    fn chain(segments: Vec<RemoteSegment>, epoch_file: &[u8]) -> Vec<ChainLink> {
        let last = history::newest(&segments).unwrap();
        super::chain(&LogHistory::of(last, &segments, &[], epoch_file))
    }

    fn offsets(chain: &[ChainLink]) -> Vec<Range<i64>> {
        chain.iter().map(|it| it.source.start_offset..it.next_offset).collect()
    }

    #[test]
    fn a_chain_has_the_fewest_segments_that_leave_no_gap() {
        let segments = [(0, 10), (0, 8), (8, 15), (10, 20), (15, 30), (20, 25)];
        let chain = chain(segments.map(|(start, next)| segment(&[(0, start)], next)).into(), b"");
        assert_eq!(offsets(&chain), [0..10, 10..20, 15..30]);
        assert_eq!(gaps(&chain).count(), 0);
    }

    #[test]
    fn the_highest_epoch_wins_and_cuts_a_longer_history() {
        let segments = vec![
            segment(&[(0, 0)], 10),
            segment(&[(0, 10)], 20),
            segment(&[(0, 20)], 40),
            segment(&[(2, 15)], 25),
        ];
        for epoch_file in ["", "0\n2\n0 0\n2 15\n", "0\n1\n9 0\n"] {
            let chain = chain(segments.clone(), epoch_file.as_bytes());
            assert_eq!(offsets(&chain), [0..10, 10..15, 15..25], "{epoch_file:?}");
        }
    }

    #[test]
    fn the_epoch_file_keeps_a_lost_history_out_of_a_gap() {
        let segments =
            vec![segment(&[(0, 0)], 10), segment(&[(1, 10)], 20), segment(&[(2, 20)], 30)];
        let chain = chain(segments, b"0\n2\n0 0\n2 10\n");
        assert_eq!(offsets(&chain), [0..10, 20..30]);
    }

    #[test]
    fn markers_follow_each_run_and_a_gap_belongs_to_the_segment_before_it() {
        let segments =
            vec![segment(&[(0, 5)], 10), segment(&[(1, 20)], 30), segment(&[(3, 40)], 50)];
        let mut chain = chain(segments, b"");
        assert_eq!(gaps(&chain).collect::<Vec<_>>(), [10..20, 30..40]);
        let open = |first_offset| OpenTransaction {
            first_offset,
            producer_id: first_offset,
            producer_epoch: 0,
        };
        chain[0].open = vec![open(6)];
        chain[2].open = vec![open(41), open(45)];
        let restored = restored(&chain, TARGET);
        let offsets = restored.iter().map(|it| it.segment.start_offset..it.segment.next_offset());
        assert_eq!(offsets.collect::<Vec<_>>(), [5..10, 10..20, 20..40, 40..50, 50..52]);
        let files = restored[4].index_files(None);
        assert_eq!(files.leader_epochs, "0\n1\n0 5\n");
        let aborted = aborted::decode_all(&files.txn_index.unwrap());
        let aborted =
            aborted.iter().map(|it| (it.first_offset, it.last_offset, it.last_stable_offset));
        assert_eq!(aborted.collect::<Vec<_>>(), [(41, 50, 45), (45, 51, 52)]);
    }

    #[test]
    fn an_id_changes_only_with_the_content_of_its_segment() {
        let ids = |starts: &[i64]| {
            let segments = starts.iter().map(|start| segment(&[(0, *start)], start + 10));
            let chain = chain(segments.collect(), b"");
            Vec::from_iter(restored(&chain, TARGET).iter().map(|it| it.segment.id))
        };
        let first = ids(&[0, 10, 20]);
        let later = ids(&[10, 20, 30]);
        assert_eq!(first[1], later[0]);
        // It was the last one, without producer state.
        assert_ne!(first[2], later[1]);
        assert_eq!(origin(first[2], TARGET.topic_id), origin(Uuid::nil(), Uuid::nil()));
    }
}
