//! Key stores and trust stores, as keytool and openssl write them. The first bytes say what a file is, whatever its name and
//! `ssl.keystore.type` are: Java opens both of its formats under either name, and people rely on it.

mod jks;
pub(super) mod pem;
mod sealed;

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{
    certificate::Purpose,
    der::{Reader, SEQUENCE},
};

/// A private key and its certificates, the holder's first.
pub(super) struct KeyAndChain {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

/// A certificate of a trust store.
pub(super) struct TrustedCertificate {
    pub(super) der: CertificateDer<'static>,
    /// The purposes for which the store says that it does not count.
    pub(super) rejected: Vec<Purpose>,
}

impl From<Vec<u8>> for TrustedCertificate {
    fn from(der: Vec<u8>) -> Self {
        Self { der: der.into(), rejected: Vec::new() }
    }
}

/// Why a store cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// The password of the store is wrong.
    Password,
    NoPassword,
    /// The password of the key is wrong.
    KeyPassword,
    NoKeyPassword,
    Damaged(String),
}

/// A store of Java's, opened.
#[derive(Default)]
struct OpenedStore {
    keys: Vec<Entry>,
    trusted: Vec<Vec<u8>>,
}

struct Entry {
    /// PKCS#8.
    key: Vec<u8>,
    chain: Vec<Vec<u8>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Jks,
    Pkcs12,
    Pem,
}

impl Format {
    pub(super) fn of(bytes: &[u8]) -> Self {
        // As text the first byte is `0`, with which a title may begin. In PKCS12 a length and the version follow.
        const VERSION: [u8; 3] = [2, 1, 3];
        match bytes {
            bytes if bytes.starts_with(&jks::MAGIC) => Self::Jks,
            [SEQUENCE, rest @ ..] if rest.windows(3).take(6).any(|it| it == VERSION) => {
                Self::Pkcs12
            }
            _ => Self::Pem,
        }
    }
}

/// The keys of a store. There is at least one.
pub(super) fn keys(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<KeyAndChain>, Flaw> {
    let entries = match Format::of(bytes) {
        Format::Pem => {
            let text = text(bytes)?;
            return Ok(vec![KeyAndChain {
                key: pem::key(&text, key_password)?,
                chain: pem::certificates(&text)?,
            }]);
        }
        Format::Jks => {
            let password = password.ok_or(Flaw::NoPassword)?;
            jks::read(bytes, Some(password), key_password.or(Some(password)))?.keys
        }
        Format::Pkcs12 => {
            let store = KeyStore::from_pkcs12(
                bytes,
                password.unwrap_or_default(),
                Pkcs12ImportPolicy::Strict,
            );
            let store = store.map_err(|err| pkcs12_flaw(&err, password))?;
            let entry = |entry: &KeyStoreEntry| match entry {
                KeyStoreEntry::PrivateKeyChain(chain) => Some(Entry {
                    key: chain.key().as_der().to_vec(),
                    chain: chain.certs().iter().map(|it| it.as_der().to_vec()).collect(),
                }),
                _ => None,
            };
            store.entries().filter_map(|(_, it)| entry(it)).collect()
        }
    };
    let keys = entries.into_iter().filter(|entry| !entry.chain.is_empty());
    let keys: Vec<_> = keys
        .map(|entry| KeyAndChain {
            key: PrivatePkcs8KeyDer::from(entry.key).into(),
            chain: entry.chain.into_iter().map(CertificateDer::from).collect(),
        })
        .collect();
    if keys.is_empty() {
        Err(Flaw::Damaged("there is no private key with a certificate in it".to_owned()))
    } else {
        Ok(keys)
    }
}

/// The certificates that a store says are to be trusted. Of a key's chain Java trusts the first certificate, and not its
/// authorities.
pub(super) fn trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<TrustedCertificate>, Flaw> {
    let certificates = match Format::of(bytes) {
        Format::Pem => return pem::trusted(&text(bytes)?),
        Format::Jks => jks::read(bytes, password, None)?.trusted,
        Format::Pkcs12 => {
            // Java finds such a store empty if it has no password, or if openssl has made it.
            let archive = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default());
            let archive = archive.map_err(|err| pkcs12_flaw(&err, password))?;
            let certificates = archive
                .certs
                .iter()
                .filter(|it| it.trusted || it.local_key_id.is_some() || archive.keys.is_empty());
            certificates.map(|it| it.cert.as_der().to_vec()).collect()
        }
    };
    if certificates.is_empty() {
        Err(Flaw::Damaged("there is no certificate in it that is to be trusted".to_owned()))
    } else {
        Ok(certificates.into_iter().map(TrustedCertificate::from).collect())
    }
}

/// The certificate revocation lists in a file, which is PEM or DER. There is at least one.
pub(super) fn revocation_lists(bytes: &[u8]) -> Result<Vec<Vec<u8>>, Flaw> {
    let der = Reader(bytes).all(|it| (it.tag == SEQUENCE).then(|| it.encoded.to_vec()));
    match (der.filter(|lists| !lists.is_empty()), text(bytes)) {
        (Some(lists), _) => Ok(lists),
        (None, Ok(text)) => pem::revocation_lists(&text),
        (None, Err(_)) => Err(Flaw::Damaged(
            "it has no complete certificate revocation list in PEM or DER".to_owned(),
        )),
    }
}

/// PEM is ASCII. Other bytes belong to comments in any encoding, to byte order marks, or are the zeros of UTF-16.
fn text(bytes: &[u8]) -> Result<String, Flaw> {
    let ascii = bytes.iter().filter(|byte| matches!(byte, 1..=0x7f));
    let text: String = ascii.copied().map(char::from).collect();
    let text = text.contains("-----BEGIN ").then_some(text);
    text.ok_or_else(|| {
        Flaw::Damaged("it is no JKS store, no PKCS12 store and no PEM file".to_owned())
    })
}

fn pkcs12_flaw(err: &p12_keystore::error::Error, password: Option<&str>) -> Flaw {
    match err {
        p12_keystore::error::Error::MacError(_) if password.is_none() => Flaw::NoPassword,
        p12_keystore::error::Error::MacError(_) => Flaw::Password,
        err => Flaw::Damaged(format!("it cannot be read as a PKCS12 store: {err}")),
    }
}
