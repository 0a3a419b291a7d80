//! The rules for a certification path (RFC 5280, section 6): a peer's certificate, then each issuer up to a trusted one.
//!
//! As in Java, a trusted certificate's dates, path length and policies do not count. Unlike in Java, its name constraints do.

use std::{collections::BTreeSet, time::Duration};

use rustls::{CertificateError, Error, pki_types::UnixTime};
use x509_cert::{
    der::asn1::{AnyRef, BitStringRef, ObjectIdentifier},
    ext::pkix::PolicyConstraints,
};

use super::{
    certificate::{ALTERNATIVE_NAMES, Certificate, KeyPurpose},
    name_constraints::{self, HostRule, NAME_CONSTRAINTS},
};

const KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.15");
const BASIC_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.19");
const POLICIES: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32");
const POLICY_MAPPINGS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.33");
const POLICY_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.36");
const EXTENDED_KEY_USAGE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.37");
const INHIBIT_ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.54");
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");

/// The extensions that may be critical.
const UNDERSTOOD: [ObjectIdentifier; 10] = [
    KEY_USAGE,
    ALTERNATIVE_NAMES,
    BASIC_CONSTRAINTS,
    NAME_CONSTRAINTS,
    POLICIES,
    POLICY_MAPPINGS,
    POLICY_CONSTRAINTS,
    EXTENDED_KEY_USAGE,
    INHIBIT_ANY_POLICY,
    NETSCAPE_TYPE,
];

const ANY_POLICY: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.32.0");

/// The numbers of the bits in the key usage extension.
const DIGITAL_SIGNATURE: usize = 0;
const KEY_CERT_SIGN: usize = 5;
const CRL_SIGN: usize = 6;

/// Checks everything but signatures. `shown` is the peer's certificate and its intermediates. Each is signed by the next, and the
/// last by `trusted`.
pub(super) fn check(
    shown: &[&Certificate],
    trusted: &Certificate,
    purpose: KeyPurpose,
    now: UnixTime,
) -> Result<(), Error> {
    let [leaf, intermediates @ ..] = shown else {
        return Err(Error::NoCertificatesPresented);
    };
    // A certificate of version 1 cannot say whether it is a CA. Only a self-issued one is taken for a CA.
    if !(trusted.is_version_1 && trusted.is_self_issued()) {
        check_ca(trusted)?;
    }
    // A client's one-word name is not a host, because Java accepts `CN=alice` from a trusted CA that is constrained to a domain.
    let hosts = match purpose {
        KeyPurpose::Client => HostRule::WithDot,
        KeyPurpose::Server => HostRule::Any,
    };
    // The path is checked from the top, so that a certificate is evaluated only once its issuer is known to be a CA.
    name_constraints::check(trusted, leaf, intermediates, hosts)?;
    for (index, ca) in intermediates.iter().enumerate().rev() {
        let below = &intermediates[..index];
        let length = below.iter().filter(|it| !it.is_self_issued()).count();
        if check_ca(ca)?.is_some_and(|max| max < length as u64) {
            return Err(ca.refusal("has more CAs below it than its path length allows"));
        }
        check_any(ca, purpose, now)?;
        name_constraints::check(ca, leaf, below, HostRule::Any)?;
    }
    check_any(leaf, purpose, now)?;
    check_leaf(leaf, purpose)?;
    check_policies(shown)
}

pub(super) fn is_ca(certificate: &Certificate) -> bool {
    let fields = certificate.extension::<Vec<AnyRef<'_>>>(BASIC_CONSTRAINTS);
    let fields = fields.ok().flatten().unwrap_or_default();
    fields.first().map(|it| it.decode_as()) == Some(Ok(true))
}

pub(super) fn may_sign_lists(ca: &Certificate) -> bool {
    allows(ca, KEY_USAGE, CRL_SIGN) == Ok(true)
}

/// Checks that the certificate may issue others. Returns its path length, which limits the number of CAs below it.
fn check_ca(ca: &Certificate) -> Result<Option<u64>, Error> {
    // The fields are decoded here, because x509-cert's type takes no path length above 255, and Java's libraries write 2147483647.
    let fields: Vec<AnyRef<'_>> = ca.extension(BASIC_CONSTRAINTS)?.unwrap_or_default();
    if !is_ca(ca) {
        return Err(ca.refusal("has issued another one, and is not a CA"));
    }
    if !allows(ca, KEY_USAGE, KEY_CERT_SIGN)? {
        return Err(ca.refusal("has issued another one, and its key usage lacks keyCertSign"));
    }
    let length = fields.get(1).map(|it| it.decode_as()).transpose();
    length.map_err(|_| ca.damaged(BASIC_CONSTRAINTS))
}

/// Checks the rules that hold for the peer's certificate and for intermediates alike.
fn check_any(certificate: &Certificate, purpose: KeyPurpose, now: UnixTime) -> Result<(), Error> {
    let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let (begin, end) = certificate.validity;
    let time = now;
    let not_before = at(begin);
    let not_after = at(end);
    if time < not_before {
        return Err(CertificateError::NotValidYetContext { time, not_before }.into());
    }
    if not_after < time {
        return Err(CertificateError::ExpiredContext { time, not_after }.into());
    }
    let mut critical = certificate.critical_extensions();
    if let Some(id) = critical.find(|id| !UNDERSTOOD.iter().any(|it| id.is(*it))) {
        let id: String = id.dotted().chars().take(200).collect();
        return Err(certificate.refusal(&format!("has the unknown critical extension {id}")));
    }
    let purposes = certificate.extension::<Vec<AnyRef<'_>>>(EXTENDED_KEY_USAGE)?;
    if purposes.is_some_and(|it| !purpose.is_among(&it)) {
        return Err(certificate.refusal(&format!("is not for {purpose} (extended key usage)")));
    }
    Ok(())
}

fn check_leaf(leaf: &Certificate, purpose: KeyPurpose) -> Result<(), Error> {
    // The key must be allowed to sign, because it signs the handshake with every cipher suite that is served.
    if !allows(leaf, KEY_USAGE, DIGITAL_SIGNATURE)? {
        return Err(leaf.refusal("has a key usage without digitalSignature"));
    }
    let bit = match purpose {
        KeyPurpose::Client => 0,
        KeyPurpose::Server => 1,
    };
    if !allows(leaf, NETSCAPE_TYPE, bit)? {
        return Err(leaf.refusal(&format!("is not for {purpose} (Netscape certificate type)")));
    }
    Ok(())
}

/// Whether the extension has this bit set. A certificate without the extension allows everything.
fn allows(certificate: &Certificate, id: ObjectIdentifier, bit: usize) -> Result<bool, Error> {
    let bits = certificate.extension::<BitStringRef<'_>>(id)?;
    Ok(bits.is_none_or(|it| it.bits().nth(bit) == Some(true)))
}

/// Policies matter only where a CA requires one. Then all certificates must have one in common. This is stricter than RFC 5280: a
/// path with policy mappings is refused, `inhibitAnyPolicy` holds for the whole path, and self-issued certificates are not exempt.
fn check_policies(shown: &[&Certificate]) -> Result<(), Error> {
    let mut requiring = None;
    for (below, certificate) in (0..).zip(shown) {
        let constraints = certificate.extension::<PolicyConstraints>(POLICY_CONSTRAINTS)?;
        let exempt = constraints.and_then(|it| it.require_explicit_policy);
        if exempt.is_some_and(|exempt| exempt <= below) {
            requiring = Some(certificate);
        }
    }
    let Some(requiring) = requiring else {
        return Ok(());
    };
    let path_has = |id| shown.iter().any(|it| it.has_extension(id));
    // `None` stands for any policy.
    let mut common: Option<BTreeSet<&[u8]>> = None;
    for certificate in shown {
        let policies: Vec<Vec<AnyRef<'_>>> = certificate.extension(POLICIES)?.unwrap_or_default();
        let ids = policies.iter().filter_map(|it| Some(it.first()?.value()));
        let mut own: BTreeSet<&[u8]> = ids.collect();
        if own.remove(ANY_POLICY.as_bytes()) && !path_has(INHIBIT_ANY_POLICY) {
            continue;
        }
        own.retain(|id| common.as_ref().is_none_or(|it| it.contains(id)));
        common = Some(own);
    }
    if path_has(POLICY_MAPPINGS) || common.is_some_and(|it| it.is_empty()) {
        return Err(requiring.refusal(
            "requires a certificate policy, and the chain has none in common or maps policies",
        ));
    }
    Ok(())
}
