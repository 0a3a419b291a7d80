//! Requests to several brokers at the same time, for a caller that decides by itself which brokers the cluster has.

use std::{collections::BTreeMap, ops::RangeInclusive};

use futures_util::future::join_all;
use network::peer::Peer;
use protocol::message::Message;

use crate::{Client, Error};

impl Client {
    /// The `host:port` of each known broker, by id.
    pub fn addresses(&self) -> &BTreeMap<i32, String> {
        &self.addresses
    }

    /// Replaces the known brokers, and closes the connections to all others.
    pub fn set_addresses(&mut self, addresses: BTreeMap<i32, String>) {
        self.peers.retain(|id, _| addresses.contains_key(id));
        self.addresses = addresses;
    }

    /// The connections whose last request has succeeded, by broker id.
    pub fn connections(&self) -> &BTreeMap<i32, Peer> {
        &self.peers
    }

    /// Sends each broker its requests, and returns the responses in the same order. The requests to one broker are pipelined.
    ///
    /// It retries nothing, and looks up no address. A relay does not support it.
    pub async fn at_each<R: Message>(
        &mut self,
        versions: RangeInclusive<i16>,
        calls: &[(i32, Vec<R>)],
    ) -> Vec<Result<Vec<R::Response>, Error>> {
        let peers = Vec::from_iter(calls.iter().map(|(node, _)| self.peers.remove(node)));
        let mut pending = Vec::new();
        for ((node, requests), peer) in calls.iter().zip(peers) {
            pending.push(self.pipelined(*node, peer, versions.clone(), requests));
        }
        let results = join_all(pending).await;
        let outcomes = calls.iter().zip(results).map(|((node, _), result)| {
            result.map(|(peer, responses)| {
                self.peers.insert(*node, peer);
                responses
            })
        });
        outcomes.collect()
    }

    /// Sends the requests to one broker. The result includes the connection only if it can be used again.
    async fn pipelined<R: Message>(
        &self,
        node: i32,
        peer: Option<Peer>,
        versions: RangeInclusive<i16>,
        requests: &[R],
    ) -> Result<(Peer, Vec<R::Response>), Error> {
        let address = self.addresses.get(&node).ok_or(Error::NoBroker(node))?;
        let mut peer = match peer.and_then(Peer::if_open).filter(|it| it.address() == address) {
            Some(peer) => peer,
            None => {
                let connected = self.dialer.connect(address).await;
                connected.map_err(|source| Error::Unreachable { node, source })?
            }
        };
        let version = peer.common_version(R::key(), versions)?;
        let responses = peer.call_each(version, requests, self.request_timeout()).await?;
        Ok((peer, responses))
    }
}
