//! Describes handshake failures in the wording of Go's crypto/tls, which operators search for in etcd's log output.

use super::stream::HandshakeError;
use crate::tls::x509::Certificate;
use rustls::{AlertDescription, Error, InvalidMessage, PeerIncompatible};

/// Returns the error text for a failed handshake, and the rejected certificate if there is one. See `describe_error`
/// for `is_first`.
pub fn describe_failure(failure: HandshakeError, is_first: bool) -> (String, Option<Certificate>) {
    match failure {
        HandshakeError::Eof => ("EOF".into(), None),
        HandshakeError::Socket(error) => (error.to_string(), None),
        HandshakeError::CertificateRejected(rejection) => (rejection.why, rejection.certificate),
        HandshakeError::Tls(error) => (describe_error(&error, is_first), None),
    }
}

/// Returns the text for a rustls error. `is_first` means that no valid TLS message preceded the error.
pub fn describe_error(error: &Error, is_first: bool) -> String {
    match error {
        Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_name(*alert)),
        Error::NoCertificatesPresented => "tls: client didn't provide a certificate".into(),
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) if is_first => "tls: first record does not look like a TLS handshake".into(),
        Error::NoApplicationProtocol => {
            "tls: client requested unsupported application protocols".into()
        }
        Error::PeerIncompatible(
            PeerIncompatible::ServerDoesNotSupportTls12Or13
            | PeerIncompatible::ServerTlsVersionIsDisabledByOurConfig
            | PeerIncompatible::SupportedVersionsExtensionRequired
            | PeerIncompatible::Tls12NotOffered
            | PeerIncompatible::Tls12NotOfferedOrEnabled,
        ) => "tls: client offered only unsupported versions".into(),
        Error::PeerIncompatible(
            PeerIncompatible::NoCipherSuitesInCommon | PeerIncompatible::NoKxGroupsInCommon,
        ) => "tls: no cipher suite supported by both client and server".into(),
        other => format!("tls: {other}"),
    }
}

/// Returns Go's name for an RFC 8446 alert.
fn alert_name(alert: AlertDescription) -> String {
    let known = match alert {
        AlertDescription::CloseNotify => "close notify",
        AlertDescription::UnexpectedMessage => "unexpected message",
        AlertDescription::BadRecordMac => "bad record MAC",
        AlertDescription::RecordOverflow => "record overflow",
        AlertDescription::HandshakeFailure => "handshake failure",
        AlertDescription::BadCertificate => "bad certificate",
        AlertDescription::UnsupportedCertificate => "unsupported certificate",
        AlertDescription::CertificateRevoked => "revoked certificate",
        AlertDescription::CertificateExpired => "expired certificate",
        AlertDescription::CertificateUnknown => "unknown certificate",
        AlertDescription::IllegalParameter => "illegal parameter",
        AlertDescription::UnknownCA => "unknown certificate authority",
        AlertDescription::AccessDenied => "access denied",
        AlertDescription::DecodeError => "error decoding message",
        AlertDescription::DecryptError => "error decrypting message",
        AlertDescription::ProtocolVersion => "protocol version not supported",
        AlertDescription::InsufficientSecurity => "insufficient security level",
        AlertDescription::InternalError => "internal error",
        AlertDescription::InappropriateFallback => "inappropriate fallback",
        AlertDescription::UserCanceled => "user canceled",
        AlertDescription::MissingExtension => "missing extension",
        AlertDescription::UnsupportedExtension => "unsupported extension",
        AlertDescription::UnrecognisedName => "unrecognized name",
        AlertDescription::CertificateRequired => "certificate required",
        AlertDescription::NoApplicationProtocol => "no application protocol",
        _ => return format!("alert({})", u8::from(alert)),
    };
    known.into()
}
