//! The clients by which nodes call each other, and their client ids.
//!
//! A client id is only a claim. It counts if the principal has CLUSTER_ACTION, with which it can read every log and act for any user
//! anyway. Without an authorizer every client has that permission, so the exemption from quotas also needs a node's principal.

use std::fmt;

/// A part of another node that sends requests to this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeClient {
    /// A broker's router, or its follower of the metadata log.
    Broker,
    /// The multiplexed connection of a broker's router.
    Multiplexer,
    Controller,
    /// A replica fetcher of sordini or of Apache Kafka.
    Fetcher,
    /// A broker that probes whether this one is alive.
    Witness,
}

/// Each client with the text before the node id in its client id, and the text that must follow the node id. The first matching row counts.
const CLIENT_IDS: [(NodeClient, &str, &str); 5] = [
    (NodeClient::Multiplexer, "sordini-broker-", "-multiplexer"),
    (NodeClient::Broker, "sordini-broker-", ""),
    (NodeClient::Controller, "sordini-controller-", ""),
    (NodeClient::Fetcher, "broker-", "-fetcher-"),
    (NodeClient::Witness, "sordini-witness-", ""),
];

impl NodeClient {
    /// Returns the node's client that a request with this client id claims to come from.
    pub fn claimed_by(client_id: &[u8]) -> Option<Self> {
        CLIENT_IDS.iter().find_map(|(client, prefix, suffix)| {
            let rest = client_id.strip_prefix(prefix.as_bytes())?;
            let digit_count = rest.iter().take_while(|it| it.is_ascii_digit()).count();
            let matches = 0 < digit_count && rest[digit_count..].starts_with(suffix.as_bytes());
            matches.then_some(*client)
        })
    }

    /// Returns the client id that this client has on the node `node_id`.
    pub fn client_id(self, node_id: impl fmt::Display) -> String {
        let row = CLIENT_IDS.iter().find(|(client, ..)| *client == self);
        let (_, prefix, suffix) = row.expect("each client has a row");
        format!("{prefix}{node_id}{suffix}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_does_not_claim_to_be_a_node_by_accident() {
        for (client_id, client) in [
            ("sordini-broker-12", Some(NodeClient::Broker)),
            ("broker-1-fetcher-0-backlog", Some(NodeClient::Fetcher)),
            ("sordini-broker-1-multiplexer", Some(NodeClient::Multiplexer)),
            ("sordini-witness-3", Some(NodeClient::Witness)),
            ("broker-1-monitor", None),
            ("sordini-broker-", None),
            ("", None),
        ] {
            let claimed = NodeClient::claimed_by(client_id.as_bytes());
            assert_eq!(claimed, client, "{client_id}");
        }
    }
}
