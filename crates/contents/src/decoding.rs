//! Keys, values and headers as text: by their schema, or else as JSON, UTF-8, a number or hex (pure).

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    collections::HashMap,
    fmt::Write,
    sync::Arc,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::record::RecordView;
use registry::{
    framing::{FramedPayload, RecordPart, SchemaId},
    json::Json,
    schema::{self, ParsedSchema},
    source::InvalidInput,
};
use serde::de::IgnoredAny;

use crate::hit::{DataFormat, Decoder, Decoders, HitDetail, ShownData};

/// The most bytes of text in a [`HitDetail::Preview`].
pub const PREVIEW_SIZE_MAX: usize = 16 << 10;

/// No schema decodes a larger payload, because the result takes many times its bytes.
const PAYLOAD_SIZE_MAX: usize = 1 << 20;

/// A JSON document with more values is not parsed, because each parsed value takes about 100 bytes.
const JSON_VALUES_MAX: usize = 250_000;

/// The cache of schemas is emptied at this size, because producers choose the ids and could make it grow without bound.
const CACHED_MAX: usize = 100;

/// A schema, or the reason why the user gets none, as a clause.
pub type SchemaLookup = Result<Arc<ParsedSchema>, String>;

/// The schemas of one scan. Each is looked up once.
pub struct ScanSchemas<'a> {
    look_up: &'a dyn Fn(RecordPart, SchemaId) -> SchemaLookup,
    /// The lookups so far. The map's key is whether the schema is that of a record's key, and the schema's id.
    cache: RefCell<HashMap<(bool, SchemaId), SchemaLookup>>,
    decoders: Decoders,
}

/// One of a schema's conversions of a payload to JSON.
type ToJson = fn(&ParsedSchema, &[u32], &[u8]) -> Result<String, InvalidInput>;

/// A key, a value or a header's value. It is decoded when that is first needed.
pub struct RecordContent<'a> {
    pub(super) bytes: &'a [u8],
    decoder: Decoder,
    /// The schema's id and the payload, or `None` if the bytes name no schema or the user has chosen a decoder.
    framed: Option<Result<(RecordPart, FramedPayload<'a>), String>>,
    schemas: &'a ScanSchemas<'a>,
    by_schema: OnceCell<Result<(DataFormat, String), String>>,
    by_decoder: OnceCell<Option<(DataFormat, String)>>,
    /// The text as JSON, if it is that. The error means that the document has too many values.
    json: OnceCell<Result<Option<Json>, ()>>,
}

impl<'a> ScanSchemas<'a> {
    pub fn new(look_up: &'a dyn Fn(RecordPart, SchemaId) -> SchemaLookup) -> Self {
        Self { look_up, cache: RefCell::default(), decoders: Decoders::default() }
    }

    pub fn with_decoders(self, decoders: Decoders) -> Self {
        Self { decoders, ..self }
    }

    /// Whether a page may show other text than the record's bytes have. It allocates nothing, so it can run on every record.
    #[inline]
    pub fn may_decode(&self, record: &RecordView<'_>) -> bool {
        let may_be_decoded = |data: Option<&[u8]>| {
            data.is_some_and(|it| matches!(it, [0 | 1, ..]) || is_integer(it))
        };
        self.decoders != Decoders::default()
            || may_be_decoded(record.value)
            || may_be_decoded(record.key)
            || (record.headers())
                .any(|(name, value)| name.ends_with(b"_schema_id") || value.is_some_and(is_integer))
    }

    fn decode(
        &self,
        part: RecordPart,
        framed: &FramedPayload<'_>,
        to_json: ToJson,
    ) -> Result<(DataFormat, String), String> {
        let mut cache = self.cache.borrow_mut();
        if CACHED_MAX <= cache.len() {
            cache.clear();
        }
        let schema = cache.entry((part == RecordPart::Key, framed.id));
        let schema = schema.or_insert_with(|| (self.look_up)(part, framed.id));
        let schema = schema.as_ref().map_err(String::clone)?;
        let (indexes, payload) = framed.split(schema.format()).map_err(|err| err.to_string())?;
        if PAYLOAD_SIZE_MAX < payload.len() {
            return Err("the payload is larger than 1 MiB".to_owned());
        }
        let format = match schema.format() {
            schema::SchemaType::Avro => DataFormat::Avro,
            schema::SchemaType::Protobuf => DataFormat::Protobuf,
            schema::SchemaType::Json => DataFormat::JsonSchema,
        };
        let json = to_json(schema, &indexes, payload);
        Ok((format, json.map_err(|err| err.to_string())?))
    }
}

impl<'a> RecordContent<'a> {
    /// Returns the record's key or value, or `None` if it is null.
    pub(super) fn of(
        part: RecordPart,
        record: &RecordView<'a>,
        schemas: &'a ScanSchemas<'a>,
    ) -> Option<Self> {
        let (bytes, decoder) = match part {
            RecordPart::Key => (record.key?, schemas.decoders.key),
            RecordPart::Value => (record.value?, schemas.decoders.value),
        };
        let mut headers = record.headers();
        let has_header = headers.any(|it| it.0 == part.header().as_bytes() && it.1.is_some());
        let may_be_framed =
            decoder == Decoder::Automatic && (has_header || matches!(bytes, [0 | 1, ..]));
        let framed = may_be_framed.then(|| FramedPayload::parse(part, bytes, record.headers()));
        // A 64-bit number begins like a schema's id. The bytes count as a number if the id is 0, or if a key of 8 bytes does not decode.
        let is_long = |framed: &FramedPayload<'_>| {
            let is_undecodable = || schemas.decode(part, framed, ParsedSchema::to_json).is_err();
            framed.id == SchemaId::Id(0)
                || (part == RecordPart::Key && bytes.len() == 8 && is_undecodable())
        };
        let framed = match framed {
            Some(Ok(framed)) if has_header || !is_long(&framed) => Some(Ok((part, framed))),
            Some(Err(err)) if has_header => Some(Err(err.to_string())),
            _ => None,
        };
        Some(Self { decoder, framed, ..Self::plain(bytes, schemas) })
    }

    /// Wraps bytes that have no schema, whatever they begin with.
    pub fn plain(bytes: &'a [u8], schemas: &'a ScanSchemas<'a>) -> Self {
        Self {
            bytes,
            decoder: Decoder::Automatic,
            framed: None,
            schemas,
            by_schema: OnceCell::new(),
            by_decoder: OnceCell::new(),
            json: OnceCell::new(),
        }
    }

    /// Returns the text that a schema or a decoder makes of the content, or `None` if its bytes are shown as they are, or as hex.
    pub(super) fn decoded(&self) -> Option<(DataFormat, &str)> {
        let by_decoder = || decode(self.decoder, self.bytes);
        let (format, text) = match self.by_schema() {
            Some(by_schema) => by_schema.as_ref().ok()?,
            None => self.by_decoder.get_or_init(by_decoder).as_ref()?,
        };
        Some((*format, text))
    }

    /// Returns the content as text, or `None` if it is binary.
    pub(super) fn text(&self) -> Option<&str> {
        let is_plain = self.framed.is_none() && self.decoder == Decoder::Automatic;
        let plain = || str::from_utf8(self.bytes).ok().filter(|it| is_plain && !it.contains('\0'));
        self.decoded().map(|(_, text)| text).or_else(plain)
    }

    /// Returns a JSON document as a page shows it, such as `AT&T` for `AT\u0026T`, or `None` if it has no needless escapes.
    pub(super) fn unescaped(&self) -> Option<String> {
        let json = || self.json().map(Json::to_string);
        has_optional_escape(self.bytes).then(json)?
    }

    pub(super) fn json(&self) -> Option<&Json> {
        let parse = || {
            let Some(text) = self.text() else {
                return Ok(None);
            };
            let mut separators = memchr::memchr3_iter(b',', b'[', b'{', text.as_bytes());
            if JSON_VALUES_MAX < text.len() && separators.nth(JSON_VALUES_MAX).is_some() {
                return Err(());
            }
            Ok(Json::parse(text).ok())
        };
        self.json.get_or_init(parse).as_ref().ok()?.as_ref()
    }

    /// Whether an attempt to decode the content has failed.
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.by_schema.get(), Some(Err(_))) || matches!(self.json.get(), Some(Err(())))
    }

    pub fn show(&self, detail: HitDetail) -> ShownData {
        let mut data = ShownData {
            format: DataFormat::Base64,
            text: String::new(),
            is_cut: false,
            size: self.bytes.len(),
            schema: None,
            failure: None,
        };
        let framed = self.framed.as_ref().and_then(|it| it.as_ref().ok());
        // An export has the standard JSON of its format, which other programs read.
        let standard = framed.filter(|_| detail == HitDetail::Export);
        let standard = standard.and_then(|(part, framed)| {
            self.schemas.decode(*part, framed, ParsedSchema::to_json).ok()
        });
        let text = match detail {
            HitDetail::Raw => None,
            HitDetail::Preview | HitDetail::Export => {
                data.failure = self.failure();
                // An export treats a text with control characters as binary, because escapes would make it up to six times as large.
                let has_escapes =
                    |text: &&str| text.bytes().any(|it| it < b' ' && !it.is_ascii_whitespace());
                // An export has the bytes of a guessed integer, because the number would not tell how many bytes it had.
                let is_guessed = self.decoder == Decoder::Automatic
                    && standard.is_none()
                    && is_integer(self.bytes);
                (standard.as_ref().map(|it| &*it.1).or(self.text())).filter(|text| {
                    detail == HitDetail::Preview || !(is_guessed || has_escapes(text))
                })
            }
        };
        let text: Cow<'_, str> = match text {
            Some(text) => {
                data.format = (self.decoded()).map_or_else(|| format_of(text), |it| it.0);
                data.schema =
                    (framed.filter(|_| data.failure.is_none())).map(|it| it.1.id.to_string());
                text.into()
            }
            None if detail == HitDetail::Preview => {
                data.format = DataFormat::Hex;
                hex(self.bytes).into()
            }
            None => BASE64_STANDARD.encode(self.bytes).into(),
        };
        let kept = match detail {
            HitDetail::Preview => cut(&text, PREVIEW_SIZE_MAX),
            HitDetail::Export | HitDetail::Raw => &text,
        };
        data.text = kept.to_owned();
        data.is_cut = kept.len() < text.len();
        data
    }

    fn failure(&self) -> Option<String> {
        let is_number = matches!(self.decoder, Decoder::Integer | Decoder::Float);
        let no_number = || {
            (is_number && self.decoded().is_none())
                .then(|| "its bytes are no such number".to_owned())
        };
        (self.by_schema().and_then(|it| it.as_ref().err().cloned())).or_else(no_number)
    }

    fn by_schema(&self) -> Option<&Result<(DataFormat, String), String>> {
        let framed = self.framed.as_ref()?;
        Some(self.by_schema.get_or_init(|| {
            let (part, framed) = framed.as_ref().map_err(String::clone)?;
            let decoded = self.schemas.decode(*part, framed, ParsedSchema::to_readable_json);
            decoded.map_err(|why| format!("schema {}: {why}", framed.id))
        }))
    }
}

/// Whether JSON in these bytes may escape a character that needs no escape.
pub(super) fn has_optional_escape(bytes: &[u8]) -> bool {
    memchr::memchr_iter(b'\\', bytes).any(|at| matches!(bytes.get(at + 1), Some(b'u' | b'/')))
}

fn decode(decoder: Decoder, bytes: &[u8]) -> Option<(DataFormat, String)> {
    let number = match (decoder, bytes.len()) {
        (Decoder::Text, _) => {
            let text = String::from_utf8_lossy(bytes).into_owned();
            return Some((format_of(&text), text));
        }
        (Decoder::Automatic, _) if !is_integer(bytes) => return None,
        (Decoder::Automatic | Decoder::Integer, 1 | 2 | 4 | 8) => {
            let sign = i64::from(bytes[0].cast_signed() >> 7);
            (bytes.iter().fold(sign, |it, byte| it << 8 | i64::from(*byte))).to_string()
        }
        (Decoder::Float, 4) => format!("{:?}", f32::from_be_bytes(bytes.try_into().ok()?)),
        (Decoder::Float, 8) => format!("{:?}", f64::from_be_bytes(bytes.try_into().ok()?)),
        _ => return None,
    };
    // NaN and infinity are shown as text, because JSON has neither.
    let is_finite = number.ends_with(|c: char| c.is_ascii_digit());
    Some((if is_finite { DataFormat::Json } else { DataFormat::Utf8 }, number))
}

/// Whether the bytes have the size of an `Integer` or a `Long`, and are no text.
fn is_integer(bytes: &[u8]) -> bool {
    let is_binary = |c: char| c.is_control() && !c.is_ascii_whitespace();
    matches!(bytes.len(), 4 | 8) && str::from_utf8(bytes).map_or(true, |it| it.contains(is_binary))
}

/// Returns the longest beginning of `text` with at most `size_max` bytes.
pub fn cut(text: &str, size_max: usize) -> &str {
    let mut sizes = (0..=size_max.min(text.len())).rev();
    sizes.find_map(|size| text.get(..size)).unwrap_or_default()
}

/// Returns JSON only for an object or an array. A bare number or word is valid JSON too, but its producer hardly meant it so.
fn format_of(text: &str) -> DataFormat {
    let is_document = text.trim_start().starts_with(['{', '[']);
    if is_document && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        DataFormat::Json
    } else {
        DataFormat::Utf8
    }
}

/// Formats bytes as hex, sixteen a line. The text ends soon after [`PREVIEW_SIZE_MAX`].
fn hex(bytes: &[u8]) -> String {
    let mut text = String::new();
    for (index, byte) in bytes.iter().take(PREVIEW_SIZE_MAX / 3 + 2).enumerate() {
        if index != 0 {
            text.push(if index.is_multiple_of(16) { '\n' } else { ' ' });
        }
        write!(text, "{byte:02x}").expect("a string takes all text");
    }
    text
}
