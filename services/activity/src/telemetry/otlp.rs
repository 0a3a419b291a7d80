//! The gauges and cumulative sums in OpenTelemetry's `MetricsData` (pure).
//!
//! The message is walked in place. Decoded into structs, an element of two bytes would take a hundred.

use registry::protobuf::wire::{self, Datum, Malformed, WireType};

/// The path from `MetricsData` to a `Metric`: `resource_metrics`, `scope_metrics`, `metrics`.
const TO_METRIC: [i32; 3] = [1, 2, 2];

/// The fields of `Metric`.
const NAME: i32 = 1;
const GAUGE: i32 = 5;
const SUM: i32 = 7;

/// The fields of `Gauge` and `Sum`.
const DATA_POINTS: i32 = 1;
const AGGREGATION_TEMPORALITY: i32 = 2;
const DELTA: u64 = 1;

/// The fields of `NumberDataPoint`.
const AS_DOUBLE: i32 = 4;
const AS_INT: i32 = 6;
const ATTRIBUTES: i32 = 7;

/// The fields of `KeyValue`, and of its `AnyValue`.
const KEY: i32 = 1;
const VALUE: i32 = 2;
const STRING_VALUE: i32 = 1;
const INT_VALUE: i32 = 3;

pub(super) struct OtlpPoint<'a> {
    /// The name of the point's metric.
    pub(super) name: &'a [u8],
    /// The value, or NaN if the point has none.
    pub(super) value: f64,
    encoded: &'a [u8],
}

/// Calls `visit` with each point. Histograms, and sums that are deltas, are skipped.
pub(super) fn walk<'a>(
    metrics_data: &'a [u8],
    visit: &mut dyn FnMut(OtlpPoint<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    each(metrics_data, &TO_METRIC, &mut |metric| {
        let [name, gauge, sum] = last(metric, [NAME, GAUGE, SUM])?;
        let name = name.map_or(&[][..], |it| it.bytes);
        let Some(data) = gauge.or(sum) else {
            return Ok(());
        };
        let [temporality] = last(data.bytes, [AGGREGATION_TEMPORALITY])?;
        if temporality.is_some_and(|it| it.bits == DELTA) {
            return Ok(());
        }
        each(data.bytes, &[DATA_POINTS], &mut |encoded| {
            let value = match last(encoded, [AS_DOUBLE, AS_INT])? {
                [Some(double), _] => f64::from_bits(double.bits),
                [None, Some(int)] => int.bits.cast_signed() as f64,
                [None, None] => f64::NAN,
            };
            visit(OtlpPoint { name, value, encoded })
        })
    })
}

impl OtlpPoint<'_> {
    /// Calls `visit` with the key and the value of each attribute that is a string or an integer.
    pub(super) fn attributes(&self, mut visit: impl FnMut(&[u8], &[u8])) -> Result<(), Malformed> {
        each(self.encoded, &[ATTRIBUTES], &mut |attribute| {
            let [Some(key), Some(value)] = last(attribute, [KEY, VALUE])? else {
                return Ok(());
            };
            match last(value.bytes, [STRING_VALUE, INT_VALUE])? {
                [Some(string), _] => visit(key.bytes, string.bytes),
                [None, Some(int)] => {
                    visit(key.bytes, int.bits.cast_signed().to_string().as_bytes());
                }
                [None, None] => (),
            }
            Ok(())
        })
    }
}

/// Calls `visit` with each message at a path of repeated fields.
fn each<'a>(
    mut message: &'a [u8],
    path: &[i32],
    visit: &mut dyn FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    let [wanted, below @ ..] = path else {
        return visit(message);
    };
    while !message.is_empty() {
        let (number, datum) = wire::field(&mut message)?;
        if number == *wanted && datum.wire_type == WireType::Delimited {
            each(datum.bytes, below, visit)?;
        }
    }
    Ok(())
}

/// Returns the fields with these numbers. If a field occurs several times, the last one counts.
fn last<const N: usize>(
    mut message: &[u8],
    wanted: [i32; N],
) -> Result<[Option<Datum<'_>>; N], Malformed> {
    let mut found = [None; N];
    while !message.is_empty() {
        let (number, datum) = wire::field(&mut message)?;
        if let Some(at) = wanted.iter().position(|it| *it == number) {
            found[at] = Some(datum);
        }
    }
    Ok(found)
}
