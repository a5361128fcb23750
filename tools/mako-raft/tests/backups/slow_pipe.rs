//! A replica in memory compacts its Raft log for the first time while a backup waits for its reader.

use std::fs;
use std::io::{Read, Write};
use std::process::{Command, Stdio};
use std::sync::{mpsc, Arc};

use harness::wait::wait_until;
use harness::{process, SOON};
use mako_raft::helper::{self, CallbackRole};

use crate::replicas::database::Database;
use crate::replicas::{tool, Replica, Shard};

/// In a child process: commits as many MiB as each byte on standard input says, and echoes the byte.
fn host_if_told(has_snapshots: bool) {
    let Some(arguments) = process::replica_arguments() else { return };
    helper::setup(&arguments).unwrap();
    let (sender, commits) = mpsc::channel();
    for role in [CallbackRole::Leader, CallbackRole::Follower] {
        let sender = sender.clone();
        let on_log = move || sender.send(()).map_or(1, |()| 0);
        helper::register_log(role, 0, Box::new(move |_| on_log())).unwrap();
    }
    if has_snapshots {
        helper::register_database(0, Arc::new(Database::new(".".into()))).unwrap();
    }
    helper::setup2(0, 0).unwrap();
    for mebibytes in std::io::stdin().lock().bytes().map(Result::unwrap) {
        wait_until(|| helper::is_leader(0));
        for _ in 0..u32::from(mebibytes) * 4 {
            helper::submit(&vec![7; 256 << 10], 0).unwrap();
            commits.recv_timeout(SOON).unwrap();
        }
        std::io::stderr().write_all(&[mebibytes]).unwrap();
    }
    std::process::exit(0);
}

fn commit(leader: &mut Replica, mebibytes: u8) {
    leader.stdin.as_mut().unwrap().write_all(&[mebibytes]).unwrap();
    let mut echo = [0];
    while echo != [mebibytes] {
        leader.stderr.as_mut().unwrap().read_exact(&mut echo).unwrap();
    }
}

fn back_up_during_compaction(settings: &str, has_snapshots: bool, contents: &str) {
    host_if_told(has_snapshots);
    let shard = Shard::new();
    let file = shard.file();
    let text = fs::read_to_string(&file).unwrap();
    let one_partition: Vec<&str> = text.lines().filter(|line| !line.contains("[\"s12:")).collect();
    fs::write(&file, one_partition.join("\n") + "\n").unwrap();
    shard.set(&format!("log_memory_bytes: 8 MiB, election_ms: 5000, {settings}"));
    let start = |command: &mut Command| {
        command.env("XDG_RUNTIME_DIR", shard.place.path()).current_dir(&shard.place);
        Replica::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()))
    };
    let mut running = crate::replicas::PROCESSES
        .map(|name| start(&mut process::replica(&["-b", "-f", &file, "-P", name])));
    shard.until(0, &["status"], &["localhost  leader"]);
    commit(&mut running[0], 3);

    let words = ["backup", "-f", &file, "-P", "localhost", "-o", "-"];
    let mut backup = start(tool().args(words));
    let (mut pipe, mut bytes) = (backup.stdout.take().unwrap(), vec![0]);
    pipe.read_exact(&mut bytes).unwrap();
    commit(&mut running[0], 16);
    pipe.read_to_end(&mut bytes).unwrap();
    let report = std::io::read_to_string(backup.stderr.take().unwrap()).unwrap();
    assert!(backup.wait().unwrap().success(), "{report}");
    fs::write(shard.path("backup"), bytes).unwrap();
    shard.expect(0, &["log", "verify", &shard.argument("backup")], contents);
}

#[test]
fn the_backup_succeeds_without_snapshot_callbacks() {
    let settings = format!("spill_dir: {:?}", env!("CARGO_TARGET_TMPDIR"));
    back_up_during_compaction(&settings, false, "no snapshot, 3.1 MB of entries");
}

#[test]
fn the_backup_takes_a_snapshot_if_temporary_files_are_turned_off() {
    back_up_during_compaction("spill_bytes: 0", true, "a snapshot of 100.0 kB");
}
