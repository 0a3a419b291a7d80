//! The certificates that are accepted: those in the trust store, and those with a valid [path](super::path) to it.
//!
//! rustls' own verifier is not used. It ignores key usages and the common name, and it refuses much that Java accepts: version 1,
//! constraints on directory names, critical policies, and peers that are trusted by their own certificate.
//!
//! This file searches for the path. `path`, `name_constraints` and `revocation` have the rules of RFC 5280.
//! `crates/security/tests/security/tls/openssl.rs` compares the decisions with those of `openssl verify`, on generated chains.

use std::{ptr, sync::Arc};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::{
    certificate::{Certificate, KeyPurpose},
    path,
    revocation::CrlSet,
    signature::PssDigest,
    store::TrustedCertificate,
};

/// The most intermediate certificates, which is the limit of rustls too.
const INTERMEDIATES_MAX: usize = 6;

/// How many signatures one peer can make this node verify. It bounds the search for a path.
const SIGNATURES_MAX: usize = 32;

/// The certificates of a trust store that count for one purpose.
#[derive(derive_more::Debug)]
#[debug("Trust({} certificates)", certificates.len())]
pub(super) struct TrustStore {
    certificates: Vec<Certificate>,
    /// The result of the revocation check for each of `certificates`.
    standings: Vec<Result<(), Error>>,
    lists: Arc<CrlSet>,
    purpose: KeyPurpose,
    algorithms: WebPkiSupportedAlgorithms,
}

/// A depth-first search from a peer's certificate to the trust store. Peers send intermediates in any order.
struct PathSearch<'a> {
    trust: &'a TrustStore,
    intermediates: &'a [Certificate],
    now: UnixTime,
    signatures_left: usize,
    /// Why the first path that reached the store is not valid.
    refusal: Option<Error>,
}

impl TrustStore {
    /// Skips certificates that cannot be read, since a system's own list has some. Fails if a revocation list is not valid for the trusted
    /// CA that it names.
    pub(super) fn new(
        store: &[TrustedCertificate],
        lists: &Arc<CrlSet>,
        purpose: KeyPurpose,
        provider: &CryptoProvider,
    ) -> Result<Self, String> {
        let usable = store.iter().filter(|it| !it.rejected.contains(&purpose));
        let certificates: Vec<_> = usable.flat_map(|it| Certificate::read(&it.der)).collect();
        let algorithms = provider.signature_verification_algorithms;
        lists.verify(&certificates, algorithms.all)?;
        let standing = |it| lists.check_stored(it, &certificates, algorithms.all);
        Ok(Self {
            standings: certificates.iter().map(standing).collect(),
            certificates,
            lists: Arc::clone(lists),
            purpose,
            algorithms,
        })
    }

    /// Checks that the chain is trusted, whatever host it is for. A certificate that is in the store itself is accepted, as in Java, unless
    /// it is revoked.
    pub(super) fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = Certificate::read(leaf)?;
        // Revocation is judged by the store's copy, because the holder of the key can make a certificate with another serial number.
        let mut refusal = None;
        for (_, standing) in self.stored().filter(|it| it.0.is_same_holder(&leaf)) {
            match standing {
                Ok(()) => return Ok(()),
                Err(revoked) => refusal = Some(revoked.clone()),
            }
        }
        let intermediates = intermediates.iter().flat_map(|it| Certificate::read(it));
        let intermediates: Vec<_> = intermediates.collect();
        let mut search = PathSearch {
            trust: self,
            intermediates: &intermediates,
            now,
            signatures_left: SIGNATURES_MAX,
            refusal,
        };
        if search.completes(&[], &leaf) {
            Ok(())
        } else {
            Err(search.refusal.unwrap_or_else(|| {
                leaf.refusal(&format!(
                    "is issued by {}, and no chain leads from there to an authority in ssl.truststore.location",
                    leaf.shown_issuer()
                ))
            }))
        }
    }

    fn stored(&self) -> impl Iterator<Item = (&Certificate, &Result<(), Error>)> {
        self.certificates.iter().zip(&self.standings)
    }

    fn schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.algorithms.supported_schemes();
        schemes.extend(PssDigest::ALL.map(PssDigest::scheme));
        schemes
    }

    /// Checks that the peer has the key of its certificate. rustls' function for this cannot read every certificate that is accepted.
    fn check_tls12(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let mut schemes = self.algorithms.mapping.iter();
        let algorithms = schemes.find(|(scheme, _)| *scheme == signature.scheme);
        let algorithms = algorithms.map_or(&[][..], |(_, algorithms)| algorithms);
        let certificate = Certificate::read(cert)?;
        if certificate.key.has_signed(message, signature.signature(), algorithms.iter().copied()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn check_tls13(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = Certificate::read(cert)?;
        let key = &certificate.key;
        let mut digests = PssDigest::ALL.into_iter();
        if let Some(digest) = digests.find(|it| it.scheme() == signature.scheme) {
            return if key.has_signed_handshake(message, signature.signature(), digest) {
                Ok(HandshakeSignatureValid::assertion())
            } else {
                Err(CertificateError::BadSignature.into())
            };
        }
        let key = key.encoded.as_slice().into();
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

impl PathSearch<'_> {
    /// Whether there is a valid path that begins with `below` and `last`.
    fn completes(&mut self, below: &[&Certificate], last: &Certificate) -> bool {
        let trust = self.trust;
        let intermediates = self.intermediates;
        let shown = [below, &[last]].concat();
        for (trusted, standing) in trust.stored() {
            if self.has_issued(trusted, last) {
                let checked = path::check(&shown, trusted, trust.purpose, self.now)
                    .and_then(|()| standing.clone())
                    .and_then(|()| {
                        trust.lists.check(&shown, trusted, self.now, trust.algorithms.all)
                    });
                match checked {
                    Ok(()) => return true,
                    Err(refusal) => self.refusal = self.refusal.take().or(Some(refusal)),
                }
            }
        }
        below.len() < INTERMEDIATES_MAX
            && intermediates.iter().any(|next| {
                !shown.iter().any(|it| ptr::eq(*it, next))
                    && self.has_issued(next, last)
                    && self.completes(&shown, next)
            })
    }

    fn has_issued(&mut self, issuer: &Certificate, certificate: &Certificate) -> bool {
        if self.signatures_left == 0 || !certificate.names_as_issuer(issuer) {
            return false;
        }
        self.signatures_left -= 1;
        certificate.is_signed_by(issuer, self.trust.algorithms.all)
    }
}

#[derive(Debug)]
pub(super) struct ClientVerifier {
    trust: TrustStore,
    is_required: bool,
    /// The accepted issuers of a client's certificate. Java's clients present none if theirs has another issuer.
    hints: Vec<DistinguishedName>,
}

impl ClientVerifier {
    /// Fails if the store would accept no client.
    pub(super) fn new(trust: TrustStore, is_required: bool) -> Result<Self, String> {
        if trust.certificates.is_empty() {
            return Err("each of its certificates is damaged or rejects clients".to_owned());
        }
        let subjects = trust.certificates.iter().map(Certificate::encoded_subject);
        let hints = subjects.map(|it| it.to_vec().into()).collect();
        Ok(Self { trust, is_required, hints })
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.trust.check(end_entity, intermediates, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.check_tls12(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.check_tls13(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}

/// The verifier of the certificates of servers that this node connects to.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    pub(super) trust: TrustStore,
    /// `ssl.endpoint.identification.algorithm=https`
    pub(super) checks_hosts: bool,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(end_entity, intermediates, now)?;
        if self.checks_hosts {
            Certificate::read(end_entity)?.check_host(server_name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.check_tls12(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.trust.check_tls13(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.trust.schemes()
    }
}
