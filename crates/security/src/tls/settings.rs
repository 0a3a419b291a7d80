//! The `ssl.*` settings of a listener, or of a client.

use std::path::PathBuf;

use super::{TlsError, mapping::PrincipalMapping};
use crate::sasl::Secret;

pub(super) const CRL_LOCATION: &str = "sordini.ssl.crl.location";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsSettings {
    pub(super) keystore: StoreSource,
    pub(super) key_password: Option<Secret>,
    pub(super) truststore: StoreSource,
    pub(super) default_trust: DefaultTrust,
    /// The files with certificate revocation lists.
    pub(super) crl_files: Vec<PathBuf>,
    /// `sordini.ssl.crl.required`
    pub(super) requires_crls: bool,
    pub(super) versions: Vec<TlsVersion>,
    /// The allowed cipher suites, by IANA's names. An empty list allows all.
    pub(super) cipher_suites: Vec<String>,
    pub client_auth: ClientAuth,
    pub(super) checks_hosts: bool,
    pub(super) mapping: PrincipalMapping,
    /// Whether a new certificate may have another subject, and whether it may lack hosts of the previous one.
    pub(super) may_change: (bool, bool),
    /// Whether other nodes connect to the listener, with the same settings. [`TlsSettings::read`] leaves it `false`.
    pub is_between_nodes: bool,
}

/// The trust store that Java's system properties name: `javax.net.ssl.trustStore`, `.trustStorePassword` and `.trustStoreType`. It is
/// read only where a server is verified and `ssl.*` names no trust store. The default is none.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DefaultTrust {
    pub(super) source: StoreSource,
    pub(super) kind: String,
}

impl DefaultTrust {
    pub(super) const LOCATION: &str = "javax.net.ssl.trustStore";
    pub(super) const PASSWORD: &str = "javax.net.ssl.trustStorePassword";
    pub(super) const TYPE: &str = "javax.net.ssl.trustStoreType";

    /// Reads the system properties through `property`. An empty value counts as not set.
    pub fn read(property: impl Fn(&str) -> Option<String>) -> Self {
        let get = |name| property(name).filter(|value| !value.is_empty());
        Self {
            source: get(Self::LOCATION).map_or(StoreSource::None, |path| StoreSource::File {
                path: path.into(),
                password: get(Self::PASSWORD).map(Secret::new),
            }),
            kind: get(Self::TYPE).unwrap_or_default(),
        }
    }
}

/// The location of a key store or a trust store.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) enum StoreSource {
    #[default]
    None,
    File {
        path: PathBuf,
        password: Option<Secret>,
    },
    /// The settings themselves hold the store, as PEM.
    Inline {
        key: Option<Secret>,
        certificates: Secret,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TlsVersion {
    Tls12,
    Tls13,
}

/// `ssl.client.auth`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientAuth {
    None,
    /// A client without a certificate is admitted as `User:ANONYMOUS`.
    Requested,
    Required,
}

impl TlsSettings {
    /// Reads the settings through `get`, which returns a list with commas, and `None` for Kafka's default.
    pub fn read(mut get: impl FnMut(&'static str) -> Option<String>) -> Result<Self, TlsError> {
        let mut secret = |key| get(key).map(Secret::new);
        let key_password = secret("ssl.key.password");
        let key = secret("ssl.keystore.key");
        let chain = secret("ssl.keystore.certificate.chain");
        let trusted = secret("ssl.truststore.certificates");
        let passwords = (secret("ssl.keystore.password"), secret("ssl.truststore.password"));
        let keystore = match (get("ssl.keystore.location"), key, chain) {
            (Some(_), Some(_), _) | (Some(_), _, Some(_)) => {
                return Err(TlsError::of(
                    "ssl.keystore.location",
                    "the key is given in a file and in ssl.keystore.key: one of them must go",
                ));
            }
            (Some(path), None, None) => {
                StoreSource::File { path: path.into(), password: passwords.0 }
            }
            (None, Some(key), Some(certificates)) => {
                StoreSource::Inline { key: Some(key), certificates }
            }
            (None, Some(_), None) => {
                return Err(TlsError::of(
                    "ssl.keystore.certificate.chain",
                    "it is missing: ssl.keystore.key is set",
                ));
            }
            (None, None, Some(_)) => {
                return Err(TlsError::of(
                    "ssl.keystore.key",
                    "it is missing: ssl.keystore.certificate.chain is set",
                ));
            }
            (None, None, None) if passwords.0.is_some() => {
                return Err(TlsError::of(
                    "ssl.keystore.location",
                    "SSL key store is not specified, but key store password is specified.",
                ));
            }
            (None, None, None) => StoreSource::None,
        };
        let truststore = match (get("ssl.truststore.location"), trusted) {
            (Some(_), Some(_)) => {
                return Err(TlsError::of(
                    "ssl.truststore.location",
                    "certificates are given in a file and in ssl.truststore.certificates: one of them must go",
                ));
            }
            (Some(path), None) => StoreSource::File { path: path.into(), password: passwords.1 },
            (None, Some(certificates)) => StoreSource::Inline { key: None, certificates },
            (None, None) if passwords.1.is_some() => {
                return Err(TlsError::of(
                    "ssl.truststore.location",
                    "SSL trust store is not specified, but trust store password is specified.",
                ));
            }
            (None, None) => StoreSource::None,
        };
        for key in ["ssl.keystore.type", "ssl.truststore.type"] {
            check_type(key, &get(key).unwrap_or_default())?;
        }
        let mapping = get("ssl.principal.mapping.rules").unwrap_or_default();
        let crl_files = listed(&get(CRL_LOCATION).unwrap_or_default());
        let requires_crls = get("sordini.ssl.crl.required");
        Ok(Self {
            crl_files: crl_files.into_iter().map(PathBuf::from).collect(),
            requires_crls: !requires_crls.is_some_and(|it| it.eq_ignore_ascii_case("false")),
            keystore,
            key_password,
            truststore,
            default_trust: DefaultTrust::default(),
            versions: versions(&get("ssl.enabled.protocols").unwrap_or_default())?,
            cipher_suites: listed(&get("ssl.cipher.suites").unwrap_or_default()),
            client_auth: match get("ssl.client.auth").as_deref() {
                Some("required") => ClientAuth::Required,
                Some("requested") => ClientAuth::Requested,
                _ => ClientAuth::None,
            },
            checks_hosts: match get("ssl.endpoint.identification.algorithm")
                .as_deref()
                .map(str::trim)
            {
                None => true,
                Some("") => false,
                Some(name) if name.eq_ignore_ascii_case("https") => true,
                Some(name) => {
                    return Err(TlsError::of(
                        "ssl.endpoint.identification.algorithm",
                        format!(
                            "{name} is not known: https checks the host's name, and an empty value does not"
                        ),
                    ));
                }
            },
            mapping: PrincipalMapping::parse(&mapping)
                .map_err(|why| TlsError::of("ssl.principal.mapping.rules", why))?,
            may_change: (
                get("ssl.allow.dn.changes").as_deref() == Some("true"),
                get("ssl.allow.san.changes").as_deref() == Some("true"),
            ),
            is_between_nodes: false,
        })
    }

    /// Adds the trust store that is used if `ssl.*` names none.
    #[must_use]
    pub fn or_trusting(mut self, default: &DefaultTrust) -> Self {
        if self.truststore == StoreSource::None {
            self.default_trust = default.clone();
        }
        self
    }

    /// Whether the certificates of peers are checked against revocation lists.
    pub fn checks_revocation(&self) -> bool {
        !self.crl_files.is_empty()
    }
}

/// Refuses an unknown type of store. The value has no other effect, because a store's format is detected from its bytes.
pub(super) fn check_type(key: &'static str, kind: &str) -> Result<(), TlsError> {
    match kind.to_uppercase().as_str() {
        "" | "JKS" | "PKCS12" | "PEM" => Ok(()),
        kind => Err(TlsError::of(
            key,
            format!("stores of the type {kind} cannot be read: JKS, PKCS12 and PEM can"),
        )),
    }
}

fn listed(text: &str) -> Vec<String> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    names.map(str::to_owned).collect()
}

/// Parses `ssl.enabled.protocols`. Old files also name TLSv1 and TLSv1.1, which Java has disabled, so these are silently ignored.
fn versions(text: &str) -> Result<Vec<TlsVersion>, TlsError> {
    const KEY: &str = "ssl.enabled.protocols";
    let mut versions = Vec::new();
    let names = listed(text);
    for name in &names {
        match name.as_str() {
            "TLSv1.2" => versions.push(TlsVersion::Tls12),
            "TLSv1.3" => versions.push(TlsVersion::Tls13),
            "TLSv1" | "TLSv1.1" | "SSLv2Hello" | "SSLv3" => (),
            name => {
                return Err(TlsError::of(
                    KEY,
                    format!("{name} is no protocol: TLSv1.2 and TLSv1.3 are"),
                ));
            }
        }
    }
    match (names.is_empty(), versions.is_empty()) {
        (true, _) => Ok(vec![TlsVersion::Tls12, TlsVersion::Tls13]),
        (false, true) => Err(TlsError::of(
            KEY,
            format!("{text} is not safe any more: TLSv1.2 or TLSv1.3 must be among them"),
        )),
        _ => Ok(versions),
    }
}
