//! The queries of a search for records, to the leader of the partitions. Both need READ on the topic.
//!
//! The leader remembers nothing. A search is a row of short steps, and its whole state is the [`Span`]s that are left.

use std::collections::HashMap;

use serde::{Deserialize, Serialize};

use super::Query;

/// The hits of one step have at most this many bytes of text, unless the first alone has more.
pub(crate) const HITS_SIZE_MAX: usize = 2 << 20;

/// The offsets that partitions have now, up to their high watermarks.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Bounds {
    pub topic: String,
    pub partitions: Vec<i32>,
    /// Each span starts at the first record of this time or later, in milliseconds since the epoch.
    pub since_ms: Option<i64>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct BoundsReport {
    pub spans: Vec<Span>,
    /// The other partitions, with the reasons.
    pub failed: Vec<(i32, String)>,
}

/// One step of a search.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Scan {
    pub topic: String,
    pub filter: String,
    pub spans: Vec<Span>,
    pub order: Order,
    pub detail: Detail,
    pub hits_max: usize,
    pub surplus: Surplus,
}

/// A [`Scan`] with decoders that the user has chosen.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ScanAs {
    pub scan: Scan,
    pub decoders: Decoders,
}

/// The query of every search. A leader of 0.5.0 takes parentheses and `not` only under its name. Consoles of 0.5.0 also send a bare
/// [`Scan`] or [`ScanAs`], so those stay queries too.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ScanNested(pub ScanAs);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decoders {
    pub key: Decoder,
    pub value: Decoder,
}

/// Numbers are big-endian, as Kafka's serializers write them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decoder {
    /// By the schema that it names, or else as text, as an integer of 4 or 8 bytes, or as hex.
    #[default]
    Automatic,
    /// UTF-8, with replacement characters.
    Text,
    Integer,
    Float,
    Hex,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct ScanReport {
    pub hits: Vec<Hit>,
    /// The rest of each span of the query.
    pub spans: Vec<Span>,
    pub counts: Counts,
    /// The partitions that cannot be read now, with the reasons.
    pub failed: Vec<(i32, String)>,
    /// The place of the last unreadable batch, and the reason.
    pub damage: Option<String>,
    /// The offsets between the starts of the spans and the high watermarks.
    pub lag: u64,
}

/// The payload for a key or a value in the JSON that pages show. Any broker serves it. Needs WRITE on the topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Encode {
    pub topic: String,
    /// `key` or `value`.
    pub part: String,
    /// An id or a GUID.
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

/// A sample of a schema in the JSON that pages show, if it has one. Any broker serves it. Needs WRITE on the topic.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Sample {
    pub topic: String,
    /// `key` or `value`.
    pub part: String,
    pub schema_id: i32,
}

/// The offsets of a partition that are still to be searched.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    pub partition: i32,
    pub start: i64,
    /// Exclusive.
    pub end: i64,
    /// The time of the record that was searched last. The leader goes on with the partition that has come least far.
    pub reached_ms: Option<i64>,
    /// A log can only be read forward, so [`Order::NewestFirst`] reads this many offsets before `end` next.
    pub window: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    NewestFirst,
    OldestFirst,
}

/// The form of the keys, values and headers of hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// Decoded, and cut at 16 KiB.
    Preview,
    /// Decoded and whole. Binary data is in Base64.
    Export,
    /// Whole, and all in Base64.
    Raw,
}

/// The treatment of hits beyond the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Surplus {
    /// They stay in their span, for a later step.
    Keep,
    /// They are counted and passed over, for a tail. Its spans stay open beyond the end of the log.
    Skip,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// The bytes of the batches that were searched, as the log has them.
    pub size: u64,
    /// Records that the filter needed decoded, and that could not be, or in which a regular expression was given up.
    pub(crate) undecoded: u64,
    /// Batches that are damaged or too large, and were passed over.
    pub unreadable: u64,
    /// See [`Surplus::Skip`].
    pub skipped: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hit {
    pub partition: i32,
    pub offset: i64,
    /// Negative if the record has none.
    pub timestamp_ms: i64,
    pub key: Option<Data>,
    pub value: Option<Data>,
    /// The first of `header_count` names and values.
    pub headers: Vec<(Data, Option<Data>)>,
    pub(crate) header_count: usize,
    /// Negative without idempotence.
    pub producer_id: i64,
    pub transaction: Option<Outcome>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Open,
    Committed,
    Aborted,
}

/// A key, a value, or a header's name or value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Data {
    pub format: Format,
    pub text: String,
    pub is_cut: bool,
    /// In the record, in bytes.
    pub size: usize,
    /// The id or GUID of the schema that decoded it.
    pub schema: Option<String>,
    /// Why its schema did not decode it.
    pub failure: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Format {
    Avro,
    Protobuf,
    JsonSchema,
    /// An object or an array, or the number that a key or a value is in binary.
    Json,
    Utf8,
    Hex,
    Base64,
}

impl Query for Bounds {
    const NAME: &'static str = "record-bounds";
    type Report = BoundsReport;
}

impl Query for Scan {
    const NAME: &'static str = "record-scan";
    type Report = ScanReport;
}

impl Query for ScanAs {
    const NAME: &'static str = "record-scan-as";
    type Report = ScanReport;
}

impl Query for ScanNested {
    const NAME: &'static str = "record-scan-nested";
    type Report = ScanReport;
}

impl Query for Encode {
    const NAME: &'static str = "record-encode";
    type Report = EncodedPayload;
}

impl Query for Sample {
    const NAME: &'static str = "record-sample";
    type Report = Option<String>;
}

impl From<Scan> for ScanAs {
    fn from(scan: Scan) -> Self {
        let decoders = Decoders::default();
        Self { scan, decoders }
    }
}

impl From<ScanNested> for ScanAs {
    fn from(nested: ScanNested) -> Self {
        nested.0
    }
}

impl ScanReport {
    /// Merges the hits of all partitions by time, and removes those beyond `hits_max` or [`HITS_SIZE_MAX`]. Returns the partitions
    /// whose spans got hits back.
    pub fn trim(&mut self, order: Order, hits_max: usize, surplus: Surplus) -> Vec<i32> {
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
            } else if surplus == Surplus::Skip {
                self.counts.skipped += 1;
            } else if !rewound.contains(&hit.partition) {
                rewound.push(hit.partition);
                let mut spans = self.spans.iter_mut();
                if let Some(span) = spans.find(|it| it.partition == hit.partition) {
                    span.reached_ms = Some(hit.timestamp_ms);
                    match order {
                        Order::NewestFirst => span.end = hit.offset + 1,
                        Order::OldestFirst => span.start = hit.offset,
                    }
                }
            }
        }
        rewound
    }
}

impl Span {
    /// Enough for a page of records.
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

impl Order {
    /// The lower rank comes first.
    pub fn rank(self, timestamp_ms: i64) -> i64 {
        match self {
            Self::NewestFirst => !timestamp_ms,
            Self::OldestFirst => timestamp_ms,
        }
    }
}

impl Counts {
    pub fn add(&mut self, other: Self) {
        self.size = self.size.saturating_add(other.size);
        self.undecoded = self.undecoded.saturating_add(other.undecoded);
        self.unreadable = self.unreadable.saturating_add(other.unreadable);
        self.skipped = self.skipped.saturating_add(other.skipped);
    }
}

impl Hit {
    /// Its bytes in memory, roughly.
    pub fn size(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.flat_map(|(name, value)| std::iter::once(name).chain(value));
        let all = self.key.iter().chain(&self.value).chain(headers);
        all.map(|data| size_of::<Data>() + data.text.len()).sum()
    }
}

impl Data {
    pub(crate) fn is_number(&self) -> bool {
        self.format == Format::Json && !self.text.trim_start().starts_with(['{', '['])
    }

    pub(crate) fn format_name(&self) -> String {
        if self.is_number() {
            format!("{}-bit number", 8 * self.size)
        } else {
            self.format.name().to_owned()
        }
    }
}

impl Format {
    pub fn name(self) -> &'static str {
        match self {
            Self::Avro => "Avro",
            Self::Protobuf => "Protobuf",
            Self::JsonSchema => "JSON Schema",
            Self::Json => "JSON",
            Self::Utf8 => "UTF-8",
            Self::Hex => "hex",
            Self::Base64 => "Base64",
        }
    }

    /// Whether the text is JSON.
    pub(crate) fn is_json(self) -> bool {
        !matches!(self, Self::Utf8 | Self::Hex | Self::Base64)
    }
}
