//! The resumption of a leader's log after remote segments that reach beyond its end: the log has lost records, or `sordini tiered restore`
//! has added them.
//!
//! No disk shows that it is a backup, and the metadata of the segments may be as old. So every log that no leader has confirmed is
//! compared with the bucket itself. It is held, and refuses requests, until then, however long the bucket is away.
//!
//! `sordini.remote.log.check.timeout.ms` limits that time, except for a log that is known to end before a segment that may be its own.
//! Records that a log takes before the comparison begin another [history](tiered::history).

use std::{
    collections::HashSet,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use cluster::ClusterImage;
use controller::decisions::leader_epochs::EpochRaise;
use futures_util::{StreamExt, TryStreamExt, stream};
use network::clock;
use replication::partition::{LeaderEnd, Partition};
use storage::{checkpoint::parse_epochs, log::LogState, producers::ProducerTable};
use tiered::{
    bucket::{self, ListedSegment},
    history::{self, LogHistory},
    lineage::Lineage,
    metadata::TOPIC,
    segment::{RemoteSegment, SegmentState},
};
use tokio::time::{Instant, sleep, timeout};
use tracing::{error, warn};

use super::{Error, Result, Tiering, batch_at, id_of, lineage_of};

/// How often a log that is held checks its timeout, which may change at any time.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A warning is logged when a log has been held for this long.
const WARNING_DELAY: Duration = Duration::from_secs(5);

/// The longest pause between two attempts for a log that is held.
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// The most manifests of a partition that are read at a time.
const CONCURRENCY: usize = 8;

/// One leader's comparison of its log with remote storage.
struct BucketComparison<'a> {
    tiering: &'a Tiering,
    partition: &'a Arc<Partition>,
    /// Whether an attempt has found a segment beyond the log's end.
    is_behind: AtomicBool,
}

/// Whether this broker leads the partition, and remote storage may have records beyond its end.
pub(super) fn is_due(partition: &Partition) -> bool {
    let is_empty =
        |end: LeaderEnd| end.end_offset == 0 && partition.log().settings().tiering.is_some();
    partition.leader_end().is_some_and(|end| partition.is_tiered_end_unconfirmed() || is_empty(end))
}

impl Tiering {
    /// Returns when the log's end is confirmed, or another broker leads.
    pub(super) async fn resume(self, partition: Arc<Partition>) {
        let comparison = BucketComparison {
            tiering: &self,
            partition: &partition,
            is_behind: AtomicBool::new(false),
        };
        let mut attempts = pin!(comparison.repeat());
        let mut count = self.remote.comparison_count.load(Relaxed);
        // The time counts from the last comparison that has ended on this broker, because all partitions share the bucket.
        let mut progress_at = Instant::now();
        while timeout(POLL_INTERVAL, &mut attempts).await.is_err() {
            let before = std::mem::replace(&mut count, self.remote.comparison_count.load(Relaxed));
            if before != count {
                progress_at = Instant::now();
            } else if partition.is_held_for_remote_check() && !comparison.is_behind.load(Relaxed) {
                self.release_or_warn(&partition, progress_at.elapsed());
            }
        }
    }

    fn release_or_warn(&self, partition: &Partition, waited: Duration) {
        let throttle = &self.remote.log_throttle;
        if self.host.config().remote_log_check_timeout.is_some_and(|it| it <= waited) {
            partition.release_hold();
            if throttle.should_log("unconfirmed") {
                warn!(
                    partition = %partition.name(),
                    "remote storage does not respond, so tiered logs take writes without a comparison with it. If they have lost \
                     records, `sordini tiered verify` will name another history"
                );
            }
        } else if WARNING_DELAY <= waited && throttle.should_log("held") {
            warn!(
                partition = %partition.name(),
                "remote storage does not respond, and tiered logs refuse requests until they are compared with it. If they have lost \
                 no records, set sordini.remote.log.check.timeout.ms to let them serve"
            );
        }
    }
}

impl BucketComparison<'_> {
    async fn repeat(&self) {
        let tiering = self.tiering;
        let partition = self.partition;
        while let Some(end) = partition.leader_end() {
            // `sordini tiered restore` writes metadata for its segments, so a log that only waits for those needs no listing.
            let is_unconfirmed = partition.is_tiered_end_unconfirmed();
            let compared = self.attempt(end, is_unconfirmed).await;
            if tiering.check("compare the log with remote storage", partition, compared).is_some()
                && is_unconfirmed
            {
                tiering.remote.comparison_count.fetch_add(1, Relaxed);
            }
            if !partition.is_tiered_end_unconfirmed() {
                return;
            }
            if partition.leader_end().is_some_and(|it| it.leader_epoch == end.leader_epoch) {
                let interval = tiering.remote.fixed_config.task_interval;
                sleep(if partition.is_held_for_remote_check() {
                    interval.min(BACKOFF_MAX)
                } else {
                    interval
                })
                .await;
            }
        }
    }

    async fn attempt(&self, end: LeaderEnd, lists: bool) -> Result<()> {
        let tiering = self.tiering;
        let partition = self.partition;
        let lineage = Lineage { end_offset: end.end_offset, ..lineage_of(&partition.log()) };
        let (unrecorded, is_recorded_beyond) = self.survey(&lineage, lists).await?;
        if !is_recorded_beyond && !unrecorded.iter().any(|it| may_continue(it, &lineage)) {
            self.confirm(end);
            return Ok(());
        }
        self.is_behind.store(true, Relaxed);
        let recorded = self.recorded(0).await?;
        let all = [&recorded[..], &unrecorded].concat();
        for history in tiering.remote.bucket.histories(&all).await? {
            if may_continue(&history.last, &lineage)
                && self.is_beginning_of(&history, &lineage).await?
            {
                // The log is held, because a record written from now on would take an offset of a segment that is about to be recorded.
                partition.hold_for_remote_check(end)?;
                let is_unrecorded: HashSet<_> = unrecorded.iter().map(|it| it.id).collect();
                let missing = history.whole().filter(|it| is_unrecorded.contains(&it.id));
                tiering.record_found(&Vec::from_iter(missing)).await?;
                return self.continue_after(&history, end, lists).await;
            }
        }
        warn!(
            partition = %partition.name(),
            end_offset = end.end_offset,
            "the bucket has records of another history beyond the log's end, which are kept: `sordini tiered verify` names them"
        );
        self.confirm(end);
        Ok(())
    }

    /// Returns the whole segments in the bucket that the metadata lacks and that may reach the local log, and whether the metadata has one
    /// beyond the log's end. Either source alone can show that the log is behind, so neither waits for the other.
    async fn survey(&self, lineage: &Lineage, lists: bool) -> Result<(Vec<RemoteSegment>, bool)> {
        let bucket = &self.tiering.remote.bucket;
        let name = self.partition.name();
        let local_start = self.partition.log().local_start_offset();
        let note = |is_behind| self.is_behind.fetch_or(is_behind, Relaxed);
        let listing = async {
            // A topic that is being restored has objects of an unfinished attempt.
            if !lists || self.partition.max_message_bytes() == 0 {
                return Ok(Vec::new());
            }
            let mut listed = bucket.inventory_of(&name.topic, id_of(self.partition)).await?;
            listed.retain(ListedSegment::is_complete);
            let starts = listed.iter().map(ListedSegment::start_offset);
            note(starts.clone().any(|it| lineage.end_offset <= it));
            let first = starts.filter(|it| *it < local_start).max().unwrap_or(0);
            listed.retain(|it| first <= it.start_offset());
            Ok::<_, Error>(listed)
        };
        let reading = async {
            let recorded = self.recorded(local_start - 1).await?;
            let is_beyond = recorded.iter().any(|it| may_continue(it, lineage));
            note(is_beyond);
            Ok::<_, Error>(is_beyond)
        };
        let (listed, is_recorded_beyond) = tokio::join!(listing, reading);
        let listed = listed?;
        let is_recorded_beyond = is_recorded_beyond?;
        let describe = async |listed: ListedSegment| {
            if self.is_in_metadata(&listed).await? {
                return Ok(None);
            }
            match bucket.describe(&listed).await {
                Err(bucket::Error::Damaged(_)) => Ok(None),
                described => Ok::<_, Error>(Some(described?)),
            }
        };
        let described: Vec<_> =
            stream::iter(listed).map(describe).buffered(CONCURRENCY).try_collect().await?;
        Ok((described.into_iter().flatten().collect(), is_recorded_beyond))
    }

    /// Returns the finished segments of the metadata that end at or after `offset`.
    async fn recorded(&self, offset: i64) -> Result<Vec<RemoteSegment>> {
        if self.tiering.host.image().topic(TOPIC).is_none() {
            return Ok(Vec::new());
        }
        let id = id_of(self.partition);
        let index = self.tiering.current_index(id).await?;
        let is_finished = |it: &RemoteSegment| it.state == SegmentState::CopyFinished;
        let scan = move || Ok(index.segments(id, offset, usize::MAX, is_finished)?);
        self.tiering.blocking(scan).await
    }

    /// Whether the metadata has the segment beyond `CopyStarted`. A copy with a manifest is whole even if the record of its end is missing.
    async fn is_in_metadata(&self, listed: &ListedSegment) -> Result<bool> {
        let index = self.tiering.remote.index();
        let partition = listed.partition();
        let id = listed.id();
        let find = move || Ok(index.segment(partition, id)?);
        Ok(self
            .tiering
            .blocking(find)
            .await?
            .is_some_and(|it| it.state != SegmentState::CopyStarted))
    }

    /// Whether the history continues this log: it has the log's last batch, and all local records from the history's own start on.
    async fn is_beginning_of(&self, history: &LogHistory, lineage: &Lineage) -> Result<bool> {
        let log = self.partition.log();
        let offset = lineage.end_offset - 1;
        let theirs = &history.lineage;
        if lineage.end_offset <= log.start_offset() {
            return Ok(true);
        }
        if lineage.end_offset <= theirs.start_offset() {
            // The history has deleted these offsets. The records were its own unless they were written after it.
            let written_at = move || {
                let local = log.local_segments(offset)?;
                Ok(local.first().map(|it| log.modified(it)).transpose()?)
            };
            return Ok(
                self.tiering.blocking(written_at).await? <= Some(history.last.event_timestamp_ms)
            );
        }
        let local = log.local_start_offset().max(theirs.start_offset())..lineage.end_offset;
        if lineage.epoch_at(offset).is_some_and(|it| Some(it) != theirs.epoch_at(offset))
            || !history::gaps(history.whole(), &local).is_empty()
        {
            return Ok(false);
        }
        let holds = |it: &&RemoteSegment| it.start_offset <= offset && offset <= it.end_offset;
        let Some(segment) = history.whole().find(holds) else {
            return Ok(true);
        };
        let bucket = &self.tiering.remote.bucket;
        let own = if local.is_empty() {
            match self.recorded(offset).await?.iter().filter(holds).find(|it| lineage.has(it)) {
                Some(copy) => bucket.batch_at(copy, offset).await?,
                None => None,
            }
        } else {
            self.tiering.blocking(move || Ok(batch_at(&log, offset))).await?
        };
        Ok(history::is_same_batch(own, bucket.batch_at(segment, offset).await?) != Some(false))
    }

    /// Continues the log after the history's last segment. Records without a copy may have had that segment's last epoch too, so a log that
    /// has lost records takes a later one.
    async fn continue_after(
        &self,
        history: &LogHistory,
        end: LeaderEnd,
        has_lost: bool,
    ) -> Result<()> {
        let tiering = self.tiering;
        let last = &history.last;
        let used = last.epoch_at(last.end_offset).unwrap_or(0);
        if end.leader_epoch < used || (has_lost && end.leader_epoch == used) {
            self.raise_leader_epoch(used).await?;
        }
        let leader_epoch = self.partition.leader_end().ok_or(Error::Superseded)?.leader_epoch;
        let state = match self.state_after(last).await {
            Err(Error::Damaged(why)) => {
                error!(partition = %self.partition.name(), "the log cannot go on after its remote segments, and begins another history: {why}");
                self.partition.confirm_tiered_end();
                return Ok(());
            }
            state => state?,
        };
        // The epochs begin at the former start offset, unless some were lost. So they must not decide that a segment is deleted.
        let first_end =
            history.whole().map(|it| it.end_offset).min().filter(|_| end.end_offset == 0);
        let start = state.start_offset().filter(|start| Some(*start) <= first_end).unwrap_or(0);
        let partition = Arc::clone(self.partition);
        let resume = move || {
            let aborted = partition.resume_after_remote(
                LeaderEnd { leader_epoch, ..end },
                start,
                &state,
                clock::now(),
            )?;
            warn!(
                partition = %partition.name(),
                from = end.end_offset,
                to = state.offset,
                aborted_transactions = aborted,
                "the log has ended before its remote segments, and goes on after them. Records that had no copy are missing"
            );
            Ok(())
        };
        tiering.blocking(resume).await
    }

    /// Returns the log's state after the segment, keeping only producers with open transactions. Restored metadata gives out producer ids
    /// again, and with its predecessor's state a producer's batch could pass for a duplicate.
    async fn state_after(&self, segment: &RemoteSegment) -> Result<LogState> {
        let files = self.tiering.remote.bucket.aux_state(segment).await?;
        let offset = segment.next_offset();
        let damaged =
            |why| Error::Damaged(format!("the state at offset {offset} is damaged: {why}"));
        let mut producers = ProducerTable::decode(&files.producer_snapshot).map_err(damaged)?;
        producers.keep_only_open_transactions();
        parse_epochs(&files.leader_epochs).map_err(|_| damaged("its leader epochs are invalid"))?;
        Ok(LogState {
            offset,
            leader_epochs: files.leader_epochs,
            producer_snapshot: producers.encode().into(),
        })
    }

    /// Has the controller raise the leader epoch above `above`. Returns when this broker has applied the new epoch.
    async fn raise_leader_epoch(&self, above: i32) -> Result<()> {
        let host = &self.tiering.host;
        let name = self.partition.name();
        let raise = EpochRaise {
            broker_id: host.node_id(),
            broker_epoch: host.epoch(),
            topic_id: name.topic_id,
            index: name.index,
            above,
        };
        let failed = |why: &dyn std::fmt::Display| {
            Error::Unavailable(format!(
                "the remote segments have the leader epoch {above}, and the controller gives no later one, as Apache Kafka and an older \
                 sordini cannot: {why}"
            ))
        };
        let raised = host.link().raise_leader_epoch(raise).await;
        raised.map_err(|err| failed(&err))?.map_err(|refusal| failed(&refusal))?;
        let is_raised = |image: &ClusterImage| {
            image.partition(&name.topic, name.index).is_none_or(|it| above < it.leader_epoch)
        };
        host.partitions().wait_for_image(is_raised).await;
        Ok(())
    }

    /// Confirms the log's end, unless the leader epoch has changed: another leader may have written since the comparison began.
    fn confirm(&self, end: LeaderEnd) {
        if self.partition.leader_end().is_some_and(|it| it.leader_epoch == end.leader_epoch) {
            self.partition.confirm_tiered_end();
        }
    }
}

/// Whether the segment reaches beyond the log's end, with a leader epoch that is not older than that of the log's last record.
fn may_continue(segment: &RemoteSegment, lineage: &Lineage) -> bool {
    lineage.end_offset <= segment.end_offset
        && lineage.epoch_at(lineage.end_offset - 1) <= segment.epoch_at(segment.end_offset)
}
