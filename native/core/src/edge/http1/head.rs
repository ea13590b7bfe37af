//! Parses HTTP/1.1 request heads as Go's server does, and rewrites them into a form that the HTTP server cannot
//! misinterpret.
//!
//! Only the headers that the HTTP server uses are forwarded, because its own limit on header size is small. HTTP/1.0
//! requests, which load balancer health checks send, are converted to HTTP/1.1.

use super::body::{Body, Malformed};
use crate::edge::batch::NAME_BYTES_MAX;

/// Maximum size of a request head, as in Go.
pub const HEAD_BYTES_MAX: usize = (1 << 20) + 4096;

/// The headers that are forwarded in addition to those that frame the body. These are the ones that
/// `src/api/http/uws-exchange.ts` reads.
const FORWARDED_HEADERS: [&[u8]; 15] = [
    b"host",
    b"origin",
    b"cookie",
    b"connection",
    b"upgrade",
    b"authorization",
    b"accept-encoding",
    b"user-agent",
    b"grpc-timeout",
    b"grpc-metadata-token",
    b"grpc-metadata-hasleader",
    b"grpc-metadata-client-api-version",
    b"sec-websocket-key",
    b"sec-websocket-protocol",
    b"sec-websocket-version",
];

/// A parsed request that is ready to be forwarded.
#[derive(Debug, PartialEq, Eq)]
pub struct Request {
    /// The normalized head to send to the HTTP server.
    pub head: Vec<u8>,
    pub body: Body,
    /// Whether the method is HEAD, so that the response has no body.
    pub is_head: bool,
    /// Whether the client uses HTTP/1.0.
    pub is_http10: bool,
    /// Whether the connection closes after this request.
    pub closes: bool,
    /// Whether the client waits for "100 Continue" before it sends the body.
    pub expects_continue: bool,
}

impl Request {
    /// Adds an internal header. Clients cannot forge it, because it is not in `FORWARDED_HEADERS`.
    pub fn put_field(&mut self, line: &[u8]) {
        let end = self.head.len() - b"\r\n".len();
        self.head.splice(end..end, line.iter().copied());
    }

    /// Returns the request path without the query string.
    pub fn path(&self) -> &[u8] {
        let mut words = self.head.split(|&byte| matches!(byte, b' ' | b'?'));
        words.nth(1).unwrap_or_default()
    }
}

/// The reason why a request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The request line is not HTTP/1.x. The client may be using another protocol.
    NotHttp,
    BadRequest,
    /// A bad request, with an explanation for the client.
    Bad(&'static str),
    TooLarge,
    /// The `Expect` header has a value other than "100-continue".
    Expectation,
    Encoding,
    /// The body is malformed. The response has the format of etcd's JSON gateway.
    Body(Malformed),
    /// The client half-closed the connection during a request that can block indefinitely. The response has the format
    /// of etcd's JSON gateway.
    Canceled,
}

const CLOSE: &str = "Connection: close\r\n";

impl Rejection {
    /// Returns the error response that Go's server or etcd's JSON gateway would send.
    pub fn bytes(&self) -> Vec<u8> {
        const TEXT: &str = "Content-Type: text/plain; charset=utf-8\r\n";
        let plain_error = |line: &str| format!("HTTP/1.1 {line}\r\n{TEXT}{CLOSE}\r\n{line}");
        let text = match self {
            Rejection::NotHttp | Rejection::BadRequest => plain_error("400 Bad Request"),
            Rejection::Bad(what) => plain_error(&format!("400 Bad Request: {what}")),
            Rejection::TooLarge => plain_error("431 Request Header Fields Too Large"),
            Rejection::Expectation => {
                format!("HTTP/1.1 417 Expectation Failed\r\n{CLOSE}Content-Length: 0\r\n\r\n")
            }
            Rejection::Encoding => {
                format!(
                    "HTTP/1.1 501 Not Implemented\r\n{TEXT}{CLOSE}\r\nUnsupported transfer encoding"
                )
            }
            Rejection::Body(Malformed(what)) => gateway_error("400 Bad Request", 3, what),
            Rejection::Canceled => gateway_error("499 status code 499", 1, "context canceled"),
        };
        text.into_bytes()
    }
}

fn gateway_error(status: &str, code: u8, message: &str) -> String {
    let body = format!("{{\"code\":{code},\"message\":\"{message}\"}}");
    let head = format!("HTTP/1.1 {status}\r\nContent-Type: application/json\r\n");
    format!("{head}Content-Length: {}\r\n{CLOSE}\r\n{body}", body.len())
}

/// Searches for the end of a head, starting at `from`. Returns its end offset, or `Err` with the offset at which to
/// resume once more bytes have arrived.
pub fn head_end(bytes: &[u8], from: usize) -> Result<usize, usize> {
    let mut at = from;
    while let Some(found) = bytes[at..].iter().position(|&byte| byte == b'\n') {
        let line_end = at + found + 1;
        match &bytes[line_end..] {
            [b'\n', ..] => return Ok(line_end + 1),
            [b'\r', b'\n', ..] => return Ok(line_end + 2),
            [] | [b'\r'] => return Err(at),
            _ => at = line_end,
        }
    }
    Err(bytes.len())
}

/// Information collected from a request's headers.
#[derive(Default)]
struct Fields {
    /// Whether the request target includes a host, which overrides the `Host` header.
    has_authority: bool,
    hosts: usize,
    lengths: Vec<u64>,
    encodings: usize,
    is_chunked: bool,
    closes: bool,
    keeps_alive: bool,
    expects_continue: bool,
}

/// Parses a request head, including the empty line that ends it.
pub fn parse_request(bytes: &[u8]) -> Result<Request, Rejection> {
    let mut lines = lines(bytes);
    let line = lines.next().unwrap_or_default();
    let (method, target, is_http10) = request_line(line)?;
    let mut head = Vec::with_capacity(bytes.len().min(8 << 10) + 64);
    let (authority, path) = split_target(method, target)?;
    // The HTTP server closes the connection on methods that it does not know. The handlers distinguish only these four,
    // so every other method is forwarded as PUT.
    let known = matches!(method, b"GET" | b"HEAD" | b"POST" | b"OPTIONS");
    let forwarded_method = if known { method } else { b"PUT" };
    head.extend_from_slice(forwarded_method);
    head.push(b' ');
    put_path(path, &mut head);
    head.extend_from_slice(b" HTTP/1.1\r\n");
    let mut fields = Fields {
        has_authority: authority.is_some(),
        ..Fields::default()
    };
    if let Some(authority) = authority {
        put_host(authority, &mut head);
    }
    let mut field = Vec::new();
    for line in lines.take_while(|line| !line.is_empty()) {
        if matches!(line[0], b' ' | b'\t') && !field.is_empty() {
            // A folded header continues on this line.
            field.push(b' ');
            field.extend_from_slice(line.trim_ascii());
            continue;
        }
        fields.add_header(&field, is_http10, &mut head)?;
        field.clear();
        field.extend_from_slice(line);
    }
    fields.add_header(&field, is_http10, &mut head)?;
    match fields.hosts {
        0 if !is_http10 => return Err(Rejection::Bad("missing required Host header")),
        0 if !fields.has_authority => put_host(b"", &mut head),
        0 | 1 => {}
        _ => return Err(Rejection::BadRequest),
    }
    let body = fields.body(is_http10)?;
    match body {
        Body::Length(0) if fields.lengths.is_empty() => {}
        Body::Length(length) => {
            head.extend_from_slice(format!("Content-Length: {length}\r\n").as_bytes())
        }
        _ => head.extend_from_slice(b"Transfer-Encoding: chunked\r\n"),
    }
    head.extend_from_slice(b"\r\n");
    Ok(Request {
        head,
        expects_continue: fields.expects_continue && !is_http10 && body != Body::Length(0),
        body,
        is_head: method == b"HEAD",
        is_http10,
        closes: fields.closes || is_http10 && !fields.keeps_alive,
    })
}

/// Writes a path and its query string. Go accepts non-ASCII bytes as they are, but Node's HTTP server rejects them, so
/// they are percent-encoded.
fn put_path(path: &[u8], head: &mut Vec<u8>) {
    for &byte in path {
        if byte.is_ascii() {
            head.push(byte);
        } else {
            head.extend_from_slice(format!("%{byte:02X}").as_bytes());
        }
    }
}

/// Writes the `Host` header. Newer versions of uWebSockets.js reject an empty value, so it is replaced by a lone colon,
/// which also means no name and no port.
fn put_host(host: &[u8], head: &mut Vec<u8>) {
    let host = if host.is_empty() { b":" } else { host };
    for part in [b"Host: ", host, b"\r\n"] {
        head.extend_from_slice(part);
    }
}

/// Parses the request line. Returns the method, the target, and whether the version is HTTP/1.0.
fn request_line(line: &[u8]) -> Result<(&[u8], &[u8], bool), Rejection> {
    let mut parts = line.splitn(3, |&byte| byte == b' ');
    let method = parts.next().unwrap_or_default();
    let target = parts.next().ok_or(Rejection::NotHttp)?;
    let is_http10 = match parts.next() {
        Some(b"HTTP/1.0") => true,
        Some([b'H', b'T', b'T', b'P', b'/', b'1', b'.', minor]) if minor.is_ascii_digit() => false,
        _ => return Err(Rejection::NotHttp),
    };
    let is_target = !target.is_empty() && target.iter().all(|&byte| byte > b' ' && byte != 0x7f);
    if method.is_empty() || !method.iter().copied().all(is_token) || !is_target {
        return Err(Rejection::BadRequest);
    }
    Ok((method, target, is_http10))
}

/// Splits a request target into its host, if it has one, and its path with the query string.
fn split_target<'a>(
    method: &[u8],
    target: &'a [u8],
) -> Result<(Option<&'a [u8]>, &'a [u8]), Rejection> {
    if target[0] == b'/' {
        return Ok((None, target));
    }
    if target == b"*" || method == b"CONNECT" {
        return Ok((None, b"/"));
    }
    let rest = [b"http://".as_slice(), b"https://"]
        .iter()
        .find_map(|scheme| target.strip_prefix(*scheme))
        .ok_or(Rejection::BadRequest)?;
    let end = rest.iter().position(|byte| b"/?".contains(byte));
    let (authority, path) = rest.split_at(end.unwrap_or(rest.len()));
    match path.first() {
        Some(b'/') => Ok((Some(authority), path)),
        Some(_) => Err(Rejection::BadRequest),
        None => Ok((Some(authority), b"/")),
    }
}

impl Fields {
    fn add_header(
        &mut self,
        line: &[u8],
        is_http10: bool,
        head: &mut Vec<u8>,
    ) -> Result<(), Rejection> {
        if line.is_empty() {
            return Ok(());
        }
        let colon = line.iter().position(|&byte| byte == b':');
        let colon = colon.ok_or(Rejection::BadRequest)?;
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if name.len() > 1 && matches!(name, [first, .., b' '] if is_token(*first)) {
            return Err(Rejection::Bad("invalid header name"));
        }
        let is_value = value
            .iter()
            .all(|&byte| byte == b'\t' || byte >= b' ' && byte != 0x7f);
        if name.is_empty() || !name.iter().copied().all(is_token) || !is_value {
            return Err(Rejection::BadRequest);
        }
        let is = |wanted: &[u8]| name.eq_ignore_ascii_case(wanted);
        if is(b"content-length") {
            self.lengths.push(parse_content_length(value)?);
        } else if is(b"transfer-encoding") {
            self.encodings += 1;
            self.is_chunked = value.eq_ignore_ascii_case(b"chunked");
        } else if is(b"expect") {
            if !value.eq_ignore_ascii_case(b"100-continue") {
                return Err(Rejection::Expectation);
            }
            self.expects_continue = true;
        } else if is(b"host") {
            self.hosts += 1;
        } else if is(b"connection") {
            self.closes |= has_token(value, b"close");
            self.keeps_alive |= has_token(value, b"keep-alive");
            // The edge manages the client connection's lifetime, so this header is forwarded only for upgrades.
            if is_http10 || !has_token(value, b"upgrade") {
                return Ok(());
            }
        }
        // A long user agent must not make a request exceed the HTTP server's limit.
        let value = if is(b"user-agent") {
            &value[..value.len().min(NAME_BYTES_MAX)]
        } else {
            value
        };
        if !FORWARDED_HEADERS.iter().any(|field| is(field)) || self.has_authority && is(b"host") {
            return Ok(());
        }
        if is(b"host") {
            put_host(value, head);
        } else {
            for part in [name, b": ", value, b"\r\n"] {
                head.extend_from_slice(part);
            }
        }
        Ok(())
    }

    /// Determines the body's framing. As in Go, chunked encoding takes precedence over Content-Length. HTTP/1.0 has no
    /// chunked encoding.
    fn body(&self, is_http10: bool) -> Result<Body, Rejection> {
        if self.encodings > 0 && !is_http10 {
            return match (self.encodings, self.is_chunked) {
                (1, true) => Ok(Body::chunked()),
                _ => Err(Rejection::Encoding),
            };
        }
        match self.lengths.as_slice() {
            [] => Ok(Body::Length(0)),
            [first, rest @ ..] if rest.iter().all(|length| length == first) => {
                Ok(Body::Length(*first))
            }
            _ => Err(Rejection::BadRequest),
        }
    }
}

/// Returns the lines of a head, without their terminators.
pub fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes
        .split(|&byte| byte == b'\n')
        .map(|line| line.strip_suffix(b"\r").unwrap_or(line))
}

/// Parses a Content-Length value.
pub fn parse_content_length(value: &[u8]) -> Result<u64, Rejection> {
    let is_number = !value.is_empty() && value.iter().all(u8::is_ascii_digit);
    let text = std::str::from_utf8(value).map_err(|_| Rejection::BadRequest)?;
    let length: u64 = text.parse().map_err(|_| Rejection::BadRequest)?;
    // Go stores the length in an int64.
    (is_number && length <= i64::MAX as u64)
        .then_some(length)
        .ok_or(Rejection::BadRequest)
}

/// Returns whether a comma-separated list contains `token`, ignoring case.
pub fn has_token(value: &[u8], token: &[u8]) -> bool {
    value
        .split(|&byte| byte == b',')
        .any(|part| part.trim_ascii().eq_ignore_ascii_case(token))
}

fn is_token(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded(text: &str) -> (String, Body) {
        crate::testing::save_fuzz_input("http1", text.as_bytes());
        let request = parse_request(text.as_bytes()).expect("well-formed");
        (String::from_utf8(request.head).expect("text"), request.body)
    }

    #[test]
    fn finds_the_end_of_a_head_split_at_any_offset() {
        for whole in ["GET / HTTP/1.1\r\nA: b\r\n\r\n", "GET / HTTP/1.1\nA: b\n\n"] {
            let bytes = format!("{whole}more");
            let bytes = bytes.as_bytes();
            let mut from = 0;
            for length in 0..whole.len() {
                from = head_end(&bytes[..length], from).expect_err("cut");
                assert_eq!(head_end(bytes, from), Ok(whole.len()));
            }
        }
    }

    #[test]
    fn forwards_only_the_headers_that_the_http_server_uses() {
        let (head, body) =
            forwarded("GET /a?b HTTP/1.1\r\nhOST: \t x \r\nHostile: y\r\nGrpc-Timeout:1S\r\n\r\n");
        assert_eq!(
            head,
            "GET /a?b HTTP/1.1\r\nHost: x\r\nGrpc-Timeout: 1S\r\n\r\n"
        );
        assert_eq!(body, Body::Length(0));
        let (head, body) =
            forwarded("POST / HTTP/1.1\nHost: x\ncontent-length: 02\nContent-Length: 2\n\n");
        assert_eq!(
            head,
            "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n"
        );
        assert_eq!(body, Body::Length(2));
    }

    #[test]
    fn normalizes_targets_and_methods() {
        for (line, forwarded_line, host) in [
            ("GET http://y:1/a?b", "GET /a?b", "y:1"),
            ("GET https://y", "GET /", "y"),
            ("OPTIONS *", "OPTIONS /", "x"),
            ("CONNECT y:1", "PUT /", "x"),
            ("get /a", "PUT /a", "x"),
            ("GET /\u{e9}?\u{20ac}#", "GET /%C3%A9?%E2%82%AC#", "x"),
        ] {
            let (head, _) = forwarded(&format!("{line} HTTP/1.1\r\nHost: x\r\n\r\n"));
            assert_eq!(
                head,
                format!("{forwarded_line} HTTP/1.1\r\nHost: {host}\r\n\r\n")
            );
        }
        for line in ["GET a", "GET ftp://x/", "GET http://y?a"] {
            let text = format!("{line} HTTP/1.1\r\nHost: x\r\n\r\n");
            assert_eq!(parse_request(text.as_bytes()), Err(Rejection::BadRequest));
        }
    }

    #[test]
    fn unfolds_multiline_headers() {
        let (head, _) =
            forwarded("GET / HTTP/1.1\r\nHost: x\r\nCookie: a\r\n \t b\r\n\tc\r\nA: b\r\n\r\n");
        assert_eq!(head, "GET / HTTP/1.1\r\nHost: x\r\nCookie: a b c\r\n\r\n");
    }

    #[test]
    fn chunked_encoding_overrides_content_length_as_in_go() {
        let (head, body) = forwarded(
            "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\nTransfer-Encoding: Chunked\r\n\r\n",
        );
        assert_eq!(
            head,
            "POST / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
        );
        assert_eq!(body, Body::chunked());
    }

    #[test]
    fn converts_http_1_0_requests_to_1_1() {
        let (head, _) = forwarded("GET /a HTTP/1.0\r\n\r\n");
        assert_eq!(head, "GET /a HTTP/1.1\r\nHost: :\r\n\r\n");
    }

    #[test]
    fn handles_close_and_keep_alive_without_forwarding_them() {
        for (version, connection, closes) in [
            ("1.1", "", false),
            ("1.1", "Connection: close\r\n", true),
            ("1.1", "Connection: keep-alive\r\n", false),
            ("1.0", "", true),
            ("1.0", "Connection: Keep-Alive\r\n", false),
            ("1.0", "Connection: keep-alive, close\r\n", true),
        ] {
            let text = format!("GET / HTTP/{version}\r\nHost: x\r\n{connection}\r\n");
            let request = parse_request(text.as_bytes()).expect("well-formed");
            assert_eq!(request.closes, closes, "{text:?}");
            assert_eq!(request.head, b"GET / HTTP/1.1\r\nHost: x\r\n\r\n");
        }
    }

    #[test]
    fn the_http_server_never_gets_an_empty_host() {
        for text in [
            "GET / HTTP/1.1\r\nHost:\r\n\r\n",
            "GET http:/// HTTP/1.1\r\nHost: x\r\n\r\n",
        ] {
            assert_eq!(forwarded(text).0, "GET / HTTP/1.1\r\nHost: :\r\n\r\n");
        }
    }

    #[test]
    fn a_path_ends_before_its_query() {
        for target in ["/a/b", "/a/b?c", "http://x/a/b?"] {
            let text = format!("GET {target} HTTP/1.1\r\nHost: x\r\n\r\n");
            assert_eq!(
                parse_request(text.as_bytes()).expect("well-formed").path(),
                b"/a/b"
            );
        }
    }

    #[test]
    fn rejects_malformed_requests_as_go_does() {
        let post = |fields: &str| format!("POST / HTTP/1.1\r\nHost: x\r\n{fields}\r\n\r\n");
        for (text, rejection) in [
            ("GET /\r\n\r\n".into(), Rejection::NotHttp),
            (
                "GET  HTTP/1.1\r\nHost: x\r\n\r\n".into(),
                Rejection::BadRequest,
            ),
            ("\r\n\r\n".into(), Rejection::NotHttp),
            (
                "G T / HTTP/1.1\r\nHost: x\r\n\r\n".into(),
                Rejection::NotHttp,
            ),
            (
                "G\x01T / HTTP/1.1\r\nHost: x\r\n\r\n".into(),
                Rejection::BadRequest,
            ),
            (
                "GET / HTTP/1.10\r\nHost: x\r\n\r\n".into(),
                Rejection::NotHttp,
            ),
            (
                "GET / HTTP/2.0\r\nHost: x\r\n\r\n".into(),
                Rejection::NotHttp,
            ),
            (
                "GET / HTTP/1.1\r\n\r\n".into(),
                Rejection::Bad("missing required Host header"),
            ),
            (post("Host: y"), Rejection::BadRequest),
            (post("no colon"), Rejection::BadRequest),
            (
                post("Content-Length : 1"),
                Rejection::Bad("invalid header name"),
            ),
            (
                "GET / HTTP/1.1\r\n folded: x\r\n\r\n".into(),
                Rejection::BadRequest,
            ),
            (post("Expect: tea"), Rejection::Expectation),
            (post("a(b: x"), Rejection::BadRequest),
            (post("a: x\x00y"), Rejection::BadRequest),
            (post("a: x\ry"), Rejection::BadRequest),
            (post("Content-Length: -1"), Rejection::BadRequest),
            (post("Content-Length: +1"), Rejection::BadRequest),
            (post("Content-Length: 1, 1"), Rejection::BadRequest),
            (
                post("Content-Length: 9223372036854775808"),
                Rejection::BadRequest,
            ),
            (
                post("Content-Length: 1\r\nContent-Length: 2"),
                Rejection::BadRequest,
            ),
            (post("Transfer-Encoding: gzip"), Rejection::Encoding),
            (
                post("Transfer-Encoding: gzip, chunked"),
                Rejection::Encoding,
            ),
            (
                post("Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked"),
                Rejection::Encoding,
            ),
        ] {
            assert_eq!(parse_request(text.as_bytes()), Err(rejection), "{text:?}");
        }
    }
}
