//! The binary and the JSON encoding.

use super::*;

const ENUM: &str = "{'type':'enum','name':'n.E','symbols':['A','B']}";
const FIXED: &str = "{'type':'fixed','name':'F','size':2}";
const INTS: &str = "{'type':'array','items':'int'}";
const MAP: &str = "{'type':'map','values':'boolean'}";

#[test]
fn each_type_has_its_two_encodings() {
    let cases: &[(&str, &str, &[u8])] = &[
        ("'null'", "null", b""),
        ("'boolean'", "true", b"\x01"),
        ("'int'", "64", b"\x80\x01"),
        ("'int'", "-2147483648", b"\xff\xff\xff\xff\x0f"),
        ("'long'", "9223372036854775807", b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ("'long'", "-9223372036854775808", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ("'float'", "0.1", &0.1_f32.to_le_bytes()),
        ("'float'", "'-Infinity'", &f32::NEG_INFINITY.to_le_bytes()),
        ("'double'", "1.0E7", &1e7_f64.to_le_bytes()),
        ("'double'", "-1.5E-4", &(-1.5e-4_f64).to_le_bytes()),
        ("'double'", "'NaN'", &f64::NAN.to_le_bytes()),
        ("['bytes']", "{'bytes':'\\u0000ÿ'}", b"\x00\x04\x00\xff"),
        ("'string'", "'é\\n'", b"\x06\xc3\xa9\n"),
        (ENUM, "'B'", b"\x02"),
        (FIXED, "'ab'", b"ab"),
        (INTS, "[]", b"\x00"),
        (INTS, "[1,2]", b"\x04\x02\x04\x00"),
        (MAP, "{'a':true,'b':false}", b"\x04\x02a\x01\x02b\x00\x00"),
        ("['int','null']", "null", b"\x02"),
        ("['null','int']", "{'int':1}", b"\x02\x02"),
        (&format!("[{INTS},{ENUM}]"), "{'n.E':'A'}", b"\x02\x00"),
        (&field("['null','R']"), "{'a':{'R':{'a':null}}}", b"\x02\x00"),
    ];
    for (ty, text, payload) in cases {
        let schema = schema(ty);
        assert_eq!(schema.validate(payload), Ok(()), "{text}");
        assert_eq!(schema.to_json(payload), Ok(json(text)));
        assert_eq!(schema.from_json(&json(text)).as_deref(), Ok(*payload), "{text}");
    }
}

#[test]
fn an_array_may_come_in_several_blocks_with_or_without_sizes() {
    assert_eq!(schema(INTS).to_json(b"\x02\x02\x03\x04\x04\x06\x00").unwrap(), "[1,2,3]");
}

#[test]
fn a_bad_payload_is_refused_with_its_path() {
    let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    let cases: &[(&str, &[u8], &str)] = &[
        ("'int'", b"", "the payload ends early at $"),
        ("'int'", b"\x00\x00", "the value ends after 1 of the payload's 2 bytes"),
        ("'int'", b"\x80\x80\x80\x80\x10", "more than 32 bits"),
        ("'int'", b"\x80\x80\x80\x80\x80\x00", "more than 32 bits"),
        ("'long'", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x02", "more than 64 bits"),
        ("'boolean'", b"\x02", "neither 0 nor 1"),
        ("'double'", b"1234567", "ends early"),
        ("'string'", b"\x02\xff", "not UTF-8"),
        ("['bytes']", b"\x00\x01", "negative"),
        ("'string'", huge, "ends early"),
        (INTS, huge, "ends early at $[0]"),
        (&array("'null'"), huge, "too many values"),
        (INTS, b"\x01\x04\x02\x00", "a block's size"),
        (FIXED, b"a", "ends early"),
        (ENUM, b"\x04", "the enum has no symbol 2"),
        ("['null']", b"\x01", "the union has no branch -1"),
        (MAP, b"\x02\x02\xff\x00\x00", "not UTF-8"),
        (&field(&array(MAP)), b"\x04\x00\x02\x04k\n\x07", "neither 0 nor 1 at $.a[1].k\\n"),
    ];
    for (ty, payload, reason) in cases {
        assert_refused(schema(ty).validate(payload), reason);
        assert_refused(schema(ty).to_json(payload), reason);
    }
}

#[test]
fn input_may_leave_out_defaults_and_needless_wrappers() {
    let two = format!("[{},{}]", field("'int'"), record("S", "{'name':'b','type':'int'}"));
    let cases: &[(&str, &str, &str)] = &[
        ("['null','string','int']", "1", "{'int':1}"),
        ("['int','double']", "1.5", "{'double':1.5}"),
        (&format!("['null',{MAP}]"), "{'x':true}", "{'map':{'x':true}}"),
        (&two, "{'b':1}", "{'S':{'b':1}}"),
        ("'double'", "1", "1.0"),
        (&field("['null','int'],'default':null"), "{}", "{'a':null}"),
        (&field("['null','int','long'],'default':1"), "{}", "{'a':{'int':1}}"),
        (
            &field(&format!("['boolean',{MAP}],'default':{{'boolean':true}}")),
            "{}",
            "{'a':{'map':{'boolean':true}}}",
        ),
        (&field("'float','default':'NaN'"), "{}", "{'a':'NaN'}"),
    ];
    for (ty, input, output) in cases {
        let schema = schema(ty);
        assert_eq!(schema.to_json(&schema.from_json(&json(input)).unwrap()), Ok(json(output)));
    }
}

#[test]
fn bad_input_is_refused_with_its_path() {
    let cases: &[(&str, &str, &str)] = &[
        ("'int'", "2147483648", "expected int, found 2147483648 at $"),
        ("'long'", "1.5", "expected long"),
        ("'float'", "1e39", "expected float"),
        ("'double'", "'inf'", "expected double"),
        ("'bytes'", "'€'", "expected bytes"),
        (FIXED, "'a'", "expected F"),
        (ENUM, "'C'", "expected n.E"),
        ("['int','long']", "1", "needs a wrapper"),
        ("['int','long']", "null", "expected a branch of the union"),
        (&field("'int'"), "{}", "missing at $.a"),
        (&field("'int'"), "{'a':1,'b':1}", "no such field at $.b"),
        (
            &field(&format!("['null',{INTS}]")),
            "{'a':[1,[]]}",
            "expected int, found an array at $.a[1]",
        ),
    ];
    for (ty, input, reason) in cases {
        assert_refused(schema(ty).from_json(&json(input)), reason);
    }
}
