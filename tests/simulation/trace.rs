//! Prints the logs of all nodes and clients in one order, each line with the simulated time and the host.

use std::{
    env, fmt,
    sync::atomic::{AtomicUsize, Ordering},
};

use simulator::{Process, now};
use tracing::{Event, Subscriber, field::Field};
use tracing_subscriber::{
    Layer,
    filter::Targets,
    fmt::{format::Writer, layer, time::FormatTime},
    layer::Context,
    prelude::*,
};

/// `SIMULATION_LOG` replaces it, without changing the course of a seed.
const FILTER: &str = "info,openraft=off";

/// The lines that the product has logged at its default level. The audit's line for each DeleteRecords does not count, because the
/// clients send those at their own pace, whatever a recovery does.
static LINE_COUNT: AtomicUsize = AtomicUsize::new(0);

struct TimeAndHost;

struct LineCounter;

impl<S: Subscriber> Layer<S> for LineCounter {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut is_deletion = false;
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            is_deletion |=
                field.name() == "operation" && format!("{value:?}").contains("DeleteRecords");
        });
        LINE_COUNT.fetch_add(usize::from(!is_deletion), Ordering::Relaxed);
    }
}

impl FormatTime for TimeAndHost {
    fn format_time(&self, line: &mut Writer<'_>) -> fmt::Result {
        let [.., host] = Process::current().host().octets();
        write!(line, "{:11.6} [{host}]", now().as_secs_f64())
    }
}

pub(crate) fn print_logs() {
    let filter = env::var("SIMULATION_LOG").unwrap_or(FILTER.to_owned());
    let filter: Targets = filter.parse().expect("a filter");
    let lines = layer().with_ansi(false).with_timer(TimeAndHost);
    let product: Targets = format!("{FILTER},simulation=off").parse().expect("a filter");
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(LineCounter.with_filter(product))
        .init();
}

pub(crate) fn line_count() -> usize {
    LINE_COUNT.load(Ordering::Relaxed)
}
