//! A node's record of the cluster that it found by ZooKeeper, so that its later starts need no ZooKeeper.

use std::path::Path;

use serde::{Deserialize, Serialize};
use storage::{checkpoint, disk::Disk, error::Error};
use tracing::warn;
use uuid::Uuid;

/// JSON, in the metadata directory.
const FILE: &str = ".sordini_zookeeper";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Membership {
    /// See [`Cluster`](super::brokers::Cluster).
    pub(super) incarnation: Uuid,
    /// The port of the controller listener.
    pub(super) port: u16,
    /// Empty on the node that began the cluster.
    pub(super) bootstrap_servers: Vec<String>,
}

impl Membership {
    /// A node also starts without the file, because its metadata names the voters.
    pub(super) fn read(disk: &dyn Disk, dir: &Path) -> Option<Self> {
        let path = dir.join(FILE);
        let content = checkpoint::read(disk, &path).transpose()?;
        let parsed = content.and_then(|it| Ok(serde_json::from_slice(&it)?));
        let warn = |err| warn!("cannot read {}: {err}", path.display());
        parsed.map_err(warn).ok()
    }

    pub(super) fn write(&self, disk: &dyn Disk, dir: &Path) -> Result<(), Error> {
        let path = dir.join(FILE);
        let write = || checkpoint::replace(disk, &path, &serde_json::to_vec(self)?);
        write().map_err(|source| Error::Io { op: "write", path, source })
    }
}
