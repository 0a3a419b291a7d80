//! The resources that configs belong to.

use protocol::records::metadata::ConfigRecord;

/// The owner of a set of configs. Resources are ordered by kind first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{kind:?} {name:?}")]
pub struct ConfigResource {
    pub kind: ResourceKind,
    /// The empty name of a broker resource stands for the cluster-wide default.
    pub name: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ResourceKind {
    Topic = 2,
    Broker = 4,
    ClientMetrics = 16,
    Group = 32,
}

impl ConfigResource {
    pub fn topic(name: &str) -> ConfigResource {
        ConfigResource { kind: ResourceKind::Topic, name: name.to_owned() }
    }

    pub fn broker(id: i32) -> ConfigResource {
        ConfigResource { kind: ResourceKind::Broker, name: id.to_string() }
    }

    /// The cluster-wide default, which applies to each broker without an override.
    pub fn all_brokers() -> ConfigResource {
        ConfigResource { kind: ResourceKind::Broker, name: String::new() }
    }

    /// Returns the record that sets one config of this resource. A value of `None` removes it.
    pub fn record(&self, name: &str, value: Option<String>) -> ConfigRecord {
        let resource_name = self.name.clone();
        ConfigRecord { resource_type: self.kind.id(), resource_name, name: name.to_owned(), value }
    }
}

impl ResourceKind {
    pub fn id(self) -> i8 {
        self as i8
    }

    pub fn from_id(id: i8) -> Option<ResourceKind> {
        [
            ResourceKind::Topic,
            ResourceKind::Broker,
            ResourceKind::ClientMetrics,
            ResourceKind::Group,
        ]
        .into_iter()
        .find(|kind| kind.id() == id)
    }
}
