//! When a Metadata request waits for the controller.

use std::time::Duration;

use kafka_protocol::messages::{MetadataRequest, metadata_request::MetadataRequestTopic};
use simulator::now;

use super::{
    check_within,
    cluster::{Cluster, THREE, connect},
    simulate,
};
use crate::{
    common::{
        roaming::{Producer, leader},
        topic_name,
        wait::until,
    },
    node::Roles,
};

/// KafkaJS does not retry UNKNOWN_TOPIC_OR_PARTITION, which Apache Kafka responds with.
#[test]
fn the_metadata_request_that_creates_topics_gets_their_leaders() {
    simulate(|| {
        Cluster::start(Roles {
            brokers: &[1, 2],
            controllers: &[1],
        });
        let codes = |id: i32, names: &[&str]| {
            let topic =
                |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
            let request =
                MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()));
            let topics = connect(id).call(6, &request).topics.into_iter();
            let led = topics.map(|it| {
                (
                    it.error_code,
                    it.partitions.iter().any(|it| 0 < it.leader_id.0),
                )
            });
            Vec::from_iter(led)
        };
        assert_eq!(codes(1, &["a.b", "c"]), [(0, true), (0, true)]);
        // The controller is another node, and refuses the name that collides.
        assert_eq!(
            codes(2, &["c", "a_b", "d"]),
            [(0, true), (3, false), (0, true)]
        );
    });
}

/// A supervisor has the leader back at once, so that its fence has come and gone while the loss of its connection is still recent.
#[test]
fn no_request_waits_for_an_election_that_is_over() {
    simulate(|| {
        /// How long a broker waits for an election at most.
        const ELECTION_MAX: Duration = Duration::from_millis(500);
        let mut cluster = Cluster::start(THREE);
        let [victim, other, _] = cluster.active_last();
        connect(victim).create_topic_replicated("t", &[victim, other], &[]);
        Producer::new(&cluster.bootstrap(), "t").write();
        cluster.process(victim).kill();
        let killed = now();
        cluster.nodes.get_mut(&victim).unwrap().start();
        let mut client = connect(other);
        check_within(ELECTION_MAX / 2, || {
            until(|| leader(&mut client, "t") == Some(other))
        });
        until(|| {
            check_within(Duration::from_millis(10), || {
                assert!(leader(&mut client, "t").is_some())
            });
            ELECTION_MAX < now() - killed
        });
    });
}
