//! Tests of the coordinators' runtime on an in-process broker, with a state machine whose loading can be paused.

use std::{
    sync::{
        Arc,
        mpsc::{Receiver, Sender, channel},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use config::Config;
use controller::decisions::topics::NewTopic;
use coordinator::{
    Effects, Env, ProducerIdAndEpoch, RecordOrigin, RequestResult, StateMachine, Ticket,
};
use coordinators::runtime::{CoordinatorJob, CoordinatorRuntime, ShardCounts};
use protocol::{
    batch::BatchBuilder,
    error::{DecodeError, ErrorCode},
    records::{
        EncodedRecord,
        control::ControlRecord,
        group::{GroupMetadataKey, GroupRecord},
    },
    schema::EncodeError,
};
use storage::producers;
use tempfile::TempDir;

use crate::{broker::Broker, node::Running};

const TOPIC: &str = "counted";

/// The key of the counted records: the metadata of a group with an empty id.
const KEY: &str = "\0\x02\0\0";

/// Counts records. Replaying the first one waits for the test's signal.
struct Counter {
    go: Option<Receiver<()>>,
    count: usize,
}

#[derive(Debug)]
enum Call {
    /// Appends a record, and returns the count before it.
    Count,
    Fail,
}

impl StateMachine for Counter {
    type Request = Call;
    type Response = usize;
    type Record = ();
    type Task = !;

    // Any record that can be encoded will do.
    fn encode((): &(), out: &mut EncodedRecord) -> Result<(), EncodeError> {
        let key = GroupMetadataKey::default();
        GroupRecord::GroupMetadata { key, value: None }.encode(0, out)
    }

    fn decode(key: Bytes, _: Option<Bytes>) -> Result<Option<()>, DecodeError> {
        if key == KEY {
            return Ok(Some(()));
        }
        ControlRecord::decode(Bytes::new(), key).map(|_| None)
    }

    fn handle(&mut self, ticket: Ticket, request: Call, _: &mut Env<'_>) -> Effects<Self> {
        match request {
            Call::Count => Effects::append(vec![()], ticket, self.count),
            Call::Fail => panic!("a fault of the machine, as the test requires"),
        }
    }

    fn replay(&mut self, (): (), _: RecordOrigin) {
        if let Some(go) = self.go.take() {
            // The test may have failed before it sent the signal.
            let _ = go.recv();
        }
        self.count += 1;
    }

    fn end_transaction(&mut self, _: ProducerIdAndEpoch, _: bool) {}

    fn loaded(&mut self, _: &mut Env<'_>) -> Effects<Self> {
        Effects::default()
    }

    fn image_changed(&mut self, _: &mut Env<'_>) {}

    fn next_deadline(&self) -> Option<i64> {
        None
    }

    fn tick(&mut self, _: &mut Env<'_>) -> Option<Effects<Self>> {
        None
    }

    fn append_failed(
        &mut self,
        _: Vec<()>,
        _: ErrorCode,
        _: &mut Env<'_>,
    ) -> Vec<(Ticket, RequestResult<Self>)> {
        Vec::new()
    }
}

/// A broker with a topic of one partition, which holds records with the given keys.
struct World {
    running: Running,
    dir: TempDir,
}

impl World {
    async fn new(keys: &[&str]) -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log_dir = dir.path().display().to_string();
        let config = Config::single_node(&[
            ("log.dirs", &*log_dir),
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("sordini.metrics.listener", ""),
        ]);
        let config = config.expect("a configuration");
        let running = crate::start(config).await.expect("a broker");
        let broker = running.broker();
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partition_count: 1,
            replication_factor: 1,
            assignments: Vec::new(),
            configs: Vec::new(),
        };
        let created =
            broker.controller().expect("it is here").create_topics(vec![topic], false).await;
        assert!(created.expect("a controller").iter().all(Result::is_ok));
        broker.partitions().wait_for_metadata_offset(broker.image().offset).await;
        let partition = broker.partition(TOPIC, 0).expect("a partition");
        for key in keys {
            let mut batch = BatchBuilder::new();
            batch.push(0, Some(key.as_bytes()), None, &[]);
            let batch = batch.build().expect("a small batch");
            let origin = producers::AppendOrigin::Coordinator { transaction_version: 0 };
            let epoch = partition.leadership().leader_epoch;
            partition.append_own(&batch, epoch, origin, 0).expect("an append");
        }
        Self { running, dir }
    }

    fn broker(&self) -> &Arc<Broker> {
        self.running.broker()
    }

    /// A runtime that has begun to load, and the sender that lets the loading continue.
    fn runtime(&self) -> (Arc<CoordinatorRuntime<Counter>>, Sender<()>) {
        let (go, held) = channel();
        let held = parking_lot::Mutex::new(Some(held));
        let host = Arc::clone(&self.broker().host);
        let runtime = CoordinatorRuntime::new(
            TOPIC,
            host,
            move || Counter { go: held.lock().take(), count: 0 },
            |job: CoordinatorJob<Counter>| match job.task {},
        );
        runtime.follow(&self.broker().image());
        (runtime, go)
    }
}

/// Retries until the partition is loaded, or has failed to load.
async fn settled(runtime: &Arc<CoordinatorRuntime<Counter>>) -> RequestResult<Counter> {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        match runtime.call("any", Call::Count).await {
            Err(ErrorCode::CoordinatorLoadInProgress) => {
                assert!(Instant::now() < deadline, "still loading");
                tokio::task::yield_now().await;
            }
            settled => return settled,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_refused_while_their_partition_loads() {
    let world = World::new(&[KEY, KEY, KEY]).await;
    let (runtime, go) = world.runtime();
    let loading = ShardCounts { loading: 1, ..ShardCounts::default() };
    for _ in 0..3 {
        let response = runtime.call("any", Call::Count).await;
        assert_eq!(response, Err(ErrorCode::CoordinatorLoadInProgress));
        assert_eq!(runtime.each(|_| ()), loading);
    }
    go.send(()).expect("it waits for this");
    assert_eq!(settled(&runtime).await, Ok(3));
    // The records that were appended meanwhile have been replayed.
    assert_eq!(runtime.call("any", Call::Count).await, Ok(4));
    let mut counts = Vec::new();
    let states = runtime.each(|machine| counts.push(machine.count));
    assert_eq!((states.active, &counts[..]), (1, &[5][..]));
    runtime.close();
    assert_eq!(runtime.call("any", Call::Count).await, Err(ErrorCode::NotCoordinator));
    world.running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_that_panics_is_rebuilt_from_its_log() {
    let world = World::new(&[KEY]).await;
    let (runtime, go) = world.runtime();
    go.send(()).expect("it waits for this");
    assert_eq!(settled(&runtime).await, Ok(1));
    let failed = runtime.call("any", Call::Fail).await;
    assert_eq!(failed, Err(ErrorCode::CoordinatorLoadInProgress));
    assert_eq!(settled(&runtime).await, Ok(2));
    world.running.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_cannot_be_decoded_is_not_served() {
    let world = World::new(&[KEY, "what is this"]).await;
    let (runtime, go) = world.runtime();
    go.send(()).expect("it waits for this");
    assert_eq!(settled(&runtime).await, Err(ErrorCode::NotCoordinator));
    assert_eq!(runtime.each(|_| ()).failed, 1);
    world.running.stop().await;
}

/// Apache Kafka serves nothing of a partition with a damaged batch.
#[tokio::test(flavor = "multi_thread")]
async fn damaged_records_are_skipped() {
    // The first damage makes the header unreadable. The second is in a record, where only the CRC shows it.
    for damage in [0..30, 67..68] {
        let world = World::new(&[KEY; 3]).await;
        let log = format!("{TOPIC}-0/00000000000000000000.log");
        let log = world.dir.path().join(log);
        let mut bytes = std::fs::read(&log).expect("a log");
        let second = bytes.len() / 3;
        bytes[second..][damage.clone()].fill(0xff);
        std::fs::write(&log, bytes).expect("a damaged log");
        let (runtime, go) = world.runtime();
        go.send(()).expect("it waits for this");
        assert_eq!(settled(&runtime).await, Ok(2), "{damage:?}");
        world.running.stop().await;
    }
}
