//! The queries of a search for records, to the leader of the partitions. Both need READ on the topic.
//!
//! The leader remembers nothing. A search is a row of short steps, and its whole state is the [`OffsetSpan`]s that are left.

use std::collections::HashMap;

use contents::hit::{Decoders, HitDetail, SearchHit};
use serde::{Deserialize, Serialize};

/// The hits of one step have at most this many bytes of text, unless the first alone has more.
pub(crate) const HITS_SIZE_MAX: usize = 2 << 20;

/// Requests the offsets that partitions have now, up to their high watermarks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct BoundsQuery {
    pub topic: String,
    pub partitions: Vec<i32>,
    /// Each span starts at the first record of this time or later, in milliseconds since the epoch.
    pub since_ms: Option<i64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BoundsReport {
    pub spans: Vec<OffsetSpan>,
    /// The partitions without a span, and the reasons.
    pub failed: Vec<(i32, String)>,
}

/// Requests one step of a search.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ScanQuery {
    pub topic: String,
    pub filter: String,
    /// Records before this time are no hits. It is in milliseconds since the epoch.
    pub since_ms: Option<i64>,
    pub spans: Vec<OffsetSpan>,
    pub order: ScanOrder,
    pub detail: HitDetail,
    pub hits_max: usize,
    pub surplus: SurplusHits,
}

/// A [`ScanQuery`] with decoders that the user has chosen.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DecodingScanQuery {
    pub scan: ScanQuery,
    pub decoders: Decoders,
}

/// The query of every search. A leader of 0.5.0 takes parentheses and `not` only under its name. Consoles of 0.5.0 also send a bare
/// [`ScanQuery`] or [`DecodingScanQuery`], so those stay queries too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NestedScanQuery(pub DecodingScanQuery);

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ScanReport {
    pub hits: Vec<SearchHit>,
    /// The part of each of the query's spans that is still to be scanned.
    pub spans: Vec<OffsetSpan>,
    pub counts: ScanCounts,
    /// The partitions that cannot be read now, with the reasons.
    pub failed: Vec<(i32, String)>,
    /// The place of the last unreadable batch, and the reason.
    pub damage: Option<String>,
    /// The offsets between the starts of the spans and the high watermarks.
    pub lag: u64,
}

/// Requests the payload for a key or a value that is given in the JSON of pages. Any broker serves it. It needs WRITE on the topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EncodeQuery {
    pub topic: String,
    /// The part of the record: `key` or `value`.
    pub part: String,
    /// The schema's id or GUID.
    pub schema: String,
    /// The Protobuf message: its full name, or its indexes with dots between them. An empty text selects the first.
    pub message: String,
    pub json: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct EncodedPayload {
    /// The schema's id or GUID with its magic byte, and the indexes of a Protobuf message.
    pub framing: Vec<u8>,
    pub payload: Vec<u8>,
}

/// Requests a sample of a schema in the JSON that pages show, if it has one. Any broker serves it. It needs WRITE on the topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SampleQuery {
    pub topic: String,
    /// The part of the record: `key` or `value`.
    pub part: String,
    pub schema_id: i32,
}

/// The offsets of a partition that are still to be searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetSpan {
    pub partition: i32,
    pub start: i64,
    /// The offset after the span.
    pub end: i64,
    /// The time of the record that was searched last. The leader goes on with the partition that has come least far.
    pub reached_ms: Option<i64>,
    /// The number of offsets before `end` that [`ScanOrder::NewestFirst`] reads next, because a log can only be read forward.
    pub window: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScanOrder {
    NewestFirst,
    OldestFirst,
}

/// The treatment of hits beyond the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum SurplusHits {
    /// The hits stay in their span, for a later step.
    Keep,
    /// The hits are counted and passed over, for a tail. A tail's spans stay open beyond the end of the log.
    Skip,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanCounts {
    /// The bytes of the batches that were searched, as the log has them.
    pub size: u64,
    /// The records that the filter could not judge, because decoding has failed or a regular expression was given up.
    pub(crate) undecoded: u64,
    /// The batches that were passed over because they are damaged or too large.
    pub unreadable: u64,
    /// The hits that a tail has passed over, by [`SurplusHits::Skip`].
    pub skipped: u64,
}

impl From<ScanQuery> for DecodingScanQuery {
    fn from(scan: ScanQuery) -> Self {
        let decoders = Decoders::default();
        Self { scan, decoders }
    }
}

impl From<NestedScanQuery> for DecodingScanQuery {
    fn from(nested: NestedScanQuery) -> Self {
        nested.0
    }
}

impl ScanReport {
    /// Merges the hits of all partitions by time, and removes those beyond `hits_max` or [`HITS_SIZE_MAX`]. Returns the partitions
    /// whose spans got hits back.
    pub fn trim(&mut self, order: ScanOrder, hits_max: usize, surplus: SurplusHits) -> Vec<i32> {
        // Timestamps need not ascend with offsets. No hit may overtake another of its partition, or the span would have a hole.
        let mut ranks = HashMap::new();
        let ranked = self.hits.drain(..).map(|hit| {
            let rank = ranks.entry(hit.partition).or_insert(i64::MIN);
            *rank = order.rank(hit.timestamp_ms).max(*rank);
            (*rank, hit)
        });
        let mut ranked: Vec<_> = ranked.collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut size = 0;
        let mut rewound = Vec::new();
        for (_, hit) in ranked {
            if self.hits.len() < hits_max && size < HITS_SIZE_MAX {
                size += hit.size();
                self.hits.push(hit);
            } else if surplus == SurplusHits::Skip {
                self.counts.skipped += 1;
            } else if !rewound.contains(&hit.partition) {
                rewound.push(hit.partition);
                let mut spans = self.spans.iter_mut();
                if let Some(span) = spans.find(|it| it.partition == hit.partition) {
                    span.reached_ms = Some(hit.timestamp_ms);
                    match order {
                        ScanOrder::NewestFirst => span.end = hit.offset + 1,
                        ScanOrder::OldestFirst => span.start = hit.offset,
                    }
                }
            }
        }
        rewound
    }
}

impl OffsetSpan {
    /// The first read of a search that goes backward covers this many offsets, which is enough for a page of records.
    const FIRST_WINDOW: i64 = 64;

    pub fn new(partition: i32, start: i64, end: i64) -> Self {
        Self { partition, start, end, reached_ms: None, window: Self::FIRST_WINDOW }
    }

    pub fn offset_count(&self) -> u64 {
        self.end.saturating_sub(self.start).try_into().unwrap_or(0)
    }

    pub fn is_empty(&self) -> bool {
        self.end <= self.start
    }
}

impl ScanOrder {
    /// Returns a sort key for a timestamp. The lower key comes first in this order.
    pub fn rank(self, timestamp_ms: i64) -> i64 {
        match self {
            Self::NewestFirst => !timestamp_ms,
            Self::OldestFirst => timestamp_ms,
        }
    }
}

impl ScanCounts {
    pub fn add(&mut self, other: Self) {
        self.size = self.size.saturating_add(other.size);
        self.undecoded = self.undecoded.saturating_add(other.undecoded);
        self.unreadable = self.unreadable.saturating_add(other.unreadable);
        self.skipped = self.skipped.saturating_add(other.skipped);
    }
}
