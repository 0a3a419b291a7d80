//! The errors of a broker's startup.

use std::{io, net::SocketAddr};

use controller::error::ChangeRefusal;
use host::FatalFailure;
use security::sasl::gssapi;

use super::METRICS_LISTENER;
use crate::broker::listeners::certificates::CertificateError;

pub(super) const AUTHORIZER: &str = "authorizer.class.name";

/// Why the broker did not start. The text says what was tried and what to do.
#[derive(Debug, derive_more::Display, derive_more::From)]
pub enum StartError {
    /// A log directory cannot be used.
    #[from]
    Directory(storage::error::Error),
    #[display("cannot listen on {listener}: {source}")]
    Listen { listener: config::Listener, source: io::Error },
    /// The address for metrics cannot be bound.
    #[display("cannot serve metrics on {address} ({METRICS_LISTENER}): {source}")]
    Metrics { address: SocketAddr, source: io::Error },
    /// The address that the setting `key` gives an HTTP service cannot be bound.
    #[display("cannot listen on {address} ({key}): {source}")]
    Http { key: &'static str, address: SocketAddr, source: io::Error },
    /// A host has no address.
    #[display("the host {host} of {key} has no address: {source}")]
    Host { key: &'static str, host: String, source: io::Error },
    /// A store of certificates cannot be used.
    #[from]
    Certificates(CertificateError),
    /// The keys for Kerberos authentication cannot be used.
    #[display("no client can authenticate at the listener {listener} by Kerberos: {source}")]
    Keys { listener: String, source: gssapi::GssError },
    /// The bucket's settings, or the index of remote segments, cannot be used.
    #[display("tiered storage: {_0}")]
    Tiering(String),
    /// The cluster has this many ACLs, and the broker has no authorizer to enforce them.
    #[display(
        "the cluster has {_0} ACLs, and without an authorizer this broker would allow every client everything: set \
         {AUTHORIZER}=org.apache.kafka.metadata.authorizer.StandardAuthorizer, or an empty {AUTHORIZER}= to ignore the ACLs"
    )]
    UnenforcedAcls(usize),
    #[from]
    #[display("the controller does not start: {_0}")]
    Controller(controller::error::Error),
    /// The cluster's metadata cannot be fetched from the remote controllers.
    #[display("the broker cannot join its cluster: {_0}")]
    Metadata(controller::error::Error),
    /// The controller does not want this broker.
    #[from]
    #[display("the controller refuses to register this broker: {_0}")]
    Refused(ChangeRefusal),
    /// A part of the node has failed while the broker waited for its cluster.
    Failed(FatalFailure),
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
