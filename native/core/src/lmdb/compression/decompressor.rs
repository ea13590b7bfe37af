//! Expands frames, with a context for each thread and dictionary.
//!
//! A context that is given another dictionary than before takes that for one that is not in the processor's caches, and
//! decodes in a slower way. The records of a list alternate between the dictionaries of the times when they were written.

use super::compressor::DICTIONARIES_MAX;
use super::dictionary::{self, Dictionary};
use std::cell::RefCell;
use std::sync::Arc;
use zstd_safe::{DCtx, WriteBuf};

thread_local! {
    /// The oldest first.
    static DECOMPRESSORS: RefCell<Vec<Decompressor>> = RefCell::default();
}

struct Decompressor {
    context: DCtx<'static>,
    dictionary: Arc<Dictionary>,
}

/// Returns the plain length; `None`: the frame is damaged, its dictionary is unknown, or there is no room for it.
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
