//! The part of the metadata log that a controller has seen committed while it waits for the takeover.
//!
//! The node follows the active controller by Fetch, but does not append to its own log. A takeover relies on the other voters' logs for the
//! records that were committed meanwhile, and a log that was restored from a backup lacks them.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use parking_lot::Mutex;
use storage::disk::Disk;

use super::quorum_state::read_file;
use crate::{error::Error, metadata::ImageChannel, quorum::types::MetadataPosition};

/// A file beside the metadata folder, so that it survives if an operator replaces the folder. It has one line: `CLUSTER EPOCH END_OFFSET`.
const NAME: &str = ".sordini_committed";

pub(crate) struct CommittedMetadata {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    cluster_id: String,
    saved: Mutex<MetadataPosition>,
    images: OnceLock<Arc<ImageChannel>>,
}

impl CommittedMetadata {
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        log_dir: &Path,
        cluster_id: &str,
    ) -> Result<CommittedMetadata, Error> {
        let path = log_dir.join(NAME);
        let text = String::from_utf8(read_file(&*disk, &path)?.unwrap_or_default());
        let saved = text.ok().and_then(|text| parse(&text, cluster_id));
        Ok(CommittedMetadata {
            disk,
            path,
            cluster_id: cluster_id.to_owned(),
            saved: Mutex::new(saved.unwrap_or_default()),
            images: OnceLock::new(),
        })
    }

    /// Treats everything that is published to `images` as committed from now on.
    pub(crate) fn follow(&self, images: Arc<ImageChannel>) {
        let _ = self.images.set(images);
    }

    /// Returns the end of the metadata that this process has fetched.
    pub(crate) fn fetched(&self) -> MetadataPosition {
        let image = self.images.get().map(|images| images.current());
        image.map_or_else(MetadataPosition::default, |image| MetadataPosition {
            epoch: u64::try_from(image.epoch).unwrap_or(0),
            end_offset: image.offset + 1,
        })
    }

    /// Works like [`Self::fetched`], but also counts the position that was saved before a restart.
    pub(crate) fn position(&self) -> MetadataPosition {
        let (saved, fetched) = (*self.saved.lock(), self.fetched());
        MetadataPosition {
            epoch: saved.epoch.max(fetched.epoch),
            end_offset: saved.end_offset.max(fetched.end_offset),
        }
    }

    /// Writes the position to disk if it has moved, and returns it. Blocks. Only one task calls it.
    pub(crate) fn save(&self) -> Result<MetadataPosition, Error> {
        let position = self.position();
        if position != *self.saved.lock() {
            let line = format!("{} {} {}\n", self.cluster_id, position.epoch, position.end_offset);
            let written = storage::checkpoint::replace(&*self.disk, &self.path, line.as_bytes());
            written.map_err(|err| Error::io("write", &self.path, err))?;
            *self.saved.lock() = position;
        }
        Ok(position)
    }
}

/// Whether a log that ends at `log` can have everything up to `committed`. A later epoch does not make up for missing offsets.
pub(crate) fn covers(log: MetadataPosition, committed: MetadataPosition) -> bool {
    committed.epoch <= log.epoch && committed.end_offset <= log.end_offset
}

fn parse(text: &str, cluster_id: &str) -> Option<MetadataPosition> {
    let numbers = text.trim_end().strip_prefix(cluster_id)?.strip_prefix(' ')?;
    let (epoch, end_offset) = numbers.split_once(' ')?;
    Some(MetadataPosition { epoch: epoch.parse().ok()?, end_offset: end_offset.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use cluster::ClusterImage;
    use storage::disk;

    use super::*;

    #[test]
    fn what_was_fetched_is_known_after_a_restart_in_the_same_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let open =
            |cluster_id| CommittedMetadata::open(disk::real(), dir.path(), cluster_id).unwrap();
        let mut image = ClusterImage::empty("a");
        image.epoch = 3;
        image.offset = 59;
        let committed = open("a");
        committed.follow(Arc::new(ImageChannel::new(Arc::new(image))));
        let seen = committed.save().unwrap();
        assert_eq!((seen.epoch, seen.end_offset), (3, 60));
        assert_eq!(open("a").position(), seen);
        assert_eq!(open("b").position(), MetadataPosition::default());
    }
}
