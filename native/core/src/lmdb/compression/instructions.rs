//! The instructions of a write transaction, as JavaScript has written them for LMDB: `src/storage/backend/lmdb-native.ts`
//! has the layout.

use std::{ptr, slice};

const KIND: u32 = 15;
const PUT: u32 = 15;
const DELETE: u32 = 13;
const POINTER: u32 = 3;

/// Where what is stored instead begins, and its length; or nothing is.
pub type Replacement = Option<(*const u8, usize)>;

pub struct Instructions {
    first: usize,
}

impl Instructions {
    /// # Safety
    /// `first` is an address that LMDB could be given: there are whole instructions up to an end. Until these are dropped
    /// nobody else touches them, and nobody writes the values that they point to.
    #[must_use]
    pub unsafe fn at(first: usize) -> Self {
        Self { first }
    }

    /// Visits key and stored value of each put into a database. What the visitor returns is stored instead; it must stay
    /// where it is until LMDB has done its work.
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
        // SAFETY: `at` is where an instruction has a word, see `Instructions::at`.
        unsafe { ptr::read(at as *const u32) }
    }

    /// Addresses are written as doubles.
    fn address(&self, at: usize) -> usize {
        // SAFETY: `at` is where an instruction has an address, see `Instructions::at`.
        let address = unsafe { ptr::read(at as *const f64) };
        address as usize
    }

    fn bytes(&self, at: usize, length: usize) -> &[u8] {
        // SAFETY: an instruction names these bytes, which nobody writes meanwhile, see `Instructions::at`.
        unsafe { slice::from_raw_parts(at as *const u8, length) }
    }

    fn set_value(&mut self, after_key: usize, value: *const u8, length: usize) {
        // SAFETY: the length of a put's value stands there, see `Instructions::at`.
        unsafe { ptr::write((after_key - 4) as *mut u32, length as u32) };
        // SAFETY: likewise its address.
        unsafe { ptr::write(after_key as *mut f64, value as usize as f64) };
    }
}
