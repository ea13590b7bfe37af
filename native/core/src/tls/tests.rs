//! Tests of `TlsStream` against a rustls client on a socket pair, and of certificate parsing and verification.

use super::client_hello::{is_complete, supports_only_slow_groups};
use super::config::{TlsConfig, TlsSettings};
use super::stream::{HandshakeProgress, TlsStream};
use super::verifier::Verifier;
use crate::edge::socket::Socket;
use crate::testing::{wait_for, wait_until};
use crate::tls::x509::{Certificate, RevokedSerials};
use rustls::crypto::{SupportedKxGroup, aws_lc_rs};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::{
    ClientConfig, ClientConnection, NamedGroup, RootCertStore, StreamOwned, SupportedCipherSuite,
};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

const CA: &[u8] = include_bytes!("testdata/ca.pem");
const SERVER: &[u8] = include_bytes!("testdata/server.pem");
const SERVER_KEY: &[u8] = include_bytes!("testdata/server.key");
const CLIENT: &[u8] = include_bytes!("testdata/client.pem");
const CLIENT_KEY: &[u8] = include_bytes!("testdata/client.key");
const REVOKED: &[u8] = include_bytes!("testdata/revoked.pem");

fn settings() -> TlsSettings {
    TlsSettings {
        certificate: SERVER.into(),
        key: SERVER_KEY.into(),
        trusted_cas: Some(CA.into()),
        revocation_list: None,
        allowed_hostnames: vec![],
        allowed_common_names: vec![],
        allows_tls12: true,
        allows_tls13: true,
        cipher_suites: vec![],
        identifies_users: true,
    }
}

type Client = StreamOwned<ClientConnection, UnixStream>;
type Groups = Vec<&'static dyn SupportedKxGroup>;

fn client(socket: UnixStream, groups: Groups) -> Client {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(CA).expect("PEM");
    roots.add(ca).expect("a certificate");
    let mut provider = aws_lc_rs::default_provider();
    provider.kx_groups = groups;
    let config = ClientConfig::builder_with_provider(Arc::new(provider))
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_client_auth_cert(
            vec![CertificateDer::from_pem_slice(CLIENT).expect("PEM")],
            PrivateKeyDer::from_pem_slice(CLIENT_KEY).expect("PEM"),
        )
        .expect("a pair");
    let name = ServerName::try_from("localhost").expect("a name");
    let connection = ClientConnection::new(Arc::new(config), name).expect("a client");
    StreamOwned::new(connection, socket)
}

/// Returns a stream that has completed its handshake, and the client thread, which executes `run`.
fn connected<T: Send + 'static>(
    run: impl FnOnce(Client) -> T + Send + 'static,
) -> (TlsStream, JoinHandle<T>) {
    connected_with_groups(aws_lc_rs::ALL_KX_GROUPS.to_vec(), run)
}

/// Like `connected`, for a client that supports the given key exchange groups.
fn connected_with_groups<T: Send + 'static>(
    groups: Groups,
    run: impl FnOnce(Client) -> T + Send + 'static,
) -> (TlsStream, JoinHandle<T>) {
    let (near, far) = UnixStream::pair().expect("a pair");
    near.set_nonblocking(true).expect("a socket");
    let config = TlsConfig::new(&settings(), &[]).expect("valid settings");
    let socket = Socket::Unix(mio::net::UnixStream::from_std(near));
    let mut stream = TlsStream::new(socket, &config).expect("a stream");
    let thread = std::thread::spawn(move || {
        let mut client = client(far, groups);
        client.write_all(b"hello").expect("write");
        run(client)
    });
    wait_until(|| stream.handshake().expect("a handshake") == HandshakeProgress::Done);
    (stream, thread)
}

/// Waits for data and reads it.
#[track_caller]
fn read(stream: &mut TlsStream, into: &mut [u8]) -> usize {
    wait_for(|| match stream.read(into) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => None,
        read => Some(read.expect("read")),
    })
}

#[test]
fn data_retried_after_a_full_socket_arrives_exactly_once() {
    let sent: Vec<u8> = (0..3_000_000u32)
        .map(|number| (number % 251) as u8)
        .collect();
    let expected = sent.clone();
    // The client does not read until the socket has been full once.
    let (filled, was_filled) = std::sync::mpsc::channel::<()>();
    let mut filled = Some(filled);
    let (mut stream, reader) = connected(move |mut client| {
        let _ = was_filled.recv();
        let mut received = vec![0; expected.len()];
        client.read_exact(&mut received).expect("read");
        assert!(received == expected, "received data differs from sent data");
        // Signal that the socket is drained, because a full socket would not accept close_notify.
        client.write_all(b"all").expect("write");
        client.read(&mut [0; 1]).expect("close_notify")
    });
    let mut buffer = [0; 100];
    assert_eq!(read(&mut stream, &mut buffer), 5);
    let (mut written, mut full) = (0, 0);
    while written < sent.len() {
        // Like the edge, offer more data with each retry.
        let end = sent.len().min(written + 200_000);
        match stream.write(&sent[written..end]) {
            Ok(count) => written += count,
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::WouldBlock);
                full += 1;
                filled = None;
                std::thread::yield_now();
            }
        }
    }
    drop(filled);
    assert!(full > 0, "the socket was never full");
    assert_eq!(read(&mut stream, &mut buffer), 3);
    drop(stream);
    assert_eq!(reader.join().expect("no panic"), 0);
}

#[test]
fn a_short_read_means_the_socket_is_drained() {
    let (mut stream, writer) = connected(|mut client| {
        for _ in 0..100 {
            client.write_all(&[7; 10_000]).expect("write");
        }
        client
    });
    let mut all = Vec::new();
    let mut buffer = vec![0; 30_000];
    while all.len() < 1_000_005 {
        let count = read(&mut stream, &mut buffer);
        assert_ne!(count, 0, "the client closed early");
        all.extend_from_slice(&buffer[..count]);
    }
    assert_eq!(&all[..5], b"hello");
    assert!(all[5..].iter().all(|&byte| byte == 7));
    let client = writer.join().expect("no panic");
    assert_eq!(
        stream.read(&mut buffer).expect_err("empty").kind(),
        ErrorKind::WouldBlock
    );
    drop(client);
    assert_eq!(read(&mut stream, &mut buffer), 0);
}

#[test]
fn negotiates_a_fast_group_if_the_client_supports_one() {
    let negotiated = |groups: Groups| {
        let (_stream, reader) = connected_with_groups(groups, |client| {
            let group = client.conn.negotiated_key_exchange_group();
            group.expect("the handshake is complete").name()
        });
        reader.join().expect("no panic")
    };
    assert_eq!(
        negotiated(aws_lc_rs::ALL_KX_GROUPS.to_vec()),
        NamedGroup::X25519MLKEM768
    );
    let classical: Groups = vec![aws_lc_rs::kx_group::SECP384R1, aws_lc_rs::kx_group::X25519];
    assert_eq!(negotiated(classical), NamedGroup::X25519);
    let slow_only: Groups = vec![aws_lc_rs::kx_group::SECP384R1];
    assert_eq!(negotiated(slow_only), NamedGroup::secp384r1);
}

#[test]
fn tls_1_2_suites_have_no_record_limit() {
    let provider = settings().provider(aws_lc_rs::ALL_KX_GROUPS.to_vec());
    let suites = provider.cipher_suites.iter();
    let limits = Vec::from_iter(suites.filter_map(|suite| match suite {
        SupportedCipherSuite::Tls12(suite) => Some(suite.common.confidentiality_limit),
        SupportedCipherSuite::Tls13(_) => None,
    }));
    assert_eq!(limits, [u64::MAX; 6]);
}

#[test]
fn parses_supported_groups_and_survives_malformed_hellos() {
    let hello = |groups: Groups| {
        let (near, _far) = UnixStream::pair().expect("a pair");
        let mut bytes = Vec::new();
        let mut client = client(near, groups);
        client.conn.write_tls(&mut bytes).expect("a hello");
        bytes
    };
    assert!(!supports_only_slow_groups(&hello(
        aws_lc_rs::ALL_KX_GROUPS.to_vec()
    )));
    let slow = hello(vec![aws_lc_rs::kx_group::SECP384R1]);
    assert!(supports_only_slow_groups(&slow) && is_complete(&slow));
    for length in 0..slow.len() {
        assert!(!is_complete(&slow[..length]));
        let mut bytes = slow.clone();
        bytes[length] ^= 0x81;
        // Either result is fine, as long as nothing panics.
        let _ = (
            supports_only_slow_groups(&slow[..length]),
            supports_only_slow_groups(&bytes),
        );
    }
}

pub(super) fn client_certificate() -> Certificate {
    Certificate::parse(&CertificateDer::from_pem_slice(CLIENT).expect("PEM")).expect("well-formed")
}

#[test]
fn parses_certificates_and_crls_and_survives_corruption() {
    let parsed = client_certificate();
    assert_eq!(parsed.common_name, "client");
    assert_eq!(parsed.extensions.dns_names, ["localhost", "*.example.com"]);
    assert_eq!(parsed.verify_hostname("[fd00::1]"), Ok(()));
    let revoked = RevokedSerials::parse(REVOKED).expect("a list");
    assert!(revoked.check([&parsed.serial]).is_err());
    for offset in 0..parsed.der.len() {
        assert!(Certificate::parse(&parsed.der[..offset]).is_err());
        for bits in [0x01, 0x80, 0x81, parsed.der[offset]] {
            let mut bytes = parsed.der.clone();
            bytes[offset] ^= bits;
            // Either result is fine, as long as nothing panics.
            let _ = (Certificate::parse(&bytes), RevokedSerials::parse(&bytes));
        }
    }
}

#[test]
fn rejects_a_chain_whatever_byte_of_the_leaf_is_changed() {
    let verifier = Verifier::new(&settings()).expect("valid settings");
    let now = UnixTime::since_unix_epoch(Duration::from_secs(1_900_000_000));
    let der = client_certificate().der;
    assert!(
        verifier
            .verify_client_cert(&der.clone().into(), &[], now)
            .is_ok()
    );
    for offset in 0..der.len() {
        let mut bytes = der.clone();
        bytes[offset] ^= 1;
        assert!(
            verifier
                .verify_client_cert(&bytes.into(), &[], now)
                .is_err(),
            "byte {offset}"
        );
    }
}

#[test]
fn rejects_invalid_settings_with_a_specific_error() {
    let error_for = |change: &dyn Fn(&mut TlsSettings)| {
        let mut settings = settings();
        change(&mut settings);
        TlsConfig::new(&settings, &[])
            .err()
            .expect("the settings are rejected")
    };
    assert_eq!(
        error_for(&|settings| settings.key = CLIENT_KEY.into()),
        "tls: private key does not match public key"
    );
    assert_eq!(
        error_for(&|settings| settings.certificate = b"none".into()),
        "tls: failed to find any PEM data in certificate input"
    );
    assert_eq!(
        error_for(&|settings| settings.revocation_list = Some(b"none".into())),
        "x509: malformed crl"
    );
}

#[test]
fn reverifies_a_cached_certificate_at_a_later_time() {
    let verifier = Verifier::new(&settings()).expect("valid settings");
    let certificate = CertificateDer::from_pem_slice(CLIENT).expect("PEM");
    let mut forged = certificate.to_vec();
    *forged.last_mut().expect("a signature") ^= 1;
    let is_valid = |certificate: &CertificateDer<'_>, year: u64| {
        let since_1970 = Duration::from_secs((year - 1970) * 31_557_600);
        let now = UnixTime::since_unix_epoch(since_1970);
        verifier.verify_client_cert(certificate, &[], now).is_ok()
    };
    assert!(is_valid(&certificate, 2030) && is_valid(&certificate, 2030));
    assert!(!is_valid(&certificate, 2200));
    assert!(is_valid(&certificate, 2030) && !is_valid(&forged.into(), 2030));
}
