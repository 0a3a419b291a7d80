//! Numbers and times as people read them.

use chrono::DateTime;
use network::clock;

use super::Sentence;

const DAY_MS: i64 = 86_400_000;

/// Formats a number exactly, as in `1,234`.
pub(crate) fn count(count: i64) -> String {
    let digits = count.unsigned_abs().to_string();
    let mut text = String::from(if count < 0 { "-" } else { "" });
    for (at, digit) in digits.char_indices() {
        if 0 < at && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a size, as in `1.5 MiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    size(bytes as f64)
}

/// Formats a rate, as in `1.2k/s`.
pub(crate) fn rate(per_second: f64) -> String {
    rounded(per_second) + "/s"
}

/// Formats a rate of bytes, as in `1.5 MiB/s`.
pub(crate) fn byte_rate(bytes_per_second: f64) -> String {
    size(bytes_per_second) + "/s"
}

/// Formats a duration by its two largest units, as in `3 min 5 s`. A negative one, which the clocks of two nodes can give, is 0.
pub(crate) fn duration(ms: i64) -> String {
    const UNITS: [(i64, &str); 4] = [(DAY_MS, "d"), (3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let mut units = UNITS.into_iter().skip_while(|(size, _)| ms < *size);
    match (units.next(), units.next()) {
        (None, _) => format!("{} ms", ms.max(0)),
        (Some((size, unit)), Some((part, small))) if part <= ms % size => {
            format!("{} {unit} {} {small}", count(ms / size), ms % size / part)
        }
        (Some((size, unit)), _) => format!("{} {unit}", count(ms / size)),
    }
}

/// Formats a time in UTC, with the date unless it is today. A negative time is Kafka's "none", and becomes a dash.
pub(crate) fn time(ms_since_epoch: i64) -> Sentence {
    if ms_since_epoch < 0 {
        return sentence! { [Muted: "–"] };
    }
    let Some(time) = DateTime::from_timestamp_millis(ms_since_epoch) else {
        return sentence! { (ms_since_epoch) " ms" };
    };
    let format = if ms_since_epoch / DAY_MS == clock::now() / DAY_MS {
        "%H:%M:%S"
    } else {
        "%Y-%m-%d %H:%M:%S"
    };
    sentence! { [Time(time.format("%Y-%m-%dT%H:%M:%S%.3fZ")): (time.format(format))] }
}

/// Formats a number briefly, as in `1.2k`.
pub(super) fn rounded(value: f64) -> String {
    scaled(value, 1000.0, &["", "k", "M", "G", "T"])
}

pub(super) fn size(bytes: f64) -> String {
    let units = [" B", " KiB", " MiB", " GiB", " TiB", " PiB", " EiB"];
    scaled(bytes, 1024.0, &units)
}

fn scaled(mut value: f64, base: f64, units: &[&str]) -> String {
    let mut unit = 0;
    while base <= value.abs().round() && unit + 1 < units.len() {
        value /= base;
        unit += 1;
    }
    let text = match value.abs() {
        ..0.1 => format!("{value:.2}"),
        ..100.0 => format!("{value:.1}"),
        _ => format!("{value:.0}."),
    };
    text.trim_end_matches('0').trim_end_matches('.').to_owned() + units[unit]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_exact_and_the_rest_is_rounded() {
        for (text, expected) in [
            (count(999), "999"),
            (count(i64::MIN), "-9,223,372,036,854,775,808"),
            (bytes(0), "0 B"),
            (bytes(100), "100 B"),
            (bytes(1536), "1.5 KiB"),
            (bytes((1 << 20) - 1), "1 MiB"),
            (bytes(u64::MAX), "16 EiB"),
            (rate(0.03), "0.03/s"),
            (rate(10.0), "10/s"),
            (rate(1234.0), "1.2k/s"),
            (duration(-5), "0 ms"),
            (duration(1999), "1 s"),
            (duration(185_000), "3 min 5 s"),
            (duration(7 * DAY_MS + 60_000), "7 d"),
        ] {
            assert_eq!(text, expected);
        }
    }

    #[test]
    fn any_timestamp_of_a_record_can_be_shown() {
        assert_eq!(time(1500).to_text(), "1970-01-01 00:00:01");
        assert_eq!(time(i64::MAX).to_text(), "9223372036854775807 ms");
    }
}
