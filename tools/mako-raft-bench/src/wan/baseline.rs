//! What the links carry without the library.

use std::fs::{self, File};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use serde::Deserialize;

use super::network::{address, Links, Network, HOSTS};
use super::process::{wait_for, Process};

const PORT: u16 = 5201;
const CONNECTIONS: u32 = 12;
const LONGEST_SECONDS: u32 = 30;
const INTERVAL_SECONDS: f64 = 0.5;

/// The MB/s that the slower follower receives from iperf3 in the second half of a run.
pub fn link_rate(
    programs: &Path,
    directory: &Path,
    links: Links,
    seconds: u32,
) -> Result<f64, String> {
    let seconds = seconds.min(LONGEST_SECONDS);
    let network = Network::start(programs, links)?;
    Flows::start(&network, directory, 1..HOSTS, CONNECTIONS, seconds)?.slowest_rate()
}

fn failed(error: std::io::Error) -> String {
    format!("cannot run iperf3: {error}")
}

/// iperf3, from host 0 to some others.
pub struct Flows {
    processes: Vec<Process>,
    reports: Vec<PathBuf>,
    seconds: u32,
}

impl Flows {
    pub fn start(
        network: &Network,
        directory: &Path,
        hosts: Range<usize>,
        connections: u32,
        seconds: u32,
    ) -> Result<Self, String> {
        let iperf = |host: usize, arguments: String, output: Stdio| {
            Process::spawn(
                network.command(host, "iperf3").args(arguments.split(' ')).stdout(output),
            )
        };
        let (mut processes, mut reports) = (Vec::new(), Vec::new());
        for host in hosts.clone() {
            let report = directory.join(format!("iperf-{host}.json"));
            let arguments =
                format!("--server -4 --port {PORT} --one-off --json --interval {INTERVAL_SECONDS}");
            processes.push(iperf(host, arguments, File::create(&report).map_err(failed)?.into())?);
            reports.push(report);
            wait_for("iperf3 to listen", 10, || {
                let sockets =
                    network.on_host(host, || fs::read_to_string("/proc/thread-self/net/tcp"));
                Ok(sockets.map_err(failed)?.contains(&format!(":{PORT:04X} ")))
            })?;
        }
        for server in hosts.map(address) {
            let arguments =
                format!("--client {server} --port {PORT} --parallel {connections} --time {seconds} --interval 0");
            processes.push(iperf(0, arguments, Stdio::null())?);
        }
        Ok(Self { processes, reports, seconds })
    }

    /// Waits for their end. Returns the MB/s of the slowest receiver in the second half.
    pub fn slowest_rate(mut self) -> Result<f64, String> {
        wait_for("iperf3 to finish", u64::from(self.seconds) + 30, || {
            Ok(self.processes.iter_mut().all(Process::has_exited))
        })?;
        self.reports.iter().try_fold(f64::INFINITY, |slowest, report| {
            let json = fs::read_to_string(report).map_err(failed)?;
            Ok(slowest.min(second_half_rate(&json, self.seconds.into())?))
        })
    }
}

#[derive(Deserialize)]
struct Report {
    intervals: Vec<Interval>,
    error: Option<String>,
}

#[derive(Deserialize)]
struct Interval {
    sum: Transfer,
}

#[derive(Deserialize)]
struct Transfer {
    start: f64,
    end: f64,
    bytes: f64,
}

/// Uses the receiver's intervals, because the totals of `iperf3 --omit` can exceed the rate of the link.
fn second_half_rate(json: &str, seconds: f64) -> Result<f64, String> {
    let report: Report = serde_json::from_str(json)
        .map_err(|error| format!("cannot read the report of iperf3: {error}"))?;
    if let Some(error) = report.error {
        return Err(format!("iperf3 failed: {error}"));
    }
    let slack = INTERVAL_SECONDS / 2.0;
    let (mut bytes, mut duration) = (0.0, 0.0);
    for Interval { sum } in report.intervals {
        if (seconds / 2.0 - slack..seconds - slack).contains(&sum.start) {
            bytes += sum.bytes;
            duration += sum.end - sum.start;
        }
    }
    if bytes == 0.0 {
        return Err("iperf3 received nothing in the second half of its run".into());
    }
    Ok(bytes / duration / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_excludes_the_first_half_and_the_tail() {
        let json = r#"{"intervals": [
            {"sum": {"start": 0.5, "end": 1.0, "bytes": 1e6}}, {"sum": {"start": 1.0, "end": 1.5, "bytes": 2e8}},
            {"sum": {"start": 1.5, "end": 2.0, "bytes": 3e8}}, {"sum": {"start": 2.0, "end": 2.1, "bytes": 1e6}}]}"#;
        assert_eq!(second_half_rate(json, 2.0), Ok(500.0));
        assert!(second_half_rate(json, 20.0).unwrap_err().contains("nothing"));
        let broken = r#"{"intervals": [], "error": "reset"}"#;
        assert_eq!(second_half_rate(broken, 2.0), Err("iperf3 failed: reset".into()));
    }
}
