//! How busy the threads are that run tasks. They do the work of both Apache Kafka's network threads and its request handlers.

use std::time::Instant;

use host::metrics::{RecentRate, Scrape, list};
use tokio::runtime::{Handle, RuntimeMetrics};

pub(super) struct Workers {
    runtime: RuntimeMetrics,
    busy: RecentRate,
}

impl Workers {
    pub(super) fn of(runtime: &Handle) -> Workers {
        let runtime = runtime.metrics();
        let busy = RecentRate::starting(Instant::now(), mean_busy_seconds(&runtime));
        Workers { runtime, busy }
    }

    pub(super) fn scrape(&self, to: &mut Scrape<'_>) {
        let busy = mean_busy_seconds(&self.runtime);
        // A worker reports a long task only after its end, and then all at once.
        let idle = 1.0 - self.busy.per_second(to.now(), busy).min(1.0);
        to.gauge(&list::WORKERS_IDLE, &[], idle);
    }
}

fn mean_busy_seconds(runtime: &RuntimeMetrics) -> f64 {
    let workers = 0..runtime.num_workers();
    let busy = workers.map(|worker| runtime.worker_total_busy_duration(worker).as_secs_f64());
    busy.sum::<f64>() / runtime.num_workers() as f64
}
