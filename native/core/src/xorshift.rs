//! Marsaglia's xorshift pseudorandom number generator. It is predictable, which is harmless for sampling and tests.

/// Advances `state`, which must not be 0, and returns it.
pub fn xorshift(state: &mut u64) -> u64 {
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    *state
}
