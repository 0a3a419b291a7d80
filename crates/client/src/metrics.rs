//! The metrics of the producer and the consumer (pure). They have the names of Kafka's Java clients, and cover the whole run.

use std::time::Duration;

/// A metric's name without its group, such as `batch-size-avg`, and its value. An average or a maximum of no samples is NaN.
pub type Metric = (&'static str, f64);

/// The count, the sum and the maximum of samples.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct SampleSummary {
    pub(crate) count: f64,
    pub(crate) sum: f64,
    max: Option<f64>,
}

impl SampleSummary {
    pub(crate) fn add(&mut self, sample: f64) {
        self.count += 1.0;
        self.sum += sample;
        self.max = Some(self.max().max(sample));
    }

    pub(crate) fn add_ms(&mut self, sample: Duration) {
        self.add(sample.as_secs_f64() * 1000.0);
    }

    pub(crate) fn average(&self) -> f64 {
        self.sum / self.count
    }

    pub(crate) fn max(&self) -> f64 {
        self.max.unwrap_or(f64::NAN)
    }
}
