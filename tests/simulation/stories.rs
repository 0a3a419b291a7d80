//! Single stories about timeouts, leases, quotas, outages and repairs. A busy machine does not change their simulated time.

mod access;
mod calls;
mod cluster;
mod copies;
mod defaults;
mod disks;
mod files;
mod handovers;
mod leases;
mod metadata;
mod mirror_traffic;
mod outages;
mod own_work;
mod quotas;
mod repairs;
mod share_state;
mod silence;
mod stalls;
mod standby;
mod starvation;

use std::{
    io::{self, Write},
    net::Ipv4Addr,
    sync::Mutex,
    time::Duration,
};

use metrics_exporter_prometheus::PrometheusBuilder;
use simulator::{Process, now};

use crate::{
    common::wait::until_ok,
    node::{host, limit_open_files},
};

static LINES: Mutex<Vec<(Ipv4Addr, String)>> = Mutex::new(Vec::new());

/// Prints each log line, and keeps it in [`LINES`].
struct Log;

impl Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let (host, line) = (Process::current().host(), String::from_utf8_lossy(bytes));
        print!("{:11.6} [{}] {line}", now().as_secs_f64(), host.octets()[3]);
        LINES.lock().unwrap().push((host, line.into_owned()));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Runs the body of a test. A failure shows the logs of all nodes.
fn simulate(body: fn()) {
    // The first recorder calibrates a timer: it spins until the clock has advanced, which the simulated clock would never do.
    PrometheusBuilder::new().build_recorder();
    simulator::test(move || {
        limit_open_files();
        let lines = tracing_subscriber::fmt().with_ansi(false).without_time();
        lines.with_env_filter("info,openraft=off").with_writer(|| Log).init();
        body();
    });
}

/// Returns when one of these nodes has logged the text.
#[track_caller]
fn until_logged(ids: &[i32], text: &str) {
    until_ok(|| is_logged(ids, text).ok_or(format!("none of {ids:?} logs {text:?}")));
}

fn is_logged(ids: &[i32], text: &str) -> bool {
    let hosts = Vec::from_iter(ids.iter().copied().map(host));
    let lines = LINES.lock().unwrap();
    lines.iter().any(|(host, line)| hosts.contains(host) && line.contains(text))
}

#[track_caller]
fn check_within(limit: Duration, work: impl FnOnce()) {
    let began = now();
    work();
    let time = now() - began;
    assert!(time <= limit, "it took {time:?}, and may take {limit:?}");
}
