//! Whose certificates are accepted: those in the trust store, and those with a valid [path](super::path) to it.
//!
//! rustls' own verifier is not used. It ignores key usages and the common name, and it refuses much that Java accepts: version 1,
//! constraints on directory names, critical policies, and peers that are trusted by their own certificate.

use std::{fmt, ptr};

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use super::{
    certificate::{Certificate, Purpose},
    path,
    store::Trusted,
};

/// As in rustls.
const INTERMEDIATES_MAX: usize = 6;

/// How many signatures one peer can make this node verify. It bounds the search for a path.
const SIGNATURES_MAX: usize = 32;

/// The certificates of a trust store that count for one purpose.
pub(super) struct Trust {
    certificates: Vec<Certificate>,
    purpose: Purpose,
    algorithms: WebPkiSupportedAlgorithms,
}

/// A depth-first search from a peer's certificate to the trust store. Peers send intermediates in any order.
struct Search<'a> {
    trust: &'a Trust,
    intermediates: &'a [Certificate],
    now: UnixTime,
    signatures_left: usize,
    /// Why the first path that reached the store is not valid.
    refusal: Option<Error>,
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Trust({} certificates)", self.certificates.len())
    }
}

impl Trust {
    /// Certificates that cannot be read are left out: a system's own list has such.
    pub(super) fn new(store: &[Trusted], purpose: Purpose, provider: &CryptoProvider) -> Self {
        let usable = store.iter().filter(|it| !it.rejected.contains(&purpose));
        Self {
            certificates: usable.flat_map(|it| Certificate::read(&it.der)).collect(),
            purpose,
            algorithms: provider.signature_verification_algorithms,
        }
    }

    /// Is this chain accepted, whatever host it is for? A certificate that is in the store itself needs no other check, as in Java.
    pub(super) fn check(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = Certificate::read(leaf)?;
        if self.certificates.iter().any(|it| it.is_same_holder(&leaf)) {
            return Ok(());
        }
        let intermediates = intermediates.iter().flat_map(|it| Certificate::read(it));
        let intermediates: Vec<_> = intermediates.collect();
        let mut search = Search {
            trust: self,
            intermediates: &intermediates,
            now,
            signatures_left: SIGNATURES_MAX,
            refusal: None,
        };
        match search.completes(&[], &leaf) {
            true => Ok(()),
            false => Err(search
                .refusal
                .unwrap_or(CertificateError::UnknownIssuer.into())),
        }
    }

    /// Does the peer have the key of its certificate? rustls' function for this cannot read every certificate that is accepted.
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
        match certificate.has_signed(message, signature.signature(), algorithms.iter().copied()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn check_tls13(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = Certificate::read(cert)?.public_key();
        let key = key.ok_or(CertificateError::BadEncoding)?.into();
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.algorithms)
    }
}

impl Search<'_> {
    /// Is there a valid path that begins with `below` and `last`?
    fn completes(&mut self, below: &[&Certificate], last: &Certificate) -> bool {
        let (trust, intermediates) = (self.trust, self.intermediates);
        let shown = [below, &[last]].concat();
        for trusted in &trust.certificates {
            if self.has_issued(trusted, last) {
                match path::check(&shown, trusted, trust.purpose, self.now) {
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

/// Looks at the certificates of clients.
#[derive(Debug)]
pub(super) struct Clients {
    trust: Trust,
    is_required: bool,
    /// Who may have issued a client's certificate. Java's clients show none if theirs is of another.
    hints: Vec<DistinguishedName>,
}

impl Clients {
    /// Fails if the store would accept no client.
    pub(super) fn new(
        store: &[Trusted],
        provider: &CryptoProvider,
        is_required: bool,
    ) -> Result<Self, String> {
        let trust = Trust::new(store, Purpose::Client, provider);
        if trust.certificates.is_empty() {
            return Err("each of its certificates is damaged or rejects clients".to_owned());
        }
        let mut issuers = RootCertStore::empty();
        issuers.add_parsable_certificates(store.iter().map(|it| it.der.clone()));
        Ok(Self {
            trust,
            is_required,
            hints: issuers.subjects(),
        })
    }
}

impl ClientCertVerifier for Clients {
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
        self.trust.algorithms.supported_schemes()
    }
}

/// Looks at the certificates of brokers that this node connects to.
#[derive(Debug)]
pub(super) struct Servers {
    pub(super) trust: Trust,
    /// `ssl.endpoint.identification.algorithm=https`
    pub(super) checks_hosts: bool,
}

impl ServerCertVerifier for Servers {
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
        self.trust.algorithms.supported_schemes()
    }
}
