//! Decimal numbers of any size, which compare exactly (pure).

use std::cmp::Ordering;

/// The number `0.digits` times ten to the `exponent`. Equal numbers have equal fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExactNumber {
    /// The result of comparing the number with zero.
    sign: Ordering,
    exponent: i64,
    /// The decimal digits, without zeros at either end.
    digits: String,
}

impl ExactNumber {
    /// Reads a number in JSON's syntax. Returns `None` for `007`, because such a text is a name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (sign, text) = match text.strip_prefix('-') {
            Some(rest) => (Ordering::Less, rest),
            None => (Ordering::Greater, text),
        };
        let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
        let is_digits = |it: &str| !it.is_empty() && it.bytes().all(|it| it.is_ascii_digit());
        if !is_digits(whole) || !is_digits(fraction) || (whole != "0" && whole.starts_with('0')) {
            return None;
        }
        let exponent = i64::from(exponent.parse::<i32>().ok()?);
        let all = [whole, fraction].concat();
        let significant = all.trim_start_matches('0');
        let (sign, exponent) = match significant {
            "" => (Ordering::Equal, 0),
            _ => (sign, exponent + significant.len() as i64 - fraction.len() as i64),
        };
        Some(Self { sign, exponent, digits: significant.trim_end_matches('0').to_owned() })
    }

    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let magnitude = (self.exponent, &self.digits).cmp(&(other.exponent, &other.digits));
        self.sign.cmp(&other.sign).then(match self.sign {
            Ordering::Less => magnitude.reverse(),
            _ => magnitude,
        })
    }
}
