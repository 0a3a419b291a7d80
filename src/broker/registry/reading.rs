//! The replay of the registry's topic, from the leader's committed records.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use coordinator::batches::DECOMPRESSED_MAX;
use network::task;
use protocol::{batch::Batch, error::ErrorCode};
use registry::state::Replayed;
use replication::{error::Reason, partition::Source};
use tokio::time::{sleep, timeout_at};
use tracing::{error, info, warn};

use super::{BACKOFF, Registry, Snapshot, reason};
use crate::{
    broker::{
        Broker,
        own_client::{self, Target, code_of},
    },
    controller::internal_topics,
    process::lock,
};

/// How long a request waits for a leader and for its records.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between reads that no request has caused. They keep ids known for a time without a leader.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

/// A failure to follow is logged when it has lasted this long. Starts and failovers are shorter.
const QUIET_FAILURE_MAX: Duration = Duration::from_secs(10);

/// A reader that was away for longer starts over, because compaction may have removed tombstones that it has not seen.
const ABSENCE_MAX: Duration = Duration::from_secs(3600);

/// Each read makes a new snapshot, which copies the parts of the state that it changes. Large reads share those copies.
const FETCH_MAX_BYTES: i32 = 8 << 20;

/// Skipped records beyond this many are only counted.
const SKIPPED_LOGGED_MAX: u64 = 100;

impl Registry {
    /// The state with all that was committed before the call. Callers that come together share one read.
    ///
    /// # Errors
    /// The last attempt's, after [`CATCH_UP_TIMEOUT`].
    pub(crate) async fn catch_up(&self, broker: &Broker) -> Result<Arc<Snapshot>, ErrorCode> {
        self.needed.notify_one();
        let since = Instant::now();
        let deadline = (since + CATCH_UP_TIMEOUT).into();
        let mut last = ErrorCode::RequestTimedOut;
        let attempts = async {
            loop {
                match self.read_since(broker, since).await {
                    Err(code) if code.is_retriable() => last = code,
                    done => return done,
                }
                sleep(BACKOFF).await;
            }
        };
        timeout_at(deadline, attempts).await.unwrap_or(Err(last))
    }

    /// Keeps the state current, from the start if the registry is on, and otherwise from its first use.
    pub(crate) async fn follow(&self, broker: &Broker) {
        let config = &broker.fixed_config().registry;
        if config.listener.is_none() {
            self.needed.notified().await;
        }
        let mut succeeded_at = Instant::now();
        loop {
            match self.read_since(broker, Instant::now()).await {
                Ok(_) => succeeded_at = Instant::now(),
                Err(code) => {
                    let why = reason(&config.topic, code);
                    if QUIET_FAILURE_MAX < succeeded_at.elapsed() && broker.is_new_fault(&why) {
                        warn!("the schema registry serves only the ids that it knows: {why}");
                    }
                    self.read_replica(broker).await;
                }
            }
            sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// The state with all that the leader `target` has committed by now.
    pub(super) async fn read_from(
        &self,
        broker: &Broker,
        target: &Target,
    ) -> Result<Arc<Snapshot>, ErrorCode> {
        let _turn = self.reading.acquire().await;
        self.read_to_end(broker, target).await
    }

    async fn read_since(
        &self,
        broker: &Broker,
        since: Instant,
    ) -> Result<Arc<Snapshot>, ErrorCode> {
        let config = &broker.fixed_config().registry;
        let has_topic = || broker.image().topic(&config.topic).is_some();
        if config.is_on && !has_topic() {
            create_topic(broker).await;
        }
        let _turn = self.reading.acquire().await;
        if !config.is_on && !has_topic() {
            return Ok(self.publish(Snapshot::default()));
        }
        if Some(since) < *lock(&self.read_at) {
            return Ok(self.snapshot.load_full());
        }
        let target = Target::find(broker, &config.topic, 0)?;
        let began = Instant::now();
        let read = async {
            target.confirm(broker).await?;
            self.read_to_end(broker, &target).await
        };
        let snapshot = tokio::select! {
            read = read => read?,
            // A silent leader would otherwise hold up every request until its response times out.
            () = target.replaced(broker) => return Err(ErrorCode::NotLeaderOrFollower),
        };
        if lock(&self.read_at).replace(began).is_none() {
            let (topic, counts) = (&*target.topic, snapshot.counts());
            info!(
                topic,
                subjects = counts.subjects,
                ids = counts.ids,
                "the schema registry is loaded"
            );
        }
        Ok(snapshot)
    }

    /// The caller holds the permit of `reading`.
    async fn read_to_end(
        &self,
        broker: &Broker,
        target: &Target,
    ) -> Result<Arc<Snapshot>, ErrorCode> {
        let end = target.end_offset(broker).await?;
        // Whatever the topic's settings are: after a power cut, a single node would give an id that it has shown to another schema.
        if let Some(partition) = target.local(broker)?
            && partition.log().flushed_offset() < end
        {
            partition.flush(end).await.map_err(code_of)?;
        }
        let mut snapshot = self.continued(target, end);
        while snapshot.next_offset < end {
            let next = snapshot.next_offset;
            let fetched = target.fetch(broker, next, FETCH_MAX_BYTES).await;
            let fetched = fetched.map(|mut batches| {
                // Later ones may not be on the disk yet.
                batches.retain(|batch| batch.header().base_offset < end);
                batches
            });
            snapshot = match fetched {
                Ok(batches) if batches.is_empty() => return Err(ErrorCode::OffsetNotAvailable),
                Ok(batches) => self.replay(snapshot, batches).await?,
                Err(ErrorCode::OffsetOutOfRange) => match target.start_offset(broker).await? {
                    start if start <= next => return Err(ErrorCode::OffsetNotAvailable),
                    next_offset => self.publish(Snapshot {
                        next_offset,
                        ..Snapshot::clone(&snapshot)
                    }),
                },
                Err(code) => return Err(code),
            };
        }
        Ok(snapshot)
    }

    /// The state that the log of `target` continues: the present one, or an empty one.
    fn continued(&self, target: &Target, end: i64) -> Arc<Snapshot> {
        let snapshot = self.snapshot.load_full();
        let is_same_log = snapshot.topic_id == target.topic_id && snapshot.next_offset <= end;
        if is_same_log && self.age().is_none_or(|age| age < ABSENCE_MAX) {
            return snapshot;
        }
        if !is_same_log && 0 < snapshot.next_offset {
            error!(
                topic = &*target.topic,
                read = snapshot.next_offset,
                end,
                "the schema registry's topic was replaced or has lost records, so ids may change their meaning: reading it again"
            );
        }
        *lock(&self.read_at) = None;
        self.publish(Snapshot {
            topic_id: target.topic_id,
            ..Snapshot::default()
        })
    }

    /// Without a leader, replays what this broker's own replica knows to be committed.
    async fn read_replica(&self, broker: &Broker) -> Option<()> {
        let replica = broker.partition(&broker.fixed_config().registry.topic, 0);
        let (replica, _turn) = (replica.ok()?, self.reading.acquire().await);
        let (mut snapshot, topic_id) = (self.snapshot.load_full(), replica.name().topic_id);
        if snapshot.topic_id.is_nil() {
            snapshot = Arc::new(Snapshot {
                topic_id,
                next_offset: replica.log().start_offset(),
                ..Snapshot::default()
            });
        }
        while snapshot.topic_id == topic_id && snapshot.next_offset < replica.high_watermark() {
            let next = snapshot.next_offset;
            let read = own_client::read(&replica, next, FETCH_MAX_BYTES, Source::AnyReplica);
            let batches = read.await.ok().filter(|batches| !batches.is_empty())?;
            snapshot = self.replay(snapshot, batches).await.ok()?;
        }
        Some(())
    }

    async fn replay(
        &self,
        snapshot: Arc<Snapshot>,
        batches: Vec<Batch>,
    ) -> Result<Arc<Snapshot>, ErrorCode> {
        let replayed = task::spawn_blocking(move || {
            let (mut snapshot, mut skipped) = (Snapshot::clone(&snapshot), Vec::new());
            for batch in &batches {
                snapshot.replay(batch, &mut skipped);
            }
            (snapshot, skipped)
        });
        let (snapshot, skipped) = replayed.await.or(Err(ErrorCode::UnknownServerError))?;
        for (offset, why) in skipped {
            if self.skipped_count.fetch_add(1, Relaxed) < SKIPPED_LOGGED_MAX {
                warn!(
                    offset,
                    "the schema registry skips a record of its topic: {why}"
                );
            }
        }
        Ok(self.publish(snapshot))
    }

    fn publish(&self, snapshot: Snapshot) -> Arc<Snapshot> {
        let snapshot = Arc::new(snapshot);
        self.snapshot.store(Arc::clone(&snapshot));
        snapshot
    }
}

impl Snapshot {
    /// Adds the offset and the fault of each record that has no effect to `skipped`.
    fn replay(&mut self, batch: &Batch, skipped: &mut Vec<(i64, String)>) {
        let (header, next) = (batch.header(), self.next_offset);
        self.next_offset = next.max(header.last_offset() + 1);
        if header.is_control() {
            return;
        }
        let records = match batch.records(DECOMPRESSED_MAX) {
            Ok(records) => records,
            Err(err) => return skipped.push((header.base_offset, err.to_string())),
        };
        for record in records.views() {
            match record {
                Ok(it) if it.offset < next => (),
                Ok(it) => match self.state.replay(it.offset, it.timestamp, it.key, it.value) {
                    Replayed::Applied => (),
                    Replayed::Skipped(why) => skipped.push((it.offset, why.to_string())),
                },
                Err(err) => skipped.push((header.base_offset, err.to_string())),
            }
        }
    }
}

/// A refusal is logged, and the caller finds that there is still no topic.
async fn create_topic(broker: &Broker) {
    let name = broker.fixed_config().registry.topic.clone();
    let Some(topic) = internal_topics::new_topic(&broker.config(), &broker.image(), &name) else {
        return;
    };
    if let Ok(outcomes) = broker.link().create_topics(vec![topic]).await
        && let Some(Err(refusal)) = outcomes.first()
        && refusal.reason != Reason::TopicAlreadyExists
        && broker.is_new_fault(&name)
    {
        info!(
            "the schema registry waits for {name}, which cannot be created yet (offsets.topic.replication.factor): {refusal}"
        );
    }
}
