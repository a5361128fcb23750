//! `mako-raft config check`: the shard as the library understands its files.

use std::fmt::Write as _;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::SocketAddr;

use mako_raft::config::cluster::ClusterFile;
use mako_raft::config::settings::{BootstrapMode, PreferredLeader, WithoutChoice};
use mako_raft::config::topology::{Process, Role, Topology};
use mako_raft::config::{self, ConfigError, Configuration};
use mako_raft::shard::plaintext;
use mako_raft::types::cluster::Place;

use crate::arguments::Check;
use crate::replicas::Replicas;
use crate::{certificate_check, Unfinished};

pub fn run(arguments: &Check) -> Result<String, Unfinished> {
    let files = if arguments.files.is_empty() { &arguments.file } else { &arguments.files };
    let invalid = |error: ConfigError| Unfinished::Failed(error.to_string());
    config::check_variables().map_err(invalid)?;
    let ([file], true) = (&files[..], files.iter().all(|it| ClusterFile::is_one(it))) else {
        return Ok(check_shard(files, arguments)?.0);
    };
    let cluster = ClusterFile::read(file).map_err(invalid)?;
    let mut text = String::new();
    for (number, shard) in cluster.shards.iter().enumerate() {
        let _ = writeln!(text, "shard {number}: {}", shard.files.join(", "));
        let (description, place) = check_shard(&shard.files, arguments)?;
        let (name, shards) = (cluster.name.clone(), cluster.shards.len() as u16);
        let listed = Place { name, shard: number as u16, shards };
        if place.as_ref() != Some(&listed) {
            let own = place.map_or("is not set".to_owned(), |it| format!("makes it {it}"));
            let files = shard.files.join(", ");
            return Err(
                format!("{file} lists {files} as {listed}, but its raft.cluster {own}").into()
            );
        }
        text += &(description + "\n");
    }
    Ok(format!("{text}the cluster {:?} has {} shards\n", cluster.name, cluster.shards.len()))
}

/// Returns the description of the shard, and its place in a cluster.
fn check_shard(files: &[String], arguments: &Check) -> Result<(String, Option<Place>), Unfinished> {
    let loaded = config::load_shard(files, &|name| std::env::var_os(name));
    let replicas = Replicas::new(loaded.map_err(|error| Unfinished::Failed(error.to_string()))?);
    let configuration = &replicas.configuration;
    let only = arguments.process.as_ref().map(|name| replicas.process(name)).transpose()?;
    let (topology, settings) = (&configuration.topology, &configuration.settings);
    let mut text = String::new();
    for process in &topology.processes {
        let role = if process.role == Role::Voter { "votes" } else { "learns" };
        let sites = process.sites.iter().map(|site| topology.site(*site));
        let sites: Vec<String> =
            sites.map(|site| format!("{} of partition {}", site.name, site.partition)).collect();
        let port = configuration.status_port_of(process);
        let status = port.map_or_else(|| "none".to_owned(), |port| port.to_string());
        let _ = writeln!(
            text,
            "{}: {role}, at {}, status port {status}; runs {}",
            process.name,
            process.peer_address(),
            sites.join(", ")
        );
    }
    for group in topology.groups() {
        let name = |process| topology.process(process).name.as_str();
        let first = match settings.preferred_leader {
            PreferredLeader::Designated => group.designated.map(name),
            PreferredLeader::Nobody => None,
            PreferredLeader::Site(site) => topology.process_of_site(site).map(name),
        };
        let (voters, quorum) = (group.voters.len(), group.voters.len() / 2 + 1);
        let _ = writeln!(
            text,
            "{} partitions, {voters} voters: {} may fail; preferred leader: {}",
            group.partitions.len(),
            voters - quorum,
            first.unwrap_or("none")
        );
    }
    let place = match configuration.data_dir() {
        Some(directory) => directory.display().to_string(),
        None if configuration.lacks_storage_choice() => "not set".to_owned(),
        None => "in memory only".to_owned(),
    };
    let _ = writeln!(text, "logs: {place}");
    let creator = match (settings.bootstrap, settings.bootstrap_mode()) {
        (_, BootstrapMode::Manual) => "mako-raft init",
        (Some(_), _) => "the voters themselves, whenever all of them are empty",
        (None, _) => "the voters themselves, or mako-raft init if they get a data directory",
    };
    let _ = writeln!(text, "created by: {creator}");
    if let Some(name) = &settings.shard_name {
        let _ = writeln!(text, "shard name: {name}");
    }
    let _ = writeln!(text, "fingerprint: {:016x}", topology.fingerprint);
    let cluster = ClusterFile::of(configuration).map_err(|error| error.to_string())?;
    if let Some((file, place)) = &cluster {
        file.check_names().map_err(|error| error.to_string())?;
        let _ = writeln!(text, "cluster: {place}");
    }
    configuration.former.iter().for_each(|former| text += &changes(former, topology));
    text += &certificate_check::run(configuration, only)?;
    let mut conflicts = conflicts(configuration);
    conflicts.extend(ignored_section(configuration));
    // The process may still get these from its arguments or its environment.
    let lacks =
        [config::joining::check(configuration), configuration.check_storage(WithoutChoice::Refuse)];
    conflicts.extend(lacks.into_iter().find_map(Result::err).map(|lack| lack.to_string()));
    let refusal = plaintext::check_start(configuration).err();
    conflicts.extend(refusal.map(|cause| format!("a replica would refuse to start: {cause}")));
    let warnings = [&configuration.warnings, &conflicts, &replicas.shared_hosts()];
    let warnings = warnings.into_iter().flatten().map(String::as_str);
    warnings.chain(plaintext::warning(configuration)).for_each(|warning| {
        let _ = writeln!(text, "warning: {warning}");
    });
    Ok((text, cluster.map(|(_, place)| place)))
}

/// Settings in the cluster file apply only if that is also one of the shard's files.
fn ignored_section(configuration: &Configuration) -> Option<String> {
    let path = configuration.settings.cluster.as_ref()?;
    let error = ClusterFile::check_sections(&path.to_string_lossy()).err()?;
    let is_same = |file: &String| std::fs::canonicalize(file).ok() == path.canonicalize().ok();
    (!configuration.arguments.files.iter().any(is_same)).then(|| error.to_string())
}

/// Reasons why a process would be left without its status port or its control socket.
fn conflicts(configuration: &Configuration) -> Vec<String> {
    let (processes, settings) = (&configuration.topology.processes, &configuration.settings);
    let socket = settings.control_socket.as_ref().filter(|place| place.path().is_some());
    let neighbours = processes.iter().enumerate().find_map(|(index, first)| {
        Some((
            first,
            processes[index + 1..]
                .iter()
                .find(|second| second.host_address() == first.host_address())?,
        ))
    });
    let shared = [
        (
            "control_port",
            settings.control_port.is_some(),
            "set MAKO_RAFT_CONTROL_PORT for each process",
        ),
        (
            "control_socket",
            socket.is_some_and(|it| !it.is_per_process()),
            "put {process} into the path",
        ),
    ];
    let mut warnings = Vec::new();
    for (key, _, remedy) in shared.into_iter().filter(|(_, is_shared, _)| *is_shared) {
        warnings.extend(neighbours.map(|(first, second)| {
            format!(
                "raft.{key}: {} and {} run on one host and cannot share it; {remedy}",
                first.name, second.name
            )
        }));
    }
    for path in processes.iter().filter_map(|process| socket?.path_for(&process.name)) {
        let fault = if SocketAddr::from_pathname(&path).is_err() {
            "is too long for a socket"
        } else if path.symlink_metadata().is_ok_and(|it| !it.file_type().is_socket()) {
            "exists and is not a socket"
        } else {
            continue;
        };
        warnings.push(format!("raft.control_socket: {} {fault}", path.display()));
    }
    warnings.dedup();
    warnings
}

/// A line for each process that has moved.
fn changes(former: &Topology, present: &Topology) -> String {
    let mut text = format!("fingerprint of the former files: {:016x}\n", former.fingerprint);
    let place = Process::peer_address;
    for (before, now) in former.processes.iter().zip(&present.processes) {
        if place(before) != place(now) {
            let _ = writeln!(text, "{} moves from {} to {}", now.name, place(before), place(now));
        }
    }
    text
}
