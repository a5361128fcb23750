//! The sample files: each loads for every process in it, given as Mako gives it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::config::topology::{GroupLayout, Role};
use crate::config::{hosts, load, Configuration};
use crate::ids::{GroupId, PartitionId, ProcessId};

use super::Files;

/// Files with a mode and no sites, each with a file of sites that its comment names.
const MODES: [(&str, &str); 4] = [
    ("none_raft.yml", "1c1s3r1p_cluster.yml"),
    ("occ_raft.yml", "raft6_shardidx0.yml"),
    ("mako_micro.yml", "1c1s3r3p_cluster.yml"),
    ("raft.yml", "raft6_shardidx0.yml"),
];

/// Files of sites: partitions, voters, learners.
const SHARDS: [(&str, usize, usize, usize); 7] = [
    ("raft1_shardidx0.yml", 1, 3, 0),
    ("raft6_shardidx0.yml", 6, 3, 0),
    ("raft6_shardidx1.yml", 6, 3, 0),
    ("1c1s3r1p_cluster.yml", 1, 3, 0),
    ("1c1s3r3p_cluster.yml", 3, 3, 0),
    ("1c1s5r1p_cluster.yml", 1, 5, 0),
    ("1c1s4r1p_learner.yml", 1, 3, 1),
];

fn path(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../configs").join(name);
    path.to_str().expect("the repository's path is UTF-8").to_owned()
}

/// Loads the files with the rest of Mako's command line.
fn loaded(files: [&str; 2], process: &str) -> Configuration {
    let [mode, sites] = files.map(path);
    let argv = [
        "", "-b", "-d", "60", "-f", &mode, "-f", &sites, "-t", "30", "-T", "100000", "-n", "32", "-P", process, "-A",
        "50000",
    ];
    let configuration = load(&argv.map(str::to_owned), &|_| None).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(configuration.warnings, Vec::<String>::new(), "{files:?} as {process}");
    configuration
}

#[test]
fn every_file_loads_for_every_process_in_it_and_all_agree() {
    for (sites, partitions, voters, learners) in SHARDS {
        let processes: Vec<String> = hosts(&path(sites)).unwrap().into_keys().collect();
        assert_eq!(processes.len(), voters + learners, "{sites}");
        for (mode, _) in MODES {
            let first = loaded([mode, sites], "localhost").topology;
            assert_eq!(first.partitions.len(), partitions, "{sites}");
            for process in &processes {
                let topology = loaded([mode, sites], process).topology;
                assert_eq!(&topology.process(topology.me).name, process);
                assert_eq!(topology.my_site_names().len(), partitions, "{sites} as {process}");
                assert_eq!(topology.fingerprint, first.fingerprint, "{sites} as {process}");
            }
        }
    }
}

#[test]
fn every_shard_is_one_group_led_by_localhost_on_the_loopback() {
    for (sites, partitions, voters, learners) in SHARDS {
        let topology = loaded(["none_raft.yml", sites], "localhost").topology;
        let groups = topology.groups();
        let [group] = groups.as_slice() else { panic!("{sites} has {} groups", groups.len()) };
        assert_eq!((group.partitions.len(), group.voters.len()), (partitions, voters), "{sites}");
        assert_eq!((group.learners.len(), group.designated), (learners, Some(topology.me)), "{sites}");
        assert!(topology.processes.iter().all(|process| process.host == "127.0.0.1"), "{sites}");
        let learner = topology.processes.iter().filter(|process| process.role == Role::Learner);
        assert_eq!(learner.map(|process| process.name.as_str()).collect::<Vec<_>>(), &["learner"][..learners]);
    }
}

/// Written down from the first version that greets with its groups. Its processes and this version's form one shard, and its data
/// directories are opened, so none of these numbers may change.
#[test]
fn fingerprints_and_groups_are_those_of_earlier_versions() {
    let written = [
        (0xe96b_d53c_ed80_c354, 0x221e_b0f5_57ed_49de),
        (0xc01b_dfeb_9cb5_d50f, 0x19aa_d9da_3cba_155e),
        (0x4821_074e_54a8_1c1b, 0x19aa_d9da_3cba_155e),
        (0x3d17_7872_f322_d800, 0x221e_b0f5_57ed_49de),
        (0xb7b2_470a_0301_9d63, 0x5897_c130_71d9_e9f3),
        (0x7f4d_564e_a0f0_0534, 0x988c_86ef_6a28_2a1a),
        (0xec26_d3fa_43e5_046c, 0x874d_c517_dc49_1159),
    ];
    for ((sites, partitions, voters, learners), (fingerprint, names)) in SHARDS.into_iter().zip(written) {
        let topology = loaded(["none_raft.yml", sites], "localhost").topology;
        assert_eq!((topology.fingerprint, topology.names_fingerprint), (fingerprint, names), "{sites}");
        assert_eq!(topology.greeted_fingerprint(), fingerprint, "{sites}");
        let group = GroupLayout {
            id: GroupId(0),
            partitions: (0..partitions as u32).map(PartitionId).collect(),
            voters: (0..voters as u16).map(ProcessId).collect(),
            learners: (voters as u16..(voters + learners) as u16).map(ProcessId).collect(),
            designated: Some(ProcessId(0)),
        };
        assert_eq!(topology.groups(), [group], "{sites}");
    }
}

/// As above, of a shard with two sets of voters, which no sample has.
#[test]
fn two_groups_have_the_numbers_and_the_order_that_earlier_versions_gave_them() {
    let text = "\
site:
  server:
    - [a0:1, b0:2, c0:3]
    - [d0:11, e0:12, f0:13, l0:14]
    - [b2:22, a2:21, c2:23]
    - [d3:31, e3:32, f3:33, l3:34]
process: {a0: localhost, a2: localhost, b0: b, b2: b, c0: c, c2: c, d0: d, d3: d, e0: e, e3: e, f0: f, f3: f, l0: learner, l3: learner}
";
    let topology = Files::with(text).load(&[]).unwrap().topology;
    assert_eq!((topology.fingerprint, topology.names_fingerprint), (0x175f_80fa_ef35_8b9d, 0x5735_6cb8_63b4_a6bf));
    assert_eq!(topology.greeted_fingerprint(), topology.fingerprint);
    let group = |id: u16, partitions: [u32; 2], learners: &[u16]| GroupLayout {
        id: GroupId(id),
        partitions: partitions.map(PartitionId).into(),
        voters: (3 * id..3 * id + 3).map(ProcessId).collect(),
        learners: learners.iter().copied().map(ProcessId).collect(),
        designated: Some(ProcessId(3 * id)),
    };
    assert_eq!(topology.groups(), [group(0, [0, 2], &[]), group(1, [1, 3], &[6])]);
}

#[test]
fn every_mode_file_loads_with_the_sites_that_its_comment_names() {
    for (mode, sites) in MODES {
        loaded([mode, sites], "localhost");
        let text = std::fs::read_to_string(path(mode)).unwrap();
        assert!(text.contains(&format!("-f {mode} -f {sites}")), "{mode}");
    }
}

#[test]
fn no_two_shards_share_a_port_or_a_status_port_and_none_lies_where_the_system_takes_its_own() {
    /// Where Linux begins to give out ports by default.
    const EPHEMERAL_PORTS_FROM: u16 = 32_768;
    let mut taken: BTreeMap<u16, &str> = BTreeMap::new();
    for (sites, ..) in SHARDS {
        let topology = loaded(["none_raft.yml", sites], "localhost").topology;
        let listening = topology.sites.iter().map(|site| site.port);
        let status = topology.processes.iter().map(|process| process.listen_port + 10_000);
        for port in listening.chain(status) {
            assert!(port < EPHEMERAL_PORTS_FROM, "{sites}: {port}");
            assert_eq!(taken.insert(port, sites), None, "{sites}: {port}");
        }
    }
}

#[test]
fn every_file_in_the_folder_is_tested_here_and_says_what_it_is_for() {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../configs")).unwrap();
    let found: BTreeSet<String> =
        folder.map(|entry| entry.unwrap().file_name().into_string().unwrap()).filter(|name| name != ".gitkeep").collect();
    let tested = MODES.iter().map(|(name, _)| name).chain(SHARDS.iter().map(|(name, ..)| name));
    assert_eq!(found, tested.map(|name| name.to_string()).collect());
    for name in found {
        assert!(std::fs::read_to_string(path(&name)).unwrap().starts_with("# "), "{name}");
    }
}
