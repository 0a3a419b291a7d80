//! One node or three with a bucket, and the requests of their operator.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    net::SocketAddr,
    path::{Path, PathBuf},
    thread,
};

use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DeleteTopicsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, MetadataRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    elect_leaders_request::TopicPartitions,
    incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
    metadata_request::MetadataRequestTopic,
    metadata_response::MetadataResponseTopic,
};
use tempfile::TempDir;
use tiered::metadata::TOPIC as METADATA_TOPIC;

use super::{
    partition::{EARLIEST, EARLIEST_LOCAL, LATEST, Partition, SEGMENT_RECORDS},
    s3::{self, S3},
    until, until_equal,
};
use crate::{
    common::{
        Client,
        nodes::{Nodes, brokers},
        roaming::{Bootstrap, are_in_sync},
        topic_name,
    },
    metrics::prometheus::get,
};

pub(super) const METADATA_PARTITIONS: i32 = 2;

pub(super) const ACCESS_KEY: &str = "key-of-the-test";
pub(super) const SECRET_KEY: &str = "secret-of-the-test";

/// The bucket is searched for objects without metadata once in 1,000 rounds.
pub(super) const FAST_ROUNDS: &str = "remote.log.manager.task.interval.ms=2";

/// The topics of [`Cluster::pass_rounds`] begin with this.
pub(super) const WITNESS: &str = "witness";

/// Types of resources with configs.
pub(super) const TOPIC: i8 = 2;
pub(super) const BROKER: i8 = 4;
pub(super) const GROUP: i8 = 32;

/// Topic configs. `NO_LOCAL_LIMIT` undoes the default of these tests, which keeps only the active segment on the disk.
pub(super) const TIERED: (&str, &str) = ("remote.storage.enable", "true");
pub(super) const NOT_TIERED: (&str, &str) = ("remote.storage.enable", "false");
pub(super) const NO_LOCAL_LIMIT: (&str, &str) = ("local.retention.bytes", "-2");
pub(super) const LOCAL_LIMIT: (&str, &str) = ("local.retention.bytes", "1");

const TOPIC_CONFIGS: [(&str, &str); 4] =
    [TIERED, LOCAL_LIMIT, ("internal.segment.bytes", "1000"), ("index.interval.bytes", "300")];

const SETTINGS: [&str; 9] = [
    "remote.log.storage.system.enable=true",
    "log.cleaner.backoff.ms=100",
    "replica.fetch.backoff.ms=20",
    "replica.fetch.wait.max.ms=100",
    "auto.leader.rebalance.enable=false",
    "auto.create.topics.enable=false",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];

/// Prints the ends of its nodes' logs if the test fails.
pub(super) struct Cluster {
    pub(super) nodes: Nodes,
    /// Nodes start with these. A later one overrides an earlier one.
    pub(super) settings: Vec<String>,
    pub(super) running: BTreeSet<i32>,
    /// The metrics listener of each node of the cluster.
    metrics: BTreeMap<i32, SocketAddr>,
    s3: Option<S3>,
    pub(super) bucket: TempDir,
}

impl Cluster {
    /// One node that uses the directory itself.
    pub(super) fn one(settings: &[&str]) -> Self {
        Self::new(1, settings).started()
    }

    pub(super) fn one_with_s3(settings: &[&str]) -> Self {
        Self::new(1, settings).with_s3().started()
    }

    pub(super) fn three(settings: &[&str]) -> Self {
        Self::new(3, settings).started()
    }

    pub(super) fn new(node_count: i32, settings: &[&str]) -> Self {
        let (nodes, bucket) = (Nodes::new(), tempfile::tempdir().unwrap());
        let metrics = (1..=node_count).map(|id| (id, nodes.free_address(id)));
        // Each round of each node reads the metadata topic, and other tests share the machine.
        let interval_ms = 25 * node_count;
        let own = [
            format!("remote.log.manager.task.interval.ms={interval_ms}"),
            format!("log.retention.check.interval.ms={interval_ms}"),
            format!("rsm.config.storage.root={}", bucket.path().display()),
            format!("rlmm.config.remote.log.metadata.topic.num.partitions={METADATA_PARTITIONS}"),
        ];
        let settings = SETTINGS.iter().chain(settings).map(|it| (*it).to_owned());
        Self {
            metrics: metrics.collect(),
            nodes,
            settings: own.into_iter().chain(settings).collect(),
            running: BTreeSet::new(),
            s3: None,
            bucket,
        }
    }

    pub(super) fn with_s3(mut self) -> Self {
        let s3 = S3::start(self.bucket.path());
        self.settings.retain(|it| !it.contains("storage.root="));
        let settings = [
            format!("s3.bucket.name={}", s3::BUCKET),
            format!("s3.endpoint.url=http://{}", s3.address),
            "s3.region=us-east-1".to_owned(),
            "s3.path.style.access.enabled=true".to_owned(),
            format!("aws.access.key.id={ACCESS_KEY}"),
            format!("aws.secret.access.key={SECRET_KEY}"),
        ];
        let settings = settings.map(|it| format!("rsm.config.storage.{it}"));
        self.settings.extend(settings);
        self.s3 = Some(s3);
        self
    }

    pub(super) fn started(mut self) -> Self {
        let ids: Vec<i32> = self.metrics.keys().copied().collect();
        ids.iter().for_each(|id| self.start(*id));
        for id in &ids {
            until_equal(|| brokers(&mut self.nodes.client(*id)), ids.clone());
            until_equal(|| self.describe(*id, METADATA_TOPIC).error_code, 0);
        }
        // The first broker may have created the topic while the others were fenced. It could not be killed then.
        self.until_in_sync();
        self
    }

    pub(super) fn s3(&self) -> &S3 {
        self.s3.as_ref().expect("a cluster with S3")
    }

    pub(super) fn start(&mut self, id: i32) {
        let mut settings = self.settings.clone();
        settings.push(format!("sordini.metrics.listener={}", self.metrics[&id]));
        if self.metrics.len() == 1 {
            settings.push(format!("listeners=PLAINTEXT://{}", self.bootstrap()[&id]));
            settings.insert(0, "sordini.console.listener=".to_owned());
            self.nodes.start_with(id, settings.into_iter());
        } else {
            let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
            self.nodes.start_but(id, &settings);
        }
        self.running.insert(id);
    }

    pub(super) fn stop(&mut self, id: i32) {
        self.nodes.stop(id);
        self.running.remove(&id);
    }

    pub(super) fn kill(&mut self, id: i32) {
        self.nodes.kill(id);
        self.running.remove(&id);
    }

    pub(super) fn restart(&mut self, id: i32) {
        self.stop(id);
        self.start(id);
    }

    pub(super) fn bootstrap(&self) -> Bootstrap {
        let mut bootstrap = self.nodes.bootstrap();
        bootstrap.retain(|id, _| self.metrics.contains_key(id));
        bootstrap
    }

    pub(super) fn client(&self) -> Client {
        self.nodes.client(*self.running.first().unwrap())
    }

    /// Creates the tiered topic `t` on node 1.
    pub(super) fn create(&self, configs: &[(&str, &str)]) -> Partition {
        self.create_on("t", &[1], configs)
    }

    /// Creates `t`, and returns when this many segments are only in the bucket.
    pub(super) fn create_offloaded(&self, segment_count: i64) -> Partition {
        let mut partition = self.create(&[]);
        self.offload(&mut partition, segment_count);
        partition
    }

    /// Creates a tiered topic with one partition. The first replica leads.
    pub(super) fn create_on(
        &self,
        topic: &'static str,
        replicas: &[i32],
        configs: &[(&str, &str)],
    ) -> Partition {
        let configs = with_defaults(configs);
        self.client().create_topic_replicated(topic, replicas, &configs);
        Partition::new(self.bootstrap(), topic, 0)
    }

    /// Creates the tiered topic `t` with `N` partitions.
    pub(super) fn create_partitions<const N: usize>(&self) -> [Partition; N] {
        let count = i32::try_from(N).unwrap();
        self.client().create_topic_with("t", count, &with_defaults(&[]));
        std::array::from_fn(|at| Partition::new(self.bootstrap(), "t", at.try_into().unwrap()))
    }

    pub(super) fn delete_topic(&self, topic: &str) {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name(topic)])
            .with_timeout_ms(60_000);
        let response = self.client().call(5, &request);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Changes configs of the topic `t`.
    #[track_caller]
    pub(super) fn configure(&self, configs: &[(&str, &str)]) {
        assert_eq!(self.alter(TOPIC, "t", configs), Ok(()));
    }

    /// The error is the broker's message.
    pub(super) fn alter(
        &self,
        resource_type: i8,
        name: &'static str,
        configs: &[(&str, &str)],
    ) -> Result<(), String> {
        let configs = configs.iter().map(|&(name, value)| {
            AlterableConfig::default()
                .with_name(name.to_owned().into())
                .with_value(Some(value.to_owned().into()))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(resource_type)
            .with_resource_name(name.into())
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.client().call(1, &request).responses.remove(0);
        match response.error_code {
            0 => Ok(()),
            code => Err(format!("{code} {:?}", response.error_message)),
        }
    }

    /// A topic, as this node knows it.
    pub(super) fn describe(&self, id: i32, topic: &str) -> MetadataResponseTopic {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        self.nodes.client(id).call(12, &request).topics.remove(0)
    }

    /// Gives `t` these replicas, and returns when all are in the ISR.
    #[track_caller]
    pub(super) fn reassign(&self, replicas: &[i32]) {
        let ids: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
        let partition = ReassignablePartition::default().with_replicas(Some(ids));
        let topic = ReassignableTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = self.client().call(0, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        self.until_isr(replicas);
    }

    /// Makes the first of these replicas the leader of `t`.
    #[track_caller]
    pub(super) fn elect(&self, replicas: &[i32]) {
        self.reassign(replicas);
        let topic = TopicPartitions::default().with_topic(topic_name("t")).with_partitions(vec![0]);
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
        // On a busy machine the controller may give an election up.
        until(|| {
            self.client().call(2, &request);
            let partition = self.describe(replicas[0], "t").partitions.pop();
            partition.is_some_and(|it| it.leader_id.0 == replicas[0])
        });
        self.until_leader(replicas[0]);
    }

    #[track_caller]
    pub(super) fn until_leader(&self, leader: i32) {
        for id in &self.running {
            let partition = || self.describe(*id, "t").partitions.pop();
            until_equal(|| partition().map(|it| it.leader_id.0), Some(leader));
        }
    }

    #[track_caller]
    pub(super) fn until_isr(&self, replicas: &[i32]) {
        for id in &self.running {
            let partitions = || self.describe(*id, "t").partitions.into_iter();
            let isr = || partitions().flat_map(|it| it.isr_nodes).map(|it| it.0);
            until_equal(|| isr().collect(), BTreeSet::from_iter(replicas.iter().copied()));
        }
    }

    /// Returns when the ISRs of all topics are complete.
    #[track_caller]
    pub(super) fn until_in_sync(&self) {
        for id in &self.running {
            until(|| are_in_sync(&mut self.nodes.client(*id)));
        }
    }

    /// Seals more segments, and returns when all sealed segments have left the disks.
    #[track_caller]
    pub(super) fn offload(&self, partition: &mut Partition, segment_count: i64) {
        partition.write_segments(segment_count);
        self.until_offloaded(partition);
    }

    /// Returns when each running replica has only its active segment.
    #[track_caller]
    pub(super) fn until_offloaded(&self, partition: &Partition) {
        for id in &self.running {
            until(|| self.local_segments(*id, partition).len() <= 1);
        }
    }

    /// Returns when this node has copied segments and applied both retentions several times, which a topic of its own shows. A
    /// test can then assert that something has not happened.
    pub(super) fn pass_rounds(&self, id: i32) {
        let topic = ["witness-1", "witness-2", "witness-3"][usize::try_from(id - 1).unwrap()];
        if self.describe(id, topic).error_code != 0 {
            self.create_on(topic, &[id], &[("retention.bytes", "1000")]);
        }
        let mut witness = Partition::new(self.bootstrap(), topic, 0);
        witness.end = witness.offset(LATEST);
        witness.write_segments(1);
        for _ in 0..2 {
            witness.write_segments(1);
            let active = witness.end - 2;
            until_equal(|| witness.offset(EARLIEST_LOCAL), active);
            until_equal(|| witness.offset(EARLIEST), active - SEGMENT_RECORDS);
        }
    }

    /// The base offsets of a replica's segments, ascending. Empty if the node has no replica.
    pub(super) fn local_segments(&self, id: i32, partition: &Partition) -> Vec<i64> {
        let files = files_under(&self.log_dir(id, partition));
        let logs = files.iter().filter_map(|it| it.strip_suffix(".log"));
        logs.map(|it| it.parse().unwrap()).collect()
    }

    pub(super) fn log_dir(&self, id: i32, partition: &Partition) -> PathBuf {
        let name = format!("{}-{}", partition.topic, partition.index);
        let is_in_second = self.nodes.is_in_second(id, &name);
        let dir = if is_in_second { "more" } else { "data" };
        self.nodes.home(id).join(dir).join(name)
    }

    /// The directory with the node's index of remote segments.
    pub(super) fn index_dir(&self, id: i32) -> PathBuf {
        self.nodes.home(id).join("data/remote-log-index-cache")
    }

    /// Removes the logs of the metadata topic and the index from a node that does not run.
    pub(super) fn lose_remote_metadata(&self, id: i32) {
        for index in 0..METADATA_PARTITIONS {
            let name = format!("data/{METADATA_TOPIC}-{index}");
            fs::remove_dir_all(self.nodes.home(id).join(name)).unwrap();
        }
        fs::remove_dir_all(self.index_dir(id)).unwrap();
    }

    /// The value of a metric of the topic `t`. The prefix of Apache Kafka's metrics of topics may be left out.
    pub(super) fn metric(&self, id: i32, name: &str) -> f64 {
        let (text, series) =
            (get(self.metrics[&id], "/metrics").unwrap(), format!("{name}{{topic=\"t\""));
        let value = text.lines().find_map(|line| {
            let line = line.trim_start_matches("kafka_server_brokertopicmetrics_");
            line.strip_prefix(&series)?.rsplit(' ').next()?.parse().ok()
        });
        value.unwrap_or_else(|| panic!("no {series}in\n{text}"))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        const LINES: usize = 40;
        for id in self.metrics.keys().filter(|_| thread::panicking()) {
            let log = fs::read_to_string(self.nodes.home(*id).join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|it| !it.contains(WITNESS)).collect();
            let last = &lines[lines.len().saturating_sub(LINES)..];
            eprintln!("node {id}:\n{}", last.join("\n"));
        }
    }
}

fn with_defaults<'a>(configs: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
    let all = TOPIC_CONFIGS.iter().chain(configs).copied();
    BTreeMap::from_iter(all).into_iter().collect()
}

/// The paths of all files below `dir`, relative to it. Files may come and go meanwhile.
pub(super) fn files_under(dir: &Path) -> BTreeSet<String> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name().into_string().unwrap();
        if entry.file_type().is_ok_and(|it| it.is_dir()) {
            let below = files_under(&entry.path()).into_iter();
            files.extend(below.map(|file| format!("{name}/{file}")));
        } else {
            files.insert(name);
        }
    }
    files
}
