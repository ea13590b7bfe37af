//! A nonblocking client socket, with optional TLS. It reads until the socket is drained and writes until it is full.
//!
//! Sessions are not resumed, so each connection costs the server a full handshake. `use_tls` is for servers that the
//! benchmark started: it does not verify them, so that a handshake costs the load generator as little as possible.
//! `use_client_tls` is for existing clusters, and verifies them by the same rules as etcdctl.

use etcd_core::tls::x509::system_roots_pem;
use etcd_core::tls::{DialConfig, TlsSettings};
use mio::event::Source;
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::{
    ClientConfig, ClientConnection, DigitallySignedStruct, Error, SignatureScheme,
    SupportedCipherSuite,
};
use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

static TLS: OnceLock<Tls> = OnceLock::new();

struct Tls {
    config: Arc<ClientConfig>,
    /// The name of the server at each address. The default is its IP address.
    server_names: HashMap<SocketAddr, ServerName<'static>>,
}

/// The TLS options for an existing cluster. Certificates and key are paths of PEM files.
pub struct ClientTls<'a> {
    pub server_names: Vec<(SocketAddr, &'a str)>,
    pub certificate: Option<&'a str>,
    pub key: Option<&'a str>,
    /// Defaults to the system's trust store.
    pub trusted_cas: Option<&'a str>,
    pub skips_verification: bool,
}

/// Enables TLS with these options for all subsequent connections.
pub fn use_client_tls(options: &ClientTls<'_>) {
    let read = |path: &str| std::fs::read(path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let settings = TlsSettings {
        certificate: options.certificate.map(read).unwrap_or_default(),
        key: options.key.map(read).unwrap_or_default(),
        trusted_cas: (!options.skips_verification)
            .then(|| options.trusted_cas.map_or_else(system_roots_pem, read)),
        revocation_list: None,
        allowed_hostnames: Vec::new(),
        allowed_common_names: Vec::new(),
        allows_tls12: true,
        allows_tls13: true,
        cipher_suites: Vec::new(),
        identifies_users: false,
    };
    let DialConfig(config) =
        DialConfig::new(&settings, vec![b"h2".to_vec()]).unwrap_or_else(|error| panic!("{error}"));
    let server_names = options.server_names.iter().map(|&(address, name)| {
        let name = ServerName::try_from(name.to_owned()).expect("server-name=HOST,…");
        (address, name)
    });
    enable(Tls {
        config,
        server_names: server_names.collect(),
    });
}

fn enable(tls: Tls) {
    assert!(TLS.set(tls).is_ok(), "TLS is configured only once");
}

/// Enables TLS with this client certificate for all subsequent connections. Both arguments are paths of PEM files.
pub fn use_tls(certificate: &str, key: &str) {
    let mut provider = aws_lc_rs::default_provider();
    // No post-quantum group, so that releases with and without one do the same work.
    provider.kx_groups = vec![
        aws_lc_rs::kx_group::X25519,
        aws_lc_rs::kx_group::SECP256R1,
        aws_lc_rs::kx_group::SECP384R1,
    ];
    let is_aes_128 = |suite: &SupportedCipherSuite| format!("{suite:?}").contains("AES_128");
    provider
        .cipher_suites
        .sort_by_key(|suite| !is_aes_128(suite));
    let provider = Arc::new(provider);
    let mut config = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(AcceptAnyServer(provider)))
        .with_client_auth_cert(
            vec![CertificateDer::from_pem_file(certificate).expect("cert=FILE")],
            PrivateKeyDer::from_pem_file(key).expect("key=FILE"),
        )
        .expect("cert= and key= must match");
    config.alpn_protocols = vec![b"h2".to_vec()];
    config.resumption = Resumption::disabled();
    enable(Tls {
        config: Arc::new(config),
        server_names: HashMap::new(),
    });
}

pub fn has_tls() -> bool {
    TLS.get().is_some()
}

/// A verifier that accepts any server.
#[derive(Debug)]
struct AcceptAnyServer(Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}

pub struct Transport {
    socket: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Transport {
    pub fn open(address: SocketAddr) -> Transport {
        let socket = std::net::TcpStream::connect(address).expect("connect");
        socket.set_nodelay(true).expect("TCP_NODELAY");
        socket.set_nonblocking(true).expect("non-blocking");
        let tls = TLS.get().map(
            |Tls {
                 config,
                 server_names,
             }| {
                let given = server_names.get(&address).cloned();
                let name = given.unwrap_or_else(|| ServerName::from(address.ip()));
                let mut connection = ClientConnection::new(config.clone(), name).expect("a client");
                connection.set_buffer_limit(None);
                Box::new(connection)
            },
        );
        Transport {
            socket: TcpStream::from_std(socket),
            tls,
        }
    }
}

/// Writes pending TLS data until the socket would block.
fn send(tls: &mut ClientConnection, socket: &mut TcpStream) -> io::Result<()> {
    while tls.wants_write() {
        match tls.write_tls(socket) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl Read for Transport {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.read(into);
        };
        let mut filled = 0;
        while filled < into.len() {
            match tls.reader().read(&mut into[filled..]) {
                Ok(0) => break,
                Ok(count) => {
                    filled += count;
                    continue;
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
            match tls.read_tls(&mut self.socket) {
                Ok(0) => break,
                Ok(_) => {
                    tls.process_new_packets().map_err(io::Error::other)?;
                    send(tls, &mut self.socket)?;
                }
                Err(error) if filled > 0 && error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else {
            return self.socket.write(bytes);
        };
        let count = tls.writer().write(bytes)?;
        send(tls, &mut self.socket)?;
        Ok(count)
    }

    /// Sends data that rustls has buffered from earlier writes.
    fn flush(&mut self) -> io::Result<()> {
        match &mut self.tls {
            Some(tls) => send(tls, &mut self.socket),
            None => Ok(()),
        }
    }
}

impl Source for Transport {
    fn register(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.register(registry, token, interests)
    }

    fn reregister(
        &mut self,
        registry: &Registry,
        token: Token,
        interests: Interest,
    ) -> io::Result<()> {
        self.socket.reregister(registry, token, interests)
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        self.socket.deregister(registry)
    }
}
