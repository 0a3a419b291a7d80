//! Changes of the voter set, which run between two decisions.
//!
//! Raft changes its membership in two entries: the joint configuration, then the new one. A third entry has the VotersRecord. A leader
//! that finds a change half done ends it before it becomes active. No leader removes itself: see [`crate::active::membership`].

use std::collections::{BTreeMap, BTreeSet};

use network::clock::now;
use openraft::ChangeMembers;
use protocol::records::control::VoterNode;

use super::{EntryDraft, Proposer};
use crate::{
    active::voter_records,
    blocking::blocking,
    error::Error,
    quorum::{
        formatted::mark_several_voters,
        membership::voter_set::address_of,
        migration::quorum_state::seal,
        types::{Membership, NodeId, Payload, nodes_at},
    },
};

/// One step in a change of the voter set.
pub(crate) enum VoterChange {
    /// The node receives the Raft log, but has no vote yet.
    AddLearner(VoterNode),
    /// The learner becomes a voter.
    Promote(VoterNode),
    RemoveLearners,
    /// The voter becomes a learner, so that it still receives the entries that remove it.
    Remove(NodeId),
    /// The voter has another directory or other endpoints.
    Update(VoterNode),
    /// The cluster upgrades to `kraft.version` 1. The nodes carry the voters' directory ids.
    Upgrade(Vec<VoterNode>),
}

impl Proposer {
    pub(super) async fn change(&mut self, change: VoterChange) -> Result<(), Error> {
        let voters = self.config.voters.clone();
        let level = self.images.current().kraft_version();
        let mut ids = voters.membership.voter_set().ids();
        match change {
            VoterChange::AddLearner(node) => {
                let disk = self.config.disk.clone();
                let dir = self.config.directory.clone();
                blocking(move || {
                    seal(&*disk, &dir.path().join(crate::metadata::log::LOG_NAME))?;
                    mark_several_voters(&*disk, dir.path())
                })
                .await?;
                voters.become_several();
                return self.set_address(Some(&node)).await;
            }
            VoterChange::Promote(node) => {
                // The learner is gone if this node has lost and regained the leadership meanwhile.
                if !voters.membership.voter_set().addresses.contains_key(&node.voter_id) {
                    return Err(self.not_controller());
                }
                ids.insert(node.voter_id);
                self.set_voters(ids).await?;
                self.record_voters(level, &[node]).await?;
            }
            VoterChange::RemoveLearners => (),
            VoterChange::Remove(id) => {
                ids.remove(&id);
                self.set_address(None).await?;
                self.set_voters(ids).await?;
                return self.record_voters(level, &[]).await;
            }
            VoterChange::Update(node) => {
                if voters.membership.voter_set().is_dynamic {
                    self.set_address(Some(&node)).await?;
                }
                return self.record_voters(level, &[node]).await;
            }
            VoterChange::Upgrade(nodes) => return self.record_voters(1, &nodes).await,
        }
        self.remove_learners().await
    }

    /// Completes a change that an earlier leader has begun, or rolls it back if it would remove this node.
    pub(super) async fn finish_membership_change(&mut self) -> Result<(), Error> {
        let voters = self.config.voters.clone();
        voters.membership.refresh();
        let voter_set = voters.membership.voter_set();
        if !voter_set.is_dynamic {
            return Ok(());
        }
        if 1 < voter_set.sets.len()
            && let Some(set) = voter_set.sets.iter().rfind(|it| it.contains(&self.config.node_id))
        {
            self.set_voters(set.clone()).await?;
        }
        self.remove_learners().await?;
        self.set_address(None).await
    }

    /// Stores the addresses of all members, and of `node`, in Raft's membership. From then on they override the configured ones.
    async fn set_address(&self, node: Option<&VoterNode>) -> Result<(), Error> {
        let voters = &self.config.voters;
        let own = voter_records::own_node(&self.config);
        let voter_set = voters.membership.voter_set();
        // With several configured voters this node keeps its configured address, at which the others have reached it so far.
        let own = (voters.node.settings.voters.len() < 2).then_some(&own);
        let updated = own.into_iter().chain(node);
        let updated =
            updated.filter_map(|it| Some((it.voter_id, address_of(it, &voters.node.settings)?)));
        let addresses: BTreeMap<NodeId, String> =
            voter_set.addresses.clone().into_iter().chain(updated).collect();
        if voter_set.is_dynamic && addresses == voter_set.addresses {
            return Ok(());
        }
        self.change_membership(ChangeMembers::SetNodes(nodes_at(addresses))).await
    }

    /// Replaces the voters, always by way of a joint configuration. openraft would skip the joint configuration when one voter is added or
    /// removed. One of two voters could then remove the other without its knowledge, against
    /// [`QuorumHandle::knows_all_decisions`](crate::quorum::voters::QuorumHandle::knows_all_decisions).
    async fn set_voters(&self, ids: BTreeSet<NodeId>) -> Result<(), Error> {
        let member = self.config.voters.node.member().ok_or(Error::Stopped)?;
        let membership = member.log.membership();
        if let [before] = &membership.get_joint_config()[..] {
            let nodes = membership.nodes().map(|(id, node)| (*id, node.clone()));
            let joint =
                Membership::new(vec![before.clone(), ids.clone()], BTreeMap::from_iter(nodes));
            let joint = joint.map_err(|_| self.not_controller())?;
            self.commit(self.raft.append_membership(joint, Payload::Blank, [])).await?;
        }
        self.change_membership(ChangeMembers::ReplaceAllVoters(ids)).await
    }

    async fn remove_learners(&self) -> Result<(), Error> {
        let voters = &self.config.voters;
        let voter_set = voters.membership.voter_set();
        let ids = voter_set.addresses.keys().copied();
        let learners: BTreeSet<NodeId> = ids.filter(|id| !voter_set.is_voter(*id)).collect();
        if !learners.is_empty() {
            self.change_membership(ChangeMembers::RemoveNodes(learners.clone())).await?;
            learners.into_iter().for_each(|id| voters.membership.forget(id));
        }
        Ok(())
    }

    async fn change_membership(
        &self,
        change: ChangeMembers<NodeId, openraft::BasicNode>,
    ) -> Result<(), Error> {
        self.commit(self.raft.change_membership(change, true)).await?;
        self.config.voters.membership.refresh();
        Ok(())
    }

    async fn record_voters(&mut self, level: i16, updated: &[VoterNode]) -> Result<(), Error> {
        let image = self.images.current();
        let mut draft = EntryDraft::new(&image, image.epoch, now());
        if let Some(batch) = voter_records::batch(&self.config, &image, level, updated, draft.now)?
        {
            draft.add(&batch)?;
        }
        self.commit_draft(draft).await
    }
}
