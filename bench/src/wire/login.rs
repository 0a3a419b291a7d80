//! Logging in over TLS with SCRAM-SHA-256.
//!
//! The password is salted once, and not for each client. Its thousands of rounds are the clients' work, and these have processors
//! of their own where a broker is used.

use std::sync::OnceLock;

use aws_lc_rs::{digest, hmac, pbkdf2};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use futures_executor::block_on;

use super::{Body, Wire};
use crate::{
    Result, probe,
    secured::{Encrypted, Tls},
};

const SASL_HANDSHAKE: (i16, i16) = (17, 1);
const SASL_AUTHENTICATE: (i16, i16) = (36, 1);

/// Whom clients log in as.
pub(crate) struct Account {
    user: &'static str,
    password: &'static str,
    client_key: OnceLock<Vec<u8>>,
}

impl Account {
    pub(crate) fn new(user: &'static str, password: &'static str) -> Self {
        Account {
            user,
            password,
            client_key: OnceLock::new(),
        }
    }

    /// What the client answers to the broker's first message. `bare` is the client's own, without its header.
    fn prove(&self, bare: &str, challenge: &str) -> Result<String> {
        let field = |name| {
            let field = challenge.split(',').find_map(|it| it.strip_prefix(name));
            field.ok_or("the challenge is malformed")
        };
        let client_key = match self.client_key.get() {
            Some(key) => key,
            None => {
                let salt = BASE64.decode(field("s=")?)?;
                let rounds = field("i=")?.parse()?;
                let mut salted = [0; digest::SHA256_OUTPUT_LEN];
                let password = self.password.as_bytes();
                pbkdf2::derive(
                    pbkdf2::PBKDF2_HMAC_SHA256,
                    rounds,
                    &salt,
                    password,
                    &mut salted,
                );
                self.client_key
                    .get_or_init(|| sign(&salted, "Client Key").as_ref().to_vec())
            }
        };
        let ending = format!("c=biws,r={}", field("r=")?);
        let stored_key = digest::digest(&digest::SHA256, client_key);
        let signature = sign(stored_key.as_ref(), &format!("{bare},{challenge},{ending}"));
        let proof = client_key.iter().zip(signature.as_ref());
        let proof: Vec<u8> = proof.map(|(key, signed)| key ^ signed).collect();
        Ok(format!("{ending},p={}", BASE64.encode(proof)))
    }
}

fn sign(key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes())
}

impl Wire<Encrypted> {
    /// Connects, logs in, and waits for the answer to a first request.
    pub(crate) fn log_in(port: u16, tls: &Tls, account: &Account) -> Result<Self> {
        let mut wire = Wire::encrypted(port, tls)?;
        let mut mechanism = Body::default();
        mechanism.text("SCRAM-SHA-256")?;
        block_on(wire.ask_for(SASL_HANDSHAKE, &mechanism))?.succeeds("SaslHandshake")?;
        let bare = format!("n={},r=bench", account.user);
        let challenge = wire.authenticate(&format!("n,,{bare}"))?;
        wire.authenticate(&account.prove(&bare, &challenge)?)?;
        probe::ask(&mut wire.0)?;
        Ok(wire)
    }

    fn authenticate(&mut self, message: &str) -> Result<String> {
        let mut body = Body::default();
        body.bytes(message.as_bytes())?;
        let mut answer = block_on(self.ask_for(SASL_AUTHENTICATE, &body))?;
        answer.succeeds("SaslAuthenticate")?;
        answer.text()?;
        Ok(String::from_utf8(answer.bytes()?.to_vec())?)
    }
}
