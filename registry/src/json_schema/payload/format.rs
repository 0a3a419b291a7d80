//! The values of `format` that are checked. Each check takes linear time.

use std::{
    net::{Ipv4Addr, Ipv6Addr},
    sync::LazyLock,
};

use chrono::{DateTime, Timelike};
use email_address::EmailAddress;
use fluent_uri::{Iri, IriRef, Uri, UriRef};
use get_size2::GetSize;
use regex::Regex;
use uuid::fmt::Hyphenated;

type Check = fn(&str) -> bool;

/// `regex` is missing, because it would compile each such string of a payload. `idn-email` and `idn-hostname` would need the
/// tables of IDNA.
#[rustfmt::skip]
const FORMATS: [(&str, Check); 16] = [
    ("date",                  |text| is_date_time(&format!("{text}T00:00:00Z"))),
    ("date-time",             is_date_time),
    ("duration",              |text| DURATION.is_match(text)),
    ("email",                 is_email),
    ("hostname",              is_hostname),
    ("ipv4",                  |text| text.parse::<Ipv4Addr>().is_ok()),
    ("ipv6",                  |text| text.parse::<Ipv6Addr>().is_ok()),
    ("iri",                   |text| Iri::parse(text).is_ok()),
    ("iri-reference",         |text| IriRef::parse(text).is_ok()),
    ("json-pointer",          is_pointer),
    ("relative-json-pointer", is_relative_pointer),
    ("time",                  |text| is_date_time(&format!("2000-01-01T{text}"))),
    ("uri",                   |text| Uri::parse(text).is_ok()),
    ("uri-reference",         |text| UriRef::parse(text).is_ok()),
    ("uri-template",          |text| URI_TEMPLATE.is_match(text)),
    ("uuid",                  |text| text.parse::<Hyphenated>().is_ok()),
];

/// RFC 3339, appendix A.
static DURATION: LazyLock<Regex> = LazyLock::new(|| {
    let date = r"(\d+Y(\d+M(\d+D)?)?|\d+M(\d+D)?|\d+D)";
    let time = r"T(\d+H(\d+M(\d+S)?)?|\d+M(\d+S)?|\d+S)";
    Regex::new(&format!(r"(?-u)^P({date}({time})?|{time}|\d+W)$")).expect("a valid pattern")
});

/// RFC 6570, section 2.
static URI_TEMPLATE: LazyLock<Regex> = LazyLock::new(|| {
    let encoded = "%[[:xdigit:]]{2}";
    let literal = r#"[^\x00-\x20\x7F"%<>\\^`{|}]"#;
    let word = format!("([[:word:]]|{encoded})+");
    let variable = format!(r"{word}(\.{word})*(:[1-9][0-9]{{0,3}}|\*)?");
    let expression = format!(r"\{{[+#./;?&=,!@|]?{variable}(,{variable})*\}}");
    Regex::new(&format!("^({literal}|{encoded}|{expression})*$")).expect("a valid pattern")
});

#[derive(Debug, Clone, Copy, GetSize)]
pub(super) struct Format(usize);

impl Format {
    /// `None` for a name that is only an annotation.
    pub(super) fn named(name: &str) -> Option<Format> {
        let format = Format(FORMATS.iter().position(|(it, _)| *it == name)?);
        // Compiles the format's pattern. The first real check may run where there is no time for that.
        format.allows("");
        Some(format)
    }

    pub(super) fn name(self) -> &'static str {
        FORMATS[self.0].0
    }

    pub(super) fn allows(self, text: &str) -> bool {
        FORMATS[self.0].1(text)
    }
}

/// RFC 3339, section 5.6. chrono alone would also take a space for the `T`, Unicode's minus, and a leap second in any minute.
fn is_date_time(text: &str) -> bool {
    let Ok(time) = DateTime::parse_from_rfc3339(text).map(|it| it.naive_utc()) else {
        return false;
    };
    let is_leap_second = 1_000_000_000 <= time.nanosecond();
    let ends_the_day = (time.hour(), time.minute()) == (23, 59);
    text.is_ascii() && !text.contains(' ') && (!is_leap_second || ends_the_day)
}

/// RFC 5321, section 4.1.2.
fn is_email(text: &str) -> bool {
    // The library refuses this local part, which the RFC allows.
    if let Some(domain) = text.strip_prefix(r#"""@"#) {
        return is_email_domain(domain);
    }
    let address = text.parse::<EmailAddress>();
    address.is_ok_and(|it| it.local_part().is_ascii() && is_email_domain(it.domain()))
}

fn is_email_domain(text: &str) -> bool {
    let Some(address) = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')) else {
        return is_hostname(text);
    };
    match address.split_once(':') {
        Some((tag, ip)) => tag.eq_ignore_ascii_case("IPv6") && ip.parse::<Ipv6Addr>().is_ok(),
        None => address.parse::<Ipv4Addr>().is_ok(),
    }
}

/// RFC 1123, section 2.1.
fn is_hostname(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || it == b'-')
    };
    text.len() <= 253 && text.split('.').all(is_label)
}

/// RFC 6901.
fn is_pointer(text: &str) -> bool {
    let mut escapes = text.split('~').skip(1);
    text.is_empty() || text.starts_with('/') && escapes.all(|it| it.starts_with(['0', '1']))
}

fn is_relative_pointer(text: &str) -> bool {
    let rest = text.trim_start_matches(|it: char| it.is_ascii_digit());
    let levels = &text[..text.len() - rest.len()];
    let is_number = levels == "0" || !levels.is_empty() && !levels.starts_with('0');
    is_number && (rest == "#" || is_pointer(rest))
}
