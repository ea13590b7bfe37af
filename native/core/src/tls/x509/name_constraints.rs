//! Name constraints as Go applies them: to subject alternative names only, and with an email or URI constraint covering
//! subdomains. AWS-LC also constrains the subject and does not cover subdomains, so its result is not used.

use super::der::Der;
use super::extensions::{DNS_NAME, EMAIL, Extensions, IP_ADDRESS, URI, ascii};
use std::net::IpAddr;

/// Maximum number of comparisons between the names of one certificate and the constraints of one issuer.
const COMPARISONS_MAX: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NameConstraints {
    permitted: Vec<Constraint>,
    excluded: Vec<Constraint>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Constraint {
    Dns(String),
    Email(String),
    Uri(String),
    /// An address followed by its mask.
    Network(Vec<u8>),
    Other,
}

enum Name<'a> {
    Dns(&'a str),
    Email { local: &'a str, domain: &'a str },
    UriHost(&'a str),
    Address(IpAddr),
}

impl NameConstraints {
    pub fn parse(mut value: Der<'_>) -> Option<NameConstraints> {
        let mut lists = value.sequence()?;
        let mut subtrees = |tag: u8| {
            let list = Der(lists.optional(tag)?.unwrap_or_default());
            list.each(|list| Constraint::parse(list.sequence()?))
        };
        let (permitted, excluded) = (subtrees(0xa0)?, subtrees(0xa1)?);
        let is_valid =
            value.0.is_empty() && lists.0.is_empty() && permitted.len() + excluded.len() > 0;
        is_valid.then_some(NameConstraints {
            permitted,
            excluded,
        })
    }

    /// Returns whether there are constraints that Go ignores, such as those on directory names.
    pub fn has_other_types(&self) -> bool {
        self.permitted.contains(&Constraint::Other) || self.excluded.contains(&Constraint::Other)
    }

    /// Checks the alternative names of a certificate further down the chain.
    pub fn check(&self, names: &Extensions) -> Result<(), String> {
        let count = names.ip_addresses.len()
            + names.dns_names.len()
            + names.uris.len()
            + names.emails.len();
        if count * (self.permitted.len() + self.excluded.len()) > COMPARISONS_MAX {
            return Err("too many name constraints to check".into());
        }
        for address in &names.ip_addresses {
            self.check_name(
                "IP address",
                &address.to_string(),
                Some(Name::Address(*address)),
            )?;
        }
        for name in &names.dns_names {
            self.check_name("DNS name", name, is_domain(name).then_some(Name::Dns(name)))?;
        }
        for uri in &names.uris {
            self.check_name("URI", uri, uri_domain(uri).map(Name::UriHost))?;
        }
        for email in &names.emails {
            let name = mailbox(email).map(|(local, domain)| Name::Email { local, domain });
            self.check_name("email address", email, name)?;
        }
        Ok(())
    }

    fn check_name(&self, kind: &str, text: &str, name: Option<Name<'_>>) -> Result<(), String> {
        let name =
            name.ok_or_else(|| format!("{kind} {text:?} cannot be matched against constraints"))?;
        let permitted = self
            .permitted
            .iter()
            .filter_map(|one| one.matches(&name, false));
        if permitted.max() == Some(false) {
            return Err(format!(
                "{kind} {text:?} is not permitted by any constraint"
            ));
        }
        if self
            .excluded
            .iter()
            .any(|one| one.matches(&name, true) == Some(true))
        {
            return Err(format!("{kind} {text:?} is excluded by a constraint"));
        }
        Ok(())
    }
}

impl Constraint {
    fn parse(mut subtree: Der<'_>) -> Option<Constraint> {
        let (tag, value) = subtree.any()?;
        let domain = || {
            ascii(value)
                .filter(|text| text != "." && is_domain(text.strip_prefix('.').unwrap_or(text)))
        };
        Some(match tag {
            DNS_NAME => Constraint::Dns(domain()?),
            EMAIL if value.contains(&b'@') => {
                Constraint::Email(ascii(value).filter(|text| mailbox(text).is_some())?)
            }
            EMAIL => Constraint::Email(domain()?),
            URI => Constraint::Uri(domain().filter(|text| text.parse::<IpAddr>().is_err())?),
            IP_ADDRESS => Constraint::Network(is_network(value).then(|| value.to_vec())?),
            _ => Constraint::Other,
        })
    }

    /// Returns `None` if the constraint is for another type of name.
    fn matches(&self, name: &Name<'_>, is_excluded: bool) -> Option<bool> {
        Some(match (self, name) {
            (Constraint::Dns(base), Name::Dns(name))
            | (Constraint::Uri(base), Name::UriHost(name)) => is_within(name, base, is_excluded),
            (Constraint::Email(base), Name::Email { local, domain }) => {
                match base.split_once('@') {
                    Some((own_local, own_domain)) => {
                        own_local == *local && own_domain.eq_ignore_ascii_case(domain)
                    }
                    None => is_within(domain, base, is_excluded),
                }
            }
            (Constraint::Network(network), Name::Address(IpAddr::V4(address))) => {
                contains(network, &address.octets())
            }
            (Constraint::Network(network), Name::Address(IpAddr::V6(address))) => {
                // Go's ranges never permit an IPv4-mapped address.
                contains(network, &address.octets())
                    && (is_excluded || address.to_ipv4_mapped().is_none())
            }
            _ => return None,
        })
    }
}

fn is_network(value: &[u8]) -> bool {
    let bits = value[value.len() / 2..]
        .iter()
        .flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1));
    matches!(value.len(), 8 | 32) && bits.skip_while(|bit| *bit == 1).all(|bit| bit == 0)
}

fn contains(network: &[u8], address: &[u8]) -> bool {
    let (base, mask) = network.split_at(network.len() / 2);
    base.len() == address.len() && (0..base.len()).all(|i| (base[i] ^ address[i]) & mask[i] == 0)
}

fn is_within(name: &str, base: &str, is_excluded: bool) -> bool {
    let (name, base) = (name.to_ascii_lowercase(), base.to_ascii_lowercase());
    let is_below = name.strip_suffix(&base).is_some_and(|labels| {
        base.is_empty() || base.starts_with('.') || labels.is_empty() || labels.ends_with('.')
    });
    // A wildcard is excluded if it covers an excluded name.
    let parent = |name: &str| name.split_once('.').map(|(_, parent)| parent.to_owned());
    is_below
        || is_excluded
            && name.starts_with('*')
            && parent(&name).is_some()
            && parent(&name) == parent(&base)
}

fn is_domain(name: &str) -> bool {
    let is_label =
        |label: &str| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic());
    name.is_empty() || name.split('.').all(is_label)
}

/// Splits an address into its local part and domain. A quoted local part is not supported.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let (local, domain) = address.split_once('@')?;
    let is_atom_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~".contains(&byte);
    let is_atom = |atom: &str| !atom.is_empty() && atom.bytes().all(is_atom_byte);
    (local.split('.').all(is_atom) && is_domain(domain)).then_some((local, domain))
}

/// Returns the domain name in a URI; `None` if it has no host, or an IP address.
fn uri_domain(uri: &str) -> Option<&str> {
    let host = uri_host(uri)?;
    let domain = host.split_once(':').map_or(host, |(domain, _)| domain);
    let is_name =
        !domain.is_empty() && !domain.starts_with('[') && domain.parse::<IpAddr>().is_err();
    (is_name && is_domain(domain)).then_some(domain)
}

/// Returns the "host:port" of a URI, which may be empty; `None` if Go's url.Parse would fail.
pub(super) fn uri_host(uri: &str) -> Option<&str> {
    let is_escaped = |text: &str| {
        let is_escape =
            |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        text.split('%').skip(1).all(is_escape)
    };
    let (uri, fragment) = uri.split_once('#').unwrap_or((uri, ""));
    if uri.bytes().any(|byte| byte.is_ascii_control()) || !is_escaped(fragment) {
        return None;
    }
    let uri = uri.split_once('?').map_or(uri, |(before, _)| before);
    let rest = match uri
        .split_once(':')
        .filter(|(scheme, _)| !scheme.contains('/'))
    {
        None => uri,
        Some((scheme, _)) if !is_scheme(scheme) => return None,
        Some((_, rest)) if !rest.starts_with('/') => return Some(""),
        Some((_, rest)) => rest,
    };
    let authority = rest
        .strip_prefix("//")
        .and_then(|rest| rest.split('/').next())
        .unwrap_or("");
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    let is_user_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._:~!$&'()*+,;=%@".contains(&byte);
    (is_escaped(rest) && user.bytes().all(is_user_byte) && is_host_and_port(host)).then_some(host)
}

fn is_scheme(scheme: &str) -> bool {
    let is_scheme_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte);
    scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme.bytes().all(is_scheme_byte)
}

fn is_host_and_port(text: &str) -> bool {
    let with_port = text.rsplit_once(':').filter(|_| !text.ends_with(']'));
    let (host, port) = with_port.unwrap_or((text, ""));
    let is_host_byte =
        |byte: u8| byte.is_ascii_alphanumeric() || b"-._~!$&'()*+,;=".contains(&byte);
    let is_host = match host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
    {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => host.bytes().all(is_host_byte),
    };
    is_host && is_domain(text) && port.bytes().all(|byte| byte.is_ascii_digit())
}
