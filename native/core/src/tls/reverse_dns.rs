//! Finds all names of an address, as Go's LookupAddr does. `getnameinfo` returns only the first.

use crate::sys::dns::{LookupError, Resolver};
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

static NAMES: LazyLock<Arc<Resolver<IpAddr, Vec<String>>>> =
    LazyLock::new(|| Resolver::new(look_up));

/// Returns the last known names while DNS is unavailable. Blocks for at most two seconds.
pub fn names_of(address: IpAddr) -> Result<Vec<String>, LookupError> {
    NAMES.resolve(&address)
}

fn look_up(address: &IpAddr) -> Result<Vec<String>, LookupError> {
    let hosts = std::fs::read("/etc/hosts").unwrap_or_default();
    let names = names_in_hosts(&String::from_utf8_lossy(&hosts), *address);
    if !names.is_empty() {
        return Ok(names);
    }
    let response = query_pointers(&pointer_name(*address))?;
    Ok(pointers_in(&response).unwrap_or_default())
}

fn names_in_hosts(hosts: &str, address: IpAddr) -> Vec<String> {
    let names_in = |line: &str| {
        let mut fields = line.split('#').next()?.split_whitespace();
        let own: IpAddr = fields.next()?.parse().ok()?;
        let names = fields.map(|name| name.trim_end_matches('.').to_owned());
        (own.to_canonical() == address).then(|| names.collect::<Vec<_>>())
    };
    hosts.lines().filter_map(names_in).flatten().collect()
}

fn pointer_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => {
            let [a, b, c, d] = address.octets();
            format!("{d}.{c}.{b}.{a}.in-addr.arpa.")
        }
        IpAddr::V6(address) => {
            let octets = address.octets().into_iter().rev();
            let nibbles: String = octets
                .map(|byte| format!("{:x}.{:x}.", byte & 15, byte >> 4))
                .collect();
            nibbles + "ip6.arpa."
        }
    }
}

const CLASS_IN: u8 = 1;
const TYPE_PTR: u8 = 12;
const HEADER_BYTES: usize = 12;
/// Maximum number of labels and compression pointers in a name.
const NAME_STEPS_MAX: usize = 256;

/// Returns the DNS response, which is empty if there are no such records.
fn query_pointers(name: &str) -> Result<Vec<u8>, LookupError> {
    use std::ffi::{CString, c_char, c_int};
    #[cfg_attr(target_os = "macos", link(name = "resolv"))]
    unsafe extern "C" {
        #[cfg_attr(target_os = "macos", link_name = "res_9_query")]
        fn res_query(
            name: *const c_char,
            class: c_int,
            kind: c_int,
            response: *mut u8,
            size: c_int,
        ) -> c_int;
    }
    let name = CString::new(name).map_err(|_| LookupError::NotFound)?;
    let mut response = vec![0; usize::from(u16::MAX)];
    // SAFETY: the name is a C string, and the buffer has the stated size.
    let length = unsafe {
        res_query(
            name.as_ptr(),
            CLASS_IN.into(),
            TYPE_PTR.into(),
            response.as_mut_ptr(),
            u16::MAX.into(),
        )
    };
    // A negative response also fails the call, but is left in the buffer: QR is set, with NOERROR or NXDOMAIN.
    let is_negative = response[2] & 0x80 != 0 && matches!(response[3] & 15, 0 | 3);
    if length < 0 && !is_negative {
        return Err(LookupError::Unavailable);
    }
    response.truncate(usize::try_from(length).unwrap_or(0));
    Ok(response)
}

/// Returns the PTR records of a DNS response; `None` if it is malformed.
fn pointers_in(response: &[u8]) -> Option<Vec<String>> {
    let number = |at: usize| {
        Some(usize::from(u16::from_be_bytes(
            *response.get(at..)?.first_chunk()?,
        )))
    };
    let mut at = HEADER_BYTES;
    for _ in 0..number(4)? {
        // A question is a name, a type and a class.
        at = name_at(response, at)?.1 + 4;
    }
    let mut names = Vec::new();
    for _ in 0..number(6)? {
        // A record is a name, a type, a class, a TTL, and data after its length.
        let fields = name_at(response, at)?.1;
        if number(fields)? == usize::from(TYPE_PTR) {
            names.push(name_at(response, fields + 10)?.0);
        }
        at = fields + 10 + number(fields + 8)?;
    }
    Some(names)
}

/// Returns a name, which may be compressed, and the offset after it.
fn name_at(message: &[u8], mut at: usize) -> Option<(String, usize)> {
    let (mut labels, mut end) = (Vec::new(), None);
    for _ in 0..NAME_STEPS_MAX {
        match usize::from(*message.get(at)?) {
            0 => return Some((labels.join("."), end.unwrap_or(at + 1))),
            high @ 0xc0.. => {
                end.get_or_insert(at + 2);
                at = (high & 0x3f) << 8 | usize::from(*message.get(at + 1)?);
            }
            length => {
                let label = message
                    .get(at + 1..at + 1 + length)
                    .filter(|label| !label.contains(&b'.'))?;
                labels.push(String::from_utf8_lossy(label));
                at += 1 + length;
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_every_name_in_the_hosts_file() {
        let hosts = "10.0.0.1 a b.test. # c\n10.0.0.2 d\n# 10.0.0.1 e\n10.0.0.1\tf\n";
        assert_eq!(
            names_in_hosts(hosts, [10, 0, 0, 1].into()),
            ["a", "b.test", "f"]
        );
    }

    #[test]
    fn finds_every_pointer_record_and_survives_malformed_responses() {
        let record = |data: &[u8]| {
            [
                &[0xc0, 12, 0, 12, 0, 1, 0, 0, 0, 5, 0, data.len() as u8],
                data,
            ]
            .concat()
        };
        let head = b"\0\0\x81\x80\0\x01\0\x02\0\0\0\0\x04test\0\0\x0c\0\x01".to_vec();
        let response = [head, record(b"\x01a\xc0\x0c"), record(b"\x01b\x03svc\0")].concat();
        assert_eq!(pointers_in(&response).expect("valid"), ["a.test", "b.svc"]);
        for length in 0..response.len() {
            assert_eq!(pointers_in(&response[..length]), None);
        }
        assert_eq!(name_at(&[0xc0, 0], 0), None);
    }
}
