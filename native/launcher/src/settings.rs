//! Node's flags and environment, according to scripts/node-settings.conf. scripts/etcd.sh is the shell equivalent.

use crate::{client_ports, host};
use std::ffi::OsString;
use std::io;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;

const SETTINGS: &str = include_str!("../../../scripts/node-settings.conf");

fn values(keyword: &'static str) -> impl Iterator<Item = &'static str> {
    (SETTINGS.lines()).filter_map(move |line| line.strip_prefix(keyword)?.strip_prefix(' '))
}

fn variables(keyword: &'static str) -> impl Iterator<Item = (&'static str, &'static str)> {
    values(keyword).filter_map(|pair| pair.split_once('='))
}

pub struct Settings {
    pub flags: Vec<&'static str>,
    pub is_member: bool,
    variables: Vec<(OsString, OsString)>,
}

impl Settings {
    /// Returns the caller's environment, with the flags that every process has.
    pub fn inherited() -> Self {
        Self {
            flags: values("flag").collect(),
            is_member: false,
            variables: std::env::vars_os().collect(),
        }
    }

    /// Applies the settings of `command`, which the user runs with `args`.
    pub fn apply(&mut self, command: &str, args: &[OsString]) -> io::Result<()> {
        for (name, _) in &mut self.variables {
            if is_hidden(name.as_bytes()) {
                *name = OsString::from_iter(["CALLERS_".as_ref(), name.as_os_str()]);
            }
        }
        if command != "etcd" {
            return Ok(());
        }
        let minimum_kib = values("server-address-space-kib").find_map(|text| text.parse().ok());
        host::check_address_space(minimum_kib.unwrap_or(0))?;
        host::check_writable_memory()?;
        host::check_executable_memory()?;
        host::warn_of_fatal_calls();
        for (name, value) in variables("server-variable") {
            self.set(name, Some(value));
        }
        // Node.js resets ignored signals at startup. NOHUP tells src/bin/process.ts to ignore SIGHUP again.
        self.set("NOHUP", is_hangup_ignored().then_some("1"));
        if !(args.first()).is_some_and(|arg| arg == "gateway" || arg == "grpc-proxy") {
            self.is_member = true;
            self.flags.extend(values("member-flag"));
            self.set("LAUNCHER_SOCKETS", Some(&client_ports::open(args)));
        }
        Ok(())
    }

    /// Returns the variables as `NAME=value` strings.
    pub fn environment(&self) -> Vec<Vec<u8>> {
        (self.variables.iter())
            .map(|(name, value)| [name.as_bytes(), b"=", value.as_bytes()].concat())
            .collect()
    }

    fn set(&mut self, name: &str, value: Option<&str>) {
        self.variables.retain(|(each, _)| each != name);
        (self.variables).extend(value.map(|value| (name.into(), value.into())));
    }
}

fn is_hidden(name: &[u8]) -> bool {
    values("hide").any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix.as_bytes()),
        None => name == pattern.as_bytes(),
    })
}

fn is_hangup_ignored() -> bool {
    let mut action = MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: without a new action, the call only writes the current one to `action`.
    unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), action.as_mut_ptr()) };
    // SAFETY: all zeros is a valid value, and so is anything that the call wrote.
    unsafe { action.assume_init() }.sa_sigaction == libc::SIG_IGN
}
