//! Producer ids. The controller gives them to a broker in blocks.
//!
//! One task requests the next block when a producer finds none. Producers wait for that task only for a while, because the controllers
//! may be away for long.

use std::{ops::Range, sync::Arc, time::Duration};

use cluster::ClusterImage;
use controller::decisions::producer_ids::RANDOM_IDS;
use tokio::sync::watch;
use tracing::warn;

use super::{BACKOFF, CONTROLLER_TIMEOUT, Host};
use crate::request::Error;

/// The longest time that a producer waits for a block. It is well below the timeouts of clients' requests.
const WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct ProducerIds(watch::Sender<RemainingIds>);

#[derive(Debug, Default)]
struct RemainingIds {
    left: Range<i64>,
    /// Whether a producer has found no id left.
    is_wanted: bool,
}

impl ProducerIds {
    fn discard_below(&self, id_min: i64) {
        self.0.send_if_modified(|block| {
            if block.left.start < id_min {
                block.left = 0..0;
            }
            false
        });
    }

    /// Returns the next id, and waits for the next block if none is left.
    async fn take(&self) -> i64 {
        let mut blocks = self.0.subscribe();
        loop {
            let mut id = None;
            self.0.send_if_modified(|block| {
                id = block.left.next();
                id.is_none() && !std::mem::replace(&mut block.is_wanted, true)
            });
            if let Some(id) = id {
                return id;
            }
            // The sender is `self`, so this does not fail.
            let _ = blocks.changed().await;
        }
    }
}

impl Host {
    /// Returns an id that no producer has had before.
    ///
    /// # Errors
    /// Fails with [`Error::CoordinatorLoading`] if the controller gives no block in time. Apache Kafka responds so too, and every client
    /// retries.
    pub async fn next_producer_id(&self) -> Result<i64, Error> {
        // The controller moves to random ids with the first block after a mirror's creation, which the mirror's start and stop request
        // through `current_image`. The rest of an older block could collide with the source's ids.
        if RANDOM_IDS.contains(&self.image().next_producer_id()) {
            self.producer_ids.discard_below(RANDOM_IDS.start);
        }
        let id = tokio::time::timeout(WAIT_MAX, self.producer_ids.take()).await;
        id.map_err(|_| Error::CoordinatorLoading)
    }

    /// Requests a block whenever one is wanted. Never returns.
    pub async fn supply_producer_ids(&self) {
        let ProducerIds(blocks) = &self.producer_ids;
        loop {
            // The sender outlives this call, so this does not fail.
            let _ = blocks.subscribe().wait_for(|block| block.is_wanted).await;
            match self.allocate_producer_ids().await {
                Ok(left) => {
                    blocks.send_modify(|block| *block = RemainingIds { left, is_wanted: false })
                }
                Err(err) => {
                    if self.should_log_fault("no producer ids") {
                        warn!(%err, "the controller gives no producer ids: new idempotent and transactional producers wait");
                    }
                    tokio::time::sleep(BACKOFF).await;
                    // Producers that still wait say so again.
                    blocks.send_modify(|block| block.is_wanted = false);
                }
            }
        }
    }

    /// Returns an image with all that the controllers had decided before this call, or `None` if no controller is active.
    ///
    /// Only a write shows that a controller is still the active one. This one costs a block of producer ids.
    pub async fn current_image(&self) -> Option<Arc<ClusterImage>> {
        let block = self.allocate_producer_ids().await.ok()?;
        let mut images = self.router().watch_image();
        let has_block = images.wait_for(|image| block.end <= image.next_producer_id());
        let image = tokio::time::timeout(CONTROLLER_TIMEOUT, has_block).await;
        Some(Arc::clone(&*image.ok()?.ok()?))
    }

    async fn allocate_producer_ids(&self) -> Result<Range<i64>, Error> {
        let allocated = self.link.allocate_producer_ids(self.node_id(), self.epoch());
        let block = allocated.await??;
        Ok(block.first..block.first + block.count)
    }
}
