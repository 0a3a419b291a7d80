//! Starts Raft from the contents of a node's directory.

use std::sync::Arc;

use super::{
    log::{CloseSignal, FailureWatch, OpenedLog, RaftLog, RaftLogStart, owner},
    membership::voter_set::VoterSet,
    migration::{quorum_state, takeover},
    opening::{QuorumSetup, StartMode},
    raft,
    state_machine::MetadataStateMachine,
    types::{Raft, Vote},
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{ImageChannel, batches::check_version, log::MetadataLog},
};

/// A running Raft.
pub(crate) struct RaftHandle {
    pub(crate) raft: Raft,
    pub(crate) failure: FailureWatch,
    pub(crate) journal_closed: CloseSignal,
}

/// Starts Raft, which publishes to `images`. A node without a Raft log first waits for a takeover, or until the leader adds it.
pub(crate) async fn start(
    setup: &QuorumSetup,
    mode: StartMode,
    log: Arc<MetadataLog>,
    images: Arc<ImageChannel>,
) -> Result<RaftHandle, Error> {
    let voters = &setup.voters;
    let (journal, journal_closed) = wait_for_raft_log(setup, mode, &log, &images).await?;
    let failure = journal.failure();
    let state = blocking({
        let images = images.clone();
        let log = log.clone();
        let journal = journal.clone();
        let are_several = voters.are_several();
        move || {
            if are_several {
                quorum_state::seal(log.disk(), log.dir())?
            } else {
                quorum_state::unseal(log.disk(), log.dir())?
            }
            MetadataStateMachine::open(images, log, journal, are_several)
        }
    })
    .await?;
    if let Some((_, newest)) = setup.metadata_versions {
        check_version(state.image(), newest)?;
    }
    check_addresses(setup, &journal, &state)?;
    let raft = raft::start(voters, journal.clone(), state).await;
    let raft = raft.map_err(|err| cause(&failure, err))?;
    voters.become_member(raft.clone(), journal, log, images);
    Ok(RaftHandle { raft, failure, journal_closed })
}

/// Returns the Raft log's failure if there is one, and otherwise `err`. openraft reports only that it has stopped.
pub(crate) fn cause(failure: &FailureWatch, err: Error) -> Error {
    failure.borrow().clone().map_or(err, Error::Setup)
}

async fn wait_for_raft_log(
    setup: &QuorumSetup,
    mode: StartMode,
    log: &Arc<MetadataLog>,
    images: &Arc<ImageChannel>,
) -> Result<OpenedLog, Error> {
    match mode {
        StartMode::Journal(opened) => Ok(opened),
        StartMode::Waiting(inherited, directories) => {
            inherited.committed().follow(images.clone());
            takeover::run(&setup.voters, inherited, directories).await
        }
        StartMode::Observer(inherited) => {
            let (term, committed) = setup.voters.observer.added_as_learner().await;
            setup.voters.identities.renew_as_learner(term).await?;
            let log = log.clone();
            let node_id = setup.node_id;
            let owner = owner(node_id, &setup.cluster_id);
            blocking(move || match inherited {
                Some(inherited) => inherited.replace_as_learner(committed)?.ok_or(Error::Stopped),
                None => {
                    // Start in the leader's term, because a node refuses terms that are far ahead of its own.
                    let vote = Some(Vote::new(committed.leader_id.term, node_id));
                    RaftLog::join(
                        log.shared_disk(),
                        log.dir(),
                        &owner,
                        vote,
                        RaftLogStart::Learner(committed),
                    )
                }
            })
            .await
        }
    }
}

/// Checks that every other node has an address. In a static quorum, only the configuration has them.
fn check_addresses(
    setup: &QuorumSetup,
    journal: &RaftLog,
    state: &MetadataStateMachine,
) -> Result<(), Error> {
    let voters = &setup.voters;
    let voter_set =
        VoterSet::new(&voters.node.settings, &journal.membership(), state.image().voter_nodes());
    let mut others = voter_set.addresses.iter().filter(|(id, _)| **id != setup.node_id);
    // A node that is catching up may have only the first membership and no metadata. It learns the addresses from the bootstrap servers.
    let settings = &voters.node.settings;
    let can_learn = journal.lost_end().is_some() && !settings.bootstrap_servers.is_empty();
    if can_learn || others.all(|(_, address)| !address.is_empty()) {
        Ok(())
    } else {
        Err(Error::Setup(format!(
            "the metadata in {} belongs to a quorum of {:?}, and does not have their addresses: list these nodes in \
             controller.quorum.voters",
            setup.directory.path().display(),
            Vec::from_iter(voter_set.ids())
        )))
    }
}
