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
    static EXPANDERS: RefCell<Vec<Expander>> = RefCell::default();
}

struct Expander {
    context: DCtx<'static>,
    dictionary: Arc<Dictionary>,
}

/// Returns the plain length; `None`: the frame is damaged, its dictionary is unknown, or there is no room for it.
pub fn expand<B: WriteBuf + ?Sized>(frame: &[u8], dictionary: u32, room: &mut B) -> Option<usize> {
    EXPANDERS.with_borrow_mut(|all| {
        let Expander {
            context,
            dictionary,
        } = expander_of(all, dictionary)?;
        let length = context.decompress_using_ddict(room, frame, &dictionary.expander);
        length.ok()
    })
}

fn expander_of(all: &mut Vec<Expander>, id: u32) -> Option<&mut Expander> {
    if let Some(place) = all.iter().position(|one| one.dictionary.id == id) {
        return all.get_mut(place);
    }
    let dictionary = dictionary::find(id)?;
    if all.len() == DICTIONARIES_MAX as usize {
        all.remove(0);
    }
    all.push(Expander {
        context: DCtx::create(),
        dictionary,
    });
    all.last_mut()
}
