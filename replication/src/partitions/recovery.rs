//! A broker's part in [unclean recovery](controller::decisions::recovery): the note of what a power cut leaves intact, and the reports.
//!
//! The note is in the log directories and names a broker epoch. It counts only for that epoch, so a copy from an earlier process claims
//! nothing.

use std::{collections::BTreeSet, sync::Arc};

use cluster::{Broker, ClusterImage, Topic};
use controller::decisions::recovery::{BrokerReport, Report, wants_reports};
use network::mutex::lock;
use storage::directory::{Directory, Registration};
use tokio::sync::watch;
use tracing::error;
use uuid::Uuid;

use super::{
    Partitions,
    index::{Slot, TopicPartitions},
};
use crate::partition::Config;

/// The note in the log directories.
#[derive(Default)]
pub(super) struct Noted {
    /// `None` until the broker has registered in a cluster with other brokers.
    note: Option<Registration>,
    /// More topics may be synced than the note says.
    is_stale: bool,
    /// The brokers of [`Registration::synced_after`]. An image has another `Arc` for one that has been unfenced meanwhile.
    fenced: Vec<Arc<Broker>>,
}

/// What the previous process has noted as [`Registration::synced_after`] in all its directories.
pub(super) fn synced_after(directories: &[Arc<Directory>]) -> BTreeSet<(i32, i64)> {
    let notes = directories
        .iter()
        .map(|it| it.registration().unwrap_or_default().synced_after);
    notes.reduce(|one, other| &one & &other).unwrap_or_default()
}

#[doc(hidden)]
impl Partitions {
    /// Where the logs end that the controller may want to compare.
    pub fn reports(&self) -> BrokerReport {
        let (index, ids) = (self.index.load(), self.leaderless.borrow().clone());
        let topics = ids.iter().filter_map(|id| index.by_id.get(id));
        BrokerReport {
            logs: topics.flat_map(|topic| self.reports_of(topic)).collect(),
            synced_after: self.synced_after.clone(),
            is_starting: self.applied_image().is_none(),
        }
    }

    /// Syncs the log directories after the fencing of another broker, and notes that. After a power cut, no election then waits for that
    /// broker. Blocks.
    pub fn sync_after_fencings(&self) {
        let due = self.unsynced_fencings();
        if due.is_empty() || self.directories.iter().any(|it| it.is_hung()) {
            return;
        }
        for directory in self.directories.iter().filter(|it| !it.is_offline()) {
            // A failure takes the directory offline, which is logged. Its note then stays as it is.
            let _ = directory.sync();
        }
        let _applying = self.lock();
        let mut synced = self.unsynced_fencings();
        synced.retain(|broker| due.iter().any(|it| Arc::ptr_eq(it, broker)));
        let mut noted = lock(&self.noted);
        if let Some(mut note) = noted.note.clone() {
            noted
                .fenced
                .retain(|known| synced.iter().all(|it| it.id != known.id));
            noted.fenced.extend(synced);
            note.synced_after = noted.fenced.iter().map(|it| (it.id, it.epoch)).collect();
            self.write_note(&mut noted, note);
        }
    }

    /// The fenced brokers that the note does not name, and with which this one shares only partitions whose committed records it has.
    fn unsynced_fencings(&self) -> Vec<Arc<Broker>> {
        let Some(image) = self.applied_image() else {
            return Vec::new();
        };
        let (own, noted) = (&self.node_id, lock(&self.noted));
        let is_new = |broker: &&Arc<Broker>| {
            broker.fenced
                && broker.id != *own
                && !noted.fenced.iter().any(|it| Arc::ptr_eq(it, broker))
        };
        let mut fenced = Vec::from_iter(image.brokers.values().filter(is_new).cloned());
        drop(noted);
        if fenced.is_empty() {
            return fenced;
        }
        let infos = image.topics().flat_map(|topic| topic.partitions.values());
        for info in infos.filter(|it| it.replicas.contains(own)) {
            let is_member = info.isr.contains(own) || info.eligible_leader_replicas.contains(own);
            let is_claim =
                info.leader != *own && info.last_known_eligible_leader_replicas.contains(own);
            if !is_member || is_claim {
                fenced.retain(|it| !info.replicas.contains(&it.id));
            }
        }
        fenced
    }

    /// Takes brokers out of [`Registration::synced_after`]: one that serves again, or all before this broker copies a log from another.
    pub(super) fn forget_fencings(&self, is_void: impl Fn(&Arc<Broker>) -> bool) {
        let mut noted = lock(&self.noted);
        let void = Vec::from_iter(noted.fenced.extract_if(.., |it| is_void(it)));
        if let Some(mut note) = noted.note.clone().filter(|_| !void.is_empty()) {
            note.synced_after = noted.fenced.iter().map(|it| (it.id, it.epoch)).collect();
            self.write_note(&mut noted, note);
        }
    }

    /// Changes whenever [`Self::reports`] may have more.
    pub fn watch_leaderless(&self) -> watch::Receiver<BTreeSet<Uuid>> {
        self.leaderless.subscribe()
    }

    fn reports_of(&self, topic: &TopicPartitions) -> impl Iterator<Item = Report> {
        topic.slots.iter().filter_map(move |(&index, slot)| {
            let info = topic.topic.partitions.get(&index);
            let info = info.filter(|it| wants_reports(it))?;
            match slot {
                Slot::Here(partition) => Some(partition.report()),
                Slot::Lost if !self.may_be_out_of_reach(info) => Some(Report {
                    topic_id: topic.id(),
                    index,
                    leader_epoch: info.leader_epoch,
                    log: None,
                }),
                Slot::Lost | Slot::Offline | Slot::Tiered(_) => None,
            }
        })
    }

    /// `changed` topics of `image` have been applied.
    pub(super) fn note_leaderless(&self, image: &ClusterImage, changed: &[&Arc<Topic>]) {
        let has_leaderless = |topic: &Topic| topic.partitions.values().any(|it| wants_reports(it));
        self.leaderless.send_if_modified(|ids| {
            ids.retain(|id| image.topic_by_id(*id).is_some_and(|it| has_leaderless(it)));
            let mut news = changed.iter().filter(|it| has_leaderless(it)).peekable();
            let is_news = news.peek().is_some();
            ids.extend(news.map(|it| it.id));
            is_news
        });
    }

    /// Notes this process's broker epoch, unless the cluster has no other broker. The caller applies `image`, which has the
    /// registration, and has opened no log yet if it is the first.
    pub(super) fn note_registration(&self, image: &ClusterImage) {
        self.forget_fencings(|known| {
            image
                .brokers
                .get(&known.id)
                .is_some_and(|it| it.epoch == known.epoch && !Arc::ptr_eq(it, known))
        });
        let mut noted = lock(&self.noted);
        let own = image.brokers.get(&self.node_id);
        if let Some(own) = own.filter(|_| noted.note.is_none() && 1 < image.brokers.len()) {
            let note = Registration {
                broker_epoch: own.epoch,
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
            synced_after: known.synced_after.clone(),
            synced_topics: index
                .by_id
                .values()
                .filter(is_synced)
                .map(|it| it.id())
                .collect(),
        };
        if note != *known {
            self.write_note(&mut noted, note);
        }
    }

    fn write_note(&self, noted: &mut Noted, note: Registration) {
        for directory in self.directories.iter().filter(|it| !it.is_offline()) {
            // A directory that fails takes no more records, so its last note stays true.
            if let Err(err) = directory.note_registration(&note) {
                error!(%err, "cannot note the broker's registration");
            }
        }
        noted.note = Some(note);
    }
}
