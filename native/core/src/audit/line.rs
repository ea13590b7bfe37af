//! Formats one line of the audit log.

use super::clock::Clock;
use super::json::{put_number, put_plain, put_text};
use super::users::user_of;

/// A finished call, or one message of a client's stream.
pub struct Call<'a> {
    pub method: u16,
    /// The client's address, as "ip:port".
    pub remote: &'a str,
    /// Common name of the client's certificate, if certificates identify users.
    pub certificate: &'a str,
    pub token: &'a [u8],
    /// The result of `AuditPolicy::summarize`. Empty if the request could not be read or retained.
    pub summary: &'a [u8],
    /// gRPC status. `None` for a message of a stream.
    pub code: Option<u8>,
    /// Revision in the response, or 0.
    pub revision: u64,
    /// Duration in microseconds.
    pub duration_us: u64,
}

/// Appends the line of a call of `method`.
pub fn put_line(method: &str, call: &Call<'_>, clock: &mut Clock, out: &mut Vec<u8>) {
    put_plain(out, b"{\"ts\":\"", clock.now());
    if !call.token.is_empty()
        && let Some(user) = user_of(call.token)
    {
        put_text(out, "user", user.as_bytes());
    }
    if !call.certificate.is_empty() {
        put_text(out, "certificate", call.certificate.as_bytes());
    }
    put_plain(out, b",\"remote\":\"", call.remote);
    put_plain(out, b",\"method\":\"", method);
    out.extend_from_slice(b",\"request\":");
    out.extend_from_slice(match call.summary {
        [] => b"{\"incomplete\":true}",
        summary => summary,
    });
    if let Some(code) = call.code {
        put_plain(out, b",\"result\":\"", code_name(code));
        if call.revision > 0 {
            out.extend_from_slice(b",\"revision\":");
            put_number::<10>(out, call.revision);
        }
        out.extend_from_slice(b",\"took-us\":");
        put_number::<10>(out, call.duration_us);
    }
    out.extend_from_slice(b"}\n");
}

fn code_name(code: u8) -> &'static str {
    const NAMES: [&str; 17] = [
        "OK",
        "Canceled",
        "Unknown",
        "InvalidArgument",
        "DeadlineExceeded",
        "NotFound",
        "AlreadyExists",
        "PermissionDenied",
        "ResourceExhausted",
        "FailedPrecondition",
        "Aborted",
        "OutOfRange",
        "Unimplemented",
        "Internal",
        "Unavailable",
        "DataLoss",
        "Unauthenticated",
    ];
    NAMES.get(usize::from(code)).copied().unwrap_or("Unknown")
}
