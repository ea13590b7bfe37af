//! Host name resolution that limits the impact of a DNS outage.
//!
//! Each lookup runs on its own thread, at most one per name, so a name that hangs delays neither other names nor
//! libuv's pool. While the resolver is slow or failing, callers get the name's last known addresses. These are
//! discarded as soon as the resolver reports that the name does not exist.

use crate::sync::lock;
use std::collections::HashMap;
use std::ffi::CString;
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::{Arc, Condvar, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, mem, ptr, thread};

/// How long a lookup may take before its last known result is used instead.
const STALE_AFTER: Duration = Duration::from_millis(200);
/// How long a caller waits if there is no known result. The lookup continues, and its result serves the next caller.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// Maximum number of names that are remembered, and of lookups in flight.
const NAMES_MAX: usize = 1024;
const LOOKUPS_MAX: usize = 128;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LookupError {
    NotFound,
    /// The resolver has not responded, or has reported a failure of its own.
    Unavailable,
}

impl fmt::Display for LookupError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotFound => "no such host",
            Self::Unavailable => "temporary failure in name resolution",
        })
    }
}

struct Entry<V> {
    /// The last definite result; `Unavailable` if there has been none.
    known: Result<V, LookupError>,
    in_flight_since: Option<Instant>,
}

type Lookup<K, V> = dyn Fn(&K) -> Result<V, LookupError> + Send + Sync;

/// Runs a blocking lookup function on one thread per key, and serves the last known result while a lookup is slow or
/// failing.
pub struct Resolver<K, V> {
    lookup: Box<Lookup<K, V>>,
    entries: Mutex<HashMap<K, Entry<V>>>,
    finished: Condvar,
}

impl<K, V> Resolver<K, V>
where
    K: Clone + Eq + Hash + Send + 'static,
    V: Clone + Send + 'static,
{
    pub fn new(lookup: impl Fn(&K) -> Result<V, LookupError> + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            lookup: Box::new(lookup),
            entries: Mutex::default(),
            finished: Condvar::new(),
        })
    }

    /// Blocks for at most `WAIT_MAX`.
    pub fn resolve(self: &Arc<Self>, key: &K) -> Result<V, LookupError> {
        let mut entries = self.entries();
        let started_at = self.start_lookup(&mut entries, key);
        let wait = match (started_at, entries.get(key)) {
            (None, _) => Duration::ZERO,
            (Some(since), Some(Entry { known: Ok(_), .. })) => {
                STALE_AFTER.saturating_sub(since.elapsed())
            }
            _ => WAIT_MAX,
        };
        let (entries, _) = self
            .finished
            .wait_timeout_while(entries, wait, |entries| {
                entries.get(key).and_then(|entry| entry.in_flight_since) == started_at
            })
            .unwrap_or_else(PoisonError::into_inner);
        let known = entries.get(key).map(|entry| entry.known.clone());
        known.unwrap_or(Err(LookupError::Unavailable))
    }

    /// Starts a lookup unless one is in flight, and returns when it began; `None` if none can be started.
    fn start_lookup(
        self: &Arc<Self>,
        entries: &mut HashMap<K, Entry<V>>,
        key: &K,
    ) -> Option<Instant> {
        if let Some(since) = entries.get(key).and_then(|entry| entry.in_flight_since) {
            return Some(since);
        }
        let is_in_flight = |entry: &Entry<V>| entry.in_flight_since.is_some();
        if entries.values().filter(|entry| is_in_flight(entry)).count() >= LOOKUPS_MAX {
            return None;
        }
        if entries.len() >= NAMES_MAX {
            entries.retain(|_, entry| is_in_flight(entry));
        }
        let (this, owned) = (self.clone(), key.clone());
        let thread = thread::Builder::new().name("lookup".into());
        thread.spawn(move || this.run(&owned)).ok()?;
        let entry = entries.entry(key.clone()).or_insert(Entry {
            known: Err(LookupError::Unavailable),
            in_flight_since: None,
        });
        Some(*entry.in_flight_since.insert(Instant::now()))
    }

    fn run(&self, key: &K) {
        let result = (self.lookup)(key);
        if let Some(entry) = self.entries().get_mut(key) {
            entry.in_flight_since = None;
            if !matches!(result, Err(LookupError::Unavailable)) {
                entry.known = result;
            }
        }
        self.finished.notify_all();
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<K, Entry<V>>> {
        lock(&self.entries)
    }
}

static HOSTS: LazyLock<Arc<Resolver<String, Vec<IpAddr>>>> =
    LazyLock::new(|| Resolver::new(|host: &String| system_addresses(host)));

/// Returns all addresses of a host name or IP literal. Blocks for at most two seconds.
pub fn addresses_of(host: &str) -> Result<Vec<IpAddr>, LookupError> {
    match host.parse() {
        Ok(address) => Ok(vec![address]),
        Err(_) => HOSTS.resolve(&host.to_owned()),
    }
}

/// Calls `getaddrinfo`. The standard library's wrapper does not say whether a failure is temporary.
fn system_addresses(host: &str) -> Result<Vec<IpAddr>, LookupError> {
    let host = CString::new(host).map_err(|_| LookupError::NotFound)?;
    // SAFETY: all zeros is a valid `addrinfo`.
    let mut hints: libc::addrinfo = unsafe { mem::zeroed() };
    hints.ai_socktype = libc::SOCK_STREAM;
    let mut list = ptr::null_mut();
    // SAFETY: the arguments outlive the call, which sets `list` only if it succeeds.
    match unsafe { libc::getaddrinfo(host.as_ptr(), ptr::null(), &hints, &mut list) } {
        0 => {}
        libc::EAI_NONAME | libc::EAI_NODATA => return Err(LookupError::NotFound),
        _ => return Err(LookupError::Unavailable),
    }
    let mut addresses = Vec::new();
    let mut next = list.cast_const();
    // SAFETY: `next` is null or a node of the list, which is freed only below.
    while let Some(node) = unsafe { next.as_ref() } {
        addresses.extend(address_in(node).filter(|address| !addresses.contains(address)));
        next = node.ai_next;
    }
    // SAFETY: the list came from `getaddrinfo`, and no reference to it is left.
    unsafe { libc::freeaddrinfo(list) };
    Ok(addresses)
}

fn address_in(node: &libc::addrinfo) -> Option<IpAddr> {
    match node.ai_family {
        libc::AF_INET => {
            // SAFETY: the family says which kind of address `ai_addr` points to.
            let address = unsafe { node.ai_addr.cast::<libc::sockaddr_in>().read_unaligned() };
            Some(address.sin_addr.s_addr.to_ne_bytes().into())
        }
        libc::AF_INET6 => {
            // SAFETY: as above.
            let address = unsafe { node.ai_addr.cast::<libc::sockaddr_in6>().read_unaligned() };
            Some(address.sin6_addr.s6_addr.into())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc::{Sender, channel};

    type Outcome = Result<u8, LookupError>;

    /// A resolver for which "quick" is always 0, and any other lookup hangs until the test sends its outcome.
    fn scripted() -> (
        Arc<Resolver<&'static str, u8>>,
        Sender<Outcome>,
        Arc<AtomicUsize>,
    ) {
        let (sender, receiver) = channel();
        let receiver = Mutex::new(receiver);
        let lookups = Arc::new(AtomicUsize::new(0));
        let counted = lookups.clone();
        let resolver = Resolver::new(move |name: &&str| {
            if *name == "quick" {
                return Ok(0);
            }
            counted.fetch_add(1, Ordering::SeqCst);
            let outcome = receiver.lock().expect("lock").recv();
            outcome.unwrap_or(Err(LookupError::Unavailable))
        });
        (resolver, sender, lookups)
    }

    /// Completes one lookup of "peer" and returns what callers get from then on.
    fn complete(
        resolver: &Arc<Resolver<&'static str, u8>>,
        sender: &Sender<Outcome>,
        outcome: Outcome,
    ) -> Outcome {
        let mut entries = resolver.entries();
        resolver.start_lookup(&mut entries, &"peer");
        sender.send(outcome).expect("send");
        let pending =
            |entries: &mut HashMap<_, Entry<u8>>| entries["peer"].in_flight_since.is_some();
        let entries = resolver
            .finished
            .wait_while(entries, pending)
            .expect("lock");
        entries["peer"].known
    }

    #[test]
    fn a_hanging_lookup_returns_the_last_known_result_and_is_not_repeated() {
        let (resolver, sender, lookups) = scripted();
        assert_eq!(complete(&resolver, &sender, Ok(1)), Ok(1));
        for _ in 0..50 {
            assert_eq!(resolver.resolve(&"peer"), Ok(1));
        }
        assert_eq!(resolver.resolve(&"quick"), Ok(0));
        assert_eq!(complete(&resolver, &sender, Ok(2)), Ok(2));
        assert_eq!(lookups.load(Ordering::SeqCst), 2);
    }

    #[test]
    fn only_a_definite_response_replaces_the_known_result() {
        let (resolver, sender, _) = scripted();
        assert_eq!(complete(&resolver, &sender, Ok(1)), Ok(1));
        assert_eq!(
            complete(&resolver, &sender, Err(LookupError::Unavailable)),
            Ok(1)
        );
        let gone = Err(LookupError::NotFound);
        assert_eq!(complete(&resolver, &sender, gone), gone);
    }

    #[test]
    fn resolves_literals_and_localhost() {
        assert_eq!(
            addresses_of("::1"),
            Ok(vec!["::1".parse().expect("address")])
        );
        let local = addresses_of("localhost").expect("localhost");
        assert!(!local.is_empty() && local.iter().all(IpAddr::is_loopback));
    }
}
