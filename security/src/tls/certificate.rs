//! What a certificate says, read leniently: certificates that Java takes and rustls does not are among them.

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
    ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAltName, name::GeneralName},
};

const ANY_PURPOSE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37.0");
const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// What a certificate may be shown for, by the number of its extended key usage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Server,
    Client,
}

impl Purpose {
    fn id(self) -> ObjectIdentifier {
        ObjectIdentifier::new_unwrap(match self {
            Self::Server => "1.3.6.1.5.5.7.3.1",
            Self::Client => "1.3.6.1.5.5.7.3.2",
        })
    }
}

pub(super) struct Certificate<'a> {
    parsed: CertificateInner<Raw>,
    /// What the issuer has signed.
    signed: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(super) fn read(der: &'a [u8]) -> Result<Self, Error> {
        let read = || {
            let parsed = CertificateInner::<Raw>::from_der(der).ok()?;
            Some(Self {
                parsed,
                signed: signed_part(der)?,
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

    /// May it issue others, if it is trusted? Version 1 has no way to say so. Such a certificate is an authority only if it is its
    /// own issuer: all others belong to clients.
    pub(super) fn is_authority(&self) -> bool {
        let tbs = self.parsed.tbs_certificate();
        match tbs.version() {
            Version::V3 => self.constraints().is_some_and(|it| it.ca),
            _ => tbs.issuer() == tbs.subject(),
        }
    }

    /// May it stand in the middle of a chain, with so many other authorities below it? RFC 5280, 6.1.4.
    pub(super) fn is_intermediate(&self, below: usize) -> bool {
        let usage = self.parsed.tbs_certificate().get_extension::<KeyUsage>();
        usage.is_ok_and(|usage| usage.is_none_or(|(_, it)| it.key_cert_sign()))
            && self.constraints().is_some_and(|it| {
                it.ca && it.path_len_constraint.is_none_or(|max| below <= max.into())
            })
    }

    fn constraints(&self) -> Option<BasicConstraints> {
        let (_, constraints) = self.parsed.tbs_certificate().get_extension().ok()??;
        Some(constraints)
    }

    pub(super) fn is_for(&self, purpose: Purpose) -> bool {
        let usage = self.parsed.tbs_certificate();
        match usage.get_extension::<ExtendedKeyUsage>() {
            Ok(Some((_, usage))) => {
                usage.0.contains(&purpose.id()) || usage.0.contains(&ANY_PURPOSE)
            }
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Does it have extensions that must be understood, and are not here?
    pub(super) fn demands_more(&self) -> bool {
        /// Key usage, alternative names, basic constraints and extended key usage.
        const KNOWN: [&str; 4] = ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.37"];
        let extensions = self.parsed.tbs_certificate().extensions();
        extensions.is_some_and(|extensions| {
            let mut critical = extensions.iter().filter(|it| it.critical);
            critical.any(|it| !KNOWN.contains(&it.extn_id.to_string().as_str()))
        })
    }

    /// Does it limit the names in what it issues?
    pub(super) fn limits_names(&self) -> bool {
        const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");
        let extensions = self.parsed.tbs_certificate().extensions();
        extensions.is_some_and(|all| all.iter().any(|it| it.extn_id == NAME_CONSTRAINTS))
    }

    pub(super) fn has_subject_and_key_of(&self, other: &Certificate<'_>) -> bool {
        let (own, other) = (
            self.parsed.tbs_certificate(),
            other.parsed.tbs_certificate(),
        );
        own.subject() == other.subject()
            && own.subject_public_key_info() == other.subject_public_key_info()
    }

    /// The public key with its algorithm, as it stands in the certificate.
    pub(super) fn public_key(&self) -> Option<Vec<u8>> {
        let key = self.parsed.tbs_certificate().subject_public_key_info();
        key.to_der().ok()
    }

    pub(super) fn is_issued_by(
        &self,
        issuer: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let named = contents(self.parsed.signature_algorithm().to_der().ok());
        let same = algorithms
            .iter()
            .filter(|it| Some(it.signature_alg_id().as_ref()) == named.as_deref());
        let signature = self.parsed.signature().raw_bytes();
        self.parsed.tbs_certificate().issuer() == issuer.parsed.tbs_certificate().subject()
            && issuer.has_signed(self.signed, signature, same.copied())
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
                    names.extend(self.common_name());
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
        Err(other(format!(
            "the certificate is for {}, and not for {}",
            if shown.is_empty() {
                "no host".to_owned()
            } else {
                shown.join(", ")
            },
            host.to_str()
        )))
    }

    fn alternative_names(&self) -> (Vec<String>, Vec<Vec<u8>>) {
        let (mut names, mut addresses) = (Vec::new(), Vec::new());
        let extension = self.parsed.tbs_certificate();
        if let Ok(Some((_, alternatives))) = extension.get_extension::<SubjectAltName>() {
            for name in alternatives.0 {
                match name {
                    GeneralName::DnsName(name) => names.push(name.as_str().to_owned()),
                    GeneralName::IpAddress(address) => addresses.push(address.as_bytes().to_vec()),
                    _ => (),
                }
            }
        }
        (names, addresses)
    }

    fn common_name(&self) -> Option<String> {
        let subject = self.parsed.tbs_certificate().subject();
        let last = subject.iter().filter(|it| it.oid == COMMON_NAME).last()?;
        text(last)
    }
}

/// An error of TLS with a text of its own.
pub(super) fn other(text: String) -> Error {
    #[derive(Debug)]
    struct Text(String);
    impl std::fmt::Display for Text {
        fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str(&self.0)
        }
    }
    impl std::error::Error for Text {}
    Error::Other(OtherError(std::sync::Arc::new(Text(text))))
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
fn is_name_of(pattern: &str, name: &str) -> bool {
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
