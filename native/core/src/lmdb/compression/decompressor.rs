//! Decompresses frames, with one context per thread and dictionary.
//!
//! When a zstd context switches dictionaries, it assumes that the new one is not in the CPU cache and uses a slower
//! decoder. Switches would be frequent, because the records of one range were written at different times, with
//! different dictionaries.

use super::compressor::DICTIONARIES_MAX;
use super::dictionary::{self, Dictionary};
use std::cell::RefCell;
use std::sync::Arc;
use zstd_safe::{DCtx, WriteBuf};

thread_local! {
    /// Oldest first.
    static DECOMPRESSORS: RefCell<Vec<Decompressor>> = RefCell::default();
}

struct Decompressor {
    context: DCtx<'static>,
    dictionary: Arc<Dictionary>,
}

/// Returns the plain length, or `None` if the frame is corrupt, its dictionary is unknown, or `buffer` is too small.
pub fn decompress<B: WriteBuf + ?Sized>(
    frame: &[u8],
    dictionary: u32,
    buffer: &mut B,
) -> Option<usize> {
    DECOMPRESSORS.with_borrow_mut(|all| {
        let Decompressor {
            context,
            dictionary,
        } = decompressor_for(all, dictionary)?;
        let length = context.decompress_using_ddict(buffer, frame, &dictionary.decoder);
        length.ok()
    })
}

fn decompressor_for(all: &mut Vec<Decompressor>, id: u32) -> Option<&mut Decompressor> {
    if let Some(index) = all.iter().position(|cached| cached.dictionary.id == id) {
        return all.get_mut(index);
    }
    let dictionary = dictionary::find(id)?;
    if all.len() == DICTIONARIES_MAX as usize {
        all.remove(0);
    }
    all.push(Decompressor {
        context: DCtx::create(),
        dictionary,
    });
    all.last_mut()
}
