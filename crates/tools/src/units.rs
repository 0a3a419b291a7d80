//! Durations, sizes and times as people write them: `30d`, `10GiB`, `2026-11-21` (pure).
//!
//! A plain number keeps the unit that Kafka gives it. A unit that people read in two ways is refused: `M` may be minutes or months, and `G`
//! a power of 1000 or of 1024.

mod time;

use std::time::Duration;

use bytesize::ParseOptions;

pub(crate) use self::time::{parse_age, parse_time};

/// The keys whose value is a number of bytes, although their names do not say so.
const SIZE_ENDINGS: [&str; 6] = [
    "buffer.size",
    "receive.size",
    "request.size",
    "batch.size",
    "buffer.memory",
    "throttled.rate",
];

/// Parses a duration into milliseconds: `500`, `30d`, `1h30m` or `PT1H30M`.
pub(crate) fn parse_ms<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    parse_duration(text, 1)
}

/// Works like [`parse_ms`], for a number of minutes.
pub(crate) fn parse_minutes<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    parse_duration(text, 60_000)
}

/// Works like [`parse_ms`], and refuses 0.
pub(crate) fn parse_positive_ms(text: &str) -> Result<u32, String> {
    parse_ms(text).and_then(|ms: u32| if ms == 0 { Err(out_of_range(text)) } else { Ok(ms) })
}

/// Works like [`parse_bytes`], for Java's `int`, and refuses a negative size.
pub(crate) fn parse_int_bytes(text: &str) -> Result<i32, String> {
    parse_bytes(text)
        .and_then(|size: i32| if size < 0 { Err(out_of_range(text)) } else { Ok(size) })
}

/// Parses a size into bytes: `1048576`, `10GiB` or `1.5MB`.
pub(crate) fn parse_bytes<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    number_or(text, || {
        let size = ParseOptions::default().reject_short_units().parse(text);
        let size = size.map_err(|_| format!("'{text}' is not a size such as 500MB or 10GiB"))?;
        Ok(size.as_u64().into())
    })
}

/// Returns the value of a setting, a quota or a client property as Kafka takes it. For `retention.ms`, `7d` becomes `604800000`.
///
/// Only a number with a unit is converted, and only if the key's name shows a duration or a size. The reader of the key checks the rest.
pub(crate) fn setting_value(key: &str, text: &str) -> Result<String, String> {
    let value = text.trim();
    let has_unit = value.starts_with(|it: char| it.is_ascii_digit())
        && value.ends_with(|it: char| it.is_ascii_alphabetic());
    let mut words = key.split(['.', '_']);
    let number: Result<i64, String> = match words.clone().next_back() {
        _ if !has_unit => return Ok(text.to_owned()),
        Some("ms") => parse_ms(value),
        Some("seconds" | "secs") => parse_duration(value, 1000),
        Some("minutes") => parse_minutes(value),
        Some("hours") => parse_duration(value, 3_600_000),
        _ if words.any(|it| it == "bytes" || it == "byte") => parse_bytes(value),
        _ if SIZE_ENDINGS.iter().any(|it| key.ends_with(it)) => parse_bytes(value),
        _ => return Ok(text.to_owned()),
    };
    number.map(|it| it.to_string()).map_err(|why| format!("Invalid value for {key}: {why}"))
}

/// Formats milliseconds exactly, as in `45d` or `1m 30s`.
pub(crate) fn format_ms(ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    // The library would count many days in months, which have no whole number of days.
    let rest = humantime::format_duration(Duration::from_millis(ms % DAY_MS));
    match (ms / DAY_MS, ms % DAY_MS) {
        (0, _) => rest.to_string(),
        (days, 0) => format!("{days}d"),
        (days, _) => format!("{days}d {rest}"),
    }
}

/// Parses a duration into a count of units that last `unit_ms` each.
fn parse_duration<T: TryFrom<i128>>(text: &str, unit_ms: i128) -> Result<T, String> {
    number_or(text, || match span_ms(text) {
        Some(ms) if ms % unit_ms == 0 => Ok(ms / unit_ms),
        Some(_) => Err(format!("'{text}' is not a multiple of {} s", unit_ms / 1000)),
        None => Err(format!("'{text}' is not a duration such as 500ms, 90s, 15m, 12h or 30d")),
    })
}

/// Returns the milliseconds of a duration that has units, or `None` for any other text.
fn span_ms(text: &str) -> Option<i128> {
    if let Some(ms) = config::duration_ms(text) {
        return Some(ms.into());
    }
    let is_clear = text.ends_with(char::is_alphabetic) && !text.contains('M');
    let duration = humantime::parse_duration(text).ok().filter(|_| is_clear)?;
    let is_whole = duration.subsec_nanos().is_multiple_of(1_000_000);
    duration.as_millis().try_into().ok().filter(|_| is_whole)
}

/// Returns a plain number as it is, and otherwise the result of `with_unit`.
fn number_or<T: TryFrom<i128>>(
    text: &str,
    with_unit: impl FnOnce() -> Result<i128, String>,
) -> Result<T, String> {
    let number = text.parse::<i128>().or_else(|_| with_unit())?;
    T::try_from(number).map_err(|_| out_of_range(text))
}

fn out_of_range(text: &str) -> String {
    format!("'{text}' is out of range")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_gets_the_number_of_the_unit_in_its_name() {
        for (key, text, expected) in [
            ("retention.ms", "30d", "2592000000"),
            ("retention.ms", " 1h 30m ", "5400000"),
            ("retention.ms", "1.5h", "5400000"),
            ("retention.ms", "-1", "-1"),
            ("retention.ms", "604", "604"),
            ("retention.ms", "soon", "soon"),
            ("log.retention.hours", "2w", "336"),
            ("offsets.retention.minutes", "1d", "1440"),
            ("quota.window.size.seconds", "2m", "120"),
            ("retention.bytes", "10GiB", "10737418240"),
            ("segment.bytes", "1.5 MB", "1500000"),
            ("producer_byte_rate", "1MiB", "1048576"),
            ("log.cleaner.io.max.bytes.per.second", "1KiB", "1024"),
            ("leader.replication.throttled.rate", "1kB", "1000"),
            ("group.max.size", "1KiB", "1KiB"),
            ("ssl.key.password", "30d", "30d"),
        ] {
            assert_eq!(setting_value(key, text).as_deref(), Ok(expected), "{key}={text}");
        }
    }

    #[test]
    fn a_value_that_is_ambiguous_inexact_or_too_large_is_refused() {
        for (key, text) in [
            ("retention.ms", "1M"),
            ("retention.ms", "10GiB"),
            ("retention.ms", "500us"),
            ("retention.ms", "999999999999y"),
            ("log.retention.hours", "90m"),
            ("retention.bytes", "10G"),
            ("retention.bytes", "7d"),
            ("retention.bytes", "99EiB"),
        ] {
            let err = setting_value(key, text).expect_err(text);
            assert!(err.contains(key) && err.contains(text), "{err}");
        }
        assert!(parse_ms::<i32>("30d").is_err());
        assert!(parse_ms::<u64>("-1").is_err());
        assert_eq!(parse_ms("PT1M"), Ok(60_000));
    }
}
