//! The client's errors, worded for the user of a tool.

use std::fmt;

use network::peer;
use protocol::error::{self, ErrorCode};

use crate::registry;

#[derive(Debug, derive_more::From)]
pub enum Error {
    /// A bootstrap server is not `host:port`.
    Address(String),
    /// No bootstrap server responds.
    Bootstrap(peer::Error),
    /// A broker has never been reached at the address that it advertises.
    Advertised { node: i32, source: peer::Error },
    /// A broker that was reached earlier accepts no connection now.
    Unreachable { node: i32, source: peer::Error },
    /// An open connection has failed, or the broker does not serve the request.
    #[from]
    Peer(peer::Error),
    /// The cluster has no broker with this id.
    NoBroker(i32),
    /// A response has an error code.
    #[from]
    Refused(BrokerError),
    /// A setting (`--command-config`) is invalid, or names a file that cannot be read.
    Setting(String),
    /// A request to the schema registry has failed.
    #[from]
    Registry(registry::Error),
}

/// An error code in a response, with the broker's message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Error {
    /// Whether the error only says that a broker cannot be reached, as while it restarts.
    pub(crate) fn is_unreachable(&self) -> bool {
        match self {
            Self::Bootstrap(_)
            | Self::Advertised { .. }
            | Self::Unreachable { .. }
            | Self::NoBroker(_) => true,
            Self::Peer(err) => is_interrupted(err),
            Self::Address(_) | Self::Refused(_) | Self::Setting(_) | Self::Registry(_) => false,
        }
    }

    /// Whether the same request may succeed later.
    pub fn is_retriable(&self) -> bool {
        match self {
            // The markers of the previous transaction are being written.
            Self::Refused(it) if it.code == ErrorCode::ConcurrentTransactions => true,
            Self::Refused(refusal) => refusal.code.is_retriable(),
            _ => self.is_unreachable(),
        }
    }

    /// Whether a broker may have received the request despite the error.
    pub(crate) fn may_have_arrived(&self) -> bool {
        matches!(self, Self::Peer(err) if is_interrupted(err))
    }

    /// Returns the text that Kafka's tools would print. A broker's error begins with the name of its Java exception.
    pub fn with_exception(&self) -> String {
        match self {
            Self::Refused(refusal) => refusal.with_exception(),
            _ => self.to_string(),
        }
    }

    /// Puts the exception's name into a broker's message, as Kafka's tools do when they describe a group.
    pub fn naming_exception(self) -> Self {
        match self {
            Self::Refused(refusal) => {
                BrokerError::new(refusal.code, refusal.with_exception()).into()
            }
            other => other,
        }
    }
}

impl BrokerError {
    /// An error that the client finds by itself, under the code that a broker would use.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        let message = Some(message.into());
        Self { code, message }
    }

    /// Returns a text such as `org.apache.kafka.common.errors.GroupNotEmptyException: The group is not empty.`
    pub fn with_exception(&self) -> String {
        format!("org.apache.kafka.common.errors.{}: {self}", exception(self.code))
    }
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => f.write_str(message),
            None => match error::sentence(self.code) {
                Some(sentence) => f.write_str(sentence),
                None => self.code.fmt(f),
            },
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => write!(
                f,
                "'{address}' is not a server's address: host:port is expected, as in localhost:9092"
            ),
            Self::Bootstrap(err) => {
                with_cause(f, err)?;
                f.write_str(match err {
                    peer::Error::Connect { .. } => {
                        ". Is a broker running, and is this the address of its listener?"
                    }
                    peer::Error::Address { .. } => ". Is the host's name right?",
                    peer::Error::NotKafka { reason, .. } if reason.contains("HTTP") => "",
                    peer::Error::NotKafka { .. } | peer::Error::Closed { .. } => {
                        ". Does its listener have another protocol than these tools were told (security.protocol in --command-config)?"
                    }
                    _ => "",
                })
            }
            Self::Advertised { node, source } => {
                write!(f, "broker {node} cannot be reached at the address that it advertises: ")?;
                with_cause(f, source)?;
                f.write_str(". Its advertised.listeners must be an address that clients can reach")
            }
            Self::Unreachable { node, source } => {
                write!(f, "broker {node} cannot be reached: ")?;
                with_cause(f, source)
            }
            Self::Peer(err) => {
                with_cause(f, err)?;
                f.write_str(match err {
                    peer::Error::Unserved { request: protocol::api::ApiKey::Metadata, served: None, .. } => {
                        ". This is the port of a controller, and --bootstrap-server needs that of a broker"
                    }
                    _ => "",
                })
            }
            Self::NoBroker(node) => write!(f, "the cluster has no broker {node}"),
            Self::Refused(refusal) => refusal.fmt(f),
            Self::Setting(what) => f.write_str(what),
            Self::Registry(err) => err.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

/// Whether the connection closed or timed out before the response arrived.
fn is_interrupted(err: &peer::Error) -> bool {
    matches!(err, peer::Error::Closed { .. } | peer::Error::Io { .. } | peer::Error::Silent { .. })
}

fn with_cause(f: &mut fmt::Formatter<'_>, err: &peer::Error) -> fmt::Result {
    write!(f, "{err}")?;
    match std::error::Error::source(err) {
        Some(cause) => write!(f, ": {cause}"),
        None => Ok(()),
    }
}

/// The name of the error's exception in Kafka's Java clients. Scripts look for these names.
fn exception(code: ErrorCode) -> String {
    match code {
        ErrorCode::NonEmptyGroup => "GroupNotEmptyException".to_owned(),
        ErrorCode::TopicAlreadyExists => "TopicExistsException".to_owned(),
        ErrorCode::InvalidTopicException => "InvalidTopicException".to_owned(),
        ErrorCode::InvalidConfig => "InvalidConfigurationException".to_owned(),
        ErrorCode::RequestTimedOut => "TimeoutException".to_owned(),
        ErrorCode::MessageTooLarge => "RecordTooLargeException".to_owned(),
        ErrorCode::RecordListTooLarge => "RecordBatchTooLargeException".to_owned(),
        ErrorCode::UnsupportedVersion => "UnsupportedVersionException".to_owned(),
        ErrorCode::ResourceNotFound => "ResourceNotFoundException".to_owned(),
        ErrorCode::KafkaStorageError => "KafkaStorageException".to_owned(),
        ErrorCode::Unknown(code) => format!("UnknownServerException (code {code})"),
        ErrorCode::UnknownServerError => "UnknownServerException".to_owned(),
        ErrorCode::DelegationTokenAuthDisabled => "DelegationTokenDisabledException".to_owned(),
        ErrorCode::DelegationTokenRequestNotAllowed => {
            "UnsupportedByAuthenticationException".to_owned()
        }
        named => {
            // `TopicAuthorizationFailed` is a `TopicAuthorizationException`.
            let name = named.to_string();
            let name = name.replace("AuthorizationFailed", "Authorization");
            name.replace("AuthenticationFailed", "Authentication") + "Exception"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_without_a_message_is_shown_as_a_sentence_or_by_its_name() {
        let said = |code, message: Option<&str>| {
            let message = message.map(str::to_owned);
            BrokerError { code, message }.to_string()
        };
        let sentence = "This is not the correct controller for this cluster.";
        assert_eq!(said(ErrorCode::NotController, None), sentence);
        assert_eq!(said(ErrorCode::NotController, Some("try 2")), "try 2");
        assert_eq!(said(ErrorCode::SnapshotNotFound, None), "SnapshotNotFound");
        assert_eq!(said(ErrorCode::Unknown(999), None), "Unknown error code: 999");
    }

    #[test]
    fn errors_have_the_names_of_javas_exceptions() {
        for (code, name) in [
            (ErrorCode::GroupIdNotFound, "GroupIdNotFoundException"),
            (ErrorCode::TopicAuthorizationFailed, "TopicAuthorizationException"),
            (ErrorCode::SaslAuthenticationFailed, "SaslAuthenticationException"),
            (
                ErrorCode::DelegationTokenAuthorizationFailed,
                "DelegationTokenAuthorizationException",
            ),
            (ErrorCode::DelegationTokenAuthDisabled, "DelegationTokenDisabledException"),
            (ErrorCode::FeatureUpdateFailed, "FeatureUpdateFailedException"),
        ] {
            assert_eq!(exception(code), name);
        }
    }
}
