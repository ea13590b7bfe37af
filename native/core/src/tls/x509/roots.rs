//! Trust anchors: those of a CA file, and those of the system.

use super::{Certificate, pem};
use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::{env, fs};

/// Go's locations on Linux. The first file that exists is read, and all directories.
const BUNDLES: [&str; 6] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// The certificates that are trusted. An empty set trusts nothing.
#[derive(Debug)]
pub struct Roots(pub(super) Vec<Certificate>);

impl Roots {
    /// As in etcd, every PEM block must be a certificate, whatever its label.
    pub fn parse(file: &[u8]) -> Result<Roots, String> {
        let blocks = pem::decode(file).into_iter();
        let parsed = blocks.map(|block| {
            Certificate::parse(&block.der)
                .map_err(|error| format!("{error} (in a {:?} block of the CA file)", block.label))
        });
        parsed.collect::<Result<_, _>>().map(Roots)
    }

    pub fn subjects(&self) -> impl Iterator<Item = &[u8]> {
        self.0.iter().map(|root| root.subject.as_slice())
    }
}

/// Returns the system's trust store as PEM. SSL_CERT_FILE replaces the default file, and SSL_CERT_DIR the default
/// directories. As in Go, anything unreadable or malformed is skipped.
pub fn system_roots_pem() -> Vec<u8> {
    let variable = |name: &str| env::var_os(name).filter(|value| !value.is_empty());
    let bundle = match variable("SSL_CERT_FILE") {
        Some(path) => fs::read(path).ok(),
        None => BUNDLES.iter().find_map(|path| fs::read(path).ok()),
    };
    let directories: Vec<PathBuf> = match variable("SSL_CERT_DIR") {
        Some(list) => env::split_paths(&list).collect(),
        None => DIRECTORIES.iter().map(PathBuf::from).collect(),
    };
    let paths = directories.iter().flat_map(|directory| files_in(directory));
    let (mut seen, mut roots) = (HashSet::new(), Vec::new());
    for file in bundle
        .into_iter()
        .chain(paths.filter_map(|path| fs::read(path).ok()))
    {
        for block in pem::decode(&file) {
            let is_new = block.label == "CERTIFICATE"
                && !block.has_headers
                && seen.insert(block.der.clone());
            if is_new && Certificate::parse(&block.der).is_ok() {
                pem::encode_certificate(&block.der, &mut roots);
            }
        }
    }
    roots
}

/// Omits links within the directory, such as those that `openssl rehash` creates.
fn files_in(directory: &Path) -> impl Iterator<Item = PathBuf> {
    let is_alias =
        |path: &Path| fs::read_link(path).is_ok_and(|target| target.components().count() == 1);
    let paths = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    paths.filter(move |path| !is_alias(path) && path.is_file())
}
