//! Tests of what is accepted, how it is printed, and which spellings are one schema.

use super::*;

/// Every construct of proto2, in the printed layout.
pub(super) const EVERYTHING: &str = r#"syntax = "proto2";
package p.q;

import "google/protobuf/descriptor.proto";
import public "google/protobuf/timestamp.proto";

option java_package = "a\"b\n";
option optimize_for = SPEED;

message M {
  reserved 9, 20 to 29;
  reserved "old";

  option (rule).limit = -0x10;
  option (rule).tags = "a";

  required int32 b = 2 [default = 0x10];
  optional bytes a = 1 [
    deprecated = true,
    default = "\000\377é",
    json_name = "A"
  ];
  map<string, N> by_name = 3;
  repeated double d = 4 [packed = true];
  optional E e = 7 [default = ONE];
  optional float f = 8 [default = -inf];

  oneof k {
    google.protobuf.Timestamp x = 5;
  }

  repeated group G = 6 {
    optional int32 y = 1;
  }

  extensions 100 to max;

  message N {
    option (rule) = {
      tags: [
        "x",
        "y"
      ],
      next: {
        ratio: 1.50,
        e: ONE
      }
    };
  }
}
message Rule {
  optional sint64 limit = 1;
  repeated string tags = 2;
  optional Rule next = 3;
  optional float ratio = 4;
  optional E e = 5;
}
enum E {
  reserved 5 to max;
  option allow_alias = true;
  ZERO = 0;
  ONE = 1 [deprecated = true];
  MINUS = -1;
  UNO = 1;
}

extend google.protobuf.MessageOptions {
  optional Rule rule = 50000;
}
extend M {
  optional string note = 100;
}

service S {
  rpc Get (M) returns (stream M.N);
  rpc Put (stream M) returns (M) {
    option deprecated = true;
  };
}
"#;

#[test]
fn text_is_printed_as_confluent_stores_it() {
    let text =
        "// A file.\nsyntax='proto3';option go_package='g';package p;enum E{Z=0;};import 'a.proto';
        message M{message N{}oneof k{int32 x=5;}/* b */int32 b=2;reserved 9;}";
    let stored = "syntax = \"proto3\";\npackage p;\n\nimport \"a.proto\";\n\noption go_package = \"g\";\n\nmessage M {\n  reserved 9;\n\n  \
        int32 b = 2;\n\n  oneof k {\n    int32 x = 5;\n  }\n\n  message N {}\n}\nenum E {\n  Z = 0;\n}\n";
    assert_eq!(schema(text).print(), stored);
    assert_eq!(schema(EVERYTHING).print(), EVERYTHING);
    let nested = proto3("message A { message B { int32 x = 1; message C {} } }").print();
    assert!(nested.contains("    int32 x = 1;\n  \n    message C {}\n"), "{nested}");
}

#[test]
fn spellings_are_one_schema_always_or_when_normalized_or_never() {
    let entry = "message M { repeated AEntry a = 1; message AEntry { option map_entry = true; string key = 1; M value = 2; } }";
    // Whether the printed texts are equal, and the normalized ones.
    let cases = [
        ("message M{int32 a=1;}", "message  M {\n// a\n int32 a = 1; /* b */ }", true, true),
        ("enum E { Z = 0; } message M {}", "message M {} enum E { Z = 0; }", true, true),
        ("message M { message N {} N n = 1; }", "message M { N n = 1; message N {} }", true, true),
        (
            "message M { int32 a = 1; int32 b = 2; }",
            "message M { int32 b = 2; int32 a = 1; }",
            false,
            true,
        ),
        (
            "option go_package = 'g'; option (x) = 1;",
            "option (x) = 1; option go_package = 'g';",
            false,
            true,
        ),
        ("option (x) = { a: 1, b: 2 };", "option (x) = { b: 2 a: 1 };", false, true),
        ("package p; message N { N n = 1; }", "package p; message N { .p.N n = 1; }", false, true),
        ("message M { map<string, M> a = 1; }", entry, false, true),
        ("message M { reserved 2, 1; }", "message M { reserved 1; reserved 2; }", false, true),
        ("message A {} message B {}", "message B {} message A {}", false, false),
        ("option (x) = 1;", "option (x) = 2;", false, false),
    ];
    for (a, b, is_printed_alike, is_normalized_alike) in cases {
        let first = proto3(a);
        let second = proto3(b);
        assert_eq!(first.print() == second.print(), is_printed_alike, "{a}");
        assert_eq!(first.normalized() == second.normalized(), is_normalized_alike, "{a}");
    }
}

#[test]
fn files_that_only_protoc_refuses_are_accepted() {
    for text in [
        "message M { int32 a = 1; int32 b = 1; }",
        "message M { int32 a = 1 [(unknown).b = 1, other = true]; }",
        "import 'missing.proto'; import '/etc/passwd'; message M {}",
        "message M { reserved 1; int32 a = 1; }",
        "enum E { option = 1; }",
    ] {
        let parsed = proto3(text);
        assert_eq!(schema(&parsed.normalized()).normalized(), parsed.normalized());
        schema(&serialized(&parsed));
    }
}

#[test]
fn a_refusal_says_what_is_wrong() {
    for (text, reason) in [
        ("message M { optional N n = 1; }", "unknown type 'N' in 'M'"),
        ("message M { optional google.protobuf.Any n = 1; }", "unknown type"),
        ("service S { rpc A (int32) returns (int32); }", "not a message"),
        ("edition = '2022';", "unknown edition '2022'"),
        ("edition = '2023'; message M { optional int32 a = 1; }", "field_presence"),
        ("edition = '2023'; export message M {}", "expected a declaration"),
        ("syntax = 'proto4';", "unknown syntax"),
        ("message M {\n  int32 a = 1; }", "line 2, column 3: expected 'optional'"),
        ("syntax = 'proto3'; message M { required int32 a = 1; }", "no required fields"),
        ("message M { optional int32 a = 0; }", "a field number must be"),
        ("message M { optional int32 a = 536870912; }", "a field number must be"),
        ("message M { map<float, M> a = 1; }", "needs a key"),
        ("message M { option map_entry = true; }", "needs a key"),
        ("message M {} enum M {}", "declared twice"),
        ("message M {} /* ", "but found '/'"),
        ("option a = 'b", "the string has no end"),
        (r#"{"type":"string"}"#, "expected a declaration"),
        ("nonsense", "neither .proto text nor"),
    ] {
        assert!(refusal(text).contains(reason), "{text}: {}", refusal(text));
    }
}

/// Generated code sends a descriptor, and must find the file that was registered as text.
#[test]
fn text_and_descriptors_normalize_alike() {
    let text = schema(EVERYTHING);
    for descriptor in [compiled(EVERYTHING, &[]), serialized(&text)] {
        assert_eq!(schema(&descriptor).normalized(), text.normalized());
    }
    assert_eq!(schema(&text.normalized()).print(), text.normalized());
    assert_eq!(text.formatted("resolved"), Ok(None));
}

#[test]
fn a_descriptor_is_stored_as_text_with_its_entry_messages() {
    let descriptor = compiled(
        "syntax = 'proto3'; message M { map<string, int32> a_b = 1; optional int32 c = 2; }",
        &[],
    );
    let stored = "syntax = \"proto3\";\n\nmessage M {\n  repeated .M.ABEntry a_b = 1;\n  optional int32 c = 2;\n\n  message ABEntry {\n    \
        option map_entry = true;\n  \n    string key = 1;\n    int32 value = 2;\n  }\n}\n";
    assert_eq!(schema(&descriptor).print(), stored);
}

#[test]
fn custom_options_of_a_descriptor_get_their_names_from_references() {
    let text = "syntax = 'proto3'; package o; import 'google/protobuf/descriptor.proto';
        extend google.protobuf.FieldOptions { repeated int32 levels = 5000; }";
    let references = [SchemaSource { name: "o.proto", text }];
    let own = "syntax = 'proto3'; import 'o.proto'; message M { int32 a = 1 [(o.levels) = 1, (o.levels) = -2]; }";
    let printed = ProtobufSchema::parse(&compiled(own, &references), &references).unwrap().print();
    assert!(printed.contains("[\n    (o.levels) = 1,\n    (o.levels) = -2\n  ]"), "{printed}");
}

#[test]
fn an_any_in_an_option_is_packed_as_protoc_packs_it() {
    let file = |value: &str| {
        proto3(&format!(
            "import 'google/protobuf/any.proto'; import 'google/protobuf/descriptor.proto'; message M {{ int32 a = 1; }}
             extend google.protobuf.FileOptions {{ google.protobuf.Any any = 5000; }} option (any) = {{ {value} }};"
        ))
    };
    let packed = file(r"type_url: 'type.googleapis.com/M' value: '\x08\x01'");
    assert_eq!(file("[type.googleapis.com/M] { a: 1 }").normalized(), packed.normalized());
}

#[test]
fn built_in_files_need_no_reference() {
    let google = "protobuf/any:Any protobuf/api:Api protobuf/descriptor:FileOptions protobuf/duration:Duration protobuf/empty:Empty
        protobuf/field_mask:FieldMask protobuf/source_context:SourceContext protobuf/struct:Struct protobuf/timestamp:Timestamp
        protobuf/type:Type protobuf/wrappers:BoolValue type/calendar_period:CalendarPeriod type/color:Color type/date:Date
        type/datetime:DateTime type/dayofweek:DayOfWeek type/decimal:Decimal type/expr:Expr type/fraction:Fraction type/interval:Interval
        type/latlng:LatLng type/localized_text:LocalizedText type/money:Money type/month:Month type/phone_number:PhoneNumber
        type/postal_address:PostalAddress type/quaternion:Quaternion type/timeofday:TimeOfDay";
    let mut text = "import 'confluent/meta.proto'; import 'confluent/types/decimal.proto'; import 'confluent/type/variant.proto';
        message M { confluent.type.Decimal d = 1 [(confluent.field_meta) = { params: [{ key: 'scale', value: '2' }], tags: 'PII' }];
        confluent.type.Variant v = 2; }"
        .to_owned();
    for (path, name) in google.split_whitespace().filter_map(|it| it.split_once(':')) {
        let (package, _) = path.split_once('/').unwrap();
        text += &format!(
            "import 'google/{path}.proto'; message {name} {{ google.{package}.{name} a = 1; }}"
        );
    }
    let parsed = proto3(&text);
    assert_eq!(parsed.to_json(&[0], &[]).unwrap(), "{}");
    assert!(schema(&serialized(&parsed)).print().contains("tags: \"PII\""));
}

#[test]
fn indexes_and_names_find_the_same_messages() {
    let parsed = proto3(
        "package p; import 'google/protobuf/any.proto'; message A {} message B { map<int32, A> m = 1; message C {} }",
    );
    assert_eq!(parsed.record_name(&[1, 0]), Some("p.B.C"));
    assert_eq!(parsed.record_name(&[2]), None);
    assert_eq!(parsed.indexes_of("p.B.C"), Some(vec![1, 0]));
    assert_eq!(parsed.indexes_of("A"), Some(vec![0]));
    assert_eq!(parsed.indexes_of("google.protobuf.Any"), None);
}
