//! The directory of a controller's metadata log: one of `log.dirs`, or a `metadata.log.dir` beside them that gets no partitions.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use config::Config;
use controller::{
    error::Error,
    quorum::opening::{FoundMetadata, opening},
};
use storage::{
    directory::{self, Directory},
    disk::Disk,
    properties::NodeIdentity,
};
use tracing::warn;

use super::StartError;

/// The most files for the segments and indexes of one log.
const FILES_MAX: usize = 16;

/// A node whose metadata is in one of `log.dirs` goes on there, even if `metadata.log.dir` names a directory beside them.
pub(super) fn stay_in_log_dirs(disk: &dyn Disk, config: &mut Config) {
    if config.separate_metadata_dir().is_none() {
        return;
    }
    let is_unused = matches!(has_metadata(disk, &config.metadata_log_dir), Ok(false));
    let is_home = |dir: &&PathBuf| match opening(disk, dir) {
        Ok(FoundMetadata::Ours) => true,
        // The operator has moved a damaged journal away, or restored a backup.
        Ok(FoundMetadata::Kafkas) => is_unused,
        _ => false,
    };
    if let Some(home) = config.log_dirs.iter().find(is_home) {
        warn!(
            dir = %home.display(), "metadata.log.dir is not used, because this log directory has the node's metadata"
        );
        config.metadata_log_dir = home.clone();
    }
}

/// Has a cluster begun in this directory? It need not exist.
pub(crate) fn has_metadata(disk: &dyn Disk, dir: &Path) -> Result<bool, Error> {
    if disk.size(dir).is_err_and(|err| err.kind() == io::ErrorKind::NotFound) {
        return Ok(false);
    }
    Ok(matches!(opening(disk, dir)?, FoundMetadata::Ours | FoundMetadata::Kafkas))
}

/// Returns the metadata's directory from the open log `directories`, or opens it.
pub(super) fn open(
    disk: &Arc<dyn Disk>,
    config: &Config,
    cluster_id: &str,
    directories: &[Arc<Directory>],
    now: i64,
) -> Result<Arc<Directory>, StartError> {
    let path = &config.metadata_log_dir;
    if let Some(open) = directories.iter().find(|it| it.path() == path) {
        return Ok(Arc::clone(open));
    }
    let identity = NodeIdentity { cluster_id: cluster_id.to_owned(), node_id: config.node_id };
    directory::create(&**disk, path)?;
    let opened = Directory::open(Arc::clone(disk), path, &identity, FILES_MAX, now)?;
    Ok(Arc::new(opened))
}
