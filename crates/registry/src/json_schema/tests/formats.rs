//! `format`, compared with the libraries of Confluent's Java serializer, and with the RFCs as the `jsonschema` crate has them.

use jsonschema::Draft;
use serde_json::{Value, json};

use super::{parse, schema, validate};

const DRAFTS: [&str; 5] = [
    "http://json-schema.org/draft-04/schema#",
    "http://json-schema.org/draft-06/schema#",
    "http://json-schema.org/draft-07/schema#",
    "https://json-schema.org/draft/2019-09/schema",
    "https://json-schema.org/draft/2020-12/schema",
];

#[rustfmt::skip]
const VALID: [(&str, &[&str]); 11] = [
    ("date", &["2024-02-29", "0000-12-31"]),
    ("date-time", &["2024-02-29T23:59:60Z", "1998-12-31t15:59:60.123456789012-08:00", "2001-01-01T20:00:00+23:59"]),
    ("email", &["a.b@example.com", "\"a b\"@x", "\"\"@x", "a@[127.0.0.1]", "a@[IPv6:::1]"]),
    ("hostname", &["a-1.example.com", "1"]),
    ("ipv4", &["192.168.0.1"]),
    ("ipv6", &["::ffff:1.2.3.4"]),
    ("json-pointer", &["", "/a~0/~1"]),
    ("relative-json-pointer", &["0", "10#", "1/a~0"]),
    ("time", &["23:59:60Z", "00:29:60.5+00:30", "12:00:00-01:00"]),
    ("uri", &["https://u@[::1]:80/a%20b?c#d", "urn:a"]),
    ("uri-reference", &["", "//a/b", "a/b:c"]),
];

const CHARACTERS: &str = "01269aMSTZz -−+.:/~#%@*,[]{}\"\nü٣";

#[test]
fn each_draft_accepts_what_the_java_serializer_accepts() {
    let lines = include_str!("formats.txt").lines();
    for line in lines.filter(|it| !it.starts_with('#')) {
        let (verdicts, rest) = line.split_once(' ').unwrap();
        let (name, value) = rest.split_once(' ').unwrap();
        for (draft, verdict) in DRAFTS.iter().zip(verdicts.chars()) {
            let ours = schema(&format!("{{'$schema':'{draft}','format':'{name}'}}"));
            let is_accepted = ours.validate(value.as_bytes()).is_ok();
            assert_eq!(is_accepted, verdict != 'n', "{draft}: {line}");
        }
    }
}

#[test]
fn a_reference_adds_no_format_to_those_of_the_root() {
    let date = format!("{{'$schema':'{}','format':'date'}}", DRAFTS[2]);
    for (root, is_checked) in [
        ("'title':'Draft 7'", true),
        ("DRAFT_4", false),
        ("MODERN", false),
        ("'$schema':'http://json-schema.org/schema#'", false),
    ] {
        let schema = parse(&format!("{{{root},'$ref':'d'}}"), &[("d", &date)]).unwrap();
        assert_eq!(validate(&schema, "'soon'").is_err(), is_checked, "{root}");
    }
}

/// In Java, `1.2.3.4` is no hostname.
#[test]
fn a_passed_format_is_never_the_reason_for_a_refusal() {
    #[rustfmt::skip]
    let cases = [
        ("{'oneOf':[{'format':'hostname'},{'format':'ipv4'}]}", "'a b'"),
        ("{'oneOf':[{'format':'hostname'},{'maxLength':7},{'maxLength':1}]}", "'a'"),
        ("{'not':{'anyOf':[{'maxLength':1},{'format':'hostname'}]}}", "'a'"),
        ("{'if':{'format':'hostname'},'then':{'maxLength':1},'else':{'minLength':7}}", "'ab'"),
    ];
    for (text, invalid) in cases {
        let schema = schema(text);
        assert_eq!(validate(&schema, "'1.2.3.4'"), Ok(()), "{text}");
        assert!(validate(&schema, invalid).is_err(), "{text}");
    }
}

#[test]
fn what_the_rfc_of_a_format_allows_is_accepted() {
    for (name, valid) in VALID {
        let ours = schema(&format!("{{'format':'{name}'}}"));
        let allows = |value: &Value| ours.validate(value.to_string().as_bytes()).is_ok();
        let options = jsonschema::options().with_draft(Draft::Draft202012);
        let options = options.should_validate_formats(true);
        let theirs = options.build(&json!({ "format": name })).unwrap();
        for text in valid {
            assert!(allows(&json!(text)), "{name}: {text}");
            for value in neighbours(text).map(Value::String) {
                assert!(allows(&value) || !theirs.is_valid(&value), "{name}: {value}");
            }
        }
    }
}

#[test]
fn a_hostname_is_bounded() {
    let hostname = schema("{'format':'hostname'}");
    let allows = |text: &str| validate(&hostname, &format!("'{text}'")).is_ok();
    let label = "a".repeat(63);
    let name = "a.".repeat(126) + "a";
    assert!(allows(&label) && allows(&name));
    assert!(!allows(&(label + "a")) && !allows(&(name + "a")));
}

/// The texts with one character more, less or replaced, and those with two less.
fn neighbours(text: &str) -> impl Iterator<Item = String> {
    let starts = text.char_indices().map(|(at, _)| at).chain([text.len()]);
    starts.flat_map(move |at| {
        let (head, tail) = text.split_at(at);
        let without = move |count| tail.chars().skip(count).collect::<String>();
        let changed = CHARACTERS
            .chars()
            .flat_map(move |new| [0, 1].map(|count| format!("{head}{new}{}", without(count))));
        changed.chain([1, 2].map(|count| format!("{head}{}", without(count))))
    })
}
