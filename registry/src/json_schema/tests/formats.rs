//! `format`, compared with the `jsonschema` crate on valid values and on all their neighbours.

use jsonschema::Draft;
use serde_json::{Value, json};

use super::schema;

#[rustfmt::skip]
const VALID: [(&str, &[&str]); 16] = [
    ("date", &["2024-02-29", "0000-12-31"]),
    ("date-time", &["2024-02-29T23:59:60Z", "1998-12-31t15:59:60.123456789012-08:00", "2001-01-01T20:00:00+23:59"]),
    ("duration", &["P1Y2M3DT4H5M6S", "P1M2D", "P1YT1H", "PT1M2S", "P4W"]),
    ("email", &["a.b@example.com", "\"a b\"@x", "\"\"@x", "a@[127.0.0.1]", "a@[IPv6:::1]"]),
    ("hostname", &["a-1.example.com", "1"]),
    ("ipv4", &["192.168.0.1"]),
    ("ipv6", &["::ffff:1.2.3.4"]),
    ("iri", &["http://ö.example/ü?ä#ß"]),
    ("iri-reference", &["../ü?ä"]),
    ("json-pointer", &["", "/a~0/~1"]),
    ("relative-json-pointer", &["0", "10#", "1/a~0"]),
    ("time", &["23:59:60Z", "00:29:60.5+00:30", "12:00:00-01:00"]),
    ("uri", &["https://u@[::1]:80/a%20b?c#d", "urn:a"]),
    ("uri-reference", &["", "//a/b", "a/b:c"]),
    ("uri-template", &["/a%20{b}", "{+a.b,c:1000,%41*}ü"]),
    ("uuid", &["2eb8aa08-AA98-11ea-b4aa-73b441d16380"]),
];

const CHARACTERS: &str = "01269aMSTZz -−+.:/~#%@*,[]{}\"\nü٣";

#[test]
fn the_library_gives_the_same_verdicts() {
    for (name, valid) in VALID {
        let ours = schema(&format!("{{'format':'{name}'}}"));
        let allows = |value: &Value| ours.validate(value.to_string().as_bytes()).is_ok();
        let options = jsonschema::options().with_draft(Draft::Draft202012);
        let options = options.should_validate_formats(true);
        let theirs = options.build(&json!({ "format": name })).unwrap();
        for text in valid {
            assert!(allows(&json!(text)), "{name}: {text}");
            for value in neighbours(text).map(Value::String) {
                assert_eq!(allows(&value), theirs.is_valid(&value), "{name}: {value}");
            }
        }
    }
}

/// The library also applies the rules of IDNA, which reserve hyphens in the third and fourth place.
#[test]
fn a_hostname_is_bounded_and_may_have_hyphens_within_a_label() {
    let hostname = schema("{'format':'hostname'}");
    let allows = |text: &str| super::validate(&hostname, &format!("'{text}'")).is_ok();
    assert!(allows("r3---edge.example.com"));
    let (label, name) = ("a".repeat(63), "a.".repeat(126) + "a");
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
