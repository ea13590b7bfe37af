//! Relays TCP connections on loopback, and delays their data in both directions, to imitate a network between members.
//!
//! `delay_relay <listen-port> <target-port> <one-way-delay-µs>`
//!
//! Prints "listening" to stderr when it accepts connections, and runs until it is killed. Each direction of a
//! connection has a thread that sleeps in `ppoll`, whose timeout is precise to microseconds, unlike that of `epoll`.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{ptr, thread};

const USAGE: &str = "usage: delay_relay <listen-port> <target-port> <one-way-delay-µs>";
const READ_BYTES_MAX: usize = 256 << 10;

fn main() -> io::Result<()> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [listen_port, target_port, delay_us] = args.as_slice() else {
        panic!("{USAGE}");
    };
    let target_port: u16 = target_port.parse().expect(USAGE);
    let delay = Duration::from_micros(delay_us.parse().expect(USAGE));
    // By default, the kernel lets each timeout expire up to 50 µs late. New threads inherit the setting.
    std::fs::write("/proc/self/timerslack_ns", "1")?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, listen_port.parse().expect(USAGE)))?;
    eprintln!("listening");
    loop {
        let client = Arc::new(listener.accept()?.0);
        // If the target is down, the client's connection is closed.
        let Ok(target) = TcpStream::connect((Ipv4Addr::LOCALHOST, target_port)).map(Arc::new)
        else {
            continue;
        };
        for (from, to) in [(client.clone(), target.clone()), (target, client)] {
            thread::spawn(move || {
                let how = match forward(&from, &to, delay) {
                    Ok(()) => Shutdown::Write,
                    // This also ends the thread of the other direction.
                    Err(_) => Shutdown::Both,
                };
                to.shutdown(how)
            });
        }
    }
}

/// Copies data until `from` ends. Writes block, so the queue holds at most what arrives within `delay`.
fn forward(mut from: &TcpStream, mut to: &TcpStream, delay: Duration) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut queue: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut buffer = vec![0; READ_BYTES_MAX];
    loop {
        if let Some((due, bytes)) = queue.front() {
            let wait = due.saturating_duration_since(Instant::now());
            if wait.is_zero() || !becomes_readable(from, wait)? {
                to.write_all(bytes)?;
                queue.pop_front();
                continue;
            }
        }
        match from.read(&mut buffer)? {
            0 => break,
            length => queue.push_back((Instant::now() + delay, buffer[..length].to_vec())),
        }
    }
    for (due, bytes) in queue {
        thread::sleep(due.saturating_duration_since(Instant::now()));
        to.write_all(&bytes)?;
    }
    Ok(())
}

fn becomes_readable(stream: &TcpStream, within: Duration) -> io::Result<bool> {
    let mut poll = libc::pollfd {
        fd: stream.as_raw_fd(),
        events: libc::POLLIN,
        revents: 0,
    };
    let timeout = libc::timespec {
        tv_sec: within.as_secs().cast_signed(),
        tv_nsec: within.subsec_nanos().into(),
    };
    // SAFETY: `poll` and `timeout` outlive the call, and a null signal mask is allowed.
    match unsafe { libc::ppoll(&raw mut poll, 1, &raw const timeout, ptr::null()) } {
        -1 => Err(io::Error::last_os_error()),
        ready => Ok(ready > 0),
    }
}
