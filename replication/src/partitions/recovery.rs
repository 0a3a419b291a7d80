//! A broker's part in [unclean recovery](crate::controller::recovery): the note of what a power cut leaves intact, and the reports.
//!
//! The note is in the log directories and names a broker epoch. It counts only for that epoch, so an old copy of the directories claims
//! nothing.

use std::{collections::BTreeSet, sync::Arc};

use storage::directory::Registration;
use tokio::sync::watch;
use tracing::error;
use uuid::Uuid;

use super::{
    Partitions,
    index::{Slot, TopicPartitions},
};
use crate::{
    cluster::{ClusterImage, PartitionInfo, Topic},
    controller::recovery::Report,
    mutex::lock,
    partition::Config,
};

/// The note in the log directories.
#[derive(Default)]
pub(super) struct Noted {
    /// `None` until the broker has registered in a cluster with other brokers.
    note: Option<Registration>,
    /// More topics may be synced than the note says.
    is_stale: bool,
}

impl Partitions {
    /// Where the logs of the partitions without a leader end.
    #[doc(hidden)]
    pub fn reports(&self) -> Vec<Report> {
        let (index, ids) = (self.index.load(), self.leaderless.borrow().clone());
        let topics = ids.iter().filter_map(|id| index.by_id.get(id));
        topics.flat_map(|topic| self.reports_of(topic)).collect()
    }

    /// Changes whenever [`Self::reports`] may have more.
    #[doc(hidden)]
    pub fn watch_leaderless(&self) -> watch::Receiver<BTreeSet<Uuid>> {
        self.leaderless.subscribe()
    }

    fn reports_of(&self, topic: &TopicPartitions) -> impl Iterator<Item = Report> {
        topic.slots.iter().filter_map(move |(&index, slot)| {
            let info = topic.topic.partitions.get(&index);
            let info = info.filter(|it| awaits_leader(it))?;
            match slot {
                Slot::Here(partition) => partition.report(),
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
        let has_leaderless = |topic: &Topic| topic.partitions.values().any(|it| awaits_leader(it));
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
        let mut noted = lock(&self.noted);
        let own = image.brokers.get(&self.node_id);
        if let Some(own) = own.filter(|_| noted.note.is_none() && 1 < image.brokers.len()) {
            let note = Registration {
                broker_epoch: own.epoch,
                synced_topics: BTreeSet::new(),
            };
            self.write_note(&mut noted, note);
            noted.is_stale = true;
        }
    }

    /// Must precede giving `config` to a log of the topic: the note never names a topic whose records count before they are synced.
    pub(super) fn prepare_note(&self, topic_id: Uuid, config: &Config) {
        let mut noted = lock(&self.noted);
        let Some(note) = &noted.note else { return };
        let (broker_epoch, is_named) = (note.broker_epoch, note.synced_topics.contains(&topic_id));
        if is_named == (config.log.flush_messages == 1) {
            return;
        }
        noted.is_stale = true;
        if is_named {
            // All go, so that a change of the broker's default costs two writes and not one for each topic.
            let note = Registration {
                broker_epoch,
                synced_topics: BTreeSet::new(),
            };
            self.write_note(&mut noted, note);
        }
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

fn awaits_leader(info: &PartitionInfo) -> bool {
    !info.has_leader() && 1 < info.replicas.len()
}
