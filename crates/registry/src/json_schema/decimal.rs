//! Numbers as Java's `BigDecimal` treats them, which holds the numbers of Confluent's schemas.

use crate::json::Json;

/// Rewrites every number as Confluent's registry prints it: `1.50` stays, `1e3` becomes `1E+3`.
pub(super) fn respell_numbers(json: &mut Json) {
    match json {
        Json::Number(text) => {
            if let Some(respelled) = respell(text) {
                *text = respelled;
            }
        }
        Json::Array(items) => items.iter_mut().for_each(respell_numbers),
        Json::Object(members) => members.iter_mut().for_each(|(_, v)| respell_numbers(v)),
        _ => {}
    }
}

/// Whether `multiple / divisor` is an integer in decimal arithmetic, in which 0.1 divides 0.3.
/// Both are positive.
pub(super) fn divides(divisor: f64, multiple: f64) -> bool {
    // The shortest spelling has at most 17 digits, and none of them is a trailing zero.
    let shortest = |number: f64| {
        let (digits, exponent) = split(&format!("{number:e}"))?;
        Some((digits.parse::<u64>().ok()?, exponent))
    };
    let (Some((divisor, low)), Some((multiple, high))) = (shortest(divisor), shortest(multiple))
    else {
        return false;
    };
    // The divisor has fewer than 64 factors 2 or 5, so further powers of ten change nothing.
    let powers = 0..(high - low).min(64);
    low <= high && powers.fold(multiple % divisor, |rest, _| rest * 10 % divisor) == 0
}

fn respell(number: &str) -> Option<String> {
    let (digits, exponent) = split(number)?;
    let negative = number.starts_with('-') && digits != "0";
    let sign = if negative { "-" } else { "" };
    let magnitude = exponent + i64::try_from(digits.len()).ok()? - 1;
    let (whole, fraction, suffix) = if 0 < exponent || magnitude < -6 {
        (&digits[..1], digits[1..].to_owned(), format!("E{magnitude:+}"))
    } else {
        let scale = usize::try_from(-exponent).ok()?;
        let (whole, fraction) = digits.split_at(digits.len().saturating_sub(scale));
        let fraction = "0".repeat(scale - fraction.len()) + fraction;
        (whole, fraction, String::new())
    };
    let point = if fraction.is_empty() { "" } else { "." };
    Some(format!("{sign}{whole:0>1}{point}{fraction}{suffix}"))
}

/// Returns the digits without sign and leading zeros, and the power of ten of the last one.
fn split(number: &str) -> Option<(String, i64)> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let exponent = i64::from(exponent.parse::<i32>().ok()?) - i64::try_from(fraction.len()).ok()?;
    let digits = [whole, fraction].concat();
    let digits = digits.trim_start_matches(['-', '0']);
    Some((format!("{digits:0>1}"), exponent))
}
