//! Tokens that their issuer has signed: a JWT in the compact form of RFC 7515.

use std::collections::BTreeSet;

use base64::Engine;
use serde_json::{Map, Value};

use super::{BASE64, ClaimsReader, InvalidToken, JwkSet, TokenClaims, jwk::JwsAlgorithm, object};

/// The most keys that are tried for one token. Each costs the verification of a signature.
const CANDIDATES_MAX: usize = 8;

/// A validator that requires a signature by one of the issuer's keys, and these claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedValidator {
    /// A token must name one of these audiences. `None` accepts any audience.
    pub audience: Option<Vec<String>>,
    pub issuer: Option<String>,
    pub user_claim: String,
    /// The claim with the scopes. A token needs none, but as in Kafka no scope may be empty or repeated.
    pub scope_claim: String,
    pub skew_ms: i64,
}

/// Why a signed token is not accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SignedTokenError {
    Invalid(InvalidToken),
    /// The token names this key id, which is not in the set. The issuer may have new keys.
    UnknownKey(String),
}

fn invalid(reason: &str) -> SignedTokenError {
    SignedTokenError::Invalid(InvalidToken::new(reason))
}

impl SignedValidator {
    pub fn validate(
        &self,
        token: &str,
        keys: &JwkSet,
        now_ms: i64,
    ) -> Result<TokenClaims, SignedTokenError> {
        let malformed = || invalid("the token is not signed, or no token at all");
        let (signed, signature) = token.rsplit_once('.').ok_or_else(malformed)?;
        let (header, claims) = signed.split_once('.').ok_or_else(malformed)?;
        let header = Value::Object(object(header).ok_or_else(malformed)?);
        let signature = BASE64.decode(signature).map_err(|_| malformed())?;
        let algorithm = match header["alg"].as_str() {
            None | Some("none") => return Err(malformed()),
            Some(name) => JwsAlgorithm::named(name).ok_or_else(|| {
                invalid("the token is signed with a shared secret, or by an unknown algorithm")
            })?,
        };
        if !header["crit"].is_null() {
            return Err(invalid("the token has a critical header, and none is known"));
        }
        let id = header["kid"].as_str();
        let candidates = keys.matching(id, algorithm);
        if candidates.is_empty() {
            return Err(match id {
                Some(id) => SignedTokenError::UnknownKey(id.to_owned()),
                None => invalid("the token names no key, and none fits its algorithm"),
            });
        }
        let mut candidates = candidates.iter().take(CANDIDATES_MAX);
        if !candidates.any(|key| key.has_signed(algorithm, signed.as_bytes(), &signature)) {
            return Err(invalid("the signature of the token is wrong"));
        }
        let claims = object(claims).ok_or_else(|| invalid("the token has no claims"))?;
        self.check(&claims, now_ms).map_err(SignedTokenError::Invalid)
    }

    fn check(&self, claims: &Map<String, Value>, now_ms: i64) -> Result<TokenClaims, InvalidToken> {
        let read = ClaimsReader { claims, now_ms, skew_ms: self.skew_ms };
        read.check_issued(true)?;
        if read.time("nbf")?.is_some_and(|from| now_ms.saturating_add(self.skew_ms) < from) {
            return Err(InvalidToken::new("the token is not valid yet"));
        }
        if let Some(expected) = &self.audience
            && !read.texts("aud").iter().any(|one| expected.iter().any(|it| it == one))
        {
            return Err(InvalidToken::new(
                "the token is for another audience than sasl.oauthbearer.expected.audience",
            ));
        }
        if let Some(issuer) = &self.issuer
            && claims.get("iss").and_then(Value::as_str) != Some(issuer)
        {
            return Err(InvalidToken::new(
                "the token is of another issuer than sasl.oauthbearer.expected.issuer",
            ));
        }
        let scopes = read.texts(&self.scope_claim);
        let mut seen = BTreeSet::new();
        if !scopes.iter().all(|scope| !scope.trim().is_empty() && seen.insert(scope.trim())) {
            let claim = &self.scope_claim;
            return Err(InvalidToken::new(format!(
                "the claim {claim} has a scope that is empty or there twice"
            )));
        }
        Ok(TokenClaims { expires_at: read.expires_at()?, user: read.user(&self.user_claim)? })
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::{
        rand::SystemRandom,
        signature::{
            ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING,
            ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair,
        },
    };
    use base64::{
        Engine,
        engine::general_purpose::{STANDARD, URL_SAFE, URL_SAFE_NO_PAD},
    };
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
    use rustls::pki_types::{PrivatePkcs1KeyDer, pem::PemObject};
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_700_000_000_000;

    /// An issuer with one key, and the set that it publishes.
    fn issuer(id: &str) -> (EncodingKey, JwkSet) {
        let pair = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).expect("a key");
        let der = pair.to_pkcs8v1().expect("its bytes");
        let key = EncodingKey::from_ec_der(der.as_ref());
        let mut jwk = Jwk::from_encoding_key(&key, Algorithm::ES256).expect("a public key");
        jwk.common.key_id = Some(id.to_owned());
        let text =
            json!({"keys": [jwk, {"kty": "oct", "kid": "secret", "k": "c2VjcmV0"}]}).to_string();
        (key, JwkSet::parse(&text).expect("a set"))
    }

    fn sign(key: &EncodingKey, id: Option<&str>, claims: &Value) -> String {
        let mut header = Header::new(Algorithm::ES256);
        header.kid = id.map(str::to_owned);
        encode(&header, claims, key).expect("a token")
    }

    fn rules() -> SignedValidator {
        SignedValidator {
            audience: Some(vec!["kafka".to_owned()]),
            issuer: Some("https://issuer".to_owned()),
            user_claim: "sub".to_owned(),
            scope_claim: "scope".to_owned(),
            skew_ms: 30_000,
        }
    }

    fn claims(change: impl FnOnce(&mut Value)) -> Value {
        let now = NOW / 1000;
        let mut claims = json!({"sub": "alice", "aud": ["x", "kafka"], "iss": "https://issuer", "iat": now, "exp": now + 60});
        change(&mut claims);
        claims
    }

    #[test]
    fn a_token_is_believed_if_its_issuer_has_signed_it() {
        let (key, keys) = issuer("k1");
        let (stranger, _) = issuer("k1");
        let good = claims(|_| ());
        let check = |token: &str| rules().validate(token, &keys, NOW);
        for id in [Some("k1"), None] {
            let claims = check(&sign(&key, id, &good)).expect("a good token");
            assert_eq!((claims.user.as_str(), claims.expires_at), ("alice", NOW + 60_000));
        }
        assert!(matches!(
            check(&sign(&stranger, Some("k1"), &good)),
            Err(SignedTokenError::Invalid(_))
        ));
        assert_eq!(
            check(&sign(&key, Some("k2"), &good)),
            Err(SignedTokenError::UnknownKey("k2".to_owned()))
        );
        let unsecured = super::super::unsecured_token("alice", NOW, 1000);
        assert!(matches!(check(&unsecured), Err(SignedTokenError::Invalid(_))));
        // The set has a shared secret, which any reader of the set can sign with.
        let mut header = Header::new(Algorithm::HS256);
        header.kid = Some("secret".to_owned());
        let forged = encode(&header, &good, &EncodingKey::from_secret(b"secret").unwrap()).unwrap();
        assert!(matches!(check(&forged), Err(SignedTokenError::Invalid(_))));
    }

    #[test]
    fn a_signed_token_must_be_for_this_cluster_and_of_this_time() {
        let (key, keys) = issuer("k1");
        let refused =
            |claims: &Value| match rules().validate(&sign(&key, Some("k1"), claims), &keys, NOW) {
                Err(SignedTokenError::Invalid(invalid)) => invalid.reason,
                other => panic!("{other:?} for {claims}"),
            };
        let now = NOW / 1000;
        for (claim, value, why) in [
            ("aud", json!("other"), "audience"),
            ("aud", json!(null), "audience"),
            ("iss", json!("other"), "issuer"),
            ("exp", json!(now - 30), "expired"),
            ("exp", json!("x"), "exp"),
            ("iat", json!(now + 31), "future"),
            ("nbf", json!(now + 31), "not valid yet"),
            ("sub", json!(""), "names the user"),
            ("scope", json!(" "), "empty"),
            ("scope", json!(["a", "b", "a "]), "twice"),
        ] {
            let reason = refused(&claims(|it| it[claim] = value));
            assert!(reason.contains(why), "{reason}");
        }
    }

    #[test]
    fn text_that_is_no_jwk_set_is_refused() {
        for bad in ["", "{}", "[[]]", r#"{"keys":{}}"#, "<html>"] {
            assert!(JwkSet::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_set_without_a_key_for_signatures_is_valid_and_accepts_no_token() {
        let (jwk, token) = rsa(Algorithm::RS256);
        assert_eq!(check(&[&jwk], &token), Ok(()));
        let unknown = Err(SignedTokenError::UnknownKey("k".to_owned()));
        assert_eq!(check(&[], &token), unknown);
        for (member, value) in [
            ("use", json!("enc")),
            ("key_ops", json!(["encrypt"])),
            ("alg", json!("RSA-OAEP")),
            ("kty", json!("oct")),
            ("n", json!(7)),
        ] {
            let mut jwk = jwk.clone();
            jwk[member] = value;
            assert_eq!(check(&[&jwk], &token), unknown, "{member}");
        }
    }

    #[test]
    fn every_algorithm_with_a_public_key_is_verified() {
        use Algorithm::{PS256, PS384, PS512, RS256, RS384, RS512};
        let mut cases = Vec::from([RS256, RS384, RS512, PS256, PS384, PS512].map(rsa));
        cases.extend(["ES256", "ES384", "ES512"].map(ec));
        let pair = Ed25519KeyPair::generate().expect("a key");
        let x = URL_SAFE_NO_PAD.encode(pair.public_key());
        cases.push((
            json!({"kty": "OKP", "crv": "Ed25519", "kid": "k", "x": x}),
            token(&json!({"alg": "EdDSA", "kid": "k"}), |it| pair.sign(it)),
        ));
        let mallory = claims(|it| it["sub"] = json!("mallory")).to_string();
        for (jwk, token) in cases {
            assert_eq!(check(&[&jwk], &token), Ok(()), "{jwk}");
            let payload = token.split('.').nth(1).expect("three parts");
            let forged = token.replace(payload, &URL_SAFE_NO_PAD.encode(&mallory));
            let wrong = invalid("the signature of the token is wrong");
            assert_eq!(check(&[&jwk], &forged), Err(wrong), "{jwk}");
        }
    }

    /// Java's `BigInteger` adds a zero for the sign, and drops other leading zeros.
    #[test]
    fn numbers_of_a_key_may_be_written_as_java_reads_them() {
        let number = |jwk: &Value, member: &str| {
            let text = jwk[member].as_str().expect("a text");
            URL_SAFE_NO_PAD.decode(text).expect("base64")
        };
        // Every second key of P-521 begins with a zero.
        let mut short = std::iter::repeat_with(|| ec("ES512"));
        let short = short.find(|(jwk, _)| number(jwk, "x")[0] == 0);
        for ((jwk, token), member) in [
            (rsa(Algorithm::RS256), "n"),
            (rsa(Algorithm::RS256), "e"),
            (ec("ES256"), "y"),
            (short.expect("there is no end"), "x"),
        ] {
            let bytes = number(&jwk, member);
            for written in [
                URL_SAFE_NO_PAD.encode([&[0], &bytes[..]].concat()),
                URL_SAFE_NO_PAD.encode(bytes.trim_prefix(&[0])),
                URL_SAFE.encode(&bytes),
                STANDARD.encode(&bytes),
            ] {
                let mut jwk = jwk.clone();
                jwk[member] = json!(written);
                assert_eq!(check(&[&jwk], &token), Ok(()), "{jwk}");
            }
        }
    }

    #[test]
    fn keys_may_share_an_id_and_stand_among_entries_that_cannot_be_read() {
        let issuers = [rsa(Algorithm::RS256), ec("ES256"), ec("ES256"), ec("ES384")];
        let unread = [json!({"kty": "AKP", "kid": "k"}), json!({"kid": 1}), json!(7)];
        let set = unread.iter().chain(issuers.iter().map(|(jwk, _)| jwk));
        let set: Vec<_> = set.collect();
        for (jwk, token) in &issuers {
            assert_eq!(check(&set, token), Ok(()), "{jwk}");
        }
    }

    #[test]
    fn a_token_without_a_key_id_is_verified_with_the_keys_of_its_type() {
        let (key, _) = issuer("k");
        let jwk = json!(Jwk::from_encoding_key(&key, Algorithm::ES256).expect("a public key"));
        let token = sign(&key, None, &claims(|_| ()));
        let other = rsa(Algorithm::RS256).0;
        assert_eq!(check(&[&other, &jwk], &token), Ok(()));
        assert!(check(&[&other], &token).is_err());
    }

    #[test]
    fn a_critical_header_is_refused_and_others_are_ignored() {
        let (jwk, token) = ec_with(&json!({"alg": "ES256", "x": {"y": 1}}));
        assert_eq!(check(&[&jwk], &token), Ok(()));
        let (jwk, token) = ec_with(&json!({"alg": "ES256", "crit": ["x"], "x": "y"}));
        assert!(check(&[&jwk], &token).is_err());
    }

    fn check(set: &[&Value], token: &str) -> Result<(), SignedTokenError> {
        let keys = JwkSet::parse(&json!({"keys": set}).to_string()).expect("a set");
        rules().validate(token, &keys, NOW).map(drop)
    }

    /// A public key with the id `k`, and a good token that is signed with it.
    fn rsa(algorithm: Algorithm) -> (Value, String) {
        let pem = include_bytes!("../../../tests/stores/pkcs1-all.pem");
        let der = PrivatePkcs1KeyDer::from_pem_slice(pem).expect("a key");
        let key = EncodingKey::from_rsa_der(der.secret_pkcs1_der());
        let mut jwk = json!(Jwk::from_encoding_key(&key, algorithm).expect("a public key"));
        jwk["kid"] = json!("k");
        let mut header = Header::new(algorithm);
        header.kid = Some("k".to_owned());
        (jwk, encode(&header, &claims(|_| ()), &key).expect("a token"))
    }

    fn ec(algorithm: &str) -> (Value, String) {
        ec_with(&json!({"alg": algorithm, "kid": "k"}))
    }

    fn ec_with(header: &Value) -> (Value, String) {
        let (curve, signing) = match header["alg"].as_str() {
            Some("ES256") => ("P-256", &ECDSA_P256_SHA256_FIXED_SIGNING),
            Some("ES384") => ("P-384", &ECDSA_P384_SHA384_FIXED_SIGNING),
            _ => ("P-521", &ECDSA_P521_SHA512_FIXED_SIGNING),
        };
        let pair = EcdsaKeyPair::generate(signing).expect("a key");
        let point = &pair.public_key().as_ref()[1..];
        let (x, y) = point.split_at(point.len() / 2);
        let [x, y] = [x, y].map(|it| URL_SAFE_NO_PAD.encode(it));
        let sign = |it: &[u8]| pair.sign(&SystemRandom::new(), it).expect("a signature");
        let jwk = json!({"kty": "EC", "crv": curve, "kid": "k", "x": x, "y": y});
        (jwk, token(header, sign))
    }

    fn token<S: AsRef<[u8]>>(header: &Value, sign: impl Fn(&[u8]) -> S) -> String {
        let parts = [header, &claims(|_| ())].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
        let signed = parts.join(".");
        let signature = URL_SAFE_NO_PAD.encode(sign(signed.as_bytes()));
        format!("{signed}.{signature}")
    }
}
