//! ISO 8601 durations, for `share.auto.offset.reset` and `--by-duration`.

const SECOND_NS: i128 = 1_000_000_000;

/// The milliseconds of `PnDTnHnMn.nS`, rounded down and saturated. `None` if `text` is not such a duration.
///
/// As in Java's `Duration.parse`, each number may have a sign, the fraction has at most nine digits, and the seconds must fit
/// an `i64`. Java also takes a sign before the `P`, a decimal comma and an empty fraction.
pub fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let rest = text
        .strip_prefix('P')
        .filter(|it| !it.is_empty() && !it.ends_with('T'))?;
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
    let seconds = i64::try_from(total_ns.div_euclid(SECOND_NS)).ok()?;
    let ms = i64::try_from(total_ns.div_euclid(1_000_000));
    time.is_empty()
        .then(|| ms.unwrap_or(seconds.saturating_mul(i64::MAX)))
}

fn whole_ns(number: &str, unit_seconds: i64) -> Option<i128> {
    let seconds = number.parse::<i64>().ok()?.checked_mul(unit_seconds)?;
    Some(i128::from(seconds) * SECOND_NS)
}

fn fraction_ns(digits: &str) -> Option<i128> {
    let is_fraction =
        (1..=9).contains(&digits.len()) && digits.bytes().all(|it| it.is_ascii_digit());
    format!("{digits:0<9}").parse().ok().filter(|_| is_fraction)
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
            ("PT0.123456789S", 123),
            ("PT+1H-1M", 3_540_000),
            ("PT-1.5S", -1500),
            ("PT-0.0001S", -1),
            ("PT9223372036854775807S", i64::MAX),
        ] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        let malformed = "P PT 1H P1H PT1D PT1S1M PTxS PT1 P1DT PT1.5M PT0.1234567891S PT1.-5S";
        let too_long = "P106751991167301D PT1M9223372036854775807S";
        for text in malformed.split(' ').chain(too_long.split(' ')).chain([""]) {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
