//! The replay of the registry's topic, from the leader's committed records.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use coordinator::batches::DECOMPRESSED_MAX;
use host::{leader, leader::LeaderClient, replay::ReplayedState};
use network::task;
use protocol::{batch::Batch, error::ErrorCode};
use registry::state::ReplayOutcome;
use replication::partition::ReadSource;
use tokio::time::{sleep, timeout_at};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{RegistrySnapshot, SchemaRegistry, reason};

/// The longest wait of a request for a leader and for its records.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// The interval between background reads. They let the broker serve recent ids while the partition has no leader.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);

/// A failure to follow is logged when it has lasted this long. Starts and failovers are shorter.
const QUIET_FAILURE_MAX: Duration = Duration::from_secs(10);

/// A reader that was away for longer starts over, because compaction may have removed tombstones that it has not seen.
const ABSENCE_MAX: Duration = Duration::from_secs(3600);

/// Skipped records beyond this many are only counted.
const SKIPPED_LOGGED_MAX: u64 = 100;

impl SchemaRegistry {
    /// Returns a state with all records that were committed before the call. Concurrent callers share one read.
    ///
    /// # Errors
    ///
    /// Fails with the error of the last attempt, after [`CATCH_UP_TIMEOUT`].
    pub async fn catch_up(&self) -> Result<Arc<RegistrySnapshot>, ErrorCode> {
        self.needed.notify_one();
        let since = Instant::now();
        let attempt = || async {
            let read = timeout_at((since + CATCH_UP_TIMEOUT).into(), self.read_since(since));
            read.await.unwrap_or(Err(ErrorCode::RequestTimedOut))
        };
        let router = self.host.router();
        router.retry(CATCH_UP_TIMEOUT, ErrorCode::is_retriable, attempt).await
    }

    /// Keeps the state current, from the start if the registry is on, and otherwise from its first use.
    pub async fn follow(&self) {
        let config = &self.host.fixed_config().registry;
        if config.listener.is_none() {
            self.needed.notified().await;
        }
        let mut succeeded_at = Instant::now();
        loop {
            match self.read_since(Instant::now()).await {
                Ok(_) => succeeded_at = Instant::now(),
                Err(code) => {
                    let why = reason(&config.topic, code);
                    if QUIET_FAILURE_MAX < succeeded_at.elapsed()
                        && self.host.should_log_fault(&why)
                    {
                        warn!("the schema registry serves only the ids that it knows: {why}");
                    }
                    self.read_replica().await;
                }
            }
            sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// Returns a state with all records that `leader` has committed by now.
    pub(super) async fn read_from(
        &self,
        leader: &LeaderClient<'_>,
    ) -> Result<Arc<RegistrySnapshot>, ErrorCode> {
        let turn = self.reader.turn().await;
        turn.read_to_end(leader, self).await?;
        Ok(self.snapshot.load_full())
    }

    async fn read_since(&self, since: Instant) -> Result<Arc<RegistrySnapshot>, ErrorCode> {
        let config = &self.host.fixed_config().registry;
        let topic = &*config.topic;
        if let Err(refusal) = self.host.create_internal_topic(topic).await
            && self.host.should_log_fault(topic)
        {
            info!(
                "the schema registry waits for {topic}, which cannot be created yet (offsets.topic.replication.factor): {refusal}"
            );
        }
        let turn = self.reader.turn().await;
        if !config.is_on && self.host.image().topic(topic).is_none() {
            return Ok(self.publish(RegistrySnapshot::default()));
        }
        let is_first = self.age().is_none();
        turn.catch_up(&self.host.leader(topic, 0)?, self, since).await?;
        let snapshot = self.snapshot.load_full();
        if is_first {
            let counts = snapshot.counts();
            info!(
                topic,
                subjects = counts.subjects,
                ids = counts.ids,
                "the schema registry is loaded"
            );
        }
        Ok(snapshot)
    }

    /// Without a leader, replays what this broker's own replica knows to be committed.
    async fn read_replica(&self) -> Option<()> {
        let replica = self.host.partition(&self.host.fixed_config().registry.topic, 0);
        let replica = replica.ok()?;
        let _turn = self.reader.turn().await;
        let topic_id = replica.name().topic_id;
        if self.state().topic_id.is_nil() {
            self.publish(RegistrySnapshot {
                topic_id,
                next_offset: replica.log().start_offset(),
                ..RegistrySnapshot::default()
            });
        }
        let mut next = Some(self.state()).filter(|it| it.topic_id == topic_id)?.next_offset;
        while next < replica.high_watermark() {
            let read = leader::read(&replica, next, Self::FETCH_MAX_BYTES, ReadSource::AnyReplica);
            let batches = read.await.ok().filter(|batches| !batches.is_empty())?;
            next = self.replay(batches).await.ok()?;
        }
        Some(())
    }

    /// Replays the batches into a new snapshot, and returns the next offset.
    async fn replay(&self, batches: Vec<Batch>) -> Result<i64, ErrorCode> {
        let snapshot = self.snapshot.load_full();
        let stop_epoch = self.mirror_stop_epoch(snapshot.topic_id);
        let replayed = task::spawn_blocking(move || {
            let mut snapshot = RegistrySnapshot::clone(&snapshot);
            let mut skipped = Vec::new();
            for batch in &batches {
                snapshot.skip_ids_once(stop_epoch.filter(|it| *it <= batch.header().leader_epoch));
                snapshot.replay(batch, &mut skipped);
            }
            (snapshot, skipped)
        });
        let (snapshot, skipped) = replayed.await.or(Err(ErrorCode::UnknownServerError))?;
        for (offset, why) in skipped {
            if self.skipped_count.fetch_add(1, Relaxed) < SKIPPED_LOGGED_MAX {
                warn!(offset, "the schema registry skips a record of its topic: {why}");
            }
        }
        Ok(self.publish(snapshot).next_offset)
    }

    /// Returns the leader epoch in which a mirror has stopped copying the registry's topic.
    pub(super) fn mirror_stop_epoch(&self, topic_id: Uuid) -> Option<i32> {
        self.host.image().mirrored_topic(topic_id)?.stop_epoch()
    }

    fn start_over(&self, topic_id: Uuid) {
        self.reader.forget();
        self.publish(RegistrySnapshot { topic_id, ..RegistrySnapshot::default() });
    }

    fn publish(&self, snapshot: RegistrySnapshot) -> Arc<RegistrySnapshot> {
        let snapshot = Arc::new(snapshot);
        self.snapshot.store(Arc::clone(&snapshot));
        snapshot
    }
}

impl ReplayedState for SchemaRegistry {
    type Error = ErrorCode;

    /// Each read makes a new snapshot, which copies the parts of the state that it changes. Large reads share those copies.
    const FETCH_MAX_BYTES: i32 = 8 << 20;

    async fn next_offset(&self, leader: &LeaderClient<'_>) -> Result<i64, ErrorCode> {
        let snapshot = self.snapshot.load_full();
        let is_replaced = snapshot.topic_id != leader.topic_id;
        if is_replaced && 0 < snapshot.next_offset {
            self.reset(leader, snapshot.next_offset, leader.end_offset().await?).await;
        } else if is_replaced || self.age().is_some_and(|age| ABSENCE_MAX <= age) {
            self.start_over(leader.topic_id);
        }
        Ok(self.state().next_offset)
    }

    async fn apply(&self, _: &LeaderClient<'_>, batches: Vec<Batch>) -> Result<i64, ErrorCode> {
        self.replay(batches).await
    }

    fn skip_to(&self, _: &LeaderClient<'_>, next_offset: i64) {
        self.publish(RegistrySnapshot { next_offset, ..RegistrySnapshot::clone(&self.state()) });
    }

    async fn reset(&self, leader: &LeaderClient<'_>, read: i64, end: i64) {
        error!(
            topic = &*leader.topic,
            read,
            end,
            "the schema registry's topic was replaced or has lost records, so ids may change their meaning: reading it again"
        );
        self.start_over(leader.topic_id);
    }
}

impl RegistrySnapshot {
    /// Skips the ids that the source may have used, unless the state has done so for this stop of the mirror. A replay calls it before the
    /// first batch of the stop's epoch, and the leader before it decides on that batch, so both skip the same ids.
    pub(super) fn skip_ids_once(&mut self, stop_epoch: Option<i32>) {
        if self.skipped_for_stop_epoch < stop_epoch {
            self.skipped_for_stop_epoch = stop_epoch;
            self.state.skip_ids();
        }
    }

    /// Adds the offset and the fault of each record that has no effect to `skipped`.
    fn replay(&mut self, batch: &Batch, skipped: &mut Vec<(i64, String)>) {
        let header = batch.header();
        let next = self.next_offset;
        self.next_offset = next.max(header.last_offset() + 1);
        if header.is_control() {
            return;
        }
        // Clients can write to this topic, so a batch may decompress to more than this process has memory for.
        let read = batch.for_each_record(DECOMPRESSED_MAX, |it| {
            if next <= it.offset
                && let ReplayOutcome::Skipped(why) =
                    self.state.replay(it.offset, it.timestamp, it.key, it.value)
            {
                skipped.push((it.offset, why.to_string()));
            }
        });
        skipped.extend(read.err().map(|err| (header.base_offset, err.to_string())));
    }
}
