//! The part of `mako-raft config check` that loads the TLS files as the processes would.

use std::fmt::Write as _;
use std::time::Duration;

use mako_raft::config::topology::Process;
use mako_raft::config::Configuration;
use mako_raft::helper::certificates;
use mako_raft::helper::status::human_age;
use mako_raft::tls::Tls;
use mako_raft::types::tls::{StatusTls, TlsFiles};

/// A machine usually has only its own files. So without `only`, the files that are here must be
/// right, and there must be some. If all processes use one path, it has to suit one of them.
pub fn run(configuration: &Configuration, only: Option<&Process>) -> Result<String, String> {
    let settings = &configuration.settings.tls;
    let status = match settings.status {
        StatusTls::Off => "HTTP",
        StatusTls::On => "HTTPS",
        StatusTls::Mutual => "HTTPS with client certificates",
    };
    let mut text = format!("TLS between replicas: {}; status: {status}\n", settings.peer_mode());
    if !configuration.settings.operators.is_empty() {
        let _ = writeln!(text, "operators: {}", configuration.settings.operators.join(", "));
    }
    if !configuration.settings.backup_operators.is_empty() {
        let names = configuration.settings.backup_operators.join(", ");
        let _ = writeln!(text, "operators for backups only: {names}");
    }
    let processes = only.map_or(&configuration.topology.processes[..], std::slice::from_ref);
    let files = |process: &Process| certificates::files(configuration, &process.name);
    let all: Vec<(&Process, TlsFiles)> =
        processes.iter().filter_map(|process| Some((process, files(process)?))).collect();
    let is_here = |files: &TlsFiles| files.key.symlink_metadata().is_ok();
    let has_any = all.iter().any(|(_, files)| is_here(files));
    let load = |(process, files): &(&Process, TlsFiles)| {
        let subject = certificates::subject(configuration, process);
        let cluster_ca = configuration.settings.cluster_ca.clone();
        Tls::load_for_cluster(files.clone(), cluster_ca, subject, Duration::ZERO)
    };
    for entry @ (process, files) in &all {
        let name = &process.name;
        let suits_another = || all.iter().any(|other| other.1 == *files && load(other).is_ok());
        match load(entry) {
            Ok(tls) => text += &described(name, &tls),
            Err(_) if has_any && !is_here(files) || suits_another() => {
                let _ = writeln!(text, "{name}: its TLS files are not here; check on its machine");
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Ok(text)
}

fn described(name: &str, tls: &Tls) -> String {
    let status = tls.status();
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let left = human_age(status.expires_at.saturating_sub(now));
    let warnings = status.warnings.iter().map(|warning| format!("warning: {warning}\n"));
    format!("{name}: its certificate is valid for another {left}\n") + &warnings.collect::<String>()
}
