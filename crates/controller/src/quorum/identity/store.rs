//! The identities that this node knows, in memory and in `raft.identities`. They keep replaced disks out of the quorum.
//!
//! Every message carries its sender's identity and table. The receiver writes any change to disk before it acts on the message. So a node
//! that has an entry or a vote in which a new Raft log took part knows that log too.
//!
//! A new Raft log is registered in the tables at the moment from which it may vote:
//!
//! - A voter without a log sends its identity to all others before it requests the ends of their logs.
//! - The leader registers a learner before it promotes it.
//! - A log that no table has, such as one from before `raft.identities`, registers itself, once it votes and has caught up.

use std::{path::PathBuf, sync::Arc};

use parking_lot::Mutex;
use storage::{disk::Disk, properties::encode_uuid};
use tracing::warn;
use uuid::Uuid;

use super::{KnownIdentities, LogIdentity, generation_in};
use crate::{
    blocking::blocking,
    error::Error,
    quorum::{
        log::error_chain, membership::MembershipState, network::peers::QuorumPeers,
        node::LocalNode, types::NodeId,
    },
};

pub(crate) struct IdentityStore {
    node: Arc<LocalNode>,
    peers: Arc<QuorumPeers>,
    membership: Arc<MembershipState>,
    /// The known identities. Once the node has a Raft log, a change appears here only after it is on disk.
    current: Mutex<Arc<KnownIdentities>>,
    /// The folder of the metadata log. The lock is held during a change.
    folder: Mutex<Option<(Arc<dyn Disk>, PathBuf)>>,
}

impl IdentityStore {
    pub(crate) fn new(
        node: &Arc<LocalNode>,
        peers: &Arc<QuorumPeers>,
        membership: &Arc<MembershipState>,
    ) -> Self {
        Self {
            node: node.clone(),
            peers: peers.clone(),
            membership: membership.clone(),
            current: Mutex::default(),
            folder: Mutex::default(),
        }
    }

    /// Reads the file in `dir`. Without a Raft log the file does not count. Blocks.
    pub(crate) fn open(
        &self,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        has_log: bool,
    ) -> Result<(), Error> {
        let mut folder = self.folder.lock();
        let mut known = KnownIdentities::default();
        if has_log {
            known = KnownIdentities::read(&*disk, &dir)?;
            known.own.get_or_insert(self.first_identity());
        }
        *folder = Some((disk, dir));
        self.publish(known);
        Ok(())
    }

    pub(crate) fn current(&self) -> Arc<KnownIdentities> {
        self.current.lock().clone()
    }

    /// Whether another Raft log has taken the place of this node's. A replaced log never votes again.
    pub(crate) fn is_replaced(&self) -> bool {
        self.current().successor(self.node.id).is_some()
    }

    /// Whether this node is a voter, with the Raft log that the others count on.
    pub(crate) fn has_vote(&self) -> bool {
        self.membership.voter_set().is_voter(self.node.id) && !self.is_replaced()
    }

    /// Takes generation 0 unless the node has an identity. A single voter needs no file until there are others.
    pub(crate) fn init_own(&self) {
        let mut known = self.current.lock();
        Arc::make_mut(&mut known).own.get_or_insert(self.first_identity());
    }

    /// Gives a voter's new Raft log its identity, which replaces the earlier ones at once.
    pub(crate) async fn renew(self: &Arc<Self>) -> Result<(), Error> {
        self.update(|store, known| store.choose_own(known, true, 0)).await
    }

    /// Renews the identity for a learner's new Raft log in `term`. An earlier leader may have registered another log, and told no other
    /// node.
    pub(crate) async fn renew_as_learner(self: &Arc<Self>, term: u64) -> Result<(), Error> {
        self.update(move |store, known| store.choose_own(known, false, generation_in(term))).await
    }

    /// Renews the identity for a Raft log that was made from a log of Apache Kafka, on a node that had reached `term`.
    pub(crate) async fn renew_after(self: &Arc<Self>, term: u64) -> Result<(), Error> {
        let least = generation_in(term.saturating_add(1));
        self.update(move |store, known| store.choose_own(known, true, least)).await
    }

    /// Writes what [`Self::renew_after`] will, so that no crash leaves the Raft log without it. No message carries it yet. Blocks.
    pub(crate) fn prepare_renewal_after(&self, term: u64) -> Result<(), Error> {
        let folder = self.folder.lock();
        let mut known = KnownIdentities::clone(&self.current());
        self.choose_own(&mut known, true, generation_in(term.saturating_add(1)));
        folder.iter().try_for_each(|(disk, dir)| known.write(&**disk, dir))
    }

    /// Registers the Raft log that has last responded for the learner `id`, if it is in `directory`. Returns whether the table has that
    /// log, or `true` if the learner has reported no identity.
    pub(crate) async fn register_learner(
        self: &Arc<Self>,
        id: NodeId,
        directory: Uuid,
    ) -> Result<bool, Error> {
        let Some(identity) = self.peers.identity(id) else {
            return Ok(true);
        };
        if identity.directory == directory {
            self.update(move |store, known| known.register(id, identity, store.is_needed()))
                .await?;
        }
        Ok(self.current().table.get(&id) == Some(&identity))
    }

    /// Registers this node's Raft log if no other node does.
    pub(crate) async fn register_own(self: &Arc<Self>) -> Result<(), Error> {
        let id = self.node.id;
        let known = self.current();
        let is_due = !known.table.contains_key(&id);
        let has_caught_up = || self.node.member().is_some_and(|it| it.log.lost_end().is_none());
        match known.own {
            Some(own) if is_due && self.has_vote() && has_caught_up() => {
                self.update(move |store, known| known.register(id, own, store.is_needed())).await
            }
            _ => Ok(()),
        }
    }

    /// Merges the identities of a message, which are `None` unless it names this cluster. Fails with the reason if the message must be
    /// ignored.
    pub(crate) async fn verify(
        self: &Arc<Self>,
        sender: NodeId,
        theirs: Option<&Arc<KnownIdentities>>,
    ) -> Result<(), String> {
        let id = self.node.id;
        if let Some(theirs) = theirs.filter(|it| it.table != self.current().table).cloned() {
            let merged = self
                .update(move |store, known| known.merge(id, (sender, &theirs), store.is_needed()));
            merged.await.map_err(|err| error_chain(&err))?;
        }
        let known = self.current();
        // A node that is still bootstrapping chooses another identity instead.
        if known.successor(id).is_some() && self.node.member().is_some() {
            return Err(format!("the metadata of node {id} has been replaced"));
        }
        let is_voter = self.membership.voter_set().is_voter(sender);
        if known.admits(sender, theirs.and_then(|it| it.own), is_voter) {
            Ok(())
        } else {
            Err(format!(
                "node {sender} runs on other metadata than the voter with that id, and has no vote"
            ))
        }
    }

    fn first_identity(&self) -> LogIdentity {
        LogIdentity { generation: 0, directory: self.node.directory_id() }
    }

    fn choose_own(&self, known: &mut KnownIdentities, is_voter: bool, generation_min: u64) {
        let own = known.next(self.node.id, self.node.directory_id(), generation_min);
        known.own = Some(own);
        if is_voter {
            known.register(self.node.id, own, self.is_needed());
        }
    }

    /// Returns a test for the ids that a full table must keep.
    fn is_needed(&self) -> impl Fn(NodeId) -> bool {
        let own = self.node.id;
        let voter_set = self.membership.voter_set();
        move |id| id == own || voter_set.addresses.contains_key(&id)
    }

    /// Changes the identities durably. An update that changes nothing does not wait for the disk. One that cannot be written stops the
    /// controller.
    async fn update(
        self: &Arc<Self>,
        update: impl Fn(&Self, &mut KnownIdentities) + Send + 'static,
    ) -> Result<(), Error> {
        let updated = move |store: &Self| {
            let before = store.current();
            let mut after = KnownIdentities::clone(&before);
            update(store, &mut after);
            (after != *before).then_some(after)
        };
        if updated(self).is_none() {
            return Ok(());
        }
        let store = self.clone();
        let written = blocking(move || {
            let folder = store.folder.lock();
            // A stopped node writes nothing, because the next process may already own the folder.
            if store.node.has_stopped() {
                return Err(Error::Stopped);
            }
            if let (Some((disk, dir)), Some(known)) = (&*folder, updated(&store)) {
                // A node without a Raft log needs no file: it has no vote, and learns the table again after a restart.
                if known.own.is_some() {
                    known.write(&**disk, dir)?;
                }
                store.publish(known);
            }
            Ok(())
        });
        written.await.inspect_err(|err| {
            self.node
                .fail(format!("the voters' identities cannot be written: {}", error_chain(err)));
        })
    }

    fn publish(&self, known: KnownIdentities) {
        let id = self.node.id;
        let was_replaced = self.is_replaced();
        let successor = known.successor(id);
        *self.current.lock() = Arc::new(known);
        if let Some(successor) = successor.filter(|_| !was_replaced) {
            warn!(
                "this metadata of node {id} has been replaced by a newer one, in the directory {}: this controller is only an observer. \
                 To give it a vote again, start it on that disk. If that disk is lost and the other voters have a leader, stop this \
                 node, move its folder __cluster_metadata-0 out of the log directory and keep it, and start the node again. In a \
                 dynamic quorum, then run `sordini metadata-quorum remove-controller` and `add-controller`",
                encode_uuid(successor.directory)
            );
            // This node has lost its vote, which changes its role.
            self.node.wake_leader_watchers();
            self.membership.wake_watchers();
        }
    }
}
