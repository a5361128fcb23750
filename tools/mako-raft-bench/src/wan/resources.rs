//! CPU time, page faults, memory and I/O of other processes and of the machine, from /proc.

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
    pub read_mb: f64,
    /// Of the emulated host on which the process runs.
    pub sent_mb: f64,
    pub received_mb: f64,
}

impl ProcessUsage {
    pub fn of(id: u32) -> Result<Self, String> {
        let peak_kib =
            read(&format!("/proc/{id}/status"), |text| crate::usage::field(text, "VmHWM:"))?;
        let usage = read(&format!("/proc/{id}/stat"), |stat| Self::parse(stat, peak_kib))?;
        // A kernel may be built without this file.
        let io = fs::read_to_string(format!("/proc/{id}/io")).unwrap_or_default();
        let [written_mb, read_mb] = ["write_bytes:", "read_bytes:"]
            .map(|name| crate::usage::field(&io, name).unwrap_or(0) as f64 / 1e6);
        let traffic = read(&format!("/proc/{id}/net/dev"), |text| Some(Self::parse_traffic(text)))?;
        let (received_mb, sent_mb) = traffic.unwrap_or_default();
        Ok(Self { written_mb, read_mb, sent_mb, received_mb, ..usage })
    }

    /// The MB that were received and sent, if the process is on an emulated host.
    fn parse_traffic(devices: &str) -> Option<(f64, f64)> {
        let (_, counters) = devices.split_once(" wan:")?;
        let mb = |column| Some(counters.split_whitespace().nth(column)?.parse::<f64>().ok()? / 1e6);
        mb(0).zip(mb(8))
    }

    fn parse(stat: &str, peak_kib: u64) -> Option<Self> {
        // Numbered as in proc(5). The second field is the name, which may contain anything.
        let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').take(13).collect();
        let field = |number: usize| fields.get(number - 3)?.parse::<f64>().ok();
        Some(Self {
            cpu_seconds: (field(14)? + field(15)?) / TICKS_PER_SECOND,
            page_faults: field(10)? + field(12)?,
            peak_mb: peak_kib as f64 * 1024.0 / 1e6,
            ..Self::default()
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

/// The name and the CPU seconds of each thread of a process, by its id.
pub struct ThreadUsage(BTreeMap<u32, (String, f64)>);

impl FromIterator<(u32, String, f64)> for ThreadUsage {
    fn from_iter<I: IntoIterator<Item = (u32, String, f64)>>(threads: I) -> Self {
        Self(threads.into_iter().map(|(id, name, seconds)| (id, (name, seconds))).collect())
    }
}

impl ThreadUsage {
    const LIBRARY_PREFIX: &str = "mako-raft-";
    const CALLBACKS: &str = "callbacks";

    pub fn of(process: u32) -> Self {
        let tasks = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten();
        let threads = tasks.flatten().filter_map(|task| {
            let read = |file: &str| fs::read_to_string(task.path().join(file)).ok();
            let nanoseconds: f64 = read("schedstat")?.split(' ').next()?.parse().ok()?;
            let id = task.file_name().to_str()?.parse().ok()?;
            Some((id, read("comm")?.trim_end().to_owned(), nanoseconds / 1e9))
        });
        threads.collect()
    }

    fn since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = (&'a str, f64)> {
        self.0.iter().map(|(id, (name, seconds))| {
            (name.as_str(), seconds - earlier.0.get(id).map_or(0.0, |(_, before)| *before))
        })
    }

    fn group(name: &str) -> &str {
        match name.trim_start_matches(Self::LIBRARY_PREFIX).trim_end_matches(char::is_numeric) {
            "p" => Self::CALLBACKS,
            group => group,
        }
    }

    /// Adds up the threads whose names differ only in their number.
    pub fn groups_since(&self, earlier: &Self) -> BTreeMap<String, f64> {
        let mut groups = BTreeMap::new();
        for (name, seconds) in self.since(earlier) {
            *groups.entry(Self::group(name).to_owned()).or_default() += seconds;
        }
        groups
    }

    /// Of the library's threads, except those that run the host's callbacks.
    pub fn busiest_seconds_since(&self, earlier: &Self) -> Option<f64> {
        let own = self.since(earlier).filter(|(name, _)| {
            name.starts_with(Self::LIBRARY_PREFIX) && Self::group(name) != Self::CALLBACKS
        });
        own.map(|(_, seconds)| seconds).reduce(f64::max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_traffic_of_the_emulated_link_counts() {
        let devices = "    lo: 7 1 0 0 0 0 0 0 7 1\n   wan:2000000 5 0 0 0 0 0 0 3000000 6\n";
        assert_eq!(ProcessUsage::parse_traffic(devices), Some((2.0, 3.0)));
    }

    #[test]
    fn a_process_is_counted_without_its_children() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194304 1000 9 20 9 150 75 9 9 20 0";
        let expected = ProcessUsage {
            cpu_seconds: 2.25,
            page_faults: 1020.0,
            peak_mb: 1.024,
            ..ProcessUsage::default()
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
