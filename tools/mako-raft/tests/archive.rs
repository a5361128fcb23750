//! `archive`, and restores that stop early. `ctest/kv_server/test_archive.py` has the faults.

use std::fs;
use std::process::Stdio;

use harness::wait::eventually;

use crate::replicas::{self, outcome, said, Replica, Shard, PROCESSES};

pub fn start_archiver(shard: &Shard, options: &[&str]) -> Replica {
    let (file, archive) = (shard.file(), shard.argument("archive"));
    let mut command = shard.tool(&["archive", "run", "-f", &file, &archive]);
    let archiver = Replica::spawn(command.args(options).stderr(Stdio::null()));
    eventually(|| outcome(&mut shard.tool(&["archive", "status", &archive]), 0, &[]));
    archiver
}

#[test]
fn an_entry_is_found_and_restored_from_a_directory_a_backup_and_an_archive() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    let running = shard.create();
    let archiver = start_archiver(&shard, &[]);
    let [archive, backup, directory] = ["archive", "backup", "p1"].map(|it| shard.argument(it));
    shard.once(1, &["archive", "run", &archive], &["another archiver"]);
    let found = eventually(|| {
        let text = said(&shard.command(&["log", "show", &archive, "--count", "1"]));
        let is_in_increment = text.contains("\nAfter --time ") && text.contains(" is \"a log\"");
        is_in_increment.then(|| text.lines().last().unwrap().to_owned()).ok_or(text)
    });
    shard.once(0, &["backup", "-P", "p1", "-o", &backup], &[]);
    drop((archiver, running));

    let entry = found.split_whitespace().next().unwrap();
    for (number, source) in [&archive, &backup, &directory].into_iter().enumerate() {
        shard.expect(0, &["log", "show", source, "--from", entry, "--find", "log"], &found);
        shard.expect(1, &["log", "show", source, "--find", "nothing"], "no log contains");
        let restored = shard.argument(&format!("restored{number}"));
        let restore = ["restore", "-P", "p1", "-r", &restored, source, "--entry"];
        shard.once(1, &[&restore[..], &["99999999"]].concat(), &["entr"]);
        assert!(!fs::exists(&restored).unwrap());
        shard.once(0, &[&restore[..], &[entry]].concat(), &[&format!("through entry {entry}")]);
        shard.expect(0, &["log", "show", &restored, "--count", "1"], &found);
    }
    shard.expect(0, &["log", "verify", &archive], "files are intact");
    let restore = ["restore", "-P", "p1", "-r", &shard.argument("unused"), "--time", "1s ago"];
    shard.once(1, &[&restore[..], &[&backup]].concat(), &["is not an archive"]);

    // A search that could not read everything is not a success, whatever it has found.
    let mut chains = fs::read_dir(&archive).unwrap().map(|it| it.unwrap().path());
    let files = fs::read_dir(chains.find(|it| it.is_dir()).unwrap()).unwrap();
    for file in files.map(|it| it.unwrap().path()) {
        if file.extension().is_some_and(|it| it != "backup") {
            fs::write(file, "damaged").unwrap();
        }
    }
    let search = ["log", "show", &archive, "--find", "log", "--count", "1000000"];
    shard.expect(1, &search, "Entries may be missing");
}

#[test]
fn a_point_before_the_snapshot_is_refused() {
    replicas::be_one_if_told();
    let shard = Shard::with_snapshots();
    let _running = shard.create();
    eventually(|| {
        outcome(&mut shard.tool(&["log", "show", &shard.argument("p1"), "--from", "50"]), 0, &[])
    });
    shard.until(0, &["snapshot", "-P", "p1"], &[]);
    let (backup, restored) = (shard.argument("backup"), shard.argument("restored"));
    shard.once(0, &["backup", "-P", "p1", "-o", &backup], &["a snapshot of"]);
    let restore = |source| ["restore", "-P", "p1", "-r", &restored, "--entry", "5", source];
    shard.once(1, &restore(&backup), &["cannot stop at entry 5"]);
    // The directory still has the entries from the first on.
    shard.once(0, &restore(&shard.argument("p1")), &["through entry 5:", "no snapshot"]);
}

#[test]
fn the_archiver_refuses_a_wrong_directory_and_replicas_in_memory() {
    replicas::be_one_if_told();
    let shard = Shard::new();
    shard.set("shard_name: orders");
    let archive = shard.argument("archive");
    shard.once(1, &["archive", "run", &shard.argument("")], &["neither empty nor an archive"]);
    shard.expect(1, &["archive", "list", &shard.argument("")], "is not an archive");
    let _running = PROCESSES.map(|process| {
        let mut command = harness::process::replica(&["-b", "-f", &shard.file(), "-P", process]);
        command.env("XDG_STATE_HOME", shard.path("state")).env("XDG_RUNTIME_DIR", shard.path(""));
        Replica::spawn(command.stdout(Stdio::null()))
    });
    shard.once(1, &["archive", "run", &archive], &["needs raft.data_dir"]);

    let other = Shard::new();
    other.set("shard_name: users");
    other.once(1, &["archive", "run", &archive], &["is the archive of the shard \"orders\""]);
}
