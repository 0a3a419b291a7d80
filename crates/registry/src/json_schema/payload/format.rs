//! The values of `format` that are checked. Each check takes linear time.
//!
//! Confluent's Java serializer validates with everit-org/json-schema, which is laxer than the RFCs in places: it takes February 30 in a
//! `date-time`, and `[` or `ö` in a `uri`. A check here passes what that library passes, and what the format's RFC does. A refusal is
//! therefore certain, and a pass is not.

use std::{net::Ipv4Addr, sync::LazyLock};

use chrono::NaiveDate;
use get_size2::GetSize;
use regex::Regex;

use crate::json_schema::resolver::Draft;

type Check = fn(&str) -> bool;

/// Each format with the first draft that checks it so. A later row replaces an earlier one.
///
/// everit knows no `duration`, `uuid`, `iri`, `iri-reference`, `idn-email` and `idn-hostname`, and takes almost any
/// `uri-template`. `regex` is missing, because it would compile each such string of a payload.
#[rustfmt::skip]
const FORMATS: [(&str, Draft, Check); 12] = [
    ("date",                  Draft::Seven, is_date),
    ("date-time",             Draft::Four,  |text| DATE_TIME.is_match(text)),
    ("email",                 Draft::Four,  is_email),
    ("hostname",              Draft::Four,  is_hostname),
    ("ipv4",                  Draft::Four,  |text| text.parse::<Ipv4Addr>().is_ok()),
    ("ipv6",                  Draft::Four,  is_ipv6),
    ("json-pointer",          Draft::Six,   is_pointer),
    ("relative-json-pointer", Draft::Seven, is_relative_pointer),
    ("time",                  Draft::Seven, |text| TIME.is_match(text)),
    ("uri",                   Draft::Four,  |text| URI_REFERENCE.is_match(text)),
    ("uri",                   Draft::Six,   |text| URI_REFERENCE.is_match(text) && is_absolute(text)),
    ("uri-reference",         Draft::Six,   |text| URI_REFERENCE.is_match(text)),
];

/// The syntax of RFC 3339, section 5.6, with Java's signed years and its `24:00:00`.
const DATE_SYNTAX: &str = r"(\d{4}|[+-]\d{4,})-(0[1-9]|1[0-2])-(0[1-9]|[12]\d|3[01])";
const TIME_SYNTAX: &str =
    r"(([01]\d|2[0-3]):[0-5]\d:([0-5]\d|60)|24:00:00)(\.\d+)?([Zz]|[+-][0-5]\d:[0-5]\d)";

static DATE: LazyLock<Regex> = LazyLock::new(|| whole(&format!("(?-u){DATE_SYNTAX}")));
static TIME: LazyLock<Regex> = LazyLock::new(|| whole(&format!("(?-u){TIME_SYNTAX}")));
static DATE_TIME: LazyLock<Regex> =
    LazyLock::new(|| whole(&format!("(?-u){DATE_SYNTAX}[Tt]{TIME_SYNTAX}")));

/// The characters of `java.net.URI`. A `%` begins an escape, or the zone of an IPv6 address.
static URI_REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
    let plain = r##"[^\x00-\x20\x7F"#%<>\\^`{|}]"##;
    let part = format!(r"({plain}|%[[:xdigit:]]{{2}}|\[[[:xdigit:]:.]+%[[:word:].]+\])*");
    whole(&format!("{part}(#{part})?"))
});

/// The part of an email address before its `@`: words with dots between them, each quoted or with its special characters escaped.
static LOCAL_PART: LazyLock<Regex> = LazyLock::new(|| {
    let word = r#"(([^\x00-\x20\x7F()<>@,;:\\".\[\]]|\\.)+|"(\\"|[^"])*")"#;
    whole(&format!(r"{word}(\.{word})*"))
});

#[derive(Debug, Clone, Copy, GetSize)]
pub(super) struct StringFormat(usize);

impl StringFormat {
    /// Returns `None` for a name that is only an annotation in this draft.
    pub(super) fn named(name: &str, draft: Draft) -> Option<Self> {
        let row = FORMATS.iter().rposition(|it| it.0 == name && it.1 <= draft);
        let format = Self(row.filter(|_| draft < Draft::Modern)?);
        // This call compiles the format's pattern, because the first real check may run where there is no time for that.
        format.allows("a@b");
        Some(format)
    }

    pub(super) fn name(self) -> &'static str {
        FORMATS[self.0].0
    }

    pub(super) fn allows(self, text: &str) -> bool {
        FORMATS[self.0].2(text)
    }
}

fn whole(pattern: &str) -> Regex {
    Regex::new(&format!("^({pattern})$")).expect("a valid pattern")
}

/// chrono's years end long before Java's, so the day of a signed year is not looked up.
fn is_date(text: &str) -> bool {
    DATE.is_match(text) && (text.starts_with(['+', '-']) || text.parse::<NaiveDate>().is_ok())
}

fn is_email(text: &str) -> bool {
    text.rsplit_once('@').is_some_and(|(local_part, domain)| {
        let is_address = domain.starts_with('[') && domain.ends_with(']');
        LOCAL_PART.is_match(local_part) && (is_address || is_hostname(domain))
    })
}

/// Checks a name by RFC 1123, section 2.1, with or without the root's dot. A name beyond ASCII would need the tables of IDNA, so it only
/// must not have the separators of a URL.
fn is_hostname(text: &str) -> bool {
    if !text.is_ascii() {
        return !text.contains([' ', '/', ':', '@']);
    }
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    let name = text.trim_suffix('.');
    name.len() <= 253 && name.split('.').all(is_label)
}

/// Whether the text is an IPv6 address as everit takes it, with a zone or a prefix length. A group may be blank, or any Java number.
fn is_ipv6(text: &str) -> bool {
    let address = text.split(['%', '/']).next().unwrap_or_default();
    let is_inside =
        |it: char| it.is_ascii_hexdigit() || ":.+-".contains(it) || !it.is_ascii_graphic();
    address.chars().all(is_inside) && (address.contains("::") || 6 <= address.matches(':').count())
}

/// Whether the text is a JSON pointer (RFC 6901).
fn is_pointer(text: &str) -> bool {
    let mut escapes = text.split('~').skip(1);
    text.is_empty() || text.starts_with('/') && escapes.all(|it| it.starts_with(['0', '1']))
}

/// Whether the text is a relative JSON pointer. Its escapes are not checked, because everit does not check them.
fn is_relative_pointer(text: &str) -> bool {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let levels = &text[..text.len() - rest.len()];
    let is_number = levels == "0" || !levels.is_empty() && !levels.starts_with('0');
    is_number && (matches!(rest, "" | "#") || rest.starts_with('/'))
}

/// Whether a URI reference begins with a scheme or with a host.
fn is_absolute(text: &str) -> bool {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_alphanumeric() || "+-.".contains(it));
    text.starts_with("//")
        || text.starts_with(|it: char| it.is_ascii_alphabetic()) && rest.starts_with(':')
}
