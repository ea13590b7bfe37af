//! Revocation lists. As in etcd, only their serial numbers count: issuer, signature and dates are not checked.

use super::certificate::malformed;
use super::der::{self, Der, INTEGER, SEQUENCE};
use super::pem;
use std::collections::HashSet;

#[derive(Debug, Default)]
pub struct RevokedSerials(HashSet<Vec<u8>>);

impl RevokedSerials {
    /// Reads one list in DER, or any number in PEM. A file without a list is an error, not an empty list.
    pub fn parse(file: &[u8]) -> Result<RevokedSerials, String> {
        let blocks = pem::decode(file)
            .into_iter()
            .filter(|block| block.label == "X509 CRL");
        let lists: Vec<Vec<u8>> = blocks.map(|block| block.der).collect();
        // The PEM decoder skips a corrupt block, which would silently reinstate the certificates in it.
        let begin_count = file
            .windows(19)
            .filter(|text| text == b"-----BEGIN X509 CRL")
            .count();
        let serials = match lists.len() {
            0 => serials(file),
            count if count == begin_count => {
                let each: Option<Vec<_>> = lists.iter().map(|list| serials(list)).collect();
                each.map(|each| each.concat())
            }
            _ => None,
        };
        Ok(RevokedSerials(
            serials
                .ok_or_else(|| malformed("crl"))?
                .into_iter()
                .collect(),
        ))
    }

    /// Checks the serial numbers of all presented certificates, whichever CA issued them.
    pub fn check<'a>(&self, serials: impl IntoIterator<Item = &'a Vec<u8>>) -> Result<(), String> {
        let Some(revoked) = serials.into_iter().find(|serial| self.0.contains(*serial)) else {
            return Ok(());
        };
        let serial: String = revoked.iter().map(|byte| format!("{byte:02x}")).collect();
        Err(format!("transport: certificate serial {serial} revoked"))
    }
}

fn serials(list: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut whole = Der(list).sequence()?;
    let (mut fields, algorithm) = (whole.sequence()?, whole.sequence()?);
    whole.bits()?;
    let is_known_version = matches!(fields.optional(INTEGER)?, None | Some([1]));
    if !is_known_version || fields.sequence()?.0 != algorithm.0 {
        return None;
    }
    // The issuer, thisUpdate and nextUpdate.
    fields.sequence()?;
    fields.time()?;
    if fields.is_at(der::UTC_TIME) || fields.is_at(der::GENERALIZED_TIME) {
        fields.time()?;
    }
    Der(fields.optional(SEQUENCE)?.unwrap_or_default()).each(|entries| {
        let mut entry = entries.sequence()?;
        let serial = der::magnitude(entry.integer()?);
        entry.time().map(|_| serial)
    })
}
