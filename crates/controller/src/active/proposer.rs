//! The single task that decides and proposes. Proposals that arrive during a commit wait, and share the next Raft entry.
//!
//! Only the leader decides. It becomes active in its term when its image has all committed entries. Each entry carries the term in which
//! it was decided, and has no effect if it is appended in another: a different node may have led in between.

mod changes;

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use cluster::{ClusterImage, METADATA_VERSION};
use network::clock::now;
use openraft::{
    LinearizerOption, ReadPolicy,
    errors::{ClientWriteError, RaftError},
    raft::ClientWriteResponse,
};
use protocol::{batch::Batch, records::metadata::MetadataRecord};
use rand::{SeedableRng, rngs::SmallRng};
use storage::directory::space::{LogClass, WritePurpose};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};
use uuid::Uuid;

pub(super) use self::changes::VoterChange;
use super::{ControllerConfig, activation};
use crate::{
    decisions::{Decision, DecisionContext, recovery::unclean_elections},
    error::Error,
    metadata::{
        ImageChannel,
        batches::{record_batch, replay},
        log::MetadataLog,
    },
    quorum::{
        log::CloseSignal,
        node::QuorumLeader,
        raft::fatal,
        types::{ApplyResult, EntryBatches, Raft, TypeConfig},
    },
};

/// An entry of this size takes no further proposals.
const ENTRY_SIZE: usize = 4 << 20;

const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause between attempts to become active while no majority responds.
const ACTIVATION_BACKOFF: Duration = Duration::from_millis(20);

type PendingWrite =
    Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

/// A request to the proposer.
pub(super) enum ProposerMessage {
    Propose(Proposal),
    Change(VoterChange, oneshot::Sender<Result<(), Error>>),
    Stop(oneshot::Sender<()>),
}

impl ProposerMessage {
    /// Fails the request with `err`.
    pub(super) fn refuse(self, err: Error) {
        match self {
            ProposerMessage::Propose(proposal) => drop((proposal.0)(Err(err))),
            ProposerMessage::Change(_, caller) => drop(caller.send(Err(err))),
            ProposerMessage::Stop(_) => (),
        }
    }
}

/// A pending decision, with the channel to its caller. If the decision cannot be made, the caller receives the error.
pub(super) struct Proposal(
    Box<dyn FnOnce(ContextOrError<'_, '_>) -> Option<DecidedProposal> + Send>,
);

/// The context to decide in, or the error that prevents the decision.
type ContextOrError<'a, 'b> = Result<&'a mut DecisionContext<'b>, Error>;

struct DecidedProposal {
    records: Vec<MetadataRecord>,
    responder: Responder,
}

/// A function that sends the decision's response to the caller, or the error if its records were not committed.
type Responder = Box<dyn FnOnce(Result<(), Error>) + Send>;

impl Proposal {
    pub(super) fn new<T: Send + 'static>(
        decide: impl FnOnce(&mut DecisionContext<'_>) -> Decision<T> + Send + 'static,
        caller: oneshot::Sender<Result<T, Error>>,
    ) -> Proposal {
        // The decision stands even if the caller has gone.
        Proposal(Box::new(move |ctx| match ctx {
            Ok(ctx) => {
                let (records, response) = decide(ctx).into_parts();
                Some(DecidedProposal {
                    records,
                    responder: Box::new(move |result| drop(caller.send(result.map(|()| response)))),
                })
            }
            Err(err) => {
                let _ = caller.send(Err(err));
                None
            }
        }))
    }
}

/// The task that makes each decision, and proposes its records to Raft.
pub(super) struct Proposer {
    config: ControllerConfig,
    raft: Raft,
    images: Arc<ImageChannel>,
    log: Arc<MetadataLog>,
    journal_closed: CloseSignal,
    queue: mpsc::Receiver<ProposerMessage>,
    rng: SmallRng,
    snapshots: SnapshotPolicy,
    leaders: watch::Receiver<QuorumLeader>,
    /// The epoch in which this node is the active controller, or `None`.
    active: watch::Sender<Option<i32>>,
    /// The last epoch in which this node has proposed anything.
    proposed_in: i32,
    /// The channel that notifies a caller after the shutdown. It is set when the proposer must stop.
    stopping: Option<oneshot::Sender<()>>,
}

impl Proposer {
    pub(super) fn new(
        config: ControllerConfig,
        raft: Raft,
        images: Arc<ImageChannel>,
        log: Arc<MetadataLog>,
        journal_closed: CloseSignal,
        queue: mpsc::Receiver<ProposerMessage>,
        active: watch::Sender<Option<i32>>,
    ) -> Proposer {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        let snapshots = SnapshotPolicy {
            size_max: config.snapshot_bytes,
            age_max: Duration::from_millis(config.snapshot_interval_ms),
            since: None,
        };
        Proposer {
            leaders: config.voters.watch_leader(),
            active,
            proposed_in: 0,
            config,
            raft,
            images,
            log,
            journal_closed,
            queue,
            rng: SmallRng::seed_from_u64(high ^ low),
            snapshots,
            stopping: None,
        }
    }

    /// Commits the first records of a term, and of the cluster if it is new. This node is then the active controller.
    pub(super) async fn activate(&mut self) -> Result<(), Error> {
        // Once the leadership is confirmed, the image has all committed entries.
        self.confirm_leadership().await?;
        let epoch = self.leaders.borrow().epoch;
        if self.proposed_in == epoch {
            // An empty entry waits out the proposals that may still be in flight from this node's earlier activity in this epoch.
            self.write(EntryBatches(Bytes::new())).await?;
        }
        self.proposed_in = epoch;
        self.finish_membership_change().await?;
        let mut draft = EntryDraft::new(&self.images.current(), epoch, now());
        activation::decide(&self.config, self.log.disk(), self.log.dir(), &mut draft)?;
        self.commit_draft(draft).await?;
        self.active.send_replace(Some(epoch));
        Ok(())
    }

    pub(super) async fn run(mut self) {
        let mut images = self.images.watch();
        // A message that was dequeued after the last proposals, and is not handled yet.
        let mut next = None;
        while self.stopping.is_none() {
            let are_several = self.config.voters.are_several();
            if are_several {
                self.follow_leader().await;
            }
            let is_active = self.active.borrow().is_some();
            let first = tokio::select! {
                first = async {
                    match next.take() {
                        None => self.queue.recv().await,
                        next => next,
                    }
                } => first,
                () = self.snapshots.wait_until_due() => {
                    self.trigger_snapshot().await;
                    continue;
                }
                () = self.log.damage().reported() => {
                    self.trigger_snapshot().await;
                    continue;
                }
                Ok(()) = self.leaders.changed(), if are_several => continue,
                // An inactive controller needs snapshots too, because its log grows by the entries of another leader.
                Ok(()) = images.changed(), if !is_active => {
                    self.note_growth().await;
                    continue;
                }
                else => None,
            };
            match first {
                // All handles of the controller are dropped, so no message will come.
                None => break,
                Some(ProposerMessage::Stop(stopped)) => self.stopping = Some(stopped),
                Some(ProposerMessage::Propose(first)) if is_active => {
                    next = self.propose(first).await
                }
                Some(ProposerMessage::Change(change, caller)) if is_active => {
                    drop(caller.send(self.change(change).await))
                }
                Some(message) => message.refuse(self.not_controller()),
            }
            self.note_growth().await;
        }
        let stopping = self.stopping.take();
        self.close().await;
        if let Some(stopping) = stopping {
            // A failed send is ignored, because the caller may have stopped waiting.
            let _ = stopping.send(());
        }
    }

    /// Activates this controller if it is the leader, and deactivates it otherwise.
    async fn follow_leader(&mut self) {
        let leader = *self.leaders.borrow_and_update();
        let leads = leader.id == Some(self.config.node_id);
        if leads && *self.active.borrow() == Some(leader.epoch) {
            return;
        }
        self.active.send_if_modified(|active| active.take().is_some());
        if !leads {
            return;
        }
        let mut leaders = self.leaders.clone();
        let other = leaders.wait_for(|now| *now != leader);
        let activated = tokio::select! {
            activated = self.activate() => activated,
            _ = other => return,
        };
        match activated {
            Ok(()) => {
                tracing::info!(epoch = leader.epoch, "this controller is active")
            }
            Err(Error::NotController { .. }) => {
                tokio::time::sleep(ACTIVATION_BACKOFF).await;
                // Trigger the retry here: if this node is still the leader, no change of leader will trigger it.
                self.leaders.mark_changed();
            }
            Err(err) => {
                // Stop, because another controller may be able to become active.
                let why = format!("this controller cannot become active: {err}");
                self.config.voters.node.fail(why);
                self.stopping = Some(oneshot::channel().0);
            }
        }
    }

    fn not_controller(&self) -> Error {
        Error::NotController { leader: self.leaders.borrow().id }
    }

    /// Proposes `first` and the proposals queued after it in one entry. Returns the first other message, if one was dequeued.
    async fn propose(&mut self, first: Proposal) -> Option<ProposerMessage> {
        let image = self.images.current();
        let mut draft = EntryDraft::new(&image, image.epoch, now());
        let mut responders = Vec::new();
        let mut next = Some(first);
        let mut leftover = None;
        while let Some(proposal) = next.take() {
            responders.extend(self.decide(&mut draft, proposal));
            if draft.bytes.len() < ENTRY_SIZE {
                match self.queue.try_recv() {
                    Ok(ProposerMessage::Propose(proposal)) => next = Some(proposal),
                    other => leftover = other.ok(),
                }
            }
        }
        let committed = self.commit_draft(draft).await;
        for responder in responders {
            responder(match &committed {
                Ok(()) => Ok(()),
                Err(Error::NotController { leader }) => {
                    Err(Error::NotController { leader: *leader })
                }
                Err(_) => Err(Error::Stopped),
            });
        }
        leftover
    }

    /// Adds the decision's records to the draft. Returns `None` if the caller has already received an error.
    fn decide(&mut self, draft: &mut EntryDraft, proposal: Proposal) -> Option<Responder> {
        let mut ctx = DecisionContext {
            image: &draft.image,
            rules: &*self.config.rules,
            node_id: self.config.node_id,
            rng: &mut self.rng,
            drained: None,
        };
        let DecidedProposal { records, responder } = (proposal.0)(Ok(&mut ctx))?;
        match draft.add_records(&records) {
            Ok(()) => Some(responder),
            Err(err) => {
                tracing::error!(error = %err, "cannot carry out a decision of the controller");
                responder(Err(err));
                None
            }
        }
    }

    /// Returns when the draft is committed and in the image.
    async fn commit_draft(&mut self, draft: EntryDraft) -> Result<(), Error> {
        if draft.bytes.is_empty() {
            // Confirm the leadership even without records: the decisions have read a stale image if a new leader has been elected.
            return if self.config.voters.are_several() {
                self.confirm_leadership().await
            } else {
                Ok(())
            };
        }
        let records = (draft.image.offset - self.images.current().offset).unsigned_abs();
        let proposed = Instant::now();
        self.write(EntryBatches(draft.bytes.freeze())).await?;
        self.config.voters.node.monitor.update(|status| {
            status.appended_records += records;
            status.commits += 1;
            status.commit_time += proposed.elapsed();
            status.unclean_elections += draft.unclean_elections;
        });
        Ok(())
    }

    /// Returns when a majority has confirmed this node as leader, and the image has all entries committed before the call.
    async fn confirm_leadership(&self) -> Result<(), Error> {
        let timeout = self.config.voters.node.timeouts().fetch;
        let read_index = LinearizerOption::from(ReadPolicy::ReadIndex).with_wait_timeout(timeout);
        match self.raft.ensure_linearizable(read_index).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(_)) => Err(self.not_controller()),
            Err(err) => Err(fatal(&err)),
        }
    }

    async fn write(&self, batches: EntryBatches) -> Result<(), Error> {
        self.commit(self.raft.client_write(batches)).await
    }

    /// Returns when an entry is applied, or when this node has lost the leadership.
    async fn commit(&self, written: impl Future<Output = PendingWrite>) -> Result<(), Error> {
        let mut leaders = self.leaders.clone();
        let node_id = self.config.node_id;
        // `wait_for` returns a read lock. Reading again while it is held would deadlock with a change of leader that waits in between.
        let has_lost =
            async { leaders.wait_for(|leader| leader.id != Some(node_id)).await.is_ok() };
        let written = tokio::select! {
            written = written => written,
            // The outcome is unknown: the entry may still be committed.
            true = has_lost => {
                self.active.send_replace(None);
                return Err(self.not_controller());
            }
        };
        match written {
            Ok(written) if written.data == ApplyResult::Done => Ok(()),
            Ok(_) | Err(RaftError::APIError(_)) => {
                self.active.send_replace(None);
                Err(self.not_controller())
            }
            Err(err) => Err(fatal(&err)),
        }
    }

    async fn note_growth(&mut self) {
        let size = self.log.size_since_snapshot();
        if 0 < size {
            self.snapshots.note_growth();
        }
        if self.snapshots.size_max <= size {
            self.trigger_snapshot().await;
        }
    }

    async fn trigger_snapshot(&mut self) {
        self.snapshots.note_snapshot();
        // Postpone the snapshot if the disk is full, because a failed one stops the node.
        let file_system = self.log.disk().file_system(self.log.dir());
        if file_system.is_some_and(|it| !it.fits(WritePurpose::Compact(LogClass::Metadata), 0)) {
            return self.snapshots.note_growth();
        }
        self.log.begin_snapshot();
        // openraft writes the snapshot in a task of its own, and stops if that fails.
        if let Err(err) = self.raft.trigger().snapshot().await {
            fatal(&err);
        }
    }

    async fn close(self) {
        self.config.voters.node.stop();
        if let Err(err) = self.raft.try_shutdown().await {
            tracing::error!(error = %err, "the controller's Raft did not stop cleanly");
        }
        // One of openraft's tasks drops the last handle of the Raft log soon after this. Wait for that: the next controller to open the
        // directory must be its only writer.
        drop(self.raft);
        if tokio::time::timeout(CLOSE_TIMEOUT, self.journal_closed).await.is_err() {
            tracing::error!(
                "the Raft log (raft.journal) is still open after the controller's shutdown"
            );
        }
        let log = self.log;
        if let Err(err) = crate::blocking::blocking(move || log.close()).await {
            tracing::error!(error = %err, "the metadata log did not close cleanly");
        }
    }
}

/// Batches that are about to be proposed, and the image that results from them.
pub(super) struct EntryDraft {
    pub(super) image: ClusterImage,
    pub(super) epoch: i32,
    pub(super) now: i64,
    bytes: BytesMut,
    unclean_elections: u64,
}

impl EntryDraft {
    fn new(image: &ClusterImage, epoch: i32, now: i64) -> EntryDraft {
        EntryDraft {
            image: image.clone(),
            epoch,
            now,
            bytes: BytesMut::new(),
            unclean_elections: 0,
        }
    }

    /// Adds records as one batch: all of them or, if they cannot be replayed, none.
    pub(super) fn add_records(&mut self, records: &[MetadataRecord]) -> Result<(), Error> {
        let unclean = unclean_elections(&self.image, records);
        self.add_records_of(self.image.feature(METADATA_VERSION), records)?;
        self.unclean_elections += unclean;
        Ok(())
    }

    /// Adds records as one batch, encoded for `metadata_version`, which the image may not have yet.
    pub(super) fn add_records_of(
        &mut self,
        metadata_version: i16,
        records: &[MetadataRecord],
    ) -> Result<(), Error> {
        match record_batch(records, metadata_version, self.now)? {
            Some(batch) => self.add(&batch),
            None => Ok(()),
        }
    }

    pub(super) fn add(&mut self, batch: &Batch) -> Result<(), Error> {
        let mut image = self.image.clone();
        replay(&mut image, batch, self.image.offset + 1, self.epoch)?;
        self.image = image;
        let header = batch.stamped(batch.header().base_offset, self.epoch);
        self.bytes.extend_from_slice(&header);
        self.bytes.extend_from_slice(&batch.records_bytes());
        Ok(())
    }
}

/// The rule for the next snapshot, which is due after `size_max` new bytes, or `age_max` after the first of them.
struct SnapshotPolicy {
    size_max: u64,
    age_max: Duration,
    since: Option<Instant>,
}

impl SnapshotPolicy {
    fn note_growth(&mut self) {
        self.since.get_or_insert_with(Instant::now);
    }

    fn note_snapshot(&mut self) {
        self.since = None;
    }

    async fn wait_until_due(&self) {
        match self.since {
            Some(since) if !self.age_max.is_zero() => {
                tokio::time::sleep_until(since + self.age_max).await;
            }
            _ => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        decisions::{script::Rules, topics::TopicDefaults},
        quorum::{fixture::Fixture, raft},
    };

    /// A majority may respond a moment later, and no event announces that.
    #[tokio::test]
    async fn a_leader_that_could_not_become_active_tries_again() {
        let fixture = Fixture::new();
        let images = fixture.images.clone();
        let log = fixture.log.clone();
        let raft = raft::start(&fixture.setup.voters, fixture.raft_log, fixture.state);
        let raft = raft.await.unwrap();
        let (_proposals, queue) = mpsc::channel(1);
        let active = watch::Sender::default();
        let is_active = active.subscribe();
        let setup = fixture.setup;
        let config = ControllerConfig {
            node_id: setup.node_id,
            voters: setup.voters,
            cluster_id: setup.cluster_id,
            directory: setup.directory,
            disk: setup.disk,
            log: setup.log,
            history: setup.history,
            snapshot_bytes: 20 << 20,
            snapshot_interval_ms: 3_600_000,
            endpoints: Vec::new(),
            supported_features: Default::default(),
            features: Default::default(),
            accounts: Vec::new(),
            is_broker: false,
            defaults: TopicDefaults { partition_count: 1, replication_factor: Some(1) },
            rules: Arc::new(Rules),
        };
        let mut proposer = Proposer::new(config, raft, images, log, fixture.closed, queue, active);
        let (_leader, leaders) = watch::channel(QuorumLeader { id: Some(1), epoch: 1 });
        proposer.leaders = leaders;
        proposer.follow_leader().await;
        assert_eq!(*is_active.borrow(), None, "no majority has elected it");
        assert!(proposer.leaders.has_changed().unwrap(), "it retries");
        proposer.close().await;
    }
}
