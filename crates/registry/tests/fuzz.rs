//! The fuzz bodies, each on a bounded number of inputs. Most are valid texts with a few edits, which
//! get further into the parsers than random bytes do.

use proptest::{
    collection::vec,
    prelude::*,
    sample::{Index, select},
    test_runner::{Config, RngSeed},
};
use registry::schema::{ParsedSchema, SchemaType};

#[path = "../fuzz/bodies.rs"]
mod bodies;

const JSON: &[&str] = &[
    r#"{"a": [0, -1.50, 2e+3, 1E-999, true, null], "b": {"a": "\u00e9\ud83d\ude00\n\"é"}, "a": {}}"#,
];

/// Schemas, each with a value in JSON.
type Seeds = &'static [(&'static str, &'static str)];

const AVRO: Seeds = &[
    (
        r#"{"type":"record","name":"R","namespace":"n","aliases":["Q"],"doc":"d","fields":[
            {"name":"a","type":["null","R"],"default":null},
            {"name":"b","type":{"type":"array","items":"long"},"default":[1],"order":"ignore"},
            {"name":"c","type":{"type":"enum","name":"E","symbols":["X","Y"],"default":"X"}},
            {"name":"d","type":{"type":"map","values":"double"},"aliases":["e"]}]}"#,
        r#"{"a":null,"b":[1,-300],"c":"Y","d":{"k":0.5}}"#,
    ),
    (
        r#"[{"type":"fixed","name":"other","size":2},"string","float","boolean",
            {"type":"bytes","logicalType":"decimal","precision":4,"scale":2}]"#,
        r#"{"string":"text"}"#,
    ),
    (r#"{"type":"fixed","name":"other","size":1}"#, r#""a""#),
    (r#"{"type":"array","items":["other","int"]}"#, "[]"),
];

const PROTOBUF: Seeds = &[
    (
        r#"syntax = "proto3"; package p; import "google/protobuf/timestamp.proto";
        option go_package = "g";
        message M { reserved 9, 11 to 12; int32 a = 1; repeated sint64 b = 2 [packed = false];
          oneof k { string c = 3; N d = 4; } map<string, E> e = 5; google.protobuf.Timestamp f = 6;
          message N { optional bytes a = 1; M m = 2; } }
        enum E { Z = 0; Y = 1; } service S { rpc R (M) returns (stream M); }"#,
        r#"{"a":1,"b":["-2"],"d":{"a":"AA=="},"e":{"k":"Y"},"f":"2020-01-01T00:00:00Z"}"#,
    ),
    (
        r#"syntax = "proto2"; message O { required fixed32 a = 1; optional double b = 2 [default = -1.5];
          optional group G = 3 { optional string c = 4 [default = "a\n"]; } extensions 100 to max; }
        extend O { optional bool x = 100; }"#,
        r#"{"a":1,"b":2.5,"g":{"c":"text"}}"#,
    ),
    (
        r#"syntax = "proto3"; import public "other"; import "confluent/meta.proto";
        message M { float a = 1 [json_name = "b", (confluent.field_meta) = { doc: "d", tags: ["t"] }]; }"#,
        r#"{"b":1}"#,
    ),
    (
        r#"edition = "2024"; import option "other"; option features.field_presence = IMPLICIT;
        export message M { reserved x; M a = 1 [features = { message_encoding: DELIMITED }];
          int32 b = 2 [features.field_presence = LEGACY_REQUIRED, default = 3]; map<int32, E> c = 3;
          local enum E { option features.enum_type = CLOSED; Y = 0; } }"#,
        r#"{"a":{"b":1},"b":2,"c":{"1":"Y"}}"#,
    ),
];

const JSON_SCHEMA: Seeds = &[
    (
        r##"{"$id":"http://a.invalid/b","type":"object","required":["a"],"additionalProperties":false,
            "properties":{"a":{"type":["integer","null"],"minimum":0,"multipleOf":0.5},"b":{"$ref":"#"},
              "c":{"$ref":"#/definitions/d"}},"patternProperties":{"^x(?=y)y{2}":true},"dependencies":{"b":["a"]},
            "definitions":{"d":{"items":[{"enum":[1,"a"]}],"additionalItems":{"format":"date"},"uniqueItems":true}}}"##,
        r#"{"a":1,"b":{"a":null},"c":["a","2020-01-01"]}"#,
    ),
    (
        r##"{"$schema":"https://json-schema.org/draft/2020-12/schema","$dynamicAnchor":"t",
            "oneOf":[{"prefixItems":[{"$dynamicRef":"#t"}],"contains":{"const":1},"maxContains":2,"type":"array"},
              {"not":{"type":"array"},"if":{"maxLength":1},"then":{"pattern":"a|b"}}],"unevaluatedItems":{}}"##,
        r#"["a",1]"#,
    ),
    (
        r#"{"pattern":"(?i)^(?<n>[\\w-.&&[^\\p{Lu}]]|é){1,3}?(?<!\\d+)\\k<n>*+(?>\\Q.\\E|\\x{41}\\b)$"}"#,
        r#""éé.""#,
    ),
    (r#"{"allOf":[{"$ref":"other"},{"anyOf":[{},false]}]}"#, "1"),
];

/// A key, and a value for it. `S` is a subject, and each `N` a small number.
const RECORDS: &[(&str, &str)] = &[
    (
        r#"{"keytype":"SCHEMA","subject":S,"version":N,"magic":1}"#,
        r#"{"subject":S,"version":N,"id":N,"schema":"\"int\"","deleted":false}"#,
    ),
    (
        r#"{"subject":S,"version":N,"magic":0,"keytype":"SCHEMA"}"#,
        r#"{"subject":S,"version":N,"id":N,"schema":"\"int\"","deleted":true}"#,
    ),
    (
        r#"{"keytype":"SCHEMA","subject":S,"version":N,"magic":1,"seq":N,"node":0}"#,
        r#"{"subject":S,"version":N,"id":N,"schema":"\"long\""}"#,
    ),
    (
        r#"{"keytype":"SCHEMA","subject":S,"version":N,"magic":1}"#,
        r#"{"id":N,"schemaType":"JSON","schema":"{}","references":[{"name":"r","subject":S,"version":N}],"metadata":{"properties":{"k":"v"}}}"#,
    ),
    (
        r#"{"keytype":"CONFIG","subject":S,"magic":0}"#,
        r#"{"compatibilityLevel":"FULL","alias":"b"}"#,
    ),
    (r#"{"keytype":"MODE","subject":S,"magic":0}"#, r#"{"mode":"IMPORT"}"#),
    (r#"{"keytype":"DELETE_SUBJECT","subject":S,"magic":0}"#, r#"{"subject":S,"version":N}"#),
    (r#"{"keytype":"CLEAR_SUBJECT","subject":S,"magic":0}"#, r#"{"subject":S}"#),
    (r#"{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0}"#, "{}"),
    (r#"{"keytype":"NOOP","magic":0}"#, "{}"),
];

proptest! {
    #![proptest_config(Config {
        cases: 300,
        rng_seed: RngSeed::Fixed(8081),
        failure_persistence: None,
        ..Config::default()
    })]

    #[test]
    fn json(text in edited(select(JSON).prop_map(str::to_owned))) {
        bodies::json(text.as_bytes());
    }

    #[test]
    fn avro(data in schemas(SchemaType::Avro, AVRO)) {
        bodies::avro(&data.0);
    }

    #[test]
    fn protobuf(data in schemas(SchemaType::Protobuf, PROTOBUF)) {
        bodies::protobuf(&data.0);
    }

    #[test]
    fn json_schema(data in schemas(SchemaType::Json, JSON_SCHEMA)) {
        bodies::json_schema(&data.0);
    }

    #[test]
    fn framing(data in vec(telling_byte(), 0..40)) {
        bodies::framing(&data);
    }

    #[test]
    fn replay(text in edited(vec(record(), 0..20).prop_map(|lines| lines.join("\n")))) {
        bodies::replay(text.as_bytes());
    }
}

/// Bytes that a failure shows as text.
struct Input(Vec<u8>);

impl std::fmt::Debug for Input {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "b\"{}\"", self.0.escape_ascii())
    }
}

fn schemas(format: SchemaType, seeds: Seeds) -> impl Strategy<Value = Input> {
    let text = |text: &str| edited(Just(text.to_owned()));
    let encode = |(text, value): &(&'static str, &'static str)| {
        // A seed that needs its reference has no binary payload.
        let schema = ParsedSchema::parse(format, text, &[]).ok();
        let payload = schema.map(|it| it.from_json(&[0], value).expect(value));
        (*text, *value, payload.unwrap_or_default())
    };
    let encoded: Vec<_> = seeds.iter().map(encode).collect();
    (select(encoded), select(seeds)).prop_flat_map(move |((schema, value, payload), (other, _))| {
        let payload = prop_oneof![text(value).prop_map(String::into_bytes), damaged(payload)];
        (text(schema), text(other), payload).prop_map(|(schema, other, payload)| {
            Input([schema.as_bytes(), other.as_bytes(), &payload].join(&0))
        })
    })
}

fn record() -> impl Strategy<Value = String> {
    let subject = select(&[r#":"a""#, r#":"b""#, r#":":.c:a""#, ":null"][..]);
    let parts = (select(RECORDS), subject, vec(1..4u8, 6), 0..4u8);
    parts.prop_map(|((key, value), subject, numbers, tombstone)| {
        let line = if tombstone == 0 { key.to_owned() } else { format!("{key}\t{value}") };
        let number = |line: String, n| line.replacen(":N", &format!(":{n}"), 1);
        numbers.iter().fold(line.replace(":S", subject), number)
    })
}

/// Up to three edits, each with a token of the same text. Most put a word in the place of a word.
fn edited(texts: impl Strategy<Value = String>) -> impl Strategy<Value = String> {
    (texts, vec(any::<(Index, Index, u8)>(), 0..4)).prop_map(|(text, edits)| {
        let is_word =
            |token: &[u8]| token.iter().all(|b| b.is_ascii_alphanumeric() || !b.is_ascii());
        let mut tokens: Vec<_> = text.as_bytes().chunk_by(|a, b| is_word(&[*a, *b])).collect();
        for (place, source, kind) in edits {
            let places = (0..tokens.len()).filter(|at| kind < 64 || is_word(tokens[*at]));
            let places: Vec<_> = places.collect();
            if places.is_empty() {
                break;
            }
            let (place, token) = (*place.get(&places), tokens[*source.get(&places)]);
            match kind {
                0..20 => tokens[place] = b"",
                20..40 => tokens.insert(place, token),
                _ => tokens[place] = token,
            }
        }
        String::from_utf8_lossy(&tokens.concat()).into_owned()
    })
}

fn damaged(payload: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    vec((any::<Index>(), 0..2usize, telling_byte()), 0..3).prop_map(move |edits| {
        let mut payload = payload.clone();
        for (place, removed, byte) in edits {
            let start = place.index(payload.len() + 1);
            payload.splice(start..payload.len().min(start + removed), [byte]);
        }
        payload
    })
}

/// Bytes that mean something as magic bytes, sizes and varints, more often than others.
fn telling_byte() -> impl Strategy<Value = u8> {
    prop_oneof![
        4 => 0..2u8,
        3 => 2..9u8,
        1 => select(&[0x7f, 0x80, 0xfe, 0xff][..]),
        1 => any::<u8>(),
    ]
}
