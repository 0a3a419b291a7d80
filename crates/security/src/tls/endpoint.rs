//! One side of TLS connections: the stores, read, and what is exchanged when they change.

use std::{
    fmt, fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use arc_swap::ArcSwap;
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
    Error,
    certificate::{Certificate, Purpose},
    provider::provider,
    revocation::{self, List, Lists},
    settings::{CRL_LOCATION, ClientAuth, DefaultTrust, Settings, Source, Version, check_type},
    signature::signing_key,
    store::{self, Flaw, KeyAndChain, TrustedCertificate},
    trust::{Clients, Servers, Trust},
};
use crate::{principal::Principal, sasl::Secret};

/// The paths at which operating systems keep the public certificate authorities.
const COMMON_AUTHORITIES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// More than any store has.
const STORE_MAX: u64 = 64 << 20;

/// The TLS configuration that a listener or a client uses.
#[derive(Debug)]
pub struct Endpoint<C> {
    current: ArcSwap<Current<C>>,
    /// The last attempt to load the stores, whether they could be used or not.
    tried: Mutex<ReloadAttempt>,
}

#[derive(Debug)]
struct Current<C> {
    settings: Settings,
    config: Arc<C>,
    identity: Option<Identity>,
    lists_expire_at: Option<u64>,
    /// The certificate and the trust of a listener between nodes.
    to_nodes: Option<ToNodes>,
}

/// The certificate that this node presents to other nodes, and the authorities that they trust if their settings are the same.
#[derive(Debug)]
struct ToNodes {
    key: Arc<CertifiedKey>,
    trust: Trust,
}

/// The identity in the certificate that this side presents.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Identity {
    subject: String,
    hosts: Vec<String>,
    /// In seconds since the epoch.
    begins_at: u64,
    ends_at: u64,
}

#[derive(Debug, PartialEq, Eq)]
struct ReloadAttempt {
    settings: Settings,
    files: Vec<FileStamp>,
    /// When the certificate that was refused becomes valid.
    again_at: Option<u64>,
}

/// A file's path, and the metadata that changes when it is written, replaced or given other permissions. `None` if it is missing.
type FileStamp = (PathBuf, Option<(i64, i64, u64, u64)>);

/// The client's or the server's side, which builds a configuration of rustls from the stores' contents.
pub trait Side: Sized {
    fn build(settings: &Settings, read: StoreContents) -> Result<Self, Error>;
}

/// The stores' contents.
pub struct StoreContents {
    keys: Vec<Arc<CertifiedKey>>,
    /// `None`: `ssl.*` names no trust store.
    trusted: Option<Vec<TrustedCertificate>>,
    lists: Arc<Lists>,
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
}

impl<C: Side> Endpoint<C> {
    /// Reads the stores.
    pub fn open(settings: Settings) -> Result<Self, Error> {
        let tried = Mutex::new(ReloadAttempt::now(&settings));
        let current = ArcSwap::from_pointee(load(settings)?);
        Ok(Self { current, tried })
    }

    /// Returns the configuration for the next connection.
    pub fn config(&self) -> Arc<C> {
        Arc::clone(&self.current.load().config)
    }

    /// When the certificate ends that is shown now, in seconds since the epoch.
    pub fn ends_at(&self) -> Option<u64> {
        Some(self.current.load().identity.as_ref()?.ends_at)
    }

    /// When the first of the revocation lists in use expires, in seconds since the epoch.
    pub fn lists_expire_at(&self) -> Option<u64> {
        self.current.load().lists_expire_at
    }

    /// Those in use.
    pub fn settings(&self) -> Settings {
        self.current.load().settings.clone()
    }

    /// Are these other settings than those that were last tried, or have the files changed since? Or has a certificate become valid
    /// that was refused? `now` is in seconds since the epoch, here and below.
    pub fn is_outdated(&self, settings: &Settings, now: u64) -> bool {
        let tried = self.tried();
        tried.settings != *settings
            || tried.files != look_at(settings)
            || tried.again_at.is_some_and(|at| at <= now)
    }

    /// Could these settings take the place of those in use?
    pub fn check(&self, settings: Settings, now: u64) -> Result<(), Error> {
        self.check_successor(&load(settings)?, now)
    }

    /// Later connections use these settings, and the files as they are now. If they cannot be used, everything stays as it is.
    pub fn exchange(&self, settings: Settings, now: u64) -> Result<(), Error> {
        *self.tried() = ReloadAttempt::now(&settings);
        let loaded = load(settings)?;
        if let Err(err) = self.check_successor(&loaded, now) {
            self.tried().again_at = loaded.identity.map(|it| it.begins_at).filter(|at| now < *at);
            return Err(err);
        }
        self.current.store(Arc::new(loaded));
        Ok(())
    }

    fn check_successor(&self, new: &Current<C>, now: u64) -> Result<(), Error> {
        let old = self.current.load();
        check_identity(&old, new)?;
        check_trust(&old, new, now)
    }

    fn tried(&self) -> MutexGuard<'_, ReloadAttempt> {
        self.tried.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ReloadAttempt {
    fn now(settings: &Settings) -> Self {
        Self { files: look_at(settings), settings: settings.clone(), again_at: None }
    }
}

impl Endpoint<ServerConfig> {
    /// Returns the principal of a client that has shown this certificate, or none. An error ends the connection: no rule fits.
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

    /// Returns the principal of a client that shows this listener's own certificate, as other nodes with the same key store do.
    pub fn own_principal(&self) -> Option<Principal> {
        let current = self.current.load();
        let name = current.settings.mapping.apply(&current.identity.as_ref()?.subject)?;
        Some(Principal::user(&name))
    }
}

/// Refuses a certificate with another identity, as Kafka does: such a change is more likely a mistake than intended.
fn check_identity<C>(old: &Current<C>, new: &Current<C>) -> Result<(), Error> {
    const KEY: &str = "ssl.keystore.location";
    let (Some(before), Some(after)) = (&old.identity, &new.identity) else {
        return if old.identity == new.identity {
            Ok(())
        } else {
            Err(Error::of(KEY, "a key store can be added or removed only by a restart"))
        };
    };
    let (subject, hosts) = new.settings.may_change;
    if before.subject != after.subject && !subject {
        return Err(Error::of(
            KEY,
            format!(
                "the new certificate is for {}, and the one in use for {} (ssl.allow.dn.changes)",
                after.subject, before.subject
            ),
        ));
    }
    let missing: Vec<_> = before.hosts.iter().filter(|host| !after.hosts.contains(host)).collect();
    match missing.first() {
        Some(host) if !hosts => Err(Error::of(
            KEY,
            format!(
                "the new certificate is not for {host}, and the one in use is (ssl.allow.san.changes)"
            ),
        )),
        _ => Ok(()),
    }
}

/// Nodes that have accepted their own certificate must go on doing so, or replication ends with the next connection. Kafka checks
/// the same.
fn check_trust<C>(old: &Current<C>, new: &Current<C>, now: u64) -> Result<(), Error> {
    let refusal = |of: &Current<C>| {
        let ToNodes { key, trust } = of.to_nodes.as_ref()?;
        let (leaf, intermediates) = key.cert.split_first()?;
        let now = UnixTime::since_unix_epoch(Duration::from_secs(now));
        trust.check(leaf, intermediates, now).err()
    };
    let chain = |of: &Current<C>| of.to_nodes.as_ref().map(|it| it.key.cert.clone());
    match (refusal(old), refusal(new)) {
        // A list that revokes the certificate in use must take effect all the same.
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

fn load<C: Side>(settings: Settings) -> Result<Current<C>, Error> {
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
            Some(Identity {
                subject: leaf.subject(),
                hosts: leaf.hosts(),
                begins_at: leaf.validity.0,
                ends_at: leaf.validity.1,
            })
        }
    };
    let versions = settings.versions.iter().map(|version| match version {
        Version::Tls12 => &version::TLS12,
        Version::Tls13 => &version::TLS13,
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
        Some(key) => {
            Some(ToNodes { key: Arc::clone(key), trust: trust_in_servers(&settings, &read)? })
        }
    };
    Ok(Current {
        to_nodes,
        lists_expire_at: read.lists.expire_at(),
        config: Arc::new(C::build(&settings, read)?),
        identity,
        settings,
    })
}

impl Side for ServerConfig {
    fn build(settings: &Settings, read: StoreContents) -> Result<Self, Error> {
        if read.keys.is_empty() {
            return Err(Error::of(
                "ssl.keystore.location",
                "it is not set, and a listener with TLS needs a key and a certificate",
            ));
        }
        let builder = ServerConfig::builder_with_provider(Arc::clone(&read.provider))
            .with_protocol_versions(&read.versions)
            .map_err(|err| Error::of("ssl.cipher.suites", err.to_string()))?;
        let builder = match settings.client_auth {
            ClientAuth::None => builder.with_no_client_auth(),
            client_auth => {
                // Java falls back to its default trust store, and then admits every client that has a certificate of a public authority.
                let trusted = read.trusted.ok_or_else(|| Error::of(
                    "ssl.truststore.location",
                    "it is not set, and certificates are requested from clients (ssl.client.auth): a store must say whose are accepted",
                ))?;
                let trust = Trust::new(&trusted, &read.lists, Purpose::Client, &read.provider)
                    .map_err(|why| Error::of(CRL_LOCATION, why))?;
                let clients = Clients::new(trust, client_auth == ClientAuth::Required)
                    .map_err(|why| at(&settings.truststore, TRUSTSTORE, why))?;
                builder.with_client_cert_verifier(Arc::new(clients))
            }
        };
        let mut config = builder.with_cert_resolver(Arc::new(Keys(read.keys)));
        // Each costs the client a message, and it uses one.
        config.send_tls13_tickets = 1;
        Ok(config)
    }
}

impl Side for ClientConfig {
    fn build(settings: &Settings, read: StoreContents) -> Result<Self, Error> {
        let servers = Servers {
            trust: trust_in_servers(settings, &read)?,
            checks_hosts: settings.checks_hosts,
        };
        let builder = ClientConfig::builder_with_provider(read.provider)
            .with_protocol_versions(&read.versions)
            .map_err(|err| Error::of("ssl.cipher.suites", err.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(servers));
        Ok(if read.keys.is_empty() {
            builder.with_no_client_auth()
        } else {
            builder.with_client_cert_resolver(Arc::new(Keys(read.keys)))
        })
    }
}

/// The first key that the other side can check is shown.
#[derive(Debug)]
struct Keys(Vec<Arc<CertifiedKey>>);

impl Keys {
    fn first_for(&self, schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let mut keys = self.0.iter();
        keys.find(|key| key.key.choose_scheme(schemes).is_some()).cloned()
    }
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.first_for(client_hello.signature_schemes())
    }
}

impl ResolvesClientCert for Keys {
    fn resolve(&self, _: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.first_for(schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}

const KEYSTORE: Keywords = Keywords {
    location: "ssl.keystore.location",
    password: "ssl.keystore.password",
    inline: "ssl.keystore.certificate.chain",
};
pub(super) const TRUSTSTORE: Keywords = Keywords {
    location: "ssl.truststore.location",
    password: "ssl.truststore.password",
    inline: "ssl.truststore.certificates",
};
const DEFAULT_TRUST: Keywords = Keywords {
    location: DefaultTrust::LOCATION,
    password: DefaultTrust::PASSWORD,
    inline: DefaultTrust::LOCATION,
};
const CRL: Keywords =
    Keywords { location: CRL_LOCATION, password: CRL_LOCATION, inline: CRL_LOCATION };

#[derive(Clone, Copy)]
pub(super) struct Keywords {
    location: &'static str,
    password: &'static str,
    inline: &'static str,
}

pub(super) fn keys_of(settings: &Settings) -> Result<Vec<KeyAndChain>, Error> {
    let key_password = settings.key_password.as_ref().map(Secret::reveal);
    let flaw = |flaw| flawed(&settings.keystore, KEYSTORE, flaw);
    match &settings.keystore {
        Source::None => Ok(Vec::new()),
        Source::File { path, password } => {
            let files = key_files(path).into_iter().map(|it| read(&it, KEYSTORE));
            let bytes = files.collect::<Result<Vec<_>, _>>()?.join(&b'\n');
            let password = password.as_ref().map(Secret::reveal);
            if password.is_some() && store::Format::of(&bytes) == store::Format::Pem {
                return Err(Error::of(
                    KEYSTORE.password,
                    "SSL key store password cannot be specified with PEM format, only key password may be specified.",
                ));
            }
            store::keys(&bytes, password, key_password).map_err(flaw)
        }
        Source::Inline { key, certificates } => {
            let key = key.as_ref().map_or("", Secret::reveal);
            let chain = certificates.reveal();
            let of_key = Keywords { inline: "ssl.keystore.key", ..KEYSTORE };
            let key = store::pem::key(key, key_password);
            Ok(vec![KeyAndChain {
                key: key.map_err(|flaw| flawed(&settings.keystore, of_key, flaw))?,
                chain: store::pem::certificates(chain).map_err(flaw)?,
            }])
        }
    }
}

/// The files of a key store. A directory is a TLS secret of Kubernetes.
fn key_files(path: &Path) -> Vec<PathBuf> {
    if path.is_dir() {
        vec![path.join("tls.key"), path.join("tls.crt")]
    } else {
        vec![path.to_owned()]
    }
}

/// The trust store of `ssl.*`, else that of Java's properties, else the system's.
fn trust_in_servers(settings: &Settings, read: &StoreContents) -> Result<Trust, Error> {
    let trust = |store: &[TrustedCertificate]| {
        Trust::new(store, &read.lists, Purpose::Server, &read.provider)
    };
    let trust = match &read.trusted {
        Some(own) => trust(own),
        None => trust(&default_trusted(settings)?.unwrap_or_else(common_authorities)),
    };
    trust.map_err(|why| Error::of(CRL_LOCATION, why))
}

fn revocation_lists(settings: &Settings) -> Result<Lists, Error> {
    let mut lists = Vec::new();
    for path in &settings.crl_files {
        let source = Source::File { path: path.clone(), password: None };
        let found = store::revocation_lists(&read(path, CRL)?);
        for der in found.map_err(|flaw| flawed(&source, CRL, flaw))? {
            lists.push(List::read(&der).map_err(|why| at(&source, CRL, why))?);
        }
    }
    Ok(Lists { lists, are_required: settings.requires_crls })
}

fn default_trusted(settings: &Settings) -> Result<Option<Vec<TrustedCertificate>>, Error> {
    check_type(DefaultTrust::TYPE, &settings.default_trust.kind)?;
    trusted(&settings.default_trust.source, DEFAULT_TRUST)
}

pub(super) fn trusted(
    source: &Source,
    keywords: Keywords,
) -> Result<Option<Vec<TrustedCertificate>>, Error> {
    let trusted = match source {
        Source::None => return Ok(None),
        Source::File { path, password } => {
            let password = password.as_ref().map(Secret::reveal);
            store::trusted(&read(path, keywords)?, password)
        }
        Source::Inline { certificates, .. } => {
            store::trusted(certificates.reveal().as_bytes(), None)
        }
    };
    trusted.map(Some).map_err(|flaw| flawed(source, keywords, flaw))
}

fn certified(
    key: KeyAndChain,
    settings: &Settings,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, Error> {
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

fn read(path: &Path, keywords: Keywords) -> Result<Vec<u8>, Error> {
    let failed = |err: io::Error| Error {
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

fn at(source: &Source, keywords: Keywords, reason: String) -> Error {
    match source {
        Source::File { path, .. } => {
            Error { key: keywords.location, file: Some(path.clone()), reason }
        }
        _ => Error::of(keywords.inline, reason),
    }
}

fn flawed(source: &Source, keywords: Keywords, flaw: Flaw) -> Error {
    let (key, reason) = match flaw {
        Flaw::Damaged(reason) => return at(source, keywords, reason),
        Flaw::Password => (keywords.password, "the store's password is wrong"),
        Flaw::NoPassword => (keywords.password, "it is not set, and the store has a password"),
        Flaw::KeyPassword => ("ssl.key.password", "the password of the private key is wrong"),
        Flaw::NoKeyPassword => {
            ("ssl.key.password", "it is not set, and the private key has a password")
        }
    };
    Error { key, ..at(source, keywords, reason.to_owned()) }
}

fn look_at(settings: &Settings) -> Vec<FileStamp> {
    let path = |source: &Source| match source {
        Source::File { path, .. } => Some(path.clone()),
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

impl fmt::Debug for StoreContents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Read({} keys)", self.keys.len())
    }
}
