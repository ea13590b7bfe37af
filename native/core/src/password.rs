//! Hashes of passwords as etcd stores them: bcrypt's text, of its version 2a.

use bcrypt::{Version, hash_with_result, verify};

/// Nothing else than the cost can be wrong with a password: what is beyond 72 bytes does not count.
pub fn hash(password: &[u8], cost: u32) -> Result<String, String> {
    let parts = hash_with_result(password, cost).map_err(|error| error.to_string())?;
    Ok(parts.format_for_version(Version::TwoA))
}

/// Whether the password has this hash; nothing fits what is no hash.
pub fn matches_hash(password: &[u8], hash: &[u8]) -> bool {
    std::str::from_utf8(hash).is_ok_and(|hash| verify(password, hash).unwrap_or(false))
}

#[cfg(test)]
mod tests {
    use super::{hash, matches_hash};

    #[test]
    fn hash_matches_only_its_own_password() {
        let hashed = hash(b"secret", 4).expect("cost");
        assert!(hashed.starts_with("$2a$04$"), "{hashed}");
        assert!(matches_hash(b"secret", hashed.as_bytes()));
        assert!(!matches_hash(b"Secret", hashed.as_bytes()));
        assert!(hash(b"secret", 3).is_err());
    }

    #[test]
    fn accepts_etcd_hashes_and_rejects_malformed_ones() {
        // Made by golang.org/x/crypto/bcrypt.
        let hashed = b"$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga";
        assert!(matches_hash(b"allmine", hashed));
        for malformed in [&b""[..], b"$2a$10$", b"\xff"] {
            assert!(!matches_hash(b"", malformed));
        }
    }
}
