//! Limits on the connections of one listener. They hold beside those of the whole broker.

use std::collections::BTreeMap;

use crate::{Config, listeners::Listener, settings::Reader};

const CONNECTIONS: &str = "max.connections";
const RATE: &str = "max.connection.creation.rate";

/// `None` where the key is not set with the listener's prefix.
#[derive(Debug, Clone, Copy, Default)]
pub struct ListenerLimits {
    pub max_connections: Option<usize>,
    /// New connections a second.
    pub max_connection_creation_rate: Option<i32>,
}

impl Config {
    pub fn limits_of(&self, listener: &str) -> ListenerLimits {
        self.listener_limits.get(listener).copied().unwrap_or_default()
    }
}

pub(super) fn read<'a>(
    read: &mut Reader<'_>,
    listeners: impl Iterator<Item = &'a Listener>,
) -> BTreeMap<String, ListenerLimits> {
    let limits = |read: &mut Reader<'_>| ListenerLimits {
        max_connections: read.is_own(CONNECTIONS).then(|| read.size(CONNECTIONS)),
        max_connection_creation_rate: read.is_own(RATE).then(|| read.int(RATE)),
    };
    listeners.map(|it| (it.name.clone(), read.of_listener(&it.name, limits))).collect()
}
