//! From Mako's configuration to what the runtime needs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::settings::{Durability, PreferredLeader, Settings};
use crate::config::topology::{GroupLayout, Process};
use crate::config::{Configuration, Topology};
use crate::ids::{Levels, PartitionId, ProcessId, RunId};
use crate::replica::{Limits, StartConfig, Timing};
use crate::runtime::{GroupConfig, RuntimeConfig, SnapshotConfig};
use crate::storage::disk;
use crate::transport::PeerAddress;

use super::memory_plan::MemoryPlan;
use super::run_id;
use super::usable_memory::usable_memory;

/// What `setup` learned, for a new run; says how much memory that may take. `setup2` decides about campaigning.
pub(super) fn runtime_config(configuration: &Configuration, run: RunId) -> RuntimeConfig {
    let Configuration { topology, settings, .. } = configuration;
    let me = topology.process(topology.me);
    let groups: Vec<GroupConfig> = topology
        .groups()
        .into_iter()
        .filter(|group| group.voters.contains(&me.id) || group.learners.contains(&me.id))
        .map(|group| group_config(topology, settings, group))
        .collect();
    let partitions = groups.iter().map(|group| group.own_partitions.len()).sum();
    let memory = MemoryPlan::new(settings, partitions, usable_memory());
    RuntimeConfig {
        me: me.id,
        run,
        seed: run_id::random(),
        fingerprint: topology.greeted_fingerprint(),
        shard_name: settings.shard_name.clone(),
        levels: Levels { max: settings.level_max, ..Levels::OURS },
        shard_fingerprint: topology.names_fingerprint,
        addressed_fingerprint: topology.fingerprint,
        moved_from: configuration.former_fingerprint(),
        listen: (me.host.clone(), me.listen_port),
        listen_on: listen_on(configuration, me),
        is_local_only: settings.tls.is_local_only(),
        peers: peers(topology),
        limits: Limits {
            state_bytes_per_s: settings.state_bytes_per_s,
            log_disk_bytes: settings.log_disk_bytes,
            long_replay_ms: Some(settings.long_replay_ms).filter(|&ms| ms > 0),
            // Only a learner can be in several groups.
            log_memory_bytes: size(memory.log_bytes) / groups.len().max(1),
            queue_bytes: size(memory.queue_bytes),
            ..Limits::default()
        },
        groups,
        campaign_at_start: true,
        timing: timing(settings),
        queue_bytes: size(memory.queue_bytes),
        memory_share: Some(memory.join().into()),
        submit_wait: Duration::from_millis(settings.submit_wait_ms),
        drain_wait: Duration::from_millis(settings.drain_ms),
        max_log_bytes: size(settings.max_log_bytes),
        fragment_bytes: size(settings.fragment_bytes),
        disk: configuration.data_dir().map(|directory| (absolute(directory), durability(settings.durability))),
        start: StartConfig {
            bootstrap: settings.bootstrap_mode(),
            init_arguments: crate::config::description::command_arguments(configuration),
            proposes_table: settings.moved_from.is_some(),
            prefers_designated: settings.preferred_leader == PreferredLeader::Designated,
            avoids_shards_on_disk: configuration.lacks_storage_choice(),
            ..StartConfig::default()
        },
        busy_poll: Duration::from_micros(settings.busy_poll_us),
        compression: settings.compression,
        link_bytes_per_s: settings.link_rate_limit(),
        tls: None,
        members: None,
        cluster: None,
        snapshots: SnapshotConfig {
            on_step_down: settings.on_step_down,
            spill_dir: settings.spill_dir.as_deref().map(absolute),
            spill_bytes: settings.spill_bytes,
        },
    }
}

/// A place without a port gets that of this process.
fn listen_on(configuration: &Configuration, me: &Process) -> Vec<(String, u16)> {
    let places = configuration.settings.listen.iter();
    places.map(|(host, port)| (host.clone(), port.unwrap_or(me.listen_port))).collect()
}

fn group_config(topology: &Topology, settings: &Settings, group: GroupLayout) -> GroupConfig {
    let preferred = match settings.preferred_leader {
        PreferredLeader::Designated => group.designated,
        PreferredLeader::Nobody => None,
        PreferredLeader::Site(site) => {
            topology.process_of_site(site).filter(|process: &ProcessId| group.voters.contains(process))
        }
    };
    let is_own = |partition: &PartitionId| topology.site_of(*partition, topology.me).is_some();
    GroupConfig {
        id: group.id,
        own_partitions: group.partitions.iter().copied().filter(is_own).collect(),
        partitions: group.partitions,
        voters: group.voters,
        learners: group.learners,
        designated: group.designated,
        preferred,
    }
}

fn peers(topology: &Topology) -> Vec<PeerAddress> {
    let others = topology.processes.iter().filter(|process| process.id != topology.me);
    others
        .map(|process| PeerAddress {
            id: process.id,
            host: process.host.clone(),
            port: process.listen_port,
            name: process.name.clone(),
        })
        .collect()
}

fn timing(settings: &Settings) -> Timing {
    Timing {
        tick_ms: settings.tick_ms,
        heartbeat_ms: settings.heartbeat_ms,
        election_ms: settings.election_ms,
        adapts_election: settings.adapts_election,
        fast_failover: settings.fast_failover,
        form_wait_ms: settings.form_wait_ms,
        absent_ms: settings.absent_ms,
        slow_member_ms: settings.slow_member_ms,
        pause_timeout_ms: settings.pause_timeout_ms,
        check_interval_ms: settings.check_interval_ms,
        apply_backlog_ms: settings.apply_backlog_ms,
        ..Timing::default()
    }
}

/// The host may change its working directory later, and the log goes on creating files by their paths.
fn absolute(directory: &Path) -> PathBuf {
    // Without a working directory it can't be found; opening it says so.
    std::path::absolute(directory).unwrap_or_else(|_| directory.to_path_buf())
}

fn durability(durability: Durability) -> disk::Durability {
    match durability {
        // A program may have added a directory to its configuration, which then takes precedence.
        Durability::Fsync | Durability::Memory => disk::Durability::Fsync,
        Durability::Os => disk::Durability::Os,
    }
}

/// A configured size on this machine; `usize` is 64 bits wherever this library is used.
fn size(bytes: u64) -> usize {
    usize::try_from(bytes).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use std::ffi::OsString;
    use std::sync::Arc;

    use super::*;
    use crate::config;
    
    use crate::runtime::Storage;
    use crate::storage::disk::simulated::SimulatedFiles;
    use crate::storage::disk::FileSystem;
    use crate::transport::handshake::{judge, Greeting, Identity};

    #[test]
    fn the_option_for_groups_does_not_change_the_fingerprint() {
        let configured = |process: &str, groups: &str| {
            let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("configs/raft6_shardidx0.yml").display().to_string();
            let arguments = ["", "-f", &file, "-P", process, groups].map(String::from);
            runtime_config(&config::load(&arguments, &|_| None).unwrap(), RunId(1))
        };
        let identity = |config: &RuntimeConfig| Identity {
            me: config.me,
            run: config.run,
            fingerprint: config.fingerprint,
            levels: config.levels,
            required: crate::ids::Level::CURRENT,
            claims: crate::transport::handshake::Claims { is_current: true, ..Default::default() },
        };
        let ours = identity(&configured("localhost", "--raft-groups=multi"));
        let alike = identity(&configured("p1", "--raft-groups=single"));
        assert_eq!(judge(&Greeting::hello(alike, ours.me), ours, None, true), Ok(()));
    }

    #[test]
    fn a_learner_is_told_which_partitions_of_its_group_are_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("shard.yml");
        let text = "site: {server: [[a0:1], [a1:2, l1:3], [a2:4]]}\nprocess: {a0: a, a1: a, a2: a, l1: learner}\n";
        std::fs::write(&file, text).unwrap();
        for (process, own) in [("a", &[0, 1, 2][..]), ("learner", &[1])] {
            let arguments = ["", "-f", file.to_str().unwrap(), "-P", process].map(String::from);
            let groups = runtime_config(&config::load(&arguments, &|_| None).unwrap(), RunId(1)).groups;
            assert_eq!(groups.len(), 1);
            assert_eq!(groups[0].partitions, [0, 1, 2].map(PartitionId));
            assert_eq!(groups[0].own_partitions, own.iter().copied().map(PartitionId).collect::<Vec<_>>());
        }
    }

    #[test]
    fn an_operator_says_for_how_long_submitters_wait_for_a_slow_member() {
        let shard = concat!(env!("CARGO_MANIFEST_DIR"), "/configs/raft6_shardidx0.yml");
        let arguments = ["", "-f", shard, "-P", "p1"].map(String::from);
        let environment = |name: &str| (name == "MAKO_RAFT_SLOW_MEMBER_MS").then(|| OsString::from("1200"));
        let timing = runtime_config(&config::load(&arguments, &environment).unwrap(), RunId(1)).timing;
        assert_eq!(timing.slow_member_ms, 1_200);
    }

    /// Mako's shards have the same names: only ports tell these two apart.
    #[test]
    fn the_data_directory_of_one_sample_shard_is_refused_by_the_other_until_the_operator_says_that_it_moved() {
        let files: Arc<dyn FileSystem> = Arc::new(SimulatedFiles::new());
        let configured = |shard: &str, order: Option<u64>| {
            let path = |name: &str| Path::new(env!("CARGO_MANIFEST_DIR")).join("configs").join(name).display().to_string();
            let (mode, sites) = (path("none_raft.yml"), path(shard));
            let arguments = ["", "-f", &mode, "-f", &sites, "-P", "p1", "-r", "/data"].map(String::from);
            let order = order.map(|order| format!("{order:016x}"));
            let environment = |name: &str| order.clone().filter(|_| name == "MAKO_RAFT_MOVED_FROM").map(OsString::from);
            runtime_config(&config::load(&arguments, &environment).unwrap(), RunId(1))
        };
        let open = |config: &RuntimeConfig| Storage::open_on(config, 8 << 10, &files).map(drop).map_err(|why| why.to_string());
        let (zero, one) = ("raft6_shardidx0.yml", "raft6_shardidx1.yml");
        let former = configured(zero, None).addressed_fingerprint;
        assert_eq!(configured(zero, None).shard_fingerprint, configured(one, None).shard_fingerprint);
        assert_eq!(open(&configured(zero, None)), Ok(()));
        let said = open(&configured(one, None)).unwrap_err();
        assert!(said.contains(&format!("set raft.moved_from: {former:016x}")), "{said}");
        assert_eq!(open(&configured(zero, None)), Ok(()), "nothing was changed");
        assert_eq!(open(&configured(one, Some(former))), Ok(()));
        assert_eq!(open(&configured(one, Some(former))), Ok(()), "an order that was carried out is no error");
        assert!(open(&configured(zero, None)).is_err());
    }

    #[test]
    fn a_relative_data_directory_stays_where_it_was_at_setup() {
        let here = std::env::current_dir().unwrap();
        assert_eq!(absolute(Path::new("data/p1")), here.join("data/p1"));
        assert_eq!(absolute(Path::new("/data/p1")), Path::new("/data/p1"));
    }
}
