//! The wait of a write with `acks=1` for a handover, which is a planned change of its partition's leader.
//!
//! A batch that is appended during a handover may or may not reach the next leader. A success could therefore lose it, and an error could
//! make the producer write it twice. So the request waits before its append, and the producer learns of the next leader as soon as there is
//! one.

use std::sync::Arc;

use replication::partition::Partition;

use super::{Acks, ResolvedRequest};

impl ResolvedRequest {
    /// Returns a partition whose handover this request must wait for. This costs one atomic load for each partition.
    pub(super) fn partition_in_handover(&self) -> Option<&Arc<Partition>> {
        if self.acks != Acks::Leader {
            return None;
        }
        self.target_partitions().find(|partition| partition.is_handing_over())
    }

    /// Waits until no partition of the request is being handed over, or until the request times out.
    pub(super) async fn wait_for_handovers(&mut self) {
        while let Some(partition) = self.partition_in_handover().cloned() {
            let handover = partition.wait_for_handover();
            if tokio::time::timeout_at(self.deadline.into(), handover).await.is_err() {
                return;
            }
        }
    }
}
