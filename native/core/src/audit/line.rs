//! How a call is told: a JSON object with the fields of its request that say what it is about, never with values or
//! passwords: only what the rules name is shown.

use super::users::user_of;
use crate::protobuf::Fields;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// A call that was answered, or a message of a stream.
pub struct Call<'a> {
    pub method: u16,
    /// "ip:port"
    pub remote: &'a str,
    /// The common name of its client's certificate, if that may stand for a user.
    pub certificate: &'a str,
    pub token: &'a [u8],
    /// The request, or its beginning.
    pub request: &'a [u8],
    /// gRPC's status; `None`: a stream goes on.
    pub code: Option<u8>,
    /// The store's after it; 0: not told.
    pub revision: u64,
    /// Microseconds.
    pub took: u64,
}

/// What a field of a request holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// Any number of texts.
    Texts,
    Number,
    /// Printed in hexadecimal, as etcd's tools do.
    Id,
    /// Described by the shape at this place.
    Message(usize),
}

/// A field that is shown.
#[derive(Clone, Debug)]
pub struct Part {
    pub number: u64,
    pub name: String,
    pub kind: Kind,
}

impl Part {
    /// Of each such field of a message its bytes.
    fn texts_in<'a>(&self, message: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let number = self.number;
        Fields(message)
            .filter(move |field| field.is_bytes() && field.number() == number)
            .map(|field| field.bytes)
    }
}

/// What is told of, and how.
pub struct Rules {
    /// By method index: its name, and the shape of its request; `None`: it is not told of.
    pub methods: Vec<Option<(String, usize)>>,
    pub shapes: Vec<Vec<Part>>,
    /// Calls about keys are told of only if one of these begins a key of theirs; none: all are.
    pub prefixes: Vec<Vec<u8>>,
}

const LINE_BYTES_USUAL: usize = 512;
/// Messages within messages that are looked at; what is deeper counts as being about any key.
const DEPTH_MAX: usize = 8;
const KEY: &str = "key";
const RANGE_END: &str = "range_end";

/// Whether the keys of a request matter.
#[derive(Default)]
struct Keys {
    any: bool,
    watched: bool,
}

impl Rules {
    pub fn wants(&self, method: u16) -> bool {
        self.methods
            .get(usize::from(method))
            .is_some_and(Option::is_some)
    }

    /// Appends the line; false, and nothing is appended, when the call is about other keys.
    pub fn put_line(&self, call: &Call<'_>, clock: &mut Clock, out: &mut Vec<u8>) -> bool {
        let Some(Some((method, shape))) = self.methods.get(usize::from(call.method)) else {
            return false;
        };
        let from = out.len();
        out.reserve(LINE_BYTES_USUAL);
        out.extend_from_slice(b"{\"ts\":\"");
        out.extend_from_slice(clock.now());
        out.push(b'"');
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
        let mut keys = Keys::default();
        self.put_message(call.request, *shape, 0, &mut keys, out);
        if keys.any && !keys.watched && !self.prefixes.is_empty() {
            out.truncate(from);
            return false;
        }
        if let Some(code) = call.code {
            put_plain(out, b",\"result\":\"", code_name(code));
            if call.revision > 0 {
                out.extend_from_slice(b",\"revision\":");
                put_number::<10>(out, call.revision);
            }
            out.extend_from_slice(b",\"took-us\":");
            put_number::<10>(out, call.took);
        }
        out.extend_from_slice(b"}\n");
        true
    }

    fn put_message(
        &self,
        message: &[u8],
        shape: usize,
        depth: usize,
        keys: &mut Keys,
        out: &mut Vec<u8>,
    ) {
        if depth == DEPTH_MAX {
            (keys.any, keys.watched) = (true, true);
            out.extend_from_slice(b"{}");
            return;
        }
        let from = out.len();
        let (mut key, mut range_end) = (None, &[][..]);
        // A bit for each number; those above 63 share theirs.
        let present = Fields(message).fold(0, |bits, field| bits | 1_u64 << (field.number() & 63));
        for part in &self.shapes[shape] {
            if present & 1 << (part.number & 63) == 0 {
                continue;
            }
            if let Kind::Message(inner) = part.kind {
                let mut separator = b'[';
                for inner_message in part.texts_in(message) {
                    if separator == b'[' {
                        put_name(out, &part.name);
                    }
                    out.push(separator);
                    separator = b',';
                    self.put_message(inner_message, inner, depth + 1, keys, out);
                }
                if separator == b',' {
                    out.push(b']');
                }
                continue;
            }
            if part.kind == Kind::Texts {
                put_texts(out, part, message);
                continue;
            }
            // Of a field that is sent twice the last one counts.
            let Some(field) = Fields(message)
                .filter(|field| field.number() == part.number)
                .last()
            else {
                continue;
            };
            match part.kind {
                Kind::Text => {
                    put_text(out, &part.name, field.bytes);
                    match part.name.as_str() {
                        KEY => key = Some(field.bytes),
                        RANGE_END => range_end = field.bytes,
                        _ => {}
                    }
                }
                Kind::Id => {
                    put_name(out, &part.name);
                    out.push(b'"');
                    put_number::<16>(out, field.value);
                    out.push(b'"');
                }
                _ => {
                    put_name(out, &part.name);
                    let value = field.value as i64;
                    if value < 0 {
                        out.push(b'-');
                    }
                    put_number::<10>(out, value.unsigned_abs());
                }
            }
        }
        if let Some(key) = key {
            keys.any = true;
            keys.watched |= self
                .prefixes
                .iter()
                .any(|prefix| touches(key, range_end, prefix));
        }
        // Each name has a comma before it: the first one makes room for the brace.
        match out.get_mut(from) {
            Some(comma) => *comma = b'{',
            None => out.push(b'{'),
        }
        out.push(b'}');
    }
}

/// Whether a request for the keys from `key` to `range_end`, as etcd means them, is about one that begins with `prefix`.
fn touches(key: &[u8], range_end: &[u8], prefix: &[u8]) -> bool {
    if key.starts_with(prefix) {
        return true;
    }
    // A range that begins before the prefix must end behind its beginning.
    !range_end.is_empty() && key < prefix && (range_end == [0] || range_end > prefix)
}

fn put_texts(out: &mut Vec<u8>, part: &Part, message: &[u8]) {
    let from = out.len();
    for text in part.texts_in(message) {
        out.push(if out.len() == from { b'[' } else { b',' });
        put_string(out, &String::from_utf8_lossy(text));
    }
    if out.len() > from {
        out.push(b']');
        let list = out.split_off(from);
        put_name(out, &part.name);
        out.extend_from_slice(&list);
    }
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    out.extend_from_slice(b",\"");
    out.extend_from_slice(name.as_bytes());
    out.extend_from_slice(b"\":");
}

fn put_number<const RADIX: u64>(out: &mut Vec<u8>, mut value: u64) {
    let mut digits = [0; 20];
    let mut at = digits.len();
    loop {
        at -= 1;
        digits[at] = b"0123456789abcdef"[(value % RADIX) as usize];
        value /= RADIX;
        if value == 0 {
            break;
        }
    }
    out.extend_from_slice(&digits[at..]);
}

/// A text of which it is known that nothing in it needs a backslash; `before` ends in its quotation mark.
fn put_plain(out: &mut Vec<u8>, before: &[u8], text: impl AsRef<[u8]>) {
    out.extend_from_slice(before);
    out.extend_from_slice(text.as_ref());
    out.push(b'"');
}

/// What is no text is shown in hexadecimal, under a name that says so.
fn put_text(out: &mut Vec<u8>, name: &str, value: &[u8]) {
    // Nearly all are so; without an early end this looks at many bytes at a time.
    let is_plain = value.iter().fold(true, |is_plain, byte| {
        is_plain & (b' '..0x7f).contains(byte) & (*byte != b'"') & (*byte != b'\\')
    });
    if is_plain {
        put_name(out, name);
        return put_plain(out, b"\"", value);
    }
    let Ok(text) = std::str::from_utf8(value) else {
        put_name(out, &format!("{name}-hex"));
        out.push(b'"');
        out.extend(value.iter().flat_map(|byte| {
            let digit = |half: u8| b"0123456789abcdef"[usize::from(half)];
            [digit(byte >> 4), digit(byte & 15)]
        }));
        out.push(b'"');
        return;
    };
    put_name(out, name);
    put_string(out, text);
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.push(b'"');
    let mut rest = text.as_bytes();
    while let Some(at) = rest
        .iter()
        .position(|&byte| byte < b' ' || byte == b'"' || byte == b'\\' || byte == 0x7f)
    {
        out.extend_from_slice(&rest[..at]);
        match rest[at] {
            byte @ (b'"' | b'\\') => out.extend_from_slice(&[b'\\', byte]),
            byte => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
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

/// Where they stand in a time.
const MICROSECONDS: Range<usize> = 20..26;

/// The time, as it is written; it stands until it is asked to go on.
#[derive(Default)]
pub struct Clock {
    stands: bool,
    /// That of `text`, of which the rest changes once a second.
    second: u64,
    /// "2026-12-20T05:23:46.123456Z"
    text: Vec<u8>,
}

impl Clock {
    pub fn go_on(&mut self) {
        self.stands = false;
    }

    fn now(&mut self) -> &[u8] {
        if !self.stands {
            self.set(SystemTime::now());
        }
        &self.text
    }

    fn set(&mut self, time: SystemTime) {
        let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
        if since.as_secs() != self.second || self.text.is_empty() {
            self.second = since.as_secs();
            self.text = format!("{}.000000Z", second_text(self.second)).into_bytes();
        }
        let mut rest = since.subsec_micros();
        for digit in self.text[MICROSECONDS].iter_mut().rev() {
            *digit = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        self.stands = true;
    }
}

/// "2026-12-20T05-23-46.123", as it stands in names of files.
pub fn time_in_name(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO);
    let second = second_text(since.as_secs()).replace(':', "-");
    format!("{second}.{:03}", since.subsec_millis())
}

/// Seconds since 1970 as "2026-12-20T05:23:46".
fn second_text(seconds: u64) -> String {
    let (days, second) = (seconds / 86_400, seconds % 86_400);
    // Years begin in March here, so that the day that some have more is their last (Hinnant, "chrono-compatible
    // low-level date algorithms").
    let days = days + 719_468;
    let (era, day_of_era) = (days / 146_097, days % 146_097);
    let year_of_era =
        (day_of_era - day_of_era / 1460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = (month_from_march + 2) % 12 + 1;
    let year = era * 400 + year_of_era + u64::from(month <= 2);
    let (hour, minute) = (second / 3600, second / 60 % 60);
    format!(
        "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{:02}",
        second % 60
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(number: u64, name: &str, kind: Kind) -> Part {
        Part {
            number,
            name: name.into(),
            kind,
        }
    }

    fn rules(prefixes: &[&str]) -> Rules {
        Rules {
            methods: vec![
                Some(("KV/Put".into(), 0)),
                None,
                Some(("KV/Txn".into(), 1)),
                Some(("Cluster/MemberAdd".into(), 4)),
            ],
            shapes: vec![
                vec![part(1, "key", Kind::Text), part(3, "lease", Kind::Id)],
                vec![part(2, "success", Kind::Message(2))],
                vec![
                    part(2, "request_put", Kind::Message(0)),
                    part(4, "request_txn", Kind::Message(1)),
                    part(5, "request_range", Kind::Message(3)),
                ],
                vec![
                    part(1, "key", Kind::Text),
                    part(2, "range_end", Kind::Text),
                    part(4, "revision", Kind::Number),
                ],
                vec![part(1, "peerURLs", Kind::Texts)],
            ],
            prefixes: prefixes
                .iter()
                .map(|prefix| prefix.as_bytes().to_vec())
                .collect(),
        }
    }

    /// What follows the time.
    fn line(rules: &Rules, method: u16, request: &[u8]) -> String {
        let call = Call {
            method,
            remote: "10.0.0.1:5",
            certificate: "",
            token: b"",
            request,
            code: Some(0),
            revision: 7,
            took: 12,
        };
        let mut out = b"before".to_vec();
        let is_put = rules.put_line(&call, &mut Clock::default(), &mut out);
        let text = String::from_utf8(out).expect("text");
        assert_eq!(is_put, text != "before");
        text.split_once("\"request\":")
            .map_or(String::new(), |(_, rest)| rest.trim_end().into())
    }

    #[test]
    fn a_put_is_told_without_its_value_and_of_what_is_sent_twice_the_last() {
        let put = b"\x0a\x01a\x12\x06secret\x0a\x03b\"\n\x18\xff\x01";
        assert_eq!(
            line(&rules(&[]), 0, put),
            r#"{"key":"b\"\u000a","lease":"ff"},"result":"OK","revision":7,"took-us":12}"#
        );
        assert_eq!(
            line(&rules(&[]), 0, b"\x0a\x02\xff\x00"),
            r#"{"key-hex":"ff00"},"result":"OK","revision":7,"took-us":12}"#
        );
        assert_eq!(line(&rules(&[]), 1, put), "");
        assert!(line(&rules(&[]), 0, b"\x0a\x01a\x12\x70cut").starts_with(r#"{"key":"a"}"#));
    }

    #[test]
    fn lists_are_told_whole() {
        let told = line(&rules(&["x"]), 3, b"\x0a\x01a\x0a\x01b");
        assert!(told.starts_with(r#"{"peerURLs":["a","b"]}"#), "{told}");
    }

    #[test]
    fn a_transaction_is_told_with_each_of_its_requests() {
        let txn = b"\x12\x05\x12\x03\x0a\x01a\x12\x0a\x2a\x08\x0a\x01b\x12\x01c\x20\x05";
        let told = line(&rules(&[]), 2, txn);
        let requests = r#"{"success":[{"request_put":[{"key":"a"}]},{"request_range":[{"key":"b","range_end":"c","revision":5}]}]}"#;
        assert!(told.starts_with(requests), "{told}");
        let mut deep = Vec::new();
        for _ in 0..20 {
            let inner = [&[0x22, deep.len() as u8][..], &deep].concat();
            deep = [&[0x12, inner.len() as u8][..], &inner].concat();
        }
        assert!(
            line(&rules(&["x"]), 2, &deep).contains("{}"),
            "what is not looked at is told of"
        );
    }

    #[test]
    fn only_calls_about_watched_keys_are_told_of() {
        let rules = rules(&["a/", "m"]);
        let is_told = |key: &str, range_end: &str| {
            let mut range = vec![0x0a, key.len() as u8];
            range.extend_from_slice(key.as_bytes());
            range.extend_from_slice(&[0x12, range_end.len() as u8]);
            range.extend_from_slice(range_end.as_bytes());
            let inner = [&[0x2a, range.len() as u8][..], &range].concat();
            let txn = [&[0x12, inner.len() as u8][..], &inner].concat();
            !line(&rules, 2, &txn).is_empty()
        };
        assert!(is_told("a/b", "") && is_told("m", "") && is_told("a", "b") && is_told("b", "\0"));
        assert!(
            !is_told("a", "") && !is_told("b", "c") && !is_told("b", "m") && !is_told("n", "z")
        );
        assert!(!line(&rules, 2, b"").is_empty(), "it is about no key");
    }

    #[test]
    fn times_are_those_of_the_calendar() {
        let text = |seconds: u64, micros: u64| {
            let mut clock = Clock::default();
            clock.set(UNIX_EPOCH + Duration::from_micros(seconds * 1_000_000 + micros));
            String::from_utf8(clock.now().to_vec()).expect("text")
        };
        assert_eq!(text(0, 0), "1970-01-01T00:00:00.000000Z");
        assert_eq!(text(951_782_400, 1), "2000-02-29T00:00:00.000001Z");
        assert_eq!(text(1_797_744_226, 123_456), "2026-12-20T05:23:46.123456Z");
        assert_eq!(text(4_107_542_399, 0), "2100-02-28T23:59:59.000000Z");
        let time = UNIX_EPOCH + Duration::from_millis(1_797_744_226_123);
        assert_eq!(time_in_name(time), "2026-12-20T05-23-46.123");
    }
}
