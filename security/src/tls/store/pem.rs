//! PEM: keys and certificates as text, in files or in the settings themselves.
//!
//! Libraries expect lines, and quote them in their errors. In a setting the whole key is one line, so the sections are found here.

use base64::{Engine, engine::general_purpose::STANDARD};
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};

use super::{Flaw, sealed};

/// The private key in a text. Apache Kafka takes only PKCS#8; what older commands of openssl write is taken here, too.
pub(crate) fn key(text: &str, password: Option<&str>) -> Result<PrivateKeyDer<'static>, Flaw> {
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(Flaw::Damaged(
            "its key is encrypted in the old way of openssl; `openssl pkcs8 -topk8` writes it anew"
                .to_owned(),
        ));
    }
    let mut keys = Vec::new();
    for (label, der) in sections(text)? {
        keys.push(match label {
            "PRIVATE KEY" => PrivatePkcs8KeyDer::from(der).into(),
            "RSA PRIVATE KEY" => PrivatePkcs1KeyDer::from(der).into(),
            "EC PRIVATE KEY" => PrivateSec1KeyDer::from(der).into(),
            "ENCRYPTED PRIVATE KEY" => {
                sealed::open(&der, password.ok_or(Flaw::NoKeyPassword)?)?.into()
            }
            _ => continue,
        });
    }
    match keys.len() {
        0 => Err(Flaw::Damaged("there is no private key in it".to_owned())),
        1 => Ok(keys.remove(0)),
        count => Err(Flaw::Damaged(format!(
            "there are {count} private keys in it, and one is expected"
        ))),
    }
}

/// The certificates in a text. There is at least one.
pub(crate) fn certificates(text: &str) -> Result<Vec<CertificateDer<'static>>, Flaw> {
    let sections = sections(text)?.into_iter();
    let certificates: Vec<_> = sections
        .filter(|(label, _)| *label == "CERTIFICATE")
        .map(|(_, der)| der.into())
        .collect();
    match certificates.is_empty() {
        true => Err(Flaw::Damaged("there is no certificate in it".to_owned())),
        false => Ok(certificates),
    }
}

/// The label and the bytes of each section. Text between sections is passed over.
fn sections(text: &str) -> Result<Vec<(&str, Vec<u8>)>, Flaw> {
    let begun = text.split("-----BEGIN ").enumerate().skip(1);
    begun
        .map(|(number, text)| {
            let why = || format!("its PEM section number {number} is incomplete, or is not base64");
            section(text).ok_or_else(|| Flaw::Damaged(why()))
        })
        .collect()
}

fn section(text: &str) -> Option<(&str, Vec<u8>)> {
    let (label, rest) = text.split_once("-----")?;
    let (body, _) = rest.split_once(&format!("-----END {label}-----"))?;
    let body: String = body.split_whitespace().collect();
    Some((label, STANDARD.decode(body).ok()?))
}
