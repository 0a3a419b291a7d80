//! One of the two clusters of a test, with its operator's commands and its clients.

use std::{fmt::Display, fs, net::SocketAddr, ops::Range};

use bytes::Bytes;
use kafka_protocol::messages::{
    GroupId, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
};
use protocol::batch::Batch;
use serde_json::Value;

use crate::{
    common::{
        Client, batch, fetch_request,
        nodes::{Nodes, brokers, have_voters_caught_up},
        produce_request,
        roaming::{Bootstrap, Link, Reader, Wanted},
        topic_name,
        wait::{until_equal, until_ok},
    },
    tools::run,
};

/// The records of [`batch`] are years old.
const SETTINGS: [&str; 5] = [
    "log.retention.ms=-1",
    "auto.create.topics.enable=false",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
];

/// A site has at most one mirror, which is named `m`.
pub(super) struct Site {
    pub(super) nodes: Nodes,
    size: i32,
    settings: Vec<String>,
}

impl Site {
    pub(super) fn new() -> Self {
        Self::with(&[])
    }

    pub(super) fn with(settings: &[&str]) -> Self {
        Self::of(Nodes::new(), 1, settings)
    }

    /// One node with an HTTP listener, whose address is returned. `key` is the listener's setting.
    pub(super) fn with_listener(key: &str) -> (Self, SocketAddr) {
        let nodes = Nodes::new();
        let address = nodes.free_address(1);
        (Self::of(nodes, 1, &[&format!("{key}={address}")]), address)
    }

    pub(super) fn of_three(settings: &[&str]) -> Self {
        let site =
            Self::of(Nodes::new(), 3, &[&["default.replication.factor=3"], settings].concat());
        site.nodes.until("the voters have caught up", 1, have_voters_caught_up);
        site
    }

    pub(super) fn of(nodes: Nodes, size: i32, settings: &[&str]) -> Self {
        let settings = SETTINGS.iter().chain(settings).map(|it| (*it).to_owned()).collect();
        let mut site = Self { nodes, size, settings };
        site.start_all();
        site
    }

    pub(super) fn start_all(&mut self) {
        (1..=self.size).for_each(|id| self.launch(id));
        (1..=self.size).for_each(|id| self.until_served(id));
    }

    /// Starts a node again, and returns when all nodes serve.
    pub(super) fn start(&mut self, id: i32) {
        self.launch(id);
        self.until_served(id);
    }

    fn launch(&mut self, id: i32) {
        if self.size == 1 {
            let listener = format!("listeners=PLAINTEXT://{}", self.servers());
            let own = [&listener, "sordini.metrics.listener=", "sordini.console.listener="];
            self.nodes
                .start_with(id, own.map(str::to_owned).into_iter().chain(self.settings.clone()));
        } else {
            self.nodes.start_but(id, &Vec::from_iter(self.settings.iter().map(String::as_str)));
        }
    }

    fn until_served(&self, id: i32) {
        self.nodes.until("the brokers serve", id, |it| brokers(it).into_iter().eq(1..=self.size));
    }

    pub(super) fn bootstrap(&self) -> Bootstrap {
        (1..=self.size).map(|id| (id, self.nodes.addresses(id)[0])).collect()
    }

    pub(super) fn servers(&self) -> String {
        Vec::from_iter(self.bootstrap().values().map(SocketAddr::to_string)).join(",")
    }

    pub(super) fn client(&self) -> Client {
        self.nodes.client(1)
    }
}

/// The operator's commands.
impl Site {
    pub(super) fn run(&self, tool: &str, words: &str) -> Result<String, String> {
        run_at(self.servers(), tool, words)
    }

    pub(super) fn try_mirror(&self, words: &str) -> Result<String, String> {
        self.run("cluster-mirrors", &format!("--mirror m {words}"))
    }

    #[track_caller]
    pub(super) fn mirror(&self, words: &str) -> String {
        self.try_mirror(words).expect(words)
    }

    /// Writes a file for a command, and returns its path.
    pub(super) fn file(&self, text: &str) -> String {
        let path = self.nodes.home(1).join("command.properties");
        fs::write(&path, text).expect("a file");
        path.display().to_string()
    }

    /// Creates the mirror or replaces its connection. `settings` are further lines of its file.
    #[track_caller]
    pub(super) fn connect(&self, servers: impl Display, settings: &str) -> String {
        let file = self.file(&format!("bootstrap.servers={servers}\n{settings}"));
        self.mirror(&format!("--create --mirror-config {file}"))
    }

    /// Creates the mirror and starts these topics.
    #[track_caller]
    pub(super) fn copy(&self, source: &Site, topics: &str) -> String {
        self.connect(source.servers(), "");
        self.mirror(&format!("--start --topics {topics}"))
    }

    /// Gives the mirror an address at which nothing listens, and returns when it has left its source.
    #[track_caller]
    pub(super) fn disconnect(&self) {
        let address = self.nodes.free_address(1).to_string();
        self.connect(&address, "");
        self.until_described("/partitions/0/error", &address);
    }

    /// Returns the description once the field at this JSON pointer contains `part`.
    #[track_caller]
    pub(super) fn until_described(&self, pointer: &str, part: &str) -> Value {
        self.until_description(|it| {
            it.pointer(pointer).is_some_and(|it| it.to_string().contains(part))
        })
    }

    #[track_caller]
    pub(super) fn until_description(&self, is_awaited: impl Fn(&Value) -> bool) -> Value {
        until_ok(|| {
            let output = self.try_mirror("--describe --json")?;
            let description = serde_json::from_str::<Value>(&output).expect("JSON")[0].take();
            if is_awaited(&description) { Ok(description) } else { Err(output) }
        })
    }

    /// Returns when a round that began after this call is complete.
    #[track_caller]
    pub(super) fn until_recovery_point(&self) -> Value {
        let now = network::clock::now();
        self.until_description(|it| Some(now) < it["recovery_point_ms"].as_i64())
    }
}

/// The clients. They wait for a topic that does not exist yet.
impl Site {
    fn leader(&self, topic: &'static str, index: i32) -> Link {
        Link::new(&self.bootstrap(), Wanted::Leader(topic, index))
    }

    /// Writes one batch to partition 0, and returns its offset.
    pub(super) fn write(&self, topic: &'static str, values: &[&str]) -> i64 {
        self.write_to(topic, 0, values)
    }

    pub(super) fn write_to(&self, topic: &'static str, index: i32, values: &[&str]) -> i64 {
        self.produce(topic, index, batch(values))
    }

    pub(super) fn produce(&self, topic: &'static str, index: i32, records: Bytes) -> i64 {
        let request = produce_request(topic, index, records);
        let response = self
            .leader(topic, index)
            .call(9, &request, |it| it.responses[0].partition_responses[0].error_code);
        response.responses[0].partition_responses[0].base_offset
    }

    /// The start offset and the high watermark.
    pub(super) fn offsets(&self, topic: &'static str, index: i32) -> Range<i64> {
        let mut leader = self.leader(topic, index);
        let [start, end] = [client::EARLIEST, client::LATEST].map(|timestamp| {
            let partition = ListOffsetsPartition::default()
                .with_partition_index(index)
                .with_timestamp(timestamp);
            let topic = ListOffsetsTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(vec![partition]);
            let request =
                ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
            leader.call(7, &request, |it| it.topics[0].partitions[0].error_code).topics[0]
                .partitions[0]
                .offset
        });
        start..end
    }

    pub(super) fn batches(&self, topic: &'static str, index: i32) -> Vec<Batch> {
        let mut leader = self.leader(topic, index);
        let Range { mut start, end } = self.offsets(topic, index);
        let mut batches: Vec<Batch> = Vec::new();
        while start < end {
            let mut response = leader.call(12, &fetch_request(topic, index, start), |it| {
                it.responses[0].partitions[0].error_code
            });
            let records = response.responses[0].partitions[0].records.take();
            batches.extend(Batch::split(records.unwrap_or_default()).expect("whole batches"));
            start = batches.last().expect("a batch below the end").header().next_offset();
        }
        batches
    }

    /// The values that a `read_committed` consumer gets from partition 0.
    pub(super) fn read(&self, topic: &'static str) -> Vec<String> {
        let mut reader = Reader::new(&self.bootstrap(), topic);
        reader.offset = self.offsets(topic, 0).start;
        reader.read_all(0);
        reader.read
    }

    /// Waits for the offsets of the source, which must be at rest. All bytes but the leader epochs must then be equal.
    #[track_caller]
    pub(super) fn until_copied(&self, source: &Site, topic: &'static str, index: i32) {
        until_equal(|| self.offsets(topic, index), source.offsets(topic, index));
        let content = |it: &Batch| (it.stamped(it.header().base_offset, 0), it.records_bytes());
        let [ours, theirs] =
            [self, source].map(|it| Vec::from_iter(it.batches(topic, index).iter().map(content)));
        assert_eq!(ours, theirs);
    }

    /// Commits an offset of partition 0, with the group's name as its metadata.
    pub(super) fn commit(&self, group: &'static str, topic: &str, offset: i64) {
        commit_at(&self.bootstrap(), group, topic, offset);
    }

    /// The group's offset in partition 0, or -1, and its metadata.
    pub(super) fn committed(&self, group: &'static str, topic: &str) -> (i64, String) {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partition_indexes(vec![0]);
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(group.into()))
            .with_topics(Some(vec![topic]));
        let response = Link::new(&self.bootstrap(), Wanted::Group(group))
            .call(7, &request, |it| it.error_code);
        let partition = &response.topics[0].partitions[0];
        (partition.committed_offset, partition.metadata.as_deref().unwrap_or_default().to_owned())
    }

    /// Waits for what [`Self::commit`] has committed at the other site.
    #[track_caller]
    pub(super) fn until_committed(&self, group: &'static str, topic: &str, offset: i64) {
        until_equal(|| self.committed(group, topic), (offset, group.to_owned()));
    }
}

/// Works like [`Site::commit`] for any cluster.
pub(super) fn commit_at(bootstrap: &Bootstrap, group: &'static str, topic: &str, offset: i64) {
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(offset)
        .with_committed_metadata(Some(group.into()));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(group.into()))
        .with_topics(vec![topic]);
    Link::new(bootstrap, Wanted::Group(group))
        .call(8, &request, |it| it.topics[0].partitions[0].error_code);
}

/// The output of a tool, or all that it prints if it fails.
pub(super) fn run_at(servers: impl Display, tool: &str, words: &str) -> Result<String, String> {
    let line = format!("{tool} -b {servers} {words}");
    match run(&Vec::from_iter(line.split(' ')), "") {
        (output, _, 0) => Ok(output),
        (output, error, _) => Err(output + &error),
    }
}

#[track_caller]
pub(super) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in:\n{text}");
}

#[track_caller]
pub(super) fn assert_refused(outcome: Result<String, String>, why: &str) {
    assert_has(&outcome.expect_err("it is refused"), why);
}
