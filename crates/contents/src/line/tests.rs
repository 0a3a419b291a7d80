use std::sync::Arc;

use proptest::{collection::vec, option, prelude::*, sample::select, test_runner::RngSeed};
use protocol::batch::BatchBuilder;
use registry::{
    framing::{RecordPart, SchemaId},
    schema::{ParsedSchema, SchemaType},
};

use super::reader::{JsonLine, LineData, ParsedLine, TargetSchema};
use crate::{
    filter::CandidateRecord,
    hit::{Decoder, Decoders, HitDetail},
    schemas::{KnownSchema, ScanSchemas, SchemaLookup},
};

const AVRO: &str = r#"["null", {"type": "bytes", "logicalType": "decimal", "precision": 3, "scale": 2}, {"type": "array", "items": "int"}, "float"]"#;
const PROTOBUF: &str =
    "syntax = \"proto3\"; message A { int32 id = 1; } message B { string name = 1; }";

type Data = Option<Vec<u8>>;

/// Schema 11 has the text of schema 1, and so on, as in another registry.
fn schema(_: RecordPart, id: SchemaId) -> SchemaLookup {
    let (format, text) = match id {
        SchemaId::Id(1 | 11) => (SchemaType::Avro, AVRO),
        SchemaId::Id(2 | 12) => (SchemaType::Protobuf, PROTOBUF),
        SchemaId::Id(3 | 13) => (SchemaType::Json, "{}"),
        _ => return Err("unknown".to_owned()),
    };
    Ok(Arc::new(ParsedSchema::parse(format, text, &[]).unwrap()))
}

fn record(key: Data, value: Data, headers: Vec<(Vec<u8>, Data)>) -> ParsedLine<'static> {
    ParsedLine {
        partition: Some(3),
        timestamp: Some(-1),
        key: key.map(Into::into),
        value: value.map(Into::into),
        headers: headers
            .into_iter()
            .map(|(name, value)| (name.into(), value.map(Into::into)))
            .collect(),
    }
}

fn of_value(value: &[u8]) -> ParsedLine<'static> {
    record(None, Some(value.to_vec()), Vec::new())
}

fn written(record: &ParsedLine<'_>, decoders: Decoders) -> String {
    let mut builder = BatchBuilder::new();
    let headers =
        Vec::from_iter(record.headers.iter().map(|(name, value)| (&**name, value.as_deref())));
    builder.push(-1, record.key.as_deref(), record.value.as_deref(), &headers);
    let batch = builder.build().unwrap();
    let records = batch.records(usize::MAX).unwrap();
    let schemas = ScanSchemas::new(&schema).with_decoders(decoders);
    let candidate = CandidateRecord::new(records.views().next().unwrap().unwrap(), &schemas);
    let mut line = Vec::new();
    super::write("t", &candidate.hit(3, batch.header(), HitDetail::Export, usize::MAX), &mut line);
    let line = String::from_utf8(line).unwrap().strip_suffix('\n').unwrap().to_owned();
    assert!(!line.contains(['\n', '\r']), "{line}");
    line
}

/// Reads a line, with the schemas whose ids are larger by `shift`.
fn read(line: &str, shift: i32) -> Result<ParsedLine<'_>, String> {
    let target = |data: &Option<LineData<'_>>| {
        let named = data.as_ref()?.schema.as_ref()?;
        let SchemaId::Id(id) = named.id else { return None };
        let id = SchemaId::Id(id + shift);
        let parsed = schema(RecordPart::Value, id).ok()?;
        let indexes =
            named.message.as_ref().and_then(|it| parsed.indexes_of(it)).unwrap_or_default();
        Some(TargetSchema { id, schema: KnownSchema::new(parsed), indexes })
    };
    let line = JsonLine::parse(line)?.ok_or("aborted")?;
    let (key, value) = (target(&line.key), target(&line.value));
    line.encode(key.as_ref(), value.as_ref())
}

#[test]
fn an_edit_wins_over_the_original_and_a_new_layout_does_not() {
    // The message B has a name, and a field that its schema lacks.
    for (value, edited) in [
        (&b"{\n  \"name\": \"a\"\n}\n"[..], &br#"{   "name": "b" }"#[..]),
        (b"\0\0\0\0\x02\x02\x02\x0a\x01a\x10\x07", b"\0\0\0\0\x02\x02\x02\x0a\x01b"),
        (b"\0\0\0\0\x03{\"name\": \"a\"}", b"\0\0\0\0\x03{\"name\":\"b\"}"),
    ] {
        let line = written(&of_value(value), Decoders::default());
        assert_eq!(
            read(&line.replace(r#""name":"#, r#""name"  :"#), 0),
            Ok(of_value(value)),
            "{line}"
        );
        assert_eq!(read(&line.replace(r#""a""#, r#""b""#), 0), Ok(of_value(edited)), "{line}");
    }
}

#[test]
fn another_registry_changes_only_the_id() {
    let in_header = |id: u8| {
        record(
            None,
            Some(b"\x02\x04\x00\x7b".to_vec()),
            vec![(b"__value_schema_id".to_vec(), Some(vec![0, 0, 0, 0, id]))],
        )
    };
    for (own, other) in [
        (of_value(b"\0\0\0\0\x01\x02\x02\x7b"), of_value(b"\0\0\0\0\x0b\x02\x02\x7b")),
        (of_value(b"\0\0\0\0\x02\0\x10\x07"), of_value(b"\0\0\0\0\x0c\0\x10\x07")),
        (in_header(1), in_header(11)),
    ] {
        let line = written(&own, Decoders::default());
        assert_eq!(read(&line, 10), Ok(other), "{line}");
    }
}

#[test]
fn a_line_by_hand_needs_only_a_value() {
    let line = r#"{"key": 7, "value": "a\nb", "headers": [{"name": "h", "value": null}]}"#;
    let expected = record(Some(b"7".into()), Some(b"a\nb".into()), vec![(b"h".into(), None)]);
    assert_eq!(read(line, 0), Ok(ParsedLine { partition: None, timestamp: None, ..expected }));
    assert_eq!(read(r#"{"value": null, "value_format": "Avro"}"#, 0), Ok(ParsedLine::default()));
}

#[test]
fn a_line_that_would_be_misread_is_refused() {
    for (line, reason) in [
        (r#"{"key": "a"}"#, "missing field `value`"),
        (r#"{"kye": "a", "value": "b"}"#, "unknown field `kye`"),
        (r#"{"value": 1, "value": 2}"#, "duplicate field"),
        (r#"{"value": "a"} {"value": "b"}"#, "trailing characters at column 16"),
        (r#"{"value": "a"#, "EOF"),
        (r#"[{"value": "a"}]"#, "jq -c"),
        (r#"{"value": "a", "timestamp": "2030-01-31"}"#, "expected i64"),
        (r#"{"value": "\ud800"}"#, "surrogate"),
        (r#"{"value": "a b", "value_format": "Base64"}"#, "not Base64"),
        (r#"{"value": 128, "value_format": "8-bit number"}"#, "no number"),
        (r#"{"value": {}, "value_format": "Avro"}"#, "needs --registry"),
        (r#"{"value": {"bytes": 10.00}, "value_schema": 1}"#, "precision"),
        (r#"{"value": "a", "headers": [], "header_count": 1}"#, "first headers"),
        (r#"{"value": "a", "transaction": "open"}"#, "was open"),
        (r#"{"value": "a", "transaction": "aborted"}"#, "aborted"),
        (r#"{"incomplete": "An export stops after 30 s.", "next": null}"#, "incomplete: An export"),
    ] {
        let why = read(line, 0).unwrap_err();
        assert!(why.contains(reason), "{line}: {why}");
    }
}

/// Bytes that are often text, JSON, a number or the payload of a schema.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    let json = r#"[ \n]?(\{\}|\[[ \r\n\t]?(1\.50|null|"\\u00e4\\/"|"\\ud800"|\{"a":1,"a":2\})\]|null|"a")[ \n]?"#;
    let framed = (1..5_u8, vec(select(&[0, 1, 2, 4, 6, 8, 0x7f, 0xff][..]), 0..6));
    prop_oneof![
        vec(any::<u8>(), 0..10),
        "(?s).{0,6}".prop_map(String::into_bytes),
        json.prop_map(String::into_bytes),
        json.prop_map(|it| [&b"\0\0\0\0\x03"[..], it.as_bytes()].concat()),
        framed.prop_map(|(id, payload)| [&[0, 0, 0, 0, id][..], &payload[..]].concat()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 3000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_line_gives_back_every_byte(
        (key, value) in (option::of(bytes()), option::weighted(0.9, bytes())),
        headers in vec((prop_oneof![bytes(), Just(b"__value_schema_id".to_vec())], option::of(bytes())), 0..3),
        decoder in select(&[Decoder::Automatic, Decoder::Text, Decoder::Integer, Decoder::Float, Decoder::Hex][..]),
    ) {
        let record = record(key, value, headers);
        let line = written(&record, Decoders { key: decoder, value: Decoder::Automatic });
        prop_assert_eq!(read(&line, 0), Ok(record), "{}", line);
    }
}
