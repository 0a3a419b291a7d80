//! Java's own key stores (JKS), which are older than PKCS12 and still widely used.

use aws_lc_rs::{
    constant_time,
    digest::{Context, SHA1_FOR_LEGACY_USE_ONLY},
};
use x509_cert::der::{Decode, SliceReader, asn1::AnyRef};

use super::{KeyEntry, OpenedStore, StoreError};

pub(super) const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];

const DIGEST: usize = 20;

const KEY: u32 = 1;
const CERTIFICATE: u32 = 2;

/// Reads a store. Its certificates are not encrypted, so reading only these needs no password. Without `key_password`, the keys are left
/// out.
pub(super) fn read(
    bytes: &[u8],
    password: Option<&str>,
    key_password: Option<&str>,
) -> Result<OpenedStore, StoreError> {
    let end = bytes.len().checked_sub(DIGEST).ok_or_else(damaged)?;
    let (content, digest) = bytes.split_at(end);
    if let Some(password) = password {
        let own = sha1(&[&utf16(password), b"Mighty Aphrodite", content]);
        constant_time::verify_slices_are_equal(&own, digest).map_err(|_| StoreError::Password)?;
    }
    let mut input = JksReader(content);
    input.take(4)?;
    let version = input.number()?;
    let count = input.number()?;
    let mut opened = OpenedStore::default();
    // The count comes from the file, so no memory is reserved for it.
    for _ in 0..count {
        let kind = input.number()?;
        input.text()?;
        input.take(8)?;
        match kind {
            KEY => {
                let sealed = input.bytes()?;
                let length = input.number()?;
                let mut chain = Vec::new();
                for _ in 0..length {
                    chain.push(certificate(&mut input, version)?);
                }
                opened.trusted.extend(chain.first().cloned());
                let key = key_password.map(|password| open(sealed, password)).transpose()?;
                opened.keys.extend(key.map(|key| KeyEntry { key, chain }));
            }
            CERTIFICATE => opened.trusted.push(certificate(&mut input, version)?),
            _ => return Err(damaged()),
        }
    }
    Ok(opened)
}

fn certificate(input: &mut JksReader<'_>, version: u32) -> Result<Vec<u8>, StoreError> {
    if version != 1 {
        input.text()?;
    }
    Ok(input.bytes()?.to_vec())
}

/// Decrypts a key. Java's own cipher XORs it with a chain of hashes of the password, each made from the one before.
fn open(sealed: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    // The sequence has the cipher's identifier, and then the encrypted data.
    let parts = || {
        let whole = AnyRef::from_der(sealed).ok()?;
        let mut parts = SliceReader::new(whole.value()).ok()?;
        AnyRef::decode(&mut parts).ok()?;
        Some(AnyRef::decode(&mut parts).ok()?.value())
    };
    let data = parts().ok_or_else(damaged)?;
    if data.len() < 2 * DIGEST {
        return Err(damaged());
    }
    let (salt, rest) = data.split_at(DIGEST);
    let (sealed, digest) = rest.split_at(rest.len() - DIGEST);
    let password = utf16(password);
    let mut mask = salt.to_vec();
    let mut key = Vec::with_capacity(sealed.len());
    for block in sealed.chunks(DIGEST) {
        mask = sha1(&[&password, &mask]);
        key.extend(block.iter().zip(&mask).map(|(a, b)| a ^ b));
    }
    match constant_time::verify_slices_are_equal(&sha1(&[&password, &key]), digest) {
        Ok(()) => Ok(key),
        Err(_) => Err(StoreError::KeyPassword),
    }
}

fn sha1(parts: &[&[u8]]) -> Vec<u8> {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    parts.iter().for_each(|part| context.update(part));
    context.finish().as_ref().to_vec()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn damaged() -> StoreError {
    StoreError::Damaged("it is no complete JKS store".to_owned())
}

struct JksReader<'a>(&'a [u8]);

impl<'a> JksReader<'a> {
    fn take(&mut self, size: usize) -> Result<&'a [u8], StoreError> {
        let (taken, rest) = self.0.split_at_checked(size).ok_or_else(damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, StoreError> {
        let bytes = self.take(4)?;
        Ok(bytes.iter().fold(0, |sum, byte| sum << 8 | u32::from(*byte)))
    }

    fn bytes(&mut self) -> Result<&'a [u8], StoreError> {
        let size = self.number()?;
        self.take(usize::try_from(size).unwrap_or(usize::MAX))
    }

    fn text(&mut self) -> Result<&'a [u8], StoreError> {
        let size = self.take(2)?;
        self.take(usize::from(u16::from_be_bytes([size[0], size[1]])))
    }
}
