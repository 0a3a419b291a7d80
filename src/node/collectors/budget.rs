//! The budget for requests in memory, which Apache Kafka calls its memory pool.

use std::sync::atomic::Ordering::Relaxed;

use host::metrics::{RecentRate, Scrape, list};

use crate::broker::budget::MemoryBudget;

/// `depletion` is the rate of the seconds in which requests have waited.
pub(super) fn scrape(budget: &MemoryBudget, depletion: &RecentRate, to: &mut Scrape<'_>) {
    let usage = budget.usage();
    let depleted_s = usage.depleted_for.as_secs_f64();
    let depleted_share = depletion.per_second(to.now(), depleted_s).min(1.0);
    let evictions = budget.evictions.load(Relaxed);
    to.gauge(&list::MEMORY_POOL_AVAILABLE, &[], usage.available as f64);
    to.gauge(&list::MEMORY_POOL_USED, &[], usage.used as f64);
    to.gauge(&list::MEMORY_POOL_DEPLETED, &[], depleted_share);
    to.counter(&list::MEMORY_POOL_DEPLETED_TIME, &[], depleted_s * 1000.0);
    to.gauge(&list::MEMORY_POOL_WAITING, &[], usage.waiting as f64);
    to.counter(&list::MEMORY_POOL_EVICTIONS, &[], evictions as f64);
}
