//! The first part of a single-file program: `etcd`, `etcdctl`, `etcdutl` or `etcd-bench` in a release.
//!
//! The rest of the file is an unmodified Node.js executable and the files of etcd-ts (`payload`). The launcher prepares
//! Node's flags and environment (`settings`), maps Node.js from the file into this process, and jumps to it (`elf`,
//! `stack`). Nothing is extracted, so no writable directory is needed, and Node's pages are shared through the page
//! cache. The process keeps the name and command line that the user gave it.
//!
//! Node's own single executable applications cannot run code before Node.js starts. By then, Node.js has read variables
//! such as `OPENSSL_CONF`, and has reset the SIGHUP disposition that `nohup` set.
//!
//! There is no Rust `main`, because Rust's runtime would install signal handlers that Node.js must not inherit.
#![no_main]
#![cfg(target_os = "linux")]

#[path = "../../core/src/sys/call_filter.rs"]
mod call_filter;
mod client_ports;
mod elf;
mod host;
mod payload;
mod settings;
mod stack;
#[path = "../../core/src/sys/tcp_listen.rs"]
mod tcp_listen;

use std::convert::Infallible;
use std::ffi::{OsString, c_char, c_int};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use payload::{Payload, ROOT};
use settings::Settings;
use stack::AuxiliaryVector;

#[unsafe(no_mangle)]
extern "C" fn main(argc: c_int, argv: *const *const c_char) -> c_int {
    // The third parameter of `main` is a copy on the heap if a preloaded library has set a variable.
    let envp = argv.wrapping_add(argc as usize + 1);
    // SAFETY: `argv` is on the initial stack, where the environment block follows its null pointer.
    let auxiliary = unsafe { AuxiliaryVector::after(envp) };
    let mut args = std::env::args_os();
    let invoked_as = args.next().unwrap_or_default();
    let Err(error) = launch(&invoked_as, args.collect(), auxiliary);
    eprintln!("{}: {error}", invoked_as.display());
    1
}

fn launch(
    invoked_as: &OsString,
    args: Vec<OsString>,
    auxiliary: AuxiliaryVector,
) -> io::Result<Infallible> {
    host::hide_forbidden_clone3();
    let payload = Payload::open()?;
    let mut settings = Settings::inherited();
    // A child process that etcd-ts starts with `process.execPath` names its script, and has a prepared environment.
    let is_child = (args.first()).is_some_and(|arg| Path::new(arg).starts_with(ROOT));
    let mut script = None;
    if !is_child {
        let command = payload.command(Path::new(invoked_as));
        settings.apply(command, &args)?;
        script = Some(format!("{ROOT}/dist/bin/{command}"));
    }

    let snapshot = (settings.is_member.then(|| payload.write_snapshot())).transpose()?;
    let snapshot_flag = snapshot.map(|fd| format!("--snapshot-blob=/proc/self/fd/{fd}"));
    let preload = payload.write_preload(snapshot)?;
    // By default, Node.js would resolve the script's path to the name of a deleted file. Nothing after "--" is an option
    // of Node.js.
    let fixed = ["--preserve-symlinks-main", "--", &preload];
    let mut argv = vec![invoked_as.as_bytes()];
    argv.extend(snapshot_flag.iter().map(String::as_bytes));
    argv.extend((settings.flags.iter().copied().chain(fixed)).map(str::as_bytes));
    argv.extend(script.iter().map(String::as_bytes));
    argv.extend(args.iter().map(|arg| arg.as_bytes()));

    let node = elf::load(payload.file(), payload.node_offset()?)?;
    stack::start(&node, &argv, &settings.environment(), auxiliary)
}
