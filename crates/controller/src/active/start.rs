//! The start of a controller, and the task that runs it from then on.
//!
//! A controller without a Raft log starts as an observer: it refuses proposals, and builds its image by Fetch. It joins Raft later under
//! the same handle, so the broker on its node is not affected.

use std::sync::Arc;

use cluster::ClusterImage;
use network::task;
use storage::directory::Directory;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::{
    Controller, ControllerConfig, ControllerState,
    proposer::{Proposer, ProposerMessage},
    registration::Registrar,
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{ImageChannel, log::MetadataLog},
    quorum::{
        handle::{self, RaftHandle},
        opening::{self, StartMode},
        raft::{self, QuorumFailure},
    },
};

/// Callers block when this many requests are queued.
const QUEUE_CAPACITY: usize = 1024;

/// A controller before it has a [`Proposer`].
struct PendingController {
    config: ControllerConfig,
    log: Arc<MetadataLog>,
    images: Arc<ImageChannel>,
    queue: mpsc::Receiver<ProposerMessage>,
    active: watch::Sender<Option<i32>>,
    failed: watch::Sender<Option<QuorumFailure>>,
}

impl Controller {
    /// Starts the controller. When this returns:
    ///
    /// - A single voter is active, and its image has all committed entries.
    /// - One of several voters takes part in Raft. There may be no leader yet.
    /// - An observer has the active controller's image.
    ///
    /// One of several voters that has no Raft log waits here for the others, which send it requests meanwhile. So the listener must already
    /// serve [`QuorumHandle::handle`](crate::quorum::voters::QuorumHandle::handle).
    pub async fn start(config: ControllerConfig) -> Result<Controller, Error> {
        let directories = [Arc::clone(&config.directory)];
        Controller::start_beside(config, &directories).await
    }

    /// Works like [`Self::start`], on a node with these log directories. Refuses to create a cluster while one of them has a partition's
    /// log.
    pub async fn start_beside(
        config: ControllerConfig,
        directories: &[Arc<Directory>],
    ) -> Result<Controller, Error> {
        let setup = config.setup();
        let voters = config.voters.clone();
        voters.node.identify(&config.cluster_id, config.directory.id())?;
        let (log, mode) = opening::open(&setup, directories).await?;
        let (proposals, queue) = mpsc::channel(QUEUE_CAPACITY);
        let pending = PendingController {
            images: Arc::new(ImageChannel::new(Arc::new(ClusterImage::empty(&config.cluster_id)))),
            config,
            log,
            queue,
            active: watch::Sender::default(),
            failed: watch::Sender::default(),
        };
        let controller = pending.handle(proposals);
        let background_work = pending.background_work(&controller);
        if matches!(mode, StartMode::Journal(_)) {
            let handle =
                handle::start(&setup, mode, pending.log.clone(), pending.images.clone()).await?;
            let failure = handle.failure.clone();
            let log = pending.log.clone();
            let mut proposer = pending.into_proposer(handle);
            if !voters.are_several() {
                proposer.activate().await.map_err(|err| handle::cause(&failure, err))?;
                // Sync the new epoch. If a power failure removed it, Apache Kafka could use it again, for records that look like sordini's.
                blocking(move || log.flush()).await?;
            }
            task::spawn(background_work);
            task::spawn(proposer.run());
            return Ok(controller);
        }
        let (joined_sender, joined) = oneshot::channel();
        task::spawn(background_work);
        task::spawn(pending.run(mode, joined_sender));
        let mut observed = voters.observer.watch_leader();
        let failed = tokio::select! {
            _ = observed.wait_for(Option::is_some) => None,
            Ok(()) = joined => None,
            failed = controller.failed() => Some(failed),
        };
        match failed {
            None => Ok(controller),
            Some(QuorumFailure::Storage(why) | QuorumFailure::Raft(why)) => {
                controller.shutdown().await;
                Err(Error::Setup(why))
            }
        }
    }
}

impl PendingController {
    fn handle(&self, proposals: mpsc::Sender<ProposerMessage>) -> Controller {
        let shared = Arc::new(ControllerState {
            node_id: self.config.node_id,
            defaults: self.config.defaults,
            supported_features: self.config.supported_features.clone(),
            images: self.images.clone(),
            proposals,
            log: self.log.clone(),
            directory: self.config.directory.clone(),
            failed: self.failed.subscribe(),
            changing: Arc::new(Semaphore::new(1)),
            reports: Arc::default(),
            disks: Arc::default(),
            handovers: watch::Sender::default(),
            voters: self.config.voters.clone(),
            active: self.active.subscribe(),
        });
        Controller { shared }
    }

    /// Runs the observer and the registrar. They begin when the quorum has other nodes, and end when this node stops.
    fn background_work(&self, controller: &Controller) -> impl Future<Output = ()> + use<> {
        let voters = self.config.voters.clone();
        let images = self.images.clone();
        let failed = self.failed.clone();
        let registrar =
            Registrar::new(&self.config, images.clone(), controller.active_controller());
        async move {
            let work = async {
                voters.have_become_several().await;
                tokio::select! {
                    err = voters.observer.run(&images) => err,
                    never = registrar.run() => match never {},
                }
            };
            tokio::select! {
                err = work => fail(&failed, QuorumFailure::Raft(format!("the controllers' metadata cannot be followed: {err}"))),
                () = voters.left() => (),
            }
        }
    }

    /// Refuses proposals until this node has a Raft log, and runs the proposer from then on.
    async fn run(mut self, mode: StartMode, joined_sender: oneshot::Sender<()>) {
        let stopped = match self.join_raft(mode).await {
            Ok(handle) => {
                let _ = joined_sender.send(());
                return self.into_proposer(handle).run().await;
            }
            Err(stopped) => stopped,
        };
        self.config.voters.node.stop();
        let log = self.log.clone();
        // Release the directory first, because the caller may reopen it as soon as it is notified of the stop.
        drop(self);
        // A step that fails on the closed log is no worse than a crash.
        let _ = blocking(move || log.close()).await;
        if let Some(stopped) = stopped {
            let _ = stopped.send(());
        }
    }

    /// Joins Raft, and refuses proposals meanwhile. An error means that the controller must stop. The error holds the channel of the caller
    /// that waits for the stop, if there is one.
    async fn join_raft(
        &mut self,
        mode: StartMode,
    ) -> Result<RaftHandle, Option<oneshot::Sender<()>>> {
        let setup = self.config.setup();
        let joining = handle::start(&setup, mode, self.log.clone(), self.images.clone());
        let refusing = async {
            loop {
                match self.queue.recv().await? {
                    ProposerMessage::Stop(stopped) => return Some(stopped),
                    message => message.refuse(Error::NotController { leader: None }),
                }
            }
        };
        tokio::select! {
            stopped = refusing => Err(stopped),
            handle = joining => handle.map_err(|err| {
                fail(&self.failed, QuorumFailure::Storage(format!("this controller cannot join the quorum: {err}")));
                None
            }),
        }
    }

    fn into_proposer(self, handle: RaftHandle) -> Proposer {
        let failed = self.failed;
        let metrics = handle.raft.metrics();
        let node = self.config.voters.node.clone();
        let mut failure = handle.failure;
        task::spawn(async move {
            // `failure` comes first: both watches end when the Raft log fails, and it has the better message. A clean shutdown closes it.
            let why = tokio::select! {
                biased;
                Ok(why) = failure.wait_for(Option::is_some) => why.clone().map(QuorumFailure::Storage),
                why = raft::stopped(metrics) => (!node.has_stopped()).then_some(why),
                () = failed.closed() => None,
            };
            why.into_iter().for_each(|why| fail(&failed, why));
        });
        Proposer::new(
            self.config,
            handle.raft,
            self.images,
            self.log,
            handle.journal_closed,
            self.queue,
            self.active,
        )
    }
}

fn fail(failed: &watch::Sender<Option<QuorumFailure>>, why: QuorumFailure) {
    failed.send_modify(|failed| {
        failed.get_or_insert(why);
    });
}
