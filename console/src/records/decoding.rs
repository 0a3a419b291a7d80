//! Keys, values and headers as text: by their schema, or else as JSON, UTF-8 or hex (pure).

use std::{
    borrow::Cow,
    cell::{OnceCell, RefCell},
    collections::HashMap,
    fmt::Write,
    sync::Arc,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use protocol::record::View;
use registry::{
    framing::{Framed, Part, SchemaId},
    json::Json,
    schema::{self, Schema},
};
use serde::de::IgnoredAny;

use crate::reports::records::{Data, Detail, Format};

/// Bytes of text in a [`Detail::Preview`].
pub(crate) const PREVIEW_SIZE_MAX: usize = 16 << 10;

/// No schema decodes a larger payload, because the result takes many times its bytes.
const PAYLOAD_SIZE_MAX: usize = 1 << 20;

/// A parsed JSON value takes about 100 bytes.
const JSON_VALUES_MAX: usize = 250_000;

/// Producers choose the ids, so the cache starts again at this number of schemas.
const CACHED_MAX: usize = 100;

/// A schema, or the reason why the user gets none, as a clause.
pub type Lookup = Result<Arc<Schema>, String>;

/// The schemas of one scan. Each is looked up once.
pub struct Schemas<'a> {
    look_up: &'a dyn Fn(Part, SchemaId) -> Lookup,
    /// By whether it is a key's, and the id.
    cache: RefCell<HashMap<(bool, SchemaId), Lookup>>,
}

/// A key, a value or a header's value. It is decoded when that is first needed.
pub(super) struct Content<'a> {
    pub(super) bytes: &'a [u8],
    /// `None` if it names no schema.
    framed: Option<Result<(Part, Framed<'a>), String>>,
    schemas: &'a Schemas<'a>,
    decoded: OnceCell<Result<(Format, String), String>>,
    /// The error is that of a document with too many values.
    json: OnceCell<Result<Option<Json>, ()>>,
}

impl<'a> Schemas<'a> {
    pub fn new(look_up: &'a dyn Fn(Part, SchemaId) -> Lookup) -> Self {
        Self {
            look_up,
            cache: RefCell::default(),
        }
    }

    fn decode(&self, part: Part, framed: &Framed<'_>) -> Result<(Format, String), String> {
        let mut cache = self.cache.borrow_mut();
        if CACHED_MAX <= cache.len() {
            cache.clear();
        }
        let schema = cache.entry((part == Part::Key, framed.id));
        let schema = schema.or_insert_with(|| (self.look_up)(part, framed.id));
        let schema = schema.as_ref().map_err(String::clone)?;
        let (indexes, payload) = framed
            .split(schema.format())
            .map_err(|err| err.to_string())?;
        if PAYLOAD_SIZE_MAX < payload.len() {
            return Err("the payload is larger than 1 MiB".to_owned());
        }
        let format = match schema.format() {
            schema::Format::Avro => Format::Avro,
            schema::Format::Protobuf => Format::Protobuf,
            schema::Format::Json => Format::JsonSchema,
        };
        let json = schema.to_json(&indexes, payload);
        Ok((format, json.map_err(|err| err.to_string())?))
    }
}

/// Whether the key or the value may name a schema. It allocates nothing, so it can run on every record.
#[inline]
pub(super) fn may_have_schema(record: &View<'_>) -> bool {
    let has_magic = |data: Option<&[u8]>| matches!(data, Some([0 | 1, ..]));
    has_magic(record.value)
        || has_magic(record.key)
        || (record.headers()).any(|(name, _)| name.ends_with(b"_schema_id"))
}

impl<'a> Content<'a> {
    /// `None` if that part of the record is null.
    pub(super) fn of(part: Part, record: &View<'a>, schemas: &'a Schemas<'a>) -> Option<Self> {
        let bytes = match part {
            Part::Key => record.key?,
            Part::Value => record.value?,
        };
        let mut headers = record.headers();
        let has_header = headers.any(|it| it.0 == part.header().as_bytes() && it.1.is_some());
        let may_be_framed = has_header || matches!(bytes, [0 | 1, ..]);
        let framed = may_be_framed.then(|| Framed::parse(part, bytes, record.headers()));
        let framed = match framed {
            // No schema has the id 0, and every small 64-bit number begins like that.
            Some(Ok(framed)) if has_header || framed.id != SchemaId::Id(0) => {
                Some(Ok((part, framed)))
            }
            Some(Err(err)) if has_header => Some(Err(err.to_string())),
            _ => None,
        };
        Some(Self {
            framed,
            ..Self::plain(bytes, schemas)
        })
    }

    /// Bytes that have no schema, whatever they begin with.
    pub(super) fn plain(bytes: &'a [u8], schemas: &'a Schemas<'a>) -> Self {
        Self {
            bytes,
            framed: None,
            schemas,
            decoded: OnceCell::new(),
            json: OnceCell::new(),
        }
    }

    /// The format of its schema, and the JSON that the schema makes of it.
    pub(super) fn by_schema(&self) -> Option<(Format, &str)> {
        let (format, json) = self.decoded()?.as_ref().ok()?;
        Some((*format, json))
    }

    /// `None` for binary data.
    pub(super) fn text(&self) -> Option<&str> {
        match self.framed {
            Some(_) => Some(self.by_schema()?.1),
            None => str::from_utf8(self.bytes)
                .ok()
                .filter(|it| !it.contains('\0')),
        }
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

    /// Whether an attempt to decode it has failed.
    pub(super) fn has_failed(&self) -> bool {
        matches!(self.decoded.get(), Some(Err(_))) || matches!(self.json.get(), Some(Err(())))
    }

    pub(super) fn show(&self, detail: Detail) -> Data {
        let mut data = Data {
            format: Format::Base64,
            text: String::new(),
            is_cut: false,
            size: self.bytes.len(),
            schema: None,
            failure: None,
        };
        let text = match detail {
            Detail::Raw => None,
            Detail::Preview | Detail::Export => {
                data.failure = self.decoded().and_then(|it| it.as_ref().err().cloned());
                // Escapes would make such a text six times as large.
                let has_escapes = |text: &&str| {
                    text.bytes()
                        .any(|it| it < b' ' && !it.is_ascii_whitespace())
                };
                self.text()
                    .filter(|text| detail == Detail::Preview || !has_escapes(text))
            }
        };
        let text: Cow<'_, str> = match text {
            Some(text) => {
                data.format = (self.by_schema()).map_or_else(|| format_of(text), |it| it.0);
                data.schema = (self.framed.iter().flatten().next()).map(|it| it.1.id.to_string());
                text.into()
            }
            None if detail == Detail::Preview => {
                data.format = Format::Hex;
                hex(self.bytes).into()
            }
            None => BASE64_STANDARD.encode(self.bytes).into(),
        };
        let kept = match detail {
            Detail::Preview => cut(&text, PREVIEW_SIZE_MAX),
            Detail::Export | Detail::Raw => &text,
        };
        (data.text, data.is_cut) = (kept.to_owned(), kept.len() < text.len());
        data
    }

    fn decoded(&self) -> Option<&Result<(Format, String), String>> {
        let framed = self.framed.as_ref()?;
        Some(self.decoded.get_or_init(|| {
            let (part, framed) = framed.as_ref().map_err(String::clone)?;
            let decoded = self.schemas.decode(*part, framed);
            decoded.map_err(|why| format!("schema {}: {why}", framed.id))
        }))
    }
}

/// The longest beginning of `text` with at most `size_max` bytes.
pub(crate) fn cut(text: &str, size_max: usize) -> &str {
    let mut sizes = (0..=size_max.min(text.len())).rev();
    sizes.find_map(|size| text.get(..size)).unwrap_or_default()
}

/// A bare number or word is valid JSON too, but its producer hardly meant it so.
fn format_of(text: &str) -> Format {
    let is_document = text.trim_start().starts_with(['{', '[']);
    match is_document && serde_json::from_str::<IgnoredAny>(text).is_ok() {
        true => Format::Json,
        false => Format::Utf8,
    }
}

/// Sixteen bytes a line. It ends soon after [`PREVIEW_SIZE_MAX`].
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
