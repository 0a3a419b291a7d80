//! One scrape in Prometheus' text format.
//!
//! Clients choose the names of topics and groups, and how many there are. Each [`Subject`] therefore has a limit in bytes. Series
//! beyond it are left out and counted, and the other subjects stay complete.

use std::{collections::BTreeMap, fmt::Write, time::Instant};

use super::{
    Metric,
    histogram::{Snapshot, Window},
    list,
};

/// As `jmx_exporter` writes Kafka's percentiles.
const QUANTILES: [(f64, &str); 6] = [
    (0.5, "0.50"),
    (0.75, "0.75"),
    (0.95, "0.95"),
    (0.98, "0.98"),
    (0.99, "0.99"),
    (0.999, "0.999"),
];

/// By metric and labels. Only APIs have histograms, so their number is bounded.
pub(super) type Windows = BTreeMap<(usize, String), Window>;

/// One scrape as it is being written.
pub struct Scrape<'a> {
    now: Instant,
    /// By metric: in the text format, all lines of one stand together.
    lines: Vec<String>,
    /// By subject.
    usage: [Usage; Subject::ALL.len()],
    windows: &'a mut Windows,
    turn: bool,
}

#[derive(Clone, Copy, Default)]
struct Usage {
    bytes: usize,
    series_left_out: usize,
}

/// What a series is about. Its labels tell.
#[derive(Clone, Copy)]
enum Subject {
    Groups,
    ShareGroups,
    Topics,
    Clients,
    /// No client chooses these labels.
    Node,
}

impl Subject {
    const ALL: [Subject; 5] = [
        Self::Groups,
        Self::ShareGroups,
        Self::Topics,
        Self::Clients,
        Self::Node,
    ];

    /// The first label whose value a client chooses decides.
    fn of(labels: &[(&str, &str)]) -> Subject {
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
            Self::Node => "node",
        }
    }

    fn bytes_max(self) -> usize {
        match self {
            Self::Groups => 32 << 20,
            Self::ShareGroups => 8 << 20,
            Self::Topics => 48 << 20,
            Self::Clients | Self::Node => 4 << 20,
        }
    }
}

impl<'a> Scrape<'a> {
    /// With `turn`, the windows of quantiles move on afterwards.
    pub(super) fn new(now: Instant, windows: &'a mut Windows, turn: bool) -> Self {
        Scrape {
            now,
            lines: vec![String::new(); list::ALL.len()],
            usage: Default::default(),
            windows,
            turn,
        }
    }

    /// When the scrape began.
    pub(super) fn now(&self) -> Instant {
        self.now
    }

    /// How many series have not fitted so far.
    pub(super) fn series_left_out(&self) -> usize {
        self.usage.iter().map(|it| it.series_left_out).sum()
    }

    pub fn gauge(&mut self, metric: &'static Metric, labels: &[(&str, &str)], value: f64) {
        for metric in metric.with_aliases() {
            self.line(metric, "", labels, None, value);
        }
    }

    pub fn counter(&mut self, metric: &'static Metric, labels: &[(&str, &str)], value: f64) {
        self.gauge(metric, labels, value);
    }

    /// A histogram of microseconds, shown in milliseconds.
    pub(super) fn times(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &Snapshot,
    ) {
        self.summary(metric, labels, histogram, 1000.0);
    }

    pub(super) fn sizes(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &Snapshot,
    ) {
        self.summary(metric, labels, histogram, 1.0);
    }

    fn summary(
        &mut self,
        metric: &'static Metric,
        labels: &[(&str, &str)],
        histogram: &Snapshot,
        per_unit: f64,
    ) {
        let key = (metric.index, format!("{labels:?}"));
        let window = self.windows.entry(key).or_default();
        let shown = window.look(
            histogram,
            QUANTILES.map(|(quantile, _)| quantile),
            self.turn,
        );
        for (place, (_, name)) in QUANTILES.iter().enumerate() {
            let value = shown
                .quantiles
                .map_or(f64::NAN, |values| values[place] as f64 / per_unit);
            self.line(metric, "", labels, Some(("quantile", name)), value);
        }
        self.line(
            metric,
            "_sum",
            labels,
            None,
            histogram.sum as f64 / per_unit,
        );
        self.line(metric, "_count", labels, None, shown.count as f64);
    }

    /// Adds a line if its subject has room for it.
    fn line(
        &mut self,
        metric: &'static Metric,
        suffix: &str,
        labels: &[(&str, &str)],
        more: Option<(&str, &str)>,
        value: f64,
    ) {
        let subject = Subject::of(labels);
        let usage = &mut self.usage[subject as usize];
        if usage.series_left_out == 0 {
            let lines = &mut self.lines[metric.index];
            let before = lines.len();
            let labels = labels.iter().copied().chain(more);
            push_line(lines, [metric.name, suffix], labels, value);
            usage.bytes += lines.len() - before;
            if usage.bytes <= subject.bytes_max() {
                return;
            }
            lines.truncate(before);
        }
        usage.series_left_out += 1;
    }

    pub(super) fn finish(mut self) -> String {
        let metric = &list::SERIES_LEFT_OUT;
        for (subject, usage) in Subject::ALL.into_iter().zip(self.usage) {
            // Outside of the limits: these lines matter most when a limit is reached.
            let (lines, labels) = (&mut self.lines[metric.index], [("subject", subject.name())]);
            push_line(
                lines,
                [metric.name, ""],
                labels,
                usage.series_left_out as f64,
            );
        }
        let size = self.lines.iter().map(|lines| lines.len() + 256).sum();
        let mut text = String::with_capacity(size);
        for (metric, lines) in list::ALL.iter().zip(&self.lines) {
            if !lines.is_empty() {
                let (name, unit, kind) = (metric.name, metric.unit.name(), metric.kind.name());
                // Writing to a string cannot fail.
                let _ = writeln!(text, "# HELP {name} {} Unit: {unit}.", metric.meaning);
                let _ = writeln!(text, "# TYPE {name} {kind}");
                text.push_str(lines);
            }
        }
        text
    }
}

fn push_line<'a>(
    text: &mut String,
    name: [&str; 2],
    labels: impl IntoIterator<Item = (&'a str, &'a str)>,
    value: f64,
) {
    text.extend(name);
    let mut separator = '{';
    for (name, value) in labels {
        text.push(separator);
        text.push_str(name);
        text.push_str("=\"");
        push_escaped(text, value);
        text.push('"');
        separator = ',';
    }
    if separator == ',' {
        text.push('}');
    }
    // Writing to a string cannot fail.
    let _ = writeln!(text, " {value}");
}

/// A label's value as Prometheus reads it: a group's id may hold anything, and two of them must not become one series.
fn push_escaped(text: &mut String, value: &str) {
    for c in value.chars() {
        match c {
            '\\' => text.push_str(r"\\"),
            '"' => text.push_str("\\\""),
            '\n' => text.push_str(r"\n"),
            c => text.push(c),
        }
    }
}
