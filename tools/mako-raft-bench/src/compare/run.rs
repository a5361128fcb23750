//! Measures one cell on loopback.

use std::path::Path;
use std::time::Duration;

use crate::cell::Cell;
use crate::clock;
use crate::cluster::Cluster;

/// From the `load` command until the measurement begins.
const WARMUP: Duration = Duration::from_millis(1_020);
/// The accepted logs must be delivered this soon after the load has ended.
const DONE_WITHIN: Duration = Duration::from_secs(60);

pub struct Figures {
    pub logs_per_s: f64,
    /// From submission to the leader's callback.
    pub p50_ns: f64,
    pub p99_ns: f64,
    /// Of all replicas together.
    pub cpu_ns_per_log: f64,
}

/// Runs `cell` with replicas of the benchmark program `node`.
///
/// # Errors
/// A replica has failed, or a log was wrong or missing. The text includes the end of each replica's messages.
pub fn measure(node: &Path, cell: &Cell, seconds: f64) -> Result<Figures, String> {
    let mut cluster = Cluster::start(node, cell)?;
    let figures = drive(&mut cluster, cell, seconds).map_err(|what| cluster.explain(what))?;
    cluster.quit()?;
    Ok(figures)
}

fn drive(cluster: &mut Cluster, cell: &Cell, seconds: f64) -> Result<Figures, String> {
    let begin = clock::now_ns() + WARMUP.as_nanos() as u64;
    let span = format!("begin={begin} end={}", begin + (seconds * 1e9) as u64);
    // Before the load, because the followers learn the length of the logs from this command.
    for replica in &mut cluster.replicas {
        replica.order(&format!("window {span} size={}", cell.log_bytes))?;
    }
    cluster.replicas[0].order(&format!("load {} {span}", cell.load_words()))?;

    let within = WARMUP + Duration::from_secs_f64(seconds) + DONE_WITHIN;
    let window = cluster.replicas[0].expect("window", within)?;
    let mut cpu_ns: f64 = window.get("cpu_ns")?;
    for follower in &cluster.replicas[1..] {
        cpu_ns += follower.expect("window", within)?.get::<f64>("cpu_ns")?;
    }
    let loaded = cluster.replicas[0].expect("loaded", within)?;
    cluster.wait_delivered(&[0, 1, 2], loaded.get("submitted")?, DONE_WITHIN)?;

    let logs: f64 = window.get("done")?;
    if logs == 0.0 {
        return Err("no log was delivered during the measurement".into());
    }
    Ok(Figures {
        logs_per_s: 1e9 * logs / window.get::<f64>("took_ns")?,
        p50_ns: loaded.get("p50")?,
        p99_ns: loaded.get("p99")?,
        cpu_ns_per_log: cpu_ns / logs,
    })
}
