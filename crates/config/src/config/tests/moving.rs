//! New files that name the former ones.

use super::Files;
use crate::config::Configuration;

/// A process, and the port behind which those of its sites begin.
type Place = (&'static str, u16);

/// Two partitions on the named processes, which are at the port that stands behind each name.
fn shard(processes: &[Place]) -> String {
    let row = |row: u16| {
        let site = |(name, port): &Place| format!("{name}{row}:{}", port + row);
        format!("    - [{}]\n", processes.iter().map(site).collect::<Vec<_>>().join(", "))
    };
    let process = |(name, _): &Place| format!("  {name}0: {name}\n  {name}1: {name}\n");
    let hosts = processes.iter().map(|(name, _)| format!("  {name}: 10.0.0.1\n"));
    let (processes, hosts): (String, String) =
        (processes.iter().map(process).collect(), hosts.collect());
    format!("site:\n  server:\n{}{}process:\n{processes}host:\n{hosts}", row(0), row(1))
}

const THREE: [Place; 3] = [("a", 100), ("b", 200), ("c", 300)];

/// What comes of new files for a shard that had the `former` processes.
fn change(former: &[Place], present: &[Place]) -> Result<Configuration, String> {
    let files = Files::with(&(shard(present) + "raft: {data_dir: data, moved_from: before.yml}\n"));
    std::fs::write(files.path("before.yml"), shard(former)).unwrap();
    files.load(&["-P", "a"])
}

#[test]
fn processes_move_and_may_take_the_address_of_another() {
    let moved = change(&THREE, &[("a", 100), ("b", 300), ("c", 900)]).unwrap();
    let (former, present) = (moved.former.as_ref().unwrap(), &moved.topology);
    assert_eq!((former.processes[1].listen_port, present.processes[1].listen_port), (200, 300));
    assert_eq!(former.names_fingerprint, present.names_fingerprint);
    assert_eq!(moved.former_fingerprint(), Some(former.fingerprint));
}

#[test]
fn any_other_change_is_refused_with_its_cause() {
    let other = &["other processes or partitions", "mako-raft member"];
    let cases: [(&[Place], &[&str]); 5] = [
        (&THREE[..2], other),
        (&[("a", 100), ("b", 200), ("c", 300), ("d", 400)], other),
        (&[("a", 100), ("x", 200), ("c", 300)], other),
        (&[("a", 100), ("c", 300), ("b", 200)], other),
        (&THREE, &["has the same processes, hosts and ports as these files"]),
    ];
    for (present, parts) in cases {
        let message = change(&THREE, present).unwrap_err();
        let is_whole =
            parts.iter().chain(&["raft.moved_from: "]).all(|part| message.contains(part));
        assert!(is_whole, "{message}");
    }
}

#[test]
fn former_files_are_named_as_seen_from_the_file_that_names_them_and_have_to_be_there() {
    let missing = Files::with(&(shard(&THREE) + "raft: {moved_from: [gone.yml]}\n"));
    let message = missing.load(&["-P", "a"]).unwrap_err();
    assert!(message.contains("raft.moved_from: gone.yml does not exist"), "{message}");
    let files = Files::with(&shard(&THREE));
    std::fs::write(files.path("before.yml"), shard(&THREE).replace(":300", ":900")).unwrap();
    let named = files.path("before.yml");
    let files = files.variable("MAKO_RAFT_MOVED_FROM", named);
    assert!(files.load(&["-P", "a", "-r", "data"]).unwrap().former.is_some());
    assert!(files.load(&["-P", "a"]).unwrap_err().contains("a shard in memory"));
}
