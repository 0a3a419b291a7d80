//! Partition logs that are on a node's disks when it starts. They prove that its cluster has had metadata.
//!
//! A new cluster would not know their topics. Every log would become a stray, and clients would find the cluster empty.

use std::{fmt, path::PathBuf, sync::Arc};

use cluster::ClusterImage;
use storage::directory::{Directory, FolderState};

use crate::{error::Error, metadata::log::TOPIC};

/// The partition logs on a node's disks, each with its directory and its name. There is at least one.
pub(crate) struct ExistingLogs(Vec<(Arc<Directory>, String)>);

impl ExistingLogs {
    pub(crate) fn find(directories: &[Arc<Directory>]) -> Result<Option<Self>, Error> {
        let mut logs = Vec::new();
        for directory in directories {
            let found = directory.logs()?.into_iter();
            let live =
                found.filter(|it| it.state == FolderState::Live && topic_of(&it.name) != TOPIC);
            logs.extend(live.map(|it| (Arc::clone(directory), it.name)));
        }
        Ok((!logs.is_empty()).then_some(Self(logs)))
    }

    /// Returns the error message that says why no new cluster starts, and what the operator can do. `missing` says where the metadata was
    /// expected.
    pub(crate) fn refusal(&self, missing: &str) -> String {
        format!(
            "this node has {self}, but {missing}: no new cluster begins over them, because it would not know their topics. Mount \
             the disk with the metadata, or put the folder {TOPIC}-0 back. For a new cluster, name other directories in log.dirs"
        )
    }

    /// Whether one of the logs belongs to a topic of this cluster.
    fn belong_to(&self, image: &ClusterImage) -> bool {
        self.0.iter().any(|(directory, name)| {
            image.topic(topic_of(name)).is_some_and(|topic| {
                // A damaged file is reported when the log is opened.
                let id = directory.topic_id(name).ok().flatten();
                id.is_none_or(|id| id == topic.id)
            })
        })
    }
}

impl fmt::Display for ExistingLogs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths = self.0.iter().map(|(dir, name)| dir.path().join(name));
        let first: PathBuf = paths.min().unwrap_or_default();
        let count = self.0.len();
        write!(f, "partition logs ({count}, such as {})", first.display())
    }
}

/// Checks the logs of a node that is only a broker against the controllers' current metadata, before the broker registers.
///
/// # Errors
///
/// [`Error::Setup`] if there are logs, and the cluster knows neither this broker nor the topic of any of them. The controllers
/// have then lost their metadata and started a new cluster under the same cluster id.
pub fn check_logs_belong_to(
    image: &ClusterImage,
    node_id: i32,
    directories: &[Arc<Directory>],
) -> Result<(), Error> {
    if image.brokers.contains_key(&node_id) {
        return Ok(());
    }
    match ExistingLogs::find(directories)? {
        Some(logs) if !logs.belong_to(image) => Err(Error::Setup(format!(
            "this broker has {logs}, but the controllers know neither node {node_id} nor any of these topics. If they have lost \
             their metadata, stop them and put their folders {TOPIC}-0 back. To join as a new broker, name other directories in \
             log.dirs. No log has been changed"
        ))),
        _ => Ok(()),
    }
}

fn topic_of(log: &str) -> &str {
    log.rsplit_once('-').map_or(log, |(topic, _)| topic)
}
