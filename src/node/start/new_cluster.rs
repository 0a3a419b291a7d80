//! The check of whether a controller without other voters may begin a cluster.
//!
//! In Apache Kafka, such a controller may be waiting to join a dynamic quorum. Here it would begin a cluster of its own, and two
//! clusters with one id would take writes. So each of its `controller.quorum.bootstrap.servers` is checked at the first start.
//! An address that is not evidently the node's own may still be, behind NAT or a service's name:
//!
//! | at that address                 | formatted `--standalone` | otherwise                          |
//! |---------------------------------|--------------------------|------------------------------------|
//! | a controller of the same id     | refused                  | refused                            |
//! | a controller of another cluster | starts                   | refused                            |
//! | no response                     | starts                   | refused if the cluster id is given |
//!
//! The only voter of `controller.quorum.voters` is not checked, as in Apache Kafka. During a rolling update in Kubernetes, its address
//! still leads to the pod that it replaces.

use std::{net::SocketAddr, time::Duration};

use config::Config;
use network::stream::Security;
use replication::{controller::formatted_voters, error::Error, metadata};
use storage::disk::Disk;

use super::{StartError, following, metadata_dir::has_metadata};
use crate::server::is_own_address;

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// `cluster_id` is the id that the node was given, and `bound` are the addresses of its controller's listeners.
pub(super) async fn check(
    disk: &dyn Disk,
    config: &Config,
    cluster_id: Option<&str>,
    bound: &[SocketAddr],
    security: &Security,
) -> Result<(), StartError> {
    let home = &config.metadata_log_dir;
    let is_static = !config.controller_quorum_voters.is_empty();
    if is_static || !config.is_whole_quorum() || has_metadata(disk, home)? {
        return Ok(());
    }
    let is_standalone = formatted_voters(disk, home, config.node_id)? == [config.node_id];
    if is_standalone && cluster_id.is_none() {
        return Ok(());
    }
    let setup = following(config, String::new(), &[], security);
    for metadata::Address { address, .. } in &setup.controllers {
        if is_this_node(address, config, bound).await {
            continue;
        }
        let why = match metadata::cluster_at(address, &setup).await {
            Some(id) if cluster_id == Some(&*id) || !is_standalone => {
                format!("{address} is another node, a controller of the cluster {id}")
            }
            None if cluster_id.is_some() && !is_standalone => format!(
                "{address} is not known to be this node. If it is, set controller.quorum.voters={}@{address}",
                config.node_id
            ),
            _ => continue,
        };
        return Err(StartError::Metadata(Error::Setup(format!(
            "this controller would begin a cluster of its own, but {why}. A controller cannot join through \
             controller.quorum.bootstrap.servers, because dynamic quorums are not supported. Give each node its own node.id, and \
             set process.roles=broker, or name all controllers in controller.quorum.voters on every node"
        ))));
    }
    Ok(())
}

async fn is_this_node(address: &str, config: &Config, bound: &[SocketAddr]) -> bool {
    let Some((host, Ok(port))) = address
        .rsplit_once(':')
        .map(|(host, port)| (host, port.parse()))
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
