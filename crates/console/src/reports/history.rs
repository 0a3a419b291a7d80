//! The last hour of a broker's metrics, for charts and trends.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The time between two values of a [`MetricLine`]. Brokers sample at its multiples, so their lines align.
pub const STEP_MS: i64 = 10_000;

/// The number of values in one hour.
pub const VALUES_MAX: usize = 360;

/// Bytes a second from producers, of a node or a topic.
pub const BYTES_IN: &str = "bytes_in";
/// Bytes a second to consumers, of a node or a topic.
pub const BYTES_OUT: &str = "bytes_out";
/// Records a second from producers, of a node or a topic.
pub const RECORDS_IN: &str = "records_in";
/// Bytes in the broker's replicas, of a node or a topic.
pub const SIZE: &str = "size";
/// Requests a second, those of other nodes included.
pub const REQUESTS: &str = "requests";
/// The 99th percentile of the total time of Produce requests, in milliseconds.
pub const PRODUCE_P99: &str = "produce_p99";
/// The CPU time of the process, in percent of one core.
pub const CPU: &str = "cpu";
/// Resident bytes.
pub const MEMORY: &str = "memory";
pub const CONNECTIONS: &str = "connections";
/// Connections a second that a limit has refused.
pub const REFUSED_CONNECTIONS: &str = "refused_connections";

/// Requests the metrics of the last hour. It needs DESCRIBE on its subject. A node, and any [`SIZE`], need DESCRIBE on the cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HistoryQuery {
    pub subject: HistorySubject,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistorySubject {
    Node,
    Topic(String),
    Group(String),
}

/// The lines by the names of their metrics. A topic or a group that is not among the broker's busiest has none.
pub type MetricLines = BTreeMap<String, MetricLine>;

/// Requests the time since which a broker has taken samples. It needs no permission.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SamplingQuery;

/// The times that bound the brokers' samples, in milliseconds since the epoch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct SamplingReport {
    /// The time of this broker's first sample, or `None` before it.
    pub since_ms: Option<i64>,
    /// The time at which each broker that is still fenced was fenced.
    pub fenced_at: BTreeMap<i32, i64>,
}

/// One metric over time.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct MetricLine {
    /// The time of the last value, in milliseconds since the epoch.
    pub end_ms: i64,
    /// At most [`VALUES_MAX`] values, oldest first and [`STEP_MS`] apart.
    pub values: Vec<Option<f32>>,
}

/// The mean change of a line over its last minutes.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Trend {
    pub per_second: f64,
    /// The time over which the change was measured, which is at most 15 minutes.
    pub(crate) over_ms: i64,
}

/// Returns the name of a node's metric for the bytes in use on the file system of a log directory.
pub fn disk_used(path: &str) -> String {
    format!("disk_used:{path}")
}

impl MetricLine {
    /// Adds up the values of equal times.
    pub fn sum<'a>(lines: impl IntoIterator<Item = &'a MetricLine>) -> MetricLine {
        Self::combine(lines, |a, b| a + b)
    }

    /// Combines the values of equal times. A time at which no line has a value has none.
    pub(crate) fn combine<'a>(
        lines: impl IntoIterator<Item = &'a MetricLine>,
        combine: fn(f32, f32) -> f32,
    ) -> MetricLine {
        let lines = lines.into_iter().filter(|line| !line.values.is_empty());
        let lines: Vec<&MetricLine> = lines.collect();
        let ends = lines.iter().map(|line| line.end_ms);
        let newest = ends.clone().max().unwrap_or(0);
        // The result ends with the earliest current line, so that a broker that is about to take its sample does not look like a drop.
        let current = ends.filter(|end| newest.saturating_sub(*end) <= STEP_MS);
        let end_ms = current.min().unwrap_or(0);
        let times = (0..).map(|back| end_ms.saturating_sub(back * STEP_MS));
        let at = |time| lines.iter().filter_map(|it| it.at(time)).reduce(combine);
        let mut values: Vec<Option<f32>> = times.take(VALUES_MAX).map(at).collect();
        values.truncate(values.iter().rposition(Option::is_some).map_or(0, |at| at + 1));
        values.reverse();
        MetricLine { end_ms, values }
    }

    /// Returns the newest value, if the last sample had one.
    pub fn last(&self) -> Option<f32> {
        *self.values.last()?
    }

    /// Returns the mean change over the last minutes, or `None` with fewer than two recent values.
    pub fn trend(&self) -> Option<Trend> {
        // The trend spans 15 minutes, because retention frees space in steps, by default every five minutes.
        const STEPS_MAX: i64 = 15 * 60_000 / STEP_MS;
        let values = (0..=STEPS_MAX).zip(self.values.iter().rev());
        let mut known = values.filter_map(|(back, value)| Some((back, f64::from((*value)?))));
        let newest = known.next()?;
        let oldest = known.last()?;
        let over_ms = (oldest.0 - newest.0) * STEP_MS;
        let per_second = (newest.1 - oldest.1) * 1000.0 / over_ms as f64;
        Some(Trend { per_second, over_ms })
    }

    /// Returns the time of the first value.
    pub(crate) fn start_ms(&self) -> i64 {
        self.end_ms.saturating_sub((self.values.len() as i64 - 1) * STEP_MS)
    }

    /// Returns this line, with the values of an earlier one where it has none.
    pub(crate) fn or(&self, earlier: &MetricLine) -> MetricLine {
        let end_ms = self.end_ms.max(earlier.end_ms);
        let times = (0..).map(|back| end_ms.saturating_sub(back * STEP_MS)).take(VALUES_MAX);
        let times = times.take_while(|time| self.start_ms().min(earlier.start_ms()) <= *time);
        let mut values: Vec<_> = times.map(|time| self.at(time).or(earlier.at(time))).collect();
        values.reverse();
        MetricLine { end_ms, values }
    }

    pub(crate) fn at(&self, time_ms: i64) -> Option<f32> {
        let back = usize::try_from(self.end_ms.saturating_sub(time_ms) / STEP_MS).ok()?;
        *self.values.iter().nth_back(back)?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(end: i64, values: &[Option<f32>]) -> MetricLine {
        let end_ms = end * STEP_MS;
        let values = values.to_vec();
        MetricLine { end_ms, values }
    }

    #[test]
    fn a_trend_is_of_the_known_values_of_the_last_quarter_hour() {
        let trend = |values: &[Option<f32>]| {
            line(1000, values).trend().map(|it| (it.per_second, it.over_ms))
        };
        assert_eq!(trend(&[None, Some(1.0)]), None);
        assert_eq!(trend(&[Some(10.0), None, Some(50.0), None]), Some((2.0, 20_000)));
        let settled = [vec![Some(0.0)], vec![Some(7.0); 91]].concat();
        assert_eq!(trend(&settled), Some((0.0, 900_000)));
    }

    #[test]
    fn a_sum_aligns_by_time_and_waits_for_a_broker_that_is_one_sample_behind() {
        let ahead = line(10, &[Some(1.0), Some(2.0), Some(4.0)]);
        let behind = line(9, &[Some(10.0)]);
        let stale = line(6, &[Some(100.0)]);
        let sum = MetricLine::sum([&ahead, &behind, &stale, &MetricLine::default()]);
        assert_eq!(sum, line(9, &[Some(100.0), None, Some(1.0), Some(12.0)]));
        assert_eq!(MetricLine::sum([]), MetricLine::default());
    }
}
