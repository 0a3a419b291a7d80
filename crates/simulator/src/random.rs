//! Random choices from the simulation's seed.

use std::{ops::Range, time::Duration};

use rand::{RngExt, distr::uniform::SampleUniform};

use crate::kernel;

/// # Panics
/// If the range is empty.
pub fn within<T: SampleUniform + PartialOrd>(range: Range<T>) -> T {
    kernel::with(|it| it.scheduler.random.random_range(range))
}

pub fn chance(percent: u32) -> bool {
    within(0..100) < percent
}

/// # Panics
/// If there is no choice.
pub fn one_of<T: Clone>(choices: &[T]) -> T {
    choices[within(0..choices.len())].clone()
}

pub fn shuffled<T>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items: Vec<T> = items.into_iter().collect();
    for last in 1..items.len() {
        items.swap(last, within(0..last + 1));
    }
    items
}

/// A time in a range of milliseconds that begins above 0. Each doubling of the start is equally likely.
pub fn millis(range: Range<u64>) -> Duration {
    let doublings = ((range.end - 1) / range.start).ilog2();
    let low = range.start << within(0..doublings + 1);
    Duration::from_micros(within(1000 * low..1000 * range.end.min(2 * low)))
}
