//! The wait for the controller's newest metadata, before a request is refused for an unknown topic or partition.
//!
//! A client can learn of a new topic from one broker before its leader has applied the record, and some clients do not retry. All waiting
//! requests share one round trip to the controller at a time, so a topic that does not exist stays cheap to refuse.

use std::time::{Duration, Instant};

use tokio::{sync::Mutex, time::timeout};

use crate::broker::{Broker, handovers};

/// After this time a request is served from the metadata that the broker has.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct MetadataBarrier {
    /// The broker has applied all that the controller had decided at this time. The lock is held during a round trip.
    current_at: Mutex<Option<Instant>>,
}

impl Broker {
    /// Whether a wait for the [newest metadata](Self::wait_for_newest_metadata) can bring further topics.
    pub(crate) fn may_lack_new_topics(&self) -> bool {
        if self.link().is_alone() {
            self.applied_image().offset < self.image().offset
        } else {
            !self.is_cut_off()
        }
    }

    /// Waits until the partitions have applied all that the controller had decided at `received_at`, or until the timeout.
    pub(crate) async fn wait_for_newest_metadata(&self, received_at: Instant) {
        let wait = async {
            let mut current_at = self.membership.barrier.current_at.lock().await;
            if current_at.is_some_and(|at| received_at < at) {
                return;
            }
            let began = Instant::now();
            let offset = handovers::controller_offset(self).await;
            let offset = offset.unwrap_or_else(|| self.image().offset);
            self.partitions().wait_for_metadata_offset(offset).await;
            *current_at = Some(began);
        };
        // The box keeps the call to the controller out of the future of every request.
        let _ = Box::pin(timeout(TIMEOUT, wait)).await;
    }
}
