//! How long a hung or full disk stops writes. `hung_disks.rs` and `full_disks.rs` in `tests/broker` check the rest on real file systems.

use std::time::Duration;

use kafka_protocol::messages::{
    DeleteTopicsRequest, ProduceRequest, create_topics_request::CreatableReplicaAssignment,
};
use protocol::error::ErrorCode;

use super::{
    check_within,
    cluster::{Cluster, THREE, connect},
    is_logged, simulate, until_logged,
};
use crate::{
    common::{
        Client, batch,
        nodes::brokers,
        produce_request,
        roaming::{Producer, leader},
        topic_name,
        wait::{until, until_equal},
    },
    disk::{Health, SIZE_BYTES},
    node::Roles,
};

const TAKEOVER_MAX: Duration = Duration::from_secs(10);
const RESUMPTION_MAX: Duration = Duration::from_secs(5);

/// A node's disks.
const METADATA: usize = 0;
const SECOND: usize = 1;

#[test]
fn synced_records_are_served_from_a_full_disk_after_an_early_power_cut() {
    simulate(|| {
        // A power cut keeps some of what was not synced.
        for _ in 0..8 {
            let mut cluster = Cluster::start(Roles::combined(&[1]));
            connect(1).create_topic_replicated(
                "t",
                &[1],
                &[("flush.messages", "1"), ("retention.ms", "-1")],
            );
            simulator::pause(Duration::from_secs(2));
            let end = 20;
            for _ in 0..end {
                connect(1).produce("t", 0, batch(&["synced"]));
            }
            let node = cluster.nodes.get_mut(&1).unwrap();
            node.power_off();
            node.disks.0[0].remount_without_recent_writes();
            node.disks.0[0].state().free_bytes = 0;
            node.start();
            until_equal(
                || connect(1).fetch("t", 0, 0).responses[0].partitions[0].high_watermark,
                end,
            );
            node.kill();
        }
    });
}

#[test]
fn other_replicas_take_over_from_a_hung_directory_in_time() {
    simulate(|| {
        let cluster = Cluster::start_with(THREE, 2, |_| Vec::new());
        let mut producers = [
            create(&cluster, "hung-leader", [1, 2, 3], SECOND),
            create(&cluster, "hung-follower", [2, 1, 3], SECOND),
            create(&cluster, "healthy-leader", [1, 2, 3], METADATA),
            create(&cluster, "healthy-follower", [2, 1, 3], METADATA),
        ];
        cluster.nodes[&1].disks.0[SECOND].state().health = Health::Hung;
        check_within(TAKEOVER_MAX, || {
            let request = |topic| produce_request(topic, 0, batch(&["stuck"])).with_acks(1);
            // More connections wait for the disk than the node has workers.
            let mut stuck = [1; 32].map(connect);
            stuck.iter_mut().for_each(|it| it.send(9, &request("hung-leader")));
            connect(2).call(9, &request("hung-follower"));
            producers.iter_mut().for_each(Producer::write);
            for mut client in stuck {
                let response = client.try_receive::<ProduceRequest>(9);
                assert!(
                    !response
                        .is_ok_and(|it| it.responses[0].partition_responses[0].error_code == 0)
                );
            }
        });
    });
}

#[test]
fn a_log_that_starts_within_a_batch_moves_to_another_disk() {
    simulate(|| {
        let cluster = Cluster::start_with(Roles::combined(&[1]), 2, |_| Vec::new());
        let mut client = connect(1);
        client.create_topic("t", 1);
        client.produce("t", 0, batch(&["a", "b"]));
        client.delete_records("t", 1);
        for volume in &cluster.nodes[&1].disks.0 {
            assert_eq!(client.move_replica("t", 0, &volume.log_dir), 0);
            until(|| !volume.segments(|it| it == "t-0").is_empty());
        }
        let response = client.fetch("t", 0, 1);
        let partition = &response.responses[0].partitions[0];
        assert_eq!((partition.log_start_offset, partition.high_watermark), (1, 2));
    });
}

#[test]
fn the_active_controller_hands_over_in_time_when_its_metadata_hangs() {
    simulate(|| {
        let cluster = Cluster::start_with(THREE, 2, |_| Vec::new());
        let [next, other, active] = cluster.active_last();
        let mut producer = create(&cluster, "t", [active, next, other], METADATA);
        cluster.nodes[&active].disks.0[METADATA].state().health = Health::Hung;
        connect(active).send(9, &produce_request("t", 0, batch(&["stuck"])));
        let mut client = connect(next);
        check_within(TAKEOVER_MAX, || until_equal(|| leader(&mut client, "t"), Some(next)));
        producer.write();
    });
}

#[test]
fn writes_to_full_disks_resume_soon_after_a_deletion() {
    simulate(|| {
        const RESERVE_BYTES: u64 = SIZE_BYTES / 20;
        let cluster = Cluster::start(THREE);
        let mut producer = create(&cluster, "orders", [2, 3, 1], METADATA);
        create(&cluster, "flood", [1, 2, 3], METADATA);
        let write = |id, topic, value: &str| {
            let response = connect(id).produce(topic, 0, batch(&[value]));
            ErrorCode::try_from_code(response.responses[0].partition_responses[0].error_code)
        };
        for _ in 0..6 {
            assert_eq!(write(1, "flood", &"x".repeat(1_000_000)), None);
        }
        for node in cluster.nodes.values() {
            node.disks.0[METADATA].state().free_bytes = RESERVE_BYTES - 1_000_000;
        }
        for (id, topic) in [(1, "flood"), (2, "orders")] {
            until_equal(|| write(id, topic, "v"), Some(ErrorCode::KafkaStorageError));
        }

        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("flood")])
            .with_timeout_ms(30_000);
        assert_eq!(connect(1).call(5, &request).responses[0].error_code, 0);
        check_within(RESUMPTION_MAX, || producer.write());
    });
}

/// The third replica has the only log at first, and is not known to have every committed record.
#[test]
fn a_new_partition_gets_a_leader_when_the_disks_of_its_isr_have_room() {
    simulate(|| {
        let mut cluster = Cluster::start(Roles { brokers: &[1, 2, 3], controllers: &[4] });
        let set_free = |cluster: &Cluster, free_bytes| {
            let disks = [1, 2].into_iter().flat_map(|id| &cluster.nodes[&id].disks.0);
            disks.for_each(|it| it.state().free_bytes = free_bytes);
        };
        set_free(&cluster, 100_000);
        cluster.nodes[&3].power_off();
        until(|| brokers(&mut connect(1)) == [1, 2] && is_logged(&[1, 2], "the disk is full"));
        let mut request = Client::new_topic("t", -1, &[("min.insync.replicas", "2")]);
        request.topics[0].replication_factor = -1;
        let replicas = [1, 2, 3].map(Into::into).to_vec();
        request.topics[0].assignments =
            vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)];
        assert_eq!(connect(1).call(7, &request).topics[0].error_code, 0);
        until_logged(&[1, 2], "the new replica is offline");
        cluster.nodes.get_mut(&3).unwrap().start();
        until(|| brokers(&mut connect(1)) == [1, 2, 3]);

        set_free(&cluster, SIZE_BYTES / 2);
        check_within(RESUMPTION_MAX, || Producer::new(&cluster.bootstrap(), "t").write());
    });
}

/// Creates a topic with one record, whose replicas are on this disk of each node. The first one leads.
fn create(cluster: &Cluster, topic: &'static str, replicas: [i32; 3], disk: usize) -> Producer {
    connect(replicas[0]).create_topic_replicated(topic, &replicas, &[]);
    let folder = format!("{topic}-0");
    for id in replicas {
        let (mut client, disk) = (connect(id), &cluster.nodes[&id].disks.0[disk]);
        until(|| {
            client.move_replica(topic, 0, &disk.log_dir);
            !disk.segments(|name| name == folder).is_empty()
        });
    }
    let mut producer = Producer::new(&cluster.bootstrap(), topic);
    producer.write();
    producer
}
