//! ISO 8601 durations, for `share.auto.offset.reset` and `--by-duration`.

const SECOND_NS: i128 = 1_000_000_000;

/// The milliseconds of `PnDTnHnMn.nS`, rounded down and saturated. `None` if `text` is not such a duration.
///
/// As in Java's `Duration.parse`, each number may have a sign. Java also takes a sign before the `P`, a decimal comma and an empty
/// fraction. Numbers may be longer than Java allows, because stored settings have been accepted with them.
pub fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let rest = text.strip_prefix('P').filter(|it| !it.is_empty() && !it.ends_with('T'))?;
    let (days, mut time) = rest.split_once('T').unwrap_or((rest, ""));
    let mut total_ns = match days {
        "" => 0,
        days => whole_ns(days.strip_suffix('D')?, 86_400)?,
    };
    for (unit, unit_seconds) in [('H', 3600), ('M', 60), ('S', 1)] {
        let Some((number, after)) = time.split_once(unit) else {
            continue;
        };
        total_ns += match number.split_once('.').filter(|_| unit == 'S') {
            Some((whole, digits)) if whole.starts_with('-') => {
                whole_ns(whole, 1)? - fraction_ns(digits)?
            }
            Some((whole, digits)) => whole_ns(whole, 1)? + fraction_ns(digits)?,
            None => whole_ns(number, unit_seconds)?,
        };
        time = after;
    }
    let ms = total_ns.div_euclid(1_000_000);
    time.is_empty().then(|| saturated(ms))
}

fn whole_ns(number: &str, unit_seconds: i128) -> Option<i128> {
    let digits = number.trim_prefix(['+', '-']);
    let sign = if number.starts_with('-') { -1 } else { 1 };
    let count = is_number(digits).then(|| digits.parse().unwrap_or(i64::MAX))?;
    Some(sign * i128::from(count) * unit_seconds * SECOND_NS)
}

fn fraction_ns(digits: &str) -> Option<i128> {
    format!("{digits:0<9.9}").parse().ok().filter(|_| is_number(digits))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

fn saturated(number: i128) -> i64 {
    i64::try_from(number).unwrap_or(if number < 0 { i64::MIN } else { i64::MAX })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_days_hours_minutes_and_seconds_in_that_order() {
        for (text, ms) in [
            ("PT0S", 0),
            ("P1DT2H3M4.5S", 93_784_500),
            ("P7D", 604_800_000),
            ("pt90m", 5_400_000),
            ("PT1.001S", 1001),
            ("PT0.1234567891S", 123),
            ("PT+1H-1M", 3_540_000),
            ("PT-1.5S", -1500),
            ("PT-0.0001S", -1),
            ("P999999999999999D", i64::MAX),
            ("PT1M99999999999999999999S", i64::MAX),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        let malformed = "P PT 1H P1H PT1D PT1S1M PTxS PT1 P1DT PT1.5M PT1.-5S PT+-1S";
        for text in malformed.split(' ').chain([""]) {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
