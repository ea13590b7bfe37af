//! Collects the header fields of one request.

use super::grpc::TimeoutError;
use super::header_field::{Coding, Field, Paths, UNKNOWN_METHOD, classify};
use super::hpack::Sink;

/// Maximum size of a request's header list. As in HTTP/2, each field counts its name, its value and 32 bytes.
const LIST_BYTES_MAX: usize = 64 << 10;

/// Headers that describe HTTP/1.1 body framing. They are not forwarded, because HTTP/2 has its own framing.
const FRAMING: [&[u8]; 2] = [b"content-length", b"transfer-encoding"];

/// The parsed headers of one request. A single instance is reused for all requests.
pub struct RequestHead {
    pub method: u16,
    pub post: bool,
    pub grpc: bool,
    pub plain_content_type: bool,
    pub timeout: Option<Result<u64, TimeoutError>>,
    pub coding: Coding,
    pub connection_header: bool,
    pub authorities: u32,
    pub hosts: u32,
    pub require_leader: Option<bool>,
    pub gateway: bool,
    /// Whether the headers violate HTTP/2's rules.
    pub malformed: bool,
    pub token_source: TokenSource,
    pub has_client_version: bool,
    /// Whether the connection also carries non-gRPC requests, which need `authority` and `http_fields`.
    pub collects_http_fields: bool,
    pub authority: Vec<u8>,
    /// The remaining headers of a non-gRPC request, in HTTP/1.1 format.
    pub http_fields: Vec<u8>,
    /// This field and the following ones hold raw header values. Some are needed only for error messages.
    pub path: Vec<u8>,
    pub http_method: Vec<u8>,
    pub content_type: Vec<u8>,
    pub timeout_text: Vec<u8>,
    pub encoding: Vec<u8>,
    pub token: Vec<u8>,
    pub client_version: Vec<u8>,
    pub trace_parent: Vec<u8>,
    pub user_agent: Vec<u8>,
    /// Name and, below, value of the last `-bin` header that is not valid base64. The name is empty if there is none.
    pub bad_binary_name: Vec<u8>,
    pub bad_binary: Vec<u8>,
    pseudo_seen: u8,
    regular_seen: bool,
    bytes: usize,
}

/// The header that supplied the auth token. `token` takes precedence over `authorization`, and among headers with the
/// same name the first one wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenSource {
    Nothing,
    Authorization,
    Token,
}

impl RequestHead {
    pub fn new() -> RequestHead {
        RequestHead {
            method: UNKNOWN_METHOD,
            post: false,
            grpc: false,
            plain_content_type: false,
            timeout: None,
            coding: Coding::Identity,
            connection_header: false,
            authorities: 0,
            hosts: 0,
            require_leader: None,
            gateway: false,
            malformed: false,
            token_source: TokenSource::Nothing,
            has_client_version: false,
            collects_http_fields: false,
            authority: Vec::new(),
            http_fields: Vec::new(),
            path: Vec::new(),
            http_method: Vec::new(),
            content_type: Vec::new(),
            timeout_text: Vec::new(),
            encoding: Vec::new(),
            token: Vec::new(),
            client_version: Vec::new(),
            trace_parent: Vec::new(),
            user_agent: Vec::new(),
            bad_binary_name: Vec::new(),
            bad_binary: Vec::new(),
            pseudo_seen: 0,
            regular_seen: false,
            bytes: 0,
        }
    }

    /// Resets the state for the next request. The buffers keep their capacity.
    pub fn clear(&mut self) {
        self.method = UNKNOWN_METHOD;
        self.post = false;
        self.grpc = false;
        self.plain_content_type = false;
        self.timeout = None;
        self.coding = Coding::Identity;
        self.connection_header = false;
        self.authorities = 0;
        self.hosts = 0;
        self.require_leader = None;
        self.gateway = false;
        self.malformed = false;
        self.token_source = TokenSource::Nothing;
        self.has_client_version = false;
        self.authority.clear();
        self.http_fields.clear();
        self.path.clear();
        self.http_method.clear();
        self.content_type.clear();
        self.timeout_text.clear();
        self.encoding.clear();
        self.token.clear();
        self.client_version.clear();
        self.trace_parent.clear();
        self.user_agent.clear();
        self.bad_binary_name.clear();
        self.bad_binary.clear();
        self.pseudo_seen = 0;
        self.regular_seen = false;
        self.bytes = 0;
    }

    /// Returns whether the header list exceeds `LIST_BYTES_MAX`.
    pub fn too_large(&self) -> bool {
        self.bytes > LIST_BYTES_MAX
    }

    fn apply(&mut self, field: Field, name: &[u8], value: &[u8]) {
        match field {
            Field::Other | Field::Scheme => {}
            Field::Method { post } => {
                self.post = post;
                if !post {
                    set(&mut self.http_method, value);
                }
            }
            Field::Path(method) => {
                self.method = method;
                if method == UNKNOWN_METHOD {
                    set(&mut self.path, value);
                }
            }
            Field::Authority => self.authorities += 1,
            Field::Host => self.hosts += 1,
            Field::ContentType { grpc, plain } => self.content_type(grpc, plain, value),
            Field::Timeout(timeout) => {
                self.timeout = Some(timeout);
                if timeout.is_err() {
                    set(&mut self.timeout_text, value);
                }
            }
            Field::Encoding(coding) => {
                self.coding = coding;
                set(&mut self.encoding, value);
            }
            Field::Connection => self.connection_header = true,
            Field::HasLeader { required } => {
                self.require_leader.get_or_insert(required);
            }
            Field::Gateway => self.gateway = true,
            Field::UserAgent => set(&mut self.user_agent, value),
            Field::Token => self.token(TokenSource::Token, value),
            Field::Authorization => self.token(TokenSource::Authorization, value),
            Field::ClientApiVersion if !self.has_client_version => {
                self.has_client_version = true;
                set(&mut self.client_version, value);
            }
            Field::ClientApiVersion => {}
            Field::TraceParent => set(&mut self.trace_parent, value),
            Field::BadBinary => {
                set(&mut self.bad_binary_name, name);
                set(&mut self.bad_binary, value);
            }
            Field::Malformed => self.malformed = true,
        }
    }

    /// Saves a header for forwarding to the HTTP server. gRPC clients send `content-type` before their other regular
    /// headers, so very little of a gRPC request is copied.
    fn collect_http_field(&mut self, field: Field, name: &[u8], value: &[u8]) {
        match field {
            Field::Authority => set(&mut self.authority, value),
            Field::Host if !self.authority.is_empty() => {}
            _ if self.grpc || name.starts_with(b":") || FRAMING.contains(&name) => {}
            _ => {
                for part in [name, b": ", value, b"\r\n"] {
                    self.http_fields.extend_from_slice(part);
                }
            }
        }
    }

    fn content_type(&mut self, grpc: bool, plain: bool, value: &[u8]) {
        if !plain {
            set(&mut self.content_type, value);
        }
        if grpc {
            self.grpc = true;
            self.plain_content_type = plain;
        }
    }

    fn token(&mut self, from: TokenSource, value: &[u8]) {
        if from > self.token_source {
            self.token_source = from;
            set(
                &mut self.token,
                value.strip_prefix(b"Bearer ").unwrap_or(value),
            );
        }
    }

    /// Checks that pseudo-headers come before regular headers and appear only once.
    fn check_order(&mut self, field: Field) {
        let bit = match field {
            Field::Method { .. } => 1,
            Field::Path(_) => 2,
            Field::Scheme => 4,
            Field::Authority => 8,
            _ => {
                self.regular_seen = true;
                return;
            }
        };
        self.malformed |= self.regular_seen || self.pseudo_seen & bit != 0;
        self.pseudo_seen |= bit;
    }
}

fn set(text: &mut Vec<u8>, value: &[u8]) {
    text.clear();
    text.extend_from_slice(value);
}

/// Fills a `RequestHead` with the fields from the HPACK decoder.
pub struct HeadSink<'a> {
    pub head: &'a mut RequestHead,
    pub paths: &'a Paths,
}

impl Sink for HeadSink<'_> {
    fn classify(&self, name: &[u8], value: &[u8]) -> Field {
        classify(self.paths, name, value)
    }

    fn field(&mut self, field: Field, name: &[u8], value: &[u8]) {
        let head = &mut *self.head;
        head.bytes += name.len() + value.len() + 32;
        head.check_order(field);
        if !head.too_large() {
            head.apply(field, name, value);
            if head.collects_http_fields {
                head.collect_http_field(field, name, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(fields: &[(&str, &str)]) -> RequestHead {
        let paths = Paths::new(["/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put"].into_iter());
        let mut head = RequestHead::new();
        let mut sink = HeadSink {
            head: &mut head,
            paths: &paths,
        };
        for (name, value) in fields {
            let field = sink.classify(name.as_bytes(), value.as_bytes());
            sink.field(field, name.as_bytes(), value.as_bytes());
        }
        head
    }

    const PLAIN: [(&str, &str); 5] = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/etcdserverpb.KV/Put"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];

    #[test]
    fn parses_an_ordinary_request() {
        let head = head(&PLAIN);
        assert_eq!((head.method, head.post, head.grpc), (1, true, true));
        assert_eq!(head.coding, Coding::Identity);
        assert!(!head.malformed);
    }

    #[test]
    fn token_wins_over_authorization_and_bearer_is_removed() {
        let fields = |extra: &[(&'static str, &'static str)]| head(&[&PLAIN[..], extra].concat());
        assert_eq!(
            fields(&[("authorization", "Bearer a.1"), ("token", "b.2")]).token,
            b"b.2"
        );
        assert_eq!(
            fields(&[("token", "b.2"), ("authorization", "Bearer a.1")]).token,
            b"b.2"
        );
        assert_eq!(fields(&[("authorization", "Bearer a.1")]).token, b"a.1");
        assert_eq!(fields(&[("token", "x"), ("token", "y")]).token, b"x");
    }

    #[test]
    fn enforces_http2_rules_for_header_order_and_characters() {
        assert!(head(&[("te", "trailers"), (":method", "POST")]).malformed);
        assert!(head(&[(":method", "POST"), (":method", "POST")]).malformed);
        assert!(head(&[(":status", "200")]).malformed);
        assert!(head(&[("Te", "trailers")]).malformed);
        assert!(head(&[("x", "a\nb")]).malformed);
        assert!(!head(&[("client-api-version", "\u{fc}")]).malformed);
    }
}
