//! Reads the CPU time of processes and their threads from /proc.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

/// The CPU time that one thread has used.
pub struct ThreadCpu {
    pub pid: u32,
    pub id: u32,
    pub name: String,
    pub cpu_ns: u64,
}

/// The cumulative CPU time of a set of processes at one instant.
#[derive(Default)]
pub struct Sample {
    /// utime + stime of the processes, including threads that have exited.
    pub cpu_ticks: u64,
    pub threads: Vec<ThreadCpu>,
}

/// Clock ticks per second, which is the same on all current Linux platforms.
pub const TICKS_PER_SECOND: f64 = 100.0;

/// Samples the total of the given processes. A process that has exited counts as zero.
pub fn sample(pids: &[u32]) -> Sample {
    Sample {
        cpu_ticks: pids.iter().map(|pid| cpu_ticks(&pid.to_string())).sum(),
        threads: pids.iter().flat_map(|&pid| threads(pid)).collect(),
    }
}

/// Returns utime + stime in ticks. `process` is "self" or a process ID.
pub fn cpu_ticks(process: &str) -> u64 {
    let text = fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The command name in parentheses may contain any character.
    let fields = text.rsplit(')').next().unwrap_or_default();
    let ticks = |i: usize| {
        fields
            .split_whitespace()
            .nth(i)
            .and_then(|t| t.parse().ok())
            .unwrap_or(0)
    };
    ticks(11) + ticks(12)
}

fn threads(pid: u32) -> Vec<ThreadCpu> {
    let Ok(dir) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return Vec::new();
    };
    let ids = dir
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter_map(|id| thread(pid, id)).collect()
}

fn thread(pid: u32, id: u32) -> Option<ThreadCpu> {
    let dir = format!("/proc/{pid}/task/{id}");
    let name = fs::read_to_string(format!("{dir}/comm")).ok()?;
    let cpu = fs::read_to_string(format!("{dir}/schedstat")).ok()?;
    let name = name.trim().replace(['"', '\\'], "");
    Some(ThreadCpu {
        pid,
        id,
        name,
        cpu_ns: cpu.split_whitespace().next()?.parse().ok()?,
    })
}

/// Returns the CPU time that each thread used between two samples.
pub fn between(before: &Sample, after: Sample) -> Vec<ThreadCpu> {
    let used = |thread: ThreadCpu| {
        let start = before.threads.iter().find(|other| other.id == thread.id);
        let cpu_ns = thread.cpu_ns - start.map_or(0, |start| start.cpu_ns);
        ThreadCpu { cpu_ns, ..thread }
    };
    after.threads.into_iter().map(used).collect()
}

/// Returns the current time in µs since the epoch, a clock that all processes of a run share.
pub fn epoch_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.expect("the clock is after 1970").as_micros() as u64
}
