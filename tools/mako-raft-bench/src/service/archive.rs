//! How far an archive lags behind a busy shard, and what it costs that shard.

use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, SystemTime};
use std::{env, fs, thread};

use mako_raft::backup::archive::{Chain, Listing};

use super::{median, Replicas, ServiceOptions};

const LOG_BYTES: u64 = 64_000;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// What one run has shown of the archiver.
struct Archived {
    /// In seconds, from the first backup on.
    lags: Vec<f64>,
    peak_memory: String,
}

pub(super) fn run(options: &ServiceOptions) -> Result<(), String> {
    options.durable.as_ref().ok_or("the cell archive needs --durable")?;
    let logs = (u64::from(options.rate) * 1_000_000 / LOG_BYTES).to_string();
    let load = ["--log-bytes", &LOG_BYTES.to_string(), "--rate", &logs, "--outstanding", "1500"];
    let megabytes = |(_, logs): (usize, f64)| logs * LOG_BYTES as f64 / 1e6;
    let (mut ratios, mut longest_lags) = (Vec::new(), Vec::new());
    for run in 1..=options.runs {
        let without = megabytes(Replicas::start(options, &[], &load)?.serve(options.seconds)?);
        let replicas = Replicas::start(options, &[], &load)?;
        let (directory, (serving, end)) =
            (replicas.cluster.directory().to_owned(), mpsc::channel());
        let archiver = thread::spawn(move || archive(&directory, &end));
        let served = replicas.serve(options.seconds);
        drop(serving);
        let Archived { lags, peak_memory } = archiver.join().expect("it does not panic")?;
        let (with, longest) = (megabytes(served?), lags.iter().copied().fold(0.0, f64::max));
        say!(
            "archive, run {run}: {with:.1} MB/s, and {without:.1} without an archiver; its lag has \
             a median of {:.1} s and a maximum of {longest:.1} s; its peak memory is {peak_memory}",
            median(lags)
        );
        ratios.push(100.0 * with / without);
        longest_lags.push(longest);
    }
    let (percent, lag) = (median(ratios), median(longest_lags));
    say!("archive: median {percent:.0} % of the throughput (goal: 90), longest lag {lag:.1} s (goal: 3)");
    Ok(())
}

/// Runs the command that lies beside this program, until `end` is disconnected.
fn archive(directory: &std::path::Path, end: &Receiver<()>) -> Result<Archived, String> {
    let program =
        env::current_exe().map_err(|error| error.to_string())?.with_file_name("mako-raft");
    let (archive, mut lags) = (directory.join("archive"), Vec::new());
    let mut child = Command::new("setpriv")
        .args(["--pdeathsig", "KILL"])
        .arg(&program)
        .args(["archive", "run", "-f"])
        .args([&directory.join("shard.yml"), &archive])
        .env("RUST_LOG", "error")
        .stdin(Stdio::null())
        .spawn()
        .map_err(|error| format!("cannot start setpriv: {error}"))?;
    while end.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let chains = Chain::all_in(&archive).unwrap_or_default().into_iter();
        let newest = chains.filter_map(|it| Some(Listing::of(it).ok()?.spans().last()?.to)).max();
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs_f64();
        lags.extend(newest.map(|milliseconds| now - milliseconds as f64 / 1e3));
    }
    let status = fs::read_to_string(format!("/proc/{}/status", child.id())).unwrap_or_default();
    let _ = child.kill().and_then(|()| child.wait());
    match status.lines().find_map(|line| line.strip_prefix("VmHWM:")) {
        Some(memory) if !lags.is_empty() => {
            Ok(Archived { lags, peak_memory: memory.trim().into() })
        }
        _ => Err(format!("{} has exited, or has stored no backup in time", program.display())),
    }
}
