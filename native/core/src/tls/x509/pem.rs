//! PEM as Go's encoding/pem reads it: text between blocks is ignored, and so is a malformed block.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

/// Go ignores the unused bits of the last character.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

pub struct Block {
    pub label: String,
    pub has_headers: bool,
    pub der: Vec<u8>,
}

pub fn decode(text: &[u8]) -> Vec<Block> {
    let lines: Vec<&[u8]> = text
        .split_inclusive(|byte| *byte == b'\n')
        .map(trim)
        .collect();
    let mut blocks = Vec::new();
    let mut begin = None;
    for (index, line) in lines.iter().enumerate() {
        if line.starts_with(b"-----BEGIN ") {
            begin = Some(index);
        } else if let Some(end) = line.strip_prefix(b"-----END ")
            && let Some(begin) = begin.take()
        {
            blocks.extend(block(&lines[begin..index], end));
        }
    }
    blocks
}

fn trim(line: &[u8]) -> &[u8] {
    let line = line
        .strip_suffix(b"\r\n")
        .or(line.strip_suffix(b"\n"))
        .unwrap_or(line);
    let padding = line.iter().rev().take_while(|byte| b" \t".contains(byte));
    &line[..line.len() - padding.count()]
}

/// `lines` starts with the BEGIN line; `end` is the rest of the END line.
fn block(lines: &[&[u8]], end: &[u8]) -> Option<Block> {
    let (begin, lines) = lines.split_first()?;
    let label = begin
        .strip_prefix(b"-----BEGIN ")
        .filter(|rest| *rest == end)?;
    let headers = lines.iter().take_while(|line| line.contains(&b':')).count();
    let mut body = lines[headers..].concat();
    body.retain(|byte| !b" \t\r".contains(byte));
    Some(Block {
        label: String::from_utf8_lossy(label.strip_suffix(b"-----")?).into(),
        has_headers: headers > 0,
        der: BASE64.decode(body).ok()?,
    })
}

pub fn encode_certificate(der: &[u8], into: &mut Vec<u8>) {
    into.extend_from_slice(b"-----BEGIN CERTIFICATE-----\n");
    for line in STANDARD.encode(der).as_bytes().chunks(64) {
        into.extend_from_slice(line);
        into.push(b'\n');
    }
    into.extend_from_slice(b"-----END CERTIFICATE-----\n");
}
