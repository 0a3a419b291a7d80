//! OAUTHBEARER (RFC 7628): the client presents a token, which names its user.
//!
//! ```text
//! client -> server   n,,^Aauth=Bearer TOKEN^A^A          BearerMessage   (^A is the byte 1)
//! client <- server   nothing, or why the token is refused as JSON. The client replies with ^A, and learns that it failed
//! ```
//!
//! Without more settings, [`UnsecuredValidator`] accepts unsigned tokens, as in Kafka. Any client can make one, so that is for tests only.
//! [`SignedValidator`] checks tokens with the issuer's keys.

pub mod issued;
mod jwk;
mod signed;

pub use jwk::{JwkSet, JwkSetError};
pub use signed::{SignedTokenError, SignedValidator};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD_INDIFFERENT as BASE64};
use serde_json::{Map, Value, json};

use super::{AuthenticationRefusal, jaas, shown};

/// A client's first message.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("[hidden]")]
pub struct BearerMessage {
    authzid: String,
    pub token: String,
}

/// The claims of a token that has been validated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenClaims {
    pub user: String,
    /// The token's expiry, in milliseconds since the epoch.
    pub expires_at: i64,
}

/// Why a token is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidToken {
    /// The required scope, if lacking it is the token's only fault.
    pub(crate) missing_scope: Option<String>,
    /// The reason for this side's log. Of the token, it shows only the names of claims.
    pub reason: String,
}

impl InvalidToken {
    pub fn new(reason: impl Into<String>) -> Self {
        Self { missing_scope: None, reason: reason.into() }
    }

    /// Returns the JSON that the client gets, first as a challenge and then as the error's text.
    pub fn json(&self) -> String {
        match &self.missing_scope {
            None => r#"{"status":"invalid_token"}"#.to_owned(),
            Some(scope) => format!(
                r#"{{"status":"insufficient_scope", "scope":{}}}"#,
                Value::from(scope.as_str())
            ),
        }
    }
}

impl BearerMessage {
    pub fn new(token: &str) -> Self {
        Self { authzid: String::new(), token: token.to_owned() }
    }

    pub fn parse(message: &[u8]) -> Result<Self, AuthenticationRefusal> {
        let malformed =
            || AuthenticationRefusal::silently("the first message of OAUTHBEARER is malformed");
        let text = std::str::from_utf8(message).map_err(|_| malformed())?;
        let (head, pairs) = text.split_once('\x01').ok_or_else(malformed)?;
        let authzid = head.strip_prefix("n,").and_then(|it| it.strip_suffix(','));
        let authzid = match authzid.ok_or_else(malformed)? {
            "" => "",
            named => named.strip_prefix("a=").ok_or_else(malformed)?,
        };
        let pairs = pairs.strip_suffix('\x01').ok_or_else(malformed)?;
        let mut auth = None;
        for pair in pairs.split_terminator('\x01') {
            let (name, value) = pair.split_once('=').ok_or_else(malformed)?;
            // All other pairs are extensions, which are ignored.
            if name == "auth" {
                auth = Some(value);
            }
        }
        let (scheme, token) = auth.and_then(|it| it.split_once(' ')).ok_or_else(malformed)?;
        if !scheme.eq_ignore_ascii_case("bearer") {
            return Err(AuthenticationRefusal::silently(
                "the client's token is not of the type Bearer",
            ));
        }
        Ok(Self {
            authzid: authzid.replace("=2C", ",").replace("=3D", "="),
            token: token.trim().to_owned(),
        })
    }

    /// Returns the bytes that a client sends.
    pub fn to_bytes(&self) -> Vec<u8> {
        format!("n,,\x01auth=Bearer {}\x01\x01", self.token).into_bytes()
    }

    /// Fails if the message names another user than its token does.
    pub fn check_user(&self, claims: &TokenClaims) -> Result<(), AuthenticationRefusal> {
        if self.authzid.is_empty() || self.authzid == claims.user {
            return Ok(());
        }
        let requested = &self.authzid;
        let user = &claims.user;
        Err(AuthenticationRefusal {
            client_message: Some(format!(
                "Authentication failed: Client requested an authorization id ({requested}) that is different from the token's \
                 principal name ({user})"
            )),
            reason: format!("user {} wants to act as {}", shown(user), shown(requested)),
        })
    }
}

/// A validator that accepts unsigned tokens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsecuredValidator {
    user_claim: String,
    scope_claim: String,
    required_scope: Vec<String>,
    skew_ms: i64,
}

impl UnsecuredValidator {
    /// Creates the validator from the options that Kafka's validator reads from the login module.
    pub fn of(entry: Option<&jaas::JaasEntry>) -> Result<Self, String> {
        let option = |name: &str| {
            let name = format!("unsecuredValidator{name}");
            let value = entry.and_then(|entry| entry.option(&name));
            value.map(|value| value.reveal().to_owned())
        };
        let skew = option("AllowableClockSkewMs").unwrap_or_else(|| "0".to_owned());
        let skew_ms = skew.parse().ok().filter(|skew: &i64| 0 <= *skew);
        let scope = option("RequiredScope").unwrap_or_default();
        Ok(Self {
            user_claim: option("PrincipalClaimName").unwrap_or_else(|| "sub".to_owned()),
            scope_claim: option("ScopeClaimName").unwrap_or_else(|| "scope".to_owned()),
            required_scope: scope.split_whitespace().map(str::to_owned).collect(),
            skew_ms: skew_ms.ok_or(
                "unsecuredValidatorAllowableClockSkewMs is to be a number of milliseconds, 0 or more",
            )?,
        })
    }

    pub fn validate(&self, token: &str, now_ms: i64) -> Result<TokenClaims, InvalidToken> {
        let mut parts = token.split('.');
        let (Some(header), Some(claims), Some(""), None) =
            (parts.next(), parts.next(), parts.next(), parts.next())
        else {
            return Err(InvalidToken::new(
                "the token is signed, or no token at all. Signed ones need sasl.oauthbearer.jwks.endpoint.url and \
                 OAuthBearerValidatorCallbackHandler",
            ));
        };
        let algorithm = object(header).and_then(|header| header.get("alg").cloned());
        if algorithm != Some(json!("none")) {
            return Err(InvalidToken::new("the token has an algorithm, but no signature"));
        }
        let claims = object(claims).ok_or_else(|| InvalidToken::new("the token has no claims"))?;
        let claims = ClaimsReader { claims: &claims, now_ms, skew_ms: self.skew_ms };
        claims.check_issued(false)?;
        let found =
            TokenClaims { expires_at: claims.expires_at()?, user: claims.user(&self.user_claim)? };
        let scope = claims.scope(&self.scope_claim);
        if !self.required_scope.iter().all(|one| scope.contains(&one.as_str())) {
            return Err(InvalidToken {
                missing_scope: Some(self.required_scope.join(" ")),
                reason: "the token has not the scope that is required".to_owned(),
            });
        }
        Ok(found)
    }
}

/// Returns an unsigned token for `user`, as clients in tests make them.
pub fn unsecured_token(user: &str, now_ms: i64, lifetime_ms: i64) -> String {
    let part = |value: &Value| BASE64.encode(value.to_string());
    let seconds = |ms: i64| ms as f64 / 1000.0;
    let claims = json!({"sub": user, "iat": seconds(now_ms), "exp": seconds(now_ms.saturating_add(lifetime_ms))});
    format!("{}.{}.", part(&json!({"alg": "none"})), part(&claims))
}

fn object(part: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&BASE64.decode(part).ok()?).ok()
}

/// Claims that are being checked.
struct ClaimsReader<'a> {
    claims: &'a Map<String, Value>,
    now_ms: i64,
    skew_ms: i64,
}

impl ClaimsReader<'_> {
    /// Returns a claim's time in milliseconds, or `None` if the claim is missing. Tokens have seconds, with or without a fraction.
    fn time(&self, name: &str) -> Result<Option<i64>, InvalidToken> {
        match self.claims.get(name) {
            None => Ok(None),
            Some(value) => match value.as_f64() {
                // The cast saturates for a time that is too large.
                #[allow(clippy::cast_possible_truncation)]
                Some(seconds) => Ok(Some((seconds * 1000.0) as i64)),
                None => Err(InvalidToken::new(format!("the claim {name} is not a time"))),
            },
        }
    }

    fn expires_at(&self) -> Result<i64, InvalidToken> {
        let missing = || InvalidToken::new("the token has no claim exp, which says when it ends");
        let expires_at = self.time("exp")?.ok_or_else(missing)?;
        if expires_at <= self.now_ms.saturating_sub(self.skew_ms) {
            return Err(InvalidToken::new("the token has expired"));
        }
        Ok(expires_at)
    }

    fn check_issued(&self, is_required: bool) -> Result<(), InvalidToken> {
        match self.time("iat")? {
            None if is_required => Err(InvalidToken::new("the token has no claim iat")),
            Some(issued) if self.now_ms.saturating_add(self.skew_ms) < issued => {
                Err(InvalidToken::new(
                    "the token is from the future: the clocks of its issuer and of this broker differ",
                ))
            }
            _ => Ok(()),
        }
    }

    fn user(&self, claim: &str) -> Result<String, InvalidToken> {
        let user = self.claims.get(claim).and_then(Value::as_str);
        let user = user.map(str::trim).filter(|user| !user.is_empty());
        let missing =
            || InvalidToken::new(format!("the token has no claim {claim}, which names the user"));
        user.map(str::to_owned).ok_or_else(missing)
    }

    /// Returns the scopes of a claim, which is a list or one string with spaces between the scopes.
    fn scope(&self, claim: &str) -> Vec<&str> {
        self.texts(claim).into_iter().flat_map(str::split_whitespace).collect()
    }

    fn texts(&self, claim: &str) -> Vec<&str> {
        match self.claims.get(claim) {
            Some(Value::String(text)) => vec![text],
            Some(Value::Array(texts)) => texts.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    fn validator(options: &str) -> UnsecuredValidator {
        let text = format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required {options};"
        );
        UnsecuredValidator::of(Some(&jaas::parse(&text).expect("an entry"))).expect("a validator")
    }

    fn token(claims: &Value) -> String {
        let header = BASE64.encode(r#"{"alg":"none"}"#);
        format!("{header}.{}.", BASE64.encode(claims.to_string()))
    }

    #[test]
    fn a_message_has_a_token_and_may_name_its_user() {
        let parse = |text: &str| BearerMessage::parse(text.as_bytes());
        let message = parse("n,a=alice,\x01x=y=z\x01auth=bearer  abc\x01\x01").expect("a message");
        assert_eq!(message.token, "abc");
        let claims = |user: &str| TokenClaims { user: user.to_owned(), expires_at: 0 };
        assert!(message.check_user(&claims("alice")).is_ok());
        assert!(message.check_user(&claims("bob")).is_err());
        let refused = message.check_user(&claims(&"line\n".repeat(1000)));
        let logged = refused.expect_err("another user").reason;
        assert!(!logged.contains('\n') && logged.len() < 300, "{logged}");
        assert_eq!(
            BearerMessage::parse(&BearerMessage::new("abc").to_bytes()),
            Ok(BearerMessage::new("abc"))
        );
        for bad in [
            "",
            "n,,",
            "n,,\x01\x01",
            "n,,\x01auth=Bearer\x01\x01",
            "n,,\x01auth=Basic abc\x01\x01",
            "y,,\x01auth=Bearer a\x01\x01",
            "n,a,\x01auth=Bearer a\x01\x01",
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_unsecured_token_is_taken_until_it_expires() {
        let plain = UnsecuredValidator::of(None).expect("the defaults");
        let made = unsecured_token("alice", NOW, 1000);
        let want = TokenClaims { user: "alice".to_owned(), expires_at: NOW + 1000 };
        assert_eq!(plain.validate(&made, NOW), Ok(want.clone()));
        assert!(plain.validate(&made, NOW + 1000).is_err());
        let skewed = validator("unsecuredValidatorAllowableClockSkewMs=\"500\"");
        assert_eq!(skewed.validate(&made, NOW + 1499), Ok(want));
        assert!(skewed.validate(&made, NOW + 1500).is_err());
        assert!(skewed.validate(&made, NOW - 501).is_err());
    }

    #[test]
    fn claims_that_are_missing_or_of_another_type_refuse_the_token() {
        let later = NOW / 1000 + 10;
        let plain = UnsecuredValidator::of(None).expect("the defaults");
        for (claims, why) in [
            (json!({"sub": "a"}), "exp"),
            (json!({"sub": "a", "exp": "soon"}), "exp"),
            (json!({"exp": later}), "sub"),
            (json!({"exp": later, "sub": 5}), "sub"),
            (json!({"exp": later, "sub": ""}), "sub"),
            (json!([]), "no claims"),
        ] {
            let refused = plain.validate(&token(&claims), NOW).expect_err(why);
            assert!(refused.reason.contains(why), "{refused:?}");
            assert_eq!(refused.json(), r#"{"status":"invalid_token"}"#);
        }
        let signed = format!("{}abc", token(&json!({"exp": later, "sub": "a"})));
        assert!(plain.validate(&signed, NOW).is_err());
    }

    #[test]
    fn a_scope_that_is_required_must_be_there() {
        let scoped = validator("unsecuredValidatorRequiredScope=\"read write\"");
        let later = NOW / 1000 + 10;
        let check = |scope: Value| {
            let claims = json!({"sub": "a", "exp": later, "scope": scope});
            scoped.validate(&token(&claims), NOW).map_err(|err| err.json())
        };
        assert!(check(json!("write read more")).is_ok());
        assert!(check(json!(["write", "read"])).is_ok());
        let missing = r#"{"status":"insufficient_scope", "scope":"read write"}"#;
        assert_eq!(check(json!("read")), Err(missing.to_owned()));
    }

    proptest! {
        #[test]
        fn no_message_and_no_token_makes_the_check_panic(
            bytes: Vec<u8>,
            text in "(n,|a=|,|\x01|auth=|Bearer |[.]|eyJhbGciOiJub25lIn0|[a-zA-Z0-9_-]|\\PC){0,20}",
            claims in "(\\{|\\}|\"exp\":|\"sub\":|\"iat\":|-?[0-9]{1,30}|1e999|\"a\"|,|\\[|\\]){0,12}",
        ) {
            let _ = BearerMessage::parse(&bytes);
            let _ = BearerMessage::parse(text.as_bytes());
            let plain = UnsecuredValidator::of(None).unwrap();
            let _ = plain.validate(&text, NOW);
            let _ = plain.validate(&format!("eyJhbGciOiJub25lIn0.{}.", BASE64.encode(claims)), i64::MIN);
        }
    }
}
