//! The index files of a segment, made again from its batches (pure).

use std::collections::{BTreeMap, HashMap};

use protocol::{batch::Batch, records::control::ProducerReset};
use storage::{
    aborted::AbortedTxn,
    index::{IndexEntry, OffsetEntry, TimeEntry},
    producers::{ProducerTable, TransactionMarker},
};

use super::OpenTransaction;
use crate::bucket::IndexFiles;

/// The bytes of batches between two entries. A broker thins out denser indexes when it reads them.
const INTERVAL_BYTES: usize = 64 << 10;

#[derive(Debug, Default)]
pub struct SegmentIndexer {
    start_offset: i64,
    /// The end of the previous segment. Batches below it do not change the open transactions, because that segment has them too.
    known_end: i64,
    position: usize,
    indexed_position: usize,
    newest: Option<TimeEntry>,
    indexed_timestamp: Option<i64>,
    /// The open transactions, by first offset.
    open: BTreeMap<i64, OpenTransaction>,
    /// The keys of `open`, by producer id.
    first_offsets: HashMap<i64, i64>,
    offset_index: Vec<u8>,
    time_index: Vec<u8>,
    txn_index: Vec<u8>,
}

impl SegmentIndexer {
    /// Creates an indexer. `open` are the transactions that are open at `known_end`, where the previous segment ends.
    pub fn new(start_offset: i64, known_end: i64, open: &[OpenTransaction]) -> Self {
        Self {
            start_offset,
            known_end,
            open: open.iter().map(|it| (it.first_offset, *it)).collect(),
            first_offsets: open.iter().map(|it| (it.producer_id, it.first_offset)).collect(),
            ..Self::default()
        }
    }

    pub fn push(&mut self, batch: &Batch) {
        let header = batch.header();
        if self.known_end <= header.base_offset {
            if header.fills_gap() || ProducerReset::of(batch).is_some() {
                self.open.clear();
                self.first_offsets.clear();
            } else if header.is_transactional() {
                self.follow_transaction(batch);
            }
        }
        let relative_offset = i32::try_from(header.last_offset() - self.start_offset);
        if let (Ok(relative_offset), Ok(position)) = (relative_offset, i32::try_from(self.position))
        {
            if self.newest.is_none_or(|it| it.timestamp < header.max_timestamp) {
                self.newest = Some(TimeEntry { timestamp: header.max_timestamp, relative_offset });
            }
            if self.indexed_position + INTERVAL_BYTES <= self.position {
                self.indexed_position = self.position;
                OffsetEntry { relative_offset, position }.encode(&mut self.offset_index);
                self.index_time();
            }
        }
        self.position += header.size;
    }

    /// Returns the files, and the transactions that are open at the end, oldest first. The snapshot has no producer.
    pub fn finish(mut self) -> (IndexFiles, Vec<OpenTransaction>) {
        self.index_time();
        let files = IndexFiles {
            offset_index: self.offset_index.into(),
            time_index: self.time_index.into(),
            txn_index: (!self.txn_index.is_empty()).then(|| self.txn_index.into()),
            producer_snapshot: ProducerTable::default().encode().into(),
            leader_epochs: Default::default(),
        };
        (files, self.open.into_values().collect())
    }

    fn index_time(&mut self) {
        if let Some(newest) = self.newest.filter(|it| self.indexed_timestamp < Some(it.timestamp)) {
            self.indexed_timestamp = Some(newest.timestamp);
            newest.encode(&mut self.time_index);
        }
    }

    fn follow_transaction(&mut self, batch: &Batch) {
        let header = batch.header();
        let producer_id = header.producer_id;
        let producer_epoch = header.producer_epoch;
        if !header.is_control() {
            let first_offset = *self.first_offsets.entry(producer_id).or_insert(header.base_offset);
            self.open.insert(
                first_offset,
                OpenTransaction { first_offset, producer_id, producer_epoch },
            );
        } else if let Ok(Some(marker)) = TransactionMarker::of(batch)
            && let Some(first_offset) = self.first_offsets.remove(&producer_id)
        {
            self.open.remove(&first_offset);
            let aborted = AbortedTxn {
                producer_id,
                first_offset,
                last_offset: header.last_offset(),
                last_stable_offset: self.open.keys().next().map_or(header.next_offset(), |it| *it),
            };
            if !marker.commit {
                self.txn_index.extend(aborted.encode());
            }
        }
    }
}
