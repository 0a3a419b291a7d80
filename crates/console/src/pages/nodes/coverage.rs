//! Sums over brokers. Where a broker's part is unknown, the sum has a gap, because a smaller value would look like a drop in traffic.

use std::collections::BTreeMap;

use crate::{
    context::PageCx,
    reports::{
        QueryError,
        history::{MetricLine, STEP_MS, SamplingQuery},
    },
};

/// The time for which each broker has samples, by its id. A broker that never has any, such as one of Apache Kafka, is left out.
#[derive(Debug, Default)]
pub(crate) struct SampleCoverage(pub(crate) BTreeMap<i32, NodeTimes>);

/// The times at which a broker's samples begin and end, in milliseconds since the epoch.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct NodeTimes {
    /// The time of the broker's first sample, or `None` if it has reported none.
    pub(crate) since_ms: Option<i64>,
    /// The time at which the broker was fenced, if it still is. It has had no traffic since.
    pub(crate) fenced_ms: Option<i64>,
}

impl SampleCoverage {
    /// Queries each broker for the time of its first sample, and for the fencings that it has seen.
    pub(crate) async fn query(cx: &PageCx) -> Self {
        let reports = cx.query_all(&SamplingQuery).await.reports;
        let image = cx.image();
        let fencings = reports.iter().flat_map(|(_, it)| &it.fenced_at);
        let fenced = fencings.filter(|(id, _)| image.brokers.get(id).is_some_and(|it| it.fenced));
        let mut known = BTreeMap::<i32, NodeTimes>::new();
        for (id, at) in fenced {
            known.entry(*id).or_default().fenced_ms = Some(*at);
        }
        for (id, report) in &reports {
            known.entry(*id).or_default().since_ms = report.since_ms;
        }
        Self(known)
    }

    /// Adds the brokers that have not responded to a query that all of them serve. Their parts of a sum are unknown.
    pub(crate) fn with_silent(mut self, missing: &[(i32, QueryError)]) -> Self {
        for (id, _) in missing {
            self.0.entry(*id).or_default();
        }
        self
    }

    /// Adds up the lines of the brokers that may have a part in the sum. Before its line begins, a broker's part is 0.
    pub(crate) fn sum<'a>(
        &self,
        parts: impl IntoIterator<Item = (i32, Option<&'a MetricLine>)>,
    ) -> MetricLine {
        let parts = Vec::from_iter(parts);
        let mut sum = MetricLine::sum(parts.iter().filter_map(|(_, line)| *line));
        let times = (0..).map(|step| sum.start_ms().saturating_add(step * STEP_MS));
        let times = Vec::from_iter(times.take(sum.values.len()));
        for (time, value) in times.into_iter().zip(&mut sum.values) {
            if parts.iter().any(|(id, line)| self.0.get(id).is_some_and(|it| it.lacks(*line, time)))
            {
                *value = None;
            }
        }
        sum
    }

    /// Works like [`SampleCoverage::sum`], but a log has a size also before its line begins.
    pub(crate) fn sum_of_sizes<'a>(
        &self,
        parts: impl Iterator<Item = (i32, Option<&'a MetricLine>)>,
    ) -> MetricLine {
        let parts = Vec::from_iter(parts);
        let starts = parts.iter().filter_map(|(_, line)| line.map(MetricLine::start_ms));
        let last_start_ms = starts.max().unwrap_or_default();
        let mut sum = self.sum(parts);
        let unknown = 0..(last_start_ms - sum.start_ms()) / STEP_MS;
        unknown.zip(&mut sum.values).for_each(|(_, value)| *value = None);
        sum
    }
}

impl NodeTimes {
    fn lacks(self, line: Option<&MetricLine>, time_ms: i64) -> bool {
        // A sample covers the step that ends at its time.
        let has_served = self.fenced_ms.is_none_or(|fenced| time_ms - STEP_MS < fenced);
        let has_gap = line.is_some_and(|it| it.start_ms() <= time_ms && it.at(time_ms).is_none());
        has_served && (has_gap || self.since_ms.is_none_or(|since| time_ms < since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sum of a broker with 1 at the steps 1 to 6, and of a second one. -1 is a gap.
    fn sum(since: Option<i64>, fenced: Option<i64>, end: i64, values: &[f32]) -> Vec<f32> {
        let line = |end: i64, values: &[f32]| MetricLine {
            end_ms: end * STEP_MS,
            values: values.iter().map(|it| Some(*it).filter(|it| 0.0 <= *it)).collect(),
        };
        let [since_ms, fenced_ms] = [since, fenced].map(|step| step.map(|it| it * STEP_MS));
        let first = NodeTimes { since_ms: Some(0), fenced_ms: None };
        let coverage = SampleCoverage([(1, first), (2, NodeTimes { since_ms, fenced_ms })].into());
        let steady = line(6, &[1.0; 6]);
        let second = line(end, values);
        let sum = coverage.sum([(1, Some(&steady)), (2, (!values.is_empty()).then_some(&second))]);
        sum.values.into_iter().map(|it| it.unwrap_or(-1.0)).collect()
    }

    #[test]
    fn a_sum_of_sizes_begins_with_its_last_line() {
        let line = |count| MetricLine { end_ms: 6 * STEP_MS, values: vec![Some(1.0); count] };
        let leader = line(3);
        let follower = line(2);
        let parts = [(1, Some(&leader)), (2, Some(&follower))];
        let sum = SampleCoverage::default().sum_of_sizes(parts.into_iter());
        assert_eq!(sum.values, [None, Some(2.0), Some(2.0)]);
    }

    #[test]
    fn a_silent_broker_leaves_no_sum() {
        let line = MetricLine { end_ms: STEP_MS, values: vec![Some(1.0)] };
        let coverage =
            SampleCoverage::default().with_silent(&[(2, QueryError::Failed(String::new()))]);
        assert_eq!(coverage.sum([(1, Some(&line)), (2, None)]).values, [None]);
    }

    #[test]
    fn a_part_that_is_unknown_leaves_a_gap_and_one_that_is_nothing_does_not() {
        // It has restarted; it has missed a sample; the topic has become busy there.
        assert_eq!(sum(Some(5), None, 6, &[2.0, 2.0]), [-1.0, -1.0, -1.0, -1.0, 3.0, 3.0]);
        assert_eq!(sum(Some(0), None, 6, &[2.0, -1.0, 2.0]), [1.0, 1.0, 1.0, 3.0, -1.0, 3.0]);
        assert_eq!(sum(Some(0), None, 6, &[2.0]), [1.0, 1.0, 1.0, 1.0, 1.0, 3.0]);
        // It is away, and its history is lost, or kept by another.
        assert_eq!(sum(None, Some(3), 0, &[]), [-1.0, -1.0, -1.0, 1.0, 1.0, 1.0]);
        assert_eq!(sum(Some(1), Some(3), 2, &[2.0, 2.0]), [3.0, 3.0, -1.0, 1.0, 1.0, 1.0]);
    }
}
