//! TLS: the certificate that this node presents, and the certificates that it trusts.
//!
//! [`TlsSettings`] holds the values of `ssl.*`. A [`TlsEndpoint`] adds the contents of the stores, and serves a listener or a client of
//! this node. Its certificates can be replaced at run time. Open connections keep the ones that they have negotiated.

mod certificate;
mod der;
mod endpoint;
mod export;
mod mapping;
mod name_constraints;
mod path;
mod provider;
mod revocation;
mod settings;
mod signature;
mod store;
mod trust;

use std::{fmt, io, path::PathBuf};

pub use rustls::pki_types::CertificateDer;
use rustls::{
    AlertDescription, CertificateError, ClientConfig, ServerConfig, pki_types::ServerName,
};

pub use self::{
    endpoint::{TlsEndpoint, TlsSide},
    mapping::PrincipalMapping,
    settings::{ClientAuth, DefaultTrust, TlsSettings},
};

/// The TLS configuration of this node's outgoing connections.
pub type TlsClient = TlsEndpoint<ClientConfig>;

/// The TLS configuration of a listener.
pub type TlsServer = TlsEndpoint<ServerConfig>;

/// Why a TLS setting cannot be used. It names the key and the file, and never a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsError {
    pub key: &'static str,
    pub file: Option<PathBuf>,
    pub reason: String,
}

impl TlsError {
    fn of(key: &'static str, reason: impl Into<String>) -> Self {
        Self { key, file: None, reason: reason.into() }
    }
}

impl fmt::Display for TlsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.key)?;
        if let Some(file) = &self.file {
            write!(f, "{}: ", file.display())?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for TlsError {}

/// Returns the name against which a certificate is checked: a host's name or address. An IPv6 address may be in brackets.
pub fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(bare.to_owned());
    name.map_err(|_| format!("{bare:?} can be no name in a certificate"))
}

/// The reason that is given for a peer without TLS, such as a client that lacks `security.protocol=SSL`.
pub const NO_TLS: &str = "the other side does not speak TLS";

/// Describes a TLS error, or returns `None` if the error is one of the underlying connection.
pub fn reason(err: &io::Error) -> Option<String> {
    use rustls::Error;
    let err = err.get_ref()?.downcast_ref::<Error>()?;
    Some(match err {
        Error::InvalidMessage(_) => NO_TLS.to_owned(),
        Error::Other(err) | Error::InvalidCertificate(CertificateError::Other(err)) => {
            err.to_string()
        }
        Error::NoCertificatesPresented => {
            "the client has shown no certificate (ssl.client.auth=required)".to_owned()
        }
        Error::AlertReceived(
            AlertDescription::CertificateRequired
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::UnknownCA
            | AlertDescription::CertificateRevoked
            | AlertDescription::CertificateExpired,
        ) => format!("the other side does not accept this one's certificate ({err})"),
        err => err.to_string(),
    })
}
