//! The voters that a directory was formatted for, before its cluster first starts.
//!
//! The initial controllers are in the snapshot at offset 0, where `kafka-storage format` writes them too. `sordini storage format
//! --standalone` leaves an empty marker file instead, because the first active controller writes the voters and their endpoints itself.

use std::{io, path::Path};

use cluster::ClusterImage;
use protocol::records::control::{ControlRecord, KRaftVersionRecord, VoterNode, VotersRecord};
use storage::{directory, disk::Disk};

use crate::{
    error::Error,
    metadata::{log::LOG_NAME, snapshot::SnapshotFile},
};

const STANDALONE: &str = ".sordini_standalone";

/// A marker file beside the metadata folder, so that it survives if an operator moves the folder away.
const SEVERAL: &str = ".sordini_several_voters";

/// Records that the cluster in `log_dir` will start with this node as its only voter.
pub fn format_standalone(disk: &dyn Disk, log_dir: &Path) -> Result<(), Error> {
    let path = log_dir.join(STANDALONE);
    storage::checkpoint::replace(disk, &path, &[])
        .map_err(|source| Error::io("write", &path, source))
}

/// Records that the cluster in `log_dir` will start with these voters, at `kraft.version` 1. Creates `log_dir` if it is missing.
pub fn format_initial_controllers(
    disk: &dyn Disk,
    log_dir: &Path,
    voters: &[VoterNode],
) -> Result<(), Error> {
    let mut image = ClusterImage::empty("");
    image.offset = -1;
    image.epoch = 0;
    image.replay_control(&ControlRecord::KRaftVersion(KRaftVersionRecord {
        version: 0,
        k_raft_version: 1,
    }));
    image.replay_control(&ControlRecord::Voters(VotersRecord {
        version: 0,
        voters: voters.to_vec(),
    }));
    let dir = log_dir.join(LOG_NAME);
    directory::create(disk, &dir)?;
    SnapshotFile::write(disk, &dir, &image).map(drop)
}

/// Returns the ids of the voters that `log_dir` of node `node_id` was formatted for. There are none if it is not formatted, or if the
/// formatting named none.
pub fn formatted_voters(disk: &dyn Disk, log_dir: &Path, node_id: i32) -> Result<Vec<i32>, Error> {
    let initial = initial_controllers(disk, log_dir)?;
    if initial.is_empty() && exists(disk, &log_dir.join(STANDALONE))? {
        return Ok(vec![node_id]);
    }
    Ok(initial.iter().map(|voter| voter.voter_id).collect())
}

/// Returns the voters in the snapshot at offset 0, if there is one. Apache Kafka's `--standalone` writes a single voter there.
pub fn initial_controllers(disk: &dyn Disk, log_dir: &Path) -> Result<Vec<VoterNode>, Error> {
    let dir = log_dir.join(LOG_NAME);
    if exists(disk, &dir)?
        && let Some(first) = SnapshotFile::list(disk, &dir)?.first()
        && first.end_offset == 0
    {
        return first.voters(disk);
    }
    Ok(Vec::new())
}

/// Records that the node of `log_dir` is no longer the only voter, whatever it was formatted for.
pub(crate) fn mark_several_voters(disk: &dyn Disk, log_dir: &Path) -> Result<(), Error> {
    let path = log_dir.join(SEVERAL);
    storage::checkpoint::replace(disk, &path, &[]).map_err(|err| Error::io("write", &path, err))
}

/// Whether the node of `log_dir` has ever been one of several voters. If so, it must never start a new cluster.
pub fn has_had_other_voters(disk: &dyn Disk, log_dir: &Path) -> Result<bool, Error> {
    exists(disk, &log_dir.join(SEVERAL))
}

fn exists(disk: &dyn Disk, path: &Path) -> Result<bool, Error> {
    match disk.size(path) {
        Ok(_) => Ok(true),
        Err(err) if err.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(source) => Err(Error::io("stat", path, source)),
    }
}
