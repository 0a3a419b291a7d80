//! A leader's part in a planned [change of leader](controller::decisions::handovers).

use std::sync::Arc;

use super::Partition;

/// The partition [is being handed over](Partition::is_handing_over) until this is dropped. A partition has one handover at a time.
#[derive(Debug)]
pub struct Handover(Drain);

/// The wait until the ISR has all records that the leader has acknowledged by itself.
#[derive(Debug)]
pub struct Drain {
    partition: Arc<Partition>,
    /// Records below this offset may have been acknowledged by the leader alone.
    acknowledged_end: i64,
}

impl Handover {
    pub fn begin(partition: Arc<Partition>) -> Self {
        partition.early_acks.pause();
        Self(Drain::begin(partition))
    }

    pub fn is_drained(&self) -> bool {
        self.0.is_complete()
    }
}

impl Drain {
    /// The caller must have stopped early acknowledgements, by a flag that is stored and loaded with `SeqCst`. An append raises the
    /// acknowledged end before its request reads that flag. So either this call sees the append, or that request sees the flag.
    pub fn begin(partition: Arc<Partition>) -> Self {
        Self { acknowledged_end: partition.early_acks.end(), partition }
    }

    /// Returns whether each replica that may lead next has all acknowledged records.
    pub fn is_complete(&self) -> bool {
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
        self.0.partition.early_acks.unpause();
        self.0.partition.watermarks.wake_high();
    }
}
