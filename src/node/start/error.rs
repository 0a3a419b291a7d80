//! The errors of a broker's startup.

use std::{fmt, io, net::SocketAddr};

use controller::error::ChangeRefusal;
use host::FatalFailure;
use security::sasl::gssapi;

use super::METRICS_LISTENER;
use crate::broker::listeners::certificates::CertificateError;

pub(super) const AUTHORIZER: &str = "authorizer.class.name";

/// Why the broker did not start. The text says what was tried and what to do.
#[derive(Debug)]
pub enum StartError {
    /// A log directory cannot be used.
    Directory(storage::error::Error),
    Listen {
        listener: config::Listener,
        source: io::Error,
    },
    /// The address for metrics cannot be bound.
    Metrics {
        address: SocketAddr,
        source: io::Error,
    },
    /// The address that the setting `key` gives an HTTP service cannot be bound.
    Http {
        key: &'static str,
        address: SocketAddr,
        source: io::Error,
    },
    /// A host has no address.
    Host {
        key: &'static str,
        host: String,
        source: io::Error,
    },
    /// A store of certificates cannot be used.
    Certificates(CertificateError),
    /// The keys for Kerberos authentication cannot be used.
    Keys {
        listener: String,
        source: gssapi::GssError,
    },
    /// The bucket's settings, or the index of remote segments, cannot be used.
    Tiering(String),
    /// The cluster has this many ACLs, and the broker has no authorizer to enforce them.
    UnenforcedAcls(usize),
    Controller(controller::error::Error),
    /// The cluster's metadata cannot be fetched from the remote controllers.
    Metadata(controller::error::Error),
    /// The controller does not want this broker.
    Refused(ChangeRefusal),
    /// A part of the node has failed while the broker waited for its cluster.
    Failed(FatalFailure),
}

impl fmt::Display for StartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(err) => write!(f, "{err}"),
            Self::Listen { listener, source } => write!(f, "cannot listen on {listener}: {source}"),
            Self::Metrics { address, source } => {
                write!(f, "cannot serve metrics on {address} ({METRICS_LISTENER}): {source}")
            }
            Self::Http { key, address, source } => {
                write!(f, "cannot listen on {address} ({key}): {source}")
            }
            Self::Tiering(why) => write!(f, "tiered storage: {why}"),
            Self::Host { key, host, source } => {
                write!(f, "the host {host} of {key} has no address: {source}")
            }
            Self::Certificates(err) => err.fmt(f),
            Self::Keys { listener, source } => {
                write!(
                    f,
                    "no client can authenticate at the listener {listener} by Kerberos: {source}"
                )
            }
            Self::UnenforcedAcls(count) => write!(
                f,
                "the cluster has {count} ACLs, and without an authorizer this broker would allow every client everything: set \
                 {AUTHORIZER}=org.apache.kafka.metadata.authorizer.StandardAuthorizer, or an empty {AUTHORIZER}= to ignore the ACLs"
            ),
            Self::Controller(err) => write!(f, "the controller does not start: {err}"),
            Self::Metadata(err) => write!(f, "the broker cannot join its cluster: {err}"),
            Self::Failed(why) => why.fmt(f),
            Self::Refused(refusal) => {
                write!(f, "the controller refuses to register this broker: {refusal}")
            }
        }
    }
}

impl std::error::Error for StartError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            // The inner error's own message is already part of the text.
            Self::Directory(err) | Self::Controller(controller::error::Error::Storage(err)) => {
                err.source()
            }
            _ => None,
        }
    }
}

impl From<storage::error::Error> for StartError {
    fn from(err: storage::error::Error) -> Self {
        Self::Directory(err)
    }
}

impl From<CertificateError> for StartError {
    fn from(err: CertificateError) -> Self {
        Self::Certificates(err)
    }
}

impl From<ChangeRefusal> for StartError {
    fn from(refusal: ChangeRefusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<controller::error::Error> for StartError {
    fn from(err: controller::error::Error) -> Self {
        Self::Controller(err)
    }
}
