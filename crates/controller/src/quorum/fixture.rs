//! A test fixture: one of two controllers, just before Raft starts. The other one is unreachable.

use std::sync::Arc;

use cluster::ClusterImage;
use network::{clock::now, stream::ConnectionSecurity};
use storage::{directory::Directory, disk, properties::NodeIdentity};
use tempfile::TempDir;

use super::{
    log::{CloseSignal, RaftLog, RaftLogStart},
    node::RaftTimeouts,
    opening::QuorumSetup,
    state_machine::MetadataStateMachine,
    types::membership_of,
    voters::QuorumHandle,
};
use crate::metadata::{
    ImageChannel,
    log::{MetadataLog, MetadataRetention},
};

pub(crate) struct Fixture {
    pub(crate) setup: QuorumSetup,
    pub(crate) raft_log: RaftLog,
    pub(crate) closed: CloseSignal,
    pub(crate) state: MetadataStateMachine,
    pub(crate) log: Arc<MetadataLog>,
    pub(crate) images: Arc<ImageChannel>,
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
        let voters = QuorumHandle::new(
            1,
            None,
            addresses.into(),
            RaftTimeouts::default(),
            &ConnectionSecurity::default(),
        )
        .unwrap();
        let setup = QuorumSetup {
            node_id: 1,
            voters,
            cluster_id: CLUSTER.to_owned(),
            directory: Arc::new(directory),
            disk: disk.clone(),
            log: storage::config::LogSettings::default(),
            history: MetadataRetention { bytes: 0, ms: -1 },
            metadata_versions: None,
        };
        let log = setup.directory.load_log(LOG, setup.log.clone(), now());
        let path = dir.path().join(LOG);
        let log = MetadataLog::new(log.unwrap(), disk.clone(), &path, setup.history).unwrap();
        let first = RaftLogStart::NewCluster(membership_of([1, 2]));
        let (raft_log, closed) = RaftLog::join(disk, &path, "node 1", None, first).unwrap();
        let log = Arc::new(log);
        let images = Arc::new(ImageChannel::new(Arc::new(ClusterImage::empty(CLUSTER))));
        Fixture {
            state: MetadataStateMachine::open(images.clone(), log.clone(), raft_log.clone(), true)
                .unwrap(),
            log,
            images,
            setup,
            raft_log,
            closed,
            _dir: dir,
        }
    }
}
