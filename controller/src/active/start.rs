//! The start of a controller, and the task that runs it from then on.
//!
//! A controller without a journal is an observer first: it refuses proposals, and its image comes by Fetch. It takes its seat in Raft
//! later, behind the same handle, so that the broker of its node notices nothing.

use std::sync::Arc;

use cluster::ClusterImage;
use network::task;
use storage::directory::Directory;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::{
    Controller, ControllerConfig, Shared,
    proposer::{Message, Proposer},
    registration::Announcer,
};
use crate::{
    blocking::blocking,
    error::Error,
    metadata::{Images, log::MetadataLog},
    quorum::{
        handle::{self, RaftHandle},
        opening::{self, Entrance},
        raft::{self, Failed},
    },
};

/// Requests that may wait for the controller before callers have to.
const QUEUE: usize = 1024;

/// A controller before it has a [`Proposer`].
struct Pending {
    config: ControllerConfig,
    log: Arc<MetadataLog>,
    images: Arc<Images>,
    queue: mpsc::Receiver<Message>,
    active: watch::Sender<Option<i32>>,
    failed: watch::Sender<Option<Failed>>,
}

impl Controller {
    /// Starts the controller. The only voter leads, and has everything agreed on in its image, when this returns. One of
    /// several takes part then, and somebody may lead or not. An observer has the active controller's image.
    ///
    /// Of several, one that has no journal waits for others here, and they ask it: [`Voters::answer`](crate::quorum::voters::Voters::answer)
    /// must be served before this is called.
    pub async fn start(config: ControllerConfig) -> Result<Controller, Error> {
        let directories = [Arc::clone(&config.directory)];
        Controller::start_beside(config, &directories).await
    }

    /// The same on a node with these log directories. No new cluster begins while one of them has a partition's log.
    pub async fn start_beside(
        config: ControllerConfig,
        directories: &[Arc<Directory>],
    ) -> Result<Controller, Error> {
        let (setup, voters) = (config.setup(), config.voters.clone());
        voters
            .node
            .identify(&config.cluster_id, config.directory.id())?;
        let (log, entrance) = opening::open(&setup, directories).await?;
        let (proposals, queue) = mpsc::channel(QUEUE);
        let unseated = Pending {
            images: Arc::new(Images::new(Arc::new(ClusterImage::empty(
                &config.cluster_id,
            )))),
            config,
            log,
            queue,
            active: watch::Sender::default(),
            failed: watch::Sender::default(),
        };
        let controller = unseated.handle(proposals);
        let companions = unseated.companions(&controller);
        if matches!(entrance, Entrance::Journal(_)) {
            let handle = handle::take(
                &setup,
                entrance,
                unseated.log.clone(),
                unseated.images.clone(),
            )
            .await?;
            let failure = handle.failure.clone();
            let mut proposer = unseated.seated(handle);
            if !voters.are_several() {
                proposer
                    .activate()
                    .await
                    .map_err(|err| handle::cause(&failure, err))?;
            }
            task::spawn(companions);
            task::spawn(proposer.run());
            return Ok(controller);
        }
        let (is_seated, seated) = oneshot::channel();
        task::spawn(companions);
        task::spawn(unseated.run(entrance, is_seated));
        let mut observed = voters.observer.watch_leader();
        let failed = tokio::select! {
            _ = observed.wait_for(Option::is_some) => None,
            Ok(()) = seated => None,
            failed = controller.failed() => Some(failed),
        };
        match failed {
            None => Ok(controller),
            Some(Failed::Storage(why) | Failed::Raft(why)) => {
                controller.shutdown().await;
                Err(Error::Setup(why))
            }
        }
    }
}

impl Pending {
    fn handle(&self, proposals: mpsc::Sender<Message>) -> Controller {
        let shared = Arc::new(Shared {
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
            voters: self.config.voters.clone(),
            active: self.active.subscribe(),
        });
        Controller { shared }
    }

    /// The work of a controller beside Raft, once the quorum has other nodes and until it has left.
    fn companions(&self, controller: &Controller) -> impl Future<Output = ()> + use<> {
        let (voters, images, failed) = (
            self.config.voters.clone(),
            self.images.clone(),
            self.failed.clone(),
        );
        let announcer =
            Announcer::new(&self.config, images.clone(), controller.active_controller());
        async move {
            let work = async {
                voters.have_become_several().await;
                tokio::select! {
                    err = voters.observer.run(&images) => err,
                    never = announcer.run() => match never {},
                }
            };
            tokio::select! {
                err = work => fail(&failed, Failed::Raft(format!("the controllers' metadata cannot be followed: {err}"))),
                () = voters.left() => (),
            }
        }
    }

    /// Refuses proposals until this node has a journal, and decides on them from then on.
    async fn run(mut self, entrance: Entrance, is_seated: oneshot::Sender<()>) {
        let stopped = match self.wait_for_seat(entrance).await {
            Ok(handle) => {
                let _ = is_seated.send(());
                return self.seated(handle).run().await;
            }
            Err(stopped) => stopped,
        };
        self.config.voters.node.stop();
        let log = self.log.clone();
        // The caller may open the directory again as soon as it hears of the stop.
        drop(self);
        // A step that fails on the closed log is no worse than a crash.
        let _ = blocking(move || log.close()).await;
        if let Some(stopped) = stopped {
            let _ = stopped.send(());
        }
    }

    /// An error means that the controller stops, and has the caller that waits for that.
    async fn wait_for_seat(
        &mut self,
        entrance: Entrance,
    ) -> Result<RaftHandle, Option<oneshot::Sender<()>>> {
        let setup = self.config.setup();
        let taking = handle::take(&setup, entrance, self.log.clone(), self.images.clone());
        let refusing = async {
            loop {
                match self.queue.recv().await? {
                    Message::Stop(stopped) => return Some(stopped),
                    message => message.refuse(Error::NotController { leader: None }),
                }
            }
        };
        tokio::select! {
            stopped = refusing => Err(stopped),
            handle = taking => handle.map_err(|err| {
                fail(&self.failed, Failed::Storage(format!("this controller cannot join the quorum: {err}")));
                None
            }),
        }
    }

    fn seated(self, handle: RaftHandle) -> Proposer {
        let (failed, metrics, mut failure) = (self.failed, handle.raft.metrics(), handle.failure);
        task::spawn(async move {
            // Both end when the journal fails, and it says more. It is closed when Raft has ended in good order.
            let why = tokio::select! {
                biased;
                Ok(why) = failure.wait_for(Option::is_some) => why.clone().map(Failed::Storage),
                why = raft::failed(metrics) => Some(why),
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

fn fail(failed: &watch::Sender<Option<Failed>>, why: Failed) {
    failed.send_modify(|failed| {
        failed.get_or_insert(why);
    });
}
