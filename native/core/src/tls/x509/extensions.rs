//! The certificate extensions that Go understands. Those that only AWS-LC evaluates are checked for their syntax.

use super::certificate::malformed;
use super::der::{self, Der, INTEGER, OCTET_STRING};
use super::name_constraints::{NameConstraints, uri_host};
use std::collections::HashSet;
use std::net::IpAddr;

const AUTHORITY_INFO_ACCESS: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x01, 0x01];
const KEY_CERT_SIGN: u8 = 0x04;

/// Tags of a GeneralName.
pub(super) const EMAIL: u8 = 0x81;
pub(super) const DNS_NAME: u8 = 0x82;
pub(super) const URI: u8 = 0x86;
pub(super) const IP_ADDRESS: u8 = 0x87;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Extensions {
    pub has_alt_names: bool,
    pub dns_names: Vec<String>,
    pub ip_addresses: Vec<IpAddr>,
    pub(super) emails: Vec<String>,
    pub(super) uris: Vec<String>,
    /// The subject and authority key identifiers; empty if absent.
    pub(super) key_id: Vec<u8>,
    pub(super) issuer_key_id: Vec<u8>,
    /// The CA flag, or `None` if there is no basic constraints extension.
    pub(super) is_ca: Option<bool>,
    pub(super) path_length_max: Option<u64>,
    /// Whether there is a key usage extension that lacks keyCertSign.
    pub(super) forbids_signing_certificates: bool,
    /// The OIDs of the extended key usages.
    pub(super) purposes: Vec<Vec<u8>>,
    pub(super) name_constraints: Option<NameConstraints>,
    pub(super) has_unhandled_critical: bool,
}

impl Extensions {
    pub(super) fn parse(list: Der<'_>) -> Result<Extensions, String> {
        let list = list.each(|list| {
            let mut parts = list.sequence()?;
            Some((
                parts.short_oid()?,
                parts.flag()?,
                Der(parts.read(OCTET_STRING)?),
            ))
        });
        let mut extensions = Extensions::default();
        let mut seen = HashSet::new();
        for (id, is_critical, value) in list.ok_or_else(|| malformed("extension"))? {
            if !seen.insert(id) {
                return Err("x509: certificate contains duplicate extension".into());
            }
            let is_handled = extensions.add(id, is_critical, value)?;
            extensions.has_unhandled_critical |= is_critical && !is_handled;
        }
        Ok(extensions)
    }

    /// Returns whether the extension was understood.
    fn add(&mut self, id: &[u8], is_critical: bool, mut value: Der<'_>) -> Result<bool, String> {
        let never_critical = |name: &'static str, is_valid: bool| match is_critical {
            true => Err(format!("x509: {name} incorrectly marked critical")),
            false => Ok((name, is_valid.then_some(true))),
        };
        let (name, is_handled) = match id {
            [0x55, 0x1d, 14] => {
                let key_id = value.read(OCTET_STRING);
                self.key_id = key_id.unwrap_or_default().to_vec();
                never_critical("subject key identifier", key_id.is_some())?
            }
            [0x55, 0x1d, 15] => ("key usage", self.key_usage(value)),
            [0x55, 0x1d, 17] => ("subject alternative names", self.alt_names(value)),
            [0x55, 0x1d, 19] => ("basic constraints", self.basic_constraints(value)),
            [0x55, 0x1d, 30] => ("name constraints", self.name_constraints(value)),
            [0x55, 0x1d, 31] => ("CRL distribution points", distribution_points(value)),
            [0x55, 0x1d, 32] => ("certificate policies", policies(value)),
            [0x55, 0x1d, 33] => ("policy mappings", policy_mappings(value)),
            [0x55, 0x1d, 35] => {
                let key_id = value.sequence().and_then(|mut parts| parts.optional(0x80));
                self.issuer_key_id = key_id.flatten().unwrap_or_default().to_vec();
                never_critical("authority key identifier", key_id.is_some())?
            }
            [0x55, 0x1d, 36] => ("policy constraints", policy_constraints(value)),
            [0x55, 0x1d, 37] => ("extended key usages", self.purposes(value)),
            [0x55, 0x1d, 54] => (
                "inhibit any policy",
                value.integer().and_then(der::small).map(|_| true),
            ),
            AUTHORITY_INFO_ACCESS => {
                never_critical("authority info access", info_access(value).is_some())?
            }
            _ => return Ok(false),
        };
        is_handled.ok_or_else(|| format!("x509: invalid {name}"))
    }

    fn key_usage(&mut self, mut value: Der<'_>) -> Option<bool> {
        let first = value.bits()?.first().copied().unwrap_or(0);
        self.forbids_signing_certificates = first & KEY_CERT_SIGN == 0;
        Some(true)
    }

    fn alt_names(&mut self, mut value: Der<'_>) -> Option<bool> {
        self.has_alt_names = true;
        let mut is_handled = false;
        for (tag, name) in value.sequence()?.each(Der::any)? {
            match tag {
                EMAIL => self.emails.push(ascii(name)?),
                DNS_NAME => self.dns_names.push(ascii(name)?),
                URI => self
                    .uris
                    .push(ascii(name).filter(|uri| uri_host(uri).is_some())?),
                IP_ADDRESS => self.ip_addresses.push(address(name)?),
                _ => continue,
            }
            is_handled = true;
        }
        Some(is_handled)
    }

    fn basic_constraints(&mut self, mut value: Der<'_>) -> Option<bool> {
        let mut parts = value.sequence()?;
        self.is_ca = Some(parts.flag()?);
        if let Some(length) = parts.optional(INTEGER)? {
            self.path_length_max = Some(der::small(length)?);
        }
        Some(true)
    }

    fn name_constraints(&mut self, value: Der<'_>) -> Option<bool> {
        let constraints = self.name_constraints.insert(NameConstraints::parse(value)?);
        Some(!constraints.has_other_types())
    }

    fn purposes(&mut self, mut value: Der<'_>) -> Option<bool> {
        self.purposes = value
            .sequence()?
            .each(|ids| Some(ids.short_oid()?.to_vec()))?;
        Some(true)
    }
}

pub(super) fn ascii(bytes: &[u8]) -> Option<String> {
    bytes
        .is_ascii()
        .then(|| String::from_utf8_lossy(bytes).into())
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let ipv4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    ipv4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

fn distribution_points(mut value: Der<'_>) -> Option<bool> {
    value
        .sequence()?
        .each(|points| match points.sequence()?.optional(0xa0)? {
            None => Some(()),
            Some(name) => Der(Der(name).read(0xa0)?).each(Der::any).map(drop),
        })?;
    Some(true)
}

fn policies(mut value: Der<'_>) -> Option<bool> {
    let mut seen = HashSet::new();
    value
        .sequence()?
        .each(|policies| seen.insert(policies.sequence()?.oid()?).then_some(()))?;
    Some(true)
}

fn policy_mappings(mut value: Der<'_>) -> Option<bool> {
    value.sequence()?.each(|mappings| {
        let mut pair = mappings.sequence()?;
        pair.oid().and(pair.oid())
    })?;
    Some(true)
}

fn policy_constraints(mut value: Der<'_>) -> Option<bool> {
    let mut parts = value.sequence()?;
    for tag in [0x80, 0x81] {
        if let Some(count) = parts.optional(tag)? {
            der::small(count)?;
        }
    }
    Some(true)
}

fn info_access(mut value: Der<'_>) -> Option<()> {
    let descriptions = value.sequence()?.each(|descriptions| {
        let mut parts = descriptions.sequence()?;
        parts.short_oid().and(parts.optional(URI))
    });
    descriptions.map(drop)
}
