//! A shard as its operator sees it with `mako-raft`, from the first look to the last survivor.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::FileExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::mpsc;

use crate::replicas::{self, first_segment, outcome, said, tool, Shard};

#[test]
fn an_operator_sees_the_shard_moves_its_leader_and_rescues_its_last_survivor() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let mut running = shard.create().map(Some);
    let all = [
        "localhost  leader",
        "p1         follower",
        "p2         follower",
        "tolerance: 1 replica.",
    ];
    shard.once(0, &["status", "--wait", "30"], &all);
    shard.once(0, &["status", "--can-stop", "p2", "--wait", "30"], &["p2 can be stopped."]);
    shard.once(
        2,
        &["status", "--can-stop", "p4", "--wait", "30"],
        &["expected one of localhost, p1, p2"],
    );
    shard.until(0, &["transfer", "--to", "p1"], &["p1 is now the leader and the preferred leader"]);
    shard.until(0, &["status"], &["p1         leader"]);
    shard.until(2, &["transfer", "--to", "p4"], &["expected one of localhost, p1, p2"]);

    running[2].as_ref().unwrap().freeze();
    shard.until(3, &["status", "--timeout", "1"], &["p1         leader", "no answer within 1 s"]);
    running[2] = None;
    shard.once(3, &["status", "--can-stop", "p1", "--wait", "0"], &["Do not stop p1: ", ". p2 "]);
    shard.once(0, &["status", "--can-stop", "p2", "--wait", "30"], &["tolerance: 0 replicas."]);
    shard.until(3, &["status"], &["p1         leader", "p2         not reached"]);
    running[0] = None;
    shard.until(1, &["status"], &["The shard accepts no logs: "]);

    let unchanged = ["Nothing has been changed.", "Not connected to it: localhost, p2."];
    shard.until(3, &["force-new-cluster", "-P", "p1"], &unchanged);
    shard.until(
        0,
        &["force-new-cluster", "-P", "p1", "--yes"],
        &["p1 continues as the only voter"],
    );
    shard.until(3, &["status"], &["p1         leader", "The shard accepts logs."]);
}

#[test]
fn a_voter_whose_callbacks_hang_is_named_and_no_command_relies_on_it() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("slow_member_ms: 1000");
    let _running = shard.create();
    shard.once(0, &["status", "--wait", "30"], &[]);
    std::fs::write(shard.hang_file("p2"), "").unwrap();
    let reason = "has a callback that does not return";
    shard.until(3, &["status"], &["Failure tolerance: 0 replicas.", reason, "or restart it"]);
    shard.once(3, &["status", "--json"], &[r#""reason":"stuck_callbacks""#, r#""degraded""#]);
    shard.once(3, &["status", "--can-stop", "p1"], &["Do not stop p1", reason]);
    shard.once(0, &["status", "--can-stop", "p2", "--wait", "30"], &[]);
    shard.once(1, &["transfer", "--to", "p2"], &["Leadership was not transferred: p2", reason]);
    shard.once(1, &["member", "remove", "p1"], &["p2, which", reason]);
    shard.once(0, &["member", "remove", "p2"], &["Removed p2."]);
    shard.once(0, &["status", "--wait", "30"], &["Failure tolerance: 0 replicas."]);
    shard.once(3, &["status", "--can-stop", "p1"], &["Add a voter first."]);
}

#[test]
fn a_log_is_looked_at_without_a_change_and_damage_is_named_with_its_place() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let [first, second, third] = shard.create();
    shard.until(0, &["status"], &[]);
    let data = shard.path("p1").display().to_string();
    let live = shard.command(&["log", "verify", &data]);
    assert!(live.status.success() && said(&live).contains("its replica is running"), "{live:?}");
    drop((first, second, third));
    let segment = first_segment(&shard.path("p1"));
    let before = std::fs::read(&segment).unwrap();
    let listed = shard.command(&["log", "list", &data]);
    assert!(said(&listed).contains("segment-0000000001.log      2097152 bytes"), "{listed:?}");
    let shown = shard.command(&["log", "show", &data, "--from", "1", "--count", "5"]);
    let text = said(&shown);
    assert!(text.contains("partition 1: ") && text.contains("bytes, from "), "{text}");
    assert_eq!(text.lines().count(), 6, "{text}");
    assert!(std::fs::read(&segment).unwrap() == before, "nothing was written");

    let place = 4096 + 1000;
    let file = std::fs::File::options().write(true).open(&segment).unwrap();
    file.write_all_at(&[!before[place]], place as u64).unwrap();
    let damaged = shard.command(&["log", "verify", &data]);
    let text = said(&damaged);
    assert_eq!(damaged.status.code(), Some(1), "{text}");
    assert!(text.contains("Damaged: ") && text.contains("segment-0000000001.log"), "{text}");
    assert!(text.contains("Entries 1 to "), "{text}");
}

#[test]
fn files_are_shown_as_they_are_understood_or_their_mistake_is_named() {
    let shard = Shard::new();
    let file = shard.file();
    let understood = shard.command(&["config", "check", &file]);
    let text = said(&understood);
    assert!(understood.status.success(), "{text}");
    for part in
        ["p1: votes, at ", "2 partitions, 3 voters: 1 may fail; preferred leader: localhost"]
    {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    assert_eq!(shard.command(&["config", "check", "-f", &file]), understood);
    let wrong = std::fs::read_to_string(&file).unwrap() + "raft: {tick: 10}\n";
    std::fs::write(&file, wrong).unwrap();
    let refused = shard.command(&["config", "check", &file]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(said(&refused).contains("the closest match is tick_ms"), "{refused:?}");
}

#[test]
fn config_check_refuses_a_misspelled_environment_variable() {
    let shard = Shard::new();
    let mut command = tool();
    command.args(["config", "check", &shard.file()]).env("MAKO_RAFT_DATA_DIRR", "data");
    let refused = command.output().unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(said(&refused).contains("not a setting; expected MAKO_RAFT_DATA_DIR,"), "{refused:?}");
}

#[test]
fn a_shared_port_or_socket_never_passes_for_another_replica() {
    replicas::be_one_if_told();
    let (shard, other_shard) = (Shard::new(), Shard::new());
    let socket = shard.place.path().join("shared.sock");
    let settings = format!("control_port: 32500, control_socket: {}", socket.display());
    shard.set(&settings);
    other_shard.set(&settings);
    let _running = shard.start("p1");
    shard.until(1, &["status"], &[":32500 belongs to p1, not to p2"]);
    let force = |process| ["force-new-cluster", "--yes", "-P", process];
    shard.until(1, &force("p2"), &["shared.sock belongs to p1, not to p2"]);
    other_shard.until(1, &force("p1"), &["shared.sock belongs to p1 of shard "]);
    shard.until(0, &["config", "check"], &["raft.control_port: ", "raft.control_socket: "]);

    let post = |headers: &str| {
        let mut stream = UnixStream::connect(&socket).unwrap();
        write!(stream, "POST /preferred-leader/x HTTP/1.1\r\n{headers}\r\n").unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    for headers in ["Mako-Raft-Process: p2\r\n", "Mako-Raft-Shard: 0000000000000001\r\n"] {
        assert!(post(headers).contains("refused: the request is addressed to "), "{headers}");
    }
    let plain = post("");
    assert!(plain.contains("Mako-Raft-Process: p1\r\n") && plain.ends_with("no such site\n"));
}

#[test]
fn a_placeholder_gives_each_process_its_own_control_socket() {
    replicas::be_one_if_told();
    let socket = "mako-raft-replica/{process}.sock";

    // Without status ports, only its socket can show a replica.
    let shard = Shard::new();
    let path = shard.place.path().join(socket);
    shard.set(&format!("durability: memory, status_listen: off, control_socket: {path:?}"));
    let checked = shard.command(&["config", "check", &shard.file()]);
    assert!(checked.status.success() && !said(&checked).contains("warning"), "{checked:?}");
    let _running = shard.create();
    shard.until(0, &["status"], &["p1         follower", "p2         follower"]);
    let of_p1 = shard.place.path().join(socket.replace("{process}", "p1"));
    let by_socket = shard.command(&["status", "--wait", "30", "-f", of_p1.to_str().unwrap()]);
    assert!(by_socket.status.success(), "{by_socket:?}");
}

#[test]
fn a_replica_that_is_too_old_gets_no_command() {
    let shard = Shard::new();
    let socket = shard.place.path().join("shared.sock");
    shard.set(&format!("control_socket: {}", socket.display()));
    let (listener, (sender, requests)) = (UnixListener::bind(socket).unwrap(), mpsc::channel());
    // A mock of 0.6.0.
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            sender.send(head).unwrap();
            let status = r#"{"process": "p1", "version": "0.6.0"}"#;
            write!(stream, "HTTP/1.1 200 OK\r\n\r\n{status}").unwrap();
        }
    });
    shard.until(1, &["force-new-cluster", "--yes", "-P", "p2"], &["belongs to p1, not to p2"]);
    shard.until(1, &["force-new-cluster", "--yes", "-P", "p1"], &["upgrade the shard to 0.7.0"]);
    assert!(requests.try_iter().all(|head| head[0].starts_with("GET")));
}

#[test]
fn the_socket_is_found_from_another_environment_while_the_status_port_is_taken() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let _taken =
        TcpListener::bind(shard.page("p1").trim_start_matches("http:").trim_matches('/')).unwrap();
    let _running = shard.start("p1");
    shard.until(3, &["force-new-cluster", "-P", "p1"], &["Nothing has been changed."]);
    let mut command = tool();
    let output = command.args(["status", "-f", &shard.file()]).env_clear().output().unwrap();
    assert!(said(&output).contains("p1         unformed"), "{output:?}");
}

#[test]
fn a_closed_pipe_does_not_change_the_exit_status() {
    let shard = Shard::new();
    let (reader, writer) = std::io::pipe().unwrap();
    drop(reader);
    let mut command = tool();
    command
        .args(["status", "-f", &shard.file()])
        .stdout(writer.try_clone().unwrap())
        .stderr(writer);
    assert_eq!(command.status().unwrap().code(), Some(1));
}

#[test]
fn a_member_that_the_files_lack_takes_commands_and_needs_no_drain_after_a_crash() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let _running = shard.create();
    shard.until(0, &["status"], &[]);
    let (address, file) = (format!("{}:22301", shard.host), shard.argument("grown.yml"));
    shard.once(0, &["member", "add", "p3", &address, "-o", &file], &[]);
    let added = replicas::Replica::spawn(&mut shard.replica("p3", "grown.yml"));
    shard.until(0, &["status"], &["p3         follower"]);
    shard.once(1, &["resume", "-P", "p3"], &["Cannot resume p3"]);
    shard.once(3, &["force-new-cluster", "-P", "p3"], &["p3 would begin"]);
    shard.once(0, &["backup", "-P", "p3", "-o", &shard.argument("backup")], &[]);
    shard.once(2, &["snapshot", "-P", "p4"], &["expected one of localhost, p1, p2, p3"]);
    drop(added);
    shard.until(0, &["drain", "-P", "p3"], &["No drain is needed for p3"]);
}

#[test]
fn a_raft_section_in_a_cluster_file_is_named_with_its_line() {
    let (shard, other) = (Shard::new(), Shard::new());
    shard.set("cluster: cluster.yml");
    let (file, shards) = (shard.argument("cluster.yml"), [shard.file(), other.file()]);
    let text = format!("cluster:\n  name: orders\n  shards: {shards:?}\nraft:\n  tick_ms: 5\n");
    std::fs::write(&file, text).unwrap();
    let complaint = "cluster.yml:4: raft: a section of a shard in a cluster file";
    shard.expect(1, &["config", "check", &file], complaint);
    shard.expect(2, &["status", "-f", &file], complaint);
    // Replicas have always started with such a file.
    shard.once(0, &["config", "check"], &[complaint]);
}

#[test]
fn output_that_cannot_be_written_fails_the_command() {
    let shard = Shard::new();
    for words in [&["status", "--watch", "--json"][..], &["config", "check"]] {
        let mut command = shard.tool(words);
        command.args(["-f", &shard.file()]).stdout(File::create("/dev/full").unwrap());
        outcome(&mut command, 1, &["cannot write the output: No space left"]).unwrap();
    }
}
