//! The credentials of HTTP requests.

use base64::{
    Engine,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};

use crate::sasl::Secret;

/// The credentials that a client presents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpCredentials {
    Password { user: String, password: Secret },
    Token(Secret),
}

impl HttpCredentials {
    /// Parses the value of an `Authorization` header. Returns `None` unless it is a well-formed `Basic` or `Bearer`.
    pub fn parse(value: &str) -> Option<Self> {
        let (scheme, rest) = value.trim().split_once(' ')?;
        match scheme.to_ascii_lowercase().as_str() {
            "basic" => {
                let pair = String::from_utf8(STANDARD.decode(rest.trim()).ok()?).ok()?;
                let (user, password) = pair.split_once(':')?;
                Some(Self::Password { user: user.to_owned(), password: Secret::new(password) })
            }
            "bearer" => Some(Self::Token(Secret::new(rest.trim()))),
            _ => None,
        }
    }
}

/// Returns 256 random bits, as text for a cookie.
pub fn new_session_id() -> String {
    let mut id = [0; 32];
    aws_lc_rs::rand::fill(&mut id).expect("the system has random numbers");
    URL_SAFE_NO_PAD.encode(id)
}

/// The fixed credentials of an HTTP listener without accounts. Every client is admitted if none are set.
#[derive(Debug, Clone, Default)]
pub struct AllowedCredentials {
    /// `user:password` in base64.
    basic: Option<Secret>,
    bearer: Option<Secret>,
}

impl AllowedCredentials {
    /// `basic` is `user:password`, and `bearer` is a token. If both are set, a client needs only one of them.
    pub fn new(basic: Option<&str>, bearer: Option<&str>) -> Self {
        Self {
            basic: basic.map(|it| Secret::new(STANDARD.encode(it))),
            bearer: bearer.map(Secret::new),
        }
    }

    pub(crate) fn requires_no_credentials(&self) -> bool {
        self.basic.is_none() && self.bearer.is_none()
    }

    /// Whether a request has the required credentials. `head` is the request up to its first empty line.
    pub fn admits(&self, head: &[u8]) -> bool {
        if self.requires_no_credentials() {
            return true;
        }
        let head = String::from_utf8_lossy(head);
        let mut headers = head.lines().filter_map(|line| line.split_once(':'));
        let header = headers.find(|(name, _)| name.eq_ignore_ascii_case("authorization"));
        let Some((scheme, said)) = header.and_then(|(_, value)| value.trim().split_once(' '))
        else {
            return false;
        };
        let expected = match scheme.to_ascii_lowercase().as_str() {
            "basic" => &self.basic,
            "bearer" => &self.bearer,
            _ => return false,
        };
        expected.as_ref().is_some_and(|secret| secret.is(said.trim()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_have_a_colon() {
        let password =
            HttpCredentials::Password { user: "a".to_owned(), password: Secret::new("b:c") };
        assert_eq!(HttpCredentials::parse("basic  YTpiOmM="), Some(password));
        let token = HttpCredentials::Token(Secret::new("t"));
        assert_eq!(HttpCredentials::parse("Bearer t"), Some(token));
        for malformed in ["", "Basic", "Basic a:b", "Basic YQ==", "Digest YTpiOmM="] {
            assert_eq!(HttpCredentials::parse(malformed), None, "{malformed}");
        }
    }

    #[test]
    fn only_who_knows_the_password_or_the_token_is_admitted() {
        let allowed = AllowedCredentials::new(Some("prometheus:a b"), Some("t0ken"));
        let cases = [
            ("Authorization: Basic cHJvbWV0aGV1czphIGI=", true),
            ("authorization:bearer t0ken", true),
            ("Authorization: Bearer cHJvbWV0aGV1czphIGI=", false),
            ("Authorization: Basic t0ken", false),
            ("Authorization: t0ken", false),
            ("Authorization: Bearer ", false),
            ("X-Authorization: Bearer t0ken", false),
        ];
        for (header, admitted) in cases {
            let head = format!("GET /metrics HTTP/1.1\r\nHost: a\r\n{header}\r\n");
            assert_eq!(allowed.admits(head.as_bytes()), admitted, "{header}");
        }
        assert!(
            !AllowedCredentials::new(None, Some("t"))
                .admits(b"GET / HTTP/1.1\r\nAuthorization: Basic \r\n")
        );
        assert!(AllowedCredentials::default().admits(b""));
    }
}
