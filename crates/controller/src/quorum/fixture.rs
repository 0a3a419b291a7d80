//! A test fixture: one of two controllers, just before Raft starts. The other one is unreachable.

use std::sync::Arc;

use cluster::ClusterImage;
use network::{clock::now, stream::ConnectionSecurity};
use storage::{directory::Directory, disk, properties::NodeIdentity};
use tempfile::TempDir;

use super::{
    log::{CloseSignal, RaftLog, Start},
    node::Timeouts,
    opening::Setup,
    state_machine::State,
    types::membership_of,
    voters::Voters,
};
use crate::metadata::{
    Images,
    log::{History, MetadataLog},
};

pub(crate) struct Fixture {
    pub(crate) setup: Setup,
    pub(crate) raft_log: RaftLog,
    pub(crate) closed: CloseSignal,
    pub(crate) state: State,
    pub(crate) log: Arc<MetadataLog>,
    pub(crate) images: Arc<Images>,
    _dir: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Fixture {
        const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";
        const LOG: &str = "__cluster_metadata-0";
        let dir = tempfile::tempdir().unwrap();
        let disk = disk::real();
        let identity = NodeIdentity { cluster_id: CLUSTER.to_owned(), node_id: 1 };
        let directory = Directory::open(disk.clone(), dir.path(), &identity, 100, now()).unwrap();
        let addresses = [1, 2].map(|id| (id, "127.0.0.1:0".to_owned()));
        let voters = Voters::new(
            1,
            None,
            addresses.into(),
            Timeouts::default(),
            &ConnectionSecurity::default(),
        )
        .unwrap();
        let setup = Setup {
            node_id: 1,
            voters,
            cluster_id: CLUSTER.to_owned(),
            directory: Arc::new(directory),
            disk: disk.clone(),
            log: storage::config::LogSettings::default(),
            history: History { bytes: 0, ms: -1 },
            metadata_versions: None,
        };
        let log = setup.directory.load_log(LOG, setup.log.clone(), now());
        let path = dir.path().join(LOG);
        let log = MetadataLog::new(log.unwrap(), disk.clone(), &path, setup.history).unwrap();
        let first = Start::NewCluster(membership_of([1, 2]));
        let (raft_log, closed) = RaftLog::join(disk, &path, "node 1", None, first).unwrap();
        let log = Arc::new(log);
        let images = Arc::new(Images::new(Arc::new(ClusterImage::empty(CLUSTER))));
        Fixture {
            state: State::open(images.clone(), log.clone(), raft_log.clone(), true).unwrap(),
            log,
            images,
            setup,
            raft_log,
            closed,
            _dir: dir,
        }
    }
}
