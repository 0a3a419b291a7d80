//! The voters and learners of the quorum, with their addresses (pure).
//!
//! The ids come from Raft's membership, or from the configuration until the node has one. An address comes from the first of these that
//! has one: the membership, `controller.quorum.voters`, the metadata, the initial controllers.
//!
//! After the first change of the voters the membership has all addresses, and `controller.quorum.voters` is ignored.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{address::host_and_port, records::control::VoterNode};

use crate::quorum::{
    node::QuorumSettings,
    types::{Membership, NodeId, is_dynamic, membership_of},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct VoterSet {
    /// The voters: two sets while they change, and none on a new observer. A joint majority is a majority of each set.
    pub(crate) sets: Vec<BTreeSet<NodeId>>,
    /// The `host:port` of each voter and learner. An unknown address is empty.
    pub(crate) addresses: BTreeMap<NodeId, String>,
    /// Whether the voters may differ from the configured ones.
    pub(crate) is_dynamic: bool,
}

impl VoterSet {
    /// The voters according to the configuration alone.
    pub(crate) fn configured(settings: &QuorumSettings) -> VoterSet {
        let ids: Vec<NodeId> = if settings.voters.is_empty() {
            settings.initial.iter().map(|it| it.voter_id).collect()
        } else {
            settings.voters.keys().copied().collect()
        };
        let membership = (!ids.is_empty()).then(|| membership_of(ids));
        VoterSet::new(settings, &membership.unwrap_or_default(), &[])
    }

    /// Builds the voter set of Raft's `membership`. `recorded` are the voters in the metadata.
    pub(crate) fn new(
        settings: &QuorumSettings,
        membership: &Membership,
        recorded: &[VoterNode],
    ) -> VoterSet {
        let listed = |id: NodeId| {
            let mut voters = recorded.iter().chain(&settings.initial);
            address_of(voters.find(|it| it.voter_id == id)?, settings)
        };
        let addresses = membership.nodes().map(|(id, node)| {
            let own = Some(node.addr.clone()).filter(|it| !it.is_empty());
            let address = own.or_else(|| settings.voters.get(id).cloned());
            (*id, address.or_else(|| listed(*id)).unwrap_or_default())
        });
        let sets = membership.get_joint_config().clone();
        VoterSet {
            addresses: addresses.collect(),
            is_dynamic: sets.is_empty() || is_dynamic(membership),
            sets,
        }
    }

    pub(crate) fn ids(&self) -> BTreeSet<NodeId> {
        self.sets.iter().flatten().copied().collect()
    }

    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.sets.iter().any(|set| set.contains(&id))
    }

    /// Whether the voters for which `counts` holds are a majority.
    pub(crate) fn is_majority(&self, counts: impl Fn(NodeId) -> bool) -> bool {
        let has_majority =
            |set: &BTreeSet<NodeId>| set.len() < 2 * set.iter().filter(|id| counts(**id)).count();
        !self.sets.is_empty() && self.sets.iter().all(has_majority)
    }
}

/// Returns the `host:port` of the listener by which this node reaches a voter.
pub(crate) fn address_of(voter: &VoterNode, settings: &QuorumSettings) -> Option<String> {
    let mut endpoints = voter.endpoints.iter();
    let endpoint =
        endpoints.find(|it| settings.listener.as_ref().is_none_or(|name| *name == it.name))?;
    Some(host_and_port(&endpoint.host, endpoint.port.into()))
}

#[cfg(test)]
mod tests {
    use protocol::records::control::VoterEndpoint;

    use super::*;
    use crate::quorum::types::dynamic_membership;

    #[test]
    fn addresses_come_from_the_membership_then_the_configuration_then_the_metadata() {
        let settings = QuorumSettings {
            voters: [(1, "file:1".to_owned())].into(),
            ..QuorumSettings::default()
        };
        let recorded = [1, 2].map(|voter_id| VoterNode {
            voter_id,
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: "::1".to_owned(),
                port: 2,
            }],
            ..VoterNode::default()
        });
        let addresses = |membership| {
            let voter_set = VoterSet::new(&settings, &membership, &recorded);
            (Vec::from_iter(voter_set.addresses.into_values()), voter_set.is_dynamic)
        };
        assert_eq!(
            addresses(membership_of([1, 2, 3])),
            (["file:1", "[::1]:2", ""].map(String::from).into(), false)
        );
        let changed = dynamic_membership([(1, "raft:1".to_owned())].into());
        assert_eq!(addresses(changed), (vec!["raft:1".to_owned()], true));
    }

    #[test]
    fn a_change_needs_a_majority_of_the_old_and_of_the_new_voters() {
        let mut voter_set = VoterSet::configured(&QuorumSettings::default());
        assert!(!voter_set.is_majority(|_| true), "an observer knows no voters");
        voter_set.sets = vec![[1, 2, 3].into(), [1, 2].into()];
        assert!(voter_set.is_majority(|id| id != 3));
        assert!(!voter_set.is_majority(|id| id != 2));
    }
}
