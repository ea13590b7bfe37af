//! The TLS configuration of outgoing connections.

use super::config::TlsSettings;
use super::signatures::certified_key;
use super::verifier::Verifier;
use rustls::ClientConfig;
use rustls::client::Resumption;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::sign::SingleCertAndKey;
use std::sync::Arc;

/// What a dialer presents, and which servers it accepts.
#[derive(Clone)]
pub struct DialConfig(pub Arc<ClientConfig>);

impl DialConfig {
    /// Builds the configuration. `protocols` are offered via ALPN. Errors use Go's wording.
    pub fn new(settings: &TlsSettings, protocols: Vec<Vec<u8>>) -> Result<DialConfig, String> {
        let provider = settings.provider(vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1]);
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&settings.versions())
            .map_err(|error| format!("tls: {error}"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(settings)?));
        let mut config = if settings.certificate.is_empty() && settings.key.is_empty() {
            builder.with_no_client_auth()
        } else {
            let own = SingleCertAndKey::from(certified_key(&settings.certificate, &settings.key)?);
            builder.with_client_cert_resolver(Arc::new(own))
        };
        config.alpn_protocols = protocols;
        config.resumption = Resumption::disabled();
        Ok(DialConfig(Arc::new(config)))
    }
}
