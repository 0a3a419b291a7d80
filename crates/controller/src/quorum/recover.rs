//! Recovery from the loss of a majority: builds a new quorum from the surviving metadata, on stopped nodes.
//!
//! Each chosen voter computes the same [`RecoveryPlan`] from the same [`RecoverySource`], and installs it as a snapshot with an empty Raft
//! log after it. The source may be stale, so every number that must never repeat jumps far ahead, and no replica counts as in sync.

mod source;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use cluster::{ClusterImage, ConfigResource, NO_LEADER};
use network::clock::now;
use protocol::{
    address::host_and_port,
    records::{
        control::{ControlRecord, VoterNode, VotersRecord},
        metadata::{MetadataRecord, ProducerIdsRecord},
    },
};
use storage::{
    directory::{Directory, FolderState},
    disk::Disk,
    properties::NodeIdentity,
};

pub use self::source::RecoverySource;
use super::{
    formatted::mark_several_voters,
    identity::{self, KnownIdentities, TABLE_MAX},
    log::{LogBase, RaftLog, owner},
    migration::{
        quorum_state::{read_file, seal},
        revert::{FILES_MAX, HISTORY},
    },
    opening::{RECOVERING, open_log},
    types::{
        Membership, NodeId, StoredMembership, Vote, dynamic_membership, log_id, membership_of,
    },
};
use crate::{
    decisions::recovery,
    error::Error,
    metadata::{
        log::LOG_NAME,
        snapshot::{SnapshotFile, encode},
    },
};

/// The jump of the epoch, which is more elections than the lost quorum can have held since the source. Voters refuse epochs that are 2^20
/// ahead.
const EPOCH_JUMP: i32 = 100_000;
/// The jump of the offset, which is more records than the lost quorum can have written. A broker's epoch is an offset.
const OFFSET_JUMP: i64 = 1 << 30;
/// The amount by which the leader epoch and the partition epoch of each partition are raised.
const PARTITION_JUMP: i32 = 1_000_000;
const PRODUCER_ID_JUMP: i64 = 1 << 40;

/// A dynamic setting of all brokers. While it is `true`, they delete no remote segments of topics that are deleted or not tiered.
pub(crate) const KEEP_REMOTE_SEGMENTS: &str = "sordini.remote.log.keep.abandoned";
const REMOTE_METADATA_TOPIC: &str = "__remote_log_metadata";

/// Whether [`KEEP_REMOTE_SEGMENTS`] is set.
pub fn keeps_remote_segments(image: &ClusterImage) -> bool {
    let configs = image.configs_of(&ConfigResource::all_brokers());
    configs.and_then(|it| it.get(KEEP_REMOTE_SEGMENTS)).is_some_and(|it| it == "true")
}

/// The state that every chosen voter starts with.
#[derive(Debug)]
pub struct RecoveryPlan {
    image: ClusterImage,
    membership: Membership,
    /// The nodes that may have voted before.
    former: Vec<NodeId>,
    token: String,
}

impl RecoveryPlan {
    /// Plans a recovery from `source`. A static quorum finds its `voters` by the configuration, and a dynamic one at their first endpoints.
    /// `round` counts the recoveries from this source, from 1: each must jump further than the one before.
    ///
    /// # Errors
    ///
    /// Fails if an epoch or an offset of the source is too high to jump ahead.
    pub fn new(
        source: &RecoverySource,
        voters: &[VoterNode],
        is_static: bool,
        round: u8,
    ) -> Result<RecoveryPlan, Error> {
        let mut image = jump_ahead(&source.image, round)?;
        if let Some(quorum) = &source.image.quorum {
            image.replay_control(&ControlRecord::KRaftVersion(quorum.version.clone()));
            image.replay_control(&ControlRecord::Voters(VotersRecord {
                version: 0,
                voters: voters.to_vec(),
            }));
        }
        let address = |voter: &VoterNode| {
            let endpoint = voter.endpoints.first();
            let address = endpoint.map(|it| host_and_port(&it.host, it.port.into()));
            (voter.voter_id, address.unwrap_or_default())
        };
        let addresses: BTreeMap<NodeId, String> = voters.iter().map(address).collect();
        let membership = if is_static {
            membership_of(addresses.into_keys())
        } else {
            dynamic_membership(addresses)
        };
        // The checksum is FNV-1a. It reveals an operator's mistake, such as a different backup or different voters on one node.
        let ids = membership.voter_ids().flat_map(i32::to_be_bytes);
        let bytes = encode(&image)?.into_iter().chain(ids).chain([u8::from(is_static)]);
        let hash = bytes
            .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
        let (epoch, end_offset) = source.position();
        Ok(RecoveryPlan {
            image,
            membership,
            former: source
                .image
                .voter_nodes()
                .iter()
                .map(|it| it.voter_id)
                .chain(source.image.controllers.keys().copied())
                .collect(),
            token: format!("{epoch}-{end_offset}-{hash:08x}"),
        })
    }

    /// Whether the new quorum is ahead of `source`. It is not if `source` comes from an earlier recovery with the same `round`.
    pub fn is_ahead_of(&self, source: &RecoverySource) -> bool {
        source.image.epoch < self.image.epoch && source.image.offset < self.image.offset
    }

    /// Returns `EPOCH-END_OFFSET-CHECKSUM`, which has the source's position, and a checksum of the result. Equal tokens mean equal plans.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Replaces the metadata folder in `log_dir`, and returns where the old one is kept. Blocks. After a crash it must be called again:
    /// the node does not start until it has completed.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] if a node runs on the directory.
    pub fn install(
        &self,
        disk: &Arc<dyn Disk>,
        log_dir: &Path,
        identity: &NodeIdentity,
    ) -> Result<PathBuf, Error> {
        let directory = Directory::open(disk.clone(), log_dir, identity, FILES_MAX, now())?;
        let installed = self.install_in(&directory, disk, identity);
        // Preserve the broker's clean shutdown marker.
        let closed = directory.close(directory.previous_broker_epoch().unwrap_or(-1));
        let kept = installed?;
        closed?;
        Ok(kept)
    }

    fn install_in(
        &self,
        directory: &Directory,
        disk: &Arc<dyn Disk>,
        identity: &NodeIdentity,
    ) -> Result<PathBuf, Error> {
        let log_dir = directory.path();
        let dir = log_dir.join(LOG_NAME);
        let marker = log_dir.join(RECOVERING);
        let kept = match kept_folder(&**disk, log_dir)? {
            Some(kept) => kept,
            None => {
                let name = FolderState::Stray.name_of(LOG_NAME);
                storage::directory::create(&**disk, &dir)?;
                let marked = storage::checkpoint::replace(&**disk, &marker, name.as_bytes());
                let kept = log_dir.join(name);
                let moved = marked.and_then(|()| disk.rename(&dir, &kept));
                moved.map_err(|err| Error::io("rename", &dir, err))?;
                kept
            }
        };
        let sync = || disk.sync_dir(log_dir).map_err(|err| Error::io("fsync", log_dir, err));
        sync()?;
        storage::directory::create(&**disk, &dir)?;
        // Remove the files of an interrupted attempt.
        for entry in disk.list(&dir).map_err(|err| Error::io("list", &dir, err))? {
            let path = dir.join(entry.name);
            disk.remove_file(&path).map_err(|err| Error::io("remove", &path, err))?;
        }
        directory.remove_from_checkpoints(&[LOG_NAME.to_owned()])?;
        if 1 < self.membership.voter_ids().count() {
            seal(&**disk, &dir)?;
            mark_several_voters(&**disk, log_dir)?;
        }
        let log =
            open_log(directory, disk.clone(), &storage::config::LogSettings::default(), HISTORY)?;
        let snapshot = SnapshotFile::write(&**disk, &dir, &self.image)?;
        log.continue_after(snapshot.id())?;
        log.flush()?;
        let term = u64::from(self.image.epoch.unsigned_abs());
        // This index is above every index of an earlier Raft log, as in a takeover.
        let applied = Some(log_id(term, (term << 32) + self.image.offset.unsigned_abs()));
        let base = LogBase {
            applied,
            membership: StoredMembership::new(applied, self.membership.clone()),
            end_offset: snapshot.end_offset,
        };
        // Every earlier Raft log counts as replaced. A chosen voter's own identity is one generation higher, and wins at its first message.
        let generation = identity::generation_in(term);
        let unknown =
            identity::LogIdentity { generation: generation - 1, directory: uuid::Uuid::nil() };
        let own = identity::LogIdentity { generation, directory: directory.id() };
        let ids = self.membership.voter_ids().chain(self.former.iter().copied());
        let mut table: identity::IdentityTable =
            ids.take(TABLE_MAX - 1).map(|id| (id, unknown)).collect();
        table.insert(identity.node_id, own);
        KnownIdentities { own: Some(own), table }.write(&**disk, &dir)?;
        let owner = owner(identity.node_id, &identity.cluster_id);
        RaftLog::seed(disk.clone(), &dir, &owner, &base, &Vote::new(term, identity.node_id))?;
        log.close()?;
        sync()?;
        disk.remove_file(&marker).map_err(|err| Error::io("remove", &marker, err))?;
        sync()?;
        Ok(kept)
    }
}

/// The node's own metadata folder. After an interrupted recovery, it is the one that was set aside.
///
/// # Errors
///
/// Fails if `log_dir` cannot be read.
pub fn own_folder(disk: &dyn Disk, log_dir: &Path) -> Result<PathBuf, Error> {
    Ok(kept_folder(disk, log_dir)?.unwrap_or_else(|| log_dir.join(LOG_NAME)))
}

/// The voters that `source` names. There are none at `kraft.version` 0.
pub fn recorded_voters(source: &RecoverySource) -> &[VoterNode] {
    source.image.voter_nodes()
}

/// The registered brokers of `source` that cannot report their logs: those of Apache Kafka, and of earlier releases.
pub fn brokers_without_reports(source: &RecoverySource) -> Vec<i32> {
    let brokers = source.image.brokers.values();
    let without = brokers.filter(|it| !it.features.contains_key(recovery::FEATURE));
    without.map(|it| it.id).collect()
}

fn kept_folder(disk: &dyn Disk, log_dir: &Path) -> Result<Option<PathBuf>, Error> {
    let name = read_file(disk, &log_dir.join(RECOVERING))?;
    let name = name.and_then(|it| String::from_utf8(it).ok());
    let kept = name.filter(|it| it.starts_with(LOG_NAME)).map(|it| log_dir.join(it));
    Ok(kept.filter(|it| disk.list(it).is_ok()))
}

/// Returns an image that is safe to continue from, however stale `source` is. An open metadata transaction is left out.
fn jump_ahead(source: &ClusterImage, round: u8) -> Result<ClusterImage, Error> {
    let too_high = || {
        Error::Setup("an epoch or an offset of this source is too high for a recovery".to_owned())
    };
    let mut records = source.records();
    for record in &mut records {
        match record {
            MetadataRecord::RegisterBroker(broker) => broker.fenced = true,
            MetadataRecord::Partition(partition) => {
                for epoch in [&mut partition.leader_epoch, &mut partition.partition_epoch] {
                    *epoch = epoch
                        .checked_add(PARTITION_JUMP * i32::from(round))
                        .ok_or_else(too_high)?;
                }
                // Without an ISR, the controller elects the replica with the best log.
                partition.isr = match partition.replicas[..] {
                    [only] => vec![only],
                    _ => Vec::new(),
                };
                partition.leader = NO_LEADER;
                partition.leader_recovery_state = 0;
                partition.eligible_leader_replicas = None;
                partition.last_known_elr = None;
            }
            _ => (),
        }
    }
    records.push(MetadataRecord::ProducerIds(ProducerIdsRecord {
        next_producer_id: source
            .next_producer_id()
            .checked_add(PRODUCER_ID_JUMP * i64::from(round))
            .ok_or_else(too_high)?,
        ..source.producer_ids.clone().unwrap_or_default()
    }));
    if source.topic(REMOTE_METADATA_TOPIC).is_some() {
        let value = Some("true".to_owned());
        records.push(ConfigResource::all_brokers().record(KEEP_REMOTE_SEGMENTS, value).into());
    }
    let mut image = ClusterImage::empty(&source.cluster_id);
    for record in &records {
        image.replay(0, record)?;
    }
    image.epoch =
        source.epoch.max(0).checked_add(EPOCH_JUMP * i32::from(round)).ok_or_else(too_high)?;
    let offset = source.offset.checked_add(OFFSET_JUMP * i64::from(round));
    image.offset = offset.filter(|it| *it < i64::MAX / 2).ok_or_else(too_high)?;
    image.timestamp = source.timestamp;
    Ok(image)
}
