//! The opening of connections to the brokers of one cluster.

use std::{sync::Arc, time::Duration};

use network::{
    peer::{self, Peer, relay::Relay},
    stream::Caller,
};

/// The credentials and the timeouts of a client's connections. A task that owns a connection shares them with its client.
#[derive(Debug, Clone)]
pub struct BrokerDialer {
    pub(crate) caller: Caller,
    /// The relay that carries the requests in place of sockets, if there is one.
    pub(crate) relay: Option<Arc<dyn Relay>>,
    pub(crate) connect_timeout: Duration,
    pub request_timeout: Duration,
}

impl BrokerDialer {
    pub async fn connect(&self, address: &str) -> Result<Peer, peer::Error> {
        let timeout = self.connect_timeout;
        match self.relay.clone() {
            Some(relay) => Peer::relayed(address, &self.caller.client_id, relay, timeout).await,
            None => Peer::connect(address, &self.caller, timeout).await,
        }
    }
}
