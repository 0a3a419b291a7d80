//! PEM: keys and certificates as text, in files or in the settings themselves.
//!
//! Libraries expect lines, and quote them in their errors. In a setting the whole key is one line, so the sections are found here.

use base64::{Engine, engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};
use x509_cert::der::{Decode, Tag, TagNumber, Tagged, asn1::AnyRef};

use super::{StoreError, TrustedCertificate, sealed};
use crate::tls::certificate::KeyPurpose;

struct PemSection<'a> {
    /// The section's number, counted from 1, without the sections that are commented out.
    number: usize,
    label: &'a str,
    body: &'a str,
}

/// Returns the private key in a text. Apache Kafka takes only PKCS#8, but the formats of older openssl commands are accepted too.
pub(crate) fn key(
    text: &str,
    password: Option<&str>,
) -> Result<PrivateKeyDer<'static>, StoreError> {
    let text = without_comments(text);
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(StoreError::Damaged(
            "its key is encrypted in the old way of openssl; `openssl pkcs8 -topk8` writes it anew"
                .to_owned(),
        ));
    }
    let mut keys = Vec::new();
    for section in sections(&text)? {
        keys.push(match section.label {
            "PRIVATE KEY" => PrivatePkcs8KeyDer::from(section.der()?).into(),
            "RSA PRIVATE KEY" => PrivatePkcs1KeyDer::from(section.der()?).into(),
            "EC PRIVATE KEY" => PrivateSec1KeyDer::from(section.der()?).into(),
            "ENCRYPTED PRIVATE KEY" => {
                sealed::open(&section.der()?, password.ok_or(StoreError::NoKeyPassword)?)?.into()
            }
            _ => continue,
        });
    }
    match keys.len() {
        0 => Err(StoreError::Damaged("there is no private key in it".to_owned())),
        1 => Ok(keys.remove(0)),
        count => Err(StoreError::Damaged(format!(
            "there are {count} private keys in it, and one is expected"
        ))),
    }
}

/// Returns the certificates in a text. Fails if it has none.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    Ok(trusted(text)?.into_iter().map(|it| it.der).collect())
}

/// Returns the certificates in a text, with openssl's trust settings. Fails if it has none.
pub(super) fn trusted(text: &str) -> Result<Vec<TrustedCertificate>, StoreError> {
    let text = without_comments(text);
    let mut certificates = Vec::new();
    for section in sections(&text)? {
        if let "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" = section.label {
            let why = || format!("its PEM section number {} is no certificate", section.number);
            let read = with_rejections(&section.der()?);
            certificates.push(read.ok_or_else(|| StoreError::Damaged(why()))?);
        }
    }
    if certificates.is_empty() {
        Err(StoreError::Damaged("there is no certificate in it".to_owned()))
    } else {
        Ok(certificates)
    }
}

/// Returns the certificate revocation lists in a text. Fails if it has none.
pub(super) fn revocation_lists(text: &str) -> Result<Vec<Vec<u8>>, StoreError> {
    let text = without_comments(text);
    let mut lists = sections(&text)?;
    lists.retain(|it| matches!(it.label, "X509 CRL" | "CRL"));
    if lists.is_empty() {
        Err(StoreError::Damaged("there is no PEM section X509 CRL in it".to_owned()))
    } else {
        lists.iter().map(PemSection::der).collect()
    }
}

/// openssl's `-addtrust` and `-addreject` append a sequence to the certificate. Its plain list has the only trusted purposes, and
/// its field 0 the rejected ones.
fn with_rejections(der: &[u8]) -> Option<TrustedCertificate> {
    const REJECTED: Tag = Tag::ContextSpecific { constructed: true, number: TagNumber(0) };
    let (_, appended) = AnyRef::from_der_partial(der).ok()?;
    let mut trusted = TrustedCertificate::from(der[..der.len() - appended.len()].to_vec());
    if !appended.is_empty() {
        let fields = Vec::<AnyRef<'_>>::from_der(appended).ok()?;
        for field in fields {
            let rejects_listed = match field.tag() {
                Tag::Sequence => false,
                REJECTED => true,
                _ => continue,
            };
            let list = AnyRef::new(Tag::Sequence, field.value()).ok()?;
            let ids: Vec<AnyRef<'_>> = list.decode_as().ok()?;
            let purposes = [KeyPurpose::Client, KeyPurpose::Server].into_iter();
            let rejected = purposes.filter(|it| it.is_among(&ids) == rejects_listed);
            trusted.rejected.extend(rejected);
        }
    }
    Some(trusted)
}

/// Drops the lines that begin with `#`. A text of one line stays whole, because a properties file has joined it with its comments.
fn without_comments(text: &str) -> String {
    let lines = text.trim().split(['\n', '\r']);
    if lines.clone().nth(1).is_none() {
        return text.to_owned();
    }
    let lines = lines.filter(|line| !line.trim_start().starts_with('#'));
    lines.collect::<Vec<_>>().join("\n")
}

/// Splits a text into its sections. Text between them is ignored, and so is a section whose beginning or body is commented out.
fn sections(text: &str) -> Result<Vec<PemSection<'_>>, StoreError> {
    let mut sections = Vec::new();
    let parts = text.split("-----BEGIN ");
    for (before, begun) in parts.clone().zip(parts.skip(1)) {
        let number = sections.len() + 1;
        let (label, rest) = begun.split_once("-----").ok_or_else(|| broken(number))?;
        let whole = rest.split_once(&format!("-----END {label}-----"));
        let body = whole.ok_or_else(|| broken(number))?.0.trim();
        if !body.is_empty() && !body.starts_with('#') && !before.ends_with('#') {
            sections.push(PemSection { number, label, body });
        }
    }
    Ok(sections)
}

impl PemSection<'_> {
    fn der(&self) -> Result<Vec<u8>, StoreError> {
        let body: String = self.body.split_whitespace().collect();
        BASE64.decode(body).map_err(|_| broken(self.number))
    }
}

fn broken(number: usize) -> StoreError {
    StoreError::Damaged(format!("its PEM section number {number} is incomplete, or is not base64"))
}
