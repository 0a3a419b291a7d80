//! The token that this side gets from an issuer to authenticate itself, by the grant `client_credentials` of RFC 6749 (pure).
//!
//! No error repeats a text of the issuer, because an issuer may repeat the secret that it was sent.

use std::time::Duration;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value;

use super::{ClaimsReader, object};
use crate::sasl::{Secret, jaas};

/// A token is renewed after this share of its lifetime, which is Kafka's default.
const RENEWAL_PERCENT: i64 = 80;

/// The error codes of a refused request in RFC 6749, section 5.2.
const REFUSALS: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

#[derive(Debug, Clone)]
pub struct TokenRequest {
    /// The value of the `Authorization` header.
    pub authorization: Secret,
    /// The request's body, as a URL-encoded form.
    pub form: String,
}

/// The key-value pairs that are sent with each token (KIP-342).
#[derive(Debug)]
pub struct SaslExtensions(Secret);

#[derive(Debug)]
pub struct IssuedToken {
    text: Secret,
    renews_at: i64,
    expires_at: i64,
}

/// The newest token, and the issuer's last failure since that token arrived.
#[derive(Debug, Default)]
pub struct TokenCache {
    token: Option<IssuedToken>,
    failure: Option<String>,
}

impl TokenRequest {
    pub fn new(client_id: &str, secret: &str, scope: Option<&str>) -> Self {
        let pair = STANDARD.encode(format!("{client_id}:{secret}"));
        let scope = scope.map(|scope| format!("&scope={}", url_encoded(scope)));
        Self {
            authorization: Secret::new(format!("Basic {pair}")),
            form: format!("grant_type=client_credentials{}", scope.unwrap_or_default()),
        }
    }
}

impl SaslExtensions {
    /// Reads the options `extension_NAME` of a login module. Fails if RFC 7628 does not allow one of them.
    pub fn of(entry: &jaas::JaasEntry) -> Result<Self, String> {
        let mut pairs = String::new();
        for (option, value) in entry.options() {
            let Some(name) = option.strip_prefix("extension_") else {
                continue;
            };
            if matches!(name, "" | "auth") || !name.chars().all(|c| c.is_ascii_alphabetic()) {
                return Err(
                    "a name after extension_ must consist of letters, and must not be auth"
                        .to_owned(),
                );
            }
            let value = value.reveal();
            if !value.chars().all(|c| matches!(c, ' '..='~' | '\t' | '\r' | '\n')) {
                return Err(format!("{option} must be printable ASCII"));
            }
            pairs.extend([name, "=", value, "\x01"]);
        }
        Ok(Self(Secret::new(pairs)))
    }
}

impl IssuedToken {
    /// Reads an issuer's response to a [`TokenRequest`].
    pub fn from_response(response: &str, now_ms: i64) -> Result<Self, String> {
        let response: Value = serde_json::from_str(response).unwrap_or_default();
        // An `id_token` is accepted too, as in Kafka.
        let text =
            ["access_token", "id_token"].into_iter().find_map(|name| response.get(name)?.as_str());
        Self::parse(text.ok_or("the response has no access_token")?, now_ms)
    }

    /// Reads only the token's expiry. The server checks its signature and its other claims.
    pub fn parse(text: &str, now_ms: i64) -> Result<Self, String> {
        let text = text.trim();
        let is_one_word = text.chars().all(|c| c.is_ascii_graphic());
        let claims = text.split('.').nth(1).filter(|_| is_one_word).and_then(object);
        let claims =
            ClaimsReader { claims: &claims.ok_or("the token is no JWT")?, now_ms, skew_ms: 0 };
        let expires_at = claims.expires_at().map_err(|invalid| invalid.reason)?;
        let life_ms = expires_at.saturating_sub(now_ms);
        Ok(Self {
            text: Secret::new(text),
            renews_at: now_ms.saturating_add(life_ms / 100 * RENEWAL_PERCENT),
            expires_at,
        })
    }

    /// Returns the first message of an authentication.
    pub fn message(&self, extensions: &SaslExtensions) -> Vec<u8> {
        let token = self.text.reveal();
        let extensions = extensions.0.reveal();
        format!("n,,\x01auth=Bearer {token}\x01{extensions}\x01").into_bytes()
    }
}

impl TokenCache {
    /// Returns the token, unless there is none or it has expired.
    pub fn token(&self, now_ms: i64) -> Option<&IssuedToken> {
        self.token.as_ref().filter(|it| now_ms < it.expires_at)
    }

    /// Returns why the last request to the issuer has failed, or `None` if it has not.
    pub fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Returns the time until a new token is due.
    pub fn due_in(&self, now_ms: i64) -> Duration {
        let due_at = self.token.as_ref().map_or(now_ms, |it| it.renews_at);
        Duration::from_millis(due_at.saturating_sub(now_ms).try_into().unwrap_or(0))
    }

    /// Records the outcome of a request to the issuer.
    pub fn note(&mut self, outcome: Result<IssuedToken, String>) {
        match outcome {
            Ok(token) => *self = Self { token: Some(token), failure: None },
            Err(why) => self.failure = Some(why),
        }
    }
}

/// Returns the standard reason in the response by which an issuer refuses a [`TokenRequest`].
pub fn refusal(response: &str) -> Option<&'static str> {
    let response: Value = serde_json::from_str(response).ok()?;
    let error = response.get("error")?.as_str()?;
    REFUSALS.into_iter().find(|known| *known == error)
}

/// Encodes a value for `application/x-www-form-urlencoded`.
pub fn url_encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

#[cfg(test)]
mod tests {
    use super::{super::unsecured_token, *};

    #[test]
    fn a_token_is_renewed_after_four_fifths_of_its_life() {
        let mut cache = TokenCache::default();
        assert!(cache.due_in(0).is_zero());
        for now in [0, 80_000] {
            cache.note(for_100_seconds(now));
            assert_eq!(cache.due_in(now), Duration::from_secs(80));
            assert!(cache.due_in(now + 80_001).is_zero());
        }
    }

    #[test]
    fn a_token_is_used_until_it_ends_while_the_issuer_fails() {
        let mut cache = TokenCache::default();
        cache.note(for_100_seconds(0));
        cache.note(Err("away".to_owned()));
        assert!(cache.token(99_999).is_some());
        assert!(cache.token(100_000).is_none());
        assert_eq!(cache.failure(), Some("away"));
        cache.note(for_100_seconds(100_000));
        assert_eq!(cache.failure(), None);
    }

    #[test]
    fn a_response_without_a_living_token_is_a_failure() {
        let response = |token: &str| serde_json::json!({"access_token": token}).to_string();
        let endless = unsecured_token("a", 0, i64::MAX);
        assert!(IssuedToken::from_response(&response(&endless), 5000).is_ok());
        for (response, why) in [
            ("<html>".to_owned(), "no access_token"),
            (response("opaque"), "no JWT"),
            (response(&format!("{endless}\x01a=b")), "no JWT"),
            (response("e30.e30."), "no claim exp"),
            (response(&unsecured_token("a", 0, 5000)), "has expired"),
        ] {
            let failure = IssuedToken::from_response(&response, 5000).expect_err(why);
            assert!(failure.contains(why), "{failure}");
        }
    }

    #[test]
    fn extensions_follow_the_token() {
        let extensions = |options: &str| {
            let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
            SaslExtensions::of(
                &jaas::parse(&format!("{module} required {options};")).expect("an entry"),
            )
        };
        let two = extensions("extension_a=x scope=y extension_b=z").expect("allowed");
        let message = for_100_seconds(0).expect("a token").message(&two);
        assert!(message.ends_with(b".\x01a=x\x01b=z\x01\x01"));
        for bad in ["extension_auth=x", "extension_a_b=x", "extension_a=\"\x01\""] {
            assert!(extensions(bad).is_err(), "{bad}");
        }
    }

    fn for_100_seconds(now: i64) -> Result<IssuedToken, String> {
        IssuedToken::parse(&unsecured_token("a", now, 100_000), now)
    }
}
