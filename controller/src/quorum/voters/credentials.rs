//! Keeps replaced disks out of the quorum. See [`crate::quorum::identity`].
//!
//! Every message has its sender's identity and table. The receiver has the news on its disk before it acts on the message, so whoever
//! has an entry or a vote that a new journal has helped to decide knows that journal too.
//!
//! A new journal enters the tables at the moment from which it may vote:
//!
//! - A voter without a log tells all others before it asks how far their logs go.
//! - The leader enters a learner before it promotes it.
//! - A journal that an earlier release has begun or promoted enters itself, once it votes and has caught up.

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

use network::mutex::lock;
use storage::{disk::Disk, properties::encode_uuid};
use tracing::warn;
use uuid::Uuid;

use super::Voters;
use crate::{
    blocking::blocking,
    error::Error,
    quorum::{
        identity::{Identities, Identity, generation_in},
        log::chain,
        types::NodeId,
    },
};

const LOG: &str = "sordini_replication::quorum::voters::credentials";

#[derive(Default)]
pub(super) struct Credentials {
    /// With a journal, nothing is here before it is on the disk.
    known: Mutex<Arc<Identities>>,
    /// The folder of the metadata log. The lock is held during a change.
    home: Mutex<Option<(Arc<dyn Disk>, PathBuf)>>,
}

impl Voters {
    /// Reads what is known beside the journal in `dir`. Without a journal nothing is known. Blocks.
    pub(crate) fn open_identities(
        &self,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        has_journal: bool,
    ) -> Result<(), Error> {
        let mut home = lock(&self.shared.credentials.home);
        let mut known = Identities::default();
        if has_journal {
            known = Identities::read(&*disk, &dir)?;
            known.own.get_or_insert(self.first_identity());
        }
        *home = Some((disk, dir));
        self.publish(known);
        Ok(())
    }

    fn first_identity(&self) -> Identity {
        Identity {
            generation: 0,
            directory: self.directory(),
        }
    }

    /// The journal of a single voter needs no file until there are others.
    pub(crate) fn assume_identity(&self) {
        let mut known = lock(&self.shared.credentials.known);
        let own = &mut Arc::make_mut(&mut known).own;
        own.get_or_insert(self.first_identity());
    }

    /// Gives a voter's new journal its identity, which takes the place of the earlier ones at once.
    pub(crate) async fn renew_identity(&self) -> Result<(), Error> {
        self.change_identities(|voters, known| voters.renew(known, true, 0))
            .await
    }

    /// Gives its identity to the new journal of a learner in `term`. An earlier leader may have entered another journal, and told nobody.
    pub(crate) async fn renew_identity_as_learner(&self, term: u64) -> Result<(), Error> {
        self.change_identities(move |voters, known| voters.renew(known, false, generation_in(term)))
            .await
    }

    /// As [`Self::renew_identity`], for a journal that was made from a log of Apache Kafka, on a node that had come to `term`.
    pub(crate) async fn renew_identity_after(&self, term: u64) -> Result<(), Error> {
        let least = generation_in(term.saturating_add(1));
        self.change_identities(move |voters, known| voters.renew(known, true, least))
            .await
    }

    /// Writes what [`Self::renew_identity_after`] will, so that no crash leaves the journal without it. No message has it yet. Blocks.
    pub(crate) fn prepare_identity_after(&self, term: u64) -> Result<(), Error> {
        let home = lock(&self.shared.credentials.home);
        let mut known = Identities::clone(&self.identities());
        self.renew(&mut known, true, generation_in(term.saturating_add(1)));
        home.iter()
            .try_for_each(|(disk, dir)| known.write(&**disk, dir))
    }

    fn renew(&self, known: &mut Identities, is_voter: bool, least: u64) {
        let own = known.next(self.node_id(), self.directory(), least);
        known.own = Some(own);
        if is_voter {
            known.enter(self.node_id(), own, self.needed());
        }
    }

    pub(super) fn identities(&self) -> Arc<Identities> {
        lock(&self.shared.credentials.known).clone()
    }

    /// Has another journal taken the place of this node's? Then it never votes again.
    pub(crate) fn is_replaced(&self) -> bool {
        self.identities().successor(self.node_id()).is_some()
    }

    /// Is this node one of the voters, with the journal that the others count on?
    pub(super) fn has_vote(&self) -> bool {
        self.roster().is_voter(self.node_id()) && !self.is_replaced()
    }

    /// Enters the journal that has last responded for the learner `id`, if it is in `directory`. Returns whether the table has that
    /// journal, or `true` if the learner's release knows no identities.
    pub(crate) async fn enter_learner(&self, id: NodeId, directory: Uuid) -> Result<bool, Error> {
        let Some(journal) = self.lane(id).ok().and_then(|lane| *lock(&lane.journal)) else {
            return Ok(true);
        };
        if journal.directory == directory {
            self.change_identities(move |voters, known| known.enter(id, journal, voters.needed()))
                .await?;
        }
        Ok(self.identities().table.get(&id) == Some(&journal))
    }

    /// Enters this node's journal if nobody else does. `by_older_leader`: the leader's release knows no identities.
    pub(super) async fn enter_itself(&self, by_older_leader: bool) -> Result<(), Error> {
        let (id, known) = (self.node_id(), self.identities());
        let is_due = match known.table.get(&id) {
            Some(entered) => by_older_leader && Some(*entered) != known.own,
            None => true,
        };
        let has_all = || self.member().is_some_and(|it| it.log.missing().is_none());
        match known.own {
            Some(own) if is_due && self.has_vote() && has_all() => {
                self.change_identities(move |voters, known| known.enter(id, own, voters.needed()))
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Takes over what a node of this cluster knows. An error says why its message counts for nothing.
    pub(super) async fn meet(
        &self,
        sender: NodeId,
        theirs: Option<&Arc<Identities>>,
    ) -> Result<(), String> {
        if let Some(theirs) = theirs
            .cloned()
            .filter(|it| it.table != self.identities().table)
        {
            let merged = self.change_identities(move |voters, known| {
                known.merge(voters.node_id(), (sender, &theirs), voters.needed());
            });
            merged.await.map_err(|err| chain(&err))?;
        }
        let (id, known) = (self.node_id(), self.identities());
        // A node that joins chooses another identity instead.
        if known.successor(id).is_some() && self.has_journal() {
            return Err(format!("the metadata of node {id} has been replaced"));
        }
        let journal = theirs.and_then(|it| it.own);
        match known.admits(sender, journal, self.roster().is_voter(sender)) {
            true => Ok(()),
            false => Err(format!(
                "node {sender} runs on other metadata than the voter with that id, and has no vote"
            )),
        }
    }

    /// The ids that a full table keeps.
    fn needed(&self) -> impl Fn(NodeId) -> bool {
        let (own, roster) = (self.node_id(), self.roster());
        move |id| id == own || roster.addresses.contains_key(&id)
    }

    /// A change that changes nothing does not wait for the disk. One that cannot be written stops the controller.
    async fn change_identities(
        &self,
        change: impl Fn(&Voters, &mut Identities) + Send + 'static,
    ) -> Result<(), Error> {
        let changed = move |voters: &Voters| {
            let before = voters.identities();
            let mut after = Identities::clone(&before);
            change(voters, &mut after);
            (after != *before).then_some(after)
        };
        if changed(self).is_none() {
            return Ok(());
        }
        let voters = self.clone();
        let written = blocking(move || {
            let home = lock(&voters.shared.credentials.home);
            // The next process may have the folder.
            if *voters.shared.has_left.borrow() {
                return Err(Error::Stopped);
            }
            if let (Some((disk, dir)), Some(known)) = (&*home, changed(&voters)) {
                // A node without a journal has no vote, and learns all of it again after a restart.
                if known.own.is_some() {
                    known.write(&**disk, dir)?;
                }
                voters.publish(known);
            }
            Ok(())
        });
        written.await.inspect_err(|err| {
            let why = chain(err);
            self.fail(format!("the voters' identities cannot be written: {why}"));
        })
    }

    fn publish(&self, known: Identities) {
        let (id, was_replaced) = (self.node_id(), self.is_replaced());
        let successor = known.successor(id);
        *lock(&self.shared.credentials.known) = Arc::new(known);
        if let Some(successor) = successor.filter(|_| !was_replaced) {
            warn!(
                target: LOG,
                "this metadata of node {id} has been replaced by a newer one, in the directory {}: this controller is only an observer. \
                 To give it a vote again, start it on that disk. If that disk is lost and the other voters have a leader, stop this \
                 node, move its folder __cluster_metadata-0 out of the log directory and keep it, and start the node again. In a \
                 dynamic quorum, then run `sordini metadata-quorum remove-controller` and `add-controller`",
                encode_uuid(successor.directory)
            );
            // Wakes the tasks that go by this node's part.
            self.shared.leader.send_modify(|_| ());
            self.shared.roster.send_modify(|_| ());
        }
    }
}
