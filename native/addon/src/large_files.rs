//! N-API bindings for releasing large files and mappings incrementally (`etcd_core::sys::large_files`).

use etcd_core::sys::large_files;
use napi::bindgen_prelude::{AsyncTask, BigInt, Error, Result};
use napi::{Env, Task};
use napi_derive::napi;

/// Keeps a file open that is about to be unlinked or replaced, so that `free` can release its blocks gradually in the
/// background.
#[napi]
pub struct DeferredFreeFile {
    file: Option<large_files::DeferredDeletion>,
}

#[napi]
impl DeferredFreeFile {
    #[napi(factory)]
    pub fn open(path: String) -> DeferredFreeFile {
        DeferredFreeFile {
            file: large_files::DeferredDeletion::open(path.as_ref()),
        }
    }

    #[napi]
    pub fn free(&mut self) {
        if let Some(file) = self.file.take() {
            file.free();
        }
    }
}

/// Drops the resident pages from this process's mappings of a deleted file, so that unmapping it later is fast. Does
/// nothing if /proc does not list the mappings; they are then unmapped in one step.
#[napi]
pub fn drop_mapped_pages(path: String, inode: BigInt, file_bytes: f64) {
    let (inode, file_bytes) = (inode.get_u64().1, file_bytes as usize);
    // SAFETY: the caller has the file open through LMDB, whose mapping stays until the last thread closes it. All other
    // mappings of the file belong to `etcd_core::lmdb::mmap`, which unmaps them through `large_files`.
    let _ = unsafe { large_files::drop_mapped_pages(path.as_ref(), inode, file_bytes) };
}

/// See `large_files::write_through`.
#[napi(ts_return_type = "Promise<void>")]
pub fn write_through(fd: i32, bytes: f64, evicts: bool) -> AsyncTask<WriteThrough> {
    AsyncTask::new(WriteThrough {
        fd,
        bytes: bytes as u64,
        evicts,
    })
}

/// The task behind `write_through`. It runs on libuv's thread pool because it waits for the disk.
pub struct WriteThrough {
    fd: i32,
    bytes: u64,
    evicts: bool,
}

impl Task for WriteThrough {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        large_files::write_through(self.fd, self.bytes, self.evicts)
            .map_err(|error| Error::from_reason(format!("write: {error}")))
    }

    fn resolve(&mut self, _: Env, (): ()) -> Result<()> {
        Ok(())
    }
}

/// Reserves `bytes` of disk space after the end of a file. Resolves to false if the disk is full.
#[napi(ts_return_type = "Promise<boolean>")]
pub fn allocate_after_end(path: String, bytes: f64) -> AsyncTask<AllocateAfterEnd> {
    AsyncTask::new(AllocateAfterEnd {
        path,
        bytes: bytes as u64,
    })
}

/// The task behind `allocate_after_end`.
pub struct AllocateAfterEnd {
    path: String,
    bytes: u64,
}

impl Task for AllocateAfterEnd {
    type Output = bool;
    type JsValue = bool;

    fn compute(&mut self) -> Result<bool> {
        large_files::allocate_after_end(self.path.as_ref(), self.bytes)
            .map_err(|error| Error::from_reason(format!("fallocate {}: {error}", self.path)))
    }

    fn resolve(&mut self, _: Env, has_space: bool) -> Result<bool> {
        Ok(has_space)
    }
}
