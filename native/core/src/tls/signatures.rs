//! Handshake signatures with every key that Go accepts. rustls' own providers support fewer RSA sizes, and cannot read
//! the key of a version 1 certificate.

use super::verifier::reject;
use crate::tls::x509::{Algorithm, Certificate, Hash, Key, KeyPair, KeyType};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::sign::{CertifiedKey, Signer, SigningKey};
use rustls::{
    CertificateError, DigitallySignedStruct, Error, SignatureAlgorithm, SignatureScheme as Scheme,
};
use std::sync::Arc;

/// In order of preference.
const SCHEMES: [(Scheme, Algorithm); 10] = [
    (
        Scheme::ECDSA_NISTP256_SHA256,
        Algorithm::Ecdsa(Hash::Sha256),
    ),
    (
        Scheme::ECDSA_NISTP384_SHA384,
        Algorithm::Ecdsa(Hash::Sha384),
    ),
    (
        Scheme::ECDSA_NISTP521_SHA512,
        Algorithm::Ecdsa(Hash::Sha512),
    ),
    (Scheme::ED25519, Algorithm::Ed25519),
    (Scheme::RSA_PSS_SHA256, Algorithm::RsaPss(Hash::Sha256)),
    (Scheme::RSA_PSS_SHA384, Algorithm::RsaPss(Hash::Sha384)),
    (Scheme::RSA_PSS_SHA512, Algorithm::RsaPss(Hash::Sha512)),
    (Scheme::RSA_PKCS1_SHA256, Algorithm::RsaPkcs1(Hash::Sha256)),
    (Scheme::RSA_PKCS1_SHA384, Algorithm::RsaPkcs1(Hash::Sha384)),
    (Scheme::RSA_PKCS1_SHA512, Algorithm::RsaPkcs1(Hash::Sha512)),
];

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Version {
    Tls12,
    Tls13,
}

pub fn schemes() -> Vec<Scheme> {
    SCHEMES.iter().map(|(scheme, _)| *scheme).collect()
}

/// TLS 1.3 ties each curve to one hash, and forbids PKCS #1 v1.5.
fn fits(key: KeyType, algorithm: Algorithm, version: Version) -> bool {
    match (key, algorithm) {
        (KeyType::Rsa { .. }, Algorithm::RsaPss(_))
        | (KeyType::Ed25519, Algorithm::Ed25519)
        | (KeyType::P256, Algorithm::Ecdsa(Hash::Sha256))
        | (KeyType::P384, Algorithm::Ecdsa(Hash::Sha384))
        | (KeyType::P521, Algorithm::Ecdsa(Hash::Sha512)) => true,
        (KeyType::Rsa { .. }, Algorithm::RsaPkcs1(_))
        | (KeyType::P256 | KeyType::P384 | KeyType::P521, Algorithm::Ecdsa(_)) => {
            version == Version::Tls12
        }
        _ => false,
    }
}

/// Checks that the other side has the private key of its certificate.
pub fn verify(
    version: Version,
    message: &[u8],
    certificate: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let invalid = |why: String| reject(CertificateError::BadSignature, why, None);
    let certificate = Certificate::parse(certificate).map_err(invalid)?;
    let key_type = certificate.key_type;
    key_type.check_usable().map_err(invalid)?;
    let known = SCHEMES.iter().find(|(scheme, _)| *scheme == signed.scheme);
    let Some((_, algorithm)) = known.filter(|(_, algorithm)| fits(key_type, *algorithm, version))
    else {
        return Err(invalid(format!(
            "tls: {key_type:?} certificate used with invalid signature algorithm"
        )));
    };
    match Key::public(&certificate.public_key) {
        Some(key) if key.verifies(*algorithm, message, signed.signature()) => {
            Ok(HandshakeSignatureValid::assertion())
        }
        _ => Err(invalid(
            "tls: invalid signature by the certificate's key".into(),
        )),
    }
}

/// Loads our own certificate and key from the contents of their files.
pub fn certified_key(
    certificate_file: &[u8],
    key_file: &[u8],
) -> Result<Arc<CertifiedKey>, String> {
    let KeyPair {
        chain,
        key,
        key_type,
    } = KeyPair::parse(certificate_file, key_file)?;
    let chain = chain.into_iter().map(Into::into).collect();
    let key = OwnKey {
        key: Arc::new(key),
        key_type,
    };
    Ok(Arc::new(CertifiedKey::new(chain, Arc::new(key))))
}

#[derive(Debug)]
struct OwnKey {
    key: Arc<Key>,
    key_type: KeyType,
}

impl SigningKey for OwnKey {
    /// In TLS 1.3, rustls has already removed PKCS #1 v1.5 from `offered`.
    fn choose_scheme(&self, offered: &[Scheme]) -> Option<Box<dyn Signer>> {
        let is_rsa = matches!(self.key_type, KeyType::Rsa { .. });
        let version = if is_rsa {
            Version::Tls12
        } else {
            Version::Tls13
        };
        let (scheme, algorithm) = SCHEMES.into_iter().find(|(scheme, algorithm)| {
            offered.contains(scheme) && fits(self.key_type, *algorithm, version)
        })?;
        Some(Box::new(OwnSigner {
            key: self.key.clone(),
            scheme,
            algorithm,
        }))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.key_type {
            KeyType::Rsa { .. } => SignatureAlgorithm::RSA,
            KeyType::Ed25519 => SignatureAlgorithm::ED25519,
            _ => SignatureAlgorithm::ECDSA,
        }
    }
}

#[derive(Debug)]
struct OwnSigner {
    key: Arc<Key>,
    scheme: Scheme,
    algorithm: Algorithm,
}

impl Signer for OwnSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = self.key.sign(self.algorithm, message);
        signature.ok_or_else(|| Error::General("failed to sign handshake".into()))
    }

    fn scheme(&self) -> Scheme {
        self.scheme
    }
}
