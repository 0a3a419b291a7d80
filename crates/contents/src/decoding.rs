//! Keys, values and headers as text: by their schema, or else as JSON, UTF-8, a number or hex (pure).

use std::{
    borrow::Cow,
    cell::{Cell, OnceCell},
    fmt::Write,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::record::RecordView;
use registry::{
    framing::{FramedPayload, RecordPart, SchemaId},
    json::tape::JsonTape,
    schema::ParsedSchema,
};
use serde::de::IgnoredAny;

use crate::{
    hit::{DataFormat, Decoder, ExportHints, HitDetail, ShownData},
    schemas::ScanSchemas,
};

/// The most bytes of text in a [`HitDetail::Preview`].
pub const PREVIEW_SIZE_MAX: usize = 16 << 10;

/// A JSON document with more values and names is not parsed, because each takes 12 bytes.
const JSON_TOKENS_MAX: usize = 1 << 20;

/// A key, a value or a header's value. It is decoded when that is first needed.
pub(super) struct RecordContent<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) decoder: Decoder,
    /// The schema's id and the payload, or `None` if the bytes name no schema or the user has chosen a decoder.
    framed: Option<Result<(RecordPart, FramedPayload<'a>), String>>,
    schemas: &'a ScanSchemas<'a>,
    by_schema: OnceCell<Result<(DataFormat, String), String>>,
    by_decoder: OnceCell<Option<(DataFormat, String)>>,
    /// Whether the text has turned out to be JSON that is too large or too deep to be parsed.
    is_unparsable: Cell<bool>,
}

impl<'a> RecordContent<'a> {
    /// Returns the record's key or value, or `None` if it is null.
    pub(super) fn of(
        part: RecordPart,
        record: &RecordView<'a>,
        schemas: &'a ScanSchemas<'a>,
    ) -> Option<Self> {
        let (bytes, decoder) = schemas.part(part, record)?;
        // A 64-bit number begins like a schema's id. The bytes count as a number if the id is 0, or if a key of 8 bytes does not decode.
        let is_long = |framed: &FramedPayload<'_>| {
            let is_undecodable = || schemas.decode(part, framed, ParsedSchema::to_json).is_err();
            framed.id == SchemaId::Id(0)
                || (part == RecordPart::Key && bytes.len() == 8 && is_undecodable())
        };
        let framed = match schemas.framing(part, record) {
            Some(Ok(framed)) if !framed.is_in_header() && is_long(&framed) => None,
            framed => framed.map(|it| it.map(|framed| (part, framed))),
        };
        Some(Self { decoder, framed, ..Self::plain(bytes, schemas) })
    }

    /// Wraps bytes that have no schema, whatever they begin with.
    pub(super) fn plain(bytes: &'a [u8], schemas: &'a ScanSchemas<'a>) -> Self {
        Self {
            bytes,
            decoder: Decoder::Automatic,
            framed: None,
            schemas,
            by_schema: OnceCell::new(),
            by_decoder: OnceCell::new(),
            is_unparsable: Cell::new(false),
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
        let json = || self.json().map(|it| it.root().to_string());
        has_optional_escape(self.bytes).then(json)?
    }

    pub(super) fn json(&self) -> Option<JsonTape<'_>> {
        let text = self.text()?;
        let tape = JsonTape::parse(text, JSON_TOKENS_MAX).ok();
        self.is_unparsable.set(tape.is_none() && format_of(text) == DataFormat::Json);
        tape
    }

    /// Whether an attempt to decode the content has failed.
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.by_schema.get(), Some(Err(_))) || self.is_unparsable.get()
    }

    pub(super) fn show(&self, detail: HitDetail) -> ShownData {
        let base64 = || self.shown(DataFormat::Base64, BASE64_STANDARD.encode(self.bytes));
        let exported = match (detail, &self.framed) {
            (HitDetail::Preview, _) => return self.preview(),
            (HitDetail::Raw, _) => Ok(None),
            (HitDetail::Export, Some(Ok((part, framed)))) => self.export_by_schema(*part, framed),
            (HitDetail::Export, _) => self.failure().map_or_else(|| Ok(self.export_plain()), Err),
        };
        match exported {
            Ok(data) => data.unwrap_or_else(base64),
            Err(why) => ShownData { failure: Some(why), ..base64() },
        }
    }

    fn preview(&self) -> ShownData {
        let (format, text): (_, Cow<'_, str>) = match self.text() {
            Some(text) => (self.decoded().map_or_else(|| format_of(text), |it| it.0), text.into()),
            None => (DataFormat::Hex, hex(self.bytes).into()),
        };
        let kept = cut(&text, PREVIEW_SIZE_MAX);
        let failure = self.failure();
        let framed = self.framed.as_ref().and_then(|it| it.as_ref().ok());
        ShownData {
            is_cut: kept.len() < text.len(),
            schema: framed.filter(|_| failure.is_none()).map(|it| it.1.id.to_string()),
            failure,
            ..self.shown(format, kept.to_owned())
        }
    }

    /// Returns `None` for a payload that stands for `null`, which an export could not tell from a tombstone.
    fn export_by_schema(
        &self,
        part: RecordPart,
        framed: &FramedPayload<'_>,
    ) -> Result<Option<ShownData>, String> {
        let (format, text) = self.schemas.decode(part, framed, ParsedSchema::to_exported_json)?;
        if text == "null" {
            return Ok(None);
        }
        let known = self.schemas.schema(part, framed.id)?;
        let schema = &known.parsed;
        let (indexes, payload) = framed.split(schema.format()).map_err(|err| err.to_string())?;
        // Protobuf is never sure to come back, because its encoder writes the entries of a map in any order.
        let is_protobuf = format == DataFormat::Protobuf;
        let comes_back = !is_protobuf
            && schema.from_readable_json(&indexes, &text).is_ok_and(|it| it == payload);
        let hints = ExportHints {
            fingerprint: Some(known.fingerprint().to_owned()),
            message: schema.record_name(&indexes).filter(|_| is_protobuf).map(str::to_owned),
            original: (!comes_back).then(|| BASE64_STANDARD.encode(self.bytes)),
        };
        Ok(Some(ShownData {
            schema: Some(framed.id.to_string()),
            hints: Some(hints.into()),
            ..self.shown(format, text)
        }))
    }

    /// Returns `None` if the content is exported as bytes.
    fn export_plain(&self) -> Option<ShownData> {
        let text = match self.decoder {
            Decoder::Integer | Decoder::Float => {
                let (format, text) = self.decoded().filter(|it| it.0 == DataFormat::Json)?;
                return Some(self.shown(format, text.to_owned()));
            }
            Decoder::Hex => return None,
            // A guess that the bytes are a number would mislead the programs that read an export.
            Decoder::Automatic if is_integer(self.bytes) => return None,
            Decoder::Automatic | Decoder::Text => str::from_utf8(self.bytes).ok()?,
        };
        if format_of(text) == DataFormat::Utf8 {
            // A text with control characters counts as binary, because escapes would make it up to six times as large.
            let is_binary = text.bytes().any(|it| it < b' ' && !it.is_ascii_whitespace());
            return (!is_binary).then(|| self.shown(DataFormat::Utf8, text.to_owned()));
        }
        let line = in_one_line(text);
        let hints = (line != text).then(|| {
            let original = Some(BASE64_STANDARD.encode(self.bytes));
            Box::new(ExportHints { original, ..ExportHints::default() })
        });
        Some(ShownData { hints, ..self.shown(DataFormat::Json, line.into_owned()) })
    }

    fn shown(&self, format: DataFormat, text: String) -> ShownData {
        let size = self.bytes.len();
        ShownData { format, text, is_cut: false, size, schema: None, failure: None, hints: None }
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
            self.schemas.decode(*part, framed, ParsedSchema::to_readable_json)
        }))
    }
}

/// Returns valid JSON without line breaks, which are always between two tokens, and without the spaces around it.
pub(super) fn in_one_line(json: &str) -> Cow<'_, str> {
    let json = json.trim_ascii();
    match memchr::memchr2(b'\n', b'\r', json.as_bytes()) {
        Some(_) => json.replace(['\n', '\r'], " ").into(),
        None => json.into(),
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
pub(super) fn is_integer(bytes: &[u8]) -> bool {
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
