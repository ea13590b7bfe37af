//! N-API bindings for the sockets that carry Raft messages (`etcd_core::peer`). `src/platform/native/peer-sockets.ts`
//! documents them.

use crate::loop_handle::{HandleKind, LoopHandle};
use crate::wal::{WalHandle, core_token};
use etcd_core::peer::{PeerSocket, PeerSockets};
use napi::Env;
use napi::bindgen_prelude::{Error, Function, Result, Uint8ArraySlice, Unknown};
use napi_derive::napi;
use std::ffi::{c_int, c_void};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// The value of `UV_READABLE` in libuv's `uv_poll_event`.
const UV_READABLE: c_int = 1;

unsafe extern "C" {
    fn uv_poll_init(event_loop: *mut c_void, handle: *mut c_void, fd: c_int) -> c_int;
    fn uv_poll_start(
        handle: *mut c_void,
        events: c_int,
        callback: extern "C" fn(*mut c_void, c_int, c_int),
    ) -> c_int;
}

/// The handle owns the sockets, so that the descriptor that it polls outlives it.
type Poller = LoopHandle<Arc<PeerSockets>>;

#[napi]
pub struct PeerSocketsHandle {
    poller: Arc<Poller>,
}

#[napi]
impl PeerSocketsHandle {
    /// `on_ready` runs on the calling thread whenever `receive` has work.
    #[napi(constructor)]
    pub fn new(env: Env, on_ready: Function<'_, (), Unknown<'static>>) -> Result<Self> {
        let sockets = Arc::new(PeerSockets::new()?);
        let fd = sockets.poll_fd();
        // SAFETY: the memory is large enough for the handle, and outlives it.
        let init = |event_loop, handle| unsafe { uv_poll_init(event_loop, handle, fd) };
        let poller = Poller::open(&env, on_ready, HandleKind::Poll, sockets, init)?;
        // SAFETY: the handle is an open poll handle, and this is its thread.
        let status = unsafe { uv_poll_start(poller.raw(), UV_READABLE, on_readable) };
        if status != 0 {
            poller.close();
            return Err(Error::from_reason(format!("uv_poll_start: {status}")));
        }
        Ok(PeerSocketsHandle { poller })
    }

    #[napi]
    pub fn open(&self) -> PeerSocketHandle {
        let sockets = self.poller.state.clone();
        let socket = sockets.open();
        PeerSocketHandle { sockets, socket }
    }

    #[napi]
    pub fn receive(&self, mut into: Uint8ArraySlice<'_>) -> u32 {
        // SAFETY: JavaScript is blocked in this call on this thread, so nothing else accesses the array.
        self.poller.state.receive(unsafe { into.as_mut() }) as u32
    }

    #[napi]
    pub fn follow_wal(&self, wal: &WalHandle) {
        let sockets = self.poller.state.clone();
        wal.observe(Box::new(move |token| sockets.on_durable(token)));
    }

    #[napi]
    pub fn close(&self) {
        self.poller.close();
    }
}

extern "C" fn on_readable(handle: *mut c_void, _status: c_int, _events: c_int) {
    // SAFETY: only `PeerSocketsHandle` registers this callback.
    unsafe { Poller::of(handle) }.call();
}

#[napi(object)]
pub struct PeerSocketFailure {
    pub errno: i32,
    pub error: String,
}

#[napi]
pub struct PeerSocketHandle {
    sockets: Arc<PeerSockets>,
    pub(crate) socket: Arc<PeerSocket>,
}

#[napi]
impl PeerSocketHandle {
    #[napi(getter)]
    pub fn id(&self) -> u32 {
        self.socket.id()
    }

    #[napi]
    pub fn connect_fd(&self, fd: i32) -> Result<()> {
        if fd < 0 {
            return Err(Error::from_reason("the socket has no file descriptor"));
        }
        // SAFETY: the caller's socket keeps the descriptor open during this call.
        let fd = unsafe { BorrowedFd::borrow_raw(fd) };
        self.socket.connect_fd(fd);
        Ok(())
    }

    #[napi]
    pub fn write(&self, bytes: &[u8], length: u32) -> f64 {
        self.socket.write(&bytes[..length as usize]) as f64
    }

    #[napi]
    pub fn write_when_durable(&self, bytes: &[u8], length: u32, token: f64) -> f64 {
        let bytes = &bytes[..length as usize];
        (self.sockets).write_when_durable(&self.socket, bytes, core_token(token));
        self.unsent_bytes()
    }

    #[napi]
    pub fn unsent_bytes(&self) -> f64 {
        self.socket.unsent_bytes() as f64
    }

    #[napi]
    pub fn failure(&self) -> Option<PeerSocketFailure> {
        self.socket.failure().map(|failure| PeerSocketFailure {
            errno: failure.errno,
            error: failure.message,
        })
    }

    #[napi]
    pub fn has_lost_bytes(&self) -> bool {
        self.socket.has_lost_bytes()
    }

    #[napi]
    pub fn close(&self) {
        self.sockets.close(&self.socket);
    }
}
