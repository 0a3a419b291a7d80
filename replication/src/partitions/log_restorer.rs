//! A broker's part in an [undelete](controller::decisions::undelete::plan): it reports its copies, holds them, and restores them when an image says so.
//!
//! A replica that was chosen for its copy and cannot restore it is offline. An empty log in its place would make the other replicas
//! truncate theirs. Only a partial undelete takes what is left of a flawed copy, or begins an empty log.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use cluster::{ClusterImage, PartitionInfo, Topic};
use controller::decisions::undelete::{
    is_outdated,
    plan::{HOLD_MS, Holder, LogCopy, OpenTransaction, Report},
};
use network::mutex::lock;
use storage::{
    directory::Returning,
    error::Error,
    log::{Log, Shutdown, Start},
};
use tracing::{error, info};
use uuid::Uuid;

use super::{
    Applied, Partitions,
    deleted_logs::{CANNOT_BE_OPENED, Kept, LACKS_TIERING, PendingRemoval, keys},
    log_opening::set_aside,
    log_retirement::describe,
    replica_table::{Index, Slot},
};

const LOG: &str = "sordini_replication::partitions::undeleting";

/// The high watermarks of restored logs, by their names.
pub(super) type Restored = HashMap<String, i64>;

#[doc(hidden)]
impl Partitions {
    /// What this broker has of deleted topics: of all, or of those with this name. `broker_epoch` is its own.
    pub fn deleted_topics(&self, name: Option<&str>, broker_epoch: i64) -> Vec<Report> {
        let deleted = lock(&self.deleted);
        let is_meant = |it: &&Kept| {
            it.expired_at.is_none() && name.is_none_or(|name| name == it.note.deletion.topic)
        };
        let report = |Kept { directory, note, .. }: &Kept| {
            let mut copies = note.copies.clone();
            for copy in copies.values_mut().filter(|_| directory.is_offline()) {
                copy.flaw = Some("is in a log directory that has failed".to_owned());
                copy.remains = None;
            }
            Report {
                holder: Holder { broker_id: self.node_id, broker_epoch, directory: directory.id() },
                deletion: note.deletion.clone(),
                kept_until: note.retained_until(deleted.retention_ms),
                keeps_remote: note.keeps_remote,
                copies,
            }
        };
        deleted.topics.values().filter(is_meant).map(report).collect()
    }

    /// Checks and syncs the copies of a deleted topic, and keeps them for [`HOLD_MS`], also over a restart. Blocks.
    ///
    /// # Errors
    /// If the hold cannot be written, or if this broker may have begun to delete the topic's remote segments.
    pub fn hold_deleted(&self, topic_id: Uuid, now: i64) -> std::io::Result<()> {
        let _checking = lock(&self.checking);
        let mut held = Vec::new();
        for (_, kept) in lock(&self.deleted).topics.range_mut(keys(topic_id)) {
            if kept.expired_at.is_none() {
                kept.note.held_until = Some(now.saturating_add(HOLD_MS));
                held.push(kept.clone());
            }
        }
        if self.keeps_remote_segments(topic_id) == Some(false) {
            return Err(std::io::Error::other(
                "the time for which it keeps the remote segments is over",
            ));
        }
        for mut kept in held {
            self.check_copies(&mut kept, now);
            lock(&self.deleted).insert(kept.clone());
            if !kept.directory.is_offline() {
                kept.directory.sync_note(&kept.note.key(), &kept.note.encode())?;
            }
        }
        Ok(())
    }

    /// Gives the logs of undeleted topics their names back, and leaves them unclaimed. Drops the notes that `image` has outdated.
    pub(super) fn restore_undeleted(
        &self,
        state: &mut Applied,
        image: &ClusterImage,
        now: i64,
    ) -> Restored {
        let mut restored = Restored::new();
        let is_over = |kept: &Kept| is_outdated(image, &kept.note.deletion);
        if !lock(&self.deleted).topics.values().any(is_over) {
            return restored;
        }
        let _checking = lock(&self.checking);
        let mut deleted = lock(&self.deleted);
        let topics = std::mem::take(&mut deleted.topics).into_iter();
        let (over, rest): (Vec<_>, Vec<_>) = topics.partition(|(_, kept)| is_over(kept));
        deleted.topics = rest.into_iter().collect();
        let retention_ms = deleted.retention_ms;
        drop(deleted);
        let mut over: Vec<Kept> = over.into_iter().map(|(_, kept)| kept).collect();
        let topic_of = |kept: &Kept| {
            let deletion = &kept.note.deletion;
            let is_undone = image.undeleted(deletion.topic_id)?.offset == deletion.offset;
            image.topic_by_id(deletion.topic_id).filter(|_| is_undone)
        };
        for kept in &mut over {
            if let Some(topic) = topic_of(kept) {
                self.restore(state, image, topic, kept, &mut restored, now);
            }
        }
        for mut kept in over {
            let is_missing = |topic: &Arc<Topic>| {
                let mut chosen = topic
                    .partitions
                    .iter()
                    .filter(|(at, it)| kept.note.copies.contains_key(at) && self.is_trusted(it));
                chosen.any(|(at, _)| !state.unclaimed.contains_key(&format!("{}-{at}", topic.name)))
            };
            // The next start tries again, and what is left of the files stays for the operator.
            if topic_of(&kept).is_some_and(is_missing) {
                continue;
            }
            let until = kept.note.retained_until(retention_ms);
            let folders = kept.note.take_folders("is outdated").into_iter();
            self.doom(folders.map(|it| {
                PendingRemoval::new(&kept.directory, it, now, until.saturating_sub(now))
            }));
            kept.directory.remove_note(&kept.note.key());
        }
        restored
    }

    /// Takes the replicas of an undeleted topic offline that count as complete and have no log.
    pub(super) fn note_unrestored(
        &self,
        state: &Applied,
        index: &mut Index,
        image: &ClusterImage,
        topic: &Arc<Topic>,
    ) {
        let Some(undeleted) = image.undeleted(topic.id) else {
            return;
        };
        let known = index.by_id.get(&topic.id);
        let mut slots = Vec::new();
        for (&at, info) in topic.partitions.range(..undeleted.partition_count) {
            let name = format!("{}-{at}", topic.name);
            let is_found = known.is_some_and(|it| it.slots.contains_key(&at))
                || state.unclaimed.contains_key(&name);
            // A log that was restored and has been lost since is a lost log like any other.
            let is_lost = self.is_noted_offline(info)
                || self.directories.iter().any(|it| it.remembers(&name));
            if is_found
                || is_lost
                || !self.is_trusted(info)
                || image.is_partly_undeleted(topic.id, at)
            {
                continue;
            }
            error!(target: LOG,
                partition = name,
                "the partition is offline: its topic was undeleted, and this broker cannot restore its log"
            );
            slots.push((at, if 1 < info.replicas.len() { Slot::Lost } else { Slot::Offline }));
        }
        if !slots.is_empty() {
            index.extend(topic, slots);
        }
    }

    fn is_trusted(&self, info: &PartitionInfo) -> bool {
        info.isr.contains(&self.node_id) || info.eligible_leader_replicas.contains(&self.node_id)
    }

    fn restore(
        &self,
        state: &mut Applied,
        image: &ClusterImage,
        topic: &Topic,
        kept: &mut Kept,
        restored: &mut Restored,
        now: i64,
    ) {
        self.check_copies(kept, now);
        let directory = &kept.directory;
        let mut names = Vec::new();
        let mut logs = Vec::new();
        for (at, copy) in &kept.note.copies {
            // A replica outside the ISR takes its copy too. It then fetches only what it lacks.
            let is_wanted = |info: &Arc<PartitionInfo>| {
                info.replicas.contains(&self.node_id)
                    && self.named(info).is_none_or(|it| Arc::ptr_eq(&it, directory))
            };
            let name = format!("{}-{at}", topic.name);
            if !topic.partitions.get(at).is_some_and(is_wanted)
                || has_own_log(state, &name, topic.id, now)
            {
                continue;
            }
            names.push(name.clone());
            let takes_remains = || {
                image.is_partly_undeleted(topic.id, *at) && self.is_trusted(&topic.partitions[at])
            };
            let readable = copy.readable().filter(|_| copy.flaw.is_none() || takes_remains());
            if let Some((folder, copy)) = copy.folder.clone().zip(readable) {
                restored.insert(name.clone(), copy.high_watermark);
                logs.push(Returning {
                    folder,
                    name,
                    start_offset: copy.start_offset,
                    end_offset: copy.end_offset,
                });
            }
        }
        let topic = &*topic.name;
        let dir = directory.path().display();
        let logs = directory.forget(&names).and_then(|()| directory.restore(logs));
        let logs = logs.inspect_err(
            |err| error!(target: LOG, topic, %dir, %err, "cannot restore the logs of an undeleted topic"),
        );
        let logs = logs.unwrap_or_default();
        if !logs.is_empty() {
            info!(target: LOG, topic, %dir, logs = logs.len(), "restored the logs of an undeleted topic");
        }
        let returned: HashSet<&String> = logs.iter().map(|it| &it.folder).collect();
        let is_left = |copy: &LogCopy| copy.folder.as_ref().is_none_or(|it| !returned.contains(it));
        kept.note.copies.retain(|_, copy| is_left(copy));
        for log in logs {
            state.unclaimed.insert(log.name, vec![Arc::clone(directory)]);
        }
        for name in names.iter().filter(|it| !state.unclaimed.contains_key(*it)) {
            restored.remove(name);
        }
    }

    /// Recovers and syncs each copy, and gives it a flaw unless it has all that the note says.
    fn check_copies(&self, kept: &mut Kept, now: i64) {
        let shutdown = std::mem::replace(&mut kept.shutdown, Shutdown::Clean);
        if shutdown == Shutdown::Clean {
            return;
        }
        let directory = &kept.directory;
        let deletion = &kept.note.deletion;
        let config = (self.config_of)(&deletion.configs).log;
        for copy in kept.note.copies.values_mut().filter(|it| it.remains.is_none()) {
            let Some(folder) = copy.folder.clone() else {
                continue;
            };
            let start = Start {
                shutdown,
                recovery_point: copy.flushed_offset,
                log_start_offset: copy.start_offset,
            };
            let flaw = match directory.topic_id(&folder) {
                _ if deletion.is_tiered() && config.tiering.is_none() => Ok(Some(LACKS_TIERING)),
                Ok(Some(id)) if id == deletion.topic_id => {
                    directory
                        .inspect(&folder, config.clone(), start, now, |log| compare(log, copy, now))
                }
                found => found.map(|_| Some("is gone")),
            };
            let dir = directory.path().display();
            let flaw = flaw.inspect_err(
                |err| error!(target: LOG, folder, %dir, %err, "cannot open the log of a deleted topic"),
            );
            let flaw = flaw.unwrap_or(Some(CANNOT_BE_OPENED)).map(str::to_owned);
            copy.flaw = copy.flaw.take().or(flaw);
        }
    }
}

/// Returns the flaw of a recovered log, and completes its description.
fn compare(log: &Log, copy: &mut LogCopy, now: i64) -> Result<Option<&'static str>, Error> {
    let has_lost = log.end_offset() != copy.end_offset
        || copy.local_start_offset < log.local_start_offset()
        || log.size() < copy.size_bytes;
    if has_lost || copy.flaw.is_some() {
        // Only a partial undelete takes this copy.
        log.accept_lost_segments()?;
    }
    let copy = if has_lost || copy.flaw.is_some() {
        copy.remains.insert(describe(log, copy.high_watermark.min(log.end_offset())).into())
    } else {
        copy
    };
    let open = log.producers(now)?.into_iter().filter_map(|(producer_id, it)| {
        Some(OpenTransaction {
            producer_id,
            producer_epoch: it.epoch,
            first_offset: it.current_txn_first_offset?,
        })
    });
    copy.open_transactions = open.collect();
    copy.open_transaction = copy.open_transactions.iter().map(|it| it.first_offset).min();
    copy.flushed_offset = copy.end_offset;
    Ok(has_lost.then_some("has lost records since the deletion"))
}

/// Whether the log of an undeleted partition has its name already. Sets aside the log of another topic that has this name.
fn has_own_log(state: &mut Applied, name: &str, topic_id: Uuid, now: i64) -> bool {
    let mut found = state.unclaimed.remove(name).unwrap_or_default();
    for directory in
        found.extract_if(.., |it| it.topic_id(name).is_ok_and(|id| id != Some(topic_id)))
    {
        set_aside(&directory, name, now);
    }
    let is_found = !found.is_empty();
    state.unclaimed.extend(is_found.then(|| (name.to_owned(), found)));
    is_found
}
