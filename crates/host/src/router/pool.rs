//! The connections of one listener that carry one call at a time.
//!
//! A connection is kept for as long as it is used now and then, so a steady load opens none. Calls take the connection that was used last,
//! and the surplus of a burst expires soon, because Apache Kafka counts it against its limits.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use network::{
    peer::{self, Peer},
    stream::Caller,
};
use parking_lot::Mutex;

/// The idle connections to one address beyond this number are closed after [`SURPLUS_TIMEOUT`].
const USUAL_COUNT: usize = 4;
const SURPLUS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct ConnectionPool {
    caller: Caller,
    /// The idle connections by address, each with the end of its last call. The one that has been idle longest is first.
    idle: Mutex<HashMap<String, VecDeque<(Peer, Instant)>>>,
}

impl ConnectionPool {
    pub(super) fn new(caller: Caller) -> Self {
        Self { caller, idle: Mutex::default() }
    }

    /// Returns an idle connection, or else a new one.
    pub(super) async fn take(&self, address: &str, timeout: Duration) -> Result<Peer, peer::Error> {
        match self.take_idle(address) {
            Some(peer) => Ok(peer),
            None => Peer::connect(address, &self.caller, timeout).await,
        }
    }

    /// Takes back a connection whose call is complete.
    pub(super) fn keep(&self, peer: Peer) {
        let mut idle = self.idle.lock();
        let peers = idle.entry(peer.address().to_owned()).or_default();
        peers.push_back((peer, Instant::now()));
    }

    /// Closes the connections that have ended or are surplus. Nodes that have gone leave nothing behind.
    pub(super) fn expire(&self) {
        self.idle.lock().retain(|_, peers| {
            while let (count, Some((peer, idle_since))) = (peers.len(), peers.front_mut())
                && (peer.has_ended()
                    || USUAL_COUNT < count && SURPLUS_TIMEOUT <= idle_since.elapsed())
            {
                peers.pop_front();
            }
            !peers.is_empty()
        });
    }

    fn take_idle(&self, address: &str) -> Option<Peer> {
        let mut idle = self.idle.lock();
        let peers = idle.get_mut(address)?;
        std::iter::from_fn(|| peers.pop_back()).find_map(|(peer, _)| peer.if_open())
    }
}
