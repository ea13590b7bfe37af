//! Verifies a presented chain. As in Go, every path from the leaf to a trust anchor is a candidate, because several
//! issuers have the same name during a CA rotation. AWS-LC checks a path's signatures, validity and policies. Go's
//! additional rules are then applied to that path, including its anchor.

use super::libcrypto;
use super::{Certificate, KeyType, Roots};

/// Maximum number of issuers that are tried for one presented chain, the same as Go's limit on signature checks.
const ATTEMPTS_MAX: usize = 100;
/// Maximum number of intermediates that are considered. Any client can send them, and a path can contain them all.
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
        let mut search = Search {
            anchors: &anchors,
            intermediates: &intermediates,
            purpose,
            now,
            attempts: 0..ATTEMPTS_MAX,
            hints,
            failure: None,
        };
        if search.completes(&[leaf]) {
            return Ok(());
        }
        Err(search
            .failure
            .unwrap_or_else(|| unknown_authority(search.hints)))
    }
}

/// A depth-first search for a valid path. It follows names. As in Go, key identifiers decide only the order.
struct Search<'a> {
    anchors: &'a [&'a Certificate],
    intermediates: &'a [&'a Certificate],
    purpose: Purpose,
    now: i64,
    /// The attempts that remain.
    attempts: std::ops::Range<usize>,
    hints: Vec<String>,
    /// The error of the first path that only Go's rules have rejected.
    failure: Option<ChainError>,
}

impl<'a> Search<'a> {
    /// Returns whether a valid path begins with `start`, whose first certificate is the leaf.
    fn completes(&mut self, start: &[&'a Certificate]) -> bool {
        let child = start[start.len() - 1];
        let anchors = self.anchors.iter().map(|one| (*one, true));
        let is_unused = |one: &&&Certificate| !start.iter().any(|below| is_same_entity(below, one));
        let intermediates = self
            .intermediates
            .iter()
            .filter(is_unused)
            .map(|one| (*one, false));
        let mut candidates: Vec<_> = anchors
            .chain(intermediates)
            .filter(|(one, _)| one.subject == child.issuer)
            .map(|(one, is_anchor)| (KeyIdFit::of(child, one), one, is_anchor))
            .collect();
        candidates.sort_by_key(|(fit, ..)| *fit);
        candidates.iter().any(|&(fit, issuer, is_anchor)| {
            if self.attempts.next().is_none() {
                return false;
            }
            let path = [start, &[issuer]].concat();
            if is_anchor {
                return self.is_valid(&path);
            }
            // The validation checks all signatures, so an earlier check is useful only to choose between issuers.
            let is_sole = candidates
                .iter()
                .filter(|(other, ..)| *other == fit)
                .count()
                == 1;
            (is_sole || self.passes(libcrypto::check_signature(child, issuer)))
                && self.completes(&path)
        })
    }

    fn is_valid(&mut self, path: &[&Certificate]) -> bool {
        self.passes(libcrypto::validate_path(path, self.now))
            && check_path(path, self.purpose)
                .map_err(|error| self.failure.get_or_insert(error))
                .is_ok()
    }

    /// Returns whether a check by AWS-LC has passed, and otherwise keeps the cause as a hint.
    fn passes(&mut self, result: Result<(), String>) -> bool {
        result.map_err(|cause| self.hints.push(cause)).is_ok()
    }
}

/// How a candidate's key identifier compares with the one that a certificate names, from most to least promising.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum KeyIdFit {
    Same,
    OneIsAbsent,
    Different,
}

impl KeyIdFit {
    fn of(child: &Certificate, issuer: &Certificate) -> KeyIdFit {
        match (&child.extensions.issuer_key_id, &issuer.extensions.key_id) {
            (wanted, actual) if wanted == actual => KeyIdFit::Same,
            (wanted, actual) if wanted.is_empty() || actual.is_empty() => KeyIdFit::OneIsAbsent,
            _ => KeyIdFit::Different,
        }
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
