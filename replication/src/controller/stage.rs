//! One of two controllers, as far as it is there before Raft starts: for tests. The other one is nowhere.

use std::{collections::BTreeMap, sync::Arc};

use network::stream::Security;
use storage::{directory::Directory, disk, properties::Identity};
use tempfile::TempDir;

use super::{
    ControllerConfig, History,
    metadata_log::MetadataLog,
    proposer::now,
    raft::membership_of,
    raft_log::{Closed, RaftLog, Start},
    raft_state::State,
    script::Rules,
    topics::Defaults,
    voters::{Timeouts, Voters},
};

pub(super) struct Stage {
    pub(super) config: ControllerConfig,
    pub(super) raft_log: RaftLog,
    pub(super) closed: Closed,
    pub(super) state: State,
    _dir: TempDir,
}

impl Stage {
    pub(super) fn set() -> Stage {
        const CLUSTER: &str = "Epf03KCDRG26zMUBfbeQpw";
        const LOG: &str = "__cluster_metadata-0";
        let dir = tempfile::tempdir().unwrap();
        let disk = disk::real();
        let identity = Identity {
            cluster_id: CLUSTER.to_owned(),
            node_id: 1,
        };
        let directory = Directory::open(disk.clone(), dir.path(), &identity, 100, now()).unwrap();
        let addresses = [1, 2].map(|id| (id, "127.0.0.1:0".to_owned()));
        let voters = Voters::new(
            1,
            None,
            addresses.into(),
            Timeouts::default(),
            &Security::default(),
        )
        .unwrap();
        let config = ControllerConfig {
            node_id: 1,
            voters,
            cluster_id: CLUSTER.to_owned(),
            directory: Arc::new(directory),
            disk: disk.clone(),
            log: storage::config::Config::default(),
            history: History { bytes: 0, ms: -1 },
            snapshot_bytes: 20 << 20,
            snapshot_interval_ms: 3_600_000,
            endpoints: Vec::new(),
            supported_features: BTreeMap::new(),
            features: BTreeMap::new(),
            accounts: Vec::new(),
            defaults: Defaults {
                partition_count: 1,
                replication_factor: 1,
            },
            rules: Arc::new(Rules),
        };
        let log = config.directory.open_log(LOG, config.log.clone(), now());
        let path = dir.path().join(LOG);
        let log = MetadataLog::new(log.unwrap(), disk.clone(), &path, config.history).unwrap();
        let first = Start::First(membership_of([1, 2]));
        let (raft_log, closed) = RaftLog::join(disk, &path, "node 1", None, first).unwrap();
        Stage {
            state: State::open(CLUSTER, log, raft_log.clone(), true).unwrap(),
            config,
            raft_log,
            closed,
            _dir: dir,
        }
    }
}
