//! A simulated controller process, from its start on a disk until it is killed.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::{Arc, OnceLock},
};

use cluster::{ConfigResource, ListenerEndpoint, ResourceKind};
use controller::{
    active::{Controller, ControllerConfig, NewVoter},
    decisions::{configs::ConfigRules, topics::TopicDefaults},
    error::{ChangeRefusal, Error},
    metadata::log::MetadataRetention,
    quorum::{node::QuorumSettings, voters::QuorumHandle},
};
use network::stream::ConnectionSecurity;
use protocol::records::control::VoterEndpoint;
use storage::{directory::Directory, properties::NodeIdentity};
use tokio::sync::watch;
use uuid::Uuid;

use crate::{faulty::FaultyDisk, world::World};

pub(crate) const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";
pub(crate) const ROOT: &str = "/data";

/// A node's port is its id.
const HOST: &str = "simulated.invalid";

pub(crate) struct Process {
    pub(crate) id: i32,
    pub(crate) voters: QuorumHandle,
    /// The next process gets a copy, so that nothing that is left of this one can write there.
    pub(crate) disk: FaultyDisk,
    pub(crate) controller: OnceLock<Controller>,
    has_ended: watch::Sender<bool>,
}

impl Process {
    pub(crate) fn new(settings: QuorumSettings, disk: FaultyDisk) -> Process {
        Process {
            id: settings.node_id,
            voters: QuorumHandle::with(settings, &ConnectionSecurity::default()).unwrap(),
            disk,
            controller: OnceLock::new(),
            has_ended: watch::Sender::new(false),
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        !self.disk.is_dead()
    }

    pub(crate) fn describe(&self) -> String {
        let (id, part, voters) = (self.id, self.voters.part(), Vec::from_iter(self.voters.ids()));
        let offset = self.controller.get().map(|it| it.image().offset);
        format!("node {id}: {part:?} of {voters:?}, offset {offset:?}")
    }

    pub(crate) fn kill(&self) {
        self.disk.kill();
        self.has_ended.send_replace(true);
    }

    pub(crate) async fn ended(&self) {
        drop(self.has_ended.subscribe().wait_for(|it| *it).await);
    }

    /// Returns once the process has been killed and its tasks have stopped.
    pub(crate) async fn run(self: Arc<Self>, world: Arc<World>) {
        let why = tokio::select! {
            why = self.work(&world) => why,
            () = self.ended() => String::new(),
        };
        assert!(!self.is_alive(), "node {} has failed: {why}", self.id);
        self.kill();
        if let Some(controller) = self.controller.get() {
            controller.shutdown().await;
        }
    }

    /// Returns why the controller has failed.
    async fn work(&self, world: &World) -> String {
        let started = async { Controller::start(self.config(world.snapshot_bytes)?).await };
        let controller = match started.await {
            Ok(controller) => self.controller.get_or_init(|| controller),
            Err(err) => return format!("{err:?}"),
        };
        let mut active = controller.active();
        loop {
            if let Some(epoch) = *active.borrow_and_update() {
                world.check_active(self.id, epoch, &controller.image());
            }
            tokio::select! {
                Ok(()) = active.changed() => (),
                why = controller.failed() => return format!("{why:?}"),
            }
        }
    }

    fn config(&self, snapshot_bytes: u64) -> Result<ControllerConfig, Error> {
        let feature = || "metadata.version".to_owned();
        Ok(ControllerConfig {
            node_id: self.id,
            voters: self.voters.clone(),
            cluster_id: CLUSTER.to_owned(),
            directory: Arc::new(open(&self.disk, self.id)?),
            disk: self.disk.disk(),
            log: storage::config::LogSettings::default(),
            history: MetadataRetention { bytes: 0, ms: -1 },
            snapshot_bytes,
            snapshot_interval_ms: 3_600_000,
            endpoints: vec![endpoint(self.id)],
            supported_features: [(feature(), (7, 33))].into(),
            features: [(feature(), 33)].into(),
            accounts: Vec::new(),
            is_broker: false,
            defaults: TopicDefaults { partition_count: 1, replication_factor: Some(1) },
            rules: Arc::new(AnyConfig),
        })
    }
}

/// Opens the log directory, and formats it if it is empty.
pub(crate) fn open(disk: &FaultyDisk, node_id: i32) -> Result<Directory, Error> {
    let identity = NodeIdentity { cluster_id: CLUSTER.to_owned(), node_id };
    Ok(Directory::open(disk.disk(), Path::new(ROOT), &identity, 100, 0)?)
}

pub(crate) fn address(id: i32) -> String {
    format!("{HOST}:{id}")
}

pub(crate) fn endpoint(id: i32) -> ListenerEndpoint {
    ListenerEndpoint {
        name: "CONTROLLER".to_owned(),
        host: HOST.to_owned(),
        port: id.try_into().unwrap(),
        security_protocol: 0,
    }
}

pub(crate) fn voter(id: i32, directory: Uuid) -> NewVoter {
    let ListenerEndpoint { name, host, port, .. } = endpoint(id);
    NewVoter {
        id,
        directory,
        endpoints: vec![VoterEndpoint { name, host, port }],
        kraft_versions: (0, 1),
    }
}

struct AnyConfig;

impl ConfigRules for AnyConfig {
    fn validate(
        &self,
        _: &ConfigResource,
        _: &BTreeMap<String, String>,
        _: &BTreeMap<String, String>,
    ) -> Result<(), ChangeRefusal> {
        Ok(())
    }

    fn is_list(&self, _: ResourceKind, _: &str) -> bool {
        false
    }

    fn default_value(&self, _: ResourceKind, _: &str) -> Option<String> {
        None
    }
}
