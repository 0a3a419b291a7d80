//! The open connections of all listeners, counted for `max.connections` and `max.connections.per.ip`.
//!
//! The limits are for clients, but a connection shows that it is a node's only with its first request. Until then it counts as a client's.
//! A few connections beyond the limits are admitted provisionally from the addresses of nodes, so that clients do not lock a node out.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    hash::Hash,
    io,
    net::{IpAddr, SocketAddr, ToSocketAddrs},
    os::fd::AsRawFd,
    sync::Arc,
};

use activity::connection::ConnectionActivity;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::{sync::Notify, task::AbortHandle};

use super::watched_socket::WatchedSocket;
use crate::broker::accounts::RequiredAccount;

/// The most provisional connections from one address. Further ones are refused.
const PROVISIONAL_MAX: usize = 8;

/// The most addresses of nodes that are remembered. At this limit the set is cleared, and fills again as nodes connect.
const NODE_ADDRESSES_MAX: usize = 1024;

/// The limits of `max.connections.per.ip.overrides`, by address.
#[derive(Debug, Default)]
pub(crate) struct AddressLimits(HashMap<IpAddr, usize>);

impl AddressLimits {
    /// Resolves the host names, which may block. As in Kafka, a host without an address is an error, because its limit would have no
    /// effect.
    pub(crate) fn resolve(limits: &BTreeMap<String, usize>) -> Result<Self, UnresolvedHost> {
        let mut own = HashMap::new();
        for (host, limit) in limits {
            let bare = host.trim_start_matches('[').trim_end_matches(']');
            let found = (bare, 0)
                .to_socket_addrs()
                .map_err(|source| UnresolvedHost { host: host.clone(), source })?;
            own.extend(found.map(|found| (found.ip().to_canonical(), *limit)));
        }
        Ok(Self(own))
    }
}

/// A host of `max.connections.per.ip.overrides` that has no address.
#[derive(Debug)]
pub(crate) struct UnresolvedHost {
    pub(crate) host: String,
    pub(crate) source: io::Error,
}

/// The registry of open connections.
#[derive(Debug)]
pub(crate) struct Connections {
    /// The most connections that the limit on file descriptors allows.
    max: usize,
    address_limits: ArcSwap<AddressLimits>,
    permits: Mutex<PermitTable>,
    /// Notified when the last connection has ended.
    empty: Notify,
}

#[derive(Debug, Default)]
struct PermitTable {
    clients: ConnectionCounts,
    provisional: ConnectionCounts,
    /// The addresses from which nodes have connected.
    node_addresses: HashSet<IpAddr>,
    /// The listener and the task of each connection, by permit id. `None` until the task is registered.
    tasks: HashMap<u64, Option<(Arc<str>, AbortHandle)>>,
    /// The connections that the console lists, by the ids of their permits.
    activities: HashMap<u64, Arc<ConnectionActivity>>,
    sockets: HashMap<u64, Arc<WatchedSocket>>,
    /// The map is ordered, so that a simulation closes the connections in the same order on each run.
    accounts: BTreeMap<u64, RequiredAccount>,
    next_id: u64,
}

/// The number of connections that count against one set of [`ConnectionLimits`].
#[derive(Debug, Default)]
struct ConnectionCounts {
    all: usize,
    by_ip: HashMap<IpAddr, usize>,
    by_listener: HashMap<Arc<str>, usize>,
}

/// `max.connections`, `max.connections.per.ip` and a listener's own `max.connections`. All can change at run time.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ConnectionLimits {
    pub(crate) all: usize,
    pub(crate) per_ip: usize,
    pub(crate) per_listener: usize,
}

/// The kind of a connection, which decides the limits that it counts against.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ConnectionKind {
    Client,
    /// The connection is beyond the limits, and may stay only if it is a node's.
    Provisional,
    Node,
}

/// Counts one connection against the limits until it is dropped.
pub(crate) struct ConnectionPermit {
    connections: Arc<Connections>,
    ip: IpAddr,
    listener: Arc<str>,
    kind: ConnectionKind,
    pub(crate) id: u64,
}

impl Connections {
    pub(crate) fn new(max: usize, address_limits: AddressLimits) -> Self {
        Self {
            max,
            address_limits: ArcSwap::from_pointee(address_limits),
            permits: Mutex::default(),
            empty: Notify::new(),
        }
    }

    /// Replaces the limits. They apply to new connections only.
    pub(crate) fn set_address_limits(&self, limits: AddressLimits) {
        self.address_limits.store(Arc::new(limits));
    }

    /// Returns the address's limit in `max.connections.per.ip.overrides`, if it has one.
    pub(crate) fn address_limit(&self, address: &IpAddr) -> Option<usize> {
        self.address_limits.load().0.get(address).copied()
    }

    pub(crate) fn count(&self) -> usize {
        self.permits.lock().tasks.len()
    }

    /// Waits until no connection is left.
    pub(crate) async fn wait_until_closed(&self) {
        loop {
            let empty = self.empty.notified();
            if self.count() == 0 {
                return;
            }
            empty.await;
        }
    }

    pub(crate) fn has_seen_node_at(&self, ip: IpAddr) -> bool {
        self.permits.lock().node_addresses.contains(&ip)
    }

    /// Admits a client's connection. Returns `None` if a limit is reached.
    pub(crate) fn acquire(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        limits: ConnectionLimits,
    ) -> Option<ConnectionPermit> {
        self.acquire_as(ConnectionKind::Client, ip, listener, limits)
    }

    /// Admits a connection that is beyond the limits. Returns `None` if there are too many of those.
    pub(crate) fn acquire_provisional(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
    ) -> Option<ConnectionPermit> {
        let limits =
            ConnectionLimits { all: usize::MAX, per_ip: PROVISIONAL_MAX, per_listener: usize::MAX };
        self.acquire_as(ConnectionKind::Provisional, ip, listener, limits)
    }

    fn acquire_as(
        self: &Arc<Self>,
        kind: ConnectionKind,
        ip: IpAddr,
        listener: &Arc<str>,
        limits: ConnectionLimits,
    ) -> Option<ConnectionPermit> {
        let mut permits = self.permits.lock();
        if self.max <= permits.tasks.len() || !permits.counts(kind)?.add(ip, listener, limits) {
            return None;
        }
        let id = permits.next_id;
        permits.next_id += 1;
        permits.tasks.insert(id, None);
        Some(ConnectionPermit {
            connections: Arc::clone(self),
            ip,
            listener: Arc::clone(listener),
            kind,
            id,
        })
    }

    /// Registers the `task` that serves the connection, which may have ended by now.
    pub(crate) fn register_task(&self, id: u64, listener: Arc<str>, task: AbortHandle) {
        if let Some(known) = self.permits.lock().tasks.get_mut(&id) {
            *known = Some((listener, task));
        }
    }

    pub(crate) fn activities(&self) -> Vec<Arc<ConnectionActivity>> {
        self.permits.lock().activities.values().cloned().collect()
    }

    /// Aborts every connection, even one that is waiting.
    pub(crate) fn abort_all(&self) {
        for (_, task) in self.permits.lock().tasks.values().flatten() {
            task.abort();
        }
    }

    /// Closes the connections whose tasks have been blocked since the last call, so that their clients need not wait for a timeout. Such a
    /// task cannot be aborted.
    pub(crate) fn close_blocked(&self) {
        for socket in self.permits.lock().sockets.values() {
            socket.close_if_blocked();
        }
    }

    /// Aborts the connections whose accounts are removed, and returns their number.
    pub(crate) fn abort_accounts(&self, is_removed: impl Fn(&RequiredAccount) -> bool) -> usize {
        let permits = self.permits.lock();
        let mut count = 0;
        for (id, _) in permits.accounts.iter().filter(|(_, account)| is_removed(account)) {
            if let Some(Some((_, task))) = permits.tasks.get(id) {
                task.abort();
                count += 1;
            }
        }
        count
    }

    /// Aborts the connections of one listener.
    pub(crate) fn abort_listener(&self, listener: &str) {
        for (own, task) in self.permits.lock().tasks.values().flatten() {
            if **own == *listener {
                task.abort();
            }
        }
    }
}

impl PermitTable {
    /// Returns the counts for a kind of connection, or `None` for nodes, which have no limits.
    fn counts(&mut self, kind: ConnectionKind) -> Option<&mut ConnectionCounts> {
        match kind {
            ConnectionKind::Client => Some(&mut self.clients),
            ConnectionKind::Provisional => Some(&mut self.provisional),
            ConnectionKind::Node => None,
        }
    }
}

impl ConnectionCounts {
    /// Returns `false`, and counts nothing, if a limit is reached.
    fn add(&mut self, ip: IpAddr, listener: &Arc<str>, limits: ConnectionLimits) -> bool {
        let from_ip = self.by_ip.get(&ip).copied().unwrap_or(0);
        let per_listener = self.by_listener.get(listener).copied().unwrap_or(0);
        let has_room =
            self.all < limits.all && from_ip < limits.per_ip && per_listener < limits.per_listener;
        if has_room {
            self.all += 1;
            self.by_ip.insert(ip, from_ip + 1);
            self.by_listener.insert(Arc::clone(listener), per_listener + 1);
        }
        has_room
    }

    fn remove(&mut self, ip: IpAddr, listener: &Arc<str>) {
        self.all -= 1;
        decrement(&mut self.by_ip, &ip);
        decrement(&mut self.by_listener, listener);
    }
}

fn decrement<K: Hash + Eq>(counts: &mut HashMap<K, usize>, key: &K) {
    match counts.get_mut(key) {
        Some(count @ 2..) => *count -= 1,
        _ => drop(counts.remove(key)),
    }
}

impl ConnectionPermit {
    /// Stops counting the connection against the limits, because it is a node's.
    pub(crate) fn exempt(&mut self) {
        let kind = std::mem::replace(&mut self.kind, ConnectionKind::Node);
        let mut permits = self.connections.permits.lock();
        if let Some(counts) = permits.counts(kind) {
            counts.remove(self.ip, &self.listener);
        }
        if NODE_ADDRESSES_MAX <= permits.node_addresses.len() {
            permits.node_addresses.clear();
        }
        permits.node_addresses.insert(self.ip);
    }

    /// Lets [`Connections::close_blocked`] close the socket, until the permit is dropped.
    pub(crate) fn watch(&self, socket: &impl AsRawFd, peer: SocketAddr) -> Arc<WatchedSocket> {
        let socket = Arc::new(WatchedSocket::new(socket, peer));
        let mut permits = self.connections.permits.lock();
        permits.sockets.insert(self.id, Arc::clone(&socket));
        socket
    }

    /// Lets [`Connections::abort_accounts`] close the connection when this account is removed.
    pub(crate) fn require(&self, account: RequiredAccount) {
        self.connections.permits.lock().accounts.insert(self.id, account);
    }

    /// Lists the connection for the console, until the permit is dropped.
    pub(crate) fn list(&self, activity: &Arc<ConnectionActivity>) {
        let mut permits = self.connections.permits.lock();
        permits.activities.insert(self.id, Arc::clone(activity));
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut permits = self.connections.permits.lock();
        if let Some(counts) = permits.counts(self.kind) {
            counts.remove(self.ip, &self.listener);
        }
        permits.tasks.remove(&self.id);
        permits.activities.remove(&self.id);
        permits.sockets.remove(&self.id);
        permits.accounts.remove(&self.id);
        if permits.tasks.is_empty() {
            self.connections.empty.notify_waiters();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_permit_is_free_again_when_its_connection_ends() {
        let connections = Arc::new(Connections::new(usize::MAX, AddressLimits::default()));
        let limits = ConnectionLimits { all: 3, per_ip: 2, per_listener: usize::MAX };
        let acquire = |ip, limits| connections.acquire(ip, &"PLAINTEXT".into(), limits);
        let here = [127, 0, 0, 1].into();
        let there = [127, 0, 0, 2].into();
        let first = acquire(here, limits).expect("the first of two");
        let _second = acquire(here, limits).expect("the second of two");
        assert!(acquire(here, limits).is_none(), "two from one address are enough");
        let _third = acquire(there, limits).expect("another address");
        assert!(acquire(there, limits).is_none(), "three are enough");
        drop(first);
        let _again = acquire(here, limits).expect("a free seat");
        let fewer = ConnectionLimits { all: 2, ..limits };
        assert!(acquire(there, fewer).is_none(), "there are more than that already");
    }
}
