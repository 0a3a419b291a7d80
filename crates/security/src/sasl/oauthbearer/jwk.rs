//! The public keys of an issuer of tokens: a JWK set (RFC 7517), and the signatures that its keys verify (RFC 7518).
//!
//! Shared secrets are never used: any party that can read the set could make a token with one.

use aws_lc_rs::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD_INDIFFERENT as BASE64};
use serde_json::Value;

/// The keys of an issuer that verify signatures. There may be none.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{} keys", _0.len())]
pub struct JwkSet(Vec<JsonWebKey>);

/// Why a text is not a JWK set.
#[derive(Debug, thiserror::Error)]
#[error("no JWK set: {0}")]
pub struct JwkSetError(String);

#[derive(Clone, PartialEq, Eq)]
pub(super) struct JsonWebKey {
    id: Option<String>,
    public: JwkMaterial,
}

#[derive(Clone, PartialEq, Eq)]
enum JwkMaterial {
    Rsa { n: Vec<u8>, e: Vec<u8> },
    Point { curve: String, encoded: Vec<u8> },
}

/// The signature algorithm that a token's `alg` names.
#[derive(Clone, Copy)]
pub(super) enum JwsAlgorithm {
    Rsa(&'static RsaParameters),
    Curve(&'static str, &'static dyn VerificationAlgorithm),
}

impl JwkSet {
    /// Fails only if the text is no JSON object with a list `keys`. Entries that cannot be used are ignored (RFC 7517, section 5):
    /// they must not hide that the issuer has withdrawn a key.
    pub fn parse(text: &str) -> Result<Self, JwkSetError> {
        let set = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'));
        let set = set.map_err(|err| JwkSetError(err.to_string()))?;
        let entries = set["keys"].as_array();
        let entries = entries.ok_or_else(|| JwkSetError("it has no list `keys`".to_owned()))?;
        Ok(Self(entries.iter().filter_map(JsonWebKey::read).collect()))
    }

    /// Whether the set has no usable key, in which case no token is accepted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the keys that may have signed a token. Ids need not be unique, and a token need not name one.
    pub(super) fn matching(&self, id: Option<&str>, algorithm: JwsAlgorithm) -> Vec<&JsonWebKey> {
        let keys = self.0.iter().filter(|key| key.fits(algorithm));
        keys.filter(|key| id.is_none() || key.id.as_deref() == id).collect()
    }
}

impl JsonWebKey {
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
        let on_curve = |encoded| JwkMaterial::Point { curve: curve.to_owned(), encoded };
        let public = match (jwk["kty"].as_str()?, curve) {
            ("RSA", _) => JwkMaterial::Rsa { n: number(&jwk["n"])?, e: number(&jwk["e"])? },
            ("EC", "P-256") => on_curve(point(jwk, 32)?),
            ("EC", "P-384") => on_curve(point(jwk, 48)?),
            ("EC", "P-521") => on_curve(point(jwk, 66)?),
            ("OKP", "Ed25519") => on_curve(bytes(&jwk["x"])?),
            _ => return None,
        };
        let id = jwk["kid"].as_str().map(str::to_owned);
        Some(Self { id, public })
    }

    fn fits(&self, algorithm: JwsAlgorithm) -> bool {
        match (&self.public, algorithm) {
            (JwkMaterial::Rsa { .. }, JwsAlgorithm::Rsa(_)) => true,
            (JwkMaterial::Point { curve, .. }, JwsAlgorithm::Curve(needed, _)) => curve == needed,
            _ => false,
        }
    }

    pub(super) fn has_signed(
        &self,
        algorithm: JwsAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        match (&self.public, algorithm) {
            (JwkMaterial::Rsa { n, e }, JwsAlgorithm::Rsa(padding)) => {
                let key = RsaPublicKeyComponents { n, e };
                key.verify(padding, message, signature).is_ok()
            }
            (JwkMaterial::Point { encoded, .. }, JwsAlgorithm::Curve(_, algorithm)) => {
                let key = UnparsedPublicKey::new(algorithm, encoded);
                key.verify(message, signature).is_ok()
            }
            _ => false,
        }
    }
}

impl JwsAlgorithm {
    /// Returns `None` for the algorithm `none`, for algorithms with shared secrets, and for unknown names.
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

/// Returns the key's point in the uncompressed form of SEC 1, in which both coordinates have `size` bytes.
fn point(jwk: &Value, size: usize) -> Option<Vec<u8>> {
    let mut point = vec![4];
    for coordinate in [number(&jwk["x"])?, number(&jwk["y"])?] {
        point.resize(point.len() + size.checked_sub(coordinate.len())?, 0);
        point.extend(coordinate);
    }
    Some(point)
}

/// Decodes a number, and drops its leading zeros. Issuers that are written in Java add one for the sign.
fn number(member: &Value) -> Option<Vec<u8>> {
    let bytes = bytes(member)?.into_iter();
    Some(bytes.skip_while(|byte| *byte == 0).collect())
}

/// Decodes either alphabet of base64, with or without padding and line breaks, as Kafka does.
fn bytes(member: &Value) -> Option<Vec<u8>> {
    let text: String = member.as_str()?.split_whitespace().collect();
    BASE64.decode(text.replace('+', "-").replace('/', "_")).ok()
}
