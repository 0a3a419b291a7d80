//! The points of one push, with names and labels that Prometheus takes (pure).
//!
//! A client chooses all names. Even so, the series of a push are distinct, and have none of the labels that the broker adds.

use std::ops::Range;

use registry::protobuf::wire::Malformed;

use super::otlp;

/// The most points of a push, and the most bytes of their names and labels.
const POINTS_MAX: usize = 2000;
const TEXT_MAX: usize = 256 << 10;

/// The most points of a push that are read. Further ones are dropped, because a few kilobytes can decompress to a million.
const READ_MAX: usize = 20_000;

/// A point with more labels, or with more bytes in a name or a label's value, is dropped. Every topic's name fits.
const LABELS_MAX: usize = 8;
const NAME_MAX: usize = 256;

/// The labels that the broker adds, and those that have a meaning to Prometheus.
const RESERVED: [&[u8]; 7] =
    [b"client_id", b"client_instance_id", b"user", b"job", b"instance", b"le", b"quantile"];

/// The byte that separates a point's name, and the names and values of its labels.
const SEPARATOR: u8 = 0;

#[derive(Debug, Default)]
pub struct MetricPoints {
    /// The series of all points, one after the other.
    text: String,
    /// Each point's range in `text`, and its value. The points with a `partition` label come last, and both parts are sorted by series.
    values: Vec<(Range<usize>, f64)>,
    /// The index of the first point with a `partition` label.
    partitions_from: usize,
    /// The number of points that a limit has dropped.
    pub dropped: usize,
}

#[derive(Debug, Clone, Copy)]
pub struct MetricPoint<'a> {
    series: &'a str,
    /// The value, which is finite.
    pub value: f64,
}

/// The points in the order of their push, as many as the limits allow.
#[derive(Default)]
struct CollectedPoints {
    text: Vec<u8>,
    values: Vec<(Range<usize>, f64)>,
    dropped: usize,
}

/// The series of the point that is being read. Its buffers serve all points of a push.
#[derive(Default)]
struct SeriesBuffer {
    text: Vec<u8>,
    /// The name and the value of each label, as ranges of `label_text`. They are sorted by name.
    labels: Vec<[Range<usize>; 2]>,
    label_text: Vec<u8>,
}

impl MetricPoints {
    /// Decodes OpenTelemetry's `MetricsData`. The points with a `partition` label get the room that the others leave.
    pub(super) fn decode(metrics_data: &[u8]) -> Result<Self, Malformed> {
        let mut all = CollectedPoints::default();
        let mut of_partitions = CollectedPoints::default();
        all.text.reserve(metrics_data.len().min(TEXT_MAX));
        let mut series = SeriesBuffer::default();
        let mut count = 0;
        otlp::walk(metrics_data, &mut |point| {
            // The Java client sends NaN for an average without samples.
            if !point.value.is_finite() {
                return Ok(());
            }
            count += 1;
            if READ_MAX < count || !series.read(&point)? {
                all.dropped += 1;
            } else if series.find(b"partition").is_ok() {
                of_partitions.push(&series.text, point.value);
            } else {
                all.push(&series.text, point.value);
            }
            Ok(())
        })?;
        all.remove_duplicates();
        of_partitions.remove_duplicates();
        let partitions_from = all.values.len();
        for (series, value) in of_partitions.values {
            all.push(&of_partitions.text[series], value);
        }
        all.text.shrink_to_fit();
        all.values.shrink_to_fit();
        Ok(Self {
            text: String::from_utf8(all.text).or(Err("a series is not UTF-8"))?,
            values: all.values,
            partitions_from,
            dropped: all.dropped + of_partitions.dropped,
        })
    }

    /// Returns the points that have the label `partition`, or those that lack it, sorted by name.
    pub fn of_partitions(&self, has_label: bool) -> impl Iterator<Item = MetricPoint<'_>> {
        let (others, of_partitions) = self.values.split_at(self.partitions_from);
        let values = if has_label { of_partitions } else { others };
        values.iter().map(|(series, value)| MetricPoint {
            series: &self.text[series.clone()],
            value: *value,
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = MetricPoint<'_>> {
        self.of_partitions(false).chain(self.of_partitions(true))
    }

    /// Returns the number of bytes on the heap.
    pub(super) fn size(&self) -> usize {
        self.text.len() + size_of_val(&self.values[..])
    }
}

impl<'a> MetricPoint<'a> {
    /// Returns the name without `org.apache.kafka.` and with underscores, such as `producer_record_error_total`.
    pub fn name(&self) -> &'a str {
        self.parts().next().unwrap_or_default()
    }

    /// Returns the name and the value of each label, sorted by name.
    pub fn labels(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let mut parts = self.parts().skip(1);
        std::iter::from_fn(move || parts.next().zip(parts.next()))
    }

    fn parts(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        self.series.split(char::from(SEPARATOR))
    }
}

impl CollectedPoints {
    fn push(&mut self, series: &[u8], value: f64) {
        let place = self.text.len()..self.text.len() + series.len();
        if POINTS_MAX <= self.values.len() || TEXT_MAX < place.end {
            self.dropped += 1;
            return;
        }
        self.text.extend_from_slice(series);
        self.values.push((place, value));
    }

    /// Sorts the points by series, and keeps the first point of each.
    fn remove_duplicates(&mut self) {
        let Self { text, values, .. } = self;
        values.sort_by_key(|(series, _)| &text[series.clone()]);
        values.dedup_by_key(|(series, _)| &text[series.clone()]);
    }
}

impl SeriesBuffer {
    /// Takes the name and the labels of a point. Returns `false` if they exceed a limit.
    fn read(&mut self, point: &otlp::OtlpPoint<'_>) -> Result<bool, Malformed> {
        self.text.clear();
        self.labels.clear();
        self.label_text.clear();
        let name = point.name.strip_prefix(b"org.apache.kafka.");
        let name = name.unwrap_or(point.name);
        let mut count = 0;
        let mut fits = (1..=NAME_MAX).contains(&name.len());
        point.attributes(|key, value| {
            count += 1;
            fits &= key.len().max(value.len()) <= NAME_MAX && count <= LABELS_MAX;
            if fits {
                self.add_label(key, value);
            }
        })?;
        if fits {
            push_identifier(&mut self.text, name);
            for part in self.labels.as_flattened() {
                self.text.push(SEPARATOR);
                self.text.extend_from_slice(&self.label_text[part.clone()]);
            }
        }
        Ok(fits)
    }

    /// Adds a label, unless its name is invalid or reserved. An empty value is left out too, because Prometheus takes it for no label.
    fn add_label(&mut self, key: &[u8], value: &[u8]) {
        let name_start = self.label_text.len();
        push_identifier(&mut self.label_text, key);
        let name = &self.label_text[name_start..];
        let value_start = self.label_text.len();
        // librdkafka sends `1` where the Java client sends `node-1`.
        let value = (value.strip_prefix(b"node-").filter(|_| name == b"node_id")).unwrap_or(value);
        let is_valid = name.first().is_some_and(u8::is_ascii_alphabetic);
        if !is_valid || RESERVED.contains(&name) || value.is_empty() {
            return;
        }
        let place = self.find(name);
        push_printable(&mut self.label_text, value);
        let label = [name_start..value_start, value_start..self.label_text.len()];
        match place {
            Ok(at) => self.labels[at] = label,
            Err(at) => self.labels.insert(at, label),
        }
    }

    /// Returns the index of a label, or the index at which it belongs.
    fn find(&self, name: &[u8]) -> Result<usize, usize> {
        let labels = &self.labels;
        labels.binary_search_by_key(&name, |[name, _]| &self.label_text[name.clone()])
    }
}

fn push_identifier(text: &mut Vec<u8>, name: &[u8]) {
    text.extend(name.iter().map(|byte| if byte.is_ascii_alphanumeric() { *byte } else { b'_' }));
}

/// Appends a value, with U+FFFD in the place of control characters and of bytes that are not UTF-8.
fn push_printable(text: &mut Vec<u8>, value: &[u8]) {
    if value.iter().all(u8::is_ascii_graphic) {
        return text.extend_from_slice(value);
    }
    let printable = String::from_utf8_lossy(value).replace(char::is_control, "\u{fffd}");
    text.extend_from_slice(printable.as_bytes());
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::any, proptest};

    use super::*;

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        let mut encoded = vec![number << 3 | 2];
        let mut size = bytes.len();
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
        let points = MetricPoints::decode(&metrics.concat()).unwrap();
        let lines = points.iter().map(|it| {
            let labels = it.labels().map(|(name, value)| format!(" {name}={value}"));
            format!("{}{} {}", it.name(), String::from_iter(labels), it.value)
        });
        (lines.collect(), points.dropped)
    }

    #[test]
    fn gauges_and_cumulative_sums_have_one_spelling() {
        let sum = |name, temporality| {
            metric(name, 7, &[point(3.0, &[]), vec![2 << 3, temporality]].concat())
        };
        // As librdkafka has them: an integer, with an integer as its attribute.
        let attribute = field(7, &[field(1, b"node.id"), field(2, &[3 << 3, 2])].concat());
        let int = [&[6 << 3 | 1][..], &(-4_i64).to_le_bytes(), &attribute].concat();
        let (lines, dropped) = decoded(&[
            gauge("org.apache.kafka.producer.a.avg", 0.5, &[("node_id", "node-1")]),
            metric("org.apache.kafka.producer.a.avg", 5, &field(1, &int)),
            gauge("no.samples", f64::NAN, &[]),
            sum("cumulative", 2),
            sum("delta", 1),
            metric("histogram", 9, &point(1.0, &[])),
        ]);
        let expected =
            ["cumulative 3", "producer_a_avg node_id=1 0.5", "producer_a_avg node_id=2 -4"];
        assert_eq!((lines, dropped), (expected.map(String::from).into(), 0));
    }

    #[test]
    fn no_name_makes_a_series_twice_or_takes_a_label_of_the_broker() {
        let taken =
            [("user", "root"), ("client.id", "x"), ("__name__", "up"), ("1", "x"), ("empty", "")];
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
        metrics.extend([gauge("errors", 1.0, &[]), gauge(&"x".repeat(NAME_MAX + 1), 1.0, &[])]);
        let (lines, dropped) = decoded(&metrics);
        assert_eq!((&*lines[0], lines.len(), dropped), ("errors 1", POINTS_MAX, 7));

        let labelled = |count| gauge("a", 1.0, &vec![("x", "y"); count]);
        let (lines, dropped) = decoded(&[labelled(LABELS_MAX), labelled(LABELS_MAX + 1)]);
        assert_eq!((lines, dropped), (vec!["a x=y 1".to_owned()], 1));

        let mut metrics = vec![of_partition(0); READ_MAX];
        metrics.push(gauge("errors", 1.0, &[]));
        assert_eq!(decoded(&metrics).0, ["lag partition=0 1"]);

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
            for point in MetricPoints::decode(&bytes).iter().flat_map(MetricPoints::iter) {
                for name in point.labels().map(|it| it.0).chain([point.name()]) {
                    let is_valid = name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
                    assert!(!name.is_empty() && is_valid);
                }
            }
        }
    }
}
