//! A leader's part in a planned [change of leader](controller::decisions::handovers).

use std::sync::{Arc, atomic::Ordering::SeqCst};

use super::{Isolation, Partition, Role};
use crate::watermark::Waiter;

/// While it exists, the partition [is handed over](Partition::is_handed_over). A partition has one at a time.
#[derive(Debug)]
pub struct Handover {
    partition: Arc<Partition>,
    /// Records below this offset may have been acknowledged by the leader alone.
    acknowledged_end: i64,
}

impl Handover {
    pub fn begin(partition: Arc<Partition>) -> Self {
        // An append raises `acknowledged_end` before its caller reads the flag. So either this sees the append, or that sees the flag.
        partition.has_handover.store(true, SeqCst);
        Self { acknowledged_end: partition.acknowledged_end.load(SeqCst), partition }
    }

    /// Whether each replica that may lead next has all acknowledged records.
    pub fn is_drained(&self) -> bool {
        let end = self.acknowledged_end;
        if end <= self.partition.high_watermark() {
            return true;
        }
        // The high watermark does not move while the ISR is below its minimum.
        match self.partition.lock().as_deref() {
            Ok(Role::Leader(leader)) => leader.committed(end) == Some(end),
            Ok(Role::Alone | Role::Follower) | Err(_) => true,
        }
    }
}

impl Drop for Handover {
    fn drop(&mut self) {
        self.partition.has_handover.store(false, SeqCst);
        self.partition.high_watermark.wake();
    }
}

#[doc(hidden)]
impl Partition {
    /// Whether another replica is about to lead. This broker must then acknowledge no record that the ISR lacks.
    pub fn is_handed_over(&self) -> bool {
        self.has_handover.load(SeqCst) && self.leadership().leader == self.node_id
    }

    /// Returns when the partition has another leader, or its handover was given up.
    pub async fn wait_for_handover(self: &Arc<Self>) {
        let waiter = Arc::new(Waiter::default());
        let _listening = self.listen(Isolation::ReadUncommitted, &waiter);
        while self.is_handed_over() {
            waiter.woken().await;
        }
    }
}
