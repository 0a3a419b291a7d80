//! The TLS configuration of one side of a connection, which is loaded from the stores and replaced when they change.

use std::{
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use rustls::{
    ClientConfig, ServerConfig, SignatureScheme, SupportedProtocolVersion,
    client::ResolvesClientCert,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, UnixTime},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
    version,
};

use super::{
    TlsError,
    certificate::{Certificate, KeyPurpose},
    provider::provider,
    revocation::{self, Crl, CrlSet},
    settings::{
        CRL_LOCATION, ClientAuth, DefaultTrust, StoreSource, TlsSettings, TlsVersion, check_type,
    },
    signature::signing_key,
    store::{self, KeyAndChain, StoreError, TrustedCertificate},
    trust::{ClientVerifier, ServerVerifier, TrustStore},
};
use crate::{principal::Principal, sasl::Secret};

/// The paths at which operating systems keep the public certificate authorities.
const COMMON_AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The largest file that is read, in bytes. No real store comes near it.
const STORE_MAX: u64 = 64 << 20;

/// The TLS configuration that a listener or a client uses.
#[derive(Debug)]
pub struct TlsEndpoint<C> {
    current: ArcSwap<LoadedConfig<C>>,
    /// The last attempt to load the stores, whether they could be used or not.
    tried: Mutex<ReloadAttempt>,
}

#[derive(Debug)]
struct LoadedConfig<C> {
    settings: TlsSettings,
    config: Arc<C>,
    identity: Option<CertificateIdentity>,
    lists_expire_at: Option<u64>,
    /// The certificate and the trust between nodes. Only a listener to which other nodes connect has them.
    to_nodes: Option<InterNodeTrust>,
}

/// The certificate that this node presents to other nodes, and the authorities that they trust if their settings are the same.
#[derive(Debug)]
struct InterNodeTrust {
    key: Arc<CertifiedKey>,
    trust: TrustStore,
}

/// The identity in the certificate that this side presents.
#[derive(Debug, Clone, PartialEq, Eq)]
struct CertificateIdentity {
    subject: String,
    hosts: Vec<String>,
    /// The start and the end of the certificate's validity, in seconds since the epoch.
    valid_from: u64,
    expires_at: u64,
}

#[derive(Debug, PartialEq, Eq)]
struct ReloadAttempt {
    settings: TlsSettings,
    files: Vec<FileStamp>,
    /// The time for another attempt, if the certificate was refused before the start of its validity.
    retry_at: Option<u64>,
}

/// A file's path, and the metadata that changes when it is written, replaced or given other permissions. `None` if it is missing.
type FileStamp = (PathBuf, Option<(i64, i64, u64, u64)>);

/// The client's or the server's side, which builds a configuration of rustls from the stores' contents.
pub trait TlsSide: Sized {
    fn build(settings: &TlsSettings, read: StoreContents) -> Result<Self, TlsError>;
}

#[derive(derive_more::Debug)]
#[debug("Read({} keys)", keys.len())]
pub struct StoreContents {
    keys: Vec<Arc<CertifiedKey>>,
    /// `None` means that `ssl.*` names no trust store.
    trusted: Option<Vec<TrustedCertificate>>,
    lists: Arc<CrlSet>,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl<C: TlsSide> TlsEndpoint<C> {
    /// Reads the stores.
    pub fn open(settings: TlsSettings) -> Result<Self, TlsError> {
        let tried = Mutex::new(ReloadAttempt::now(&settings));
        let current = ArcSwap::from_pointee(load(settings)?);
        Ok(Self { current, tried })
    }

    /// Returns the configuration for the next connection.
    pub fn config(&self) -> Arc<C> {
        Arc::clone(&self.current.load().config)
    }

    /// Returns when the current certificate expires, in seconds since the epoch, or `None` without a certificate.
    pub fn expires_at(&self) -> Option<u64> {
        Some(self.current.load().identity.as_ref()?.expires_at)
    }

    /// Returns the earliest time at which an issuer has no current revocation list, in seconds since the epoch.
    pub fn lists_expire_at(&self) -> Option<u64> {
        self.current.load().lists_expire_at
    }

    pub fn settings(&self) -> TlsSettings {
        self.current.load().settings.clone()
    }

    /// Whether a reload is due: the settings or the files have changed since the last attempt, or a refused certificate has become valid.
    /// `now` is in seconds since the epoch, here and below.
    pub fn is_outdated(&self, settings: &TlsSettings, now: u64) -> bool {
        let tried = self.tried.lock();
        tried.settings != *settings
            || tried.files != file_stamps(settings)
            || tried.retry_at.is_some_and(|at| at <= now)
    }

    /// Checks that these settings could replace those in use, and changes nothing.
    pub fn check(&self, settings: TlsSettings, now: u64) -> Result<(), TlsError> {
        self.check_successor(&load(settings)?, now)
    }

    /// Loads these settings and their files for all later connections. After an error, the previous configuration stays in use.
    pub fn reload(&self, settings: TlsSettings, now: u64) -> Result<(), TlsError> {
        *self.tried.lock() = ReloadAttempt::now(&settings);
        let loaded = load(settings)?;
        if let Err(err) = self.check_successor(&loaded, now) {
            self.tried.lock().retry_at =
                loaded.identity.map(|it| it.valid_from).filter(|at| now < *at);
            return Err(err);
        }
        self.current.store(Arc::new(loaded));
        Ok(())
    }

    fn check_successor(&self, new: &LoadedConfig<C>, now: u64) -> Result<(), TlsError> {
        let old = self.current.load();
        check_identity(&old, new)?;
        check_trust(&old, new, now)
    }
}

impl ReloadAttempt {
    fn now(settings: &TlsSettings) -> Self {
        Self { files: file_stamps(settings), settings: settings.clone(), retry_at: None }
    }
}

impl TlsEndpoint<ServerConfig> {
    /// Returns the principal of a client with this chain, which is anonymous without one. An error, as when no rule matches, ends the
    /// connection.
    pub fn principal(&self, shown: Option<&[CertificateDer<'_>]>) -> Result<Principal, String> {
        let Some(leaf) = shown.and_then(<[_]>::first) else {
            return Ok(Principal::anonymous());
        };
        let certificate = Certificate::read(leaf).map_err(|err| err.to_string())?;
        let subject = certificate.subject();
        match self.current.load().settings.mapping.apply(&subject) {
            Some(name) => Ok(Principal::user(&name)),
            None => Err(format!("no rule of ssl.principal.mapping.rules fits {subject}")),
        }
    }

    /// Returns the principal of a client that presents this listener's own certificate, as other nodes with the same key store do.
    pub fn own_principal(&self) -> Option<Principal> {
        let current = self.current.load();
        let name = current.settings.mapping.apply(&current.identity.as_ref()?.subject)?;
        Some(Principal::user(&name))
    }
}

/// Refuses a certificate with another identity, as Kafka does: such a change is more likely a mistake than intended.
fn check_identity<C>(old: &LoadedConfig<C>, new: &LoadedConfig<C>) -> Result<(), TlsError> {
    const KEY: &str = "ssl.keystore.location";
    let (Some(before), Some(after)) = (&old.identity, &new.identity) else {
        return if old.identity == new.identity {
            Ok(())
        } else {
            Err(TlsError::of(KEY, "a key store can be added or removed only by a restart"))
        };
    };
    let (subject, hosts) = new.settings.may_change;
    if before.subject != after.subject && !subject {
        return Err(TlsError::of(
            KEY,
            format!(
                "the new certificate is for {}, and the one in use for {} (ssl.allow.dn.changes)",
                after.subject, before.subject
            ),
        ));
    }
    let missing: Vec<_> = before.hosts.iter().filter(|host| !after.hosts.contains(host)).collect();
    match missing.first() {
        Some(host) if !hosts => Err(TlsError::of(
            KEY,
            format!(
                "the new certificate is not for {host}, and the one in use is (ssl.allow.san.changes)"
            ),
        )),
        _ => Ok(()),
    }
}

/// Refuses a change after which the listener's trust store no longer accepts its own certificate, as Kafka does. Replication would end with
/// the next connection.
fn check_trust<C>(old: &LoadedConfig<C>, new: &LoadedConfig<C>, now: u64) -> Result<(), TlsError> {
    let refusal = |of: &LoadedConfig<C>| {
        let InterNodeTrust { key, trust } = of.to_nodes.as_ref()?;
        let (leaf, intermediates) = key.cert.split_first()?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        trust.check(leaf, intermediates, now).err()
    };
    let chain = |of: &LoadedConfig<C>| of.to_nodes.as_ref().map(|it| it.key.cert.clone());
    match (refusal(old), refusal(new)) {
        // A revocation list is accepted even if it revokes the certificate in use, because the revocation must take effect.
        (_, Some(why)) if revocation::is_revocation(&why) && chain(old) == chain(new) => Ok(()),
        (None, Some(why)) => Err(at(
            &new.settings.keystore,
            KEYSTORE,
            format!(
                "other nodes connect to this listener, and its own trust store refuses the certificate ({why}). If its authority is \
                 new, add that to ssl.truststore.location of all nodes first"
            ),
        )),
        _ => Ok(()),
    }
}

fn load<C: TlsSide>(settings: TlsSettings) -> Result<LoadedConfig<C>, TlsError> {
    let provider = Arc::new(provider(&settings)?);
    let mut keys = Vec::new();
    for key in keys_of(&settings)? {
        keys.push(Arc::new(certified(key, &settings, &provider)?));
    }
    let identity = match keys.first() {
        None => None,
        Some(key) => {
            let leaf = Certificate::read(&key.cert[0]);
            let leaf = leaf.map_err(|err| at(&settings.keystore, KEYSTORE, err.to_string()))?;
            Some(CertificateIdentity {
                subject: leaf.subject(),
                hosts: leaf.hosts(),
                valid_from: leaf.validity.0,
                expires_at: leaf.validity.1,
            })
        }
    };
    let versions = settings.versions.iter().map(|version| match version {
        TlsVersion::Tls12 => &version::TLS12,
        TlsVersion::Tls13 => &version::TLS13,
    });
    let read = StoreContents {
        keys,
        trusted: trusted(&settings.truststore, TRUSTSTORE)?,
        lists: Arc::new(revocation_lists(&settings)?),
        provider,
        versions: versions.collect(),
    };
    let shown = read.keys.first().filter(|_| settings.is_between_nodes);
    let to_nodes = match shown {
        None => None,
        Some(key) => Some(InterNodeTrust {
            key: Arc::clone(key),
            trust: trust_in_servers(&settings, &read)?,
        }),
    };
    Ok(LoadedConfig {
        to_nodes,
        lists_expire_at: read.lists.expire_at(),
        config: Arc::new(C::build(&settings, read)?),
        identity,
        settings,
    })
}

impl TlsSide for ServerConfig {
    fn build(settings: &TlsSettings, read: StoreContents) -> Result<Self, TlsError> {
        if read.keys.is_empty() {
            return Err(TlsError::of(
                "ssl.keystore.location",
                "it is not set, and a listener with TLS needs a key and a certificate",
            ));
        }
        let builder = ServerConfig::builder_with_provider(Arc::clone(&read.provider))
            .with_protocol_versions(&read.versions)
            .map_err(|err| TlsError::of("ssl.cipher.suites", err.to_string()))?;
        let builder = match settings.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            client_auth => {
                // A trust store is required. Java falls back to its default one, and so admits any certificate of a public authority.
                let trusted = read.trusted.ok_or_else(|| TlsError::of(
                    "ssl.truststore.location",
                    "it is not set, and certificates are requested from clients (ssl.client.auth): a store must say whose are accepted",
                ))?;
                let trust =
                    TrustStore::new(&trusted, &read.lists, KeyPurpose::Client, &read.provider)
                        .map_err(|why| TlsError::of(CRL_LOCATION, why))?;
                let clients = ClientVerifier::new(trust, client_auth == ClientAuth::Required)
                    .map_err(|why| at(&settings.truststore, TRUSTSTORE, why))?;
                builder.with_client_cert_verifier(Arc::new(clients))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(KeyResolver(read.keys)));
        // One session ticket is enough: a client uses only one, and each further ticket costs it a message.
        config.send_tls13_tickets = 1;
        Ok(config)
    }
}

impl TlsSide for ClientConfig {
    fn build(settings: &TlsSettings, read: StoreContents) -> Result<Self, TlsError> {
        let servers = ServerVerifier {
            trust: trust_in_servers(settings, &read)?,
            checks_hosts: settings.checks_hosts,
        };
        let builder = ClientConfig::builder_with_provider(read.provider)
            .with_protocol_versions(&read.versions)
            .map_err(|err| TlsError::of("ssl.cipher.suites", err.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(servers));
        Ok(if read.keys.is_empty() {
            builder.with_no_client_auth()
        } else {
            builder.with_client_cert_resolver(Arc::new(KeyResolver(read.keys)))
        })
    }
}

/// The keys of a key store. The first one whose signatures the peer can verify is presented.
#[derive(Debug)]
struct KeyResolver(Vec<Arc<CertifiedKey>>);

impl KeyResolver {
    fn first_for(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let mut keys = self.0.iter();
        keys.find(|key| key.key.choose_scheme(schemes).is_some()).cloned()
    }
}

impl ResolvesServerCert for KeyResolver {
    fn resolve(&self, client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.first_for(client_hello.signature_schemes())
    }
}

impl ResolvesClientCert for KeyResolver {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.first_for(schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

const KEYSTORE: ConfigKeys = ConfigKeys {
    location: "ssl.keystore.location",
    password: "ssl.keystore.password",
    inline: "ssl.keystore.certificate.chain",
};
pub(super) const TRUSTSTORE: ConfigKeys = ConfigKeys {
    location: "ssl.truststore.location",
    password: "ssl.truststore.password",
    inline: "ssl.truststore.certificates",
};
const DEFAULT_TRUST: ConfigKeys = ConfigKeys {
    location: DefaultTrust::LOCATION,
    password: DefaultTrust::PASSWORD,
    inline: DefaultTrust::LOCATION,
};
const CRL: ConfigKeys =
    ConfigKeys { location: CRL_LOCATION, password: CRL_LOCATION, inline: CRL_LOCATION };

#[derive(Clone, Copy)]
pub(super) struct ConfigKeys {
    location: &'static str,
    password: &'static str,
    inline: &'static str,
}

pub(super) fn keys_of(settings: &TlsSettings) -> Result<Vec<KeyAndChain>, TlsError> {
    let key_password = settings.key_password.as_ref().map(Secret::reveal);
    let flaw = |flaw| store_error(&settings.keystore, KEYSTORE, flaw);
    match &settings.keystore {
        StoreSource::None => Ok(Vec::new()),
        StoreSource::File { path, password } => {
            let files = key_files(path).into_iter().map(|it| read(&it, KEYSTORE));
            let bytes = files.collect::<Result<Vec<_>, _>>()?.join(&b'\n');
            let password = password.as_ref().map(Secret::reveal);
            if password.is_some() && store::StoreFormat::of(&bytes) == store::StoreFormat::Pem {
                return Err(TlsError::of(
                    KEYSTORE.password,
                    "SSL key store password cannot be specified with PEM format, only key password may be specified.",
                ));
            }
            store::keys(&bytes, password, key_password).map_err(flaw)
        }
        StoreSource::Inline { key, certificates } => {
            let key = key.as_ref().map_or("", Secret::reveal);
            let chain = certificates.reveal();
            let of_key = ConfigKeys { inline: "ssl.keystore.key", ..KEYSTORE };
            let key = store::pem::key(key, key_password);
            Ok(vec![KeyAndChain {
                key: key.map_err(|flaw| store_error(&settings.keystore, of_key, flaw))?,
                chain: store::pem::certificates(chain).map_err(flaw)?,
            }])
        }
    }
}

/// Returns the files of a key store. A directory is taken for a TLS secret of Kubernetes.
fn key_files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        vec![path.join("tls.key"), path.join("tls.crt")]
    } else {
        vec![path.to_owned()]
    }
}

/// Returns the certificates that servers are checked against: the trust store of `ssl.*`, else that of Java's properties, else the
/// system's.
fn trust_in_servers(settings: &TlsSettings, read: &StoreContents) -> Result<TrustStore, TlsError> {
    let trust = |store: &[TrustedCertificate]| {
        TrustStore::new(store, &read.lists, KeyPurpose::Server, &read.provider)
    };
    let trust = match &read.trusted {
        Some(own) => trust(own),
        None => trust(&default_trusted(settings)?.unwrap_or_else(common_authorities)),
    };
    trust.map_err(|why| TlsError::of(CRL_LOCATION, why))
}

fn revocation_lists(settings: &TlsSettings) -> Result<CrlSet, TlsError> {
    let mut lists = Vec::new();
    for path in &settings.crl_files {
        let source = StoreSource::File { path: path.clone(), password: None };
        let found = store::revocation_lists(&read(path, CRL)?);
        for der in found.map_err(|flaw| store_error(&source, CRL, flaw))? {
            lists.push(Crl::read(&der).map_err(|why| at(&source, CRL, why))?);
        }
    }
    Ok(CrlSet { lists, are_required: settings.requires_crls })
}

fn default_trusted(settings: &TlsSettings) -> Result<Option<Vec<TrustedCertificate>>, TlsError> {
    check_type(DefaultTrust::TYPE, &settings.default_trust.kind)?;
    trusted(&settings.default_trust.source, DEFAULT_TRUST)
}

pub(super) fn trusted(
    source: &StoreSource,
    keywords: ConfigKeys,
) -> Result<Option<Vec<TrustedCertificate>>, TlsError> {
    let trusted = match source {
        StoreSource::None => return Ok(None),
        StoreSource::File { path, password } => {
            let password = password.as_ref().map(Secret::reveal);
            store::trusted(&read(path, keywords)?, password)
        }
        StoreSource::Inline { certificates, .. } => {
            store::trusted(certificates.reveal().as_bytes(), None)
        }
    };
    trusted.map(Some).map_err(|flaw| store_error(source, keywords, flaw))
}

fn certified(
    key: KeyAndChain,
    settings: &TlsSettings,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, TlsError> {
    let unusable = |why: String| at(&settings.keystore, KEYSTORE, why);
    let leaf = Certificate::read(&key.chain[0]).map_err(|err| unusable(err.to_string()))?;
    let signing = signing_key(key.key, &leaf.key, provider).map_err(|_| {
        unusable("its private key cannot be used: it must be an RSA key of 2048 bits or more, or an EC key; DSA is not served".to_owned())
    })?;
    let Some(signing) = signing else {
        return Err(unusable(format!(
            "the private key does not belong to the first certificate, {}",
            leaf.subject()
        )));
    };
    Ok(CertifiedKey::new(key.chain, signing))
}

/// Returns the system's public authorities, or none if this machine has no list.
fn common_authorities() -> Vec<TrustedCertificate> {
    let mut found = COMMON_AUTHORITIES.iter().filter_map(|path| fs::read(path).ok());
    let list = found.find_map(|bytes| store::trusted(&bytes, None).ok());
    list.unwrap_or_default()
}

fn read(path: &Path, keywords: ConfigKeys) -> Result<Vec<u8>, TlsError> {
    let failed = |err: io::Error| TlsError {
        key: keywords.location,
        file: Some(path.to_owned()),
        reason: format!("it cannot be read: {err}"),
    };
    let size = fs::metadata(path).map_err(failed)?.len();
    if STORE_MAX < size {
        return Err(failed(io::Error::other(format!("{size} bytes are too many for a store"))));
    }
    fs::read(path).map_err(failed)
}

fn at(source: &StoreSource, keywords: ConfigKeys, reason: String) -> TlsError {
    match source {
        StoreSource::File { path, .. } => {
            TlsError { key: keywords.location, file: Some(path.clone()), reason }
        }
        _ => TlsError::of(keywords.inline, reason),
    }
}

fn store_error(source: &StoreSource, keywords: ConfigKeys, flaw: StoreError) -> TlsError {
    let (key, reason) = match flaw {
        StoreError::Damaged(reason) => return at(source, keywords, reason),
        StoreError::Password => (keywords.password, "the store's password is wrong"),
        StoreError::NoPassword => {
            (keywords.password, "it is not set, and the store has a password")
        }
        StoreError::KeyPassword => ("ssl.key.password", "the password of the private key is wrong"),
        StoreError::NoKeyPassword => {
            ("ssl.key.password", "it is not set, and the private key has a password")
        }
    };
    TlsError { key, ..at(source, keywords, reason.to_owned()) }
}

fn file_stamps(settings: &TlsSettings) -> Vec<FileStamp> {
    let path = |source: &StoreSource| match source {
        StoreSource::File { path, .. } => Some(path.clone()),
        _ => None,
    };
    let keys = path(&settings.keystore).map_or(Vec::new(), |it| key_files(&it));
    let trusted = [&settings.truststore, &settings.default_trust.source];
    let trusted = trusted.into_iter().filter_map(path);
    let files = trusted.chain(keys).chain(settings.crl_files.clone());
    let seen = files.map(|path| {
        let state = fs::metadata(&path).ok();
        let state = state.map(|it| (it.ctime(), it.ctime_nsec(), it.ino(), it.size()));
        (path, state)
    });
    seen.collect()
}
