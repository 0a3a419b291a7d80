//! The client's message of SASL's DIGEST-MD5 (RFC 2831), with the realm and the service that every ZooKeeper has.

use md5::{Digest, Md5};
use security::sasl::scram::new_salt;

const REALM: &str = "zk-sasl-md5";
const URI: &str = "zookeeper/zk-sasl-md5";
const NONCE_COUNT: &str = "00000001";

/// Returns the response to a challenge, or `None` if the challenge has no nonce.
pub(super) fn response(challenge: &str, user: &str, password: &str) -> Option<String> {
    let (nonce, _) = challenge.split_once("nonce=\"")?.1.split_once('"')?;
    let own_nonce = hex_digest(new_salt());
    let secret = Md5::digest(format!("{user}:{REALM}:{password}"));
    let key = hex_digest([&secret[..], format!(":{nonce}:{own_nonce}").as_bytes()].concat());
    let service = hex_digest(format!("AUTHENTICATE:{URI}"));
    let proof = hex_digest(format!("{key}:{nonce}:{NONCE_COUNT}:{own_nonce}:auth:{service}"));
    let user = user.replace('\\', "\\\\").replace('"', "\\\"");
    Some(format!(
        "charset=utf-8,username=\"{user}\",realm=\"{REALM}\",nonce=\"{nonce}\",nc={NONCE_COUNT},cnonce=\"{own_nonce}\",\
         digest-uri=\"{URI}\",response={proof},qop=auth"
    ))
}

fn hex_digest(bytes: impl AsRef<[u8]>) -> String {
    format!("{:032x}", u128::from_be_bytes(Md5::digest(bytes).into()))
}
