//! The members that have left a classic group, or timed out, since its last written generation.
//!
//! A coordinator that loads that generation would wait a whole session for each of them. The generation is therefore written again, with a
//! session timeout of 0 for those members. Any broker that loads it, including Apache Kafka, removes them at once and rebalances. If the
//! record left them out, the group would be loaded as stable, and their partitions would have no owner.

use protocol::records::group::GroupRecord;

use super::{ClassicContext, ClassicGroup, key};

/// The session timeout that marks a departed member in the record (ms).
const DEPARTED: i32 = 0;

/// The most departures of one generation that are written. Each record has all members, so the cost of stopping a large group would
/// otherwise be quadratic.
const DEPARTURES_MAX: usize = 32;

impl ClassicGroup {
    /// Writes the members that have departed in this decision, unless the decision already writes a newer generation.
    pub(super) fn write_departures(&mut self, ctx: &mut ClassicContext<'_>) {
        let is_last = ctx.effects.append.is_empty();
        let Some(written) = self.written.as_deref_mut().filter(|_| is_last) else {
            return;
        };
        let mut known_count = 0;
        let mut has_new = false;
        for member in &mut written.members {
            if member.session_timeout == DEPARTED {
                known_count += 1;
            } else if !self.members.contains_key(&*member.member_id) {
                member.session_timeout = DEPARTED;
                has_new = true;
            }
        }
        if has_new && known_count < DEPARTURES_MAX {
            ctx.effects.append.push(GroupRecord::GroupMetadata {
                key: key(&ctx.group_id),
                value: Some(written.clone()),
            });
        }
    }
}
