//! A client's stores as PEM, for a node that connects in the client's place and may not open its files.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use rustls::pki_types::PrivateKeyDer;

use super::{
    TlsError, TlsSettings,
    certificate::KeyPurpose,
    endpoint::{TRUSTSTORE, keys_of, trusted},
};

impl TlsSettings {
    /// Reads the stores, and returns the settings that hold their contents. Those name no file and need no password.
    pub fn stores_as_pem(&self) -> Result<Vec<(&'static str, String)>, TlsError> {
        let mut settings = Vec::new();
        match &keys_of(self)?[..] {
            [] => (),
            [only] => {
                let label = match only.key {
                    PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
                    PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
                    _ => "PRIVATE KEY",
                };
                let chain = only.chain.iter().map(|it| section("CERTIFICATE", it));
                settings.push(("ssl.keystore.key", section(label, only.key.secret_der())));
                settings.push(("ssl.keystore.certificate.chain", chain.collect()));
            }
            keys => {
                let why = format!("it has {} private keys, and one is expected", keys.len());
                return Err(TlsError::of("ssl.keystore.location", why));
            }
        }
        if let Some(trusted) = trusted(&self.truststore, TRUSTSTORE)? {
            // A rejected certificate is refused: the export would drop openssl's mark of rejection, and so make it trusted.
            if trusted.iter().any(|it| it.rejected.contains(&KeyPurpose::Server)) {
                let why = "it has a certificate that is rejected for servers: remove that one";
                return Err(TlsError::of("ssl.truststore.location", why));
            }
            let certificates = trusted.iter().map(|it| section("CERTIFICATE", &it.der));
            settings.push(("ssl.truststore.certificates", certificates.collect()));
        }
        Ok(settings)
    }
}

fn section(label: &str, der: &[u8]) -> String {
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64.encode(der))
}
