//! Matches a host against a certificate, as Go's VerifyHostname does. The common name is never used.

use super::Certificate;
use std::net::IpAddr;

impl Certificate {
    pub fn verify_hostname(&self, host: &str) -> Result<(), String> {
        let unbracketed = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        match unbracketed.unwrap_or(host).parse() {
            Ok(address) => self.verify_address(address),
            Err(_) => self.verify_dns_name(host),
        }
    }

    pub fn verify_address(&self, address: IpAddr) -> Result<(), String> {
        let address = address.to_canonical();
        let own = self
            .extensions
            .ip_addresses
            .iter()
            .map(IpAddr::to_canonical);
        if own.clone().any(|one| one == address) {
            return Ok(());
        }
        let own = own
            .map(|one| one.to_string())
            .collect::<Vec<_>>()
            .join(", ");
        Err(if own.is_empty() {
            format!(
                "x509: cannot validate certificate for {address} because it doesn't contain any IP SANs"
            )
        } else {
            format!("x509: certificate is valid for {own}, not {address}")
        })
    }

    fn verify_dns_name(&self, host: &str) -> Result<(), String> {
        let names = &self.extensions.dns_names;
        if names.iter().any(|name| matches(name, host)) {
            return Ok(());
        }
        Err(
            if !self.extensions.has_alt_names && matches(&self.common_name, host) {
                "x509: certificate relies on legacy Common Name field, use SANs instead".into()
            } else if names.is_empty() {
                format!("x509: certificate is not valid for any names, but wanted to match {host}")
            } else {
                format!(
                    "x509: certificate is valid for {}, not {host}",
                    names.join(", ")
                )
            },
        )
    }
}

/// A wildcard must be the whole first label, and matches one label. Invalid names match only themselves.
fn matches(pattern: &str, host: &str) -> bool {
    let name = host.strip_suffix('.').unwrap_or(host);
    let parent = pattern.strip_prefix("*.");
    if !is_hostname(name) || !is_hostname(parent.unwrap_or(pattern)) {
        return !matches!(host, "" | ".") && pattern.eq_ignore_ascii_case(host);
    }
    match parent {
        Some(parent) => name
            .split_once('.')
            .is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent)),
        None => pattern.eq_ignore_ascii_case(name),
    }
}

fn is_hostname(name: &str) -> bool {
    let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    name.split('.')
        .all(|label| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_valid))
}
