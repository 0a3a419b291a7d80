//! A broker returns without a log that it had. No other replica deletes its records to follow an empty one.

mod metadata;
mod tiered;

use std::{collections::BTreeMap, fs, path::PathBuf, time::Instant};

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DeleteRecordsRequest, DeleteTopicsRequest,
    ElectLeadersRequest, MetadataRequest, UnregisterBrokerRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
    elect_leaders_request::TopicPartitions,
    metadata_response::MetadataResponsePartition,
};
use storage::{
    directory::{self, Directory},
    disk,
    properties::NodeIdentity,
};

use crate::common::{
    CONTROLLER, TestBroker, batch,
    roaming::leader,
    topic_name, values,
    wait::{WAIT_TIMEOUT, until_ok},
};

const DISK: &str = "data";
const LOG: &str = "data/t-0";
const SEGMENT: &str = "data/t-0/00000000000000000000.log";
const CLEAN_STOP: &str = "data/.kafka_cleanshutdown";
const HIGH_WATERMARKS: &str = "data/replication-offset-checkpoint";
const START_OFFSETS: &str = "data/log-start-offset-checkpoint";
const RECOVERY_POINTS: &str = "data/recovery-point-offset-checkpoint";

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

/// An initial controller gets its directory id from a list, so its new disk has the id of the old one.
#[test]
fn a_new_disk_with_the_id_of_the_old_one_is_not_taken_for_it() {
    let mut cluster = Cluster::stopped("1");
    let (real, disk) = (disk::real(), cluster.path(2, DISK));
    let identity = NodeIdentity {
        cluster_id: directory::cluster_id(&*real, &disk).expect("read").expect("an id"),
        node_id: 2,
    };
    let id = directory::id(&*real, &disk).expect("read").expect("an id");
    fs::remove_dir_all(&disk).expect("removed");
    fs::create_dir(&disk).expect("created");
    directory::format(&*real, &disk, &identity, id, 0).expect("formatted");
    cluster.start(2);
    cluster.start(3);
    cluster.elect_unclean();
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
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

/// Broker 3 is not back, so the partition has a leader only if broker 2 is still eligible.
#[test]
fn a_start_that_ends_before_its_registration_does_not_undo_a_clean_stop() {
    let mut cluster = Cluster::stopped("2");
    let disk = cluster.path(2, DISK);
    let cluster_id = directory::cluster_id(&*disk::real(), &disk).expect("it is read");
    let identity = NodeIdentity { cluster_id: cluster_id.expect("it has one"), node_id: 2 };
    // A broker that waits for the controllers has done no more than this.
    drop(Directory::open(disk::real(), &disk, &identity, 16, 0).expect("it opens"));
    cluster.start(2);
    cluster.until(|partition| partition.leader_id.0 == 2);
}

#[test]
fn a_log_without_segments_is_lost() {
    let mut cluster = Cluster::stopped("2");
    cluster.remove(2, &[SEGMENT]);
    cluster.start(2);
    cluster.stop(2);
    cluster.start(2);
    cluster.start(3);
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
}

#[test]
fn either_checkpoint_shows_that_there_was_a_log() {
    for checkpoint in [HIGH_WATERMARKS, RECOVERY_POINTS] {
        let mut cluster = Cluster::stopped("2");
        cluster.remove(2, &[LOG, checkpoint]);
        cluster.start(2);
        cluster.start(3);
        assert_eq!(cluster.records_when_in_sync(), ["a"], "{checkpoint}");
    }
}

#[test]
fn a_new_log_is_in_a_checkpoint_at_once() {
    assert!(Cluster::running("2").names_the_log(2, HIGH_WATERMARKS));
}

#[test]
fn a_lost_log_stays_in_the_checkpoint() {
    let mut cluster = Cluster::stopped("2");
    cluster.remove(2, &[LOG]);
    cluster.start(2);
    cluster.stop(2);
    assert!(cluster.names_the_log(2, HIGH_WATERMARKS));
}

/// After a kill, the log of a new topic with this name would count as lost.
#[test]
fn a_deleted_log_leaves_the_checkpoints_first() {
    let mut cluster = Cluster::stopped("2");
    cluster.start(2);
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("t")])
        .with_timeout_ms(10_000);
    let mut client = cluster.brokers[&2].client();
    client.send(5, &request);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while cluster.path(2, LOG).exists() {
        assert!(Instant::now() < deadline);
    }
    assert!(!cluster.names_the_log(2, HIGH_WATERMARKS));
    assert!(!cluster.names_the_log(2, RECOVERY_POINTS));
}

#[test]
fn the_killed_leader_returns_if_the_eligible_replica_has_no_log() {
    for order in [[2, 3], [3, 2]] {
        let mut cluster = Cluster::stopped("2");
        cluster.remove(2, &[CLEAN_STOP]);
        cluster.remove(3, &[LOG]);
        order.into_iter().for_each(|id| cluster.start(id));
        assert_eq!(cluster.records_when_in_sync(), ["a"], "{order:?}");
    }
}

#[test]
fn the_only_controller_is_not_elected_without_its_log() {
    let mut first = TestBroker::start_with_controller(&[]);
    let mut second = first.join(&[("controlled.shutdown.enable", "false")]);
    first.client().create_topic_replicated("t", &[2, 1], &[("min.insync.replicas", "2")]);
    until(&first, |_| leader(&mut second.client(), "t") == Some(2));
    let produced = second.client().produce("t", 0, batch(&["a"]));
    assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
    first.stop();
    second.stop();
    fs::remove_dir_all(first.dir.path().join(LOG)).expect("removed");
    fs::remove_file(second.dir.path().join(CLEAN_STOP)).expect("removed");
    let first = first.restart(&CONTROLLER);
    let _second = first.rejoin(second, 2);
    until(&first, |partition| partition.isr_nodes.len() == 2);
    let copied = fs::read(first.dir.path().join(SEGMENT)).expect("a segment");
    assert_eq!(values(copied.into()), [(0, "a".to_owned())]);
}

#[test]
fn an_offline_replica_can_be_moved_away_and_back() {
    let mut cluster = Cluster::stopped("2");
    fs::write(cluster.path(3, LOG).join("partition.metadata"), "damaged").expect("written");
    cluster.start(2);
    cluster.start(3);
    cluster.reassign(&[2]);
    cluster.reassign(&[2, 3]);
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
}

#[test]
fn a_stop_is_clean_after_a_lost_log_was_copied() {
    let mut cluster = Cluster::stopped("2");
    // A directory without any log needs no recovery.
    fs::rename(cluster.path(3, LOG), cluster.path(3, "data/other-0")).expect("renamed");
    cluster.remove(3, &[CLEAN_STOP]);
    cluster.start(2);
    cluster.start(3);
    assert_eq!(cluster.records_when_in_sync(), ["a"]);
    cluster.stop(3);
    assert!(cluster.path(3, CLEAN_STOP).exists());
}

#[test]
fn the_last_leader_goes_on_empty_when_all_other_replicas_are_unregistered() {
    let mut cluster = Cluster::stopped("1");
    cluster.remove(2, &[DISK]);
    cluster.start(2);
    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(3));
    assert_eq!(cluster.controller.client().call(0, &request).error_code, 0);
    cluster.until(|partition| partition.leader_id.0 == 2);
}

#[test]
fn a_log_that_is_lost_without_a_trace_does_not_outrank_another() {
    // Without its checkpoint the follower does not know that the record was committed.
    for forgotten in [&[][..], &[HIGH_WATERMARKS]] {
        let mut cluster = Cluster::stopped("2");
        // As a backup from before the topic would leave the directory.
        cluster.remove(2, &[LOG, HIGH_WATERMARKS, RECOVERY_POINTS]);
        cluster.remove(3, forgotten);
        cluster.start(2);
        cluster.start(3);
        assert_eq!(cluster.records_when_in_sync(), ["a"]);
    }
}

#[test]
fn deleted_records_stay_deleted_when_a_killed_follower_leads() {
    let mut cluster = Cluster::running("2");
    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name("t")).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(15_000);
    let deleted = cluster.brokers[&2].client().call(2, &request);
    assert_eq!(deleted.topics[0].partitions[0].low_watermark, 1);

    // A kill would leave the checkpoint as it is now.
    let checkpoint = cluster.path(3, START_OFFSETS);
    let left = fs::read(&checkpoint).unwrap_or_default();
    cluster.stop(3);
    cluster.stop(2);
    fs::write(&checkpoint, left).expect("written");
    cluster.start(3);
    let mut client = cluster.brokers[&3].client();
    cluster.until(|_| leader(&mut client, "t") == Some(3));
    let fetched = client.fetch("t", 0, 1);
    assert_eq!(fetched.responses[0].partitions[0].log_start_offset, 1);
}

/// Brokers 2 and 3 have the replicas of `t-0`.
struct Cluster {
    brokers: BTreeMap<i32, TestBroker>,
    controller: TestBroker,
}

impl Cluster {
    /// Both replicas have the record "a". Broker 3 has stopped first, and then the leader.
    fn stopped(min_insync_replicas: &str) -> Self {
        let mut cluster = Self::running(min_insync_replicas);
        cluster.stop(3);
        cluster.stop(2);
        cluster
    }

    fn running(min_insync_replicas: &str) -> Self {
        let controller = TestBroker::start_with_controller(&[]);
        let join = |id: i32| (id, controller.join(&[("node.id", &id.to_string())]));
        let brokers = [2, 3].map(join).into();
        let configs = [("min.insync.replicas", min_insync_replicas)];
        controller.client().create_topic_replicated("t", &[2, 3], &configs);
        let cluster = Self { brokers, controller };
        cluster.until(|_| leader(&mut cluster.brokers[&2].client(), "t") == Some(2));
        let produced = cluster.brokers[&2].client().produce("t", 0, batch(&["a"]));
        assert_eq!(produced.responses[0].partition_responses[0].error_code, 0);
        cluster
    }

    fn remove(&self, id: i32, names: &[&str]) {
        for path in names.iter().map(|name| self.path(id, name)) {
            let removed = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
            removed.expect("it was there");
        }
    }

    fn names_the_log(&self, id: i32, checkpoint: &str) -> bool {
        fs::read_to_string(self.path(id, checkpoint)).is_ok_and(|text| text.contains("\nt 0 "))
    }

    /// Returns when broker 3 knows the new replicas.
    fn reassign(&self, replicas: &[i32]) {
        let replicas: Vec<_> = replicas.iter().copied().map(BrokerId).collect();
        let partition = ReassignablePartition::default().with_replicas(Some(replicas.clone()));
        let topic = ReassignableTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        self.controller.client().call(0, &request);
        until(&self.brokers[&3], |partition| partition.replica_nodes == replicas);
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
        let topic = TopicPartitions::default().with_topic(topic_name("t")).with_partitions(vec![0]);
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
        let segment = |id| self.path(id, SEGMENT);
        let [second, third] = [2, 3].map(|id| fs::read(segment(id)).expect("a segment"));
        assert_eq!(second, third);
        values(second.into()).into_iter().map(|(_, value)| value).collect()
    }

    fn until(&self, is_so: impl FnMut(&MetadataResponsePartition) -> bool) {
        until(&self.controller, is_so);
    }
}

fn until(broker: &TestBroker, mut is_so: impl FnMut(&MetadataResponsePartition) -> bool) {
    let mut client = broker.client();
    until_ok(|| {
        let metadata = client.call(12, &MetadataRequest::default().with_topics(None));
        let partition = &metadata.topics[0].partitions[0];
        is_so(partition).ok_or_else(|| format!("{partition:?}"))
    });
}
