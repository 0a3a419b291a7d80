//! Which Protobuf files are admitted, and which are found.

use registry::schema::{ParsedSchema, SchemaType};

use crate::*;

fn proto(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

/// Generated code has a map's entry among the nested messages, at the place of the map.
#[test]
fn a_look_up_finds_no_file_whose_messages_have_other_indexes() {
    let (created, entry) = (
        "message Created {}",
        "message TagsEntry { option map_entry = true; string key = 1; string value = 2; }",
    );
    let file = |body: &str| format!("syntax = 'proto3'; message Order {{ {body} }}");
    let mut registry = Registry::default();
    let source = file(&format!("map<string, string> tags = 1; {created}"));
    registry.register("s", &proto(&source)).unwrap();
    for (nested, expected) in [([created, entry], Ok((1, 1))), ([entry, created], Err(40403))] {
        let text = file(&format!("repeated TagsEntry tags = 1; {}", nested.concat()));
        let schema = ParsedSchema::parse(SchemaType::Protobuf, &text, &[]).unwrap();
        for generated in [text, schema.formatted("serialized").unwrap().unwrap()] {
            assert_eq!(registry.look_up("s", &proto(&generated)), expected);
        }
    }
}

#[rustfmt::skip]
const REFUSED_BY_PROTOC: &[(&str, &str)] = &[
    ("message M { int32 a = 1; oneof o { int32 b = 1; } }", "the number 1 twice"),
    ("message M { int32 a = 1; string a = 2; }", "'a' twice"),
    ("message M { int32 a = 1; message a {} }", "'a' twice"),
    ("message M { int32 a = 19000; }", "19000"),
    ("message M { reserved 1 to 3; int32 a = 2; }", "reserved"),
    ("message M { reserved 'a'; int32 a = 2; }", "reserved"),
    ("message M { reserved 1 to 3, 3; }", "overlap"),
    ("message M { reserved 3 to 1; }", "ends before"),
    ("message M { oneof o {} }", "no field"),
    ("message M { extensions 1 to 5; }", "proto3"),
    ("enum E { A = 0; } enum F { A = 0; }", "'A' twice"),
    ("enum E { A = 0; B = 0; }", "allow_alias"),
    ("enum E { A = 1; }", "zero"),
    ("enum E { reserved 1; A = 0; B = 1; }", "reserved"),
    ("message M {} service M {}", "'M' twice"),
    ("option java_package = 5;", "java_package"),
    ("option optimize_for = FAST;", "optimize_for"),
    ("option go_package = 'a'; option go_package = 'b';", "twice"),
    ("message M { int32 a = 1 [deprecated = 'yes']; }", "deprecated"),
    ("message M { int32 a = 1 [json_name = 1]; }", "json_name"),
    ("message M { int32 a = 1 [default = 1]; }", "default"),
    ("message M { string a = 1 [packed = true]; }", "packed"),
    ("import 'confluent/meta.proto'; message M { option (confluent.message_meta) = { doc: 1 }; }", "message_meta"),
    ("import 'google/protobuf/descriptor.proto'; extend google.protobuf.FileOptions { int32 a = 1; }", "extension"),
];

#[test]
fn a_file_that_protoc_refuses_is_not_admitted_but_still_served_and_found() {
    for (body, reason) in REFUSED_BY_PROTOC {
        let mut registry = Registry::default();
        let schema = proto(&format!("syntax = 'proto3'; {body}"));
        let line = format!("POST /subjects/s/versions {schema}");
        assert_eq!(registry.call(&line), Err(42201), "{body}");
        let message = registry.message(&line);
        assert!(message.contains(reason), "{body}: {message}");

        registry.ok(r#"PUT /mode {"mode":"IMPORT"}"#);
        let imported = with(schema.clone(), json!({"id": 7}));
        assert_eq!(registry.register("s", &imported), Ok((7, 1)), "{body}");
        registry.ok("DELETE /mode");
        assert_eq!(registry.register("s", &schema), Ok((7, 1)), "{body}");
        registry.ok("GET /schemas/ids/7?format=serialized");
    }
}

#[test]
fn a_file_of_an_edition_follows_its_proto3_version() {
    for edition in ["2023", "2024"] {
        let mut registry = Registry::default();
        let old = proto("syntax = 'proto3'; message M { optional int32 a = 1; }");
        assert_eq!(registry.register("s", &old), Ok((1, 1)));
        let of = |field| proto(&format!("edition = '{edition}'; message M {{ {field} }}"));
        assert_eq!(registry.register("s", &of("int32 a = 1;")), Ok((2, 2)));
        let required = of("int32 a = 1; int32 b = 2 [features.field_presence = LEGACY_REQUIRED];");
        assert_eq!(registry.register("s", &required), Err(40901));
        let descriptor = &registry.ok("GET /schemas/ids/2?format=serialized")["schema"];
        let generated = proto(descriptor.as_str().unwrap());
        assert_eq!(registry.look_up("s", &generated), Ok((2, 2)));
    }
}
