//! What a process has used, as /proc says it.

use std::fs;

/// The kernel counts CPU time of a process in these units for /proc: USER_HZ is 100 on every Linux ABI
/// of x86-64 and arm64. `schedstat` is exact but per thread, so threads are summed up where it exists.
const TICK_NS: u64 = 10_000_000;

/// The user and system time of this process.
pub fn cpu_ns() -> u64 {
    let mut exact_ns = 0;
    for task in fs::read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let schedstat = fs::read_to_string(task.path().join("schedstat")).unwrap_or_default();
        exact_ns += schedstat.split(' ').next().and_then(|ns| ns.parse().ok()).unwrap_or(0);
    }
    // Threads that have ended are missing from the sum, and counted by the ticks.
    cpu_ns_by_ticks().max(exact_ns)
}

/// Memory of a process that is resident now; 0 when it is gone.
pub fn resident_kib(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    field(&status, "VmRSS:").unwrap_or(0)
}

/// The number after `name` in the text of a `status` file.
pub fn field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find(|line| line.starts_with(name))?;
    line[name.len()..].split_whitespace().next()?.parse().ok()
}

fn cpu_ns_by_ticks() -> u64 {
    let stat = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    // The command name may hold anything; fields are counted from behind its parenthesis.
    let Some((_, rest)) = stat.rsplit_once(')') else { return 0 };
    let ticks =
        |index: usize| rest.split_whitespace().nth(index).and_then(|t| t.parse::<u64>().ok());
    (ticks(11).unwrap_or(0) + ticks(12).unwrap_or(0)) * TICK_NS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_seen_as_cpu_time() {
        let before = cpu_ns();
        let mut sum = 0u64;
        while cpu_ns() < before + 2 * TICK_NS {
            sum = (0..100_000).fold(sum, |sum, i| sum.rotate_left(3) ^ i);
        }
        assert!(resident_kib(std::process::id()) > 100 && sum != 1);
    }
}
