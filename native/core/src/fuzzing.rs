//! The entry points for libFuzzer. With the feature `fuzzing`, the crate's test binary is a fuzzer for the target that
//! `FUZZ_TARGET` names, so the targets can use the helpers of the unit tests. `test/e2e/native/fuzz.test.ts` builds and
//! runs it.
//!
//! A target may reject its input. It fails by panicking, hanging, exhausting memory or accessing invalid memory.

use crate::xorshift::xorshift;
use crate::{edge, lmdb, wal};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};
use std::sync::LazyLock;

static TARGET: LazyLock<String> =
    LazyLock::new(|| std::env::var("FUZZ_TARGET").expect("FUZZ_TARGET is set"));

fuzz_target!(|input: &[u8]| match TARGET.as_str() {
    "http1" => edge::fuzzing::http1(input),
    "http2" => edge::fuzzing::http2(input),
    "hpack" => edge::fuzzing::hpack(input),
    "wal" => wal::fuzzing::wal(input),
    "lmdb" => lmdb::fuzzing::lmdb(input),
    "bbolt" => lmdb::fuzzing::bbolt(input),
    "planted" => planted_overflow(input),
    other => panic!("unknown target {other}"),
});

fuzz_mutator!(
    |input: &mut [u8], size: usize, size_max: usize, seed: u32| {
        if !matches!(TARGET.as_str(), "lmdb" | "bbolt")
            || size < FIELD_BYTES
            || seed.is_multiple_of(32)
        {
            return fuzzer_mutate(input, size, size_max);
        }
        mutate_field(&mut input[..size], seed);
        size
    }
);

const FIELD_BYTES: usize = 8;
const FIELD_ATTEMPTS_MAX: usize = 1000;

/// Mutates a few bytes of a database file in place, because an insertion would invalidate all later pages. Avoids runs
/// of equal bytes, which are free space or the contents of values.
fn mutate_field(file: &mut [u8], seed: u32) {
    let mut state = u64::from(seed) << 1 | 1;
    let at = (0..FIELD_ATTEMPTS_MAX)
        .map(|_| xorshift(&mut state) as usize % (file.len() - FIELD_BYTES + 1))
        .find(|&at| file[at..at + FIELD_BYTES] != [file[at]; FIELD_BYTES])
        .unwrap_or(0);
    fuzzer_mutate(&mut file[at..at + FIELD_BYTES], FIELD_BYTES, FIELD_BYTES);
}

/// Reads past the end of an input that only a guided search can find. This shows that the instrumentation works.
fn planted_overflow(input: &[u8]) {
    if let [b'o', b'v', b'e', b'r', b'f', b'l', b'o', b'w', ..] = input {
        // SAFETY: none. AddressSanitizer must end the process before this read.
        unsafe { input.as_ptr_range().end.read_volatile() };
    }
}
