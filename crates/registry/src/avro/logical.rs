//! Logical types as people read and write them: `12.50`, `"2030-01-31"`, `"2030-01-31T03:00:00.000Z"`.
//!
//! A value that has no such form, like a year of five digits, keeps that of its underlying type. A time has all digits of its unit, so
//! its text alone gives back its number.

use chrono::{DateTime, NaiveDate, NaiveTime, Timelike};
use uuid::Uuid;

use super::fault::AvroFault;
use super::model::{AvroKind, AvroType, NamedBody, NamedType};
use super::number;
use crate::json::{Json, output::JsonStyle};

/// Only the first properties of a type are looked at, because that happens for each value.
const PROPERTIES_MAX: usize = 16;

/// The largest scale, which is the number of digits of an `i128`. Decimals with a larger one stay bytes.
const SCALE_MAX: u32 = 38;

#[derive(Debug, Clone, Copy)]
pub(super) enum LogicalType {
    /// A decimal, whose `size` is set if its underlying type is a `fixed`.
    Decimal {
        precision: u32,
        scale: u32,
        size: Option<usize>,
    },
    Uuid,
    Date,
    /// A time of day, with `digits` digits after the seconds.
    Time {
        digits: u32,
    },
    Timestamp {
        digits: u32,
        is_local: bool,
    },
}

impl LogicalType {
    pub(super) fn of(ty: &AvroType, definitions: &[NamedType]) -> Option<Self> {
        let (properties, size) = match ty.kind {
            AvroKind::Named(index) => match definitions[index].body {
                NamedBody::Fixed { size } => (&definitions[index].properties, Some(size)),
                _ => return None,
            },
            _ => (&ty.properties, None),
        };
        let get = |key: &str| {
            properties.iter().take(PROPERTIES_MAX).find(|it| it.0 == key).map(|it| &it.1)
        };
        let name = get("logicalType")?.as_str()?;
        Some(match (&ty.kind, name) {
            (AvroKind::Bytes | AvroKind::Named(_), "decimal") => {
                let scale =
                    get("scale").map_or(Some(0), number::integer).filter(|it| *it <= SCALE_MAX)?;
                let precision = get("precision").and_then(number::integer).unwrap_or(u32::MAX);
                Self::Decimal { precision, scale, size }
            }
            (_, "uuid") if size == Some(16) => Self::Uuid,
            (AvroKind::Int, "date") => Self::Date,
            (AvroKind::Int, "time-millis") => Self::Time { digits: 3 },
            (AvroKind::Long, "time-micros") => Self::Time { digits: 6 },
            (AvroKind::Long, _) => {
                let unit = name.trim_start_matches("local-").strip_prefix("timestamp-")?;
                let (_, digits) = [("millis", 3), ("micros", 6), ("nanos", 9)]
                    .into_iter()
                    .find(|it| it.0 == unit)?;
                Self::Timestamp { digits, is_local: name.starts_with("local-") }
            }
            _ => return None,
        })
    }

    /// Works like [`Self::of`], but returns `None` if the type keeps its underlying form in this style.
    #[inline(always)]
    pub(super) fn in_style(
        style: JsonStyle,
        ty: &AvroType,
        definitions: &[NamedType],
    ) -> Option<Self> {
        match style {
            JsonStyle::Standard => None,
            JsonStyle::Exported => Self::of(ty, definitions)
                .filter(|it| matches!(it, Self::Decimal { .. } | Self::Uuid)),
            JsonStyle::Readable => Self::of(ty, definitions),
        }
    }

    /// Converts a value of a type that is an `int` or a `long`.
    pub(super) fn of_number(self, number: i64) -> Option<Json> {
        let (seconds, digits, format) = match self {
            Self::Date => (number.checked_mul(86_400)?, 0, "%F"),
            Self::Time { digits } => (number.div_euclid(10_i64.pow(digits)), digits, "%T"),
            Self::Timestamp { digits, .. } => {
                (number.div_euclid(10_i64.pow(digits)), digits, "%FT%T")
            }
            Self::Decimal { .. } | Self::Uuid => return None,
        };
        let range = match self {
            Self::Time { .. } => 0..86_400,
            // This range has the years 0 to 9999.
            _ => -62_167_219_200..253_402_300_800,
        };
        let time = DateTime::from_timestamp(seconds, 0).filter(|_| range.contains(&seconds))?;
        let mut text = time.format(format).to_string();
        if 0 < digits {
            text += &format!(".{:01$}", number.rem_euclid(10_i64.pow(digits)), digits as usize);
        }
        if let Self::Timestamp { is_local: false, .. } = self {
            text.push('Z');
        }
        Some(Json::String(text))
    }

    /// Converts a value of a type that is `bytes` or a `fixed`.
    pub(super) fn of_bytes(self, bytes: &[u8]) -> Option<Json> {
        let Self::Decimal { scale, .. } = self else {
            return Some(Json::String(Uuid::from_slice(bytes).ok()?.to_string()));
        };
        let sign = i128::from(bytes.first()?.cast_signed() >> 7);
        let unscaled = (bytes.iter())
            .try_fold(sign, |it, byte| it.checked_mul(256)?.checked_add((*byte).into()))?;
        let mut text = format!("{:01$}", unscaled.unsigned_abs(), scale as usize + 1);
        if 0 < scale {
            text.insert(text.len() - scale as usize, '.');
        }
        Some(Json::Number(if unscaled < 0 { format!("-{text}") } else { text }))
    }

    /// Converts a readable value to the JSON of the underlying type. Returns `None` if it has that form already.
    pub(super) fn underlying(self, json: &Json) -> Result<Option<Json>, AvroFault> {
        let number = |it: Option<i64>| it.map(|it| Json::Number(it.to_string()));
        let bytes = |it: &[u8]| Json::String(it.iter().copied().map(char::from).collect());
        let (value, expected) = match (self, json) {
            (Self::Decimal { precision, scale, size }, Json::Number(text)) => (
                decimal(text, precision, scale, size).as_deref().map(bytes),
                "a decimal that fits the precision, the scale and the size",
            ),
            // A short string is refused, because as bytes `"12.50"` would be another number.
            (Self::Decimal { .. }, Json::String(text))
                if text.chars().count() <= size_of::<i128>() =>
            {
                (None, "a decimal without quotes")
            }
            (Self::Uuid, Json::String(text)) => {
                (Uuid::try_parse(text).ok().map(|it| bytes(it.as_bytes())), "a UUID")
            }
            (Self::Date, Json::String(text)) => (number(days(text)), "a date such as 2030-01-31"),
            (Self::Time { digits }, Json::String(text)) => {
                (number(time(text, digits)), "a time such as 03:00:00.000")
            }
            (Self::Timestamp { digits, .. }, Json::String(text)) => {
                (number(timestamp(text, digits)), "a time such as 2030-01-31T03:00:00.000Z")
            }
            _ => return Ok(None),
        };
        let mismatch =
            || AvroFault::new(format_args!("expected {expected}, found {:.100}", json.to_string()));
        value.map(Some).ok_or_else(mismatch)
    }
}

/// Returns the number that a date or a time in readable JSON stands for.
pub fn number_of_time(text: &str) -> Option<i64> {
    let fraction = text.trim_end_matches('Z').rsplit_once('.');
    match fraction.map(|(_, digits)| digits.len()) {
        None => days(text),
        Some(digits @ (3 | 6 | 9)) => {
            let digits = digits.try_into().ok()?;
            time(text, digits).or_else(|| timestamp(text, digits))
        }
        Some(_) => None,
    }
}

fn days(text: &str) -> Option<i64> {
    let midnight = text.parse::<NaiveDate>().ok()?.and_time(NaiveTime::MIN);
    Some(midnight.and_utc().timestamp() / 86_400)
}

fn time(text: &str, digits: u32) -> Option<i64> {
    let time: NaiveTime = text.parse().ok()?;
    in_unit(time.num_seconds_from_midnight().into(), time.nanosecond(), digits)
}

/// Parses a timestamp. One without an offset is in UTC.
fn timestamp(text: &str, digits: u32) -> Option<i64> {
    let time = DateTime::parse_from_rfc3339(text)
        .or_else(|_| DateTime::parse_from_rfc3339(&format!("{text}Z")));
    time.ok().and_then(|it| in_unit(it.timestamp(), it.nanosecond(), digits))
}

/// Converts a time to the unit with `digits` decimals. Returns `None` if that loses precision or overflows.
fn in_unit(seconds: i64, nanos: u32, digits: u32) -> Option<i64> {
    let nanos = i128::from(seconds) * 1_000_000_000 + i128::from(nanos);
    let unit = 10_i128.pow(9 - digits);
    (nanos / unit).try_into().ok().filter(|_| nanos % unit == 0)
}

/// Encodes a decimal as big-endian two's complement, in `size` bytes or else in as few as possible.
fn decimal(text: &str, precision: u32, scale: u32, size: Option<usize>) -> Option<Vec<u8>> {
    /// The size is bounded, because a schema may claim any.
    const SIZE_MAX: usize = 1024;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let fraction = Some(fraction.trim_end_matches('0')).filter(|it| it.len() <= scale as usize)?;
    let unscaled: i128 = format!("{whole}{fraction:0<0$}", scale as usize).parse().ok()?;
    if unscaled.unsigned_abs().checked_ilog10().is_some_and(|it| precision <= it) {
        return None;
    }
    let sign = unscaled >> 127;
    let needed = (128 - (unscaled ^ sign).leading_zeros() as usize) / 8 + 1;
    let size = Some(size.unwrap_or(needed)).filter(|it| (needed..=SIZE_MAX).contains(it))?;
    let mut bytes = vec![sign.to_be_bytes()[0]; size - needed];
    bytes.extend(&unscaled.to_be_bytes()[size_of::<i128>() - needed..]);
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::proptest;

    use super::*;
    use crate::avro::AvroSchema;

    /// An array, because a bare `bytes` has no length.
    fn schema(ty: &str, logical: &str) -> AvroSchema {
        let items =
            format!(r#"{{"type": {ty}, "logicalType": "{logical}", "precision": 38, "scale": 2}}"#);
        AvroSchema::parse(&format!(r#"{{"type": "array", "items": {items}}}"#), &[]).unwrap()
    }

    const FIXED: &str = r#""fixed", "name": "F", "size": 16"#;

    #[test]
    fn each_logical_type_is_read_and_written_in_its_own_form() {
        for (ty, logical, standard, readable) in [
            ("\"bytes\"", "decimal", r#""\u0004\u00e2""#, "12.50"),
            ("\"bytes\"", "decimal", r#""\u00fb""#, "-0.05"),
            ("\"bytes\"", "decimal", r#""\u0000\u0080""#, "1.28"),
            ("\"bytes\"", "decimal", r#""seventeen letters""#, r#""seventeen letters""#),
            (FIXED, "uuid", r#""0123456789abcdef""#, r#""30313233-3435-3637-3839-616263646566""#),
            ("\"int\"", "date", "-1", r#""1969-12-31""#),
            ("\"int\"", "time-millis", "3600001", r#""01:00:00.001""#),
            ("\"long\"", "time-micros", "-1", "-1"),
            ("\"long\"", "timestamp-millis", "-1", r#""1969-12-31T23:59:59.999Z""#),
            ("\"long\"", "local-timestamp-micros", "1000000", r#""1970-01-01T00:00:01.000000""#),
            ("\"long\"", "timestamp-millis", "9223372036854775807", "9223372036854775807"),
            ("\"string\"", "decimal", r#""1""#, r#""1""#),
        ] {
            let schema = schema(ty, logical);
            let readable = format!("[{readable}]");
            let payload = schema.from_json(&format!("[{standard}]")).unwrap();
            assert_eq!(schema.to_readable_json(&payload).unwrap(), readable);
            assert_eq!(schema.from_readable_json(&readable).unwrap(), payload, "{readable}");
        }
    }

    #[test]
    fn a_bare_decimal_has_no_length() {
        let schema = r#"{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}"#;
        let schema = AvroSchema::parse(schema, &[]).unwrap();
        assert_eq!(schema.from_readable_json("12.50").unwrap(), [0x04, 0xe2]);
        assert_eq!(schema.to_readable_json(&[0x04, 0xe2]).unwrap(), "12.50");
    }

    #[test]
    fn a_decimal_has_no_more_digits_than_its_precision() {
        let schema = r#"{"type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2}"#;
        let schema = AvroSchema::parse(schema, &[]).unwrap();
        for (json, fits) in
            [("0", true), ("99.99", true), ("-99.990", true), ("100", false), ("-100.00", false)]
        {
            assert_eq!(schema.from_readable_json(json).is_ok(), fits, "{json}");
        }
    }

    #[test]
    fn a_value_that_would_be_stored_as_another_is_refused() {
        for (ty, logical, json) in [
            ("\"bytes\"", "decimal", "[1.234]"),
            ("\"bytes\"", "decimal", "[1.5e1]"),
            ("\"bytes\"", "decimal", r#"["12.50"]"#),
            (r#""fixed", "name": "F", "size": 1"#, "decimal", "[1.28]"),
            ("\"long\"", "timestamp-millis", r#"["2030-01-31T03:00:00.0001Z"]"#),
            ("\"int\"", "date", r#"["2030-02-30"]"#),
        ] {
            assert!(schema(ty, logical).from_readable_json(json).is_err(), "{json}");
        }
    }

    proptest! {
        #[test]
        fn a_readable_value_gives_back_its_number(number: i64, shift in 0..64_u32, unscaled: i128, digits in 1..4_u32) {
            let number = number >> shift;
            let digits = 3 * digits;
            for logical in [LogicalType::Date, LogicalType::Time { digits }, LogicalType::Timestamp { digits, is_local: shift % 2 == 0 }] {
                if let Some(Json::String(text)) = logical.of_number(number) {
                    assert_eq!(number_of_time(&text), Some(number), "{text}");
                }
            }
            let bytes = (unscaled >> (2 * shift)).to_be_bytes();
            let Some(Json::Number(text)) = (LogicalType::Decimal { precision: 39, scale: digits, size: None }).of_bytes(&bytes) else {
                panic!("no number");
            };
            assert_eq!(decimal(&text, 39, digits, Some(16)).unwrap(), bytes, "{text}");
        }
    }
}
