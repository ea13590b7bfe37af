//! Conversions for `etcd_core::large_files`.

use etcd_core::large_files;
use napi::bindgen_prelude::BigInt;
use napi_derive::napi;

/// See `etcd_core::large_files::LeavingFile`.
#[napi]
pub struct LeavingFile {
    file: Option<large_files::LeavingFile>,
}

#[napi]
impl LeavingFile {
    #[napi(factory)]
    pub fn open(path: String) -> LeavingFile {
        LeavingFile {
            file: large_files::LeavingFile::open(path.as_ref()),
        }
    }

    #[napi]
    pub fn free(&mut self) {
        if let Some(file) = self.file.take() {
            file.free();
        }
    }
}

/// Where /proc does not tell of maps, they are unmapped at once.
#[napi]
pub fn empty_maps(path: String, inode: BigInt) {
    // SAFETY: the caller has the file open by LMDB, whose map stays until the last thread closes it. All other maps of it
    // are `environment::Map`s.
    let _ = unsafe { large_files::empty_maps(path.as_ref(), inode.get_u64().1) };
}
