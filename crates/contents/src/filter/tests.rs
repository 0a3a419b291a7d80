use std::sync::Arc;

use proptest::proptest;
use protocol::batch::BatchBuilder;
use registry::{
    framing::{SchemaId, prefix},
    schema::{ParsedSchema, SchemaType},
};

use super::*;
use crate::hit::ShownData;

const AVRO: &str = r#"{"type": "record", "name": "Event", "fields": [{"name": "note", "type": ["null", "string"]},
    {"name": "order", "type": ["null", {"type": "record", "name": "Order", "fields": [{"name": "id", "type": ["null", "long"]}]}]}]}"#;
const LOGICAL: &str = r#"{"type": "record", "name": "Sale", "fields": [
    {"name": "sum", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
    {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}}]}"#;
const PROTOBUF: &str = "syntax = \"proto3\"; message Order { int64 order_id = 1; }";

fn schema(id: SchemaId) -> Result<Arc<ParsedSchema>, String> {
    let (format, text) = match id {
        SchemaId::Id(1) => (SchemaType::Avro, AVRO),
        SchemaId::Id(2) => (SchemaType::Protobuf, PROTOBUF),
        SchemaId::Id(3) => (SchemaType::Avro, LOGICAL),
        _ => return Err("unknown".to_owned()),
    };
    Ok(Arc::new(ParsedSchema::parse(format, text, &[]).unwrap()))
}

fn encoded(id: i32, indexes: &[u32], json: &str) -> Vec<u8> {
    let payload = schema(SchemaId::Id(id)).unwrap().from_json(indexes, json);
    [prefix(id, indexes), payload.unwrap()].concat()
}

fn with_record<T>(value: Option<&[u8]>, look: impl FnOnce(&CandidateRecord<'_>) -> T) -> T {
    let mut builder = BatchBuilder::new();
    builder.push(0, Some(b"k 1"), value, &[(b"trace.id", Some(b"7f"))]);
    let records = builder.build().unwrap().records(usize::MAX).unwrap();
    let look_up = |_, id| schema(id);
    let schemas = ScanSchemas::new(&look_up);
    look(&CandidateRecord::new(records.views().next().unwrap().unwrap(), &schemas))
}

#[track_caller]
fn check(value: Option<&[u8]>, matching: &[&str], others: &[&str]) {
    for (filters, expected) in [(matching, true), (others, false)] {
        for text in filters {
            let filter = RecordFilter::parse(text).unwrap();
            let matches = with_record(value, |it| filter.matches(it));
            assert_eq!(matches, expected, "{text}");
        }
    }
}

fn shown(value: &[u8]) -> ShownData {
    with_record(Some(value), |it| it.value.as_ref().unwrap().show(HitDetail::Preview))
}

#[test]
fn texts_regexes_and_fields_find_json() {
    let value = br#"{"order":{"id":9007199254740993,"sum":-1.50},"items":[{"sku":"007"},{"sku":"b"}],"to":"M\u00fcller /a/b"}"#;
    let matching = [
        "",
        "Müller",
        "/a/b",
        r#""sku":"b""#,
        "7f AND k 1",
        r"/\d{16}/",
        "value.order.id = 9007199254740993",
        "value.order.id>9007199254740992 and value.order.sum = -15e-1",
        "value.order.sum < -1.49",
        "value.items.sku = b",
        "value.items[0].sku = 007",
        "value.items.sku != 7",
        "value.absent != 1 and header.absent != web and value.order != 1",
        "value.absent = null and value.order != null",
        "key = \"k 1\" and header.trace.id ~ /^7/ and header.other = null",
    ];
    let others = [
        "müller",
        "Müller and Meier",
        "value.order.id = 9007199254740992",
        "value.id = 9007199254740993",
        "value.items[0].sku = b",
        "value.items.sku = 7",
        "value.absent < 1 or value.absent ~ /^/",
        "value = null",
        "key = k",
    ];
    check(Some(value), &matching, &others);
    check(None, &["value = null"], &["value != null"]);
    check(Some(&4711_i64.to_be_bytes()), &["value = 4711"], &["value < 9"]);
}

#[test]
fn times_compare_by_their_meaning() {
    let value = br#"{"at":"2030-01-31T12:00:00.123Z","day":"2030-01-31","opens":"09:00:00.000","ms":1,"tag":"1-2-3"}"#;
    let matching = [
        "value.at >= 2030-01-31T12:00:00Z and value.at > 2030-01-31 and value.at < 2030-01-31T12:01",
        "value.at = 2030-01-31T13:00:00.123000+01:00",
        "value.at < \"2030-01-31 11:30-0100\"",
        "value.day = 2030-01-31T00:00Z and value.opens = 09:00",
    ];
    let others = [
        "value.at <= 2030-01-31T12:00:00Z",
        "value.ms < 2030-01-31",
        "value.opens < 2030-01-31",
        "value.tag = 0001-02-03",
    ];
    check(Some(value), &matching, &others);
}

#[test]
fn a_text_equals_only_its_own_spelling() {
    check(Some(b"1.10"), &["value = 1.10", "value != 1.1", "value < 2"], &["value = 1.1"]);
    check(Some(b"2030-01-31"), &["value < 2030-01-31T01:00"], &["value = 2030-01-31T00:00"]);
    check(
        Some(br#"{"text":"1.10","number":1.10}"#),
        &["value.number = 1.1"],
        &["value.text = 1.1"],
    );
}

#[test]
fn a_field_that_cannot_be_decoded_decides_nothing() {
    let others =
        ["value.id != 1", "value.id = null", "not value.id = 1", "not (value.id = 1 or x)"];
    let matching = ["value.id = 1 or 7f", "not (value.id = 1 and x)"];
    check(Some(b"\0\0\0\0\x09"), &matching, &others);
    check(Some(("[".repeat(200) + &"]".repeat(200)).as_bytes()), &matching, &others);
    check(Some(b"no JSON"), &others, &[]);
}

#[test]
fn a_text_that_looks_like_a_comparison_has_a_hint() {
    let hint = |text| RecordFilter::parse(text).unwrap().hint;
    for (text, meant) in [
        ("order.id=4711", "value.order.id=4711"),
        ("a and (items[0].sku = b)", "value.items[0].sku = b"),
        ("$.id >=4", "value.id >=4"),
    ] {
        assert!(hint(text).unwrap().ends_with(&format!("write {meant}.")), "{text}");
    }
    for text in ["\"id=4\"", "value.id=4", "aGk=", "aA==", "<b>", "hello!"] {
        assert_eq!(hint(text), None, "{text}");
    }
}

#[test]
fn and_binds_more_tightly_than_or() {
    let matching = [
        "4711 or 4712",
        "4712 OR 4711",
        "x and y or 4711",
        "4711 or x and y",
        "value = x or key = \"k 1\"",
    ];
    let others = ["4712 or 4713", "4711 and x or y", "\"4711 or 4712\""];
    check(Some(b"order 4711"), &matching, &others);
}

#[test]
fn parentheses_group_and_not_binds_most_tightly() {
    let matching = [
        "(4711 or 4712) and web",
        "4712 and not app",
        "NOT app and not(4711 or x)and(web)",
        "not web or 4712",
        "not not web",
        "( (key = \"k 1\" or x) and (value ~ (a|b)) )",
        "(header.trace.id = 7f) and (/web/) and (\"web\")",
        "not value.absent = 1",
    ];
    let others = [
        "(4712 or 4711) and app",
        "4712 and not web",
        "not (web or 4711)",
        "not web and 4711",
        "not (value != null)",
    ];
    check(Some(b"order 4712 by web"), &matching, &others);
}

#[test]
fn a_pasted_text_keeps_its_parentheses_and_quotes_keep_anything() {
    let matching = [
        "run(Job.java:7)",
        "(x or failed (code 5 ) in run(Job.java:7))",
        "nothing",
        "\"not found :)\"",
    ];
    let value = b"failed (code 5 ) in run(Job.java:7): nothing, not found :)";
    check(Some(value), &matching, &["run()"]);
}

#[test]
fn a_batch_that_has_a_text_may_have_records_without_it() {
    let may_match =
        |text| RecordFilter::parse(text).unwrap().may_match_within(b"4712 web 4712 app");
    assert!(may_match("4712 and not web") && may_match("not (web or app)"));
    assert!(!may_match("(4711 or 4713) and not x"));
}

#[test]
fn a_regex_that_was_given_up_is_not_negated() {
    let text = (0..900_000_u32).map(|at| b'a' + u8::from(at.count_ones() % 2 == 0));
    check(Some(&Vec::from_iter(text)), &["not /z/"], &["not /a[ab]{12000}c/"]);
}

#[test]
fn a_record_with_a_schema_is_searched_as_it_is_decoded() {
    let avro = encoded(1, &[], r#"{"note":null,"order":{"Order":{"id":{"long":4711}}}}"#);
    let matching = ["4711", "value.order.id = 4711", "value.note = null"];
    let others = ["value.order.id != 4711", "value.order.id = null"];
    check(Some(&avro), &matching, &others);
    let protobuf = encoded(2, &[0], r#"{"orderId":"9223372036854775807"}"#);
    let matching = ["value.order_id = 9223372036854775807", "value.orderId > 9223372036854775806"];
    check(Some(&protobuf), &matching, &["value.orderId < 10"]);
}

#[test]
fn whatever_a_page_shows_is_found() {
    let json = br#"{"customer":"AT\u0026T","path":"a\/b","id":4711}"#;
    check(
        Some(json),
        &["AT&T", "a/b", "/T&T/", r#""id": 4711"#, r#""customer": "AT&T""#],
        &["AT&X"],
    );
    check(Some(b"two\nlines"), &[r"two\nlines"], &[]);
    check(Some(b"\xff\x01\x02"), &["ff 01"], &["ff 02"]);
    check(
        Some(&encoded(2, &[0], "{}")),
        &["value.order_id = 0", "orderId"],
        &["value.order_id = null"],
    );
    for number in [&(-4711_i32).to_be_bytes()[..], &(-4711_i64).to_be_bytes()] {
        check(Some(number), &["4711", "value = -4711", "value < 0"], &["4712"]);
    }
    let like_a_schema = 1_700_000_000_000_i64.to_be_bytes();
    check(Some(&like_a_schema), &["value = 1700000000000"], &["value = 1"]);
    let logical = encoded(3, &[], r#"{"sum": "\u0004\u00e2", "at": 1000}"#);
    let matching =
        ["12.50", "value.sum = 12.5", "value.sum > 9", "value.at < 1970-01-02", "value.at = 1000"];
    check(Some(&logical), &matching, &["value.sum = 1250", "value.at > 1000"]);
    let exported =
        with_record(Some(&logical), |it| it.value.as_ref().unwrap().show(HitDetail::Export));
    assert_eq!(exported.text, r#"{"sum":12.50,"at":1000}"#);
}

#[test]
fn a_value_says_how_it_was_decoded_or_why_it_was_not() {
    let avro = encoded(1, &[], r#"{"note":null,"order":null}"#);
    for (value, format, text, failure) in [
        (&avro[..], "Avro", r#"{"note":null,"order":null}"#, None),
        (b"[1.50]", "JSON", "[1.50]", None),
        (b"{oops", "UTF-8", "{oops", None),
        (b"\xff\x01", "hex", "ff 01", None),
        (b"\0\0\0\0\x09", "hex", "00 00 00 00 09", Some("schema 9: unknown")),
    ] {
        let data = shown(value);
        let found = (data.format.name(), &*data.text, data.failure.as_deref());
        assert_eq!(found, (format, text, failure));
    }
    for long in ["€".repeat(6000).into_bytes(), vec![0xff; 6000]] {
        let data = shown(&long);
        assert!(data.is_cut && data.text.len() <= 16 << 10);
    }
}

#[test]
fn a_mistake_has_its_place() {
    for (text, wrong, reason) in [
        ("value.id 4711", "4711", "Expected one of"),
        ("value.id =", "", "Expected a value"),
        ("value.a = 1 nor value.b = 2", "nor", "Expected \"and\""),
        ("a or", "", "Expected a condition"),
        ("ä and", "", "Expected a condition"),
        ("key = \"a b", "\"a b", "The closing"),
        ("x and /a(/", "/a(/", "unclosed group"),
        ("value.items[x] = 1", "x]", "Expected an index"),
        ("order.id = 4711", "order.id", "as in value.order.id"),
        ("(order.id = 4711)", "order.id", "as in value.order.id"),
        ("or a", "or", "Expected a condition"),
        ("a and not", "", "Expected a condition"),
        ("(a or) and b", ")", "Expected a condition"),
        ("(a or b and c", "(a", "The closing )"),
        ("a or b) and c", ")", "no opening one"),
        ("(a or b) c", "c", "Expected \"and\""),
        ("web (a or b)", "(a", "before the parenthesis"),
        ("4712 not web", "not", "before this word"),
        ("web value.id = 1", "value.id", "before this word"),
        ("a && b", "&&", "Write \"and\""),
        ("a and !b", "!b", "Write \"not\""),
        ("key = (a or b)", "(a", "needs quotes"),
        ("(key =)", ")", "Expected a value"),
        (&*"not ".repeat(500), "not", "nests at most"),
        (&*["(a)"; 17].join(" or "), "a)", "at most 16 conditions"),
    ] {
        let mistake = RecordFilter::parse(text).unwrap_err();
        assert_eq!(&text[mistake.place.clone()], wrong, "{text}");
        assert!(mistake.message.contains(reason), "{text}: {mistake}");
    }
}

#[test]
fn an_exact_key_has_the_partitions_of_both_partitioners() {
    let likely = |text| RecordFilter::parse(text).unwrap().likely_partitions(1000);
    // The check value of CRC-32 is 3,421,780,262.
    let by_murmur2 = partitioner::of_key(b"123456789", 1000);
    assert_eq!(likely("key = 123456789"), [by_murmur2, 262]);
    assert_eq!(likely("a and (b or key = 123456789)"), [by_murmur2, 262]);
    assert!(likely("key != 1 and key.id = 1 and not key = 1").is_empty());
}

proptest! {
    #[test]
    fn any_text_is_a_filter_or_has_a_mistake(text in r#"(key|value|header|and|or|not|null|[() .\[\]"'/\\=!<~ä1e-]){0,12}"#) {
        match RecordFilter::parse(&text) {
            Ok(filter) => { with_record(Some(b"[{}]"), |it| filter.matches(it)); }
            Err(mistake) => assert!(text.get(mistake.place).is_some()),
        }
    }
}
