//! The check of payloads, and their JSON.

use super::*;

#[test]
fn a_payload_is_refused_with_the_path_of_its_fault() {
    let parsed = schema(
        "package p;
         message M {
           optional int32 a = 1; optional string s = 2; optional N n = 3; repeated fixed32 f = 4;
           optional group G = 5 { required bool b = 1; }
           extensions 6;
         }
         message N { required int32 r = 1; }
         extend M { optional string x = 6; }",
    );
    let cases: [(&[u8], &str); 19] = [
        (b"", ""),
        (b"\x08\x96\x01\x12\x02\xc3\xa9\x1a\x02\x08\x00", ""),
        (b"\x25abcd\x22\x08abcdefgh", ""),
        (b"\x2b\x08\x01\x2c", ""),
        (b"\x78\x01\x7a\x01\xff\x7b\x73\x74\x7c", ""),
        (b"\x0a\x00", "the wire type does not fit the field's type, at p.M.a"),
        (b"\x12\x01\xff", "a string is not UTF-8, at p.M.s"),
        (b"\x32\x01\xff", "a string is not UTF-8, at p.M.p.x"),
        (b"\x1a\x00", "a required field is missing, at p.M.n.r"),
        (b"\x2b\x2c", "a required field is missing, at p.M.g.b"),
        (b"\x22\x03abc", "the data ends inside a field, at p.M.f"),
        (b"\x12\x05a", "the data ends inside a field, at p.M"),
        (b"\x12\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "the data ends inside a field, at p.M"),
        (b"\x7b", "the data ends inside a field, at p.M"),
        (
            b"\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01",
            "a varint is longer than 10 bytes, at p.M",
        ),
        (b"\x00\x00", "a tag has an invalid field number, at p.M"),
        (b"\x0e", "a tag has an unknown wire type, at p.M"),
        (b"\x7c", "a group ends that did not begin, at p.M"),
        (b"\x7b\x73\x6c\x7c", "a group ends that did not begin, at p.M"),
    ];
    for (payload, expected) in cases {
        let reason = parsed.validate(&[0], payload).err().map(|it| it.to_string());
        assert_eq!(reason.unwrap_or_default(), expected, "{payload:x?}");
    }
    assert!(parsed.validate(&[2], b"").is_err());
}

#[test]
fn json_makes_the_round_trip() {
    let references = [
        SchemaSource { name: "b.proto", text: "syntax = 'proto3'; message B { sint32 z = 1; }" },
        SchemaSource { name: "a.proto", text: "import public 'b.proto'; import 'missing.proto';" },
    ];
    let text = "syntax = 'proto3'; import 'a.proto';
        import 'google/protobuf/timestamp.proto'; import 'google/protobuf/any.proto'; import 'google/protobuf/struct.proto';
        message M {
          uint64 big_one = 1; bytes b = 2; E e = 3; map<int32, B> m = 4; repeated float f = 5; optional int32 o = 6 [json_name = 'O'];
          google.protobuf.Timestamp t = 7; google.protobuf.Any any = 8; google.protobuf.Struct s = 9;
        }
        enum E { Z = 0; ONE = 1; }";
    let parsed = ProtobufSchema::parse(text, &references).unwrap();
    let json = concat!(
        r#"{"bigOne":"18446744073709551615","b":"/w==","e":"ONE","m":{"1":{"z":-1}},"f":[1.5,"NaN"],"O":0,"#,
        r#""t":"2020-01-02T03:04:05Z","any":{"@type":"type.googleapis.com/B","z":2},"s":{"k":[true,null]}}"#,
    );
    assert_eq!(parsed.to_json(&[0], &parsed.from_json(&[0], json).unwrap()).unwrap(), json);
    assert_eq!(parsed.from_json(&[0], r#"{"big_one":150}"#).unwrap(), b"\x08\x96\x01");
    for wrong in [r#"{"unknown":1}"#, r#"{"e":"TWO"}"#, "{} {}", "[]"] {
        assert!(parsed.from_json(&[0], wrong).is_err(), "{wrong}");
    }
}

#[test]
fn json_without_a_required_field_is_refused() {
    let parsed = schema(identity::EVERYTHING);
    assert!(parsed.from_json(&[0], "{}").unwrap_err().to_string().ends_with("at p.q.M.b"));
    let json = r#"{"b":1,"g":[{"y":2}],"[p.q.note]":"n"}"#;
    assert_eq!(parsed.to_json(&[0], &parsed.from_json(&[0], json).unwrap()).unwrap(), json);
}

#[test]
fn a_reserved_number_has_json_but_a_repeated_number_has_none() {
    let reserved = proto3("message M { reserved 1; int32 a = 1; }");
    assert_eq!(reserved.to_json(&[0], b"\x08\x01").unwrap(), r#"{"a":1}"#);
    let parsed = proto3("message M { int32 a = 1; int32 b = 1; }");
    assert_eq!(parsed.validate(&[0], b"\x08\x01"), Ok(()));
    assert!(parsed.to_json(&[0], b"").unwrap_err().to_string().contains("no JSON mapping"));
}
