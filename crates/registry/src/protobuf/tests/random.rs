//! Properties of random schemas, from a fixed seed.

use std::cell::Cell;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};

use super::*;

/// Each type with a value in JSON.
const TYPES: [(&str, &str); 18] = [
    ("int32", "-5"),
    ("int64", "7"),
    ("uint32", "300"),
    ("uint64", "9"),
    ("bool", "true"),
    ("E", "1"),
    ("sint32", "-1"),
    ("sint64", "2"),
    ("fixed32", "3"),
    ("sfixed32", "-3"),
    ("fixed64", "4"),
    ("sfixed64", "-4"),
    ("float", "1.5"),
    ("double", "2.5"),
    ("string", "\"s\""),
    // UTF-8, or a change to `string` would not be compatible.
    ("bytes", "\"YQ==\""),
    ("M", "{}"),
    ("N", "{\"n\":1}"),
];
const OPTIONS: [&str; 4] = [
    "",
    "[deprecated = true]",
    "[(tag) = 'a\\n', (tag) = 'é']",
    "[json_name = 'NAME', deprecated = false]",
];

#[derive(Debug, Clone, Copy)]
enum Shape {
    Optional,
    Repeated,
    Map,
    Oneof,
}

type Fields = std::collections::BTreeMap<u8, (Shape, (&'static str, &'static str), &'static str)>;

fn fields(count_max: usize) -> impl Strategy<Value = Fields> {
    let shape = select(&[Shape::Optional, Shape::Repeated, Shape::Map, Shape::Oneof][..]);
    btree_map(1..9_u8, (shape, select(&TYPES[..]), select(&OPTIONS[..])), 0..=count_max)
}

fn text(syntax: &str, fields: &Fields) -> String {
    let mut body = String::new();
    let mut oneof = String::new();
    for (number, (shape, (ty, _), options)) in fields.iter().rev() {
        let rest =
            format!("f_{number} = {number} {};", options.replace("NAME", &format!("j{number}")));
        match shape {
            Shape::Optional => body += &format!("optional {ty} {rest}"),
            Shape::Repeated => body += &format!("repeated {ty} {rest}"),
            Shape::Map => body += &format!("map<string, {ty}> {rest}"),
            Shape::Oneof => oneof += &format!("{ty} {rest}"),
        }
    }
    if !oneof.is_empty() {
        body += &format!("oneof k {{ {oneof} }}");
    }
    format!(
        "syntax = '{syntax}'; package p; import 'tag.proto'; enum E {{ Z = 0; A = 1; }} message M {{ {body} message N {{ optional int32 n = 1; }} }}"
    )
}

const TAG: [SchemaSource<'_>; 1] = [SchemaSource {
    name: "tag.proto",
    text: "import 'google/protobuf/descriptor.proto'; extend google.protobuf.FieldOptions { repeated string tag = 5000; }",
}];

fn parse(text: &str) -> ProtobufSchema {
    ProtobufSchema::parse(text, &TAG).unwrap()
}

fn check<S: Strategy>(cases: u32, strategy: S, property: impl Fn(S::Value)) {
    let config = Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 50,
        ..Config::default()
    };
    let outcome = TestRunner::new(config).run(&strategy, |value| {
        property(value);
        Ok(())
    });
    outcome.unwrap();
}

#[test]
fn text_printed_text_and_descriptors_agree() {
    check(30, (select(&["proto2", "proto3"][..]), fields(8)), |(syntax, fields)| {
        let text = text(syntax, &fields);
        let parsed = parse(&text);
        assert_eq!(parse(&parsed.print()).print(), parsed.print());
        for other in [parsed.normalized(), serialized(&parsed), compiled(&text, &TAG)] {
            let other = parse(&other);
            assert_eq!(other.normalized(), parsed.normalized());
            assert!(reads(&other, &parsed) && reads(&parsed, &other));
        }
    });
}

#[test]
fn a_compatible_reader_reads_the_writers_data() {
    let count = Cell::new(0);
    check(120, (fields(5), fields(2)), |(old, changes)| {
        let new: Fields = old.clone().into_iter().chain(changes).collect();
        let writer = parse(&text("proto3", &old));
        let reader = parse(&text("proto3", &new));
        // Confluent passes a repeated number that becomes a field without a label, although the data is packed.
        let is_unpacked = |(number, field): (_, &(Shape, _, _))| {
            matches!((field.0, new[number].0), (Shape::Repeated, Shape::Oneof))
        };
        if !reads(&reader, &writer) || old.iter().any(is_unpacked) {
            return;
        }
        // Encoded messages merge when they are concatenated.
        let encode = |(number, &(shape, (_, value), _)): (&u8, &(Shape, (&str, &str), &str))| {
            let value = match shape {
                Shape::Repeated => format!("[{value},{value}]"),
                Shape::Map => format!("{{\"k\":{value}}}"),
                Shape::Optional | Shape::Oneof => value.to_owned(),
            };
            writer.from_json(&[0], &format!("{{\"f_{number}\":{value}}}")).unwrap()
        };
        reader.to_json(&[0], &old.iter().flat_map(encode).collect::<Vec<_>>()).unwrap();
        count.set(count.get() + 1);
    });
    assert!((30..120).contains(&count.get()), "{count:?}");
}

#[test]
fn mutated_input_never_panics() {
    let original = schema(identity::EVERYTHING);
    let descriptor = BASE64_STANDARD.decode(serialized(&original)).unwrap();
    let json = r#"{"b":1,"byName":{"k":{}},"d":[1],"x":"2020-01-02T03:04:05Z","g":[{"y":2}],"[p.q.note]":"n"}"#;
    let payload = original.from_json(&[0], json).unwrap();
    let byte = prop_oneof![any::<u8>(), 0..20_u8, select(&b" .-09aZ_\\\"{}[];"[..])];
    check(150, vec((any::<Index>(), byte), 1..3), |edits| {
        let mutated = |bytes: &[u8]| {
            let mut bytes = bytes.to_vec();
            edits.iter().for_each(|(index, byte)| *index.get_mut(&mut bytes) = *byte);
            bytes
        };
        let lossy = |text: &str| String::from_utf8_lossy(&mutated(text.as_bytes())).into_owned();
        for text in [lossy(identity::EVERYTHING), BASE64_STANDARD.encode(mutated(&descriptor))] {
            let Ok(parsed) = ProtobufSchema::parse(&text, &[]) else {
                continue;
            };
            assert_eq!(schema(&parsed.print()).print(), parsed.print());
            assert_eq!(schema(&parsed.normalized()).print(), parsed.normalized());
            let _ =
                (serialized(&parsed), reads(&parsed, &original), parsed.to_json(&[0], &payload));
        }
        let _ =
            (original.to_json(&[0], &mutated(&payload)), original.from_json(&[0], &lossy(json)));
    });
}
