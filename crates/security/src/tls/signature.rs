//! Public keys and signatures.
//!
//! rustls' algorithms verify everything but RSASSA-PSS. They know it only with a salt of the digest's size, and not as a type of key.

use std::sync::Arc;

use aws_lc_rs::{
    rsa::RsaPssSaltLength,
    signature::{
        RSA_PSS_2048_8192_SHA256, RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512,
        VerificationAlgorithm,
    },
};
use rustls::{
    Error, SignatureAlgorithm, SignatureScheme,
    crypto::CryptoProvider,
    pki_types::{PrivateKeyDer, PrivatePkcs1KeyDer, SignatureVerificationAlgorithm},
    sign::{Signer, SigningKey},
};
use x509_cert::der::{Decode, asn1::ObjectIdentifier};

use super::der::{
    BIT_STRING, DerElement, DerReader, INTEGER, OCTET_STRING, Oid, SEQUENCE, constructed,
};

const RSA: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const PSS: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.10");

pub(super) type Algorithms<'a> = &'a [&'a dyn SignatureVerificationAlgorithm];

#[derive(Clone, PartialEq, Eq)]
pub(super) struct PublicKey {
    /// The contents of the algorithm identifier, which is how rustls names algorithms.
    algorithm: Vec<u8>,
    bits: Vec<u8>,
    pub(super) encoded: Vec<u8>,
}

/// The envelope of a certificate or a revocation list.
pub(super) struct SignedEnvelope {
    message: Vec<u8>,
    algorithm: Vec<u8>,
    /// `None` if the signature cannot be valid, as when it does not consist of whole bytes.
    signature: Option<Vec<u8>>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PssDigest {
    Sha256,
    Sha384,
    Sha512,
}

/// The parameters of an RSA-PSS signature. In a key they are restrictions, and the salt's size is a minimum (RFC 4055).
#[derive(Clone, Copy)]
struct PssParameters {
    digest: PssDigest,
    salt_size: u16,
}

impl PublicKey {
    pub(super) fn read(info: DerElement<'_>) -> Option<Self> {
        let mut fields = info.fields();
        let key = Self {
            algorithm: fields.take(SEQUENCE)?.contents.to_vec(),
            bits: fields.take(BIT_STRING)?.bits()?.to_vec(),
            encoded: info.encoded.to_vec(),
        };
        fields.is_empty().then_some(key)
    }

    /// Whether this key has signed the message, by one of these algorithms.
    pub(super) fn has_signed<'a>(
        &self,
        message: &[u8],
        signature: &[u8],
        algorithms: impl IntoIterator<Item = &'a dyn SignatureVerificationAlgorithm>,
    ) -> bool {
        algorithms.into_iter().any(|it| {
            it.public_key_alg_id().as_ref() == self.algorithm
                && it.verify_signature(&self.bits, message, signature).is_ok()
        })
    }

    /// Whether this is an RSA-PSS key that has signed the handshake by [`PssDigest::scheme`].
    pub(super) fn has_signed_handshake(
        &self,
        message: &[u8],
        signature: &[u8],
        by: PssDigest,
    ) -> bool {
        parameters(&self.algorithm, PSS).is_some()
            && self.has_signed_by_pss(message, signature, by.in_handshake())
    }

    fn has_signed_by_pss(&self, message: &[u8], signature: &[u8], pss: PssParameters) -> bool {
        let algorithm = match pss.digest {
            PssDigest::Sha256 => RSA_PSS_2048_8192_SHA256,
            PssDigest::Sha384 => RSA_PSS_2048_8192_SHA384,
            PssDigest::Sha512 => RSA_PSS_2048_8192_SHA512,
        };
        let algorithm = algorithm.with_pss_salt_length(RsaPssSaltLength::Custom(pss.salt_size));
        self.allows(pss) && algorithm.verify_sig(&self.bits, message, signature).is_ok()
    }

    fn allows(&self, pss: PssParameters) -> bool {
        match parameters(&self.algorithm, PSS) {
            None => parameters(&self.algorithm, RSA).is_some(),
            Some([]) => true,
            Some(limits) => PssParameters::read(limits)
                .is_some_and(|it| it.digest == pss.digest && it.salt_size <= pss.salt_size),
        }
    }
}

impl SignedEnvelope {
    /// Returns the envelope, and a reader of the fields of its signed part.
    pub(super) fn read(der: &[u8]) -> Option<(Self, DerReader<'_>)> {
        let mut fields = DerElement::of(der, SEQUENCE)?.fields();
        let message = fields.take(SEQUENCE)?;
        let signed = Self {
            message: message.encoded.to_vec(),
            algorithm: fields.take(SEQUENCE)?.contents.to_vec(),
            signature: fields.take(BIT_STRING)?.bits().map(<[u8]>::to_vec),
        };
        fields.is_empty().then_some((signed, message.fields()))
    }

    /// The algorithm is named twice, and only the inner name is signed. If they differ, no signature is valid.
    pub(super) fn compare_algorithm(&mut self, inner: DerElement<'_>) {
        if inner.contents != self.algorithm {
            self.signature = None;
        }
    }

    pub(super) fn is_by(&self, key: &PublicKey, algorithms: Algorithms<'_>) -> bool {
        let Some(signature) = &self.signature else {
            return false;
        };
        if let Some(pss) = parameters(&self.algorithm, PSS) {
            let pss = PssParameters::read(pss);
            return pss.is_some_and(|it| key.has_signed_by_pss(&self.message, signature, it));
        }
        let all = algorithms.iter().copied();
        let named = all.filter(|it| it.signature_alg_id().as_ref() == self.algorithm);
        key.has_signed(&self.message, signature, named)
    }
}

impl PssDigest {
    pub(super) const ALL: [Self; 3] = [Self::Sha256, Self::Sha384, Self::Sha512];

    /// Returns the digest's `rsa_pss_pss_*` scheme, which RSA-PSS keys use. rustls drops these from the messages of TLS 1.2.
    pub(super) fn scheme(self) -> SignatureScheme {
        SignatureScheme::from(match self {
            Self::Sha256 => 0x0809_u16,
            Self::Sha384 => 0x080a,
            Self::Sha512 => 0x080b,
        })
    }

    fn in_handshake(self) -> PssParameters {
        let salt_size = match self {
            Self::Sha256 => 32,
            Self::Sha384 => 48,
            Self::Sha512 => 64,
        };
        PssParameters { digest: self, salt_size }
    }

    fn read(identifier: &[u8]) -> Option<Self> {
        let id = Oid::read(&mut DerElement::of(identifier, SEQUENCE)?.fields())?;
        // The OIDs of SHA-2 begin with 2.16.840.1.101.3.4.2.
        match id.0.strip_prefix(&[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2])? {
            [1] => Some(Self::Sha256),
            [2] => Some(Self::Sha384),
            [3] => Some(Self::Sha512),
            _ => None,
        }
    }
}

impl PssParameters {
    /// Returns `None` for SHA-1, which is the default, and if the mask has another digest than the message.
    fn read(der: &[u8]) -> Option<Self> {
        let mut fields = DerElement::of(der, SEQUENCE)?.fields();
        let digest = PssDigest::read(fields.take(constructed(0))?.contents)?;
        let mask = DerElement::of(fields.take(constructed(1))?.contents, SEQUENCE)?;
        let of_mask = PssDigest::read(parameters(mask.contents, MGF1)?)?;
        let mut number = |field, default| match fields.take(constructed(field)) {
            Some(it) => u16::from_der(it.contents).ok(),
            None => Some(default),
        };
        let salt_size = number(2, 20)?;
        let trailer = number(3, 1)?;
        let is_valid = of_mask == digest && trailer == 1 && fields.is_empty();
        is_valid.then_some(Self { digest, salt_size })
    }
}

/// Returns the parameters in the contents of an algorithm identifier, or `None` if it names another algorithm than `id`.
fn parameters(algorithm: &[u8], id: ObjectIdentifier) -> Option<&[u8]> {
    let mut fields = DerReader(algorithm);
    Oid::read(&mut fields)?.is(id).then_some(fields.0)
}

/// Loads the private key of a certificate that has the key `public`. Returns `None` if the two do not belong together.
pub(super) fn signing_key(
    private: PrivateKeyDer<'static>,
    public: &PublicKey,
    provider: &CryptoProvider,
) -> Result<Option<Arc<dyn SigningKey>>, Error> {
    let private = pss_as_pkcs1(&private).unwrap_or(private);
    let key = provider.key_provider.load_private_key(private)?;
    let own = key.public_key();
    let own = own.and_then(|it| PublicKey::read(DerElement::of(&it, SEQUENCE)?));
    if parameters(&public.algorithm, PSS).is_none() {
        return Ok(own.is_none_or(|it| it == *public).then_some(key));
    }
    let digests = PssDigest::ALL.into_iter();
    let digests = digests.filter(|it| public.allows(it.in_handshake()));
    let key: Arc<dyn SigningKey> = Arc::new(PssKey(key, digests.collect()));
    Ok(own.is_some_and(|it| it.bits == public.bits).then_some(key))
}

fn pss_as_pkcs1(private: &PrivateKeyDer<'_>) -> Option<PrivateKeyDer<'static>> {
    let mut fields = DerElement::of(private.secret_der(), SEQUENCE)?.fields();
    fields.take(INTEGER)?;
    parameters(fields.take(SEQUENCE)?.contents, PSS)?;
    Some(PrivatePkcs1KeyDer::from(fields.take(OCTET_STRING)?.contents.to_vec()).into())
}

/// An RSA-PSS key signs as an RSA key does, under the names of other schemes.
#[derive(Debug)]
struct PssKey(Arc<dyn SigningKey>, Vec<PssDigest>);

#[derive(Debug)]
struct PssSigner(Box<dyn Signer>, SignatureScheme);

impl SigningKey for PssKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let digest = self.1.iter().find(|it| offered.contains(&it.scheme()))?;
        let signer = self.0.choose_scheme(&[match digest {
            PssDigest::Sha256 => SignatureScheme::RSA_PSS_SHA256,
            PssDigest::Sha384 => SignatureScheme::RSA_PSS_SHA384,
            PssDigest::Sha512 => SignatureScheme::RSA_PSS_SHA512,
        }])?;
        Some(Box::new(PssSigner(signer, digest.scheme())))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl Signer for PssSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        self.0.sign(message)
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}
