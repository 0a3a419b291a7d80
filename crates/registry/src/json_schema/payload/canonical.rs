//! The equality and the order of JSON values: `1.0` equals `1`, and the order of members does not count.

use std::{borrow::Cow, cmp::Ordering, fmt};

use get_size2::GetSize;

use crate::json::Quoted;
use crate::json::tape::{JsonView, TapeMembers, TapeValue};
use crate::json_schema::decimal;
use crate::json_schema::steps::{Metered, Steps};

/// The steps that it takes to print or to sort one value.
const VALUE_STEPS: usize = 16;

/// Every integer below this is a double.
const EXACT_MAX: f64 = (1_u64 << 53) as f64;

/// A JSON number, for comparisons. `{}` prints equal numbers alike.
#[derive(Debug, Clone, Copy, GetSize)]
pub(super) enum JsonNumber {
    Integer(i128),
    /// A finite number that is either not whole, or too large to be exact.
    Float(f64),
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "only whole doubles within the range become integers"
)]
impl JsonNumber {
    /// Parses a JSON number. One with a fraction, an exponent or more than 38 digits is rounded to a double.
    #[inline(always)]
    pub(super) fn parse(text: &str) -> Self {
        if let Ok(integer) = text.parse() {
            return Self::Integer(integer);
        }
        let float = text.parse::<f64>().unwrap_or_default();
        if float.fract() == 0. && float.abs() < EXACT_MAX {
            Self::Integer(float as i128)
        } else {
            Self::Float(float.clamp(f64::MIN, f64::MAX))
        }
    }

    pub(super) fn is_whole(self) -> bool {
        match self {
            Self::Integer(_) => true,
            Self::Float(float) => float.fract() == 0.,
        }
    }

    #[inline(always)]
    pub(super) fn compare(self, other: Self) -> Ordering {
        if let (Self::Integer(own), Self::Integer(other)) = (self, other) {
            return own.cmp(&other);
        }
        let whole = |number| match number {
            Self::Integer(integer) => integer,
            Self::Float(float) => float as i128,
        };
        // Rounding keeps the order, and numbers that round alike differ at most in their whole parts.
        let rounded = self.rounded().total_cmp(&other.rounded());
        rounded.then_with(|| whole(self).cmp(&whole(other)))
    }

    /// `divisor` must be positive.
    pub(super) fn is_multiple_of(self, divisor: Self) -> bool {
        match (self, divisor) {
            (Self::Integer(0), _) => true,
            (Self::Integer(own), Self::Integer(divisor)) => own.checked_rem(divisor) == Some(0),
            _ => decimal::divides(divisor.rounded(), self.rounded().abs()),
        }
    }

    fn rounded(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }
}

impl fmt::Display for JsonNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rounded = self.rounded();
        let is_float = EXACT_MAX <= rounded.abs() && self.compare(Self::Float(rounded)).is_eq();
        match self {
            Self::Integer(integer) if !is_float => write!(f, "{integer}"),
            _ => write!(f, "{rounded:?}"),
        }
    }
}

/// Returns a text that equal values share, and no others.
pub(super) fn text(value: TapeValue<'_>, steps: &mut Steps) -> Metered<String> {
    let mut text = String::new();
    write(&mut text, value, steps)?;
    Ok(text)
}

/// Returns the members sorted by name. Of two members with one name the last holds, as in Jackson.
pub(super) fn members<'a>(
    members: TapeMembers<'a>,
    steps: &mut Steps,
) -> Metered<Vec<(Cow<'a, str>, TapeValue<'a>)>> {
    steps.spend(VALUE_STEPS * members.len())?;
    let paid = members.map(|member| steps.spend_on(&member.0).map(|()| member));
    let mut members = paid.collect::<Result<Vec<_>, _>>()?;
    members.reverse();
    members.sort_by(|a, b| a.0.cmp(&b.0));
    members.dedup_by(|a, b| a.0 == b.0);
    Ok(members)
}

fn write(out: &mut String, value: TapeValue<'_>, steps: &mut Steps) -> Metered<()> {
    steps.spend(VALUE_STEPS)?;
    match value.view() {
        JsonView::Null | JsonView::Bool(_) => *out += &value.to_string(),
        JsonView::Number(text) => {
            steps.spend(text.len())?;
            *out += &JsonNumber::parse(text).to_string();
        }
        JsonView::String(text) => {
            let text = text.decoded();
            steps.spend(text.len() / 4)?;
            *out += &Quoted(&text).to_string();
        }
        JsonView::Array(items) => {
            out.push('[');
            for (index, item) in items.enumerate() {
                out.extend((index != 0).then_some(','));
                write(out, item, steps)?;
            }
            out.push(']');
        }
        JsonView::Object(all) => {
            out.push('{');
            for (index, (_, member)) in members(all, steps)?.into_iter().enumerate() {
                out.extend((index != 0).then_some(','));
                write(out, member.name(), steps)?;
                out.push(':');
                write(out, member, steps)?;
            }
            out.push('}');
        }
    }
    Ok(())
}
