//! The invariants of a partition's role, which debug builds assert before the high watermark moves.

use std::sync::atomic::Ordering;

use super::{NEVER, Partition, Role};

impl Partition {
    /// The caller holds the partition's lock.
    #[track_caller]
    pub(super) fn assert_invariants(&self, role: &Role) {
        if !cfg!(debug_assertions) {
            return;
        }
        let name = &self.name;
        let leadership = self.leadership();
        let led_since = self.led_since.load(Ordering::SeqCst);
        if let Role::Follower = role {
            debug_assert!(
                led_since == NEVER,
                "{name} follows, but acknowledges writes since epoch {led_since}"
            );
            return;
        }
        debug_assert!(
            leadership.leader == self.node_id,
            "{name} leads on node {} despite {leadership:?}",
            self.node_id
        );
        debug_assert!(
            led_since <= leadership.leader_epoch,
            "{name} leads since epoch {led_since}, after {leadership:?}"
        );
        debug_assert!(
            matches!(role, Role::Alone) == (leadership.replicas == [self.node_id]),
            "{name} is {role:?} despite {leadership:?}"
        );
        if let Role::Leader(leader) = role {
            leader.assert_invariants(&leadership.replicas, &leadership.isr);
        }
    }
}
