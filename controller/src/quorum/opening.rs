//! What the controller finds in its directory, and how it makes that its own.
//!
//! ```text
//! __cluster_metadata-0/
//!   00000000000000000000.log ...    the metadata log, ours and Apache Kafka's alike
//!   *.checkpoint  quorum-state      Kafka's; we write them too
//!   raft.journal                    ours: the node that wrote it is the controller of this log
//!   raft.identities                 ours: which journal votes for each node id
//!   raft/                           the same as format version 1 has it
//! ```
//!
//! Taking over the log of a single voter from Apache Kafka is one rename: the journal is whole and on disk before it gets its name, and
//! until then no record of Kafka's has been changed. Kafka ignores the journal, so it can open the directory again. What it then writes is
//! taken over like the first time. For several voters, see [`super::migration::takeover`].

use std::{collections::BTreeMap, fmt, path::Path, sync::Arc};

use cluster::{ClusterImage, METADATA_VERSION};
use network::clock::now;
use storage::{directory::Directory, disk::Disk};
use tracing::{info, warn};
use uuid::Uuid;

use super::{
    existing_logs::ExistingLogs,
    formatted::{formatted_voters, has_had_other_voters},
    log::{self, Base, Opened, RaftLog},
    membership::voter_set::address_of,
    migration::{
        committed::Committed,
        inherited::Inherited,
        quorum_state::{self, QuorumState},
    },
    types::{
        Membership, NodeId, StoredMembership, Vote, dynamic_membership, is_dynamic, log_id,
        membership_of,
    },
    voters::Voters,
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{
        batches::abort_transaction,
        log::{History, LOG_NAME, MetadataLog, TOPIC_ID, log_config},
        snapshot::{BOOTSTRAP, SnapshotFile},
    },
};

const LOG: &str = "sordini_replication::controller::opening";

/// In the folder of the metadata log while `sordini migrate revert` writes entries into it that may not be committed.
pub(super) const REVERTING: &str = "raft.reverting";

/// In the log directory while `sordini metadata recover` replaces the metadata folder. It holds the name under which the old one is kept.
pub(super) const RECOVERING: &str = ".sordini_recovering";

/// What starting a controller on a directory will do. Its text says it to the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Opening {
    /// There is no cluster yet: one begins.
    New,
    /// `kafka-storage format` was here: the cluster it described begins.
    Formatted,
    /// Our own: it goes on.
    Ours,
    /// An Apache Kafka node's: it is taken over.
    Kafkas,
}

impl fmt::Display for Opening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Opening::New => "found no metadata: starting a new cluster",
            Opening::Formatted => "found a formatted directory: starting the cluster as formatted",
            Opening::Ours => "found the metadata of this node",
            Opening::Kafkas => {
                "found the metadata of an Apache Kafka node: taking it over. A journal (raft.journal) is \
                 added beside its log in one step, and the log goes on where it ends. No file of \
                 Apache Kafka's is removed, and it can open the directory again"
            }
        })
    }
}

/// Looks, and touches nothing.
pub fn opening(disk: &dyn Disk, log_dir: &Path) -> Result<Opening, Error> {
    let root = list(disk, log_dir)?;
    let beginning = match root.iter().any(|name| name == BOOTSTRAP) {
        true => Opening::Formatted,
        false => Opening::New,
    };
    if root.iter().all(|name| name != LOG_NAME) {
        return Ok(beginning);
    }
    let dir = log_dir.join(LOG_NAME);
    let names = list(disk, &dir)?;
    let ours = [log::JOURNAL, log::RELEASED, REVERTING];
    if names.iter().any(|name| ours.contains(&&**name)) {
        return Ok(Opening::Ours);
    }
    let mut has_records = false;
    for name in names.iter().filter(|name| name.ends_with(".log")) {
        let path = dir.join(name);
        let size = disk
            .size(&path)
            .map_err(|err| Error::io("stat", &path, err))?;
        has_records |= 0 < size;
    }
    let checkpoints = SnapshotFile::list(disk, &dir)?;
    Ok(match checkpoints.last() {
        _ if has_records => Opening::Kafkas,
        Some(checkpoint) if 0 < checkpoint.end_offset => Opening::Kafkas,
        Some(_) => Opening::Formatted,
        None => beginning,
    })
}

/// What a node needs to take part in the quorum.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: String,
    pub(crate) voters: Voters,
    /// The log directory with the metadata log, and the disk that it is on.
    pub(crate) directory: Arc<Directory>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) log: storage::config::Config,
    pub(crate) history: History,
    /// The lowest and the highest `metadata.version` that can be read and written.
    pub(crate) metadata_versions: Option<(i16, i16)>,
}

/// What stands between a node and its place in Raft.
pub(crate) enum Entrance {
    /// Nothing.
    Journal(Opened),
    /// The take-over of Apache Kafka's log. With it go the voters' directory ids, where the log has them.
    Waiting(Arc<Inherited>, BTreeMap<NodeId, Uuid>),
    /// It is no voter. Apache Kafka may have left the log of an observer.
    Observer(Option<Arc<Inherited>>),
}

/// Opens log and journal, at the same time where they do not depend on each other.
pub(crate) async fn open(
    setup: &Setup,
    directories: &[Arc<Directory>],
) -> Result<(Arc<MetadataLog>, Entrance), Error> {
    let (home, voters) = (setup.directory.path(), &setup.voters);
    let dir = home.join(LOG_NAME);
    check_not_recovering(&*setup.disk, home)?;
    let found = opening(&*setup.disk, home)?;
    if matches!(found, Opening::New | Opening::Formatted) {
        check_beginning(setup, directories).await?;
        // Of several voters, the others know what begins.
        if voters.membership.voter_set().is_voter(setup.node_id)
            && (found == Opening::Formatted || !voters.are_several())
        {
            info!(target: LOG, dir = %home.display(), "{found}");
        }
        match setup.disk.create_dir(&dir) {
            Err(err) if err.kind() != std::io::ErrorKind::AlreadyExists => {
                return Err(Error::io("create", &dir, err));
            }
            _ => {}
        }
        // Otherwise a power cut could take the folder, with all votes and entries that were synced in it.
        let synced = setup.disk.sync_dir(home);
        synced.map_err(|err| Error::io("fsync", home, err))?;
    } else if setup.disk.size(&dir.join(REVERTING)).is_ok() {
        return Err(Error::Setup(format!(
            "`sordini migrate revert` has not finished with {}: run it again before you start either program",
            dir.display()
        )));
    } else if found == Opening::Ours {
        info!(target: LOG, dir = %home.display(), "{found}");
    }
    let log = {
        let setup = setup.clone();
        move || open_log(&setup.directory, setup.disk, &setup.log, setup.history)
    };
    let journal = {
        let (disk, voters) = (setup.disk.clone(), voters.clone());
        move || {
            let journal = RaftLog::open(disk.clone(), &dir)?;
            voters.identities.open(disk, dir, journal.is_some())?;
            Ok(journal)
        }
    };
    let (log, journal) = tokio::try_join!(blocking(log), blocking(journal))?;
    let journal = match journal {
        None if found != Opening::Kafkas => match begin(setup, &log).await? {
            None => {
                voters.become_observer();
                info!(target: LOG, "this controller has no metadata and no vote: it follows the active controller as an observer");
                return Ok((log, Entrance::Observer(None)));
            }
            begun => begun,
        },
        journal => journal,
    };
    let is_inherited = journal.is_none();
    let entrance = blocking({
        let (setup, log) = (setup.clone(), log.clone());
        move || match journal {
            Some(journal) => unless_foreign(&setup, &log, journal),
            None => inherit(&setup, &log),
        }
    });
    let entrance = entrance.await?;
    if let Entrance::Journal((journal, _)) = &entrance {
        // Former voters may remember an earlier journal of this one.
        match journal.vote().filter(|_| is_inherited) {
            Some(vote) => voters.identities.renew_after(vote.leader_id.term).await?,
            None => voters.identities.init_own(),
        }
        take_membership(setup, &log, journal).await?;
    }
    Ok((log, entrance))
}

pub(super) fn check_not_recovering(disk: &dyn Disk, log_dir: &Path) -> Result<(), Error> {
    if disk.size(&log_dir.join(RECOVERING)).is_err() {
        return Ok(());
    }
    Err(Error::Setup(format!(
        "`sordini metadata recover` has not finished with {}: run the same command again",
        log_dir.display()
    )))
}

/// Opens the metadata log of a log directory, or begins it.
pub(super) fn open_log(
    directory: &Directory,
    disk: Arc<dyn Disk>,
    config: &storage::config::Config,
    history: History,
) -> Result<Arc<MetadataLog>, Error> {
    let log = directory.open_log(LOG_NAME, log_config(config), now())?;
    if directory.topic_id(LOG_NAME)?.is_none() {
        directory.set_topic_id(LOG_NAME, TOPIC_ID)?;
    }
    MetadataLog::new(log, disk, &directory.path().join(LOG_NAME), history).map(Arc::new)
}

/// Returns when this controller, which has no metadata, may go on: to begin a cluster, or to get the metadata from other voters.
async fn check_beginning(setup: &Setup, directories: &[Arc<Directory>]) -> Result<(), Error> {
    if !setup.voters.membership.voter_set().is_voter(setup.node_id) {
        return Ok(());
    }
    let (home, logs) = (setup.directory.path(), ExistingLogs::find(directories)?);
    if setup.voters.are_several() {
        if let Some(logs) = logs {
            let why = logs.refusal("no controller has metadata so far");
            setup.voters.bootstrap.wait_for_metadata(&why).await;
        }
        return Ok(());
    }
    if let Some(logs) = logs {
        let missing = format!("{} has no metadata", home.display());
        return Err(Error::Setup(logs.refusal(&missing)));
    }
    if has_had_other_voters(&*setup.disk, home)? {
        return Err(Error::Setup(format!(
            "{} has no metadata, and this node has been one of several voters: no second cluster begins with their id. Name them in \
             controller.quorum.bootstrap.servers, and remove controller.quorum.voters",
            home.display()
        )));
    }
    let formatted = formatted_voters(&*setup.disk, home, setup.node_id)?;
    if formatted.iter().any(|id| *id != setup.node_id) {
        return Err(Error::Setup(format!(
            "{} was formatted for a quorum of the nodes {formatted:?}, and controller.quorum.voters would have this node begin a \
             cluster of its own with their cluster id: remove that setting",
            home.display()
        )));
    }
    Ok(())
}

/// The first journal of a node without metadata: a new cluster's, or as it has found the other voters. `None` if it is no voter.
async fn begin(setup: &Setup, log: &MetadataLog) -> Result<Option<Opened>, Error> {
    let (voters, node_id) = (&setup.voters, setup.node_id);
    let (disk, dir, owner) = (setup.disk.clone(), log.dir().to_owned(), setup.owner());
    if !voters.are_several() {
        return blocking(move || {
            RaftLog::begin(disk, &dir, &owner, node_id, membership_of([node_id])).map(Some)
        })
        .await;
    }
    if !voters.membership.voter_set().is_voter(node_id) {
        return Ok(None);
    }
    let Some((vote, start)) = voters.bootstrap.join().await? else {
        voters.identities.open(disk, dir, false)?;
        return Ok(None);
    };
    blocking(move || RaftLog::join(disk, &dir, &owner, vote, start).map(Some)).await
}

/// Has the voters go by the journal. Only the voters of a quorum that has never changed follow from `controller.quorum.voters`.
async fn take_membership(
    setup: &Setup,
    log: &Arc<MetadataLog>,
    journal: &RaftLog,
) -> Result<(), Error> {
    let (voters, membership) = (&setup.voters, journal.membership());
    let known: Vec<NodeId> = membership.voter_ids().collect();
    let configured: Vec<NodeId> = voters.node.settings.voters.keys().copied().collect();
    // A node that is catching up may have only the first memberships, of a time when another disk had its id.
    let is_behind = journal.lost_end().is_some() && known.len() < 2;
    if known == configured || configured.is_empty() || is_dynamic(&membership) || is_behind {
        if known != configured && !configured.is_empty() && is_dynamic(&membership) {
            warn!(target: LOG, "controller.quorum.voters is ignored: the voters have changed, and are {known:?}");
        }
        voters.membership.init(&membership);
        if is_behind {
            voters.become_several();
        }
        return Ok(());
    }
    if known != [setup.node_id] {
        return Err(Error::Setup(format!(
            "controller.quorum.voters names the nodes {configured:?}, and the metadata in {} belongs to a quorum of \
             {known:?}, which cannot be changed by configuration: name these nodes. Their addresses may be new",
            log.dir().display()
        )));
    }
    voters.bootstrap.expand(journal).await?;
    let (log, journal) = (log.clone(), journal.clone());
    blocking(move || widen(&log, &journal, membership_of(configured))).await
}

/// Others vote from now on as well. They have nothing, and get what there is as a checkpoint.
fn widen(log: &MetadataLog, journal: &RaftLog, membership: Membership) -> Result<(), Error> {
    let base = journal.base();
    log.cut_damage(base.end_offset)?;
    let end = journal.end(&base, log.end_offset())?;
    log.truncate(end.end_offset)?;
    log.flush()?;
    journal.begin_behind(&Base {
        membership: StoredMembership::new(end.applied, membership),
        ..end
    })
}

/// Goes on with the journal, unless Apache Kafka has had the directory since.
fn unless_foreign(
    setup: &Setup,
    log: &Arc<MetadataLog>,
    opened: Opened,
) -> Result<Entrance, Error> {
    let journal = &opened.0;
    check_owner(journal, log, &setup.owner())?;
    if !is_foreign(log, journal)? {
        return Ok(Entrance::Journal(opened));
    }
    // Theirs began where the log ended then.
    let term = journal.vote().map_or(0, |vote| vote.leader_id.term);
    let (_, theirs) = log
        .log()
        .end_offset_for_epoch(i32::try_from(term).unwrap_or(i32::MAX));
    let ours = journal.position()?.end_offset;
    warn!(
        target: LOG,
        ours,
        theirs,
        end = log.end_offset(),
        epoch = log.latest_epoch(),
        lost = (ours - theirs).max(0),
        "Apache Kafka has changed the metadata since the last start of this program: taking it over again. \
         Records that a power cut took from the log before are lost"
    );
    let entrance = inherit(setup, log)?;
    if !matches!(entrance, Entrance::Journal(_)) {
        quorum_state::unseal(log.disk(), log.dir())?;
        opened.0.remove()?;
        setup
            .voters
            .identities
            .open(setup.disk.clone(), log.dir().to_owned(), false)?;
    }
    Ok(entrance)
}

pub(super) fn check_owner(journal: &RaftLog, log: &MetadataLog, owner: &str) -> Result<(), Error> {
    let found = journal.owner();
    if found == owner {
        return Ok(());
    }
    Err(Error::Setup(format!(
        "the controller's journal in {} belongs to {found}, and this is {owner}",
        log.dir().display()
    )))
}

/// Has Apache Kafka written to the log since the journal was? A vote is in the journal before anything is written in its term, and an
/// entry before its records. A log that is shorter than the journal says nothing: a power cut takes its end, which is not synced.
pub(super) fn is_foreign(log: &MetadataLog, journal: &RaftLog) -> Result<bool, Error> {
    let term = journal.vote().map_or(0, |vote| vote.leader_id.term);
    if u64::try_from(log.latest_epoch()).is_ok_and(|epoch| term < epoch) {
        return Ok(true);
    }
    let end = journal.position()?.end_offset;
    if log.end_offset() <= end {
        return Ok(false);
    }
    let state = QuorumState::read(log.disk(), log.dir())?;
    if journal.last().is_none() && state.is_some() {
        // A crash has come while Apache Kafka's log was given up.
        return log.clear().map(|()| false);
    }
    if state.is_some_and(|it| term <= it.epoch) {
        // It has followed a leader of this program.
        return Ok(true);
    }
    Err(Error::Corrupt(format!(
        "the metadata log ends at {}, and the controller's journal at {end}, in the same term {term}: one of them was not written by \
         this node",
        log.end_offset()
    )))
}

/// Decides how the node enters the quorum with a log that Apache Kafka has written.
fn inherit(setup: &Setup, log: &Arc<MetadataLog>) -> Result<Entrance, Error> {
    let (voters, node_id) = (&setup.voters, setup.node_id);
    log.yield_to_newest_checkpoint()?;
    let image = log.load(&setup.cluster_id)?;
    check_metadata_version(setup, log, &image)?;
    let state = QuorumState::read(log.disk(), log.dir())?;
    let membership = inherited_membership(setup, log, &image, state.as_ref())?;
    let term = state.map(|it| it.epoch);
    if membership.voter_ids().eq([node_id]) {
        info!(target: LOG, dir = %setup.directory.path().display(), "{}", Opening::Kafkas);
        return take_over_alone(setup, log, &image, membership, term).map(Entrance::Journal);
    }
    // Apache Kafka writes the file before any record of an epoch.
    let Some(term) = term.filter(|term| u64::try_from(image.epoch).unwrap_or(0) <= *term) else {
        return Err(Error::Setup(format!(
            "the metadata in {} has no journal of this program (raft.journal), and no quorum-state of Apache Kafka that fits it: one of \
             them was lost, and with it the votes of this node. One of several controllers cannot go on without them. Keep this folder, \
             and see \"Damaged metadata\" in docs/storage.md. Nothing has been changed",
            log.dir().display()
        )));
    };
    let named = image
        .voter_nodes()
        .iter()
        .filter(|it| !it.voter_directory_id.is_nil());
    let directories: BTreeMap<NodeId, Uuid> = named
        .map(|it| (it.voter_id, it.voter_directory_id))
        .collect();
    let is_voter = membership.voter_ids().any(|id| id == node_id)
        && directories
            .get(&node_id)
            .is_none_or(|id| *id == voters.node.directory_id());
    let inherited = Arc::new(Inherited::new(
        node_id,
        log.clone(),
        &image,
        membership.clone(),
        term,
        Committed::open(
            setup.disk.clone(),
            setup.directory.path(),
            &setup.cluster_id,
        )?,
    ));
    if !is_voter {
        info!(target: LOG, "found the metadata of an observer of Apache Kafka: this controller follows the active one, and has no vote");
        voters.become_observer();
        return Ok(Entrance::Observer(Some(inherited)));
    }
    info!(
        target: LOG,
        epoch = image.epoch,
        end_offset = image.offset + 1,
        "found the metadata of an Apache Kafka voter: this controller follows the active one, and changes nothing until sordini runs a \
         majority of the voters {:?}",
        Vec::from_iter(membership.voter_ids())
    );
    voters.membership.init(&membership);
    voters.become_waiting(inherited.clone(), log.clone());
    Ok(Entrance::Waiting(inherited, directories))
}

/// The voters of Apache Kafka's log: those in it, or at `kraft.version` 0 those of the configuration.
fn inherited_membership(
    setup: &Setup,
    log: &MetadataLog,
    image: &ClusterImage,
    state: Option<&QuorumState>,
) -> Result<Membership, Error> {
    let settings = &setup.voters.node.settings;
    let recorded = image.voter_nodes();
    // Other voters can be named for a single one later.
    let is_alone =
        settings.voters.len() < 2 && matches!(recorded, [only] if only.voter_id == setup.node_id);
    if !recorded.is_empty() && !is_alone {
        let address = |voter| {
            let address = address_of(voter, settings).ok_or_else(|| {
                Error::Setup(format!(
                    "the voter {} in {} has no listener with the first name of controller.listener.names. Nothing has been changed",
                    voter.voter_id,
                    log.dir().display()
                ))
            });
            Ok((voter.voter_id, address?))
        };
        let addresses: Result<BTreeMap<NodeId, String>, Error> =
            recorded.iter().map(address).collect();
        return addresses.map(dynamic_membership);
    }
    let mut configured: Vec<NodeId> = settings.voters.keys().copied().collect();
    if configured.is_empty() {
        let knows_no_voters = recorded.is_empty() && state.is_some_and(|it| it.voters.is_empty());
        if knows_no_voters && !settings.bootstrap_servers.is_empty() {
            // An observer of a static quorum.
            return Ok(Membership::default());
        }
        configured.push(setup.node_id);
    }
    match state.map(|it| &it.voters).filter(|_| recorded.is_empty()) {
        Some(voters) if !voters.is_empty() && *voters != configured => Err(Error::Setup(format!(
            "the metadata in {} belongs to a quorum of the nodes {voters:?}, and this node is configured for {configured:?}: name \
             those nodes in controller.quorum.voters. Nothing has been changed",
            log.dir().display()
        ))),
        _ => Ok(membership_of(configured)),
    }
}

/// All of a single voter's log is committed. `term` is the epoch in `quorum-state`.
fn take_over_alone(
    setup: &Setup,
    log: &MetadataLog,
    image: &ClusterImage,
    membership: Membership,
    term: Option<u64>,
) -> Result<Opened, Error> {
    // As the last leader would have: the log is about to become a checkpoint, which has no open transaction.
    if let Some(abort) = abort_transaction(image, now())? {
        log.append(&abort, image.epoch)?;
    }
    let end_offset = log.end_offset();
    let index = u64::try_from(end_offset - 1)
        .map_err(|_| Error::Setup("the metadata log to take over is empty".to_owned()))?;
    let epoch = |epoch: i32| u64::try_from(epoch).unwrap_or(0);
    let applied = Some(log_id(epoch(image.epoch), index));
    let base = Base {
        applied,
        membership: StoredMembership::new(applied, membership),
        end_offset,
    };
    // Not committed: the next term is the first of ours.
    let last_term = epoch(image.epoch.max(log.latest_epoch())).max(term.unwrap_or(0));
    let vote = Vote::new(last_term, setup.node_id);
    log.flush()?;
    RaftLog::seed(setup.disk.clone(), log.dir(), &setup.owner(), &base, &vote)
}

/// As Apache Kafka 4.4 does not know what is below its minimum, nor what comes after it.
fn check_metadata_version(
    setup: &Setup,
    log: &MetadataLog,
    image: &ClusterImage,
) -> Result<(), Error> {
    let level = image.feature(METADATA_VERSION);
    // The first records of a cluster say the level, and they may not have been written yet.
    let has_begun = 0 < level || !image.brokers.is_empty() || 0 < image.topic_count();
    let (min, max) = setup.metadata_versions.unwrap_or_default();
    if !has_begun || (min..=max).contains(&level) {
        return Ok(());
    }
    let advice = match level < min {
        true => "upgrade it first with the Apache Kafka that wrote it (kafka-features upgrade)",
        false => "start the Apache Kafka that wrote it again, or a newer version of sordini",
    };
    Err(Error::Setup(format!(
        "the metadata in {} has metadata.version {level} finalized, and this version can take over {min} to {max}; nothing has been \
         changed. To go on, {advice}",
        log.dir().display(),
    )))
}

impl Setup {
    fn owner(&self) -> String {
        log::owner(self.node_id, &self.cluster_id)
    }
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let entries = disk.list(dir).map_err(|err| Error::io("list", dir, err))?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}
