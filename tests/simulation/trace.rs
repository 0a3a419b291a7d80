//! Prints the logs of all nodes and clients in one order, each line with the simulated time and the host.

use std::{env, fmt};

use simulator::{Process, now};
use tracing_subscriber::{
    filter::Targets,
    fmt::{format::Writer, layer, time::FormatTime},
    prelude::*,
};

/// `SIMULATION_LOG` replaces it, without changing the course of a seed.
const FILTER: &str = "info,openraft=off";

struct TimeAndHost;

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
    tracing_subscriber::registry()
        .with(lines)
        .with(filter)
        .init();
}
