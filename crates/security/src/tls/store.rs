//! Key stores and trust stores, as keytool and openssl write them. The first bytes decide a file's format, whatever its name and
//! `ssl.keystore.type` are: Java opens JKS and PKCS12 under either type, and people rely on it.

mod jks;
pub(super) mod pem;
mod sealed;

use p12_keystore::{KeyStore, KeyStoreEntry, Pkcs12Archive, Pkcs12ImportPolicy};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};

use super::{
    certificate::KeyPurpose,
    der::{DerReader, SEQUENCE},
};

/// A private key and its certificates, the holder's first.
pub(super) struct KeyAndChain {
    pub(super) key: PrivateKeyDer<'static>,
    pub(super) chain: Vec<CertificateDer<'static>>,
}

pub(super) struct TrustedCertificate {
    pub(super) der: CertificateDer<'static>,
    /// The purposes for which the store marks the certificate as not trusted.
    pub(super) rejected: Vec<KeyPurpose>,
}

impl From<Vec<u8>> for TrustedCertificate {
    fn from(der: Vec<u8>) -> Self {
        Self { der: der.into(), rejected: Vec::new() }
    }
}

/// Why a store cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StoreError {
    /// The password of the store is wrong.
    Password,
    NoPassword,
    /// The password of the key is wrong.
    KeyPassword,
    NoKeyPassword,
    Damaged(String),
}

/// The entries of a JKS store.
#[derive(Default)]
struct OpenedStore {
    keys: Vec<KeyEntry>,
    trusted: Vec<Vec<u8>>,
}

struct KeyEntry {
    /// The private key in PKCS#8.
    key: Vec<u8>,
    chain: Vec<Vec<u8>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StoreFormat {
    Jks,
    Pkcs12,
    Pem,
}

impl StoreFormat {
    pub(super) fn of(bytes: &[u8]) -> Self {
        // PKCS12 is recognized by its version field. Its first byte, the tag of a sequence, is `0` as text, and may begin a PEM file too.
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

/// Returns the keys of a store. Fails if it has none.
pub(super) fn keys(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<Vec<KeyAndChain>, StoreError> {
    let entries = match StoreFormat::of(bytes) {
        StoreFormat::Pem => {
            let text = text(bytes)?;
            return Ok(vec![KeyAndChain {
                key: pem::key(&text, key_password)?,
                chain: pem::certificates(&text)?,
            }]);
        }
        StoreFormat::Jks => {
            let password = password.ok_or(StoreError::NoPassword)?;
            jks::read(bytes, Some(password), key_password.or(Some(password)))?.keys
        }
        StoreFormat::Pkcs12 => {
            let store = KeyStore::from_pkcs12(
                bytes,
                password.unwrap_or_default(),
                Pkcs12ImportPolicy::Strict,
            );
            let store = store.map_err(|err| pkcs12_error(&err, password))?;
            let entry = |entry: &KeyStoreEntry| match entry {
                KeyStoreEntry::PrivateKeyChain(chain) => Some(KeyEntry {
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
        Err(StoreError::Damaged("there is no private key with a certificate in it".to_owned()))
    } else {
        Ok(keys)
    }
}

/// Returns the trusted certificates of a store. Of a key's chain, Java trusts the first certificate, and not its authorities.
pub(super) fn trusted(
    bytes: &[u8],
    password: Option<&str>,
) -> Result<Vec<TrustedCertificate>, StoreError> {
    let certificates = match StoreFormat::of(bytes) {
        StoreFormat::Pem => return pem::trusted(&text(bytes)?),
        StoreFormat::Jks => jks::read(bytes, password, None)?.trusted,
        StoreFormat::Pkcs12 => {
            // This is more lenient than Java, which finds a PKCS12 trust store empty if it has no password, or if openssl has made it.
            let archive = Pkcs12Archive::from_pkcs12(bytes, password.unwrap_or_default());
            let archive = archive.map_err(|err| pkcs12_error(&err, password))?;
            let certificates = archive
                .certs
                .iter()
                .filter(|it| it.trusted || it.local_key_id.is_some() || archive.keys.is_empty());
            certificates.map(|it| it.cert.as_der().to_vec()).collect()
        }
    };
    if certificates.is_empty() {
        Err(StoreError::Damaged("there is no certificate in it that is to be trusted".to_owned()))
    } else {
        Ok(certificates.into_iter().map(TrustedCertificate::from).collect())
    }
}

/// Returns the certificate revocation lists in a file, which is PEM or DER. Fails if it has none.
pub(super) fn revocation_lists(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    let der = DerReader(bytes).all(|it| (it.tag == SEQUENCE).then(|| it.encoded.to_vec()));
    match (der.filter(|lists| !lists.is_empty()), text(bytes)) {
        (Some(lists), _) => Ok(lists),
        (None, Ok(text)) => pem::revocation_lists(&text),
        (None, Err(_)) => Err(StoreError::Damaged(
            "it has no complete certificate revocation list in PEM or DER".to_owned(),
        )),
    }
}

/// Returns the ASCII characters of a PEM file. Other bytes belong to comments, to byte order marks, or are the zeros of UTF-16.
fn text(bytes: &[u8]) -> Result<String, StoreError> {
    let ascii = bytes.iter().filter(|byte| matches!(byte, 1..=0x7f));
    let text: String = ascii.copied().map(char::from).collect();
    let text = text.contains("-----BEGIN ").then_some(text);
    text.ok_or_else(|| {
        StoreError::Damaged("it is no JKS store, no PKCS12 store and no PEM file".to_owned())
    })
}

fn pkcs12_error(err: &p12_keystore::error::Error, password: Option<&str>) -> StoreError {
    match err {
        p12_keystore::error::Error::MacError(_) if password.is_none() => StoreError::NoPassword,
        p12_keystore::error::Error::MacError(_) => StoreError::Password,
        err => StoreError::Damaged(format!("it cannot be read as a PKCS12 store: {err}")),
    }
}
