//! A record whose key, value and headers are decoded (pure). These types travel between nodes of different releases.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchHit {
    pub partition: i32,
    pub offset: i64,
    /// The record's timestamp, which is negative if it has none.
    pub timestamp_ms: i64,
    pub key: Option<ShownData>,
    pub value: Option<ShownData>,
    /// The names and values of the record's first headers. `header_count` counts them all.
    pub headers: Vec<(ShownData, Option<ShownData>)>,
    pub header_count: usize,
    /// The producer's id, which is negative without idempotence.
    pub producer_id: i64,
    pub transaction: Option<HitOutcome>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HitOutcome {
    Open,
    Committed,
    Aborted,
}

/// A key, a value, or a header's name or value, as text for a page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShownData {
    pub format: DataFormat,
    pub text: String,
    pub is_cut: bool,
    /// The number of bytes that the data has in the record.
    pub size: usize,
    /// The id or GUID of the schema that decoded it.
    pub schema: Option<String>,
    /// The reason why the data could not be decoded.
    pub failure: Option<String>,
    pub hints: Option<Box<ExportHints>>,
}

/// The facts that an export needs besides the text, so that the data can be written again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportHints {
    pub(crate) fingerprint: Option<String>,
    /// The full name of the Protobuf message.
    pub(crate) message: Option<String>,
    /// The data in Base64, if the text may not give it back.
    pub(crate) original: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DataFormat {
    Avro,
    Protobuf,
    JsonSchema,
    /// An object or an array, or the number that a key or a value is in binary.
    Json,
    Utf8,
    Hex,
    Base64,
}

/// The form of the keys, values and headers of hits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum HitDetail {
    /// The data is decoded, and cut at 16 KiB.
    Preview,
    /// The data is decoded and whole. Binary data is in Base64.
    Export,
    /// The data is whole, and all in Base64.
    Raw,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decoders {
    pub key: Decoder,
    pub value: Decoder,
}

/// The way in which a key or a value becomes text. Numbers are big-endian, as Kafka's serializers write them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Decoder {
    /// The data is decoded by the schema that it names, or else as text, as an integer of 4 or 8 bytes, or as hex.
    #[default]
    Automatic,
    /// The data is UTF-8, in which invalid bytes become replacement characters.
    Text,
    Integer,
    Float,
    Hex,
}

impl SearchHit {
    /// Returns the hit's approximate size in memory, in bytes.
    pub fn size(&self) -> usize {
        let headers = self.headers.iter();
        let headers = headers.flat_map(|(name, value)| std::iter::once(name).chain(value));
        let all = self.key.iter().chain(&self.value).chain(headers);
        let original = |data: &ShownData| Some(data.hints.as_ref()?.original.as_ref()?.len());
        all.map(|data| size_of::<ShownData>() + data.text.len() + original(data).unwrap_or(0)).sum()
    }
}

impl ShownData {
    pub fn is_number(&self) -> bool {
        self.format == DataFormat::Json && !self.text.trim_start().starts_with(['{', '['])
    }

    pub fn format_name(&self) -> String {
        if self.is_number() {
            format!("{}-bit number", 8 * self.size)
        } else {
            self.format.name().to_owned()
        }
    }
}

impl DataFormat {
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
    pub fn is_json(self) -> bool {
        !matches!(self, Self::Utf8 | Self::Hex | Self::Base64)
    }
}
