//! The number of cores for which all thread pools, and the arenas of `malloc`, are sized.

use super::host::spare_threads;
use std::env;
use std::sync::OnceLock;
use std::thread::available_parallelism;

/// Memory that a limit must allow for each core, because every thread and arena retains some.
const BYTES_PER_CORE: u64 = 256 << 20;
/// The lowest memory limit already provides for this many cores and arenas.
const BASE_CORES: usize = 2;
/// More arenas would only retain more free memory.
const ARENAS_MAX: usize = 16;
/// Number of threads that a member may start: regardless of its size, for each core, and with the largest pools.
const BASE_THREADS: usize = 24;
const THREADS_PER_CORE: usize = 4;
const THREADS_MAX: usize = 120;

static CORES: OnceLock<usize> = OnceLock::new();

/// Returns the number of cores for which to size a pool. It is at least 1, and never changes.
pub fn usable() -> usize {
    *CORES.get_or_init(|| detect(u64::MAX))
}

/// Takes the limits on memory and threads into account, and limits the arenas. Must be called before any pool starts:
/// glibc reads its limit only once, and until then gives each new thread an arena.
pub fn size_pools(memory_limit_bytes: u64) {
    let cores = detect(memory_limit_bytes);
    if env::var_os("MALLOC_ARENA_MAX").is_none() {
        limit_arenas(arenas_for(cores, memory_limit_bytes));
    }
    CORES.get_or_init(|| within_thread_limit(cores, spare_threads));
}

/// Reduces `cores` so that the pools cannot take the threads that a member needs later.
fn within_thread_limit(cores: usize, spare_threads: impl Fn(usize) -> usize) -> usize {
    if cores <= BASE_CORES {
        return cores;
    }
    let wanted = THREADS_MAX.min(BASE_THREADS + cores * THREADS_PER_CORE);
    match spare_threads(wanted) {
        spare if spare == wanted => cores,
        spare => BASE_CORES.max(spare.saturating_sub(BASE_THREADS) / THREADS_PER_CORE),
    }
}

fn arenas_for(cores: usize, memory_limit_bytes: u64) -> usize {
    // Each arena reserves 64 MiB of address space, which the database may need later.
    let affordable = if is_address_space_limited() {
        BASE_CORES
    } else {
        cores_within(memory_limit_bytes)
    };
    cores.min(affordable).clamp(BASE_CORES, ARENAS_MAX)
}

fn detect(memory_limit_bytes: u64) -> usize {
    // This follows both the CPU affinity and the quota of the control group.
    let available = available_parallelism().map_or(1, usize::from);
    let requested = env::var("GOMAXPROCS").unwrap_or_default();
    choose(&requested, available, memory_limit_bytes)
}

/// As in Go, a request that is not a positive 32-bit integer is ignored.
fn choose(requested: &str, available: usize, memory_limit_bytes: u64) -> usize {
    match requested.parse::<i32>() {
        Ok(cores @ 1..) => cores as usize,
        _ => available.min(cores_within(memory_limit_bytes)),
    }
}

/// Returns the control group's CPU quota in whole cores, at least 1, if it is lower than the CPU affinity.
pub fn quota() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let mask = status
        .lines()
        .find_map(|line| line.strip_prefix("Cpus_allowed:"))?;
    let digits = mask.chars().filter_map(|digit| digit.to_digit(16));
    let allowed = digits.map(u32::count_ones).sum::<u32>() as usize;
    // The mask can include CPUs that are offline.
    // SAFETY: the argument is an integer.
    let online = unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) } as usize;
    let available = available_parallelism().ok()?.get();
    (available < allowed.min(online)).then_some(available)
}

fn cores_within(memory_limit_bytes: u64) -> usize {
    BASE_CORES.max((memory_limit_bytes / BYTES_PER_CORE) as usize)
}

fn is_address_space_limited() -> bool {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limit` is a valid rlimit, borrowed exclusively.
    unsafe { libc::getrlimit(libc::RLIMIT_AS, &mut limit) };
    limit.rlim_cur != libc::RLIM_INFINITY
}

#[cfg(target_env = "gnu")]
fn limit_arenas(count: usize) {
    // SAFETY: the arguments are integers.
    unsafe { libc::mallopt(libc::M_ARENA_MAX, count as libc::c_int) };
}

#[cfg(not(target_env = "gnu"))]
fn limit_arenas(_count: usize) {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaves_threads_for_other_work() {
        let under = |limit: usize| within_thread_limit(192, |wanted| wanted.min(limit));
        assert_eq!([10, 56, 100, 120].map(under), [2, 8, 19, 192]);
    }

    #[test]
    fn follows_the_host_and_the_memory_limit_unless_overridden() {
        for (requested, available, memory_limit_bytes, cores) in [
            ("", 64, u64::MAX, 64),
            ("", 64, 1 << 30, 4),
            ("", 64, 256 << 20, 2),
            ("", 1, 1 << 30, 1),
            ("16", 2, 256 << 20, 16),
            ("1", 64, u64::MAX, 1),
            ("0", 8, u64::MAX, 8),
            ("-4", 8, u64::MAX, 8),
            ("1.5", 8, u64::MAX, 8),
            ("4294967296", 8, u64::MAX, 8),
        ] {
            assert_eq!(choose(requested, available, memory_limit_bytes), cores);
        }
    }
}
