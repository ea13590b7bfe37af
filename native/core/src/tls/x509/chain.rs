//! Verifies a presented chain. AWS-LC builds the path and checks signatures, validity and policies. Go's additional
//! rules are then applied to that path, including its trust anchor.
//!
//! AWS-LC follows the first issuer that has the right name, whereas Go tries them all. The difference matters during a
//! CA rotation, so AWS-LC is called once for each plausible anchor and each choice of first intermediate.

use super::libcrypto::{self, KeyIds, PathError};
use super::{Certificate, KeyType, Roots};

/// Maximum number of calls to AWS-LC for one presented chain.
const ATTEMPTS_MAX: usize = 64;
/// Maximum number of intermediates that are considered. Any client can send them, and each attempt parses them all.
const INTERMEDIATES_MAX: usize = 16;
/// Maximum number of possible causes in one error.
const HINTS_MAX: usize = 4;
/// Maximum RSA key size, the same as Go's limit in handshakes.
const RSA_BITS_MAX: usize = 8192;
const ANY_PURPOSE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];
const UNKNOWN_AUTHORITY: &str = "x509: certificate signed by unknown authority";

/// The extended key usage that a chain must allow.
#[derive(Clone, Copy, Debug)]
pub enum Purpose {
    Server = 1,
    Client = 2,
}

/// Why a chain was rejected. The variant selects the TLS alert.
#[derive(Debug)]
pub enum ChainError {
    Expired(String),
    UnknownAuthority(String),
    Invalid(String),
}

/// Parses the certificates of a handshake. Like Go, it fails on any malformed one, even if the path does not need it.
pub fn parse_presented<'a>(
    presented: impl Iterator<Item = &'a [u8]>,
    sender: Purpose,
) -> Result<Vec<Certificate>, String> {
    let (failure, sender) = match sender {
        Purpose::Server => ("certificate from server", "server"),
        Purpose::Client => ("client certificate", "client"),
    };
    let parse = |der| {
        let certificate = Certificate::parse(der)
            .map_err(|error| format!("tls: failed to parse {failure}: {error}"))?;
        match certificate.key_type {
            KeyType::Rsa { bits, .. } if bits > RSA_BITS_MAX => Err(format!(
                "tls: {sender} sent certificate containing RSA key larger than {RSA_BITS_MAX} bits"
            )),
            _ => Ok(certificate),
        }
    };
    presented.map(parse).collect()
}

impl Roots {
    /// Verifies that `leaf` chains to one of the roots, using `others` as intermediates. `now` is in seconds since
    /// 1970.
    pub fn verify(
        &self,
        leaf: &Certificate,
        others: &[Certificate],
        purpose: Purpose,
        now: i64,
    ) -> Result<(), ChainError> {
        check_certificate(leaf, now)?;
        if self.0.iter().any(|root| root.der == leaf.der) {
            return check_path(&[leaf], purpose);
        }
        let issuers: Vec<&[u8]> = others
            .iter()
            .chain([leaf])
            .map(|one| one.issuer.as_slice())
            .collect();
        let mut hints = Vec::new();
        let mut is_usable = |candidate: &&Certificate, is_anchor: bool| {
            issuers.contains(&candidate.subject.as_slice())
                && check_issuer(candidate, is_anchor, now)
                    .map_err(|error| hints.push(error))
                    .is_ok()
        };
        let anchors: Vec<_> = self.0.iter().filter(|root| is_usable(root, true)).collect();
        let intermediates: Vec<_> = others
            .iter()
            .filter(|one| is_usable(one, false))
            .take(INTERMEDIATES_MAX)
            .collect();
        let mut failure = None;
        for (key_ids, anchor, first) in attempts(&anchors, intermediates.len()).take(ATTEMPTS_MAX) {
            let ordered = [&intermediates[first..], &intermediates[..first]].concat();
            match libcrypto::validate_path(leaf, &ordered, anchor, key_ids, now) {
                Ok(path) => match check_path(&path, purpose) {
                    Ok(()) => return Ok(()),
                    Err(error) => failure = failure.or(Some(error)),
                },
                Err(PathError::NoIssuer) => {}
                Err(PathError::Other(cause)) => hints.push(cause),
            }
        }
        Err(failure.unwrap_or_else(|| unknown_authority(hints)))
    }
}

/// Builds the "unknown authority" error. `hints` explain why candidate issuers were not used.
fn unknown_authority(mut hints: Vec<String>) -> ChainError {
    hints.dedup();
    hints.truncate(HINTS_MAX);
    ChainError::UnknownAuthority(match hints.as_slice() {
        [] => UNKNOWN_AUTHORITY.into(),
        _ => format!(
            "{UNKNOWN_AUTHORITY} (possibly because of {})",
            hints.join(", or ")
        ),
    })
}

/// Yields the combinations to try: key identifier mode, anchor and first intermediate. Go uses key identifiers only to
/// order the candidates, so they are ignored in a second round.
fn attempts<'a>(
    anchors: &[&'a Certificate],
    intermediates: usize,
) -> impl Iterator<Item = (KeyIds, &'a Certificate, usize)> {
    (0..intermediates.max(1)).flat_map(move |first| {
        let round = move |key_ids| anchors.iter().map(move |anchor| (key_ids, *anchor, first));
        round(KeyIds::MustMatch).chain(round(KeyIds::Ignored))
    })
}

/// Runs the checks that apply to a certificate in any position of the chain.
fn check_certificate(certificate: &Certificate, now: i64) -> Result<(), ChainError> {
    let Certificate {
        not_before,
        not_after,
        ..
    } = certificate;
    let outside = |relation: &str, time: &str| {
        Err(ChainError::Expired(format!(
            "x509: certificate has expired or is not yet valid: current time is {relation} {time}"
        )))
    };
    if certificate.extensions.has_unhandled_critical {
        Err(ChainError::Invalid(
            "x509: unhandled critical extension".into(),
        ))
    } else if now < not_before.unix {
        outside("before", &not_before.text)
    } else if now > not_after.unix {
        outside("after", &not_after.text)
    } else {
        Ok(())
    }
}

/// Checks that a certificate may issue others. Only an anchor may predate version 3 and so lack the CA flag.
fn check_issuer(issuer: &Certificate, is_anchor: bool, now: i64) -> Result<(), String> {
    let is_ca = issuer
        .extensions
        .is_ca
        .unwrap_or(is_anchor && issuer.version < 3);
    let checked = if !is_ca || issuer.extensions.forbids_signing_certificates {
        Err(
            "x509: invalid signature: parent certificate cannot sign this kind of certificate"
                .into(),
        )
    } else {
        issuer
            .key_type
            .check_usable()
            .and(check_certificate(issuer, now).map_err(ChainError::into_text))
    };
    checked.map_err(|cause| {
        format!(
            "{cause:?} while trying to verify candidate authority certificate {:?}",
            issuer.common_name
        )
    })
}

/// Applies Go's rules to a path that runs from the leaf to the anchor.
fn check_path(path: &[&Certificate], purpose: Purpose) -> Result<(), ChainError> {
    let wanted = [0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, purpose as u8];
    for (depth, certificate) in path.iter().enumerate() {
        let purposes = &certificate.extensions.purposes;
        if !purposes.is_empty()
            && !purposes
                .iter()
                .any(|one| *one == wanted || one == ANY_PURPOSE)
        {
            return Err(ChainError::Invalid(
                "x509: certificate specifies an incompatible key usage".into(),
            ));
        }
        if depth > 0 {
            check_issued(certificate, &path[..depth]).map_err(ChainError::Invalid)?;
        }
    }
    Ok(())
}

/// Checks the certificates below `issuer` in the path. `issuer` signed the last of them.
fn check_issued(issuer: &Certificate, below: &[&Certificate]) -> Result<(), String> {
    let child = below[below.len() - 1];
    if child.issuer != issuer.subject {
        return Err("x509: issuer name does not match subject from issuing certificate".into());
    }
    if !child.has_secure_signature {
        return Err(format!(
            "x509: cannot verify signature: insecure or unsupported algorithm in certificate {:?}",
            child.common_name
        ));
    }
    if below.iter().any(|one| is_same_entity(one, issuer)) {
        return Err(format!(
            "{UNKNOWN_AUTHORITY} (it has the name and key of its issuer)"
        ));
    }
    if issuer
        .extensions
        .path_length_max
        .is_some_and(|max| below.len() as u64 - 1 > max)
    {
        return Err("x509: too many intermediates for path length constraint".into());
    }
    let Some(constraints) = &issuer.extensions.name_constraints else {
        return Ok(());
    };
    below.iter().try_for_each(|one| constraints.check(&one.extensions)).map_err(|cause| {
        format!("x509: a root or intermediate certificate is not authorized to sign for this name: {cause}")
    })
}

/// Returns whether two certificates have the same subject, key and alternative names. Go never uses two such
/// certificates in one path.
fn is_same_entity(one: &Certificate, other: &Certificate) -> bool {
    let (a, b) = (&one.extensions, &other.extensions);
    one.subject == other.subject
        && one.public_key == other.public_key
        && (&a.dns_names, &a.ip_addresses, &a.emails, &a.uris)
            == (&b.dns_names, &b.ip_addresses, &b.emails, &b.uris)
}

impl ChainError {
    pub fn into_text(self) -> String {
        let (Self::Expired(text) | Self::UnknownAuthority(text) | Self::Invalid(text)) = self;
        text
    }
}
