//! A broker's part in [unclean recovery](controller::decisions::recovery): the note of what a power cut leaves intact, and the reports.
//!
//! The note is in the log directories and names a broker epoch. It counts only for that epoch, so a copy from an earlier process claims
//! nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use cluster::{ClusterImage, PartitionInfo, Topic};
use controller::decisions::recovery::{BrokerReport, Key, Report, awaits_sync, wants_reports};
use network::mutex::lock;
use storage::directory::Registration;
use tokio::sync::watch;
use tracing::error;
use uuid::Uuid;

use super::{
    Partitions,
    replica_table::{Index, Slot, TopicPartitions},
};
use crate::partition::{Config, checkpoint_start_offsets};

const LOG: &str = "sordini_replication::partitions::recovery";

/// The note in the log directories.
#[derive(Default)]
pub(super) struct Noted {
    /// `None` until the broker has registered in a cluster with other brokers.
    note: Option<Registration>,
    /// More topics may be synced than the note says.
    is_stale: bool,
}

#[doc(hidden)]
impl Partitions {
    /// The logs that the controller may want to compare, and the syncs that it waits for.
    pub fn reports(&self) -> BrokerReport {
        let index = self.index.load();
        let mut report = BrokerReport::default();
        for (key, slot, info) in self.to_report(&index) {
            match slot {
                _ if info.has_leader() => {
                    report.synced.extend(lock(&self.synced).get_key_value(&key))
                }
                Slot::Here(partition) => _ = report.logs.insert(key, partition.report()),
                Slot::Lost if !self.may_be_out_of_reach(info) => {
                    let leader_epoch = info.leader_epoch;
                    let log = None;
                    report.logs.insert(key, Report { leader_epoch, log });
                }
                Slot::Lost | Slot::Offline | Slot::Tiered(_) => (),
            }
        }
        report
    }

    /// Syncs the logs whose ISR a replica has left, with one call for each log directory. Blocks.
    pub fn sync_after_isr_shrinks(&self) {
        let (index, before) = (self.index.load_full(), lock(&self.synced).clone());
        let mut synced = BTreeMap::new();
        let mut outcomes = BTreeMap::new();
        for (key, slot, info) in self.to_report(&index) {
            let is_due = awaits_sync(info) && info.isr.contains(&self.node_id);
            let Some(partition) = slot.partition().filter(|it| is_due && !it.is_suspended()) else {
                continue;
            };
            let directory = Arc::clone(&partition.home().directory);
            // A failure takes the directory offline, which is logged.
            let sync = || !directory.is_hung() && directory.sync().is_ok();
            if before.get(&key) == Some(&info.partition_epoch)
                || *outcomes.entry(directory.id()).or_insert_with(sync)
            {
                synced.insert(key, info.partition_epoch);
            }
        }
        *lock(&self.synced) = synced;
        self.reported.send_if_modified(|_| outcomes.values().any(|is_synced| *is_synced));
    }

    /// Gives logs the start offsets without which the controller does not elect them. Blocks.
    pub fn advance_start_offsets(&self, deletions: &BrokerReport) {
        let index = self.index.load_full();
        let advanced = self.to_report(&index).filter_map(|(key, slot, _)| {
            let report = deletions.logs.get(&key)?;
            let partition = slot.partition()?;
            let start = report.log.as_ref()?.start_offset?;
            // The controller repeats its request, and an error of the disk takes the directory offline.
            partition.advance_start_offset(report.leader_epoch, start).ok()?;
            Some(Arc::clone(partition))
        });
        let outcomes = checkpoint_start_offsets(&Vec::from_iter(advanced));
        self.reported.send_if_modified(|_| outcomes.iter().any(Result::is_ok));
    }

    /// The ids of the topics that [`Self::reports`] covers. It changes whenever that may have more.
    pub fn watch_reported(&self) -> watch::Receiver<BTreeSet<Uuid>> {
        self.reported.subscribe()
    }

    fn to_report<'a>(
        &self,
        index: &'a Index,
    ) -> impl Iterator<Item = (Key, &'a Slot, &'a PartitionInfo)> {
        let ids = self.reported.borrow().clone();
        let topics = ids.into_iter().filter_map(|id| index.by_id.get(&id));
        topics.flat_map(|topic| {
            topic.slots.iter().filter_map(|(at, slot)| {
                let info = topic.topic.partitions.get(at)?;
                wants_reports(info).then(|| ((topic.id(), *at), slot, &**info))
            })
        })
    }

    /// `changed` topics of `image` have been applied.
    pub(super) fn note_reported(&self, image: &ClusterImage, changed: &[&Arc<Topic>]) {
        let is_reported = |topic: &Topic| topic.partitions.values().any(|it| wants_reports(it));
        self.reported.send_if_modified(|ids| {
            ids.retain(|id| image.topic_by_id(*id).is_some_and(|it| is_reported(it)));
            let mut news = changed.iter().filter(|it| is_reported(it)).peekable();
            let is_news = news.peek().is_some();
            ids.extend(news.map(|it| it.id));
            is_news
        });
    }

    /// Must precede the registration, so that a crash in it does not make the directories look like old copies. Blocks.
    pub fn note_incarnation(&self, id: Uuid) {
        for directory in self.directories.iter().filter(|it| !it.is_offline()) {
            if let Err(err) = directory.note_incarnation(id) {
                error!(target: LOG, %err, "cannot note the broker's registration");
            }
        }
    }

    /// Notes this process's broker epoch, unless the cluster has no other broker. The caller applies `image`, which has the
    /// registration, and has opened no log yet if it is the first.
    pub(super) fn note_registration(&self, image: &ClusterImage) {
        let mut noted = lock(&self.noted);
        let own = image.brokers.get(&self.node_id);
        if let Some(own) = own.filter(|_| noted.note.is_none() && 1 < image.brokers.len()) {
            let note = Registration {
                broker_epoch: own.epoch,
                incarnation_ids: vec![own.incarnation_id],
                ..Registration::default()
            };
            self.write_note(&mut noted, note);
            noted.is_stale = true;
        }
    }

    /// Must precede giving `config` to a log of the topic: the note never names a topic whose records count before they are synced.
    pub(super) fn prepare_note(&self, topic_id: Uuid, config: &Config) {
        let mut noted = lock(&self.noted);
        let Some(note) = &noted.note else { return };
        let is_named = note.synced_topics.contains(&topic_id);
        if is_named == (config.log.flush_messages == 1) {
            return;
        }
        if is_named {
            // All go, so that a change of the broker's default costs two writes and not one for each topic.
            let mut note = note.clone();
            note.synced_topics.clear();
            self.write_note(&mut noted, note);
        }
        noted.is_stale = true;
    }

    /// Names the topics with `flush.messages=1`. Their logs were flushed when they got that config.
    pub(super) fn complete_note(&self) {
        // The note may say less than is true, so it can wait.
        if self.directories.iter().any(|it| it.is_hung()) {
            return;
        }
        // No config changes meanwhile.
        let _told = lock(&self.told);
        let mut noted = lock(&self.noted);
        let is_stale = std::mem::take(&mut noted.is_stale);
        let Some(known) = noted.note.as_ref().filter(|_| is_stale) else {
            return;
        };
        let is_synced = |topic: &&Arc<TopicPartitions>| {
            let mut logs = topic.slots.values().map(Slot::partition).peekable();
            logs.peek().is_some()
                && logs.all(|it| it.is_some_and(|it| it.log().config().flush_messages == 1))
        };
        let index = self.index.load();
        let note = Registration {
            broker_epoch: known.broker_epoch,
            incarnation_ids: known.incarnation_ids.clone(),
            synced_topics: index.by_id.values().filter(is_synced).map(|it| it.id()).collect(),
        };
        if note != *known {
            self.write_note(&mut noted, note);
        }
    }

    fn write_note(&self, noted: &mut Noted, note: Registration) {
        for directory in self.directories.iter().filter(|it| !it.is_offline()) {
            // A directory that fails takes no more records, so its last note stays true.
            if let Err(err) = directory.note_registration(&note) {
                error!(target: LOG, %err, "cannot note the broker's registration");
            }
        }
        noted.note = Some(note);
    }
}
