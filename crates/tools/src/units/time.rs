//! Points in time as people write them, in UTC unless they name a zone (pure).

use chrono::{NaiveDate, NaiveTime};

use super::span_ms;

const DAY_MS: i64 = 86_400_000;

/// Parses a time into milliseconds since the Unix epoch. A plain number is no time, because the caller may take it for an offset.
///
/// A time is a date such as `2026-11-21`, `2026-11-21T14:30` or `2026-11-21 14:30:00.000+01:00`, a duration before `now` such as `2h` or
/// `2h ago`, or one of `now`, `today` and `yesterday`. A day stands for its start.
///
/// The result is never negative, because Kafka gives negative times other meanings.
pub(crate) fn parse_time(text: &str, now: i64) -> Result<i64, String> {
    let today = now - now.rem_euclid(DAY_MS);
    let time = match text {
        "now" => Some(now),
        "today" => Some(today),
        "yesterday" => Some(today - DAY_MS),
        _ => date_and_time(text).map(|ms| ms.max(0)).or_else(|| parse_age(text, now).ok()),
    };
    time.ok_or_else(|| {
        format!("'{text}' is not a time such as 2026-11-21, 2026-11-21T14:30:00+01:00, yesterday, or 2h for two hours ago")
    })
}

/// Returns the time that lies a duration before `now`. The duration needs a unit.
pub(crate) fn parse_age(text: &str, now: i64) -> Result<i64, String> {
    let ms = span_ms(text.trim_suffix("ago").trim_end()).filter(|ms| 0 <= *ms);
    let time = ms.and_then(|ms| (i128::from(now) - ms).max(0).try_into().ok());
    time.ok_or_else(|| format!("'{text}' is not a duration such as 15m, 12h, 30d or PT1H30M"))
}

fn date_and_time(text: &str) -> Option<i64> {
    let (date, clock) = text.split_once(['T', ' ']).unwrap_or((text, "00:00"));
    let (clock, zone_ms) = zone(clock)?;
    Some(midnight_ms(date)? + time_of_day(clock)? - zone_ms)
}

/// Splits the zone off the end of a time.
fn zone(clock: &str) -> Option<(&str, i64)> {
    if let Some(clock) = clock.strip_suffix('Z') {
        return Some((clock, 0));
    }
    let Some(at) = clock.find(['+', '-']) else {
        return Some((clock, 0));
    };
    let (clock, zone) = clock.split_at(at);
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    let digits = zone[1..].replace(':', "");
    let (hours, minutes) = match digits.len() {
        2 => (number(&digits, 0..=18)?, 0),
        4 => (number(digits.get(..2)?, 0..=18)?, number(&digits[2..], 0..=59)?),
        _ => return None,
    };
    Some((clock, sign * (hours * 60 + minutes) * 60_000))
}

/// Returns the start of a day in UTC, in milliseconds since the epoch.
fn midnight_ms(date: &str) -> Option<i64> {
    let mut parts = date.splitn(3, '-');
    let year = number(parts.next()?, 1..=9999)?.try_into().ok()?;
    let month = number(parts.next()?, 1..=12)?.try_into().ok()?;
    let day = number(parts.next()?, 1..=31)?.try_into().ok()?;
    let midnight = NaiveDate::from_ymd_opt(year, month, day)?.and_time(NaiveTime::MIN);
    Some(midnight.and_utc().timestamp_millis())
}

fn time_of_day(clock: &str) -> Option<i64> {
    let mut parts = clock.split(':');
    let hours = number(parts.next()?, 0..=23)?;
    let minutes = number(parts.next()?, 0..=59)?;
    let seconds = parts.next().unwrap_or("0");
    let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    if parts.next().is_some() || 3 < fraction.len() {
        return None;
    }
    let seconds = number(seconds, 0..=59)?;
    let ms = number(&format!("{fraction:0<3}"), 0..=999)?;
    Some(((hours * 60 + minutes) * 60 + seconds) * 1000 + ms)
}

fn number(text: &str, range: std::ops::RangeInclusive<i64>) -> Option<i64> {
    let digits = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = text.parse().ok().filter(|_| digits)?;
    range.contains(&number).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2020-01-01T00:00:00Z
    const NEW_YEAR: i64 = 1_577_836_800_000;
    const NOW: i64 = NEW_YEAR + 3 * 3_600_000;

    #[test]
    fn times_are_utc_unless_they_name_a_zone() {
        for text in [
            "2020-01-01",
            "2020-01-01T00:00",
            "2020-01-01 00:00:00",
            "2020-01-01T00:00:00.000Z",
            "2020-01-01T02:00:00.000+0200",
            "2019-12-31T23:00:00.000-01:00",
            "today",
            "3h",
            "180m ago",
            "PT3H",
        ] {
            assert_eq!(parse_time(text, NOW), Ok(NEW_YEAR), "{text}");
        }
        for (text, expected) in [
            ("2024-02-29T12:34:56.789Z", 1_709_210_096_789),
            ("1969-12-31T23:59:59.999", 0),
            ("yesterday", NEW_YEAR - DAY_MS),
            ("now", NOW),
            ("100y", 0),
        ] {
            assert_eq!(parse_time(text, NOW), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_number_or_an_impossible_date_is_no_time() {
        for wrong in [
            "",
            "0",
            "1577836800000",
            "soon",
            "PT-1H",
            "2023-02-29",
            "2020-13-01T00:00:00.000",
            "2020-01-01T24:00:00.000",
            "2020-01-01T00",
            "2020-01-01T00:00:00.000+1",
            "2020-01-01T00:00:00.000+1é1",
            "2020-01-01-01T00:00:00",
            "2020-01-01T+1:00:00",
        ] {
            assert!(parse_time(wrong, NOW).is_err(), "{wrong}");
        }
    }
}
