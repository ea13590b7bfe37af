//! Opens a member's client ports before Node.js starts, so that clients are refused no longer than during etcd's start.
//!
//! This reads only two flags, and leaves out host names. src/bin/early-listen.ts then parses the whole configuration,
//! closes any socket that does not match it, and opens the remaining ports.

use crate::tcp_listen::listen_tcp;
use std::ffi::OsString;
use std::net::IpAddr;
use std::os::fd::{AsFd, IntoRawFd};

const URL_FLAGS: [&str; 2] = ["listen-client-urls", "listen-client-http-urls"];
/// With these flags, no member starts, the other flags are ignored, or another process may serve the ports.
const EXCLUDING_FLAGS: [&str; 5] = ["h", "help", "version", "config-file", "socket-reuse-port"];

/// Returns the sockets that could be opened, as a comma-separated list of `descriptor host port`.
pub fn open(args: &[OsString]) -> String {
    if (EXCLUDING_FLAGS.iter()).any(|flag| value_of(flag, args).is_some()) {
        return String::new();
    }
    let lists = URL_FLAGS.map(|flag| value_of(flag, args).unwrap_or_default());
    let urls = lists.iter().flat_map(|list| list.split(','));
    urls.filter_map(open_url).collect::<Vec<_>>().join(",")
}

/// Returns the value of the flag's last occurrence, or else of its environment variable.
fn value_of(flag: &str, args: &[OsString]) -> Option<String> {
    let text_at = |i: usize| args.get(i).and_then(|arg| arg.to_str());
    let given = (0..args.len()).rev().find_map(|i| {
        let name_and_value = text_at(i)?.strip_prefix('-')?.trim_start_matches('-');
        match name_and_value.strip_prefix(flag)? {
            "" => Some(text_at(i + 1).unwrap_or_default()),
            rest => rest.strip_prefix('='),
        }
    });
    let variable = format!("ETCD_{}", flag.to_ascii_uppercase().replace('-', "_"));
    (given.map(str::to_owned)).or_else(|| std::env::var(variable).ok())
}

fn open_url(url: &str) -> Option<String> {
    let ("http" | "https", address) = url.split_once("://")? else {
        return None;
    };
    let (host, port) = address.rsplit_once(':')?;
    let host = host.trim_matches(['[', ']']);
    host.parse::<IpAddr>().ok()?;
    let port = port.parse().ok().filter(|&port| port != 0)?;
    let listener = listen_tcp(host, port, false).ok()?;
    // The copy has a descriptor above those of the standard streams, even if they are closed.
    let fd = listener.as_fd().try_clone_to_owned().ok()?.into_raw_fd();
    Some(format!("{fd} {host} {port}"))
}
