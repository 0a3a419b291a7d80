//! Opens the controller's directory at startup, and decides how the node enters the quorum.
//!
//! ```text
//! __cluster_metadata-0/
//!   00000000000000000000.log ...    the metadata log, in Apache Kafka's format
//!   *.checkpoint  quorum-state      snapshots and vote, in Apache Kafka's format
//!   raft.journal                    the Raft log; if it exists, sordini owns the directory
//!   raft.identities                 which disk votes for each node id
//!   raft.tail                       the records before a snapshot from another controller, until the metadata log has them
//!   raft/                           the Raft log of format version 1
//! ```
//!
//! The takeover of a single voter from Apache Kafka is one rename: the journal is complete and synced before it gets its name, and until
//! then none of Kafka's records is changed. Kafka ignores the journal, so it can open the directory again. If it writes to the log, the
//! next start repeats the takeover. For several voters, see [`super::migration::takeover`].

use std::{collections::BTreeMap, path::Path, sync::Arc};

use cluster::{ClusterImage, METADATA_VERSION};
use network::clock::now;
use storage::{directory::Directory, disk::Disk};
use tracing::{info, warn};
use uuid::Uuid;

use super::{
    existing_logs::ExistingLogs,
    formatted::{formatted_voters, has_had_other_voters},
    log::{self, LogBase, OpenedLog, RaftLog, RaftLogStart},
    membership::voter_set::address_of,
    migration::{
        committed::CommittedMetadata,
        inherited::InheritedQuorum,
        quorum_state::{self, QuorumState},
    },
    types::{
        Membership, NodeId, StoredMembership, Vote, dynamic_membership, is_dynamic, log_id,
        membership_of,
    },
    voters::QuorumHandle,
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{
        batches::{abort_transaction, replay},
        log::{LOG_NAME, MetadataLog, MetadataRetention, TOPIC_ID, log_settings},
        snapshot::{BOOTSTRAP, SnapshotFile},
    },
};

/// A marker file in the metadata folder, while `sordini migrate revert` appends entries to the log that may not be committed.
pub(super) const REVERTING: &str = "raft.reverting";

/// A marker file in the log directory, while `sordini metadata recover` replaces the metadata folder. It holds the old folder's new name.
pub(super) const RECOVERING: &str = ".sordini_recovering";

/// The state that a controller finds in its directory at startup. `Display` gives the log message for the operator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum FoundMetadata {
    /// The directory has no metadata, so a new cluster starts.
    #[display("found no metadata: starting a new cluster")]
    New,
    /// `kafka-storage format` has prepared the directory: the cluster starts as formatted.
    #[display("found a formatted directory: starting the cluster as formatted")]
    Formatted,
    /// The directory has metadata that sordini wrote, so the node resumes.
    #[display("found the metadata of this node")]
    Ours,
    /// The directory has metadata that Apache Kafka wrote, so sordini takes it over.
    #[display(
        "found the metadata of an Apache Kafka node: taking it over. A journal (raft.journal) is added beside its log in one step, and \
         the log continues where it ends. No file of Apache Kafka's is removed, and it can open the directory again"
    )]
    Kafkas,
}

/// Inspects `log_dir` without changing it.
pub fn opening(disk: &dyn Disk, log_dir: &Path) -> Result<FoundMetadata, Error> {
    let root = list(disk, log_dir)?;
    let if_empty = if root.iter().any(|name| name == BOOTSTRAP) {
        FoundMetadata::Formatted
    } else {
        FoundMetadata::New
    };
    if root.iter().all(|name| name != LOG_NAME) {
        return Ok(if_empty);
    }
    let dir = log_dir.join(LOG_NAME);
    let names = list(disk, &dir)?;
    let own_files = [log::JOURNAL, log::FORMAT_1_DIR, REVERTING];
    if names.iter().any(|name| own_files.contains(&&**name)) {
        return Ok(FoundMetadata::Ours);
    }
    let mut has_records = false;
    for name in names.iter().filter(|name| name.ends_with(".log")) {
        let path = dir.join(name);
        let size = disk.size(&path).map_err(|err| Error::io("stat", &path, err))?;
        has_records |= 0 < size;
    }
    let snapshots = SnapshotFile::list(disk, &dir)?;
    Ok(match snapshots.last() {
        _ if has_records => FoundMetadata::Kafkas,
        Some(snapshot) if 0 < snapshot.end_offset => FoundMetadata::Kafkas,
        Some(_) => FoundMetadata::Formatted,
        None => if_empty,
    })
}

/// The cluster that the Raft log in `log_dir` belongs to, if there is one of this node. No other process may use the directory.
pub fn cluster_of_journal(disk: Arc<dyn Disk>, log_dir: &Path, node_id: NodeId) -> Option<String> {
    let (journal, _) = RaftLog::open(disk, &log_dir.join(LOG_NAME)).ok()??;
    let owner = journal.owner();
    let cluster_id = owner.strip_prefix(&log::owner(node_id, ""));
    cluster_id.map(str::to_owned)
}

/// Everything that a node needs to take part in the quorum.
#[derive(Clone)]
pub(crate) struct QuorumSetup {
    pub(crate) node_id: i32,
    pub(crate) cluster_id: String,
    pub(crate) voters: QuorumHandle,
    /// The log directory with the metadata log, and the disk that it is on.
    pub(crate) directory: Arc<Directory>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) log: storage::config::LogSettings,
    pub(crate) history: MetadataRetention,
    /// The lowest and the highest `metadata.version` that can be read and written.
    pub(crate) metadata_versions: Option<(i16, i16)>,
}

/// The way in which a node enters the quorum.
pub(crate) enum StartMode {
    /// The node has a Raft log, so Raft can start at once.
    Journal(OpenedLog),
    /// The node is a voter with Apache Kafka's log, and waits for the takeover. The map has the directory ids that the log records.
    Waiting(Arc<InheritedQuorum>, BTreeMap<NodeId, Uuid>),
    /// The node is not a voter. It may have the log of an Apache Kafka observer.
    Observer(Option<Arc<InheritedQuorum>>),
}

/// Opens the metadata log and the Raft log, concurrently where they do not depend on each other.
pub(crate) async fn open(
    setup: &QuorumSetup,
    directories: &[Arc<Directory>],
) -> Result<(Arc<MetadataLog>, StartMode), Error> {
    let log_dir = setup.directory.path();
    let voters = &setup.voters;
    let dir = log_dir.join(LOG_NAME);
    check_not_recovering(&*setup.disk, log_dir)?;
    let found = opening(&*setup.disk, log_dir)?;
    if matches!(found, FoundMetadata::New | FoundMetadata::Formatted) {
        check_empty_start(setup, directories).await?;
        // One of several voters does not announce a new cluster, because it cannot tell yet whether the cluster is new.
        if voters.membership.voter_set().is_voter(setup.node_id)
            && (found == FoundMetadata::Formatted || !voters.are_several())
        {
            info!(dir = %log_dir.display(), "{found}");
        }
        match setup.disk.create_dir(&dir) {
            Err(err) if err.kind() != std::io::ErrorKind::AlreadyExists => {
                return Err(Error::io("create", &dir, err));
            }
            _ => {}
        }
        // Without this sync a power failure could lose the folder, with all votes and entries that were synced in it.
        let synced = setup.disk.sync_dir(log_dir);
        synced.map_err(|err| Error::io("fsync", log_dir, err))?;
    } else if setup.disk.size(&dir.join(REVERTING)).is_ok() {
        return Err(Error::Setup(format!(
            "`sordini migrate revert` has not finished with {}: run it again before you start sordini or Apache Kafka",
            dir.display()
        )));
    } else if found == FoundMetadata::Ours {
        info!(dir = %log_dir.display(), "{found}");
    }
    let log = {
        let setup = setup.clone();
        move || open_log(&setup.directory, setup.disk, &setup.log, setup.history)
    };
    let journal = {
        let disk = setup.disk.clone();
        let voters = voters.clone();
        move || {
            let journal = RaftLog::open(disk.clone(), &dir)?;
            voters.identities.open(disk, dir, journal.is_some())?;
            Ok(journal)
        }
    };
    let (log, journal) = tokio::try_join!(blocking(log), blocking(journal))?;
    let journal = match journal {
        None if found != FoundMetadata::Kafkas => match create_raft_log(setup, &log).await? {
            None => {
                voters.become_observer();
                info!(
                    "this controller has no metadata and no vote: it follows the active controller as an observer"
                );
                return Ok((log, StartMode::Observer(None)));
            }
            created => created,
        },
        journal => journal,
    };
    let is_inherited = journal.is_none();
    let mode = blocking({
        let setup = setup.clone();
        let log = log.clone();
        move || match journal {
            Some(journal) => resume_or_inherit(&setup, &log, journal),
            None => inherit(&setup, &log),
        }
    });
    let mode = mode.await?;
    if let StartMode::Journal((journal, _)) = &mode {
        // An inherited log gets a new identity, because former voters may remember an earlier identity of this node.
        match journal.vote().filter(|_| is_inherited) {
            Some(vote) => voters.identities.renew_after(vote.leader_id.term).await?,
            None => voters.identities.init_own(),
        }
        init_membership(setup, &log, journal).await?;
    }
    Ok((log, mode))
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

/// Opens the metadata log of a log directory, or creates it.
pub(super) fn open_log(
    directory: &Directory,
    disk: Arc<dyn Disk>,
    config: &storage::config::LogSettings,
    history: MetadataRetention,
) -> Result<Arc<MetadataLog>, Error> {
    let log = directory.load_log(LOG_NAME, log_settings(config), now())?;
    if directory.topic_id(LOG_NAME)?.is_none() {
        directory.set_topic_id(LOG_NAME, TOPIC_ID)?;
    }
    MetadataLog::new(log, disk, &directory.path().join(LOG_NAME), history).map(Arc::new)
}

/// Returns when a controller without metadata may proceed, either to start a new cluster or to get the metadata from the other voters.
async fn check_empty_start(
    setup: &QuorumSetup,
    directories: &[Arc<Directory>],
) -> Result<(), Error> {
    if !setup.voters.membership.voter_set().is_voter(setup.node_id) {
        return Ok(());
    }
    let log_dir = setup.directory.path();
    let logs = ExistingLogs::find(directories)?;
    if setup.voters.are_several() {
        if let Some(logs) = logs {
            let why = logs.refusal("no controller has metadata so far");
            setup.voters.bootstrap.wait_for_metadata(&why).await;
        }
        return Ok(());
    }
    if let Some(logs) = logs {
        let missing = format!("{} has no metadata", log_dir.display());
        return Err(Error::Setup(logs.refusal(&missing)));
    }
    if has_had_other_voters(&*setup.disk, log_dir)? {
        return Err(Error::Setup(format!(
            "{} has no metadata, and this node has been one of several voters: it does not start a second cluster with their cluster id. \
             List them in controller.quorum.bootstrap.servers, and remove controller.quorum.voters",
            log_dir.display()
        )));
    }
    let formatted = formatted_voters(&*setup.disk, log_dir, setup.node_id)?;
    if formatted.iter().any(|id| *id != setup.node_id) {
        return Err(Error::Setup(format!(
            "{} was formatted for a quorum of the nodes {formatted:?}, and controller.quorum.voters would make this node start a \
             cluster of its own with their cluster id: remove that setting",
            log_dir.display()
        )));
    }
    Ok(())
}

/// Creates the Raft log of a node without metadata, for a new cluster or from the other voters' status. Returns `None` if the node is not a
/// voter.
async fn create_raft_log(
    setup: &QuorumSetup,
    log: &MetadataLog,
) -> Result<Option<OpenedLog>, Error> {
    let voters = &setup.voters;
    let node_id = setup.node_id;
    let disk = setup.disk.clone();
    let dir = log.dir().to_owned();
    let owner = setup.owner();
    if !voters.are_several() {
        let start = RaftLogStart::NewCluster(membership_of([node_id]));
        return blocking(move || RaftLog::join(disk, &dir, &owner, None, start).map(Some)).await;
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

/// Initializes the membership from the Raft log. `controller.quorum.voters` applies only to a quorum whose voters have never changed.
async fn init_membership(
    setup: &QuorumSetup,
    log: &Arc<MetadataLog>,
    journal: &RaftLog,
) -> Result<(), Error> {
    let voters = &setup.voters;
    let membership = journal.membership();
    let known: Vec<NodeId> = membership.voter_ids().collect();
    let configured: Vec<NodeId> = voters.node.settings.voters.keys().copied().collect();
    // A node that is catching up is not checked: it may have only early memberships, from a time when another disk had its id.
    let is_catching_up = journal.lost_end().is_some() && known.len() < 2;
    if known == configured || configured.is_empty() || is_dynamic(&membership) || is_catching_up {
        if known != configured && !configured.is_empty() && is_dynamic(&membership) {
            warn!(
                "controller.quorum.voters is ignored: the voters have changed, and are {known:?}"
            );
        }
        voters.membership.init(&membership);
        if is_catching_up {
            voters.become_several();
        }
        return Ok(());
    }
    if known != [setup.node_id] {
        return Err(Error::Setup(format!(
            "controller.quorum.voters names the nodes {configured:?}, and the metadata in {} belongs to a quorum of \
             {known:?}, which cannot be changed by configuration: list {known:?} there. Their addresses may change",
            log.dir().display()
        )));
    }
    voters.bootstrap.expand(journal).await?;
    let log = log.clone();
    let journal = journal.clone();
    blocking(move || expand(&log, &journal, membership_of(configured))).await
}

/// Expands a quorum of one to `membership`. The new voters have no log, and get the metadata as a snapshot.
fn expand(log: &MetadataLog, journal: &RaftLog, membership: Membership) -> Result<(), Error> {
    let base = journal.base();
    log.truncate_at_damage(base.end_offset)?;
    let end = journal.end(&base, log.end_offset())?;
    log.truncate(end.end_offset)?;
    log.flush()?;
    journal.restart_after(&LogBase {
        membership: StoredMembership::new(end.applied, membership),
        ..end
    })
}

/// Resumes with the Raft log, unless Apache Kafka has written to the metadata log since sordini last ran.
fn resume_or_inherit(
    setup: &QuorumSetup,
    log: &Arc<MetadataLog>,
    opened: OpenedLog,
) -> Result<StartMode, Error> {
    let journal = &opened.0;
    check_owner(journal, log, &setup.owner())?;
    match compare(log, journal)? {
        LastWriter::Journal => return Ok(StartMode::Journal(opened)),
        // Each record in the log of the only voter is committed, so the log can stand in for the journal.
        LastWriter::LaterJournal if journal.membership().voter_ids().eq([setup.node_id]) => {
            warn!(
                dir = %log.dir().display(),
                "raft.journal is older than the metadata log, as in a copy of a running node: making a new one from the log"
            );
            return inherit(setup, log);
        }
        LastWriter::LaterJournal => return Err(outdated_journal(log)),
        LastWriter::Kafka => (),
    }
    // Apache Kafka's records start where sordini's last epoch ends in the log.
    let term = journal.vote().map_or(0, |vote| vote.leader_id.term);
    let (_, theirs) = log.log().end_offset_for_epoch(i32::try_from(term).unwrap_or(i32::MAX));
    let ours = journal.position()?.end_offset;
    warn!(
        ours,
        theirs,
        end = log.end_offset(),
        epoch = log.latest_epoch(),
        lost = (ours - theirs).max(0),
        "Apache Kafka has changed the metadata since the last start of sordini: taking it over again. \
         Any records that an earlier power failure removed from the log are lost"
    );
    let mode = inherit(setup, log)?;
    if !matches!(mode, StartMode::Journal(_)) {
        quorum_state::unseal(log.disk(), log.dir())?;
        opened.0.remove()?;
        setup.voters.identities.open(setup.disk.clone(), log.dir().to_owned(), false)?;
    }
    Ok(mode)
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

/// The origin of the last records in the metadata log.
enum LastWriter {
    Journal,
    /// The Raft log has been replaced by an earlier copy of itself.
    LaterJournal,
    Kafka,
}

/// Whether Apache Kafka has written to the metadata log since the last write to the Raft log.
pub(super) fn is_foreign(log: &MetadataLog, journal: &RaftLog) -> Result<bool, Error> {
    match compare(log, journal)? {
        LastWriter::Journal => Ok(false),
        LastWriter::LaterJournal => Err(outdated_journal(log)),
        LastWriter::Kafka => Ok(true),
    }
}

/// Finds out where the last records of the metadata log come from. sordini persists a vote before any record of its term, and an entry
/// before its records, so its metadata log is never ahead of the Raft log. A shorter metadata log proves nothing: its tail is not synced,
/// and a power failure can lose it.
fn compare(log: &MetadataLog, journal: &RaftLog) -> Result<LastWriter, Error> {
    let term = journal.vote().map_or(0, |vote| vote.leader_id.term);
    if let Ok(epoch) = u64::try_from(log.latest_epoch())
        && term < epoch
    {
        // The only voter begins an epoch at each start. It is sordini's if `quorum-state` lacks it, where Apache Kafka records its own.
        let is_own = journal.membership().voter_ids().count() == 1
            && QuorumState::read(log.disk(), log.dir())?.is_none_or(|it| it.epoch < epoch);
        return Ok(if is_own { LastWriter::LaterJournal } else { LastWriter::Kafka });
    }
    if log.end_offset() <= journal.position()?.end_offset {
        return Ok(LastWriter::Journal);
    }
    let state = QuorumState::read(log.disk(), log.dir())?;
    if journal.last().is_none() && state.is_some() {
        // The node crashed while it was discarding Apache Kafka's log.
        return log.clear().map(|()| LastWriter::Journal);
    }
    Ok(match state.is_some_and(|it| term <= it.epoch) {
        // Apache Kafka ran here as the follower of a sordini leader.
        true => LastWriter::Kafka,
        false => LastWriter::LaterJournal,
    })
}

fn outdated_journal(log: &MetadataLog) -> Error {
    Error::Corrupt(format!(
        "raft.journal in {} is older than the metadata log beside it, as in a copy that was made file by file while the node ran. It may \
         lack votes, so one of several controllers cannot start on it. If the other controllers have a leader, move the folder out of the \
         log directory and start this node. Otherwise see \"Damaged metadata\" in docs/storage.md. Nothing has been changed",
        log.dir().display()
    ))
}

/// Decides how the node enters the quorum with a log that Apache Kafka has written.
fn inherit(setup: &QuorumSetup, log: &Arc<MetadataLog>) -> Result<StartMode, Error> {
    let voters = &setup.voters;
    let node_id = setup.node_id;
    log.reset_to_newer_snapshot()?;
    let image = log.load(&setup.cluster_id)?;
    check_metadata_version(setup, log, &image)?;
    let state = QuorumState::read(log.disk(), log.dir())?;
    let membership = inherited_membership(setup, log, &image, state.as_ref())?;
    let term = state.map(|it| it.epoch);
    if membership.voter_ids().eq([node_id]) {
        info!(dir = %setup.directory.path().display(), "{}", FoundMetadata::Kafkas);
        return take_over_alone(setup, log, image, membership, term).map(StartMode::Journal);
    }
    // Apache Kafka writes `quorum-state` before any record of an epoch.
    let Some(term) = term.filter(|term| u64::try_from(image.epoch).unwrap_or(0) <= *term) else {
        return Err(Error::Setup(format!(
            "the metadata in {} has neither sordini's raft.journal nor a quorum-state of Apache Kafka that matches the log: one of \
             them was lost, and with it the votes of this node. One of several controllers cannot start without them. Keep this folder, \
             and see \"Damaged metadata\" in docs/storage.md. Nothing has been changed",
            log.dir().display()
        )));
    };
    let named = image.voter_nodes().iter().filter(|it| !it.voter_directory_id.is_nil());
    let directories: BTreeMap<NodeId, Uuid> =
        named.map(|it| (it.voter_id, it.voter_directory_id)).collect();
    let is_voter = membership.voter_ids().any(|id| id == node_id)
        && directories.get(&node_id).is_none_or(|id| *id == voters.node.directory_id());
    let inherited = Arc::new(InheritedQuorum::new(
        node_id,
        log.clone(),
        &image,
        membership.clone(),
        term,
        CommittedMetadata::open(setup.disk.clone(), setup.directory.path(), &setup.cluster_id)?,
    ));
    if !is_voter {
        info!(
            "found the metadata of an observer of Apache Kafka: this controller follows the active one, and has no vote"
        );
        voters.become_observer();
        return Ok(StartMode::Observer(Some(inherited)));
    }
    info!(
        epoch = image.epoch,
        end_offset = image.offset + 1,
        "found the metadata of an Apache Kafka voter: this controller follows the active one, and changes nothing until sordini runs a \
         majority of the voters {:?}",
        Vec::from_iter(membership.voter_ids())
    );
    voters.membership.init(&membership);
    voters.become_waiting(inherited.clone(), log.clone());
    Ok(StartMode::Waiting(inherited, directories))
}

/// The voters of Apache Kafka's quorum: those recorded in the log, or the configured ones at `kraft.version` 0.
fn inherited_membership(
    setup: &QuorumSetup,
    log: &MetadataLog,
    image: &ClusterImage,
    state: Option<&QuorumState>,
) -> Result<Membership, Error> {
    let settings = &setup.voters.node.settings;
    let recorded = image.voter_nodes();
    // A single voter gets a static membership, so that `controller.quorum.voters` can add voters later.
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
            // This node was an observer of a static quorum.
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

/// Takes over the log of a single voter, all of which is committed. `term` is the epoch in `quorum-state`.
fn take_over_alone(
    setup: &QuorumSetup,
    log: &MetadataLog,
    mut image: ClusterImage,
    membership: Membership,
    term: Option<u64>,
) -> Result<OpenedLog, Error> {
    // Abort an open transaction, as a new leader would. The log is about to become a snapshot, which cannot hold one.
    if let Some(abort) = abort_transaction(&image, now())? {
        let epoch = image.epoch;
        replay(&mut image, &abort, log.append(&abort, epoch)?, epoch)?;
    }
    let end_offset = log.end_offset();
    let index = u64::try_from(end_offset - 1)
        .map_err(|_| Error::Setup("the metadata log to take over is empty".to_owned()))?;
    let epoch = |epoch: i32| u64::try_from(epoch).unwrap_or(0);
    let applied = Some(log_id(epoch(image.epoch), index));
    let base =
        LogBase { applied, membership: StoredMembership::new(applied, membership), end_offset };
    // The vote is not marked as committed, so sordini first leads in the next term.
    let last_term = epoch(image.epoch.max(log.latest_epoch())).max(term.unwrap_or(0));
    let vote = Vote::new(last_term, setup.node_id);
    log.flush()?;
    // Write the snapshot now. If Raft wrote it later, the retention after it could delete records that the brokers have yet to fetch.
    SnapshotFile::write(log.disk(), log.dir(), &image)?;
    RaftLog::seed(setup.disk.clone(), log.dir(), &setup.owner(), &base, &vote)
}

/// Refuses a `metadata.version` outside the supported range, as Apache Kafka 4.4 does.
fn check_metadata_version(
    setup: &QuorumSetup,
    log: &MetadataLog,
    image: &ClusterImage,
) -> Result<(), Error> {
    let level = image.feature(METADATA_VERSION);
    // An empty cluster is not checked, because its first records, which set the level, may not have been written yet.
    let has_begun = 0 < level || !image.brokers.is_empty() || 0 < image.topic_count();
    let (min, max) = setup.metadata_versions.unwrap_or_default();
    if !has_begun || (min..=max).contains(&level) {
        return Ok(());
    }
    let advice = if level < min {
        "upgrade it first with the Apache Kafka that wrote it (kafka-features upgrade)"
    } else {
        "start the Apache Kafka that wrote it again, or a newer version of sordini"
    };
    Err(Error::Setup(format!(
        "the metadata in {} has metadata.version {level} finalized, and this version can take over {min} to {max}; nothing has been \
         changed. To continue, {advice}",
        log.dir().display(),
    )))
}

impl QuorumSetup {
    fn owner(&self) -> String {
        log::owner(self.node_id, &self.cluster_id)
    }
}

fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<String>, Error> {
    let entries = disk.list(dir).map_err(|err| Error::io("list", dir, err))?;
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}
