//! Brokers in this process, on port 0 and in temporary directories, and a client that sends exactly
//! the bytes a test wants.

#![allow(dead_code, reason = "each test uses its part of this")]

pub(crate) mod http;
pub(crate) mod loopback;
pub(crate) mod nodes;
pub(crate) mod peers;
pub(crate) mod ports;
pub(crate) mod quotas;
pub(crate) mod requests;
pub(crate) mod roaming;
pub(crate) mod roomy;
pub(crate) mod share;
mod skip;
pub(crate) mod small_disk;
pub(crate) mod wait;

use std::{
    io::{self, Read, Write},
    net::{IpAddr, SocketAddr, TcpStream},
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use client::{
    BrokerError,
    own_call::{OwnCall, OwnRequest},
};
use kafka_protocol::{
    messages::{
        AlterReplicaLogDirsRequest, BrokerId, CreateTopicsRequest, CreateTopicsResponse,
        DeleteRecordsRequest, FetchRequest, FetchResponse, ProduceRequest, ProduceResponse,
        RequestHeader, ResponseHeader, TopicName,
        alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic},
        create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig},
        delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
        fetch_request::{FetchPartition, FetchTopic},
        fetch_response::PartitionData,
        produce_request::{PartitionProduceData, TopicProduceData},
    },
    protocol::{Decodable, Encodable, HeaderVersion, Request},
};
use protocol::{
    api::ApiKey,
    batch::{Batch, BatchBuilder},
    message::Message,
    own_call,
};
use sordini::{Config, Running, StartError};
use storage::disk::{self, Disk};
use tempfile::TempDir;

pub(crate) use self::skip::skip;

/// When a disk in memory says that its files were changed.
pub(crate) const NOW: i64 = 1_700_000_000_000;

/// What gives a node's controller a listener.
pub(crate) const CONTROLLER: [(&str, &str); 2] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0"),
    ("controller.listener.names", "CONTROLLER"),
];

/// A broker on a port of the system's choice. Stops when dropped.
pub(crate) struct TestBroker {
    pub(crate) running: Option<Running>,
    pub(crate) address: SocketAddr,
    pub(crate) dir: TempDir,
    pub(crate) runtime: tokio::runtime::Runtime,
}

impl TestBroker {
    pub(crate) fn start() -> TestBroker {
        Self::start_with(&[])
    }

    /// Starts with more properties than a test's broker has anyway.
    pub(crate) fn start_with(properties: &[(&str, &str)]) -> TestBroker {
        Self::start_in(tempfile::tempdir().expect("a temporary directory"), properties)
    }

    /// The same, with a listener for its controller.
    pub(crate) fn start_with_controller(properties: &[(&str, &str)]) -> TestBroker {
        Self::start_with(&[&CONTROLLER[..], properties].concat())
    }

    /// Starts broker 2, whose controller is this one's.
    pub(crate) fn join(&self, properties: &[(&str, &str)]) -> TestBroker {
        let own = self.properties_of_second();
        let own: Vec<(&str, &str)> = own.iter().map(|(key, value)| (*key, &**value)).collect();
        Self::start_with(&[&own, properties].concat())
    }

    pub(crate) fn properties_of_second(&self) -> Vec<(&'static str, String)> {
        let running = self.running.as_ref().expect("it runs");
        let controller = running.address("CONTROLLER").expect("it is bound");
        vec![
            ("process.roles", "broker".to_owned()),
            ("node.id", "2".to_owned()),
            ("controller.quorum.voters", format!("1@{controller}")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
        ]
    }

    /// Starts a broker again that had joined this one.
    pub(crate) fn rejoin(&self, stopped: TestBroker, id: i32) -> TestBroker {
        let mut properties = self.properties_of_second();
        properties.push(("node.id", id.to_string()));
        let properties = properties.iter().map(|(key, value)| (*key, &**value));
        stopped.restart(&properties.collect::<Vec<_>>())
    }

    pub(crate) fn start_in(dir: TempDir, properties: &[(&str, &str)]) -> TestBroker {
        Self::start_on(disk::real(), dir, properties)
    }

    pub(crate) fn start_on(
        disk: Arc<dyn Disk>,
        dir: TempDir,
        properties: &[(&str, &str)],
    ) -> TestBroker {
        Self::try_start_on(disk, dir, properties).expect("the broker starts")
    }

    /// The same, where it may not start.
    pub(crate) fn try_start(properties: &[(&str, &str)]) -> Result<TestBroker, StartError> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        Self::try_start_on(disk::real(), dir, properties)
    }

    fn try_start_on(
        disk: Arc<dyn Disk>,
        dir: TempDir,
        properties: &[(&str, &str)],
    ) -> Result<TestBroker, StartError> {
        // As `main` does. A machine with many cores runs many brokers in this process.
        sordini::descriptors::raise_limit().expect("it is allowed");
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .expect("a runtime");
        let log_dir = dir.path().join("data").display().to_string();
        let mut all = vec![
            ("log.dirs", &*log_dir),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("sordini.metrics.listener", ""),
        ];
        all.extend_from_slice(properties);
        let config = Config::single_node(&all).expect("a valid configuration");
        let running = runtime.block_on(sordini::start_on(disk, config))?;
        // A node that is only a controller has no other.
        let address = running
            .address("PLAINTEXT")
            .or(running.address("CONTROLLER"))
            .expect("the listener is bound");
        Ok(TestBroker { running: Some(running), address, dir, runtime })
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.address)
    }

    pub(crate) fn controller_client(&self) -> Client {
        let running = self.running.as_ref().expect("it runs");
        Client::connect(running.address("CONTROLLER").expect("it is bound"))
    }

    /// The value of the first metric that begins like this.
    pub(crate) fn metric(&self, name: &str) -> f64 {
        let running = self.running.as_ref().expect("it runs");
        let text = running.metrics();
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(name))
            .and_then(|rest| rest.rsplit(' ').next())
            .and_then(|value| value.parse().ok());
        value.unwrap_or_else(|| panic!("no {name} in\n{text}"))
    }

    /// Stops in an orderly way and starts again on the same data.
    pub(crate) fn restart(mut self, properties: &[(&str, &str)]) -> TestBroker {
        self.stop();
        let dir = std::mem::replace(&mut self.dir, tempfile::tempdir().expect("a directory"));
        Self::start_in(dir, properties)
    }

    pub(crate) fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            self.runtime.block_on(running.stop());
        }
    }
}

impl Drop for TestBroker {
    fn drop(&mut self) {
        self.stop();
    }
}

/// One connection, one request at a time.
pub(crate) struct Client {
    socket: TcpStream,
    pub(crate) id: &'static str,
    correlation_id: i32,
}

impl Client {
    pub(crate) fn connect(address: SocketAddr) -> Client {
        Self::try_connect(address).expect("the broker listens")
    }

    /// The same from an address of this machine's choice, such as `127.0.0.9`.
    pub(crate) fn connect_from(own: IpAddr, address: SocketAddr) -> Client {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let socket = socket.expect("a socket");
        let own = SocketAddr::new(own, 0);
        socket.bind(&own.into()).expect("an address of this machine");
        socket.connect(&address.into()).expect("the broker listens");
        Self::of(socket.into()).expect("a connection")
    }

    /// The same, where the broker may be gone.
    pub(crate) fn try_connect(address: SocketAddr) -> io::Result<Client> {
        Self::of(TcpStream::connect(address)?)
    }

    pub(crate) fn of(socket: TcpStream) -> io::Result<Client> {
        socket.set_read_timeout(Some(Duration::from_secs(20)))?;
        socket.set_nodelay(true)?;
        Ok(Client { socket, id: "test", correlation_id: 0 })
    }

    /// How long an answer may take. Then the connection is of no use any more.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        let set = self.socket.set_read_timeout(Some(timeout));
        set.expect("a time-out above 0");
    }

    pub(crate) fn local_address(&self) -> SocketAddr {
        self.socket.local_addr().expect("it is connected")
    }

    /// Sends a request and decodes its answer.
    pub(crate) fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>(version)
    }

    /// Sends one of sordini's own calls.
    pub(crate) fn own_call<C: OwnCall>(&mut self, call: C) -> Result<C::Response, BrokerError> {
        let mut body = BytesMut::new();
        let request = OwnRequest { call, timeout_ms: 30_000 };
        request.encode_body(&mut body, own_call::VERSION).expect("the call encodes");
        let response = self.call_own(C::KEY, own_call::VERSION, &body).expect("a response");
        OwnRequest::<C>::decode_response(response, own_call::VERSION).expect("the response decodes")
    }

    /// Sends the body of a request that the codec lacks, and returns that of its answer. Both have flexible headers.
    pub(crate) fn call_own(&mut self, key: ApiKey, version: i16, body: &[u8]) -> io::Result<Bytes> {
        const CORRELATION_ID_AND_TAGS: usize = 5;
        self.correlation_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.id.into()));
        let mut frame = BytesMut::new();
        header.encode(&mut frame, 2).expect("a header encodes");
        frame.extend_from_slice(body);
        self.send_raw(&framed(&frame))?;
        let answer = self.receive_frame()?;
        Ok(answer.slice(CORRELATION_ID_AND_TAGS..))
    }

    /// The same, where the broker may be gone.
    pub(crate) fn try_call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> io::Result<R::Response> {
        self.try_send(version, request)?;
        let frame = self.receive_frame()?;
        Ok(decode::<R>(frame, version))
    }

    pub(crate) fn try_send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        let body = self.encode(version, request);
        self.send_raw(&framed(&body))
    }

    pub(crate) fn send<R: Request>(&mut self, version: i16, request: &R) {
        let body = self.encode(version, request);
        self.send_frame(&body);
    }

    pub(crate) fn encode<R: Request>(&mut self, version: i16, request: &R) -> BytesMut {
        self.correlation_id += 1;
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation_id)
            .with_client_id(Some(self.id.into()));
        let mut body = BytesMut::new();
        header.encode(&mut body, R::header_version(version)).expect("a header encodes");
        request.encode(&mut body, version).expect("the request encodes");
        body
    }

    pub(crate) fn send_frame(&mut self, frame: &[u8]) {
        self.socket.write_all(&framed(frame)).expect("the broker reads");
    }

    pub(crate) fn send_raw(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes)
    }

    pub(crate) fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        let frame = self.receive_frame().expect("the broker answers");
        decode::<R>(frame, version)
    }

    /// The same, where the broker may be gone.
    pub(crate) fn try_receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        Ok(decode::<R>(self.receive_frame()?, version))
    }

    pub(crate) fn receive_frame(&mut self) -> io::Result<Bytes> {
        let mut size = [0; 4];
        self.socket.read_exact(&mut size)?;
        let mut frame = vec![0; u32::from_be_bytes(size) as usize];
        self.socket.read_exact(&mut frame)?;
        Ok(frame.into())
    }

    /// Whether a response has begun to arrive. It does not wait.
    pub(crate) fn has_response(&self) -> bool {
        self.socket.set_nonblocking(true).expect("a socket");
        let has_bytes = self.socket.peek(&mut [0]).is_ok();
        self.socket.set_nonblocking(false).expect("a socket");
        has_bytes
    }

    /// Waits for the broker to close the connection; `false` if it says something instead.
    pub(crate) fn is_closed(&mut self) -> bool {
        matches!(self.socket.read(&mut [0]), Ok(0) | Err(_))
    }

    /// Sets the level of a feature. Level 0 turns the feature off.
    pub(crate) fn set_feature(&mut self, name: &'static str, level: i16) {
        use kafka_protocol::messages::{
            UpdateFeaturesRequest, update_features_request::FeatureUpdateKey,
        };
        const UPGRADE: i8 = 1;
        const DOWNGRADE: i8 = 2;
        let update = FeatureUpdateKey::default()
            .with_feature(name.into())
            .with_max_version_level(level)
            .with_upgrade_type(if level == 0 { DOWNGRADE } else { UPGRADE });
        let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
        let answer = self.call(2, &request);
        assert_eq!(answer.error_code, 0, "{answer:?}");
    }

    pub(crate) fn create_topic(&mut self, name: &str, partitions: i32) {
        self.create_topic_with(name, partitions, &[]);
    }

    pub(crate) fn create_topic_with(
        &mut self,
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) {
        let request = Self::new_topic(name, partitions, configs);
        let response: CreateTopicsResponse = self.call(7, &request);
        let topic = &response.topics[0];
        assert_eq!((topic.error_code, &topic.error_message), (0, &None), "{name} is created");
    }

    /// Creates a topic with one replica of each partition, on these brokers.
    pub(crate) fn create_topic_on(&mut self, name: &str, brokers: &[i32]) {
        let mut request = Self::new_topic(name, -1, &[]);
        let topic = &mut request.topics[0];
        topic.replication_factor = -1;
        topic.assignments = (0..)
            .zip(brokers)
            .map(|(index, broker)| {
                CreatableReplicaAssignment::default()
                    .with_partition_index(index)
                    .with_broker_ids(vec![BrokerId(*broker)])
            })
            .collect();
        let created = self.call(7, &request);
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    }

    /// Creates a topic with one partition, which has replicas on these brokers. The first one leads.
    pub(crate) fn create_topic_replicated(
        &mut self,
        name: &str,
        brokers: &[i32],
        configs: &[(&str, &str)],
    ) {
        let replicas = brokers.iter().copied().map(BrokerId).collect();
        let mut request = Self::new_topic(name, -1, configs);
        let topic = &mut request.topics[0];
        topic.replication_factor = -1;
        topic.assignments = vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)];
        let created = self.call(7, &request);
        assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    }

    pub(crate) fn new_topic(
        name: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> CreateTopicsRequest {
        let config = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default()
                .with_name((*name).to_owned().into())
                .with_value(Some((*value).to_owned().into()))
        };
        let topic = CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(partitions)
            .with_replication_factor(1)
            .with_configs(configs.iter().map(config).collect());
        CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000)
    }

    /// Begins to move the first `count` partitions of a topic to these brokers.
    pub(crate) fn reassign(&mut self, topic: &str, count: i32, replicas: &[i32]) {
        use kafka_protocol::messages::{
            AlterPartitionReassignmentsRequest,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        };
        let partitions = (0..count).map(|index| {
            ReassignablePartition::default()
                .with_partition_index(index)
                .with_replicas(Some(replicas.iter().copied().map(BrokerId).collect()))
        });
        let topic = ReassignableTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let response = self.call(0, &request);
        let results = &response.responses[0].partitions;
        assert!(results.iter().all(|it| it.error_code == 0), "{response:?}");
    }

    /// Sets configs of a resource. `kind` is its type's number in the protocol.
    pub(crate) fn configure(&mut self, kind: i8, name: &str, configs: &[(&str, &str)]) {
        use kafka_protocol::messages::{
            IncrementalAlterConfigsRequest,
            incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig},
        };
        let configs = configs.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name((*key).to_owned().into())
                .with_value(Some((*value).to_owned().into()))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(name.to_owned().into())
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.call(1, &request);
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// Deletes the records of partition 0 before `offset`, or all of them if that is -1.
    pub(crate) fn delete_records(&mut self, topic: &str, offset: i64) {
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(offset)]);
        let request =
            DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(30_000);
        assert_eq!(self.call(2, &request).topics[0].partitions[0].error_code, 0);
    }

    /// Begins to move a replica to the log directory at `path`. Returns the error code.
    pub(crate) fn move_replica(&mut self, topic: &str, index: i32, path: &Path) -> i16 {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![index]);
        let dir = AlterReplicaLogDir::default()
            .with_path(path.display().to_string().into())
            .with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        self.call(2, &request).results[0].partitions[0].error_code
    }

    /// Produces one batch to a partition with `acks=all`.
    pub(crate) fn produce(&mut self, topic: &str, index: i32, records: Bytes) -> ProduceResponse {
        self.call(9, &produce_request(topic, index, records))
    }

    /// Fetches from one partition without a session, waiting up to 10 s for the first byte.
    pub(crate) fn fetch(&mut self, topic: &str, index: i32, offset: i64) -> FetchResponse {
        self.call(12, &fetch_request(topic, index, offset))
    }
}

/// A frame with its size before it.
pub(crate) fn framed(frame: &[u8]) -> Vec<u8> {
    let size = u32::try_from(frame.len()).expect("a small frame");
    [&size.to_be_bytes(), frame].concat()
}

fn decode<R: Request>(mut frame: Bytes, version: i16) -> R::Response {
    let version_of_header = R::Response::header_version(version);
    ResponseHeader::decode(&mut frame, version_of_header).expect("a response header");
    let response = R::Response::decode(&mut frame, version).expect("the response decodes");
    assert!(frame.is_empty(), "{} bytes follow the response", frame.len());
    response
}

/// The next answer, which was asked for with bytes of the test's own.
pub(crate) fn receive_of<T: Decodable>(
    client: &mut Client,
    header_version: i16,
    version: i16,
) -> T {
    let mut frame = client.receive_frame().expect("the broker answers");
    ResponseHeader::decode(&mut frame, header_version).expect("a response header");
    let response = T::decode(&mut frame, version).expect("the response decodes");
    assert!(frame.is_empty(), "{} bytes follow the response", frame.len());
    response
}

pub(crate) fn topic_name(name: &str) -> TopicName {
    TopicName(name.to_owned().into())
}

pub(crate) fn produce_request(topic: &str, index: i32, records: Bytes) -> ProduceRequest {
    let data = PartitionProduceData::default().with_index(index).with_records(Some(records));
    let topic =
        TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(vec![data]);
    ProduceRequest::default().with_acks(-1).with_timeout_ms(10_000).with_topic_data(vec![topic])
}

pub(crate) fn fetch_request(topic: &str, index: i32, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(index)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1 << 20);
    let topic =
        FetchTopic::default().with_topic(topic_name(topic)).with_partitions(vec![partition]);
    FetchRequest::default()
        .with_max_wait_ms(10_000)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

/// A batch of records with these values, all of the same time.
pub(crate) fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new();
    for value in values {
        builder.push(1_700_000_000_000, None, Some(value.as_bytes()), &[]);
    }
    builder.build().expect("records make a batch").bytes().clone()
}

/// The values of all records in a fetch answer, with their offsets.
pub(crate) fn values(records: Bytes) -> Vec<(i64, String)> {
    let batches = Batch::split(records).expect("whole batches");
    let records = batches.iter().flat_map(|batch| batch.records(1 << 20).expect("records"));
    records
        .map(|record| record.expect("a record"))
        .map(|record| {
            let value = record.value.unwrap_or_default();
            (record.offset, String::from_utf8_lossy(&value).into_owned())
        })
        .collect()
}

/// What a `read_committed` consumer shows of a partition's share of a fetch, and where it goes on.
pub(crate) fn read_committed(partition: &PartitionData) -> (Vec<(i64, String)>, Option<i64>) {
    let mut aborted = partition.aborted_transactions.clone().unwrap_or_default();
    aborted.sort_by_key(|aborted| std::cmp::Reverse(aborted.first_offset));
    let mut hidden = Vec::new();
    let mut shown = Vec::new();
    let mut next_offset = None;
    let records = partition.records.clone().unwrap_or_default();
    for batch in Batch::whole(records).expect("batches") {
        let header = batch.header();
        next_offset = Some(header.next_offset());
        // Also before a marker: it may be all that is left of its transaction.
        while let Some(begun) = aborted.pop_if(|it| it.first_offset < header.next_offset()) {
            hidden.push(begun.producer_id.0);
        }
        if header.is_control() {
            hidden.retain(|id| *id != header.producer_id);
            continue;
        }
        // What is in no transaction is shown, whatever else its producer did.
        if header.is_transactional() && hidden.contains(&header.producer_id) {
            continue;
        }
        for record in batch.records(1 << 20).expect("records") {
            let record = record.expect("a record");
            let value = record.value.unwrap_or_default();
            shown.push((record.offset, String::from_utf8_lossy(&value).into_owned()));
        }
    }
    (shown, next_offset)
}

/// Memory of this process (the brokers run in it) as the kernel counts it.
pub(crate) fn resident_bytes() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").expect("Linux tells");
    let pages: u64 = statm.split(' ').nth(1).and_then(|n| n.parse().ok()).expect("a number");
    pages * 4096
}
