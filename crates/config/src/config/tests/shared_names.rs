//! Site names that repeat from partition to partition.

use super::Files;
use crate::config::settings::PreferredLeader;
use crate::ids::{PartitionId, ProcessId, SiteId};

const SHARED: &str = "\
site:
  server:
    - [\"first:7001\", \"second:7101\", \"third:7201\"]
    - [\"second:7102\", \"first:7002\", \"third:7202\"]
process: {first: localhost, second: p1, third: p2}
host: {localhost: 127.0.0.1, p1: 10.0.0.1, p2: 10.0.0.2}
";

#[test]
fn a_name_is_the_same_process_in_every_partition_and_each_replica_has_an_id_of_its_own() {
    let topology = Files::with(SHARED).load(&["-P", "p1"]).unwrap().topology;
    assert_eq!(
        (topology.processes.len(), topology.sites.len(), topology.partitions.len()),
        (3, 6, 2)
    );
    assert_eq!(topology.site_of(PartitionId(0), ProcessId(1)), Some(SiteId(1)));
    assert_eq!(topology.site_of(PartitionId(1), ProcessId(1)), Some(SiteId(3)));
    assert_eq!(
        topology.my_site_names(),
        ["second", "second"],
        "one for each partition, as Mako returns them"
    );
    let groups = topology.groups();
    assert_eq!((groups.len(), groups[0].designated), (1, Some(ProcessId(0))));
}

#[test]
fn a_site_that_is_preferred_by_a_shared_name_means_its_process() {
    for (name, process) in [("first", 0), ("second", 1)] {
        let text = format!("{SHARED}raft: {{preferred_leader: {name}}}\n");
        let configuration = Files::with(&text).load(&[]).unwrap();
        let PreferredLeader::Site(site) = configuration.settings.preferred_leader else {
            panic!("{name} is a site")
        };
        assert_eq!(configuration.topology.process_of_site(site), Some(ProcessId(process)));
    }
}

#[test]
fn a_name_may_repeat_in_a_second_file_where_it_means_the_same_there() {
    let more = |sections: &str| {
        let more = format!("site: {{server: [[first:7003, second:7103, third:7203]]}}\n{sections}");
        Files::with(SHARED)
            .and("b.yml", more.as_bytes())
            .load(&[])
            .map(|configuration| configuration.topology.partitions.len())
    };
    assert_eq!(more(""), Ok(3));
    assert_eq!(more("process: {first: localhost}\nhost: {p1: 10.0.0.1}\n"), Ok(3));
    let refused = |column: usize, name: &str, line: usize| {
        Err(format!(
            "b.yml:1: site.server[0][{column}]: site \"{name}\" has the same name as another site ({name} at a.yml:{line}), whose file assigns \
             it to a different process or host; expected the files of one shard"
        ))
    };
    assert_eq!(more("host: {p1: 10.0.9.1}\n"), refused(1, "second", 4));
    assert_eq!(more("process: {third: p3}\n"), refused(2, "third", 4));
}

#[test]
fn a_change_is_remembered_past_a_file_that_repeats_it() {
    let more = b"site: {server: [[first:7003, second:7103, third:7203]]}\nhost: {p1: 10.0.9.1}\n";
    let files = Files::with(SHARED).and("b.yml", b"host: {p1: 10.0.9.1}\n").and("c.yml", more);
    assert!(files
        .load(&[])
        .unwrap_err()
        .starts_with("c.yml:1: site.server[0][1]: site \"second\""));
}

#[test]
fn hosts_may_be_changed_by_a_later_file_that_has_no_sites() {
    let files = Files::with(SHARED).and("b.yml", b"host: {p1: 10.0.9.1}\n");
    assert_eq!(files.load(&["-P", "p1"]).unwrap().topology.site(SiteId(3)).host, "10.0.9.1");
}

#[test]
fn partitions_from_several_files_cause_a_warning() {
    let warnings = |second: &str| {
        Files::with(SHARED).and("b.yml", second.as_bytes()).load(&[]).unwrap().warnings
    };
    let other_ports = SHARED.replace(":7", ":8");
    let other_sites =
        other_ports.replace("first", "a").replace("second", "b").replace("third", "c");
    let other_processes =
        other_sites.replace("localhost", "q0").replace("p1", "q1").replace("p2", "q2");
    for second in [other_ports, other_sites, other_processes] {
        let text = warnings(&second).concat();
        assert!(text.contains("(2 in a.yml, 2 in b.yml) are merged into one shard"), "{text}");
    }
    assert!(warnings("host: {p1: 10.0.9.1}\n").is_empty());
}
