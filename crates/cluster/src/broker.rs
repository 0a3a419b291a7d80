//! A broker's registration, and its conversion from and to metadata records.

use std::collections::BTreeMap;

use protocol::{
    address::host_and_port,
    records::metadata::{
        BrokerEndpoint, BrokerFeature, BrokerRegistrationChangeRecord, RegisterBrokerRecord,
    },
};
use uuid::Uuid;

/// A broker as the metadata knows it: its last registration, with the changes since.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredBroker {
    pub id: i32,
    /// The offset of the record that registered this incarnation.
    pub epoch: i64,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<ListenerEndpoint>,
    /// The supported range of levels, by feature name.
    pub features: BTreeMap<String, (i16, i16)>,
    pub rack: Option<String>,
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// The broker's online log directories.
    pub log_dirs: Vec<Uuid>,
    /// The directories that take no new partitions. `None` if the metadata version does not support cordoning.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
}

/// The address that a broker advertises for one of its listeners.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerEndpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
    pub security_protocol: i16,
}

impl ListenerEndpoint {
    /// The address as `host:port`, with brackets around an IPv6 host.
    pub fn address(&self) -> String {
        host_and_port(&self.host, self.port.into())
    }
}

impl RegisteredBroker {
    /// Returns the endpoint at which clients of this listener reach the broker.
    pub fn endpoint(&self, listener: &str) -> Option<&ListenerEndpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.name == listener)
    }

    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Returns the directories that take no new partitions.
    pub fn cordoned(&self) -> &[Uuid] {
        self.cordoned_log_dirs.as_deref().unwrap_or_default()
    }

    pub fn has_cordoned(&self, directory: Uuid) -> bool {
        self.cordoned().contains(&directory)
    }

    /// Whether all of the broker's directories are cordoned.
    pub fn is_cordoned(&self) -> bool {
        let is_one = |directory: &Uuid| self.has_cordoned(*directory);
        !self.log_dirs.is_empty() && self.log_dirs.iter().all(is_one)
    }

    /// Applies a change record. In its flags, -1 means false, 1 means true, and 0 means unchanged.
    pub(crate) fn change(&mut self, record: &BrokerRegistrationChangeRecord) {
        let changed = |flag: &mut bool, to: i8| {
            if to != 0 {
                *flag = 0 < to;
            }
        };
        changed(&mut self.fenced, record.fenced);
        changed(&mut self.in_controlled_shutdown, record.in_controlled_shutdown);
        if !record.log_dirs.is_empty() {
            self.log_dirs = record.log_dirs.clone();
        }
        if let Some(cordoned) = &record.cordoned_log_dirs {
            self.cordoned_log_dirs = Some(cordoned.clone());
        }
    }
}

impl From<&RegisterBrokerRecord> for RegisteredBroker {
    fn from(record: &RegisterBrokerRecord) -> RegisteredBroker {
        RegisteredBroker {
            id: record.broker_id,
            epoch: record.broker_epoch,
            incarnation_id: record.incarnation_id,
            endpoints: record
                .end_points
                .iter()
                .map(|e| ListenerEndpoint {
                    name: e.name.clone(),
                    host: e.host.clone(),
                    port: e.port,
                    security_protocol: e.security_protocol,
                })
                .collect(),
            features: record
                .features
                .iter()
                .map(|f| {
                    let range = (f.min_supported_version, f.max_supported_version);
                    (f.name.clone(), range)
                })
                .collect(),
            rack: record.rack.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            log_dirs: record.log_dirs.clone(),
            cordoned_log_dirs: record.cordoned_log_dirs.clone(),
        }
    }
}

impl From<&ListenerEndpoint> for BrokerEndpoint {
    fn from(endpoint: &ListenerEndpoint) -> BrokerEndpoint {
        BrokerEndpoint {
            name: endpoint.name.clone(),
            host: endpoint.host.clone(),
            port: endpoint.port,
            security_protocol: endpoint.security_protocol,
        }
    }
}

impl From<&RegisteredBroker> for RegisterBrokerRecord {
    fn from(broker: &RegisteredBroker) -> RegisterBrokerRecord {
        RegisterBrokerRecord {
            broker_id: broker.id,
            incarnation_id: broker.incarnation_id,
            broker_epoch: broker.epoch,
            end_points: broker.endpoints.iter().map(Into::into).collect(),
            features: broker
                .features
                .iter()
                .map(|(name, (min, max))| BrokerFeature {
                    name: name.clone(),
                    min_supported_version: *min,
                    max_supported_version: *max,
                })
                .collect(),
            rack: broker.rack.clone(),
            fenced: broker.fenced,
            in_controlled_shutdown: broker.in_controlled_shutdown,
            log_dirs: broker.log_dirs.clone(),
            cordoned_log_dirs: broker.cordoned_log_dirs.clone(),
            ..RegisterBrokerRecord::default()
        }
    }
}
