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

/// Whether an authority key identifier must match the issuer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyIds {
    MustMatch,
    Ignored,
}

pub(super) enum PathError {
    /// No path leads to the anchor.
    NoIssuer,
    /// Any other failure, with AWS-LC's description.
    Other(String),
}

/// Builds and validates a path to one anchor, and returns it, leaf first. Name constraints, critical extensions and
/// extended key usages are left to the caller.
pub(super) fn validate_path<'a>(
    leaf: &'a Certificate,
    intermediates: &[&'a Certificate],
    anchor: &'a Certificate,
    key_ids: KeyIds,
    now: i64,
) -> Result<Vec<&'a Certificate>, PathError> {
    let all = [&[leaf], intermediates, &[anchor]].concat();
    let parsed = all
        .iter()
        .map(|one| parse(one))
        .collect::<Result<Vec<_>, _>>()?;
    let out_of_memory = || PathError::Other("\"out of memory\"".into());
    rename_leaf(&parsed[0]).ok_or_else(out_of_memory)?;
    remove_basic_constraints(&parsed[0]);
    let validation = Validation::new(&parsed, key_ids, now).ok_or_else(out_of_memory)?;
    let indexes = validation
        .run()?
        .into_iter()
        .map(|found| parsed.iter().position(|one| one.0 == found));
    let path: Option<Vec<_>> = indexes.map(|index| Some(all[index?])).collect();
    let is_anchored =
        |path: &Vec<&Certificate>| path.len() > 1 && path[path.len() - 1].der == anchor.der;
    path.filter(is_anchored).ok_or(PathError::NoIssuer)
}

fn parse(certificate: &Certificate) -> Result<Owned<lc::X509>, PathError> {
    let der = &certificate.der;
    // SAFETY: the pointer and length describe `der`, which the result does not borrow.
    let parsed = unsafe { lc::d2i_X509(null_mut(), &mut der.as_ptr(), der.len() as c_long) };
    Owned::new(parsed, lc::X509_free).ok_or_else(|| {
        PathError::Other(format!(
            "\"malformed certificate\" in {:?}",
            certificate.common_name
        ))
    })
}

/// Makes the leaf's subject differ from its issuer. AWS-LC would otherwise take it for self-signed and not look for the
/// issuer, as Go does. The signature is unaffected, because AWS-LC verifies the bytes that it parsed.
fn rename_leaf(leaf: &Owned<lc::X509>) -> Option<()> {
    // SAFETY: the certificate is alive, and owns the name.
    let subject = unsafe { lc::X509_get_subject_name(leaf.0) };
    let (attribute, value) = (lc::NID_description, b"leaf");
    // SAFETY: the name is alive, and the value, which has the stated length, is copied.
    succeeded(unsafe {
        lc::X509_NAME_add_entry_by_NID(
            subject,
            attribute,
            lc::MBSTRING_ASC,
            value.as_ptr(),
            4,
            -1,
            0,
        )
    })
}

/// Go ignores a leaf's basic constraints, whereas AWS-LC rejects CA:FALSE together with a path length.
fn remove_basic_constraints(leaf: &Owned<lc::X509>) {
    // SAFETY: the certificate is alive.
    let index = unsafe { lc::X509_get_ext_by_NID(leaf.0, lc::NID_basic_constraints, -1) };
    if index >= 0 {
        // SAFETY: as above. The caller becomes the owner of the extension.
        let removed = unsafe { lc::X509_delete_ext(leaf.0, index) };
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
    fn new(
        certificates: &'a [Owned<lc::X509>],
        key_ids: KeyIds,
        now: i64,
    ) -> Option<Validation<'a>> {
        let (leaf, issuers) = certificates.split_first()?;
        let (intermediates, anchor) = issuers.split_at(issuers.len() - 1);
        let (untrusted, trusted) = (stack(intermediates)?, stack(anchor)?);
        let mut flags = lc::X509_V_FLAG_PARTIAL_CHAIN
            | lc::X509_V_FLAG_TRUSTED_FIRST
            | lc::X509_V_FLAG_POLICY_CHECK
            | lc::X509_V_FLAG_IGNORE_CRITICAL;
        if key_ids == KeyIds::Ignored {
            flags |= lc::X509_V_FLAG_CB_ISSUER_CHECK;
        }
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
    fn run(&self) -> Result<Vec<*mut lc::X509>, PathError> {
        // SAFETY: the context is initialized.
        if succeeded(unsafe { lc::X509_verify_cert(self.context.0) }).is_none() {
            // SAFETY: as above.
            return Err(path_error(unsafe {
                lc::X509_STORE_CTX_get_error(self.context.0)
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
        // Reported only for `KeyIds::Ignored`.
        lc::X509_V_ERR_AKID_SKID_MISMATCH
            | lc::X509_V_ERR_AKID_ISSUER_SERIAL_MISMATCH
            // Go accepts a version 1 anchor that is not self-signed. `check_issuer` has approved every candidate.
            | lc::X509_V_ERR_INVALID_CA
            | lc::X509_V_ERR_PERMITTED_VIOLATION
            | lc::X509_V_ERR_EXCLUDED_VIOLATION
            | lc::X509_V_ERR_SUBTREE_MINMAX
            | lc::X509_V_ERR_UNSUPPORTED_CONSTRAINT_TYPE
            | lc::X509_V_ERR_UNSUPPORTED_CONSTRAINT_SYNTAX
            | lc::X509_V_ERR_UNSUPPORTED_NAME_SYNTAX
    );
    c_int::from(ok == 1 || is_deferred)
}

fn path_error(error: c_int) -> PathError {
    match error {
        lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
        | lc::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
        | lc::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
        | lc::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => PathError::NoIssuer,
        _ => {
            // SAFETY: any number is allowed.
            let text = unsafe { lc::X509_verify_cert_error_string(error.into()) };
            // SAFETY: the result is a static C string.
            PathError::Other(format!("{:?}", unsafe { CStr::from_ptr(text) }))
        }
    }
}
