//! Walks and patches the instruction buffer that JavaScript writes for an LMDB write transaction. The layout is
//! documented in `src/storage/backend/lmdb-native.ts`.

use std::{ptr, slice};

const KIND: u32 = 15;
const PUT: u32 = 15;
const DELETE: u32 = 13;
const POINTER: u32 = 3;

/// Address and length of the value to store instead, or `None` to keep the original.
pub type Replacement = Option<(*const u8, usize)>;

pub struct Instructions {
    first: usize,
}

impl Instructions {
    /// Wraps the instruction list that starts at address `first`.
    ///
    /// # Safety
    /// `first` must point to a complete, terminated instruction list that LMDB would accept. Until the result is
    /// dropped, no other code may access the instructions or write the values that they point to.
    #[must_use]
    pub unsafe fn at(first: usize) -> Self {
        Self { first }
    }

    /// Visits the key and stored value of each put into `database`. A replacement that the visitor returns must stay
    /// valid and in place until LMDB has executed the transaction.
    pub fn replace_values(
        &mut self,
        database: u32,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> Replacement,
    ) {
        let mut at = self.first;
        loop {
            let kind = self.word(at) & KIND;
            if kind == POINTER {
                at = self.address(at + 8);
                continue;
            }
            if kind != PUT && kind != DELETE {
                return;
            }
            let key_bytes = self.word(at + 8) as usize;
            let after_key = (at + 12 + key_bytes + 16) & !7;
            if kind == DELETE {
                at = after_key;
                continue;
            }
            if self.word(at + 4) == database {
                let key = self.bytes(at + 12, key_bytes);
                let length = self.word(after_key - 4) as usize;
                let value = self.bytes(self.address(after_key), length);
                if let Some((value, length)) = visit(key, value) {
                    self.set_value(after_key, value, length);
                }
            }
            at = after_key + 8;
        }
    }

    fn word(&self, at: usize) -> u32 {
        // SAFETY: `at` is the address of a word in an instruction; see `Instructions::at`.
        unsafe { ptr::read(at as *const u32) }
    }

    /// Reads an address. JavaScript writes addresses as doubles.
    fn address(&self, at: usize) -> usize {
        // SAFETY: `at` points to an address field in an instruction; see `Instructions::at`.
        let address = unsafe { ptr::read(at as *const f64) };
        address as usize
    }

    fn bytes(&self, at: usize, length: usize) -> &[u8] {
        // SAFETY: an instruction refers to these bytes, and they are not written concurrently; see `Instructions::at`.
        unsafe { slice::from_raw_parts(at as *const u8, length) }
    }

    fn set_value(&mut self, after_key: usize, value: *const u8, length: usize) {
        // SAFETY: this is the value length field of a put; see `Instructions::at`.
        unsafe { ptr::write((after_key - 4) as *mut u32, length as u32) };
        // SAFETY: this is the value address field of the same put.
        unsafe { ptr::write(after_key as *mut f64, value as usize as f64) };
    }
}
