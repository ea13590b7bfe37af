//! Certificates, keys and revocation lists, by the rules of Go's crypto/x509. Listeners and dialers all use this module.
//!
//! AWS-LC builds and validates chains and performs all cryptography (`libcrypto.rs`). The other files read what Go
//! reads, and add the checks in which Go differs from AWS-LC. Errors use Go's wording where Go has the same error.
//! docs/security.md lists the remaining differences, and `test/fuzz/certificates` compares verdicts with etcd's.

mod certificate;
mod chain;
mod der;
mod extensions;
mod hostname;
mod key_pair;
mod libcrypto;
mod name_constraints;
mod pem;
mod revocation;
mod roots;

pub use certificate::{Certificate, KeyType};
pub use chain::{ChainError, Purpose, parse_presented};
pub use key_pair::KeyPair;
pub use libcrypto::{Algorithm, Hash, Key};
pub use revocation::RevokedSerials;
pub use roots::{Roots, system_roots_pem};
