//! Private keys that are encrypted with a password (PKCS#8).

use cbc::cipher::{BlockModeDecrypt, KeyIvInit, block_padding::Pkcs7};
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef, der::Decode};
use pkcs12::{
    PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC as PBE_SHA1_3DES,
    kdf::{Pkcs12KeyType, derive_key_utf8},
    pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams},
};
use rustls::pki_types::PrivatePkcs8KeyDer;

use super::StoreError;

pub(super) fn open(der: &[u8], password: &str) -> Result<PrivatePkcs8KeyDer<'static>, StoreError> {
    let key = match (
        EncryptedPrivateKeyInfo::from_der(der),
        EncryptedPrivateKeyInfoRef::from_der(der),
    ) {
        (Ok(sealed), _) if sealed.encryption_algorithm.oid == PBE_SHA1_3DES => {
            open_3des(sealed, password)
        }
        (_, Ok(sealed)) if sealed.encryption_algorithm.pbes2().is_some() => {
            sealed.decrypt(password).ok().map(|it| it.as_bytes().to_vec())
        }
        _ => {
            return Err(StoreError::Damaged(
                "its key is damaged, or encrypted by an unknown cipher; `openssl pkcs8 -topk8 -v2 aes256` writes it anew".to_owned(),
            ));
        }
    };
    // The decrypted key must parse too, because one wrong password in 256 gives a valid padding.
    let key = key.filter(|key| PrivateKeyInfoRef::from_der(key).is_ok());
    key.map(Into::into).ok_or(StoreError::KeyPassword)
}

/// Decrypts the cipher of RFC 7292 that guides for Apache Kafka recommend: `openssl pkcs8 -topk8 -v1 PBE-SHA1-3DES`.
fn open_3des(sealed: EncryptedPrivateKeyInfo, password: &str) -> Option<Vec<u8>> {
    let parameters = sealed.encryption_algorithm.parameters?;
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as().ok()?;
    let derive = |what, size| {
        derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), what, iterations, size).ok()
    };
    let key = derive(Pkcs12KeyType::EncryptionKey, 24)?;
    let iv = derive(Pkcs12KeyType::Iv, 8)?;
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(sealed.encrypted_data.as_bytes()).ok()
}
