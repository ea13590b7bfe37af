//! Safe wrappers for the parts of AWS-LC that aws-lc-rs does not expose: path validation, and keys of every size.

use super::Certificate;
use aws_lc_sys as lc;
use std::ffi::{CStr, c_int, c_long, c_ulong};
use std::ptr::{null, null_mut};

/// A non-null AWS-LC object, and the function that frees it.
#[derive(Debug)]
struct Owned<T>(*mut T, unsafe extern "C" fn(*mut T));

impl<T> Owned<T> {
    fn new(pointer: *mut T, free: unsafe extern "C" fn(*mut T)) -> Option<Owned<T>> {
        if pointer.is_null() {
            clear_errors();
            return None;
        }
        Some(Owned(pointer, free))
    }
}

impl<T> Drop for Owned<T> {
    fn drop(&mut self) {
        // SAFETY: this is the only owner, and the function is the one for this type.
        unsafe { (self.1)(self.0) };
    }
}

fn clear_errors() {
    // SAFETY: it affects only this thread's error queue.
    unsafe { lc::ERR_clear_error() };
}

/// Converts AWS-LC's result, in which 1 is success.
fn succeeded(result: c_int) -> Option<()> {
    if result != 1 {
        clear_errors();
    }
    (result == 1).then_some(())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// A signature algorithm. The caller must pair it with a key of the same type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    RsaPkcs1(Hash),
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
}

#[derive(Clone, Copy)]
pub(super) enum KeyFormat {
    Pkcs1,
    Pkcs8,
    Sec1,
}

/// A public or private key.
#[derive(Debug)]
pub struct Key(Owned<lc::EVP_PKEY>);

// SAFETY: an EVP_PKEY is not tied to a thread.
unsafe impl Send for Key {}
// SAFETY: the key is never modified, and AWS-LC allows concurrent signing and verification with one key.
unsafe impl Sync for Key {}

type DigestInit = unsafe extern "C" fn(
    *mut lc::EVP_MD_CTX,
    *mut *mut lc::EVP_PKEY_CTX,
    *const lc::EVP_MD,
    *mut lc::ENGINE,
    *mut lc::EVP_PKEY,
) -> c_int;

impl Key {
    /// Parses a SubjectPublicKeyInfo.
    pub fn public(der: &[u8]) -> Option<Key> {
        // SAFETY: the pointer and length describe `der`, which the key does not borrow.
        let key = unsafe { lc::d2i_PUBKEY(null_mut(), &mut der.as_ptr(), der.len() as c_long) };
        Owned::new(key, lc::EVP_PKEY_free).map(Key)
    }

    pub(super) fn private(format: KeyFormat, der: &[u8]) -> Option<Key> {
        let parse_as = |kind: c_int| {
            // SAFETY: the pointer and length describe `der`, which the key does not borrow.
            unsafe { lc::d2i_PrivateKey(kind, null_mut(), &mut der.as_ptr(), der.len() as c_long) }
        };
        let key = match format {
            KeyFormat::Pkcs1 => parse_as(lc::EVP_PKEY_RSA),
            KeyFormat::Sec1 => parse_as(lc::EVP_PKEY_EC),
            // SAFETY: as above.
            KeyFormat::Pkcs8 => unsafe {
                lc::EVP_parse_private_key(&mut lc::CBS {
                    data: der.as_ptr(),
                    len: der.len(),
                })
            },
        };
        Owned::new(key, lc::EVP_PKEY_free).map(Key)
    }

    /// Returns whether both have the same type and public part.
    pub(super) fn matches(&self, other: &Key) -> bool {
        // SAFETY: both keys are alive.
        succeeded(unsafe { lc::EVP_PKEY_cmp(self.0.0, other.0.0) }).is_some()
    }

    pub fn sign(&self, algorithm: Algorithm, message: &[u8]) -> Option<Vec<u8>> {
        let context = self.context(algorithm, lc::EVP_DigestSignInit)?;
        // SAFETY: the key is alive.
        let mut length = usize::try_from(unsafe { lc::EVP_PKEY_size(self.0.0) }).ok()?;
        let mut signature = vec![0; length];
        let output = signature.as_mut_ptr();
        // SAFETY: the context is set up for signing, and both buffers have the stated lengths.
        succeeded(unsafe {
            lc::EVP_DigestSign(
                context.0,
                output,
                &mut length,
                message.as_ptr(),
                message.len(),
            )
        })?;
        signature.truncate(length);
        Some(signature)
    }

    pub fn verifies(&self, algorithm: Algorithm, message: &[u8], signature: &[u8]) -> bool {
        self.context(algorithm, lc::EVP_DigestVerifyInit)
            .is_some_and(|context| {
                // SAFETY: the context is set up for verification, and both buffers have the stated lengths.
                let result = unsafe {
                    lc::EVP_DigestVerify(
                        context.0,
                        signature.as_ptr(),
                        signature.len(),
                        message.as_ptr(),
                        message.len(),
                    )
                };
                succeeded(result).is_some()
            })
    }

    fn context(&self, algorithm: Algorithm, init: DigestInit) -> Option<Owned<lc::EVP_MD_CTX>> {
        let digest = match algorithm {
            Algorithm::RsaPkcs1(hash) | Algorithm::RsaPss(hash) | Algorithm::Ecdsa(hash) => {
                digest(hash)
            }
            Algorithm::Ed25519 => null(),
        };
        // SAFETY: it has no preconditions.
        let context = Owned::new(unsafe { lc::EVP_MD_CTX_new() }, lc::EVP_MD_CTX_free)?;
        let mut options = null_mut();
        // SAFETY: context and key are alive. The context takes its own reference to the key, and owns `options`.
        succeeded(unsafe { init(context.0, &mut options, digest, null_mut(), self.0.0) })?;
        if matches!(algorithm, Algorithm::RsaPss(_)) {
            // SAFETY: `init` has set `options`, which lives as long as the context.
            succeeded(unsafe {
                lc::EVP_PKEY_CTX_set_rsa_padding(options, lc::RSA_PKCS1_PSS_PADDING)
            })?;
            // SAFETY: as above.
            succeeded(unsafe {
                lc::EVP_PKEY_CTX_set_rsa_pss_saltlen(options, lc::RSA_PSS_SALTLEN_DIGEST)
            })?;
        }
        Some(context)
    }
}

fn digest(hash: Hash) -> *const lc::EVP_MD {
    let get = match hash {
        Hash::Sha256 => lc::EVP_sha256,
        Hash::Sha384 => lc::EVP_sha384,
        Hash::Sha512 => lc::EVP_sha512,
    };
    // SAFETY: these functions return static objects.
    unsafe { get() }
}

/// Checks that the key of `issuer` has signed `certificate`.
pub(super) fn check_signature(
    certificate: &Certificate,
    issuer: &Certificate,
) -> Result<(), String> {
    let parsed = parse(certificate)?;
    Key::public(&issuer.public_key)
        // SAFETY: the certificate and the key are alive.
        .and_then(|key| succeeded(unsafe { lc::X509_verify(parsed.0, key.0.0) }))
        .ok_or_else(|| describe(lc::X509_V_ERR_CERT_SIGNATURE_FAILURE))
}

/// Validates a path of at least two certificates, from the leaf to the anchor. Name constraints, critical extensions
/// and extended key usages are left to the caller.
///
/// It edits the extensions of its own parsed copies. Their signatures are unaffected, because AWS-LC verifies the bytes
/// that it parsed.
pub(super) fn validate_path(path: &[&Certificate], now: i64) -> Result<(), String> {
    let parsed = path
        .iter()
        .map(|one| parse(one))
        .collect::<Result<Vec<_>, _>>()?;
    let out_of_memory = || describe(lc::X509_V_ERR_OUT_OF_MEM);
    for (position, certificate) in (0..u8::MAX).zip(&parsed) {
        link_to_next(certificate, position).ok_or_else(out_of_memory)?;
    }
    // Go ignores a leaf's basic constraints, whereas AWS-LC rejects CA:FALSE together with a path length.
    remove_extension(&parsed[0], lc::NID_basic_constraints);
    let validated = Validation::new(&parsed, now)
        .ok_or_else(out_of_memory)?
        .run()?;
    // A safeguard, because the caller applies its own rules to `path`.
    match parsed.iter().map(|one| one.0).eq(validated) {
        true => Ok(()),
        false => Err(describe(lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT)),
    }
}

fn parse(certificate: &Certificate) -> Result<Owned<lc::X509>, String> {
    let der = &certificate.der;
    // SAFETY: the pointer and length describe `der`, which the result does not borrow.
    let parsed = unsafe { lc::d2i_X509(null_mut(), &mut der.as_ptr(), der.len() as c_long) };
    Owned::new(parsed, lc::X509_free)
        .ok_or_else(|| format!("\"malformed certificate\" in {:?}", certificate.common_name))
}

/// Replaces the key identifiers with positions in the path. AWS-LC cannot be given a path: it builds one from the first
/// issuers whose names and identifiers fit, and stops at a certificate that fits itself.
fn link_to_next(certificate: &Owned<lc::X509>, position: u8) -> Option<()> {
    // OCTET STRING, and SEQUENCE { [0] keyIdentifier }.
    let (own, next) = ([0x04, 1, position], [0x30, 3, 0x80, 1, position + 1]);
    replace_extension(certificate, lc::NID_subject_key_identifier, &own)?;
    replace_extension(certificate, lc::NID_authority_key_identifier, &next)
}

fn replace_extension(certificate: &Owned<lc::X509>, id: c_int, der: &[u8]) -> Option<()> {
    remove_extension(certificate, id);
    // SAFETY: it has no preconditions.
    let value = Owned::new(
        unsafe { lc::ASN1_OCTET_STRING_new() },
        lc::ASN1_OCTET_STRING_free,
    )?;
    // SAFETY: the string is alive, and the pointer and length describe `der`, which is copied.
    succeeded(unsafe { lc::ASN1_OCTET_STRING_set(value.0, der.as_ptr(), der.len() as c_int) })?;
    // SAFETY: the value is alive, and is copied.
    let extension = unsafe { lc::X509_EXTENSION_create_by_NID(null_mut(), id, 0, value.0) };
    let extension = Owned::new(extension, lc::X509_EXTENSION_free)?;
    // SAFETY: both are alive, and the extension is copied.
    succeeded(unsafe { lc::X509_add_ext(certificate.0, extension.0, -1) })
}

fn remove_extension(certificate: &Owned<lc::X509>, id: c_int) {
    // SAFETY: the certificate is alive.
    let index = unsafe { lc::X509_get_ext_by_NID(certificate.0, id, -1) };
    if index >= 0 {
        // SAFETY: as above. The caller becomes the owner of the extension.
        let removed = unsafe { lc::X509_delete_ext(certificate.0, index) };
        drop(Owned::new(removed, lc::X509_EXTENSION_free));
    }
}

/// An X509_STORE_CTX, and everything that it points to. Fields are dropped in this order.
struct Validation<'a> {
    context: Owned<lc::X509_STORE_CTX>,
    _store: Owned<lc::X509_STORE>,
    _stacks: [Owned<lc::OPENSSL_STACK>; 2],
    _certificates: &'a [Owned<lc::X509>],
}

impl<'a> Validation<'a> {
    /// `certificates` are the leaf, the intermediates and the anchor.
    fn new(certificates: &'a [Owned<lc::X509>], now: i64) -> Option<Validation<'a>> {
        let (leaf, issuers) = certificates.split_first()?;
        let (intermediates, anchor) = issuers.split_at(issuers.len() - 1);
        let (untrusted, trusted) = (stack(intermediates)?, stack(anchor)?);
        let flags = lc::X509_V_FLAG_PARTIAL_CHAIN
            | lc::X509_V_FLAG_TRUSTED_FIRST
            | lc::X509_V_FLAG_POLICY_CHECK
            | lc::X509_V_FLAG_IGNORE_CRITICAL;
        // SAFETY: it has no preconditions.
        let store = Owned::new(unsafe { lc::X509_STORE_new() }, lc::X509_STORE_free)?;
        // SAFETY: as above.
        let context = Owned::new(unsafe { lc::X509_STORE_CTX_new() }, lc::X509_STORE_CTX_free)?;
        // SAFETY: store, leaf and stack outlive the context.
        succeeded(unsafe {
            lc::X509_STORE_CTX_init(context.0, store.0, leaf.0, untrusted.0.cast())
        })?;
        // SAFETY: the context is initialized, and does not take ownership of the stack, which outlives it.
        unsafe { lc::X509_STORE_CTX_set0_trusted_stack(context.0, trusted.0.cast()) };
        // SAFETY: the context is initialized, here and below.
        unsafe { lc::X509_STORE_CTX_set_flags(context.0, flags as c_ulong) };
        // SAFETY: as above.
        unsafe { lc::X509_STORE_CTX_set_time_posix(context.0, 0, now) };
        // SAFETY: as above.
        unsafe { lc::X509_STORE_CTX_set_verify_cb(context.0, Some(defer_to_caller)) };
        // SAFETY: as above.
        let parameters = unsafe { lc::X509_STORE_CTX_get0_param(context.0) };
        // An empty list accepts any policy. Without a list, every chain that requires a policy would fail.
        let policies = stack(&[])?;
        // SAFETY: the parameters live as long as the context, and the list is copied.
        succeeded(unsafe { lc::X509_VERIFY_PARAM_set1_policies(parameters, policies.0.cast()) })?;
        Some(Validation {
            context,
            _store: store,
            _stacks: [untrusted, trusted],
            _certificates: certificates,
        })
    }

    /// Returns the addresses of the certificates in the path.
    fn run(&self) -> Result<Vec<*mut lc::X509>, String> {
        // SAFETY: the context is initialized.
        if succeeded(unsafe { lc::X509_verify_cert(self.context.0) }).is_none() {
            // SAFETY: as above.
            let error = unsafe { lc::X509_STORE_CTX_get_error(self.context.0) };
            return Err(describe(match error {
                // Every issuer is present, so AWS-LC has passed over one for its extensions.
                lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
                | lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY => {
                    lc::X509_V_ERR_INVALID_EXTENSION
                }
                _ => error,
            }));
        }
        // SAFETY: after a success the context owns a chain.
        let chain = unsafe { lc::X509_STORE_CTX_get0_chain(self.context.0) }.cast();
        // SAFETY: the chain lives as long as the context.
        let length = unsafe { lc::OPENSSL_sk_num(chain) };
        // SAFETY: as above, and the index is in range.
        let at = |index| unsafe { lc::OPENSSL_sk_value(chain, index) }.cast();
        Ok((0..length).map(at).collect())
    }
}

/// Returns a stack that borrows the certificates.
fn stack(certificates: &[Owned<lc::X509>]) -> Option<Owned<lc::OPENSSL_STACK>> {
    // SAFETY: it has no preconditions.
    let stack = Owned::new(unsafe { lc::OPENSSL_sk_new_null() }, lc::OPENSSL_sk_free)?;
    // SAFETY: the stack is alive, and only stores the pointer.
    let push = |one: &Owned<lc::X509>| unsafe { lc::OPENSSL_sk_push(stack.0, one.0.cast()) } > 0;
    certificates.iter().all(push).then_some(stack)
}

/// Lets validation continue after the errors for which `chain.rs` applies Go's rule instead.
unsafe extern "C" fn defer_to_caller(ok: c_int, context: *mut lc::X509_STORE_CTX) -> c_int {
    // SAFETY: AWS-LC passes the context that it is validating.
    let error = unsafe { lc::X509_STORE_CTX_get_error(context) };
    let is_deferred = matches!(
        error,
        // Go accepts a version 1 or 2 anchor, which has no CA flag. `check_issuer` has approved every candidate.
        lc::X509_V_ERR_INVALID_CA
            | lc::X509_V_ERR_PERMITTED_VIOLATION
            | lc::X509_V_ERR_EXCLUDED_VIOLATION
            | lc::X509_V_ERR_SUBTREE_MINMAX
            | lc::X509_V_ERR_UNSUPPORTED_CONSTRAINT_TYPE
            | lc::X509_V_ERR_UNSUPPORTED_CONSTRAINT_SYNTAX
            | lc::X509_V_ERR_UNSUPPORTED_NAME_SYNTAX
    );
    c_int::from(ok == 1 || is_deferred)
}

/// Returns AWS-LC's description of an error, in quotes.
fn describe(error: c_int) -> String {
    // SAFETY: any number is allowed.
    let text = unsafe { lc::X509_verify_cert_error_string(error.into()) };
    // SAFETY: the result is a static C string.
    format!("{:?}", unsafe { CStr::from_ptr(text) })
}
