//! The list of the brokers that share a ZooKeeper, and what a node without metadata concludes from it (pure).
//!
//! An entry names its cluster before the node writes any metadata, and outlives the process. So a new cluster begins only when each
//! listed broker has reported that it is empty.

use std::collections::BTreeMap;

use config::zookeeper::FIRST_GENERATED_ID;
use protocol::address::host_and_port;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Each entry costs a new node a connection.
const BROKERS_MAX: usize = 200;

/// `host:port` of controllers, by node id.
pub(super) type Addresses = BTreeMap<i32, String>;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Brokers {
    #[serde(rename = "brokers")]
    pub(super) entries: BTreeMap<i32, Entry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// The host of the controller listener.
    pub(super) host: String,
    pub(super) port: u16,
    /// The inter-broker listener. It identifies a broker whose id was lost with its disk.
    pub(super) advertised: Option<String>,
    pub(super) has_generated_id: bool,
    /// `None` while the node has no metadata.
    pub(super) cluster: Option<Cluster>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) id: String,
    /// Tells clusters with the same id apart. Those that 0.4.0 began without ZooKeeper have the image's.
    pub(super) incarnation: Uuid,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Join(Cluster),
    Begin,
    /// These brokers may have metadata, and do not run.
    Await(Addresses),
}

/// Whether a node still waits for silent brokers with generated ids. Those cannot report that they are empty: they get new ids.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum GeneratedIds {
    Awaited,
    GivenUp,
}

impl Brokers {
    /// `None` unless `json` is a list whose texts are safe in a log and in `meta.properties`.
    pub(super) fn parse(json: &[u8]) -> Option<Self> {
        let is_plain = |text: &str| text.len() < 256 && !text.contains(char::is_control);
        let is_valid = |(id, it): (&i32, &Entry)| {
            0 <= *id && is_plain(&it.host) && it.cluster.iter().all(|it| is_plain(&it.id))
        };
        let list: Self = serde_json::from_slice(json).ok()?;
        (list.entries.len() <= BROKERS_MAX && list.entries.iter().all(is_valid)).then_some(list)
    }

    /// The id of a broker that has none: that of its predecessor, or an unused one.
    pub(super) fn id_for(&self, own: &Entry) -> i32 {
        let mut entries = self.entries.iter();
        let predecessor = entries.find(|(_, it)| it.has_generated_id && own.replaces(it));
        let unused = || (FIRST_GENERATED_ID..).find(|id| !self.entries.contains_key(id));
        let id = predecessor.map(|(id, _)| *id).or_else(unused);
        id.expect("the list is shorter than the range")
    }

    pub(super) fn has_address(&self, address: &str) -> bool {
        self.entries.values().any(|it| it.address() == address)
    }

    /// The entries that name a cluster.
    pub(super) fn members(&self) -> impl Iterator<Item = (i32, &Entry, &Cluster)> {
        let entries = self.entries.iter();
        entries.filter_map(|(id, it)| Some((*id, it, it.cluster.as_ref()?)))
    }

    pub(super) fn addresses_in(&self, cluster: &Cluster) -> Addresses {
        let members = self.members().filter(|(.., it)| *it == cluster);
        members.map(|(id, it, _)| (id, it.address())).collect()
    }

    /// Decides for the empty node `own`, which is not among the members. `running` are those whose controllers accept connections.
    pub(super) fn decide(&self, own: &Entry, running: &[i32], generated: GeneratedIds) -> Decision {
        let clusters = self.members().filter(|(id, ..)| running.contains(id));
        let largest = clusters.max_by_key(|(id, _, it)| (self.addresses_in(it).len(), -id));
        if let Some((.., cluster)) = largest {
            return Decision::Join(cluster.clone());
        }
        let is_gone = |it: &Entry| {
            own.replaces(it) || it.has_generated_id && generated == GeneratedIds::GivenUp
        };
        if self.members().all(|(_, it, _)| is_gone(it)) {
            Decision::Begin
        } else {
            Decision::Await(self.members().map(|(id, it, _)| (id, it.address())).collect())
        }
    }
}

impl Entry {
    pub(super) fn address(&self) -> String {
        host_and_port(&self.host, self.port.into())
    }

    fn replaces(&self, other: &Entry) -> bool {
        self.advertised.is_some() && self.advertised == other.advertised
    }
}
