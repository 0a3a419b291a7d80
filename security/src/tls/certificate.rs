//! What a certificate says, read as leniently as Java reads it.

use std::{fmt, sync::Arc};

use rustls::{
    CertificateError, Error, OtherError,
    pki_types::{ServerName, SignatureVerificationAlgorithm},
};
use x509_cert::{
    attr::AttributeTypeAndValue,
    certificate::{CertificateInner, Raw, Version},
    der::{
        Decode, Encode, SliceReader, Tag, Tagged,
        asn1::{AnyRef, ObjectIdentifier},
    },
    ext::{Extension, pkix::name::GeneralName},
    name::Name,
};

pub(super) const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
pub(super) const ALTERNATIVE_NAMES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");

/// The side of a connection that shows a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Server,
    Client,
}

pub(super) struct Certificate {
    parsed: CertificateInner<Raw>,
    /// What the issuer has signed.
    signed: Vec<u8>,
    subject: Canonical,
    issuer: Canonical,
}

/// A distinguished name as Java compares it: case, runs of blanks and the encoding of its texts do not matter.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Canonical(Vec<Vec<(ObjectIdentifier, Value)>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    Text(String),
    Bytes(Vec<u8>),
}

impl Purpose {
    /// Does a list of extended key usages cover this purpose? The ids are not decoded: real ones have numbers of 128 bits.
    pub(super) fn is_among(self, ids: &[AnyRef<'_>]) -> bool {
        const ANY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
        const SERVER: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
        const CLIENT: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
        let own = match self {
            Self::Server => SERVER,
            Self::Client => CLIENT,
        };
        ids.iter()
            .any(|id| id.value() == own.as_bytes() || id.value() == ANY.as_bytes())
    }
}

impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Server => "TLS servers",
            Self::Client => "TLS clients",
        })
    }
}

impl Canonical {
    pub(super) fn of(name: &Name) -> Self {
        let value = |attribute: &AttributeTypeAndValue| match text(attribute) {
            Some(text) => {
                let words: Vec<_> = text.split(' ').filter(|it| !it.is_empty()).collect();
                Value::Text(words.join(" ").to_lowercase())
            }
            None => Value::Bytes(attribute.value.to_der().unwrap_or_default()),
        };
        let parts = name.iter_rdn().map(|part| {
            let mut part: Vec<_> = part.iter().map(|it| (it.oid, value(it))).collect();
            part.sort();
            part
        });
        Self(parts.collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn starts_with(&self, base: &Self) -> bool {
        self.0.starts_with(&base.0)
    }
}

impl Certificate {
    pub(super) fn read(der: &[u8]) -> Result<Self, Error> {
        let read = || {
            let parsed = CertificateInner::<Raw>::from_der(der).ok()?;
            Some(Self {
                signed: signed_part(der)?.to_vec(),
                subject: Canonical::of(parsed.tbs_certificate().subject()),
                issuer: Canonical::of(parsed.tbs_certificate().issuer()),
                parsed,
            })
        };
        read().ok_or_else(|| CertificateError::BadEncoding.into())
    }

    /// The subject as Java writes it, which is what access control lists and super users refer to: RFC 2253, the last part first.
    pub(super) fn subject(&self) -> String {
        let parts = self.parsed.tbs_certificate().subject().iter_rdn();
        let mut parts: Vec<String> = parts
            .map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"))
            .collect();
        parts.reverse();
        parts.join(",")
    }

    pub(super) fn canonical_subject(&self) -> &Canonical {
        &self.subject
    }

    /// The texts of one attribute of the subject, in the order of the certificate.
    pub(super) fn subject_values(&self, id: ObjectIdentifier) -> impl Iterator<Item = String> {
        let attributes = self.parsed.tbs_certificate().subject().iter();
        attributes.filter(move |it| it.oid == id).filter_map(text)
    }

    /// The hosts that it is for: names first, then addresses.
    pub(super) fn hosts(&self) -> Vec<String> {
        let (mut names, addresses) = self.alternative_names();
        names.extend(addresses.iter().map(|address| match address[..] {
            [a, b, c, d] => std::net::Ipv4Addr::new(a, b, c, d).to_string(),
            _ => match <[u8; 16]>::try_from(&address[..]) {
                Ok(octets) => std::net::Ipv6Addr::from(octets).to_string(),
                Err(_) => "an address of an odd length".to_owned(),
            },
        }));
        names
    }

    /// From when until when it is valid, in seconds since the epoch.
    pub(super) fn validity(&self) -> (u64, u64) {
        let validity = self.parsed.tbs_certificate().validity();
        (
            validity.not_before.to_unix_duration().as_secs(),
            validity.not_after.to_unix_duration().as_secs(),
        )
    }

    pub(super) fn is_version_1(&self) -> bool {
        self.parsed.tbs_certificate().version() == Version::V1
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.names_as_issuer(self)
    }

    /// The value of an extension. Fails if it cannot be decoded, or is there twice.
    pub(super) fn extension<'a, T: Decode<'a>>(
        &'a self,
        id: ObjectIdentifier,
    ) -> Result<Option<T>, Error> {
        let mut found = self.extensions().filter(|it| it.extn_id == id);
        let value = found.next().map(|it| T::from_der(it.extn_value.as_bytes()));
        match (value.transpose(), found.next()) {
            (Ok(value), None) => Ok(value),
            _ => Err(self.damaged(id)),
        }
    }

    pub(super) fn has_extension(&self, id: ObjectIdentifier) -> bool {
        self.extensions().any(|it| it.extn_id == id)
    }

    pub(super) fn critical_extensions(&self) -> impl Iterator<Item = ObjectIdentifier> {
        let critical = self.extensions().filter(|it| it.critical);
        critical.map(|it| it.extn_id)
    }

    fn extensions(&self) -> impl Iterator<Item = &Extension> {
        let extensions = self.parsed.tbs_certificate().extensions();
        extensions.into_iter().flatten()
    }

    /// Do both have the same key, subject and hosts? Then one is as good as the other, as after a renewal.
    pub(super) fn is_same_holder(&self, other: &Self) -> bool {
        let (own, others) = (
            self.parsed.tbs_certificate(),
            other.parsed.tbs_certificate(),
        );
        own.subject() == others.subject()
            && own.subject_public_key_info() == others.subject_public_key_info()
            && self.alternative_names() == other.alternative_names()
    }

    /// The public key with its algorithm, as it stands in the certificate.
    pub(super) fn public_key(&self) -> Option<Vec<u8>> {
        let key = self.parsed.tbs_certificate().subject_public_key_info();
        key.to_der().ok()
    }

    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        self.issuer == other.subject
    }

    pub(super) fn is_signed_by(
        &self,
        issuer: &Self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let algorithm = self.parsed.signature_algorithm();
        let named = contents(algorithm.to_der().ok());
        let same = algorithms
            .iter()
            .filter(|it| Some(it.signature_alg_id().as_ref()) == named.as_deref());
        let signature = self.parsed.signature().as_bytes();
        // The name of the algorithm is there twice, and only the inner one is signed.
        algorithm == self.parsed.tbs_certificate().signature()
            && signature.is_some_and(|it| issuer.has_signed(&self.signed, it, same.copied()))
    }

    /// Did the holder of this certificate's key sign this, by one of these ways?
    pub(super) fn has_signed<'b>(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithms: impl IntoIterator<Item = &'b dyn SignatureVerificationAlgorithm>,
    ) -> bool {
        let key = self.parsed.tbs_certificate().subject_public_key_info();
        let kind = contents(key.algorithm.to_der().ok());
        algorithms.into_iter().any(|it| {
            Some(it.public_key_alg_id().as_ref()) == kind.as_deref()
                && it
                    .verify_signature(key.subject_public_key.raw_bytes(), message, signature)
                    .is_ok()
        })
    }

    /// Is it for this host? As Java decides: a certificate without any alternative name of a host is for the one that its
    /// common name says.
    pub(super) fn check_host(&self, host: &ServerName<'_>) -> Result<(), Error> {
        let (mut names, addresses) = self.alternative_names();
        let is_for = match host {
            ServerName::IpAddress(address) => {
                let octets = match std::net::IpAddr::from(*address) {
                    std::net::IpAddr::V4(it) => it.octets().to_vec(),
                    std::net::IpAddr::V6(it) => it.octets().to_vec(),
                };
                addresses.contains(&octets)
            }
            ServerName::DnsName(name) => {
                if names.is_empty() {
                    names.extend(self.subject_values(COMMON_NAME).last());
                }
                names
                    .iter()
                    .any(|pattern| is_name_of(pattern, name.as_ref()))
            }
            _ => false,
        };
        if is_for {
            return Ok(());
        }
        names.extend(
            self.hosts()
                .into_iter()
                .filter(|it| !names.contains(it))
                .collect::<Vec<_>>(),
        );
        let shown = names
            .iter()
            .map(String::as_str)
            .take(10)
            .collect::<Vec<_>>();
        Err(Error::Other(other(format!(
            "the certificate is for {}, and not for {}",
            if shown.is_empty() {
                "no host".to_owned()
            } else {
                shown.join(", ")
            },
            host.to_str()
        ))))
    }

    fn alternative_names(&self) -> (Vec<String>, Vec<Vec<u8>>) {
        let (mut names, mut addresses) = (Vec::new(), Vec::new());
        if let Ok(Some(alternatives)) = self.extension::<Vec<GeneralName>>(ALTERNATIVE_NAMES) {
            for name in alternatives {
                match name {
                    GeneralName::DnsName(name) => names.push(name.as_str().to_owned()),
                    GeneralName::IpAddress(address) => addresses.push(address.as_bytes().to_vec()),
                    _ => (),
                }
            }
        }
        (names, addresses)
    }

    /// The subject for a log: quoted, and not too long.
    pub(super) fn shown(&self) -> String {
        crate::sasl::shown(&self.subject())
    }

    /// The error for the handshake. `why` continues the sentence "the certificate of NAME".
    pub(super) fn refusal(&self, why: &str) -> Error {
        let text = format!("the certificate of {} {why}", self.shown());
        CertificateError::Other(other(text)).into()
    }

    pub(super) fn damaged(&self, extension: ObjectIdentifier) -> Error {
        self.refusal(&format!("has a damaged extension {extension}"))
    }
}

/// An error of TLS with a text of its own.
fn other(text: String) -> OtherError {
    let error: Box<dyn std::error::Error + Send + Sync> = text.into();
    OtherError(Arc::from(error))
}

/// The first of a certificate's three parts, with its tag and length.
fn signed_part(der: &[u8]) -> Option<&[u8]> {
    let whole = AnyRef::from_der(der).ok()?;
    let mut inside = SliceReader::new(whole.value()).ok()?;
    let first = AnyRef::decode(&mut inside).ok()?;
    let size = usize::try_from(first.encoded_len().ok()?).ok()?;
    whole.value().get(..size)
}

/// What is inside of an encoded sequence, which is how rustls names algorithms.
fn contents(der: Option<Vec<u8>>) -> Option<Vec<u8>> {
    let der = der?;
    Some(AnyRef::from_der(&der).ok()?.value().to_vec())
}

/// A `*` stands for the first label of a name.
pub(super) fn is_name_of(pattern: &str, name: &str) -> bool {
    let name = name.trim_end_matches('.');
    match pattern.strip_prefix("*.") {
        Some(rest) => name
            .split_once('.')
            .is_some_and(|(first, own)| !first.is_empty() && own.eq_ignore_ascii_case(rest)),
        None => pattern.eq_ignore_ascii_case(name),
    }
}

/// One attribute of a name. Only those that RFC 2253 knows have a word; others are numbers, with their value as bytes.
fn attribute(attribute: &AttributeTypeAndValue) -> String {
    let number = attribute.oid.to_string();
    let word = match number.as_str() {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        _ => "",
    };
    match text(attribute) {
        Some(value) if !word.is_empty() => format!("{word}={}", escaped(&value)),
        _ => {
            let bytes = attribute.value.to_der().unwrap_or_default();
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{hex}", if word.is_empty() { &number } else { word })
        }
    }
}

/// A value that is a text in one of its many encodings.
fn text(attribute: &AttributeTypeAndValue) -> Option<String> {
    let bytes = attribute.value.value();
    match attribute.value.tag() {
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String => {
            Some(String::from_utf8_lossy(bytes).into_owned())
        }
        Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
        Tag::BmpString => {
            let units = bytes
                .chunks_exact(2)
                .map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
            Some(
                char::decode_utf16(units)
                    .map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER))
                    .collect(),
            )
        }
        _ => None,
    }
}

fn escaped(value: &str) -> String {
    let is_blank = |c: char| c == ' ' || c == '\r';
    let begin = value.len() - value.trim_start_matches(is_blank).len();
    let end = value.trim_end_matches(is_blank).len();
    let mut escaped = String::with_capacity(value.len());
    for (at, c) in value.char_indices() {
        if ",=+<>#;\"\\".contains(c) || at < begin || end <= at {
            escaped.push('\\');
        }
        match c {
            '\0' => escaped.push_str("\\00"),
            c => escaped.push(c),
        }
    }
    escaped
}
