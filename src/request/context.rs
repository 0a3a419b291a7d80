//! The context of a request: its client, its listener and its time of arrival.

use std::{
    future::Future,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use coordinator::group::request::{Client, Sent};
use kafka_protocol::protocol::StrBytes;
use protocol::{ApiKey, messages::ApiVersionsRequest, versions};
use security::{acl::access::Access, principal::Principal};

use super::{Error, NodeClient, quotas::QuotaUsage};

/// The facts about a request that are not in its body.
#[derive(Debug, Clone)]
pub(crate) struct Context {
    /// When the request's last byte had been read. Timeouts in the body count from here.
    pub(crate) received_at: Instant,
    /// The same moment in milliseconds since the epoch.
    pub(crate) now: i64,
    /// Version of the request; already checked against the served range.
    pub(crate) version: i16,
    pub(crate) client_id: Option<StrBytes>,
    pub(crate) software: Software,
    /// Set if the request is another node's own work, and that node is authorized.
    pub(crate) node: Option<NodeClient>,
    /// The client's identity.
    pub(crate) principal: Principal,
    /// The client's permissions.
    pub(crate) access: Access,
    /// Whether the client authenticated with a delegation token.
    pub(crate) by_token: bool,
    /// Where the client is.
    pub(crate) peer: IpAddr,
    /// With the address it tells the client's connection from others.
    pub(crate) port: u16,
    /// Name of the listener the client came in by: responses advertise this listener's addresses.
    pub(crate) listener: Arc<str>,
    /// The quota usage that the request is charged to, while there are quotas.
    pub(crate) usage: Option<Arc<QuotaUsage>>,
    /// The node's role on that listener.
    pub(crate) role: Role,
    /// The console has sent the request, and knows brokers by the addresses with which they are registered.
    pub(crate) is_relayed: bool,
}

/// The client's library, as far as responses depend on it. Clients name it in ApiVersions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Software {
    /// Itself, or below one of its bindings.
    Librdkafka,
    #[default]
    Other,
}

impl Software {
    /// Bindings have names of their own, and append librdkafka's to their version: `confluent-kafka-python` of version
    /// `2.12.1-rdkafka-2.12.1`.
    pub(crate) fn of(said: &ApiVersionsRequest) -> Self {
        let named = [&said.client_software_name, &said.client_software_version];
        if named.into_iter().any(|it| it.contains("rdkafka")) {
            Self::Librdkafka
        } else {
            Self::Other
        }
    }
}

/// The role of a node towards the clients of one listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Broker,
    /// Named in `controller.listener.names`.
    Controller,
}

impl Role {
    /// Whether a listener with this role serves the API.
    pub(crate) fn serves(self, key: ApiKey) -> bool {
        match self {
            Self::Broker => !versions::OF_CONTROLLERS_ALONE.contains(&key),
            Self::Controller => {
                versions::OF_CONTROLLERS.contains(&key)
                    || versions::OF_CONTROLLERS_ALONE.contains(&key)
            }
        }
    }
}

impl Context {
    /// Adds to a request's body the facts about its client that the group coordinator needs.
    pub(crate) fn sent<T>(&self, body: T) -> Sent<T> {
        let client = Client {
            version: self.version,
            id: Arc::from(self.client_id.as_deref().unwrap_or_default()),
            address: self.peer,
            access: self.access.clone(),
        };
        Sent { client, body }
    }

    /// Does `work` within the timeout of the request's body, which counts from the request's arrival. With a timeout of zero nothing
    /// is done, as in a real broker. The same holds for one that has expired.
    pub(crate) async fn within<T>(
        &self,
        timeout_ms: i32,
        work: impl Future<Output = T>,
    ) -> Result<T, Error> {
        let timeout = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
        let deadline = self.received_at + timeout;
        if deadline <= Instant::now() {
            return Err(Error::TimedOut);
        }
        tokio::time::timeout_at(deadline.into(), work).await.map_err(|_| Error::TimedOut)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn librdkafka_is_known_below_its_bindings() {
        for (name, version, software) in [
            ("librdkafka", "2.12.1", Software::Librdkafka),
            ("confluent-kafka-python", "2.16.0-rdkafka-2.16.0", Software::Librdkafka),
            ("apache-kafka-java", "4.4.0", Software::Other),
            ("", "", Software::Other),
        ] {
            let said = ApiVersionsRequest {
                client_software_name: name.into(),
                client_software_version: version.into(),
                ..ApiVersionsRequest::default()
            };
            assert_eq!(Software::of(&said), software, "{name}");
        }
    }
}
