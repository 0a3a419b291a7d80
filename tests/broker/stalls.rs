//! The metrics that tell where a node has stalled.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use nix::sys::signal::Signal::{SIGCONT, SIGSTOP};

use crate::{
    common::{batch, nodes::Nodes, produce_request},
    metrics::prometheus::get,
};

#[test]
fn appends_tasks_and_a_pause_of_the_process_have_their_longest_times() {
    let mut nodes = Nodes::new();
    let metrics = nodes.free_address(1);
    nodes.start_but(1, &[&format!("sordini.metrics.listener={metrics}")]);
    (2..=3).for_each(|id| nodes.start(id));
    // Node 1 leads one of them.
    nodes.client(1).create_topic("t", 3);
    let until_above = |name: &str, least: f64| {
        nodes.until(name, 1, |_| {
            let scrape = get(metrics, "/metrics").unwrap_or_default();
            let series = scrape.lines().filter(|line| line.starts_with(name));
            let mut values = series.filter_map(|line| line.rsplit(' ').next()?.parse().ok());
            values.any(|seconds: f64| least < seconds)
        });
    };
    nodes.until("a record is written", 1, |client| {
        (0..3).any(|index| {
            let response = client.call(9, &produce_request("t", index, batch(&["v"])));
            response.responses[0].partition_responses[0].error_code == 0
        })
    });
    until_above("sordini_log_append_max_seconds{logDirectory=", 0.0);
    until_above("sordini_task_delay_max_seconds", 0.0);

    nodes.signal(1, SIGSTOP);
    // The kernel accepts the connection. Half a request gets no response, whether or not the signal has arrived.
    let mut silent = TcpStream::connect(metrics).unwrap();
    silent
        .set_read_timeout(Some(Duration::from_secs(1)))
        .unwrap();
    silent.write_all(b"GET").unwrap();
    silent.read(&mut [0]).unwrap_err();
    nodes.signal(1, SIGCONT);
    until_above("sordini_process_pause_max_seconds", 0.5);
}
