//! Name constraints: the names for which a CA may issue certificates (RFC 5280, 4.2.1.10).
//!
//! A constraint limits only names of its own form. A name that cannot be compared with such a constraint is refused.

use std::{mem::discriminant, net::IpAddr};

use rustls::Error;
use x509_cert::der::asn1::ObjectIdentifier;

use super::{
    certificate::{
        ADDRESS, ALTERNATIVE_NAMES, COMMON_NAME, CanonicalName, Certificate, DIRECTORY, DNS, MAIL,
        URI, X500Name, general_name, is_name_of,
    },
    der::{DerElement, SEQUENCE, constructed, primitive},
};

pub(super) const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");

const EMAIL_ADDRESS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.1");

/// The most comparisons in one check. Each name is compared with each constraint, and a peer chooses how many of both there are.
const COMPARISONS_MAX: usize = 250_000;

/// A name of a certificate, or the base of a constraint. Texts are in lower case.
enum GeneralName {
    Dns(String),
    /// In a constraint the mask follows the address.
    Address(Vec<u8>),
    Directory(CanonicalName),
    Mail(String),
    Uri(String),
    /// A name of any other form, of which only the tag is kept.
    Other(u8),
}

/// Which common names are taken for the name of a host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HostRule {
    /// A single word counts as a host too, as in Java.
    Any,
    /// Only a name with a dot counts. A single word is the name of a user.
    WithDot,
}

/// Checks the certificates below a CA against its constraints.
pub(super) fn check(
    ca: &Certificate,
    leaf: &Certificate,
    intermediates: &[&Certificate],
    hosts: HostRule,
) -> Result<(), Error> {
    let Some(constraints) = ca.raw_extension(NAME_CONSTRAINTS)? else {
        return Ok(());
    };
    let [permitted, excluded] = bases(constraints).ok_or_else(|| ca.damaged(NAME_CONSTRAINTS))?;

    let mut names = names_of(leaf)?;
    names.extend(implied_hosts(leaf, &names, hosts));
    // A CA's certificate for its own new key is exempt.
    for intermediate in intermediates.iter().filter(|it| !it.is_self_issued()) {
        names.extend(names_of(intermediate)?);
    }
    if COMPARISONS_MAX < names.len().saturating_mul(permitted.len() + excluded.len()) {
        return Err(ca.refusal("has too many name constraints for the names below it"));
    }
    let is_allowed = |name: &GeneralName| {
        let has_form = |base: &&GeneralName| base.has_form_of(name);
        let mut permitted = permitted.iter().filter(has_form).peekable();
        let mut excluded = excluded.iter().filter(has_form);
        (permitted.peek().is_none() || permitted.any(|it| it.contains(name) == Some(true)))
            && excluded.all(|it| it.contains(name) == Some(false))
    };
    if names.iter().all(is_allowed) {
        Ok(())
    } else {
        Err(leaf.refusal(&format!(
            "or an intermediate has a name outside the name constraints of {}",
            ca.shown()
        )))
    }
}

/// Returns the permitted and the excluded bases, or `None` if a subtree has a minimum or a maximum, which RFC 5280 forbids.
fn bases(constraints: &[u8]) -> Option<[Vec<GeneralName>; 2]> {
    let base = |subtree: DerElement<'_>| {
        let mut fields = DerElement::of(subtree.encoded, SEQUENCE)?.fields();
        let base = GeneralName::of(general_name(fields.any()?)?)?;
        let has_minimum = fields.take(primitive(0)).is_some_and(|it| it.contents != [0]);
        (!has_minimum && fields.is_empty()).then_some(base)
    };
    let mut fields = DerElement::of(constraints, SEQUENCE)?.fields();
    let mut list = |number| match fields.take(constructed(number)) {
        Some(subtrees) => subtrees.fields().all(base),
        None => Some(Vec::new()),
    };
    let lists = [list(0)?, list(1)?];
    fields.is_empty().then_some(lists)
}

fn names_of(certificate: &Certificate) -> Result<Vec<GeneralName>, Error> {
    let mut names: Vec<GeneralName> = match certificate.general_names()? {
        Some(names) => {
            let names: Option<Vec<GeneralName>> = names.into_iter().map(GeneralName::of).collect();
            names.ok_or_else(|| certificate.damaged(ALTERNATIVE_NAMES))?
        }
        None => {
            let addresses = certificate.subject_values(EMAIL_ADDRESS);
            addresses.map(|it| GeneralName::Mail(lower(&it))).collect()
        }
    };
    if !certificate.subject.is_empty() {
        names.push(GeneralName::Directory(certificate.subject.clone()));
    }
    Ok(names)
}

/// Returns the common names that look like hosts, except those of a form that an alternative name already has.
fn implied_hosts(leaf: &Certificate, names: &[GeneralName], hosts: HostRule) -> Vec<GeneralName> {
    let as_host = |text: String| match text.parse() {
        Ok(IpAddr::V4(address)) => Some(GeneralName::Address(address.octets().into())),
        Ok(IpAddr::V6(address)) => Some(GeneralName::Address(address.octets().into())),
        Err(_) if hosts == HostRule::WithDot && !text.contains('.') => None,
        Err(_) => is_host(text.trim_start_matches("*.")).then(|| GeneralName::Dns(lower(&text))),
    };
    let hosts = leaf.subject_values(COMMON_NAME).filter_map(as_host);
    hosts.filter(|host| !names.iter().any(|it| it.has_form_of(host))).collect()
}

impl GeneralName {
    fn of(name: DerElement<'_>) -> Option<Self> {
        let text = || lower(&String::from_utf8_lossy(name.contents));
        Some(match name.tag {
            DNS => Self::Dns(text()),
            ADDRESS => Self::Address(name.contents.into()),
            DIRECTORY => Self::Directory(CanonicalName::of(&X500Name::read(name.contents)?)),
            MAIL => Self::Mail(text()),
            URI => Self::Uri(text()),
            other => Self::Other(other),
        })
    }

    fn has_form_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Other(own), Self::Other(other)) => own == other,
            _ => discriminant(self) == discriminant(other),
        }
    }

    /// Whether the name is within this base. Returns `None` if it is partly so, or if the two cannot be compared.
    fn contains(&self, name: &Self) -> Option<bool> {
        match (self, name) {
            (Self::Dns(base), Self::Dns(name)) => {
                let is_below = name.strip_suffix(base).is_some_and(|it| it.ends_with('.'));
                let is_inside = base.is_empty() || is_below || has_host(base, name);
                (is_inside || !is_name_of(name, base)).then_some(is_inside)
            }
            (Self::Address(base), Self::Address(address)) => {
                let (network, mask) = base.split_at(base.len() / 2);
                let mut bytes = address.iter().zip(network).zip(mask);
                let is_inside = address.len() == network.len()
                    && bytes.all(|((own, network), mask)| (own ^ network) & mask == 0);
                matches!((base.len(), address.len()), (8 | 32, 4 | 16)).then_some(is_inside)
            }
            (Self::Directory(base), Self::Directory(name)) => Some(name.starts_with(base)),
            (Self::Mail(base), Self::Mail(address)) => {
                let (_, host) = address.split_once('@').filter(|(_, it)| is_host(it))?;
                Some(base == address || has_host(base, host))
            }
            (Self::Uri(base), Self::Uri(uri)) => {
                let authority = uri.split_once("://")?.1.split(['/', '?', '#']).next()?;
                let host = authority.split(':').next()?.trim_end_matches('.');
                (is_host(host) && !authority.contains('@')).then(|| has_host(base, host))
            }
            _ => None,
        }
    }
}

/// Whether `base` covers `host`. A base with a leading dot stands for the hosts below it, and any other for one host.
fn has_host(base: &str, host: &str) -> bool {
    base == host || base.starts_with('.') && host.ends_with(base)
}

fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Returns the name in lower case and without a final dot, which names the same host.
fn lower(text: &str) -> String {
    text.trim_end_matches('.').to_ascii_lowercase()
}
