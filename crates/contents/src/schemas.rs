//! The schemas that records name (pure).
//!
//! A broker has its registry in memory, and passes a function that looks a schema up. A tool must wait for its registry, so it inserts
//! the schemas that a record misses before it decodes the record.

use std::{
    cell::{OnceCell, RefCell},
    collections::HashMap,
    rc::Rc,
    sync::Arc,
};

use protocol::record::RecordView;
use registry::{
    framing::{FramedPayload, RecordPart, SchemaId},
    schema::{ParsedSchema, SchemaType},
    source::InvalidInput,
};
use twox_hash::XxHash3_64;

use crate::{
    decoding::is_integer,
    hit::{DataFormat, Decoder, Decoders},
};

/// In a broker, no schema decodes a larger payload, because the result takes many times its bytes.
const PAYLOAD_SIZE_MAX: usize = 1 << 20;

/// The cache is emptied at these sizes, because producers choose the ids and could make it grow without bound.
const BROKER_CACHED_MAX: usize = 100;
const TOOL_CACHED_MAX: usize = 1000;

/// A schema, or the reason why the user gets none, as a clause.
pub type SchemaLookup = Result<Arc<ParsedSchema>, String>;

/// The schemas of one scan. Each is looked up once.
pub struct ScanSchemas<'a> {
    look_up: &'a dyn Fn(RecordPart, SchemaId) -> SchemaLookup,
    /// The lookups so far. The map's key is whether the schema is that of a record's key, and the schema's id.
    cache: RefCell<HashMap<(bool, SchemaId), CachedLookup>>,
    decoders: Decoders,
    cached_max: usize,
    payload_size_max: usize,
}

type CachedLookup = Result<Rc<KnownSchema>, String>;

/// A schema with its fingerprint, which is computed when it is first needed.
#[derive(Debug)]
pub struct KnownSchema {
    pub parsed: Arc<ParsedSchema>,
    fingerprint: OnceCell<String>,
}

/// One of a schema's conversions of a payload to JSON.
type ToJson = fn(&ParsedSchema, &[u32], &[u8]) -> Result<String, InvalidInput>;

impl<'a> ScanSchemas<'a> {
    pub fn new(look_up: &'a dyn Fn(RecordPart, SchemaId) -> SchemaLookup) -> Self {
        Self {
            look_up,
            cache: RefCell::default(),
            decoders: Decoders::default(),
            cached_max: BROKER_CACHED_MAX,
            payload_size_max: PAYLOAD_SIZE_MAX,
        }
    }

    pub fn with_decoders(self, decoders: Decoders) -> Self {
        Self { decoders, ..self }
    }

    /// Lifts the limits that protect a broker. A tool's memory is its user's own.
    pub fn for_tool(self) -> Self {
        Self { cached_max: TOOL_CACHED_MAX, payload_size_max: usize::MAX, ..self }
    }

    /// Returns the schema that this part of the record names, unless it has been looked up.
    pub fn missing(&self, part: RecordPart, record: &RecordView<'_>) -> Option<SchemaId> {
        let id = self.framing(part, record)?.ok()?.id;
        (!self.cache.borrow().contains_key(&(part == RecordPart::Key, id))).then_some(id)
    }

    /// Keeps the result of a lookup. Other schemas may be missing again afterwards.
    pub fn insert(&self, part: RecordPart, id: SchemaId, lookup: SchemaLookup) {
        let mut cache = self.cache.borrow_mut();
        if self.cached_max <= cache.len() {
            cache.clear();
        }
        cache.insert((part == RecordPart::Key, id), lookup.map(KnownSchema::new).map(Rc::new));
    }

    /// Converts a part of the record to the standard JSON of its schema's format. Returns `None` if it names no schema.
    pub fn standard_json(
        &self,
        part: RecordPart,
        record: &RecordView<'_>,
    ) -> Option<Result<String, String>> {
        let framed = self.framing(part, record)?;
        Some(framed.and_then(|it| Ok(self.decode(part, &it, ParsedSchema::to_json)?.1)))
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

    /// Returns the record's key or value with its decoder, or `None` if it is null.
    pub(crate) fn part<'r>(
        &self,
        part: RecordPart,
        record: &RecordView<'r>,
    ) -> Option<(&'r [u8], Decoder)> {
        Some(match part {
            RecordPart::Key => (record.key?, self.decoders.key),
            RecordPart::Value => (record.value?, self.decoders.value),
        })
    }

    /// Reads the schema id of a part. Returns `None` if the part names no schema, or if the user has chosen a decoder for it.
    pub(crate) fn framing<'r>(
        &self,
        part: RecordPart,
        record: &RecordView<'r>,
    ) -> Option<Result<FramedPayload<'r>, String>> {
        let (bytes, Decoder::Automatic) = self.part(part, record)? else {
            return None;
        };
        let mut headers = record.headers();
        let has_header = headers.any(|it| it.0 == part.header().as_bytes() && it.1.is_some());
        if !has_header && !matches!(bytes, [0 | 1, ..]) {
            return None;
        }
        let framed = FramedPayload::parse(part, bytes, record.headers());
        (has_header || framed.is_ok()).then(|| framed.map_err(|err| err.to_string()))
    }

    /// Converts a payload to JSON. The error names the schema.
    pub(crate) fn decode(
        &self,
        part: RecordPart,
        framed: &FramedPayload<'_>,
        to_json: ToJson,
    ) -> Result<(DataFormat, String), String> {
        let decoded = self.schema(part, framed.id).and_then(|schema| {
            let schema = &schema.parsed;
            let (indexes, payload) =
                framed.split(schema.format()).map_err(|err| err.to_string())?;
            if self.payload_size_max < payload.len() {
                return Err("the payload is larger than 1 MiB".to_owned());
            }
            let format = match schema.format() {
                SchemaType::Avro => DataFormat::Avro,
                SchemaType::Protobuf => DataFormat::Protobuf,
                SchemaType::Json => DataFormat::JsonSchema,
            };
            Ok((format, to_json(schema, &indexes, payload).map_err(|err| err.to_string())?))
        });
        decoded.map_err(|why| format!("schema {}: {why}", framed.id))
    }

    pub(crate) fn schema(&self, part: RecordPart, id: SchemaId) -> CachedLookup {
        let key = (part == RecordPart::Key, id);
        if let Some(cached) = self.cache.borrow().get(&key) {
            return cached.clone();
        }
        self.insert(part, id, (self.look_up)(part, id));
        self.cache.borrow()[&key].clone()
    }
}

impl KnownSchema {
    pub fn new(parsed: Arc<ParsedSchema>) -> Self {
        Self { parsed, fingerprint: OnceCell::new() }
    }

    /// Returns a hash of the schema's text. Unlike the id, it means the same schema in every registry.
    pub fn fingerprint(&self) -> &str {
        let hash = || format!("{:016x}", XxHash3_64::oneshot(self.parsed.print().as_bytes()));
        self.fingerprint.get_or_init(hash)
    }
}
