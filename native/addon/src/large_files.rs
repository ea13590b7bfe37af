//! Conversions for `etcd_core::sys::large_files`.

use etcd_core::sys::large_files;
use napi::bindgen_prelude::{AsyncTask, BigInt, Error, Result};
use napi::{Env, Task};
use napi_derive::napi;

/// See `etcd_core::sys::large_files::LeavingFile`.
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

/// Where /proc does not tell of maps, they are unmapped at once.
#[napi]
pub fn drop_mapped_pages(path: String, inode: BigInt) {
    // SAFETY: the caller has the file open by LMDB, whose map stays until the last thread closes it. All other maps of it
    // are `environment::Map`s.
    let _ = unsafe { large_files::drop_mapped_pages(path.as_ref(), inode.get_u64().1) };
}

/// Writes the first `bytes` of a file from the page cache to disk and evicts them. This does not make them durable.
#[napi(ts_return_type = "Promise<void>")]
pub fn write_through(fd: i32, bytes: f64) -> AsyncTask<WriteThrough> {
    AsyncTask::new(WriteThrough {
        fd,
        bytes: bytes as u64,
    })
}

/// Runs on a thread of libuv's pool, since it waits for the disk.
pub struct WriteThrough {
    fd: i32,
    bytes: u64,
}

impl Task for WriteThrough {
    type Output = ();
    type JsValue = ();

    fn compute(&mut self) -> Result<()> {
        large_files::write_through(self.fd, self.bytes)
            .map_err(|error| Error::from_reason(format!("write: {error}")))
    }

    fn resolve(&mut self, _: Env, (): ()) -> Result<()> {
        Ok(())
    }
}
