//! The classic group's side of the migration to and from the consumer protocol.

use std::sync::Arc;

use bytes::Bytes;

use super::ClassicGroup;
use crate::{Env, group::GroupCoordinator};

/// A classic member, as the conversion to the consumer protocol reads it.
pub(crate) struct MigratingMember<'a, P> {
    pub(crate) id: &'a Arc<str>,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) client_id: &'a str,
    pub(crate) client_host: &'a str,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// The name and the metadata of each protocol, in order of preference.
    pub(crate) protocols: P,
    /// The member's metadata for the group's protocol, or for its preferred protocol if the group has none yet.
    pub(crate) metadata: &'a Bytes,
    pub(crate) assignment: &'a Bytes,
}

impl ClassicGroup {
    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    pub(crate) fn migrating_members(
        &self,
    ) -> impl Iterator<Item = MigratingMember<'_, impl Iterator<Item = (&str, &Bytes)>>> {
        static NOTHING: Bytes = Bytes::new();
        self.members.iter().map(|(id, member)| {
            let chosen = self.protocol.as_deref();
            let chosen = chosen.and_then(|protocol| member.metadata(protocol));
            let first = || member.protocols_with_metadata().next().map(|(_, metadata)| metadata);
            MigratingMember {
                id,
                instance_id: member.instance_id.as_deref(),
                client_id: member.client_id(),
                client_host: member.client_host(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                protocols: member.protocols_with_metadata(),
                metadata: chosen.or_else(first).unwrap_or(&NOTHING),
                assignment: &member.assignment,
            }
        })
    }
}

impl GroupCoordinator {
    /// Starts the sessions in a group that was just downgraded from the consumer protocol. With `rebalance`, the members must rejoin.
    pub(crate) fn on_downgraded(&mut self, group_id: &str, rebalance: bool, env: &mut Env<'_>) {
        let Some((group, mut ctx)) = self.classic_group(group_id, env) else {
            return;
        };
        for (id, member) in &group.members {
            ctx.renew_session(id, member.session_timeout_ms);
        }
        if rebalance {
            // No request is waiting yet, so this produces no response and no record.
            group.prepare_rebalance(&mut ctx, None, "it has come from the consumer protocol");
        }
    }
}
