//! Verifies the other side's certificates, for listeners and dialers alike: first the chain, then etcd's options.

use super::config::TlsSettings;
use super::masked_hello::unmask;
use super::signatures::{self, Version};
use crate::sync::lock;
use crate::tls::x509::{Certificate, ChainError, Purpose, RevokedSerials, Roots, parse_presented};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::cell::RefCell;
use std::sync::{Arc, Mutex};

/// Above this size the names of the CAs are not sent to clients, because they would not fit in a handshake message.
const HINT_BYTES_MAX: usize = 60_000;
/// rustls sends the alert `bad_certificate` for this error.
const BAD_CERTIFICATE: CertificateError = CertificateError::BadEncoding;

thread_local! {
    /// Why the handshake that this thread is processing failed. rustls' errors cannot carry the details.
    static REJECTION: RefCell<Option<CertificateRejection>> = const { RefCell::new(None) };
}

/// Why a certificate was rejected.
#[derive(Debug)]
pub struct CertificateRejection {
    pub why: String,
    /// The certificate, if its chain is valid.
    pub certificate: Option<Certificate>,
}

/// Records the reason for `take_rejection`, and returns the error that selects the alert.
pub fn reject(alert: CertificateError, why: String, certificate: Option<&Certificate>) -> Error {
    let certificate = certificate.cloned();
    REJECTION.set(Some(CertificateRejection { why, certificate }));
    Error::InvalidCertificate(alert)
}

/// Returns why a certificate was rejected in the bytes that this thread processed last, if one was.
pub fn take_rejection() -> Option<CertificateRejection> {
    REJECTION.take()
}

/// A chain, and the second in which it was verified.
type Verified = (UnixTime, Vec<CertificateDer<'static>>);

#[derive(Debug)]
pub struct Verifier {
    /// `None` accepts any server, and no client.
    roots: Option<Roots>,
    hints: Vec<DistinguishedName>,
    pub revoked: Arc<RevokedSerials>,
    allowed_hostnames: Vec<String>,
    allowed_common_names: Vec<String>,
    /// The client chain that was accepted last. Clients that connect at once often share a certificate.
    accepted: Mutex<Option<Verified>>,
}

impl Verifier {
    pub fn new(settings: &TlsSettings) -> Result<Verifier, String> {
        let roots = settings
            .trusted_cas
            .as_deref()
            .map(Roots::parse)
            .transpose()?;
        let mut subjects: Vec<&[u8]> = roots.iter().flat_map(Roots::subjects).collect();
        if subjects.iter().map(|name| name.len() + 2).sum::<usize>() > HINT_BYTES_MAX {
            subjects.clear();
        }
        let revoked = settings
            .revocation_list
            .as_deref()
            .map(RevokedSerials::parse);
        Ok(Verifier {
            hints: subjects.iter().map(|name| name.to_vec().into()).collect(),
            roots,
            revoked: Arc::new(revoked.transpose()?.unwrap_or_default()),
            allowed_hostnames: settings.allowed_hostnames.clone(),
            allowed_common_names: settings.allowed_common_names.clone(),
            accepted: Mutex::default(),
        })
    }

    fn check_options(&self, presented: &[Certificate]) -> Result<(), Error> {
        let (leaf, hosts, names) = (
            &presented[0],
            &self.allowed_hostnames,
            &self.allowed_common_names,
        );
        let is_allowed = (hosts.is_empty()
            || hosts.iter().any(|host| leaf.verify_hostname(host).is_ok()))
            && (names.is_empty() || names.contains(&leaf.common_name));
        let checked = match is_allowed {
            true => self.revoked.check(presented.iter().map(|one| &one.serial)),
            false => Err("client certificate authentication failed".into()),
        };
        checked.map_err(|why| reject(BAD_CERTIFICATE, why, Some(leaf)))
    }
}

fn parse(
    leaf: &CertificateDer<'_>,
    others: &[CertificateDer<'_>],
    sender: Purpose,
) -> Result<Vec<Certificate>, Error> {
    let all = std::iter::once(leaf.as_ref()).chain(others.iter().map(AsRef::as_ref));
    parse_presented(all, sender).map_err(|why| reject(BAD_CERTIFICATE, why, None))
}

fn verify_chain(
    roots: &Roots,
    presented: &[Certificate],
    purpose: Purpose,
    now: UnixTime,
) -> Result<(), Error> {
    let verified = roots.verify(
        &presented[0],
        &presented[1..],
        purpose,
        now.as_secs() as i64,
    );
    verified.map_err(|error| {
        let alert = match error {
            ChainError::Expired(_) => CertificateError::Expired,
            ChainError::UnknownAuthority(_) => CertificateError::UnknownIssuer,
            ChainError::Invalid(_) => BAD_CERTIFICATE,
        };
        verification_failed(alert, &error.into_text())
    })
}

fn verification_failed(alert: CertificateError, why: &str) -> Error {
    reject(
        alert,
        format!("tls: failed to verify certificate: {why}"),
        None,
    )
}

/// The methods that the two verifier traits have in common.
macro_rules! signature_methods {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify(Version::Tls12, &unmask(message), certificate, signed)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            signatures::verify(Version::Tls13, message, certificate, signed)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            signatures::schemes()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let all = std::iter::once(leaf).chain(others);
        let current = Some((now, all.map(|one| one.clone().into_owned()).collect()));
        let accepted = || lock(&self.accepted);
        if *accepted() == current {
            return Ok(ClientCertVerified::assertion());
        }
        let roots = self.roots.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        let presented = parse(leaf, others, Purpose::Client)?;
        verify_chain(roots, &presented, Purpose::Client, now)?;
        self.check_options(&presented)?;
        *accepted() = current;
        Ok(ClientCertVerified::assertion())
    }

    signature_methods!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let presented = parse(leaf, others, Purpose::Server)?;
        if let Some(roots) = &self.roots {
            let named = presented[0].verify_hostname(&server_name.to_str());
            named.map_err(|why| verification_failed(BAD_CERTIFICATE, &why))?;
            verify_chain(roots, &presented, Purpose::Server, now)?;
            self.check_options(&presented)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    signature_methods!();
}
