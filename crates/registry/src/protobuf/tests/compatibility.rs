//! Confluent's verdicts.

use super::*;

/// `B`: the new schema reads old data. `F`: the old schema reads new data.
fn verdict(old: &ProtobufSchema, new: &ProtobufSchema) -> String {
    [(reads(new, old), "B"), (reads(old, new), "F")]
        .iter()
        .filter(|it| it.0)
        .map(|it| it.1)
        .collect()
}

#[test]
fn changes_of_a_message_have_confluents_verdicts() {
    let cases = [
        ("int32 a = 1;", "int32 a = 1; string b = 2;", "BF"),
        ("int32 a = 1;", "int32 b = 1;", "BF"),
        ("int32 a = 1;", "int32 a = 2;", "BF"),
        ("reserved 1;", "int32 a = 1;", "BF"),
        ("enum F { A = 0; B = 1; } F f = 1;", "enum F { C = 0; D = 2; } F f = 1;", "BF"),
        ("int32 a = 1;", "oneof k { int32 a = 1; int32 b = 2; }", "BF"),
        ("optional string a = 1;", "repeated string a = 1;", "BF"),
        ("optional bytes a = 1;", "repeated bytes a = 1;", "BF"),
        ("optional int32 a = 1;", "repeated int32 a = 1;", ""),
        // The old reader cannot read packed numbers, but Confluent compares only labels that are written.
        ("int32 a = 1;", "repeated int32 a = 1;", "BF"),
        ("", "message C {}", "B"),
        ("oneof k { int32 a = 1; }", "oneof k { int32 a = 1; int32 b = 2; }", "B"),
        ("int32 a = 1; int32 b = 2;", "oneof k { int32 a = 1; int32 b = 2; }", "F"),
        ("int32 a = 1; oneof k { int32 b = 2; }", "oneof k { int32 a = 1; int32 b = 2; }", ""),
        ("bytes a = 1;", "N a = 1;", ""),
        ("M a = 1;", "N a = 1;", ""),
        ("map<int32, N> a = 1;", "map<int64, N> b = 1;", "BF"),
        ("map<int32, N> a = 1;", "map<string, N> a = 1;", ""),
        ("map<int32, N> a = 1;", "repeated N a = 1;", ""),
        ("map<int32, N> a = 1;", "", "BF"),
    ];
    let file = |body| proto3(&format!("message M {{ {body} }} message N {{}}"));
    for (old, new, expected) in cases {
        assert_eq!(verdict(&file(old), &file(new)), expected, "{old} to {new}");
    }
}

#[test]
fn changes_of_a_file_have_confluents_verdicts() {
    for (old, new, expected) in [
        ("message A {} message B {}", "message B {} message A {}", "BF"),
        ("message A {}", "message A {} message B {}", "B"),
        ("message A {}", "message B {}", ""),
        ("package p; message A {}", "package q; message A {}", ""),
        ("message A {}", "message A { required string a = 1; }", ""),
        ("message A { optional int32 a = 1; }", "message A { required int32 a = 1; }", ""),
    ] {
        assert_eq!(verdict(&schema(old), &schema(new)), expected, "{old} to {new}");
    }
}

#[test]
fn a_type_changes_only_within_its_class() {
    let classes = [
        "int32 int64 uint32 uint64 bool E",
        "sint32 sint64",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "string bytes",
        "float",
        "double",
    ];
    let file = |ty| proto3(&format!("message M {{ {ty} a = 1; }} enum E {{ Z = 0; }}"));
    let all: Vec<_> = classes
        .iter()
        .flat_map(|class| class.split(' ').map(move |ty| (class, ty, file(ty))))
        .collect();
    for (class, ty, reader) in &all {
        for (other_class, other, writer) in &all {
            assert_eq!(reads(reader, writer), class == other_class, "{ty} reads {other}");
        }
    }
}

#[test]
fn the_comparison_looks_inside_references() {
    let with = |inner: &str| {
        let references = [
            SchemaSource { name: "b.proto", text: inner },
            SchemaSource {
                name: "a.proto",
                text: "import 'b.proto'; message A { optional B b = 1; optional A a = 2; }",
            },
        ];
        ProtobufSchema::parse("import 'a.proto'; message M { optional A a = 1; }", &references)
            .unwrap()
    };
    let old = with("message B { optional int32 x = 3; } message Unused {}");
    assert!(reads(&with("message B { optional int64 x = 3; }"), &old));
    let found =
        with("message B { optional string x = 3; }").incompatibilities(&old, &mut 100).unwrap();
    let expected = "{errorType:\"FIELD_SCALAR_KIND_CHANGED\", description:\"The field B.x at path '#/B/3' has a scalar type of another \
        encoding in the reader's schema\"}";
    assert_eq!(found, [expected]);
}
