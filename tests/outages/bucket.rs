//! A tiered topic with a transactional producer that runs through the outage, and the tools that an operator runs afterwards.
//!
//! No tool may lose a record that was readable or restorable before it ran. If `verify` finds no problem, all of the bucket is readable.
//! The producer goes on, and loses none of the records that are acknowledged while the tools run.

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc, Mutex,
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use kafka_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TransactionalId};
use protocol::{
    batch::{Batch, BatchBuilder},
    error::ErrorCode,
};
use tempfile::TempDir;

use crate::{
    cluster::{Cluster, SORDINI, eventually},
    common::{
        Client, fetch_request, produce_request,
        roaming::{Bootstrap, Wanted},
        values,
    },
    operator,
};

const TOPIC: &str = "tiered";

/// Between two transactions, and after an error.
const PAUSE: Duration = Duration::from_millis(200);

type Records = BTreeSet<(i64, String)>;

pub(crate) struct Bucket {
    dir: TempDir,
    node_count: usize,
    acknowledged: Arc<Mutex<Records>>,
    /// The producer stops when the sender is dropped.
    producer: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Bucket {
    pub(crate) fn new(node_count: usize) -> Self {
        Self {
            dir: tempfile::tempdir().expect("a directory"),
            node_count,
            acknowledged: Arc::default(),
            producer: None,
        }
    }

    pub(crate) fn settings(&self) -> Vec<String> {
        let (factor, min_isr) = (self.node_count, self.node_count.div_ceil(2));
        let settings = format!(
            "remote.log.storage.system.enable=true remote.log.manager.task.interval.ms=400 log.retention.check.interval.ms=400 log.retention.ms=-1 \
             rsm.config.storage.root={} rlmm.config.remote.log.metadata.topic.num.partitions=1 \
             rlmm.config.remote.log.metadata.topic.replication.factor={factor} rlmm.config.remote.log.metadata.topic.min.isr={min_isr} \
             transaction.state.log.num.partitions=1 transaction.state.log.replication.factor={factor} transaction.state.log.min.isr={min_isr}",
            self.dir.path().display()
        );
        settings.split(' ').map(str::to_owned).collect()
    }

    /// Creates the topic, and starts the producer.
    pub(crate) fn begin(&mut self, client: &mut Client, bootstrap: Bootstrap) {
        let configs = [
            ("remote.storage.enable", "true"),
            ("local.retention.bytes", "1"),
            ("internal.segment.bytes", "200"),
        ];
        client.create_topic_replicated(
            TOPIC,
            &Vec::from_iter((1..).take(self.node_count)),
            &configs,
        );
        let (running, stop) = mpsc::channel();
        let acknowledged = Arc::clone(&self.acknowledged);
        let produce = move || {
            let mut count = 0;
            let mut goes_on = || {
                count += 1;
                (stop.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout)).then_some(count)
            };
            while goes_on().is_some() {
                produce_until_error(&bootstrap, &acknowledged, &mut goes_on);
            }
        };
        self.producer = Some((running, thread::spawn(produce)));
    }

    /// Returns when the bucket has got more records.
    pub(crate) fn until_grown(&self) {
        let count = self.records().len();
        eventually(|| (count < self.records().len()).ok_or("no segment is copied"));
    }

    pub(crate) fn run_tools(&self, cluster: &Cluster) {
        let config = self.dir.path().join("server.properties");
        fs::write(&config, self.settings().join("\n")).expect("it is written");
        let address = cluster.nodes.addresses(cluster.started()[0])[0].to_string();
        let readable = || {
            eventually(|| {
                operator::elect_others(cluster)?;
                read(&cluster.nodes.bootstrap())
            })
        };
        // The manual has this step, because followers cannot catch up before the metadata is rebuilt.
        let command = "--alter --add-config min.insync.replicas=1";
        eventually(|| {
            operator::sordini(&format!(
                "configs --bootstrap-server {address} --topic {TOPIC} {command}"
            ))
        });
        let mut before = (self.records(), readable());
        self.acknowledged.lock().unwrap().clear();
        for command in ["verify", "rebuild --execute", "clean --execute"] {
            let mut tool = Command::new(&*SORDINI);
            tool.env_clear()
                .arg("tiered")
                .args(command.split(' '))
                .args(["--bootstrap-server", &address]);
            let output = tool.arg(&config).output().expect("it runs");
            let said =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(matches!(output.status.code(), Some(0 | 3)), "{command}: {said}");

            let (restorable, readable) = (self.records(), readable());
            let mut lost = &before.1 - &readable;
            match command == "verify" && output.status.success() {
                true => lost.extend(&before.0 - &readable),
                false => lost.extend(&(&before.0 - &restorable) - &readable),
            }
            assert!(lost.is_empty(), "after {command}, these are lost: {lost:?}\n{said}");
            before = (restorable, readable);
        }
        eventually(|| {
            let acknowledged = self.acknowledged.lock().unwrap().len();
            (0 < acknowledged).ok_or("the producer does not go on")
        });
        self.until_grown();
        let acknowledged = self.acknowledged.lock().unwrap().clone();
        let lost = &acknowledged - &readable();
        assert!(
            lost.is_empty(),
            "these were acknowledged after the outage, and are lost: {lost:?}"
        );
    }

    /// The records of the segments that have a manifest.
    fn records(&self) -> Records {
        let entries =
            |dir: &Path| fs::read_dir(dir).into_iter().flatten().flatten().map(|it| it.path());
        let objects = entries(self.dir.path()).flat_map(|topic| entries(&topic.join("0")));
        let manifests = objects.filter(|it| it.extension().is_some_and(|it| it == "rsm-manifest"));
        let logs = manifests.filter_map(|it| fs::read(it.with_extension("log")).ok());
        logs.flat_map(|it| values(it.into())).collect()
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        if let Some((running, producer)) = self.producer.take() {
            drop(running);
            // Its panic has been printed, and the case fails for lack of segments.
            let _ = producer.join();
        }
    }
}

/// Commits two of three transactions. `next` pauses, and gives the next value unless the producer must stop.
fn produce_until_error(
    bootstrap: &Bootstrap,
    acknowledged: &Mutex<Records>,
    next: &mut impl FnMut() -> Option<u32>,
) -> Option<()> {
    let (name, is_done) = (TransactionalId(TOPIC.into()), |code| (code == 0).then_some(()));
    let mut coordinator = Wanted::Transactions(TOPIC).connect(bootstrap)?;
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(name.clone()))
        .with_transaction_timeout_ms(5000);
    let given = coordinator.try_call(4, &request).ok()?;
    is_done(given.error_code)?;
    let (mut id, mut epoch) = (given.producer_id, given.producer_epoch);
    let mut leader = Wanted::Leader(TOPIC, 0).connect(bootstrap)?;
    loop {
        let value = next()?;
        let mut batch = BatchBuilder::new().producer(id.0, epoch, 0).transactional();
        batch.push(network::clock::now(), None, Some(value.to_string().as_bytes()), &[]);
        let request = produce_request(TOPIC, 0, batch.build()?.bytes().clone())
            .with_transactional_id(Some(name.clone()));
        let mut response = leader.try_call(12, &request.with_timeout_ms(1000)).ok()?;
        let written = response.responses.remove(0).partition_responses.remove(0);
        is_done(written.error_code)?;
        acknowledged.lock().unwrap().insert((written.base_offset, value.to_string()));
        let request = EndTxnRequest::default()
            .with_transactional_id(name.clone())
            .with_producer_id(id)
            .with_producer_epoch(epoch);
        let ended = coordinator.try_call(5, &request.with_committed(value % 3 != 0)).ok()?;
        is_done(ended.error_code)?;
        (id, epoch) = (ended.producer_id, ended.producer_epoch);
    }
}

/// All that a consumer gets, if it passes over the offsets that no segment has.
fn read(bootstrap: &Bootstrap) -> Result<Records, String> {
    let mut leader =
        Wanted::Leader(TOPIC, 0).connect(bootstrap).ok_or("the tiered topic has no leader")?;
    let (mut records, mut offset, mut end) = (Records::new(), 0, None);
    let mut fetch = |offset| {
        let response = leader.try_call(12, &fetch_request(TOPIC, 0, offset).with_max_wait_ms(500));
        Ok::<_, String>(
            response.map_err(|err| err.to_string())?.responses.remove(0).partitions.remove(0),
        )
    };
    while end.is_none_or(|end| offset < end) {
        let data = fetch(offset)?;
        match ErrorCode::try_from_code(data.error_code) {
            None => end = end.or(Some(data.high_watermark)),
            Some(ErrorCode::OffsetOutOfRange) if offset < 100_000 => offset += 1,
            Some(code) => {
                return Err(format!("the tiered topic gives {code:?} at offset {offset}"));
            }
        }
        let bytes = data.records.unwrap_or_default();
        let last = Batch::split(bytes.clone()).expect("batches").pop();
        offset = last.map_or(offset, |it| it.header().next_offset());
        records.extend(values(bytes));
    }
    Ok(records)
}
