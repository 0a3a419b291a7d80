//! The context of a request: its client, its listener and its time of arrival.

use std::{
    future::Future,
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use coordinator::group::request::{ClientRequest, GroupClient};
use kafka_protocol::{messages::ApiVersionsRequest, protocol::StrBytes};
use protocol::api::{ApiKey, versions};
use security::{acl::access::RequestAccess, principal::Principal};

use super::{Error, NodeClient, quotas::QuotaUsage};

/// The facts about a request that are not in its body.
#[derive(Debug, Clone)]
pub struct Context {
    /// The time at which the request was received. Timeouts in the body count from here.
    pub received_at: Instant,
    /// The same moment in milliseconds since the epoch.
    pub now: i64,
    /// The version of the request, which is already checked against the served range.
    pub version: i16,
    pub client_id: Option<StrBytes>,
    pub software: ClientSoftware,
    /// The part of another node that has sent the request, if that node is authorized. It is `None` for a client.
    pub node: Option<NodeClient>,
    /// The client's identity.
    pub principal: Principal,
    /// The client's permissions.
    pub access: RequestAccess,
    /// Whether the client authenticated with a delegation token.
    pub by_token: bool,
    /// The client's IP address.
    pub peer: IpAddr,
    /// The client's port. Together with the address, it identifies the client's connection.
    pub port: u16,
    /// The name of the listener at which the request arrived. Responses advertise this listener's addresses.
    pub listener: Arc<str>,
    /// The quota usage that the request is charged to. It is `None` if the request is exempt, or no quota is set.
    pub usage: Option<Arc<QuotaUsage>>,
    /// The node's role on that listener.
    pub role: ListenerRole,
    /// Whether the web console has sent the request. The console knows brokers by the addresses with which they are registered.
    pub is_relayed: bool,
}

/// The client's library, as far as responses depend on it. Clients name it in ApiVersions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum ClientSoftware {
    /// librdkafka itself, or one of its bindings.
    Librdkafka,
    #[default]
    Other,
}

impl ClientSoftware {
    /// Recognises the library. Bindings have names of their own, and append librdkafka's to their version: `confluent-kafka-python` of
    /// version `2.12.1-rdkafka-2.12.1`.
    pub fn of(request: &ApiVersionsRequest) -> Self {
        let named = [&request.client_software_name, &request.client_software_version];
        if named.into_iter().any(|it| it.contains("rdkafka")) {
            Self::Librdkafka
        } else {
            Self::Other
        }
    }
}

/// The role of a node towards the clients of one listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListenerRole {
    Broker,
    /// The listener is named in `controller.listener.names`.
    Controller,
}

impl ListenerRole {
    /// Whether a listener with this role serves the API.
    pub fn serves(self, key: ApiKey) -> bool {
        match self {
            Self::Broker => !versions::OF_CONTROLLERS_ALONE.contains(&key),
            Self::Controller => {
                versions::is_for_controllers(key) || versions::OF_CONTROLLERS_ALONE.contains(&key)
            }
        }
    }
}

impl Context {
    /// Adds to a request's body the facts about its client that the group coordinator needs.
    pub fn sent<T>(&self, body: T) -> ClientRequest<T> {
        let client = GroupClient {
            version: self.version,
            id: Arc::from(self.client_id.as_deref().unwrap_or_default()),
            address: self.peer,
            access: self.access.clone(),
        };
        ClientRequest { client, body }
    }

    /// Runs `work` within the timeout of the request's body, which counts from the request's arrival. If the timeout is zero or has already
    /// expired, `work` does not start, as in Apache Kafka.
    pub async fn within<T>(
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
            ("librdkafka", "2.12.1", ClientSoftware::Librdkafka),
            ("confluent-kafka-python", "2.16.0-rdkafka-2.16.0", ClientSoftware::Librdkafka),
            ("apache-kafka-java", "4.4.0", ClientSoftware::Other),
            ("", "", ClientSoftware::Other),
        ] {
            let request = ApiVersionsRequest::default()
                .with_client_software_name(name.into())
                .with_client_software_version(version.into());
            assert_eq!(ClientSoftware::of(&request), software, "{name}");
        }
    }
}
