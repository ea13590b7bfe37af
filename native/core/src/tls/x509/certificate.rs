//! Parses a certificate, and rejects what Go's x509.ParseCertificate rejects. Input is untrusted.

use super::der::{self, Der, SET, Time};
use super::extensions::Extensions;
use super::libcrypto::Key;

const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// 1.2.840.113549.1.1, 1.2.840.10045.4.3 and 2.16.840.1.101.3.4.2
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const ECDSA_WITH_SHA2: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
const SHA2: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];
const NULL: &[u8] = &[0x05, 0x00];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Rsa { bits: usize, exponent: u64 },
    P224,
    P256,
    P384,
    P521,
    Ed25519,
    Unsupported,
}

impl KeyType {
    /// Returns an error if Go neither signs nor verifies with such a key.
    pub fn check_usable(self) -> Result<(), String> {
        match self {
            KeyType::Rsa {
                bits: bits @ ..1024,
                ..
            } => Err(format!("crypto/rsa: {bits}-bit keys are insecure")),
            KeyType::Rsa { exponent, .. } if exponent >= 1 << 31 => {
                Err("crypto/rsa: public exponent too large".into())
            }
            KeyType::Unsupported => Err("tls: unsupported type of public key".into()),
            _ => Ok(()),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pub der: Vec<u8>,
    pub version: u64,
    /// The serial number, without leading zeros.
    pub serial: Vec<u8>,
    /// The issuer and subject names in DER. Go compares them byte by byte.
    pub issuer: Vec<u8>,
    pub subject: Vec<u8>,
    /// The subject's last common name; empty if it has none.
    pub common_name: String,
    pub not_before: Time,
    pub not_after: Time,
    /// SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
    pub key_type: KeyType,
    /// Whether Go accepts the certificate's signature algorithm. It rejects MD5 and SHA-1, among others.
    pub has_secure_signature: bool,
    pub extensions: Extensions,
}

pub(super) fn malformed(part: &str) -> String {
    format!("x509: malformed {part}")
}

impl Certificate {
    pub fn parse(der: &[u8]) -> Result<Certificate, String> {
        let (mut fields, algorithm) = signed_part(der).ok_or_else(|| malformed("certificate"))?;
        let version = version(&mut fields).ok_or_else(|| malformed("version"))?;
        let serial = fields.integer().ok_or_else(|| malformed("serial number"))?;
        if serial[0] >= 0x80 {
            return Err("x509: negative serial number".into());
        }
        if fields.sequence().map(|inner| inner.0) != Some(algorithm.0) {
            return Err("x509: inner and outer signature algorithm identifiers don't match".into());
        }
        let is_secure = is_secure(algorithm).ok_or_else(|| malformed("signature algorithm"))?;
        let (issuer, _) = name(&mut fields).ok_or_else(|| malformed("issuer"))?;
        let (not_before, not_after) = validity(&mut fields).ok_or_else(|| malformed("validity"))?;
        let (subject, common_name) = name(&mut fields).ok_or_else(|| malformed("subject"))?;
        let public_key = fields.raw_sequence().ok_or_else(|| malformed("spki"))?;
        let key_type = key_type(public_key)
            .ok_or("x509: malformed public key or unsupported elliptic curve")?;
        let extensions = extensions(fields, version).ok_or_else(|| malformed("extensions"))?;
        Ok(Certificate {
            der: der.to_vec(),
            version,
            serial: der::magnitude(serial),
            issuer: issuer.to_vec(),
            subject: subject.to_vec(),
            common_name,
            not_before,
            not_after,
            public_key: public_key.to_vec(),
            key_type,
            has_secure_signature: is_secure,
            extensions: Extensions::parse(extensions)?,
        })
    }
}

/// Returns the fields of the TBSCertificate, and the signature's algorithm.
fn signed_part(der: &[u8]) -> Option<(Der<'_>, Der<'_>)> {
    let mut input = Der(der);
    let mut whole = input.sequence()?;
    let parts = (whole.sequence()?, whole.sequence()?);
    whole.bits()?;
    input.0.is_empty().then_some(parts)
}

fn version(fields: &mut Der<'_>) -> Option<u64> {
    match fields.optional(0xa0)? {
        None => Some(1),
        Some(explicit) => {
            Some(der::small(Der(explicit).integer()?)? + 1).filter(|version| *version <= 3)
        }
    }
}

fn validity(fields: &mut Der<'_>) -> Option<(Time, Time)> {
    let mut times = fields.sequence()?;
    Some((times.time()?, times.time()?))
}

/// Returns the list of extensions. Only version 3 may have one.
fn extensions(mut fields: Der<'_>, version: u64) -> Option<Der<'_>> {
    // The unique IDs of issuer and subject.
    fields.optional(0x81)?;
    fields.optional(0x82)?;
    match fields.optional(0xa3)? {
        None => fields.0.is_empty().then_some(Der(&[])),
        Some(explicit) => Der(explicit).sequence().filter(|_| version == 3),
    }
}

/// Reads a distinguished name, and returns its DER and its last common name.
fn name<'a>(fields: &mut Der<'a>) -> Option<(&'a [u8], String)> {
    let raw = fields.raw_sequence()?;
    let mut common_name = String::new();
    Der(raw).sequence()?.each(|sets| {
        Der(sets.read(SET)?).each(|attributes| {
            let mut attribute = attributes.sequence()?;
            let (id, (tag, value)) = (attribute.short_oid()?, attribute.any()?);
            let text = string(tag, value)?;
            if id == COMMON_NAME {
                common_name = text;
            }
            Some(())
        })
    })?;
    Some((raw, common_name))
}

fn string(tag: u8, value: &[u8]) -> Option<String> {
    let is_printable = |byte: &u8| byte.is_ascii_alphanumeric() || b"'()+,-./ :=?*&".contains(byte);
    let is_valid = match tag {
        // UTF8String, NumericString, PrintableString and IA5String.
        0x0c => true,
        0x12 => value
            .iter()
            .all(|byte| byte.is_ascii_digit() || *byte == b' '),
        0x13 => value.iter().all(is_printable),
        0x16 => value.is_ascii(),
        // Go reads a T61String as Latin-1.
        0x14 => return Some(value.iter().map(|&byte| char::from(byte)).collect()),
        0x1e => return bmp_string(value),
        _ => false,
    };
    String::from_utf8(value.to_vec()).ok().filter(|_| is_valid)
}

fn bmp_string(value: &[u8]) -> Option<String> {
    let units = value.strip_suffix(&[0, 0]).unwrap_or(value).chunks(2);
    let character = |unit: &[u8]| match u16::from_be_bytes(unit.try_into().ok()?) {
        0xfdd0..=0xfdef | 0xfffe.. => None,
        point => char::from_u32(point.into()),
    };
    units.map(character).collect()
}

fn key_type(public_key: &[u8]) -> Option<KeyType> {
    let mut info = Der(public_key).sequence()?;
    let (mut parameters, key) = (info.sequence()?, info.bits()?);
    match parameters.short_oid()? {
        id if id.strip_prefix(PKCS1) == Some(&[1]) => rsa(key).filter(|_| parameters.0 == NULL),
        EC_PUBLIC_KEY => {
            let is_valid = key.first() == Some(&4) && Key::public(public_key).is_some();
            named_curve(parameters).filter(|_| is_valid)
        }
        ED25519 => (parameters.0.is_empty() && key.len() == 32).then_some(KeyType::Ed25519),
        _ => Some(KeyType::Unsupported),
    }
}

fn rsa(key: &[u8]) -> Option<KeyType> {
    let mut numbers = Der(key).sequence()?;
    let modulus = der::magnitude(numbers.integer().filter(|bytes| bytes[0] < 0x80)?);
    let exponent = der::small(numbers.integer()?).filter(|exponent| *exponent > 0)?;
    let bits = modulus.len() * 8 - modulus.first()?.leading_zeros() as usize;
    Some(KeyType::Rsa { bits, exponent })
}

/// Returns `None` for other curves, and for curves given by explicit parameters.
pub(super) fn named_curve(mut parameters: Der<'_>) -> Option<KeyType> {
    match parameters.oid()? {
        [0x2b, 0x81, 0x04, 0x00, 0x21] => Some(KeyType::P224),
        [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07] => Some(KeyType::P256),
        [0x2b, 0x81, 0x04, 0x00, 0x22] => Some(KeyType::P384),
        [0x2b, 0x81, 0x04, 0x00, 0x23] => Some(KeyType::P521),
        _ => None,
    }
}

/// Go accepts Ed25519, and RSA or ECDSA with SHA-256, SHA-384 or SHA-512.
fn is_secure(mut algorithm: Der<'_>) -> Option<bool> {
    let id = algorithm.short_oid()?;
    Some(
        match (id.strip_prefix(PKCS1), id.strip_prefix(ECDSA_WITH_SHA2)) {
            (Some([11..=13]), _) | (_, Some([2..=4])) => true,
            (Some([10]), _) => is_usual_pss(algorithm) == Some(true),
            _ => id == ED25519 && algorithm.0.is_empty(),
        },
    )
}

/// Go requires the same hash for message and mask, and a salt as long as the hash.
fn is_usual_pss(mut algorithm: Der<'_>) -> Option<bool> {
    let mut parameters = algorithm.sequence()?;
    let hash = Der(parameters.read(0xa0)?).sequence()?.oid()?;
    let mut mask = Der(parameters.read(0xa1)?).sequence()?;
    mask.oid()?;
    let salt = der::small(Der(parameters.read(0xa2)?).integer()?)?;
    let fits = matches!(
        (hash.strip_prefix(SHA2)?, salt),
        ([1], 32) | ([2], 48) | ([3], 64)
    );
    Some(fits && mask.sequence()?.oid()? == hash)
}
