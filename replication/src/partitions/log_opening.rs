//! Opening the log of a partition that an image has named, or beginning it.

use std::sync::Arc;

use cluster::EndedTransaction;
use storage::{
    directory::{Directory, State},
    error::{Error, Kind},
    log::Log,
};
use tracing::{error, info, warn};
use uuid::Uuid;

use super::{PendingRemoval, replica_table::Slot};
use crate::partition::{Config, Home, Leadership, Name, Partition};

const LOG: &str = "sordini_replication::partitions::opening";

/// A log to be opened or begun.
pub(super) struct Opening {
    pub(super) name: Name,
    /// Where logs of this name were left, the most likely one first. What an earlier topic of the same
    /// name has left is found out here.
    pub(super) found: Vec<Arc<Directory>>,
    /// Where a new one goes; `None` when no directory is left that works.
    pub(super) directory: Option<Arc<Directory>>,
    pub(super) config: Config,
    pub(super) leadership: Leadership,
    /// This broker has seen the partition's creation, so it has no earlier records.
    pub(super) is_new: bool,
    pub(super) ended_transactions: Vec<EndedTransaction>,
    /// This broker can serve tiered topics.
    pub(super) has_remote_storage: bool,
}

/// What has become of it.
pub(super) struct Opened {
    pub(super) name: Name,
    pub(super) slot: Slot,
    /// Logs of the same partition whose place this one has taken.
    pub(super) doomed: Vec<PendingRemoval>,
}

impl Opening {
    /// `set_topic_id` is told the directory, the log's name and its topic's id.
    pub(super) fn run(
        self,
        node_id: i32,
        set_topic_id: impl Fn(&Directory, &str, Uuid) -> Result<(), Error>,
        now: i64,
    ) -> Opened {
        let mut doomed = Vec::new();
        let opened = self.home(set_topic_id, &mut doomed, now);
        let Self { name, config, leadership, found, is_new, ended_transactions, .. } = self;
        let is_ahead = |home: &Home| Some(leadership.leader_epoch) < home.log.latest_epoch();
        let slot = match opened {
            // Leader epochs would be used twice, and replicas could no longer tell where their logs differ.
            Ok(Some(home)) if 1 < leadership.replicas.len() && is_ahead(&home) => {
                error!(target: LOG,
                    partition = %name,
                    leader_epoch = leadership.leader_epoch,
                    "the partition is offline: its log has a later leader epoch than the metadata, which must be an old copy. See \
                     `sordini metadata recover`"
                );
                Slot::Offline
            }
            Ok(Some(home)) => {
                let partition =
                    Partition::new(name.clone(), node_id, home, config.rules, leadership, now);
                if !is_new {
                    partition.hold_if_tiered(found.is_empty());
                }
                partition.end_after_undelete(ended_transactions, now);
                Slot::Here(Arc::new(partition))
            }
            Ok(None) => {
                error!(target: LOG, partition = %name, "the partition is offline: its log directory has failed, or no directory works");
                Slot::Offline
            }
            Err(err) if err.kind() == Kind::NoRoom => {
                warn!(target: LOG, partition = %name, "the new replica is offline until its disk has room for a log");
                Slot::Lost
            }
            Err(err @ Error::NotOurs { .. }) => {
                error!(target: LOG,
                    partition = %name,
                    %err,
                    "the partition is offline: its folder belongs to another topic. If the file system ignores case, topics whose names \
                     differ only in case cannot share it"
                );
                Slot::Offline
            }
            Err(err) => {
                error!(target: LOG, partition = %name, %err, "cannot open the partition's log; the partition is offline");
                Slot::Offline
            }
        };
        Opened { name, slot, doomed }
    }

    fn home(
        &self,
        set_topic_id: impl Fn(&Directory, &str, Uuid) -> Result<(), Error>,
        doomed: &mut Vec<PendingRemoval>,
        now: i64,
    ) -> Result<Option<Home>, Error> {
        let name = self.name.to_string();
        let mut own: Vec<(&Arc<Directory>, Option<Uuid>)> = Vec::new();
        for found in &self.found {
            match found.topic_id(&name)? {
                Some(id) if id != self.name.topic_id => set_aside(found, &name, now),
                known => own.push((found, known)),
            }
        }
        let mut own = own.into_iter();
        let (directory, known) = match (own.next(), &self.directory) {
            (Some(own), _) => own,
            (None, Some(directory)) => {
                (directory, directory.own_topic_id(&name, self.name.topic_id)?)
            }
            (None, None) => return Ok(None),
        };
        let log = directory.open_log(&name, self.config.log.clone(), now)?;
        if known.is_none() {
            set_topic_id(directory, &name, self.name.topic_id)?;
        }
        match self.leadership.replicas.len() {
            // The metadata may be an old copy, which does not know that the oldest records are in remote storage.
            _ if self.has_remote_storage => (),
            1 => log.report_lost_start(),
            _ => log.restore_lost_start(now)?,
        }
        for (other, _) in own {
            doomed.extend(self.supersede(other, &log, now));
        }
        let directory = Arc::clone(directory);
        Ok(Some(Home { log, directory }))
    }

    /// Does away with a second log of the partition, which a stop between the two renames of a move has
    /// left: were it to stay, it could one day be taken for the first. It is kept if it is longer, which
    /// no move leaves behind.
    fn supersede(&self, other: &Arc<Directory>, log: &Log, now: i64) -> Option<PendingRemoval> {
        let name = self.name.to_string();
        let dir = other.path().display();
        let renamed = other.open_log(&name, self.config.log.clone(), now).and_then(|second| {
            let state =
                if second.end_offset() <= log.end_offset() { State::Deleted } else { State::Stray };
            Ok((state, other.rename(&second, &name, state)?))
        });
        match renamed {
            Ok((State::Deleted, renamed)) => {
                info!(target: LOG, name, %dir, "deleted a log that an unfinished move between directories has left");
                Some(PendingRemoval::new(other, renamed, now, self.config.log.file_delete_delay_ms))
            }
            Ok((_, renamed)) => {
                warn!(target: LOG, name, %dir, renamed, "another log directory has this partition too; this log is renamed and kept");
                None
            }
            Err(err) => {
                error!(target: LOG, name, %dir, %err, "another log directory has this partition too, and this log cannot be renamed");
                None
            }
        }
    }
}

/// Renames a log of which the cluster does not know, and keeps it.
pub(super) fn set_aside(directory: &Directory, name: &str, now: i64) {
    let dir = directory.path().display();
    let renamed = directory
        .open_log(name, storage::config::Config::default(), now)
        .and_then(|log| directory.rename(&log, name, State::Stray));
    match renamed {
        Ok(renamed) => {
            warn!(target: LOG, name, %dir, renamed, "the cluster does not know this partition; its log was renamed and kept");
        }
        Err(err) => {
            error!(target: LOG, name, %dir, %err, "the cluster does not know this partition, and its log cannot be renamed")
        }
    }
}
