//! Name constraints: the names for which a CA may issue certificates (RFC 5280, 4.2.1.10).
//!
//! A constraint limits only names of its own form. A name that cannot be compared with such a constraint is refused.

use std::{mem::discriminant, net::IpAddr};

use rustls::Error;
use x509_cert::{
    der::{Tag, Tagged, asn1::ObjectIdentifier},
    ext::pkix::{NameConstraints, constraints::name::GeneralSubtrees, name::GeneralName},
};

use super::certificate::{ALTERNATIVE_NAMES, COMMON_NAME, Canonical, Certificate, is_name_of};

pub(super) const NAME_CONSTRAINTS: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.29.30");

const EMAIL_ADDRESS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.9.1");

/// Each name is compared with each constraint, and a peer chooses how many of both there are.
const COMPARISONS_MAX: usize = 250_000;

/// A name of a certificate, or the base of a constraint. Texts are in lower case.
enum Name {
    Dns(String),
    /// In a constraint the mask follows the address.
    Address(Vec<u8>),
    Directory(Canonical),
    Mail(String),
    Uri(String),
    Other(Tag),
}

/// Which common names are taken for the name of a host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Hosts {
    /// Also a single word, as in Java.
    Any,
    /// A single word is the name of a user.
    WithDot,
}

/// Checks the certificates below a CA against its constraints.
pub(super) fn check(
    ca: &Certificate,
    leaf: &Certificate,
    intermediates: &[&Certificate],
    hosts: Hosts,
) -> Result<(), Error> {
    let Some(constraints) = ca.extension::<NameConstraints>(NAME_CONSTRAINTS)? else {
        return Ok(());
    };
    let read = |subtrees| bases(subtrees).ok_or_else(|| ca.damaged(NAME_CONSTRAINTS));
    let permitted = read(constraints.permitted_subtrees)?;
    let excluded = read(constraints.excluded_subtrees)?;

    let mut names = names_of(leaf)?;
    names.extend(common_names_as_hosts(leaf, &names, hosts));
    // A CA's certificate for its own new key is exempt.
    for intermediate in intermediates.iter().filter(|it| !it.is_self_issued()) {
        names.extend(names_of(intermediate)?);
    }
    if COMPARISONS_MAX < names.len().saturating_mul(permitted.len() + excluded.len()) {
        return Err(ca.refusal("has too many name constraints for the names below it"));
    }
    let is_allowed = |name: &Name| {
        let has_form = |base: &&Name| base.has_form_of(name);
        let mut permitted = permitted.iter().filter(has_form).peekable();
        let mut excluded = excluded.iter().filter(has_form);
        (permitted.peek().is_none() || permitted.any(|it| it.contains(name) == Some(true)))
            && excluded.all(|it| it.contains(name) == Some(false))
    };
    match names.iter().all(is_allowed) {
        true => Ok(()),
        false => Err(leaf.refusal(&format!(
            "or an intermediate has a name outside the name constraints of {}",
            ca.shown()
        ))),
    }
}

/// `None` if a subtree has a minimum or a maximum, which RFC 5280 forbids.
fn bases(subtrees: Option<GeneralSubtrees>) -> Option<Vec<Name>> {
    let subtrees = subtrees.into_iter().flatten();
    subtrees
        .map(|it| (it.minimum == 0 && it.maximum.is_none()).then(|| Name::of(&it.base)))
        .collect()
}

fn names_of(certificate: &Certificate) -> Result<Vec<Name>, Error> {
    let mut names: Vec<Name> = match certificate.extension::<Vec<GeneralName>>(ALTERNATIVE_NAMES)? {
        Some(names) => names.iter().map(Name::of).collect(),
        None => {
            let addresses = certificate.subject_values(EMAIL_ADDRESS);
            addresses.map(|it| Name::Mail(lower(&it))).collect()
        }
    };
    if !certificate.canonical_subject().is_empty() {
        names.push(Name::Directory(certificate.canonical_subject().clone()));
    }
    Ok(names)
}

/// A common name that looks like a host stands in for one, unless an alternative name has that form.
fn common_names_as_hosts(leaf: &Certificate, names: &[Name], hosts: Hosts) -> Vec<Name> {
    let as_host = |text: String| match text.parse() {
        Ok(IpAddr::V4(address)) => Some(Name::Address(address.octets().into())),
        Ok(IpAddr::V6(address)) => Some(Name::Address(address.octets().into())),
        Err(_) if hosts == Hosts::WithDot && !text.contains('.') => None,
        Err(_) => is_host(text.trim_start_matches("*.")).then(|| Name::Dns(lower(&text))),
    };
    let hosts = leaf.subject_values(COMMON_NAME).filter_map(as_host);
    hosts
        .filter(|host| !names.iter().any(|it| it.has_form_of(host)))
        .collect()
}

impl Name {
    fn of(name: &GeneralName) -> Self {
        match name {
            GeneralName::DnsName(name) => Self::Dns(lower(name.as_str())),
            GeneralName::IpAddress(address) => Self::Address(address.as_bytes().into()),
            GeneralName::DirectoryName(name) => Self::Directory(Canonical::of(name)),
            GeneralName::Rfc822Name(address) => Self::Mail(lower(address.as_str())),
            GeneralName::UniformResourceIdentifier(uri) => Self::Uri(lower(uri.as_str())),
            other => Self::Other(other.tag()),
        }
    }

    fn has_form_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Other(own), Self::Other(other)) => own == other,
            _ => discriminant(self) == discriminant(other),
        }
    }

    /// Is the name within this base? `None` if it is partly so, or if the two cannot be compared.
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

/// A base with a leading dot stands for the hosts below it, and any other for one host.
fn has_host(base: &str, host: &str) -> bool {
    base == host || base.starts_with('.') && host.ends_with(base)
}

fn is_host(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}

/// Without a final dot, which names the same host.
fn lower(text: &str) -> String {
    text.trim_end_matches('.').to_ascii_lowercase()
}
