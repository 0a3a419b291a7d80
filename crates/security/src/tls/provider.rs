//! The cipher suites that are offered, and the choice between AWS-LC and ring to compute them.

use rustls::crypto::{CryptoProvider, aws_lc_rs, ring};

use super::{TlsError, settings::TlsSettings};

/// Returns a provider with the cipher suites that `ssl.cipher.suites` lists by IANA's names. Fails if none of them is known.
pub(super) fn provider(settings: &TlsSettings) -> Result<CryptoProvider, TlsError> {
    let mut provider = fastest();
    if settings.cipher_suites.is_empty() {
        return Ok(provider);
    }
    let name = |suite: &rustls::SupportedCipherSuite| {
        format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
    };
    let known: Vec<String> = provider.cipher_suites.iter().map(name).collect();
    provider.cipher_suites.retain(|suite| settings.cipher_suites.contains(&name(suite)));
    if provider.cipher_suites.is_empty() {
        Err(TlsError::of(
            "ssl.cipher.suites",
            format!("none of them is known here; these are: {}", known.join(", ")),
        ))
    } else {
        Ok(provider)
    }
}

/// Returns AWS-LC's provider, with ring's cipher suites where those are faster. Signatures and key agreement always use AWS-LC.
fn fastest() -> CryptoProvider {
    let mut provider = aws_lc_rs::default_provider();
    if is_ring_faster() {
        // Only the suites of TLS 1.3 are replaced, because a suite of TLS 1.2 also limits the kinds of signatures.
        let of_ring = ring::ALL_CIPHER_SUITES.iter();
        let of_ring = of_ring.filter(|suite| suite.tls13().is_some());
        for suite in &mut provider.cipher_suites {
            let same = of_ring.clone().find(|it| it.suite() == suite.suite());
            *suite = *same.unwrap_or(suite);
        }
    }
    provider
}

/// Whether ring's AES is faster. AWS-LC uses the vector instructions for AES only with AVX-512, which AMD's Zen 3 lacks.
#[cfg(target_arch = "x86_64")]
fn is_ring_faster() -> bool {
    is_x86_feature_detected!("vaes") && !is_x86_feature_detected!("avx512f")
}

#[cfg(not(target_arch = "x86_64"))]
fn is_ring_faster() -> bool {
    false
}
