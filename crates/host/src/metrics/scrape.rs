//! One scrape in Prometheus' text format.
//!
//! Clients choose the names of topics and groups, and how many there are. Each [`SeriesSubject`] therefore has a limit in bytes. Series
//! beyond it are left out and counted, and the other subjects stay complete.
//!
//! Each scrape has a recorder of `metrics-exporter-prometheus` to itself, so several nodes can share a process and a deleted topic
//! leaves no series behind. A metric bypasses the recorder, and is written with the exporter's `formatting` functions, if
//!
//! - clients choose its labels: it can have 100,000 series, and the recorder takes many times the time and memory of their text;
//! - the recorder cannot hold it: its summaries take single samples and write `0.5` for `0.50`, and its counters are whole numbers.

use std::{collections::BTreeMap, fmt::Write, time::Instant};

use metrics::{Key, Label, Level, Metadata, Recorder};
use metrics_exporter_prometheus::{
    PrometheusBuilder,
    formatting::{sanitize_label_value, write_help_line, write_type_line},
};
use protocol::memory::scaled;

use super::{
    Metric,
    histogram::{HistogramSnapshot, QuantileWindow},
    list::{self, MetricKind, MetricUnit},
};

/// The quantiles, with the labels that `jmx_exporter` gives Kafka's percentiles.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

/// The prefix of each metric that clients push, and of no other.
pub(super) const CLIENT_PREFIX: &str = "kafka_client_";

/// Smaller parts of the text are joined, because each part can cost a system call.
const PART_SIZE_MIN: usize = 64 << 10;

/// The windows of the histograms, by metric and labels. Only APIs have histograms, so their number is bounded.
pub(super) type Windows = BTreeMap<(usize, String), QuantileWindow>;

/// One scrape as it is being written.
pub struct Scrape<'a> {
    now: Instant,
    /// The series that bypass the recorder, by metric: in the text format, all lines of one stand together.
    lines: Vec<String>,
    /// The series that suit the recorder. They wait for the end of the scrape, because their metric may yet bypass it.
    pending: Vec<PendingSeries>,
    /// The metrics that clients have pushed, by the name after [`CLIENT_PREFIX`], with their headings.
    pushed: BTreeMap<String, String>,
    /// The size of the text so far, and the series that were left out, for each subject.
    usage: [SubjectUsage; SeriesSubject::ALL.len()],
    windows: &'a mut Windows,
    turn: bool,
}

struct PendingSeries {
    metric: &'static Metric,
    key: Key,
    value: f64,
    /// The text that has counted against the limit.
    line: String,
}

#[derive(Clone, Copy, Default)]
struct SubjectUsage {
    bytes: usize,
    series_left_out: usize,
}

/// The subject of a series, which its labels tell.
#[derive(Clone, Copy)]
enum SeriesSubject {
    Groups,
    ShareGroups,
    Topics,
    Clients,
    /// Clients choose the names of these metrics too.
    ClientMetrics,
    /// No client chooses these labels.
    Node,
}

impl SeriesSubject {
    const ALL: [SeriesSubject; 6] = [
        Self::Groups,
        Self::ShareGroups,
        Self::Topics,
        Self::Clients,
        Self::ClientMetrics,
        Self::Node,
    ];

    /// Returns the subject of a series. The first label whose value a client chooses decides.
    fn of(labels: &[(&str, &str)]) -> SeriesSubject {
        let chosen = labels.iter().find_map(|(name, _)| match *name {
            "consumergroup" => Some(Self::Groups),
            "group" => Some(Self::ShareGroups),
            "topic" => Some(Self::Topics),
            "user" | "client_software_name" => Some(Self::Clients),
            _ => None,
        });
        chosen.unwrap_or(Self::Node)
    }

    fn name(self) -> &'static str {
        match self {
            Self::Groups => "groups",
            Self::ShareGroups => "share_groups",
            Self::Topics => "topics",
            Self::Clients => "clients",
            Self::ClientMetrics => "client_metrics",
            Self::Node => "node",
        }
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Groups | Self::ClientMetrics => scaled(32 << 20),
            Self::ShareGroups => scaled(8 << 20),
            Self::Topics => scaled(48 << 20),
            Self::Clients => scaled(4 << 20),
            Self::Node => 4 << 20,
        }
    }
}

impl<'a> Scrape<'a> {
    /// Begins a scrape. With `turn`, the windows of quantiles move on afterwards.
    pub(super) fn new(now: Instant, windows: &'a mut Windows, turn: bool) -> Self {
        Scrape {
            now,
            lines: vec![String::new(); list::ALL.len()],
            pending: Vec::new(),
            pushed: BTreeMap::new(),
            usage: Default::default(),
            windows,
            turn,
        }
    }

    /// Returns the time at which the scrape began.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Returns how many series have not fitted so far.
    pub fn series_left_out(&self) -> usize {
        self.usage.iter().map(|it| it.series_left_out).sum()
    }

    pub fn gauge(&mut self, metric: &'static Metric, labels: &[(&str, &str)], value: f64) {
        for metric in metric.with_aliases() {
            self.add(metric, "", labels, value);
        }
    }

    pub fn counter(&mut self, metric: &'static Metric, labels: &[(&str, &str)], value: f64) {
        self.gauge(metric, labels, value);
    }

    /// Adds series that one client has pushed, each as its name, its labels besides `own_labels`, and its value. A name has only
    /// letters, digits and underscores.
    pub fn client_metrics<'l, L: Iterator<Item = (&'l str, &'l str)>>(
        &mut self,
        own_labels: &[(&str, impl AsRef<str>)],
        series: impl Iterator<Item = (&'l str, L, f64)>,
    ) {
        let usage = &mut self.usage[SeriesSubject::ClientMetrics as usize];
        let mut own = String::new();
        let own_labels = own_labels.iter().map(|(name, value)| (*name, value.as_ref()));
        push_labels(&mut own, own_labels);
        for (name, labels, value) in series {
            if SeriesSubject::ClientMetrics.bytes_max() <= usage.bytes {
                usage.series_left_out += 1;
                continue;
            }
            let text = match self.pushed.get_mut(name) {
                Some(text) => text,
                None => {
                    let heading = client_heading(name);
                    usage.bytes += heading.len();
                    self.pushed.entry(name.to_owned()).or_insert(heading)
                }
            };
            let size = text.len();
            push_line(text, [CLIENT_PREFIX, name], &own, labels, value);
            usage.bytes += text.len() - size;
        }
    }

    /// Adds a histogram of microseconds, which is shown in milliseconds.
    pub(super) fn times(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &HistogramSnapshot,
    ) {
        self.summary(metric, labels, histogram, 1000.0);
    }

    pub(super) fn sizes(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &HistogramSnapshot,
    ) {
        self.summary(metric, labels, histogram, 1.0);
    }

    fn summary(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &HistogramSnapshot,
        per_unit: f64,
    ) {
        let key = (metric.index, format!("{labels:?}"));
        let window = self.windows.entry(key).or_default();
        let shown = window.summarize(histogram, QUANTILES.map(|(quantile, _)| quantile), self.turn);
        for (place, (_, name)) in QUANTILES.iter().enumerate() {
            let value = shown.quantiles.map_or(f64::NAN, |values| values[place] as f64 / per_unit);
            self.add(metric, "", &[labels, &[("quantile", name)]].concat(), value);
        }
        self.add(metric, "_sum", labels, histogram.sum as f64 / per_unit);
        self.add(metric, "_count", labels, shown.count as f64);
    }

    /// Adds a series if its subject has room for it.
    fn add(&mut self, metric: &'static Metric, suffix: &str, labels: &[(&str, &str)], value: f64) {
        let subject = SeriesSubject::of(labels);
        let usage = &mut self.usage[subject as usize];
        if usage.series_left_out == 0 {
            let lines = &mut self.lines[metric.index];
            let before = lines.len();
            push_line(lines, [metric.name, suffix], "", labels.iter().copied(), value);
            usage.bytes += lines.len() - before;
            if usage.bytes <= subject.bytes_max() {
                if matches!(subject, SeriesSubject::Node) && recorder_holds(metric, value) {
                    let line = lines.split_off(before);
                    self.pending.push(PendingSeries::new(metric, labels, value, line));
                }
                return;
            }
            lines.truncate(before);
        }
        usage.series_left_out += 1;
    }

    /// Returns the text in parts. Joining them would double the memory of a large scrape.
    pub(super) fn finish(mut self) -> Vec<String> {
        for (subject, usage) in SeriesSubject::ALL.into_iter().zip(self.usage) {
            // These series are exempt from the limits, because they matter most when a limit is reached.
            self.usage = Default::default();
            let labels = [("subject", subject.name())];
            self.gauge(&list::SERIES_LEFT_OUT, &labels, usage.series_left_out as f64);
        }
        let recorder = PrometheusBuilder::new().build_recorder();
        for series in self.pending {
            match &mut self.lines[series.metric.index] {
                lines if lines.is_empty() => series.record(&recorder),
                lines => lines.push_str(&series.line),
            }
        }
        let mut parts = vec![sorted(&recorder.handle().render())];
        for (metric, lines) in list::ALL.iter().zip(self.lines) {
            if !lines.is_empty() {
                push_part(&mut parts, heading(metric.name, &metric.help(), metric.kind));
                push_part(&mut parts, lines);
            }
        }
        for lines in self.pushed.into_values() {
            push_part(&mut parts, lines);
        }
        parts
    }
}

impl PendingSeries {
    fn new(
        metric: &'static Metric,
        labels: &[(&str, &str)],
        value: f64,
        line: String,
    ) -> PendingSeries {
        let label = |&(name, value): &(&str, &str)| Label::new(name.to_owned(), doubled(value));
        PendingSeries {
            metric,
            key: Key::from_parts(metric.name, labels.iter().map(label).collect::<Vec<_>>()),
            value,
            line,
        }
    }

    #[allow(clippy::cast_possible_truncation)] // `recorder_holds` has checked the value.
    fn record(&self, recorder: &impl Recorder) {
        let name = self.metric.name.into();
        let help = self.metric.help().into();
        let metadata = Metadata::new("", Level::INFO, None);
        if self.metric.kind == MetricKind::Counter {
            recorder.describe_counter(name, None, help);
            let counter = recorder.register_counter(&self.key, &metadata);
            counter.absolute(self.value as u64);
        } else {
            recorder.describe_gauge(name, None, help);
            let gauge = recorder.register_gauge(&self.key, &metadata);
            gauge.set(self.value);
        }
    }
}

/// Sorts the recorder's text. The recorder writes metrics and series in the order of its hash tables, with an empty line after each metric.
fn sorted(rendered: &str) -> String {
    let metrics = rendered.split("\n\n").map(|metric| {
        let mut lines: Vec<&str> = metric.split_terminator('\n').collect();
        // `# HELP` and `# TYPE` sort before every name.
        lines.sort_unstable();
        lines
    });
    let mut metrics: Vec<Vec<&str>> = metrics.collect();
    metrics.sort_unstable();
    metrics.iter().flatten().flat_map(|line| [line, "\n"]).collect()
}

fn recorder_holds(metric: &Metric, value: f64) -> bool {
    match metric.kind {
        MetricKind::Gauge => true,
        // A time is a whole number only by chance, and its series would then change its place in the text.
        MetricKind::Counter
            if matches!(metric.unit, MetricUnit::Seconds | MetricUnit::Milliseconds) =>
        {
            false
        }
        MetricKind::Counter => value.fract() == 0.0 && (0.0..u64::MAX as f64).contains(&value),
        MetricKind::Summary => false,
    }
}

fn push_part(parts: &mut Vec<String>, part: String) {
    match parts.last_mut() {
        Some(last) if last.len().max(part.len()) < PART_SIZE_MIN => last.push_str(&part),
        _ => parts.push(part),
    }
}

fn heading(name: &str, help: &str, kind: MetricKind) -> String {
    let mut text = String::new();
    write_help_line(&mut text, name, None, None, help);
    write_type_line(&mut text, name, None, None, kind.name());
    text
}

fn client_heading(name: &str) -> String {
    let name = format!("{CLIENT_PREFIX}{name}");
    // The name decides, so that two clients cannot give one metric two types.
    let kind = if name.ends_with("_total") { MetricKind::Counter } else { MetricKind::Gauge };
    heading(&name, "A metric that clients push.", kind)
}

/// Writes one series. The exporter's `write_metric_line` copies each label several times, which makes a large scrape five times as slow.
///
/// `first_labels` are as [`push_labels`] has written them.
fn push_line<'l>(
    text: &mut String,
    name: [&str; 2],
    first_labels: &str,
    labels: impl Iterator<Item = (&'l str, &'l str)>,
    value: f64,
) {
    text.extend([name[0], name[1], "{", first_labels]);
    push_labels(text, labels);
    // The last comma goes, or the brace if there are no labels.
    let end = if text.pop() == Some(',') { "}" } else { "" };
    // Writing to a string cannot fail.
    let _ = writeln!(text, "{end} {value}");
}

/// Writes each label with a comma after it.
fn push_labels<'l>(text: &mut String, labels: impl Iterator<Item = (&'l str, &'l str)>) {
    for (name, value) in labels {
        let is_plain = !value.contains(['\\', '"', '\n']);
        let escaped = (!is_plain).then(|| sanitize_label_value(&doubled(value)));
        text.extend([name, "=\"", escaped.as_deref().unwrap_or(value), "\","]);
    }
}

/// Doubles each backslash. The exporter takes a pair for one that is escaped already, and would write `a\b` and `a\\b` alike.
fn doubled(value: &str) -> String {
    value.replace('\\', r"\\")
}
