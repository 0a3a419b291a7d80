//! Certificate revocation lists (RFC 5280, sections 5 and 6.3).
//!
//! A certificate is revoked if any list of its issuer has it, whatever that list's dates and scope are. Dates and scope decide only
//! whether the lists prove that a certificate is *not* revoked.

use std::{collections::HashSet, sync::OnceLock, time::Duration};

use rustls::{CertificateError, Error, OtherError, pki_types::UnixTime};
use x509_cert::der::{DateTime, asn1::ObjectIdentifier};

use super::{
    certificate::{CanonicalName, Certificate, X500Name},
    der::{DerElement, INTEGER, SEQUENCE, X509Extension, constructed, primitive},
    path,
    settings::CRL_LOCATION,
    signature::{Algorithms, PublicKey, SignedEnvelope},
};

const DELTA_INDICATOR: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.27");
const ISSUING_POINT: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.28");
const DISTRIBUTION_POINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.31");

const DAMAGED: &str = "it is not a certificate revocation list, or is damaged";

/// The revocation lists of a listener. Without any, nothing is checked.
pub(super) struct CrlSet {
    pub(super) lists: Vec<Crl>,
    /// Whether each issuer in a path must have a current list.
    pub(super) are_required: bool,
}

pub(super) struct Crl {
    signed: SignedEnvelope,
    /// The key that is known to have signed the list. It saves hashing a large list in every handshake.
    signer: OnceLock<PublicKey>,
    issuer: CanonicalName,
    shown_issuer: String,
    /// When the list expires, in seconds since the epoch, or `u64::MAX` if it names no time.
    next_update: u64,
    scope: CrlScope,
    serial_numbers: HashSet<Vec<u8>>,
}

/// The certificates for which a list is complete: its issuing distribution point.
#[derive(Default)]
struct CrlScope {
    /// The encoded names of the point. If there are any, a certificate must have one among its distribution points.
    points: Vec<Vec<u8>>,
    omits_cas: bool,
    omits_peers: bool,
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct RevocationError(String);

impl CrlSet {
    /// Checks a path that is otherwise valid. Each of `shown` is signed by the next, and the last by `trusted`.
    pub(super) fn check(
        &self,
        shown: &[&Certificate],
        trusted: &Certificate,
        now: UnixTime,
        algorithms: Algorithms<'_>,
    ) -> Result<(), Error> {
        if self.lists.is_empty() {
            return Ok(());
        }
        let issuers = shown.iter().copied().skip(1).chain([trusted]);
        let mut unknown = Ok(());
        for (certificate, issuer) in shown.iter().copied().zip(issuers) {
            let named = self.naming_issuer_of(certificate);
            let valid: Vec<&Crl> = named.filter(|it| it.is_by(issuer, algorithms)).collect();
            if valid.iter().any(|it| it.has(certificate)) {
                return Err(revoked(certificate));
            }
            unknown = unknown.and_then(|()| self.check_coverage(certificate, &valid, now));
        }
        unknown
    }

    fn check_coverage(
        &self,
        certificate: &Certificate,
        valid: &[&Crl],
        now: UnixTime,
    ) -> Result<(), Error> {
        let covering = valid.iter().filter(|it| it.scope.covers(certificate));
        let problem = match covering.map(|it| it.next_update).max() {
            None if valid.is_empty() && self.naming_issuer_of(certificate).next().is_some() => {
                "has a revocation list with an invalid signature, or lacks cRLSign".to_owned()
            }
            _ if !self.are_required => return Ok(()),
            None => "has no revocation list for it".to_owned(),
            Some(end) if end < now.as_secs() => {
                format!("has a revocation list that expired at {}", date(end))
            }
            Some(_) => return Ok(()),
        };
        Err(certificate.refusal(&format!(
            "cannot be checked for revocation: its issuer {} {problem} ({CRL_LOCATION})",
            certificate.shown_issuer()
        )))
    }

    /// Fails if a certificate of the trust store is revoked, or one of its issuers in that store. A missing list is no error here.
    pub(super) fn check_stored(
        &self,
        stored: &Certificate,
        store: &[Certificate],
        algorithms: Algorithms<'_>,
    ) -> Result<(), Error> {
        let mut certificate = stored;
        // The loop is bounded, because cross-signed CAs form a cycle.
        for _ in 0..store.len() * usize::from(!self.lists.is_empty()) {
            let mut named = store.iter().filter(|it| certificate.names_as_issuer(it));
            let issuer = named.find(|it| certificate.is_signed_by(it, algorithms));
            // Without the issuer no signature can be verified, and the operator's file is believed.
            let is_valid = |list: &Crl| issuer.is_none_or(|it| list.is_by(it, algorithms));
            let mut lists = self.naming_issuer_of(certificate);
            if lists.any(|it| it.has(certificate) && is_valid(it)) {
                return Err(revoked(certificate));
            }
            match issuer {
                Some(issuer) if !std::ptr::eq(issuer, certificate) => certificate = issuer,
                _ => break,
            }
        }
        Ok(())
    }

    /// Fails for a list that names a trusted CA and is not valid for it. The lists of other CAs are verified in the handshake.
    pub(super) fn verify(
        &self,
        store: &[Certificate],
        algorithms: Algorithms<'_>,
    ) -> Result<(), String> {
        for list in &self.lists {
            let all = store.iter();
            let mut named = all.filter(|it| it.subject == list.issuer).peekable();
            if named.peek().is_some() && !named.any(|it| list.is_by(it, algorithms)) {
                return Err(format!(
                    "the list of {} is not signed by the trusted CA of that name, or that CA's key usage lacks cRLSign",
                    list.shown_issuer
                ));
            }
        }
        Ok(())
    }

    /// Returns the earliest time at which an issuer has no current list, in seconds since the epoch.
    pub(super) fn expire_at(&self) -> Option<u64> {
        let newest = self.lists.iter().filter_map(|list| {
            let all = self.lists.iter();
            let same =
                all.filter(|it| it.issuer == list.issuer && it.scope.points == list.scope.points);
            same.map(|it| it.next_update).max()
        });
        newest.min().filter(|it| *it != u64::MAX)
    }

    fn naming_issuer_of(&self, certificate: &Certificate) -> impl Iterator<Item = &Crl> {
        let all = self.lists.iter();
        all.filter(move |it| it.issuer == certificate.issuer)
    }
}

impl Crl {
    pub(super) fn read(der: &[u8]) -> Result<Self, String> {
        let (mut list, extensions) = Self::parse(der).ok_or(DAMAGED)?;
        let issuer = &list.shown_issuer;
        for extension in extensions {
            if extension.id.is(DELTA_INDICATOR) {
                return Err(format!(
                    "the list of {issuer} is a delta CRL: use the CA's complete list"
                ));
            } else if extension.id.is(ISSUING_POINT) {
                list.scope = CrlScope::read(&extension.value).ok_or_else(|| {
                    format!("the list of {issuer} is an indirect CRL, or its issuing distribution point is damaged")
                })?;
            } else if extension.is_critical {
                return Err(format!(
                    "the list of {issuer} has the unknown critical extension {}",
                    extension.id.dotted()
                ));
            }
        }
        Ok(list)
    }

    /// Returns the list and its extensions, followed by the critical extensions of its entries.
    fn parse(der: &[u8]) -> Option<(Self, Vec<X509Extension>)> {
        let (mut signed, mut fields) = SignedEnvelope::read(der)?;
        let _version = fields.take(INTEGER);
        signed.compare_algorithm(fields.take(SEQUENCE)?);
        let issuer = X500Name::read(fields.take(SEQUENCE)?.encoded)?;
        // A list from a CA whose clock is ahead must not lock all clients out, so `thisUpdate` does not count.
        fields.time()?;
        let next_update = if fields.is_at_time() { fields.time()? } else { u64::MAX };
        let mut serial_numbers = HashSet::new();
        let mut critical = Vec::new();
        if let Some(mut entries) = fields.take(SEQUENCE).map(DerElement::fields) {
            while !entries.is_empty() {
                let mut entry = entries.take(SEQUENCE)?.fields();
                serial_numbers.insert(entry.take(INTEGER)?.magnitude().to_vec());
                entry.time()?;
                if !entry.is_empty() {
                    let extensions = X509Extension::list(entry.0)?.into_iter();
                    critical.extend(extensions.filter(|it| it.is_critical));
                }
            }
        }
        let mut extensions = X509Extension::field(&mut fields, 0)?;
        extensions.append(&mut critical);
        let list = Self {
            signed,
            signer: OnceLock::new(),
            issuer: CanonicalName::of(&issuer),
            shown_issuer: issuer.shown(),
            next_update,
            scope: CrlScope::default(),
            serial_numbers,
        };
        fields.is_empty().then_some((list, extensions))
    }

    fn has(&self, certificate: &Certificate) -> bool {
        self.serial_numbers.contains(&certificate.serial_number)
    }

    fn is_by(&self, issuer: &Certificate, algorithms: Algorithms<'_>) -> bool {
        let key = &issuer.key;
        if self.signer.get().is_none() && self.signed.is_by(key, algorithms) {
            let _ = self.signer.set(key.clone());
        }
        self.signer.get() == Some(key) && path::may_sign_lists(issuer)
    }
}

impl CrlScope {
    /// Returns `None` if the extension is damaged, or if the list has the certificates of other issuers.
    fn read(der: &[u8]) -> Option<Self> {
        let mut fields = DerElement::of(der, SEQUENCE)?.fields();
        let points = fields.take(constructed(0));
        let points = points.map_or(Some(Vec::new()), point_names)?;
        let mut flag = |number| fields.take(primitive(number)).is_some_and(DerElement::is_true);
        let [peers, cas, some_reasons, is_indirect, attributes] = [1, 2, 3, 4, 5].map(&mut flag);
        let scope = Self {
            points,
            omits_cas: peers || some_reasons || attributes,
            omits_peers: cas || some_reasons || attributes,
        };
        (fields.is_empty() && !is_indirect).then_some(scope)
    }

    fn covers(&self, certificate: &Certificate) -> bool {
        let is_omitted = if path::is_ca(certificate) { self.omits_cas } else { self.omits_peers };
        let own = || distribution_points(certificate).unwrap_or_default();
        !is_omitted && (self.points.is_empty() || own().iter().any(|it| self.points.contains(it)))
    }
}

fn distribution_points(certificate: &Certificate) -> Option<Vec<Vec<u8>>> {
    let der = certificate.raw_extension(DISTRIBUTION_POINTS).ok()??;
    let points = DerElement::of(der, SEQUENCE)?.fields().all(|point| {
        let name = point.fields().take(constructed(0));
        name.map_or(Some(Vec::new()), point_names)
    });
    Some(points?.concat())
}

/// Returns the encoded names in the field `distributionPoint`.
fn point_names(field: DerElement<'_>) -> Option<Vec<Vec<u8>>> {
    match field.fields().any()? {
        full if full.tag == constructed(0) => full.fields().all(|it| Some(it.encoded.to_vec())),
        relative => Some(vec![relative.encoded.to_vec()]),
    }
}

pub(super) fn is_revocation(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(it)) if it.0.is::<RevocationError>())
}

/// Returns the error for a revoked certificate. rustls' own variant would keep the certificate's name out of the log.
fn revoked(certificate: &Certificate) -> Error {
    let serial = certificate.serial_number.iter().take(32);
    let serial: String = serial.map(|byte| format!("{byte:02X}")).collect();
    let text = format!(
        "the certificate of {} is revoked: serial number {serial} of {} ({CRL_LOCATION})",
        certificate.shown(),
        certificate.shown_issuer()
    );
    CertificateError::Other(OtherError(std::sync::Arc::new(RevocationError(text)))).into()
}

fn date(seconds: u64) -> String {
    let date = DateTime::from_unix_duration(Duration::from_secs(seconds));
    date.map_or_else(|_| seconds.to_string(), |it| it.to_string())
}
