//! The newest cluster image, which can be read without a lock, or watched.
//!
//! Metadata never goes backwards. A controller gets the same log from Raft and by Fetch, and the newer image is published.
//! `ImageChannel::publish` refuses an image from a diverging log, and the node then stops.

use std::sync::Arc;

use arc_swap::ArcSwap;
use cluster::ClusterImage;
use tokio::sync::watch;

use crate::error::Error;

/// The channel in which a node publishes its cluster images.
#[derive(Debug)]
pub struct ImageChannel {
    current: ArcSwap<ClusterImage>,
    changes: watch::Sender<Arc<ClusterImage>>,
}

impl ImageChannel {
    pub(crate) fn new(image: Arc<ClusterImage>) -> ImageChannel {
        ImageChannel { current: ArcSwap::new(image.clone()), changes: watch::Sender::new(image) }
    }

    /// Returns the newest image. An image never changes, so call again for a newer one.
    pub fn current(&self) -> Arc<ClusterImage> {
        self.current.load_full()
    }

    pub fn watch(&self) -> watch::Receiver<Arc<ClusterImage>> {
        self.changes.subscribe()
    }

    /// Publishes `image`, unless it is older than the newest. A controller has two sources of the log: Raft, and Fetch while it observes.
    ///
    /// # Errors
    ///
    /// Fails if `image` and the newest image cannot come from the same log. Nothing is published, and the node must stop.
    pub(crate) fn publish(&self, image: Arc<ClusterImage>) -> Result<(), Error> {
        let mut result = Ok(());
        self.changes.send_if_modified(|newest| {
            let precedes = |a: &ClusterImage, b: &ClusterImage| {
                a.epoch < b.epoch && 0 <= b.offset && b.offset <= a.offset
            };
            if precedes(newest, &image) || precedes(&image, newest) {
                result = Err(gone_backwards(newest, image.epoch, image.offset + 1));
                return false;
            }
            let is_newest = newest.offset <= image.offset;
            if is_newest {
                self.current.store(image.clone());
                *newest = image;
            }
            is_newest
        });
        result
    }
}

/// The error for a controllers' log that is at `end_offset` in `epoch`, and so lacks records of the image `known`.
pub(super) fn gone_backwards(known: &ClusterImage, epoch: i32, end_offset: i64) -> Error {
    Error::Corrupt(format!(
        "the cluster's metadata has gone backwards: this node has seen it committed up to offset {} in epoch {}, and the controllers' \
         log is at offset {end_offset} in epoch {epoch}. It is another cluster's, or has lost records, as after a restore from a backup. \
         This node stops, and has deleted nothing. Keep the metadata folders of all controllers, and see docs/recovery.md",
        known.offset + 1,
        known.epoch
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_of_another_history_is_refused_and_an_older_one_is_dropped() {
        let at = |epoch, offset| {
            let mut image = ClusterImage::empty("cluster");
            image.epoch = epoch;
            image.offset = offset;
            Arc::new(image)
        };
        let images = ImageChannel::new(at(3, 60));
        for (epoch, offset) in [(-1, -1), (2, 10), (3, 59)] {
            images.publish(at(epoch, offset)).unwrap();
        }
        for (epoch, offset) in [(1003, 50), (4, 60), (2, 70)] {
            let why = images.publish(at(epoch, offset)).unwrap_err().to_string();
            assert!(why.contains("has gone backwards"), "{why}");
        }
        assert_eq!((images.current().epoch, images.current().offset), (3, 60));
        images.publish(at(4, 61)).unwrap();
        assert_eq!(images.current().offset, 61);
    }
}
