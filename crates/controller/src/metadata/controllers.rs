//! The choice of the controller to fetch the metadata from (pure).
//!
//! The configured addresses are only for bootstrapping. Each response names the active controller. The metadata has the addresses of all
//! controllers, in the voter set and in the controllers' registrations.

use cluster::ClusterImage;
use kafka_protocol::messages::fetch_response::{LeaderIdAndEpoch, NodeEndpoint};
use protocol::address::host_and_port;

/// The known addresses of controllers, and the state of the search for the active one.
pub(super) struct KnownControllers {
    configured: Vec<ControllerAddress>,
    /// The listener by which brokers reach controllers.
    listener: Option<String>,
    /// The `host:port` of the active controller, according to the last response.
    leader: Option<String>,
    /// The address that was tried last.
    last: Option<String>,
    /// The address of a leader that was replaced while it did not respond. The round robin skips it: a connection takes seconds to fail.
    unresponsive: Option<String>,
    /// The position of the round robin.
    turn: usize,
}

/// The address of a controller.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerAddress {
    /// The controller's node id. `controller.quorum.bootstrap.servers` does not give it.
    pub id: Option<i32>,
    /// The address as `host:port`.
    pub address: String,
}

impl KnownControllers {
    pub(super) fn new(
        configured: Vec<ControllerAddress>,
        listener: Option<String>,
    ) -> KnownControllers {
        KnownControllers {
            configured,
            listener,
            leader: None,
            last: None,
            unresponsive: None,
            turn: 0,
        }
    }

    /// Records the leader that a response names.
    pub(super) fn note_leader(
        &mut self,
        image: &ClusterImage,
        leader: &LeaderIdAndEpoch,
        endpoints: &[NodeEndpoint],
    ) {
        let id = leader.leader_id;
        let reported = endpoints.iter().find(|endpoint| endpoint.node_id == id);
        let reported = reported.map(|endpoint| host_and_port(&endpoint.host, endpoint.port));
        let listed = || {
            let mut known = self.known(image).into_iter();
            known.find(|it| it.id == Some(id.0)).map(|it| it.address)
        };
        self.leader = reported.or_else(listed);
    }

    /// Whether the active controller is known to be at `address`.
    pub(super) fn is_leader_at(&self, address: &str) -> bool {
        self.leader.as_deref() == Some(address)
    }

    /// The addresses of all controllers but the one at `address`.
    pub(super) fn others(&self, image: &ClusterImage, address: &str) -> Vec<String> {
        let known = self.known(image).into_iter().map(|it| it.address);
        known.filter(|it| it != address).collect()
    }

    /// Records that the controller tried last does not respond, and that the one at `address` knows its successor.
    pub(super) fn switch_to(&mut self, address: String) {
        self.unresponsive = self.last.clone();
        self.leader = Some(address);
    }

    /// The address to try next: the active controller's, or the next in the round robin if that is unknown or has just failed.
    pub(super) fn next(&mut self, image: &ClusterImage) -> Option<String> {
        let leader = self.leader.clone().filter(|it| Some(it) != self.last.as_ref());
        let next = leader.or_else(|| {
            let mut known = self.known(image);
            if 1 < known.len() {
                known.retain(|it| Some(&it.address) != self.unresponsive.as_ref());
            }
            let turn = self.turn;
            self.turn = self.turn.wrapping_add(1);
            known.get(turn % known.len().max(1)).map(|it| it.address.clone())
        });
        self.last.clone_from(&next);
        next
    }

    /// All known addresses: the configured ones first, then those in the metadata.
    fn known(&self, image: &ClusterImage) -> Vec<ControllerAddress> {
        let mut known = self.configured.clone();
        let is_listener = |name: &str| self.listener.as_ref().is_none_or(|it| it == name);
        let registered = image.controllers.values().filter_map(|controller| {
            let mut endpoints = controller.end_points.iter();
            let endpoint = endpoints.find(|it| is_listener(&it.name))?;
            Some((controller.controller_id, &endpoint.host, endpoint.port))
        });
        let voters = image.voter_nodes().iter().filter_map(|voter| {
            let endpoint = voter.endpoints.iter().find(|it| is_listener(&it.name))?;
            Some((voter.voter_id, &endpoint.host, endpoint.port))
        });
        for (id, host, port) in registered.chain(voters) {
            let found =
                ControllerAddress { id: Some(id), address: host_and_port(host, port.into()) };
            match known.iter_mut().find(|it| it.address == found.address) {
                Some(configured) => *configured = found,
                None => known.push(found),
            }
        }
        known
    }
}

/// Splits an address into its host and its port. This is the reverse of [`host_and_port`].
pub(crate) fn split_address(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']), port.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cluster::QuorumRecords;
    use kafka_protocol::{messages::BrokerId, protocol::StrBytes};
    use protocol::records::{
        control::{VoterEndpoint, VoterNode},
        metadata::{ControllerEndpoint, RegisterControllerRecord},
    };

    use super::*;

    #[test]
    fn the_active_controller_is_tried_first_and_others_in_turn_if_it_does_not_respond() {
        let image = ClusterImage::empty("cluster");
        let mut controllers = controllers(&["a:1", "b:1"]);
        assert_eq!(tried(&mut controllers, &image, 3), ["a:1", "b:1", "a:1"]);
        controllers.note_leader(&image, &leader(3), &[endpoint(2, "b"), endpoint(3, "c")]);
        assert!(controllers.is_leader_at("c:1") && !controllers.is_leader_at("b:1"));
        let tried = tried(&mut controllers, &image, 4);
        assert_eq!(tried, ["c:1", "b:1", "c:1", "a:1"]);
    }

    /// The successor names no leader until it is active.
    #[test]
    fn an_unresponsive_controller_that_was_replaced_is_tried_again_only_when_it_leads() {
        let image = ClusterImage::empty("cluster");
        let mut controllers = controllers(&["a:1", "b:1", "c:1"]);
        assert_eq!(tried(&mut controllers, &image, 1), ["a:1"]);
        controllers.switch_to("c:1".to_owned());
        assert_eq!(tried(&mut controllers, &image, 1), ["c:1"]);
        controllers.note_leader(&image, &leader(-1), &[]);
        assert_eq!(tried(&mut controllers, &image, 3), ["c:1", "b:1", "c:1"]);
        controllers.note_leader(&image, &leader(1), &[endpoint(1, "a")]);
        assert_eq!(tried(&mut controllers, &image, 1), ["a:1"]);
    }

    #[test]
    fn controllers_that_are_not_configured_are_found_by_their_registration() {
        let mut image = ClusterImage::empty("cluster");
        let endpoint = |name: &str, port| ControllerEndpoint {
            name: name.to_owned(),
            host: "::1".to_owned(),
            port,
            ..ControllerEndpoint::default()
        };
        let registered = RegisterControllerRecord {
            controller_id: 3,
            end_points: vec![endpoint("OTHER", 1), endpoint("CONTROLLER", 2)],
            ..RegisterControllerRecord::default()
        };
        image.controllers.insert(3, Arc::new(registered));
        let mut controllers = controllers(&["a:1"]);
        assert_eq!(tried(&mut controllers, &image, 2), ["a:1", "[::1]:2"]);
        controllers.note_leader(&image, &leader(3), &[]);
        assert!(controllers.is_leader_at("[::1]:2"));
        controllers.note_leader(&image, &leader(-1), &[]);
        assert!(!controllers.is_leader_at("[::1]:2"));
    }

    /// A controller that was never active may not have registered.
    #[test]
    fn controllers_that_never_led_are_found_by_the_list_of_voters() {
        let mut image = ClusterImage::empty("cluster");
        let voter = |id, host: &str| VoterNode {
            voter_id: id,
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".to_owned(),
                host: host.to_owned(),
                port: 1,
            }],
            ..VoterNode::default()
        };
        let mut quorum = QuorumRecords::default();
        quorum.voters.voters = vec![voter(1, "a"), voter(2, "b")];
        image.quorum = Some(Arc::new(quorum));
        let mut controllers = controllers(&["a:1"]);
        assert_eq!(tried(&mut controllers, &image, 2), ["a:1", "b:1"]);
        controllers.note_leader(&image, &leader(2), &[]);
        assert!(controllers.is_leader_at("b:1"));
    }

    fn controllers(configured: &[&str]) -> KnownControllers {
        let address =
            |address: &&str| ControllerAddress { id: None, address: (*address).to_owned() };
        let configured = configured.iter().map(address).collect();
        KnownControllers::new(configured, Some("CONTROLLER".to_owned()))
    }

    fn tried(
        controllers: &mut KnownControllers,
        image: &ClusterImage,
        times: usize,
    ) -> Vec<String> {
        let next = (0..times).filter_map(|_| controllers.next(image));
        next.collect()
    }

    fn leader(id: i32) -> LeaderIdAndEpoch {
        LeaderIdAndEpoch::default().with_leader_id(BrokerId(id))
    }

    fn endpoint(id: i32, host: &'static str) -> NodeEndpoint {
        NodeEndpoint::default()
            .with_node_id(BrokerId(id))
            .with_host(StrBytes::from_static_str(host))
            .with_port(1)
    }
}
