//! Summarizes a request as a JSON object, and matches its keys against the audited prefixes.
//!
//! Only the fields that the policy lists appear, so values and passwords never do. The whole request is examined. If
//! any part of it cannot be interpreted with certainty, the request counts as matching.

use super::json::{put_name, put_number, put_string, put_text};
use crate::protobuf::{Field, Fields, varint};

/// The type of a logged field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Text,
    /// A repeated string.
    Texts,
    Number,
    /// Printed in hexadecimal, as etcd's tools do.
    Id,
    /// A message with the shape at this index.
    Message(usize),
    /// A repeated message.
    Messages(usize),
}

/// A logged field of a message.
#[derive(Clone, Debug)]
pub struct FieldSpec {
    pub number: u64,
    pub name: String,
    pub kind: Kind,
}

impl FieldSpec {
    /// The field's occurrences in `message`. As in Go, one with the wrong wire type is an unknown field.
    fn occurrences<'a>(&self, message: &'a [u8]) -> impl Iterator<Item = Field<'a>> {
        let wire_type = match self.kind {
            Kind::Number | Kind::Id => VARINT,
            _ => BYTES,
        };
        let tag = self.number << 3 | wire_type;
        FieldsOutsideGroups(message).filter(move |field| field.tag == tag)
    }
}

/// Defines which requests are audited, and which of their fields are logged.
pub struct AuditPolicy {
    /// Name and request shape, by method index. `None` if the method is not audited.
    pub methods: Vec<Option<(String, usize)>>,
    /// The logged fields of each message type. A list of fields is called a shape.
    pub shapes: Vec<Vec<FieldSpec>>,
    /// If not empty, a request with keys is audited only if it touches one of these prefixes.
    pub prefixes: Vec<Vec<u8>>,
}

/// Maximum nesting of messages that is examined. A nested transaction uses two levels.
const DEPTH_MAX: usize = 16;
const KEY: &str = "key";
const RANGE_END: &str = "range_end";

const VARINT: u64 = 0;
const BYTES: u64 = 2;
const START_GROUP: u64 = 3;
const END_GROUP: u64 = 4;

impl AuditPolicy {
    /// The method's name and request shape, if it is audited.
    pub fn method(&self, method: u16) -> Option<&(String, usize)> {
        self.methods.get(usize::from(method))?.as_ref()
    }

    /// Appends the summary of `request`. Returns false and appends nothing if the request is not audited.
    pub fn summarize(&self, method: u16, request: &[u8], out: &mut Vec<u8>) -> bool {
        let Some(&(_, shape)) = self.method(method) else {
            return false;
        };
        let start = out.len();
        let mut summary = Summary {
            policy: self,
            out,
            has_keys: false,
            matches: self.prefixes.is_empty(),
        };
        summary.put_message(request, shape, 0);
        let is_audited = summary.matches || !summary.has_keys;
        if !is_audited {
            out.truncate(start);
        }
        is_audited
    }
}

struct Summary<'a> {
    policy: &'a AuditPolicy,
    out: &'a mut Vec<u8>,
    has_keys: bool,
    matches: bool,
}

impl Summary<'_> {
    fn put_message(&mut self, message: &[u8], shape: usize, depth: usize) {
        let start = self.out.len();
        if depth == DEPTH_MAX || !self.put_fields(message, shape, depth) {
            self.matches = true;
            self.out.extend_from_slice(b",\"incomplete\":true");
        }
        // The first member's comma becomes the opening brace.
        match self.out.get_mut(start) {
            Some(comma) => *comma = b'{',
            None => self.out.push(b'{'),
        }
        self.out.push(b'}');
    }

    /// Returns false if the message is malformed.
    fn put_fields(&mut self, message: &[u8], shape: usize, depth: usize) -> bool {
        let policy = self.policy;
        let mut fields = FieldsOutsideGroups(message);
        // One bit per field number. Numbers above 63 share bits, which only costs a search.
        let present = fields
            .by_ref()
            .fold(0, |bits, field| bits | 1_u64 << (field.number() & 63));
        let (mut key, mut range_end) = (None, &[][..]);
        for spec in &policy.shapes[shape] {
            if present & 1 << (spec.number & 63) == 0 {
                continue;
            }
            match (self.put_field(spec, message, depth), spec.name.as_str()) {
                (Some(text), KEY) => key = Some(text),
                (Some(text), RANGE_END) => range_end = text,
                _ => {}
            }
        }
        if key.is_some() || !range_end.is_empty() {
            let key = key.unwrap_or_default();
            self.has_keys = true;
            self.matches |= policy
                .prefixes
                .iter()
                .any(|prefix| overlaps_prefix(key, range_end, prefix));
        }
        fields.0.is_empty()
    }

    /// Returns the field's value if it is a single string.
    fn put_field<'m>(
        &mut self,
        spec: &FieldSpec,
        message: &'m [u8],
        depth: usize,
    ) -> Option<&'m [u8]> {
        // The last occurrence of a scalar field wins.
        let last = || spec.occurrences(message).last();
        match spec.kind {
            Kind::Text => {
                let text = last()?.bytes;
                put_text(self.out, &spec.name, text);
                return Some(text);
            }
            Kind::Id => put_id(self.out, &spec.name, last()?.value),
            Kind::Number => put_signed(self.out, &spec.name, last()?.value as i64),
            Kind::Texts | Kind::Message(_) | Kind::Messages(_) => {
                self.put_array(spec, message, depth)
            }
        }
        None
    }

    fn put_array(&mut self, spec: &FieldSpec, message: &[u8], depth: usize) {
        let mut count = 0;
        for field in spec.occurrences(message) {
            if count == 0 {
                put_name(self.out, &spec.name);
            }
            self.out.push(if count == 0 { b'[' } else { b',' });
            count += 1;
            match spec.kind {
                Kind::Message(shape) | Kind::Messages(shape) => {
                    self.put_message(field.bytes, shape, depth + 1)
                }
                _ => put_string(self.out, &String::from_utf8_lossy(field.bytes)),
            }
        }
        if count > 0 {
            self.out.push(b']');
        }
        // Protobuf merges the occurrences of a singular message, so a key and its range end can be in different ones.
        self.matches |= count > 1 && matches!(spec.kind, Kind::Message(_));
    }
}

fn put_id(out: &mut Vec<u8>, name: &str, id: u64) {
    put_name(out, name);
    out.push(b'"');
    put_number::<16>(out, id);
    out.push(b'"');
}

fn put_signed(out: &mut Vec<u8>, name: &str, value: i64) {
    put_name(out, name);
    if value < 0 {
        out.push(b'-');
    }
    put_number::<10>(out, value.unsigned_abs());
}

/// Whether the etcd range from `key` to `range_end` can contain a key that starts with `prefix`.
fn overlaps_prefix(key: &[u8], range_end: &[u8], prefix: &[u8]) -> bool {
    if key.starts_with(prefix) {
        return true;
    }
    // A range that starts before the prefix must end after it.
    !range_end.is_empty() && key < prefix && (range_end == [0] || range_end > prefix)
}

/// Like `Fields`, but skips groups, which the server accepts as unknown fields. Malformed input remains in `.0`.
struct FieldsOutsideGroups<'a>(&'a [u8]);

impl<'a> Iterator for FieldsOutsideGroups<'a> {
    type Item = Field<'a>;

    #[inline]
    fn next(&mut self) -> Option<Field<'a>> {
        let mut fields = Fields(self.0);
        let mut open_groups = 0_usize;
        loop {
            let field = fields.next();
            if field.is_none() {
                open_groups = match varint(&mut fields.0)? & 7 {
                    START_GROUP => open_groups + 1,
                    END_GROUP => open_groups.checked_sub(1)?,
                    _ => return None,
                };
            }
            if open_groups == 0 {
                self.0 = fields.0;
                if field.is_some() {
                    return field;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(number: u64, name: &str, kind: Kind) -> FieldSpec {
        FieldSpec {
            number,
            name: name.into(),
            kind,
        }
    }

    fn policy(prefixes: &[&str]) -> AuditPolicy {
        AuditPolicy {
            methods: vec![
                Some(("KV/Put".into(), 0)),
                None,
                Some(("KV/Txn".into(), 1)),
                Some(("Cluster/MemberAdd".into(), 4)),
            ],
            shapes: vec![
                vec![spec(1, "key", Kind::Text), spec(3, "lease", Kind::Id)],
                vec![spec(2, "success", Kind::Messages(2))],
                vec![
                    spec(2, "request_put", Kind::Message(0)),
                    spec(4, "request_txn", Kind::Message(1)),
                    spec(5, "request_range", Kind::Message(3)),
                ],
                vec![
                    spec(1, "key", Kind::Text),
                    spec(2, "range_end", Kind::Text),
                    spec(4, "revision", Kind::Number),
                ],
                vec![spec(1, "peerURLs", Kind::Texts)],
            ],
            prefixes: prefixes
                .iter()
                .map(|prefix| prefix.as_bytes().to_vec())
                .collect(),
        }
    }

    /// Returns the request's summary, or an empty string if it is not audited.
    fn summary(prefixes: &[&str], method: u16, request: &[u8]) -> String {
        let mut out = b"before".to_vec();
        let is_audited = policy(prefixes).summarize(method, request, &mut out);
        let text = String::from_utf8(out.split_off(6)).expect("UTF-8");
        assert_eq!(is_audited, !text.is_empty());
        text
    }

    fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        crate::protobuf::put_bytes(&mut out, number, bytes);
        out
    }

    #[test]
    fn put_summary_omits_the_value_and_uses_the_last_duplicate_key() {
        let put = b"\x0a\x01a\x12\x06secret\x0a\x03b\"\n\x18\xff\x01";
        assert_eq!(summary(&[], 0, put), r#"{"key":"b\"\u000a","lease":"ff"}"#);
        assert_eq!(
            summary(&[], 0, b"\x0a\x02\xff\x00"),
            r#"{"key-hex":"ff00"}"#
        );
        assert_eq!(summary(&[], 1, put), "");
    }

    #[test]
    fn a_repeated_string_is_an_array() {
        assert_eq!(
            summary(&["x"], 3, b"\x0a\x01a\x0a\x01b"),
            r#"{"peerURLs":["a","b"]}"#
        );
    }

    #[test]
    fn a_transaction_lists_each_operation() {
        let txn = b"\x12\x05\x12\x03\x0a\x01a\x12\x0a\x2a\x08\x0a\x01b\x12\x01c\x20\x05";
        let expected = r#"{"success":[{"request_put":[{"key":"a"}]},{"request_range":[{"key":"b","range_end":"c","revision":5}]}]}"#;
        assert_eq!(summary(&[], 2, txn), expected);
        assert_eq!(summary(&["x"], 2, txn), "");
    }

    #[test]
    fn a_request_that_cannot_be_examined_completely_matches() {
        let malformed = b"\x0a\x01a\x12\x70cut";
        assert_eq!(
            summary(&["x"], 0, malformed),
            r#"{"key":"a","incomplete":true}"#
        );
        assert_eq!(
            summary(&["x"], 0, b"\x0a\x01a\x7b"),
            r#"{"key":"a","incomplete":true}"#
        );
        let put = field(2, &field(2, &field(1, b"a")));
        let deep = (0..20).fold(Vec::new(), |inner, _| field(2, &field(4, &inner)));
        assert!(summary(&["x"], 2, &[put, deep].concat()).contains(r#"{"incomplete":true}"#));
    }

    #[test]
    fn unusual_encodings_do_not_hide_a_key() {
        let after_group = b"\x0a\x01a\x7b\x0a\x01b\x7b\x7c\x7c\x0a\x01x\x7b\x0a\x01c\x7c";
        assert_eq!(summary(&["x"], 0, after_group), r#"{"key":"x"}"#);
        let before_wrong_wire_type = b"\x0a\x01x\x08\x01";
        assert_eq!(summary(&["x"], 0, before_wrong_wire_type), r#"{"key":"x"}"#);
        let merged = [
            field(5, &[field(1, b"y"), field(2, b"z")].concat()),
            field(5, &field(1, b"a")),
        ];
        assert_ne!(summary(&["x"], 2, &field(2, &merged.concat())), "");
    }

    #[test]
    fn a_range_matches_if_it_overlaps_a_prefix() {
        let matches = |key: &str, range_end: &str| {
            let range = [field(1, key.as_bytes()), field(2, range_end.as_bytes())].concat();
            !summary(&["a/", "m"], 2, &field(2, &field(5, &range))).is_empty()
        };
        assert!(matches("a/b", "") && matches("m", "") && matches("a", "b") && matches("b", "\0"));
        assert!(
            !matches("a", "") && !matches("b", "c") && !matches("b", "m") && !matches("n", "z")
        );
        assert_eq!(summary(&["x"], 2, b""), "{}", "a request without keys");
    }
}
