//! TLS: which certificate this node shows, and whose it trusts.
//!
//! [`Settings`] are what `ssl.*` says. [`Endpoint`] is what they amount to, with the stores read: what a listener or a client of
//! this node uses. Certificates are exchanged behind it while connections are open; these keep what they have agreed on.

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
    endpoint::{Endpoint, Side},
    mapping::Mapping,
    settings::{ClientAuth, DefaultTrust, Settings},
};

/// How this node connects to others.
pub type Client = Endpoint<ClientConfig>;

/// How clients connect to a listener.
pub type Server = Endpoint<ServerConfig>;

/// Why a setting cannot be followed. Says its key and the file, and never a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Error {
    pub key: &'static str,
    pub file: Option<PathBuf>,
    pub reason: String,
}

impl Error {
    fn of(key: &'static str, reason: impl Into<String>) -> Self {
        Self { key, file: None, reason: reason.into() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: ", self.key)?;
        if let Some(file) = &self.file {
            write!(f, "{}: ", file.display())?;
        }
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Error {}

/// The name by which a certificate is checked: a host's name or address. An IPv6 address may have its brackets.
pub fn server_name(host: &str) -> Result<ServerName<'static>, String> {
    let bare = host.trim_start_matches('[').trim_end_matches(']');
    let name = ServerName::try_from(bare.to_owned());
    name.map_err(|_| format!("{bare:?} can be no name in a certificate"))
}

/// Said of a client that has no `security.protocol=SSL`.
pub const NO_TLS: &str = "the other side does not speak TLS";

/// Why TLS has failed, in words; `None` if the connection has.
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
