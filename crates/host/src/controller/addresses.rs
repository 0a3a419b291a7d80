//! The addresses of the controllers, as responses name them.

use config::{Config, Voter};

use super::ActiveController;

/// The quorum's addresses in this node's configuration.
pub(super) struct QuorumAddresses {
    /// The first of `controller.listener.names`.
    listener: Option<String>,
    /// The voters of `controller.quorum.voters`, whose addresses are those of `listener`.
    static_voters: Vec<Voter>,
}

impl QuorumAddresses {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            listener: config.controller_listeners.first().map(|it| it.name.clone()),
            static_voters: config.controller_quorum_voters.clone(),
        }
    }
}

impl ActiveController {
    /// The name of the listener by which voters reach each other. It is `None` on a single node that has no controller listener.
    pub fn quorum_listener(&self) -> Option<&str> {
        self.addresses.listener.as_deref()
    }

    /// Returns the node id, the host and the port on `listener` of each voter, and then of each registered controller. An id can occur
    /// twice.
    pub fn controller_addresses(&self, listener: &str) -> Vec<(i32, String, u16)> {
        let image = self.image();
        // The configuration of a dynamic quorum may still list voters that have left.
        let is_static = image.voters(listener).next().is_none();
        let has_static_voters = is_static && self.quorum_listener() == Some(listener);
        let static_voters = self.addresses.static_voters.iter();
        let static_voters =
            static_voters.filter(|_| has_static_voters).map(|it| (it.id, &*it.host, it.port));
        let registered = image.controllers.values().filter_map(|known| {
            let endpoint = known.end_points.iter().find(|it| it.name == listener)?;
            Some((known.controller_id, &*endpoint.host, endpoint.port))
        });
        let all = static_voters.chain(image.voters(listener)).chain(registered);
        all.map(|(id, host, port)| (id, host.to_owned(), port)).collect()
    }
}
