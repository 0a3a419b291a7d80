//! One kind of work does not starve another.

use std::time::Duration;

use kafka_protocol::messages::{
    DeleteRecordsRequest,
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
};
use simulator::{Link, now, pause, set_link};

use super::{
    check_within,
    cluster::{Cluster, THREE, connect, metric},
    repairs::{volume, write},
    simulate,
};
use crate::{
    common::{
        batch, fetch_request,
        roaming::{are_in_sync, leader},
        topic_name,
        wait::{until, until_equal},
    },
    node::{Roles, host},
};

const SEPARATE_CONTROLLER: Roles = Roles { controllers: &[4], ..THREE };

#[test]
fn a_new_leader_and_a_scrape_do_not_wait_for_2000_consumers_of_a_slow_disk() {
    simulate(|| {
        let cluster = Cluster::start(SEPARATE_CONTROLLER);
        connect(1).create_topic_replicated("backlog", &[1], &[]);
        connect(1).create_topic_replicated("t", &[2, 1], &[]);
        write(&cluster, "backlog", "k", Some(&"x".repeat(40_000)));
        write(&cluster, "t", "k", Some("v"));
        let mut consumers = Vec::from_iter((0..2000).map(|_| connect(1)));
        volume(&cluster, 1).state().slow_folder = Some(("backlog-0", Duration::from_secs(4)));
        for consumer in &mut consumers {
            consumer.send(12, &fetch_request("backlog", 0, 0));
        }
        pause(Duration::from_millis(100));

        cluster.nodes[&2].kill();
        check_within(Duration::from_secs(2), || {
            assert!(metric(1, "kafka_server_replicamanager_leadercount").is_some());
            write(&cluster, "t", "k", Some("v"));
        });
        assert!(!consumers.iter().all(|it| it.has_response()));
    });
}

#[test]
fn new_replicas_of_200_trimmed_logs_delay_no_write_to_another_topic() {
    const COUNT: i32 = 200;
    simulate(|| {
        let cluster = Cluster::start(SEPARATE_CONTROLLER);
        let mut client = connect(1);
        client.create_topic_on("trimmed", &[1; COUNT as usize]);
        client.create_topic_replicated("t", &[1, 2], &[]);
        until_equal(|| leader(&mut client, "t"), Some(1));
        for index in 0..COUNT {
            client.produce("trimmed", index, batch(&["deleted", "kept"]));
        }
        let partitions = (0..COUNT).map(|index| {
            DeleteRecordsPartition::default().with_partition_index(index).with_offset(1)
        });
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name("trimmed"))
            .with_partitions(partitions.collect());
        let request =
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        client.call(2, &request);
        for (from, to) in [(1, 2), (2, 1)] {
            set_link(host(from), host(to), Link::Delay(Duration::from_millis(40)));
        }

        client.reassign("trimmed", COUNT, &[1, 2]);
        until(|| !are_in_sync(&mut client));
        let began = now();
        while !are_in_sync(&mut client) {
            check_within(Duration::from_secs(1), || write(&cluster, "t", "k", Some("v")));
            pause(Duration::from_millis(500));
            assert!(now() - began < Duration::from_secs(60), "the move goes on");
        }
    });
}
