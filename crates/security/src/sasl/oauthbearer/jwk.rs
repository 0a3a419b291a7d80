//! The public keys of an issuer of tokens: a JWK set (RFC 7517), and the signatures that its keys verify (RFC 7518).
//!
//! Shared secrets are never used: any party that can read the set could make a token with one.

use std::fmt;

use aws_lc_rs::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD_INDIFFERENT as BASE64};
use serde_json::Value;

/// The keys of an issuer that verify signatures. There may be none.
#[derive(Clone, PartialEq, Eq)]
pub struct Keys(Vec<Key>);

/// Why a text is no JWK set.
#[derive(Debug, thiserror::Error)]
#[error("no JWK set: {0}")]
pub struct KeysError(String);

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Key {
    id: Option<String>,
    public: Public,
}

#[derive(Clone, PartialEq, Eq)]
enum Public {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    Point { curve: String, encoded: Vec<u8> },
}

/// A token's `alg`.
#[derive(Clone, Copy)]
pub(super) enum Algorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl Keys {
    /// Fails only if the text is no JSON object with a list `keys`. Entries that cannot be used are ignored (RFC 7517, section 5):
    /// they must not hide that the issuer has withdrawn a key.
    pub fn parse(text: &str) -> Result<Self, KeysError> {
        let set = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'));
        let set = set.map_err(|err| KeysError(err.to_string()))?;
        let entries = set["keys"].as_array();
        let entries = entries.ok_or_else(|| KeysError("it has no list `keys`".to_owned()))?;
        Ok(Self(entries.iter().filter_map(Key::read).collect()))
    }

    /// No token is accepted then.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The keys that may have signed a token. Ids need not be unique, and a token need not name one.
    pub(super) fn matching(&self, id: Option<&str>, algorithm: Algorithm) -> Vec<&Key> {
        let keys = self.0.iter().filter(|key| key.fits(algorithm));
        keys.filter(|key| id.is_none() || key.id.as_deref() == id).collect()
    }
}

impl Key {
    fn read(jwk: &Value) -> Option<Self> {
        let may_verify = |all: &Vec<Value>| all.iter().any(|it| it == "verify");
        let encrypts = |name: &str| name.starts_with("ECDH") || name.starts_with("RSA");
        if !(jwk["use"].is_null() || jwk["use"] == "sig")
            || !(jwk["key_ops"].is_null() || jwk["key_ops"].as_array().is_some_and(may_verify))
            || jwk["alg"].as_str().is_some_and(encrypts)
        {
            return None;
        }
        let curve = jwk["crv"].as_str().unwrap_or_default();
        let on_curve = |encoded| Public::Point { curve: curve.to_owned(), encoded };
        let public = match (jwk["kty"].as_str()?, curve) {
            ("RSA", _) => Public::Rsa { n: number(&jwk["n"])?, e: number(&jwk["e"])? },
            ("EC", "P-256") => on_curve(point(jwk, 32)?),
            ("EC", "P-384") => on_curve(point(jwk, 48)?),
            ("EC", "P-521") => on_curve(point(jwk, 66)?),
            ("OKP", "Ed25519") => on_curve(bytes(&jwk["x"])?),
            _ => return None,
        };
        let id = jwk["kid"].as_str().map(str::to_owned);
        Some(Self { id, public })
    }

    fn fits(&self, algorithm: Algorithm) -> bool {
        match (&self.public, algorithm) {
            (Public::Rsa { .. }, Algorithm::Rsa(_)) => true,
            (Public::Point { curve, .. }, Algorithm::Curve(needed, _)) => curve == needed,
            _ => false,
        }
    }

    pub(super) fn has_signed(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        match (&self.public, algorithm) {
            (Public::Rsa { n, e }, Algorithm::Rsa(padding)) => {
                let key = RsaPublicKeyComponents { n, e };
                key.verify(padding, message, signature).is_ok()
            }
            (Public::Point { encoded, .. }, Algorithm::Curve(_, algorithm)) => {
                let key = UnparsedPublicKey::new(algorithm, encoded);
                key.verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}

impl Algorithm {
    /// `None` for `none`, for shared secrets, and for unknown names.
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "RS256" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => Self::Rsa(&signature::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA256),
            "PS384" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA384),
            "PS512" => Self::Rsa(&signature::RSA_PSS_2048_8192_SHA512),
            "ES256" => Self::Curve("P-256", &signature::ECDSA_P256_SHA256_FIXED),
            "ES384" => Self::Curve("P-384", &signature::ECDSA_P384_SHA384_FIXED),
            "ES512" => Self::Curve("P-521", &signature::ECDSA_P521_SHA512_FIXED),
            "EdDSA" => Self::Curve("Ed25519", &signature::ED25519),
            _ => return None,
        })
    }
}

/// The uncompressed form of SEC 1, in which both coordinates have `size` bytes.
fn point(jwk: &Value, size: usize) -> Option<Vec<u8>> {
    let mut point = vec![4];
    for coordinate in [number(&jwk["x"])?, number(&jwk["y"])?] {
        point.resize(point.len() + size.checked_sub(coordinate.len())?, 0);
        point.extend(coordinate);
    }
    Some(point)
}

/// Without leading zeros. Issuers that are written in Java add one for the sign.
fn number(member: &Value) -> Option<Vec<u8>> {
    let bytes = bytes(member)?.into_iter();
    Some(bytes.skip_while(|byte| *byte == 0).collect())
}

/// Both alphabets of base64, with or without padding and line breaks, as Kafka reads them.
fn bytes(member: &Value) -> Option<Vec<u8>> {
    let text: String = member.as_str()?.split_whitespace().collect();
    BASE64.decode(text.replace('+', "-").replace('/', "_")).ok()
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} keys", self.0.len())
    }
}
