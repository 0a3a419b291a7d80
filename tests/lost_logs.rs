//! A broker returns without a log that it had. No other replica deletes its records to follow an empty one.

mod common;

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use common::{TestBroker, batch, nodes::PATIENCE, roaming::leader, topic_name, values};
use kafka_protocol::messages::{
    ElectLeadersRequest, MetadataRequest, elect_leaders_request::TopicPartitions,
    metadata_response::MetadataResponsePartition,
};

const DISK: &str = "data";
const LOG: &str = "data/t-0";

#[test]
fn an_eligible_replica_leads_and_the_lost_log_is_copied() {
    for lost in [DISK, LOG] {
        let mut cluster = Cluster::stopped("2");
        fs::remove_dir_all(cluster.path(2, lost)).expect("removed");
        cluster.start(2);
        cluster.start(3);
        assert_eq!(cluster.records_when_in_sync(), ["a"], "{lost}");
    }
}

#[test]
fn an_unclean_election_passes_over_the_replica_without_a_log() {
    for lost in [DISK, LOG] {
        let mut cluster = Cluster::stopped("1");
        fs::remove_dir_all(cluster.path(2, lost)).expect("removed");
        cluster.start(2);
        cluster.start(3);
        cluster.elect_unclean();
        assert_eq!(cluster.records_when_in_sync(), ["a"], "{lost}");
    }
}

#[test]
fn the_last_leader_leads_again_when_its_disk_is_back() {
    let mut cluster = Cluster::stopped("1");
    let (disk, away) = (cluster.path(2, DISK), cluster.path(2, "away"));
    fs::rename(&disk, &away).expect("unmounted");
    cluster.start(2);
    cluster.start(3);
    cluster.stop(2);
    fs::remove_dir_all(&disk).expect("removed");
    fs::rename(&away, &disk).expect("mounted");
    cluster.start(2);
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
}

#[test]
fn a_log_that_cannot_be_opened_leaves_the_lead_to_another_one() {
    let mut cluster = Cluster::stopped("2");
    let log = cluster.path(2, LOG);
    fs::write(log.join("partition.metadata"), "damaged").expect("written");
    cluster.start(2);
    cluster.start(3);
    cluster.until(|partition| partition.leader_id.0 == 3);
    cluster.stop(2);
    fs::remove_dir_all(log).expect("removed");
    cluster.start(2);
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
}

#[test]
fn a_partition_that_all_brokers_have_lost_goes_on_after_an_unclean_election() {
    let mut cluster = Cluster::stopped("2");
    for id in [3, 2] {
        fs::remove_dir_all(cluster.path(id, DISK)).expect("removed");
        cluster.start(id);
    }
    cluster.elect_unclean();
    assert_eq!(cluster.records_when_in_sync(), [""; 0]);
}

/// Brokers 2 and 3 have the replicas of `t-0`.
struct Cluster {
    brokers: BTreeMap<i32, TestBroker>,
    controller: TestBroker,
}

impl Cluster {
    /// Both replicas have the record "a". Broker 3 has stopped first, and then the leader.
    fn stopped(min_insync_replicas: &str) -> Self {
        let controller = TestBroker::start_with_controller(&[]);
        let join = |id: i32| (id, controller.join(&[("node.id", &id.to_string())]));
        let brokers = [2, 3].map(join).into();
        let configs = [("min.insync.replicas", min_insync_replicas)];
        controller
            .client()
            .create_topic_replicated("t", &[2, 3], &configs);
        let mut cluster = Self {
            brokers,
            controller,
        };
        cluster.until(|_| leader(&mut cluster.brokers[&2].client(), "t") == Some(2));
        let produced = cluster.brokers[&2].client().produce("t", 0, batch(&["a"]));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        cluster.stop(3);
        cluster.stop(2);
        cluster
    }

    fn path(&self, id: i32, name: &str) -> PathBuf {
        self.brokers[&id].dir.path().join(name)
    }

    fn stop(&mut self, id: i32) {
        self.brokers.get_mut(&id).expect("a broker").stop();
    }

    fn start(&mut self, id: i32) {
        let stopped = self.brokers.remove(&id).expect("a broker");
        self.brokers.insert(id, self.controller.rejoin(stopped, id));
    }

    fn elect_unclean(&self) {
        const UNCLEAN: i8 = 1;
        self.until(|partition| partition.leader_id.0 < 0);
        let topic = TopicPartitions::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![0]);
        let request = ElectLeadersRequest::default()
            .with_election_type(UNCLEAN)
            .with_topic_partitions(Some(vec![topic]));
        self.until(|partition| {
            self.controller.client().call(2, &request);
            0 <= partition.leader_id.0
        });
    }

    /// What the files of both replicas hold.
    fn records_when_in_sync(&self) -> Vec<String> {
        self.until(|partition| partition.isr_nodes.len() == 2);
        let segment = |id| self.path(id, LOG).join("00000000000000000000.log");
        let [second, third] = [2, 3].map(|id| fs::read(segment(id)).expect("a segment"));
        assert_eq!(second, third);
        values(second.into())
            .into_iter()
            .map(|(_, value)| value)
            .collect()
    }

    fn until(&self, mut is_so: impl FnMut(&MetadataResponsePartition) -> bool) {
        let (mut client, deadline) = (self.controller.client(), Instant::now() + PATIENCE);
        loop {
            let metadata = client.call(12, &MetadataRequest::default().with_topics(None));
            let partition = &metadata.topics[0].partitions[0];
            if is_so(partition) {
                return;
            }
            assert!(Instant::now() < deadline, "{partition:?}");
            std::thread::park_timeout(Duration::from_millis(5));
        }
    }
}
