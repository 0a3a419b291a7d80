//! The connections of one listener that carry one call at a time.
//!
//! A connection is kept for as long as it is used now and then, so a steady load opens none. Calls take the connection that was used last,
//! and the surplus of a burst expires.

use std::{
    collections::{HashMap, VecDeque},
    sync::Mutex,
    time::Duration,
};

use network::{
    peer::{self, Peer},
    stream::Caller,
};

use crate::process::lock;

pub(super) struct Pool {
    caller: Caller,
    /// By address, with the longest idle one first.
    idle: Mutex<HashMap<String, VecDeque<Peer>>>,
}

impl Pool {
    pub(super) fn new(caller: Caller) -> Self {
        Self {
            caller,
            idle: Mutex::default(),
        }
    }

    /// An idle connection, or else a new one.
    pub(super) async fn take(&self, address: &str, timeout: Duration) -> Result<Peer, peer::Error> {
        match self.take_idle(address) {
            Some(peer) => Ok(peer),
            None => Peer::connect(address, &self.caller, timeout).await,
        }
    }

    /// Takes back a connection whose call is complete.
    pub(super) fn keep(&self, peer: Peer) {
        let mut idle = lock(&self.idle);
        let peers = idle.entry(peer.address().to_owned()).or_default();
        peers.push_back(peer);
    }

    fn take_idle(&self, address: &str) -> Option<Peer> {
        let mut idle = lock(&self.idle);
        // Nodes that have gone leave nothing behind.
        idle.retain(|_, peers| {
            while peers.front_mut().is_some_and(Peer::has_ended) {
                peers.pop_front();
            }
            !peers.is_empty()
        });
        let peers = idle.get_mut(address)?;
        std::iter::from_fn(|| peers.pop_back()).find_map(Peer::if_open)
    }
}
