//! A job in two stages, as in Kafka Streams. The first writes to an intermediate topic, which the second reads and purges.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use protocol::error::ErrorCode;
use simulator::{Process, pause, random};
use tokio::sync::oneshot;
use tracing::info;

use super::{
    Client, HOSTS, Pace, consumer, offsets,
    producer::{self, Producer},
    runtime,
    transactions::{Session, Version},
};
use crate::{
    judge::{Judge, RecordId},
    node::Site,
    setup::{PLAIN, Partition, QUIET, REPARTITION, Setup},
    world::World,
};

pub(crate) const INPUT: &str = PLAIN;
pub(crate) const OUTPUT: &str = QUIET;

pub(crate) struct Job {
    pub(crate) has_transactions: bool,
    stages: [Stage; 2],
    is_second_stage_stalled: AtomicBool,
    /// The records that a stage has read, by the first record of the batch that it has made of them.
    origins: Mutex<BTreeMap<RecordId, Vec<RecordId>>>,
}

#[derive(Clone, Copy)]
struct Stage {
    input: &'static str,
    output: &'static str,
    /// It also names the group.
    version: Version,
}

/// The clients of one cluster in a mirror seed.
pub(crate) struct Applications {
    site: Site,
    setup: Setup,
    judge: Arc<Judge>,
    pace: Pace,
    processes: Vec<(Process, oneshot::Sender<()>)>,
}

impl Applications {
    /// None of them runs yet.
    pub(crate) fn new(world: &World) -> Self {
        let judge = Arc::clone(&world.judge);
        Self {
            site: world.site,
            setup: world.setup,
            judge,
            pace: world.pace(),
            processes: Vec::new(),
        }
    }

    pub(crate) fn start_consumer(&mut self) {
        self.spawn(async |client, _| consumer::run(client).await);
    }

    pub(crate) fn start_all(&mut self, job: &Arc<Job>) {
        self.start_consumer();
        for bursts in [1..4, 20..200] {
            self.spawn(async |client, pace| producer::run(client, pace, bursts).await);
        }
        for stage in job.stages {
            let job = Arc::clone(job);
            self.spawn(async move |client, pace| job.run(client, pace, stage).await);
        }
    }

    /// They lose power, so that no request of theirs stays on its way.
    pub(crate) fn stop(&mut self) {
        for (process, stop) in self.processes.drain(..) {
            drop(stop);
            while !process.has_exited() {
                pause(Duration::from_millis(1));
            }
        }
    }

    fn spawn(&mut self, work: impl AsyncFnOnce(Client, Pace) + Send + 'static) {
        let timeout = Duration::from_secs(random::one_of(&[2, 5, 30]));
        let (client, pace) =
            (Client::new(self.site, &self.setup, &self.judge, timeout), self.pace.clone());
        let host = self.site.host(HOSTS.start + i32::try_from(self.processes.len()).unwrap());
        let (stop, stopped) = oneshot::channel();
        let process = Process::spawn(host, move || {
            // The work must be dropped first, or the next rush would wake a runtime that is gone.
            runtime().block_on(async {
                tokio::select! {
                    () = work(client, pace) => (),
                    _ = stopped => (),
                }
                Process::current().power_off();
            });
        });
        self.processes.push((process, stop));
    }
}

impl Job {
    pub(crate) fn draw() -> Self {
        let versions = random::shuffled([Version::One, Version::Two]);
        let stages = [
            Stage { input: INPUT, output: REPARTITION, version: versions[0] },
            Stage { input: REPARTITION, output: OUTPUT, version: versions[1] },
        ];
        Self {
            has_transactions: random::chance(60),
            stages,
            is_second_stage_stalled: false.into(),
            origins: Mutex::default(),
        }
    }

    pub(crate) fn stall_second_stage(&self, is_stalled: bool) {
        self.is_second_stage_stalled.store(is_stalled, Relaxed);
    }

    /// How often each input has gone into these outputs.
    pub(crate) fn uses(&self, outputs: &[RecordId]) -> BTreeMap<RecordId, usize> {
        let (origins, mut uses) = (self.origins.lock().unwrap(), BTreeMap::new());
        let origins_of = |id: &RecordId| origins.get(id).into_iter().flatten();
        for input in outputs.iter().flat_map(origins_of).flat_map(origins_of) {
            *uses.entry(*input).or_default() += 1;
        }
        uses
    }

    async fn run(&self, mut client: Client, mut pace: Pace, stage: Stage) {
        loop {
            if let Err(error) = self.live(&mut client, &mut pace, stage).await {
                info!(stage.input, ?error, "a stage of the job starts again");
            }
            pace.next().await;
        }
    }

    async fn live(
        &self,
        client: &mut Client,
        pace: &mut Pace,
        stage: Stage,
    ) -> Result<(), ErrorCode> {
        let Stage { input, version, .. } = stage;
        let mut session = match self.has_transactions {
            true => Session::begin(client, version).await?,
            false => Session { producer: Producer::begin(client).await, client, version },
        };
        let mut positions = BTreeMap::new();
        for partition in Partition::of(&[input]) {
            let offset = offsets::committed(session.client, version.name(), partition).await?;
            positions.insert(partition, offset.max(0));
        }
        session.client.unanswered = 0;
        while session.may_go_on() {
            pace.next().await;
            if input == REPARTITION && self.is_second_stage_stalled.load(Relaxed) {
                continue;
            }
            for (partition, offset) in self.step(&mut session, pace, stage, &positions).await? {
                positions.insert(partition, offset);
                if input == REPARTITION && random::chance(50) {
                    session.client.delete_records(partition, offset).await;
                }
            }
        }
        Ok(())
    }

    /// Processes what the input has, and returns the offsets that it has committed.
    async fn step(
        &self,
        session: &mut Session<'_>,
        pace: &mut Pace,
        stage: Stage,
        positions: &BTreeMap<Partition, i64>,
    ) -> Result<Vec<(Partition, i64)>, ErrorCode> {
        let (mut ends, mut inputs) = (Vec::new(), Vec::new());
        for (&partition, &position) in positions {
            let read = consumer::fetch(session.client, partition, position).await;
            // A client also learns of new partitions without an error.
            if read.is_none() || random::chance(5) {
                session.client.refresh().await;
            }
            if let Some(read) = read.filter(|it| !it.offsets.is_empty()) {
                session.client.judge.read(partition, &read);
                ends.push((partition, read.offsets.end));
                inputs.push(Vec::from_iter(read.records.iter().map(|(_, id)| *id)));
            }
        }
        if ends.is_empty() {
            return Ok(ends);
        }
        let group = stage.version.name();
        let transaction = self.has_transactions.then(|| session.client.judge.begin(group));
        for records in inputs.into_iter().filter(|it| !it.is_empty()) {
            let partition = random::one_of(&session.client.partitions(stage.output));
            let output = session.append(partition, transaction).await?.expect("room in the queue");
            self.origins.lock().unwrap().insert(output, records);
        }
        session.flush().await?;
        // Many a failover thus finds an open transaction.
        if random::chance(30) {
            pace.next().await;
        }
        for &(partition, offset) in &ends {
            match transaction {
                Some(_) => session.add_offset(partition, offset).await?,
                None => offsets::store(session.client, group, partition, offset).await?,
            }
        }
        if let Some(transaction) = transaction {
            let commits = random::chance(80);
            session.end(transaction, commits).await?;
            ends.retain(|_| commits);
        }
        Ok(ends)
    }
}
