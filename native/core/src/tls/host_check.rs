//! etcd's check of a client's address on the peer and metrics ports: a certificate that names hosts is accepted only
//! from one of them, identified by IP address, by a name that resolves to the address, or by a reverse lookup.

use super::reverse_dns::names_of;
use crate::sync::lock;
use crate::sys::dns::{LookupError, addresses_of};
use crate::tls::x509::Certificate;
use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{LazyLock, Mutex, MutexGuard};

/// Maximum number of addresses in `LAST_MATCH`.
const MATCHES_MAX: usize = 1024;

/// The name that last resolved to each address. It is tried first, because during a DNS outage every other name can
/// take seconds to fail.
static LAST_MATCH: LazyLock<Mutex<HashMap<IpAddr, String>>> = LazyLock::new(Mutex::default);

/// The result of the check without DNS.
#[derive(Debug, PartialEq, Eq)]
pub enum HostCheck {
    Accepted,
    /// The reason for the rejection.
    Rejected(String),
    /// `check_with_dns` must decide.
    NeedsDns,
}

/// Checks the client's address without DNS. `remote` is "ip:port"; other kinds of socket have no address to check.
pub fn check(certificate: &Certificate, remote: &str) -> HostCheck {
    let Some(address) = address_in(remote) else {
        return HostCheck::Accepted;
    };
    let names = &certificate.extensions;
    match certificate.verify_address(address) {
        Err(_) if !names.dns_names.is_empty() => HostCheck::NeedsDns,
        Err(why) if !names.ip_addresses.is_empty() => HostCheck::Rejected(why),
        _ => HostCheck::Accepted,
    }
}

fn address_in(remote: &str) -> Option<IpAddr> {
    Some(remote.parse::<SocketAddr>().ok()?.ip().to_canonical())
}

fn last_matches() -> MutexGuard<'static, HashMap<IpAddr, String>> {
    lock(&LAST_MATCH)
}

/// Resolves the certificate's names, which can take seconds. Returns the reason if the client is rejected.
pub fn check_with_dns(certificate: &Certificate, remote: &str) -> Option<String> {
    let address = address_in(remote)?;
    let names = &certificate.extensions.dns_names;
    let mut is_unavailable = false;
    let mut resolves_here = |name: &&String| {
        let found = addresses_of(name);
        is_unavailable |= found == Err(LookupError::Unavailable);
        found.is_ok_and(|all| all.contains(&address))
    };
    let last = last_matches()
        .get(&address)
        .filter(|name| names.contains(name))
        .cloned();
    if last.is_some_and(|name| resolves_here(&&name)) {
        return None;
    }
    let reverse = names_of(address);
    if reverse.iter().flatten().any(|name| is_among(name, names)) {
        return None;
    }
    if let Some(name) = names
        .iter()
        .filter(|name| !name.starts_with("*."))
        .find(resolves_here)
    {
        let mut matches = last_matches();
        if matches.len() >= MATCHES_MAX {
            matches.clear();
        }
        matches.insert(address, name.clone());
        return None;
    }
    let quoted: Vec<String> = names.iter().map(|name| format!("{name:?}")).collect();
    let mut why = format!(
        "tls: \"{address}\" does not match any of DNSNames [{}]",
        quoted.join(" ")
    );
    if is_unavailable || reverse.is_err() {
        why += &format!(" ({})", LookupError::Unavailable);
    }
    Some(why)
}

/// Compares as etcd does: here a wildcard matches any number of labels.
fn is_among(own: &str, names: &[String]) -> bool {
    names.iter().any(|name| match name.strip_prefix('*') {
        Some(end) if end.starts_with('.') => own.ends_with(end),
        _ => name == own,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn certificate(addresses: &[&str], names: &[&str]) -> Certificate {
        let mut certificate = super::super::tests::client_certificate();
        let parsed = addresses
            .iter()
            .map(|text| text.parse().expect("an address"));
        certificate.extensions.ip_addresses = parsed.collect();
        certificate.extensions.dns_names = names.iter().map(|&name| name.into()).collect();
        certificate
    }

    #[test]
    fn accepts_a_certificate_only_from_the_hosts_that_it_names() {
        let checked = |addresses: &[&str], names: &[&str]| {
            check(&certificate(addresses, names), "127.0.0.1:1234")
        };
        assert_eq!(checked(&[], &[]), HostCheck::Accepted);
        assert_eq!(
            checked(&["10.1.1.1", "127.0.0.1"], &["a"]),
            HostCheck::Accepted
        );
        assert_eq!(checked(&["10.1.1.1"], &["a"]), HostCheck::NeedsDns);
        assert_eq!(checked(&[], &["a"]), HostCheck::NeedsDns);
        assert_eq!(
            checked(&["10.1.1.1", "::1"], &[]),
            HostCheck::Rejected(
                "x509: certificate is valid for 10.1.1.1, ::1, not 127.0.0.1".into()
            )
        );
        assert_eq!(
            check(&certificate(&["10.1.1.1"], &[]), "@"),
            HostCheck::Accepted
        );
    }

    #[test]
    fn names_are_compared_as_etcd_does() {
        let names = ["a.example.com".to_string(), "*.example.org".to_string()];
        assert!(is_among("a.example.com", &names));
        assert!(is_among("x.y.example.org", &names));
        assert!(!is_among("example.org", &names));
        assert!(!is_among("b.example.com", &names));
        assert_eq!(
            check_with_dns(&certificate(&[], &["localhost"]), "127.0.0.1:1"),
            None
        );
    }
}
