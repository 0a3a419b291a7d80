//! `quorum-state`, the file in which a controller of Apache Kafka keeps its epoch and its vote.
//!
//! sordini writes it whenever Apache Kafka may run on the directory next, so that both honor the same votes.
//!
//! While one of several voters has a Raft log, its vote and its acknowledged entries are there, and its metadata log may lag. The file is
//! then sealed: it has a version that Apache Kafka refuses, and is otherwise unchanged.

use std::path::Path;

use serde_json::{Map, Value, json};
use storage::disk::Disk;

use crate::{error::Error, quorum::types::NodeId};

const NAME: &str = "quorum-state";

const VERSION: &str = "data_version";
/// The version of a sealed file. No release of Apache Kafka reads it.
const SEALED_VERSION: i64 = -1;
/// The key under which a sealed file has its real version, or null if there was no file.
const REAL_VERSION: &str = "sordini_data_version";
const NOTICE: &str = "sordini_notice";

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct QuorumState {
    pub(crate) epoch: u64,
    /// The voters of a static quorum. The list is empty at `kraft.version` 1.
    pub(crate) voters: Vec<NodeId>,
}

impl QuorumState {
    /// Reads the file, or returns `None` if `dir` has none.
    pub(crate) fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<QuorumState>, Error> {
        let state = read(disk, dir)?.filter(|it| it.get(REAL_VERSION) != Some(&Value::Null));
        let Some(state) = state.map(Value::Object) else {
            return Ok(None);
        };
        let voters = state["currentVoters"].as_array().into_iter().flatten();
        let mut voters: Vec<NodeId> =
            voters.filter_map(|it| it["voterId"].as_i64()?.try_into().ok()).collect();
        voters.sort_unstable();
        let epoch = state["leaderEpoch"].as_i64().and_then(|it| i32::try_from(it).ok());
        Ok(Some(QuorumState {
            epoch: epoch.map_or(0, |it| u64::try_from(it).unwrap_or(0)),
            voters,
        }))
    }

    /// Replaces the file of node `own`, which has voted for `candidate` in this epoch. Every Apache Kafka release reads version 0.
    pub(crate) fn write(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        own: NodeId,
        candidate: NodeId,
    ) -> Result<(), Error> {
        // Apache Kafka would take a vote for itself as a candidacy, and could lead a second time in that epoch.
        let (epoch, voted) =
            if candidate == own { (self.epoch + 1, -1) } else { (self.epoch, candidate) };
        let state = json!({
            "clusterId": "",
            "leaderId": -1,
            "leaderEpoch": epoch,
            "votedId": voted,
            "appliedOffset": 0,
            "currentVoters": Vec::from_iter(self.voters.iter().map(|id| json!({ "voterId": id }))),
            "data_version": 0,
        });
        write(disk, dir, &state)
    }
}

/// Keeps Apache Kafka from starting on the metadata folder `dir`.
pub(crate) fn seal(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let mut state = read_unless_damaged(disk, dir)?.unwrap_or_default();
    if state.contains_key(REAL_VERSION) {
        return Ok(());
    }
    let real = state.insert(VERSION.to_owned(), SEALED_VERSION.into());
    state.insert(REAL_VERSION.to_owned(), real.unwrap_or_default());
    let notice = "sordini has this directory. Run `sordini migrate revert` before you start Apache Kafka. Do not edit or remove this file";
    state.insert(NOTICE.to_owned(), notice.into());
    write(disk, dir, &state.into())
}

/// Undoes [`seal`], if the file is sealed.
pub(crate) fn unseal(disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
    let mut state = read_unless_damaged(disk, dir)?.unwrap_or_default();
    state.remove(NOTICE);
    match state.remove(REAL_VERSION) {
        None => Ok(()),
        Some(Value::Null) => {
            let path = dir.join(NAME);
            let removed = disk.remove_file(&path).and_then(|()| disk.sync_dir(dir));
            removed.map_err(|err| Error::io("remove", &path, err))
        }
        Some(real) => {
            state.insert(VERSION.to_owned(), real);
            write(disk, dir, &state.into())
        }
    }
}

pub(crate) fn is_sealed(disk: &dyn Disk, dir: &Path) -> Result<bool, Error> {
    Ok(read_unless_damaged(disk, dir)?.is_some_and(|it| it.contains_key(REAL_VERSION)))
}

/// Treats a damaged file as missing: a node with a Raft log does not depend on it.
fn read_unless_damaged(disk: &dyn Disk, dir: &Path) -> Result<Option<Map<String, Value>>, Error> {
    match read(disk, dir) {
        Err(Error::Setup(_)) => Ok(None),
        read => read,
    }
}

fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<Map<String, Value>>, Error> {
    let path = dir.join(NAME);
    let parse = |bytes: Vec<u8>| {
        serde_json::from_slice(&bytes)
            .map_err(|err| Error::Setup(format!("{}: {err}", path.display())))
    };
    read_file(disk, &path)?.map(parse).transpose()
}

/// Reads a whole small file, or returns `None` if it does not exist.
pub(crate) fn read_file(disk: &dyn Disk, path: &Path) -> Result<Option<Vec<u8>>, Error> {
    storage::checkpoint::read(disk, path).map_err(|err| Error::io("read", path, err))
}

fn write(disk: &dyn Disk, dir: &Path, state: &Value) -> Result<(), Error> {
    let path = dir.join(NAME);
    let written = storage::checkpoint::replace(disk, &path, state.to_string().as_bytes());
    written.map_err(|err| Error::io("write", &path, err))
}
