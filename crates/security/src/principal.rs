//! The principal, which is a client's identity in Kafka: `User:alice`.

use std::sync::{Arc, LazyLock};

/// The principal of clients that have not authenticated.
static ANONYMOUS: LazyLock<Principal> = LazyLock::new(|| Principal::user("ANONYMOUS"));

/// A client's identity, as ACLs and quotas refer to it: a type and a name, both case-sensitive. It is cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Debug, derive_more::Display)]
#[debug("{text}")]
#[display("{text}")]
pub struct Principal {
    text: Arc<str>,
    name_at: usize,
}

impl Principal {
    /// Every authenticated client has a principal of the type `User`.
    pub fn user(name: &str) -> Self {
        Self::new("User", name)
    }

    /// Returns the principal of clients on listeners that require no authentication.
    pub fn anonymous() -> Self {
        ANONYMOUS.clone()
    }

    /// `kind` must not contain a colon.
    fn new(kind: &str, name: &str) -> Self {
        Self { text: format!("{kind}:{name}").into(), name_at: kind.len() + 1 }
    }

    /// Parses `Type:name`, or returns `None` if either part is missing. The name may have colons, as subjects of certificates do.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        (!kind.is_empty() && !name.is_empty()).then(|| Self::new(kind, name))
    }

    /// Returns the type, which is `User` unless an ACL names another one.
    pub fn kind(&self) -> &str {
        &self.text[..self.name_at - 1]
    }

    pub fn name(&self) -> &str {
        &self.text[self.name_at..]
    }

    /// Returns the form that ACLs use, such as `User:alice`.
    pub fn as_str(&self) -> &str {
        &self.text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_has_a_type_and_a_name() {
        let parts = |text| {
            let principal = Principal::parse(text)?;
            Some((principal.kind().to_owned(), principal.name().to_owned()))
        };
        let pair = |kind: &str, name: &str| Some((kind.to_owned(), name.to_owned()));
        assert_eq!(parts("User:alice"), pair("User", "alice"));
        assert_eq!(parts("User:CN=a:b,O=c"), pair("User", "CN=a:b,O=c"));
        for bad in ["alice", ":alice", "User:", ""] {
            assert_eq!(parts(bad), None, "{bad}");
        }
        assert_eq!(Principal::anonymous().as_str(), "User:ANONYMOUS");
        assert_eq!(Principal::parse("User:a"), Some(Principal::user("a")));
    }
}
