//! CPU time, page faults and memory of other processes and of the machine, from /proc.

use std::collections::BTreeMap;
use std::fs;

/// USER_HZ, on every Linux ABI of x86-64 and arm64.
const TICKS_PER_SECOND: f64 = 100.0;

fn read<T>(path: &str, parse: impl FnOnce(&str) -> Option<T>) -> Result<T, String> {
    let text = fs::read_to_string(path).map_err(|error| format!("{path}: {error}"))?;
    parse(&text).ok_or_else(|| format!("{path} has an unexpected format"))
}

/// The totals of a process since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProcessUsage {
    pub cpu_seconds: f64,
    pub page_faults: f64,
    pub peak_mb: f64,
    pub written_mb: f64,
}

impl ProcessUsage {
    pub fn of(id: u32) -> Result<Self, String> {
        let peak_kib =
            read(&format!("/proc/{id}/status"), |text| crate::usage::field(text, "VmHWM:"))?;
        let usage = read(&format!("/proc/{id}/stat"), |stat| Self::parse(stat, peak_kib))?;
        // A kernel may be built without this file.
        let written = read(&format!("/proc/{id}/io"), |text| {
            text.lines().find_map(|line| line.strip_prefix("write_bytes: "))?.parse::<f64>().ok()
        });
        Ok(Self { written_mb: written.unwrap_or(0.0) / 1e6, ..usage })
    }

    fn parse(stat: &str, peak_kib: u64) -> Option<Self> {
        // Numbered as in proc(5). The second field is the name, which may contain anything.
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').take(13).collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        Some(Self {
            cpu_seconds: (field(14)? + field(15)?) / TICKS_PER_SECOND,
            page_faults: field(10)? + field(12)?,
            peak_mb: peak_kib as f64 * 1024.0 / 1e6,
            written_mb: 0.0,
        })
    }
}

/// The ticks of all cores since the machine started.
#[derive(Clone, Copy, Debug, Default)]
pub struct MachineUsage {
    idle: f64,
    stolen: f64,
    total: f64,
}

impl MachineUsage {
    pub fn now() -> Result<Self, String> {
        read("/proc/stat", Self::parse)
    }

    fn parse(stat: &str) -> Option<Self> {
        // The later columns are guest time, which the first two include.
        let columns = stat.split_whitespace().skip(1).take(8);
        let ticks: Vec<f64> = columns.map(|column| column.parse().ok()).collect::<Option<_>>()?;
        let (idle, stolen) = (ticks.get(3)? + ticks.get(4)?, *ticks.get(7)?);
        Some(Self { idle, stolen, total: ticks.iter().sum() })
    }

    /// Waiting for the disk counts as idle.
    pub fn idle_percent_since(self, earlier: Self) -> f64 {
        100.0 * (self.idle - earlier.idle) / (self.total - earlier.total)
    }

    /// The time for which a hypervisor ran something else.
    pub fn stolen_percent_since(self, earlier: Self) -> f64 {
        100.0 * (self.stolen - earlier.stolen) / (self.total - earlier.total)
    }
}

/// The CPU seconds of each library thread, except those that run the host's callbacks.
pub struct ThreadUsage(BTreeMap<std::ffi::OsString, f64>);

impl ThreadUsage {
    pub fn of(processes: impl Iterator<Item = u32>) -> Self {
        let tasks = processes.flat_map(|id| fs::read_dir(format!("/proc/{id}/task"))).flatten();
        let threads = tasks.flatten().filter_map(|task| {
            let read = |file: &str| fs::read_to_string(task.path().join(file)).ok();
            if read("comm")?.strip_prefix("mako-raft-")?.starts_with('p') {
                return None;
            }
            let nanoseconds: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
            Some((task.file_name(), nanoseconds / 1e9))
        });
        Self(threads.collect())
    }

    pub fn busiest_seconds_since(&self, earlier: &Self) -> Option<f64> {
        let used = self.0.iter().map(|(id, seconds)| seconds - earlier.0.get(id).unwrap_or(&0.0));
        used.reduce(f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_counted_without_its_children() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 1000 9 20 9 150 75 9 9 20 0";
        let expected = ProcessUsage {
            cpu_seconds: 2.25,
            page_faults: 1020.0,
            peak_mb: 1.024,
            written_mb: 0.0,
        };
        assert_eq!(ProcessUsage::parse(stat, 1000), Some(expected));
    }

    #[test]
    fn waiting_for_the_disk_is_idle_but_stolen_time_is_not() {
        let before = MachineUsage::parse("cpu  10 0 10 10 0 0 0 0 0 0\ncpu0 1").unwrap();
        let after = MachineUsage::parse("cpu  60 0 90 40 20 0 10 10 50 0\ncpu0 1").unwrap();
        assert_eq!(after.idle_percent_since(before), 25.0);
        assert_eq!(after.stolen_percent_since(before), 5.0);
    }
}
