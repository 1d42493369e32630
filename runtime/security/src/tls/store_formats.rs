//! Decodes PEM, DER, PKCS#12 and JKS stores. The format is detected from the content, because Java also reads
//! a PKCS#12 file whose configured type is the default, JKS.

use std::fs::File;
use std::io::Read;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, KeyIvInit};
use p12_keystore::Pkcs12Archive;
use pkcs8::der::Decode;
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use rustls::pki_types::PrivateKeyDer;

use super::certificate::parse;
use super::jks;
use super::store::{Password, Store, StoreError};

const MAX_FILE_BYTES: u64 = 16 << 20;
/// The tag with which every DER format starts.
const DER_SEQUENCE: u8 = 0x30;

impl Store {
    /// Adds the contents of a file. `key_password` is `None` for a trust store, whose PEM keys are skipped.
    pub(super) fn add_file(
        &mut self,
        path: &str,
        store_password: &Password,
        key_password: Option<&Password>,
    ) -> Result<(), StoreError> {
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            return Err(StoreError::TooLarge { max_mib: MAX_FILE_BYTES >> 20 });
        }
        match bytes[..] {
            // The magic numbers of JKS and JCEKS.
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
                let read = jks::read(&bytes, store_password, key_password)?;
                self.keys.extend(read.keys);
                self.certificates.extend(read.certificates);
                Ok(())
            }
            [DER_SEQUENCE, ..] if parse(&bytes[..].into()).is_some() => self.add_der(&bytes),
            [DER_SEQUENCE, ..] if pkcs8::PrivateKeyInfoRef::from_der(&bytes).is_ok() => {
                self.keys.push(PrivateKeyDer::Pkcs8(bytes.into()));
                Ok(())
            }
            // In PKCS#12, the tag is followed by a long or indefinite DER length. The tag is also the
            // character `0`, but a text file that starts with `0` has no such second byte.
            [DER_SEQUENCE, 0x80..=0x84, ..] => {
                self.add_pkcs12(&bytes, store_password, key_password.is_none())
            }
            _ => self.add_pem(&bytes, key_password),
        }
    }

    /// Adds the certificates and keys of PEM text. Keys are skipped if `password` is `None`, as for a trust
    /// store.
    pub(super) fn add_pem(&mut self, text: &[u8], password: Option<&Password>) -> Result<(), StoreError> {
        // The parser's error is dropped, because it may quote the input.
        let blocks =
            pem::parse_many(text).ok().filter(|blocks| !blocks.is_empty()).ok_or(StoreError::Format)?;
        for block in blocks {
            let der = block.contents().to_vec();
            match (block.tag(), password) {
                ("CERTIFICATE" | "X509 CERTIFICATE", _) => self.certificates.push(der.into()),
                (_, None) => {}
                // OpenSSL's legacy PEM encryption.
                _ if block.headers().get("DEK-Info").is_some() => return Err(StoreError::Encryption),
                ("PRIVATE KEY", _) => self.keys.push(PrivateKeyDer::Pkcs8(der.into())),
                ("RSA PRIVATE KEY", _) => self.keys.push(PrivateKeyDer::Pkcs1(der.into())),
                ("EC PRIVATE KEY", _) => self.keys.push(PrivateKeyDer::Sec1(der.into())),
                ("ENCRYPTED PRIVATE KEY", Some(password)) => {
                    self.keys.push(PrivateKeyDer::Pkcs8(decrypt_key(&der, password)?.into()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Adds one or more concatenated DER certificates.
    fn add_der(&mut self, mut bytes: &[u8]) -> Result<(), StoreError> {
        while !bytes.trim_ascii().is_empty() {
            let (rest, _) = x509_parser::parse_x509_certificate(bytes).or(Err(StoreError::Format))?;
            self.certificates.push(bytes[..bytes.len() - rest.len()].to_vec().into());
            bytes = rest;
        }
        Ok(())
    }

    /// Adds the contents of a PKCS#12 file. As in Java, a key in a trust store vouches only for its own
    /// certificate, and not for its CA.
    fn add_pkcs12(
        &mut self,
        bytes: &[u8],
        password: &Password,
        is_trust_store: bool,
    ) -> Result<(), StoreError> {
        let archive = Pkcs12Archive::from_pkcs12(bytes, &password.text).map_err(|error| match error {
            p12_keystore::error::Error::MacError(_) => StoreError::Password(password.key),
            other => StoreError::Pkcs12(other),
        })?;
        self.keys
            .extend(archive.keys.iter().map(|bag| PrivateKeyDer::Pkcs8(bag.key.as_der().to_vec().into())));
        // `openssl pkcs12 -nokeys` writes certificates without marking any as trusted. A file with neither
        // keys nor marks can only be meant as a list of trusted certificates, so all of them are taken.
        let is_plain_list = archive.keys.is_empty() && !archive.certs.iter().any(|bag| bag.trusted);
        let taken = archive.certs.iter().filter(|bag| {
            let has_key = archive.keys.iter().any(|key| match &key.local_key_id {
                Some(id) => bag.local_key_id.as_deref() == Some(id.as_ref()),
                None => key.friendly_name.is_some() && key.friendly_name == bag.friendly_name,
            });
            !is_trust_store || is_plain_list || bag.trusted || has_key
        });
        self.certificates.extend(taken.map(|bag| bag.cert.as_der().to_vec().into()));
        Ok(())
    }
}

/// Decrypts a PKCS#8 key with PBES2, which is OpenSSL's default, or with PBE-SHA1-3DES, which older Java
/// versions require.
fn decrypt_key(der: &[u8], password: &Password) -> Result<Vec<u8>, StoreError> {
    let info = EncryptedPrivateKeyInfo::from_der(der).map_err(|_| StoreError::Format)?;
    let key = if info.encryption_algorithm.oid == pkcs12::PKCS_12_PBE_WITH_SHAAND3_KEY_TRIPLE_DES_CBC {
        decrypt_triple_des(&info, &password.text)
    } else {
        let info = pkcs8::EncryptedPrivateKeyInfoRef::from_der(der).ok();
        let info =
            info.filter(|info| info.encryption_algorithm.pbes2().is_some()).ok_or(StoreError::Encryption)?;
        info.decrypt(&password.text).ok().map(|key| key.as_bytes().to_vec())
    };
    // A wrong password sometimes yields valid padding, so also check that the result is a PKCS#8 key.
    key.filter(|key| pkcs8::PrivateKeyInfoRef::from_der(key).is_ok())
        .ok_or(StoreError::Password(password.key))
}

fn decrypt_triple_des(info: &EncryptedPrivateKeyInfo, password: &str) -> Option<Vec<u8>> {
    let Pkcs12PbeParams { salt, iterations } =
        info.encryption_algorithm.parameters.as_ref()?.decode_as().ok()?;
    let derive =
        |kind, size| derive_key_utf8::<sha1::Sha1>(password, salt.as_bytes(), kind, iterations, size).ok();
    // Triple DES takes a key of 24 bytes, and has blocks of 8.
    let key = derive(Pkcs12KeyType::EncryptionKey, 24)?;
    let iv = derive(Pkcs12KeyType::Iv, 8)?;
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &iv).ok()?;
    cipher.decrypt_padded_vec::<Pkcs7>(info.encrypted_data.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endless_file_is_refused_for_its_size() {
        let password = Password { key: "ssl.truststore.password", text: String::new() };
        let error = Store::default().add_file("/dev/zero", &password, None).unwrap_err();
        assert!(error.to_string().starts_with("is larger than 16 MiB"), "{error}");
    }
}
