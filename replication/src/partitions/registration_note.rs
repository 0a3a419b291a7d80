//! A file in each log directory, called the registration note, that tells [unclean recovery](controller::decisions::recovery) which topics
//! a power cut leaves intact.
//!
//! The note names a broker epoch, and counts only for that epoch. A note that an earlier process has written is therefore not valid for a
//! later one.

use cluster::ClusterImage;
use storage::{
    directory::StoredRegistration,
    lock_order::{RankedMutex, ranks},
};
use tracing::error;
use uuid::Uuid;

use super::{
    log_directories::LogDirectories,
    replica_table::{ReplicaTable, TopicPartitions},
};
use crate::partition::PartitionSettings;

pub(super) struct RegistrationNote {
    node_id: i32,
    directories: LogDirectories,
    state: RankedMutex<NoteState, { ranks::REGISTRATION_NOTE }>,
}

#[derive(Default)]
struct NoteState {
    /// The note as it was last written. It is `None` until the broker has registered in a cluster with other brokers.
    written: Option<StoredRegistration>,
    /// The note may lack topics that flush every record, so it needs a refresh.
    is_stale: bool,
}

impl RegistrationNote {
    pub(super) fn new(node_id: i32, directories: LogDirectories) -> Self {
        Self { node_id, directories, state: RankedMutex::default() }
    }

    /// Adds this process's incarnation id to the notes on disk, before the broker registers.
    pub(super) fn add_incarnation(&self, id: Uuid) {
        for directory in self.directories.online() {
            if let Err(err) = directory.note_incarnation(id) {
                error!(%err, "cannot note the broker's registration");
            }
        }
    }

    /// Writes this process's broker epoch once, unless the cluster has no other broker. The caller is applying `image`. If this is the
    /// first image, the caller has opened no log yet.
    pub(super) fn record_epoch(&self, image: &ClusterImage) {
        let mut state = self.state.lock();
        if state.written.is_none()
            && 1 < image.brokers.len()
            && let Some(broker) = image.brokers.get(&self.node_id)
        {
            let note = StoredRegistration {
                broker_epoch: broker.epoch,
                incarnation_ids: vec![broker.incarnation_id],
                ..StoredRegistration::default()
            };
            self.write(&mut state, note);
            state.is_stale = true;
        }
    }

    /// Prepares the note for a topic's new config, and must be called before a log gets that config. The note never names a topic whose
    /// records are acknowledged before they are synced.
    pub(super) fn prepare_for(&self, topic_id: Uuid, settings: &PartitionSettings) {
        let mut state = self.state.lock();
        let Some(note) = &state.written else { return };
        let is_listed = note.synced_topics.contains(&topic_id);
        if is_listed == (settings.log.flush_messages == 1) {
            return;
        }
        if is_listed {
            // All topics are removed, so that a change of the broker's default costs two writes and not one for each topic.
            let mut note = note.clone();
            note.synced_topics.clear();
            self.write(&mut state, note);
        }
        state.is_stale = true;
    }

    /// Whether no directory hangs, so that a write of the note would return.
    pub(super) fn is_writable(&self) -> bool {
        !self.directories.all().iter().any(|directory| directory.is_hung())
    }

    /// Updates the note so that it lists the topics with `flush.messages=1`. Their earlier records are on disk too, because a log is
    /// flushed when it gets that config. No config may change during this call.
    pub(super) fn refresh(&self, table: &ReplicaTable) {
        let mut state = self.state.lock();
        let is_stale = std::mem::take(&mut state.is_stale);
        let Some(written) = state.written.as_ref().filter(|_| is_stale) else {
            return;
        };
        let replicas = table.load();
        let note = StoredRegistration {
            broker_epoch: written.broker_epoch,
            incarnation_ids: written.incarnation_ids.clone(),
            synced_topics: replicas
                .topics()
                .filter(|it| flushes_every_record(it))
                .map(|it| it.id())
                .collect(),
        };
        if note != *written {
            self.write(&mut state, note);
        }
    }

    fn write(&self, state: &mut NoteState, note: StoredRegistration) {
        for directory in self.directories.online() {
            // A directory that fails takes no more records, so its last note stays true.
            if let Err(err) = directory.note_registration(&note) {
                error!(%err, "cannot note the broker's registration");
            }
        }
        state.written = Some(note);
    }
}

/// Whether the topic has replicas here, and all of them are online and flush each record.
fn flushes_every_record(topic: &TopicPartitions) -> bool {
    let mut partitions = topic.states().map(|(_, state)| state.partition()).peekable();
    partitions.peek().is_some()
        && partitions.all(|it| it.is_some_and(|it| it.log().settings().flush_messages == 1))
}
