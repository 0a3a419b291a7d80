//! The quorum that a controller begins with, if it has no metadata: a static one, initial controllers, itself alone, or none.
//!
//! A controller that has no voters in its file and was not formatted with any either begins a cluster or observes one. Two clusters with
//! one id must never take writes, so its `controller.quorum.bootstrap.servers` decide. An address that is not evidently the node's own may
//! still be, behind NAT or a service's name:
//!
//! | at that address                 | formatted `--standalone` | otherwise                                           |
//! |---------------------------------|--------------------------|-----------------------------------------------------|
//! | a controller of the same id     | refused                  | observes                                            |
//! | a controller of another cluster | begins                   | refused if the cluster id is given, else observes   |
//! | no response                     | begins                   | observes                                            |
//!
//! The only voter of `controller.quorum.voters` is not checked, as in Apache Kafka. During a rolling update in Kubernetes, its address
//! still leads to the pod that it replaces.

use std::{net::SocketAddr, time::Duration};

use config::Config;
use controller::{
    error::Error,
    metadata,
    quorum::{
        formatted::{formatted_voters, has_had_other_voters, initial_controllers},
        node::{QuorumSettings, RaftTimeouts},
        voters::QuorumHandle,
    },
};
use network::stream::ConnectionSecurity;
use protocol::records::control::VoterNode;
use storage::disk::Disk;
use tracing::warn;

use super::{StartError, following, metadata_dir::has_metadata};
use crate::server::is_own_address;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// Between two requests for the cluster id, and between two warnings that there is no response.
const BACKOFF: Duration = Duration::from_millis(100);
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

const TO_BEGIN: &str = "To begin a new cluster, format this node with --standalone or --initial-controllers. If this is the only \
                        node, remove controller.quorum.bootstrap.servers";

/// `cluster_id` is the id that the node was given, and `bound` are the addresses of its controller's listeners.
pub(super) async fn voters(
    disk: &dyn Disk,
    config: &Config,
    cluster_id: Option<String>,
    bound: &[SocketAddr],
    security: &ConnectionSecurity,
) -> Result<QuorumHandle, StartError> {
    let home = &config.metadata_log_dir;
    let node_id = config.node_id;
    let mut initial = initial_controllers(disk, home)?;
    // A controller that was formatted with a list of other nodes observes them, as in Apache Kafka.
    let is_unlisted = !initial.is_empty() && initial.iter().all(|it| it.voter_id != node_id);
    if is_unlisted {
        initial.clear();
    } else if initial.is_empty() && config.initial_controllers.iter().any(|it| it.id == node_id) {
        let listener = config.controller_listener_name.as_deref().unwrap_or_default();
        initial.extend(config.initial_controllers.iter().map(|it| it.voter(listener)));
    }
    let is_standalone = formatted_voters(disk, home, node_id)? == [node_id];
    let is_undecided = config.controller_quorum_voters.is_empty()
        && !is_unlisted
        && initial.len() < 2
        && !has_metadata(disk, home)?;
    let is_alone = match is_undecided {
        _ if has_had_other_voters(disk, home)? => false,
        true => {
            begins_alone(
                config,
                cluster_id.as_deref(),
                is_standalone || !initial.is_empty(),
                bound,
                security,
            )
            .await?
        }
        // A node that begins a cluster by ZooKeeper may have been killed before its first record, which makes the quorum dynamic.
        false => is_standalone || config.zookeeper().is_some() && config.is_whole_quorum(),
    };
    if is_alone && initial.is_empty() {
        // The first active controller writes its endpoints itself.
        initial.push(VoterNode { voter_id: node_id, ..VoterNode::default() });
    }
    let voters = config.controller_quorum_voters.iter();
    let settings = QuorumSettings {
        node_id,
        cluster_id,
        voters: voters.map(|it| (it.id, format!("{}:{}", it.host, it.port))).collect(),
        initial,
        bootstrap_servers: config.controller_quorum_bootstrap_servers.clone(),
        listener: config.controller_listener_name.clone(),
        auto_join: config.controller_quorum_auto_join,
        timeouts: RaftTimeouts {
            election: config.controller_quorum_election_timeout,
            fetch: config.controller_quorum_fetch_timeout,
            backoff_max: config.controller_quorum_election_backoff_max,
        },
    };
    let voters = QuorumHandle::with(settings, security)?;
    if config.probes_active_controller {
        voters.probe_overdue_leaders();
    }
    Ok(voters)
}

/// The cluster id of an observer that was given none: that of the first controller that responds. Waits without a limit.
pub(super) async fn cluster_id(setup: &metadata::FollowerSetup) -> String {
    let addresses = Vec::from_iter(setup.controllers.iter().map(|it| &it.address));
    let requests = async {
        loop {
            for address in &addresses {
                if let Some(id) = metadata::cluster_at(address, setup).await {
                    return id;
                }
            }
            tokio::time::sleep(BACKOFF).await;
        }
    };
    tokio::pin!(requests);
    loop {
        match tokio::time::timeout(WARNING_INTERVAL, &mut requests).await {
            Ok(id) => return id,
            Err(_) => warn!(
                "no controller responds at {addresses:?} (controller.quorum.bootstrap.servers). {TO_BEGIN}"
            ),
        }
    }
}

/// The table at the head of this file.
async fn begins_alone(
    config: &Config,
    cluster_id: Option<&str>,
    is_standalone: bool,
    bound: &[SocketAddr],
    security: &ConnectionSecurity,
) -> Result<bool, StartError> {
    if is_standalone && cluster_id.is_none() {
        return Ok(true);
    }
    let refuse = |why: String| Err(StartError::Metadata(Error::Setup(why)));
    let setup = following(config, String::new(), &[], security);
    let mut silent = Vec::new();
    for metadata::ControllerAddress { address, .. } in &setup.controllers {
        if is_this_node(address, config, bound).await {
            continue;
        }
        match metadata::cluster_at(address, &setup).await {
            Some(id) if is_standalone && cluster_id == Some(&*id) => {
                return refuse(format!(
                    "this controller was formatted to begin a cluster of its own, but {address} is another node, a controller of the \
                     cluster {id}. To join that cluster, format a new directory with --no-initial-controllers"
                ));
            }
            _ if is_standalone => (),
            Some(id) if cluster_id.is_some_and(|own| own != id) => {
                return refuse(format!(
                    "{address} (controller.quorum.bootstrap.servers) is another node, a controller of the cluster {id}, and this node \
                     belongs to {}",
                    cluster_id.unwrap_or_default()
                ));
            }
            Some(_) => return Ok(false),
            None => silent.push(address),
        }
    }
    if !silent.is_empty() {
        warn!(
            "this node has no metadata, and waits as an observer for a controller at {silent:?} \
             (controller.quorum.bootstrap.servers). {TO_BEGIN}"
        );
    }
    Ok(silent.is_empty())
}

async fn is_this_node(address: &str, config: &Config, bound: &[SocketAddr]) -> bool {
    let Some((host, Ok(port))) = address.rsplit_once(':').map(|(host, port)| (host, port.parse()))
    else {
        return false;
    };
    let host = host.trim_matches(['[', ']']);
    let advertised = &config.advertised_controller_listeners;
    let is_own_port =
        bound.iter().any(|it| it.port() == port) || advertised.iter().any(|it| it.port == port);
    let mut names = advertised.iter().chain(&config.advertised_listeners);
    if is_own_port && names.any(|it| it.host == host) {
        return true;
    }
    let looked_up = tokio::time::timeout(LOOKUP_TIMEOUT, is_own_address(host, port, bound));
    looked_up.await.unwrap_or(false)
}
