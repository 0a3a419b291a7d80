//! The encryption of a source's passwords and private keys, before they enter the metadata log.
//!
//! Any peer of a controller's listener can fetch that log, old records included, and a default listener authenticates no peer.
//!
//! - The key comes from `sordini.mirror.secret`, which no request reveals. A cluster's only broker needs no setting, because it can keep a
//!   random secret in a file.
//! - The secret settings are encrypted together by AES-256-GCM, and stored as one setting.
//! - The ciphertext is bound to all other settings. It therefore cannot be copied into a connection that leads to another server.

use std::{collections::BTreeMap, io, path::PathBuf};

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey},
    hmac, rand,
};
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use cluster::mirrors::MirrorConnection;
use host::Host;
use parking_lot::Mutex;
use storage::{checkpoint, disk};

/// The broker's setting with the secret.
const SECRET_SETTING: &str = "sordini.mirror.secret";

/// The file in the metadata's directory with the secret of a single broker.
const SECRET_FILE: &str = "mirror.secret";

/// A reader of the metadata log can try secrets at leisure, so a short one would protect nothing.
const SECRET_LENGTH_MIN: usize = 20;

/// The settings of a connection that are encrypted.
const SECRET_KEYS: [&str; 4] =
    ["sasl.password", "sasl.jaas.config", "ssl.keystore.key", "ssl.key.password"];

/// The stored setting with the nonce and the ciphertext, in Base64.
const ENCRYPTED_KEY: &str = "sordini.encrypted";

type ConnectionSettings = BTreeMap<String, String>;

/// Returns the connection as the metadata may store it, or a sentence that says why it cannot be stored. May wait for the disk.
pub(super) fn encrypt(
    host: &Host,
    settings: ConnectionSettings,
) -> Result<MirrorConnection, String> {
    if !SECRET_KEYS.iter().any(|key| settings.contains_key(*key)) {
        return Ok(settings.into());
    }
    let secret = match configured_secret(host) {
        Some(secret) if SECRET_LENGTH_MIN <= secret.len() => secret.to_vec(),
        None if host.image().brokers.len() <= 1 => read_or_create_secret(host)
            .map_err(|err| format!("Cannot write {}: {err}.", secret_path(host).display()))?,
        _ => {
            return Err(format!(
                "The mirror's credentials are stored only in encrypted form. Set {SECRET_SETTING} to the same text of at least \
                 {SECRET_LENGTH_MIN} characters on all brokers, such as the output of `openssl rand -base64 32`, and restart them."
            ));
        }
    };
    encrypt_with(&secret, settings).ok_or_else(|| "The credentials cannot be encrypted.".to_owned())
}

/// Returns the settings that the operator has given. Those that sordini 0.5.0 has stored are not encrypted. May wait for the disk.
pub(super) fn decrypt(
    host: &Host,
    stored: &MirrorConnection,
) -> Result<ConnectionSettings, String> {
    if !stored.contains_key(ENCRYPTED_KEY) {
        return Ok(stored.0.clone());
    }
    let path = secret_path(host);
    let secret = match configured_secret(host) {
        Some(secret) => Some(secret.to_vec()),
        None => checkpoint::read(&*disk::real(), &path)
            .map_err(|err| format!("cannot read {}: {err}", path.display()))?,
    };
    secret.and_then(|secret| decrypt_with(&secret, stored)).ok_or_else(|| {
        format!(
            "broker {} cannot decrypt the mirror's credentials. Give all brokers the same {SECRET_SETTING}, and repeat --create",
            host.node_id()
        )
    })
}

fn configured_secret(host: &Host) -> Option<&[u8]> {
    let secret = host.fixed_config().mirror_secret.as_ref()?;
    Some(secret.reveal().as_bytes()).filter(|secret| !secret.is_empty())
}

fn secret_path(host: &Host) -> PathBuf {
    host.fixed_config().metadata_log_dir.join(SECRET_FILE)
}

/// The file is on the disk before the secret encrypts anything. Its content can become the setting's value when the cluster grows.
fn read_or_create_secret(host: &Host) -> io::Result<Vec<u8>> {
    // Without the lock, the second of two concurrent calls could replace the secret of the first.
    static CREATION: Mutex<()> = Mutex::new(());
    let _creation = CREATION.lock();
    let path = secret_path(host);
    if let Some(secret) = checkpoint::read(&*disk::real(), &path)?
        && SECRET_LENGTH_MIN <= secret.len()
    {
        return Ok(secret);
    }
    let mut random = [0; 33];
    rand::fill(&mut random).map_err(io::Error::other)?;
    let secret = BASE64.encode(random).into_bytes();
    checkpoint::replace(&*disk::real(), &path, &secret)?;
    Ok(secret)
}

fn encrypt_with(secret: &[u8], settings: ConnectionSettings) -> Option<MirrorConnection> {
    let (hidden, mut plain): (ConnectionSettings, ConnectionSettings) =
        settings.into_iter().partition(|(key, _)| SECRET_KEYS.contains(&key.as_str()));
    let mut bytes = serde_json::to_vec(&hidden).ok()?;
    let nonce = cipher(secret)?.seal_in_place_append_tag(bound_to(&plain)?, &mut bytes).ok()?;
    let nonce: &[u8; NONCE_LEN] = nonce.as_ref();
    plain.insert(ENCRYPTED_KEY.to_owned(), BASE64.encode([&nonce[..], &bytes[..]].concat()));
    Some(plain.into())
}

fn decrypt_with(secret: &[u8], stored: &MirrorConnection) -> Option<ConnectionSettings> {
    let mut settings = stored.0.clone();
    let mut bytes = BASE64.decode(settings.remove(ENCRYPTED_KEY)?).ok()?;
    let (nonce, ciphertext) = bytes.split_first_chunk_mut::<NONCE_LEN>()?;
    let nonce = Nonce::assume_unique_for_key(*nonce);
    let json = cipher(secret)?.open_in_place(nonce, bound_to(&settings)?, ciphertext).ok()?;
    settings.extend(serde_json::from_slice::<ConnectionSettings>(json).ok()?);
    Some(settings)
}

fn cipher(secret: &[u8]) -> Option<RandomizedNonceKey> {
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), b"mirror credentials");
    RandomizedNonceKey::new(&AES_256_GCM, key.as_ref()).ok()
}

/// Returns the data that the ciphertext authenticates without containing it.
fn bound_to(plain: &ConnectionSettings) -> Option<Aad<Vec<u8>>> {
    serde_json::to_vec(plain).ok().map(Aad::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &[u8] = b"a secret of twenty characters or more";

    fn settings() -> ConnectionSettings {
        let secrets = SECRET_KEYS.map(|key| (key, "geheim"));
        let all = secrets.into_iter().chain([("bootstrap.servers", "source:9092")]);
        all.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn only_the_same_secret_decrypts_the_credentials() {
        let stored = encrypt_with(SECRET, settings()).unwrap();
        assert!(stored.keys().eq(["bootstrap.servers", ENCRYPTED_KEY]));
        assert_eq!(decrypt_with(SECRET, &stored), Some(settings()));
        assert_eq!(decrypt_with(b"another secret", &stored), None);
    }

    #[test]
    fn a_connection_with_another_setting_or_a_damaged_ciphertext_is_not_decrypted() {
        for (key, value) in [
            ("bootstrap.servers", "other:9092"),
            ("sasl.mechanism", "PLAIN"),
            (ENCRYPTED_KEY, "AAAA"),
            (ENCRYPTED_KEY, "?"),
        ] {
            let mut stored = encrypt_with(SECRET, settings()).unwrap();
            stored.0.insert(key.to_owned(), value.to_owned());
            assert_eq!(decrypt_with(SECRET, &stored), None, "{key}");
        }
    }
}
