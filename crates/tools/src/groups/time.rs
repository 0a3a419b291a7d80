//! Points and spans of time as the reset of offsets takes them: ISO 8601, in UTC unless a zone is named (pure).

use chrono::{NaiveDate, NaiveTime};
use config::duration_ms;

/// Parses a time such as `2026-11-21T14:30:00.000` into milliseconds since the Unix epoch. It may end with `Z`, `+01`, `+0100` or `+01:00`.
pub(crate) fn parse_datetime(text: &str) -> Result<i64, String> {
    let Some((date, clock)) = text.split_once('T') else {
        return Err(
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format"
                .to_owned(),
        );
    };
    let parsed = || {
        let (clock, zone_ms) = zone(clock)?;
        Some(midnight_ms(date)? + time_of_day(clock)? - zone_ms)
    };
    parsed().ok_or_else(|| {
        format!("Unparseable date: \"{text}\" (YYYY-MM-DDThh:mm:ss.sss is expected)")
    })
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
    let seconds = parts.next()?;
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

/// Parses a duration such as `P1DT2H3M4.5S` into milliseconds. Any of its parts may be left out.
pub(super) fn parse_duration(text: &str) -> Result<i64, String> {
    duration_ms(text).ok_or_else(|| {
        format!(
            "Text cannot be parsed to a Duration: {text} (PnDTnHnMnS is expected, as in PT1H30M)"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_utc_unless_they_name_a_zone() {
        assert_eq!(parse_datetime("1970-01-01T00:00:00.000"), Ok(0));
        assert_eq!(parse_datetime("2020-01-01T00:00:00.000"), Ok(1_577_836_800_000));
        assert_eq!(parse_datetime("2020-01-01T00:00:00"), Ok(1_577_836_800_000));
        assert_eq!(parse_datetime("2020-01-01T02:00:00.000+0200"), Ok(1_577_836_800_000));
        assert_eq!(parse_datetime("2019-12-31T23:00:00.000-01:00"), Ok(1_577_836_800_000));
        assert_eq!(parse_datetime("2024-02-29T12:34:56.789Z"), Ok(1_709_210_096_789));
        assert_eq!(parse_datetime("1969-12-31T23:59:59.999"), Ok(-1));
        for wrong in [
            "2023-02-29T00:00:00.000",
            "2020-13-01T00:00:00.000",
            "2020-01-01T24:00:00.000",
            "2020-01-01T00:00",
            "2020-01-01T00:00:00.000+1",
            "2020-01-01T00:00:00.000+1é1",
            "2020-01-01-01T00:00:00",
            "2020-01-01T+1:00:00",
        ] {
            assert!(parse_datetime(wrong).is_err(), "{wrong}");
        }
        assert!(parse_datetime("soon").unwrap_err().contains("does not contain a 'T'"));
    }
}
