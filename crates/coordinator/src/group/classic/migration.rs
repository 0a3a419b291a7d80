//! The classic group's side of the migration to and from the consumer protocol.

use std::sync::Arc;

use bytes::Bytes;

use super::ClassicGroup;
use crate::{Env, group::GroupCoordinator};

/// A view of a member for conversion to another group type.
pub(in crate::group) struct Portrait<'a, P> {
    pub(in crate::group) id: &'a Arc<str>,
    pub(in crate::group) instance_id: Option<&'a str>,
    pub(in crate::group) client_id: &'a str,
    pub(in crate::group) client_host: &'a str,
    pub(in crate::group) rebalance_timeout_ms: i32,
    pub(in crate::group) session_timeout_ms: i32,
    /// Name and metadata, the one it likes best first.
    pub(in crate::group) protocols: P,
    /// Its metadata for the group's protocol, or for its preferred protocol if the group has none yet.
    pub(in crate::group) metadata: &'a Bytes,
    pub(in crate::group) assignment: &'a Bytes,
}

impl ClassicGroup {
    pub(in crate::group) fn generation(&self) -> i32 {
        self.generation
    }

    pub(in crate::group) fn portraits(
        &self,
    ) -> impl Iterator<Item = Portrait<'_, impl Iterator<Item = (&str, &Bytes)>>> {
        static NOTHING: Bytes = Bytes::new();
        self.members.iter().map(|(id, member)| {
            let chosen = self.protocol.as_deref();
            let chosen = chosen.and_then(|protocol| member.metadata(protocol));
            let first = || member.offers().next().map(|(_, metadata)| metadata);
            Portrait {
                id,
                instance_id: member.instance_id.as_deref(),
                client_id: member.client_id(),
                client_host: member.client_host(),
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                protocols: member.offers(),
                metadata: chosen.or_else(first).unwrap_or(&NOTHING),
                assignment: &member.assignment,
            }
        })
    }
}

impl GroupCoordinator {
    /// A group has come from the consumer protocol. Its members are minded from now on, and called if it has to be
    /// assigned anew.
    pub(in crate::group) fn classic_adopted(
        &mut self,
        group_id: &str,
        rebalance: bool,
        env: &mut Env<'_>,
    ) {
        let Some((group, mut turn)) = self.classic(group_id, env) else {
            return;
        };
        for (id, member) in &group.members {
            turn.expect(id, member.session_timeout_ms);
        }
        if rebalance {
            // No request is waiting yet, so this produces no response and no record.
            group.prepare_rebalance(&mut turn, None, "it has come from the consumer protocol");
        }
    }
}
