//! Connections to other nodes, kept for the next request.
//!
//! A request has a connection for itself, so that none waits for another.

use std::{collections::HashMap, sync::Mutex, time::Duration};

use kafka_protocol::protocol::Request;
use network::{
    peer::{Error, Peer, key},
    stream::{Caller, Security},
};

use crate::process::lock;

/// Connections to one address that are kept while nobody needs them.
const IDLE_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Peers {
    caller: Caller,
    idle: Mutex<HashMap<String, Vec<Peer>>>,
}

impl Peers {
    /// All connections are secured alike: they lead to brokers, or to controllers.
    pub(crate) fn new(node_id: i32, security: &Security) -> Self {
        Self {
            caller: security.caller(&format!("sordini-broker-{node_id}")),
            idle: Mutex::default(),
        }
    }

    /// Asks the node at `host:port`, in the newest version up to `newest` that both sides know. The codec must have the fields
    /// of that version, if under an older number (`protocol::versions::in_codec`).
    pub(crate) async fn call<R: Request>(
        &self,
        address: &str,
        newest: i16,
        request: &R,
        patience: Duration,
    ) -> Result<R::Response, Error> {
        let mut peer = self.take(address, patience).await?;
        let version = peer.version_within(key::<R>(), R::VERSIONS.min..=newest)?;
        let answer = peer.call(version, request, patience).await?;
        self.keep(peer);
        Ok(answer)
    }

    /// A connection to `host:port`. Whoever has had an answer by it gives it back.
    pub(crate) async fn take(&self, address: &str, patience: Duration) -> Result<Peer, Error> {
        let kept = {
            let mut idle = lock(&self.idle);
            // Nodes that have gone leave nothing behind.
            idle.retain(|_, peers| {
                peers.retain_mut(|peer| !peer.has_ended());
                !peers.is_empty()
            });
            idle.get_mut(address).and_then(Vec::pop)
        };
        match kept {
            Some(peer) => Ok(peer),
            None => Peer::connect(address, &self.caller, patience).await,
        }
    }

    pub(crate) fn keep(&self, peer: Peer) {
        let mut idle = lock(&self.idle);
        let peers = idle.entry(peer.address().to_owned()).or_default();
        if peers.len() < IDLE_MAX {
            peers.push(peer);
        }
    }
}
