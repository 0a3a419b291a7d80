//! The properties that must hold for any input. Run by cargo-fuzz (`targets/`) and, bounded, by `tests/fuzz.rs`.

use bytes::Bytes;
use registry::{
    framing::{self, FramedPayload, RecordPart, SchemaId},
    json::Json,
    json_schema::CompatibilityPolicy,
    rest::{
        CompatibilityLevel, RestAuthorizer, RestOperation, RestRequest, RestResource, ServerInfo,
    },
    schema::{ParsedSchema, SchemaType},
    source::SchemaSource,
    state::RegistryState,
};

/// Our parser agrees with `serde_json`, and reads what it prints.
pub(crate) fn json(data: &[u8]) {
    let Ok(text) = str::from_utf8(data) else {
        return;
    };
    let theirs = serde_json::from_str::<serde_json::Value>(text).ok();
    match Json::parse(text) {
        Ok(json) => {
            assert_eq!(Json::parse(&json.to_string()).as_ref(), Ok(&json));
            assert_eq!(Json::parse(&format!("{json:#}")).as_ref(), Ok(&json));
            // `serde_json` refuses `1e999`, but only if it has to keep the value.
            serde_json::from_str::<serde::de::IgnoredAny>(text).unwrap();
            if theirs.is_some() {
                assert_eq!(serde_json::from_str(&json.to_string()).ok(), theirs);
            }
        }
        Err(error) => assert!(theirs.is_none() || error.to_string().contains("deeper")),
    }
}

pub(crate) fn avro(data: &[u8]) {
    schemas(SchemaType::Avro, data);
}

pub(crate) fn protobuf(data: &[u8]) {
    schemas(SchemaType::Protobuf, data);
}

pub(crate) fn json_schema(data: &[u8]) {
    schemas(SchemaType::Json, data);
}

/// The input is a schema, another one, and a payload, with zero bytes between them. The first
/// schema may refer to the second as `other`.
fn schemas(format: SchemaType, data: &[u8]) {
    let mut parts = data.splitn(3, |byte| *byte == 0);
    let mut next = || parts.next().unwrap_or_default();
    let (text, other_text) = (String::from_utf8_lossy(next()), String::from_utf8_lossy(next()));
    // A stored Protobuf file need not keep protoc's rules.
    let read = match format {
        SchemaType::Protobuf => ParsedSchema::parse_stored,
        SchemaType::Avro | SchemaType::Json => ParsedSchema::parse,
    };
    let other = read(format, &other_text, &[]).ok();
    let reference = other.as_ref().map(|_| SchemaSource { name: "other", text: &other_text });
    let parse = |text: &str| read(format, text, reference.as_slice());
    let Ok(schema) = parse(&text) else {
        return;
    };

    let (printed, normalized) = (schema.print(), schema.normalized());
    let reparsed = parse(&printed).expect(&printed);
    assert_eq!(reparsed.print(), printed);
    assert_eq!(parse(&normalized).expect(&normalized).normalized(), normalized);
    if format == SchemaType::Protobuf {
        let is_admitted =
            |text: &str| ParsedSchema::parse(format, text, reference.as_slice()).is_ok();
        assert_eq!(is_admitted(&text), is_admitted(&printed), "{printed}");
    }
    for name in ["resolved", "serialized"] {
        let _ = schema.formatted(name);
    }

    let compare = |reader: &ParsedSchema, writer: &ParsedSchema| {
        reader.incompatibilities(writer, CompatibilityPolicy::Strict, &mut 100_000)
    };
    // An Avro record cannot read itself if one field's alias is the name of another.
    for fault in compare(&reparsed, &schema).unwrap_or_default() {
        assert!(fault.contains("AMBIGUOUS_FIELD"), "{fault}");
    }
    if let Some(other) = &other {
        let _ = (compare(&schema, other), compare(other, &schema));
    }

    let _ = schema.sample(&[0]);
    payload(&schema, next());
}

/// A valid payload is still valid after the way through JSON, and so is a payload made from JSON.
fn payload(schema: &ParsedSchema, payload: &[u8]) {
    let indexes = [0];
    let json = match (schema.validate(&indexes, payload), schema.to_json(&indexes, payload)) {
        (Ok(()), Ok(json)) => json,
        _ => String::from_utf8_lossy(payload).into_owned(),
    };
    if let Ok(encoded) = schema.from_json(&indexes, &json) {
        assert_eq!(schema.validate(&indexes, &encoded), Ok(()), "{json}");
    }
}

/// A prefix means the same in the data and in a header, and the same once it is written anew.
pub(crate) fn framing(data: &[u8]) {
    fn split(data: &[u8]) -> Option<(SchemaId, Vec<u32>, &[u8])> {
        let framed = FramedPayload::parse(RecordPart::Value, data, [].into_iter()).ok()?;
        let (indexes, payload) = framed.split(SchemaType::Protobuf).ok()?;
        Some((framed.id, indexes.to_vec(), payload))
    }
    let Some((id, indexes, payload)) = split(data) else {
        return;
    };
    assert!(!indexes.is_empty() && data.ends_with(payload));

    let prefix = &data[..data.len() - payload.len()];
    let headers = [(RecordPart::Value.header().as_bytes(), Some(prefix))];
    let framed = FramedPayload::parse(RecordPart::Value, payload, headers.into_iter()).unwrap();
    let (in_header, bare) = framed.split(SchemaType::Protobuf).unwrap();
    assert_eq!((framed.id, &*in_header, bare), (id, &*indexes, payload));

    if let SchemaId::Id(number) = id {
        let written = [&framing::prefix(number, &indexes), payload].concat();
        assert_eq!(split(&written), Some((id, indexes, payload)));
    }
}

/// Each line is a record of `_schemas`: a key and, after a tab, a value. Whatever they are, the
/// counts agree with the lists that the API serves.
pub(crate) fn replay(data: &[u8]) {
    let mut state = RegistryState::default();
    for (offset, line) in (0..).zip(data.split(|byte| *byte == b'\n')) {
        let mut parts = line.splitn(2, |byte| *byte == b'\t');
        state.replay(offset, 0, parts.next(), parts.next());
    }
    let counts = state.counts();
    assert_eq!(count(&state, "/subjects"), counts.subjects);
    let versions = count(&state, "/schemas?subjectPrefix=:*:");
    assert_eq!(versions, counts.versions.min(1000));
    for schema in (0..4).filter_map(|id| state.by_id(id, "a")) {
        let _ = state.parsed(schema);
    }
}

/// The length of the list at `path`.
fn count(state: &RegistryState, path: &str) -> usize {
    let server = ServerInfo {
        cluster_id: String::new(),
        version: String::new(),
        commit_id: String::new(),
        compatibility: CompatibilityLevel::Backward,
        records_size_max: 1 << 20,
    };
    let request = http::Request::get(path).body(Bytes::new()).unwrap();
    let decision = RestRequest::parse(&request).unwrap().decide(state, &server, &AllowAll);
    let list = serde_json::from_slice::<Vec<serde::de::IgnoredAny>>(decision.response.body());
    list.expect(path).len()
}

struct AllowAll;

impl RestAuthorizer for AllowAll {
    fn allows(&self, _: RestOperation, _: RestResource<'_>) -> bool {
        true
    }

    fn shows(&self, _: &str) -> bool {
        true
    }
}
