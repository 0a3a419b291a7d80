//! The metrics that tell where a node has stalled.

use std::time::Duration;

use simulator::pause;

use super::{
    cluster::{Cluster, connect, metric},
    simulate,
};
use crate::{
    common::{batch, produce_request, roaming::Producer},
    disk::Health,
    node::Roles,
};

const STALL: Duration = Duration::from_secs(1);

#[test]
fn appends_tasks_and_a_pause_of_the_process_have_their_longest_times() {
    simulate(|| {
        // Several nodes would share the static with the delays.
        let cluster = Cluster::start(Roles::combined(&[1]));
        let mut client = connect(1);
        client.create_topic("t", 1);
        Producer::new(&cluster.bootstrap(), "t").write();

        let disk = &cluster.nodes[&1].disks.0[0];
        disk.state().health = Health::Hung;
        client.send(9, &produce_request("t", 0, batch(&["v"])));
        pause(STALL);
        disk.state().health = Health::Good;
        check_shows_stall("sordini_log_append_max_seconds{logDirectory=");
        assert!(Some(0.0) < metric(1, "sordini_task_delay_max_seconds"));

        cluster.process(1).freeze();
        pause(STALL);
        cluster.process(1).thaw();
        check_shows_stall("sordini_process_pause_max_seconds");
    });
}

#[track_caller]
fn check_shows_stall(series: &str) {
    pause(Duration::from_secs(2));
    let time = Duration::from_secs_f64(metric(1, series).expect("the series"));
    assert!(time.abs_diff(STALL) < STALL / 8, "{time:?}");
}
