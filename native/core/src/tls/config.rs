//! The TLS configuration of listeners, built from the files and options that JavaScript passes.

use super::masked_hello::TranscriptHash;
use super::signatures::certified_key;
use super::verifier::Verifier;
use super::x509::RevokedSerials;
use rustls::crypto::aws_lc_rs::kx_group::{
    SECP256R1, SECP256R1MLKEM768, SECP384R1, SECP384R1MLKEM1024, X25519, X25519MLKEM768,
};
use rustls::crypto::{CryptoProvider, SupportedKxGroup, aws_lc_rs};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{
    CipherSuiteCommon, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion,
    Tls12CipherSuite, Tls13CipherSuite, version,
};
use std::cell::RefCell;
use std::sync::{Arc, LazyLock};

/// rustls' default suites, without its limit of 2^24 records per key. TLS 1.2 cannot update keys, so the limit would
/// close connections that stay busy for hours. Go has no such limit either. All suites use `TranscriptHash`.
static CIPHER_SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let with_transcript_hash = |common: &CipherSuiteCommon| CipherSuiteCommon {
        hash_provider: Box::leak(Box::new(TranscriptHash(common.hash_provider))),
        ..*common
    };
    let adapted = |suite: &SupportedCipherSuite| match suite {
        SupportedCipherSuite::Tls12(known) => {
            let common = CipherSuiteCommon {
                confidentiality_limit: u64::MAX,
                ..with_transcript_hash(&known.common)
            };
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..**known })))
        }
        // TLS 1.3 renews its keys at the limit.
        SupportedCipherSuite::Tls13(known) => {
            let common = with_transcript_hash(&known.common);
            SupportedCipherSuite::Tls13(Box::leak(Box::new(Tls13CipherSuite { common, ..**known })))
        }
    };
    aws_lc_rs::DEFAULT_CIPHER_SUITES
        .iter()
        .map(adapted)
        .collect()
});

/// The contents of the TLS files, and the options.
pub struct TlsSettings {
    /// PEM. A dialer presents no certificate if both are empty.
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
    /// PEM. With `None`, a listener requests no certificate and a dialer accepts any.
    pub trusted_cas: Option<Vec<u8>>,
    pub revocation_list: Option<Vec<u8>>,
    /// If not empty, the remote certificate must be valid for one of these hosts.
    pub allowed_hostnames: Vec<String>,
    /// If not empty, the remote certificate must have one of these common names.
    pub allowed_common_names: Vec<String>,
    pub allows_tls12: bool,
    pub allows_tls13: bool,
    /// IANA numbers of the enabled TLS 1.2 cipher suites; empty enables all.
    pub cipher_suites: Vec<u16>,
    /// Whether a client certificate's common name identifies a user.
    pub identifies_users: bool,
}

/// What a listener presents, and which clients it accepts.
pub struct TlsConfig {
    pub config: Arc<ServerConfig>,
    /// For clients that support only slow key exchange groups; see `client_hello.rs`.
    pub slow_config: Arc<ServerConfig>,
    /// `None` if no revocation list is configured.
    pub revoked: Option<Arc<RevokedSerials>>,
    pub identifies_users: bool,
}

impl TlsSettings {
    pub fn provider(&self, kx_groups: Vec<&'static dyn SupportedKxGroup>) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites.clone_from(&CIPHER_SUITES);
        provider.kx_groups = kx_groups;
        if !self.cipher_suites.is_empty() {
            provider.cipher_suites.retain(|suite| {
                suite.tls13().is_some() || self.cipher_suites.contains(&u16::from(suite.suite()))
            });
        }
        Arc::new(provider)
    }

    pub fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let mut versions: Vec<&'static SupportedProtocolVersion> = Vec::new();
        if self.allows_tls13 {
            versions.push(&version::TLS13);
        }
        if self.allows_tls12 {
            versions.push(&version::TLS12);
        }
        versions
    }
}

impl TlsConfig {
    /// Builds the configuration. `protocols` are offered via ALPN. Errors use Go's wording.
    pub fn new(settings: &TlsSettings, protocols: &[&[u8]]) -> Result<TlsConfig, String> {
        let own = Arc::new(OwnCertificate(certified_key(
            &settings.certificate,
            &settings.key,
        )?));
        let verifier = Arc::new(Verifier::new(settings)?);
        let config = |kx_groups| {
            let builder = ServerConfig::builder_with_provider(settings.provider(kx_groups))
                .with_protocol_versions(&settings.versions())
                .map_err(|error| format!("tls: {error}"))?;
            let builder = match settings.trusted_cas {
                None => builder.with_no_client_auth(),
                Some(_) => builder.with_client_cert_verifier(verifier.clone()),
            };
            let mut config = builder.with_cert_resolver(own.clone());
            config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
            // A resumed session would outlive the revocation or expiry of its certificate.
            config.session_storage = Arc::new(NoServerSessionStorage {});
            config.send_tls13_tickets = 0;
            Ok::<_, String>(Arc::new(config))
        };
        Ok(TlsConfig {
            config: config(vec![X25519MLKEM768, X25519, SECP256R1])?,
            slow_config: config(vec![SECP256R1MLKEM768, SECP384R1MLKEM1024, SECP384R1])?,
            revoked: (settings.revocation_list.as_ref()).map(|_| verifier.revoked.clone()),
            identifies_users: settings.identifies_users,
        })
    }
}

thread_local! {
    /// The server name (SNI) in the ClientHello that this thread has just processed.
    static REQUESTED_SERVER_NAME: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Returns the server name in the bytes that this thread processed last, if they contained one.
pub fn take_server_name() -> Option<String> {
    REQUESTED_SERVER_NAME.take()
}

/// The certificate that is presented to all clients.
#[derive(Debug)]
struct OwnCertificate(Arc<CertifiedKey>);

impl ResolvesServerCert for OwnCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        REQUESTED_SERVER_NAME.set(hello.server_name().map(str::to_owned));
        Some(self.0.clone())
    }
}
