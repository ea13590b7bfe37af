//! Loads a certificate chain and its private key, as Go's tls.X509KeyPair does.

use super::certificate::{Certificate, KeyType, named_curve};
use super::der::{Der, OCTET_STRING};
use super::libcrypto::{Key, KeyFormat};
use super::pem::{self, Block};

pub struct KeyPair {
    /// The certificates in DER, leaf first.
    pub chain: Vec<Vec<u8>>,
    pub key: Key,
    pub key_type: KeyType,
}

impl KeyPair {
    pub fn parse(certificate_file: &[u8], key_file: &[u8]) -> Result<KeyPair, String> {
        let chain = chain(pem::decode(certificate_file))?;
        let block = key_block(pem::decode(key_file))?;
        let leaf = Certificate::parse(&chain[0])?;
        let key = private_key(&block)?;
        leaf.key_type.check_usable()?;
        if leaf.key_type == KeyType::P224 {
            return Err("tls: unsupported certificate curve (P-224)".into());
        }
        if !Key::public(&leaf.public_key).is_some_and(|public| public.matches(&key)) {
            return Err("tls: private key does not match public key".into());
        }
        Ok(KeyPair {
            chain,
            key,
            key_type: leaf.key_type,
        })
    }
}

fn labels(blocks: &[Block]) -> String {
    let labels: Vec<&str> = blocks.iter().map(|block| block.label.as_str()).collect();
    format!(
        "after skipping PEM blocks of the following types: [{}]",
        labels.join(" ")
    )
}

fn chain(blocks: Vec<Block>) -> Result<Vec<Vec<u8>>, String> {
    let (chain, others): (Vec<_>, Vec<_>) = blocks
        .into_iter()
        .partition(|block| block.label == "CERTIFICATE");
    match others.as_slice() {
        _ if !chain.is_empty() => Ok(chain.into_iter().map(|block| block.der).collect()),
        [] => Err("tls: failed to find any PEM data in certificate input".into()),
        [only] if only.label.ends_with("PRIVATE KEY") => Err(
            "tls: failed to find certificate PEM data in certificate input, but did find a private key; PEM inputs may have been switched".into(),
        ),
        _ => Err(format!("tls: failed to find \"CERTIFICATE\" PEM block in certificate input {}", labels(&others))),
    }
}

fn key_block(mut blocks: Vec<Block>) -> Result<Block, String> {
    let is_key =
        |block: &Block| block.label == "PRIVATE KEY" || block.label.ends_with(" PRIVATE KEY");
    if let Some(index) = blocks.iter().position(is_key) {
        return Ok(blocks.swap_remove(index));
    }
    Err(match blocks.as_slice() {
        [] => "tls: failed to find any PEM data in key input".into(),
        [only] if only.label == "CERTIFICATE" => {
            "tls: found a certificate rather than a key in the PEM for the private key".into()
        }
        _ => format!(
            "tls: failed to find PEM block with type ending in \"PRIVATE KEY\" in key input {}",
            labels(&blocks)
        ),
    })
}

/// Parses a private key. The format is detected from the content, not from the PEM label.
fn private_key(block: &Block) -> Result<Key, String> {
    let key = key_format(&block.der).and_then(|format| Key::private(format, &block.der));
    key.ok_or_else(|| {
        let cause = if block.has_headers || block.label.starts_with("ENCRYPTED") {
            "encrypted keys are not supported"
        } else {
            "expected a two-prime RSA key, an ECDSA key on a named curve, or an Ed25519 key"
        };
        format!("tls: failed to parse private key: {cause}")
    })
}

/// Returns `None` for a curve with explicit parameters, which AWS-LC would accept and Go does not.
fn key_format(der: &[u8]) -> Option<KeyFormat> {
    let mut input = Der(der);
    let mut fields = input.sequence()?;
    fields.integer()?;
    if let Some(mut algorithm) = fields.sequence() {
        algorithm.oid()?;
        return algorithm.sequence().is_none().then_some(KeyFormat::Pkcs8);
    }
    if fields.read(OCTET_STRING).is_some() {
        return named_curve(Der(fields.read(0xa0)?)).map(|_| KeyFormat::Sec1);
    }
    input.0.is_empty().then_some(KeyFormat::Pkcs1)
}
