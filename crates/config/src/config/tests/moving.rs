//! New files that name the former ones.

use super::Files;
use crate::config::Configuration;
use crate::ids::ProcessId;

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
    let files = Files::with(&(shard(present) + "raft: {moved_from: before.yml}\n"));
    std::fs::write(files.path("before.yml"), shard(former)).unwrap();
    files.load(&["-P", "a"])
}

#[test]
fn processes_move_and_come_and_go_at_the_end() {
    let moved = change(&THREE, &[("a", 100), ("b", 900), ("c", 300)]).unwrap();
    let (former, present) = (moved.former.as_ref().unwrap(), &moved.topology);
    assert_eq!((former.processes[1].listen_port, present.processes[1].listen_port), (200, 900));
    assert_eq!(former.names_fingerprint, present.names_fingerprint);
    assert_eq!(
        moved.former_fingerprints(),
        Some((former.fingerprint, Some(former.names_fingerprint)))
    );
    let five = [THREE.as_slice(), &[("d", 400), ("e", 500)]].concat();
    let grown = change(&THREE, &five).unwrap();
    assert_eq!((grown.topology.processes.len(), grown.topology.taken_out.len()), (5, 0));
    let shrunk = change(&five, &THREE).unwrap().topology;
    assert_eq!((shrunk.processes.len(), shrunk.taken_out.len()), (3, 2));
    assert_eq!(shrunk.name_of(ProcessId(4)), "e");
}

#[test]
fn a_change_that_would_mix_processes_up_is_refused_with_its_cause() {
    let cases: [(&[Place], &[&str]); 5] = [
        (
            &[("a", 100), ("c", 300)],
            &[
                "process \"b\" is number 2 in ",
                "but \"c\" has that position here",
                "only the last processes can be removed this way, starting with \"c\"",
            ],
        ),
        (
            &[("a", 100), ("d", 400), ("b", 200), ("c", 300)],
            &["\"d\" after all processes of ", "add new processes at the end"],
        ),
        (&[("a", 100), ("x", 200), ("c", 300)], &["\"b\" to keep its name"]),
        (&[("a", 100), ("b", 300), ("c", 900)], &["which is the address of \"c\" in "]),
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
    std::fs::write(files.path("before.yml"), shard(&THREE[..2])).unwrap();
    let named = files.path("before.yml");
    let files = files.variable("MAKO_RAFT_MOVED_FROM", named);
    assert_eq!(files.load(&["-P", "a"]).unwrap().former.unwrap().processes.len(), 2);
}
