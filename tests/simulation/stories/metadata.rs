//! When a Metadata request waits for the controller, and what a Fetch of the metadata log gets.

use std::time::Duration;

use kafka_protocol::messages::{
    DeleteTopicsRequest, MetadataRequest, metadata_request::MetadataRequestTopic,
};
use simulator::{Link, now, pause, set_link};

use super::{
    check_within,
    cluster::{Cluster, THREE, connect},
    simulate,
};
use crate::{
    common::{
        Client, fetch_request,
        nodes::quorum,
        roaming::{Producer, leader},
        topic_name,
        wait::until,
    },
    node::{Roles, controller_address, host},
};

/// KafkaJS does not retry UNKNOWN_TOPIC_OR_PARTITION, which Apache Kafka responds with.
#[test]
fn the_metadata_request_that_creates_topics_gets_their_leaders_unless_they_were_just_deleted() {
    simulate(|| {
        Cluster::start(Roles { brokers: &[1, 2], controllers: &[1] });
        let codes = |id: i32, names: &[&str]| {
            let topic =
                |name: &&str| MetadataRequestTopic::default().with_name(Some(topic_name(name)));
            let request =
                MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()));
            let topics = connect(id).call(6, &request).topics.into_iter();
            let led =
                topics.map(|it| (it.error_code, it.partitions.iter().any(|it| 0 < it.leader_id.0)));
            Vec::from_iter(led)
        };
        assert_eq!(codes(1, &["a.b", "c"]), [(0, true), (0, true)]);
        // The controller is another node, and refuses the name that collides.
        assert_eq!(codes(2, &["c", "a_b", "d"]), [(0, true), (3, false), (0, true)]);

        // kafka-go checks a deletion by a request that allows the creation.
        let deletion = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("c"), topic_name("d")])
            .with_timeout_ms(10_000);
        connect(1).call(5, &deletion);
        assert_eq!(codes(1, &["c"]), [(3, false)]);
        until(|| codes(1, &["c"]) == [(0, true)]);
        assert_eq!(codes(1, &["e"]), [(0, true)]);
        pause(Duration::from_secs(61));
        assert_eq!(codes(1, &["d"]), [(0, true)]);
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
        check_within(ELECTION_MAX / 2, || until(|| leader(&mut client, "t") == Some(other)));
        until(|| {
            check_within(Duration::from_millis(10), || assert!(leader(&mut client, "t").is_some()));
            ELECTION_MAX < now() - killed
        });
    });
}

/// A voter can apply an entry before the leader does. A divergence would make it exit, and tell its operator of a restored backup.
#[test]
fn a_fetch_beyond_the_metadata_log_diverges_only_if_the_leader_has_applied_all_entries() {
    simulate(|| {
        let [one, other, active] = Cluster::start(THREE).active_last();
        pause(Duration::from_secs(5));
        let mut client = connect(active);
        let state = quorum(&mut client);
        let mut request =
            fetch_request("__cluster_metadata", 0, state.high_watermark + 1).with_max_wait_ms(0);
        let partition = &mut request.topics[0].partitions[0];
        (partition.current_leader_epoch, partition.last_fetched_epoch) =
            (state.leader_epoch, state.leader_epoch);
        let mut controller = Client::try_connect(controller_address(active)).unwrap();
        let mut diverges =
            || 0 <= controller.call(12, &request).responses[0].partitions[0].diverging_epoch.epoch;
        assert!(diverges());

        for id in [one, other] {
            set_link(host(id), host(active), Link::Cut);
        }
        client.send(7, &Client::new_topic("t", 1, &[]));
        pause(Duration::from_millis(100));
        assert!(!diverges());
    });
}
