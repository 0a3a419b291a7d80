//! A leader's part in a planned [change of leader](controller::decisions::handovers).

use std::sync::Arc;

use super::Partition;

/// The partition [is being handed over](Partition::is_handing_over) until this is dropped. A partition has one handover at a time.
#[derive(Debug)]
pub struct Handover {
    partition: Arc<Partition>,
    /// Records below this offset may have been acknowledged by the leader alone.
    acknowledged_end: i64,
}

impl Handover {
    pub fn begin(partition: Arc<Partition>) -> Self {
        Self { acknowledged_end: partition.early_acks.pause(), partition }
    }

    /// Returns whether each replica that may lead next has all acknowledged records.
    pub fn is_drained(&self) -> bool {
        let end = self.acknowledged_end;
        if end <= self.partition.high_watermark() {
            return true;
        }
        // The high watermark does not move while the ISR is below its minimum, so the followers' positions decide.
        let Ok(role) = self.partition.lock() else { return true };
        role.follower_tracker()
            .is_none_or(|tracker| tracker.replicated_end_offset(end) == Some(end))
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.partition.early_acks.unpause();
        self.partition.watermarks.wake_high();
    }
}
