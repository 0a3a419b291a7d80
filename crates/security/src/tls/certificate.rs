//! The content of a certificate, read as leniently as Java reads it.

use std::sync::Arc;

use rustls::{CertificateError, Error, OtherError, pki_types::ServerName};
use x509_cert::der::{
    Decode,
    asn1::{AnyRef, ObjectIdentifier},
};

use super::{
    der::{DerElement, INTEGER, Oid, SEQUENCE, SET, X509Extension, constructed, primitive},
    signature::{Algorithms, PublicKey, SignedEnvelope},
};

pub(super) const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");
pub(super) const ALTERNATIVE_NAMES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.17");

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub(super) enum KeyPurpose {
    #[display("TLS servers")]
    Server,
    #[display("TLS clients")]
    Client,
}

/// The tags of the forms of a general name.
pub(super) const MAIL: u8 = primitive(1);
pub(super) const DNS: u8 = primitive(2);
pub(super) const DIRECTORY: u8 = constructed(4);
pub(super) const URI: u8 = primitive(6);
pub(super) const ADDRESS: u8 = primitive(7);

pub(super) struct Certificate {
    signed: SignedEnvelope,
    pub(super) is_version_1: bool,
    /// The serial number, without leading zeros.
    pub(super) serial_number: Vec<u8>,
    subject_name: X500Name,
    issuer_name: X500Name,
    pub(super) subject: CanonicalName,
    pub(super) issuer: CanonicalName,
    /// The start and the end of the certificate's validity, in seconds since the epoch.
    pub(super) validity: (u64, u64),
    pub(super) key: PublicKey,
    extensions: Vec<X509Extension>,
}

/// A distinguished name as it is encoded.
pub(super) struct X500Name {
    parts: Vec<Vec<NameAttribute>>,
    encoded: Vec<u8>,
}

struct NameAttribute {
    id: Oid,
    /// The value as text, or `None` if it is not a string.
    text: Option<String>,
    encoded_value: Vec<u8>,
}

/// A distinguished name as Java compares it: case, runs of blanks and the encoding of its texts do not matter.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct CanonicalName(Vec<Vec<(Oid, CanonicalValue)>>);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum CanonicalValue {
    Text(String),
    Bytes(Vec<u8>),
}

impl KeyPurpose {
    /// Whether a list of extended key usages covers this purpose. The ids are not decoded, because real ones have numbers of 128 bits.
    pub(super) fn is_among(self, ids: &[AnyRef<'_>]) -> bool {
        const ANY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
        const SERVER: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.1");
        const CLIENT: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.6.1.5.5.7.3.2");
        let own = match self {
            Self::Server => SERVER,
            Self::Client => CLIENT,
        };
        ids.iter().any(|id| id.value() == own.as_bytes() || id.value() == ANY.as_bytes())
    }
}

impl X500Name {
    pub(super) fn read(der: &[u8]) -> Option<Self> {
        let parts = DerElement::of(der, SEQUENCE)?.fields().all(|part| {
            let mut attributes = DerElement::of(part.encoded, SET)?.fields().all(Some)?;
            attributes.sort_by_key(|it| it.encoded);
            attributes.into_iter().map(NameAttribute::read).collect()
        });
        Some(Self { parts: parts?, encoded: der.to_vec() })
    }

    /// Returns the name as Java writes it: RFC 2253, the last part first.
    fn written(&self) -> String {
        let parts = self.parts.iter().rev();
        let parts = parts.map(|part| part.iter().map(attribute).collect::<Vec<_>>().join("+"));
        parts.collect::<Vec<_>>().join(",")
    }

    /// Returns the name for a log, quoted and shortened.
    pub(super) fn shown(&self) -> String {
        crate::sasl::shown(&self.written())
    }
}

impl NameAttribute {
    fn read(element: DerElement<'_>) -> Option<Self> {
        let mut fields = DerElement::of(element.encoded, SEQUENCE)?.fields();
        let id = Oid::read(&mut fields)?;
        let value = fields.any()?;
        fields.is_empty().then(|| Self {
            id,
            text: text(value),
            encoded_value: value.encoded.to_vec(),
        })
    }
}

impl CanonicalName {
    pub(super) fn of(name: &X500Name) -> Self {
        let value = |attribute: &NameAttribute| match &attribute.text {
            Some(text) => {
                let words: Vec<_> = text.split(' ').filter(|it| !it.is_empty()).collect();
                CanonicalValue::Text(words.join(" ").to_lowercase())
            }
            None => CanonicalValue::Bytes(attribute.encoded_value.clone()),
        };
        let parts = name.parts.iter().map(|part| {
            let mut part: Vec<_> = part.iter().map(|it| (it.id.clone(), value(it))).collect();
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
        Self::parse(der).ok_or_else(|| CertificateError::BadEncoding.into())
    }

    fn parse(der: &[u8]) -> Option<Self> {
        let (mut signed, mut fields) = SignedEnvelope::read(der)?;
        let version = match fields.take(constructed(0)) {
            Some(field) => u8::from_der(field.contents).ok().filter(|it| *it <= 2)?,
            None => 0,
        };
        let serial_number = fields.take(INTEGER)?.magnitude().to_vec();
        signed.compare_algorithm(fields.take(SEQUENCE)?);
        let issuer_name = X500Name::read(fields.any()?.encoded)?;
        let mut times = fields.take(SEQUENCE)?.fields();
        let validity = (times.time()?, times.time()?);
        let subject_name = X500Name::read(fields.any()?.encoded)?;
        let key = PublicKey::read(fields.take(SEQUENCE)?)?;
        let _unique_ids = (fields.take(primitive(1)), fields.take(primitive(2)));
        let extensions = X509Extension::field(&mut fields, 3)?;
        (times.is_empty() && fields.is_empty()).then(|| Self {
            signed,
            is_version_1: version == 0,
            serial_number,
            subject: CanonicalName::of(&subject_name),
            issuer: CanonicalName::of(&issuer_name),
            subject_name,
            issuer_name,
            validity,
            key,
            extensions,
        })
    }

    /// Returns the subject as Java writes it, which is the form that ACLs and `super.users` refer to.
    pub(super) fn subject(&self) -> String {
        self.subject_name.written()
    }

    /// Returns the texts of one attribute of the subject, in the order of the certificate.
    pub(super) fn subject_values(&self, id: ObjectIdentifier) -> impl Iterator<Item = String> {
        let attributes = self.subject_name.parts.iter().flatten();
        let named = attributes.filter(move |it| it.id.is(id));
        named.filter_map(|it| it.text.clone())
    }

    /// Returns the hosts in the certificate's alternative names: DNS names first, then addresses.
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

    pub(super) fn encoded_subject(&self) -> &[u8] {
        &self.subject_name.encoded
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.names_as_issuer(self)
    }

    /// Decodes an extension, or returns `None` if it is absent. Fails if it is malformed or occurs twice.
    pub(super) fn extension<'a, T: Decode<'a>>(
        &'a self,
        id: ObjectIdentifier,
    ) -> Result<Option<T>, Error> {
        let value = self.raw_extension(id)?.map(T::from_der);
        value.transpose().map_err(|_| self.damaged(id))
    }

    /// Returns an extension's bytes, or `None` if it is absent. Fails if it occurs twice.
    pub(super) fn raw_extension(&self, id: ObjectIdentifier) -> Result<Option<&[u8]>, Error> {
        let mut found = self.extensions.iter().filter(|it| it.id.is(id));
        match (found.next(), found.next()) {
            (first, None) => Ok(first.map(|it| &it.value[..])),
            _ => Err(self.damaged(id)),
        }
    }

    pub(super) fn has_extension(&self, id: ObjectIdentifier) -> bool {
        self.extensions.iter().any(|it| it.id.is(id))
    }

    pub(super) fn critical_extensions(&self) -> impl Iterator<Item = &Oid> {
        let critical = self.extensions.iter().filter(|it| it.is_critical);
        critical.map(|it| &it.id)
    }

    /// Returns the alternative names, or `None` without that extension. The tag of each name is its form.
    pub(super) fn general_names(&self) -> Result<Option<Vec<DerElement<'_>>>, Error> {
        let read = |der| {
            let names = DerElement::of(der, SEQUENCE).and_then(|it| it.fields().all(general_name));
            names.ok_or_else(|| self.damaged(ALTERNATIVE_NAMES))
        };
        self.raw_extension(ALTERNATIVE_NAMES)?.map(read).transpose()
    }

    /// Whether both have the same key, subject and hosts, as after a renewal. One can then stand in for the other.
    pub(super) fn is_same_holder(&self, other: &Self) -> bool {
        self.encoded_subject() == other.encoded_subject()
            && self.key == other.key
            && self.alternative_names() == other.alternative_names()
    }

    pub(super) fn names_as_issuer(&self, other: &Self) -> bool {
        self.issuer == other.subject
    }

    pub(super) fn is_signed_by(&self, issuer: &Self, algorithms: Algorithms<'_>) -> bool {
        self.signed.is_by(&issuer.key, algorithms)
    }

    /// Checks that the certificate is for this host. As in Java, the common name counts if no alternative name is a DNS name.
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
                names.iter().any(|pattern| is_name_of(pattern, name.as_ref()))
            }
            _ => false,
        };
        if is_for {
            return Ok(());
        }
        names.extend(self.hosts().into_iter().filter(|it| !names.contains(it)).collect::<Vec<_>>());
        let shown = names.iter().map(String::as_str).take(10).collect::<Vec<_>>();
        Err(Error::Other(other(format!(
            "the certificate is for {}, and not for {}",
            if shown.is_empty() { "no host".to_owned() } else { shown.join(", ") },
            host.to_str()
        ))))
    }

    fn alternative_names(&self) -> (Vec<String>, Vec<Vec<u8>>) {
        let mut names = Vec::new();
        let mut addresses = Vec::new();
        for name in self.general_names().ok().flatten().unwrap_or_default() {
            match name.tag {
                DNS => names.push(String::from_utf8_lossy(name.contents).into_owned()),
                ADDRESS => addresses.push(name.contents.to_vec()),
                _ => (),
            }
        }
        (names, addresses)
    }

    /// Returns the subject for a log, quoted and shortened.
    pub(super) fn shown(&self) -> String {
        self.subject_name.shown()
    }

    pub(super) fn shown_issuer(&self) -> String {
        self.issuer_name.shown()
    }

    /// Returns an error for the handshake. `why` continues the sentence "the certificate of NAME".
    pub(super) fn refusal(&self, why: &str) -> Error {
        let text = format!("the certificate of {} {why}", self.shown());
        CertificateError::Other(other(text)).into()
    }

    pub(super) fn damaged(&self, extension: ObjectIdentifier) -> Error {
        self.refusal(&format!("has a damaged extension {extension}"))
    }
}

/// Wraps a text in an error of rustls.
fn other(text: String) -> OtherError {
    let error: Box<dyn std::error::Error + Send + Sync> = text.into();
    OtherError(Arc::from(error))
}

/// Returns the element if it is a general name. With another tag, a name would escape the constraints on its form.
pub(super) fn general_name(name: DerElement<'_>) -> Option<DerElement<'_>> {
    let others = [constructed(0), constructed(3), constructed(5), primitive(8)];
    let is_valid = match name.tag {
        MAIL | DNS | URI => name.contents.is_ascii(),
        DIRECTORY | ADDRESS => true,
        tag => others.contains(&tag),
    };
    is_valid.then_some(name)
}

/// Whether `pattern` matches the host `name`. A `*` stands for the first label.
pub(super) fn is_name_of(pattern: &str, name: &str) -> bool {
    let name = name.trim_end_matches('.');
    match pattern.strip_prefix("*.") {
        Some(rest) => name
            .split_once('.')
            .is_some_and(|(first, own)| !first.is_empty() && own.eq_ignore_ascii_case(rest)),
        None => pattern.eq_ignore_ascii_case(name),
    }
}

/// Formats one attribute of a name. An attribute without a keyword in RFC 2253 is written as its OID, with its value in hex.
fn attribute(attribute: &NameAttribute) -> String {
    let number = attribute.id.dotted();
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
    match &attribute.text {
        Some(value) if !word.is_empty() => format!("{word}={}", escaped(value)),
        _ => {
            let bytes = &attribute.encoded_value;
            let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{hex}", if word.is_empty() { &number } else { word })
        }
    }
}

/// Decodes a value of one of the string types, or returns `None` for any other type.
fn text(value: DerElement<'_>) -> Option<String> {
    const UTF8: u8 = 0x0c;
    const PRINTABLE: u8 = 0x13;
    const TELETEX: u8 = 0x14;
    const IA5: u8 = 0x16;
    const BMP: u8 = 0x1e;
    let bytes = value.contents;
    match value.tag {
        UTF8 | PRINTABLE | IA5 => Some(String::from_utf8_lossy(bytes).into_owned()),
        TELETEX => Some(bytes.iter().copied().map(char::from).collect()),
        BMP => {
            let units = bytes.as_chunks().0.iter().map(|pair| u16::from_be_bytes(*pair));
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
