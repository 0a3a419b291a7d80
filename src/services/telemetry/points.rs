//! The points of one push, with names and labels that Prometheus takes (pure).
//!
//! A client chooses all names. Each series of a push is distinct all the same, and has none of the labels that the broker adds.

use std::{collections::BTreeMap, ops::Range};

use registry::protobuf::wire::Malformed;

use super::otlp;

/// The most points of a push, and the most bytes of their names and labels.
const POINTS_MAX: usize = 2000;
const TEXT_MAX: usize = 256 << 10;

/// Further points are dropped unread. A few kilobytes can decompress to a million.
const READ_MAX: usize = 20_000;

/// A point with more labels, or with more bytes in a name or a label's value, is dropped. Every topic's name fits.
const LABELS_MAX: usize = 8;
const NAME_MAX: usize = 256;

/// The labels that the broker adds, and those that have a meaning to Prometheus.
const RESERVED: [&str; 7] = [
    "client_id",
    "client_instance_id",
    "user",
    "job",
    "instance",
    "le",
    "quantile",
];

/// Between a point's name, and the names and values of its labels. It sorts before all else, so a metric's series stand together.
const SEPARATOR: char = '\0';

#[derive(Debug, Default)]
pub(crate) struct Points {
    /// The series of all points, one after the other.
    text: String,
    /// Sorted by series.
    values: Vec<(Range<usize>, f64)>,
    /// How many points a limit has dropped.
    pub(crate) dropped: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Point<'a> {
    series: &'a str,
    /// Finite.
    pub(crate) value: f64,
}

impl Points {
    /// `metrics_data` is OpenTelemetry's message. Points of single partitions get the room that the others leave.
    pub(super) fn decode(metrics_data: &[u8]) -> Result<Self, Malformed> {
        let (mut points, mut of_partitions) = (Self::default(), Self::default());
        let mut count = 0;
        otlp::walk(metrics_data, &mut |point| {
            // The Java client sends NaN for an average without samples.
            if !point.value.is_finite() {
                return Ok(());
            }
            count += 1;
            let series = (count <= READ_MAX).then(|| series(&point));
            match series.transpose()?.flatten() {
                None => points.dropped += 1,
                Some((series, true)) => of_partitions.push(&series, point.value),
                Some((series, false)) => points.push(&series, point.value),
            }
            Ok(())
        })?;
        points.dropped += of_partitions.dropped;
        of_partitions
            .iter()
            .for_each(|it| points.push(it.series, it.value));

        let Self { text, values, .. } = &mut points;
        values.sort_by_key(|(series, _)| &text[series.clone()]);
        values.dedup_by_key(|(series, _)| &text[series.clone()]);
        text.shrink_to_fit();
        values.shrink_to_fit();
        Ok(points)
    }

    /// By name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Point<'_>> {
        self.values.iter().map(|(series, value)| Point {
            series: &self.text[series.clone()],
            value: *value,
        })
    }

    /// Its bytes on the heap.
    pub(super) fn size(&self) -> usize {
        self.text.len() + size_of_val(&self.values[..])
    }

    fn push(&mut self, series: &str, value: f64) {
        let place = self.text.len()..self.text.len() + series.len();
        if POINTS_MAX <= self.values.len() || TEXT_MAX < place.end {
            self.dropped += 1;
            return;
        }
        self.text.push_str(series);
        self.values.push((place, value));
    }
}

impl<'a> Point<'a> {
    /// Without `org.apache.kafka.`, and with underscores: `producer_record_error_total`.
    pub(crate) fn name(&self) -> &'a str {
        self.series.split(SEPARATOR).next().unwrap_or_default()
    }

    pub(crate) fn is_of_partition(&self) -> bool {
        self.labels().any(|(name, _)| name == "partition")
    }

    /// Names and values, by name.
    pub(crate) fn labels(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let mut parts = self.series.split(SEPARATOR).skip(1);
        std::iter::from_fn(move || parts.next().zip(parts.next()))
    }
}

/// The point's name and labels as one text, and whether it is of a single partition. `None` if it exceeds a limit.
fn series(point: &otlp::Point<'_>) -> Result<Option<(String, bool)>, Malformed> {
    let name = point.name.strip_prefix(b"org.apache.kafka.");
    let name = name.unwrap_or(point.name);
    let (mut labels, mut fits) = (BTreeMap::new(), (1..=NAME_MAX).contains(&name.len()));
    point.attributes(|key, value| {
        fits &= key.len().max(value.len()) <= NAME_MAX && labels.len() < LABELS_MAX;
        if fits {
            labels.extend(label(key, &value));
        }
    })?;
    if !fits {
        return Ok(None);
    }
    let mut series = identifier(name);
    for part in labels.iter().flat_map(|(name, value)| [name, value]) {
        series.push(SEPARATOR);
        series.push_str(part);
    }
    Ok(Some((series, labels.contains_key("partition"))))
}

/// `None` if the name is not the client's to use, or the value is empty: Prometheus takes that for no label.
fn label(key: &[u8], value: &[u8]) -> Option<(String, String)> {
    let name = identifier(key);
    // librdkafka sends `1` where the Java client sends `node-1`.
    let value = (value.strip_prefix(b"node-").filter(|_| name == "node_id")).unwrap_or(value);
    let is_valid = name.starts_with(char::is_alphabetic) && !RESERVED.contains(&&*name);
    let value = String::from_utf8_lossy(value).replace(char::is_control, "\u{fffd}");
    (is_valid && !value.is_empty()).then_some((name, value))
}

fn identifier(name: &[u8]) -> String {
    let letters = name.iter().map(|byte| match byte.is_ascii_alphanumeric() {
        true => char::from(*byte),
        false => '_',
    });
    letters.collect()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::any, proptest};

    use super::*;

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        let (mut encoded, mut size) = (vec![number << 3 | 2], bytes.len());
        while 0x7f < size {
            encoded.push(size.to_le_bytes()[0] | 0x80);
            size >>= 7;
        }
        [&encoded, &size.to_le_bytes()[..1], bytes].concat()
    }

    fn point(value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
        let mut point = [&[4 << 3 | 1][..], &value.to_le_bytes()].concat();
        for (key, value) in attributes {
            let value = field(2, &field(1, value.as_bytes()));
            point.extend(field(7, &[field(1, key.as_bytes()), value].concat()));
        }
        field(1, &point)
    }

    /// `kind` is the number of the field with the data.
    fn metric(name: &str, kind: u8, data: &[u8]) -> Vec<u8> {
        let metric = [field(1, name.as_bytes()), field(kind, data)].concat();
        field(1, &field(2, &field(2, &metric)))
    }

    fn gauge(name: &str, value: f64, attributes: &[(&str, &str)]) -> Vec<u8> {
        metric(name, 5, &point(value, attributes))
    }

    fn decoded(metrics: &[Vec<u8>]) -> (Vec<String>, usize) {
        let points = Points::decode(&metrics.concat()).unwrap();
        let lines = points.iter().map(|it| {
            let labels = it.labels().map(|(name, value)| format!(" {name}={value}"));
            format!("{}{} {}", it.name(), String::from_iter(labels), it.value)
        });
        (lines.collect(), points.dropped)
    }

    #[test]
    fn gauges_and_cumulative_sums_have_one_spelling() {
        let sum = |name, temporality| {
            metric(
                name,
                7,
                &[point(3.0, &[]), vec![2 << 3, temporality]].concat(),
            )
        };
        // As librdkafka has them: an integer, with an integer as its attribute.
        let attribute = field(7, &[field(1, b"node.id"), field(2, &[3 << 3, 2])].concat());
        let int = [&[6 << 3 | 1][..], &(-4_i64).to_le_bytes(), &attribute].concat();
        let (lines, dropped) = decoded(&[
            gauge(
                "org.apache.kafka.producer.a.avg",
                0.5,
                &[("node_id", "node-1")],
            ),
            metric("org.apache.kafka.producer.a.avg", 5, &field(1, &int)),
            gauge("no.samples", f64::NAN, &[]),
            sum("cumulative", 2),
            sum("delta", 1),
            metric("histogram", 9, &point(1.0, &[])),
        ]);
        let expected = [
            "cumulative 3",
            "producer_a_avg node_id=1 0.5",
            "producer_a_avg node_id=2 -4",
        ];
        assert_eq!((lines, dropped), (expected.map(String::from).into(), 0));
    }

    #[test]
    fn no_name_makes_a_series_twice_or_takes_a_label_of_the_broker() {
        let taken = [
            ("user", "root"),
            ("client.id", "x"),
            ("__name__", "up"),
            ("1", "x"),
            ("empty", ""),
        ];
        let (lines, _) = decoded(&[
            gauge("a.b", 1.0, &[]),
            gauge("a{b", 2.0, &taken),
            gauge("a\nb", 3.0, &[("y", "1"), ("x.", "2"), ("x-", "\0")]),
            gauge("a_b", 4.0, &[("x_", "\n"), ("y", "1")]),
        ]);
        assert_eq!(lines, ["a_b 1", "a_b x_=\u{fffd} y=1 3"]);
    }

    #[test]
    fn the_limits_drop_the_points_of_partitions_first() {
        let of_partition = |index: usize| gauge("lag", 1.0, &[("partition", &index.to_string())]);
        let mut metrics: Vec<_> = (0..POINTS_MAX + 5).map(of_partition).collect();
        metrics.extend([
            gauge("errors", 1.0, &[]),
            gauge(&"x".repeat(NAME_MAX + 1), 1.0, &[]),
        ]);
        let (lines, dropped) = decoded(&metrics);
        assert_eq!(
            (&*lines[0], lines.len(), dropped),
            ("errors 1", POINTS_MAX, 7)
        );

        let long = |index: usize| gauge(&format!("{index:0NAME_MAX$}"), 1.0, &[]);
        let (lines, _) = decoded(&Vec::from_iter((0..POINTS_MAX).map(long)));
        assert_eq!(lines.len(), TEXT_MAX / NAME_MAX);
    }

    proptest! {
        #[test]
        fn damaged_pushes_are_refused_or_have_valid_names(changes in vec((0..40_usize, any::<u8>()), 1..4)) {
            let mut bytes = gauge("org.apache.kafka.a.b", 1.0, &[("topic", "orders")]);
            bytes.reverse();
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            bytes.reverse();
            for point in Points::decode(&bytes).iter().flat_map(Points::iter) {
                for name in point.labels().map(|it| it.0).chain([point.name()]) {
                    assert!(!name.is_empty() && name == identifier(name.as_bytes()));
                }
            }
        }
    }
}
